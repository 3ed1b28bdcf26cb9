use advice::{Advice, Explain, FailureKind, advise};
use history::{HistoryError, RestorePoint};

/// Why a source cannot be opened at a point.
#[derive(Debug, thiserror::Error)]
pub enum SourceError {
    /// A backup name or a mark was requested from a source that has neither.
    #[error(
        "the point {0} requires a repository, but the source is a snapshot file or an etcd data directory"
    )]
    NeedsRepository(RestorePoint),
    /// A repository, a snapshot or a chain cannot be read.
    #[error(transparent)]
    History(#[from] HistoryError),
    /// A data directory cannot be read.
    #[error(transparent)]
    DataDir(#[from] Box<data_dir::OfflineError>),
}

impl Explain for SourceError {
    fn kind(&self) -> FailureKind {
        match self {
            Self::NeedsRepository(_) => FailureKind::Settings,
            Self::History(error) => error.kind(),
            Self::DataDir(error) => error.kind(),
        }
    }

    fn advice(&self) -> Advice {
        match self {
            Self::NeedsRepository(_) => advise!(
                "use latest, revision:N, time:TIME, before-delete:KEY or before:KEY@REVISION"
            ),
            Self::History(error) => error.advice(),
            Self::DataDir(error) => error.advice(),
        }
    }
}
