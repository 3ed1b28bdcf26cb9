//! History copied into another repository, from the oldest base that is there.
//!
//! A segment counts as present if the destination has one of the same revisions and times, since one that is encrypted anew has
//! another digest. The only thing that is ever deleted there is a segment whose blocks were read back in a merged one.

use super::{
    HistoryCatalog, RevisionRange, SegmentName, TimelineHistory, TimelineId, VanishedSegments,
    Verdict,
    rewrite::{Resealer, RewriteError},
};
use crate::{
    ClusterName, Repository, RepositoryError,
    copy::{CopyOptions, CopyStorage},
};
use jiff::Timestamp;
use std::{cmp::Reverse, collections::BTreeSet};
use stores::StoreError;
use units::Revision;

/// The copy of one cluster's history. Its backups are copied before.
#[derive(Debug)]
pub struct HistoryCopy<'a> {
    /// The repository of the originals.
    pub from: &'a Repository,
    /// The destination.
    pub to: &'a Repository,
    /// The cluster's name in both.
    pub cluster: &'a ClusterName,
    /// Segments that begin at this time or later are left out.
    pub until: Timestamp,
    /// How the copies are stored.
    pub options: &'a CopyOptions,
}

/// What became of history.
#[derive(Debug, Default)]
pub struct CopiedHistory {
    /// How many segments were copied.
    pub segments: usize,
    /// Their size in the destination.
    pub bytes: u64,
    /// Segments that were left out, because they are damaged.
    pub damaged: BTreeSet<SegmentName>,
    /// Marks that were not copied, because the destination has given their names to other points.
    pub marks_taken: Vec<RepositoryError>,
}

impl HistoryCopy<'_> {
    /// Copies what the destination lacks. Returns `None` if no history goes on from a backup that is there.
    pub async fn run(&self) -> Result<Option<CopiedHistory>, RewriteError> {
        let (mut copied, mut vanished) = (CopiedHistory::default(), VanishedSegments::default());
        loop {
            match self.copy_listed(&mut copied).await {
                Err(RewriteError::Repository(RepositoryError::Store(error)))
                    if vanished.should_list_again(&error) => {}
                has_history => return Ok(has_history?.then_some(copied)),
            }
        }
    }

    async fn copy_listed(&self, copied: &mut CopiedHistory) -> Result<bool, RewriteError> {
        let mut originals = self.from.history(self.cluster).await?;
        if let Some(error) = originals.unreadable.pop() {
            return Err(error.into());
        }
        if originals.timelines.is_empty() {
            return Ok(false);
        }
        let backups = self.to.backups(self.cluster).await?;
        let based = originals.timelines.iter().filter_map(|timeline| {
            let after = timeline.bases(&backups).first()?.manifest.etcd.revision;
            Some((timeline, RevisionRange { after, last: Revision::MAX }))
        });
        let wanted: Vec<_> = based.collect();
        if wanted.is_empty() {
            return Ok(false);
        }
        self.begin_timelines(&originals).await?;
        for (original, revisions) in wanted {
            let there = self.list_copies(original).await?;
            // Damage that came to the original later is none of a copy that was proved.
            let proved = there.ranges_with(Verdict::Proved);
            self.copy_verdicts(original, &there, |verdict, range| {
                verdict == Verdict::Damaged && !range.subtract(&proved).is_empty()
            })
            .await?;
            let is_secret =
                original.bases(&backups).iter().all(|base| base.manifest.encryption.is_some());
            self.copy_segments(original, &there, revisions, is_secret, copied).await?;

            let there = self.list_copies(original).await?;
            let runs = there.runs();
            self.copy_verdicts(original, &there, |verdict, range| match verdict {
                Verdict::Proved => range.subtract(&runs).is_empty(),
                Verdict::Pruned => range.touches(revisions),
                Verdict::Damaged => false,
            })
            .await?;
            self.note_never_copied(original, &there).await?;
            self.copy_marks(&originals, &there, revisions, copied).await?;
            match self.delete_merged_parts(original, &there).await {
                // An archive may refuse to delete. The parts do no harm there.
                Err(RepositoryError::Store(error)) if error.is_denied() => {}
                deleted => deleted?,
            }
        }
        Ok(true)
    }

    /// Begins all of them, also those without a base: each one ends the one before.
    async fn begin_timelines(&self, originals: &HistoryCatalog) -> Result<(), RewriteError> {
        let there = self.to.history(self.cluster).await?;
        let mut starts = Vec::from_iter(originals.timelines.iter().map(|timeline| &timeline.start));
        // In a view of a bucket that was emptied, timelines can share a number. The latest keeps it.
        starts.sort_by_key(|start| (start.id.number, Reverse(start.id.began)));
        for start in starts {
            let is_described =
                there.timeline(start.id).is_some() && !there.undescribed.contains(&start.id);
            if is_described || !start.is_cluster_known() {
                continue;
            }
            let number = start.id.number;
            let is_other =
                |id: &TimelineId| id.number == number && originals.timeline(*id).is_none();
            let conflict = || RewriteError::OtherHistory { cluster: self.cluster.clone(), number };
            if there.undescribed.iter().any(is_other) {
                return Err(conflict());
            }
            let stored = self.to.begin_timeline(self.cluster, start).await?;
            if stored.id != start.id && !is_other(&stored.id) {
                self.to.add_second_timeline(self.cluster, start).await?;
            } else if stored != *start {
                return Err(conflict());
            }
        }
        Ok(())
    }

    async fn list_copies(
        &self,
        original: &TimelineHistory,
    ) -> Result<TimelineHistory, RewriteError> {
        let (there, id) = (self.to.history(self.cluster).await?, original.start.id);
        there.timeline(id).cloned().ok_or_else(|| RewriteError::OtherHistory {
            cluster: self.cluster.clone(),
            number: id.number,
        })
    }

    async fn copy_segments(
        &self,
        original: &TimelineHistory,
        there: &TimelineHistory,
        revisions: RevisionRange,
        is_secret: bool,
        copied: &mut CopiedHistory,
    ) -> Result<(), RewriteError> {
        let present: BTreeSet<_> =
            there.segments.iter().map(|segment| segment.name.span()).collect();
        let resealer = match &self.options.storage {
            CopyStorage::Anew { encoding, identities } => {
                Some(Resealer::new(self.from, self.cluster, identities, encoding).await?)
            }
            CopyStorage::AsIs => None,
        };
        let names = original.segments_along(revisions).map(|segment| segment.name);
        for name in names.filter(|name| name.from < self.until && !present.contains(&name.span())) {
            let (mut blocks, None) = self.from.read_segment(self.cluster, name).await? else {
                copied.damaged.insert(name);
                continue;
            };
            let mut bandwidth = self.options.bandwidth.as_ref();
            if let Some(resealer) = &resealer {
                blocks = resealer.reseal(name, &blocks).await?;
                bandwidth = bandwidth.or(resealer.encoding.bandwidth.as_ref());
            } else if is_secret
                && blocks.iter().any(|block| {
                    !block.is_encrypted
                        && !block.index.times.is_empty()
                        && block.index.revisions().last > revisions.after
                })
            {
                return Err(RewriteError::Exposed { cluster: self.cluster.clone() });
            }
            let copy = self.to.rewrite_segment(self.cluster, &blocks, bandwidth).await?;
            if self.options.read_back {
                self.to.prove_segment(self.cluster, copy).await?;
            }
            copied.segments += 1;
            copied.bytes += blocks.iter().map(|block| block.bytes().len() as u64).sum::<u64>();
        }
        Ok(())
    }

    async fn copy_verdicts(
        &self,
        original: &TimelineHistory,
        there: &TimelineHistory,
        holds_there: impl Fn(Verdict, RevisionRange) -> bool,
    ) -> Result<(), RepositoryError> {
        for &(verdict, range) in
            original.verdicts.iter().filter(|noted| !there.verdicts.contains(noted))
        {
            if holds_there(verdict, range) {
                self.to.note_verdict(self.cluster, there, verdict, range).await?;
            }
        }
        Ok(())
    }

    /// Notes the revisions that the source pruned before they were copied: the copy has not lost them.
    async fn note_never_copied(
        &self,
        original: &TimelineHistory,
        there: &TimelineHistory,
    ) -> Result<(), RepositoryError> {
        let Some(oldest) = original.segments.first() else { return Ok(()) };
        let pruned =
            there.list_gaps().into_iter().filter(|gap| gap.last <= oldest.name.revisions.after);
        let proved = there.ranges_with(Verdict::Proved);
        for gap in pruned.flat_map(|gap| gap.subtract(&proved)) {
            self.to.note_verdict(self.cluster, there, Verdict::Pruned, gap).await?;
        }
        Ok(())
    }

    async fn copy_marks(
        &self,
        originals: &HistoryCatalog,
        there: &TimelineHistory,
        restorable: RevisionRange,
        copied: &mut CopiedHistory,
    ) -> Result<(), RepositoryError> {
        let runs = there.runs();
        for (name, mark) in originals.marks.iter().filter(|(_, mark)| mark.held_base.is_none()) {
            if mark.timeline == there.start.id
                && restorable.reaches(mark.revision)
                && runs.iter().any(|run| run.reaches(mark.revision))
            {
                match self.to.set_mark(self.cluster, name, mark).await {
                    Err(error @ RepositoryError::MarkTaken { .. }) => {
                        copied.marks_taken.push(error);
                    }
                    set => set?,
                }
            }
        }
        Ok(())
    }

    /// Deletes the copies of segments that were merged into larger ones since they were copied.
    async fn delete_merged_parts(
        &self,
        original: &TimelineHistory,
        there: &TimelineHistory,
    ) -> Result<(), RepositoryError> {
        let spans: BTreeSet<_> =
            original.segments.iter().map(|segment| segment.name.span()).collect();
        let (current, former): (Vec<_>, Vec<_>) = there
            .segments
            .iter()
            .copied()
            .partition(|segment| spans.contains(&segment.name.span()));
        for whole in
            current.iter().filter(|whole| former.iter().any(|part| whole.name.spans(&part.name)))
        {
            let Some(held) = self.to.read_if_sound(self.cluster, whole).await? else { continue };
            for part in former.iter().filter(|part| whole.name.spans(&part.name)) {
                let Some(blocks) = self.to.read_if_sound(self.cluster, part).await? else {
                    continue;
                };
                if blocks.iter().all(|block| held.iter().any(|held| held.is_copy_of(block))) {
                    match self.to.store().delete(&part.name.path(self.cluster)).await {
                        // A later run deletes them, when their lock has ended.
                        Err(StoreError::Locked { .. }) => return Ok(()),
                        deleted => deleted?,
                    }
                }
            }
        }
        Ok(())
    }
}
