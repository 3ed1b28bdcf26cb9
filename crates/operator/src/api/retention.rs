//! Which backups of a cluster are kept in the store.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A length of time in hours or longer units.
const SPAN: &str =
    r"^([0-9]+ ?(h(ours?|rs?)?|d(ays?)?|w(eeks?|ks?)?|mo(nths?|s)?|y(ears?|rs?)?) ?)+$";

/// Which backups of the cluster are kept in the store. Rules that are 0 or absent keep nothing by themselves. Without
/// any rule, all backups are kept.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RetentionSpec {
    /// Keep the newest N backups.
    #[serde(default)]
    pub keep_last: u32,
    /// Keep the newest backup of each of the last N hours that have one.
    #[serde(default)]
    pub keep_hourly: u32,
    /// Keep the newest backup of each of the last N days that have one.
    #[serde(default)]
    pub keep_daily: u32,
    /// Keep the newest backup of each of the last N ISO weeks that have one.
    #[serde(default)]
    pub keep_weekly: u32,
    /// Keep the newest backup of each of the last N months that have one.
    #[serde(default)]
    pub keep_monthly: u32,
    /// Keep the newest backup of each of the last N years that have one.
    #[serde(default)]
    pub keep_yearly: u32,
    /// Keep all backups that are at most this much older than the newest one: `36h`, `15d`, `4w`, `6mo`, `1y`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = SPAN))]
    pub keep_within: Option<String>,
    /// How far back any revision can be restored, where history is recorded: `7d`. Default: back to the oldest backup
    /// that is kept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = SPAN))]
    pub keep_history: Option<String>,
    /// The most space that all backups of the cluster may take in the store together: `50GiB`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = r"^[0-9]+ ?([kKmMgGtT]i?)?B?$"))]
    pub max_total_size: Option<String>,
    /// Always keep at least this many verified backups.
    #[serde(default = "default_min_backups")]
    #[schemars(range(min = 1))]
    pub min_backups: u32,
}

fn default_min_backups() -> u32 {
    1
}
