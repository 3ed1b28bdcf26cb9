//! Work that is wanted outside the schedules. It is kept on the board so that it survives a reload.

use super::StatusBoard;
use repository::{BackupId, ClusterName};
use std::{
    collections::BTreeMap,
    sync::{MutexGuard, PoisonError},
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
}

impl StatusBoard {
    /// Changes whenever something is requested of the cluster.
    pub(crate) fn watch_requests(&self, cluster: &ClusterName) -> watch::Receiver<()> {
        self.runners().entry(cluster.to_string()).or_default().subscribe()
    }

    pub(super) fn wake_runner(&self, cluster: &ClusterName) {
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

    /// The number of the latest request for a backup, unless it was served.
    pub(crate) fn backup_request(&self, cluster: &ClusterName, repository: &str) -> Option<u64> {
        self.with_requests(cluster, repository, |it| it.is_backup_open.then_some(it.backups))
    }

    /// Marks the request for a backup as served, and returns whether there was one.
    pub(crate) fn close_backup_request(&self, cluster: &ClusterName, repository: &str) -> bool {
        self.with_requests(cluster, repository, |it| std::mem::take(&mut it.is_backup_open))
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
