//! Why a backup failed: as a whole, or in one repository.

use crate::{import::ImportError, include::IncludeError, run::VolumeError, spool::SpoolError};
use advice::{Advice, Explain, FailureKind, advise};
use codec::{CodecError, ContentDigest};
use data_dir::OfflineError;
use etcd_live::LiveError;
use etcd_schema::ClusterId;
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
    /// A volume snapshot cannot be created, or is not the cluster's current data.
    #[error(transparent)]
    Volume(#[from] VolumeError),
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
    #[error("at revision {revision} the data on members {} differs from the snapshot", differed.join(", "))]
    MembersDiffer { revision: Revision, differed: Vec<String> },
    /// The snapshot is older than what its member had said before.
    #[error("the members reported revision {promised}, but the snapshot is at revision {found}")]
    WentBack { promised: Revision, found: Revision },
    /// The snapshot may belong to either cluster.
    #[error("the cluster ID changed from {before} to {after} during the backup")]
    ClusterChanged { before: ClusterId, after: ClusterId },
    /// A file of a size that no database has.
    #[error("the size of {} ({bytes} bytes) is not a multiple of the page size", path.display())]
    Size { path: PathBuf, bytes: u64 },
    /// It was to stop.
    #[error("interrupted; no backup was created")]
    Interrupted,
}

impl Explain for BackupError {
    fn kind(&self) -> FailureKind {
        let is_damage = match self {
            Self::Live(error) | Self::Save(SaveError::Live(error)) => return error.kind(),
            Self::Volume(error) => return error.kind(),
            Self::Offline(error @ OfflineError::Loss(_)) => return error.kind(),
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
            Self::WentBack { .. } | Self::ClusterChanged { .. } => false,
        };
        if is_damage { FailureKind::Damaged } else { FailureKind::Cluster }
    }

    fn advice(&self) -> Advice {
        match self {
            Self::Live(error) => error.advice(),
            Self::Save(error) => error.advice(),
            Self::Offline(error) => error.advice(),
            Self::Volume(error) => error.advice(),
            Self::Snapshot(error) => error.advice(),
            Self::Import(error) => error.advice(),
            Self::Spool(error) => error.advice(),
            Self::Include(error) => error.advice(),
            Self::MembersDiffer { .. } => {
                advise!(
                    "identify the inconsistent member (usually the one whose hash is in the minority) and replace it"
                )
            }
            Self::WentBack { .. } | Self::ClusterChanged { .. } => {
                advise!("check whether the cluster was just restored, then run the backup again")
            }
            Self::Size { .. } => advise!("the file is truncated: copy it again from its source"),
            Self::Interrupted => advise!("run the backup again"),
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
        "checksum mismatch: uploaded {found_bytes} bytes with SHA-256 {found_hash}, but verified \
         {proved_bytes} bytes with SHA-256 {proved_hash}",
        found_bytes = .found.bytes, found_hash = .found.sha256,
        proved_bytes = .proved.bytes, proved_hash = .proved.sha256,
    )]
    NotAsProved { proved: ContentDigest, found: ContentDigest },
    /// The same, detected by the CRC of a snapshot that was streamed.
    #[error("{}", crate::spool::TailError::Changed)]
    SpoolChanged,
    /// A file for the upload could not be opened again.
    #[error("cannot read back the temporary file")]
    Reopen(#[source] std::io::Error),
    /// Its backups are encrypted, and this one would not be.
    #[error(
        "the latest backup of {cluster} in this repository is encrypted, but this one would be unencrypted"
    )]
    Exposed { cluster: ClusterName },
    /// The name is new, but the cluster is not.
    #[error("this cluster is already backed up as {known}, and {cluster} would be a second name")]
    SecondName { cluster: ClusterName, known: ClusterName },
    /// The key was rotated on another host.
    #[error(
        "the recipients of this host are outdated: another host encrypted backup {backup} to newer ones"
    )]
    KeysReplaced { backup: repository::BackupId },
    /// There are writer keys, but they are those of other clusters.
    #[error("there is no writer key for cluster {cluster}, only for others")]
    NoWriterKey { cluster: repository::ClusterName },
    /// It was to stop while this repository was still waited for.
    #[error("interrupted before the backup was stored")]
    Interrupted,
    /// The request that completes the backup was sent, and its answer is not known: the store failed, or, without a source,
    /// the run was to stop before the answer came.
    #[error(
        "{}the store did not confirm backup {name}; it is either complete or absent",
        if source.is_none() { "interrupted; " } else { "" }
    )]
    Unconfirmed { name: String, source: Option<StoreError> },
    /// There was nothing to store in the end.
    #[error("no snapshot to store")]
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
        matches!(self, Self::NotAsProved { .. } | Self::SpoolChanged)
            || self.store().is_some_and(StoreError::is_retryable)
    }
}

impl Explain for TargetError {
    fn kind(&self) -> FailureKind {
        match (self, self.store()) {
            (_, Some(error)) => error.kind(),
            (Self::Lease(_), _) => FailureKind::Lease,
            (Self::NotAsProved { .. } | Self::SpoolChanged, _) => FailureKind::Damaged,
            (Self::Reopen(_), _) => FailureKind::Spool,
            (Self::NoWriterKey { .. }, _) => FailureKind::Settings,
            (Self::Exposed { .. } | Self::SecondName { .. } | Self::KeysReplaced { .. }, _) => {
                FailureKind::Refused
            }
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
            Self::NotAsProved { .. } | Self::SpoolChanged | Self::Reopen(_) => {
                advise!("check this machine's disk and memory, then run the backup again")
            }
            Self::Exposed { .. } => {
                advise!(
                    "specify the recipients" => Recipients,
                    "allow an unencrypted backup" => Unencrypted,
                )
            }
            Self::SecondName { known, .. } => advise!(
                "use the name {}",
                "start the new name, whose restores and retention ignore the existing backups" => AcceptLoss,
            )
            .about(known.to_string()),
            Self::KeysReplaced { .. } => advise!(
                "set this host's `recipients` to those in the other host's config file, and reload the daemon"
            ),
            Self::NoWriterKey { cluster } => advise!(
                "create it with `lifeboat init --print-writer-key --cluster {}`, on a machine that has the private key"
            )
            .about(cluster.as_str()),
            Self::Interrupted => advise!("run the backup again"),
            Self::Unconfirmed { .. } => {
                advise!("once the store responds, check whether the backup exists" => ListBackups)
            }
            Self::NoSnapshot => advise!("fix the error that prevented the snapshot"),
        }
    }
}
