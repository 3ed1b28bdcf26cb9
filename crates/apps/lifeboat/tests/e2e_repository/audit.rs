//! Audit records, and the report of a period.

use crate::e2e_repository::{Repo, files, keys::Keys, snapshot, text};
use serde_json::{Value, json};
use std::{
    fs,
    time::{Duration, SystemTime},
};
use testbed::Run;

#[test]
fn operations_are_recorded_with_their_results_and_listed_without_a_key() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name);
    let keyless = Repo::folder(&path("repo"));
    let repo = keyless.clone().encrypted(&Keys::make_in(folder.path()));
    repo.backup(&snapshot()).ok();
    repo.backup(&snapshot()).ok();
    let [latest, first] = repo.names().try_into().unwrap();
    let data = path("data");
    repo.run(["keep", "newest", "--as", "held"]).ok();
    repo.run(["restore", "--data-dir", text(&data), "--dry-run"]).ok();
    repo.run(["prune", "--keep-last", "1", "--dry-run"]).ok();
    assert!(!path("repo/_audit").exists());

    let mut restore = repo.command(["restore", "--data-dir", text(&data)]);
    Run::of(restore.env("SUDO_USER", "eve\n\u{1b}[2J")).ok();
    repo.run(["restore", "--data-dir", text(&data)]).code_is(5);
    repo.run(["export", text(&path("out.db"))]).ok();
    repo.run(["keep", "--remove", "held"]).ok();
    repo.run(["keep", "--remove", "held"]).code_is(1);
    repo.run(["prune", "--keep-last", "1"]).ok();
    repo.run(["rekey", "--all"]).ok();

    let log = keyless.run(["log", "--json"]).ok().stdout;
    let records: Vec<Value> =
        log.lines().rev().map(|line| serde_json::from_str(line).unwrap()).collect();
    let summarize = |record: &Value| {
        json!(["operation", "subject", "backups", "result"].map(|field| &record[field]))
    };
    let point = format!("point {latest}");
    let expected = json!([
        ["restore", point, [], "succeeded"],
        ["restore", point, [], "refused"],
        ["export", point, [], "succeeded"],
        ["unpin", "pin held", [], "succeeded"],
        ["unpin", "pin held", [], "failed"],
        ["prune", "", [first], "succeeded"],
        ["rekey", "all backups and history", [], "succeeded"],
    ]);
    assert_eq!(Value::from_iter(records.iter().map(summarize)), expected);
    let user = Run::of(std::process::Command::new("id").arg("-un")).ok().stdout;
    assert_eq!(records[0]["user"], user.trim());

    let table = keyless.run(["log"]).ok().stdout;
    assert_eq!(table.lines().count(), 1 + records.len(), "{table}");
    assert!(table.contains("eve\\n\\u001b[2J as "), "{table}");
    assert_eq!(keyless.run(["log", "--until", "1h"]).ok().stdout, "");
    keyless.run(["log", "--cluster", "prdo"]).code_is(1).stderr_has(&["cluster prdo"]);
    for usage in ["--since 1h --until 2h", "history --report", "--follow", "--limit 3"] {
        keyless.run(["log"].into_iter().chain(usage.split(' '))).code_is(2);
    }

    let damaged = &files(&path("repo/_audit"))[0];
    fs::write(damaged, "{").unwrap();
    let name = damaged.file_name().unwrap().to_str().unwrap();
    let run = keyless.run(["log", "--json"]).code_is(3).stderr_has(&[name]);
    assert_eq!(run.stdout.lines().count(), records.len() - 1);
}

#[test]
fn report_measures_the_rpo_only_where_backups_are_left() {
    let folder = tempfile::tempdir().unwrap();
    let repo = Repo::folder(&folder.path().join("repo"));
    let file = folder.path().join("snapshot.db");
    fs::copy(snapshot(), &file).unwrap();
    let now = SystemTime::now();
    for hours in [20, 19, 18, 17, 7, 1] {
        let time = now - Duration::from_hours(hours);
        fs::File::open(&file).unwrap().set_modified(time).unwrap();
        repo.run(["backup", "--cluster", "prod", "--from-file", text(&file)]).done();
    }
    let read_rpo = |since| {
        let report = repo.run(["log", "--report", "--json", "--since", since]).ok().json();
        let rpo = &report["clusters"][0]["rpo"];
        let hours = |field: &str| rpo[field].as_i64().map(|seconds| seconds / 3600);
        (hours("seconds"), hours("measured_seconds"))
    };
    assert_eq!(read_rpo("19h"), (Some(10), Some(10)));
    assert_eq!(read_rpo("30h"), (None, Some(10)), "the cluster had no backup yet");

    let oldest = repo.names().pop().unwrap();
    repo.run(["keep", &oldest, "--as", "first"]).ok();
    repo.run(["prune", "--keep-last", "2"]).ok();
    assert_eq!(read_rpo("19h"), (None, Some(10)), "the outage outlasts the backup before it");
    assert_eq!(read_rpo("16h"), (Some(10), Some(10)));
    let report = repo.run(["log", "--report", "--since", "19h"]).ok().stdout;
    for part in ["unknown for", "No evidence", "prune", "3 backups"] {
        assert!(report.contains(part), "{report}");
    }
}
