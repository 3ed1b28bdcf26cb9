"""The benchmark of the operator with many schedules; `./bench schedules` starts it. README.md describes the method."""

import argparse
import asyncio
import contextlib
import datetime
import json
import re
import resource
import threading
import time
import urllib.request
from pathlib import Path
from typing import Any

import schedules_fleet
from bench import LIFEBOAT, say
from history_rig import Rig, read_cpu_seconds, start_rig, take_url
from kube_api import KubeApi, start_api
from report import format_table

HEADINGS = ["schedules", "all done, s", "peak RSS, MiB", "threads", "idle CPU, % of a core", "idle API requests a minute"]
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class Operator:
    """An operator that starts with all schedules of a namespace waiting for it."""

    def __init__(self, rig: Rig, api: KubeApi, namespace: str, count: int) -> None:
        self.rig, self.api, self.namespace, self.count, self.url = rig, api, namespace, count, take_url()
        command = [
            "env", f"KUBECONFIG={api.folder}/kubeconfig-of-operator", LIFEBOAT, "operator", "--no-leader-election",
            f"--namespace={namespace}", f"--listen={self.url.removeprefix('http://')}", "--image=lifeboat:bench",
            f"--spool={rig.folder}", f"--file-stores={rig.folder}",
        ]  # fmt: skip
        self.began, self.threads = time.monotonic(), 0
        self.process = rig.start_process(namespace, command)

    def read_status(self, field: str) -> int:
        (value,) = re.findall(rf"{field}:\s+(\d+)", Path(f"/proc/{self.process.pid}/status").read_text())
        return int(value)

    def wait_for_series(self, metric: str) -> float:
        """Waits until every schedule has a series of that metric. Returns the seconds since the start."""

        def is_complete() -> bool:
            time.sleep(1)
            self.threads = max(self.threads, self.read_status("Threads"))
            with contextlib.suppress(OSError), OPENER.open(f"{self.url}/metrics", timeout=60) as response:
                return response.read().decode().count(f"\nlifeboat_{metric}{{") == self.count
            return False

        self.rig.wait_until(self.namespace, self.process, is_complete)
        return time.monotonic() - self.began

    def wait_for_condition(self, kind: str) -> None:
        def holds_for_all() -> bool:
            time.sleep(1)
            schedules = self.api.list_items("lifeboat.dev/v1alpha1", self.namespace, "etcdbackupschedules")
            conditions = [condition for found in schedules for condition in found.get("status", {}).get("conditions", [])]
            return sum((found["type"], found["status"]) == (kind, "True") for found in conditions) == self.count

        self.rig.wait_until(self.namespace, self.process, holds_for_all)

    def measure_idle(self, title: str, done: float, seconds: int) -> list[str]:
        requests, cpu = self.api.count_requests(), read_cpu_seconds([self.process])
        time.sleep(seconds)
        cpu, requests = read_cpu_seconds([self.process]) - cpu, self.api.count_requests() - requests
        figures = [f"{done:.0f}", f"{self.read_status('VmHWM') / 1024:.0f}", str(self.threads)]
        row = [f"{self.count:,} {title}", *figures, f"{100 * cpu / seconds:.1f}", f"{60 * requests / seconds:,.0f}"]
        say(", ".join(row))
        self.process.terminate()
        return row


def create_schedules(rig: Rig, api: KubeApi, namespace: str, count: int, run_as: str, store: dict[str, Any]) -> None:
    say(f"creating {count:,} schedules with runAs: {run_as}")
    api.kubectl("create", "namespace", namespace)
    api.kubectl("create", "secret", "generic", "s3", f"--namespace={namespace}", "--from-literal=access-key-id=a", "--from-literal=secret-access-key=b")
    api.create(namespace, "BackupStore", {"name": "store"}, store)
    for name in (f"cluster-{number}" for number in range(count)):
        backup = {"storeName": "store", "runAs": run_as, "cluster": {"name": name, "endpoints": rig.endpoints}}
        spec = {"schedule": "@yearly", "retention": {"keepLast": 24}, "template": {"spec": backup}}
        if run_as == "Job":
            api.create(namespace, "EtcdBackupSchedule", {"name": name}, {**spec, "history": {}})
        else:
            api.create(namespace, "EtcdBackupSchedule", {"name": name, "annotations": {"lifeboat.dev/run-now": "1"}}, spec)


def measure_backups(rig: Rig, api: KubeApi, count: int, idle_seconds: int) -> list[str]:
    create_schedules(rig, api, "backups", count, "Operator", {"url": f"file://{rig.folder}/repository"})
    operator = Operator(rig, api, "backups", count)
    done = operator.wait_for_series("schedule_last_success_timestamp_seconds")
    operator.wait_for_condition("Retained")
    return operator.measure_idle("with a backup due at once", done, idle_seconds)


def simulate_pod(api: KubeApi, loop: asyncio.AbstractEventLoop, deployment: Any) -> None:
    """Creates the Deployment's pod, and responds in its place as a capture that is up to date."""

    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(asyncio.IncompleteReadError), contextlib.closing(writer):
            await reader.readuntil(b"\r\n\r\n")
            latest = {"revision": 1, "time": datetime.datetime.now(datetime.UTC).isoformat()}
            status = {"schedule_uid": owner["uid"], "has_started": True, "has_stored": True, "recorded": {"latest": latest}}
            writer.write(b"HTTP/1.1 200 OK\r\n\r\n" + json.dumps(status).encode())

    (owner,), pod = deployment["metadata"]["ownerReferences"], deployment["spec"]["template"]
    server = asyncio.run_coroutine_threadsafe(asyncio.start_server(respond, "127.0.0.1", 0), loop).result()
    pod["metadata"]["name"] = owner["name"]
    pod["spec"]["containers"][0]["ports"][0]["containerPort"] = server.sockets[0].getsockname()[1]
    pods = "/api/v1/namespaces/captures/pods"
    api.request("POST", pods, pod)
    api.request("PATCH", f"{pods}/{owner['name']}/status", {"status": {"phase": "Running", "podIP": "127.0.0.1"}})


def measure_captures(rig: Rig, api: KubeApi, count: int, idle_seconds: int) -> list[str]:
    options = {"endpoint": take_url(), "region": "us-east-1"}
    create_schedules(rig, api, "captures", count, "Job", {"url": "s3://bench", "options": options, "credentials": {"secretName": "s3"}})
    operator = Operator(rig, api, "captures", count)
    done = operator.wait_for_series("history_segment_age_seconds")
    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, daemon=True).start()
    for deployment in api.list_items("apps/v1", "captures", "deployments"):
        simulate_pod(api, loop, deployment)
    operator.wait_for_series("history_revision")
    operator.wait_for_condition("Recording")
    operator.wait_for_condition("CaptureDeployed")
    return operator.measure_idle("with history in Deployments", done, idle_seconds)


def main() -> None:
    parser = argparse.ArgumentParser(prog="./bench schedules")
    parser.add_argument("--schedules", type=int, default=1000, choices=range(1, 5001), metavar="NUMBER")
    parser.add_argument("--clusters", type=int, nargs="*", default=[100, 1000], metavar="NUMBER", help="sizes of the fleet")
    parser.add_argument("--smoke", action="store_true", help="one small run")
    options = parser.parse_args()
    count, idle_seconds = (5, 2) if options.smoke else (options.schedules, 20)
    _, descriptors = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors, descriptors))
    with start_api() as api, start_rig() as rig:
        rows = [measure(rig, api, count, idle_seconds) for measure in (measure_backups, measure_captures)]
    print(format_table(rows, HEADINGS), flush=True)
    if sizes := [2] if options.smoke else options.clusters:
        print(schedules_fleet.measure_all(sizes, options.smoke))


if __name__ == "__main__":
    main()
