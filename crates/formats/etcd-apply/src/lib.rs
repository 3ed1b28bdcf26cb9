//! Raft entries applied to an etcd database offline.
//!
//! etcd commits to bbolt every 100 ms or 10,000 operations, so the database of a member that was
//! killed lacks the newest writes, though they were acknowledged: they are only in the WAL. When etcd
//! starts it applies them again, and so does [`apply`], without running etcd:
//!
//! ```text
//!            consistent_index        commit   last entry
//!   WAL   ... e e e | e e e e e e e e e | e e |
//!   db    ----------|
//!   [`apply`]       |------------------------>|  = Applied: records to append to `key`, and
//!                                                rows of the other buckets
//! ```
//!
//! The commit in the log is no bound of what was acknowledged: raft writes it down with later
//! records, and a member that is killed has answered clients beyond it. So callers apply all entries,
//! unless a member goes back among others. One that was still in flight is as good as one whose answer
//! was lost: its client may find it done. Only among the logs of a majority can be seen that an entry
//! was dropped: raft elects the log whose last entry has the greatest term, then the greatest index.
//! [`RaftLog::join`] puts logs in that order.
//!
//! It is exact or it refuses. Every entry must be understood to the last byte; the rules of puts,
//! deletions, transactions, leases, alarms, compaction and permissions are those of etcd's own state machine,
//! down to the order of sub revisions. What depends on more than the database and the log (the salt
//! of a password in 3.4), or differs between versions of etcd, is a typed [`ApplyError`].
//!
//! A database that was torn by a power cut may look sound. [`compare_with_replay`] holds all of it against an older state
//! and the log since, [`check_newest_records`] its end against the log alone. One that is damaged still has [`Witnesses`] of
//! its history, and what else is left in its pages is for [`Salvage`], the one thing here that is not exact, and says so of
//! each key.
//!
//! Memory grows with the keys that the log touches, and neither with its length nor with the database: keys and values stay
//! where they are, and one pass over the bucket `key` gathers just the keys and leases that matter.

mod alarms;
mod align;
mod applied;
mod apply;
mod auth;
mod change;
mod compact;
mod compare;
mod database;
mod divergence;
mod error;
mod forced;
mod interest;
mod leases;
mod lost;
mod membership;
mod origin;
mod raft_log;
mod range;
mod request;
mod salvage;
mod store;
#[cfg(test)]
mod tests;
mod txn;
mod v2;
mod witnesses;
mod write_sample;

pub use align::{align_with_log, has_last_write};
pub use applied::{Applied, GUESSED_TTL_SECONDS};
pub use apply::{apply, apply_cluster_changes, consistent_index, read_revision};
pub use change::Change;
pub use compare::{Comparison, Mismatch, compare_with_replay};
pub use database::{DatabaseFile, WriteError, empty_database};
pub use divergence::Divergence;
pub use error::{ApplyError, Impossible};
pub use forced::{ends_in_dropped_entry, forced_removal, last_forced_entry};
pub use lost::{check_end_after_fork, check_newest_records, has_last_write_of};
pub use raft_log::RaftLog;
pub use request::{is_key_write, list_put_keys, request_id};
pub use salvage::{Doubt, KeyVerdict, MemberList, Salvage, SalvageReport, Salvaged, Unrelated};
pub use v2::{V2_KEYS_ROOT, V2Write, is_v2_client_request};
pub use witnesses::Witnesses;
pub use write_sample::WriteSample;
