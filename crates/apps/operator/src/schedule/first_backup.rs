//! What a new schedule does at once: it connects to its cluster, and takes the first backup.
//!
//! A cluster whose data the store already has gets none outside the schedule. The name alone does
//! not show that: another cluster may have used it, or etcd may have been reinstalled.

use super::{
    RETRY_INTERVAL, ScheduleDecision, apply::ScheduleActions, open_repository, short_name,
};
use crate::{
    api::{EtcdBackupSchedule, EtcdBackupScheduleStatus},
    cluster::{ResolvedCluster, probe_root_role, resolve_cluster},
    failure::Failure,
};
use jiff::Timestamp;
use kube::ResourceExt;
use repository::{BackupId, listing::NAME_DELAY_MAX};
use status::{ClusterStatus, FindingKind};

/// Whether the schedule is active, and none of its backups has succeeded yet.
pub(super) fn is_new(schedule: &EtcdBackupSchedule, status: &EtcdBackupScheduleStatus) -> bool {
    !schedule.spec.suspend
        && status.next_schedule_time.is_some()
        && status.last_success_time.is_none()
}

/// What the checks of a new schedule depend on. Once they have passed, only a change repeats them.
#[derive(PartialEq, Eq)]
pub(super) struct PreparedState {
    generation: Option<i64>,
    usable_backup: Option<BackupId>,
}

fn find_usable_backup(verdict: &ClusterStatus) -> Option<BackupId> {
    verdict.restorable_until.and(verdict.last_backup).map(|backup| backup.name)
}

impl ScheduleActions<'_> {
    /// Checks the connection of a new schedule, and adds its first backup to the decision.
    pub(super) async fn prepare_new_schedule(
        &self,
        decision: &mut ScheduleDecision,
        protection: Option<&ClusterStatus>,
        now: Timestamp,
    ) -> Result<(), Failure> {
        let schedule = self.schedule;
        let status = &decision.status;
        // A backup that is running or has failed reports its own obstacles.
        if !is_new(schedule, status)
            || status.active.is_some()
            || status.last_failure_time.is_some()
        {
            return Ok(());
        }
        // The store's last check can be ten minutes old, and only that check tries to write.
        if schedule.status.as_ref().is_none_or(|status| status.next_schedule_time.is_none()) {
            let namespace = schedule.namespace().unwrap_or_default();
            let store = &schedule.spec.template.spec.store_name;
            self.context.store_rechecks.request_check(&namespace, store);
        }
        let state = PreparedState {
            generation: schedule.metadata.generation,
            usable_backup: protection.and_then(find_usable_backup),
        };
        if self.inspections.is_prepared(schedule, &state) {
            return Ok(());
        }
        let cluster = match Box::pin(self.check_connection()).await {
            Ok(cluster) => cluster,
            Err(failure) => {
                decision.wake_in(RETRY_INTERVAL, now);
                return Err(failure);
            }
        };
        let needs_backup = match (cluster, protection) {
            // A capture takes the first backup itself, as its base.
            _ if schedule.spec.history.is_some() => Some(false),
            // Only a Job can show that a Job reaches etcd and the store.
            (None, _) => Some(true),
            (Some(cluster), Some(verdict)) => Box::pin(self.lacks_backup(&cluster, verdict)).await,
            (Some(_), None) => None,
        };
        match needs_backup {
            Some(true) => {
                decision.create = Some(format!("{}-first", short_name(&schedule.name_any())));
            }
            Some(false) => self.inspections.record_prepared(schedule, state),
            None => {}
        }
        Ok(())
    }

    /// Returns the cluster, unless only a Job can connect to it.
    async fn check_connection(&self) -> Result<Option<ResolvedCluster>, Failure> {
        let spec = &self.schedule.spec.template.spec;
        // A snapshot of a volume needs no running etcd.
        if spec.volume_snapshot.is_some() {
            return Ok(None);
        }
        let namespace = self.schedule.namespace().unwrap_or_default();
        let cluster = resolve_cluster(self.context, &namespace, &spec.cluster).await?;
        // A Job's pod can be on a network that the operator cannot reach.
        if spec.runs_in_job() {
            return Ok(None);
        }
        let choice = etcd_live::choose(&cluster.connector, &cluster.endpoints).await;
        let choice = choice.map_err(|error| Failure::caused_by(&error))?;
        match probe_root_role(&choice.candidates[0].connection).await {
            Err(error) if error.is_denied() => Err(Failure::caused_by(&error)),
            _ => Ok(Some(cluster)),
        }
    }

    /// Whether the store has no usable backup that the running cluster continues. None if the store
    /// cannot be read.
    async fn lacks_backup(
        &self,
        cluster: &ResolvedCluster,
        verdict: &ClusterStatus,
    ) -> Option<bool> {
        let Some(last) = find_usable_backup(verdict) else {
            return verdict.find(FindingKind::RepositoryError).is_none().then_some(true);
        };
        let (repository, name) = open_repository(self.context, self.schedule).await.ok()?;
        let ResolvedCluster { connector, endpoints } = cluster;
        // A backup can have started before the time in its name.
        let since = last.started() - NAME_DELAY_MAX;
        let found = backup::has_backup_since(connector, endpoints, &repository, &name, since);
        Some(found.await != Some(true))
    }
}
