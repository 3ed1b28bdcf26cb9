//! Why a backup failed: as a whole, or in one repository.

use crate::{import::ImportError, include::IncludeError, spool::SpoolError};
use advice::{Advice, Explain, FailureKind, advise};
use codec::{CodecError, ContentDigest};
use data_dir::OfflineError;
use etcd_live::LiveError;
use repository::{ClusterName, RepositoryError, lease::LeaseError};
use snapshot::{SaveError, SnapshotError};
use std::path::PathBuf;
use stores::StoreError;
use units::Revision;

/// Why there is no snapshot to keep. No repository has got a backup.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the message of each variant says what its fields are")]
pub enum BackupError {
    /// The cluster did not answer.
    #[error(transparent)]
    Live(#[from] LiveError),
    /// No member delivered a sound snapshot.
    #[error(transparent)]
    Save(#[from] SaveError),
    /// A stopped member's data cannot be taken.
    #[error(transparent)]
    Offline(#[from] OfflineError),
    /// A file is no sound snapshot.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// A file of another tool cannot be taken.
    #[error(transparent)]
    Import(#[from] ImportError),
    /// There is no place for temporary files.
    #[error(transparent)]
    Spool(#[from] SpoolError),
    /// Files beside the snapshot cannot be taken.
    #[error(transparent)]
    Include(#[from] IncludeError),
    /// The members' data differ, and that shall be an error.
    #[error("at revision {revision} the data of members {} differ from the snapshot's", differed.join(", "))]
    MembersDiffer { revision: Revision, differed: Vec<String> },
    /// The snapshot is older than what its member had said before.
    #[error("the members were at revision {promised}, but the snapshot is of {found}")]
    WentBack { promised: Revision, found: Revision },
    /// A file of a size that no database has.
    #[error("{} has {bytes} bytes, which is no whole number of pages", path.display())]
    Size { path: PathBuf, bytes: u64 },
    /// It was to stop.
    #[error("interrupted; no backup was made")]
    Interrupted,
}

impl Explain for BackupError {
    fn kind(&self) -> FailureKind {
        let is_damage = match self {
            Self::Live(error) | Self::Save(SaveError::Live(error)) => return error.kind(),
            Self::Spool(_) => return FailureKind::Spool,
            Self::Include(IncludeError::Plain { .. }) => return FailureKind::Refused,
            Self::Include(_) => return FailureKind::Include,
            Self::MembersDiffer { .. } => return FailureKind::MembersDiffer,
            Self::Interrupted => return FailureKind::Interrupted,
            Self::Save(error) => error.is_damage(),
            Self::Offline(error) => error.is_damage(),
            Self::Snapshot(error) => is_damage(error),
            Self::Import(error) => error.is_damage(),
            Self::Size { .. } => true,
            Self::WentBack { .. } => false,
        };
        if is_damage { FailureKind::Damaged } else { FailureKind::Cluster }
    }

    fn advice(&self) -> Advice {
        match self {
            Self::Live(error) => error.advice(),
            Self::Save(error) => error.advice(),
            Self::Offline(error) => error.advice(),
            Self::Snapshot(error) => error.advice(),
            Self::Import(error) => error.advice(),
            Self::Spool(error) => error.advice(),
            Self::Include(error) => error.advice(),
            Self::MembersDiffer { .. } => {
                advise!(
                    "find out which member is right: a majority of equal hashes is a hint; then replace the other"
                )
            }
            Self::WentBack { .. } => {
                advise!("check whether the cluster was restored just now, and run the backup again")
            }
            Self::Size { .. } => advise!("copy it again from its source; it is cut"),
            Self::Interrupted => advise!("run again when you are ready"),
        }
    }
}

/// Whether the bytes of a snapshot are at fault.
pub(crate) fn is_damage(error: &SnapshotError) -> bool {
    error.kind() == FailureKind::Damaged
}

/// Why one repository has no backup of a run, or none that is known of.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the message of each variant says what its fields are")]
pub enum TargetError {
    /// It may not be written to, or not any more.
    #[error(transparent)]
    Lease(#[from] LeaseError),
    /// It is no repository, or cannot be opened.
    #[error(transparent)]
    Repository(#[from] RepositoryError),
    /// An object could not be stored.
    #[error(transparent)]
    Codec(#[from] CodecError),
    /// An object could not be completed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// What was read for the upload is not what was proved.
    #[error(
        "{found_bytes} bytes with SHA-256 {found_hash} were uploaded, but {proved_bytes} with {proved_hash} were proved",
        found_bytes = .found.bytes, found_hash = .found.sha256,
        proved_bytes = .proved.bytes, proved_hash = .proved.sha256,
    )]
    NotAsProved { proved: ContentDigest, found: ContentDigest },
    /// A file for the upload could not be opened again.
    #[error("cannot read the temporary file again")]
    Reopen(#[source] std::io::Error),
    /// Its backups are encrypted, and this one would not be.
    #[error("the newest backup of {cluster} there is encrypted, and this one would not be")]
    Exposed { cluster: ClusterName },
    /// It was to stop while this repository was still waited for.
    #[error("interrupted before the backup was there")]
    Interrupted,
    /// The request that completes the backup was sent, and its answer is not known: the store failed, or, without a source,
    /// the run was to stop before the answer came.
    #[error(
        "{}the store has not confirmed the backup {name}, which is either whole or not there",
        if source.is_none() { "interrupted; " } else { "" }
    )]
    Unconfirmed { name: String, source: Option<StoreError> },
    /// There was nothing to store in the end.
    #[error("there is no snapshot to store")]
    NoSnapshot,
}

impl TargetError {
    /// What the store said, if that is why.
    pub fn store(&self) -> Option<&StoreError> {
        match self {
            Self::Lease(LeaseError::Store { source, .. })
            | Self::Store(source)
            | Self::Unconfirmed { source: Some(source), .. }
            | Self::Repository(RepositoryError::Store(source))
            | Self::Codec(CodecError::Store(source)) => Some(source),
            _ => None,
        }
    }

    /// Whether to try the upload again.
    pub(crate) fn is_retryable(&self) -> bool {
        matches!(self, Self::NotAsProved { .. })
            || self.store().is_some_and(StoreError::is_retryable)
    }
}

impl Explain for TargetError {
    fn kind(&self) -> FailureKind {
        match (self, self.store()) {
            (_, Some(error)) => error.kind(),
            (Self::Lease(_), _) => FailureKind::Lease,
            (Self::NotAsProved { .. }, _) => FailureKind::Damaged,
            (Self::Reopen(_), _) => FailureKind::Spool,
            (Self::Exposed { .. }, _) => FailureKind::Refused,
            (Self::Interrupted | Self::Unconfirmed { .. }, _) => FailureKind::Interrupted,
            _ => FailureKind::Store,
        }
    }

    fn advice(&self) -> Advice {
        match self {
            Self::Lease(error) => error.advice(),
            Self::Store(error) => error.advice(),
            Self::Repository(error) => error.advice(),
            Self::Codec(error) => error.advice(),
            Self::NotAsProved { .. } | Self::Reopen(_) => {
                advise!("check the disk and the memory of this machine, then run the backup again")
            }
            Self::Exposed { .. } => {
                advise!(
                    "name its recipients" => Recipients,
                    "say that it is meant" => Unencrypted,
                )
            }
            Self::Interrupted => advise!("run again when you are ready"),
            Self::Unconfirmed { .. } => {
                advise!("when the store answers, see whether the backup is there" => ListBackups)
            }
            Self::NoSnapshot => advise!("see why there is no snapshot"),
        }
    }
}
