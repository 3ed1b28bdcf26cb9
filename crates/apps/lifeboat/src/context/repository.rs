//! Selects and opens the repository of a command.

#[cfg(feature = "operator")]
use super::backup_store::BackupStoreUrl;
use super::{CommandContext, Keys, default_config::is_at};
use crate::{
    permissions::find_denied_path,
    report::{Exit, Failure},
};
use codec::{Identities, TagKeys};
use history::RestorePoint;
use repository::{ClusterName, Manifest, Repository};
use settings::{RepositoryAccess, RepositorySettings};
use stores::{Store, StoreOptions, WhileWaiting};

/// A repository, its name in messages, and the keys for it.
pub(crate) struct ChosenRepository {
    pub(crate) name: String,
    pub(crate) store: Store,
    /// What the config file or its BackupStore says of it.
    pub(crate) settings: Option<RepositoryAccess>,
    /// The keys that flags and variables name. They take precedence over its own.
    pub(crate) keys: Keys,
    own_keys: Option<KeySource>,
}

/// What names a repository's identities. They are read only when needed.
enum KeySource {
    Config(Box<RepositorySettings>),
    #[cfg(feature = "operator")]
    BackupStore(BackupStoreUrl),
}

impl CommandContext {
    /// Whether a flag or a variable names a repository, or there is a config file.
    pub(crate) fn has_repository(&self) -> bool {
        self.config.file().is_some() || self.repos.first().is_some()
    }

    /// The repository that is named, or else the cluster's one with the most data.
    pub(crate) fn repository(&self) -> Result<ChosenRepository, Failure> {
        self.repository_for(&RestorePoint::Latest, None)
    }

    /// The same, but a named point selects one that has it, and `except` is never chosen.
    pub(crate) fn repository_for(
        &self,
        at: &RestorePoint,
        except: Option<&str>,
    ) -> Result<ChosenRepository, Failure> {
        let name = match (self.repos.first(), self.config.settings()?) {
            (None, Some(config)) => self.choose_repository(config, at, except)?,
            (named, _) => named.cloned(),
        };
        self.find_repository(name.as_deref())
    }

    /// The repository that is named, or else the only one. A command that writes chooses none.
    pub(crate) fn only_repository(&self) -> Result<ChosenRepository, Failure> {
        self.find_repository(self.repos.first().map(String::as_str))
    }

    /// Opens the repository that is meant, and selects a cluster in it.
    pub(crate) async fn open_cluster(
        &self,
    ) -> Result<(ChosenRepository, Repository, ClusterName), Failure> {
        let place = self.repository()?;
        let repository = place.open().await?;
        let cluster = self.select_cluster(&repository).await?;
        Ok((place, repository, cluster))
    }

    /// The repository of a URL, or of a name in the config file; the file's only one if nothing is said.
    pub(crate) fn find_repository(&self, repo: Option<&str>) -> Result<ChosenRepository, Failure> {
        let config = self.config.settings()?;
        let named = match (config, repo) {
            (Some(config), Some(repo)) => {
                let named = config.repository(repo);
                // A plain word is a name that was mistyped, not a folder that is to be made here.
                if named.is_none() && !repo.contains(['/', '.']) {
                    return Err(unknown_repository(repo, &config.repositories));
                }
                named
            }
            (Some(config), None) => match config.repositories.as_slice() {
                [only] => Some(only),
                _ => return Err(ask_which_repository(&self.list_candidates(config))),
            },
            (None, _) => None,
        };
        match (named, repo) {
            (Some(named), _) => self.configured_repository(named),
            (None, Some(repo)) => {
                let mut sections = config.iter().flat_map(|config| &config.repositories);
                let section = sections.find(|section| is_at(section, repo));
                let configured = section.and_then(|section| self.open_with_keys(section));
                configured.map_or_else(|| self.repository_at(repo), Ok)
            }
            (None, None) => Err(ask_for_repository()),
        }
    }

    /// A repository of the config file.
    pub(crate) fn configured_repository(
        &self,
        section: &RepositorySettings,
    ) -> Result<ChosenRepository, Failure> {
        let opened = RepositoryAccess::open_without_identities(section, report_waiting());
        let opened = opened.map_err(|error| {
            let message = format!("cannot use repository {} from the config file", section.name);
            let help = "correct its settings, or use sudo if its files are not readable";
            Failure::caused(Exit::Usage, message, &error, help)
        })?;
        // This user may be able to read the service's config file, but not its backups or credentials.
        if let Some(path) = find_denied_path(&self.config, &section.url, Some(section)) {
            stderr_line!(
                "note: no permission to read {}; run the command with sudo",
                path.display()
            );
        }
        Ok(ChosenRepository {
            name: section.name.clone(),
            own_keys: Some(KeySource::Config(section.clone().into())),
            settings: Some(opened.clone()),
            ..self.wrap_store(opened.store)
        })
    }

    /// The repository at a URL or a path.
    pub(crate) fn repository_at(&self, url: &str) -> Result<ChosenRepository, Failure> {
        #[cfg(feature = "operator")]
        if url.starts_with(crate::selection::BACKUP_STORE_SCHEME) {
            let url = BackupStoreUrl::parse(url)?;
            let access = url.open()?;
            return Ok(ChosenRepository {
                own_keys: Some(KeySource::BackupStore(url)),
                settings: Some(access.clone()),
                ..self.wrap_store(access.store)
            });
        }
        let configured = self.config.find_host_repository(url);
        if let Some(chosen) = configured.and_then(|section| self.open_with_keys(section)) {
            return Ok(chosen);
        }
        let options = StoreOptions { while_waiting: report_waiting(), ..StoreOptions::default() };
        Ok(self.wrap_store(Store::open(url, &options)?))
    }

    /// Opens a configured repository that was named by its URL. It keeps the credentials and the keys
    /// that this user can read, but no other setting.
    fn open_with_keys(&self, section: &RepositorySettings) -> Option<ChosenRepository> {
        let store =
            RepositoryAccess::open_without_identities(section, report_waiting()).ok()?.store;
        let has_keys = section.identities.iter().all(|file| std::fs::File::open(file).is_ok());
        let own_keys = has_keys.then(|| KeySource::Config(section.clone().into()));
        Some(ChosenRepository { own_keys, ..self.wrap_store(store) })
    }

    fn wrap_store(&self, store: Store) -> ChosenRepository {
        let name = store.url().to_owned();
        ChosenRepository { name, store, settings: None, keys: self.keys.clone(), own_keys: None }
    }
}

impl ChosenRepository {
    /// Opens the repository, with the keys that authenticate its data.
    pub(crate) async fn open(&self) -> Result<Repository, Failure> {
        let keys = self.tag_keys()?;
        Ok(Repository::open(self.store.clone()).await?.with_keys(&keys))
    }

    /// The keys that tag and authenticate its data. Listing and writing need no private key, so
    /// only one that the user has named must be readable.
    pub(crate) fn tag_keys(&self) -> Result<TagKeys, Failure> {
        let mut keys =
            self.settings.as_ref().map(|it| it.encoding.tag_keys.clone()).unwrap_or_default();
        match self.configured_identities() {
            Err(failure) if self.keys.files.has_flag() => return Err(failure),
            identities => keys.extend(&TagKeys::of(&identities.unwrap_or_default())),
        }
        if let Some(KeySource::Config(section)) = &self.own_keys {
            keys.extend(&section.read_tag_keys(&keys)?);
        }
        if let Some(writer_key) = self.keys.read_writer_key()? {
            keys.extend(&writer_key);
        }
        Ok(keys)
    }

    /// What decrypts that backup: what the flags name, else what the config file does. Nothing is read, and no
    /// passphrase asked for, if it is not encrypted.
    pub(crate) fn identities(&self, manifest: &Manifest) -> Result<Identities, Failure> {
        match manifest.encryption {
            Some(_) => self.configured_identities(),
            None => Ok(Identities::none()),
        }
    }

    /// What decrypts any of its backups.
    pub(crate) fn configured_identities(&self) -> Result<Identities, Failure> {
        let mut identities = self.keys.read()?;
        identities.extend(&self.read_own_identities(identities.is_empty())?);
        Ok(identities)
    }

    fn read_own_identities(&self, are_needed: bool) -> Result<Identities, Failure> {
        match self.own_keys.as_ref().filter(|_| are_needed) {
            #[cfg(feature = "operator")]
            Some(KeySource::BackupStore(store)) => store.read_identities(),
            Some(KeySource::Config(section)) => {
                settings::read_identities(section).map_err(|error| {
                    let message = format!("cannot read the identities of repository {}", self.name);
                    let help = "pass the private key with --identity FILE, or correct \
                                `identities` in the config file";
                    Failure::caused(Exit::Usage, message, &error, help)
                })
            }
            None => Ok(Identities::none()),
        }
    }

    /// The same for several: what decrypts the first that is encrypted decrypts all.
    pub(crate) fn identities_of<'m>(
        &self,

        manifests: impl IntoIterator<Item = &'m Manifest>,
    ) -> Result<Identities, Failure> {
        let encrypted = manifests.into_iter().find(|manifest| manifest.encryption.is_some());
        encrypted.map_or_else(|| Ok(Identities::none()), |manifest| self.identities(manifest))
    }
}

pub(crate) fn ask_for_repository() -> Failure {
    Failure::usage(
        "no repository specified",
        "pass --repo DIR|URL or set LIFEBOAT_REPO; on an etcd host, `lifeboat init` sets a default",
    )
}

fn ask_which_repository(names: &[String]) -> Failure {
    Failure::usage(
        format!("the config file defines several repositories: {}", names.join(", ")),
        "select one with --repo",
    )
}

fn unknown_repository(repo: &str, known: &[RepositorySettings]) -> Failure {
    let known: Vec<_> = known.iter().map(|repository| repository.name.as_str()).collect();
    Failure::usage(
        format!("the config file has no repository {repo}; it has: {}", known.join(", ")),
        format!("correct the name, or write ./{repo} for a local directory"),
    )
}

/// Says that a store is waited for.
pub(crate) fn report_waiting() -> WhileWaiting {
    WhileWaiting::tell(|waiting| stderr_line!("{waiting}"))
}
