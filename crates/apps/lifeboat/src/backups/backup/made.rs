//! Makes the backups, and prints what came of them.

use super::super::events::Show;
use crate::{
    context::CommandContext,
    interrupt::Interrupt,
    output::{self, Format, humanize_bytes},
    report::{Exit, Failure, help},
};
use advice::FailureKind;
use backup::{BackupReport, Event, Job, RunPulse, TargetError, TargetReport, Watcher};
use repository::{ClusterName, Manifest, lease::SystemClock};
use serde::Serialize;
use std::sync::{Arc, Mutex};
use tokio::sync::watch;

#[derive(Serialize)]
struct ReportJson<'a> {
    cluster: &'a ClusterName,
    results: Vec<ResultJson<'a>>,
}

#[derive(Serialize)]
struct ResultJson<'a> {
    repository: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    manifest: Option<&'a Manifest>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

/// Makes one backup after the other. One that fails does not keep the others from theirs.
pub(super) async fn make_backups(
    context: &CommandContext,
    jobs: &[Job],
    interrupt: &Interrupt,
) -> Result<(), Failure> {
    // Several may run at once, and only one of them would hear of the signal.
    let (tell, stopped) = watch::channel(false);
    let hear = async {
        interrupt.wait().await;
        tell.send_replace(true);
        std::future::pending::<()>().await;
    };
    let runs = jobs.iter().take_while(|_| !interrupt.is_requested()).map(|job| {
        let pulse = Arc::new(RunPulse::default());
        (make_backup(context, job, stopped.clone(), Arc::clone(&pulse)), pulse)
    });
    let mut failed = None;
    let clock = SystemClock::default();
    let all = backup::run_in_turn(runs, &clock, |ended| match (ended, &failed) {
        (Ok(()), _) => {}
        (Err(failure), None) => failed = Some(failure),
        (Err(failure), Some(_)) => failure.warn(),
    });
    tokio::select! {
        () = all => {}
        () = hear => {}
    }
    failed.map_or(Ok(()), Err)
}

async fn make_backup(
    context: &CommandContext,
    job: &Job,
    mut stopped: watch::Receiver<bool>,
    pulse: Arc<RunPulse>,
) -> Result<(), Failure> {
    let names: Vec<_> = job.targets.iter().map(|target| target.name.clone()).collect();
    let show = Show::new(job.cluster.as_str(), names.clone());
    let printer = show.watcher();
    // What is there is told at once: other stores may be waited for much longer.
    let printed: Arc<Mutex<Result<(), Failure>>> = Arc::new(Mutex::new(Ok(())));
    let (told, is_simple) = (Arc::clone(&printed), context.format == Format::Simple);
    let (record_release, release) = watch::channel(Ok(()));
    let watcher = Watcher::new(move |event| {
        if let Event::VolumeReleased(result) = &event {
            _ = record_release.send_replace(result.clone());
        }
        let line = match &event {
            Event::Committed { repository, manifest } if is_simple => {
                Some(line(&names[*repository], manifest))
            }
            _ => None,
        };
        printer.tell(event);
        if let Some(line) = line {
            let mut told = told.lock().expect("no holder of the lock panics");
            let now = output::print_result(&line);
            if told.is_ok() {
                *told = now;
            }
        }
    });
    let interrupted = async {
        let _ = stopped.wait_for(|stopped| *stopped).await;
    };
    let report = show.run_backup(job, &pulse.watch_events(watcher), interrupted).await;
    let result = report.map_err(Failure::from).and_then(|report| {
        std::mem::replace(&mut *printed.lock().expect("no holder of the lock panics"), Ok(()))?;
        tell(context, &job.cluster, &report)
    });
    let Err(error) = release.borrow().clone() else { return result };
    let message = format!("cannot release the volume snapshot of {}: {error}", job.cluster);
    let help = "correct the release command, and run it to free the snapshot";
    let failure = Failure::new(Exit::Failed, message, help);
    result.inspect_err(|_| failure.warn()).and(Err(failure))
}

/// The result, and the failure if any repository has no backup or a member differs.
fn tell(
    context: &CommandContext,
    cluster: &ClusterName,
    report: &BackupReport,
) -> Result<(), Failure> {
    let results = report.results.iter();
    if context.format == Format::Json {
        let results = results.map(|target| ResultJson {
            repository: &target.url,
            name: target.result.as_ref().ok().map(|manifest| manifest.id.to_string()),
            manifest: target.result.as_ref().ok(),
            error: target.result.as_ref().err().map(|error| etcd_live::one_line(error)),
        });
        output::print_result(&output::to_json_line(&ReportJson {
            cluster,
            results: results.collect(),
        }))?;
    } else if context.format != Format::Simple {
        let made = results.filter_map(|target| Some((target, target.result.as_ref().ok()?)));
        let rows: Vec<_> = made.map(|(target, made)| row(target, made)).collect();
        output::print_result(&output::render_rows(context.format, &HEADERS, &rows))?;
    }
    let failed: Vec<_> = report
        .results
        .iter()
        .filter_map(|target| Some((target, target.result.as_ref().err()?)))
        .collect();
    match failed.as_slice() {
        [] => Ok(()),
        [(target, error), ..] => {
            let is_in_doubt =
                failed.iter().any(|(_, error)| matches!(error, TargetError::Unconfirmed { .. }));
            let lacking = if is_in_doubt { "no confirmed backup" } else { "no new backup" };
            let message = match (failed.len(), report.results.len()) {
                (n, all) if n == all => format!("{lacking} of {cluster} in {}", target.name),
                (n, all) => format!("{lacking} of {cluster} in {n} of {all} repositories"),
            };
            if matches!(error, TargetError::Interrupted) {
                return Err(Failure::caused(Exit::Interrupted, message, *error, help(*error)));
            }
            let kind = report.failure().unwrap_or(FailureKind::Failed);
            Err(Failure::from_kind(kind, message, error))
        }
    }
}

const HEADERS: [&str; 7] = ["Cluster", "Name", "Repository", "Revision", "Keys", "Size", "Stored"];

fn row(target: &TargetReport, manifest: &Manifest) -> Vec<String> {
    vec![
        manifest.cluster.to_string(),
        manifest.id.to_string(),
        target.name.clone(),
        manifest.etcd.revision.to_string(),
        manifest.etcd.live_keys.to_string(),
        humanize_bytes(manifest.db.bytes),
        humanize_bytes(manifest.stored_bytes()),
    ]
}

fn line(repository: &str, manifest: &Manifest) -> String {
    format!(
        "{}: {} in {}: revision {}, {} keys, {} stored as {}{}, verified\n",
        manifest.cluster,
        manifest.id,
        repository,
        manifest.etcd.revision,
        manifest.etcd.live_keys,
        humanize_bytes(manifest.db.bytes),
        humanize_bytes(manifest.stored_bytes()),
        if manifest.encryption.is_some() { ", encrypted" } else { "" },
    )
}
