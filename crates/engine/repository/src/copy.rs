//! Backups copied into another repository.
//!
//! ```text
//!   for each, the oldest first:   take the destination's writer's lease
//!                                 clear what a broken copy left
//!                                 objects, proved on the way through (and read back, if asked)
//!                                 manifest, last
//!                                 give the lease back
//! ```
//!
//! * A copy is a backup of the destination as any other: same name, its own fence, its own pins, the first
//!   generation whatever it was. It answers no slot of the destination's schedule.
//! * What is there already is skipped, so a copy that was cut goes on by being run again.
//! * Stored bytes are copied as they are, and their SHA-256 must be the manifest's. Where the destination wants
//!   other recipients, the content is proved instead, compressed anew and encrypted to them.
//! * Tags are copied with the bytes. A copy that is encoded again is tagged only if its original is
//!   authenticated.
//! * One backup that cannot be copied does not keep the others, unless the destination cannot be reached.
//!
//! Clearing what a broken copy left opens a door that was closed to it. If that copy was not dead but slept through
//! its lease, and wakes between two renewals, it may still commit: the same bytes, so that is no harm. Encrypted anew, bytes
//! differ; then its manifest does not fit, and `verify` tells.

use crate::{
    BackupId, ClusterName, Manifest,
    authentication::{Authenticity, UNTAGGED_FIELDS, UnauthenticatedBackup},
    keep::Pin,
    layout::backup_folder,
    lease::{BackupRun, Clock, Holder, LeaseError, Terms, WriterLease},
    listing::{FallenRevision, ListedBackup, Listing, UnfitReason, object_name_of},
    manifest::{
        Compression, Encryption, FIRST_GENERATION, IncludedFiles, MANIFEST_BYTES_MAX,
        ManifestContent, ManifestObject, ObjectKind, manifest_generation, object_name,
    },
    repository::{Repository, RepositoryError},
};
use advice::{Advice, Explain, FailureKind, advise};
use codec::{Bandwidth, CodecError, ContentDigest, Encoding, ExpectedObject, Identities};
use futures::stream::StreamExt;
use serde_json::Value;
use sha2::{Digest, Sha256};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt, io,
    sync::Arc,
};
use stores::{ObjectWriter, StoreError};

/// How the copies are stored.
#[derive(Clone, Debug, Default)]
pub enum CopyStorage {
    /// As the originals are.
    #[default]
    AsIs,
    /// Compressed and encrypted anew.
    Anew {
        /// How the copies are compressed and encrypted.
        encoding: Encoding,
        /// What opens the originals.
        identities: Identities,
    },
}

impl CopyStorage {
    /// Whether a copy would be encrypted, and to other keys than this backup is.
    fn has_other_keys(&self, manifest: &Manifest) -> bool {
        let Self::Anew { encoding, .. } = self else { return false };
        let stored = manifest.encryption.iter().flat_map(|it| it.recipients.iter().cloned());
        encoding.is_encrypted()
            && BTreeSet::from_iter(stored) != BTreeSet::from_iter(encoding.recipients.keys())
    }
}

/// How backups are copied.
#[derive(Clone)]
pub struct CopyOptions {
    /// How the copies are stored.
    pub storage: CopyStorage,
    /// Whether each object is read back from the destination before its manifest is written.
    pub read_back: bool,
    /// Whether pins are copied too.
    pub pins: bool,
    /// A limit for what is sent.
    pub bandwidth: Option<Bandwidth>,
    /// The process that copies, for the lease of the destination.
    pub holder: Holder,
    /// How long the lease holds, and how long to wait for another's.
    pub terms: Terms,
    /// The clock that the lease goes by.
    pub clock: Arc<dyn Clock>,
}

/// What became of one backup.
#[derive(Debug)]
pub enum CopyOutcome {
    /// It is in the destination now.
    Copied {
        /// How many bytes are stored there.
        bytes: u64,
    },
    /// It was there before.
    Present,
    /// It is not, as it was pruned while it was to be copied: nothing is lost that anyone wants to keep.
    Pruned,
    /// It could not be copied.
    Failed(CopyError),
}

/// What became of all of them.
#[derive(Debug, Default)]
pub struct CopyReport {
    /// Each backup that was tried, the oldest first.
    pub outcomes: Vec<(BackupId, CopyOutcome)>,
    /// Backups that were not tried, because the destination could not be reached any more.
    pub untried: Vec<BackupId>,
    /// Pins that could not be copied, and why.
    pub pins_failed: Vec<(String, RepositoryError)>,
    /// Backups that were there before, and are not encrypted to the keys of the options.
    pub with_other_keys: Vec<BackupId>,
    /// Backups of the destination that the tagged copies set aside. They may be earlier copies, or
    /// a stranger's, so only the user can adopt them.
    pub unauthenticated: Vec<UnauthenticatedBackup>,
    /// A loss that the destination shows because it has backups which the source no longer knows.
    pub loss_in_destination: Option<FallenRevision>,
}

/// Why a backup was not copied.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the message of each variant says what its fields are")]
pub enum CopyError {
    /// The original is not there.
    #[error("{cluster} has no backup {id} to copy")]
    NoSuchBackup { cluster: ClusterName, id: BackupId },
    /// The original is known to be no good.
    #[error("{id} is not usable: {unfit}")]
    Original { id: BackupId, unfit: UnfitReason },
    /// The original is not what its manifest says.
    #[error("{path} has SHA-256 {found} and {bytes} bytes, but its manifest specifies {} and {}", expected.sha256, expected.bytes)]
    Differs { path: String, expected: ContentDigest, found: String, bytes: u64 },
    /// The destination has it, but no good one.
    #[error("{id} already exists in the destination but is not usable: {unfit}")]
    There { id: BackupId, unfit: UnfitReason },
    /// The destination has it, but nothing shows that it is the original's copy.
    #[error("{id} already exists in the destination, but is not authenticated there")]
    Unauthenticated { id: BackupId },
    /// The destination has something of that name that cannot be read.
    #[error("{id} already exists in the destination, but its manifest cannot be read")]
    Unreadable { id: BackupId },
    /// An object could not be decoded or encoded.
    #[error(transparent)]
    Codec(#[from] CodecError),
    /// The destination's lease could not be had or kept.
    #[error(transparent)]
    Lease(#[from] LeaseError),
    /// Not even a pipe could be had.
    #[error("cannot create a pipe")]
    Pipe(#[source] io::Error),
    /// A store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A repository could not be read.
    #[error(transparent)]
    Repository(#[from] RepositoryError),
}

impl CopyError {
    /// Whether a store could not be reached; the reason for exit code 4.
    pub fn is_unreachable(&self) -> bool {
        match self {
            Self::Codec(CodecError::Store(source))
            | Self::Lease(LeaseError::Store { source, .. })
            | Self::Store(source) => source.is_unreachable(),
            Self::Repository(source) => source.is_unreachable(),
            _ => false,
        }
    }
}

impl Explain for CopyError {
    fn kind(&self) -> FailureKind {
        if self.is_unreachable() { FailureKind::StoreUnreachable } else { FailureKind::Failed }
    }

    fn advice(&self) -> Advice {
        match self {
            Self::NoSuchBackup { .. } => advise!("list the available backups" => ListBackups),
            Self::Original { .. } => advise!("copy another backup"),
            Self::Differs { .. } => {
                advise!("run `lifeboat verify` on the source repository, and copy another backup")
            }
            Self::Unauthenticated { .. } => advise!(
                "delete that backup's directory in the destination, or accept it there if it is your own copy; then copy again"
            ),
            Self::There { .. } | Self::Unreadable { .. } => {
                advise!("delete that backup's directory in the destination, then copy again")
            }
            Self::Codec(source) => source.advice(),
            Self::Lease(source) => source.advice(),
            Self::Pipe(_) => advise!("raise the open file limit, then try again"),
            Self::Store(source) => source.advice(),
            Self::Repository(source) => source.advice(),
        }
    }
}

impl CopyReport {
    /// Whether all is in the destination that should be.
    pub fn is_complete(&self) -> bool {
        let failed = |(_, outcome): &(_, CopyOutcome)| matches!(outcome, CopyOutcome::Failed(_));
        self.untried.is_empty() && self.pins_failed.is_empty() && !self.outcomes.iter().any(failed)
    }
}

/// Copies the backups of those names from one repository into another.
pub async fn copy(
    from: &Repository,
    to: &Repository,
    cluster: &ClusterName,
    ids: &[BackupId],
    options: &CopyOptions,
) -> Result<CopyReport, RepositoryError> {
    let from = &match &options.storage {
        CopyStorage::Anew { identities, .. } => from.clone().with_identities(identities),
        CopyStorage::AsIs => from.clone(),
    };
    let (mut originals, mut there) =
        futures::try_join!(from.backups(cluster), to.backups(cluster))?;
    if let CopyStorage::Anew { encoding, .. } = &options.storage {
        to.carry_confirmations(&originals, encoding).await?;
    }
    if from.copy_adoptions(&originals, to, &there).await? {
        there = to.backups_again(there).await?;
    }
    // Before any backup: the copies must not be in another order than the originals, not even for a moment.
    let present = there.list_confirmations();
    for note in originals.list_confirmations().into_iter().filter(|note| !present.contains(note)) {
        to.write_note(cluster, note, None, options.clock.now()).await?;
    }
    for member in originals.rolled_back.iter().filter(|id| !there.rolled_back.contains(id)) {
        to.note_rollback(cluster, member).await?;
    }
    let unreadable = std::mem::take(&mut originals.unreadable).into_iter();
    let mut unreadable: BTreeMap<_, _> = unreadable.map(|one| (one.id, one.error)).collect();
    let copier = Copier { from, to, cluster, originals: &originals, options };
    let started = |id: &BackupId| originals.get(*id).map(|backup| backup.manifest.started);
    let mut ids = ids.to_vec();
    ids.sort_by_key(|id| (started(id), *id));
    ids.dedup();

    let mut report = CopyReport::default();
    if originals.requires_tags {
        let missing = there.list_all().filter(|it| it.authenticity == Authenticity::Missing);
        report.unauthenticated = missing.map(|it| there.describe_unauthenticated(it)).collect();
    }
    for (done, id) in ids.iter().copied().enumerate() {
        let copied = match unreadable.remove(&id) {
            None => copier.copy(id, &there).await,
            Some(error) => Err(error.into()),
        };
        let outcome = match copied {
            Ok(outcome) => outcome,
            Err(error) => copier.failed(id, error).await,
        };
        let cut = matches!(&outcome, CopyOutcome::Failed(error) if error.is_unreachable());
        let is_there = matches!(outcome, CopyOutcome::Copied { .. } | CopyOutcome::Present);
        report.outcomes.push((id, outcome));
        if there.get(id).is_some_and(|found| options.storage.has_other_keys(&found.manifest)) {
            report.with_other_keys.push(id);
        }
        if cut {
            report.untried = ids.into_iter().skip(done + 1).collect();
            return Ok(report);
        }
        if is_there && options.pins {
            copier.copy_pins(id, &mut report).await;
        }
    }
    to.refresh_index(cluster, options.clock.now()).await;
    // If the source was reverted, only the destination shows the loss, and no manifest records it.
    if there.lineage.newest.is_some_and(|last| is_unknown_to(&originals, last.backup)) {
        let finding = Box::pin(to.find_and_hold_loss(cluster, options.clock.now()));
        report.loss_in_destination = finding.await.ok().flatten();
    }
    Ok(report)
}

/// Whether the source has a later backup whose writer had not seen this one.
fn is_unknown_to(source: &Listing, id: BackupId) -> bool {
    let mut later = source.between(Some(id.started()), None).map(|backup| &backup.manifest);
    source.get(id).is_none()
        && later.any(|backup| backup.previous.map(BackupId::started) < Some(id.started()))
}

struct Copier<'a> {
    from: &'a Repository,
    to: &'a Repository,
    cluster: &'a ClusterName,
    originals: &'a Listing,
    options: &'a CopyOptions,
}

/// One object to copy.
struct ObjectCopy<'a> {
    from: String,
    to: String,
    expected: &'a ExpectedObject,
}

impl Copier<'_> {
    async fn copy(&self, id: BackupId, there: &Listing) -> Result<CopyOutcome, CopyError> {
        let original = self.originals.get(id);
        let original = original
            .ok_or_else(|| CopyError::NoSuchBackup { cluster: self.cluster.clone(), id })?;
        if there.unauthenticated.iter().any(|backup| backup.id() == id)
            && original.authenticity.is_authenticated() == Some(true)
        {
            return Err(CopyError::Unauthenticated { id });
        }
        if let Some(found) = there.list_all().find(|backup| backup.id() == id) {
            return is_good(found).map(|()| CopyOutcome::Present);
        }
        // What was never verified is no worse for being copied.
        if let Some(unfit) =
            original.unfit_reason().filter(|unfit| *unfit != UnfitReason::Unverified)
        {
            return Err(CopyError::Original { id, unfit });
        }
        if let Some(cluster_id) = &original.manifest.etcd.cluster_id {
            let now = self.options.clock.now();
            // That the id changed at some time is known where the backups came from.
            self.to.register(self.cluster, cluster_id, now).await?;
        }
        let CopyOptions { holder, terms, clock, .. } = self.options;
        let lease =
            WriterLease::acquire(self.to.store(), self.cluster, holder, *terms, clock.clone())
                .await?
                .with_repository_id(self.to.id());
        let copied = self.copy_under(&lease, original).await;
        // Should it fail, the next writer waits until the lease ends, no more. A run that failed is closed here.
        let _ = lease.release().await;
        copied
    }

    /// What an error means. Pruning deletes the manifest first: without any, there is no original any more.
    async fn failed(&self, id: BackupId, error: CopyError) -> CopyOutcome {
        if error.is_unreachable() || self.originals.get(id).is_none() {
            return CopyOutcome::Failed(error);
        }
        let is_manifest = |path: &str| manifest_generation(object_name_of(path)).is_some();
        match self.from.store().list(&backup_folder(self.cluster, id)).await {
            Ok(left) if !left.iter().any(|entry| is_manifest(&entry.path)) => CopyOutcome::Pruned,
            _ => CopyOutcome::Failed(error),
        }
    }

    async fn copy_under(
        &self,
        lease: &WriterLease,
        original: &ListedBackup,
    ) -> Result<CopyOutcome, CopyError> {
        let id = original.id();
        if !self.clear_remains(id).await? {
            return Ok(CopyOutcome::Present);
        }
        let begun = lease.begin(BackupRun { id, scheduled_for: None }).await?;
        if begun != id {
            return Err(LeaseError::Taken { cluster: self.cluster.clone(), id }.into());
        }
        let mut manifest = lease.keep(self.store_objects(original)).await??;
        manifest.fence = lease.fence();
        match &self.options.storage {
            CopyStorage::AsIs if !manifest.tags.is_empty() => {
                let json = self.keep_unknown_fields(&original.manifest, &manifest).await?;
                lease.commit_json(&manifest, json).await?;
            }
            CopyStorage::AsIs => lease.commit(&manifest).await?,
            CopyStorage::Anew { encoding, .. } => {
                manifest.tags.clear();
                if original.authenticity.is_authenticated() == Some(true) {
                    manifest.tag(&self.from.keys_for_rewrite(self.cluster, encoding));
                }
                lease.commit(&manifest).await?;
            }
        }
        Ok(CopyOutcome::Copied { bytes: manifest.stored_bytes() })
    }

    /// Returns the stored form of `copy`. Tags cover the fields of later releases too, so it is the
    /// original's stored form, with only the fields changed that no tag covers.
    async fn keep_unknown_fields(
        &self,
        original: &Manifest,
        copy: &Manifest,
    ) -> Result<Vec<u8>, CopyError> {
        let json = self.from.store().read(&original.path(), MANIFEST_BYTES_MAX).await?;
        let changed = copy.to_value();
        let mut stored: Value = serde_json::from_slice(&json).unwrap_or_default();
        if serde_json::from_value(stored.clone()).ok().as_ref() != Some(original) {
            // It was replaced since the listing, so it does not describe the copied objects.
            stored = changed.clone();
        }
        for (parent, name) in UNTAGGED_FIELDS {
            if let Some(Value::Object(fields)) = stored.pointer_mut(parent) {
                match changed.pointer(&format!("{parent}/{name}")) {
                    Some(value) => fields.insert(name.to_owned(), value.clone()),
                    None => fields.remove(name),
                };
            }
        }
        Ok(serde_json::to_vec_pretty(&stored).expect("a JSON value is plain data"))
    }

    /// Removes what a broken copy left; says whether there is no backup.
    async fn clear_remains(&self, id: BackupId) -> Result<bool, CopyError> {
        let store = self.to.store();
        let mut left = store.list(&backup_folder(self.cluster, id)).await?;
        let is_manifest = |path: &str| manifest_generation(object_name_of(path)).is_some();
        for entry in left.iter().filter(|entry| is_manifest(&entry.path)) {
            let json = store.read(&entry.path, MANIFEST_BYTES_MAX).await?;
            match ManifestContent::parse(&entry.path, &json) {
                Ok(ManifestContent::Abandoned(_)) => {}
                // Since it was listed.
                Ok(ManifestContent::Backup(_)) => return Ok(false),
                Err(_) => return Err(CopyError::Unreadable { id }),
            }
        }
        left.sort_by_key(|entry| is_manifest(&entry.path));
        for entry in left {
            store.delete(&entry.path).await?;
        }
        Ok(true)
    }

    /// Stores all objects, and says what the manifest will say.
    async fn store_objects(&self, original: &ListedBackup) -> Result<Manifest, CopyError> {
        let manifest = &original.manifest;
        let folder = backup_folder(self.cluster, manifest.id);
        let (compression, encryption) = match &self.options.storage {
            CopyStorage::AsIs => (manifest.compression.clone(), manifest.encryption.clone()),
            CopyStorage::Anew { encoding, .. } => {
                (Compression::of(encoding), Encryption::of(encoding))
            }
        };
        let store = async |kind, object: &ManifestObject, expected: &ExpectedObject| {
            let name = object_name(kind, FIRST_GENERATION, encryption.is_some());
            let from = format!("{folder}{}", object.name);
            let to = format!("{folder}{name}");
            let part = ObjectCopy { from, to, expected };
            self.store_object(part).await.map(|stored| ManifestObject { name, stored })
        };
        let object = store(ObjectKind::Db, &manifest.object, &manifest.expected_db()).await?;
        let include = match (&manifest.include, manifest.expected_include()) {
            (Some(include), Some(expected)) => {
                let object = store(ObjectKind::Include, &include.object, &expected).await?;
                Some(IncludedFiles { object, ..include.clone() })
            }
            _ => None,
        };
        Ok(Manifest {
            generation: FIRST_GENERATION,
            scheduled_for: None,
            cluster: self.cluster.clone(),
            object,
            include,
            compression,
            encryption,
            ..manifest.clone()
        })
    }

    async fn store_object(&self, part: ObjectCopy<'_>) -> Result<ContentDigest, CopyError> {
        let stored = match &self.options.storage {
            CopyStorage::AsIs => self.copy_bytes(&part).await?,
            CopyStorage::Anew { encoding, identities } => {
                self.store_anew(&part, encoding, identities).await?
            }
        };
        if self.options.read_back {
            codec::prove_stored(self.to.store(), &part.to, &stored).await?;
        }
        Ok(stored)
    }

    async fn copy_bytes(&self, part: &ObjectCopy<'_>) -> Result<ContentDigest, CopyError> {
        let mut writer = self.to.store().writer(&part.to).await?;
        match self.send_bytes(part, &mut *writer).await {
            Ok(()) => {
                writer.finish().await?;
                Ok(part.expected.stored.clone())
            }
            Err(error) => {
                // The first error is the one to tell, and what stays behind is listed nowhere.
                let _ = writer.abort().await;
                Err(error)
            }
        }
    }

    /// Sends what is stored, and proves that it is what the manifest says, before the object is completed.
    async fn send_bytes(
        &self,
        part: &ObjectCopy<'_>,
        writer: &mut dyn ObjectWriter,
    ) -> Result<(), CopyError> {
        let expected = &part.expected.stored;
        let mut pieces = self.from.store().reader(&part.from).await?;
        let (mut hash, mut bytes) = (Sha256::new(), 0_u64);
        while let Some(piece) = pieces.next().await {
            let piece = piece?;
            hash.update(&piece);
            bytes += piece.len() as u64;
            if let Some(bandwidth) = &self.options.bandwidth {
                bandwidth.take(piece.len()).await;
            }
            writer.write(piece).await?;
        }
        let found: String = hash.finalize().iter().map(|byte| format!("{byte:02x}")).collect();
        if (&found, bytes) != (&expected.sha256, expected.bytes) {
            let (path, expected) = (part.from.clone(), expected.clone());
            return Err(CopyError::Differs { path, expected, found, bytes });
        }
        Ok(())
    }

    /// Decodes the original into a pipe, at whose other end it is encoded anew.
    async fn store_anew(
        &self,
        part: &ObjectCopy<'_>,
        encoding: &Encoding,
        identities: &Identities,
    ) -> Result<ContentDigest, CopyError> {
        let (reader, writer) = io::pipe().map_err(CopyError::Pipe)?;
        let download = async {
            let (from, expected) = (&part.from, part.expected);
            let decoded =
                codec::download(self.from.store(), from, expected, identities, writer, |_| {})
                    .await;
            // Closes the pipe, so that the other end sees the end.
            decoded.map(|decoded| decoded.ends)
        };
        let bandwidth = self.options.bandwidth.clone().or_else(|| encoding.bandwidth.clone());
        let encoding = Encoding { bandwidth, ..encoding.clone() };
        let upload = codec::upload(self.to.store(), &part.to, reader, &encoding, |_| {});
        match futures::join!(download, upload) {
            (Ok(_), Ok(uploaded)) => Ok(uploaded.finish().await?.stored),
            (Ok(_), Err(error)) => Err(error.into()),
            (Err(error), Ok(uploaded)) => {
                let _ = uploaded.abort().await;
                Err(error.into())
            }
            // The reason is at the end that was not hung up on.
            (Err(CodecError::Write { .. }), Err(error)) | (Err(error), Err(_)) => Err(error.into()),
        }
    }

    async fn copy_pins(&self, id: BackupId, report: &mut CopyReport) {
        for (name, pin) in self.originals.pins.pins.iter().filter(|(_, pin)| pin.id == id) {
            let pin = Pin::new(id, pin.note.clone(), pin.by.clone(), pin.at);
            if let Err(error) = self.to.pin(self.cluster, name, &pin).await {
                report.pins_failed.push((name.to_string(), error));
            }
        }
    }
}

/// Whether what is there already will do.
fn is_good(found: &ListedBackup) -> Result<(), CopyError> {
    match found.unfit_reason() {
        None | Some(UnfitReason::Unverified) => Ok(()),
        Some(unfit) => Err(CopyError::There { id: found.id(), unfit }),
    }
}

impl fmt::Debug for CopyOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CopyOptions")
            .field("storage", &self.storage)
            .field("read_back", &self.read_back)
            .field("pins", &self.pins)
            .finish_non_exhaustive()
    }
}
