//! What is known of every cluster in every repository: for metrics, for `/status`, and to see what is stale.

mod comparison;
mod drills;
mod errors;
mod protection;
mod queue;
mod requests;
mod series;
mod stalls;
#[cfg(test)]
mod tests;
mod verdict;

use crate::{
    jobs::{DrillResult, MadeBackup, StoreSurvey},
    metrics::{ClusterLabels, FailureLabels, Metrics, PlaceLabels},
};
use comparison::ComparisonState;
use errors::{OpenErrors, Work};
use jiff::{SignedDuration, Timestamp};
use jobs::{Failure, FailureReason, capture::CaptureSummary, verify::VerifyReport};
#[cfg(test)]
pub(crate) use protection::Cause;
pub(crate) use protection::{ALL_CLUSTERS, PlaceProtection, Protection};
use queue::QueueState;
pub(crate) use queue::Waiter;
use repository::{ClusterName, prune::PruneReport};
use requests::Requests;
use serde::Serialize;
use stalls::Stalls;
use status::{
    Check, ClusterStatus, Evidence, Expectations, Finding, FindingKind, Lag, LastBackup, Severity,
};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::sync::watch;
use units::Revision;

/// The board. One for the life of the process: counters survive a reload.
#[derive(Debug, Default)]
pub struct StatusBoard {
    /// The metrics that Prometheus scrapes.
    pub metrics: Metrics,
    places: Mutex<BTreeMap<PlaceLabels, PlaceStatus>>,
    /// By cluster, so that a request wakes only its runner.
    requested: Mutex<BTreeMap<String, watch::Sender<()>>>,
    stalls: Mutex<Stalls>,
}

/// One cluster in one repository, as `/status` shows it.
#[derive(Clone, Debug, Default, Serialize)]
pub struct PlaceStatus {
    /// When the listing behind the verdict started, whether or not it succeeded.
    checked_at: Option<Timestamp>,
    /// The same by the monotonic clock.
    #[serde(skip)]
    checked: Duration,
    /// When the newest backup was whole.
    pub last_success: Option<Timestamp>,
    /// The name of the newest backup.
    pub backup: Option<String>,
    /// The revision of the newest backup.
    pub revision: Option<Revision>,
    /// The kind of the newest failure, if nothing succeeded since.
    pub failing: Option<&'static str>,
    /// Whether there was no success for too long.
    pub stale: bool,
    /// Whether the store did what it was last asked.
    pub store_up: Option<bool>,
    /// When a verification last found everything sound.
    pub verified: Option<Timestamp>,
    /// When the last drill that passed started.
    pub drilled: Option<Timestamp>,
    /// The last drill, whatever its result.
    pub drill: Option<DrillResult>,
    /// Backups that were found damaged since the daemon began.
    pub damaged: u64,
    /// What is wrong if the revision is lower than in an earlier backup or earlier history.
    pub revision_fell: Option<String>,
    /// Whether a backup is being made.
    pub running: bool,
    /// How many backups this process has created here.
    pub backups_made: u64,
    /// How many of this process's verifications found everything intact.
    pub verifications_made: u64,
    /// The latest failure of a backup, verification or listing that has not succeeded since.
    error: OpenErrors,
    /// Why the last prune failed.
    prune_error: Option<String>,
    /// How many prunes in a row have failed.
    #[serde(skip)]
    failed_prunes: u32,
    /// The state of the history, where it is captured.
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "serialize_history")]
    pub history: Option<CaptureSummary>,
    /// Whether history was behind at the last look.
    #[serde(skip)]
    is_history_behind: bool,
    /// The newest slot for which backups were read back, whatever came of it.
    #[serde(skip)]
    verification_slot: Option<Timestamp>,
    /// The scheduled backup that is queued or running. After a reload, the next runner resumes it.
    #[serde(skip)]
    pending_slot: Option<Timestamp>,
    /// When the daemon first expected backups here. A reload does not reset it.
    #[serde(skip)]
    expected_since: Timestamp,
    /// Whether the store responded to the last backup or listing.
    #[serde(skip)]
    is_store_reachable: Option<bool>,
    /// Whether the store rejected the last backup. A successful listing does not disprove that.
    #[serde(skip)]
    is_store_rejecting: bool,
    #[serde(skip)]
    requests: Requests,
    #[serde(skip)]
    comparison: ComparisonState,
    #[serde(skip)]
    queue: QueueState,
    #[serde(skip)]
    settings: Arc<PlaceSettings>,
    #[serde(skip)]
    figures: PlaceFigures,
    #[serde(skip)]
    evidence: Evidence,
    #[serde(skip)]
    verdict: Option<ClusterStatus>,
    /// The findings that hooks were sent.
    #[serde(skip)]
    announced: Vec<(FindingKind, Severity)>,
    /// How many regular looks in a row have found a problem.
    #[serde(skip)]
    looks_with_problem: u8,
    /// Whether the last listing got no response.
    #[serde(skip)]
    is_store_away: bool,
}

/// What the config file specifies for a place.
#[derive(Clone, Debug, Default)]
pub(crate) struct PlaceSettings {
    /// For a watched cluster, the repository in the config file, and the prefix in it.
    pub(crate) found_at: Option<(String, Option<String>)>,
    pub(crate) expected: Expectations,
    pub(crate) verify_interval: Option<SignedDuration>,
    pub(crate) drill_interval: Option<SignedDuration>,
    /// Whether backups are encrypted, and the daemon has no key.
    pub(crate) is_keyless: bool,
    pub(crate) min_backups: Option<u32>,
    pub(crate) prunes: bool,
}

/// The values that only metrics show.
#[derive(Clone, Debug, Default)]
struct PlaceFigures {
    backup_seconds: Option<f64>,
    verified_backups: u64,
    /// Whether the last verification met encrypted data without a key, such as another writer's.
    was_checksums_only: bool,
    damaged_ranges: u64,
    recovery_seconds: Option<f64>,
    pruned_backups: u64,
    locked_objects: Option<usize>,
    last_prune: Option<Timestamp>,
    repositories_created: u64,
    /// None until a listing has succeeded.
    create_only: Option<bool>,
}

impl PlaceStatus {
    /// The evidence, once a listing has succeeded and was judged.
    fn listed(&self) -> Option<&Evidence> {
        (self.figures.create_only.is_some() && self.verdict.is_some()).then_some(&self.evidence)
    }

    fn record_latest(&mut self, latest: LastBackup) {
        self.evidence.record_backup(latest);
        self.last_success = Some(latest.finished);
        self.backup = Some(latest.name.to_string());
        self.revision = Some(latest.revision);
    }
}

/// A place, and what is known of it.
#[derive(Debug, Serialize)]
pub struct StatusLine {
    cluster: String,
    repository: String,
    protected: Option<bool>,
    lag: Option<Lag>,
    checks: Vec<Check>,
    attention: Vec<Finding>,
    notes: Vec<String>,
    /// Whether a backup or verification outside the schedule is waiting or running.
    requested: bool,
    #[serde(flatten)]
    state: PlaceStatus,
}

fn metric_labels(cluster: &ClusterName, repository: &str) -> PlaceLabels {
    PlaceLabels { cluster: cluster.to_string(), repository: repository.to_owned() }
}

fn failure_labels(cluster: &ClusterName, repository: &str, reason: &str) -> FailureLabels {
    (metric_labels(cluster, repository), [("reason", reason.to_owned())])
}

/// Writes the part of a capture's state that `/status` shows.
fn serialize_history<S: serde::Serializer>(
    summary: &Option<CaptureSummary>,
    to: S,
) -> Result<S::Ok, S::Error> {
    let shown = summary.as_ref().map(|summary| {
        let mut shown = serde_json::json!(summary.recorded);
        shown["spool_bytes"] = summary.spool_bytes.into();
        shown["error"] = summary.error.as_deref().into();
        shown
    });
    shown.serialize(to)
}

fn describe_damage(
    found: &VerifyReport,
    cluster: &ClusterName,
    repository: &str,
) -> Option<String> {
    let damage = match found.damaged.first() {
        Some((id, _)) => format!("backup {id} is damaged"),
        None => found.damaged_history.first()?.replace(char::is_control, " "),
    };
    let selection =
        advice::Selection::default().with("repo", [repository]).with("cluster", [cluster.as_str()]);
    let verify = selection.render(&advice::Verb::Verify.with(["--all"]));
    Some(format!("{damage}; check the storage backend, and run `{verify}`"))
}

fn seconds(at: Timestamp) -> f64 {
    at.as_duration().as_secs_f64()
}

impl StatusBoard {
    fn places(&self) -> MutexGuard<'_, BTreeMap<PlaceLabels, PlaceStatus>> {
        // A panic while it was held leaves numbers, not an invariant.
        self.places.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// What a repository has.
    pub fn record_survey(&self, cluster: &ClusterName, repository: &str, survey: &StoreSurvey) {
        self.update(cluster, repository, |state| {
            state.evidence.renew(survey.evidence.clone());
            state.figures.create_only = Some(survey.create_only);
            state.is_store_away = false;
            if let Some(expected) = &survey.expected {
                Arc::make_mut(&mut state.settings).expected = expected.clone();
            }
            if let Some(latest) = survey.evidence.last_backup {
                state.record_latest(latest);
            }
            // A restart must not silence the alert about the age of the last verification. Without
            // a schedule, a manual one must not raise it.
            if state.settings.expected.verify.is_some() {
                state.verified = state.verified.max(survey.evidence.last_verification);
            }
            state.is_store_reachable = Some(true);
            // If listings failed too, the store was away instead of rejecting writes.
            state.is_store_rejecting &= !state.error.record(Work::Survey, None);
        });
    }

    /// Whether the verdict rests on a survey that started after this monotonic time.
    pub(crate) fn is_checked_after(
        &self,
        cluster: &ClusterName,
        repository: &str,
        started: Duration,
    ) -> bool {
        self.update(cluster, repository, |state| state.checked > started)
    }

    /// Records the start of the survey that the verdict now rests on, by both clocks.
    pub(crate) fn record_check(
        &self,
        cluster: &ClusterName,
        repository: &str,
        (at, started): (Timestamp, Duration),
    ) {
        self.update(cluster, repository, |it| (it.checked_at, it.checked) = (Some(at), started));
    }

    /// Changes a place. Work that is ending must not bring back one that new settings have dropped.
    fn update<T: Default>(
        &self,
        cluster: &ClusterName,
        repository: &str,
        change: impl FnOnce(&mut PlaceStatus) -> T,
    ) -> T {
        let mut places = self.places();
        let Some(state) = places.get_mut(&metric_labels(cluster, repository)) else {
            return T::default();
        };
        let result = change(state);
        let is_capture_failing = state.history.as_ref().is_some_and(|it| it.is_store_failing);
        let is_failing = state.is_store_rejecting || is_capture_failing;
        state.store_up = if is_failing { Some(false) } else { state.is_store_reachable };
        result
    }

    /// The backup that was due exists, whichever daemon created it.
    pub fn record_slot_done(&self, cluster: &ClusterName, repository: &str) {
        self.update(cluster, repository, |state| {
            (state.is_store_reachable, state.is_store_rejecting) = (Some(true), false);
            state.failing = None;
            state.comparison.failure = None;
            state.error.record(Work::Backup, None);
            state.error.record(Work::Survey, None);
        });
    }

    /// A backup was made.
    pub fn record_backup(&self, cluster: &ClusterName, repository: &str, made: &MadeBackup) {
        self.record_slot_done(cluster, repository);
        let labels = ClusterLabels { cluster: cluster.to_string() };
        let differing = made.differing_members.len().try_into().unwrap_or(i64::MAX);
        self.metrics.differing.get_or_create(&labels).set(differing);
        self.update(cluster, repository, |state| {
            state.record_latest(made.backup);
            state.figures.backup_seconds = Some(made.took.as_secs_f64());
            state.backups_made += 1;
        });
    }

    /// Records that an attempt at a backup has failed.
    pub fn record_failure(&self, cluster: &ClusterName, repository: &str, failure: &Failure) {
        if failure.reason == FailureReason::StoreUnreachable {
            self.record_outage(repository);
        }
        self.update(cluster, repository, |state| {
            match failure.reason {
                FailureReason::StoreUnreachable => state.is_store_reachable = Some(false),
                reason if reason.is_of_store() => state.is_store_rejecting = true,
                _ => {}
            }
            state.failing = Some(failure.reason.name());
            if failure.reason != FailureReason::Stopped {
                state.error.record(Work::Backup, Some(failure.with_hint()));
            }
        });
        let failed = failure_labels(cluster, repository, failure.reason.name());
        self.metrics.failures.get_or_create(&failed).inc();
    }

    pub(crate) fn set_pending_slot(
        &self,
        cluster: &ClusterName,
        repository: &str,
        slot: Option<Timestamp>,
    ) {
        self.update(cluster, repository, |state| state.pending_slot = slot);
    }

    pub(crate) fn pending_slot(
        &self,
        cluster: &ClusterName,
        repository: &str,
    ) -> Option<Timestamp> {
        self.places().get(&metric_labels(cluster, repository))?.pending_slot
    }

    /// A verification came to its end.
    pub fn record_verification(
        &self,
        cluster: &ClusterName,
        repository: &str,
        at: Timestamp,
        found: &VerifyReport,
    ) {
        self.update(cluster, repository, |state| {
            state.figures.was_checksums_only = found.is_checksums_only;
            state.figures.verified_backups += found.sound;
            state.figures.damaged_ranges += found.damaged_history.len() as u64;
            state.damaged += found.damaged.len() as u64;
            if let Some(damage) = describe_damage(found, cluster, repository) {
                state.error.record(Work::Verification, Some(damage));
            } else if found.sound > 0 {
                // To have read nothing proves nothing.
                state.verified = Some(at);
                state.verifications_made += 1;
                state.error.record(Work::Verification, None);
            }
        });
    }

    /// Whether any successful verification is known.
    pub fn is_verified(&self, cluster: &ClusterName, repository: &str) -> bool {
        let places = self.places();
        places.get(&metric_labels(cluster, repository)).is_some_and(|it| it.verified.is_some())
    }

    /// The verification for that slot was tried to its end. New settings do not bring it back.
    pub fn record_verification_slot(
        &self,
        cluster: &ClusterName,
        repository: &str,
        slot: Timestamp,
    ) {
        self.update(cluster, repository, |state| state.verification_slot = Some(slot));
    }

    /// The newest slot for which that was so.
    pub fn verification_slot(&self, cluster: &ClusterName, repository: &str) -> Option<Timestamp> {
        self.places().get(&metric_labels(cluster, repository))?.verification_slot
    }

    /// A verification could not be done.
    pub fn record_verification_failure(
        &self,
        cluster: &ClusterName,
        repository: &str,
        failure: &Failure,
    ) {
        self.update(cluster, repository, |it| {
            it.error.record(Work::Verification, Some(failure.with_hint()))
        });
        let failed = failure_labels(cluster, repository, failure.reason.name());
        self.metrics.verification_failures.get_or_create(&failed).inc();
    }

    /// Records what pruning has deleted.
    pub fn record_prune(
        &self,
        cluster: &ClusterName,
        repository: &str,
        at: Timestamp,
        pruned: &PruneReport,
    ) {
        self.update(cluster, repository, |state| {
            state.figures.pruned_backups += pruned.removed.len() as u64;
            state.figures.locked_objects = Some(pruned.count_locked());
            state.figures.last_prune = Some(at);
            (state.prune_error, state.failed_prunes) = (None, 0);
        });
    }

    /// Retention could not be applied.
    pub fn record_prune_failure(&self, cluster: &ClusterName, repository: &str, failure: &Failure) {
        let failed = failure_labels(cluster, repository, failure.reason.name());
        self.metrics.prune_failures.get_or_create(&failed).inc();
        self.update(cluster, repository, |state| {
            state.prune_error = Some(failure.error.clone());
            state.failed_prunes = state.failed_prunes.saturating_add(1);
        });
    }

    /// The store did not answer a survey. Returns whether the last survey had not failed that way.
    pub fn record_survey_failure(
        &self,
        cluster: &ClusterName,
        repository: &str,
        failure: &Failure,
    ) -> bool {
        self.update(cluster, repository, |state| {
            state.is_store_reachable = Some(false);
            state.is_store_away = failure.reason == FailureReason::StoreUnreachable;
            state.evidence.record_error(failure.error.clone(), failure.advice.clone());
            state.error.record(Work::Survey, Some(failure.with_hint()))
        })
    }

    /// Whether the store failed to respond to the last backup or listing.
    pub fn is_store_unreachable(&self, cluster: &ClusterName, repository: &str) -> bool {
        let places = self.places();
        let state = places.get(&metric_labels(cluster, repository));
        state.is_some_and(|state| state.is_store_reachable == Some(false))
    }

    /// When the next backup starts.
    pub fn set_next_run(&self, cluster: &ClusterName, at: Timestamp) {
        let cluster = ClusterLabels { cluster: cluster.to_string() };
        self.metrics.next_run.get_or_create(&cluster).set(seconds(at));
    }

    /// Records that a backup starts.
    pub fn record_start(&self, cluster: &ClusterName, repositories: &[String], at: Timestamp) {
        for repository in repositories {
            self.update(cluster, repository, |state| state.running = true);
        }
        let cluster = ClusterLabels { cluster: cluster.to_string() };
        self.metrics.running.get_or_create(&cluster).set(1);
        self.metrics.last_run.get_or_create(&cluster).set(seconds(at));
    }

    /// A backup has ended in a repository, in whatever way.
    pub fn record_end(&self, cluster: &ClusterName, repository: &str) {
        self.update(cluster, repository, |state| state.running = false);
        let places = self.places();
        let of_cluster = |place: &PlaceLabels| place.cluster == cluster.as_str();
        let still = places.iter().any(|(place, state)| of_cluster(place) && state.running);
        let cluster = ClusterLabels { cluster: cluster.to_string() };
        self.metrics.running.get_or_create(&cluster).set(i64::from(still));
    }

    /// Where backups run, as `cluster in repository`.
    pub fn list_running(&self) -> Vec<String> {
        let places = self.places();
        let running = places.iter().filter(|(_, state)| state.running);
        running.map(|(place, _)| format!("{} in {}", place.cluster, place.repository)).collect()
    }

    /// A repository was made, as there was none.
    pub fn record_new_repository(&self, cluster: &ClusterName, repository: &str) {
        self.update(cluster, repository, |state| state.figures.repositories_created += 1);
    }

    /// Records the state of a capture, or that it has ended.
    pub fn record_capture(
        &self,
        cluster: &ClusterName,
        repository: &str,
        summary: Option<CaptureSummary>,
    ) {
        // A new base, timeline, gap or damaged range can change the verdict, as can a store outage.
        let fails = |of: &Option<CaptureSummary>| of.as_ref().is_some_and(|it| it.is_store_failing);
        let bases = |of: &Option<CaptureSummary>| of.as_ref().map_or(0, |it| it.bases_made);
        let shape = |of: &Option<CaptureSummary>| {
            of.as_ref()?.recorded.map(|it| (it.timeline, it.holes, it.damaged_ranges))
        };
        let base = |of: &Option<CaptureSummary>| of.as_ref()?.latest_base;
        self.update(cluster, repository, |state| {
            // Another writer has added a backup, the last one was deleted or found damaged, or
            // history has reached a base that ends a problem.
            let is_expected = base(&summary) == state.evidence.last_backup.map(|it| it.name)
                && state.verdict.as_ref().is_none_or(|verdict| verdict.protected);
            let has_other_base = summary.is_some()
                && !is_expected
                && base(&state.history).is_some_and(|old| Some(old) != base(&summary));
            // A backup that is no base, such as another cluster's, can make `latest` ambiguous.
            let listed = summary.as_ref().and_then(|summary| summary.last_backup);
            let has_unknown_backup = listed != state.evidence.last_backup.map(|last| last.name)
                && state.history.as_ref().is_some_and(|old| old.last_backup != listed)
                && listed.is_some();
            let shapes = shape(&summary).zip(shape(&state.history));
            if has_other_base
                || has_unknown_backup
                || bases(&summary) > bases(&state.history)
                || shapes.is_some_and(|(new, old)| new != old)
                || fails(&summary) != fails(&state.history)
            {
                state.requests.is_survey_due = true;
                self.wake_runner(cluster);
            }
            state.history = summary;
        });
    }

    /// Forgets the places that the settings name no more.
    pub fn retain_places(&self, known: impl Fn(&PlaceLabels) -> bool) {
        let mut places = self.places();
        let gone: Vec<_> = places.keys().filter(|place| !known(place)).cloned().collect();
        for place in gone {
            places.remove(&place);
            if !places.keys().any(|other| other.cluster == place.cluster) {
                self.metrics.forget_cluster(&ClusterLabels { cluster: place.cluster });
            }
        }
    }

    /// Shows a place before anything has happened there. A known place keeps its state.
    pub(crate) fn add_place(&self, cluster: &ClusterName, repository: &str, now: Timestamp) {
        drop(self.metrics.running.get_or_create(&ClusterLabels { cluster: cluster.to_string() }));
        let new = PlaceStatus { expected_since: now, ..PlaceStatus::default() };
        self.places().entry(metric_labels(cluster, repository)).or_insert(new);
    }

    pub(crate) fn configure(
        &self,
        cluster: &ClusterName,
        repository: &str,
        settings: PlaceSettings,
    ) {
        self.update(cluster, repository, |state| state.settings = Arc::new(settings));
    }

    /// The status of every cluster in every repository, for `/status`.
    pub fn status_lines(&self) -> Vec<StatusLine> {
        let places = self.places();
        let line = |(place, state): (&PlaceLabels, &PlaceStatus)| StatusLine {
            cluster: place.cluster.clone(),
            repository: place.repository.clone(),
            protected: state.verdict.as_ref().map(|verdict| verdict.protected),
            lag: state.verdict.as_ref().and_then(|verdict| verdict.lag),
            checks: state.verdict.iter().flat_map(|verdict| verdict.checks.clone()).collect(),
            attention: state.verdict.iter().flat_map(|verdict| verdict.attention.clone()).collect(),
            notes: state.verdict.iter().flat_map(|verdict| verdict.notes.clone()).collect(),
            requested: state.requests.is_open(),
            state: state.clone(),
        };
        places.iter().map(line).collect()
    }
}
