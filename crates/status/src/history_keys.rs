//! Checks that the key of the latest base also decrypts the history after it.
//!
//! A capture that starts with other recipients creates a base of its own. So history with other
//! recipients either starts at the base, from a capture that was already running, or is at the end.
//! Only those two places are read, which normally takes two requests.

use crate::ClusterFacts;
use repository::{
    BackupId, Manifest, Repository,
    history::{ListedSegment, RevisionRange, SegmentName, TimelineId, find_latest},
};
use units::Revision;

/// History with other recipients that continues for more segments is reported without reading on.
const READS_MAX: usize = 100;

/// Returns the latest base if a later revision is stored only for other recipients.
pub(crate) async fn find_base_with_other_keys(
    repository: &Repository,
    facts: &ClusterFacts,
) -> Option<BackupId> {
    let stretches = facts.catalog.stretches(&facts.listing);
    let stretch = find_latest(&stretches)?;
    let (base, until) = (&stretch.last_base().manifest, stretch.until());
    let needed = RevisionRange { after: base.etcd.revision, ..stretch.revisions };
    let has_later_backup = (facts.listing.backups.iter())
        .any(|it| it.unfit_reason().is_none() && it.manifest.started > until);
    if base.encryption.is_none() || needed.is_empty() || has_later_backup {
        return None;
    }
    if has_other_keys(repository, base, &stretch.timeline.segments, needed).await == Some(false) {
        return None;
    }
    // The names may be those of a summary, or the segments may have been merged since.
    let segments = list_segments(repository, base, stretch.timeline.start.id, needed).await?;
    has_other_keys(repository, base, &segments, needed).await?.then_some(base.id)
}

async fn list_segments(
    repository: &Repository,
    base: &Manifest,
    timeline: TimelineId,
    needed: RevisionRange,
) -> Option<Vec<ListedSegment>> {
    let lister = repository.start_history_listing(&base.cluster).await.ok()?;
    if let Some(segments) = lister.list_along(timeline, needed).await.ok()? {
        return Some(segments);
    }
    let catalog = lister.list_all().await.ok()?;
    Some(catalog.timeline(timeline)?.segments.clone())
}

/// Follows the blocks with other recipients for as long as a second capture has the same revisions.
/// Returns `None` if a segment cannot be fetched. Damage is for a verification to find.
async fn has_other_keys(
    repository: &Repository,
    base: &Manifest,
    segments: &[ListedSegment],
    needed: RevisionRange,
) -> Option<bool> {
    let (mut read, mut same, mut other) = (Vec::<SegmentName>::new(), Vec::new(), Vec::new());
    for mut revision in [needed.first(), needed.last] {
        while revision <= needed.last {
            for segment in segments {
                if !has(segment.name.revisions, revision) || read.contains(&segment.name) {
                    continue;
                }
                if read.len() == READS_MAX {
                    return Some(true);
                }
                read.push(segment.name);
                let (blocks, _) =
                    repository.read_segment(&base.cluster, segment.name).await.ok()?;
                for block in blocks {
                    let ranges = if block.has_other_keys(base) { &mut other } else { &mut same };
                    ranges.push(block.index.revisions());
                }
            }
            if find_end(&other, revision).is_none() {
                break;
            }
            match find_end(&same, revision) {
                Some(end) if end < needed.last => revision = end.saturating_add(1),
                Some(_) => break,
                None => return Some(true),
            }
        }
    }
    Some(false)
}

fn has(range: RevisionRange, revision: Revision) -> bool {
    range.after < revision && revision <= range.last
}

/// The furthest end of the ranges that have this revision.
fn find_end(ranges: &[RevisionRange], revision: Revision) -> Option<Revision> {
    ranges.iter().filter(|range| has(**range, revision)).map(|range| range.last).max()
}
