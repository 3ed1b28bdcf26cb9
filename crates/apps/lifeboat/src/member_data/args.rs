//! The flags that all commands share which read a data directory. Each of them has its directory under the id `member_dir`.

use super::{RepositoryBackups, rancher::LocalSnapshots};
use crate::{
    commands::findings::print_finding,
    context::{CommandContext, Keys, block_on},
    encryption_at_rest::EncryptionArgs,
    other_etcd::is_other_etcd,
    report::Failure,
};
use backup::{
    Watcher,
    fetch::{From as FetchFrom, fetch},
};
use data_dir::{HistoryPoint, StoppedMember};

use snapshot::{DigestRule, Finding, Snapshot, Verified};
use std::{
    path::{Path, PathBuf},
    str::FromStr,
    sync::Arc,
};
use units::{InvalidPoint, Point};

pub(crate) const HEADING: &str = "Data directory";

/// What a log is applied to where the member's own files are not enough
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct BaseArgs {
    /// Snapshot of the same cluster to replay the WAL on; repeatable
    #[arg(long = "base", value_name = "FILE", requires = "member_dir", help_heading = HEADING)]
    bases: Vec<PathBuf>,

    /// Another stopped member's data directory, to fill WAL gaps; repeatable
    #[arg(long = "other-member", value_name = "DIR", requires = "member_dir", help_heading = HEADING)]
    other_members: Vec<PathBuf>,
}

/// Which state of a member is wanted
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct StateArgs {
    /// Earlier state: revision:N, time:TIME, before-delete:KEY or before:KEY@REVISION
    #[arg(long, value_name = "POINT", requires = "member_dir", help_heading = HEADING)]
    at: Option<MemberPoint>,

    /// If exact recovery is impossible, salvage keys from corrupted pages and list the doubtful or
    /// lost ones
    #[arg(long, requires = "member_dir", conflicts_with = "at", help_heading = HEADING)]
    salvage: bool,

    #[command(flatten)]
    encryption: EncryptionArgs,

    #[command(flatten)]
    pub(crate) bases: BaseArgs,
}

/// A point of a data directory. `None` is its latest state.
#[derive(Clone, Debug)]
struct MemberPoint(Option<HistoryPoint>);

impl FromStr for MemberPoint {
    type Err = InvalidPoint;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.parse()? {
            Point::Latest => Ok(Self(None)),
            point => point.try_into().map(Some).map(Self),
        }
    }
}

impl BaseArgs {
    /// Like [`Self::add_to`], and also adds the repository, if one is named.
    pub(crate) fn add_with_repository(
        &self,
        context: &CommandContext,
        member: StoppedMember,
        spool: &Path,
    ) -> Result<StoppedMember, Failure> {
        let backups = RepositoryBackups::if_named(context, spool);
        let backups = backups.filter(|_| !is_other_etcd(context, &member.data_dir));
        self.add_to(StoppedMember { backups, ..member }, &context.keys, spool)
    }

    /// Adds the snapshots, each proved, and the other members. `spool` is where packed ones are unpacked.
    pub(crate) fn add_to(
        &self,
        member: StoppedMember,
        identities: &Keys,
        spool: &Path,
    ) -> Result<StoppedMember, Failure> {
        let bases =
            self.bases.iter().map(|file| open_snapshot(file, identities, spool).map(Arc::new));
        Ok(StoppedMember {
            bases: bases.collect::<Result<_, _>>()?,
            local_snapshots: LocalSnapshots::find(&member.data_dir, identities, spool),
            other_members: self.other_members.clone(),
            ..member
        })
    }
}

impl StateArgs {
    pub(crate) fn choose_state(
        &self,
        data_dir: &Path,
        wal_dir: Option<PathBuf>,
    ) -> Result<StoppedMember, Failure> {
        Ok(StoppedMember {
            at: self.at.clone().and_then(|at| at.0),
            salvage: self.salvage,
            keyring: self.encryption.load()?,
            ..StoppedMember::new(data_dir, wal_dir)
        })
    }
}

/// Unpacks and proves a snapshot file. A copied `db` has no digest, and is taken by its pages and records.
pub(super) fn open_snapshot(
    file: &Path,
    identities: &Keys,
    spool: &Path,
) -> Result<Snapshot<Verified>, Failure> {
    open_snapshot_with(file, identities, spool, &mut |finding| print_finding(&finding))
}

/// Like [`open_snapshot`], but passes the findings to `on_finding` instead of printing them.
pub(super) fn open_snapshot_with(
    file: &Path,
    identities: &Keys,
    spool: &Path,
    on_finding: &mut dyn FnMut(Finding),
) -> Result<Snapshot<Verified>, Failure> {
    let (from, identities) = (FetchFrom::File(file.to_owned()), identities.read()?);
    let fetched =
        block_on(async { Ok(fetch(&from, &identities, spool, &Watcher::none()).await?) })?;
    let rule =
        if fetched.stored_digest().is_some() { DigestRule::Required } else { DigestRule::Skip };
    Ok(fetched.verify(rule, on_finding)?)
}
