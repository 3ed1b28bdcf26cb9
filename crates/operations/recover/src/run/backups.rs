//! Resumes the hosts' backups, unless the original cluster may still write to the repository.

use super::{RecoveryRun, RunError};
use crate::{
    build::BuiltData,
    plan::RecoveryPlan,
    setup::{BackupService, StepInputs},
    steps::RunStep,
};
use history::HistoryAccess;
use jiff::{SignedDuration, Timestamp};
use std::time::Duration;
use tokio::time::sleep;

/// By default, a capture stores a segment every 10 seconds, even while etcd is idle.
const SILENCE_MAX: SignedDuration = SignedDuration::from_secs(25);

impl RecoveryPlan {
    fn list_services(&self) -> impl Iterator<Item = &BackupService> {
        self.setups.values().flat_map(|setup| &setup.backups)
    }

    /// Whether the run would start the cluster's backups although no host has them enabled.
    pub(crate) fn starts_new_backups(&self) -> bool {
        self.list_services().any(|service| service.withheld.is_none())
            && !self.list_services().any(|service| service.is_enabled)
    }

    /// Keeps new hosts from joining backups that the original cluster may still write, until
    /// [`Self::confirm_original_lost`].
    pub(crate) fn require_lost_original(&mut self) {
        let are_new = self.starts_new_backups()
            && self.stored_backup().name.is_some()
            && self.list_services().all(|service| service.needs_init);
        for service in self.setups.values_mut().flat_map(|setup| &mut setup.backups) {
            service.is_unconfirmed = are_new && !service.has_own_repository;
        }
    }

    pub(crate) fn confirm_original_lost(&mut self) {
        for service in self.setups.values_mut().flat_map(|setup| &mut setup.backups) {
            service.is_unconfirmed = false;
        }
    }

    /// Whether the user has yet to say if the run is a rehearsal.
    pub(crate) fn may_be_rehearsal(&self) -> bool {
        self.list_services().any(|service| service.is_unconfirmed)
    }

    pub(crate) fn is_rehearsal(&self) -> bool {
        self.list_services().any(|service| service.is_rehearsal)
    }

    /// Whether the hosts are the ones that back up this cluster, or the user has said that they
    /// take over.
    pub(crate) fn continues_backups(&self) -> bool {
        self.list_services().next().is_some() && !self.may_be_rehearsal() && !self.is_rehearsal()
    }
}

impl RecoveryRun<'_> {
    pub(super) async fn resume_backups(
        &self,
        step: &RunStep,
        built: &BuiltData,
        inputs: &StepInputs,
    ) -> Result<(), RunError> {
        let reason = self.find_conflict(built, inputs).await.unwrap_or_default();
        // A repository has one writer at a time.
        for mut part in step.hosts.clone() {
            // The step always runs, because the verdict of an earlier attempt may no longer hold.
            part.check = "[ \"${is_checked-}\" = yes ]".into();
            part.run = format!("conflict='{reason}'\n{}\nis_checked=yes", part.run);
            self.run_step_on_hosts(&RunStep { hosts: vec![part], ..step.clone() }, built).await?;
        }
        Ok(())
    }

    /// Why the backups must not start. The user's word that the original is lost is checked too.
    async fn find_conflict(&self, built: &BuiltData, inputs: &StepInputs) -> Option<&'static str> {
        if self.plan.stored_backup().name.is_none() || !self.plan.starts_new_backups() {
            return None;
        }
        if self.plan.may_be_rehearsal() {
            return Some("nobody has confirmed that the original cluster is lost");
        }
        let is_written = match &inputs.access {
            Some(access) => self.is_original_writing(access, built).await,
            None => None,
        };
        match is_written {
            Some(false) => None,
            Some(true) => Some("the original cluster still writes to the repository"),
            None => Some("the repository could not be checked for writes of the original cluster"),
        }
    }

    /// Waits only while the original's history is recent. Returns `None` if the store fails.
    async fn is_original_writing(&self, access: &HistoryAccess, built: &BuiltData) -> Option<bool> {
        let (started, own_id) = (Timestamp::now(), built.cluster_id.to_string());
        let mut first = None;
        loop {
            let mut timelines = access.repository.history(&access.cluster).await.ok()?.timelines;
            // The recovered cluster may be captured already. A cluster reset chooses its own ID.
            timelines.retain(|it| match self.plan.is_rancher() {
                true => it.start.id.began < self.plan.made,
                false => it.start.cluster_id != own_id,
            });
            let ends = timelines.iter().filter_map(|it| Some(it.last_segment()?.until));
            let Some(end) = ends.max() else { return Some(false) };
            // Neither a late upload nor a clock that was ahead satisfies both conditions.
            if end > *first.get_or_insert(end) && end > started {
                return Some(true);
            }
            if end.min(started).duration_until(Timestamp::now()) > SILENCE_MAX {
                return Some(false);
            }
            sleep(Duration::from_secs(1)).await;
        }
    }
}
