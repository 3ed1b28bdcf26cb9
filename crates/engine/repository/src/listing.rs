//! All backups of a cluster, from what the store lists and what manifests say; no other object is opened.
//!
//! * One list tells of every object and its size, so whether objects are missing or cut short is known at once
//!   ([`State`]); whether their bytes are right, only reading them tells.
//! * Manifests are read many at a time. One that cannot be read hides no other: it is told of apart.
//! * The highest generation with a manifest counts. One that was [abandoned](crate::manifest::AbandonedRun) does not.
//! * Newest first means by how new the data are, not by when a backup was made; [`order`] says how that is known.

use crate::{
    BackupId, ClusterName, Manifest,
    authentication::Authenticity,
    checks::{CheckRecord, DAMAGED, last_verified},
    keep::{PinName, Pins},
    layout::backups_folder,
    lineage::{Lineage, Loss},
    manifest::{FORMAT, MANIFEST_BYTES_MAX, ManifestContent, ManifestObject, manifest_generation},
    repository::{Repository, RepositoryError},
    retention::{RetentionCandidate, Soundness},
};
use codec::ClusterKeys;
use futures::{
    future::BoxFuture,
    stream::{self, StreamExt},
};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};
use stores::{REQUESTS_PARALLEL, StoreError, StoredObject};
use units::Revision;
use window::SearchWindow;

mod files;
mod find;
mod index;
pub mod order;
mod set_aside;
mod window;

pub use files::{FoundFiles, find_host_address, find_own_address, is_local};
pub(crate) use find::latest_start;
pub use find::{FindError, FoundBackup, Target, UnfitReason};
pub use order::{FallenRevision, ReportedLoss, Timeline};
pub use window::NAME_DELAY_MAX;

/// All that lies in the repository for one cluster.
#[derive(Debug)]
pub struct Listing {
    /// The cluster whose backups are listed.
    pub cluster: ClusterName,
    /// Its backups, newest first. If it requires tags, these are only the authenticated ones.
    pub backups: Vec<ListedBackup>,
    /// The backups that are set aside, by the start time that they claim, the latest first.
    pub unauthenticated: Vec<ListedBackup>,
    /// Whether only authenticated data counts.
    pub requires_tags: bool,
    /// The paths of the adoption records.
    pub(crate) adoptions: Vec<String>,
    /// The confirmations that no such record lists. They do not count if tags are required.
    pub(crate) unadopted_confirmations: Vec<crate::anew::Confirmation>,
    /// The public keys of the keys that it was authenticated with.
    pub(crate) own_recipients: Vec<String>,
    /// Folders that are no backups, in the order of their names.
    pub orphans: Vec<OrphanFolder>,
    /// Folders of which it cannot be said what they are, in the order of their names.
    pub unreadable: Vec<UnreadableBackup>,
    /// All pins of the cluster.
    pub pins: Pins,
    /// The pins whose backup no longer exists. Pruning never leaves one.
    pub vanished: Vec<(PinName, BackupId)>,
    /// The backups that Lifeboat has deleted or tried to, while another object still names them.
    pub pruned: Vec<BackupId>,
    /// The backups with which the cluster began anew, as somebody has said; they may be gone.
    pub began_anew: Vec<BackupId>,
    /// The first backup after each loss that was confirmed without the changes before it.
    pub confirmed_alone: Vec<BackupId>,
    /// The hexadecimal IDs of members whose restore was rolled back.
    pub(crate) rolled_back: Vec<String>,
    /// Whether the backups continue each other.
    pub lineage: Lineage,
    /// The records of verifications, oldest first.
    pub checks: Vec<CheckRecord>,
    /// The highest revision of any backup, usable or not. A backup whose manifest was not read
    /// counts with the revision in its name.
    pub highest_revision: Revision,
}

/// A backup in the repository, with all that is known of it.
#[derive(Clone, Debug)]
pub struct ListedBackup {
    /// What its manifest says.
    pub manifest: Manifest,
    /// Which generation that is.
    pub generation: u32,
    /// Whether all its objects are there.
    pub state: State,
    /// Whether a holder of the cluster's key has written it.
    pub authenticity: Authenticity,
    /// Whether a check has found it damaged.
    pub is_damaged: bool,
    /// Names of the pins on it.
    pub pins: Vec<String>,
    /// When a check last read it back whole, if that is still known.
    pub last_check: Option<Timestamp>,
    /// How new its data are: when it was begun, or earlier if a backup before it had data that are as new or newer; see
    /// [`order`].
    pub dated: Timestamp,
    /// Which backups it can be compared with by revision.
    pub timeline: Timeline,
    /// Everything in its folder.
    pub objects: Vec<StoredObject>,
}

/// What sizes alone tell of a backup.
#[derive(Clone, Debug, PartialEq, Eq, strum::Display)]
pub enum State {
    /// All objects are there and as large as they should be.
    #[strum(to_string = "whole")]
    Whole,
    /// An object is not there.
    #[strum(to_string = "{object} is missing")]
    Missing {
        /// The name of the object.
        object: String,
    },
    /// An object has another size.
    #[strum(to_string = "{object} has {listed} bytes instead of {expected}")]
    WrongSize {
        /// The name of the object.
        object: String,
        /// The bytes that it has.
        listed: u64,
        /// The bytes that it should have.
        expected: u64,
    },
}

/// A folder that is no backup: still being written, broken off, or closed for good.
#[derive(Clone, Debug)]
pub struct OrphanFolder {
    /// The backup that it would have been.
    pub id: BackupId,
    /// Whether its door is closed: it can never become one.
    pub is_abandoned: bool,
    /// All objects in its folder.
    pub objects: Vec<StoredObject>,
}

/// A folder whose manifest cannot be read or understood.
#[derive(Debug)]
pub struct UnreadableBackup {
    /// The backup that the folder is named after.
    pub id: BackupId,
    /// Why its manifest cannot be read.
    pub error: RepositoryError,
    /// All objects in its folder.
    pub objects: Vec<StoredObject>,
}

impl ListedBackup {
    /// The name of the backup.
    pub fn id(&self) -> BackupId {
        self.manifest.id
    }

    /// What it has in the store.
    pub fn stored_bytes(&self) -> u64 {
        total_bytes(&self.objects)
    }

    /// Whether it can be relied on, as far as is known.
    pub fn soundness(&self) -> Soundness {
        if self.is_damaged || self.state != State::Whole {
            Soundness::Damaged
        } else if self.manifest.verification.is_verified() {
            Soundness::Verified
        } else {
            Soundness::Unverified
        }
    }

    /// Whether it is intact, and nothing shows that its values may be wrong. An intact backup of a
    /// cluster whose members differed is not verified, although it can be restored.
    pub fn is_verified(&self) -> bool {
        let etcd = &self.manifest.etcd;
        self.soundness() == Soundness::Verified
            && !etcd.members_differed()
            && !etcd.may_be_corrupt()
    }

    /// What retention needs to know of it.
    pub fn candidate(&self) -> RetentionCandidate {
        RetentionCandidate {
            newness: self.newness(),
            bytes: self.stored_bytes(),
            soundness: match self.soundness() {
                // Its values may be wrong, so it must not displace a good backup.
                Soundness::Verified if self.manifest.etcd.may_be_corrupt() => Soundness::Unverified,
                soundness => soundness,
            },
            pins: self.pins.clone(),
            is_history_base: self.manifest.is_history_base(),
        }
    }
}

impl OrphanFolder {
    /// What it has in the store.
    pub fn stored_bytes(&self) -> u64 {
        total_bytes(&self.objects)
    }

    /// Whether it has a snapshot, whose upload is completed only once it is verified.
    pub fn has_snapshot(&self) -> bool {
        self.objects.iter().any(|object| object_name_of(&object.path).starts_with("db."))
    }

    /// Whether nothing is left but what closes its door.
    pub fn is_only_closed(&self) -> bool {
        self.is_abandoned
            && self
                .objects
                .iter()
                .all(|entry| manifest_generation(object_name_of(&entry.path)).is_some())
    }
}

impl Listing {
    pub(crate) fn empty(cluster: ClusterName) -> Self {
        Self {
            cluster,
            backups: Vec::new(),
            unauthenticated: Vec::new(),
            requires_tags: false,
            adoptions: Vec::new(),
            unadopted_confirmations: Vec::new(),
            own_recipients: Vec::new(),
            orphans: Vec::new(),
            unreadable: Vec::new(),
            pins: Pins::default(),
            vanished: Vec::new(),
            pruned: Vec::new(),
            began_anew: Vec::new(),
            confirmed_alone: Vec::new(),
            rolled_back: Vec::new(),
            lineage: Lineage::default(),
            checks: Vec::new(),
            highest_revision: Revision::UNSET,
        }
    }

    fn add_folder(&mut self, folder: FolderContent) {
        match folder {
            FolderContent::Backup(backup) => self.backups.push(*backup),
            FolderContent::Orphan(orphan) => self.orphans.push(orphan),
            FolderContent::Unreadable(folder) => self.unreadable.push(folder),
            FolderContent::Gone => {}
        }
    }

    /// The unreadable manifest that decides how a job fails: a damaged one, if there is any.
    pub fn worst_unreadable(&self) -> Option<&UnreadableBackup> {
        self.unreadable.iter().find(|it| it.error.is_damage()).or(self.unreadable.first())
    }

    /// A sentence for each manifest and each pin that cannot be read.
    pub fn describe_unreadable(&self) -> Vec<String> {
        let backups = self
            .unreadable
            .iter()
            .map(|folder| format!("{} of {}: {}", folder.id, self.cluster, folder.error));
        backups
            .chain(
                self.pins
                    .unreadable
                    .iter()
                    .map(|error| format!("a pin of {}: {error}", self.cluster)),
            )
            .collect()
    }

    /// The backup of that name.
    pub fn get(&self, id: BackupId) -> Option<&ListedBackup> {
        self.backups.iter().find(|backup| backup.id() == id)
    }

    /// Backups that began in that span of time: not before the first, before the second.
    pub fn between(
        &self,
        from: Option<Timestamp>,
        to: Option<Timestamp>,
    ) -> impl Iterator<Item = &ListedBackup> {
        self.backups.iter().filter(move |backup| {
            let started = backup.manifest.started;
            from.is_none_or(|from| started >= from) && to.is_none_or(|to| started < to)
        })
    }

    /// What the backups have in the store.
    pub fn stored_bytes(&self) -> u64 {
        self.backups.iter().map(ListedBackup::stored_bytes).fold(0, u64::saturating_add)
    }
}

/// A manifest that need not be read again, as long as the store lists it with this ETag.
#[derive(Serialize, Deserialize)]
struct KnownManifest {
    etag: Option<String>,
    manifest: Manifest,
}

impl KnownManifest {
    fn of(backup: &ListedBackup) -> Self {
        let listed = backup.objects.iter().find(|object| {
            manifest_generation(object_name_of(&object.path)) == Some(backup.generation)
        });
        Self {
            etag: listed.and_then(|object| object.etag.clone()),
            manifest: backup.manifest.clone(),
        }
    }
}

impl Repository {
    /// Lists the backups of a cluster, and reads the manifest of each.
    pub fn backups<'a>(
        &'a self,
        cluster: &'a ClusterName,
    ) -> BoxFuture<'a, Result<Listing, RepositoryError>> {
        Box::pin(async move { self.list_backups(cluster, Vec::new(), &[], None).await })
    }

    /// Lists the backups of a cluster in order to show or count them. Only manifests that the index lacks are read.
    pub fn backups_by_index<'a>(
        &'a self,
        cluster: &'a ClusterName,
    ) -> BoxFuture<'a, Result<Listing, RepositoryError>> {
        Box::pin(async move {
            let indexed = self.read_index(cluster).await;
            let page_ends = index::guess_page_ends(cluster, &indexed);
            self.list_backups(cluster, indexed, &page_ends, None).await
        })
    }

    /// Lists again, and reads only manifests that are new since `before`.
    pub fn backups_again(
        &self,
        before: Listing,
    ) -> BoxFuture<'_, Result<Listing, RepositoryError>> {
        Box::pin(async move {
            let known =
                before.backups.into_iter().map(|backup| KnownManifest::of(&backup)).collect();
            self.list_backups(&before.cluster, known, &[], None).await
        })
    }

    /// Lists as many backups as [`Listing::find`] needs for this target. Names tell which those are, so in most repositories a
    /// few manifests are read, however many there are. The listing is of no use for any other question.
    pub fn backups_near<'a>(
        &'a self,
        cluster: &'a ClusterName,
        target: &'a Target,
        now: Timestamp,
    ) -> BoxFuture<'a, Result<Listing, RepositoryError>> {
        Box::pin(async move {
            // The window selects by backup name, so it would miss the backup of a pin.
            if let Target::Name(name) = target
                && name.parse::<BackupId>().is_err()
                && self
                    .read_pins(cluster)
                    .await?
                    .pins
                    .iter()
                    .any(|(pin, _)| pin.to_string() == *name)
            {
                return self.backups(cluster).await;
            }
            let window = SearchWindow::new(target, now);
            let near = self.list_backups(cluster, Vec::new(), &[], Some(window)).await?;
            // If a clock was wrong, the backups after a loss need not have the latest names.
            let is_unread = |loss: &Loss| near.get(loss.after.backup).is_none();
            match near.pins.list_losses().iter().any(is_unread) || near.lineage.ends_rolled_back() {
                true => self.backups_again(near).await,
                false => Ok(near),
            }
        })
    }

    /// Reads the manifests of the backups whose names match. Unreadable ones are omitted, and so
    /// are untagged ones next to tagged ones.
    pub(crate) async fn read_matching_manifests(
        &self,
        cluster: &ClusterName,
        matches: impl Fn(BackupId) -> bool,
    ) -> Result<Vec<Manifest>, RepositoryError> {
        let prefix = backups_folder(cluster);
        let mut folders = into_folders(&prefix, self.store().list(&prefix).await?);
        folders.retain(|id, _| matches(*id));
        let keys = self.cluster_keys(cluster);
        let reads: Vec<_> = folders
            .into_iter()
            .map(|(id, objects)| self.read_folder(id, objects, None, &keys))
            .collect();
        let mut reads = stream::iter(reads).buffer_unordered(REQUESTS_PARALLEL);
        let mut backups = Vec::new();
        while let Some(folder) = reads.next().await {
            if let FolderContent::Backup(backup) = folder? {
                backups.push(backup);
            }
        }
        let is_tagged = |backup: &ListedBackup| backup.authenticity == Authenticity::Tagged;
        if backups.iter().any(|backup| is_tagged(backup)) {
            backups.retain(|backup| is_tagged(backup));
        }
        Ok(backups.into_iter().map(|backup| backup.manifest).collect())
    }

    async fn list_backups(
        &self,
        cluster: &ClusterName,
        known: Vec<KnownManifest>,
        page_ends: &[String],
        window: Option<SearchWindow<'_>>,
    ) -> Result<Listing, RepositoryError> {
        let prefix = backups_folder(cluster);
        let (entries, checks, notes) = futures::try_join!(
            async {
                self.store().list_by_pages(&prefix, page_ends).await.map_err(RepositoryError::from)
            },
            self.read_checks(cluster),
            self.list_notes(cluster),
        )?;
        let last_verified = last_verified(&checks);

        let mut unread = into_folders(&prefix, entries);
        let mut listing = Listing {
            pruned: notes.pruned,
            adoptions: notes.adoptions,
            began_anew: notes.annotations.confirmed,
            confirmed_alone: notes.annotations.confirmed_alone,
            rolled_back: notes.annotations.rolled_back,
            checks,
            ..Listing::empty(cluster.clone())
        };
        let keys = self.cluster_keys(cluster);
        let mut known: HashMap<_, _> = known
            .into_iter()
            .filter(|known| known.manifest.format == FORMAT && known.manifest.cluster == *cluster)
            .map(|known| (known.manifest.id, known))
            .collect();
        let cached = known.keys().copied().collect();
        for round in 0.. {
            let ids: Vec<_> = unread.keys().copied().collect();
            // Untagged backups must not hide the tagged ones from the window.
            let has_untagged =
                listing.backups.iter().any(|backup| backup.authenticity == Authenticity::Missing);
            let ids = match &window {
                Some(window) if !has_untagged => window.choose_next(ids, &listing.backups, round),
                _ => ids,
            };
            if ids.is_empty() {
                break;
            }
            let chosen: Vec<_> = ids.iter().filter_map(|id| unread.remove_entry(id)).collect();
            let read = chosen
                .into_iter()
                .map(|(id, objects)| self.read_folder(id, objects, known.remove(&id), &keys));
            let mut folders = stream::iter(read).buffer_unordered(REQUESTS_PARALLEL);
            while let Some(folder) = folders.next().await {
                listing.add_folder(folder?);
            }
        }
        // Read last: a pin on a backup of this listing that was set meanwhile is seen.
        listing.pins = self.read_pins(cluster).await?;
        self.authenticate(&mut listing, &cached).await?;
        for backup in listing.backups.iter_mut().chain(&mut listing.unauthenticated) {
            backup.pins = listing.pins.on(backup.id());
            backup.last_check = last_verified.get(&backup.id()).copied();
        }
        listing.arrange();
        listing.orphans.sort_by_key(|orphan| orphan.id);
        listing.unreadable.sort_by_key(|folder| folder.id);
        let is_manifest =
            |it: &StoredObject| manifest_generation(object_name_of(&it.path)).is_some();
        unread.retain(|_, objects| objects.iter().any(is_manifest));
        let exists = |id: &BackupId| {
            unread.contains_key(id)
                || listing.list_all().any(|backup| backup.id() == *id)
                || listing.unreadable.iter().any(|folder| folder.id == *id)
        };
        let pinned = listing.pins.pins.iter().map(|(name, pin)| (name.clone(), pin.id));
        let vanished = pinned.filter(|(_, id)| !exists(id)).collect();
        let highest_revision =
            (unread.into_keys().chain(listing.unreadable.iter().map(|it| it.id)))
                .filter_map(|id| Revision::UNSET.checked_add(id.at_least()))
                .chain(listing.backups.iter().map(|backup| backup.manifest.etcd.revision))
                .fold(Revision::UNSET, Ord::max);
        Ok(Listing { vanished, highest_revision, ..listing })
    }

    /// Says what a folder is, by its manifest of the highest generation that is one. A generation
    /// without a valid tag does not hide an earlier one that has it.
    async fn read_folder(
        &self,
        id: BackupId,
        objects: Vec<StoredObject>,
        mut known: Option<KnownManifest>,
        keys: &ClusterKeys,
    ) -> Result<FolderContent, RepositoryError> {
        let mut manifests: Vec<_> = objects
            .iter()
            .filter_map(|entry| Some((manifest_generation(object_name_of(&entry.path))?, entry)))
            .collect();
        manifests.sort_by_key(|(generation, _)| *generation);
        let (mut is_abandoned, mut is_gone) = (false, false);
        let mut untagged = None;
        for (generation, listed) in manifests.into_iter().rev() {
            let unchanged = known.take_if(|known| {
                known.manifest.generation == generation && known.etag == listed.etag
            });
            let manifest = match unchanged {
                Some(KnownManifest { manifest, .. }) => {
                    let authenticity = Authenticity::of_manifest(&manifest, keys);
                    Ok(Some((manifest, authenticity)))
                }
                None => self.read_manifest(id, generation, &listed.path, keys).await,
            };
            match manifest {
                Ok(Some((manifest, Authenticity::Missing))) => _ = untagged.get_or_insert(manifest),
                Ok(Some((manifest, authenticity))) => {
                    return Ok(describe_backup(manifest, authenticity, objects));
                }
                Ok(None) => is_abandoned = true,
                // Deleted since it was listed.
                Err(RepositoryError::Store(StoreError::NotFound { .. })) => is_gone = true,
                Err(error) if error.is_unreachable() => return Err(error),
                Err(_) if untagged.is_some() => break,
                Err(error) => {
                    return Ok(FolderContent::Unreadable(UnreadableBackup { id, error, objects }));
                }
            }
        }
        if let Some(manifest) = untagged {
            return Ok(describe_backup(manifest, Authenticity::Missing, objects));
        }
        // What was there a moment ago is no orphan to clear away: the next listing tells what is left.
        let gone = is_gone && !is_abandoned;
        Ok(if gone {
            FolderContent::Gone
        } else {
            FolderContent::Orphan(OrphanFolder { id, is_abandoned, objects })
        })
    }

    /// The manifest, or none if the backup was abandoned.
    async fn read_manifest(
        &self,
        id: BackupId,
        generation: u32,
        path: &str,
        keys: &ClusterKeys,
    ) -> Result<Option<(Manifest, Authenticity)>, RepositoryError> {
        let json = self.store().read(path, MANIFEST_BYTES_MAX).await?;
        let found = match ManifestContent::parse(path, &json)? {
            ManifestContent::Abandoned(_) => return Ok(None),
            ManifestContent::Backup(manifest) => *manifest,
        };
        let in_cluster = path.split('/').next() == Some(found.cluster.as_str());
        if !in_cluster || found.id != id || found.generation != generation {
            let found =
                format!("{} of {}, generation {}", found.id, found.cluster, found.generation);
            return Err(RepositoryError::Misplaced { path: path.to_owned(), found });
        }
        Ok(Some((found, Authenticity::of_json(&json, keys))))
    }
}

enum FolderContent {
    Backup(Box<ListedBackup>),
    Orphan(OrphanFolder),
    Unreadable(UnreadableBackup),
    Gone,
}

/// Entries by the folder they lie in. What lies in no folder of a backup is not ours.
pub(crate) fn into_folders(
    prefix: &str,
    entries: Vec<StoredObject>,
) -> BTreeMap<BackupId, Vec<StoredObject>> {
    let mut folders = BTreeMap::<_, Vec<_>>::new();
    for entry in entries {
        let folder = entry.path.strip_prefix(prefix).and_then(|path| path.split_once('/'));
        if let Some(id) = folder.and_then(|(folder, _)| folder.parse().ok()) {
            folders.entry(id).or_default().push(entry);
        }
    }
    folders
}

fn describe_backup(
    manifest: Manifest,
    authenticity: Authenticity,
    objects: Vec<StoredObject>,
) -> FolderContent {
    let state = compare_sizes(&manifest, &objects);
    let is_damaged = objects.iter().any(|entry| object_name_of(&entry.path) == DAMAGED);
    FolderContent::Backup(Box::new(ListedBackup {
        dated: manifest.started,
        generation: manifest.generation,
        manifest,
        state,
        authenticity,
        is_damaged,
        pins: Vec::new(),
        last_check: None,
        timeline: Timeline::default(),
        objects,
    }))
}

fn compare_sizes(manifest: &Manifest, objects: &[StoredObject]) -> State {
    let include = manifest.include.as_ref().map(|include| &include.object);
    for ManifestObject { name: object, stored } in std::iter::once(&manifest.object).chain(include)
    {
        let object = object.clone();
        match objects.iter().find(|entry| object_name_of(&entry.path) == object) {
            None => return State::Missing { object },
            Some(entry) if entry.bytes != stored.bytes => {
                return State::WrongSize { object, listed: entry.bytes, expected: stored.bytes };
            }
            Some(_) => {}
        }
    }
    State::Whole
}

/// The last part of a path.
pub(crate) fn object_name_of(path: &str) -> &str {
    path.rsplit_once('/').map_or(path, |(_, name)| name)
}

/// Bytes of all of them.
pub(crate) fn total_bytes(objects: &[StoredObject]) -> u64 {
    objects.iter().map(|entry| entry.bytes).fold(0, u64::saturating_add)
}
