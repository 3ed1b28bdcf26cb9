//! Notices the end of an outage, so that the backup it prevented need not wait for the next slot.
//!
//! Probes are not attempts: they take no snapshot, use up no retries and trigger no hooks.

use super::{ClusterRunner, RunnerStep};
use crate::jobs::{Failure, FailureReason};
use std::time::Duration;

/// The time between two probes is the first wait between attempts, within these limits.
const PROBE_PAUSE_MIN: Duration = Duration::from_secs(1);
const PROBE_PAUSE_MAX: Duration = Duration::from_secs(15);

/// What a backup depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Dependency {
    Cluster,
    Store,
}

impl Dependency {
    /// The one whose outage can cause this failure.
    pub(super) fn of(failure: &Failure) -> Option<Self> {
        match failure.reason {
            _ if !failure.retryable => None,
            // Unusable certificates and passwords count as settings.
            FailureReason::Cluster | FailureReason::Settings => Some(Self::Cluster),
            reason => reason.is_of_store().then_some(Self::Store),
        }
    }
}

impl ClusterRunner {
    /// Probes until the dependency is available. If it is so at once, the failure had another
    /// cause.
    pub(super) async fn await_recovery(&self, index: usize, dependency: Dependency) -> RunnerStep {
        let (cluster, repository) = (&self.plan.cluster, &self.plan.repositories[index]);
        let mut was_down = false;
        let probing = async {
            while !self.is_available(dependency, repository).await {
                was_down = true;
                self.shared
                    .clock
                    .sleep(self.plan.first_wait.clamp(PROBE_PAUSE_MIN, PROBE_PAUSE_MAX))
                    .await;
            }
        };
        let has_recovered = self.unless_stopped(probing).await.is_some() && was_down;
        if has_recovered {
            match dependency {
                Dependency::Cluster => {
                    tracing::info!(%cluster, repository, "etcd is available again");
                }
                Dependency::Store => {
                    tracing::info!(%cluster, repository, "the store is available again");
                }
            }
        }
        RunnerStep::Probed { index, dependency, has_recovered }
    }

    async fn is_available(&self, dependency: Dependency, repository: &str) -> bool {
        match dependency {
            Dependency::Cluster => self.shared.jobs.is_cluster_up(&self.plan.cluster).await,
            Dependency::Store => self.survey(repository).await.is_some(),
        }
    }
}
