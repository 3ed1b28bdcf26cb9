//! The manifest of a backup: what it holds, how it is stored, what was proved of it.
//!
//! JSON, written once, last. Field names are etcd's own where etcd has one. Numbers that may be beyond what
//! every JSON reader keeps exactly (member ids) are hexadecimal text, as etcd prints them.
//!
//! A reader takes any manifest whose `format` it knows, and ignores fields that it does not.
//!
//! Nothing is overwritten, so a backup whose objects are written anew (encrypted to other keys) gets a further
//! *generation* of them, with a manifest of its own. The highest generation that has a manifest counts:
//!
//! ```text
//!   generation 1    manifest.json      db.zst    db.zst.age      include.tar.zst    include.tar.zst.age
//!   generation 2    manifest.2.json    db.2.zst  db.2.zst.age    include.2.tar.zst  include.2.tar.zst.age
//! ```
//!
//! In the place of a manifest there may be an [`AbandonedRun`]: a later writer has put it there, create-only, so
//! that the writer it took over from cannot commit any more. The folder is then no backup, for good.

use crate::{
    history::HistoryPosition,
    layout::object_path,
    lineage::{DataProfile, LineageRecord},
    name::{BackupId, ClusterName},
};
use codec::{ContentDigest, Encoding, ExpectedObject, FRAME_BYTES};
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use units::Revision;

/// The format that this version writes, and the newest that it reads.
pub const FORMAT: u32 = 1;

/// The most bytes that a manifest may have: a member list and a list of included files fit many times.
pub const MANIFEST_BYTES_MAX: u64 = 4 << 20;

/// The generation of a backup that was never written anew.
pub const FIRST_GENERATION: u32 = 1;

/// What an object in a backup's folder holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ObjectKind {
    /// The snapshot of the database.
    Db,
    /// The tar of files beside it.
    Include,
}

/// The name of the manifest of a generation, in the backup's folder.
pub fn manifest_name(generation: u32) -> String {
    format!("manifest{}.json", generation_infix(generation))
}

/// The generation whose manifest has that name; none if it is no manifest's name.
pub fn manifest_generation(name: &str) -> Option<u32> {
    let infix = name.strip_prefix("manifest")?.strip_suffix(".json")?;
    let generation = match infix.strip_prefix('.') {
        Some(number) => number.parse().ok()?,
        None => FIRST_GENERATION,
    };
    // Only the one spelling: no sign, no zeros in front, no number for the first.
    (generation >= FIRST_GENERATION && manifest_name(generation) == name).then_some(generation)
}

/// The name of an object in the backup's folder.
pub fn object_name(kind: ObjectKind, generation: u32, encrypted: bool) -> String {
    let (stem, extension) = match kind {
        ObjectKind::Db => ("db", ".zst"),
        ObjectKind::Include => ("include", ".tar.zst"),
    };
    let age = if encrypted { ".age" } else { "" };
    format!("{stem}{}{extension}{age}", generation_infix(generation))
}

/// The name of the marker with which a writer reserves a generation.
pub(crate) fn reservation_name(generation: u32, random: &str) -> String {
    format!("reserved.{generation}.{random}")
}

/// The generation of whatever has that name in a backup's folder; none if it belongs to no generation.
pub fn generation_of(name: &str) -> Option<u32> {
    let is_object = |generation: &u32| {
        [ObjectKind::Db, ObjectKind::Include].into_iter().any(|kind| {
            [false, true].into_iter().any(|age| object_name(kind, *generation, age) == name)
        })
    };
    let numbered = || name.split('.').nth(1)?.parse().ok();
    manifest_generation(name)
        .or_else(|| numbered().filter(|_| name.starts_with("reserved.")))
        .or_else(|| Some(FIRST_GENERATION).filter(is_object))
        .or_else(|| numbered().filter(|generation| *generation > 1).filter(is_object))
}

fn generation_infix(generation: u32) -> String {
    if generation == FIRST_GENERATION { String::new() } else { format!(".{generation}") }
}

/// Earlier releases recorded a gRPC proxy as the only member, with ID 0.
fn skip_proxies<'de, D: serde::Deserializer<'de>>(json: D) -> Result<Vec<Member>, D::Error> {
    let members = Vec::<Member>::deserialize(json)?;
    Ok(members.into_iter().filter(|member| member.id != "0").collect())
}

fn first_generation() -> u32 {
    FIRST_GENERATION
}

/// What lies in the place of a manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ManifestContent {
    /// A manifest: there is a backup.
    Backup(Box<Manifest>),
    /// A note that there will never be a backup here.
    Abandoned(AbandonedRun),
}

/// A backup that a later writer has closed the door on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AbandonedRun {
    /// The format of the manifest that it stands for.
    pub format: u32,
    /// The backup that it would have been.
    pub id: BackupId,
    /// The number of the writer that took over.
    pub abandoned_by: u64,
    /// When the snapshot was proved.
    pub at: Timestamp,
}

/// Why a manifest cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the message of each variant says what its fields are")]
pub enum ManifestError {
    /// Not what a manifest looks like.
    #[error("{path} is not a valid manifest")]
    Malformed { path: String, source: serde_json::Error },
    /// Of a format to come.
    #[error(
        "{path} was written by a newer Lifeboat (format {format}); this version supports up to format {FORMAT}"
    )]
    Format { path: String, format: u32 },
}

impl ManifestContent {
    /// Reads what lies at `path`.
    pub fn parse(path: &str, json: &[u8]) -> Result<Self, ManifestError> {
        // What of the rest is needed to say what is wrong.
        #[derive(Deserialize)]
        struct Head {
            format: u32,
        }
        let malformed = |source| ManifestError::Malformed { path: path.to_owned(), source };
        let wrong = match serde_json::from_slice::<Manifest>(json) {
            Ok(manifest) if manifest.format == FORMAT => {
                return Ok(Self::Backup(Box::new(manifest)));
            }
            Ok(Manifest { format, .. }) => {
                return Err(ManifestError::Format { path: path.to_owned(), format });
            }
            Err(wrong) => wrong,
        };
        // Another format may have other fields.
        let Head { format } = serde_json::from_slice(json).map_err(malformed)?;
        if format != FORMAT {
            return Err(ManifestError::Format { path: path.to_owned(), format });
        }
        match serde_json::from_slice(json) {
            Ok(abandoned) => Ok(Self::Abandoned(abandoned)),
            Err(_) => Err(malformed(wrong)),
        }
    }
}

/// What is known of one backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// The format of the manifest.
    pub format: u32,
    /// How often the backup's objects were written anew, and once more.
    #[serde(default = "first_generation")]
    pub generation: u32,
    /// The backup's own name.
    pub id: BackupId,
    /// The name of the cluster in the repository.
    pub cluster: ClusterName,
    /// The number under which its writer wrote; see [`crate::lease`].
    pub fence: u64,
    /// Where the snapshot came from.
    pub source: Source,
    /// When the backup began; of a file, when that was written: the time of the data.
    pub started: Timestamp,
    /// When all of it was stored and proved.
    pub finished: Timestamp,
    /// The instant of the schedule that it answers, if one does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scheduled_for: Option<Timestamp>,
    /// Whether it was created as a base for history. Use [`Manifest::is_history_base`] to read it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub history_base: bool,
    /// The tool and its version.
    pub tool: String,
    /// The Kubernetes object that requested it, such as `EtcdBackupSchedule daily`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// The name of the host that created it. Earlier releases omit this and the next three fields.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// The backup that was created before it under this name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous: Option<BackupId>,
    /// The previous backup, or else the one before an open loss, if its HashKV shows that this
    /// cluster never had its data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub conflicts_with: Option<BackupId>,
    /// An earlier backup that precedes a loss or may be another cluster's. While it exists, a restore reads all manifests.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub other_cluster: Option<BackupId>,
    /// How it relates to earlier backups. `None` if the writer did not judge that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lineage: Option<LineageRecord>,
    /// Where history ended when the backup started. `None` if the cluster had no history, or if
    /// the writer did not list it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<HistoryPosition>,
    /// An address of the host that created it. A clone has the name of its original, but not that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host_address: Option<IpAddr>,
    /// Set if a snapshot file was imported after a backup of the running cluster, and is older or of
    /// other members: the start time of that backup. Such a file says nothing about the cluster's
    /// current state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub superseded: Option<Timestamp>,
    /// What the snapshot and the members say of the cluster.
    pub etcd: Etcd,
    /// The snapshot as a file: what `zstd -d` brings back.
    pub db: ContentDigest,
    /// The snapshot as it is stored.
    pub object: ManifestObject,
    /// Files beside it that a restore may need.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub include: Option<IncludedFiles>,
    /// How objects were compressed.
    pub compression: Compression,
    /// How objects were encrypted, if they were.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<Encryption>,
    /// The recipients that were used under the cluster's name, in the order of their first use.
    /// Empty if they are those of this backup.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub key_order: Vec<String>,
    /// What was proved before the manifest was written.
    pub verification: Verification,
    /// One [authentication](crate::authentication) tag for each of the writer's keys, hexadecimal.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tags: Vec<String>,
}

/// Where a snapshot came from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum Source {
    /// A running member, which sent the snapshot.
    Live {
        /// Its URL, without credentials.
        endpoint: String,
        /// The member's id, hexadecimal. Empty, like the name, if a gRPC proxy chose the member.
        member_id: String,
        /// The member's name in the cluster.
        member_name: String,
    },
    /// A snapshot file that was there already.
    File {
        /// Its name.
        path: String,
    },
    /// The data directory of a stopped member, or one in a volume snapshot.
    DataDir {
        /// Its name.
        path: String,
        /// How the backup differs from the last state of the member, if it does.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        caveat: Option<String>,
    },
}

/// What was read of etcd: from the snapshot itself, and from the members that answered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Etcd {
    /// The version of the member, or of the file's storage, as far as known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The cluster's id, hexadecimal, if a member told it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// The UID of the `kube-system` namespace, which identifies a Kubernetes cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kubernetes_uid: Option<String>,
    /// The newest revision in the snapshot.
    pub revision: Revision,
    /// The revision up to which history was compacted; 0 if never.
    pub compact_revision: Revision,
    /// The hash that `etcdutl snapshot status` prints.
    pub hash: u32,
    /// `snapshot status`'s count of keys: every record counts.
    pub total_key: u64,
    /// Keys that exist at the newest revision.
    pub live_keys: u64,
    /// The hash of the keys and values at the newest revision, and who agreed on it.
    pub hash_kv: HashKvComparison,
    /// The members, as the cluster or the snapshot lists them. Empty if only the snapshot knows.
    #[serde(default, deserialize_with = "skip_proxies")]
    pub members: Vec<Member>,
    /// Why there may be newer data than these, if the member that sent them gave reason to think so.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub doubt: Option<SourceDoubt>,
    /// The Kubernetes encryption keys that the live values need. `None` if that is not known:
    /// earlier releases do not record it, and drop it when they copy or rekey a backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption_keys: Option<Vec<NeededKey>>,
    /// A sample of the keys, without names or values. Earlier releases do not record it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub profile: Option<DataProfile>,
    /// On k3s and RKE2, the revision at which the server token came into use. This tells tokens
    /// apart without a hash, against which a reader could test guesses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token_revision: Option<Revision>,
    /// Whether the cluster also had keys in its v2 store, which no snapshot contains.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_v2_keys: bool,
    /// A checksum of the auth revision and of whether authentication is on; 0 if there never were
    /// users or roles. Earlier releases do not record it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auth_fingerprint: Option<u32>,
}

/// A key with which a Kubernetes API server has encrypted values. None of this is secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NeededKey {
    /// `aescbc`, `aesgcm`, `secretbox`, `kms-v1` or `kms-v2`.
    pub provider: String,
    /// The name of the key or of the KMS provider in the `EncryptionConfiguration`.
    pub name: String,
    /// The ID of the key in the external KMS. Only KMS v2 records it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_id: Option<String>,
    /// The number of values.
    pub values: u64,
}

/// What spoke against the member that a snapshot came from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, strum::Display)]
#[serde(rename_all = "kebab-case")]
pub enum SourceDoubt {
    /// It had no leader, so others may have gone on without it.
    #[strum(to_string = "the member had no leader and may have been partitioned")]
    NoLeader,
    /// It had not applied all that the others had.
    #[strum(to_string = "the member was behind the others")]
    Behind,
    /// The cluster had found its data to differ from those of the others.
    #[strum(to_string = "the member had a CORRUPT alarm")]
    Corrupt,
    /// Something that only a later version knows.
    #[serde(other)]
    #[strum(to_string = "the member was unhealthy")]
    Unknown,
}

/// HashKV at the snapshot's revision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HashKvComparison {
    /// Computed from the snapshot.
    pub hash: u32,
    /// The compacted revision that it was computed with.
    pub compact_revision: Revision,
    /// Ids of the members that said the same.
    #[serde(default)]
    pub agreed: Vec<String>,
    /// Ids of the members that said something else: their data differs.
    #[serde(default)]
    pub differed: Vec<String>,
    /// Ids of the members that could not be asked, or had compacted that revision meanwhile.
    #[serde(default)]
    pub unasked: Vec<String>,
    /// What the members were compared with. Earlier releases omit it, and always compared in full.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub check: Option<HashKvCheck>,
    /// The revision at which they were compared.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checked_revision: Option<Revision>,
}

/// How a backup has compared the members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HashKvCheck {
    /// Each member computed its hash at the snapshot's revision, for comparison with the snapshot.
    Full,
    /// The hashes that the members cached at a compaction were compared with each other.
    Compaction,
    /// The members were not compared.
    #[serde(other)]
    Skipped,
}

impl HashKvCheck {
    /// The name that the manifest uses.
    pub fn name(self) -> &'static str {
        match self {
            Self::Full => "full",
            Self::Compaction => "compaction",
            Self::Skipped => "skipped",
        }
    }
}

/// A member of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The member's id, hexadecimal.
    pub id: String,
    /// The member's name in the cluster.
    pub name: String,
    /// Where its peers reach it.
    pub peer_urls: Vec<String>,
    /// Where its clients reach it.
    #[serde(default)]
    pub client_urls: Vec<String>,
    /// Whether it has no vote.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub learner: bool,
}

/// An object in the backup's folder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManifestObject {
    /// Its name in the folder.
    pub name: String,
    /// The size and digest of the object in the store.
    #[serde(flatten)]
    pub stored: ContentDigest,
}

/// Files kept beside the snapshot, as a tar.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IncludedFiles {
    /// The tar as it is stored.
    pub object: ManifestObject,
    /// The size and digest of the tar itself.
    pub tar: ContentDigest,
    /// Names of the files in it, as they were given.
    pub paths: Vec<String>,
    /// Whether a config file selected them, so that each host is expected to store its own.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub per_host: bool,
    /// The address from which that host reaches the members. It tells hosts with one name apart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host_address: Option<IpAddr>,
    /// Symbolic links that are stored without their targets.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unfollowed_links: Vec<String>,
    /// The Kubernetes encryption keys in them, as `provider:name`. `None` if that was not recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption_keys: Option<Vec<String>>,
    /// Those of the keys that did not decrypt the snapshot's values under their name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub wrong_keys: Vec<String>,
    /// Whether they have the server token that the snapshot needs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_token: bool,
}

/// How objects were compressed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Compression {
    /// Always `zstd`.
    pub format: String,
    /// The level that zstd was given.
    pub level: i32,
    /// Bytes in each frame before compression, but for the last.
    pub frame_bytes: u64,
}

/// How objects were encrypted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Encryption {
    /// Always `age`.
    pub format: String,
    /// Public keys: whoever holds the identity of one can read.
    pub recipients: Vec<String>,
}

/// What was proved before the manifest was written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verification {
    /// When the snapshot was proved.
    pub at: Timestamp,
    /// SHA-256 as the member sent it.
    pub digest: bool,
    /// Every page and record of the database.
    pub tree: bool,
    /// HashKV equal on every member that was asked, and at least one was.
    pub hash_kv: bool,
}

impl Manifest {
    /// The size that is reported for the backup: its snapshot and its included files, as stored.
    pub fn stored_bytes(&self) -> u64 {
        let include = self.include.as_ref().map_or(0, |include| include.object.stored.bytes);
        self.object.stored.bytes.saturating_add(include)
    }

    /// Returns true if a capture or `history base` created this backup.
    pub fn is_history_base(&self) -> bool {
        // Earlier releases set no flag, but named their replayed bases in this way.
        self.history_base
            || matches!(&self.source, Source::File { path }
                if path.starts_with("revision ") && path.contains(" of the history of "))
    }

    /// Returns true if the data is that of a cluster that was running at the backup's time: it was
    /// streamed from a member, or read from a volume snapshot that was checked against the cluster.
    pub fn is_of_live_cluster(&self) -> bool {
        match self.source {
            Source::Live { .. } => true,
            Source::DataDir { .. } => self.etcd.cluster_id.is_some(),
            Source::File { .. } => false,
        }
    }

    /// Returns true if the data comes from a snapshot file or a stopped member, so that it can be
    /// much older than the backup.
    pub fn is_import(&self) -> bool {
        !self.is_of_live_cluster() && !self.is_history_base()
    }

    /// The time from which the backup's age counts: when it finished, or the date of an import's
    /// data.
    pub fn data_time(&self) -> Timestamp {
        if self.is_import() { self.dated() } else { self.finished }
    }

    /// The start time, or else the moment before the backup that supersedes this one.
    pub(crate) fn dated(&self) -> Timestamp {
        let before = |later: Timestamp| later.checked_sub(SignedDuration::from_micros(1)).ok();
        self.superseded.and_then(before).map_or(self.started, |time| time.min(self.started))
    }

    /// Where this manifest lies.
    pub fn path(&self) -> String {
        object_path(&self.cluster, self.id, &manifest_name(self.generation))
    }

    /// Where the snapshot lies.
    pub fn db_path(&self) -> String {
        object_path(&self.cluster, self.id, &self.object.name)
    }

    /// Where the files beside it lie, if there are any.
    pub fn include_path(&self) -> Option<String> {
        let include = self.include.as_ref()?;
        Some(object_path(&self.cluster, self.id, &include.object.name))
    }

    /// What the snapshot's object must turn out to be when it is read back.
    pub fn expected_db(&self) -> ExpectedObject {
        self.expect(&self.db, &self.object)
    }

    /// The same of the files beside it, if there are any.
    pub fn expected_include(&self) -> Option<ExpectedObject> {
        self.include.as_ref().map(|include| self.expect(&include.tar, &include.object))
    }

    fn expect(&self, content: &ContentDigest, object: &ManifestObject) -> ExpectedObject {
        let recipients = self.encryption.as_ref().map(|it| it.recipients.clone());
        ExpectedObject {
            content: content.clone(),
            stored: object.stored.clone(),
            recipients: recipients.unwrap_or_default(),
        }
    }
}

impl Etcd {
    /// Returns true if the values may be wrong: the member had a CORRUPT alarm, or at least half of
    /// the compared members had another HashKV.
    pub fn may_be_corrupt(&self) -> bool {
        let HashKvComparison { agreed, differed, .. } = &self.hash_kv;
        self.doubt == Some(SourceDoubt::Corrupt) || differed.len() >= agreed.len().max(1)
    }

    /// Returns true if any member had another HashKV.
    pub fn members_differed(&self) -> bool {
        !self.hash_kv.differed.is_empty()
    }

    /// Returns true if the data may be outdated or wrong.
    pub fn is_doubted(&self) -> bool {
        self.doubt.is_some() || self.may_be_corrupt()
    }
}

impl Compression {
    /// How objects are compressed with that encoding.
    pub fn of(encoding: &Encoding) -> Self {
        Self { format: "zstd".to_owned(), level: encoding.level, frame_bytes: FRAME_BYTES as u64 }
    }
}

impl Encryption {
    /// How objects are encrypted with that encoding, if they are.
    pub fn of(encoding: &Encoding) -> Option<Self> {
        let recipients = encoding.recipients.keys();
        encoding.is_encrypted().then(|| Self { format: "age".to_owned(), recipients })
    }
}

impl Verification {
    /// Whether the backup may be relied on: digest and tree were proved.
    pub fn is_verified(&self) -> bool {
        self.digest && self.tree
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_generation_has_plain_names_and_later_ones_a_number() {
        assert_eq!(manifest_name(1), "manifest.json");
        assert_eq!(manifest_name(2), "manifest.2.json");
        assert_eq!(object_name(ObjectKind::Db, 1, false), "db.zst");
        assert_eq!(object_name(ObjectKind::Db, 3, true), "db.3.zst.age");
        assert_eq!(object_name(ObjectKind::Include, 1, true), "include.tar.zst.age");
        assert_eq!(object_name(ObjectKind::Include, 2, false), "include.2.tar.zst");
    }

    #[test]
    fn a_manifest_is_known_by_its_name_alone() {
        for generation in [1, 2, 10, u32::MAX] {
            assert_eq!(manifest_generation(&manifest_name(generation)), Some(generation));
        }
        for name in ["manifest.1.json", "manifest.02.json", "manifest.0.json", "manifest..json"] {
            assert_eq!(manifest_generation(name), None, "{name}");
        }
        for name in ["manifest", "manifest.+2.json", "db.zst", "damaged.json", "manifest2.json"] {
            assert_eq!(manifest_generation(name), None, "{name}");
        }
    }

    #[test]
    fn whatever_belongs_to_a_generation_tells_which() {
        for generation in [1, 2, 10, u32::MAX] {
            assert_eq!(generation_of(&manifest_name(generation)), Some(generation));
            for kind in [ObjectKind::Db, ObjectKind::Include] {
                for age in [false, true] {
                    assert_eq!(
                        generation_of(&object_name(kind, generation, age)),
                        Some(generation)
                    );
                }
            }
        }
        for name in ["", "db", "db.0.zst", "db.1.zst", "db.02.zst", "damaged.json", "x.2.zst"] {
            assert_eq!(generation_of(name), None, "{name}");
        }
    }
}
