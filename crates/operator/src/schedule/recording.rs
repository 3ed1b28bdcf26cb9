//! What the status of a schedule says of its history.

use super::capture::choose_capture_options;
use crate::{
    api::{EtcdBackupSchedule, EtcdBackupScheduleStatus, ScheduleHistoryStatus},
    conditions::{self, ConditionStatus, whole_seconds},
    context::OperatorContext,
};
use daemon::capture::{CaptureSummary, RecordedHistory};
use jiff::{SignedDuration, Timestamp};
use kube::{Resource, ResourceExt};

/// The condition that says whether history can restore the newest changes.
const RECORDING: &str = "Recording";

/// How often the status follows a capture. Metrics follow each segment.
const REFRESH: SignedDuration = SignedDuration::from_secs(30);

/// The same while a capture starts, when somebody may be waiting for it.
const REFRESH_AT_START: SignedDuration = SignedDuration::from_secs(3);

/// Brings the status up to date, and publishes an event if the condition has changed. Returns when to do so again.
pub(super) async fn report_history(
    context: &OperatorContext,
    schedule: &EtcdBackupSchedule,
    status: &mut EtcdBackupScheduleStatus,
    now: Timestamp,
) -> Option<SignedDuration> {
    if schedule.spec.history.is_none() {
        status.history = None;
        status.conditions.retain(|condition| condition.type_ != RECORDING);
        return None;
    }
    let summary = context.captures.find_summary(&schedule.uid().unwrap_or_default());
    if let Some(recorded) = summary.as_ref().and_then(|summary| summary.recorded) {
        status.history = Some(describe_history(recorded));
    }
    let (generation, options) = (schedule.meta().generation, choose_capture_options(schedule));
    let (is, reason, text) = match &options {
        Ok(Some(_)) => judge_capture(summary.as_ref(), now),
        Ok(None) => (ConditionStatus::False, "Suspended", "spec.suspend is set".to_owned()),
        Err(failure) => (ConditionStatus::False, failure.reason.as_str(), failure.text()),
    };
    if conditions::get(&status.conditions, RECORDING).is_none_or(|before| before.reason != reason) {
        match is {
            ConditionStatus::True => context.publish_normal(schedule, RECORDING, &text).await,
            ConditionStatus::False => {
                context.publish_warning(schedule, "NotRecording", &text).await;
            }
            ConditionStatus::Unknown => {}
        }
    }
    conditions::set(&mut status.conditions, RECORDING, is, reason, &text, generation, now);
    options.ok()?.map(|_| if is == ConditionStatus::Unknown { REFRESH_AT_START } else { REFRESH })
}

fn describe_history(recorded: RecordedHistory) -> ScheduleHistoryStatus {
    ScheduleHistoryStatus {
        recoverable_from: recorded.earliest.map(|point| whole_seconds(point.time)),
        recoverable_until: recorded.latest.map(|point| whole_seconds(point.time)),
        revision: recorded.latest.map(|point| point.revision),
        timeline: recorded.timeline,
        holes: recorded.holes,
        damaged_ranges: recorded.damaged_ranges,
    }
}

/// Status, reason and message of the condition.
fn judge_capture(
    summary: Option<&CaptureSummary>,
    now: Timestamp,
) -> (ConditionStatus, &'static str, String) {
    let (is, reason, text) = match summary {
        Some(CaptureSummary { start_failure: Some(why), .. }) => {
            (ConditionStatus::False, "CannotBegin", why.as_str())
        }
        Some(summary) if summary.is_current(now) => {
            (ConditionStatus::True, "Current", "every change is recorded")
        }
        Some(summary) if summary.is_behind(now) => (
            ConditionStatus::False,
            "Behind",
            "the latest changes cannot be restored: they are not stored yet, or have no base backup",
        ),
        _ => (ConditionStatus::Unknown, "Starting", "history capture is starting"),
    };
    let troubles = summary.iter().flat_map(|summary| &summary.troubles);
    (is, reason, troubles.fold(text.to_owned(), |text, trouble| format!("{text}; {trouble}")))
}
