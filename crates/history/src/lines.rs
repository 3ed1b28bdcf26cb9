//! Corrects the candidates for `latest` with what only the blocks of history show: a backup that
//! seems to continue a timeline can be of a clone.

use crate::{ChosenPoint, HistoryAccess, HistoryError, other_timelines::Candidates};
use jiff::Timestamp;
use repository::{
    history::Stretch,
    lineage::{DataLine, SeveralLines},
};

impl HistoryAccess {
    /// `listed` has the candidates that the listings show, if there is more than the `chosen` one.
    pub(crate) async fn check_lines(
        &self,
        listed: Option<SeveralLines>,
        chosen: &ChosenPoint,
        from: &Candidates<'_>,
        now: Timestamp,
    ) -> Result<Option<SeveralLines>, HistoryError> {
        let (listing, is_ambiguous) = (from.listing, listed.is_some());
        let candidates = match listed {
            Some(several) => several.lines,
            None if chosen.replay.is_none() => vec![DataLine::new(listing, &chosen.backup, None)],
            None => return Ok(None),
        };
        let mut lines = Vec::new();
        for line in candidates {
            let is_own = |stretch: &&Stretch<'_>| {
                stretch.revisions.after <= line.revision
                    && stretch.timeline.bases(listing).iter().any(|base| base.id() == line.backup)
            };
            if let Some(backup) = listing.get(line.backup)
                && let Some(stretch) = from.stretches.iter().rfind(is_own)
                && !from.catalog.shared.contains(&stretch.timeline.start.id)
            {
                let replays = line.revision > backup.manifest.etcd.revision;
                let last = line.revision.min(stretch.revisions.last);
                if (replays || self.is_ahead(stretch.timeline, &backup.manifest).await?)
                    && let base = self.choose_base(stretch, last).await?
                    && base.id() != backup.id()
                {
                    let recorded = DataLine::new(listing, base, Some((last, stretch.until())));
                    lines.push(DataLine { end: line.end, ..recorded });
                    if replays {
                        continue;
                    }
                }
            }
            lines.push(line);
        }
        Ok((is_ambiguous || lines.len() > 1).then(|| SeveralLines::new(listing, lines, now)))
    }
}
