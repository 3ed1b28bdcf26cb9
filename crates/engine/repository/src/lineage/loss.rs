//! Losses of data: how they are described, and how many are held.

use super::Evidence;
use crate::{BackupId, Manifest, history::TimelineId, manifest::Etcd};
use advice::{Advice, advise};
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};
use std::fmt;
use units::Revision;

/// How long a mass deletion is reported, and the point before it is kept.
pub const DELETION_KEPT_FOR: SignedDuration = SignedDuration::from_hours(45 * 24);

/// How long the point before a loss is kept after a restore, which may yet be rolled back.
const RESTORED_KEPT_FOR: SignedDuration = SignedDuration::from_hours(7 * 24);

/// How many losses are held besides the first. Mass deletions are counted separately.
const LATER_LOSSES_MAX: usize = 3;

/// Deleting fewer keys is ordinary use, however small the cluster is.
const DELETED_KEYS_MIN: u64 = 10;

/// Whether fewer than half of the keys are left. A restore warns of that, however few there were.
pub fn is_most_lost(keys: u64, peak: u64) -> bool {
    keys.saturating_mul(2) < peak
}

/// The rule for a mass deletion, whose point is held.
pub fn is_mass_deletion(before: u64, after: u64) -> bool {
    is_most_lost(after, before) && before - after >= DELETED_KEYS_MIN
}

/// The number of keys at one revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyCounts {
    /// All keys.
    pub keys: u64,
    /// Those with a lease, if that is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leased_keys: Option<u64>,
}

impl KeyCounts {
    /// The keys that cannot expire, or all if that is not known.
    pub fn lasting(self) -> u64 {
        self.keys.saturating_sub(self.leased_keys.unwrap_or(0))
    }

    /// This count and the other, without leased keys if both know them.
    pub(super) fn pair_with(self, other: Self) -> (u64, u64) {
        match self.leased_keys.and(other.leased_keys) {
            Some(_) => (self.lasting(), other.lasting()),
            None => (self.keys, other.keys),
        }
    }

    /// Whether this count is at least 90% of the earlier one.
    pub(super) fn has_nearly_all_of(self, earlier: Self) -> bool {
        let (keys, before) = self.pair_with(earlier);
        keys >= before - before / 10
    }

    /// Whether the step from the earlier count to this one is a mass deletion.
    pub fn lacks_most_of(self, earlier: Self) -> bool {
        let (after, before) = self.pair_with(earlier);
        is_mass_deletion(before, after)
    }
}

impl Etcd {
    /// The number of keys in the backup.
    pub fn count_keys(&self) -> KeyCounts {
        let leased_keys = self.profile.as_ref().map(|profile| profile.leased_keys);
        KeyCounts { keys: self.live_keys, leased_keys }
    }
}

/// What a loss records of a backup, which may be gone later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupSummary {
    /// Its name.
    pub backup: BackupId,
    /// Its [position](Manifest::position).
    pub time: Timestamp,
    /// Its revision.
    pub revision: Revision,
    /// Its keys.
    #[serde(flatten)]
    pub counts: KeyCounts,
}

impl BackupSummary {
    pub(super) fn of(manifest: &Manifest) -> Self {
        let (backup, time, etcd) = (manifest.id, manifest.position(), &manifest.etcd);
        Self { backup, time, revision: etcd.revision, counts: etcd.count_keys() }
    }
}

/// How data was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LossKind {
    /// etcd started empty, or with other data.
    Reset,
    /// etcd returned to an earlier state, as with an old disk.
    RolledBack,
    /// Clients deleted most keys, which is often intended.
    Deleted,
    /// Nothing shows that the data continues.
    #[serde(other)]
    Unknown,
}

impl LossKind {
    /// What etcd did.
    pub(super) fn describe(self) -> &'static str {
        match self {
            Self::Reset => "was emptied or replaced",
            Self::RolledBack => "went back to older data or was emptied",
            Self::Deleted => "lost most keys",
            Self::Unknown => "may have been emptied or replaced",
        }
    }
}

/// The last point of history that belongs to the data before a loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistoryEnd {
    /// Its timeline.
    pub timeline: TimelineId,
    /// Its revision.
    pub revision: Revision,
    /// Until when the cluster had it. `None` if the loss is somewhere in the history up to here.
    pub until: Option<Timestamp>,
}

/// A loss of data that nobody has confirmed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loss {
    /// What happened.
    pub kind: LossKind,
    /// What shows it.
    pub evidence: Evidence,
    /// The last backup before the loss.
    pub before: BackupSummary,
    /// The first backup after it.
    pub after: BackupSummary,
    /// When the data was restored. The loss is reopened if that turns out to be a rehearsal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored: Option<Timestamp>,
    /// The history after `before`.
    #[serde(skip)]
    pub history: Option<HistoryEnd>,
    /// Whether both sides were in use at the same time. Then one is a copy, and nothing was lost.
    #[serde(skip)]
    pub is_parallel: bool,
}

impl Loss {
    pub(super) fn new(
        kind: LossKind,
        evidence: Evidence,
        before: BackupSummary,
        after: BackupSummary,
    ) -> Self {
        Self { kind, evidence, before, after, restored: None, history: None, is_parallel: false }
    }

    /// Whether the later data is known not to continue the earlier data.
    pub fn is_certain(&self) -> bool {
        matches!(self.kind, LossKind::Reset | LossKind::RolledBack)
    }

    /// Whether the backup has the cluster's data from after the loss.
    pub fn precedes(&self, backup: &Manifest) -> bool {
        backup.position() > self.before.time
    }

    /// The last revision that is known to be from before the loss.
    pub fn last_good_revision(&self) -> Revision {
        self.history
            .filter(|end| end.until.is_some())
            .map_or(self.before.revision, |it| it.revision)
    }

    /// That point, as `--at` takes it.
    pub fn name_last_good_point(&self) -> String {
        name_point(self.before.backup, self.before.revision, self.last_good_revision())
    }

    fn last_good_time(&self) -> Timestamp {
        self.history.and_then(|end| end.until).unwrap_or(self.before.time)
    }

    /// The kept point, and the commands that examine the loss or confirm it. The loss must come
    /// from a catalog, so that its point includes history.
    pub fn advice(&self) -> Advice {
        // Only one member may have lost its data, which the repository does not show.
        let advice = match self.kind {
            LossKind::Reset | LossKind::RolledBack | LossKind::Unknown => advise!(
                "the last point before that is kept (`--at {}`); on one of the cluster's hosts, \
                 `lifeboat doctor` prints the cure; if the change was intended, confirm it there: \
                 `lifeboat confirm`"
            ),
            LossKind::Deleted => advise!(
                "the last point before that is kept (`--at {}`); `lifeboat inspect deleted` prints \
                 the command that restores the keys; if the change was intended, confirm it: \
                 `lifeboat confirm`"
            ),
        };
        advice.about(self.name_last_good_point())
    }

    pub(super) fn is_open(&self) -> bool {
        self.kind != LossKind::Deleted && self.restored.is_none()
    }

    pub(super) fn has_expired(&self, now: Timestamp) -> bool {
        match self.kind {
            LossKind::Deleted => now.duration_since(self.after.time) > DELETION_KEPT_FOR,
            _ => self.restored.is_some_and(|time| now.duration_since(time) > RESTORED_KEPT_FOR),
        }
    }
}

/// A backup at the revision `base` with the history up to `last`, as `--at` takes it.
pub(super) fn name_point(backup: BackupId, base: Revision, last: Revision) -> String {
    if last == base { backup.to_short() } else { format!("{backup}@{last}") }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (what, time) = (self.kind.describe(), self.last_good_time());
        let (before, after) = (self.before.counts.keys, self.after.counts.keys);
        if self.kind == LossKind::Deleted {
            let end = self.after.time.checked_add(DELETION_KEPT_FOR).unwrap_or(Timestamp::MAX);
            return write!(
                f,
                "most keys are gone, by a deletion or a restore: etcd had {before}; the point at {time:.0} is kept until {}",
                end.strftime("%F")
            );
        }
        if self.is_parallel {
            let [before, after] = [self.before.backup, self.after.backup];
            return write!(f, "backups {before} and {after} come from two copies of the cluster");
        }
        let why = match (self.evidence, self.kind) {
            (Evidence::Revision, _) => format!(
                "the revision has fallen from {} to {}",
                self.last_good_revision(),
                self.after.revision
            ),
            (Evidence::Keys, LossKind::Unknown) => "hardly any earlier key is left".into(),
            (Evidence::KubernetesUid, _) => "it has another Kubernetes cluster".into(),
            (Evidence::ClusterId, _) => "it has another cluster ID".into(),
            (Evidence::RaftIndex, _) => "its raft log does not continue the earlier one".into(),
            (Evidence::RestoreOrigin, _) => {
                "a recovery on another host lacked this repository's last writes".into()
            }
            (Evidence::Host, _) => "it is on another host".into(),
            _ => "its keys do not match the earlier ones".into(),
        };
        write!(f, "etcd {what} after {time:.0}: {why}")?;
        // All keys may be in history, after a backup that is empty.
        if before > 0 && before != after {
            write!(f, "; the backup before has {before} keys, and the next has {after}")?;
        }
        Ok(())
    }
}

/// The losses of a cluster that are held, the oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Losses(pub(super) Vec<Loss>);

impl Losses {
    /// Whether nothing is held.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The losses that are held at that time.
    pub fn list_held(&self, now: Timestamp) -> impl Iterator<Item = &Loss> {
        self.0.iter().filter(move |loss| !loss.has_expired(now))
    }

    /// The open losses and the mass deletions.
    pub fn list_unresolved(&self, now: Timestamp) -> impl Iterator<Item = &Loss> {
        self.list_held(now).filter(|loss| loss.restored.is_none())
    }

    /// The losses that must be restored or confirmed.
    pub fn list_open(&self) -> impl DoubleEndedIterator<Item = &Loss> {
        self.0.iter().filter(|loss| loss.is_open())
    }

    /// The loss that a single message reports: the latest.
    pub fn find_reported(&self) -> Option<&Loss> {
        self.list_open().next_back()
    }

    /// The loss before which `latest` ends, unless there are [several lines](super::SeveralLines).
    pub fn find_certain(&self) -> Option<&Loss> {
        self.list_open().find(|loss| loss.is_certain())
    }

    /// The mass deletions whose keys are not back in that backup.
    pub fn list_deletions(&self, backup: &Manifest, now: Timestamp) -> impl Iterator<Item = &Loss> {
        self.list_held(now).filter(move |loss| {
            let is_back = backup.position() > loss.after.time
                && backup.etcd.count_keys().has_nearly_all_of(loss.before.counts);
            loss.kind == LossKind::Deleted && !is_back
        })
    }

    /// Adds a loss. To make room, the smallest between the first and the last is dropped.
    pub(super) fn add(&mut self, loss: Loss) {
        let class = |it: &Loss| (it.kind == LossKind::Deleted, it.is_certain(), it.is_open());
        let own = class(&loss);
        self.0.insert(self.0.partition_point(|it| it.after.time <= loss.after.time), loss);
        let peers: Vec<_> = (0..self.0.len()).filter(|at| class(&self.0[*at]) == own).collect();
        if peers.len() > 1 + LATER_LOSSES_MAX {
            let between = peers[1..peers.len() - 1].iter().copied();
            let smallest = between.min_by_key(|at| self.0[*at].before.counts.lasting());
            self.0.remove(smallest.unwrap_or(peers[1]));
        }
    }
}
