//! Named points of history. Pruning keeps what it takes to restore each.

use super::TimelineId;
use crate::{
    BackupId, ClusterName, Repository, RepositoryError,
    keep::PinName,
    layout::history_folder,
    listing::ListedBackup,
    repository::{FORMAT, accept_existing, create_json, delete_existing, read_json},
};
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};
use units::Revision;

/// How long the hold of a restore counts that was killed before it could take it back.
const HOLD_LASTS: SignedDuration = SignedDuration::from_hours(24);

/// A point that somebody has named, or that a running restore holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    format: u32,
    /// The timeline of the point.
    pub timeline: TimelineId,
    /// The revision of the point.
    pub revision: Revision,
    /// When the mark was set.
    pub created: Timestamp,
    /// The backup that a running restore begins with. Marks of people have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held_base: Option<BackupId>,
    /// The number of keys at the point, if a capture saw most of them deleted right after it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys_before_deletion: Option<u64>,
}

impl Mark {
    /// The nearest of a timeline's bases. Of several with one revision it is the last from before the mark, since a later one may
    /// have other users.
    pub fn choose_base<'l>(&self, bases: &[&'l ListedBackup]) -> Option<&'l ListedBackup> {
        let before =
            bases.iter().copied().filter(|base| base.manifest.etcd.revision <= self.revision);
        before
            .max_by_key(|base| (base.manifest.etcd.revision, base.manifest.started <= self.created))
    }

    /// Describes a mark that is to be set.
    pub fn new(timeline: TimelineId, revision: Revision, created: Timestamp) -> Self {
        Self {
            format: FORMAT,
            timeline,
            revision,
            created,
            held_base: None,
            keys_before_deletion: None,
        }
    }

    /// Whether it is a hold that counts no more.
    pub fn has_expired(&self, now: Timestamp) -> bool {
        self.held_base.is_some() && now.duration_since(self.created) > HOLD_LASTS
    }
}

impl Repository {
    /// Sets a mark. That it is there already, at the same point, is no error.
    pub async fn set_mark(
        &self,
        cluster: &ClusterName,
        name: &PinName,
        mark: &Mark,
    ) -> Result<(), RepositoryError> {
        let path = mark_path(cluster, name);
        create_json(self.store(), &path, mark).await.or_else(accept_existing)?;
        match read_json(self.store(), &path).await? {
            Mark { timeline, revision, .. }
                if (timeline, revision) == (mark.timeline, mark.revision) =>
            {
                Ok(())
            }
            Mark { revision, .. } => {
                Err(RepositoryError::MarkTaken { name: name.to_string(), revision })
            }
        }
    }

    /// Keeps pruning away from a backup and the history from there to a point. Returns the mark to remove afterwards.
    pub async fn hold_history(
        &self,
        cluster: &ClusterName,
        base: BackupId,
        point: Mark,
    ) -> Result<PinName, RepositoryError> {
        let name = format!("restore-{}", durable::random_id(32)).parse()?;
        create_json(
            self.store(),
            &mark_path(cluster, &name),
            &Mark { held_base: Some(base), ..point },
        )
        .await?;
        Ok(name)
    }

    /// The names of the marks, without reading them or the rest of history.
    pub async fn list_marks(&self, cluster: &ClusterName) -> Result<Vec<PinName>, RepositoryError> {
        let prefix = format!("{}marks/", history_folder(cluster));
        let entries = self.store().list(&prefix).await?;
        let names = entries.iter().filter_map(|entry| entry.path.strip_prefix(&prefix));
        Ok(names.filter_map(|name| name.strip_suffix(".json")?.parse().ok()).collect())
    }

    /// Reads one mark.
    pub async fn read_mark(
        &self,
        cluster: &ClusterName,
        name: &PinName,
    ) -> Result<Mark, RepositoryError> {
        read_json(self.store(), &mark_path(cluster, name)).await
    }

    /// Removes a mark or a hold.
    pub async fn remove_mark(
        &self,
        cluster: &ClusterName,
        name: &PinName,
    ) -> Result<(), RepositoryError> {
        let absent =
            RepositoryError::NoSuchMark { cluster: cluster.clone(), name: name.to_string() };
        delete_existing(self.store(), &mark_path(cluster, name), absent).await
    }
}

pub(super) fn mark_path(cluster: &ClusterName, name: &PinName) -> String {
    format!("{}marks/{name}.json", history_folder(cluster))
}
