//! Reports backups of different clusters under one name and losses of data, and reads the user's confirmation.

use super::findings::write_trigger;
use crate::api::{EtcdBackupSchedule, EtcdBackupScheduleStatus};
use jiff::Timestamp;
use kube::ResourceExt;
use repository::{
    BackupId,
    history::HistoryCatalog,
    lineage::{LineRow, Loss},
    listing::Listing,
};
use status::{ClusterFacts, ClusterStatus};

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

/// The command that confirms all backups up to this one.
fn write_confirmation(schedule: &EtcdBackupSchedule, backup: BackupId) -> String {
    let (namespace, name) = (schedule.namespace().unwrap_or_default(), schedule.name_any());
    format!(
        "kubectl -n {namespace} annotate etcdbackupschedule {name} {ADOPT_ANNOTATION}={backup} --overwrite"
    )
}

/// The last backup that the annotation covers, if that confirms a loss or ends a shared name.
pub(super) fn find_confirmed_backup(
    schedule: &EtcdBackupSchedule,
    ClusterFacts { listing, catalog, .. }: &ClusterFacts,
) -> Option<BackupId> {
    let adopted = find_adopted(schedule)?;
    let first = listing.backups.iter().filter(|backup| backup.id().started() <= adopted);
    let last = first.max_by_key(|backup| backup.manifest.position())?;
    if listing.confirmed_alone.iter().any(|id| id.started() == adopted) {
        return None;
    }
    let losses = catalog.losses(listing);
    let mut held = losses.list_held(Timestamp::now());
    let ends_loss = held.any(|loss| loss.after.time <= last.manifest.position());
    let is_shared = listing.find_shared_name(None).is_some()
        || listing.find_possible_rehearsal(None, None).is_some();
    let ends_shared_name = is_shared && !listing.began_anew.contains(&last.id());
    (ends_loss || ends_shared_name).then(|| last.id())
}

/// Describes each loss of data and the lines that it leaves, and how to restore or confirm it with
/// Kubernetes objects. The confirmation names the last backup of this schedule's own cluster.
pub(super) fn describe_loss(
    schedule: &EtcdBackupSchedule,
    status: &EtcdBackupScheduleStatus,
    verdict: &ClusterStatus,
) -> Option<String> {
    let fallen = verdict.fallen.as_ref()?;
    let describe = |loss: &Loss| match loss.is_parallel {
        true => loss.to_string(),
        false => {
            format!("{loss}; create an EtcdRestore with `at: {}`", loss.name_last_good_point())
        }
    };
    let mut parts = Vec::from_iter(fallen.loss.as_ref()?.list().map(describe));
    let name = &schedule.spec.template.spec.cluster.name;
    if !verdict.lines.is_empty() {
        parts.insert(0, LineRow::summarize(name, &verdict.lines));
    }
    let confirm = advise_confirmation(schedule, status, Some(fallen.newest));
    parts.push(format!("or, if the cluster has the data that you want, {confirm}"));
    Some(parts.join("; "))
}

/// How to confirm all changes up to the backup `last`. Only a backup of this schedule is named,
/// because any other may be a clone's. The first backup after a loss confirms that loss alone, so
/// an earlier one needs another backup.
pub(super) fn advise_confirmation(
    schedule: &EtcdBackupSchedule,
    status: &EtcdBackupScheduleStatus,
    last: Option<BackupId>,
) -> String {
    let is_recent = |own: &BackupId| Some(own.started()) >= last.map(BackupId::started);
    let is_unconfirmed = |own: &BackupId| Some(own.started()) != find_adopted(schedule);
    match find_own_backup(status).filter(is_recent).filter(is_unconfirmed) {
        Some(own) => format!("confirm it: {}", write_confirmation(schedule, own)),
        None => format!("take a backup to confirm: {}", write_trigger(schedule, "run")),
    }
}

fn find_own_backup(status: &EtcdBackupScheduleStatus) -> Option<BackupId> {
    status.last_success_backup.as_ref()?.parse().ok()
}

/// Backups of two clusters under one name.
pub(super) struct SharedName {
    latest: BackupId,
    /// The latest backup of another cluster than that of `latest`.
    other: BackupId,
    is_concurrent: bool,
    /// How to confirm this cluster's backups.
    confirm: String,
    /// The timelines, in one sentence.
    lines: Option<String>,
}

impl SharedName {
    pub(super) fn find(
        (listing, catalog): (&Listing, &HistoryCatalog),
        schedule: &EtcdBackupSchedule,
        status: &EtcdBackupScheduleStatus,
    ) -> Option<Self> {
        let shared = listing.find_shared_name(find_adopted(schedule))?;
        let own = find_own_backup(status);
        let is_concurrent = own.is_none_or(|own| shared.may_be_other(own));
        let (stretches, losses) = catalog.judge(listing);
        let lines =
            catalog.find_several_lines(listing, (&stretches, &losses), None, Timestamp::now());
        let lines = lines.map(|lines| lines.summarize());
        let confirm = advise_confirmation(schedule, status, None);
        Some(Self { latest: shared.latest, other: shared.other, is_concurrent, confirm, lines })
    }

    pub(super) fn reason(&self) -> &'static str {
        if self.is_concurrent { CONCURRENT } else { "Earlier" }
    }

    pub(super) fn describe(&self, schedule: &EtcdBackupSchedule) -> String {
        let Self { latest, other, confirm, .. } = self;
        let lines = self.lines.as_ref().map(|lines| format!("{lines}; ")).unwrap_or_default();
        format!(
            "{lines}backups {other} and {latest} of {:?} come from different clusters, so nothing is pruned and a restore must name its point; if etcd has lost its data, restore it first, from the last point before the loss; otherwise give each cluster its own cluster.name; then, or if this cluster replaces the other, and retention may prune all existing backups as this cluster's, {confirm}",
            schedule.spec.template.spec.cluster.name
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn confirmation_needs_an_own_backup_that_is_recent_and_not_yet_confirmed() {
        let own = "00000000000000000036-20270101T120000Z";
        let later = "00000000000000000071-20270101T130000Z";
        for (last, adopted, names_own) in [(own, "", true), (later, "", false), (own, own, false)] {
            let schedule: EtcdBackupSchedule = serde_json::from_value(json!({
                "apiVersion": "lifeboat.dev/v1alpha1", "kind": "EtcdBackupSchedule",
                "metadata": { "name": "prod", "annotations": { ADOPT_ANNOTATION: adopted } },
                "spec": { "schedule": "@daily", "template": { "spec": {
                    "storeName": "s3",
                    "cluster": { "name": "prod", "endpoints": ["http://etcd:2379"] },
                } } },
                "status": { "lastSuccessBackup": own },
            }))
            .unwrap();
            let status = schedule.status.as_ref().unwrap();
            let advice = advise_confirmation(&schedule, status, last.parse().ok());
            assert_eq!(advice.contains(own), names_own, "{advice}");
            assert_eq!(advice.contains("run-now"), !names_own, "{advice}");
        }
    }
}
