//! The cluster-scoped kinds: a ClusterBackupStore creates a BackupStore in each selected namespace,
//! and a ClusterEtcdBackupSchedule an EtcdBackupSchedule for each selected StatefulSet.
//!
//! * The ordinary controllers do the rest, so each cluster has its own status.
//! * Tenants can edit the created objects. So [`access`] trusts only the ClusterBackupStore.
//! * The selections are listed periodically. That needs no cache of all namespaces and
//!   StatefulSets, and costs two requests in a cluster without such objects.

pub(crate) mod access;
mod children;
mod schedules;

use crate::{
    api::{ClusterBackupStore, ClusterEtcdBackupSchedule, FleetStatus},
    context::{OperatorContext, write_status_through},
    decode::{self, Decoded},
    failure::Failure,
    run::watch_scopes,
};
use children::{Child, reconcile_children};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::{
    Api, Resource, ResourceExt,
    api::{ListParams, ObjectMeta, PartialObjectMeta},
    core::{Selector, object::HasStatus},
};
use serde::de::DeserializeOwned;
use std::{collections::HashMap, fmt::Debug, pin::pin, sync::Arc, time::Duration};
use tokio::time::{sleep, timeout};

const INTERVAL: Duration = Duration::from_secs(10);

/// A request that hangs must not stop later rounds. The next round continues where this one ended.
const ROUND_TIMEOUT: Duration = Duration::from_mins(5);

/// A cluster-scoped kind.
trait Parent:
    Resource<DynamicType = ()> + HasStatus<Status = FleetStatus> + Clone + Debug + DeserializeOwned
{
    type Child: Child;

    /// The objects that should exist, in the namespaces that this operator watches.
    async fn list_wanted(&self, context: &OperatorContext) -> Result<Vec<Self::Child>, Failure>;
}

/// The status that this operator has last written to each object. Operators that watch different
/// namespaces count differently, and must not keep overwriting each other.
type WrittenStatuses = HashMap<String, FleetStatus>;

/// Keeps the created objects up to date until `stop`.
pub(crate) async fn run_controller(context: Arc<OperatorContext>, stop: impl Future<Output = ()>) {
    let mut written = (WrittenStatuses::new(), WrittenStatuses::new());
    let rounds = async {
        loop {
            context.wait_for_lease().await;
            let round = async {
                reconcile_kind::<ClusterBackupStore>(&context, &mut written.0).await?;
                reconcile_kind::<ClusterEtcdBackupSchedule>(&context, &mut written.1).await
            };
            if let Ok(Err(failure)) = timeout(ROUND_TIMEOUT, round).await {
                tracing::warn!(error = failure.text(), "cannot reconcile cluster-scoped objects");
            }
            sleep(INTERVAL).await;
        }
    };
    futures::future::select(pin!(rounds), pin!(stop)).await;
}

async fn reconcile_kind<K: Parent>(
    context: &OperatorContext,
    written: &mut WrittenStatuses,
) -> Result<(), Failure> {
    let params = ListParams::default().labels(&context.settings.selector);
    let mut parents = list_cluster_objects::<K>(context, &params).await?;
    parents.retain(|parent| parent.meta().deletion_timestamp.is_none());
    written.retain(|uid, _| parents.iter().any(|parent| parent.meta().uid.as_ref() == Some(uid)));

    for parent in parents {
        let uid = parent.uid().unwrap_or_default();
        let before = written.get(&uid).or(parent.status());
        let wanted = parent.list_wanted(context).await;
        let status = reconcile_children(context, &parent, wanted, before).await?;
        if before != Some(&status) {
            write_status_through(Api::all(context.client.clone()), &parent, &status).await?;
        }
        written.insert(uid, status);
    }
    Ok(())
}

/// An operator that is confined to its namespace may not list these kinds, so it has none.
async fn list_cluster_objects<K>(
    context: &OperatorContext,
    params: &ListParams,
) -> Result<Vec<K>, Failure>
where
    K: Resource<DynamicType = ()> + Clone + DeserializeOwned,
{
    match decode::list_valid(&Api::all(context.client.clone()), params).await {
        Err(kube::Error::Api(status)) if status.code == 403 => Ok(Vec::new()),
        listed => Ok(listed?),
    }
}

/// Lists the metadata of the objects that a selector matches, except those that are being deleted.
async fn list_selected<K>(
    api: Api<Decoded<PartialObjectMeta<K>>>,
    selector: &LabelSelector,
) -> Result<Vec<ObjectMeta>, Failure>
where
    K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned,
{
    let selector = Selector::try_from(selector.clone()).map_err(|error| {
        Failure::invalid(format!("the selector is invalid: {error}"), "correct it")
    })?;
    let listed = api.list(&ListParams::default().labels_from(&selector)).await?;
    let metadata = listed.iter().map(|object| object.meta().clone());
    Ok(metadata.filter(|metadata| metadata.deletion_timestamp.is_none()).collect())
}

impl Parent for ClusterBackupStore {
    type Child = crate::api::BackupStore;

    async fn list_wanted(&self, context: &OperatorContext) -> Result<Vec<Self::Child>, Failure> {
        let mut namespaces = access::list_namespaces(context, self).await?;
        // A BackupStore that this round creates or changes must be compared with the same state.
        context.cluster_stores.forget().await;
        let scopes = watch_scopes(&context.settings);
        namespaces.retain(|namespace| scopes.iter().any(|scope| scope.contains(namespace)));
        Ok(namespaces.iter().map(|namespace| self.build_child(namespace)).collect())
    }
}
