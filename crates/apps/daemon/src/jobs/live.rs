//! The real work: crates `backup` and `repository`, as the settings say.

mod defragment;
mod drill;
mod history;
mod watched;

use super::{
    BackupOrder, BackupProgress, CaptureListener, DaemonJobs, Defragmentation, StoreSurvey,
    place::ConfiguredRepository, watching::EventRecorder,
};
use advice::{Explain, advise};
use backup::{BackupError, TargetResult};
use etcd_live::{Connector, Endpoint, TlsRenewal, one_line};
use futures::{FutureExt, future::BoxFuture};
use hosts::discover::LastSeen;
use jiff::Timestamp;
use jobs::{
    Failure, FailureReason, apart, configured_source, configured_volume,
    known::{KnownRepositories, state_folder},
    lease_terms,
    verify::{SelectError, VerifyReport, VerifyRequest, VerifyScope},
};
use repository::{
    ClusterName, Repository,
    drills::DrillReport,
    lease::{self, Clock, Holder},
    prune::{PruneError, PruneOptions, PrunePlan, PruneReport, UnattendedPruner},
    reports::WriterReport,
};
use settings::{AccessError, ClusterSettings, Settings};
use status::{Evidence, Expectations, RunningCluster};
use std::{collections::BTreeMap, path::PathBuf, sync::Arc};
use tokio::{
    sync::{Semaphore, watch},
    task::spawn_blocking,
};

/// The work, as the settings say.
pub struct LiveJobs {
    clusters: BTreeMap<ClusterName, ClusterSettings>,
    places: BTreeMap<String, Arc<ConfiguredRepository>>,
    spool: PathBuf,
    backup_options: BTreeMap<ClusterName, backup::Options>,
    clock: Arc<dyn Clock>,
    pruner: UnattendedPruner,
    interrupt: watch::Sender<bool>,
    certificates: TlsRenewal,
}

/// A host with newer recipients keeps the backups for as long as it leaves no slot empty.
fn find_yields_since(cluster: &ClusterSettings, now: Timestamp) -> Option<Timestamp> {
    cluster.schedule.schedule().ok()?.previous_slot(now)
}

fn connect(
    cluster: &ClusterSettings,
    certificates: &TlsRenewal,
) -> Result<(Connector, Vec<Endpoint>), Failure> {
    let (options, endpoints) = settings::connect_options(cluster).map_err(|error| {
        Failure::of_setting(&error, advise!("correct the cluster's connection settings"))
    })?;
    let connector = Connector::renewing(options, certificates)
        .map_err(|error| Failure::of_setting(&error, error.advice()))?;
    Ok((connector, endpoints))
}

/// Records where a local container has its data, so that doctor finds it after the container has moved.
async fn remember_data_dir(cluster: &ClusterSettings) {
    let endpoint = cluster.endpoints.first().filter(|_| cluster.local_data_dir().is_some());
    let Some((endpoint, state_dir)) = endpoint.cloned().zip(state_folder()) else { return };
    let name = cluster.name.clone();
    let add = move || LastSeen::add_data_dir(&state_dir, name.as_str(), &endpoint);
    if let Ok(Err(error)) = spawn_blocking(add).await {
        tracing::warn!(cluster = %cluster.name, %error, "cannot record etcd's data directory");
    }
}

impl LiveJobs {
    /// Reads the keys and credentials that the settings name. Reaches nothing yet.
    ///
    /// A reload keeps the `previous` jobs' last usable certificates and their summaries of history.
    pub fn new(
        settings: &Settings,
        clock: Arc<dyn Clock>,
        previous: Option<&Self>,
    ) -> Result<Self, AccessError> {
        let certificates = match previous {
            Some(previous) => previous.certificates.clone(),
            None => TlsRenewal::new(|text| tracing::warn!("etcd TLS: {text}")),
        };
        let (known, holder) = (Arc::new(KnownRepositories::load()), Holder::this_process());
        let mut places = BTreeMap::new();
        for repository in &settings.repositories {
            let previous = previous.and_then(|it| it.places.get(&repository.name));
            let place = ConfiguredRepository::new(settings, repository, known.clone(), previous)?;
            places.insert(repository.name.clone(), Arc::new(place));
        }
        let mut backup_options = BTreeMap::new();
        for cluster in &settings.clusters {
            let mut options = settings::backup_options(settings, cluster);
            options.holder = holder.clone();
            backup_options.insert(cluster.name.clone(), options);
            // Loads the certificates while they are usable. If not, the first backup reports it.
            let _ = connect(cluster, &certificates);
        }
        Ok(Self {
            clusters: settings.clusters.iter().map(|c| (c.name.clone(), c.clone())).collect(),
            backup_options,
            places,
            spool: settings::spool_folder(Some(settings)),
            clock,
            pruner: UnattendedPruner::default(),
            interrupt: watch::channel(false).0,
            certificates,
        })
    }

    async fn is_cluster_up(&self, cluster: &ClusterName) -> bool {
        let connected =
            self.cluster(cluster).and_then(|cluster| connect(cluster, &self.certificates));
        let Ok((connector, endpoints)) = connected else { return false };
        etcd_live::choose(&connector, &endpoints).await.is_ok()
    }

    fn cluster(&self, cluster: &ClusterName) -> Result<&ClusterSettings, Failure> {
        self.clusters.get(cluster).ok_or_else(|| unknown_name(cluster.as_str()))
    }

    fn place(&self, repository: &str) -> Result<&Arc<ConfiguredRepository>, Failure> {
        self.places.get(repository).ok_or_else(|| unknown_name(repository))
    }

    async fn open(&self, name: &str) -> Result<Option<Repository>, Failure> {
        self.place(name)?.open().await
    }

    async fn survey(&self, cluster: &ClusterName, name: &str) -> Result<StoreSurvey, Failure> {
        let place = self.place(name)?;
        let is_watched = self.cluster(cluster)?.is_watched();
        // The probe writes, and an admin host may have read-only credentials.
        let create_only =
            if is_watched { place.store.is_create_only() } else { place.is_create_only().await? };
        // The first backup will make it one.
        let Some(repository) = self.open(name).await? else {
            return Ok(StoreSurvey { create_only, ..StoreSurvey::default() });
        };
        let claim = lease::read_current_claim(&place.store, cluster)
            .await
            .map_err(|e| Failure::from(&e))?;
        let reader = place.readers.get(cluster).ok_or_else(|| unknown_name(cluster.as_str()))?;
        let (settings, now) = (self.cluster(cluster)?.clone(), self.clock.now());
        let facts = reader.read(&repository, cluster, now).await.map_err(|e| Failure::from(&e))?;
        if facts.listing.requires_tags {
            place.remember_tags(cluster);
        }
        let drills = drill::read_results(&facts.drills, &repository, cluster).await;
        let oldest_backup =
            facts.listing.backups.iter().map(|backup| backup.manifest.started).min();
        let last_scheduled = claim.and_then(|claim| claim.last_scheduled);
        let survey = StoreSurvey {
            last_scheduled,
            oldest_backup,
            drills,
            create_only,
            ..StoreSurvey::default()
        };
        if is_watched {
            let keys = place.identities.recipients().keys();
            let expected = Expectations::watched(&settings, &facts.reports, keys);
            let evidence = Evidence::new(&facts, &expected, now);
            return Ok(StoreSurvey { evidence, expected: Some(expected), ..survey });
        }
        let place = place.clone();
        let evidence = spawn_blocking(move || {
            let expected = Expectations::of_daemon(&settings, &place.section);
            Evidence::on_this_host(
                &facts,
                &settings,
                (&place.section, &place.store),
                &expected,
                now,
            )
        });
        let mut evidence = evidence.await.map_err(|_| Failure::of_panic())?;
        match connect(self.cluster(cluster)?, &self.certificates) {
            Ok((connector, endpoints)) => evidence.compare(&connector, &endpoints).await,
            Err(failure) => evidence.running = Some(RunningCluster::unreachable(failure.error)),
        }
        self.place(name)?.superseded().insert(cluster.clone(), evidence.superseded_by);
        Ok(StoreSurvey { evidence, ..survey })
    }

    async fn digest_files(&self, cluster: &ClusterName) -> Option<u64> {
        let cluster = self.clusters.get(cluster)?.clone();
        let places = cluster.repositories.iter().filter_map(|name| self.places.get(name));
        let keys: Vec<_> = places.flat_map(|place| place.section.identities.clone()).collect();
        if !cluster.discovers_files() && keys.is_empty() {
            return None;
        }
        spawn_blocking(move || status::digest_host_files(&cluster, &keys)).await.ok()
    }

    async fn backup(
        &self,
        order: BackupOrder<'_>,
        progress: Arc<BackupProgress>,
    ) -> Result<(), Failure> {
        let cluster = self.cluster(order.cluster)?;
        let places = order.repositories.iter().map(|name| self.place(name).cloned());
        let places = places.collect::<Result<Vec<_>, _>>()?;
        let (connector, endpoints) = connect(cluster, &self.certificates)?;
        remember_data_dir(cluster).await;
        let job = backup::Job {
            cluster: cluster.name.clone(),
            source: configured_source(cluster, connector, endpoints),
            targets: places.iter().map(|place| place.to_target(&place.name)).collect(),
            options: backup::Options {
                scheduled_for: order.scheduled_for,
                yields_since: find_yields_since(cluster, self.clock.now()),
                known_repositories: places.iter().filter_map(|it| it.name_and_known_id()).collect(),
                terms: lease_terms(cluster.history.is_some()),
                ..self.backup_options[&cluster.name].clone()
            },
        };
        let recorder = EventRecorder::new(cluster.name.clone(), places, progress.clone());
        let watcher = progress.pulse.watch_events(recorder.clone().watcher());
        let (prunes, watcher) = audit::RoomPrunes::watch(&job, watcher);
        let done = move |index, result: &TargetResult| recorder.handle_end(index, result);
        let mut all = self.interrupt.subscribe();
        let interrupted = async move {
            let _ = all.wait_for(|interrupted| *interrupted).await;
        };
        let work =
            async move |interrupted| backup::run_and_tell(&job, &watcher, interrupted, done).await;
        let result = apart(interrupted, work).await;
        audit::log_unstored(prunes.record().await);
        result.map_err(|error| Failure::from(&error))?;
        // Who was not told of was still waited for when the daemon was stopped.
        if progress.list_awaited().is_empty() {
            Ok(())
        } else {
            Err(Failure::from(&BackupError::Interrupted))
        }
    }

    async fn verify(
        &self,
        cluster: &ClusterName,
        name: &str,
        scope: VerifyScope,
    ) -> Result<VerifyReport, Failure> {
        let place = self.place(name)?;
        // The first backup will make it one; until then nothing is there to be wrong.
        let Some(repository) = self.open(name).await? else { return Ok(VerifyReport::default()) };
        let request = VerifyRequest {
            allow_checksums_only: place.section.identities.is_empty(),
            ..VerifyRequest::new(&repository, cluster, &self.spool, scope)
        };
        let report = request.run(&place.identities).await.map_err(|error| Failure::from(&error))?;
        log_findings(cluster, name, &report);
        match (report.failure(), &request.scope) {
            (Some(failure), _) if !report.has_damage() => Err(failure),
            (_, VerifyScope::Backup(id)) if report.gone.contains(id) => {
                Err(Failure::from(&SelectError::Missing(*id)))
            }
            _ => Ok(report),
        }
    }

    async fn prune(&self, cluster: &ClusterName, name: &str) -> Result<PruneReport, Failure> {
        let place = self.place(name)?;
        let policy = self.cluster(cluster)?.retention.as_ref().unwrap_or(&place.retention);
        let opened = place.open_repository().await;
        let repository = opened.map_err(|error| Failure::from(&error))?;
        if let Some(locked) =
            self.pruner.find_recent(&repository, cluster, policy, self.clock.now())
        {
            return Ok(PruneReport { presumed_locked: locked, ..PruneReport::default() });
        }
        let failed = |error: PruneError| Failure::from(&error);
        let mut options = PruneOptions::default();
        if self.cluster(cluster)?.is_watched() {
            options.witnessed =
                watched::witness(&repository, name, cluster, self.clock.now()).await?;
        } else {
            options.recipients = vec![place.encoding.recipients.keys()];
        }
        let plan = PrunePlan::new(&repository, cluster, policy, self.clock.now(), options).await;
        let plan = plan.map_err(failed)?;
        let pending = audit::PendingPrune::new(&repository, &plan, Some("daemon".to_owned()));
        let done = self.pruner.execute(plan, &repository).await;
        audit::log_unstored(pending.record(&done).await);
        let done = done.map_err(failed)?;
        if let Some(error) = done.failed.first() {
            return Err(Failure::from(error));
        }
        Ok(done)
    }
}

impl DaemonJobs for LiveJobs {
    fn survey<'a>(
        &'a self,
        cluster: &'a ClusterName,
        repository: &'a str,
    ) -> BoxFuture<'a, Result<StoreSurvey, Failure>> {
        self.survey(cluster, repository).boxed()
    }

    fn backup<'a>(
        &'a self,
        order: BackupOrder<'a>,
        progress: Arc<BackupProgress>,
    ) -> BoxFuture<'a, Result<(), Failure>> {
        self.backup(order, progress).boxed()
    }

    fn digest_files<'a>(&'a self, cluster: &'a ClusterName) -> BoxFuture<'a, Option<u64>> {
        self.digest_files(cluster).boxed()
    }

    fn release_volume<'a>(
        &'a self,
        cluster: &'a ClusterName,
    ) -> BoxFuture<'a, Option<Result<(), String>>> {
        let volume = self.clusters.get(cluster).and_then(configured_volume);
        async move { Some(volume?.release_leftover().await) }.boxed()
    }

    fn defragment<'a>(
        &'a self,
        cluster: &'a ClusterName,
        overdue: u32,
    ) -> BoxFuture<'a, Result<Defragmentation, Failure>> {
        self.defragment(cluster, overdue).boxed()
    }

    fn verify<'a>(
        &'a self,
        cluster: &'a ClusterName,
        repository: &'a str,
        scope: VerifyScope,
    ) -> BoxFuture<'a, Result<VerifyReport, Failure>> {
        self.verify(cluster, repository, scope).boxed()
    }

    fn drill<'a>(
        &'a self,
        cluster: &'a ClusterName,
        repository: &'a str,
        stop: BoxFuture<'static, ()>,
    ) -> BoxFuture<'a, Result<DrillReport, Failure>> {
        self.drill(cluster, repository, stop).boxed()
    }

    fn has_passed_drill<'a>(
        &'a self,
        cluster: &'a ClusterName,
        repository: &'a str,
        since: Timestamp,
    ) -> BoxFuture<'a, bool> {
        self.find_passed_drill(cluster, repository, since).map(|found| found.is_some()).boxed()
    }

    fn has_backup_since<'a>(
        &'a self,
        cluster: &'a ClusterName,
        repository: &'a str,
        since: Timestamp,
    ) -> BoxFuture<'a, Option<bool>> {
        Box::pin(async move {
            let (connector, endpoints) =
                connect(self.clusters.get(cluster)?, &self.certificates).ok()?;
            let repository = self.open(repository).await.ok()??;
            backup::has_backup_since(&connector, &endpoints, &repository, cluster, since).await
        })
    }

    fn probe<'a>(&'a self, cluster: &'a ClusterName) -> BoxFuture<'a, Option<RunningCluster>> {
        Box::pin(async move {
            Some(match connect(self.clusters.get(cluster)?, &self.certificates) {
                Ok((connector, endpoints)) => RunningCluster::probe(&connector, &endpoints).await,
                Err(failure) => RunningCluster::unreachable(failure.error),
            })
        })
    }

    fn store_report<'a>(
        &'a self,
        cluster: &'a ClusterName,
        repository: &'a str,
        report: &'a WriterReport,
    ) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(async move {
            let Some(repository) = self.open(repository).await? else { return Ok(()) };
            repository.store_report(cluster, report).await.map_err(|error| Failure::from(&error))
        })
    }

    fn is_cluster_up<'a>(&'a self, cluster: &'a ClusterName) -> BoxFuture<'a, bool> {
        self.is_cluster_up(cluster).boxed()
    }

    fn prune<'a>(
        &'a self,
        cluster: &'a ClusterName,
        repository: &'a str,
    ) -> BoxFuture<'a, Result<PruneReport, Failure>> {
        self.prune(cluster, repository).boxed()
    }

    fn merge_history<'a>(
        &'a self,
        cluster: &'a ClusterName,
        repository: &'a str,
    ) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(async move {
            let Some(repository) = self.open(repository).await? else { return Ok(()) };
            let merged = watched::merge_history(&repository, cluster, self.clock.now()).await;
            merged.map_err(|error| Failure::from(&error))
        })
    }

    fn capture<'a>(
        self: Arc<Self>,
        cluster: &'a ClusterName,
        repository: &'a str,
        listener: CaptureListener,
        is_backup_pending: watch::Sender<bool>,
        backup_slots: Arc<Semaphore>,
        stop: BoxFuture<'a, ()>,
    ) -> BoxFuture<'a, ()> {
        self.capture_history(cluster, repository, listener, is_backup_pending, backup_slots, stop)
            .boxed()
    }

    fn interrupt(&self) {
        self.interrupt.send_replace(true);
    }
}

fn log_findings(cluster: &ClusterName, repository: &str, report: &VerifyReport) {
    for (backup, findings) in &report.damaged {
        tracing::error!(%cluster, %backup, ?findings, "backup is damaged");
    }
    for warning in &report.history.warnings {
        tracing::warn!(%cluster, repository, "{warning}");
    }
    for (timeline, revisions, outcome) in &report.history.results {
        // The runner reports damage, also to the hooks.
        if !matches!(outcome, ::history::ProofOutcome::Damaged(_)) {
            tracing::info!(%cluster, repository, "history is {outcome} in {revisions} of timeline {}", timeline.number);
        }
    }
    for error in &report.unrecorded {
        tracing::warn!(%cluster, repository, error = one_line(error), "cannot record a verification result");
    }
}

fn unknown_name(name: &str) -> Failure {
    Failure {
        reason: FailureReason::Settings,
        error: format!("{name:?} not found in the settings"),
        advice: advise!("check the settings"),
        retryable: false,
    }
}
