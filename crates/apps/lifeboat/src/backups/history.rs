//! `history`: every revision between backups.

mod base;
mod capture;
mod fill;
mod mark;
pub(super) mod proof;
pub(super) mod rewritten;
mod status;

use super::encoding::EncodingArgs;
use crate::context::flags;
use crate::{
    context::{ChosenRepository, CommandContext},
    report::Failure,
};
use history::HistoryAccess;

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
            Self::Mark(args) => context.in_each_history(|context| args.run(context)),
            Self::Fill(args) => context.in_each_history(|context| args.run(context)),
            Self::Base(args) => context.in_each_history(|context| args.run(context)),
        }
    }
}

// The flags of the commands that add to a cluster's history.
#[derive(Debug, clap::Args)]
#[command(args(flags::repository()), arg(flags::cluster()), args(flags::keys_of_writer()))]
struct WriteArgs {
    /// Directory for pending uploads and temporary files [default: $TMPDIR] [env:
    /// LIFEBOAT_SPOOL_DIR]
    #[arg(long, value_name = "DIR")]
    spool_dir: Option<PathBuf>,

    /// Do not encrypt, despite --identity or an earlier encrypted backup
    #[arg(long, conflicts_with_all = ["recipients", "recipients_files"])]
    unencrypted: bool,

    #[command(flatten)]
    encoding: EncodingArgs,
}

impl WriteArgs {
    fn target(&self, place: ChosenRepository) -> Result<backup::Target, Failure> {
        self.encoding.make_target(place, self.unencrypted)
    }

    /// Opens history that is there already.
    async fn open(
        &self,
        context: &CommandContext,
    ) -> Result<(HistoryAccess, backup::Target), Failure> {
        let (place, repository, cluster) = context.open_cluster().await?;
        let access = HistoryAccess {
            cluster,
            repository,
            identities: place.configured_identities()?,
            spool_dir: context.spool_dir(self.spool_dir.as_ref())?,
        };
        let target = self.target(place)?;
        backup::refuse_to_expose(&access.cluster, &target).await?;
        Ok((access, target))
    }
}
