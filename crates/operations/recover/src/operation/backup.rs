//! A backup that was found, and how it is fetched and checked.

use super::prefetch::Prefetch;
use crate::{ChosenBackup, KeyBaseline, RecoveryPlan};
use advice::{KnownLoss, LossRefused, OnLoss};
use backup::{Watcher, fetch::From as FetchFrom};
use codec::Identities;
use history::HistoryAccess;
use hosts::discover::KnownMembers;
use snapshot::{DigestRule, Finding};
use source::{CheckedPoint, Notices, PlainSnapshot, RepositoryPoint, ResolvedPoint, SourceError};
use std::path::{Path, PathBuf};

/// How a backup is read, and how that is displayed.
#[derive(Clone)]
pub struct BackupReader {
    /// The directory for temporary files, if it is not that of the run.
    pub spool_dir: Option<PathBuf>,
    /// Whether a point with a known loss may be restored.
    pub on_loss: OnLoss,
    /// Receives the notices about a file.
    pub notices: Notices,
    /// Displays a download of this many bytes.
    pub watch: fn(u64) -> Watcher,
    /// Displays damage.
    pub on_finding: fn(&Finding),
    /// Displays a loss that the user has accepted.
    pub on_accepted: fn(&KnownLoss),
    /// Describes a point's key count for the plan.
    pub describe_keys: fn(&RepositoryPoint) -> Option<String>,
}

/// A backup that was found, with everything needed to fetch it.
pub struct BackupSource {
    /// What a plan records about it.
    pub chosen: ChosenBackup,
    /// Where it is.
    pub point: ResolvedPoint,
    reader: BackupReader,
    prefetch: Option<Prefetch>,
    /// The backup, if the plan has already read it.
    fetched: Option<CheckedPoint>,
}

impl BackupSource {
    /// A point in a repository.
    pub fn of_point(point: Box<RepositoryPoint>, reader: BackupReader) -> Self {
        let chosen = ChosenBackup::of_point(&point);
        let point = ResolvedPoint::Repository(point);
        Self { chosen, point, reader, prefetch: None, fetched: None }
    }

    /// A snapshot file.
    pub fn of_file(
        chosen: ChosenBackup,
        path: PathBuf,
        identities: Identities,
        rule: DigestRule,
        reader: BackupReader,
    ) -> Self {
        let location = FetchFrom::File(path);
        let plain = PlainSnapshot { location, identities, rule, notices: reader.notices.clone() };
        let point = ResolvedPoint::Plain(Box::new(plain));
        Self { chosen, point, reader, prefetch: None, fetched: None }
    }

    /// The repository and cluster, unless the backup is a file.
    pub fn repository_access(&self) -> Option<&HistoryAccess> {
        Some(&self.point.in_repository()?.access)
    }

    /// The members in the backup. A compressed file needs [`Self::unpack`] first.
    pub fn list_members(&self) -> Option<KnownMembers> {
        match self.point.in_repository() {
            Some(point) => Some((&point.chosen.backup.manifest).into()),
            None => self.chosen.list_file_members(),
        }
    }

    /// Unpacks a compressed or encrypted file to `folder`, to read its member list.
    pub async fn unpack(&mut self, folder: &Path) -> Result<(), SourceError> {
        if self.list_members().is_none() {
            let point = self.take_fetched(folder).await?;
            self.chosen.add_unpacked(&point.snapshot);
            self.fetched = Some(point);
        }
        Ok(())
    }

    /// Refuses a point with a loss that is not accepted.
    pub fn check_losses(&self) -> Result<(), LossRefused> {
        let point = self.point.in_repository();
        point.map_or(Ok(()), |point| self.require_acceptance(&point.list_losses()))
    }

    /// The same for the losses that the plan's data has. A member that is ahead of everything in
    /// the repository has the writes that the point lacks.
    pub(super) fn check_losses_of(&self, plan: &RecoveryPlan) -> Result<(), LossRefused> {
        let Some(point) = self.point.in_repository() else { return Ok(()) };
        match &plan.rescue {
            _ if plan.files_only => Ok(()),
            Some(rescue) if !rescue.is_chosen => Ok(()),
            Some(_) if plan.estimate_revision() >= self.chosen.highest => {
                self.require_acceptance(&point.list_lasting_losses())
            }
            _ => self.check_losses(),
        }
    }

    fn require_acceptance(&self, losses: &[KnownLoss]) -> Result<(), LossRefused> {
        self.reader.on_loss.check(losses)?;
        losses.iter().for_each(self.reader.on_accepted);
        Ok(())
    }

    /// Finds the point's key count and etcd version. This reads any history that was not fetched.
    pub async fn count_keys(&mut self) {
        let ResolvedPoint::Repository(point) = &mut self.point else { return };
        if let Some(counted) = self.fetched.as_ref().and_then(CheckedPoint::in_repository) {
            **point = counted.clone();
        } else if point.chosen.replays_changes() {
            point.count_keys().await;
        }
        self.chosen.keys = (self.reader.describe_keys)(point);
        self.chosen.baseline = Some(KeyBaseline::of_point(point));
        self.chosen.version.clone_from(&point.etcd_version);
    }

    /// Starts to download the backup to `folder`. A point in history is fetched later: its replay
    /// prints notices, and sets a hold that it must remove.
    pub(super) fn start_prefetch(&mut self, folder: &Path) {
        if let Some(point) = self.point.in_repository()
            && point.chosen.replay.is_none()
        {
            let spool = self.reader.spool_dir.as_deref().unwrap_or(folder);
            self.prefetch = Some(Prefetch::start(point.with_spool_dir(spool)));
        }
    }

    /// Stops and deletes the download of a backup that is not restored.
    pub(super) fn discard_download(&mut self) {
        self.prefetch = None;
        self.fetched = None;
    }

    /// Fetches the backup to `folder`, checks it, and keeps it.
    pub(super) async fn fetch(&mut self, folder: &Path) -> Result<&CheckedPoint, SourceError> {
        let point = self.take_fetched(folder).await?;
        Ok(self.fetched.insert(point))
    }

    /// The same, but it is not kept.
    pub(super) async fn take_fetched(
        &mut self,
        folder: &Path,
    ) -> Result<CheckedPoint, SourceError> {
        if let Some(point) = self.fetched.take() {
            return Ok(point);
        }
        let BackupReader { spool_dir, watch, on_finding, on_accepted, .. } = &self.reader;
        let prefetched = match self.prefetch.take() {
            Some(prefetch) => prefetch.finish(*watch).await,
            None => None,
        };
        let loaded = if let Some(loaded) = prefetched {
            loaded
        } else {
            let known = self.chosen.bytes;
            let watch = |bytes| watch(if bytes == 0 { known } else { bytes });
            let point = self.point.try_clone().expect("a backup is not loaded yet");
            point.load(spool_dir.as_deref().unwrap_or(folder), watch).await
        };
        let point = loaded?.check(*on_finding)?;
        // A replay can find further losses, which the check has accepted.
        let losses = point.in_repository().map(RepositoryPoint::list_losses);
        losses.iter().flatten().for_each(on_accepted);
        Ok(point)
    }
}
