//! Bases that follow the cluster, filling from a rotated WAL, and a spool or a store that fails.

use super::{
    RunningCapture,
    faults::{replay, take_store_away},
    make_command, read_status, run, send_signal,
};
use age::secrecy::ExposeSecret;
use rustix::process::Signal;
use std::process::Command;
use tempfile::NamedTempFile;
use testbed::{Cluster, ClusterBuilder, Etcd, Security, Workload, until};

fn single(release: Etcd) -> ClusterBuilder {
    Cluster::builder(release).members(1).security(Security::Plain)
}

fn change_peer_url(cluster: &Cluster, url: &str) {
    let members = cluster.etcdctl(["member", "list"]).stdout;
    cluster.etcdctl(["member", "update", members.split(',').next().unwrap(), "--peer-urls", url]);
}

#[test]
fn a_base_built_from_history_has_the_current_members_version_and_alarms() {
    for (old, new, version) in [(Etcd::V3_4, Etcd::V3_5, "3.5."), (Etcd::V3_6, Etcd::V3_7, "3.7.")]
    {
        let mut cluster = single(old).flag("--quota-backend-bytes=1000000").start();
        RunningCapture::start(&cluster, "--segment-age 1s").wait_until_stored(&cluster, 1);
        cluster.stop(0);
        cluster.set_version(new);
        cluster.start(0);
        let is_upgraded = || {
            cluster.members()[0]
                .log()
                .contains(&format!("\"cluster-version\":\"{}", &version[..3]))
                .then_some(())
        };
        until("the new cluster version", is_upgraded, || cluster.members()[0].log());
        change_peer_url(&cluster, "http://127.0.0.1:1");
        let value = "x".repeat(100_000);
        until(
            "the alarm",
            || (cluster.try_etcdctl(["put", "a", &value]).code != Some(0)).then_some(()),
            String::new,
        );
        until(
            "the alarm",
            || cluster.etcdctl(["alarm", "list"]).stdout.contains("NOSPACE").then_some(()),
            String::new,
        );

        // The capture creates a base of its own. Without that one, only history knows the changes.
        let bases = cluster.folder().join("repo/prod/snapshots");
        let first = crate::e2e::listing(&bases);
        let capture = RunningCapture::start(&cluster, "--segment-age 1s");
        capture.wait_for_line("the members or the etcd version have changed");
        capture.wait_until_stored(&cluster, cluster.revision());
        capture.stop();
        for name in crate::e2e::listing(&bases).iter().filter(|name| !first.contains(name)) {
            std::fs::remove_dir_all(bases.join(name)).unwrap();
        }
        // The restore fails if its dry run has created anything.
        for line in ["restore --all-members new --dry-run", "restore --all-members new"] {
            run(&cluster, line).ok().stderr_has(&["note: the default members", "127.0.0.1:1"]);
        }

        let manifest = &run(&cluster, "history base -w json").ok().json()["manifest"];
        assert_eq!(manifest["history_base"], true);
        assert_eq!(manifest["etcd"]["members"][0]["peer_urls"][0], "http://127.0.0.1:1");
        assert!(manifest["etcd"]["version"].as_str().unwrap().starts_with(version), "{manifest}");
        let snapshot = replay(&cluster, "latest").0;
        let survey = snapshot.survey();
        assert_eq!(survey.members[0].peer_urls, ["http://127.0.0.1:1"]);
        assert_eq!(survey.cluster_version, Some(format!("{version}0")));
        assert_eq!(
            survey.alarms.iter().map(|it| it.member_id).collect::<Vec<_>>(),
            [survey.members[0].id.0]
        );
        run(&cluster, "verify --all").ok();
    }
}

#[test]
fn a_replay_repeats_a_compaction_that_no_hash_has_reported() {
    let cluster = single(Etcd::V3_5).start();
    let capture = RunningCapture::start(&cluster, "--segment-age 1s --hash-every 1h");
    capture.wait_until_stored(&cluster, 1);
    let mut writer = Workload::new(&cluster, 1);
    for _ in 0..2 {
        for number in 0..20 {
            writer.put("key", &[number]);
        }
        let compacted = writer.revision - 3;
        capture.wait_until_stored(&cluster, writer.revision);
        writer.compact(compacted);
        let is_repeated = || {
            writer.put("key", b"later");
            capture.wait_until_stored(&cluster, writer.revision);
            (replay(&cluster, "latest").0.survey().meta.compact_revision() == Some(compacted))
                .then_some(())
        };
        until("the compaction", is_repeated, || capture.read_log());
    }
}

#[test]
fn history_is_filled_from_a_wal_that_reaches_back_to_no_backup() {
    let mut cluster = single(Etcd::V3_5).flag("--max-wals=1").flag("--snapshot-count=5").start();
    let identity = testbed::generate_age_key();
    std::fs::write(cluster.folder().join("key"), identity.to_string().expose_secret()).unwrap();
    let recipient = format!(" --recipient {}", identity.to_public());
    let flags = format!("--segment-age 1s{recipient}");
    RunningCapture::start(&cluster, &flags).wait_until_stored(&cluster, 1);

    // Deletions that match nothing fill the first WAL file without adding to history.
    let (mut writer, long_key) = (Workload::new(&cluster, 1), "x".repeat(1_000_000));
    for _ in 0..66 {
        writer.delete(&long_key, "");
    }
    for number in 0..20 {
        writer.put("before", &[number]);
    }
    drop(writer);
    cluster.stop(0);
    cluster.start(0);
    let first_wal =
        cluster.members()[0].data_dir().join("member/wal/0000000000000000-0000000000000000.wal");
    until("the purge of the WAL", || (!first_wal.exists()).then_some(()), String::new);
    let fill = |cluster: &Cluster, more: &str| {
        run(cluster, &format!("history fill data/m1{recipient}{more}"))
    };
    let assert_complete = |cluster: &Cluster, revision: i64| {
        let status = read_status(cluster);
        assert_eq!(status["timelines"][0]["holes"], serde_json::json!([]), "{status}");
        assert_eq!(status["latest"]["revision"], revision, "{status}");
    };

    // No later backup exists, and the member is running.
    let lease = cluster.grant_lease(9_000);
    let capture = RunningCapture::start(&cluster, &flags);
    capture.wait_until_stored(&cluster, cluster.revision());
    capture.stop();
    for _ in 0..9 {
        cluster.put("same", "value");
    }
    // The WAL records a commit with the next entry.
    cluster.etcdctl(["del", "no such key"]);
    fill(&cluster, "").code_is(1).stderr_has(&["--identity"]);
    fill(&cluster, " --identity key").ok();
    assert_complete(&cluster, cluster.revision());

    // The hole starts among identical writes, and uses a lease that history has never seen.
    let mut writer = Workload::new(&cluster, 2);
    for _ in 0..5 {
        writer.put("same", b"value");
    }
    cluster.etcdctl(["put", "leased", "value", "--lease", &lease]);
    writer.run(40);
    writer.put("last", b"value");
    fill(&cluster, " --identity key").code_is(1).stderr_has(&["without a later backup"]);
    writer.compact(writer.revision);
    writer.put("after", b"the hole");
    let capture = RunningCapture::start(&cluster, &flags);
    capture.wait_for_line("gap in history");
    capture.wait_until_stored(&cluster, writer.revision);
    capture.stop();
    run(&cluster, "verify --all --identity key").code_is(6).stderr_has(&["has a hole"]);
    fill(&cluster, " --identity key").ok();
    assert_complete(&cluster, cluster.revision());
    run(&cluster, "verify --all --identity key").ok();
}

/// Starts a capture in a mount namespace of its own, after running the script `mount` there.
fn start_with_mount(cluster: &Cluster, mount: &str, flags: &str) -> RunningCapture {
    let line = format!("history capture {flags} --endpoints {}", cluster.endpoints());
    let (inner, log) = (make_command(cluster, &line), NamedTempFile::new().unwrap());
    let script = format!(r#"{mount}; exec "$@""#);
    let process = Command::new("unshare")
        .args(["--map-root-user", "--mount", "bash", "-euc", &script, "bash"])
        .arg(inner.get_program())
        .args(inner.get_args())
        .envs(inner.get_envs().filter_map(|(name, value)| Some((name, value?))))
        .current_dir(cluster.folder())
        .stderr(log.reopen().unwrap())
        .spawn()
        .unwrap();
    RunningCapture { process, log }
}

#[test]
fn segment_that_cannot_be_deleted_from_the_spool_holds_up_no_other() {
    let cluster = single(Etcd::V3_5).start();
    let spool = cluster.folder().join("spool");
    std::fs::create_dir(&spool).unwrap();
    let capture = start_with_mount(&cluster, "true", "--segment-age 1s --spool-dir spool");
    let run_next_to_capture = |script: &str| {
        let mut command = Command::new("nsenter");
        command.args(["--user", "--mount", "--preserve-credentials", "--target"]);
        command.arg(capture.process.id().to_string()).args(["bash", "-euc", script]).arg(&spool);
        testbed::Run::of(&mut command).ok();
    };
    capture.wait_until_stored(&cluster, 1);
    take_store_away(&cluster, || {
        capture.wait_for_line("cannot store segments");
        run_next_to_capture(r#"mount --bind "$0" "$0"; mount -o remount,bind,ro "$0""#);
    });
    capture.wait_for_line("cannot delete uploaded segments");
    cluster.put("later", "write");
    capture.wait_until_stored(&cluster, cluster.revision());

    run_next_to_capture(r#"mount -o remount,bind,rw "$0""#);
    capture.wait_for_line("can delete uploaded segments from the spool again");
    capture.stop();
    let own_spool = spool.read_dir().unwrap().next().unwrap().unwrap().path();
    assert_eq!(own_spool.read_dir().unwrap().count(), 0);
}

#[test]
fn changes_reach_the_store_while_the_spool_disk_is_full() {
    let cluster = single(Etcd::V3_5).start();
    cluster.put("before", "the backup");
    run(&cluster, &format!("backup --endpoints {}", cluster.endpoints())).ok();
    std::fs::create_dir(cluster.folder().join("small")).unwrap();
    let mount = "mount -t tmpfs -o size=64k small small; head -c 64k /dev/zero >small/filler";
    let capture = start_with_mount(&cluster, mount, "--segment-age 1s --spool-dir small");
    capture.wait_for_line("cannot write to the spool");
    for key in ["a", "b"] {
        cluster.put(key, "value");
        capture.wait_until_stored(&cluster, cluster.revision());
    }
    capture.stop();
    assert_eq!(
        replay(&cluster, "latest").0.hash_kv(None).unwrap().hash,
        cluster.common_hashkv(0).hash
    );
}

#[test]
fn a_capture_that_leaves_revisions_in_the_spool_fails() {
    let cluster = single(Etcd::V3_5).start();
    let mut capture = RunningCapture::start(&cluster, "--segment-age 1s");
    capture.wait_until_stored(&cluster, 1);
    take_store_away(&cluster, || {
        capture.wait_for_line("cannot store segments");
        cluster.put("not", "stored");
        send_signal(capture.process.id(), Signal::TERM);
        assert!(!capture.process.wait().unwrap().success());
    });
    assert!(capture.read_log().contains("stopped without storing revision 2"));
    let capture = RunningCapture::start(&cluster, "--segment-age 1s");
    capture.wait_until_stored(&cluster, 2);
    capture.stop();
}

#[test]
fn a_capture_continues_its_timeline_after_a_lifecycle_rule_deletes_the_metadata() {
    let cluster = single(Etcd::V3_5).start();
    let repo = cluster.folder().join("repo");
    let expiring =
        ["lifeboat.json", "prod/keep/lifeboat-history.json", "prod/history/timelines/0001.json"];
    let expire = || expiring.iter().for_each(|path| std::fs::remove_file(repo.join(path)).unwrap());
    let capture = RunningCapture::start(&cluster, "--segment-age 1s");
    capture.wait_until_stored(&cluster, 1);
    let marker = || {
        let marker = std::fs::read(repo.join("lifeboat.json")).unwrap();
        serde_json::from_slice::<serde_json::Value>(&marker).unwrap()["id"].clone()
    };
    let id = marker();
    expire();
    cluster.put("while", "running");
    capture.wait_until_stored(&cluster, 2);
    capture.wait_for_line("lifeboat.json was missing");
    capture.stop();
    run(&cluster, "prune").ok();

    expire();
    cluster.put("while", "stopped");
    run(&cluster, "verify --all").ok();
    assert!(!repo.join("lifeboat.json").exists());
    let capture = RunningCapture::start(&cluster, "--segment-age 1s");
    capture.wait_until_stored(&cluster, 3);
    let is_recreated = || expiring.iter().all(|path| repo.join(path).exists()).then_some(());
    until("the recreated objects", is_recreated, || capture.read_log());
    capture.stop();
    let status = read_status(&cluster);
    assert_eq!((status["timelines"].as_array().unwrap().len(), marker()), (1, id), "{status}");
    assert_eq!(
        replay(&cluster, "latest").0.hash_kv(None).unwrap().hash,
        cluster.common_hashkv(0).hash
    );
}
