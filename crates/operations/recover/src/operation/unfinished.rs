//! Whether an operation resumes the cluster's unfinished run, or supersedes it with a new plan.

use super::{Frontend, OperationEvent, Outcome, RecoveryError, wait};
use crate::{RecoveryPlan, RecoveryRun, RunStanding, RunState, RunStore};
use hosts::spec::ClusterSpec;

/// How an operation starts.
pub enum Start {
    /// With a new plan.
    New {
        /// The ID of the unfinished run that the plan supersedes.
        outdated: Option<String>,
    },
    /// With the plan of its unfinished run.
    Resume(Box<RecoveryPlan>),
}

/// The operation that may find an unfinished run.
pub(super) trait Successor {
    /// The member that it replaces, unless it recovers the whole cluster.
    fn replaced_member(&self) -> Option<&str>;

    /// The cluster as the operation describes it, or `None` if it has other hosts than the plan.
    fn describe_cluster(&self, plan: &RecoveryPlan) -> Option<ClusterSpec>;

    /// Why it supersedes a run that the hosts alone do not show to be outdated.
    fn find_reason(
        &self,
        _plan: &RecoveryPlan,
        _standing: &RunStanding,
        _has_started: bool,
    ) -> Option<&'static str> {
        None
    }
}

/// Finds the cluster's unfinished run, and decides whether it is resumed.
pub(super) fn find_start<F: Frontend>(
    frontend: &F,
    runs: &RunStore,
    cluster: &str,
    successor: &impl Successor,
) -> Outcome<Start, F> {
    let outdated = find_outdated(frontend, runs, cluster, successor)?;
    if outdated.is_none()
        && let Some(plan) = runs.find_resumable(cluster, successor.replaced_member())?
    {
        return Ok(Start::Resume(Box::new(plan)));
    }
    Ok(Start::New { outdated })
}

/// Returns the ID of the cluster's unfinished run if it is outdated.
fn find_outdated<F: Frontend>(
    frontend: &F,
    runs: &RunStore,
    cluster: &str,
    successor: &impl Successor,
) -> Outcome<Option<String>, F> {
    let newest = runs.newest_run(cluster)?.filter(|(plan, _)| !plan.files_only);
    let Some((mut plan, RunState::Unfinished)) = newest else { return Ok(None) };
    let (_, journal) = runs.open_run(&plan.run)?;
    frontend.report(OperationEvent::Selected { runs, run: &plan.run });
    let has_started = journal.has_started_cluster()?;
    let standing = match successor.describe_cluster(&plan) {
        Some(spec) => {
            plan = plan.clone().with_current_spec(spec).unwrap_or(plan);
            plan.by = Some(runs.current_holder()?);
            plan.agent = frontend.read_program().map_err(RecoveryError::Frontend)?;
            let fleet = frontend.connect(&plan.spec).map_err(RecoveryError::Frontend)?;
            let fleet = fleet.with_peers_of(&plan);
            let run = RecoveryRun { plan: &plan, journal: &journal, fleet: &fleet };
            wait(frontend, run.find_standing(successor.replaced_member().is_none()))
                .map_err(|error| error.leaving(&plan))?
        }
        None if has_started => RunStanding::Outdated("it has other hosts".to_owned()),
        None => return Ok(None),
    };
    let reason = match &standing {
        RunStanding::Outdated(reason) => Some(reason.as_str()),
        standing => successor.find_reason(&plan, standing, has_started),
    };
    let Some(reason) = reason else { return Ok(None) };
    let is_untouched = plan.replace.is_none() && !journal.has_begun("set-aside")?;
    frontend.report(OperationEvent::Outdated { run: &plan.run, reason, is_untouched });
    Ok(Some(plan.run))
}
