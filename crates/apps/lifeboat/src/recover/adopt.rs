//! `recover adopt`: a run whose machine is gone goes on from this one.

use super::{
    args::{ClusterArgs, PatienceArgs},
    confirm::unless_interrupted,
    next_commands::NextCommands,
    progress_view::show_progress,
};
use crate::context::CommandContext;
use crate::{
    interrupt::Interrupt,
    output,
    report::{Exit, Failure},
};
use recover::{AdoptError, find_adoptable_runs};

/// Take over a recovery that was started on another machine
///
/// Without RUN, lists the runs found on the hosts, and who started them. With RUN,
/// takes that run over so that you can resume, roll back or commit it from here.
/// The original process can no longer change the hosts. Unreachable hosts are
/// reported and skipped.
///
/// Example:
///   lifeboat recover adopt prod.yaml 20261122t160000-12ab
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct AdoptArgs {
    #[command(flatten)]
    pub(super) cluster: ClusterArgs,

    /// ID of the run to take over
    #[arg(value_name = "RUN")]
    run: Option<String>,

    #[command(flatten)]
    patience: PatienceArgs,
}

impl AdoptArgs {
    pub(super) fn run(self, context: &CommandContext, next: &NextCommands) -> Result<(), Failure> {
        let spec = self.cluster.load_spec()?;
        let runs = self.cluster.runs.open_store(context)?;
        let lock = runs.lock_cluster(&spec.cluster)?;
        let interrupt = Interrupt::watch()?;
        let mut fleet = self.patience.connect(&spec)?;
        let facts = unless_interrupted(&interrupt, fleet.inspect_answering_hosts())?;
        let (adoptable, absent) = (find_adoptable_runs(&facts), fleet.absent_labels());
        if adoptable.is_empty() {
            return Err(AdoptError::NoRuns { absent }.into());
        }
        let Some(wanted) = &self.run else {
            adoptable.iter().try_for_each(|run| output::print_result(&format!("{run}\n")))?;
            for run in adoptable.iter().map(|adoptable| &adoptable.claim.run) {
                match unless_interrupted(&interrupt, runs.open_own_run(run)) {
                    Ok(Some((plan, state))) => {
                        let follow_up = next.follow_up(&plan, state);
                        stderr_line!("help: run {run} belongs to this machine: {follow_up}");
                    }
                    _ => stderr_line!(
                        "help: only if that machine is permanently unavailable: {}",
                        next.adopt(run)
                    ),
                }
            }
            return Ok(());
        };
        if let Some((plan, state)) = unless_interrupted(&interrupt, runs.open_own_run(wanted))? {
            let (follow_up, status) = (next.follow_up(&plan, state), next.status(wanted));
            return Err(Failure::new(
                Exit::Refused,
                format!("run {wanted} already belongs to this machine"),
                format!("{follow_up}; `{status}` shows its progress"),
            ));
        }
        lock.name_run(wanted);
        let fleet = fleet.with_watcher(show_progress(&spec));
        let (plan, state) =
            unless_interrupted(&interrupt, runs.adopt(wanted, &adoptable, spec, &fleet))?;
        let cluster = &plan.spec.cluster;
        output::print_result(&format!("{cluster}: this machine has adopted run {wanted}\n"))?;
        if !absent.is_empty() {
            stderr_line!(
                "note: the run's progress on {} is not known; the next command checks it and \
                 must reach all hosts (`--retry-for 10m` waits for a host that is booting)",
                absent.join(", ")
            );
        }
        stderr_line!("help: {}", next.follow_up(&plan, state));
        Ok(())
    }
}
