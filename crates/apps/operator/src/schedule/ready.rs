//! The verdict on a schedule: whether backups are being stored, up to when the cluster can be
//! restored, and what needs attention. No function does I/O, and no verdict stops a run.
//!
//! `Ready` reports obstacles that Kubernetes objects show. `Protected` renders the verdict of the
//! `status` crate, and `ATTENTION` lists both.

use super::{
    RETAINED, REVISION_FALLEN,
    capture::choose_capture_options,
    findings::explain,
    finish_time,
    hibernation::{HIBERNATING, is_asleep},
    is_active, phase_of,
    recording::{MESSAGE_BYTES_MAX, RECORDING, STARTING, SUSPENDED},
    shared_name::{CONCURRENT, NAME_SHARED},
    start_delay,
};
use crate::{
    api::{
        BackupPhase, BackupStore, EtcdBackup, EtcdBackupSchedule, EtcdBackupScheduleStatus,
        ProtectionCheck, RunAs,
    },
    backup::stored::STORED,
    conditions::{self, find_false, find_true, whole_seconds},
    failure::Failure,
    store::DECRYPTABLE,
};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::ResourceExt;
use repository::BackupId;
use status::{Check, ClusterStatus, Finding, FindingKind};

pub(super) const READY: &str = "Ready";
pub(super) const PROTECTED: &str = "Protected";
const NOT_RECORDING: &str = "HistoryNotRecording";

/// The reason while the last backup is a failed one.
const BACKUP_FAILED: &str = "BackupFailed";
const BACKUP_BLOCKED: &str = "BackupBlocked";
const NOT_CREATED: &str = "BackupNotCreated";

/// A delay by jitter that is too short to mention.
const SHORT_DELAY: SignedDuration = SignedDuration::from_mins(10);

/// How long a backup's pod may be pending, as it is while its image is pulled.
const POD_GRACE: SignedDuration = SignedDuration::from_mins(1);

/// The same for a pod whose volume is first created from a snapshot.
const VOLUME_GRACE: SignedDuration = SignedDuration::from_mins(10);

/// How long a capture may be starting.
const CAPTURE_GRACE: SignedDuration = SignedDuration::from_mins(5);

/// How long a backup that reports no problem may take if later runs are skipped for it.
const RUN_GRACE: SignedDuration = SignedDuration::from_hours(1);

/// Everything that the verdict depends on.
pub(super) struct ScheduleFacts<'a> {
    pub(super) schedule: &'a EtcdBackupSchedule,
    /// The new status, still with the previous verdict.
    pub(super) status: &'a EtcdBackupScheduleStatus,
    pub(super) children: &'a [EtcdBackup],
    pub(super) store: Result<&'a BackupStore, &'a Failure>,
    /// Why the EtcdBackup that is due could not be created.
    pub(super) not_created: Option<&'a Failure>,
    /// Why a new schedule cannot use its cluster.
    pub(super) not_connected: Option<&'a Failure>,
    pub(super) protection: Option<&'a ClusterStatus>,
    pub(super) now: Timestamp,
}

pub(super) struct ScheduleVerdict {
    pub(super) is_ready: bool,
    pub(super) reason: String,
    pub(super) message: String,
    pub(super) restorable_until: Option<Timestamp>,
    pub(super) attention: Vec<String>,
    protection: Option<ClusterStatus>,
    /// Each finding of `protection`, with its remedy.
    explanations: Vec<String>,
}

/// The reason and message of a false `Ready` condition.
type Obstacle<'a> = (&'a str, String);

pub(super) fn judge_schedule(facts: &ScheduleFacts<'_>) -> ScheduleVerdict {
    let is_asleep = is_asleep(facts.status);
    let obstacle = facts
        .find_spec_obstacle()
        .or_else(|| facts.find_uncreated_backup())
        // A backup that was running when etcd stopped says nothing about a hibernating cluster.
        .or_else(|| facts.find_failed_backup().filter(|_| !is_asleep))
        .or_else(|| facts.find_blocked_backup().filter(|_| !is_asleep))
        .or_else(|| facts.find_store_obstacle())
        .or_else(|| facts.not_connected.map(|failure| (failure.reason.as_str(), failure.text())))
        .or_else(|| facts.find_unrestorable_backup());
    let is_ready = obstacle.is_none();
    let (reason, message) = obstacle.unwrap_or_else(|| match is_asleep {
        true => (HIBERNATING, "backups resume when the StatefulSet is scaled up".to_owned()),
        false => ("Scheduled", facts.describe_runs()),
    });
    let explanations = facts.protection.into_iter().flat_map(|verdict| {
        let findings = verdict.attention.iter();
        findings.map(move |finding| explain(facts.schedule, facts.status, verdict, finding))
    });
    ScheduleVerdict {
        is_ready,
        reason: reason.to_owned(),
        message,
        restorable_until: facts.find_restorable_point(),
        attention: facts.list_attention(),
        protection: facts.protection.cloned(),
        explanations: explanations.collect(),
    }
}

impl ScheduleVerdict {
    pub(super) fn write_to(
        &self,
        status: &mut EtcdBackupScheduleStatus,
        generation: Option<i64>,
        now: Timestamp,
    ) {
        let Self { is_ready, reason, message, .. } = self;
        conditions::set(&mut status.conditions, READY, *is_ready, reason, message, generation, now);
        status.restorable_until = self.restorable_until.map(whole_seconds);
        status.attention = Some(self.attention.join(",")).filter(|text| !text.is_empty());
        let checks = self.protection.iter().flat_map(|verdict| &verdict.checks);
        status.checks = checks.map(describe_check).collect();
        let conditions = &mut status.conditions;
        let Some(ClusterStatus { protected, attention, .. }) = &self.protection else {
            return conditions.retain(|condition| condition.type_ != PROTECTED);
        };
        let reason = attention.first().map_or("NoFindings".to_owned(), name_finding);
        let mut text = self.explanations.join("\n");
        if text.is_empty() && *protected {
            text += "status.checks has the evidence";
        }
        text.truncate(text.floor_char_boundary(MESSAGE_BYTES_MAX));
        conditions::set(conditions, PROTECTED, *protected, &reason, &text, generation, now);
    }
}

fn describe_check(check: &Check) -> ProtectionCheck {
    // Writing the status triggers the schedule, which may list the store again. With exact times,
    // that would never end.
    let to_minute = |time: Timestamp| Timestamp::from_second(time.as_second() / 60 * 60).ok();
    ProtectionCheck {
        name: check.name.name().to_owned(),
        result: check.result.name().to_owned(),
        reason: check.reason[..check.reason.floor_char_boundary(MESSAGE_BYTES_MAX)].to_owned(),
        evidence_time: check.evidence_time.and_then(to_minute).map(Time),
    }
}

/// Remembers when a backup last failed, as its object may be deleted.
pub(super) fn record_last_failure(status: &mut EtcdBackupScheduleStatus, children: &[EtcdBackup]) {
    let failed = children.iter().filter(|child| phase_of(child) == BackupPhase::Failed);
    let newest = failed.filter_map(finish_time).max();
    let before = status.last_failure_time.as_ref().map(|Time(at)| *at);
    status.last_failure_time = newest.max(before).map(Time);
}

impl ScheduleFacts<'_> {
    fn find_spec_obstacle(&self) -> Option<Obstacle<'_>> {
        // With invalid history backups continue, but no capture has metrics for an alert.
        let failure = start_delay(self.schedule)
            .err()
            .or_else(|| self.store.err().cloned())
            .or_else(|| choose_capture_options(self.schedule).err())
            .or_else(|| {
                self.store.ok().filter(|_| needs_pods(self.schedule))?.check_usable_in_pods().err()
            });
        match failure {
            Some(failure) => Some((failure.reason.as_str(), failure.text())),
            None => self.schedule.spec.suspend.then(|| (SUSPENDED, "spec.suspend is set".into())),
        }
    }

    fn find_uncreated_backup(&self) -> Option<Obstacle<'_>> {
        match self.not_created {
            Some(failure) => {
                Some((NOT_CREATED, format!("cannot create an EtcdBackup: {}", failure.text())))
            }
            // The run has missed its starting deadline, so only the next one can show a change.
            None if self.status.active.is_none() => self.repeat_obstacle(NOT_CREATED),
            None => None,
        }
    }

    /// Applies until a backup succeeds.
    fn find_failed_backup(&self) -> Option<Obstacle<'_>> {
        let Time(at) = self.status.last_failure_time.as_ref()?;
        // If both ended in the same second, the failure may be the later one.
        if self.status.last_success_time.as_ref().is_some_and(|Time(success)| success > at) {
            return None;
        }
        let is_last_failure = |child: &&EtcdBackup| {
            phase_of(child) == BackupPhase::Failed && finish_time(child) == Some(*at)
        };
        let Some(child) = self.children.iter().find(is_last_failure) else {
            let unexplained = (BACKUP_FAILED, format!("the last backup failed at {at}"));
            return self.repeat_obstacle(BACKUP_FAILED).or(Some(unexplained));
        };
        let why = conditions::get(conditions_of(child), "Succeeded").map_or("", |it| &it.message);
        let text = format!(
            "EtcdBackup {} failed: {why}; no backup runs until the next scheduled time; to run one now: kubectl annotate etcdbackupschedule {} lifeboat.dev/run-now=\"$(date +%s)\" --overwrite",
            child.name_any(),
            self.schedule.name_any()
        );
        Some((BACKUP_FAILED, text))
    }

    /// A blocked backup stays blocked while it starts or retries, so that alerts are not reset.
    fn find_blocked_backup(&self) -> Option<Obstacle<'_>> {
        let child = self.children.iter().find(|child| is_active(child))?;
        let (name, status) = (child.name_any(), child.status.clone().unwrap_or_default());
        let progress = conditions::get(&status.conditions, "Succeeded");
        let pod_grace = if status.volume_snapshot.is_some() { VOLUME_GRACE } else { POD_GRACE };
        let is_starting =
            status.started_at.as_ref().is_some_and(|at| !self.is_older(at, pod_grace));
        let has_problem = progress.is_some_and(|progress| match progress.reason.as_str() {
            "Running" | "Queued" | "HandedOver" => false,
            "SnapshotNotReady" => phase_of(child) != BackupPhase::Running,
            "PodWaits" => !is_starting,
            _ => true,
        });
        let is_overdue = child.creation_timestamp().is_some_and(|created| {
            self.is_older(&created, RUN_GRACE)
                && self.status.last_schedule_time.as_ref().is_some_and(|slot| slot.0 > created.0)
        });
        if has_problem || is_overdue {
            let why = progress.map_or("it has not started", |progress| &progress.message);
            let text = format!("later runs are skipped until EtcdBackup {name} ends: {why}");
            return Some((BACKUP_BLOCKED, text));
        }
        self.repeat_obstacle(BACKUP_BLOCKED)
            .filter(|(_, text)| status.attempts > Some(1) || (is_starting && text.contains(&name)))
    }

    fn find_store_obstacle(&self) -> Option<Obstacle<'_>> {
        let store = self.store.ok()?;
        let unusable = find_false(self.store_conditions(), READY)
            .filter(|_| !has_own_identity(self.schedule, store));
        // A missing key may be kept elsewhere. A wrong one suggests that nobody has the right one.
        let wrong_key = find_false(self.store_conditions(), DECRYPTABLE);
        let found = unusable.or(wrong_key.filter(|found| found.reason == "KeyUnfit"))?;
        Some((&found.reason, format!("BackupStore {}: {}", store.name_any(), found.message)))
    }

    fn find_unrestorable_backup(&self) -> Option<Obstacle<'_>> {
        if let Some(shared) = self.find_concurrent_cluster() {
            return Some((NAME_SHARED, shared.message.clone()));
        }
        let text = format!("the last backup is not restorable: {}", self.find_loss()?.message);
        Some(("BackupLost", text))
    }

    fn describe_runs(&self) -> String {
        match start_delay(self.schedule) {
            Ok(delay) if delay >= SHORT_DELAY => format!(
                "backups run on schedule; each starts {delay:#} after its scheduled time (this schedule's fixed offset within jitterSeconds)"
            ),
            _ => "backups run on schedule".to_owned(),
        }
    }

    /// Falls back on the schedule's own objects if the repository is unreadable or shared.
    fn find_restorable_point(&self) -> Option<Timestamp> {
        if let Some(verdict) = self.protection
            && verdict.find(FindingKind::RepositoryError).is_none()
            && self.find_concurrent_cluster().is_none()
        {
            return verdict.restorable_until.map(|point| point.time);
        }
        let last = self.status.last_success_backup.as_ref().filter(|_| self.find_loss().is_none());
        let stored =
            self.children.iter().filter(|child| find_true(conditions_of(child), STORED).is_some());
        let backups = stored.filter_map(|child| child.status.as_ref()?.backup.as_ref()).chain(last);
        let times = backups.filter_map(|name| name.parse().ok().map(BackupId::started));
        // Under a shared name, the latest history may be the other cluster's.
        let history =
            self.status.history.as_ref().filter(|_| self.find_concurrent_cluster().is_none());
        times.chain(history.and_then(|history| Some(history.recoverable_until.as_ref()?.0))).max()
    }

    fn list_attention(&self) -> Vec<String> {
        let Self { status, .. } = self;
        let is_false = |type_| find_false(&status.conditions, type_).is_some();
        let is_true = |type_| find_true(&status.conditions, type_).is_some();
        let recording = conditions::get(&status.conditions, RECORDING);
        let is_unrecorded = recording.is_some_and(|found| match found.reason.as_str() {
            SUSPENDED | HIBERNATING => false,
            STARTING => self.is_older(&found.last_transition_time, CAPTURE_GRACE),
            _ => !is_true(RECORDING),
        });
        let problems = [
            (is_true(NAME_SHARED), NAME_SHARED),
            (is_unrecorded, NOT_RECORDING),
            (is_false("VerificationPassed"), "VerificationFailed"),
            (status.verify.as_ref().is_some_and(|it| it.blocked.is_some()), "VerificationBlocked"),
            (is_false("DrillPassed"), "DrillFailed"),
            (status.drill.as_ref().is_some_and(|it| it.blocked.is_some()), "DrillBlocked"),
            (is_false(RETAINED), "RetentionFailing"),
            (is_true(REVISION_FALLEN), REVISION_FALLEN),
        ];
        let key = find_false(self.store_conditions(), DECRYPTABLE).map(|it| it.reason.as_str());
        let problems = problems.into_iter().filter_map(|(applies, name)| applies.then_some(name));
        let mut names: Vec<_> = key.into_iter().chain(problems).map(str::to_owned).collect();
        for name in self.protection.iter().flat_map(|it| &it.attention).map(name_finding) {
            if !names.contains(&name) {
                names.push(name);
            }
        }
        names
    }

    /// Why the last backup is missing or damaged. Retention prunes it only if there is a later one.
    fn find_loss(&self) -> Option<&Condition> {
        let last = self.status.last_success_backup.as_ref()?;
        let mut statuses = self.children.iter().filter_map(|child| child.status.as_ref());
        let status = statuses.find(|status| status.backup.as_ref() == Some(last))?;
        find_false(&status.conditions, STORED).filter(|lost| lost.reason != "Pruned")
    }

    fn find_concurrent_cluster(&self) -> Option<&Condition> {
        find_true(&self.status.conditions, NAME_SHARED).filter(|found| found.reason == CONCURRENT)
    }

    /// The previous verdict's obstacle, if it had this reason.
    fn repeat_obstacle(&self, reason: &str) -> Option<Obstacle<'_>> {
        let before = find_false(&self.status.conditions, READY).filter(|it| it.reason == reason)?;
        Some((&before.reason, before.message.clone()))
    }

    fn store_conditions(&self) -> &[Condition] {
        self.store.ok().and_then(|store| store.status.as_ref()).map_or(&[], |it| &it.conditions)
    }

    fn is_older(&self, Time(at): &Time, age: SignedDuration) -> bool {
        self.now.duration_since(*at) >= age
    }
}

/// The name of a finding in `ATTENTION` and as a reason.
fn name_finding(finding: &Finding) -> String {
    match finding.kind {
        FindingKind::RevisionFell => REVISION_FALLEN.to_owned(),
        FindingKind::HistoryBehind => NOT_RECORDING.to_owned(),
        kind => format!("{kind:?}"),
    }
}

/// Whether the spec asks for pods that use the store.
fn needs_pods(schedule: &EtcdBackupSchedule) -> bool {
    let spec = &schedule.spec;
    spec.template.spec.runs_in_job()
        || spec.history.as_ref().is_some_and(|history| history.run_as == Some(RunAs::Job))
        || spec.drill.is_some()
        || spec.verify.is_some()
}

/// A Job with its own cloud identity may use a store that the operator cannot.
pub(super) fn has_own_identity(schedule: &EtcdBackupSchedule, store: &BackupStore) -> bool {
    schedule.spec.template.spec.runs_in_job() && store.spec.credentials.is_none()
}

pub(super) fn conditions_of(child: &EtcdBackup) -> &[Condition] {
    child.status.as_ref().map_or(&[], |status| &status.conditions)
}

#[cfg(test)]
pub(super) mod tests;
