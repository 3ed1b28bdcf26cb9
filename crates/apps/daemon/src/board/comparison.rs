//! Decides what follows from the comparison with the running cluster: a survey, a backup or a report.

use super::StatusBoard;
use jiff::Timestamp;
use jobs::{Failure, FailureReason};
use repository::{BackupId, ClusterName, reports::WriterReport};
use status::{BackupFailure, Continuity, RunningCluster};

#[derive(Clone, Debug, Default)]
pub(super) struct ComparisonState {
    /// Why backups have failed since the last one that succeeded.
    pub(super) failure: Option<BackupFailure>,
    /// The last backup that the cluster was seen to continue.
    continued: Option<BackupId>,
    /// The last backup for whose sake another one was requested.
    replaced: Option<BackupId>,
}

impl StatusBoard {
    /// Records a probe. Returns whether the cluster must be compared with the repository again.
    pub(crate) fn record_probe(
        &self,
        cluster: &ClusterName,
        repository: &str,
        probe: RunningCluster,
    ) -> bool {
        self.update(cluster, repository, |state| state.evidence.record_probe(probe))
    }

    /// Records a failed attempt, unless it says nothing about the next one.
    pub(crate) fn record_obstacle(
        &self,
        cluster: &ClusterName,
        repository: &str,
        failure: &Failure,
        now: Timestamp,
    ) {
        if matches!(failure.reason, FailureReason::Stopped | FailureReason::Lease) {
            return;
        }
        self.update(cluster, repository, |state| {
            let first = state.comparison.failure.as_ref().map(|earlier| earlier.since);
            let since = first.filter(|first| Some(*first) > state.last_success).unwrap_or(now);
            state.comparison.failure = Some(BackupFailure { since, error: failure.error.clone() });
        });
    }

    /// Returns true, once for each backup, if the cluster has data that only a new one protects.
    pub(crate) fn take_change(&self, cluster: &ClusterName, repository: &str) -> bool {
        self.update(cluster, repository, |state| {
            let compared = state.verdict.as_ref().and_then(|verdict| verdict.compared);
            let Some((base, continuity)) = compared else { return false };
            let known = &mut state.comparison;
            let needs_backup = match continuity {
                Continuity::Continues => {
                    known.continued = Some(base);
                    false
                }
                // The stored backup may be a clone's, which only one of this cluster reveals.
                _ if known.continued != Some(base) => true,
                // A capture takes its own base.
                Continuity::Replaced => state.history.is_none(),
                // Until somebody restores the lost data, `latest` should stay unambiguous.
                Continuity::Behind => false,
            };
            needs_backup && !state.running && known.replaced.replace(base) != Some(base)
        })
    }

    /// Whether a report is due that has not been tried yet.
    pub(crate) fn has_new_report(
        &self,
        cluster: &ClusterName,
        repository: &str,
        now: Timestamp,
    ) -> bool {
        self.update(cluster, repository, |state| {
            state.evidence.has_new_report(&state.settings.expected, now)
        })
    }

    /// Returns the report that is due, and records the attempt to store it.
    pub(crate) fn take_report(
        &self,
        cluster: &ClusterName,
        repository: &str,
        now: Timestamp,
    ) -> Option<WriterReport> {
        self.update(cluster, repository, |state| {
            state.evidence.take_report(&state.settings.expected, now)
        })
    }

    pub(crate) fn record_report(
        &self,
        cluster: &ClusterName,
        repository: &str,
        report: WriterReport,
    ) {
        self.update(cluster, repository, |state| state.evidence.record_report(report));
    }
}
