//! Captures history, as the settings say.

use super::{LiveJobs, connect, find_yields_since};
use crate::jobs::{CaptureListener, CaptureUpdate, place::ConfiguredRepository};
use advice::Advice;
use backup::{TargetError, refuse_replaced_keys};
use etcd_live::TlsRenewal;
use history::capture::{CaptureJob, CaptureOptions};
use jobs::{
    Failure,
    capture::{CaptureOwner, CaptureSummary, adopt_repository, keep_capturing},
    join_hint,
};
use repository::{BackupId, ClusterName, Repository};
use settings::ClusterSettings;
use std::{
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::{Semaphore, watch},
    task::spawn_blocking,
    time::timeout,
};

impl LiveJobs {
    pub(super) async fn capture_history(
        self: Arc<Self>,
        cluster: &ClusterName,
        repository: &str,
        listener: CaptureListener,
        is_backup_pending: watch::Sender<bool>,
        backup_slots: Arc<Semaphore>,
        stop: impl Future<Output = ()>,
    ) {
        let Some(cluster) = self.clusters.get(cluster).cloned() else { return };
        let place = self.places.get(repository).cloned();
        let Some((history, place)) = cluster.history.clone().zip(place) else { return };
        let owner = ConfiguredCapture {
            backup_options: self.backup_options[&cluster.name].clone(),
            cluster,
            place: place.clone(),
            certificates: self.certificates.clone(),
            options: history.to_capture_options(),
            listener: listener.clone(),
            is_backup_pending,
            backup_slots,
        };
        // A capture outlives reloads, and must not retain the settings of all clusters.
        drop(self);
        keep_capturing(owner, history.segment_age.0, stop).await;
        listener(&place.name, CaptureUpdate::Ended);
    }
}

/// The capture of one cluster of the settings.
struct ConfiguredCapture {
    cluster: ClusterSettings,
    place: Arc<ConfiguredRepository>,
    certificates: TlsRenewal,
    backup_options: backup::Options,
    options: CaptureOptions,
    listener: CaptureListener,
    is_backup_pending: watch::Sender<bool>,
    backup_slots: Arc<Semaphore>,
}

impl ConfiguredCapture {
    fn find_superseding(&self) -> Option<BackupId> {
        self.place.superseded().get(&self.cluster.name).copied().flatten()
    }

    /// Fails while another host has newer recipients. The first survey may not have ended yet, so
    /// this also asks the store, but an outage must not keep the capture from spooling.
    async fn check_recipients(&self) -> Result<(), TargetError> {
        const PATIENCE: Duration = Duration::from_secs(2);
        if let Some(backup) = self.find_superseding() {
            return Err(TargetError::KeysReplaced { backup });
        }
        let mut options = self.backup_options.clone();
        options.yields_since = find_yields_since(&self.cluster, options.clock.now());
        let target = self.place.to_target(&self.place.name);
        let check = refuse_replaced_keys(&self.cluster.name, &target, &options);
        timeout(PATIENCE, check).await.unwrap_or(Ok(()))
    }

    async fn make_job(&self) -> Result<CaptureJob, Failure> {
        let Self { cluster, place, .. } = self;
        self.check_recipients().await.map_err(|error| Failure::from(&error))?;
        let (connector, endpoints) = connect(cluster, &self.certificates)?;
        let (name, target) = (cluster.name.clone(), place.to_target(&place.name));
        let (backup_options, options) = (self.backup_options.clone(), self.options.clone());
        let mut job = CaptureJob {
            known_repository: place.name_and_known_id().map(|(_, id)| id),
            identities: place.identities.clone(),
            may_prune: true,
            is_backup_pending: self.is_backup_pending.clone(),
            backup_slots: Some(self.backup_slots.clone()),
            ..CaptureJob::new(name, connector, endpoints, target, backup_options, options)
        };
        if job.known_repository.is_none() {
            let opened = adopt_repository(&mut job).await?;
            place.remember(&cluster.name, opened.id(), opened.is_new());
            if opened.is_new() {
                (self.listener)(&place.name, CaptureUpdate::NewRepository);
            }
        }
        Ok(job)
    }
}

impl CaptureOwner for ConfiguredCapture {
    async fn prepare_job(&self) -> Result<CaptureJob, String> {
        self.make_job().await.map_err(|failure| failure.with_hint())
    }

    /// Certificates are not among the inputs: the connector reads them for each connection.
    async fn digest_inputs(&self) -> Option<u64> {
        // A file on a hung mount keeps its thread, and journal writes need the same pool.
        static READS: Semaphore = Semaphore::const_new(4);
        let mut digest = DefaultHasher::new();
        self.find_superseding().is_some().hash(&mut digest);
        let Some(file) = self.cluster.password_file.clone() else { return Some(digest.finish()) };
        let turn = timeout(Duration::from_secs(5), READS.acquire()).await.ok()?;
        let read = spawn_blocking(move || {
            let _turn = turn;
            std::fs::read(file)
        });
        read.await.ok()?.ok()?.hash(&mut digest);
        Some(digest.finish())
    }

    async fn open_repository(&self) -> Option<(Repository, ClusterName)> {
        Some((self.place.open().await.ok()??, self.cluster.name.clone()))
    }

    fn explain_failure(&self, error: &str, advice: &Advice) -> String {
        join_hint(error, advice)
    }

    fn report_event(&self, text: &str, is_warning: bool) {
        let (cluster, repository) = (&self.cluster.name, &self.place.name);
        match is_warning {
            true => tracing::warn!(%cluster, repository, "history: {text}"),
            false => tracing::info!(%cluster, repository, "history: {text}"),
        }
    }

    fn show_summary(&self, summary: CaptureSummary) {
        (self.listener)(&self.place.name, CaptureUpdate::State(Box::new(summary)));
    }
}
