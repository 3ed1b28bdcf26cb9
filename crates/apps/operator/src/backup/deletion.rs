//! Deletes the backup of an object that is deleted with `deletionPolicy: Delete`.
//!
//! * The backup is found by the status, or else by the object's uid in the manifest.
//! * The store is not asked if no attempt can have left a backup: the store may be gone, or may never have existed.
//! * While an object lock in the store prevents the deletion, the object stays too and says until when.
//! * The same holds while history cannot be restored without the backup.
//! * In a namespace that is being deleted, the object never waits for the store: the backup stays.

use super::{
    LOCKED, RETAIN_ANNOTATION, cluster_name, explain_missing_store, find_backup_of, job,
    requeue_at, set_finalizer, volume_snapshot,
};
use crate::{
    admission::is_namespace_terminating,
    api::{EtcdBackup, EtcdBackupStatus},
    conditions::{self, whole_seconds},
    context::OperatorContext,
    failure::{ConditionReason, Failure},
    secrets,
};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{Api, Resource, ResourceExt, runtime::controller::Action};
use repository::{BackupId, ClusterName, Repository, RepositoryError};
use stores::StoreError;

/// The condition that says why an object that is being deleted is still there.
pub(super) const DELETED: &str = "Deleted";

/// How often a locked backup is checked. An administrator may lift its lock early.
const LOCK_RECHECK: SignedDuration = SignedDuration::from_hours(24);

/// How often an object with a locked backup checks whether its namespace is being deleted.
const NAMESPACE_RECHECK: SignedDuration = SignedDuration::from_secs(30);

/// How long a Job may take to stop. The pod of a lost node never does.
const STOP_TIMEOUT: SignedDuration = SignedDuration::from_mins(2);

/// The reason of the condition until then.
const JOB_STOPPING: &str = "JobStopping";

/// Reasons of failures that come before anything of a backup's manifest is sent to the store.
const LEFT_NOTHING: [ConditionReason; 15] = [
    ConditionReason::Forbidden,
    ConditionReason::Settings,
    ConditionReason::StoreMissing,
    ConditionReason::StoreDenied,
    ConditionReason::Cluster,
    ConditionReason::Verification,
    ConditionReason::HashMismatch,
    ConditionReason::Spool,
    ConditionReason::JobNotStarted,
    ConditionReason::NameTaken,
    ConditionReason::SnapshotMissing,
    ConditionReason::SnapshotNotReady,
    ConditionReason::ClaimNotBound,
    ConditionReason::RepositoryGone,
    ConditionReason::RepositoryReplaced,
];

/// Whether an attempt that failed for this reason certainly left nothing in the store.
pub(super) fn leaves_nothing_stored(reason: ConditionReason) -> bool {
    LEFT_NOTHING.contains(&reason)
}

/// Whether the store may have a backup of this object. It may even if no attempt succeeded: the operator or its
/// connection may have ended right after the backup was stored.
pub(super) fn may_have_backup(status: &EtcdBackupStatus) -> bool {
    status.backup.is_some() || status.attempts > status.left_nothing.or(Some(0))
}

/// Until when an object lock keeps the backup in the store, as far as the status says.
pub(super) fn deletion_blocked_until(backup: &EtcdBackup, now: Timestamp) -> Option<Timestamp> {
    let status = backup.status.as_ref()?;
    let Time(until) = status.retry_at.clone()?;
    let condition = conditions::get(&status.conditions, DELETED)?;
    (condition.reason == LOCKED && until > now).then_some(until)
}

/// Deletes the backup that this object has made and then lets the object go.
pub(super) async fn delete_with_backup(
    context: &OperatorContext,
    api: &Api<EtcdBackup>,
    backup: &EtcdBackup,
) -> Result<Action, Failure> {
    let deleted = match job::stop_attempt(context, backup).await {
        Ok(Some(since)) if Timestamp::now().duration_since(since) < STOP_TIMEOUT => {
            let text =
                format!("waiting for up to {STOP_TIMEOUT:#} until the Job's pod has stopped");
            report_blocked_deletion(context, backup, JOB_STOPPING, &text, None).await?;
            return Ok(Action::requeue(job::POLL_INTERVAL.unsigned_abs()));
        }
        Ok(_) => {
            // The object may stay for a long time. If this fails, the garbage collector deletes
            // them later.
            let _ = volume_snapshot::delete_temporary_objects(context, backup).await;
            delete_backup(context, backup).await
        }
        Err(failure) => Err(failure),
    };
    let (now, why) = match deleted {
        Ok(None) => return set_finalizer(api, backup, false).await,
        _ if is_namespace_terminating(context, backup).await => return abandon(api, backup).await,
        Ok(Some(kept)) => (Timestamp::now(), kept),
        Err(failure) => {
            let failure = explain_missing_store(backup, failure);
            let text = format!("{}; {}", failure.text(), retain_hint(backup));
            report_blocked_deletion(context, backup, failure.reason.as_str(), &text, None).await?;
            return Err(failure);
        }
    };
    let look = now.saturating_add(LOCK_RECHECK).unwrap_or(Timestamp::MAX);
    let again = why.until.map_or(look, |until| until.min(look));
    let when = why.until.map_or_else(String::new, |until| format!(" until {until}"));
    let text = format!(
        "the backup is locked in the store{when}, so the EtcdBackup cannot be deleted yet; {}",
        retain_hint(backup)
    );
    report_blocked_deletion(context, backup, LOCKED, &text, Some(again)).await?;
    wait_for_unlock(context, backup, now, again).await
}

/// Waits for the end of an object lock, unless the namespace is being deleted.
pub(super) async fn wait_for_unlock(
    context: &OperatorContext,
    backup: &EtcdBackup,
    now: Timestamp,
    until: Timestamp,
) -> Result<Action, Failure> {
    // Such a namespace loses its BackupStores, which the cache shows without a request.
    let namespace = backup.namespace().unwrap_or_default();
    let store =
        context.cache(&namespace).find_store(&namespace, &backup.spec_in_force().store_name);
    if store.is_none() && is_namespace_terminating(context, backup).await {
        return abandon(&context.api_beside(backup), backup).await;
    }
    Ok(requeue_at(now, until.min(now + NAMESPACE_RECHECK)))
}

/// Lets the object go without its backup. Its namespace accepts no new Secret, store or event.
async fn abandon(api: &Api<EtcdBackup>, backup: &EtcdBackup) -> Result<Action, Failure> {
    tracing::warn!(
        namespace = backup.namespace(),
        backup = backup.name_any(),
        uri = backup.status.as_ref().and_then(|status| status.uri.as_deref()),
        "the backup stays in the store: it cannot be deleted, and its namespace is terminating"
    );
    set_finalizer(api, backup, false).await
}

/// Advice on how to delete the object without its backup.
pub(super) fn retain_hint(backup: &EtcdBackup) -> String {
    let name = backup.name_any();
    format!(
        "to delete the EtcdBackup and keep the backup: kubectl annotate etcdbackups.lifeboat.dev {name} {RETAIN_ANNOTATION}=true"
    )
}

/// Reports why an object that is being deleted is still there. Publishes an event only if the reason is new.
async fn report_blocked_deletion(
    context: &OperatorContext,
    backup: &EtcdBackup,
    reason: &'static str,
    text: &str,
    again: Option<Timestamp>,
) -> Result<(), Failure> {
    let mut status = backup.status.clone().unwrap_or_default();
    let condition = conditions::get(&status.conditions, DELETED);
    let is_new = condition.is_none_or(|condition| condition.reason != reason);
    let (generation, now) = (backup.meta().generation, Timestamp::now());
    conditions::set(&mut status.conditions, DELETED, false, reason, text, generation, now);
    status.retry_at = again.map(whole_seconds);
    context.write_status(backup, &status).await?;
    if is_new && reason == JOB_STOPPING {
        context.publish_normal(backup, reason, text).await;
    } else if is_new {
        context.publish_warning(backup, "DeletionFailed", text).await;
    }
    Ok(())
}

/// A backup that the store's object lock protects.
struct LockedBackup {
    /// When the lock ends, if the store says.
    until: Option<Timestamp>,
}

async fn delete_backup(
    context: &OperatorContext,
    backup: &EtcdBackup,
) -> Result<Option<LockedBackup>, Failure> {
    let status = backup.status.clone().unwrap_or_default();
    let namespace = backup.namespace().unwrap_or_default();
    if !may_have_backup(&status) {
        return Ok(None);
    }
    let cluster = cluster_name(backup)?;
    let id = status.backup.as_deref().map(parse_backup_id).transpose()?;
    let store = &backup.spec_in_force().store_name;
    let resolved = secrets::resolve_store(context, &namespace, store).await?;
    let repository = match resolved.open_repository().await {
        Ok(repository) => repository,
        Err(RepositoryError::NotARepository { .. }) => return Ok(None),
        Err(error) => return Err(Failure::caused_by(&error)),
    };
    let id = match id {
        Some(id) => id,
        None => match find_backup_of(backup, &repository, &cluster).await? {
            Some(manifest) => manifest.id,
            None => return Ok(None),
        },
    };
    refuse_to_break_history(&repository, &cluster, id).await?;
    let report = repository.remove(&cluster, id, Timestamp::now()).await;
    let report = report.map_err(|error| Failure::caused_by(&error))?;
    if !report.removed.is_empty() {
        let mut record = audit::Record::begin(cluster.clone(), "delete", String::new());
        record.trigger = Some(format!("EtcdBackup {namespace}/{}", backup.name_any()));
        record.backups.clone_from(&report.removed);
        let record = record.finish(audit::Outcome::Succeeded);
        audit::log_unstored(audit::append(repository.store(), &record).await);
    }
    if let Some(error) = report.failed.first() {
        return Err(Failure::caused_by(error));
    }
    if !report.locked.is_empty() {
        return Ok(Some(LockedBackup { until: earliest_unlock(&report.locked) }));
    }
    context
        .publish_normal(
            backup,
            "BackupDeleted",
            &format!("{cluster}/{id} was deleted from the store"),
        )
        .await;
    Ok(None)
}

/// Refuses to delete the first base of a stretch of history, or one that a restore holds. Any other base only shortens replays.
async fn refuse_to_break_history(
    repository: &Repository,
    cluster: &ClusterName,
    id: BackupId,
) -> Result<(), Failure> {
    let catalog = repository.history(cluster).await.map_err(|error| Failure::caused_by(&error))?;
    if catalog.timelines.is_empty() {
        return Ok(());
    }
    let listing = repository.backups(cluster).await.map_err(|error| Failure::caused_by(&error))?;
    let is_held = catalog
        .marks
        .iter()
        .any(|(_, mark)| mark.held_base == Some(id) && !mark.has_expired(Timestamp::now()));
    let message = match catalog
        .stretches(&listing)
        .iter()
        .find(|stretch| stretch.bases[0].id() == id)
    {
        Some(stretch) => format!(
            "the history of {cluster} after revision {} cannot be restored without backup {id}",
            stretch.revisions.after
        ),
        None if is_held => {
            format!(
                "a restore in the last day selected backup {id} as its base for replaying history"
            )
        }
        None => return Ok(()),
    };
    Err(Failure {
        reason: ConditionReason::HistoryBase,
        ..Failure::settings(message, "the backup will be deleted when history no longer needs it")
    })
}

/// When the first of these locked objects can be deleted, if the store says.
pub(crate) fn earliest_unlock(locked: &[StoreError]) -> Option<Timestamp> {
    let until = locked.iter().filter_map(|error| match error {
        StoreError::Locked { until, .. } => until.as_ref()?.parse().ok(),
        _ => None,
    });
    until.min()
}

fn parse_backup_id(id: &str) -> Result<BackupId, Failure> {
    id.parse().map_err(|error| {
        Failure::of_setting(
            "status.backup",
            &error,
            "run `lifeboat list` to find the backup's name",
        )
    })
}
