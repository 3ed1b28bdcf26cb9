//! The whole operation: plans a run or resumes one, has it confirmed, and carries it out.
//!
//! It asks a [`Frontend`] for whatever depends on flags, config files or a terminal. It is
//! synchronous, because those callbacks prompt and block.

mod backup;
mod dry_run;
mod error;
mod execution;
mod hold;
mod prefetch;
mod proposal;
mod questions;
mod replace;
mod restore;
mod unfinished;

pub use backup::{BackupReader, BackupSource};
pub use error::{OtherOptions, RecoveryError};
pub use proposal::{Located, Proposed};
pub use questions::Question;
pub use replace::{Replacement, ReplacementFrontend, ReplacementOptions};
pub use restore::{Recovery, RecoveryFrontend, RecoveryOptions};
pub use unfinished::Start;

use crate::{
    AgentProgram, BuiltData, ClusterLock, Fleet, Journal, RecoveryPlan, RecoveryRun, Review,
    RunError, RunStore, VerifiedCluster,
};
use data_dir::StateReport;
use futures::future::LocalBoxFuture;
use hosts::spec::ClusterSpec;
use runtime::block_on;
use std::fmt;

/// The result of an operation that works for the front end `F`.
type Outcome<T, F> = Result<T, RecoveryError<<F as Frontend>::Error>>;

/// What every operation needs from its caller.
pub trait Frontend {
    /// Why a callback has failed. It comes back in [`RecoveryError::Frontend`].
    type Error: fmt::Display;

    /// Prepares the connections to the hosts, with the user's login for etcd.
    fn connect(&self, spec: &ClusterSpec) -> Result<Fleet, Self::Error>;

    /// Reads the program that is copied to the hosts.
    fn read_program(&self) -> Result<AgentProgram, Self::Error>;

    /// Shows a plan that is about to run. Fails with its first refusal, if it has one.
    fn show_plan(&self, plan: &RecoveryPlan, review: &Review) -> Result<(), Self::Error>;

    /// Fails unless the user agrees to the plan that was shown.
    fn confirm(&self, plan: &RecoveryPlan, review: &Review) -> Result<(), Self::Error>;

    /// Prepares the connections for the steps of a confirmed plan.
    fn watch_steps(&self, plan: &RecoveryPlan, fleet: Fleet) -> Fleet;

    /// Receives what happens outside of the steps.
    fn report(&self, event: OperationEvent<'_>);

    /// Whether the user has asked to stop.
    fn is_interrupted(&self) -> bool;

    /// Completes when the user asks to stop.
    fn wait_for_interrupt(&self) -> LocalBoxFuture<'_, ()>;
}

/// What happens outside of the steps of a run.
#[derive(Clone, Copy)]
#[expect(missing_docs, reason = "the text of each variant describes its fields")]
pub enum OperationEvent<'a> {
    /// The operation works on this stored run from now on.
    Selected { runs: &'a RunStore, run: &'a str },
    /// An unfinished run is superseded. If it has replaced no data, it can be rolled back instead.
    Outdated { run: &'a str, reason: &'a str, is_untouched: bool },
    /// Work that may take long has started.
    Progress(&'a str),
    /// Something that the user should know.
    Remark(&'a str),
    /// Something that the user must act on.
    Warning(&'a str),
    /// A member's data was read or rebuilt.
    MemberState(&'a StateReport),
}

/// A run whose steps are all done.
pub struct FinishedRun {
    /// What it has done.
    pub plan: RecoveryPlan,
    /// The data that it has installed. A replacement builds none.
    pub built: BuiltData,
    /// The state of the cluster.
    pub verified: VerifiedCluster,
    journal: Journal,
    fleet: Fleet,
    /// No other run starts while the front end reports on this one.
    _lock: ClusterLock,
}

impl FinishedRun {
    /// The run, for further queries of its hosts.
    pub fn run(&self) -> RecoveryRun<'_> {
        RecoveryRun { plan: &self.plan, journal: &self.journal, fleet: &self.fleet }
    }
}

/// Runs `work` until it ends, or the user interrupts it.
fn wait<F: Frontend, T>(
    frontend: &F,
    work: impl Future<Output = Result<T, impl Into<RecoveryError<F::Error>>>>,
) -> Outcome<T, F> {
    block_on(async {
        tokio::select! {
        biased;
        () = frontend.wait_for_interrupt() => Err(RecoveryError::Interrupted),
        result = work => result.map_err(Into::into), }
    })
}

/// Stores a confirmed plan as a run, after it has ended the `outdated` run that the plan supersedes.
fn begin_run<F: Frontend>(
    frontend: &F,
    runs: &RunStore,
    plan: &RecoveryPlan,
    fleet: &Fleet,
    outdated: Option<&str>,
) -> Outcome<Journal, F> {
    if let Some(run) = outdated {
        let (mut plan, journal) = runs.open_run(run)?;
        plan.by = Some(runs.current_holder()?);
        wait(frontend, RecoveryRun { plan: &plan, journal: &journal, fleet }.close_outdated())?;
    }
    Ok(runs.begin_run(plan)?)
}

/// Records what an error leaves of a run. One that has changed nothing is discarded, unless the
/// user has interrupted it.
fn end_broken_run<F: Frontend>(
    frontend: &F,
    run: &RecoveryRun<'_>,
    error: RecoveryError<F::Error>,
) -> RecoveryError<F::Error> {
    let is_preempted = error.as_run_error().is_some_and(RunError::is_preempted);
    let is_discarded = !frontend.is_interrupted()
        && matches!(block_on(run.drop_if_untouched(is_preempted)), Ok(true));
    if !is_discarded {
        return error.leaving(run.plan);
    }
    RecoveryError::Discarded { run: run.plan.run.clone(), is_preempted, cause: Box::new(error) }
}
