use super::{findings, unpack::UnpackArgs};
use crate::{
    context::CommandContext,
    etcd_version::EtcdVersion,
    output::{self, Format, Style},
    report::Failure,
};
use etcd_schema::EtcdRelease;
use std::path::PathBuf;

/// Print the hash, revision, key count and size of a snapshot file
///
/// Checks every page and exits with 3 on damage, but only `snapshot verify` also
/// checks the checksum. As in etcd's tools, TOTAL KEYS counts the records of all
/// buckets up to 3.5, and live keys from 3.6 (see --etcd-version).
///
/// Example:
///   lifeboat snapshot status backup.db -w table
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct SnapshotStatusArgs {
    /// Snapshot file, or a stopped member's `db` file
    #[arg(value_name = "FILE")]
    file: PathBuf,

    #[command(flatten)]
    unpack: UnpackArgs,
}

/// The fields in the order of etcd's JSON.
#[derive(serde::Serialize)]
#[serde(rename_all = "camelCase")]
struct SnapshotStatusJson<'a> {
    hash: u32,
    revision: i64,
    total_key: u64,
    total_size: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<&'a str>,
}

impl SnapshotStatusArgs {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        let snapshot = self.unpack.open_snapshot(context, &self.file)?;
        let (status, survey) = snapshot.status(&mut |finding| findings::print_finding(&finding))?;
        // A new cluster may take four seconds to record its storage version.
        let series = survey.cluster_version.as_deref().and_then(EtcdRelease::series_of);
        let is_marked = !status.version.is_empty() || series >= Some((3, 6));
        let marked = if is_marked { EtcdVersion::V3_6 } else { EtcdVersion::V3_5 };
        let as_3_6 = context.style.release.unwrap_or(marked) >= EtcdVersion::V3_6;
        let json = SnapshotStatusJson {
            hash: status.hash,
            revision: status.revision,
            total_key: if as_3_6 { snapshot.live_keys()? } else { status.pairs },
            total_size: status.total_size,
            version: as_3_6.then_some(status.version.as_str()),
        };
        output::print_result(&json.render(context.style))
    }
}

impl SnapshotStatusJson<'_> {
    fn render(&self, style: Style) -> String {
        let mut headers = vec!["hash", "revision", "total keys", "total size"];
        let mut cells = vec![
            format!("{:x}", self.hash),
            self.revision.to_string(),
            self.total_key.to_string(),
            output::humanize_bytes(self.total_size),
        ];
        if let Some(version) = self.version {
            headers.push("version");
            cells.push(version.to_owned());
        }
        match style.format {
            Format::Simple => output::join_cells(&cells) + "\n",
            Format::Table => style.draw_table(&headers, &[cells]),
            Format::Json => output::to_json_line(self),
            Format::Fields => {
                let version = self.version.map(|version| format!("\"Version\" : {version}\n"));
                format!(
                    "\"Hash\" : {}\n\"Revision\" : {}\n\"Keys\" : {}\n\"Size\" : {}\n{}",
                    self.hash,
                    self.revision,
                    self.total_key,
                    self.total_size,
                    version.unwrap_or_default(),
                )
            }
        }
    }
}
