//! Two clusters with one name and one cluster ID would supersede each other's timeline for ever,
//! each time with a new base. So the capture that keeps being superseded waits.

use super::{
    Capture, CaptureActivity,
    upkeep::{BUCKET_SURVEY_EVERY, SURVEY_EVERY},
};
use crate::HistoryError;
use etcd_schema::ClusterId;
use jiff::Timestamp;
use repository::{
    history::{TimelineId, TimelineStart},
    lineage::Relation,
};
use std::time::Duration;
use tokio::time::sleep;
use units::Revision;

/// A running capture stores a segment, and notices another timeline, well within this time.
pub(super) const RIVAL_REACTS_WITHIN: Duration = Duration::from_mins(15);

impl Capture<'_> {
    /// Returns when the name is no longer shared, or the other capture has stopped. `own` is the
    /// superseded timeline, whose recording started after that revision.
    pub(super) async fn wait_for_rival(
        &self,
        cluster_id: ClusterId,
        own: TimelineId,
        started_after: Revision,
    ) {
        let is_directory = self.job.target.store.is_directory();
        while let Some(rival) = self.find_rival(cluster_id, own, started_after).await {
            self.report(CaptureActivity::Resume, Err::<(), _>(rival));
            sleep(if is_directory { SURVEY_EVERY } else { BUCKET_SURVEY_EVERY }).await;
        }
    }

    /// A failure is reported by the attempt to resume that follows.
    async fn find_rival(
        &self,
        cluster_id: ClusterId,
        own: TimelineId,
        started_after: Revision,
    ) -> Option<HistoryError> {
        let access = self.open_history().await.ok()?;
        let (catalog, listing) = access.list().await.ok()?;
        let current = catalog.timeline_of_cluster(&cluster_id.to_string())?;
        if Timestamp::now().duration_since(current.last_live()).unsigned_abs()
            >= RIVAL_REACTS_WITHIN
        {
            return None;
        }
        if let Some(shared) = listing.find_shared_name(None).filter(|shared| shared.is_concurrent) {
            return Some(HistoryError::SharedName(shared));
        }
        // An older image without writes has nothing to record. Another timeline would only
        // supersede the original's again.
        let is_idle_copy = has_later_data(&current.start, &catalog.timeline(own)?.start)
            && self.ask_cluster().await.ok()?.header.revision == started_after;
        is_idle_copy.then_some(HistoryError::IdleCopy(current.start.id.number))
    }
}

/// Whether `copy` started with older data, and `other` continues a timeline that `copy` does not.
fn has_later_data(other: &TimelineStart, copy: &TimelineStart) -> bool {
    let continued = copy.continues.as_deref().unwrap_or_default();
    copy.relation == Some(Relation::RolledBack)
        && other.continues.iter().flatten().any(|id| *id != copy.id && !continued.contains(id))
}
