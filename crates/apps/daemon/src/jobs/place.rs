//! A repository of the config file, and what the daemon remembers about it.

use jobs::{Failure, known::KnownRepositories};
use repository::{BackupId, ClusterName, Repository, RepositoryError};
use settings::{AccessError, RepositoryAccess, RepositorySettings, Settings};
use status::FactsReader;
use std::{
    collections::BTreeMap,
    ops::Deref,
    sync::{Arc, Mutex, MutexGuard, Once, PoisonError},
};
use stores::WhileWaiting;

pub(super) struct ConfiguredRepository {
    pub(super) name: String,
    /// It includes unusable identities, which must fail a verification and the verdict.
    pub(super) section: RepositorySettings,
    pub(super) readers: BTreeMap<ClusterName, Arc<FactsReader>>,
    /// For each cluster, the backup with newer recipients that the last survey found. A capture
    /// that outlives a reload keeps seeing it.
    superseded: Arc<Mutex<BTreeMap<ClusterName, Option<BackupId>>>>,
    access: RepositoryAccess,
    /// The URL and the endpoint, because one URL is another place at another endpoint.
    address: String,
    known: Arc<KnownRepositories>,
    overwrite_warning: Once,
}

impl Deref for ConfiguredRepository {
    type Target = RepositoryAccess;

    fn deref(&self) -> &RepositoryAccess {
        &self.access
    }
}

impl ConfiguredRepository {
    pub(super) fn new(
        settings: &Settings,
        section: &RepositorySettings,
        known: Arc<KnownRepositories>,
        previous: Option<&Arc<Self>>,
    ) -> Result<Self, AccessError> {
        let repository = section.name.clone();
        let log = WhileWaiting::tell(move |waiting| tracing::warn!(repository, "{waiting}"));
        let endpoint = section.options.get("endpoint").map_or("", String::as_str);
        let own = settings.clusters.iter().filter(|it| it.repositories.contains(&section.name));
        let address = format!("{} {endpoint}", section.url).trim_end().to_owned();
        let previous = previous.filter(|it| it.address == address);
        let access = RepositoryAccess::open(section, log)?;
        for cluster in own.clone().filter(|cluster| known.has_tags(cluster.name.as_str(), &address))
        {
            access.encoding.tag_keys.record_tags(cluster.name.as_str(), true);
        }
        let reader =
            |name| previous.and_then(|it| it.readers.get(name).cloned()).unwrap_or_default();
        Ok(Self {
            name: section.name.clone(),
            section: RepositorySettings {
                identities: settings.configured_identities(section).to_vec(),
                ..section.clone()
            },
            readers: own.map(|it| (it.name.clone(), reader(&it.name))).collect(),
            superseded: previous
                .filter(|it| it.section.recipients == section.recipients)
                .map(|it| it.superseded.clone())
                .unwrap_or_default(),
            access,
            address,
            known,
            overwrite_warning: Once::new(),
        })
    }

    pub(super) fn superseded(&self) -> MutexGuard<'_, BTreeMap<ClusterName, Option<BackupId>>> {
        self.superseded.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn name_and_known_id(&self) -> Option<(String, String)> {
        Some((self.name.clone(), self.known.id(&self.name, &self.address)?))
    }

    /// Returns `None` if the repository does not exist yet, and fails if it has disappeared.
    pub(super) async fn open(&self) -> Result<Option<Repository>, Failure> {
        // Read first: a backup may create the repository just after it was found missing.
        let known = self.name_and_known_id();
        match (self.open_repository().await, known) {
            (Err(RepositoryError::NotARepository { url, view }), Some((_, id))) => {
                Err(Failure::from(&RepositoryError::Gone { url, id, view }))
            }
            (Err(RepositoryError::NotARepository { .. }), None) => Ok(None),
            (opened, _) => opened.map(Some).map_err(|error| Failure::from(&error)),
        }
    }

    /// Remembers the repository before it is written to, and warns if it is new or was replaced.
    pub(super) fn remember(&self, cluster: &ClusterName, id: &str, is_new: bool) {
        let Self { name, address, known, .. } = self;
        let was_another = known.remember(name, address, id);
        if is_new {
            tracing::warn!(
                %cluster, repository = name, address,
                "no repository found, so a NEW one was created: if you expected an existing \
                 repository, check the settings and mounts"
            );
        } else if was_another {
            tracing::warn!(
                %cluster, repository = name, address,
                "the repository at this location was replaced by a different one"
            );
        }
    }

    /// Remembers across restarts that the cluster's data must be authenticated.
    pub(super) fn remember_tags(&self, cluster: &ClusterName) {
        self.known.remember_tags(cluster.as_str(), &self.address);
    }

    pub(super) async fn is_create_only(&self) -> Result<bool, Failure> {
        // A bucket is tried once. A folder finds it out when it is first written to, so the answer can change.
        let create_only = self.store.probe().await.map_err(|error| Failure::from(&error))?;
        if !create_only {
            self.overwrite_warning.call_once(|| {
                tracing::warn!(
                    repository = self.name,
                    "this store does not support conditional writes: several daemons may each store a scheduled backup"
                );
            });
        }
        Ok(create_only)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reload_keeps_the_summaries_of_history_unless_the_repository_has_moved() {
        let (first, second) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let configure = |directory: &tempfile::TempDir,
                         previous: Option<&Arc<ConfiguredRepository>>| {
            let yaml = format!(
                "repositories: [{{name: disk, url: 'file://{}'}}]
clusters:
- name: prod
  endpoints: ['http://127.0.0.1:2379']
  repositories: [disk]
  schedule: {{cron: '@yearly'}}",
                directory.path().display()
            );
            let settings = Settings::parse(&yaml).unwrap();
            let known = Arc::new(KnownRepositories::load_from(None));
            ConfiguredRepository::new(&settings, &settings.repositories[0], known, previous)
                .unwrap()
        };
        let before = Arc::new(configure(&first, None));
        let prod: ClusterName = "prod".parse().unwrap();
        for (directory, is_kept) in [(&first, true), (&second, false)] {
            let after = configure(directory, Some(&before));
            assert_eq!(Arc::ptr_eq(&before.readers[&prod], &after.readers[&prod]), is_kept);
        }
    }
}
