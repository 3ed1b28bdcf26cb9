//! A database made by requests, a log of further requests, and what applying gives, as text.

use std::collections::BTreeMap;
use std::io::Cursor;

use bolt::{Builder, Db};
use etcd_raftfiles::raftpb::{ConfChange, Entry, HardState, Metadata, WalSnapshot};
use etcd_raftfiles::wal::{Encoder, Segment, SegmentName, Wal};
use etcd_schema::compaction::{TombstoneAtRevision, dropped_by_compaction};
use etcd_schema::{KeyValue, Lease, Member, MemberId, Meta, RevisionKey, bucket, records};
use prost::Message;

use super::build::{Request, entry};
use crate::{
    Applied, ApplyError, Comparison, Mismatch, RaftLog, apply, check_newest_records,
    compare_with_replay, empty_database,
};

type Buckets = BTreeMap<Vec<u8>, BTreeMap<Vec<u8>, Vec<u8>>>;

/// What applying gave, copied out of the files.
#[derive(Debug)]
pub(super) struct Outcome {
    /// The new records.
    pub(super) records: Vec<(RevisionKey, Vec<u8>)>,
    /// The leases that changed; `None` for one that was revoked.
    pub(super) leases: BTreeMap<i64, Option<Lease>>,
    pub(super) consistent_index: u64,
    pub(super) term: Option<u64>,
    pub(super) revision: i64,
    pub(super) compact_revision: Option<i64>,
    pub(super) entries: usize,
    pub(super) refused: usize,
    pub(super) changed_buckets: usize,
    /// All rows, with the whole history in `key`.
    buckets: Buckets,
    file: Vec<u8>,
}

impl Outcome {
    fn copy(applied: &Applied<'_>, log: &RaftLog<'_>) -> Self {
        let (mut records, mut buckets, mut file) =
            (Vec::new(), Buckets::new(), Cursor::new(Vec::new()));
        for name in applied.buckets().unwrap() {
            buckets.insert(name.to_vec(), copy_pairs(applied.pairs(name).unwrap()));
        }
        applied
            .visit_changes(&mut |change, entry| {
                records.extend(entry.map(|_| (change.id, change.kv.encode())));
            })
            .unwrap();
        buckets
            .get_mut(bucket::KEY)
            .unwrap()
            .extend(records.iter().map(|(id, value)| (id.encode(), value.clone())));
        applied.write(&mut file, &|| false).unwrap();
        let leases = applied.rows.get(bucket::LEASE).into_iter().flatten().map(|(key, value)| {
            (
                i64::from_be_bytes(key[..].try_into().unwrap()),
                value.as_ref().map(|value| Lease::parse(value).unwrap()),
            )
        });
        Self {
            records,
            leases: leases.collect(),
            consistent_index: applied.consistent_index,
            term: log.term_of(applied.consistent_index),
            revision: applied.revision,
            compact_revision: applied.compact_revision,
            entries: applied.entries.len(),
            refused: applied.refused,
            changed_buckets: applied.rows.len(),
            buckets,
            file: file.into_inner(),
        }
    }
}

fn copy_pairs<'a>(
    pairs: impl Iterator<Item = Result<bolt::Pair<'a>, bolt::BoltError>>,
) -> BTreeMap<Vec<u8>, Vec<u8>> {
    pairs.map(Result::unwrap).map(|(key, value)| (key.to_vec(), value.to_vec())).collect()
}

pub(super) fn read_log(bytes: &[u8]) -> RaftLog<'_> {
    RaftLog::of(
        &Wal::read(&[Segment { name: SegmentName { seq: 0, first_index: 0 }, bytes }], 0).unwrap(),
    )
}

/// A member's files, as the test describes them.
#[derive(Clone, Default)]
pub(super) struct World {
    /// Bucket, key, value.
    rows: Buckets,
    /// Index of the last entry in the database.
    index: u64,
    /// Its term; 0 stands for 1.
    term: u64,
    /// Whose log it is, if not that of the first member in the database, or of member 1.
    log_of: Option<u64>,
    log: Vec<Entry>,
    /// Entries at the end of the log that are not committed.
    uncommitted: u64,
    /// Indexes of raft snapshots that the log names.
    snapshots: Vec<u64>,
    committed_only: bool,
}

impl World {
    /// A database as a new 3.5 has it.
    pub(super) fn new() -> Self {
        let mut world = Self::default();
        world.set_row(bucket::META, b"consistent_index", &0u64.to_be_bytes());
        world.set_row(bucket::META, b"term", &1u64.to_be_bytes());
        world.rows.insert(bucket::KEY.to_vec(), BTreeMap::new());
        world
    }

    /// Applies a request to the database itself.
    pub(super) fn base(self, request: Request) -> Self {
        assert!(self.log.is_empty(), "the database comes before the log");
        self.log(request).settle()
    }

    /// Puts the log into the database.
    pub(super) fn settle(self) -> Self {
        let Outcome { buckets: rows, consistent_index: index, term, .. } = self.applied();
        Self { rows, index, term: term.unwrap_or_default(), ..Self::default() }
    }

    /// The same with only the records that a written database has.
    pub(super) fn written(&self) -> Self {
        let (mut world, file) = (self.clone().settle(), self.applied().file);
        let keys = Db::open(&file).unwrap().bucket(bucket::KEY).unwrap().unwrap();
        world.rows.insert(bucket::KEY.to_vec(), copy_pairs(keys.iter()));
        world
    }

    pub(super) fn base_member(mut self, id: u64, peer_url: &str) -> Self {
        let peer_urls = vec![peer_url.to_owned()];
        let member = Member { id: MemberId(id), peer_urls, ..Member::default() };
        self.set_row(bucket::MEMBERS, member.id.to_string().as_bytes(), &member.encode());
        self
    }

    pub(super) fn base_row(mut self, bucket: &[u8], key: &[u8], value: &[u8]) -> Self {
        self.set_row(bucket, key, value);
        self
    }

    pub(super) fn without_lease_rows(mut self) -> Self {
        self.rows.remove(bucket::LEASE);
        self
    }

    pub(super) fn without_key_rows(mut self) -> Self {
        self.rows.insert(bucket::KEY.to_vec(), BTreeMap::new());
        self
    }

    pub(super) fn without_term(mut self) -> Self {
        self.rows.get_mut(bucket::META).unwrap().remove(&b"term"[..]);
        self
    }

    /// Appends an entry to the log.
    pub(super) fn log(self, request: Request) -> Self {
        self.log_data(0, Some(entry(request)))
    }

    /// Appends a new leader's first entry.
    pub(super) fn log_nothing(self) -> Self {
        self.log_data(0, None)
    }

    pub(super) fn log_conf_change(self, change_type: i32, node_id: u64, context: &str) -> Self {
        let context = Some(context.as_bytes().to_vec());
        let change = ConfChange { id: 9, change_type, node_id, context };
        self.log_data(1, Some(change.encode_to_vec()))
    }

    pub(super) fn log_data(mut self, entry_type: i32, data: Option<Vec<u8>>) -> Self {
        let index = self.log.last().map_or(self.index, |entry| entry.index) + 1;
        self.log.push(Entry { entry_type, term: 3, index, data });
        self
    }

    pub(super) fn log_of(self, member: u64) -> Self {
        Self { log_of: Some(member), ..self }
    }

    /// Leaves out the first entries of the log.
    pub(super) fn purge(mut self, entries: usize) -> Self {
        self.log.drain(..entries);
        self
    }

    pub(super) fn commit_back(mut self, entries: u64) -> Self {
        self.uncommitted = entries;
        self
    }

    pub(super) fn committed_only(self) -> Self {
        Self { committed_only: true, ..self }
    }

    pub(super) fn snapshot_at(mut self, index: u64) -> Self {
        self.snapshots.push(index);
        self
    }

    pub(super) fn apply(&self) -> Result<Outcome, ApplyError> {
        let (db, segment) = (self.db(), self.segment());
        let (db, log) = (Db::open(&db).unwrap(), read_log(&segment));
        let entries = log.continue_database(&db)?.up_to(if self.committed_only {
            log.commit
        } else {
            u64::MAX
        });
        Ok(Outcome::copy(&apply(&db, entries, &mut |_, _| {})?, &log))
    }

    pub(super) fn applied(&self) -> Outcome {
        self.apply().unwrap()
    }

    /// The new records, as text.
    pub(super) fn records(&self) -> Vec<String> {
        let text = |(id, value): &(RevisionKey, Vec<u8>)| {
            let kv = KeyValue::parse(value).unwrap();
            let (key, value) = (String::from_utf8_lossy(kv.key), String::from_utf8_lossy(kv.value));
            let revision = id.revision;
            if id.tombstone {
                assert_eq!(kv, KeyValue { key: kv.key, ..KeyValue::default() });
                return format!("{revision} del {key}");
            }
            assert_eq!(kv.mod_revision, revision.main);
            let lease = if kv.lease == 0 { String::new() } else { format!(" lease {}", kv.lease) };
            let (create, version) = (kv.create_revision, kv.version);
            format!("{revision} put {key}={value} create {create} version {version}{lease}")
        };
        let applied = self.applied();
        let last = applied.records.last().map_or(applied.revision, |r| r.0.revision.main);
        assert_eq!(applied.revision, last, "the revision is that of the last record");
        applied.records.iter().map(text).collect()
    }

    /// A bucket afterwards.
    pub(super) fn bucket(&self, name: &str) -> BTreeMap<Vec<u8>, Vec<u8>> {
        self.applied().buckets.remove(name.as_bytes()).unwrap_or_default()
    }

    /// Deletes what etcd deletes once a compaction is done.
    pub(super) fn without_compacted(mut self, rule: TombstoneAtRevision) -> Self {
        let bytes = self.db();
        let db = Db::open(&bytes).unwrap();
        let Some(compacted) = Meta::of(&db).unwrap().compact_revision() else { return self };
        let keys = db.bucket(bucket::KEY).unwrap().unwrap();
        let dropped = dropped_by_compaction(|| records(&keys), compacted, rule).unwrap();
        let mut places = 0..;
        let kept = |_: &Vec<u8>, _: &mut Vec<u8>| !dropped.contains(places.next().unwrap());
        self.rows.get_mut(bucket::KEY).unwrap().retain(kept);
        self
    }

    pub(super) fn without_record(mut self, key: &[u8]) -> Self {
        self.rows.get_mut(bucket::KEY).unwrap().remove(key).unwrap();
        self
    }

    /// A database with these records, and all else as in this one.
    pub(super) fn with_keys_of(mut self, other: &Self) -> Self {
        self.rows.insert(bucket::KEY.to_vec(), other.rows[bucket::KEY].clone());
        self
    }

    /// What the database lacks, by the log of another world.
    pub(super) fn lost_write(&self, log: &Self) -> Option<Mismatch> {
        let (db, segment) = (self.db(), log.segment());
        let (db, log) = (Db::open(&db).unwrap(), read_log(&segment));
        match log
            .begins_with_cluster
            .then(|| compare_with_replay(&db, &empty_database(), &log.entries).unwrap())
        {
            Some(Comparison::Same) => None,
            Some(Comparison::Differs(mismatch)) => Some(mismatch),
            Some(Comparison::OtherHistory) | None => {
                check_newest_records(&db, &log.entries).unwrap()
            }
        }
    }

    /// Whether its log, without the first `purged` entries, lacks a write of the `backup`.
    pub(super) fn lacks_write_of(&self, backup: &Self, purged: usize) -> bool {
        let db = backup.clone().settle().db();
        let sample = crate::WriteSample::of(&Db::open(&db).unwrap()).unwrap();
        let segment = self.clone().purge(purged).segment();
        sample.has_put_missing_from(&read_log(&segment).entries, self.applied().revision).unwrap()
    }

    fn set_row(&mut self, bucket: &[u8], key: &[u8], value: &[u8]) {
        self.rows.entry(bucket.to_vec()).or_default().insert(key.to_vec(), value.to_vec());
    }

    pub(super) fn db(&self) -> Vec<u8> {
        let mut file = Cursor::new(Vec::new());
        let mut builder = Builder::new(&mut file, bolt::Options::default()).unwrap();
        for (name, pairs) in &self.rows {
            builder.begin_bucket(name).unwrap();
            for (key, value) in pairs {
                builder.put(key, value).unwrap();
            }
            builder.end_bucket().unwrap();
        }
        builder.finish().unwrap();
        file.into_inner()
    }

    fn owner_of_log(&self) -> u64 {
        let members = self.rows.get(bucket::MEMBERS).into_iter().flatten();
        let mut ids = members.map(|(key, _)| MemberId::parse_key(key).unwrap().0);
        self.log_of.or(ids.next()).unwrap_or(1)
    }

    /// The log, and before it the last entry that is in the database.
    pub(super) fn segment(&self) -> Vec<u8> {
        let mut wal = Encoder::new(0);
        wal.metadata(Metadata { node_id: self.owner_of_log(), cluster_id: 2 })
            .snapshot(&WalSnapshot::default());
        let next = self.index + 1;
        let follows = self.log.first().is_none_or(|entry| entry.index == next);
        if self.index > 0 && follows {
            let term = self.term.max(1);
            wal.entry(&Entry { entry_type: 0, term, index: self.index, data: None });
        }
        for index in &self.snapshots {
            wal.snapshot(&WalSnapshot { index: *index, term: 1, conf_state: None });
        }
        for entry in &self.log {
            wal.entry(entry);
        }
        let last = self.log.last().map_or(self.index, |entry| entry.index);
        wal.state(HardState { term: 3, vote: 1, commit: last - self.uncommitted });
        wal.finish()
    }
}
