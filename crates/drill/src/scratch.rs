//! The private directory of one drill. It is locked while the drill runs, so that the next drill
//! can recognise and remove one that a killed process has left.

use crate::DrillError;
use durable::{LockOutcome, has_only_local_locks, try_lock};
use std::{
    fs::{self, File, Permissions},
    io,
    os::{
        fd::AsRawFd,
        unix::fs::{MetadataExt, PermissionsExt},
    },
    path::{Path, PathBuf},
};

const PREFIX: &str = "lifeboat-drill-";
const RANDOM_CHARACTERS: usize = 12;

/// A directory with mode 0700, which is removed on drop.
pub(crate) struct Scratch {
    path: PathBuf,
    handle: File,
}

impl Scratch {
    /// Removes leftovers in `parent`, and creates a new directory there. Blocks.
    pub(crate) fn create(parent: &Path) -> Result<Self, DrillError> {
        let create = || loop {
            let path = tempfile::Builder::new()
                .prefix(PREFIX)
                .rand_bytes(RANDOM_CHARACTERS)
                .permissions(Permissions::from_mode(0o700))
                .tempdir_in(fs::canonicalize(parent)?)?
                .keep();
            // Until the directory is locked, another drill may remove it as a leftover.
            let handle = match File::open(&path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                handle => handle?,
            };
            if !matches!(try_lock(&handle), Ok(LockOutcome::Busy)) && path.exists() {
                return Ok(Self { path, handle });
            }
        };
        remove_leftovers(parent);
        create().map_err(|error| DrillError::io("create a directory in", parent, &error))
    }

    /// The absolute path.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// A path to an entry that is short enough for a socket address, valid in this process only.
    pub(crate) fn short_path(&self, name: &str) -> String {
        format!("/proc/self/fd/{}/{name}", self.handle.as_raw_fd())
    }

    pub(crate) fn remove(&self) -> io::Result<()> {
        // An interrupted restore may still create a file.
        let mut attempts = (0..3).map(|_| fs::remove_dir_all(&self.path));
        attempts
            .find(|_| !self.path.exists())
            .map_or_else(|| fs::remove_dir(&self.path), |_| Ok(()))
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = self.remove();
    }
}

fn remove_leftovers(parent: &Path) {
    // The lock of a drill on another host would not be visible.
    if has_only_local_locks(parent) {
        return;
    }
    let user = rustix::process::geteuid().as_raw();
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let suffix = name.to_str().and_then(|name| name.strip_prefix(PREFIX));
        let is_ours = |it: fs::Metadata| it.is_dir() && it.uid() == user && it.mode() & 0o77 == 0;
        if suffix.is_some_and(|suffix| suffix.len() == RANDOM_CHARACTERS)
            && entry.metadata().is_ok_and(is_ours)
            && let Ok(handle) = File::open(entry.path())
            && matches!(try_lock(&handle), Ok(LockOutcome::Locked))
        {
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}
