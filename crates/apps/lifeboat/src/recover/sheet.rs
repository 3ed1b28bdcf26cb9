//! What `recover run` does differently when a recovery sheet calls it.

use super::{args::ClusterArgs, discover::DiscoverArgs, platform::parse_platform};
use crate::{
    context::CommandContext,
    report::{Exit, Failure},
};
use hosts::platform::Platform;
use recover::RecoveryPlan;
use std::{
    io::{self, IsTerminal},
    path::Path,
    time::Duration,
};

/// Sheets are kept for years, so these flags must stay.
#[derive(Debug, clap::Args)]
pub(super) struct SheetArgs {
    /// Accept the arguments of a recovery sheet (internal)
    #[arg(long, hide = true)]
    pub(super) sheet: bool,

    /// Print this distribution's restore procedure instead (internal)
    #[arg(long, hide = true, value_name = "NAME", value_parser = parse_platform)]
    pub(super) platform: Option<Platform>,

    /// Whether only this host's files are installed.
    #[arg(skip)]
    pub(super) files_only: bool,
}

impl SheetArgs {
    /// Interprets the operand `files`, which takes the place of the cluster file.
    pub(super) fn take_operand(
        &mut self,
        cluster: &mut ClusterArgs,
        discover: &mut DiscoverArgs,
    ) -> Result<(), Failure> {
        self.files_only =
            cluster.spec.take_if(|it| self.sheet && it == Path::new("files")).is_some();
        if self.files_only && !discover.replaces.is_empty() {
            return Err(Failure::new(
                Exit::Usage,
                "`files` cannot be used with --replaces",
                "to add a host with another address to a working cluster, use `kubeadm join \
                 --control-plane` or `etcdctl member add`",
            ));
        }
        if self.files_only && discover.discover.is_empty() {
            discover.discover.push("localhost".to_owned());
        }
        Ok(())
    }

    /// How long etcd may take to become healthy.
    pub(super) fn read_timeout(
        &self,
        context: &CommandContext,
    ) -> Result<Option<Duration>, Failure> {
        let text = context.variables.text("WAIT_SECONDS").filter(|_| self.sheet);
        let seconds = text.map(|text| text.parse().map(Duration::from_secs)).transpose();
        seconds.map_err(|_| {
            Failure::new(
                Exit::Usage,
                "WAIT_SECONDS is not a number",
                "set it to a number of seconds, or unset it",
            )
        })
    }
}

/// A sheet that changes only this host needs no confirmation if there is no terminal, unless
/// members that cannot be reached may have quorum.
pub(super) fn is_unattended(plan: &RecoveryPlan, may_split: bool) -> bool {
    !may_split
        && !io::stdin().is_terminal()
        && matches!(&plan.hosts()[..], [only] if only.is_local())
}
