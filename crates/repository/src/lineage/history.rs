//! Adds what history knows: the changes after the last backup before a loss, and the losses that
//! happened between two backups without showing in them.

use super::{
    BackupSummary, Evidence, HistoryEnd, KeyCounts, Loss, LossKind, Losses, Relation, TICK,
};
use crate::{
    history::{HistoryCatalog, Standing, Stretch, TimelineId},
    keep::PinName,
    listing::Listing,
};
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
            all.push(Loss { history, ..loss.clone() });
        }
    }
    let timelines = stretches.chunk_by(|a, b| a.timeline.start.id == b.timeline.start.id);
    let ends = timelines.filter_map(<[_]>::last);
    all.extend(ends.filter_map(|end| find_abandoned_changes(end, catalog, listing)));
    all.extend(deletions);
    all.sort_by_key(|loss| loss.after.time);
    let mut losses = Losses::default();
    all.into_iter().for_each(|loss| losses.add(loss));
    losses
}

/// Finds the end of the history that continues the last backup before the loss.
fn find_end(loss: &Loss, listing: &Listing, stretches: &[Stretch<'_>]) -> Option<HistoryEnd> {
    let before = listing.find_last_before(loss)?.id();
    let stretch = stretches.iter().rfind(|stretch| stretch.has_base(before))?;
    let (timeline, revision) = (stretch.timeline.start.id, stretch.revisions.last);
    let end = if loss.is_certain() {
        HistoryEnd { timeline, revision, until: Some(stretch.until()) }
    } else if stretch.has_base(loss.after.backup) {
        HistoryEnd { timeline, revision: Revision(loss.after.revision.0 - 1), until: None }
    } else {
        HistoryEnd { timeline, revision, until: None }
    };
    Some(end).filter(|end| end.revision >= loss.before.revision)
}

/// Finds the loss of changes that only history has: a cluster left the timeline that ends with this
/// stretch, although its backups continue each other.
fn find_abandoned_changes(
    end: &Stretch<'_>,
    catalog: &HistoryCatalog,
    listing: &Listing,
) -> Option<Loss> {
    let (began, until) = (end.timeline.superseded?, end.until());
    let cluster_id = &end.timeline.start.cluster_id;
    let manifests = listing.backups.iter().map(|backup| &backup.manifest);
    let after = manifests
        .filter(|it| it.started >= began && it.etcd.cluster_id.as_ref() == Some(cluster_id))
        .filter(|it| !it.etcd.is_doubted())
        .min_by_key(|it| it.position())?;
    let [before, after] = [&end.last_base().manifest, after].map(BackupSummary::of);
    let successor = catalog.timelines.iter().find(|next| next.start.id.began == began)?;
    let evidence = match successor.start.relation {
        _ if after.revision < end.revisions.last => Evidence::Revision,
        Some(Relation::RolledBack) => Evidence::History,
        _ => return None,
    };
    let is_explained = end.standing != Standing::Ordinary
        || listing.lineage.recovered >= Some(until.min(after.time)).max(Some(before.time + TICK))
        || listing.began_anew_after(until)
        || listing.began_anew.contains(&after.backup)
        || (listing.confirmed_alone.iter())
            .any(|id| *id == after.backup || (before.time..=after.time).contains(&id.started()))
        || listing
            .lineage
            .losses
            .list_open()
            .any(|loss| loss.is_certain() && (before.time..=after.time).contains(&loss.after.time));
    let (timeline, revision) = (end.timeline.start.id, end.revisions.last);
    let history = Some(HistoryEnd { timeline, revision, until: Some(until) });
    (!is_explained)
        .then(|| Loss { history, ..Loss::new(LossKind::RolledBack, evidence, before, after) })
}

/// The mass deletions that a capture has marked.
fn list_marked_deletions(
    catalog: &HistoryCatalog,
    listing: &Listing,
    stretches: &[Stretch<'_>],
) -> impl Iterator<Item = Loss> {
    catalog.marks.iter().filter_map(move |(_, mark)| {
        let keys = mark.keys_before_deletion.filter(|_| !listing.began_anew_after(mark.created))?;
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
