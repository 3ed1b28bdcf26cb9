"""The benchmark of `inspect` and `diff`; `./bench inspect` starts it. README.md describes the method."""

import argparse
import collections
import hashlib
import json
import os
import re
import shutil
import statistics
import subprocess
import tempfile
import time
from collections.abc import Generator
from dataclasses import dataclass
from pathlib import Path

import s3
import undo
from bench import (
    CACHE,
    ETCD,
    LIFEBOAT,
    PEER_PORT,
    ROOT,
    TESTBED,
    Server,
    etcdctl,
    recall,
    say,
    spread,
)
from measure import Sample, median, run
from report import format_table

HEADINGS = ["objects", "operation", "goal", "time, s", "baseline, s", "speed-up", "runs", "min–max, s", "CPU, s", "heap, MiB"]
SERIES_HEADINGS = ["objects", "command", "without a cache, s", "with a cache, s", "speed-up", "goal"]
SCALING_HEADINGS = ["command", "objects", "time, s", "ten times the objects, s", "ratio", "heap, MiB"]
WHOLE_SERIES = "all four"
CHANGES_HEADINGS = ["objects", "`inspect deleted`, s", "`undo`, s", "ratio", "goal", "runs", "heap, MiB"]
GROUPS = ["files", "series", "scaling", "changes", "undo"]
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
    # The size of the snapshot, if the command must verify its checksum.
    hashed_bytes: int = 0


def make_snapshots(objects: int, work: Path, files: int = 3, changes: tuple[str, ...] = ("--changed",)) -> tuple[Path, Path]:
    """Returns a snapshot, and a later one with the `changes` of `testbed pods`. Requires disk space for `files` of that size."""
    needed, free = files * objects * FILE_BYTES_PER_OBJECT, shutil.disk_usage(work).free
    if free < needed:
        raise SystemExit(f"{objects:,} objects need {needed / 1e9:.0f} GB in {work}, but {free / 1e9:.0f} GB are free")
    fixture, before, after = work / "fixture.db", work / "before.db", work / "after.db"
    run(["zstd", "-q", "-d", str(FIXTURE), "-o", str(fixture)])
    for snapshot, flags in [(before, ()), (after, changes)]:
        run([TESTBED, "pods", str(fixture), str(snapshot), f"--count={objects}", *flags])
        with snapshot.open("r+b") as file:
            file.write(hashlib.file_digest(file, "sha256").digest())
    return before, after


def list_cases(before: Path, after: Path) -> list[Case]:
    source, prefix = ["--from", str(before)], f"/registry/pods/{NAMESPACE}/"
    heap, size = "heap ≤ 128 MiB", before.stat().st_size
    get = ["inspect", "get", f"pod/{POD}", "-n", NAMESPACE, *source]
    cached = [*get, f"--cache-dir={before.parent / 'cache'}"]
    return [
        Case("read one object", heap, get, ["get", prefix + POD], size),
        Case("list one namespace", f"≤ 1 s, {heap}", ["inspect", "ls", "-n", NAMESPACE, *source], ["get", prefix, "--prefix", "--keys-only"], size),
        Case("diff two snapshots", f"≤ 2 s, {heap}", ["diff", *source, "--against", str(after)]),
        Case("read one object, second command with `--cache-dir`", f"≥ 10×, {heap}", cached, ["get", prefix + POD]),
        Case("read one object, `--skip-hash-check`", "", [*get, "--skip-hash-check"], ["get", prefix + POD]),
        Case("verify, decoding every object", "", ["snapshot", "verify", str(before)]),
    ]


def read_output(command: list[str]) -> str:
    done = subprocess.run(command, check=False, capture_output=True, text=True)
    if done.returncode != 0:
        raise SystemExit(f"{' '.join(command)}\nended with {done.returncode}:\n{done.stderr}")
    return done.stdout


def check_results(cases: list[Case], objects: int) -> None:
    """A fast command with a wrong result must not get into the table."""
    # The first of the two cached commands fills the cache.
    get, listing, diff, *cached = (read_output([LIFEBOAT, *case.ours]) for case in [*cases[:4], cases[3]])
    changes = collections.Counter(line.split()[0] for line in diff.splitlines() if "web-68fc55b6b9-" in line)
    steps = objects // 100
    expected = {"modified": steps, "removed": steps - steps // 2, "added": steps // 2}
    if POD not in get or cached != [get, get] or listing.count("web-68fc55b6b9-") != PODS_PER_NAMESPACE or changes != expected:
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


def time_cases(objects: int, runs: int) -> Generator[tuple[Case, float | None, list[Sample]], None, None]:
    """Yields each case with the median seconds of its baseline, and with Lifeboat's runs."""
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
            yield case, statistics.median(theirs) if theirs else None, ours


def measure(objects: int, runs: int) -> list[list[str]]:
    rows = []
    for case, baseline, ours in time_cases(objects, runs):
        sample = median(ours)
        rows.append([
            f"{objects:,}", case.title, case.goal if objects == GOAL_OBJECTS else "",
            f"**{sample.wall:.2f}**", *([f"{baseline:.2f}", f"{baseline / sample.wall:.1f}×"] if baseline else ["", ""]),
            str(runs), spread(ours) if runs > 1 else "", f"{sample.cpu:.2f}", f"{sample.heap:.0f}",
        ])  # fmt: skip
    return rows


def make_repository(repository: str, objects: int, work: Path, changes: tuple[str, ...]) -> tuple[list[str], str]:
    """Stores two encrypted backups. Returns the flags that read them, and the name of the earlier one."""
    say(f"storing two backups of {objects:,} objects")
    identity = str(work / "identity.txt")
    run(["age-keygen", "-o", identity])
    recipient = read_output(["age-keygen", "-y", identity]).strip()
    place = [f"--repo={repository}", "--cluster=bench"]
    for snapshot in make_snapshots(objects, work, files=5, changes=changes):
        run([LIFEBOAT, "backup", *place, f"--recipient={recipient}", f"--from-file={snapshot}", f"--spool-dir={work}"])
        snapshot.unlink()
    earlier = min(re.findall(r"\b\d{20}-\w+", read_output([LIFEBOAT, "list", *place])))
    return [*place, f"--identity={identity}"], earlier


def list_series(source: list[str], earlier: str, work: Path) -> dict[str, list[str]]:
    """The commands that find and restore a deleted namespace. None needs a live cluster."""
    source = [*source, f"--spool-dir={work}"]
    undelete = ["undelete", f"namespace/{NAMESPACE}", "--dry-run", f"--as-manifests={work / 'manifests'}"]
    return {
        "`inspect deleted`": [LIFEBOAT, "inspect", "deleted", *source],
        "`diff`": [LIFEBOAT, "diff", *source, f"--at={earlier}", "--against=latest"],
        "`kubectl get pods`": [LIFEBOAT, "kubectl", *source, f"--at={earlier}", "--", "get", "pods", "-n", NAMESPACE, "-o", "name"],
        "`undelete --dry-run`": [LIFEBOAT, *undelete, *source],
    }


def time_series(objects: int, runs: int) -> dict[str, tuple[float, float]]:
    """Returns the median seconds of each command and of all four, without and with a cache."""
    with tempfile.TemporaryDirectory(dir=CACHE, prefix="work-") as directory, s3.Store(Path(directory) / "s3") as store:
        work = Path(directory)
        source, earlier = make_repository(store.url("series"), objects, work, ("--deleted", "--compacted"))
        series, cache = list_series(source, earlier, work), work / "cache"
        times: dict[tuple[str, bool], list[float]] = collections.defaultdict(list)
        outputs: dict[str, list[str]] = {}
        for number in range(runs):
            for is_cached in (False, True):
                shutil.rmtree(cache, ignore_errors=True)
                os.sync()
                for title, command in series.items():
                    began = time.perf_counter()
                    output = read_output(["env", f"LIFEBOAT_CACHE_DIR={cache if is_cached else ''}", *command])
                    times[title, is_cached].append(time.perf_counter() - began)
                    # Ages change between runs.
                    names = re.findall(r"team-\d+|web-68fc55b6b9-\d+", output)
                    if not names or outputs.setdefault(title, names) != names:
                        raise SystemExit(f"unexpected output of {title}:\n{output[:2000]}")
                total = sum(times[title, is_cached][-1] for title in series)
                times[WHOLE_SERIES, is_cached].append(total)
                say(f"{objects:,} objects, series {'with' if is_cached else 'without'} a cache {number + 1}/{runs}: {total:.2f} s")
    return {title: (statistics.median(times[title, False]), statistics.median(times[title, True])) for title, _ in times}


def measure_series(objects: int, runs: int) -> list[list[str]]:
    goal = "≥ 3×" if objects == GOAL_OBJECTS else ""
    return [
        [f"{objects:,}", title, f"{plain:.2f}", f"**{cached:.2f}**", f"{plain / cached:.1f}×", goal if title == WHOLE_SERIES else ""]
        for title, (plain, cached) in time_series(objects, runs).items()
    ]


def time_outage_commands(objects: int) -> dict[str, Sample]:
    with tempfile.TemporaryDirectory(dir=CACHE, prefix="work-") as directory:
        work = Path(directory)
        source, earlier = make_repository(str(work / "repository"), objects, work, ("--deleted",))
        spooled, data = [*source, f"--spool-dir={work}"], str(work / "restored")
        undelete = ["undelete", f"--since={earlier}", "--dry-run", f"--as-manifests={work / 'manifests'}"]
        commands = {
            "`list`": [LIFEBOAT, "list", source[0]],
            # The generated Leases have a fixed date, which becomes that of the import.
            "`status`": [LIFEBOAT, "status", source[0], "--stale-after=36500d"],
            "`inspect ls`": [LIFEBOAT, "inspect", "ls", *spooled],
            "`inspect get`": [LIFEBOAT, "inspect", "get", f"pod/{POD}", "-n", NAMESPACE, f"--at={earlier}", *spooled],
            **list_series(source, earlier, work),
            "`undelete --since --dry-run`": [LIFEBOAT, *undelete, *spooled],
            "`log`": ["env", f"LIFEBOAT_SPOOL_DIR={work}", LIFEBOAT, "log", "newest", *source],
            "`export`": [LIFEBOAT, "export", str(work / "exported.db"), *spooled],
            "`restore`": [LIFEBOAT, "restore", f"--data-dir={data}", *spooled],
            "`repair --dry-run`": [LIFEBOAT, "repair", data, "--dry-run"],
        }
        samples = {}
        for title, command in commands.items():
            os.sync()
            samples[title] = run(command)
            say(f"{objects:,} objects, {title}: {samples[title].wall:.2f} s")
        return samples


def measure_scaling(objects: int) -> list[list[str]]:
    fewer = max(objects // 10, PODS_PER_NAMESPACE)
    small, large = time_outage_commands(fewer), time_outage_commands(10 * fewer)
    return [
        [title, f"{fewer:,}", f"{small[title].wall:.2f}", f"{it.wall:.2f}", f"**{it.wall / small[title].wall:.1f}**", f"{it.heap:.0f}"]
        for title, it in large.items()
    ]


def measure_changes(objects: int, runs: int) -> list[list[str]]:
    """Lists an hour in which every object was created, and a tenth of them deleted."""
    with tempfile.TemporaryDirectory(dir=CACHE, prefix="work-") as directory:
        work = Path(directory)
        source, _ = make_repository(str(work / "repository"), objects, work, ("--deleted",))
        flags = ["--since=1h", f"--spool-dir={work}", *source]
        commands = [[LIFEBOAT, "inspect", "deleted", *flags], [LIFEBOAT, "undo", *flags]]
        if not all(NAMESPACE in read_output([*command, "-w", "json"]) for command in commands):
            raise SystemExit(f"a listing lacks the deleted namespace {NAMESPACE}")
        samples = [[run(command) for command in commands] for _ in range(runs)]
    deleted, undo = (median([pair[side] for pair in samples]) for side in (0, 1))
    goal = "≤ 2" if objects == GOAL_OBJECTS else ""
    return [[f"{objects:,}", f"{deleted.wall:.2f}", f"{undo.wall:.2f}", f"**{undo.wall / deleted.wall:.2f}**", goal, str(runs), f"{undo.heap:.0f}"]]


def prepare_environment() -> None:
    CACHE.mkdir(parents=True, exist_ok=True)
    os.environ.update(s3.ENVIRONMENT, PATH=f"{Path(os.environ['LIFEBOAT_KUBECTL']).parent}:{os.environ['PATH']}")
    os.environ.pop("LIFEBOAT_CACHE_DIR", None)


def main() -> None:
    parser = argparse.ArgumentParser(prog="./bench inspect")
    parser.add_argument("--objects", type=lambda text: [int(n) for n in text.split(",")], default=[GOAL_OBJECTS], metavar="NUMBER,...")
    parser.add_argument("--runs", type=int, default=5, metavar="NUMBER")
    parser.add_argument("--only", type=lambda text: text.split(","), default=GROUPS, metavar=",".join(GROUPS))
    parser.add_argument("--smoke", action="store_true", help="one small run")
    options = parser.parse_args()
    if options.smoke:
        options.objects, options.runs = [1_000], 1
    if any(objects < 200 or objects % PODS_PER_NAMESPACE for objects in options.objects):
        parser.error(f"--objects must be multiples of {PODS_PER_NAMESPACE}, and at least 200")
    if not set(options.only) <= set(GROUPS):
        parser.error(f"--only accepts {', '.join(GROUPS)}")
    prepare_environment()
    rows: dict[str, list[list[str]]] = {group: [] for group in GROUPS}
    for objects in options.objects:
        if "files" in options.only:
            rows["files"] += measure(objects, options.runs)
        if "series" in options.only:
            rows["series"] += measure_series(objects, options.runs)
        if "scaling" in options.only:
            rows["scaling"] += measure_scaling(objects)
        if "changes" in options.only:
            rows["changes"] += measure_changes(objects, options.runs)
        if "undo" in options.only:
            scales = [objects / GOAL_OBJECTS] if options.smoke else [objects / GOAL_OBJECTS / 10, objects / GOAL_OBJECTS]
            rows["undo"] += [row for scale in scales for row in undo.measure(FIXTURE, scale, options.runs)]
    for group, headings in zip(GROUPS, [HEADINGS, SERIES_HEADINGS, SCALING_HEADINGS, CHANGES_HEADINGS, undo.HEADINGS], strict=True):
        if rows[group]:
            print(format_table(rows[group], headings), end="\n\n")


if __name__ == "__main__":
    main()
