//! The verdict on a schedule, and the backups that must survive it.

use crate::e2e_operator::{
    pods::patch_status,
    schedules::{run_now, schedule},
    world::{World, backup_of, plain},
};
use kube::ResourceExt;
use operator::{
    api::{EtcdBackup, EtcdBackupSchedule, EtcdBackupScheduleStatus},
    conditions,
};
use serde_json::json;
use testbed::Etcd;

/// Waits for this reason of `Ready`, and for these problems.
async fn judged(
    world: &World,
    name: &str,
    reason: &str,
    attention: &str,
) -> EtcdBackupScheduleStatus {
    let is_judged = |schedule: &EtcdBackupSchedule| {
        let status = schedule.status.clone().unwrap_or_default();
        conditions::get(&status.conditions, "Ready").is_some_and(|ready| ready.reason == reason)
            && status.attention.unwrap_or_default() == attention
    };
    world.wait_for(name, &format!("{reason} {attention}"), is_judged).await.status.unwrap()
}

async fn back_up(world: &World, name: &str, value: &str) {
    run_now(world, name, value).await;
    let has_run = |schedule: &EtcdBackupSchedule| {
        let status = schedule.status.clone().unwrap_or_default();
        status.last_run_now.as_deref() == Some(value) && status.active.is_none()
    };
    world.wait_for(name, "backed up", has_run).await;
}

#[tokio::test]
async fn a_schedule_is_not_ready_until_its_backups_can_be_created_and_run() {
    let world = World::ready().await;
    let cluster = plain(Etcd::V3_7);
    let operator = world.start_operator_with("a", &["--listen", "127.0.0.1:0"]);
    world.store("s3", "ready", json!({})).await;
    let mut spec = schedule(backup_of(&cluster.endpoints(), "s3", json!({})), json!({}));
    spec["template"]["labels"] = json!({ "team": "not a label" });
    spec["template"]["spec"]["cluster"]["authSecretName"] = json!("absent");
    world.make::<EtcdBackupSchedule>("prod", spec).await;
    run_now(&world, "prod", "1").await;
    let refused = judged(&world, "prod", "BackupNotCreated", "NoBackup").await;
    assert!(conditions::get(&refused.conditions, "Ready").unwrap().message.contains("not a label"));
    world.wait_for_event("prod", "BackupNotCreated").await;

    let patch = |kind: &str, name: &str, spec: serde_json::Value| {
        let patch = json!({ "spec": spec }).to_string();
        world.kubectl(&["patch", kind, name, "--type=merge", "-p", &patch]);
    };
    patch("ebs", "prod", json!({ "template": { "labels": null } }));
    let blocked = judged(&world, "prod", "BackupBlocked", "NoBackup").await;
    assert!(conditions::get(&blocked.conditions, "Ready").unwrap().message.contains("absent"));
    assert_eq!(blocked.restorable_until, None);
    patch("eb", &blocked.active.unwrap(), json!({ "cluster": { "authSecretName": null } }));
    back_up(&world, "prod", "1").await;
    assert!(judged(&world, "prod", "Scheduled", "").await.restorable_until.is_some());

    let keys = json!({
        "recipients": ["age1yyf88h80hq6nku8xflcqtm26a494gvm69u56lpfmg629g8fqx5qszlr22p"],
        "identities": { "secretName": "absent", "key": "identity.txt" },
    });
    patch("backupstore", "s3", json!({ "encryption": keys }));
    judged(&world, "prod", "Scheduled", "KeyMissing").await;
    let table = world.kubectl(&["get", "ebs"]);
    assert!(table.contains("RESTORABLE") && table.contains("KeyMissing"), "{table}");
    let series = format!("store_key_missing{{namespace=\"{}\",name=\"s3\"}} 1", world.namespace);
    let look = async || {
        let text = operator.answers("/metrics").await;
        if text.contains(&series) { Ok(()) } else { Err(text) }
    };
    world.poll("the metrics show the missing key", look).await;
}

#[tokio::test]
async fn new_schedule_checks_its_cluster_and_takes_a_backup_only_if_there_is_none() {
    let world = World::ready().await;
    let cluster = plain(Etcd::V3_7);
    let _operator = world.start_operator("a");
    world.store("s3", "new", json!({})).await;
    let correct = backup_of(&cluster.endpoints(), "s3", json!({}));
    let mut typo = correct.clone();
    typo["cluster"] = json!({ "name": "prod", "statefulSet": { "name": "etdc" } });
    world.make::<EtcdBackupSchedule>("prod", schedule(typo, json!({}))).await;
    let refused = judged(&world, "prod", "Settings", "NoBackup").await;
    assert!(conditions::get(&refused.conditions, "Ready").unwrap().message.contains("etdc"));
    assert_eq!(conditions::get(&refused.conditions, "Protected").unwrap().status, "False");
    assert_eq!(refused.active, None, "a backup with the typo would block the corrected ones");

    let fix = json!({ "statefulSet": null, "endpoints": correct["cluster"]["endpoints"] });
    let patch = json!({ "spec": { "template": { "spec": { "cluster": fix } } } }).to_string();
    world.kubectl(&["patch", "ebs", "prod", "--type=merge", "-p", &patch]);
    assert!(judged(&world, "prod", "Scheduled", "").await.last_success_backup.is_some());

    world.make::<EtcdBackupSchedule>("again", schedule(correct, json!({}))).await;
    let again = judged(&world, "again", "Scheduled", "").await;
    assert!(again.active.is_none() && again.restorable_until.is_some(), "{again:?}");
    let dead = backup_of("http://127.0.0.1:1", "s3", json!({}));
    world.make::<EtcdBackupSchedule>("dead", schedule(dead, json!({}))).await;
    judged(&world, "dead", "Cluster", "").await;
    assert_eq!(world.manifests("new").len(), 1);

    world.remove::<EtcdBackupSchedule>("again").await;
    world.s3.delete(&world.manifests("new")[0].replace("manifest.json", "db.zst"));
    let correct = backup_of(&cluster.endpoints(), "s3", json!({}));
    world.make::<EtcdBackupSchedule>("repairs", schedule(correct, json!({}))).await;
    world.wait_for_event("repairs", "Created").await;
}

#[tokio::test]
async fn neither_another_cluster_nor_a_deleted_schedule_deletes_backups() {
    let world = World::ready().await;
    let clusters = [("a", plain(Etcd::V3_7)), ("b", plain(Etcd::V3_7))];
    let _operator = world.start_operator("a");
    for (name, cluster) in &clusters {
        world.store(name, "shared", json!({})).await;
        let template = backup_of(&cluster.endpoints(), name, json!({ "deletionPolicy": "Delete" }));
        let spec = schedule(template, json!({ "retention": { "keepLast": 1 } }));
        world.make::<EtcdBackupSchedule>(name, spec).await;
        // The second schedule finds backups of its name, but none of its cluster.
        let has_backup = |schedule: &EtcdBackupSchedule| {
            schedule.status.as_ref().is_some_and(|status| status.last_success_backup.is_some())
        };
        world.wait_for(name, "backed up", has_backup).await;
    }
    judged(&world, "b", "ClusterNameShared", "ClusterNameShared,RetentionFailing").await;
    judged(&world, "a", "ClusterNameShared", "ClusterNameShared").await;
    back_up(&world, "a", "2").await;
    let shared =
        judged(&world, "a", "ClusterNameShared", "ClusterNameShared,RetentionFailing").await;
    assert_eq!(world.manifests("shared").len(), 3);

    // No garbage collector runs here, so the test deletes the schedule's EtcdBackup.
    world.remove::<EtcdBackupSchedule>("b").await;
    let of_b = |all: &[EtcdBackup]| all.iter().find(|it| it.spec.store_name == "b").cloned();
    world.remove::<EtcdBackup>(&world.wait_for_listed("b's backup", of_b).await.name_any()).await;
    assert_eq!(world.manifests("shared").len(), 3);

    let advice = &conditions::get(&shared.conditions, "ClusterNameShared").unwrap().message;
    world.kubectl(&Vec::from_iter(advice.split_once("kubectl ").unwrap().1.split(' ')));
    judged(&world, "a", "Scheduled", "").await;
    let left = world.manifests("shared");
    assert_eq!(left.len(), 2, "its own last backup, and that of the deleted schedule: {left:?}");
    assert!(left[1].contains(&shared.last_success_backup.unwrap()), "{left:?}");
}

#[tokio::test]
async fn new_schedule_repeats_its_checks_only_after_a_change() {
    let world = World::ready().await;
    let mut cluster = plain(Etcd::V3_7);
    let _operator = world.start_operator("a");
    world.store("s3", "remembered", json!({})).await;
    let spec = schedule(backup_of(&cluster.endpoints(), "s3", json!({})), json!({}));
    for name in ["first", "again"] {
        world.make::<EtcdBackupSchedule>(name, spec.clone()).await;
        judged(&world, name, "Scheduled", "").await;
    }
    // The reconciliation that corrects the status would notice this if it connected.
    cluster.stop(0);
    let status = json!({ "status": { "attention": "Outdated" } });
    patch_status::<EtcdBackupSchedule>(&world, "again", &status).await;
    judged(&world, "again", "Scheduled", "").await;

    world.kubectl(&[
        "patch",
        "ebs",
        "again",
        "--type=merge",
        "-p",
        r#"{"spec":{"jitterSeconds":1}}"#,
    ]);
    judged(&world, "again", "Cluster", "").await;
}
