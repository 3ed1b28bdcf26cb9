//! A schedule compares its running cluster with the store, and `status` repeats its verdict.

use crate::e2e_operator::{
    schedules::schedule,
    world::{World, backup_of, plain},
};
use operator::{api::EtcdBackupSchedule, conditions};
use serde_json::json;
use testbed::{Cluster, Etcd, Identity, Run, Security, Tool, until};

async fn wait_for_verdict(world: &World, reason: &str, backups: usize) {
    let has_reason = |it: &EtcdBackupSchedule| {
        let conditions = it.status.as_ref().map_or(&[][..], |status| &status.conditions);
        conditions::get(conditions, "Protected").is_some_and(|found| found.reason == reason)
            && world.manifests("s3").len() == backups
    };
    world.wait_for("prod", reason, has_reason).await;
}

async fn protect(world: &World, cluster: &Cluster) {
    cluster.put("key", "value");
    world.store("s3", "s3", json!({})).await;
    let backup = backup_of(&cluster.endpoints(), "s3", json!({}));
    world.make::<EtcdBackupSchedule>("prod", schedule(backup, json!({}))).await;
    wait_for_verdict(world, "NoFindings", 1).await;
}

fn run_on_store(world: &World, words: &[&str]) -> Run {
    let mut command = Tool::new(env!("CARGO_BIN_EXE_lifeboat")).command(words);
    Run::of(command.args(["--repo", &world.s3.url("s3")]).envs(world.s3.env(Identity::Admin)))
}

#[tokio::test]
async fn split_shows_in_the_condition_and_in_status() {
    let world = World::ready().await;
    let mut cluster = Cluster::builder(Etcd::V3_5).members(3).security(Security::Plain).start();
    let _operator = world.start_operator("a");
    protect(&world, &cluster).await;
    run_on_store(&world, &["status"]).ok();

    cluster.stop(2);
    cluster.force_new_cluster_apart(2);
    wait_for_verdict(&world, "ClusterSplit", 1).await;
    let printed = run_on_store(&world, &["status"]).code_is(1).stdout;
    let writer = "belong to different clusters (reported by EtcdBackupSchedule ";
    assert!(printed.contains("cluster_split") && printed.contains(writer), "{printed}");

    cluster.stop(2);
    wait_for_verdict(&world, "NoFindings", 1).await;
    let is_protected = || run_on_store(&world, &["status"]).code.filter(|code| *code == 0);
    until("the end of the split", is_protected, || world.logs());
}

#[tokio::test]
async fn restored_cluster_is_backed_up_without_waiting_for_the_schedule() {
    let world = World::ready().await;
    let mut cluster = plain(Etcd::V3_6);
    let _operator = world.start_operator("a");
    protect(&world, &cluster).await;

    cluster.stop_all();
    let data = cluster.set_data_aside().join(cluster.members()[0].name());
    run_on_store(&world, &["restore", "--data-dir", data.to_str().unwrap()]).ok();
    cluster.start_all();
    wait_for_verdict(&world, "NoFindings", 2).await;
}
