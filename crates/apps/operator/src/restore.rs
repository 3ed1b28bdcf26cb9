//! The controller of `EtcdRestore`: restores a cluster or a volume.
//!
//! ```text
//!   Pending ─▶ Checking ─▶ Stopping ─▶ Building ─▶ Swapping ─▶ Starting ─▶ Verifying ─▶ Succeeded
//!                 │            └──────────┴────────────┴────────────┴──────────┤
//!                 ▼ nothing was changed                                        ▼ any failure
//!               Failed ◀──────────── old data in place, etcd started ───── RollingBack
//! ```
//!
//! * `observe` reads the state, [`mod@decide`] decides, and this module carries that out. The status is always written first.
//! * Old data are renamed, never deleted, and put back after a failure, unless the restored
//!   cluster serves and has accepted writes.
//! * A restore runs once, also if its object is recreated (`record`, `stored_record`).
//! * etcd is started only on the volumes that it was stopped on. On a new volume it would start as an empty cluster.
//! * Nothing is kept in memory. After a killed operator, the next one continues from the object's status and the state of the cluster.
//! * Only one restore at a time can change a target. It holds the target from `Stopping` on, or from `Building` if nothing is stopped.
//! * From then on it uses the spec that it started with, whatever happens to the object.
//! * An object that is being restored has a finalizer. If it is deleted, the old data are put back first.

mod audit_record;
pub(crate) mod claims;
pub mod decide;
mod from_schedule;
mod job;
mod later_writes;
pub(crate) mod layout;
mod logins;
mod members;
mod observe;
mod obstacles;
mod old_data;
mod point;
pub(crate) mod preflight;
mod record;
mod rollback_note;
#[cfg(test)]
pub(crate) mod samples;
mod spec_in_force;
mod startup;
mod stored_record;
mod target;
mod template_etcd;
pub(crate) mod transfer;
mod verify;

use crate::{
    admission::explain_rejection,
    api::{BackupStore, EtcdRestore, EtcdRestoreStatus, RestorePhase},
    conditions,
    context::OperatorContext,
    controller::WatchScope,
    failure::{ConditionReason, Failure},
};
use decide::{
    FINALIZER, JobProgress, ObservedState, RestoreAction, RestoreDecision, SOURCE_WARNING,
    SPEC_CHANGED, WRITES_DISCARDED, decide_next, holds_target,
};
use jiff::Timestamp;
use job::RestoreJobBuilder;
use k8s_openapi::api::{
    apps::v1::{Deployment, StatefulSet},
    batch::v1::Job,
};
use kube::{
    Api, Resource, ResourceExt,
    api::{DeleteParams, Patch, PatchParams, PostParams},
    runtime::controller,
};
use layout::StatefulSetLayout;
use serde_json::json;
use std::{sync::Arc, time::Duration};
use tokio::sync::Mutex;

/// The least time between two reconciliations, so that the status just written can be read again.
const MIN_REQUEUE: Duration = Duration::from_millis(200);

/// When a finished restore tries again to record itself.
const RECORD_RETRY: Duration = Duration::from_mins(5);

/// Held while a restore takes its target, so that two restores cannot take the same one.
static TARGET_LOCK: Mutex<()> = Mutex::const_new(());

/// The message if no image is known for the pods.
const NO_IMAGE: &str = "no image is configured for the restore pods; set spec.job.image, or pass --image to the operator";

/// Follows all EtcdRestores in `scope` until `stop`.
pub async fn run_controller(
    context: Arc<OperatorContext>,
    scope: WatchScope,
    stop: impl Future<Output = ()> + Send + Sync + 'static,
) {
    let controller = scope
        .controller(&context, "EtcdRestore")
        .owns_stream(scope.watch_jobs(&context, "lifeboat.dev/job=restore"))
        .graceful_shutdown_on(stop);
    crate::controller::drive_controller(controller, context, "EtcdRestore", reconcile).await;
}

async fn reconcile(
    cached: Arc<EtcdRestore>,
    context: Arc<OperatorContext>,
) -> Result<controller::Action, Failure> {
    // The cache may be older than the last status.
    let restores: Api<EtcdRestore> = context.api_beside(&*cached);
    let Some(restore) = restores.get_opt(&cached.name_any()).await? else {
        return Ok(controller::Action::await_change());
    };
    if restore.uid() != cached.uid() {
        return Ok(controller::Action::await_change());
    }
    let before = restore.status.clone().unwrap_or_default();
    // Everything uses the spec that the restore started with. Only the decision sees the current object, to report
    // ignored changes.
    let mut as_it_is = restore;
    let completed = from_schedule::complete_spec(&context, &mut as_it_is).await;
    let restore = spec_in_force::with_started_spec(&as_it_is);
    let mut seen = match completed {
        Ok(()) => observe::observe_state(&context, &restore).await?,
        Err(failure) => ObservedState { incomplete_spec: Some(failure), ..Default::default() },
    };
    let decision = decide_next(&as_it_is, &seen, Timestamp::now());
    let (mut decision, written) =
        record_decision(&context, &as_it_is, &before, &mut seen, decision).await?;
    // A restore is more urgent than its record, and the volumes get a marker in any case.
    let recorded = record::record_run(&context, &as_it_is, &decision.status, &seen.claims).await;
    if let Err(failure) = recorded {
        let text = format!("cannot record the restore on its claims: {}", failure.text());
        context.publish_warning(&restore, "NotRecorded", &text).await;
        decision.again.get_or_insert(RECORD_RETRY);
    }
    for action in decision.actions.clone() {
        let done = perform_action(&context, &restore, &decision.status, &seen, &action).await;
        let Err(failure) = done else { continue };
        match action {
            // A Job that cannot be created has failed, or waits like one whose pod cannot start.
            RestoreAction::StartJob(step, index) => {
                let progress = if failure.retryable {
                    JobProgress::Running {
                        waits_for: Some(failure.text()),
                        since: None,
                        begun: false,
                    }
                } else {
                    JobProgress::Failed(failure.text())
                };
                seen.jobs.insert((step, index), progress);
                let stopped = EtcdRestore { status: Some(decision.status), ..as_it_is };
                decision = decide_next(&stopped, &seen, Timestamp::now());
            }
            _ if decision.again.is_none() => return Err(failure),
            _ => {
                let (reason, text) = (failure.reason.as_str(), failure.text());
                let (conditions, generation) =
                    (&mut decision.status.conditions, restore.meta().generation);
                conditions::set(
                    conditions,
                    "Succeeded",
                    false,
                    reason,
                    &text,
                    generation,
                    Timestamp::now(),
                );
            }
        }
        context.publish_warning(&restore, failure.reason.as_str(), &failure.text()).await;
        break;
    }
    write_changed_status(&context, &restore, &written, &decision.status).await?;
    Ok(match decision.again {
        Some(again) => controller::Action::requeue(again.max(MIN_REQUEUE)),
        None => controller::Action::await_change(),
    })
}

/// Writes the decision to the status, and also returns what was written. A restore that is about to
/// take its target checks again for others while holding the lock: the second one waits.
async fn record_decision(
    context: &OperatorContext,
    restore: &EtcdRestore,
    before: &EtcdRestoreStatus,
    seen: &mut ObservedState,
    mut decision: RestoreDecision,
) -> Result<(RestoreDecision, EtcdRestoreStatus), Failure> {
    let has = |status: &EtcdRestoreStatus| holds_target(status.phase.unwrap_or_default());
    let _one_at_a_time;
    if !has(before) && has(&decision.status) {
        record_in_store(context, restore, &decision.status).await;
        _one_at_a_time = TARGET_LOCK.lock().await;
        seen.other = observe::find_competing_restore(context, restore, &decision.status).await?;
        if seen.other.is_some() {
            decision = decide_next(restore, seen, Timestamp::now());
        }
    }
    let mut written = decision.status.clone();
    // The message waits for the actions. If one keeps failing, two messages would alternate, and
    // each change would trigger another reconciliation.
    if written.phase == before.phase
        && !decision.actions.is_empty()
        && let Some(old) = conditions::get(&before.conditions, "Succeeded")
        && let Some(new) = written.conditions.iter_mut().find(|it| it.type_ == old.type_)
    {
        new.clone_from(old);
    }
    write_changed_status(context, restore, before, &written).await?;
    Ok((decision, written))
}

/// A restore is more urgent than its record, and may have only read access to the store.
async fn record_in_store(
    context: &OperatorContext,
    restore: &EtcdRestore,
    status: &EtcdRestoreStatus,
) {
    let point = status.source.as_ref().and_then(|source| source.store.as_ref());
    if let Some(point) = point.filter(|_| restore.spec.target.stateful_set.is_some())
        && let Err(failure) = stored_record::write(context, restore, point).await
    {
        let text = format!("cannot record the restore in its store: {}", failure.text());
        context.publish_warning(restore, "NotRecorded", &text).await;
    }
}

/// Writes the status if it has changed.
async fn write_changed_status(
    context: &OperatorContext,
    restore: &EtcdRestore,
    before: &EtcdRestoreStatus,
    status: &EtcdRestoreStatus,
) -> Result<(), Failure> {
    if status != before {
        context.write_status(restore, status).await?;
        report_progress(context, restore, before, status).await;
        if status.phase != before.phase {
            audit_record::record_end(context, restore, status).await;
        }
    }
    Ok(())
}

/// Logs a new phase and publishes an event.
async fn report_progress(
    context: &OperatorContext,
    restore: &EtcdRestore,
    before: &EtcdRestoreStatus,
    status: &EtcdRestoreStatus,
) {
    let phase = status.phase.unwrap_or_default();
    let condition = conditions::get(&status.conditions, "Succeeded");
    let text = condition.map_or("", |condition| condition.message.as_str());
    for type_ in [SOURCE_WARNING, SPEC_CHANGED, WRITES_DISCARDED] {
        let [old, new] = [before, status]
            .map(|status| conditions::get(&status.conditions, type_).map(|it| &it.message));
        if let Some(message) = new.filter(|_| new != old) {
            context.publish_warning(restore, type_, message).await;
        }
    }
    // Before etcd is stopped, any other reason than these is an obstacle.
    let old_reason = conditions::get(&before.conditions, "Succeeded").map(|it| &it.reason);
    if let Some(reason) = condition.map(|it| &it.reason).filter(|new| Some(*new) != old_reason)
        && phase <= RestorePhase::Checking
        && !matches!(reason.as_str(), "NotConfirmed" | "Checking")
    {
        context.publish_warning(restore, reason, text).await;
    }
    if before.phase == status.phase {
        return;
    }
    tracing::info!(
        namespace = restore.namespace().unwrap_or_default(),
        name = restore.name_any(),
        ?phase,
        text,
        "restore progress"
    );
    let reason = format!("{phase:?}");
    match phase {
        RestorePhase::RollingBack | RestorePhase::Failed => {
            context.publish_warning(restore, &reason, text).await;
        }
        _ => context.publish_normal(restore, &reason, text).await,
    }
}

async fn perform_action(
    context: &OperatorContext,
    restore: &EtcdRestore,
    status: &EtcdRestoreStatus,
    seen: &decide::ObservedState,
    action: &RestoreAction,
) -> Result<(), Failure> {
    let target = restore.spec.target.stateful_set.as_ref();
    let params =
        PatchParams { field_manager: Some("lifeboat".to_owned()), ..PatchParams::default() };
    match action {
        RestoreAction::ScaleStatefulSet(wanted) => {
            let sets: Api<StatefulSet> = context.api_beside(restore);
            if let Some((target, set)) = target.zip(seen.set.as_ref()) {
                // The decision is valid for the StatefulSet as it was read. If it has changed since, the next reconcile
                // decides again.
                let patch = json!({
                    "metadata": { "uid": set.uid(), "resourceVersion": set.resource_version() },
                    "spec": { "replicas": wanted },
                });
                match sets.patch_scale(&target.name, &params, &Patch::Merge(&patch)).await {
                    Err(kube::Error::Api(told)) if told.code == 409 => {}
                    scaled => drop(scaled?),
                }
            }
        }
        RestoreAction::ScaleDeployment(wanted) => {
            let deployments: Api<Deployment> = context.api_beside(restore);
            if let Some(name) = target.and_then(|target| target.suspend_deployment.as_ref()) {
                let patch = json!({ "spec": { "replicas": wanted } });
                deployments.patch_scale(name, &params, &Patch::Merge(&patch)).await?;
            }
        }
        RestoreAction::StartJob(step, index) => {
            if *step == decide::VolumeStep::Undo && status.restored_revision.is_some() {
                rollback_note::store(context, restore, status).await;
            }
            let job = build_job(context, restore, status, seen, *step, *index).await?;
            let jobs: Api<Job> = context.api_beside(restore);
            match jobs.create(&PostParams::default(), &job).await {
                Err(kube::Error::Api(told)) if told.code == 409 => {}
                Err(error) => {
                    let failure = explain_rejection("Job", error);
                    let retryable = failure.reason != ConditionReason::Forbidden;
                    return Err(Failure { retryable, ..failure });
                }
                Ok(_) => {}
            }
        }
        RestoreAction::DeleteJob(step, index) => {
            let jobs: Api<Job> = context.api_beside(restore);
            let run = status.run.as_deref().unwrap_or_default();
            let name = job::job_name(restore, run, *step, *index);
            match jobs.delete(&name, &DeleteParams::foreground()).await {
                Err(error) if crate::context::is_gone(&error) => {}
                deleted => drop(deleted?),
            }
        }
        RestoreAction::SetFinalizer(hold) => set_finalizer(context, restore, *hold).await?,
    }
    Ok(())
}

/// The image of the pods: the object's, or else the operator's.
fn pod_image<'a>(context: &'a OperatorContext, restore: &'a EtcdRestore) -> Option<&'a str> {
    let of_object = restore.spec.job.as_ref().and_then(|job| job.image.as_deref());
    of_object.or(context.settings.image.as_deref())
}

/// Builds the Job of a step.
async fn build_job(
    context: &OperatorContext,
    restore: &EtcdRestore,
    status: &EtcdRestoreStatus,
    seen: &decide::ObservedState,
    step: decide::VolumeStep,
    index: usize,
) -> Result<Job, Failure> {
    let wrong = |text: String| Failure {
        reason: ConditionReason::Job,
        retryable: false,
        ..Failure::settings(text, "")
    };
    let members = i32::try_from(status.volumes.len()).unwrap_or(i32::MAX);
    let target = restore.spec.target.stateful_set.as_ref().zip(seen.set.as_ref());
    let layout =
        target.map(|(target, set)| StatefulSetLayout::read(set, target, members)).transpose();
    let layout = layout.map_err(wrong)?;
    let store = match status.source.as_ref().and_then(|source| source.store.as_ref()) {
        Some(point) if step.reads_source() => {
            let stores: Api<BackupStore> = context.api_beside(restore);
            stores.get_opt(&point.name).await?
        }
        _ => None,
    };
    let transfer = match store.as_ref().is_some_and(BackupStore::is_managed) {
        true => Some(transfer::offer(context, restore).await?),
        false => None,
    };
    let image = pod_image(context, restore).ok_or_else(|| wrong(NO_IMAGE.to_owned()))?;
    let writer = RestoreJobBuilder {
        restore,
        status,
        layout: layout.as_ref(),
        store: store.as_ref(),
        transfer,
        image,
        seen,
    };
    let mut job = writer.build_job(step, index).map_err(wrong)?;
    let template = &mut job.spec.get_or_insert_default().template;
    crate::pod_options::apply(context, restore, restore.spec.job.as_ref(), template).await?;
    Ok(job)
}

async fn set_finalizer(
    context: &OperatorContext,
    restore: &EtcdRestore,
    hold: bool,
) -> Result<(), Failure> {
    let mut finalizers = restore.finalizers().to_vec();
    finalizers.retain(|finalizer| finalizer != FINALIZER);
    if hold {
        finalizers.push(FINALIZER.to_owned());
    }
    let patch = json!({ "metadata": {
        "finalizers": finalizers,
        "uid": restore.meta().uid,
    } });
    let restores: Api<EtcdRestore> = context.api_beside(restore);
    let patched =
        restores.patch(&restore.name_any(), &PatchParams::default(), &Patch::Merge(&patch)).await;
    match patched {
        // etcd must not be stopped for an object that is gone.
        Err(error) if !hold && crate::context::is_gone(&error) => Ok(()),
        Err(error) => Err(error.into()),
        Ok(_) => Ok(()),
    }
}
