//! Which backup is newer: the one whose data are newer, not the one that was made later.
//!
//! The revision of an etcd cluster only rises. So of two backups of one cluster the one with the higher revision has the
//! newer data, whenever it was made: a data directory can be saved, or a member that was cut off can answer, long after
//! others have gone on. Between clusters revisions say nothing, and time decides. Both together are one order, as each
//! backup gets a date for its data:
//!
//! ```text
//!   dated(b) = the earliest of: when b was begun, and when any backup of the same timeline with a higher revision was
//! ```
//!
//! Newest first is by that date, then by revision, then by when a backup was begun.
//!
//! Equal revisions are equal data, unless the member was not in good health ([`SourceDoubt`](crate::manifest::SourceDoubt)). A backup of
//! such a member gets the date of the first one with its revision that is above doubt, and comes after it, however late it was
//! made.
//!
//! A **timeline** is all backups that can be compared by revision:
//!
//! * They have one cluster id. A restore makes a new one, so the restored cluster begins a timeline of its own. A snapshot
//!   file or a data directory tells no cluster id; its members' ids tell which cluster it is of. What tells neither is
//!   alone in its timeline.
//! * The [lineage](crate::lineage) starts a new one at each loss, and wherever the revision of a
//!   running cluster fell. So does a [confirmed reset](crate::anew).
//! * A file or a data directory with a lower revision may be old data that was saved late. It stays
//!   in the timeline, and [`Listing::fallen_revision`] reports it until a later backup has passed
//!   the earlier ones. [Retention](crate::retention) keeps the latest by revision and by time.
//! * A [superseded](Manifest::superseded) file is known to be old. It is alone in its timeline, and
//!   its revision is compared with no other.

use super::{ListedBackup, Listing, find::latest_start};
use crate::{
    BackupId, ClusterName, Manifest, Repository, RepositoryError,
    layout::backups_folder,
    lineage::{Loss, Losses, Observation, Relation, list_misdated, relate},
    newness::Newness,
};
use advice::{Advice, advise};
use jiff::Timestamp;
use serde::Serialize;
use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashMap},
    fmt,
};
use units::Revision;

/// Backups with the same timeline can be compared by their revisions; see the [module](self).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timeline {
    /// Which of the clusters that have had this name.
    cluster: u32,
    /// How often somebody has said until then that it began anew.
    times_anew: u32,
}

/// The latest backup does not have the latest data: etcd lost data, or old data was saved late.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct FallenRevision {
    /// The backup that was begun last.
    pub newest: BackupId,
    /// The revision of the newest backup.
    pub newest_revision: Revision,
    /// When it was begun.
    pub newest_started: Timestamp,
    /// The earlier backup with the highest revision.
    pub highest: BackupId,
    /// The revision of the earlier backup, which is higher.
    pub highest_revision: Revision,
    /// When it was begun.
    pub highest_started: Timestamp,
    /// If this is set, `highest` precedes the loss, whatever its revision.
    #[serde(skip)]
    pub loss: Option<Box<ReportedLoss>>,
}

/// The latest loss that must be restored or confirmed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReportedLoss {
    /// What happened.
    pub loss: Loss,
    /// The other open losses, the latest first.
    pub earlier: Vec<Loss>,
}

impl ReportedLoss {
    /// All open losses, the latest first.
    pub fn list(&self) -> impl Iterator<Item = &Loss> {
        std::iter::once(&self.loss).chain(&self.earlier)
    }
}

impl FallenRevision {
    /// What to do about it.
    pub fn advice(&self) -> Advice {
        if self.loss.is_none() {
            return advise!(
                "etcd may have lost data; on one of the cluster's hosts, `lifeboat doctor` prints \
                 the cure; if the cluster was reinitialised or rolled back on purpose, run \
                 `lifeboat confirm`, or name its first backup since then: \
                 `lifeboat prune --first-after-reset BACKUP`"
            );
        }
        // Most callers have not listed the history, which those points need.
        advise!(
            "`lifeboat status` lists the points that can be restored; if the running cluster has \
             the data that you want, confirm that: `lifeboat confirm`"
        )
    }

    fn new(newest: &ListedBackup, highest: &ListedBackup) -> Self {
        Self {
            newest: newest.id(),
            newest_revision: newest.manifest.etcd.revision,
            newest_started: newest.manifest.started,
            highest: highest.id(),
            highest_revision: highest.manifest.etcd.revision,
            highest_started: highest.manifest.started,
            loss: None,
        }
    }
}

impl fmt::Display for FallenRevision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(ReportedLoss { loss, earlier, .. }) = self.loss.as_deref() {
            let again = if earlier.is_empty() { "" } else { "; an earlier loss is open too" };
            return write!(f, "{loss}{again}");
        }
        write!(
            f,
            "the revision has fallen: {} ({:.0}) has revision {}, but the earlier {} ({:.0}) has revision {}",
            self.newest,
            self.newest_started,
            self.newest_revision,
            self.highest,
            self.highest_started,
            self.highest_revision,
        )
    }
}

impl Listing {
    /// Describes the loss that is reported, if there is one.
    pub fn describe_loss(&self, losses: &Losses) -> Option<FallenRevision> {
        let mut open = losses.list_open().rev().cloned();
        let loss = open.next()?;
        let newest = self.lineage.newest.unwrap_or(loss.after);
        Some(FallenRevision {
            newest: newest.backup,
            newest_revision: newest.revision,
            newest_started: newest.time,
            highest: loss.before.backup,
            highest_revision: loss.before.revision,
            highest_started: loss.before.time,
            loss: Some(Box::new(ReportedLoss { loss, earlier: open.collect() })),
        })
    }

    /// The first stored backup after the loss.
    pub fn find_first_after(&self, loss: &Loss) -> BackupId {
        let later = self.backups.iter().filter(|it| it.manifest.position() >= loss.after.time);
        later.min_by_key(|it| it.manifest.position()).map_or(loss.after.backup, ListedBackup::id)
    }

    /// The loss that a restore of `base` must warn of: any, if the latest point was requested.
    pub fn find_loss_for(
        &self,
        losses: &Losses,
        base: &Manifest,
        is_latest: bool,
    ) -> Option<FallenRevision> {
        losses.list_open().find(|loss| is_latest || loss.precedes(base))?;
        self.describe_loss(losses)
    }

    /// The loss that the backups show, or else a last backup with a lower revision than an earlier
    /// one. One that is dated in the future does not count: a clock was wrong.
    pub fn fallen_revision(&self, now: Timestamp) -> Option<FallenRevision> {
        self.find_fall(&self.lineage.losses, now)
    }

    /// Like [`fallen_revision`](Self::fallen_revision), for a caller that knows the losses in
    /// history.
    pub fn find_fall(&self, losses: &Losses, now: Timestamp) -> Option<FallenRevision> {
        if let Some(loss) = self.describe_loss(losses) {
            return Some(loss);
        }
        let latest = latest_start(now);
        let misdated =
            list_misdated(&self.backups.iter().map(|it| (it.id(), &it.manifest)).collect());
        let begun = self
            .backups
            .iter()
            .filter(|backup| backup.manifest.started <= latest && !misdated.contains(&backup.id()));
        let begun = begun.filter(|backup| backup.manifest.superseded.is_none());
        let newest = begun.max_by_key(|backup| (backup.manifest.started, backup.id()))?;
        let fallen = newest.fallen_below(self.backups.iter());
        fallen.filter(|it| !self.lineage.has_related([it.highest, it.newest]))
    }

    /// Returns true if a stored note says that the cluster began anew after that time.
    pub fn began_anew_after(&self, time: Timestamp) -> bool {
        let start = |id: &BackupId| self.get(*id).map_or(id.started(), |it| it.manifest.started);
        self.began_anew.iter().any(|id| start(id) > time)
    }
}

impl Repository {
    /// What [`Listing::fallen_revision`] says, for who has no listing. As long as names tell of no fall, and they mostly
    /// do, no manifest is read.
    pub async fn fallen_revision(
        &self,
        cluster: &ClusterName,
        now: Timestamp,
    ) -> Result<Option<FallenRevision>, RepositoryError> {
        let names = self.list_backup_names(cluster).await?;
        let ids = || names.iter().copied();
        let latest = latest_start(now);
        // Names have whole seconds, so there can be several of the last one.
        let last = ids().map(BackupId::started).filter(|started| *started <= latest).max();
        let of_last = ids().filter(|id| Some(id.started()) == last).map(BackupId::at_least).min();
        if of_last.is_none_or(|revision| ids().all(|id| id.at_least() <= revision)) {
            return Ok(None);
        }
        Ok(self.backups(cluster).await?.fallen_revision(now))
    }

    /// Whether this backup exists and none has started later, judging by the names alone.
    pub async fn is_last_backup(
        &self,
        cluster: &ClusterName,
        backup: BackupId,
    ) -> Result<bool, RepositoryError> {
        let ids = self.list_backup_names(cluster).await?.into_iter();
        Ok(ids.filter(|id| id.started() >= backup.started()).eq([backup]))
    }

    /// Whether a backup before `base` has another revision, judging by the names alone.
    pub async fn has_earlier_revision(
        &self,
        cluster: &ClusterName,
        base: BackupId,
    ) -> Result<bool, RepositoryError> {
        let mut ids = self.list_backup_names(cluster).await?.into_iter();
        Ok(ids.any(|id| id.started() <= base.started() && id.at_least() != base.at_least()))
    }

    /// The names of the cluster's backups, including unfinished ones. No manifest is read.
    async fn list_backup_names(
        &self,
        cluster: &ClusterName,
    ) -> Result<Vec<BackupId>, RepositoryError> {
        let folders = self.store().folders(&backups_folder(cluster)).await?;
        Ok(folders.iter().filter_map(|name| name.parse().ok()).collect())
    }
}

impl ListedBackup {
    /// The earlier backup with a higher revision, if there is one; of several the highest that can be relied on.
    pub(super) fn fallen_below<'b>(
        &self,
        others: impl Iterator<Item = &'b Self>,
    ) -> Option<FallenRevision> {
        let higher = others.filter(|other| self.has_fallen_below(other));
        let highest =
            higher.max_by_key(|other| (other.unfit_reason().is_none(), other.newness()))?;
        Some(FallenRevision::new(self, highest))
    }

    /// The latest of the others that were begun after this one and have a lower revision.
    pub(super) fn is_above_later<'b>(
        &self,
        others: impl Iterator<Item = &'b Self>,
    ) -> Option<FallenRevision> {
        let later = others.filter(|other| other.has_fallen_below(self));
        let latest = later.max_by_key(|other| (other.manifest.started, other.id()))?;
        Some(FallenRevision::new(latest, self))
    }

    /// Whether the other was there before, with a higher revision, and nobody has said since that the cluster began anew.
    fn has_fallen_below(&self, other: &Self) -> bool {
        if self.manifest.superseded.is_some() || other.manifest.superseded.is_some() {
            return false;
        }
        // Backups that were made at the same time can be of members that were not equally far.
        let data_end = match other.manifest.is_of_live_cluster() {
            true => other.manifest.finished,
            false => other.manifest.started,
        };
        // The lineage judges the backups of one cluster. Between clusters, or after a file, what
        // now serves under this name has taken the place of the earlier data.
        let is_successor = || {
            let [earlier, own] = [other, self].map(|backup| Observation::of(&backup.manifest));
            self.manifest.is_of_live_cluster()
                && self.timeline.times_anew == other.timeline.times_anew
                && (earlier.cluster_id.is_none()
                    || relate(&earlier, &own, None).0 == Relation::AnotherCluster)
        };
        let is_later = match self.manifest.lineage.is_some() && other.manifest.lineage.is_some() {
            true => other.manifest.position() < self.manifest.position(),
            false => data_end <= self.manifest.started,
        };
        self.manifest.etcd.revision < other.manifest.etcd.revision
            && is_later
            && (self.timeline == other.timeline || is_successor())
    }

    /// Its place in the order.
    pub fn newness(&self) -> Newness {
        Newness {
            dated: self.dated,
            revision: self.manifest.etcd.revision,
            is_undoubted: !self.manifest.etcd.is_doubted(),
            started: self.manifest.started,
            id: self.id(),
        }
    }
}

/// Finds timelines, dates the data, and puts the newest first.
pub(crate) fn sort_newest_first(backups: &mut [ListedBackup], began_anew: &[BackupId]) {
    // A name has whole seconds only, but it is there when the backup is gone.
    let start = |id: &BackupId| {
        let backup = backups.iter().find(|backup| backup.id() == *id);
        backup.map_or(id.started(), |backup| backup.manifest.position())
    };
    let anew: Vec<_> = began_anew.iter().map(start).collect();
    assign_timelines(backups, &anew);
    backups.sort_by_key(|backup| {
        (backup.timeline, Reverse(backup.manifest.etcd.revision), backup.manifest.started)
    });
    for timeline in backups.chunk_by_mut(|a, b| a.timeline == b.timeline) {
        // When data of a higher revision were there first.
        let mut surpassed = Timestamp::MAX;
        let same = |a: &ListedBackup, b: &ListedBackup| {
            a.manifest.etcd.revision == b.manifest.etcd.revision
        };
        for equal in timeline.chunk_by_mut(same) {
            // They are sorted by when they were begun.
            let undoubted = equal.iter().find(|backup| !backup.manifest.etcd.is_doubted());
            let undoubted = undoubted.map_or(Timestamp::MAX, |backup| backup.manifest.started);
            for backup in &mut *equal {
                backup.dated = surpassed.min(backup.manifest.dated());
                if backup.manifest.etcd.is_doubted() {
                    backup.dated = backup.dated.min(undoubted);
                }
            }
            surpassed = surpassed.min(equal[0].manifest.started);
        }
    }
    backups.sort_by_key(|backup| Reverse(backup.newness()));
}

fn assign_timelines(backups: &mut [ListedBackup], anew: &[Timestamp]) {
    // Those that tell a cluster id first: they tell whose members the others have.
    let mut order: Vec<usize> = (0..backups.len()).collect();
    order.sort_by_key(|index| {
        let manifest = &backups[*index].manifest;
        (manifest.etcd.cluster_id.is_none(), manifest.started, manifest.id)
    });
    let mut cluster_of_member: HashMap<String, String> = HashMap::new();
    let mut numbers: BTreeMap<String, u32> = BTreeMap::new();
    for index in order {
        let backup = &mut backups[index];
        let etcd = &backup.manifest.etcd;
        let is_compared = backup.manifest.superseded.is_none();
        let members = || etcd.members.iter().filter(|_| is_compared).map(|member| &member.id);
        let cluster = etcd
            .cluster_id
            .clone()
            .or_else(|| members().find_map(|id| cluster_of_member.get(id).cloned()))
            .or_else(|| members().next().cloned())
            .unwrap_or_else(|| backup.id().to_string());
        for member in members() {
            cluster_of_member.entry(member.clone()).or_insert_with(|| cluster.clone());
        }
        let times_anew = anew.iter().filter(|at| **at <= backup.manifest.position()).count();
        let next = count(numbers.len());
        backup.timeline = Timeline {
            cluster: *numbers.entry(cluster).or_insert(next),
            times_anew: count(times_anew),
        };
    }
}

fn count(of: usize) -> u32 {
    u32::try_from(of).unwrap_or(u32::MAX)
}
