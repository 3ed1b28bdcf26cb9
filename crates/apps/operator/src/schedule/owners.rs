//! Who owns the backups of a cluster. A schedule prunes only what no other object keeps.
//!
//! A manifest names its owner without a namespace or a UID, so a recreated schedule resumes its
//! retention, also in another Kubernetes cluster.

use super::retention::{owning_schedule, to_policy};
use crate::{
    api::{EtcdBackup, EtcdBackupSchedule},
    backup::is_synced,
    context::OperatorContext,
    failure::Failure,
};
use kube::ResourceExt;
use repository::prune::{OtherOwner, Owners};

pub(super) fn name_schedule(name: &str) -> String {
    format!("EtcdBackupSchedule {name}")
}

/// The owner of an object's backup: its schedule, or else the object itself.
pub(crate) fn name_owner(backup: &EtcdBackup) -> String {
    match owning_schedule(backup) {
        Some(schedule) => name_schedule(&schedule.name),
        None => format!("EtcdBackup {}", backup.name_any()),
    }
}

/// Lists the objects in the schedule's namespace that keep backups of its cluster.
pub(super) async fn list_owners(
    context: &OperatorContext,
    schedule: &EtcdBackupSchedule,
) -> Result<Owners, Failure> {
    let namespace = schedule.namespace().unwrap_or_default();
    let own = &schedule.spec.template.spec;
    let cache = context.cache(&namespace);
    // Several BackupStores can have one URL, for example with different options.
    let find_url =
        |store: &str| cache.find_store(&namespace, store).map(|store| store.spec.url.clone());
    let is_own_store = |store: &str| find_url(store) == find_url(&own.store_name);

    let schedules = cache.schedules_in(&namespace, None).await?;
    let others = schedules.iter().filter(|other| {
        let spec = &other.spec.template.spec;
        spec.cluster.name == own.cluster.name
            && other.name_any() != schedule.name_any()
            && is_own_store(&spec.store_name)
    });

    // The manifests of earlier releases name no owner.
    let cluster = Some(own.cluster.name.as_str());
    let mut manual = cache.backups_in_store(&namespace, &own.store_name, cluster).await?;
    manual.retain(|backup| owning_schedule(backup).is_none() && !is_synced(backup));
    let claim = |backup: &EtcdBackup| {
        Some((backup.status.as_ref()?.backup.as_ref()?.parse().ok()?, name_owner(backup)))
    };

    Ok(Owners {
        own: name_schedule(&schedule.name_any()),
        records_history: schedule.spec.history.is_some(),
        others: others.map(|other| describe_other(other)).collect(),
        claimed: manual.iter().filter_map(claim).collect(),
    })
}

fn describe_other(schedule: &EtcdBackupSchedule) -> OtherOwner {
    let spec = &schedule.spec;
    let policy = spec.retention.as_ref().and_then(|rules| to_policy(rules, &spec.time_zone).ok());
    OtherOwner {
        name: name_schedule(&schedule.name_any()),
        // Without valid rules, a schedule keeps everything.
        policy: policy.unwrap_or_default(),
        records_history: spec.history.is_some(),
    }
}
