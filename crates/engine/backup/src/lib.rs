//! One verified backup: from a live cluster, a file or a stopped member into repositories, and back out of them.
//!
//! * [`run()`] makes one backup of one cluster, into one repository or several.
//! * [`plain`] makes one as a plain file in a store, for who expects that there.
//! * [`verify_backup`](verify::verify_backup) reads a backup back, and proves it as it lies in the store.
//! * [`fetch()`](fetch::fetch) brings a snapshot to where it can be restored from.
//! * [`import`] takes what other tools have made.
//! * [`mod@include`] keeps files beside a snapshot, and gives them back.
//! * [`Spool`] lies between etcd and the stores.
//!
//! **Invariant:** nothing is printed here, and nothing is called a backup that was not proved.

mod error;
mod event;
mod facts;
pub mod fetch;
mod hashkv;
mod identity;
pub mod import;
pub mod include;
mod names;
mod objects;
mod pulse;
mod room;
mod run;
pub mod scratch;
mod spool;
pub mod verify;

pub use error::{BackupError, TargetError};
pub use event::{Event, Watcher};
pub use facts::{Facts, describe_member, doubt_of};
pub use hashkv::HashKvPolicy;
pub use identity::{find_kubernetes_uid, has_state_of, is_continued_by, read_kubernetes_uid};
pub use names::NameDoubt;
pub use objects::check_objects;
pub use pulse::{RunPulse, run_in_turn};
pub use run::{
    BackupReport, ExaminedFile, Job, LiveState, Options, Source, Target, TargetReport,
    TargetResult, Volume, VolumeCommands, VolumeError, has_backup_since, plain,
    refuse_replaced_keys, refuse_to_expose, run, run_and_tell,
};
pub use spool::{AttemptFate, Spool, SpoolError, SpoolReader, SpoolTail, TailError};
