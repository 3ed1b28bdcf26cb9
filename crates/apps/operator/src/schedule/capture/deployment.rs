//! The Deployment of a schedule's capture: building, watching, updating and deleting it.

use super::in_pod::CaptureRequest;
use crate::{
    admission::explain_rejection,
    api::{BackupStore, EtcdBackupSchedule, HistorySpec},
    backup::job::{BackupRequest, JOB_LABEL, RequestWithSecrets, is_owned_by},
    cache::IndexedCache,
    cluster::MemberChoice,
    context::{OperatorContext, is_gone},
    controller::WatchScope,
    failure::{ConditionReason, Failure},
    names::{hash, short_hash},
    pod_options,
    schedule::{SCHEDULE_LABEL, owners::name_schedule, short_name},
    secrets,
    watch_failures::classify_error,
};
use futures::{StreamExt, TryStreamExt, stream};
use k8s_openapi::api::{apps::v1::Deployment, core::v1::Pod};
use kube::{
    Api, Resource, ResourceExt,
    api::{DeleteParams, PostParams, Preconditions},
    runtime::{
        reflector::ObjectRef,
        watcher::{Config, Event},
    },
};
use serde_json::json;
use std::{
    convert::Infallible,
    pin::pin,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{sync::watch, time::sleep};

/// The pod label with the name of its Deployment.
pub(super) const CAPTURE_LABEL: &str = "lifeboat.dev/capture";

/// The pod label with the hash of its spec. The API server adds defaults, so specs do not compare.
const HASH_LABEL: &str = "lifeboat.dev/spec-hash";

/// The pod annotation with the version of the BackupStore that it writes to.
const STORE_ANNOTATION: &str = "lifeboat.dev/store-version";

/// How long a watch that has worked may be refused, as when the API server restarts or the role is
/// reapplied, before the operator takes over all captures.
const REFUSAL_GRACE: Duration = Duration::from_mins(2);

/// A watch without permission is refused sooner than this. A later refusal starts a new series.
const REFUSED_WITHIN: Duration = Duration::from_secs(10);

pub(super) const STATUS_PORT: u16 = 8080;

/// How long a pod stays on a failed node. Kubernetes waits five minutes by default, and by then
/// etcd may have compacted the revisions that the next pod needs.
const EVICTION_SECONDS: i64 = 30;

const GRANT_PERMISSIONS: &str = "grant the operator list, watch, create, update and delete on deployments, and list and watch on pods, as this release's role.yaml does";

/// The Deployments and pods of all captures in a watch scope.
pub(super) struct CaptureWorkloads {
    deployments: Arc<IndexedCache<Deployment>>,
    pods: Arc<IndexedCache<Pod>>,
    /// Whether both are watched. `None` until that is known.
    pub(super) access: watch::Sender<Option<Result<(), Failure>>>,
}

impl CaptureWorkloads {
    pub(super) fn new() -> Self {
        fn key(pod: &Pod) -> Option<String> {
            let (name, hash) = (pod.labels().get(CAPTURE_LABEL)?, pod.labels().get(HASH_LABEL)?);
            Some(format!("{}/{name}/{hash}", pod.namespace()?))
        }
        Self {
            deployments: IndexedCache::new(|_| Vec::new()),
            pods: IndexedCache::new(|pod| Vec::from_iter(key(pod))),
            access: watch::Sender::new(None),
        }
    }

    /// Unlike the controllers' watches, these may be refused: an older role does not allow them.
    pub(super) async fn watch(&self, context: &OperatorContext, scope: &WatchScope) -> Infallible {
        let (client, ours) = (&context.client, Config::default().labels(CAPTURE_LABEL));
        let mut refused_since = Instant::now();
        loop {
            let started = Instant::now();
            let deployments = self.deployments.clone().watch(scope.api(client), ours.clone());
            let pods = self.pods.clone().watch(scope.api(client), ours.clone());
            let mut events = pin!(stream::select(
                deployments.map_ok(|event| (0, matches!(event, Event::InitDone))),
                pods.map_ok(|event| (1, matches!(event, Event::InitDone))),
            ));
            let mut are_listed = [false; 2];
            while let Some(event) = events.next().await {
                match event.map_err(classify_error) {
                    Ok((kind, is_listed)) => are_listed[kind] |= is_listed,
                    Err(Some((refusal, true))) => {
                        if started.elapsed() > REFUSED_WITHIN {
                            refused_since = Instant::now();
                        }
                        self.handle_refusal(context, refusal, refused_since);
                        break;
                    }
                    Err(Some((failure, false))) => {
                        context.watches.log_classified(failure, false, Instant::now());
                        sleep(Duration::from_secs(2)).await;
                    }
                    Err(None) => sleep(Duration::from_secs(2)).await,
                }
                if are_listed == [true; 2] {
                    self.access.send_replace(Some(Ok(())));
                }
            }
            // The pause doubles within a series of refusals.
            let pause = refused_since.elapsed();
            sleep(pause.clamp(Duration::from_secs(1), Duration::from_mins(1))).await;
        }
    }

    fn handle_refusal(&self, context: &OperatorContext, refusal: Failure, since: Instant) {
        let was_listed = matches!(*self.access.borrow(), Some(Ok(())));
        if was_listed && since.elapsed() < REFUSAL_GRACE {
            // Not recorded as a refusal, which would make the operator unready.
            context.watches.log_classified(refusal, false, Instant::now());
        } else {
            self.access.send_replace(Some(Err(not_granted(refusal))));
        }
    }

    pub(super) fn find_deployment(&self, schedule: &EtcdBackupSchedule) -> Option<Arc<Deployment>> {
        let key = ObjectRef::new(&deployment_name(schedule)).within(&schedule.namespace()?);
        self.deployments.objects.get(&key).filter(|found| is_owned_by(&**found, schedule))
    }

    /// The latest pod with the Deployment's current spec. An older pod may write to another store.
    pub(super) fn find_pod(&self, deployment: &Deployment) -> Option<Arc<Pod>> {
        let (namespace, name) = (deployment.namespace()?, deployment.name_any());
        let pods = self.pods.find(&format!("{namespace}/{name}/{}", spec_hash(deployment)?));
        let pods = pods.into_iter().filter(|pod| pod.meta().deletion_timestamp.is_none());
        pods.max_by_key(|pod| pod.creation_timestamp())
    }

    /// A pod of any of the Deployment's specs that records, according to its readiness probe.
    pub(super) fn find_ready_pod(&self, schedule: &EtcdBackupSchedule) -> Option<Arc<Pod>> {
        let key = format!("{}/{}/", schedule.namespace()?, deployment_name(schedule));
        self.pods.find(&key).into_iter().find(|pod| {
            let conditions = pod.status.iter().flat_map(|status| &status.conditions);
            pod.meta().deletion_timestamp.is_none()
                && conditions.flatten().any(|it| it.type_ == "Ready" && it.status == "True")
        })
    }

    /// Whether the schedule has a Deployment whose BackupStore has been changed or deleted.
    pub(super) async fn has_obsolete_store(
        &self,
        context: &OperatorContext,
        schedule: &EtcdBackupSchedule,
    ) -> bool {
        let Some(found) = self.find_deployment(schedule) else { return false };
        let pod = found.spec.as_ref().and_then(|spec| spec.template.metadata.as_ref());
        let used = pod.and_then(|pod| pod.annotations.as_ref()?.get(STORE_ANNOTATION));
        let (namespace, spec) =
            (found.namespace().unwrap_or_default(), &schedule.spec.template.spec);
        match secrets::get_cached_store(context, &namespace, &spec.store_name).await {
            Ok(store) => used != Some(&store_version(&store)),
            Err(failure) => failure.reason == ConditionReason::StoreMissing,
        }
    }

    /// Creates or updates the schedule's Deployment. Returns whether it had to.
    pub(super) async fn apply_deployment(
        &self,
        context: &OperatorContext,
        schedule: &EtcdBackupSchedule,
        wanted: Deployment,
    ) -> Result<bool, Failure> {
        let (api, params): (Api<Deployment>, _) =
            (context.api_beside(schedule), PostParams::default());
        let replicas = |deployment: &Deployment| deployment.spec.as_ref()?.replicas;
        let written = match self.find_deployment(schedule) {
            None => api.create(&params, &wanted).await,
            Some(found)
                if spec_hash(&found) == spec_hash(&wanted) && replicas(&found) == Some(1) =>
            {
                return Ok(false);
            }
            Some(found) => {
                let updated = Deployment { metadata: found.metadata.clone(), ..wanted };
                api.replace(&found.name_any(), &params, &updated).await
            }
        };
        written.map(|_| true).map_err(|error| explain_rejection("Deployment", error))
    }

    /// Deletes the schedule's Deployment, if it has one. After a failure it pauses for the caller.
    pub(super) async fn delete_deployment(
        &self,
        context: &OperatorContext,
        schedule: &EtcdBackupSchedule,
    ) {
        let Some(found) = self.find_deployment(schedule) else { return };
        let (api, name): (Api<Deployment>, _) = (context.api_beside(schedule), found.name_any());
        let only = Preconditions { uid: found.uid(), resource_version: None };
        let params = DeleteParams { preconditions: Some(only), ..DeleteParams::background() };
        if let Some(error) = api.delete(&name, &params).await.err().filter(|error| !is_gone(error))
        {
            let text = format!("cannot delete Deployment {name}: {}", Failure::from(error).text());
            context.publish_warning(schedule, "History", &text).await;
            sleep(context.captures.refresh_interval()).await;
        }
    }
}

fn not_granted(refusal: Failure) -> Failure {
    Failure::new(ConditionReason::Forbidden, refusal.message, GRANT_PERMISSIONS)
}

fn store_version(store: &BackupStore) -> String {
    format!("{}/{}", store.uid().unwrap_or_default(), store.meta().generation.unwrap_or_default())
}

fn spec_hash(deployment: &Deployment) -> Option<&String> {
    deployment.spec.as_ref()?.template.metadata.as_ref()?.labels.as_ref()?.get(HASH_LABEL)
}

/// The hash of the uid keeps the name apart from every Deployment of somebody else.
pub(super) fn deployment_name(schedule: &EtcdBackupSchedule) -> String {
    let (name, uid) = (short_name(&schedule.name_any()), schedule.uid().unwrap_or_default());
    format!("{}-capture-{}", name.replace('.', "-"), short_hash(&uid))
}

/// Builds the Deployment around the pod of the schedule's backup Jobs.
pub(super) async fn build_deployment(
    context: &OperatorContext,
    schedule: &EtcdBackupSchedule,
    history: &HistorySpec,
    store: &BackupStore,
) -> Result<Deployment, Failure> {
    let broken =
        |error: serde_json::Error| Failure::of_setting("cannot create the Deployment", &error, "");
    let (name, spec) = (deployment_name(schedule), &schedule.spec.template.spec);
    let etcd = Some(&spec.cluster);
    let backup =
        RequestWithSecrets::new(context, spec, &spec.cluster.name, store, etcd, MemberChoice::All)
            .await?;
    backup.check_secrets(context, &schedule.namespace().unwrap_or_default()).await?;
    let request = CaptureRequest {
        schedule_uid: schedule.uid().unwrap_or_default(),
        history: history.clone(),
        backup: BackupRequest {
            owner: Some(name_schedule(&schedule.name_any())),
            ..backup.backup.clone()
        },
    };
    let request = serde_json::to_string(&request).map_err(broken)?;
    let args = ["capture-job", &format!("--listen=[::]:{STATUS_PORT}"), &request];
    let no_image = |failure| Failure { reason: ConditionReason::NoImage, ..failure };
    let mut pod = backup.pod_spec(context, spec, &args).map_err(no_image)?;
    let container = &mut pod["containers"][0];
    container["ports"] = json!([{ "name": "http", "containerPort": STATUS_PORT }]);
    if container["resources"].is_null() {
        // No limit: the memory of a base backup and of a large transaction is not known here.
        container["resources"] = json!({ "requests": { "cpu": "10m", "memory": "32Mi" } });
    }
    container["readinessProbe"] =
        json!({ "httpGet": { "path": "/readyz", "port": "http" }, "timeoutSeconds": 5 });
    // The first matching toleration applies, so those of the spec take precedence.
    let evictions = ["not-ready", "unreachable"].map(|taint| {
        json!({
            "key": format!("node.kubernetes.io/{taint}"), "operator": "Exists",
            "effect": "NoExecute", "tolerationSeconds": EVICTION_SECONDS,
        })
    });
    pod["tolerations"].as_array_mut().expect("a list").extend(evictions);
    let labels = json!({
        "app.kubernetes.io/name": "lifeboat",
        JOB_LABEL: "capture",
        SCHEDULE_LABEL: short_name(&schedule.name_any()),
        CAPTURE_LABEL: name,
    });
    let annotations = json!({ STORE_ANNOTATION: store_version(store) });
    let metadata = json!({ "labels": labels, "annotations": annotations });
    let template = serde_json::from_value(json!({ "metadata": metadata, "spec": pod }));
    let mut template = template.map_err(broken)?;
    pod_options::apply(context, schedule, spec.job.as_ref(), &mut template).await?;
    let mut template = json!(template);
    template["metadata"]["labels"][HASH_LABEL] =
        json!(format!("{:016x}", hash(&template.to_string())));
    serde_json::from_value(json!({
        "metadata": {
            "name": name,
            "labels": labels,
            "ownerReferences": Vec::from_iter(schedule.controller_owner_ref(&())),
        },
        "spec": {
            "replicas": 1,
            "revisionHistoryLimit": 0,
            "selector": { "matchLabels": { CAPTURE_LABEL: name } },
            "strategy": { "rollingUpdate": { "maxSurge": 1, "maxUnavailable": 0 } },
            "template": template,
        },
    }))
    .map_err(broken)
}
