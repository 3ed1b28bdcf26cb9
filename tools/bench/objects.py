"""The benchmark of `inspect` and `diff`; `./bench inspect` starts it. `make_section` describes the method."""

import argparse
import collections
import hashlib
import json
import os
import shutil
import statistics
import subprocess
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

import report
from bench import (
    CACHE,
    ETCD,
    LIFEBOAT,
    PEER_PORT,
    ROOT,
    TESTBED,
    Server,
    etcd_version,
    etcdctl,
    lifeboat_version,
    machine,
    recall,
    say,
    spread,
)
from measure import median, run

SECTION = "Inspecting and comparing backups"
HEADINGS = ["objects", "file, MB", "operation", "goal", "time, s", "baseline, s", "speed-up", "runs", "min–max, s", "CPU, s", "heap, MiB"]
FIXTURE = ROOT / "fixtures/kubernetes/1.34/snapshot.db.zst"
# The goals are set for this number of objects.
GOAL_OBJECTS = 100_000
FILE_BYTES_PER_OBJECT = 7_000
# The first Pod that `testbed pods` writes, and the size of its namespaces.
NAMESPACE, POD, PODS_PER_NAMESPACE = "team-00000", "web-68fc55b6b9-0000000", 100


@dataclass
class Case:
    """`ours` are Lifeboat's arguments, and `theirs` are etcdctl's after etcd is restored and started."""

    title: str
    goal: str
    ours: list[str]
    theirs: list[str] | None = None


def make_snapshots(objects: int, work: Path, files: int = 3) -> tuple[Path, Path]:
    """Returns a snapshot, and a later one of the same cluster. Requires disk space for `files` of that size."""
    needed, free = files * objects * FILE_BYTES_PER_OBJECT, shutil.disk_usage(work).free
    if free < needed:
        raise SystemExit(f"{objects:,} objects need {needed / 1e9:.0f} GB in {work}, but {free / 1e9:.0f} GB are free")
    fixture, before, after = work / "fixture.db", work / "before.db", work / "after.db"
    run(["zstd", "-q", "-d", str(FIXTURE), "-o", str(fixture)])
    for snapshot, flags in [(before, []), (after, ["--changed"])]:
        run([TESTBED, "pods", str(fixture), str(snapshot), f"--count={objects}", *flags])
        with snapshot.open("r+b") as file:
            file.write(hashlib.file_digest(file, "sha256").digest())
    return before, after


def list_cases(before: Path, after: Path) -> list[Case]:
    source, prefix = ["--from", str(before)], f"/registry/pods/{NAMESPACE}/"
    heap = "heap ≤ 128 MiB"
    get = ["inspect", "get", f"pod/{POD}", "-n", NAMESPACE, *source]
    return [
        Case("read one object", f"≥ 10×, {heap}", get, ["get", prefix + POD]),
        Case("list one namespace", f"≤ 1 s, {heap}", ["inspect", "ls", "-n", NAMESPACE, *source], ["get", prefix, "--prefix", "--keys-only"]),
        Case("diff two snapshots", f"≤ 2 s, {heap}", ["diff", *source, "--against", str(after)]),
        Case("read one object, `--skip-hash-check`", "", [*get, "--skip-hash-check"], ["get", prefix + POD]),
        Case("verify, decoding every object", "", ["snapshot", "verify", str(before)]),
    ]


def check_results(cases: list[Case], objects: int) -> None:
    """A fast command with a wrong result must not get into the table."""
    get, listing, diff = (
        subprocess.run([LIFEBOAT, *case.ours], check=True, stdout=subprocess.PIPE, text=True).stdout for case in cases[:3]
    )
    changes = collections.Counter(line.split()[0] for line in diff.splitlines() if "web-68fc55b6b9-" in line)
    steps = objects // 100
    expected = {"modified": steps, "removed": steps - steps // 2, "added": steps // 2}
    if POD not in get or listing.count("web-68fc55b6b9-") != PODS_PER_NAMESPACE or changes != expected:
        raise SystemExit(f"unexpected results; the diff has {json.dumps(changes)}, and should have {json.dumps(expected)}")


def time_baseline(snapshot: Path, query: list[str], work: Path) -> float:
    """Restores the snapshot, starts etcd and runs etcdctl. Stopping etcd is not counted."""
    data, peer = work / "baseline", f"http://127.0.0.1:{PEER_PORT}"
    member = ["--name=bench", f"--initial-cluster=bench={peer}", f"--initial-advertise-peer-urls={peer}"]
    began = time.perf_counter()
    run([str(ETCD / "etcdutl"), "snapshot", "restore", str(snapshot), f"--data-dir={data}", *member])
    with Server(data):
        found = subprocess.run(etcdctl(*query), check=True, capture_output=True).stdout
        seconds = time.perf_counter() - began
    shutil.rmtree(data)
    if POD.encode() not in found:
        raise SystemExit(f"etcdctl did not find {POD}")
    return seconds


def measure(objects: int, runs: int) -> list[list[str]]:
    rows = []
    with tempfile.TemporaryDirectory(dir=CACHE, prefix="work-") as directory:
        work = Path(directory)
        say(f"writing two snapshots of {objects:,} objects")
        before, after = make_snapshots(objects, work)
        cases = list_cases(before, after)
        check_results(cases, objects)

        def warm_up() -> None:
            os.sync()
            recall(after)
            recall(before)

        for case in cases:
            theirs, ours = [], []
            for number in range(runs):
                if case.theirs:
                    warm_up()
                    theirs.append(time_baseline(before, case.theirs, work))
                warm_up()
                ours.append(run([LIFEBOAT, *case.ours]))
                say(f"{objects:,} objects, {case.title} {number + 1}/{runs}: {ours[-1].wall:.2f} s")
            sample = median(ours)
            baseline = statistics.median(theirs) if theirs else None
            rows.append([
                f"{objects:,}", f"{before.stat().st_size / 1e6:,.0f}", case.title, case.goal if objects == GOAL_OBJECTS else "",
                f"**{sample.wall:.2f}**", *([f"{baseline:.2f}", f"{baseline / sample.wall:.1f}×"] if baseline else ["", ""]),
                str(runs), spread(ours) if runs > 1 else "", f"{sample.cpu:.2f}", f"{sample.heap:.0f}",
            ])  # fmt: skip
    return rows


def format_table(rows: list[list[str]], headings: list[str] = HEADINGS) -> str:
    return "\n".join("| " + " | ".join(line) + " |" for line in [headings, ["---"] * len(headings), *rows])


def renew_rows(rows: list[list[str]]) -> list[list[str]]:
    """Merges new rows into those of the page. Rows of another machine are dropped."""
    text = report.read_section(SECTION)
    lines = [line[2:-2].split(" | ") for line in text.splitlines() if line.startswith("| ")]
    earlier = lines[2:] if machine() in text and lines[:1] == [HEADINGS] else []
    by_title = {(cells[0], cells[2]): cells for cells in [*earlier, *rows]}
    return sorted(by_title.values(), key=lambda cells: int(cells[0].replace(",", "")))


def make_section(rows: list[list[str]]) -> str:
    return f"""`./bench inspect` measures `lifeboat inspect get`, `lifeboat inspect ls` and
[`lifeboat diff`](../restore/diff.md) on snapshot files. `./bench inspect --objects 1000000` adds the
larger size, and needs {3 * FILE_BYTES_PER_OBJECT / 1e3:.0f} GB of disk space. Values are medians of alternating runs.

{format_table(renew_rows(rows))}

### Environment and method for inspection

- **Machine**: {machine()}.
- **Versions**: etcd, etcdctl and etcdutl {etcd_version()}; lifeboat {lifeboat_version()}, release build.
- **Objects** are copies of the Pods in the Kubernetes 1.34 fixture, with distinct names, {PODS_PER_NAMESPACE} per
  namespace. The files are uncompressed and in the page cache. Each run is a new process.
- **Checksum**: each command computes the SHA-256 of the whole file, unless `--skip-hash-check` is
  passed. This is the only check that detects a damaged value.
- **Baseline**: `etcdutl snapshot restore`, starting etcd until it is healthy (polled every 0.1 s),
  and `etcdctl get`. It prints keys and protobuf, not decoded objects.
- **Diff**: in the second snapshot, 1% of the Pods are modified, 0.5% are deleted and 0.5% are new.
- **Heap** is peak anonymous memory (`RssAnon`).
"""


def main() -> None:
    parser = argparse.ArgumentParser(prog="./bench inspect")
    parser.add_argument("--objects", type=lambda text: [int(n) for n in text.split(",")], default=[GOAL_OBJECTS], metavar="NUMBER,...")
    parser.add_argument("--runs", type=int, default=5, metavar="NUMBER")
    parser.add_argument("--no-write", action="store_true", help="do not update docs/reference/performance.md")
    parser.add_argument("--smoke", action="store_true", help="one small run that writes nothing")
    options = parser.parse_args()
    if options.smoke:
        options.objects, options.runs, options.no_write = [1_000], 1, True
    if any(objects < 200 or objects % PODS_PER_NAMESPACE for objects in options.objects):
        parser.error(f"--objects must be multiples of {PODS_PER_NAMESPACE}, and at least 200")
    CACHE.mkdir(parents=True, exist_ok=True)
    rows = []
    for objects in options.objects:
        rows += measure(objects, options.runs)
        if not options.no_write:
            report.write_section(SECTION, make_section(rows))
    print(format_table(rows))


if __name__ == "__main__":
    main()
