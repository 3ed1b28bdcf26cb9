//! The time up to which history has every write.
//!
//! A segment's name has the time at which its changes arrived. If the capture is behind, later
//! writes had been acknowledged by then, and only the segment's blocks show that.

use super::{DatedRevision, HistoryCatalog, Stretch, TimelineHistory};
use crate::{ClusterName, Repository, RepositoryError};
use jiff::Timestamp;

impl Repository {
    /// Reads the last segment of the current timeline, for [`Stretch::complete_until`].
    pub async fn confirm_history(
        &self,
        cluster: &ClusterName,
        catalog: &mut HistoryCatalog,
    ) -> Result<(), RepositoryError> {
        let current = catalog.timelines.iter_mut().rfind(|timeline| !timeline.segments.is_empty());
        let Some(timeline) = current else { return Ok(()) };
        let select = |timeline: &TimelineHistory| Vec::from_iter(timeline.last_segment());
        let search = self.search_segments(cluster, timeline, select, |name, blocks, _| {
            let time = blocks.iter().map(|block| block.index.caught_up).max()?;
            Some(DatedRevision { revision: name.revisions.last, time })
        });
        timeline.confirmed = search.await?;
        Ok(())
    }
}

impl Stretch<'_> {
    /// No write that was acknowledged by this time is missing. Without
    /// [`Repository::confirm_history`], it is the same as [`until`](Self::until).
    pub fn complete_until(&self) -> Timestamp {
        match self.timeline.confirmed {
            // After a merge, the segment that was read can end later than the listed ones.
            Some(confirmed) if confirmed.revision >= self.revisions.last => {
                let base = &self.base_for(self.revisions.last).manifest;
                // A member that was cut off, or a clock that was ahead, shows nothing about that time.
                let time = match base.etcd.doubt.is_none() && base.started <= Timestamp::now() {
                    true => confirmed.time.max(base.started),
                    false => confirmed.time,
                };
                time.min(self.until())
            }
            _ => self.until(),
        }
    }
}
