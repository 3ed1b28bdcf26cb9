//! The last resort: the keys that the pages of a damaged database still hold, with a verdict on each.
//!
//! ```text
//!   every leaf of the file ──▶ the newest record of each key ──┐
//!   the tree of the newest root ──▶ which revisions it lacks ──┼──▶ sure, doubtful or lost
//!   the log ──▶ what was asked of each key lately ─────────────┘
//! ```
//!
//! The result has the live keys and no history. A value that only the log has gets a new revision, above any that clients can
//! have seen.

mod pages;
mod reading;

use std::ops::RangeInclusive;

use etcd_schema::{KeyValue, Meta, ReadError, RecordRevision, RevisionKey, bucket};

use crate::applied::Applied;
use crate::change::Change;
use crate::database::{ETCD_BUCKETS, empty_database};
use crate::raft_log::RaftLog;
use pages::PageFindings;
use reading::{KeyState, LogReading};

/// Why a key is not sure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Doubt {
    /// Its record was not compacted for certain.
    #[error("only a page that nothing points to has it: it may have been deleted since")]
    MayBeDeleted,
    /// Later revisions are missing.
    #[error("it may have changed in revisions that are lost")]
    MayBeOutdated,
    /// Nothing vouches for all of its bytes.
    #[error("its value lies on several pages, of which one may be older")]
    MayBeMixed,
    /// A condition, a lease, an alarm or a permission decided, which is not known.
    #[error("the log has a request for it whose outcome is not known")]
    UnknownOutcome,
}

/// What has become of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyVerdict {
    /// It is in the result with the value that it had.
    Sure,
    /// It is in the result with its most likely value.
    Doubtful(Doubt),
    /// It is not in the result, as it was most likely deleted.
    LikelyDeleted,
    /// It is not in the result, though it may have existed.
    Lost,
}

/// What a salvage could and could not bring back.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SalvageReport {
    /// Every key of which there is a trace and that may have existed at the end, in their order.
    pub keys: Vec<(Vec<u8>, KeyVerdict)>,
    /// Revisions that neither the tree nor the log has in full. A key that was last written in them may have left no trace.
    pub lost_revisions: Vec<RangeInclusive<i64>>,
    /// The buckets beside `key` that could not be read to their end, such as that of the users.
    pub lost_buckets: Vec<String>,
}

/// Makes a state of what is left in `file`. `is_log_complete` says whether `log` reaches the last entry that the member had.
///
/// # Errors
/// When what was salvaged of the leases cannot be read again.
pub fn salvage<'a>(
    file: &'a [u8],
    log: Option<&RaftLog<'a>>,
    is_log_complete: bool,
) -> Result<(Applied<'a>, SalvageReport), ReadError> {
    let pages = PageFindings::gather(file);
    let entries = log.map(|log| log.entries.clone()).unwrap_or_default();
    let mut applied = Applied::unchanged(empty_database());
    let mut report = SalvageReport::default();
    for name in ETCD_BUCKETS.into_iter().filter(|name| *name != bucket::KEY) {
        if !pages
            .read_rows(name, &mut |key, value| applied.set_row(name, key, Some(value.to_vec())))
        {
            report.lost_buckets.push(String::from_utf8_lossy(name).into_owned());
        }
    }
    let reading = LogReading::read(&pages, &entries, applied.lease_ids()?, is_log_complete);
    report.lost_revisions = reading.lost_revisions;
    // Each entry has made one revision at most.
    let mut revision = pages.newest_revision.saturating_add_unsigned(entries.len() as u64);
    for (key, trace) in reading.keys {
        let kept = match trace.final_state() {
            KeyState::Stored(change) => Some(change),
            KeyState::Logged(kv) => {
                revision = revision.saturating_add(1);
                Some(put_at(
                    revision,
                    KeyValue {
                        create_revision: revision,
                        mod_revision: revision,
                        version: 1,
                        ..kv
                    },
                ))
            }
            KeyState::Deleted | KeyState::Unknown => None,
        };
        applied.salvaged.extend(kept);
        report.keys.extend(trace.verdict().map(|verdict| (key.to_vec(), verdict)));
    }
    // The marker that a restore leaves, too: etcd takes its revision from the last record.
    applied.revision = revision.saturating_add(1);
    applied.salvaged.push(put_at(applied.revision, KeyValue::default()));
    applied.salvaged.sort_unstable_by_key(|change| change.id);
    applied.compact_revision = Some(applied.revision);
    let compacted = RecordRevision { main: applied.revision, sub: 0 }.encode().to_vec();
    applied.set_row(bucket::META, Meta::SCHEDULED_COMPACT, Some(compacted));
    applied.move_to_entry(0, 1)?;
    let leases =
        applied.salvaged.iter().map(|change| change.kv.lease).filter(|lease| *lease != 0).collect();
    applied.add_missing_leases(leases, &entries)?;
    Ok((applied, report))
}

fn put_at(main: i64, kv: KeyValue<'_>) -> Change<'_> {
    Change { id: RevisionKey { revision: RecordRevision { main, sub: 0 }, tombstone: false }, kv }
}
