//! The keys of a snapshot at one revision, in key order.
//!
//! etcd stores records in revision order, so a view needs an index. It holds only the position of
//! each key's record in the mapped file: 16 bytes per key.

use crate::SourceError;
use etcd_schema::{KeyValue, Record, RecordRevision, bucket};
use hashbrown::{DefaultHashBuilder, HashTable, hash_table::Entry as Slot};
use snapshot::{DigestRule, Fetched, Finding, Snapshot, Surveyed, Verified};
use std::{fmt, hash::BuildHasher, sync::Arc};
use units::Revision;

const WALKED: &str = "every record was checked when the snapshot was opened";

/// The keys that existed at one revision of a verified snapshot. Cheap to clone.
#[derive(Clone)]
pub struct KeyView {
    snapshot: Arc<Snapshot<Verified>>,
    revision: Revision,
    index: Arc<Vec<Entry>>,
}

/// A put or a deletion that is stored in a snapshot.
#[derive(Clone, Copy, Debug)]
pub struct StoredChange<'a> {
    /// The revision of the change.
    pub revision: Revision,
    /// Whether the key was deleted. `kv` then has only the key.
    pub is_deletion: bool,
    /// The key and its new value.
    pub kv: KeyValue<'a>,
}

/// The position of a record in the database.
#[derive(Clone, Copy)]
struct Entry {
    offset: usize,
    len: u32,
}

impl Entry {
    fn record(self, database: &[u8]) -> &[u8] {
        &database[self.offset..][..self.len as usize]
    }

    fn key(self, database: &[u8]) -> &[u8] {
        KeyValue::parse_key(self.record(database)).expect(WALKED)
    }
}

impl KeyView {
    /// Verifies a snapshot, and indexes its latest revision while the checksum is computed.
    pub fn open(
        snapshot: Snapshot<Fetched>,
        rule: DigestRule,
        on_finding: &mut dyn FnMut(Finding),
    ) -> Result<Self, SourceError> {
        let snapshot = snapshot.walk_for(rule, on_finding)?;
        let revision = snapshot.survey().revision();
        let index = Arc::new(build_index(&snapshot, revision));
        Ok(Self { snapshot: Arc::new(snapshot.prove(rule, on_finding)?), revision, index })
    }

    /// Indexes the latest revision of a snapshot that is already verified.
    pub fn of_verified(snapshot: Arc<Snapshot<Verified>>) -> Self {
        let revision = snapshot.survey().revision();
        Self { index: Arc::new(build_index(&snapshot, revision)), snapshot, revision }
    }

    /// Reopens a snapshot with the result of `encode_index` for its latest revision.
    pub(crate) fn with_index(snapshot: Snapshot<Verified>, encoded: &[u8]) -> Self {
        let (words, _) = encoded.as_chunks::<8>();
        let decode = |[offset, len]: &[[u8; 8]; 2]| Entry {
            offset: usize::try_from(u64::from_le_bytes(*offset)).expect(WALKED),
            len: u32::try_from(u64::from_le_bytes(*len)).expect(WALKED),
        };
        let index: Vec<Entry> = words.as_chunks::<2>().0.iter().map(decode).collect();
        let revision = snapshot.survey().revision();
        Self { snapshot: Arc::new(snapshot), revision, index: Arc::new(index) }
    }

    pub(crate) fn encode_index(&self) -> Vec<u8> {
        let words = self.index.iter().flat_map(|entry| [entry.offset as u64, u64::from(entry.len)]);
        words.flat_map(u64::to_le_bytes).collect()
    }

    /// Returns the keys of the same snapshot at another revision, which it must not have compacted.
    pub fn at_revision(&self, revision: Revision) -> Result<Self, SourceError> {
        let first = self.compact_revision().max(Revision::FIRST);
        let last = self.snapshot.survey().revision();
        if !(first..=last).contains(&revision) {
            return Err(SourceError::RevisionNotInSnapshot { revision, first, last });
        }
        let mut view = Self { revision, ..self.clone() };
        if revision != self.revision {
            view.index = Arc::new(build_index(&self.snapshot, revision));
        }
        Ok(view)
    }

    /// The snapshot, which may also have later revisions.
    pub fn snapshot(&self) -> &Arc<Snapshot<Verified>> {
        &self.snapshot
    }

    /// The revision of this view.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// The revision that the snapshot was compacted at, or [`Revision::UNSET`].
    pub fn compact_revision(&self) -> Revision {
        self.snapshot.survey().meta.compact_revision().map_or(Revision::UNSET, Revision)
    }

    /// The number of keys.
    pub fn len(&self) -> usize {
        self.index.len()
    }

    /// Returns true if there are no keys.
    pub fn is_empty(&self) -> bool {
        self.index.is_empty()
    }

    /// Looks up one key.
    pub fn get(&self, key: &[u8]) -> Option<KeyValue<'_>> {
        self.range_from(key).next().filter(|kv| kv.key == key)
    }

    /// Iterates over the keys that start with `prefix`.
    pub fn range<'a>(&'a self, prefix: &[u8]) -> impl Iterator<Item = KeyValue<'a>> + use<'a> {
        let database = self.snapshot.database();
        let rest = self.entries_from(prefix);
        self.read(&rest[..rest.partition_point(|entry| entry.key(database).starts_with(prefix))])
    }

    /// Iterates over `start` and all later keys.
    pub fn range_from<'a>(&'a self, start: &[u8]) -> impl Iterator<Item = KeyValue<'a>> + use<'a> {
        self.read(self.entries_from(start))
    }

    /// Iterates over the stored changes up to this view's revision, oldest first. Up to the compact
    /// revision, only the last change of each key remains.
    pub fn changes(&self) -> impl Iterator<Item = StoredChange<'_>> {
        self.changes_after(Revision::UNSET)
    }

    /// Like [`changes`](Self::changes), without those up to a revision.
    pub fn changes_after(&self, after: Revision) -> impl Iterator<Item = StoredChange<'_>> {
        records_between(&self.snapshot, after, self.revision).map(|record| StoredChange {
            revision: Revision(record.main()),
            is_deletion: record.key.tombstone,
            kv: KeyValue::parse(record.value).expect(WALKED),
        })
    }

    fn entries_from(&self, start: &[u8]) -> &[Entry] {
        let database = self.snapshot.database();
        &self.index[self.index.partition_point(|entry| entry.key(database) < start)..]
    }

    fn read<'a>(&'a self, entries: &'a [Entry]) -> impl Iterator<Item = KeyValue<'a>> + use<'a> {
        let database = self.snapshot.database();
        entries.iter().map(|entry| KeyValue::parse(entry.record(database)).expect(WALKED))
    }
}

impl fmt::Debug for KeyView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "KeyView({} keys at revision {})", self.len(), self.revision)
    }
}

/// Skips the marker of a bumped revision, which has no key.
fn records_between<S: Surveyed>(
    snapshot: &Snapshot<S>,
    after: Revision,
    revision: Revision,
) -> impl Iterator<Item = Record<'_>> {
    let first = RecordRevision { main: after.0 + 1, sub: 0 }.encode();
    let keys = snapshot.db().bucket(bucket::KEY).expect(WALKED);
    keys.into_iter()
        .flat_map(move |keys| keys.range_from(&first))
        .map(|pair| pair.expect(WALKED))
        .map(|(key, value)| Record::parse(key, value).expect(WALKED))
        .take_while(move |record| record.main() <= revision.0)
        .filter(|record| !record.user_key().expect(WALKED).is_empty())
}

/// Memory follows the number of keys, not the number of their versions.
fn build_index<S: Surveyed>(snapshot: &Snapshot<S>, revision: Revision) -> Vec<Entry> {
    let database = snapshot.database();
    let hasher = DefaultHashBuilder::default();
    let hash_entry = |entry: &Entry| hasher.hash_one(entry.key(database));
    // Each comparison of a sort reads two distant pages, so only the latest versions are sorted.
    let mut latest = HashTable::<Entry>::new();
    for record in records_between(snapshot, Revision::UNSET, revision) {
        let entry = Entry {
            offset: record.value.as_ptr().addr() - database.as_ptr().addr(),
            len: u32::try_from(record.value.len()).expect("bbolt stores lengths in 32 bits"),
        };
        let key = entry.key(database);
        let slot = latest.entry(hasher.hash_one(key), |old| old.key(database) == key, hash_entry);
        match slot {
            Slot::Occupied(old) if record.key.tombstone => _ = old.remove(),
            Slot::Vacant(_) if record.key.tombstone => {}
            slot => _ = slot.insert(entry),
        }
    }
    let mut index = Vec::from_iter(latest);
    index.sort_by_cached_key(|entry| entry.key(database));
    index
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{collections::BTreeMap, path::Path};

    #[test]
    fn every_revision_has_the_keys_of_a_replay() {
        let snapshot = Snapshot::open(Path::new("../../../fixtures/3.5.16/final.db")).unwrap();
        let view = KeyView::open(snapshot, DigestRule::Required, &mut |_| panic!()).unwrap();
        assert_eq!(view.len() as u64, view.snapshot.live_keys().unwrap());
        for revision in (view.compact_revision().0.max(1)..=view.revision.0).map(Revision) {
            let mut replay = BTreeMap::new();
            for change in view.changes().filter(|change| change.revision <= revision) {
                replay.insert(change.kv.key, (!change.is_deletion).then_some(change.kv));
            }
            let expected: Vec<_> = replay.values().flatten().copied().collect();
            let past = view.at_revision(revision).unwrap();
            assert_eq!(past.range(b"").collect::<Vec<_>>(), expected);
            assert!(replay.iter().all(|(key, kv)| past.get(key) == *kv));
        }
        assert!(view.at_revision(view.revision.saturating_add(1)).is_err());
    }

    #[test]
    fn a_reopened_view_has_the_same_keys_and_survey() {
        let open = || Snapshot::open(Path::new("../../../fixtures/3.5.16/final.db")).unwrap();
        let view = KeyView::open(open(), DigestRule::Required, &mut |_| panic!()).unwrap();
        let snapshot = open().assume_verified(view.snapshot.survey().totals()).unwrap();
        let reopened = KeyView::with_index(snapshot, &view.encode_index());
        assert_eq!(reopened.snapshot.survey(), view.snapshot.survey());
        assert!(reopened.range(b"").eq(view.range(b"")));
    }
}
