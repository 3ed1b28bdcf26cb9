//! Checks that a scheduled backup which is marked as done was taken of this cluster.
//!
//! Another cluster with a copy of the config file has the same name and the same schedule.

use super::{Job, Source, newest};
use crate::identity;
use etcd_live::{Candidate, LiveError};
use jiff::Timestamp;
use repository::{BackupId, Manifest, lease::this_host, listing::is_bump};
use stores::Store;

/// Whose backup a slot has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SlotOwner {
    /// This cluster's, or it cannot be determined.
    This,
    /// That of another cluster, or of this one before a restore. The manifests show which.
    Other,
    /// That of a cluster with data that this one never had, even if the manifests do not show it.
    Conflicting(BackupId),
}

pub(super) async fn find_owner(job: &Job, store: &Store, slot: Timestamp) -> SlotOwner {
    let (Source::Live { connector, endpoints } | Source::Volume { connector, endpoints, .. }) =
        &job.source
    else {
        return SlotOwner::This;
    };
    let done = newest::list_scheduled_since(store, &job.cluster, slot).await.unwrap_or_default();
    let mut owner = SlotOwner::This;
    let Ok(choice) = etcd_live::choose(connector, endpoints).await else { return owner };
    for backup in done.iter().rev() {
        match compare(&choice.candidates[0], backup).await {
            Ok(SlotOwner::This) | Err(_) => return SlotOwner::This,
            Ok(found) => owner = found,
        }
    }
    owner
}

async fn compare(member: &Candidate, backup: &Manifest) -> Result<SlotOwner, LiveError> {
    let (connection, stored) = (&member.connection, &backup.etcd);
    let revision = connection.read_agreed_header().await?.revision;
    if revision < stored.revision {
        return Ok(SlotOwner::Conflicting(backup.id));
    }
    if stored.cluster_id != Some(member.status.header.cluster_id.to_string())
        || backup.loopback_host().is_some_and(|host| host != this_host())
        || is_bump(stored.revision, revision)
    {
        return Ok(SlotOwner::Other);
    }
    if stored.kubernetes_uid.is_some() {
        let is_same = identity::read_kubernetes_uid(connection).await? == stored.kubernetes_uid;
        return Ok(if is_same { SlotOwner::This } else { SlotOwner::Other });
    }
    if member.status.is_cheap_to_hash() && stored.hash_kv.differed.is_empty() {
        let live = connection.hash_kv(stored.revision).await?;
        let is_comparable =
            live.compact_revision.max(units::Revision::UNSET) == stored.hash_kv.compact_revision;
        if is_comparable && live.hash != stored.hash_kv.hash {
            return Ok(SlotOwner::Conflicting(backup.id));
        }
    }
    Ok(SlotOwner::This)
}
