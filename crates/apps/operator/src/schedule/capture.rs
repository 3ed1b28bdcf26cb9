//! Runs a capture of history for each schedule that asks for one: in a Deployment, or in the
//! operator.
//!
//! * Two captures at once are safe, so a capture that moves stops only when its successor records.
//! * Unless the spec says where, a capture starts in the operator, and moves if a pod can use the store.
//! * The operator also captures where no pod can, and the condition `CaptureDeployed` reports why.
//! * That condition tells the next operator whether a handover to a pod is still in progress.

mod deployed;
mod deployment;
mod in_operator;
mod in_pod;

use super::{
    parse_times,
    recording::{DEPLOYED, HANDING_OVER, judge_capture, was_captured_by_operator},
};
use crate::{
    api::{EtcdBackupSchedule, HistorySpec, RunAs},
    captures::{CaptureStatus, Verdict},
    conditions::{self, ConditionStatus},
    context::OperatorContext,
    controller::WatchScope,
    failure::{ConditionReason, Failure},
    metrics::{BackupLabels, ObjectLabels},
    secrets,
};
use deployed::DeployedCapture;
use deployment::{CaptureWorkloads, deployment_name};
use futures::future::join_all;
use history::capture::CaptureOptions;
use in_operator::{RunningCapture, ScheduleCapture};
pub use in_pod::run_in_pod;
use jiff::Timestamp;
use jobs::{capture::CaptureSummary, starts::wait_for_turn};
use kube::{
    Resource, ResourceExt,
    runtime::reflector::{ObjectRef, Store},
};
use repository::retention::Size;
use settings::Span;
use std::{collections::HashMap, convert::Infallible, sync::Arc, time::Duration};
use tokio::{
    sync::{oneshot, watch},
    task::JoinHandle,
    time::{sleep, timeout},
};

/// How often the controller's cache is looked at, which costs no request. A controller is not told of a deletion.
const CACHE_POLL: Duration = Duration::from_secs(1);

/// The longest interval between two looks at the state of a capture.
const STATE_POLL_MAX: Duration = Duration::from_secs(30);

/// The task for one generation of a schedule.
struct CaptureTask {
    schedule: Arc<EtcdBackupSchedule>,
    /// Dropped to stop the task.
    wanted: Option<oneshot::Sender<()>>,
    handle: JoinHandle<()>,
}

/// Keeps the captures as the schedules want them until `stop`, and returns when those in this
/// process have stored what they had. Deployments keep running.
pub(super) async fn run_captures(
    context: Arc<OperatorContext>,
    scope: WatchScope,
    schedules: Store<EtcdBackupSchedule>,
    stop: impl Future<Output = ()> + Clone + Send + 'static,
) {
    let workloads = Arc::new(CaptureWorkloads::new());
    let mut tasks: HashMap<ObjectRef<EtcdBackupSchedule>, CaptureTask> = HashMap::new();
    let follow_schedules = async {
        while timeout(CACHE_POLL, stop.clone()).await.is_err() {
            tasks.retain(|key, task| {
                if !schedules.get(key).is_some_and(|now| is_same_spec(&now, &task.schedule)) {
                    task.wanted = None;
                }
                !task.handle.is_finished()
            });
            let idle = schedules.state().into_iter();
            let idle =
                idle.filter(|schedule| !tasks.contains_key(&ObjectRef::from_obj(&**schedule)));
            let started = idle.filter_map(|schedule| start_task(&context, &workloads, schedule));
            for task in started.collect::<Vec<_>>() {
                tasks.insert(ObjectRef::from_obj(&*task.schedule), task);
            }
        }
    };
    tokio::select! {
        () = follow_schedules => {}
        never = workloads.watch(&context, &scope) => match never {},
    }
    join_all(tasks.into_values().map(|task| task.handle)).await;
}

fn is_same_spec(a: &EtcdBackupSchedule, b: &EtcdBackupSchedule) -> bool {
    (&a.meta().uid, a.meta().generation) == (&b.meta().uid, b.meta().generation)
}

/// Starts a schedule's capture, or the deletion of a Deployment that it no longer needs.
fn start_task(
    context: &Arc<OperatorContext>,
    workloads: &Arc<CaptureWorkloads>,
    schedule: Arc<EtcdBackupSchedule>,
) -> Option<CaptureTask> {
    let options = choose_capture_options(&schedule).ok().flatten();
    if options.is_none() && workloads.find_deployment(&schedule).is_none() {
        return None;
    }
    let (wanted, mut unwanted) = oneshot::channel();
    let (context, workloads, captured) = (context.clone(), workloads.clone(), schedule.clone());
    let handle = tokio::spawn(async move {
        // Requests for Deployments are staggered. A capture in the operator takes its own turn.
        if options.is_none()
            || find_requested_place(&captured) == Some(RunAs::Job)
            || had_deployment(&captured)
        {
            tokio::select! {
                _ = wait_for_turn(Duration::ZERO) => {}
                _ = &mut unwanted => return,
            }
        }
        let Some(options) = options else {
            return tokio::select! {
                () = workloads.delete_deployment(&context, &captured) => {}
                _ = unwanted => {}
            };
        };
        let summary = watch::Sender::new(None);
        let capture = ScheduleCapture { context, schedule: captured, options, summary };
        let mut keeper = CaptureKeeper { capture: &capture, workloads: &workloads, own: None };
        tokio::select! {
            never = keeper.keep_capturing() => match never {},
            _ = unwanted => keeper.finish().await,
        }
    });
    Some(CaptureTask { schedule, wanted: Some(wanted), handle })
}

/// Where the spec wants the capture to run, if it says so.
fn find_requested_place(schedule: &EtcdBackupSchedule) -> Option<RunAs> {
    // The template has `Operator` by default, so that is no request.
    let of_template = Some(schedule.spec.template.spec.run_as).filter(|place| *place == RunAs::Job);
    schedule.spec.history.as_ref()?.run_as.or(of_template)
}

fn had_deployment(schedule: &EtcdBackupSchedule) -> bool {
    schedule
        .status
        .as_ref()
        .is_some_and(|status| conditions::get(&status.conditions, DEPLOYED).is_some())
}

/// Decides where a schedule's capture runs, and publishes its state.
struct CaptureKeeper<'a> {
    capture: &'a ScheduleCapture,
    workloads: &'a CaptureWorkloads,
    /// The capture in the operator, while one runs.
    own: Option<RunningCapture>,
}

impl CaptureKeeper<'_> {
    async fn keep_capturing(&mut self) -> Infallible {
        let ScheduleCapture { context, schedule, .. } = self.capture;
        let mut pod = DeployedCapture::new(self.capture, self.workloads);
        let mut wants_pod = had_deployment(schedule);
        if was_captured_by_operator(schedule) {
            self.start_own();
        }
        loop {
            wants_pod = self.wants_pod(wants_pod).await;
            let (recording, deployed) = match wants_pod {
                false => (self.take_over().await, None),
                true => match pod.observe().await {
                    Ok((summary, recording)) => {
                        if pod.is_overdue() {
                            self.start_own();
                        }
                        self.hand_over(summary, recording).await
                    }
                    Err(failure) => {
                        let (reason, why) = (failure.reason.as_str(), failure.text());
                        let text = format!("history is captured in the operator: {why}");
                        (self.take_over().await, Some((ConditionStatus::False, reason, text)))
                    }
                },
            };
            self.publish_state(recording, deployed);
            sleep((context.captures.refresh_interval() / 15).min(STATE_POLL_MAX)).await;
        }
    }

    /// By default, the operator records first. It then keeps recording if the pod never does, and
    /// the two do not both take a first base.
    async fn wants_pod(&self, wanted_before: bool) -> bool {
        let ScheduleCapture { context, schedule, summary, .. } = self.capture;
        if let Some(place) = find_requested_place(schedule) {
            return place == RunAs::Job;
        }
        let spec = &schedule.spec.template.spec;
        let image = spec.job.as_ref().and_then(|job| job.image.as_ref());
        let has_image = image.or(context.settings.image.as_ref()).is_some();
        if !has_image || !(wanted_before || is_recording(summary.borrow().as_ref())) {
            return false;
        }
        match secrets::get_cached_store(context, &self.capture.namespace(), &spec.store_name).await
        {
            Ok(store) => store.spec.credentials.is_some() && !store.is_managed(),
            Err(failure) => wanted_before && failure.reason == ConditionReason::Kubernetes,
        }
    }

    /// Captures in the operator, and deletes the Deployment once that works or its store is
    /// obsolete.
    async fn take_over(&mut self) -> Verdict {
        let ScheduleCapture { context, schedule, summary, .. } = self.capture;
        self.start_own();
        let is_replaced = is_recording(summary.borrow().as_ref());
        if is_replaced || self.workloads.has_obsolete_store(context, schedule).await {
            self.workloads.delete_deployment(context, schedule).await;
        }
        judge_capture(summary.borrow().as_ref(), Timestamp::now())
    }

    /// Stops capturing in the operator once the pod records. Returns both conditions.
    async fn hand_over(
        &mut self,
        of_pod: Option<CaptureSummary>,
        recording: Verdict,
    ) -> (Verdict, Option<Verdict>) {
        let ScheduleCapture { schedule, summary, options, .. } = self.capture;
        let name = deployment_name(schedule);
        if self.own.is_some() && !is_recording(of_pod.as_ref()) {
            let why = match &of_pod {
                Some(CaptureSummary { error: Some(error), .. }) => error.as_str(),
                Some(CaptureSummary { has_stored: false, .. }) => "its pod has stored nothing yet",
                _ => recording.2.as_str(),
            };
            let text = format!(
                "history is captured in the operator until Deployment {name} records: {why}"
            );
            let recording = judge_capture(summary.borrow().as_ref(), Timestamp::now());
            return (recording, Some((ConditionStatus::False, HANDING_OVER, text)));
        }
        self.stop_own().await;
        let deployed = match of_pod {
            Some(_) => (ConditionStatus::True, "Running", format!("Deployment {name} is running")),
            None => (ConditionStatus::Unknown, "Waiting", format!("waiting for Deployment {name}")),
        };
        // Without a report the metrics stop updating or are zero, so that the alert on them fires.
        let segment_age = options.segment_age;
        summary.send_modify(|shown| {
            let unknown = CaptureSummary { segment_age, ..CaptureSummary::default() };
            *shown = of_pod.or(shown.take()).or(Some(unknown));
        });
        (recording, Some(deployed))
    }

    fn start_own(&mut self) {
        if self.own.is_none() {
            self.capture.summary.send_replace(None);
            self.own = Some(self.capture.start());
        }
    }

    async fn stop_own(&mut self) {
        if let Some(own) = &mut self.own {
            own.stop().await;
        }
        self.own = None;
    }

    fn publish_state(&self, recording: Verdict, deployed: Option<Verdict>) {
        let ScheduleCapture { context, schedule, summary, .. } = self.capture;
        let (namespace, summary) = (self.capture.namespace(), summary.borrow());
        context.metrics.show_capture(self.metric_labels(), summary.as_ref());
        let status = CaptureStatus {
            generation: schedule.meta().generation,
            place: BackupLabels::of_spec(namespace.clone(), &schedule.spec.template.spec),
            recorded: summary.as_ref().and_then(|summary| summary.recorded),
            recording,
            is_drained: summary.as_ref().is_some_and(|summary| {
                summary.has_started && summary.has_stored && summary.spool_bytes == 0
            }),
            has_backlog: summary.as_ref().is_some_and(|summary| summary.spool_bytes > 0),
            deployed,
        };
        if context.captures.record_capture(schedule.uid().unwrap_or_default(), &status) {
            context.cache(&namespace).trigger_schedule(ObjectRef::from_obj(&**schedule));
        }
    }

    async fn finish(&mut self) {
        let ScheduleCapture { context, schedule, .. } = self.capture;
        self.stop_own().await;
        context.metrics.show_capture(self.metric_labels(), None);
        context.captures.forget_capture(&schedule.uid().unwrap_or_default());
    }

    fn metric_labels(&self) -> ObjectLabels {
        ObjectLabels { namespace: self.capture.namespace(), name: self.capture.schedule.name_any() }
    }
}

/// Whether a capture can replace another. A current history alone may be the other's work.
fn is_recording(summary: Option<&CaptureSummary>) -> bool {
    summary.is_some_and(|it| {
        it.has_started && it.has_stored && it.error.is_none() && it.is_current(Timestamp::now())
    })
}

/// The options of a schedule's capture, unless none is to run.
pub(super) fn choose_capture_options(
    schedule: &EtcdBackupSchedule,
) -> Result<Option<CaptureOptions>, Failure> {
    let is_active = !schedule.spec.suspend && schedule.meta().deletion_timestamp.is_none();
    let Some(history) = schedule.spec.history.as_ref().filter(|_| is_active) else {
        return Ok(None);
    };
    parse_times(schedule, &schedule.spec.schedule, "spec.schedule")?;
    parse_options(history).map(Some).map_err(|what| Failure {
        reason: ConditionReason::Invalid,
        ..Failure::settings(format!("spec.history.{what}"), "correct or omit it")
    })
}

/// The error begins with the name of the field.
fn parse_options(spec: &HistorySpec) -> Result<CaptureOptions, String> {
    let full_hash_kv = spec.full_hash_kv.unwrap_or_default();
    let mut options = CaptureOptions { full_hash_kv, ..CaptureOptions::default() };
    type Setter = fn(&mut CaptureOptions, &str) -> Result<(), String>;
    let fields: [(_, _, Setter); 4] = [
        ("segmentAge", &spec.segment_age, |to, text| {
            text.parse().map(|Span(span)| to.segment_age = span)
        }),
        ("hashEvery", &spec.hash_every, |to, text| {
            text.parse().map(|Span(span)| to.hash_every = span)
        }),
        ("baseEvery", &spec.base_every, |to, text| {
            text.parse().map(|Span(span)| to.base_every = span)
        }),
        ("maxSpoolSize", &spec.max_spool_size, |to, text| {
            to.spool_bytes_max = text.parse::<Size>().map_err(|error| error.to_string())?.bytes();
            Ok(())
        }),
    ];
    for (field, text, set) in fields {
        let Some(text) = text else { continue };
        set(&mut options, text).map_err(|error| format!("{field}: {error}"))?;
        options.check().map_err(|invalid| format!("{field} must be {}", invalid.range))?;
    }
    Ok(options)
}
