//! The real work: crates `backup` and `repository`, as the settings say.

mod defragment;
mod drill;
mod history;

use super::{
    BackupOrder, BackupOutcome, BackupProgress, CaptureListener, DaemonJobs, Defragmentation,
    MadeBackup, StoreSurvey, TargetEnd, watching::EventRecorder,
};
use crate::known::KnownRepositories;
use advice::{Explain, advise};
use backup::{BackupError, TargetError, TargetResult};
use etcd_live::{Connector, Endpoint, TlsRenewal, one_line};
use futures::{FutureExt, future::BoxFuture};
use jiff::Timestamp;
use jobs::{
    Failure, FailureReason, apart, configured_volume, lease_terms,
    verify::{SelectError, VerifyReport, VerifyRequest, VerifyScope},
};
use repository::{
    ClusterName, Repository, RepositoryError,
    drills::DrillReport,
    lease::{self, Clock, Holder, LeaseError},
    prune::{PruneError, PruneOptions, PrunePlan, PruneReport, UnattendedPruner},
    retention::Policy,
};
use settings::{AccessError, ClusterSettings, RepositoryAccess, RepositorySettings, Settings};
use status::{Evidence, Expectations, FactsReader, LastBackup};
use std::{
    collections::BTreeMap,
    ops::Deref,
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};
use stores::WhileWaiting;
use tokio::sync::{Semaphore, watch};

/// The work, as the settings say.
pub struct LiveJobs {
    clusters: BTreeMap<ClusterName, ClusterSettings>,
    places: BTreeMap<String, Arc<OpenedRepository>>,
    spool: PathBuf,
    pub(super) known: Arc<KnownRepositories>,
    holder: Holder,
    clock: Arc<dyn Clock>,
    pruner: UnattendedPruner,
    interrupt: watch::Sender<bool>,
    certificates: TlsRenewal,
}

/// A repository, and whether its store was found to refuse a second creation.
pub(super) struct OpenedRepository {
    access: RepositoryAccess,
    /// Where it is, as the settings say.
    pub(super) address: String,
    /// Whether no identities are configured. Unusable ones must fail a verification instead.
    is_keyless: bool,
    overwrite_warning: std::sync::Once,
    readers: BTreeMap<ClusterName, FactsReader>,
}

impl Deref for OpenedRepository {
    type Target = RepositoryAccess;

    fn deref(&self) -> &RepositoryAccess {
        &self.access
    }
}

/// Whether the config file names no identities for the repository.
pub(crate) fn is_keyless(settings: &Settings, repository: &RepositorySettings) -> bool {
    repository.identities.is_empty() && !settings.has_unusable_identities(&repository.name)
}

/// Says in the log that a store is waited for.
fn waiting_for(repository: &str) -> WhileWaiting {
    let repository = repository.to_owned();
    WhileWaiting::tell(move |waiting| tracing::warn!(repository, "{waiting}"))
}

impl LiveJobs {
    /// Reads the keys and credentials that the settings name. Reaches nothing yet.
    ///
    /// `certificates` outlives the settings, so that a reload keeps the last usable certificates.
    pub fn new(
        settings: &Settings,
        clock: Arc<dyn Clock>,
        certificates: TlsRenewal,
    ) -> Result<Self, AccessError> {
        let mut places = BTreeMap::new();
        for repository in &settings.repositories {
            let access = RepositoryAccess::open(repository, waiting_for(&repository.name))?;
            let overwrite_warning = std::sync::Once::new();
            // One URL is another place at another endpoint.
            let endpoint = repository.options.get("endpoint").map_or("", String::as_str);
            let address = format!("{} {endpoint}", repository.url).trim_end().to_owned();
            let is_keyless = is_keyless(settings, repository);
            let own =
                settings.clusters.iter().filter(|it| it.repositories.contains(&repository.name));
            let readers = own.map(|it| (it.name.clone(), FactsReader::default())).collect();
            places.insert(
                repository.name.clone(),
                Arc::new(OpenedRepository {
                    access,
                    address,
                    is_keyless,
                    overwrite_warning,
                    readers,
                }),
            );
        }
        let jobs = Self {
            clusters: settings.clusters.iter().map(|c| (c.name.clone(), c.clone())).collect(),
            places,
            spool: settings::spool_folder(Some(settings)),
            known: Arc::new(KnownRepositories::load()),
            holder: Holder::this_process(),
            clock,
            pruner: UnattendedPruner::default(),
            interrupt: watch::channel(false).0,
            certificates,
        };
        // Loads the certificates while they are usable. The first backup reports it if they are
        // not.
        for cluster in &settings.clusters {
            let _ = jobs.connect(cluster);
        }
        Ok(jobs)
    }

    fn connect(&self, cluster: &ClusterSettings) -> Result<(Connector, Vec<Endpoint>), Failure> {
        let (options, endpoints) = settings::connect_options(cluster).map_err(|error| {
            Failure::of_setting(&error, advise!("correct the cluster's connection settings"))
        })?;
        let connector = Connector::renewing(options, &self.certificates)
            .map_err(|error| Failure::of_setting(&error, error.advice()))?;
        Ok((connector, endpoints))
    }

    async fn is_cluster_up(&self, cluster: &ClusterName) -> bool {
        let connected = self.cluster(cluster).and_then(|cluster| self.connect(cluster));
        let Ok((connector, endpoints)) = connected else { return false };
        etcd_live::choose(&connector, &endpoints).await.is_ok()
    }

    fn cluster(&self, cluster: &ClusterName) -> Result<&ClusterSettings, Failure> {
        self.clusters.get(cluster).ok_or_else(|| unknown_name(cluster.as_str()))
    }

    pub(super) fn place(&self, repository: &str) -> Result<&OpenedRepository, Failure> {
        self.places.get(repository).map(Arc::as_ref).ok_or_else(|| unknown_name(repository))
    }

    /// The repository; none if there is none yet. One that was there before and is gone is a failure.
    async fn open(&self, name: &str) -> Result<Option<Repository>, Failure> {
        let place = self.place(name)?;
        let error = match Repository::open(place.store.clone()).await {
            Ok(repository) => return Ok(Some(repository)),
            Err(error) => error,
        };
        match (error, self.known.id(name, &place.address)) {
            (RepositoryError::NotARepository { url, view }, Some(id)) => {
                Err(Failure::from(&RepositoryError::Gone { url, id, view }))
            }
            (RepositoryError::NotARepository { .. }, None) => Ok(None),
            (error, _) => Err(Failure::from(&error)),
        }
    }

    async fn survey(&self, cluster: &ClusterName, name: &str) -> Result<StoreSurvey, Failure> {
        let place = self.place(name)?;
        let create_only = place.is_create_only(name).await?;
        // The first backup will make it one.
        let Some(repository) = self.open(name).await? else {
            return Ok(StoreSurvey { create_only, ..StoreSurvey::default() });
        };
        let claim = lease::read_current_claim(&place.store, cluster)
            .await
            .map_err(|e| Failure::from(&e))?;
        let reader = place.readers.get(cluster).ok_or_else(|| unknown_name(cluster.as_str()))?;
        let (expected, now) =
            (Expectations::configured(self.cluster(cluster)?, name), self.clock.now());
        let facts = reader.read(&repository, cluster, now).await.map_err(|e| Failure::from(&e))?;
        Ok(StoreSurvey {
            last_scheduled: claim.and_then(|claim| claim.last_scheduled),
            evidence: Evidence::new(&facts, &expected, now),
            drills: drill::read_results(&facts.drills, &repository, cluster).await,
            create_only,
        })
    }

    async fn backup(
        &self,
        order: BackupOrder<'_>,
        progress: Arc<BackupProgress>,
    ) -> Result<(), Failure> {
        let begun = Instant::now();
        let job = self.job(order)?;
        let watching = EventRecorder::new(self, order, Arc::clone(&progress))?;
        let created = Arc::clone(&watching.created);
        let watcher = progress.pulse.watch_events(watching.watcher());
        let (names, heard) = (order.repositories.to_vec(), Arc::clone(&progress));
        let done = move |index: usize, result: &TargetResult| {
            let is_new = created.lock().is_ok_and(|created| created.contains(&index));
            if let Some(ended) = describe_end(result, begun.elapsed(), is_new) {
                heard.ended(&names[index], ended);
            }
        };
        let mut all = self.interrupt.subscribe();
        let interrupted = async move {
            let _ = all.wait_for(|interrupted| *interrupted).await;
        };
        let work =
            async move |interrupted| backup::run_and_tell(&job, &watcher, interrupted, done).await;
        apart(interrupted, work).await.map_err(|error| Failure::from(&error))?;
        // Who was not told of was still waited for when the daemon was stopped.
        if progress.list_awaited().is_empty() {
            Ok(())
        } else {
            Err(Failure::from(&BackupError::Interrupted))
        }
    }

    fn job(&self, order: BackupOrder<'_>) -> Result<backup::Job, Failure> {
        let cluster = self.cluster(order.cluster)?;
        let target = |name: &String| Ok(self.place(name)?.to_target(name));
        let (connector, endpoints) = self.connect(cluster)?;
        Ok(backup::Job {
            cluster: order.cluster.clone(),
            source: match configured_volume(cluster) {
                Some(volume) => backup::Source::Volume { connector, endpoints, volume },
                None => backup::Source::Live { connector, endpoints },
            },
            targets: order.repositories.iter().map(target).collect::<Result<_, Failure>>()?,
            options: backup::Options {
                scheduled_for: order.scheduled_for,
                known_repositories: self.known_of(order.repositories),
                make_room: self.retention_policies(cluster, order.repositories),
                holder: self.holder.clone(),
                terms: lease_terms(cluster.history.is_some()),
                clock: self.clock.clone(),
                ..settings::backup_options(cluster, self.spool.clone())
            },
        })
    }

    fn known_of(&self, repositories: &[String]) -> BTreeMap<String, String> {
        let known = |name: &String| {
            let address = &self.places.get(name)?.address;
            Some((name.clone(), self.known.id(name, address)?))
        };
        repositories.iter().filter_map(known).collect()
    }

    /// What may go if a store is full: nothing, where nothing is ever to be pruned.
    fn retention_policies(
        &self,
        cluster: &ClusterSettings,
        repositories: &[String],
    ) -> BTreeMap<String, Policy> {
        let policy = |name: &String| {
            let policy = cluster.retention.as_ref().or(Some(&self.places.get(name)?.retention))?;
            Some((name.clone(), policy.clone()))
        };
        repositories.iter().filter(|_| cluster.prune).filter_map(policy).collect()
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
            allow_checksums_only: place.is_keyless,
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
        let opened = Repository::open(place.store.clone()).await;
        let repository = opened.map_err(|error| Failure::from(&error))?;
        if let Some(locked) =
            self.pruner.find_recent(&repository, cluster, policy, self.clock.now())
        {
            return Ok(PruneReport { presumed_locked: locked, ..PruneReport::default() });
        }
        let failed = |error: PruneError| Failure::from(&error);
        let options = PruneOptions::default();
        let plan = PrunePlan::new(&repository, cluster, policy, self.clock.now(), options).await;
        let done = self.pruner.execute(plan.map_err(failed)?, &repository).await.map_err(failed)?;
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

    fn capture<'a>(
        self: Arc<Self>,
        cluster: &'a ClusterName,
        listener: CaptureListener,
        is_backup_pending: watch::Sender<bool>,
        backup_slots: Arc<Semaphore>,
        stop: BoxFuture<'a, ()>,
    ) -> BoxFuture<'a, ()> {
        self.capture_history(cluster, listener, is_backup_pending, backup_slots, stop).boxed()
    }

    fn interrupt(&self) {
        self.interrupt.send_replace(true);
    }
}

/// What is told of one repository; nothing if it is the whole run that has failed.
fn describe_end(result: &TargetResult, took: Duration, is_new: bool) -> Option<TargetEnd> {
    Some(match result {
        Ok(manifest) => Ok(BackupOutcome::Made(Box::new(MadeBackup {
            backup: LastBackup::new(manifest),
            took,
            differing_members: manifest.etcd.hash_kv.differed.clone(),
            in_new_repository: is_new,
        }))),
        Err(TargetError::Lease(LeaseError::Done { .. })) => Ok(BackupOutcome::AlreadyDone),
        Err(TargetError::NoSnapshot) => return None,
        Err(error) => Err(Failure::of_target(error)),
    })
}

impl OpenedRepository {
    fn to_target(&self, name: &str) -> backup::Target {
        let (store, encoding) = (self.store.clone(), self.encoding.clone());
        backup::Target { name: name.to_owned(), store, encoding, may_expose: self.may_expose }
    }

    async fn is_create_only(&self, name: &str) -> Result<bool, Failure> {
        // A bucket is tried once. A folder finds it out when it is first written to, so the answer can change.
        let create_only = self.store.probe().await.map_err(|error| Failure::from(&error))?;
        if !create_only {
            self.overwrite_warning.call_once(|| {
                tracing::warn!(
                    repository = name,
                    "this store does not support conditional writes: do not let two daemons back up the same cluster to it"
                );
            });
        }
        Ok(create_only)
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
