//! Runs a capture of history for each schedule that asks for one.

use super::{parse_times, retention};
use crate::{
    api::{EtcdBackupSchedule, HistorySpec},
    cluster,
    context::OperatorContext,
    failure::{ConditionReason, Failure},
    help::in_objects,
    metrics::{BackupLabels, ObjectLabels},
    secrets::{self, SecretContent},
    store::{KnownRepository, known::FORGET_ANNOTATION},
};
use advice::Advice;
use codec::Identities;
use daemon::capture::{CaptureOwner, CaptureSummary, keep_capturing};
use futures::future::join_all;
use history::capture::{CaptureJob, CaptureOptions};
use jiff::Timestamp;
use kube::{
    Resource, ResourceExt,
    runtime::reflector::{ObjectRef, Store},
};
use repository::{ClusterName, Repository, retention::Size};
use settings::Span;
use std::{
    collections::HashMap,
    hash::{DefaultHasher, Hash, Hasher},
    pin::pin,
    sync::Arc,
    time::Duration,
};
use tokio::{task::JoinHandle, time::timeout};

/// How often the controller's cache is looked at, which costs no request. A controller is not told of a deletion.
const CACHE_POLL: Duration = Duration::from_secs(1);

/// Keeps the captures as the schedules want them until `stop`, and returns when all have stored what they had.
pub(super) async fn run_captures(
    context: Arc<OperatorContext>,
    schedules: Store<EtcdBackupSchedule>,
    stop: impl Future<Output = ()> + Clone + Send + 'static,
) {
    let mut running: HashMap<_, JoinHandle<()>> = HashMap::new();
    while timeout(CACHE_POLL, stop.clone()).await.is_err() {
        running.retain(|_, task| !task.is_finished());
        for schedule in schedules.state() {
            let key = ObjectRef::from_obj(&*schedule);
            if !running.contains_key(&key)
                && let Ok(Some(options)) = choose_capture_options(&schedule)
            {
                let outdated =
                    wait_until_outdated(schedule.clone(), schedules.clone(), stop.clone());
                let capture = ScheduleCapture { context: context.clone(), schedule, options };
                running.insert(key, tokio::spawn(capture.run_until(outdated)));
            }
        }
    }
    join_all(running.into_values()).await;
}

/// Waits until the schedule is gone or has another spec, or for `stop`.
async fn wait_until_outdated(
    schedule: Arc<EtcdBackupSchedule>,
    schedules: Store<EtcdBackupSchedule>,
    stop: impl Future<Output = ()>,
) {
    let (key, mut stop) = (ObjectRef::from_obj(&*schedule), pin!(stop));
    let version = (schedule.uid(), schedule.meta().generation);
    while timeout(CACHE_POLL, &mut stop).await.is_err() {
        if schedules.get(&key).is_none_or(|now| (now.uid(), now.meta().generation) != version) {
            return;
        }
    }
}

/// The options of a schedule's capture, unless none is to run.
pub(super) fn choose_capture_options(
    schedule: &EtcdBackupSchedule,
) -> Result<Option<CaptureOptions>, Failure> {
    let is_active = !schedule.spec.suspend && schedule.meta().deletion_timestamp.is_none();
    let Some(history) = schedule.spec.history.as_ref().filter(|_| is_active) else {
        return Ok(None);
    };
    parse_times(schedule, &schedule.spec.schedule, "spec.schedule")?;
    parse_options(history).map(Some).map_err(|what| Failure {
        reason: ConditionReason::Invalid,
        ..Failure::settings(format!("spec.history.{what}"), "correct or omit it")
    })
}

/// The error begins with the name of the field.
fn parse_options(spec: &HistorySpec) -> Result<CaptureOptions, String> {
    let full_hash_kv = spec.full_hash_kv.unwrap_or_default();
    let mut options = CaptureOptions { full_hash_kv, ..CaptureOptions::default() };
    type Setter = fn(&mut CaptureOptions, &str) -> Result<(), String>;
    let fields: [(_, _, Setter); 4] = [
        ("segmentAge", &spec.segment_age, |to, text| {
            text.parse().map(|Span(span)| to.segment_age = span)
        }),
        ("hashEvery", &spec.hash_every, |to, text| {
            text.parse().map(|Span(span)| to.hash_every = span)
        }),
        ("baseEvery", &spec.base_every, |to, text| {
            text.parse().map(|Span(span)| to.base_every = span)
        }),
        ("maxSpoolSize", &spec.max_spool_size, |to, text| {
            to.spool_bytes_max = text.parse::<Size>().map_err(|error| error.to_string())?.bytes();
            Ok(())
        }),
    ];
    for (field, text, set) in fields {
        let Some(text) = text else { continue };
        set(&mut options, text).map_err(|error| format!("{field}: {error}"))?;
        options.check().map_err(|invalid| format!("{field} must be {}", invalid.range))?;
    }
    Ok(options)
}

/// The capture of one schedule, as it was when the capture began.
#[derive(Clone)]
struct ScheduleCapture {
    context: Arc<OperatorContext>,
    schedule: Arc<EtcdBackupSchedule>,
    options: CaptureOptions,
}

impl ScheduleCapture {
    async fn run_until(self, stop: impl Future<Output = ()>) {
        self.publish_state(None);
        keep_capturing(self.clone(), self.options.segment_age, stop).await;
        self.publish_state(None);
        self.context.captures.forget_capture(&self.schedule.uid().unwrap_or_default());
    }

    fn namespace(&self) -> String {
        self.schedule.namespace().unwrap_or_default()
    }

    fn publish_state(&self, summary: Option<CaptureSummary>) {
        let Self { context, schedule, .. } = self;
        let object = ObjectLabels { namespace: self.namespace(), name: schedule.name_any() };
        context.metrics.history.show_capture(&object, summary.as_ref());
        let place = BackupLabels::of_spec(self.namespace(), &schedule.spec.template.spec);
        context.captures.record_capture(schedule.uid().unwrap_or_default(), place, summary);
    }

    async fn make_job(&self) -> Result<CaptureJob, Failure> {
        let (context, namespace, spec) =
            (&*self.context, self.namespace(), &self.schedule.spec.template.spec);
        let store = secrets::get_store(context, &namespace, &spec.store_name).await?;
        let place = secrets::resolve_store_spec(context, &namespace, &store.spec).await?;
        let reached = cluster::resolve_cluster(context, &namespace, &spec.cluster).await?;
        let repository_id =
            find_repository_id(KnownRepository::recorded_in(&store), place.store.clone()).await?;
        if KnownRepository::recorded_in(&store).is_none() {
            // The check records the new repository in the status of the BackupStore.
            context.store_rechecks.request_check(&namespace, &spec.store_name);
        }
        // Without private keys bases come from etcd. The BackupStore reports keys that cannot be read.
        let with_keys =
            secrets::resolve_store_with_keys(context, &namespace, &spec.store_name).await;
        // Two tenants may use the same names and URL for different things, and must never upload each other's segments.
        let spool_dir =
            context.settings.spool.join(format!("store-{}", store.uid().unwrap_or_default()));
        Ok(CaptureJob {
            cluster: retention::parse_cluster_name(&self.schedule)?,
            connector: reached.connector,
            endpoints: reached.endpoints,
            is_backup_pending: Default::default(),
            backup_slots: None,
            target: backup::Target {
                name: spec.store_name.clone(),
                store: place.store,
                encoding: place.encoding,
                may_expose: place.may_expose,
            },
            identities: with_keys.map_or_else(|_| Identities::none(), |place| place.identities),
            backup_options: backup::Options {
                spool_dir,
                hash_kv: spec.hash_mismatch.into(),
                known_repositories: [(spec.store_name.clone(), repository_id)].into(),
                holder: context.holder.clone(),
                ..backup::Options::default()
            },
            options: self.options.clone(),
        })
    }

    /// Hashes all that a job is made of besides the schedule: the store, the members and the Secrets.
    async fn hash_inputs(&self, digest: &mut DefaultHasher) -> Result<(), Failure> {
        let (context, namespace, spec) =
            (&*self.context, self.namespace(), &self.schedule.spec.template.spec);
        let store = secrets::get_store(context, &namespace, &spec.store_name).await?;
        (store.uid(), store.meta().generation, store.annotations().get(FORGET_ANNOTATION))
            .hash(digest);
        let names = [
            store.spec.credentials.as_ref().map(|from| &from.secret_name),
            store.spec.ca.as_ref().map(|from| &from.secret_name),
            spec.cluster.tls.as_ref().map(|from| &from.secret_name),
            spec.cluster.auth_secret_name.as_ref(),
        ];
        for name in names.into_iter().flatten() {
            SecretContent::read(context, &namespace, name).await?.hash(digest);
        }
        cluster::member_urls(context, &namespace, &spec.cluster).await?.hash(digest);
        Ok(())
    }
}

/// The id of the repository that a capture may write to. One is made only where none is known.
async fn find_repository_id(
    known: Option<KnownRepository>,
    store: stores::Store,
) -> Result<String, Failure> {
    let Some(known) = known else {
        let opened = Repository::open_or_create_unless_known(store, Timestamp::now(), None).await;
        return Ok(opened.map_err(|error| Failure::caused_by(&error))?.id().to_owned());
    };
    match known.open(store).await {
        Err(failure) if failure.reason != ConditionReason::StoreUnreachable => Err(failure),
        // While the store is away, a capture goes on from its spool.
        _ => Ok(known.id),
    }
}

impl CaptureOwner for ScheduleCapture {
    async fn prepare_job(&self) -> Result<CaptureJob, String> {
        self.make_job().await.map_err(|failure| failure.text())
    }

    async fn digest_inputs(&self) -> Option<u64> {
        let mut digest = DefaultHasher::new();
        match self.hash_inputs(&mut digest).await {
            // A capture outlasts an API server that is down, and keeps uploading while etcd has no members.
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
        self.publish_state(Some(summary));
    }
}
