//! `recover rollback` and `recover commit`: the two ways in which a run can end.

use super::{
    args::PatienceArgs,
    confirm::{check_run_on_hosts, confirm_by_name, unless_interrupted},
    next_commands::NextCommands,
    progress_view::ProgressView,
    run::explain_stop,
    select_run::RunSelector,
};
use crate::{
    context::CommandContext,
    interrupt::Interrupt,
    output,
    report::{Exit, Failure},
};
use recover::{
    Fleet, Journal, RecoveryPlan, RecoveryRun, RunElsewhere, RunError, RunOutcome, RunState,
    RunStore, describe_rollback, list_old_data, warn_not_serving,
};

/// Roll back a recovery and restart the old cluster
///
/// Available until `recover commit`. Stops the members, moves the new data aside,
/// puts the old data back, and starts the old cluster and its clients. The new
/// data is kept. Rerun the command to resume.
///
/// Example:
///   lifeboat recover rollback prod
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct RollbackArgs {
    #[command(flatten)]
    selector: RunSelector,

    /// Skip the confirmation prompt
    #[arg(long)]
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
    selector: RunSelector,

    #[command(flatten)]
    patience: PatienceArgs,
}

impl RollbackArgs {
    pub(super) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        let (runs, plan, journal) = self.selector.find_run()?;
        let lock = runs.lock_cluster(&plan.spec.cluster)?;
        lock.name_run(&plan.run);
        let next = NextCommands::for_store(&self.selector.runs);
        match journal.run_state()? {
            RunState::Committed => return Err(refuse_committed(&plan, &journal)?),
            RunState::RolledBack => {
                stderr_line!("run {} was already rolled back", plan.run);
                name_earlier_run(&runs, &plan, &next)?;
                return release_replaced_host(context, &plan, &journal);
            }
            RunState::Unfinished if !journal.has_begun_step()? => {
                journal.drop_run()?;
                name_earlier_run(&runs, &plan, &next)?;
                return output::print_result(&format!(
                    "{}: run {} had made no changes and was discarded; nothing was started or stopped\n",
                    plan.spec.cluster, plan.run
                ));
            }
            _ => {}
        }
        let interrupt = Interrupt::watch()?;
        let patience = self.patience.duration();
        let checked =
            check_run_on_hosts(context, &plan, &journal, patience, &interrupt, async |_| Ok(()));
        if checked.as_ref().is_err_and(was_rolled_back_here) {
            stderr_line!("run {} was already rolled back", plan.run);
            return name_earlier_run(&runs, &plan, &next);
        }
        checked.map_err(|failure| name_later_run(failure, &runs, &next))?;
        let state = journal.run_state()?;
        stderr_text!("{}", describe_rollback_start(&plan, state));
        // Whoever continues a rollback has confirmed it before.
        if state != RunState::RollingBack {
            confirm_by_name(&plan, "roll back", self.yes, &interrupt)?;
        }
        let view = ProgressView::new(&plan.spec);
        let outcome = unless_interrupted(context, &interrupt, async {
            let fleet = Fleet::new(&plan.spec, view.watcher())?.with_patience(patience);
            Ok(RecoveryRun { plan: &plan, journal: &journal, fleet: &fleet }.roll_back().await?)
        });
        let outcome = outcome.map_err(|failure| match journal.run_state() {
            // The old data are back, and only the question whether the old cluster serves was interrupted.
            Ok(RunState::RolledBack) => failure,
            _ => explain_stop(failure, "run the same command to resume".to_owned()),
        })?;
        view.clear();
        journal.remove_built_data();
        output::print_result(&describe_rollback(&plan, &journal.lines()?, &outcome))?;
        if let Some(warning) = warn_not_serving(&plan, &outcome) {
            stderr_line!("warning: {warning}");
        }
        name_earlier_run(&runs, &plan, &next)
    }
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

/// The failure for a run that is final.
fn refuse_committed(plan: &RecoveryPlan, journal: &Journal) -> Result<Failure, Failure> {
    let how = journal.describe_ending()?.unwrap_or_else(|| "was committed".to_owned());
    let help = match &plan.replace {
        None => "the old data is still on the hosts; to move it back manually, see docs/recover/steps.md".to_owned(),
        Some(replace) => format!(
            "a removed member cannot rejoin an etcd cluster, so its old data is unusable; to \
             replace {} again, run `lifeboat recover replace`",
            replace.member
        ),
    };
    Ok(Failure::new(Exit::Refused, format!("run {} {how}", plan.run), help))
}

/// Whether an earlier process of this machine has rolled the run back, but was interrupted before it recorded that.
fn was_rolled_back_here(failure: &Failure) -> bool {
    let by_us = |how: &RunElsewhere| matches!(how, RunElsewhere::TakenBack { by_us: true, .. });
    matches!(failure.error.downcast_ref(), Some(RunError::Elsewhere { how, .. }) if by_us(how))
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

/// Releases the host of a replaced member, which may have been out of reach when the run was rolled back.
fn release_replaced_host(
    context: &CommandContext,
    plan: &RecoveryPlan,
    journal: &Journal,
) -> Result<(), Failure> {
    if plan.replace.is_none() {
        return Ok(());
    }
    let view = ProgressView::new(&plan.spec);
    context.block_on(async {
        let fleet = Fleet::new(&plan.spec, view.watcher())?;
        let run = RecoveryRun { plan, journal, fleet: &fleet };
        Ok(run.release_hosts(RunOutcome::TakenBack).await?)
    })
}

impl CommitArgs {
    pub(super) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        let (runs, plan, journal) = self.selector.find_run()?;
        let lock = runs.lock_cluster(&plan.spec.cluster)?;
        lock.name_run(&plan.run);
        let next = NextCommands::for_store(&self.selector.runs);
        if matches!(journal.run_state()?, RunState::Unfinished | RunState::RollingBack) {
            // Another machine may have ended the run, or have taken it over.
            let view = ProgressView::new(&plan.spec);
            context.block_on(async {
                let fleet = Fleet::new(&plan.spec, view.watcher())?;
                let run = RecoveryRun { plan: &plan, journal: &journal, fleet: &fleet };
                Ok(run.refuse_if_elsewhere().await?)
            })?;
        }
        match journal.run_state()? {
            RunState::Finished => {}
            RunState::Committed => {
                let how = journal.describe_ending()?;
                let how = how.unwrap_or_else(|| "is already committed".to_owned());
                return output::print_result(&format!(
                    "{}: run {} {how}\n",
                    plan.spec.cluster, plan.run
                ));
            }
            RunState::RolledBack => {
                let how = journal.describe_ending()?;
                let how = how.unwrap_or_else(|| "was rolled back".to_owned());
                let help = match runs.find_followed_run(&plan)? {
                    None => "there is nothing to commit: the old data is in place".to_owned(),
                    Some(followed) => format!(
                        "the earlier run {followed} is in place: `{}` commits it",
                        next.commit(&followed)
                    ),
                };
                return Err(Failure::new(Exit::Refused, format!("run {} {how}", plan.run), help));
            }
            RunState::RollingBack => return Err(next.refuse_during_rollback(&plan)),
            RunState::Unfinished => return Err(next.refuse_unfinished_run(&plan)),
        }
        let view = ProgressView::new(&plan.spec);
        let committed = context.block_on(async {
            let fleet = Fleet::new(&plan.spec, view.watcher())?;
            let fleet = fleet.with_patience(self.patience.duration());
            Ok(RecoveryRun { plan: &plan, journal: &journal, fleet: &fleet }.commit().await?)
        });
        committed.map_err(|failure| name_later_run(failure, &runs, &next))?;
        output::print_result(&format!("{}: run {} is committed\n", plan.spec.cluster, plan.run))?;
        output::print_result(&list_old_data(&plan))
    }
}
