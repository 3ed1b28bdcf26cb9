//! Stores the audit record of a restore that has ended.

use super::stored_record;
use crate::{
    api::{EtcdRestore, EtcdRestoreStatus, RestorePhase},
    context::OperatorContext,
};
use audit::{APPEND_TIMEOUT, Outcome, Record};
use kube::ResourceExt;

/// Call it when the phase has changed. A restore of a plain snapshot has no repository.
pub(super) async fn record_end(
    context: &OperatorContext,
    restore: &EtcdRestore,
    status: &EtcdRestoreStatus,
) {
    let outcome = match status.phase {
        Some(RestorePhase::Succeeded) => Outcome::Succeeded,
        Some(RestorePhase::Failed) => Outcome::Failed,
        _ => return,
    };
    let Some(point) = status.source.as_ref().and_then(|source| source.store.as_ref()) else {
        return;
    };
    let opening = stored_record::open(context, restore, point);
    let Ok(Ok((repository, cluster))) = tokio::time::timeout(APPEND_TIMEOUT, opening).await else {
        tracing::warn!("no audit record was stored: cannot open the BackupStore {}", point.name);
        return;
    };
    // The requested point may name a key.
    let subject = match (&status.backup, status.revision) {
        (Some(backup), Some(revision)) => format!("point {backup}@{revision}"),
        _ => String::new(),
    };
    let mut record = Record::begin(cluster, "restore", subject).finish(outcome);
    record.started = status.started_at.as_ref().map_or(record.started, |time| time.0);
    let namespace = restore.namespace().unwrap_or_default();
    record.trigger = Some(format!("EtcdRestore {namespace}/{}", restore.name_any()));
    audit::log_unstored(audit::append(repository.store(), &record).await);
}
