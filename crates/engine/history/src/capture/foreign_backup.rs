//! Notices that the last backup is a clone's.
//!
//! Only history shows that, and history may be deleted first. So the capture then takes a backup,
//! whose manifest records that the two differ.

use super::recording::Recording;
use crate::HistoryAccess;
use repository::{
    BackupId, Manifest,
    history::{BASE_SKEW_MAX, TimelineHistory},
    listing::Listing,
};

impl Recording<'_> {
    /// Whether the recorded cluster had another revision at the time of the last backup.
    /// `confirmed` is the last backup that needs no further check.
    pub(super) async fn follows_foreign_backup(
        &self,
        access: &HistoryAccess,
        (timeline, listing): (&TimelineHistory, &Listing),
        confirmed: &mut Option<BackupId>,
    ) -> bool {
        let is_candidate = |backup: &&Manifest| {
            backup.history.is_some_and(|seen| seen.timeline == self.timeline)
                && backup.is_of_live_cluster()
                && !backup.etcd.is_doubted()
                && Some(backup.id) != *confirmed
                // A clone's capture has its own timeline. Captures must not answer each other's bases.
                && !backup.is_history_base()
        };
        let backups = listing.backups.iter().map(|backup| &backup.manifest);
        let last = backups.max_by_key(|backup| backup.position()).filter(is_candidate);
        let Some(last) = last else { return false };
        // Until the capture has recorded a later time, the cluster may have been reverted.
        let finished = last.finished.max(last.history_time());
        if timeline.last_live().duration_since(finished) <= BASE_SKEW_MAX {
            return false;
        }
        // A failed read is repeated in the next round.
        let Ok(is_ahead) = access.is_ahead(timeline, last).await else { return false };
        let is_foreign = is_ahead || last.is_behind_history();
        if !is_foreign {
            *confirmed = Some(last.id);
        }
        is_foreign
    }
}
