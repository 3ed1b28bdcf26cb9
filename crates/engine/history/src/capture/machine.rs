//! Records that a timeline continues on another machine, which may be a clone.

use super::recording::Recording;
use crate::{HistoryAccess, HistoryError};
use jiff::Timestamp;
use repository::{
    history::{HistoryCatalog, TimelineHistory, WriterChange},
    lineage::is_loopback,
    listing::{Listing, find_own_address, is_local},
};

impl Recording<'_> {
    /// Stores a note unless this machine is the timeline's last known writer.
    pub(super) async fn note_machine(
        &self,
        HistoryAccess { repository, cluster, .. }: &HistoryAccess,
        catalog: &HistoryCatalog,
        (timeline, listing): (&TimelineHistory, &Listing),
    ) -> Result<(), HistoryError> {
        let noted = catalog.writers.iter().rfind(|change| change.timeline == self.timeline);
        let first = || timeline.bases(listing).first()?.manifest.find_machine();
        let last = noted.map(|change| change.address).or_else(first);
        let mut endpoints = self.capture.job.endpoints.iter();
        let is_on_machine = endpoints.all(|endpoint| is_loopback(&endpoint.to_string()));
        if is_on_machine
            && last.is_some_and(|address| !is_local(address))
            && let Some(address) = find_own_address()
        {
            // A capture that was running all along takes the timeline back where the other one joined.
            let after =
                noted.map_or(self.resumed_after, |other| other.after.max(self.resumed_after));
            let change =
                WriterChange { timeline: self.timeline, after, time: Timestamp::now(), address };
            repository.note_writer(cluster, change).await?;
        }
        Ok(())
    }
}
