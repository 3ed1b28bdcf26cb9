//! Builds the new data on this machine, completely and only once. This also proves that the backup can be restored.
//!
//! All members have the same database. Only a WAL segment and a raft snapshot of a few hundred bytes differ. The same backup and the same
//! plan always give the same files.

use crate::{
    journal::{Journal, JournalError},
    plan::RecoveryPlan,
};
use advice::{Advice, Explain, FailureKind, advise};
use etcd_raftfiles::restore::RestoredCluster;
use etcd_schema::{ClusterId, KeyValue, MemberId, Record};
use hosts::{
    spec::ResolvedHost,
    transfer::{TransferHash, hash_packed_file, pack_file, sha256_of_bytes},
};
use restore::{Destination, Progress, RestoreError, TargetVersion, hash_restored, parse_cluster};
use serde::{Deserialize, Serialize};
use snapshot::SnapshotError;
use source::{CheckedPoint, RestoreIntent, RestoreRequest, Restored, SourceError};
use std::{
    collections::BTreeMap,
    fs,
    io::{self, Write},
    path::{Path, PathBuf},
};
use units::Revision;

/// The new data of all members, as they were built on this machine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct BuiltData {
    /// The size of the database in bytes.
    pub bytes: u64,
    /// The digest of each file, by its path in the build folder. Only the database's may be of
    /// another [`TransferHash`] than SHA-256.
    #[serde(rename = "sha256")]
    pub digests: BTreeMap<String, String>,
    /// The revision of the backup.
    pub backup_revision: Revision,
    /// The revision at which the new cluster begins.
    pub revision: Revision,
    /// The release of etcd that the data are built for.
    pub target: String,
    /// The id of the new cluster.
    pub cluster_id: ClusterId,
    /// The ids of the new members, by name.
    pub member_ids: BTreeMap<String, MemberId>,
    /// Whether the new cluster has authentication enabled.
    pub auth: bool,
    /// The name of the raft snapshot. Earlier releases did not record it, and used etcdutl's.
    #[serde(default)]
    pub snap_name: Option<String>,
    /// Whether Vault stores its data in the cluster.
    #[serde(default)]
    pub has_vault: bool,
}

/// The hashes that the new members must report. Computing them takes as long as sending the data, so both happen at the same time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct DataHashes {
    /// HashKV at the revision at which the cluster begins.
    pub hash_kv: u32,
    /// HashKV after the first test write. Some releases cannot hash the revision that they were compacted to, and are compared with
    /// this one.
    pub hash_kv_probed: u32,
}

impl DataHashes {
    /// Stores the hashes for later parts of the run.
    pub(crate) fn store(&self, journal: &Journal) -> Result<(), JournalError> {
        journal.store_value(HASHES, self)
    }

    /// Loads the hashes if an earlier part of the run has computed them.
    pub(crate) fn load(journal: &Journal) -> Option<Self> {
        journal.load_value(HASHES)
    }
}

/// A file of a member, with the place where it belongs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberFile {
    /// The path on this machine.
    pub path: PathBuf,
    /// The folder below `member`: `snap` or `wal`.
    pub folder: &'static str,
    /// The file's name on the host.
    pub name: String,
    /// The digest of the file on the host, after it is unpacked.
    pub digest: String,
    /// Whether the file is compressed while it is sent.
    pub packed: bool,
}

/// Why the new data could not be built.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the message of each variant says what its fields are")]
pub enum BuildError {
    /// The backup is damaged, or cannot be read.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// The data cannot be made from this backup.
    #[error(transparent)]
    Restore(Box<SourceError>),
    /// The backup has another revision than the planned one.
    #[error("the backup has revision {found}, but the plan expects {planned}")]
    OtherRevision { found: Revision, planned: Revision },
    /// The data cannot be built for this version of etcd.
    #[error("etcd {found} is not supported")]
    Version { found: String },
    /// Hashing the built data was interrupted.
    #[error("hashing of the new data was interrupted")]
    HashingStopped,
    /// A file cannot be written.
    #[error("cannot write {}", path.display())]
    Io { path: PathBuf, source: io::Error },
}

impl From<SourceError> for BuildError {
    fn from(error: SourceError) -> Self {
        match error {
            SourceError::Restore(RestoreError::UnknownVersion { found }) => Self::Version { found },
            error => Self::Restore(Box::new(error)),
        }
    }
}

impl Explain for BuildError {
    fn kind(&self) -> FailureKind {
        match self {
            Self::Snapshot(error) => error.kind(),
            Self::Restore(error) => error.kind(),
            Self::Version { .. } => FailureKind::Settings,
            Self::OtherRevision { .. } | Self::HashingStopped | Self::Io { .. } => {
                FailureKind::Failed
            }
        }
    }

    fn advice(&self) -> Advice {
        match self {
            Self::Snapshot(error) => error.advice(),
            Self::Restore(error) => error.advice(),
            Self::Version { .. } => {
                advise!("set etcd.version in the cluster file to the target version: 3.4 to 3.7")
            }
            Self::OtherRevision { .. } => {
                advise!("choose another backup, or correct the cluster file")
            }
            Self::HashingStopped => advise!("run the same command again"),
            Self::Io { .. } => advise!("check the directory's permissions and free disk space"),
        }
    }
}

impl BuiltData {
    /// Notes in the run's folder that the data are built.
    pub fn store(&self, journal: &Journal) -> Result<(), JournalError> {
        journal.store_value(BUILT, self)
    }

    /// Loads what an earlier part of the run has built, if that is enough to continue. `needs_data` says whether any host must still be sent
    /// its data.
    pub fn load_reusable(journal: &Journal, needs_data: bool) -> Option<Self> {
        let built: Self = journal.load_value(BUILT)?;
        let folder = journal.build_dir();
        let is_enough = match DataHashes::load(journal) {
            Some(_) => !needs_data || built.can_send_from(&folder),
            None => built.can_send_from(&folder) && built.has_database_in(&folder),
        };
        is_enough.then_some(built)
    }

    /// Whether the members will ask for passwords, but the cluster's file names no user for them.
    pub fn lacks_etcd_user(&self, plan: &RecoveryPlan) -> bool {
        let needs_user = |host: &ResolvedHost| host.member.is_some() && host.user.is_none();
        self.auth && plan.hosts().iter().any(needs_user)
    }

    /// The files to send for a member.
    pub fn member_files(&self, folder: &Path, member: &str) -> Vec<MemberFile> {
        let of = |below: String, to: &'static str, name: String| MemberFile {
            path: folder.join(&below),
            folder: to,
            name,
            digest: self.digests.get(&below).cloned().unwrap_or_default(),
            packed: false,
        };
        let members =
            u64::try_from(self.member_ids.len()).expect("a length in memory fits 64 bits");
        let default = etcd_raftfiles::snap::SnapName { term: 1, index: members }.to_string();
        vec![
            of(wal_path(member), "wal", RestoredCluster::wal_name().to_string()),
            of(snap_path(member), "snap", self.snap_name.clone().unwrap_or(default)),
            MemberFile {
                path: folder.join(PACKED),
                packed: true,
                ..of(DB.to_owned(), "snap", "db".to_owned())
            },
        ]
    }

    /// Finds a file that has changed since it was built, after a power cut or on a bad disk.
    pub fn find_damaged_file(&self, folder: &Path) -> Option<PathBuf> {
        self.digests.iter().find_map(|(below, digest)| {
            let hash = TransferHash::of_digest(digest);
            let (path, found) = match below == DB {
                true => (folder.join(PACKED), hash_packed_file(&folder.join(PACKED), hash)),
                false => (folder.join(below), hash.hash_file(&folder.join(below))),
            };
            (found.as_ref().ok() != Some(digest)).then_some(path)
        })
    }

    /// Whether all files that are sent exist. Their contents are not read.
    fn can_send_from(&self, folder: &Path) -> bool {
        let exists = |below: &String| below == DB || folder.join(below).is_file();
        folder.join(PACKED).is_file() && self.digests.keys().all(exists)
    }

    /// Whether the uncompressed database exists, and has its size.
    fn has_database_in(&self, folder: &Path) -> bool {
        fs::metadata(folder.join(DB)).is_ok_and(|found| found.len() == self.bytes)
    }
}

/// Describes the built data, in the run's folder.
const BUILT: &str = "built.yaml";
/// The hashes of the built data, in the run's folder.
const HASHES: &str = "hashes.yaml";
/// The database of all members, in the build folder.
pub(crate) const DB: &str = "tree/member/snap/db";
/// The compressed database, which is sent in place of the other one.
const PACKED: &str = "db.zst";

fn wal_path(member: &str) -> String {
    format!("{member}.wal")
}

fn snap_path(member: &str) -> String {
    format!("{member}.snap")
}

/// Builds the data of all members in `folder`. Whatever was there before is removed.
pub fn build_member_data(
    plan: &RecoveryPlan,
    point: CheckedPoint,
    intent: RestoreIntent,
    folder: &Path,
    hash: TransferHash,
    on_progress: impl Fn(Progress),
    is_interrupted: &dyn Fn() -> bool,
) -> Result<BuiltData, BuildError> {
    let io_error = |path: &Path| {
        let path = path.to_owned();
        move |source| BuildError::Io { path, source }
    };
    if folder.exists() {
        fs::remove_dir_all(folder).map_err(io_error(folder))?;
    }
    fs::create_dir_all(folder).map_err(io_error(folder))?;
    let (found, auth) = (point.snapshot.survey().revision(), point.snapshot.survey().auth_enabled);
    if let Some(planned) =
        plan.backup.revision.filter(|planned| plan.backup.name.is_some() && *planned != found)
    {
        return Err(BuildError::OtherRevision { found, planned });
    }
    let parse =
        |found: String| TargetVersion::of_release(&found).ok_or(BuildError::Version { found });
    let target = plan.target_version().map(parse).transpose()?;
    let cluster = parse_cluster(&plan.initial_cluster(), &plan.token, &[])
        .map_err(|error| SourceError::Restore(error.into()))?;
    let first = cluster.members()[0].name.clone();
    let data_dir = folder.join("tree");
    let destination = Destination::Member { name: first, data_dir, wal_dir: None };
    let bump = plan.bump.amount_above(found);
    let request = RestoreRequest {
        cluster,
        destination,
        target,
        bump,
        is_like_etcdutl: !plan.raises_counters,
        intent,
    };
    let has_vault = has_vault_keyring(&point.snapshot.db());
    let Restored { cluster, revision, target, .. } =
        point.restore(&request, on_progress, is_interrupted)?;

    let db = folder.join(DB);
    let bytes = fs::metadata(&db).map_err(io_error(&db))?.len();
    let packed = folder.join(PACKED);
    let digest = pack_file(&db, &packed, hash).map_err(io_error(&packed))?;
    let mut digests = BTreeMap::from([(DB.to_owned(), digest)]);
    for member in cluster.members() {
        let files = [
            (wal_path(&member.name), cluster.wal(member.id, target.wal_target())),
            (snap_path(&member.name), cluster.snap()),
        ];
        for (below, bytes) in files {
            let path = folder.join(&below);
            let written = fs::File::create(&path).and_then(|mut file| {
                file.write_all(&bytes)?;
                file.sync_all()
            });
            written.map_err(io_error(&path))?;
            digests.insert(below, sha256_of_bytes(&bytes));
        }
    }
    // Whoever records that the data were built relies on them after a power cut too.
    for dir in [Some(folder), folder.parent()].into_iter().flatten() {
        durable::sync_folder(dir).map_err(io_error(dir))?;
    }
    Ok(BuiltData {
        bytes,
        digests,
        backup_revision: found,
        revision,
        target: target.to_string(),
        cluster_id: cluster.id(),
        member_ids: cluster
            .members()
            .iter()
            .map(|member| (member.name.clone(), member.id))
            .collect(),
        auth,
        snap_name: Some(cluster.snap_name().to_string()),
        has_vault,
    })
}

fn has_vault_keyring(db: &bolt::Db<'_>) -> bool {
    let keys = db.bucket(etcd_schema::bucket::KEY).ok().flatten();
    let mut records = keys.iter().flat_map(etcd_schema::records).flatten();
    records.any(|it| it.user_key().is_ok_and(|key| key.ends_with(b"/core/keyring")))
}

/// The IDs of the members that a plan creates. No other cluster has them, because of the token.
pub(crate) fn list_new_members(plan: &RecoveryPlan) -> Vec<MemberId> {
    let cluster = parse_cluster(&plan.initial_cluster(), &plan.token, &[]);
    cluster.iter().flat_map(RestoredCluster::members).map(|member| member.id).collect()
}

/// Hashes the built data as etcd will hash them. Both hashes are computed at the same time, as each takes several passes.
pub(crate) fn hash_built_data(
    plan: &RecoveryPlan,
    built: &BuiltData,
    folder: &Path,
) -> Result<DataHashes, BuildError> {
    let db = folder.join(DB);
    // The first write of the new cluster is the probe, which is known byte for byte.
    let (probe, value) = plan.probe_entry();
    let at = built.revision.saturating_add(1);
    let record = KeyValue {
        key: probe.as_bytes(),
        create_revision: at.0,
        mod_revision: at.0,
        version: 1,
        value: value.as_bytes(),
        lease: 0,
    };
    let (raw_key, raw_value) =
        (etcd_schema::RecordRevision { main: at.0, sub: 0 }.encode(), record.encode());
    let record = Record::parse(&raw_key, &raw_value).expect("it was just encoded");
    let (hash, probed) = std::thread::scope(|scope| {
        let probed = scope.spawn(|| hash_restored(&db, Some(record), Some(at)));
        let hash = hash_restored(&db, None, Some(built.revision));
        (hash, probed.join().expect("hashing does not panic"))
    });
    Ok(DataHashes { hash_kv: hash?.hash, hash_kv_probed: probed?.hash })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{journal::RunStore, plan::tests::example_plan};

    #[test]
    fn what_was_built_is_used_again_if_it_is_complete_or_not_needed_any_more() {
        let folder = tempfile::tempdir().unwrap();
        let journal = RunStore::new(folder.path()).begin_run(&example_plan()).unwrap();
        let can_reuse = |needs_data| BuiltData::load_reusable(&journal, needs_data).is_some();
        assert!(!can_reuse(false), "nothing was built");
        BuiltData { bytes: 3, ..BuiltData::default() }.store(&journal).unwrap();
        assert!(!can_reuse(false), "the members could not be compared with anything");
        let (db, packed) = (journal.build_dir().join(DB), journal.build_dir().join(PACKED));
        fs::create_dir_all(db.parent().unwrap()).unwrap();
        fs::write(&packed, "").unwrap();
        assert!(!can_reuse(true), "the hashes could not be computed");
        fs::write(&db, "new").unwrap();
        assert!(can_reuse(true));
        DataHashes::default().store(&journal).unwrap();
        fs::remove_file(db).unwrap();
        assert!(can_reuse(true), "only the compressed database is sent");
        fs::remove_file(packed).unwrap();
        assert!(can_reuse(false) && !can_reuse(true), "its files are gone");
    }

    #[test]
    fn a_file_that_is_not_what_was_built_any_more_is_named() {
        let folder = tempfile::tempdir().unwrap();
        let at = |name: &str| folder.path().join(name);
        fs::create_dir_all(at("tree/member/snap")).unwrap();
        fs::write(at(DB), vec![7; 100_000]).unwrap();
        fs::write(at("m1.wal"), "a log").unwrap();
        let digests = [
            (DB.to_owned(), pack_file(&at(DB), &at(PACKED), TransferHash::Xxh128).unwrap()),
            ("m1.wal".to_owned(), sha256_of_bytes(b"a log")),
        ];
        let built = BuiltData { bytes: 100_000, digests: digests.into(), ..BuiltData::default() };
        assert_eq!(built.find_damaged_file(folder.path()), None);

        fs::write(at("m1.wal"), "a lag").unwrap();
        assert_eq!(built.find_damaged_file(folder.path()), Some(at("m1.wal")));
        fs::write(at("m1.wal"), "a log").unwrap();
        // After a power cut, a file that was not synced may have its size but no contents.
        let len = fs::metadata(at(PACKED)).unwrap().len();
        fs::write(at(PACKED), vec![0; usize::try_from(len).unwrap()]).unwrap();
        assert!(built.can_send_from(folder.path()));
        assert_eq!(built.find_damaged_file(folder.path()), Some(at(PACKED)));
    }
}
