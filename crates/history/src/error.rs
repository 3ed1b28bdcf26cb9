use advice::{Advice, Explain, FailureKind, advise};
use repository::{BackupId, ClusterName, history::RevisionRange};
use std::{io, path::PathBuf};
use units::Revision;

/// Why history cannot be captured, read or replayed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the message of each variant says what it and its fields are")]
pub enum HistoryError {
    #[error("{cluster} has no history that can be restored")]
    NoHistory { cluster: ClusterName },
    #[error("the history of {cluster} does not have {what}")]
    NoSuchPoint { cluster: ClusterName, what: String },
    #[error("this moment of {cluster} cannot be restored after {} s: no capture has stored it, or it has no base yet", waited.as_secs())]
    NotCaptured { cluster: ClusterName, waited: std::time::Duration },
    #[error("history cannot be read beyond revision {}: {why}", missing.after)]
    Unreadable { missing: RevisionRange, why: String },
    #[error("{first} and {second} differ in revision {revision}")]
    Conflict { revision: Revision, first: String, second: String },
    #[error(
        "replayed from {base}, revision {revision} has HashKV {found}, but etcd had answered {answered}"
    )]
    WrongHash { base: BackupId, revision: Revision, found: u32, answered: u32 },
    #[error("backup {0} does not have the revision and the hash that its manifest says")]
    WrongBase(BackupId),
    #[error("the log in {} does not continue the history after revision {after}: {why}", path.display())]
    UnfitLog { path: PathBuf, after: Revision, why: String },
    #[error("the capture stopped without storing {revisions}: {why}")]
    Unstored { revisions: RevisionRange, kind: FailureKind, why: String },
    #[error("cannot write to {}", dir.display())]
    Spool { dir: PathBuf, source: io::Error },
    #[error("cannot write the replayed database to a temporary file")]
    Build(#[from] bolt::BuildError),
    #[error("the records cannot be read")]
    Records(#[from] etcd_schema::HashKvError),
    #[error(transparent)]
    Chain(#[from] crate::ChainError),
    #[error(transparent)]
    Repository(#[from] repository::RepositoryError),
    #[error(transparent)]
    Find(#[from] repository::listing::FindError),
    #[error(transparent)]
    Fetch(#[from] backup::fetch::FetchError),
    #[error(transparent)]
    Codec(#[from] codec::CodecError),
    #[error(transparent)]
    Snapshot(#[from] snapshot::SnapshotError),
    #[error(transparent)]
    Live(#[from] etcd_live::LiveError),
    #[error(transparent)]
    Backup(#[from] Box<backup::BackupError>),
    #[error(transparent)]
    Target(#[from] Box<backup::TargetError>),
    #[error(transparent)]
    Member(#[from] Box<data_dir::OfflineError>),
}

impl HistoryError {
    pub(crate) fn of_records(error: impl Into<etcd_schema::ReadError>) -> Self {
        Self::Records(error.into().into())
    }

    pub(crate) fn of_spool(dir: impl Into<PathBuf>) -> impl Fn(io::Error) -> Self {
        let dir = dir.into();
        move |source| Self::Spool { dir: dir.clone(), source }
    }

    fn explain(&self) -> (FailureKind, Advice) {
        let ask = |error: &dyn Explain| (error.kind(), error.advice());
        let go_back_to = |point: String| {
            let advice = advise!(
                "restore the point {}, which lies before it; `lifeboat verify` marks the damage, so that restores stop there"
            );
            (FailureKind::Damaged, advice.about(point))
        };
        match self {
            Self::NoHistory { .. } => (
                FailureKind::Failed,
                advise!(
                    "`lifeboat history capture` records it from now on; for the past, name a backup" => ListBackups,
                    "read the log of a member" => FromDataDir,
                ),
            ),
            Self::NoSuchPoint { .. } => {
                (FailureKind::Failed, advise!("see `lifeboat history status` for what it has"))
            }
            Self::NotCaptured { .. } => (
                FailureKind::Failed,
                advise!("see `lifeboat history status` and the log of the capture, and compare its clock with this machine's", "wait longer" => Wait),
            ),
            Self::Unreadable { missing, .. } => go_back_to(format!("revision:{}", missing.after)),
            Self::Conflict { revision, .. } => go_back_to(format!("revision:{}", revision.0 - 1)),
            Self::WrongHash { base, .. } => go_back_to(base.to_string()),
            Self::WrongBase(id) => (
                FailureKind::Damaged,
                advise!("`lifeboat verify {}` marks it, so that an earlier base is taken")
                    .about(id.to_string()),
            ),
            Self::UnfitLog { .. } => (
                FailureKind::Failed,
                advise!("try the data directory of another member of this cluster"),
            ),
            Self::Unstored { kind, .. } => (
                *kind,
                advise!(
                    "start the capture again with the same spool directory, before etcd compacts these revisions"
                ),
            ),
            Self::Spool { .. } | Self::Build(_) => (
                FailureKind::Spool,
                advise!("free space there and check its rights", "use another folder" => SpoolDir),
            ),
            Self::Records(_) => (FailureKind::Damaged, advise!("restore an earlier point")),
            Self::Chain(error) => ask(error),
            Self::Repository(error) => ask(error),
            Self::Find(error) => ask(error),
            Self::Fetch(error) => ask(error),
            Self::Codec(error) => ask(error),
            Self::Snapshot(error) => ask(error),
            Self::Live(error) => ask(error),
            Self::Backup(error) => ask(&**error),
            Self::Target(error) => ask(&**error),
            Self::Member(error) => ask(&**error),
        }
    }
}

impl Explain for HistoryError {
    fn kind(&self) -> FailureKind {
        self.explain().0
    }

    fn advice(&self) -> Advice {
        self.explain().1
    }
}
