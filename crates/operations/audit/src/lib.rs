//! Evidence for an audit: who changed or restored what, and how well each cluster was protected.
//!
//! A front end describes an operation in a [`Record`], and [`append`]s it when the operation has
//! ended. [`read_records`] returns the records of a period. [`read_report`] adds each cluster's
//! [`AchievedRpo`] and its drills.
//!
//! **Invariant:** records are only created, and no decision about a backup reads them.
//! **Invariant:** a record is not encrypted, so it has no key name, value, URL or error message.
//! **Invariant:** an append ends within [`APPEND_TIMEOUT`], and its failure fails no operation.
//! **Invariant:** a time without evidence never counts as protected.

mod delays;
mod period;
mod prunes;
mod record;
mod report;
mod rpo;
mod trail;

#[cfg(test)]
mod tests;

pub use delays::UploadDelays;
pub use period::{EmptyPeriod, Period};
pub use prunes::{PendingPrune, RoomPrunes};
pub use record::{Outcome, Record};
pub use report::{AuditReport, ClusterReport, ListedRecord, Problem, read_records, read_report};
pub use rpo::{AchievedRpo, RPO_METHOD, Span, format_seconds};
pub use trail::{APPEND_TIMEOUT, NotStored, append, log_unstored};
