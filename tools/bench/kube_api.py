"""The API server that the benchmarks of the operator use."""

import contextlib
import http.client
import json
import os
import re
import ssl
import subprocess
from collections.abc import Generator
from pathlib import Path
from typing import Any

from bench import TESTBED

MANIFEST = Path(__file__).resolve().parents[2] / "deploy/operator/lifeboat-operator.yaml"
# The API server's own requests concern none of these.
RESOURCES = "backupstores|etcdbackups|etcdbackupschedules|secrets|deployments|statefulsets|pods|jobs|events"


class KubeApi:
    """An administrator's connection to the API server of the testbed."""

    def __init__(self, folder: Path, pid: int) -> None:
        self.folder, self.pid = folder, pid
        ((address, token),) = re.findall(r'https://([^"]+).*token: ([\w-]+)', (folder / "kubeconfig").read_text(), re.DOTALL)
        self.address, self.token = address, token
        self.tls = ssl.create_default_context(cafile=folder / "apiserver.crt")
        self.tls.verify_flags &= ~ssl.VERIFY_X509_STRICT

    def request(self, method: str, path: str, body: object = None) -> str:
        content = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": content}
        with contextlib.closing(http.client.HTTPSConnection(self.address, context=self.tls, timeout=120)) as connection:
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            response = connection.getresponse()
            text = response.read().decode()
        if response.status >= 300:
            raise SystemExit(f"{method} {path}: {text}")
        return text

    def kubectl(self, *words: str) -> None:
        command = [os.environ["LIFEBOAT_KUBECTL"], f"--kubeconfig={self.folder}/kubeconfig", *words]
        subprocess.run(command, stdout=subprocess.DEVNULL, check=True)

    def create(self, namespace: str, kind: str, metadata: dict[str, Any], spec: dict[str, Any]) -> None:
        body = {"apiVersion": "lifeboat.dev/v1alpha1", "kind": kind, "metadata": metadata, "spec": spec}
        self.request("POST", f"/apis/lifeboat.dev/v1alpha1/namespaces/{namespace}/{kind.lower()}s", body)

    def list_items(self, group: str, namespace: str, plural: str) -> list[Any]:
        return json.loads(self.request("GET", f"/apis/{group}/namespaces/{namespace}/{plural}"))["items"]

    def count_requests(self, resources: str = RESOURCES, verbs: str = r"\w+") -> int:
        pattern = rf'^apiserver_request_total{{.*,resource="(?:{resources})".*,verb="(?:{verbs})".*}} (\S+)$'
        return int(sum(map(float, re.findall(pattern, self.request("GET", "/metrics"), re.MULTILINE))))


def find_child(parent: int, name: str) -> int:
    children = (pid for file in Path(f"/proc/{parent}/task").glob("*/children") for pid in file.read_text().split())
    return next(int(pid) for pid in children if Path(f"/proc/{pid}/comm").read_text().strip() == name)


@contextlib.contextmanager
def start_api() -> Generator[KubeApi, None, None]:
    with subprocess.Popen([TESTBED, "kube-api"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        if process.stdout is None or not (folder := process.stdout.readline().strip()):
            raise SystemExit("the API server did not start")
        api = KubeApi(Path(folder), find_child(process.pid, "kube-apiserver"))
        api.kubectl("apply", "--server-side", f"--filename={MANIFEST}")
        api.kubectl("wait", "--for=condition=Established", "--timeout=120s", "crd", "--all")
        yield api
