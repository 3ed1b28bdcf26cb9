use advice::{Advice, Explain, FailureKind, advise};
use data_dir::HistoryPoint;
use jiff::Timestamp;
use repository::history::RevisionRange;
use units::Revision;

/// Why a chain of etcd-backup-restore does not give a point.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the message of each variant says what it and its fields are")]
pub enum ChainError {
    #[error(
        "the source is no folder with a full snapshot of etcd-backup-restore, so it has no point {0}"
    )]
    NoChain(HistoryPoint),
    #[error("every full snapshot of the chain is marked as excluded")]
    AllExcluded,
    #[error("no delta of the chain has the change that {0} names")]
    NoSuchChange(HistoryPoint),
    #[error(
        "the chain begins later, with a full snapshot of revision {revision} that was written {written}"
    )]
    TooEarly { revision: Revision, written: Timestamp },
    #[error("the chain reaches revision {} and no further: no delta has {missing}", missing.after)]
    Gap { missing: RevisionRange },
    #[error("the chain reaches revision {reached} and no further: {why}")]
    Damaged { reached: Revision, why: String },
    #[error("{first} and {second} differ in revision {revision}")]
    Conflict { revision: Revision, first: String, second: String },
}

impl Explain for ChainError {
    fn kind(&self) -> FailureKind {
        match self {
            Self::NoChain(_) => FailureKind::Settings,
            Self::Damaged { .. } | Self::Conflict { .. } => FailureKind::Damaged,
            _ => FailureKind::Failed,
        }
    }

    fn advice(&self) -> Advice {
        match self {
            Self::NoChain(_) => {
                advise!("give the folder with the files Full-… and Incr-…, or name no point")
            }
            Self::Conflict { .. } => advise!(
                "the cluster has had two pasts: put the files of the one that is meant into a folder of their own"
            ),
            Self::AllExcluded => advise!("give the file that is meant"),
            Self::NoSuchChange(_) => advise!("give the key whole, as etcd stores it"),
            Self::TooEarly { revision, .. }
            | Self::Gap { missing: RevisionRange { after: revision, .. } }
            | Self::Damaged { reached: revision, .. } => {
                advise!("take the point revision:{}, or bring what is missing from a copy")
                    .about(revision.to_string())
            }
        }
    }
}
