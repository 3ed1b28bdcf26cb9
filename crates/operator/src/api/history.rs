//! History: how a schedule records it, and what a restore takes of it.

use super::{StorePoint, schemas::TimeSchema};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use units::Revision;

/// How every change of a cluster is recorded.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct HistorySpec {
    /// How long changes wait for the store at most, from `1s` to `5m`. Default: `10s`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = r"^([0-9]+[smhd])+$"))]
    pub segment_age: Option<String>,
    /// How often members are asked for the HashKV that proves history. Default: `4m`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = r"^([0-9]+[smhd])+$"))]
    pub hash_every: Option<String>,
    /// Whether members compute that hash above 64 MiB too, which blocks their writes. Default: `false`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub full_hash_kv: Option<bool>,
    /// How old the newest backup may get before the capture makes one. Default: `24h`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = r"^([0-9]+[smhd])+$"))]
    pub base_every: Option<String>,
    /// How much may wait in the operator's spool while the store is away. Default: `1GiB`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = r"^[0-9]+ ?([kKmMgGtT]i?)?B?$"))]
    pub max_spool_size: Option<String>,
}

/// What the history of a schedule can restore.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ScheduleHistoryStatus {
    /// The earliest moment that can be restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub recoverable_from: Option<Time>,
    /// The latest moment that can be restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub recoverable_until: Option<Time>,
    /// The latest revision that can be restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<i64>")]
    pub revision: Option<Revision>,
    /// The timeline of that revision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeline: Option<u32>,
    /// How many ranges of revisions in between were never recorded.
    pub holes: u64,
    /// How many ranges of revisions in between were found damaged.
    pub damaged_ranges: u64,
}

/// The point that a restore has chosen in a store that has history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RestoredHistory {
    /// What was asked for. The choice is made anew if that changes.
    pub asked: StorePoint,
    /// When the choice was made.
    #[schemars(with = "TimeSchema")]
    pub chosen_at: Time,
    /// The choice, as `BACKUP@REVISION` or the name of a backup.
    pub point: String,
    /// When the restored revision was recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub time: Option<Time>,
    /// The highest revision that history had recorded. `bumpRevision` raises revisions above it.
    #[schemars(with = "i64")]
    pub recorded_revision: Revision,
    /// Why the choice may not be what was meant, such as a hole or another timeline.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}
