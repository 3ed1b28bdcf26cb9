//! A StatefulSet that is scaled to zero.

use crate::e2e_operator::{
    history::record_value,
    pods::{etcd_set, make_pod_of_set, patch_status, remove_pod_of_set},
    restores::address_set,
    schedules::schedule,
    world::{World, plain},
};
use k8s_openapi::api::apps::v1::StatefulSet;
use operator::api::EtcdBackupSchedule;
use serde_json::json;
use testbed::Etcd;

#[tokio::test]
async fn cluster_with_everything_stored_sleeps_without_an_alarm_until_it_has_run_unseen() {
    let world = World::ready().await;
    let mut cluster = plain(Etcd::V3_6);
    world.store("s3", "hibernation", json!({})).await;
    etcd_set(&world).await;
    let host = format!("etcd-0.peers.{}.svc", world.namespace);
    let hosts = [host];
    let operator = world.start_operator_knowing(&hosts, &["--listen", "127.0.0.1:0"]);
    let members = address_set(&cluster);
    let template =
        json!({ "storeName": "s3", "cluster": { "name": "prod", "statefulSet": members } });
    let history = json!({ "history": { "segmentAge": "1s" } });
    world.make::<EtcdBackupSchedule>("prod", schedule(template, history)).await;
    world.wait_for_schedule("prod", "Recording", "Current").await;
    record_value(&cluster, &operator, "in the evening").await;

    world.kubectl(&["scale", "statefulset/etcd", "--replicas=0"]);
    remove_pod_of_set(&world).await;
    cluster.stop(0);
    world.wait_for_schedule("prod", "Hibernating", "Stored").await;
    world.wait_for_schedule("prod", "Recording", "Hibernating").await;
    world.wait_for_schedule("prod", "Protected", "True").await;
    world.wait_for_schedule("prod", "Ready", "True").await;
    let is_exported = async || {
        let metrics = operator.answers("/metrics").await;
        let mut series =
            metrics.lines().filter(|line| line.starts_with("lifeboat_schedule_hibernating{"));
        series.any(|line| line.ends_with(" 1")).then_some(()).ok_or_else(String::new)
    };
    world.poll("the alert rules can see it", is_exported).await;

    world.kubectl(&["scale", "statefulset/etcd", "--replicas=1"]);
    cluster.start(0);
    make_pod_of_set(&world).await;
    let ready = json!({ "status": { "readyReplicas": 1 } });
    patch_status::<StatefulSet>(&world, "etcd", &ready).await;
    record_value(&cluster, &operator, "in the morning").await;
    world.wait_for_schedule("prod", "Recording", "Current").await;

    world.kubectl(&["scale", "statefulset/etcd", "--replicas=0"]);
    patch_status::<StatefulSet>(&world, "etcd", &json!({ "status": { "readyReplicas": 0 } })).await;
    remove_pod_of_set(&world).await;
    cluster.stop(0);
    world.wait_for_schedule("prod", "Hibernating", "Stored").await;
    // It runs once more, while no operator does.
    operator.kill();
    world.kubectl(&["scale", "statefulset/etcd", "--replicas=1"]);
    world.kubectl(&["scale", "statefulset/etcd", "--replicas=0"]);
    let _operator = world.start_operator_knowing(&hosts, &[]);
    world.wait_for_schedule("prod", "Hibernating", "Unstored").await;
    let verdict = world.wait_for_schedule("prod", "Protected", "False").await;
    assert!(verdict.contains("history may lack its last writes"), "{verdict}");
}
