//! Fills holes from the write-ahead log of a member, which etcd's compaction does not touch.

use crate::{BlockDraft, Change, HistoryAccess, HistoryError, RevisionChanges, run_blocking};
use backup::Watcher;
use codec::Encoding;
use data_dir::{
    BackupHash, KnownData, LoggedRevision, OfflineError, RevisionsAbsent, StoppedMember,
    visit_revisions, visit_revisions_after,
};
use etcd_schema::MemberId;
use jiff::Timestamp;
use repository::{
    Manifest,
    history::{Block, BlockIndex, RevisionRange, TimelineHistory},
    listing::Listing,
};
use snapshot::{DigestRule, Snapshot, Verified};
use std::{fmt::Display, path::PathBuf, sync::Arc};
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
        member: StoppedMember,
        encoding: &Encoding,
    ) -> Result<RevisionRange, HistoryError> {
        let indexes = self.read_indexes(timeline, RevisionRange { last: gap.after, ..gap }).await?;
        let previous = indexes
            .into_iter()
            .filter(|index| index.revisions().last == gap.after)
            .max_by_key(|index| index.until);
        let previous = previous.ok_or_else(|| HistoryError::Unreadable {
            missing: gap,
            why: "the segment that ends at that revision is damaged".to_owned(),
        })?;

        let behind =
            timeline.segments.iter().filter(|segment| segment.name.revisions.after >= gap.last);
        let ended = behind.map(|segment| segment.name.from).min().unwrap_or_else(Timestamp::now);
        let gap = Gap {
            revisions: gap,
            ended,
            previous,
            cluster: self.cluster.clone(),
            encoding: encoding.clone(),
            data_dir: member.data_dir.clone(),
        };
        let bases: Vec<_> =
            timeline.bases(listing).into_iter().map(|base| &base.manifest).collect();

        match self.fill_from_backup(&gap, &bases, member.clone()).await {
            // The log does not reach back to a backup that can be read. That is no damage.
            Err(HistoryError::Member(error)) if matches!(*error, OfflineError::NoState { .. }) => {}
            Ok(Err(RevisionsAbsent::Purged(_) | RevisionsAbsent::NoAnchor)) => {}
            filled => return filled?.map_err(|why| gap.explain(why)),
        }
        self.fill_from_history(&gap, timeline, &bases, member)
            .await?
            .map_err(|why| gap.explain(why))
    }

    /// Applies the log to the member's own database, to an empty one, or to a backup from etcd.
    async fn fill_from_backup(
        &self,
        gap: &Gap,
        bases: &[&Manifest],
        mut member: StoppedMember,
    ) -> FillOutcome {
        let after = gap.revisions.after;
        let members: Vec<_> = bases
            .iter()
            .flat_map(|base| &base.etcd.members)
            .filter_map(|member| MemberId::parse_key(member.id.as_bytes()).ok())
            .collect();
        // Manifests have the hashes, so the comparison needs no private key.
        let with_keys = bases.iter().map(|base| &base.etcd).filter(|etcd| etcd.live_keys > 0);
        let backups = with_keys.map(|etcd| BackupHash {
            revision: etcd.revision,
            compact_revision: Some(etcd.hash_kv.compact_revision.0).filter(|it| *it > 0),
            hash: etcd.hash_kv.hash,
        });
        let (checks_joint, temp_dir) = (gap.previous.fingerprint != 0, self.spool_dir.clone());
        let known = KnownData { members, backups: backups.collect(), checks_joint, temp_dir };
        let base = bases.iter().rfind(|base| base.etcd.revision <= after && has_raft_index(base));
        if let Some(base) =
            base.filter(|base| base.encryption.is_none() || !self.identities.is_empty())
        {
            member.bases.push(Arc::new(self.fetch_verified(base).await?));
        }
        self.store_revisions(gap, move |visit| visit_revisions(&member, after, &known, visit)).await
    }

    /// Replays history up to the gap, and applies the rest of the log to that.
    async fn fill_from_history(
        &self,
        gap: &Gap,
        timeline: &TimelineHistory,
        bases: &[&Manifest],
        member: StoppedMember,
    ) -> FillOutcome {
        let RevisionRange { after, last } = gap.revisions;
        let runs = timeline.runs();
        let run = runs.iter().find(|run| run.reaches(after));
        let leads_to_gap = |base: &&&Manifest| {
            base.etcd.revision <= after && run.is_some_and(|run| run.reaches(base.etcd.revision))
        };
        let Some(base) = bases.iter().rfind(leads_to_gap) else {
            return Err(
                gap.explain("no base backup reaches that revision; fill the earlier gap first")
            );
        };
        let state = self.replay_for_fill(base, timeline.start.id, after).await?;
        let mut later =
            bases.iter().filter(|base| base.etcd.revision > after && has_raft_index(base));
        let later = match later
            .clone()
            .find(|base| base.etcd.revision >= last)
            .or_else(|| later.next_back())
        {
            Some(base) => Some(self.fetch_verified(base).await?),
            None => None,
        };
        let (cluster_id, dir) = (timeline.start.cluster_id.clone(), self.spool_dir.clone());
        self.store_revisions(gap, move |visit| {
            let later = later.as_ref().map(Snapshot::<Verified>::db);
            visit_revisions_after(&member, &state.db(), later.as_ref(), &cluster_id, &dir, visit)
        })
        .await
    }

    async fn fetch_verified(&self, base: &Manifest) -> Result<Snapshot<Verified>, HistoryError> {
        let fetched = self.fetch_backup(base, &Watcher::none()).await?;
        Ok(run_blocking(move || fetched.verify(DigestRule::Required, &mut drop)).await?)
    }

    /// Stores the revisions of the gap that `read` shows, which may block.
    async fn store_revisions(
        &self,
        gap: &Gap,
        read: impl FnOnce(&mut dyn FnMut(LoggedRevision)) -> LogOutcome + Send + 'static,
    ) -> FillOutcome {
        let (blocks, mut sealed) = mpsc::channel(1);
        let filler =
            GapFiller { gap: gap.clone(), draft: BlockDraft::after(&gap.previous), blocks };
        let storing = async move {
            while let Some(block) = sealed.recv().await {
                self.repository.write_segment(&self.cluster, &[block]).await?;
            }
            Ok(())
        };
        let (filled, stored) =
            futures::join!(run_blocking(move || filler.copy_from(read)), storing);
        stored.and(filled)
    }
}

/// Only a backup from etcd knows its place in the log.
fn has_raft_index(base: &Manifest) -> bool {
    base.is_of_live_cluster()
}

type LogOutcome = Result<Result<(), RevisionsAbsent>, OfflineError>;

/// The revisions that were added, or why the member does not have them.
type FillOutcome = Result<Result<RevisionRange, RevisionsAbsent>, HistoryError>;

#[derive(Clone)]
struct Gap {
    revisions: RevisionRange,
    /// Nothing in the gap was written later.
    ended: Timestamp,
    /// The block that ends where the gap begins.
    previous: BlockIndex,
    cluster: repository::ClusterName,
    encoding: Encoding,
    data_dir: PathBuf,
}

impl Gap {
    fn explain(&self, why: impl Display) -> HistoryError {
        HistoryError::UnfitLog {
            path: self.data_dir.clone(),
            after: self.revisions.after,
            why: why.to_string(),
        }
    }
}

struct GapFiller {
    gap: Gap,
    draft: BlockDraft,
    blocks: mpsc::Sender<Block>,
}

impl GapFiller {
    fn copy_from(
        mut self,
        read: impl FnOnce(&mut dyn FnMut(LoggedRevision)) -> LogOutcome,
    ) -> FillOutcome {
        let (RevisionRange { after, last }, mut outcome) = (self.gap.revisions, Ok(()));
        let visited = read(&mut |logged| {
            if outcome.is_ok() && logged.revision <= last {
                outcome = self
                    .add(logged)
                    .map_err(|why| self.gap.explain(why))
                    .and_then(|()| if self.draft.is_full() { self.send() } else { Ok(()) });
            }
        });
        if let Err(absent) = visited.map_err(Box::new)? {
            return Ok(Err(absent));
        }
        outcome?;
        if !self.draft.index.times.is_empty() {
            self.send()?;
        }
        Ok(Ok(RevisionRange { after, last: self.draft.index.after }))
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
                logged.written.latest.map_or(self.gap.ended, |latest| latest.min(self.gap.ended)),
            );
        } else if logged.revision != self.gap.revisions.after
            || ![0, changes.fingerprint()].contains(&self.gap.previous.fingerprint)
        {
            return Err(format!(
                "its revision {} differs from the recorded history",
                logged.revision
            ));
        }
        Ok(())
    }

    fn send(&mut self) -> Result<(), HistoryError> {
        // If nobody takes it, the store has failed, and that is the error that is told.
        let _ = self
            .blocks
            .blocking_send(self.draft.take().seal(&self.gap.cluster, &self.gap.encoding)?);
        Ok(())
    }
}
