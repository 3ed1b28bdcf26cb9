//! Recoveries without a cluster file, from a file of `etcdctl snapshot save`.

use crate::e2e_recover::{Scene, sheet::Site, without_ssh::follow};
use testbed::{Etcd, EtcdOnHosts, Hosts};

#[test]
fn second_restore_of_a_file_raises_the_revision_although_the_data_is_gone() {
    let mut scene = Scene::without_clients(EtcdOnHosts::builder(Etcd::V3_6));
    let mut last_revision = 0;
    // First only the hosts know the earlier run, and then only the machine does.
    for (machine, are_runs_lost) in [("first", false), ("second", false), ("second", true)] {
        scene.state_dir = scene.hosts.folder().join(machine);
        scene.lose_all_members();
        for (index, host) in scene.hosts.iter().enumerate() {
            host.ssh(&format!("rm -rf {}/member*", scene.cluster.data_dir(index)));
            if are_runs_lost {
                host.ssh("rm -r /var/lib/lifeboat/recover");
            }
        }
        scene.run().ok();
        scene.assert_serves_backup();
        let revision = scene.client().revision();
        assert!(revision > last_revision + 500_000_000, "{machine}: {last_revision}, {revision}");
        last_revision = revision;
    }
}

#[test]
fn snapshot_file_restores_all_its_members() {
    let hosts = Hosts::start(3);
    let cluster = EtcdOnHosts::builder(Etcd::V3_4).start(&hosts);
    cluster.client().put("key", "saved");
    let (etcdctl, flags) = (cluster.etcdctl_on_host(), cluster.flags_on_host());
    hosts[0]
        .ssh(&format!("ETCDCTL_API=3 {etcdctl} {flags} snapshot save /old.db && gzip -k /old.db"));
    cluster.client().put("key", "later");
    let site = Site::protect(hosts, "");
    let [first, second, third] = &site.hosts[..] else { panic!() };
    let assert_restored = || {
        for member in 0..3 {
            let read = cluster.client().try_etcdctl_at(member, ["get", "key"]).ok();
            assert_eq!(read.stdout, "key\nsaved\n");
        }
        cluster.client().put("key", "later");
    };

    // The hosts cannot log in to each other yet.
    site.on_all("systemctl stop etcd");
    let failed = first.try_ssh("lifeboat recover run /old.db.gz").code_is(4);
    let recovered = follow(first, &failed, "--discover").stderr_has(&["Resume the backups"]);
    follow(second, &recovered, "recover replace");
    follow(third, &recovered, "recover replace");
    assert_restored();
    site.on_all("lifeboat recover commit");

    site.hosts.allow_ssh_from(first);
    let plan = first.ssh("lifeboat recover plan /old.db");
    assert!(plan.stdout.contains(" on m1, m2, m3"), "{plan}");

    first.ssh("lifeboat backup --from-file /old.db --wait 5m");
    let listed = first.ssh("lifeboat list --json").json();
    let mut manifests = listed["backups"].as_array().unwrap().iter().map(|it| &it["manifest"]);
    let imported = manifests.find(|manifest| manifest["source"]["path"] == "/old.db").unwrap();
    let id = imported["id"].as_str().unwrap();
    first.ssh(&format!("lifeboat recover run --at {id} --allow-healthy --yes"));
    assert_restored();
}
