//! Keeps a clone from writing to the timeline of its original.
//!
//! A clone has the recorded past, so its capture resumes the timeline. A capture that has resumed
//! therefore keeps its first changes in the spool, until no other capture is seen, or that one has
//! stored the same changes. If they differ, it discards them and starts a timeline of its own.
//!
//! The same applies after it has lost all its watches: etcd may have restarted as a cluster of its
//! own, as with `--force-new-cluster`.

use super::{
    Capture, CaptureActivity, CaptureEvent, STOP_PATIENCE,
    recording::{Divergence, Recording, RecordingEnd},
    upkeep::BUCKET_SURVEY_EVERY,
};
use crate::{HistoryAccess, HistoryError, RevisionChanges};
use jiff::Timestamp;
use repository::history::{Block, BlockIndex, SegmentName, TimelineId};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use tokio::time::{sleep, timeout};
use units::Revision;

/// The longest time that another capture is given to store a segment.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// What a capture knows until it may upload changes.
pub(super) struct Probation {
    timeline: TimelineId,
    /// The last revision that both clusters would have.
    joint: Revision,
    /// The segments of other captures are listed from this time on.
    since: Timestamp,
    /// The ends of the segments that need no comparison. A merge keeps the end.
    known: BTreeSet<Timestamp>,
    fingerprints: BTreeMap<Revision, u32>,
    /// When the first change arrived.
    changed: Option<Timestamp>,
    has_failed: bool,
}

/// What the new segments of other captures show.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Comparison {
    Alone,
    Same,
    Different,
    /// They still end at the joint revision, although this cluster has passed it.
    Behind,
    Unknown,
}

impl Probation {
    pub(super) fn new(timeline: TimelineId, joint: Revision, since: Timestamp) -> Self {
        Self {
            timeline,
            joint,
            since,
            known: BTreeSet::from([since]),
            fingerprints: BTreeMap::new(),
            changed: None,
            has_failed: false,
        }
    }

    fn holds(&self, name: &SegmentName) -> bool {
        name.timeline == self.timeline && name.revisions.last > self.joint
    }
}

impl Capture<'_> {
    /// Returns false if the segment must stay in the spool for now.
    pub(super) fn admit_upload(&self, name: &SegmentName) -> bool {
        let Some(probation) = &mut *self.probation.borrow_mut() else { return true };
        probation.known.insert(name.until);
        !probation.holds(name)
    }

    pub(super) fn remember_change(&self, revision: Revision, changes: &RevisionChanges) {
        if let Some(probation) = &mut *self.probation.borrow_mut() {
            probation.fingerprints.insert(revision, changes.fingerprint());
            probation.changed.get_or_insert_with(Timestamp::now);
        }
    }
}

impl Recording<'_> {
    /// Starts a probation if no other watch has been open while this one was interrupted.
    pub(super) fn note_new_watch(&self) {
        if self.has_watched.replace(true) && self.watched.borrow().len() == 1 {
            let start = || Probation::new(self.timeline, self.last_revision(), Timestamp::now());
            self.capture.probation.borrow_mut().get_or_insert_with(start);
            self.probation_started.notify_one();
        }
    }

    pub(super) async fn keep_comparing(&self) {
        loop {
            self.compare_with_other_captures().await;
            self.probation_started.notified().await;
        }
    }

    /// Returns when the changes may be uploaded, or the recording has been ended.
    async fn compare_with_other_captures(&self) {
        let capture = self.capture;
        let Some(joint) = capture.probation.borrow().as_ref().map(|probation| probation.joint)
        else {
            return;
        };
        let age = capture.job.options.segment_age;
        let wait = (age.saturating_add(age / 2) + Duration::from_secs(1)).min(WAIT_MAX);
        let mut was_behind = false;
        loop {
            sleep(wait).await;
            match capture.retry(CaptureActivity::Upload, async || self.compare().await).await {
                Comparison::Alone | Comparison::Same => {
                    capture.probation.take();
                    return capture.spooled.notify_one();
                }
                Comparison::Behind if !was_behind => was_behind = true,
                Comparison::Behind | Comparison::Different => {
                    self.fail_probation();
                    return;
                }
                Comparison::Unknown => {
                    // Only a change can tell two idle clusters apart.
                    let mut last = self.last.subscribe();
                    let _ = timeout(BUCKET_SURVEY_EVERY, last.wait_for(|last| *last > joint)).await;
                }
            }
        }
    }

    /// Leaves the timeline to the other cluster. Returns false if changes were uploaded already.
    pub(super) fn fail_probation(&self) -> bool {
        let Some(probation) = &mut *self.capture.probation.borrow_mut() else { return false };
        probation.has_failed = true;
        self.end(RecordingEnd::Diverged(Divergence::of_clone(Some(probation.joint))));
        true
    }

    /// Releases or discards the changes that are still held when the recording has ended.
    pub(super) async fn end_probation(&self, is_stopped: bool) -> Result<(), HistoryError> {
        let capture = self.capture;
        let is_open = |probation: &Probation| probation.changed.is_some() && !probation.has_failed;
        let is_open = capture.probation.borrow().as_ref().is_some_and(is_open);
        if is_open
            && let Ok(Ok(Comparison::Different)) = timeout(STOP_PATIENCE, self.compare()).await
        {
            self.fail_probation();
        }
        capture.spooled.notify_one();
        let Some(probation) = capture.probation.take().filter(|probation| probation.has_failed)
        else {
            return Ok(());
        };
        for name in capture.spool.list()?.iter().filter(|name| probation.holds(name)) {
            capture.spool.remove(name, None);
        }
        if is_stopped {
            (capture.tell)(CaptureEvent::StoppedBehind(probation.joint));
        }
        Ok(())
    }

    async fn compare(&self) -> Result<Comparison, HistoryError> {
        let capture = self.capture;
        let start =
            capture.probation.borrow().as_ref().map(|probation| (probation.joint, probation.since));
        let Some(start) = start else { return Ok(Comparison::Alone) };
        let HistoryAccess { repository, cluster, .. } = &capture.open_history().await?;
        let mut names = repository.list_segments_after(cluster, self.timeline, start).await?;
        let mut changed = None;
        if let Some(probation) = &*capture.probation.borrow() {
            names.retain(|name| !probation.known.contains(&name.until));
            changed = probation.changed;
        }
        let Some(last) = names.iter().max_by_key(|name| (name.revisions.last, name.until)) else {
            return Ok(Comparison::Alone);
        };
        let comparison = if last.revisions.last == start.0 {
            let is_behind = changed.is_some_and(|changed| last.until > changed);
            if is_behind { Comparison::Behind } else { Comparison::Unknown }
        } else if self.lacks_revision(last.revisions.last).await {
            Comparison::Different
        } else {
            let own = names.iter().filter(|name| name.revisions.last <= self.last_revision());
            match own.max_by_key(|name| name.revisions.last) {
                Some(name) => {
                    self.compare_blocks(&repository.read_segment(cluster, *name).await?.0)
                }
                None => Comparison::Unknown,
            }
        };
        if let Some(probation) = &mut *capture.probation.borrow_mut() {
            let compared = names.iter().filter(|name| name.revisions.last == probation.joint);
            for name in compared {
                probation.known.insert(name.until);
                probation.since = probation.since.max(name.from);
            }
        }
        Ok(comparison)
    }

    fn compare_blocks(&self, blocks: &[Block]) -> Comparison {
        let Some(probation) = &*self.capture.probation.borrow() else { return Comparison::Alone };
        let differs = |index: &BlockIndex| {
            let own = probation.fingerprints.get(&index.revisions().last);
            index.fingerprint != 0 && own.is_some_and(|own| *own != index.fingerprint)
        };
        match blocks.last().map(|block| block.index.revisions().last) {
            _ if blocks.iter().any(|block| differs(&block.index)) => Comparison::Different,
            Some(last) if last == probation.joint => Comparison::Unknown,
            _ => Comparison::Same,
        }
    }
}
