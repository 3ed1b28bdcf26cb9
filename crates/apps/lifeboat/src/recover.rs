//! `lifeboat recover …`: a whole cluster, on this host or over SSH.

mod adopt;
mod agent;
mod args;
mod audit_record;
mod backup;
mod check;
mod confirm;
mod cure_check;
mod discover;
mod explain;
mod frontend;
mod interrupted;
mod last_drill;
mod local_member;
mod next_commands;
mod plan;
mod platform;
mod point;
mod progress_view;
mod replace;
mod rescue;
mod result;
mod review;
mod rollback;
mod rollback_note;
mod run;
mod select_run;
mod sheet;
mod sources;
mod status;
mod target;
mod workloads;

pub(crate) use check::RecoveryCheck;

use crate::{
    context::CommandContext,
    doctor::{cure_check::print_dry_run, refer_to_cure},
    output,
    report::{Exit, Failure},
};
use hosts::transfer::{TransferHash, unpack_standard_input};
use next_commands::NextCommands;
use recover::{DiscoveryError, ReplaceError, RunError};
use std::path::PathBuf;

/// Recover a whole cluster (disaster recovery)
///
/// A recovery can be previewed, resumed, and rolled back until it is committed.
/// See docs/recover/overview.md for the requirements and the steps.
///
/// Example:
///   lifeboat recover run --backup s3://backups/etcd --dry-run
#[derive(Debug, clap::Subcommand)]
#[command(verbatim_doc_comment)]
pub(crate) enum RecoverCommand {
    Plan(plan::PlanArgs),
    Run(run::RunArgs),
    Replace(replace::ReplaceArgs),
    Rollback(rollback::RollbackArgs),
    Commit(rollback::CommitArgs),
    Status(status::StatusArgs),
    Adopt(adopt::AdoptArgs),
    #[command(hide = true)]
    Agent(agent::AgentArgs),
    /// Decompress stdin to a new file and print the digest of the received data (internal)
    #[command(hide = true)]
    Receive(DigestArgs),
    /// Print the digest of a file (internal)
    #[command(hide = true)]
    Digest(DigestArgs),
}

#[derive(Debug, clap::Args)]
pub(crate) struct DigestArgs {
    /// Path of the file
    file: PathBuf,

    /// Use XXH128 instead of SHA-256
    #[arg(long)]
    xxh128: bool,
}

impl DigestArgs {
    fn hash(&self) -> TransferHash {
        if self.xxh128 { TransferHash::Xxh128 } else { TransferHash::Sha256 }
    }
}

impl RecoverCommand {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        let next = match &self {
            Self::Plan(plan::PlanArgs { cluster, .. })
            | Self::Run(run::RunArgs { cluster, .. })
            | Self::Replace(replace::ReplaceArgs { cluster, .. })
            | Self::Adopt(adopt::AdoptArgs { cluster, .. }) => NextCommands::for_cluster(cluster),
            _ => NextCommands::default(),
        };
        let is_rollback = matches!(self, Self::Rollback(_));
        let is_check = match &self {
            Self::Run(run::RunArgs { program, .. })
            | Self::Replace(replace::ReplaceArgs { program, .. }) => program.check.is_requested(),
            _ => false,
        };
        let is_plain = match &self {
            Self::Run(args) => args.is_plain(context),
            Self::Replace(args) => args.is_plain(),
            _ => false,
        };
        let result = match self {
            Self::Plan(args) => args.run(context, &next),
            Self::Run(args) => args.run(context, &next),
            Self::Replace(args) => args.run(context, &next),
            Self::Rollback(args) => args.run(context, &next),
            Self::Commit(args) => args.run(context, &next),
            Self::Status(args) => args.run(context),
            Self::Adopt(args) => args.run(context, &next),
            Self::Agent(args) => args.run(),
            Self::Receive(args) => print_digest(&unpack_standard_input(&args.file, args.hash())?),
            Self::Digest(args) => print_digest(&args.hash().hash_file(&args.file)?),
        };
        if is_check {
            return result.or_else(|failure| print_dry_run(&cure_check::judge_failure(&failure)));
        }
        result.map_err(|failure| match failure.exit {
            Exit::Interrupted => next.explain_interruption(is_rollback),
            _ if is_plain => refer_to_other_cure(context, next.explain(failure)),
            _ => next.explain(failure),
        })
    }
}

/// Asks doctor, if the failure shows that this command is not the cure for this host.
fn refer_to_other_cure(context: &CommandContext, failure: Failure) -> Failure {
    use ReplaceError::{Behind, NoPeers, NoQuorum};
    if let Some(RunError::Replace(NoQuorum { .. } | NoPeers | Behind { .. })) =
        failure.error.downcast_ref()
    {
        return refer_to_cure(failure, None, context);
    }
    if let Some(DiscoveryError::Unreachable { .. }) = failure.error.downcast_ref() {
        // The first hint is about the SSH user, which doctor cannot see.
        let hint = failure.help.as_deref().and_then(|help| help.lines().next()).map(str::to_owned);
        return refer_to_cure(failure, hint.as_deref(), context);
    }
    failure
}

fn print_digest(digest: &str) -> Result<(), Failure> {
    output::print_result(&format!("{digest}\n"))
}
