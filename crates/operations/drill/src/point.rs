//! Chooses the point of a drill.

use crate::{Drill, DrillError, DrillTarget, recorder::Recorder, scratch::Scratch};
use etcd_schema::EtcdRelease;
use history::{HistoryError, RestorePoint};
use repository::{
    drills::{DrillCause, DrillPoint},
    listing::ListedBackup,
};
use source::{LineChoice, Notices, ReadOptions, RepositoryPoint, Severity};

impl DrillTarget {
    /// The target as the report records it, without the key that a point may name.
    pub fn describe(&self) -> String {
        match self {
            Self::Random => "random".to_owned(),
            Self::Point(point) if point.names_key() => {
                format!("{}:(key omitted)", point.to_string().split(':').next().unwrap_or_default())
            }
            Self::Point(point) => point.to_string(),
        }
    }
}

impl Drill {
    pub(crate) async fn choose_point(
        &self,
        scratch: &Scratch,
        recorder: &Recorder,
    ) -> Result<(RepositoryPoint, String), DrillError> {
        let at = match &self.target {
            DrillTarget::Point(point) => point.clone(),
            DrillTarget::Random => self.pick_random_point(scratch, recorder).await?,
        };
        let config = self.api_server.as_ref().and_then(|it| it.encryption_config.as_deref());
        let keyring = config.filter(|_| at.names_key()).map(kube_encryption::Keyring::load);
        let explain = |error| DrillError::explain(DrillCause::MissingEncryptionKey, &error);
        let options = ReadOptions {
            spool_dir: scratch.path().to_owned(),
            notices: record_notices(recorder.clone(), at.names_key()),
            keyring: keyring.transpose().map_err(explain)?,
            lines: LineChoice::Refuse,
            on_loss: advice::OnLoss::Accept,
            live: None,
            elsewhere: source::Elsewhere::default(),
        };
        let (repository, cluster) = (self.repository.clone(), self.cluster.clone());
        let resolving =
            RepositoryPoint::choose(repository, cluster, &at, (self.identities)(), &options);
        let point = resolving.await.map_err(|error| match DrillError::from(error) {
            error if at.names_key() => error.redact("cannot find the requested change of a key"),
            error => error,
        })?;

        let (chosen, manifest) = (&point.chosen, &point.chosen.backup.manifest);
        let recorded = DrillPoint {
            backup: manifest.id,
            revision: chosen.revision(),
            time: match &chosen.replay {
                Some(replay) if chosen.replays_changes() => replay.received,
                _ => manifest.started,
            },
            from_history: chosen.replays_changes(),
            bytes: manifest.db.bytes,
            keys: (!chosen.replays_changes()).then_some(manifest.etcd.live_keys),
        };
        recorder.update(|report| report.point = Some(recorded));
        point.check_decryptable().map_err(HistoryError::from)?;
        let detail = format!("revision {}", chosen.revision());
        Ok((point, detail))
    }

    /// Picks a backup, and then a revision of the history between it and the next backup. Choosing
    /// among all revisions instead would favour busy periods, and hardly ever test a plain backup.
    /// Points of another minor version than the latest point would need another etcd.
    async fn pick_random_point(
        &self,
        scratch: &Scratch,
        recorder: &Recorder,
    ) -> Result<RestorePoint, HistoryError> {
        let listing = self.repository.backups(&self.cluster).await?;
        let catalog = self.repository.history(&self.cluster).await?;
        let usable = listing.backups.iter().filter(|backup| backup.unfit_reason().is_none());
        let mut choices: Vec<_> = usable.map(|backup| (backup, 0)).collect();
        let unusable = listing.backups.len() - choices.len() + listing.unreadable.len();
        if unusable > 0 {
            recorder.warn(format!("damaged or unverified backups that were left out: {unusable}"));
        }
        let version = match self.read_latest_version(scratch).await {
            Some(version) => Some(version),
            None => choices.iter().find_map(|(backup, _)| backup.manifest.etcd.version.clone()),
        };
        let wanted = version.as_deref().and_then(EtcdRelease::series_of);
        let fits = |backup: &ListedBackup| {
            let own = backup.manifest.etcd.version.as_deref().and_then(EtcdRelease::series_of);
            own.is_none() || own == wanted
        };
        let usable = choices.len();
        choices.retain(|(backup, _)| fits(backup));
        if let (skipped @ 1.., Some((major, minor))) = (usable - choices.len(), wanted) {
            recorder.note(format!(
                "backups skipped because they are not of etcd {major}.{minor}: {skipped}"
            ));
        }
        for stretch in catalog.stretches(&listing) {
            for (index, base) in stretch.bases.iter().copied().enumerate() {
                let next = stretch.bases.get(index + 1).copied();
                let end = next.map_or(stretch.revisions.last, |next| next.manifest.etcd.revision);
                let revisions = end.writes_since(base.manifest.etcd.revision);
                if revisions > 0 && fits(base) && next.is_none_or(fits) {
                    choices.push((base, revisions));
                }
            }
        }
        // With nothing to choose from, the latest point is drilled if there is one.
        let index = crate::random().checked_rem(choices.len() as u64);
        Ok(match index.and_then(|index| choices.get(usize::try_from(index).ok()?)) {
            None => RestorePoint::Latest,
            Some((backup, 0)) => RestorePoint::Backup(backup.id().to_string()),
            Some((base, revisions)) => {
                let offset = 1 + crate::random() % revisions;
                RestorePoint::Fixed(base.id(), base.manifest.etcd.revision.saturating_add(offset))
            }
        })
    }

    /// The etcd version at the latest point. History may show an upgrade since the latest backup.
    async fn read_latest_version(&self, scratch: &Scratch) -> Option<String> {
        let options = ReadOptions {
            spool_dir: scratch.path().to_owned(),
            notices: Notices::new(|_| {}),
            keyring: None,
            lines: LineChoice::Current,
            on_loss: advice::OnLoss::Accept,
            live: None,
            elsewhere: source::Elsewhere::default(),
        };
        let (repository, cluster) = (self.repository.clone(), self.cluster.clone());
        let at = RestorePoint::Latest;
        let point =
            RepositoryPoint::choose(repository, cluster, &at, (self.identities)(), &options);
        let point = point.await.ok()?;
        let scanned = point.access.scan_point(&point.chosen, 0).await;
        scanned.map_or(point.etcd_version, |(_, version)| version)
    }
}

fn record_notices(recorder: Recorder, names_key: bool) -> Notices {
    Notices::new(move |notice| {
        let Some(mut text) = notice.to_line() else { return };
        if names_key {
            let restore = recorder.selection.render(&advice::Verb::Restore.with(["--dry-run"]));
            text =
                format!("a message was omitted because it may name a key; `{restore}` prints it");
        }
        match notice.severity() {
            Severity::Loss => recorder.doubt(text),
            Severity::Warning => recorder.warn(text),
            Severity::Note => recorder.note(text),
        }
    })
}
