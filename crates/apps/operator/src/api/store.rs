//! `BackupStore`: where backups are stored.

use super::schemas::{ConditionSchema, TimeSchema};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A storage location for backups, with its credentials and encryption keys.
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
    /// `s3://bucket/prefix`, `gcs://…`, `azblob://…` or `oss://…`, without credentials. `file:///…`
    /// must be under a directory passed to the operator with `--file-stores`.
    #[schemars(regex(pattern = r"^(s3|gcs|azblob|oss|file)://[^@?#]+$"))]
    pub url: String,
    /// Store options, such as `endpoint`, `region`, `path-style` and `sse`. Options that refer to
    /// files are not allowed.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub options: BTreeMap<String, String>,
    /// Store credentials. Default: the operator's cloud identity (IRSA, workload identity), in its
    /// own namespace and through a ClusterBackupStore. A Job uses its pod's identity.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials: Option<StoreCredentials>,
    /// CA certificates for the store, as PEM. Default: the system CAs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<SecretKey>,
    /// Encryption keys. Default: no encryption.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<StoreEncryption>,
    /// Without `encryption.recipients`, store unencrypted backups although `encryption.identities`
    /// is set or the latest backup in the store is encrypted.
    #[serde(default)]
    pub unencrypted: bool,
    /// zstd compression level.
    #[serde(default = "default_compression_level")]
    #[schemars(range(min = 1, max = 19))]
    pub compression_level: i32,
    /// Upload rate limit: `20MiB/s`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = r"^[0-9]+ ?([kKMG]i?)?B?(/s)?$"))]
    pub bandwidth_limit: Option<String>,
    /// Create an EtcdBackup for every backup in the store, for example after losing a cluster.
    /// Deleting these objects does not delete backups.
    #[serde(default)]
    pub sync: bool,
}

/// A Secret with the credentials of a store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct StoreCredentials {
    /// Secret in the same namespace with `access-key-id`, `secret-access-key` and optionally
    /// `session-token`. Names such as `AWS_ACCESS_KEY_ID`, or a `credentials` file as in `~/.aws`,
    /// also work.
    #[schemars(length(min = 1))]
    pub secret_name: String,
}

/// One key of a Secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SecretKey {
    /// Secret name, in the same namespace.
    #[schemars(length(min = 1))]
    pub secret_name: String,
    /// Key in the Secret.
    #[schemars(length(min = 1))]
    pub key: String,
}

/// Who can decrypt the backups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct StoreEncryption {
    /// Public keys (`age1…`) to encrypt backups to. Never put a private key here: anyone who can
    /// read the object can see it. Default: the public keys of `identities`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(min = 1), inner(regex(pattern = r"^age1[a-z0-9]{20,}$")))]
    pub recipients: Vec<String>,
    /// Private keys, which also authenticate the backups. If `recipients` is set, only restores
    /// require them, and the `Decryptable` condition reports whether one matches.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identities: Option<SecretKey>,
}

/// The state of the store when it was last checked.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BackupStoreStatus {
    /// `Ready`: the store is reachable and writable. `CreateOnly`: it supports conditional writes,
    /// without which concurrent writers can duplicate a backup. `ObjectLock`: new objects are
    /// temporarily immutable, which delays pruning. `Decryptable`: the private key can decrypt new
    /// backups.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(with = "Vec<ConditionSchema>")]
    pub conditions: Vec<Condition>,
    /// ID of the only repository that backups are written to. If it disappears (an unmounted disk,
    /// for example), it is not recreated. To accept a different repository, set the
    /// `lifeboat.dev/forget-repository` annotation to this ID.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repository_id: Option<String>,
    /// Clusters that have had authenticated backups in this repository. Their other backups are
    /// set aside, even if all authenticated ones are deleted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub authenticated_clusters: Vec<String>,
    /// Object generation that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Number of backups at the last check (every ten minutes). Without `sync`, only the clusters
    /// that this namespace's objects name are counted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backups: Option<u64>,
    /// Time of the last check.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub checked_at: Option<Time>,
}

fn default_compression_level() -> i32 {
    codec::LEVEL_DEFAULT
}
