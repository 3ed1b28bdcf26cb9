//! `lifeboat status`, of what a daemon has stored.

use serde_json::json;
use testbed::{Cluster, Etcd, Security, until};

use crate::e2e_serve::{Daemon, Settings, lifeboat, minutes_ago, text};

#[test]
fn status_follows_a_cluster_from_no_backup_to_protected_stale_and_damaged() {
    let cluster = Cluster::builder(Etcd::V3_6).security(Security::Plain).members(1).start();
    let settings = Settings::new(&format!(
        "clusters:
- {{name: c, endpoints: ['{}'], repositories: [disk], schedule: {{cron: '{}'}},
   history: {{segment-age: 1s}}}}
repositories: [{{name: disk, url: FOLDER/disk}}]
spool: FOLDER/spool
http: {{listen: '127.0.0.1:0'}}
",
        cluster.client_url(0),
        minutes_ago(60)
    ));
    let (file, disk) = (settings.file(), settings.path("disk"));
    let status =
        |more: &[&str]| lifeboat().run([&["status", "--config", text(&file)], more].concat());
    let run = status(&["-q"]).code_is(1).stderr_has(&["not protected: c"]);
    assert!(run.stdout.starts_with("NOT PROTECTED: c\n"), "{}", run.stdout);
    assert!(run.stdout.contains("no_backup") && run.stdout.contains("help: "), "{}", run.stdout);
    assert!(!disk.exists());

    let mut daemon = Daemon::start(&settings);
    daemon.wait_for_metric("lifeboat_backups_total{cluster=\"c\",repository=\"disk\"} 1");
    cluster.put("key", "value");
    let revision = cluster.revision();
    let is_recorded = || {
        let point = &status(&["--json"]).ok().json()["clusters"][0]["restorable_until"];
        (point["source"] == "history" && point["revision"] == revision).then_some(())
    };
    until("the write in history", is_recorded, || daemon.said());
    daemon.stop();
    let quiet = status(&["-q"]).ok();
    assert_eq!(quiet.stdout + &quiet.stderr, "");
    assert!(status(&["-w", "table"]).ok().stdout.contains("RESTORABLE UNTIL"));

    lifeboat().run(["verify", "--repo", text(&disk)]).ok();
    let report = lifeboat().run(["status", "--json", "--repo", text(&disk)]).ok().json();
    let line = &report["clusters"][0];
    assert_eq!((&report["protected"], &line["attention"]), (&json!(true), &json!([])));
    assert!(line["last_verification"].is_string(), "{report}");

    let stale = status(&["--json", "--stale-after", "0s"]).code_is(1).json();
    assert_eq!(stale["clusters"][0]["attention"][0]["kind"], "backup_stale");
    let lease = disk.join("c/writer/00000000000000000999.json");
    std::fs::write(&lease, "{").unwrap();
    assert!(status(&[]).code_is(1).stdout.contains("not a valid writer lease"));
    std::fs::remove_file(lease).unwrap();
    let last = line["last_backup"]["name"].as_str().unwrap();
    std::fs::remove_file(disk.join(format!("c/snapshots/{last}/db.zst"))).unwrap();
    assert!(status(&[]).code_is(3).stdout.contains("db.zst is missing"));
}

/// Returns the kind and message of the first finding, and the lag in writes.
fn compare(settings: &Settings) -> (String, serde_json::Value) {
    let report = lifeboat().run(["status", "--json", "--config", text(&settings.file())]).json();
    let status = &report["clusters"][0];
    let first = &status["attention"][0];
    assert_eq!(status["protected"], first["severity"] != "problem", "{status}");
    let finding = [&first["kind"], &first["message"]].map(|it| it.as_str().unwrap_or_default());
    (finding.join(" ").trim().to_owned(), status["lag"]["writes"].clone())
}

fn configure(cluster: &Cluster) -> Settings {
    Settings::new(&format!(
        "clusters: [{{name: c, endpoints: ['{}'], repositories: [disk], schedule: '{}'}}]
repositories: [{{name: disk, url: FOLDER/disk}}]
spool: FOLDER/spool
http: {{listen: '127.0.0.1:0'}}
",
        cluster.client_url(0),
        minutes_ago(60)
    ))
}

#[test]
fn status_tells_a_manual_restore_from_a_restart() {
    Etcd::for_each_release(|release| {
        let mut cluster = Cluster::builder(release).security(Security::Plain).members(1).start();
        let settings = configure(&cluster);
        let write = |cluster: &Cluster, value| (0..10).for_each(|_| cluster.put("key", value));
        write(&cluster, "first");
        let old = settings.path("old.db");
        cluster.etcdctl(["snapshot", "save", text(&old)]);
        write(&cluster, "second");
        lifeboat().run(["backup", "--config", text(&settings.file())]).ok();
        assert_eq!(compare(&settings), (String::new(), json!(0)));

        cluster.kill(0);
        assert_eq!(compare(&settings), (String::new(), json!(null)));
        cluster.start(0);
        cluster.etcdctl(["defrag"]);
        write(&cluster, "third");
        assert_eq!(compare(&settings), (String::new(), json!(10)));
        let printed = lifeboat().run(["status", "--config", text(&settings.file())]).ok().stdout;
        assert!(printed.contains(" and 10 writes would be lost now\n"), "{printed}");

        cluster.restore_with_etcdutl(&old);
        for cause in ["it is at revision 11", "it has never had the data", "raft log was restarted"]
        {
            let (finding, writes) = compare(&settings);
            assert!(
                finding.starts_with("cluster_changed ") && finding.contains(cause),
                "{finding}"
            );
            assert_eq!(writes, json!(null));
            write(&cluster, "other");
        }
    });
}

#[test]
fn daemon_backs_up_a_cluster_that_was_restored_while_it_ran() {
    let mut cluster = Cluster::builder(Etcd::V3_6).security(Security::Plain).members(1).start();
    cluster.put("key", "value");
    let settings = configure(&cluster);
    let daemon = Daemon::start(&settings);
    let reports = settings.path("disk/c/status");
    until("the report", || reports.exists().then_some(()), || daemon.said());

    cluster.stop_all();
    let (data, file) = (cluster.set_data_aside(), settings.file());
    let mut restore = lifeboat().command(["restore", "--config", text(&file)]);
    testbed::Run::of(restore.arg("--data-dir").arg(data.join(cluster.members()[0].name()))).ok();
    cluster.start_all();
    daemon.wait_for_metric("lifeboat_backups_total{cluster=\"c\",repository=\"disk\"} 2");
    assert_eq!(compare(&settings), (String::new(), json!(0)));
    daemon.wait_for_metric("lifeboat_protected{cluster=\"c\",repository=\"disk\"} 1");
}

#[test]
fn revert_that_ends_on_the_same_key_is_found_by_status_and_by_the_next_capture() {
    let mut cluster = Cluster::builder(Etcd::V3_5).security(Security::Plain).members(1).start();
    cluster.put("key", "value");
    let settings = configure(&cluster);
    let yaml = std::fs::read_to_string(settings.file()).unwrap();
    settings.write(
        &yaml.replace("repositories: [disk]", "repositories: [disk], history: {segment-age: 1s}"),
    );
    let mut daemon = Daemon::start(&settings);
    daemon.wait_for_metric("lifeboat_backups_total{cluster=\"c\",repository=\"disk\"} 1");
    let (data, old) = (cluster.members()[0].data_dir().to_owned(), settings.path("old"));
    cluster.stop(0);
    testbed::Run::of(std::process::Command::new("cp").arg("-a").args([&data, &old])).ok();
    cluster.start(0);
    ["order", "heartbeat"].iter().for_each(|key| cluster.put(key, "1"));
    daemon.wait_for_metric("lifeboat_history_revision{cluster=\"c\",repository=\"disk\"} 4");
    daemon.stop();

    cluster.stop(0);
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::rename(old, data).unwrap();
    cluster.start(0);
    ["other", "heartbeat"].iter().for_each(|key| cluster.put(key, "1"));
    let (finding, _) = compare(&settings);
    assert!(finding.ends_with("its revision 3 differs from the recorded one"), "{finding}");

    let daemon = Daemon::start(&settings);
    daemon.wait_for_log("started timeline 2: the cluster's revision 3 differs");
    let has_fallen = || compare(&settings).0.starts_with("revision_fell").then_some(());
    until("the loss", has_fallen, || daemon.said());
}
