//! Finds the clusters that an admin host watches.

use crate::{ClusterStatus, StatusSource};
use futures::future::{BoxFuture, join_all};
use settings::{FoundClusters, Settings};
use stores::WhileWaiting;

/// What the repositories of an admin host contain.
#[derive(Debug, Default)]
pub struct Search {
    /// The clusters in the repositories that could be searched.
    pub found: FoundClusters,
    /// An entry for each repository that could not, or that has no cluster.
    pub failed: Vec<ClusterStatus>,
}

/// Searches all repositories of the settings at once.
pub fn search(settings: &Settings, while_waiting: WhileWaiting) -> BoxFuture<'static, Search> {
    let open = |repository| StatusSource::configured(settings, repository, while_waiting.clone());
    let sources: Vec<_> = settings.repositories.iter().map(open).collect();
    Box::pin(async move {
        let results = join_all(sources.iter().map(StatusSource::find_clusters)).await;
        let mut search = Search::default();
        for (source, result) in sources.iter().zip(results) {
            match result {
                Ok(found) => {
                    search.found.insert(source.name().to_owned(), found.into_iter().collect());
                }
                Err(finding) => {
                    search.failed.push(ClusterStatus::of_finding(None, source.name(), finding));
                }
            }
        }
        search
    })
}

#[cfg(test)]
mod tests {
    use crate::{StatusOptions, StatusSource, read_status};
    use repository::Repository;
    use stores::{Store, testing::faulty};

    /// Returns the requests for searching and judging that many clusters.
    async fn count_requests(clusters: usize) -> u64 {
        let root = tempfile::tempdir().unwrap();
        let store = Store::local(root.path());
        Repository::open_or_create(store.clone(), jiff::Timestamp::now()).await.unwrap();
        for number in 0..clusters {
            let backup = "snapshots/00000000000000000007-20270101T000000Z";
            let directory = root.path().join(format!("c{number}/{backup}"));
            std::fs::create_dir_all(&directory).unwrap();
            std::fs::write(directory.join("manifest.json"), "{}").unwrap();
        }
        let (store, counter) = faulty(store);
        let mut source = StatusSource::unconfigured(store);
        assert_eq!(source.search().await.len(), clusters);
        let report = read_status(vec![source], &StatusOptions::default()).await;
        assert_eq!(report.clusters.len(), clusters);
        counter.operations()
    }

    #[tokio::test]
    async fn requests_are_in_proportion_to_the_clusters() {
        assert!(count_requests(1000).await <= 100 * count_requests(10).await);
    }
}
