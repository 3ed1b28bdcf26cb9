use super::unpack::UnpackArgs;
use crate::{
    context::CommandContext, interrupt::Interrupt, report::Failure, restore_args::NewClusterArgs,
};
use snapshot::DigestRule;
use std::path::PathBuf;

/// Make data directories for a new cluster from a snapshot file
///
/// The flags and their defaults are those of `etcdutl snapshot restore`; beyond
/// them, --all-members makes the directory of every member in one run. Nothing is
/// put in place before the snapshot is proved. Directories appear complete or not
/// at all, and nothing that exists is touched.
///
/// Members, alarms and raft state of the old cluster are replaced; keys, leases,
/// users and roles stay. Revisions go back to those of the snapshot: clients that
/// have seen later ones (Kubernetes has) must be restarted, unless the revision
/// is bumped.
///
/// Examples:
///   lifeboat snapshot restore backup.db --name m1 --data-dir /var/lib/etcd \
///       --initial-cluster m1=https://10.0.0.1:2380,m2=https://10.0.0.2:2380
///   lifeboat snapshot restore backup.db --all-members restored/ \
///       --initial-cluster m1=https://10.0.0.1:2380,m2=https://10.0.0.2:2380 \
///       --bump-revision auto
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct SnapshotRestoreArgs {
    /// Snapshot file; with --skip-hash-check also the `db` of a stopped member
    #[arg(value_name = "FILE")]
    file: PathBuf,

    /// Accept a file without a digest, or with a wrong one
    ///
    /// Pages and records are checked all the same.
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
        let planned = self.new_cluster.plan_cluster()?;
        let rule = if self.skip_hash_check { DigestRule::Skip } else { DigestRule::Required };
        let bump = self.new_cluster.given_bump().unwrap_or(0);
        self.new_cluster.check_feasible(&planned, bump)?;
        let spool = self.new_cluster.parent_folder()?;
        let snapshot = self.unpack.open_snapshot_in(context, &self.file, &spool)?;
        self.new_cluster.restore(context, planned, snapshot, rule, bump, &Interrupt::watch()?)
    }
}
