use crate::{member::StoppedMember, point::PointError};
use advice::{Advice, Explain, FailureKind, advise};
use bolt::BuildError;
use etcd_apply::ApplyError;
use etcd_raftfiles::wal::WalError;
use etcd_schema::ReadError;
use snapshot::{PartFileError, SnapshotError};
use std::{
    io,
    path::{Path, PathBuf},
};

/// Why a stopped member's data could not be saved. Nothing was left behind.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the fields are named for what they hold")]
pub enum OfflineError {
    /// There is neither a database nor a log.
    #[error("{} is not the data directory of an etcd member: it has no member/snap/db", path.display())]
    NotADataDir { path: PathBuf },
    /// The snapshot was to be written among the member's own files, which are never touched.
    #[error("{} lies among the member's own files", path.display())]
    InsideDataDir { path: PathBuf },
    /// An etcd, or another tool, has the database open.
    #[error("{} is in use: another process holds its lock", path.display())]
    InUse { path: PathBuf },
    /// A file could not be read.
    #[error("cannot read {}", path.display())]
    Io { path: PathBuf, source: io::Error },
    /// The database is of no use, and nothing can take its place.
    #[error("{} is damaged, and nothing at hand gives its data exactly:\n  {}", path.display(), tried.join("\n  "))]
    NoState { path: PathBuf, tried: Vec<String> },
    /// The state that was asked for is not among those that are known.
    #[error(transparent)]
    Point(#[from] PointError),
    /// The directory of another member was given, and is not one.
    #[error("{} is the log of another cluster", path.display())]
    OtherCluster { path: PathBuf },
    /// The database is damaged.
    #[error("{} is damaged", path.display())]
    Database { path: PathBuf, source: ReadError },
    /// There is no log beside the database.
    #[error("there is no write-ahead log in {}", path.display())]
    NoLog { path: PathBuf },
    /// The log is damaged.
    #[error("the write-ahead log in {} is damaged", path.display())]
    Wal { path: PathBuf, source: WalError },
    /// The log cannot be replayed exactly.
    #[error("the write-ahead log in {} cannot be replayed exactly", path.display())]
    Apply { path: PathBuf, source: ApplyError },
    /// The new file could not be built.
    #[error("cannot write {}", path.display())]
    Build { path: PathBuf, source: BuildError },
    /// The new file could not be written.
    #[error("cannot write {}", path.display())]
    Write { path: PathBuf, source: io::Error },
    /// The file could not be put in place.
    #[error(transparent)]
    PartFile(#[from] PartFileError),
    /// It was to stop.
    #[error("interrupted; nothing was left behind")]
    Interrupted,
    /// What was built is not sound, or could not be read again.
    #[error("what was made of the member's data cannot be proved")]
    Unsound(#[source] SnapshotError),
}

pub(crate) fn read_error(path: &Path) -> impl FnOnce(io::Error) -> OfflineError + use<> {
    let path = path.to_owned();
    move |source| OfflineError::Io { path, source }
}

impl OfflineError {
    pub(crate) fn of_apply(member: &StoppedMember, error: ApplyError) -> Self {
        match error {
            ApplyError::Read(source) => Self::Database { path: member.database(), source },
            source => Self::Apply { path: member.log_dir(), source },
        }
    }

    /// Whether the member's data is damaged, rather than out of reach.
    pub fn is_damage(&self) -> bool {
        match self {
            Self::NoState { .. } | Self::Database { .. } | Self::Wal { .. } => true,
            Self::Unsound(source) => !matches!(source, SnapshotError::Io { .. }),
            _ => false,
        }
    }
}

impl Explain for OfflineError {
    fn kind(&self) -> FailureKind {
        match self {
            Self::PartFile(error) => error.kind(),
            Self::InUse { .. } | Self::InsideDataDir { .. } => FailureKind::Refused,
            Self::Interrupted => FailureKind::Interrupted,
            _ if self.is_damage() => FailureKind::Damaged,
            _ => FailureKind::Failed,
        }
    }

    fn advice(&self) -> Advice {
        match self {
            Self::NotADataDir { .. } => {
                advise!("give the directory that etcd keeps its data in: the one above `member`")
            }
            Self::InsideDataDir { .. } => advise!("write the snapshot to another place"),
            Self::InUse { .. } => {
                advise!(
                    "stop that etcd",
                    "save from it while it runs, and not from its directory" => Endpoints,
                )
            }
            Self::Io { source, .. } if source.kind() == io::ErrorKind::PermissionDenied => {
                advise!("run as the user that owns the data directory, or with sudo")
            }
            Self::Io { .. } => advise!("check the path, and the disk that it is on"),
            Self::Database { source: ReadError::Bolt(source), .. } => source.advice(),
            Self::NoLog { .. } => {
                advise!(
                    "bring it back to its place",
                    "say where it is" => WalDir,
                    "take the database without it, and without the newest writes" => DatabaseOnly,
                )
            }
            Self::Wal { .. } => {
                advise!(
                    "use another member's data",
                    "take the database without the log" => DatabaseOnly,
                )
            }
            Self::Apply { source, .. } => source.advice(),
            Self::Build { .. } | Self::Write { .. } => {
                advise!("free space there, or write to another file system")
            }
            Self::PartFile(error) => error.advice(),
            Self::Interrupted => advise!("run again when you are ready"),
            Self::Unsound(source @ SnapshotError::Io { .. }) => source.advice(),
            Self::NoState { .. } => advise!(
                "restore a backup",
                "name a backup that the log continues" => BaseBackup,
                "add another member's data" => OtherMember,
                "take what the damaged pages still hold" => Salvage,
            ),
            Self::Point(error) if error.is_in_future() => advise!(
                "ask for a revision in that range",
                "if a repair has taken the member back, undo it: `lifeboat repair DIR --undo`"
            ),
            Self::Point(_) => advise!(
                "see what happened with `lifeboat log DIR`",
                "name an older backup that the log continues" => BaseBackup,
            ),
            Self::OtherCluster { .. } => {
                advise!("give only directories of members of the same cluster")
            }
            Self::Database { .. } | Self::Unsound(_) => {
                advise!("use another member's data, or a backup")
            }
        }
    }
}
