use crate::error::OfflineError;
use advice::{Advice, Explain, FailureKind, advise};
use etcd_schema::MemberId;
use restore::{RestoreError, Room};
use std::{io, path::PathBuf};
use units::humanize_bytes;

/// Why a member was not repaired.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the message of each variant says what its fields are")]
pub enum RepairError {
    /// No state was found, or it could not be written.
    #[error(transparent)]
    State(#[from] OfflineError),
    /// The member would come back without what it had promised the others.
    #[error(
        "{name} is one of {cluster_size} members, and has lost entries that it acknowledged to the others: {why}"
    )]
    LostEntries { name: String, cluster_size: usize, why: String },
    /// The member would have other data than the rest of its cluster.
    #[error("{name} is one of {cluster_size} members, and must have the same data as the others")]
    NotAlone { name: String, cluster_size: usize },
    /// The state does not list the member whose log it is.
    #[error("the WAL belongs to member {id}, which is not in the database's member list")]
    NotAMember { id: MemberId },
    /// Neither the salvaged pages nor a raft snapshot list the member whose log it is.
    #[error("cannot repair member {id} in place: no database or raft snapshot lists its peer URLs")]
    MembersLost { id: MemberId },
    /// A file system is too full.
    #[error("not enough disk space: {} needed in {}, {} free", humanize_bytes(.0.needed), .0.path.display(), humanize_bytes(.0.available))]
    NoRoom(Room),
    /// The free room could not be found out.
    #[error(transparent)]
    Room(#[from] RestoreError),
    /// An etcd was started meanwhile, or another repair is at work.
    #[error("another process has {} open", path.display())]
    Busy { path: PathBuf },
    /// A dry run cannot judge a mixture of old and new files.
    #[error("the repair in {} was interrupted while replacing files", path.display())]
    Unfinished { path: PathBuf },
    /// There was no repair, or all were undone.
    #[error("nothing to undo: {} was never repaired, or every repair is already undone", path.display())]
    NothingToUndo { path: PathBuf },
    /// A file could not be read, written or moved.
    #[error("cannot {action} {}", path.display())]
    Io { action: &'static str, path: PathBuf, source: io::Error },
}

impl Explain for RepairError {
    fn kind(&self) -> FailureKind {
        match self {
            Self::State(error) => error.kind(),
            Self::LostEntries { .. } | Self::NotAlone { .. } | Self::Busy { .. } => {
                FailureKind::Refused
            }
            _ => FailureKind::Failed,
        }
    }

    fn advice(&self) -> Advice {
        match self {
            Self::State(OfflineError::InUse { .. }) | Self::Busy { .. } => {
                advise!(
                    "stop etcd and anything that restarts it, such as systemd or the kubelet, then retry"
                )
            }
            Self::State(OfflineError::NoLog { .. }) => advise!(
                "specify the WAL directory" => WalDir,
                "create a new data directory from the database alone: `lifeboat restore --from-data-dir DATA_DIR --db-only --data-dir NEW` (if the database is damaged too, replace `--db-only` with `--salvage`)",
            ),
            Self::State(error) if error.advice().offers(advice::Means::DatabaseOnly) => {
                advise!(
                    "create a new data directory from the database alone: `lifeboat restore --from-data-dir DATA_DIR --db-only --data-dir NEW` (if the database is damaged too, replace `--db-only` with `--salvage`)"
                )
            }
            Self::State(error) => error.advice(),
            Self::Room(error) => error.advice(),
            Self::LostEntries { .. } | Self::NotAlone { .. } => {
                advise!("on this member's host, `lifeboat doctor` prints the cure")
            }
            Self::NotAMember { .. } => advise!(
                "create a new cluster from this data: `lifeboat restore --from-data-dir DATA_DIR --data-dir NEW`"
            ),
            Self::MembersLost { .. } => advise!(
                "specify a backup of this cluster" => BaseBackup,
                "create a new cluster from the salvaged data: `lifeboat restore --from-data-dir DATA_DIR --salvage --data-dir NEW`",
            ),
            Self::Io { source, .. } if source.kind() == io::ErrorKind::PermissionDenied => {
                advise!("run as the user that owns the data directory, or with sudo")
            }
            Self::NoRoom(_) => {
                advise!("free up disk space", "build the new files and keep the old ones on another disk" => AsideDir)
            }
            Self::Io { .. } => {
                advise!("check the path and its disk, then retry; nothing was deleted")
            }
            Self::Unfinished { .. } => {
                advise!("run `lifeboat repair DATA_DIR` to finish the repair")
            }
            Self::NothingToUndo { .. } => {
                advise!("check its lifeboat-repair-N directories, which contain all replaced files")
            }
        }
    }
}
