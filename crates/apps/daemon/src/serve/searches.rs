//! Searches the repositories of an admin host for clusters, again and again.

use jobs::watched::KnownClusters;
use settings::Settings;
use status::Search;
use std::time::Duration;
use stores::WhileWaiting;
use tokio::{task::JoinSet, time::sleep};

/// The time between two searches, and the same after one that has failed.
const SEARCH_EVERY: Duration = Duration::from_mins(5);
const RETRY_EVERY: Duration = Duration::from_secs(30);

pub(super) struct Searches {
    /// The clusters that are watched.
    pub(super) known: KnownClusters,
    running: JoinSet<Search>,
}

impl Searches {
    pub(super) fn load() -> Self {
        Self { known: KnownClusters::load(false), running: JoinSet::new() }
    }

    /// Searches at once, if these are the settings of an admin host.
    pub(super) fn restart(&mut self, settings: &Settings) {
        self.start(settings, Duration::ZERO);
    }

    /// Starts the search that follows a completed one.
    pub(super) fn repeat(&mut self, settings: &Settings, has_failed: bool) {
        self.start(settings, if has_failed { RETRY_EVERY } else { SEARCH_EVERY });
    }

    fn start(&mut self, settings: &Settings, delay: Duration) {
        self.running = JoinSet::new();
        if settings.is_watching() {
            let settings = settings.clone();
            self.running.spawn(async move {
                sleep(delay).await;
                status::search(&settings, WhileWaiting::default()).await
            });
        }
    }

    /// Waits for the result of the running search, if there is one.
    pub(super) async fn next(&mut self) -> Search {
        match self.running.join_next().await {
            Some(search) => search.expect("a search is cancelled only with its set"),
            None => std::future::pending().await,
        }
    }
}
