//! The daemon's history captures. They outlive reloads that do not change their settings, because
//! a new capture cannot start while the store or etcd is away.

use crate::{
    board::Waiter,
    jobs::CaptureUpdate,
    runner::{CaptureLink, RunnerContext},
};
use futures::FutureExt;
use repository::{ClusterName, retention::Policy};
use settings::{
    ClientTls, ClusterSettings, HashMismatch, HistorySettings, RepositorySettings, Settings,
};
use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash, Hasher},
    path::PathBuf,
    sync::Arc,
};
use tokio::{
    sync::{oneshot, watch},
    task::JoinHandle,
};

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
    fn of(settings: &Settings, cluster: &ClusterSettings) -> Option<Self> {
        let repository = settings.repository(cluster.history_repository()?)?.clone();
        let cluster = cluster.clone();
        Some(Self {
            history: cluster.history?,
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
    let query = repository.url.split_once('?').map_or("", |(_, query)| query);
    let in_url = url::form_urlencoded::parse(query.as_bytes()).find(|(name, _)| name == "ca");
    let ca = in_url.map(|(_, file)| file.into_owned()).or(repository.options.get("ca").cloned());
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

/// The captures of all clusters.
#[derive(Default)]
pub(super) struct Captures {
    running: BTreeMap<ClusterName, RunningCapture>,
    /// The latest task of each cluster, which waits for the one before it.
    tasks: BTreeMap<ClusterName, JoinHandle<()>>,
}

impl Captures {
    /// Starts, restarts and stops captures so that they match the settings.
    pub(super) fn apply(&mut self, settings: &Settings, shared: &RunnerContext) {
        self.tasks.retain(|_, task| !task.is_finished());
        let mut before = std::mem::take(&mut self.running);
        for cluster in &settings.clusters {
            let Some(wanted) = CaptureSettings::of(settings, cluster) else { continue };
            let capture = match before.remove(&cluster.name) {
                Some(capture) if capture.settings == wanted => capture,
                _ => self.start(cluster.name.clone(), wanted, shared),
            };
            self.running.insert(cluster.name.clone(), capture);
        }
    }

    fn start(
        &mut self,
        cluster: ClusterName,
        settings: CaptureSettings,
        shared: &RunnerContext,
    ) -> RunningCapture {
        let (jobs, board, slots) =
            (shared.jobs.clone(), shared.board.clone(), shared.backups.clone());
        let (tried, has_tried) = watch::channel(false);
        let name = cluster.clone();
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
        let (name, pending) = (cluster.clone(), is_backup_pending.clone());
        let earlier = self.tasks.remove(&cluster);
        let task = tokio::spawn(async move {
            if let Some(earlier) = earlier {
                let _ = earlier.await;
            }
            jobs.capture(&name, Arc::new(listener), pending, slots, unwanted.map(drop).boxed())
                .await;
        });
        self.tasks.insert(cluster, task);
        let repository = settings.repository.name.clone();
        let link = CaptureLink { repository, has_tried, is_backup_pending };
        RunningCapture { settings, link, _wanted: wanted }
    }

    pub(super) fn link(&self, cluster: &ClusterName) -> Option<CaptureLink> {
        self.running.get(cluster).map(|capture| capture.link.clone())
    }

    /// Stops all captures, and waits until they have stored what they recorded. It can be called
    /// again if it was cancelled.
    pub(super) async fn stop(&mut self) {
        self.running.clear();
        while let Some(mut task) = self.tasks.first_entry() {
            let _ = task.get_mut().await;
            task.remove();
        }
    }
}
