//! What all controllers share.

use crate::{
    cache::ScopeCache,
    captures::RunningCaptures,
    failure::Failure,
    fair_queue::FairQueue,
    files::SecretFiles,
    fleet::access::ClusterStores,
    limits::ObjectLimits,
    metrics::Metrics,
    names::short_hash,
    store::{StoreListings, StoreRechecks},
    watch_failures::WatchFailures,
};
use codec::Bandwidth;
use k8s_openapi::{NamespaceResourceScope, api::core::v1::Secret};
use kube::{
    Api, Client, Resource, ResourceExt,
    api::{Patch, PatchParams},
    runtime::events::{Event, EventType, Recorder, Reporter},
};
use repository::lease::Holder;
use serde::{Serialize, de::DeserializeOwned};
use serde_json::json;
use std::{
    collections::{BTreeMap, HashMap},
    fmt::Debug,
    net::SocketAddr,
    path::PathBuf,
    sync::{Arc, Mutex, PoisonError},
};
use tokio::sync::{Semaphore, SemaphorePermit, watch};

/// The field manager of everything that the operator applies.
pub const FIELD_MANAGER: &str = "lifeboat";

/// Kubernetes accepts at most 1024 bytes in the note of an event.
const NOTE_BYTES_MAX: usize = 1000;

/// How the operator was started.
#[derive(Clone, Debug)]
pub struct OperatorSettings {
    /// The namespaces to watch. Empty: all.
    pub namespaces: Vec<String>,
    /// The label selector of the objects that this operator reconciles. Empty: all.
    pub selector: String,
    /// The operator's own namespace.
    pub home: String,
    /// The namespace of the Lease for the leader election.
    pub lease_namespace: String,
    /// The name of that Lease. None: no other operator runs.
    pub lease_name: Option<String>,
    /// The name of this process in the leader election.
    pub identity: String,
    /// The image of the pods that the operator starts.
    pub image: Option<String>,
    /// The names of the Secrets that pull that image, in each pod's namespace.
    pub image_pull_secrets: Vec<String>,
    /// The folder for temporary files.
    pub spool: PathBuf,
    /// How many backups run in the operator at the same time.
    pub parallel_backups: usize,
    /// Where health checks and metrics are served.
    pub listen: Option<SocketAddr>,
    /// How long running backups may continue when the operator is told to stop.
    pub stop_grace: std::time::Duration,
    /// What objects may use of the operator's own environment.
    pub limits: ObjectLimits,
    /// Whether EtcdBackups of the CoreOS operator are followed too.
    pub coreos_compat: bool,
}

impl OperatorSettings {
    /// The limits of the objects in a namespace. Whoever can create objects in the operator's own
    /// namespace can also run pods with its identity.
    pub(crate) fn limits_in(&self, namespace: &str) -> ObjectLimits {
        let no_ambient_credentials = self.limits.no_ambient_credentials || namespace != self.home;
        ObjectLimits { no_ambient_credentials, ..self.limits.clone() }
    }

    /// The labels that an object's children need, so that this operator reconciles them too.
    pub(crate) fn pick_selected_labels(
        &self,
        parent: &impl ResourceExt,
    ) -> BTreeMap<String, String> {
        let words: Vec<_> = self.selector.split([' ', ',', '=', '!', '(', ')']).collect();
        let mut labels = parent.labels().clone();
        labels.retain(|key, _| words.contains(&key.as_str()));
        labels
    }

    /// Where pods reach the HTTP server: at its one address, or else through the Service, which is
    /// named like the Lease.
    pub(crate) fn find_own_url(&self) -> Option<String> {
        let address = self.listen?;
        Some(match address.ip().is_unspecified() {
            true => {
                format!("http://{}.{}.svc:{}", self.lease_name.as_ref()?, self.home, address.port())
            }
            false => format!("http://{address}"),
        })
    }
}

/// What all controllers share.
pub struct OperatorContext {
    /// The connection to Kubernetes.
    pub client: Client,
    /// How the operator was started.
    pub settings: OperatorSettings,
    /// The metrics for Prometheus.
    pub metrics: Metrics,
    /// Certificates and keys from Secrets, as files.
    pub files: SecretFiles,
    /// Watches that fail at the moment.
    pub watches: WatchFailures,
    /// Stores to check again soon, because a backup failed there.
    pub store_rechecks: StoreRechecks,
    /// One permit for each backup that may run in the operator.
    pub backups: FairQueue,
    /// One permit for each snapshot that may be sent to a restore pod.
    pub(crate) transfers: Arc<Semaphore>,
    /// What administrators have opened to other namespaces.
    pub(crate) cluster_stores: ClusterStores,
    /// False while the Lease is not renewed, so that another operator may be the leader.
    pub(crate) has_lease: watch::Sender<bool>,
    /// The cache of each watched namespace, or one for all.
    caches: Mutex<HashMap<String, Arc<ScopeCache>>>,
    /// The captures of history.
    pub(crate) captures: RunningCaptures,
    /// The listings of stores, which need not be read anew each time.
    pub listings: StoreListings,
    /// Bandwidth limits of stores, shared by all backups to the same store.
    pub bandwidths: Mutex<HashMap<(String, String, String), Bandwidth>>,
    /// Who this process is to other writers in a store.
    pub holder: Holder,
    /// True when nothing new may start.
    pub stopping: watch::Receiver<bool>,
    /// True when running backups must stop and clean up.
    pub interrupt: watch::Receiver<bool>,
    recorder: Recorder,
}

impl OperatorContext {
    /// A context in which nothing has happened yet.
    pub fn new(
        client: Client,
        settings: OperatorSettings,
        stopping: watch::Receiver<bool>,
        interrupt: watch::Receiver<bool>,
    ) -> Self {
        let reporter = Reporter {
            controller: "lifeboat.dev/operator".to_owned(),
            instance: Some(settings.identity.clone()),
        };
        Self {
            recorder: Recorder::new(client.clone(), reporter),
            client,
            metrics: Metrics::default(),
            files: SecretFiles::default(),
            watches: WatchFailures::default(),
            store_rechecks: StoreRechecks::default(),
            backups: FairQueue::new(settings.parallel_backups.max(1)),
            transfers: Arc::new(Semaphore::new(settings.parallel_backups.max(1))),
            cluster_stores: ClusterStores::default(),
            has_lease: watch::Sender::new(true),
            caches: Mutex::default(),
            captures: RunningCaptures::default(),
            listings: StoreListings::default(),
            bandwidths: Mutex::default(),
            holder: Holder::this_process(),
            stopping,
            interrupt,
            settings,
        }
    }

    /// The cache of the watch scope that includes a namespace.
    pub(crate) fn cache(&self, namespace: &str) -> Arc<ScopeCache> {
        let scope = if self.settings.namespaces.is_empty() { "" } else { namespace };
        let mut caches = self.caches.lock().unwrap_or_else(PoisonError::into_inner);
        caches.entry(scope.to_owned()).or_insert_with(ScopeCache::new).clone()
    }

    /// Reads a Secret, unless the cache has it.
    pub(crate) async fn find_secret(
        &self,
        namespace: &str,
        name: &str,
    ) -> kube::Result<Option<Arc<Secret>>> {
        self.cache(namespace).secrets.get(&self.client, namespace, name).await
    }

    /// Waits until this operator is known to be the leader, or is stopping.
    pub(crate) async fn wait_for_lease(&self) {
        let mut has_lease = self.has_lease.subscribe();
        let mut stopping = self.stopping.clone();
        tokio::select! {
            _ = has_lease.wait_for(|has_lease| *has_lease) => {}
            _ = stopping.wait_for(|stopping| *stopping) => {}
        }
    }

    /// The API for objects of another kind in an object's namespace.
    pub fn api_beside<K, O>(&self, object: &O) -> Api<K>
    where
        K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>,
        O: ResourceExt,
    {
        Api::namespaced(self.client.clone(), &object.namespace().unwrap_or_default())
    }

    /// Replaces an object's status. Does nothing if the object is gone.
    pub async fn write_status<K>(&self, object: &K, status: &impl Serialize) -> Result<(), Failure>
    where
        K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>
            + Clone
            + Debug
            + DeserializeOwned,
    {
        write_status(&self.client, object, status).await
    }

    /// Waits for permission to run one more backup. None if the operator is about to stop.
    pub async fn acquire_backup_permit(&self, namespace: &str) -> Option<SemaphorePermit<'_>> {
        let mut stopping = self.stopping.clone();
        tokio::select! {
            biased;
            _ = stopping.wait_for(|stopping| *stopping) => None,
            permit = self.backups.acquire(namespace) => Some(permit),
        }
    }

    /// Publishes an event about an object, as `kubectl describe` shows it. The note must not contain secrets.
    pub async fn publish_event<K>(&self, object: &K, type_: EventType, reason: &str, note: &str)
    where
        K: Resource<DynamicType = ()>,
    {
        let mut note = note.to_owned();
        note.truncate(note.floor_char_boundary(NOTE_BYTES_MAX));
        let event = Event {
            type_,
            reason: reason.to_owned(),
            // Kubernetes merges events that differ only in their notes. A hash of the note in the action prevents that.
            action: format!("{reason}-{}", short_hash(&note)),
            note: Some(note),
            secondary: None,
        };
        if let Err(error) = self.recorder.publish(&event, &object.object_ref(&())).await {
            // The status says the same as the event.
            tracing::debug!(error = etcd_live::one_line(&error), reason, "cannot record event");
        }
    }

    /// Publishes an event about a success.
    pub async fn publish_normal<K: Resource<DynamicType = ()>>(
        &self,
        object: &K,
        reason: &str,
        note: &str,
    ) {
        self.publish_event(object, EventType::Normal, reason, note).await;
    }

    /// Publishes an event about a problem.
    pub async fn publish_warning<K: Resource<DynamicType = ()>>(
        &self,
        object: &K,
        reason: &str,
        note: &str,
    ) {
        self.publish_event(object, EventType::Warning, reason, note).await;
    }
}

/// Replaces an object's status. Does nothing if the object is gone.
pub(crate) async fn write_status<K>(
    client: &Client,
    object: &K,
    status: &impl Serialize,
) -> Result<(), Failure>
where
    K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>
        + Clone
        + Debug
        + DeserializeOwned,
{
    let api = Api::namespaced(client.clone(), &object.namespace().unwrap_or_default());
    write_status_through(api, object, status).await
}

/// The same for an object of any scope.
pub(crate) async fn write_status_through<K>(
    api: Api<K>,
    object: &K,
    status: &impl Serialize,
) -> Result<(), Failure>
where
    K: Resource + Clone + Debug + DeserializeOwned,
{
    let name = object.name_any();
    // Server-side apply cannot remove a nested object on Kubernetes 1.20: it leaves a null.
    let patch = json!([
        { "op": "test", "path": "/metadata/uid", "value": object.uid() },
        { "op": "add", "path": "/status", "value": status },
    ]);
    let patch = Patch::<()>::Json(serde_json::from_value(patch).expect("the patch is valid"));
    let params =
        PatchParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PatchParams::default() };
    match api.patch_status(&name, &params, &patch).await {
        Ok(_) => Ok(()),
        // Another object has this name now. Unlike a validation error, a failed test has no causes.
        Err(kube::Error::Api(status))
            if status.code == 422 && status.details.iter().all(|it| it.causes.is_empty()) =>
        {
            Ok(())
        }
        Err(error) if is_gone(&error) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Adds a finalizer to an object, or removes it. Does nothing if the object is gone or has changed: its change triggers
/// the next reconcile.
pub(crate) async fn set_finalizer<K>(
    api: &Api<K>,
    object: &K,
    finalizer: &str,
    held: bool,
) -> Result<(), Failure>
where
    K: Resource + Clone + Debug + DeserializeOwned,
{
    let mut finalizers = object.finalizers().to_vec();
    finalizers.retain(|other| other != finalizer);
    if held {
        finalizers.push(finalizer.to_owned());
    }
    let patch = json!({ "metadata": {
        "finalizers": finalizers,
        "resourceVersion": object.resource_version(),
    } });
    match api.patch(&object.name_any(), &PatchParams::default(), &Patch::Merge(&patch)).await {
        Ok(_) => Ok(()),
        Err(error) if is_gone(&error) => Ok(()),
        Err(kube::Error::Api(status)) if status.code == 409 => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Whether an error means that the object is gone, or replaced by another one of the same name.
pub fn is_gone(error: &kube::Error) -> bool {
    match error {
        kube::Error::Api(status) => {
            status.code == 404 || (status.code == 409 && status.message.contains("UID"))
        }
        _ => false,
    }
}
