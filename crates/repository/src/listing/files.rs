//! Which backups have the included files of each host.

use super::{ListedBackup, Listing};
use crate::{Manifest, manifest::IncludedFiles};
use jiff::SignedDuration;
use std::{cmp::Reverse, path::Path};

/// How long a host's files are kept after its last backup. Its daemon then stores them again.
const HOST_KEPT_FOR: SignedDuration = SignedDuration::from_hours(30 * 24);

/// More than a cluster has control plane hosts. It bounds hosts whose names keep changing.
const HOSTS_MAX: usize = 9;

impl IncludedFiles {
    /// Whether the path, or a directory above it, was stored.
    pub fn covers(&self, path: &Path) -> bool {
        self.paths.iter().any(|stored| path.starts_with(stored))
    }
}

impl Manifest {
    /// The host whose config file selected the included files.
    pub fn files_host(&self) -> Option<&str> {
        self.host.as_deref().filter(|_| self.include.as_ref().is_some_and(|it| it.per_host))
    }
}

impl Listing {
    /// For each host, its latest usable backup with files; the latest first.
    pub fn list_host_files(&self) -> Vec<&ListedBackup> {
        let mut usable: Vec<_> =
            self.backups.iter().filter(|it| it.unfit_reason().is_none()).collect();
        usable.sort_by_key(|backup| Reverse(backup.manifest.finished));
        let mut latest = Vec::<&ListedBackup>::new();
        for backup in &usable {
            let host = backup.manifest.files_host();
            if host.is_some()
                && latest.len() < HOSTS_MAX
                && latest.iter().all(|other| other.manifest.files_host() != host)
                && usable[0].manifest.finished.duration_since(backup.manifest.finished)
                    < HOST_KEPT_FOR
            {
                latest.push(backup);
            }
        }
        latest
    }
}
