//! Sorts backups into lines of descent, to detect copies of a cluster.
//!
//! A clone or a restored copy can have the addresses, the cluster ID and the Kubernetes UID of the
//! original, so only its data shows the difference. Within a line, the cluster ID stays, the
//! revision rises without the bump of a restore, and no backup conflicts with the one before it.
//!
//! ```text
//!   A A B B C    one cluster: restored or rebuilt twice
//!   A A B A A    one cluster: restored, then rolled back
//!   A B A B      two clusters: both lines keep producing backups
//! ```

use super::is_bump;
use crate::{BackupId, Manifest};
use jiff::SignedDuration;

/// How long after its last backup another cluster or line may still be in use.
pub(crate) const IN_USE_FOR: SignedDuration = SignedDuration::from_hours(48);

/// Backups with the number of their line, the oldest first.
pub(super) struct Descent<'a>(Vec<(&'a Manifest, usize)>);

impl<'a> Descent<'a> {
    /// Accepts backups in any order.
    pub(super) fn trace(manifests: impl IntoIterator<Item = &'a Manifest>) -> Self {
        let mut manifests = Vec::from_iter(manifests);
        manifests.retain(|it| it.has_origin() && !it.etcd.is_doubted());
        manifests.sort_by_key(|manifest| (manifest.started, manifest.id));
        let (mut ends, mut backups) = (Vec::<&Manifest>::new(), Vec::new());
        for manifest in manifests {
            let continued = (0..ends.len())
                .filter(|line| manifest.may_continue(ends[*line]))
                .max_by_key(|line| (ends[*line].etcd.revision, ends[*line].started));
            match continued {
                Some(line) => ends[line] = manifest,
                None => ends.push(manifest),
            }
            backups.push((manifest, continued.unwrap_or(ends.len() - 1)));
        }
        Self(backups)
    }

    /// Returns the latest backup and one of another line, if both lines seem to be in use.
    pub(super) fn find_rival(&self) -> Option<(BackupId, BackupId)> {
        let &(latest, own) = self.0.last()?;
        let at = self.0.iter().rposition(|(_, line)| *line != own)?;
        let (other, rival) = self.0[at];
        let mut earlier = self.0[..at].iter().rev().map(|(_, line)| *line);
        let alternates = earlier.any(|line| line == own) && earlier.any(|line| line == rival);
        // Only the next backup shows whether this is a rebuilt cluster or a second one.
        let is_undecided = at + 2 == self.0.len() && are_in_conflict(latest, other);
        (is_undecided || alternates && self.is_recent(other)).then_some((latest.id, other.id))
    }

    /// The backups that show each recent change of line. Without them, a short retention would
    /// delete one line before the next backup of that line could reveal it.
    pub(super) fn list_evidence(&self) -> Vec<BackupId> {
        let mut evidence = Vec::new();
        for pair in self.0.windows(2) {
            let ((before, left), (after, entered)) = (pair[0], pair[1]);
            if left != entered && self.is_recent(before) {
                evidence.push(before.id);
                evidence.extend(after.conflicts_with.map(|_| after.id));
            }
        }
        evidence
    }

    /// Counts from the backup before the latest, so that it holds between two runs of any schedule.
    fn is_recent(&self, backup: &Manifest) -> bool {
        self.0.last().is_some_and(|(latest, _)| {
            let previous = latest.previous.map_or(latest.started, BackupId::started);
            previous.min(latest.started).duration_since(backup.started) < IN_USE_FOR
        })
    }
}

impl Manifest {
    /// Returns false if the manifests show that this backup does not descend from the earlier one.
    pub fn may_continue(&self, earlier: &Self) -> bool {
        // A backup that waited for the lease can be ahead of one that started later. The revision
        // in its name is from its start.
        self.etcd.cluster_id == earlier.etcd.cluster_id
            && self.etcd.revision.to_unsigned() >= earlier.id.at_least()
            && !is_bump(earlier.etcd.revision, self.etcd.revision)
            && !are_in_conflict(self, earlier)
    }
}

fn are_in_conflict(first: &Manifest, second: &Manifest) -> bool {
    first.conflicts_with == Some(second.id) || second.conflicts_with == Some(first.id)
}
