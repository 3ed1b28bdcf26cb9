//! Restores after everything in Kubernetes was lost, and only the store remains.

use crate::e2e_operator::{
    history::{change_schedule, record_value},
    pods::{etcd_set, job, remove_pod_of_set, wait_until_scaled},
    repeats::{run_id, run_step},
    restores::{IDENTITY, carry_out, name_members},
    schedules::schedule,
    targets::{patch, wait_until_told},
    world::{Operator, World, backup_of, find_in_manual, plain},
};
use operator::api::{EtcdBackupSchedule, EtcdRestore};
use serde_json::{Value, json};
use testbed::{Cluster, Etcd};

/// Creates what a user keeps in Git, and an operator.
async fn install(world: &World, cluster: &Cluster) -> Operator {
    world.secret("key", [("key.txt", IDENTITY)]).await;
    let encryption = json!({ "identities": { "secretName": "key", "key": "key.txt" } });
    world.store("s3", "disaster", json!({ "encryption": encryption })).await;
    etcd_set(world).await;
    let template = backup_of(&cluster.endpoints(), "s3", json!({}));
    let history = json!({ "history": { "segmentAge": "1s" } });
    world.make::<EtcdBackupSchedule>("prod", schedule(template, history)).await;
    world.start_operator_with("a", &["--image", "lifeboat:1", "--listen", "127.0.0.1:0"])
}

/// Deletes the namespace, the operator and etcd's data, and returns a new world with the same store.
async fn lose_everything(mut old: World, operator: Operator, cluster: &mut Cluster) -> World {
    operator.kill();
    if old.kube.shared().is_some() {
        old.kubectl(&["delete", "namespace", &old.namespace, "--wait=false"]);
    }
    cluster.stop(0);
    std::fs::remove_dir_all(cluster.members()[0].data_dir()).unwrap();
    cluster.start(0);
    let mut new = World::ready().await;
    std::mem::swap(&mut new.s3, &mut old.s3);
    new
}

fn find_manuals_restore(world: &World, cluster: &Cluster) -> Value {
    let mut restore = find_in_manual("restores.md", "recover");
    restore["metadata"]["namespace"] = json!(world.namespace);
    restore["spec"]["target"] = name_members(cluster);
    restore["spec"]["target"]["statefulSet"]["name"] = json!("etcd");
    restore
}

#[tokio::test]
async fn manuals_disaster_recovery_finds_every_stored_write() {
    let world = World::ready().await;
    let mut cluster = plain(Etcd::V3_6);
    cluster.write_sample();
    let operator = install(&world, &cluster).await;
    world.wait_for_schedule("prod", "Recording", "Current").await;
    for order in 0..25 {
        cluster.put(&format!("/orders/{order}"), "paid");
    }
    let last = record_value(&cluster, &operator, "last").await;
    let read_all = |cluster: &Cluster| cluster.etcdctl(["get", "--prefix", ""]).stdout;
    let written = read_all(&cluster);
    let base = world.manifests("disaster")[0].rsplit('/').nth(1).unwrap().to_owned();

    let world = lose_everything(world, operator, &mut cluster).await;
    let _operator = install(&world, &cluster).await;
    world.wait_for_schedule("prod", "RevisionFallen", "True").await;

    // The last backup is not the last point. Conditions print its name without the zeros.
    let base = base.trim_start_matches('0');
    let mut by_name = find_manuals_restore(&world, &cluster)["spec"].take();
    by_name["source"]["store"]["at"] = json!(base);
    by_name["confirm"] = Value::Null;
    world.make::<EtcdRestore>("by-name", by_name).await;
    wait_until_told(&world, "by-name", &format!("history continues to revision {last}")).await;
    let at = format!("{base}@{}", last.0 - 1);
    patch(&world, "by-name", json!({ "source": { "store": { "at": at } } })).await;
    let is_selected = |restore: &EtcdRestore| {
        restore.status.as_ref().unwrap().revision.is_some_and(|revision| revision.0 == last.0 - 1)
    };
    world.wait_for("by-name", "at that point", is_selected).await;
    world.remove::<EtcdRestore>("by-name").await;

    world.apply(&find_manuals_restore(&world, &cluster));
    let restored = carry_out(&world, &mut cluster, "recover").await;
    assert_eq!(restored.status.unwrap().revision, Some(last));
    assert_eq!(read_all(&cluster), written);
    world.wait_for_schedule("prod", "Protected", "True").await;
}

#[tokio::test]
async fn second_disaster_is_recovered_like_the_first() {
    let mut world = World::ready().await;
    let mut cluster = plain(Etcd::V3_6);
    cluster.write_sample();
    let mut operator = install(&world, &cluster).await;
    for disaster in ["first", "second"] {
        world.wait_for_schedule("prod", "Protected", "True").await;
        world.wait_for_schedule("prod", "Recording", "Current").await;
        record_value(&cluster, &operator, disaster).await;

        world = lose_everything(world, operator, &mut cluster).await;
        operator = install(&world, &cluster).await;
        world.wait_for_schedule("prod", "RevisionFallen", "True").await;
        let mut restore = find_manuals_restore(&world, &cluster);
        restore["metadata"]["name"] = json!(disaster);
        world.apply(&restore);
        carry_out(&world, &mut cluster, disaster).await;
        assert_eq!(cluster.etcdctl(["get", "key"]).stdout, format!("key\n{disaster}\n"));
    }
    world.wait_for_schedule("prod", "Protected", "True").await;
}

#[tokio::test]
async fn latest_does_not_replace_a_stopped_member_that_has_unstored_writes() {
    let world = World::ready().await;
    let mut cluster = plain(Etcd::V3_6);
    let operator = install(&world, &cluster).await;
    world.wait_for_schedule("prod", "Recording", "Current").await;
    let stored = record_value(&cluster, &operator, "stored").await;
    change_schedule(&world, json!({ "suspend": true }), "Suspended").await;
    operator.kill();
    cluster.put("key", "only in the volume");
    cluster.stop(0);

    let _operator = world.start_operator_with("b", &["--image", "lifeboat:1"]);
    world.apply(&find_manuals_restore(&world, &cluster));
    let id = run_id(&world.all().get("recover").await.unwrap());
    run_step(&world, &cluster, &id, "probe").await;
    wait_until_scaled(&world, 0).await;
    remove_pod_of_set(&world).await;
    run_step(&world, &cluster, &id, "build").await;
    let text = format!("up to revision {}, but history ends at revision {stored}", stored.0 + 1);
    let has_failed = |restore: &EtcdRestore| json!(restore.status).to_string().contains(&text);
    world.wait_for("recover", "refused", has_failed).await;
    cluster.start(0);
    assert_eq!(cluster.etcdctl(["get", "key"]).stdout, "key\nonly in the volume\n");
}

#[tokio::test]
async fn schedule_is_not_protected_once_its_key_is_replaced() {
    let world = World::ready().await;
    let cluster = plain(Etcd::V3_6);
    let _operator = install(&world, &cluster).await;
    world.wait_for_schedule("prod", "Protected", "True").await;

    let (_, other) = codec::Identities::generate();
    let patch = json!({ "stringData": { "key.txt": *other } });
    world.kubectl(&["patch", "secret/key", "-p", &patch.to_string()]);
    world.wait_for_schedule("prod", "Protected", "KeyMissing").await;
}

#[tokio::test]
async fn restore_from_git_needs_a_new_confirmation_even_if_it_never_passed_its_check() {
    let world = World::ready().await;
    let mut cluster = plain(Etcd::V3_6);
    cluster.put("key", "old");
    let _operator = install(&world, &cluster).await;
    world.wait_for_schedule("prod", "Recording", "Current").await;
    let mut from_git = find_manuals_restore(&world, &cluster);
    from_git["metadata"]["labels"] = json!({ "kustomize.toolkit.fluxcd.io/name": "apps" });
    world.apply(&from_git);
    job(&world, "probe").await;
    world.remove::<EtcdRestore>("recover").await;

    world.apply(&from_git);
    let copy = wait_until_told(&world, "recover", "AlreadyRestored").await;
    let confirmation = format!("etcd@{}", run_id(&copy));
    wait_until_told(&world, "recover", &format!("set spec.confirm to {confirmation:?}")).await;
    patch(&world, "recover", json!({ "confirm": confirmation })).await;
    carry_out(&world, &mut cluster, "recover").await;
}
