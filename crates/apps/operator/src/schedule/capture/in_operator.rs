//! A capture that runs in the operator's own process.

use crate::{
    api::EtcdBackupSchedule,
    backup::live::BackupTask,
    cluster::{self, MemberChoice},
    context::OperatorContext,
    failure::{ConditionReason, Failure},
    fleet::access::{find_limits, find_secret_namespace},
    help::in_objects,
    schedule::{owners::name_schedule, retention},
    secrets::{self, SecretContent},
    store::{KnownRepository, known::FORGET_ANNOTATION},
};
use advice::Advice;
use backup::Source;
use history::capture::{CaptureJob, CaptureOptions};
use jobs::capture::{CaptureOwner, CaptureSummary, adopt_repository, keep_capturing};
use kube::{Resource, ResourceExt};
use repository::{ClusterName, Repository};
use std::{
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
};
use tokio::{
    sync::{oneshot, watch},
    task::JoinHandle,
};

/// A running capture. Dropping it stops the capture without waiting.
pub(super) struct RunningCapture {
    wanted: Option<oneshot::Sender<()>>,
    task: JoinHandle<()>,
}

impl RunningCapture {
    /// Returns when the capture has stored what it had.
    pub(super) async fn stop(&mut self) {
        self.wanted = None;
        let _ = (&mut self.task).await;
    }
}

/// The capture of one schedule, as it was when the capture began.
#[derive(Clone)]
pub(super) struct ScheduleCapture {
    pub(super) context: Arc<OperatorContext>,
    pub(super) schedule: Arc<EtcdBackupSchedule>,
    pub(super) options: CaptureOptions,
    /// The latest state, from the capture in this process or from the pod.
    pub(super) summary: watch::Sender<Option<CaptureSummary>>,
}

impl ScheduleCapture {
    pub(super) fn start(&self) -> RunningCapture {
        let (wanted, unwanted) = oneshot::channel();
        let stop = async { _ = unwanted.await };
        let task = tokio::spawn(keep_capturing(self.clone(), self.options.segment_age, stop));
        RunningCapture { wanted: Some(wanted), task }
    }

    pub(super) fn namespace(&self) -> String {
        self.schedule.namespace().unwrap_or_default()
    }

    async fn make_job(&self) -> Result<CaptureJob, Failure> {
        let (context, namespace, spec) =
            (&*self.context, self.namespace(), &self.schedule.spec.template.spec);
        let store = secrets::get_store(context, &namespace, &spec.store_name).await?;
        let cluster = retention::parse_cluster_name(&self.schedule)?;
        let task = BackupTask::resolve(context, cluster, spec, &store).await?;
        let mut job = prepare_capture(task, &self.options).await?;
        if KnownRepository::recorded_in(&store).is_none() {
            // The check records the new repository in the status of the BackupStore.
            context.store_rechecks.request_check(&namespace, &spec.store_name);
        }
        // Without private keys bases come from etcd. The BackupStore reports keys that cannot be
        // read.
        if let Ok(place) =
            secrets::resolve_store_with_keys(context, &namespace, &spec.store_name).await
        {
            job.identities = place.identities;
        }
        // Two tenants may use the same names and URL for different things, and must never upload
        // each other's segments.
        job.backup_options.spool_dir.push(format!("store-{}", store.uid().unwrap_or_default()));
        job.backup_options.owner = Some(name_schedule(&self.schedule.name_any()));
        job.backup_slots = Some(context.backups.permits.clone());
        Ok(job)
    }

    /// Hashes all that a job is made of besides the schedule: the store, the members and the
    /// Secrets.
    async fn hash_inputs(&self, digest: &mut DefaultHasher) -> Result<(), Failure> {
        let (context, namespace, spec) =
            (&*self.context, self.namespace(), &self.schedule.spec.template.spec);
        let store = secrets::get_cached_store(context, &namespace, &spec.store_name).await?;
        (store.uid(), store.meta().generation, store.annotations().get(FORGET_ANNOTATION))
            .hash(digest);
        // This fails once an administrator has closed the store.
        find_limits(context, &store).await?;
        let store_namespace = find_secret_namespace(context, &store).await?;
        let secrets = [
            (&store_namespace, store.spec.credentials.as_ref().map(|from| &from.secret_name)),
            (&store_namespace, store.spec.ca.as_ref().map(|from| &from.secret_name)),
            (&namespace, spec.cluster.tls.as_ref().map(|from| &from.secret_name)),
            (&namespace, spec.cluster.auth_secret_name.as_ref()),
        ];
        for (namespace, name) in
            secrets.into_iter().filter_map(|(namespace, name)| Some((namespace, name?)))
        {
            SecretContent::read(context, namespace, name).await?.hash(digest);
        }
        // A capture also runs without private keys.
        if let Some(from) = store.spec.encryption.as_ref().and_then(|it| it.identities.as_ref()) {
            match SecretContent::read(context, &store_namespace, &from.secret_name).await {
                Err(failure) if failure.reason == ConditionReason::Kubernetes => {
                    return Err(failure);
                }
                keys => keys.ok().hash(digest),
            }
        }
        cluster::member_urls(context, &namespace, &spec.cluster, MemberChoice::Ready)
            .await?
            .hash(digest);
        Ok(())
    }
}

/// The capture of a backup's cluster into its store, for the operator and for a pod.
pub(super) async fn prepare_capture(
    BackupTask { mut job, known }: BackupTask,
    options: &CaptureOptions,
) -> Result<CaptureJob, Failure> {
    let (Source::Live { connector, endpoints }, Some(target)) = (job.source, job.targets.pop())
    else {
        return Err(Failure::invalid("the capture request names no etcd", ""));
    };
    let mut job =
        CaptureJob::new(job.cluster, connector, endpoints, target, job.options, options.clone());
    let Some(known) = known else {
        adopt_repository(&mut job).await?;
        return Ok(job);
    };
    // The capture checks the repository itself, so it can resume from its spool while the store is down.
    Ok(CaptureJob { known_repository: Some(known.id), refuses_other_repository: true, ..job })
}

impl CaptureOwner for ScheduleCapture {
    async fn prepare_job(&self) -> Result<CaptureJob, String> {
        self.make_job().await.map_err(|failure| failure.text())
    }

    async fn digest_inputs(&self) -> Option<u64> {
        let mut digest = DefaultHasher::new();
        match self.hash_inputs(&mut digest).await {
            // A capture outlasts an API server that is down, and keeps uploading while etcd has no
            // members.
            Err(Failure {
                reason: ConditionReason::Kubernetes | ConditionReason::Cluster, ..
            }) => None,
            // An object that was deleted cuts the digest short, which ends the capture.
            _ => Some(digest.finish()),
        }
    }

    async fn open_repository(&self) -> Option<(Repository, ClusterName)> {
        retention::open_repository(&self.context, &self.schedule).await.ok()
    }

    fn explain_failure(&self, error: &str, advice: &Advice) -> String {
        Failure::settings(error, in_objects(advice)).with_names_of(&self.context.files).text()
    }

    fn report_event(&self, text: &str, is_warning: bool) {
        let (namespace, schedule) = (self.namespace(), self.schedule.name_any());
        if !is_warning {
            return tracing::info!(namespace, schedule, "history: {text}");
        }
        tracing::warn!(namespace, schedule, "history: {text}");
        let (Self { context, schedule, .. }, text) = (self.clone(), text.to_owned());
        tokio::spawn(async move { context.publish_warning(&*schedule, "History", &text).await });
    }

    fn show_summary(&self, summary: CaptureSummary) {
        self.summary.send_replace(Some(summary));
    }
}
