//! `BackupStore`: where backups are stored.

use super::schemas::{ConditionSchema, TimeSchema};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A place for backups: a bucket with its credentials and encryption.
#[derive(CustomResource, Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[kube(
    group = "lifeboat.dev",
    version = "v1alpha1",
    kind = "BackupStore",
    namespaced,
    status = "BackupStoreStatus",
    shortname = "bst",
    category = "lifeboat",
    printcolumn(name = "Url", type_ = "string", json_path = ".spec.url"),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].status"
    ),
    printcolumn(
        name = "Reason",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].reason"
    ),
    printcolumn(name = "Backups", type_ = "integer", json_path = ".status.backups", priority = 1),
    printcolumn(name = "Checked", type_ = "date", json_path = ".status.checkedAt", priority = 1),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
pub struct BackupStoreSpec {
    /// `s3://bucket/prefix`, `gcs://…`, `azblob://…` or `oss://…`, without credentials. `file:///…` is allowed only
    /// below a folder that the operator was given with `--file-stores`.
    #[schemars(regex(pattern = r"^(s3|gcs|azblob|oss|file)://[^@?#]+$"))]
    pub url: String,
    /// Options of the store, such as `endpoint`, `region`, `path-style` and `sse`. Options that name a file are not
    /// allowed.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub options: BTreeMap<String, String>,
    /// Credentials for the store. Default: the operator's own cloud identity (IRSA, workload identity), unless it runs
    /// with `--no-ambient-credentials`. A Job uses the identity of its pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials: Option<StoreCredentials>,
    /// Certificate authorities for the store, as PEM. Default: those of the system.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<SecretKey>,
    /// Who can decrypt the backups. Default: backups are not encrypted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<StoreEncryption>,
    /// Allow unencrypted backups although the newest backup in the store is encrypted. Without this, a lost list of
    /// recipients cannot lead to an unencrypted backup.
    #[serde(default)]
    pub unencrypted: bool,
    /// The zstd compression level.
    #[serde(default = "default_compression_level")]
    #[schemars(range(min = 1, max = 19))]
    pub compression_level: i32,
    /// The most bytes per second to upload: `20MiB/s`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = r"^[0-9]+ ?([kKMG]i?)?B?(/s)?$"))]
    pub bandwidth_limit: Option<String>,
    /// Create an EtcdBackup object for every backup in the store, whoever made it, so that the backups of a lost
    /// cluster show up again. Deleting such an object deletes no backup.
    #[serde(default)]
    pub sync: bool,
}

/// A Secret with the credentials of a store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct StoreCredentials {
    /// Name of a Secret in the object's namespace with `access-key-id` and `secret-access-key`, and `session-token` if
    /// there is one. Names such as `AWS_ACCESS_KEY_ID` work too, and so does a file `credentials` as in `~/.aws`.
    #[schemars(length(min = 1))]
    pub secret_name: String,
}

/// One key of a Secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SecretKey {
    /// Name of a Secret in the object's namespace.
    #[schemars(length(min = 1))]
    pub secret_name: String,
    /// The key in that Secret.
    #[schemars(length(min = 1))]
    pub key: String,
}

/// Who can decrypt the backups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct StoreEncryption {
    /// Public keys (`age1…`) that backups are encrypted to. Never write a private key here: everybody who can read the
    /// object can read it.
    #[schemars(length(min = 1), inner(regex(pattern = r"^age1[a-z0-9]{20,}$")))]
    pub recipients: Vec<String>,
    /// The private keys, which are needed for restores only. One must belong to one of `recipients`: the condition
    /// `Decryptable` tells whether it does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identities: Option<SecretKey>,
}

/// The state of the store when it was last checked.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BackupStoreStatus {
    /// `Ready`: whether the store is reachable and writable. `CreateOnly`: whether the store refuses to create an
    /// object twice, which keeps two writers from harming each other. `ObjectLock`: whether new objects are locked
    /// against deletion for some time, which delays pruning. `Decryptable`: whether the private key here can decrypt
    /// new backups.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(with = "Vec<ConditionSchema>")]
    pub conditions: Vec<Condition>,
    /// The id of the repository in the store. Backups are written only to this repository. If it is gone, for example
    /// because a disk is not mounted, no new one is created in its place. To accept another repository, set the
    /// annotation `lifeboat.dev/forget-repository` to this id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repository_id: Option<String>,
    /// The generation of the object that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// How many backups the store had when it was last checked. It is checked every ten minutes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backups: Option<u64>,
    /// When the store was last checked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub checked_at: Option<Time>,
}

fn default_compression_level() -> i32 {
    codec::LEVEL_DEFAULT
}
