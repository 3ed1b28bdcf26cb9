//! The changes between backups, as a repository keeps them.
//!
//! ```text
//!   <cluster>/history/timelines/<number>.json                    revisions can be compared within one timeline
//!   <cluster>/history/<timeline>/<revisions>-<times>-<digest>.log   a segment: a row of blocks
//!   <cluster>/history/<timeline>/<revisions>.proved, .damaged    what a verification has found; .pruned: what is no hole
//!   <cluster>/history/marks/<name>.json                          named points, and holds of running restores
//! ```
//!
//! Names say what a segment covers, so one listing tells what can be restored. Revisions and times are not encrypted, so
//! segments are merged and pruned without a key. What is inside a block is known to the crate `history` alone.

mod block;
mod catalog;
mod checksums;
mod confirmed;
mod copy;
mod mark;
mod merge;
mod names;
mod partial;
mod position;
mod range;
mod rekey;
mod retention;
mod rewrite;
mod search;
mod segment_name;
mod shared;
mod status;
mod succession;
mod summary;
mod survey;
mod tags;
mod timeline;
mod undescribed;
mod vanished;
mod writers;

#[cfg(test)]
mod tests;

pub use block::{
    AuthState, BLOCK_BYTES_MAX, Block, BlockError, BlockIndex, EMPTY_BLOCK_BYTES, read_blocks,
};
pub use catalog::{
    BASE_SKEW_MAX, HistoryCatalog, ListedSegment, Stretch, TimelineHistory, Verdict,
};
pub use checksums::{ChecksummedRange, SegmentFindings};
pub use copy::{CopiedHistory, HistoryCopy};
pub use mark::Mark;
pub use merge::SEGMENT_BYTES_MAX;
pub use partial::HistoryLister;
pub use position::HistoryPosition;
pub use range::RevisionRange;
pub use rekey::{HistoryRekey, RekeyedHistory};
pub(crate) use retention::{OldHistory, list_doubted_bases, plan_retention};
pub use rewrite::{RewriteError, encrypt_plain_blocks};
pub use segment_name::SegmentName;
pub use shared::OVERLAP_MIN;
pub use status::{DatedRevision, HistoryStatus, Hole, StretchStatus, TimelineStatus};
pub use succession::{Standing, find_latest};
pub use survey::{HistorySurvey, HistorySurveyor, SurveyDetail};
pub use tags::{BlockCheck, tag_content};
pub(crate) use timeline::GUARD_PIN;
pub use timeline::{TimelineId, TimelineStart};
pub use vanished::VanishedSegments;
pub use writers::WriterChange;
