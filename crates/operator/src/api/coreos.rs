//! `EtcdBackup` of `etcd.database.coreos.com/v1beta2`, as the archived CoreOS etcd-operator defined it.
//!
//! The original definition had no schema, so existing objects may hold anything. The schema here requires only what that
//! operator could not do without. Everything else is checked by [`compat`](crate::compat), which can report a mistake in
//! the object's status.

use super::schemas::{ConditionSchema, TimeSchema};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use units::Revision;

/// The API group of the CoreOS operator.
pub const GROUP: &str = "etcd.database.coreos.com";
/// The version of that API group.
pub const VERSION: &str = "v1beta2";

/// One backup of a cluster, or one in every interval, stored as a plain snapshot file in a bucket. For users of the
/// CoreOS etcd-operator; needs `lifeboat operator --coreos-compat`.
#[derive(CustomResource, Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[kube(
    group = "etcd.database.coreos.com",
    version = "v1beta2",
    kind = "EtcdBackup",
    root = "CoreosBackup",
    namespaced,
    status = "CoreosBackupStatus",
    category = "lifeboat",
    printcolumn(name = "Storage", type_ = "string", json_path = ".spec.storageType"),
    printcolumn(name = "Succeeded", type_ = "boolean", json_path = ".status.succeeded"),
    printcolumn(name = "Revision", type_ = "integer", json_path = ".status.etcdRevision"),
    printcolumn(name = "Last success", type_ = "date", json_path = ".status.lastSuccessDate"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.Reason"),
    printcolumn(name = "Path", type_ = "string", json_path = ".status.path", priority = 1),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
pub struct CoreosBackupSpec {
    /// URLs of the cluster's members. The backup is taken from the best of them; if that fails, from the next.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub etcd_endpoints: Vec<String>,
    /// The kind of store: `S3`, `ABS`, `GCS` or `OSS`. The field `s3`, `abs`, `gcs` or `oss` then says where in it.
    pub storage_type: String,
    /// The interval, the number of backups to keep, and the timeout.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup_policy: Option<BackupPolicy>,
    /// Name of a Secret with `etcd-client-ca.crt`, `etcd-client.crt` and `etcd-client.key`.
    #[serde(default, rename = "clientTLSSecret", skip_serializing_if = "Option::is_none")]
    pub client_tls_secret: Option<String>,
    /// A bucket of Amazon S3, or of a store with the same API.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3: Option<S3Source>,
    /// A container of Azure Blob Storage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub abs: Option<AbsSource>,
    /// A bucket of Google Cloud Storage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gcs: Option<GcsSource>,
    /// A bucket of Alibaba Cloud OSS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oss: Option<OssSource>,
}

/// How often backups are made, how many are kept, and how long one may take.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BackupPolicy {
    /// The longest time that a backup may take, in seconds. 0: no limit.
    #[serde(default)]
    pub timeout_in_second: i64,
    /// Seconds between two backups. 0: make one backup only.
    #[serde(default)]
    pub backup_interval_in_second: i64,
    /// How many backups of an interval are kept, including those made by the CoreOS operator. 0: all.
    #[serde(default)]
    pub max_backups: i64,
}

/// Where in S3 the backup is stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct S3Source {
    /// `BUCKET/PATH/FILE`. With an interval, `_vREVISION_DATE` is appended to the file name.
    pub path: String,
    /// Name of a Secret with the files `credentials` and `config` as in `~/.aws`; their profile `default` is used.
    /// Default: the pod's own cloud identity.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub aws_secret: Option<String>,
    /// The URL of the store's API. Default: the one of AWS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,
    /// Whether requests have the bucket in the URL's path instead of its host name.
    #[serde(default)]
    pub force_path_style: bool,
}

/// Where in Azure the backup is stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AbsSource {
    /// `CONTAINER/PATH/FILE`. With an interval, `_vREVISION_DATE` is appended to the file name.
    pub path: String,
    /// Name of a Secret with `storage-account` and `storage-key`, and `cloud` unless it is the public cloud.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub abs_secret: Option<String>,
}

/// Where in Google Cloud the backup is stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct GcsSource {
    /// `BUCKET/PATH/FILE`. With an interval, `_vREVISION_DATE` is appended to the file name.
    pub path: String,
    /// Name of a Secret with `credentials.json`. Default: the pod's own cloud identity.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gcp_secret: Option<String>,
}

/// Where in Alibaba Cloud the backup is stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct OssSource {
    /// `BUCKET/PATH/FILE`. With an interval, `_vREVISION_DATE` is appended to the file name.
    pub path: String,
    /// Name of a Secret with `accessKeyID` and `accessKeySecret`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oss_secret: Option<String>,
    /// The URL of the store's API. Default: `https://oss-cn-hangzhou.aliyuncs.com`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,
}

/// The state of the backups. The fields up to `lastExecutionDate` are those of the CoreOS operator.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct CoreosBackupStatus {
    /// Whether the last backup succeeded.
    #[serde(default)]
    pub succeeded: bool,
    /// Why the last backup failed, and what to do about it. Empty while another attempt follows.
    // Written even when empty: if it were left out, a reason that the CoreOS operator has written would stay.
    #[serde(default, rename = "Reason", deserialize_with = "null_as_empty")]
    pub reason: String,
    /// The version of etcd that the last snapshot is from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub etcd_version: Option<String>,
    /// The newest revision in the last snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<i64>")]
    pub etcd_revision: Option<Revision>,
    /// When the last successful backup started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub last_success_date: Option<Time>,
    /// When the last backup started, successful or not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub last_execution_date: Option<Time>,
    /// The path of the last snapshot, in the form of the spec.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    /// The SHA-256 digest of the last snapshot, in hexadecimal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sha256: Option<String>,
    /// The size of the last snapshot in bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size_bytes: Option<u64>,
    /// The path that a snapshot is being written to now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writing: Option<String>,
    /// How many attempts were made since the last successful backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attempts: Option<u32>,
    /// When the next attempt is made.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub retry_at: Option<Time>,
    /// The generation of the object that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// `Succeeded`: whether the last backup succeeded. `Pruned`: whether the files beyond `maxBackups` were deleted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(with = "Vec<ConditionSchema>")]
    pub conditions: Vec<Condition>,
}

/// Kubernetes 1.20 stores null where an empty string was applied.
fn null_as_empty<'de, D: serde::Deserializer<'de>>(text: D) -> Result<String, D::Error> {
    Ok(Option::deserialize(text)?.unwrap_or_default())
}
