//! What a schedule reports about a recovery, and objects that come back without their status.

use crate::e2e_operator::{
    pods::etcd_set,
    schedules::{run_now, schedule},
    targets::wait_until_told,
    world::{World, backup_of, plain},
};
use kube::{
    ResourceExt,
    api::{Patch, PatchParams, PostParams},
};
use operator::{
    api::{BackupPhase, EtcdBackup, EtcdBackupSchedule, EtcdRestore},
    conditions,
};
use serde_json::{Value, json};
use testbed::{Etcd, Run, Tool, until};

/// Waits until the condition has that status, and returns its message.
pub(crate) async fn wait_for_condition(world: &World, kind: &str, is: &str) -> String {
    let find = |schedule: &EtcdBackupSchedule| {
        let found = conditions::get(&schedule.status.as_ref()?.conditions, kind)?;
        let has_backup = schedule.status.as_ref()?.last_success_backup.is_some();
        (has_backup && found.status == is && found.reason != "NoBackup")
            .then(|| found.message.clone())
    };
    find(&world.wait_for("yearly", kind, |it| find(it).is_some()).await).unwrap()
}

async fn patch_schedule(world: &World, patch: Value) {
    let all = world.all::<EtcdBackupSchedule>();
    all.patch("yearly", &PatchParams::default(), &Patch::Merge(patch)).await.unwrap();
}

#[tokio::test]
async fn schedule_needs_the_encryption_key_or_a_declaration_and_reports_a_loss() {
    let world = World::ready().await;
    let mut cluster = plain(Etcd::V3_6);
    cluster.write_sample();
    cluster.put("/registry/secrets/a/b", "k8s:enc:aescbc:v1:key1:0123456789abcdef0123456789abcdef");
    let _operator = world.start_operator("a");
    world.store("s3", "needs", json!({})).await;
    let template = backup_of(&cluster.endpoints(), "s3", json!({}));
    world.make::<EtcdBackupSchedule>("yearly", schedule(template, json!({}))).await;
    run_now(&world, "yearly", "1").await;
    let message = wait_for_condition(&world, "Protected", "False").await;
    assert!(message.contains("aescbc:key1") && message.contains("keysKeptElsewhere"), "{message}");
    patch_schedule(&world, json!({ "spec": { "keysKeptElsewhere": true } })).await;
    wait_for_condition(&world, "Protected", "True").await;

    cluster.stop(0);
    std::fs::remove_dir_all(cluster.members()[0].data_dir()).unwrap();
    cluster.start(0);
    run_now(&world, "yearly", "2").await;
    let message = wait_for_condition(&world, "RevisionFallen", "True").await;
    let protection = wait_for_condition(&world, "Protected", "False").await;
    assert!(protection.contains("the RevisionFallen condition shows"), "{protection}");
    let (_, command) = message.split_once("confirm it: kubectl ").unwrap();
    world.kubectl(&Vec::from_iter(command.split(' ')));
    wait_for_condition(&world, "RevisionFallen", "False").await;
    wait_for_condition(&world, "Protected", "True").await;
}

#[tokio::test]
async fn copy_of_a_finished_backup_does_not_run_again() {
    let world = World::ready().await;
    let cluster = plain(Etcd::V3_6);
    let _operator = world.start_operator("a");
    world.store("s3", "copies", json!({})).await;
    world.make::<EtcdBackup>("once", backup_of(&cluster.endpoints(), "s3", json!({}))).await;
    let has_origin = |it: &EtcdBackup| it.annotations().contains_key("lifeboat.dev/origin");
    let original = world.wait_for("once", "annotated", has_origin).await;
    cluster.put("key", "today");
    let recreate = async |name: &str, phase| {
        let mut copy = EtcdBackup::new(name, original.spec.clone());
        copy.annotations_mut().clone_from(original.annotations());
        world.all::<EtcdBackup>().create(&PostParams::default(), &copy).await.unwrap();
        let status = world.wait_for_phase(name, phase).await.status.unwrap();
        world.remove::<EtcdBackup>(name).await;
        status.backup
    };
    world.remove::<EtcdBackup>("once").await;
    let stored = original.status.clone().unwrap().backup;
    assert_eq!(recreate("once", BackupPhase::Succeeded).await, stored);

    world.s3.delete(&world.manifests("copies")[0]);
    assert_eq!(recreate("once", BackupPhase::Failed).await, None);
    assert_ne!(recreate("another-name", BackupPhase::Succeeded).await, stored);
    assert_eq!(world.manifests("copies").len(), 1);
}

#[tokio::test]
async fn restore_takes_the_line_before_a_loss_only_if_its_target_serves_the_later_one() {
    let world = World::ready().await;
    let mut cluster = plain(Etcd::V3_6);
    let _operator = world.start_operator_with("a", &["--image", "lifeboat:1"]);
    world.store("s3", "outage", json!({})).await;
    etcd_set(&world).await;
    let template = backup_of(&cluster.endpoints(), "s3", json!({}));
    let back_up = async |name| {
        world.make::<EtcdBackup>(name, template.clone()).await;
        world.wait_for_phase(name, BackupPhase::Succeeded).await.status.unwrap().revision
    };
    cluster.write_sample();
    let lost = back_up("before").await;
    cluster.kill_all();
    cluster.set_data_aside();
    cluster.start_all();
    cluster.put("later", "write");
    back_up("after").await;
    let restore_into = |endpoint: &str| {
        json!({
            "source": { "store": { "name": "s3", "cluster": "prod" } },
            "target": { "statefulSet": {
                "name": "etcd",
                "cluster": { "name": "prod", "endpoints": [endpoint] },
                "members": [{ "name": "m1", "peerUrls": [cluster.peer_url(0)] }],
            } },
        })
    };

    world.make::<EtcdRestore>("down", restore_into("http://127.0.0.1:1")).await;
    wait_until_told(&world, "down", "prod has two open timelines").await;
    world.make::<EtcdRestore>("serving", restore_into(&cluster.endpoints())).await;
    let has_point = |restore: &EtcdRestore| {
        restore.status.as_ref().is_some_and(|status| status.revision.is_some())
    };
    let status = world.wait_for("serving", "resolved", has_point).await.status.unwrap();
    assert_eq!(status.revision, lost);
    let warnings = status.history.unwrap().warnings.concat();
    assert!(warnings.contains("the restore discards the data that etcd is serving"), "{warnings}");
}

#[tokio::test]
async fn commands_in_the_report_of_a_mass_deletion_work_as_printed() {
    let world = World::ready().await;
    let cluster = plain(Etcd::V3_6);
    for batch in 0..3 {
        cluster.transact(&Vec::from_iter((0..100).map(|key| format!("put /app/{batch}-{key} v"))));
    }
    let _operator = world.start_operator("a");
    world.store("s3", "deleted", json!({})).await;
    let template = backup_of(&cluster.endpoints(), "s3", json!({}));
    world.make::<EtcdBackupSchedule>("yearly", schedule(template, json!({}))).await;
    wait_for_condition(&world, "Protected", "True").await;
    cluster.etcdctl(["del", "--prefix", "/app/"]);
    run_now(&world, "yearly", "1").await;
    let has_loss = |schedule: &EtcdBackupSchedule| {
        schedule.status.as_ref().unwrap().attention.as_deref() == Some("KeyLoss")
    };
    world.wait_for("yearly", "warning of the deletion", has_loss).await;

    let message = wait_for_condition(&world, "Protected", "True").await;
    let inspect = message.split('`').find_map(|part| part.strip_prefix("lifeboat ")).unwrap();
    let mut inspect = Tool::new(env!("CARGO_BIN_EXE_lifeboat")).command(inspect.split(' '));
    assert!(Run::of(inspect.env("KUBECONFIG", world.kubeconfig())).ok().stdout.contains("/app/"));
    let (_, confirm) = message.split_once("confirm it: kubectl ").unwrap();
    world.kubectl(&Vec::from_iter(confirm.split(' ')));
    world.wait_for("yearly", "confirmed", |schedule| !has_loss(schedule)).await;
}

#[tokio::test]
async fn confirmation_never_names_the_backup_of_a_clone() {
    let world = World::ready().await;
    let mut cluster = plain(Etcd::V3_6);
    cluster.write_sample();
    let _operator = world.start_operator("a");
    world.store("s3", "foreign", json!({})).await;
    let template = backup_of(&cluster.endpoints(), "s3", json!({}));
    world.make::<EtcdBackupSchedule>("yearly", schedule(template.clone(), json!({}))).await;
    wait_for_condition(&world, "Protected", "True").await;

    // Another writer stores other data under the same cluster ID.
    cluster.kill_all();
    let original = cluster.folder().join("data.old.1");
    cluster.set_data_aside();
    cluster.start_all();
    cluster.put("clone", "write");
    world.make::<EtcdBackup>("clone", template).await;
    let foreign = world.wait_for_phase("clone", BackupPhase::Succeeded).await.status.unwrap();
    cluster.kill_all();
    std::fs::rename(original, cluster.set_data_aside()).unwrap();
    cluster.start_all();
    patch_schedule(&world, json!({ "spec": { "keysKeptElsewhere": true } })).await;

    let message = wait_for_condition(&world, "RevisionFallen", "True").await;
    let command = format!("adopt-backups={}", foreign.backup.unwrap());
    assert!(!message.contains(&command), "{message}");
}

#[tokio::test]
async fn time_to_live_does_not_delete_the_last_backup() {
    let world = World::ready().await;
    let cluster = plain(Etcd::V3_6);
    let _operator = world.start_operator("a");
    world.store("s3", "expiry", json!({})).await;
    let brief = json!({ "ttlSecondsAfterFinished": 0, "deletionPolicy": "Delete" });
    let template = backup_of(&cluster.endpoints(), "s3", brief);
    world.make::<EtcdBackup>("first", template.clone()).await;
    world.wait_for_phase("first", BackupPhase::Succeeded).await;
    let events = ["get", "events", "-n", &world.namespace, "-o", "jsonpath={.items[*].reason}"];
    let is_postponed = || world.kubectl(&events).contains("ExpiryPostponed").then_some(());
    until("the postponed expiry", is_postponed, || world.logs());
    assert_eq!(world.manifests("expiry").len(), 1);

    cluster.put("later", "write");
    world.make::<EtcdBackup>("second", template).await;
    let second = world.wait_for_phase("second", BackupPhase::Succeeded).await.status.unwrap();
    // Any change of the object repeats the check.
    world.kubectl(&[
        "annotate",
        "-n",
        &world.namespace,
        "etcdbackups.lifeboat.dev",
        "first",
        "check=now",
    ]);
    world.wait_until_gone::<EtcdBackup>("first").await;
    let left = world.manifests("expiry");
    assert!(left.len() == 1 && left[0].contains(&second.backup.unwrap()), "{left:?}");
}
