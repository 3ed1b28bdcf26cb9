//! Faults of the data.

use crate::e2e_doctor::scene::{Scene, on_releases};
use serde_json::{Value, json};
use std::{fs, os::unix::fs::FileExt, path::PathBuf};
use testbed::{Etcd, until};

fn wal(scene: &Scene, index: usize) -> PathBuf {
    scene.data_dir(index).join("member/wal/0000000000000000-0000000000000000.wal")
}

fn overwrite(path: PathBuf, offset: u64, bytes: &[u8]) {
    fs::File::options().write(true).open(path).unwrap().write_all_at(bytes, offset).unwrap();
}

/// Starts a member that must fail with this message.
#[track_caller]
fn assert_fails(scene: &Scene, index: usize, message: &str) {
    let before = scene.log(index).len();
    scene.launch(index);
    let has_failed = || scene.log(index)[before..].contains(message).then_some(());
    until(message, has_failed, || scene.log(index));
    scene.kill(index);
}

/// Repeats doctor until it has read all files in time and sees a quorum. Returns the first finding.
#[track_caller]
fn diagnose_with_quorum(scene: &Scene, cause: &str) -> Value {
    scene.wait_for_write(0);
    // A busy machine can miss the default deadline in every attempt.
    let doctor = || scene.shell("lifeboat doctor c.yaml -w json --command-timeout 15s");
    let find = || {
        let diagnosis = doctor().json();
        let is_complete = !diagnosis["unchecked"].to_string().contains("in time");
        (is_complete && diagnosis["has_quorum"] == true).then(|| diagnosis["findings"][0].clone())
    };
    let finding = until("a complete diagnosis with quorum", find, || doctor().to_string());
    assert_eq!(finding["cause"], cause, "{finding}");
    finding
}

/// Runs the cure, and checks that the key of `start` is still there.
#[track_caller]
fn cure(scene: &Scene, finding: &Value) {
    scene.cure(finding);
    scene.assert_cured();
    assert!(scene.client().etcdctl(["get", "kept"]).stdout.contains("value"));
}

/// Starts a cluster in which every member has the key `kept`.
fn start(version: Etcd, members: usize, flags: &[&str]) -> Scene {
    let scene = Scene::start(version, members, flags);
    scene.client().put("kept", "value");
    scene.assert_accepts_writes();
    scene
}

/// Repeats a membership change, which etcd rejects until all members were connected for 5 s.
fn change_members(scene: &Scene, arguments: &[&str]) {
    let change = || (scene.client_of(0).try_etcdctl(arguments).code == Some(0)).then_some(());
    until("the membership change", change, || scene.log(0));
}

fn member_id(scene: &Scene, index: usize) -> String {
    let list = scene.client_of(0).etcdctl(["member", "list"]).stdout;
    let line = list.lines().find(|line| line.contains(&format!("{},", scene.peer_url(index))));
    line.unwrap().split(',').next().unwrap().to_owned()
}

/// The offset of the last occurrence of `text` in the first megabyte of the WAL.
fn find_in_wal(scene: &Scene, index: usize, text: &[u8]) -> u64 {
    let mut bytes = vec![0; 1 << 20];
    fs::File::open(wal(scene, index)).unwrap().read_exact_at(&mut bytes, 0).unwrap();
    bytes.windows(text.len()).rposition(|window| window == text).unwrap() as u64
}

/// Replaces the only member's binary, and returns doctor's arguments.
fn install(scene: &mut Scene, version: Etcd) -> &'static str {
    scene.members[0].version = version;
    scene.configure();
    let yaml = fs::read_to_string(scene.path("c.yaml")).unwrap();
    let yaml = format!("{yaml}etcd: {{version: '{}'}}\n", version.minor());
    fs::write(scene.path("versioned.yaml"), yaml).unwrap();
    "versioned.yaml"
}

#[test]
fn an_emptied_member_is_replaced() {
    on_releases(|version| {
        let mut scene = start(version, 3, &[]);
        let empty = |scene: &Scene| {
            scene.kill(2);
            fs::remove_dir_all(scene.data_dir(2)).unwrap();
            scene.wait_for_write(0);
        };
        empty(&scene);
        diagnose_with_quorum(&scene, "member_emptied");
        fs::create_dir(scene.data_dir(2)).unwrap();

        // Only a leader that has seen the member before makes it panic. Otherwise it catches up.
        scene.members[2].flags.push("--initial-cluster-state=existing".to_owned());
        let has_panicked = || scene.log(2).contains("is out of range");
        let has_joined = || {
            scene.client_of(2).try_etcdctl(["--command-timeout=1s", "put", "a", "b"]).code
                == Some(0)
        };
        let has_ended = || scene.shell("./m3.service running").code != Some(0);
        let fail = || {
            empty(&scene);
            scene.launch(2);
            until("a start", || (has_ended() || has_joined()).then_some(()), || scene.log(2));
            has_panicked().then_some(())
        };
        until("the panic", fail, || scene.log(2));
        let repair = scene.shell("lifeboat repair m3");
        assert!(repair.code == Some(3) && repair.stderr.contains("recover replace"), "{repair}");
        cure(&scene, &diagnose_with_quorum(&scene, "member_emptied"));
    });
}

#[test]
#[ignore = "exhaustive: runs in ./test release"]
fn a_cluster_with_an_emptied_majority_is_rebuilt_from_the_survivor() {
    on_releases(|version| {
        let scene = start(version, 3, &[]);
        for index in [1, 2] {
            scene.kill(index);
            fs::remove_dir_all(scene.data_dir(index)).unwrap();
        }
        assert_fails(&scene, 2, "has already been bootstrapped");
        scene.diagnose("m3", "member_emptied");
        let finding = scene.diagnose("c.yaml", "member_emptied");
        let rebuild = finding["cure"][1].to_string();
        assert_eq!(finding["cure"][1]["command"], "lifeboat recover run c.yaml");
        assert!(rebuild.contains("had not yet reached m1"), "{finding}");
        cure(&scene, &finding);
    });
}

#[test]
#[ignore = "exhaustive: runs in ./test release"]
fn a_removed_member_is_replaced() {
    on_releases(|version| {
        let scene = start(version, 3, &[]);
        scene.stop(2);
        scene.wait_for_write(0);
        change_members(&scene, &["member", "remove", &member_id(&scene, 2)]);
        assert_fails(&scene, 2, "permanently removed");
        cure(&scene, &diagnose_with_quorum(&scene, "member_removed"));
    });
}

#[test]
#[ignore = "exhaustive: runs in ./test release"]
fn a_stopped_member_of_another_cluster_is_replaced() {
    on_releases(|version| {
        let (scene, other) = (start(version, 3, &[]), Scene::start(version, 1, &[]));
        other.stop(0);
        scene.kill(2);
        fs::remove_dir_all(scene.data_dir(2)).unwrap();
        fs::rename(other.data_dir(0), scene.data_dir(2)).unwrap();
        // A member with a higher revision than the cluster's is not simply replaced.
        scene.wait_for_write(0);
        scene.client_of(0).write_sample();
        cure(&scene, &diagnose_with_quorum(&scene, "other_cluster"));
    });
}

#[test]
fn a_damaged_database_is_repaired() {
    on_releases(|version| {
        let scene = start(version, 1, &[]);
        scene.stop(0);
        let intact = scene.shell("lifeboat doctor m1 -w json").ok().json();
        assert_eq!(intact["findings"], json!([]));
        assert!(intact["unchecked"].to_string().contains("etcd itself was not queried"));
        scene.diagnose("m1/member", "not_data_directory");

        overwrite(scene.data_dir(0).join("member/snap/db"), 0, &[1; 8192]);
        assert_fails(&scene, 0, "invalid database");
        cure(&scene, &scene.diagnose("c.yaml", "data_damaged"));
    });
}

#[test]
#[ignore = "exhaustive: runs in ./test release"]
fn a_member_that_has_lost_wal_entries_is_replaced() {
    on_releases(|version| {
        let scene = start(version, 3, &[]);
        scene.stop(2);
        let offset = find_in_wal(&scene, 2, b"kept");
        overwrite(wal(&scene, 2), offset, b"lost");
        assert_fails(&scene, 2, "crc mismatch");
        let damaged = diagnose_with_quorum(&scene, "data_damaged");

        // The same place now looks like a torn last write, but the database has later entries.
        scene.shell(&format!("truncate -s {offset} {}", wal(&scene, 2).display())).ok();
        let behind = diagnose_with_quorum(&scene, "member_behind");
        assert_eq!(behind["cure"], damaged["cure"]);
        cure(&scene, &behind);
    });
}

#[test]
fn data_of_a_later_version_is_restored_for_the_binary() {
    let downgrade = |version, message| {
        let mut scene = start(Etcd::V3_7, 1, &[]);
        let has_version = || scene.log(0).contains("updated storage version").then_some(());
        until("the storage version", has_version, || scene.log(0));
        scene.stop(0);
        let arguments = install(&mut scene, version);
        assert_fails(&scene, 0, message);
        cure(&scene, &scene.diagnose(arguments, "data_too_new"));
    };
    std::thread::scope(|scope| {
        scope.spawn(|| downgrade(Etcd::V3_5, "invalid downgrade"));
        downgrade(Etcd::V3_6, "is not supported");
    });
}

#[test]
#[ignore = "exhaustive: runs in ./test release"]
fn v2_data_is_reported_before_and_after_an_upgrade() {
    let mut scene = start(Etcd::V3_5, 1, &["--enable-v2"]);
    scene.shell(&format!("ETCDCTL_API=2 etcdctl {} set /old 1", scene.endpoints())).ok();
    let warning = scene.diagnose("c.yaml", "upgrade_blocked");
    assert!(warning["evidence"].to_string().contains("/old"), "{warning}");

    scene.stop(0);
    scene.members[0].flags.clear();
    let arguments = install(&mut scene, Etcd::V3_7);
    assert_fails(&scene, 0, "legacy v2 request");
    cure(&scene, &scene.diagnose(arguments, "v2_data"));
}

#[test]
#[ignore = "exhaustive: runs in ./test release"]
fn a_learner_whose_promotion_was_not_stored_blocks_the_upgrade() {
    let mut scene = Scene::lay_out(Etcd::V3_5, 2, &[]);
    let alone = format!("--initial-cluster=m1={}", scene.peer_url(0));
    scene.members[0].flags.push(alone);
    scene.members[1].flags.push("--initial-cluster-state=existing".to_owned());
    scene.launch(0);
    scene.wait_for_write(0);
    let peer_urls = format!("--peer-urls={}", scene.peer_url(1));
    change_members(&scene, &["member", "add", "m2", "--learner", &peer_urls]);
    scene.launch(1);
    change_members(&scene, &["member", "promote", &member_id(&scene, 1)]);
    scene.assert_accepts_writes();
    for index in [0, 1] {
        scene.stop(index);
    }
    scene.start_all();
    scene.diagnose("c.yaml", "upgrade_blocked");

    for index in [0, 1] {
        scene.stop(index);
        scene.members[index].version = Etcd::V3_5_30;
    }
    scene.start_all();
    let is_ready = || {
        let diagnosis = scene.shell("lifeboat doctor c.yaml -w json").json();
        (diagnosis["findings"] == json!([])).then_some(())
    };
    until("the corrected member list", is_ready, || scene.log(0));
}

#[test]
fn a_directory_shows_an_alarm_and_a_member_that_never_started() {
    on_releases(|version| {
        let scene = start(version, 1, &["--quota-backend-bytes=500000"]);
        let value = "x".repeat(100_000);
        let fill = || {
            let put = scene.client().try_etcdctl(["put", "large", &value]);
            let alarms = || scene.client().etcdctl(["alarm", "list"]).stdout;
            (put.code != Some(0) && alarms().contains("NOSPACE")).then_some(())
        };
        until("the alarm", fill, || scene.log(0));
        let peer_urls = format!("--peer-urls=http://127.0.0.1:{}", scene.members[0].client.number);
        change_members(&scene, &["member", "add", "m2", &peer_urls]);
        scene.kill(0);

        scene.diagnose("m1", "database_full");
        let findings =
            scene.shell("lifeboat repair m1 -w json").code_is(6).json()["findings"].clone();
        let causes: Vec<_> = findings.as_array().unwrap().iter().map(|it| &it["cause"]).collect();
        assert_eq!(causes, ["database_full", "member_never_started"]);
        let repair = scene.shell("lifeboat repair m1").code_is(6);
        assert!(repair.stdout.contains("NOSPACE") && !repair.stdout.contains("intact"), "{repair}");
    });
}

/// Kills the last member after 20 large writes, and zeroes a WAL sector of the write with this
/// number. Its database is from before all of them.
fn zero_wal_sector(scene: &Scene, number: usize) {
    let index = scene.members.len() - 1;
    let database = scene.data_dir(index).join("member/snap/db");
    scene.stop(index);
    let old_database = fs::read(&database).unwrap();
    scene.start_all();
    for number in 1..=20 {
        scene.try_put(index, &format!("late/{number:02}"), &[b'x'; 2000]).unwrap();
    }
    scene.kill(index);
    fs::write(database, old_database).unwrap();
    let key = find_in_wal(scene, index, format!("late/{number:02}").as_bytes());
    overwrite(wal(scene, index), key.next_multiple_of(512) + 512, &[0; 512]);
}

#[test]
fn committed_writes_that_etcd_has_truncated_are_a_fault() {
    on_releases(|version| {
        let scene = start(version, 1, &[]);
        zero_wal_sector(&scene, 10);
        let salvage = scene.shell("lifeboat repair m1 --salvage --dry-run").code_is(3);
        assert!(!salvage.stderr.contains("--salvage"), "{salvage}");

        scene.launch(0);
        let serves = || scene.client().try_etcdctl(["get", "kept"]).code == Some(0);
        until("a read", || serves().then_some(()), || scene.log(0));
        scene.diagnose("c.yaml", "member_behind");
        // The loss remains when the cluster has passed the truncated entries.
        for _ in 0..30 {
            scene.try_put(0, "new", b"value").unwrap();
        }
        let finding = scene.diagnose("c.yaml", "member_behind");
        assert!(finding["evidence"].to_string().contains("late/12"), "{finding}");
        let command = finding["cure"][1]["command"].as_str().unwrap();
        scene.shell(&format!("HOME=$PWD; {command}")).ok();
        scene.assert_cured();
    });
}

#[test]
fn a_truncation_that_loses_no_committed_write_is_no_fault() {
    let assert_harmless = |scene: &Scene| {
        scene.start_all();
        scene.shell("ls m*/member/wal/*.wal.broken").ok();
        scene.assert_cured();
    };
    // The last write is torn.
    let scene = start(Etcd::V3_7, 1, &[]);
    zero_wal_sector(&scene, 20);
    let end = find_in_wal(&scene, 0, b"late/20").next_multiple_of(512) + 512;
    overwrite(wal(&scene, 0), end, &[0; 4096]);
    assert_harmless(&scene);

    // The database has the entries already.
    let scene = start(Etcd::V3_7, 1, &[]);
    for key in ["late/1", "late/2", "late/3"] {
        scene.try_put(0, key, &[b'x'; 2000]).unwrap();
    }
    scene.stop(0);
    let key = find_in_wal(&scene, 0, b"late/1");
    overwrite(wal(&scene, 0), key.next_multiple_of(512) + 512, &[0; 512]);
    assert_harmless(&scene);
    assert!(scene.client().etcdctl(["get", "late/3"]).stdout.contains("late/3"));

    // A new leader sends the entries again.
    let scene = start(Etcd::V3_7, 3, &[]);
    zero_wal_sector(&scene, 10);
    (0..2).for_each(|index| scene.stop(index));
    assert_harmless(&scene);
}
