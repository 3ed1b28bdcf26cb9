//! Notes that tell a backup that Lifeboat has deleted from one that has disappeared.
//!
//! A deleted backup is missed only because the next manifest or the record of a verification names
//! it. So only such a backup gets a note, and the note is deleted once nothing names the backup.
//! Pruning does not depend on the notes, so errors are ignored.

use crate::{
    BackupId,
    anew::notes_folder,
    listing::{ListedBackup, Listing},
    repository::{FORMAT, Repository, accept_existing, create_json},
};
use futures::{StreamExt, stream};
use std::collections::BTreeSet;
use stores::REQUESTS_PARALLEL;

pub(crate) const PRUNED_SUFFIX: &str = ".pruned";

/// Notes the backups in `removed`. Returns false if a note could not be written.
pub(super) async fn note_pruned(
    repository: &Repository,
    listing: &Listing,
    removed: &BTreeSet<BackupId>,
) -> bool {
    let named = list_named(listing, removed);
    let unnoted = named.intersection(removed).filter(|id| !listing.pruned.contains(id));
    let paths: Vec<_> = unnoted.map(|id| note_path(listing, *id)).collect();
    let note = &serde_json::json!({"format": FORMAT});
    let write = |path: String| async move {
        create_json(repository.store(), &path, note).await.or_else(accept_existing).is_ok()
    };
    stream::iter(paths).map(write).buffer_unordered(REQUESTS_PARALLEL).all(std::future::ready).await
}

/// Deletes the notes of backups that nothing in the listing names.
pub(super) async fn delete_unused(repository: &Repository, listing: &Listing) {
    let named = list_named(listing, &BTreeSet::new());
    // If the last backup was deleted, no manifest names it yet.
    let newest = listing.backups.iter().map(|backup| backup.id().started()).max();
    let is_unused = |id: &&BackupId| !named.contains(id) && Some(id.started()) < newest;
    for id in listing.pruned.iter().filter(is_unused) {
        // Under object lock, the later notes are locked too.
        if repository.store().delete(&note_path(listing, *id)).await.is_err() {
            return;
        }
    }
}

/// The backups that are still named once those in `removed` are gone.
fn list_named(listing: &Listing, removed: &BTreeSet<BackupId>) -> BTreeSet<BackupId> {
    let kept = listing.backups.iter().filter(|backup| !removed.contains(&backup.id()));
    let previous = kept.filter_map(|backup| backup.manifest.previous);
    let checks = listing.checks.iter();
    let checked = checks.flat_map(|check| check.verified.iter().chain(&check.checksummed));
    // The next manifest will name the backup that was created last.
    let last = listing.backups.iter().max_by_key(|backup| backup.manifest.finished);
    previous.chain(checked.copied()).chain(last.map(ListedBackup::id)).collect()
}

fn note_path(listing: &Listing, id: BackupId) -> String {
    format!("{}{id}{PRUNED_SUFFIX}", notes_folder(&listing.cluster))
}
