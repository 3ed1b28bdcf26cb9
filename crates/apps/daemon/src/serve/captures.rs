//! The daemon's history captures. They outlive reloads that do not change their settings, because
//! a new capture cannot start while the store or etcd is away.

use crate::{
    board::Waiter,
    jobs::CaptureUpdate,
    runner::{CaptureLink, RunnerContext},
};
use futures::{FutureExt, StreamExt, stream::FuturesUnordered};
use repository::{ClusterName, retention::Policy};
use settings::{
    ClientTls, ClusterSettings, HashMismatch, HistorySettings, RepositorySettings, Settings,
};
use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash, Hasher},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::{oneshot, watch},
    task::JoinHandle,
    time::{Instant, timeout_at},
};

/// This many captures stop at once. Each sends final requests, including HashKV, and a thousand of
/// those at once overload the host, or an etcd that they share.
const STOP_BATCH: usize = 16;

/// How long slow stops may delay the others: for each capture, and in total.
const STOP_PAUSE: Duration = Duration::from_millis(20);
const STOP_SPREAD_MAX: Duration = Duration::from_secs(20);

/// Everything that a capture takes from the settings.
#[derive(PartialEq)]
struct CaptureSettings {
    history: HistorySettings,
    repository: RepositorySettings,
    connection: (Vec<String>, ClientTls, Option<String>, Option<PathBuf>),
    bases: (Vec<PathBuf>, Option<bool>, bool, HashMismatch),
    retention: (Option<Policy>, bool),
    spool: Option<PathBuf>,
    /// A digest of the files that a running capture does not read again.
    files: u64,
}

impl CaptureSettings {
    fn of(settings: &Settings, cluster: &ClusterSettings, repository: &str) -> Option<Self> {
        let repository = settings.repository(repository)?.clone();
        let cluster = cluster.clone();
        Some(Self {
            // Another repository is another capture.
            history: HistorySettings { repository: None, ..cluster.history? },
            files: digest_files(&repository),
            repository,
            connection: (cluster.endpoints, cluster.tls, cluster.user, cluster.password_file),
            bases: (
                cluster.include,
                cluster.discover_files,
                cluster.include_unencrypted,
                cluster.hash_mismatch,
            ),
            retention: (cluster.retention, cluster.prune),
            spool: settings.spool.clone(),
        })
    }
}

/// Covers the identities and the store's CA.
fn digest_files(repository: &RepositorySettings) -> u64 {
    let ca = settings::split_store_url(&repository.url, &repository.options).1.remove("ca");
    let mut digest = DefaultHasher::new();
    for file in repository.identities.iter().chain(&ca.map(PathBuf::from)) {
        std::fs::read(file).ok().hash(&mut digest);
    }
    digest.finish()
}

struct RunningCapture {
    settings: CaptureSettings,
    link: CaptureLink,
    /// The capture stops when this is dropped.
    _wanted: oneshot::Sender<()>,
}

/// A cluster, and the name of a repository that gets its history.
type CaptureKey = (ClusterName, String);

/// The captures of all clusters. Each repository has its own, so none waits for another's store.
#[derive(Default)]
pub(super) struct Captures {
    running: BTreeMap<CaptureKey, RunningCapture>,
    /// The latest task of each, which waits for the one before it.
    tasks: BTreeMap<CaptureKey, JoinHandle<()>>,
}

impl Captures {
    /// Starts, restarts and stops captures so that they match the settings.
    pub(super) fn apply(&mut self, settings: &Settings, shared: &RunnerContext) {
        self.tasks.retain(|_, task| !task.is_finished());
        let mut before = std::mem::take(&mut self.running);
        for cluster in &settings.clusters {
            for repository in cluster.history_repositories() {
                let Some(wanted) = CaptureSettings::of(settings, cluster, repository) else {
                    continue;
                };
                let key = (cluster.name.clone(), repository.clone());
                let capture = match before.remove(&key) {
                    Some(capture) if capture.settings == wanted => capture,
                    _ => self.start(key.clone(), wanted, shared),
                };
                self.running.insert(key, capture);
            }
        }
    }

    fn start(
        &mut self,
        key: CaptureKey,
        settings: CaptureSettings,
        shared: &RunnerContext,
    ) -> RunningCapture {
        let (jobs, board, slots) =
            (shared.jobs.clone(), shared.board.clone(), shared.backups.clone());
        let (tried, has_tried) = watch::channel(false);
        let name = key.0.clone();
        board.set_queued(&name, &settings.repository.name, Waiter::CaptureStart, true);
        let listener = move |repository: &str, update| match update {
            CaptureUpdate::NewRepository => board.record_new_repository(&name, repository),
            CaptureUpdate::State(summary) => {
                if summary.has_started || summary.start_failure.is_some() {
                    tried.send_replace(true);
                }
                board.set_queued(&name, repository, Waiter::CaptureStart, false);
                board.set_queued(&name, repository, Waiter::Base, summary.is_queued);
                board.record_capture(&name, repository, Some(*summary));
            }
            CaptureUpdate::Ended => {
                board.leave_queue(&name, repository, Waiter::Base);
                board.record_capture(&name, repository, None);
            }
        };
        let is_backup_pending = watch::Sender::new(true);
        let (wanted, unwanted) = oneshot::channel();
        let (cluster, repository) = key.clone();
        let pending = is_backup_pending.clone();
        let earlier = self.tasks.remove(&key);
        let task = tokio::spawn(async move {
            if let Some(earlier) = earlier {
                let _ = earlier.await;
            }
            let stop = unwanted.map(drop).boxed();
            jobs.capture(&cluster, &repository, Arc::new(listener), pending, slots, stop).await;
        });
        self.tasks.insert(key, task);
        let repository = settings.repository.name.clone();
        let link = CaptureLink { repository, has_tried, is_backup_pending };
        RunningCapture { settings, link, _wanted: wanted }
    }

    pub(super) fn links(&self, cluster: &ClusterName) -> Vec<CaptureLink> {
        let own = self.running.iter().filter(|((name, _), _)| name == cluster);
        own.map(|(_, capture)| capture.link.clone()).collect()
    }

    /// The longest that [`stop`](Self::stop) keeps a capture waiting for its turn.
    pub(super) fn longest_stop_wait(&self) -> Duration {
        stop_spread(self.tasks.len())
    }

    /// Stops all captures, and waits until they have stored what they recorded.
    pub(super) async fn stop(self) {
        let Self { mut running, tasks } = self;
        let captures = tasks.into_iter().map(|(key, task)| (running.remove(&key), task));
        let captures = Vec::from_iter(captures);
        stop_in_turn(captures).await;
    }
}

fn stop_spread(captures: usize) -> Duration {
    STOP_PAUSE.saturating_mul(captures.try_into().unwrap_or(u32::MAX)).min(STOP_SPREAD_MAX)
}

/// Stops each task by dropping its guard. A capture keeps recording until its turn, which comes
/// when few others are stopping, or at its share of the spread if they hang.
async fn stop_in_turn<G>(captures: Vec<(G, JoinHandle<()>)>) {
    let count = u32::try_from(captures.len()).unwrap_or(u32::MAX);
    let pause = stop_spread(captures.len()) / count.max(1);
    let (mut stopping, mut due) = (FuturesUnordered::new(), Instant::now());
    for (guard, task) in captures {
        drop(guard);
        stopping.push(task);
        due += pause;
        while stopping.len() >= STOP_BATCH && timeout_at(due, stopping.next()).await.is_ok() {}
    }
    while stopping.next().await.is_some() {}
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    #[tokio::test(start_paused = true)]
    async fn captures_stop_in_batches_and_hung_ones_delay_the_rest_by_a_bounded_time() {
        // Captures, milliseconds for each stop, the most at once, and seconds for all at most.
        for (count, millis, most, seconds) in [
            (0, 0, 0, 0),
            (16, 23_000, 16, 23),
            (1000, 100, 16, 7),
            (1000, 23_000, 1000, 43),
            (5000, 23_000, 5000, 43),
        ] {
            let [active, peak, done] = [0; 3].map(|zero| Arc::new(AtomicUsize::new(zero)));
            let captures = (0..count).map(|_| {
                let (wanted, unwanted) = oneshot::channel::<()>();
                let (active, peak, done) = (active.clone(), peak.clone(), done.clone());
                let task = tokio::spawn(async move {
                    let _ = unwanted.await;
                    peak.fetch_max(active.fetch_add(1, Relaxed) + 1, Relaxed);
                    tokio::time::sleep(Duration::from_millis(millis)).await;
                    active.fetch_sub(1, Relaxed);
                    done.fetch_add(1, Relaxed);
                });
                (wanted, task)
            });
            let began = Instant::now();
            stop_in_turn(captures.collect()).await;
            assert_eq!((done.load(Relaxed), peak.load(Relaxed)), (count, most));
            assert!(began.elapsed().as_secs() <= seconds, "{count} of {millis} ms");
        }
    }
}
