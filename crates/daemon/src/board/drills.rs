//! The results of drills, whether this daemon ran them or read them from the repository.

use super::{StatusBoard, metric_labels, seconds};
use crate::{jobs::DrillResult, metrics::FailedDrill};
use jiff::{SignedDuration, Timestamp};
use repository::ClusterName;

impl StatusBoard {
    /// Records a drill, unless it is already known. A failure is counted only if it `is_recent`, so
    /// that a restart does not count an old one again.
    pub fn record_drill(
        &self,
        cluster: &ClusterName,
        repository: &str,
        drill: DrillResult,
        is_recent: bool,
    ) {
        let (place, metrics) = (metric_labels(cluster, repository), &self.metrics);
        let mut places = self.places();
        let Some(state) = places.get_mut(&place) else { return };
        // The names of reports have milliseconds.
        let is_later = |than: Timestamp| drill.started.as_millisecond() > than.as_millisecond();
        if drill.cause.is_none() && state.drilled.is_none_or(is_later) {
            state.drilled = Some(drill.started);
            if let Some(recovery) = drill.recovery_seconds {
                metrics.drill_recovery.get_or_create(&place).set(recovery);
            }
            metrics.last_drill.get_or_create(&place).set(seconds(drill.started));
        }
        if state.drill.is_some_and(|last| !is_later(last.started)) {
            return;
        }
        state.drill = Some(drill);
        metrics.drill_failed.get_or_create(&place).set(i64::from(drill.cause.is_some()));
        if let Some(cause) = drill.cause.filter(|_| is_recent) {
            let reason = serde_json::json!(cause).as_str().unwrap_or_default().to_owned();
            let labels =
                FailedDrill { cluster: place.cluster, repository: place.repository, reason };
            metrics.drill_failures.get_or_create(&labels).inc();
        }
    }

    /// Whether the repository is known to have a backup of the cluster.
    pub fn has_backup(&self, cluster: &ClusterName, repository: &str) -> bool {
        let places = self.places();
        places.get(&metric_labels(cluster, repository)).is_some_and(|it| it.last_success.is_some())
    }

    /// Shows how often drills run, if at all.
    pub fn set_drill_interval(
        &self,
        cluster: &ClusterName,
        repository: &str,
        interval: Option<SignedDuration>,
    ) {
        let (place, gauges) = (metric_labels(cluster, repository), &self.metrics.drill_interval);
        match interval {
            Some(interval) => _ = gauges.get_or_create(&place).set(interval.as_secs_f64()),
            None => _ = gauges.remove(&place),
        }
    }
}
