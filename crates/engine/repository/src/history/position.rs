//! The place of a backup in history, which does not depend on the clock of the backup's writer.

use super::{HistoryCatalog, TimelineHistory, TimelineId};
use crate::Manifest;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use units::Revision;

/// The end of history as a writer listed it before its snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryPosition {
    /// The current timeline of the cluster's ID.
    pub timeline: TimelineId,
    /// Its last revision. If that is above the backup's, the cluster did not have it afterwards either.
    pub revision: Revision,
    /// The latest time in any timeline, by the clock of its capture.
    pub until: Timestamp,
    /// Whether the backup has other changes at that revision.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub differs: bool,
}

impl HistoryCatalog {
    /// Where history ends for the cluster with this ID.
    pub fn find_position(&self, cluster_id: &str) -> Option<HistoryPosition> {
        let own = self.timeline_of_cluster(cluster_id)?;
        Some(HistoryPosition {
            timeline: own.start.id,
            revision: own.last_segment().map(|last| last.revisions.last).unwrap_or_default(),
            until: self.timelines.iter().map(TimelineHistory::last_live).max()?,
            differs: false,
        })
    }
}

impl Manifest {
    /// History up to this time is known to precede the backup.
    pub fn history_time(&self) -> Timestamp {
        self.history.map_or(self.started, |seen| seen.until.max(self.started))
    }

    /// Whether the cluster lacked a change that its timeline already had.
    pub fn is_behind_history(&self) -> bool {
        self.history.is_some_and(|seen| seen.differs || self.etcd.revision < seen.revision)
    }
}
