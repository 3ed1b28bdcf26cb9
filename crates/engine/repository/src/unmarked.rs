//! Recognises a repository whose marker was deleted, as a bucket's lifecycle rule does.
//!
//! Only a backup or a history segment counts. An empty mount point has neither, and a writer that
//! loses its disk cannot store one there: see [`stores::StoreBackend::require_object`].

use crate::{
    BackupId, ClusterName,
    history::{SegmentName, TimelineId},
    layout::{backups_folder, history_folder},
    lease::read_current_claim,
    listing::{into_folders, object_name_of},
    manifest::manifest_generation,
};
use futures::{StreamExt, stream};
use jiff::SignedDuration;
use stores::{REQUESTS_PARALLEL, Store, StoreError, StoredObject};

/// Limits the search when a wrong URL leads to a large tree of other data.
const FOLDERS_MAX: usize = 1000;

/// An upload can be in progress while a bucket is emptied, and the captures of earlier releases
/// continue for a few minutes. Those segments must not pass for the repository.
const UNCHECKED_UPLOADS_MAX: SignedDuration = SignedDuration::from_mins(15);

/// A repository without its marker.
pub(crate) struct UnmarkedRepository {
    /// Its ID, unless no claim has it.
    pub(crate) id: Option<String>,
}

/// Looks for backups and history in the store. Writes nothing.
pub(crate) async fn find_unmarked(store: &Store) -> Result<Option<UnmarkedRepository>, StoreError> {
    let folders = store.folders("").await.or_else(skip_unreadable)?;
    let clusters = folders.into_iter().filter_map(|name| name.parse().ok()).take(FOLDERS_MAX);
    let searches: Vec<_> = clusters.map(|cluster| search_cluster(store, cluster)).collect();
    let mut searches = stream::iter(searches).buffered(REQUESTS_PARALLEL);
    let mut found = None;
    while let Some(result) = searches.next().await {
        match result.or_else(skip_unreadable)? {
            Some(unmarked) if unmarked.id.is_some() => return Ok(Some(unmarked)),
            unmarked => found = found.or(unmarked),
        }
    }
    Ok(found)
}

/// Other users' directories are no evidence either way.
fn skip_unreadable<T: Default>(error: StoreError) -> Result<T, StoreError> {
    if error.is_unreachable() { Err(error) } else { Ok(T::default()) }
}

async fn search_cluster(
    store: &Store,
    cluster: ClusterName,
) -> Result<Option<UnmarkedRepository>, StoreError> {
    if !has_backup(store, &cluster).await? && !has_segment(store, &cluster).await? {
        return Ok(None);
    }
    let id = match read_current_claim(store, &cluster).await {
        Err(crate::lease::LeaseError::Store { source, .. }) => skip_unreadable(source)?,
        claim => claim.ok().flatten().and_then(|claim| claim.repository_id),
    };
    Ok(Some(UnmarkedRepository { id }))
}

async fn has_backup(store: &Store, cluster: &ClusterName) -> Result<bool, StoreError> {
    let prefix = backups_folder(cluster);
    if !store.folders(&prefix).await?.iter().any(|name| name.parse::<BackupId>().is_ok()) {
        return Ok(false);
    }
    let is_backup = |objects: &Vec<StoredObject>| {
        let names = || objects.iter().map(|object| object_name_of(&object.path));
        names().any(|name| manifest_generation(name).is_some())
            && names().any(|name| name.starts_with("db."))
    };
    Ok(into_folders(&prefix, store.list(&prefix).await?).values().any(is_backup))
}

async fn has_segment(store: &Store, cluster: &ClusterName) -> Result<bool, StoreError> {
    let prefix = history_folder(cluster);
    if !store.folders(&prefix).await?.iter().any(|name| TimelineId::from_name(name).is_some()) {
        return Ok(false);
    }
    let objects = store.list(&prefix).await?;
    let names = objects.iter().filter_map(|object| object.path.strip_prefix(&prefix));
    let times: Vec<_> = names.filter_map(SegmentName::parse).map(|name| name.until).collect();
    let ends = times.iter().min().zip(times.iter().max());
    Ok(ends.is_some_and(|(first, last)| {
        store.is_directory() || last.duration_since(*first) > UNCHECKED_UPLOADS_MAX
    }))
}
