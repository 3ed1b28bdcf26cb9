//! Reads the state of the cluster that a restore decides by.

use super::{
    decide::{
        JobProgress, ObservedState, ReplicaCount, ResolvedSource, SourceError, VolumeStep,
        holds_target, is_active, runs_on_new_data, target_kind_and_name, wanted_replicas,
    },
    job,
    logins::list_logins,
    obstacles::find_controllers,
    old_data,
    point::resolve_point,
    startup, stored_record,
    target::survey_target,
    verify,
};
use crate::{
    admission::find_warning,
    api::{BackupPhase, EtcdBackup, EtcdRestore, EtcdRestoreStatus, RestorePhase, StorePoint},
    backup::job::is_owned_by,
    context::OperatorContext,
    decode,
    failure::{ConditionReason, Failure},
    job::JobState,
    pods::{self, termination_message},
    secrets::{self, SecretContent},
    volume::{VolumeReport, split_object_url},
};
use k8s_openapi::api::{
    apps::v1::{Deployment, StatefulSet},
    batch::v1::Job,
    core::v1::{PersistentVolumeClaim, Pod, Service},
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{Api, ResourceExt, api::ListParams};
use std::collections::BTreeMap;

/// The exit code of a pod that does not understand its arguments because its image has another version.
const EXIT_USAGE: i32 = 2;

/// The kind of a target that is a single volume.
const CLAIM: &str = "persistentvolumeclaim";

/// Reads what the current phase needs.
pub(super) async fn observe_state(
    context: &OperatorContext,
    restore: &EtcdRestore,
) -> Result<ObservedState, Failure> {
    let status = restore.status.clone().unwrap_or_default();
    let phase = status.phase.unwrap_or_default();
    let mut seen = ObservedState::default();
    if matches!(phase, RestorePhase::Pending | RestorePhase::Checking) {
        seen.other = find_competing_restore(context, restore, &status).await?;
    }
    if phase == RestorePhase::Pending && restore.spec.confirm.is_none() {
        // Show what would be restored, so that it can be confirmed.
        seen.source = Some(resolve_source(context, restore).await);
    }
    // Claims are read in every phase: anybody may delete one, and they record earlier restores.
    let claims: Api<PersistentVolumeClaim> = context.api_beside(restore);
    let found = decode::list_partial(&claims, &ListParams::default()).await?;
    seen.claims = found.iter().map(|claim| (claim.name_any(), claim.into())).collect();
    if matches!(phase, RestorePhase::Succeeded | RestorePhase::Failed) {
        observe_jobs(context, restore, &status, &mut seen).await?;
    }
    if !is_active(phase) || seen.other.is_some() {
        return Ok(seen);
    }
    let set_target = restore.spec.target.stateful_set.as_ref();
    if let Some(target) = set_target {
        let sets: Api<StatefulSet> = context.api_beside(restore);
        seen.set = sets.get_opt(&target.name).await?;
        if let Some(set) = &seen.set {
            seen.pod_objects = list_set_pods(context, set).await?;
        }
        seen.pods = seen.pod_objects.iter().map(|pod| (pod.name_any(), is_running(pod))).collect();
        if let Some(name) = &target.suspend_deployment {
            let deployments: Api<Deployment> = context.api_beside(restore);
            seen.deployment = deployments.get_opt(name).await?.map(|found| ReplicaCount {
                wanted: found.spec.as_ref().and_then(|spec| spec.replicas).unwrap_or(1),
                there: found.status.and_then(|status| status.replicas).unwrap_or(0),
            });
        }
    }
    if phase == RestorePhase::Checking {
        if let Some((target, set)) = set_target.zip(seen.set.as_ref()) {
            seen.hides_unready = hides_unready(context, set).await?;
            let suspends_owner = target.suspend_deployment.is_some();
            seen.controllers = find_controllers(&context.client, set, suspends_owner).await;
            if let Some(pod) = set.spec.as_ref().and_then(|spec| spec.template.spec.as_ref()) {
                let namespace = restore.namespace().unwrap_or_default();
                seen.logins = list_logins(context, &namespace, &target.cluster, pod).await?;
            }
        }
        if let (None, Some((_, claim))) = (set_target, target_kind_and_name(restore)) {
            seen.users = list_claim_users(context, restore, claim).await?;
        }
        if let Some(target) = set_target {
            seen.target = Some(survey_target(context, restore, target).await);
        }
        // Find out what would prevent Jobs while etcd is still running.
        seen.source = Some(match super::pod_image(context, restore) {
            Some(_) => resolve_source(context, restore).await,
            None => Err(SourceError::Temporary(Failure {
                reason: ConditionReason::NoImage,
                ..Failure::settings(super::NO_IMAGE, "")
            })),
        });
    }
    observe_jobs(context, restore, &status, &mut seen).await?;
    let is_up = seen.set.as_ref().is_some_and(|set| wanted_replicas(set) > 0);
    let is_hashed = !status.old_members.is_empty() || status.stopped_generation.is_some();
    if phase == RestorePhase::Stopping && is_up && !is_hashed {
        seen.old_members = old_data::read_old_members(context, restore).await;
    }
    if phase == RestorePhase::RollingBack && runs_on_new_data(&status, &seen) {
        seen.served_revision = verify::read_served_revision(context, restore, &status).await;
    }
    if phase == RestorePhase::RollingBack && status.started_again_at.is_some() {
        seen.serves = Some(old_data::compare_cluster(context, restore, &status.old_members).await);
    }
    if phase == RestorePhase::Verifying {
        seen.faults = Some(match verify::find_faults(context, restore, &status).await {
            Ok(faults) => faults,
            Err(failure) => vec![failure.text()],
        });
    }
    Ok(seen)
}

/// Finds another restore that holds the same target.
pub(super) async fn find_competing_restore(
    context: &OperatorContext,
    restore: &EtcdRestore,
    status: &EtcdRestoreStatus,
) -> Result<Option<String>, Failure> {
    let restores: Api<EtcdRestore> = context.api_beside(restore);
    let all = decode::list_partial(&restores, &ListParams::default()).await?;
    let ours = target_kind_and_name(restore).map(|(kind, name)| format!("{kind}/{name}"));
    let mut claims: Vec<&str> = status.volumes.iter().map(|volume| &*volume.claim).collect();
    claims.extend(
        target_kind_and_name(restore).filter(|(kind, _)| *kind == CLAIM).map(|(_, claim)| claim),
    );
    let clashes = |other: &EtcdRestore| {
        let status = other.status.clone().unwrap_or_default();
        let shares = status.volumes.iter().any(|volume| claims.contains(&&*volume.claim));
        holds_target(status.phase.unwrap_or_default()) && (status.target == ours || shares)
    };
    let mut others = all.into_iter().filter(|other| other.uid() != restore.uid());
    Ok(others.find(clashes).map(|other| other.name_any()))
}

/// Whether the StatefulSet's Service publishes only the addresses of ready pods. Assumes that it does not if the
/// operator may not read Services.
pub(super) async fn hides_unready(
    context: &OperatorContext,
    set: &StatefulSet,
) -> Result<bool, Failure> {
    let name = set.spec.as_ref().and_then(|spec| spec.service_name.as_deref());
    let Some(name) = name.filter(|name| !name.is_empty()) else { return Ok(false) };
    let services: Api<Service> = context.api_beside(set);
    match services.get_opt(name).await {
        Ok(found) => Ok(found.as_ref().is_some_and(startup::hides_unready)),
        Err(kube::Error::Api(told)) if told.code == 403 => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Lists the pods of the StatefulSet.
pub(super) async fn list_set_pods(
    context: &OperatorContext,
    set: &StatefulSet,
) -> Result<Vec<Pod>, Failure> {
    let pods: Api<Pod> = context.api_beside(set);
    let labels = set.spec.as_ref().and_then(|spec| spec.selector.match_labels.clone());
    let labels: Vec<_> =
        labels.into_iter().flatten().map(|(key, value)| format!("{key}={value}")).collect();
    let found =
        decode::list_partial(&pods, &ListParams::default().labels(&labels.join(","))).await?;
    let is_ours = |pod: &Pod| {
        pod.owner_references().iter().any(|owner| Some(&owner.uid) == set.uid().as_ref())
    };
    Ok(found.into_iter().filter(is_ours).collect())
}

fn is_running(pod: &Pod) -> bool {
    let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
    phase == Some("Running") && pod.metadata.deletion_timestamp.is_none()
}

/// Lists the pods that use a claim and have not ended.
async fn list_claim_users(
    context: &OperatorContext,
    restore: &EtcdRestore,
    claim: &str,
) -> Result<Vec<String>, Failure> {
    let pods: Api<Pod> = context.api_beside(restore);
    let uses = |pod: &Pod| {
        let ended = pod.status.as_ref().and_then(|status| status.phase.as_deref());
        let mut volumes = pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
        !matches!(ended, Some("Succeeded" | "Failed"))
            && volumes.any(|volume| {
                volume.persistent_volume_claim.as_ref().is_some_and(|of| of.claim_name == claim)
            })
    };
    let found = decode::list_partial(&pods, &ListParams::default()).await?;
    Ok(found.into_iter().filter(uses).map(|pod| format!("pod {}", pod.name_any())).collect())
}

/// Finds the backup that the source stands for, unless the store shows an earlier run.
async fn resolve_source(
    context: &OperatorContext,
    restore: &EtcdRestore,
) -> Result<ResolvedSource, SourceError> {
    let resolved = select_source(context, restore).await?;
    if restore.status.as_ref().is_some_and(|status| status.phase == Some(RestorePhase::Checking)) {
        stored_record::check_first_run(context, restore, resolved.source.store.as_ref()).await?;
    }
    Ok(resolved)
}

async fn select_source(
    context: &OperatorContext,
    restore: &EtcdRestore,
) -> Result<ResolvedSource, SourceError> {
    let source = &restore.spec.source;
    let point = match (&source.backup_name, &source.store, &source.url) {
        (Some(name), None, None) => resolve_backup_object(context, restore, name).await?,
        (None, Some(point), None) => point.clone(),
        (None, None, Some(url)) => return resolve_url(context, restore, url).await,
        _ => {
            return Err(SourceError::Permanent(Failure::settings(
                "spec.source must have exactly one of backupName, store and url",
                "create an EtcdRestore that sets one of them",
            )));
        }
    };
    let namespace = restore.namespace().unwrap_or_default();
    let store = secrets::get_store(context, &namespace, &point.name).await?;
    if store.spec.url.starts_with("file:") {
        return Err(SourceError::Permanent(Failure::settings(
            format!(
                "BackupStore {:?} is a directory in the operator's pod ({}), which restore pods cannot access",
                point.name, store.spec.url
            ),
            "copy the backup to object storage, or restore manually with `lifeboat restore`",
        )));
    }
    resolve_point(context, restore, point).await
}

/// Resolves a plain snapshot. The probe finds out whether it can be read, as its pod may have another cloud identity.
async fn resolve_url(
    context: &OperatorContext,
    restore: &EtcdRestore,
    url: &str,
) -> Result<ResolvedSource, SourceError> {
    if split_object_url(url).is_none() {
        return Err(SourceError::Permanent(Failure::settings(
            format!("spec.source.url {url:?} is not an object URL"),
            "use the form s3://BUCKET/PATH",
        )));
    }
    if let Some(from) = &restore.spec.source.url_credentials {
        let namespace = restore.namespace().unwrap_or_default();
        SecretContent::read(context, &namespace, &from.secret_name).await?;
    }
    let object = url.split_once('?').map_or(url, |(object, _)| object);
    Ok(ResolvedSource {
        source: restore.spec.source.clone(),
        backup: Some(object.to_owned()),
        ..ResolvedSource::default()
    })
}

async fn resolve_backup_object(
    context: &OperatorContext,
    restore: &EtcdRestore,
    name: &str,
) -> Result<StorePoint, SourceError> {
    let backups: Api<EtcdBackup> = context.api_beside(restore);
    let found = backups.get_opt(name).await?.ok_or_else(|| {
        Failure::settings(
            format!("EtcdBackup {name:?} not found"),
            "correct spec.source.backupName, or use `spec.source.store` for a backup that has no EtcdBackup",
        )
    })?;
    // The backup is where it was stored, whatever the spec says now.
    let made = found.spec_in_force().clone();
    let status = found.status.unwrap_or_default();
    match (status.phase, status.backup) {
        (Some(BackupPhase::Succeeded), Some(at)) => {
            Ok(StorePoint { name: made.store_name, cluster: made.cluster.name, at })
        }
        (Some(BackupPhase::Failed), _) => Err(SourceError::Permanent(Failure {
            reason: ConditionReason::BackupFailed,
            ..Failure::settings(
                format!("EtcdBackup {name:?} failed, so it has no backup to restore"),
                "create an EtcdRestore for a different backup; `kubectl get etcdbackups.lifeboat.dev` lists them",
            )
        })),
        (phase, _) => Err(SourceError::Temporary(Failure {
            reason: ConditionReason::BackupNotReady,
            ..Failure::settings(
                format!("EtcdBackup {name:?} is {:?}", phase.unwrap_or_default()),
                "wait until it has succeeded, or set spec.source.backupName to a different backup",
            )
        })),
    }
}

/// Reads the Jobs of this restore with the termination messages of their pods.
async fn observe_jobs(
    context: &OperatorContext,
    restore: &EtcdRestore,
    status: &EtcdRestoreStatus,
    found: &mut ObservedState,
) -> Result<(), Failure> {
    let ours = format!("{}={}", job::RUN_LABEL, status.run.as_deref().unwrap_or_default());
    let ours = ListParams::default().labels(&ours);
    let jobs: Api<Job> = context.api_beside(restore);
    let pods: Api<Pod> = context.api_beside(restore);
    let jobs = decode::list_partial(&jobs, &ours).await?;
    let pods = decode::list_partial(&pods, &ours).await?;
    let place = |labels: &BTreeMap<String, String>| {
        let steps = [
            VolumeStep::Probe,
            VolumeStep::Hold,
            VolumeStep::Build,
            VolumeStep::Swap,
            VolumeStep::Undo,
        ];
        let step = steps
            .into_iter()
            .find(|step| labels.get(job::STEP_LABEL).is_some_and(|name| name == step.as_str()))?;
        Some((step, labels.get(job::VOLUME_LABEL)?.parse().ok()?))
    };
    let image = super::pod_image(context, restore).unwrap_or_default();
    for job in &jobs {
        let Some(place) = place(job.labels()) else { continue };
        let (mut seen, lingers) = read_job_progress(job, &pods);
        if let JobProgress::Running { waits_for: Some(why), .. } = &mut seen
            && job.status.as_ref().and_then(|status| status.active).unwrap_or(0) == 0
            && let Some(rejection) = find_warning(context, job).await
        {
            context.publish_warning(restore, "PodWaits", &rejection).await;
            *why = rejection;
        }
        found.jobs.insert(place, seen);
        if lingers {
            found.lingering.insert(place);
        }
        let made_from = job::job_fingerprint(restore, place.0, image, &found.logins);
        if job.annotations().get(job::FINGERPRINT_ANNOTATION) != Some(&made_from) {
            found.outdated.insert(place);
        }
    }
    Ok(())
}

/// Reads the progress of a Job. Also returns whether it must be deleted because it has nothing more to do but will not
/// end by itself.
fn read_job_progress(job: &Job, pods: &[Pod]) -> (JobProgress, bool) {
    let status = job.status.clone().unwrap_or_default();
    let mut own: Vec<&Pod> = pods.iter().filter(|pod| is_owned_by(*pod, job)).collect();
    own.sort_by_key(|pod| pod.creation_timestamp());
    let words = own.iter().rev().find_map(|pod| termination_message(pod));
    let failed = |condition: Option<String>| {
        let why = words.as_deref().map(read_error).or(condition);
        JobProgress::Failed(why.unwrap_or_else(|| "its pod failed".to_owned()))
    };
    let succeeded = || {
        let answer = words.as_deref().and_then(|words| serde_json::from_str(words).ok());
        JobProgress::Succeeded(answer.unwrap_or_default())
    };
    if job.metadata.deletion_timestamp.is_some() {
        return (JobProgress::Terminating, false);
    }
    let newest = own.last().copied();
    let waits_for = match JobState::read(job, newest) {
        _ if status.succeeded.unwrap_or(0) > 0 => return (succeeded(), false),
        JobState::Complete => return (succeeded(), false),
        JobState::Failed(message) => return (failed(message), false),
        JobState::HeldBySidecar(0) => return (succeeded(), true),
        JobState::HeldBySidecar(_) => return (failed(None), true),
        JobState::Running => None,
        JobState::Pending(why) => Some(why),
        JobState::NoPod => Some(format!(
            "no pod has been created yet; if this persists, see `kubectl describe job {}`",
            job.name_any()
        )),
    };
    let is_lasting = |words: &str| {
        serde_json::from_str::<VolumeReport>(words).is_ok_and(|answer| answer.is_lasting)
    };
    let end = newest.and_then(pods::own_termination);
    let is_misunderstood = end.is_some_and(|end| end.exit_code == EXIT_USAGE);
    if is_misunderstood || words.as_deref().is_some_and(is_lasting) {
        return (failed(None), true);
    }
    let since = newest.map_or_else(|| job.creation_timestamp(), |pod| pod.creation_timestamp());
    let begun = own.iter().any(|pod| pods::has_begun(pod));
    (JobProgress::Running { waits_for, since: since.map(|Time(since)| since), begun }, false)
}

/// The failure in a termination message.
fn read_error(words: &str) -> String {
    let answer: VolumeReport = serde_json::from_str(words).unwrap_or_default();
    match (answer.error, answer.help) {
        (Some(error), Some(help)) => format!("{error}; {help}"),
        (Some(error), None) => error,
        (None, _) => words.lines().last().unwrap_or_default().to_owned(),
    }
}

#[cfg(test)]
mod tests;
