use super::WriteArgs;
use crate::{
    context::{CommandContext, block_on},
    output::{self, Format},
    report::Failure,
};
use data_dir::StoppedMember;
use serde_json::json;
use std::path::PathBuf;

/// Fill gaps in history from a member's WAL
///
/// Also adds the last changes that were not uploaded. The member may be running,
/// stopped or unable to start; its files are not modified.
///
/// Example:
///   lifeboat history fill /var/lib/etcd --repo s3://backups/etcd --cluster prod
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct FillArgs {
    /// Data directory of the member
    #[arg(value_name = "DIR")]
    data_dir: PathBuf,

    /// WAL directory of that member [default: DIR/member/wal]
    #[arg(long, value_name = "DIR")]
    wal_dir: Option<PathBuf>,

    #[command(flatten)]
    write: WriteArgs,
}

impl FillArgs {
    pub(super) fn run(&self, context: &CommandContext) -> Result<(), Failure> {
        let (cluster, results) = block_on(async {
            let (access, target) = self.write.open(context).await?;
            let results = access
                .fill(&StoppedMember::new(&self.data_dir, self.wal_dir.clone()), &target.encoding)
                .await?;
            Ok((access.cluster, results))
        })?;
        let filled: Vec<_> =
            results.iter().flatten().copied().filter(|revisions| !revisions.is_empty()).collect();
        let mut failures: Vec<Failure> =
            results.into_iter().filter_map(|result| Some(result.err()?.into())).collect();
        failures.dedup_by_key(|failure| failure.to_string());
        output::print_result(&match context.format {
            Format::Json => output::to_json_line(&json!({"cluster": cluster, "filled": filled})),
            _ if filled.is_empty() && failures.is_empty() => {
                format!(
                    "nothing to fill: the history of {cluster} already has every revision that this member can provide\n"
                )
            }
            _ => filled
                .iter()
                .map(|revisions| format!("added {revisions} to the history of {cluster}\n"))
                .collect(),
        })?;
        let last = failures.pop();
        failures.iter().for_each(Failure::warn);
        last.map_or(Ok(()), Err)
    }
}
