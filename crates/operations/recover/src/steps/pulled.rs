//! The digests of the files that a host has built by itself, with which a resumed run checks them.

use crate::plan::RecoveryPlan;
use hosts::{quote_path, spec::ResolvedHost, transfer::TransferHash};
use std::path::Path;

/// Builds commands for the two digest files in a run's directory on a host.
pub(crate) struct PulledDigests {
    program: String,
    run_dir: String,
}

impl PulledDigests {
    pub(crate) fn new(plan: &RecoveryPlan, host: &ResolvedHost) -> Self {
        let program = quote_path(&plan.agent.path_on(host));
        Self { program, run_dir: plan.script_frame(host).run_dir() }
    }

    /// Commands that record the digests of the files in these directories.
    pub(super) fn record(&self, snap_dir: &Path, wal_dir: &Path) -> String {
        let (database, log) = (self.print_database(snap_dir), self.print_log(wal_dir));
        format!("{log} >{0}/wal.digest\n{database} >{0}/db.digest\n", self.run_dir)
    }

    /// Shell expression: exit 0 if both digests are recorded.
    pub(crate) fn test_recorded(&self) -> String {
        format!("[ -s {0}/wal.digest ] && [ -s {0}/db.digest ]", self.run_dir)
    }

    /// Shell expression: exit 0 if the database in `snap_dir` has its recorded digest.
    pub(crate) fn test_database(&self, snap_dir: &Path) -> String {
        self.test_prints(&self.print_database(snap_dir), "db.digest")
    }

    /// Shell expression: exit 0 if the only log in `wal_dir` has its recorded digest.
    pub(crate) fn test_log(&self, wal_dir: &Path) -> String {
        self.test_prints(&self.print_log(wal_dir), "wal.digest")
    }

    fn test_prints(&self, command: &str, file: &str) -> String {
        format!("[ \"$({command} 2>/dev/null)\" = \"$(cat {}/{file})\" ]", self.run_dir)
    }

    fn print_database(&self, snap_dir: &Path) -> String {
        self.print_digest(&quote_path(&snap_dir.join("db")))
    }

    fn print_log(&self, wal_dir: &Path) -> String {
        self.print_digest(&format!("{}/*.wal", quote_path(wal_dir)))
    }

    fn print_digest(&self, file: &str) -> String {
        TransferHash::Xxh128.to_command(&self.program, file)
    }
}
