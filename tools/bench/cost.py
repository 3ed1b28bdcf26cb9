"""The bench of request cost; `./bench cost` starts it. README.md describes the method."""

import argparse
import contextlib
import json
import os
import shutil
import subprocess
from collections import Counter
from datetime import UTC, datetime, timedelta

import s3
from bench import ETCD, LIFEBOAT, say
from cost_stores import LockedBucket, Proxy
from history_rig import Rig, is_healthy, kill_all, start_rig
from measure import median
from report import format_table

SEGMENTS_PER_DAY = 8640
WRITE_RATE = 10
RESTORE_RUNS = 3
# The first base and the first merge are over by then.
WARM_UP_SECONDS = 12 * 60
LOCKED_DAYS = {"day1": 1, "day30": 30}
NAMES = {"idle": "idle etcd", "busy": "busy etcd", "day1": "object lock, 1 day", "day30": "object lock, 30 days"}


def bump_revision(rig: Rig, revisions: int) -> None:
    """Leaves room for the revisions of old segments."""
    member, snapshot = rig.members.pop(), rig.folder / "empty.db"
    rig.ask_etcd("put", "first", "value")
    rig.ask_etcd("snapshot", "save", str(snapshot))
    kill_all([member])
    shutil.rmtree(rig.folder / "m0")
    assert isinstance(member.args, list)
    command = [str(word) for word in member.args]
    flags = [word for word in command if word.startswith(("--name=", "--data-dir=", "--initial-"))]
    restore = [ETCD / "etcdutl", "snapshot", "restore", snapshot, *flags, f"--bump-revision={revisions}", "--mark-compacted"]
    subprocess.run(restore, check=True, capture_output=True)
    rig.wait_until("m0", rig.start_process("m0", command), lambda: is_healthy(rig.endpoints[0]))
    rig.ask_etcd("put", "second", "value")


def prepare_history(rig: Rig, bucket: LockedBucket, repository: str, count: int) -> None:
    """Records a base and a few changes, and adds the names of `count` earlier segments."""
    rig.repository = [f"--repo={bucket.url(repository)}", f"--cluster={repository}"]
    # They end before the base, because a restore reads the segments that touch it.
    first = rig.read_live_revision() - count
    command = [LIFEBOAT, "history", "capture", f"--endpoints={rig.endpoints[0]}", *rig.repository, f"--spool-dir={rig.folder}"]
    capture = rig.start_process("capture", command)
    rig.wait_until("capture", capture, lambda: "created base" in (rig.folder / "capture.log").read_text())
    rig.write_steadily(WRITE_RATE, 2)
    rig.stop_capture(capture)
    timeline = next(key for key in bucket.keys if key.startswith(repository) and key.endswith(".log")).rpartition("/")[0]
    start = datetime.now(UTC) - timedelta(seconds=10 * count + 600)
    times = (f"{start + timedelta(seconds=10 * number):%Y%m%dT%H%M%S}.000000Z" for number in range(count))
    bucket.add_empty([f"{timeline}/{at:020}-{at:020}-{then}-{then}-{at:016x}.log" for at, then in enumerate(times, first)])


def time_restores(rig: Rig, bucket: LockedBucket, repository: str) -> list[str]:
    target, rows = rig.read_answers()[WRITE_RATE], []
    points = {"a revision": f"revision:{target.revision}", "a time": f"time:{datetime.fromtimestamp(target.time, UTC).isoformat()}"}
    for name, point in points.items():
        bucket.take_counts()
        sample = median([rig.restore_point(point)[0] for _ in range(RESTORE_RUNS)])
        lists = bucket.take_counts()[repository, "LIST"] / RESTORE_RUNS
        rows.append(f"| {NAMES[repository]} | {name} | {sample.wall:.2f} s | {sample.cpu:.2f} s | {lists:.0f} | {sample.heap:.0f} MiB |")
    return rows


def measure_restores(rig: Rig, bucket: LockedBucket, segments_per_day: int) -> str:
    """Fills the locked repositories, and returns the table of restores from them."""
    bump_revision(rig, 1_000_000)
    rows = ["| history | restore to | time | CPU | list requests | peak heap |", "| --- | --- | --- | --- | --- | --- |"]
    for repository, days in LOCKED_DAYS.items():
        prepare_history(rig, bucket, repository, days * segments_per_day)
        rows += time_restores(rig, bucket, repository)
    return "\n".join(rows)


def write_config(rig: Rig, clusters: dict[str, tuple[Rig, str]]) -> str:
    schedule = {"cron": f"0 {(datetime.now(UTC).hour + 12) % 24} * * *"}
    config = {
        "clusters": [
            {"name": name, "endpoints": etcd.endpoints, "repositories": [name], "schedule": schedule, "history": {}}
            for name, (etcd, _) in clusters.items()
        ],
        "repositories": [{"name": name, "url": url} for name, (_, url) in clusters.items()],
        "spool": str(rig.folder),
        "http": {"listen": "127.0.0.1:0"},
    }
    (rig.folder / "lifeboat.yaml").write_text(json.dumps(config))
    return str(rig.folder / "lifeboat.yaml")


def make_row(repository: str, counts: Counter[tuple[str, str]], seconds: float) -> str:
    segments, kinds = counts[repository, "segments"], [counts[repository, kind] for kind in ("PUT", "LIST", "GET", "DELETE")]
    if segments < seconds / 20:
        raise SystemExit(f"the capture of '{repository}' stored only {segments} segments in {seconds:.0f} s")
    cells = [f"{count / segments:.2f} / {count * 86400 / seconds:,.0f}" for count in [sum(kinds[:3]), *kinds]]
    return f"| {NAMES[repository]} | {' | '.join(cells)} | {counts[repository, 'listed bytes'] * 86400 / seconds / 1e6:,.0f} MB |"


def measure(seconds: float, warm_up: float, segments_per_day: int) -> tuple[list[str], str]:
    with start_rig() as idle, start_rig() as busy, s3.Store(idle.folder / "s3") as store:
        proxy, bucket = Proxy(store.ports["s3"]), LockedBucket()
        restores = measure_restores(busy, bucket, segments_per_day)
        clusters = {"idle": (idle, proxy.url("idle")), "busy": (busy, proxy.url("busy"))}
        clusters |= {repository: (busy, bucket.url(repository)) for repository in LOCKED_DAYS}
        busy.start_writer(WRITE_RATE, warm_up + seconds + 60)
        serve = idle.start_process("serve", [LIFEBOAT, "serve", f"--config={write_config(idle, clusters)}"])
        say(f"cost: restores\n{restores}\ncounting for {(warm_up + seconds) / 60:.0f} minutes")
        counts: Counter[tuple[str, str]] = Counter()
        for period in (warm_up, seconds):
            with contextlib.suppress(subprocess.TimeoutExpired):
                serve.wait(period)
                raise idle.describe_failure("serve")
            counts = proxy.take_counts() + bucket.take_counts()
        kill_all([serve])
        if "history: cannot" in (idle.folder / "serve.log").read_text():
            raise idle.describe_failure("serve")
        return [make_row(repository, counts, seconds) for repository in NAMES], restores


def main() -> None:
    parser = argparse.ArgumentParser(prog="./bench cost")
    parser.add_argument("--minutes", type=float, default=60, help="how long to count; 60 includes an hourly merge")
    parser.add_argument("--smoke", action="store_true", help="one small run")
    parser.add_argument("--only", choices=["restore"], help="print only the table of restores")
    options = parser.parse_args()
    os.environ.update(s3.ENVIRONMENT)
    if options.only:
        with start_rig() as rig:
            print(measure_restores(rig, LockedBucket(), 100 if options.smoke else SEGMENTS_PER_DAY))
        return
    rows, restores = measure(25, 15, 100) if options.smoke else measure(options.minutes * 60, WARM_UP_SECONDS, SEGMENTS_PER_DAY)
    headings = ["requests per segment / per day", "billed", "PUT", "LIST", "GET and HEAD", "DELETE", "listings per day"]
    print(format_table([], headings), *rows, "", restores, sep="\n")


if __name__ == "__main__":
    main()
