//! `EtcdBackupSchedule`: recurring backups.

use super::schemas::{ConditionSchema, TimeSchema};
use super::{
    CheckSpec, CheckStatus, DrillSpec, EtcdBackupSpec, HistorySpec, RetentionSpec,
    ScheduleHistoryStatus,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use units::Revision;

/// The forms that a cron expression can have.
pub(super) const CRON_PATTERN: &str = r"^((CRON_)?TZ=[^ ]+ +)?(@(hourly|daily|midnight|weekly|monthly|yearly|annually|every +[^ ]+)|[^ @][^ ]*( +[^ ]+){4})$";

/// Creates backups on a schedule and applies a retention policy. A backup that is due while the
/// previous one is running is skipped. To start a backup immediately, change the
/// `lifeboat.dev/run-now` annotation.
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
    printcolumn(name = "Restorable", type_ = "date", json_path = ".status.restorableUntil"),
    printcolumn(name = "Attention", type_ = "string", json_path = ".status.attention"),
    printcolumn(
        name = "Drill",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"DrillPassed\")].reason",
        priority = 1
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
pub struct EtcdBackupScheduleSpec {
    /// Cron expression (minute, hour, day, month, weekday) as in a CronJob, or `@hourly`, `@daily`,
    /// `@weekly`, `@monthly`, `@yearly`, `@every 6h`.
    #[schemars(regex(pattern = CRON_PATTERN))]
    pub schedule: String,
    /// Time zone, such as `Europe/Berlin`.
    #[serde(default = "default_time_zone")]
    #[schemars(length(min = 1))]
    pub time_zone: String,
    /// Pause backups, history capture, drills and verification.
    #[serde(default)]
    pub suspend: bool,
    /// Skip a backup that is more than N seconds late. Default: no deadline, so the latest missed
    /// backup always runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub starting_deadline_seconds: Option<i64>,
    /// Maximum start delay in seconds. Each schedule has its own fixed delay, which spreads the
    /// load.
    #[serde(default)]
    #[schemars(range(min = 0, max = 86400))]
    pub jitter_seconds: i64,
    /// Retention policy for this schedule's backups. It never deletes those of other schedules or
    /// manual EtcdBackups. Default: keep all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention: Option<RetentionSpec>,
    /// Continuous backup for point-in-time recovery (PITR) to any revision or second, for the
    /// template's cluster and store. `{}` enables the defaults. Its Deployment has the
    /// template's `job` options. Default: disabled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<HistorySpec>,
    /// Restore drills: a Job restores a point, starts etcd on it and stores a report. To start one
    /// immediately, change the `lifeboat.dev/drill-now` annotation. Default: disabled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drill: Option<DrillSpec>,
    /// Verification: a Job checks the integrity of one backup and of new history. To start it
    /// immediately, change the `lifeboat.dev/verify-now` annotation. Default: disabled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verify: Option<CheckSpec>,
    /// Declares that the Kubernetes encryption configuration, or the server token of k3s or RKE2,
    /// is kept outside the backups. Otherwise, a cluster that needs one is not `Protected`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keys_kept_elsewhere: bool,
    /// The EtcdBackups to create.
    pub template: BackupTemplate,
    /// Number of successful EtcdBackup objects to keep. `retention` controls the stored backups.
    #[serde(default = "default_history_limit")]
    #[schemars(range(min = 0, max = 1000))]
    pub successful_history_limit: u32,
    /// Number of failed EtcdBackup objects to keep.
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

/// The observed state of the schedule.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct EtcdBackupScheduleStatus {
    /// `Ready`: restorable backups are being stored on schedule. `Protected`: the verdict of
    /// `lifeboat status`. `Retained`: retention was applied after the last backup.
    /// `RevisionFallen`: etcd's revision is below one in an earlier backup or in history.
    /// `Recording`: history can restore the latest changes. `CaptureDeployed`: a
    /// Deployment captures history; if false, the operator does. `DrillPassed`,
    /// `VerificationPassed`: the result of the last run. `ClusterNameShared`: the store has another
    /// cluster's backups under this name. `RestoreReady`: a restore of the StatefulSet could start
    /// without preparation. `Hibernating`: the StatefulSet has no replicas, and history has all its
    /// writes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(with = "Vec<ConditionSchema>")]
    pub conditions: Vec<Condition>,
    /// Object generation that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Time of the latest restore point, from history or this schedule's backups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub restorable_until: Option<Time>,
    /// Problems that need attention, separated by commas, such as `KeyMissing,DrillFailed`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attention: Option<String>,
    /// The checks behind the `Protected` condition.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub checks: Vec<ProtectionCheck>,
    /// Restorable range of history, updated every 30 seconds; less often if the operator has more
    /// than 100 captures.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<ScheduleHistoryStatus>,
    /// Generation of the StatefulSet that the `Hibernating` condition describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stateful_set_generation: Option<i64>,
    /// Restore drills.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drill: Option<CheckStatus>,
    /// Verification.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verify: Option<CheckStatus>,
    /// The running EtcdBackup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub active: Option<String>,
    /// Last scheduled time handled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub last_schedule_time: Option<Time>,
    /// Next scheduled time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub next_schedule_time: Option<Time>,
    /// When the last successful backup finished.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub last_success_time: Option<Time>,
    /// Revision of the last successful backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<i64>")]
    pub last_success_revision: Option<Revision>,
    /// Name of the last successful backup in the store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_success_backup: Option<String>,
    /// When a backup last failed after all attempts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub last_failure_time: Option<Time>,
    /// Last `lifeboat.dev/run-now` value handled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_run_now: Option<String>,
}

/// One of the checks that decide whether a cluster is protected.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ProtectionCheck {
    /// `recent`, `readable`, `key`, `files` or `latest`.
    pub name: String,
    /// `passed`, `failed` or `not_checked`.
    pub result: String,
    /// The evidence, the problem, or why there is neither.
    pub reason: String,
    /// Time of the latest positive evidence, in whole minutes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub evidence_time: Option<Time>,
}

fn default_time_zone() -> String {
    "UTC".to_owned()
}

fn default_history_limit() -> u32 {
    10
}
