//! Committed entries that etcd has dropped when it truncated its WAL.
//!
//! A record with a zeroed sector looks like a torn last write to etcd, whatever follows it. At its
//! start, etcd copies the segment to `NAME.wal.broken`, and truncates the original at that record.

use crate::{
    files::{MemberFiles, WalExtent, list_names, map_if_there},
    log::MemberLog,
    member::StoppedMember,
};
use bolt::Db;
use etcd_apply::{consistent_index, is_key_write, list_put_keys};
use etcd_raftfiles::wal::{Entries, Segment, WalParts};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, path::PathBuf};

const EXAMPLE_KEYS_MAX: usize = 5;

/// Committed entries that only a `.broken` file has, because new entries have taken their place.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct TruncatedWal {
    /// The `.broken` file.
    pub file: PathBuf,
    /// The last entry before the damage.
    pub kept_index: u64,
    /// The last entry that the file records as committed.
    pub committed_index: u64,
    /// The number of keys that the readable entries after the damage put.
    pub key_count: usize,
    /// The first of those keys, escaped.
    pub example_keys: Vec<String>,
}

/// Returns the truncations that have lost committed entries. Takes no lock, and skips what is
/// unreadable.
pub fn list_wal_truncations(member: &StoppedMember) -> Vec<TruncatedWal> {
    let names = list_names::<String>(&member.log_dir()).unwrap_or_default();
    names.iter().filter_map(|name| examine_file(member, name)).collect()
}

fn examine_file(member: &StoppedMember, file_name: &str) -> Option<TruncatedWal> {
    let name = file_name.strip_suffix(".broken")?.parse().ok()?;
    let file = member.log_dir().join(file_name);
    let bytes = map_if_there(&file).ok()??;
    let old = WalParts::read(&[Segment { name, bytes: &bytes }]).ok()?;
    let (kept, dropped) = old.parts.split_first()?;
    // A torn last write was never committed, so no later record says that it was.
    let state = dropped.iter().rev().find_map(|part| part.hard_state)?;
    if state.commit <= kept.last_index {
        return None;
    }

    let files = MemberFiles::open_unlocked(member, WalExtent::All).ok()?;
    let log = MemberLog::read(&files, &[]).ok()?;
    let later = log.stretches[0].entries.after(kept.last_index);
    // Other members would have sent the same entries again, with their old terms.
    let last_replaced = later.up_to(state.commit).iter_back().next()?;
    let is_replaced = log.metadata() == kept.metadata && last_replaced.term > state.term;
    if !is_replaced || had_applied(&files, &later, state.commit) {
        return None;
    }

    let entries = dropped.iter().flat_map(|part| part.entries.iter());
    let committed = entries.filter(|entry| entry.index <= state.commit);
    let keys = BTreeSet::from_iter(committed.flat_map(|entry| list_put_keys(&entry)));
    let examples = keys.iter().take(EXAMPLE_KEYS_MAX);
    Some(TruncatedWal {
        file,
        kept_index: kept.last_index,
        committed_index: state.commit,
        key_count: keys.len(),
        example_keys: examples.map(|key| key.escape_ascii().to_string()).collect(),
    })
}

/// Whether the database already had the entries up to `index`. etcd then skips the `later` ones up
/// to that index, and serves no client until it has announced itself in an entry after it.
fn had_applied(files: &MemberFiles, later: &Entries<'_>, index: u64) -> bool {
    if let Some(first_write) = later.iter().find(is_key_write) {
        return first_write.index > index + 1;
    }
    let database = Db::open(files.database_bytes()).ok();
    database.is_some_and(|db| consistent_index(&db).is_ok_and(|applied| applied >= index))
}
