//! `recover rollback` and `recover commit`: the two ways in which a run can end.

use super::{
    args::PatienceArgs,
    audit_record::record_rollback,
    confirm::{confirm_by_name, unless_interrupted},
    explain::explain_stop,
    local_member::to_login,
    next_commands::NextCommands,
    progress_view::show_progress,
    rollback_note::note_rollback,
    select_run::RunSelector,
};
use crate::{
    context::CommandContext, context::block_on, interrupt::Interrupt, output, report::Failure,
};
use recover::{
    RecoveryPlan, RecoveryRun, RollbackStage, RunError, RunState, RunStore, describe_not_serving,
    describe_rollback, list_old_data,
};

/// Roll back a recovery and restart the old cluster
///
/// Available until `recover commit`. Stops the members, moves the new data aside,
/// puts the old data back, and starts the old cluster and its clients. The new
/// data is kept. Rerun the command to resume. Exits with 3 if etcd then has
/// other data than was put back.
///
/// Example:
///   lifeboat recover rollback prod
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct RollbackArgs {
    #[command(flatten)]
    pub(super) selector: RunSelector,

    /// Skip the confirmation prompt
    #[arg(long, short = 'y')]
    yes: bool,

    #[command(flatten)]
    patience: PatienceArgs,
}

/// Finalise a recovery; it can no longer be rolled back
///
/// Removes the locks from the hosts. Delete the old data manually.
///
/// Example:
///   lifeboat recover commit prod
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct CommitArgs {
    #[command(flatten)]
    pub(super) selector: RunSelector,

    /// Accepted for scripts that pass it to every `recover` command; a commit has no prompt
    #[arg(long, short = 'y', hide = true)]
    yes: bool,

    #[command(flatten)]
    patience: PatienceArgs,
}

impl RollbackArgs {
    pub(super) fn run(self, context: &CommandContext, next: &NextCommands) -> Result<(), Failure> {
        let (runs, plan, journal) = self.selector.find_run(context)?;
        let lock = runs.lock_cluster(&plan.spec.cluster)?;
        lock.name_run(&plan.run);
        next.set_run(&runs, &plan.run);
        let is_local = plan.replace.as_ref().is_some_and(|it| !it.peers.is_empty());
        let options = is_local.then(|| context.connection.connect_options()).transpose()?;
        let mut fleet = self.patience.connect(&plan.spec)?.with_peers_of(&plan);
        fleet.login = options.as_ref().and_then(to_login);
        let run = RecoveryRun { plan: &plan, journal: &journal, fleet: &fleet };
        let interrupt = Interrupt::watch()?;
        let stage = unless_interrupted(&interrupt, run.prepare_rollback());
        match stage.map_err(|failure| name_later_run(failure, &runs, next))? {
            RollbackStage::Complete => stderr_line!("run {} was already rolled back", plan.run),
            RollbackStage::Discarded => output::print_result(&format!(
                "{}: run {} had made no changes and was discarded; nothing was started or stopped\n",
                plan.spec.cluster, plan.run
            ))?,
            RollbackStage::Needed(state) => {
                record_rollback(context, &plan);
                stderr_text!("{}", describe_rollback_start(&plan, state));
                // Whoever continues a rollback has confirmed it before.
                if state != RunState::RollingBack {
                    confirm_by_name(&plan, "roll back", self.yes, &interrupt)?;
                }
                note_rollback(context, &plan, &journal);
                let fleet = &fleet.with_watcher(show_progress(&plan.spec));
                roll_back(&RecoveryRun { plan: &plan, journal: &journal, fleet }, &interrupt)?;
            }
        }
        name_earlier_run(&runs, &plan, next)
    }
}

fn roll_back(run: &RecoveryRun<'_>, interrupt: &Interrupt) -> Result<(), Failure> {
    let outcome = unless_interrupted(interrupt, run.roll_back());
    let outcome = outcome.map_err(|failure| match run.journal.run_state() {
        // The old data is back, and only the health check of the old cluster was interrupted.
        Ok(RunState::RolledBack) => failure,
        _ => explain_stop(failure, "run the same command to resume".to_owned()),
    })?;
    output::print_result(&describe_rollback(run.plan, &run.journal.lines()?, &outcome))?;
    outcome.check_old_data()?;
    if outcome.has_lowered_counters(run.plan) {
        stderr_line!(
            "note: the revision and the raft term have gone back, so restart the etcd clients \
             that kept running, such as Patroni; until then, they may hang or miss changes"
        );
        info_line!(
            "help: take a backup, because the last one may have the data that was rolled back"
        );
    }
    // A rollback returns to the state before the recovery, which is usually an outage.
    if let Some(state) = describe_not_serving(run.plan, &outcome) {
        stderr_line!("note: {state}");
    }
    Ok(())
}

/// Reports an uncommitted run before `plan`: the rollback has returned to that run's data, not to
/// the original data.
fn name_earlier_run(
    runs: &RunStore,
    plan: &RecoveryPlan,
    next: &NextCommands,
) -> Result<(), Failure> {
    if let Some(earlier) = runs.find_followed_run(plan)? {
        stderr_line!(
            "help: the earlier run {earlier} is still in place and is not committed; to roll it back too, run `{}`",
            next.rollback(&earlier)
        );
    }
    Ok(())
}

/// Names the command for the later run, if this machine has it.
fn name_later_run(failure: Failure, runs: &RunStore, next: &NextCommands) -> Failure {
    let Some(RunError::Overtaken { later, is_final: false, .. }) = failure.error.downcast_ref()
    else {
        return failure;
    };
    let here = later.iter().find(|claim| runs.open_run(&claim.run).is_ok());
    let help = here.map(|claim| {
        format!("nothing was changed; roll back the later run first: {}", next.rollback(&claim.run))
    });
    Failure { help: help.or(failure.help), ..failure }
}

/// Says what is about to be rolled back.
fn describe_rollback_start(plan: &RecoveryPlan, state: RunState) -> String {
    let what = match &plan.replace {
        Some(replace) => format!("replacement of {}", replace.member),
        None => "recovery of the whole cluster".to_owned(),
    };
    let lost = match (state, &plan.replace) {
        (RunState::Finished, None) => {
            "; the old data lacks all writes since the recovery, so the new data is kept next to it"
        }
        _ => "",
    };
    format!(
        "{}: rollback of run {} ({what}, started {:.0}){lost}\n",
        plan.spec.cluster, plan.run, plan.made
    )
}

impl CommitArgs {
    pub(super) fn run(self, context: &CommandContext, next: &NextCommands) -> Result<(), Failure> {
        let (runs, plan, journal) = self.selector.find_run(context)?;
        let lock = runs.lock_cluster(&plan.spec.cluster)?;
        lock.name_run(&plan.run);
        let fleet = self.patience.connect(&plan.spec)?;
        let run = RecoveryRun { plan: &plan, journal: &journal, fleet: &fleet };
        let committed = block_on(async { Ok(run.commit(&runs).await?) });
        let result = match committed.map_err(|failure| name_later_run(failure, &runs, next))? {
            Some(earlier) => format!("{earlier}\n"),
            None => format!("is committed\n{}", list_old_data(&plan)),
        };
        output::print_result(&format!("{}: run {} {result}", plan.spec.cluster, plan.run))
    }
}
