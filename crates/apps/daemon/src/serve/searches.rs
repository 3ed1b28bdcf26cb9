//! Searches the repositories of an admin host for clusters, again and again.

use settings::{FoundClusters, Settings};
use status::Search;
use std::time::Duration;
use stores::WhileWaiting;
use tokio::{task::JoinSet, time::sleep};

/// The time between two searches, and the same after one that has failed.
const SEARCH_EVERY: Duration = Duration::from_mins(5);
const RETRY_EVERY: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct Searches {
    /// The clusters that are watched.
    pub(super) found: FoundClusters,
    /// Whether the running search follows a reload.
    is_first: bool,
    running: JoinSet<Search>,
}

impl Searches {
    /// Searches at once, if these are the settings of an admin host.
    pub(super) fn restart(&mut self, settings: &Settings) {
        self.is_first = true;
        self.start(settings, Duration::ZERO);
    }

    /// Starts the search that follows a completed one.
    pub(super) fn repeat(&mut self, settings: &Settings, has_failed: bool) {
        self.is_first = false;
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

    /// Returns the clusters to watch after a search. One that has disappeared must cause an alarm,
    /// so only a reload forgets it.
    pub(super) fn merge(&self, found: FoundClusters) -> FoundClusters {
        let mut merged = self.found.clone();
        for (repository, clusters) in found {
            let known = merged.entry(repository).or_default();
            if self.is_first {
                known.clear();
            }
            known.extend(clusters);
        }
        merged
    }
}
