//! Backups for a log to continue. Nothing is opened before one is needed.

use super::args::open_snapshot;
use crate::{
    backups::{IdentityArgs, RepositoryArgs, Show, one_cluster},
    commands::findings::print_finding,
    context::block_on,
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
    ClusterName, Manifest,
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
    pub(super) repository: RepositoryArgs,
    pub(super) cluster: Option<ClusterName>,
    pub(super) identities: IdentityArgs,
    pub(super) spool: PathBuf,
}

impl RepositoryBackups {
    pub(crate) fn if_named(
        repository: &RepositoryArgs,
        cluster: Option<&ClusterName>,
        identities: &IdentityArgs,
        spool: &Path,
    ) -> Option<Arc<dyn BackupSupply>> {
        let (repository, cluster, identities) =
            (repository.clone(), cluster.cloned(), identities.clone());
        repository.is_given().then(|| {
            Arc::new(Self { repository, cluster, identities, spool: spool.to_owned() }) as _
        })
    }

    pub(super) fn fetch_backup(
        &self,
        wanted: &Target,
    ) -> Result<(Snapshot<Verified>, Manifest), Failure> {
        let place = self.repository.place()?;
        block_on(async {
            let repository = place.open(&self.identities).await?;
            let cluster = one_cluster(&repository, self.cluster.as_ref()).await?;
            let manifest = repository
                .backups_near(&cluster, wanted, Timestamp::now())
                .await?
                .find(wanted, Timestamp::now())?
                .backup
                .manifest
                .clone();
            info_line!("fetching backup {}", manifest.id);
            let (identities, watcher) = (
                place.identities(&self.identities, &manifest)?,
                Show::reading(manifest.db.bytes).watcher(),
            );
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
            let repository = self.repository.place()?.open(&self.identities).await?;
            Ok(repository.backups(&one_cluster(&repository, self.cluster.as_ref()).await?).await?)
        });
        let sound = listing
            .map_err(describe_failure)?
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
            .map_err(describe_failure)
    }

    fn find_keyring(&self, samples: &KeySamples) -> Keyring {
        // A result that depends on a missing key reports that itself.
        let warn = |reason| stderr_line!("note: {reason}");
        let found = block_on(async {
            let place = self.repository.place()?;
            let repository = place.open(&self.identities).await?;
            let cluster = one_cluster(&repository, self.cluster.as_ref()).await?;
            let identities = place.configured_identities(&self.identities)?;
            Ok(find_included_keys((&repository, &cluster), None, &identities, samples, &warn).await)
        });
        found.unwrap_or_else(|failure| {
            let reason = describe_failure(failure);
            warn(format!("cannot search the backups for an encryption configuration: {reason}"));
            Keyring::default()
        })
    }
}

#[derive(Debug)]
pub(crate) struct FileBackup {
    pub(crate) file: PathBuf,
    pub(crate) identities: IdentityArgs,
    pub(crate) spool: PathBuf,
}

impl BackupSupply for FileBackup {
    fn list(&self, _: Revision) -> Result<Vec<String>, String> {
        Ok(vec![self.file.display().to_string()])
    }

    fn fetch(&self, _: &str) -> Result<Snapshot<Verified>, String> {
        open_snapshot(&self.file, &self.identities, &self.spool).map_err(describe_failure)
    }
}

pub(super) fn describe_failure(failure: Failure) -> String {
    failure.render().trim_start_matches("error: ").trim_end().replace('\n', "; ")
}
