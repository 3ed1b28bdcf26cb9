//! Makes one run of revisions of what the watchers deliver, and cuts it into segments.

use super::{
    CaptureActivity, CaptureEvent,
    clock::{CaptureClock, ClockChange, ClockReading},
    recording::{Divergence, Observation, Recording, RecordingEnd},
};
use crate::{
    BlockDraft, HistoryError, RevisionChanges, run_blocking,
    time_doubts::{DELAY_MAX, SILENCE_MAX, is_delayed},
};
use codec::Encoding;
use jiff::{SignedDuration, Timestamp};
use repository::history::{AuthState, BlockIndex, RevisionRange};
use std::{collections::BTreeMap, ops::ControlFlow, time::Duration};
use tokio::{
    sync::mpsc,
    time::{Instant, MissedTickBehavior, interval_at},
};
use units::Revision;

/// How long a change is in memory alone.
const JOURNAL_EVERY: Duration = Duration::from_millis(100);

/// A fast zstd level. The journal is uploaded only after a crash.
const JOURNAL_LEVEL: i32 = -7;

/// Staggers the uploads of captures that start together: each cuts its first segment early, by up
/// to half of the segment age. This limits the age used for that.
const SPREAD_MAX: Duration = Duration::from_secs(10);

/// So many revisions may one watcher be ahead of the other, and they are still compared.
const CHECKSUMS_MAX: usize = 1 << 16;

/// How many probes are remembered while the capture is behind: those of over half an hour.
const AWAITED_MAX: usize = 4096;

pub(super) struct Recorder<'r> {
    recording: &'r Recording<'r>,
    /// The blocks of the open segment that precede the draft. The journal has their revisions.
    closed: Vec<BlockDraft>,
    draft: BlockDraft,
    /// How many revisions of the draft are in the journal.
    journalled: usize,
    /// How the journal of the open segment is encoded. Its blocks share one key exchange.
    journal_encoding: Option<Encoding>,
    /// Whether the draft says anything that no segment does.
    has_news: bool,
    is_spool_full: bool,
    /// The revision that the recording began after, and its fingerprint.
    joint: (Revision, u32),
    checksums: BTreeMap<Revision, u32>,
    /// Revisions that have not arrived yet, each with a time at which the cluster had no later one.
    awaited: BTreeMap<Revision, Timestamp>,
    /// Whether this recording has caught up with the cluster at least once.
    has_caught_up: bool,
    /// The end of the last sealed block.
    sealed_until: Timestamp,
    clock: CaptureClock,
    /// An empty block that dates a backward clock step by the new clock. It is stored if the
    /// step lasts.
    held_step: Option<BlockIndex>,
}

impl<'r> Recorder<'r> {
    pub(super) fn new(recording: &'r Recording<'r>, previous: &BlockIndex) -> Self {
        Self {
            recording,
            closed: Vec::new(),
            draft: BlockDraft::after(previous),
            journalled: 0,
            journal_encoding: None,
            has_news: false,
            is_spool_full: false,
            joint: (previous.revisions().last, previous.fingerprint),
            checksums: BTreeMap::new(),
            awaited: BTreeMap::new(),
            has_caught_up: false,
            sealed_until: previous.until,
            clock: CaptureClock::new(ClockReading::now()),
            held_step: None,
        }
    }

    /// Records until the recording ends, or a block cannot be encoded.
    pub(super) async fn run(
        mut self,
        mut observed: mpsc::Receiver<Observation>,
    ) -> Result<(), HistoryError> {
        let capture = self.recording.capture;
        capture.spool.clear_journal();
        // The first segment shows at once that history has begun, however long the others are.
        if self.joint.1 == 0 {
            self.has_news = true;
            self.cut_segment().await?;
        }
        let age = capture.job.options.segment_age;
        let first = age.saturating_sub(capture.job.offset_within(age.min(SPREAD_MAX) / 2));
        let [mut journal_due, mut segment_due] = [(JOURNAL_EVERY, JOURNAL_EVERY), (first, age)]
            .map(|(first, period)| {
                let mut ticks = interval_at(Instant::now() + first, period);
                ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
                ticks
            });
        loop {
            let has_room = self.check_room();
            // The tick also rechecks a full spool.
            let needs_tick = !has_room || self.journalled < self.draft.index.times.len();
            tokio::select! {
                biased;
                _ = segment_due.tick(), if self.has_news => self.cut_segment().await?,
                _ = journal_due.tick(), if needs_tick => self.write_journal().await?,
                Some(observation) = observed.recv(), if has_room => {
                    if let ControlFlow::Break(reason) = self.take(observation).await? {
                        self.recording.end(RecordingEnd::Diverged(reason));
                        break;
                    }
                    if observed.is_empty() {
                        self.forget_checksums();
                    }
                }
                () = self.recording.wait_for_end() => break,
            }
        }
        self.cut_segment().await
    }

    fn check_room(&mut self) -> bool {
        let capture = self.recording.capture;
        let (spool_bytes, max) =
            (capture.spool.bytes(), capture.spool.capacity(capture.job.options.spool_bytes_max));
        if spool_bytes >= max && !self.is_spool_full {
            (capture.tell)(CaptureEvent::SpoolFull { spool_bytes });
        }
        // A spool that stays near its limit is told of once.
        self.is_spool_full = spool_bytes >= if self.is_spool_full { max / 2 } else { max };
        spool_bytes < max
    }

    fn last_revision(&self) -> Revision {
        self.draft.index.revisions().last
    }

    /// Breaks with the reason if the cluster has left the timeline.
    async fn take(
        &mut self,
        observation: Observation,
    ) -> Result<ControlFlow<Divergence>, HistoryError> {
        self.check_clock().await?;
        match observation {
            Observation::Revisions(revisions, received, repeated) => {
                let (received, has_revisions) = (self.clock.date(received), !revisions.is_empty());
                for (revision, changes) in revisions {
                    if !self.agrees_with_past(revision, &changes) {
                        let reason = format!(
                            "the cluster's revision {revision} differs from the recorded one"
                        );
                        // A new watch repeats a recorded revision. At any later one, two members
                        // disagree with each other.
                        let is_past = match revision == self.joint.0 {
                            true => self.joint.1 != 0,
                            false => revision == repeated,
                        };
                        return Ok(ControlFlow::Break(match is_past {
                            true => Divergence::rolled_back(reason),
                            false => reason.into(),
                        }));
                    }
                    self.add_revision(revision, changes, received).await?;
                }
                if has_revisions {
                    self.recording.is_joined.send_replace(true);
                }
            }
            Observation::Newest(_, asked) if self.clock.is_before_step(asked) => {}
            Observation::Newest(revision, asked) if revision <= self.last_revision() => {
                if *self.recording.is_joined.borrow() {
                    self.note_caught_up(self.clock.date(asked)).await?;
                }
            }
            // The oldest are kept: a capture of a busy cluster might never reach the newest.
            Observation::Newest(..) if self.awaited.len() >= AWAITED_MAX => {}
            Observation::Newest(revision, asked) => {
                self.awaited.insert(revision, self.clock.date(asked));
            }
            Observation::Lost(revision) if revision > self.last_revision() => {
                self.skip_hole(revision).await?;
                self.recording.is_joined.send_replace(true);
            }
            // A recovery may follow within seconds, and needs the last writes.
            Observation::Disconnected => self.cut_segment().await?,
            Observation::Cluster(mut state) => {
                // No sample may appear later for a point that is already stored.
                state.revision = state.revision.max(self.last_revision().0);
                self.draft.content.cluster_states.push(state);
                self.has_news = true;
            }
            Observation::Hash(checkpoint) => {
                self.draft.content.checkpoints.push(checkpoint);
                self.has_news = true;
            }
            Observation::AuthFingerprint(fingerprint)
                if fingerprint != self.draft.index.auth.fingerprint =>
            {
                self.draft.index.auth = AuthState { fingerprint, changed: Timestamp::now() };
                self.has_news = true;
                self.recording.auth_changed.set(self.draft.index.auth.changed);
                self.ask_for_base(CaptureEvent::AuthChanged);
            }
            Observation::Lost(_) | Observation::AuthFingerprint(_) => {}
        }
        let last = self.last_revision();
        let later = self.awaited.split_off(&last.saturating_add(1));
        if let Some((_, time)) = std::mem::replace(&mut self.awaited, later).pop_last() {
            self.note_caught_up(time).await?;
        }
        self.recording.last.send_replace(last);
        Ok(ControlFlow::Continue(()))
    }

    async fn note_caught_up(&mut self, time: Timestamp) -> Result<(), HistoryError> {
        // Delayed revisions keep the old confirmation, which is the lower bound of their times.
        let index = &self.draft.index;
        if index.times.last().is_some_and(|received| is_delayed(index.caught_up, *received)) {
            // A segment for each late confirmation would add load to a process that is overloaded.
            // Only the changes from before this recording are uploaded at once.
            if self.has_caught_up && !self.draft.is_full_with(&self.closed) {
                self.write_journal().await?;
                self.close_block();
            } else {
                self.cut_segment().await?;
            }
        }
        self.draft.extend_until(time);
        self.draft.index.caught_up = self.draft.index.caught_up.max(time);
        (self.has_news, self.has_caught_up) = (true, true);
        Ok(())
    }

    /// Seals the block at a clock step, and records the step as an empty block.
    async fn check_clock(&mut self) -> Result<(), HistoryError> {
        let reading = ClockReading::now();
        let (step, is_held) = match self.clock.update(reading) {
            None => return Ok(()),
            Some(ClockChange::Returned) => {
                self.held_step = None;
                return Ok(());
            }
            Some(ClockChange::Held(step)) => (step, true),
            Some(ClockChange::Stepped(step)) => (step, false),
        };
        if self.held_step.is_none() || step.is_positive() {
            (self.recording.capture.tell)(CaptureEvent::ClockStepped(step));
        }
        self.cut_segment().await?;
        let mut index = BlockIndex { until: reading.wall, ..self.draft.index.clone() };
        if index.caught_up > reading.wall {
            let shifted = index.caught_up.checked_add(step).unwrap_or(reading.wall);
            index.caught_up = shifted.min(reading.wall);
        }
        if is_held {
            self.held_step = Some(index);
            return Ok(());
        }
        if let Some(held) = self.held_step.take().filter(|_| step.is_negative()) {
            self.spool(vec![BlockDraft::after(&held)]).await?;
        }
        // A time in the future would make every new base look too old.
        index.auth.changed = index.auth.changed.min(reading.wall);
        self.recording.auth_changed.set(index.auth.changed);
        self.awaited.clear();
        (self.draft.index, self.has_news) = (index, true);
        self.cut_segment().await
    }

    /// Compares a revision with what another watcher, or an earlier capture, has delivered under its number.
    fn agrees_with_past(&mut self, revision: Revision, changes: &RevisionChanges) -> bool {
        if self.checksums.len() > CHECKSUMS_MAX {
            self.checksums.pop_first();
        }
        let (checksum, (joint, fingerprint)) = (changes.checksum(), self.joint);
        *self.checksums.entry(revision).or_insert(checksum) == checksum
            && (revision != joint || [0, changes.fingerprint()].contains(&fingerprint))
    }

    /// Drops the checksums of revisions that every watcher has passed. A new watch repeats one.
    fn forget_checksums(&mut self) {
        let delivered = self.recording.delivered.borrow();
        let passed = delivered.values().copied().fold(self.last_revision(), Ord::min);
        while let Some(oldest) = self.checksums.first_entry().filter(|it| *it.key() < passed) {
            oldest.remove();
        }
    }

    async fn add_revision(
        &mut self,
        revision: Revision,
        changes: RevisionChanges,
        received: Timestamp,
    ) -> Result<(), HistoryError> {
        if revision <= self.last_revision() {
            return Ok(());
        }
        assert_eq!(
            revision,
            self.last_revision().saturating_add(1),
            "a watcher begins at what is recorded, and leaves no gap"
        );
        let index = &self.draft.index;
        if index.times.is_empty() && received.duration_since(self.sealed_until) > SILENCE_MAX / 2 {
            self.cut_segment().await?;
        }
        if !self.has_caught_up {
            // It was written before this recording, so it must count as delayed after any outage.
            let bound = received.checked_sub(DELAY_MAX + SignedDuration::from_millis(1));
            self.draft.index.caught_up = self.draft.index.caught_up.min(bound.unwrap_or(received));
        }
        self.recording.deletions.observe(revision, &changes);
        self.recording.capture.remember_change(revision, &changes);
        let mut records =
            changes.changes.iter().flat_map(|it| etcd_schema::KeyValue::parse(&it.record));
        if records.any(|kv| kv.version == 1 && backup::import::BootstrapKeys::of(&kv).is_some()) {
            self.recording.token_changed.set(revision);
            self.recording.base_needed.notify_one();
        }
        self.draft.push(changes, received);
        self.has_news = true;
        if self.draft.is_full() { self.cut_segment().await } else { Ok(()) }
    }

    async fn skip_hole(&mut self, last: Revision) -> Result<(), HistoryError> {
        let hole = RevisionRange { after: self.last_revision(), last };
        // A segment on either side, even an empty one, shows the hole in the repository.
        self.has_news = true;
        self.cut_segment().await?;
        (self.draft.index.after, self.draft.index.fingerprint, self.has_news) = (last, 0, true);
        self.draft.extend_until(self.clock.date(Instant::now().into_std()));
        self.cut_segment().await?;
        self.recording.hole_end.set(last);
        self.recording.deletions.reset();
        self.ask_for_base(CaptureEvent::Hole(hole));
        Ok(())
    }

    fn ask_for_base(&self, reason: CaptureEvent) {
        (self.recording.capture.tell)(reason);
        self.recording.base_needed.notify_one();
    }

    async fn write_journal(&mut self) -> Result<(), HistoryError> {
        let (capture, revisions) = (self.recording.capture, self.draft.index.times.len());
        if self.journalled == revisions {
            return Ok(());
        }
        let newest = self.draft.skip(std::mem::replace(&mut self.journalled, revisions));
        // The journal is not synced, so a small append costs less than a switch of threads.
        let is_small = newest.is_small();
        let spool = capture.spool.clone();
        let encoding = self.journal_encoding.get_or_insert_with(|| {
            let recipients = &capture.job.target.encoding.recipients;
            // If that fails, so does the block's own key exchange, which reports why.
            let recipients = recipients.share_key().unwrap_or_else(|_| recipients.clone());
            let tag_keys = capture.job.target.encoding.tag_keys.clone();
            Encoding { level: JOURNAL_LEVEL, recipients, tag_keys, bandwidth: None }
        });
        let encoding = encoding.clone();
        let cluster = capture.job.cluster.clone();
        let newest = newest.of_cluster(self.recording.cluster_id);
        let append =
            move || newest.seal(&cluster, &encoding).map(|block| spool.append_to_journal(&block));
        Ok(if is_small { append() } else { run_blocking(append).await }?)
    }

    async fn cut_segment(&mut self) -> Result<(), HistoryError> {
        if !std::mem::take(&mut self.has_news) {
            return Ok(());
        }
        self.close_block();
        self.journal_encoding = None;
        let drafts = std::mem::take(&mut self.closed);
        self.spool(drafts).await
    }

    fn close_block(&mut self) {
        (self.sealed_until, self.journalled) = (self.draft.index.until, 0);
        self.closed.push(self.draft.take());
    }

    async fn spool(&mut self, drafts: Vec<BlockDraft>) -> Result<(), HistoryError> {
        let capture = self.recording.capture;
        let (spool, encoding) = (capture.spool.clone(), capture.job.target.encoding.clone());
        let cluster = capture.job.cluster.clone();
        let id = self.recording.cluster_id;
        run_blocking(move || {
            let blocks =
                drafts.into_iter().map(|draft| draft.of_cluster(id).seal(&cluster, &encoding));
            blocks.collect::<Result<_, _>>().map(|blocks| spool.add(blocks))
        })
        .await?;
        if let Some(written) = capture.spool.take_last_write()
            && capture.report(CaptureActivity::Spool, written).is_none()
        {
            capture.copies.clear();
        }
        (capture.tell)(CaptureEvent::Spooled { spool_bytes: capture.spool.bytes() });
        capture.spooled.notify_one();
        Ok(())
    }
}
