//! Checks which earlier timelines a cluster continues, as after a lost volume is mounted again, or
//! after a clone has superseded its timeline. Those have no writes that the cluster lacks.

use super::{recording::Divergence, resume::LiveState};
use crate::{HistoryAccess, RecentWrites, WritesMatch};
use repository::{
    history::{HistoryCatalog, TimelineHistory, TimelineId},
    lineage::Relation,
    listing::Listing,
};
use std::time::Duration;
use tokio::time::timeout;

/// How many timelines are checked.
const TIMELINES_MAX: usize = 4;

/// How long one check may take. Without a result, the timeline remains a line of its own.
const PATIENCE: Duration = Duration::from_secs(5);

impl LiveState {
    /// An older image that gets no writes starts a timeline that the original also continues. But
    /// only the original has the end of the timeline before, so it must not resume the copy's.
    pub(super) async fn find_other_writer(
        &self,
        access: &HistoryAccess,
        timeline: &TimelineHistory,
        catalog: &HistoryCatalog,
        listing: &Listing,
    ) -> Option<Divergence> {
        let start = &timeline.start;
        if start.relation != Some(Relation::RolledBack) {
            return None;
        }
        let theirs = start.continues.as_ref()?;
        let own = Box::pin(self.list_continued(access, catalog, listing)).await;
        let left = own.iter().find(|id| !theirs.contains(id))?;
        let reason = format!(
            "the cluster continues timeline {}, and timeline {} started with older data",
            left.number, start.id.number
        );
        Some(reason.into())
    }

    /// Omits the current timeline of the cluster's ID, which the cluster is known to have left.
    pub(super) async fn list_continued(
        &self,
        access: &HistoryAccess,
        catalog: &HistoryCatalog,
        listing: &Listing,
    ) -> Vec<TimelineId> {
        let cluster_id = self.header.cluster_id.to_string();
        let earlier = catalog.timelines.iter().rev().filter(|timeline| {
            timeline.start.cluster_id == cluster_id
                && timeline.superseded.is_some()
                && !catalog.shared.contains(&timeline.start.id)
        });
        let mut continued = Vec::new();
        for timeline in earlier.take(TIMELINES_MAX) {
            if timeout(PATIENCE, self.has_end_of(access, timeline, listing)).await == Ok(Some(true))
            {
                continued.push(timeline.start.id);
            }
        }
        continued
    }

    async fn has_end_of(
        &self,
        access: &HistoryAccess,
        timeline: &TimelineHistory,
        listing: &Listing,
    ) -> Option<bool> {
        let end = timeline.last_segment()?.revisions.last;
        match RecentWrites::of(access, timeline)
            .compare(&self.connection, self.header.revision)
            .await
        {
            WritesMatch::Same => return Some(true),
            WritesMatch::Differs(_) => return Some(false),
            WritesMatch::Unknown => {}
        }
        let base =
            timeline.bases(listing).into_iter().rfind(|base| base.manifest.etcd.revision == end)?;
        self.has_state_of(&base.manifest).await
    }
}
