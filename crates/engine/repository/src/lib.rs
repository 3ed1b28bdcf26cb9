//! Backups in an object store: where they lie, what is known of them, how long they are kept.
//!
//! ```text
//!   <root>/lifeboat.json                                   what this is, and its format
//!   <root>/<cluster>/cluster.json                          which cluster the first backup was of
//!   <root>/<cluster>/snapshots/<revision>-<time>/db.zst[.age]     an etcd snapshot, compressed
//!                                               /include.tar.zst[.age]   files beside it
//!                                               /manifest.json     written last: it is the commit
//!                                               /damaged.json      a later check found it damaged
//!   <root>/<cluster>/history/                              the changes between backups; see `history`
//!   <root>/<cluster>/keep/<name>.json                      pins
//!   <root>/<cluster>/anew/<revision>-<time>.json          the cluster began anew with that backup
//!   <root>/<cluster>/anew/<revision>-<time>.pruned        Lifeboat has deleted that backup
//!   <root>/<cluster>/anew/<digest>.adopted-…               vouches for untagged data; see `adoption`
//!   <root>/<cluster>/checks/<time>-<share>.json            what `verify` has read back, and when
//!   <root>/<cluster>/drills/<time>-<id>-<result>.json      reports of restore drills
//!   <root>/<cluster>/index/<time>.jsonl.zst                copies of the manifests, for a fast listing
//!   <root>/<cluster>/status/<backup>/<writer>-<number>.json   what each writer knows; see `reports`
//!   <root>/<cluster>/writer/<number>.json                  who may write now
//! ```
//!
//! * Objects are created, never overwritten; see [`stores`].
//! * Any object may expire. Readers need only backups and segments, and writers recreate the rest.
//! * A directory without a manifest is not a backup.
//! * Nothing depends on the time at which a store says that an object was changed.
//!
//! **Invariant:** this crate knows no etcd. What it says of revisions and hashes is what it was told.

pub mod adoption;
pub mod anew;
pub mod authentication;
pub mod checks;
pub mod copy;
pub mod drills;
pub mod history;
pub mod keep;
pub mod layout;
pub mod lease;
pub mod lineage;
pub mod listing;
pub mod manifest;
mod name;
pub mod needs;
mod newness;
pub mod prune;
pub mod rekey;
pub mod reports;
pub mod repository;
mod reservation;
pub mod retention;
mod rotation;
pub mod search;
mod unmarked;

pub use manifest::Manifest;
pub use name::{BackupId, ClusterName, NameError};
pub use newness::Newness;
pub use repository::{Repository, RepositoryError, advise_view};
