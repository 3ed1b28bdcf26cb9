"""The bench of one daemon with many clusters; `./bench fleet` starts it. README.md describes the method."""

import argparse
import collections
import contextlib
import itertools
import json
import os
import re
import resource
import signal
import subprocess
import time
import urllib.request
from collections.abc import Callable, Generator
from datetime import datetime
from pathlib import Path

import s3
from bench import LIFEBOAT, say
from history_rig import Rig, kill_all, read_cpu_seconds, start_rig, take_url
from report import format_table

UNIT_FILE = Path(__file__).resolve().parents[2] / "deploy/systemd/lifeboat.service"
UNIT = dict(re.findall(r"^(\w+)=(.*)$", UNIT_FILE.read_text(), re.MULTILINE))
# The unit's limits are shares of the host's memory. These are about those of a host with 2 GB.
MEMORY_HIGH, MEMORY_MAX = "900M", "1G"
CGROUPS = Path("/sys/fs/cgroup")
KEYS, PARALLEL_BACKUPS = 500, 2
PATIENCE_SECONDS = 1800
*RIG_CORES, DAEMON_CORE = sorted(os.sched_getaffinity(0))


def plan_cgroups() -> dict[Path, dict[str, str]]:
    """The unit's limits as cgroup files. Version 1 cannot throttle, so MemoryHigh is its hard limit."""
    name, tasks = f"lifeboat-bench-{os.getpid()}", {"pids.max": UNIT["TasksMax"]}
    if (CGROUPS / "cgroup.controllers").exists():
        return {CGROUPS / name: tasks | {"memory.high": MEMORY_HIGH, "memory.max": MEMORY_MAX}}
    own = dict(re.findall(r"[:,](pids|memory)(?:,\w+)*:/(.*)", Path("/proc/self/cgroup").read_text()))
    limits = {"pids": tasks, "memory": {"memory.limit_in_bytes": MEMORY_HIGH}}
    return {CGROUPS / controller / own[controller] / name: files for controller, files in limits.items()}


@contextlib.contextmanager
def enforce_limits(has_cgroups: bool) -> Generator[list[str], None, None]:
    """Yields the words that run a command on one core, under the unit's limits."""
    soft, hard = map(int, UNIT["LimitNOFILE"].split(":"))
    steps = [f"ulimit -Sn {soft}", f"ulimit -Hn {min(hard, resource.getrlimit(resource.RLIMIT_NOFILE)[1])}"]
    with contextlib.ExitStack() as cleanup:
        for group, files in plan_cgroups().items() if has_cgroups else ():
            group.mkdir()
            cleanup.callback(group.rmdir)
            for file, value in files.items():
                (group / file).write_text(value)
            steps.append(f"echo $$ >'{group}/cgroup.procs'")
        yield ["taskset", "--cpu-list", str(DAEMON_CORE), "sh", "-c", " && ".join([*steps, 'exec "$@"']), "sh"]


class Daemon:
    """A running `lifeboat serve`, and the peaks of what it has used."""

    def __init__(self, rig: Rig, clusters: int, url: str, limited: list[str]) -> None:
        self.rig, self.origin, config = rig, take_url(), rig.folder / "lifeboat.yaml"
        tls = {"ca": f"{rig.folder}/ca.crt", "cert": f"{rig.folder}/tls.crt", "key": f"{rig.folder}/tls.key"}
        # The last scheduled backup was twelve hours ago.
        cron = f"0 {(time.gmtime().tm_hour + 12) % 24} * * *"
        self.identity = rig.folder / "identity.txt"
        subprocess.run(["age-keygen", "-o", self.identity], check=True, capture_output=True)
        recipient = subprocess.check_output(["age-keygen", "-y", self.identity], text=True).strip()
        settings = {
            "defaults": {"tls": tls, "repositories": ["store"], "history": True},
            "clusters": [
                {"name": f"c{n}", "endpoints": rig.tls_endpoints, "schedule": {"cron": cron, "catch-up": n % 2 == 0}}
                for n in range(clusters)
            ],
            "repositories": [{"name": "store", "url": url, "recipients": [recipient]}],
            "parallel-backups": PARALLEL_BACKUPS,
            "spool": str(rig.folder),
            "http": {"listen": self.origin.removeprefix("http://")},
        }
        config.write_text(json.dumps(settings, indent=1))
        command = ["env", f"LIFEBOAT_STATE_DIR={rig.folder}/state", LIFEBOAT, "serve", f"--config={config}"]
        self.process = rig.start_process("serve", [*limited, *command])
        self.peaks = {"Threads": 0, "VmHWM": 0, "files": 0}

    def sample(self, seconds: float) -> None:
        """Records peaks for that long, or until the daemon exits."""
        end = time.monotonic() + seconds
        while time.monotonic() < end and self.process.poll() is None:
            with contextlib.suppress(OSError):
                status = Path(f"/proc/{self.process.pid}/status").read_text()
                files = ("files", len(os.listdir(f"/proc/{self.process.pid}/fd")))
                for name, value in [*re.findall(r"(Threads|VmHWM):\s*(\d+)", status), files]:
                    self.peaks[name] = max(self.peaks[name], int(value))
            time.sleep(min(seconds, 0.5))

    def time_until(self, is_done: Callable[[], bool], pause: float = 0.2) -> float:
        began = time.monotonic()
        while not is_done():
            if self.process.poll() is not None or time.monotonic() > began + PATIENCE_SECONDS:
                raise self.rig.describe_failure("serve")
            self.sample(pause)
        return time.monotonic() - began

    def read_restorable_times(self) -> list[float]:
        """The latest restorable time of each cluster that has one."""
        with contextlib.suppress(OSError), urllib.request.urlopen(f"{self.origin}/metrics", timeout=30) as response:
            return list(map(float, re.findall(rb"\nlifeboat_history_recoverable_until_timestamp_seconds\{.*\} ([1-9].*)", response.read())))
        return []

    def read_log(self) -> str:
        return (self.rig.folder / "serve.log").read_text()


def count_most_at_once(backups: list[dict[str, dict[str, str]]]) -> int:
    edges = ((datetime.fromisoformat(backup["manifest"][key]), step) for backup in backups for key, step in (("started", 1), ("finished", -1)))
    return max(itertools.accumulate(step for _, step in sorted(edges)))


def generalize_message(line: str) -> str:
    """Omits the time, the cluster, and the numbers that differ between reports of one failure."""
    return re.sub(r"\b\d+\b", "N", re.sub(r"^\d\S+ +| cluster=\S+", "", line))


def measure_daemon(rig: Rig, daemon: Daemon, clusters: int, seconds: int, rate: float) -> dict[str, str]:
    writer = rig.start_writer(rate, 2 * PATIENCE_SECONDS)
    ready = daemon.time_until(lambda: len(daemon.read_restorable_times()) == clusters, pause=1 + clusters / 200)
    say(f"fleet: {clusters} clusters have a base and history after {ready:.0f} s")
    before = read_cpu_seconds([daemon.process])
    daemon.sample(seconds)
    cpu = (read_cpu_seconds([daemon.process]) - before) / seconds
    oldest = min(daemon.read_restorable_times(), default=float("nan"))
    lag = time.time() - oldest
    daemon.process.send_signal(signal.SIGHUP)
    reloaded = daemon.time_until(lambda: "settings reloaded" in daemon.read_log())
    kill_all([writer])
    rig.ask_etcd("put", "last", "write")
    daemon.process.terminate()
    stopped = daemon.time_until(lambda: daemon.process.poll() == 0)
    failures = re.findall(r".*(?:cannot |failed|abandoned|not stored|timed out|needs attention).*", daemon.read_log())
    for message, count in collections.Counter(map(generalize_message, failures)).most_common():
        say(f"fleet: {count} times: {message}")
    lagging = [line for line in failures if "history is lagging" in line]
    failures = [line for line in failures if line not in lagging]
    return {
        "threads, peak": f"{daemon.peaks['Threads']}",
        "open files, peak": f"{daemon.peaks['files']:,}",
        "memory (RSS), peak": f"{daemon.peaks['VmHWM'] / 1024:.0f} MiB",
        "CPU in steady state, share of one core": f"{cpu:.0%}",
        "age of the latest restorable point, worst cluster": f"{lag:.0f} s",
        "time until every cluster has a base and history": f"{ready:.0f} s",
        "clusters reported as lagging": f"{len(lagging)}",
        "reload": f"{reloaded:.1f} s",
        "shutdown": f"{stopped:.1f} s",
        "other failures in the log": f"{len(failures)}",
    }


def run_fleet(clusters: int, options: argparse.Namespace) -> dict[str, str]:
    with start_rig(members=3, has_tls=True) as rig, contextlib.ExitStack() as cleanup:
        subprocess.run(rig.make_puts_command(KEYS), check=True)
        url = f"{rig.folder}/repository"
        if options.s3:
            url = cleanup.enter_context(s3.Store(rig.folder / "s3")).url("fleet")
        daemon = Daemon(rig, clusters, url, cleanup.enter_context(enforce_limits(not options.smoke)))
        cleanup.callback(kill_all, [daemon.process])
        figures = measure_daemon(rig, daemon, clusters, 1 if options.smoke else 60, options.rate)
        rig.repository = [f"--repo={url}", f"--cluster=c{clusters - 1}", f"--identity={daemon.identity}"]
        if rig.restore_point("latest")[1] != rig.read_live_revision():
            raise SystemExit("the restored cluster lacks its last write")
        backups = json.loads(subprocess.check_output([LIFEBOAT, "list", "--json", "--quiet", f"--repo={url}"]))["backups"]
        return figures | {"backups and bases": f"{len(backups):,}", "most of them at once": f"{count_most_at_once(backups)}"}


def main() -> None:
    parser = argparse.ArgumentParser(prog="./bench fleet")
    parser.add_argument("--clusters", type=lambda text: list(map(int, text.split(","))), default=[100, 1000], metavar="100,1000")
    parser.add_argument("--rate", type=float, default=1, metavar="NUMBER", help="puts per second to each cluster")
    parser.add_argument("--s3", action="store_true", help="store in a local S3 server instead of a directory; it needs a core of its own for 1,000 clusters")
    parser.add_argument("--smoke", action="store_true", help="one small run without cgroups")
    options = parser.parse_args()
    if not options.smoke and os.geteuid() != 0:
        parser.error("creating cgroups requires root")
    # The servers may have a single core, so they collect garbage less often.
    os.environ.update(s3.ENVIRONMENT, GOGC="400")
    os.sched_setaffinity(0, RIG_CORES or [DAEMON_CORE])
    sizes = [4] if options.smoke else options.clusters
    columns = [run_fleet(clusters, options) for clusters in sizes]
    rows = [[name, *(column[name] for column in columns)] for name in columns[0]]
    print(format_table(rows, ["clusters", *(f"{clusters:,}" for clusters in sizes)]))


if __name__ == "__main__":
    main()
