//! History encrypted to other keys.
//!
//! ```text
//!   1. each segment gets a twin for the new keys, which is read back
//!   2. the caller encrypts the backups anew
//!   3. under the writer's lease, each segment whose twin is still there is deleted
//! ```
//!
//! So after a stop at any instant, the keys that open a backup also open the history after it. The lease keeps two runs for
//! different keys from deleting each other's twins. A twin has as many blocks as its original, so no merge takes it for a part.

use super::{
    Block, ListedSegment, SegmentName, VanishedSegments,
    rewrite::{Resealer, RewriteError},
};
use crate::{
    ClusterName, Repository, RepositoryError,
    lease::{Holder, SystemClock, Terms, WriterLease},
};
use codec::{Encoding, Identities};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};
use stores::StoreError;

/// The rekeying of one cluster's history.
#[derive(Debug)]
pub struct HistoryRekey<'a> {
    repository: &'a Repository,
    cluster: &'a ClusterName,
    resealer: Resealer<'a>,
    /// The twin of each segment that was read. One that has the new keys is its own.
    twins: BTreeMap<SegmentName, SegmentName>,
    report: RekeyedHistory,
}

/// What became of history.
#[derive(Debug, Default)]
pub struct RekeyedHistory {
    /// How many segments were replaced.
    pub segments: usize,
    /// Segments that stay as they are, because they are damaged.
    pub damaged: BTreeSet<SegmentName>,
    /// Objects that the store keeps for now; old keys still open them.
    pub locked: Vec<String>,
}

impl<'a> HistoryRekey<'a> {
    /// Writes all history for the recipients of `encoding`, and deletes nothing.
    pub async fn begin(
        repository: &'a Repository,
        cluster: &'a ClusterName,
        identities: &'a Identities,
        encoding: &'a Encoding,
    ) -> Result<Self, RewriteError> {
        let mut rekey = Self {
            repository,
            cluster,
            resealer: Resealer::new(repository, cluster, identities, encoding).await?,
            twins: BTreeMap::new(),
            report: RekeyedHistory::default(),
        };
        rekey.write_twins().await?;
        Ok(rekey)
    }

    /// Does the same for what was stored meanwhile, and deletes what other keys can read.
    pub async fn finish(mut self, terms: Terms) -> Result<RekeyedHistory, RewriteError> {
        let (store, clock) = (self.repository.store(), Arc::new(SystemClock::default()));
        let lease =
            WriterLease::acquire(store, self.cluster, &Holder::this_process(), terms, clock)
                .await?;
        let deleted = lease.keep(self.delete_originals()).await;
        // Should it fail, the next writer waits until the lease ends.
        let _ = lease.release().await;
        deleted?.map(|()| self.report)
    }

    async fn delete_originals(&mut self) -> Result<(), RewriteError> {
        self.write_twins().await?;
        for (original, _) in self.twins.iter().filter(|(original, twin)| original != twin) {
            let path = original.path(self.cluster);
            match self.repository.store().delete(&path).await {
                Err(StoreError::Locked { .. }) => self.report.locked.push(path),
                deleted => deleted?,
            }
            self.report.segments += 1;
        }
        Ok(())
    }

    async fn write_twins(&mut self) -> Result<(), RewriteError> {
        let mut vanished = VanishedSegments::default();
        loop {
            match self.write_listed_twins().await {
                Err(RewriteError::Repository(RepositoryError::Store(error)))
                    if vanished.should_list_again(&error) => {}
                written => return written,
            }
        }
    }

    async fn write_listed_twins(&mut self) -> Result<(), RewriteError> {
        let mut catalog = self.repository.history(self.cluster).await?;
        if let Some(error) = catalog.unreadable.pop() {
            return Err(error.into());
        }
        let listed: BTreeSet<_> = catalog
            .timelines
            .iter()
            .flat_map(|timeline| &timeline.segments)
            .map(|segment| segment.name)
            .collect();
        self.twins.retain(|original, twin| listed.contains(original) && listed.contains(twin));
        for timeline in &catalog.timelines {
            for alike in timeline.segments.chunk_by(|one, next| one.name.span() == next.name.span())
            {
                if !alike.iter().all(|segment| self.twins.contains_key(&segment.name)) {
                    self.pair_segments(alike).await?;
                }
            }
        }
        Ok(())
    }

    /// Finds or writes the twins of segments with the same revisions and times. There are several after a run that was stopped.
    async fn pair_segments(&mut self, alike: &[ListedSegment]) -> Result<(), RewriteError> {
        let (mut new, mut old) = (Vec::new(), Vec::new());
        for &ListedSegment { name, .. } in alike {
            match self.repository.read_segment(self.cluster, name).await? {
                (_, Some(_)) => self.report.damaged.extend([name]),
                (blocks, None)
                    if blocks
                        .iter()
                        .all(|block| block.is_sealed_for(&self.resealer.encoding.recipients)) =>
                {
                    new.push((name, blocks));
                }
                (blocks, None) => old.push((name, blocks)),
            }
        }
        let mut unopened = None;
        for (name, blocks) in &old {
            if find_twin(&new, blocks).is_none() {
                match self.resealer.reseal(*name, blocks).await {
                    Ok(blocks) => new.push((self.store_twin(&blocks).await?, blocks)),
                    // A run for yet other keys may have left it, beside one that can be opened.
                    Err(error) => unopened = Some(error),
                }
            }
        }
        for (name, blocks) in &old {
            let Some(twin) = find_twin(&new, blocks) else {
                return Err(unopened.expect("what was opened has a twin"));
            };
            self.twins.insert(*name, twin);
        }
        self.twins.extend(new.iter().map(|(name, _)| (*name, *name)));
        Ok(())
    }

    async fn store_twin(&self, blocks: &[Block]) -> Result<SegmentName, RewriteError> {
        let name = self
            .repository
            .rewrite_segment(self.cluster, blocks, self.resealer.encoding.bandwidth.as_ref())
            .await?;
        self.repository.prove_segment(self.cluster, name).await.map(|()| name)
    }
}

fn find_twin(segments: &[(SegmentName, Vec<Block>)], blocks: &[Block]) -> Option<SegmentName> {
    let is_twin = |others: &[Block]| {
        others.len() == blocks.len()
            && others.iter().zip(blocks).all(|(other, block)| other.is_copy_of(block))
    };
    segments.iter().find(|(_, others)| is_twin(others)).map(|(name, _)| *name)
}
