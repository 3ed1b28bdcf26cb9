//! Fills holes from the write-ahead log of a member, which etcd's compaction does not touch.

use crate::{BlockDraft, Change, HistoryAccess, HistoryError, RevisionChanges, run_blocking};
use backup::Watcher;
use codec::Encoding;
use data_dir::{LoggedRevision, StoppedMember, visit_revisions};
use etcd_schema::MemberId;
use jiff::Timestamp;
use repository::{
    history::{Block, BlockIndex, RevisionRange, TimelineHistory},
    listing::Listing,
    manifest::Source,
};
use snapshot::DigestRule;
use std::sync::Arc;
use tokio::sync::mpsc;

impl HistoryAccess {
    /// Copies what the newest timeline lacks, between its segments and after them, from a member's data directory. The member may
    /// be running. Returns for each gap what was added, or why nothing was.
    pub async fn fill(
        &self,
        member: &StoppedMember,
        encoding: &Encoding,
    ) -> Result<Vec<Result<RevisionRange, HistoryError>>, HistoryError> {
        let (catalog, listing) = self.list().await?;
        let timeline = catalog.timelines.iter().rfind(|timeline| !timeline.segments.is_empty());
        let timeline =
            timeline.ok_or_else(|| HistoryError::NoHistory { cluster: self.cluster.clone() })?;
        let mut results = Vec::new();
        for gap in timeline.list_gaps() {
            results.push(self.fill_gap(timeline, &listing, gap, member.clone(), encoding).await);
        }
        Ok(results)
    }

    pub(crate) async fn fill_gap(
        &self,
        timeline: &TimelineHistory,
        listing: &Listing,
        gap: RevisionRange,
        mut member: StoppedMember,
        encoding: &Encoding,
    ) -> Result<RevisionRange, HistoryError> {
        let indexes =
            self.read_indexes(timeline.start.id, RevisionRange { last: gap.after, ..gap }).await?;
        let previous = indexes
            .into_iter()
            .filter(|index| index.revisions().last == gap.after)
            .max_by_key(|index| index.until);
        let previous = previous.ok_or_else(|| HistoryError::Unreadable {
            missing: gap,
            why: "the segment that ends there is damaged".to_owned(),
        })?;

        // A log that has lost its beginning needs a state from before the gap, and only one from etcd knows its place in the log.
        let bases = timeline.bases(listing).into_iter().map(|base| &base.manifest);
        let members = bases
            .clone()
            .flat_map(|base| &base.etcd.members)
            .filter_map(|member| MemberId::parse_key(member.id.as_bytes()).ok())
            .collect();
        let base = bases.rev().find(|base| {
            base.etcd.revision <= gap.after && matches!(base.source, Source::Live { .. })
        });
        if let Some(base) =
            base.filter(|base| base.encryption.is_none() || !self.identities.is_empty())
        {
            let fetched = self.fetch_backup(base, &Watcher::none()).await?;
            member.bases.push(Arc::new(
                run_blocking(move || fetched.verify(DigestRule::Required, &mut drop)).await?,
            ));
        }
        let behind =
            timeline.segments.iter().filter(|segment| segment.name.revisions.after >= gap.last);
        let ended = behind.map(|segment| segment.name.from).min().unwrap_or_else(Timestamp::now);

        let (blocks, mut sealed) = mpsc::channel(1);
        let filler = GapFiller {
            gap,
            ended,
            members,
            draft: BlockDraft::after(&previous),
            previous,
            encoding: encoding.clone(),
            blocks,
        };
        let storing = async move {
            while let Some(block) = sealed.recv().await {
                self.repository.write_segment(&self.cluster, &[block]).await?;
            }
            Ok(())
        };
        let (filled, stored) =
            futures::join!(run_blocking(move || filler.copy_from(&member)), storing);
        stored.and(filled)
    }
}

struct GapFiller {
    gap: RevisionRange,
    /// Nothing in the gap was written later.
    ended: Timestamp,
    /// The members that the timeline's cluster has had.
    members: Vec<MemberId>,
    /// The block that ends where the gap begins.
    previous: BlockIndex,
    draft: BlockDraft,
    encoding: Encoding,
    blocks: mpsc::Sender<Block>,
}

impl GapFiller {
    fn copy_from(mut self, member: &StoppedMember) -> Result<RevisionRange, HistoryError> {
        let (after, mut outcome) = (self.gap.after, Ok(()));
        let unfit = |why| HistoryError::UnfitLog { path: member.data_dir.clone(), after, why };
        let visited = visit_revisions(member, after, &self.members.clone(), &mut |logged| {
            if outcome.is_ok() && logged.revision <= self.gap.last {
                outcome = self
                    .add(logged)
                    .map_err(unfit)
                    .and_then(|()| if self.draft.is_full() { self.send() } else { Ok(()) });
            }
        });
        visited.map_err(Box::new)?.map_err(|why| unfit(why.to_string()))?;
        outcome?;
        if !self.draft.index.times.is_empty() {
            self.send()?;
        }
        Ok(RevisionRange { after, last: self.draft.index.after })
    }

    fn add(&mut self, logged: LoggedRevision) -> Result<(), String> {
        let changes = logged.changes.into_iter().map(|change| Change {
            record: change.record.into(),
            is_delete: change.is_delete,
            lease_ttl: change.lease_ttl,
        });
        let changes = RevisionChanges { changes: changes.collect() };
        if logged.revision == self.draft.index.revisions().last.saturating_add(1) {
            self.draft.push(
                changes,
                logged.written.latest.map_or(self.ended, |latest| latest.min(self.ended)),
            );
        } else if logged.revision != self.gap.after
            || ![0, changes.fingerprint()].contains(&self.previous.fingerprint)
        {
            return Err(format!("its revision {} is of another past", logged.revision));
        }
        Ok(())
    }

    fn send(&mut self) -> Result<(), HistoryError> {
        // If nobody takes it, the store has failed, and that is the error that is told.
        let _ = self.blocks.blocking_send(self.draft.take().seal(&self.encoding)?);
        Ok(())
    }
}
