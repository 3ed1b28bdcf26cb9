//! Compares a schedule's running cluster with its repository, and acts on the result.

use super::Inspection;
use crate::{
    cluster::{ResolvedCluster, resolve_cluster},
    failure::Failure,
    names::short_hash,
    schedule::{ScheduleDecision, apply::ScheduleActions, open_repository, short_name},
};
use jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;
use status::{ClusterStatus, Continuity, Evidence, Expectations, RunningCluster};

/// The time between two probes, for each hundred schedules.
const PROBE_EVERY: SignedDuration = SignedDuration::from_secs(30);
const PROBE_EVERY_MAX: SignedDuration = SignedDuration::from_mins(5);

impl ScheduleActions<'_> {
    /// A Job's pod can be on a network that the operator cannot reach.
    fn asks_etcd(&self) -> bool {
        !self.schedule.spec.suspend
            && !self.is_asleep
            && !self.schedule.spec.template.spec.runs_in_job()
    }

    async fn resolve(&self) -> Result<ResolvedCluster, RunningCluster> {
        let namespace = self.schedule.namespace().unwrap_or_default();
        let cluster = &self.schedule.spec.template.spec.cluster;
        let resolved = resolve_cluster(self.context, &namespace, cluster).await;
        resolved.map_err(|failure| RunningCluster::unreachable(failure.message))
    }

    /// Adds the comparison to the evidence of a listing.
    pub(super) async fn compare(&self, evidence: &mut Evidence) {
        if !self.asks_etcd() || evidence.last_backup.is_none() {
            return;
        }
        match self.resolve().await {
            Ok(cluster) => evidence.compare(&cluster.connector, &cluster.endpoints).await,
            Err(unreachable) => evidence.running = Some(unreachable),
        }
    }

    /// Probes the cluster if that is due. Returns whether it must be compared again.
    pub(super) async fn probe_if_due(&self, last: &mut Inspection, now: Timestamp) -> bool {
        if self.find_next_probe(last).is_none_or(|due| due > now) {
            return false;
        }
        last.probed = Some(now);
        let probe = match self.resolve().await {
            Ok(cluster) => RunningCluster::probe(&cluster.connector, &cluster.endpoints).await,
            Err(unreachable) => unreachable,
        };
        last.evidence.record_probe(probe)
    }

    pub(super) fn find_next_probe(&self, last: &Inspection) -> Option<Timestamp> {
        last.evidence.last_backup.filter(|_| self.asks_etcd())?;
        let hundreds = i32::try_from(self.inspections.schedules.len().div_ceil(100)).ok()?;
        let interval = PROBE_EVERY.saturating_mul(hundreds).clamp(PROBE_EVERY, PROBE_EVERY_MAX);
        last.probed.max(last.listed)?.checked_add(interval).ok()
    }

    /// Stores what only the operator knows. It must follow a listing, because it names the last
    /// backup.
    pub(super) async fn store_report(
        &self,
        last: &mut Inspection,
        expected: &Expectations,
        now: Timestamp,
    ) {
        let Some(report) = last.evidence.take_report(expected, now) else { return };
        let storing = async {
            let (repository, cluster) = open_repository(self.context, self.schedule).await?;
            repository
                .store_report(&cluster, &report)
                .await
                .map_err(|error| Failure::caused_by(&error))
        };
        match storing.await {
            Ok(()) => last.evidence.record_report(report),
            Err(Failure { message, .. }) => tracing::warn!(
                schedule = self.schedule.name_any(),
                error = message,
                "cannot store the schedule's status in the repository"
            ),
        }
    }

    /// Adds one backup to the decision if etcd has other data, as after a restore. A capture takes
    /// its own base.
    pub(super) fn back_up_replaced_data(
        &self,
        last: &mut Inspection,
        verdict: &ClusterStatus,
        decision: &mut ScheduleDecision,
    ) {
        if let Some((base, Continuity::Replaced)) = verdict.compared
            && self.schedule.spec.history.is_none()
            && decision.status.active.is_none()
            && decision.status.last_success_time.is_some()
            && last.replaced.replace(base) != Some(base)
        {
            let (name, hash) =
                (short_name(&self.schedule.name_any()), short_hash(&base.to_string()));
            decision.create = Some(format!("{name}-changed-{hash}"));
        }
    }
}
