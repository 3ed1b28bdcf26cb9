//! `EtcdBackupSchedule`: recurring backups.

use super::schemas::{ConditionSchema, TimeSchema};
use super::{EtcdBackupSpec, HistorySpec, RetentionSpec, ScheduleHistoryStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use units::Revision;

/// Makes backups on a schedule, and deletes those that retention does not keep. Backups of one schedule never overlap:
/// one that is due while the last still runs is skipped. Changing the value of the annotation `lifeboat.dev/run-now`
/// starts a backup at once.
#[derive(CustomResource, Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[kube(
    group = "lifeboat.dev",
    version = "v1alpha1",
    kind = "EtcdBackupSchedule",
    namespaced,
    status = "EtcdBackupScheduleStatus",
    shortname = "ebs",
    category = "lifeboat",
    printcolumn(
        name = "Cluster",
        type_ = "string",
        json_path = ".spec.template.spec.cluster.name"
    ),
    printcolumn(name = "Schedule", type_ = "string", json_path = ".spec.schedule"),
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
    printcolumn(name = "Last success", type_ = "date", json_path = ".status.lastSuccessTime"),
    printcolumn(name = "Revision", type_ = "integer", json_path = ".status.lastSuccessRevision"),
    printcolumn(name = "Next", type_ = "string", json_path = ".status.nextScheduleTime"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
pub struct EtcdBackupScheduleSpec {
    /// When to make backups, as a cron expression with minute, hour, day, month and weekday, or `@hourly`, `@daily`,
    /// `@weekly`, `@monthly`, `@yearly`.
    #[schemars(regex(
        pattern = r"^(@(hourly|daily|weekly|monthly|yearly|annually)|[^ @][^ ]*( +[^ ]+){4})$"
    ))]
    pub schedule: String,
    /// The time zone of the schedule, such as `Europe/Berlin`.
    #[serde(default = "default_time_zone")]
    #[schemars(length(min = 1))]
    pub time_zone: String,
    /// Make no new backups and record no history for now.
    #[serde(default)]
    pub suspend: bool,
    /// How many seconds late a backup may start; one that is later is skipped. Default: no limit, so the newest missed
    /// backup is always made up for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub starting_deadline_seconds: Option<i64>,
    /// Delay each start by up to this many seconds. Every schedule has its own fixed delay, so that hundreds of them do
    /// not start at once.
    #[serde(default)]
    #[schemars(range(min = 0, max = 86400))]
    pub jitter_seconds: i64,
    /// Which backups of the cluster are kept in the store. Default: all. This applies to all backups of the cluster in
    /// that store, also to manual ones and those of other schedules: if policies differ, the stricter one wins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention: Option<RetentionSpec>,
    /// Record every change of the template's cluster in its store, so that any revision or second can be restored. `{}`
    /// takes the defaults. The operator itself does that, whatever `runAs` says. Default: no history.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<HistorySpec>,
    /// The EtcdBackups to create.
    pub template: BackupTemplate,
    /// How many successful EtcdBackup objects are kept. Backups in the store are kept as `retention` says.
    #[serde(default = "default_history_limit")]
    #[schemars(range(min = 0, max = 1000))]
    pub successful_history_limit: u32,
    /// How many failed EtcdBackup objects are kept.
    #[serde(default = "default_history_limit")]
    #[schemars(range(min = 0, max = 1000))]
    pub failed_history_limit: u32,
}

/// The EtcdBackups that a schedule creates.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BackupTemplate {
    /// Labels of each EtcdBackup.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Annotations of each EtcdBackup.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
    /// The spec of each EtcdBackup.
    pub spec: EtcdBackupSpec,
}

/// The state of the schedule.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct EtcdBackupScheduleStatus {
    /// `Ready`: whether backups can be made on schedule and the last one succeeded. `Retained`: whether old backups
    /// were deleted after the last backup. `RevisionFallen`: the newest backup has a lower revision than an earlier
    /// one. `Recording`: whether history can restore the newest changes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(with = "Vec<ConditionSchema>")]
    pub conditions: Vec<Condition>,
    /// The generation of the object that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// What history can restore, as of at most half a minute ago.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<ScheduleHistoryStatus>,
    /// The EtcdBackup that is running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub active: Option<String>,
    /// The last scheduled time that was handled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub last_schedule_time: Option<Time>,
    /// The next scheduled time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub next_schedule_time: Option<Time>,
    /// When the last successful backup finished.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub last_success_time: Option<Time>,
    /// The revision of the last successful backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<i64>")]
    pub last_success_revision: Option<Revision>,
    /// The name of the last successful backup in the store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_success_backup: Option<String>,
    /// When a backup last failed for good, after all its attempts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub last_failure_time: Option<Time>,
    /// The last value of `lifeboat.dev/run-now` that was handled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_run_now: Option<String>,
}

fn default_time_zone() -> String {
    "UTC".to_owned()
}

fn default_history_limit() -> u32 {
    10
}
