//! Finds the clusters at a location: in its own repository, and in a repository under each prefix.
//!
//! ```text
//!   <location>/<cluster>/snapshots/…
//!   <location>/<prefix>/<cluster>/snapshots/…
//! ```
//!
//! It looks at directories instead of markers, because a lifecycle rule may have deleted those.

use crate::ClusterName;
use futures::{StreamExt, TryStreamExt, stream};
use stores::{REQUESTS_PARALLEL, Store, StoreError};

/// A cluster has at least one of these directories as soon as a writer has tried to back it up.
const CLUSTER_DIRECTORIES: [&str; 3] = ["snapshots", "history", "writer"];

/// A cluster at a location.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FoundCluster {
    /// The prefix of its repository, unless that is the location itself.
    pub prefix: Option<String>,
    /// Its name in that repository.
    pub name: ClusterName,
}

/// Lists the clusters at a location, with one request for each directory in the first two levels.
pub async fn find_clusters(store: &Store) -> Result<Vec<FoundCluster>, StoreError> {
    let names = parse_names(store.folders("").await?);
    let searches: Vec<_> = names.into_iter().map(|name| search_directory(store, name)).collect();
    stream::iter(searches).buffered(REQUESTS_PARALLEL).try_concat().await
}

async fn search_directory(
    store: &Store,
    name: ClusterName,
) -> Result<Vec<FoundCluster>, StoreError> {
    let Some(children) = list_unless_cluster(store, format!("{name}/")).await? else {
        return Ok(vec![FoundCluster { prefix: None, name }]);
    };
    let mut found = Vec::new();
    for child in children {
        if list_unless_cluster(store, format!("{name}/{child}/")).await?.is_none() {
            found.push(FoundCluster { prefix: Some(name.to_string()), name: child });
        }
    }
    Ok(found)
}

/// Returns the subdirectories, or `None` for a cluster's directory.
async fn list_unless_cluster(
    store: &Store,
    directory: String,
) -> Result<Option<Vec<ClusterName>>, StoreError> {
    match store.folders(&directory).await {
        Ok(names) if names.iter().any(|name| CLUSTER_DIRECTORIES.contains(&name.as_str())) => {
            Ok(None)
        }
        Ok(names) => Ok(Some(parse_names(names))),
        // It may be a cluster, so its readers must report the missing permission.
        Err(error) if error.is_denied() => Ok(None),
        Err(error) => Err(error),
    }
}

fn parse_names(directories: Vec<String>) -> Vec<ClusterName> {
    directories.into_iter().filter_map(|name| name.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn clusters_are_found_at_the_location_and_under_prefixes() {
        let root = tempfile::tempdir().unwrap();
        let store = Store::local(root.path());
        for path in [
            "prod/snapshots/x/manifest.json",
            "site-a/etcd/writer/1.json",
            "site-a/events/history/marks/x.json",
            "logs/2027/01/x.log",
            "lost+found/x/snapshots/x",
        ] {
            store.create(path, "x".into()).await.unwrap();
        }
        let found = find_clusters(&store).await.unwrap();
        let found: Vec<_> =
            found.iter().map(|found| (found.prefix.as_deref(), found.name.as_str())).collect();
        assert_eq!(found, [(None, "prod"), (Some("site-a"), "etcd"), (Some("site-a"), "events")]);
    }
}
