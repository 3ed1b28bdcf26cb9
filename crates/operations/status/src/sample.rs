//! Reads a sample of what a restore of the latest point would read.
//!
//! A listing shows that objects exist. Only a read shows that the store hands them out, and which
//! recipients a segment has. The sample is the first byte of the last backup and of each host's
//! files, and both ends of the history after the latest base. Permissions and keys usually change
//! for all objects from some time on, so a change shows at one of the ends. Once a drill or a
//! verification has failed to read, every segment is opened. Damage in between is for a
//! verification to find.

use crate::{ClusterFacts, Finding, FindingKind, backups, files, history::advise_new_base};
use ::history::{HistoryAccess, HistoryError, advise_unauthenticated};
use advice::{Explain, advise};
use etcd_live::one_line;
use futures::{StreamExt, TryStreamExt, future::join_all, stream};
use jiff::Timestamp;
use repository::{
    BackupId, ClusterName, Manifest, Repository, RepositoryError,
    drills::DrillCause,
    history::{
        Block, BlockCheck, BlockError, EMPTY_BLOCK_BYTES, ListedSegment, RevisionRange,
        SegmentName, Stretch, TimelineId, find_latest,
    },
};
use stores::{REQUESTS_PARALLEL, StoreError};
use units::Revision;

/// History with other recipients that continues for more segments is reported without reading on.
const READS_MAX: usize = 100;

/// How often segments are listed again because a capture has merged them in the meantime.
const LISTINGS_MAX: usize = 3;

/// What the reads have shown.
#[derive(Debug, Default)]
pub(crate) struct Sample {
    /// `None` if there is no usable last backup, or if it was deleted after the listing.
    pub(crate) backup: Option<Result<(), Finding>>,
    /// `None` if the latest point needs no history.
    pub(crate) history: Option<Result<(), Finding>>,
    /// Why a host's files cannot be read.
    pub(crate) files: Option<Finding>,
    /// The latest base, if the history after it is encrypted to other recipients.
    pub(crate) base_with_other_keys: Option<BackupId>,
    /// Set if `latest` needs history that is not authenticated. Only a private key shows that.
    pub(crate) unauthenticated: Option<Finding>,
    /// Whether the last backup was pruned or re-encrypted after the listing.
    pub(crate) is_outdated: bool,
}

/// Why history cannot be replayed on its base.
enum HistoryFault {
    OtherKeys,
    /// The segment, and the first revision that only it has.
    Unauthenticated(SegmentName, Revision),
    Damaged(SegmentName, BlockError),
    Unreadable(RepositoryError),
}

impl Sample {
    pub(crate) async fn read(
        repository: &Repository,
        facts: &ClusterFacts,
        now: Timestamp,
    ) -> Self {
        let mut sample = Self::default();
        let last = backups::find_last(&facts.listing, now);
        if let Some(last) = last.filter(|backup| backup.unfit_reason().is_none()) {
            sample.read_backup(repository, &last.manifest).await;
            sample.files = open_files(repository, files::list_needed(&facts.listing, last)).await;
        }
        let stretches = facts.catalog.stretches(&facts.listing);
        let has_no_later_backup = |stretch: &&Stretch<'_>| {
            let mut usable =
                facts.listing.backups.iter().filter(|backup| backup.unfit_reason().is_none());
            usable.all(|backup| backup.manifest.started <= stretch.until())
        };
        if let Some(stretch) = find_latest(&stretches).filter(has_no_later_backup) {
            // Opening a file costs no request.
            let opens_all = repository.store().is_directory()
                || has_failed_to_read(facts, stretch.last_base().manifest.started);
            sample.read_history(repository, stretch, opens_all).await;
            if sample.unauthenticated.is_none() {
                sample.unauthenticated =
                    Box::pin(authenticate_all(repository, facts, stretch)).await;
            }
        }
        sample
    }

    /// Records another read that has failed, if the latest point needs history.
    pub(crate) fn record_unreadable_history(&mut self, error: &RepositoryError) {
        if matches!(self.history, Some(Ok(()))) {
            self.history = Some(Err(report_unreadable("the history", error)));
        }
    }

    async fn read_backup(&mut self, repository: &Repository, backup: &Manifest) {
        let store = repository.store();
        let result = store.check_readable(&backup.db_path()).await;
        // A manifest is deleted before its objects.
        self.is_outdated = result.as_ref().is_err_and(StoreError::is_not_found)
            && store.size(&backup.path()).await.is_err_and(|error| error.is_not_found());
        if !self.is_outdated {
            self.backup =
                Some(result.map_err(|error| report_unreadable("the last backup", &error)));
        }
    }

    async fn read_history(
        &mut self,
        repository: &Repository,
        stretch: &Stretch<'_>,
        opens_all: bool,
    ) {
        let base = &stretch.last_base().manifest;
        let needed = RevisionRange { after: base.etcd.revision, ..stretch.revisions };
        let mut result =
            read_segments(repository, base, &stretch.timeline.segments, needed, opens_all).await;
        // The names may be those of a summary, or the segments may have been merged since.
        for _ in 0..LISTINGS_MAX {
            if !result.as_ref().is_err_and(HistoryFault::is_missing) {
                break;
            }
            let timeline = stretch.timeline.start.id;
            result = match list_segments(repository, base, timeline, needed).await {
                Ok(segments) => read_segments(repository, base, &segments, needed, opens_all).await,
                Err(error) => Err(HistoryFault::Unreadable(error)),
            };
        }
        self.history = Some(match result {
            Ok(()) => Ok(()),
            Err(HistoryFault::OtherKeys) => {
                self.base_with_other_keys = Some(base.id);
                Ok(())
            }
            Err(HistoryFault::Unauthenticated(name, first)) => {
                self.unauthenticated = Some(report_unauthenticated(&base.cluster, name, first));
                Ok(())
            }
            Err(HistoryFault::Damaged(name, error)) => {
                let message = format!("history is damaged in {}: {error}", name.revisions);
                Err(Finding::problem(FindingKind::HistoryDamaged, message, advise_new_base()))
            }
            Err(HistoryFault::Unreadable(error)) => Err(report_unreadable("the history", &error)),
        });
    }
}

impl HistoryFault {
    fn is_missing(&self) -> bool {
        matches!(self, Self::Unreadable(RepositoryError::Store(error)) if error.is_not_found())
    }
}

/// Reads all history after the latest base, if a drill or a verification has given cause.
async fn authenticate_all(
    repository: &Repository,
    facts: &ClusterFacts,
    stretch: &Stretch<'_>,
) -> Option<Finding> {
    let base = &stretch.last_base().manifest;
    let drill = facts.drills.last_drill().filter(|drill| drill.started >= base.started);
    let mut checks = facts.listing.checks.iter().filter(|check| check.at >= base.started);
    let has_cause = drill.is_some_and(|drill| drill.cause.is_some())
        || checks.any(|check| check.history_unauthenticated);
    let needed = RevisionRange { after: base.etcd.revision, ..stretch.revisions };
    let identities = repository.keys().identities().clone();
    if !has_cause || !facts.listing.requires_tags || needed.is_empty() || identities.is_empty() {
        return None;
    }
    let access = HistoryAccess::new(
        repository.clone(),
        base.cluster.clone(),
        identities,
        std::env::temp_dir(),
    );
    match access.authenticate(stretch.timeline.start.id, needed).await {
        Err(HistoryError::Unauthenticated { cluster, missing, segment }) => {
            Some(report_unauthenticated(&cluster, *segment, missing.first()))
        }
        // The sample and the verification report other faults.
        _ => None,
    }
}

fn report_unauthenticated(cluster: &ClusterName, segment: SegmentName, first: Revision) -> Finding {
    let message = format!(
        "history is not authenticated at revision {first} (segment {segment}): it is from a host \
         with an earlier release or without the writer key, or from a stranger"
    );
    let help = advise_unauthenticated(cluster, segment, Revision(first.0 - 1));
    Finding::problem(FindingKind::Unauthenticated, message, help)
}

/// Whether a drill or a verification since that time could not read something.
pub(crate) fn has_failed_to_read(facts: &ClusterFacts, since: Timestamp) -> bool {
    let drill = facts.drills.last_drill().filter(|drill| drill.started >= since);
    let check = facts.listing.checks.last().filter(|check| check.at >= since);
    drill.is_some_and(|drill| drill.cause == Some(DrillCause::RepositoryError))
        || check.is_some_and(|check| check.incomplete)
}

async fn open_files(repository: &Repository, backups: Vec<&Manifest>) -> Option<Finding> {
    let paths: Vec<_> = backups.iter().filter_map(|backup| backup.include_path()).collect();
    let opened: Vec<_> = paths.iter().map(|path| repository.store().check_readable(path)).collect();
    // The listing reports a missing object, so this one has been pruned since.
    let mut errors = join_all(opened).await.into_iter().filter_map(Result::err);
    let error = errors.find(|error| !error.is_not_found())?;
    Some(Finding {
        kind: FindingKind::IncludeMissing,
        ..report_unreadable("the included files", &error)
    })
}

fn report_unreadable(what: &str, error: &(impl Explain + 'static)) -> Finding {
    let message = format!("cannot read {what}: {}", one_line(error));
    let help = advise!(
        "check that this user may read the object, that its KMS key is enabled, and that it is not archived"
    );
    Finding {
        failure: error.kind(),
        ..Finding::problem(FindingKind::RepositoryError, message, help)
    }
}

async fn list_segments(
    repository: &Repository,
    base: &Manifest,
    timeline: TimelineId,
    needed: RevisionRange,
) -> Result<Vec<ListedSegment>, RepositoryError> {
    let lister = repository.start_history_listing(&base.cluster).await?;
    if let Some(segments) = lister.list_along(timeline, needed).await? {
        return Ok(segments);
    }
    let catalog = lister.list_all().await?;
    Ok(catalog.timeline(timeline).map(|found| found.segments.clone()).unwrap_or_default())
}

async fn read_segments(
    repository: &Repository,
    base: &Manifest,
    segments: &[ListedSegment],
    needed: RevisionRange,
    opens_all: bool,
) -> Result<(), HistoryFault> {
    let check = repository.check_blocks(&base.cluster).await.map_err(HistoryFault::Unreadable)?;
    let mut reader = SegmentReader::new(repository, base, segments, check, needed.last);
    if needed.is_empty() {
        // A restore reads the last segment even if etcd has been idle.
        return reader.open(segments.last()).await;
    }
    reader.read_from(needed.first(), needed.last).await?;
    reader.read_from(needed.last, needed.last).await?;
    let is_needed = |segment: &&ListedSegment| segment.name.revisions.last > needed.after;
    for truncated in segments.iter().filter(is_needed).filter(|segment| is_too_short(segment)) {
        let last = truncated.name.revisions.last;
        reader.read_from(last, last).await?;
    }
    if opens_all {
        reader.open(segments.iter().filter(is_needed)).await?;
    }
    Ok(())
}

/// Collects the revisions that the segments have, by whether the base's key decrypts them.
struct SegmentReader<'a> {
    repository: &'a Repository,
    base: &'a Manifest,
    segments: &'a [ListedSegment],
    read: Vec<SegmentName>,
    same_keys: Vec<RevisionRange>,
    other_keys: Vec<RevisionRange>,
    damaged: Vec<(SegmentName, BlockError)>,
    check: BlockCheck,
    /// The last revision that is needed.
    last: Revision,
    unauthenticated: Vec<(SegmentName, RevisionRange)>,
}

impl<'a> SegmentReader<'a> {
    fn new(
        repository: &'a Repository,
        base: &'a Manifest,
        segments: &'a [ListedSegment],
        check: BlockCheck,
        last: Revision,
    ) -> Self {
        Self {
            repository,
            base,
            segments,
            read: Vec::new(),
            same_keys: Vec::new(),
            other_keys: Vec::new(),
            damaged: Vec::new(),
            check,
            last,
            unauthenticated: Vec::new(),
        }
    }

    async fn open(
        &self,
        segments: impl IntoIterator<Item = &ListedSegment>,
    ) -> Result<(), HistoryFault> {
        let path = |segment: &ListedSegment| segment.name.path(&self.base.cluster);
        let paths: Vec<_> = segments.into_iter().map(path).collect();
        let store = self.repository.store();
        let opened =
            stream::iter(paths).map(|path| async move { store.check_readable(&path).await });
        let result: Result<(), _> = opened.buffered(REQUESTS_PARALLEL).try_collect().await;
        result.map_err(|error| HistoryFault::Unreadable(error.into()))
    }

    /// Reads a revision. Follows blocks with other recipients for as long as a second capture has
    /// the same revisions.
    async fn read_from(
        &mut self,
        mut revision: Revision,
        last: Revision,
    ) -> Result<(), HistoryFault> {
        loop {
            self.read_segments_with(revision).await?;
            let has_other_keys = find_end(&self.other_keys, revision).is_some();
            match find_end(&self.same_keys, revision) {
                Some(end) if has_other_keys && end < last => revision = end.saturating_add(1),
                Some(_) => return Ok(()),
                None if has_other_keys => return Err(HistoryFault::OtherKeys),
                None => {
                    let mut untagged = self.unauthenticated.iter();
                    if let Some((name, held)) = untagged.find(|(_, held)| has(*held, revision)) {
                        return Err(HistoryFault::Unauthenticated(*name, held.first()));
                    }
                    let damaged =
                        self.damaged.iter().find(|(name, _)| has(name.revisions, revision));
                    return damaged
                        .map_or(Ok(()), |(name, error)| Err(HistoryFault::Damaged(*name, *error)));
                }
            }
        }
    }

    async fn read_segments_with(&mut self, revision: Revision) -> Result<(), HistoryFault> {
        for ListedSegment { name, .. } in self.segments {
            if !has(name.revisions, revision) || self.read.contains(name) {
                continue;
            }
            if self.read.len() == READS_MAX {
                return Err(HistoryFault::OtherKeys);
            }
            self.read.push(*name);
            let read = self.repository.read_segment(&self.base.cluster, *name).await;
            let (blocks, damage) = read.map_err(HistoryFault::Unreadable)?;
            self.damaged.extend(damage.map(|error| (*name, error)));
            for block in blocks {
                let revisions = block.index.revisions();
                if self.base.encryption.is_some() && block.has_other_keys(self.base) {
                    self.other_keys.push(revisions);
                } else if self.is_sampled(revisions, revision)
                    && self.is_unauthenticated(&block).await?
                {
                    self.unauthenticated.push((*name, revisions));
                } else {
                    self.same_keys.push(revisions);
                }
            }
        }
        Ok(())
    }

    /// Whether a block has the revision that is being read, or the last one. A merged segment has
    /// hundreds of others, and each would cost a decryption.
    fn is_sampled(&self, block: RevisionRange, revision: Revision) -> bool {
        has(block, revision) || has(block, self.last)
    }

    /// Returns false for a block that this process cannot decrypt.
    async fn is_unauthenticated(&self, block: &Block) -> Result<bool, HistoryFault> {
        if !self.check.is_required() {
            return Ok(false);
        }
        let Ok(content) = block.open("a segment", self.repository.keys().identities()) else {
            return Ok(false);
        };
        let is_accepted = self.check.accepts(block, Some(&content)).await;
        Ok(!is_accepted.map_err(HistoryFault::Unreadable)?)
    }
}

/// Whether the listed size is less than that of a block's index, with eight bytes for each revision.
fn is_too_short(ListedSegment { name, bytes }: &ListedSegment) -> bool {
    let revisions = name.revisions.last.writes_since(name.revisions.after);
    revisions > 0 && *bytes < EMPTY_BLOCK_BYTES.saturating_add(revisions.saturating_mul(8))
}

fn has(range: RevisionRange, revision: Revision) -> bool {
    range.after < revision && revision <= range.last
}

/// The furthest end of the ranges that have this revision.
fn find_end(ranges: &[RevisionRange], revision: Revision) -> Option<Revision> {
    ranges.iter().filter(|range| has(**range, revision)).map(|range| range.last).max()
}
