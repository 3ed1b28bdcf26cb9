//! Renders the status of schedules as metrics.

use super::{
    has_retention_failed, has_revision_fallen, hibernation::is_asleep, is_name_shared, ready::READY,
};
use crate::{
    api::{EtcdBackupSchedule, EtcdBackupScheduleStatus},
    conditions::{self, ConditionStatus},
    metrics::{BackupLabels, Metrics, ObjectLabels},
};
use jiff::Timestamp;
use jobs::scrape::Series;
use kube::ResourceExt;
use status::ClusterStatus;

/// What the metrics of a schedule are read from.
#[derive(Default)]
pub(crate) struct ShownSchedule {
    pub(crate) status: EtcdBackupScheduleStatus,
    /// None while it is suspended, like `protection`.
    pub(crate) is_ready: Option<bool>,
    pub(crate) protection: Option<ClusterStatus>,
    pub(crate) has_retention: bool,
    pub(crate) created: Option<Timestamp>,
}

pub(super) fn show_metrics(
    metrics: &Metrics,
    schedule: &EtcdBackupSchedule,
    status: EtcdBackupScheduleStatus,
    protection: Option<ClusterStatus>,
) {
    let (namespace, spec) = (schedule.namespace().unwrap_or_default(), &schedule.spec);
    let success = status.last_success_time.as_ref().map(|time| time.0.as_duration().as_secs_f64());
    let backup_labels = BackupLabels::of_spec(namespace.clone(), &spec.template.spec);
    metrics.show_known_backup(&backup_labels, success, status.last_success_revision);
    let shown = ShownSchedule {
        is_ready: (!spec.suspend)
            .then(|| conditions::find_true(&status.conditions, READY).is_some()),
        protection: protection.filter(|_| !spec.suspend),
        has_retention: spec.retention.is_some(),
        created: schedule.creation_timestamp().map(|time| time.0),
        status,
    };
    metrics.show_schedule(ObjectLabels { namespace, name: schedule.name_any() }, shown);
}

pub(crate) fn add_series(each: &mut Series<'_, ObjectLabels, ShownSchedule>) {
    each.findings("schedule_finding", |it| it.protection.as_ref());
    each.checks("schedule_protection_check", |shown| shown.protection.as_ref());
    each.lag("schedule_lag", |shown| shown.protection.as_ref());
    each.gauge("schedule_protected", "1 if the checks of protection have passed", |it| {
        Some(it.protection.as_ref()?.protected)
    });
    each.gauge("schedule_ready", "1 if restorable backups are being stored", |it| it.is_ready);
    each.gauge("schedule_hibernating", "1 if etcd is scaled to 0 with everything stored", |it| {
        Some(is_asleep(&it.status))
    });
    each.gauge("schedule_revision_fallen", "1 while the revision is below an earlier one", |it| {
        let has_fallen = has_revision_fallen(&it.status);
        (has_fallen || it.status.last_success_time.is_some()).then_some(has_fallen)
    });
    each.gauge("schedule_retention_failed", "1 if retention could not be applied", |it| {
        it.has_retention.then(|| has_retention_failed(&it.status))
    });
    each.gauge("schedule_cluster_name_shared", "1 if another cluster uses the same name", |it| {
        Some(is_name_shared(&it.status))
    });
    each.time("schedule_created_timestamp_seconds", "Creation time of the schedule", |it| {
        it.created
    });
    each.time("schedule_next_run_timestamp_seconds", "Next scheduled run", |it| {
        Some(it.status.next_schedule_time.as_ref()?.0)
    });
    each.time(
        "schedule_last_success_timestamp_seconds",
        "Time of the last successful backup",
        |it| Some(it.status.last_success_time.as_ref()?.0),
    );
    each.time("drill_enabled_timestamp_seconds", "Time when restore drills were enabled", |it| {
        Some(it.status.drill.as_ref()?.enabled_time.as_ref()?.0)
    });
    each.time("drill_last_success_timestamp_seconds", "Time of the last successful drill", |it| {
        Some(it.status.drill.as_ref()?.last_success_time.as_ref()?.0)
    });
    each.float("drill_failed", "1 if the last drill failed", |it| has_failed(it, "DrillPassed"));
    each.float("drill_recovery_seconds", "Recovery time of the last successful drill", |it| {
        it.status.drill.as_ref()?.last_success_recovery_seconds
    });
    each.time(
        "verification_enabled_timestamp_seconds",
        "Time when verification was enabled",
        |it| Some(it.status.verify.as_ref()?.enabled_time.as_ref()?.0),
    );
    each.time(
        "verification_last_success_timestamp_seconds",
        "Time of the last verification that found no damage",
        |it| Some(it.status.verify.as_ref()?.last_success_time.as_ref()?.0),
    );
    each.float("verification_failed", "1 if the last verification failed", |it| {
        has_failed(it, "VerificationPassed")
    });
}

/// A check that cannot run because its spec is invalid has failed too.
fn has_failed(shown: &ShownSchedule, condition: &str) -> Option<f64> {
    let passed = &conditions::get(&shown.status.conditions, condition)?.status;
    let has_failed = passed == ConditionStatus::False.as_str();
    (passed != ConditionStatus::Unknown.as_str()).then(|| f64::from(u8::from(has_failed)))
}
