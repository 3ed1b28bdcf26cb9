//! Plain etcd keys.

use testbed::{Cluster, Etcd, Security};

use crate::e2e_undelete_etcd::{Target, skipped};

#[test]
fn missing_keys_are_created_and_existing_ones_are_kept() {
    let (cluster, target) = Target::start(&[]);
    cluster.transact(&(0..300).map(|n| format!("put app/{n:03} v{n}")).collect::<Vec<_>>());
    target.put((0..3_u8).map(|n| (format!("app/large/{n}"), vec![n; 1_400_000])));
    target.put([(&b"app/\xff\x00\x1b[2J"[..], vec![0, 255]), (b"app/empty", Vec::new())]);
    cluster.put("other", "old");
    target.save();
    let mut expected = target.values("app/");
    cluster.etcdctl(["del", "", "--prefix"]);
    cluster.put("app/007", "newer");
    expected.insert(b"app/007".to_vec(), b"newer".to_vec());

    let revision = cluster.revision();
    let plan = target.raw("--prefix app/ --dry-run").code_is(5);
    assert!(plan.stdout.contains("304 to create, 1 differing"), "{}", plan.stdout);
    assert!(plan.stdout.contains("keys (304)") && plan.stdout.lines().count() < 10, "{plan}");
    assert!(!plan.stdout.contains('\x1b'));
    assert_ne!(target.run("undelete --raw --from s.db --prefix app/").code, Some(0));
    target.raw("--prefix app/ --replace").code_is(2);
    assert_eq!(cluster.revision(), revision);

    // The first run stands for one that was interrupted.
    target.raw("--prefix app/1").ok();
    assert_eq!(target.raw("--prefix app/ -w json").code_is(5).json()["result"]["restored"], 204);
    assert!(target.values("") == expected);
    let again = target.raw("--prefix app/").code_is(5);
    assert!(again.stdout.contains("Nothing was changed. Not as before: 1 differing"), "{again}");
}

#[test]
fn lower_server_limits_are_respected_and_another_etcd_is_refused() {
    let (_source, mut target) = Target::start(&[]);
    target.put((0..40_u8).map(|n| (format!("k/{n:02}"), vec![n; 3000])));
    target.put([("k/20-huge", vec![0; 50_000])]);
    target.save();
    let mut expected = target.values("");
    expected.remove(&b"k/20-huge"[..]);

    let (_small, small) = Target::start(&["--max-txn-ops=5", "--max-request-bytes=10000"]);
    target.flags.clone_from(&small.flags);
    target.raw("--prefix k/").code_is(3).stderr_has(&["no member in common", "--endpoints"]);
    assert!(small.values("").is_empty());
    target.raw("--prefix k/ --accept-loss").code_is(5).stderr_has(&[
        "no member in common",
        "k/20-huge",
        "request size",
    ]);
    assert!(small.values("") == expected);
}

#[test]
fn a_key_returns_only_with_its_lease() {
    let (cluster, target) = Target::start(&[]);
    let [alive, revoked] = [cluster.grant_lease(3600), cluster.grant_lease(3600)];
    cluster.etcdctl(["put", "lock/alive", "a", "--lease", &alive]);
    cluster.etcdctl(["put", "lock/revoked", "b", "--lease", &revoked]);
    target.save();
    cluster.etcdctl(["del", "lock/alive"]);
    cluster.etcdctl(["lease", "revoke", &revoked]);

    let run = target
        .raw("--prefix lock/ -w json")
        .ok()
        .stderr_has(&["attached to it again", "has ended"]);
    assert_eq!(Vec::from_iter(skipped(&run)), [("lock/revoked".into(), "lease_gone".into())]);
    assert_eq!(format!("{:016x}", target.get("lock/alive").unwrap().lease), alive);
    target.raw("lock/revoked").code_is(5).stderr_has(&["lease", "inspect get"]);
    assert_eq!(target.get("lock/revoked"), None);

    // Another value is reported, but without a command that would detach the key from its lease.
    cluster.etcdctl(["put", "lock/alive", "c", "--lease", &alive]);
    let plan = target.raw("lock/alive").code_is(5).stdout;
    assert!(plan.contains("1 differing") && !plan.contains("etcdctl"), "{plan}");
}

#[test]
fn tls_and_a_user_with_access_to_one_prefix_work() {
    let cluster = Cluster::builder(Etcd::V3_4).security(Security::Tls).members(1).start();
    let mut target = Target { flags: cluster.connection_flags(), ..Target::at(String::new()) };
    cluster.transact(&["put app/a 1".into(), "put app/b 2".into(), "put other 3".into()]);
    target.save();
    for command in [
        "del app/ --prefix",
        "user add root:pass",
        "user grant-role root root",
        "role add app",
        "role grant-permission app --prefix readwrite app/",
        "user add app:secret",
        "user grant-role app app",
        "auth enable",
    ] {
        cluster.etcdctl(command.split(' '));
    }
    target.flags.push("--user=app:secret".into());
    // The snapshot is from before the deletion, so it cannot show the last values.
    let last_line = "Restored 2 of 2 keys. Not as before: 2 possibly outdated.\n";
    let restored = target.raw("--prefix app/").ok();
    assert!(restored.stdout.ends_with(last_line), "{restored}");
    target.raw("other").code_is(1).stderr_has(&["permission denied"]);
}

#[test]
fn the_config_file_supplies_the_connection_and_the_repository() {
    let (cluster, mut target) = Target::start(&[]);
    let repository = target.directory.path().join("repo");
    let config = format!(
        "repositories:\n  - {{name: local, url: '{}', unencrypted: true}}\n\
         clusters:\n  - {{name: prod, endpoints: ['{}'], repositories: [local], schedule: '@daily'}}\n",
        repository.display(),
        target.endpoint
    );
    target.write_file("lifeboat.yaml", &config);
    target.flags = vec!["--config=lifeboat.yaml".into()];
    cluster.put("a", "1");
    target.run("backup").ok();
    cluster.etcdctl(["del", "a"]);
    for command in ["undelete --raw --yes a", "undelete --stuck pvc/data", "diff --against live"] {
        let run = target.run(&format!("{command} --user ro:hunter2")).code_is(2);
        assert!(!run.stderr_has(&["--user cannot", "--endpoints"]).stderr.contains("hunter2"));
    }
    assert_eq!(target.get("a"), None);
    target.run("undelete --raw --yes a").ok();
    let log = target.run("log --json").ok().stdout;
    let record: serde_json::Value = serde_json::from_str(log.lines().next().unwrap()).unwrap();
    let fields = ["operation", "subject", "result"].map(|field| record[field].as_str().unwrap());
    assert_eq!(fields, ["undelete", "revision 2; planned changes: 1", "succeeded"]);
    target.run("backup --user ro:hunter2").code_is(6).stderr_has(&["--user is ignored"]);
    assert_eq!(target.get("a").unwrap().value, b"1");
    target.stuck("pvc/data").code_is(2).stderr_has(&["stores no Kubernetes cluster"]);
}

#[test]
fn keys_return_to_a_recovered_cluster_once_it_is_backed_up() {
    let (original, mut target) = Target::start(&[]);
    original.put("a", "1");
    target.run("backup --unencrypted --repo repo --cluster prod").ok();
    let backups = target.directory.path().join("repo/prod/snapshots");
    let name = std::fs::read_dir(backups).unwrap().next().unwrap().unwrap().file_name();
    let name = name.to_str().unwrap();
    for command in ["undelete --raw", "undo", "inspect ls", "diff --against live", "kubectl"] {
        let run = target.run(&format!("{command} --repo repo {name}")).code_is(2);
        run.stderr_has(&[&format!("--at {name}")]);
    }

    let (recovered, other) = Target::start(&[]);
    target.flags = other.flags;
    let undelete = format!("undelete --raw --yes --repo repo a --at {name}");
    target.run(&undelete).code_is(3);
    (0..3).for_each(|_| recovered.put("b", "2"));
    target.run("backup --unencrypted --repo repo --cluster prod --accept-loss");
    target.run(&undelete).ok();
}
