//! The included files that belong to a point, for `restore` and `export`.

use crate::RepositoryPoint;
use backup::{
    fetch::{FetchError, fetch_include},
    include::{UnpackedFiles, read_included_keys},
};
use history::HistoryAccess;
use repository::{BackupId, Manifest, RepositoryError, lease::this_host, listing::State};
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
        let host = this_host();
        if !are_wanted || base.include.is_some() && base.files_host().is_none_or(|it| it == host) {
            return of(base, None);
        }
        let with_files = list_with_files(access).await?;
        if let Some(other) = choose_of_host(&with_files, base, &host) {
            let owner = other.files_host().unwrap_or_default();
            let mut note = format!(
                "the included files are those of backup {}, stored by host {owner:?}",
                other.id
            );
            if owner != host {
                note += &format!("; no backup has the current files of this host, {host:?}");
            }
            return of(other, Some(note));
        }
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

    /// Downloads, decrypts and verifies the archive as [`extract`](Self::extract) does, but writes
    /// no file.
    pub async fn verify(&self) -> Result<(), FetchError> {
        let HistoryAccess { repository, identities, .. } = &self.access;
        read_included_keys(repository.store(), &self.manifest, identities).await?;
        Ok(())
    }
}

/// Chooses among the files that hosts have stored: this host's, unless they lack a Kubernetes
/// encryption key that those of the point have.
fn choose_of_host<'m>(all: &'m [Manifest], base: &'m Manifest, host: &str) -> Option<&'m Manifest> {
    let keys = |backup: &'m Manifest| {
        backup.include.iter().flat_map(|include| include.encryption_keys.iter().flatten())
    };
    // The last one up to the base, and then the later ones in order.
    let nearest = |is_meant: &dyn Fn(&Manifest) -> bool| {
        let meant = all.iter().filter(|it| is_meant(it));
        let (earlier, later): (Vec<_>, Vec<_>) = meant.partition(|it| it.started <= base.started);
        let last = earlier.into_iter().max_by_key(|it| it.started);
        Vec::from_iter(last.into_iter().chain(later.into_iter().rev()))
    };
    let of_point = match base.include {
        Some(_) => base,
        None => *nearest(&|it| it.files_host().is_some()).first()?,
    };
    let own = nearest(&|it| it.files_host() == Some(host));
    let has_keys = |own: &&'m Manifest| keys(of_point).all(|key| keys(own).any(|it| it == key));
    Some(own.into_iter().find(has_keys).unwrap_or(of_point))
}

/// Lists the usable backups that include files, the latest first.
async fn list_with_files(access: &HistoryAccess) -> Result<Vec<Manifest>, RepositoryError> {
    let backups = access.repository.backups(&access.cluster).await?.backups.into_iter();
    let usable = backups.filter(|backup| backup.state == State::Whole && !backup.is_damaged);
    Ok(usable.map(|backup| backup.manifest).filter(|it| it.include.is_some()).collect())
}
