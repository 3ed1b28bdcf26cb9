//! The data directory of k3s and RKE2, `SERVER/db/etcd`, and their snapshots next to it.

use super::args::open_snapshot_with;
use crate::context::Keys;
use data_dir::BackupSupply;
use snapshot::{Snapshot, Verified};
use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::Arc,
};
use units::Revision;

/// The files in `SERVER/db/snapshots`.
#[derive(Debug)]
pub(super) struct LocalSnapshots {
    dir: PathBuf,
    identities: Keys,
    spool: PathBuf,
}

impl LocalSnapshots {
    /// A cluster reset renames the data directory to `etcd-old-TIME`, which is recognised too.
    pub(super) fn find(
        data_dir: &Path,
        identities: &Keys,
        spool: &Path,
    ) -> Option<Arc<dyn BackupSupply>> {
        // Either the data directory or the path to it may be a link to another disk.
        let forms = [std::path::absolute(data_dir), data_dir.canonicalize()];
        let dir = forms.into_iter().flatten().find_map(|path| {
            let is_etcd = path.file_name()?.to_str()?.starts_with("etcd");
            let dir = path.with_file_name("snapshots");
            (is_etcd && dir.ends_with("db/snapshots") && dir.is_dir()).then_some(dir)
        })?;
        Some(Arc::new(Self { dir, identities: identities.clone(), spool: spool.to_owned() }))
    }
}

impl BackupSupply for LocalSnapshots {
    fn list(&self, _: Revision) -> Result<Vec<String>, String> {
        let entries = fs::read_dir(&self.dir)
            .map_err(|error| format!("cannot list {}: {error}", self.dir.display()))?;
        let dated = entries.flatten().filter_map(|entry| {
            let path = entry.path().into_os_string().into_string().ok()?;
            let found = fs::metadata(&path).ok().filter(fs::Metadata::is_file)?;
            // Names end with the Unix time, which survives copying.
            let time = path.trim_end_matches(".zip").rsplit('-').next()?.parse().ok();
            (!path.contains(char::is_control)).then(|| (time.unwrap_or(found.mtime()), path))
        });
        let mut dated: Vec<_> = dated.collect();
        dated.sort();
        Ok(dated.into_iter().rev().map(|(_, path)| path).collect())
    }

    fn fetch(&self, name: &str) -> Result<Snapshot<Verified>, String> {
        // Its findings would look like those of the member's database.
        let snapshot =
            open_snapshot_with(Path::new(name), &self.identities, &self.spool, &mut drop)
                .inspect_err(|_| {
                    stderr_line!("note: skipped {name}: not a readable, intact snapshot");
                })
                .map_err(|failure| failure.describe())?;
        // The user did not choose this file, so it must not be a copy of a running database.
        snapshot.stored_digest().map(|_| snapshot).ok_or("it has no SHA-256 checksum".to_owned())
    }

    fn may_have_foreign_files(&self) -> bool {
        true
    }
}
