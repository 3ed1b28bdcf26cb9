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
    /// Keep the latest N backups.
    #[serde(default)]
    pub keep_last: u32,
    /// Keep N hourly backups (the latest of each hour that has one).
    #[serde(default)]
    pub keep_hourly: u32,
    /// Keep N daily backups (the latest of each day that has one).
    #[serde(default)]
    pub keep_daily: u32,
    /// Keep N weekly backups (the latest of each ISO week that has one).
    #[serde(default)]
    pub keep_weekly: u32,
    /// Keep N monthly backups (the latest of each month that has one).
    #[serde(default)]
    pub keep_monthly: u32,
    /// Keep N yearly backups (the latest of each year that has one).
    #[serde(default)]
    pub keep_yearly: u32,
    /// Keep all backups within this duration of the latest: `36h`, `15d`, `4w`, `6mo`, `1y`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = SPAN))]
    pub keep_within: Option<String>,
    /// Point-in-time recovery window, if history is recorded: `7d`. Default: back to the oldest
    /// retained backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = SPAN))]
    pub keep_history: Option<String>,
    /// Maximum total stored size of the schedule's backups: `50GiB`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = r"^[0-9]+ ?([kKmMgGtT]i?)?B?$"))]
    pub max_total_size: Option<String>,
    /// Minimum number of verified backups to keep.
    #[serde(default = "default_min_backups")]
    #[schemars(range(min = 1))]
    pub min_backups: u32,
}

fn default_min_backups() -> u32 {
    1
}
