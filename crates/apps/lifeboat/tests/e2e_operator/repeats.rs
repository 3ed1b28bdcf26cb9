//! Successive restores of one StatefulSet: copies of the object, revisions, and late writes.

use crate::e2e_operator::{
    pods::{etcd_set, job, make_pod_of_set, remove_pod_of_set, run, wait_until_scaled},
    restores::wait_for_phase,
    targets::{ends, patch, wait_until_told},
    world::{World, backup_of, plain},
};
use k8s_openapi::api::{batch::v1::Job, core::v1::Pod};
use kube::ResourceExt;
use operator::api::{BackupPhase, EtcdBackup, EtcdRestore, RestorePhase};
use serde_json::json;
use testbed::{Cluster, Etcd};

pub(crate) fn run_id(restore: &EtcdRestore) -> String {
    restore.uid().unwrap().replace('-', "")[..10].to_owned()
}

/// Runs the Job of a step on the member's data directory, and returns its name.
pub(crate) async fn run_step(world: &World, cluster: &Cluster, id: &str, step: &str) -> String {
    let job = job(world, &format!("{id}-{step}")).await;
    run(world, &job, "/data/etcd", cluster.members()[0].data_dir()).await.ok();
    job.name_any()
}

#[tokio::test]
async fn a_restore_repeats_only_on_request_and_loses_no_revision_or_acknowledged_write() {
    let world = World::ready().await;
    let mut cluster = plain(Etcd::V3_6);
    cluster.put("key", "old");
    world.put_snapshot(&cluster, "plain/etcd.db");
    etcd_set(&world).await;
    let _operator = world.start_operator_with("a", &["--image", "lifeboat:1"]);
    let spec = json!({
        "source": { "url": world.s3.url("plain/etcd.db"), "urlCredentials": { "secretName": "s3" } },
        "target": { "statefulSet": {
            "name": "etcd",
            "cluster": { "name": "prod", "endpoints": [cluster.client_url(0)] },
            "members": [{ "name": cluster.members()[0].name(), "peerUrls": [cluster.peer_url(0)] }],
        } },
        "confirm": "etcd",
    });
    let mut mistyped = spec.clone();
    mistyped["target"]["statefulSet"]["cluster"]["authSecretName"] = json!("mistyped");
    let id = run_id(&world.make("back", mistyped).await);
    run_step(&world, &cluster, &id, "probe").await;
    wait_until_told(&world, "back", "\"mistyped\"").await;
    world.wait_for_event("back", "Settings").await;
    // Nothing has run, so the object can be recreated.
    world.remove::<EtcdRestore>("back").await;

    let id = run_id(&world.make("back", spec.clone()).await);
    run_step(&world, &cluster, &id, "probe").await;
    wait_until_scaled(&world, 0).await;
    cluster.stop(0);
    remove_pod_of_set(&world).await;
    run_step(&world, &cluster, &id, "build").await;
    run_step(&world, &cluster, &id, "swap").await;
    wait_until_scaled(&world, 1).await;
    cluster.start(0);
    cluster.put("key", "acknowledged");
    world.remove::<EtcdRestore>("back").await;
    world.wait_for_event("back", "Failed").await;
    assert!(world.told().await.contains("the restore was not rolled back"));
    let seen = cluster.revision();

    let id = run_id(&world.make("back", spec).await);
    wait_until_told(&world, "back", &format!("set spec.confirm to \"etcd@{id}\"")).await;
    // Now only the volume has the revision that clients have seen, so it is built twice.
    cluster.stop(0);
    patch(&world, "back", json!({ "confirm": format!("etcd@{id}") })).await;
    run_step(&world, &cluster, &id, "probe").await;
    let build = run_step(&world, &cluster, &id, "build").await;
    ends(&world, &build).await;
    world.remove::<Pod>(&build).await;
    world
        .wait_for(&build, "recreated", |job: &Job| job.metadata.deletion_timestamp.is_none())
        .await;
    run_step(&world, &cluster, &id, "build").await;
    run_step(&world, &cluster, &id, "swap").await;
    wait_until_scaled(&world, 1).await;
    cluster.start(0);
    make_pod_of_set(&world).await;
    wait_for_phase(&world, "back", RestorePhase::Succeeded).await;
    assert_eq!(cluster.revision(), seen + 1_000_000_000);
    assert_eq!(cluster.etcdctl(["get", "key"]).stdout, "key\nold\n");
}

#[tokio::test]
async fn the_latest_backup_is_not_restored_unasked_if_etcd_had_restarted_empty() {
    let world = World::ready().await;
    let (full, empty) = (plain(Etcd::V3_6), plain(Etcd::V3_6));
    full.write_sample();
    world.store("s3", "emptied", json!({})).await;
    etcd_set(&world).await;
    let _operator = world.start_operator_with("a", &["--image", "lifeboat:1"]);
    let backups = [&full, &empty].map(|it| backup_of(&it.endpoints(), "s3", json!({})));
    for (name, spec) in ["full", "empty"].into_iter().zip(&backups) {
        world.make::<EtcdBackup>(name, spec.clone()).await;
        world.wait_for_phase(name, BackupPhase::Succeeded).await;
    }
    let cluster = &backups[1]["cluster"];
    let spec = json!({
        "source": { "store": { "name": "s3", "cluster": cluster["name"] } },
        "target": { "statefulSet": { "name": "etcd", "cluster": cluster } },
        "confirm": "etcd",
    });
    world.make::<EtcdRestore>("back", spec).await;
    let waiting = wait_until_told(&world, "back", "two open timelines").await;
    assert_eq!(waiting.status.unwrap().phase, Some(RestorePhase::Checking));
}
