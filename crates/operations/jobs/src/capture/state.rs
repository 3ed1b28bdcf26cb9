//! What can be restored now: the last listing of the repository, and the segments that were stored since.

use history::capture::{CaptureActivity, CaptureEvent, WATCHERS};
use jiff::Timestamp;
use repository::{
    BackupId,
    history::{DatedRevision, HistoryStatus, RevisionRange, TimelineId},
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use units::Revision;

/// The state of a capture, for metrics and statuses. A pod sends it to the operator, which may be
/// of another release.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct CaptureSummary {
    /// What the repository has, unless it could never be listed.
    pub recorded: Option<RecordedHistory>,
    /// How much waits for the store.
    pub spool_bytes: u64,
    /// The failure that currently keeps history from being recorded or restored, with its hint.
    pub error: Option<String>,
    /// Whether the capture has found its timeline, so that a new backup can serve as a base.
    pub has_started: bool,
    /// Whether this capture has stored a segment. `recorded` may be the work of another one.
    pub has_stored: bool,
    /// Whether the last upload or listing failed.
    #[serde(skip)]
    pub is_store_failing: bool,
    /// Whether the capture is waiting for a backup slot.
    #[serde(skip)]
    pub is_queued: bool,
    /// How many base backups the capture has taken.
    #[serde(skip)]
    pub bases_made: u64,
    /// The latest usable base at the last listing, whoever created it.
    #[serde(skip)]
    pub latest_base: Option<BackupId>,
    /// The last backup at that listing, which may be another cluster's.
    #[serde(skip)]
    pub last_backup: Option<BackupId>,
    /// How long changes are meant to wait at most.
    #[serde(skip)]
    pub segment_age: Duration,
    /// When the capture was first tried.
    pub since: Timestamp,
    /// Why the capture cannot begin.
    pub start_failure: Option<String>,
    /// What fails while it runs.
    pub troubles: Vec<String>,
}

/// The history of a cluster in a repository, in figures.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RecordedHistory {
    /// The earliest point that can be restored.
    pub earliest: Option<DatedRevision>,
    /// The latest point that can be restored.
    pub latest: Option<DatedRevision>,
    /// The number of the timeline that has the latest point.
    pub timeline: Option<u32>,
    /// How many ranges of revisions were never recorded.
    pub holes: u64,
    /// How many ranges of revisions were found damaged.
    pub damaged_ranges: u64,
    /// How many revisions no verification had proved at the last listing.
    pub unproved_revisions: u64,
    /// The latest verified revision at the last listing.
    pub verified_revision: Option<Revision>,
}

impl CaptureSummary {
    /// Whether the latest point that can be restored is as recent as it should be.
    pub fn is_current(&self, now: Timestamp) -> bool {
        self.recorded
            .and_then(|recorded| recorded.latest)
            .is_some_and(|latest| self.is_recent(latest.time, now))
    }

    /// Whether it is not, though the capture has had the time to catch up.
    pub fn is_behind(&self, now: Timestamp) -> bool {
        !self.is_current(now) && !self.is_recent(self.since, now)
    }

    fn is_recent(&self, time: Timestamp, now: Timestamp) -> bool {
        Duration::try_from(now.duration_since(time)).unwrap_or_default()
            <= self.segment_age + settings::HISTORY_LAG_ALLOWED
    }
}

/// The newest segments of this capture that have no gap between them.
#[derive(Clone, Copy)]
struct StoredRun {
    timeline: TimelineId,
    revisions: RevisionRange,
    until: Timestamp,
}

#[derive(Default)]
pub(super) struct CaptureState {
    segment_age: Duration,
    since: Timestamp,
    has_asked_store: bool,
    listed: Option<HistoryStatus>,
    stored: Option<StoredRun>,
    spool_bytes: u64,
    start_failure: Option<String>,
    troubles: BTreeMap<CaptureActivity, String>,
    /// The endpoints whose watch has not failed since it was opened.
    watched: BTreeSet<String>,
    has_started: bool,
    is_queued: bool,
    bases_made: u64,
}

impl CaptureState {
    pub(super) fn new(segment_age: Duration) -> Self {
        Self { segment_age, since: Timestamp::now(), ..Self::default() }
    }

    pub(super) fn record_event(&mut self, event: CaptureEvent, text: String) {
        match event {
            CaptureEvent::TimelineBegan(_) | CaptureEvent::Resumed { .. } => {
                (self.has_started, self.is_queued) = (true, false);
            }
            CaptureEvent::Watching { endpoint, .. } => {
                (self.has_started, self.start_failure) = (true, None);
                self.troubles.remove(&CaptureActivity::Watch(endpoint.to_string()));
                self.watched.insert(endpoint.to_string());
            }
            CaptureEvent::Queued(is_queued) => self.is_queued = is_queued,
            CaptureEvent::BaseMade { .. } => self.bases_made += 1,
            CaptureEvent::Spooled { spool_bytes } | CaptureEvent::SpoolFull { spool_bytes } => {
                self.spool_bytes = spool_bytes;
            }
            CaptureEvent::Stored { segment, caught_up, spool_bytes } => {
                self.spool_bytes = spool_bytes;
                self.record_segment(segment.timeline, segment.revisions, caught_up);
            }
            CaptureEvent::Surveyed(status) => self.record_survey(Some(*status)),
            CaptureEvent::Failed { activity, .. } => {
                match &activity {
                    CaptureActivity::Watch(endpoint) => _ = self.watched.remove(endpoint),
                    CaptureActivity::Resume => self.watched.clear(),
                    _ => {}
                }
                self.troubles.insert(activity, text);
            }
            CaptureEvent::Recovered(activity) => _ = self.troubles.remove(&activity),
            _ => {}
        }
    }

    fn record_segment(&mut self, timeline: TimelineId, revisions: RevisionRange, until: Timestamp) {
        let continued = self
            .stored
            .filter(|run| run.timeline == timeline && run.revisions.reaches(revisions.after));
        let after = continued.map_or(revisions.after, |run| run.revisions.after);
        self.stored =
            Some(StoredRun { timeline, revisions: RevisionRange { after, ..revisions }, until });
    }

    /// A listing that has failed leaves what is known.
    pub(super) fn record_survey(&mut self, status: Option<HistoryStatus>) {
        self.has_asked_store = true;
        self.listed = status.or(self.listed.take());
    }

    /// Returns whether the last attempt had not failed in the same way.
    pub(super) fn record_failed_start(&mut self, text: &str) -> bool {
        self.start_failure.replace(text.to_owned()).as_deref() != Some(text)
    }

    pub(super) fn forget_troubles(&mut self) {
        self.is_queued = false;
        self.troubles.clear();
        self.watched.clear();
    }

    /// While all its watchers have a member, a capture does not retry another one, whose failure
    /// may therefore be long over.
    fn list_current_troubles(&self) -> Vec<String> {
        let mut troubles = self.troubles.clone();
        if self.watched.len() >= WATCHERS {
            troubles.retain(|activity, _| !matches!(activity, CaptureActivity::Watch(_)));
        }
        troubles.into_values().collect()
    }

    fn find_error(&self) -> Option<&String> {
        let is_blocking = |activity: &CaptureActivity| match activity {
            CaptureActivity::Watch(_) => self.watched.is_empty(),
            // Another backup may have become the base since.
            CaptureActivity::Base => !self.is_extending_history(),
            CaptureActivity::Resume
            | CaptureActivity::AskRevision
            | CaptureActivity::Spool
            | CaptureActivity::Upload
            | CaptureActivity::List => true,
            _ => false,
        };
        let trouble = self.troubles.iter().find(|(activity, _)| is_blocking(activity));
        self.start_failure.as_ref().or(trouble.map(|(_, text)| text))
    }

    /// Whether the segments that are being stored can be restored: a base and sound history lead to them.
    fn is_extending_history(&self) -> bool {
        let Some((run, listed)) = self.stored.zip(self.listed.as_ref()) else { return false };
        listed.timelines.iter().any(|timeline| {
            timeline.id == run.timeline
                && timeline.holes.iter().all(|hole| hole.before.is_some())
                && timeline
                    .stretches
                    .last()
                    .is_some_and(|last| last.until.revision >= run.revisions.after)
        })
    }

    /// Whether a listing may show more than the capture's events do. A capture that is watching
    /// lists the repository itself: at its start, and when its first base becomes restorable.
    pub(super) fn needs_survey(&self) -> bool {
        let has_stretch = self.stored.zip(self.listed.as_ref()).is_some_and(|(run, listed)| {
            listed.timelines.iter().any(|it| it.id == run.timeline && !it.stretches.is_empty())
        });
        !self.is_extending_history() && (has_stretch || self.watched.is_empty())
    }

    /// Changes with each new base or run of segments, and when a listing becomes necessary.
    pub(super) fn describe_progress(&self) -> (u64, Option<(TimelineId, Revision)>, bool) {
        let run = self.stored.map(|run| (run.timeline, run.revisions.after));
        (self.bases_made, run, self.needs_survey())
    }

    pub(super) fn summarize(&self) -> Option<CaptureSummary> {
        self.has_asked_store.then(|| CaptureSummary {
            recorded: self.listed.as_ref().map(|listed| self.count_history(listed)),
            spool_bytes: self.spool_bytes,
            error: self.find_error().cloned(),
            has_started: self.has_started,
            has_stored: self.stored.is_some(),
            is_store_failing: [CaptureActivity::Upload, CaptureActivity::List]
                .iter()
                .any(|activity| self.troubles.contains_key(activity)),
            is_queued: self.is_queued,
            bases_made: self.bases_made,
            latest_base: self.listed.as_ref().and_then(|listed| {
                listed.timelines.last()?.stretches.last()?.bases.last().copied()
            }),
            last_backup: self.listed.as_ref().and_then(|listed| listed.last_backup),
            segment_age: self.segment_age,
            since: self.since,
            start_failure: self.start_failure.clone(),
            troubles: self.list_current_troubles(),
        })
    }

    fn count_history(&self, listed: &HistoryStatus) -> RecordedHistory {
        let mut ends = listed
            .timelines
            .iter()
            .filter_map(|timeline| Some((timeline.id.number, timeline.stretches.last()?.until)));
        let stored = self.stored.filter(|_| self.is_extending_history());
        let stored = stored.map(|run| {
            (run.timeline.number, DatedRevision { revision: run.revisions.last, time: run.until })
        });
        let (timeline, latest) =
            ends.next_back().into_iter().chain(stored).max_by_key(|(_, end)| end.time).unzip();
        let stretches = listed.timelines.iter().flat_map(|timeline| &timeline.stretches);
        let verified = stretches.clone().flat_map(|stretch| {
            RevisionRange { after: stretch.from.revision, last: stretch.until.revision }
                .subtract(&stretch.unproved)
        });
        RecordedHistory {
            verified_revision: verified.map(|range| range.last).next_back(),
            earliest: listed.earliest,
            latest,
            timeline,
            holes: listed.holes().filter(|hole| !hole.is_damage).count() as u64,
            damaged_ranges: listed.holes().filter(|hole| hole.is_damage).count() as u64,
            unproved_revisions: stretches
                .flat_map(|stretch| &stretch.unproved)
                .map(|range| range.last.writes_since(range.after))
                .sum(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use repository::history::{Hole, StretchStatus, TimelineStatus};

    const TIMELINE: TimelineId = TimelineId { number: 1, began: Timestamp::UNIX_EPOCH };

    /// The cluster writes one revision a second.
    fn point(revision: i64) -> DatedRevision {
        DatedRevision {
            revision: Revision(revision),
            time: Timestamp::from_second(revision).unwrap(),
        }
    }

    fn summarize(
        listed_until: Option<i64>,
        holes: Vec<Hole>,
        segments: &[(i64, i64)],
    ) -> CaptureSummary {
        make_state(listed_until, holes, segments).summarize().unwrap()
    }

    fn make_state(
        listed_until: Option<i64>,
        holes: Vec<Hole>,
        segments: &[(i64, i64)],
    ) -> CaptureState {
        let mut state = CaptureState::default();
        for &(after, last) in segments {
            state.record_segment(
                TIMELINE,
                RevisionRange { after: Revision(after), last: Revision(last) },
                point(last).time,
            );
        }
        let stretch = |until| StretchStatus {
            from: point(1),
            until: point(until),
            bases: Vec::new(),
            unproved: Vec::new(),
        };
        state.record_survey(Some(HistoryStatus {
            cluster: "prod".parse().unwrap(),
            earliest: None,
            latest: listed_until.map(point),
            timelines: vec![TimelineStatus {
                id: TIMELINE,
                cluster_id: String::new(),
                reason: String::new(),
                stretches: Vec::from_iter(listed_until.map(stretch)),
                holes,
            }],
            marks: BTreeMap::new(),
            lost_marks: Vec::new(),
            segments: 1,
            stored_bytes: 1,
            last_backup: None,
        }));
        state
    }

    #[test]
    fn a_watching_capture_is_surveyed_only_if_its_segments_do_not_continue_the_listing() {
        let needs_survey = |listed_until, segments: &[(i64, i64)]| {
            let mut state = make_state(listed_until, vec![], segments);
            let while_down = state.needs_survey();
            state.watched.insert("http://127.0.0.1:2379".to_owned());
            (while_down, state.needs_survey())
        };
        assert_eq!(needs_survey(Some(5), &[]), (true, false), "nothing stored yet");
        assert_eq!(needs_survey(None, &[(5, 7)]), (true, false), "no base yet");
        assert_eq!(needs_survey(Some(5), &[(5, 7)]), (false, false), "continued");
        assert_eq!(needs_survey(Some(5), &[(7, 9)]), (true, true), "after a gap");
    }

    #[test]
    fn failed_member_is_reported_only_while_a_watcher_is_free() {
        let mut state = CaptureState::default();
        state.troubles.insert(CaptureActivity::Watch("down".to_owned()), "refused".to_owned());
        for member in 0..WATCHERS {
            assert_eq!(state.list_current_troubles(), ["refused"]);
            state.watched.insert(member.to_string());
        }
        assert!(state.list_current_troubles().is_empty());
    }

    #[test]
    fn a_segment_counts_only_if_a_base_and_sound_history_lead_to_it() {
        let latest = |summary: CaptureSummary| summary.recorded.unwrap().latest;
        let (unbroken, with_gap) = ([(5, 7), (7, 9)], [(3, 5), (7, 9)]);
        assert_eq!(latest(summarize(Some(5), vec![], &unbroken)), Some(point(9)));
        assert_eq!(latest(summarize(None, vec![], &unbroken)), None);
        assert_eq!(latest(summarize(Some(5), vec![], &with_gap)), Some(point(5)));
        let damage = Hole { after: point(5), before: None, is_damage: true };
        assert_eq!(latest(summarize(Some(5), vec![damage], &unbroken)), Some(point(5)));
    }

    #[test]
    fn history_is_behind_two_minutes_after_its_latest_point_or_the_start() {
        for (listed_until, last_good) in [(Some(50), 170), (None, 120)] {
            let summary = summarize(listed_until, vec![], &[]);
            assert!(!summary.is_behind(point(last_good).time));
            assert!(summary.is_behind(point(last_good + 1).time));
        }
    }
}
