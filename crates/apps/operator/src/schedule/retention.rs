//! Retention: which backups of a cluster stay in the store.

use super::{is_made_by, is_name_shared, owners::list_owners};
use crate::{
    api::{EtcdBackup, EtcdBackupSchedule, EtcdBackupScheduleSpec, EtcdBackupSpec, RetentionSpec},
    backup::earliest_unlock,
    context::OperatorContext,
    failure::{ConditionReason, Failure},
    metrics,
    store::known,
};
use jiff::{Timestamp, tz::TimeZone};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::{Api, Resource, ResourceExt, api::ListParams};
use repository::{
    ClusterName, Repository,
    prune::{Owners, PruneOptions, PrunePlan, UnattendedPruner},
    retention::{Policy, RetentionReason, Within},
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The retention of a schedule with the time zone in which it counts days and hours.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RetentionRules {
    retention: RetentionSpec,
    time_zone: String,
    /// The request of an earlier operator's Job has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) owners: Option<Owners>,
}

impl RetentionRules {
    /// The rules by which old backups are deleted if the store is full during this backup.
    pub(crate) async fn for_backup(
        context: &OperatorContext,
        backup: &EtcdBackup,
    ) -> Result<Option<Self>, Failure> {
        let namespace = backup.namespace().unwrap_or_default();
        let store = &backup.spec_in_force().store_name;
        let schedules = context.cache(&namespace).schedules_in(&namespace, Some(store)).await?;
        let Some((schedule, rules)) = Self::choose_for(backup, &schedules) else { return Ok(None) };
        Ok(Some(Self { owners: Some(list_owners(context, schedule).await?), ..rules }))
    }

    /// Chooses the rules of the schedule that created the backup. For a manual backup it chooses a schedule of the same
    /// cluster and store, which would delete the same backups later anyway.
    pub(super) fn choose_for<'s>(
        backup: &EtcdBackup,
        schedules: &'s [Arc<EtcdBackupSchedule>],
    ) -> Option<(&'s EtcdBackupSchedule, Self)> {
        let place = |spec: &EtcdBackupSpec| (spec.cluster.name.clone(), spec.store_name.clone());
        let wanted = place(backup.spec_in_force());
        let is_by_hand = owning_schedule(backup).is_none();
        let is_unshared =
            |it: &&EtcdBackupSchedule| !it.status.as_ref().is_some_and(is_name_shared);
        schedules.iter().map(Arc::as_ref).filter(is_unshared).find_map(|schedule| {
            let EtcdBackupScheduleSpec { template, retention, time_zone, suspend, .. } =
                &schedule.spec;
            let is_meant = is_made_by(backup, schedule) || is_by_hand && !suspend;
            let retention =
                retention.clone().filter(|_| is_meant && place(&template.spec) == wanted)?;
            Some((schedule, Self { retention, time_zone: time_zone.clone(), owners: None }))
        })
    }

    /// What may be deleted in the store of that name, in the form of backup options. Invalid rules delete nothing; the
    /// schedule's condition reports them.
    pub(crate) fn cleanup_policies(rules: Option<&Self>, store: &str) -> BTreeMap<String, Policy> {
        let policy = rules.and_then(|rules| to_policy(&rules.retention, &rules.time_zone).ok());
        policy.map(|policy| (store.to_owned(), policy)).into_iter().collect()
    }
}

/// Whether the schedule that created a backup is deleted. Kubernetes then deletes its EtcdBackups,
/// but the stored backups stay, as they do when a schedule deletes its own objects.
pub(crate) async fn is_schedule_deleted(
    context: &OperatorContext,
    backup: &EtcdBackup,
) -> Result<bool, Failure> {
    let Some(owner) = owning_schedule(backup) else { return Ok(false) };
    let schedules: Api<EtcdBackupSchedule> = context.api_beside(backup);
    let by_name = ListParams::default().fields(&format!("metadata.name={}", owner.name));
    let found = schedules.list_metadata(&by_name).await?;
    let found = found.iter().find(|found| found.metadata.uid.as_ref() == Some(&owner.uid));
    Ok(found.is_none_or(|found| found.metadata.deletion_timestamp.is_some()))
}

/// The owner reference to the schedule that created a backup.
pub(super) fn owning_schedule(backup: &EtcdBackup) -> Option<&OwnerReference> {
    let kind = EtcdBackupSchedule::kind(&());
    backup.owner_references().iter().find(|owner| owner.kind == kind)
}

/// Converts the rules to those of the repository. Days and hours are counted in `zone`.
pub(super) fn to_policy(retention: &RetentionSpec, zone: &str) -> Result<Policy, Failure> {
    let wrong = |field: &'static str, remedy: &'static str| {
        move |error: repository::retention::AmountError| Failure {
            reason: ConditionReason::Invalid,
            ..Failure::of_setting(&format!("spec.retention.{field}"), &error, remedy)
        }
    };
    let within = retention.keep_within.as_ref().map(|text| text.parse()).transpose();
    let history = retention.keep_history.as_ref().map(|text| text.parse()).transpose();
    let size = retention.max_total_size.as_ref().map(|text| text.parse()).transpose();
    Ok(Policy {
        keep_history: history.map_err(wrong("keepHistory", ""))?,
        keep_last: retention.keep_last,
        keep_hourly: retention.keep_hourly,
        keep_daily: retention.keep_daily,
        keep_weekly: retention.keep_weekly,
        keep_monthly: retention.keep_monthly,
        keep_yearly: retention.keep_yearly,
        keep_within: within.map_err(wrong("keepWithin", ""))?,
        max_total_size: size.map_err(wrong("maxTotalSize", ""))?,
        min_backups: retention.min_backups,
        time_zone: TimeZone::get(zone).unwrap_or(TimeZone::UTC),
    })
}

/// What retention has done.
pub(super) struct PruneSummary {
    /// The names of the deleted backups.
    pub(super) removed: Vec<String>,
    /// How many backups of the cluster are left.
    pub(super) left: usize,
    /// How many of them belong to manual EtcdBackups, or to schedules that no longer exist.
    pub(super) unmanaged: usize,
    /// The names of these backups, and of those that cannot be read.
    pub(super) present: BTreeSet<String>,
    /// What an object lock has kept from being deleted.
    pub(super) kept: Option<LockedObjects>,
    /// Whether the policy has no rules, so that all backups are kept.
    pub(super) keeps_all: bool,
    /// A warning if `keepWithin` can be read in two ways.
    pub(super) ambiguity: Option<String>,
}

/// Objects that a lock in the store protects from deletion.
pub(super) struct LockedObjects {
    /// How many objects are locked.
    pub(super) objects: usize,
    /// When the first lock ends, if the store says.
    pub(super) until: Option<Timestamp>,
}

static PRUNER: std::sync::LazyLock<UnattendedPruner> =
    std::sync::LazyLock::new(UnattendedPruner::default);

/// A prune that has not deleted anything yet.
pub(super) struct PlannedPrune {
    pub(super) plan: PrunePlan,
    repository: Repository,
    policy: Policy,
}

/// Decides what to delete. With `may_wait`, returns `None` if a long history was pruned recently.
pub(super) async fn plan_prune(
    context: &OperatorContext,
    schedule: &EtcdBackupSchedule,
    retention: &RetentionSpec,
    may_wait: bool,
    now: Timestamp,
) -> Result<Option<PlannedPrune>, Failure> {
    let policy = to_policy(retention, &schedule.spec.time_zone)?;
    let (repository, cluster) = open_repository(context, schedule).await?;
    if may_wait && PRUNER.find_recent(&repository, &cluster, &policy, now).is_some() {
        return Ok(None);
    }
    let adopted = super::shared_name::find_adopted(schedule);
    let owners = Some(list_owners(context, schedule).await?);
    let options = PruneOptions { adopted, owners, ..PruneOptions::default() };
    let plan = PrunePlan::new(&repository, &cluster, &policy, now, options).await;
    let plan = plan.map_err(|error| Failure::caused_by(&error))?;
    Ok(Some(PlannedPrune { plan, repository, policy }))
}

/// Deletes the backups that the policy does not keep.
pub(super) async fn prune_store(
    context: &OperatorContext,
    schedule: &EtcdBackupSchedule,
    PlannedPrune { plan, repository, policy }: PlannedPrune,
) -> Result<PruneSummary, Failure> {
    let failed = |error| Failure::caused_by(&error);
    let mut backups: Vec<_> = plan.backups.iter().map(|backup| backup.decision.id).collect();
    let mut present: BTreeSet<_> = plan.unreadable.iter().map(|(id, _)| id.to_string()).collect();
    let reasons = plan.backups.iter().flat_map(|backup| &backup.decision.reasons);
    let unmanaged =
        reasons.filter(|reason| matches!(reason, RetentionReason::OtherOwner { .. })).count();
    let namespace = schedule.namespace().unwrap_or_default();
    let trigger = format!("EtcdBackupSchedule {namespace}/{}", schedule.name_any());
    let pending = audit::PendingPrune::new(&repository, &plan, Some(trigger));
    let report = PRUNER.execute(plan, &repository).await;
    audit::log_unstored(pending.record(&report).await);
    let report = report.map_err(failed)?;
    backups.retain(|id| !report.removed.contains(id));
    present.extend(backups.iter().map(ToString::to_string));
    let left = backups.len();
    let removed: Vec<_> = report.removed.iter().map(ToString::to_string).collect();
    let place = metrics::BackupLabels::of_spec(namespace, &schedule.spec.template.spec);
    context.metrics.pruned.get_or_create(&place).inc_by(removed.len() as u64);
    if let Some(error) = report.failed.first() {
        return Err(Failure::caused_by(error));
    }
    let kept = (!report.locked.is_empty()).then(|| LockedObjects {
        objects: report.count_locked(),
        until: earliest_unlock(&report.locked),
    });
    let keeps_all =
        !policy.has_rule() && policy.max_total_size.is_none() && policy.keep_history.is_none();
    let ambiguity = policy.keep_within.and_then(Within::ambiguity);
    Ok(PruneSummary { removed, left, unmanaged, present, kept, keeps_all, ambiguity })
}

/// Opens the repository of a schedule's cluster.
pub(crate) async fn open_repository(
    context: &OperatorContext,
    schedule: &EtcdBackupSchedule,
) -> Result<(Repository, ClusterName), Failure> {
    let spec = &schedule.spec.template.spec;
    let namespace = schedule.namespace().unwrap_or_default();
    let cluster = parse_cluster_name(schedule)?;
    let repository = known::open_store_repository(context, &namespace, &spec.store_name).await?;
    Ok((repository, cluster))
}

pub(crate) fn parse_cluster_name(schedule: &EtcdBackupSchedule) -> Result<ClusterName, Failure> {
    schedule.spec.template.spec.cluster.name.parse().map_err(|error| {
        Failure::of_setting("spec.template.spec.cluster.name", &error, "use a different name")
    })
}
