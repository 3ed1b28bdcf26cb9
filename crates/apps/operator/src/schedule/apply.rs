//! Carries out what was decided about a schedule.

use super::{
    RETAINED, RETRY_INTERVAL, SCHEDULE_LABEL, ScheduleDecision,
    findings::Inspections,
    has_retention_failed, is_made_by, is_name_shared,
    ready::{READY, ScheduleFacts, ScheduleVerdict, judge_schedule},
    recording::SUSPENDED,
    retention::{self, LockedObjects, PruneSummary},
    series::show_metrics,
    shared_name::NAME_SHARED,
    short_name,
};
use crate::{
    admission::explain_rejection,
    api::{EtcdBackup, EtcdBackupSchedule, EtcdBackupScheduleStatus, RetentionSpec},
    backup::{LOCKED, RETAIN_ANNOTATION, delete_object, job::POLL_INTERVAL, stored},
    conditions,
    context::{OperatorContext, is_gone},
    failure::{ConditionReason, Failure},
    names::short_hash,
    secrets,
};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::{
    Api, Resource, ResourceExt,
    api::{Patch, PatchParams, PostParams},
    runtime::controller::Action,
};
use serde_json::json;

/// A schedule with what is needed to act on it.
pub(super) struct ScheduleActions<'a> {
    pub(super) context: &'a OperatorContext,
    pub(super) schedule: &'a EtcdBackupSchedule,
    pub(super) inspections: &'a Inspections,
    pub(super) api: Api<EtcdBackup>,
    pub(super) children: Vec<EtcdBackup>,
    /// Whether the cluster is hibernating.
    pub(super) is_asleep: bool,
}

impl ScheduleActions<'_> {
    pub(super) async fn carry_out(
        &self,
        mut decision: ScheduleDecision,
        now: Timestamp,
    ) -> Result<Action, Failure> {
        let Self { context, schedule, .. } = *self;
        let mut not_created = self.start_run(&mut decision, now).await.err();
        if let Some((slot, why)) = &decision.skipped {
            let (namespace, name) = (schedule.namespace().unwrap_or_default(), schedule.name_any());
            tracing::warn!(namespace, schedule = name, %slot, why, "backup skipped");
            context
                .publish_warning(
                    schedule,
                    "Skipped",
                    &format!("skipped the backup scheduled for {slot}: {why}"),
                )
                .await;
        }
        let store = &schedule.spec.template.spec.store_name;
        let namespace = schedule.namespace().unwrap_or_default();
        let store = secrets::get_cached_store(context, &namespace, store).await;
        // The verdict on a running backup depends on its age.
        if store.is_err() || decision.status.active.is_some() {
            decision.wake_in(RETRY_INTERVAL, now);
        }
        if let (Ok(store), true) = (&store, decision.retains) {
            crate::store::recheck_if_keys_changed(context, store).await;
        }
        let mut gone = std::mem::take(&mut decision.remove);
        if let Some(policy) = schedule.spec.retention.as_ref().filter(|_| decision.retains) {
            for child in self.apply_retention(policy, &mut decision.status, now).await {
                // Retention is repeated until the new status is written, so these objects
                // are deleted first, except for the one that the status has yet to record.
                match stored_backup(child) == decision.status.last_success_backup.as_ref() {
                    true => gone.push(child.name_any()),
                    false => self.delete_backup_object(&child.name_any()).await?,
                }
            }
        }
        let status = &decision.status;
        let must_list = if decision.retains {
            !has_retention_failed(status)
        } else {
            store.as_ref().is_ok_and(|it| self.may_share_name(it, status))
        };
        let protection =
            self.judge_protection(&mut decision, store.as_deref().ok(), must_list, now).await;
        let mut not_connected = None;
        if store.is_ok() && not_created.is_none() {
            let prepared = self.prepare_new_schedule(&mut decision, protection.as_ref(), now);
            not_connected = prepared.await.err();
            not_created = self.start_run(&mut decision, now).await.err();
        }
        let facts = ScheduleFacts {
            schedule,
            status: &decision.status,
            children: &self.children,
            store: store.as_deref(),
            not_created: not_created.as_ref(),
            not_connected: not_connected.as_ref(),
            protection: protection.as_ref(),
            now,
        };
        self.report_verdict(judge_schedule(&facts), &mut decision.status, now).await;
        self.report_restore_ready(&mut decision, now).await;
        // The status records the results of the remaining objects before they are deleted.
        if schedule.status.as_ref() != Some(&decision.status) {
            context.write_status(schedule, &decision.status).await?;
        }
        for name in gone {
            self.delete_backup_object(&name).await?;
        }
        show_metrics(&context.metrics, schedule, decision.status, protection);
        Ok(match decision.wake {
            Some(wake) => crate::controller::requeue_at(now, wake),
            None => Action::await_change(),
        })
    }

    /// Adds the verdict to the status, and publishes an event for a new obstacle.
    async fn report_verdict(
        &self,
        verdict: ScheduleVerdict,
        status: &mut EtcdBackupScheduleStatus,
        now: Timestamp,
    ) {
        let Self { context, schedule, .. } = self;
        let (reason, error) = (&verdict.reason, &verdict.message);
        let is_new = conditions::get(&status.conditions, READY).is_none_or(|before| {
            before.reason != *reason || before.observed_generation != schedule.meta().generation
        });
        if is_new && !verdict.is_ready && reason != SUSPENDED {
            let (namespace, name) = (schedule.namespace().unwrap_or_default(), schedule.name_any());
            tracing::warn!(namespace, schedule = name, reason, error, "schedule is not ready");
            context.publish_warning(*schedule, reason, error).await;
        }
        verdict.write_to(status, schedule.meta().generation, now);
    }

    /// Creates the EtcdBackup that is due, if any. After a failure, the run stays due.
    async fn start_run(
        &self,
        decision: &mut ScheduleDecision,
        now: Timestamp,
    ) -> Result<(), Failure> {
        let Some(name) = decision.create.take() else { return Ok(()) };
        let created = self.create_backup(&name).await;
        decision.status.active = created.as_ref().ok().cloned();
        if created.is_err() {
            let before = self.schedule.status.clone().unwrap_or_default();
            decision.status.last_schedule_time = before.last_schedule_time;
            decision.status.last_run_now = before.last_run_now;
            decision.skipped = None;
            decision.wake_in(POLL_INTERVAL, now);
        }
        created.map(drop)
    }

    /// Creates the EtcdBackup of that name, or of another one if an object of somebody else has it. Returns the name.
    async fn create_backup(&self, name: &str) -> Result<String, Failure> {
        if self.create_or_find_own(name).await? {
            return Ok(name.to_owned());
        }
        let Self { context, schedule, .. } = *self;
        let uid = schedule.uid().unwrap_or_default();
        let other = format!("{name}-{}", short_hash(&uid));
        if !self.create_or_find_own(&other).await? {
            return Err(Failure {
                reason: ConditionReason::NameTaken,
                ..Failure::settings(
                    format!(
                        "EtcdBackups {name} and {other} already exist, and neither belongs to this schedule"
                    ),
                    "delete one of them, or rename the schedule",
                )
            });
        }
        let text =
            format!("EtcdBackup {name} does not belong to this schedule; creating {other} instead");
        context.publish_warning(schedule, "NameTaken", &text).await;
        Ok(other)
    }

    /// Creates an EtcdBackup. Returns false if an object of somebody else has that name.
    async fn create_or_find_own(&self, name: &str) -> Result<bool, Failure> {
        let Self { context, schedule, .. } = *self;
        let template = &schedule.spec.template;
        let mut labels = template.labels.clone();
        labels.extend(context.settings.pick_selected_labels(schedule));
        labels.insert(SCHEDULE_LABEL.to_owned(), short_name(&schedule.name_any()));
        let mut backup = EtcdBackup::new(name, template.spec.clone());
        backup.metadata = ObjectMeta {
            name: Some(name.to_owned()),
            namespace: schedule.namespace(),
            labels: Some(labels),
            annotations: Some(template.annotations.clone()),
            owner_references: Some(schedule.controller_owner_ref(&()).into_iter().collect()),
            ..ObjectMeta::default()
        };
        match self.api.create(&PostParams::default(), &backup).await {
            Ok(_) => {
                context.publish_normal(schedule, "Created", &format!("EtcdBackup {name}")).await;
                Ok(true)
            }
            Err(kube::Error::Api(status)) if status.reason == "AlreadyExists" => {
                let found = self.api.get_opt(name).await?;
                Ok(found.is_some_and(|found| is_made_by(&found, schedule)))
            }
            Err(error) => Err(explain_rejection("EtcdBackup", error)),
        }
    }

    /// Prunes the store unless it has another cluster's backups under this name. Returns `None` if
    /// a long history was pruned recently.
    async fn prune_own_backups(
        &self,
        policy: &RetentionSpec,
        status: &mut EtcdBackupScheduleStatus,
        now: Timestamp,
    ) -> Result<Option<PruneSummary>, Failure> {
        let Self { context, schedule, .. } = *self;
        let may_wait = conditions::find_true(&status.conditions, RETAINED).is_some();
        let planned = retention::plan_prune(context, schedule, policy, may_wait, now).await?;
        let Some(planned) = planned else {
            return Ok(None);
        };
        self.report_shared_name((planned.plan.listing(), planned.plan.history()), status, now)
            .await;
        if is_name_shared(status) {
            return Err(Failure::new(
                ConditionReason::ClusterNameShared,
                "refusing to prune: the store has another cluster's backups under this name",
                format!("see the {NAME_SHARED} condition"),
            ));
        }
        retention::prune_store(context, schedule, planned).await.map(Some)
    }

    /// Applies retention to the store. Returns the EtcdBackups of this schedule whose backups are
    /// gone, including those that an interrupted earlier run has pruned.
    async fn apply_retention(
        &self,
        policy: &RetentionSpec,
        status: &mut EtcdBackupScheduleStatus,
        now: Timestamp,
    ) -> Vec<&EtcdBackup> {
        let Self { context, schedule, .. } = *self;
        let generation = schedule.meta().generation;
        let before = conditions::get(&status.conditions, RETAINED).map(|c| c.reason.clone());
        let Some(applied) = self.prune_own_backups(policy, status, now).await.transpose() else {
            return Vec::new();
        };
        let mut set = |is: bool, reason: &str, text: &str| {
            conditions::set(&mut status.conditions, RETAINED, is, reason, text, generation, now);
        };
        let PruneSummary { removed, left, unmanaged, present, kept, keeps_all, ambiguity } =
            match applied {
                Ok(pruned) => pruned,
                Err(failure) => {
                    let (reason, text) = (failure.reason.as_str(), failure.text());
                    tracing::warn!(
                        schedule = schedule.name_any(),
                        reason,
                        error = text,
                        "retention failed"
                    );
                    // Only a new reason is reported: writing the status triggers a reconcile, and the
                    // message may be different each time.
                    if before.as_deref() != Some(reason) {
                        let text = format!("{text}; retrying every minute");
                        set(false, reason, &text);
                        context.publish_warning(schedule, "PruneFailed", &text).await;
                    }
                    return Vec::new();
                }
            };
        match kept {
            None if keeps_all => {
                let text = format!(
                    "spec.retention has no rule above 0, so all backups are kept: the cluster has {left} backups in the store; set a rule such as keepLast or keepDaily, or omit spec.retention"
                );
                set(true, "KeepsAll", &text);
            }
            None => {
                let ambiguity = ambiguity.map_or_else(String::new, |text| {
                    format!("; spec.retention.keepWithin: {text}")
                });
                let unmanaged = match unmanaged {
                    0 => String::new(),
                    count => format!(
                        "; no schedule prunes {count} of them, which belong to manual EtcdBackups or deleted schedules"
                    ),
                };
                let text = format!(
                    "backups outside the retention policy are deleted: the cluster has {left} backups in the store, from all sources{unmanaged}{ambiguity}"
                );
                set(true, "Pruned", &text);
            }
            Some(LockedObjects { objects, until }) => {
                let first = until.map_or_else(String::new, |at| format!(", the first until {at}"));
                let text = format!(
                    "{objects} objects outside the retention policy are locked in the store{first}; they will be deleted after a later backup, once their locks expire"
                );
                set(true, LOCKED, &text);
                if before.as_deref() != Some(LOCKED) {
                    context.publish_normal(schedule, LOCKED, &text).await;
                }
            }
        }
        if !removed.is_empty() {
            let text = format!("deleted {} backups, {left} remain", removed.len());
            context.publish_normal(schedule, "Pruned", &text).await;
        }
        let spec = &schedule.spec.template.spec;
        // The objects were listed before the store, so none is newer than that listing.
        let is_obsolete = |child: &&EtcdBackup| {
            stored::shows_backup_in(child, &spec.store_name)
                && child.spec_in_force().cluster.name == spec.cluster.name
                && stored_backup(child).is_some_and(|backup| !present.contains(backup))
        };
        let is_pruned =
            |child: &&EtcdBackup| stored_backup(child).is_some_and(|it| removed.contains(it));
        let (mut obsolete, missing): (Vec<_>, Vec<_>) =
            self.children.iter().filter(is_obsolete).partition(is_pruned);
        // If most backups are missing, the store was probably emptied or its URL changed. The
        // objects then remain, and the next check of the store reports each of them.
        if (1..=present.len()).contains(&missing.len()) {
            let names: Vec<_> = missing.iter().take(3).map(|child| child.name_any()).collect();
            let text = format!(
                "deleting {} EtcdBackups (such as {}) whose backups are missing from the store: they were deleted manually, by a lifecycle rule or by an earlier prune",
                missing.len(),
                names.join(", ")
            );
            context.publish_warning(schedule, "BackupsMissing", &text).await;
            obsolete.extend(missing);
        }
        let ours: Vec<_> = obsolete.iter().map(|child| child.name_any()).collect();
        let store_and_cluster = (&*spec.store_name, &*spec.cluster.name);
        let by = format!("EtcdBackupSchedule {}", schedule.name_any());
        // The next check of the store reports it too.
        if let Err(failure) = stored::report_pruned_backups(
            context,
            schedule,
            store_and_cluster,
            &removed,
            &ours,
            &by,
        )
        .await
        {
            tracing::warn!(
                error = failure.message,
                "cannot update the EtcdBackups of pruned backups yet"
            );
        }
        obsolete
    }

    /// Deletes an EtcdBackup object, but not its backup in the store: that is up to retention.
    async fn delete_backup_object(&self, name: &str) -> Result<(), Failure> {
        let Some(child) = self.children.iter().find(|child| child.name_any() == name) else {
            return Ok(());
        };
        if !child.finalizers().is_empty() {
            let patch = json!({ "metadata": { "annotations": { RETAIN_ANNOTATION: "true" } } });
            match self.api.patch(name, &PatchParams::default(), &Patch::Merge(&patch)).await {
                Err(error) if !is_gone(&error) => return Err(error.into()),
                _ => {}
            }
        }
        delete_object(&self.api, child).await.map(drop)
    }
}

/// The name in the store of the backup that an object has made.
fn stored_backup(child: &EtcdBackup) -> Option<&String> {
    child.status.as_ref()?.backup.as_ref()
}
