//! Decides which keys each bucket gets, and in which files.

use super::{FILE_NAMES, StoreCredentials, environment_file};
use crate::{
    Change, FileContent, SetupError, SetupRequest, SetupWarning,
    change::{Effects, is_own_file},
    repositories::is_among,
    service,
    sheet::OPTION_VARIABLES,
};
use settings::{ENVIRONMENT_FILE, RepositorySettings, split_store_url};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};
use stores::{Credentials, Store, StoreOptions};
use userfile::Secret;

/// The store keys that the service will have.
#[derive(Default)]
pub(crate) struct CredentialPlan {
    /// The files to write.
    files: BTreeMap<PathBuf, Secret>,
    /// The names of the repositories whose keys the user has replaced.
    pub(crate) replaced: Vec<String>,
}

impl CredentialPlan {
    /// Sets the `credential-files` of the `repositories`, and plans these and the environment file.
    ///
    /// Keys in the caller's environment may belong to a person. They replace the service's only if
    /// the request names the repositories.
    pub(crate) fn new(
        request: &SetupRequest,
        repositories: &mut [RepositorySettings],
        current: &[RepositorySettings],
        effects: &mut Effects,
    ) -> Result<Self, SetupError> {
        let buckets = repositories.iter().filter(|repository| is_bucket(repository)).count();
        let files = request.credential_files.len();
        if files != 0 && files != buckets {
            return Err(SetupError::CredentialCount { files, buckets });
        }
        let is_named = files != 0 || !request.repositories.is_empty();
        let is_running = service::is_active().unwrap_or(false);
        let mut plan = Self::default();
        let mut variables = BTreeMap::new();
        let mut files = request.credential_files.iter();
        for repository in repositories.iter_mut().filter(|repository| is_bucket(repository)) {
            let file = files.next();
            let supplied = StoreCredentials::supplied(&repository.url, file.map(PathBuf::as_path))?;
            // Exported keys that one site already uses are not meant for the other.
            let is_of_site = file.is_none()
                && current.iter().any(|known| Self::default().has_keys(known, &supplied));
            let is_new = !is_among(repository, current);
            let planned_before = plan.files.len();
            if !supplied.keys.is_empty() && !plan.has_keys(repository, &supplied) {
                let is_missing = plan.find_missing(repository).is_some();
                if is_named && (is_new || is_missing || !is_of_site) {
                    plan.replace(repository, &supplied);
                } else if is_missing {
                    plan.fill_in(repository, &supplied);
                } else if !is_of_site && !repository.credential_files.is_empty() {
                    effects.warnings.push(SetupWarning::KeysNotApplied(repository.name.clone()));
                }
            }
            // A service that is running has the variables that it needs, unless they are given.
            let is_given =
                is_named && (!supplied.keys.is_empty() || repository.credential_files.is_empty());
            if is_new || is_given || !is_running || plan.files.len() > planned_before {
                effects.warnings.extend(supplied.list_warnings());
                variables.extend(supplied.variables);
            }
        }
        plan.handle_missing(repositories, is_named, effects)?;
        if repositories.len() > 1 {
            // A recovery passes its repository's location, which must not redirect the other one.
            variables.retain(|name, value| !repeats_option(repositories, name, value));
        }
        let write = |(path, key): (&PathBuf, &Secret)| {
            Change::Write(FileContent::secret(path, &format!("{}\n", key.reveal())))
        };
        effects.changes.extend(plan.files.iter().map(write));
        if !variables.is_empty() {
            let file = environment_file(ENVIRONMENT_FILE.as_ref(), &variables, is_named)?;
            effects.changes.push(Change::Write(file));
        }
        Ok(plan)
    }

    /// Opens a repository's store with the keys that the service will have.
    pub(crate) fn open_store(&self, repository: &RepositorySettings) -> Result<Store, SetupError> {
        let [id, secret, session_token] =
            FILE_NAMES.map(|name| self.read(repository.credential_files.get(name)?));
        let credentials = id.zip(secret).map(|(id, secret_access_key)| Credentials {
            access_key_id: id.reveal().to_owned(),
            secret_access_key,
            session_token,
        });
        let settings = repository.options.clone();
        let options = StoreOptions { settings, credentials, ..StoreOptions::default() };
        Ok(Store::open(&repository.url, &options)?)
    }

    /// The content that a file will have.
    fn read(&self, path: &Path) -> Option<Secret> {
        self.files.get(path).cloned().or_else(|| Secret::read(path).ok())
    }

    fn has_keys(&self, repository: &RepositorySettings, supplied: &StoreCredentials) -> bool {
        FILE_NAMES.iter().all(|name| {
            let stored = repository.credential_files.get(*name).and_then(|path| self.read(path));
            stored.as_ref().map(Secret::reveal) == supplied.keys.get(name).map(String::as_str)
        })
    }

    fn find_missing<'r>(&self, repository: &'r RepositorySettings) -> Option<&'r PathBuf> {
        let mut paths = repository.credential_files.values();
        paths.find(|path| !path.exists() && !self.files.contains_key(*path))
    }

    /// Gives the repository files of its own. Those that it had may belong to another repository,
    /// or to another program.
    fn replace(&mut self, repository: &mut RepositorySettings, supplied: &StoreCredentials) {
        let prefix = match repository.name.as_str() {
            "main" => String::new(),
            name => format!("{}-", name.replace('/', "-")),
        };
        repository.credential_files.clear();
        for (name, value) in &supplied.keys {
            let path = PathBuf::from(format!("/etc/lifeboat/{prefix}{name}"));
            repository.credential_files.insert((*name).to_owned(), path.clone());
            self.files.insert(path, Secret::new(value.as_str()));
        }
        self.replaced.push(repository.name.clone());
    }

    /// Writes the files that a recovered host lacks, because backups do not include them.
    fn fill_in(&mut self, repository: &RepositorySettings, supplied: &StoreCredentials) {
        for (name, path) in &repository.credential_files {
            if let Some(value) = supplied.keys.get(name.as_str())
                && is_own_file(path)
                && self.read(path).is_none()
            {
                self.files.insert(path.clone(), Secret::new(value.as_str()));
            }
        }
    }

    /// The service does not start if a file is missing. After the loss of a site, its keys must
    /// not keep the backups from reaching the other one.
    fn handle_missing(
        &self,
        repositories: &mut [RepositorySettings],
        is_named: bool,
        effects: &mut Effects,
    ) -> Result<(), SetupError> {
        let has_usable = repositories.iter().any(|other| self.find_missing(other).is_none());
        for repository in repositories {
            let Some(path) = self.find_missing(repository) else { continue };
            if is_named || !has_usable || !is_own_file(path) {
                return Err(SetupError::CredentialsMissing(path.clone()));
            }
            repository.credential_files.clear();
            effects.warnings.push(SetupWarning::NoCredentials(repository.name.clone()));
        }
        Ok(())
    }
}

fn is_bucket(repository: &RepositorySettings) -> bool {
    !stores::credential_variables(&repository.url).is_empty()
}

/// Whether a variable has the value of the corresponding option of one of the repositories.
fn repeats_option(repositories: &[RepositorySettings], variable: &str, value: &str) -> bool {
    let found = OPTION_VARIABLES.iter().find(|(.., names)| names.contains(&variable));
    let Some((_, option, _)) = found else { return false };
    repositories.iter().any(|repository| {
        let (_, options) = split_store_url(&repository.url, &repository.options);
        options.get(*option).is_some_and(|own| own == value)
    })
}
