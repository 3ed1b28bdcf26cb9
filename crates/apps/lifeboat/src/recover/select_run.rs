//! Selects the run of a command that names no cluster's file.

use super::args::RunsArgs;
use crate::context::CommandContext;
use crate::report::Failure;
use recover::{Journal, RecoveryPlan, RunStore};

/// Which run is meant.
#[derive(Debug, clap::Args)]
pub(super) struct RunSelector {
    /// Run ID, or a cluster name for its latest run [default: the latest run of the only cluster]
    #[arg(value_name = "RUN|CLUSTER")]
    run: Option<String>,

    #[command(flatten)]
    pub(super) runs: RunsArgs,
}

impl RunSelector {
    /// Finds the run, and prepares its plan for this process.
    pub(super) fn find_run(
        &self,
        context: &CommandContext,
    ) -> Result<(RunStore, RecoveryPlan, Journal), Failure> {
        let runs = self.runs.open_store(context)?;
        let (mut plan, journal) = runs.find_run(self.run.as_deref())?;
        plan.by = Some(runs.current_holder()?);
        Ok((runs, plan, journal))
    }
}
