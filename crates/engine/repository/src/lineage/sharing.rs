//! Detects two clusters that use one name.
//!
//! A clone or a restored copy can have the addresses, the cluster ID and the Kubernetes UID of the
//! original. It is detected when the original continues at other addresses than the copy, or when
//! both lines alternate. That lasts until a recovery or a confirmation ends one of them.

use super::{Lineage, Loss, LossKind, Losses, Observation, RestoreOrigin};
use crate::{BackupId, Manifest, history::Stretch, listing::Listing};
use advice::{Advice, advise};
use jiff::{SignedDuration, Timestamp};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

/// How long after its last backup another cluster or line may still be in use. This affects
/// retention and the severity of a report, but no selection.
pub(crate) const IN_USE_FOR: SignedDuration = SignedDuration::from_hours(48);

/// Two clusters show within this many changes of line.
const EVIDENCE_MAX: usize = 4;

/// What a step does to the earlier lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Start {
    /// It continues one of them.
    Continues,
    /// It starts a line by a restore, at the same addresses or at others.
    Restored { has_moved: bool },
    /// It starts a line in the place of that one.
    Replaces(usize),
    /// It starts the first line of a cluster.
    Unrelated,
    /// It is the end of the history after a backup.
    History,
}

/// A backup or the end of the history after it, with the line and the cluster that it belongs to.
#[derive(Clone, Debug)]
pub(crate) struct Step {
    pub(crate) id: BackupId,
    pub(super) started: Timestamp,
    /// The time in the backup's name, or the end of history.
    named: Timestamp,
    pub(super) position: Timestamp,
    history_time: Timestamp,
    previous: Option<BackupId>,
    /// The index of the line's first step.
    pub(super) line: usize,
    cluster: usize,
    peer_urls: Vec<String>,
    loopback_host: Option<String>,
    pub(super) is_live: bool,
    is_history_base: bool,
    /// See [`LineageRecord::original`](super::LineageRecord::original).
    pub(super) original: Option<BackupId>,
    /// The last restore of its data, if that has replaced the original cluster.
    pub(super) recovery: Option<RestoreOrigin>,
    /// Whether the user has rolled back the restore that started its line.
    pub(super) is_given_up: bool,
    start: Start,
}

impl Step {
    pub(super) fn new(
        backup: &Manifest,
        position: Timestamp,
        (line, cluster): (usize, usize),
        start: Start,
    ) -> Self {
        let seen = Observation::of(backup);
        let recovered = seen.profile.filter(|profile| profile.replaces_original);
        Self {
            id: backup.id,
            started: backup.started,
            named: backup.id.started(),
            position,
            history_time: backup.history_time(),
            previous: backup.previous,
            line,
            cluster,
            peer_urls: seen.peer_urls.iter().copied().map(str::to_owned).collect(),
            loopback_host: seen.find_loopback_host().map(str::to_owned),
            is_live: backup.is_of_live_cluster(),
            is_history_base: backup.is_history_base(),
            original: backup.lineage.as_ref().and_then(|record| record.original),
            recovery: recovered.and_then(|profile| profile.restore),
            is_given_up: false,
            start,
        }
    }

    pub(super) fn is_restore(&self) -> bool {
        matches!(self.start, Start::Restored { .. })
    }

    pub(super) fn has_moved(&self) -> bool {
        self.start == Start::Restored { has_moved: true }
    }

    pub(super) fn is_elsewhere(&self, other: &Self) -> bool {
        let [own, other] = [self, other].map(|step| Observation {
            peer_urls: step.peer_urls.iter().map(String::as_str).collect(),
            host: step.loopback_host.as_deref(),
            ..Observation::default()
        });
        own.has_moved_from(&other)
    }

    /// Counts from the backup before this one, so that it holds between two runs of any schedule.
    pub(super) fn closely_follows(&self, earlier: &Self) -> bool {
        let previous = self.previous.map_or(self.started, BackupId::started);
        previous.min(self.started).duration_since(earlier.started) < IN_USE_FOR
    }
}

/// Backups of two clusters under one name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SharedName {
    /// The latest backup of a running cluster.
    pub latest: BackupId,
    /// The latest backup of another cluster.
    pub other: BackupId,
    /// When that cluster last stored a backup or history.
    other_until: Timestamp,
    /// Whether both may be in use. Otherwise the other's backups are all earlier, and have stopped.
    pub is_concurrent: bool,
}

impl SharedName {
    /// Whether a backup may be the other cluster's.
    pub fn may_be_other(&self, backup: BackupId) -> bool {
        self.is_concurrent || backup.started() <= self.other_until.max(self.other.started())
    }

    /// What to do about it.
    pub fn advise() -> Advice {
        advise!(
            "if etcd has lost its data, restore it first; otherwise stop Lifeboat on the other \
             cluster, or give it its own name; then, on the cluster that keeps the name, run \
             `lifeboat confirm`"
        )
    }
}

impl fmt::Display for SharedName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "backups {} and {} come from different clusters", self.other, self.latest)
    }
}

impl Lineage {
    /// A backup for which a restore must read all manifests, if the last step has revealed one.
    pub(super) fn find_suspect(&self) -> Option<BackupId> {
        let [.., before, last] = &self.steps[..] else { return None };
        let is_suspect = last.has_moved()
            || last.cluster != before.cluster
            || self.restarts.last() == Some(&last.id);
        let lost = self.losses.list_open().next().map(|loss| loss.before.backup);
        lost.or(is_suspect.then_some(before.id))
    }

    /// Whether the last backup has the data of a restore that was rolled back.
    pub(crate) fn ends_rolled_back(&self) -> bool {
        self.steps.last().is_some_and(|step| step.is_given_up)
    }

    /// Whether both are live backups of one cluster, so that their relation has been judged.
    pub(crate) fn has_related(&self, backups: [BackupId; 2]) -> bool {
        let find = |id| self.steps.iter().rfind(|step| step.id == id && step.is_live);
        matches!(backups.map(find), [Some(a), Some(b)] if a.cluster == b.cluster && a.line != b.line)
    }

    /// The position of the last backup that a stretch has as a base, or was recorded beyond.
    pub(crate) fn find_last_reached(&self, stretch: &Stretch<'_>) -> Timestamp {
        let until = stretch.recorded_until();
        let outlived = self.steps.iter().rfind(|step| Some(step.history_time) < until);
        let bases = stretch.bases.iter().map(|base| base.manifest.position());
        bases.chain(outlived.map(|step| step.position)).fold(Timestamp::MIN, Ord::max)
    }

    /// The last step of each line that no later one has replaced, the most recent last.
    fn list_unreplaced(&self, stretches: &[Stretch<'_>]) -> Vec<Step> {
        let current = stretches.iter().filter(|it| it.timeline.superseded.is_none());
        let ends = Vec::from_iter(current.filter_map(|stretch| {
            let (base, until) = (stretch.last_base().id(), stretch.until());
            let mut end = self.steps.iter().rfind(|step| step.id == base)?.clone();
            end.started = until;
            end.named = until;
            end.position = self.find_last_reached(stretch) + SignedDuration::from_nanos(1);
            Some(Step { previous: None, start: Start::History, ..end })
        }));
        let mut steps = Vec::from_iter(self.steps.iter().chain(&ends));
        steps.sort_by_key(|step| step.position);
        let (mut unreplaced, mut last_of_line) = (Vec::<&Step>::new(), BTreeMap::new());
        for step in steps {
            let own = last_of_line.insert(step.line, step).unwrap_or(step);
            unreplaced.retain(|other| match step.start {
                _ if other.line == step.line => !step.is_live,
                _ if other.is_given_up => false,
                _ if other.cluster != step.cluster => true,
                Start::History => true,
                Start::Restored { .. } => false,
                Start::Replaces(line) => other.line != line,
                // A single return in the same place is a rollback or a loss. A container gets a
                // new host name each time, so only a name that returns is a machine's.
                Start::Continues | Start::Unrelated => {
                    self.steps[other.line].position < own.position
                        || step.is_elsewhere(other) && !step.is_elsewhere(own)
                }
            });
            unreplaced.extend(step.is_live.then_some(step));
        }
        unreplaced.into_iter().cloned().collect()
    }
}

impl Listing {
    /// The last steps of the lines that share the name, the most recent last. Empty if none do.
    pub(crate) fn list_rivals(
        &self,
        stretches: &[Stretch<'_>],
        adopted: Option<Timestamp>,
    ) -> Vec<Step> {
        let mut rivals = self.lineage.list_unreplaced(stretches);
        rivals.retain(self.is_compared(adopted));
        if rivals.len() > 1 { rivals } else { Vec::new() }
    }

    /// Ignores the backups before a recorded reset, and those that started up to `adopted`.
    pub fn find_shared_name(&self, adopted: Option<Timestamp>) -> Option<SharedName> {
        self.find_shared_name_with(&[], adopted)
    }

    /// Like [`find_shared_name`](Self::find_shared_name), for a caller that knows the history.
    pub fn find_shared_name_with(
        &self,
        stretches: &[Stretch<'_>],
        adopted: Option<Timestamp>,
    ) -> Option<SharedName> {
        let [.., other, latest] = &self.list_rivals(stretches, adopted)[..] else { return None };
        let is_concurrent = if other.cluster == latest.cluster {
            latest.closely_follows(other)
        } else {
            let mut earlier = self.list_compared(adopted).into_iter();
            latest.started.duration_since(other.started) < IN_USE_FOR
                || earlier.any(|it| it.cluster == latest.cluster && it.position < other.position)
        };
        Some(SharedName {
            latest: latest.id,
            other: other.id,
            other_until: other.named,
            is_concurrent,
        })
    }

    /// The loss just before the backup, if confirming all changes up to it would give up more.
    pub(crate) fn find_loss_confirmed_alone<'l>(
        &self,
        id: BackupId,
        (stretches, losses): (&[Stretch<'_>], &'l Losses),
        now: Timestamp,
    ) -> Option<&'l Loss> {
        let loss = losses
            .list_unresolved(now)
            .find(|loss| loss.before.backup != id && self.find_first_after(loss) == id)?;
        let mut covered = losses.list_unresolved(now).filter(|it| it.after.time <= loss.after.time);
        let Some(shared) = self.find_shared_name_with(stretches, None) else {
            return covered.any(|it| it.after.time < loss.after.time).then_some(loss);
        };
        // Two clusters that alternate look like losses, which choosing one of them must end.
        let rivals = self.list_rivals(stretches, None);
        let is_alternation = |it: &Loss| {
            let before = self.lineage.steps.iter().find(|step| step.id == it.before.backup);
            it.kind != LossKind::Deleted
                && before.is_some_and(|step| rivals.iter().any(|rival| rival.line == step.line))
        };
        (!shared.is_concurrent || !covered.all(is_alternation)).then_some(loss)
    }

    /// If the most recent data is that of a restore that was rolled back, finds the last step of
    /// the data that is back.
    pub(super) fn find_returned(&self, stretches: &[Stretch<'_>]) -> Option<&Step> {
        if self.rolled_back.is_empty() {
            return None;
        }
        self.lineage.list_unreplaced(stretches).last().filter(|latest| latest.is_given_up)?;
        self.list_compared(None).into_iter().rfind(|step| !step.is_given_up)
    }

    /// The last backup and the last regular one before each recent change of line. Without them, a
    /// short retention would delete one line before its next backup could reveal a running copy.
    pub(crate) fn list_evidence_of_copies(&self, adopted: Option<Timestamp>) -> Vec<BackupId> {
        let mut steps = self.list_compared(adopted);
        let mut evidence = list_recent_ends(&steps);
        steps.retain(|step| !step.is_history_base);
        evidence.extend(list_recent_ends(&steps));
        evidence.into_iter().collect()
    }

    pub(super) fn list_compared(&self, adopted: Option<Timestamp>) -> Vec<&Step> {
        let is_compared = self.is_compared(adopted);
        self.lineage.steps.iter().filter(|step| step.is_live && is_compared(step)).collect()
    }

    fn is_compared(&self, adopted: Option<Timestamp>) -> impl Fn(&Step) -> bool {
        let confirmed = self.lineage.confirmed;
        move |step| Some(step.named) > adopted && Some(step.position) >= confirmed
    }
}

/// The backups after which the line has recently changed.
fn list_recent_ends(steps: &[&Step]) -> BTreeSet<BackupId> {
    let is_recent = |step| steps.last().is_some_and(|latest| latest.closely_follows(step));
    let changes = steps.windows(2).filter(|pair| pair[0].line != pair[1].line);
    let ends = changes.map(|pair| pair[0]).filter(|end| is_recent(end));
    ends.rev().take(EVIDENCE_MAX).map(|end| end.id).collect()
}

impl Manifest {
    /// Names the cluster that the backup was taken of, for a message.
    pub fn describe_origin(&self) -> String {
        format!(
            "the cluster with the peer URLs {:?}, backed up by host {:?}",
            Observation::of(self).peer_urls.join(","),
            self.host.as_deref().unwrap_or("unknown"),
        )
    }
}
