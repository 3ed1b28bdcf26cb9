"""The performance page. Each benchmark owns one `## ` section of it and leaves the rest as it is."""

import re
from pathlib import Path

PAGE = Path(__file__).resolve().parents[2] / "docs/reference/performance.md"


def split_page(heading: str) -> tuple[str, str, str]:
    """Returns the text up to the end of the heading's line, the section's body, and the sections after it."""
    found = re.fullmatch(rf"(.*?^## {re.escape(heading)}\n)(.*?)(\n## .*|)", PAGE.read_text(), re.DOTALL | re.MULTILINE)
    if found is None:
        raise SystemExit(f"{PAGE} has no section '## {heading}'; add the heading, or pass --no-write")
    return found[1], found[2], found[3]


def read_section(heading: str) -> str:
    return split_page(heading)[1]


def write_section(heading: str, body: str) -> None:
    before, _, after = split_page(heading)
    PAGE.write_text(f"{before}\n{body}{after}")
