//! Writes that a recovery lacks because it has not read this repository.
//!
//! If each host backs up to its own disk, a recovery on one host knows nothing of the others'
//! backups. Nobody has chosen to give up their later writes, so the restore does not close that timeline.

use super::{BackupSummary, Evidence, HistoryEnd, Loss, LossKind, sharing::Step};
use crate::{history::Stretch, listing::Listing};

/// Only the last restore is examined: a later one has had to choose between both timelines.
pub(super) fn find_loss(stretches: &[Stretch<'_>], listing: &Listing) -> Option<Loss> {
    let steps = &listing.lineage.steps;
    let (earlier, later) = steps.split_at(steps.iter().rposition(Step::is_restore)?);
    let (last, first) = (earlier.last()?, later.first()?);
    let (before, after) = (&listing.get(last.id)?.manifest, &listing.get(first.id)?.manifest);
    let profile = after.etcd.profile.as_ref().filter(|profile| profile.assumes_latest)?;
    // Another tool's restore keeps the record of an earlier one.
    let inherited = before.etcd.profile.as_ref().and_then(|profile| profile.restore);
    let restored = profile.restore.filter(|origin| Some(*origin) != inherited)?.from;

    let history = stretches.iter().rfind(|stretch| stretch.has_base(before.id)).map(HistoryEnd::of);
    let stored = history.map_or(before.etcd.revision, |end| end.revision);
    let is_undone =
        first.is_given_up || last.is_given_up || later.iter().any(|step| step.line == last.line);
    let is_confirmed = listing.lineage.confirmed > Some(before.position())
        || listing.confirmed_alone.contains(&after.id);
    let is_open = restored < stored && !is_undone && !is_confirmed;
    let [before, after] = [before, after].map(BackupSummary::of);
    let loss = Loss::new(LossKind::RolledBack, Evidence::RestoreOrigin, before, after);
    is_open.then_some(Loss { history, ..loss })
}
