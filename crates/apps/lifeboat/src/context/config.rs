//! The config file of a command, and the host's default file.

use super::is_at;
use crate::report::{self, Exit, Failure};
use advice::Explain;
use settings::{DEFAULT_FILE, RepositorySettings, Settings, SettingsError};
use std::{
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
};

/// Why a command has its config file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    Flag,
    Variable,
    /// Nothing names a file or another source, so the host's default file applies.
    Fallback,
}

#[derive(Debug)]
struct ConfigFile {
    path: PathBuf,
    loaded: OnceLock<Result<Settings, Arc<SettingsError>>>,
}

impl ConfigFile {
    fn new(path: &Path) -> Arc<Self> {
        Arc::new(Self { path: path.to_owned(), loaded: OnceLock::new() })
    }

    /// None of the files that it names is read.
    fn load(&self) -> Result<&Settings, Failure> {
        let loaded = self.loaded.get_or_init(|| Settings::load(&self.path).map_err(Arc::new));
        loaded.as_ref().map_err(|error| {
            let help = report::help(&**error);
            if let SettingsError::Read { .. } = **error {
                let exit = error.kind().into();
                return Failure { exit, error: Box::new(error.clone()), help: Some(help) };
            }
            // The user may not know that the default file is read.
            Failure::caused(Exit::Usage, format!("cannot use {}", self.path.display()), error, help)
        })
    }
}

/// The config files that a command knows. Each is read once, on first use.
#[derive(Clone, Debug)]
pub(crate) struct Config {
    selected: Option<(Arc<ConfigFile>, Origin)>,
    default: Arc<ConfigFile>,
    /// `LIFEBOAT_CONFIG` turns the default file off, even if it is empty.
    may_use_default: bool,
    /// Whether the command lacks the service's credentials because this user may not read them.
    pub(crate) are_credentials_unreadable: bool,
}

impl Config {
    /// No file is selected yet.
    pub(super) fn new(may_use_default: bool) -> Self {
        let default = ConfigFile::new(DEFAULT_FILE.as_ref());
        Self { selected: None, default, may_use_default, are_credentials_unreadable: false }
    }

    pub(super) fn select(&mut self, path: &Path, origin: Origin) {
        let is_default = path == self.default.path;
        let file = if is_default { self.default.clone() } else { ConfigFile::new(path) };
        self.selected = Some((file, origin));
    }

    /// The same, as if `--config` named this file.
    pub(crate) fn with_file(&self, path: &Path) -> Self {
        let mut config = self.clone();
        config.select(path, Origin::Flag);
        config
    }

    /// The same, with other settings in place of those in the selected file.
    pub(super) fn with_settings(&self, settings: Settings) -> Self {
        let mut config = self.clone();
        if let Some((file, _)) = &mut config.selected {
            *file = Arc::new(ConfigFile { path: file.path.clone(), loaded: Ok(settings).into() });
            if file.path == config.default.path {
                config.default = file.clone();
            }
        }
        config
    }

    /// For a command that has just written the default file.
    pub(crate) fn reread_default() -> Self {
        Self::new(true).with_file(DEFAULT_FILE.as_ref())
    }

    pub(crate) fn file(&self) -> Option<&Path> {
        self.selected.as_ref().map(|(file, _)| file.path.as_path())
    }

    /// Whether the command's file is that of this host's service.
    pub(super) fn is_default_file(&self) -> bool {
        self.file() == Some(&self.default.path)
    }

    pub(crate) fn has_flag(&self) -> bool {
        matches!(self.selected, Some((_, Origin::Flag)))
    }

    /// Whether the command uses the default file because nothing else is named.
    pub(crate) fn is_fallback(&self) -> bool {
        matches!(self.selected, Some((_, Origin::Fallback)))
    }

    pub(crate) fn may_use_default(&self) -> bool {
        self.may_use_default
    }

    /// The command's config file, if it has one.
    pub(crate) fn settings(&self) -> Result<Option<&Settings>, Failure> {
        self.selected.as_ref().map(|(file, _)| file.load()).transpose()
    }

    /// The same, for a step that a broken file must not stop.
    pub(crate) fn usable_settings(&self) -> Option<&Settings> {
        self.settings().ok().flatten()
    }

    /// The default file, whether or not it is turned off.
    pub(crate) fn default_settings(&self) -> Result<&Settings, Failure> {
        self.default.load()
    }

    /// The default file's repository at this location.
    pub(crate) fn find_host_repository(&self, url: &str) -> Option<&RepositorySettings> {
        self.host_settings()?.repositories.iter().find(|repository| is_at(repository, url))
    }

    /// The default file, for a command that does not fall back to it.
    pub(crate) fn host_settings(&self) -> Option<&Settings> {
        self.may_use_default.then(|| self.default.load().ok())?
    }
}
