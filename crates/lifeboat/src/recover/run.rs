//! `recover run`: the plan, executed; or an earlier run, continued.

use super::{
    args::{ClusterArgs, PatienceArgs, ProgramArgs},
    backup::{BackupArgs, BackupSource, read_variables},
    confirm::{confirm_by_name, unless_interrupted},
    next_commands::NextCommands,
    plan::{PlanArgs, print_runbook},
    point::HeldPoint,
    preflight::check_plan,
    progress_view::show_progress,
    rescue::fetch_member_data,
};
use crate::{
    commands::findings,
    context::{CommandContext, block_on},
    encryption_at_rest::warn_of_key_dependencies,
    interrupt::Interrupt,
    output,
    progress::ByteProgress,
    report::{Exit, Failure},
};
use hosts::spec::ClusterSpec;
use jiff::Timestamp;
use recover::{
    AgentAnswer, BuiltData, ChosenBackup, ClusterInUse, ClusterSurvey, DENIED, Fleet, Journal,
    RecoveryPlan, RecoveryRun, RunError, RunStore, VerifiedCluster, build_member_data,
    describe_built_data, list_old_data, refuse_cluster_in_use, render_summary,
};
use std::time::Instant;

/// Restore a cluster on its hosts, or resume an interrupted recovery
///
/// Checks the hosts and the backup, and builds the new data, before stopping
/// anything. The old data is kept for `lifeboat recover rollback`.
///
/// Example:
///   lifeboat recover run prod.yaml --backup s3://backups/etcd --dry-run
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct RunArgs {
    #[command(flatten)]
    pub(super) cluster: ClusterArgs,

    /// Print the plan, without changing anything
    #[arg(long, short = 'n')]
    dry_run: bool,

    /// With --dry-run, also print every command for every host
    #[arg(long, short, requires = "dry_run")]
    verbose: bool,

    /// Skip the confirmation prompt
    #[arg(long)]
    yes: bool,

    /// Proceed even if the cluster is healthy; discards all writes since the backup
    #[arg(long = "allow-healthy", alias = "even-though-healthy", conflicts_with = "from_member")]
    even_though_healthy: bool,

    #[command(flatten)]
    backup: BackupArgs,

    #[command(flatten)]
    program: ProgramArgs,

    #[command(flatten)]
    patience: PatienceArgs,
}

impl RunArgs {
    pub(super) fn run(self, context: &CommandContext, next: &NextCommands) -> Result<(), Failure> {
        let begun = Instant::now();
        let spec = self.cluster.load_spec()?;
        let runs = self.cluster.runs.open_store()?;
        if self.dry_run {
            let Some(plan) = runs.find_resumable(&spec.cluster, None)? else {
                let Self { cluster, backup, program, patience, verbose, .. } = self;
                return PlanArgs::for_dry_run(cluster, backup, program, patience, verbose)
                    .run(context, next);
            };
            self.backup.check_same_source(&plan, next)?;
            return print_runbook(&plan, self.verbose);
        }
        let lock = runs.lock_cluster(&spec.cluster)?;
        let interrupt = Interrupt::watch()?;
        let fleet = self.patience.connect(&spec)?;
        let mut hold = None;
        let (plan, journal, source) = match runs.find_resumable(&spec.cluster, None)? {
            Some(plan) => {
                let (mut plan, journal) =
                    unless_interrupted(&interrupt, runs.resume(plan, spec, &fleet))?;
                // Another build of `lifeboat` may continue the run.
                plan.agent = self.program.read_program()?;
                self.backup.check_same_source(&plan, next)?;
                let run = RecoveryRun { plan: &plan, journal: &journal, fleet: &fleet };
                self.confirm_resumed_run(&run, next, &interrupt)
                    .map_err(|failure| explain_stop(failure, next.after_stop(&plan)))?;
                (plan, journal, None)
            }
            None => self.begin_run(context, spec, &runs, &fleet, &interrupt, &mut hold)?,
        };
        lock.name_run(&plan.run);
        let fleet = fleet.with_watcher(show_progress(&plan.spec));
        let fleet = fleet.with_variables(read_variables(&plan));
        let run = RecoveryRun { plan: &plan, journal: &journal, fleet: &fleet };
        let executed = self.execute_run(context, &run, source, &interrupt);
        hold.iter_mut().for_each(|hold| hold.is_left_in_place = executed.is_err());
        executed.map_err(|failure| explain_broken_run(failure, &run, next))?;
        stderr_line!("recovered {} in {:.1} s", plan.spec.cluster, begun.elapsed().as_secs_f64());
        Ok(())
    }

    /// Inspects the cluster, plans the run and begins it. `hold` gets what keeps its point from being pruned.
    fn begin_run(
        &self,
        context: &CommandContext,
        spec: ClusterSpec,
        runs: &RunStore,
        fleet: &Fleet,
        interrupt: &Interrupt,
        hold: &mut Option<HeldPoint>,
    ) -> Result<(RecoveryPlan, Journal, Option<BackupSource>), Failure> {
        let begun = Instant::now();
        let mut source = self.backup.find_backup_if_needed(context, &spec)?;
        if let Some(source) = source.as_mut().filter(|_| !self.backup.rescue.is_requested()) {
            *hold = source.hold_against_pruning();
            // No disk space is used for a run that still has to be confirmed.
            if self.yes {
                self.backup.start_prefetch(source, runs.folder());
            }
        }
        let agent = self.program.read_program()?;
        let mut survey =
            unless_interrupted(interrupt, ClusterSurvey::take(&spec, fleet, &agent, true))?;
        unless_interrupted(interrupt, survey.release_ended_runs(runs, &spec.cluster, fleet))?;
        let chosen = self.backup.choose_source(&spec, &mut survey, source.as_ref())?;
        self.refuse_cluster_in_use(&survey.answers, &chosen.backup)?;
        let mut plan = self.backup.plan_restore(spec, survey, chosen, agent)?;
        plan.by = Some(runs.current_holder()?);
        self.backup.add_undone(context, &mut plan, source.as_ref(), !self.yes, Some(interrupt))?;
        stderr_text!("{}", render_summary(&plan, Timestamp::now()));
        self.backup.left_out.check(&plan, fleet, interrupt)?;
        check_plan(&plan, &self.cluster)?;
        let surveyed_in = begun.elapsed();
        confirm_by_name(&plan, "continue", self.yes, interrupt)?;
        let journal = runs.begin_run(&plan)?;
        journal.record_preparation("survey", surveyed_in);
        Ok((plan, journal, source))
    }

    /// Prompts again if the cluster may have come back by itself, and refuses if it has.
    fn confirm_resumed_run(
        &self,
        run: &RecoveryRun<'_>,
        next: &NextCommands,
        interrupt: &Interrupt,
    ) -> Result<(), Failure> {
        self.backup.left_out.check_resumed(run, interrupt)?;
        let Some(answers) = unless_interrupted(interrupt, run.survey_if_unchanged())? else {
            return Ok(());
        };
        if let Err(mut refused) = self.refuse_cluster_in_use(&answers, &run.plan.backup) {
            if run.plan.rescue.is_some() {
                let rollback = next.rollback(&run.plan.run);
                refused.help = Some(format!(
                    "recovery is no longer needed: roll the run back with `{rollback}`"
                ));
            }
            return Err(refused);
        }
        stderr_text!("{}", render_summary(run.plan, Timestamp::now()));
        confirm_by_name(run.plan, "continue", self.yes, interrupt)
    }

    /// Refuses to stop a cluster that serves, unless a flag says otherwise.
    fn refuse_cluster_in_use(
        &self,
        answers: &[(String, AgentAnswer)],
        backup: &ChosenBackup,
    ) -> Result<(), Failure> {
        let Err(error) = refuse_cluster_in_use(answers, backup) else { return Ok(()) };
        if self.even_though_healthy {
            return Ok(());
        }
        let next = NextCommands::for_cluster(&self.cluster);
        let help = match &error {
            ClusterInUse::Serving(cluster) => {
                let cure = next.suggest_cure(cluster).map(|cure| format!("{cure}\nhelp: "));
                let discard = "to discard all writes since the backup, pass --allow-healthy";
                cure.unwrap_or_default() + discard
            }
            ClusterInUse::Doubtful { .. } => "this may be the backup's cluster, reinitialised, \
                or a different cluster that is in use; to replace it with the backup, pass \
                --allow-healthy"
                .to_owned(),
            _ => format!("{DENIED}; to continue anyway, pass --allow-healthy"),
        };
        Err(Failure { exit: Exit::Refused, error: error.into(), help: Some(help) })
    }

    /// Carries out all steps that are not done yet.
    fn execute_run(
        &self,
        context: &CommandContext,
        run: &RecoveryRun<'_>,
        source: Option<BackupSource>,
        interrupt: &Interrupt,
    ) -> Result<(), Failure> {
        let mut built = match unless_interrupted(interrupt, run.prepare())? {
            Some(built) => built,
            None => self.build_data(context, run, source, interrupt)?,
        };
        let mut executed = unless_interrupted(interrupt, run.execute(&built));
        let error = executed.as_ref().err().and_then(|failure| failure.error.downcast_ref());
        if let Some(file) = error.and_then(|error| run.find_damaged_file(&built, error)) {
            stderr_line!("{} has changed since it was built: rebuilding the data", file.display());
            built = self.build_data(context, run, None, interrupt)?;
            executed = unless_interrupted(interrupt, run.execute(&built));
        }
        let verified = executed?;
        print_report(run.plan, &built, &verified, &NextCommands::for_cluster(&self.cluster))
    }

    /// Fetches and verifies the backup or the member's data, and builds the new data from it.
    fn build_data(
        &self,
        context: &CommandContext,
        run: &RecoveryRun<'_>,
        source: Option<BackupSource>,
        interrupt: &Interrupt,
    ) -> Result<BuiltData, Failure> {
        let RecoveryRun { plan, journal, .. } = *run;
        let source = match (&plan.rescue, source) {
            (Some(_), _) => {
                fetch_member_data(run, self.backup.supply_bases(plan, journal), interrupt)?
            }
            (None, Some(source)) => source,
            (None, None) => self.backup.find_planned_backup(context, plan)?,
        };
        let begun = Instant::now();
        let loaded = self.backup.fetch_backup(context, source, journal.folder(), interrupt)?;
        let point = loaded.check(findings::print_finding)?;
        warn_of_key_dependencies(&point, interrupt)?;
        let (folder, progress) = (journal.build_dir(), ByteProgress::of_restore());
        let built =
            build_member_data(plan, point, &folder, progress, &|| interrupt.is_requested())?;
        built.store(journal)?;
        journal.record_preparation("build", begun.elapsed());
        stderr_line!("{}", describe_built_data(&built));
        Ok(built)
    }
}

/// Prints the result.
fn print_report(
    plan: &RecoveryPlan,
    built: &BuiltData,
    verified: &VerifiedCluster,
    next: &NextCommands,
) -> Result<(), Failure> {
    let mut text = format!(
        "{}: {} healthy, revision {}, HashKV {} on all members, matching {}\n",
        plan.spec.cluster,
        match verified.answers.len() {
            1 => "1 member".to_owned(),
            several => format!("{several} members"),
        },
        built.revision,
        verified.hashes.hash_kv,
        if plan.rescue.is_some() { "the snapshot" } else { "the backup" }
    );
    text += &list_old_data(plan);
    output::print_result(&text)?;
    stderr_line!(
        "help: `{}` restores the old data, until you run `{}`",
        next.rollback(&plan.run),
        next.commit(&plan.run)
    );
    Ok(())
}

/// Explains what to do after a signal, or if a host cannot be reached.
pub(super) fn explain_stop(failure: Failure, help: String) -> Failure {
    match (failure.exit, failure.help) {
        (Exit::Interrupted, _) => {
            Failure::new(Exit::Interrupted, "interrupted; no data was lost", help)
        }
        (Exit::Unreachable, Some(first)) => {
            Failure { help: Some(format!("{first}\nhelp: then {help}")), ..failure }
        }
        (_, first) => Failure { help: first, ..failure },
    }
}

/// Explains what to do after a run broke off. One that has changed nothing is dropped, unless the operator has stopped it.
pub(super) fn explain_broken_run(
    failure: Failure,
    run: &RecoveryRun<'_>,
    next: &NextCommands,
) -> Failure {
    let is_preempted = failure.error.downcast_ref().is_some_and(RunError::is_preempted);
    let is_dropped = failure.exit != Exit::Interrupted
        && block_on(async { Ok(run.drop_if_untouched(is_preempted).await?) }).unwrap_or(false);
    if !is_dropped {
        return explain_stop(failure, next.after_stop(run.plan));
    }
    stderr_line!("no host was changed, and run {} was discarded", run.plan.run);
    let help = is_preempted.then(|| {
        "check the progress of the other run; if recovery is still needed, run the same command to start again".to_owned()
    });
    Failure { help: help.or(failure.help), ..failure }
}
