//! The included files that belong to a point, for `restore` and `export`.

use crate::RepositoryPoint;
use backup::{
    fetch::{FetchError, fetch_include},
    include::UnpackedFiles,
};
use history::HistoryAccess;
use repository::{BackupId, Manifest, RepositoryError, listing::State};
use std::path::Path;

/// The backup whose included files apply to a point. It may have none.
pub struct FilesOfPoint {
    /// The manifest of that backup.
    pub manifest: Manifest,
    access: HistoryAccess,
    /// Set if the files are those of another backup, or if there are none.
    pub note: Option<String>,
}

impl FilesOfPoint {
    /// Other backups are considered only if the files are wanted. `advise` says how to get the
    /// files of another backup.
    pub async fn choose(
        point: &RepositoryPoint,
        are_wanted: bool,
        advise: fn(BackupId) -> String,
    ) -> Result<Self, RepositoryError> {
        let (access, base) = (&point.access, &point.chosen.backup.manifest);
        let of = |manifest: &Manifest, note| {
            Ok(Self { manifest: manifest.clone(), access: access.clone(), note })
        };
        if !are_wanted || base.include.is_some() {
            return of(base, None);
        }
        let with_files = list_with_files(access).await?;
        // A base that was built from history has no files, so those of its predecessor apply.
        let predecessor = with_files.iter().find(|other| other.started <= base.started);
        if let Some(other) = predecessor.filter(|_| base.is_history_base()) {
            return of(other, Some(format!("the included files are those of backup {}", other.id)));
        }
        let note = match with_files.first().map(|other| other.id) {
            Some(id) => format!(
                "this backup includes no files; the latest backup that does is {id}: {}",
                advise(id)
            ),
            None => "no backup of this cluster includes files".to_owned(),
        };
        of(base, Some(note))
    }

    /// Returns the files of the next backup that has any.
    pub async fn find_next(&self) -> Result<Option<Self>, RepositoryError> {
        let later = list_with_files(&self.access).await?.into_iter();
        let next =
            later.filter(|other| other.started > self.manifest.started).min_by_key(|it| it.started);
        Ok(next.map(|manifest| Self { manifest, access: self.access.clone(), note: None }))
    }

    /// Extracts the files to a new or empty directory. Returns `None` if there are none.
    pub async fn extract(&self, directory: &Path) -> Result<Option<UnpackedFiles>, FetchError> {
        let HistoryAccess { repository, identities, spool_dir, .. } = &self.access;
        fetch_include(repository.store(), &self.manifest, identities, spool_dir, directory).await
    }
}

/// Lists the usable backups that include files, the latest first.
async fn list_with_files(access: &HistoryAccess) -> Result<Vec<Manifest>, RepositoryError> {
    let backups = access.repository.backups(&access.cluster).await?.backups.into_iter();
    let usable = backups.filter(|backup| backup.state == State::Whole && !backup.is_damaged);
    Ok(usable.map(|backup| backup.manifest).filter(|it| it.include.is_some()).collect())
}
