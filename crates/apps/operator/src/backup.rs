//! The controller of `EtcdBackup`: one backup, made once.
//!
//! ```text
//!   Pending ──▶ Running ──▶ Succeeded        the object stays as it is until its ttl, if it has one
//!      ▲          │   └───▶ Failed           nothing is tried any more
//!      └─back-off─┘
//! ```
//!
//! * What is missing in Kubernetes, a Secret or a store, is waited for, and that is no attempt.
//! * An object is at most in one run: one operator leads, and in it one task per object works.
//! * The spec with which it was begun is kept in the status, and counts from then on, for its deletion too.
//! * Before anything is done, the object is read anew: what a cache says may be older than what was just written.
//! * `Running` is written before the run begins. An operator that finds it without running it knows that another ended
//!   meanwhile: first it looks whether that run's backup is in the store, by the object's uid in the manifest.
//! * An object that is removed takes its run along: the stream is stopped, the Job ended.
//! * The store's own lease keeps two writers apart, whatever Kubernetes believes.

mod attempt;
mod deletion;
mod expiry;
pub mod job;
pub mod live;
mod origin;
pub(crate) mod stored;
pub mod volume_snapshot;
mod waiting;

pub(crate) use deletion::earliest_unlock;

use crate::{
    api::{BackupPhase, DeletionPolicy, EtcdBackup, EtcdBackupStatus},
    conditions::{self, ConditionStatus},
    context::OperatorContext,
    controller::{WatchScope, requeue_at},
    failure::{ConditionReason, Failure},
    schedule::is_schedule_deleted,
};
use attempt::RepositoryAttempt;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{
    Api, Resource, ResourceExt,
    api::{DeleteParams, Preconditions},
    runtime::controller::Action,
};
use repository::{ClusterName, Manifest, Repository};
use std::sync::Arc;

/// The finalizer that keeps an object until its backup is deleted.
pub const FINALIZER: &str = "lifeboat.dev/backup";

/// The label of an object that shows a backup which it did not make.
pub const SYNCED_LABEL: &str = "lifeboat.dev/synced";

/// The annotation by which the backup stays in the store, whatever `deletionPolicy` says.
pub const RETAIN_ANNOTATION: &str = "lifeboat.dev/retain";

/// The condition that reports an ignored change of the spec.
const SPEC_CHANGED: &str = "SpecChanged";

/// The reason of conditions while the store's object lock prevents a deletion.
pub(crate) const LOCKED: &str = "Locked";

/// What the controller does next about an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackupStep {
    /// Do nothing until the object changes.
    AwaitChange,
    /// Do nothing until that time.
    WaitUntil(Timestamp),
    /// Make the backup, as the attempt of that number. `None`: only look whether an earlier attempt has stored it after
    /// all.
    StartAttempt(Option<u32>),
    /// Check the Job of that attempt.
    CheckJob(u32),
    /// Delete the Job and the VolumeSnapshots of the attempt that has ended.
    CleanUp,
    /// Add the finalizer, or remove it.
    SetFinalizer(bool),
    /// Delete the backup in the store, then remove the finalizer.
    DeleteBackup,
    /// Delete the object: its time to live is over.
    DeleteObject,
    /// Report that a change of the spec is ignored, or that it was reverted.
    ReportSpecChange,
}

/// Whether the object only shows a backup that something else has made.
pub fn is_synced(backup: &EtcdBackup) -> bool {
    backup.labels().contains_key(SYNCED_LABEL)
}

/// Whether deleting the object deletes its backup in the store.
fn owns_stored_backup(backup: &EtcdBackup) -> bool {
    backup.spec_in_force().deletion_policy == DeletionPolicy::Delete
        && !is_synced(backup)
        && !backup.annotations().contains_key(RETAIN_ANNOTATION)
}

/// Decides what to do about an object. Reads nothing but the object.
pub fn next_step(backup: &EtcdBackup, now: Timestamp) -> BackupStep {
    let held = backup.finalizers().iter().any(|finalizer| finalizer == FINALIZER);
    let spec = backup.spec_in_force();
    let owns = owns_stored_backup(backup);
    if backup.meta().deletion_timestamp.is_some() {
        return match held {
            true if owns => deletion::deletion_blocked_until(backup, now)
                .map_or(BackupStep::DeleteBackup, BackupStep::WaitUntil),
            true => BackupStep::SetFinalizer(false),
            false => BackupStep::AwaitChange,
        };
    }
    if held != owns {
        return BackupStep::SetFinalizer(owns);
    }
    if is_synced(backup) {
        return BackupStep::AwaitChange;
    }
    if is_spec_change_unreported(backup) {
        return BackupStep::ReportSpecChange;
    }
    let status = backup.status.clone().unwrap_or_default();
    if volume_snapshot::needs_cleanup(&status) {
        return BackupStep::CleanUp;
    }
    let attempts = status.attempts.unwrap_or(0);
    let is_corrected =
        status.begun_with.is_none() && status.observed_generation != backup.meta().generation;
    match status.phase.unwrap_or_default() {
        BackupPhase::Pending => match status.retry_at {
            Some(Time(at)) if at > now && !is_corrected => BackupStep::WaitUntil(at),
            _ => BackupStep::StartAttempt(Some(attempts + 1)),
        },
        BackupPhase::Running if spec.runs_in_job() && attempts > 0 => {
            BackupStep::CheckJob(attempts)
        }
        // The operator that ran this attempt has ended. The attempt counts, as it may have been the cause.
        BackupPhase::Running if attempts >= spec.attempts => BackupStep::StartAttempt(None),
        BackupPhase::Running => BackupStep::StartAttempt(Some(attempts + 1)),
        BackupPhase::Succeeded | BackupPhase::Failed => {
            match step_after_end(backup, &status, now) {
                BackupStep::DeleteObject => BackupStep::DeleteObject,
                _ if volume_snapshot::has_cleanup_timed_out(&status) => BackupStep::CleanUp,
                step => step,
            }
        }
    }
}

/// Whether the spec differs from the one that the backup started with.
fn has_spec_changed(backup: &EtcdBackup) -> bool {
    let begun_with = backup.status.as_ref().and_then(|status| status.begun_with.as_ref());
    begun_with.is_some_and(|begun_with| *begun_with != backup.spec.for_status())
}

/// Whether the condition about an ignored change is out of date.
fn is_spec_change_unreported(backup: &EtcdBackup) -> bool {
    let conditions = backup.status.as_ref().map(|status| &status.conditions[..]);
    let condition = conditions::get(conditions.unwrap_or_default(), SPEC_CHANGED);
    let condition =
        condition.filter(|condition| condition.status == ConditionStatus::True.as_str());
    match has_spec_changed(backup) {
        true => condition
            .is_none_or(|condition| condition.observed_generation != backup.meta().generation),
        false => condition.is_some(),
    }
}

fn step_after_end(backup: &EtcdBackup, status: &EtcdBackupStatus, now: Timestamp) -> BackupStep {
    let Some(ttl) = backup.spec_in_force().ttl_seconds_after_finished else {
        return BackupStep::AwaitChange;
    };
    let Some(Time(finished)) = status.finished_at else { return BackupStep::AwaitChange };
    let over = finished.saturating_add(SignedDuration::from_secs(ttl)).unwrap_or(Timestamp::MAX);
    if over <= now { BackupStep::DeleteObject } else { BackupStep::WaitUntil(over) }
}

/// Follows all EtcdBackups in `scope` until `stop`.
pub async fn run_controller(
    context: Arc<OperatorContext>,
    scope: WatchScope,
    stop: impl Future<Output = ()> + Send + Sync + 'static,
) {
    let controller = context
        .cache(scope.0.as_deref().unwrap_or_default())
        .watch_backups(&context, &scope)
        .owns_stream(scope.watch_jobs(&context, &format!("{}=backup", job::JOB_LABEL)))
        .graceful_shutdown_on(stop);
    crate::controller::drive_controller(controller, context, "EtcdBackup", reconcile).await;
}

async fn reconcile(
    cached: Arc<EtcdBackup>,
    context: Arc<OperatorContext>,
) -> Result<Action, Failure> {
    let now = Timestamp::now();
    if !is_synced(&cached) {
        origin::record(&context, &cached).await?;
    }
    match next_step(&cached, now) {
        BackupStep::AwaitChange => return Ok(Action::await_change()),
        BackupStep::WaitUntil(until) => return wait_until(&context, &cached, now, until).await,
        _ => {}
    }
    // The cache may be older than what this operator has just written.
    let api = context.api_beside::<EtcdBackup, _>(&*cached);
    let Some(backup) = api.get_opt(&cached.name_any()).await? else {
        return Ok(Action::await_change());
    };
    if backup.uid() != cached.uid() {
        return Ok(Action::await_change());
    }
    match next_step(&backup, now) {
        BackupStep::AwaitChange => Ok(Action::await_change()),
        BackupStep::WaitUntil(until) => wait_until(&context, &backup, now, until).await,
        BackupStep::SetFinalizer(held) => set_finalizer(&api, &backup, held).await,
        BackupStep::StartAttempt(attempt) => {
            RepositoryAttempt { context: &context, backup: &backup }.start(attempt).await
        }
        BackupStep::CheckJob(attempt) => check_job(&context, &api, &backup, attempt).await,
        BackupStep::CleanUp => volume_snapshot::clean_up(&context, &backup).await,
        BackupStep::DeleteBackup if is_schedule_deleted(&context, &backup).await? => {
            set_finalizer(&api, &backup, false).await
        }
        BackupStep::DeleteBackup => deletion::delete_with_backup(&context, &api, &backup).await,
        BackupStep::DeleteObject => expiry::expire(&context, &api, &backup, now).await,
        BackupStep::ReportSpecChange => report_spec_change(&context, &backup, now).await,
    }
}

async fn wait_until(
    context: &OperatorContext,
    backup: &EtcdBackup,
    now: Timestamp,
    until: Timestamp,
) -> Result<Action, Failure> {
    match backup.meta().deletion_timestamp {
        Some(_) => deletion::wait_for_unlock(context, backup, now, until).await,
        None => Ok(requeue_at(now, until)),
    }
}

/// Checks the Job of an attempt, and reports any error in the status.
async fn check_job(
    context: &OperatorContext,
    api: &Api<EtcdBackup>,
    backup: &EtcdBackup,
    attempt: u32,
) -> Result<Action, Failure> {
    let status = backup.status.clone().unwrap_or_default();
    let failure = match job::check_attempt(context, backup, status, attempt).await {
        Ok(action) => return Ok(action),
        Err(failure) => failure,
    };
    // The check may have written the status before it failed.
    match api.get_opt(&backup.name_any()).await?.filter(|found| found.uid() == backup.uid()) {
        Some(ref backup) => RepositoryAttempt { context, backup }.wait_for_access(failure).await,
        None => Ok(Action::await_change()),
    }
}

async fn set_finalizer(
    api: &Api<EtcdBackup>,
    backup: &EtcdBackup,
    held: bool,
) -> Result<Action, Failure> {
    crate::context::set_finalizer(api, backup, FINALIZER, held).await?;
    Ok(Action::await_change())
}

pub(crate) async fn delete_object(
    api: &Api<EtcdBackup>,
    backup: &EtcdBackup,
) -> Result<Action, Failure> {
    let only = Preconditions { uid: backup.uid(), resource_version: None };
    let params = DeleteParams { preconditions: Some(only), ..DeleteParams::background() };
    match api.delete(&backup.name_any(), &params).await {
        Ok(_) => Ok(Action::await_change()),
        Err(error) if crate::context::is_gone(&error) => Ok(Action::await_change()),
        Err(error) => Err(error.into()),
    }
}

async fn report_spec_change(
    context: &OperatorContext,
    backup: &EtcdBackup,
    now: Timestamp,
) -> Result<Action, Failure> {
    let text = spec_change_message(backup);
    let (is, reason, text) = match &text {
        Some(text) => (ConditionStatus::True, "Ignored", text.as_str()),
        None => (
            ConditionStatus::False,
            "TakenBack",
            "the spec again matches the one the backup started with",
        ),
    };
    let mut status = backup.status.clone().unwrap_or_default();
    let generation = backup.meta().generation;
    conditions::set(&mut status.conditions, SPEC_CHANGED, is, reason, text, generation, now);
    context.write_status(backup, &status).await?;
    if is == ConditionStatus::True {
        context.publish_warning(backup, SPEC_CHANGED, text).await;
    }
    Ok(Action::await_change())
}

/// What to report about an ignored change, if there is one.
fn spec_change_message(backup: &EtcdBackup) -> Option<String> {
    if !has_spec_changed(backup) {
        return None;
    }
    let mut text = "spec changes are ignored after the backup has started: status.begunWith shows the spec in effect; create a new EtcdBackup to apply the change".to_owned();
    if backup.spec_in_force().deletion_policy == DeletionPolicy::Delete
        && backup.spec.deletion_policy == DeletionPolicy::Retain
    {
        text += &format!("; {}", deletion::retain_hint(backup));
    }
    Some(text)
}

/// Corrects the advice for a missing store: once the backup has started, naming another store in the spec does not
/// help.
fn explain_missing_store(backup: &EtcdBackup, failure: Failure) -> Failure {
    let has_begun = backup.status.as_ref().is_some_and(|status| status.begun_with.is_some());
    match has_begun && failure.reason == ConditionReason::StoreMissing {
        true => Failure {
            remedy: "recreate the BackupStore: the backup started with it, so changing storeName has no effect".to_owned(),
            ..failure
        },
        false => failure,
    }
}

/// The cluster's name in the store, or why it cannot be one.
pub(crate) fn cluster_name(backup: &EtcdBackup) -> Result<ClusterName, Failure> {
    let name = &backup.spec_in_force().cluster.name;
    name.parse().map_err(|error| {
        Failure::of_setting("spec.cluster.name", &error, "use letters, digits, `-`, `_` and `.`")
    })
}

/// Who made the backup, as its manifest says. By the uid the backup is found again.
fn manifest_tool(backup: &EtcdBackup) -> String {
    let uid = backup.uid().unwrap_or_default();
    format!("lifeboat {} (EtcdBackup {uid})", env!("CARGO_PKG_VERSION"))
}

/// Finds the backup that this object has made by the object's uid in the manifest.
async fn find_backup_of(
    backup: &EtcdBackup,
    repository: &Repository,
    cluster: &ClusterName,
) -> Result<Option<Manifest>, Failure> {
    let uid = format!("(EtcdBackup {})", origin::find_uid(backup));
    let listing = repository.backups(cluster).await.map_err(|error| Failure::caused_by(&error))?;
    let found = listing.backups.into_iter().map(|backup| backup.manifest);
    Ok(found.into_iter().find(|manifest| manifest.tool.ends_with(&uid)))
}

#[cfg(test)]
mod tests;
