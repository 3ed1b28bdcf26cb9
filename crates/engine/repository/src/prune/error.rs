//! Why nothing was pruned.

use crate::{BackupId, ClusterName, repository::RepositoryError, retention::RetentionReason};
use advice::{Advice, Explain, FailureKind, advise};

/// Why nothing was pruned.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the message of each variant says what its fields are")]
pub enum PruneError {
    /// A backup that the plan relied on has changed.
    #[error("{id} was to be kept ({reason}), but is now missing or damaged")]
    Changed { id: BackupId, reason: RetentionReason },
    /// A pin cannot be read.
    #[error("cannot read a pin of {cluster}, so the pinned backup is unknown")]
    Pin { cluster: ClusterName, source: Box<RepositoryError> },
    /// What was to be removed is pinned.
    #[error("{id} is pinned as {}", pins.join(", "))]
    Pinned { id: BackupId, pins: Vec<String> },
    /// This host's backups cannot be decrypted with the cluster's current key.
    #[error(
        "the recipients of this host are outdated: another host encrypted backup {backup} to newer ones"
    )]
    KeysReplaced { backup: BackupId },
    /// The repository cannot be read.
    #[error(transparent)]
    Repository(#[from] RepositoryError),
}

impl PruneError {
    /// Whether the store could not be reached; the reason for exit code 4.
    pub fn is_unreachable(&self) -> bool {
        match self {
            Self::Changed { .. } | Self::Pinned { .. } | Self::KeysReplaced { .. } => false,
            Self::Pin { source, .. } => source.is_unreachable(),
            Self::Repository(source) => source.is_unreachable(),
        }
    }
}

impl Explain for PruneError {
    fn kind(&self) -> FailureKind {
        match self {
            Self::Changed { .. } => FailureKind::StoreChanged,
            Self::KeysReplaced { .. } | Self::Repository(RepositoryError::NoKey { .. }) => {
                FailureKind::Refused
            }
            _ if self.is_unreachable() => FailureKind::StoreUnreachable,
            _ => FailureKind::Store,
        }
    }

    fn advice(&self) -> Advice {
        match self {
            Self::Changed { .. } => {
                advise!(
                    "check what else deletes from this repository, then prune again; list the remaining backups" => ListBackups,
                )
            }
            Self::Pin { .. } => advise!("repair or remove that pin, then prune again"),
            Self::Pinned { .. } => {
                advise!(
                    "to delete the backup, first remove its pins with `lifeboat keep --remove PIN`"
                )
            }
            Self::KeysReplaced { .. } => {
                advise!(
                    "set this host's `recipients` to those in the other host's config file, and reload the daemon if it runs"
                )
            }
            Self::Repository(source) => source.advice(),
        }
    }
}
