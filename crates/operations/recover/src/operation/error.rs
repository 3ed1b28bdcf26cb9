//! Why an operation has ended early.

use crate::{
    BuildError, ChosenBackup, DiscoveryError, JournalError, PlanError, RecoveryPlan, RunError,
};
use advice::LossRefused;
use history::HistoryError;
use source::SourceError;
use std::io;

/// Why an operation has ended early, with what a front end needs to suggest the next command.
/// `E` is the error of the front end's callbacks.
#[derive(Debug)]
#[expect(missing_docs, reason = "the text of each variant describes its fields")]
pub enum RecoveryError<E> {
    /// A callback has failed.
    Frontend(E),
    /// The user has interrupted the operation.
    Interrupted,
    /// A host, a step or the journal has failed.
    Run(RunError),
    /// A host's files cannot be read from the backups.
    Discovery(DiscoveryError),
    /// The repository does not show which point to restore.
    History(HistoryError),
    /// The backup cannot be fetched, or is damaged.
    Source(SourceError),
    /// The point has a loss that the user has not accepted.
    Loss(LossRefused),
    /// A file on this machine cannot be read or written.
    Io(io::Error),
    /// There is no plan. The backup is the one that the members were compared with.
    Plan { error: PlanError, backup: Option<Box<ChosenBackup>> },
    /// The damaged data of the plan's member cannot be examined.
    Rebuild { error: RunError, plan: Box<RecoveryPlan> },
    /// The data of the plan's member cannot be restored.
    MemberData { error: RunError, plan: Box<RecoveryPlan> },
    /// The unfinished run cannot be resumed with these options.
    OtherOptions { run: String, options: OtherOptions },
    /// The run has stopped. It can be resumed or rolled back.
    Unfinished { run: String, cause: Box<Self> },
    /// The run has failed before it changed a host, perhaps because another run was faster.
    Discarded { run: String, is_preempted: bool, cause: Box<Self> },
}

/// How an unfinished run was started, unlike the request to resume it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OtherOptions {
    /// It installs only files.
    InstallsFiles,
    /// It also restores data.
    RestoresData,
    /// It suspends no Jobs, and the controllers may have started already.
    RunsJobs,
}

impl<E> RecoveryError<E> {
    /// Adds that the plan's run stays unfinished.
    pub(super) fn leaving(self, plan: &RecoveryPlan) -> Self {
        Self::Unfinished { run: plan.run.clone(), cause: Box::new(self) }
    }

    pub(super) fn as_run_error(&self) -> Option<&RunError> {
        match self {
            Self::Run(error) | Self::MemberData { error, .. } => Some(error),
            _ => None,
        }
    }
}

impl<E> From<RunError> for RecoveryError<E> {
    fn from(error: RunError) -> Self {
        Self::Run(error)
    }
}

impl<E> From<JournalError> for RecoveryError<E> {
    fn from(error: JournalError) -> Self {
        Self::Run(error.into())
    }
}

impl<E> From<BuildError> for RecoveryError<E> {
    fn from(error: BuildError) -> Self {
        Self::Run(error.into())
    }
}

impl<E> From<DiscoveryError> for RecoveryError<E> {
    fn from(error: DiscoveryError) -> Self {
        Self::Discovery(error)
    }
}

impl<E> From<SourceError> for RecoveryError<E> {
    fn from(error: SourceError) -> Self {
        Self::Source(error)
    }
}

impl<E> From<LossRefused> for RecoveryError<E> {
    fn from(error: LossRefused) -> Self {
        Self::Loss(error)
    }
}

impl<E> From<io::Error> for RecoveryError<E> {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}
