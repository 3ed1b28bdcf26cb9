"""The tables that the benchmarks print."""


def format_table(rows: list[list[str]], headings: list[str]) -> str:
    return "\n".join(f"| {' | '.join(cells)} |" for cells in [headings, ["---"] * len(headings), *rows])
