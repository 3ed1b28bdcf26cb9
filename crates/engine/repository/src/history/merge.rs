//! Merges short segments into those of five minutes, and these into those of an hour. Blocks stay as they are.
//!
//! One pass writes a merged segment, and the next one deletes its parts, after it has read them back in it. So a listing that
//! runs meanwhile sees the one or the others. Several may merge at once: a segment goes only for a larger one that has it all.

use super::{Block, ListedSegment, SegmentName, TimelineHistory};
use crate::{ClusterName, Repository, RepositoryError};
use jiff::Timestamp;
use stores::{ObjectLock, StoreError};

/// No merge makes a segment larger than this, because segments are read whole.
pub const SEGMENT_BYTES_MAX: u64 = 8 << 20;

/// The lengths that segments are merged to, in seconds.
const WINDOWS: [i64; 2] = [3600, 300];

/// How long after its end a window is left alone, for segments that are still on their way.
const SETTLE_SECONDS: i64 = 60;

impl Repository {
    /// Returns false under object lock, where a merge would only add copies, and `None` if that is
    /// unknown. Only a new segment is evidence: other objects may be older than the lock rule.
    pub async fn can_delete_segments(
        &self,
        cluster: &ClusterName,
        latest: Option<SegmentName>,
    ) -> Result<Option<bool>, RepositoryError> {
        let store = self.store();
        if store.is_directory() {
            return Ok(Some(true));
        }
        let Some(latest) = latest else { return Ok(None) };
        let path = latest.path(cluster);
        let is_open = match store.object_lock(Some(&path)).await {
            // Either the store reports no locks, or the segment is gone.
            Ok(ObjectLock::Untold) => store.size(&path).await.map(|_| true),
            lock => lock.map(|lock| lock == ObjectLock::Open),
        };
        match is_open {
            Err(error) if error.is_unreachable() => Err(error.into()),
            is_open => Ok(is_open.ok()),
        }
    }

    /// Makes one pass over a timeline. Damaged segments are left as they are, for a verification to find.
    /// A part is not downloaded if `find_copy` returns the blocks that match its name.
    pub async fn merge_segments(
        &self,
        cluster: &ClusterName,
        timeline: &TimelineHistory,
        now: Timestamp,
        find_copy: impl AsyncFn(SegmentName) -> Vec<Block>,
    ) -> Result<(), RepositoryError> {
        let remaining = self.delete_merged_parts(cluster, &timeline.segments).await?;
        'groups: for group in group_segments(&remaining, now) {
            let (mut blocks, mut first_copied) = (Vec::new(), None);
            for segment in &group {
                let copy = find_copy(segment.name).await;
                if SegmentName::of_blocks(&copy) == Some(segment.name) {
                    blocks.extend(copy);
                    first_copied.get_or_insert(segment.name);
                } else if let Some(stored) = self.read_if_sound(cluster, segment).await? {
                    blocks.extend(stored);
                } else {
                    continue 'groups;
                }
            }
            blocks.sort_by_key(|block| {
                (block.index.revisions(), block.index.until, block.bytes().clone())
            });
            blocks.dedup();
            // A copy must not undo a rekey or prune since the listing. Both delete the oldest
            // first.
            if let Some(part) = first_copied {
                match self.store().size(&part.path(cluster)).await {
                    Err(error) if error.is_not_found() => continue,
                    size => _ = size?,
                }
            }
            self.write_segment(cluster, &blocks).await?;
        }
        Ok(())
    }

    /// Deletes the segments whose blocks are all in a larger one, and returns the others.
    async fn delete_merged_parts(
        &self,
        cluster: &ClusterName,
        segments: &[ListedSegment],
    ) -> Result<Vec<ListedSegment>, RepositoryError> {
        let mut by_time = segments.to_vec();
        by_time.sort_by_key(|segment| (segment.name.from, u64::MAX - segment.bytes));
        let mut remaining = std::collections::BTreeSet::from_iter(segments.iter().copied());
        for (at, whole) in by_time.iter().enumerate() {
            let later =
                by_time[at + 1..].iter().take_while(|part| part.name.from <= whole.name.until);
            let parts: Vec<_> =
                later.filter(|part| remaining.contains(*part) && may_hold(whole, part)).collect();
            if parts.is_empty() {
                continue;
            }
            let Some(held) = self.read_if_sound(cluster, whole).await? else { continue };
            for part in parts {
                // With two captures, another's blocks may be between those of the part.
                let is_held = holds_in_a_row(&held, part)
                    || (self.read_if_sound(cluster, part).await?)
                        .is_some_and(|blocks| blocks.iter().all(|block| held.contains(block)));
                if is_held {
                    self.store().delete(&part.name.path(cluster)).await?;
                    remaining.remove(part);
                }
            }
        }
        Ok(remaining.into_iter().collect())
    }

    pub(super) async fn read_if_sound(
        &self,
        cluster: &ClusterName,
        segment: &ListedSegment,
    ) -> Result<Option<Vec<Block>>, RepositoryError> {
        match self.read_segment(cluster, segment.name).await {
            Ok((blocks, None)) => Ok(Some(blocks)),
            Ok(_) | Err(RepositoryError::Store(StoreError::NotFound { .. })) => Ok(None),
            Err(error) => Err(error),
        }
    }
}

fn may_hold(whole: &ListedSegment, part: &ListedSegment) -> bool {
    part.bytes < whole.bytes
        && part.name.until <= whole.name.until
        && whole.name.revisions.contains(part.name.revisions)
}

/// Returns true if consecutive blocks have the part's name, which includes a digest of its bytes.
fn holds_in_a_row(blocks: &[Block], part: &ListedSegment) -> bool {
    let starts_part = |at: &usize| {
        let index = &blocks[*at].index;
        index.after == part.name.revisions.after
            && *index.times.first().unwrap_or(&index.until) == part.name.from
    };
    (0..blocks.len()).filter(starts_part).any(|start| {
        let mut bytes = 0;
        let row = blocks[start..].iter().take_while(|block| {
            bytes += block.bytes().len() as u64;
            bytes <= part.bytes
        });
        SegmentName::of_blocks(&blocks[start..start + row.count()]) == Some(part.name)
    })
}

/// Groups of several segments that begin in one window of the past, leave no gap, and are small enough together.
fn group_segments(segments: &[ListedSegment], now: Timestamp) -> Vec<Vec<ListedSegment>> {
    // While history is encrypted anew, a segment has a twin. Merged, their changes would be there twice for good.
    let alike = segments.chunk_by(|one, next| one.name.span() == next.name.span());
    let mut segments: Vec<_> = alike.filter(|alike| alike.len() == 1).flatten().copied().collect();
    let find_window = |segment: &ListedSegment| {
        let mut windows =
            WINDOWS.iter().map(|length| (length, segment.name.from.as_second() / length));
        windows.find(|(length, number)| (number + 1) * *length + SETTLE_SECONDS <= now.as_second())
    };
    segments.retain(|segment| find_window(segment).is_some());
    segments.sort_by_key(|segment| (find_window(segment), segment.name));
    let mut groups: Vec<Vec<ListedSegment>> = Vec::new();
    for segment in segments {
        let fits = |group: &&mut Vec<ListedSegment>| {
            find_window(&group[0]) == find_window(&segment)
                && group.iter().any(|member| member.name.revisions.touches(segment.name.revisions))
                && group.iter().map(|member| member.bytes).sum::<u64>() + segment.bytes
                    <= SEGMENT_BYTES_MAX
        };
        match groups.last_mut().filter(fits) {
            Some(group) => group.push(segment),
            None => groups.push(vec![segment]),
        }
    }
    groups.retain(|group| group.len() > 1);
    groups
}
