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
    Pin { cluster: ClusterName, source: RepositoryError },
    /// What was to be removed is pinned.
    #[error("{id} is pinned as {}", pins.join(", "))]
    Pinned { id: BackupId, pins: Vec<String> },
    /// The repository cannot be read.
    #[error(transparent)]
    Repository(#[from] RepositoryError),
}

impl PruneError {
    /// Whether the store could not be reached; the reason for exit code 4.
    pub fn is_unreachable(&self) -> bool {
        match self {
            Self::Changed { .. } | Self::Pinned { .. } => false,
            Self::Pin { source, .. } | Self::Repository(source) => source.is_unreachable(),
        }
    }
}

impl Explain for PruneError {
    fn kind(&self) -> FailureKind {
        match self {
            Self::Changed { .. } => FailureKind::StoreChanged,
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
            Self::Repository(source) => source.advice(),
        }
    }
}
