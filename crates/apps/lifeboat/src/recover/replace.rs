//! `recover replace`: one member is lost, and the others have a quorum.

use super::{
    args::{ClusterArgs, PatienceArgs, ProgramArgs},
    cure_check::judge_plan,
    discover::DiscoverArgs,
    explain::explain,
    frontend::{CommandLine, Confirmation},
    local_member::LocalMember,
    next_commands::NextCommands,
    result::print_replacement,
    review::Layout,
};
use crate::context::flags;
use crate::{
    context::CommandContext, doctor::cure_check::print_dry_run, interrupt::Interrupt,
    report::Failure,
};
use futures::future::LocalBoxFuture;
use recover::{DiscoveredCluster, PeerHints, Replacement, ReplacementFrontend, ReplacementOptions};

use std::time::Instant;

/// Replace a failed or corrupt member of a cluster with quorum
///
/// Run it on the member's host: it needs only etcd's API, and no SSH. It removes
/// the member, and adds it again. No writes are lost, and its old data is kept.
/// Rerun the command to resume. A rollback cannot undo the removal.
///
/// Example:
///   lifeboat recover replace --dry-run
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment, mut_args(|arg| match arg.get_id().as_str() {
    "spec" => arg.required(false).requires("member").help("Cluster file, for a member on another host"),
    "discover" | "from_endpoint" | "no_visit" => arg.requires("spec"),
    "from_backup" | "replaces" => arg.requires("spec").hide(true),
    "repo" => arg.hide(true),
    _ => arg,
}))]
#[command(args(flags::repository()))]
pub(crate) struct ReplaceArgs {
    #[command(flatten)]
    pub(super) cluster: ClusterArgs,

    /// Name of the member in the cluster file
    #[arg(value_name = "MEMBER")]
    member: Option<String>,

    /// Query the members and print the plan, without changing anything
    #[arg(long, short = 'n')]
    dry_run: bool,

    /// Print all details; with --dry-run, also every command
    #[arg(long, short)]
    verbose: bool,

    /// Skip the confirmation prompt
    #[arg(long, short = 'y')]
    yes: bool,

    /// Replace the member even if it is healthy, or has more data than the others
    #[arg(long = "allow-healthy")]
    even_though_healthy: bool,

    #[command(flatten)]
    discover: DiscoverArgs,

    #[command(flatten)]
    pub(super) program: ProgramArgs,

    #[command(flatten)]
    patience: PatienceArgs,
}

impl ReplaceArgs {
    /// Whether the command replaces this host's member.
    pub(super) fn is_plain(&self) -> bool {
        self.member.is_none()
    }

    pub(super) fn run(self, context: &CommandContext, next: &NextCommands) -> Result<(), Failure> {
        let started = Instant::now();
        let runs = self.cluster.runs.open_store(context)?;
        let (found, member, local) = match self.member.clone() {
            Some(member) => {
                self.discover.make_spec_file(context, self.cluster.file(), None, false)?;
                let spec = self.cluster.load_spec()?;
                (DiscoveredCluster { spec, ..DiscoveredCluster::default() }, member, None)
            }
            None => {
                let local = LocalMember::find(context, &self.discover, &runs)?;
                self.cluster.discovered.get_or_init(|| local.found.clone());
                (local.found.clone(), local.name.clone(), Some(local))
            }
        };
        let local = local.filter(|_| found.spec.hosts.len() == 1);
        let mut frontend =
            CommandLine::new(context, &self.cluster, &self.program, &self.patience, next, local)?;
        frontend.verbose = self.verbose;
        frontend.interrupt = Interrupt::watch()?;
        if self.yes {
            frontend.confirmation = Confirmation::Given;
        }
        let options =
            ReplacementOptions { cluster: found, member, allows_healthy: self.even_though_healthy };
        let replacement = Replacement { frontend: &frontend, runs: &runs, options };
        if self.program.check.is_requested() {
            let (plan, review) = replacement.plan().map_err(explain)?;
            return print_dry_run(&judge_plan(&plan, &review, None));
        }
        if self.dry_run {
            let (plan, review) = replacement.plan().map_err(explain)?;
            return self.cluster.print_dry_run(context, &plan, &review, Layout::new(self.verbose));
        }
        print_replacement(&replacement.run().map_err(explain)?, started.elapsed(), next)
    }
}

impl ReplacementFrontend for CommandLine<'_, Option<LocalMember>> {
    fn read_hints(&self) -> LocalBoxFuture<'_, Result<Option<PeerHints>, Failure>> {
        Box::pin(async {
            let Some(local) = &self.selection else { return Ok(None) };
            local.read_hints().await.map(Some)
        })
    }
}
