//! A point of a repository: a backup, and the history replayed on it.

use crate::{Notice, Notices, ReadOptions};
use backup::Watcher;
use codec::{CodecError, Identities};
use history::{ChosenPoint, FetchedPoint, HistoryAccess, HistoryError, KeyLoss, RestorePoint};
use jiff::Timestamp;
use repository::{ClusterName, Repository};
use snapshot::{DigestRule, Fetched, Snapshot};
use std::path::Path;

/// A point that was chosen in a repository. Its backup has not been fetched.
#[derive(Clone, Debug)]
pub struct RepositoryPoint {
    /// The repository, and the identities and the spool directory that it is read with.
    pub access: HistoryAccess,
    /// The backup and the history on top of it.
    pub chosen: ChosenPoint,
    /// The number of keys, unless it was not counted or the history could not be read.
    pub keys: Option<u64>,
    /// Set if the point has lost most of its keys.
    pub key_loss: Option<KeyLoss>,
    /// The point that was requested.
    pub requested: RestorePoint,
    notices: Notices,
}

impl RepositoryPoint {
    /// Chooses the point, counts its keys, and reports why it may not be the one that was meant.
    /// `load_identities` is called only if data may need decrypting.
    pub async fn resolve(
        repository: Repository,
        cluster: ClusterName,
        at: &RestorePoint,
        load_identities: impl FnOnce() -> Identities,
        options: &ReadOptions,
    ) -> Result<Self, HistoryError> {
        let mut point = Self::choose(repository, cluster, at, load_identities, options).await?;
        match point.access.count_keys(&point.chosen).await {
            Ok((keys, loss)) => (point.keys, point.key_loss) = (Some(keys), loss),
            // The fetch reads the same data, and fails with the right advice if the fault lasts.
            Err(error) if point.check_decryptable().is_ok() => point.notices.emit(Notice::Doubt(
                format!("cannot count the keys to check for a mass deletion: {error}"),
            )),
            Err(_) => {}
        }
        if let Some(loss) = &point.key_loss {
            point.notices.emit(Notice::KeyLoss(loss.clone()));
        }
        Ok(point)
    }

    /// Like [`resolve`](Self::resolve), without counting keys. This is for a pinned point that the
    /// user has already reviewed.
    pub async fn choose(
        repository: Repository,
        cluster: ClusterName,
        at: &RestorePoint,
        load_identities: impl FnOnce() -> Identities,
        options: &ReadOptions,
    ) -> Result<Self, HistoryError> {
        let ReadOptions { spool_dir, notices, keyring } = options.clone();
        let mut load_identities = Some(load_identities);
        let load = load_identities.take_if(|_| at.names_key());
        let identities = load.map_or_else(Identities::none, |load| load());
        let mut access = HistoryAccess { repository, cluster, identities, spool_dir };
        let warn = |warning| notices.emit(Notice::Doubt(warning));
        let chosen =
            access.choose_point_with_keys(at, keyring.as_ref(), Timestamp::now(), &warn).await?;
        for (id, reason) in &chosen.skipped {
            notices.emit(Notice::SkippedBackup(*id, reason.clone()));
        }
        if let Some(load) = load_identities.filter(|_| chosen.may_need_key()) {
            access.identities = load();
        }
        Ok(Self { access, chosen, keys: None, key_loss: None, requested: at.clone(), notices })
    }

    /// Returns the same point with another directory for temporary files.
    pub fn with_spool_dir(&self, spool_dir: &Path) -> Self {
        let mut point = self.clone();
        spool_dir.clone_into(&mut point.access.spool_dir);
        point
    }

    /// Checks by the manifest that one of the identities can decrypt the backup.
    pub fn check_decryptable(&self) -> Result<(), CodecError> {
        let manifest = &self.chosen.backup.manifest;
        let Some(encryption) = &manifest.encryption else { return Ok(()) };
        let ours = self.access.identities.recipients().keys();
        if encryption.recipients.iter().any(|recipient| ours.contains(recipient)) {
            return Ok(());
        }
        Err(CodecError::NotForUs {
            object: manifest.db_path(),
            recipients: encryption.recipients.clone(),
        })
    }

    /// Fetches the point as a snapshot with a checksum. `watcher` receives progress, and is dropped
    /// before any notice is reported.
    pub async fn fetch_snapshot(
        &self,
        watcher: Watcher,
    ) -> Result<Snapshot<Fetched>, HistoryError> {
        let (base, replay) = (&self.chosen.backup.manifest, self.chosen.replay.as_ref());
        let fetched = self.access.fetch_point(base, replay, &watcher).await?;
        drop(watcher);
        Ok(self.report_replay(fetched).0)
    }

    /// Fetches the point for a restore on this machine, which needs no checksum of a replay.
    pub async fn fetch_database(
        &self,
        watcher: Watcher,
    ) -> Result<(Snapshot<Fetched>, DigestRule), HistoryError> {
        let (base, replay) = (&self.chosen.backup.manifest, self.chosen.replay.as_ref());
        let fetched = self.access.fetch_point_to_restore(base, replay, &watcher).await?;
        drop(watcher);
        Ok(self.report_replay(fetched))
    }

    fn report_replay(&self, fetched: FetchedPoint) -> (Snapshot<Fetched>, DigestRule) {
        let warnings = fetched.warnings.into_iter().map(Notice::Doubt);
        for notice in warnings.chain(fetched.checked_at.map(Notice::ReplayVerified)) {
            self.notices.emit(notice);
        }
        (fetched.snapshot, fetched.rule)
    }
}
