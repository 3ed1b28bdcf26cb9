//! Carries out what was decided about a schedule.

use super::{
    RETAINED, RETRY_INTERVAL, REVISION_FALLEN, SCHEDULE_LABEL, ScheduleDecision,
    has_retention_failed, has_revision_fallen, is_made_by,
    retention::{self, LockedObjects, PruneSummary},
    short_name, show_metrics,
};
use crate::{
    api::{EtcdBackup, EtcdBackupSchedule, EtcdBackupScheduleStatus, RetentionSpec},
    backup::{LOCKED, RETAIN_ANNOTATION, delete_object, stored},
    conditions,
    context::{OperatorContext, is_gone},
    failure::{ConditionReason, Failure},
    help::in_objects,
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
use repository::listing::FallenRevision;
use serde_json::json;

/// A schedule with what is needed to act on it.
pub(super) struct ScheduleActions<'a> {
    pub(super) context: &'a OperatorContext,
    pub(super) schedule: &'a EtcdBackupSchedule,
    pub(super) api: Api<EtcdBackup>,
    pub(super) children: Vec<EtcdBackup>,
}

impl ScheduleActions<'_> {
    pub(super) async fn carry_out(
        &self,
        mut decision: ScheduleDecision,
        now: Timestamp,
    ) -> Result<Action, Failure> {
        let Self { context, schedule, .. } = *self;
        if let Some(name) = &decision.create {
            decision.status.active = Some(self.create_backup(name).await?);
        }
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
        if let Err(failure) = secrets::get_cached_store(context, &namespace, store).await {
            let (generation, text) = (schedule.meta().generation, failure.text());
            let conditions = &mut decision.status.conditions;
            conditions::set(
                conditions,
                "Ready",
                false,
                failure.reason.as_str(),
                &text,
                generation,
                now,
            );
            decision.wake_in(RETRY_INTERVAL, now);
        }
        let mut gone = std::mem::take(&mut decision.remove);
        match &schedule.spec.retention {
            Some(policy) if decision.retains => {
                for child in self.apply_retention(policy, &mut decision.status, now).await {
                    // Retention is repeated until the new status is written, so these objects
                    // are deleted first, except for the one that the status has yet to record.
                    match stored_backup(child) == decision.status.last_success_backup.as_ref() {
                        true => gone.push(child.name_any()),
                        false => self.delete_backup_object(&child.name_any()).await?,
                    }
                }
            }
            None if decision.retains => {
                match retention::find_fallen_revision(context, schedule, now).await {
                    Ok(fallen) => {
                        self.report_fallen_revision(fallen.as_ref(), &mut decision.status, now)
                            .await;
                    }
                    // It is checked again after the next backup.
                    Err(failure) => tracing::warn!(
                        schedule = schedule.name_any(),
                        error = failure.message,
                        "cannot check whether the revision has fallen"
                    ),
                }
            }
            _ => {}
        }
        // The status records the results of the remaining objects before they are deleted.
        if schedule.status.as_ref() != Some(&decision.status) {
            context.write_status(schedule, &decision.status).await?;
        }
        for name in gone {
            self.delete_backup_object(&name).await?;
        }
        show_metrics(context, schedule, &decision.status);
        Ok(match decision.wake {
            Some(wake) => crate::controller::requeue_at(now, wake),
            None => Action::await_change(),
        })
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
            Err(error) => Err(error.into()),
        }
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
        let was_unretained = has_retention_failed(status);
        let before = conditions::get(&status.conditions, RETAINED).map(|c| c.reason.clone());
        let may_wait = before.is_some() && !was_unretained;
        let applied = retention::prune_store(context, schedule, policy, may_wait, now).await;
        let Some(applied) = applied.transpose() else {
            if let Ok(fallen) = retention::find_fallen_revision(context, schedule, now).await {
                self.report_fallen_revision(fallen.as_ref(), status, now).await;
            }
            return Vec::new();
        };
        if let Ok(pruned) = &applied {
            self.report_fallen_revision(pruned.fallen.as_ref(), status, now).await;
        }
        let mut set = |is: bool, reason: &str, text: &str| {
            conditions::set(&mut status.conditions, RETAINED, is, reason, text, generation, now);
        };
        let PruneSummary { removed, left, present, kept, keeps_all, ambiguity, .. } = match applied
        {
            Ok(pruned) => pruned,
            Err(failure) => {
                let (reason, text) = (failure.reason.as_str(), failure.text());
                tracing::warn!(
                    schedule = schedule.name_any(),
                    reason,
                    error = text,
                    "retention failed"
                );
                // Only the first failure is reported: writing the status triggers a reconcile, and the message may be
                // different each time.
                if !was_unretained {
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
                let text = format!(
                    "backups outside the retention policy are deleted: the cluster has {left} backups in the store, from all sources{ambiguity}"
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

    /// Reports whether the newest backup has a lower revision than an earlier one, which means that etcd started anew
    /// or lost writes.
    async fn report_fallen_revision(
        &self,
        fallen: Option<&FallenRevision>,
        status: &mut EtcdBackupScheduleStatus,
        now: Timestamp,
    ) {
        let Self { context, schedule, .. } = *self;
        let generation = schedule.meta().generation;
        let had_fallen = has_revision_fallen(status);
        let conditions = &mut status.conditions;
        let Some(fallen) = fallen else {
            if had_fallen {
                let text = "the latest backup has the highest revision again";
                conditions::set(conditions, REVISION_FALLEN, false, "Risen", text, generation, now);
            }
            return;
        };
        let text = format!("{fallen}; {}", in_objects(&fallen.advice()));
        conditions::set(conditions, REVISION_FALLEN, true, REVISION_FALLEN, &text, generation, now);
        if !had_fallen {
            let (namespace, name) = (schedule.namespace().unwrap_or_default(), schedule.name_any());
            tracing::warn!(namespace, schedule = name, text, "the revision has fallen");
            context.publish_warning(schedule, REVISION_FALLEN, &text).await;
        }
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
