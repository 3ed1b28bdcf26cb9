"""Measures the table of docs/reference/performance.md in one run; `./bench` without arguments starts it."""

import argparse
import re
from collections.abc import Generator

import bench
import history
import limits
import objects
import s3
from measure import median
from report import format_table

PAGE = bench.ROOT / "docs/reference/performance.md"
RESULTS = re.compile(r"(?<=<!-- written by ./bench -->\n).*?(?=<!-- end -->)", re.DOTALL)
HEADINGS = ["task", "data", "baseline, s", "Lifeboat, s", "ratio", "heap, MiB", "runs"]
# The size, the number of runs, and the cases.
SNAPSHOT_CASES = [
    ("100M", 3, ["save", "restore", "restore-three", "backup", "restore-s3", "repair", "recover-all", "recover-installed"]),
    ("100M", 1, ["recover-slow", "recover-slow-installed"]),
    ("2G", 1, ["save", "restore", "backup", "restore-s3", "recover-all"]),
]


def make_row(task: str, data: str, baseline: float, ours: float, heap: float | None, runs: int) -> list[str]:
    row = [task, data, f"{baseline:.2f}", f"{ours:.2f}", f"**{ours / baseline:.2f}**", "" if heap is None else f"{heap:.0f}", str(runs)]
    bench.say(" | ".join(row))
    return row


def measure_rows() -> Generator[list[str], None, None]:
    for size, runs, names in [("8M", 1, ["restore"])] if bench.SMOKE else SNAPSHOT_CASES:
        for row in bench.bench(argparse.Namespace(sizes=[size], runs=runs, only=names)):
            theirs, ours = row.medians
            bench.say(f"{size} {row.case.name}: {row.limit}")
            yield make_row(row.case.title, f"{size[:-1]} {size[-1]}B", theirs.wall, ours.wall, None if row.case.elsewhere else ours.heap, runs)
    scale = history.SMOKE if bench.SMOKE else history.Scale()
    through_etcd, alone, whole = history.time_replay(scale)
    yield make_row("replay history", f"{scale.events:,} events", through_etcd, whole.wall - alone.wall, whole.heap, scale.runs)
    count, runs = (1_000, 1) if bench.SMOKE else (objects.GOAL_OBJECTS, 3)
    for case, baseline, samples in objects.time_cases(count, runs):
        if baseline:
            yield make_row(case.title, f"{count:,} objects", baseline, median(samples).wall, median(samples).heap, runs)
    plain, cached = objects.time_series(count, 1)[objects.WHOLE_SERIES]
    yield make_row("four commands from S3 with `--cache-dir`", f"{count:,} objects", plain, cached, None, 1)


def main() -> None:
    if not RESULTS.search(PAGE.read_text()):
        raise SystemExit(f"{PAGE} lacks the comments that enclose the results")
    objects.prepare_environment()
    setup = (
        f"- **Machine**: {bench.machine()}.\n- **Disk**: {limits.describe_disk(bench.CACHE)}.\n"
        f"- **Versions**: lifeboat {bench.lifeboat_version()}, release build; etcd {bench.etcd_version()}; "
        f"SeaweedFS {s3.version()}; rclone {s3.rclone_version()}.\n"
    )
    bench.say(setup)
    results = f"\n{format_table(list(measure_rows()), HEADINGS)}\n\n{setup}\n"
    print(results)
    if not bench.SMOKE:
        PAGE.write_text(RESULTS.sub(lambda _: results, PAGE.read_text()))
        bench.say(f"wrote {PAGE}")


if __name__ == "__main__":
    main()
