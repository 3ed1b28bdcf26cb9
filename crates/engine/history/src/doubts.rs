//! Doubts about a point that was chosen: it may not be the one that was meant, or lack data.

use crate::{ChosenPoint, HistoryAccess, RestorePoint};
use data_dir::HistoryPoint;
use jiff::Timestamp;
use repository::{
    BackupId,
    history::{
        HistoryCatalog, HistoryStatus, RevisionRange, TimelineHistory, TimelineStatus, Verdict,
    },
    listing::Listing,
};
use std::fmt;
use units::Revision;

/// How much a finding about a point matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// A user who never reads it is not harmed.
    Note,
    /// The point is the requested one, but something needs attention.
    Warning,
    /// The point lacks data, or is not known to be the requested one. A restore stops.
    Loss,
}

/// A finding about a point.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Doubt {
    /// How much it matters.
    pub severity: Severity,
    /// What was found.
    pub text: String,
}

impl Doubt {
    /// See [`Severity::Note`].
    pub fn note(text: String) -> Self {
        Self { severity: Severity::Note, text }
    }

    /// See [`Severity::Warning`].
    pub fn warning(text: String) -> Self {
        Self { severity: Severity::Warning, text }
    }

    /// See [`Severity::Loss`].
    pub fn loss(text: String) -> Self {
        Self { severity: Severity::Loss, text }
    }
}

impl fmt::Display for Doubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

pub(crate) fn list_doubts(
    point: &RestorePoint,
    chosen: &ChosenPoint,
    status: &HistoryStatus,
) -> Vec<Doubt> {
    let after = chosen.revision();
    let Some(replay) = &chosen.replay else { return Vec::new() };
    // Where retention has left only backups, a time means the last backup before it.
    let is_time = matches!(point, RestorePoint::Past(HistoryPoint::Time(_)));
    let if_pruned = if is_time { Severity::Note } else { Severity::Loss };
    // What was meant may lie anywhere up to this revision.
    let last = match point {
        RestorePoint::Past(HistoryPoint::Revision(wanted)) if !chosen.is_exact => *wanted,
        RestorePoint::Past(HistoryPoint::Time(_)) if !chosen.is_exact => after.saturating_add(1),
        RestorePoint::Past(past) => past.search_key().map_or(after, |search| search.up_to()),
        RestorePoint::Latest => Revision::MAX,
        _ => after,
    };
    let timeline = status.timelines.iter().find(|it| it.id == replay.timeline);
    let revisions = RevisionRange { after, last };
    timeline.map(|it| describe_gaps(it, revisions, if_pruned)).unwrap_or_default()
}

/// Describes the holes and the pruned gaps that begin among these revisions.
pub(crate) fn describe_gaps(
    timeline: &TimelineStatus,
    revisions: RevisionRange,
    if_pruned: Severity,
) -> Vec<Doubt> {
    let describe = |at: usize| {
        let end = Some(timeline.stretches[at].until)
            .filter(|end| (revisions.after..revisions.last).contains(&end.revision))?;
        let hole = timeline.holes.iter().find(|hole| hole.after == end);
        let gap = match hole {
            Some(hole) if hole.is_damage => hole.to_string(),
            Some(hole) => {
                format!("{hole}, which `lifeboat history fill` can recover from a member's WAL")
            }
            None => format!(
                "history is pruned between {end} and {}",
                timeline.stretches.get(at + 1)?.from
            ),
        };
        let severity = if hole.is_some() { Severity::Loss } else { if_pruned };
        Some(Doubt { severity, text: format!("{gap}; the requested point may be in that range") })
    };
    (0..timeline.stretches.len()).filter_map(describe).collect()
}

/// Reports a backup with an unreadable manifest whose name shows that it is closer to the point.
pub(crate) fn find_unreadable_backup(
    point: &RestorePoint,
    chosen: &ChosenPoint,
    listing: &Listing,
) -> Option<Doubt> {
    let reached = chosen.replay.as_ref().map_or(chosen.backup.id().started(), |it| it.until);
    // Names have whole seconds, so the revision orders those of one second.
    let revision = chosen.revision().to_unsigned();
    let is_newer = |id: &BackupId| (id.started(), id.at_least()) > (reached, revision);
    let mut ids = listing.list_without_manifest(chosen.revision());
    let id = ids.find(|id| match point {
        RestorePoint::Latest => is_newer(id),
        RestorePoint::Past(HistoryPoint::Time(time)) => is_newer(id) && id.started() <= *time,
        _ => false,
    })?;
    Some(Doubt::loss(format!(
        "skipped the newer backup {id}, whose manifest is missing or unreadable"
    )))
}

/// Reports history that continued the point's backup, if all of its segments have vanished.
pub(crate) fn find_vanished_history(
    point: &RestorePoint,
    chosen: &ChosenPoint,
    (catalog, listing): (&HistoryCatalog, &Listing),
) -> Option<Doubt> {
    let continues = |timeline: &&TimelineHistory| {
        timeline.segments.is_empty()
            && timeline.bases(listing).iter().any(|base| base.id() == chosen.backup.id())
    };
    let ends = catalog.timelines.iter().filter(continues).map(|it| catalog.find_recorded_end(it));
    let end =
        ends.max().filter(|end| *point == RestorePoint::Latest && *end > chosen.revision())?;
    Some(Doubt::loss(format!("history had reached revision {end}, but its segments are missing")))
}

/// Reports history after the point's backup, if a damaged or missing segment spans that backup.
/// No replay starts there, so [`list_doubts`] sees no gap.
pub(crate) fn find_cut_off_history(
    point: &RestorePoint,
    chosen: &ChosenPoint,
    (catalog, listing): (&HistoryCatalog, &Listing),
) -> Option<Doubt> {
    let until = match point {
        _ if chosen.replay.is_some() => return None,
        RestorePoint::Latest => Timestamp::MAX,
        RestorePoint::Past(HistoryPoint::Time(time)) => *time,
        _ => return None,
    };
    let revision = chosen.revision();
    let is_cut_off = |timeline: &&TimelineHistory| {
        let mut unusable = timeline.ranges_with(Verdict::Damaged);
        unusable.extend(timeline.list_gaps());
        unusable.iter().any(|range| (range.after..range.last).contains(&revision))
            && timeline.bases(listing).iter().any(|base| base.id() == chosen.backup.id())
    };
    let segments =
        catalog.timelines.iter().filter(is_cut_off).flat_map(|timeline| &timeline.segments);
    let recorded = segments.filter(|segment| segment.name.from <= until);
    let end =
        recorded.map(|segment| segment.name.revisions.last).max().filter(|end| *end > revision)?;
    Some(Doubt::loss(format!(
        "history had reached revision {end}, but it is damaged or missing after revision {revision}"
    )))
}

/// Reports users and roles that changed between the base and the point. No watch shows them, so a
/// replay has those of its base.
pub(crate) fn find_old_auth(point: &RestorePoint, chosen: &ChosenPoint) -> Option<Doubt> {
    // A change of a user creates no revision, so one revision can have several states.
    let state = match point {
        RestorePoint::Latest => chosen.auth_states.last(),
        RestorePoint::Past(HistoryPoint::Time(time)) => {
            chosen.auth_states.iter().rfind(|state| state.changed <= *time)
        }
        _ if chosen.replays_changes() => chosen.auth_states.first(),
        _ => None,
    }?;
    // A new capture records its first observation as a change; the fingerprint shows if it was one.
    let base = &chosen.backup.manifest;
    let has_changed =
        state.changed > base.started && base.etcd.auth_fingerprint != Some(state.fingerprint);
    has_changed.then(|| {
        Doubt::loss(format!(
            "users and roles come from backup {}, but they had changed by {:.0}, so a revoked \
             user or an old password may return",
            base.id, state.changed
        ))
    })
}

impl HistoryAccess {
    /// Looks at the block with the last revision. If that cannot be read, the replay will say why.
    pub(crate) async fn describe_other_keys(
        &self,
        chosen: &ChosenPoint,
        catalog: &HistoryCatalog,
    ) -> Option<String> {
        let base = &chosen.backup.manifest;
        let replay =
            chosen.replay.as_ref().filter(|replay| replay.revision > base.etcd.revision)?;
        let last = RevisionRange { after: Revision(replay.revision.0 - 1), last: replay.revision };
        let select = |timeline: &TimelineHistory| {
            let mut names = timeline.segments.iter().map(|segment| segment.name);
            Vec::from_iter(names.find(|name| name.revisions.contains(last)))
        };
        let timeline = catalog.timeline(replay.timeline)?;
        let search =
            self.repository.search_segments(&self.cluster, timeline, select, |_, blocks, _| {
                blocks.into_iter().find(|block| block.index.revisions().contains(last))
            });
        let block = search.await.ok()??;
        block.has_other_keys(base).then(|| {
            format!("history and backup {} are encrypted to different recipients, so you may need an identity for each; `lifeboat rekey --all` re-encrypts both to the same recipients", base.id)
        })
    }
}
