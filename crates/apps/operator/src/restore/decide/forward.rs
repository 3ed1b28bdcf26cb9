//! The steps after etcd is stopped: build new data, swap, start etcd, verify.

use super::{
    DecisionBuilder, JobProgress, POD_TIMEOUT_SECONDS, POLL_INTERVAL, PhaseOutcome, RestoreAction,
    Starting, Succeeded, Swapping, Verifying, VolumeStep, stay_in_phase, wanted_replicas,
};
use crate::{
    api::{BumpRevision, VolumePhase},
    conditions::whole_seconds,
    failure::ConditionReason,
    volume::{BuiltData, VolumeReport},
};
use history::RestorePoint;
use kube::ResourceExt;
use restore::has_margin;
use units::Revision;

/// The reason if etcd would look for its data elsewhere.
pub(super) const DATA_DIR_MOVED: &str = "DataDirMoved";

/// A running operator notices within this time that a deadline has passed.
const DEADLINE_NOTICE_SECONDS: i64 = 120;

impl DecisionBuilder<'_> {
    /// Runs the Jobs of a step, one for each of these volumes, until all have succeeded.
    pub(super) fn run_jobs(
        &mut self,
        step: VolumeStep,
        volumes: &[usize],
        done: VolumePhase,
    ) -> Result<(), PhaseOutcome> {
        let mut waits = Vec::new();
        for &index in volumes {
            let claim = self.status.volumes[index].claim.clone();
            let job_key = (step, index);
            let is_outdated = self.seen.outdated.contains(&job_key);
            let lingers = self.seen.lingering.contains(&job_key);
            match self.seen.jobs.get(&job_key) {
                // The Job's result is recorded, but its volume is in use until the Job is gone.
                Some(JobProgress::Terminating) => waits.push(claim),
                Some(_) if self.status.volumes[index].phase == done && lingers => {
                    self.actions.push(RestoreAction::DeleteJob(step, index));
                    waits.push(format!(
                        "{claim} (terminating its pod because another container is still running)"
                    ));
                }
                _ if self.status.volumes[index].phase == done => {}
                None => {
                    self.actions.push(RestoreAction::StartJob(step, index));
                    waits.push(claim);
                }
                Some(JobProgress::Failed(why)) => {
                    return Err(PhaseOutcome::Fail(
                        failure_reason(step),
                        format!("volume {claim}: {why}"),
                    ));
                }
                Some(JobProgress::Running { waits_for: Some(_), .. }) if is_outdated => {
                    self.actions.push(RestoreAction::DeleteJob(step, index));
                    waits.push(format!("{claim} (recreating its pod because spec.job changed)"));
                }
                Some(JobProgress::Running { waits_for: Some(why), since, .. }) => {
                    if self.seconds_since(*since) > POD_TIMEOUT_SECONDS {
                        let text = format!("volume {claim}: its pod has not started: {why}");
                        return Err(PhaseOutcome::Fail(failure_reason(step), text));
                    }
                    waits.push(format!("{claim} ({why}; spec.job may be corrected)"));
                }
                Some(JobProgress::Running { waits_for: None, .. }) => waits.push(claim),
                Some(JobProgress::Succeeded(answer)) => {
                    self.status.rolled_back_revision =
                        self.status.rolled_back_revision.max(answer.undone_revision);
                    let volume = &mut self.status.volumes[index];
                    volume.kept_in = answer.kept_in.clone().or(volume.kept_in.take());
                    volume.was_replaced |= answer.was_replaced;
                    let is_known = step != VolumeStep::Build || self.record_built_data(answer)?;
                    if is_known {
                        self.status.volumes[index].phase = done;
                    }
                    if lingers || !is_known {
                        self.actions.push(RestoreAction::DeleteJob(step, index));
                        waits.push(claim);
                    }
                }
            }
        }
        match waits.is_empty() {
            true => Ok(()),
            false => {
                let text = format!("{} volume {}", step.as_str(), waits.join(", "));
                Err(stay_in_phase(progress_reason(step), &text, Some(POLL_INTERVAL)))
            }
        }
    }

    /// Records revision and hash of the new data, which must be the same for all members. Returns false if the build
    /// must be repeated: its termination message was lost, or its revision is too low.
    fn record_built_data(&mut self, answer: &VolumeReport) -> Result<bool, PhaseOutcome> {
        if self.stateful_set_target().is_none() {
            return Ok(true);
        }
        let Some(built) = answer.built else { return Ok(false) };
        self.check_unstored_writes(&built)?;
        if !self.accept_revision(&built) {
            return Ok(false);
        }
        let built = (Some(built.revision), Some(built.hash_kv));
        let known = (self.status.restored_revision, self.status.hash_kv);
        if known != (None, None) && known != built {
            let text =
                "the restored data differs between members: the source changed during the restore";
            return Err(PhaseOutcome::Fail("BuildFailed", text.to_owned()));
        }
        (self.status.restored_revision, self.status.hash_kv) = built;
        Ok(true)
    }

    /// Fails if `latest` would discard writes that only a stopped member has. History of a cluster
    /// that was serving has been waited for.
    fn check_unstored_writes(&self, built: &BuiltData) -> Result<(), PhaseOutcome> {
        let Some(history) = &self.status.history else { return Ok(()) };
        let stored = history.recorded_revision;
        let expects_all = matches!(history.asked.at.parse(), Ok(RestorePoint::Latest))
            && stored > Revision::UNSET
            && self.status.old_members.is_empty()
            && !self.restore.spec.accept_loss;
        let Some(last) = built.last_write.filter(|last| expects_all && *last > stored) else {
            return Ok(());
        };
        let text = format!(
            "a volume has writes up to revision {last}, but history ends at revision {stored}; run etcd until history has them, or to discard them, create another EtcdRestore with `acceptLoss: true`"
        );
        Err(PhaseOutcome::Fail(ConditionReason::KnownLoss.as_str(), text))
    }

    /// Whether new data starts safely above the old data of all volumes so far.
    ///
    /// The old volumes can only be read by the builds. If one is far ahead of what the store and
    /// the members reported, all volumes are built again, because they need the same revision.
    fn accept_revision(&mut self, built: &BuiltData) -> bool {
        let (BumpRevision::Auto, Some(old)) = (self.restore.spec.bump_revision, built.old_revision)
        else {
            return true;
        };
        if self.status.highest_revision.is_some_and(|highest| !built.is_bumped_past(highest)) {
            return false;
        }
        if has_margin(built.revision, old) {
            return true;
        }
        self.status.highest_revision = Some(old);
        (self.status.restored_revision, self.status.hash_kv) = (None, None);
        for volume in &mut self.status.volumes {
            if volume.phase == VolumePhase::Built {
                volume.phase = VolumePhase::Building;
            }
        }
        false
    }

    pub(super) fn build_data(&mut self) -> PhaseOutcome {
        if let Some(failed) = self.find_interference() {
            return failed;
        }
        self.record_started_builds();
        self.delete_lingering_job((VolumeStep::Probe, 0));
        match self.run_jobs(VolumeStep::Build, &self.all_volumes(), VolumePhase::Built) {
            Ok(()) if self.stateful_set_target().is_none() => PhaseOutcome::Go(Succeeded),
            Ok(()) => PhaseOutcome::Go(Swapping),
            Err(next) => next,
        }
    }

    pub(super) fn swap_data(&mut self) -> PhaseOutcome {
        // A swap fails while etcd runs. If all have succeeded, an early start has done no harm.
        let is_swapped = self.all_volumes().into_iter().all(|index| {
            matches!(
                self.seen.jobs.get(&(VolumeStep::Swap, index)),
                Some(JobProgress::Succeeded(_))
            )
        });
        if !is_swapped && let Some(failed) = self.find_interference() {
            return failed;
        }
        match self.run_jobs(VolumeStep::Swap, &self.all_volumes(), VolumePhase::Swapped) {
            Ok(()) => PhaseOutcome::Go(Starting),
            Err(next) => next,
        }
    }

    /// The indexes of all volumes.
    fn all_volumes(&self) -> Vec<usize> {
        (0..self.status.volumes.len()).collect()
    }

    /// Records which volumes a pod has started to write to.
    pub(super) fn record_started_builds(&mut self) {
        for (index, volume) in self.status.volumes.iter_mut().enumerate() {
            let begun = match self.seen.jobs.get(&(VolumeStep::Build, index)) {
                Some(JobProgress::Running { begun, .. }) => *begun,
                Some(JobProgress::Failed(_) | JobProgress::Succeeded(_)) => true,
                Some(JobProgress::Terminating) | None => false,
            };
            if begun && volume.phase == VolumePhase::Untouched {
                volume.phase = VolumePhase::Building;
            }
        }
    }

    /// How many members the new cluster has.
    pub(super) fn member_count(&self) -> i32 {
        i32::try_from(self.status.volumes.len()).unwrap_or(i32::MAX)
    }

    /// After a restore of the control plane, the phase may have ended long ago, and clients may
    /// have written since. Their pods need time to start, or a rollback would discard those writes.
    fn renew_missed_deadline(&mut self) {
        if self.seconds_overdue() > DEADLINE_NOTICE_SECONDS {
            self.status.phase_since = Some(whole_seconds(self.now));
        }
    }

    fn is_past_deadline(&self) -> bool {
        self.seconds_overdue() > 0
    }

    /// `readySeconds` does not include the time for which the pods' probes are delayed.
    fn seconds_overdue(&self) -> i64 {
        let waited = self.seconds_in_phase() - self.probe_delay_seconds();
        waited.saturating_sub(self.restore.spec.ready_seconds)
    }

    pub(super) fn start_etcd(&mut self) -> PhaseOutcome {
        self.renew_missed_deadline();
        let Some(set) = &self.seen.set else {
            return PhaseOutcome::Fail(
                "StatefulSetGone",
                "the StatefulSet no longer exists".to_owned(),
            );
        };
        let members = self.member_count();
        if wanted_replicas(set) == 0
            && let Some(why) = self.find_moved_data_dir()
        {
            return PhaseOutcome::Fail(DATA_DIR_MOVED, why);
        }
        if wanted_replicas(set) == 0
            && let Some(script) = self.find_start_script()
        {
            return PhaseOutcome::Fail(script.reason, script.cause);
        }
        if wanted_replicas(set) != members {
            self.actions.push(RestoreAction::ScaleStatefulSet(members));
        }
        let running = self.seen.pods.values().filter(|runs| **runs).count();
        if running >= self.status.volumes.len() {
            return PhaseOutcome::Go(Verifying);
        }
        let text = format!("{running} of {members} pods are running");
        match self.is_past_deadline() {
            true => PhaseOutcome::Fail(
                "NotStarted",
                format!("after {} s, {text}", self.restore.spec.ready_seconds),
            ),
            false => stay_in_phase("Starting", &text, Some(POLL_INTERVAL)),
        }
    }

    pub(super) fn verify_cluster(&mut self) -> PhaseOutcome {
        self.renew_missed_deadline();
        match &self.seen.faults {
            Some(faults) if faults.is_empty() => {
                if let Some(outcome) = self.wait_for_readiness() {
                    return outcome;
                }
                if let Some(scale) = self.resume_deployment() {
                    self.actions.push(scale);
                    return stay_in_phase(
                        "Verifying",
                        "resuming the suspended Deployment",
                        Some(POLL_INTERVAL),
                    );
                }
                PhaseOutcome::Go(Succeeded)
            }
            Some(faults) if self.is_past_deadline() => {
                let text =
                    format!("after {} s: {}", self.restore.spec.ready_seconds, faults.join("; "));
                PhaseOutcome::Fail("NotVerified", text)
            }
            Some(faults) => stay_in_phase("Verifying", &faults.join("; "), Some(POLL_INTERVAL)),
            None if self.is_past_deadline() => {
                PhaseOutcome::Fail("NotVerified", "cannot query the members".to_owned())
            }
            None => stay_in_phase("Verifying", "querying the members", Some(POLL_INTERVAL)),
        }
    }

    /// Waits for the pods' own probes, without which no client reaches etcd through its Service.
    fn wait_for_readiness(&self) -> Option<PhaseOutcome> {
        let etcd = self.layout()?.container;
        let unready = self.seen.pod_objects.iter().find(|pod| {
            let statuses = pod.status.iter().flat_map(|status| &status.container_statuses);
            statuses.flatten().any(|container| container.name == etcd.name && !container.ready)
        })?;
        let text = format!("etcd is healthy, but pod {} is not ready", unready.name_any());
        if self.is_past_deadline() {
            return Some(PhaseOutcome::Fail("NotVerified", text));
        }
        Some(stay_in_phase("Verifying", &text, Some(POLL_INTERVAL)))
    }

    fn probe_delay_seconds(&self) -> i64 {
        let Some(layout) = self.layout() else { return 0 };
        let probes = layout.container.startup_probe.iter().chain(&layout.container.readiness_probe);
        let delays = probes.flat_map(|probe| [probe.initial_delay_seconds, probe.period_seconds]);
        delays.flatten().map(i64::from).sum()
    }

    pub(super) fn resume_deployment(&self) -> Option<RestoreAction> {
        let (had, now) = (self.status.suspended_replicas?, self.seen.deployment?);
        (now.wanted != had).then_some(RestoreAction::ScaleDeployment(had))
    }
}

fn failure_reason(step: VolumeStep) -> &'static str {
    match step {
        VolumeStep::Probe => "ProbeFailed",
        VolumeStep::Hold => "NotStopped",
        VolumeStep::Build => "BuildFailed",
        VolumeStep::Swap => "SwapFailed",
        VolumeStep::Undo => "UndoFailed",
    }
}

fn progress_reason(step: VolumeStep) -> &'static str {
    match step {
        VolumeStep::Probe => "Checking",
        VolumeStep::Hold => "Stopping",
        VolumeStep::Build => "Building",
        VolumeStep::Swap => "Swapping",
        VolumeStep::Undo => "RollingBack",
    }
}
