//! Work that is wanted outside the schedules. It is kept on the board so that it survives a reload.

use super::StatusBoard;
use crate::jobs::StoreSurvey;
use jiff::Timestamp;
use repository::{BackupId, ClusterName};
use std::{
    collections::BTreeMap,
    sync::{MutexGuard, PoisonError},
    time::Duration,
};
use tokio::sync::watch;

/// What is wanted of one cluster in one repository.
#[derive(Clone, Debug, Default)]
pub(super) struct Requests {
    /// How many times a backup was requested.
    backups: u64,
    /// Whether this process has not created a backup since the last request.
    is_backup_open: bool,
    verification: Option<BackupId>,
    pub(super) is_survey_due: bool,
    /// When backups were requested for changed files, by the monotonic clock.
    for_files: Vec<Duration>,
}

impl Requests {
    pub(super) fn is_open(&self) -> bool {
        self.is_backup_open || self.verification.is_some()
    }
}

/// Files that keep changing must not displace the scheduled backups under the retention policy.
const FILE_BACKUPS_PER_HOUR: usize = 6;

impl StatusBoard {
    /// Changes whenever something is requested of the cluster.
    pub(crate) fn watch_requests(&self, cluster: &ClusterName) -> watch::Receiver<()> {
        self.runners().entry(cluster.to_string()).or_default().subscribe()
    }

    pub(crate) fn wake_runner(&self, cluster: &ClusterName) {
        if let Some(runner) = self.runners().get(cluster.as_str()) {
            runner.send_replace(());
        }
    }

    fn runners(&self) -> MutexGuard<'_, BTreeMap<String, watch::Sender<()>>> {
        self.requested.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Requests a backup of every cluster in every repository, and its verification.
    pub fn request_backups(&self) {
        for state in self.places().values_mut() {
            state.requests.backups += 1;
            state.requests.is_backup_open = true;
        }
        self.runners().values().for_each(|runner| runner.send_replace(()));
    }

    pub(crate) fn request_backup(&self, cluster: &ClusterName, repository: &str) {
        self.with_requests(cluster, repository, |it| {
            it.backups += 1;
            it.is_backup_open = true;
        });
        self.wake_runner(cluster);
    }

    /// Requests a survey of every cluster in every repository.
    pub(crate) fn request_surveys(&self) {
        self.places().values_mut().for_each(|state| state.requests.is_survey_due = true);
        self.runners().values().for_each(|runner| runner.send_replace(()));
    }

    /// Requests a backup if a survey shows that it would store new files or be for newer
    /// recipients. Returns whether it has.
    pub(crate) fn request_backup_of_files(
        &self,
        cluster: &ClusterName,
        repository: &str,
        survey: &StoreSurvey,
        now: Duration,
    ) -> bool {
        let is_requested = self.update(cluster, repository, |state| {
            let requests = &mut state.requests;
            requests.for_files.retain(|at| now.saturating_sub(*at) < Duration::from_hours(1));
            // Each backup is followed by a survey, which decides again.
            let is_outdated = state.running
                || survey.evidence.last_backup.map(|it| it.finished) < state.last_success;
            let is_wanted = (survey.evidence.lacks_host_files || survey.evidence.has_newer_keys)
                && survey.evidence.superseded_by.is_none()
                && !is_outdated
                && !requests.is_backup_open
                && requests.for_files.len() < FILE_BACKUPS_PER_HOUR;
            if is_wanted {
                requests.for_files.push(now);
                requests.backups += 1;
                requests.is_backup_open = true;
            }
            is_wanted
        });
        if is_requested {
            self.wake_runner(cluster);
        }
        is_requested
    }

    /// The number of the latest request for a backup, unless it was served.
    pub(crate) fn backup_request(&self, cluster: &ClusterName, repository: &str) -> Option<u64> {
        self.with_requests(cluster, repository, |it| it.is_backup_open.then_some(it.backups))
    }

    /// Marks the request for a backup as served, and returns whether there was one.
    pub(crate) fn close_backup_request(&self, cluster: &ClusterName, repository: &str) -> bool {
        self.with_requests(cluster, repository, |it| std::mem::take(&mut it.is_backup_open))
    }

    /// Whether the last successful verification, or else the last backup, precedes `slot`. False
    /// until a survey has found a backup.
    pub(crate) fn has_missed_verification(
        &self,
        cluster: &ClusterName,
        repository: &str,
        slot: Timestamp,
    ) -> bool {
        self.update(cluster, repository, |state| {
            state.verified.or(state.last_success).is_some_and(|last| last < slot)
        })
    }

    pub(crate) fn request_verification(
        &self,
        cluster: &ClusterName,
        repository: &str,
        id: BackupId,
    ) {
        self.with_requests(cluster, repository, |it| it.verification = Some(id));
        self.wake_runner(cluster);
    }

    pub(crate) fn verification_request(
        &self,
        cluster: &ClusterName,
        repository: &str,
    ) -> Option<BackupId> {
        self.with_requests(cluster, repository, |it| it.verification)
    }

    /// A request for another backup, made in the meantime, stays open.
    pub(crate) fn close_verification_request(
        &self,
        cluster: &ClusterName,
        repository: &str,
        id: BackupId,
    ) {
        self.with_requests(cluster, repository, |it| it.verification.take_if(|open| *open == id));
    }

    pub(crate) fn request_survey(&self, cluster: &ClusterName, repository: &str) {
        self.with_requests(cluster, repository, |it| it.is_survey_due = true);
        self.wake_runner(cluster);
    }

    pub(crate) fn take_survey_request(&self, cluster: &ClusterName, repository: &str) -> bool {
        self.with_requests(cluster, repository, |it| std::mem::take(&mut it.is_survey_due))
    }

    fn with_requests<T: Default>(
        &self,
        cluster: &ClusterName,
        repository: &str,
        work: impl FnOnce(&mut Requests) -> T,
    ) -> T {
        self.update(cluster, repository, |state| work(&mut state.requests))
    }
}
