//! A daemon without `clusters` watches those that other hosts back up.

use super::{ADMIN, Daemon, Settings, lifeboat, listed, text, told::Webhook};
use age::secrecy::ExposeSecret;
use codec::Encoding;
use jiff::{SignedDuration, Timestamp};
use repository::{
    Repository,
    history::{AuthState, Block, BlockIndex, TimelineStart},
};
use serde_json::Value;
use stores::Store;
use testbed::{Cluster, Etcd, Identity, Run, S3, Security, until};
use units::Revision;

const COMMON: &str = "spool: FOLDER/spool\nhttp: {listen: '127.0.0.1:0'}\n";

fn start_cluster() -> Cluster {
    let cluster = Cluster::builder(Etcd::V3_7).security(Security::Plain).members(1).start();
    cluster.put("first", "value");
    cluster
}

fn read_events(webhook: &Webhook) -> Vec<Value> {
    let parse =
        |request: &String| serde_json::from_str(request.split_once("\r\n\r\n").unwrap().1).unwrap();
    webhook.requests().iter().map(parse).collect()
}

#[test]
fn frozen_daemon_causes_one_alarm_and_one_recovery_message() {
    let cluster = start_cluster();
    let host = Settings::new(&format!(
        "clusters: [{{name: etcd, endpoints: ['{}'], repositories: [main], schedule: '@every 2s'}}]
repositories: [{{name: main, url: FOLDER/all/site-a, retention: {{keep-last: 3}}}}]
{COMMON}",
        cluster.client_url(0)
    ));
    let writer = Daemon::start(&host);
    writer.wait_until_counted(r#"lifeboat_backups_total{cluster="etcd",repository="main"}"#);

    let webhook = Webhook::start("/hook");
    let heartbeat = Webhook::start("/beat");
    let admin = Settings::new(&format!(
        "repositories: [{{name: all, url: '{}'}}]
defaults: {{stale-after: 15s, prune: false, heartbeat-file: FOLDER/beat}}
hooks: [{{webhook-file: FOLDER/hook}}]
{COMMON}",
        text(&host.path("all"))
    ));
    admin.secret("beat", &heartbeat.url);
    admin.secret("hook", &webhook.url);
    let config = admin.file();
    let run = |command: &[&str]| lifeboat().run([command, &["--config", text(&config)]].concat());
    assert!(run(&["config", "check", "--notify"]).ok().stdout.contains("was delivered"));
    assert_eq!(read_events(&webhook)[0]["event"], "test");
    let mut watcher = Daemon::start(&admin);
    until("a heartbeat", || heartbeat.requests().pop(), || watcher.said());
    assert!(run(&["status"]).ok().stdout.contains("Protected: etcd"));
    run(&["backup"]).code_is(2).stderr_has(&["takes no backups"]);

    // The receiver is down at first.
    admin.secret("hook", "http://127.0.0.1:1/hook");
    writer.signal("STOP");
    watcher.wait_for_log("hook failed");
    let beats = heartbeat.requests().len();
    run(&["config", "check", "--notify"]).code_is(1);
    admin.secret("hook", &webhook.url);
    let alarm = until("the alarm", || read_events(&webhook).get(1).cloned(), || watcher.said());
    assert_eq!(
        (&alarm["event"], &alarm["reason"]),
        (&"unprotected".into(), &"backup_stale".into())
    );
    let message = alarm["text"].as_str().unwrap();
    for part in
        [alarm["host"].as_str().unwrap(), "etcd is NOT PROTECTED in all/site-a", "What to do"]
    {
        assert!(message.contains(part), "{message}");
    }
    // The writer may be frozen between a backup and the report of its limits.
    lifeboat().run(["status", "--stale-after=15s", "--repo", text(&host.path("all"))]).code_is(1);

    // A restart neither repeats the alarm nor forgets it.
    let read_alarms = || std::fs::read_to_string(admin.path("state/alarms.json")).unwrap();
    let is_confirmed = |json: &str| json.contains("all/site-a") && !json.contains("null");
    until("the delivery to be stored", || is_confirmed(&read_alarms()).then_some(()), read_alarms);
    watcher.stop();
    let mut watcher = Daemon::start(&admin);
    watcher.wait_for_metric(r#"lifeboat_protected{cluster="etcd",repository="all/site-a"} 0"#);
    assert_eq!(heartbeat.requests().len(), beats);
    writer.signal("CONT");
    until("the recovery", || read_events(&webhook).get(2).cloned(), || watcher.said());
    until("a heartbeat", || heartbeat.requests().get(beats).cloned(), || watcher.said());
    watcher.stop();
    let events: Vec<_> = read_events(&webhook).iter().map(|event| event["event"].clone()).collect();
    assert_eq!(events, ["test", "unprotected", "protected"]);

    // A cluster that disappears while no daemon runs is not forgotten.
    drop(writer);
    std::fs::rename(host.path("all/site-a"), host.path("all/site-b")).unwrap();
    let watcher = Daemon::start(&admin);
    watcher.wait_for_metric(r#"lifeboat_protected{cluster="etcd",repository="all/site-a"} 0"#);
    let mut status = lifeboat().command(["status", "--config", text(&config)]);
    let status = Run::of(status.env("LIFEBOAT_STATE_DIR", admin.path("state"))).code_is(1);
    assert!(status.stdout.contains("etcd in all/site-a"), "{status}");
}

/// The manual's policy for the hosts of one cluster, as a bucket policy for the test's user.
fn read_documented_policy() -> String {
    let page = include_str!("../../../../../docs/backup/fleet.md");
    let json = page.split("```json\n").nth(1).unwrap().split("```").next().unwrap();
    let json = json.replace("BUCKET", "fleet").replace("PREFIX", "etcd/prod");
    let mut policy: Value = serde_json::from_str(&json).unwrap();
    for statement in policy["Statement"].as_array_mut().unwrap() {
        statement["Principal"] = "*".into();
    }
    policy.to_string()
}

/// Stores three segments of yesterday, as a capture that may not delete leaves them.
async fn store_unmerged_history(store: Store) {
    let hour = Timestamp::from_second(Timestamp::now().as_second() / 3600 * 3600).unwrap();
    let began = hour - SignedDuration::from_hours(24);
    let repository = Repository::open_or_create(store, began).await.unwrap();
    let cluster = "old".parse().unwrap();
    let start = TimelineStart::new(1, began, "1".to_owned(), "the first capture".to_owned());
    repository.begin_timeline(&cluster, &start).await.unwrap();
    for number in 1..=3 {
        let until = began + SignedDuration::from_secs(10 * number);
        let index = BlockIndex {
            timeline: start.id,
            after: Revision(number),
            times: vec![until],
            until,
            caught_up: until,
            fingerprint: 7,
            auth: AuthState::default(),
        };
        let block = Block::seal(&index, b"change", &Encoding::default()).unwrap();
        repository.write_segment(&cluster, &[block]).await.unwrap();
    }
}

#[test]
fn hosts_need_neither_the_private_key_nor_permission_to_delete() {
    let cluster = start_cluster();
    let s3 = S3::start();
    s3.make_bucket("fleet");
    let policy = read_documented_policy();
    s3.request(Identity::Admin, "PUT", "fleet?policy=", &[], Some(policy.as_bytes())).ok();

    let admin_yaml = |retention: &str| {
        format!(
            "repositories:
- {{name: fleet, url: '{}', identities: [FOLDER/key], {ADMIN}, retention: {{{retention}}}}}
- {{name: disk, url: FOLDER/disk}}
defaults: {{verify: '@every 5s', drill: {{schedule: '@yearly', etcd: '{}'}}}}
ignore: [old]
{COMMON}",
            s3.url_in("fleet", "etcd"),
            text(&Etcd::V3_7.server()),
        )
    };
    let admin = Settings::new(&admin_yaml(""));
    admin.admin();
    admin.secret("key", testbed::generate_age_key().to_string().expose_secret());
    let key = admin.path("key");
    let derive = ["init", "--print-writer-key", "--cluster", "prod", "--identity", text(&key)];

    let url = s3.url_in("fleet", "etcd/prod");
    let host = Settings::new(&format!(
        "clusters:
- {{name: prod, endpoints: ['{}'], repositories: [main], schedule: '@every 2s', prune: false,
   history: {{segment-age: 1s}}}}
repositories: [{{name: main, url: '{url}', writer-keys: [FOLDER/writer-key], {ADMIN}}}]
{COMMON}",
        cluster.client_url(0)
    ));
    host.secret("writer-key", &lifeboat().run(derive).ok().stdout);
    host.secret("s3-id", Identity::NoAccess.access_key());
    host.secret("s3-secret", Identity::NoAccess.secret());
    let mut writer = Daemon::start(&host);
    until(
        "three backups",
        || writer.said().matches("backup done").nth(2).map(drop),
        || writer.said(),
    );
    writer.wait_for_metric(r#"lifeboat_protected{cluster="prod",repository="main"} 1"#);
    cluster.put("last", "value");
    let revision = cluster.revision();
    writer.wait_for_metric(&format!(
        r#"lifeboat_history_revision{{cluster="prod",repository="main"}} {revision}"#
    ));
    writer.stop();

    // The host can neither read nor delete what it has stored.
    let config = host.file();
    let on_host =
        |command: &[&str]| lifeboat().run([command, &["--config", text(&config)]].concat());
    let stored = s3.list_in("fleet", "etcd/prod/prod/snapshots/");
    assert_ne!(on_host(&["inspect", "get", "last"]).code, Some(0));
    assert_ne!(on_host(&["prune", "--keep-last", "1"]).code, Some(0));
    assert_eq!(s3.list_in("fleet", "etcd/prod/prod/snapshots/"), stored);

    runtime::block_on(store_unmerged_history(Store::local(admin.path("disk"))));
    let mut watcher = Daemon::start(&admin);
    let place = r#"{cluster="prod",repository="fleet/prod"}"#;
    watcher
        .wait_for_metric(&format!("lifeboat_verification_last_success_timestamp_seconds{place}"));
    watcher.wait_for_metric(&format!("lifeboat_drill_failed{place} 0"));
    assert!(!watcher.metrics().contains(r#"cluster="old""#));

    // One round merges, and the next one deletes the parts.
    let pruning = admin_yaml("keep-daily: 1, keep-history: 1s").replace("ignore: [old]\n", "");
    let count_segments = || {
        let timelines = admin.path("disk/old/history").read_dir().unwrap().flatten();
        let files = timelines.flat_map(|timeline| timeline.path().read_dir().unwrap()).flatten();
        files.filter(|file| text(&file.path()).ends_with(".log")).count()
    };
    for expected in [4, 1] {
        watcher.reload(&admin, &pruning);
        until("merged history", || (count_segments() == expected).then_some(()), || watcher.said());
    }
    let count_backups =
        |names: &[String]| names.iter().filter(|name| name.ends_with("manifest.json")).count();
    let is_pruned = || listed(&url, Some(&s3)).len() < count_backups(&stored);
    until("a prune", || is_pruned().then_some(()), || watcher.said());
    watcher.stop();

    let mut inspect =
        lifeboat().command(["inspect", "get", "last", "--cluster", "prod", "--config"]);
    assert!(Run::of(inspect.arg(admin.file())).ok().stdout.contains("value"));
}
