//! Backs up, captures, verifies and prunes through each front end.

use super::{
    cell::Cell,
    process::{Background, wait_for_history},
};
use crate::e2e_operator::pods;
use jiff::Timestamp;
use operator::conditions;
use serde_json::{Value, json};
use snapshot::{DigestRule, Snapshot};

pub(super) async fn back_up(cell: &Cell<'_>) -> String {
    match cell.front_end {
        "cli" => drop(cell.run("backup").ok()),
        "daemon" => {
            cell.serve(json!({ "schedule": testbed::distant_schedule() }))
                .wait_for_any(&["backups_total"]);
        }
        "operator" => drop(cell.run_schedule(json!({})).await),
        other => panic!("{other} does not back up"),
    }
    compare_with_etcd(cell)
}

pub(super) async fn capture(cell: &Cell<'_>) -> String {
    match cell.front_end {
        "cli" => {
            let _capture = Background::start(cell.command("history capture --segment-age 1s"));
            record_write(cell)
        }
        "daemon" => {
            let _daemon = cell.serve(json!({ "history": { "segment-age": "1s" } }));
            record_write(cell)
        }
        "operator" => {
            cell.create_schedule(json!({ "history": { "segmentAge": "1s" } })).await;
            record_write(cell)
        }
        other => panic!("{other} does not capture"),
    }
}

/// Writes after the capture's base backup, so that only history has the write.
fn record_write(cell: &Cell<'_>) -> String {
    let etcd = &cell.fixtures.etcd;
    wait_for_history(cell.directory.path(), &cell.repository, etcd.revision());
    etcd.put("a", &cell.name);
    wait_for_history(cell.directory.path(), &cell.repository, etcd.revision());
    compare_with_etcd(cell)
}

fn compare_with_etcd(cell: &Cell<'_>) -> String {
    cell.run("export out.db").ok();
    let snapshot = Snapshot::open(&cell.path("out.db")).unwrap().walk(&mut drop).unwrap();
    let snapshot = snapshot.prove(DigestRule::Required, &mut drop).unwrap();
    let stored = (snapshot.survey().revision().0, snapshot.hash_kv(None).unwrap().hash);
    let revision = cell.fixtures.etcd.revision();
    let live = (revision, cell.fixtures.etcd.common_hashkv(revision).hash);
    if stored == live { "exact".to_owned() } else { format!("{stored:?} instead of {live:?}") }
}

pub(super) async fn verify(cell: &Cell<'_>) -> String {
    let verdict = match cell.front_end {
        "cli" => verify_by_command(cell),
        "daemon" => verify_by_daemon(cell),
        "operator" => verify_by_operator(cell).await,
        other => panic!("{other} does not verify"),
    };
    let state = &list_backups(cell)[0]["state"];
    if (state == "damaged") != (verdict == "damaged") {
        return format!("{verdict}, but listed as {state}");
    }
    verdict.to_owned()
}

fn verify_by_command(cell: &Cell<'_>) -> &'static str {
    let run = cell.run("verify");
    match run.code {
        Some(0) => "verified",
        Some(1) => "failed",
        Some(3) => "damaged",
        _ => panic!("{run}"),
    }
}

fn verify_by_daemon(cell: &Cell<'_>) -> &'static str {
    const INTACT: &str = "verification_backups_total";
    const DAMAGED: &str = "verification_damaged_backups_total";
    const FAILED: &str = "verification_failures_total";
    let daemon = cell.serve(json!({ "verify": { "cron": "@every 1s", "at": "latest" } }));
    let raised = daemon.wait_for_any(&[INTACT, DAMAGED, FAILED]);
    // The runs after the one that finds the damage fail, so the order matters.
    let verdicts =
        [(DAMAGED, "damaged"), (FAILED, "failed"), ("verification_checksums_only", "checksums")];
    let found = verdicts.into_iter().find(|(metric, _)| raised.iter().any(|it| it == metric));
    found.map_or("verified", |(_, verdict)| verdict)
}

async fn verify_by_operator(cell: &Cell<'_>) -> &'static str {
    let Cell { world, name, .. } = cell;
    // An active schedule would take a first backup, because etcd does not have a falsified HashKV.
    let verify = json!({ "schedule": testbed::distant_schedule() });
    cell.create_schedule(json!({ "verify": verify, "suspend": true })).await;
    world.kubectl(&["annotate", "etcdbackupschedule", name, "lifeboat.dev/verify-now=1"]);
    pods::run(world, &pods::job(world, name).await, "/no-volume", world.folder()).await;
    let status = cell.wait_for_schedule(|it| json!(it.verify)["last"].is_object()).await;
    let result = &json!(status.verify)["last"];
    match result["cause"].as_str() {
        Some("damaged_backup") => "damaged",
        Some("missing_identity") => "failed",
        Some(_) => panic!("unexpected cause: {result}"),
        None if result.to_string().contains("only the stored checksums") => "checksums",
        None => "verified",
    }
}

/// Creates a backup, and applies the retention rule that the row is named after.
pub(super) async fn prune(cell: &Cell<'_>) -> String {
    let (rule, count) = cell.row.split_once(' ').unwrap();
    let (count, started) = (count.parse::<u32>().unwrap(), Timestamp::now());
    match cell.front_end {
        "cli" => {
            cell.run("backup").ok();
            cell.run(&format!("prune --{rule} {count}")).ok();
        }
        "daemon" => {
            let daemon = cell.serve(
                json!({ "schedule": testbed::distant_schedule(), "retention": { rule: count } }),
            );
            daemon.wait_for_any(&["prune_last_success_timestamp_seconds", "prune_failures_total"]);
        }
        "operator" => {
            let field = rule.replace("-last", "Last").replace("-daily", "Daily");
            cell.run_schedule(json!({ "retention": { field: count } })).await;
            cell.wait_for_schedule(|it| conditions::get(&it.conditions, "Retained").is_some())
                .await;
        }
        other => panic!("{other} does not prune"),
    }
    assert!(cell.run("log").ok().stdout.contains(" prune "), "{} left no record", cell.front_end);
    let read_time = |it: &Value| it["manifest"]["started"].as_str().unwrap().parse().unwrap();
    let mut kept: Vec<Timestamp> = list_backups(cell).iter().map(read_time).collect();
    kept.sort();
    let describe = |time: Timestamp| {
        if time < started { time.strftime("%a%H").to_string() } else { "new".to_owned() }
    };
    Vec::from_iter(kept.into_iter().map(describe)).join(" ")
}

fn list_backups(cell: &Cell<'_>) -> Vec<Value> {
    cell.run("list --json").json()["backups"].as_array().unwrap().clone()
}
