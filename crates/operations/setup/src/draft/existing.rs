//! Applies a request to an existing config file, and finds out what that would lose.

use super::{Draft, write_password};
use crate::{
    CONFIG_FILE, Change, FileContent, KEY_FILE, PASSWORD_FILE, SetupError, SetupRequest,
    SetupWarning, WRITER_KEY_FILE,
    change::{Effects, is_own_file},
    cluster::LiveCluster,
    config,
    connect::{keep_if_member, parse_endpoints, wait_for_etcd},
    credentials::CredentialPlan,
    host::LocalEtcd,
    join::ClusterPlace,
    key,
    policy::{BackupPolicy, find_loss},
    repositories::{self, is_among},
};
use advice::{KnownLoss, advise};
use codec::TagKeys;
use etcd_live::{ConnectOptions, Connector, Endpoint};
use repository::ClusterName;
use settings::{ClusterSettings, RepositorySettings, Settings};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};
use userfile::Secret;

/// A cluster's section of the config file, with those of its repositories.
#[derive(Clone)]
struct Sections {
    cluster: ClusterSettings,
    repositories: Vec<RepositorySettings>,
}

/// The settings before and after, and the means to examine their repositories.
struct Comparison<'a> {
    old: &'a Sections,
    new: &'a Sections,
    credentials: &'a CredentialPlan,
    keys: TagKeys,
    live: &'a LiveCluster,
}

impl Draft {
    pub(crate) async fn from_existing(
        request: &SetupRequest,
        text: &str,
    ) -> Result<Self, SetupError> {
        let current = Settings::load(Path::new(CONFIG_FILE))?;
        let old = Sections::select(&current, request.cluster.as_ref())?;
        let mut effects = Effects::default();
        let mut new = old.clone();
        new.repositories =
            repositories::choose(&request.repositories, &old.repositories, &current.repositories)?;
        new.cluster.repositories = new.repositories.iter().map(|own| own.name.clone()).collect();
        let credentials =
            CredentialPlan::new(request, &mut new.repositories, &old.repositories, &mut effects)?;
        let mut unproven = credentials.replaced.clone();
        for added in new.list_repositories_beyond(&old) {
            // A URL with a secret in it is rejected before any message shows it.
            credentials.open_store(added)?;
            unproven.push(added.name.clone());
        }
        let keys = key::update(request, &mut new.cluster, &mut new.repositories, &mut effects)?;
        new.update_policy(request, &current)?;
        let connection = update_connection(request, &mut new.cluster, &mut effects)?;
        let settings = new.merge_into(&current)?;
        let config = config::edit(text, &current, &settings)?;

        let connector = Connector::new(connection)?;
        let endpoints = parse_endpoints(&new.cluster.endpoints);
        let query = async || LiveCluster::query(&connector, &endpoints).await;
        let live = wait_for_etcd(request, &endpoints, query).await?;
        let etcd = keep_if_member(LocalEtcd::find(&endpoints).await?, &connector, &live).await;
        let comparison =
            Comparison { old: &old, new: &new, credentials: &credentials, keys, live: &live };
        comparison.check_same_cluster(&connector).await?;
        comparison.check_repositories(&connector, &mut effects).await?;

        // In this order, the config file never names a file that is missing.
        if config != text {
            effects.changes.push(Change::Write(FileContent::edited(CONFIG_FILE, &config)));
        }
        remove_unused_files(&current, &settings, &mut effects);
        let Sections { cluster, repositories } = new;
        effects.warnings.extend(list_omitted_files(&cluster, &etcd).map(SetupWarning::NotIncluded));
        let is_unencrypted = repositories.iter().any(|own| own.recipients.is_empty());
        effects.warnings.extend(is_unencrypted.then_some(SetupWarning::NoEncryption));
        effects.warnings.extend(cluster.history.is_none().then_some(SetupWarning::NoHistory));
        if live.members.len() > 1 {
            let policy = BackupPolicy::configured(&settings, &cluster);
            let difference = policy.compare_with_other_hosts(&repositories[0], &cluster.name).await;
            effects.warnings.extend(difference);
        }
        let earlier = current.repositories;
        Ok(Self { config, settings, cluster, etcd, live, place: None, earlier, unproven, effects })
    }
}

impl Sections {
    fn select(settings: &Settings, name: Option<&ClusterName>) -> Result<Self, SetupError> {
        let differs = |difference| SetupError::ConfigDiffers { difference };
        let cluster = match (name, settings.clusters.as_slice()) {
            (Some(name), _) => {
                settings.cluster(name).ok_or_else(|| differs(format!("has no cluster {name}")))?
            }
            (None, []) => return Err(differs("has no cluster".to_owned())),
            (None, [only]) => only,
            (None, several) => {
                let names = several.iter().map(|cluster| cluster.name.to_string());
                return Err(SetupError::SeveralClusters(names.collect()));
            }
        };
        let used = cluster.repositories.iter().filter_map(|name| settings.repository(name));
        Ok(Self { cluster: cluster.clone(), repositories: used.cloned().collect() })
    }

    fn list_repositories_beyond(&self, other: &Self) -> impl Iterator<Item = &RepositorySettings> {
        self.repositories.iter().filter(|own| !is_among(own, &other.repositories))
    }

    /// Whether another cluster of the file uses the repository too.
    fn shares(&self, settings: &Settings, repository: &String) -> bool {
        let mut others = settings.clusters.iter().filter(|other| other.name != self.cluster.name);
        others.any(|other| other.repositories.contains(repository))
    }

    fn update_policy(&mut self, request: &SetupRequest, file: &Settings) -> Result<(), SetupError> {
        let old = BackupPolicy::of(&self.cluster, &self.repositories[0]);
        let new = request.policy.apply_to(&old)?;
        if new.cron != old.cron {
            self.cluster.schedule.cron = new.cron;
        }
        self.cluster.schedule.time_zone = new.time_zone;
        self.cluster.prune = new.prune;
        // The retention of a shared repository also applies to the other clusters.
        let is_shared = self.cluster.repositories.iter().any(|name| self.shares(file, name));
        if is_shared || self.cluster.retention.is_some() {
            if new.retention != old.retention {
                self.cluster.retention = Some(new.retention);
            }
            return Ok(());
        }
        for repository in &mut self.repositories {
            let old = BackupPolicy::of(&self.cluster, repository);
            repository.retention = request.policy.apply_to(&old)?.retention;
        }
        Ok(())
    }

    /// Returns the file's settings with these sections. Those of other clusters never change.
    fn merge_into(&self, file: &Settings) -> Result<Settings, SetupError> {
        let mut merged = file.clone();
        for new in &self.repositories {
            match merged.repositories.iter_mut().find(|section| section.name == new.name) {
                Some(old) if old != new && self.shares(file, &new.name) => {
                    let difference = format!("uses repository {} for other clusters", new.name);
                    return Err(SetupError::ConfigDiffers { difference });
                }
                Some(old) => *old = new.clone(),
                None => merged.repositories.push(new.clone()),
            }
        }
        let own = merged.clusters.iter_mut().find(|cluster| cluster.name == self.cluster.name);
        let old = std::mem::replace(own.expect("it was selected there"), self.cluster.clone());
        merged.repositories.retain(|section| {
            !old.repositories.contains(&section.name)
                || self.cluster.repositories.contains(&section.name)
                || self.shares(file, &section.name)
        });
        Ok(merged)
    }
}

impl Comparison<'_> {
    async fn find_place(&self, section: &RepositorySettings) -> Result<ClusterPlace, SetupError> {
        let store = self.credentials.open_store(section)?;
        let name = &self.new.cluster.name;
        ClusterPlace::find(store, self.keys.clone(), Some(name), name.clone(), self.live).await
    }

    /// Refuses endpoints of another cluster, whose backups would be mixed with this one's.
    async fn check_same_cluster(&self, connector: &Connector) -> Result<(), SetupError> {
        let endpoints = &self.old.cluster.endpoints;
        if *endpoints == self.new.cluster.endpoints {
            return Ok(());
        }
        let is_same = match LiveCluster::query(connector, &parse_endpoints(endpoints)).await {
            Ok(earlier) => earlier.id == self.live.id,
            // etcd has moved, so only its backups identify it.
            Err(_) => {
                let place = self.find_place(&self.new.repositories[0]).await?;
                place.is_of(self.live) || !place.has_backups()
            }
        };
        let difference = format!("is for another etcd cluster, at {}", endpoints.join(", "));
        if is_same { Ok(()) } else { Err(SetupError::ConfigDiffers { difference }) }
    }

    /// Reads only the repositories that are added or get another retention, so that any other
    /// change works while one is down.
    async fn check_repositories(
        &self,
        connector: &Connector,
        effects: &mut Effects,
    ) -> Result<(), SetupError> {
        let mut removed: Vec<_> = self.old.list_repositories_beyond(self.new).collect();
        for section in &self.new.repositories {
            let policy = BackupPolicy::of(&self.new.cluster, section);
            let earlier = self.old.repositories.iter().find(|old| old.name == section.name);
            let earlier = earlier.map(|old| BackupPolicy::of(&self.old.cluster, old));
            let is_added = !is_among(section, &self.old.repositories);
            let is_pruned_as_before =
                earlier.is_some_and(|old| old.prune && old.retention == policy.retention);
            if !is_added && (!policy.prune || is_pruned_as_before) {
                continue;
            }
            let place = self.find_place(section).await?;
            if policy.prune {
                effects.losses.extend(find_loss(&place, &policy.retention).await?);
            }
            if !is_added || !place.has_backups() {
                continue;
            }
            // Queried again, so that a backup that another host has just taken is not ahead of it.
            let endpoints = parse_endpoints(&self.live.endpoints);
            let latest = LiveCluster::query(connector, &endpoints).await?;
            effects.warnings.extend(place.check(&latest, &section.recipients)?);
            if place.is_of(&latest) {
                // The backups were copied here, so this is a move.
                removed.retain(|old| old.name != section.name);
            } else {
                let what = format!("{} has another cluster's backups under this name", section.url);
                effects
                    .losses
                    .push(KnownLoss::new(what, advise!("use another prefix or directory")));
            }
        }
        effects.losses.extend(removed.into_iter().map(|old| {
            KnownLoss::new(
                format!("{} would get no more backups, and no recovery would read it", old.url),
                advise!("list every repository; for a move, copy the backups first"),
            )
        }));
        Ok(())
    }
}

/// Applies the endpoints, the certificates and the user, and returns how to connect with them.
fn update_connection(
    request: &SetupRequest,
    cluster: &mut ClusterSettings,
    effects: &mut Effects,
) -> Result<ConnectOptions, SetupError> {
    let given: Vec<_> = request.endpoints.iter().map(Endpoint::to_string).collect();
    let configured = parse_endpoints(&cluster.endpoints);
    if !given.is_empty() && !configured.iter().map(Endpoint::to_string).eq(given.clone()) {
        cluster.endpoints = given;
    }
    config::apply_tls(&request.connection.tls, &mut cluster.tls);
    let Some(credentials) = &request.connection.credentials else {
        return Ok(settings::connect_options(cluster)?.0);
    };
    let stored = cluster.password_file.as_deref().and_then(|file| Secret::read(file).ok());
    if stored.as_ref() != Some(&credentials.password) {
        cluster.password_file = Some(PASSWORD_FILE.into());
        effects.changes.push(write_password(credentials));
    }
    // The password file may not be written yet.
    cluster.user = None;
    let (connection, _) = settings::connect_options(cluster)?;
    cluster.user = Some(credentials.user.clone());
    Ok(ConnectOptions { credentials: Some(credentials.clone()), ..connection })
}

/// Removes the keys that the config file no longer names.
fn remove_unused_files(current: &Settings, desired: &Settings, effects: &mut Effects) {
    let list = |settings: &Settings| {
        let mut files = BTreeSet::new();
        for repository in &settings.repositories {
            let keys = repository.identities.iter().chain(&repository.writer_keys);
            let is_installed = |file: &&PathBuf| **file == *KEY_FILE || **file == *WRITER_KEY_FILE;
            files.extend(keys.filter(is_installed).cloned());
            files.extend(repository.credential_files.values().cloned());
        }
        files
    };
    for file in list(current).difference(&list(desired)) {
        if !is_own_file(file) || !file.exists() {
            continue;
        }
        if file == Path::new(KEY_FILE) {
            effects.losses.push(KnownLoss::new(
                format!("{KEY_FILE} would be deleted, and may be the only copy of the private key"),
                advise!("copy it off this host first; to keep it here, add `--identity {}`")
                    .about(KEY_FILE),
            ));
        }
        effects.changes.push(Change::Remove(file.clone()));
    }
}

/// The files that a restore on a new machine needs, but that the backups lack.
fn list_omitted_files(
    cluster: &ClusterSettings,
    etcd: &LocalEtcd,
) -> impl Iterator<Item = PathBuf> {
    let mut included = cluster.include.clone();
    if cluster.discovers_files() {
        included.extend(backup::include::discover_files(&[], Path::new("/")));
    }
    let is_omitted = move |file: &&PathBuf| !included.iter().any(|path| file.starts_with(path));
    etcd.include.iter().filter(is_omitted).cloned()
}
