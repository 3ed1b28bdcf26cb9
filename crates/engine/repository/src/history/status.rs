//! What can be restored and what cannot, for people, JSON and metrics.

use super::{HistoryCatalog, Mark, RevisionRange, Stretch, TimelineHistory, TimelineId, Verdict};
use crate::{BackupId, ClusterName, listing::Listing};
use jiff::Timestamp;
use serde::Serialize;
use std::{collections::BTreeMap, fmt};
use units::Revision;

/// The state of a cluster's history.
#[derive(Clone, Debug, Serialize)]
pub struct HistoryStatus {
    /// The cluster's name.
    pub cluster: ClusterName,
    /// The earliest point that history can restore.
    pub earliest: Option<DatedRevision>,
    /// The latest point that history can restore.
    pub latest: Option<DatedRevision>,
    /// The timelines of which something is left, the most recently live one last.
    pub timelines: Vec<TimelineStatus>,
    /// The marks that people have set.
    pub marks: BTreeMap<String, Mark>,
    /// The names of those that cannot be restored.
    pub lost_marks: Vec<String>,
    /// How many segments there are.
    pub segments: usize,
    /// Their size.
    pub stored_bytes: u64,
    /// The backup that finished last, whether or not it is a base.
    #[serde(skip)]
    pub last_backup: Option<BackupId>,
}

/// A revision, and a time at which the cluster had it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, serde::Deserialize)]
pub struct DatedRevision {
    /// The revision.
    pub revision: Revision,
    /// The time.
    pub time: Timestamp,
}

/// The state of one timeline.
#[derive(Clone, Debug, Serialize)]
pub struct TimelineStatus {
    /// Its name.
    #[serde(flatten)]
    pub id: TimelineId,
    /// The id of its cluster.
    pub cluster_id: String,
    /// Why it began.
    pub reason: String,
    /// What can be restored.
    pub stretches: Vec<StretchStatus>,
    /// What cannot be restored, between these or after them.
    pub holes: Vec<Hole>,
}

/// The state of a [`Stretch`].
#[derive(Clone, Debug, Serialize)]
pub struct StretchStatus {
    /// Its first point.
    pub from: DatedRevision,
    /// Its last point.
    pub until: DatedRevision,
    /// The backups on the way.
    pub bases: Vec<BackupId>,
    /// The changes that no verification has proved yet.
    pub unproved: Vec<RevisionRange>,
}

/// Revisions that history cannot restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Hole {
    /// The last point before it.
    pub after: DatedRevision,
    /// The first point behind it, unless it lasts until a new backup is made.
    pub before: Option<DatedRevision>,
    /// Whether a verification has found damage there.
    pub is_damage: bool,
}

impl HistoryStatus {
    /// Sums up a catalog and the backups that go with it.
    pub fn new(catalog: &HistoryCatalog, listing: &Listing) -> Self {
        let stored = catalog.timelines.iter().filter(|timeline| !timeline.segments.is_empty());
        let timelines: Vec<_> =
            stored.map(|timeline| TimelineStatus::new(timeline, listing)).collect();
        let stretches = || timelines.iter().flat_map(|timeline| &timeline.stretches);
        let segments = || catalog.timelines.iter().flat_map(|timeline| &timeline.segments);
        let marks = catalog.marks.iter().filter(|(_, mark)| mark.held_base.is_none());
        let is_restorable = |mark: &Mark| {
            let mut of_timeline = timelines
                .iter()
                .filter(|timeline| timeline.id == mark.timeline)
                .flat_map(|timeline| &timeline.stretches);
            of_timeline.any(|stretch| {
                (stretch.from.revision..=stretch.until.revision).contains(&mark.revision)
            })
        };
        let last_backup = listing.backups.iter().max_by_key(|backup| backup.manifest.finished);
        Self {
            lost_marks: marks
                .clone()
                .filter(|(_, mark)| !is_restorable(mark))
                .map(|(name, _)| name.to_string())
                .collect(),
            cluster: listing.cluster.clone(),
            earliest: stretches().map(|stretch| stretch.from).min_by_key(|point| point.time),
            latest: stretches().next_back().map(|stretch| stretch.until),
            last_backup: last_backup.map(|backup| backup.id()),
            timelines,
            marks: marks.map(|(name, mark)| (name.to_string(), mark.clone())).collect(),
            segments: segments().count(),
            stored_bytes: segments().map(|segment| segment.bytes).sum(),
        }
    }

    /// The holes of all timelines.
    pub fn holes(&self) -> impl Iterator<Item = &Hole> {
        self.timelines.iter().flat_map(|timeline| &timeline.holes)
    }
}

impl TimelineStatus {
    /// Sums up a timeline and the backups that go with it.
    pub fn new(timeline: &TimelineHistory, listing: &Listing) -> Self {
        let stretches: Vec<_> =
            timeline.stretches(listing).iter().map(StretchStatus::new).collect();
        let recorded = timeline.highest_revision();
        let ends_at = |stretch: &StretchStatus, verdict| {
            timeline
                .ranges_with(verdict)
                .iter()
                .any(|range| (range.after..range.last).contains(&stretch.until.revision))
        };
        let holes = stretches
            .iter()
            .enumerate()
            .filter(|(_, stretch)| {
                stretch.until.revision < recorded && !ends_at(stretch, Verdict::Pruned)
            })
            .map(|(at, stretch)| Hole {
                after: stretch.until,
                before: stretches.get(at + 1).map(|next| next.from),
                is_damage: ends_at(stretch, Verdict::Damaged),
            });
        let start = timeline.start.clone();
        Self {
            id: start.id,
            cluster_id: start.cluster_id,
            reason: start.reason,
            holes: holes.collect(),
            stretches,
        }
    }
}

impl StretchStatus {
    fn new(stretch: &Stretch<'_>) -> Self {
        Self {
            from: DatedRevision {
                revision: stretch.revisions.after,
                time: stretch.bases[0].manifest.started,
            },
            until: DatedRevision {
                revision: stretch.revisions.last,
                time: stretch.complete_until(),
            },
            bases: stretch.bases.iter().map(|base| base.id()).collect(),
            unproved: stretch.revisions.subtract(&stretch.timeline.ranges_with(Verdict::Proved)),
        }
    }
}

impl fmt::Display for DatedRevision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "revision {} ({:.0})", self.revision, self.time)
    }
}

impl fmt::Display for Hole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = if self.is_damage { "is damaged" } else { "has a hole" };
        match self.before {
            Some(before) => write!(f, "history {what} between {} and {before}", self.after),
            None => {
                write!(
                    f,
                    "history {what} after {}, and this timeline has no later base backup",
                    self.after
                )
            }
        }
    }
}
