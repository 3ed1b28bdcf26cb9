//! The operator's metrics for Prometheus.
//!
//! Their names are those of `lifeboat serve` where they mean the same. Labels are names of objects and a closed list of reasons,
//! never the text of an error.

use crate::{
    api::{EtcdBackupScheduleStatus, EtcdBackupSpec},
    conditions::{self, ConditionStatus},
};
use jobs::capture::HistoryMetrics;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use prometheus_client::{
    encoding::{EncodeLabelSet, text::encode},
    metrics::{counter::Counter, family::Family, gauge::Gauge, info::Info},
    registry::{Registry, Unit},
};
use std::{
    collections::HashSet,
    fmt,
    sync::{Mutex, PoisonError, atomic::AtomicU64},
};
use units::Revision;

/// The labels of metrics about the backups of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct BackupLabels {
    /// The namespace of the object that asks for the backups.
    pub namespace: String,
    /// The cluster's name in the store.
    pub cluster: String,
    /// The name of the BackupStore.
    pub store: String,
}

impl BackupLabels {
    /// The labels of the backups that this spec makes in that namespace.
    pub(crate) fn of_spec(namespace: String, spec: &EtcdBackupSpec) -> Self {
        Self { namespace, cluster: spec.cluster.name.clone(), store: spec.store_name.clone() }
    }
}

/// The labels of the counter of failures.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct FailureLabels {
    /// The namespace of the object that asks for the backups.
    pub namespace: String,
    /// The cluster's name in the store.
    pub cluster: String,
    /// The name of the BackupStore.
    pub store: String,
    /// The reason, as in conditions.
    pub reason: &'static str,
}

/// The labels of metrics about one object.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct ObjectLabels {
    /// The object's namespace.
    pub namespace: String,
    /// The object's name.
    pub name: String,
}

/// The label of metrics about a controller.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct KindLabels {
    /// The kind that the controller follows.
    pub kind: &'static str,
}

type Seconds = Gauge<f64, AtomicU64>;

/// What metrics show of an EtcdBackupSchedule. Times are seconds since 1970.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct ScheduleMetrics {
    /// Whether backups can be made on schedule. None while it is suspended.
    pub is_ready: Option<bool>,
    /// Whether the newest backup has a lower revision than an earlier one.
    pub has_fallen: Option<bool>,
    /// Whether the last prune failed. None without retention.
    pub has_retention_failed: Option<bool>,
    /// Whether the store has another cluster's backups under the same name.
    pub is_name_shared: bool,
    /// When the schedule was created.
    pub created: Option<f64>,
    /// When the next backup is due.
    pub next: Option<f64>,
    /// When a backup last succeeded.
    pub success: Option<f64>,
}

/// Reads a gauge from a schedule's status. The gauge has no series while the value is unknown.
type ReadCheck = fn(&EtcdBackupScheduleStatus) -> Option<f64>;

/// The gauges of drills and verification. The unit is part of the name.
const CHECK_GAUGES: [(&str, &str, ReadCheck); 7] = [
    ("drill_enabled_timestamp_seconds", "Time when restore drills were enabled", |of| {
        epoch_seconds(&of.drill.as_ref()?.enabled_time)
    }),
    ("drill_last_success_timestamp_seconds", "Time of the last successful restore drill", |of| {
        epoch_seconds(&of.drill.as_ref()?.last_success_time)
    }),
    ("drill_failed", "1 if the last drill failed", |of| has_failed(of, "DrillPassed")),
    ("drill_recovery_seconds", "Recovery time measured by the last successful drill", |of| {
        of.drill.as_ref()?.last_success_recovery_seconds
    }),
    ("verification_enabled_timestamp_seconds", "Time when verification was enabled", |of| {
        epoch_seconds(&of.verify.as_ref()?.enabled_time)
    }),
    (
        "verification_last_success_timestamp_seconds",
        "Time of the last verification that found no damage",
        |of| epoch_seconds(&of.verify.as_ref()?.last_success_time),
    ),
    ("verification_failed", "1 if the last verification failed", |of| {
        has_failed(of, "VerificationPassed")
    }),
];

fn epoch_seconds(time: &Option<Time>) -> Option<f64> {
    time.as_ref().map(|time| time.0.as_duration().as_secs_f64())
}

/// A check that cannot run because its spec is invalid has failed too.
fn has_failed(status: &EtcdBackupScheduleStatus, condition: &str) -> Option<f64> {
    let passed = &conditions::get(&status.conditions, condition)?.status;
    let has_failed = passed == ConditionStatus::False.as_str();
    (passed != ConditionStatus::Unknown.as_str()).then(|| f64::from(u8::from(has_failed)))
}

/// Objects with metrics of their own, and functions that tell whether such an object still exists.
#[derive(Default)]
struct TrackedObjects {
    objects: HashSet<(&'static str, ObjectLabels)>,
    is_there: Vec<(&'static str, IsThere)>,
}

type IsThere = Box<dyn Fn(&ObjectLabels) -> bool + Send>;

impl TrackedObjects {
    /// Removes and returns the objects that do not exist any more. Controllers are not told of a deletion.
    fn take_gone(&mut self) -> Vec<(&'static str, ObjectLabels)> {
        let Self { objects, is_there } = self;
        let gone = objects.extract_if(|(kind, object)| {
            !is_there.iter().any(|(of, is_there)| of == kind && is_there(object))
        });
        gone.collect()
    }
}

impl fmt::Debug for TrackedObjects {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.objects.fmt(f)
    }
}

const STORE: &str = "BackupStore";
const SCHEDULE: &str = "EtcdBackupSchedule";

/// All metrics of the operator.
#[derive(Debug)]
pub struct Metrics {
    registry: Registry,
    shown: Mutex<TrackedObjects>,
    /// 1 while this process leads.
    pub leader: Gauge,
    /// Backups that are running in the operator.
    pub running: Gauge,
    /// Backups that succeeded.
    pub backups: Family<BackupLabels, Counter>,
    /// Attempts that failed.
    pub failures: Family<FailureLabels, Counter>,
    /// When the newest backup finished.
    pub last_success: Family<BackupLabels, Seconds>,
    /// The revision of the newest backup.
    pub last_revision: Family<BackupLabels, Gauge>,
    /// The size of the newest snapshot.
    pub size: Family<BackupLabels, Gauge>,
    /// How long the newest backup took.
    pub duration: Family<BackupLabels, Seconds>,
    /// Backups that retention has deleted.
    pub pruned: Family<BackupLabels, Counter>,
    /// 1 if a store is reachable and writable.
    store_up: Family<ObjectLabels, Gauge>,
    /// 1 if the private key here can decrypt new backups, 0 if it cannot.
    store_key_fits: Family<ObjectLabels, Gauge>,
    store_key_missing: Family<ObjectLabels, Gauge>,
    /// How many backups a store has.
    store_backups: Family<ObjectLabels, Gauge>,
    /// When the next backup of a schedule is due.
    next_run: Family<ObjectLabels, Seconds>,
    /// When a backup of a schedule last succeeded.
    schedule_success: Family<ObjectLabels, Seconds>,
    /// When a schedule was created.
    schedule_created: Family<ObjectLabels, Seconds>,
    /// 1 if backups can be made on schedule and the last one succeeded.
    schedule_ready: Family<ObjectLabels, Gauge>,
    schedule_fallen: Family<ObjectLabels, Gauge>,
    schedule_retention_failed: Family<ObjectLabels, Gauge>,
    schedule_name_shared: Family<ObjectLabels, Gauge>,
    /// The gauges of [`CHECK_GAUGES`], in that order.
    checks: [Family<ObjectLabels, Seconds>; CHECK_GAUGES.len()],
    /// What the history of each schedule can restore.
    pub(crate) history: HistoryMetrics<ObjectLabels>,
    /// Objects that were reconciled.
    pub reconciled: Family<KindLabels, Counter>,
    /// Reconciliations that failed.
    pub reconcile_failures: Family<KindLabels, Counter>,
    /// Watches that failed.
    pub watch_failures: Family<KindLabels, Counter>,
}

impl Default for Metrics {
    fn default() -> Self {
        Self::new()
    }
}

impl Metrics {
    /// All metrics at zero.
    pub fn new() -> Self {
        let mut registry = Registry::with_prefix("lifeboat");
        let build = Info::new([("version", env!("CARGO_PKG_VERSION"))]);
        registry.register("build", "Lifeboat version", build);
        let r = &mut registry;
        Self {
            leader: register_metric(r, "operator_leader", "1 if this process is the leader"),
            running: register_metric(
                r,
                "operator_backups_running",
                "Number of backups currently running in the operator",
            ),
            backups: register_metric(r, "backups", "Number of successful backups"),
            failures: register_metric(r, "backup_failures", "Failed backup attempts, by reason"),
            last_success: register_in_unit(
                r,
                "backup_last_success_timestamp",
                "Time when the latest backup completed",
                Unit::Seconds,
            ),
            last_revision: register_metric(
                r,
                "backup_last_success_revision",
                "Revision of the latest backup",
            ),
            size: register_in_unit(
                r,
                "backup_size",
                "Snapshot size of the latest backup",
                Unit::Bytes,
            ),
            duration: register_in_unit(
                r,
                "backup_duration",
                "Duration of the latest backup",
                Unit::Seconds,
            ),
            pruned: register_metric(
                r,
                "prune_removed_backups",
                "Backups deleted by the retention policy",
            ),
            store_up: register_metric(
                r,
                "store_up",
                "1 if the BackupStore is reachable and writable",
            ),
            store_key_fits: register_metric(
                r,
                "store_key_fits",
                "1 if the BackupStore's private key can decrypt new backups; 0 if it cannot",
            ),
            store_key_missing: register_metric(
                r,
                "store_key_missing",
                "1 if the private key that the BackupStore names cannot be read",
            ),
            store_backups: register_metric(
                r,
                "store_backups",
                "Number of backups in the BackupStore at the last check",
            ),
            next_run: register_in_unit(
                r,
                "schedule_next_run_timestamp",
                "Next scheduled run of the EtcdBackupSchedule",
                Unit::Seconds,
            ),
            schedule_success: register_in_unit(
                r,
                "schedule_last_success_timestamp",
                "Completion time of the EtcdBackupSchedule's latest successful backup",
                Unit::Seconds,
            ),
            schedule_created: register_in_unit(
                r,
                "schedule_created_timestamp",
                "Creation time of the EtcdBackupSchedule",
                Unit::Seconds,
            ),
            schedule_fallen: register_metric(
                r,
                "schedule_revision_fallen",
                "1 if the EtcdBackupSchedule's latest backup has a lower revision than an earlier one",
            ),
            schedule_retention_failed: register_metric(
                r,
                "schedule_retention_failed",
                "1 if the EtcdBackupSchedule's retention policy could not be applied",
            ),
            schedule_name_shared: register_metric(
                r,
                "schedule_cluster_name_shared",
                "1 if the store has another cluster's backups under the same name",
            ),
            schedule_ready: register_metric(
                r,
                "schedule_ready",
                "1 if the EtcdBackupSchedule is ready; 0 if it is not storing restorable backups",
            ),
            watch_failures: register_metric(
                r,
                "operator_watch_failures",
                "Number of failed watch requests",
            ),
            reconciled: register_metric(r, "operator_reconciliations", "Number of reconciliations"),
            reconcile_failures: register_metric(
                r,
                "operator_reconciliation_failures",
                "Number of failed reconciliations",
            ),
            checks: CHECK_GAUGES.map(|(name, help, _)| register_metric(r, name, help)),
            history: HistoryMetrics::register(r),
            registry,
            shown: Mutex::default(),
        }
    }

    /// Registers how to find out whether an object of a kind still exists.
    pub(crate) fn track_kind(
        &self,
        kind: &'static str,
        is_there: impl Fn(&ObjectLabels) -> bool + Send + 'static,
    ) {
        self.tracked_objects().is_there.push((kind, Box::new(is_there)));
    }

    /// Shows an undecodable store or schedule as not ready.
    pub(crate) fn show_undecodable(&self, kind: &'static str, object: &ObjectLabels) {
        let ready = match kind {
            STORE => &self.store_up,
            SCHEDULE => &self.schedule_ready,
            _ => return,
        };
        self.tracked_objects().objects.insert((kind, object.clone()));
        set_gauge(ready, object, Some(0));
    }

    /// Sets the metrics of a store. `key_fits` is none if there are no keys to compare.
    pub(crate) fn show_store(
        &self,
        store: &ObjectLabels,
        is_up: bool,
        backups: Option<u64>,
        key_fits: Option<bool>,
        is_key_missing: Option<bool>,
    ) {
        self.tracked_objects().objects.insert((STORE, store.clone()));
        set_gauge(&self.store_up, store, Some(i64::from(is_up)));
        set_gauge(&self.store_key_fits, store, key_fits.map(i64::from));
        set_gauge(&self.store_key_missing, store, is_key_missing.map(i64::from));
        set_gauge(
            &self.store_backups,
            store,
            backups.map(|n| i64::try_from(n).unwrap_or(i64::MAX)),
        );
    }

    /// Sets the metrics of a schedule.
    pub(crate) fn show_schedule(&self, schedule: &ObjectLabels, shown: ScheduleMetrics) {
        self.tracked_objects().objects.insert((SCHEDULE, schedule.clone()));
        set_gauge(&self.schedule_ready, schedule, shown.is_ready.map(i64::from));
        set_gauge(&self.schedule_fallen, schedule, shown.has_fallen.map(i64::from));
        let has_retention_failed = shown.has_retention_failed.map(i64::from);
        set_gauge(&self.schedule_retention_failed, schedule, has_retention_failed);
        set_gauge(&self.schedule_name_shared, schedule, Some(shown.is_name_shared.into()));
        set_seconds(&self.schedule_created, schedule, shown.created);
        set_seconds(&self.next_run, schedule, shown.next);
        set_seconds(&self.schedule_success, schedule, shown.success);
    }

    /// Sets the metrics of a schedule's drills and verification.
    pub(crate) fn show_checks(&self, schedule: &ObjectLabels, status: &EtcdBackupScheduleStatus) {
        self.tracked_objects().objects.insert((SCHEDULE, schedule.clone()));
        for (family, (_, _, read)) in self.checks.iter().zip(CHECK_GAUGES) {
            set_seconds(family, schedule, read(status));
        }
    }

    /// Sets the metrics of a cluster from earlier backups. Counters then start at 0, and not with the first increase,
    /// which Prometheus would miss.
    pub(crate) fn show_known_backup(
        &self,
        backup_labels: &BackupLabels,
        success: Option<f64>,
        revision: Option<Revision>,
    ) {
        drop(self.backups.get_or_create(backup_labels));
        let Some(success) = success else { return };
        let known = self.last_success.get_or_create(backup_labels).get();
        if known < success {
            self.last_success.get_or_create(backup_labels).set(success);
            if let Some(revision) = revision {
                self.last_revision.get_or_create(backup_labels).set(revision.0);
            }
        }
    }

    fn forget_gone(&self) {
        for (kind, object) in self.tracked_objects().take_gone() {
            if kind == STORE {
                self.store_up.remove(&object);
                self.store_key_fits.remove(&object);
                self.store_key_missing.remove(&object);
                self.store_backups.remove(&object);
            } else {
                self.schedule_ready.remove(&object);
                self.schedule_retention_failed.remove(&object);
                self.schedule_name_shared.remove(&object);
                self.schedule_fallen.remove(&object);
                let times = [&self.schedule_created, &self.next_run, &self.schedule_success];
                for family in times.into_iter().chain(&self.checks) {
                    family.remove(&object);
                }
            }
        }
    }

    fn tracked_objects(&self) -> std::sync::MutexGuard<'_, TrackedObjects> {
        self.shown.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Encodes all metrics in the OpenMetrics format.
    pub fn encode_all(&self) -> String {
        self.forget_gone();
        let mut text = String::new();
        encode(&mut text, &self.registry).expect("a string takes everything");
        text
    }
}

/// Sets a gauge, or removes it.
fn set_gauge(family: &Family<ObjectLabels, Gauge>, object: &ObjectLabels, value: Option<i64>) {
    match value {
        Some(value) => drop(family.get_or_create(object).set(value)),
        None => drop(family.remove(object)),
    }
}

fn set_seconds(family: &Family<ObjectLabels, Seconds>, object: &ObjectLabels, value: Option<f64>) {
    match value {
        Some(value) => drop(family.get_or_create(object).set(value)),
        None => drop(family.remove(object)),
    }
}

fn register_metric<M>(registry: &mut Registry, name: &str, help: &str) -> M
where
    M: prometheus_client::registry::Metric + Default + Clone,
{
    let metric = M::default();
    registry.register(name, help, metric.clone());
    metric
}

fn register_in_unit<M>(registry: &mut Registry, name: &str, help: &str, unit: Unit) -> M
where
    M: prometheus_client::registry::Metric + Default + Clone,
{
    let metric = M::default();
    registry.register_with_unit(name, help, unit, metric.clone());
    metric
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_gone_has_no_series_and_so_no_alerts() {
        let metrics = Metrics::new();
        let object =
            |name: &str| ObjectLabels { namespace: "prod".to_owned(), name: name.to_owned() };
        for name in ["there", "gone"] {
            let shown = ScheduleMetrics {
                is_ready: Some(false),
                has_retention_failed: Some(true),
                created: Some(1.0),
                ..Default::default()
            };
            metrics.show_schedule(&object(name), shown);
            metrics.show_store(&object(name), true, None, Some(false), Some(false));
        }
        for kind in [STORE, SCHEDULE] {
            metrics.track_kind(kind, |_| false);
            metrics.track_kind(kind, |object| object.name == "there");
        }
        let text = metrics.encode_all();
        for series in
            ["schedule_ready", "schedule_created_timestamp_seconds", "store_up", "store_key_fits"]
        {
            let series = format!("lifeboat_{series}{{namespace=\"prod\",name=\"there\"}}");
            assert!(text.contains(&series), "{series} is not in {text}");
        }
        assert!(!text.contains("gone\""), "{text}");
        let suspended = ScheduleMetrics::default();
        metrics.show_schedule(&object("there"), suspended);
        assert!(!metrics.encode_all().contains("lifeboat_schedule_ready{"));
    }
}
