//! The condition `Ready` of a schedule: whether backups can be made on schedule, and whether the last one succeeded.

use super::{finish_time, phase_of};
use crate::{
    api::{BackupPhase, EtcdBackup, EtcdBackupSchedule, EtcdBackupScheduleStatus},
    conditions,
};
use jiff::SignedDuration;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;

/// The reason while the last backup is a failed one.
const BACKUP_FAILED: &str = "BackupFailed";

/// A delay by jitter that is too short to mention.
const SHORT_DELAY: SignedDuration = SignedDuration::from_mins(10);

/// Remembers when a backup last failed, as its object may be deleted.
pub(super) fn record_last_failure(status: &mut EtcdBackupScheduleStatus, children: &[EtcdBackup]) {
    let failed = children.iter().filter(|child| phase_of(child) == BackupPhase::Failed);
    let newest = failed.filter_map(finish_time).max();
    let before = status.last_failure_time.as_ref().map(|Time(at)| *at);
    status.last_failure_time = newest.max(before).map(Time);
}

/// Status, reason and message of the condition.
pub(super) fn describe_readiness(
    schedule: &EtcdBackupSchedule,
    status: &EtcdBackupScheduleStatus,
    children: &[EtcdBackup],
    delay: SignedDuration,
) -> (bool, &'static str, String) {
    if schedule.spec.suspend {
        return (false, "Suspended", "spec.suspend is set".to_owned());
    }
    if let Some(text) = last_failure_message(schedule, status, children) {
        return (false, BACKUP_FAILED, text);
    }
    let mut text = "backups run on schedule".to_owned();
    if delay >= SHORT_DELAY {
        text += &format!(
            "; each starts {delay:#} after its scheduled time (this schedule's fixed offset within jitterSeconds)"
        );
    }
    (true, "Scheduled", text)
}

/// The message while no backup has succeeded since one failed.
fn last_failure_message(
    schedule: &EtcdBackupSchedule,
    status: &EtcdBackupScheduleStatus,
    children: &[EtcdBackup],
) -> Option<String> {
    let Time(at) = status.last_failure_time.as_ref()?;
    // If both ended in the same second, the failure may be the later one.
    if status.last_success_time.as_ref().is_some_and(|Time(success)| success > at) {
        return None;
    }
    let is_it = |child: &&EtcdBackup| {
        phase_of(child) == BackupPhase::Failed && finish_time(child) == Some(*at)
    };
    let Some(child) = children.iter().find(is_it) else {
        // The object is gone, so repeat what was said while it existed.
        let condition = conditions::get(&status.conditions, "Ready");
        let condition = condition.filter(|condition| condition.reason == BACKUP_FAILED);
        return Some(condition.map_or_else(
            || format!("the last backup failed at {at}"),
            |condition| condition.message.clone(),
        ));
    };
    let conditions = child.status.iter().flat_map(|status| &status.conditions);
    let why = conditions.clone().find(|condition| condition.type_ == "Succeeded");
    let why = why.map_or("", |why| why.message.as_str());
    Some(format!(
        "EtcdBackup {} failed: {why}; no backup runs until the next scheduled time; to run one now: kubectl annotate etcdbackupschedule {} lifeboat.dev/run-now=\"$(date +%s)\" --overwrite",
        child.name_any(),
        schedule.name_any()
    ))
}
