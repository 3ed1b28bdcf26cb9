//! What the contents of two sources show about their relation.
//!
//! Equal IDs and a higher revision do not show that one source contains the other. A member that
//! has started empty, or with `--force-new-cluster`, keeps its IDs and reuses revisions.

use etcd_live::{AuthFingerprint, DataHash};
use etcd_schema::{AUTH_ENABLED, AUTH_REVISION, Meta, bucket, hash_kv, records, visit_live_keys};
use repository::{
    Manifest,
    lineage::{
        DataProfile, KeyCounts, KeyStamp, Observation, ProfileSampler, Relation, RestoreOrigin,
        relate,
    },
};
use serde::{Deserialize, Serialize};
use source::DataLineage;
use std::{collections::HashSet, fs::File, path::Path};
use units::Revision;

/// Describes a database as a manifest does, without any key name or value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub struct DataEvidence {
    /// The revision of the database. A WAL or history may go further.
    pub(crate) revision: Revision,
    /// The number of keys at that revision.
    pub(crate) keys: u64,
    /// Changes with the users and roles, which have no effect on the revision.
    pub(crate) auth_fingerprint: Option<u32>,
    /// Whether a lease exists that no key uses. A manifest does not record that.
    pub(crate) has_unused_lease: bool,
    kubernetes_uid: Option<String>,
    profile: Option<DataProfile>,
    /// At its own revision, and at those of the sources that it is compared with.
    hashes: Vec<DataHash>,
}

impl DataEvidence {
    pub(crate) fn of_manifest(manifest: &Manifest) -> Self {
        let etcd = &manifest.etcd;
        let (hash, compact_revision) = (etcd.hash_kv.hash, etcd.hash_kv.compact_revision);
        Self {
            revision: etcd.revision,
            keys: etcd.live_keys,
            auth_fingerprint: etcd.auth_fingerprint,
            has_unused_lease: false,
            kubernetes_uid: etcd.kubernetes_uid.clone(),
            profile: etcd.profile.clone(),
            hashes: vec![DataHash { revision: etcd.revision, compact_revision, hash }],
        }
    }

    /// Reads all records of a database file, and hashes it at those `revisions` that it has.
    /// Returns `None` if it is damaged.
    pub(crate) fn read(path: &Path, revisions: &[Revision]) -> Option<Self> {
        let mapped = bolt::Mapped::open(&File::open(path).ok()?).ok()?;
        let db = bolt::Db::open(&mapped).ok()?;
        let (revision, keys) = (DataLineage::read(&db)?.revision?, db.bucket(bucket::KEY).ok()??);
        let mut found = Self { revision, ..Self::default() };
        let (mut sampler, mut used_leases) = (ProfileSampler::default(), HashSet::new());
        let visit = |kv: etcd_schema::KeyValue<'_>| {
            found.keys += 1;
            if found.kubernetes_uid.is_none() {
                found.kubernetes_uid = backup::find_kubernetes_uid(kv.key, kv.value);
            }
            let stamp = KeyStamp {
                created: kv.create_revision,
                name_length: kv.key.len(),
                version: kv.version,
                modified: kv.mod_revision,
                value_length: kv.value.len(),
            };
            sampler.add(stamp, kv.lease != 0);
            used_leases.extend(Some(kv.lease).filter(|id| *id != 0));
        };
        visit_live_keys(|| records(&keys), visit).ok()?;
        let leases = db.bucket(bucket::LEASE).ok()?.map_or(0, |leases| leases.iter().count());
        found.has_unused_lease = leases > used_leases.len();
        found.auth_fingerprint = read_auth_fingerprint(&db);

        let mut meta = Meta::default();
        for (key, value) in db.bucket(bucket::META).ok()??.iter().map_while(Result::ok) {
            meta.read(key, value).ok()?;
        }
        let origin = |(from, to)| RestoreOrigin { from: Revision(from), to: Revision(to) };
        found.profile = Some(sampler.finish(meta.restore.map(origin), None));
        let compacted = meta.compact_revision();
        let hash_at = |revision: &Revision| {
            let hash = hash_kv(|| records(&keys), compacted, Some(revision.0)).ok()?.hash;
            let compact_revision = Revision(compacted.unwrap_or(0));
            Some(DataHash { revision: *revision, compact_revision, hash })
        };
        found.hashes = revisions.iter().filter(|at| **at <= revision).filter_map(hash_at).collect();
        Some(found)
    }

    /// Whether it has the same history as the data with this hash, if that is known. Hashes after
    /// different compactions cannot be compared.
    pub(crate) fn has_hash(&self, other: &DataHash) -> Option<bool> {
        // For a store that was never compacted, etcd reports -1, and a manifest 0.
        let place = |hash: &DataHash| (hash.revision, hash.compact_revision.0.max(0));
        Some(self.hashes.iter().find(|own| place(own) == place(other))?.hash == other.hash)
    }

    /// Whether a hash shows that it has every write of the `earlier` data.
    pub(crate) fn continues(&self, earlier: &Self) -> bool {
        earlier.hashes.iter().any(|hash| self.has_hash(hash) == Some(true))
    }

    /// Compares two sources that have the same member IDs. Returns [`Relation::Reset`] if they have
    /// unrelated data, and [`Relation::RolledBack`] if they have only their start in common.
    pub(crate) fn find_conflict(&self, other: &Self) -> Option<Relation> {
        let (earlier, later) =
            if self.revision <= other.revision { (self, other) } else { (other, self) };
        let same_hash = earlier.hashes.iter().filter_map(|hash| later.has_hash(hash)).min();
        let (relation, _) = relate(&earlier.observe(), &later.observe(), same_hash);
        matches!(relation, Relation::Reset | Relation::RolledBack).then_some(relation)
    }

    /// Whether it was restored from an earlier point than `revision` of the original cluster. Its
    /// revision bump then hides that it lacks writes.
    pub(crate) fn was_restored_before(&self, revision: Option<Revision>) -> bool {
        let origin = self.profile.as_ref().and_then(|profile| profile.restore);
        origin.zip(revision).is_some_and(|(origin, at)| origin.from < at && at < origin.to)
    }

    /// The raft index of a backup.
    pub(crate) fn raft_index(&self) -> Option<u64> {
        self.profile.as_ref()?.raft_index
    }

    fn observe(&self) -> Observation<'_> {
        Observation {
            revision: self.revision,
            cluster_id: Some("the same"),
            kubernetes_uid: self.kubernetes_uid.as_deref(),
            keys: Some(KeyCounts { keys: self.keys, leased_keys: None }),
            profile: self.profile.as_ref(),
            ..Observation::default()
        }
    }
}

fn read_auth_fingerprint(db: &bolt::Db<'_>) -> Option<u32> {
    let auth = db.bucket(bucket::AUTH).ok()??;
    let revision = auth.get(AUTH_REVISION).ok()?.and_then(|bytes| bytes.try_into().ok());
    let is_enabled = auth.get(AUTH_ENABLED).ok()? == Some(&[1]);
    Some(AuthFingerprint::of_status(revision.map_or(0, u64::from_be_bytes), is_enabled).value)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(name: &str) -> DataEvidence {
        DataEvidence::read(&Path::new("../../../fixtures").join(name), &[Revision(360)]).unwrap()
    }

    #[test]
    fn later_snapshot_of_a_cluster_has_no_conflict_with_an_earlier_one() {
        let (base, last) = (read("3.5.16/base.db"), read("3.5.16/final.db"));
        assert_eq!((base.find_conflict(&last), last.find_conflict(&base)), (None, None));
    }

    #[test]
    fn other_history_up_to_the_same_revision_is_a_conflict() {
        let base = read("3.5.16/base.db");
        let mut other = base.clone();
        other.hashes[0].hash ^= 1;
        assert_eq!(base.find_conflict(&other), Some(Relation::RolledBack));
        other.hashes[0].compact_revision.0 += 1;
        assert_eq!(base.find_conflict(&other), None);
    }
}
