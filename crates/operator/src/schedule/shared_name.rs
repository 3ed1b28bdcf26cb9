//! Reports backups of different clusters under one name, and reads the user's confirmation.

use crate::api::{EtcdBackupSchedule, EtcdBackupScheduleStatus};
use jiff::Timestamp;
use kube::ResourceExt;
use repository::{BackupId, listing::Listing};

/// The condition that reports another cluster's backups.
pub(super) const NAME_SHARED: &str = "ClusterNameShared";

/// Its reason, unless this cluster has apparently replaced the other.
pub(super) const CONCURRENT: &str = "Concurrent";

/// The annotation with the backup up to which all backups count as this cluster's.
const ADOPT_ANNOTATION: &str = "lifeboat.dev/adopt-backups";

/// The time up to which all backups count as this cluster's.
pub(super) fn find_adopted(schedule: &EtcdBackupSchedule) -> Option<Timestamp> {
    schedule.annotations().get(ADOPT_ANNOTATION)?.parse().ok().map(BackupId::started)
}

/// Backups of two clusters under one name.
pub(super) struct SharedName {
    latest: BackupId,
    /// The latest backup of another cluster than that of `latest`.
    other: BackupId,
    is_concurrent: bool,
}

impl SharedName {
    pub(super) fn find(
        listing: &Listing,
        schedule: &EtcdBackupSchedule,
        status: &EtcdBackupScheduleStatus,
    ) -> Option<Self> {
        let shared = listing.find_shared_name(find_adopted(schedule))?;
        let own = status.last_success_backup.as_ref().and_then(|id| id.parse().ok());
        let is_concurrent = own.is_none_or(|own| shared.may_be_other(own));
        Some(Self { latest: shared.latest, other: shared.other, is_concurrent })
    }

    pub(super) fn reason(&self) -> &'static str {
        if self.is_concurrent { CONCURRENT } else { "Earlier" }
    }

    pub(super) fn describe(&self, schedule: &EtcdBackupSchedule) -> String {
        let Self { latest, other, .. } = self;
        let (namespace, name) = (schedule.namespace().unwrap_or_default(), schedule.name_any());
        format!(
            "backups {other} and {latest} of {:?} come from different clusters, so nothing is pruned and a restore may choose the wrong one; if etcd has lost its data, restore it first, from the last point before the loss; otherwise give each cluster its own cluster.name; then, or if this cluster replaces the other, let retention prune all existing backups as this cluster's: kubectl -n {namespace} annotate etcdbackupschedule {name} {ADOPT_ANNOTATION}={latest} --overwrite",
            schedule.spec.template.spec.cluster.name
        )
    }
}
