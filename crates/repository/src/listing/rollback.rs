//! Recognises a rollback among backups: the cluster is back on the data that it had before a
//! restore. Its revision is then far below that of the restored cluster, though it lost nothing.
//!
//! The first backup after a rollback counts like one with which the cluster
//! [began anew](crate::anew). `prune` stores that note before it deletes the evidence.

use super::ListedBackup;
use crate::{BackupId, Manifest};
use jiff::SignedDuration;
use units::Revision;

/// Half of the default revision bump. No cluster writes that much between two backups.
const BUMP_MIN: u64 = 500_000_000;

/// After a restored cluster has served for this long, a return to the old data is data loss.
const ROLLBACK_WITHIN: SignedDuration = SignedDuration::from_hours(7 * 24);

/// Returns true if only the revision bump of a restore explains the step.
pub fn is_bump(from: Revision, to: Revision) -> bool {
    to > from && to.writes_since(from) >= BUMP_MIN
}

/// Returns true if the backup has at most a quarter of the keys of the other one.
pub(crate) fn is_emptied(backup: &Manifest, other: &Manifest) -> bool {
    let (keys, before) = (backup.etcd.live_keys, other.etcd.live_keys);
    before > 0 && keys <= before / 4
}

/// Finds the first backup after each rollback.
pub(crate) fn find_rollbacks(backups: &[ListedBackup]) -> Vec<BackupId> {
    let mut by_time: Vec<_> = backups
        .iter()
        .map(|backup| &backup.manifest)
        .filter(|backup| backup.etcd.cluster_id.is_some() && backup.etcd.doubt.is_none())
        .collect();
    by_time.sort_by_key(|backup| (backup.started, backup.id));
    (1..by_time.len())
        .filter(|at| follows_rollback(by_time[*at], &by_time[..*at]))
        .map(|at| by_time[at].id)
        .collect()
}

fn follows_rollback(backup: &Manifest, earlier: &[&Manifest]) -> bool {
    let etcd = &backup.etcd;
    let is_same_cluster = |other: &&Manifest| {
        other.etcd.cluster_id == etcd.cluster_id
            && !is_bump(etcd.revision, other.etcd.revision)
            && !is_bump(other.etcd.revision, etcd.revision)
    };
    let Some(at) = earlier.iter().rposition(is_same_cluster) else { return false };
    let (before, left) = (earlier[at], &earlier[at + 1..]);
    let Some((first, last)) = left.first().zip(left.last()) else { return false };
    backup.is_of_live_cluster()
        && (before.etcd.revision..last.etcd.revision).contains(&etcd.revision)
        && before.etcd.compact_revision <= etcd.compact_revision
        && last.started.duration_since(first.started) <= ROLLBACK_WITHIN
        && !is_emptied(backup, before)
        && !is_emptied(backup, first)
}
