//! Restores or opens a point through each front end.

use super::{
    cell::Cell,
    process::{PROGRAM, between, lifeboat},
};
use crate::e2e_operator::{pods, restores::wait_for_phase};
use operator::api::{EtcdRestore, RestorePhase};
use serde_json::{Value, json};
use snapshot::Snapshot;
use std::{fs, os::unix::fs::MetadataExt, path::Path};
use testbed::{Port, Run};

const TWO_LINES: &str = "two open timelines";

struct Restored {
    /// Without the bump.
    revision: i64,
    version: String,
    /// Everything that the front end shows to the user.
    shown: String,
}

enum Refusal {
    Damaged,
    Ambiguous,
    Loss,
    Other(String),
}

pub(super) async fn restore(cell: &Cell<'_>) -> String {
    let latest = cell.fixtures.revision;
    let at = match cell.row {
        "inexact point" => format!("revision:{}", latest + 1),
        _ => "latest".to_owned(),
    };
    let result = match cell.front_end {
        "cli" => by_command(cell, &at),
        "operator" => by_operator(cell, &at).await,
        "drill" => by_drill(cell, &at),
        "recover" => by_recover(cell, &at),
        "export" => by_export(cell, &at),
        "export kops" => by_kops_export(cell, &at),
        "console" => by_console(cell, &at),
        other => panic!("{other} does not restore"),
    };
    match result {
        Ok(Restored { revision, .. }) if revision != latest => format!("revision {revision}"),
        Ok(Restored { version, shown, .. }) => {
            let minor = Vec::from_iter(version.split('.').take(2)).join(".");
            let note = |text, note| if shown.contains(text) { note } else { "" };
            minor + note("nearest", " inexact") + note(TWO_LINES, " says so")
        }
        Err(Refusal::Damaged) => "damaged".to_owned(),
        Err(Refusal::Ambiguous) => "asks".to_owned(),
        Err(Refusal::Loss) => "loss".to_owned(),
        Err(Refusal::Other(output)) => output,
    }
}

fn check_exit(run: Run) -> Result<Run, Refusal> {
    match run.code {
        Some(0) => Ok(run),
        Some(5) if run.stderr.contains(TWO_LINES) => Err(Refusal::Ambiguous),
        Some(3) if ["--accept-loss", "nearest"].iter().any(|it| run.stderr.contains(it)) => {
            Err(Refusal::Loss)
        }
        Some(3) => Err(Refusal::Damaged),
        _ => Err(Refusal::Other(run.to_string())),
    }
}

/// For front ends that have no exit code for damage.
fn classify_message(text: &str) -> Refusal {
    if text.contains("but the snapshot has") {
        Refusal::Damaged
    } else {
        Refusal::Other(text.to_owned())
    }
}

fn read_data_dir(path: &Path, shown: String) -> Restored {
    let member = data_dir::StoppedMember::new(path.to_owned(), None);
    let store = data_dir::outline(&member).unwrap().store.unwrap();
    // A restore for an older etcd than the data's removes the version.
    let version = store.cluster_version.unwrap_or_else(|| "older".to_owned());
    let database = Snapshot::open(&path.join("member/snap/db")).unwrap().walk(&mut drop).unwrap();
    let (revision, bumped) = database.survey().meta.restore.unwrap();
    assert_eq!(store.revision.0, bumped);
    Restored { revision, version, shown }
}

/// The fixtures' etcd has continued since, so every point would lack its latest writes.
fn run_offline(cell: &Cell<'_>, line: &str) -> Run {
    Run::of(cell.command(line).env_remove("LIFEBOAT_ENDPOINTS"))
}

fn by_command(cell: &Cell<'_>, at: &str) -> Result<Restored, Refusal> {
    let run = check_exit(run_offline(cell, &format!("restore --at {at} --data-dir data")))?;
    Ok(read_data_dir(&cell.path("data"), run.stderr))
}

async fn by_operator(cell: &Cell<'_>, at: &str) -> Result<Restored, Refusal> {
    let Cell { world, name, .. } = cell;
    pods::claim(world, name).await;
    let members = json!([{ "name": "m", "peerUrls": [cell.fixtures.etcd.peer_url(0)] }]);
    let spec = json!({
        "source": { "store": { "name": name, "cluster": "prod", "at": at } },
        "target": { "pvc": { "claimName": name, "members": members } },
        "confirm": name,
    });
    world.make::<EtcdRestore>(name, spec).await;
    if let "two lines" | "inexact point" = cell.row {
        let status = |it: &EtcdRestore| json!(it.status).to_string();
        let is_waiting =
            |it: &_| [TWO_LINES, "KnownLoss"].iter().any(|why| status(it).contains(why));
        let waiting = world.wait_for(name, "a decision", is_waiting).await;
        let (spec, refusal) = match between(&status(&waiting), "end at ", " ") {
            Some(at) => (json!({ "source": { "store": { "at": at } } }), Refusal::Ambiguous),
            None => (json!({ "acceptLoss": true }), Refusal::Loss),
        };
        let patch = json!({ "spec": spec }).to_string();
        let namespace = waiting.metadata.namespace.as_ref().unwrap();
        world.kubectl(&[
            "-n",
            namespace,
            "patch",
            "etcdrestore",
            name,
            "--type=merge",
            "-p",
            &patch,
        ]);
        pods::job(world, name).await;
        return Err(refusal);
    }
    let volume = cell.path("volume");
    fs::create_dir(&volume).unwrap();
    let run = pods::run(world, &pods::job(world, name).await, "/volume", &volume).await;
    if run.code != Some(0) {
        return Err(classify_message(&run.stdout));
    }
    let status = wait_for_phase(world, name, RestorePhase::Succeeded).await.status;
    // The record follows the status.
    let find_record = || cell.run("log").stdout.contains(" EtcdRestore ").then_some(());
    testbed::until("the audit record", find_record, String::new);
    Ok(read_data_dir(&volume.join("m"), json!(status).to_string()))
}

/// A drill fails unless the point is of the same minor version as its etcd.
fn by_drill(cell: &Cell<'_>, at: &str) -> Result<Restored, Refusal> {
    let mut command = cell.command(&format!("drill --json --at {at} --etcd"));
    let report = check_exit(Run::of(command.arg(cell.fixtures.etcd.version().server())))?.json();
    Ok(Restored {
        revision: report["point"]["revision"].as_i64().unwrap(),
        version: report["etcd_version"].as_str().unwrap().to_owned(),
        shown: report["warnings"].to_string(),
    })
}

/// The host is the cell's directory, reached through the demo's local `ssh`. Its etcd service
/// fails to start, so the run ends once the new data is in place.
fn by_recover(cell: &Cell<'_>, at: &str) -> Result<Restored, Refusal> {
    let ports = [Port::take(), Port::take()];
    let [peer, client] = ports.each_ref().map(|port| format!("http://127.0.0.1:{}", port.number));
    let owner = cell.directory.path().metadata().unwrap();
    let cluster = json!({
        "cluster": "prod",
        "ssh": { "state-dir": cell.path("host"), "sudo": false },
        "etcd": {
            "data-dir": cell.path("data"), "owner": format!("{}:{}", owner.uid(), owner.gid()),
            "service": { "command": { "start": "false", "stop": "true", "running": "false" } },
        },
        "hosts": [{
            "host": "127.0.0.1",
            "member": { "name": "m", "peer-urls": [peer], "client-urls": [client] },
        }],
    });
    fs::write(cell.path("prod.yaml"), cluster.to_string()).unwrap();
    // Hashing and copying the binary itself would take longer than the recovery.
    fs::write(cell.path("agent"), format!("#!/bin/sh\nexec '{PROGRAM}' \"$@\"\n")).unwrap();
    let ssh = Path::new("../../../tools/demo/no-sshd").canonicalize().unwrap();
    let path = format!("{}:{}", ssh.display(), std::env::var("PATH").unwrap());
    let line = format!("recover run prod.yaml --backup ./repo --at {at} --agent agent --yes");
    let mut run = Run::of(lifeboat(cell.directory.path(), &line).env("PATH", path));
    if !run.stderr.contains("the service failed to start") {
        run = check_exit(run)?;
    }
    Ok(read_data_dir(&cell.path("data"), run.stderr))
}

fn by_export(cell: &Cell<'_>, at: &str) -> Result<Restored, Refusal> {
    let run = check_exit(run_offline(cell, &format!("export out.db --at {at}")))?;
    let snapshot = Snapshot::open(&cell.path("out.db")).unwrap().walk(&mut drop).unwrap();
    let version = snapshot.survey().cluster_version.clone().unwrap_or_default();
    Ok(Restored { revision: snapshot.survey().revision().0, version, shown: run.stderr })
}

/// This format rewrites the snapshot, and records the etcd version next to it.
fn by_kops_export(cell: &Cell<'_>, at: &str) -> Result<Restored, Refusal> {
    let run = check_exit(run_offline(cell, &format!("export out --format kops --at {at}")))?;
    let backup = fs::read_dir(cell.path("out")).unwrap().next().unwrap().unwrap().path();
    let meta = fs::read(backup.join("_etcd_backup.meta")).unwrap();
    let meta: Value = serde_json::from_slice(&meta).unwrap();
    Ok(Restored {
        revision: between(&run.stdout, "(bumped from ", ")").unwrap().parse().unwrap(),
        version: meta["etcdVersion"].as_str().unwrap().to_owned(),
        shown: run.stderr,
    })
}

fn by_console(cell: &Cell<'_>, at: &str) -> Result<Restored, Refusal> {
    let page = cell.browse(&format!("/clusters/repo/prod/point?at={at}"));
    if let Some((_, problem)) = page.split_once("The contents cannot be listed") {
        return Err(classify_message(problem));
    }
    let read = |label| {
        let value = between(&page, &format!("<dt>{label}</dt><dd class=\"value\">"), "<");
        value.map(str::to_owned).ok_or_else(|| Refusal::Other(page.clone()))
    };
    let (revision, version) = (read("Revision")?.parse().unwrap(), read("etcd version")?);
    Ok(Restored { revision, version, shown: page })
}
