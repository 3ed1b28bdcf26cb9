//! `undo` and `undelete` compare whole objects, and every command groups deletions alike.

use serde_json::{Value, json};
use testbed::{Run, until};

use crate::e2e_undelete::{
    cloud::load_balancer,
    undo::{config_map, deployment, latest_id, read_data, secret, undo_latest},
    world::World,
};

#[test]
fn objects_are_as_before_or_the_command_fails() {
    let world = World::start();
    added_owner_is_removed(&world);
    added_owner_differs_until_it_is_replaced(&world);
    new_owner_is_deleted_without_what_it_has_taken_over(&world);
    autoscaled_replicas_are_left_alone(&world);
    replicas_return_with_the_removal_of_their_autoscaler(&world);
    taint_is_removed_from_a_list_that_a_controller_owns(&world);
    aggregated_rules_are_left_to_their_controller(&world);
    own_rules_return_with_the_removal_of_an_aggregation(&world);
    finished_job_returns_with_the_history_limit(&world);
    applied_job_is_part_of_an_accident(&world);
    load_balancer_needs_its_address(&world);
    address_of_an_ingress_controller_is_not_lost(&world);
    endpoints_that_the_change_has_also_written_return(&world);
    cleanup_of_a_pipeline_is_not_restored(&world);
    expired_job_does_not_move_a_run(&world);
    field_that_admission_adds_is_reported(&world);
}

fn refer_to(world: &World, namespace: &str, name: &str) -> Value {
    let uid = world.get(namespace, &format!("cm/{name}"))["metadata"]["uid"].take();
    json!([{"apiVersion": "v1", "kind": "ConfigMap", "name": name, "uid": uid, "controller": true}])
}

/// The arguments of the command that follows a text in the output.
fn find_command<'a>(run: &'a Run, before: &str) -> &'a str {
    let mut lines = run.stdout.lines().chain(run.stderr.lines());
    let found = lines.find_map(|line| line.split_once(&format!("{before}: lifeboat ")));
    found.unwrap_or_else(|| panic!("{run}")).1
}

/// The ID of the latest change of the selected objects.
fn find_change(world: &World, selection: &str) -> String {
    let listed = world.lifeboat(&format!("undo {selection} -w json")).ok().stdout;
    let change: Value = serde_json::from_str(listed.lines().next().unwrap()).unwrap();
    change["id"].as_str().unwrap().to_owned()
}

/// Writes a ClusterRole's rules as the aggregation controller does.
fn aggregate(world: &World, role: &str, resource: &str) {
    let rules = json!({"rules": [{"apiGroups": [""], "resources": [resource], "verbs": ["get"]}]});
    let flag = "--field-manager=clusterrole-aggregation-controller";
    world.kubectl("default", &format!("patch clusterrole/{role} {flag} --type=merge -p {rules}"));
}

fn added_owner_is_removed(world: &World) {
    world.create_namespace("owner");
    let objects = [secret(&json!({"key": "of-the-data"})), config_map("login", &json!({"a": "b"}))];
    world.send("owner", "create", &objects);
    let before = read_data(world, "owner", "secret/db");
    let metadata = json!({
        "ownerReferences": refer_to(world, "owner", "login"), "finalizers": ["example.com/vault"],
    });
    let patch = json!({"metadata": metadata, "data": {"key": null, "client": "bmV3"}});
    world.kubectl(
        "owner",
        &format!("patch secret/db --field-manager=vault --type=merge -p {patch}"),
    );

    let run = undo_latest(world, "owner").ok();
    let line = r#"metadata.ownerReferences: ["ConfigMap/login"] -> (none)"#;
    assert!(run.stdout.contains(line), "{run}");
    let after = world.get("owner", "secret/db");
    assert_eq!(after["data"], before);
    assert_eq!(after["metadata"].get("ownerReferences"), None);
    assert_eq!(after["metadata"].get("finalizers"), None);
}

fn added_owner_differs_until_it_is_replaced(world: &World) {
    let mut owned = secret(&json!({"key": "of-the-data"}));
    owned["metadata"]["ownerReferences"] = refer_to(world, "owner", "login");
    world.kubectl("owner", "delete secret/db");
    world.send("owner", "create", &[owned]);
    let run = world.lifeboat("undelete secret/db -n owner --yes").code_is(5);
    assert!(run.stdout.contains("metadata.ownerReferences"), "{run}");
    world.lifeboat(&format!("{} --yes", find_command(&run, "to replace it"))).ok();
    assert_eq!(world.get("owner", "secret/db")["metadata"].get("ownerReferences"), None);
}

fn new_owner_is_deleted_without_what_it_has_taken_over(world: &World) {
    world.send("owner", "apply", &[config_map("claimant", &json!({"target": "db"}))]);
    let creation = latest_id(world, "owner");
    let before = read_data(world, "owner", "secret/db");
    let metadata = json!({"ownerReferences": refer_to(world, "owner", "claimant")});
    let patch = json!({"metadata": metadata, "data": {"key": "bmV3"}});
    world.kubectl(
        "owner",
        &format!("patch secret/db --field-manager=vault --type=merge -p {patch}"),
    );
    world.lifeboat(&format!("undo {creation} --yes")).code_is(5);
    world.lifeboat(&format!("undo {creation},{} --yes", latest_id(world, "owner"))).ok();
    let log = world.lifeboat("log").ok().stdout;
    assert!(log.contains(" undo ") && !log.contains("owner"), "{log}");
    world.wait_for("owner", "cm", |all| !all.to_string().contains("claimant"));
    let after = world.get("owner", "secret/db");
    assert_eq!(after["data"], before);
    assert_eq!(after["metadata"].get("ownerReferences"), None);
}

/// Continues with the Deployment of the previous scenario.
fn replicas_return_with_the_removal_of_their_autoscaler(world: &World) {
    let read_replicas = || world.get("scaled", "deploy/web")["spec"]["replicas"].take();
    let add_autoscaler = || {
        world.kubectl("scaled", "autoscale deploy/web --min=1 --max=2");
        // The undo just before it may be listed first.
        let listed = world.lifeboat("undo -n scaled -w json").done().stdout;
        let mut changes = listed.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        let creation = changes.find(|change| change["author"] != "lifeboat").unwrap();
        format!("undo {} --yes", creation["id"].as_str().unwrap())
    };
    world.kubectl("scaled", "scale deploy/web --replicas=3");
    for replicas in [2, 0] {
        let undo = add_autoscaler();
        world.autoscale("scaled", replicas);
        world.lifeboat(&undo).ok();
        assert_eq!(read_replicas(), 3);
    }
    let undo = add_autoscaler();
    world.kubectl("scaled", "scale deploy/web --replicas=4");
    world.lifeboat(&undo).ok();
    assert_eq!(read_replicas(), 4);
}

fn autoscaled_replicas_are_left_alone(world: &World) {
    let apply = |image: &str, replicas: u32| {
        let mut web = deployment(image, &json!({"app": "web"}));
        web["spec"]["replicas"] = replicas.into();
        world.send("scaled", "apply", &[web]);
    };
    world.create_namespace("scaled");
    apply("web:1", 1);
    world.autoscale("scaled", 4);
    apply("web:broken", 1);
    let id = latest_id(world, "scaled");
    world.autoscale("scaled", 2);
    world.kubectl("scaled", "label deploy/web later=true");

    let note = "spec.replicas of deployments.apps scaled/web stays 2 instead of 4";
    world.lifeboat(&format!("undo {id} --yes")).ok().stderr_has(&[note]);
    let spec = &world.get("scaled", "deploy/web")["spec"];
    assert_eq!(spec["template"]["spec"]["containers"][0]["image"], "web:1");
    assert_eq!(spec["replicas"], 2);
    world.autoscale("scaled", 3);
    let now = world.get("scaled", "deploy/web")["metadata"]["resourceVersion"].take();
    world.autoscale("scaled", 1);
    let at = now.as_str().unwrap();
    world.lifeboat(&format!("undelete deploy/web -n scaled --at revision:{at} --yes")).ok();
}

fn taint_is_removed_from_a_list_that_a_controller_owns(world: &World) {
    let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "worker"}});
    world.send("default", "create --field-manager=kubelet", &[node]);
    world.kubectl("default", "taint node worker drain=true:NoExecute");
    let taint = "taint node worker node.kubernetes.io/unreachable:NoSchedule";
    world.kubectl("default", &format!("{taint} --field-manager=kube-controller-manager"));
    let run = world.lifeboat(&format!("undo {} --yes", find_change(world, "node/worker"))).ok();
    let taints = world.kubectl("default", "get node/worker -o jsonpath={.spec.taints[*].key}");
    assert!(taints.contains("unreachable") && !taints.contains("drain"), "{taints}\n{run}");
}

fn aggregated_rules_are_left_to_their_controller(world: &World) {
    world.kubectl("default", "create clusterrole all --aggregation-rule=part=true");
    aggregate(world, "all", "pods");
    world.kubectl("default", "delete clusterrole/all");
    world.lifeboat("undelete clusterrole/all --yes").ok();
    aggregate(world, "all", "services");
    let again = world.lifeboat("undelete clusterrole/all --yes").ok();
    assert!(again.stdout.ends_with("Nothing to restore.\n"), "{again}");
}

fn own_rules_return_with_the_removal_of_an_aggregation(world: &World) {
    world.kubectl("default", "create clusterrole reader --verb=get --resource=pods");
    let before = world.get("default", "clusterrole/reader")["rules"].take();
    let rule = json!({"aggregationRule": {"clusterRoleSelectors": [{"matchLabels": {"a": "b"}}]}});
    world.kubectl("default", &format!("patch clusterrole/reader --type=merge -p {rule}"));
    aggregate(world, "reader", "secrets");
    world.lifeboat(&format!("undo {} --yes", find_change(world, "clusterrole/reader"))).ok();
    assert_eq!(world.get("default", "clusterrole/reader")["rules"], before);
}

/// A Job that has no completions to wait for, so its controller finishes it at once.
fn empty_job() -> Value {
    let mut job = deployment("migrate:1", &json!({}));
    job["apiVersion"] = "batch/v1".into();
    job["kind"] = "Job".into();
    job["spec"]["selector"].take();
    job["spec"]["template"]["spec"]["restartPolicy"] = "Never".into();
    job["spec"]["completions"] = 0.into();
    job
}

fn finished_job_returns_with_the_history_limit(world: &World) {
    let spec = json!({"schedule": "@yearly", "jobTemplate": {"spec": empty_job()["spec"]}});
    let metadata = json!({"name": "report"});
    let cron =
        json!({"apiVersion": "batch/v1", "kind": "CronJob", "metadata": metadata, "spec": spec});
    world.create_namespace("cron");
    world.send("cron", "create", &[cron]);
    world.kubectl("cron", "create job first --from=cronjob/report");
    world.wait_for("cron", "job/first", |job| job["status"]["completionTime"].is_string());
    world.kubectl("cron", r#"patch cronjob/report -p {"spec":{"successfulJobsHistoryLimit":0}}"#);
    world.wait_for("cron", "jobs", |all| all["items"] == json!([]));
    undo_latest(world, "cron").ok();
    assert!(world.get("cron", "job/first")["status"]["completionTime"].is_string());
}

fn applied_job_is_part_of_an_accident(world: &World) {
    world.send("cron", "apply", &[empty_job()]);
    world.wait_for("cron", "job/web", |job| job["status"]["completionTime"].is_string());
    world.kubectl("cron", "delete cronjob/report job/web --wait=false");
    undo_latest(world, "cron").ok();
    world.get("cron", "cronjob/report");
    world.get("cron", "job/web");
}

fn load_balancer_needs_its_address(world: &World) {
    let cloud = |address| ["edge", "svc/edge", address];
    world.create_namespace("edge");
    world.send("edge", "create", &[load_balancer("edge")]);
    world.assign_address("edge", "svc/edge", "203.0.113.10");

    let patch = r#"{"spec":{"type":"ClusterIP","allocateLoadBalancerNodePorts":null}}"#;
    world.kubectl("edge", &format!("patch svc/edge -p {patch}"));
    let undo = format!("undo {}", latest_id(world, "edge"));
    let note = "services edge/edge had the external address 203.0.113.10";
    world.lifeboat(&format!("{undo} --dry-run")).ok().stderr_has(&[note]);
    world.run_with_cloud(&format!("{undo} --yes"), cloud("203.0.113.10")).ok();

    world.kubectl("edge", "delete svc/edge");
    let undo = format!("undo {} --yes", latest_id(world, "edge"));
    let run = world.run_with_cloud("undelete svc/edge -n edge --yes", cloud("203.0.113.20"));
    let run = run.code_is(5).stderr_has(&["address is 203.0.113.20 instead of 203.0.113.10"]);
    for command in [find_command(&run, "continue this run with"), &undo] {
        world.lifeboat(command).code_is(5).stderr_has(&[note]);
    }
}

fn address_of_an_ingress_controller_is_not_lost(world: &World) {
    world.kubectl("edge", "create ingress web --rule=shop.example.com/=web:80");
    world.assign_address("edge", "ingress/web", "203.0.113.20");
    world.kubectl("edge", "delete ingress/web");
    let run = world.lifeboat("undelete ingress/web -n edge --yes").ok();
    assert!(!run.stderr.contains("203.0.113.20"), "{run}");
}

fn endpoints_that_the_change_has_also_written_return(world: &World) {
    let subsets =
        json!([{"addresses": [{"ip": "192.0.2.7"}], "ports": [{"port": 25, "protocol": "TCP"}]}]);
    let apply = |build: &str, selector: Value| {
        let metadata = json!({"name": "relay", "annotations": {"build": build}});
        let spec = json!({"ports": [{"port": 25}], "selector": selector});
        let objects = [
            json!({"apiVersion": "v1", "kind": "Endpoints", "metadata": metadata, "subsets": subsets}),
            json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}),
        ];
        world.send("mail", "apply", &objects);
    };
    world.create_namespace("mail");
    apply("41", Value::Null);
    apply("42", json!({"app": "postfix"}));
    world.wait_for("mail", "endpoints/relay", |found| found["subsets"].is_null());
    undo_latest(world, "mail").ok();
    let endpoints = world.get("mail", "endpoints/relay");
    assert_eq!(endpoints["subsets"], subsets);
    assert_eq!(endpoints["metadata"]["annotations"]["build"], "41");
}

fn cleanup_of_a_pipeline_is_not_restored(world: &World) {
    for namespace in ["team", "runners"] {
        world.create_namespace(namespace);
        world.wait_for(namespace, "sa/default", |_| true);
        world.kubectl(namespace, "run build-x7k2p --image=build");
        world.kubectl(namespace, "create secret generic build-x7k2p-token");
    }
    for name in ["db", "tls"] {
        world.kubectl("team", &format!("create secret generic {name}"));
    }
    let cleanup = "pod/build-x7k2p secret/build-x7k2p-token --wait=false";
    world.kubectl("team", &format!("delete secret/db {cleanup} secret/tls"));
    world.kubectl("runners", &format!("delete {cleanup}"));

    let id = find_change(world, "secret/db -n team");
    let plan = world.lifeboat(&format!("undo {id} --dry-run")).ok().stdout;
    assert!(plan.contains("Plan: 2 to create") && !plan.contains("build-"), "{plan}");

    let listed = world.lifeboat("inspect deleted -w json").ok().stdout;
    let rows = listed.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let is_accident = |row: &Value| {
        row["namespace"] == "team" && ["db", "tls"].contains(&row["name"].as_str().unwrap())
    };
    for row in rows.filter(is_accident) {
        let command = row["undelete"].as_str().unwrap().strip_prefix("lifeboat ").unwrap();
        world.lifeboat(&format!("{command} --yes")).ok();
    }
    assert_eq!(world.kubectl("team", "get secrets -o name"), "secret/db\nsecret/tls\n");
    assert_eq!(world.kubectl("runners", "get secrets,pods -o name"), "");
    let listed = world.lifeboat("undo -n team").ok().stdout;
    let row = listed.lines().find(|row| row.starts_with(&format!("{id} "))).unwrap();
    assert!(row.ends_with("[undone]"), "{listed}");
}

fn expired_job_does_not_move_a_run(world: &World) {
    let mut job = empty_job();
    job["spec"]["ttlSecondsAfterFinished"] = 3600.into();
    world.create_namespace("expiry");
    let create_service = |namespace| {
        world.kubectl(namespace, "create service nodeport web --tcp=80 --node-port=30080");
    };
    create_service("expiry");
    world.kubectl("expiry", "delete svc/web");
    create_service("default");
    let run = world.lifeboat("undelete -n expiry --yes").code_is(1);
    let repetition = find_command(&run, "continue this run with");
    assert!(repetition.contains(" --at "), "{run}");

    world.send("expiry", "create", &[job]);
    world.wait_for("expiry", "job/web", |job| job["status"]["completionTime"].is_string());
    world.kubectl("expiry", "delete job/web");
    let plan = world.lifeboat("undelete -n expiry --dry-run").code_is(6).stdout;
    assert!(plan.contains("services expiry/web") && !plan.contains("jobs"), "{plan}");
    world.kubectl("default", "delete svc/web");
    world.lifeboat(repetition).ok();
    world.get("expiry", "svc/web");
}

/// Leaves a default storage class.
fn field_that_admission_adds_is_reported(world: &World) {
    let claim = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
    });
    let annotations = json!({"storageclass.kubernetes.io/is-default-class": "true"});
    let class = json!({
        "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "provisioner": "example.com/disk",
        "metadata": {"name": "slow", "annotations": annotations},
    });
    world.create_namespace("class");
    world.send("class", "create", std::slice::from_ref(&claim));
    world.kubectl("class", "delete pvc/data");
    world.send("class", "create", &[class]);
    let probe =
        || world.try_send("class", "create --dry-run=server -o json", std::slice::from_ref(&claim));
    until("the class", || probe().stdout.contains("slow").then_some(()), String::new);
    let run = world.lifeboat("undelete pvc/data -n class --yes").code_is(5);
    run.stderr_has(&["class/data: it differs in spec.storageClassName"]);
}
