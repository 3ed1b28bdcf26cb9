//! The cluster-scoped kinds. Each creates objects of the namespaced kind with the same fields.

use super::{
    BackupStoreSpec, EtcdBackupScheduleSpec,
    schemas::{ConditionSchema, SelectorSchema},
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, LabelSelector};
use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// A store that an administrator opens to chosen namespaces. Its Secrets are in the operator's
/// namespace, and without `credentials` it uses the operator's cloud identity.
#[derive(CustomResource, Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[kube(
    group = "lifeboat.dev",
    version = "v1alpha1",
    kind = "ClusterBackupStore",
    status = "FleetStatus",
    shortname = "cbst",
    printcolumn(name = "Url", type_ = "string", json_path = ".spec.url"),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].status"
    ),
    printcolumn(name = "Namespaces", type_ = "integer", json_path = ".status.selected"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("oneOf" = [{"required": ["namespaceSelector"]}, {"required": ["allowedStores"]}]))]
pub struct ClusterBackupStoreSpec {
    /// The fields of a BackupStore.
    #[serde(flatten)]
    pub store: BackupStoreSpec,
    /// Each of these namespaces gets a BackupStore with this name, at `url`/NAMESPACE. `{}` selects
    /// all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<SelectorSchema>")]
    pub namespace_selector: Option<LabelSelector>,
    /// Existing BackupStores, as NAMESPACE/NAME, that may use the operator's cloud identity while
    /// they have this `url` and these `options`. Each reaches every cluster at that URL.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(min = 1), inner(regex(pattern = r"^[a-z0-9-]+/[a-z0-9.-]+$")))]
    pub allowed_stores: Vec<String>,
}

/// Creates an EtcdBackupSchedule for each etcd StatefulSet that has these labels, in its namespace.
/// The cluster's name in the store is NAMESPACE.STATEFULSET. In the names of the cluster's Secrets,
/// `{name}` stands for the StatefulSet's name.
#[derive(CustomResource, Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[kube(
    group = "lifeboat.dev",
    version = "v1alpha1",
    kind = "ClusterEtcdBackupSchedule",
    status = "FleetStatus",
    shortname = "cebs",
    printcolumn(name = "Schedule", type_ = "string", json_path = ".spec.schedule"),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].status"
    ),
    printcolumn(name = "Clusters", type_ = "integer", json_path = ".status.selected"),
    printcolumn(name = "Protected", type_ = "integer", json_path = ".status.healthy"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
pub struct ClusterEtcdBackupScheduleSpec {
    /// Labels of the StatefulSets. Must not be empty.
    #[schemars(with = "SelectorSchema")]
    pub selector: LabelSelector,
    /// The fields of an EtcdBackupSchedule, without those that identify the cluster.
    #[serde(flatten)]
    #[schemars(with = "EtcdBackupScheduleSpec")]
    pub schedule: Map<String, Value>,
}

/// The state of the objects that this one has created.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct FleetStatus {
    /// `Ready`: every selected namespace has a ready BackupStore, or every selected StatefulSet a
    /// protected EtcdBackupSchedule.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(with = "Vec<ConditionSchema>")]
    pub conditions: Vec<Condition>,
    /// Object generation that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Number of selected namespaces or StatefulSets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selected: Option<u64>,
    /// How many of them are ready or protected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub healthy: Option<u64>,
    /// Namespace of the operator that manages this object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operator_namespace: Option<String>,
}
