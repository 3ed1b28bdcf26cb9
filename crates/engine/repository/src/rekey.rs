//! A backup encrypted to other keys: after a key was lost, or someone left.
//!
//! Nothing in a store is overwritten, so the backup gets a further [generation](crate::manifest):
//!
//! ```text
//!   db.zst.age      manifest.json        as it was
//!   db.2.zst.age                         1. written, and read back
//!   db.2.zst.age    manifest.2.json      2. from here on the second generation counts
//!   db.2.zst.age    manifest.2.json      3. the older manifest is deleted, then its objects
//! ```
//!
//! * After a stop at any instant there is a whole backup, and [`rekey`] again goes on: before 2 it begins anew
//!   under a number that nobody used, after 2 it does what is left of 3.
//! * Two at once cannot harm the backup: they have different numbers, or meet at the creation of one object. The
//!   higher number counts, and nobody deletes it on account of a lower one.
//! * The compressed bytes are the same ones: nothing is decompressed.
//!
//! Who holds an old key and has kept a copy of the old objects can still read that copy.

use crate::manifest::{
    Encryption, IncludedFiles, MANIFEST_BYTES_MAX, Manifest, ManifestContent, ManifestError,
    ManifestObject, ObjectKind, generation_of, manifest_generation, manifest_name, object_name,
};
use crate::{
    Repository, RepositoryError,
    adoption::BACKUPS_SUFFIX,
    authentication::Authenticity,
    name::{BackupId, ClusterName},
};
use advice::{Advice, Explain, FailureKind, advise};
use codec::{
    ClusterKeys, CodecError, Encoding, ExpectedObject, Identities, Recipients, ResealRequest,
};
use std::collections::BTreeSet;
use stores::{Store, StoreError, StoreOperation, StoreRequest};

/// Why a backup was not encrypted to other keys. It is what it was.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the message of each variant says what its fields are")]
pub enum RekeyError {
    /// There is no such backup, or a later writer has given it up.
    #[error("{cluster} has no backup {id}")]
    NoBackup { cluster: ClusterName, id: BackupId },
    /// There is nobody to encrypt it to.
    #[error("no recipients specified")]
    NoRecipients,
    /// Its latest manifest is not authenticated, although the cluster requires that.
    #[error("the latest manifest of backup {id} is not authenticated")]
    Unauthenticated { id: BackupId, path: String },
    /// The new recipients could not check the tags of the result.
    #[error("the backups of {cluster} are authenticated, but would not be with the new keys")]
    NoWriterKey { cluster: ClusterName },
    /// The repository cannot be read.
    #[error(transparent)]
    Repository(#[from] RepositoryError),
    /// No further generation can be numbered.
    #[error("backup {id} has reached the maximum number of rekeys")]
    Generations { id: BackupId },
    /// Its manifest cannot be used.
    #[error(transparent)]
    Manifest(#[from] ManifestError),
    /// An object cannot be read, opened or written.
    #[error(transparent)]
    Codec(#[from] CodecError),
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl Explain for RekeyError {
    fn kind(&self) -> FailureKind {
        match self {
            Self::Store(error) => error.kind(),
            Self::Codec(error) => error.kind(),
            Self::Repository(error) => error.kind(),
            Self::Unauthenticated { .. } | Self::NoWriterKey { .. } => FailureKind::Refused,
            _ => FailureKind::Failed,
        }
    }

    fn advice(&self) -> Advice {
        match self {
            Self::NoBackup { .. } => advise!("list the available backups" => ListBackups),
            Self::NoRecipients => advise!("specify the new public keys" => Recipients),
            Self::Unauthenticated { path, .. } => {
                advise!("delete {} in the repository, if it is not yours").about(path)
            }
            Self::NoWriterKey { .. } => advise!(
                "add the new private key next to the old one" => Identities,
                "add its writer key" => WriterKey,
            ),
            Self::Repository(error) => error.advice(),
            Self::Generations { .. } => advise!("create a new backup"),
            Self::Manifest(_) => {
                advise!("use the version of Lifeboat that wrote it, or a newer one")
            }
            Self::Codec(error) => error.advice(),
            Self::Store(error) => error.advice(),
        }
    }
}

/// What became of a backup.
#[derive(Debug)]
pub struct RekeyedBackup {
    /// The manifest that counts now.
    pub manifest: Manifest,
    /// Whether anything had to be encrypted: it may have been to these keys already.
    pub is_rewritten: bool,
    /// Objects of older generations that the store keeps for now; old keys still open them.
    pub locked: Vec<String>,
}

/// Encrypts a backup to the recipients of `encoding` and to nobody else. The result is tagged only
/// if the backup is authenticated.
pub async fn rekey(
    repository: &Repository,
    cluster: &ClusterName,
    id: BackupId,
    identities: &Identities,
    encoding: &Encoding,
) -> Result<RekeyedBackup, RekeyError> {
    let repository = &repository.clone().with_identities(identities);
    let store = repository.store();
    let recipients = &encoding.recipients;
    if recipients.is_empty() {
        return Err(RekeyError::NoRecipients);
    }
    let folder = RekeyFolder::list(store, cluster, id).await?;
    let (current, is_authenticated) = folder.manifest(repository).await?;
    if !is_authenticated && repository.requires_tags(cluster).await? {
        return Err(RekeyError::Unauthenticated { id, path: current.path() });
    }
    if is_encrypted_to(&current, recipients) {
        let locked = folder.delete_older_than(current.generation).await?;
        return Ok(RekeyedBackup { manifest: current, is_rewritten: false, locked });
    }
    let generation = folder.next_generation()?;
    if !crate::reservation::reserve(store, cluster, id, generation).await? {
        let at = StoreRequest::new(
            store.url(),
            StoreOperation::Create,
            &folder.path(&manifest_name(generation)),
        );
        return Err(StoreError::Exists { at }.into());
    }
    let keys = is_authenticated.then(|| repository.keys_for_rewrite(cluster, encoding));
    let anew = NewGeneration { folder: &folder, generation, identities, encoding, keys };
    let manifest = anew.write(current).await?;
    let locked = folder.delete_older_than(generation).await?;
    Ok(RekeyedBackup { manifest, is_rewritten: true, locked })
}

fn is_encrypted_to(manifest: &Manifest, recipients: &Recipients) -> bool {
    let wanted = recipients.keys();
    manifest.encryption.as_ref().is_some_and(|encryption| {
        let found: BTreeSet<_> = encryption.recipients.iter().collect();
        found == wanted.iter().collect()
    })
}

/// The folder of a backup.
struct RekeyFolder<'a> {
    store: &'a Store,
    cluster: &'a ClusterName,
    id: BackupId,
    prefix: String,
    names: Vec<String>,
}

impl<'a> RekeyFolder<'a> {
    async fn list(
        store: &'a Store,
        cluster: &'a ClusterName,
        id: BackupId,
    ) -> Result<Self, StoreError> {
        let prefix = format!("{cluster}/snapshots/{id}/");
        let entries = store.list(&prefix).await?;
        let name = |path: &str| path.strip_prefix(&prefix).map(str::to_owned);
        let names = entries.iter().filter_map(|entry| name(&entry.path)).collect();
        Ok(Self { store, cluster, id, prefix, names })
    }

    fn path(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    /// The manifest of the highest generation, and whether it is authenticated.
    async fn manifest(&self, repository: &Repository) -> Result<(Manifest, bool), RekeyError> {
        let none = || RekeyError::NoBackup { cluster: self.cluster.clone(), id: self.id };
        let newest = self.names.iter().filter_map(|name| manifest_generation(name)).max();
        let path = self.path(&manifest_name(newest.ok_or_else(none)?));
        let json = self.store.read(&path, MANIFEST_BYTES_MAX).await?;
        let ManifestContent::Backup(manifest) = ManifestContent::parse(&path, &json)? else {
            return Err(none());
        };
        let is_authenticated =
            match Authenticity::of_json(&json, &repository.cluster_keys(self.cluster)) {
                Authenticity::Missing => {
                    let paths = repository.list_notes(self.cluster).await?.adoptions;
                    let adopted =
                        repository.read_adopted(self.cluster, &paths, BACKUPS_SUFFIX).await?;
                    adopted.contains(&manifest.adoption_digest())
                }
                authenticity => authenticity == Authenticity::Tagged,
            };
        Ok((*manifest, is_authenticated))
    }

    /// A number that nothing has, not even what a stopped attempt left.
    fn next_generation(&self) -> Result<u32, RekeyError> {
        let newest = self.names.iter().filter_map(|name| generation_of(name)).max();
        newest.unwrap_or_default().checked_add(1).ok_or(RekeyError::Generations { id: self.id })
    }

    /// Deletes what belongs to older generations: their manifests before their objects, so that none ever
    /// names an object that is gone. What is locked is returned.
    async fn delete_older_than(&self, generation: u32) -> Result<Vec<String>, StoreError> {
        let is_older = |name: &&String| generation_of(name).is_some_and(|older| older < generation);
        let mut older: Vec<_> = self.names.iter().filter(is_older).collect();
        older.sort_by_key(|name| manifest_generation(name).is_none());
        let mut locked = Vec::new();
        for name in older {
            let path = self.path(name);
            match self.store.delete(&path).await {
                Ok(()) => {}
                Err(StoreError::Locked { .. }) => locked.push(path),
                Err(error) => return Err(error),
            }
        }
        Ok(locked)
    }
}

/// A further generation of a backup's objects, for other keys.
struct NewGeneration<'a> {
    folder: &'a RekeyFolder<'a>,
    generation: u32,
    identities: &'a Identities,
    encoding: &'a Encoding,
    /// `None` if the backup is not authenticated.
    keys: Option<ClusterKeys>,
}

impl NewGeneration<'_> {
    /// Writes the objects, then their manifest.
    async fn write(&self, current: Manifest) -> Result<Manifest, RekeyError> {
        let expected = current.expected_db();
        let object = self.reseal_object(ObjectKind::Db, &current.object.name, expected).await?;
        let include = match (&current.include, current.expected_include()) {
            (Some(include), Some(expected)) => {
                let kind = ObjectKind::Include;
                let object = self.reseal_object(kind, &include.object.name, expected).await?;
                Some(IncludedFiles { object, ..include.clone() })
            }
            _ => None,
        };
        let encryption = Encryption::of(self.encoding);
        let generation = self.generation;
        let key_order = current.list_used_keys().to_vec();
        let tags = Vec::new();
        let mut manifest =
            Manifest { generation, object, include, encryption, key_order, tags, ..current };
        if let Some(keys) = &self.keys {
            manifest.tag(keys);
        }
        let json = serde_json::to_vec_pretty(&manifest).expect("a manifest is plain data");
        let path = self.folder.path(&manifest_name(generation));
        self.folder.store.create(&path, json.into()).await?;
        Ok(manifest)
    }

    async fn reseal_object(
        &self,
        kind: ObjectKind,
        from: &str,
        expected: ExpectedObject,
    ) -> Result<ManifestObject, RekeyError> {
        let name = object_name(kind, self.generation, true);
        let (from, to) = (self.folder.path(from), self.folder.path(&name));
        let resealing = ResealRequest {
            from: &from,
            expected,
            identities: self.identities,
            to: &to,
            recipients: &self.encoding.recipients,
            bandwidth: self.encoding.bandwidth.as_ref(),
        };
        let store = self.folder.store;
        let stored = codec::reseal(store, &resealing).await?;
        // The older one is deleted on the word of the store; so hear it.
        codec::prove_stored(store, &to, &stored).await?;
        Ok(ManifestObject { name, stored })
    }
}
