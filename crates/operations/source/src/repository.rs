//! A point of a repository: a backup, and the history replayed on it.

use crate::{
    LineChoice, LoadedPoint, Notice, Notices, ReadOptions, SpooledChanges,
    elsewhere::{OtherData, find_furthest},
    live::{find_awaited, judge_upload, wait_for_upload},
    losses::{is_open, judge_choice, judge_fall, judge_key_loss},
    resolved::Origin,
};
use advice::{KnownLoss, LossRefused};
use backup::{Watcher, fetch::fetch_backup_into};
use codec::{CodecError, Identities};
use history::{
    Awaited, ChosenPoint, Doubt, HistoryAccess, HistoryError, KeyLoss, KeyTrend, ReplayPurpose,
    RestorePoint, Upload,
};
use jiff::Timestamp;
use repository::{
    ClusterName, Repository, RepositoryError, lineage::SeveralLines, listing::FindError,
};
use snapshot::DigestRule;
use std::{fs::File, path::Path, sync::Mutex};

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
    /// The cluster's etcd version at the point. History may show an upgrade, so until the keys are
    /// counted or the point is fetched, this is only the version of its backup.
    pub etcd_version: Option<String>,
    /// The point that was requested.
    pub requested: RestorePoint,
    /// The timelines, if [`LineChoice::BeforeOutage`] has chosen between them.
    pub outage: Option<Box<SeveralLines>>,
    /// The later changes in a spool on this machine. They are also one of the point's losses.
    pub spooled: Option<SpooledChanges>,
    pub(crate) notices: Notices,
    replayed_trend: Option<KeyTrend>,
}

impl RepositoryPoint {
    /// Counts the keys, and reports a key loss. This reads the point's history, unless a fetch has
    /// replayed it. Does nothing if the keys have been counted.
    pub async fn count_keys(&mut self) {
        if self.keys.is_some() {
            return;
        }
        let scanned = match self.replayed_trend {
            Some(trend) => Ok((trend, self.etcd_version.clone())),
            None => self.access.scan_point(&self.chosen, 0).await,
        };
        match scanned {
            Ok((trend, version)) => {
                self.etcd_version = version;
                Box::pin(self.check_key_loss(trend)).await;
            }
            Err(error) => self.report_uncounted(&error),
        }
    }

    async fn check_key_loss(&mut self, trend: KeyTrend) {
        match self.access.count_keys(&self.chosen, trend).await {
            Ok((keys, loss)) => (self.keys, self.key_loss) = (Some(keys), loss),
            Err(error) => self.report_uncounted(&error),
        }
        // A point after a loss of data has already been reported as such.
        let reported = self.chosen.fallen.as_ref().and_then(|fallen| fallen.loss.as_deref());
        let base = &self.chosen.backup.manifest;
        let is_reported = reported.is_some_and(|it| it.loss.is_certain() && it.loss.precedes(base));
        if let Some(loss) = self.key_loss.as_ref().filter(|_| !is_reported) {
            self.notices.emit(judge_key_loss(loss, is_open(&self.requested)));
        }
    }

    /// The fetch reads the same data, and fails with the right advice if the fault lasts.
    fn report_uncounted(&self, error: &HistoryError) {
        if self.check_decryptable().is_ok() {
            let doubt = format!("cannot count the keys to check for a mass deletion: {error}");
            self.notices.emit(Notice::Doubt(doubt));
        }
    }

    /// Chooses the point, and reports why it may not be the one that was meant. A point that a
    /// running capture has not uploaded yet is waited for. The identities also authenticate it.
    pub async fn choose(
        repository: Repository,
        cluster: ClusterName,
        at: &RestorePoint,
        identities: Identities,
        options: &ReadOptions,
    ) -> Result<Self, HistoryError> {
        let (lines, live) = (options.lines, options.live.as_ref());
        let (spool_dir, notices) =
            (options.spool_dir.clone(), options.notices.with_gate(options.on_loss));
        let access = HistoryAccess::new(repository, cluster, identities, spool_dir);
        let at = &access.resolve_name(at).await?;

        // These are read first, so that writes during the wait do not count as missing.
        let others = Box::pin(options.elsewhere.list(&access, at, &notices)).await;

        // The point may be chosen several times. Only the doubts about the last choice count.
        let mut doubts = Vec::new();
        let mut found = choose_once(&access, at, options, &mut doubts).await;
        let awaited = match &found {
            _ if lines == LineChoice::Current => None,
            Ok(chosen) => find_awaited(at, Some(chosen), live, Timestamp::now()).or_else(|| {
                let later = find_furthest(&others, chosen, at).filter(|_| !chosen.precedes_loss);
                later.map(|later| Awaited::Revision(later.revision()))
            }),
            Err(HistoryError::NoSuchPoint { .. }) => find_awaited(at, None, live, Timestamp::now()),
            Err(_) => None,
        };
        let mut upload = Upload::Stored;
        if let Some(awaited) = awaited {
            upload = wait_for_upload(&access, awaited, &notices).await?;
            found = choose_once(&access, at, options, &mut doubts).await;
        }

        let mut outage = None;
        if let Ok(chosen) = &found
            && let Some(several) = chosen.several_lines.clone()
        {
            match (lines, several.find_outage()) {
                (LineChoice::Current, _) => {
                    let (lines, revision) = (several.summarize(), chosen.revision());
                    doubts.push(Doubt::warning(format!("{lines}; using revision {revision}")));
                }
                (LineChoice::BeforeOutage, Some((lost, _))) => {
                    let point = RestorePoint::Fixed(lost.backup, lost.revision);
                    found = choose_once(&access, &point, options, &mut doubts).await;
                    outage = Some(several);
                }
                _ => found = Err(HistoryError::SeveralLines(several)),
            }
        }
        doubts.into_iter().for_each(|doubt| notices.emit(doubt.into()));
        let chosen = found.map_err(|error| explain_other_keys(error, &access.identities))?;
        let of_live = live.and_then(|live| live.compare_auth(at, &chosen));
        let of_live = of_live.into_iter().chain(judge_upload(at, &chosen, live, upload));
        let later = find_furthest(&others, &chosen, at);
        let spooled = later.and_then(OtherData::to_spooled);
        judge_choice(at, &chosen)
            .into_iter()
            .chain(later.map(|later| Notice::Loss(later.to_loss(&chosen))))
            .chain(of_live)
            .for_each(|notice| notices.emit(notice));

        let (etcd_version, requested) = (chosen.backup.manifest.etcd.version.clone(), at.clone());
        Ok(Self {
            access,
            chosen,
            keys: None,
            key_loss: None,
            etcd_version,
            requested,
            outage,
            spooled,
            notices,
            replayed_trend: None,
        })
    }

    /// The notices that follow from the choice and its manifest. They have already been emitted.
    pub fn choice_notices(&self) -> impl Iterator<Item = Notice> {
        judge_choice(&self.requested, &self.chosen).into_iter()
    }

    /// Whether the text selects a backup of this cluster: as its name, a prefix of that, a pin or a mark.
    pub async fn is_backup_name(&self, text: &str) -> Result<bool, HistoryError> {
        Ok(self.access.find_mark(text).await.is_some()
            || self.access.has_backup_named(text).await?)
    }

    /// The losses that are known so far. A mass deletion is known once the keys are counted.
    pub fn list_losses(&self) -> Vec<KnownLoss> {
        self.notices.list_losses()
    }

    /// The loss that all later data of the same cluster has too: the point follows a loss of data.
    pub fn list_lasting_losses(&self) -> Vec<KnownLoss> {
        let fall = |fallen| judge_fall(&self.requested, &self.chosen, fallen).list_losses();
        self.chosen.fallen.iter().flat_map(fall).collect()
    }

    /// Refuses the losses that are known so far, as [`LoadedPoint::check`] will. A plan calls this,
    /// so that it need not fetch the point.
    pub fn check_losses(&self) -> Result<(), LossRefused> {
        self.notices.check_losses()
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
            tried: ours,
        })
    }

    /// Returns true if any backup of the cluster includes files, even a damaged one.
    pub async fn has_backup_with_files(&self) -> Result<bool, RepositoryError> {
        if self.chosen.backup.manifest.include.is_some() {
            return Ok(true);
        }
        let listing = self.access.repository.backups_by_index(&self.access.cluster).await?;
        Ok(listing.backups.iter().any(|backup| backup.manifest.include.is_some()))
    }

    /// Fetches the point, and reports a key loss. `watcher` receives progress, and is dropped
    /// before any notice is reported.
    pub async fn fetch(
        &self,
        purpose: ReplayPurpose,
        watcher: Watcher,
    ) -> Result<LoadedPoint, HistoryError> {
        Ok(self.fetch_uncounted(purpose, watcher).await?.count_keys().await)
    }

    /// Like [`fetch`](Self::fetch), for callers that only show data or have counted the keys.
    pub async fn fetch_uncounted(
        &self,
        purpose: ReplayPurpose,
        watcher: Watcher,
    ) -> Result<LoadedPoint, HistoryError> {
        let (base, replay) = (&self.chosen.backup.manifest, self.chosen.replay.as_ref());
        let fetched = match self.access.fetch_point(purpose, base, replay, &watcher).await {
            Err(error) if replay.is_some() => return Err(error.with_intact_backup(base.id)),
            fetched => fetched?,
        };
        drop(watcher);
        let warnings = fetched.warnings.into_iter().map(Notice::from);
        for notice in warnings.chain(fetched.checked_at.map(Notice::ReplayVerified)) {
            self.notices.emit(notice);
        }
        let (etcd_version, replayed_trend) = (fetched.etcd_version, Some(fetched.key_trend));
        let point = Box::new(Self { etcd_version, replayed_trend, ..self.clone() });
        let (snapshot, rule, origin) = (fetched.snapshot, fetched.rule, Origin::Repository(point));
        Ok(LoadedPoint { snapshot, rule, origin, notices: self.notices.clone() })
    }

    /// Decodes a point that replays no changes into an empty `file` in the directory `dir`.
    pub async fn fetch_into(
        &self,
        file: &File,
        dir: &Path,
        watcher: Watcher,
    ) -> Result<LoadedPoint, HistoryError> {
        let (store, manifest) = (self.access.repository.store(), &self.chosen.backup.manifest);
        let identities = &self.access.identities;
        let snapshot = fetch_backup_into(store, manifest, identities, file, dir, &watcher).await?;
        drop(watcher);
        let (origin, notices) = (Origin::Repository(Box::new(self.clone())), self.notices.clone());
        Ok(LoadedPoint { snapshot, rule: DigestRule::Required, origin, notices }.count_keys().await)
    }
}

/// The wrong key authenticates nothing either, but its user needs to hear that it is the wrong one.
fn explain_other_keys(error: HistoryError, identities: &Identities) -> HistoryError {
    match error {
        HistoryError::Find(FindError::Unauthenticated(backup)) if backup.has_other_keys => {
            let recipients = backup.manifest.expected_db().recipients;
            let tried = identities.recipients().keys();
            CodecError::NotForUs { object: backup.manifest.db_path(), recipients, tried }.into()
        }
        error => error,
    }
}

/// Chooses the point, and replaces `doubts` with those about this choice.
async fn choose_once(
    access: &HistoryAccess,
    at: &RestorePoint,
    options: &ReadOptions,
    doubts: &mut Vec<Doubt>,
) -> Result<ChosenPoint, HistoryError> {
    let found = Mutex::new(Vec::new());
    let record = |doubt| {
        let mut found = found.lock().expect("an insertion cannot panic");
        if !found.contains(&doubt) {
            found.push(doubt);
        }
    };
    let keyring = options.keyring.as_ref();
    let chosen = access.choose_point_with_keys(at, keyring, Timestamp::now(), &record).await;
    *doubts = found.into_inner().expect("an insertion cannot panic");
    chosen
}
