//! Sizes, ages and revisions, as people write and read them.
//!
//! What etcd's tools read and write of durations is in `lifeboat`, and follows Go to the letter. Settings are read by `jiff`.

mod age;
mod bytes;
mod moment;
mod revision;

pub use age::humanize_age;
pub use bytes::{Letters, exact_bytes, humanize_bytes, parse_bytes, shortage};
pub use moment::{Moment, NotAMoment, age};
pub use revision::Revision;
