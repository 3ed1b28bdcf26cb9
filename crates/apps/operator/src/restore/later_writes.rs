//! Keeps a restore of a backup from silently dropping the history that follows it.

use super::target::survey_target;
use crate::{
    api::{EtcdRestore, StorePoint},
    context::OperatorContext,
    failure::{ConditionReason, Failure},
};
use history::RestorePoint;
use source::RepositoryPoint;

/// Fails if history continues after a backup that was selected by name, and the target does not
/// serve those writes. A user whose cluster has them wants to go back. After a loss, the user may
/// have taken the backup for the last point.
pub(super) async fn check(
    context: &OperatorContext,
    restore: &EtcdRestore,
    asked: &StorePoint,
    point: &RepositoryPoint,
) -> Result<(), Failure> {
    let spec = &restore.spec;
    let is_named = matches!(point.requested, RestorePoint::Backup(_));
    // A snapshot file replaces nothing.
    if !is_named || !point.chosen.has_history || spec.accept_loss || spec.target.files.is_some() {
        return Ok(());
    }
    let repository = &point.access.repository;
    let cluster = &point.access.cluster;
    let listed =
        futures::try_join!(repository.backups_by_index(cluster), repository.history(cluster));
    let (listing, catalog) = listed.map_err(|error| Failure::caused_by(&error))?;
    let backup = point.chosen.backup.id();
    let revision = point.chosen.revision();
    let stretches = catalog.list_stretches(&listing);
    let following = stretches.iter().filter(|stretch| stretch.has_base(backup));
    let last = following.map(|stretch| stretch.revisions.last).max();
    let Some(last) = last.filter(|last| *last > revision) else { return Ok(()) };

    if let Some(target) = &spec.target.stateful_set
        && survey_target(context, restore, target).await?.revision >= last
    {
        return Ok(());
    }
    let StorePoint { name, cluster, .. } = asked;
    Err(Failure::new(
        ConditionReason::KnownLoss,
        format!(
            "backup {backup} ends at revision {revision}, but history continues to revision {last}"
        ),
        format!(
            "to restore all stored writes, replace spec.source with {{store: {{name: {name}, cluster: {cluster}, at: latest}}}}; for only this backup, use `at: {backup}@{revision}`"
        ),
    ))
}
