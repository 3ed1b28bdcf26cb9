//! `recover plan`: what would be done, printed.

use super::{
    args::{ClusterArgs, PatienceArgs, ProgramArgs, make_file_optional},
    backup::{BackupArgs, BackupSelector},
    discover::DiscoverArgs,
    explain::explain,
    frontend::CommandLine,
    next_commands::NextCommands,
    platform::{parse_platform, print_selected},
    review::Layout,
    run::RunArgs,
    sources::Sources,
    target::Target,
};
use crate::{
    context::CommandContext,
    report::{Exit, Failure},
    selection::{repeat_flags, selection},
    source_args::PointUse,
};
use hosts::platform::Platform;
use recover::{Recovery, RecoveryOptions, RecoveryPlan, Review};

/// Print the recovery plan: the point, what is lost, and what changes
///
/// Connects to the hosts and the repository, but stops nothing. With a cluster
/// file, etcd is queried only with --query-etcd, or to choose a source.
///
/// Example:
///   lifeboat recover plan --backup s3://backups/etcd
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment, mut_arg("spec", make_file_optional))]
pub(crate) struct PlanArgs {
    #[command(flatten)]
    pub(super) cluster: ClusterArgs,

    /// Print all details, and every command for every host
    #[arg(long, short)]
    verbose: bool,

    /// Print a shell script that needs only ssh and etcd's own tools
    #[arg(long, requires = "spec")]
    as_shell: bool,

    /// Also query etcd and read its data; copies lifeboat to the hosts
    #[arg(long = "query-etcd")]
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
    pub(super) fn run(
        mut self,
        context: &CommandContext,
        next: &NextCommands,
    ) -> Result<(), Failure> {
        let mut backup = BackupSelector::new(context, self.backup);
        backup.take_operand(&mut self.cluster)?;
        if self.as_shell && self.cluster.spec.is_none() {
            let help = "name a cluster file, and pass the snapshot to --backup";
            return Err(Failure::new(Exit::Usage, "--as-shell requires a cluster file", help));
        }
        if let Some(platform) = self.platform {
            return print_selected(context, platform, &self.discover, &backup);
        }
        let target =
            Target::select(context, &self.cluster, &self.discover, &mut backup, self.as_shell)?;
        if self.as_shell && backup.flags.rescue.is_requested() {
            return Err(Failure::new(
                Exit::Usage,
                "--as-shell cannot be used with --from-member: reading a member's WAL requires lifeboat",
                "run `lifeboat snapshot save FILE --data-dir DIR` on the stopped member's host, then pass that file to --backup",
            ));
        }
        if self.as_shell {
            // The script restores a snapshot, so no other source is chosen.
            backup.usage = Some(PointUse::Compare);
        }
        let layout = if self.as_shell { Layout::Script } else { Layout::new(self.verbose) };
        let options = backup.to_options(&target.name);
        let queries_etcd = self.ask || must_query(&self.cluster, &options);
        let sources = Sources { target, discover: &self.discover, backup };
        let mut frontend =
            CommandLine::new(context, &self.cluster, &self.program, &self.patience, next, sources)?;
        frontend.verbose = layout != Layout::Brief;
        let mut recovery = Recovery { frontend, options: &options };
        let located = recovery.frontend.locate_for_dry_run()?;
        let proposed = recovery.plan(located, queries_etcd, None).map_err(explain)?;
        print_with_next(context, &self.cluster, &proposed.plan, &proposed.review, layout)?;
        Ok(proposed.check_losses()?)
    }
}

/// With a cluster file, a dry run copies nothing to the hosts unless it has to.
pub(super) fn must_query(cluster: &ClusterArgs, options: &RecoveryOptions) -> bool {
    options.has_member || cluster.spec.is_none()
}

/// Prints a recovery's plan, and the command that runs it.
pub(super) fn print_with_next(
    context: &CommandContext,
    cluster: &ClusterArgs,
    plan: &RecoveryPlan,
    review: &Review,
    layout: Layout,
) -> Result<(), Failure> {
    cluster.print_dry_run(context, plan, review, layout)?;
    if review.refusals.is_empty() && layout != Layout::Script && plan.restores_data() {
        let allows_healthy = repeat_flags::<RunArgs>(|flag| flag == "allow-healthy");
        info_line!("next: {}{allows_healthy}", write_run_command(cluster, plan, &[]));
    }
    Ok(())
}

/// The `recover run` with this command's flags, except `--allow-healthy` and the `omitted` ones.
pub(super) fn write_run_command(
    cluster: &ClusterArgs,
    plan: &RecoveryPlan,
    omitted: &[&str],
) -> String {
    let flags = [
        repeat_flags::<DiscoverArgs>(|flag| cluster.spec.is_none() && flag != "cluster"),
        repeat_flags::<BackupArgs>(|flag| !omitted.contains(&flag)),
        repeat_flags::<ProgramArgs>(|_| true),
        repeat_flags::<PatienceArgs>(|_| true),
        match plan.kubernetes.suspends_jobs {
            true => " --suspend-jobs".to_owned(),
            false => repeat_flags::<RunArgs>(|flag| flag == "suspend-jobs"),
        },
    ];
    let run = advice::Verb::Recover.alone().and_quoted(flags.concat().trim_start());
    // These flags have the repository as it was given, which may be with --backup.
    selection().with("repo", None::<&str>).render(&run)
}
