//! Captures and verifies history, as the settings say.

use super::LiveJobs;
use crate::jobs::{CaptureListener, CaptureUpdate, watching::remember_repository};
use advice::Advice;
use etcd_live::{LiveError, choose};
use history::capture::{CaptureJob, CaptureOptions};
use jobs::{
    Failure,
    capture::{CaptureOwner, CaptureSummary, keep_capturing},
    join_hint,
};
use repository::{ClusterName, Repository};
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
        listener: CaptureListener,
        is_backup_pending: watch::Sender<bool>,
        backup_slots: Arc<Semaphore>,
        stop: impl Future<Output = ()>,
    ) {
        let Some(cluster) = self.clusters.get(cluster).cloned() else { return };
        let Some((history, repository)) =
            cluster.history.as_ref().zip(cluster.history_repository())
        else {
            return;
        };
        let owner = ConfiguredCapture {
            jobs: self.narrow_to(repository),
            cluster: cluster.clone(),
            repository: repository.to_owned(),
            options: history.to_capture_options(),
            listener: listener.clone(),
            is_backup_pending,
            backup_slots,
        };
        drop(self);
        keep_capturing(owner, history.segment_age.0, stop).await;
        listener(repository, CaptureUpdate::Ended);
    }

    /// Keeps only what a capture needs. It outlives reloads, and would otherwise retain the
    /// settings of all clusters once for each reload that adds one.
    fn narrow_to(&self, repository: &str) -> Self {
        let place = self.places.get(repository).map(|it| (repository.to_owned(), it.clone()));
        Self {
            clusters: Default::default(),
            pruner: Default::default(),
            places: place.into_iter().collect(),
            spool: self.spool.clone(),
            known: self.known.clone(),
            holder: self.holder.clone(),
            clock: self.clock.clone(),
            interrupt: self.interrupt.clone(),
            certificates: self.certificates.clone(),
        }
    }
}

/// The capture of one cluster of the settings.
struct ConfiguredCapture {
    jobs: LiveJobs,
    cluster: ClusterSettings,
    repository: String,
    options: CaptureOptions,
    listener: CaptureListener,
    is_backup_pending: watch::Sender<bool>,
    backup_slots: Arc<Semaphore>,
}

impl ConfiguredCapture {
    async fn make_job(&self) -> Result<CaptureJob, Failure> {
        let Self { jobs, cluster, repository: name, .. } = self;
        let (place, names) = (jobs.place(name)?, std::slice::from_ref(name));
        let (connector, endpoints) = jobs.connect(cluster)?;
        // The capture may be the first to write there, so the repository is made, remembered and told of here.
        if jobs.known.id(name, &place.address).is_none() {
            // kine can never be backed up, so it gets no repository. Other errors are retried.
            if let Err(error @ LiveError::Kine { .. }) = choose(&connector, &endpoints).await {
                return Err(Failure::from(&error));
            }
            let opened = Repository::open_or_create_unless_known(
                place.store.clone(),
                jobs.clock.now(),
                None,
            );
            let opened = opened.await.map_err(|error| Failure::from(&error))?;
            remember_repository(
                &jobs.known,
                &cluster.name,
                (name, &place.address),
                opened.id(),
                opened.is_new(),
            );
            if opened.is_new() {
                (self.listener)(name, CaptureUpdate::NewRepository);
            }
        }
        Ok(CaptureJob {
            cluster: cluster.name.clone(),
            connector,
            endpoints,
            target: place.to_target(name),
            identities: place.identities.clone(),
            backup_options: backup::Options {
                known_repositories: jobs.known_of(names),
                make_room: jobs.retention_policies(cluster, names),
                holder: jobs.holder.clone(),
                ..settings::backup_options(cluster, jobs.spool.clone())
            },
            options: self.options.clone(),
            is_backup_pending: self.is_backup_pending.clone(),
            backup_slots: Some(self.backup_slots.clone()),
        })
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
        let file = self.cluster.password_file.clone()?;
        let turn = timeout(Duration::from_secs(5), READS.acquire()).await.ok()?;
        let read = spawn_blocking(move || {
            let _turn = turn;
            std::fs::read(file)
        });
        let mut digest = DefaultHasher::new();
        read.await.ok()?.ok()?.hash(&mut digest);
        Some(digest.finish())
    }

    async fn open_repository(&self) -> Option<(Repository, ClusterName)> {
        Some((self.jobs.open(&self.repository).await.ok()??, self.cluster.name.clone()))
    }

    fn explain_failure(&self, error: &str, advice: &Advice) -> String {
        join_hint(error, advice)
    }

    fn report_event(&self, text: &str, is_warning: bool) {
        let (cluster, repository) = (&self.cluster.name, &self.repository);
        match is_warning {
            true => tracing::warn!(%cluster, repository, "history: {text}"),
            false => tracing::info!(%cluster, repository, "history: {text}"),
        }
    }

    fn show_summary(&self, summary: CaptureSummary) {
        (self.listener)(&self.repository, CaptureUpdate::State(Box::new(summary)));
    }
}
