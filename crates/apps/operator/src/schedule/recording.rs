//! What the status of a schedule says of its history.

use super::{
    capture::choose_capture_options,
    hibernation::{HIBERNATING, is_asleep},
};
use crate::{
    api::{EtcdBackupSchedule, EtcdBackupScheduleStatus, ScheduleHistoryStatus},
    captures::Verdict,
    conditions::{self, ConditionStatus, whole_seconds},
    context::OperatorContext,
    failure::ConditionReason,
};
use jiff::{SignedDuration, Timestamp};
use jobs::capture::{CaptureSummary, RecordedHistory};
use kube::{Resource, ResourceExt};

/// The condition that says whether history can restore the newest changes.
pub(super) const RECORDING: &str = "Recording";

/// The condition that says whether a Deployment captures. False: the operator does.
pub(super) const DEPLOYED: &str = "CaptureDeployed";

pub(super) const SUSPENDED: &str = "Suspended";
pub(super) const HANDING_OVER: &str = "HandingOver";
pub(super) const STARTING: &str = "Starting";
pub(super) const POD_NOT_RUNNING: &str = "PodNotRunning";
pub(super) const CANNOT_BEGIN: &str = "CannotBegin";

/// The longest message of a condition. Part of it may come from a pod.
pub(super) const MESSAGE_BYTES_MAX: usize = 4000;

/// Brings the status up to date, and publishes an event if a condition has changed. Returns when to
/// do so again; a capture whose conditions change triggers it earlier.
pub(super) async fn report_history(
    context: &OperatorContext,
    schedule: &EtcdBackupSchedule,
    status: &mut EtcdBackupScheduleStatus,
    now: Timestamp,
) -> Option<SignedDuration> {
    if schedule.spec.history.is_none() {
        status.history = None;
        status.conditions.retain(|condition| ![RECORDING, DEPLOYED].contains(&&*condition.type_));
        return None;
    }
    let (generation, options) = (schedule.meta().generation, choose_capture_options(schedule));
    let uid = schedule.uid().unwrap_or_default();
    let (recording, deployed) = match &options {
        Ok(Some(_)) => {
            // Until the capture has a state, the conditions keep what `was_captured_by_operator`
            // needs.
            let capture = context.captures.find_status(&uid);
            let capture = capture.filter(|capture| capture.generation == generation)?;
            status.history = capture.recorded.map(describe_history).or(status.history.take());
            let recording = match is_asleep(status) {
                true => {
                    let text = "etcd is stopped, and history resumes with it".to_owned();
                    (ConditionStatus::Unknown, HIBERNATING, text)
                }
                false => capture.recording,
            };
            (recording, capture.deployed)
        }
        Ok(None) => ((ConditionStatus::False, SUSPENDED, "spec.suspend is set".to_owned()), None),
        Err(failure) => ((ConditionStatus::False, failure.reason.as_str(), failure.text()), None),
    };
    for (type_, verdict) in [(RECORDING, Some(recording)), (DEPLOYED, deployed)] {
        let Some((is, reason, mut text)) = verdict else {
            status.conditions.retain(|condition| condition.type_ != type_);
            continue;
        };
        text.truncate(text.floor_char_boundary(MESSAGE_BYTES_MAX));
        if conditions::get(&status.conditions, type_).is_none_or(|before| before.reason != reason) {
            match (is, type_) {
                (ConditionStatus::True, RECORDING) => {
                    context.publish_normal(schedule, RECORDING, &text).await;
                }
                (_, RECORDING) if reason != STARTING && reason != HIBERNATING => {
                    context.publish_warning(schedule, "NotRecording", &text).await;
                }
                (ConditionStatus::False, _) if reason != HANDING_OVER => {
                    context.publish_warning(schedule, "CaptureInOperator", &text).await;
                }
                _ => {}
            }
        }
        conditions::set(&mut status.conditions, type_, is, reason, &text, generation, now);
    }
    options.ok()?.and_then(|_| context.captures.until_refresh(&uid, now).try_into().ok())
}

/// Whether the status shows a capture in an operator: in this one, its predecessor or a release
/// without Deployments.
pub(super) fn was_captured_by_operator(schedule: &EtcdBackupSchedule) -> bool {
    let get = |type_| conditions::get(&schedule.status.as_ref()?.conditions, type_);
    let stopped = [SUSPENDED, ConditionReason::Invalid.as_str()];
    get(RECORDING).is_some_and(|recording| !stopped.contains(&&*recording.reason))
        && get(DEPLOYED).is_none_or(|deployed| deployed.status == ConditionStatus::False.as_str())
}

/// Since when the status has shown that the capture pod is not running, if it does.
pub(super) fn pod_missing_since(schedule: &EtcdBackupSchedule) -> Option<Timestamp> {
    let recording = conditions::get(&schedule.status.as_ref()?.conditions, RECORDING)?;
    (recording.reason == POD_NOT_RUNNING).then_some(recording.last_transition_time.0)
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
pub(super) fn judge_capture(summary: Option<&CaptureSummary>, now: Timestamp) -> Verdict {
    let (is, reason, text) = match summary {
        Some(CaptureSummary { start_failure: Some(why), .. }) => {
            (ConditionStatus::False, CANNOT_BEGIN, why.as_str())
        }
        Some(summary) if summary.is_current(now) => {
            (ConditionStatus::True, "Current", "history is within its allowed lag")
        }
        Some(summary) if summary.is_behind(now) => (
            ConditionStatus::False,
            "Behind",
            "the latest changes cannot be restored: they are not stored yet, or have no base backup",
        ),
        _ => (ConditionStatus::Unknown, STARTING, "history capture is starting"),
    };
    let troubles = summary.iter().flat_map(|summary| &summary.troubles);
    (is, reason, troubles.fold(text.to_owned(), |text, trouble| format!("{text}; {trouble}")))
}
