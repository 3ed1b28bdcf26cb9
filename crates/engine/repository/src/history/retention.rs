//! Which history is kept, and which backups are kept for it.
//!
//! With `keep-history`, every point of that span can be restored. The span ends with the last thing that was recorded, so a
//! capture that has stopped costs no history. Without it, history reaches back to the oldest backup that other rules keep.
//! Marks, the holds of running restores and the latest point are kept in any case. So is the highest revision of a cluster that
//! has gone back, until somebody says that it began anew.

use super::{
    HistoryCatalog, RevisionRange, Standing, TimelineHistory, TimelineId, Verdict, find_latest,
    mark::mark_path,
};
use crate::{
    BackupId, Repository, RepositoryError,
    listing::{ListedBackup, Listing},
    retention::{Policy, RetentionDecision, RetentionReason},
};
use jiff::{SignedDuration, Timestamp};
use std::collections::BTreeSet;
use stores::StoredObject;
use units::Revision;

/// After this long with only bases, regular backups are taken to have stopped. The last of them
/// stay, but no longer hold all later history, which would grow without limit.
const REGULAR_BACKUP_PAUSE_MAX: SignedDuration = SignedDuration::from_hours(35 * 24);

/// What goes of history.
#[derive(Default)]
pub(crate) struct OldHistory {
    pub(crate) objects: Vec<StoredObject>,
    /// The revisions that can no longer be restored afterwards, with the number of their timeline.
    pub(crate) revisions: Vec<(u32, RevisionRange)>,
    /// The paths of the notes that keep the gaps from being taken for holes.
    pub(crate) notes: Vec<String>,
    /// The same for the oldest segments, whose notes are only needed while they are being deleted.
    pub(crate) interim_notes: Vec<String>,
}

/// Lists the last backups of the latest history that are ahead of it, as a clone's are. A restore
/// skips them, so it needs an earlier base. Nothing is read if `decisions` keep all bases.
/// The search has no limit, because the only usable base may be the oldest.
pub(crate) async fn list_doubted_bases(
    repository: &Repository,
    catalog: &HistoryCatalog,
    listing: &Listing,
    decisions: &[RetentionDecision],
) -> Result<Vec<BackupId>, RepositoryError> {
    let (stretches, mut doubted) = (catalog.stretches(listing), Vec::new());
    let Some(latest) = find_latest(&stretches) else { return Ok(doubted) };
    if decisions.iter().all(|decision| decision.keep || !latest.has_base(decision.id)) {
        return Ok(doubted);
    }
    for base in latest.bases[1..].iter().rev() {
        if !repository
            .is_ahead_of_history(&listing.cluster, latest.timeline, &base.manifest)
            .await?
        {
            break;
        }
        doubted.push(base.id());
    }
    Ok(doubted)
}

/// Turns the decisions for the backups that history needs into keeping them, and returns what can go.
pub(crate) fn plan_retention(
    catalog: &HistoryCatalog,
    listing: &Listing,
    policy: &Policy,
    now: Timestamp,
    doubted_bases: &[BackupId],
    decisions: &mut [RetentionDecision],
) -> OldHistory {
    let cluster = &listing.cluster;
    let end =
        catalog.timelines.iter().filter_map(|timeline| Some(timeline.last_segment()?.until)).max();
    let cutoff = policy
        .keep_history
        .zip(end)
        .map(|(span, end)| span.before(end.min(now), &policy.time_zone));
    let (expired, marks): (Vec<_>, Vec<_>) =
        catalog.marks.iter().partition(|(_, mark)| mark.has_expired(now));
    let mut unneeded: Vec<_> = expired
        .iter()
        .map(|(name, _)| StoredObject { path: mark_path(cluster, name), bytes: 0, etag: None })
        .collect();
    let (mut notes, mut interim_notes, mut revisions) = (Vec::new(), Vec::new(), Vec::new());

    let kept_ends = list_kept_ends(catalog, listing);
    for timeline in &catalog.timelines {
        let (id, stretches) = (timeline.start.id, timeline.stretches(listing));
        let mut needed = Vec::new();
        let latest = kept_ends
            .contains(&id)
            .then(|| stretches.last().map_or(Revision::UNSET, |last| last.revisions.last));
        let oldest = match cutoff {
            Some(cutoff) => find_revision_at(timeline, cutoff),
            None if !policy.has_rule() && policy.max_total_size.is_none() => Some(Revision::UNSET),
            None => find_oldest_kept(timeline, listing, decisions),
        };
        if let Some(oldest) = oldest.into_iter().chain(latest).min() {
            // Changes that no backup leads to yet are kept too: one may be on its way, or a member's log may fill the hole.
            needed.push(RevisionRange { after: oldest, last: Revision::MAX });
            for stretch in stretches.iter().filter(|stretch| stretch.revisions.last >= oldest) {
                let mut trusted = stretch.clone();
                trusted.bases.retain(|base| !doubted_bases.contains(&base.id()));
                let base = trusted.base_for(oldest);
                keep_backup(decisions, base.id(), RetentionReason::HistoryBase);
                needed.push(RevisionRange {
                    after: base.manifest.etcd.revision,
                    ..stretch.revisions
                });
            }
        }
        // A backup whose manifest cannot be read at present may be the base of what follows it.
        let unknown = listing
            .unreadable
            .iter()
            .filter(|folder| !folder.error.is_damage())
            .map(|folder| Revision::UNSET.saturating_add(folder.id.at_least()));
        needed.extend(unknown.min().map(|after| RevisionRange { after, last: Revision::MAX }));
        let bases = timeline.bases(listing);
        for (name, mark) in marks.iter().filter(|(_, mark)| mark.timeline == id) {
            let nearest = mark.choose_base(&bases);
            if let Some(base) = mark.held_base.and_then(|held| listing.get(held)).or(nearest) {
                keep_backup(
                    decisions,
                    base.id(),
                    RetentionReason::Marked { name: name.to_string() },
                );
                needed.push(RevisionRange {
                    after: base.manifest.etcd.revision,
                    last: mark.revision,
                });
            }
        }

        let is_unneeded = |revisions| !needed.iter().any(|range| range.touches(revisions));
        let (segments, kept): (Vec<_>, Vec<_>) = timeline
            .segments
            .iter()
            .copied()
            .partition(|segment| is_unneeded(segment.name.revisions));
        unneeded.extend(segments.iter().map(|segment| StoredObject {
            path: segment.name.path(cluster),
            bytes: segment.bytes,
            etag: None,
        }));
        let kept = RevisionRange::join(kept.iter().map(|segment| segment.name.revisions));
        let gone = RevisionRange::join(segments.iter().map(|segment| segment.name.revisions));
        let reachable = find_reachable(&bases, decisions, &kept);
        let lost = stretches.iter().flat_map(|stretch| {
            let with_base = RevisionRange {
                after: Revision(stretch.revisions.after.0 - 1),
                ..stretch.revisions
            };
            with_base.subtract(&reachable)
        });
        revisions.extend(lost.map(|range| (id.number, range)));
        let gaps = kept.iter().take(1).flat_map(|first| {
            RevisionRange { last: timeline.highest_revision(), ..*first }.subtract(&kept)
        });
        notes.extend(
            gaps.filter(|gap| gone.iter().any(|gone| gone.touches(*gap)))
                .map(|gap| Verdict::Pruned.path(cluster, id, gap)),
        );
        if let Some((first, last)) = gone.first().zip(gone.last()) {
            let front =
                RevisionRange { last: kept.first().map_or(last.last, |kept| kept.after), ..*first };
            if !front.is_empty() {
                interim_notes.push(Verdict::Pruned.path(cluster, id, front));
            }
        }
        let verdicts = timeline
            .verdicts
            .iter()
            .filter(|(_, range)| !kept.iter().any(|kept| kept.touches(*range)));
        unneeded.extend(verdicts.map(|(verdict, range)| StoredObject {
            path: verdict.path(cluster, id, *range),
            bytes: 0,
            etag: None,
        }));
    }
    OldHistory { objects: unneeded, revisions, notes, interim_notes }
}

/// The timelines whose last point is kept whatever the policy says.
fn list_kept_ends(catalog: &HistoryCatalog, listing: &Listing) -> Vec<TimelineId> {
    let stretches = catalog.stretches(listing);
    let stored = || catalog.timelines.iter().filter(|timeline| !timeline.segments.is_empty());
    let is_current = |timeline: &&TimelineHistory| !listing.began_anew_after(timeline.last_live());
    let with_standing =
        |standing| stretches.iter().filter(move |it| it.standing == standing).map(|it| it.timeline);
    let is_abandoned = |timeline: &TimelineHistory| {
        let last = stretches.iter().rfind(|it| it.timeline.start.id == timeline.start.id);
        last.is_some_and(|last| last.standing == Standing::Abandoned)
    };
    let by_revision = |timeline: &&TimelineHistory| timeline.highest_revision();
    let highest = stored().filter(is_current).max_by_key(by_revision);
    let mut kept = vec![
        stored().next_back(),
        stored().max_by_key(|timeline| timeline.last_live()),
        find_latest(&stretches).map(|latest| latest.timeline),
        highest,
    ];
    let rivals = listing.list_rivals(&stretches, None);
    let ends = stretches.iter().filter(|it| rivals.iter().any(|step| it.has_base(step.id)));
    kept.extend(ends.map(|stretch| Some(stretch.timeline)));
    if highest.is_some_and(is_abandoned) {
        let others = stored().filter(is_current).filter(|timeline| !is_abandoned(timeline));
        kept.push(others.max_by_key(by_revision));
        // Without these, the rollback would look like data loss.
        kept.extend(with_standing(Standing::Resumed).map(Some));
    }
    kept.into_iter().flatten().map(|timeline| timeline.start.id).collect()
}

/// The revisions that the bases which stay have, or lead to by these runs of history.
fn find_reachable(
    bases: &[&ListedBackup],
    decisions: &[RetentionDecision],
    runs: &[RevisionRange],
) -> Vec<RevisionRange> {
    let removed: BTreeSet<_> =
        decisions.iter().filter(|decision| !decision.keep).map(|decision| decision.id).collect();
    RevisionRange::join(bases.iter().filter(|base| !removed.contains(&base.id())).map(|base| {
        let first = base.manifest.etcd.revision;
        let last = runs.iter().find(|run| run.reaches(first)).map_or(first, |run| run.last);
        RevisionRange { after: Revision(first.0 - 1), last }
    }))
}

/// A revision that is not above the one which the timeline had at that time, unless it had ended before.
fn find_revision_at(timeline: &TimelineHistory, time: Timestamp) -> Option<Revision> {
    timeline
        .segments
        .iter()
        .filter(|segment| segment.name.until >= time)
        .map(|segment| segment.name.revisions.after)
        .min()
}

/// The revision of the oldest backup that stays by a rule. A pin is for one backup, not for all that came after it.
fn find_oldest_kept(
    timeline: &TimelineHistory,
    listing: &Listing,
    decisions: &[RetentionDecision],
) -> Option<Revision> {
    let is_rule = |reason: &RetentionReason| {
        !matches!(
            reason,
            RetentionReason::Pinned { .. }
                | RetentionReason::PinnedFiles
                | RetentionReason::OtherOwner { .. }
        )
    };
    let latest_of = |is_base| {
        let manifests = listing.backups.iter().map(|backup| &backup.manifest);
        manifests.filter(|it| it.is_history_base() == is_base).map(|it| it.started).max()
    };
    let have_backups_stopped = latest_of(true)
        .zip(latest_of(false))
        .is_some_and(|(base, regular)| base.duration_since(regular) > REGULAR_BACKUP_PAUSE_MAX);
    let kept: Vec<_> = decisions
        .iter()
        .filter(|decision| {
            !(have_backups_stopped && decision.reasons.contains(&RetentionReason::BasesNotCounted))
        })
        .filter(|decision| decision.keep && decision.reasons.iter().any(is_rule))
        .map(|decision| decision.id)
        .collect();
    timeline
        .bases(listing)
        .into_iter()
        .find(|base| kept.contains(&base.id()))
        .map(|base| base.manifest.etcd.revision)
}

fn keep_backup(decisions: &mut [RetentionDecision], id: BackupId, reason: RetentionReason) {
    for decision in decisions.iter_mut().filter(|decision| decision.id == id) {
        if !std::mem::replace(&mut decision.keep, true) {
            decision.reasons.clear();
        }
        decision.reasons.push(reason.clone());
    }
}
