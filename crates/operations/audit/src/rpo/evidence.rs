//! Reduces a cluster's backups and history to the times at which its data was stored.

use super::Span;
use jiff::Timestamp;
use repository::{
    Manifest,
    history::{HistoryCatalog, Stretch},
    listing::Listing,
};

/// A backup or a segment that can be restored.
#[derive(Clone, Copy, Debug)]
pub(super) struct Capture {
    /// It has the writes up to this time.
    pub(super) covers: Timestamp,
    /// By this time, all of it was captured.
    pub(super) stored: Timestamp,
    /// When the first part of a segment was captured. For a backup, it equals `stored`.
    pub(super) first_stored: Timestamp,
}

/// What a repository shows of a cluster's protection.
#[derive(Debug, Default)]
pub(crate) struct Evidence {
    pub(super) captures: Vec<Capture>,
    /// The times between a backup and a later one that was pruned. Others may have been between.
    pub(super) thinned: Vec<Span>,
    /// The times that history covers without a missing revision.
    pub(super) recorded: Vec<Span>,
    /// The times for which history has waited for its upload.
    pub(crate) delays: Vec<Span>,
}

impl Evidence {
    pub(crate) fn new(listing: &Listing, catalog: &HistoryCatalog) -> Self {
        let mut evidence = Self::default();
        let usable = listing.backups.iter().filter(|backup| backup.unfit_reason().is_none());
        for manifest in usable.map(|backup| &backup.manifest) {
            // Such a backup does not show what the cluster had at its time.
            if manifest.superseded.is_none() && manifest.etcd.doubt.is_none() {
                evidence.add_backup(manifest);
            }
        }
        evidence.add_pruned_backups(listing);
        for stretch in catalog.list_stretches(listing) {
            evidence.add_history(&stretch);
        }
        evidence
    }

    /// Whether backups that were pruned may have shortened this wait.
    pub(super) fn is_pruned(&self, exposure: Span) -> bool {
        let is_within = |spans: &[Span]| spans.iter().any(|span| span.contains(exposure));
        !is_within(&self.recorded) && is_within(&self.thinned)
    }

    fn add_backup(&mut self, manifest: &Manifest) {
        // A file was a backup before it was imported.
        let is_live = manifest.is_of_live_cluster();
        let stored = if is_live { manifest.finished } else { manifest.started };
        self.captures.push(Capture { covers: manifest.started, stored, first_stored: stored });
    }

    /// A manifest names the backup before it. So an outage just before a backup that is kept stays
    /// visible, also after the last backup before the outage has been pruned.
    fn add_pruned_backups(&mut self, listing: &Listing) {
        let kept = Vec::from_iter(self.captures.iter().map(|capture| capture.covers));
        let named = listing.backups.iter().filter_map(|backup| backup.manifest.previous);
        for id in named.filter(|id| listing.pruned.contains(id) && listing.get(*id).is_none()) {
            let time = id.started();
            let earlier = kept.iter().copied().filter(|covers| *covers < time).max();
            self.thinned.extend(earlier.map(|from| Span { from, until: time }));
            self.captures.push(Capture { covers: time, stored: time, first_stored: time });
        }
    }

    fn add_history(&mut self, stretch: &Stretch<'_>) {
        let base = stretch.bases[0].manifest.started;
        let mut end = base;
        for name in stretch.timeline.segments_along(stretch.revisions).map(|segment| segment.name) {
            // Changes before the first base, or after damage, cannot be restored.
            if name.until >= base && name.revisions.last <= stretch.revisions.last {
                let first_stored = name.from.max(base);
                self.captures.push(Capture {
                    covers: name.until,
                    stored: name.until,
                    first_stored,
                });
                end = end.max(name.until);
            }
        }
        self.recorded.push(Span { from: base, until: end });
    }
}
