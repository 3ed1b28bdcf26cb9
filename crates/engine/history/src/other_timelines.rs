//! Warnings that another timeline may have been meant. Each names a point that restores it.

use crate::{
    ChosenPoint, Doubt, HistoryAccess, HistoryError, RestorePoint, Severity, presence::Presence,
    same_past::BaseFit,
};
use data_dir::HistoryPoint;
use jiff::{SignedDuration, Timestamp};
use repository::{
    history::{DatedRevision, HistoryCatalog, Standing, Stretch, TimelineHistory},
    lineage::{Losses, Relation, is_bump},
    listing::{ListedBackup, Listing},
};
use units::Revision;

/// For how long after a second live timeline has ended the latest point still warns of it.
const OVERLAP_MATTERS: SignedDuration = SignedDuration::from_hours(24);

/// All that a point is chosen from.
pub(crate) struct Candidates<'a> {
    pub(crate) catalog: &'a HistoryCatalog,
    pub(crate) listing: &'a Listing,
    pub(crate) stretches: &'a [Stretch<'a>],
    pub(crate) losses: &'a Losses,
    /// For a `time:` point, the timelines at that time. The most likely one is last.
    pub(crate) ranked: &'a [Presence<'a>],
}

impl<'a> Candidates<'a> {
    /// The last backup from a healthy member up to that time, unless it is of this timeline.
    pub(crate) fn find_stray_backup(
        &self,
        timeline: &TimelineHistory,
        time: Timestamp,
    ) -> Option<&'a ListedBackup> {
        let live = self.listing.backups.iter().filter(|backup| {
            let manifest = &backup.manifest;
            manifest.is_of_live_cluster()
                && manifest.etcd.doubt.is_none()
                && manifest.started <= time
                && backup.unfit_reason().is_none()
        });
        let last = live.max_by_key(|backup| backup.manifest.position())?;
        timeline.bases(self.listing).iter().all(|base| base.id() != last.id()).then_some(last)
    }

    /// Finds the first backup after that time of another cluster that was also seen before it.
    /// Its capture may have been stopped, so only its backups show that it was still live.
    fn find_other_cluster_around(
        &self,
        own: &TimelineHistory,
        time: Timestamp,
    ) -> Option<&'a ListedBackup> {
        let backups = || self.listing.backups.iter();
        let existed = |id: &String| {
            backups().any(|earlier| {
                earlier.manifest.started <= time
                    && earlier.manifest.etcd.cluster_id.as_ref() == Some(id)
            })
        };
        let is_of_other = |backup: &&ListedBackup| {
            let id = backup.manifest.etcd.cluster_id.as_ref();
            backup.manifest.is_of_live_cluster()
                && backup.manifest.started > time
                && id.is_some_and(|id| *id != own.start.cluster_id && existed(id))
        };
        backups().filter(is_of_other).min_by_key(|backup| backup.manifest.started)
    }

    /// Describes a later past of the cluster that may have passed the revision too, though it
    /// cannot be restored there. The point at which that past branched off is not recorded.
    fn describe_later_past(
        &self,
        wanted: Revision,
        base: &ListedBackup,
        own: Option<&TimelineHistory>,
    ) -> Option<String> {
        let may_have_passed = |seen: Revision| seen >= wanted && !is_bump(wanted, seen);
        let is_own_backup = |backup: &&ListedBackup| backup.timeline == base.timeline;
        let own_backups = match own {
            Some(own) => own.bases(self.listing),
            None => self.listing.backups.iter().filter(is_own_backup).collect(),
        };
        let started = own_backups.iter().map(|backup| backup.manifest.started);
        let last_live = own.map(TimelineHistory::last_live).or_else(|| started.max())?;
        let is_later = |other: &&TimelineHistory| match own {
            Some(own) => other.start.id != own.start.id,
            None => other.last_live() > last_live,
        };
        let later = self.catalog.timelines.iter().rev().take_while(is_later);
        let recorded = later
            .flat_map(|other| &other.segments)
            .map(|segment| segment.name)
            .find(|name| may_have_passed(name.revisions.last));
        let backed_up = self.listing.backups.iter().find(|backup| {
            backup.manifest.started > last_live
                && may_have_passed(backup.manifest.etcd.revision)
                && own_backups.iter().all(|own| own.id() != backup.id())
        });
        let other = match recorded {
            Some(name) => format!("timeline {}", name.timeline.number),
            None => format!("the cluster of backup {}", backed_up?.id()),
        };
        Some(format!(
            "{other} was live later and may have had a different revision {wanted}, which is not \
             in the repository"
        ))
    }

    pub(crate) fn presence_of(&self, timeline: &TimelineHistory) -> Option<&'a Presence<'a>> {
        self.ranked.iter().find(|seen| seen.timeline.start.id == timeline.start.id)
    }

    /// The last stretch of each timeline other than this one.
    fn list_ends_besides(&self, own: Option<&TimelineHistory>) -> Vec<&'a Stretch<'a>> {
        let timelines = self.stretches.chunk_by(|a, b| a.timeline.start.id == b.timeline.start.id);
        let ends = timelines.filter_map(<[_]>::last);
        ends.filter(|end| own.is_none_or(|own| own.start.id != end.timeline.start.id)).collect()
    }
}

impl HistoryAccess {
    pub(crate) async fn describe_other_timelines(
        &self,
        point: &RestorePoint,
        chosen: &ChosenPoint,
        from: &Candidates<'_>,
    ) -> Result<Vec<Doubt>, HistoryError> {
        let base = &chosen.backup.manifest;
        let own = match &chosen.replay {
            Some(replay) => from.catalog.timeline(replay.timeline),
            None => from.catalog.timelines.iter().find(|timeline| {
                timeline.bases(from.listing).iter().any(|other| other.id() == base.id)
            }),
        };
        let mut doubts = match point {
            // The warning about the loss explains why later timelines are not used.
            RestorePoint::Latest if from.losses.find_certain().is_some() => Vec::new(),
            RestorePoint::Latest => self.compare_ends(chosen, own, from).await?,
            RestorePoint::Past(HistoryPoint::Time(time)) => {
                if from.ranked.iter().all(|seen| seen.after.is_none()) {
                    self.compare_ends(chosen, own, from).await?
                } else {
                    compare_at_time(*time, own, from)
                }
            }
            RestorePoint::Past(HistoryPoint::Revision(wanted)) => {
                compare_at_revision(*wanted, chosen, own, from)
            }
            RestorePoint::Past(past) => {
                let last = from.stretches.last().map(|last| last.timeline.start.id);
                // A revision that only one timeline has names that timeline.
                let up_to = past.search_key().map_or(Revision::MAX, |search| search.up_to());
                let mut with_it = from.stretches.iter().filter(|it| it.revisions.reaches(up_to));
                let is_own = |id| own.is_some_and(|own| own.start.id == id);
                let is_named = with_it.clone().next().is_some()
                    && with_it.all(|stretch| is_own(stretch.timeline.start.id));
                let doubt = match last.filter(|last| own.is_some() && !is_own(*last)) {
                    _ if is_named => from.describe_later_past(up_to, &chosen.backup, own),
                    Some(last) => Some(format!(
                        "the cluster was last on timeline {}, not on this one",
                        last.number
                    )),
                    None => own.and_then(|own| describe_unsearched(past, own, from)),
                };
                Vec::from_iter(doubt)
            }
            _ => Vec::new(),
        };
        if let Some(own) = own.filter(|_| chosen.replays_changes())
            && self.check_base(own, base).await? == BaseFit::Contradicted
        {
            doubts.push(format!(
                "it had already passed revision {} when its base {} was taken; either the clocks differ, or that backup is of a copy of the cluster",
                base.etcd.revision, base.id
            ));
        }
        if let Some(own) = own.filter(|_| !matches!(point, RestorePoint::Backup(_)))
            && self.is_ahead(own, base).await?
        {
            // A replay compares its base with history, but nothing checks a backup on its own.
            if matches!(point, RestorePoint::Latest | RestorePoint::Past(HistoryPoint::Time(_)))
                && !chosen.replays_changes()
            {
                return Err(HistoryError::AheadOfHistory(base.id));
            }
            doubts.push(format!(
                "the captured cluster had not yet reached revision {} when backup {} was taken; either the clocks differ, or that backup is of a copy of the cluster",
                base.etcd.revision, base.id
            ));
        }
        let taken = match own.filter(|_| chosen.replay.is_some()) {
            Some(own) => format!("timeline {}", own.start.id.number),
            None => format!("backup {}", base.id),
        };
        // A point that names its backup or its mark cannot have meant another timeline.
        let is_open = matches!(point, RestorePoint::Latest | RestorePoint::Past(_));
        let severity = if is_open { Severity::Loss } else { Severity::Warning };
        let describe = |doubt| Doubt { severity, text: format!("this is {taken}, but {doubt}") };
        Ok(doubts.into_iter().map(describe).collect())
    }

    /// Compares the end of the chosen timeline with the ends of the others.
    async fn compare_ends(
        &self,
        chosen: &ChosenPoint,
        own: Option<&TimelineHistory>,
        from: &Candidates<'_>,
    ) -> Result<Vec<String>, HistoryError> {
        let base = &chosen.backup.manifest;
        let until = chosen.replay.as_ref().map_or(base.started, |replay| replay.until);
        let (mut doubts, ends) = (Vec::new(), from.list_ends_besides(own));
        let is_own = |stretch: &&Stretch<'_>| {
            own.is_some_and(|own| own.start.id == stretch.timeline.start.id)
        };
        let first = from.stretches.iter().find(is_own).map_or(base, |it| &it.bases[0].manifest);
        for (at, other) in ends.iter().enumerate() {
            if from.listing.began_anew_after(other.timeline.last_live())
                || from.listing.is_rolled_back(&other.last_base().manifest) && other.until() < until
            {
                continue;
            }
            let (id, end) = (other.timeline.start.id, describe_end(other));
            let keys = other.last_base().manifest.etcd.live_keys;
            let has_more = other.revisions.last > chosen.revision()
                // An emptied cluster may have passed the revision of the one before it.
                || at + 1 == ends.len()
                    && own.is_none_or(|own| own.start.id > id)
                    && (base.etcd.live_keys < keys / 2
                        || first.etcd.revision < other.revisions.last
                            && first.etcd.live_keys <= keys / 2);
            if let Some(own) = own
                && !is_idle_image(other.timeline)
                && self.were_both_live(own, other.timeline).await?
            {
                doubts.push(format!("timeline {} was live at the same time, and {end}", id.number));
            } else if other.until() > until || has_more && !is_surely_abandoned(other, chosen) {
                doubts.push(format!("timeline {} {end}", id.number));
            }
        }
        let stray = own.and_then(|own| from.find_stray_backup(own, Timestamp::MAX));
        let is_named = |stray: &ListedBackup| ends.iter().any(|other| other.has_base(stray.id()));
        let stray = stray.filter(|stray| stray.manifest.started > until && !is_named(stray));
        doubts.extend(stray.map(describe_stray));
        Ok(doubts)
    }

    /// Returns true if one timeline was still being recorded when the other one ended.
    async fn were_both_live(
        &self,
        own: &TimelineHistory,
        other: &TimelineHistory,
    ) -> Result<bool, HistoryError> {
        let (ended, lasted) =
            if own.last_live() < other.last_live() { (own, other) } else { (other, own) };
        Ok(lasted.last_live().duration_since(ended.last_live()) < OVERLAP_MATTERS
            && self.find_presence(lasted, ended.last_live()).await?.is_live)
    }
}

/// Whether the timeline started with older data and has recorded no write.
fn is_idle_image(timeline: &TimelineHistory) -> bool {
    timeline.start.relation == Some(Relation::RolledBack)
        && timeline.segments.iter().all(|segment| segment.name.revisions.is_empty())
}

fn compare_at_time(
    time: Timestamp,
    own: Option<&TimelineHistory>,
    from: &Candidates<'_>,
) -> Vec<String> {
    let seen = own.and_then(|own| from.presence_of(own));
    let is_live = seen.is_some_and(|seen| seen.is_live);
    let next = from.ranked.iter().filter_map(|other| other.after).min();
    let mut doubts = Vec::new();
    for (at, other) in from.ranked.iter().enumerate() {
        let id = other.timeline.start.id;
        if own.is_some_and(|own| own.start.id == id) {
            continue;
        }
        let nearest = |time| describe_nearest(other.timeline, time, from.stretches);
        let doubt = match (other.before, other.after) {
            (Some(before), Some(_)) if other.is_live => {
                format!("was also live at that time{}", nearest(before))
            }
            (Some(before), Some(after)) => format!(
                "was live until {before:.0} and again from {after:.0}, as after a rollback or a prune; time:{after} restores it as of then"
            ),
            (None, Some(after)) if own.is_some() && !is_live && next == Some(after) => format!(
                "may already have been live: it was first seen at {after:.0}{}",
                nearest(after)
            ),
            (Some(before), None) if at + 1 == from.ranked.len() => {
                format!("was live until {before:.0}{}", nearest(before))
            }
            _ => continue,
        };
        doubts.push(format!("timeline {} {doubt}", id.number));
    }
    let stray = own.and_then(|own| from.find_stray_backup(own, time));
    let before = seen.and_then(|seen| seen.before);
    doubts.extend(stray.filter(|stray| Some(stray.manifest.started) > before).map(describe_stray));
    if doubts.is_empty() {
        let uncaptured = own.and_then(|own| from.find_other_cluster_around(own, time));
        doubts.extend(uncaptured.map(|backup| {
            format!(
                "another cluster was backed up both before and after that time, so one of the two \
                 may be a copy; its first backup after that time is {}",
                backup.id()
            )
        }));
    }
    doubts
}

fn compare_at_revision(
    wanted: Revision,
    chosen: &ChosenPoint,
    own: Option<&TimelineHistory>,
    from: &Candidates<'_>,
) -> Vec<String> {
    let later_past = || from.describe_later_past(wanted, &chosen.backup, own);
    let Some(own) = own else { return Vec::from_iter(later_past()) };
    let mut doubts = Vec::new();
    for other in from.stretches {
        let id = other.timeline.start.id;
        if id == own.start.id {
            if other.standing == Standing::Abandoned && other.revisions.reaches(chosen.revision()) {
                doubts.push("the cluster was later rolled back to an earlier timeline".to_owned());
            }
        } else if other.revisions.reaches(wanted) {
            let point = RestorePoint::Fixed(other.base_for(wanted).id(), wanted);
            doubts.push(format!(
                "timeline {} also has revision {wanted}; that is the point {point}",
                id.number
            ));
        } else if id < own.start.id
            && other.revisions.last > chosen.revision()
            && !is_surely_abandoned(other, chosen)
        {
            doubts.push(format!("timeline {} {}", id.number, describe_end(other)));
        }
    }
    if doubts.is_empty() {
        doubts.extend(later_past());
    }
    doubts
}

/// Describes changes after the end of the timeline, which a search for a key has not seen.
fn describe_unsearched(
    point: &HistoryPoint,
    own: &TimelineHistory,
    from: &Candidates<'_>,
) -> Option<String> {
    let last = from.stretches.iter().rfind(|it| it.timeline.start.id == own.start.id)?;
    let end = last.revisions.last;
    let stray = from.find_stray_backup(own, Timestamp::MAX);
    if let Some(stray) = stray.filter(|stray| stray.manifest.started > last.until()) {
        return Some(describe_stray(stray));
    }
    let reached = match point {
        HistoryPoint::BeforeChange { revision, .. } => *revision,
        // A backup with a wrong clock is no base, but its revision still counts.
        _ => {
            let backups = from.listing.backups.iter();
            let same_cluster = backups.filter(|other| other.timeline == last.last_base().timeline);
            let highest = same_cluster.map(|backup| backup.manifest.etcd.revision).max();
            highest.max(own.bases(from.listing).last().map(|base| base.manifest.etcd.revision))?
        }
    };
    (reached > end).then(|| {
        format!(
            "its history ends at revision {end}, so the key may have changed again by revision {reached}"
        )
    })
}

/// Under one cluster id and without a revision bump, a second restore looks like a rollback.
fn is_surely_abandoned(other: &Stretch<'_>, chosen: &ChosenPoint) -> bool {
    let cluster_id = chosen.backup.manifest.etcd.cluster_id.as_ref();
    other.standing == Standing::Abandoned
        && (other.revisions.after > chosen.revision()
            || cluster_id != Some(&other.timeline.start.cluster_id))
}

fn describe_end(stretch: &Stretch<'_>) -> String {
    let end = DatedRevision { revision: stretch.revisions.last, time: stretch.until() };
    let point = RestorePoint::Fixed(stretch.last_base().id(), end.revision);
    format!("goes up to {end}; that is the point {point}")
}

/// Names the last point of the timeline that segment names place before that time, or its first.
fn describe_nearest(
    timeline: &TimelineHistory,
    time: Timestamp,
    stretches: &[Stretch<'_>],
) -> String {
    let ended = timeline.segments.iter().filter(|segment| segment.name.until <= time);
    let revision = ended.map(|segment| segment.name.revisions.last).max().unwrap_or_default();
    let mut own = stretches.iter().filter(|it| it.timeline.start.id == timeline.start.id);
    let stretch = own.clone().rfind(|it| it.revisions.after <= revision).or_else(|| own.next());
    stretch.map_or_else(String::new, |stretch| {
        let revision = revision.clamp(stretch.revisions.after, stretch.revisions.last);
        let point = RestorePoint::Fixed(stretch.base_for(revision).id(), revision);
        format!("; a nearby point on it is {point}")
    })
}

fn describe_stray(backup: &ListedBackup) -> String {
    format!(
        "backup {} of {:.0} has revision {} and does not belong to it",
        backup.id(),
        backup.manifest.started,
        backup.manifest.etcd.revision
    )
}
