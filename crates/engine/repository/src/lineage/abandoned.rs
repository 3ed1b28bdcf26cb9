//! Losses of changes that only history has: a cluster has left a timeline, although its backups
//! continue each other.

use super::{
    BackupSummary, Evidence, HistoryEnd, Loss, LossKind, Relation, TICK, trace::OUTAGE_SHARE,
};
use crate::{
    BackupId, Manifest,
    history::{HistoryCatalog, Standing, Stretch, TimelineStart},
    listing::Listing,
};

impl HistoryEnd {
    pub(super) fn of(end: &Stretch<'_>) -> Self {
        let (timeline, revision) = (end.timeline.start.id, end.revisions.last);
        Self { timeline, revision, until: Some(end.until()) }
    }
}

/// Finds the open loss of the timeline that ends with the stretch `end`.
pub(super) fn find_loss(
    end: &Stretch<'_>,
    stretches: &[Stretch<'_>],
    catalog: &HistoryCatalog,
    listing: &Listing,
) -> Option<Loss> {
    let before = BackupSummary::of(&end.last_base().manifest);
    let first = find_first_elsewhere(end, listing)?;
    let after = BackupSummary::of(first);
    let mut starts = catalog.timelines.iter().map(|timeline| &timeline.start);
    let successor = starts.find(|start| Some(start.id.began) == end.timeline.superseded);
    let relation = successor.and_then(|start| start.relation);
    let evidence = match relation {
        _ if after.revision < end.revisions.last => Evidence::Revision,
        _ if first.is_behind_history() => Evidence::History,
        Some(Relation::RolledBack | Relation::AnotherCluster) => Evidence::History,
        _ => return None,
    };
    let loss = Loss {
        history: Some(HistoryEnd::of(end)),
        is_parallel: relation == Some(Relation::AnotherCluster),
        ..Loss::new(LossKind::RolledBack, evidence, before, after)
    };
    let mut known = listing.lineage.losses.list_open().filter(|known| known.is_certain());
    let is_known = known.any(|known| (before.time..=after.time).contains(&known.after.time));
    let is_open = !is_known
        && !is_continued(end, successor, stretches, catalog)
        && !is_restored(&loss, end, listing)
        && !is_confirmed(&loss, end, listing);
    is_open.then_some(loss)
}

/// A lost volume may return if the backups in between are nearly empty. Finds the loss of the
/// writes that only the history up to `end` has, if they are too many for that.
pub(super) fn find_loss_by_return(end: &Stretch<'_>, listing: &Listing) -> Option<Loss> {
    let before = BackupSummary::of(&end.last_base().manifest);
    let is_return = |backup: &&Manifest| {
        backup.previous == Some(before.backup)
            && backup.etcd.revision > before.revision
            && backup.lineage.as_ref().is_some_and(|record| {
                record.relation == Relation::RolledBack
                    && record.state.recovered == Some(record.position)
            })
    };
    let after =
        BackupSummary::of(listing.backups.iter().map(|backup| &backup.manifest).find(is_return)?);
    let (keys, allowed) = (before.counts.lasting(), after.counts.keys / OUTAGE_SHARE);
    // Segment names do not show which writes have a lease, so all of them count.
    let writes = end.revisions.last.writes_since(before.revision);
    let loss = Loss {
        history: Some(HistoryEnd::of(end)),
        ..Loss::new(LossKind::RolledBack, Evidence::History, before, after)
    };
    let is_open = (keys..keys.saturating_add(writes)).contains(&allowed)
        && listing.lineage.recovered <= Some(after.time)
        && !is_confirmed(&loss, end, listing);
    is_open.then_some(loss)
}

/// The first backup with the timeline's cluster ID that was taken after the cluster had left it.
fn find_first_elsewhere<'l>(end: &Stretch<'_>, listing: &'l Listing) -> Option<&'l Manifest> {
    let start = &end.timeline.start;
    let superseded = end.timeline.superseded;
    let last_base = end.last_base().manifest.position();
    let is_elsewhere = |backup: &&Manifest| match backup.history {
        Some(seen) if seen.timeline == start.id => {
            backup.is_behind_history() && backup.position() > last_base
        }
        Some(seen) => seen.timeline > start.id && superseded.is_some(),
        None => superseded.is_some_and(|time| backup.started >= time),
    };
    let manifests = listing.backups.iter().map(|backup| &backup.manifest);
    manifests
        .filter(|backup| backup.etcd.cluster_id.as_ref() == Some(&start.cluster_id))
        .filter(|backup| !backup.etcd.is_doubted())
        .filter(is_elsewhere)
        .min_by_key(|backup| backup.position())
}

/// Whether a later timeline has all changes of this one.
fn is_continued(
    end: &Stretch<'_>,
    successor: Option<&TimelineStart>,
    stretches: &[Stretch<'_>],
    catalog: &HistoryCatalog,
) -> bool {
    // Earlier releases did not check that, which leaves the revisions at which timelines start.
    if successor.is_none_or(|start| start.continues.is_none()) {
        return end.standing != Standing::Ordinary;
    }
    catalog.timelines.iter().any(|later| {
        let has_base = stretches.iter().any(|stretch| stretch.timeline.start.id == later.start.id);
        let mut continued = later.start.continues.iter().flatten();
        (has_base || later.superseded.is_some()) && continued.any(|id| *id == end.timeline.start.id)
    })
}

fn is_restored(loss: &Loss, end: &Stretch<'_>, listing: &Listing) -> bool {
    let left = listing.lineage.find_last_reached(end).min(loss.after.time - TICK);
    listing.lineage.recovered > Some(left.max(loss.before.time))
}

/// A confirmation does not cover what a copy has recorded since.
fn is_confirmed(loss: &Loss, end: &Stretch<'_>, listing: &Listing) -> bool {
    let names_loss = |id: &BackupId| {
        let position = listing.locate(*id);
        let placed = listing
            .get(*id)
            .map(|backup| &backup.manifest)
            .filter(|backup| backup.history.is_some());
        (*id == loss.after.backup || loss.before.time < position && position <= loss.after.time)
            && !placed.is_some_and(|backup| end.outlives(backup))
    };
    let follows_history = listing.has_confirmed(end.recorded_until().unwrap_or(end.until()))
        && listing.lineage.confirmed > Some(loss.before.time);
    follows_history || listing.began_anew.iter().chain(&listing.confirmed_alone).any(names_loss)
}
