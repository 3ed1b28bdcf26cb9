"""The daemon's idle heap after many backups and drills; `./bench memory` starts it. README.md describes the method."""

import argparse
import contextlib
import json
import re
import signal
import subprocess
import time
import urllib.request
from pathlib import Path

from bench import ETCD, LIFEBOAT, SMOKE, say
from history_rig import Rig, start_rig, take_url
from report import format_table

BACKUPS_PER_DRILL = 4
# Longer than idle threads live, plus the interval at which the daemon returns free memory.
IDLE_SECONDS = 25


class Daemon:
    """A `lifeboat serve` with encryption, history and retention, which backs up and drills on request."""

    def __init__(self, rig: Rig) -> None:
        self.rig, self.origin = rig, take_url()
        self.config, self.identity = rig.folder / "lifeboat.yaml", rig.folder / "identity.txt"
        subprocess.run(["age-keygen", "-o", self.identity], check=True, capture_output=True)
        self.recipient = subprocess.check_output(["age-keygen", "-y", self.identity], text=True).strip()
        self.cron = f"0 {(time.gmtime().tm_hour + 12) % 24} * * *"
        self.write_config(self.cron)
        command = ["env", f"LIFEBOAT_STATE_DIR={rig.folder}/state", LIFEBOAT, "serve", f"--config={self.config}"]
        self.process = rig.start_process("serve", command)
        self.wait_for("backups_total", 1)

    def write_config(self, drills: str) -> None:
        cluster = {"name": "bench", "endpoints": self.rig.endpoints, "repositories": ["store"], "schedule": self.cron}
        keys = {"recipients": [self.recipient], "identities": [str(self.identity)]}
        settings = {
            "clusters": [{**cluster, "history": True, "drill": {"schedule": drills, "etcd": str(ETCD / "etcd")}}],
            "repositories": [{"name": "store", "url": f"{self.rig.folder}/repository", "retention": {"keep-last": 10}, **keys}],
            "spool": str(self.rig.folder),
            "http": {"listen": self.origin.removeprefix("http://")},
        }
        self.config.write_text(json.dumps(settings, indent=1))

    def read_metric(self, name: str) -> float:
        with contextlib.suppress(OSError), urllib.request.urlopen(f"{self.origin}/metrics", timeout=30) as response:
            return sum(map(float, re.findall(rf"\nlifeboat_{name}\b.* (\S+)", response.read().decode())))
        return 0

    def wait_for(self, metric: str, value: float) -> None:
        self.rig.wait_until("serve", self.process, lambda: self.read_metric(metric) >= value)

    def count_drills(self) -> int:
        if self.read_metric("drill_failures_total"):
            raise self.rig.describe_failure("serve")
        return (self.rig.folder / "serve.log").read_text().count("drill passed")

    def schedule_drills(self, schedule: str) -> None:
        reloads = self.read_metric("config_reloads_total")
        self.write_config(schedule)
        self.process.send_signal(signal.SIGHUP)
        self.wait_for("config_reloads_total", reloads + 1)

    def work_until(self, backups: int) -> None:
        """Drills run next to the backups, which wait for them if they fall behind."""
        self.schedule_drills("@every 5s")
        while (done := self.read_metric("backups_total")) < backups:
            subprocess.run(self.rig.make_puts_command(10), check=True)
            self.process.send_signal(signal.SIGUSR1)
            self.wait_for("backups_total", done + 1)
            self.rig.wait_until("serve", self.process, lambda: self.count_drills() >= (done + 1) // BACKUPS_PER_DRILL)
        self.schedule_drills(self.cron)

    def read_idle_heap(self) -> float:
        time.sleep(0 if SMOKE else IDLE_SECONDS)
        return int(re.findall(r"RssAnon:\s*(\d+)", Path(f"/proc/{self.process.pid}/status").read_text())[0]) / 1024


def measure_heap() -> list[tuple[int, int, float]]:
    """Returns the backups, the drills and the idle heap in MiB, early and at the end."""
    results = []
    with start_rig() as rig:
        subprocess.run(rig.make_puts_command(10 if SMOKE else 150, "--batch=100"), check=True)
        daemon = Daemon(rig)
        for backups in (2, 4) if SMOKE else (10, 200):
            daemon.work_until(backups)
            heap = daemon.read_idle_heap()
            results.append((backups, daemon.count_drills(), heap))
            say(f"memory: {heap:.1f} MiB after {backups} backups")
    return results


def main() -> None:
    parser = argparse.ArgumentParser(prog="./bench memory")
    parser.add_argument("--smoke", action="store_true", help="a few backups of little data")
    parser.parse_args()
    results = measure_heap()
    rows = [[str(backups), str(drills), f"{heap:.1f}", f"{heap / results[0][2]:.2f}"] for backups, drills, heap in results]
    print(format_table(rows, ["backups", "drills", "idle heap, MiB", "ratio (goal: at most 1.2)"]))


if __name__ == "__main__":
    main()
