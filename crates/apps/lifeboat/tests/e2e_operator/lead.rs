//! Operators that begin, end, and wait for each other.

use crate::e2e_operator::{
    history::record_value,
    schedules::schedule,
    world::{DEPLOY, World, backup_of, plain},
};
use k8s_openapi::api::coordination::v1::Lease;
use kube::{Api, api::PostParams};
use operator::api::{BackupPhase, EtcdBackup, EtcdBackupSchedule};
use serde_json::json;
use std::{collections::HashSet, sync::atomic::Ordering};
use testbed::Etcd;

#[tokio::test]
#[ignore = "exhaustive: runs in ./test release"]
async fn without_its_kinds_the_operator_says_what_to_apply() {
    let world = World::new().await;
    let mut operator = world.start_operator("a");
    assert!(!operator.end().await.success());
    let log = operator.log();
    assert!(log.contains("is not installed") && log.contains("lifeboat crds"), "{log}");
}

#[tokio::test]
#[ignore = "exhaustive: runs in ./test release"]
async fn an_operator_that_may_not_watch_is_not_ready_and_says_once_which_right_it_lacks() {
    let world = World::new().await;
    world.install_kinds().await;
    let operator = world.start_operator_with("a", &["--listen", "127.0.0.1:0"]);
    let lacks = "cannot list resource \\\"etcdbackups\\\"";
    operator.wait_for_log(lacks).await;
    let ready = operator.answers("/readyz").await;
    assert!(ready.starts_with("HTTP/1.1 503") && ready.contains("cannot list resource"), "{ready}");
    operator.wait_for_log("grant that permission to the operator's ServiceAccount").await;
    // So that each was told of twice, if it was not told once.
    let look = async || {
        let metrics = operator.answers("/metrics").await;
        let failed = "lifeboat_operator_watch_failures_total{kind=\"EtcdBackup\"} ";
        let times = metrics.lines().find_map(|line| line.strip_prefix(failed)?.parse::<u64>().ok());
        times.filter(|times| *times >= 2).ok_or(metrics)
    };
    world.poll("a watch failed twice", look).await;
    let log = operator.log();
    let told: Vec<_> = log.lines().filter(|line| line.contains("forbidden")).collect();
    let causes: HashSet<_> = told
        .iter()
        .filter_map(|line| line.split_once("\"error\":"))
        .map(|(_, rest)| rest)
        .collect();
    assert_eq!(told.len(), causes.len(), "{log}");
    assert!(!log.contains("ListMeta"), "no dump of a Rust structure: {log}");
}

#[tokio::test]
async fn of_two_operators_one_works_and_the_other_takes_over_when_it_stops() {
    let world = World::ready().await;
    let first = world.start_elected_operator("first", &[]).await;
    first.wait_for_log("\"message\":\"leading\"").await;
    let second = world.start_elected_operator("second", &[]).await;
    second.wait_for_log("another operator is the leader").await;
    assert!(!second.log().contains("leading\""), "{}", second.log());
    assert!(first.stop().await.success());
    second.wait_for_log("\"message\":\"leading\"").await;

    let cluster = plain(Etcd::V3_6);
    cluster.put("a", "b");
    world.store("s3", "lead", json!({})).await;
    world.make::<EtcdBackup>("one", backup_of(&cluster.endpoints(), "s3", json!({}))).await;
    world.wait_for_phase("one", BackupPhase::Succeeded).await;
    assert!(second.stop().await.success());
}

#[tokio::test]
async fn leader_records_history_while_the_api_server_is_away_and_then_continues() {
    let mut world = World::ready_alone().await;
    let cluster = plain(Etcd::V3_6);
    world.store("s3", "api-outage", json!({})).await;
    let leader = world.start_elected_operator("leader", &["--listen", "127.0.0.1:0"]).await;
    let template = backup_of(&cluster.endpoints(), "s3", json!({}));
    let history = json!({ "history": { "segmentAge": "1s" } });
    world.make::<EtcdBackupSchedule>("prod", schedule(template.clone(), history)).await;
    world.wait_for_schedule("prod", "Recording", "Current").await;

    world.kube.halt();
    leader.wait_for_log("pausing until the Lease is renewed").await;
    record_value(&cluster, &leader, "during the outage").await;
    world.kube.resume();
    world.wait_until_served("etcdbackups.lifeboat.dev").await;
    world.make::<EtcdBackup>("after", template).await;
    world.wait_for_phase("after", BackupPhase::Succeeded).await;
    assert!(leader.stop().await.success());
}

#[tokio::test]
async fn a_standby_outlasts_a_temporary_refusal() {
    let world = World::ready().await;
    let home = world.lease_namespace();
    let lease = json!({
        "metadata": { "name": "lifeboat-operator" },
        "spec": { "holderIdentity": "other", "leaseDurationSeconds": 3600 },
    });
    let lease: Lease = serde_json::from_value(lease).unwrap();
    let leases = Api::namespaced(world.client.clone(), home);
    leases.create(&PostParams::default(), &lease).await.unwrap();
    let standby = world.start_elected_operator("standby", &[]).await;
    standby.wait_for_log("another operator is the leader").await;

    // An API server that has just started refuses in the same way.
    let rights = format!("{DEPLOY}/base/role-lease.yaml");
    world.kubectl(&["delete", "-n", home, "-f", &rights]);
    standby.wait_for_log("forbidden").await;
    world.kubectl(&["delete", "-n", home, "lease/lifeboat-operator"]);
    world.kubectl(&["create", "-n", home, "-f", &rights]);
    standby.wait_for_log("\"message\":\"leading\"").await;
}

#[tokio::test]
async fn a_backup_whose_operator_is_killed_is_made_by_the_next_and_once() {
    let world = World::ready().await;
    let cluster = plain(Etcd::V3_7);
    cluster.write_sample();
    let (proxy, over) = world.make_stalled_store("slow", "kill").await;
    let first = world.start_elected_operator("first", &[]).await;
    world.make::<EtcdBackup>("one", backup_of(&cluster.endpoints(), "slow", json!({}))).await;
    world.wait_for_phase("one", BackupPhase::Running).await;
    world.wait_until_stalled(&proxy).await;
    first.kill();

    over.store(true, Ordering::Release);
    let second = world.start_elected_operator("second", &[]).await;
    let one = world.wait_for_phase("one", BackupPhase::Succeeded).await;
    assert!(one.status.unwrap().attempts >= Some(2), "the attempt that was cut counts");
    let listed = world.s3.list("kill/prod/snapshots/");
    assert_eq!(listed.iter().filter(|path| path.contains("/db.zst")).count(), 1, "{listed:?}");
    assert!(second.stop().await.success());
}

#[tokio::test]
async fn an_operator_that_stops_hands_a_backup_over_without_counting_it() {
    let world = World::ready().await;
    let cluster = plain(Etcd::V3_4);
    cluster.write_sample();
    let (proxy, _) = world.make_stalled_store("slow", "stop").await;
    let first = world.start_elected_operator("first", &["--stop-grace", "0"]).await;
    world.make::<EtcdBackup>("one", backup_of(&cluster.endpoints(), "slow", json!({}))).await;
    world.wait_for_phase("one", BackupPhase::Running).await;
    world.wait_until_stalled(&proxy).await;
    assert!(first.stop().await.success());
    let status = world.wait_for_phase("one", BackupPhase::Pending).await.status.unwrap();
    assert_eq!(status.attempts, Some(0));
    assert!(
        world
            .manifests("stop")
            .iter()
            .all(|path| { String::from_utf8(world.s3.get(path)).unwrap().contains("abandoned") })
    );
}
