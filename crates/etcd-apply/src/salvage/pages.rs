//! What the pages of a damaged database hold, before the log is asked.

use std::collections::{BTreeMap, HashSet};
use std::ops::RangeInclusive;

use bolt::{Db, Leaf, Remains, TreePart};
use etcd_schema::{AlarmMember, Lease, Member, Meta, RevisionKey, bucket, lease_key};

use crate::change::Change;

/// The newest record of a key in any page.
#[derive(Clone, Copy)]
pub(super) struct FoundRecord<'a> {
    pub(super) change: Change<'a>,
    /// Whether the tree of the newest root leads to it.
    pub(super) is_in_tree: bool,
    /// Whether all pages that it lies on are known to be of one write.
    pub(super) is_whole: bool,
}

pub(super) struct PageFindings<'a> {
    remains: Remains<'a>,
    /// The root that has come furthest in the log.
    pub(super) root: Option<Db<'a>>,
    pub(super) meta: Meta,
    pub(super) records: BTreeMap<&'a [u8], FoundRecord<'a>>,
    /// Revisions of which the tree may lack records, ascending. The last is all that came after it.
    pub(super) gaps: Vec<RangeInclusive<i64>>,
    pub(super) newest_revision: i64,
}

impl<'a> PageFindings<'a> {
    pub(super) fn gather(file: &'a [u8]) -> Self {
        let remains = Remains::of(file);
        // A compaction commits several times at one index. Of equal ones the last wins, which is the root in force.
        let roots = remains
            .roots()
            .chain(Db::open(file))
            .filter_map(|root| Some((root, Meta::of(&root).ok()?)));
        let (root, meta) =
            roots.max_by_key(|(_, meta)| (meta.consistent_index, meta.finished_compact)).unzip();
        let meta = meta.unwrap_or_default();
        let newest_revision = meta.compact_revision().unwrap_or(1);
        let mut found = Self {
            remains,
            root,
            meta,
            records: BTreeMap::new(),
            gaps: Vec::new(),
            newest_revision,
        };
        found.read_tree();
        remains.leaves().for_each(|leaf| found.read_leaf(leaf, false));
        // A torn page can make a second key of one record. The one that nothing vouches for goes.
        let whole = found.records.values().filter(|record| record.is_whole);
        let (mut taken, mut kept): (HashSet<_>, HashSet<_>) =
            (whole.map(|record| record.change.id).collect(), HashSet::new());
        found.records.retain(|_, record| {
            if record.is_whole { &mut kept } else { &mut taken }.insert(record.change.id)
        });
        found
    }

    /// Hands out the sound rows of a small bucket, and says whether these were all.
    pub(super) fn read_rows(&self, name: &[u8], take: &mut dyn FnMut(&[u8], &[u8])) -> bool {
        let Some(Ok(Some(rows))) = self.root.map(|root| root.bucket(name)) else { return false };
        let mut is_complete = true;
        self.remains.walk(&rows, &mut |part| match part {
            TreePart::Missing => is_complete = false,
            TreePart::Leaf(leaf) => leaf.pairs().for_each(|found| match found.pair {
                (key, value) if is_row_of(name, key, value) => take(key, value),
                _ => is_complete = false,
            }),
        });
        is_complete
    }

    fn read_tree(&mut self) {
        let compacted = self.meta.compact_revision().unwrap_or(1);
        // The last revision that was seen, and whether something is missing after it.
        let (mut last, mut is_broken) = (1, false);
        let keys = self.root.and_then(|root| root.bucket(bucket::KEY).ok().flatten());
        let remains = self.remains;
        let visit = &mut |part| {
            let TreePart::Leaf(leaf) = part else { return is_broken = true };
            self.read_leaf(leaf, true);
            // A record without a value is the marker of a restore.
            for found in leaf.pairs().filter(|found| !found.pair.1.is_empty()) {
                let Some(revision) = Change::recognise(found.pair).map(|change| change.revision())
                else {
                    is_broken = true;
                    continue;
                };
                if std::mem::take(&mut is_broken) || revision - 1 > last.max(compacted) {
                    self.gaps.push(last..=revision);
                }
                last = revision;
            }
        };
        keys.iter().for_each(|keys| remains.walk(keys, visit));
        self.gaps.push(last..=i64::MAX);
    }

    fn read_leaf(&mut self, leaf: Leaf<'a>, is_in_tree: bool) {
        let pairs: Vec<_> = leaf
            .pairs()
            .filter_map(|found| Some((found, Change::recognise(found.pair)?)))
            .collect();
        let is_consistent =
            pairs.len() == leaf.pairs().count() && pairs.is_sorted_by(|a, b| a.1.id < b.1.id);
        // An overflow page has no header. It is of this leaf if a record begins in it just where the leaf says.
        let is_vouched_for = |page| {
            page == 0
                || is_in_tree
                    && is_consistent
                    && pairs.iter().any(|(found, _)| found.first_page == page)
        };
        for &(found, change) in &pairs {
            let record = FoundRecord {
                change,
                is_in_tree,
                is_whole: (found.first_page..=found.last_page).all(is_vouched_for),
            };
            self.newest_revision = self.newest_revision.max(change.revision());
            let known = self.records.entry(change.kv.key).or_insert(record);
            if change.id > known.change.id {
                *known = record;
            } else if change.id == known.change.id && !known.is_whole {
                let is_equal_copy =
                    change == known.change && !std::ptr::eq(change.kv.key, known.change.kv.key);
                if record.is_whole || is_equal_copy {
                    (known.change, known.is_whole) = (change, true);
                }
            }
        }
    }
}

/// The page of a small bucket may have been used for something else since.
fn is_row_of(name: &[u8], key: &[u8], value: &[u8]) -> bool {
    match name {
        bucket::LEASE => Lease::parse(value).is_ok_and(|lease| lease_key(lease.id) == key),
        bucket::MEMBERS => Member::parse(value).is_ok(),
        bucket::ALARM => AlarmMember::parse(key).is_ok(),
        _ => RevisionKey::parse(key).is_err(),
    }
}
