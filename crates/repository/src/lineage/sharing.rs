//! Detects two clusters that use one name.
//!
//! A clone or a restored copy can have the addresses, the cluster ID and the Kubernetes UID of the
//! original. It is detected when both lines keep producing backups.

use super::{Lineage, Observation};
use crate::{BackupId, Manifest, listing::Listing};
use advice::{Advice, advise};
use jiff::{SignedDuration, Timestamp};
use std::fmt;

/// How long after its last backup another cluster or line may still be in use.
pub(crate) const IN_USE_FOR: SignedDuration = SignedDuration::from_hours(48);

/// Two clusters show within this many changes of line.
const EVIDENCE_MAX: usize = 4;

/// A backup, with the line and the cluster that it belongs to.
#[derive(Clone, Debug)]
pub(super) struct Step {
    id: BackupId,
    started: Timestamp,
    previous: Option<BackupId>,
    line: usize,
    cluster: usize,
    loopback_host: Option<String>,
    is_live: bool,
    is_history_base: bool,
    /// Whether it is the first backup of a cluster that was restored at other addresses.
    has_moved: bool,
}

impl Step {
    pub(super) fn new(backup: &Manifest, (line, cluster): (usize, usize), has_moved: bool) -> Self {
        Self {
            id: backup.id,
            started: backup.started,
            previous: backup.previous,
            line,
            cluster,
            loopback_host: Observation::of(backup).find_loopback_host().map(str::to_owned),
            is_live: backup.is_of_live_cluster(),
            is_history_base: backup.is_history_base(),
            has_moved,
        }
    }

    /// Counts from the backup before this one, so that it holds between two runs of any schedule.
    fn closely_follows(&self, earlier: &Self) -> bool {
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
    /// Whether both may be in use. Otherwise the other's backups are all earlier, and have stopped.
    pub is_concurrent: bool,
}

impl SharedName {
    /// Whether a backup may be the other cluster's.
    pub fn may_be_other(&self, backup: BackupId) -> bool {
        self.is_concurrent || backup.started() <= self.other.started()
    }

    /// What to do about it.
    pub fn advice(&self) -> Advice {
        advise!(
            "if etcd has lost its data, restore it first, from the last point \
             before the loss; otherwise give each cluster its own name; then, \
             or if this cluster replaces the other, take a backup of it and pass that to \
             `lifeboat prune --first-after-reset BACKUP`"
        )
    }

    pub(super) fn find(steps: &[&Step]) -> Option<Self> {
        let latest = steps.last()?;
        let report = |other: &Step, is_concurrent| Self {
            latest: latest.id,
            other: other.id,
            is_concurrent,
        };
        let at = steps.iter().rposition(|step| step.line != latest.line)?;
        let (other, mut earlier) = (steps[at], steps[..at].iter().rev());
        if let Some(own) = earlier.find(|step| step.line == latest.line) {
            // A container gets a new host name each time, so one that returns is a machine's.
            let are_on_two_hosts = own.loopback_host == latest.loopback_host
                && own.loopback_host.is_some()
                && other
                    .loopback_host
                    .as_ref()
                    .is_some_and(|it| Some(it) != own.loopback_host.as_ref());
            let alternates = earlier.any(|step| step.line == other.line);
            if (alternates || are_on_two_hosts) && latest.closely_follows(other) {
                return Some(report(other, true));
            }
        }
        let at = steps.iter().rposition(|step| step.cluster != latest.cluster)?;
        let is_interleaved = steps[..at].iter().any(|step| step.cluster == latest.cluster);
        let is_recent = latest.started.duration_since(steps[at].started) < IN_USE_FOR;
        Some(report(steps[at], is_recent || is_interleaved))
    }
}

impl fmt::Display for SharedName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "backups {} and {} come from different clusters", self.other, self.latest)
    }
}

/// A recent restore at other addresses. Only the original's next backup can show that it was a
/// rehearsal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MovedCluster {
    /// The last backup at the earlier addresses.
    pub original: BackupId,
    /// The first backup at the new ones.
    pub first: BackupId,
}

impl fmt::Display for MovedCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "the backups since {:.0} are of a copy that was restored at other addresses; if that \
             is a rehearsal, the original's last backup is {}",
            self.first.started(),
            self.original
        )
    }
}

impl Lineage {
    /// A backup for which a restore must read all manifests, if the last step has revealed one.
    pub(super) fn find_suspect(&self) -> Option<BackupId> {
        let [.., before, last] = &self.steps[..] else { return None };
        let is_suspect = last.has_moved
            || last.cluster != before.cluster
            || self.restarts.last() == Some(&last.id);
        let lost = self.losses.find_reported().map(|loss| loss.before.backup);
        lost.or(is_suspect.then_some(before.id))
    }

    pub(super) fn list_live_steps(
        &self,
        after: impl Fn(BackupId, Timestamp) -> bool,
    ) -> Vec<&Step> {
        self.steps.iter().filter(|step| step.is_live && after(step.id, step.started)).collect()
    }
}

impl Listing {
    /// Ignores the backups before a recorded reset, and those that started up to `adopted`.
    pub fn find_shared_name(&self, adopted: Option<Timestamp>) -> Option<SharedName> {
        SharedName::find(&self.list_compared(adopted))
    }

    /// Finds a recent restore at other addresses that the latest backup follows.
    pub fn find_moved_cluster(&self, adopted: Option<Timestamp>) -> Option<MovedCluster> {
        let steps = self.list_compared(adopted);
        let latest = steps.last()?;
        let at = steps.iter().rposition(|step| step.line != latest.line)?;
        let (original, first) = (steps[at], steps[at + 1]);
        let is_lost =
            |loss: &super::Loss| loss.after.time <= first.started && loss.restored.is_some();
        let is_recovery = self.lineage.losses.0.iter().any(is_lost);
        (first.has_moved && !is_recovery && latest.closely_follows(original))
            .then_some(MovedCluster { original: original.id, first: first.id })
    }

    /// The regular backups that show each recent change of line. Without them, a short retention
    /// would delete one line before its next backup could reveal a running copy.
    pub(crate) fn list_evidence_of_copies(&self, adopted: Option<Timestamp>) -> Vec<BackupId> {
        let mut steps = self.list_compared(adopted);
        steps.retain(|step| !step.is_history_base);
        let is_recent = |step| steps.last().is_some_and(|latest| latest.closely_follows(step));
        let changes = steps.windows(2).filter(|it| it[0].line != it[1].line && is_recent(it[0]));
        changes.rev().take(EVIDENCE_MAX).map(|pair| pair[0].id).collect()
    }

    fn list_compared(&self, adopted: Option<Timestamp>) -> Vec<&Step> {
        let is_compared =
            |id: BackupId, started| Some(id.started()) > adopted && !self.began_anew_after(started);
        self.lineage.list_live_steps(is_compared)
    }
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
