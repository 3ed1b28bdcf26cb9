use advice::{Advice, Explain, FailureKind, advise};
use repository::{
    BackupId, ClusterName,
    history::{RevisionRange, SegmentName},
    lineage::{SeveralLines, SharedName},
};
use std::{io, path::PathBuf};
use units::Revision;

/// Why history cannot be captured, read or replayed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the message of each variant says what it and its fields are")]
pub enum HistoryError {
    #[error("{cluster} has no restorable history")]
    NoHistory { cluster: ClusterName },
    #[error("the history of {cluster} does not have {what}")]
    NoSuchPoint { cluster: ClusterName, what: String },
    #[error("{name} is ambiguous: it is the name of a mark, and it also selects a backup")]
    MarkOrBackup { name: String },
    #[error("the current state of {cluster} is still not restorable after {} s: no capture has stored it, or history has no base backup yet", waited.as_secs())]
    NotCaptured { cluster: ClusterName, waited: std::time::Duration },
    #[error("history cannot be read beyond revision {}: {why}", missing.after)]
    Unreadable { missing: RevisionRange, why: String },
    #[error(
        "history is not authenticated beyond revision {}: segment {segment} claims to be from {:.0}, and has no valid tag",
        missing.after, segment.until
    )]
    Unauthenticated { cluster: ClusterName, missing: RevisionRange, segment: Box<SegmentName> },
    #[error("history cannot be read")]
    OnlyBackup { backup: BackupId, source: Box<HistoryError> },
    #[error("{first} and {second} differ in revision {revision}")]
    Conflict { revision: Revision, first: String, second: String, is_between_segments: bool },
    #[error(
        "after replay from {base}, revision {revision} has HashKV {found}, but etcd reported {answered}"
    )]
    WrongHash { base: BackupId, revision: Revision, found: u32, answered: u32 },
    #[error("backup {0} does not match the revision and hash in its manifest")]
    WrongBase(BackupId),
    #[error("the WAL in {} does not continue the history after revision {after}: {why}", path.display())]
    UnfitLog { path: PathBuf, after: Revision, why: String },
    #[error("the capture stopped without storing {revisions}: {why}")]
    Unstored { revisions: RevisionRange, kind: FailureKind, why: String },
    #[error("the repository at {url} does not have timeline {number}, which is being recorded")]
    TimelineGone { url: String, number: u32 },
    #[error("{0}, and the other cluster is recording its history under this name")]
    SharedName(SharedName),
    #[error(
        "this cluster is an idle copy with older data, and the original is recording timeline {0}"
    )]
    IdleCopy(u32),
    #[error("{0}")]
    SeveralLines(Box<SeveralLines>),
    #[error(
        "backup {0} may be of a clone, or the clocks differ: history shows a lower revision after it was taken"
    )]
    AheadOfHistory(BackupId),
    #[error("cannot write to {}", dir.display())]
    Spool { dir: PathBuf, source: io::Error },
    #[error("cannot write the replayed database to a temporary file")]
    Build(#[from] bolt::BuildError),
    #[error("cannot read the database records")]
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
                "restore the earlier point {}, or name a backup, which needs no history; `lifeboat verify` marks the damage so that restores stop before it"
            );
            (FailureKind::Damaged, advice.about(point))
        };
        match self {
            Self::MarkOrBackup { name } => (
                FailureKind::Settings,
                advise!("write mark:{} for the mark", "use the backup's full name" => ListBackups).about(name),
            ),
            Self::NoHistory { .. } => (
                FailureKind::Failed,
                advise!(
                    "run `lifeboat history capture` to record history from now on; for an earlier point, choose a backup" => ListBackups,
                    "read a member's WAL" => FromDataDir,
                ),
            ),
            Self::NoSuchPoint { .. } => {
                (FailureKind::Failed, advise!("run `lifeboat history status` to see the restorable range"))
            }
            Self::NotCaptured { .. } => (
                FailureKind::Failed,
                advise!("check `lifeboat history status` and the capture's log, and compare the capture's clock with this machine's", "wait longer" => Wait),
            ),
            Self::OnlyBackup { backup, source } => (
                source.kind(),
                advise!("check the store; a backup needs no history if you name it, such as the point {}")
                    .about(backup.to_string()),
            ),
            Self::Unreadable { missing, .. } => go_back_to(format!("revision:{}", missing.after)),
            Self::Unauthenticated { cluster, missing, segment } => {
                (FailureKind::Refused, advise_unauthenticated(cluster, **segment, missing.after))
            }
            Self::Conflict { revision, .. } => go_back_to(format!("revision:{}", revision.0 - 1)),
            Self::WrongHash { base, .. } => go_back_to(base.to_string()),
            Self::WrongBase(id) => (
                FailureKind::Damaged,
                advise!("run `lifeboat verify {}` to mark the backup as damaged, so that an earlier base is used")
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
            Self::TimelineGone { .. } => (
                FailureKind::Store,
                advise!("find out what deleted the history; the capture starts a new timeline"),
            ),
            Self::SeveralLines(_) => (
                FailureKind::Refused,
                advise!("run it again with one of these points; see also `lifeboat status`"),
            ),
            Self::AheadOfHistory(id) => (
                FailureKind::Refused,
                advise!("choose an earlier revision from `lifeboat history status`, or the point {} if you want that backup")
                    .about(id.to_string()),
            ),
            Self::SharedName(_) | Self::IdleCopy(_) => (FailureKind::Failed, SharedName::advise()),
            Self::Spool { .. } | Self::Build(_) => (
                FailureKind::Spool,
                advise!("free up disk space and check the directory's permissions", "use another directory" => SpoolDir),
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

impl HistoryError {
    /// Whether the store responds, but denies or fails the reading of an object.
    pub(crate) fn is_of_stored_objects(&self) -> bool {
        use repository::RepositoryError::{Format, Store};
        matches!(self, Self::Repository(Store(_) | Format { .. }))
            && self.kind() != FailureKind::StoreUnreachable
    }

    /// If history cannot be read from the store, adds that this backup can still be restored.
    pub fn with_intact_backup(self, backup: BackupId) -> Self {
        match self.is_of_stored_objects() {
            true => Self::OnlyBackup { backup, source: Box::new(self) },
            false => self,
        }
    }
}

/// Advises on a segment whose changes after the revision `authenticated` have no valid tag.
pub fn advise_unauthenticated(
    cluster: &ClusterName,
    segment: SegmentName,
    authenticated: Revision,
) -> Advice {
    advise!(
        "if it is not yours, delete {} in the repository, or select the point revision:{}",
        "if it is, accept it with `lifeboat confirm --unauthenticated`",
        "restore it without the check" => AllowUnauthenticated,
    )
    .about(segment.path(cluster))
    .about(authenticated.to_string())
}

impl Explain for HistoryError {
    fn kind(&self) -> FailureKind {
        self.explain().0
    }

    fn advice(&self) -> Advice {
        self.explain().1
    }
}
