//! Mishaps after which the backups must still restore this cluster, or the verdict must change.

use serde_json::Value;
use std::{fs, process::Command};
use testbed::{Cluster, Etcd, Run, Security, Tool, until};

use crate::e2e_serve::{Daemon, Settings, lifeboat, listed, minutes_ago, text};

const PLACE: &str = r#"cluster="c",repository="disk""#;

fn start_etcd(value: &str) -> Cluster {
    let cluster = Cluster::builder(Etcd::V3_6).security(Security::Plain).members(1).start();
    cluster.put("owner", value);
    cluster
}

fn configure(cluster: &Cluster, cron: &str, repository: &str, more: &str) -> Settings {
    Settings::new(&format!(
        "clusters: [{{name: c, endpoints: ['{}'], repositories: [disk], schedule: '{cron}', {more}}}]
repositories: [{{name: disk, url: '{repository}', retention: {{keep-last: 1}}}}]
spool: FOLDER/spool
http: {{listen: '127.0.0.1:0'}}
",
        cluster.client_url(0),
    ))
}

#[test]
fn second_name_is_refused_only_for_the_same_cluster() {
    let mut cluster = start_etcd("production");
    let (folder, endpoints) = (cluster.folder().to_owned(), cluster.endpoints());
    let back_up = |flags: &str| {
        let line = format!("backup --repo repo --endpoints {endpoints} --cluster {flags}");
        Run::of(lifeboat().command(line.split(' ')).current_dir(&folder))
    };
    back_up("prod").ok();
    cluster.put("later", "write");
    back_up("prdo").code_is(5).stderr_has(&["already backed up as prod", "--accept-loss"]);
    assert!(!folder.join("repo/prdo").exists());
    back_up("renamed --accept-loss").ok();
    back_up("renamed").ok();

    // The same peer URL and token give an unrelated cluster the same ID.
    cluster.stop_all();
    cluster.set_data_aside();
    cluster.start_all();
    (0..3).for_each(|_| cluster.put("owner", "staging"));
    back_up("staging").ok();
}

/// Three members that have the same revision, but one has another value.
fn start_differing_members() -> Cluster {
    let mut cluster = Cluster::builder(Etcd::V3_6).security(Security::Plain).lay_out();
    let snapshots = ["same", "other"].map(|value| {
        let file = cluster.folder().join(value);
        start_etcd(value).etcdctl(["snapshot", "save", text(&file)]);
        file
    });
    for (index, member) in cluster.members().iter().enumerate() {
        let mut restore = Command::new(Etcd::V3_6.file_tool());
        restore.args(["snapshot", "restore", text(&snapshots[index / 2])]);
        restore.args(["--name", member.name(), "--initial-cluster", &cluster.initial_cluster()]);
        restore.args(["--initial-advertise-peer-urls", &cluster.peer_url(index)]);
        Run::of(restore.arg("--data-dir").arg(member.data_dir())).ok();
    }
    cluster.start_all();
    cluster
}

#[test]
fn backup_of_differing_members_is_stored_but_is_no_success() {
    let cluster = start_differing_members();
    let settings = configure(&cluster, &minutes_ago(60), "FOLDER/disk", "");
    let yaml = fs::read_to_string(settings.file()).unwrap();
    let hooks = "hooks: [{on: [success], command: [/usr/bin/touch, FOLDER/success]},
        {on: [failure], command: [/usr/bin/touch, FOLDER/failure]}]";
    settings.write(&format!("{yaml}{hooks}\n"));
    let mut daemon = Daemon::start(&settings);
    let failures = format!(r#"lifeboat_backup_failures_total{{{PLACE},reason="hash-mismatch"}} 1"#);
    daemon.wait_for_metric(&failures);
    daemon.wait_for_metric(&format!(r#"lifeboat_finding{{{PLACE},kind="backup_unverified""#));
    until("the hook", || settings.path("failure").exists().then_some(()), || daemon.said());
    daemon.stop();
    assert!(!settings.path("success").exists());

    let run = |command| lifeboat().run([command, "--json", "--config", text(&settings.file())]);
    run("backup").code_is(6).stderr_has(&["is not verified"]);
    let list = run("list").ok().json();
    assert_eq!([&list["backups"][0]["state"], &list["backups"][1]["state"]], ["unverified"; 2]);
}

#[test]
fn another_cluster_with_a_copied_config_file_neither_takes_the_slot_nor_prunes() {
    let (shared, cron) = (tempfile::tempdir().unwrap(), minutes_ago(60));
    let repo = text(shared.path());
    let clusters = ["staging", "production"].map(start_etcd);
    let settings = clusters.each_ref().map(|cluster| configure(cluster, &cron, repo, ""));
    let daemons = settings.each_ref().map(|settings| {
        let daemon = Daemon::start(settings);
        daemon.wait_for_metric(&format!("lifeboat_backups_total{{{PLACE}}} 1"));
        daemon
            .wait_for_metric(&format!("lifeboat_prune_last_success_timestamp_seconds{{{PLACE}}}"));
        daemon
    });
    daemons[1].wait_for_metric(&format!("lifeboat_protected{{{PLACE}}} 0"));
    let backups = listed(repo, None);
    assert_eq!(backups.len(), 2);
    let status = |at: usize| lifeboat().run(["status", "--config", text(&settings[at].file())]);
    for at in 0..2 {
        // An etcd that started empty looks the same, and confirming it would accept the loss.
        let report = status(at).code_is(1).stdout;
        assert!(report.contains("cluster_name_shared") && report.contains("restore it first"));
    }
    let restored = settings[1].path("restored");
    let restore = lifeboat().run(["restore", "--repo", repo, "--data-dir", text(&restored)]);
    restore.code_is(5).stderr_has(&["two open timelines"]);

    let confirmed = lifeboat().run(["prune", "--repo", repo, "--first-after-reset", "latest"]).ok();
    assert!(lifeboat().run(["log", "--repo", repo]).ok().stdout.contains(" confirm "));
    let owner =
        format!("now belongs to the cluster with the peer URLs {:?}", clusters[1].peer_url(0));
    assert!(confirmed.stdout.contains(&owner), "{confirmed}");
    status(1).ok();
}

/// Runs in its own PID namespace. File discovery would otherwise follow the API servers that other
/// tests start and stop.
fn without_other_processes(arguments: &[&str]) -> Command {
    let mut command =
        Tool::new("unshare").command(["--map-root-user", "--pid", "--mount-proc", "--kill-child"]);
    command.arg(env!("CARGO_BIN_EXE_lifeboat")).args(arguments);
    command
}

#[test]
fn a_changed_file_is_stored_without_waiting_for_the_schedule() {
    let (cluster, host) = (start_etcd("production"), tempfile::tempdir().unwrap());
    let key = host.path().join("ca.key");
    fs::write(&key, "old").unwrap();
    let more = format!("include: [{key:?}], include-unencrypted: true, discover-files: true");
    let settings = configure(&cluster, &minutes_ago(60), "FOLDER/disk", &more);
    let serve = without_other_processes(&["serve", "--config"]);
    let daemon = Daemon::start_by(serve, &settings, "http", "log");
    daemon.wait_for_metric(&format!("lifeboat_protected{{{PLACE}}} 1"));

    fs::write(host.path().join("next"), "new").unwrap();
    fs::rename(host.path().join("next"), &key).unwrap();
    daemon.wait_for_metric(&format!("lifeboat_backups_total{{{PLACE}}} 2"));
    let file = settings.file();
    let is_quiet = || {
        let status =
            Run::of(&mut without_other_processes(&["status", "-q", "--config", text(&file)]));
        status.code == Some(0) && status.stdout.is_empty()
    };
    until("a status without findings", || is_quiet().then_some(()), || daemon.said());
    let (data, files) = (settings.path("data"), settings.path("files"));
    let flags = ["--config", text(&file), "--data-dir", text(&data), "--include-to", text(&files)];
    lifeboat().run([&["restore"], &flags[..]].concat()).ok();
    assert_eq!(fs::read_to_string(files.join(key.strip_prefix("/").unwrap())).unwrap(), "new");
}

#[test]
fn history_that_a_capture_still_encrypts_to_a_replaced_key_is_a_problem() {
    let cluster = start_etcd("production");
    let [old, new] = [(); 2].map(|()| testbed::generate_age_key().to_public().to_string());
    let settings =
        configure(&cluster, &minutes_ago(60), "FOLDER/disk", "history: {segment-age: 1s}");
    let yaml = fs::read_to_string(settings.file()).unwrap();
    let encrypt_to = |key| yaml.replace("retention:", &format!("recipients: [{key}], retention:"));
    settings.write(&encrypt_to(&old));
    let daemon = Daemon::start(&settings);
    let file = settings.file();
    let run = |command| lifeboat().run([command, "--json", "--config", text(&file)]);
    let record = |key| {
        cluster.put(key, "value");
        let is_recorded = || {
            let status = run("status").json()["clusters"][0].clone();
            let point = &status["restorable_until"];
            (point["source"] == "history" && point["revision"] == cluster.revision())
                .then_some(status)
        };
        until("the write in history", is_recorded, || daemon.said())
    };
    assert_eq!(record("first")["protected"], true);

    settings.write(&encrypt_to(&new));
    run("backup").ok();
    let finding = &record("second")["attention"][0];
    assert_eq!(finding["kind"], "key_mismatch");
    assert!(finding["message"].as_str().unwrap().contains("the history after"), "{finding}");
}

#[test]
fn a_daemon_whose_key_another_host_has_rotated_steps_back_until_it_has_the_new_one() {
    let cluster = start_etcd("production");
    let [old, new] = [(); 2].map(|()| testbed::generate_age_key().to_public().to_string());
    let settings =
        configure(&cluster, &minutes_ago(60), "FOLDER/disk", "history: {segment-age: 1s}");
    let yaml = fs::read_to_string(settings.file()).unwrap();
    let encrypt_to = |key| yaml.replace("retention:", &format!("recipients: [{key}], retention:"));
    let (file, repo) = (settings.file(), settings.path("disk"));
    let back_up = |key| {
        settings.write(&encrypt_to(key));
        cluster.put("key", "value");
        lifeboat().run(["backup", "--config", text(&file)])
    };
    back_up(&old).ok();
    back_up(&new).ok();
    for directory in fs::read_dir(repo.join("c/snapshots")).unwrap() {
        let path = directory.unwrap().path().join("manifest.json");
        let mut manifest: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
        // The endpoint is a loopback address, which identifies a cluster only on one host.
        manifest["host"] = "another".into();
        manifest["etcd"]["members"] = Value::Array(Vec::new());
        fs::write(path, manifest.to_string()).unwrap();
    }

    settings.write(&encrypt_to(&old));
    let daemon = Daemon::start(&settings);
    daemon
        .wait_for_metric(&format!(r#"lifeboat_backup_failures_total{{{PLACE},reason="settings""#));
    daemon.wait_for_metric(&format!(r#"lifeboat_finding{{{PLACE},kind="key_mismatch""#));
    daemon.wait_for_log("cannot start history capture; retrying: the recipients of this host");
    assert_eq!(listed(text(&repo), None).len(), 2);
    back_up(&old).code_is(6).stderr_has(&["has newer recipients"]);
    // That the cluster's other repository has the new key does not help this one.
    let other = format!("\nrepositories: [{{name: other, url: /other, recipients: [{new}]}}, ");
    let both = encrypt_to(&old).replace("[disk]", "[disk, other]");
    settings.write(&both.replace("\nrepositories: [", &other));
    for url in [["--repo", "disk"], ["--repo", text(&repo)]] {
        let prune = [&["prune", "--config", text(&file), "--keep-last=1"][..], &url].concat();
        lifeboat().run(prune).code_is(5).stderr_has(&["the recipients of this host are outdated"]);
    }
    assert_eq!(listed(text(&repo), None).len(), 3);

    daemon.reload(&settings, &encrypt_to(&new));
    daemon.wait_for_metric(&format!("lifeboat_protected{{{PLACE}}} 1"));
}
