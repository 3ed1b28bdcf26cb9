//! What Prometheus scrapes.
//!
//! Names follow etcd's ecosystem: a unit at the end, base units only. Labels are names from the settings and the closed
//! list of [`FailureReason`]: never the text of an error, so their number is bounded by the settings.

use jobs::{FailureReason, capture::HistoryMetrics};
use prometheus_client::{
    encoding::{EncodeLabelSet, text::encode},
    metrics::{counter::Counter, family::Family, gauge::Gauge, info::Info},
    registry::{Registry, Unit},
};
use std::sync::atomic::AtomicU64;

type Seconds = Gauge<f64, AtomicU64>;

/// A cluster in a repository.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, EncodeLabelSet)]
pub struct PlaceLabels {
    /// The name of the cluster.
    pub cluster: String,
    /// The name of the repository.
    pub repository: String,
}

/// The labels of a metric that is of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct ClusterLabels {
    /// The name of the cluster.
    pub cluster: String,
}

/// The labels of a metric that counts failures.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct Failed {
    /// The name of the cluster.
    pub cluster: String,
    /// The name of the repository.
    pub repository: String,
    /// What kind of failure it was.
    pub reason: FailureReason,
}

/// The labels of the metric that counts failed drills.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(crate) struct FailedDrill {
    pub(crate) cluster: String,
    pub(crate) repository: String,
    /// The cause, as the report names it.
    pub(crate) reason: String,
}

/// A hook that failed.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct FailedHook {
    /// Its place in the settings, from 0: nothing else of a hook may be told.
    pub hook: u64,
    /// How: one of [`HookError::reason`](crate::hooks::HookError::reason), or `dropped`.
    pub reason: &'static str,
}

/// All metrics of the daemon, and their registry.
#[derive(Debug)]
pub struct Metrics {
    registry: Registry,
    pub(crate) last_success: Family<PlaceLabels, Seconds>,
    pub(crate) last_revision: Family<PlaceLabels, Gauge>,
    pub(crate) age: Family<PlaceLabels, Seconds>,
    pub(crate) size: Family<PlaceLabels, Gauge>,
    pub(crate) stored_size: Family<PlaceLabels, Gauge>,
    pub(crate) duration: Family<PlaceLabels, Seconds>,
    pub(crate) backups: Family<PlaceLabels, Counter>,
    pub(crate) failures: Family<Failed, Counter>,
    pub(crate) stale: Family<PlaceLabels, Gauge>,
    pub(crate) missing_includes: Family<PlaceLabels, Gauge>,
    pub(crate) differing: Family<ClusterLabels, Gauge>,
    pub(crate) verified: Family<PlaceLabels, Counter>,
    pub(crate) damaged: Family<PlaceLabels, Counter>,
    pub(crate) damaged_history: Family<PlaceLabels, Counter>,
    pub(crate) history: HistoryMetrics<PlaceLabels>,
    pub(crate) last_verification: Family<PlaceLabels, Seconds>,
    pub(crate) verification_interval: Family<PlaceLabels, Seconds>,
    pub(crate) checksums_only: Family<PlaceLabels, Gauge>,
    pub(crate) verification_failures: Family<Failed, Counter>,
    pub(crate) last_drill: Family<PlaceLabels, Seconds>,
    pub(crate) drill_recovery: Family<PlaceLabels, Seconds>,
    pub(crate) drill_interval: Family<PlaceLabels, Seconds>,
    pub(crate) drill_failed: Family<PlaceLabels, Gauge>,
    pub(crate) drill_failures: Family<FailedDrill, Counter>,
    pub(crate) pruned: Family<PlaceLabels, Counter>,
    pub(crate) last_prune: Family<PlaceLabels, Seconds>,
    pub(crate) prune_failures: Family<Failed, Counter>,
    pub(crate) locked: Family<PlaceLabels, Gauge>,
    pub(crate) store_up: Family<PlaceLabels, Gauge>,
    pub(crate) store_bytes: Family<PlaceLabels, Gauge>,
    pub(crate) store_backups: Family<PlaceLabels, Gauge>,
    pub(crate) create_only: Family<PlaceLabels, Gauge>,
    pub(crate) repositories_made: Family<PlaceLabels, Counter>,
    pub(crate) revision_fell: Family<PlaceLabels, Gauge>,
    pub(crate) min_backups: Family<PlaceLabels, Gauge>,
    pub(crate) hook_failures: Family<FailedHook, Counter>,
    pub(crate) next_run: Family<ClusterLabels, Seconds>,
    pub(crate) last_run: Family<ClusterLabels, Seconds>,
    pub(crate) running: Family<ClusterLabels, Gauge>,
    pub(crate) last_defragmentation: Family<ClusterLabels, Seconds>,
    pub(crate) defragmentation_failures: Family<ClusterLabels, Counter>,
    pub(crate) release_failed: Family<ClusterLabels, Gauge>,
    pub(crate) reloads: Counter,
    pub(crate) reload_failures: Counter,
}

impl Default for Metrics {
    fn default() -> Self {
        Self::new()
    }
}

impl Metrics {
    /// All of them, at zero.
    pub fn new() -> Self {
        let mut r = Registry::with_prefix("lifeboat");
        let build = Info::new([("version", env!("CARGO_PKG_VERSION"))]);
        r.register("build", "Lifeboat version", build);
        Self {
            last_success: in_seconds(
                &mut r,
                "backup_last_success_timestamp",
                "Time when the latest backup completed",
            ),
            last_revision: plain(
                &mut r,
                "backup_last_success_revision",
                "Revision of the latest backup",
            ),
            age: in_seconds(&mut r, "backup_age", "Time since the latest backup completed"),
            size: in_bytes(&mut r, "backup_size", "Snapshot size of the latest backup"),
            stored_size: in_bytes(&mut r, "backup_stored_size", "Stored size of the latest backup"),
            duration: in_seconds(&mut r, "backup_duration", "Duration of the latest backup"),
            backups: plain(&mut r, "backups", "Backups created by this daemon"),
            failures: plain(&mut r, "backup_failures", "Failed backup attempts, by reason"),
            stale: plain(&mut r, "backup_stale", "1 if a successful backup is overdue"),
            missing_includes: plain(
                &mut r,
                "backup_missing_includes",
                "Configured include paths that the latest backup lacks",
            ),
            differing: plain(
                &mut r,
                "hashkv_differing_members",
                "Members with a HashKV mismatch at the latest backup",
            ),
            verified: plain(&mut r, "verification_backups", "Backups that passed verification"),
            damaged: plain(&mut r, "verification_damaged_backups", "Backups found damaged"),
            damaged_history: plain(
                &mut r,
                "verification_damaged_ranges",
                "History ranges found damaged",
            ),
            history: HistoryMetrics::register(&mut r),
            last_verification: in_seconds(
                &mut r,
                "verification_last_success_timestamp",
                "Time of the last verification that found no damage",
            ),
            verification_interval: in_seconds(
                &mut r,
                "verification_interval",
                "Interval of the verification schedule; absent if there is none",
            ),
            checksums_only: plain(
                &mut r,
                "verification_checksums_only",
                "1 if backups are encrypted and the daemon has no key to verify their contents",
            ),
            verification_failures: plain(
                &mut r,
                "verification_failures",
                "Verifications that could not be completed, by reason",
            ),
            last_drill: in_seconds(
                &mut r,
                "drill_last_success_timestamp",
                "Start time of the last drill that passed",
            ),
            drill_recovery: in_seconds(
                &mut r,
                "drill_recovery",
                "Recovery time measured by the last drill that passed",
            ),
            drill_interval: in_seconds(
                &mut r,
                "drill_interval",
                "Interval of the drill schedule; absent if there is none",
            ),
            drill_failed: plain(&mut r, "drill_failed", "1 if the last drill failed"),
            drill_failures: plain(&mut r, "drill_failures", "Failed drills, by reason"),
            pruned: plain(
                &mut r,
                "prune_removed_backups",
                "Backups deleted by the retention policy",
            ),
            last_prune: in_seconds(
                &mut r,
                "prune_last_success_timestamp",
                "Time of the last successful prune",
            ),
            prune_failures: plain(&mut r, "prune_failures", "Failed prunes, by reason"),
            locked: plain(
                &mut r,
                "prune_locked_objects",
                "Locked objects that the latest prune could not delete",
            ),
            store_up: plain(
                &mut r,
                "store_up",
                "0 while the store is unreachable or rejects writes",
            ),
            store_bytes: in_bytes(
                &mut r,
                "store",
                "Total size of the cluster's backups in the store",
            ),
            store_backups: plain(
                &mut r,
                "store_backups",
                "Number of the cluster's backups in the store",
            ),
            create_only: plain(
                &mut r,
                "store_create_only",
                "1 if the store supports conditional writes",
            ),
            revision_fell: plain(
                &mut r,
                "backup_revision_fell",
                "1 while the latest backup has a lower revision than an earlier one",
            ),
            repositories_made: plain(
                &mut r,
                "repositories_created",
                "Repositories created because none existed at the configured location",
            ),
            min_backups: plain(
                &mut r,
                "retention_min_backups",
                "Minimum number of verified backups that retention keeps",
            ),
            hook_failures: plain(
                &mut r,
                "hook_failures",
                "Events not delivered to a hook, by reason",
            ),
            next_run: in_seconds(
                &mut r,
                "schedule_next_run_timestamp",
                "Start time of the next backup",
            ),
            last_run: in_seconds(
                &mut r,
                "schedule_last_run_timestamp",
                "Start time of the latest backup",
            ),
            running: plain(&mut r, "backup_running", "1 while a backup is running"),
            last_defragmentation: in_seconds(
                &mut r,
                "defragment_last_success_timestamp",
                "Time of the last successful defragmentation run",
            ),
            defragmentation_failures: plain(
                &mut r,
                "defragment_failures",
                "Failed defragmentation runs",
            ),
            release_failed: plain(
                &mut r,
                "volume_snapshot_release_failed",
                "1 if the last release of a volume snapshot failed",
            ),
            reloads: plain(&mut r, "config_reloads", "Successful config reloads"),
            reload_failures: plain(&mut r, "config_reload_failures", "Rejected config reloads"),
            registry: r,
        }
    }

    /// As text, in the OpenMetrics format.
    pub fn text(&self) -> String {
        let mut text = String::new();
        encode(&mut text, &self.registry).expect("writing to a string cannot fail");
        text
    }

    /// Forgets what the settings name no more: an alert about it would never end.
    pub(crate) fn forget(&self, place: &PlaceLabels) {
        for seconds in [
            &self.last_success,
            &self.age,
            &self.duration,
            &self.last_verification,
            &self.verification_interval,
            &self.last_drill,
            &self.drill_recovery,
            &self.drill_interval,
            &self.last_prune,
        ] {
            seconds.remove(place);
        }
        for gauge in [
            &self.last_revision,
            &self.size,
            &self.stored_size,
            &self.stale,
            &self.missing_includes,
            &self.locked,
            &self.store_up,
            &self.store_bytes,
            &self.store_backups,
            &self.create_only,
            &self.min_backups,
            &self.revision_fell,
            &self.checksums_only,
            &self.drill_failed,
        ] {
            gauge.remove(place);
        }
        for counter in self.counters_of_places() {
            counter.remove(place);
        }
    }

    /// The counters that each cluster has in each repository.
    pub(crate) fn counters_of_places(&self) -> [&Family<PlaceLabels, Counter>; 6] {
        [
            &self.backups,
            &self.verified,
            &self.damaged,
            &self.damaged_history,
            &self.pruned,
            &self.repositories_made,
        ]
    }

    /// The same of a cluster.
    pub(crate) fn forget_cluster(&self, cluster: &ClusterLabels) {
        self.differing.remove(cluster);
        self.running.remove(cluster);
        self.next_run.remove(cluster);
        self.last_run.remove(cluster);
        self.release_failed.remove(cluster);
        self.forget_defragmentation(cluster);
    }

    pub(crate) fn forget_defragmentation(&self, cluster: &ClusterLabels) {
        self.last_defragmentation.remove(cluster);
        self.defragmentation_failures.remove(cluster);
    }
}

fn plain<M>(registry: &mut Registry, name: &str, help: &str) -> M
where
    M: prometheus_client::registry::Metric + Clone + Default,
{
    let metric = M::default();
    registry.register(name, help, metric.clone());
    metric
}

fn in_seconds<M>(registry: &mut Registry, name: &str, help: &str) -> M
where
    M: prometheus_client::registry::Metric + Clone + Default,
{
    let metric = M::default();
    registry.register_with_unit(name, help, Unit::Seconds, metric.clone());
    metric
}

fn in_bytes<M>(registry: &mut Registry, name: &str, help: &str) -> M
where
    M: prometheus_client::registry::Metric + Clone + Default,
{
    let metric = M::default();
    registry.register_with_unit(name, help, Unit::Bytes, metric.clone());
    metric
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_labels_are_what_alerts_are_written_for() {
        let metrics = Metrics::new();
        let place = PlaceLabels { cluster: "prod".into(), repository: "disk".into() };
        metrics.last_success.get_or_create(&place).set(1.5);
        metrics.last_revision.get_or_create(&place).set(7);
        metrics.size.get_or_create(&place).set(8);
        metrics.store_bytes.get_or_create(&place).set(9);
        metrics.backups.get_or_create(&place).inc();
        let reason = FailureReason::StoreUnreachable;
        let failed = Failed { cluster: "prod".into(), repository: "disk".into(), reason };
        metrics.failures.get_or_create(&failed).inc();
        let text = metrics.text();
        for line in [
            r#"lifeboat_backup_last_success_timestamp_seconds{cluster="prod",repository="disk"} 1.5"#,
            r#"lifeboat_backup_last_success_revision{cluster="prod",repository="disk"} 7"#,
            r#"lifeboat_backup_size_bytes{cluster="prod",repository="disk"} 8"#,
            r#"lifeboat_store_bytes{cluster="prod",repository="disk"} 9"#,
            r#"lifeboat_backups_total{cluster="prod",repository="disk"} 1"#,
            r#"lifeboat_backup_failures_total{cluster="prod",repository="disk",reason="store-unreachable"} 1"#,
            "lifeboat_build_info{version=",
        ] {
            assert!(text.contains(line), "{line} is not in\n{text}");
        }
    }

    #[test]
    fn who_does_not_ask_for_openmetrics_gets_the_older_format() {
        let metrics = Metrics::new();
        let place = PlaceLabels { cluster: "a # b".into(), repository: "disk".into() };
        metrics.backups.get_or_create(&place).inc();
        metrics.size.get_or_create(&place).set(8);
        let wanted = format!(
            "# HELP lifeboat_build_info Lifeboat version.
# TYPE lifeboat_build_info gauge
lifeboat_build_info{{version=\"{}\"}} 1
# HELP lifeboat_backup_size_bytes Snapshot size of the latest backup.
# TYPE lifeboat_backup_size_bytes gauge
lifeboat_backup_size_bytes{{cluster=\"a # b\",repository=\"disk\"}} 8
# HELP lifeboat_backups_total Backups created by this daemon.
# TYPE lifeboat_backups_total counter
lifeboat_backups_total{{cluster=\"a # b\",repository=\"disk\"}} 1
",
            env!("CARGO_PKG_VERSION")
        );
        let text = jobs::http::in_text_format(&metrics.text());
        let text: Vec<_> = text.lines().filter(|line| !line.contains("config_reload")).collect();
        assert_eq!(text.join("\n") + "\n", wanted);
    }
}
