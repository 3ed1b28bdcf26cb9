//! One repository's share of a run: objects, then the manifest.

use super::{
    Source, TargetResult, TargetWriter,
    history_end::differs_from_history,
    newest,
    way::{self, TargetRun},
};
use crate::{
    error::TargetError,
    event::Event,
    facts::Facts,
    identity::has_state_of,
    include::{IncludedKeys, scan_for_keys},
    spool::{AttemptFate, TailError},
};
use codec::{CodecError, DigestedRead, ObjectEnds, PendingUpload};
use etcd_live::{Connection, Endpoint, one_line};
use futures::future::{Either, select};
use repository::{
    BackupId, Manifest, RepositoryError,
    authentication::Authenticity,
    history::HistoryPosition,
    layout::object_path,
    lease::{LeaseError, this_host},
    lineage::{Observation, Relation, relate},
    listing::{find_host_address, find_own_address},
    manifest::{
        self, Compression, Encryption, FIRST_GENERATION, FORMAT, HashKvCheck, IncludedFiles,
        ManifestObject, ObjectKind, object_name,
    },
    repository::ClusterRegistration,
};
use std::{
    fs::File,
    io::{self, Read},
    net::IpAddr,
    os::unix::fs::FileExt,
    pin::pin,
    sync::{Mutex, PoisonError, atomic::Ordering},
    time::Duration,
};

/// How often a commit is tried: each time, what the one before has come to is found out first.
const COMMITS_MAX: u32 = 3;

/// How long a backup waits for the addresses of the members.
const DNS_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a backup waits for the last segment of history.
const HISTORY_TIMEOUT: Duration = Duration::from_secs(10);

/// Files to include, as a tar without a name.
#[derive(Debug)]
pub(super) struct PackedFiles {
    pub(super) file: File,
    pub(super) paths: Vec<String>,
    pub(super) unfollowed_links: Vec<String>,
}

/// How far the creation of the manifest has come, for a run that cannot wait for the store any longer.
#[derive(Debug, Default)]
pub(super) struct CommitProgress(Mutex<Option<TargetResult>>);

impl CommitProgress {
    fn record(&self, known: Option<TargetResult>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = known;
    }

    /// The backup, or that it is unconfirmed. `None` if it is certain that there is none.
    pub(super) fn into_result(self) -> Option<TargetResult> {
        self.0.into_inner().unwrap_or_else(PoisonError::into_inner)
    }
}

/// One attempt to store the backup in a repository whose lease is held.
pub(super) struct Delivery<'r, 'j> {
    pub(super) way: &'r TargetRun<'r, 'j>,
    pub(super) writer: &'r TargetWriter<'j>,
}

impl Delivery<'_, '_> {
    /// Delivers, and tells at once of a backup that is there.
    pub(super) async fn run(self) -> Result<Manifest, TargetError> {
        let repository = self.writer.index;
        let delivered = match self.writer.lease.keep(self.deliver()).await {
            Ok(delivered) => delivered,
            Err(lost) => Err(lost.into()),
        };
        if let Ok(manifest) = &delivered {
            let manifest = Box::new(manifest.clone());
            self.way.watcher.tell(Event::Committed { repository, manifest });
        }
        delivered
    }

    async fn deliver(&self) -> Result<Manifest, TargetError> {
        let (db, include) = futures::try_join!(self.store_db(), self.store_include())?;
        let mut manifest = self.build_manifest(db, include);
        if let Some(include) = &mut manifest.include {
            if let Some(IncludedKeys { keyring, tokens, .. }) = self.read_included_keys().await {
                include.has_token = tokens.iter().any(|it| self.facts().samples.fits_token(it));
                include.encryption_keys = Some(keyring.list_key_names());
                include.wrong_keys = self.facts().samples.list_wrong_keys(&keyring);
            }
            if include.per_host {
                include.host_address = self.find_host_address().await;
            }
        }
        manifest.history = self.find_history_position(&manifest).await;
        let follows_tags = self.link_to_previous(&mut manifest).await?;
        super::rotation::record_key_order(self.way, &mut manifest).await;
        self.register(&manifest).await;
        let repository = &self.writer.repository;
        manifest.tag(&repository.cluster_keys(&manifest.cluster));
        self.commit(&manifest).await?;
        if !manifest.tags.is_empty() {
            repository.keys().record_tags(manifest.cluster.as_str(), true);
            if !follows_tags {
                // The backup is stored, and its own tag has the same effect while it exists.
                let _ = Box::pin(repository.mark_tagged(&manifest.cluster)).await;
            }
        }
        Ok(manifest)
    }

    async fn store_db(&self) -> Result<ObjectEnds, TargetError> {
        let mut failures = 0;
        loop {
            let Some(tail) = self.way.reader.tail().await else {
                return Err(TargetError::NoSnapshot);
            };
            let attempt = tail.attempt();
            let uploaded = self.upload(ObjectKind::Db, tail.digested()).await;
            let error = match (uploaded, self.way.reader.fate_so_far(attempt)) {
                (Ok(uploaded), _) => match self.way.reader.wait_for_fate(attempt).await {
                    AttemptFate::Proved => match self.complete(ObjectKind::Db, uploaded).await {
                        Ok(ends) => return Ok(ends),
                        Err(error) => error,
                    },
                    AttemptFate::Restarted => {
                        give_up(uploaded).await;
                        continue;
                    }
                    AttemptFate::GivenUp => {
                        give_up(uploaded).await;
                        return Err(TargetError::NoSnapshot);
                    }
                },
                (Err(_), Some(AttemptFate::Restarted)) => continue,
                (Err(_), Some(AttemptFate::GivenUp)) => return Err(TargetError::NoSnapshot),
                (Err(error), _) => error,
            };
            failures += 1;
            self.wait_or_fail(error, failures).await?;
        }
    }

    /// The tar is complete and nobody's verdict is waited for, so it is stored at once.
    async fn store_include(&self) -> Result<Option<ObjectEnds>, TargetError> {
        let Some(packed) = self.way.packed else { return Ok(None) };
        let mut failures = 0;
        loop {
            let file = packed.file.try_clone().map_err(TargetError::Reopen)?;
            let stored = async {
                let input = codec::digesting(FromStart { file, offset: 0 });
                let uploaded = self.upload(ObjectKind::Include, input);
                self.complete(ObjectKind::Include, uploaded.await?).await
            };
            match stored.await {
                Ok(ends) => return Ok(Some(ends)),
                Err(error) => {
                    failures += 1;
                    self.wait_or_fail(error, failures).await?;
                }
            }
        }
    }

    async fn wait_or_fail(&self, error: TargetError, failures: u32) -> Result<(), TargetError> {
        if self.way.reader.is_given_up() {
            return Err(TargetError::NoSnapshot);
        }
        let options = &self.way.job.options;
        let makes_room = options.make_room.contains_key(&self.writer.target.name);
        let cannot_pass = !error.is_retryable() || makes_room && way::is_full(&error);
        if failures >= options.uploads_max || cannot_pass {
            return Err(error);
        }
        let again_in = options.back_off.saturating_mul(1 << (failures - 1).min(16));
        let repository = self.writer.index;
        self.way.watcher.tell(Event::UploadFailed { repository, why: one_line(&error), again_in });
        match select(pin!(self.way.reader.given_up()), options.clock.sleep(again_in)).await {
            Either::Left(_) => Err(TargetError::NoSnapshot),
            Either::Right(_) => Ok(()),
        }
    }

    async fn upload(
        &self,
        kind: ObjectKind,
        input: Box<dyn DigestedRead>,
    ) -> Result<PendingUpload, TargetError> {
        let target = self.writer.target;
        let (repository, watcher) = (self.writer.index, self.way.watcher.clone());
        let progress = move |bytes| {
            if kind == ObjectKind::Db {
                watcher.tell(Event::Uploaded { repository, bytes });
            }
        };
        let path = self.path(kind);
        let stop = self.way.reader.given_up();
        match codec::upload_digested(&target.store, &path, input, &target.encoding, progress, stop)
            .await
        {
            Err(CodecError::Read { source, .. })
                if source.get_ref().and_then(|it| it.downcast_ref())
                    == Some(&TailError::Changed) =>
            {
                Err(TargetError::SpoolChanged)
            }
            uploaded => Ok(uploaded?),
        }
    }

    /// Completes an object, if what was read for it is what was proved.
    async fn complete(
        &self,
        kind: ObjectKind,
        uploaded: PendingUpload,
    ) -> Result<ObjectEnds, TargetError> {
        if kind == ObjectKind::Db {
            let proved = &self.facts().content;
            if uploaded.content != *proved {
                let (proved, found) = (proved.clone(), uploaded.content.clone());
                give_up(uploaded).await;
                return Err(TargetError::NotAsProved { proved, found });
            }
        }
        let finished = uploaded.finish().await;
        if matches!(&finished, Err(error) if error.is_retryable()) {
            // Maybe only the answer was lost, and the object is there. No manifest is, so it is nobody's.
            let _ = self.writer.target.store.delete(&self.path(kind)).await;
        }
        Ok(finished?)
    }

    fn facts(&self) -> &Facts {
        self.way.facts.get().expect("facts are told before the spool is proved")
    }

    fn path(&self, kind: ObjectKind) -> String {
        let TargetWriter { target, id, .. } = self.writer;
        let name = object_name(kind, FIRST_GENERATION, target.encoding.is_encrypted());
        object_path(&self.way.job.cluster, *id, &name)
    }

    fn build_manifest(&self, db: ObjectEnds, include: Option<ObjectEnds>) -> Manifest {
        let Facts { source, etcd, verification, .. } = self.facts().clone();
        let TargetWriter { target, lease, id, .. } = self.writer;
        let is_encrypted = target.encoding.is_encrypted();
        let object = |kind, stored| ManifestObject {
            name: object_name(kind, FIRST_GENERATION, is_encrypted),
            stored,
        };
        let include = include.zip(self.way.packed).map(|(ends, packed)| IncludedFiles {
            object: object(ObjectKind::Include, ends.stored),
            tar: ends.content,
            paths: packed.paths.clone(),
            per_host: self.way.job.options.is_include_configured,
            host_address: None,
            unfollowed_links: packed.unfollowed_links.clone(),
            encryption_keys: None,
            wrong_keys: Vec::new(),
            has_token: false,
        });
        Manifest {
            format: FORMAT,
            generation: FIRST_GENERATION,
            id: *id,
            cluster: self.way.job.cluster.clone(),
            fence: lease.fence(),
            source,
            started: self.way.start.time(),
            finished: self.way.job.options.clock.now(),
            scheduled_for: self.way.job.options.scheduled_for,
            history_base: self.way.job.options.history_base,
            tool: self.way.job.options.tool.clone(),
            owner: self.way.job.options.owner.clone(),
            host: Some(this_host()),
            previous: None,
            conflicts_with: None,
            other_cluster: None,
            lineage: None,
            history: None,
            host_address: find_own_address(),
            superseded: None,
            etcd,
            db: db.content,
            object: object(ObjectKind::Db, db.stored),
            include,
            compression: Compression::of(&target.encoding),
            encryption: Encryption::of(&target.encoding),
            key_order: Vec::new(),
            verification,
            tags: Vec::new(),
        }
    }

    async fn read_included_keys(&self) -> Option<IncludedKeys> {
        let file = self.way.packed?.file.try_clone().ok()?;
        let scan = move || scan_for_keys(io::BufReader::new(FromStart { file, offset: 0 }));
        tokio::task::spawn_blocking(scan).await.ok()
    }

    async fn find_host_address(&self) -> Option<IpAddr> {
        let members = self.facts().etcd.members.clone();
        let finding = tokio::task::spawn_blocking(move || find_host_address(&members));
        tokio::time::timeout(DNS_TIMEOUT, finding).await.ok()?.ok()?
    }

    async fn find_history_position(&self, manifest: &Manifest) -> Option<HistoryPosition> {
        let catalog = self.writer.history.as_ref()?;
        let seen = catalog.find_position(manifest.etcd.cluster_id.as_deref()?)?;
        if seen.revision <= manifest.etcd.revision {
            // A capture compares its cluster with history by itself.
            if !matches!(manifest.source, manifest::Source::Live { .. }) || manifest.history_base {
                return Some(seen);
            }
            let (timeline, snapshot) = (catalog.timeline(seen.timeline)?, self.way.reader.file());
            let comparing =
                differs_from_history(&self.writer.repository, timeline, manifest, snapshot);
            let differs =
                tokio::time::timeout(HISTORY_TIMEOUT, Box::pin(comparing)).await == Ok(Some(true));
            return Some(HistoryPosition { differs, ..seen });
        }
        // The member may only have been slow, so the cluster must still lack that revision.
        let header = self.connect_to_source(manifest).await?.read_agreed_header().await.ok()?;
        (header.revision < seen.revision).then_some(seen)
    }

    /// Connects to the member that has sent the snapshot.
    async fn connect_to_source(&self, manifest: &Manifest) -> Option<Connection> {
        let (Source::Live { connector, .. }, manifest::Source::Live { endpoint, .. }) =
            (&self.way.job.source, &manifest.source)
        else {
            return None;
        };
        let endpoint: Endpoint = endpoint.parse().ok()?;
        connector.connect(&endpoint).await.ok()
    }

    /// Records the previous backup, and how this one relates to it. Returns whether that has tags.
    async fn link_to_previous(&self, manifest: &mut Manifest) -> Result<bool, TargetError> {
        let TargetWriter { repository, lease, .. } = self.writer;
        manifest.previous = lease.last_backup().await;
        let (mut previous, mut same_hash) = (None, None);
        if let Some(id) = manifest.previous {
            previous = self.read_manifest(id).await;
        }
        let previous = Box::pin(self.authenticate_previous(manifest, previous)).await?;
        if let Some(previous) = &previous {
            same_hash = self.compare_data(manifest, previous).await;
        }
        manifest.conflicts_with = manifest.previous.filter(|_| same_hash == Some(false));
        if let Some(previous) = previous.as_ref().filter(|_| manifest.conflicts_with.is_none()) {
            manifest.conflicts_with = Box::pin(self.find_lost_conflict(manifest, previous)).await;
        }
        Box::pin(repository.record_lineage(manifest, previous.as_deref(), same_hash)).await;
        Ok(previous.is_some_and(|previous| !previous.tags.is_empty()))
    }

    /// Returns the backup that this one follows. A tag covers the lineage that a manifest inherits,
    /// so that must be an authenticated one. The first tagged backup adopts the earlier data.
    async fn authenticate_previous(
        &self,
        manifest: &mut Manifest,
        claimed: Option<Box<Manifest>>,
    ) -> Result<Option<Box<Manifest>>, TargetError> {
        let TargetWriter { repository, index, .. } = self.writer;
        let keys = repository.cluster_keys(&manifest.cluster);
        if keys.is_empty() {
            if claimed.as_ref().is_some_and(|previous| !previous.tags.is_empty()) {
                self.way.watcher.tell(Event::NotTagged { repository: *index });
            }
            return Ok(claimed);
        }
        let is_tagged = |previous: &Manifest| {
            Authenticity::of_manifest(previous, &keys) == Authenticity::Tagged
        };
        if claimed.as_deref().is_some_and(is_tagged) {
            return Ok(claimed);
        }
        // Credentials that allow only writing must not prevent a backup.
        let Ok(listing) = repository.backups_by_index(&manifest.cluster).await else {
            return Ok(None);
        };
        match repository.adopt_earlier_data(&listing).await {
            Ok(Some(adoption)) => {
                let backups = adoption.backups.len();
                self.way.watcher.tell(Event::Adopted { repository: *index, backups });
            }
            Ok(None) => {}
            // `status` then reports the earlier data, which the user can still accept.
            Err(RepositoryError::Store(error)) if error.is_denied() => {}
            Err(error) => return Err(error.into()),
        }
        if listing.unauthenticated.iter().any(|backup| Some(backup.id()) == manifest.previous) {
            let own = listing.backups.iter().map(|backup| &backup.manifest);
            let last = own.filter(|own| own.superseded.is_none()).max_by_key(|own| own.position());
            manifest.previous = last.map(|last| last.id);
        }
        let previous = manifest.previous.and_then(|id| listing.get(id));
        Ok(previous.map(|backup| Box::new(backup.manifest.clone())))
    }

    async fn read_manifest(&self, id: BackupId) -> Option<Box<Manifest>> {
        let folder = object_path(&self.way.job.cluster, id, "");
        newest::read_manifest(&self.writer.target.store, &folder).await.ok().flatten()
    }

    /// The backup before the last open loss, if the cluster does not have its data. An emptied etcd
    /// that gets keys of the same lengths would otherwise pass for the lost volume.
    async fn find_lost_conflict(
        &self,
        manifest: &Manifest,
        previous: &Manifest,
    ) -> Option<BackupId> {
        let loss =
            previous.lineage.as_ref()?.losses().list_open().rfind(|loss| loss.is_certain())?;
        let lost = self.read_manifest(loss.before.backup).await?;
        (self.compare_data(manifest, &lost).await == Some(false)).then_some(lost.id)
    }

    /// Whether the cluster had the previous backup's data. `None` if the manifests already show that
    /// it did not, or if a cheap HashKV cannot show it.
    async fn compare_data(&self, manifest: &Manifest, previous: &Manifest) -> Option<bool> {
        let (own, earlier) = (&manifest.etcd.hash_kv, &previous.etcd.hash_kv);
        let [before, after] =
            [previous, manifest].map(|it| Observation { profile: None, ..Observation::of(it) });
        let is_comparable = relate(&before, &after, Some(true)).0 == Relation::Continues
            && own.check == Some(HashKvCheck::Full)
            && own.compact_revision == earlier.compact_revision
            && own.differed.is_empty()
            && earlier.differed.is_empty();
        if !is_comparable {
            return None;
        }
        if manifest.etcd.revision == previous.etcd.revision {
            return Some(own.hash == earlier.hash);
        }
        let connection = self.connect_to_source(manifest).await?;
        if !connection.status().await.ok()?.is_cheap_to_hash() {
            return None;
        }
        has_state_of(&connection, previous).await.ok()?
    }

    /// Compares the cluster with the one whose backups are there.
    async fn register(&self, manifest: &Manifest) {
        let Some(cluster_id) = &self.facts().etcd.cluster_id else { return };
        let TargetWriter { index, repository, .. } = self.writer;
        let now = self.way.job.options.clock.now();
        let (cluster, store) = (&self.way.job.cluster, repository.store());
        let registered = repository.register(cluster, cluster_id, now).await;
        match registered {
            Ok(ClusterRegistration::New) => {
                self.way.has_new_cluster_id.store(true, Ordering::Relaxed);
            }
            Ok(ClusterRegistration::Differs { first }) => {
                // A restore changes the ID. Any other change is reported once, with its first
                // backup.
                let relation = manifest.lineage.as_ref().map(|lineage| lineage.relation);
                if matches!(relation, Some(Relation::Restored | Relation::Continues))
                    || newest::is_newest_of_cluster(store, cluster, cluster_id)
                        .await
                        .unwrap_or(false)
                {
                    return;
                }
                let found = cluster_id.clone();
                self.way.watcher.tell(Event::OtherCluster { repository: *index, first, found });
            }
            // That this cannot be done now is no reason to have no backup.
            Ok(ClusterRegistration::Known) | Err(_) => {}
        }
    }

    /// Creates the manifest. A request cannot be called back, so until the store has answered, the backup may be there.
    async fn commit(&self, manifest: &Manifest) -> Result<(), TargetError> {
        let unconfirmed =
            |source| TargetError::Unconfirmed { name: manifest.id.to_string(), source };
        self.way.commit.record(Some(Err(unconfirmed(None))));
        match self.commit_with_retries(manifest).await {
            Err(LeaseError::Store { source, .. }) if source.is_unreachable() => {
                Err(unconfirmed(Some(source)))
            }
            answered => {
                self.way.commit.record(answered.is_ok().then(|| Ok(manifest.clone())));
                Ok(answered?)
            }
        }
    }

    async fn commit_with_retries(&self, manifest: &Manifest) -> Result<(), LeaseError> {
        let mut tries = 0;
        loop {
            tries += 1;
            match self.writer.lease.commit(manifest).await {
                Err(LeaseError::Store { source, .. })
                    if source.is_retryable() && tries < COMMITS_MAX =>
                {
                    self.way.job.options.clock.sleep(self.way.job.options.back_off).await;
                }
                committed => return committed,
            }
        }
    }
}

/// What cannot be removed now is listed nowhere.
async fn give_up(uploaded: PendingUpload) {
    let _ = uploaded.abort().await;
}

/// Reads a file from its start, whoever else reads it.
struct FromStart {
    file: File,
    offset: u64,
}

impl Read for FromStart {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.file.read_at(buffer, self.offset)?;
        self.offset += read as u64;
        Ok(read)
    }
}
