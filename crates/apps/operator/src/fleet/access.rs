//! What a BackupStore may use of the operator: its cloud identity, and the Secrets in its namespace.
//!
//! | BackupStore | Secrets | the operator's identity |
//! | --- | --- | --- |
//! | in the operator's namespace | its own | yes |
//! | equal to what a ClusterBackupStore creates in its namespace | the operator's | yes |
//! | in a ClusterBackupStore's `allowedStores` | its own | yes |
//! | any other | its own | no |

use super::{list_cluster_objects, list_selected};
use crate::{
    api::{BackupStore, ClusterBackupStore},
    context::OperatorContext,
    failure::Failure,
    limits::{ObjectLimits, not_allowed},
};
use advice::quote;
use k8s_openapi::api::core::v1::Namespace;
use kube::{Api, Resource, ResourceExt, api::ListParams};
use serde_json::json;
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio::{sync::Mutex, time::Instant};

/// How long an administrator's change can take to apply.
const LIST_LIFETIME: Duration = Duration::from_secs(15);

/// A ClusterBackupStore, and the namespaces that it selects.
type OpenedStore = (ClusterBackupStore, BTreeSet<String>);

/// The last list of all ClusterBackupStores, including those that other releases manage.
#[derive(Default)]
pub(crate) struct ClusterStores(Mutex<Option<(Instant, Arc<[OpenedStore]>)>>);

impl ClusterStores {
    async fn list(&self, context: &OperatorContext) -> Result<Arc<[OpenedStore]>, Failure> {
        let mut last = self.0.lock().await;
        if let Some((_, stores)) = last.as_ref().filter(|(at, _)| at.elapsed() < LIST_LIFETIME) {
            return Ok(stores.clone());
        }
        let mut stores = Vec::new();
        for store in list_cluster_objects(context, &ListParams::default()).await? {
            let namespaces = match list_namespaces(context, &store).await {
                // One invalid selector must not close the other stores.
                Err(failure) if !failure.retryable => BTreeSet::new(),
                listed => listed?,
            };
            stores.push((store, namespaces));
        }
        Ok(last.insert((Instant::now(), stores.into())).1.clone())
    }

    pub(super) async fn forget(&self) {
        *self.0.lock().await = None;
    }
}

pub(super) async fn list_namespaces(
    context: &OperatorContext,
    store: &ClusterBackupStore,
) -> Result<BTreeSet<String>, Failure> {
    let Some(selector) = &store.spec.namespace_selector else { return Ok(BTreeSet::new()) };
    let selected = list_selected::<Namespace>(Api::all(context.client.clone()), selector).await?;
    Ok(selected.into_iter().filter_map(|namespace| namespace.name).collect())
}

impl ClusterBackupStore {
    /// The BackupStore of a namespace. Its own prefix keeps it from other tenants' clusters.
    pub(crate) fn build_child(&self, namespace: &str) -> BackupStore {
        let mut store = BackupStore::new(&self.name_any(), self.spec.store.clone());
        store.spec.url = format!("{}/{namespace}", store.spec.url.trim_end_matches('/'));
        store.metadata.namespace = Some(namespace.to_owned());
        store
    }

    fn allows(&self, store: &BackupStore) -> bool {
        let own = &self.spec.store;
        self.spec.allowed_stores.contains(&qualify(store))
            && (&own.url, &own.options) == (&store.spec.url, &store.spec.options)
    }
}

impl BackupStore {
    /// Whether it claims to come from a ClusterBackupStore. Anybody can write that claim.
    pub(crate) fn is_managed(&self) -> bool {
        self.owner_references().iter().any(|owner| owner.kind == ClusterBackupStore::kind(&()))
    }

    /// A tenant can read whatever its pods are given, and these credentials reach other tenants.
    pub(crate) fn check_usable_in_pods(&self) -> Result<(), Failure> {
        if !self.is_managed() {
            return Ok(());
        }
        Err(not_allowed(
            format!(
                "pods in this namespace cannot use the credentials of ClusterBackupStore {:?}",
                self.name_any()
            ),
            "remove `runAs: Job`, volumeSnapshot, drill and verify, or use a BackupStore with its own credentials",
        ))
    }
}

fn qualify(store: &BackupStore) -> String {
    format!("{}/{}", store.namespace().unwrap_or_default(), store.name_any())
}

/// The namespace of the Secrets that a store names.
pub(crate) async fn find_secret_namespace(
    context: &OperatorContext,
    store: &BackupStore,
) -> Result<String, Failure> {
    let namespace = store.namespace().unwrap_or_default();
    let name = store.name_any();
    if !store.is_managed() {
        return Ok(namespace);
    }
    let parents = context.cluster_stores.list(context).await?;
    let parent = parents.iter().find(|(parent, _)| parent.name_any() == name);
    match parent.filter(|(_, namespaces)| namespaces.contains(&namespace)) {
        Some((parent, _)) if parent.build_child(&namespace).spec == store.spec => {
            Ok(context.settings.home.clone())
        }
        Some(_) => Err(not_allowed(
            format!("the BackupStore differs from ClusterBackupStore {name:?}"),
            "wait until the operator has updated it; only the ClusterBackupStore can be changed",
        )),
        None => Err(not_allowed(
            format!("no ClusterBackupStore {name:?} is open to namespace {namespace:?}"),
            "ask an administrator to select the namespace in its spec.namespaceSelector",
        )),
    }
}

/// The limits within which the operator opens a store.
pub(crate) async fn find_limits(
    context: &OperatorContext,
    store: &BackupStore,
) -> Result<ObjectLimits, Failure> {
    let settings = &context.settings;
    let limits = settings.limits_in(&find_secret_namespace(context, store).await?);
    let is_anonymous = store.spec.options.get("anonymous").is_some_and(|value| value == "true");
    let needs_identity =
        store.spec.credentials.is_none() && !is_anonymous && !store.spec.url.starts_with("file:");
    if !needs_identity || limits == settings.limits {
        return Ok(limits);
    }
    let parents = context.cluster_stores.list(context).await?;
    match parents.iter().any(|(parent, _)| parent.allows(store)) {
        true => Ok(settings.limits.clone()),
        false => Err(explain_missing_identity(store)),
    }
}

fn explain_missing_identity(store: &BackupStore) -> Failure {
    let permission = json!({
        "apiVersion": ClusterBackupStore::api_version(&()),
        "kind": ClusterBackupStore::kind(&()),
        "metadata": { "name": qualify(store).replace('/', ".") },
        "spec": {
            "url": store.spec.url,
            "options": store.spec.options,
            "allowedStores": [qualify(store)],
        },
    });
    not_allowed(
        "the store has no credentials, and the operator's cloud identity is not open to this namespace",
        format!(
            "reference a Secret in spec.credentials, or have an administrator who trusts this URL and these options run `printf %s {} | kubectl apply -f -`",
            quote(&permission.to_string())
        ),
    )
}
