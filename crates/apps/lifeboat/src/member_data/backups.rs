//! Backups for a log to continue. Nothing is opened before one is needed.

use super::args::open_snapshot;
use crate::{
    backups::Show,
    commands::findings::print_finding,
    context::{CommandContext, Keys, block_on},
    report::Failure,
};
use backup::{
    fetch::{From as FetchFrom, fetch},
    include::find_included_keys,
};
use data_dir::BackupSupply;
use jiff::Timestamp;
use kube_encryption::{KeySamples, Keyring};
use repository::{
    Manifest,
    listing::{State, Target},
};
use snapshot::{DigestRule, Snapshot, Verified};
use std::{
    path::{Path, PathBuf},
    sync::Arc,
};
use units::Revision;

#[derive(Debug)]
pub(crate) struct RepositoryBackups {
    pub(super) context: CommandContext,
    pub(super) spool: PathBuf,
}

impl RepositoryBackups {
    pub(crate) fn if_named(
        context: &CommandContext,
        spool: &Path,
    ) -> Option<Arc<dyn BackupSupply>> {
        let backups = Self { context: context.clone(), spool: spool.to_owned() };
        context.has_repository().then(|| Arc::new(backups) as _)
    }

    pub(super) fn fetch_backup(
        &self,
        wanted: &Target,
    ) -> Result<(Snapshot<Verified>, Manifest), Failure> {
        block_on(async {
            let (place, repository, cluster) = self.context.open_cluster().await?;
            let manifest = repository
                .backups_near(&cluster, wanted, Timestamp::now())
                .await?
                .find(wanted, Timestamp::now())?
                .backup
                .manifest
                .clone();
            info_line!("fetching backup {}", manifest.id);
            let (identities, watcher) =
                (place.identities(&manifest)?, Show::reading(manifest.db.bytes).watcher());
            let from = FetchFrom::Backup {
                store: place.store.clone(),
                manifest: Box::new(manifest.clone()),
            };
            let fetched = fetch(&from, &identities, &self.spool, &watcher).await?;
            Ok((
                fetched.verify(DigestRule::Required, &mut |finding| print_finding(&finding))?,
                manifest,
            ))
        })
    }
}

impl BackupSupply for RepositoryBackups {
    fn list(&self, up_to: Revision) -> Result<Vec<String>, String> {
        let listing = block_on(async {
            let (_, repository, cluster) = self.context.open_cluster().await?;
            Ok(repository.backups(&cluster).await?)
        });
        let sound = listing
            .map_err(|failure| failure.describe())?
            .backups
            .into_iter()
            .filter(|backup| backup.state == State::Whole && !backup.is_damaged);
        Ok(sound
            .filter(|backup| backup.manifest.etcd.revision <= up_to)
            .map(|backup| backup.id().to_string())
            .collect())
    }

    fn fetch(&self, name: &str) -> Result<Snapshot<Verified>, String> {
        self.fetch_backup(&Target::Name(name.to_owned()))
            .map(|(snapshot, _)| snapshot)
            .map_err(|failure| failure.describe())
    }

    fn find_keyring(&self, samples: &KeySamples) -> Keyring {
        // A result that depends on a missing key reports that itself.
        let warn = |reason| stderr_line!("note: {reason}");
        let found = block_on(async {
            let (place, repository, cluster) = self.context.open_cluster().await?;
            let identities = place.configured_identities()?;
            Ok(find_included_keys((&repository, &cluster), None, &identities, samples, &warn).await)
        });
        found.unwrap_or_else(|failure| {
            let reason = failure.describe();
            warn(format!("cannot search the backups for an encryption configuration: {reason}"));
            Keyring::default()
        })
    }
}

#[derive(Debug)]
pub(crate) struct FileBackup {
    pub(crate) file: PathBuf,
    pub(crate) identities: Keys,
    pub(crate) spool: PathBuf,
}

impl BackupSupply for FileBackup {
    fn list(&self, _: Revision) -> Result<Vec<String>, String> {
        Ok(vec![self.file.display().to_string()])
    }

    fn fetch(&self, _: &str) -> Result<Snapshot<Verified>, String> {
        open_snapshot(&self.file, &self.identities, &self.spool)
            .map_err(|failure| failure.describe())
    }
}
