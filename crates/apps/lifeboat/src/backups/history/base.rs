use super::WriteArgs;
use crate::{
    context::{CommandContext, block_on},
    interrupt::Interrupt,
    output::{self, Format},
    report::Failure,
};
use serde_json::json;

/// Build a new backup from history, without contacting etcd
///
/// Verifies the history since the last backup, then creates a backup at the last
/// verified revision.
///
/// Example:
///   lifeboat history base --repo s3://backups/etcd --cluster prod
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct BaseArgs {
    #[command(flatten)]
    write: WriteArgs,
}

impl BaseArgs {
    pub(super) fn run(&self, context: &CommandContext) -> Result<(), Failure> {
        let interrupt = Interrupt::watch()?;
        let (made, cluster) = block_on(async {
            let (access, target) = self.write.open(context).await?;
            let options =
                backup::Options { spool_dir: access.spool_dir.clone(), ..Default::default() };
            Ok((access.make_base(target, options, interrupt.wait()).await?, access.cluster))
        })?;
        output::print_result(&match (context.format, made) {
            (Format::Json, made) => {
                output::to_json_line(&json!({"cluster": cluster, "manifest": made}))
            }
            (_, Some(made)) => format!(
                "created backup {} of {cluster} at revision {}\n",
                made.id, made.etcd.revision
            ),
            (_, None) => {
                format!(
                    "no backup created: the latest backup of {cluster} already contains all verified history\n"
                )
            }
        })
    }
}
