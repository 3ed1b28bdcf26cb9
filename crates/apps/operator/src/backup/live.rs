//! A backup made in the operator: streamed to the store through a bounded spool on disk.

use crate::{
    api::{
        BackupPhase, BackupStore, BackupVerification, EtcdBackup, EtcdBackupSpec, EtcdBackupStatus,
        HashMismatch,
    },
    attempt::ATTEMPT_TIMEOUT,
    cluster,
    conditions::whole_seconds,
    context::OperatorContext,
    failure::{ConditionReason, Failure},
    metrics::BackupLabels,
    schedule::{RetentionRules, name_owner},
    secrets,
    store::KnownRepository,
};
use backup::{BackupError, Event, HashKvPolicy, Job, Options, Source, TargetError, Watcher};
use futures::StreamExt;
use jobs::{apart, lease_terms};
use kube::{
    Api, Resource, ResourceExt,
    runtime::{WatchStreamExt, watcher::watch_object},
};
use repository::{ClusterName, Manifest};
use serde::{Deserialize, Serialize};
use std::{
    pin::pin,
    sync::{Arc, Mutex, PoisonError},
};
use tokio::time::{Instant, sleep_until};
use units::humanize_bytes;

/// A backup that is in the store.
pub(super) struct FinishedBackup {
    /// The backup's manifest.
    pub(super) manifest: Manifest,
    /// What else to report about it.
    pub(super) notes: BackupNotes,
}

impl From<Manifest> for FinishedBackup {
    fn from(manifest: Manifest) -> Self {
        Self { manifest, notes: BackupNotes::default() }
    }
}

/// What was noticed while a backup was made. A pod reports it in its termination message.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct BackupNotes {
    /// Set if the earlier backups under this name are of another cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) other_cluster: Option<OtherCluster>,
    /// Set if the store was full.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) made_room: Option<StoreCleanup>,
}

/// What was deleted from a full store to make room.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct StoreCleanup {
    /// How many backups were deleted.
    pub(super) removed: u64,
    /// Why nothing could be deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    why_not: Option<String>,
}

impl StoreCleanup {
    /// Says what was done, for an event.
    pub(super) fn describe(&self) -> String {
        match (&self.why_not, self.removed) {
            (Some(why), _) => format!("the store was full, and pruning failed: {why}"),
            (None, 0) => {
                "the store was full, and the retention policy keeps every backup in it".to_owned()
            }
            (None, removed) => {
                format!(
                    "the store was full, so {removed} backups outside the retention policy were deleted"
                )
            }
        }
    }
}

impl BackupNotes {
    /// Keeps what an event says if the object has to report it.
    fn record_event(&mut self, event: Event) {
        match event {
            Event::OtherCluster { first, found, .. } => {
                self.other_cluster = Some(OtherCluster { first, found });
            }
            Event::MadeRoom { removed, .. } => {
                self.made_room = Some(StoreCleanup { removed: removed as u64, why_not: None });
            }
            Event::NoRoomMade { why, .. } => {
                self.made_room = Some(StoreCleanup { removed: 0, why_not: Some(why) });
            }
            _ => {}
        }
    }

    /// Adds to a failure for lack of space what was deleted to make room.
    fn explain_failure(&self, failure: Failure) -> Failure {
        match &self.made_room {
            Some(room) if failure.reason == ConditionReason::StoreFull => {
                Failure { message: format!("{}; {}", failure.message, room.describe()), ..failure }
            }
            _ => failure,
        }
    }
}

/// Two clusters whose backups have the same name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct OtherCluster {
    /// The id of the cluster of the first backup.
    first: String,
    /// The id of the cluster that was backed up now.
    found: String,
}

impl OtherCluster {
    /// Explains what it may mean and what to do.
    pub(super) fn describe(&self, name: &str) -> String {
        let Self { first, found } = self;
        format!(
            "earlier backups of {name:?} came from a different cluster: the first from {first}, this one from {found}; unless it was restored from that cluster, two clusters share a name and `latest` and retention mix their backups, so change spec.cluster.name for one of them"
        )
    }
}

/// Everything that is needed to make one backup.
pub(crate) struct BackupTask {
    /// The backup, with one store as its target.
    pub(crate) job: Job,
    /// The repository that must be in the store.
    pub(crate) known: Option<KnownRepository>,
}

/// Makes the backup, and stops if its object is deleted, the operator ends or its time is up.
pub(super) async fn run_until_removed(
    context: &OperatorContext,
    backup: &EtcdBackup,
    task: BackupTask,
) -> Result<FinishedBackup, Failure> {
    let mut interrupt = context.interrupt.clone();
    let removed = wait_for_removal(context.api_beside(backup), backup.name_any(), backup.uid());
    // A bandwidth limit makes a backup slow on purpose.
    let has_deadline = task.job.targets[0].encoding.bandwidth.is_none();
    let deadline = Instant::now() + ATTEMPT_TIMEOUT.unsigned_abs();
    let interrupted = async move {
        tokio::select! {
            // If the sender is gone, the operator has ended.
            _ = interrupt.wait_for(|interrupted| *interrupted) => {}
            () = removed => {}
            () = sleep_until(deadline), if has_deadline => {}
        }
    };
    make_backup(task, interrupted).await.map_err(|failure| {
        if !has_deadline || Instant::now() < deadline {
            return failure;
        }
        let message = format!("the backup did not finish within {ATTEMPT_TIMEOUT:#}");
        Failure::new(ConditionReason::TimedOut, message, "check the speed of etcd and the store")
    })
}

/// Makes a backup in one store.
pub(super) async fn make_backup(
    task: BackupTask,
    interrupted: impl Future<Output = ()> + Send + 'static,
) -> Result<FinishedBackup, Failure> {
    let BackupTask { mut job, known } = task;
    let mut interrupted = Box::pin(interrupted);
    if let Some(known) = &known {
        let target = &job.targets[0];
        tokio::select! {
            opened = known.open(target.store.clone()) => drop(opened?),
            () = &mut interrupted => return Err(Failure::caused_by(&BackupError::Interrupted)),
        }
        // The repository may still disappear before the backup starts.
        job.options.known_repositories = [(target.name.clone(), known.id.clone())].into();
    }
    let notes = Arc::new(Mutex::new(BackupNotes::default()));
    let watcher = Watcher::new({
        let notes = notes.clone();
        move |event| notes.lock().unwrap_or_else(PoisonError::into_inner).record_event(event)
    });
    let (prunes, watcher) = audit::RoomPrunes::watch(&job, watcher);
    let work = async move |interrupted| backup::run(&job, &watcher, interrupted).await;
    let report = apart(interrupted, work).await;
    audit::log_unstored(prunes.record().await);
    let report = report.map_err(|error: BackupError| Failure::caused_by(&error))?;
    let result = report.results.into_iter().next().expect("a result for the one target");
    let notes = std::mem::take(&mut *notes.lock().unwrap_or_else(PoisonError::into_inner));
    match result.result {
        Ok(manifest) => Ok(FinishedBackup { manifest, notes }),
        Err(error) => Err(notes.explain_failure(match (&error, &known) {
            (TargetError::Repository(error), Some(known)) => known.explain_error(error),
            _ => Failure::of_target(&error),
        })),
    }
}

/// Waits until an object is deleted or being deleted. The controller does not report changes of an object that it is
/// working on, so this needs a watch of its own.
async fn wait_for_removal(api: Api<EtcdBackup>, name: String, uid: Option<String>) {
    let is_there =
        |found: &EtcdBackup| found.uid() == uid && found.meta().deletion_timestamp.is_none();
    let mut seen = pin!(watch_object(api, &name).default_backoff());
    while let Some(found) = seen.next().await {
        // An error of the API server says nothing about the object.
        if let Ok(found) = found
            && !found.as_ref().is_some_and(is_there)
        {
            return;
        }
    }
    std::future::pending::<()>().await;
}

/// Collects everything that is needed for a backup from Kubernetes and its Secrets. Connects to neither etcd nor the
/// store.
pub(super) async fn prepare_task(
    context: &OperatorContext,
    backup: &EtcdBackup,
) -> Result<BackupTask, Failure> {
    let namespace = backup.namespace().unwrap_or_default();
    let spec = backup.spec_in_force();
    let store = secrets::get_store(context, &namespace, &spec.store_name).await?;
    let mut task = BackupTask::resolve(context, super::cluster_name(backup)?, spec, &store).await?;
    let rules = RetentionRules::for_backup(context, backup).await?;
    let has_capture = context.captures.is_writing_to(&BackupLabels::of_spec(namespace, spec));
    let options = &mut task.job.options;
    options.make_room = RetentionRules::cleanup_policies(rules.as_ref(), &spec.store_name);
    options.make_room_owners = rules.and_then(|rules| rules.owners);
    options.owner = Some(name_owner(backup));
    options.terms = lease_terms(has_capture);
    options.tool = super::manifest_tool(backup);
    Ok(task)
}

impl BackupTask {
    /// Resolves what a backup and a capture in the operator both need.
    pub(crate) async fn resolve(
        context: &OperatorContext,
        cluster: ClusterName,
        spec: &EtcdBackupSpec,
        store: &BackupStore,
    ) -> Result<Self, Failure> {
        let namespace = store.namespace().unwrap_or_default();
        let resolved = secrets::resolve_store_object(context, store).await?;
        let reached = cluster::resolve_cluster(context, &namespace, &spec.cluster).await?;
        let job = Job {
            cluster,
            source: Source::Live { connector: reached.connector, endpoints: reached.endpoints },
            targets: vec![resolved.to_target(&spec.store_name)],
            options: Options {
                spool_dir: context.settings.spool.clone(),
                hash_kv: spec.hash_mismatch.into(),
                holder: context.holder.clone(),
                ..Options::default()
            },
        };
        Ok(Self { job, known: KnownRepository::recorded_in(store) })
    }
}

impl From<HashMismatch> for HashKvPolicy {
    fn from(mismatch: HashMismatch) -> Self {
        match mismatch {
            HashMismatch::Warn => Self::Warn,
            HashMismatch::Fail => Self::Fail,
        }
    }
}

/// Fills a status with what the manifest of a backup says. `url` is the store's.
pub fn fill_status(status: &mut EtcdBackupStatus, manifest: &Manifest, url: &str) {
    let object = &manifest.object;

    let hash_kv = &manifest.etcd.hash_kv;
    status.phase = Some(BackupPhase::Succeeded);
    status.retry_at = None;
    status.waiting_since = None;
    status.backup = Some(manifest.id.to_string());
    let root = url.trim_end_matches('/');
    let (cluster, id) = (&manifest.cluster, manifest.id);
    status.uri = Some(format!("{root}/{cluster}/snapshots/{id}/{}", object.name));
    status.revision = Some(manifest.etcd.revision);
    status.size = Some(humanize_bytes(manifest.db.bytes));
    status.size_bytes = Some(manifest.db.bytes);
    status.stored_bytes = Some(manifest.stored_bytes());
    status.sha256 = Some(manifest.db.sha256.clone());
    status.etcd_version = manifest.etcd.version.clone();
    status.verification = Some(BackupVerification {
        hash_kv: hash_kv.hash,
        agreed: hash_kv.agreed.clone(),
        differed: hash_kv.differed.clone(),
        unasked: hash_kv.unasked.clone(),
        check: hash_kv.check.map(|check| check.name().to_owned()),
    });
    status.started_at = Some(whole_seconds(manifest.started));
    status.finished_at = Some(whole_seconds(manifest.finished));
}
