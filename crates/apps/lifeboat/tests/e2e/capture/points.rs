//! From a capture to a running cluster: marks, deletions, leases, users and timelines.

use super::{RunningCapture, make_command, read_status, run};
use std::{
    collections::BTreeSet,
    io::{BufRead, BufReader},
    process::Stdio,
};
use testbed::{Cluster, Etcd, Run, Security};

fn restore_in_place(cluster: &mut Cluster, point: &str) -> Run {
    cluster.kill_all();
    cluster.set_data_aside();
    let restored = run(cluster, &format!("restore --all-members data --at {point}")).ok();
    cluster.start_all();
    restored
}

fn list_leases(cluster: &Cluster) -> BTreeSet<String> {
    cluster.etcdctl(["lease", "list"]).stdout.lines().map(str::to_owned).collect()
}

#[test]
fn a_deletion_is_undone_with_its_leases_and_the_new_cluster_gets_a_timeline() {
    let mut cluster = Cluster::builder(Etcd::V3_7).members(1).start();
    cluster.write_sample();
    run(&cluster, &format!("backup {}", cluster.connection_flags().join(" "))).ok();
    let lease = cluster.grant_lease(7_777);
    cluster.etcdctl(["put", "shop/lock", "held", "--lease", &lease]);
    let capture = RunningCapture::start(&cluster, "--segment-age 1s");
    let marked = run(&cluster, "history mark calm --wait 4m -w json").ok().json();
    assert_eq!(marked["revision"], cluster.revision());
    assert!(
        !capture.read_log().contains("created base backup"),
        "the backup that was there is the base"
    );
    cluster.put("shop/cart", "full");
    let leases = list_leases(&cluster);
    let (revision, keys) = (cluster.revision(), cluster.keys_at(0));
    cluster.etcdctl(["del", "--prefix", "shop/"]);
    cluster.put("later", "write");
    let recorded = cluster.revision();
    capture.wait_until_stored(&cluster, recorded);
    run(&cluster, "history mark calm --at latest").code_is(5);
    let plan = |point: &str| {
        run(&cluster, &format!("restore --all-members other --dry-run -w json --at {point}"))
            .ok()
            .json()
    };
    assert_eq!(plan("mark:calm")["revision"], marked["revision"]);
    assert_eq!(plan(&format!("before:shop/cart@{revision}"))["revision"], revision - 1);

    let bump = crate::bump::ClockBump::now();
    restore_in_place(&mut cluster, "before-delete:shop/cart")
        .stderr_has(&[&format!("restoring prod at revision {revision},")]);
    assert!(cluster.keys_at(0) == keys);
    bump.assert_gave(cluster.revision());
    assert_eq!(list_leases(&cluster), leases);
    assert!(cluster.etcdctl(["lease", "timetolive", &lease]).stdout.contains("TTL(7777s)"));

    capture.wait_for_line("started timeline 2: the cluster has the new id");
    capture.wait_for_line("created base backup");
    cluster.put("after", "the restore");
    let keys = cluster.keys_at(0);
    capture.wait_until_stored(&cluster, cluster.revision());
    capture.stop();
    run(&cluster, "verify --all").ok();
    restore_in_place(&mut cluster, "latest");
    assert!(cluster.keys_at(0) == keys);
}

#[test]
fn another_past_under_the_same_cluster_id_is_never_joined_to_the_recorded_one() {
    let mut cluster = Cluster::builder(Etcd::V3_5).members(1).security(Security::Plain).start();
    for (key, writes, reason) in [
        ("a", 3, "started timeline 1: the first capture"),
        ("b", 5, "started timeline 2: the cluster's"),
        ("c", 0, "started timeline 3: the cluster's revision went back"),
    ] {
        let write = |count| (0..count).for_each(|_| cluster.put(key, "value"));
        // The first base is empty, so that only the recorded changes can tell the first two lives apart.
        write(if key == "a" { 0 } else { writes });
        let capture = RunningCapture::start(&cluster, "--segment-age 1s");
        capture.wait_for_line(reason);
        capture.wait_for_line("created base backup");
        write(writes);
        run(&cluster, &format!("history mark {key} --wait 4m")).ok();
        capture.wait_until_stored(&cluster, cluster.revision());
        capture.stop();
        cluster.kill_all();
        cluster.set_data_aside();
        cluster.start_all();
    }
    run(&cluster, "verify --all").ok();
    run(&cluster, "history mark b --remove").ok();
    run(&cluster, "prune --keep-last 1").ok();
    let refused = run(&cluster, "export out.db").code_is(5).stderr_has(&["3 open timelines"]);
    let oldest = refused.stderr.rsplit("--at ").next().unwrap().split(' ').next().unwrap();
    restore_in_place(&mut cluster, oldest).stderr_has(&["of timeline 1"]);
    assert_eq!(
        cluster.etcdctl(["get", "", "--prefix"]).stdout,
        "a\nvalue\n",
        "the oldest candidate is the point before the first loss"
    );
}

#[test]
fn new_users_bring_a_new_base_and_a_dead_token_a_new_login() {
    const USER: &str = "--user=root:secret";
    Etcd::for_each_release(|release| {
        let mut cluster = Cluster::builder(release)
            .members(1)
            .security(Security::Plain)
            .flag("--bcrypt-cost=4")
            .start();
        let capture = RunningCapture::start(&cluster, &format!("--segment-age 1s {USER}"));
        capture.wait_for_line("created base backup");
        for line in
            ["role add root", "user add root:secret", "user grant-role root root", "auth enable"]
        {
            cluster.etcdctl(line.split(' '));
        }
        cluster.etcdctl([USER, "put", "a", "1"]);
        capture.wait_for_line("only a snapshot captures the new users and roles");
        cluster.kill(0);
        cluster.start(0);
        cluster.etcdctl([USER, "put", "b", "2"]);
        capture.wait_until_stored(&cluster, 3);
        assert!(!capture.read_log().contains("secret"));
    });
}

#[test]
fn a_hole_is_filled_from_the_log_of_a_running_member() {
    let cluster = Cluster::builder(Etcd::V3_6).members(1).security(Security::Plain).start();
    RunningCapture::start(&cluster, "--segment-age 1s").wait_until_stored(&cluster, 1);
    let revision = cluster.write_sample();
    let capture = RunningCapture::start(&cluster, "--segment-age 1s --fill-from data/m1");
    capture.wait_for_line("recovered revisions 2 to");
    capture.wait_until_stored(&cluster, revision);
    assert_eq!(read_status(&cluster)["timelines"][0]["holes"], serde_json::json!([]));
    run(&cluster, "verify --all").ok();
    let foreign = testbed::fixtures::killed("3.6.14");
    run(&cluster, &format!("history fill {}", foreign.path().display()))
        .code_is(1)
        .stderr_has(&["belongs to another cluster"]);
}

#[test]
fn fill_rejects_another_etcd_with_equal_ids() {
    for writes_before_base in [0, 3] {
        let mut cluster = Cluster::builder(Etcd::V3_5).members(1).security(Security::Plain).start();
        let write = |cluster: &Cluster, key, count| (0..count).for_each(|_| cluster.put(key, "1"));
        write(&cluster, "other", 12);
        cluster.stop(0);
        cluster.set_data_aside();
        cluster.start(0);
        write(&cluster, "own", writes_before_base);
        // No command gets the private key.
        let recipient = format!("--recipient {}", testbed::generate_age_key().to_public());
        let fill = |dir: &str| run(&cluster, &format!("history fill {dir}/m1 {recipient}"));
        let capture = || {
            RunningCapture::start(&cluster, &format!("--segment-age 1s {recipient}"))
                .wait_until_stored(&cluster, cluster.revision());
        };
        capture();
        assert_eq!(fill("data.old.1").code_is(1).stdout, "");

        write(&cluster, "own", 4);
        cluster.etcdctl(["compaction", &cluster.revision().to_string()]);
        write(&cluster, "own", 1);
        capture();
        assert_eq!(fill("data.old.1").code_is(1).stderr_has(&["has other data"]).stdout, "");
        assert!(fill("data").ok().stdout.contains("added revisions"));
        assert_eq!(read_status(&cluster)["timelines"][0]["holes"], serde_json::json!([]));
    }
}

#[test]
fn a_new_recipient_brings_a_new_base() {
    let cluster = Cluster::builder(Etcd::V3_6).members(1).security(Security::Plain).start();
    for reason in ["the timeline had no base backup", "encrypted to different recipients"] {
        let recipient = testbed::generate_age_key().to_public();
        RunningCapture::start(&cluster, &format!("--recipient {recipient}")).wait_for_line(reason);
    }
}

#[test]
fn a_mark_has_the_writes_that_its_capture_was_behind_with() {
    let cluster = Cluster::builder(Etcd::V3_6).members(1).security(Security::Plain).start();
    RunningCapture::start(&cluster, "--segment-age 1s").wait_until_stored(&cluster, 1);
    cluster.put("written", "while no capture ran");
    let mut marking = make_command(&cluster, "history mark late --wait 4m");
    let mut marking = marking.stderr(Stdio::piped()).spawn().unwrap();
    BufReader::new(marking.stderr.as_mut().unwrap()).read_line(&mut String::new()).unwrap();
    run(&cluster, "history mark impatient --wait 1s").code_is(1);

    let _capture = RunningCapture::start(&cluster, "--segment-age 1s");
    assert!(marking.wait().unwrap().success());
    assert_eq!(read_status(&cluster)["marks"]["late"]["revision"], cluster.revision());
}

#[test]
fn first_backup_after_a_restore_has_no_warning_but_that_of_another_cluster_has() {
    let start = || Cluster::builder(Etcd::V3_6).members(1).security(Security::Plain).start();
    let (mut cluster, stranger) = (start(), start());
    let backup = format!("backup -w json --endpoints {}", cluster.endpoints());
    cluster.put("early", "key");
    let early = run(&cluster, &backup).ok().json()["results"][0]["manifest"]["id"].take();
    let mut writer = testbed::Workload::new(&cluster, 1);
    (0..300).for_each(|number| writer.put(&format!("later/{number}"), b"value"));
    run(&cluster, &backup).ok();

    restore_in_place(&mut cluster, "latest");
    run(&cluster, &backup).ok();
    restore_in_place(&mut cluster, early.as_str().unwrap());
    run(&cluster, &backup).ok().stderr_has(&["note: most keys are gone"]);

    run(&cluster, &format!("backup --endpoints {}", stranger.endpoints()))
        .code_is(6)
        .stderr_has(&["two clusters share one name"]);
}
