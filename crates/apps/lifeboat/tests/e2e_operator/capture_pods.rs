//! History captured in a Deployment. The tests act as the Deployment controller and the kubelet.

use crate::e2e_operator::{
    history::{change_schedule, record_value},
    pods::{mount_secrets, patch_status},
    schedules::schedule,
    world::{Operator, World, backup_of, plain},
};
use k8s_openapi::api::{apps::v1::Deployment, core::v1::Pod};
use kube::{ResourceExt, api::PostParams};
use operator::{
    api::{BackupStore, EtcdBackupSchedule},
    conditions,
};
use serde_json::{Value, json};
use std::process::Command;
use testbed::{Etcd, Fault, FaultProxy, Tool};

const FLAGS: [&str; 4] = ["--image", "lifeboat:1", "--listen", "127.0.0.1:0"];

/// Waits until a condition of the schedule has that reason, and `text` in its message.
async fn wait_for_condition(world: &World, [type_, reason, text]: [&str; 3]) {
    let holds = |schedule: &EtcdBackupSchedule| {
        let status = schedule.status.clone().unwrap_or_default();
        conditions::get(&status.conditions, type_)
            .is_some_and(|found| found.reason == reason && found.message.contains(text))
    };
    world.wait_for("prod", &format!("{type_}: {reason}, {text}"), holds).await;
}

/// Waits for the only Deployment to have `text` in its spec.
async fn wait_for_deployment(world: &World, text: &str) -> Deployment {
    let find = |all: &[Deployment]| match all {
        [only] if json!(only.spec).to_string().contains(text) => Some(only.clone()),
        _ => None,
    };
    world.wait_for_listed(&format!("a Deployment with {text}"), find).await
}

async fn wait_for_no_deployment(world: &World) {
    world.wait_for_listed("no Deployment", |all: &[Deployment]| all.is_empty().then_some(())).await;
}

/// Creates the Deployment's pod, which listens on `port`, with a container in that state.
async fn create_pod(world: &World, deployment: &Deployment, port: u16, mut container: Value) {
    let mut pod = json!(deployment.spec.as_ref().unwrap().template);
    let name = format!("pod-{port}");
    pod["metadata"]["name"] = json!(name);
    pod["spec"]["containers"][0]["ports"][0]["containerPort"] = json!(port);
    let pod: Pod = serde_json::from_value(pod).unwrap();
    world.all().create(&PostParams::default(), &pod).await.unwrap();
    let rest = json!({ "name": "lifeboat", "image": "i", "imageID": "", "ready": false, "restartCount": 0 });
    container.as_object_mut().unwrap().extend(rest.as_object().unwrap().clone());
    let phase = if container["state"]["waiting"]["reason"] == "ErrImagePull" {
        "Pending"
    } else {
        "Running"
    };
    let status = json!({ "phase": phase, "podIP": "127.0.0.1", "containerStatuses": [container] });
    patch_status::<Pod>(world, &name, &json!({ "status": status })).await;
}

/// Runs the Deployment's pod, which reaches the store at `endpoint`.
async fn run_pod(world: &World, deployment: &Deployment, endpoint: &str) -> Operator {
    let spec = deployment.spec.clone().unwrap().template.spec.unwrap();
    let args = mount_secrets(world, spec).await.into_iter();
    let args = args.map(|arg| arg.replace("=[::]:8080", "=127.0.0.1:0"));
    let args = args.map(|arg| arg.replace(world.s3.endpoint(), endpoint));
    let mut command = Tool::new(env!("CARGO_BIN_EXE_lifeboat")).command(args);
    command.env("TMPDIR", world.folder());
    let process = world.spawn("pod", command);
    let port = process.address().await.port();
    create_pod(world, deployment, port, json!({ "state": { "running": {} } })).await;
    process
}

fn run_as(place: &str) -> Value {
    json!({ "template": { "spec": { "runAs": place } }, "history": { "runAs": place } })
}

#[tokio::test]
async fn a_capture_moves_to_a_pod_and_back_only_when_its_successor_records() {
    let world = World::ready().await;
    let cluster = plain(Etcd::V3_6);
    world.store("s3", "capture-pods", json!({})).await;
    let operator = world.start_operator_with("a", &FLAGS);
    let job =
        json!({ "job": { "serviceAccountName": "backups", "nodeSelector": { "disk": "ssd" } } });
    let template = backup_of(&cluster.endpoints(), "s3", job);
    let history = json!({ "history": { "segmentAge": "1s" } });
    let made: EtcdBackupSchedule = world.make("prod", schedule(template, history)).await;
    wait_for_condition(&world, ["Recording", "Current", ""]).await;
    let has_id =
        |store: &BackupStore| store.status.as_ref().is_some_and(|s| s.repository_id.is_some());
    world.wait_for("s3", "aware of its repository", has_id).await;

    // A store with its own credentials needs no `runAs`.
    let deployment = wait_for_deployment(&world, r#""nodeSelector":{"disk":"ssd"}"#).await;
    assert_eq!(Some(&deployment.owner_references()[0].uid), made.uid().as_ref());
    let pod = deployment.spec.clone().unwrap().template.spec.unwrap();
    assert_eq!(pod.service_account_name.as_deref(), Some("backups"));
    assert_eq!(pod.automount_service_account_token, Some(false));
    assert_eq!(json!(pod.containers[0].resources)["requests"]["memory"], "32Mi");
    assert_eq!(pod.security_context.unwrap().run_as_non_root, Some(true));
    let crashed = json!({
        "state": { "waiting": { "reason": "CrashLoopBackOff" } },
        "lastState": { "terminated": { "exitCode": 2, "message": "unknown\ncommand" } },
    });
    create_pod(&world, &deployment, 1, crashed).await;
    let cause = "code 2 (Error) unknown command";
    wait_for_condition(&world, ["CaptureDeployed", "HandingOver", cause]).await;
    operator.kill();
    let operator = world.start_operator_with("b", &FLAGS);
    record_value(&cluster, &operator, "by the next operator, as the pod does not start").await;

    world.remove::<Pod>("pod-1").await;
    let read_only =
        FaultProxy::before(world.s3.endpoint(), |request| match request.is("PUT", "") {
            true => Fault::Stall,
            false => Fault::Pass,
        });
    let pod = run_pod(&world, &deployment, &read_only.url()).await;
    let has_started = async || match pod.answers("/status").await {
        status if status.contains(r#""has_started":true"#) => Ok(()),
        status => Err(status),
    };
    world.poll("the pod reads the history", has_started).await;
    wait_for_condition(&world, ["CaptureDeployed", "HandingOver", "has stored nothing"]).await;
    record_value(&cluster, &operator, "by the operator, as the pod cannot write").await;
    assert!(pod.answers("/readyz").await.contains("503 Service Unavailable"));
    world.remove::<Pod>(&format!("pod-{}", pod.address().await.port())).await;
    pod.kill();

    let pod = run_pod(&world, &deployment, world.s3.endpoint()).await;
    wait_for_condition(&world, ["CaptureDeployed", "Running", ""]).await;
    assert!(pod.answers("/readyz").await.contains("200 OK"));
    record_value(&cluster, &operator, "by the pod").await;

    change_schedule(&world, run_as("Operator"), "Current").await;
    wait_for_no_deployment(&world).await;
    assert!(pod.stop().await.success());
    record_value(&cluster, &operator, "by the operator again").await;
}

#[tokio::test]
async fn the_deployment_follows_schedule_and_store_and_its_problems_are_reported() {
    let world = World::ready().await;
    let operator = world.start_operator_with("a", &FLAGS);
    let template = backup_of("http://127.0.0.1:1", "s3", json!({ "runAs": "Job" }));
    world.make::<EtcdBackupSchedule>("prod", schedule(template, json!({ "history": {} }))).await;
    wait_for_condition(&world, ["Recording", "CannotBegin", "BackupStore \"s3\""]).await;
    world.store("s3", "first", json!({ "credentials": { "secretName": "other" } })).await;
    wait_for_condition(&world, ["Recording", "CannotBegin", "Secret \"other\""]).await;
    let patch = r#"{"spec": {"credentials": {"secretName": "s3"}}}"#;
    world.kubectl(&["patch", "backupstore", "s3", "--type=merge", "-p", patch]);
    let deployment = wait_for_deployment(&world, r#""secretName":"s3""#).await;

    let waiting = json!({ "reason": "ErrImagePull", "message": "no such image" });
    create_pod(&world, &deployment, 1, json!({ "state": { "waiting": waiting } })).await;
    wait_for_condition(&world, ["Recording", "PodNotRunning", "no such image"]).await;
    let metrics = operator.answers("/metrics").await;
    let until = metrics.lines().find(|line| line.starts_with("lifeboat_history_recoverable_until"));
    assert!(until.unwrap().ends_with(" 0"), "the alert must fire: {metrics}");

    let image = json!({ "template": { "spec": { "job": { "image": "lifeboat:2" } } } });
    change_schedule(&world, image, "Starting").await;
    let deployment = wait_for_deployment(&world, "lifeboat:2").await;
    let ready = json!({ "status": { "conditions": [{ "type": "Ready", "status": "True" }] } });
    patch_status::<Pod>(&world, "pod-1", &ready).await;
    create_pod(&world, &deployment, 2, json!({ "state": { "waiting": waiting } })).await;
    wait_for_condition(&world, ["Recording", "RolloutStuck", "pod-1 still records"]).await;
    world.remove::<Pod>("pod-2").await;
    change_schedule(&world, json!({ "suspend": true }), "Suspended").await;
    wait_for_no_deployment(&world).await;
    change_schedule(&world, json!({ "suspend": false }), "Starting").await;
    wait_for_deployment(&world, "lifeboat:2").await;
    world.kubectl(&[
        "patch",
        "ebs",
        "prod",
        "--type=merge",
        "-p",
        r#"{"spec": {"history": null}}"#,
    ]);
    wait_for_no_deployment(&world).await;
}

#[tokio::test]
async fn the_operator_captures_when_no_pod_starts_or_the_deployment_is_rejected() {
    let world = World::ready().await;
    let cluster = plain(Etcd::V3_6);
    world.store("s3", "capture-fallback", json!({})).await;
    let operator = world.start_operator_with("a", &FLAGS);
    let template = backup_of(&cluster.endpoints(), "s3", json!({ "runAs": "Job" }));
    let history = json!({ "history": { "segmentAge": "1s" } });
    world.make::<EtcdBackupSchedule>("prod", schedule(template, history)).await;
    let deployment = wait_for_deployment(&world, "lifeboat:1").await;
    let waiting = json!({ "reason": "ErrImagePull", "message": "no such image" });
    create_pod(&world, &deployment, 1, json!({ "state": { "waiting": waiting } })).await;
    wait_for_condition(&world, ["Recording", "PodNotRunning", ""]).await;

    // Backdating the condition replaces the wait of two minutes.
    operator.kill();
    let mut status = json!(world.all::<EtcdBackupSchedule>().get("prod").await.unwrap().status);
    for condition in status["conditions"].as_array_mut().unwrap() {
        condition["lastTransitionTime"] = json!("2020-01-01T00:00:00Z");
    }
    patch_status::<EtcdBackupSchedule>(&world, "prod", &json!({ "status": status })).await;
    let operator = world.start_operator_with("b", &FLAGS);
    wait_for_condition(&world, ["CaptureDeployed", "HandingOver", ""]).await;
    record_value(&cluster, &operator, "without a pod").await;

    let invalid = json!({ "template": { "spec": { "job": { "nodeSelector": { "a b": "c" } } } } });
    change_schedule(&world, invalid, "Current").await;
    wait_for_condition(&world, ["CaptureDeployed", "Forbidden", "`job` options"]).await;
    record_value(&cluster, &operator, "without a Deployment").await;
    wait_for_no_deployment(&world).await;

    // An operator that cannot record keeps the Deployment only while its store is unchanged.
    change_schedule(&world, json!({ "template": { "spec": { "job": null } } }), "Current").await;
    wait_for_deployment(&world, "lifeboat:1").await;
    world.kubectl(&["delete", "secret", "s3"]);
    change_schedule(&world, run_as("Operator"), "CannotBegin").await;
    wait_for_deployment(&world, "lifeboat:1").await;
    let patch = r#"{"spec": {"compressionLevel": 7}}"#;
    world.kubectl(&["patch", "backupstore", "s3", "--type=merge", "-p", patch]);
    wait_for_no_deployment(&world).await;
}

#[tokio::test]
#[ignore = "exhaustive: runs in ./test release"]
async fn the_operator_captures_without_the_permissions_and_into_its_own_directories() {
    let world = World::ready_alone().await;
    let role = world.kubectl(&["get", "clusterrole", "lifeboat-operator", "-o", "json"]);
    let mut role: Value = serde_json::from_str(&role).unwrap();
    for rule in role["rules"].as_array_mut().unwrap() {
        match rule["resources"][0].as_str().unwrap() {
            "deployments" => rule["verbs"] = json!(["get"]),
            "pods" => rule["verbs"] = json!(["list"]),
            _ => {}
        }
    }
    let released = json!({ "rules": role["rules"] }).to_string();
    world.kubectl(&["patch", "clusterrole", "lifeboat-operator", "--type=merge", "-p", &released]);
    let mut list = Command::new(testbed::from_environment("LIFEBOAT_KUBECTL"));
    list.arg("--kubeconfig").arg(world.kube.kubeconfig_of_operator()).args(["get", "deployments"]);
    let is_refused = async || match list.output().unwrap().status.success() {
        true => Err("they still apply".to_owned()),
        false => Ok(()),
    };
    world.poll("the permissions are revoked", is_refused).await;
    let cluster = plain(Etcd::V3_6);
    let url = format!("file://{}/store", world.folder().display());
    world.make::<BackupStore>("disk", json!({ "url": url })).await;
    let template = backup_of(&cluster.endpoints(), "disk", json!({ "runAs": "Job" }));
    let history = json!({ "history": { "segmentAge": "1s" } });
    world.make::<EtcdBackupSchedule>("prod", schedule(template, history)).await;
    let operator = world.start_operator_with("a", &FLAGS);
    wait_for_condition(&world, ["CaptureDeployed", "Forbidden", "role.yaml"]).await;
    record_value(&cluster, &operator, "without the permissions").await;
    assert!(operator.answers("/readyz").await.contains("200 OK"));

    world.install_rights();
    wait_for_condition(&world, ["CaptureDeployed", "FileStore", "disk"]).await;
    record_value(&cluster, &operator, "into a directory").await;
    wait_for_no_deployment(&world).await;
}
