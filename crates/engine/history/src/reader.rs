//! Reads a run of revisions out of segments that may overlap, be damaged, or be merged away meanwhile.
//!
//! Segments are fetched here, decoded on a second thread and used on a third, with short queues between them.

use crate::{
    BlockContent, Checkpoint, ClusterState, HistoryAccess, HistoryError, RevisionChanges,
    run_blocking, time_doubts::is_delayed,
};
use codec::Identities;
use data_dir::TimeBounds;
use etcd_schema::ClusterId;
use futures::future::join_all;
use jiff::Timestamp;
use repository::{
    ClusterName, RepositoryError,
    history::{
        Block, BlockCheck, BlockError, BlockIndex, EMPTY_BLOCK_BYTES, HistoryCatalog,
        ListedSegment, RevisionRange, SEGMENT_BYTES_MAX, SegmentName, TimelineHistory, TimelineId,
        VanishedSegments,
    },
};
use std::{
    cmp::Ordering,
    collections::{BTreeSet, VecDeque},
};
use stores::REQUESTS_PARALLEL;
use tokio::{runtime::Handle, sync::mpsc};
use units::Revision;

/// How many segments are read at each end of an idle period, and on each side of a time in it.
const IDLE_KEPT: usize = 32;

/// How many skipped blocks are remembered. An hour of a second capture has 360.
const UNOPENED_MAX: usize = 10_000;

/// Which segments a reader gets.
#[derive(Clone, Copy)]
pub(crate) enum SegmentSource<'a> {
    /// Enough to replay the revisions. Idle and overlapping segments may be skipped.
    Needed(TimelineId),
    /// Every segment of a complete listing, for verification.
    All(&'a TimelineHistory),
}

/// Which segments are fetched.
#[derive(Clone, Copy)]
struct Feed {
    timeline: TimelineId,
    revisions: RevisionRange,
    /// The time around which idle segments are needed.
    time: Option<Timestamp>,
    /// Whether only part of the timeline was listed.
    is_partial: bool,
    skips_idle: bool,
}

impl Feed {
    /// Returns true if the segment has needed changes, which an unlisted segment may have too.
    fn may_lack_copy_of(self, segment: SegmentName) -> bool {
        let (held, needed) = (segment.revisions, self.revisions);
        self.is_partial && held.after.max(needed.after) < held.last.min(needed.last)
    }
}

pub(crate) type FetchedSegment = (SegmentName, Vec<Block>, Option<BlockError>);

enum Decoded {
    Block(SegmentName, BlockIndex, BlockContent),
    Damage(SegmentName, String),
    /// No key opens the block, or it is not authenticated. Another segment may have its revisions:
    /// while history is encrypted again, or while an earlier release captures too.
    Unopened(RevisionRange, HistoryError),
}

/// The revisions that were asked for, on a thread that may block.
pub(crate) struct ChangeReader {
    decoded: mpsc::Receiver<Decoded>,
    revisions: RevisionRange,
}

/// What the segments have said beside their changes.
#[derive(Debug, Default)]
pub(crate) struct ReadSummary {
    /// The answers for revisions that were read.
    pub(crate) checkpoints: Vec<Checkpoint>,
    /// How far the cluster had compacted. Answers that were stored after the last revision do not count, so that hosts which
    /// replay one point at different times build the same.
    pub(crate) compacted: Revision,
    /// The latest sample from before the last revision. Like `compacted`, it never changes for a point.
    pub(crate) cluster: Option<ClusterState>,
    /// The latest sample that was taken while the cluster was at the last revision.
    pub(crate) final_cluster: Option<ClusterState>,
    /// The etcd cluster that the revisions are of, if they record it.
    pub(crate) cluster_id: Option<ClusterId>,
    /// The last revision that has a put.
    pub(crate) last_put: Revision,
    /// The largest database size in any sample that was read.
    pub(crate) largest_db_bytes: u64,
    /// When users or roles last changed, before the last revision.
    pub(crate) auth_changed: Timestamp,
    /// The checksum of the revision before the first, and the segment that has it.
    pub(crate) joint: Option<(u32, SegmentName)>,
    /// When the revision that is being visited was written.
    pub(crate) written: TimeBounds,
    /// Damaged segments that were not needed, because others have their revisions.
    pub(crate) damage: Vec<String>,
}

impl ReadSummary {
    fn add_cluster_state(&mut self, state: ClusterState, last: Revision) {
        self.largest_db_bytes = self.largest_db_bytes.max(state.db_bytes);
        let latest = match state.revision.cmp(&last.0) {
            Ordering::Less => {
                self.compacted = self.compacted.max(Revision(state.compact_revision));
                &mut self.cluster
            }
            Ordering::Equal => &mut self.final_cluster,
            Ordering::Greater => return,
        };
        if latest
            .as_ref()
            .is_none_or(|it| (it.revision, it.observed) <= (state.revision, state.observed))
        {
            *latest = Some(state);
        }
    }
}

impl HistoryAccess {
    /// Lets `consume` read these revisions.
    pub(crate) async fn read_changes<T: Send + 'static>(
        &self,
        timeline: TimelineId,
        revisions: RevisionRange,
        consume: impl FnOnce(ChangeReader) -> Result<T, HistoryError> + Send + 'static,
    ) -> Result<T, HistoryError> {
        self.read_changes_from(SegmentSource::Needed(timeline), revisions, consume).await
    }

    /// Like [`read_changes`](Self::read_changes), with a choice of the segments to read.
    pub(crate) async fn read_changes_from<T: Send + 'static>(
        &self,
        source: SegmentSource<'_>,
        revisions: RevisionRange,
        consume: impl FnOnce(ChangeReader) -> Result<T, HistoryError> + Send + 'static,
    ) -> Result<T, HistoryError> {
        let ((to_decoder, fetched), (to_reader, decoded)) = (mpsc::channel(1), mpsc::channel(2));
        let repository = self.repository.clone().with_identities(&self.identities);
        let decoder = Decoder {
            cluster: self.cluster.clone(),
            identities: self.identities.clone(),
            check: repository.check_blocks(&self.cluster).await?,
            runtime: Handle::current(),
        };
        let feeding = async {
            let (timeline, segments, is_partial) = match source {
                SegmentSource::All(all) => {
                    (all.start.id, all.segments_along(revisions).copied().collect(), false)
                }
                SegmentSource::Needed(id) => {
                    let lister = self.repository.start_history_listing(&self.cluster).await?;
                    match lister.list_along(id, revisions).await? {
                        Some(segments) => (id, segments, true),
                        None => (id, select_along(&lister.list_all().await?, id, revisions), false),
                    }
                }
            };
            let skips_idle = matches!(source, SegmentSource::Needed(_));
            let feed = Feed { timeline, revisions, time: None, is_partial, skips_idle };
            self.feed_segments(feed, segments, to_decoder).await
        };
        let (fed, _, consumed) = futures::join!(
            feeding,
            run_blocking(move || decode_segments(fetched, revisions, &decoder, &to_reader)),
            run_blocking(move || consume(ChangeReader { decoded, revisions })),
        );
        // To the reader, a store that has failed looks like history that ends.
        fed.and(consumed)
    }

    /// The indexes of the sound blocks that have one of these revisions, or begin or end there.
    pub(crate) async fn read_indexes(
        &self,
        timeline: &TimelineHistory,
        revisions: RevisionRange,
    ) -> Result<Vec<BlockIndex>, HistoryError> {
        self.read_indexes_at(timeline, revisions, None).await
    }

    /// Like [`read_indexes`](Self::read_indexes), but skips no idle segment near this time.
    pub(crate) async fn read_indexes_at(
        &self,
        timeline: &TimelineHistory,
        revisions: RevisionRange,
        time: Option<Timestamp>,
    ) -> Result<Vec<BlockIndex>, HistoryError> {
        let segments = timeline.segments_along(revisions).copied().collect();
        let feed = Feed {
            timeline: timeline.start.id,
            revisions,
            time,
            is_partial: false,
            skips_idle: true,
        };
        let ((sender, mut fetched), mut indexes) = (mpsc::channel::<FetchedSegment>(1), Vec::new());
        let gathering = async {
            while let Some((_, blocks, _)) = fetched.recv().await {
                indexes.extend(
                    blocks
                        .into_iter()
                        .map(|block| block.index)
                        .filter(|index| index.revisions().touches(revisions)),
                );
            }
        };
        futures::join!(self.feed_segments(feed, segments, sender), gathering).0?;
        Ok(indexes)
    }

    /// Sends the listed segments. Lists the history again if one has gone, or if one is damaged
    /// and a partial listing may have missed another copy of its revisions.
    async fn feed_segments(
        &self,
        feed: Feed,
        mut segments: Vec<ListedSegment>,
        sender: mpsc::Sender<FetchedSegment>,
    ) -> Result<(), HistoryError> {
        let (mut sent, mut vanished) = (BTreeSet::new(), VanishedSegments::default());
        'listings: for listings in 1.. {
            if listings > 1 {
                let catalog = self.repository.history(&self.cluster).await?;
                segments = select_along(&catalog, feed.timeline, feed.revisions);
            }
            let mut unsent = if feed.skips_idle {
                skip_idle(&segments, feed.time)
            } else {
                segments.iter().copied().collect()
            };
            unsent.retain(|segment| !sent.contains(&segment.name));
            while !unsent.is_empty() {
                let names = take_batch(&mut unsent);
                let reads: Vec<_> = names
                    .iter()
                    .map(|name| self.repository.read_segment(&self.cluster, *name))
                    .collect();
                for (name, read) in names.into_iter().zip(join_all(reads).await) {
                    let (blocks, error) = match read {
                        Err(RepositoryError::Store(error))
                            if vanished.should_list_again(&error) =>
                        {
                            continue 'listings;
                        }
                        Ok((_, Some(_))) if listings == 1 && feed.may_lack_copy_of(name) => {
                            continue 'listings;
                        }
                        read => read?,
                    };
                    if sender.send((name, blocks, error)).await.is_err() {
                        break 'listings;
                    }
                    sent.insert(name);
                }
            }
            break;
        }
        Ok(())
    }
}

fn select_along(
    catalog: &HistoryCatalog,
    timeline: TimelineId,
    revisions: RevisionRange,
) -> Vec<ListedSegment> {
    let timeline = catalog.timeline(timeline).into_iter();
    timeline.flat_map(|timeline| timeline.segments_along(revisions)).copied().collect()
}

/// Drops the segments in the middle of a long idle period whose size shows that they are empty.
fn skip_idle(segments: &[ListedSegment], time: Option<Timestamp>) -> VecDeque<ListedSegment> {
    let is_skipped = |at: usize| {
        let before = at.checked_sub(IDLE_KEPT).map(|before| segments[before].name);
        before.zip(segments.get(at + IDLE_KEPT)).is_some_and(|(before, after)| {
            segments[at].bytes == EMPTY_BLOCK_BYTES
                && before.revisions == after.name.revisions
                && time.is_none_or(|time| !(before.from..=after.name.until).contains(&time))
        })
    };
    (0..segments.len()).filter(|at| !is_skipped(*at)).map(|at| segments[at]).collect()
}

/// Takes as many segments as may be fetched at once: many small ones, or a large one.
fn take_batch(segments: &mut VecDeque<ListedSegment>) -> Vec<SegmentName> {
    let (mut names, mut bytes) = (Vec::new(), 0);
    while let Some(next) = segments.pop_front_if(|next| {
        names.is_empty()
            || names.len() < REQUESTS_PARALLEL && bytes + next.bytes <= SEGMENT_BYTES_MAX
    }) {
        bytes += next.bytes;
        names.push(next.name);
    }
    names
}

/// Decrypts and authenticates blocks, on a thread that may block.
struct Decoder {
    cluster: ClusterName,
    identities: Identities,
    check: BlockCheck,
    /// Fetches the adoption records, if a block has no tag.
    runtime: Handle,
}

impl Decoder {
    fn decode(&self, segment: SegmentName, block: Block) -> Decoded {
        let object = format!("segment {segment}");
        let revisions = block.index.revisions();
        let content = match block.open(&object, &self.identities) {
            Ok(content) => content,
            Err(error) if error.is_damage() => {
                return Decoded::Damage(segment, etcd_live::one_line(&error));
            }
            Err(error) => return Decoded::Unopened(revisions, error.into()),
        };
        match self.runtime.block_on(self.check.accepts(&block, Some(&content))) {
            Ok(true) => match BlockContent::parse(content, &block.index) {
                Some(content) => Decoded::Block(segment, block.index, content),
                None => {
                    Decoded::Damage(segment, format!("{object}: a block does not match its index"))
                }
            },
            Ok(false) => {
                let cluster = self.cluster.clone();
                let segment = Box::new(segment);
                let error = HistoryError::Unauthenticated { cluster, missing: revisions, segment };
                Decoded::Unopened(revisions, error)
            }
            Err(error) => Decoded::Unopened(revisions, error.into()),
        }
    }
}

/// Returns `None` if the reader has gone before the end.
fn decode_segments(
    mut fetched: mpsc::Receiver<FetchedSegment>,
    revisions: RevisionRange,
    decoder: &Decoder,
    to_reader: &mpsc::Sender<Decoded>,
) -> Option<()> {
    while let Some((name, blocks, error)) = fetched.blocking_recv() {
        for block in blocks.into_iter().filter(|block| block.index.revisions().touches(revisions)) {
            to_reader.blocking_send(decoder.decode(name, block)).ok()?;
        }
        if let Some(error) = error {
            to_reader
                .blocking_send(Decoded::Damage(name, format!("segment {name}: {error}")))
                .ok()?;
        }
    }
    Some(())
}

impl ChangeReader {
    /// Returns the checkpoints for `earlier` revisions that are stored in the blocks that follow
    /// them. The hash of a compaction is recorded some time after its revision.
    pub(crate) fn find_late_checkpoints(mut self, earlier: RevisionRange) -> Vec<Checkpoint> {
        const DELAY_MAX: jiff::SignedDuration = jiff::SignedDuration::from_mins(15);
        let (mut found, mut first) = (Vec::new(), None);
        while let Some(decoded) = self.decoded.blocking_recv() {
            let Decoded::Block(_, index, content) = decoded else { continue };
            let (late, newer): (Vec<_>, Vec<_>) =
                content.checkpoints.into_iter().partition(|at| at.revision <= earlier.last.0);
            found.extend(late.into_iter().filter(|at| at.revision > earlier.after.0));
            let delay = index.until.duration_since(*first.get_or_insert(index.until));
            if !newer.is_empty() || delay > DELAY_MAX {
                break;
            }
        }
        found
    }

    /// Shows each revision once, in order, with what is known so far. Those that several segments have are compared.
    pub(crate) fn visit(
        mut self,
        mut visit: impl FnMut(Revision, &RevisionChanges, &ReadSummary) -> Result<(), HistoryError>,
    ) -> Result<ReadSummary, HistoryError> {
        let RevisionRange { after, last } = self.revisions;
        let (mut summary, mut seen, mut damage) =
            (ReadSummary::default(), SeenRevisions::default(), Vec::new());
        let mut missing = self.revisions;
        // Why the blocks were skipped that have revisions which are still missing.
        let mut unopened: Vec<(RevisionRange, HistoryError)> = Vec::new();
        while let Some(decoded) = self.decoded.blocking_recv() {
            let (name, index, content) = match decoded {
                Decoded::Block(name, index, content) => (name, index, content),
                Decoded::Damage(name, why) => {
                    damage.push((name.revisions, why));
                    continue;
                }
                Decoded::Unopened(revisions, error) => {
                    unopened.retain(|(skipped, _)| skipped.last > missing.after);
                    if revisions.last > missing.after && unopened.len() < UNOPENED_MAX {
                        unopened.push((revisions, error));
                    }
                    continue;
                }
            };
            if index.after > missing.after {
                let is_skipped = unopened.iter().any(|(skipped, _)| has_next(*skipped, missing));
                if is_skipped && name.revisions.after <= missing.after {
                    continue;
                }
                missing.last = index.after;
                break;
            }
            seen.forget_up_to(name.revisions.after);
            for ((revision, received), changes) in index.dated_revisions().zip(&content.revisions) {
                if revision == after {
                    summary.joint = Some((changes.checksum(), name));
                } else if revision <= missing.after {
                    seen.compare(revision, changes, name)?;
                } else if revision <= last {
                    let is_late = is_delayed(index.caught_up, received);
                    let earliest = if is_late { index.caught_up } else { received };
                    summary.written =
                        TimeBounds { earliest: Some(earliest), latest: Some(received) };
                    visit(revision, changes, &summary)?;
                    seen.add(revision, changes, name);
                    if changes.changes.iter().any(|change| !change.is_delete) {
                        summary.last_put = revision;
                    }
                    if content.cluster_id != 0 {
                        summary.cluster_id = Some(ClusterId(content.cluster_id));
                    }
                    (missing.after, summary.auth_changed) = (revision, index.auth.changed);
                }
            }
            for state in content.cluster_states {
                summary.add_cluster_state(state, last);
            }
            let is_on_the_way = |checkpoint: &Checkpoint| {
                after.0 < checkpoint.revision && checkpoint.revision <= last.0
            };
            for checkpoint in content.checkpoints.into_iter().filter(is_on_the_way) {
                if index.after < last {
                    summary.compacted =
                        summary.compacted.max(Revision(checkpoint.compact_revision));
                }
                summary.checkpoints.push(checkpoint);
            }
        }
        if !missing.is_empty() {
            let cause =
                damage.into_iter().find(|(revisions, _)| revisions.reaches(missing.first()));
            let why =
                cause.map_or_else(|| format!("no segment contains {missing}"), |(_, why)| why);
            let skipped = unopened.into_iter().rfind(|(skipped, _)| has_next(*skipped, missing));
            return Err(match skipped {
                Some((_, HistoryError::Unauthenticated { cluster, segment, .. })) => {
                    HistoryError::Unauthenticated { cluster, missing, segment }
                }
                Some((_, error)) => error,
                None => HistoryError::Unreadable { missing, why },
            });
        }
        Ok(ReadSummary { damage: damage.into_iter().map(|(_, why)| why).collect(), ..summary })
    }
}

/// Whether a block has the first of the missing revisions.
fn has_next(block: RevisionRange, missing: RevisionRange) -> bool {
    block.after <= missing.after && missing.after < block.last
}

/// The checksums of the revisions that a later segment may have again: for each segment, its first new revision and those from there.
#[derive(Default)]
struct SeenRevisions(VecDeque<(SegmentName, Revision, Vec<u32>)>);

impl SeenRevisions {
    fn add(&mut self, revision: Revision, changes: &RevisionChanges, segment: SegmentName) {
        match self.0.back_mut() {
            Some((name, _, checksums)) if *name == segment => checksums.push(changes.checksum()),
            _ => self.0.push_back((segment, revision, vec![changes.checksum()])),
        }
    }

    fn compare(
        &self,
        revision: Revision,
        changes: &RevisionChanges,
        segment: SegmentName,
    ) -> Result<(), HistoryError> {
        let before = self.0.iter().find_map(|(name, first, checksums)| {
            Some((name, checksums.get(usize::try_from(revision.0 - first.0).ok()?)?))
        });
        match before {
            Some((name, checksum)) if *checksum != changes.checksum() => {
                Err(HistoryError::Conflict {
                    revision,
                    first: format!("segment {name}"),
                    second: format!("segment {segment}"),
                    is_between_segments: true,
                })
            }
            _ => Ok(()),
        }
    }

    fn forget_up_to(&mut self, revision: Revision) {
        self.0.retain(|(name, ..)| name.revisions.last > revision);
    }
}
