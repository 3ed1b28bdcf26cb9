//! `recover run`: the plan, executed; or an earlier run, continued.

use super::{
    args::{ClusterArgs, PatienceArgs, ProgramArgs, make_file_optional},
    backup::{BackupArgs, BackupSelector},
    cure_check::judge_plan,
    discover::DiscoverArgs,
    explain::explain,
    frontend::{CommandLine, Confirmation},
    next_commands::NextCommands,
    plan::{must_query, print_with_next},
    platform::print_selected,
    result::print_recovery,
    review::Layout,
    sheet::SheetArgs,
    sources::Sources,
    target::Target,
};
use crate::{
    context::CommandContext,
    doctor::cure_check::print_dry_run,
    interrupt::Interrupt,
    report::{Exit, Failure},
    source_args::{PointUse, query_live_state},
};
use doctor::Outcome;
use hosts::spec::ClusterSpec;
use recover::{
    DiscoveryError, Recovery, RecoveryFrontend, RecoveryOptions, Review, RunState, RunStore, Start,
};

use std::time::Instant;

/// Restore a cluster on its hosts, or resume an interrupted recovery
///
/// Restores the source with the most data: the backups, or a member that has
/// later writes. To go back instead, pass --at or a snapshot file. Builds the new
/// data before stopping the cluster, and keeps the old data for `recover rollback`.
///
/// Without a cluster file, it finds the members in the backups, installs each
/// host's files, and resumes the backups. Other hosts are reached over SSH.
/// A snapshot file is restored on the members that it lists.
///
/// Example:
///   lifeboat recover run --backup s3://backups/etcd --dry-run
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment, mut_arg("spec", make_file_optional))]
#[command(mut_args(|arg| match arg.get_id().as_str() {
    "from_endpoint" | "from_backup" | "no_visit" => arg.hide(true),
    _ => arg,
}))]
pub(crate) struct RunArgs {
    #[command(flatten)]
    pub(super) cluster: ClusterArgs,

    /// Print the plan, without changing anything
    #[arg(long, short = 'n')]
    dry_run: bool,

    /// Print all details; with --dry-run, also every command
    #[arg(long, short)]
    verbose: bool,

    /// Skip the confirmation prompt
    #[arg(long, short = 'y')]
    yes: bool,

    /// Proceed even if the cluster is healthy; discards all writes since the backup
    #[arg(long = "allow-healthy", conflicts_with = "from_member")]
    even_though_healthy: bool,

    /// Suspend the CronJobs and Jobs that would repeat [default: ask, or else true]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", hide_possible_values = true)]
    suspend_jobs: Option<bool>,

    #[command(flatten)]
    sheet: SheetArgs,

    #[command(flatten)]
    discover: DiscoverArgs,

    #[command(flatten)]
    backup: BackupArgs,

    #[command(flatten)]
    pub(super) program: ProgramArgs,

    #[command(flatten)]
    patience: PatienceArgs,
}

impl RunArgs {
    /// Whether the command names neither hosts nor the data to restore.
    pub(super) fn is_plain(&self, context: &CommandContext) -> bool {
        let backup = BackupSelector::new(context, self.backup.clone());
        self.cluster.spec.is_none()
            && !self.discover.names_hosts()
            && !backup.is_named()
            && !backup.has_point()
            && !self.even_though_healthy
    }

    pub(super) fn run(
        mut self,
        context: &CommandContext,
        next: &NextCommands,
    ) -> Result<(), Failure> {
        let started = Instant::now();
        let mut backup = BackupSelector::new(context, self.backup);
        backup.take_operand(&mut self.cluster)?;
        if let Some(platform) = self.sheet.platform {
            let cluster = self.discover.cluster.as_deref().and_then(|name| name.parse().ok());
            let spec =
                ClusterSpec { cluster: cluster.unwrap_or_default(), ..ClusterSpec::default() };
            backup.choose_listed(&spec)?;
            print_selected(context, platform, &self.discover, &backup)?;
            return if self.dry_run {
                Ok(())
            } else {
                Err(DiscoveryError::Procedure(platform).into())
            };
        }
        self.sheet.take_operand(&mut self.cluster, &mut self.discover)?;
        if self.sheet.files_only && backup.flags.rescue.is_requested() {
            let message = "`files` cannot be used with --from-member";
            return Err(Failure::new(Exit::Usage, message, "omit one of them"));
        }
        if let Some(name) = self.discover.cluster.as_deref().filter(|_| self.sheet.sheet) {
            backup.name_cluster(Some(name))?;
        }
        let health_timeout = self.sheet.read_timeout(context)?;
        let target = Target::select(context, &self.cluster, &self.discover, &mut backup, false)?;
        let options = RecoveryOptions {
            files_only: self.sheet.files_only,
            allows_healthy: self.even_though_healthy,
            is_confirmed: self.yes,
            suspends_jobs: self.suspend_jobs,
            health_timeout,
            ..backup.to_options(&target.name)
        };
        let sources = Sources { target, discover: &self.discover, backup };
        let mut frontend =
            CommandLine::new(context, &self.cluster, &self.program, &self.patience, next, sources)?;
        frontend.verbose = self.verbose;
        frontend.confirmation = match (self.yes && !self.dry_run, self.sheet.sheet) {
            (true, _) => Confirmation::Given,
            (false, true) => Confirmation::Sheet,
            (false, false) => Confirmation::Prompt,
        };
        let mut recovery = Recovery { frontend, options: &options };
        if self.program.check.is_requested() {
            return check_cure(recovery);
        }
        let backup = &mut recovery.frontend.selection.backup;
        if options.files_only {
            backup.usage = Some(PointUse::Consult);
        } else if !options.has_member {
            let cluster = options.cluster.parse().ok();
            backup.live = query_live_state(&context.with_cluster(cluster.as_ref()));
        }
        let runs = self.cluster.runs.open_store(context)?;
        if let Some((plan, RunState::Unfinished)) = runs.newest_run(&options.cluster)? {
            backup.repeat_choice(&plan);
        }
        if self.dry_run {
            return print_plan(recovery, &runs);
        }
        recovery.frontend.interrupt = Interrupt::watch()?;
        let finished = recovery.run(&runs).map_err(explain)?;
        print_recovery(&finished, started.elapsed(), next, &recovery.frontend.interrupt)
    }
}

type RunCommand<'a> = Recovery<'a, CommandLine<'a, Sources<'a>>>;

/// Prints the plan of the unfinished run, or else a new one.
fn print_plan(mut recovery: RunCommand<'_>, runs: &RunStore) -> Result<(), Failure> {
    let CommandLine { context, cluster, .. } = recovery.frontend;
    let layout = Layout::new(recovery.frontend.verbose);
    let outdated = match recovery.find_start(runs).map_err(explain)? {
        Start::New { outdated } => outdated,
        Start::Resume(plan) => {
            recovery.frontend.selection.backup.flags.rescue.resolve_member(&plan.spec)?;
            recovery.frontend.check_same_source(&plan)?;
            return cluster.print_dry_run(context, &plan, &Review::default(), layout);
        }
    };
    let located = recovery.frontend.locate_for_dry_run()?;
    // Only the agent on a host can check its kubeconfig.
    let queries_etcd =
        recovery.options.suspends_jobs == Some(true) || must_query(cluster, recovery.options);
    let proposed = recovery.plan(located, queries_etcd, outdated.as_deref()).map_err(explain)?;
    print_with_next(context, cluster, &proposed.plan, &proposed.review, layout)?;
    proposed.check_losses()?;
    recovery.rehearse(proposed).map_err(explain)
}

/// The dry run for doctor.
fn check_cure(mut recovery: RunCommand<'_>) -> Result<(), Failure> {
    let located = recovery.frontend.locate_for_dry_run()?;
    let (proposed, rebuilt) = recovery.check_cure(located).map_err(explain)?;
    let rebuilt = rebuilt.as_ref().map(Outcome::of_state);
    print_dry_run(&judge_plan(&proposed.plan, &proposed.review, rebuilt))
}
