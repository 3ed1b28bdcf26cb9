//! Runs the defragmentation schedule. A failed run is not repeated before the next one is due.

use super::{ClusterRunner, WAKE, catch_panic, time_until};
use crate::{jobs::Defragmentation, metrics::ClusterLabels};
use settings::{in_settings, schedule::Due};
use std::time::Duration;

const RETRY_INTERVAL: Duration = Duration::from_secs(2);
const WAIT_MAX: Duration = Duration::from_hours(1);

impl ClusterRunner {
    pub(super) async fn run_defragmentations(&self) {
        let (cluster, metrics) = (self.plan.cluster.as_str(), &self.shared.board.metrics);
        let labels = ClusterLabels { cluster: cluster.to_owned() };
        let Some(schedule) = &self.plan.defragment else {
            return metrics.forget_defragmentation(&labels);
        };
        drop(metrics.defragmentation_failures.get_or_create(&labels));
        let mut done = None;
        while !self.is_stopped() {
            let now = self.shared.clock.now();
            match schedule.due(cluster, done, now) {
                Due::Now(slot) => {
                    self.defragment(&labels).await;
                    done = Some(slot);
                }
                Due::At { start, .. } => self.sleep(time_until(now, start)).await,
                Due::Never => self.sleep(WAKE).await,
            }
        }
    }

    async fn defragment(&self, labels: &ClusterLabels) {
        let (cluster, clock) = (&self.plan.cluster, &self.shared.clock);
        let metrics = &self.shared.board.metrics;
        let (start, mut logged) = (clock.monotonic(), Vec::new());
        let (error, help) = loop {
            let waited = clock.monotonic().saturating_sub(start);
            // Queueing for the lock would hold up new backups behind one that is stuck.
            let result = match self.cluster_access.try_write() {
                Ok(_access) => catch_panic(self.shared.jobs.defragment(cluster, waited)).await,
                Err(_) => Ok(Defragmentation::Postponed("a backup is running".to_owned())),
            };
            match result {
                Ok(Defragmentation::Done(members)) => {
                    let now = clock.now().as_duration().as_secs_f64();
                    metrics.last_defragmentation.get_or_create(labels).set(now);
                    return tracing::info!(%cluster, members, "defragmentation done");
                }
                Ok(Defragmentation::Postponed(reason)) if waited > WAIT_MAX => {
                    break (reason, None);
                }
                Ok(Defragmentation::Postponed(reason)) if !logged.contains(&reason) => {
                    tracing::info!(%cluster, reason, "defragmentation is waiting");
                    logged.push(reason);
                }
                Ok(Defragmentation::Postponed(_)) => {}
                Err(failure) => break (failure.error, Some(in_settings(&failure.advice))),
            }
            self.sleep(RETRY_INTERVAL).await;
            if self.is_stopped() {
                return;
            }
        };
        metrics.defragmentation_failures.get_or_create(labels).inc();
        tracing::error!(%cluster, error, help, "defragmentation failed");
    }
}
