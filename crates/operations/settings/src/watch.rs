//! The settings of an admin host: a file without `clusters` watches those in its repositories.
//!
//! The clusters that are found become ordinary settings without endpoints, and each prefix becomes
//! a repository named `REPOSITORY/PREFIX`. Everything else then treats them like configured ones.

use crate::{ClusterSettings, RepositorySettings, Settings};
use repository::search::FoundCluster;
use std::collections::{BTreeMap, BTreeSet};

/// The clusters in each repository of the file, by its name.
pub type FoundClusters = BTreeMap<String, BTreeSet<FoundCluster>>;

impl Settings {
    /// Whether these are the settings of an admin host.
    pub fn is_watching(&self) -> bool {
        self.is_watching
    }

    pub(crate) fn start_watching(&mut self) {
        self.is_watching = true;
        self.defaults.get_or_insert_with(|| {
            let blank = userfile::parse_yaml("{name: defaults, endpoints: []}");
            blank.expect("only these two settings are required")
        });
    }

    /// Returns the settings with the found clusters. A repository in which none was found stays
    /// without any, so that its readers report why.
    #[must_use]
    pub fn with_found(&self, found: &FoundClusters) -> Self {
        let Some(defaults) = self.defaults.as_ref().filter(|_| self.is_watching) else {
            return self.clone();
        };
        let mut settings = Self { repositories: Vec::new(), ..self.clone() };
        let mut clusters = BTreeMap::new();
        for root in &self.repositories {
            let Some(found) = found.get(&root.name).filter(|found| !found.is_empty()) else {
                settings.repositories.push(root.clone());
                continue;
            };
            for FoundCluster { prefix, name } in found.iter().filter(|found| !self.ignores(found)) {
                let repository = settings.add_repository(root, prefix.as_deref());
                let cluster = clusters
                    .entry(name)
                    .or_insert_with(|| ClusterSettings { name: name.clone(), ..defaults.clone() });
                cluster.repositories.push(repository);
            }
        }
        settings.clusters = clusters.into_values().collect();
        settings
    }

    fn ignores(&self, FoundCluster { prefix, name }: &FoundCluster) -> bool {
        self.ignore.iter().any(|ignored| match ignored.split_once('/') {
            Some((directory, cluster)) => {
                prefix.as_deref() == Some(directory) && cluster == name.as_str()
            }
            None => ignored == name.as_str(),
        })
    }

    /// Returns the name of the repository at that prefix. Its clusters are added consecutively.
    fn add_repository(&mut self, root: &RepositorySettings, prefix: Option<&str>) -> String {
        let mut section = root.clone();
        if let Some(prefix) = prefix {
            section.name = format!("{}/{prefix}", root.name);
            section.url = join_store_url(&root.url, prefix);
        }
        let name = section.name.clone();
        if self.repositories.last().is_none_or(|last| last.name != name) {
            if let Some(identities) = self.unusable_identities.get(&root.name).cloned() {
                self.unusable_identities.insert(name.clone(), identities);
            }
            self.repositories.push(section);
        }
        name
    }

    /// Splits the name of a repository into the name in the file, and the prefix that was found.
    pub fn split_name<'n>(&self, repository: &'n str) -> (&'n str, Option<&'n str>) {
        match repository.split_once('/').filter(|_| self.is_watching) {
            Some((root, prefix)) => (root, Some(prefix)),
            None => (repository, None),
        }
    }
}

impl ClusterSettings {
    /// Whether an admin host has found it in a repository. Only other hosts can reach its etcd.
    pub fn is_watched(&self) -> bool {
        self.endpoints.is_empty()
    }
}

/// Returns the URL or path of a prefix in a store, with the store's options.
pub fn join_store_url(url: &str, prefix: &str) -> String {
    let query = url.find('?').filter(|_| url.contains("://"));
    let (base, query) = url.split_at(query.unwrap_or(url.len()));
    format!("{}/{prefix}{query}", base.trim_end_matches('/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    const REPOSITORIES: &str = "repositories:
- {name: main, url: 's3://backups/etcd/?region=eu'}
- {name: far, url: /mnt/far, retention: {keep-daily: 7}}
- {name: down, url: /mnt/down}
";

    fn found(prefix: Option<&str>, name: &str) -> FoundCluster {
        FoundCluster { prefix: prefix.map(str::to_owned), name: name.parse().unwrap() }
    }

    #[test]
    fn found_clusters_get_the_defaults_and_a_repository_for_each_prefix() {
        let yaml = format!("{REPOSITORIES}defaults: {{stale-after: 1h}}\nignore: [old, b/etcd]");
        let main = [found(Some("a"), "etcd"), found(Some("a"), "events"), found(Some("b"), "etcd")];
        let far = [found(None, "etcd"), found(None, "old")];
        let found = [("main".to_owned(), main.into()), ("far".to_owned(), far.into())].into();
        let settings = Settings::parse(&yaml).unwrap().with_found(&found);

        let repositories: Vec<_> =
            settings.repositories.iter().map(|each| (&*each.name, &*each.url)).collect();
        let main = ("main/a", "s3://backups/etcd/a?region=eu");
        assert_eq!(repositories, [main, ("far", "/mnt/far"), ("down", "/mnt/down")]);
        let [etcd, events] = &settings.clusters[..] else { panic!("{settings:?}") };
        assert_eq!(etcd.repositories, ["main/a", "far"]);
        assert_eq!(events.repositories, ["main/a"]);
        assert!(etcd.is_watched() && etcd.stale_after.is_some());
    }

    #[test]
    fn settings_that_an_admin_host_cannot_honour_are_rejected() {
        let find_problems = |more: &str| match Settings::parse(&format!("{REPOSITORIES}{more}")) {
            Ok(settings) => format!("{:?}", settings.find_problems(crate::RequiredFiles::None)),
            Err(error) => error.to_string(),
        };
        assert_eq!(find_problems("defaults: {retention: {keep-within: 2d}}"), "[]");
        for (more, at) in [
            ("clusters:", "clusters"),
            ("defaults: {schedule: '@daily'}", "defaults.schedule"),
            ("defaults: {verify: 'never'}", "defaults.verify"),
            ("defaults: {retention: {keep-last: 8}}", "defaults.retention.keep-last"),
            (
                "- {name: x, url: /x, retention: {max-total-size: 1GiB}}",
                "x.retention.max-total-size",
            ),
            ("- {name: a/b, url: /x}", "repositories.a/b"),
        ] {
            assert!(find_problems(more).contains(at), "{more}: {}", find_problems(more));
        }
    }
}
