//! Recognises a StatefulSet that is scaled to zero with all its writes stored.
//!
//! ```text
//!   Stopping ─▶ Uploading ─▶ Stored ─▶ Waking
//!       └─────▶ Unstored
//! ```
//!
//! The state is the reason of the `Hibernating` condition. Only a capture that has followed etcd to
//! its end shows that everything is stored, so a schedule without history never hibernates.
//! Neither does a StatefulSet that may have run since the operator last saw it.

use super::{capture::choose_capture_options, recording::RECORDING};
use crate::{
    api::{EtcdBackupSchedule, EtcdBackupScheduleStatus},
    captures::Verdict,
    conditions::{self, ConditionStatus},
    context::OperatorContext,
    failure::Failure,
};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::{api::apps::v1::StatefulSet, apimachinery::pkg::apis::meta::v1::Condition};
use kube::{Api, ResourceExt};
use std::time::Duration;

pub(super) const HIBERNATING: &str = "Hibernating";

const STOPPING: &str = "Stopping";
const UPLOADING: &str = "Uploading";
const STORED: &str = "Stored";
const UNSTORED: &str = "Unstored";
const WAKING: &str = "Waking";

/// How long pods may take to become ready before the schedule is judged as usual.
const WAKING_GRACE: Duration = Duration::from_mins(5);

/// The time beyond the segment age in which a capture spools its last changes and reports that.
const SEAL_GRACE: Duration = Duration::from_secs(5);

/// How long a capture with an empty spool may take to show that it has followed etcd.
const CAPTURE_GRACE: Duration = Duration::from_mins(1);

/// StatefulSets are not watched, and the capture may miss a short run.
const RECHECK_STORED: SignedDuration = SignedDuration::from_secs(30);

/// How soon a state that ends by itself is checked again.
const RECHECK: SignedDuration = SignedDuration::from_secs(10);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Scale {
    Running,
    /// It has replicas, but none is ready.
    Starting,
    /// It has no replicas, but still has pods.
    Stopping,
    Stopped,
}

impl Scale {
    fn of(set: &StatefulSet) -> Self {
        let status = set.status.clone().unwrap_or_default();
        match set.spec.as_ref().and_then(|spec| spec.replicas) {
            Some(0) if status.replicas == 0 => Self::Stopped,
            Some(0) => Self::Stopping,
            _ if status.ready_replicas > Some(0) => Self::Running,
            _ => Self::Starting,
        }
    }
}

/// What is known about the capture.
#[derive(Clone, Copy)]
struct CaptureFacts {
    is_recording: bool,
    is_drained: bool,
    has_backlog: bool,
    segment_age: Duration,
}

/// The schedule's new `Hibernating` condition, if it has one.
#[derive(Default)]
pub(super) struct Hibernation {
    verdict: Option<Verdict>,
    set_generation: Option<i64>,
}

impl Hibernation {
    pub(super) async fn observe(
        context: &OperatorContext,
        schedule: &EtcdBackupSchedule,
        now: Timestamp,
    ) -> Result<Self, Failure> {
        let members = schedule.spec.template.spec.cluster.stateful_set.as_ref();
        let options = choose_capture_options(schedule).ok().flatten();
        let Some((members, options)) = members.zip(options) else { return Ok(Self::default()) };
        let sets: Api<StatefulSet> = context.api_beside(schedule);
        let Some(set) = sets.get_opt(&members.name).await? else { return Ok(Self::default()) };

        let shown = schedule.status.as_ref().map_or(&[][..], |status| &status.conditions);
        let capture = context.captures.find_status(&schedule.uid().unwrap_or_default());
        let facts = CaptureFacts {
            is_recording: conditions::find_true(shown, RECORDING).is_some(),
            is_drained: capture.as_ref().is_some_and(|capture| capture.is_drained),
            has_backlog: capture.is_some_and(|capture| capture.has_backlog),
            segment_age: options.segment_age,
        };
        let mut before = conditions::get(shown, HIBERNATING).cloned();
        let seen = schedule.status.as_ref().and_then(|status| status.stateful_set_generation);
        if let Some(before) = before.as_mut().filter(|before| may_have_run(&set, before, seen)) {
            UNSTORED.clone_into(&mut before.reason);
        }
        let verdict = decide(before.as_ref(), Scale::of(&set), facts, now).map(describe);
        let set_generation = set.metadata.generation.filter(|_| verdict.is_some());
        Ok(Self { verdict, set_generation })
    }

    /// Whether scheduled backups wait. They would only fail, unless they read a volume.
    pub(super) fn pauses_runs(&self, schedule: &EtcdBackupSchedule) -> bool {
        schedule.spec.template.spec.volume_snapshot.is_none()
            && self.verdict.as_ref().is_some_and(|(_, reason, _)| *reason != UNSTORED)
    }

    /// Sets the condition, and returns how soon it must be checked again.
    pub(super) fn write_to(
        &self,
        status: &mut EtcdBackupScheduleStatus,
        generation: Option<i64>,
        now: Timestamp,
    ) -> Option<SignedDuration> {
        status.stateful_set_generation = self.set_generation;
        let Some((is, reason, text)) = &self.verdict else {
            status.conditions.retain(|condition| condition.type_ != HIBERNATING);
            return None;
        };
        conditions::set(&mut status.conditions, HIBERNATING, *is, reason, text, generation, now);
        match *reason {
            UNSTORED => None,
            STORED => Some(RECHECK_STORED),
            _ => Some(RECHECK),
        }
    }
}

/// Whether etcd is not expected to run, and has no write that the store lacks.
pub(super) fn is_asleep(status: &EtcdBackupScheduleStatus) -> bool {
    let condition = conditions::get(&status.conditions, HIBERNATING);
    condition.is_some_and(|condition| [STORED, WAKING].contains(&condition.reason.as_str()))
}

/// Whether etcd is stopped, and may have writes that the store lacks.
pub(super) fn is_unstored(status: &EtcdBackupScheduleStatus) -> bool {
    conditions::get(&status.conditions, HIBERNATING).is_some_and(|found| found.reason == UNSTORED)
}

/// Scaling up and down again takes two generations.
fn may_have_run(set: &StatefulSet, before: &Condition, seen: Option<i64>) -> bool {
    let is_recreated =
        set.creation_timestamp().is_some_and(|time| time > before.last_transition_time);
    is_recreated || set.metadata.generation > seen.map(|generation| generation + 1)
}

fn decide(
    before: Option<&Condition>,
    scale: Scale,
    capture: CaptureFacts,
    now: Timestamp,
) -> Option<&'static str> {
    let state = before.map(|condition| condition.reason.as_str());
    let since = before.map_or(now, |condition| condition.last_transition_time.0);
    let age = Duration::try_from(now.duration_since(since)).unwrap_or_default();
    let is_uploaded = capture.is_drained && age >= capture.segment_age + SEAL_GRACE;
    let may_upload = capture.has_backlog || age < capture.segment_age + CAPTURE_GRACE;
    match (scale, state) {
        (Scale::Starting, Some(STORED)) => Some(WAKING),
        (Scale::Starting, Some(WAKING)) if age < WAKING_GRACE => Some(WAKING),
        (Scale::Running | Scale::Starting, _) => None,
        (Scale::Stopping, _) => Some(STOPPING),
        (Scale::Stopped, Some(STORED)) => Some(STORED),
        (Scale::Stopped, Some(UPLOADING)) if is_uploaded => Some(STORED),
        (Scale::Stopped, Some(UPLOADING)) if may_upload => Some(UPLOADING),
        (Scale::Stopped, None | Some(STOPPING)) if capture.is_recording => Some(UPLOADING),
        (Scale::Stopped, _) => Some(UNSTORED),
    }
}

fn describe(state: &'static str) -> Verdict {
    let (status, text) = match state {
        STOPPING => (ConditionStatus::False, "the StatefulSet is being scaled to 0"),
        UPLOADING => (ConditionStatus::Unknown, "waiting until etcd's last changes are stored"),
        STORED => {
            (ConditionStatus::True, "the StatefulSet has no replicas, and history is complete")
        }
        WAKING => (ConditionStatus::False, "waiting until a pod of the StatefulSet is ready"),
        _ => (
            ConditionStatus::False,
            "the operator did not see history being recorded until etcd stopped, so writes may be missing; scale the StatefulSet up until the Recording condition is true",
        ),
    };
    (status, state, text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The state after `state`, which was entered `seconds` ago.
    fn next(state: Option<&'static str>, seconds: i64, scale: Scale, works: bool) -> &'static str {
        let mut status = EtcdBackupScheduleStatus::default();
        let now = Timestamp::now();
        let since = now - SignedDuration::from_secs(seconds);
        let before = Hibernation { verdict: state.map(describe), set_generation: None };
        before.write_to(&mut status, None, since);
        let segment_age = Duration::from_secs(10);
        let capture = CaptureFacts {
            is_recording: works,
            is_drained: works,
            has_backlog: false,
            segment_age,
        };
        decide(status.conditions.first(), scale, capture, now).unwrap_or("none")
    }

    #[test]
    fn cluster_hibernates_only_after_a_working_capture_has_uploaded_everything() {
        assert_eq!(next(None, 0, Scale::Stopped, true), UPLOADING);
        assert_eq!(next(None, 0, Scale::Stopped, false), UNSTORED);
        assert_eq!(next(Some(UNSTORED), 60, Scale::Stopped, true), UNSTORED);
        assert_eq!(next(Some(UPLOADING), 5, Scale::Stopped, true), UPLOADING);
        assert_eq!(next(Some(UPLOADING), 60, Scale::Stopped, false), UPLOADING);
        assert_eq!(next(Some(UPLOADING), 90, Scale::Stopped, false), UNSTORED);
        assert_eq!(next(Some(UPLOADING), 60, Scale::Stopped, true), STORED);
        assert_eq!(next(Some(STORED), 86400, Scale::Stopped, false), STORED);
    }

    #[test]
    fn cluster_that_does_not_wake_is_judged_as_usual() {
        assert_eq!(next(Some(STORED), 86400, Scale::Starting, false), WAKING);
        assert_eq!(next(Some(WAKING), 60, Scale::Starting, false), WAKING);
        assert_eq!(next(Some(WAKING), 600, Scale::Starting, false), "none");
        assert_eq!(next(Some(WAKING), 60, Scale::Running, true), "none");
    }
}
