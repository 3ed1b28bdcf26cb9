//! Finds the files that this user may not read, so that a missing `sudo` is not taken for a fault.

use crate::context::Config;
use settings::{ENVIRONMENT_FILE, RepositorySettings};
use std::{
    fs::File,
    io::ErrorKind,
    path::{Path, PathBuf},
};

pub(crate) fn is_denied(path: &Path) -> bool {
    let is_denial = |error: std::io::Error| error.kind() == ErrorKind::PermissionDenied;
    // Opening a pipe would block.
    match path.metadata() {
        Ok(found) => (found.is_file() || found.is_dir()) && File::open(path).is_err_and(is_denial),
        Err(error) => is_denial(error),
    }
}

/// Returns the repository's directory, or a file with its credentials, if it is not readable.
pub(crate) fn find_denied_path(
    config: &Config,
    url: &str,
    settings: Option<&RepositorySettings>,
) -> Option<PathBuf> {
    let directory =
        if url.contains("://") { settings::local_directory(url) } else { Some(url.into()) };
    if let Some(directory) = directory {
        return [directory.clone(), directory.join("lifeboat.json")]
            .into_iter()
            .find(|it| is_denied(it));
    }
    match settings.map(|settings| &settings.credential_files).filter(|files| !files.is_empty()) {
        Some(files) => files.values().find(|file| is_denied(file)).cloned(),
        None => config.are_credentials_unreadable.then(|| ENVIRONMENT_FILE.into()),
    }
}
