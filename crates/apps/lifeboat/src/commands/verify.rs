use super::{findings, unpack::UnpackArgs};
use crate::{
    context::CommandContext,
    encryption_at_rest::{ObjectsJson, report_objects},
    output::{self, Format},
    report::Failure,
};
use kube_encryption::Keyring;
use snapshot::DigestRule;
use std::path::PathBuf;
use units::Revision;

/// Verify the checksum, pages and records of a snapshot file
///
/// Checks the SHA-256 checksum, both meta pages, every page, key order, the
/// freelist, every record, and that no revision is missing above the compact
/// revision. Exits with 3 on damage, and prints each finding to stderr.
/// Kubernetes objects that do not decode are a warning, with exit code 6.
///
/// Example:
///   lifeboat snapshot verify backup.db
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct SnapshotVerifyArgs {
    /// Snapshot file, or a stopped member's `db` file
    #[arg(value_name = "FILE")]
    file: PathBuf,

    /// Accept a missing or wrong checksum
    #[arg(long)]
    skip_hash_check: bool,

    /// Kubernetes EncryptionConfiguration, to check encrypted objects too
    #[arg(long, value_name = "FILE")]
    encryption_config: Option<PathBuf>,

    #[command(flatten)]
    unpack: UnpackArgs,
}

#[derive(serde::Serialize)]
struct VerifiedSnapshotJson {
    verified: bool,
    sha256: String,
    hash: u32,
    revision: Revision,
    compact_revision: Revision,
    records: u64,
    total_key: u64,
    total_size: u64,
    #[serde(flatten)]
    objects: Option<ObjectsJson>,
}

impl SnapshotVerifyArgs {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        let rule = if self.skip_hash_check { DigestRule::Skip } else { DigestRule::Required };
        let keyring = self.encryption_config.as_deref().map(Keyring::load).transpose()?;
        let snapshot = self.unpack.open_snapshot(context, &self.file)?;
        let snapshot = snapshot.verify(rule, &mut |finding| findings::print_finding(&finding))?;
        let objects = backup::check_objects(&snapshot, &keyring.unwrap_or_default())?;
        report_objects("the snapshot", &objects);
        let survey = snapshot.survey();
        let report = VerifiedSnapshotJson {
            verified: true,
            sha256: snapshot.digest().to_string(),
            hash: survey.status_hash,
            revision: survey.revision(),
            compact_revision: Revision(survey.meta.compact_revision().unwrap_or(-1)),
            records: survey.pairs_in(etcd_schema::bucket::KEY),
            total_key: survey.pairs(),
            total_size: snapshot.db().size(),
            objects: ObjectsJson::new(&objects),
        };
        output::print_result(&report.render(context.format))
    }
}

impl VerifiedSnapshotJson {
    fn render(&self, format: Format) -> String {
        let rows = [
            ("sha256", self.sha256.clone()),
            ("hash", format!("{:x}", self.hash)),
            ("revision", self.revision.to_string()),
            ("compact revision", self.compact_revision.to_string()),
            ("records", self.records.to_string()),
            ("total keys", self.total_key.to_string()),
            ("total size", output::humanize_bytes(self.total_size)),
        ];
        let (headers, cells): (Vec<_>, Vec<_>) = rows.into_iter().unzip();
        match format {
            Format::Simple => format!("verified, {}\n", output::join_cells(&cells)),
            Format::Table => output::draw_table(&headers, &[cells]),
            Format::Json => output::to_compatible_json_line(self),
            Format::Fields => headers
                .iter()
                .zip(cells)
                .map(|(name, value)| format!("{} : {value}\n", output::quote(name)))
                .collect(),
        }
    }
}
