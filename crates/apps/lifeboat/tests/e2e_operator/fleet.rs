//! Many clusters: the cluster-scoped kinds, several operators, and what a cluster costs.

use crate::e2e_operator::{
    history::record_value,
    pods::{etcd_set, job},
    restores::{IDENTITY, address_set, carry_out, name_members},
    schedules::schedule,
    world::{HOME, World, backup_of, find_in_manual, is_ready, plain},
};
use kube::ResourceExt;
use operator::{
    api::{BackupPhase, BackupStore, EtcdBackup, EtcdBackupSchedule, EtcdRestore},
    conditions,
};
use serde_json::{Value, json};
use testbed::{Cluster, Etcd, Fault, FaultProxy, Port, Run, Tool};

/// Applies the manual's objects, for the test's store and etcd.
async fn set_up_fleet(world: &mut World, cluster: &Cluster) {
    HOME.clone_into(&mut world.namespace);
    world.store_secret().await;
    world.secret("backup-identity", [("identity.txt", IDENTITY)]).await;
    let mut store = find_in_manual("fleet.md", "fleet");
    store["spec"]["url"] = json!(world.s3.url("fleet").split('?').next());
    store["spec"]["options"]["endpoint"] = json!(world.s3.endpoint());
    store["spec"]["options"]["region"] = json!("us-east-1");
    store["spec"]["credentials"] = json!({ "secretName": "s3" });
    world.apply(&store);

    let mut schedule = find_in_manual("fleet.md", "hourly");
    schedule["spec"]["schedule"] = json!(testbed::distant_schedule());
    schedule["spec"]["history"]["segmentAge"] = json!("1s");
    let port = &address_set(cluster)["port"];
    schedule["spec"]["template"]["spec"]["cluster"] = json!({ "statefulSet": { "port": port } });
    world.apply(&schedule);
}

async fn wait_for_refusal(world: &World, name: &str, text: &str) {
    let is_refused = |store: &BackupStore| {
        let ready =
            store.status.as_ref().and_then(|status| conditions::get(&status.conditions, "Ready"));
        ready.is_some_and(|ready| ready.reason == "NotAllowed" && ready.message.contains(text))
    };
    world.wait_for(name, text, is_refused).await;
}

#[tokio::test]
async fn label_protects_a_cluster_whose_tenant_gets_no_key_and_reaches_no_other_cluster() {
    let mut world = World::ready_alone().await;
    let mut cluster = plain(Etcd::V3_6);
    set_up_fleet(&mut world, &cluster).await;
    for namespace in ["tenant", "stranger"] {
        world.make_namespace(namespace).await;
    }
    "tenant".clone_into(&mut world.namespace);
    let port = Port::take();
    let listen = format!("127.0.0.1:{}", port.number);
    let flags = ["--namespace", "stranger", "--image", "lifeboat:1", "--listen", &listen];
    let operator = world.start_operator_knowing(&["etcd-0.peers.tenant.svc".to_owned()], &flags);
    world.kubectl(&["label", "namespace/tenant", "example.com/tenant=true"]);
    etcd_set(&world).await;
    world.kubectl(&["label", "-n", "tenant", "statefulset/etcd", "example.com/backup=hourly"]);
    world.kubectl(&["wait", "cebs/hourly", "--for=jsonpath={.status.healthy}=1", "--timeout=240s"]);
    assert_eq!(world.manifests("fleet/tenant/tenant.etcd").len(), 1);

    let wanted = record_value(&cluster, &operator, "wanted").await;
    record_value(&cluster, &operator, "mistake").await;
    let restore = json!({
        "scheduleName": "hourly-etcd",
        "source": { "store": { "at": format!("revision:{wanted}") } },
        "target": name_members(&cluster),
        "confirm": "etcd",
    });
    world.make::<EtcdRestore>("back", restore).await;
    let pod = json!(job(&world, "probe").await.spec).to_string();
    assert!(!pod.contains("backup-identity") && !pod.contains(world.s3.endpoint()), "{pod}");
    carry_out(&world, &mut cluster, "back").await;
    assert_eq!(cluster.etcdctl(["get", "key"]).stdout, "key\nwanted\n");
    let secrets = world.kubectl(&["get", "secrets", "-n", "tenant", "-o", "name"]);
    assert!(secrets.lines().all(|name| name.starts_with("secret/lifeboat-restore-")), "{secrets}");

    let list = ["list", "--repo", "k8s://tenant/fleet"];
    let mut list = Tool::new(env!("CARGO_BIN_EXE_lifeboat")).command(list);
    assert!(
        Run::of(list.env("KUBECONFIG", world.kubeconfig())).ok().stdout.contains("tenant.etcd")
    );

    let genuine: BackupStore = world.all().get("fleet").await.unwrap();
    let forge = |namespace: &str, name: &str| -> Value {
        let owners = genuine.owner_references();
        json!({
            "apiVersion": "lifeboat.dev/v1alpha1", "kind": "BackupStore", "spec": genuine.spec,
            "metadata": { "namespace": namespace, "name": name, "ownerReferences": owners },
        })
    };
    // The operator deletes a forgery that names its parent correctly.
    let mut forged = forge("stranger", "fleet");
    forged["metadata"]["ownerReferences"][0]["name"] = json!("other");
    world.apply(&forged);
    "stranger".clone_into(&mut world.namespace);
    wait_for_refusal(&world, "fleet", "is open to namespace \"stranger\"").await;
    world.kubectl(&["label", "namespace/stranger", "example.com/tenant=true"]);
    wait_for_refusal(&world, "fleet", "differs from ClusterBackupStore").await;

    "tenant".clone_into(&mut world.namespace);
    world.kubectl(&["label", "-n", "tenant", "statefulset/etcd", "example.com/backup-"]);
    world.wait_until_gone::<EtcdBackupSchedule>("hourly-etcd").await;
    assert!(!world.manifests("fleet/tenant/tenant.etcd").is_empty());
}

#[tokio::test]
async fn operators_divide_the_objects_by_label() {
    let world = World::ready().await;
    let cluster = plain(Etcd::V3_6);
    let mut invalid = world.start_operator_with("invalid", &["--selector", "shard in a"]);
    assert!(!invalid.end().await.success());
    assert!(invalid.log().contains("--selector is invalid"), "{}", invalid.log());

    let operator = world.start_operator_with("a", &["--selector", "shard=a"]);
    for name in ["other", "own"] {
        world.store(name, name, json!({})).await;
        let template = backup_of(&cluster.endpoints(), name, json!({}));
        world.make::<EtcdBackupSchedule>(name, schedule(template, json!({}))).await;
    }
    world.kubectl(&["label", "bst/own", "ebs/own", "shard=a"]);
    world.wait_for_schedule("own", "Protected", "True").await;
    let other: EtcdBackupSchedule = world.all().get("other").await.unwrap();
    assert!(other.status.is_none());
    world.kubectl(&["label", "bst/own", "ebs/own", "shard-"]);
    world.wait_for_schedule("own", "Protected", "NoOperator").await;
    operator.kill();

    let _rest = world.start_operator_with("rest", &["--selector", "!shard"]);
    for name in ["other", "own"] {
        world.wait_for_schedule(name, "Protected", "True").await;
    }
    assert_eq!((world.manifests("own").len(), world.manifests("other").len()), (1, 1));
}

#[tokio::test]
async fn store_check_reads_no_other_cluster_and_an_unchanged_secret_is_not_read_again() {
    let world = World::ready_alone().await;
    let cluster = plain(Etcd::V3_6);
    let _operator = world.start_operator("a");
    world.store("s3", "costs", json!({})).await;
    let back_up = async |name: &str| {
        world.make::<EtcdBackup>(name, backup_of(&cluster.endpoints(), "s3", json!({}))).await;
        world.wait_for_phase(name, BackupPhase::Succeeded).await;
    };
    let count_secret_reads = || {
        let metrics = world.kubectl(&["get", "--raw", "/metrics"]);
        let parts = ["apiserver_request_total{", "resource=\"secrets\"", "verb=\"GET\""];
        let reads = metrics.lines().filter(|line| parts.iter().all(|part| line.contains(part)));
        reads.map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum::<u64>()
    };
    back_up("first").await;
    let reads = count_secret_reads();
    back_up("second").await;
    assert_eq!((reads > 0, count_secret_reads()), (true, reads));

    // A Secret that was missing is read once it exists.
    let proxy = FaultProxy::before(world.s3.endpoint(), |_| Fault::Pass);
    let options = json!({ "endpoint": proxy.url(), "region": "us-east-1" });
    let more = json!({ "options": options, "credentials": { "secretName": "late" } });
    world.store("neighbour", "costs", more).await;
    world.wait_for("neighbour", "checked", |store: &BackupStore| store.status.is_some()).await;
    let secret = world.kubectl(&["get", "secret/s3", "-o", "jsonpath={.data}"]);
    let data: Value = serde_json::from_str(&secret).unwrap();
    world.apply(
        &json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "late" }, "data": data }),
    );
    world.kubectl(&[
        "patch",
        "bst/neighbour",
        "--type=merge",
        "-p",
        r#"{"spec": {"options": {"retries": "1"}}}"#,
    ]);
    world.wait_for("neighbour", "ready", is_ready).await;
    let requests = proxy.seen();
    assert!(requests.iter().all(|(request, _)| !request.target.contains("prod")), "{requests:?}");
}
