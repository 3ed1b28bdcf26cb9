//! `recover run`: the plan, executed; or an earlier run, continued.

use super::{
    args::{ClusterArgs, PatienceArgs, ProgramArgs},
    backup::{BackupArgs, BackupSource, read_variables},
    confirm::{check_run_on_hosts, confirm_by_name, unless_interrupted},
    next_commands::NextCommands,
    plan::PlanArgs,
    point::HeldPoint,
    preflight::check_plan,
    progress_view::ProgressView,
    rescue::fetch_member_data,
};
use crate::{
    commands::findings,
    context::CommandContext,
    interrupt::Interrupt,
    output,
    progress::ByteProgress,
    report::{Exit, Failure},
};
use jiff::Timestamp;
use recover::{
    AgentAnswer, BuiltData, ChosenBackup, ClusterInUse, ClusterSurvey, DENIED, Fleet, Journal,
    RecoveryPlan, RecoveryRun, RunError, RunState, RunStore, VerifiedCluster, build_member_data,
    describe_built_data, list_old_data, refuse_cluster_in_use, render_runbook, render_summary,
    spec::ClusterSpec,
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
    cluster: ClusterArgs,

    /// Print the plan, without changing anything
    #[arg(long, short = 'n')]
    dry_run: bool,

    /// Skip the confirmation prompt
    #[arg(long)]
    yes: bool,

    /// Proceed even if the cluster is healthy; discards all writes since the backup
    #[arg(long, visible_alias = "allow-healthy", conflicts_with = "from_member")]
    even_though_healthy: bool,

    #[command(flatten)]
    backup: BackupArgs,

    #[command(flatten)]
    program: ProgramArgs,

    #[command(flatten)]
    patience: PatienceArgs,
}

/// A run that is about to be carried out.
type PreparedRun = (RecoveryPlan, Journal, Option<NewRun>);

/// What a run has at hand if this process has planned it.
struct NewRun {
    /// The backup, unless the data come from a member.
    source: Option<BackupSource>,
    /// The open connections to the hosts, on which the survey has installed the agent.
    fleet: Fleet,
}

impl RunArgs {
    pub(super) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        let begun = Instant::now();
        let spec = self.cluster.load_spec()?;
        let runs = self.cluster.runs.open_store()?;
        if self.dry_run {
            return self.print_plan(context, runs.newest_run(&spec.cluster)?);
        }
        let lock = runs.lock_cluster(&spec.cluster)?;
        let next = NextCommands::for_cluster(&self.cluster);
        let interrupt = Interrupt::watch()?;
        let mut hold = None;
        let (plan, journal, new) = match runs.newest_run(&spec.cluster)? {
            Some((plan, RunState::Unfinished)) if plan.replace.is_some() => {
                return Err(next.refuse_unfinished_run(&plan));
            }
            Some((plan, RunState::Unfinished)) => {
                self.resume_run(context, plan, spec, &runs, &interrupt)?
            }
            Some((plan, RunState::RollingBack)) => return Err(next.refuse_during_rollback(&plan)),
            _ => self.begin_run(context, spec, &runs, &interrupt, &mut hold)?,
        };
        lock.name_run(&plan.run);
        let executed = self.execute_run(context, &plan, &journal, new, &interrupt);
        hold.iter_mut().for_each(|hold| hold.is_left_in_place = executed.is_err());
        executed.map_err(|failure| explain_broken_run(context, failure, &plan, &journal, &next))?;
        stderr_line!("recovered {} in {:.1} s", plan.spec.cluster, begun.elapsed().as_secs_f64());
        Ok(())
    }

    /// Prints the run that would be continued, or else the one that would begin.
    fn print_plan(
        self,
        context: &CommandContext,
        newest: Option<(RecoveryPlan, RunState)>,
    ) -> Result<(), Failure> {
        let next = NextCommands::for_cluster(&self.cluster);
        match newest {
            Some((plan, RunState::Unfinished)) if plan.replace.is_some() => {
                Err(next.refuse_unfinished_run(&plan))
            }
            Some((plan, RunState::Unfinished)) => {
                self.backup.check_same_source(&plan, &next)?;
                output::print_result(&render_runbook(&plan, Timestamp::now()))
            }
            Some((plan, RunState::RollingBack)) => Err(next.refuse_during_rollback(&plan)),
            _ => PlanArgs::for_dry_run(self.cluster, self.backup, self.program, self.patience)
                .run(context),
        }
    }

    /// Inspects the cluster, plans the run and begins it. `hold` gets what keeps its point from being pruned.
    fn begin_run(
        &self,
        context: &CommandContext,
        spec: ClusterSpec,
        runs: &RunStore,
        interrupt: &Interrupt,
        hold: &mut Option<HeldPoint>,
    ) -> Result<PreparedRun, Failure> {
        let begun = Instant::now();
        let mut source = self.backup.find_backup_if_needed(context, &spec)?;
        if let Some(source) = source.as_mut().filter(|_| !self.backup.rescue.is_requested()) {
            *hold = source.hold_against_pruning();
            // No disk space is used for a run that still has to be confirmed.
            if self.yes {
                self.backup.start_prefetch(source, runs.folder());
            }
        }
        let (program, agent) = self.program.read_program()?;
        let view = ProgressView::new(&spec);
        let fleet = self.patience.apply_before_run(Fleet::new(&spec, view.watcher())?);
        let mut survey = unless_interrupted(context, interrupt, async {
            let run = RecoveryPlan::new_run_id(Timestamp::now())?;
            let mut survey =
                ClusterSurvey::take(run, &spec, &fleet, &agent, Some(&program)).await?;
            survey.release_ended_runs(runs, &spec.cluster, &fleet).await?;
            Ok(survey)
        })?;
        let next = NextCommands::for_cluster(&self.cluster);
        let chosen = self.backup.choose_source(&spec, &mut survey, source.as_ref());
        let chosen = chosen.map_err(|failure| next.explain_refused_rescue(failure))?;
        self.refuse_cluster_in_use(&survey.answers, &chosen.backup)?;
        let mut plan = self.backup.plan_restore(spec, survey, chosen, agent)?;
        plan.by = Some(runs.current_holder()?);
        self.backup.add_undone(context, &mut plan, source.as_ref(), !self.yes, Some(interrupt))?;
        stderr_text!("{}", render_summary(&plan, Timestamp::now()));
        check_plan(&plan, &self.cluster)?;
        let surveyed_in = begun.elapsed();
        confirm_by_name(&plan, "continue", self.yes, interrupt)?;
        let journal = runs.begin_run(&plan)?;
        journal.record_preparation("survey", surveyed_in);
        Ok((plan, journal, Some(NewRun { source, fleet })))
    }

    /// Continues a run that was interrupted.
    fn resume_run(
        &self,
        context: &CommandContext,
        plan: RecoveryPlan,
        spec: ClusterSpec,
        runs: &RunStore,
        interrupt: &Interrupt,
    ) -> Result<PreparedRun, Failure> {
        let next = NextCommands::for_cluster(&self.cluster);
        let (_, journal) = runs.open_run(&plan.run)?;
        stderr_line!("resuming run {}, started {:.0}", plan.run, plan.made);
        let mut plan = update_spec(plan, spec, &next)?;
        plan.by = Some(runs.current_holder()?);
        let patience = self.patience.duration();
        let is_unchanged =
            check_run_on_hosts(context, &plan, &journal, patience, interrupt, async |run| {
                run.refuse_if_stale().await?;
                Ok(run.is_unchanged().await)
            });
        let is_unchanged = is_unchanged.map_err(|failure| next.suggest_adopting(failure))?;
        // Another build of `lifeboat` may continue the run.
        plan.agent = self.program.read_program()?.1;
        self.backup.check_same_source(&plan, &next)?;
        if is_unchanged || !journal.has_stopped_services()? {
            self.confirm_resumed_run(context, &plan, interrupt)
                .map_err(|failure| explain_stop(failure, next.after_stop(&plan)))?;
        }
        Ok((plan, journal, None))
    }

    /// Asks the members and the operator again. As long as nothing was stopped, the cluster may have come back by itself.
    fn confirm_resumed_run(
        &self,
        context: &CommandContext,
        plan: &RecoveryPlan,
        interrupt: &Interrupt,
    ) -> Result<(), Failure> {
        let (program, _) = self.program.read_program()?;
        let view = ProgressView::new(&plan.spec);
        let mut answers = unless_interrupted(context, interrupt, async {
            let fleet = Fleet::new(&plan.spec, view.watcher())?;
            let fleet = fleet.with_patience(self.patience.duration());
            Ok(fleet.survey_members(&plan.agent, &program).await?)
        })?;
        for line in AgentAnswer::disown_new_clusters(&mut answers, Some(&plan.backup)) {
            stderr_line!("{line}");
        }
        self.refuse_cluster_in_use(&answers, &plan.backup).map_err(|refused| {
            match plan.rescue {
                None => refused,
                Some(_) => Failure {
                    help: Some(format!(
                        "recovery is no longer needed: roll the run back with `{}`",
                        NextCommands::for_cluster(&self.cluster).rollback(&plan.run)
                    )),
                    ..refused
                },
            }
        })?;
        stderr_text!("{}", render_summary(plan, Timestamp::now()));
        confirm_by_name(plan, "continue", self.yes, interrupt)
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
                let discard = "to discard all writes since the backup, pass --even-though-healthy";
                cure.unwrap_or_default() + discard
            }
            ClusterInUse::Doubtful { .. } => "this may be the backup's cluster, reinitialised, \
                or a different cluster that is in use; to replace it with the backup, pass \
                --even-though-healthy"
                .to_owned(),
            _ => format!("{DENIED}; to continue anyway, pass --even-though-healthy"),
        };
        Err(Failure { exit: Exit::Refused, error: error.into(), help: Some(help) })
    }

    /// Carries out all steps that are not done yet.
    fn execute_run(
        &self,
        context: &CommandContext,
        plan: &RecoveryPlan,
        journal: &Journal,
        new: Option<NewRun>,
        interrupt: &Interrupt,
    ) -> Result<(), Failure> {
        let view = ProgressView::new(&plan.spec);
        let is_new = new.is_some();
        let (source, fleet) = match new {
            Some(NewRun { source, fleet }) => (source, fleet.with_watcher(view.watcher())),
            None => (None, Fleet::new(&plan.spec, view.watcher())?),
        };
        let fleet = fleet.with_patience(self.patience.duration());
        let fleet = fleet.with_variables(read_variables(plan));
        let run = RecoveryRun { plan, journal, fleet: &fleet };
        // Also in a new run: a host that has failed since the survey ends it before any step.
        let needs_data = unless_interrupted(context, interrupt, async {
            let (program, _) = self.program.read_program()?;
            run.fleet.push_agent(&plan.agent, &program).await?;
            Ok(is_new || run.needs_data().await?)
        })?;
        let mut built = match BuiltData::load_reusable(journal, needs_data) {
            Some(built) => built,
            None => self.build_data(context, plan, journal, source, interrupt)?,
        };
        if built.lacks_etcd_user(plan) {
            return Err(Failure::new(
                Exit::Refused,
                "the backup has authentication enabled, but no etcd user is configured; nothing was stopped",
                "in the cluster file, set etcd.user to a user with the root role, and etcd.password-file to its password file on the hosts",
            ));
        }
        let execute = |built: &BuiltData| {
            unless_interrupted(context, interrupt, async { Ok(run.execute(built).await?) })
        };
        let mut executed = execute(&built);
        let error = executed.as_ref().err().and_then(|failure| failure.error.downcast_ref());
        if let Some(file) = error.and_then(|error| run.find_damaged_file(&built, error)) {
            stderr_line!("{} has changed since it was built: rebuilding the data", file.display());
            built = self.build_data(context, plan, journal, None, interrupt)?;
            executed = execute(&built);
        }
        let verified = executed?;
        view.clear();
        // The new cluster serves, so the files on this machine are not needed any more.
        journal.remove_built_data();
        print_report(plan, &built, &verified, &NextCommands::for_cluster(&self.cluster))
    }

    /// Fetches and verifies the backup or the member's data, and builds the new data from it.
    fn build_data(
        &self,
        context: &CommandContext,
        plan: &RecoveryPlan,
        journal: &Journal,
        source: Option<BackupSource>,
        interrupt: &Interrupt,
    ) -> Result<BuiltData, Failure> {
        let source = match (&plan.rescue, source) {
            (Some(_), _) => {
                let patience = self.patience.duration();
                let bases = self.backup.supply_bases(plan, journal);
                fetch_member_data(context, plan, journal, bases, patience, interrupt)?;
                self.backup.rescued_source(plan, journal)
            }
            (None, Some(source)) => source,
            (None, None) => self.backup.find_planned_backup(context, plan)?,
        };
        let begun = Instant::now();
        let loaded = self.backup.fetch_backup(context, source, journal.folder(), interrupt)?;
        let point = loaded.check(findings::print_finding)?;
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

/// Updates the plan of an earlier run with the current cluster's file, and explains what may not have changed in it.
pub(super) fn update_spec(
    plan: RecoveryPlan,
    spec: ClusterSpec,
    next: &NextCommands,
) -> Result<RecoveryPlan, Failure> {
    let rollback = next.rollback(&plan.run);
    plan.with_current_spec(spec).map_err(|changed| Failure {
        exit: Exit::Refused,
        error: changed.into(),
        help: Some(format!(
            "nothing was changed; to resume, revert the cluster file; to use the changed file, run `{rollback}` and start again"
        )),
    })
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
    context: &CommandContext,
    failure: Failure,
    plan: &RecoveryPlan,
    journal: &Journal,
    next: &NextCommands,
) -> Failure {
    let is_preempted = failure.error.downcast_ref().is_some_and(RunError::is_preempted);
    let is_dropped = failure.exit != Exit::Interrupted && {
        let view = ProgressView::new(&plan.spec);
        let dropped = context.block_on(async {
            let fleet = Fleet::new(&plan.spec, view.watcher())?;
            let run = RecoveryRun { plan, journal, fleet: &fleet };
            Ok(run.drop_if_untouched(is_preempted).await?)
        });
        dropped.unwrap_or(false)
    };
    if !is_dropped {
        return explain_stop(failure, next.after_stop(plan));
    }
    stderr_line!("no host was changed, and run {} was discarded", plan.run);
    let help = is_preempted.then(|| {
        "check the progress of the other run; if recovery is still needed, run the same command to start again".to_owned()
    });
    Failure { help: help.or(failure.help), ..failure }
}
