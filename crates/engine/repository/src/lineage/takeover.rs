//! A clone that has continued the timeline while the original was idle or down.
//!
//! Its data, restored or not, has every write of the original, as after a change of address. But a machine that still
//! has the earlier address knows that it has not moved, so `latest` asks there.

use super::{DataLine, LineKind, Observation};
use crate::{
    Manifest,
    history::{HistoryCatalog, Stretch},
    listing::{Listing, is_local},
};
use std::net::IpAddr;

impl Manifest {
    /// The address of the machine that ran etcd, if nothing else tells it from a clone.
    pub fn find_machine(&self) -> Option<IpAddr> {
        let seen = Observation::of(self);
        seen.endpoint.and(seen.find_loopback_host()).and(self.host_address)
    }
}

/// Splits the `current` line into this machine's part and the clone's, if that has later writes.
pub(super) fn split(
    current: &DataLine,
    host: &str,
    (catalog, listing): (&HistoryCatalog, &Listing),
    stretches: &[Stretch<'_>],
) -> Option<[DataLine; 2]> {
    let steps = listing.list_compared(None).into_iter().rev();
    let own = steps.filter_map(|step| listing.get(step.id)).find(|backup| {
        backup.manifest.host.as_deref() == Some(host)
            && backup.manifest.find_machine().is_some_and(is_local)
    })?;

    let stretch = stretches.iter().rfind(|stretch| stretch.has_base(own.id()));
    let timeline = stretch.map(|stretch| stretch.timeline.start.id);
    let changes = catalog.writers.iter().rev().filter(|change| Some(change.timeline) == timeline);
    let change = changes.take_while(|change| !is_local(change.address)).last();
    let change = change.filter(|first| {
        first.after >= own.manifest.etcd.revision && !listing.has_confirmed(first.time)
    });
    let (end, address) = match change {
        Some(change) => (Some((change.after, change.time)), change.address),
        None => {
            let last = listing.get(current.backup)?.manifest.find_machine()?;
            (stretch.map(|stretch| (stretch.revisions.last, stretch.until())), last)
        }
    };
    let original = DataLine::new(listing, own, end);
    let clone = DataLine {
        kind: LineKind::Branch,
        address: Some(address),
        from: original.until,
        ..current.clone()
    };
    (!is_local(address) && original.revision < clone.revision).then_some([original, clone])
}
