"""What a fleet of labelled StatefulSets costs the operator, and how long its history pauses. README.md describes the method."""

import itertools
import json
import os
import re
import signal
import time
from collections import defaultdict
from collections.abc import Callable
from pathlib import Path
from typing import Any

from bench import LIFEBOAT, say
from cost_stores import SEGMENT, LockedBucket
from history_rig import Process, Rig, read_cpu_seconds, start_rig, take_url
from kube_api import KubeApi, start_api
from report import format_table

GROUP = "/apis/lifeboat.dev/v1alpha1"
LABELS = {"backup": "yes"}
CREDENTIALS = {"access-key-id": "a", "secret-access-key": "b"}
# The one cluster whose capture runs in a Deployment.
DEPLOYED = "deployed"
WRITES_PER_SECOND = 0.5
PATIENCE_SECONDS = 1200


class TimingBucket(LockedBucket):
    """Notes when each cluster has stored a segment."""

    def __init__(self) -> None:
        self.uploads: defaultdict[str, list[float]] = defaultdict(list)
        super().__init__()

    def count(self, kind: str, key: str, size: int) -> None:
        super().count(kind, key, size)
        if kind == "PUT" and SEGMENT.search(key):
            with self.lock:
                self.uploads[key.split("/")[1]].append(time.monotonic())

    def count_clusters_since(self, moment: float) -> int:
        with self.lock:
            return sum(times[-1] > moment for times in self.uploads.values())

    def find_pauses(self, since: float) -> dict[str, float]:
        """The longest time between two segments of each cluster."""
        with self.lock:
            pairs = {cluster: list(itertools.pairwise(times)) for cluster, times in self.uploads.items()}
        return {cluster: max((end - start for start, end in own if end > since), default=0) for cluster, own in pairs.items()}


class Fleet:
    """One namespace for each cluster. All stores have one URL, and all StatefulSets lead to one etcd."""

    def __init__(self, rig: Rig, api: KubeApi, count: int) -> None:
        self.rig, self.api, self.bucket = rig, api, TimingBucket()
        self.namespaces = [f"team-{number}" for number in range(count)]
        self.names = (f"operator-{number}" for number in itertools.count())
        names = "".join(f"127.0.0.1 etcd-0.peers.{namespace}.svc\n" for namespace in self.namespaces)
        (rig.folder / "hosts").write_text(names)
        for namespace in [*self.namespaces, DEPLOYED]:
            self.create_tenant(namespace)
        self.leader = self.start_operator()

    def create_tenant(self, namespace: str) -> None:
        self.api.request("POST", "/api/v1/namespaces", {"metadata": {"name": namespace}})
        self.api.request("POST", f"/api/v1/namespaces/{namespace}/secrets", {"metadata": {"name": "s3"}, "stringData": CREDENTIALS})
        options = {"endpoint": f"http://127.0.0.1:{self.bucket.server_port}", "region": "us-east-1"}
        store = {"url": "s3://bench/fleet", "options": options, "credentials": {"secretName": "s3"}}
        self.api.create(namespace, "BackupStore", {"name": "store"}, store)
        pod = {"metadata": {"labels": {"app": "etcd"}}, "spec": {"containers": [{"name": "etcd", "image": "etcd"}]}}
        spec = {"serviceName": "peers", "selector": {"matchLabels": {"app": "etcd"}}, "template": pod}
        metadata = {"name": "etcd", "labels": {} if namespace == DEPLOYED else LABELS}
        self.api.request("POST", f"/apis/apps/v1/namespaces/{namespace}/statefulsets", {"metadata": metadata, "spec": spec})

    def start_operator(self) -> Process:
        self.name = next(self.names)
        command = [
            "unshare", "--map-root-user", "--mount", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', f"{self.rig.folder}/hosts",
            "env", f"KUBECONFIG={self.api.folder}/kubeconfig-of-operator", LIFEBOAT, "operator", "--all-namespaces",
            "--lease-namespace=lifeboat", "--listen=none", "--image=lifeboat:bench", f"--spool={self.rig.folder}",
        ]  # fmt: skip
        return self.rig.start_process(self.name, command)

    def wait_until(self, is_done: Callable[[], bool]) -> None:
        deadline = time.monotonic() + PATIENCE_SECONDS
        while not is_done():
            if self.leader.poll() is not None or time.monotonic() > deadline:
                raise self.rig.describe_failure(self.name)
            time.sleep(1 + len(self.namespaces) / 250)

    def read(self, path: str) -> Any:
        return json.loads(self.api.request("GET", f"{GROUP}/{path}"))

    def protect_by_label(self) -> str:
        began = time.monotonic()
        cluster = {"statefulSet": {"port": int(self.rig.endpoints[0].rpartition(":")[2])}}
        spec = {"selector": {"matchLabels": LABELS}, "schedule": "@yearly", "template": {"spec": {"storeName": "store", "cluster": cluster}}}
        body = {"apiVersion": "lifeboat.dev/v1alpha1", "kind": "ClusterEtcdBackupSchedule", "metadata": {"name": "all"}, "spec": spec}
        self.api.request("POST", f"{GROUP}/clusteretcdbackupschedules", body)
        self.wait_until(lambda: self.read("clusteretcdbackupschedules/all").get("status", {}).get("healthy") == len(self.namespaces))
        return f"{time.monotonic() - began:.0f} s"

    def count_check_requests(self) -> str:
        self.bucket.take_counts()
        for namespace in [*self.namespaces, DEPLOYED]:
            self.api.request("PATCH", f"{GROUP}/namespaces/{namespace}/backupstores/store", {"spec": {"options": {"retries": "3"}}})
        self.wait_until(lambda: all(store["status"]["observedGeneration"] == 2 for store in self.read("backupstores")["items"]))
        counts = self.bucket.take_counts()
        return f"{sum(counts['fleet', kind] for kind in ('GET', 'PUT', 'LIST', 'DELETE')):,}"

    def start_history(self, segment_age: str) -> None:
        self.rig.start_writer(WRITES_PER_SECOND, 10 * PATIENCE_SECONDS)
        history = {"segmentAge": segment_age, "runAs": "Operator"}
        self.api.request("PATCH", f"{GROUP}/clusteretcdbackupschedules/all", {"spec": {"history": history}})
        backup = {"storeName": "store", "cluster": {"name": DEPLOYED, "endpoints": self.rig.endpoints}}
        spec = {"schedule": "@yearly", "history": {"segmentAge": segment_age}, "template": {"spec": backup}}
        self.api.create(DEPLOYED, "EtcdBackupSchedule", {"name": DEPLOYED}, spec)
        self.wait_until(lambda: bool(self.api.list_items("apps/v1", DEPLOYED, "deployments")))
        self.run_pod(self.api.list_items("apps/v1", DEPLOYED, "deployments")[0]["spec"]["template"])

        def is_handed_over() -> bool:
            conditions = self.read(f"namespaces/{DEPLOYED}/etcdbackupschedules/{DEPLOYED}")["status"]["conditions"]
            return any((found["type"], found["status"]) == ("CaptureDeployed", "True") for found in conditions)

        self.wait_until(is_handed_over)
        self.wait_for_segments()

    def run_pod(self, pod: Any) -> None:
        """Does what a kubelet would."""
        (container,), port = pod["spec"]["containers"], take_url().rpartition(":")[2]
        for mount in container["volumeMounts"]:
            if mount["mountPath"].startswith("/etc/lifeboat/"):
                folder = self.rig.folder / Path(mount["mountPath"]).name
                folder.mkdir()
                for key, value in CREDENTIALS.items():
                    (folder / key).write_text(value)
        words = [word.replace("[::]:8080", f"127.0.0.1:{port}").replace("/etc/lifeboat", str(self.rig.folder)) for word in container["args"]]
        self.pod = self.rig.start_process("pod", ["env", f"TMPDIR={self.rig.folder}", LIFEBOAT, *words])
        pod["metadata"]["name"], container["ports"][0]["containerPort"] = DEPLOYED, int(port)
        pods = f"/api/v1/namespaces/{DEPLOYED}/pods"
        self.api.request("POST", pods, pod)
        self.api.request("PATCH", f"{pods}/{DEPLOYED}/status", {"status": {"phase": "Running", "podIP": "127.0.0.1"}})

    def wait_for_segments(self) -> None:
        now = time.monotonic()
        self.wait_until(lambda: self.bucket.count_clusters_since(now) == len(self.namespaces) + 1)

    def measure_pause(self, event: Callable[[], None]) -> str:
        began = time.monotonic()
        event()
        self.wait_for_segments()
        pauses = self.bucket.find_pauses(began)
        return f"{pauses.pop(DEPLOYED):.0f} s; {max(pauses.values()):.0f} s"

    def restart_leader(self) -> None:
        self.leader.terminate()
        self.leader.wait()
        self.leader = self.start_operator()

    def kill_leader(self) -> None:
        killed, self.leader = self.leader, self.start_operator()
        self.wait_until(lambda: "another operator is the leader" in (self.rig.folder / f"{self.name}.log").read_text())
        killed.kill()
        killed.wait()

    def stop_api(self, seconds: int) -> None:
        os.kill(self.api.pid, signal.SIGSTOP)
        try:
            time.sleep(seconds)
        finally:
            os.kill(self.api.pid, signal.SIGCONT)

    def measure_steady_state(self, seconds: int) -> dict[str, str]:
        processes = {"the operator": self.leader, "a capture pod": self.pod}
        began, reads = time.monotonic(), self.api.count_requests("secrets", "GET")
        before = {name: read_cpu_seconds([process]) for name, process in processes.items()}
        figures = {"longest pause of history, as usual": self.measure_pause(lambda: time.sleep(seconds))}
        elapsed, reads = time.monotonic() - began, self.api.count_requests("secrets", "GET") - reads
        figures["Secret reads per cluster and minute"] = f"{60 * reads / elapsed / len(self.namespaces):.2f}"
        for name, process in processes.items():
            (peak,) = re.findall(r"VmHWM:\s+(\d+)", Path(f"/proc/{process.pid}/status").read_text())
            millicores = 1000 * (read_cpu_seconds([process]) - before[name]) / elapsed
            figures[f"{name}: peak RSS and CPU"] = f"{int(peak) / 1024:.0f} MiB, {millicores:.0f} millicores"
        return figures


def measure_fleet(count: int, is_smoke: bool) -> dict[str, str]:
    seconds = 2 if is_smoke else 60
    figures: dict[str, str] = {}

    def note(title: str, figure: str) -> None:
        say(f"{count:,} clusters: {title}: {figure}")
        figures[title] = figure

    with start_api() as api, start_rig() as rig:
        fleet = Fleet(rig, api, count)
        note("until a label has protected all", fleet.protect_by_label())
        note("store requests of one check of all stores", fleet.count_check_requests())
        fleet.start_history("3s" if is_smoke else "10s")
        for title, figure in fleet.measure_steady_state(seconds).items():
            note(title, figure)
        note("longest pause, operator restarted", fleet.measure_pause(fleet.restart_leader))
        note("longest pause, leader killed", fleet.measure_pause(fleet.kill_leader))
        note(f"longest pause, API server away for {seconds} s", fleet.measure_pause(lambda: fleet.stop_api(seconds)))
    return figures


def measure_all(counts: list[int], is_smoke: bool) -> str:
    columns = [measure_fleet(count, is_smoke) for count in counts]
    rows = [[title, *(column[title] for column in columns)] for title in columns[0]]
    return format_table(rows, ["pauses: in a Deployment; in the operator", *(f"{count:,} clusters" for count in counts)])
