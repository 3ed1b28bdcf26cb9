//! `history`: every revision between backups.

mod base;
mod capture;
mod fill;
mod mark;
pub(super) mod proof;
pub(super) mod rewritten;
mod status;

use super::{
    args::{ChosenRepository, IdentityArgs, RepositoryArgs, one_cluster, spool_dir},
    encoding::EncodingArgs,
};
use crate::{context::CommandContext, report::Failure};
use history::HistoryAccess;
use repository::ClusterName;
use std::path::PathBuf;

/// Continuous backup for point-in-time recovery (PITR)
///
/// Example:
///   lifeboat history status --repo s3://backups/etcd
#[derive(Debug, clap::Subcommand)]
#[command(verbatim_doc_comment)]
pub(crate) enum HistoryCommand {
    Capture(capture::CaptureArgs),
    Status(status::StatusArgs),
    Mark(mark::MarkArgs),
    Fill(fill::FillArgs),
    Base(base::BaseArgs),
}

impl HistoryCommand {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        match self {
            Self::Capture(args) => args.run(context),
            Self::Status(args) => args.run(context),
            Self::Mark(args) => args.run(context),
            Self::Fill(args) => args.run(context),
            Self::Base(args) => args.run(context),
        }
    }
}

// The flags of the commands that add to a cluster's history.
#[derive(Debug, clap::Args)]
#[command(mut_args(IdentityArgs::hide_for_writer))]
struct WriteArgs {
    /// Cluster name in the repository [env: LIFEBOAT_CLUSTER]
    #[arg(long, value_name = "NAME")]
    cluster: Option<ClusterName>,

    /// Directory for pending uploads and temporary files [default: $TMPDIR] [env:
    /// LIFEBOAT_SPOOL_DIR]
    #[arg(long, value_name = "DIR")]
    spool_dir: Option<PathBuf>,

    /// Do not encrypt, despite --identity or an earlier encrypted backup
    #[arg(long, conflicts_with_all = ["recipients", "recipients_files"])]
    unencrypted: bool,

    #[command(flatten)]
    repository: RepositoryArgs,

    #[command(flatten)]
    identities: IdentityArgs,

    #[command(flatten)]
    encoding: EncodingArgs,
}

impl WriteArgs {
    fn target(&self, place: ChosenRepository) -> Result<backup::Target, Failure> {
        self.encoding.make_target(place, &self.identities, self.unencrypted)
    }

    /// Opens history that is there already.
    async fn open(&self) -> Result<(HistoryAccess, backup::Target), Failure> {
        let place = self.repository.place()?;
        let repository = place.open(&self.identities).await?;
        let access = HistoryAccess {
            cluster: one_cluster(&repository, self.cluster.as_ref()).await?,
            repository,
            identities: place.configured_identities(&self.identities)?,
            spool_dir: spool_dir(self.spool_dir.as_ref(), &self.repository)?,
        };
        let target = self.target(place)?;
        backup::refuse_to_expose(&access.cluster, &target).await?;
        Ok((access, target))
    }
}
