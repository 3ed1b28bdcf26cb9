//! Adds what history knows: the changes after the last backup before a loss, and the losses that
//! happened between two backups without showing in them.

use super::{
    BackupSummary, Evidence, HistoryEnd, KeyCounts, Loss, LossKind, Losses, abandoned,
    relation::is_loopback, unasked,
};
use crate::{
    history::{HistoryCatalog, Stretch, TimelineId},
    keep::PinName,
    listing::{ListedBackup, Listing},
    manifest::Source,
};
use std::net::IpAddr;
use units::Revision;

/// The start of the names of all pins and marks that hold a loss.
pub(super) const HOLD_PREFIX: &str = "lifeboat-loss-";

/// The name of the mark that holds a point before a loss.
pub fn name_loss_mark(timeline: TimelineId, revision: Revision) -> PinName {
    format!("{HOLD_PREFIX}{}-{revision}", timeline.number).parse().expect("it is a valid name")
}

impl HistoryCatalog {
    /// All losses of the cluster, with the history that leads up to each.
    pub fn losses(&self, listing: &Listing) -> Losses {
        self.judge(listing).1
    }
}

pub(crate) fn find_losses(
    catalog: &HistoryCatalog,
    listing: &Listing,
    stretches: &[Stretch<'_>],
) -> Losses {
    let deletions: Vec<_> = list_marked_deletions(catalog, listing, stretches).collect();
    let mut all = Vec::new();
    for loss in &listing.lineage.losses.0 {
        let marked = deletions.iter().filter_map(|deletion| deletion.history).find(|end| {
            !loss.is_certain()
                && (loss.before.revision..loss.after.revision).contains(&end.revision)
        });
        if marked.is_none() || loss.kind != LossKind::Deleted {
            let history = marked.or_else(|| find_end(loss, listing, stretches));
            let loss = Loss { history, ..loss.clone() };
            let restored = loss.restored.filter(|_| !is_restored_in_part(&loss, listing));
            all.push(Loss { restored, ..loss });
        }
    }
    let ends = catalog.timelines.iter().filter_map(|timeline| {
        let own = stretches.iter().filter(|stretch| stretch.timeline.start.id == timeline.start.id);
        own.max_by_key(|stretch| stretch.revisions.last)
    });
    all.extend(ends.filter_map(|end| {
        abandoned::find_loss(end, stretches, catalog, listing)
            .or_else(|| abandoned::find_loss_by_return(end, listing))
    }));
    let is_new = |loss: &Loss| all.iter().all(|known| known.after.backup != loss.after.backup);
    let unasked = unasked::find_loss(stretches, listing).filter(is_new);
    all.extend(unasked);
    all.extend(deletions);
    // A timeline that cannot be read may be the only one that shows a loss.
    if !catalog.unreadable.is_empty() {
        let settled = listing.lineage.confirmed.max(listing.lineage.recovered);
        let mut pinned = listing.pins.list_losses();
        pinned.retain(|loss| {
            settled < Some(loss.after.time)
                && !listing.confirmed_alone.contains(&loss.after.backup)
                && all.iter().all(|known| known.after.backup != loss.after.backup)
        });
        all.extend(
            pinned
                .into_iter()
                .map(|loss| Loss { history: find_end(&loss, listing, stretches), ..loss }),
        );
    }
    for loss in all.iter_mut().filter(|loss| loss.is_certain()) {
        loss.is_parallel |= outlives_loss(loss, listing, stretches) || follows_clone(loss, listing);
    }
    all.sort_by_key(|loss| loss.after.time);
    let mut losses = Losses::default();
    all.into_iter().for_each(|loss| losses.add(loss));
    losses
}

/// Whether the restore that has ended the loss omitted the end of the history before it.
fn is_restored_in_part(loss: &Loss, listing: &Listing) -> bool {
    let Some(restored) = loss.restored.filter(|time| listing.lineage.recovered == Some(*time))
    else {
        return false;
    };
    // Retention may have deleted the first backup after the restore. Later ones have its origin.
    let manifests = listing.backups.iter().map(|backup| &backup.manifest);
    let later = manifests.filter(|backup| backup.position() >= restored);
    let first = later.min_by_key(|backup| backup.position());
    let origin = first.and_then(|backup| backup.etcd.profile.as_ref()?.restore);
    let omits_history = loss.before.revision..loss.last_good_revision();
    origin.is_some_and(|origin| omits_history.contains(&origin.from))
}

/// Whether the data from before the loss was still recorded after the first backup of other data.
fn outlives_loss(loss: &Loss, listing: &Listing, stretches: &[Stretch<'_>]) -> bool {
    let before = stretches.iter().rfind(|stretch| stretch.has_base(loss.before.backup));
    let pair = before.zip(listing.get(loss.after.backup));
    pair.is_some_and(|(before, after)| {
        !before.has_base(after.id()) && before.outlives(&after.manifest)
    })
}

/// After a clone's backup, that of the original looks like a return to older data. The same
/// member was then backed up on another machine, and is now back on an earlier one. A restore on the
/// clone changes the member ID, but an etcd with only loopback addresses has no other member.
fn follows_clone(loss: &Loss, listing: &Listing) -> bool {
    // Only a loopback endpoint shows that the writer's address is the member's.
    fn locate(backup: &ListedBackup) -> Option<(&str, IpAddr)> {
        let Source::Live { member_id, endpoint, .. } = &backup.manifest.source else { return None };
        let member = if backup.manifest.find_machine().is_some() { "" } else { member_id };
        Some((member, backup.manifest.host_address.filter(|_| is_loopback(endpoint))?))
    }
    let [before, after] = [loss.before, loss.after].map(|side| locate(listing.get(side.backup)?));
    let (Some(before), Some(after)) = (before, after) else { return false };
    let mut earlier = listing.backups.iter().filter(|backup| !loss.precedes(&backup.manifest));
    loss.kind == LossKind::RolledBack
        && before.0 == after.0
        && before.1 != after.1
        && earlier.any(|backup| locate(backup) == Some(after))
}

/// Finds the end of the history that continues the last backup before the loss.
fn find_end(loss: &Loss, listing: &Listing, stretches: &[Stretch<'_>]) -> Option<HistoryEnd> {
    let before = listing.find_last_before(loss)?.id();
    let stretch = stretches.iter().rfind(|stretch| stretch.has_base(before))?;
    let (timeline, revision) = (stretch.timeline.start.id, stretch.revisions.last);
    // Only if most keys are gone may the loss be a deletion within that history.
    let is_replaced = loss.kind == LossKind::Unknown
        && !stretch.has_base(loss.after.backup)
        && (loss.evidence != Evidence::Keys || stretch.timeline.superseded.is_some());
    let end = if loss.is_certain() || is_replaced {
        HistoryEnd::of(stretch)
    } else if stretch.has_base(loss.after.backup) {
        HistoryEnd { timeline, revision: Revision(loss.after.revision.0 - 1), until: None }
    } else {
        HistoryEnd { timeline, revision, until: None }
    };
    Some(end).filter(|end| end.revision >= loss.before.revision)
}

/// The mass deletions that a capture has marked.
fn list_marked_deletions(
    catalog: &HistoryCatalog,
    listing: &Listing,
    stretches: &[Stretch<'_>],
) -> impl Iterator<Item = Loss> {
    catalog.marks.iter().filter_map(move |(_, mark)| {
        let keys = mark.keys_before_deletion.filter(|_| !listing.has_confirmed(mark.created))?;
        let (timeline, revision) = (mark.timeline, mark.revision);
        let stretch = stretches
            .iter()
            .find(|it| it.timeline.start.id == timeline && it.revisions.reaches(revision))?;
        let base = BackupSummary::of(&stretch.base_for(revision).manifest);
        let before = BackupSummary { counts: KeyCounts { keys, leased_keys: None }, ..base };
        let after = BackupSummary { time: mark.created, ..base };
        let history = Some(HistoryEnd { timeline, revision, until: Some(mark.created) });
        let loss =
            Loss { history, ..Loss::new(LossKind::Deleted, Evidence::History, before, after) };
        let next = listing.find_first_after(&loss);
        (next == base.backup || !listing.confirmed_alone.contains(&next)).then_some(loss)
    })
}
