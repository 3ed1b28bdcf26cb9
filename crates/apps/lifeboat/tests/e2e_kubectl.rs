//! The real kubectl and Helm against the read-only API.

use serde_json::{Value, json};
use std::{
    collections::BTreeSet,
    fs,
    io::{BufRead, BufReader},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};
use tempfile::TempDir;
use testbed::{KubeApi, Run, Tool, fixtures::fixture, from_environment};

fn lifeboat() -> Tool {
    Tool::new(env!("CARGO_BIN_EXE_lifeboat")).patient()
}

fn snapshot(name: &str) -> PathBuf {
    fixture(&format!("kubernetes/{name}/snapshot.db.zst"))
}

/// Runs kubectl with a kubeconfig, and a cache next to it.
fn kubectl(kubeconfig: &Path, line: &str) -> Run {
    let mut command = Command::new(from_environment("LIFEBOAT_KUBECTL"));
    command.env("KUBECONFIG", kubeconfig).env("KUBECACHEDIR", kubeconfig.with_extension("cache"));
    Run::of(command.args(line.split(' ')))
}

fn helm(kubeconfig: &Path, arguments: &[&str]) -> Run {
    let mut command = Command::new("python3");
    command.arg("../../../tools/test/helm.py").arg(kubeconfig);
    command.env("KUBECACHEDIR", kubeconfig.with_extension("cache"));
    Run::of(command.args(arguments).env("PYTHONPATH", from_environment("LIFEBOAT_HELM"))).ok()
}

/// A running `lifeboat inspect serve`.
struct Served {
    child: Child,
    kubeconfig: PathBuf,
    directory: TempDir,
}

impl Served {
    fn start(source: &Path, flags: &[&str]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let mut command = lifeboat().command(["inspect", "serve", "--json", "--from"]);
        command.arg(source).args(flags).env("TMPDIR", directory.path()).stdout(Stdio::piped());
        let mut served = Self { child: command.spawn().unwrap(), kubeconfig: "".into(), directory };
        let line = BufReader::new(served.child.stdout.take().unwrap()).lines().next().unwrap();
        let report: Value = serde_json::from_str(&line.unwrap()).unwrap();
        served.kubeconfig = report["kubeconfig"].as_str().unwrap().into();
        served
    }

    fn kubectl(&self, line: &str) -> Run {
        kubectl(&self.kubeconfig, line)
    }

    /// The names that `kubectl get` lists.
    fn names(&self, line: &str) -> String {
        self.kubectl(&format!("get {line} -o jsonpath={{.items[*].metadata.name}}")).ok().stdout
    }

    /// All stored resource types, separated by commas.
    fn types(&self) -> String {
        let types = self.kubectl("api-resources -o name").ok().stdout;
        types.lines().filter(|name| *name != "events.events.k8s.io").collect::<Vec<_>>().join(",")
    }
}

impl Drop for Served {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn words(text: &str) -> Vec<String> {
    text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect()
}

#[test]
#[ignore = "exhaustive: runs in ./test release"]
fn every_object_is_listed_in_pages_and_every_kind_is_described() {
    for release in ["1.20", "1.37"] {
        let truth = fs::File::open(fixture(&format!("kubernetes/{release}/truth.jsonl.zst")));
        let truth = String::from_utf8(zstd::decode_all(truth.unwrap()).unwrap()).unwrap();
        let truth = truth.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        let id = |object: &Value| object["metadata"]["uid"].as_str().map(str::to_owned);
        let expected: BTreeSet<String> = truth.filter_map(|line| id(&line["object"])).collect();

        let served = Served::start(&snapshot(release), &[]);
        let types = served.types();
        let all = served.kubectl(&format!("get {types} -A -o json --chunk-size=20")).ok().json();
        let all = all["items"].as_array().unwrap();
        let listed: BTreeSet<String> = all.iter().filter_map(id).collect();
        assert!(listed.is_superset(&expected) && listed.len() == all.len(), "{release}");
        served.kubectl(&format!("get {types} -A -o wide")).ok();

        let mut kinds = BTreeSet::new();
        let samples = all.iter().filter(|object| kinds.insert(object["kind"].to_string()));
        let file = served.directory.path().join("samples.json");
        let list =
            json!({"apiVersion": "v1", "kind": "List", "items": samples.collect::<Vec<_>>()});
        fs::write(&file, list.to_string()).unwrap();
        let described = served.kubectl(&format!("describe -f {}", file.display())).ok();
        let names = described.stdout.lines().filter(|line| line.starts_with("Name: "));
        assert!(names.count() >= kinds.len(), "{described}");
    }
}

#[test]
fn selectors_tables_and_versions() {
    let served = Served::start(&snapshot("1.34"), &[]);
    assert_eq!(served.names("po -n dikibo -l !app --chunk-size=1"), "full leaving once-flp8b");
    served.kubectl("get po nosuch").code_is(1).stderr_has(&["NotFound", "\"nosuch\" not found"]);
    served.kubectl("logs -n dikibo db-0").code_is(1).stderr_has(&["needs a live cluster"]);

    let all = words(&served.kubectl("get all -n dikibo").ok().stdout);
    assert_eq!(all[0], "NAME READY STATUS RESTARTS AGE");
    assert!(all.iter().any(|row| row.contains(" cpu: <unknown>/70%, <unknown>/2 ")), "{all:?}");
    assert!(all[1].starts_with("pod/db-0 0/1 Pending 0 "), "{all:?}");
    assert_eq!(
        words(&served.kubectl("get b3 first -n dikibo").ok().stdout),
        ["NAME CREW", "first 7"]
    );

    let watch = "/api/v1/namespaces/dikibo/pods?watch=1&timeoutSeconds=1&resourceVersion=900";
    assert_eq!(served.kubectl(&format!("get --raw {watch}")).ok().stdout, "");
}

#[test]
fn writes_and_other_tokens_are_rejected() {
    let served = Served::start(&snapshot("1.34"), &[]);
    let file = served.directory.path().join("new.yaml");
    fs::write(&file, "{apiVersion: v1, kind: ConfigMap, metadata: {name: new}}").unwrap();
    for line in [
        "delete pod db-0 -n dikibo",
        "label pod db-0 -n dikibo a=b",
        "create namespace new",
        "scale deploy web -n dikibo --replicas=0",
        &format!("apply -f {}", file.display()),
    ] {
        served.kubectl(line).code_is(1).stderr_has(&["read-only", "lifeboat undelete"]);
    }
    assert_eq!(served.kubectl("auth can-i list pods").ok().stdout, "yes\n");
    served.kubectl("auth can-i delete pods").code_is(1);
    served.kubectl("get --raw /version --token=other").code_is(1).stderr_has(&["Unauthorized"]);
}

#[test]
fn secrets_are_masked_with_a_warning() {
    let shown = Served::start(&snapshot("1.34"), &["--show-secrets"]);
    let secret = shown.kubectl("get secret applied -n dikibo -o json").ok();
    assert_eq!(secret.stderr, "");
    let secret = secret.json();
    let value = secret["data"].as_object().unwrap().values().next().unwrap().as_str().unwrap();

    let masked = Served::start(&snapshot("1.34"), &[]);
    let run = masked.kubectl("get secret applied -n dikibo -o yaml").ok();
    let run = run.stderr_has(&["--show-secrets"]);
    assert!(run.stdout.contains("applied") && !run.stdout.contains(value), "{run}");
}

#[test]
fn encrypted_objects_are_listed_by_name_without_a_key() {
    let (source, keys) =
        (snapshot("1.34-encrypted"), fixture("kubernetes/1.34-encrypted/encryption.yaml"));
    let opened = Served::start(&source, &["--encryption-config", keys.to_str().unwrap()]);
    assert_eq!(opened.kubectl("get secrets -A").ok().stderr, "");

    let closed = Served::start(&source, &[]);
    closed.kubectl("get secrets -A").ok().stderr_has(&["by name only"]);
}

#[test]
fn a_backup_answers_as_its_cluster_did() {
    let (api, directory) = (KubeApi::start(), tempfile::tempdir().unwrap());
    let live = |line: &str| kubectl(api.kubeconfig(), line).ok();
    let create = |items: Vec<Value>| {
        let (file, list) = (directory.path().join("list.json"), Value::from(items));
        fs::write(&file, json!({"apiVersion": "v1", "kind": "List", "items": list}).to_string())
            .unwrap();
        live(&format!("create -f {}", file.display()));
    };
    let values = json!({"image": {"repository": "images.example/lifeboat"}});
    helm(api.kubeconfig(), &["shop", "install", "boat", &values.to_string()]);

    let text = json!({"type": "string"});
    let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true,
        "properties": {"size": text}});
    create(vec![json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": "workloads.example.com"},
        "spec": {"group": "example.com", "scope": "Cluster",
            "names": {"plural": "workloads", "kind": "Workload"},
            "versions": [{"name": "v1", "served": true, "storage": true,
                "schema": {"openAPIV3Schema": schema},
                "selectableFields": [{"jsonPath": ".size"}],
                "additionalPrinterColumns": [
                    {"name": "Ready", "type": "string", "jsonPath": ".list[?(@.type=='Ready')].is"},
                    {"name": "Size", "type": "string", "jsonPath": ".size", "priority": 1},
                ]}]},
    })]);
    live("wait --for=condition=Established --timeout=240s crd/workloads.example.com");
    let workloads = ["s", "m"].map(|size| {
        json!({"apiVersion": "example.com/v1", "kind": "Workload", "metadata": {"name": size},
            "size": size, "list": [{"type": "Other", "is": 1}, {"type": "Ready", "is": true}]})
    });
    // Together these are larger than one chunk of a response.
    let large = (0..6).map(|number| {
        json!({"apiVersion": "v1", "kind": "ConfigMap", "data": {"a": "a".repeat(1_000_000)},
            "metadata": {"name": format!("large-{number}"), "namespace": "shop"}})
    });
    let event = json!({"apiVersion": "v1", "kind": "Event", "message": "text", "count": 2,
        "metadata": {"name": "event", "namespace": "shop"},
        "involvedObject": {"kind": "Pod", "name": "web", "namespace": "shop"}});
    create(large.chain(workloads).chain([event]).collect());

    let file = directory.path().join("snapshot.db");
    let endpoint = api.etcd_endpoint().unwrap();
    lifeboat().run(["snapshot", "save", file.to_str().unwrap(), "--endpoints", &endpoint]).ok();
    let served = Served::start(&file, &["--show-secrets"]);
    for line in [
        "get workloads -o wide",
        "get workloads --field-selector size=m",
        "get cm -n shop -o name --chunk-size=0",
        "get cm -n shop -o name",
        "get deploy,sa,secret -n shop -o yaml",
        "get events.events.k8s.io -n shop --field-selector regarding.name=web -o yaml",
        "describe deploy -n shop",
    ] {
        assert_eq!(served.kubectl(line).ok().stdout, live(line).stdout, "{line}");
    }
    assert_eq!(helm(&served.kubeconfig, &["shop", "list", "boat"]).json()[0]["name"], "boat");
    assert_eq!(helm(&served.kubeconfig, &["shop", "values", "boat"]).json(), values);
    let masked = Served::start(&file, &[]);
    helm(&masked.kubeconfig, &["shop", "list", "boat"]).stderr_has(&["--show-secrets"]);
}

#[test]
fn lifeboat_kubectl_ignores_the_users_configuration_and_leaves_nothing() {
    let home = tempfile::tempdir().unwrap();
    let own = home.path().join("own");
    fs::write(&own, "this is not a kubeconfig").unwrap();
    let mut command = lifeboat().command(["kubectl", "--from"]);
    command.arg(snapshot("1.34")).args("-- get po -n dikibo -l app=db -o name".split(' '));
    command.env("PATH", from_environment("LIFEBOAT_KUBECTL").parent().unwrap());
    command.env("HOME", home.path()).env("TMPDIR", home.path()).env("KUBECONFIG", &own);
    assert_eq!(Run::of(&mut command).ok().stdout, "pod/db-0\n");
    assert_eq!(fs::read_dir(home.path()).unwrap().count(), 1);
}
