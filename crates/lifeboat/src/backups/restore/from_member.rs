//! `restore --from-data-dir`: new data directories from what an old one knows, at any revision.

use super::RestoreArgs;
use crate::{
    context::CommandContext,
    interrupt::Interrupt,
    member_data::{BaseArgs, RepositoryBackups, print_first_findings, report_state},
    report::Failure,
};
use data_dir::{OfflineError, StoppedMember, UseLog, save_offline_to_file};
use snapshot::{DigestRule, Snapshot};
use std::path::{Path, PathBuf};

const HEADING: &str = "Data directory";

#[derive(Debug, clap::Args)]
pub(super) struct FromMemberArgs {
    /// Take the data directory of a stopped member, which is only read; a repository is then searched for a backup that its log continues
    #[arg(id = "member_dir", long = "from-data-dir", value_name = "DIR", conflicts_with_all = ["source", "include_to"], help_heading = HEADING)]
    pub(super) data_dir: Option<PathBuf>,

    /// WAL directory of that member [default: DIR/member/wal]
    #[arg(long, value_name = "DIR", requires = "member_dir", help_heading = HEADING)]
    from_wal_dir: Option<PathBuf>,

    /// Take its database as it is, without the write-ahead log
    #[arg(long, requires = "member_dir", help_heading = HEADING)]
    db_only: bool,

    /// Where nothing gives the data exactly, take what the damaged pages still hold, and list each key that is doubtful or lost
    #[arg(long, requires = "member_dir", conflicts_with = "at", help_heading = HEADING)]
    salvage: bool,

    #[command(flatten)]
    bases: BaseArgs,
}

impl RestoreArgs {
    pub(super) fn restore_member(
        &self,
        context: &CommandContext,
        data_dir: &Path,
    ) -> Result<(), Failure> {
        let FromMemberArgs { from_wal_dir, db_only, salvage, bases, .. } = &self.from_member;
        let (planned, spool) = (self.new_cluster.plan_cluster()?, self.spool()?);
        self.new_cluster.check_feasible(&planned, self.bump())?;
        let member = StoppedMember {
            log: if *db_only { UseLog::No } else { UseLog::Whole },
            at: crate::member_data::as_member_point(&self.at)?,
            backups: RepositoryBackups::if_named(
                &self.repository,
                self.cluster.as_ref(),
                &self.identities,
                &spool,
            ),
            salvage: *salvage,
            ..StoppedMember::new(data_dir, from_wal_dir.clone())
        };
        let member = bases.add_to(member, &self.identities, &spool)?;
        let interrupt = Interrupt::watch()?;
        let file = tempfile::tempfile_in(&spool)
            .map_err(|source| OfflineError::Write { path: spool.clone(), source })?;
        let saved =
            save_offline_to_file(&member, &spool, &file, &mut print_first_findings(), &|| {
                interrupt.is_requested()
            })?;
        report_state(&saved.report);
        // Clients have seen the revisions that are left out, too.
        let left_out =
            saved.report.point.map_or(0, |point| point.newest.writes_since(saved.report.revision));
        let bump = self.new_cluster.given_bump().unwrap_or(self.bump() + left_out);
        let snapshot = Snapshot::of_file(data_dir, &file)?.with_digests(saved.snapshot.digests());
        self.new_cluster.restore(context, planned, snapshot, DigestRule::Required, bump, &interrupt)
    }
}
