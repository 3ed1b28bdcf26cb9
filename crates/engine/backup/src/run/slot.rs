//! Checks that a scheduled backup which is marked as done was taken of this cluster.
//!
//! Another cluster with a copy of the config file has the same name and the same schedule.

use super::{Job, Source, newest};
use crate::identity::is_backup_of;
use etcd_live::{Connector, Endpoint};
use jiff::Timestamp;
use repository::{ClusterName, Repository, authentication::Authenticity};

/// Whether the slot needs no further backup. In case of doubt, it does.
pub(super) async fn is_satisfied(job: &Job, repository: &Repository, slot: Timestamp) -> bool {
    match &job.source {
        Source::Live { connector, endpoints } | Source::Volume { connector, endpoints, .. } => {
            has_backup_since(connector, endpoints, repository, &job.cluster, slot).await
                == Some(true)
        }
        _ => true,
    }
}

/// Whether one of the latest backups since that time has the data of the running cluster. If the
/// repository has keys, only a tagged backup counts.
///
/// Returns `None` if there is no such backup to compare, or if the store or etcd has failed.
pub async fn has_backup_since(
    connector: &Connector,
    endpoints: &[Endpoint],
    repository: &Repository,
    cluster: &ClusterName,
    since: Timestamp,
) -> Option<bool> {
    let mut backups = newest::list_since(repository.store(), cluster, since).await.ok()?;
    if backups.is_empty() {
        return None;
    }
    let keys = repository.cluster_keys(cluster);
    backups.retain(|backup| Authenticity::of_manifest(backup, &keys) != Authenticity::Missing);
    let choice = etcd_live::choose(connector, endpoints).await.ok()?;
    for backup in &backups {
        if is_backup_of(&choice.candidates[0], backup).await.ok()? {
            return Some(true);
        }
    }
    Some(false)
}
