//! What the daemon has done: behind a trait, so that a simulation can do it instead.

mod live;
mod place;
mod progress;
mod watching;

pub use live::LiveJobs;
pub use progress::{BackupProgress, TargetEnd};

use futures::future::BoxFuture;
use jiff::Timestamp;
use jobs::{
    Failure,
    capture::CaptureSummary,
    verify::{VerifyReport, VerifyScope},
};
use repository::{
    ClusterName,
    drills::{DrillCause, DrillReport},
    prune::PruneReport,
    reports::WriterReport,
};
use status::{Evidence, Expectations, LastBackup, RunningCluster};
use std::{sync::Arc, time::Duration};
use tokio::sync::{Semaphore, watch};

/// The work itself. Each call is one attempt; the runner tries again.
pub trait DaemonJobs: Send + Sync + 'static {
    /// What a repository has of a cluster.
    fn survey<'a>(
        &'a self,
        cluster: &'a ClusterName,
        repository: &'a str,
    ) -> BoxFuture<'a, Result<StoreSurvey, Failure>>;

    /// One backup into several repositories. What becomes of one does not depend on the others: `progress` hears of each as
    /// soon as it is done. A failure is that of all that were not told of.
    ///
    /// Dropped, it leaves no backup, and nothing that keeps the next from working.
    fn backup<'a>(
        &'a self,
        order: BackupOrder<'a>,
        progress: Arc<BackupProgress>,
    ) -> BoxFuture<'a, Result<(), Failure>>;

    /// Returns a number that changes with the cluster's files on this host. `None` if they are not
    /// watched.
    fn digest_files<'a>(&'a self, _cluster: &'a ClusterName) -> BoxFuture<'a, Option<u64>> {
        Box::pin(async { None })
    }

    /// Releases a volume snapshot that a killed process may have left. `None` if the cluster uses
    /// no volume snapshots.
    fn release_volume<'a>(
        &'a self,
        _cluster: &'a ClusterName,
    ) -> BoxFuture<'a, Option<Result<(), String>>> {
        Box::pin(async { None })
    }

    /// Reads backups back from a repository.
    fn verify<'a>(
        &'a self,
        cluster: &'a ClusterName,
        repository: &'a str,
        scope: VerifyScope,
    ) -> BoxFuture<'a, Result<VerifyReport, Failure>>;

    /// Runs a restore drill until it ends or `stop` is ready, and stores its report. Dropped, it
    /// cleans up in the background.
    fn drill<'a>(
        &'a self,
        _cluster: &'a ClusterName,
        _repository: &'a str,
        _stop: BoxFuture<'static, ()>,
    ) -> BoxFuture<'a, Result<DrillReport, Failure>> {
        Box::pin(async { Err(Failure::of_panic()) })
    }

    /// Whether the repository has the report of a drill that started at or after `since`, passed,
    /// and tested what the settings ask for.
    fn has_passed_drill<'a>(
        &'a self,
        _cluster: &'a ClusterName,
        _repository: &'a str,
        _since: Timestamp,
    ) -> BoxFuture<'a, bool> {
        Box::pin(async { false })
    }

    /// Whether a backup since that time has the running cluster's data. `None` if that is unknown.
    fn has_backup_since<'a>(
        &'a self,
        _cluster: &'a ClusterName,
        _repository: &'a str,
        _since: Timestamp,
    ) -> BoxFuture<'a, Option<bool>> {
        Box::pin(async { Some(true) })
    }

    /// Asks the cluster how far it has come, without a request to a store.
    fn probe<'a>(&'a self, _cluster: &'a ClusterName) -> BoxFuture<'a, Option<RunningCluster>> {
        Box::pin(async { None })
    }

    /// Stores what only this daemon knows, for other front ends.
    fn store_report<'a>(
        &'a self,
        _cluster: &'a ClusterName,
        _repository: &'a str,
        _report: &'a WriterReport,
    ) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(async { Ok(()) })
    }

    /// Whether a member of the cluster can be asked for a snapshot. Much cheaper than a backup.
    fn is_cluster_up<'a>(&'a self, _cluster: &'a ClusterName) -> BoxFuture<'a, bool> {
        Box::pin(async { true })
    }

    /// Deletes what need not be kept.
    fn prune<'a>(
        &'a self,
        cluster: &'a ClusterName,
        repository: &'a str,
    ) -> BoxFuture<'a, Result<PruneReport, Failure>>;

    /// Merges the history segments of a watched cluster, whose hosts may not delete.
    fn merge_history<'a>(
        &'a self,
        _cluster: &'a ClusterName,
        _repository: &'a str,
    ) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(async { Ok(()) })
    }

    /// Defragments the members that need it, unless that has to wait. If exactly `overdue`
    /// members are ahead in the order, it no longer waits for them.
    fn defragment<'a>(
        &'a self,
        _cluster: &'a ClusterName,
        _overdue: u32,
    ) -> BoxFuture<'a, Result<Defragmentation, Failure>> {
        Box::pin(async { Ok(Defragmentation::Done(0)) })
    }

    /// Records the cluster's history until `stop` is ready, if the settings ask for that. Unlike the others, it tries again by
    /// itself. It takes no base backup while `is_backup_pending` is set.
    fn capture<'a>(
        self: Arc<Self>,
        _cluster: &'a ClusterName,
        _repository: &'a str,
        _listener: CaptureListener,
        _is_backup_pending: watch::Sender<bool>,
        _backup_slots: Arc<Semaphore>,
        _stop: BoxFuture<'a, ()>,
    ) -> BoxFuture<'a, ()> {
        Box::pin(async {})
    }

    /// Has what runs stop soon, and clean up. There is no way back.
    fn interrupt(&self) {}
}

/// Hears of a capture, with the name of its repository.
pub type CaptureListener = Arc<dyn Fn(&str, CaptureUpdate) + Send + Sync>;

/// What a capture tells its runner.
#[derive(Debug)]
pub enum CaptureUpdate {
    /// The repository was made for it, as there was none.
    NewRepository,
    /// Its state has changed.
    State(Box<CaptureSummary>),
    /// It has stopped.
    Ended,
}

/// The result of an attempt to defragment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Defragmentation {
    /// That many members were defragmented, and the others do not need it.
    Done(usize),
    /// Nothing was changed, for a reason that should pass.
    Postponed(String),
    /// Nothing was changed, because other members go first.
    Queued {
        /// How many they are.
        ahead: u32,
        /// For the log.
        reason: String,
    },
}

/// A backup that is wanted.
#[derive(Clone, Copy, Debug)]
pub struct BackupOrder<'a> {
    /// The cluster to back up.
    pub cluster: &'a ClusterName,
    /// The names of the repositories that get the backup.
    pub repositories: &'a [String],
    /// For which slot. None on request, or if a wrong clock has marked a future slot as done.
    pub scheduled_for: Option<Timestamp>,
}

/// What came of a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackupOutcome {
    /// The backup was made.
    Made(Box<MadeBackup>),
    /// Another daemon has done that slot, or a later one.
    AlreadyDone,
}

/// A backup that is there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MadeBackup {
    /// The backup.
    pub backup: LastBackup,
    /// How long it took.
    pub took: Duration,
    /// Members whose HashKV differs.
    pub differing_members: Vec<String>,
    /// Whether the repository was made for it, as there was none.
    pub in_new_repository: bool,
}

impl MadeBackup {
    /// Why it does not count as a success, although it is stored.
    pub fn to_failure(&self) -> Option<Failure> {
        (!self.differing_members.is_empty()).then(|| Failure {
            reason: jobs::FailureReason::HashMismatch,
            error: format!(
                "backup {} is stored, but not verified: the data differs on members {}",
                self.backup.name,
                self.differing_members.join(", ")
            ),
            advice: advice::advise!(
                "find the corrupt member with `lifeboat doctor`, and replace it"
            ),
            retryable: false,
        })
    }
}

/// What a repository has of a cluster.
#[derive(Clone, Debug, Default)]
pub struct StoreSurvey {
    /// The newest slot that is done.
    pub last_scheduled: Option<Timestamp>,
    /// What the verdict is based on.
    pub evidence: Evidence,
    /// What a watched cluster is measured against. That depends on its writers' reports.
    pub expected: Option<Expectations>,
    /// When the oldest backup was started.
    pub oldest_backup: Option<Timestamp>,
    /// The last drill that passed, and then the last drill if it failed.
    pub drills: Vec<DrillResult>,
    /// Whether the store refuses a second creation; without, two daemons are kept apart as well as can be, no better.
    pub create_only: bool,
}

/// The result of a drill.
#[derive(Clone, Copy, Debug, PartialEq, serde::Serialize)]
pub struct DrillResult {
    /// When it started.
    pub started: Timestamp,
    /// The measured recovery time.
    pub recovery_seconds: Option<f64>,
    /// Why it failed, unless it passed.
    pub cause: Option<DrillCause>,
}
