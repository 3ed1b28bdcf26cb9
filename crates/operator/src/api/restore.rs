//! `EtcdRestore`: a request to restore a backup, and what came of it.

use super::schemas::{ConditionSchema, TimeSchema};
use super::{ClusterAccess, JobOptions, RestoredHistory, StoreCredentials};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use units::Revision;

/// Restores a backup into a running cluster or into a volume. Nothing starts until `confirm` holds the target's name.
/// Old data are renamed, never deleted. Once the restore has started, only `job` and `readySeconds` can be changed;
/// other changes are ignored, and the condition `SpecChanged` says so. Deleting the object stops the restore and puts
/// the old data back.
#[derive(CustomResource, Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[kube(
    group = "lifeboat.dev",
    version = "v1alpha1",
    kind = "EtcdRestore",
    namespaced,
    status = "EtcdRestoreStatus",
    shortname = "er",
    category = "lifeboat",
    printcolumn(name = "Target", type_ = "string", json_path = ".status.target"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Backup", type_ = "string", json_path = ".status.backup"),
    printcolumn(name = "Revision", type_ = "integer", json_path = ".status.revision"),
    printcolumn(
        name = "Reason",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Succeeded\")].reason"
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
pub struct EtcdRestoreSpec {
    /// The backup to restore.
    pub source: RestoreSource,
    /// Where to restore it.
    pub target: RestoreTarget,
    /// The name of the StatefulSet or PersistentVolumeClaim that will be written to. Nothing happens until it is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub confirm: Option<String>,
    /// How far revisions are raised, so that no client sees an old revision again.
    #[serde(default)]
    pub bump_revision: BumpRevision,
    /// The version of etcd that will run on the data, such as `3.6`. Default: the version in the backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = r"^v?[0-9]+\.[0-9]+"))]
    pub target_version: Option<String>,
    /// Options for the pods that write the volumes. Can be changed at any time: a pod that has not started yet is then
    /// replaced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<JobOptions>,
    /// How many seconds the restored cluster may take to become healthy before the old data are put back. Can be
    /// changed at any time.
    #[serde(default = "default_ready_seconds")]
    #[schemars(range(min = 10))]
    pub ready_seconds: i64,
}

/// The backup to restore. Exactly one field is set, besides `urlCredentials`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("oneOf" = [
    {"required": ["backupName"]}, {"required": ["store"]}, {"required": ["url"]}
]))]
pub struct RestoreSource {
    /// Name of an EtcdBackup in the object's namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1))]
    pub backup_name: Option<String>,
    /// A backup in a BackupStore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub store: Option<StorePoint>,
    /// URL of a plain snapshot in an object store, with the store's options after a `?`:
    /// `s3://bucket/etcd.db?region=eu-central-1&endpoint=https://minio.example.com`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = r"^(s3|gcs|azblob|oss)://[^@]+$"))]
    pub url: Option<String>,
    /// Credentials for that URL. Default: the cloud identity of the pods, set by `job.serviceAccountName`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url_credentials: Option<StoreCredentials>,
}

/// A backup in a store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct StorePoint {
    /// Name of a BackupStore in the object's namespace.
    #[schemars(length(min = 1))]
    pub name: String,
    /// The cluster's name in the store.
    #[schemars(length(min = 1))]
    pub cluster: String,
    /// Which point: `latest`, `revision:N`, `time:2026-11-22T10:00:00Z` or the name of a backup. With history also
    /// `mark:NAME`, `before-delete:KEY`, `before:KEY@REVISION` and `BACKUP@REVISION`.
    #[serde(default = "default_store_point")]
    #[schemars(length(min = 1))]
    pub at: String,
}

/// Where to restore the backup. Exactly one field is set.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("oneOf" = [
    {"required": ["statefulSet"]}, {"required": ["pvc"]}, {"required": ["files"]}
]))]
pub struct RestoreTarget {
    /// A StatefulSet whose pods run etcd, each with its own volume. It is stopped, gets the new data, and is started
    /// and verified.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stateful_set: Option<StatefulSetTarget>,
    /// New data directories in a volume that no pod uses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pvc: Option<PvcTarget>,
    /// The snapshot itself as a file in a volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub files: Option<FilesTarget>,
}

/// A StatefulSet whose pods run etcd.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct StatefulSetTarget {
    /// The name of the StatefulSet.
    #[schemars(length(min = 1))]
    pub name: String,
    /// How to reach the cluster once it runs again.
    pub cluster: ClusterAccess,
    /// The container that runs etcd. Default: the only container, or the one named `etcd`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub container: Option<String>,
    /// etcd's `--data-dir` in that container. Default: what its arguments or environment variables say.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = r"^/"))]
    pub data_dir: Option<String>,
    /// All members with their peer URLs, in the order of the pods. Each name is etcd's `--name` in its pod. Default:
    /// the members in the backup, if they are named like the pods.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<RestoredMember>,
    /// How many members the restored cluster has. Default: the replicas of the StatefulSet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 9))]
    pub replicas: Option<i32>,
    /// Name of a Deployment to scale to 0 during the restore: another operator that would otherwise scale the
    /// StatefulSet up again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub suspend_deployment: Option<String>,
}

/// A member of the restored cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RestoredMember {
    /// The name of the member: etcd's `--name`.
    #[schemars(regex(pattern = r"^[^,=/\s]+$"))]
    pub name: String,
    /// The peer URLs of the member: etcd's `--initial-advertise-peer-urls`.
    #[schemars(length(min = 1), inner(regex(pattern = r"^https?://[^/@?#]+$")))]
    pub peer_urls: Vec<String>,
}

/// New data directories in a volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PvcTarget {
    /// Name of a PersistentVolumeClaim in the object's namespace.
    #[schemars(length(min = 1))]
    pub claim_name: String,
    /// The members to create data directories for, each in a folder with the member's name.
    #[schemars(length(min = 1))]
    pub members: Vec<RestoredMember>,
}

/// The snapshot as a file in a volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct FilesTarget {
    /// Name of a PersistentVolumeClaim in the object's namespace.
    #[schemars(length(min = 1))]
    pub claim_name: String,
    /// The path of the file in the volume.
    #[serde(default = "default_snapshot_path")]
    #[schemars(regex(pattern = r"^([^/.]|\.[^/.])[^/]*(/([^/.]|\.[^/.])[^/]*)*$"))]
    pub path: String,
}

/// How far revisions are raised.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum BumpRevision {
    /// By more than clients can have seen. Older revisions are marked as compacted.
    #[default]
    Auto,
    /// Keep the revisions of the backup.
    None,
}

/// The phase of a restore.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
pub enum RestorePhase {
    /// Waiting for `confirm`, or for another restore of the same target to end.
    #[default]
    Pending,
    /// Checking the source and the target. Nothing is changed yet.
    Checking,
    /// Stopping etcd.
    Stopping,
    /// Building the new data beside the old.
    Building,
    /// Putting the new data in the place of the old.
    Swapping,
    /// Starting etcd.
    Starting,
    /// Comparing members, health and HashKV with the backup.
    Verifying,
    /// A step failed: the old data are put back.
    RollingBack,
    /// The cluster serves the restored data.
    Succeeded,
    /// The restore was given up. Either nothing was changed, or the old data are back in place, or the condition
    /// `Succeeded` says what was lost.
    Failed,
}

/// The state of the restore, and what it needs to remember.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct EtcdRestoreStatus {
    /// The phase of the restore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<RestorePhase>,
    /// `Succeeded`: whether the restore succeeded, with the reason if not. `SpecChanged`: a change of the spec came too
    /// late and is ignored. `RevisionFallen`: the latest backup has a lower revision than an earlier one; the message
    /// names both.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(with = "Vec<ConditionSchema>")]
    pub conditions: Vec<Condition>,
    /// The generation of the object that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The object that is written to, such as `statefulset/etcd`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<String>,
    /// The spec at the time when the restore started to change something, as JSON. It applies until the end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub begun_with: Option<String>,
    /// The name of this restore on the volumes. Old data are kept under it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<String>,
    /// The backup that is restored. Before the restore is confirmed, the one that would be restored now. For
    /// `source.url`, that URL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<String>,
    /// The revision of the backup, with the history on top of it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<i64>")]
    pub revision: Option<Revision>,
    /// The point that was chosen, if the store has history of the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<RestoredHistory>,
    /// How many replicas the StatefulSet had before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replicas: Option<i32>,
    /// How many replicas the Deployment in `suspendDeployment` had before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub suspended_replicas: Option<i32>,
    /// The source with the exact backup that was chosen.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<RestoreSource>,
    /// The revision that the restored cluster starts with.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<i64>")]
    pub restored_revision: Option<Revision>,
    /// The HashKV that each member must have at that revision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hash_kv: Option<u32>,
    /// The volumes that are written.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volumes: Vec<VolumeStatus>,
    /// Why the old data are put back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<RestoreFailure>,
    /// When etcd was started again on the old data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub started_again_at: Option<Time>,
    /// When the current phase started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub phase_since: Option<Time>,
    /// When the restore started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub started_at: Option<Time>,
    /// When the restore succeeded or failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub finished_at: Option<Time>,
}

/// Why a restore failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RestoreFailure {
    /// The phase in which the restore failed.
    pub phase: RestorePhase,
    /// The reason as one word.
    pub reason: String,
    /// What happened, as a sentence.
    pub message: String,
}

/// A volume that is written, and the member it belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct VolumeStatus {
    /// The name of the PersistentVolumeClaim.
    pub claim: String,
    /// The claim's uid when the restore started. A claim of the same name with another uid has other data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub claim_uid: Option<String>,
    /// The path of etcd's data directory in the volume when the restore started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    /// The member whose data are in the volume.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub member: String,
    /// The peer URLs of that member.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub peer_urls: Vec<String>,
    /// The phase of the volume.
    pub phase: VolumePhase,
}

/// The phase of a volume.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum VolumePhase {
    /// The volume is as it was.
    #[default]
    Untouched,
    /// The new data are being made beside the old.
    Building,
    /// The new data are complete, beside the old.
    Built,
    /// The new data are in place, with the old ones beside them.
    Swapped,
    /// The old data are back in place.
    RolledBack,
    /// The old data were never touched, but what was built beside them could not be removed.
    Left,
    /// The claim was deleted or replaced while etcd was stopped.
    Lost,
}

fn default_ready_seconds() -> i64 {
    300
}

fn default_store_point() -> String {
    "latest".to_owned()
}

fn default_snapshot_path() -> String {
    "snapshot.db".to_owned()
}
