//! The operator's side of a capture in a pod: keeps its Deployment current and polls its state.

use super::{
    deployment::{CAPTURE_LABEL, CaptureWorkloads, STATUS_PORT, build_deployment, deployment_name},
    in_operator::ScheduleCapture,
    in_pod::{PodReport, WARNINGS_MAX},
};
use crate::{
    captures::Verdict,
    conditions::ConditionStatus,
    failure::{ConditionReason, Failure},
    names::hash,
    pods::{CONTAINER, crash_reason, pending_reason},
    schedule::recording::{
        CANNOT_BEGIN, POD_NOT_RUNNING, STARTING, judge_capture, pod_missing_since,
    },
    secrets,
    store::KnownRepository,
};
use etcd_live::http_get;
use jiff::Timestamp;
use jobs::capture::CaptureSummary;
use k8s_openapi::api::{apps::v1::Deployment, core::v1::Pod};
use kube::{Resource, ResourceExt};
use std::{io, net::SocketAddr, sync::Arc, time::Duration};
use tokio::{
    net::TcpStream,
    time::{Instant, timeout},
};

/// How long a pod may take to start or respond before that is reported as a problem.
const START_GRACE: Duration = Duration::from_mins(1);

/// How often members and Secrets are read again while something fails.
const RETRY_INTERVAL: Duration = Duration::from_mins(1);

/// How long history may go without a working pod before the operator captures it.
const FALLBACK_AFTER: Duration = Duration::from_mins(2);

/// How long to wait for the first list of Deployments and pods before the state is unknown.
const LIST_TIMEOUT: Duration = Duration::from_secs(20);

const POLL_TIMEOUT: Duration = Duration::from_secs(5);

/// The schedule's author chooses the image, so the response is not trusted.
const RESPONSE_BYTES_MAX: usize = 64 << 10;

const POD_UNREACHABLE: &str = "PodUnreachable";

/// A pod's current state, if it has reported one, and what follows for the condition `Recording`.
pub(super) type PodState = (Option<CaptureSummary>, Verdict);

/// The last comparison of the Deployment with the schedule.
struct LastSync {
    at: Instant,
    wait: Duration,
    /// The cached BackupStore and Deployment. A change of either makes the next one due at once.
    versions: String,
}

pub(super) struct DeployedCapture<'a> {
    capture: &'a ScheduleCapture,
    workloads: &'a CaptureWorkloads,
    synced: Option<LastSync>,
    sync_failure: Option<Failure>,
    /// Whether the pod reports an error, which new members may resolve.
    is_failing: bool,
    has_started: bool,
    /// When the pod last responded, or its Deployment changed.
    waiting_since: Instant,
    /// Since when no pod has worked, for a reason that may not affect the operator.
    unrecorded_since: Option<Timestamp>,
    /// The time of the latest warning that was published as an event.
    warned_until: Option<Timestamp>,
}

impl<'a> DeployedCapture<'a> {
    pub(super) fn new(capture: &'a ScheduleCapture, workloads: &'a CaptureWorkloads) -> Self {
        // The previous operator has published warnings until about its last status.
        let history = capture.schedule.status.as_ref().and_then(|status| status.history.as_ref());
        Self {
            capture,
            workloads,
            synced: None,
            sync_failure: None,
            is_failing: false,
            has_started: false,
            waiting_since: Instant::now(),
            unrecorded_since: pod_missing_since(&capture.schedule),
            warned_until: history.and_then(|history| Some(history.recoverable_until.as_ref()?.0)),
        }
    }

    /// Updates the Deployment if necessary, and polls its pod. Fails if no pod can capture, so
    /// that the operator has to.
    pub(super) async fn observe(&mut self) -> Result<PodState, Failure> {
        let mut access = self.workloads.access.subscribe();
        let unrecorded_since = self.unrecorded_since.take().or_else(|| Some(Timestamp::now()));
        let known = async { access.wait_for(Option::is_some).await.ok()?.clone() };
        let Ok(access) = timeout(LIST_TIMEOUT, known).await else {
            let text = "cannot list the capture Deployments and pods; see the operator's log";
            return Ok((None, (ConditionStatus::Unknown, POD_UNREACHABLE, text.to_owned())));
        };
        access.transpose()?;
        self.sync_if_due().await;
        let deployment = self.workloads.find_deployment(&self.capture.schedule);
        if let Some(failure) = &self.sync_failure {
            match failure.reason {
                ConditionReason::Forbidden
                | ConditionReason::NoImage
                | ConditionReason::NotAllowed
                | ConditionReason::FileStore => return Err(failure.clone()),
                // A pod outlasts an API server that is down, and an etcd without members.
                ConditionReason::Kubernetes | ConditionReason::Cluster if deployment.is_some() => {}
                reason => {
                    // A missing store, Secret or etcd would stop the operator's capture too.
                    self.unrecorded_since =
                        unrecorded_since.filter(|_| reason == ConditionReason::Kubernetes);
                    return Ok((None, (ConditionStatus::False, CANNOT_BEGIN, failure.text())));
                }
            }
        }
        let pod = deployment.as_ref().and_then(|found| self.workloads.find_pod(found));
        let (summary, mut verdict) = match pod {
            Some(pod) => self.poll_pod(&pod).await,
            None => (None, self.explain_missing_pod(deployment.as_deref())),
        };
        if let Some(failure) = &self.sync_failure {
            verdict.2 += &format!("; cannot update the Deployment: {}", failure.text());
        }
        self.is_failing = summary.as_ref().is_some_and(|summary| summary.error.is_some());
        // A pod that has worked outlasts an outage of etcd or the store. Such an outage must not
        // move a whole fleet into the operator.
        let works = |it: &CaptureSummary| it.has_stored || (it.has_started && it.error.is_none());
        if !summary.as_ref().is_some_and(works) && self.find_ready_pod().is_none() {
            self.unrecorded_since = unrecorded_since;
        }
        Ok((summary, verdict))
    }

    /// Whether the operator has to capture until a pod does. Each schedule has its own delay.
    pub(super) fn is_overdue(&self) -> bool {
        let ScheduleCapture { context, schedule, .. } = self.capture;
        let spread = context.captures.refresh_interval().as_secs();
        let delay = Duration::from_secs(hash(&schedule.uid().unwrap_or_default()) % spread);
        self.unrecorded_since.is_some_and(|since| since < Timestamp::now() - FALLBACK_AFTER - delay)
    }

    fn find_ready_pod(&self) -> Option<Arc<Pod>> {
        self.workloads.find_ready_pod(&self.capture.schedule)
    }

    async fn sync_if_due(&mut self) {
        let ScheduleCapture { context, schedule, .. } = self.capture;
        let (namespace, name) = (self.capture.namespace(), &schedule.spec.template.spec.store_name);
        let store = context.cache(&namespace).find_store(&namespace, name);
        let store =
            store.map(|it| (it.uid(), it.meta().generation, KnownRepository::recorded_in(&it)));
        let deployment = self.workloads.find_deployment(schedule);
        let versions = format!("{store:?} {:?}", deployment.map(|it| it.meta().generation));
        let is_retried = self.is_failing || self.sync_failure.is_some();
        let is_due = self.synced.as_ref().is_none_or(|last| {
            let wait = if is_retried { last.wait.min(RETRY_INTERVAL) } else { last.wait };
            last.at.elapsed() >= wait || last.versions != versions
        });
        if is_due {
            self.sync_failure = self.sync_deployment().await.err();
            let uid = schedule.uid().unwrap_or_default();
            let wait = context.captures.until_refresh(&uid, Timestamp::now());
            self.synced = Some(LastSync { at: Instant::now(), wait, versions });
        }
    }

    async fn sync_deployment(&mut self) -> Result<(), Failure> {
        let ScheduleCapture { context, schedule, .. } = self.capture;
        let (namespace, name) = (self.capture.namespace(), &schedule.spec.template.spec.store_name);
        let Some(history) = &schedule.spec.history else { return Ok(()) };
        let store = secrets::get_cached_store(context, &namespace, name).await;
        if store.as_ref().is_err_and(|failure| failure.reason != ConditionReason::Kubernetes) {
            self.workloads.delete_deployment(context, schedule).await;
        }
        let store = store?;
        if store.spec.url.starts_with("file:") {
            let message = format!("BackupStore {name:?} is a directory in the operator's pod");
            return Err(Failure::new(ConditionReason::FileStore, message, "use a bucket"));
        }
        let wanted = build_deployment(context, schedule, history, &store).await?;
        if self.workloads.apply_deployment(context, schedule, wanted).await? {
            self.waiting_since = Instant::now();
        }
        Ok(())
    }

    fn explain_missing_pod(&self, deployment: Option<&Deployment>) -> Verdict {
        let conditions = deployment.and_then(|found| found.status.as_ref()?.conditions.as_ref());
        let rejected = conditions.into_iter().flatten().find(|it| it.type_ == "ReplicaFailure");
        match rejected.and_then(|condition| condition.message.as_deref()) {
            Some(why) => self.not_running(why),
            None => self.unless_starting(self.not_running("no pod was created")),
        }
    }

    fn not_running(&self, why: &str) -> Verdict {
        let name = deployment_name(&self.capture.schedule);
        let (namespace, pods) = (self.capture.namespace(), format!("{CAPTURE_LABEL}={name}"));
        let why = format!("{why}; see `kubectl -n {namespace} describe pods -l {pods}`");
        let Some(previous) = self.find_ready_pod() else {
            let text = format!("Deployment {name} has no running pod: {why}");
            return (ConditionStatus::False, POD_NOT_RUNNING, text);
        };
        let text = format!(
            "pod {} still records with the previous settings, because the new pod of Deployment {name} is not running: {why}",
            previous.name_any()
        );
        (ConditionStatus::Unknown, "RolloutStuck", text)
    }

    /// Reports a problem that every new pod has at first only once it persists.
    fn unless_starting(&self, problem: Verdict) -> Verdict {
        match self.waiting_since.elapsed() < START_GRACE {
            true => (ConditionStatus::Unknown, STARTING, "waiting for the capture pod".to_owned()),
            false => problem,
        }
    }

    async fn poll_pod(&mut self, pod: &Pod) -> PodState {
        if let Some(why) = crash_reason(pod).or_else(|| pending_reason(pod)) {
            let is_routine = ["ContainerCreating", "PodInitializing", "the pod has not started"];
            return match is_routine.contains(&why.as_str()) {
                true => (None, self.unless_starting(self.not_running(&why))),
                false => (None, self.not_running(&why)),
            };
        }
        let uid = self.capture.schedule.uid().unwrap_or_default();
        let report = timeout(POLL_TIMEOUT, fetch_report(pod, &uid)).await;
        match report.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
            Ok(report) => {
                self.waiting_since = Instant::now();
                self.publish_warnings(&report.warnings).await;
                let segment_age = self.capture.options.segment_age;
                let summary = CaptureSummary { segment_age, ..report.summary };
                self.record_new_repository(&summary);
                let verdict = judge_capture(Some(&summary), Timestamp::now());
                (Some(summary), verdict)
            }
            Err(error) => {
                let text = format!(
                    "cannot read the status of pod {}: {error}; check its node, and that NetworkPolicies allow the operator to reach its port {STATUS_PORT}",
                    pod.name_any()
                );
                (None, self.unless_starting((ConditionStatus::Unknown, POD_UNREACHABLE, text)))
            }
        }
    }

    async fn publish_warnings(&mut self, warnings: &[(Timestamp, String)]) {
        let ScheduleCapture { context, schedule, .. } = self.capture;
        for (time, text) in warnings.iter().take(WARNINGS_MAX) {
            if self.warned_until < Some(*time) {
                self.warned_until = Some(*time);
                context.publish_warning(&**schedule, "History", text).await;
            }
        }
    }

    /// Has the BackupStore record the repository that the pod has created.
    fn record_new_repository(&mut self, summary: &CaptureSummary) {
        let ScheduleCapture { context, schedule, .. } = self.capture;
        let (namespace, name) = (self.capture.namespace(), &schedule.spec.template.spec.store_name);
        if summary.has_started
            && !std::mem::replace(&mut self.has_started, true)
            && let Some(store) = context.cache(&namespace).find_store(&namespace, name)
            && KnownRepository::recorded_in(&store).is_none()
        {
            context.store_rechecks.request_check(&namespace, name);
        }
    }
}

fn status_address(pod: &Pod) -> Option<SocketAddr> {
    let own = pod.spec.as_ref()?.containers.iter().find(|found| found.name == CONTAINER)?;
    let port = own.ports.as_ref()?.first()?.container_port.try_into().ok()?;
    Some(SocketAddr::new(pod.status.as_ref()?.pod_ip.as_ref()?.parse().ok()?, port))
}

async fn fetch_report(pod: &Pod, schedule_uid: &str) -> io::Result<PodReport> {
    let address = status_address(pod).ok_or_else(|| io::Error::other("it has no address"))?;
    let (stream, host) = (TcpStream::connect(address).await?, address.to_string());
    let (_, body) = http_get(stream, "/status", &[("host", &host)], RESPONSE_BYTES_MAX).await?;
    let report = serde_json::from_str::<PodReport>(&body).ok();
    let report = report.filter(|report| report.schedule_uid == schedule_uid);
    report.ok_or_else(|| io::Error::other("the response is not that of this capture"))
}
