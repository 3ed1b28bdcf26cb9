//! Proves history: replayed, it has the HashKV that the members had answered.
//!
//! An answer at revision R of a member that had compacted to C covers every change after C, and of those before only what was
//! still alive at R. So it proves the revisions from C to R, and a row of answers proves a stretch.

use crate::{
    Checkpoint, HistoryAccess, HistoryError,
    reader::SegmentSource,
    run_blocking,
    same_past::BaseFit,
    state::{ReplayPurpose, ReplayedDatabase},
};
use backup::Watcher;
use etcd_schema::{
    compaction::{TombstoneAtRevision, dropped_by_compaction},
    hash_kv, records,
};
use futures::future::BoxFuture;
use repository::{
    BackupId, Manifest,
    history::{
        HistoryCatalog, HistoryStatus, RevisionRange, Stretch, TimelineHistory, TimelineId,
        TimelineStatus, Verdict,
    },
    listing::Listing,
};
use units::Revision;

/// How history is verified.
#[derive(Clone, Copy, Debug)]
pub struct ProofOptions {
    /// Whether what has a verdict already is read again. Otherwise only the history since the newest base is.
    pub again: bool,
    /// Whether verdicts are noted in the repository.
    pub record: bool,
}

/// What was found of some revisions.
#[derive(Clone, Debug, PartialEq, Eq, strum::Display)]
#[strum(serialize_all = "lowercase")]
pub enum ProofOutcome {
    /// They have the hash that etcd had answered.
    Proved,
    /// They are whole, but no answer of etcd covers them.
    Unproved,
    /// They cannot be relied on, for this reason.
    Damaged(String),
}

/// What a verification has found.
#[derive(Debug, Default)]
pub struct ProofReport {
    /// The revisions that were looked at, the oldest first.
    pub results: Vec<(TimelineId, RevisionRange, ProofOutcome)>,
    /// Holes, damage that costs no revision, and verdicts that could not be noted.
    pub warnings: Vec<String>,
    /// Where history is not authenticated. Each is among the warnings too.
    pub unauthenticated: Vec<(TimelineId, HistoryError)>,
}

impl ProofReport {
    /// The first revisions that are damaged, and why.
    pub fn find_damage(&self) -> Option<(RevisionRange, &str)> {
        self.results.iter().find_map(|(_, revisions, outcome)| match outcome {
            ProofOutcome::Damaged(why) => Some((*revisions, why.as_str())),
            _ => None,
        })
    }
}

type Findings = Vec<(RevisionRange, ProofOutcome)>;

impl HistoryAccess {
    /// Replays history from each base to the next, and compares it with what etcd had answered. A cluster without history costs
    /// one listing.
    pub fn verify(
        &self,
        options: ProofOptions,
    ) -> BoxFuture<'_, Result<ProofReport, HistoryError>> {
        Box::pin(async move {
            let (mut catalog, mut report) =
                (self.repository.history(&self.cluster).await?, ProofReport::default());
            if let Some(error) = catalog.unreadable.pop() {
                return Err(error.into());
            }
            let Some(newest) = catalog.timelines.last().map(|timeline| timeline.start.id) else {
                return Ok(report);
            };
            let listing = self.repository.backups(&self.cluster).await?;
            let lost_marks = HistoryStatus::new(&catalog, &listing).lost_marks;
            report.warnings.extend(
                lost_marks.iter().map(|name| format!("the mark {name} cannot be restored")),
            );
            for timeline in &catalog.timelines {
                self.report_losses(timeline, &catalog, &listing, options, &mut report).await?;
                // What was found damaged may have been put back from a copy.
                let unjudged = TimelineHistory { verdicts: Vec::new(), ..timeline.clone() };
                let stretches = unjudged.stretches(&listing);
                let end = stretches
                    .last()
                    .map(|last| last.revisions.last)
                    .filter(|_| timeline.start.id == newest);
                for stretch in &stretches {
                    self.verify_stretch(timeline, stretch, end, options, &mut report).await?;
                }
            }
            Ok(report)
        })
    }

    /// Finds the segments that are missing or empty, and recorded damage. Nothing is replayed or
    /// recorded.
    pub async fn verify_names(&self) -> Result<ProofReport, HistoryError> {
        let ((catalog, listing), mut report) = (self.list().await?, ProofReport::default());
        let options = ProofOptions { again: false, record: false };
        for timeline in &catalog.timelines {
            self.report_losses(timeline, &catalog, &listing, options, &mut report).await?;
            for empty in timeline.segments.iter().filter(|segment| segment.bytes == 0) {
                let why = format!("{} is empty", empty.name.path(&self.cluster));
                let findings = vec![(empty.name.revisions, ProofOutcome::Damaged(why))];
                self.add_findings(timeline, findings, options, &mut report).await;
            }
        }
        Ok(report)
    }

    /// Verifies each interval between two bases. The one that ends at `newest` is always read.
    async fn verify_stretch(
        &self,
        timeline: &TimelineHistory,
        stretch: &Stretch<'_>,
        newest: Option<Revision>,
        options: ProofOptions,
        report: &mut ProofReport,
    ) -> Result<(), HistoryError> {
        let id = timeline.start.id;
        let [proved, damaged] =
            [Verdict::Proved, Verdict::Damaged].map(|verdict| timeline.ranges_with(verdict));
        let mut bases: Vec<_> = stretch.bases.iter().map(|base| &base.manifest).collect();
        let mut at = 0;
        while let Some(&base) = bases.get(at) {
            let next = bases.get(at + 1).copied();
            let last = next.map_or(stretch.revisions.last, |next| next.etcd.revision);
            let revisions = RevisionRange { after: base.etcd.revision, last };
            let is_judged = proved.iter().any(|range| range.after < last && range.reaches(last))
                || revisions.subtract(&damaged) != [revisions];
            let is_newest = next.is_none() && newest == Some(last);
            if !revisions.is_empty() && (options.again || is_newest || !is_judged) {
                let findings =
                    self.prove_interval(timeline, base, next, revisions, options, report).await;
                let is_sound = findings.as_ref().is_ok_and(|findings| {
                    !findings.iter().any(|(_, outcome)| matches!(outcome, ProofOutcome::Damaged(_)))
                });
                if !is_sound && let Some(foreign) = self.find_foreign(timeline, &bases, at).await? {
                    report.warnings.push(format!(
                        "backup {} was not compared with history: the captured cluster had another \
                         revision when it was taken, so it may be of a copy of the cluster",
                        bases.remove(foreign).id
                    ));
                    at = foreign - 1;
                    continue;
                }
                if is_sound || self.is_still_stored(id, base, revisions).await? {
                    self.add_findings(timeline, findings?, options, report).await;
                }
            }
            at += 1;
        }
        Ok(())
    }

    /// Finds which end of the interval that starts at `bases[at]` is of another past. The first
    /// base is never returned, because history has nothing else to start from.
    async fn find_foreign(
        &self,
        timeline: &TimelineHistory,
        bases: &[&Manifest],
        at: usize,
    ) -> Result<Option<usize>, HistoryError> {
        for (index, base) in bases.iter().enumerate().take(at + 2).skip(at.max(1)) {
            let fit = self.check_base(timeline, base).await?;
            if matches!(fit, BaseFit::Ahead | BaseFit::Contradicted)
                || self.is_ahead(timeline, base).await?
            {
                return Ok(Some(index));
            }
        }
        Ok(None)
    }

    /// Returns false if the base or some of the segments were pruned during the verification.
    pub async fn is_still_stored(
        &self,
        timeline: TimelineId,
        base: &Manifest,
        revisions: RevisionRange,
    ) -> Result<bool, HistoryError> {
        let (catalog, listing) = self.list().await?;
        let segments =
            catalog.timeline(timeline).into_iter().flat_map(|timeline| &timeline.segments);
        let stored: Vec<_> = segments.map(|segment| segment.name.revisions).collect();
        Ok(listing.get(base.id).is_some_and(|found| found.manifest.generation == base.generation)
            && revisions.subtract(&stored).is_empty())
    }

    /// Reports holes as warnings, and segments that are missing as damage.
    async fn report_losses(
        &self,
        timeline: &TimelineHistory,
        catalog: &HistoryCatalog,
        listing: &Listing,
        options: ProofOptions,
        report: &mut ProofReport,
    ) -> Result<(), HistoryError> {
        let holes = TimelineStatus::new(timeline, listing).holes;
        report.warnings.extend(
            holes.iter().filter(|hole| !(hole.is_damage && options.again)).map(ToString::to_string),
        );
        let mut missing = self.find_missing(timeline, catalog, listing).await?;
        if !missing.is_empty() {
            // A listing is not atomic: beside a capture or a prune it can show a gap that never was.
            let (catalog, listing) = self.list().await?;
            let again = match catalog.timeline(timeline.start.id) {
                Some(timeline) => self.find_missing(timeline, &catalog, &listing).await?,
                None => Vec::new(),
            };
            missing.retain(|range| again.contains(range));
        }
        let (proved, damaged) =
            (timeline.ranges_with(Verdict::Proved), timeline.ranges_with(Verdict::Damaged));
        let told = if options.again { &[][..] } else { &damaged };
        for range in missing.into_iter().flat_map(|range| range.subtract(told)) {
            // Without a note, history that is filled or copied back can be restored at once.
            let record = options.record && range.subtract(&proved).is_empty();
            let outcome = ProofOutcome::Damaged(format!("the segments with {range} are missing"));
            self.add_findings(
                timeline,
                vec![(range, outcome)],
                ProofOptions { record, ..options },
                report,
            )
            .await;
        }
        Ok(())
    }

    async fn prove_interval(
        &self,
        timeline: &TimelineHistory,
        base: &Manifest,
        next: Option<&Manifest>,
        revisions: RevisionRange,
        options: ProofOptions,
        report: &mut ProofReport,
    ) -> Result<Findings, HistoryError> {
        let source = SegmentSource::All(timeline);
        let (database, mut summary, _) = match self
            .replay(base, source, revisions.last, ReplayPurpose::Proof, &Watcher::none())
            .await
        {
            Ok(replayed) => replayed,
            Err(HistoryError::Unreadable { missing, why }) => {
                return Ok(vec![(missing, ProofOutcome::Damaged(why))]);
            }
            // That is no damage, and the revisions before it can still be verified.
            Err(error @ HistoryError::Unauthenticated { missing, .. }) => {
                report.warnings.push(error.to_string());
                report.unauthenticated.push((timeline.start.id, error));
                let before = RevisionRange { last: missing.after, ..revisions };
                if before.is_empty() {
                    return Ok(Vec::new());
                }
                return Box::pin(
                    self.prove_interval(timeline, base, None, before, options, report),
                )
                .await;
            }
            Err(error @ HistoryError::Conflict { revision, is_between_segments, .. }) => {
                if options.record
                    && is_between_segments
                    && let Err(failure) =
                        self.repository.note_shared_timeline(&self.cluster, timeline.start.id).await
                {
                    report.warnings.push(format!(
                        "cannot save the verification results in the repository: {failure}"
                    ));
                }
                let last = revision.max(revisions.first());
                return Ok(vec![(
                    RevisionRange { after: Revision(last.0 - 1), last },
                    ProofOutcome::Damaged(error.to_string()),
                )]);
            }
            Err(error) => return Err(error),
        };
        report.warnings.append(&mut summary.damage);
        // The next base covers only the revisions since its last compaction.
        if let Some(compacted) = next.map(|next| next.etcd.hash_kv.compact_revision)
            && compacted > revisions.after
            && summary.checkpoints.iter().all(|answer| answer.revision < compacted.0)
        {
            let later = RevisionRange { after: revisions.last, last: Revision::MAX };
            let late = self.read_changes_from(source, later, move |reader| {
                Ok(reader.find_late_checkpoints(revisions))
            });
            summary.checkpoints.extend(late.await?);
        }
        // A backup is as good as an answer: it came from etcd, or from history that was proved.
        summary.checkpoints.extend(next.map(|next| Checkpoint {
            revision: next.etcd.revision.0,
            compact_revision: next.etcd.hash_kv.compact_revision.0,
            hash: next.etcd.hash_kv.hash,
            member_id: 0,
        }));
        let base = base.id;
        run_blocking(move || check_all_answers(&database, summary.checkpoints, base, revisions))
            .await
    }

    async fn add_findings(
        &self,
        timeline: &TimelineHistory,
        findings: Findings,
        options: ProofOptions,
        report: &mut ProofReport,
    ) {
        let proved = timeline.ranges_with(Verdict::Proved);
        for (revisions, mut outcome) in findings {
            // The answer that has proved them may have been pruned since.
            if outcome == ProofOutcome::Unproved && revisions.subtract(&proved).is_empty() {
                outcome = ProofOutcome::Proved;
            }
            let verdict = match outcome {
                ProofOutcome::Proved => Some(Verdict::Proved),
                ProofOutcome::Damaged(_) => Some(Verdict::Damaged),
                ProofOutcome::Unproved => None,
            };
            if let Some(verdict) = verdict.filter(|_| options.record)
                && let Err(error) =
                    self.repository.note_verdict(&self.cluster, timeline, verdict, revisions).await
            {
                report.warnings.push(format!(
                    "cannot save the verification results in the repository: {error}"
                ));
            }
            report.results.push((timeline.start.id, revisions, outcome));
        }
    }
}

/// Goes back from the newest answer. Each costs a pass over the database, so those that add nothing are left out.
fn check_all_answers(
    database: &ReplayedDatabase,
    mut answers: Vec<Checkpoint>,
    base: BackupId,
    revisions: RevisionRange,
) -> Result<Findings, HistoryError> {
    let (mut proved, mut wrong) = (Vec::new(), None);
    loop {
        match check_newest_answers(database, &answers, base) {
            Ok(None) => break,
            Ok(Some(range)) => {
                proved.push(RevisionRange { after: range.after.max(revisions.after), ..range });
                answers.retain(|answer| {
                    answer.revision < range.last.0 && revisions.after < range.after
                });
                let adjoining = answers
                    .iter()
                    .map(|answer| answer.revision)
                    .filter(|revision| *revision >= range.after.0)
                    .min();
                answers.retain(|answer| answer.revision <= adjoining.unwrap_or(i64::MAX));
            }
            Err(error @ HistoryError::WrongHash { revision, .. }) => {
                answers.retain(|answer| answer.revision < revision.0);
                proved.clear();
                wrong = Some(error);
            }
            Err(error) => return Err(error),
        }
    }
    let proved = RevisionRange::join(proved);
    let proved_until = proved.last().map_or(revisions.after, |range| range.last);
    let open = revisions.subtract(&proved).into_iter().map(|range| match &wrong {
        Some(error) if range.last > proved_until => {
            (range, ProofOutcome::Damaged(error.to_string()))
        }
        _ => (range, ProofOutcome::Unproved),
    });
    let mut findings: Findings =
        open.chain(proved.into_iter().map(|range| (range, ProofOutcome::Proved))).collect();
    findings.sort_by_key(|(range, _)| *range);
    Ok(findings)
}

/// Compares the database with the answers at the highest revision, and says what that proves. One that agrees is enough: a
/// member that differs from another is no fault of the history.
pub(crate) fn check_newest_answers(
    database: &ReplayedDatabase,
    answers: &[Checkpoint],
    base: BackupId,
) -> Result<Option<RevisionRange>, HistoryError> {
    // A member that had compacted less than the base has hashed records that are not here.
    let compacted = database.compact_revision()?;
    let comparable = || answers.iter().filter(|answer| answer.compact_revision >= compacted);
    let newest = comparable().map(|answer| answer.revision).max();
    let mut outcome = Ok(None);
    // A cached and a computed hash can share a revision. The one that covers more goes first.
    let mut latest: Vec<_> =
        comparable().filter(|answer| Some(answer.revision) == newest).collect();
    latest.sort_by_key(|answer| answer.compact_revision);
    for answer in latest {
        let (revision, found) = (Revision(answer.revision), hash_as_member(database, answer)?);
        if found == answer.hash {
            // The state at the revision itself is proved even if the member had compacted up to it.
            return Ok(Some(RevisionRange {
                after: Revision(answer.compact_revision.min(answer.revision - 1)),
                last: revision,
            }));
        }
        outcome = Err(HistoryError::WrongHash { base, revision, found, answered: answer.hash });
    }
    outcome
}

fn hash_as_member(database: &ReplayedDatabase, answer: &Checkpoint) -> Result<u32, HistoryError> {
    let (keys, revision) = (database.key_bucket(), Some(answer.revision));
    let compacted = Some(answer.compact_revision).filter(|revision| *revision > 0);
    let hash = hash_kv(|| records(&keys), compacted, revision)?.hash;
    let Some(compact_to) = compacted.filter(|_| hash != answer.hash) else { return Ok(hash) };
    // In rare states, as when no key is left, the hash depends on what the compaction has really deleted.
    for rule in [TombstoneAtRevision::Kept, TombstoneAtRevision::Dropped] {
        let dropped = dropped_by_compaction(|| records(&keys), compact_to, rule)
            .map_err(HistoryError::of_records)?;
        let left = || {
            records(&keys)
                .enumerate()
                .filter(|(place, _)| !dropped.contains(*place))
                .map(|(_, record)| record)
        };
        if hash_kv(left, compacted, revision)?.hash == answer.hash {
            return Ok(answer.hash);
        }
    }
    // A cached compaction hash omits all earlier records if it keeps nothing but tombstones.
    let newer = || {
        records(&keys).filter(|record| !record.as_ref().is_ok_and(|old| old.main() <= compact_to))
    };
    if hash_kv(newer, compacted, revision)?.hash == answer.hash {
        return Ok(answer.hash);
    }
    Ok(hash)
}
