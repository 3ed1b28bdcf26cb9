//! Records every change of a cluster in a repository, for as long as it runs.
//!
//! ```text
//!   watcher, one for each of two members ─┐
//!   samples: HashKV, users and roles ─────┴─▶ recorder ─▶ spool ─▶ upload ─▶ repository ◀─ upkeep: bases, holes, merges
//! ```
//!
//! All parts are futures of one task. A recording lasts as long as its timeline; `resume` finds where the next one begins.
//! Nothing excludes a second capture of the same cluster: segments may overlap.

mod clock;
mod cluster;
mod copies;
mod event;
mod options;
mod recorder;
mod recording;
mod resume;
mod samples;
mod spool;
mod upkeep;
mod watcher;

pub use event::{CaptureActivity, CaptureEvent};
pub use options::{CaptureJob, CaptureOptions, InvalidOption};

use crate::{HistoryAccess, HistoryError, run_blocking};
use advice::{Explain, FailureKind};
use cluster::ClusterSamples;
use copies::UploadedCopies;
use etcd_live::one_line;
use jiff::Timestamp;
use recording::{Recording, RecordingEnd};
use repository::{
    Repository,
    history::{RevisionRange, SegmentName, TimelineId},
};
use spool::SegmentSpool;
use std::{
    cell::{Cell, OnceCell, RefCell},
    collections::BTreeMap,
    convert::Infallible,
    pin::pin,
    time::Duration,
};
use stores::{StoreError, StoreOperation, StoreRequest};
use tokio::{
    sync::Notify,
    time::{Instant, sleep, timeout},
};

/// How long a capture that is stopped waits for etcd's last answers, and then for the store.
const STOP_PATIENCE: Duration = Duration::from_secs(10);

/// Captures until `stop` is ready, and then stores what it has. The future is not `Send`.
///
/// # Errors
///
/// It cannot begin: etcd, the store or the spool cannot be used. Once it has begun, failures are events and are tried again.
/// [`HistoryError::Unstored`]: it was stopped, and the repository lacks revisions from before that.
pub async fn capture(
    job: &CaptureJob,
    tell: &dyn Fn(CaptureEvent),
    stop: impl Future<Output = ()>,
) -> Result<(), HistoryError> {
    if job.target.store.is_read_only() {
        let at = StoreRequest::new(job.target.store.url(), StoreOperation::Create, "");
        return Err(repository::RepositoryError::from(StoreError::ReadOnly { at }).into());
    }
    let stopped_behind = Cell::new(None);
    let spool_dir = SegmentSpool::locate(job);
    let spool = run_blocking(move || SegmentSpool::open(spool_dir)).await?;
    let capture = Capture {
        job,
        tell: &|event| {
            if let CaptureEvent::StoppedBehind(recorded) = event {
                stopped_behind.set(Some(recorded));
            }
            tell(event);
        },
        cluster: RefCell::default(),
        copies: UploadedCopies::new(&spool, job),
        spool,
        checked: RefCell::default(),
        last_stored: Cell::default(),
        repository_id: job
            .backup_options
            .known_repositories
            .get(&job.target.name)
            .cloned()
            .map(OnceCell::from)
            .unwrap_or_default(),
        was_marker_missing: Cell::new(false),
        spooled: Notify::new(),
        troubles: RefCell::default(),
    };
    let outcome = tokio::select! {
        outcome = capture.record_timelines(stop) => outcome,
        never = capture.keep_uploading() => match never {},
    };
    // Even if etcd is gone for good, what an earlier capture has left in the spool must reach the repository.
    outcome.and(capture.drain_spool().await)?;
    let last = capture.cluster.borrow().revision();
    match stopped_behind.get().filter(|recorded| *recorded < last) {
        Some(after) => Err(HistoryError::Unstored {
            revisions: RevisionRange { after, last },
            kind: FailureKind::Failed,
            why: "the capture had not caught up with etcd".to_owned(),
        }),
        None => Ok(()),
    }
}

struct Capture<'j> {
    job: &'j CaptureJob,
    tell: &'j dyn Fn(CaptureEvent),
    spool: SegmentSpool,
    copies: UploadedCopies,
    /// The last successful check of a bucket, until it expires or a request fails.
    checked: RefCell<Option<CheckedBucket>>,
    /// The latest segment in the repository, which shows whether new objects are locked.
    last_stored: Cell<Option<SegmentName>>,
    /// The id of the repository, once it is known. None is made in its place if it is gone.
    repository_id: OnceCell<String>,
    /// Whether the marker was missing when the repository was last opened.
    was_marker_missing: Cell<bool>,
    /// What was sampled during the current recording.
    cluster: RefCell<ClusterSamples>,
    /// Wakes the upload.
    spooled: Notify,
    /// What fails at present, and when that was last told.
    troubles: RefCell<BTreeMap<CaptureActivity, Instant>>,
}

/// A repository in a bucket that was seen to have a timeline.
struct CheckedBucket {
    repository: Repository,
    timeline: TimelineId,
    until: Instant,
}

impl Capture<'_> {
    async fn record_timelines(&self, stop: impl Future<Output = ()>) -> Result<(), HistoryError> {
        // Members that differ would end one timeline after the other, each with a snapshot.
        const PAUSE_MAX: Duration = Duration::from_secs(300);
        let (mut stop, mut pause) = (pin!(stop), Backoff::up_to(PAUSE_MAX));
        let mut start = tokio::select! {
            () = &mut stop => return Ok(()),
            start = Box::pin(self.find_start(None)) => start?,
        };
        loop {
            let (timeline, began) = (start.index.timeline, Instant::now());
            self.cluster.take();
            let ended = match Recording::run(self, start, &mut stop).await {
                RecordingEnd::Stopped => return Ok(()),
                RecordingEnd::Diverged(reason) => Some((timeline, reason)),
                RecordingEnd::Interrupted => None,
            };
            if began.elapsed() > PAUSE_MAX {
                pause = Backoff::up_to(PAUSE_MAX);
            }
            let resuming = async {
                if ended.is_some() {
                    pause.wait().await;
                } else {
                    sleep(Duration::from_secs(1)).await;
                }
                self.retry(CaptureActivity::Resume, async || self.find_start(ended.as_ref()).await)
                    .await
            };
            start = tokio::select! {
                () = &mut stop => return Ok(()),
                start = Box::pin(resuming) => start,
            };
        }
    }

    async fn keep_uploading(&self) -> Infallible {
        loop {
            self.retry(CaptureActivity::Upload, async || self.upload_spool().await).await;
            self.spooled.notified().await;
        }
    }

    async fn upload_spool(&self) -> Result<(), HistoryError> {
        let names = self.spool.list()?;
        for names in names.chunk_by(|first, second| first.timeline == second.timeline) {
            // The spool may have segments for another repository that has had this URL.
            let Some(repository) = self.open_for_upload(names[0].timeline).await? else {
                for name in names {
                    self.spool.remove_from_memory(name);
                }
                continue;
            };
            // They go one after the other, so that the repository never shows a gap that is no hole.
            for name in names {
                let blocks = self.spool.read(name)?;
                let stored = repository.write_segment(&self.job.cluster, &blocks).await;
                let stored = stored.inspect_err(|_| drop(self.checked.take()))?;
                self.spool.remove(name, self.copies.reserve(name, &blocks))?;
                if let Some(segment) = stored {
                    self.last_stored.set(stored);
                    (self.tell)(CaptureEvent::Stored { segment, spool_bytes: self.spool.bytes() });
                }
            }
        }
        Ok(())
    }

    /// Returns the repository if it has the timeline. A directory is checked every time, because
    /// its disk can be unmounted. For a bucket, the last survey usually counts.
    async fn open_for_upload(
        &self,
        timeline: TimelineId,
    ) -> Result<Option<Repository>, HistoryError> {
        if let Some(checked) = &*self.checked.borrow()
            && checked.timeline == timeline
            && Instant::now() < checked.until
        {
            return Ok(Some(checked.repository.clone()));
        }
        let repository = self.open_history().await?.repository;
        if !repository.has_timeline(&self.job.cluster, timeline).await? {
            return Ok(None);
        }
        self.record_check(&repository, timeline);
        Ok(Some(repository))
    }

    fn record_check(&self, repository: &Repository, timeline: TimelineId) {
        const VALID_FOR: Duration = upkeep::BUCKET_SURVEY_EVERY.saturating_add(STOP_PATIENCE);
        if !repository.store().is_directory() {
            let (repository, until) = (repository.clone(), Instant::now() + VALID_FOR);
            self.checked.replace(Some(CheckedBucket { repository, timeline, until }));
        }
    }

    /// Uploads what is left when the capture ends. Fails if revisions stay behind in the spool.
    async fn drain_spool(&self) -> Result<(), HistoryError> {
        let (kind, mut why) = match timeout(STOP_PATIENCE, self.upload_spool()).await {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(error)) => (error.kind(), one_line(&error)),
            Err(_) => (FailureKind::StoreUnreachable, "the upload timed out".to_owned()),
        };
        if self.spool.uses_memory() {
            why.push_str("; the spool could not be written either");
        } else {
            (self.tell)(CaptureEvent::LeftInSpool { dir: self.spool.dir().to_owned() });
        }
        let mut names = self.spool.list()?;
        names.retain(|name| !name.revisions.is_empty());
        let Some(latest) = names.last() else { return Ok(()) };
        let oldest = names.iter().find(|name| name.timeline == latest.timeline).unwrap_or(latest);
        let revisions = RevisionRange { after: oldest.revisions.after, ..latest.revisions };
        Err(HistoryError::Unstored { revisions, kind, why })
    }

    async fn open_history(&self) -> Result<HistoryAccess, HistoryError> {
        match self.repository_id.get() {
            Some(_) => self.open_or_create_history(Timestamp::now()).await,
            None => Ok(self.job.access(Repository::open(self.job.target.store.clone()).await?)),
        }
    }

    /// Creates the repository only if none is known, and recreates a marker that has expired.
    async fn open_or_create_history(&self, now: Timestamp) -> Result<HistoryAccess, HistoryError> {
        let (store, known) = (self.job.target.store.clone(), self.repository_id.get());
        let repository =
            Repository::open_or_create_unless_known(store, now, known.map(String::as_str)).await?;
        self.repository_id.get_or_init(|| repository.id().to_owned());
        let was_missing = self.was_marker_missing.replace(repository.was_marker_missing());
        if repository.was_marker_missing() && !was_missing {
            (self.tell)(CaptureEvent::MarkerMissing);
        }
        Ok(self.job.access(repository))
    }

    async fn retry<T>(
        &self,
        activity: CaptureActivity,
        attempt: impl AsyncFn() -> Result<T, HistoryError>,
    ) -> T {
        let mut pause = Backoff::up_to(Duration::from_secs(10));
        loop {
            match self.report(activity.clone(), attempt().await) {
                Some(done) => return done,
                None => pause.wait().await,
            }
        }
    }

    /// Tells when something begins to fail, now and then while it does, and when it works again.
    fn report<T>(
        &self,
        activity: CaptureActivity,
        outcome: Result<T, impl Explain + 'static>,
    ) -> Option<T> {
        const REMINDER: Duration = Duration::from_secs(600);
        let mut troubles = self.troubles.borrow_mut();
        match &outcome {
            Ok(_) if troubles.remove(&activity).is_some() => {
                (self.tell)(CaptureEvent::Recovered(activity));
            }
            Err(error) if troubles.get(&activity).is_none_or(|told| told.elapsed() > REMINDER) => {
                troubles.insert(activity.clone(), Instant::now());
                (self.tell)(CaptureEvent::Failed {
                    activity,
                    why: one_line(error),
                    advice: error.advice(),
                });
            }
            _ => {}
        }
        outcome.ok()
    }
}

/// Pauses that double.
struct Backoff {
    next: Duration,
    max: Duration,
}

impl Backoff {
    fn up_to(max: Duration) -> Self {
        Self { next: Duration::from_millis(100), max }
    }

    async fn wait(&mut self) {
        sleep(self.next).await;
        self.next = self.max.min(self.next * 2);
    }
}
