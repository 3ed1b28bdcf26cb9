//! Parses a listing of a history directory.

use super::{ListedSegment, RevisionRange, SegmentName, TimelineId, Verdict};
use stores::StoredObject;

/// How many objects a bucket lists in one response.
pub(super) const RESPONSE_OBJECTS: usize = 1000;

/// Sorts after every timeline's directory, and before `marks/` and `timelines/`.
pub(super) const METADATA_START: &str = "m";

/// The objects in a history directory, by kind.
#[derive(Clone, Debug, Default)]
pub(super) struct HistoryNames {
    pub(super) segments: Vec<ListedSegment>,
    /// How many stored segments `segments` stands for.
    pub(super) count: usize,
    pub(super) verdicts: Vec<(TimelineId, (Verdict, RevisionRange))>,
    pub(super) others: Vec<StoredObject>,
}

impl HistoryNames {
    pub(super) fn parse(folder: &str, objects: &[StoredObject]) -> Self {
        let mut names = Self::default();
        for object in objects {
            let name = object.path.strip_prefix(folder).unwrap_or_default();
            if let Some(name) = SegmentName::parse(name) {
                names.segments.push(ListedSegment { name, bytes: object.bytes });
            } else if let Some(verdict) = Verdict::parse(name) {
                names.verdicts.push(verdict);
            } else {
                names.others.push(object.clone());
            }
        }
        names.segments.sort();
        Self { count: names.segments.len(), ..names }
    }
}
