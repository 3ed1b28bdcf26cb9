"""What must hold of all that installs the operator, whether kustomize or Helm rendered it:

* the operator's container is confined, and starts pods of its own image;
* bindings name the ServiceAccount that there is, in its namespace;
* no right is a wildcard, and where one namespace is watched there is none outside of it;
* the rights that the chart gives are those of the base, in every mode;
* values that the chart does not know, or that are no values, are refused by name;
* every metric that a rule or a panel asks for is one that the operator exports, promtool takes the rules, and they fire when they should.

Run by tools/deploy/operator-install-check.sh with the folder of what kustomize rendered; PYTHONPATH has Helm's engine.
"""
import json
import os
import pathlib
import re
import subprocess
import sys
import tomllib

import helm_python as helm
import yaml

CHART = "charts/lifeboat"
VERSION = tomllib.loads(pathlib.Path("Cargo.toml").read_text())["workspace"]["package"]["version"]
# A reserved domain, which no registry can serve.
CHART_REPOSITORY = "lifeboat.invalid/lifeboat"
failures = []


def check(good, what):
    print(("ok: " if good else "FAILED: ") + what)
    if not good:
        failures.append(what)


class Rendered:
    """Objects, as they would be applied."""

    def __init__(self, name, texts):
        self.name = name
        self.objects = [one for text in texts for one in yaml.load_all(text, yaml.CSafeLoader) if one]

    def of(self, *kinds):
        return [one for one in self.objects if one["kind"] in kinds]

    def rules(self):
        """Every right, one a line, that any role of the operator gives."""
        found = set()
        for role in self.of("Role", "ClusterRole"):
            if "aggregat" in str(role["metadata"].get("labels")):
                continue  # those of people
            for rule in role["rules"]:
                for group in rule["apiGroups"]:
                    for resource in rule["resources"]:
                        for verb in rule["verbs"]:
                            found.add((group, resource, verb, str(rule.get("resourceNames", ""))))
        return found

    def check(self, namespace, image):
        (deployment,) = self.of("Deployment")
        check(deployment["metadata"]["namespace"] == namespace, f"{self.name}: the operator is in {namespace}")
        self.check_pod(deployment["spec"]["template"], image)
        self.check_accounts(deployment, namespace)
        self.check_selectors(deployment)
        words = [word for role in self.of("Role", "ClusterRole") for rule in role["rules"] for values in rule.values() for word in values]
        check("*" not in words, f"{self.name}: no right is a wildcard")
        names = [(one["kind"], one["metadata"].get("namespace"), one["metadata"]["name"]) for one in self.objects]
        check(len(names) == len(set(names)), f"{self.name}: every object is there once")

    def check_pod(self, template, image):
        pod = template["spec"]
        (container,) = pod["containers"]
        confined = container["securityContext"] == {
            "allowPrivilegeEscalation": False,
            "readOnlyRootFilesystem": True,
            "capabilities": {"drop": ["ALL"]},
        }
        check(confined and pod["securityContext"]["runAsNonRoot"] is True, f"{self.name}: the container is confined")
        check(pod["securityContext"]["seccompProfile"] == {"type": "RuntimeDefault"}, f"{self.name}: seccomp")
        env = {variable["name"]: variable.get("value") for variable in container["env"]}
        check(container["image"] == env["LIFEBOAT_IMAGE"] == image, f"{self.name}: it starts pods of its own image, {image}")
        pull_secrets = ",".join(secret["name"] for secret in pod.get("imagePullSecrets", []))
        check(env.get("LIFEBOAT_IMAGE_PULL_SECRETS", "") == pull_secrets, f"{self.name}: with its own pull Secrets")
        spool = next(volume for volume in pod["volumes"] if volume["name"] == "spool")
        check("sizeLimit" in spool.get("emptyDir", {"sizeLimit": 0}), f"{self.name}: the spool is bounded")
        check(env["LIFEBOAT_SPOOL_DIR"] in [mount["mountPath"] for mount in container["volumeMounts"]], f"{self.name}: and mounted")
        probes = {container[probe]["httpGet"]["path"] for probe in ("livenessProbe", "readinessProbe")}
        check(probes == {"/healthz", "/readyz"}, f"{self.name}: both probes")

    def check_accounts(self, deployment, namespace):
        account = deployment["spec"]["template"]["spec"]["serviceAccountName"]
        roles = {(role["kind"], role["metadata"]["name"]) for role in self.of("Role", "ClusterRole")}
        bindings = self.of("RoleBinding", "ClusterRoleBinding")
        bound = all(
            binding["subjects"] == [{"kind": "ServiceAccount", "name": account, "namespace": namespace}]
            and (binding["roleRef"]["kind"], binding["roleRef"]["name"]) in roles
            for binding in bindings
        )
        check(bindings and bound, f"{self.name}: roles that are there are bound to the operator's account")

    def check_selectors(self, deployment):
        labels = deployment["spec"]["template"]["metadata"]["labels"].items()
        (service,) = self.of("Service")
        selectors = [service["spec"]["selector"], deployment["spec"]["selector"]["matchLabels"]]
        selectors += [policy["spec"]["podSelector"]["matchLabels"] for policy in self.of("NetworkPolicy")]
        check(all(selector.items() <= labels for selector in selectors), f"{self.name}: selectors select the operator")

    def check_inside(self, namespace):
        """Nothing of the cluster's, and nothing in another namespace."""
        outside = [one["kind"] for one in self.objects if one["metadata"].get("namespace") != namespace]
        check(not outside, f"{self.name}: nothing outside of {namespace} {outside or ''}")


def of_chart(name, values=None, namespace="backup", release="lifeboat"):
    with helm.Chart.load(CHART) as chart:
        rendered = chart.render(values=values or {}, name=release, namespace=namespace)
    texts = [text for path, text in sorted(rendered.items()) if path.endswith(".yaml")]
    return Rendered(f"chart, {name}", texts)


def check_kustomize(folder):
    everywhere = Rendered("base", [(folder / "all.yaml").read_text()])
    everywhere.check("lifeboat", "lifeboat:latest")
    one = Rendered("namespaced", [(folder / "namespaced.yaml").read_text()])
    one.check("etcd", "lifeboat:latest")
    one.check_inside("etcd")
    kinds = {rule for rule in everywhere.rules() if rule[1] == "customresourcedefinitions"}
    check(len(kinds) == 1, "base: definitions are read by name")
    classes = {rule for rule in everywhere.rules() if rule[1].endswith("classes")}
    fleet = {rule for rule in everywhere.rules() if rule[1].startswith("cluster") or rule[1] == "namespaces"}
    check(one.rules() == everywhere.rules() - kinds - classes - fleet, "namespaced: the same rights, except for cluster-scoped objects")
    return everywhere


COREOS = "etcdbackups.etcd.database.coreos.com"


def check_coreos(base, folder):
    """What is added for who comes from the CoreOS operator: the same by kustomize and by the chart, and only where it is asked for."""
    added = {
        ("etcd.database.coreos.com", "etcdbackups", verb, "") for verb in ("get", "list", "watch", "patch")
    } | {("etcd.database.coreos.com", "etcdbackups/status", "patch", "")}
    everywhere = Rendered("coreos-compat", [(folder / "coreos.yaml").read_text()])
    everywhere.check("lifeboat", "lifeboat:latest")
    chart = of_chart("coreosCompat", {"coreosCompat": True})
    chart.check("backup", f"{CHART_REPOSITORY}:{VERSION}")
    for one in (everywhere, chart):
        kinds = [rule for rule in one.rules() if rule[1] == "customresourcedefinitions"]
        check(len(kinds) == 1 and COREOS in kinds[0][3], f"{one.name}: its definition may be read too")
        others = {rule for rule in base.rules() if rule[1] != "customresourcedefinitions"}
        check(one.rules() - set(kinds) == others | added, f"{one.name}: five rights more, and no other")
        names = [definition["metadata"]["name"] for definition in one.of("CustomResourceDefinition")]
        check(len(names) == 7 and COREOS in names, f"{one.name}: and its definition is there")
        people = [role for role in one.of("ClusterRole") if "aggregate" in str(role["metadata"].get("labels"))]
        both = all("etcd.database.coreos.com" in str(role["rules"]) for role in people)
        check(len(people) == 2 and both, f"{one.name}: who may view or edit a namespace may do so with these objects")
    own = Rendered("coreos-compat, namespaced", [(folder / "namespaced-coreos.yaml").read_text()])
    own.check("etcd", "lifeboat:latest")
    own.check_inside("etcd")
    check(added <= own.rules(), "coreos-compat, namespaced: the same rights")
    for one in (everywhere, own, chart):
        (deployment,) = one.of("Deployment")
        words = deployment["spec"]["template"]["spec"]["containers"][0]["args"]
        check("--coreos-compat" in words, f"{one.name}: the operator is told so")
    plain = of_chart("plain", {})
    check(not any("coreos" in str(one) for one in base.objects + plain.objects), "nothing of it is there unless it is asked for")


def check_chart(base):
    chart = yaml.safe_load(pathlib.Path(CHART, "Chart.yaml").read_text())
    check(chart["version"] == chart["appVersion"] == VERSION, f"Chart.yaml: version and appVersion are {VERSION}, as in Cargo.toml")
    for message in helm.lint(CHART, strict=True)["messages"]:
        check(message["severity"] < 2 or "icon" in message["error"], f"helm lint: {message['error']}")
    plain = of_chart("plain")
    plain.check("backup", f"{CHART_REPOSITORY}:{VERSION}")
    check(plain.rules() == base.rules(), "chart, plain: the rights of the base")
    definitions = plain.of("CustomResourceDefinition")
    kept = all(one["metadata"]["annotations"]["helm.sh/resource-policy"] == "keep" for one in definitions)
    check(len(definitions) == 6 and kept, "chart, plain: six kinds, which uninstall keeps")
    for one in definitions:
        del one["metadata"]["annotations"]["helm.sh/resource-policy"]
        one["metadata"]["labels"] = {"app.kubernetes.io/name": "lifeboat"}
    printed = list(yaml.safe_load_all(pathlib.Path("deploy/operator/base/crds.yaml").read_text()))
    check(definitions == printed, "chart, plain: and they are what lifeboat crds prints")
    for kind in ("PrometheusRule", "ServiceMonitor"):
        check(not plain.of(kind), f"chart, plain: no {kind}, whose kind may not be there")

    one = of_chart("namespaced", {"namespaced": True, "crds": {"install": False}})
    one.check("backup", f"{CHART_REPOSITORY}:{VERSION}")
    one.check_inside("backup")
    (deployment,) = one.of("Deployment")
    words = deployment["spec"]["template"]["spec"]["containers"][0]["args"]
    check("--all-namespaces" not in words, "chart, namespaced: it watches its own")

    some = of_chart("some namespaces", {"watchNamespaces": ["a", "b"]})
    some.check("backup", f"{CHART_REPOSITORY}:{VERSION}")
    where = {binding["metadata"]["namespace"] for binding in some.of("RoleBinding")}
    check(where == {"a", "b", "backup"}, "chart, some namespaces: bound in each, and for the Lease at home")
    cluster = [binding["roleRef"]["name"] for binding in some.of("ClusterRoleBinding")]
    check(len(cluster) == 1 and cluster[0].endswith("-kinds"), "chart, some namespaces: but nowhere else")
    (deployment,) = some.of("Deployment")
    words = deployment["spec"]["template"]["spec"]["containers"][0]["args"]
    check("--namespace=a,b" in words, "chart, some namespaces: and told so")

    full = of_chart("all at once", {
        "image": {"repository": "example.com/lifeboat", "tag": "1.2", "pullSecrets": ["pull"]},
        "replicas": 2, "selector": "!shard", "parallelBackups": 8, "logLevel": "debug", "spool": {"sizeLimit": "50Gi"},
        "serviceAccount": {"annotations": {"example.com/role": "backup"}},
        "serviceMonitor": {"enabled": True, "labels": {"release": "prometheus"}},
        "prometheusRule": {"enabled": True}, "dashboard": {"enabled": True},
        "nodeSelector": {"disk": "ssd"}, "tolerations": [{"operator": "Exists"}],
        "extraEnv": [{"name": "HTTPS_PROXY", "value": "http://proxy:3128"}],
    }, release="other")
    full.check("backup", "example.com/lifeboat:1.2")
    check(len(full.of("PrometheusRule", "ServiceMonitor")) == 2, "chart, all at once: rules and monitor")
    (lease,) = [role for role in full.of("Role") if role["metadata"]["name"].endswith("lease")]
    (deployment,) = full.of("Deployment")
    words = deployment["spec"]["template"]["spec"]["containers"][0]["args"]
    name = lease["rules"][1]["resourceNames"][0]
    check(f"--lease={name}" in words, f"chart, all at once: the Lease is {name}")
    check(full.of("Service")[0]["metadata"]["name"] == name, "chart, all at once: restore pods find the Service by the Lease's name")
    check("--selector=!shard" in words, "chart, all at once: the selector")
    digest = of_chart("digest", {"image": {"digest": "sha256:" + "0" * 64}})
    digest.check("backup", f"{CHART_REPOSITORY}@sha256:" + "0" * 64)


def check_monitoring(folder):
    values = {"prometheusRule": {"enabled": True}, "dashboard": {"enabled": True}}
    rendered = of_chart("monitoring", values)
    (rules,) = rendered.of("PrometheusRule")
    (folder / "rules.yaml").write_text(yaml.safe_dump(rules["spec"]))
    promtool = subprocess.run([os.environ["LIFEBOAT_PROMTOOL"], "check", "rules", folder / "rules.yaml"], capture_output=True, text=True, check=False)
    check(promtool.returncode == 0, f"promtool takes the rules {promtool.stderr}")
    (folder / "test.yaml").write_text(pathlib.Path("deploy/prometheus/operator.rules.test.yaml").read_text())
    tested = subprocess.run([sys.executable, "tools/deploy/alert-tests.py", folder / "test.yaml"], capture_output=True, text=True, check=False)
    check(tested.returncode == 0, f"the alerts fire when they should {tested.stdout}{tested.stderr}")
    (dashboard,) = [one for one in rendered.of("ConfigMap") if "lifeboat-operator.json" in one["data"]]
    panels = json.loads(dashboard["data"]["lifeboat-operator.json"])
    check(len({panel["id"] for panel in panels["panels"]}) == len(panels["panels"]), "every panel has an id of its own")
    files = ["apps/operator/src/metrics.rs", "apps/operator/src/schedule/series.rs", "operations/jobs/src/capture/metrics.rs"]
    source = "".join(pathlib.Path("crates", file).read_text() for file in files)
    for name in sorted(set(re.findall(r"\blifeboat_([a-z0-9_]+)", str(rules["spec"]) + str(panels)))):
        plain = name.removesuffix("_total")
        check(f'"{plain}"' in source, f"the operator exports lifeboat_{name}")


def check_notes():
    with helm.Chart.load(CHART) as chart:
        for values, watched in (({}, "all namespaces"), ({"watchNamespaces": ["a", "b"]}, "a, b"), ({"namespaced": True}, "only that namespace")):
            rendered = chart.render(values=values, name="lifeboat", namespace="backup")
            (notes,) = [text for path, text in rendered.items() if path.endswith("NOTES.txt")]
            check(f"watches {watched}." in notes and "What remains:" in notes, f"the notes say that it watches {watched}")


def check_control_plane():
    check(not of_chart("plain").of("DaemonSet"), "chart, plain: no pod has the nodes' files")
    url = "s3://b/p?endpoint=http://s3:9000&region=r"
    values = {"controlPlane": {"enabled": True, "repository": url, "recipients": ["age1x"], "hostPaths": ["/srv/keys"]}}
    rendered = of_chart("control plane", values)
    config = yaml.safe_load(rendered.of("ConfigMap")[0]["data"]["lifeboat.yaml"])
    check(config["repositories"][0]["url"] == url, "chart, control plane: the config file has the URL")
    mounts = rendered.of("DaemonSet")[0]["spec"]["template"]["spec"]["containers"][0]["volumeMounts"]
    of_host = [mount["mountPath"] for mount in mounts if mount["name"].startswith("host-") and mount["readOnly"]]
    check(of_host == ["/etc/kubernetes", "/var/lib/kubelet", "/srv/keys"], "chart, control plane: read-only host paths")


STORE = {"namespace": "prod", "url": "s3://b/p"}
SCHEDULE = {"schedule": "@daily", "cluster": {"statefulSet": {"name": "etcd"}}}


def with_schedule(**fields):
    return {"store": STORE, "schedules": {"a": SCHEDULE | fields}}


def check_declared_objects():
    kinds = ("BackupStore", "EtcdBackupSchedule")
    check(not of_chart("plain").of(*kinds), "chart, plain: no store or schedule")
    values = with_schedule(history={}, template={"spec": {"runAs": "Job"}})
    values["schedules"] |= {"b": SCHEDULE | {"namespace": "stage"}, "removed": None}
    objects = of_chart("declared", values).of(*kinds)
    specs = {"{namespace}/{name}".format(**one["metadata"]): one["spec"] for one in objects}
    check(sorted(specs) == ["prod/a", "prod/backups", "stage/b", "stage/backups"], "chart, declared: a store next to each schedule")
    backup = {"runAs": "Job", "storeName": "backups", "cluster": {"name": "a", "statefulSet": {"name": "etcd"}}}
    check(specs["prod/a"] == {"schedule": "@daily", "history": {}, "template": {"spec": backup}}, "chart, declared: the schedule's spec")
    check("helm.sh/hook" not in str(objects), "chart, declared: no hooks for helm template and Argo CD")
    (allowed,) = of_chart("declared", values).of("ClusterBackupStore")
    expected = {"url": STORE["url"], "allowedStores": ["prod/backups", "stage/backups"]}
    check(allowed["spec"] == expected, "chart, declared: its own stores may use the operator's identity")
    with_secret = {"store": STORE | {"credentials": {"secretName": "s3"}}}
    check(not of_chart("declared", with_secret).of("ClusterBackupStore"), "chart, declared: a store with a Secret may not")
    page = pathlib.Path("docs/kubernetes/install.md").read_text()
    example = yaml.safe_load(re.findall(r"```yaml\n(.*?)```", page, re.DOTALL)[0].replace("age1…", "age1" + "x" * 58))
    check(len(of_chart("example", example).of(*kinds)) == 2, "chart, declared: the values in install.md")


def check_refusals():
    wrong = [
        ({"replica": 2}, "replica"),
        ({"image": {"name": "x"}}, "name"),
        ({"image": {"digest": "latest"}}, "digest"),
        ({"store": {"name": "s3"}}, "store.url is required"),
        ({"store": {"url": "bucket"}}, "store.url must match"),
        ({"store": STORE | {"encrytion": {}}}, "store.encrytion is unknown"),
        ({"store": STORE | {"options": {"path-style": True}}}, "store.options.path-style must be of type string"),
        ({"store": STORE, "watchNamespaces": ["a"]}, "does not watch"),
        ({"schedules": {"a": SCHEDULE}}, "schedules.a has no store"),
        (with_schedule(schedule="daily"), "schedules.a.schedule"),
        (with_schedule(cluster={}), "schedules.a.cluster needs"),
        (with_schedule(cluster={"service": {"name": "etcd", "scheme": "tls"}}), "schedules.a.cluster.service.scheme"),
        (with_schedule(template={"spec": {"deletionPolicy": "Delete"}}), "would delete backups"),
        ({"store": STORE, "selector": "shard=a"}, "selector"),
        ({"replicas": 0}, "replicas"),
        ({"controlPlane": {"enabled": True, "recipients": ["age1x"]}}, "controlPlane.repository"),
        ({"controlPlane": {"enabled": True, "repository": "s3://b"}}, "controlPlane.recipients"),
        ({"controlPlane": {"repository": "/in/the/pod"}}, "repository"),
        ({"watchNamespaces": "a"}, "watchNamespaces"),
        ({"watchNamespaces": ["Not_A_Name"]}, "watchNamespaces"),
        ({"logLevel": ""}, "logLevel"),
        ({"coreosCompat": "yes"}, "coreosCompat"),
        ({"parallelBackups": "many"}, "parallelBackups"),
        ({"spool": {"sizeLimit": 5}}, "sizeLimit"),
        ({"namespaced": True, "watchNamespaces": ["a"]}, "watchNamespaces"),
    ]
    for values, name in wrong:
        try:
            of_chart("wrong", values)
            said = "nothing"
        except helm.HelmError as error:
            said = str(error)
        check(name in said, f"the chart refuses {values} by name" + ("" if name in said else f", but said {said}"))


if len(sys.argv) == 2:
    base = check_kustomize(pathlib.Path(sys.argv[1]))
    check_chart(base)
    check_coreos(base, pathlib.Path(sys.argv[1]))
    check_refusals()
    check_monitoring(pathlib.Path(sys.argv[1]))
    check_notes()
    check_control_plane()
    check_declared_objects()
    sys.exit(1 if failures else 0)
sys.exit(__doc__)
