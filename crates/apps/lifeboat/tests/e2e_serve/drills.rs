//! Scheduled drills, as metrics, hooks and `status` show them.

use repository::{Repository, drills::DrillReport};
use serde_json::Value;
use testbed::{Cluster, Etcd, Security, until};

use crate::e2e_serve::{Daemon, Settings, lifeboat, minutes_ago, text};

#[test]
fn a_drill_that_cannot_run_fails_and_passes_once_its_settings_are_corrected() {
    let cluster = Cluster::builder(Etcd::V3_6).security(Security::Plain).members(1).start();
    cluster.put("key", "value");
    let slot = minutes_ago(60);
    let yaml = |etcd: &str| {
        format!(
            "clusters:
- {{name: c, endpoints: ['{}'], repositories: [disk], schedule: '{slot}',
   drill: {{schedule: '{slot}', at: random, etcd: '{etcd}'}}}}
repositories: [{{name: disk, url: FOLDER/disk}}]
spool: FOLDER/spool
http: {{listen: '127.0.0.1:0'}}
hooks: [{{on: [failure], command: [sh, -c, 'cat >>FOLDER/events']}}]
",
            cluster.client_url(0),
        )
    };
    let settings = Settings::new(&yaml("FOLDER/absent"));
    let file = settings.file();
    let status = || lifeboat().run(["status", "--config", text(&file)]).ok().stdout;
    let place = r#"cluster="c",repository="disk""#;
    lifeboat().run(["config", "check", text(&file)]).code_is(2).stderr_has(&["c.drill.etcd: "]);

    let other = Settings::new(&yaml(text(&Etcd::V3_5.server())));
    let check = lifeboat().run(["config", "check", text(&other.file())]).code_is(6);
    check.stderr_has(&["clusters.c.drill: ", "needs etcd 3.6"]);

    let mut daemon = Daemon::start(&settings);
    daemon.wait_for_metric(&format!(
        r#"lifeboat_drill_failures_total{{{place},reason="etcd_not_found"}} 1"#
    ));
    let events = || std::fs::read_to_string(settings.path("events")).unwrap_or_default();
    until("the hook", || events().contains(r#""reason":"drill""#).then_some(()), || daemon.said());
    let shown = status();
    assert!(shown.contains("drill_failed") && shown.contains("etcd not found"), "{shown}");

    // A drill of the latest point does not replace the scheduled one of a random point.
    let etcd = Etcd::V3_6.server();
    lifeboat().run(["drill", "--config", text(&file), "--etcd", text(&etcd)]).ok();
    daemon.reload(&settings, &yaml(text(&etcd)));
    daemon.wait_for_log("drill passed");
    daemon.stop();
    assert!(status().contains("s)  -\n"), "{}", status());
    assert_eq!(settings.path("spool").read_dir().unwrap().count(), 0);

    let mut daemon = Daemon::start(&settings);
    for name in ["last_success_timestamp_seconds", "recovery_seconds", "interval_seconds"] {
        daemon.wait_for_metric(&format!("lifeboat_drill_{name}{{{place}}}"));
    }
    daemon.wait_for_metric(&format!("lifeboat_drill_failed{{{place}}} 0"));
    daemon.wait_for_log("drill skipped");
    assert!(!daemon.said().contains("drill started"), "{}", daemon.said());

    // Nor does a drill without an API server replace one with it.
    let with_api_server = "at: random, kube-apiserver: /bin/false";
    daemon.reload(&settings, &yaml(text(&etcd)).replace("at: random", with_api_server));
    daemon.wait_for_log("drill failed");
    daemon.stop();
}

#[test]
fn best_effort_drill_that_cannot_run_raises_no_alarm() {
    let cluster = Cluster::builder(Etcd::V3_6).security(Security::Plain).members(1).start();
    cluster.put("key", "value");
    let etcd = Etcd::V3_6.server();
    let yaml = format!(
        "clusters:
- {{name: c, endpoints: ['{}'], repositories: [disk], schedule: '{}',
   drill: {{schedule: '@every 2s', best-effort: true, etcd: {etcd:?}, kube-apiserver: /bin/false}}}}
repositories: [{{name: disk, url: FOLDER/disk}}]
spool: FOLDER/spool
http: {{listen: '127.0.0.1:0'}}
",
        cluster.client_url(0),
        minutes_ago(60),
    );
    let settings = Settings::new(&yaml);
    let mut daemon = Daemon::start(&settings);
    daemon.wait_for_metric("lifeboat_backups_total{cluster=\"c\",repository=\"disk\"} 1");
    daemon.wait_for_log("drill skipped: the point contains no Kubernetes objects");
    assert!(!daemon.said().contains("drill failed"), "{}", daemon.said());
    let status = || lifeboat().run(["status", "--json", "--config", text(&settings.file())]);
    let entry = &status().ok().json()["clusters"][0];
    assert!(entry["drill"].is_null() && entry["attention"][0].is_null(), "{entry}");

    daemon.reload(&settings, &yaml.replace(", kube-apiserver: /bin/false", ""));
    daemon.wait_for_log("drill passed");
    daemon.stop();
}

#[test]
fn stopping_the_daemon_during_a_drill_removes_the_restored_data() {
    let cluster = Cluster::builder(Etcd::V3_6).security(Security::Plain).members(1).start();
    let slot = minutes_ago(60);
    let settings = Settings::new(&format!(
        "clusters:
- {{name: c, endpoints: ['{}'], repositories: [disk], schedule: '{slot}',
   drill: {{schedule: '{slot}', etcd: FOLDER/etcd}}}}
repositories: [{{name: disk, url: FOLDER/disk}}]
spool: FOLDER/spool
http: {{listen: '127.0.0.1:0'}}
",
        cluster.client_url(0),
    ));
    // This etcd reports its version, but never serves.
    let (etcd, started) = (settings.path("etcd"), settings.path("started"));
    let script = format!(
        "#!/bin/sh\n[ $1 != --version ] || exec {} $1\n: >{}\nexec /bin/sleep 600\n",
        text(&Etcd::V3_6.server()),
        text(&started),
    );
    std::fs::write(&etcd, script).unwrap();
    std::fs::set_permissions(&etcd, std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();

    let mut daemon = Daemon::start(&settings);
    until("the drill's etcd", || started.exists().then_some(()), || daemon.said());
    daemon.stop();
    assert_eq!(settings.path("spool").read_dir().unwrap().count(), 0);
    assert!(!settings.path("disk/c/drills").exists());
}

#[test]
fn scheduled_verification_reads_the_latest_or_a_random_backup() {
    let cluster = Cluster::builder(Etcd::V3_6).security(Security::Plain).members(1).start();
    for at in ["latest", "random"] {
        let settings = Settings::new(&format!(
            "clusters:
- {{name: c, endpoints: ['{}'], repositories: [disk], verify: {{cron: '* * * * *', at: {at}}},
   schedule: {{cron: '{}', catch-up: false}}}}
repositories: [{{name: disk, url: FOLDER/disk}}]
spool: FOLDER/spool
http: {{listen: '127.0.0.1:0'}}
",
            cluster.client_url(0),
            minutes_ago(60),
        ));
        for value in ["1", "2"] {
            cluster.put("key", value);
            lifeboat().run(["backup", "--config", text(&settings.file())]).ok();
        }
        let mut daemon = Daemon::start(&settings);
        daemon.wait_for_log("sound=1");
        daemon.stop();

        let backups = settings.path("disk/c/snapshots").read_dir().unwrap();
        let latest = backups.map(|entry| entry.unwrap().path()).max().unwrap();
        std::fs::write(latest.join("manifest.json"), "{").unwrap();
        std::fs::remove_dir_all(settings.path("disk/c/checks")).unwrap();
        let mut daemon = Daemon::start(&settings);
        daemon.wait_for_log("cannot read the manifest of the latest backup");
        daemon.stop();
    }
}

#[test]
fn verification_and_best_effort_drill_that_were_missed_run_at_the_next_start() {
    let cluster = Cluster::builder(Etcd::V3_6).security(Security::Plain).members(1).start();
    cluster.put("key", "value");
    let etcd = Etcd::V3_6.server();
    let yaml = |slot: &str| {
        format!(
            "clusters:
- {{name: c, endpoints: ['{}'], repositories: [disk], schedule: {{cron: '{slot}', catch-up: false}},
   verify: {{cron: '{slot}', sample: 1/1}}, drill: {{schedule: '{slot}', best-effort: true, etcd: {etcd:?}}}}}
repositories: [{{name: disk, url: FOLDER/disk}}]
spool: FOLDER/spool
http: {{listen: '127.0.0.1:0'}}
",
            cluster.client_url(0),
        )
    };
    let settings = Settings::new(&yaml(&minutes_ago(60)));
    let file = settings.file();
    for command in ["backup", "verify"] {
        lifeboat().run([command, "--config", text(&file)]).ok();
    }
    // Date the verification, and a drill that passed, before the last slot.
    let (long_ago, checks) = ("2026-01-01T00:00:00Z", settings.path("disk/c/checks"));
    let record = checks.read_dir().unwrap().next().unwrap().unwrap().path();
    let mut check: Value = serde_json::from_slice(&std::fs::read(&record).unwrap()).unwrap();
    check["at"] = long_ago.into();
    std::fs::write(record, check.to_string()).unwrap();
    let started = long_ago.parse().unwrap();
    let mut report = DrillReport::new("c".parse().unwrap(), String::new(), String::new(), started);
    report.passed = true;
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
        let repository = Repository::open(stores::Store::local(settings.path("disk"))).await;
        repository.unwrap().store_drill(&report).await.unwrap();
    });

    let mut daemon = Daemon::start(&settings);
    daemon.wait_for_log("sound=1");
    daemon.wait_for_log("drill passed");
    daemon.stop();

    let mut daemon = Daemon::start(&settings);
    daemon.wait_for_log("drill skipped: one has passed");
    daemon.stop();
    assert_eq!(checks.read_dir().unwrap().count(), 2, "nothing was missed this time");
}
