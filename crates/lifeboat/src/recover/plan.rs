//! `recover plan`: what would be done, printed.

use super::{
    args::{ClusterArgs, PatienceArgs, ProgramArgs, make_file_optional},
    backup::{BackupArgs, BackupSource},
    discover::DiscoverArgs,
    last_drill::KnownDrills,
    next_commands::NextCommands,
    platform::{parse_platform, print_selected},
    preflight::check_plan,
    target::Target,
    workloads::add_repeats,
};
use crate::{
    context::{CommandContext, block_on},
    inspect::command_line::repeat_flags,
    output,
    report::{Exit, Failure},
};
use hosts::platform::Platform;
use jiff::Timestamp;
use recover::{
    ClusterSurvey, PlanDetail, RecoveryPlan, ServingCluster, refuse_cluster_in_use, render_runbook,
    render_shell_script,
};

/// Print the recovery plan: the point, what is lost, and the steps
///
/// Connects to the hosts and the repository, but stops nothing. With a cluster
/// file, etcd is queried only with --query-etcd.
///
/// Example:
///   lifeboat recover plan --backup s3://backups/etcd
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment, mut_arg("spec", make_file_optional))]
pub(crate) struct PlanArgs {
    #[command(flatten)]
    pub(super) cluster: ClusterArgs,

    /// Also print every command for every host
    #[arg(long, short)]
    verbose: bool,

    /// Print a shell script that needs only ssh and etcd's own tools
    #[arg(long, requires = "spec")]
    as_shell: bool,

    /// Also query etcd and inspect the remaining data; copies lifeboat to the hosts
    #[arg(long = "query-etcd", alias = "ask")]
    ask: bool,

    /// Print the restore procedure of k3s, rke2, k0s, talos, openshift, kops or microk8s
    ///
    /// Needs no cluster file. The hosts are those of --discover, or else the backup's members.
    #[arg(long, value_name = "NAME", value_parser = parse_platform, conflicts_with_all = ["as_shell", "ask"])]
    platform: Option<Platform>,

    #[command(flatten)]
    discover: DiscoverArgs,

    #[command(flatten)]
    backup: BackupArgs,

    #[command(flatten)]
    program: ProgramArgs,

    #[command(flatten)]
    patience: PatienceArgs,
}

impl PlanArgs {
    /// The plan that `recover run --dry-run` prints.
    pub(super) fn for_dry_run(
        cluster: ClusterArgs,
        discover: DiscoverArgs,
        backup: BackupArgs,
        program: ProgramArgs,
        patience: PatienceArgs,
        verbose: bool,
    ) -> Self {
        Self {
            cluster,
            verbose,
            as_shell: false,
            ask: false,
            platform: None,
            discover,
            backup,
            program,
            patience,
        }
    }

    pub(super) fn run(
        mut self,
        context: &CommandContext,
        next: &NextCommands,
    ) -> Result<(), Failure> {
        if let Some(platform) = self.platform {
            return print_selected(context, platform, &self.discover, &self.backup);
        }
        let target = Target::select(
            context,
            &self.cluster,
            &self.discover,
            &mut self.backup,
            self.as_shell,
        )?;
        self.print(context, target, false, false, next)
    }

    /// Prints the plan of a new run. With `files_only`, that run only installs files.
    pub(super) fn print(
        mut self,
        context: &CommandContext,
        target: Target,
        files_only: bool,
        suspends_jobs: bool,
        next: &NextCommands,
    ) -> Result<(), Failure> {
        let agent = self.program.read_program()?;
        let (found, mut source) =
            target.locate(context, &self.cluster, &self.discover, &mut self.backup)?;
        let spec = found.spec.clone();
        let asks = self.ask || self.backup.rescue.is_requested() || self.cluster.spec.is_none();
        let (mut survey, drills) = block_on(async {
            let access = source.as_ref().and_then(BackupSource::repository_access);
            let drills = access.map(KnownDrills::start_reading);
            let fleet = self.patience.connect(&spec)?;
            let survey = ClusterSurvey::take(&spec, &fleet, &agent, asks).await?;
            Ok((survey, if let Some(drills) = drills { Some(drills.await) } else { None }))
        })?;
        found.anticipate(&mut survey);
        let chosen = self.backup.choose_source(&spec, &mut survey, source.as_ref())?;
        if self.as_shell && chosen.rescue.is_some() {
            return Err(Failure::new(
                Exit::Usage,
                "--as-shell cannot be used with --from-member: reading a member's WAL requires lifeboat",
                "run `lifeboat snapshot save FILE --data-dir DIR` on the stopped member's host, then pass that file to --backup",
            ));
        }
        let refusal = refuse_cluster_in_use(&survey.answers, &chosen.backup).err();
        let serving = ServingCluster::find(&survey.answers);
        let mut plan = self.backup.plan_restore(spec, survey, chosen, agent)?;
        plan.disregard_run(self.cluster.outdated.as_deref());
        (plan.setups, plan.files_only) = (found.setups, files_only);
        self.backup.add_keys(&mut plan, source.as_mut(), None, None)?;
        if files_only {
            print_runbook(&plan, self.verbose)?;
            return check_plan(&plan, &self.cluster);
        }
        plan.kubernetes.suspends_jobs = suspends_jobs;
        self.backup.add_undone(context, &mut plan, source.as_ref(), true, None)?;
        let folder = std::env::temp_dir();
        if let Err(failure) = add_repeats(&self.backup, &mut plan, source.as_mut(), &folder, None) {
            let cause = failure.error.to_string();
            let cause = output::escape_to_one_line(&cause);
            plan.backup.undone.push(("repeats".to_owned(), format!("not known: {cause}")));
        }
        if let Some(drills) = drills.filter(|_| plan.rescue.is_none()) {
            let line = ("drill".to_owned(), drills.describe(&plan, Timestamp::now()));
            plan.backup.undone.push(line);
        }
        if self.as_shell {
            output::print_result(&render_shell_script(&plan, Timestamp::now()))?;
        } else {
            print_runbook(&plan, self.verbose)?;
        }
        if let Some(refusal) = &refusal {
            stderr_line!(
                "warning: {refusal}; `lifeboat recover run` refuses to replace the cluster without --allow-healthy"
            );
            if let Some(cure) = serving.and_then(|cluster| next.suggest_cure(&cluster)) {
                stderr_line!("help: {cure}");
            }
        }
        let fleet = asks.then(|| self.patience.connect(&plan.spec)).transpose()?;
        self.backup.left_out.check_printed(&plan, fleet)?;
        check_plan(&plan, &self.cluster)?;
        if refusal.is_none() && !self.as_shell {
            let flags = [
                repeat_flags::<DiscoverArgs>(|flag| {
                    self.cluster.spec.is_none() && flag != "cluster"
                }),
                repeat_flags::<BackupArgs>(|_| true),
                repeat_flags::<ProgramArgs>(|_| true),
                repeat_flags::<PatienceArgs>(|_| true),
                if suspends_jobs { " --suspend-jobs" } else { "" }.to_owned(),
            ];
            info_line!("next: {}{}", next.run(), flags.concat());
        }
        Ok(())
    }
}

/// Prints the summary and the steps; with `verbose`, also their commands.
pub(super) fn print_runbook(plan: &RecoveryPlan, verbose: bool) -> Result<(), Failure> {
    let detail = if verbose { PlanDetail::Commands } else { PlanDetail::Steps };
    output::print_result(&render_runbook(plan, Timestamp::now(), detail))
}
