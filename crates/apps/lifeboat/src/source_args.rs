//! The flags that name a source and a point in it, shared by all commands that read one.

mod elsewhere;
mod live;
mod opened;
mod report;

pub(crate) use elsewhere::find_elsewhere;
pub(crate) use live::query_live_state;
pub(crate) use opened::OpenedSource;
pub(crate) use report::{
    PointUse, describe_keys, print_notices, print_notices_for, report_choice, report_files,
};

use crate::context::flags;
use crate::{
    context::{CommandContext, block_on},
    member_data::{BaseArgs, RepositoryBackups},
    report::{Exit, Failure},
};
use backup::{Watcher, fetch::From as FetchFrom};
use data_dir::{StoppedMember, UseLog};
use history::RestorePoint;
use inspect::Inspector;
use kube_encryption::Keyring;
use repository::BackupId;
use snapshot::DigestRule;
use source::{RepositoryPoint, Source};
use std::{
    path::{Path, PathBuf},
    str::FromStr,
    sync::Arc,
};

const HEADING: &str = "Data directory";

/// The command itself declares the file, directory or URL of another tool, under the id `source`.
#[derive(Debug, clap::Args)]
#[command(args(flags::repository()), arg(flags::cluster()), args(flags::keys()))]
pub(crate) struct SourceArgs {
    /// Point in time: latest, revision:N, time:TIME, mark:NAME, before-delete:KEY,
    /// before:KEY@REVISION, or a backup's name, prefix or pin [default: latest]
    ///
    /// If history does not cover the time, the nearest earlier backup is used. A backup
    /// selected by name is restored without later history. Points that name a key require history,
    /// etcd-backup-restore deltas or --from-data-dir.
    #[arg(long, value_name = "POINT")]
    pub(crate) at: Option<PointArg>,

    /// The API server's EncryptionConfiguration [default: the one included in the backup]
    #[arg(long, value_name = "FILE")]
    pub(crate) encryption_config: Option<PathBuf>,

    /// Accept a SOURCE without a checksum, such as a copied `db`
    #[arg(long, requires = "source")]
    skip_hash_check: bool,

    /// Read a stopped member's data directory and WAL
    ///
    /// The directory is not modified. If a base is needed, the repository is searched for a backup
    /// to replay the WAL on.
    #[arg(id = "member_dir", long = "from-data-dir", value_name = "DIR", conflicts_with = "source", help_heading = HEADING)]
    pub(crate) data_dir: Option<PathBuf>,

    /// WAL directory of that member [default: DIR/member/wal]
    #[arg(long, value_name = "DIR", requires = "member_dir", help_heading = HEADING)]
    from_wal_dir: Option<PathBuf>,

    /// Ignore the WAL; may lose acknowledged writes
    #[arg(long, requires = "member_dir", help_heading = HEADING)]
    db_only: bool,

    /// If exact recovery is impossible, salvage keys from corrupted pages and list the doubtful or
    /// lost ones
    #[arg(long, requires = "member_dir", conflicts_with = "at", help_heading = HEADING)]
    salvage: bool,

    #[command(flatten)]
    bases: BaseArgs,
}

/// A value of `--at` with its text, which stays the same while a relative time moves.
#[derive(Clone, Debug)]
pub(crate) struct PointArg {
    pub(crate) text: String,
    pub(crate) point: RestorePoint,
}

impl FromStr for PointArg {
    type Err = units::InvalidPoint;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Ok(Self { text: text.to_owned(), point: text.parse()? })
    }
}

impl From<RestorePoint> for PointArg {
    fn from(point: RestorePoint) -> Self {
        Self { text: point.to_string(), point }
    }
}

impl SourceArgs {
    /// The value of `--at`, or its default.
    pub(crate) fn at(&self) -> PointArg {
        self.at.clone().unwrap_or_else(|| RestorePoint::Latest.into())
    }

    pub(crate) fn names_data_dir(&self) -> bool {
        self.data_dir.is_some()
    }

    fn digest_rule(&self) -> DigestRule {
        if self.skip_hash_check { DigestRule::Skip } else { DigestRule::Required }
    }

    /// Returns an inspector for a second snapshot. It shares the keys of the first, which may have
    /// come from a pipe or needed a passphrase.
    pub(crate) fn inspect_external(
        &self,
        context: &CommandContext,
        first: &Inspector,
        external: &str,
    ) -> Result<Inspector, Failure> {
        let (location, rule) = (locate_external(context, external)?, self.digest_rule());
        let source = Source::External { location, rule, watcher: Watcher::none() };
        let mut second = Inspector { source, ..first.clone() };
        if self.names_data_dir() {
            let identities = context.keys.read()?;
            second.identities = Arc::new(move || identities.clone());
        }
        Ok(second)
    }

    /// Selects the source: `external` if it is given, else the data directory, else the repository.
    pub(crate) fn open(
        &self,
        context: &CommandContext,
        external: Option<&str>,
        spool: PathBuf,
    ) -> Result<OpenedSource, Failure> {
        let at = self.at().point;
        let keyring = self.encryption_config.as_deref().map(Keyring::load).transpose()?;
        let source = match (external, &self.data_dir) {
            (Some(external), _) => {
                let rule = self.digest_rule();
                OpenedSource::external(
                    locate_external(context, external)?,
                    rule,
                    &context.keys,
                    at,
                    spool,
                )
            }
            (None, Some(data_dir)) => {
                let backups = RepositoryBackups::if_named(context, &spool);
                let member = StoppedMember {
                    log: if self.db_only { UseLog::No } else { UseLog::Whole },
                    backups,
                    salvage: self.salvage,
                    ..StoppedMember::new(data_dir, self.from_wal_dir.clone())
                };
                let member = self.bases.add_to(member, &context.keys, &spool)?;
                Ok(OpenedSource::data_dir(member, at, spool))
            }
            (None, None) => {
                OpenedSource::repository(context, context.repository_for(&at, None)?, at, spool)
            }
        };
        Ok(source?.with_keyring(keyring))
    }
}

/// Whether an argument that should name a file is a backup's name or another point instead.
pub(crate) fn is_point(argument: &str) -> bool {
    match argument.parse() {
        // Any word may be a pin or a prefix, so only a complete name counts.
        Ok(RestorePoint::Backup(name)) => BackupId::parse_short(&name).is_some(),
        Ok(_) => true,
        Err(_) => false,
    }
}

/// Like [`is_point`], but also finds the pins and name prefixes of the point's repository.
pub(crate) fn is_point_in(
    point: Option<&RepositoryPoint>,
    argument: &str,
) -> Result<bool, Failure> {
    match (point, argument.parse()) {
        (Some(point), Ok(RestorePoint::Backup(name))) => {
            block_on(async { Ok(point.is_backup_name(&name).await?) })
        }
        _ => Ok(is_point(argument)),
    }
}

/// Refuses a point in the place of an input file. It is left there only if the command line
/// allows no `--at`; see [`crate::operand`].
pub(crate) fn refuse_point_operand(argument: &str) -> Result<(), Failure> {
    if !is_point(argument) || Path::new(argument).symlink_metadata().is_ok() {
        return Ok(());
    }
    let message =
        format!("{argument} is a restore point, but with these flags the argument must be a file");
    let help = format!(
        "omit the argument, and select only one point, such as --at {}",
        advice::quote(argument)
    );
    Err(Failure::new(Exit::Usage, message, help))
}

/// Parses a path, or the URL of an object or a prefix.
fn locate_external(context: &CommandContext, text: &str) -> Result<FetchFrom, Failure> {
    if !text.contains("://") || text.starts_with("file://") {
        return Ok(FetchFrom::File(text.strip_prefix("file://").unwrap_or(text).into()));
    }
    let (base, query) = text.split_at(text.find('?').unwrap_or(text.len()));
    let parts = base.split_once("://").and_then(|(scheme, rest)| {
        let (bucket, path) = rest.split_once('/').filter(|(_, path)| !path.is_empty())?;
        Some((scheme, bucket, path))
    });
    let Some((scheme, bucket, path)) = parts else {
        let help = "specify the full object URL: s3://BUCKET/PATH/OF/THE/SNAPSHOT";
        return Err(Failure::new(Exit::Usage, format!("{base} has no object name"), help));
    };
    let store = context.repository_at(&format!("{scheme}://{bucket}{query}"))?.store;
    Ok(FetchFrom::Object { store, path: path.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unmistakable_points_are_not_file_names() {
        let name = "00000000000000000002-20270105T050000Z";
        for point in [name, &format!("{name}@7"), "latest", "revision:7"] {
            assert!(is_point(point), "{point}");
        }
        for file in ["snapshot.db", "2027-01-05", "-", "./latest", &format!("{name}.db")] {
            assert!(!is_point(file), "{file}");
        }
    }
}
