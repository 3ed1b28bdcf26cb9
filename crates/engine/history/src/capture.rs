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
mod continuation;
mod copies;
mod deletions;
mod event;
mod foreign_backup;
mod machine;
mod options;
mod orphans;
mod pace;
mod probation;
mod recorder;
mod recording;
mod resume;
mod samples;
mod shared_name;
mod shared_timeline;
mod spool;
mod upkeep;
mod watcher;

pub use event::{CaptureActivity, CaptureEvent};
pub use options::{CaptureJob, CaptureOptions, InvalidOption};
pub use recording::WATCHERS;
pub use spool::list_spooled;
pub(crate) use watcher::add_ttls;

use crate::{HistoryAccess, HistoryError, run_blocking};
use advice::{Explain, FailureKind};
use cluster::ClusterSamples;
use copies::UploadedCopies;
use etcd_live::one_line;
use futures::future::LocalBoxFuture;
use jiff::Timestamp;
use probation::Probation;
use recording::{Recording, RecordingEnd};
use repository::{
    Repository, RepositoryError,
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
use tokio::{
    sync::{Notify, watch},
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
    start(job, tell, Box::pin(stop)).await
}

fn start<'a>(
    job: &'a CaptureJob,
    tell: &'a dyn Fn(CaptureEvent),
    stop: LocalBoxFuture<'a, ()>,
) -> LocalBoxFuture<'a, Result<(), HistoryError>> {
    Box::pin(run(job, tell, stop))
}

async fn run(
    job: &CaptureJob,
    tell: &dyn Fn(CaptureEvent),
    stop: LocalBoxFuture<'_, ()>,
) -> Result<(), HistoryError> {
    job.target.store.check_writable().map_err(RepositoryError::from)?;
    let _running = pace::RunningCapture::count();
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
        guarded_id: RefCell::default(),
        would_expose: Cell::new(false),
        is_history_authenticated: Cell::new(false),
        last_stored: watch::Sender::default(),
        repository_id: job.known_repository.clone().map(OnceCell::from).unwrap_or_default(),
        was_marker_missing: Cell::new(false),
        recorded: Cell::default(),
        started: Cell::default(),
        probation: RefCell::default(),
        spooled: Notify::new(),
        survey_needed: Notify::new(),
        troubles: RefCell::default(),
    };
    capture.report_orphans().await;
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
    /// The ID of the repository that has passed the check against exposing encrypted data.
    guarded_id: RefCell<Option<String>>,
    /// Whether that check has failed since, because the cluster's backups are now encrypted.
    would_expose: Cell<bool>,
    /// Whether the history since the latest base was checked, and only this capture has added to it.
    is_history_authenticated: Cell<bool>,
    /// The latest uploaded segment, which shows whether new objects are locked.
    last_stored: watch::Sender<Option<SegmentName>>,
    /// The id of the repository, once it is known. None is made in its place if it is gone.
    repository_id: OnceCell<String>,
    /// Whether the marker was missing when the repository was last opened.
    was_marker_missing: Cell<bool>,
    /// What was sampled during the current recording.
    cluster: RefCell<ClusterSamples>,
    /// The timeline that is being recorded, or was when the capture stopped.
    recorded: Cell<Option<TimelineId>>,
    /// The timeline that this capture has just started, so that no other one can be recording it.
    started: Cell<Option<TimelineId>>,
    /// Set while the changes of a resumed recording are held back.
    probation: RefCell<Option<Probation>>,
    /// Wakes the upload.
    spooled: Notify,
    /// Wakes the upkeep when an upload finds that the repository or the timeline is gone.
    survey_needed: Notify,
    /// What fails at present, and when that was last told.
    troubles: RefCell<BTreeMap<CaptureActivity, Instant>>,
}

impl Capture<'_> {
    async fn record_timelines(&self, stop: impl Future<Output = ()>) -> Result<(), HistoryError> {
        // Members that differ would end one timeline after the other, each with a snapshot.
        const PAUSE_MAX: Duration = Duration::from_secs(300);
        let (mut stop, mut pause) = (pin!(stop), Backoff::up_to(PAUSE_MAX));
        let mut start = tokio::select! {
            () = &mut stop => return Ok(()),
            start = Box::pin(self.find_first_start()) => start?,
        };
        loop {
            let (timeline, began) = (start.index.timeline, Instant::now());
            let cluster_id = start.cluster_id;
            let started_after = start.index.revisions().last;
            self.cluster.take();
            self.recorded.set(Some(timeline));
            let is_resumed = self.started.take() != Some(timeline);
            let probation =
                Probation::new(timeline, start.index.revisions().last, start.index.until);
            self.probation.replace(is_resumed.then_some(probation));
            let end = Recording::run(self, start, &mut stop).await;
            // A capture that has recorded for longer takes its place back once.
            let is_contested = matches!(end, RecordingEnd::Superseded)
                && began.elapsed() < shared_name::RIVAL_REACTS_WITHIN;
            let ended = match end {
                RecordingEnd::Stopped => return Ok(()),
                RecordingEnd::Diverged(reason) => Some((timeline, reason)),
                RecordingEnd::Interrupted | RecordingEnd::Superseded => None,
            };
            self.recorded.set(None);
            if began.elapsed() > PAUSE_MAX {
                pause = Backoff::up_to(PAUSE_MAX);
            }
            let resuming = async {
                if ended.is_some() {
                    pause.wait().await;
                } else {
                    sleep(Duration::from_secs(1)).await;
                }
                if is_contested {
                    self.wait_for_rival(cluster_id, timeline, started_after).await;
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
            // They go one after the other, so that the repository never shows a gap that is no
            // hole.
            for name in names.iter().take_while(|name| self.admit_upload(name)) {
                // The spool may have segments for another repository that has had this URL.
                let Some(repository) = self.open_for_upload(name.timeline).await? else {
                    // More of it would follow, until a survey ends the recording.
                    if self.recorded.get() == Some(name.timeline) {
                        self.survey_needed.notify_one();
                        let url = self.job.target.store.url().to_owned();
                        return Err(HistoryError::TimelineGone {
                            url,
                            number: name.timeline.number,
                        });
                    }
                    self.set_aside(names).await?;
                    break;
                };
                let (blocks, encoding) = (self.spool.read(name)?, &self.job.target.encoding);
                let blocks = repository::history::encrypt_plain_blocks(
                    &self.job.cluster,
                    *name,
                    blocks,
                    encoding,
                )?;
                let stored = repository.write_segment(&self.job.cluster, &blocks).await?;
                self.spool.remove(name, self.copies.reserve(name, &blocks));
                if let Some(segment) = stored {
                    self.last_stored.send_replace(stored);
                    let caught_up = blocks.iter().map(|block| block.index.caught_up).max();
                    (self.tell)(CaptureEvent::Stored {
                        segment,
                        caught_up: caught_up.unwrap_or(segment.until),
                        spool_bytes: self.spool.bytes(),
                    });
                }
            }
        }
        self.report(CaptureActivity::CleanSpool, self.spool.delete_leftovers());
        Ok(())
    }

    /// Returns the repository if it has the timeline. This is checked for every segment, because a
    /// disk can be unmounted and a bucket can be emptied.
    async fn open_for_upload(
        &self,
        timeline: TimelineId,
    ) -> Result<Option<Repository>, HistoryError> {
        let opened = self.open_guarded_repository().await;
        if let Err(HistoryError::Repository(RepositoryError::Gone { .. })) = opened {
            self.survey_needed.notify_one();
        }
        let repository = opened?;
        Ok(repository.has_timeline(&self.job.cluster, timeline).await?.then_some(repository))
    }

    /// Uploads what is left when the capture ends. Fails if revisions stay behind in the spool.
    async fn drain_spool(&self) -> Result<(), HistoryError> {
        let (kind, mut why) = match timeout(STOP_PATIENCE, self.upload_spool()).await {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(error)) => (error.kind(), one_line(&error)),
            Err(_) => (FailureKind::StoreUnreachable, "the upload timed out".to_owned()),
        };
        let mut names = self.spool.list()?;
        if self.spool.uses_memory() {
            why.push_str("; the spool could not be written either");
        } else if !names.is_empty() {
            (self.tell)(CaptureEvent::LeftInSpool { dir: self.spool.dir().to_owned() });
        }
        names.retain(|name| !name.revisions.is_empty());
        let Some(latest) = names.last() else { return Ok(()) };
        let oldest = names.iter().find(|name| name.timeline == latest.timeline).unwrap_or(latest);
        let revisions = RevisionRange { after: oldest.revisions.after, ..latest.revisions };
        Err(HistoryError::Unstored { revisions, kind, why })
    }

    /// Fails if the repository was replaced. Only the next recording accepts the new one.
    async fn open_guarded_repository(&self) -> Result<Repository, HistoryError> {
        let repository = self.open_history().await?.repository;
        if let Some(id) = self.find_replaced_id(&repository) {
            let url = repository.store().url().to_owned();
            return Err(RepositoryError::Gone { url, id, view: None }.into());
        }
        self.guard_once(&repository).await?;
        Ok(repository)
    }

    /// Returns the ID of the capture's repository if this is another one.
    fn find_replaced_id(&self, found: &Repository) -> Option<String> {
        self.guarded_id.borrow().clone().filter(|id| id != found.id())
    }

    /// Uploads and recordings can start from the spool, before any repository was checked.
    async fn guard_once(&self, repository: &Repository) -> Result<(), HistoryError> {
        // A directory costs no request, so it need not wait for the next survey.
        let is_directory = repository.store().is_directory();
        if self.guarded_id.borrow().is_none() || self.would_expose.get() || is_directory {
            self.guard(repository).await?;
        }
        Ok(())
    }

    /// Refuses to add unencrypted history to encrypted backups, or else accepts the repository.
    async fn guard(&self, repository: &Repository) -> Result<(), HistoryError> {
        let checked = backup::refuse_to_expose(&self.job.cluster, &self.job.target).await;
        self.would_expose.set(checked.is_err());
        checked.map_err(Box::new)?;
        // Without a marker or a known ID, the ID may differ each time.
        if self.repository_id.get().is_some() || !repository.was_marker_missing() {
            self.guarded_id.replace(Some(repository.id().to_owned()));
        }
        Ok(())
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
        let id = self.repository_id.get_or_init(|| repository.id().to_owned());
        if self.job.refuses_other_repository && id != repository.id() {
            let url = repository.store().url().to_owned();
            return Err(RepositoryError::Gone { url, id: id.clone(), view: None }.into());
        }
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
        if outcome.as_ref().is_err_and(|error| error.kind() == FailureKind::Spool) {
            // The next attempt may need their disk space.
            self.copies.clear();
        }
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
