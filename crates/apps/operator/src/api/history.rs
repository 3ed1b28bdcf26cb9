//! History: how a schedule records it, and what a restore takes of it.

use super::{RunAs, StorePoint, schemas::TimeSchema};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use units::Revision;

/// How every change of a cluster is recorded.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct HistorySpec {
    /// Capture in the `Operator`, or with `Job` in a Deployment. Default: in a Deployment if the
    /// template has `runAs: Job` or the BackupStore has its own `credentials`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run_as: Option<RunAs>,
    /// Maximum delay before changes are uploaded, from `1s` to `5m`. Default: `10s`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = r"^([0-9]+[smhd])+$"))]
    pub segment_age: Option<String>,
    /// Interval between the HashKV queries used to verify history. Default: `4m`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = r"^([0-9]+[smhd])+$"))]
    pub hash_every: Option<String>,
    /// Compute HashKV even above 64 MiB, which blocks writes on the member. Default: `false`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub full_hash_kv: Option<bool>,
    /// Take a new base backup when the latest backup reaches this age. Default: `24h`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = r"^([0-9]+[smhd])+$"))]
    pub base_every: Option<String>,
    /// Disk space for buffering changes while the store is unavailable. Default: `1GiB`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = r"^[0-9]+ ?([kKmMgGtT]i?)?B?$"))]
    pub max_spool_size: Option<String>,
}

/// What the history of a schedule can restore.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ScheduleHistoryStatus {
    /// Earliest restorable time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub recoverable_from: Option<Time>,
    /// Latest restorable time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub recoverable_until: Option<Time>,
    /// Latest restorable revision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<i64>")]
    pub revision: Option<Revision>,
    /// Timeline of the latest restorable revision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeline: Option<u32>,
    /// Number of gaps (unrecorded revision ranges).
    pub holes: u64,
    /// Number of damaged revision ranges.
    pub damaged_ranges: u64,
}

/// The point that a restore has chosen in a store that has history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RestoredHistory {
    /// The requested point. Changing it triggers a new selection.
    pub asked: StorePoint,
    /// Time of the selection.
    #[schemars(with = "TimeSchema")]
    pub chosen_at: Time,
    /// The selected point: `BACKUP@REVISION` or a backup name.
    pub point: String,
    /// When the restored revision was recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub time: Option<Time>,
    /// Highest revision recorded in history. `bumpRevision` bumps past it.
    #[schemars(with = "i64")]
    pub recorded_revision: Revision,
    /// Warnings about the selected point, such as a gap or a different timeline.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}
