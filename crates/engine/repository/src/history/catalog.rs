//! The history of a cluster as the names in the store tell it, and the stretches of it that can be restored.

use super::{
    BLOCK_BYTES_MAX, Block, BlockError, DatedRevision, Mark, RevisionRange, SegmentName, Standing,
    TimelineId, TimelineStart, WriterChange, names::HistoryNames, read_blocks, shared::parse_note,
    succession::sort_by_last_live,
};
use crate::{
    ClusterName, Manifest, Repository, RepositoryError,
    keep::PinName,
    layout::history_folder,
    listing::{ListedBackup, Listing},
    repository::{FORMAT, accept_existing, create_json, read_json},
};
use futures::{StreamExt, future::BoxFuture, stream};
use jiff::{SignedDuration, Timestamp};
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;
use stores::{REQUESTS_PARALLEL, StoreError};
use units::Revision;

/// How far the time of a base may differ from the time at which history has its revision.
pub const BASE_SKEW_MAX: SignedDuration = SignedDuration::from_secs(1);

/// All history of one cluster.
#[derive(Debug, Default)]
pub struct HistoryCatalog {
    /// Its timelines, by when each was last live. The one that the cluster is on is last.
    pub timelines: Vec<TimelineHistory>,
    /// Marks and holds.
    pub marks: Vec<(PinName, Mark)>,
    /// Timelines and marks that cannot be read. Nothing is pruned while there is one.
    pub unreadable: Vec<RepositoryError>,
    /// Timelines that have segments but no stored description.
    pub undescribed: Vec<TimelineId>,
    /// Timelines that were found to have data from two clusters.
    pub shared: Vec<TimelineId>,
    /// Where another machine has continued a timeline, in order.
    pub writers: Vec<WriterChange>,
    /// The number that the next timeline gets.
    pub next_number: u32,
}

/// What is stored of one timeline.
#[derive(Clone, Debug)]
pub struct TimelineHistory {
    /// Its name and its cluster.
    pub start: TimelineStart,
    /// When another timeline of the same cluster id took its place.
    pub superseded: Option<Timestamp>,
    /// The revision after which a backup may be of the cluster that has started that other timeline.
    pub forked_at: Option<Revision>,
    /// Its segments, in the order of their names. They may overlap.
    pub segments: Vec<ListedSegment>,
    /// What verifications and pruning have noted.
    pub verdicts: Vec<(Verdict, RevisionRange)>,
    /// Its last revision, and a time by which the cluster had no later one, if that was read.
    pub confirmed: Option<DatedRevision>,
}

/// A segment in the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ListedSegment {
    /// What it covers.
    pub name: SegmentName,
    /// Its size.
    pub bytes: u64,
}

/// What was found or decided of some revisions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Replayed, they have the HashKV that a member had answered.
    Proved,
    /// They cannot be read, or have another hash. No restore goes through them.
    Damaged,
    /// They were deleted on purpose, behind what a mark keeps. That is no hole.
    Pruned,
}

impl Verdict {
    /// The word for it, which is also the ending of its note.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Proved => "proved",
            Self::Damaged => "damaged",
            Self::Pruned => "pruned",
        }
    }

    pub(super) fn path(
        self,
        cluster: &ClusterName,
        timeline: TimelineId,
        revisions: RevisionRange,
    ) -> String {
        format!("{}{timeline}/{}.{}", history_folder(cluster), revisions.to_name(), self.as_str())
    }

    pub(super) fn parse(path: &str) -> Option<(TimelineId, (Self, RevisionRange))> {
        let (timeline, name) = path.split_once('/')?;
        let (revisions, ending) = name.split_once('.')?;
        let verdict = [Self::Proved, Self::Damaged, Self::Pruned]
            .into_iter()
            .find(|verdict| verdict.as_str() == ending)?;
        Some((TimelineId::from_name(timeline)?, (verdict, RevisionRange::from_name(revisions)?)))
    }
}

/// Revisions of which each can be restored: an unbroken run that begins with a backup.
#[derive(Clone, Debug)]
pub struct Stretch<'a> {
    /// The timeline that it is part of.
    pub timeline: &'a TimelineHistory,
    /// From the first backup to the last change.
    pub revisions: RevisionRange,
    /// The backups on the way, by revision and then by time. There is at least one.
    pub bases: Vec<&'a ListedBackup>,
    /// What became of it. Only [`HistoryCatalog::stretches`] works that out.
    pub standing: Standing,
}

impl<'a> Stretch<'a> {
    /// The backup from which the way to this revision is shortest.
    pub fn base_for(&self, revision: Revision) -> &'a ListedBackup {
        self.bases
            .iter()
            .rfind(|base| base.manifest.etcd.revision <= revision)
            .unwrap_or(&self.bases[0])
    }

    /// The latest time of which its last revision is known to be the state.
    pub fn until(&self) -> Timestamp {
        let started = self.base_for(self.revisions.last).manifest.started;
        self.recorded_until().map_or(started, |until| until.max(started))
    }

    /// Whether a capture still recorded it after the backup had started.
    pub(crate) fn outlives(&self, backup: &Manifest) -> bool {
        self.recorded_until() > Some(backup.history_time())
    }

    /// Like [`until`](Self::until), by the clock of the capture alone.
    pub(crate) fn recorded_until(&self) -> Option<Timestamp> {
        let names = self.timeline.segments_along(self.revisions).map(|segment| segment.name);
        let ends = names.filter(|name| name.revisions.last <= self.revisions.last);
        // An earlier segment has a later time if the capture's clock was ahead for a while.
        ends.map(|name| (name.revisions.last, name.until)).max().map(|(_, until)| until)
    }
}

impl TimelineHistory {
    /// The segment that reaches furthest.
    pub fn last_segment(&self) -> Option<SegmentName> {
        self.segments
            .iter()
            .map(|segment| segment.name)
            .max_by_key(|name| (name.revisions.last, name.until))
    }

    /// The segments that have one of these changes, or that begin or end at one of the two ends.
    pub fn segments_along(&self, revisions: RevisionRange) -> impl Iterator<Item = &ListedSegment> {
        self.segments.iter().filter(move |segment| segment.name.revisions.touches(revisions))
    }

    /// The revisions that have this verdict.
    pub fn ranges_with(&self, verdict: Verdict) -> Vec<RevisionRange> {
        RevisionRange::join(
            self.verdicts.iter().filter(|(found, _)| *found == verdict).map(|(_, range)| *range),
        )
    }

    /// The unbroken runs of changes, whether or not there is a backup to begin with.
    pub fn runs(&self) -> Vec<RevisionRange> {
        let damaged = self.ranges_with(Verdict::Damaged);
        let stored =
            RevisionRange::join(self.segments.iter().map(|segment| segment.name.revisions));
        stored.into_iter().flat_map(|run| run.split_at(&damaged)).collect()
    }

    /// The revisions after the first segment that none has, and that were not pruned. The last gap is all that is still to come.
    pub fn list_gaps(&self) -> Vec<RevisionRange> {
        let Some(first) = self.segments.first() else { return Vec::new() };
        let known: Vec<_> = self
            .segments
            .iter()
            .map(|segment| segment.name.revisions)
            .chain(self.ranges_with(Verdict::Pruned))
            .collect();
        RevisionRange { last: Revision::MAX, ..first.name.revisions }.subtract(&known)
    }

    /// The revisions in gaps that were once proved.
    pub fn find_vanished(&self) -> Vec<RevisionRange> {
        let proved = self.ranges_with(Verdict::Proved);
        self.list_gaps().into_iter().flat_map(|gap| gap.subtract(&gap.subtract(&proved))).collect()
    }

    /// The highest revision that was recorded, even if its segment is gone.
    pub fn highest_revision(&self) -> Revision {
        let noted = self.verdicts.iter().map(|(_, range)| range.last);
        noted.chain(self.last_segment().map(|last| last.revisions.last)).max().unwrap_or_default()
    }

    /// The sound backups of this timeline, by revision and then by time.
    pub fn bases<'l>(&self, listing: &'l Listing) -> Vec<&'l ListedBackup> {
        let runs = RevisionRange::join(self.segments.iter().map(|segment| segment.name.revisions));
        let ends: Vec<_> = runs
            .into_iter()
            .map(|run| (run, self.segments_along(run).map(|segment| segment.name.until).max()))
            .collect();
        let belongs = |backup: &&ListedBackup| {
            let (etcd, started) = (&backup.manifest.etcd, backup.manifest.started);
            let is_own = match backup.manifest.history {
                Some(seen) => {
                    seen.timeline == self.start.id && !backup.manifest.is_behind_history()
                }
                None => {
                    // The cluster may have gone back under its old id while no capture ran.
                    let went_back = (ends.iter())
                        .any(|(run, until)| Some(started) > *until && etcd.revision < run.last);
                    let lifetime = self.start.id.began..self.superseded.unwrap_or(Timestamp::MAX);
                    lifetime.contains(&started) && !went_back
                }
            };
            is_own
                && self.forked_at.is_none_or(|fork| etcd.revision <= fork)
                && etcd.cluster_id.as_ref() == Some(&self.start.cluster_id)
                && backup.unfit_reason().is_none()
        };
        let mut bases: Vec<_> = listing.backups.iter().filter(belongs).collect();
        bases.sort_by_key(|base| (base.manifest.etcd.revision, base.manifest.started));
        // A backup of a copy can fall within a run. So can one from a host whose clock is ahead,
        // so it is dropped only where an earlier base leads to the same revisions.
        let mut covered = Revision::UNSET;
        bases.retain(|base| {
            let revision = base.manifest.etcd.revision;
            let is_late =
                base.manifest.history.is_none() && self.had_passed(revision, base.manifest.started);
            if let Some((run, _)) = ends.iter().find(|(run, _)| !is_late && run.reaches(revision)) {
                covered = run.last;
            }
            !is_late || revision > covered
        });
        bases
    }

    /// Returns true if segment names show that the cluster was past the revision before that time.
    fn had_passed(&self, revision: Revision, time: Timestamp) -> bool {
        let begun = self.segments.partition_point(|next| next.name.revisions.after <= revision);
        self.segments[..begun].last().is_some_and(|segment| {
            segment.name.revisions.last > revision
                && time.duration_since(segment.name.until) > BASE_SKEW_MAX
        })
    }

    /// What can be restored, the oldest first.
    pub fn stretches<'a>(&'a self, listing: &'a Listing) -> Vec<Stretch<'a>> {
        let bases = self.bases(listing);
        let find_stretch = |run: RevisionRange| {
            let bases: Vec<_> = bases
                .iter()
                .copied()
                .filter(|base| run.reaches(base.manifest.etcd.revision))
                .collect();
            let revisions = RevisionRange { after: bases.first()?.manifest.etcd.revision, ..run };
            Some(Stretch { timeline: self, revisions, bases, standing: Standing::Ordinary })
        };
        self.runs().into_iter().filter_map(find_stretch).collect()
    }
}

impl HistoryCatalog {
    /// Replaces the segments, verdicts and notes of each timeline.
    pub(super) fn with_names(mut self, mut names: HistoryNames) -> Self {
        let select =
            |id: TimelineId| names.segments.iter().filter(move |it| it.name.timeline == id);
        let counts = self.timelines.iter().map(|timeline| select(timeline.start.id).count());
        let longest = counts.enumerate().max_by_key(|(_, count)| *count).map(|(at, _)| at);
        for (at, timeline) in self.timelines.iter_mut().enumerate() {
            let id = timeline.start.id;
            let verdicts = names.verdicts.iter().filter(|(timeline, _)| *timeline == id);
            timeline.verdicts = verdicts.map(|(_, verdict)| *verdict).collect();
            if Some(at) != longest {
                timeline.segments = select(id).copied().collect();
            }
        }
        // A month of unmerged segments takes 22 MiB, so the longest timeline gets no copy.
        if let Some(at) = longest {
            let timeline = &mut self.timelines[at];
            names.segments.retain(|segment| segment.name.timeline == timeline.start.id);
            names.segments.shrink_to_fit();
            timeline.segments = names.segments;
        }
        self.shared = names.others.iter().filter_map(|it| parse_note(&it.path)).collect();
        self.writers =
            names.others.iter().filter_map(|object| WriterChange::parse(&object.path)).collect();
        self.writers.sort();
        sort_by_last_live(&mut self.timelines, Timestamp::now());
        self
    }

    /// The timeline of that name.
    pub fn timeline(&self, id: TimelineId) -> Option<&TimelineHistory> {
        self.timelines.iter().find(|timeline| timeline.start.id == id)
    }

    /// The newest timeline of the cluster with this id.
    pub fn timeline_of_cluster(&self, cluster_id: &str) -> Option<&TimelineHistory> {
        let own = self.timelines.iter().filter(|timeline| timeline.start.cluster_id == cluster_id);
        own.max_by_key(|timeline| (timeline.superseded.is_none(), timeline.start.id))
    }

    /// The highest revision that was ever recorded.
    pub fn highest_revision(&self) -> Revision {
        self.timelines.iter().map(TimelineHistory::highest_revision).max().unwrap_or_default()
    }

    /// The last revision of a timeline that a verification or a mark shows to have been stored.
    pub fn find_recorded_end(&self, timeline: &TimelineHistory) -> Revision {
        let marks = self.marks.iter().filter(|(_, mark)| mark.timeline == timeline.start.id);
        let verified = timeline.ranges_with(Verdict::Proved).into_iter().map(|range| range.last);
        verified.chain(marks.map(|(_, mark)| mark.revision)).max().unwrap_or_default()
    }
}

impl Repository {
    /// Lists the history of a cluster. No segment is opened.
    pub fn history<'a>(
        &'a self,
        cluster: &'a ClusterName,
    ) -> BoxFuture<'a, Result<HistoryCatalog, RepositoryError>> {
        Box::pin(async move { self.start_history_listing(cluster).await?.list_all().await })
    }

    pub(super) async fn build_catalog(
        &self,
        cluster: &ClusterName,
        names: HistoryNames,
    ) -> Result<HistoryCatalog, RepositoryError> {
        let folder = history_folder(cluster);
        let stems_in = |kind: &str| -> Vec<&str> {
            let others = names.others.iter().filter_map(|it| it.path.strip_prefix(&folder));
            others.filter_map(|name| name.strip_prefix(kind)?.strip_suffix(".json")).collect()
        };
        let (numbers, mark_names, mut unreadable) =
            (stems_in("timelines/"), stems_in("marks/"), Vec::<RepositoryError>::new());
        let mut taken: BTreeSet<u32> =
            numbers.iter().filter_map(|number| number.parse().ok()).collect();
        let mut starts: Vec<(_, TimelineStart)> =
            self.read_all_json(&format!("{folder}timelines/"), numbers, &mut unreadable).await?;
        // A view of object versions has the segments of every repository that was ever at this
        // URL, but only one description for each number, which need not be an original.
        let is_view = self.store().is_read_only();
        unreadable.retain(|error| !(is_view && error.is_garbage()));
        let marks =
            self.read_all_json(&format!("{folder}marks/"), mark_names, &mut unreadable).await?;

        let timelines = names.segments.chunk_by(|a, b| a.name.timeline == b.name.timeline);
        let undescribed: Vec<_> = timelines
            .rev()
            .map(|segments| segments[0].name.timeline)
            .filter(|id| starts.iter().all(|(_, start)| start.id != *id))
            .filter(|id| taken.insert(id.number) || is_view)
            .collect();
        for id in &undescribed {
            match self.reconstruct_timeline(cluster, *id, &names.segments).await {
                Ok(start) => starts.push(("", start)),
                Err(error @ RepositoryError::TimelineMissing { .. }) => unreadable.push(error),
                Err(error) => return Err(error),
            }
        }
        taken.extend(starts.iter().map(|(_, start)| start.id.number));
        let next_number = taken.last().map_or(1, |last| last.saturating_add(1));
        starts.sort_by_key(|(_, start)| start.id);
        // Each repository counts from 1, so only times can order the timelines of several.
        if !starts.is_sorted_by(|(_, a), (_, b)| a.id.number < b.id.number) {
            starts.sort_by_key(|(_, start)| start.id.began);
        }
        let timelines = starts.iter().enumerate().map(|(at, (_, start))| {
            let mut later = starts[at + 1..].iter();
            let next = later.find(|(_, next)| next.cluster_id == start.cluster_id);
            TimelineHistory {
                start: start.clone(),
                superseded: next.map(|(_, next)| next.id.began),
                forked_at: next.and_then(|(_, next)| next.forked_at),
                segments: Vec::new(),
                verdicts: Vec::new(),
                confirmed: None,
            }
        });
        let marks = marks.into_iter().filter_map(|(name, mark)| Some((name.parse().ok()?, mark)));
        let (timelines, marks) = (timelines.collect(), marks.collect());
        let catalog = HistoryCatalog {
            timelines,
            marks,
            unreadable,
            undescribed,
            next_number,
            ..HistoryCatalog::default()
        };
        Ok(catalog.with_names(names))
    }

    async fn read_all_json<'s, T: DeserializeOwned>(
        &self,
        folder: &str,
        stems: Vec<&'s str>,
        unreadable: &mut Vec<RepositoryError>,
    ) -> Result<Vec<(&'s str, T)>, RepositoryError> {
        let paths: Vec<_> = stems.iter().map(|stem| format!("{folder}{stem}.json")).collect();
        let reads: Vec<_> = paths.iter().map(|path| read_json(self.store(), path)).collect();
        let results: Vec<_> = stream::iter(reads).buffered(REQUESTS_PARALLEL).collect().await;
        let mut found = Vec::new();
        for (stem, result) in stems.into_iter().zip(results) {
            match result {
                Ok(value) => found.push((stem, value)),
                Err(RepositoryError::Store(StoreError::NotFound { .. })) => {}
                Err(error @ RepositoryError::Store(_)) if !error.is_garbage() => return Err(error),
                Err(error) => unreadable.push(error),
            }
        }
        Ok(found)
    }

    /// Reads the sound blocks at the front of a segment, and says what is wrong with the rest.
    pub async fn read_segment(
        &self,
        cluster: &ClusterName,
        name: SegmentName,
    ) -> Result<(Vec<Block>, Option<BlockError>), RepositoryError> {
        let bytes = self.store().read(&name.path(cluster), 2 * BLOCK_BYTES_MAX as u64).await?;
        let (mut blocks, error) = read_blocks(&bytes);
        if let Some(BlockError::Format(format)) = error {
            return Err(RepositoryError::Format {
                url: self.store().url().to_owned(),
                path: name.path(cluster),
                format,
            });
        }
        let error = error.or_else(|| {
            (SegmentName::of_blocks(&blocks) != Some(name)).then_some(BlockError::Misnamed)
        });
        blocks.retain(|block| {
            block.index.timeline == name.timeline
                && name.revisions.contains(block.index.revisions())
        });
        Ok((blocks, error))
    }

    /// Stores blocks of one timeline that leave no gap as a segment, unless it is there already.
    pub async fn write_segment(
        &self,
        cluster: &ClusterName,
        blocks: &[Block],
    ) -> Result<Option<SegmentName>, RepositoryError> {
        let Some(name) = SegmentName::of_blocks(blocks) else { return Ok(None) };
        self.store()
            .create(&name.path(cluster), Block::concat(blocks))
            .await
            .or_else(accept_existing)?;
        Ok(Some(name))
    }

    /// Notes what a verification has found. A proof takes back what was noted of damage within it.
    pub async fn note_verdict(
        &self,
        cluster: &ClusterName,
        timeline: &TimelineHistory,
        verdict: Verdict,
        revisions: RevisionRange,
    ) -> Result<(), RepositoryError> {
        let (id, note) = (timeline.start.id, serde_json::json!({"format": FORMAT}));
        create_json(self.store(), &verdict.path(cluster, id, revisions), &note)
            .await
            .or_else(accept_existing)?;
        for &(before, range) in &timeline.verdicts {
            if (before, verdict) == (Verdict::Damaged, Verdict::Proved) && revisions.contains(range)
            {
                self.store().delete(&before.path(cluster, id, range)).await?;
            }
        }
        Ok(())
    }
}

impl SegmentName {
    /// Where the segment lies in a repository.
    pub fn path(&self, cluster: &ClusterName) -> String {
        format!("{}{self}", history_folder(cluster))
    }
}
