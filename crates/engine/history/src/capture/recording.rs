//! The capture of one timeline: what its parts share, and what they tell the recorder.

use super::{
    Capture, CaptureActivity, deletions::DeletionWatch, recorder::Recorder, resume::RecordingStart,
};
use crate::{Checkpoint, ClusterState, RevisionChanges};
use etcd_live::Connection;
use etcd_schema::{ClusterId, MemberId};
use futures::{FutureExt, StreamExt, future::LocalBoxFuture, stream::FuturesUnordered};
use jiff::Timestamp;
use repository::{history::TimelineId, lineage::Relation};
use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    time::Instant,
};
use tokio::sync::{Notify, mpsc, watch};
use units::Revision;

/// How many members are watched at once.
///
/// A member that hangs during a compaction loses its watch the changes in between. A second member has delivered them by then.
pub const WATCHERS: usize = 2;

/// What the recorder is told. Times are monotonic; the recorder converts them.
pub(super) enum Observation {
    /// Revisions without a gap, when they arrived, and the revision that their watch started by
    /// repeating.
    Revisions(Vec<(Revision, RevisionChanges)>, Instant, Revision),
    /// At this time the cluster had no revision above this one.
    Newest(Revision, Instant),
    /// No member that answers can deliver the revisions up to this one.
    Lost(Revision),
    /// The last watch has failed.
    Disconnected,
    Hash(Checkpoint),
    Cluster(ClusterState),
    AuthFingerprint(u32),
}

/// Why a cluster cannot continue a timeline.
#[derive(Clone, Debug)]
pub(super) struct Divergence {
    /// How it relates to the timeline's end, if the reason shows that.
    pub(super) relation: Option<Relation>,
    /// The last revision that it has in common with a clone on that timeline, if that is known.
    pub(super) forked_at: Option<Revision>,
    pub(super) reason: String,
}

impl Divergence {
    /// The cluster no longer has changes that were recorded.
    pub(super) fn rolled_back(reason: String) -> Self {
        Self { relation: Some(Relation::RolledBack), ..reason.into() }
    }

    /// Another cluster with the same ID records other changes on the timeline.
    pub(super) fn of_clone(forked_at: Option<Revision>) -> Self {
        let reason = "another cluster with the same ID writes to the previous timeline".to_owned();
        Self { relation: Some(Relation::AnotherCluster), forked_at, reason }
    }
}

impl From<String> for Divergence {
    fn from(reason: String) -> Self {
        Self { relation: None, forked_at: None, reason }
    }
}

/// Why a recording is over.
#[derive(Clone, Debug)]
pub(super) enum RecordingEnd {
    Stopped,
    /// The cluster has left the timeline.
    Diverged(Divergence),
    /// It has to begin again at what is stored.
    Interrupted,
    /// Another capture has started a later timeline for this cluster ID.
    Superseded,
}

pub(super) struct Recording<'c> {
    pub(super) capture: &'c Capture<'c>,
    pub(super) timeline: TimelineId,
    pub(super) cluster_id: ClusterId,
    pub(super) began: Timestamp,
    /// The last revision that was recorded before it began.
    pub(super) resumed_after: Revision,
    /// The last revision that the recorder has.
    pub(super) last: watch::Sender<Revision>,
    /// Whether the watch has shown that the cluster has the recorded past, or cannot show it. Until
    /// then nothing is recorded about the cluster: it may be another one with the same id.
    pub(super) is_joined: watch::Sender<bool>,
    /// The members that are being watched.
    pub(super) watched: RefCell<BTreeMap<MemberId, Connection>>,
    /// For each of them, the last revision of its unbroken run.
    pub(super) delivered: RefCell<BTreeMap<MemberId, Revision>>,
    /// The member that answered the latest probe, and when it was asked.
    pub(super) last_probe: Cell<Option<(MemberId, Instant)>>,
    /// A base is needed at this revision or later, because of a hole.
    pub(super) hole_end: Cell<Revision>,
    /// A base is needed from this time or later, because users or roles have changed.
    pub(super) auth_changed: Cell<Timestamp>,
    /// A base is needed at this revision or later, because only a manifest can show that the data
    /// needs a new k3s or RKE2 server token.
    pub(super) token_changed: Cell<Revision>,
    /// Whether a database has been too large to hash in full. It may shrink with each compaction.
    pub(super) has_been_large: Cell<bool>,
    /// Wakes the upkeep.
    pub(super) base_needed: Notify,
    /// Whether any watch has been opened.
    pub(super) has_watched: Cell<bool>,
    /// Wakes the comparison with other captures.
    pub(super) probation_started: Notify,
    pub(super) deletions: DeletionWatch,
    observations: mpsc::Sender<Observation>,
    end: watch::Sender<Option<RecordingEnd>>,
}

impl<'c> Recording<'c> {
    pub(super) async fn run(
        capture: &'c Capture<'c>,
        start: RecordingStart,
        stop: impl Future<Output = ()>,
    ) -> RecordingEnd {
        let (observations, observed) = mpsc::channel(WATCHERS);
        let recording = Self {
            capture,
            timeline: start.index.timeline,
            cluster_id: start.cluster_id,
            began: Timestamp::now(),
            resumed_after: start.index.revisions().last,
            last: watch::Sender::new(start.index.revisions().last),
            is_joined: watch::Sender::new(start.index.fingerprint == 0),
            watched: RefCell::default(),
            delivered: RefCell::default(),
            last_probe: Cell::default(),
            hole_end: Cell::default(),
            auth_changed: Cell::new(start.index.auth.changed),
            token_changed: Cell::default(),
            has_been_large: Cell::new(false),
            base_needed: Notify::new(),
            has_watched: Cell::new(false),
            probation_started: Notify::new(),
            deletions: DeletionWatch::default(),
            observations,
            end: watch::Sender::new(None),
        };
        let own = capture.last_stored.borrow().map(|segment| segment.revisions.last);
        if own < Some(recording.resumed_after) {
            capture.is_history_authenticated.set(false);
        }
        let is_stopped = Cell::new(false);
        let stopping = async {
            stop.await;
            is_stopped.set(true);
            recording.take_last_samples().await;
            recording.sample_cluster().await;
            recording.end(RecordingEnd::Stopped);
        };
        let writing = async {
            capture.report(
                CaptureActivity::Spool,
                Recorder::new(&recording, &start.index).run(observed).await,
            );
            recording.end(RecordingEnd::Interrupted);
        };
        let watchers = (0..WATCHERS.min(capture.job.endpoints.len()))
            .map(|number| recording.run_until_end(recording.keep_watching(number)));
        // Unlike `join!`, this polls only the parts that were woken.
        let parts = [writing.boxed_local()].into_iter().chain(watchers).chain([
            recording.run_until_end(recording.keep_sampling_cluster()),
            recording.run_until_end(recording.keep_asking_hashes()),
            recording.run_until_end(recording.keep_asking_auth()),
            recording.run_until_end(recording.keep_marking_deletions()),
            recording.run_until_end(recording.keep_comparing()),
            recording.run_until_end(stopping),
            recording.keep_up().map(drop).boxed_local(),
        ]);
        FuturesUnordered::from_iter(parts).collect::<()>().await;
        if let Err(error) = Box::pin(recording.end_probation(is_stopped.get())).await {
            capture.report(CaptureActivity::Spool, Err::<(), _>(error));
        }
        recording
            .end
            .send_replace(None)
            .filter(|_| !is_stopped.get())
            .unwrap_or(RecordingEnd::Stopped)
    }

    fn run_until_end<'p>(&'p self, part: impl Future<Output = ()> + 'p) -> LocalBoxFuture<'p, ()> {
        self.unless_ended(Box::pin(part)).map(drop).boxed_local()
    }

    pub(super) fn last_revision(&self) -> Revision {
        *self.last.borrow()
    }

    /// Waits while the recorder is behind, or its spool is full. Then etcd holds the changes back.
    pub(super) async fn observe(&self, observation: Observation) {
        use Observation::{AuthFingerprint, Cluster, Hash};
        if matches!(observation, Hash(_) | Cluster(_) | AuthFingerprint(_)) {
            self.wait_until_joined().await;
        }
        // The recorder goes only when the recording ends.
        let _ = self.observations.send(observation).await;
    }

    pub(super) async fn wait_until_joined(&self) {
        let _ = self.is_joined.subscribe().wait_for(|is_joined| *is_joined).await;
    }

    /// Ends the recording. The first reason counts.
    pub(super) fn end(&self, reason: RecordingEnd) {
        self.end.send_modify(|end| _ = end.get_or_insert(reason));
    }

    pub(super) async fn wait_for_end(&self) {
        let _ = self.end.subscribe().wait_for(Option::is_some).await;
    }

    pub(super) async fn unless_ended<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.wait_for_end() => None,
            done = work => Some(done),
        }
    }
}
