//! Decides what a restore does next: a pure function of the object, the observed state and the time.
//!
//! * A phase is a goal. Every decision again asks for whatever differs from that goal, so if an operator is killed before it has acted,
//!   the next one acts.
//! * The status is written before any action, so it has the old number of replicas before that is changed.
//! * Until [`Stopping`] nothing is changed, and a refusal has nothing to undo. From then on every failure leads to
//!   [`RollingBack`], which keeps a restored cluster that serves and has accepted writes.
//! * From then on the restore also holds its target and uses the spec that it started with (`status.begunWith`).
//! * Every decision first checks the volumes: if one was lost, etcd is not started again.

mod check;
mod confirm;
mod forward;
mod prepare;
mod rollback;
mod stop;
mod volumes;

pub(super) use volumes::find_deletion_on_scale_down;

use super::{
    claims::ClaimState, layout::StatefulSetLayout, logins::SecretLogin, obstacles::Obstacle,
    old_data::ServedData, spec_in_force, target::TargetSurvey,
};
use crate::{
    api::{
        EtcdRestore, EtcdRestoreStatus, OldMember, RestoreFailure, RestorePhase, RestoreSource,
        RestoredHistory, RestoredMember, StatefulSetTarget, VolumePhase,
    },
    conditions::{self, whole_seconds},
    failure::Failure,
    volume::VolumeReport,
};
use RestorePhase::{
    Building, Checking, Failed, Pending, RollingBack, Starting, Stopping, Succeeded, Swapping,
    Verifying,
};
use jiff::Timestamp;
use k8s_openapi::{
    api::{apps::v1::StatefulSet, core::v1::Pod},
    apimachinery::pkg::apis::meta::v1::Time,
};
use kube::{Resource, ResourceExt};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use units::Revision;

/// How long pods may take to end, or to start.
const POD_TIMEOUT_SECONDS: i64 = 600;
/// When to look again although no change was reported.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// When to look again if somebody else has to act first.
const SLOW_POLL_INTERVAL: Duration = Duration::from_secs(20);

/// A step on a volume that a Job carries out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum VolumeStep {
    /// Check everything that a build needs except the volume, before anything is changed.
    Probe,
    /// Keep the running pod's preStop hook from removing its member.
    Hold,
    /// Build new data beside the old.
    Build,
    /// Put the new data in place.
    Swap,
    /// Put the old data back.
    Undo,
}

impl VolumeStep {
    /// Whether the step fetches the point.
    pub(super) fn reads_source(self) -> bool {
        matches!(self, Self::Probe | Self::Build)
    }

    /// The name in labels and in the arguments of `lifeboat volume`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Probe => "probe",
            Self::Hold => "hold",
            Self::Build => "build",
            Self::Swap => "swap",
            Self::Undo => "undo",
        }
    }
}

/// The progress of a Job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JobProgress {
    /// The Job is running, or its pod is pending.
    Running {
        /// Why the pod has not started. None if it has.
        waits_for: Option<String>,
        /// When the newest pod was created.
        since: Option<Timestamp>,
        /// Whether any pod of the Job has started.
        begun: bool,
    },
    /// The Job is being deleted, and its pods may still exist.
    Terminating,
    /// The Job succeeded, with the report in its termination message.
    Succeeded(VolumeReport),
    /// The Job failed.
    Failed(String),
}

/// The replicas of a workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaCount {
    /// How many are requested.
    pub wanted: i32,
    /// How many exist.
    pub there: i32,
}

/// How often the latest backup is looked up while the restore is not confirmed.
pub(super) const SOURCE_REFRESH_INTERVAL: Duration = Duration::from_mins(5);

/// The backup that a source stands for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResolvedSource {
    /// The source with the backup's name in place of `latest`.
    pub source: RestoreSource,
    /// The name of the backup.
    pub backup: Option<String>,
    /// The revision of the backup.
    pub revision: Option<Revision>,
    /// The highest revision of the cluster in the store.
    pub highest: Revision,
    /// The members of the cluster that was backed up.
    pub members: Vec<RestoredMember>,
    /// A warning if the latest backup has a lower revision than an earlier one.
    pub fallen: Option<String>,
    /// The point that was chosen, if the store has history.
    pub history: Option<RestoredHistory>,
}

/// Why a source cannot be used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SourceError {
    /// Not now, but that may change.
    Temporary(Failure),
    /// Never.
    Permanent(Failure),
}

impl From<Failure> for SourceError {
    fn from(failure: Failure) -> Self {
        Self::Temporary(failure)
    }
}

impl From<kube::Error> for SourceError {
    fn from(error: kube::Error) -> Self {
        Self::Temporary(error.into())
    }
}

/// The observed state. Only what the phase needs is read.
#[derive(Clone, Debug, Default)]
pub struct ObservedState {
    /// The StatefulSet to restore.
    pub set: Option<StatefulSet>,
    /// The pods of the StatefulSet, and whether each is running.
    pub pods: BTreeMap<String, bool>,
    /// The same pods in full.
    pub pod_objects: Vec<Pod>,
    /// Why the spec cannot be completed from its schedule. Nothing else is read then.
    pub incomplete_spec: Option<Failure>,
    /// The controllers that would scale the StatefulSet back up.
    pub controllers: Vec<Obstacle>,
    /// The logins that must work on the restored data.
    pub logins: Vec<SecretLogin>,
    /// What the members serve before they are stopped, unless the status has that.
    pub old_members: Vec<OldMember>,
    /// All PersistentVolumeClaims in the namespace.
    pub claims: BTreeMap<String, ClaimState>,
    /// Whether the StatefulSet's Service publishes only the addresses of ready pods.
    pub hides_unready: bool,
    /// The cluster that will be replaced, or why its connection settings cannot be used.
    pub target: Option<Result<TargetSurvey, Failure>>,
    /// The revision of the restored cluster, if it serves when it is about to be rolled back.
    pub served_revision: Option<Revision>,
    /// Pods that use the one claim that is written to.
    pub users: Vec<String>,
    /// The Deployment to scale to 0 during the restore.
    pub deployment: Option<ReplicaCount>,
    /// The Jobs of this restore, by step and volume.
    pub jobs: BTreeMap<(VolumeStep, usize), JobProgress>,
    /// Jobs that were created from another `spec.job` than the current one.
    pub outdated: BTreeSet<(VolumeStep, usize)>,
    /// Jobs that have nothing more to do but will not end by themselves: a sidecar is still running, or Kubernetes
    /// would retry a permanent failure.
    pub lingering: BTreeSet<(VolumeStep, usize)>,
    /// The backup to restore, or why it cannot be used.
    pub source: Option<Result<ResolvedSource, SourceError>>,
    /// Differences between the restored cluster and the plan. None if the members were not asked.
    pub faults: Option<Vec<String>>,
    /// What etcd serves after a rollback. None if it was not asked.
    pub serves: Option<ServedData>,
    /// The name of another restore that holds the target.
    pub other: Option<String>,
}

impl ObservedState {
    pub(super) fn find_pod(&self, name: &str) -> Option<&Pod> {
        self.pod_objects.iter().find(|pod| pod.name_any() == name)
    }
}

/// Something to do in Kubernetes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RestoreAction {
    /// Scale the StatefulSet.
    ScaleStatefulSet(i32),
    /// Scale the suspended Deployment.
    ScaleDeployment(i32),
    /// Create the Job of a step for a volume.
    StartJob(VolumeStep, usize),
    /// Delete a Job with its pods.
    DeleteJob(VolumeStep, usize),
    /// Add the finalizer, or remove it.
    SetFinalizer(bool),
}

/// What to do next.
#[derive(Clone, Debug, PartialEq)]
pub struct RestoreDecision {
    /// The new status, which is written first.
    pub status: EtcdRestoreStatus,
    /// The actions that follow.
    pub actions: Vec<RestoreAction>,
    /// When to look again, if no change is reported earlier.
    pub again: Option<Duration>,
}

/// How a phase continues.
enum PhaseOutcome {
    /// Stay in the phase: reason, message, and when to look again.
    Stay(String, String, Option<Duration>),
    Go(RestorePhase),
    /// Roll back because of this failure: reason and message.
    Fail(&'static str, String),
    /// Refuse the restore before anything was changed: reason and message.
    Refuse(&'static str, String),
    /// End as failed, with nothing more to do: reason and message.
    End(String, String),
}

/// The condition that reports a change of the spec that came too late.
pub const SPEC_CHANGED: &str = "SpecChanged";

/// The condition with the warnings about the data that is restored.
pub const SOURCE_WARNING: &str = "SourceWarning";

/// The condition that reports writes which a rollback took out of use.
pub const WRITES_DISCARDED: &str = "WritesDiscarded";

/// The condition that warns if the latest backup has older data than an earlier one.
const REVISION_FALLEN: &str = "RevisionFallen";

/// The finalizer that keeps an object until its cluster runs again.
pub const FINALIZER: &str = "lifeboat.dev/restore";

/// Kind and name of what is written to, such as `statefulset` and `etcd`.
pub fn target_kind_and_name(restore: &EtcdRestore) -> Option<(&'static str, &str)> {
    let target = &restore.spec.target;
    match (&target.stateful_set, &target.pvc, &target.files) {
        (Some(set), None, None) => Some(("statefulset", &set.name)),
        (None, Some(pvc), None) => Some(("persistentvolumeclaim", &pvc.claim_name)),
        (None, None, Some(files)) => Some(("persistentvolumeclaim", &files.claim_name)),
        _ => None,
    }
}

/// Whether the restore has started and not ended.
pub fn is_active(phase: RestorePhase) -> bool {
    !matches!(phase, Pending | Succeeded | Failed)
}

/// Whether the restore holds its target. Before that, it only reads.
pub fn holds_target(phase: RestorePhase) -> bool {
    is_active(phase) && phase != Checking
}

/// Whether etcd has been started on the restored data, and has not been stopped since.
pub(super) fn runs_on_new_data(status: &EtcdRestoreStatus, seen: &ObservedState) -> bool {
    status.volumes.iter().all(|volume| volume.phase == VolumePhase::Swapped)
        && seen.set.as_ref().is_some_and(|set| wanted_replicas(set) > 0)
}

/// Decides what to do next.
pub fn decide_next(restore: &EtcdRestore, seen: &ObservedState, now: Timestamp) -> RestoreDecision {
    let changed = spec_in_force::ignored_changes(restore);
    let restore = &spec_in_force::with_started_spec(restore);
    let status = restore.status.clone().unwrap_or_default();
    let mut phase = status.phase.unwrap_or_default();
    let mut turn = DecisionBuilder { restore, seen, now, status, actions: Vec::new() };
    turn.report_ignored_changes(&changed);
    let held = restore.finalizers().iter().any(|finalizer| finalizer == FINALIZER);
    if matches!(phase, Succeeded | Failed) {
        turn.actions.extend(held.then_some(RestoreAction::SetFinalizer(false)));
        turn.release_volumes();
        return turn.into_decision(None);
    }
    if let Some(failure) = &seen.incomplete_spec {
        let outcome = check::retry_later(failure.reason.as_str(), &failure.text());
        let again = turn.apply_outcome(phase, outcome);
        return turn.into_decision(again);
    }
    if phase == Checking && !turn.is_still_confirmed() {
        turn.reset_status();
        phase = Pending;
    }
    let next = turn.next(phase);
    let again = turn.apply_outcome(phase, next);
    let active = holds_target(turn.status.phase.unwrap_or_default());
    if active && !held && turn.restore.meta().deletion_timestamp.is_none() {
        turn.actions.insert(0, RestoreAction::SetFinalizer(true));
    }
    turn.into_decision(again)
}

struct DecisionBuilder<'a> {
    restore: &'a EtcdRestore,
    seen: &'a ObservedState,
    now: Timestamp,
    status: EtcdRestoreStatus,
    actions: Vec<RestoreAction>,
}

impl<'a> DecisionBuilder<'a> {
    fn into_decision(self, again: Option<Duration>) -> RestoreDecision {
        RestoreDecision { status: self.status, actions: self.actions, again }
    }

    /// Deletes the Jobs that mount a volume. Even a finished pod keeps its claim from being deleted.
    fn release_volumes(&mut self) {
        for (&(step, index), progress) in &self.seen.jobs {
            if step != VolumeStep::Probe && *progress != JobProgress::Terminating {
                self.actions.push(RestoreAction::DeleteJob(step, index));
            }
        }
    }

    fn next(&mut self, phase: RestorePhase) -> PhaseOutcome {
        let deleted = self.restore.meta().deletion_timestamp.is_some();
        if holds_target(phase)
            && let Some(next) = self.guard_volumes(phase)
        {
            return next;
        }
        match phase {
            Pending | Checking if deleted => {
                PhaseOutcome::Refuse("Deleted", "the EtcdRestore was deleted".to_owned())
            }
            Stopping | Building | Swapping | Starting | Verifying if deleted => {
                PhaseOutcome::Fail("Deleted", "the EtcdRestore was deleted".to_owned())
            }
            Pending => self.await_confirmation(),
            Checking => self.check_until_deadline(),
            Stopping => self.stop_etcd(),
            Building => self.build_data(),
            Swapping => self.swap_data(),
            Starting => self.start_etcd(),
            Verifying => self.verify_cluster(),
            RollingBack => self.roll_back(),
            Succeeded | Failed => unreachable!("an end has no next"),
        }
    }

    /// Writes the outcome of a phase to the status. Returns when to look again.
    fn apply_outcome(&mut self, phase: RestorePhase, next: PhaseOutcome) -> Option<Duration> {
        let generation = self.restore.meta().generation;
        self.status.observed_generation = generation;
        let (reason, message, again) = match next {
            PhaseOutcome::Stay(reason, message, again) => {
                self.enter_phase(phase);
                (reason, message, again)
            }
            PhaseOutcome::Go(Succeeded) => {
                self.enter_phase(Succeeded);
                let text = self.success_message() + &self.describe_resumption();
                let (conditions, now) = (&mut self.status.conditions, self.now);
                conditions::set(conditions, "Succeeded", true, "Restored", &text, generation, now);
                return None;
            }
            PhaseOutcome::End(reason, message) => {
                self.enter_phase(Failed);
                (reason, message, None)
            }
            PhaseOutcome::Go(next) => {
                if holds_target(next) && !holds_target(phase) {
                    self.status.begun_with = Some(spec_in_force::spec_as_json(self.restore));
                }
                self.enter_phase(next);
                (format!("{next:?}"), phase_message(next).to_owned(), Some(Duration::ZERO))
            }
            PhaseOutcome::Refuse(reason, message) => {
                self.status.failure = Some(RestoreFailure {
                    phase,
                    reason: reason.to_owned(),
                    message: message.clone(),
                });
                self.enter_phase(Failed);
                let resume = self.describe_resumption();
                (reason.to_owned(), format!("{message}; nothing was changed{resume}"), None)
            }
            PhaseOutcome::Fail(reason, message) => {
                self.status.failure = Some(RestoreFailure {
                    phase,
                    reason: reason.to_owned(),
                    message: message.clone(),
                });
                self.actions.clear();
                self.status.stopped_generation = None;
                self.enter_phase(RollingBack);
                (
                    reason.to_owned(),
                    format!("{message}; rolling back to the old data"),
                    Some(Duration::ZERO),
                )
            }
        };
        let (conditions, now) = (&mut self.status.conditions, self.now);
        conditions::set(conditions, "Succeeded", false, &reason, &message, generation, now);
        again
    }

    fn enter_phase(&mut self, phase: RestorePhase) {
        // Starting and verifying share one deadline.
        let goes_on = self.status.phase == Some(Starting) && phase == Verifying;
        if self.status.phase != Some(phase) && !goes_on {
            self.status.phase_since = Some(whole_seconds(self.now));
        }
        if matches!(phase, Succeeded | Failed) {
            self.status.finished_at = Some(whole_seconds(self.now));
        }
        self.status.phase = Some(phase);
    }

    fn success_message(&self) -> String {
        let revision = self.status.restored_revision.or(self.status.revision);
        let revision = revision.map_or_else(String::new, |at| format!(" at revision {at}"));
        let old = self.old_data_path();
        let members = match self.status.volumes.len() {
            1 => "1 member is".to_owned(),
            count => format!("{count} members are"),
        };
        match &self.restore.spec.target.stateful_set {
            Some(_) => format!(
                "{members} serving the restored data{revision}; the old data is kept in each volume as {old}"
            ),
            None => "the backup was restored to the volume".to_owned(),
        }
    }

    /// The path of the old data, or only its name if the volumes differ.
    fn old_data_path(&self) -> String {
        let name = format!("member.lifeboat-{}", self.run_name());
        let mut directories = self.status.volumes.iter().map(|volume| volume.kept_in.as_ref());
        match directories.next().flatten() {
            Some(first) if directories.all(|other| other == Some(first)) => {
                format!("{first}/{name}")
            }
            _ => name,
        }
    }

    fn layout(&self) -> Option<StatefulSetLayout<'a>> {
        let set = self.seen.set.as_ref()?;
        StatefulSetLayout::read(set, self.stateful_set_target()?, self.member_count()).ok()
    }

    fn has_annotation(&self, name: &str) -> bool {
        self.restore.annotations().get(name).is_some_and(|value| value == "true")
    }

    fn run_name(&self) -> &str {
        self.status.run.as_deref().unwrap_or_default()
    }

    /// Seconds since the phase started.
    fn seconds_in_phase(&self) -> i64 {
        let since = self.status.phase_since.as_ref().map_or(self.now, |Time(since)| *since);
        self.now.duration_since(since).as_secs()
    }

    /// Seconds since that time, or else since the phase started.
    fn seconds_since(&self, since: Option<Timestamp>) -> i64 {
        since.map_or_else(
            || self.seconds_in_phase(),
            |since| self.now.duration_since(since).as_secs(),
        )
    }

    /// Warns if the latest backup has a lower revision than an earlier one.
    fn report_fallen_revision(&mut self, found: &ResolvedSource) {
        // A choice that is kept is looked up by its name, which tells nothing of other backups.
        if found.history.is_some() && found.history == self.status.history {
            return;
        }
        let generation = self.restore.meta().generation;
        let (conditions, now) = (&mut self.status.conditions, self.now);
        match &found.fallen {
            Some(text) => conditions::set(
                conditions,
                REVISION_FALLEN,
                true,
                REVISION_FALLEN,
                text,
                generation,
                now,
            ),
            None => conditions.retain(|condition| condition.type_ != REVISION_FALLEN),
        }
    }

    /// Reports which changes of the spec came too late.
    fn report_ignored_changes(&mut self, fields: &[&str]) {
        let generation = self.restore.meta().generation;
        if fields.is_empty() {
            self.status.conditions.retain(|condition| condition.type_ != SPEC_CHANGED);
            return;
        }
        let text = format!(
            "{} changed after the restore started, and the change is ignored: only job and readySeconds can still be changed; \
             delete the EtcdRestore to stop it, or create a new EtcdRestore to restore something else",
            fields.join(", ")
        );
        let conditions = &mut self.status.conditions;
        conditions::set(conditions, SPEC_CHANGED, true, "Ignored", &text, generation, self.now);
    }

    fn stateful_set_target(&self) -> Option<&StatefulSetTarget> {
        self.restore.spec.target.stateful_set.as_ref()
    }
}

fn stay_in_phase(reason: &str, message: &str, again: Option<Duration>) -> PhaseOutcome {
    PhaseOutcome::Stay(reason.to_owned(), message.to_owned(), again)
}

pub(super) fn wanted_replicas(set: &StatefulSet) -> i32 {
    set.spec.as_ref().and_then(|spec| spec.replicas).unwrap_or(1)
}

fn phase_message(phase: RestorePhase) -> &'static str {
    match phase {
        Checking => "checking the source and target",
        Stopping => "stopping etcd",
        Building => "building the new data next to the old data",
        Swapping => "swapping the new data into place",
        Starting => "starting etcd",
        Verifying => "verifying membership, health and HashKV",
        Pending | RollingBack | Succeeded | Failed => "",
    }
}

fn member_names(members: &[RestoredMember]) -> String {
    members.iter().map(|member| member.name.as_str()).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod guarantees;
#[cfg(test)]
mod interference;
#[cfg(test)]
mod safety;
#[cfg(test)]
mod tests;
