//! A new base that is made of the last one and the history since, without a word to etcd. Only a proved state becomes one.

use crate::{
    HistoryAccess, HistoryError, ProofOptions, ProofOutcome, run_blocking, state::ReplayPurpose,
};
use backup::{Job, RunPulse, Source, Watcher};
use repository::{
    Manifest,
    history::{RevisionRange, TimelineId},
};
use snapshot::DigestRule;
use std::sync::Arc;
use tokio::sync::{Semaphore, SemaphorePermit};

/// A decoder in the blocking pool waits for file reads in the same pool. Too many at once would
/// fill a bounded pool and deadlock.
static REPLAYS: Semaphore = Semaphore::const_new(8);

impl HistoryAccess {
    /// Reads these revisions, and fails if any is not authenticated, or cannot be read.
    pub async fn authenticate(
        &self,
        timeline: TimelineId,
        revisions: RevisionRange,
    ) -> Result<(), HistoryError> {
        let _turn = REPLAYS.acquire().await;
        self.read_changes(timeline, revisions, |reader| reader.visit(|_, _, _| Ok(()))).await?;
        Ok(())
    }

    /// Proves the newest history and stores its last proved state as a backup, unless the newest base has that already.
    pub async fn make_base(
        &self,
        target: backup::Target,
        options: backup::Options,
        interrupted: impl Future<Output = ()>,
    ) -> Result<Option<Manifest>, HistoryError> {
        // The result gets the target's tags, so its parts must be authenticated with those keys
        // too.
        let mut keys = self.repository.keys().clone();
        keys.extend(&target.encoding.tag_keys);
        let access = Self { repository: self.repository.clone().with_keys(&keys), ..self.clone() };
        let mut interrupted = std::pin::pin!(interrupted);
        let source = tokio::select! {
            () = &mut interrupted => return Err(Box::new(backup::BackupError::Interrupted).into()),
            source = access.replay_next_base() => source?,
        };
        let Some(source) = source else { return Ok(None) };
        store_base(
            Job { cluster: self.cluster.clone(), source, targets: vec![target], options },
            None,
            interrupted,
        )
        .await
        .map(Some)
    }

    pub(crate) async fn replay_next_base(&self) -> Result<Option<Source>, HistoryError> {
        let _turn = REPLAYS.acquire().await;
        let report = self.verify(ProofOptions { again: false, record: true }).await?;
        let (catalog, listing) = self.list().await?;
        let stretch = catalog
            .stretches(&listing)
            .pop()
            .ok_or_else(|| HistoryError::NoHistory { cluster: self.cluster.clone() })?;
        let base = &self.choose_base(&stretch, stretch.revisions.last).await?.manifest;
        for (timeline, missing, outcome) in &report.results {
            // Damage before the base is not on the way.
            if let ProofOutcome::Damaged(why) = outcome
                && *timeline == stretch.timeline.start.id
                && missing.last > base.etcd.revision
            {
                return Err(HistoryError::Unreadable { missing: *missing, why: why.clone() });
            }
        }
        let is_on_the_way = |(timeline, error): &(TimelineId, HistoryError)| {
            matches!(error, HistoryError::Unauthenticated { missing, .. }
                if *timeline == stretch.timeline.start.id && missing.last > base.etcd.revision)
        };
        if let Some((_, error)) = report.unauthenticated.into_iter().find(is_on_the_way) {
            return Err(error);
        }
        let proved = report.results.iter().filter(|(timeline, _, outcome)| {
            *timeline == stretch.timeline.start.id && *outcome == ProofOutcome::Proved
        });
        let Some(revision) = proved
            .map(|(_, range, _)| range.last)
            .max()
            .filter(|revision| *revision > base.etcd.revision)
        else {
            return Ok(None);
        };
        let plan =
            self.plan_replay((&stretch, revision)).await?.replay.expect("it was just planned");
        let point =
            self.fetch_point(ReplayPurpose::Base, base, Some(&plan), &Watcher::none()).await?;
        if point.has_old_auth {
            let what =
                "the current users and roles; only a backup taken from etcd has them".to_owned();
            return Err(HistoryError::NoSuchPoint { cluster: self.cluster.clone(), what });
        }
        let etcd = point
            .cluster
            .map_or_else(|| base.etcd.clone(), |state| state.update_manifest(&base.etcd));
        let snapshot =
            run_blocking(move || point.snapshot.verify(DigestRule::Required, &mut drop)).await?;
        Ok(Some(Source::Replayed {
            snapshot: Arc::new(snapshot),
            base: Box::new(etcd),
            dated: plan.received.max(base.started),
        }))
    }
}

/// Runs a backup into one repository, and marks it as a base for history. If the store stops
/// responding, the backup frees its `slot` and keeps waiting.
pub(crate) async fn store_base(
    mut job: Job,
    slot: Option<SemaphorePermit<'_>>,
    interrupted: impl Future<Output = ()>,
) -> Result<Manifest, HistoryError> {
    job.options.history_base = true;
    let pulse = Arc::new(RunPulse::default());
    let watcher = pulse.watch_events(Watcher::none());
    let mut run = std::pin::pin!(backup::run(&job, &watcher, interrupted));
    let report = tokio::select! {
        report = &mut run => report,
        () = pulse.wait_for_silence(&*job.options.clock) => {
            drop(slot);
            run.await
        }
    };
    let mut report = report.map_err(Box::new)?;
    Ok(report.results.remove(0).result.map_err(Box::new)?)
}
