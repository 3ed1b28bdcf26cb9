//! `EtcdBackup`: a request for one backup, and what came of it.

use super::schemas::{ConditionSchema, TimeSchema};
use super::{BackupPhase, ClusterAccess, JobOptions};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use units::Revision;

/// One verified backup of one cluster. Once the backup has started, changes to the spec are ignored, and the condition
/// `SpecChanged` says so.
#[derive(CustomResource, Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[kube(
    group = "lifeboat.dev",
    version = "v1alpha1",
    kind = "EtcdBackup",
    namespaced,
    status = "EtcdBackupStatus",
    shortname = "eb",
    category = "lifeboat",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".status.cluster"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(
        name = "Reason",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Succeeded\")].reason"
    ),
    printcolumn(name = "Revision", type_ = "integer", json_path = ".status.revision"),
    printcolumn(name = "Size", type_ = "string", json_path = ".status.size"),
    printcolumn(
        name = "Stored",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Stored\")].status"
    ),
    printcolumn(name = "Store", type_ = "string", json_path = ".status.storeName"),
    printcolumn(name = "Uri", type_ = "string", json_path = ".status.uri", priority = 1),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
pub struct EtcdBackupSpec {
    /// The etcd cluster to back up.
    pub cluster: ClusterAccess,
    /// Name of a BackupStore in the object's namespace.
    #[schemars(length(min = 1))]
    pub store_name: String,
    /// Where the backup is made: in the operator, or in a Job's pod near the cluster.
    #[serde(default)]
    pub run_as: RunAs,
    /// Options for that pod, if `runAs` is `Job`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<JobOptions>,
    /// What to do when the members' HashKV values differ. `Fail` compares in full at any size, which blocks writes on each member in turn.
    #[serde(default)]
    pub hash_mismatch: HashMismatch,
    /// How many attempts are made before the backup counts as failed.
    #[serde(default = "default_attempts")]
    #[schemars(range(min = 1, max = 20))]
    pub attempts: u32,
    /// Whether the backup in the store is kept or deleted when this object is deleted.
    #[serde(default)]
    pub deletion_policy: DeletionPolicy,
    /// Delete this object so many seconds after the backup has succeeded or failed. Whether the backup in the store
    /// goes too is up to `deletionPolicy`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub ttl_seconds_after_finished: Option<i64>,
}

impl EtcdBackup {
    /// The spec that applies: once the backup has started, the one it started with.
    pub fn spec_in_force(&self) -> &EtcdBackupSpec {
        let begun_with = self.status.as_ref().and_then(|status| status.begun_with.as_ref());
        begun_with.unwrap_or(&self.spec)
    }
}

impl EtcdBackupSpec {
    /// A copy of the spec as a status can hold it. Kubernetes 1.20 refuses empty strings inside its lists; in a
    /// toleration an empty string means the same as an absent one.
    pub(crate) fn for_status(&self) -> Self {
        let mut kept = self.clone();
        for toleration in kept.job.iter_mut().flat_map(|job| &mut job.tolerations) {
            let fields = [
                &mut toleration.effect,
                &mut toleration.key,
                &mut toleration.operator,
                &mut toleration.value,
            ];
            for field in fields {
                field.take_if(|text| text.is_empty());
            }
        }
        kept
    }
}

/// Where a backup is made.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum RunAs {
    /// In the operator's own process.
    #[default]
    Operator,
    /// In the pod of a Job.
    Job,
}

/// What to do when members have different data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum HashMismatch {
    /// Store the backup, and report the difference.
    #[default]
    Warn,
    /// Store no backup.
    Fail,
}

/// What happens to a backup whose object is deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum DeletionPolicy {
    /// The backup stays in the store.
    #[default]
    Retain,
    /// The backup is deleted first, then the object.
    Delete,
}

/// The state of the backup, and what was stored.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct EtcdBackupStatus {
    /// The phase of the backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<BackupPhase>,
    /// `Succeeded`: whether the backup was stored, with the reason if not. `Ended`: true once the backup has succeeded
    /// or failed. `Stored`: whether the backup is still in the store. `ClusterChanged`: earlier backups under this name
    /// are of another cluster. `SpecChanged`: a change of the spec is ignored. `Deleted`: why an object that is being
    /// deleted is still there.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(with = "Vec<ConditionSchema>")]
    pub conditions: Vec<Condition>,
    /// The generation of the object that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The cluster's name in the store. The backup is there, whatever the spec says now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
    /// The BackupStore that holds the backup, whatever the spec says now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub store_name: Option<String>,
    /// The spec at the time of the first attempt. It applies until the object is gone, also to the deletion; later
    /// changes are ignored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub begun_with: Option<EtcdBackupSpec>,
    /// How many attempts were made.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attempts: Option<u32>,
    /// How many of these attempts certainly left nothing in the store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub left_nothing: Option<u32>,
    /// When the next attempt is made.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub retry_at: Option<Time>,
    /// The name of the backup in the store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<String>,
    /// The URL of the snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uri: Option<String>,
    /// The newest revision in the snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<i64>")]
    pub revision: Option<Revision>,
    /// The size of the snapshot in readable units.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size: Option<String>,
    /// The size of the snapshot in bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size_bytes: Option<u64>,
    /// How many bytes the backup takes in the store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stored_bytes: Option<u64>,
    /// The SHA-256 digest of the snapshot, in hexadecimal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sha256: Option<String>,
    /// The version of etcd that the snapshot is from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub etcd_version: Option<String>,
    /// How the snapshot compares with the members.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verification: Option<BackupVerification>,
    /// When the backup started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub started_at: Option<Time>,
    /// When the backup succeeded or failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub finished_at: Option<Time>,
}

/// How a snapshot compares with the data of the members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BackupVerification {
    /// The HashKV of the snapshot at its revision.
    pub hash_kv: u32,
    /// Members with the same HashKV.
    pub agreed: Vec<String>,
    /// Members with another HashKV: their data differ from the snapshot.
    pub differed: Vec<String>,
    /// Members that did not answer.
    pub unasked: Vec<String>,
    /// How the members were compared: `full` (with the snapshot), `compaction` (with each other, by cached hashes) or `skipped`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub check: Option<String>,
}

fn default_attempts() -> u32 {
    3
}
