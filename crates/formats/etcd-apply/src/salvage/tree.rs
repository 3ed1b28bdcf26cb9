//! The tree of one database, and the revisions that are missing from it.

use std::ops::RangeInclusive;

use bolt::{Db, Leaf, Remains, TreePart};
use etcd_schema::{Meta, bucket};

use super::leaf::Pages;
use crate::apply::read_revision;
use crate::change::Change;

const DEFAULT_PAGE_BYTES: usize = 4096;

/// The member's database, another member's database, or a backup.
pub(super) struct Tree<'a> {
    /// The file, unless it is a verified backup.
    pub(super) pages: Option<Pages<'a>>,
    /// The root that has come furthest in the log.
    pub(super) root: Option<Db<'a>>,
    pub(super) meta: Meta,
    /// The readable leaves of the bucket `key` under that root.
    pub(super) leaves: Vec<Leaf<'a>>,
    /// Revisions of which the tree may lack records, ascending. The last range has no end.
    gaps: Vec<RangeInclusive<i64>>,
    /// The raft index of the root; `None` if it may refer to the log of an earlier cluster.
    pub(super) index: Option<u64>,
}

impl<'a> Tree<'a> {
    /// Reads a file in any condition.
    pub(super) fn of_file(bytes: &'a [u8]) -> Self {
        let remains = Remains::of(bytes);
        // A compaction commits several times at one index. Of equal ones the last wins, which is
        // the root in force.
        let roots =
            remains.roots().chain(Db::open(bytes)).filter_map(|db| Some((db, Meta::of(&db).ok()?)));
        let (root, meta) =
            roots.max_by_key(|(_, meta)| (meta.consistent_index, meta.finished_compact)).unzip();
        let meta = meta.unwrap_or_default();
        let compacted = meta.compact_revision().unwrap_or(1);
        let (mut leaves, mut gaps) = (Vec::new(), Vec::new());
        // The last revision that was seen, and whether something is missing after it.
        let (mut last, mut is_broken) = (1, false);
        let visit = &mut |part| {
            let TreePart::Leaf(leaf) = part else { return is_broken = true };
            leaves.push(leaf);
            // A record without a value is the marker of a restore.
            for found in leaf.pairs().filter(|found| !found.pair.1.is_empty()) {
                let Some(change) = Change::recognise(found.pair) else {
                    is_broken = true;
                    continue;
                };
                let revision = change.revision();
                if std::mem::take(&mut is_broken) || revision - 1 > last.max(compacted) {
                    gaps.push(last..=revision);
                }
                last = revision;
            }
        };
        if let Some(keys) = root.and_then(|root| root.bucket(bucket::KEY).ok().flatten()) {
            remains.walk(&keys, visit);
        }
        gaps.push(last..=i64::MAX);
        let page_size = root.map_or(DEFAULT_PAGE_BYTES, |root| root.page_size().bytes());
        let (pages, index) = (Some(Pages { bytes, page_size }), meta.consistent_index);
        Self { pages, root, meta, leaves, gaps, index }
    }

    /// Wraps a database whose pages and records are verified.
    pub(super) fn of_backup(db: Db<'a>) -> Self {
        let meta = Meta::of(&db).unwrap_or_default();
        let later_revisions = read_revision(&db).unwrap_or(1)..=i64::MAX;
        let gaps = vec![later_revisions];
        let index = meta.consistent_index;
        Self { pages: None, root: Some(db), meta, leaves: Vec::new(), gaps, index }
    }

    /// The last revision that the tree has.
    pub(super) fn revision(&self) -> i64 {
        self.gaps.last().map_or(1, |tail| *tail.start())
    }

    /// The revision up to which a compaction may have deleted records.
    pub(super) fn compacted(&self) -> i64 {
        self.meta.compact_revision().unwrap_or(0)
    }

    /// The revision up to which all replaced records are deleted.
    pub(super) fn finished(&self) -> i64 {
        self.meta.finished_compact.map_or(0, |revision| revision.main)
    }

    pub(super) fn gaps(&self) -> &[RangeInclusive<i64>] {
        &self.gaps
    }

    /// Returns true if the tree may have lost a record of this revision.
    pub(super) fn may_lack(&self, revision: i64) -> bool {
        let next = self.gaps.partition_point(|gap| *gap.end() < revision);
        self.gaps.get(next).is_none_or(|gap| gap.contains(&revision))
    }

    /// Returns true if only a compaction can explain that the tree lacks a record of this revision.
    pub(super) fn has_compacted(&self, revision: i64) -> bool {
        revision <= self.compacted() && !self.may_lack(revision)
    }

    /// Returns the revision up to which the tree has no gap after `from`.
    pub(super) fn complete_until(&self, from: i64) -> i64 {
        let next = self.gaps.partition_point(|gap| *gap.end() <= from);
        self.gaps.get(next).map_or(from, |gap| from.max(*gap.start()))
    }
}
