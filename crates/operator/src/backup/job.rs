//! A backup made in the pod of a Job, near the cluster.
//!
//! ```text
//!   operator ── Job with a BackupRequest ──▶ pod: lifeboat backup-job REQUEST ──▶ store
//!      ▲                                       │ a failure, in its termination message
//!      └── the Job's end ◀─────────────────────┘ the new backup is found in the store, by the object's uid
//! ```
//!
//! * The pod has no rights in Kubernetes. Secrets are mounted, and no part of them is in the request.
//! * A Job is named by its attempt, so an attempt has one Job however often an operator is killed.
//! * An attempt ends when our own container does. Sidecars may go on running; the Job is then deleted.
//! * Kubernetes sends no event for a pod that cannot start. Pods are therefore polled, and given up after a while.

mod in_pod;
mod request;
mod termination;

use super::{
    RepositoryAttempt,
    live::FinishedBackup,
    requeue_at,
    volume_snapshot::{self, SnapshotMounts},
};
use crate::{
    api::{EtcdBackup, EtcdBackupStatus},
    attempt::{end_with_failure, end_with_success},
    context::OperatorContext,
    decode,
    failure::{ConditionReason, Failure},
    pod_options,
    pods::{has_sidecars, is_held_by_sidecar, own_termination, pending_reason},
};
pub use in_pod::{TERMINATION_LOG, run_in_pod};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::{batch::v1::Job, core::v1::Pod};
use kube::{
    Api, Resource, ResourceExt,
    api::{DeleteParams, ListParams, PostParams},
    runtime::controller::Action,
};
pub use request::BackupRequest;
pub(crate) use request::RequestWithSecrets;
pub(super) use request::job_name;
use request::{build_job, build_request};
use std::{collections::BTreeMap, ops::ControlFlow};
pub(crate) use termination::read_failure;
use termination::termination_message;

/// The label that says what one of our Jobs is for.
pub const JOB_LABEL: &str = "lifeboat.dev/job";

/// The message of the condition `Succeeded` while the Job runs.
pub(super) const RUNNING: &str = "backup running in a Job";

/// How long a pod may take to start. A node or an image may have to come first.
pub(crate) const START_TIMEOUT: SignedDuration = SignedDuration::from_mins(10);

/// How long a pod may be pending before the condition reports it, and before an event does.
const REPORT_DELAYS: [SignedDuration; 2] =
    [SignedDuration::from_secs(10), SignedDuration::from_mins(1)];

/// How often a pending pod is checked.
pub(crate) const POLL_INTERVAL: SignedDuration = SignedDuration::from_secs(15);

/// How often a pod with sidecars is checked.
const SIDECAR_POLL_INTERVAL: SignedDuration = SignedDuration::from_secs(5);

/// The labels of everything that is created for a backup.
pub(super) fn labels() -> BTreeMap<String, String> {
    let labels = [("app.kubernetes.io/name", "lifeboat"), (JOB_LABEL, "backup")];
    labels.map(|(name, value)| (name.to_owned(), value.to_owned())).into()
}

/// Whether an object has an owner reference to `owner`. Its name is not sufficient.
pub(crate) fn is_owned_by(object: &impl ResourceExt, owner: &impl ResourceExt) -> bool {
    object.owner_references().iter().any(|found| Some(&found.uid) == owner.meta().uid.as_ref())
}

/// The failure of an attempt whose name another object has. The next attempt has a new name.
pub(super) fn name_taken(kind: &str, name: &str) -> Failure {
    let message = format!("{kind} {name:?} already exists and does not belong to this EtcdBackup");
    Failure::new(ConditionReason::NameTaken, message, "")
}

/// Starts an attempt: writes its status, then creates its Job.
pub(super) async fn start_attempt(
    context: &OperatorContext,
    backup: &EtcdBackup,
    mut status: EtcdBackupStatus,
    number: u32,
) -> Result<Action, Failure> {
    let attempt = RepositoryAttempt { context, backup };
    if let Err(failure) = prepare_job(context, backup, &job_name(backup, number), None).await {
        return attempt.wait_for_missing(status, failure).await;
    }
    if backup.spec_in_force().volume_snapshot.is_some() {
        return volume_snapshot::start_attempt(&attempt, status, number).await;
    }
    attempt.record_running(&mut status, number, RUNNING).await?;
    check_attempt(context, backup, status, number).await
}

/// Builds the Job once everything that it needs exists.
async fn prepare_job(
    context: &OperatorContext,
    backup: &EtcdBackup,
    name: &str,
    snapshots: Option<SnapshotMounts>,
) -> Result<Job, Failure> {
    let request = build_request(context, backup, snapshots).await?;
    request.check_secrets(context, &backup.namespace().unwrap_or_default()).await?;
    let mut job = build_job(context, backup, &request, name)?;
    let template = &mut job.spec.get_or_insert_default().template;
    pod_options::apply(context, backup, backup.spec_in_force().job.as_ref(), template).await?;
    Ok(job)
}

/// Checks the Job of an attempt, and creates it if an earlier operator ended before it could.
pub(super) async fn check_attempt(
    context: &OperatorContext,
    backup: &EtcdBackup,
    status: EtcdBackupStatus,
    number: u32,
) -> Result<Action, Failure> {
    let jobs: Api<Job> = context.api_beside(backup);
    let attempt = RepositoryAttempt { context, backup };
    let name = job_name(backup, number);
    let Some(job) = jobs.get_opt(&name).await? else {
        return create_job(&attempt, status, &name).await;
    };
    if !is_owned_by(&job, backup) {
        return end_with_failure(&attempt, status, name_taken("Job", &name)).await;
    }
    let pods = list_pods(context, backup, &name).await?;
    let is_good = match job_result(&job).or_else(|| result_despite_sidecars(&pods)) {
        None => return check_pod_start(&attempt, status, &job, &pods).await,
        Some(is_good) => is_good,
    };
    // If this operator is killed after this, the next one finds the backup in the store, or creates the Job again.
    if job_result(&job).is_none() {
        delete_job(&jobs, &name).await?;
    }
    if !is_good {
        let failure = pod_failure(&pods, &name);
        return end_with_failure(&attempt, status, failure).await;
    }
    match attempt.find_stored_backup().await? {
        Some(manifest) => {
            let message = pods.iter().find_map(termination_message);
            let notes =
                message.and_then(|message| serde_json::from_str(&message).ok()).unwrap_or_default();
            end_with_success(&attempt, status, FinishedBackup { manifest, notes }).await
        }
        None => {
            let failure = Failure {
                reason: ConditionReason::Store,
                message: format!("Job {name} succeeded, but its backup is not in the store"),
                remedy: "check whether the BackupStore changed while the Job was running"
                    .to_owned(),
                retryable: true,
            };
            end_with_failure(&attempt, status, failure).await
        }
    }
}

/// Creates the Job of an attempt once its volume snapshots, if any, are ready.
async fn create_job(
    attempt: &RepositoryAttempt<'_>,
    mut status: EtcdBackupStatus,
    name: &str,
) -> Result<Action, Failure> {
    let RepositoryAttempt { context, backup } = *attempt;
    let snapshots = match volume_snapshot::await_snapshots(attempt, &mut status).await? {
        ControlFlow::Continue(snapshots) => snapshots,
        ControlFlow::Break(action) => return Ok(action),
    };
    // Kubernetes deletes Jobs some time after their end.
    if let Ok(Some(manifest)) = attempt.find_stored_backup().await {
        return end_with_success(attempt, status, manifest.into()).await;
    }
    let has_snapshots = snapshots.is_some();
    let failure = match prepare_job(context, backup, name, snapshots).await {
        Ok(job) => match context.api_beside(backup).create(&PostParams::default(), &job).await {
            Err(kube::Error::Api(status)) if status.reason == "AlreadyExists" => {
                return Ok(Action::await_change());
            }
            Err(error) if has_snapshots => error.into(),
            Err(error) => return Err(error.into()),
            Ok(_) => return Ok(Action::await_change()),
        },
        Err(failure) => failure,
    };
    match has_snapshots {
        // The attempt ends, so that its snapshots are not kept while it waits.
        true => end_with_failure(attempt, status, failure).await,
        false => attempt.wait_for_missing(status, failure).await,
    }
}

/// How our container has ended if only sidecars keep its pod running: whether it succeeded.
fn result_despite_sidecars(pods: &[Pod]) -> Option<bool> {
    pods.iter()
        .find(|pod| is_held_by_sidecar(pod))
        .and_then(own_termination)
        .map(|end| end.exit_code == 0)
}

/// Deletes a Job that does not end by itself, with its pod.
pub(crate) async fn delete_job(jobs: &Api<Job>, name: &str) -> Result<(), Failure> {
    match jobs.delete(name, &DeleteParams::background()).await {
        Err(error) if !crate::context::is_gone(&error) => Err(error.into()),
        _ => Ok(()),
    }
}

/// Checks whether the pod of a running Job has started, and reports it if not.
async fn check_pod_start(
    attempt: &RepositoryAttempt<'_>,
    mut status: EtcdBackupStatus,
    job: &Job,
    pods: &[Pod],
) -> Result<Action, Failure> {
    let RepositoryAttempt { context, backup } = *attempt;
    let (name, now) = (job.name_any(), Timestamp::now());
    if job.meta().deletion_timestamp.is_some() {
        return Ok(Action::await_change());
    }
    let newest = pods.iter().max_by_key(|pod| pod.creation_timestamp());
    let waits = match newest {
        None => Some(format!("no pod was created; see `kubectl describe job {name}`")),
        Some(pod) => pending_reason(pod),
    };
    let Some(why) = waits else {
        attempt.report_progress(&mut status, "Running", RUNNING).await?;
        // No event comes when our container ends beside a running sidecar.
        return Ok(match newest.is_some_and(has_sidecars) {
            true => requeue_at(now, now.saturating_add(SIDECAR_POLL_INTERVAL).unwrap_or(now)),
            false => Action::await_change(),
        });
    };
    let waited =
        job.creation_timestamp().map_or(SignedDuration::ZERO, |since| now.duration_since(since.0));
    let snapshot_timeout = volume_snapshot::timeout(backup);
    let unbound = match newest.filter(|_| snapshot_timeout.is_some()) {
        Some(pod) => volume_snapshot::explain_unbound_claim(context, pod).await?,
        None => None,
    };
    let cause = match unbound {
        Some(claim) => Failure { message: format!("{}: {why}", claim.message), ..claim },
        None => Failure::new(ConditionReason::JobNotStarted, why, START_REMEDY),
    };
    let (why, limit) = (&cause.message, snapshot_timeout.unwrap_or(START_TIMEOUT));
    if waited >= limit {
        delete_job(&context.api_beside(backup), &name).await?;
        let message = format!("Job {name} did not start within {limit:#}: {why}");
        return end_with_failure(attempt, status, Failure { message, ..cause }).await;
    }
    let [soon, late] = REPORT_DELAYS;
    if waited < soon {
        return Ok(requeue_at(now, now.saturating_add(soon - waited).unwrap_or(now)));
    }
    let text = format!("Job {name} has not started: {why}; it times out after {limit:#}");
    attempt.report_progress(&mut status, POD_WAITS, &text).await?;
    if waited >= late && waited < late + POLL_INTERVAL {
        context.publish_warning(backup, POD_WAITS, &text).await;
    }
    Ok(requeue_at(now, now.saturating_add(POLL_INTERVAL).unwrap_or(now)))
}

/// The reason of the condition while a pod is pending.
const POD_WAITS: &str = "PodWaits";

/// What to do about a pod that does not start.
const START_REMEDY: &str = "check that the image can be pulled (spec.job.image, or the operator's --image) and that the pod can be scheduled";

/// Stops the Job of an attempt, whose pod then discards what it has begun. Returns whether both have ended.
pub(super) async fn stop_attempt(
    context: &OperatorContext,
    backup: &EtcdBackup,
    number: u32,
) -> Result<bool, Failure> {
    let jobs: Api<Job> = context.api_beside(backup);
    let name = job_name(backup, number);
    let is_running = |job: &Job| is_owned_by(job, backup) && job_result(job).is_none();
    let Some(job) = jobs.get_opt(&name).await?.filter(is_running) else {
        return Ok(true);
    };
    if job.meta().deletion_timestamp.is_none() {
        // With foreground deletion the Job exists until its pod is gone.
        match jobs.delete(&name, &DeleteParams::foreground()).await {
            Ok(_) => {}
            Err(error) if crate::context::is_gone(&error) => return Ok(true),
            Err(error) => return Err(error.into()),
        }
    }
    Ok(false)
}

/// Whether a Job that has ended was successful.
pub(crate) fn job_result(job: &Job) -> Option<bool> {
    let conditions = job.status.as_ref()?.conditions.as_ref()?;
    let holds = |type_: &str| conditions.iter().any(|c| c.type_ == type_ && c.status == "True");
    match (holds("Complete"), holds("Failed")) {
        (true, _) => Some(true),
        (_, true) => Some(false),
        _ => None,
    }
}

/// Lists the pods of a Job.
pub(crate) async fn list_pods(
    context: &OperatorContext,
    owner: &impl ResourceExt,
    job: &str,
) -> Result<Vec<Pod>, Failure> {
    let pods: Api<Pod> = context.api_beside(owner);
    let ours = ListParams::default().labels(&format!("job-name={job}"));
    Ok(decode::list_partial(&pods, &ours).await?)
}

/// Why the pod of a failed Job has failed.
fn pod_failure(pods: &[Pod], job: &str) -> Failure {
    pods.iter().find_map(read_failure).unwrap_or_else(|| Failure {
        reason: ConditionReason::Job,
        message: format!("Job {job} failed, and its pod reported no reason"),
        remedy: format!("see `kubectl get events | grep {job}`"),
        retryable: true,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pods::tests::pod;
    use serde_json::{Value, json};

    #[test]
    fn a_container_beside_ours_holds_up_no_backup() {
        let ended = |code: i32| json!({ "terminated": { "exitCode": code } });
        let runs = json!({ "running": {} });
        let held = |ours: Value, other: Value| {
            result_despite_sidecars(&[pod("Running", &[("proxy", other), ("lifeboat", ours)])])
        };
        assert_eq!(held(ended(0), runs.clone()), Some(true));
        assert_eq!(held(ended(3), runs.clone()), Some(false));
        assert_eq!(held(runs.clone(), runs.clone()), None);
        assert_eq!(held(ended(0), ended(0)), None, "Kubernetes says so itself");
    }

    #[test]
    fn a_job_has_ended_when_kubernetes_says_so() {
        let job = |condition: Value| -> Job {
            serde_json::from_value(json!({ "status": { "conditions": [condition] } })).unwrap()
        };
        assert_eq!(job_result(&Job::default()), None);
        assert_eq!(job_result(&job(json!({ "type": "Complete", "status": "True" }))), Some(true));
        assert_eq!(job_result(&job(json!({ "type": "Failed", "status": "True" }))), Some(false));
        assert_eq!(job_result(&job(json!({ "type": "Failed", "status": "False" }))), None);
    }
}
