//! A capture of history that nobody attends, for `serve` and for the operator.
//!
//! * A capture that cannot begin is tried again, for as long as it is wanted.
//! * It begins anew when its certificates, passwords or endpoints have changed.
//! * What can be restored is known even while it cannot begin.
//! * All captures share a few threads, and their starts are staggered.

mod metrics;
mod state;
mod threads;

pub use state::{CaptureSummary, RecordedHistory};

use crate::{Failure, limits::explain_limit, starts::wait_for_turn};
use advice::{Advice, Explain};
use etcd_live::{LiveError, choose, one_line};
use futures::{FutureExt, future::select};
use history::{
    HistoryError,
    capture::{CaptureEvent, CaptureJob, capture},
};
use jiff::Timestamp;
use repository::{ClusterName, Repository, history::HistoryStatus};
use state::CaptureState;
use std::{
    cell::{Cell, RefCell},
    convert::Infallible,
    panic::AssertUnwindSafe,
    pin::pin,
    time::Duration,
};
use tokio::{
    sync::{Notify, oneshot, watch},
    time::{sleep, timeout},
};

const CANNOT_START: &str = "cannot start history capture; retrying";

const FIRST_PAUSE: Duration = Duration::from_secs(1);

/// This is well below the five minutes after which Kubernetes has etcd forget its changes.
const LONGEST_PAUSE: Duration = Duration::from_mins(1);

/// The longest pause between listings that succeed. Each lists the cluster's entire history.
const LONGEST_SURVEY_PAUSE: Duration = Duration::from_hours(1);

/// Whoever wants a capture. Failures are texts in the owner's own words, with what to do about them.
pub trait CaptureOwner: Send + 'static {
    /// Reads all that a capture needs. It is called for each attempt.
    fn prepare_job(&self) -> impl Future<Output = Result<CaptureJob, String>>;

    /// Returns a number that changes when another job would be prepared, or nothing if that cannot be told now.
    fn digest_inputs(&self) -> impl Future<Output = Option<u64>>;

    /// Opens the repository, if there is one, without asking etcd.
    fn open_repository(&self) -> impl Future<Output = Option<(Repository, ClusterName)>>;

    /// Joins an error and its advice.
    fn explain_failure(&self, error: &str, advice: &Advice) -> String;

    /// Tells people of something that has happened.
    fn report_event(&self, text: &str, is_warning: bool);

    /// Takes the newest state. The first comes when the repository has answered or failed.
    fn show_summary(&self, summary: CaptureSummary);
}

/// Opens or creates the repository of a job that knows none yet, and binds the job to it. The
/// owner can then remember the repository before the capture writes to it.
pub async fn adopt_repository(job: &mut CaptureJob) -> Result<Repository, Failure> {
    // kine can never be backed up, so it gets no repository. The capture reports other errors.
    if let Err(error @ LiveError::Kine { .. }) = choose(&job.connector, &job.endpoints).await {
        return Err(Failure::from(&error));
    }
    let (store, known) = (job.target.store.clone(), job.known_repository.as_deref());
    let opened = Repository::open_or_create_unless_known(store, Timestamp::now(), known).await;
    let repository = opened.map_err(|error| Failure::from(&error))?;
    job.known_repository = Some(repository.id().to_owned());
    Ok(repository)
}

/// Captures until `stop` is ready, and returns when what was recorded is stored. If it is dropped, the capture stops likewise.
pub async fn keep_capturing(
    owner: impl CaptureOwner,
    segment_age: Duration,
    stop: impl Future<Output = ()>,
) {
    let mut stop = pin!(stop);
    let thread = loop {
        match threads::next_thread() {
            Ok(thread) => break thread,
            Err(error) => {
                let why = explain(&owner, &error.to_string(), &Advice::NONE);
                owner.report_event(&format!("{CANNOT_START}: {why}"), true);
            }
        }
        if timeout(LONGEST_PAUSE, &mut stop).await.is_ok() {
            return;
        }
    };
    let (wanted, unwanted) = watch::channel(());
    let (running, ended) = oneshot::channel::<()>();
    let _ = thread.send(Box::new(move || {
        let state = RefCell::new(CaptureState::new(segment_age));
        let supervisor = CaptureSupervisor { owner, state, unwanted, survey_due: Notify::new() };
        supervisor.run().map(|()| drop(running)).boxed_local()
    }));
    stop.await;
    drop(wanted);
    let _ = ended.await;
}

fn explain(owner: &impl CaptureOwner, error: &str, advice: &Advice) -> String {
    match explain_limit(error) {
        Some((error, advice)) => owner.explain_failure(&error, &advice),
        None => owner.explain_failure(error, advice),
    }
}

struct CaptureSupervisor<O> {
    owner: O,
    state: RefCell<CaptureState>,
    /// Its sender is dropped when the capture is to stop.
    unwanted: watch::Receiver<()>,
    /// Notified when a new listing may show more than the last one.
    survey_due: Notify,
}

impl<O: CaptureOwner> CaptureSupervisor<O> {
    async fn run(self) {
        if let Some(turn) = self.unless_stopped(wait_for_turn(Duration::ZERO)).await {
            select(pin!(self.repeat_attempts(turn)), pin!(self.repeat_surveys())).await;
        }
    }

    async fn repeat_surveys(&self) -> Infallible {
        loop {
            let Err(panic) = AssertUnwindSafe(self.keep_surveying()).catch_unwind().await;
            let why = Failure::of_caught(panic).with_hint();
            self.owner.report_event(&format!("cannot list history; retrying: {why}"), true);
            sleep(LONGEST_PAUSE).await;
        }
    }

    async fn repeat_attempts(&self, mut turn: oneshot::Sender<()>) {
        let mut pause = Duration::ZERO;
        loop {
            let outcome = AssertUnwindSafe(self.attempt_capture(turn)).catch_unwind().await;
            match outcome.unwrap_or_else(|panic| Err(Failure::of_caught(panic).with_hint())) {
                Ok(()) => pause = Duration::ZERO,
                Err(why) => {
                    let text = format!("{CANNOT_START}: {why}");
                    if self.update_state(|state| state.record_failed_start(&text)) {
                        self.owner.report_event(&text, true);
                    }
                    pause = (pause * 2).clamp(FIRST_PAUSE, LONGEST_PAUSE);
                }
            }
            let Some(next) = self.unless_stopped(wait_for_turn(pause)).await else { return };
            turn = next;
        }
    }

    async fn attempt_capture(&self, turn: oneshot::Sender<()>) -> Result<(), String> {
        let preparing =
            async { (self.owner.digest_inputs().await, self.owner.prepare_job().await) };
        let Some((inputs, job)) = self.unless_stopped(preparing).await else { return Ok(()) };
        let stop = self.unless_stopped(self.wait_for_other_inputs(inputs)).map(drop);
        let turn = Cell::new(Some(turn));
        let job = job?;
        let delays = audit::UploadDelays::new(job.target.store.clone(), job.cluster.clone());
        let handle_event = |event: CaptureEvent| {
            match &event {
                CaptureEvent::Watching { .. } => turn.set(None),
                CaptureEvent::Stored { segment, .. } => delays.observe(segment),
                _ => {}
            }
            self.handle_event(event);
        };
        let outcome = capture(&job, &handle_event, stop).await;
        self.update_state(CaptureState::forget_troubles);
        if let Err(error @ HistoryError::Unstored { .. }) = &outcome {
            self.owner.report_event(&one_line(error), true);
            return Ok(());
        }
        outcome.map_err(|error| explain(&self.owner, &one_line(&error), &error.advice()))
    }

    async fn wait_for_other_inputs(&self, inputs: Option<u64>) {
        loop {
            sleep(LONGEST_PAUSE).await;
            if self.owner.digest_inputs().await.is_some_and(|now| Some(now) != inputs) {
                return self.owner.report_event(
                    "restarting history capture: its connection settings or recipients are outdated",
                    false,
                );
            }
        }
    }

    fn handle_event(&self, event: CaptureEvent) {
        let text = match &event {
            CaptureEvent::Failed { advice, .. } => explain(&self.owner, &event.to_string(), advice),
            _ => event.to_string(),
        };
        if !event.is_routine() {
            self.owner.report_event(&text, event.is_warning());
        }
        let before = self.state.borrow().describe_progress();
        self.update_state(|state| state.record_event(event, text));
        if self.state.borrow().describe_progress() != before {
            self.survey_due.notify_one();
        }
    }

    /// Lists the repository while the capture's own events do not tell what can be restored.
    async fn keep_surveying(&self) -> Infallible {
        let mut pause = Duration::ZERO;
        loop {
            if !self.state.borrow().needs_survey() {
                pause = LONGEST_SURVEY_PAUSE;
            } else {
                let status = self.read_status().await;
                let longest = if status.is_some() { LONGEST_SURVEY_PAUSE } else { LONGEST_PAUSE };
                self.update_state(|state| state.record_survey(status));
                pause = (pause * 4).clamp(FIRST_PAUSE, longest);
            }
            sleep(FIRST_PAUSE).await;
            if timeout(pause - FIRST_PAUSE, self.survey_due.notified()).await.is_ok() {
                pause = Duration::ZERO;
            }
        }
    }

    /// What is wrong with the store is told by the capture itself.
    async fn read_status(&self) -> Option<HistoryStatus> {
        let (repository, cluster) = self.owner.open_repository().await?;
        let (mut catalog, listing) =
            futures::try_join!(repository.history(&cluster), repository.backups(&cluster)).ok()?;
        let _ = repository.confirm_history(&cluster, &mut catalog).await;
        Some(HistoryStatus::new(&catalog, &listing))
    }

    fn update_state<T>(&self, change: impl FnOnce(&mut CaptureState) -> T) -> T {
        let mut state = self.state.borrow_mut();
        let result = change(&mut state);
        if let Some(summary) = state.summarize() {
            self.owner.show_summary(summary);
        }
        result
    }

    async fn unless_stopped<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let mut unwanted = self.unwanted.clone();
        tokio::select! {
            biased;
            _ = unwanted.changed() => None,
            done = work => Some(done),
        }
    }
}
