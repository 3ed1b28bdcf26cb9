//! `recover replace`: one member is lost, and the others have a quorum.

use super::{
    args::{ClusterArgs, PatienceArgs, ProgramArgs},
    confirm::{confirm_by_name, unless_interrupted},
    discover::DiscoverArgs,
    next_commands::NextCommands,
    plan::print_runbook,
    preflight::check_plan,
    progress_view::show_progress,
    run::{explain_broken_run, explain_stop},
    unfinished::NextAttempt,
};
use crate::{context::CommandContext, interrupt::Interrupt, output, report::Failure};
use jiff::Timestamp;
use recover::{
    AgentAnswer, MemberReplacement, RecoveryPlan, RecoveryRun, ReplaceRequest, list_old_data,
    render_summary,
};
use std::time::Instant;

/// Replace a failed or corrupt member of a cluster with quorum
///
/// Removes the member, adds it as a learner and promotes it once it has caught up.
/// No writes are lost, and its old data is kept. A new host needs etcd installed
/// and configured, but not started. Rerun the command to resume. A rollback cannot
/// undo the removal of the member.
///
/// Example:
///   lifeboat recover replace prod.yaml m3 --dry-run
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment, mut_arg("from_backup", |arg| arg.hide(true)))]
pub(crate) struct ReplaceArgs {
    #[command(flatten)]
    pub(super) cluster: ClusterArgs,

    /// Name of the member in the cluster file
    #[arg(value_name = "MEMBER")]
    member: String,

    /// Query the members and print the plan, without changing anything
    #[arg(long, short = 'n')]
    dry_run: bool,

    /// With --dry-run, also print every command for every host
    #[arg(long, short, requires = "dry_run")]
    verbose: bool,

    /// Skip the confirmation prompt
    #[arg(long)]
    yes: bool,

    /// Replace the member even if it is healthy
    #[arg(long = "allow-healthy", alias = "even-though-healthy")]
    even_though_healthy: bool,

    #[command(flatten)]
    discover: DiscoverArgs,

    #[command(flatten)]
    program: ProgramArgs,

    #[command(flatten)]
    patience: PatienceArgs,
}

impl ReplaceArgs {
    pub(super) fn run(
        mut self,
        context: &CommandContext,
        next: &NextCommands,
    ) -> Result<(), Failure> {
        let begun = Instant::now();
        self.discover.make_spec_file(context, self.cluster.file(), None, false)?;
        let spec = self.cluster.load_spec()?;
        let runs = self.cluster.runs.open_store()?;
        let lock = runs.lock_cluster(&spec.cluster)?;
        let Self { program, patience, .. } = &self;
        self.cluster.outdated =
            NextAttempt { runs: &runs, program, patience, backup: None, allows_healthy: false }
                .find_outdated(&spec.cluster, next, |_| Some(spec.clone()))?;
        let interrupt = Interrupt::watch()?;
        let unfinished = match self.cluster.outdated {
            Some(_) => None,
            None => runs.find_resumable(&spec.cluster, Some(&self.member))?,
        };
        let fleet = self.patience.connect(&spec)?;
        let request = ReplaceRequest {
            member: &self.member,
            even_though_healthy: self.even_though_healthy,
            dry_run: self.dry_run,
            fleet: &fleet,
            agent: &self.program.read_program()?,
        };
        let (plan, journal) = if let Some(plan) = unfinished {
            let (mut plan, journal) =
                unless_interrupted(&interrupt, runs.resume(plan, spec, &fleet))?;
            plan.agent = request.agent.clone();
            if !journal.has_changed_membership()? {
                let current = unless_interrupted(&interrupt, request.review(&plan))
                    .map_err(|failure| explain_stop(failure, next.after_stop(&plan)))?;
                plan.replace = Some(current.clone());
                stderr_text!("{}", render_summary(&plan, Timestamp::now()));
                if !self.dry_run {
                    confirm_by_name(&plan, "continue", self.yes, &interrupt)?;
                    journal.store_replacement(current)?;
                }
            }
            if self.dry_run {
                return print_runbook(&plan, self.verbose);
            }
            (plan, journal)
        } else {
            let mut plan = unless_interrupted(&interrupt, request.plan(spec, &runs))?;
            plan.disregard_run(self.cluster.outdated.as_deref());
            if self.dry_run {
                print_runbook(&plan, self.verbose)?;
                return check_plan(&plan, &self.cluster);
            }
            stderr_text!("{}", render_summary(&plan, Timestamp::now()));
            check_plan(&plan, &self.cluster)?;
            confirm_by_name(&plan, "continue", self.yes, &interrupt)?;
            self.cluster.close_outdated(&runs, &fleet, &interrupt)?;
            let journal = runs.begin_run(&plan)?;
            (plan, journal)
        };
        lock.name_run(&plan.run);
        let fleet = fleet.with_watcher(show_progress(&plan.spec));
        let run = RecoveryRun { plan: &plan, journal: &journal, fleet: &fleet };
        let replacement = plan.replace.as_ref().expect("this command plans replacements only");
        let answers = unless_interrupted(&interrupt, run.replace_member(replacement))
            .map_err(|failure| explain_broken_run(failure, &run, next))?;
        print_report(&plan, replacement, &answers, next)?;
        stderr_line!("replaced {} in {:.1} s", self.member, begun.elapsed().as_secs_f64());
        Ok(())
    }
}

/// Prints the result.
fn print_report(
    plan: &RecoveryPlan,
    replacement: &MemberReplacement,
    answers: &[(String, AgentAnswer)],
    next: &NextCommands,
) -> Result<(), Failure> {
    let (members, revision, hash) = (
        answers.len(),
        answers.iter().map(|(_, answer)| answer.revision).max().unwrap_or_default(),
        answers.iter().find_map(|(_, answer)| answer.hash).unwrap_or_default(),
    );
    let mut text = format!(
        "{}: {members} members healthy, no learners, revision {revision}, HashKV {hash} on all members\n",
        plan.spec.cluster
    );
    text += &list_old_data(plan);
    output::print_result(&text)?;
    for name in replacement.lost_too.keys() {
        stderr_line!("warning: {name} is also lost: `{}` replaces it", next.replace(name));
    }
    if replacement.stays_learner_on_disk() {
        stderr_line!("warning: {}", recover::LEARNER_ON_DISK);
    }
    stderr_line!(
        "help: `{}` commits the run; `{}` removes the new member",
        next.commit(&plan.run),
        next.rollback(&plan.run)
    );
    Ok(())
}
