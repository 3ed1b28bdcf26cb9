//! Lists recorded changes a page at a time, the newest first. That needs no base.

use crate::{HistoryAccess, HistoryError};
use data_dir::{ChangePage, ChangeQuery, TimeBounds};
use etcd_schema::KeyValue;
use repository::history::{RevisionRange, TimelineHistory};
use std::collections::BTreeMap;
use units::Revision;

/// The most segments that are read in one step back. The times of all their revisions are in memory at once.
const STEP_SEGMENTS_MAX: usize = 32;

impl HistoryAccess {
    /// Lists changes of the timeline with that number, or of the newest. Both bounds of a change's time are when it was received.
    pub async fn list_changes(
        &self,
        number: Option<u32>,
        query: &ChangeQuery,
    ) -> Result<ChangePage, HistoryError> {
        let (catalog, cluster) =
            (self.repository.history(&self.cluster).await?, self.cluster.clone());
        let mut stored = catalog.timelines.iter().filter(|timeline| !timeline.segments.is_empty());
        let timeline = match number {
            None => stored.next_back().ok_or(HistoryError::NoHistory { cluster })?,
            Some(number) => stored
                .rfind(|timeline| timeline.start.id.number == number)
                .ok_or(HistoryError::NoSuchPoint { cluster, what: format!("timeline {number}") })?,
        };
        let mut page = self.read_page(timeline, query).await?;
        if let Some(earlier) = stored.next_back().filter(|_| !page.has_more) {
            let (this, earlier) = (timeline.start.id.number, earlier.start.id.number);
            page.warnings.push(format!(
                "reached the start of timeline {this}; timeline {earlier} has earlier changes"
            ));
        }
        Ok(page)
    }

    async fn read_page(
        &self,
        timeline: &TimelineHistory,
        query: &ChangeQuery,
    ) -> Result<ChangePage, HistoryError> {
        let newest = timeline.last_segment().map(|last| last.revisions.last).unwrap_or_default();
        let mut page = ChangePage { newest, ..ChangePage::default() };
        let mut unread = newest.min(Revision(query.before.0 - 1));
        for step in plan_steps(timeline, unread) {
            if page.changes.len() >= query.limit {
                page.has_more = true;
                break;
            }
            page.warnings.extend(report_gap(step.last, unread));
            let query = ChangeQuery { limit: query.limit - page.changes.len(), ..query.clone() };
            let older = self.read_step(timeline, step, query).await?;
            page.changes.extend(older.changes);
            page.warnings.extend(older.warnings);
            (page.has_more, unread) = (older.has_more, step.after);
        }
        // The segments before a gap may have no changes, and so no step.
        if let Some(first) = timeline.segments.first().filter(|_| !page.has_more) {
            page.warnings.extend(report_gap(first.name.revisions.after, unread));
        }
        Ok(page)
    }

    async fn read_step(
        &self,
        timeline: &TimelineHistory,
        revisions: RevisionRange,
        query: ChangeQuery,
    ) -> Result<ChangePage, HistoryError> {
        let reading = self.read_changes(timeline.start.id, revisions, move |reader| {
            let mut page = ChangePage::default();
            let summary = reader.visit(|revision, changes, _| {
                for change in &changes.changes {
                    let kv = KeyValue::parse(&change.record).map_err(HistoryError::of_records)?;
                    page.add_change(&query, revision, &kv, change.is_delete);
                }
                Ok(())
            })?;
            Ok(ChangePage { warnings: summary.damage, ..page })
        });
        let mut page = reading.await?;
        let Some((oldest, newest)) = page.changes.back().zip(page.changes.front()) else {
            return Ok(page);
        };
        let indexes = self
            .read_indexes(timeline, RevisionRange { after: oldest.revision, last: newest.revision })
            .await?;
        let mut times: BTreeMap<_, _> =
            page.changes.iter().map(|change| (change.revision, None)).collect();
        for (revision, received) in indexes.iter().flat_map(|index| index.dated_revisions()) {
            // Of two captures, the one that had it first counts, as it does for a restore.
            times
                .entry(revision)
                .and_modify(|time| *time = Some(received.min(time.unwrap_or(received))));
        }
        for change in &mut page.changes {
            change.written =
                TimeBounds { earliest: times[&change.revision], latest: times[&change.revision] };
        }
        Ok(page)
    }
}

fn report_gap(after: Revision, last: Revision) -> Option<String> {
    (after < last).then(|| format!("history is missing {}", RevisionRange { after, last }))
}

/// Cuts what is recorded up to `last` into ranges, the newest first. They begin small, as most pages lie in the last segment.
fn plan_steps(timeline: &TimelineHistory, last: Revision) -> Vec<RevisionRange> {
    let (mut steps, mut segments) = (Vec::new(), 1);
    for run in timeline.runs().into_iter().rev() {
        let mut last = run.last.min(last);
        while run.after < last {
            let begun =
                timeline.segments.partition_point(|segment| segment.name.revisions.after < last);
            let after = timeline.segments[begun.saturating_sub(segments)]
                .name
                .revisions
                .after
                .max(run.after);
            steps.push(RevisionRange { after, last });
            (last, segments) = (after, STEP_SEGMENTS_MAX.min(2 * segments));
        }
    }
    steps
}
