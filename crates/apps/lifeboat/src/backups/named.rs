//! The backups that a command names, for the commands that work on whole backups.

use crate::{operand::KEYWORDS, report::Failure, source_args::is_point};
use codec::Identities;
use history::{HistoryAccess, RestorePoint};
use jiff::Timestamp;
use repository::{BackupId, ClusterName, Repository, keep::PinName, listing::Target};
use std::fmt;
use units::{InvalidPoint, Revision};

#[derive(Debug, clap::Args)]
#[group(id = "backups", multiple = false)]
pub(super) struct BackupNames {
    /// Backup name or a prefix of it, a pin, a mark, latest, revision:N or time:TIME
    #[arg(value_name = "BACKUP", value_parser = parse_name)]
    operands: Vec<RestorePoint>,

    /// Same as BACKUP
    #[arg(long, value_name = "BACKUP", value_parser = parse_name)]
    at: Option<RestorePoint>,
}

fn parse_name(text: &str) -> Result<RestorePoint, InvalidPoint> {
    match text.parse()? {
        mark @ RestorePoint::Mark(_) => Ok(mark),
        _ => text.parse::<Target>().map(RestorePoint::from),
    }
}

/// Refuses a name for a new pin or mark if commands would take it for something else.
pub(super) fn refuse_reserved_name(name: &PinName) -> Result<(), Failure> {
    let name = name.to_string();
    if is_point(&name) || KEYWORDS.contains(&name.as_str()) {
        let message =
            format!("{name} already names a restore point, so it cannot be a pin or a mark");
        return Err(Failure::usage(message, "choose another name"));
    }
    Ok(())
}

/// Limits the operand to one backup.
pub(super) fn only_one(operand: clap::Arg) -> clap::Arg {
    operand.action(clap::ArgAction::Set).num_args(1)
}

/// The named backups of one cluster. A mark selects the backup that its restore starts from.
pub(super) struct NamedBackups {
    /// One for each name, in the same order.
    pub(super) targets: Vec<Target>,
    /// The marks that need history besides their backup.
    pub(super) later_marks: Vec<LaterMark>,
}

pub(super) struct LaterMark {
    name: PinName,
    revision: Revision,
    base: BackupId,
}

impl fmt::Display for LaterMark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, revision, base } = self;
        write!(f, "mark {name} consists of backup {base} and the history up to revision {revision}")
    }
}

impl BackupNames {
    pub(super) fn points(&self) -> &[RestorePoint] {
        if self.operands.is_empty() { self.at.as_slice() } else { &self.operands }
    }

    /// Warns about each `time:` in the future.
    pub(super) fn warn_of_future(&self) {
        for target in self.points().iter().filter_map(RestorePoint::as_target) {
            if let Target::Time(time) = target
                && let Some(warning) = units::describe_future_time(time, Timestamp::now())
            {
                warning!("{warning}");
            }
        }
    }

    pub(super) async fn resolve(
        &self,
        repository: &Repository,
        cluster: &ClusterName,
    ) -> Result<NamedBackups, Failure> {
        let access = access_without_key(repository, cluster);
        let mut named = NamedBackups { targets: Vec::new(), later_marks: Vec::new() };
        for point in self.points() {
            let point = access.resolve_name(point).await?;
            let RestorePoint::Mark(name) = &point else {
                named.targets.extend(point.as_target());
                continue;
            };
            if access.find_mark(&name.to_string()).await.is_none() {
                // The command reports it like any missing name, unless another cluster has it.
                named.targets.push(Target::Name(point.to_string()));
                continue;
            }
            let chosen = access.choose_point(&point, Timestamp::now(), &|_| {}).await?;
            let base = chosen.backup.id();
            named.targets.push(Target::Name(base.to_string()));
            if chosen.replays_changes() {
                let revision = chosen.revision();
                named.later_marks.push(LaterMark { name: name.clone(), revision, base });
            }
        }
        Ok(named)
    }
}

/// The last backup of each open timeline, if there are several. After a rollback, only history
/// shows that the latest backup is not of the data that the cluster has.
pub(super) async fn list_rival_backups(
    repository: &Repository,
    cluster: &ClusterName,
) -> Vec<BackupId> {
    let access = access_without_key(repository, cluster);
    let latest = access.choose_point(&RestorePoint::Latest, Timestamp::now(), &|_| {}).await;
    // Backups can be pinned and copied while history is unreadable.
    let several = latest.ok().and_then(|latest| latest.several_lines);
    several.iter().flat_map(|several| &several.lines).map(|line| line.backup).collect()
}

/// Enough to find backups and marks by their names.
pub(crate) fn access_without_key(repository: &Repository, cluster: &ClusterName) -> HistoryAccess {
    HistoryAccess::new(
        repository.clone(),
        cluster.clone(),
        Identities::none(),
        std::env::temp_dir(),
    )
}
