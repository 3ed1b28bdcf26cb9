use super::WriteArgs;
use crate::{
    context::CommandContext,
    interrupt::Interrupt,
    output::{self, Format},
    report::Failure,
};
use serde_json::json;

/// Make a new backup of the last one and the history since, without asking etcd
///
/// The history is verified first, and the backup is of its last revision that is proved.
#[derive(Debug, clap::Args)]
pub(crate) struct BaseArgs {
    #[command(flatten)]
    write: WriteArgs,
}

impl BaseArgs {
    pub(super) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        let interrupt = Interrupt::watch()?;
        let (made, cluster) = context.block_on(async {
            let (access, target) = self.write.open().await?;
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
