//! Chooses the backup, and the history on top of it, that come nearest to a point without passing it.

use crate::{
    HistoryAccess, HistoryError, RestorePoint,
    doubts::{describe_gaps, list_doubts},
};
use data_dir::HistoryPoint;
use jiff::Timestamp;
use repository::{
    BackupId, RepositoryError,
    history::{HistoryCatalog, HistoryStatus, RevisionRange, Stretch, TimelineId, Verdict},
    listing::{FallenRevision, FoundBackup, ListedBackup, Listing, Target, UnfitReason},
};
use serde::{Deserialize, Serialize};
use units::{Revision, age};

/// How far history is replayed on a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplayPlan {
    /// The timeline whose history it is.
    pub timeline: TimelineId,
    /// The revision of the result. It is that of the backup where history only tells that nothing has happened since.
    pub revision: Revision,
    /// When that revision was recorded.
    pub received: Timestamp,
    /// Until when it was the newest that is recorded.
    pub until: Timestamp,
    /// Whether a verification has proved all that is replayed.
    pub is_proved: bool,
    /// The size of the segments on the way.
    pub stored_bytes: u64,
}

/// What a restore to a point takes.
#[derive(Clone, Debug)]
pub struct ChosenPoint {
    /// The backup that it begins with.
    pub backup: ListedBackup,
    /// The history on top of it, if the point lies in history.
    pub replay: Option<ReplayPlan>,
    /// Whether it is the very point that was asked for; otherwise it is the nearest before.
    pub is_exact: bool,
    /// Backups that would have been better, but cannot be relied on.
    pub skipped: Vec<(BackupId, UnfitReason)>,
    /// Where time and revision disagree on which backup is the newest.
    pub fallen: Option<FallenRevision>,
    /// The backup to take if this one turns out to be damaged.
    pub next: Option<BackupId>,
    /// The highest revision that history has recorded, and so clients may have seen.
    pub recorded: Revision,
}

impl ChosenPoint {
    /// The revision of the data.
    pub fn revision(&self) -> Revision {
        self.replay.as_ref().map_or(self.backup.manifest.etcd.revision, |replay| replay.revision)
    }

    /// What to add to the revision of the data, so that it ends up `bump` above all that was recorded. A bump of 0 stays 0.
    pub fn widen_bump(&self, bump: u64) -> u64 {
        if bump == 0 { 0 } else { bump.saturating_add(self.recorded.writes_since(self.revision())) }
    }

    /// Whether it has changes beyond its backup.
    pub fn replays_changes(&self) -> bool {
        self.revision() > self.backup.manifest.etcd.revision
    }

    /// Whether it may take a key. History can be encrypted though its base is not.
    pub fn may_need_key(&self) -> bool {
        self.backup.manifest.encryption.is_some() || self.replays_changes()
    }

    /// The size of the backup's database and of the compressed history. The result is larger, unless compactions make up for it.
    pub fn estimate_bytes(&self) -> u64 {
        self.backup.manifest.db.bytes + self.replay.as_ref().map_or(0, |replay| replay.stored_bytes)
    }

    pub(crate) fn of_backup(found: FoundBackup<'_>) -> Self {
        let FoundBackup { backup, is_exact, skipped, fallen, next } = found;
        Self {
            backup: backup.clone(),
            replay: None,
            is_exact,
            skipped,
            fallen,
            next,
            recorded: Revision::UNSET,
        }
    }
}

impl ReplayPlan {
    /// Says what is replayed on the backup.
    pub fn describe_way(&self, base: &repository::Manifest) -> String {
        let revisions = RevisionRange { after: base.etcd.revision, last: self.revision };
        let proof = if self.is_proved { "proved" } else { "not all proved yet" };
        match revisions.is_empty() {
            true => "nothing to replay: the backup has this revision".to_owned(),
            false => format!(
                "{revisions} of timeline {}, {}, {proof}",
                self.timeline.number,
                units::humanize_bytes(self.stored_bytes)
            ),
        }
    }

    /// Says what was taken, such as `revision 123456, 2026-11-22T10:42:17Z, 3s before the target`.
    pub fn describe(&self, point: &RestorePoint, now: Timestamp) -> String {
        let distance = match point {
            RestorePoint::Past(HistoryPoint::Time(target)) => {
                format!("{} before the target", age(self.received, *target))
            }
            _ => format!("{} ago", age(self.received, now.max(self.received))),
        };
        format!("revision {}, {:.0}, {distance}", self.revision, self.received)
    }
}

type Located<'s> = (&'s Stretch<'s>, Revision);

impl HistoryAccess {
    /// Chooses what to restore. Without history this is the choice of a backup, and reads as few manifests.
    /// `warn` is told what cannot be read, of holes that matter, and of other timelines that may be meant.
    pub async fn choose_point(
        &self,
        point: &RestorePoint,
        now: Timestamp,
        warn: &(dyn Fn(String) + Sync),
    ) -> Result<ChosenPoint, HistoryError> {
        let (catalog, target) = (self.repository.history(&self.cluster).await?, point.as_target());
        let listing = match &target {
            Some(target) if catalog.timelines.is_empty() => {
                self.repository.backups_near(&self.cluster, target, now).await?
            }
            _ => self.repository.backups(&self.cluster).await?,
        };
        listing.describe_unreadable().into_iter().for_each(warn);
        catalog.unreadable.iter().for_each(|error| warn(error.to_string()));
        let stretches = catalog.stretches(&listing);
        let status = HistoryStatus::new(&catalog, &listing);
        let mut chosen = match (&target, point) {
            (_, RestorePoint::Fixed(base, revision)) => {
                self.choose_fixed(*base, *revision, &listing, &stretches, now).await?
            }
            (Some(target), _) => self.choose_nearest(target, &listing, &stretches, now).await?,
            (None, _) => {
                self.choose_named(point, &catalog, &stretches).await.inspect_err(|_| {
                    status
                        .timelines
                        .iter()
                        .flat_map(|timeline| {
                            describe_gaps(
                                timeline,
                                RevisionRange { after: Revision::UNSET, last: Revision::MAX },
                            )
                        })
                        .for_each(warn);
                })?
            }
        };
        chosen.recorded = catalog.highest_revision();
        list_doubts(point, &chosen, &status).into_iter().for_each(warn);
        self.describe_other_keys(&chosen, &catalog).await.into_iter().for_each(warn);
        Ok(chosen)
    }

    /// Finds the nearest backup, and takes history instead where that comes at least as near.
    async fn choose_nearest(
        &self,
        target: &Target,
        listing: &Listing,
        stretches: &[Stretch<'_>],
        now: Timestamp,
    ) -> Result<ChosenPoint, HistoryError> {
        let found = ChosenPoint::of_backup(listing.find(target, now)?);
        let is_of_timeline = |stretch: &Stretch<'_>| {
            stretch.timeline.bases(listing).iter().any(|base| base.id() == found.backup.id())
        };
        let is_comparable = |stretch: &Stretch<'_>| {
            stretch.bases.iter().any(|base| base.timeline == found.backup.timeline)
        };
        let located = match *target {
            Target::Name(_) => None,
            // As among backups, the highest revision of a cluster id is its newest: an etcd that has lost data is not.
            Target::Newest => {
                let newest = stretches
                    .iter()
                    .filter(|stretch| is_comparable(stretch))
                    .max_by_key(|stretch| stretch.revisions.last)
                    .or(stretches.last());
                newest.map(|stretch| (stretch, stretch.revisions.last))
            }
            Target::Revision(revision) => {
                let begun = stretches.iter().filter(|stretch| stretch.revisions.after <= revision);
                begun
                    .map(|stretch| (stretch, revision.min(stretch.revisions.last)))
                    .max_by_key(|(_, reached)| *reached)
            }
            Target::Time(time) => {
                match stretches.iter().rfind(|stretch| stretch.bases[0].manifest.started <= time) {
                    Some(stretch) => Some((stretch, self.find_revision_at(stretch, time).await?)),
                    None => None,
                }
            }
        };
        let Some((stretch, revision)) = located else { return Ok(found) };
        let is_as_near = match *target {
            Target::Revision(_) => revision >= found.revision(),
            Target::Time(time) if time <= stretch.until() => true,
            _ if is_of_timeline(stretch) => revision >= found.revision(),
            Target::Newest if is_comparable(stretch) => revision >= found.revision(),
            _ => stretch.until() >= found.backup.dated,
        };
        if !is_as_near {
            return Ok(found);
        }
        let is_exact = match *target {
            Target::Revision(wanted) => revision == wanted,
            Target::Time(time) => time <= stretch.until(),
            _ => true,
        };
        let mut chosen = self.plan_replay((stretch, revision)).await?;
        if is_of_timeline(stretch) && found.revision() == chosen.backup.manifest.etcd.revision {
            // Of backups with one revision, this has the users and roles of the time that was asked for.
            chosen = ChosenPoint { replay: chosen.replay, ..found };
        }
        Ok(ChosenPoint { is_exact, ..chosen })
    }

    /// Finds a mark, or a change of a key. Nothing but the very point will do for these.
    async fn choose_named(
        &self,
        point: &RestorePoint,
        catalog: &HistoryCatalog,
        stretches: &[Stretch<'_>],
    ) -> Result<ChosenPoint, HistoryError> {
        let cluster = self.cluster.clone();
        if stretches.is_empty() {
            return Err(HistoryError::NoHistory { cluster });
        }
        if let RestorePoint::Mark(name) = point {
            let Some((_, mark)) = catalog.marks.iter().find(|(known, _)| known == name) else {
                return Err(RepositoryError::NoSuchMark { cluster, name: name.to_string() }.into());
            };
            let found = stretches.iter().find(|stretch| {
                stretch.timeline.start.id == mark.timeline
                    && stretch.revisions.reaches(mark.revision)
            });
            let what = format!("revision {}, where the mark {name} is", mark.revision);
            let stretch = found.ok_or(HistoryError::NoSuchPoint { cluster, what })?;
            let chosen = self.plan_replay((stretch, mark.revision)).await?;
            let backup = mark.choose_base(&stretch.bases).cloned().unwrap_or(chosen.backup);
            return Ok(ChosenPoint { backup, ..chosen });
        }
        if let RestorePoint::Past(past) = point
            && let Some(search) = past.search_key()
        {
            for stretch in stretches.iter().rev() {
                if let Some(revision) = self.search_stretch(stretch, &search).await? {
                    return self.plan_replay((stretch, revision)).await;
                }
            }
        }
        Err(HistoryError::NoSuchPoint {
            cluster,
            what: format!("the point {point}: no key of exactly that name has such a change"),
        })
    }

    /// The newest revision of the stretch that is known to have been there at this time.
    async fn find_revision_at(
        &self,
        stretch: &Stretch<'_>,
        time: Timestamp,
    ) -> Result<Revision, HistoryError> {
        // A snapshot may have writes from after its start.
        let backed_up = stretch.bases.iter().filter(|base| base.manifest.finished <= time);
        let mut known = backed_up
            .map(|base| base.manifest.etcd.revision)
            .fold(stretch.revisions.after, Ord::max);
        let mut possible = known;
        for segment in stretch
            .timeline
            .segments_along(stretch.revisions)
            .filter(|segment| segment.name.from <= time)
        {
            let bound = if segment.name.until <= time { &mut known } else { &mut possible };
            *bound = segment.name.revisions.last.max(*bound);
        }
        if possible > known {
            let indexes = self
                .read_indexes(
                    stretch.timeline.start.id,
                    RevisionRange { after: known, last: possible },
                )
                .await?;
            let received = indexes
                .iter()
                .flat_map(|index| index.dated_revisions())
                .filter(|(_, received)| *received <= time);
            known = received.map(|(revision, _)| revision).fold(known, Ord::max);
            // Where a segment is damaged, the time may lie in what is lost.
            let has_next =
                indexes.iter().any(|index| index.after <= known && known < index.revisions().last);
            if known < possible.min(stretch.revisions.last) && !has_next {
                let missing = RevisionRange { after: known, last: possible };
                return Err(HistoryError::Unreadable {
                    missing,
                    why: "the segment with the next one is damaged".to_owned(),
                });
            }
        }
        Ok(known.min(stretch.revisions.last))
    }

    pub(crate) async fn plan_replay(
        &self,
        (stretch, revision): Located<'_>,
    ) -> Result<ChosenPoint, HistoryError> {
        let (timeline, backup) = (stretch.timeline, stretch.base_for(revision));
        let revisions = RevisionRange { after: backup.manifest.etcd.revision, last: revision };
        let indexes = self
            .read_indexes(timeline.start.id, RevisionRange { after: revision, last: revision })
            .await?;
        let dated = indexes
            .iter()
            .flat_map(|index| index.dated_revisions())
            .filter(|(found, _)| *found == revision);
        let next_base = stretch
            .bases
            .iter()
            .map(|base| &base.manifest)
            .find(|base| base.etcd.revision >= revision);
        let received = match dated.map(|(_, time)| time).min() {
            // A backup may have had it before a capture caught up with it.
            Some(time) => next_base.map_or(time, |base| time.min(base.finished)),
            None => next_base.map_or_else(|| stretch.until(), |base| base.started),
        };
        let idle = indexes
            .iter()
            .filter(|index| index.revisions().last == revision)
            .map(|index| index.until);
        let replay = ReplayPlan {
            timeline: timeline.start.id,
            revision,
            received,
            until: idle.fold(received, Ord::max),
            is_proved: revisions.subtract(&timeline.ranges_with(Verdict::Proved)).is_empty(),
            stored_bytes: timeline.segments_along(revisions).map(|segment| segment.bytes).sum(),
        };
        let found =
            FoundBackup { backup, is_exact: true, skipped: Vec::new(), fallen: None, next: None };
        Ok(ChosenPoint { replay: Some(replay), ..ChosenPoint::of_backup(found) })
    }
}
