//! Selects the backups to copy or re-encrypt, and re-encrypts a cluster.

use advice::{Explain, KnownLoss};
use codec::{Encoding, Identities};
use jiff::Timestamp;
use repository::{
    BackupId, ClusterName, Repository,
    history::{HistoryRekey, RekeyedHistory, RewriteError},
    lease::Terms,
    listing::{FindError, Listing, Target},
    rekey::{RekeyError, RekeyedBackup, rekey},
};
use std::time::Duration;

/// The lease terms of a copy or a rekey, which waits for a running backup.
pub fn writer_terms() -> Terms {
    Terms { patience: Duration::from_secs(300), ..Terms::default() }
}

/// Finds each target. Without targets, selects the backups whose start time `covers` accepts.
pub fn select_backups(
    listing: &Listing,
    targets: &[Target],
    covers: impl Fn(Timestamp) -> bool,
) -> Result<Vec<BackupId>, FindError> {
    if targets.is_empty() {
        let covered = listing.backups.iter().filter(|backup| covers(backup.manifest.started));
        return Ok(covered.map(|backup| backup.id()).collect());
    }
    let now = Timestamp::now();
    targets.iter().map(|target| Ok(listing.find_to_protect(target, now)?.backup.id())).collect()
}

/// Reports the newer backups that [`select_backups`] has skipped.
pub fn list_skipped(listing: &Listing, targets: &[Target]) -> Vec<KnownLoss> {
    let find = |target| {
        let found = listing.find_to_protect(target, Timestamp::now()).ok()?;
        listing.find_skipped(target, &found).or_else(|| {
            let taken = &found.backup.manifest;
            let newer = listing.find_newer_unauthenticated(
                target,
                taken,
                taken.etcd.revision,
                taken.started,
            )?;
            Some(KnownLoss::new(format!("skipped newer data: {newer}"), newer.advice()))
        })
    };
    targets.iter().filter_map(find).collect()
}

/// Adds the last backup of each other timeline, so that a restore from a copy of `latest` has
/// the same choice as one from the original repository.
pub fn add_other_lines(listing: &Listing, ids: &mut Vec<BackupId>) {
    let now = Timestamp::now();
    let losses = listing.lineage.losses.list_unresolved(now);
    let others = (losses.filter_map(|loss| listing.find_last_before(loss)))
        .chain(listing.find(&Target::Newest, now).map(|found| found.backup))
        .chain(listing.find_shared_name(None).and_then(|shared| listing.get(shared.other)));
    for backup in others {
        if !ids.contains(&backup.id()) {
            ids.push(backup.id());
        }
    }
}

/// The keys of the latest backup, if no backup has any other. Earlier keys are then retired.
pub fn find_current_keys(listing: &Listing) -> Option<Vec<String>> {
    let keys = listing.backups.first()?.manifest.encryption.as_ref()?.recipients.clone();
    let has_other = list_other_keys(listing, &keys).next().is_some();
    (!has_other).then_some(keys)
}

/// The recipients of each backup that a key outside `keys` opens.
pub fn list_other_keys<'l>(
    listing: &'l Listing,
    keys: &'l [String],
) -> impl Iterator<Item = &'l [String]> {
    let encrypted = listing.list_all().filter_map(|backup| backup.manifest.encryption.as_ref());
    let recipients = encrypted.map(|encryption| encryption.recipients.as_slice());
    recipients.filter(|recipients| recipients.iter().any(|key| !keys.contains(key)))
}

/// Fails if the backups have tags, and none of the new recipients could check those of the result.
pub fn require_new_writer_key(listing: &Listing, encoding: &Encoding) -> Result<(), RekeyError> {
    let checkable = encoding.tag_keys.list_recipients(listing.cluster.as_str());
    let has_key = encoding.recipients.keys().iter().any(|key| checkable.contains(key));
    if listing.has_any_tag() && !has_key {
        return Err(RekeyError::NoWriterKey { cluster: listing.cluster.clone() });
    }
    Ok(())
}

/// Re-encrypts backups, and stops at the first failure. History is written for the new keys first
/// and its old segments are deleted last, so the keys of a backup always decrypt its history too.
pub async fn rekey_cluster<E: From<RekeyError> + From<RewriteError>>(
    repository: &Repository,
    cluster: &ClusterName,
    ids: &[BackupId],
    with_history: bool,
    identities: &Identities,
    encoding: &Encoding,
    mut on_backup: impl FnMut(BackupId, RekeyedBackup) -> Result<(), E>,
) -> Result<Option<RekeyedHistory>, E> {
    let mut history = None;
    if with_history {
        history = Some(HistoryRekey::begin(repository, cluster, identities, encoding).await?);
    }
    for &id in ids {
        on_backup(id, rekey(repository, cluster, id, identities, encoding).await?)?;
    }
    repository.refresh_index(cluster, Timestamp::now()).await;
    let Some(history) = history else { return Ok(None) };
    Ok(Some(history.finish(writer_terms()).await?))
}
