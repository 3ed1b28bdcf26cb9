//! What a new schedule does at once: it connects to its cluster, and takes the first backup.
//!
//! A cluster that already has backups gets none outside the schedule. The schedule may have been
//! recreated after a disaster, for an etcd that is still empty.

use super::{RETRY_INTERVAL, ScheduleDecision, apply::ScheduleActions, short_name};
use crate::{
    api::{EtcdBackupSchedule, EtcdBackupScheduleStatus},
    cluster::{ResolvedCluster, resolve_cluster},
    failure::Failure,
};
use etcd_live::{LiveError, Refusal};
use jiff::Timestamp;
use kube::ResourceExt;
use status::{ClusterStatus, FindingKind};
use units::Revision;

/// Whether the schedule is active, and none of its backups has succeeded yet.
pub(super) fn is_new(schedule: &EtcdBackupSchedule, status: &EtcdBackupScheduleStatus) -> bool {
    !schedule.spec.suspend
        && status.next_schedule_time.is_some()
        && status.last_success_time.is_none()
}

impl ScheduleActions<'_> {
    /// Checks the connection of a new schedule, and adds its first backup to the decision.
    pub(super) async fn prepare_new_schedule(
        &self,
        decision: &mut ScheduleDecision,
        protection: Option<&ClusterStatus>,
        now: Timestamp,
    ) -> Result<(), Failure> {
        let (schedule, status) = (self.schedule, &decision.status);
        // A backup that is running or has failed reports its own obstacles.
        if !is_new(schedule, status)
            || status.active.is_some()
            || status.last_failure_time.is_some()
        {
            return Ok(());
        }
        if let Err(failure) = Box::pin(self.check_connection()).await {
            decision.wake_in(RETRY_INTERVAL, now);
            return Err(failure);
        }
        let has_no_backup =
            protection.is_some_and(|verdict| verdict.find(FindingKind::NoBackup).is_some());
        // Only a Job can show that a Job reaches etcd and the store.
        let needs_backup = has_no_backup || schedule.spec.template.spec.runs_in_job();
        // A capture takes the first backup itself, as its base.
        if needs_backup && schedule.spec.history.is_none() {
            decision.create = Some(format!("{}-first", short_name(&schedule.name_any())));
        }
        Ok(())
    }

    async fn check_connection(&self) -> Result<(), Failure> {
        let spec = &self.schedule.spec.template.spec;
        // A snapshot of a volume needs no running etcd.
        if spec.volume_snapshot.is_some() {
            return Ok(());
        }
        let namespace = self.schedule.namespace().unwrap_or_default();
        let ResolvedCluster { connector, endpoints } =
            resolve_cluster(self.context, &namespace, &spec.cluster).await?;
        // A Job's pod can be on a network that the operator cannot reach.
        if spec.runs_in_job() {
            return Ok(());
        }
        let choice = etcd_live::choose(&connector, &endpoints).await;
        let choice = choice.map_err(|error| Failure::caused_by(&error))?;
        // etcd checks the user's role first, and then rejects the revision without hashing anything.
        match choice.candidates[0].connection.hash_kv(Revision(i64::MAX)).await {
            Err(
                error @ LiveError::Refused {
                    refusal: Refusal::UserWanted | Refusal::PermissionDenied,
                    ..
                },
            ) => Err(Failure::caused_by(&error)),
            _ => Ok(()),
        }
    }
}
