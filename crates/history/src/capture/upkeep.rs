//! Looks after the repository beside a recording: makes a base where one is needed, fills holes, and merges segments.
//!
//! What is needed is read from the repository each time, so a backup that a schedule has made meanwhile counts, and so does
//! damage that a verification has found.

use super::{
    Backoff, CaptureActivity, CaptureEvent,
    recording::{Recording, RecordingEnd},
};
use crate::{HistoryAccess, HistoryError, base::store_base};
use advice::{Explain, FailureKind};
use backup::{Job, Source};
use jiff::Timestamp;
use repository::{
    history::{HistoryCatalog, HistoryStatus, RevisionRange, TimelineHistory, TimelineStart},
    listing::Listing,
};
use std::{collections::BTreeSet, sync::atomic::Ordering, time::Duration};
use stores::ObjectLock;
use tokio::time::{Instant, timeout};
use units::Revision;

const SURVEY_EVERY: Duration = Duration::from_mins(1);

/// After a merge has failed, as it does without the right to delete, none is tried for so long.
const MERGE_PAUSE: Duration = Duration::from_hours(1);

/// Why a new base is needed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum BaseNeed {
    First,
    Broken,
    Auth,
    Cluster,
    Keys,
    Resumed,
    Age,
}

impl BaseNeed {
    fn describe(self) -> &'static str {
        match self {
            Self::First => "the timeline had no base backup",
            Self::Broken => "history has a gap or damage since the previous base",
            Self::Auth => "only a snapshot captures the new users and roles",
            Self::Cluster => "the members or the etcd version have changed",
            Self::Keys => "the previous base is encrypted to different recipients",
            Self::Resumed => {
                "the cluster returned to this timeline after a backup of another timeline"
            }
            Self::Age => "the previous base was too old",
        }
    }
}

struct RepositorySurvey {
    access: HistoryAccess,
    catalog: HistoryCatalog,
    listing: Listing,
}

impl Recording<'_> {
    /// Returns when the recording has ended, and a backup that was under way has cleaned up.
    pub(super) async fn keep_up(&self) -> Option<()> {
        let (mut known, mut pause) = (None, Backoff::up_to(SURVEY_EVERY));
        let (mut tried_gaps, mut next_merge) = (BTreeSet::new(), Instant::now());
        let is_backup_pending = || self.capture.job.is_backup_pending.load(Ordering::Acquire);
        loop {
            // A backup that completes during the survey may be missing from it.
            let was_backup_pending = is_backup_pending();
            let surveyed = self.unless_ended(self.survey_repository(known.take())).await?;
            let Some(survey) = self.capture.report(CaptureActivity::List, surveyed) else {
                self.unless_ended(pause.wait()).await?;
                continue;
            };
            let current = survey.catalog.timeline_of_cluster(&self.cluster_id.to_string());
            let Some(timeline) = current.filter(|timeline| timeline.start.id == self.timeline)
            else {
                self.end(RecordingEnd::Interrupted);
                return None;
            };
            if let Some(need) = self.find_base_need(timeline, &survey.listing) {
                if !was_backup_pending && !is_backup_pending() {
                    self.make_base(&survey.access, need).await?;
                }
                self.unless_ended(pause.wait()).await?;
            } else {
                pause = Backoff::up_to(SURVEY_EVERY);
                self.unless_ended(self.fill_holes(&survey, timeline, &mut tried_gaps)).await?;
                if Instant::now() >= next_merge
                    && self
                        .capture
                        .report(
                            CaptureActivity::Merge,
                            self.unless_ended(merge_all(&survey)).await?,
                        )
                        .is_none()
                {
                    next_merge = Instant::now() + MERGE_PAUSE;
                }
                let _ =
                    self.unless_ended(timeout(SURVEY_EVERY, self.base_needed.notified())).await?;
            }
            known = Some(survey.listing);
        }
    }

    async fn survey_repository(
        &self,
        known: Option<Listing>,
    ) -> Result<RepositorySurvey, HistoryError> {
        let access = self.capture.open_history().await?;
        let mut catalog = access.repository.history(&access.cluster).await?;
        let recreated = self.recreate_metadata(&access, &catalog).await;
        if self.capture.report(CaptureActivity::Recreate, recreated).is_some()
            && catalog.undescribed.contains(&self.timeline)
        {
            catalog = access.repository.history(&access.cluster).await?;
        }
        let listing = match known {
            Some(known) => access.repository.backups_again(known).await?,
            None => access.repository.backups(&access.cluster).await?,
        };
        (self.capture.tell)(CaptureEvent::Surveyed(Box::new(HistoryStatus::new(
            &catalog, &listing,
        ))));
        Ok(RepositorySurvey { access, catalog, listing })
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
        let unbroken_since = timeline.runs().last().map_or(Revision::UNSET, |run| run.after);
        let age =
            Duration::try_from(Timestamp::now().duration_since(base.started)).unwrap_or_default();
        if base.etcd.revision < unbroken_since.max(self.hole_end.get()) {
            Some(BaseNeed::Broken)
        } else if base.started < self.auth_changed.get() {
            Some(BaseNeed::Auth)
        } else if self.capture.cluster.borrow().is_outdated(base) {
            Some(BaseNeed::Cluster)
        } else if base.started < self.began
            && BTreeSet::from_iter(base.expected_db().recipients)
                != BTreeSet::from_iter(self.capture.job.target.encoding.recipients.keys())
        {
            Some(BaseNeed::Keys)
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

    async fn make_base(&self, access: &HistoryAccess, need: BaseNeed) -> Option<()> {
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
        let mut options = job.backup_options.clone();
        options
            .known_repositories
            .insert(job.target.name.clone(), access.repository.id().to_owned());
        let backup = Job {
            cluster: job.cluster.clone(),
            source,
            targets: vec![job.target.clone()],
            options,
        };
        let stored = store_base(backup, self.wait_for_end()).await;
        // Another writer's backup may be the base that is needed, which the next survey shows.
        if stored.as_ref().is_err_and(|error| {
            matches!(error.kind(), FailureKind::Lease | FailureKind::Interrupted)
        }) {
            return Some(());
        }
        if let Some(manifest) = capture.report(CaptureActivity::Base, stored) {
            (capture.tell)(CaptureEvent::BaseMade {
                manifest: Box::new(manifest),
                reason: need.describe(),
            });
        }
        Some(())
    }

    /// Each hole is tried once: a log does not grow at its beginning.
    async fn fill_holes(
        &self,
        survey: &RepositorySurvey,
        timeline: &TimelineHistory,
        tried: &mut BTreeSet<RevisionRange>,
    ) {
        let (capture, job) = (self.capture, self.capture.job);
        let Some(member) = &job.options.member else { return };
        for gap in timeline
            .list_gaps()
            .into_iter()
            .filter(|gap| gap.last != Revision::MAX && tried.insert(*gap))
        {
            let filled = survey
                .access
                .fill_gap(timeline, &survey.listing, gap, member.clone(), &job.target.encoding)
                .await;
            if let Some(revisions) = capture
                .report(CaptureActivity::Fill, filled)
                .filter(|revisions| !revisions.is_empty())
            {
                (capture.tell)(CaptureEvent::Filled(revisions));
            }
        }
    }
}

async fn merge_all(survey: &RepositorySurvey) -> Result<(), HistoryError> {
    let HistoryAccess { repository, cluster, .. } = &survey.access;
    // Where nothing can be deleted, a merge would only add copies.
    if matches!(repository.store().object_lock(None).await, Ok(ObjectLock::Locked(_))) {
        return Ok(());
    }
    for timeline in &survey.catalog.timelines {
        repository.merge_segments(cluster, timeline, Timestamp::now()).await?;
    }
    Ok(())
}
