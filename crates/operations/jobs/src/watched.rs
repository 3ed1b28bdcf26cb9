//! The clusters that an admin host has ever found. One that disappears must cause an alarm, also if
//! that happens during a restart, so only `ignore` retires it.

use crate::known::{save_state, state_folder};
use repository::search::FoundCluster;
use settings::{FoundClusters, RepositorySettings, Settings, split_store_url};
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
};

const FILE: &str = "clusters.json";

/// The state directory of `lifeboat.service`.
const SERVICE_STATE: &str = "/var/lib/lifeboat";

/// The prefixes and names of the clusters, by the location of their repository.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KnownClusters(BTreeMap<String, BTreeSet<(Option<String>, String)>>);

impl KnownClusters {
    /// Reads what this user's daemon has found, or with `of_service` what the service has.
    pub fn load(of_service: bool) -> Self {
        let service = of_service.then(|| PathBuf::from(SERVICE_STATE));
        let read = |directory: &Path| {
            serde_json::from_slice(&std::fs::read(directory.join(FILE)).ok()?).ok()
        };
        let mut directories = service.into_iter().chain(state_folder());
        Self(directories.find_map(|directory| read(&directory)).unwrap_or_default())
    }

    /// Writes them to the state directory.
    pub fn save(&self) -> io::Result<()> {
        let state =
            state_folder().ok_or_else(|| io::Error::other("there is no state directory"))?;
        save_state(&state.join(FILE), &self.0)
    }

    /// Adds the result of a search.
    pub fn add(&mut self, settings: &Settings, found: FoundClusters) {
        for (name, clusters) in found {
            let Some(repository) = settings.repository(&name) else { continue };
            let names = clusters.into_iter().map(|found| (found.prefix, found.name.to_string()));
            self.0.entry(locate(repository)).or_default().extend(names);
        }
    }

    /// The clusters of the repositories in these settings.
    pub fn list(&self, settings: &Settings) -> FoundClusters {
        let list = |repository: &RepositorySettings| {
            let known = self.0.get(&locate(repository))?.iter().filter_map(|(prefix, name)| {
                Some(FoundCluster { prefix: prefix.clone(), name: name.parse().ok()? })
            });
            Some((repository.name.clone(), known.collect()))
        };
        settings.repositories.iter().filter_map(list).collect()
    }
}

/// One URL is another place at another endpoint.
fn locate(repository: &RepositorySettings) -> String {
    let (url, options) = split_store_url(&repository.url, &repository.options);
    let endpoint = options.get("endpoint").map_or("", String::as_str);
    format!("{} {endpoint}", url.trim_end_matches('/'))
}
