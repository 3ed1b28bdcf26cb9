//! A capture of history that nobody attends, for `serve` and for the operator.
//!
//! * A capture that cannot begin is tried again, for as long as it is wanted.
//! * It begins anew when its certificates, passwords or endpoints have changed.
//! * What can be restored is known even while it cannot begin.

mod state;

pub use state::{CaptureSummary, RecordedHistory};

use advice::{Advice, Explain};
use etcd_live::one_line;
use futures::{FutureExt, future::select};
use history::{
    HistoryError,
    capture::{CaptureEvent, CaptureJob, capture},
};
use repository::{ClusterName, Repository, history::HistoryStatus};
use state::CaptureState;
use std::{cell::RefCell, convert::Infallible, panic::AssertUnwindSafe, pin::pin, time::Duration};
use tokio::{
    sync::{oneshot, watch},
    time::sleep,
};

/// How long a backup waits for the writer's lease where a capture may be making a base, which takes as long as any backup.
pub const BASE_PATIENCE: Duration = Duration::from_hours(1);

const FIRST_PAUSE: Duration = Duration::from_secs(1);

/// This is well below the five minutes after which Kubernetes has etcd forget its changes.
const LONGEST_PAUSE: Duration = Duration::from_mins(1);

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

/// Captures until `stop` is ready, and returns when what was recorded is stored. If it is dropped, the capture stops likewise.
pub async fn keep_capturing(
    owner: impl CaptureOwner,
    segment_age: Duration,
    stop: impl Future<Output = ()>,
) {
    let (wanted, unwanted) = watch::channel(());
    let (running, ended) = oneshot::channel::<()>();
    let runtime = tokio::runtime::Handle::current();
    // The future is not `Send`. It gets no thread of the runtime's pool, which hundreds of captures would use up for good.
    std::thread::spawn(move || {
        let state = RefCell::new(CaptureState::new(segment_age));
        runtime.block_on(CaptureSupervisor { owner, state, unwanted }.run());
        drop(running);
    });
    stop.await;
    drop(wanted);
    let _ = ended.await;
}

struct CaptureSupervisor<O> {
    owner: O,
    state: RefCell<CaptureState>,
    /// Its sender is dropped when the capture is to stop.
    unwanted: watch::Receiver<()>,
}

impl<O: CaptureOwner> CaptureSupervisor<O> {
    async fn run(self) {
        select(pin!(self.repeat_attempts()), pin!(self.keep_surveying())).await;
    }

    async fn repeat_attempts(&self) {
        let mut pause = Duration::ZERO;
        while self.unless_stopped(sleep(pause)).await.is_some() {
            let outcome = AssertUnwindSafe(self.attempt_capture()).catch_unwind().await;
            let why = match outcome {
                Ok(Ok(())) => {
                    pause = Duration::ZERO;
                    continue;
                }
                Ok(Err(why)) => why,
                Err(_) => "internal error in Lifeboat; report it with the stack trace from stderr"
                    .to_owned(),
            };
            let text = format!("cannot start history capture; retrying: {why}");
            if self.update_state(|state| state.record_failed_start(&text)) {
                self.owner.report_event(&text, true);
            }
            pause = (pause * 2).clamp(FIRST_PAUSE, LONGEST_PAUSE);
        }
    }

    async fn attempt_capture(&self) -> Result<(), String> {
        let preparing =
            async { (self.owner.digest_inputs().await, self.owner.prepare_job().await) };
        let Some((inputs, job)) = self.unless_stopped(preparing).await else { return Ok(()) };
        let stop = self.unless_stopped(self.wait_for_other_inputs(inputs)).map(drop);
        let outcome = capture(&job?, &|event| self.handle_event(event), stop).await;
        self.update_state(CaptureState::forget_troubles);
        if let Err(error @ HistoryError::Unstored { .. }) = &outcome {
            self.owner.report_event(&one_line(error), true);
            return Ok(());
        }
        outcome.map_err(|error| self.owner.explain_failure(&one_line(&error), &error.advice()))
    }

    async fn wait_for_other_inputs(&self, inputs: Option<u64>) {
        loop {
            sleep(LONGEST_PAUSE).await;
            if self.owner.digest_inputs().await.is_some_and(|now| Some(now) != inputs) {
                return self.owner.report_event(
                    "restarting history capture: the etcd or store connection settings changed",
                    false,
                );
            }
        }
    }

    fn handle_event(&self, event: CaptureEvent) {
        let text = match &event {
            CaptureEvent::Failed { advice, .. } => {
                self.owner.explain_failure(&event.to_string(), advice)
            }
            _ => event.to_string(),
        };
        if !event.is_routine() {
            self.owner.report_event(&text, event.is_warning());
        }
        self.update_state(|state| state.record_event(event, text));
    }

    /// Lists the repository while the capture's own events do not tell what can be restored.
    async fn keep_surveying(&self) -> Infallible {
        let mut pause = Duration::ZERO;
        loop {
            if self.state.borrow().is_extending_history() {
                pause = FIRST_PAUSE;
            } else {
                let status = self.read_status().await;
                self.update_state(|state| state.record_survey(status));
                pause = (pause * 2).clamp(FIRST_PAUSE, LONGEST_PAUSE);
            }
            sleep(pause).await;
        }
    }

    /// What is wrong with the store is told by the capture itself.
    async fn read_status(&self) -> Option<HistoryStatus> {
        let (repository, cluster) = self.owner.open_repository().await?;
        let (catalog, listing) =
            futures::try_join!(repository.history(&cluster), repository.backups(&cluster)).ok()?;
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
