use super::unpack::UnpackArgs;
use crate::{
    context::CommandContext, interrupt::Interrupt, member_data::refuse_unread_wal, report::Failure,
    restore_args::NewClusterArgs, revision_bump::find_live_floor, source_args::print_notices,
};
use snapshot::DigestRule;
use source::LoadedPoint;
use std::path::PathBuf;

/// Restore a snapshot file to data directories
///
/// Accepts the flags and defaults of `etcdutl snapshot restore`. The snapshot is
/// verified first, and existing data is never overwritten. Without a revision
/// bump, restart all clients that have seen later revisions, such as Kubernetes.
///
/// Example:
///   lifeboat snapshot restore backup.db --name m1 --data-dir /var/lib/etcd \
///       --initial-cluster m1=https://10.0.0.1:2380 --bump-revision auto
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct SnapshotRestoreArgs {
    /// Snapshot file, or with --skip-hash-check a stopped member's `db` file
    #[arg(value_name = "FILE")]
    file: PathBuf,

    /// Accept a missing or wrong checksum; pages and records are still verified
    #[arg(long)]
    skip_hash_check: bool,

    #[command(flatten)]
    pub(crate) new_cluster: NewClusterArgs,

    #[command(flatten)]
    unpack: UnpackArgs,
}

impl SnapshotRestoreArgs {
    pub(crate) fn run(mut self, context: &CommandContext) -> Result<(), Failure> {
        self.new_cluster.has_etcdutl_defaults = true;
        let rule = if self.skip_hash_check { DigestRule::Skip } else { DigestRule::Required };
        let bump = self.new_cluster.given_bump().unwrap_or(0);
        self.new_cluster.check_flags(bump)?;
        refuse_unread_wal(&self.file)?;
        let floor = if bump > 0 { find_live_floor(context) } else { None };
        let spool = self.new_cluster.parent_folder()?;
        let snapshot = self.unpack.open_snapshot_in(context, &self.file, &spool)?;
        let point = LoadedPoint::of_file(snapshot, rule, print_notices());
        self.new_cluster.restore_loaded(context, point, None, floor, None, &Interrupt::watch()?)
    }
}
