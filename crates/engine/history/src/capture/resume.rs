//! Finds where a recording begins: after what is stored or spooled, or on a new timeline.

use super::{
    Capture, CaptureEvent,
    recording::{Divergence, Recording, RecordingEnd},
};
use crate::{HistoryAccess, HistoryError, RecentWrites, WritesMatch};
use advice::{Explain, FailureKind};
use etcd_live::{Candidate, Connection, Header, LiveError};
use etcd_schema::ClusterId;
use jiff::Timestamp;
use repository::{
    Manifest, RepositoryError,
    history::{
        AuthState, BASE_SKEW_MAX, BlockIndex, HistoryCatalog, TimelineHistory, TimelineId,
        TimelineStart,
    },
    layout::MARKER,
    lineage::{Observation, Relation, relate},
    listing::Listing,
};
use std::time::Duration;
use tokio::time::timeout;
use units::Revision;

/// How long a capture that can resume from its spool waits for the store's first response.
const STORE_PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Where a recording begins.
pub(super) struct RecordingStart {
    /// The index of the block before its first one.
    pub(super) index: BlockIndex,
    pub(super) cluster_id: ClusterId,
}

/// The cluster as it is now.
pub(super) struct LiveState {
    pub(super) connection: Connection,
    pub(super) header: Header,
    /// When it was asked.
    time: Timestamp,
    auth_fingerprint: Option<u32>,
    /// Whether the member may compute a hash, which blocks its writes.
    may_hash: bool,
}

impl Capture<'_> {
    /// Like [`find_start`](Self::find_start), but does not wait for the retries of a silent store
    /// if etcd can confirm that it continues the spool. Later starts must not do this: a slow store
    /// would send them back to the timeline that they have just left.
    pub(super) async fn find_first_start(&self) -> Result<RecordingStart, HistoryError> {
        let (live, spooled) = (self.ask_cluster().await?, self.read_spool_end()?);
        if let Some(index) = &spooled
            && index.fingerprint != 0
            && self.is_store_silent().await
            && live.can_repeat(index.revisions().last).await
        {
            return Ok(live.start_after(self.resume_spool(index.clone())));
        }
        self.choose_start(&live, spooled, None).await
    }

    /// `ended` is a timeline that the cluster has left, and how that was seen.
    pub(super) async fn find_start(
        &self,
        ended: Option<&(TimelineId, Divergence)>,
    ) -> Result<RecordingStart, HistoryError> {
        let live = self.ask_cluster().await?;
        self.choose_start(&live, self.read_spool_end()?, ended).await
    }

    /// Call this before reading the repository: what leaves the spool meanwhile is there by then.
    fn read_spool_end(&self) -> Result<Option<BlockIndex>, HistoryError> {
        let names = self.spool.list()?;
        let last_live = names.iter().max_by_key(|name| name.until).map(|name| name.timeline);
        let spooled = names.iter().rfind(|name| Some(name.timeline) == last_live);
        let spooled = spooled.map(|name| self.spool.read(name)).transpose()?;
        Ok(spooled.and_then(|mut blocks| blocks.pop()).map(|block| block.index))
    }

    async fn is_store_silent(&self) -> bool {
        match timeout(STORE_PROBE_TIMEOUT, self.job.target.store.size(MARKER)).await {
            Ok(response) => response.is_err_and(|error| error.is_unreachable()),
            Err(_) => true,
        }
    }

    fn resume_spool(&self, index: BlockIndex) -> BlockIndex {
        let (timeline, after) = (index.timeline, index.revisions().last);
        (self.tell)(CaptureEvent::Resumed { timeline, after });
        index
    }

    async fn choose_start(
        &self,
        live: &LiveState,
        spooled: Option<BlockIndex>,
        ended: Option<&(TimelineId, Divergence)>,
    ) -> Result<RecordingStart, HistoryError> {
        // A disk that is not mounted looks like a repository that is gone.
        let is_outage = |error: &HistoryError| {
            error.kind() == FailureKind::StoreUnreachable
                || matches!(error, HistoryError::Repository(RepositoryError::Gone { .. }))
        };
        let index = match (self.find_stored_start(live, spooled.as_ref(), ended).await, spooled) {
            // The watch will show by the fingerprint whether this is still the same cluster.
            (Err(error), Some(spooled))
                if is_outage(&error) && ended.is_none() && spooled.fingerprint != 0 =>
            {
                self.resume_spool(spooled)
            }
            (found, _) => found?,
        };
        Ok(live.start_after(index))
    }

    pub(super) async fn ask_cluster(&self) -> Result<LiveState, HistoryError> {
        let mut candidates =
            etcd_live::choose(&self.job.connector, &self.job.endpoints).await?.candidates;
        let versions = std::collections::BTreeSet::from_iter(
            candidates.iter().map(|member| member.status.version.clone()),
        );
        for version in versions {
            if let Some(mended_in) = etcd_live::find_release_with_sound_watch(&version) {
                (self.tell)(CaptureEvent::LossyRelease { version, mended_in });
            }
        }
        for Candidate { connection, .. } in &candidates {
            // A member that fails here is reported by its watcher.
            if connection.is_proxy().await.unwrap_or(false) {
                connection.refuse_namespace().await?;
                (self.tell)(CaptureEvent::Proxy(connection.endpoint().clone()));
            }
        }
        let may_hash = self.job.options.full_hash_kv || candidates[0].status.is_cheap_to_hash();
        let (connection, time) = (candidates.swap_remove(0).connection, Timestamp::now());
        let header = connection.read_agreed_header().await?;
        Ok(LiveState {
            header,
            time,
            auth_fingerprint: connection.read_auth_fingerprint().await.ok().map(|auth| auth.value),
            connection,
            may_hash,
        })
    }

    async fn find_stored_start(
        &self,
        live: &LiveState,
        spooled: Option<&BlockIndex>,
        ended: Option<&(TimelineId, Divergence)>,
    ) -> Result<BlockIndex, HistoryError> {
        let access = self.open_or_create_history(live.time).await?;
        self.guard(&access.repository).await?;
        if ended.is_none()
            && let Some(index) = self.continue_long_timeline(&access, spooled, live).await?
        {
            return Ok(index);
        }
        loop {
            let (catalog, listing) = access.list().await?;
            let divergence: Divergence =
                match (catalog.timeline_of_cluster(&live.header.cluster_id.to_string()), ended) {
                    (None, _) if catalog.timelines.is_empty() => {
                        "the first capture".to_owned().into()
                    }
                    (None, _) if !catalog.undescribed.is_empty() => {
                        "the description and base backups of the previous timeline were deleted"
                            .to_owned()
                            .into()
                    }
                    (None, _) => {
                        format!("the cluster has the new id {}", live.header.cluster_id).into()
                    }
                    (Some(timeline), _) if catalog.shared.contains(&timeline.start.id) => {
                        Divergence::of_clone(None)
                    }
                    (Some(timeline), Some((id, reason))) if timeline.start.id == *id => {
                        reason.clone()
                    }
                    (Some(timeline), _) => {
                        let base = timeline.bases(&listing).pop().map(|base| &base.manifest);
                        let mut found =
                            live.find_divergence(&access, timeline, base, &catalog, &listing).await;
                        if found.is_none() {
                            found =
                                live.find_other_writer(&access, timeline, &catalog, &listing).await;
                        }
                        match found {
                            Some(reason) => reason,
                            None => {
                                return self
                                    .continue_timeline(&access, timeline, base, spooled, live)
                                    .await;
                            }
                        }
                    }
                };
            if let Some(index) =
                self.begin_timeline(&access, &catalog, &listing, divergence, live).await?
            {
                return Ok(index);
            }
        }
    }

    /// Resumes without a full listing. Any other decision is left to one.
    async fn continue_long_timeline(
        &self,
        access: &HistoryAccess,
        spooled: Option<&BlockIndex>,
        live: &LiveState,
    ) -> Result<Option<BlockIndex>, HistoryError> {
        let HistoryAccess { repository, cluster, .. } = access;
        let (id, point) = (live.header.cluster_id.to_string(), (live.header.revision, live.time));
        let Some(catalog) = repository.history_near_end(cluster, &id, point).await? else {
            return Ok(None);
        };
        let Some(timeline) = catalog.timeline_of_cluster(&id) else { return Ok(None) };
        // Only the earlier timelines show whether a copy has started this one.
        let may_be_copy = timeline.start.relation == Some(Relation::RolledBack);
        if may_be_copy || catalog.shared.contains(&timeline.start.id) {
            return Ok(None);
        }
        let listing = repository.backups(cluster).await?;
        let base = timeline.bases(&listing).pop().map(|base| &base.manifest);
        if live.find_divergence(access, timeline, base, &catalog, &listing).await.is_some() {
            return Ok(None);
        }
        self.continue_timeline(access, timeline, base, spooled, live).await.map(Some)
    }

    async fn continue_timeline(
        &self,
        access: &HistoryAccess,
        timeline: &TimelineHistory,
        base: Option<&Manifest>,
        spooled: Option<&BlockIndex>,
        live: &LiveState,
    ) -> Result<BlockIndex, HistoryError> {
        let id = timeline.start.id;
        let mut ends = Vec::from_iter(spooled.filter(|index| index.timeline == id).cloned());
        if let Some(last) = timeline.last_segment() {
            // What a damaged segment has lost is asked for again.
            ends.push(live.index_at(id, last.revisions.after, id.began));
            ends.extend(
                access
                    .repository
                    .read_segment(&access.cluster, last)
                    .await?
                    .0
                    .into_iter()
                    .map(|block| block.index),
            );
        }
        let index = ends
            .into_iter()
            .max_by_key(|index| (index.revisions().last, index.until))
            .unwrap_or_else(|| live.index_after(id, base));
        (self.tell)(CaptureEvent::Resumed { timeline: id, after: index.revisions().last });
        Ok(index)
    }

    /// Returns nothing if another capture was faster.
    async fn begin_timeline(
        &self,
        access: &HistoryAccess,
        catalog: &HistoryCatalog,
        listing: &Listing,
        Divergence { relation, forked_at, reason }: Divergence,
        live: &LiveState,
    ) -> Result<Option<BlockIndex>, HistoryError> {
        let cluster_id = live.header.cluster_id.to_string();
        // The newest backup is taken for the base if etcd confirms it, and there are no users that may have changed since.
        let may_reuse =
            catalog.timeline_of_cluster(&cluster_id).is_none() && live.auth_fingerprint == Some(0);
        let base = match listing
            .backups
            .first()
            .filter(|backup| may_reuse && backup.unfit_reason().is_none())
            .map(|backup| &backup.manifest)
        {
            Some(base)
                if base.etcd.cluster_id.as_ref() == Some(&cluster_id)
                    && live.has_state_of(base).await == Some(true) =>
            {
                Some(base)
            }
            _ => None,
        };
        let mut start = TimelineStart::new(
            catalog.next_number,
            base.map_or(live.time, |base| base.started.min(live.time)),
            cluster_id,
            reason,
        );
        start.relation = relation;
        start.forked_at = forked_at;
        start.continues = Some(Box::pin(live.list_continued(access, catalog, listing)).await);
        if access.repository.begin_timeline(&access.cluster, &start).await? != start {
            return Ok(None);
        }
        let index = live.index_after(start.id, base);
        self.started.set(Some(start.id));
        (self.tell)(CaptureEvent::TimelineBegan(start));
        Ok(Some(index))
    }
}

impl Recording<'_> {
    /// Ends the recording if the revisions up to `lost` were never written: each takes a raft
    /// entry, so a log with fewer entries was started by a restore that bumped the revision.
    /// Only etcdutl's way of restoring needs this, as Lifeboat's changes the cluster ID.
    pub(super) async fn end_if_bumped(
        &self,
        connection: &Connection,
        lost: Revision,
    ) -> Result<(), LiveError> {
        let (status, recorded) = (connection.status().await?, self.last_revision());
        if lost > recorded && lost.writes_since(recorded) > status.raft_index {
            let reason = format!(
                "the cluster was restored: its revision was bumped from {recorded} to {lost}"
            );
            self.end(RecordingEnd::Diverged(Divergence {
                relation: Some(Relation::Restored),
                ..reason.into()
            }));
            std::future::pending::<()>().await;
        }
        Ok(())
    }
}

impl LiveState {
    fn start_after(&self, index: BlockIndex) -> RecordingStart {
        // A clock that was once far ahead must not date all that follows.
        let (until, caught_up) = (index.until.min(self.time), index.caught_up.min(self.time));
        let index = BlockIndex { until, caught_up, ..index };
        RecordingStart { index, cluster_id: self.header.cluster_id }
    }

    /// Whether a watch can deliver this revision again, to be compared with its fingerprint.
    async fn can_repeat(&self, revision: Revision) -> bool {
        let before = Revision(revision.0 - 1);
        revision <= self.header.revision
            && self.connection.find_compact_revision(before).await.is_ok_and(|to| to == before)
    }

    /// Explains why the cluster cannot continue the timeline that has its id, if backups or the last changes show that.
    async fn find_divergence(
        &self,
        access: &HistoryAccess,
        timeline: &TimelineHistory,
        base: Option<&Manifest>,
        catalog: &HistoryCatalog,
        listing: &Listing,
    ) -> Option<Divergence> {
        if let Some(base) = base
            && self.has_state_of(base).await == Some(false)
        {
            let reason = format!("the cluster's history differs from that of backup {}", base.id);
            return Some(Divergence::rolled_back(reason));
        }
        let Some(end) = timeline.last_segment() else {
            let is_left = timeline.start.id.number + 1 < catalog.next_number;
            let id = self.header.cluster_id;
            return (base.is_none() && is_left)
                .then(|| format!("the cluster has the id {id} of a pruned timeline").into());
        };
        let recent = RecentWrites::of(access, timeline);
        if let WritesMatch::Differs(revision) =
            recent.compare(&self.connection, self.header.revision).await
        {
            let reason = format!("the cluster's revision {revision} differs from the recorded one");
            return Some(Divergence::rolled_back(reason));
        }
        // After a compaction the watch cannot show that the cluster went back and caught up again.
        let cluster_id = Some(timeline.start.cluster_id.as_str());
        let recorded =
            Observation { revision: end.revisions.last, cluster_id, ..Default::default() };
        let later = listing.backups.iter().map(|backup| &backup.manifest).filter(|backup| {
            let is_after_end = match backup.history {
                Some(seen) => seen.timeline == timeline.start.id && backup.is_behind_history(),
                None => {
                    backup.started.duration_since(end.until) > BASE_SKEW_MAX
                        && backup.started <= self.time
                }
            };
            is_after_end
                && backup.etcd.cluster_id.as_deref() == cluster_id
                && backup.etcd.doubt.is_none()
                && (backup.is_behind_history()
                    || relate(&recorded, &Observation::of(backup), None).0 == Relation::RolledBack)
        });
        let fallen = later.max_by_key(|backup| backup.position())?;
        (self.has_state_of(fallen).await != Some(false)).then(|| {
            Divergence::rolled_back(format!(
                "the cluster went back: backup {} lacks the recorded revision {}",
                fallen.id, end.revisions.last
            ))
        })
    }

    /// Whether the cluster has the backup's hash at the backup's revision. After a compaction that cannot be told,
    /// and a large database is not hashed.
    pub(super) async fn has_state_of(&self, backup: &Manifest) -> Option<bool> {
        if !self.may_hash {
            return None;
        }
        backup::has_state_of(&self.connection, backup).await.ok()?
    }

    /// Begins after the base. If there is none yet it begins now, so that a compaction cannot overtake a slow backup.
    fn index_after(&self, timeline: TimelineId, base: Option<&Manifest>) -> BlockIndex {
        match base {
            Some(base) => self.index_at(timeline, base.etcd.revision, base.started),
            None => self.index_at(timeline, self.header.revision, self.time),
        }
    }

    fn index_at(&self, timeline: TimelineId, after: Revision, until: Timestamp) -> BlockIndex {
        let auth =
            AuthState { fingerprint: self.auth_fingerprint.unwrap_or(0), ..AuthState::default() };
        BlockIndex {
            timeline,
            after,
            times: Vec::new(),
            until,
            caught_up: until,
            fingerprint: 0,
            auth,
        }
    }
}
