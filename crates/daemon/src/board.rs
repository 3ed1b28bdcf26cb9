//! What is known of every cluster in every repository: for metrics, for `/status`, and to see what is stale.

mod drills;
mod errors;
mod requests;
mod stalls;

use crate::{
    jobs::{DrillResult, MadeBackup, NewestBackup, StoreSurvey},
    metrics::{ClusterLabels, Failed, Metrics, PlaceLabels},
};
use errors::{OpenErrors, Work};
use jiff::{SignedDuration, Timestamp};
use jobs::{Failure, FailureReason, capture::CaptureSummary, verify::VerifyReport};
use repository::{ClusterName, listing::FallenRevision, prune::PruneReport};
use requests::Requests;
use serde::Serialize;
use stalls::Stalls;
use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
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
    /// What is wrong if the newest backup has a lower revision than one before.
    pub revision_fell: Option<String>,
    /// Whether a backup is being made.
    pub running: bool,
    /// How many backups this process has created here.
    pub backups_made: u64,
    /// How many of this process's verifications found everything intact.
    pub verifications_made: u64,
    /// The latest failure of a backup, verification or listing that has not succeeded since.
    error: OpenErrors,
    /// The state of the history, where it is captured.
    #[serde(skip_serializing_if = "Option::is_none")]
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
    expected_since: Option<Timestamp>,
    /// Whether the store responded to the last backup or listing.
    #[serde(skip)]
    is_store_reachable: Option<bool>,
    /// Whether the store rejected the last backup. A successful listing does not disprove that.
    #[serde(skip)]
    is_store_rejecting: bool,
    #[serde(skip)]
    requests: Requests,
}

/// A place, and what is known of it.
#[derive(Debug, Serialize)]
pub struct StatusLine {
    cluster: String,
    repository: String,
    #[serde(flatten)]
    state: PlaceStatus,
}

fn metric_labels(cluster: &ClusterName, repository: &str) -> PlaceLabels {
    PlaceLabels { cluster: cluster.to_string(), repository: repository.to_owned() }
}

fn failure_labels(place: &PlaceLabels, failure: &Failure) -> Failed {
    let PlaceLabels { cluster, repository } = place.clone();
    Failed { cluster, repository, reason: failure.reason }
}

fn describe_damage(found: &VerifyReport) -> Option<String> {
    let damage = match found.damaged.first() {
        Some((id, _)) => format!("backup {id} is damaged"),
        None => found.damaged_history.first()?.replace(char::is_control, " "),
    };
    Some(format!("{damage}; check the storage backend, and run `lifeboat verify --all`"))
}

fn seconds(at: Timestamp) -> f64 {
    at.as_duration().as_secs_f64()
}

fn gauge(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

impl StatusBoard {
    fn places(&self) -> MutexGuard<'_, BTreeMap<PlaceLabels, PlaceStatus>> {
        // A panic while it was held leaves numbers, not an invariant.
        self.places.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// What a repository has.
    pub fn record_survey(&self, cluster: &ClusterName, repository: &str, survey: &StoreSurvey) {
        let place = metric_labels(cluster, repository);
        self.metrics.store_bytes.get_or_create(&place).set(gauge(survey.stored_bytes));
        self.metrics.store_backups.get_or_create(&place).set(gauge(survey.backups));
        self.metrics.create_only.get_or_create(&place).set(i64::from(survey.create_only));
        self.metrics.missing_includes.get_or_create(&place).set(gauge(survey.missing_includes));
        if let Some(newest) = &survey.newest {
            self.record_newest(&place, newest);
        }
        self.update(&place, |state| {
            state.is_store_reachable = Some(true);
            // If listings failed too, the store was away instead of rejecting writes.
            state.is_store_rejecting &= !state.error.record(Work::Survey, None);
        });
    }

    fn record_newest(&self, place: &PlaceLabels, newest: &NewestBackup) {
        let metrics = &self.metrics;
        metrics.last_success.get_or_create(place).set(seconds(newest.finished));
        metrics.last_revision.get_or_create(place).set(newest.revision.0);
        metrics.size.get_or_create(place).set(gauge(newest.bytes));
        metrics.stored_size.get_or_create(place).set(gauge(newest.stored_bytes));
        let mut places = self.places();
        let state = places.entry(place.clone()).or_default();
        state.last_success = Some(newest.finished);
        state.backup = Some(newest.id.to_string());
        state.revision = Some(newest.revision);
    }

    fn update<T>(&self, place: &PlaceLabels, change: impl FnOnce(&mut PlaceStatus) -> T) -> T {
        let mut places = self.places();
        let state = places.entry(place.clone()).or_default();
        let result = change(state);
        self.show_store_up(place, state);
        result
    }

    fn show_store_up(&self, place: &PlaceLabels, state: &mut PlaceStatus) {
        let is_capture_failing = state.history.as_ref().is_some_and(|it| it.is_store_failing);
        let is_failing = state.is_store_rejecting || is_capture_failing;
        state.store_up = if is_failing { Some(false) } else { state.is_store_reachable };
        if let Some(up) = state.store_up {
            self.metrics.store_up.get_or_create(place).set(i64::from(up));
        }
    }

    /// The backup that was due exists, whichever daemon created it.
    pub fn record_slot_done(&self, cluster: &ClusterName, repository: &str) {
        self.update(&metric_labels(cluster, repository), |state| {
            (state.is_store_reachable, state.is_store_rejecting) = (Some(true), false);
            state.failing = None;
            state.error.record(Work::Backup, None);
            state.error.record(Work::Survey, None);
        });
    }

    /// A backup was made.
    pub fn record_backup(&self, cluster: &ClusterName, repository: &str, made: &MadeBackup) {
        let place = metric_labels(cluster, repository);
        let MadeBackup { id, revision, finished, bytes, stored_bytes, .. } = *made;
        self.record_newest(&place, &NewestBackup { id, revision, finished, bytes, stored_bytes });
        self.metrics.duration.get_or_create(&place).set(made.took.as_secs_f64());
        self.record_slot_done(cluster, repository);
        let cluster = ClusterLabels { cluster: cluster.to_string() };
        let differing = made.differing_members.len() as u64;
        self.metrics.differing.get_or_create(&cluster).set(gauge(differing));
        self.update(&place, |state| state.backups_made += 1);
        // Counted when all is said: whoever sees the count may look at the rest.
        self.metrics.backups.get_or_create(&place).inc();
    }

    /// Records that an attempt at a backup has failed.
    pub fn record_failure(&self, cluster: &ClusterName, repository: &str, failure: &Failure) {
        if failure.reason == FailureReason::StoreUnreachable {
            self.record_outage(repository);
        }
        let place = metric_labels(cluster, repository);
        self.update(&place, |state| {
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
        self.metrics.failures.get_or_create(&failure_labels(&place, failure)).inc();
    }

    pub(crate) fn set_pending_slot(
        &self,
        cluster: &ClusterName,
        repository: &str,
        slot: Option<Timestamp>,
    ) {
        if let Some(state) = self.places().get_mut(&metric_labels(cluster, repository)) {
            state.pending_slot = slot;
        }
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
        let place = metric_labels(cluster, repository);
        let damaged = found.damaged.len() as u64;
        self.metrics.verified.get_or_create(&place).inc_by(found.sound);
        self.metrics.damaged.get_or_create(&place).inc_by(damaged);
        self.metrics
            .damaged_history
            .get_or_create(&place)
            .inc_by(found.damaged_history.len() as u64);
        let mut places = self.places();
        let state = places.entry(place.clone()).or_default();
        state.damaged += damaged;
        if let Some(damage) = describe_damage(found) {
            state.error.record(Work::Verification, Some(damage));
        } else if found.sound > 0 {
            // To have read nothing proves nothing.
            self.metrics.last_verification.get_or_create(&place).set(seconds(at));
            state.verified = Some(at);
            state.verifications_made += 1;
            state.error.record(Work::Verification, None);
        }
    }

    /// Whether any successful verification is known.
    pub fn is_verified(&self, cluster: &ClusterName, repository: &str) -> bool {
        let places = self.places();
        places.get(&metric_labels(cluster, repository)).is_some_and(|it| it.verified.is_some())
    }

    /// Shows how often backups are verified, if at all, and whether that is done without a key.
    pub fn set_verification(
        &self,
        cluster: &ClusterName,
        repository: &str,
        interval: Option<SignedDuration>,
        is_keyless: bool,
    ) {
        let (place, metrics) = (metric_labels(cluster, repository), &self.metrics);
        metrics.checksums_only.get_or_create(&place).set(i64::from(is_keyless));
        match interval {
            Some(it) => {
                _ = metrics.verification_interval.get_or_create(&place).set(it.as_secs_f64());
            }
            None => _ = metrics.verification_interval.remove(&place),
        }
    }

    /// Records a sound verification from before this process, so that a restart does not silence the alert about its age.
    pub fn record_earlier_verification(
        &self,
        cluster: &ClusterName,
        repository: &str,
        at: Timestamp,
    ) {
        let place = metric_labels(cluster, repository);
        let mut places = self.places();
        let newest = *places.entry(place.clone()).or_default().verified.get_or_insert(at);
        self.metrics.last_verification.get_or_create(&place).set(seconds(newest));
    }

    /// The verification for that slot was tried to its end. New settings do not bring it back.
    pub fn record_verification_slot(
        &self,
        cluster: &ClusterName,
        repository: &str,
        slot: Timestamp,
    ) {
        let place = metric_labels(cluster, repository);
        self.places().entry(place).or_default().verification_slot = Some(slot);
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
        let place = metric_labels(cluster, repository);
        self.update(&place, |it| it.error.record(Work::Verification, Some(failure.with_hint())));
        self.metrics.verification_failures.get_or_create(&failure_labels(&place, failure)).inc();
    }

    /// Records what pruning has deleted.
    pub fn record_prune(
        &self,
        cluster: &ClusterName,
        repository: &str,
        at: Timestamp,
        pruned: &PruneReport,
    ) {
        let place = metric_labels(cluster, repository);
        self.metrics.pruned.get_or_create(&place).inc_by(pruned.removed.len() as u64);
        self.metrics.locked.get_or_create(&place).set(gauge(pruned.count_locked() as u64));
        self.metrics.last_prune.get_or_create(&place).set(seconds(at));
    }

    /// Retention could not be applied.
    pub fn record_prune_failure(&self, cluster: &ClusterName, repository: &str, failure: &Failure) {
        let failed = failure_labels(&metric_labels(cluster, repository), failure);
        self.metrics.prune_failures.get_or_create(&failed).inc();
    }

    /// The store did not answer a survey. Returns whether the last survey had not failed that way.
    pub fn record_survey_failure(
        &self,
        cluster: &ClusterName,
        repository: &str,
        failure: &Failure,
    ) -> bool {
        self.update(&metric_labels(cluster, repository), |state| {
            state.is_store_reachable = Some(false);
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
        let mut places = self.places();
        for repository in repositories {
            places.entry(metric_labels(cluster, repository)).or_default().running = true;
        }
        let cluster = ClusterLabels { cluster: cluster.to_string() };
        self.metrics.running.get_or_create(&cluster).set(1);
        self.metrics.last_run.get_or_create(&cluster).set(seconds(at));
    }

    /// A backup has ended in a repository, in whatever way.
    pub fn record_end(&self, cluster: &ClusterName, repository: &str) {
        let mut places = self.places();
        places.entry(metric_labels(cluster, repository)).or_default().running = false;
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

    /// The newest backup has a lower revision than one before, or has not. Says whether that is news.
    pub fn record_revision_fall(
        &self,
        cluster: &ClusterName,
        repository: &str,
        fallen: Option<&FallenRevision>,
    ) -> bool {
        let place = metric_labels(cluster, repository);
        self.metrics.revision_fell.get_or_create(&place).set(i64::from(fallen.is_some()));
        let fell = fallen.map(ToString::to_string);
        let mut places = self.places();
        let before = &mut places.entry(place).or_default().revision_fell;
        let is_news = fell.is_some() && *before != fell;
        *before = fell;
        is_news
    }

    /// A repository was made, as there was none.
    pub fn record_new_repository(&self, cluster: &ClusterName, repository: &str) {
        self.metrics.repositories_made.get_or_create(&metric_labels(cluster, repository)).inc();
    }

    /// Returns the age limit if the place has become stale just now. `since` counts where there
    /// never was a success. `stale_after` gives the limit for the time of the last success.
    pub fn record_staleness(
        &self,
        cluster: &ClusterName,
        repository: &str,
        (now, since): (Timestamp, Timestamp),
        stale_after: impl Fn(Timestamp) -> Option<SignedDuration>,
    ) -> Option<SignedDuration> {
        let place = metric_labels(cluster, repository);
        let mut places = self.places();
        let state = places.entry(place.clone()).or_default();
        let since = *state.expected_since.get_or_insert(since);
        let last = state.last_success.unwrap_or(since);
        let after = stale_after(last)?;
        let stale = now.duration_since(last) > after;
        let before = std::mem::replace(&mut state.stale, stale);
        self.metrics.stale.get_or_create(&place).set(i64::from(stale));
        (stale && !before).then_some(after)
    }

    /// Records the state of a capture, or that it has ended.
    pub fn record_capture(
        &self,
        cluster: &ClusterName,
        repository: &str,
        summary: Option<CaptureSummary>,
    ) {
        let place = metric_labels(cluster, repository);
        self.metrics.history.show_capture(&place, summary.as_ref());
        // A capture that is stopping must not bring back a place that new settings have dropped.
        if let Some(state) = self.places().get_mut(&place) {
            let bases = |summary: &Option<CaptureSummary>| summary.as_ref().map(|it| it.bases_made);
            if bases(&summary).unwrap_or(0) > bases(&state.history).unwrap_or(0) {
                state.requests.is_survey_due = true;
                self.wake_runner(cluster);
            }
            state.history = summary;
            self.show_store_up(&place, state);
        }
    }

    /// Records whether history is behind, and returns whether it has fallen behind just now.
    pub fn record_history_lag(
        &self,
        cluster: &ClusterName,
        repository: &str,
        now: Timestamp,
    ) -> bool {
        let mut places = self.places();
        let Some(state) = places.get_mut(&metric_labels(cluster, repository)) else { return false };
        let is_behind = state.history.as_ref().is_some_and(|history| history.is_behind(now));
        !std::mem::replace(&mut state.is_history_behind, is_behind) && is_behind
    }

    /// Forgets the places that the settings name no more.
    pub fn retain_places(&self, known: impl Fn(&PlaceLabels) -> bool) {
        let mut places = self.places();
        let gone: Vec<_> = places.keys().filter(|place| !known(place)).cloned().collect();
        for place in gone {
            places.remove(&place);
            self.metrics.forget(&place);
            if !places.keys().any(|other| other.cluster == place.cluster) {
                self.metrics.forget_cluster(&ClusterLabels { cluster: place.cluster });
            }
        }
    }

    /// What retention does not go below.
    pub fn set_min_backups(&self, cluster: &ClusterName, repository: &str, min_backups: u32) {
        let place = metric_labels(cluster, repository);
        self.metrics.min_backups.get_or_create(&place).set(i64::from(min_backups));
    }

    /// Shows a place before anything has happened there. Counters begin at zero, as an increase is only seen from one value to
    /// the next.
    pub fn add_place(&self, cluster: &ClusterName, repository: &str) {
        let (place, metrics) = (metric_labels(cluster, repository), &self.metrics);
        for counter in metrics.counters_of_places() {
            drop(counter.get_or_create(&place));
        }
        drop(metrics.running.get_or_create(&ClusterLabels { cluster: cluster.to_string() }));
        self.places().entry(place).or_default();
    }

    /// The status of every cluster in every repository, for `/status`.
    pub fn status_lines(&self) -> Vec<StatusLine> {
        let places = self.places();
        let line = |(place, state): (&PlaceLabels, &PlaceStatus)| StatusLine {
            cluster: place.cluster.clone(),
            repository: place.repository.clone(),
            state: state.clone(),
        };
        places.iter().map(line).collect()
    }

    /// The metrics, with ages as of now.
    pub fn render_metrics(&self, now: Timestamp) -> String {
        for (place, state) in &*self.places() {
            if let Some(last) = state.last_success {
                self.metrics.age.get_or_create(place).set(now.duration_since(last).as_secs_f64());
            }
        }
        self.metrics.text()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_verification_that_has_read_nothing_is_no_success() {
        let (board, prod) = (StatusBoard::default(), "prod".parse().unwrap());
        let verified = |sound| {
            let found = VerifyReport { sound, ..VerifyReport::default() };
            board.record_verification(&prod, "disk", Timestamp::UNIX_EPOCH, &found);
            board.status_lines()[0].state.verified
        };
        assert_eq!(verified(0), None);
        assert_eq!(verified(1), Some(Timestamp::UNIX_EPOCH));
    }

    #[test]
    fn only_a_success_of_the_same_kind_clears_a_failure() {
        let (board, prod) = (StatusBoard::default(), "prod".parse().unwrap());
        let failure = |reason, error: &str| Failure {
            reason,
            error: error.to_owned(),
            advice: advice::advise!("fix it"),
            retryable: true,
        };
        let status = || serde_json::to_value(&board.status_lines()[0]).unwrap();
        board.record_failure(&prod, "disk", &failure(FailureReason::StoreFull, "disk\nfull"));
        board.record_survey(&prod, "disk", &StoreSurvey::default());
        assert_eq!(status()["store_up"], false, "a listing does not show that writes work");
        board.record_survey_failure(&prod, "disk", &failure(FailureReason::Store, "no listing"));
        assert_eq!(status()["error"], "no listing; fix it");
        board.record_survey(&prod, "disk", &StoreSurvey::default());
        assert_eq!(status()["error"], "disk full; fix it");
        assert_eq!(status()["store_up"], true);
        board.record_slot_done(&prod, "disk");
        assert!(status()["error"].is_null() && status()["failing"].is_null());
    }

    #[test]
    fn a_reload_does_not_postpone_staleness_where_no_backup_ever_succeeded() {
        let (board, prod) = (StatusBoard::default(), "prod".parse().unwrap());
        let hour = |hour: i64| Timestamp::from_second(hour * 3600).unwrap();
        let after = |_| Some(SignedDuration::from_hours(48));
        assert!(board.record_staleness(&prod, "disk", (hour(1), hour(0)), after).is_none());
        assert!(board.record_staleness(&prod, "disk", (hour(49), hour(48)), after).is_some());
    }
}
