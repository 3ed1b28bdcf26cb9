//! Restores at other addresses, which can be recoveries or rehearsals.
//!
//! The backups cannot show which. So the original's timeline stays open until a recovery records
//! that it replaces the original, the user confirms the move, or the original is backed up again.

use super::{Lineage, sharing::Step};
use crate::{
    BackupId, Manifest,
    listing::{Listing, is_local},
};
use jiff::Timestamp;
use std::fmt;

/// A restore at other addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MovedCluster {
    /// The last backup at the earlier addresses.
    pub original: BackupId,
    /// The first backup at the new ones.
    pub first: BackupId,
    /// Whether the original may still be in use, judging by the time of its last backup.
    pub is_recent: bool,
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
    /// The original that the writer of the last backup must record.
    pub(super) fn find_original_to_record(&self) -> Option<BackupId> {
        let is_compared = |step: &&Step| step.is_live && Some(step.position) >= self.confirmed;
        let steps = Vec::from_iter(self.steps.iter().filter(is_compared));
        let (last, earlier) = steps.split_last()?;
        let moved = match find_recorded_move(earlier) {
            Some(_) => find_recorded_move(&steps),
            None => self.find_last_move(&steps).filter(|moved| moved.first == last.id),
        };
        moved.map(|moved| moved.original)
    }

    /// Finds a move that has started the last timeline, unless that was a recovery.
    fn find_last_move(&self, steps: &[&Step]) -> Option<MovedCluster> {
        let latest = steps.last()?;
        let at = steps.iter().rposition(|step| step.line != latest.line)?;
        let (original, first) = (steps[at], steps[at + 1]);
        let mut losses = self.losses.0.iter();
        let ends_loss =
            losses.any(|loss| loss.after.time <= first.position && loss.restored.is_some());
        let is_recent = latest.closely_follows(original);
        let moved = MovedCluster { original: original.id, first: first.id, is_recent };
        (first.has_moved() && !ends_loss && !replaces(first, original)).then_some(moved)
    }
}

/// Finds the move that the manifests record, unless a later backup has settled it.
fn find_recorded_move(steps: &[&Step]) -> Option<MovedCluster> {
    let id = steps.iter().rev().find_map(|step| step.original)?;
    let at = steps.iter().position(|step| step.id == id)?;
    let (original, later) = (steps[at], &steps[at + 1..]);
    if later.iter().any(|step| !step.is_elsewhere(original) || replaces(step, original)) {
        return None;
    }
    let is_recent = later.last()?.closely_follows(original);
    Some(MovedCluster { original: id, first: later.first()?.id, is_recent })
}

/// Another tool's restore keeps the record of an earlier recovery, so only a new record counts.
fn replaces(step: &Step, original: &Step) -> bool {
    step.recovery.is_some() && step.recovery != original.recovery
}

impl Listing {
    /// Finds the move whose original has an open timeline, as the manifests record it.
    pub(super) fn find_open_move(&self, adopted: Option<Timestamp>) -> Option<MovedCluster> {
        find_recorded_move(&self.list_compared(adopted))
    }

    /// Finds a restore at other addresses that the latest backup follows.
    pub fn find_moved_cluster(&self, adopted: Option<Timestamp>) -> Option<MovedCluster> {
        let steps = self.list_compared(adopted);
        find_recorded_move(&steps).or_else(|| self.lineage.find_last_move(&steps))
    }

    /// Finds a move that may be a rehearsal. `host` is the name of the host that asks.
    pub fn find_possible_rehearsal(
        &self,
        host: Option<&str>,
        adopted: Option<Timestamp>,
    ) -> Option<MovedCluster> {
        self.find_open_move(adopted).or_else(|| self.find_unrecorded_rehearsal(host, adopted))
    }

    /// Release 1.2 recorded no moves, so its `latest` must stay as it was. It asked only if the copy
    /// lacks data of the original's last backup, or this machine has backed up the original.
    fn find_unrecorded_rehearsal(
        &self,
        host: Option<&str>,
        adopted: Option<Timestamp>,
    ) -> Option<MovedCluster> {
        let moved = self.find_moved_cluster(adopted)?;
        let (original, first) =
            (&self.get(moved.original)?.manifest, &self.get(moved.first)?.manifest);
        let restore = first.etcd.profile.as_ref().and_then(|profile| profile.restore);
        let manifests = self.backups.iter().map(|backup| &backup.manifest);
        let own = manifests.filter(|backup| host.is_some() && backup.host.as_deref() == host);
        let own = own.filter(|backup| backup.host_address.is_none_or(is_local));
        let is_possible = restore.is_some_and(|origin| origin.from < original.etcd.revision)
            || own.map(Manifest::position).any(|time| time < first.position());
        is_possible.then_some(moved)
    }
}
