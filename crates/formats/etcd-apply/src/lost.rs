//! The newest records of a database, held against a log that does not reach back to any other state.
//!
//! ```text
//!   WAL   e e e e W e e e ........ e e | e e
//!   db    -----------------------------|          W is the last entry that can have made the newest record;
//!                   `- writes nothing -'          what follows it is tried
//! ```
//!
//! Nothing is taken for lost that etcd itself might not have written. Where that is not certain (changes of users, alarms,
//! entries that are not known here), nothing is claimed.

use std::collections::{HashMap, HashSet};

use bolt::Db;
use etcd_raftfiles::wal::Entries;
use etcd_schema::{Meta, ReadError};

use crate::apply::{StateMachine, read_revision};
use crate::change::Change;
use crate::compare::Mismatch;
use crate::error::ApplyError;
use crate::forced::last_forced_entry;
use crate::request::{Op, Request};

/// The values of so many revisions are looked for in the log. A disk loses the writes of its last seconds.
const RECENT_REVISIONS: i64 = 50_000;

/// So many records must be found in the log before all later ones are expected there. A single one may be matched by a
/// request that repeated it, and failed.
pub(crate) const MATCHES_MIN: usize = 8;

/// Looks for a write that `db` lacks, or has otherwise, though its log says that it was there.
///
/// # Errors
/// When the database is damaged.
pub fn check_newest_records<'a>(
    db: &Db<'a>,
    log: &Entries<'a>,
) -> Result<Option<Mismatch>, ReadError> {
    let meta = Meta::of(db)?;
    let consistent_index = meta.consistent_index.unwrap_or(0);
    let (past, later) = (log.up_to(consistent_index), log.after(consistent_index));
    let check = |past: &Entries<'a>, is_forked| {
        certain(match find_lost_write(db, &meta, past, &later, is_forked) {
            Ok(None) => find_altered_value(db, &meta, past),
            found => found,
        })
    };
    let Some(mismatch) = check(&past, false)? else { return Ok(None) };
    // Only the entries after `--force-new-cluster` say what is in the database.
    last_forced_entry(&past).map_or(Ok(Some(mismatch)), |forced| check(&past.after(forced), true))
}

/// Looks for lost writes at the end of a database that is known to have writes that its WAL lacks.
///
/// # Errors
/// When the database is damaged.
pub fn check_end_after_fork<'a>(
    db: &Db<'a>,
    log: &Entries<'a>,
) -> Result<Option<Mismatch>, ReadError> {
    let meta = Meta::of(db)?;
    let index = meta.consistent_index.unwrap_or(0);
    certain(find_lost_write(db, &meta, &log.up_to(index), &log.after(index), true))
}

/// Whether the log has the last write of the database. Otherwise, no record can be compared with it.
///
/// # Errors
/// When the database is damaged, or an entry is not known.
pub fn has_last_write_of(db: &Db<'_>, log: &Entries<'_>) -> Result<bool, ApplyError> {
    let meta = Meta::of(db)?;
    let index = meta.consistent_index.unwrap_or(0);
    let write = find_last_known_write(db, &meta, &log.up_to(index), &log.after(index))?;
    Ok(write != Some(0) || read_revision(db)? <= 1)
}

fn certain(found: Result<Option<Mismatch>, ApplyError>) -> Result<Option<Mismatch>, ReadError> {
    match found {
        Err(ApplyError::Read(error)) => Err(error),
        // What cannot be applied with certainty proves nothing.
        found => Ok(found.unwrap_or_default()),
    }
}

/// Looks for a recent record that no request has asked for. A value that lies on several pages may be old in part, and bbolt
/// has no checksum for it.
fn find_altered_value<'a>(
    db: &Db<'a>,
    meta: &Meta,
    past: &Entries<'a>,
) -> Result<Option<Mismatch>, ApplyError> {
    let after = (read_revision(db)? - RECENT_REVISIONS).max(meta.compact_revision().unwrap_or(0));
    let mut recent = Change::all_after(db, after)?.collect::<Result<Vec<_>, _>>()?;
    recent.retain(|change| !change.id.tombstone);
    // For each key and value, how many records and how many requests have it.
    let mut counts = HashMap::<_, (u32, u32)>::new();
    recent
        .iter()
        .for_each(|change| counts.entry((change.kv.key, change.kv.value)).or_default().0 += 1);
    let mut keys_with_kept_value = HashSet::new();
    for entry in past.iter() {
        Request::of(&entry)?.visit_operations(&mut |op| match op {
            Op::Put(put) if put.ignore_value => _ = keys_with_kept_value.insert(put.key),
            Op::Put(put) => _ = counts.entry((put.key, put.value)).and_modify(|count| count.1 += 1),
            _ => {}
        });
    }
    let mut matches = 0;
    for Change { kv, .. } in recent {
        match counts[&(kv.key, kv.value)] {
            (1, 1) => matches += 1,
            (_, 0) if matches >= MATCHES_MIN && !keys_with_kept_value.contains(kv.key) => {
                return Ok(Some(Mismatch::Altered { revision: kv.mod_revision }));
            }
            _ => {}
        }
    }
    Ok(None)
}

/// Applies what comes after the entry that made the newest record to the database as it is. etcd did so too, and the
/// database has no later record, so it must change nothing.
fn find_lost_write<'a>(
    db: &Db<'a>,
    meta: &Meta,
    past: &Entries<'a>,
    later: &Entries<'a>,
    is_forked: bool,
) -> Result<Option<Mismatch>, ApplyError> {
    let last_write = find_last_known_write(db, meta, past, later)?;
    // After a fork, a record that no entry has made is not necessarily older than the log.
    let Some(last_write) = last_write.filter(|index| *index > 0 || !is_forked) else {
        return Ok(None);
    };
    let rest = past.after(last_write);
    // Alarms and permissions make etcd refuse writes, and the database only tells of those at its end.
    let changes_rules = |request: &Request<'_>| {
        matches!(request, Request::Alarm(a) if a.changes()) || matches!(request, Request::Auth(_))
    };
    let rest = rest.after(find_last(&rest, changes_rules)?.unwrap_or(0));
    let mut state = StateMachine::before(db, &rest)?;
    // A lease that is in the database now may have come after a put that was refused for want of it.
    for entry in rest.iter() {
        if let Request::LeaseGrant(grant) = Request::of(&entry)? {
            state.store.leases.remove(grant.id);
        }
    }
    for entry in rest.iter() {
        if let Some(lost) = state.apply(&entry)?.first() {
            return Ok(Some(Mismatch::Lacks { revision: lost.revision() }));
        }
    }
    Ok(None)
}

/// The index of the last entry that may have written what the database has, or 0 if it is before the log; `None` if that
/// cannot be told.
fn find_last_known_write(
    db: &Db<'_>,
    meta: &Meta,
    past: &Entries<'_>,
    later: &Entries<'_>,
) -> Result<Option<u64>, ApplyError> {
    let compacted = meta.compact_revision().unwrap_or(0);
    if let Some(newest) = Change::newest_in(db)?.filter(|newest| newest.revision() >= compacted) {
        return Ok(find_last(past, |request| may_have_made(request, &newest))?.or(Some(0)));
    }
    if compacted == 0 {
        return Ok(Some(0));
    }
    // The newest records are gone, as they were tombstones: nothing was written since that compaction.
    let compacts = |request: &Request<'_>| matches!(request, Request::Compaction(c) if c.revision == compacted);
    let index = find_last(past, compacts)?;
    // 3.4 stores a compaction before it counts its entry.
    let is_later = index.is_none() && find_last(later, compacts)?.is_some();
    Ok((!is_later).then_some(index.unwrap_or(0)))
}

fn find_last(
    entries: &Entries<'_>,
    wanted: impl Fn(&Request<'_>) -> bool,
) -> Result<Option<u64>, ApplyError> {
    for entry in entries.iter_back() {
        if wanted(&Request::of(&entry)?) {
            return Ok(Some(entry.index));
        }
    }
    Ok(None)
}

/// Whether the request, applied to some store, writes this record.
fn may_have_made(request: &Request<'_>, change: &Change<'_>) -> bool {
    let mut may = change.id.tombstone && matches!(request, Request::LeaseRevoke(_));
    request.visit_operations(&mut |op| may |= op.may_have_made(change));
    may
}
