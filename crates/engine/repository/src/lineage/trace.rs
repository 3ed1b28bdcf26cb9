//! Follows a cluster's backups in order, sorts them into lines, and opens and ends losses.
//!
//! ```text
//!   A A B B      a loss, a restore or another cluster, as `relate` decides
//!   A A B A      a restore and its rollback, or a lost volume that is back
//!   A B A B      two clusters: see `sharing`
//! ```

use super::{
    Annotations, BackupSummary, Evidence, Lineage, LineageState, Loss, LossKind, Observation,
    Relation, is_bump, relate,
    sharing::{Start, Step},
};
use crate::{BackupId, Manifest};
use jiff::{SignedDuration, Timestamp};
use units::Revision;

/// How many lines a backup is compared with.
const LINES_MAX: usize = 16;

/// When a lost volume is back, the data in between was never in use if it has at most this
/// fraction of the keys.
pub(super) const OUTAGE_SHARE: u64 = 10;

/// Deletions within this time count as one.
pub(super) const DECLINE_WITHIN: SignedDuration = SignedDuration::from_hours(7 * 24);

#[derive(Clone, Copy)]
struct Line<'a> {
    number: usize,
    cluster: usize,
    /// Whether it started with a restore.
    is_restored: bool,
    end: &'a Manifest,
}

/// A line, and how a backup relates to its end.
#[derive(Clone, Copy)]
struct Comparison<'a> {
    line: Line<'a>,
    relation: Relation,
    evidence: Evidence,
}

impl Comparison<'_> {
    /// Whether the data itself shows that the backup continues the line. All data continues an
    /// etcd that has had no write.
    fn is_confirmed(&self) -> bool {
        self.relation == Relation::Continues
            && self.line.end.etcd.revision > Revision::FIRST
            && matches!(self.evidence, Evidence::Hash | Evidence::Keys)
    }
}

pub(super) struct Tracer<'a> {
    /// The backups that the user has confirmed, with their positions.
    confirmed: Vec<(BackupId, Timestamp)>,
    annotations: Annotations,
    /// The line of the last backup is first.
    lines: Vec<Line<'a>>,
    /// All backups that were added.
    seen: Vec<&'a Manifest>,
    state: LineageState,
    lineage: Lineage,
}

impl<'a> Tracer<'a> {
    pub(super) fn new(confirmed: Vec<(BackupId, Timestamp)>, annotations: Annotations) -> Self {
        let (state, lineage) = Default::default();
        Self { confirmed, annotations, lines: Vec::new(), seen: Vec::new(), state, lineage }
    }

    pub(super) fn state(&self) -> &LineageState {
        &self.state
    }

    pub(super) fn last_position(&self) -> Option<Timestamp> {
        self.lineage.newest.map(|newest| newest.time)
    }

    pub(super) fn finish(self) -> Lineage {
        let LineageState { losses, recovered, .. } = self.state;
        let confirmed = self.confirmed.iter().map(|(_, position)| *position).max();
        Lineage { losses, recovered, confirmed, ..self.lineage }
    }

    /// Judges the next backup. Returns `None` if it does not show the cluster's current state.
    pub(super) fn add(
        &mut self,
        backup: &'a Manifest,
        position: Timestamp,
        same_hash: Option<bool>,
    ) -> Option<(Relation, Evidence)> {
        let comparisons = self.compare(backup, same_hash);
        if backup.lineage.is_none() && is_outdated(backup, &comparisons) {
            self.record_declines(backup, self.lineage.newest);
            return None;
        }
        let summary = BackupSummary { time: position, ..BackupSummary::of(backup) };
        let number = self.lineage.steps.len();
        let mut line = Line { number, cluster: number, is_restored: false, end: backup };
        let mut judged = (Relation::Continues, Evidence::Missing);
        let mut start = Start::Unrelated;
        let is_own = |it: &&Comparison<'_>| {
            it.relation != Relation::AnotherCluster && it.evidence != Evidence::Missing
        };
        if let Some(last) = comparisons.iter().find(is_own) {
            let resumed = find_resumed(last, &comparisons);
            if last.line.number != comparisons[0].line.number
                && last.relation == Relation::Continues
            {
                self.reopen_losses_of(last.line);
            }
            judged = self.judge(backup, summary, last, resumed);
            (line.cluster, line.is_restored) = (last.line.cluster, judged.0 == Relation::Restored);
            start = match line.is_restored {
                true => Start::Restored {
                    has_moved: Observation::of(backup)
                        .has_moved_from(&Observation::of(last.line.end)),
                },
                false => Start::Replaces(last.line.number),
            };
            if let Some(known) =
                resumed.or(Some(last).filter(|it| it.relation == Relation::Continues))
            {
                (line, start) = (Line { end: backup, ..known.line }, Start::Continues);
            }
        } else if let Some(other) = comparisons.first() {
            (judged, self.state.peak) = ((other.relation, other.evidence), None);
            // A file may be of any cluster, so it does not show that the name is shared.
            if !other.line.end.is_of_live_cluster() || other.evidence == Evidence::Missing {
                (line.cluster, start) = (other.line.cluster, Start::Replaces(other.line.number));
            }
        }
        if let Some(record) = &backup.lineage {
            self.adopt_record(backup, &record.state);
        } else if let Some(loss) =
            self.annotations.pinned.iter().find(|loss| loss.after.backup == backup.id)
        {
            self.state.losses.0.retain(|known| known.after.backup != backup.id);
            self.state.losses.add(loss.clone());
        }
        self.drop_ended_losses(position);
        self.record_declines(backup, None);
        self.lines.retain(|known| known.number != line.number);
        self.lines.truncate(LINES_MAX - 1);
        self.lines.insert(0, line);
        self.seen.push(backup);
        self.lineage.newest = Some(summary);
        let mut step = Step::new(backup, position, (line.number, line.cluster), start);
        step.is_given_up = self.is_rolled_back(backup);
        self.lineage.steps.push(step);
        Some(judged)
    }

    /// Takes over the writer's judgement. But a copied backup was judged in another repository, which
    /// may have been reverted together with etcd. A loss that only this one shows is kept.
    fn adopt_record(&mut self, backup: &Manifest, recorded: &LineageState) {
        let known = backup.previous.map(BackupId::started);
        if self.seen.last().is_some_and(|last| known < Some(last.id.started())) {
            self.lineage.unaware.push(backup.id);
        }
        let own = std::mem::replace(&mut self.state, recorded.clone());
        for loss in own.losses.0 {
            let is_recorded = recorded.losses.0.iter().any(|other| other.after == loss.after);
            if loss.is_certain()
                && self.lineage.unaware.contains(&loss.after.backup)
                && !is_recorded
            {
                self.state.losses.add(loss);
            }
        }
    }

    /// Compares the backup with the end of each line, as far as that can change the result.
    fn compare(&self, backup: &Manifest, same_hash: Option<bool>) -> Vec<Comparison<'a>> {
        let (own, mut comparisons) = (Observation::of(backup), Vec::new());
        let recorded = backup.lineage.as_ref().map(|record| (record.relation, record.evidence));
        for &line in &self.lines {
            let is_previous = backup.previous == Some(line.end.id);
            let is_in_conflict = backup.conflicts_with == Some(line.end.id);
            let same_hash = same_hash.filter(|_| is_previous).or(is_in_conflict.then_some(false));
            let (relation, evidence) = match recorded {
                // After a backup of another cluster, the record refers to an earlier one.
                Some((Relation::Continues, evidence @ (Evidence::Hash | Evidence::Keys)))
                    if is_previous && own.has_origin_of(&Observation::of(line.end)) =>
                {
                    (Relation::Continues, evidence)
                }
                _ => relate(&Observation::of(line.end), &own, same_hash),
            };
            comparisons.push(Comparison { line, relation, evidence });
            if comparisons[0].is_confirmed() {
                break;
            }
        }
        comparisons
    }

    /// Updates the losses for a backup that follows `last`, and may continue an earlier line.
    fn judge(
        &mut self,
        backup: &Manifest,
        summary: BackupSummary,
        last: &Comparison<'a>,
        resumed: Option<&Comparison<'a>>,
    ) -> (Relation, Evidence) {
        let (mut relation, mut evidence) = (last.relation, last.evidence);
        let before = BackupSummary::of(last.line.end);
        let is_behind = |line: &Line<'_>| {
            line.end.etcd.cluster_id == backup.etcd.cluster_id
                && line.end.etcd.revision > summary.revision
        };
        if relation != Relation::Continues
            && (is_behind(&last.line) || resumed.is_none() && self.lines.iter().any(is_behind))
        {
            self.lineage.restarts.push(backup.id);
        }
        if let Some(resumed) = resumed
            && self.accept_return(backup, last, resumed.line)
        {
            self.lineage
                .rollbacks
                .extend((summary.revision < before.revision).then_some(backup.id));
            (self.state.recovered, self.state.peak) = (Some(summary.time), None);
            return (Relation::RolledBack, resumed.evidence);
        }
        if relation == Relation::Restored
            && evidence != Evidence::Revision
            && self.is_from_old_disk(backup)
        {
            (relation, evidence) = (Relation::RolledBack, Evidence::ClusterId);
        } else if let Some((lost, evidence)) =
            self.end_restored_loss(backup, summary.time, last.line.end)
        {
            (self.state.recovered, self.state.peak) = (Some(summary.time), None);
            // The restored point may be much older than the last one before the loss.
            self.follow_key_count(lost, summary);
            return (Relation::Restored, evidence);
        }
        let kind = match relation {
            Relation::Continues | Relation::AnotherCluster => None,
            Relation::Restored => {
                self.end_overruled_loss(backup, summary.time, last.line.end);
                self.state.recovered = Some(summary.time);
                None
            }
            Relation::Reset => Some(LossKind::Reset),
            Relation::RolledBack => Some(LossKind::RolledBack),
            Relation::Unknown => Some(LossKind::Unknown),
        };
        match kind {
            Some(kind) => {
                if self.lineage.restarts.last() != Some(&backup.id)
                    && evidence != Evidence::Revision
                {
                    self.lineage.restarts.push(backup.id);
                }
                self.state.losses.add(Loss::new(kind, evidence, before, summary));
                self.state.peak = None;
            }
            None => self.follow_key_count(before, summary),
        }
        (relation, evidence)
    }

    /// Returns true if the return from the `last` line to another loses nothing to be reported.
    fn accept_return(&mut self, backup: &Manifest, last: &Comparison<'a>, to: Line<'a>) -> bool {
        let [own, left, resumed] = [backup, last.line.end, to.end].map(Observation::of);
        let losses = &mut self.state.losses.0;
        // Both clusters still have their data, so this is a shared name instead of a loss.
        let is_elsewhere = own.has_moved_from(&left) && !own.has_moved_from(&resumed);
        if let Some(at) = losses.iter().position(|it| it.is_open() && it.before.backup == to.end.id)
        {
            // An emptied etcd can also seem to continue its old line, so only leased keys may be gone.
            let (keys, before) = backup.etcd.count_keys().pair_with(to.end.etcd.count_keys());
            let leased = to.end.etcd.count_keys().leased_keys.unwrap_or(0);
            let has_keys = last.evidence == Evidence::KubernetesUid
                && last.relation == Relation::Reset
                || keys >= before
                    && resumed
                        .compare_keys(&own)
                        .is_some_and(|it| it.survivors > 0 && it.gone as u64 <= leased);
            // Otherwise the data since the loss was in use, and is now lost itself.
            let after = losses[at].after;
            let was_outage = last.line.end.etcd.count_keys().lasting() <= keys / OUTAGE_SHARE
                && left.revision < resumed.revision
                && self.state.recovered < Some(after.time);
            let first = self.seen.iter().rfind(|seen| seen.id == after.backup);
            let is_back = has_keys && was_outage
                || is_elsewhere && first.is_some_and(|it| own.has_moved_from(&Observation::of(it)));
            if is_back {
                losses.remove(at);
            }
            return is_back || is_elsewhere;
        }
        let end = to.end.position();
        let is_after_loss = losses.iter().any(|it| it.restored > Some(end) && it.after.time <= end);
        if is_elsewhere {
            self.reopen_losses_of(to);
        }
        is_elsewhere
            || last.line.is_restored
                && last.relation != Relation::Continues
                && to.number < last.line.number
                && self.is_rolled_back(last.line.end)
                && !is_after_loss
                && !own.lacks_most_of(&left)
                && !own.lacks_most_of(&resumed)
    }

    fn is_rolled_back(&self, backup: &Manifest) -> bool {
        backup.etcd.members.iter().any(|member| self.annotations.rolled_back.contains(&member.id))
    }

    /// The line continues next to a restored copy. That may be a rehearsal, which ends no loss.
    fn reopen_losses_of(&mut self, line: Line<'a>) {
        let end = line.end.position();
        for loss in self.state.losses.0.iter_mut().filter(|loss| loss.after.time <= end) {
            loss.restored.take_if(|time| *time > end);
        }
    }

    /// Data from before a restore has other IDs, like restored data, but an earlier line has them.
    fn is_from_old_disk(&self, backup: &Manifest) -> bool {
        let own = Observation::of(backup);
        self.lines.iter().any(|line| own.has_origin_of(&Observation::of(line.end)))
    }

    /// Ends the open loss whose last backup, or a later point, was restored. Returns that backup.
    fn end_restored_loss(
        &mut self,
        backup: &Manifest,
        time: Timestamp,
        last: &Manifest,
    ) -> Option<(BackupSummary, Evidence)> {
        self.state.losses.list_open().next()?;
        let (own, last) = (Observation::of(backup), Observation::of(last));
        // A reset changes the Kubernetes UID, so ask without it whether there was a restore.
        let (relation, evidence) =
            relate(&Observation { kubernetes_uid: None, ..last.clone() }, &own, None);
        let origin = own.profile.and_then(|profile| profile.restore);
        let matching = self.state.losses.0.iter_mut().filter(|loss| {
            let has_keys = own.keys.is_some_and(|keys| !keys.lacks_most_of(loss.before.counts));
            let before = self.seen.iter().rfind(|seen| seen.id == loss.before.backup);
            let follows_restore = relation == Relation::Restored;
            let inherited = before.and_then(|it| it.etcd.profile.as_ref()?.restore);
            let lost = loss.before.revision;
            let reaches_end = match origin.filter(|it| Some(*it) != inherited) {
                Some(it) => {
                    it.from >= lost
                        && !is_bump(lost, it.from)
                        && (it.from == lost || it.from != last.revision)
                }
                None => own.revision >= lost,
            };
            loss.is_open()
                && reaches_end
                && before.map_or(follows_restore && has_keys, |before| {
                    let before = Observation::of(before);
                    let is_restored = follows_restore
                        || relate(&before, &own, None).0 == Relation::Restored
                            && !own.has_origin_of(&last);
                    is_restored && has_data_of(&before, &own, &last, has_keys)
                })
        });
        // Lines can have equal samples. If the revision does not tell them apart, the user must.
        let mut matching = Vec::from_iter(matching);
        if matching.len() > 1 {
            matching.retain(|loss| origin.is_some_and(|it| it.from == loss.before.revision));
        }
        let [loss] = &mut matching[..] else { return None };
        loss.restored = Some(time);
        Some((loss.before, evidence))
    }

    /// Ends the loss that started the `last` line, if Lifeboat has restored that line. It does so
    /// only for a user who names the point.
    fn end_overruled_loss(&mut self, backup: &Manifest, time: Timestamp, last: &Manifest) {
        let restore = |backup: &Manifest| backup.etcd.profile.as_ref()?.restore;
        let is_chosen = restore(backup).is_some_and(|origin| {
            Some(origin) != restore(last) && origin.from >= last.etcd.revision
        });
        let keys = Observation::of(last).compare_keys(&Observation::of(backup));
        let has_writes =
            last.etcd.count_keys().lasting() > 0 && keys.is_some_and(|keys| keys.shows_descent());
        let recovered = self.state.recovered;
        let alone = &self.annotations.confirmed_alone;
        let confirmed = self.seen.iter().rfind(|seen| alone.contains(&seen.id));
        let settled = recovered.max(confirmed.map(|seen| seen.position()));
        if let Some(loss) = self.state.losses.0.iter_mut().rfind(|loss| loss.is_open())
            && is_chosen
            && has_writes
            && settled < Some(loss.after.time)
        {
            loss.restored = Some(time);
        }
    }

    fn follow_key_count(&mut self, before: BackupSummary, after: BackupSummary) {
        let has_more = |first: &BackupSummary, second: &BackupSummary| {
            let (first, second) = first.counts.pair_with(second.counts);
            first > second
        };
        let recent = self.state.peak.filter(|peak| {
            after.time.duration_since(peak.time) <= DECLINE_WITHIN && has_more(peak, &before)
        });
        let peak = recent.unwrap_or(before);
        let is_deleted = after.counts.lacks_most_of(peak.counts);
        if is_deleted {
            let held = self.find_last_complete(peak, before).unwrap_or(before);
            let before = BackupSummary { counts: peak.counts, ..held };
            self.state.losses.add(Loss::new(LossKind::Deleted, Evidence::Keys, before, after));
        }
        self.state.peak = Some(peak).filter(|peak| !is_deleted && has_more(peak, &after));
    }

    /// A deletion can span several backups. Finds the last one that has nearly all keys of the
    /// `peak`, and that the user has not given up by a later confirmation.
    fn find_last_complete(
        &self,
        peak: BackupSummary,
        last: BackupSummary,
    ) -> Option<BackupSummary> {
        let since = self.confirmed.iter().map(|(_, time)| *time).fold(peak.time, Ord::max);
        let stored = self.seen.iter().map(|backup| BackupSummary::of(backup));
        let mut candidates =
            stored.filter(|it| (since..last.time).contains(&it.time)).chain([last]);
        candidates.rfind(|it| it.counts.has_nearly_all_of(peak.counts))
    }

    /// Records which earlier key counts a restore of the backup is compared with. `last` is for a
    /// backup that was not judged, so that the state is still that of the one before it.
    fn record_declines(&mut self, backup: &Manifest, last: Option<BackupSummary>) {
        let is_unconfirmed = |start: &BackupSummary| {
            !self.confirmed.iter().any(|(_, time)| start.time < *time && *time <= backup.position())
        };
        let losses = self.state.losses.0.iter().filter(|loss| loss.restored.is_none());
        let starts = losses.map(|loss| loss.before).chain(self.state.peak).chain(last);
        let starts = Vec::from_iter(starts.filter(is_unconfirmed));
        if !starts.is_empty() {
            self.lineage.declines.insert(backup.id, starts);
        }
    }

    fn drop_ended_losses(&mut self, now: Timestamp) {
        let losses = &mut self.state.losses.0;
        let is_confirmed = |loss: &Loss| {
            let covers = |(id, time): &(_, _)| *id == loss.after.backup || *time > loss.before.time;
            self.confirmed.iter().any(covers)
        };
        if let Some(last) = losses.iter().rposition(is_confirmed) {
            losses.drain(..=last);
        }
        let alone = &self.annotations.confirmed_alone;
        // Only history shows that a restore was incomplete, and the loss then keeps its pins.
        let is_pinned = |loss: &Loss| {
            let mut pinned = self.annotations.pinned.iter();
            pinned.any(|pinned| pinned.after.backup == loss.after.backup)
        };
        losses.retain(|loss| !loss.has_expired(now) || is_pinned(loss));
        losses.retain(|loss| !alone.contains(&loss.after.backup));
    }
}

/// Whether `restored` has the data from `before` a loss, and not that of the `last` backup after
/// it. `has_keys` is whether it has at least half as many keys.
fn has_data_of(
    before: &Observation<'_>,
    restored: &Observation<'_>,
    last: &Observation<'_>,
    has_keys: bool,
) -> bool {
    let descends_from =
        |it: &Observation<'_>| it.compare_keys(restored).is_some_and(|keys| keys.shows_descent());
    match relate(before, restored, None) {
        // Another Kubernetes cluster.
        (relation, Evidence::KubernetesUid) if relation != Relation::Continues => false,
        // An older disk of a cluster that was once restored.
        (Relation::RolledBack, _) if restored.has_origin_of(before) => false,
        _ if descends_from(last) && !(descends_from(before) && has_keys) => false,
        _ => match before.compare_keys(restored) {
            Some(keys) if keys.survivors + keys.contradictions > 0 => keys.shows_descent(),
            _ => has_keys,
        },
    }
}

/// Finds an earlier line that the backup continues better than the `last` one.
fn find_resumed<'c, 'a>(
    last: &Comparison<'a>,
    all: &'c [Comparison<'a>],
) -> Option<&'c Comparison<'a>> {
    let continued = all.iter().filter(|it| it.relation == Relation::Continues);
    let best = continued.rev().max_by_key(|it| (it.is_confirmed(), it.line.end.etcd.revision))?;
    (!last.is_confirmed() && best.line.number != last.line.number).then_some(best)
}

/// Whether the backup may have older data than the last one, although the cluster has not.
fn is_outdated(backup: &Manifest, comparisons: &[Comparison<'_>]) -> bool {
    if backup.etcd.is_doubted() {
        return true;
    }
    let Some(&Comparison { line: Line { end: last, .. }, relation, evidence }) =
        comparisons.first()
    else {
        return false;
    };
    let has_fallen = backup.etcd.revision < last.etcd.revision;
    if backup.is_of_live_cluster() {
        // Concurrent backups can come from members that were not equally far.
        let is_concurrent = backup.started < last.finished && last.started < backup.finished;
        return has_fallen && is_concurrent;
    }
    // A file can be old data that was saved late, or be of any cluster.
    let is_behind = |it: &Comparison<'_>| it.relation == Relation::RolledBack;
    backup.started < last.started
        || has_fallen && evidence != Evidence::KubernetesUid
        || evidence == Evidence::ClusterId && comparisons[1..].iter().any(is_behind)
        || relation == Relation::AnotherCluster
        || evidence == Evidence::Missing
}
