//! Imports the snapshots that a backup script has left in a directory.
//!
//! The files are stored oldest first, and before the service's first backup. The lineage then judges
//! them like any other backups, so a loss of data that they show is reported.

use crate::{SetupError, cluster::LiveCluster};
use advice::{Explain, FailureKind};
use backup::{
    BackupError, ExaminedFile, Options, Watcher,
    import::{FileKind, FoundFile, ImportError, LayerError, list_snapshot_files},
};
use codec::Identities;
use etcd_live::one_line;
use futures::{
    FutureExt,
    future::{Either, LocalBoxFuture, select},
};
use jiff::Timestamp;
use repository::{
    BackupId, ClusterName, Manifest, Newness, RepositoryError,
    lease::Terms,
    retention::{Policy, RetentionCandidate, Soundness, decide_all},
};
use settings::{RepositoryAccess, RepositorySettings, Settings};
use std::{
    fmt,
    path::{Path, PathBuf},
    time::Duration,
};
use stores::WhileWaiting;
use units::Revision;

/// How long an import waits for a scheduled backup that is running.
const LEASE_PATIENCE: Duration = Duration::from_mins(10);

/// The files of the directory, oldest first.
pub(crate) struct SnapshotFiles {
    pub(crate) directory: PathBuf,
    files: Vec<FoundFile>,
}

/// A planned import.
pub struct SnapshotImport {
    files: SnapshotFiles,
    cluster: ClusterName,
    repository: RepositorySettings,
    live: LiveCluster,
    options: Options,
}

/// What became of one file.
#[derive(Debug)]
pub enum ImportOutcome {
    /// It is stored as this backup.
    Imported(BackupId),
    /// This backup already has it.
    AlreadyStored(BackupId),
    /// It is not a usable snapshot of this cluster, for this reason.
    Skipped(String),
    /// It may be a usable snapshot, but cannot be read.
    Failed(Box<BackupError>),
}

impl SnapshotFiles {
    pub(crate) fn list(directory: &Path) -> Result<Self, SetupError> {
        let directory = std::path::absolute(directory).unwrap_or_else(|_| directory.to_owned());
        Ok(Self { files: list_snapshot_files(&directory, Timestamp::now())?, directory })
    }

    /// The files that seem to be snapshots, before they are verified.
    pub(crate) fn list_snapshots(&self) -> impl Iterator<Item = &FoundFile> {
        self.files.iter().filter(|file| file.kind == FileKind::Snapshot)
    }

    /// Counts the files that the retention would delete once the service has taken a backup.
    pub(crate) fn count_expired(&self, retention: &Policy) -> usize {
        let now = Timestamp::now();
        let dates = self.list_snapshots().map(|file| file.date).chain([now]);
        let describe = |(number, date)| RetentionCandidate {
            newness: Newness {
                dated: date,
                revision: Revision::FIRST,
                is_undoubted: true,
                started: date,
                id: BackupId::new(number, date),
            },
            bytes: 0,
            soundness: Soundness::Verified,
            pins: Vec::new(),
            is_history_base: false,
        };
        let candidates: Vec<_> = (0..).zip(dates).map(describe).collect();
        decide_all(&candidates, now, retention).iter().filter(|decision| !decision.keep).count()
    }
}

impl SnapshotImport {
    /// Checks the latest usable file. If etcd is behind it, new backups would hide a loss of data.
    pub(crate) async fn plan(
        files: SnapshotFiles,
        settings: &Settings,
        cluster: &ClusterName,
        repository: &RepositorySettings,
        live: &LiveCluster,
    ) -> Result<Self, SetupError> {
        let options = Options {
            terms: Terms { patience: LEASE_PATIENCE, ..Terms::default() },
            spool_dir: settings::spool_folder(Some(settings)),
            ..Options::default()
        };
        let import = Self {
            files,
            cluster: cluster.clone(),
            repository: repository.clone(),
            live: live.clone(),
            options,
        };
        let mut first_reason = None;
        for found in import.files.files.iter().rev() {
            let reason = match import.examine(found, &Watcher::none()).await {
                Ok(file) if file.facts.etcd.revision <= live.revision => return Ok(import),
                Ok(file) => {
                    let stored = file.facts.etcd.revision;
                    let file = found.path.clone();
                    return Err(SetupError::BehindSnapshot { file, live: live.revision, stored });
                }
                Err(outcome) => outcome.to_string(),
            };
            first_reason.get_or_insert(reason);
        }
        let reason = first_reason.unwrap_or_default();
        Err(SetupError::NothingToImport { directory: import.files.directory, reason })
    }

    /// Imports each file, and reports its outcome. An error of the repository ends the import.
    pub fn run<'a>(
        &'a self,
        watcher: &'a Watcher,
        interrupted: LocalBoxFuture<'a, ()>,
        report: &'a mut dyn FnMut(&Path, ImportOutcome),
    ) -> LocalBoxFuture<'a, Result<(), SetupError>> {
        Box::pin(async move {
            let interrupted = interrupted.shared();
            let access = RepositoryAccess::open(&self.repository, WhileWaiting::default())?;
            let mut stored = self.list_stored(&access).await?;
            for found in &self.files.files {
                let path = &found.path;
                let examining = self.examine(found, watcher).boxed_local();
                let file = match select(interrupted.clone(), examining).await {
                    Either::Left(_) => return Err(SetupError::Interrupted),
                    Either::Right((Ok(file), _)) => file,
                    Either::Right((Err(outcome), _)) => {
                        report(path, outcome);
                        continue;
                    }
                };
                if let Some(known) = stored.iter().find(|backup| is_import_of(backup, &file)) {
                    report(path, ImportOutcome::AlreadyStored(known.id));
                    continue;
                }
                let stop = interrupted.clone().boxed_local();
                let manifest = self.store(path, file, &access, watcher, stop).await?;
                report(path, ImportOutcome::Imported(manifest.id));
                stored.push(manifest);
            }
            Ok(())
        })
    }

    /// Verifies a file, and checks that it is this cluster's.
    async fn examine(
        &self,
        found: &FoundFile,
        watcher: &Watcher,
    ) -> Result<ExaminedFile, ImportOutcome> {
        let path = &found.path;
        if let FileKind::NotRead(reason) = found.kind {
            return Err(ImportOutcome::Skipped(format!("{} {reason}", path.display())));
        }
        let file = ExaminedFile::open(path, &Identities::none(), &self.options, watcher).await;
        let file = file.map_err(|error| match is_unusable(&error) {
            true => ImportOutcome::Skipped(one_line(&error)),
            false => ImportOutcome::Failed(Box::new(error)),
        })?;
        let members = &file.facts.etcd.members;
        // A gRPC proxy hides the members, and some snapshots list none.
        if members.is_empty() || self.live.members.is_empty() || self.live.has_member_of(members) {
            return Ok(file);
        }
        let urls: Vec<_> = members.iter().flat_map(|member| member.peer_urls.clone()).collect();
        Err(ImportOutcome::Skipped(format!(
            "{} is a snapshot of other members: {:?}",
            path.display(),
            urls.join(",")
        )))
    }

    async fn list_stored(&self, access: &RepositoryAccess) -> Result<Vec<Manifest>, SetupError> {
        let listing = match access.open_repository().await {
            Err(RepositoryError::NotARepository { .. }) => return Ok(Vec::new()),
            opened => opened?.backups(&self.cluster).await?,
        };
        let usable = listing.backups.into_iter().filter(|backup| backup.unfit_reason().is_none());
        Ok(usable.map(|backup| backup.manifest).collect())
    }

    async fn store(
        &self,
        path: &Path,
        file: ExaminedFile,
        access: &RepositoryAccess,
        watcher: &Watcher,
        interrupted: LocalBoxFuture<'_, ()>,
    ) -> Result<Manifest, SetupError> {
        let target = access.to_target(&self.repository.name);
        let stored =
            file.store(self.cluster.clone(), target, self.options.clone(), watcher, interrupted);
        let file = path.to_owned();
        match stored.await.map(|mut report| report.results.remove(0).result) {
            Ok(Ok(manifest)) => Ok(manifest),
            Ok(Err(error)) => Err(SetupError::ImportTarget { file, source: Box::new(error) }),
            Err(error) => Err(SetupError::Import { file, source: Box::new(error) }),
        }
    }
}

/// An idle cluster's snapshots are identical, so the date must match too.
fn is_import_of(backup: &Manifest, file: &ExaminedFile) -> bool {
    backup.db == file.facts.content && backup.started.as_second() == file.date.as_second()
}

/// Whether the file's contents are at fault, so that another attempt cannot succeed.
fn is_unusable(error: &BackupError) -> bool {
    error.kind() == FailureKind::Damaged
        || matches!(
            error,
            BackupError::Import(ImportError::Unwrap {
                source: LayerError::NoneInTar { .. } | LayerError::Sqlite,
                ..
            })
        )
}

impl fmt::Display for SnapshotImport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let files = match self.files.files.len() {
            1 => "1 file".to_owned(),
            count => format!("{count} files"),
        };
        let directory = self.files.directory.display();
        write!(
            f,
            "check {files} in {directory}, and import the snapshots; the originals are not changed"
        )
    }
}

impl fmt::Display for ImportOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Imported(id) => write!(f, "imported as {id}"),
            Self::AlreadyStored(id) => write!(f, "already imported as {id}"),
            Self::Skipped(reason) => f.write_str(reason),
            Self::Failed(error) => f.write_str(&one_line(&**error)),
        }
    }
}
