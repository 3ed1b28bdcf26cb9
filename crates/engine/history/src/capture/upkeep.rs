//! Looks after the repository beside a recording: makes a base where one is needed, fills holes, and merges segments.
//!
//! What is needed is read from the repository each time, so a backup that a schedule has made meanwhile counts, and so does
//! damage that a verification has found.

use super::{
    Backoff, CaptureActivity, CaptureEvent,
    pace::Pace,
    recording::{Recording, RecordingEnd},
};
use crate::{HistoryAccess, HistoryError, base::store_base};
use advice::{Explain, FailureKind};
use backup::Source;
use futures::{FutureExt, future::select};
use jiff::Timestamp;
use repository::{
    BackupId, RepositoryError,
    authentication::Authenticity,
    history::{
        HistoryCatalog, HistoryStatus, HistorySurvey, HistorySurveyor, RevisionRange, SegmentName,
        SurveyDetail, TimelineHistory, TimelineStart,
    },
    listing::{ListedBackup, Listing},
};
use std::{collections::BTreeSet, pin::pin, time::Duration};

use tokio::{
    sync::SemaphorePermit,
    time::{Instant, timeout},
};
use units::Revision;

/// The interval for a directory, and the longest pause while a base is needed.
pub(super) const SURVEY_EVERY: Duration = Duration::from_mins(1);

/// A bucket bills for requests. Segments are not merged more often than this anyway.
pub(super) const BUCKET_SURVEY_EVERY: Duration = Duration::from_mins(5);

/// How long it is remembered whether segments can be deleted, and so whether to merge them.
const MERGE_DECISION_LASTS: Duration = Duration::from_hours(1);

/// Why a new base is needed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum BaseNeed {
    First,
    Broken,
    Auth,
    Token,
    Cluster,
    Keys,
    Tags,
    HistoryTags,
    Resumed,
    Foreign,
    Age,
}

impl BaseNeed {
    fn describe(self) -> &'static str {
        match self {
            Self::First => "the timeline had no base backup",
            Self::Broken => "history has a gap or damage since the previous base",
            Self::Auth => "only a snapshot captures the new users and roles",
            Self::Token => "the server token has changed",
            Self::Cluster => "the members or the etcd version have changed",
            Self::Keys => "the previous base is encrypted to different recipients",
            Self::Tags => "the previous base is not authenticated",
            Self::HistoryTags => "the history since the previous base cannot be authenticated",
            Self::Resumed => {
                "the cluster returned to this timeline after a backup of another timeline"
            }
            Self::Foreign => "the last backup is of a copy of the cluster",
            Self::Age => "the previous base was too old",
        }
    }
}

/// What the upkeep remembers between surveys.
#[derive(Default)]
struct UpkeepState<'j> {
    /// Whether to merge, and when that was decided.
    merging: Option<(bool, Instant)>,
    tried_gaps: BTreeSet<RevisionRange>,
    has_made_base: bool,
    /// The segments that were last found to be of one cluster.
    compared: Vec<SegmentName>,
    /// The last backup that history does not contradict.
    confirmed: Option<BackupId>,
    /// A backup slot that was awaited. It is valid for the next round only.
    slot: Option<SemaphorePermit<'j>>,
}

/// When the next round starts.
enum NextRound {
    Regular,
    /// When a new segment reaches this revision, or at the regular time. Until then, a listing does
    /// not show the newest base as restorable.
    AfterSegment(Revision),
    /// At once, to report a new base.
    Now,
    /// After a short pause, because something has failed or a base is needed.
    Soon,
    /// When a backup slot is free, or at the regular time. Either way, the work is decided again.
    WithSlot,
    /// When the caller's backup, which can serve as the base, has ended, or at the regular time.
    AfterBackup,
    /// At once, with a full listing, because old history has changed.
    AfterFill,
}

impl<'c> Recording<'c> {
    /// Returns when the recording has ended, and a backup that was under way has cleaned up.
    pub(super) async fn keep_up(&self) -> Option<()> {
        let (mut surveyor, mut state) = (HistorySurveyor::default(), UpkeepState::default());
        let mut pause = Backoff::up_to(SURVEY_EVERY);
        // The place in the queue for a backup slot, which is kept for as long as one is needed.
        let mut queued = None;
        loop {
            let mut stored = self.capture.last_stored.subscribe();
            // Boxed, so that an idle capture does not hold the memory of a backup's future.
            let next = Box::pin(self.run_round(&mut surveyor, &mut state)).await?;
            if !matches!(next, NextRound::WithSlot) {
                queued = None;
                (self.capture.tell)(CaptureEvent::Queued(false));
            }
            match next {
                NextRound::Now => {}
                NextRound::Soon => self.unless_ended(pause.wait()).await?,
                NextRound::WithSlot => {
                    let slots = self.capture.job.backup_slots.as_ref()?;
                    let turn = queued.get_or_insert_with(|| Box::pin(slots.acquire()));
                    if let Some(slot) = self.unless_ended(self.until_next_survey(turn)).await? {
                        (state.slot, queued) = (slot.ok(), None);
                    }
                }
                NextRound::AfterBackup => {
                    let mut pending = self.capture.job.is_backup_pending.subscribe();
                    let ended = pending.wait_for(|is_pending| !is_pending).map(drop);
                    self.unless_ended(self.until_next_survey(ended)).await?;
                }
                NextRound::AfterFill => surveyor = HistorySurveyor::default(),
                NextRound::AfterSegment(base) => {
                    let reached = async {
                        let _ = stored.changed().await;
                        let _ = stored
                            .wait_for(|last| last.is_some_and(|it| it.revisions.last >= base))
                            .await;
                    };
                    pause = Backoff::up_to(SURVEY_EVERY);
                    self.wait_for_regular_round(reached).await?;
                }
                NextRound::Regular => {
                    pause = Backoff::up_to(SURVEY_EVERY);
                    self.wait_for_regular_round(std::future::pending()).await?;
                }
            }
        }
    }

    /// Returns early if a base is needed, or when `early` is ready.
    async fn wait_for_regular_round(&self, early: impl Future<Output = ()>) -> Option<()> {
        let (early, needed) = (pin!(early), pin!(self.base_needed.notified()));
        let woken = self.until_next_survey(select(needed, early));
        self.unless_ended(woken).await.map(drop)
    }

    /// Returns `None` if a survey is due or needed before `awaited` is ready.
    async fn until_next_survey<T>(&self, awaited: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            done = timeout(self.time_to_next_survey(), awaited) => done.ok(),
            () = self.capture.survey_needed.notified() => None,
        }
    }

    fn is_backup_pending(&self) -> bool {
        *self.capture.job.is_backup_pending.borrow()
    }

    fn time_to_next_survey(&self) -> Duration {
        let job = self.capture.job;
        let period = match job.target.store.is_directory() {
            true => Pace::current().stretch(SURVEY_EVERY).min(BUCKET_SURVEY_EVERY),
            false => (job.options.base_every / 12).clamp(SURVEY_EVERY, BUCKET_SURVEY_EVERY),
        };
        let clock = Timestamp::now().as_duration().unsigned_abs() + job.offset_within(period);
        period.saturating_sub(Duration::from_secs(clock.as_secs() % period.as_secs()))
    }

    async fn run_round(
        &self,
        surveyor: &mut HistorySurveyor,
        state: &mut UpkeepState<'c>,
    ) -> Option<NextRound> {
        let (capture, mut slot) = (self.capture, state.slot.take());
        // A backup that completes during the survey may be missing from it.
        let was_backup_pending = self.is_backup_pending();
        let surveyed = self.unless_ended(self.survey_repository(surveyor, state)).await?;
        let Some((access, survey)) = capture.report(CaptureActivity::List, surveyed) else {
            return Some(NextRound::Soon);
        };
        let current = survey.catalog.timeline_of_cluster(&self.cluster_id.to_string());
        let Some(timeline) = current.filter(|timeline| timeline.start.id == self.timeline) else {
            self.end(current.map_or(RecordingEnd::Interrupted, |_| RecordingEnd::Superseded));
            return None;
        };
        capture.reclaim_orphans(&survey.catalog).await;
        let checking = self.check_writers(&access, &survey.catalog, timeline, &mut state.compared);
        let checked = self.unless_ended(Box::pin(checking)).await?;
        if capture.report(CaptureActivity::List, checked) == Some(true) {
            self.end(RecordingEnd::Interrupted);
            return None;
        }
        let stored = (timeline, survey.listing);
        let noting = self.note_machine(&access, &survey.catalog, stored);
        capture.report(CaptureActivity::List, self.unless_ended(Box::pin(noting)).await?);
        let checking = self.follows_foreign_backup(&access, stored, &mut state.confirmed);
        let foreign = self.unless_ended(Box::pin(checking)).await?.then_some(BaseNeed::Foreign);
        let mut need = self.find_base_need(timeline, survey.listing).or(foreign);
        if need.is_none() {
            let checking = self.resumes_untagged_history(&access, stored);
            need = self.unless_ended(Box::pin(checking)).await?.then_some(BaseNeed::HistoryTags);
        }
        if let Some(need) = need {
            if was_backup_pending || self.is_backup_pending() {
                return Some(NextRound::AfterBackup);
            }
            if !self.try_take_slot(&mut slot) {
                self.merge_if_allowed(&access, &survey.catalog, state).await?;
                return Some(NextRound::WithSlot);
            }
            let is_stored = Box::pin(self.make_base(&access, need, slot)).await?;
            // Only once, so that bases that do not meet the need are still spaced out.
            let is_first = is_stored && !std::mem::replace(&mut state.has_made_base, true);
            return Some(if is_first { NextRound::Now } else { NextRound::Soon });
        }
        let mut gaps = timeline.list_gaps();
        gaps.retain(|gap| gap.last != Revision::MAX && !state.tried_gaps.contains(gap));
        if capture.job.options.member.is_some() && !gaps.is_empty() {
            if !self.try_take_slot(&mut slot) {
                self.merge_if_allowed(&access, &survey.catalog, state).await?;
                return Some(NextRound::WithSlot);
            }
            // Each hole is tried once: a log does not grow at its beginning.
            let Err(error) = self.unless_ended(Box::pin(self.fill_holes(&access, &gaps))).await?
            else {
                state.tried_gaps.extend(gaps);
                return Some(NextRound::AfterFill);
            };
            capture.report(CaptureActivity::List, Err::<(), _>(error));
            return Some(NextRound::Soon);
        }
        drop(slot);
        self.merge_if_allowed(&access, &survey.catalog, state).await?;
        let base = timeline.bases(survey.listing).pop().map(|base| base.manifest.etcd.revision);
        let listed = timeline.last_segment().map(|last| last.revisions.last);
        Some(base.filter(|_| base > listed).map_or(NextRound::Regular, NextRound::AfterSegment))
    }

    async fn merge_if_allowed(
        &self,
        access: &HistoryAccess,
        catalog: &HistoryCatalog,
        state: &mut UpkeepState<'c>,
    ) -> Option<()> {
        if state.merging.is_some_and(|(is_merging, _)| is_merging) {
            let merged = self.unless_ended(self.merge_all(access, catalog)).await?;
            // A host that may not delete leaves the merging to an admin host.
            let is_denied = matches!(
                &merged,
                Err(HistoryError::Repository(RepositoryError::Store(error))) if error.is_denied()
            );
            if is_denied || self.capture.report(CaptureActivity::Merge, merged).is_none() {
                state.merging = Some((false, Instant::now()));
            }
        }
        Some(())
    }

    /// Returns false if the limit of concurrent backups is reached.
    fn try_take_slot(&self, slot: &mut Option<SemaphorePermit<'c>>) -> bool {
        let Some(slots) = &self.capture.job.backup_slots else { return true };
        *slot = slot.take().or_else(|| slots.try_acquire().ok());
        let may_start = slot.is_some() || slots.is_closed();
        (self.capture.tell)(CaptureEvent::Queued(!may_start));
        may_start
    }

    async fn survey_repository<'s>(
        &self,
        surveyor: &'s mut HistorySurveyor,
        state: &mut UpkeepState<'c>,
    ) -> Result<(HistoryAccess, HistorySurvey<'s>), HistoryError> {
        let (capture, now) = (self.capture, Timestamp::now());
        let access = capture.open_history().await?;
        let HistoryAccess { repository, cluster, .. } = &access;
        if capture.find_replaced_id(repository).is_some() {
            self.end(RecordingEnd::Interrupted);
            return std::future::pending().await;
        }
        capture.guard_once(repository).await?;
        if state.merging.is_none_or(|(_, decided)| decided.elapsed() >= MERGE_DECISION_LASTS) {
            let latest = *capture.last_stored.borrow();
            let can_delete = repository.can_delete_segments(cluster, latest).await?;
            state.merging = can_delete.map(|can_delete| (can_delete, Instant::now()));
        }
        match state.merging {
            Some((false, _)) => capture.copies.clear(),
            _ => capture.copies.trim(now),
        }
        let detail = match state.merging {
            Some((true, _)) => SurveyDetail::Names,
            _ => SurveyDetail::Summary(Some(self.timeline)),
        };
        let mut survey = surveyor.survey(repository, cluster, detail, now).await?;
        // Encryption may have been turned on since the capture started.
        if survey.listing.backups.iter().any(|backup| backup.manifest.encryption.is_some()) {
            capture.guard(repository).await?;
        }
        if survey.has_listed_pins || !survey.catalog.undescribed.is_empty() {
            let recreated = self.recreate_metadata(&access, &survey.catalog).await;
            if capture.report(CaptureActivity::Recreate, recreated).is_some()
                && survey.catalog.undescribed.contains(&self.timeline)
            {
                survey.catalog = repository.history(cluster).await?;
                survey.status = HistoryStatus::new(&survey.catalog, survey.listing);
            }
        }
        // A directory that is unmounted during the survey is listed as empty. That must not end the
        // recording, which can go on in the spool, while a new one needs the repository.
        let current = survey.catalog.timeline_of_cluster(&self.cluster_id.to_string());
        if current.is_none_or(|timeline| timeline.start.id != self.timeline) {
            capture.open_history().await?;
        }
        (capture.tell)(CaptureEvent::Surveyed(Box::new(survey.status.clone())));
        Ok((access, survey))
    }

    /// Recreates what a lifecycle rule has deleted. The recording knows its own timeline's cluster
    /// even if no backup is left to show it.
    async fn recreate_metadata(
        &self,
        HistoryAccess { repository, cluster, .. }: &HistoryAccess,
        catalog: &HistoryCatalog,
    ) -> Result<(), HistoryError> {
        if catalog.undescribed.contains(&self.timeline)
            && catalog.list_reconstructed().all(|start| start.id != self.timeline)
            && *self.is_joined.borrow()
        {
            let start = TimelineStart::reconstructed(self.timeline, self.cluster_id.to_string());
            repository.begin_timeline(cluster, &start).await?;
        }
        Ok(repository.recreate_history_metadata(cluster, catalog).await?)
    }

    fn find_base_need(&self, timeline: &TimelineHistory, listing: &Listing) -> Option<BaseNeed> {
        let Some(base) = timeline.bases(listing).pop().map(|base| &base.manifest) else {
            return Some(BaseNeed::First);
        };
        let is_unchecked = |backup: &ListedBackup| backup.authenticity == Authenticity::Unchecked;
        let unbroken_since = timeline.runs().last().map_or(Revision::UNSET, |run| run.after);
        let age =
            Duration::try_from(Timestamp::now().duration_since(base.started)).unwrap_or_default();
        if base.etcd.revision < unbroken_since.max(self.hole_end.get()) {
            Some(BaseNeed::Broken)
        } else if base.started < self.auth_changed.get() {
            Some(BaseNeed::Auth)
        } else if base.etcd.revision < self.token_changed.get() {
            Some(BaseNeed::Token)
        } else if self.capture.cluster.borrow().is_outdated(base) {
            Some(BaseNeed::Cluster)
        } else if base.started < self.began
            && BTreeSet::from_iter(base.expected_db().recipients)
                != BTreeSet::from_iter(self.capture.job.target.encoding.recipients.keys())
        {
            Some(BaseNeed::Keys)
        } else if !listing.requires_tags && !listing.list_all().any(is_unchecked) {
            // There is a key, and the first backup with it adopts the earlier data.
            Some(BaseNeed::Tags)
        } else if listing.between(Some(base.started), Some(self.began)).any(|other| {
            other
                .manifest
                .etcd
                .cluster_id
                .as_ref()
                .is_some_and(|id| *id != timeline.start.cluster_id)
        }) {
            Some(BaseNeed::Resumed)
        } else {
            (age > self.capture.job.options.base_every && base.etcd.revision < self.last_revision())
                .then_some(BaseNeed::Age)
        }
    }

    /// Whether the history that the recording continues is not authenticated. A restore could not
    /// get past it. Without a private key, any history of another process may be.
    async fn resumes_untagged_history(
        &self,
        access: &HistoryAccess,
        (timeline, listing): (&TimelineHistory, &Listing),
    ) -> bool {
        let (job, is_checked) = (self.capture.job, &self.capture.is_history_authenticated);
        let Some(base) = timeline.bases(listing).pop() else { return false };
        // Later revisions are still in this capture's spool.
        let listed = timeline.last_segment().map_or(Revision::UNSET, |last| last.revisions.last);
        let (after, last) = (base.manifest.etcd.revision, self.resumed_after.min(listed));
        if listing.requires_tags && !is_checked.get() && after < last {
            if job.target.encoding.is_encrypted() && job.identities.is_empty() {
                return true;
            }
            match access.authenticate(self.timeline, RevisionRange { after, last }).await {
                Err(HistoryError::Unauthenticated { .. }) => return true,
                Err(error) if error.kind() == FailureKind::StoreUnreachable => return false,
                // A verification reports damage, and `status` reports other keys.
                Ok(()) | Err(_) => {}
            }
        }
        is_checked.set(true);
        false
    }

    /// Returns whether a base was stored.
    async fn make_base(
        &self,
        access: &HistoryAccess,
        need: BaseNeed,
        slot: Option<SemaphorePermit<'c>>,
    ) -> Option<bool> {
        let (capture, job) = (self.capture, self.capture.job);
        let can_read = !job.target.encoding.is_encrypted() || !job.identities.is_empty();
        let replayed = match need == BaseNeed::Age && can_read {
            true => capture
                .report(
                    CaptureActivity::OfflineBase,
                    self.unless_ended(access.replay_next_base()).await?,
                )
                .flatten(),
            false => None,
        };
        let source = replayed.unwrap_or_else(|| Source::Live {
            connector: job.connector.clone(),
            endpoints: job.endpoints.clone(),
        });
        let backup = job.base_job(source, &access.repository);
        let stored = store_base(backup, slot, self.wait_for_end()).await;
        // Another writer's backup may be the base that is needed, which the next survey shows.
        if stored.as_ref().is_err_and(|error| {
            matches!(error.kind(), FailureKind::Lease | FailureKind::Interrupted)
        }) {
            return Some(false);
        }
        let Some(manifest) = capture.report(CaptureActivity::Base, stored) else {
            return Some(false);
        };
        if need == BaseNeed::First && self.timeline.number > 1 {
            // Only history may show that the previous timeline ended with a loss. A prune repeats this.
            let holding = access.repository.hold_losses(&access.cluster, Timestamp::now());
            let _ = self.unless_ended(Box::pin(holding)).await;
        }
        (capture.tell)(CaptureEvent::BaseMade {
            manifest: Box::new(manifest),
            reason: need.describe(),
        });
        Some(true)
    }

    /// Fails only if the repository cannot be listed. A gap that cannot be filled is reported.
    async fn fill_holes(
        &self,
        access: &HistoryAccess,
        gaps: &[RevisionRange],
    ) -> Result<(), HistoryError> {
        let (capture, job) = (self.capture, self.capture.job);
        // A survey may lack the names of the segments.
        let (catalog, listing) = access.list().await?;
        let found = catalog.timeline(self.timeline).zip(job.options.member.as_ref());
        let Some((timeline, member)) = found else { return Ok(()) };
        for gap in timeline.list_gaps().into_iter().filter(|gap| gaps.contains(gap)) {
            let filled = access
                .fill_gap(timeline, &listing, gap, member.clone(), &job.target.encoding)
                .await;
            if let Some(revisions) = capture
                .report(CaptureActivity::Fill, filled)
                .filter(|revisions| !revisions.is_empty())
            {
                (capture.tell)(CaptureEvent::Filled(revisions));
            }
        }
        Ok(())
    }

    async fn merge_all(
        &self,
        HistoryAccess { repository, cluster, .. }: &HistoryAccess,
        catalog: &HistoryCatalog,
    ) -> Result<(), HistoryError> {
        for timeline in &catalog.timelines {
            let find_copy = async |name| self.capture.copies.take(name).await;
            repository.merge_segments(cluster, timeline, Timestamp::now(), find_copy).await?;
        }
        self.capture.copies.trim(Timestamp::now());
        Ok(())
    }
}
