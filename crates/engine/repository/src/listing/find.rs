//! Which backup someone means.

use super::{FallenRevision, ListedBackup, Listing, OrphanFolder, State};
use crate::{
    BackupId, ClusterName,
    authentication::UnauthenticatedBackup,
    lineage::{Evidence, Losses, Observation, Relation, relate},
    retention::Soundness,
};
use advice::{Advice, Explain, FailureKind, KnownLoss, advise};
use jiff::{SignedDuration, Timestamp};
use std::{collections::BTreeMap, fmt, str::FromStr};
use units::{InvalidPoint, Point, Revision};

/// How far a writer's clock may be ahead of ours before its backups are taken to be of a clock that jumped.
const CLOCK_SKEW_MAX: SignedDuration = SignedDuration::from_hours(1);

/// The latest time at which a backup can have begun, if clocks are right.
pub(crate) fn latest_start(now: Timestamp) -> Timestamp {
    now.saturating_add(CLOCK_SKEW_MAX).unwrap_or(Timestamp::MAX)
}

/// How many names an error lists.
const NAMES_SHOWN_MAX: usize = 5;

/// Which backup is meant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// The newest, as [`order`](super::order) has it. Of one dated in the future by more than an hour only its revision
    /// tells how new it is, since a clock was wrong; if that can be compared with none, it comes after all others.
    /// After a loss of data, it is the last one before the loss.
    Newest,
    /// The backup with this name, or else the only one with this pin or name prefix. Leading zeros
    /// are optional. It is selected even if it is unverified or damaged.
    Name(String),
    /// The one with the highest revision that is not above this; of several, the newest.
    Revision(Revision),
    /// The newest of those that began no later than this. A snapshot is of the instant at which its stream begins, a moment
    /// after that: a write in this moment may be in it.
    Time(Timestamp),
}

/// The backup that was meant.
#[derive(Clone, Debug)]
pub struct FoundBackup<'a> {
    /// The backup that was chosen.
    pub backup: &'a ListedBackup,
    /// Whether it is of exactly the revision or time that was asked for; otherwise it is older.
    pub is_exact: bool,
    /// Those that would have been better, but cannot be relied on.
    pub skipped: Vec<(BackupId, UnfitReason)>,
    /// Where time and revision disagree on which one is the newest: the backup is one of the two that are named.
    pub fallen: Option<FallenRevision>,
    /// The backup that would be chosen if this one turned out to be damaged. None if it was named.
    pub next: Option<BackupId>,
}

/// Why a backup is not taken unless it is named.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UnfitReason {
    /// It was never verified.
    Unverified,
    /// A check found it damaged.
    Damaged,
    /// Objects are missing or cut short.
    Incomplete(State),
}

/// Why there is none.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the message of each variant says what its fields are")]
pub enum FindError {
    /// The cluster has no backup at all.
    #[error("no backup of {cluster} found")]
    Empty { cluster: ClusterName },
    /// The cluster has backups, but none whose manifest can be read.
    #[error("none of the backups of {cluster} can be read: {}", format_items(ids))]
    Unreadable { cluster: ClusterName, ids: Vec<BackupId> },
    /// None that would do can be relied on.
    #[error("no usable backup of {cluster}: {}", format_skipped(skipped))]
    NoneFit { cluster: ClusterName, skipped: Vec<(BackupId, UnfitReason)> },
    /// None has that name.
    #[error("no backup of {cluster} is named {name}")]
    NoSuchName { cluster: ClusterName, name: String },
    /// Several have names that begin so.
    #[error("{name} is ambiguous; it matches {} backups of {cluster}: {}", ids.len(), format_items(ids))]
    Ambiguous { cluster: ClusterName, name: String, ids: Vec<BackupId> },
    /// Only a backup that is set aside would do.
    #[error(transparent)]
    Unauthenticated(Box<UnauthenticatedBackup>),
    /// All are newer than what was asked for.
    #[error("every backup of {cluster} is newer than the requested point; the oldest is {oldest}")]
    AllNewer { cluster: ClusterName, oldest: BackupId },
}

impl Explain for FindError {
    fn kind(&self) -> FailureKind {
        match self {
            Self::Unauthenticated(backup) => backup.kind(),
            _ => FailureKind::Failed,
        }
    }

    fn advice(&self) -> Advice {
        match self {
            Self::Empty { .. } => advise!("check the cluster name and the repository URL"),
            Self::Unreadable { .. } => {
                advise!(
                    "see the warnings (the snapshots may still be intact) and list the backups" => ListBackups,
                )
            }
            Self::NoneFit { .. } => {
                advise!(
                    "select a backup by name to use it regardless of its state; list the backups" => ListBackups,
                )
            }
            Self::NoSuchName { name, .. } if name.parse::<u64>().is_ok() => advise!(
                "to select a revision, write revision:N",
                "list the available backups" => ListBackups,
            ),
            Self::NoSuchName { .. } => advise!("list the available backups" => ListBackups),
            Self::Unauthenticated(backup) => backup.advice(),
            Self::Ambiguous { .. } => advise!("specify more of the name"),
            Self::AllNewer { .. } => {
                advise!("specify a later revision or time, or use another repository")
            }
        }
    }
}

impl Listing {
    /// Finds the backup that is meant: verified, undamaged and whole, unless it is named.
    pub fn find(&self, target: &Target, now: Timestamp) -> Result<FoundBackup<'_>, FindError> {
        self.find_with_losses(target, &self.lineage.losses, now)
    }

    /// Like [`find`](Self::find), for a command that protects data: `latest` is the last usable
    /// backup, even if it follows a loss or has a lower revision than an earlier one.
    pub fn find_to_protect(
        &self,
        target: &Target,
        now: Timestamp,
    ) -> Result<FoundBackup<'_>, FindError> {
        let found = self.find_with_losses(target, &Losses::default(), now)?;
        let fallen = found.fallen.as_ref().filter(|_| *target == Target::Newest);
        let later = fallen.and_then(|fallen| self.get(fallen.newest));
        let later =
            later.filter(|it| it.unfit_reason().is_none() && !it.manifest.etcd.is_doubted());
        let backup = later.unwrap_or(found.backup);
        let loss = self.find_loss_for(&self.lineage.losses, &backup.manifest, false);
        Ok(FoundBackup { backup, fallen: loss.or(found.fallen), ..found })
    }

    /// Reports a backup that would have been found for the target if it could be relied on.
    pub fn find_skipped(&self, target: &Target, found: &FoundBackup<'_>) -> Option<KnownLoss> {
        let taken = &found.backup.manifest;
        let is_later = |id: &BackupId| {
            self.get(*id).is_some_and(|it| it.manifest.etcd.revision > taken.etcd.revision)
        };
        let unfit = found.skipped.iter().find(|(id, _)| is_later(id));
        let unfit = unfit.map(|(id, reason)| format!("{id} ({reason})"));
        let skipped = unfit.or_else(|| {
            let mut ids = self.list_without_manifest(taken.etcd.revision);
            let is_newer = |id: &BackupId| (id.started(), *id) > (taken.id.started(), taken.id);
            let id = ids.find(is_newer).filter(|_| *target == Target::Newest)?;
            Some(format!("{id} (missing, or without a readable manifest)"))
        })?;
        let text = format!("{} would be taken instead of the newer backup {skipped}", taken.id);
        let remedy = advise!("create a new one with `lifeboat backup`", "select a backup by name");
        Some(KnownLoss::new(text, remedy))
    }

    /// Whether a directory without a manifest has a snapshot that is later than every backup.
    pub fn is_latest_data(&self, orphan: &OrphanFolder) -> bool {
        self.backups.first().is_some_and(|newest| {
            orphan.id.started() >= newest.id().started()
                && orphan.id.at_least() > newest.manifest.etcd.revision.to_unsigned()
                && orphan.has_snapshot()
        })
    }

    /// The backups whose manifest cannot be read, and those after `revision` of which only a pin or
    /// the snapshot is left.
    pub fn list_without_manifest(&self, revision: Revision) -> impl Iterator<Item = BackupId> {
        let orphans = self.orphans.iter().filter(|orphan| orphan.has_snapshot());
        let missing = orphans.map(|it| it.id).chain(self.vanished.iter().map(|(_, id)| *id));
        let later = missing.filter(move |id| id.at_least() > revision.to_unsigned());
        self.unreadable.iter().map(|it| it.id).chain(later)
    }

    /// Like [`find`](Self::find), for a caller that also knows the losses in history.
    pub fn find_with_losses(
        &self,
        target: &Target,
        losses: &Losses,
        now: Timestamp,
    ) -> Result<FoundBackup<'_>, FindError> {
        let mut found = self.find_backup(target, losses, now).map_err(|error| {
            let is_meant = |backup: &&ListedBackup| match target {
                Target::Name(name) => backup.pins.contains(name) || is_called(backup.id(), name),
                _ => target.admits(backup),
            };
            match self.unauthenticated.iter().find(is_meant) {
                Some(backup)
                    if !matches!(
                        error,
                        FindError::Ambiguous { .. } | FindError::NoneFit { .. }
                    ) =>
                {
                    FindError::Unauthenticated(Box::new(self.describe_unauthenticated(backup)))
                }
                _ => error,
            }
        })?;
        let loss = self.find_loss_for(losses, &found.backup.manifest, *target == Target::Newest);
        found.fallen = loss.or(found.fallen);
        Ok(found)
    }

    fn find_backup(
        &self,
        target: &Target,
        losses: &Losses,
        now: Timestamp,
    ) -> Result<FoundBackup<'_>, FindError> {
        let cluster = || self.cluster.clone();
        let Some(oldest) = self.backups.last() else {
            let ids: Vec<_> = self.unreadable.iter().map(|unreadable| unreadable.id).collect();
            return Err(match ids.is_empty() {
                true => FindError::Empty { cluster: cluster() },
                false => FindError::Unreadable { cluster: cluster(), ids },
            });
        };
        let mut matching: Vec<&ListedBackup> = match target {
            Target::Name(name) => return self.find_by_name(name),
            Target::Newest => self.newest_first(now),
            Target::Revision(_) | Target::Time(_) => {
                self.backups.iter().filter(|backup| target.admits(backup)).collect()
            }
        };
        if let Some(loss) = losses.find_certain().filter(|_| *target == Target::Newest) {
            // If no backup from before the loss is usable, the caller gets an error or a warning.
            if matching.iter().any(|backup| !loss.precedes(&backup.manifest)) {
                matching.retain(|backup| !loss.precedes(&backup.manifest));
            }
        }
        if *target == Target::Newest {
            order_timelines_by_position(&mut matching, now);
        }
        if matching.is_empty() {
            return Err(FindError::AllNewer { cluster: cluster(), oldest: oldest.id() });
        }
        if let Target::Revision(_) = target {
            // Stable: of equal revisions the newest stays first.
            matching.sort_by_key(|backup| std::cmp::Reverse(backup.manifest.etcd.revision));
        }
        if let Target::Time(_) = target {
            prefer_last_import(&mut matching);
        }
        let mut skipped = Vec::new();
        for (at, backup) in matching.iter().copied().enumerate() {
            if let Some(unfit) = backup.unfit_reason() {
                skipped.push((backup.id(), unfit));
                continue;
            }
            let is_exact = target.is_met_by(backup);
            let fallen = match target {
                // Who asks for a revision is told the revision.
                Target::Revision(_) => None,
                _ => backup
                    .is_above_later(matching.iter().copied())
                    .or_else(|| backup.fallen_below(matching.iter().copied())),
            };
            let mut others = matching[at + 1..].iter();
            let next = others.find(|other| other.unfit_reason().is_none()).map(|other| other.id());
            return Ok(FoundBackup { backup, is_exact, skipped, fallen, next });
        }
        Err(FindError::NoneFit { cluster: cluster(), skipped })
    }

    /// All backups. What is dated in the future stands before the first that has a lower revision, or else last.
    fn newest_first(&self, now: Timestamp) -> Vec<&ListedBackup> {
        let latest = latest_start(now);
        let (future, mut sorted): (Vec<_>, Vec<_>) =
            self.backups.iter().partition(|backup| backup.dated > latest);
        for backup in future {
            let is_below = |other: &&ListedBackup| {
                other.timeline == backup.timeline
                    && other.manifest.etcd.revision < backup.manifest.etcd.revision
            };
            let place = sorted.iter().position(is_below).unwrap_or(sorted.len());
            sorted.insert(place, backup);
        }
        sorted
    }

    fn named<'l>(&'l self, backup: &'l ListedBackup) -> FoundBackup<'l> {
        let fallen = backup.fallen_below(self.backups.iter());
        FoundBackup { backup, is_exact: true, skipped: Vec::new(), fallen, next: None }
    }

    fn find_by_name(&self, name: &str) -> Result<FoundBackup<'_>, FindError> {
        let (cluster, name) = (self.cluster.clone(), name.to_owned());
        if let Some(backup) = self.backups.iter().find(|backup| backup.id().to_string() == name) {
            return Ok(self.named(backup));
        }
        let matches = |it: &&ListedBackup| it.pins.contains(&name) || is_called(it.id(), &name);
        let matching: Vec<_> = self.backups.iter().filter(matches).collect();
        match matching.as_slice() {
            [] => Err(FindError::NoSuchName { cluster, name }),
            [backup] => Ok(self.named(backup)),
            several => {
                let ids = several.iter().map(|backup| backup.id()).collect();
                Err(FindError::Ambiguous { cluster, name, ids })
            }
        }
    }
}

impl ListedBackup {
    /// What speaks against relying on it.
    pub fn unfit_reason(&self) -> Option<UnfitReason> {
        match self.soundness() {
            Soundness::Verified => None,
            Soundness::Unverified => Some(UnfitReason::Unverified),
            Soundness::Damaged if self.is_damaged => Some(UnfitReason::Damaged),
            Soundness::Damaged => Some(UnfitReason::Incomplete(self.state.clone())),
        }
    }
}

/// Revisions order the backups of one timeline, and recorded positions order the timelines. A
/// backup without a position has only its date.
fn order_timelines_by_position(backups: &mut [&ListedBackup], now: Timestamp) {
    if backups.iter().all(|backup| backup.manifest.lineage.is_none()) {
        return;
    }
    let mut ends = BTreeMap::new();
    for backup in &*backups {
        let date = Some(backup.dated).filter(|date| *date <= latest_start(now));
        let position = backup.manifest.lineage.as_ref().map(|record| record.position).or(date);
        let end = ends.entry(backup.timeline).or_insert(position);
        *end = position.max(*end);
    }
    backups.sort_by_key(|backup| std::cmp::Reverse(ends[&backup.timeline]));
}

/// A file with a lower revision normally counts as old data that was saved late. If it has writes
/// that the higher revision lacks, the cluster was restored, and the file shows its later state.
fn prefer_last_import(backups: &mut [&ListedBackup]) {
    let last = backups.iter().enumerate().max_by_key(|(_, backup)| backup.manifest.dated());
    let Some((at, last)) = last.filter(|(_, last)| last.manifest.is_import()) else { return };
    let highest = Observation::of(&backups[0].manifest);
    if let (Relation::RolledBack | Relation::Reset, Evidence::Keys) =
        relate(&Observation::of(&last.manifest), &highest, None)
    {
        backups[..=at].rotate_right(1);
    }
}

/// Whether the backup has this name, or one that begins so. Zeros in front may be left out.
pub(super) fn is_called(id: BackupId, name: &str) -> bool {
    // A plain number may be meant as a revision, so `2` must not select the backup of revision 27.
    if !name.starts_with('0')
        && let Ok(revision) = name.parse::<u64>()
    {
        return id.at_least() == revision;
    }
    let short = name.trim_start_matches('0');
    !short.is_empty() && id.to_string().trim_start_matches('0').starts_with(short)
}

impl Target {
    /// Whether the backup is not beyond the revision or the time that is asked for.
    pub(crate) fn admits(&self, backup: &ListedBackup) -> bool {
        match self {
            Self::Newest | Self::Name(_) => true,
            Self::Revision(revision) => backup.manifest.etcd.revision <= *revision,
            Self::Time(time) => backup.manifest.started <= *time,
        }
    }

    fn is_met_by(&self, backup: &ListedBackup) -> bool {
        match self {
            Self::Newest | Self::Name(_) => true,
            Self::Revision(revision) => backup.manifest.etcd.revision == *revision,
            Self::Time(time) => backup.manifest.started == *time,
        }
    }
}

impl TryFrom<Point> for Target {
    type Error = InvalidPoint;

    fn try_from(point: Point) -> Result<Self, InvalidPoint> {
        match point {
            Point::Latest => Ok(Self::Newest),
            Point::Backup(name) => Ok(Self::Name(name)),
            Point::Revision(revision) => Ok(Self::Revision(revision)),
            Point::Time(time) => Ok(Self::Time(time)),
            point => Err(InvalidPoint::Unsupported {
                point,
                hint:
                    "select a backup with latest, revision:N, time:2026-11-22T16:00:00Z or its name"
                        .to_owned(),
            }),
        }
    }
}

impl FromStr for Target {
    type Err = InvalidPoint;

    fn from_str(text: &str) -> Result<Self, InvalidPoint> {
        text.parse::<Point>()?.try_into()
    }
}

impl fmt::Display for UnfitReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unverified => write!(f, "never verified"),
            Self::Damaged => write!(f, "damaged"),
            Self::Incomplete(state) => state.fmt(f),
        }
    }
}

fn format_skipped(skipped: &[(BackupId, UnfitReason)]) -> String {
    let items: Vec<_> = skipped.iter().map(|(id, reason)| format!("{id} ({reason})")).collect();
    format_items(&items)
}

fn format_items(items: &[impl fmt::Display]) -> String {
    let shown: Vec<_> = items.iter().take(NAMES_SHOWN_MAX).map(ToString::to_string).collect();
    let more = items.len().saturating_sub(NAMES_SHOWN_MAX);
    let more = if more > 0 { format!(" and {more} more") } else { String::new() };
    shown.join(", ") + &more
}
