//! Checks that a running cluster has the last recorded changes, and not others with their revisions.
//!
//! A reverted disk can reach the recorded revision again, even with the same key if a client writes
//! a heartbeat. So the values and the revisions before it are compared too. Without a private key,
//! only the last revision of each block can be compared, without its values.

use crate::{BlockContent, HistoryAccess, RevisionChanges, capture::add_ttls, run_blocking};
use codec::Identities;
use etcd_live::{Connection, WatchBatch};
use repository::history::{Block, SegmentName, TimelineHistory};
use std::{
    collections::{BTreeMap, HashMap},
    time::Duration,
};
use tokio::time::timeout;
use units::Revision;

/// How far back the comparison goes. etcd sends that many revisions in one response.
const REVISIONS_MAX: i64 = 1000;
const SEGMENTS_MAX: usize = 4;

/// How long it may take. Without a result, the caller relies on its other checks.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The last segments of a timeline that have changes.
#[derive(Clone, Debug)]
pub struct RecentWrites {
    access: HistoryAccess,
    segments: Vec<SegmentName>,
    end: Revision,
}

/// The result of the comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WritesMatch {
    /// The cluster has the recorded changes.
    Same,
    /// It has other changes. This is the last revision that differs.
    Differs(Revision),
    /// It has not reached or has compacted them, or a request has failed.
    Unknown,
}

/// What is known of a recorded revision.
#[derive(Clone, Copy)]
enum Recorded {
    Checksum(u32),
    Fingerprint(u32),
}

impl RecentWrites {
    /// Selects the segments. There are none if the timeline ends with a gap.
    pub fn of(access: &HistoryAccess, timeline: &TimelineHistory) -> Self {
        let end = timeline.last_segment().map_or(Revision::UNSET, |name| name.revisions.last);
        let (mut segments, mut needed) = (Vec::new(), end);
        for name in timeline.segments.iter().rev().map(|segment| segment.name) {
            if segments.len() == SEGMENTS_MAX || end.0 - needed.0 >= REVISIONS_MAX {
                break;
            }
            if name.revisions.after < needed && needed <= name.revisions.last {
                segments.push(name);
                needed = name.revisions.after;
            }
        }
        Self { access: access.clone(), segments, end }
    }

    /// Compares them with a member that has reached the revision `current`.
    pub async fn compare(&self, member: &Connection, current: Revision) -> WritesMatch {
        if self.segments.is_empty() || current < self.end {
            return WritesMatch::Unknown;
        }
        let compared = timeout(TIMEOUT, Box::pin(self.try_compare(member))).await;
        compared.ok().flatten().unwrap_or(WritesMatch::Unknown)
    }

    async fn try_compare(&self, member: &Connection) -> Option<WritesMatch> {
        let oldest = Revision(self.end.0 - REVISIONS_MAX).max(Revision::FIRST);
        // A compaction can leave its own revision incomplete.
        let skipped = member.find_compact_revision(oldest).await.ok()?;
        let recorded = self.read_recorded(skipped).await;
        let (&first, _) =
            recorded.first_key_value().filter(|_| recorded.contains_key(&self.end))?;
        let mut stream = member.watch_all(Revision(first.0 - 1)).await.ok()?;
        let mut result = WritesMatch::Same;
        loop {
            let WatchBatch::Revisions(revisions) = stream.next().await.ok()? else { return None };
            for (revision, changes) in revisions {
                let changes = add_ttls(changes, &HashMap::new());
                if recorded.get(&revision).is_some_and(|known| !known.matches(&changes)) {
                    result = WritesMatch::Differs(revision);
                }
                if revision >= self.end {
                    return (revision == self.end).then_some(result);
                }
            }
        }
    }

    async fn read_recorded(&self, after: Revision) -> BTreeMap<Revision, Recorded> {
        let HistoryAccess { repository, cluster, identities, .. } = &self.access;
        let mut blocks = Vec::new();
        for name in self.segments.iter().filter(|name| name.revisions.last > after) {
            let Ok((read, _)) = repository.read_segment(cluster, *name).await else { break };
            blocks.extend(read.into_iter().filter(|block| block.index.revisions().last > after));
        }
        let identities = identities.clone();
        let summarize_all = move || {
            let all = blocks.iter().flat_map(|block| summarize(block, &identities));
            all.filter(|(revision, _)| *revision > after).collect()
        };
        run_blocking(summarize_all).await
    }
}

fn summarize(block: &Block, identities: &Identities) -> Vec<(Revision, Recorded)> {
    let index = &block.index;
    let content = block.open("a segment", identities).ok();
    if let Some(content) = content.and_then(|content| BlockContent::parse(content, index)) {
        let revisions = index.dated_revisions().map(|(revision, _)| revision);
        let checksums = content.revisions.iter().map(RevisionChanges::checksum);
        return revisions.zip(checksums.map(Recorded::Checksum)).collect();
    }
    let has_fingerprint = index.fingerprint != 0 && !index.times.is_empty();
    let last = (index.revisions().last, Recorded::Fingerprint(index.fingerprint));
    Vec::from_iter(has_fingerprint.then_some(last))
}

impl Recorded {
    fn matches(self, changes: &RevisionChanges) -> bool {
        match self {
            Self::Checksum(checksum) => changes.checksum() == checksum,
            Self::Fingerprint(fingerprint) => changes.fingerprint() == fingerprint,
        }
    }
}
