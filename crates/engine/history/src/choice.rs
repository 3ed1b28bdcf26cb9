//! Chooses the backup, and the history on top of it, that come nearest to a point without passing it.

use crate::{
    Doubt, HistoryAccess, HistoryError, RestorePoint, Severity,
    doubts::{
        describe_gaps, find_cut_off_history, find_old_auth, find_unreadable_backup,
        find_vanished_history, list_doubts,
    },
    other_timelines::Candidates,
};
use data_dir::HistoryPoint;
use etcd_live::one_line;
use futures::future::BoxFuture;
use jiff::Timestamp;
use kube_encryption::Keyring;
use repository::{
    BackupId, RepositoryError,
    authentication::UnauthenticatedBackup,
    history::{
        AuthState, HistoryCatalog, HistoryStatus, RevisionRange, Standing, Stretch, TimelineId,
        Verdict, find_latest,
    },
    lease::this_host,
    lineage::{DataLine, Loss, Losses, SeveralLines},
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
    /// The highest revision of those backups.
    pub skipped_revision: Option<Revision>,
    /// A backup that would have been better, but is not authenticated.
    pub unauthenticated: Option<Box<UnauthenticatedBackup>>,
    /// Whether the cluster's backups have tags that the given keys cannot check.
    pub lacks_key: bool,
    /// Why the latest backup does not have the latest data, if that concerns this point.
    pub fallen: Option<FallenRevision>,
    /// Set if `latest` was requested and is ambiguous. This is then the current data, which may be
    /// shown, but must not be restored.
    pub several_lines: Option<Box<SeveralLines>>,
    /// Whether an open loss follows the point, so that later revisions are those of other data.
    pub precedes_loss: bool,
    /// Whether the user has confirmed other data since the point.
    pub is_given_up: bool,
    /// A loss before the point that may be a mass deletion.
    pub deletion: Option<Box<Loss>>,
    /// The backup to take if this one turns out to be damaged.
    pub next: Option<BackupId>,
    /// The highest revision in any backup or timeline of the cluster, which clients may have seen.
    pub highest: Revision,
    /// Whether the repository has any history of the cluster.
    pub has_history: bool,
    /// What the capture knew of users and roles while the cluster had this revision, in order.
    pub(crate) auth_states: Vec<AuthState>,
}

impl ChosenPoint {
    /// The revision of the data.
    pub fn revision(&self) -> Revision {
        self.replay.as_ref().map_or(self.backup.manifest.etcd.revision, |replay| replay.revision)
    }

    /// Whether it has changes beyond its backup.
    pub fn replays_changes(&self) -> bool {
        self.revision() > self.backup.manifest.etcd.revision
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
            skipped_revision: None,
            unauthenticated: None,
            lacks_key: false,
            fallen,
            several_lines: None,
            precedes_loss: false,
            is_given_up: false,
            deletion: None,
            next,
            highest: backup.manifest.etcd.revision,
            has_history: false,
            auth_states: Vec::new(),
        }
    }
}

impl ReplayPlan {
    /// Says what is replayed on the backup.
    pub fn describe_way(&self, base: &repository::Manifest) -> String {
        let revisions = RevisionRange { after: base.etcd.revision, last: self.revision };
        let proof = if self.is_proved { "verified" } else { "not fully verified yet" };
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

/// Drops the bases that were taken after that time, except the first. A later one with the same
/// revision may have other users and roles, or be of another past.
fn keep_bases_until<'a>(stretch: &Stretch<'a>, time: Timestamp) -> Stretch<'a> {
    let (mut kept, first) = (stretch.clone(), stretch.bases[0].id());
    kept.bases.retain(|base| base.id() == first || base.manifest.started <= time);
    kept
}

impl HistoryAccess {
    /// Chooses what to restore. Without history this is the choice of a backup, and reads as few manifests.
    /// `warn` is told what cannot be read, of holes that matter, and of other timelines that may be meant.
    pub async fn choose_point(
        &self,
        point: &RestorePoint,
        now: Timestamp,
        warn: &(dyn Fn(Doubt) + Sync),
    ) -> Result<ChosenPoint, HistoryError> {
        self.choose_point_with_keys(point, None, now, warn).await
    }

    /// Like [`choose_point`](Self::choose_point). `keyring` decrypts Kubernetes objects for
    /// `before-delete:`, instead of the configurations that the backups include.
    pub fn choose_point_with_keys<'a>(
        &'a self,
        point: &'a RestorePoint,
        keyring: Option<&'a Keyring>,
        now: Timestamp,
        warn: &'a (dyn Fn(Doubt) + Sync),
    ) -> BoxFuture<'a, Result<ChosenPoint, HistoryError>> {
        Box::pin(async move {
            let error = match self.choose_with_history(point, keyring, now, warn).await {
                Err(error) if error.is_of_stored_objects() => error,
                chosen => return chosen,
            };
            let listing = self.repository.backups(&self.cluster).await?;
            let catalog = HistoryCatalog::default();
            let unreadable = one_line(&error);
            if let RestorePoint::Backup(_) = point {
                let text =
                    format!("history cannot be read, but this backup needs none: {unreadable}");
                warn(Doubt::warning(text));
                return self.choose_from(point, None, (&catalog, &listing), now, warn).await;
            }
            Err(match listing.find(&Target::Newest, now) {
                Ok(found) => error.with_intact_backup(found.backup.id()),
                Err(_) => error,
            })
        })
    }

    async fn choose_with_history(
        &self,
        point: &RestorePoint,
        keyring: Option<&Keyring>,
        now: Timestamp,
        warn: &(dyn Fn(Doubt) + Sync),
    ) -> Result<ChosenPoint, HistoryError> {
        let lister = self.repository.start_history_listing(&self.cluster).await?;
        if lister.is_long() {
            let listing = self.repository.backups(&self.cluster).await?;
            listing.describe_unreadable().into_iter().map(Doubt::warning).for_each(warn);
            if let Some(chosen) = self.choose_from_part(point, &lister, &listing, now).await? {
                return Ok(chosen);
            }
            let catalog = lister.list_all().await?;
            return self.choose_from(point, keyring, (&catalog, &listing), now, warn).await;
        }
        let catalog = lister.list_all().await?;
        let listing = match &point.as_target() {
            Some(target) if catalog.timelines.is_empty() => {
                self.repository.backups_near(&self.cluster, target, now).await?
            }
            _ => self.repository.backups(&self.cluster).await?,
        };
        listing.describe_unreadable().into_iter().map(Doubt::warning).for_each(warn);
        self.choose_from(point, keyring, (&catalog, &listing), now, warn).await
    }

    pub(crate) async fn choose_from(
        &self,
        point: &RestorePoint,
        keyring: Option<&Keyring>,
        (catalog, listing): (&HistoryCatalog, &Listing),
        now: Timestamp,
        warn: &(dyn Fn(Doubt) + Sync),
    ) -> Result<ChosenPoint, HistoryError> {
        catalog.unreadable.iter().for_each(|error| warn(Doubt::warning(error.to_string())));
        let ((stretches, losses), target) = (catalog.judge(listing), point.as_target());
        let status = HistoryStatus::new(catalog, listing);
        let ranked = match target {
            Some(Target::Time(time)) => self.rank_timelines_at(catalog, time).await?,
            _ => Vec::new(),
        };
        let (losses, is_latest) = (&losses, *point == RestorePoint::Latest);
        let from = Candidates { catalog, listing, stretches: &stretches, losses, ranked: &ranked };
        let host = this_host();
        let find_lines =
            || catalog.find_several_lines(listing, (&stretches, losses), Some(&host), now);
        let several_lines = match is_latest.then(find_lines).flatten() {
            Some(listed) => self.check_lines(listed.lines, &from, now).await?,
            None => None,
        };
        let mut chosen = match (&target, point) {
            (_, RestorePoint::Fixed(base, revision)) => {
                self.choose_fixed(*base, *revision, listing, &stretches, now).await?
            }
            (Some(target), _) if several_lines.is_some() => {
                let (stretches, losses) = (&catalog.list_stretches(listing), &Losses::default());
                self.choose_nearest(target, &Candidates { stretches, losses, ..from }, now).await?
            }
            (Some(target), _) => self.choose_nearest(target, &from, now).await?,
            (None, _) => {
                let choosing = self.choose_named(point, catalog, &stretches, keyring, warn);
                choosing.await.inspect_err(|_| {
                    // The gaps may explain why the point was not found.
                    let all = RevisionRange { after: Revision::UNSET, last: Revision::MAX };
                    let gaps = status
                        .timelines
                        .iter()
                        .flat_map(|timeline| describe_gaps(timeline, all, Severity::Note));
                    gaps.for_each(|gap| warn(Doubt::note(gap.text)));
                })?
            }
        };
        chosen.highest = listing.highest_revision.max(catalog.highest_revision());
        let skipped = chosen.skipped.iter().filter_map(|(id, _)| listing.get(*id));
        chosen.skipped_revision = skipped.map(|backup| backup.manifest.etcd.revision).max();
        chosen.has_history = !catalog.timelines.is_empty();
        let base = &chosen.backup.manifest;
        let until = chosen.replay.as_ref().map_or(base.started, |replay| replay.until);
        chosen.unauthenticated = target
            .and_then(|target| {
                listing.find_newer_unauthenticated(&target, base, chosen.revision(), until)
            })
            .map(Box::new);
        chosen.lacks_key = listing.require_key().is_err();
        chosen.precedes_loss = losses.list_open().any(|loss| !loss.precedes(base));
        chosen.fallen = listing.find_loss_for(losses, base, is_latest).or(chosen.fallen);
        chosen.is_given_up = listing.is_given_up(base);
        let several_lines = match several_lines {
            None if is_latest && chosen.replay.is_none() => {
                let only = DataLine::new(listing, &chosen.backup, None);
                self.check_lines(vec![only], &from, now).await?
            }
            found => found,
        };
        if let Some(lines) = several_lines {
            return Ok(ChosenPoint { several_lines: Some(Box::new(lines)), ..chosen });
        }
        let uncertain = losses.list_open().filter(|loss| !loss.is_certain());
        let deletion = uncertain.chain(losses.list_deletions(base, now)).find(|loss| {
            loss.last_good_revision() < chosen.revision() && loss.before.time <= base.position()
        });
        chosen.deletion = deletion.cloned().map(Box::new);
        let is_named = matches!(point, RestorePoint::Backup(_) | RestorePoint::Fixed(..));
        if let Some(shared) = listing.find_shared_name(None).filter(|_| !is_named) {
            let origin = chosen.backup.manifest.describe_origin();
            let text = format!(
                "{shared}; this point is from {origin}. If that is the wrong one, select a backup by name"
            );
            // The timelines have shown that `latest` omits no writes.
            warn(if is_latest { Doubt::warning(text) } else { Doubt::loss(text) });
        } else if let Some(moved) = listing.find_moved_cluster(None)
            && moved.is_recent
            && !is_named
            && base.id.started() >= moved.first.started()
        {
            warn(Doubt::note(moved.to_string()));
        }
        list_doubts(point, &chosen, &status).into_iter().for_each(warn);
        self.describe_other_timelines(point, &chosen, &from).await?.into_iter().for_each(warn);
        self.check_time(point, &mut chosen, (catalog, listing), now, warn).await?;
        find_unreadable_backup(point, &chosen, listing).into_iter().for_each(warn);
        find_vanished_history(point, &chosen, (catalog, listing)).into_iter().for_each(warn);
        find_cut_off_history(point, &chosen, (catalog, listing)).into_iter().for_each(warn);
        find_old_auth(point, &chosen).into_iter().for_each(warn);
        self.describe_other_keys(&chosen, catalog)
            .await
            .map(Doubt::note)
            .into_iter()
            .for_each(warn);
        Ok(chosen)
    }

    /// Finds the nearest backup, and takes history instead where that comes at least as near.
    async fn choose_nearest(
        &self,
        target: &Target,
        from: &Candidates<'_>,
        now: Timestamp,
    ) -> Result<ChosenPoint, HistoryError> {
        let (listing, stretches) = (from.listing, from.stretches);
        let find_by_name = |id: BackupId| listing.find(&Target::Name(id.to_string()), now);
        let found = ChosenPoint::of_backup(listing.find_with_losses(target, from.losses, now)?);
        let has_found =
            |bases: &[&ListedBackup]| bases.iter().any(|base| base.id() == found.backup.id());
        let located = match *target {
            Target::Name(_) => None,
            Target::Newest => find_latest(stretches).map(|last| (last, last.revisions.last)),
            Target::Revision(revision) => {
                let begun = stretches.iter().filter(|stretch| stretch.revisions.after <= revision);
                begun
                    .map(|stretch| (stretch, revision.min(stretch.revisions.last)))
                    .max_by_key(|(_, reached)| *reached)
            }
            Target::Time(time) => {
                let begun = from.ranked.iter().rev().find_map(|seen| {
                    stretches.iter().rfind(|stretch| {
                        stretch.timeline.start.id == seen.timeline.start.id
                            && stretch.bases[0].manifest.started <= time
                    })
                });
                match begun {
                    Some(stretch) => Some((stretch, self.find_revision_at(stretch, time).await?)),
                    None => None,
                }
            }
        };
        let Some((stretch, revision)) = located else { return Ok(found) };
        let seen = from.presence_of(stretch.timeline);
        // While the timeline was not recorded, a backup of another past shows where the cluster was.
        if let (Target::Time(time), Some(seen)) = (target, seen.filter(|seen| !seen.is_live))
            && let Some(stray) = from.find_stray_backup(stretch.timeline, *time)
            && Some(stray.manifest.started) > seen.before
        {
            if stray.id() == found.backup.id() {
                return Ok(found);
            }
            let is_exact = stray.manifest.started == *time;
            return Ok(ChosenPoint {
                is_exact,
                ..ChosenPoint::of_backup(find_by_name(stray.id())?)
            });
        }
        let is_as_near = match *target {
            Target::Revision(_) => revision >= found.revision(),
            // A capture that is behind dates changes too late, and may not have reached the backup.
            Target::Time(time) if time <= stretch.until() => {
                let backup = &found.backup.manifest;
                revision >= found.revision()
                    || backup.finished > time
                    || !has_found(&stretch.timeline.bases(listing))
                    || self.is_ahead(stretch.timeline, backup).await?
            }
            _ if has_found(&stretch.timeline.bases(listing)) => revision >= found.revision(),
            // The order of timelines has already decided against the one that this backup is of.
            Target::Newest if stretches.iter().any(|other| has_found(&other.bases)) => true,
            // As among backups, the highest revision of a cluster id is its newest.
            Target::Newest if stretch.last_base().timeline == found.backup.timeline => {
                revision >= found.revision()
            }
            _ => stretch.until() >= found.backup.dated,
        };
        if !is_as_near {
            return Ok(found);
        }
        let (is_exact, until) = match *target {
            Target::Revision(wanted) => (revision == wanted, Timestamp::MAX),
            Target::Time(time) => {
                let is_elsewhere = from.ranked.last().is_some_and(|likeliest| {
                    likeliest.timeline.start.id != stretch.timeline.start.id
                });
                (time <= stretch.until() && !is_elsewhere, time)
            }
            _ => (true, Timestamp::MAX),
        };
        let mut chosen = self.plan_replay((&keep_bases_until(stretch, until), revision)).await?;
        let base = &chosen.backup.manifest;
        let is_sounder = base.etcd.is_doubted()
            && base.etcd.revision == found.revision()
            && has_found(&stretch.bases);
        if found.backup.id() == base.id || is_sounder {
            chosen =
                ChosenPoint { replay: chosen.replay, auth_states: chosen.auth_states, ..found };
        } else if *target == Target::Newest {
            chosen.fallen = find_by_name(chosen.backup.id())?.fallen;
        }
        Ok(ChosenPoint { is_exact, ..chosen })
    }

    /// Finds a mark, or a change of a key. Nothing but the very point will do for these.
    async fn choose_named(
        &self,
        point: &RestorePoint,
        catalog: &HistoryCatalog,
        stretches: &[Stretch<'_>],
        keyring: Option<&Keyring>,
        warn: &(dyn Fn(Doubt) + Sync),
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
            let what = format!("revision {}, at the mark {name}", mark.revision);
            let stretch = found.ok_or(HistoryError::NoSuchPoint { cluster, what })?;
            return self
                .plan_replay((&keep_bases_until(stretch, mark.created), mark.revision))
                .await;
        }
        if let RestorePoint::Past(past) = point
            && let Some(search) = past.search_key()
        {
            // A revision names its timeline. What a rollback has undone is searched last.
            let mut ordered = Vec::from_iter(stretches);
            ordered.sort_by_key(|stretch| {
                (stretch.revisions.reaches(search.up_to()), stretch.standing != Standing::Abandoned)
            });
            for stretch in ordered.into_iter().rev() {
                if let Some(revision) = self.search_stretch(stretch, &search, keyring, warn).await?
                {
                    return self.plan_replay((stretch, revision)).await;
                }
            }
        }
        Err(HistoryError::NoSuchPoint {
            cluster,
            what: format!("the point {point}: no matching change was found for that exact key"),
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
        let mut known = stretch.revisions.after;
        for base in backed_up.rev() {
            // A backup of a copy does not show where the captured cluster was.
            if !self.is_ahead(stretch.timeline, &base.manifest).await? {
                known = known.max(base.manifest.etcd.revision);
                break;
            }
        }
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
                .read_indexes(stretch.timeline, RevisionRange { after: known, last: possible })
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
                    why: "the segment with the next revision is damaged".to_owned(),
                });
            }
        }
        Ok(known.min(stretch.revisions.last))
    }

    pub(crate) async fn plan_replay(
        &self,
        (stretch, revision): Located<'_>,
    ) -> Result<ChosenPoint, HistoryError> {
        let (timeline, backup) = (stretch.timeline, self.choose_base(stretch, revision).await?);
        let revisions = RevisionRange { after: backup.manifest.etcd.revision, last: revision };
        let indexes =
            self.read_indexes(timeline, RevisionRange { after: revision, last: revision }).await?;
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
        let mut blocks = Vec::from_iter(indexes.iter().filter(|index| {
            index.after < revision && index.revisions().reaches(revision)
                || index.revisions().last == revision
        }));
        blocks.sort_by_key(|index| index.until);
        let mut auth_states: Vec<_> = blocks.iter().map(|index| index.auth).collect();
        auth_states.dedup();
        Ok(ChosenPoint { replay: Some(replay), auth_states, ..ChosenPoint::of_backup(found) })
    }
}
