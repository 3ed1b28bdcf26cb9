//! What the data directory of an etcd member still knows.
//!
//! ```text
//!   a base:  the database │ its previous commit │ nothing │ a backup │ another member's database
//!                                   │
//!   the log, with its holes filled ─┴─▶ a state, at any revision ──▶ save_offline: a snapshot
//!   from other members' logs                                     ├─▶ repair:       files that etcd starts on
//!                                                                └─▶ list_changes: what happened
//! ```
//!
//! **Invariant:** a state is exact, or its [`StateReport`] lists its losses, which a save or a
//! repair refuses unless they are accepted.
//! **Invariant:** no file that is read is ever written to; a repair keeps those that it replaces.

mod changes;
mod clock;
mod descent;
mod error;
mod files;
mod glance;
mod isolated;
mod key_search;
mod live_copy;
mod log;
mod losses;
mod member;
mod outline;
mod point;
mod raft_members;
pub mod repair;
mod report;
mod revisions;
mod save;
mod search;
mod truncated_wal;
mod v2_keys;

pub use changes::{
    ChangePage, ChangeQuery, ListedChange, list_changes, list_changes_of_snapshot, read_new_changes,
};
pub use clock::{Clock, TimeBounds};
pub use descent::lacks_sampled_write;
pub use error::OfflineError;
pub use etcd_apply::{Doubt, GUESSED_TTL_SECONDS, KeyVerdict, SalvageReport, WriteSample};
pub use glance::{Glance, glance};
pub use isolated::{READER_NAME, ReaderError, run_reader};
pub use key_search::{DeletionMark, KeySearch};
pub use member::{BackupSupply, StoppedMember, UseLog};
pub use outline::{Outline, StoreOutline, V2Outline, WalOutline, outline};
pub use point::{HistoryPoint, NotAPoint, PointError};
pub use raft_members::list_raft_members;
pub use report::{
    BaseOrigin, DatabaseCheck, Disagreement, LogLoss, ReachedPoint, Replayed, StateReport, TornTail,
};
pub use revisions::{
    BackupHash, KnownData, LoggedChange, LoggedRevision, RevisionsAbsent, visit_revisions,
    visit_revisions_after,
};
pub use save::{
    SaveOptions, SavedOffline, save_offline, save_offline_to_file, save_offline_to_writer,
};
pub use truncated_wal::{TruncatedWal, list_wal_truncations};
