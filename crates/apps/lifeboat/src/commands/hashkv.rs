use super::{findings, unpack::UnpackArgs};
use crate::{
    context::CommandContext,
    output::{self, Format, Style},
    report::Failure,
};
use snapshot::DigestRule;
use std::path::PathBuf;

/// Print the HashKV of a snapshot file
///
/// Verifies the file first. The hash matches `etcdctl endpoint hashkv --rev` on a
/// cluster with the same data and compact revision.
///
/// Example:
///   lifeboat snapshot hashkv backup.db --rev 1325029
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct SnapshotHashKvArgs {
    /// Snapshot file, or a stopped member's `db` file
    #[arg(value_name = "FILE")]
    file: PathBuf,

    /// Revision to hash up to [default: the latest]
    #[arg(long, value_name = "REVISION", default_value_t = 0, hide_default_value = true)]
    rev: i64,

    #[command(flatten)]
    unpack: UnpackArgs,
}

/// The fields in the order of etcdutl 3.6's JSON.
#[derive(serde::Serialize)]
#[serde(rename_all = "camelCase")]
struct SnapshotHashKvJson {
    hash: u32,
    hash_revision: i64,
    compact_revision: i64,
}

impl SnapshotHashKvArgs {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        let snapshot = self.unpack.open_snapshot(context, &self.file)?;
        let rule = match snapshot.stored_digest() {
            Some(_) => DigestRule::Required,
            None => DigestRule::Skip,
        };
        let snapshot = snapshot.verify(rule, &mut |finding| findings::print_finding(&finding))?;
        let answer = snapshot.hash_kv((self.rev > 0).then_some(self.rev))?;
        let json = SnapshotHashKvJson {
            hash: answer.hash,
            hash_revision: answer.hash_revision,
            compact_revision: answer.compact_revision.unwrap_or(-1),
        };
        output::print_result(&json.render(context.style))
    }
}

impl SnapshotHashKvJson {
    fn render(&self, style: Style) -> String {
        let values = [
            self.hash.to_string(),
            self.hash_revision.to_string(),
            self.compact_revision.to_string(),
        ];
        let headers = ["hash", "hash revision", "compact revision"];
        match style.format {
            Format::Simple => output::join_cells(&values) + "\n",
            Format::Table => style.draw_table(&headers, &[values.to_vec()]),
            Format::Json => output::to_json_line(self),
            Format::Fields => format!(
                "\"Hash\" : {}\n\"Hash revision\" : {}\n\"Compact revision\" : {}\n",
                self.hash, self.hash_revision, self.compact_revision
            ),
        }
    }
}
