//! What the checks before a run have found, printed.

use super::{args::ClusterArgs, next_commands::NextCommands};
use crate::report::{Exit, Failure};
use recover::RecoveryPlan;

/// Prints the warnings. Fails if the run cannot begin.
pub(super) fn check_plan(plan: &RecoveryPlan, cluster: &ClusterArgs) -> Result<(), Failure> {
    let findings = plan.run_preflight(std::env::consts::ARCH);
    let own_runs = cluster.runs.open_store()?.runs_of_cluster(&plan.spec.cluster)?;
    let state_here =
        |run: &str| own_runs.iter().find(|(known, _)| known.run == run).map(|(_, state)| *state);
    let next = NextCommands::for_cluster(cluster);
    let held = findings.held.iter();
    let held = held.map(|held| next.describe_held_hosts(held, state_here(&held.claim.run)));
    let problems: Vec<_> = held.chain(findings.problems).collect();
    for warning in &findings.warnings {
        stderr_line!("warning: {warning}");
    }
    if problems.is_empty() {
        return Ok(());
    }
    let lines: String = problems.iter().map(|problem| format!("\n  {problem}")).collect();
    Err(Failure::new(
        Exit::Refused,
        format!("preflight checks failed; nothing was stopped:{lines}"),
        "fix the listed problems, then run the same command again",
    ))
}
