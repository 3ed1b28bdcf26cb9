//! The controller of `EtcdBackupSchedule`: recurring backups, and which of them are kept.
//!
//! ```text
//!   schedule, its EtcdBackups, now ──decide──▶ what to create, skip and delete, the new status, when to look again
//! ```
//!
//! * [`decide_next`] is a pure function. Carrying out its decision is simple.
//! * An EtcdBackup is named after its scheduled time, so there is one for each however often an operator is killed. If another
//!   object has that name, a hash of the schedule's uid is appended.
//! * If several scheduled times were missed, only the newest is made up for.

mod apply;
mod capture;
mod findings;
mod first_backup;
mod hibernation;
mod owners;
mod ready;
mod recording;
mod restore_ready;
mod retention;
mod series;
mod shared_name;
mod store_changes;
mod unselected;

use crate::{
    api::{BackupPhase, EtcdBackup, EtcdBackupSchedule, EtcdBackupScheduleStatus},
    checks,
    conditions::{self, whole_seconds},
    context::OperatorContext,
    controller::WatchScope,
    decode::list_valid,
    failure::{ConditionReason, Failure},
    fair_queue::FairQueue,
    names::short_hash,
};
use apply::ScheduleActions;
pub use capture::run_in_pod as run_capture_in_pod;
use findings::Inspections;
use futures::{FutureExt, channel::mpsc};
use hibernation::Hibernation;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{
    Api, Resource, ResourceExt,
    api::ListParams,
    runtime::{
        controller::Action,
        reflector::{ObjectRef, Store},
    },
};
pub(crate) use owners::name_owner;
use repository::BackupId;
pub use retention::RetentionRules;
pub(crate) use retention::{is_schedule_deleted, open_repository, parse_cluster_name};
pub(crate) use series::{ShownSchedule, add_series};
use settings::schedule::{Due, Schedule, ScheduleError};
use std::{cmp::Reverse, sync::Arc, time::Duration};

/// The label of an EtcdBackup with the name of its schedule.
pub const SCHEDULE_LABEL: &str = "lifeboat.dev/schedule";

/// The annotation that starts a backup at once whenever its value changes.
pub const RUN_NOW_ANNOTATION: &str = "lifeboat.dev/run-now";

/// Even a start on time can be late by some seconds, so a smaller deadline does not skip it.
const MIN_DEADLINE: SignedDuration = SignedDuration::from_secs(10);

/// When to look again for a missing store, and when to repeat a failed retention.
const RETRY_INTERVAL: SignedDuration = SignedDuration::from_mins(1);

/// The condition that says whether old backups were deleted.
const RETAINED: &str = "Retained";

/// The condition that says whether the revision is below an earlier backup or earlier history.
const REVISION_FALLEN: &str = "RevisionFallen";

/// What to do about a schedule.
#[derive(Clone, Debug, PartialEq)]
pub struct ScheduleDecision {
    /// The name of the EtcdBackup to create.
    pub create: Option<String>,
    /// The scheduled time that is skipped, and why.
    pub skipped: Option<(Timestamp, String)>,
    /// EtcdBackup objects beyond the history limits.
    pub remove: Vec<String>,
    /// Whether to apply retention to the store: after a new success, and again if it failed.
    pub retains: bool,
    /// The new status of the schedule.
    pub status: EtcdBackupScheduleStatus,
    /// When to look again.
    pub wake: Option<Timestamp>,
}

impl ScheduleDecision {
    /// The decision for a schedule with invalid times, which the verdict reports.
    fn do_nothing(schedule: &EtcdBackupSchedule) -> Self {
        let mut status = schedule.status.clone().unwrap_or_default();
        status.observed_generation = schedule.meta().generation;
        (status.next_schedule_time, status.active) = (None, None);
        Self { create: None, skipped: None, remove: Vec::new(), retains: false, status, wake: None }
    }

    /// Looks again after `wait` at the latest.
    fn wake_in(&mut self, wait: SignedDuration, now: Timestamp) {
        let again = now.saturating_add(wait).unwrap_or(now);
        self.wake = Some(self.wake.map_or(again, |wake| wake.min(again)));
    }
}

/// Decides what to do about a schedule with these EtcdBackups.
pub fn decide_next(
    schedule: &EtcdBackupSchedule,
    children: &[EtcdBackup],
    now: Timestamp,
) -> Result<ScheduleDecision, Failure> {
    let times = parse_times(schedule, &schedule.spec.schedule, "spec.schedule")?;
    let name = schedule.name_any();
    let mut status = schedule.status.clone().unwrap_or_default();
    status.observed_generation = schedule.meta().generation;
    let active = children.iter().find(|child| is_active(child)).map(ResourceExt::name_any);
    let exists = |name: &str| children.iter().any(|child| child.name_any() == name);

    let (mut create, mut skipped, mut wake) = (None, None, None);
    let asked = schedule.annotations().get(RUN_NOW_ANNOTATION).filter(|value| !value.is_empty());
    let asked = asked.filter(|value| status.last_run_now.as_ref() != Some(value));
    if let (Some(value), None) = (asked, &active) {
        let run = format!("{}-now-{}", short_name(&name), short_hash(value));
        create = (!exists(&run)).then_some(run);
        status.last_run_now = Some(value.clone());
    }
    let done = status.last_schedule_time.clone().map(|Time(at)| at);
    let begun = schedule.meta().creation_timestamp.clone().map(|Time(at)| at);
    let key = jitter_key(schedule);
    let next = match times.due(&key, done.or(begun), now) {
        Due::Now(slot) if !schedule.spec.suspend => {
            let run = format!("{}-{}", short_name(&name), slot.strftime("%Y%m%d-%H%M%S"));
            let late = now.duration_since(slot) - times.delay(&key);
            if exists(&run) {
                // An earlier operator created it and ended before it could write the status.
            } else if is_too_late(schedule, late) {
                skipped = Some((slot, "the starting deadline was missed".to_owned()));
            } else if let Some(before) = active.as_ref().or(create.as_ref()) {
                let why = format!("the previous backup, EtcdBackup {before}, has not finished");
                skipped = Some((slot, why));
            } else {
                create = Some(run);
            }
            status.last_schedule_time = Some(Time(slot));
            times.after(slot)
        }
        Due::Now(_) => None,
        Due::At { slot, .. } => Some(slot),
        Due::Never => None,
    };
    let next = next.filter(|_| !schedule.spec.suspend);
    if let Some(slot) = next {
        wake = slot.checked_add(times.delay(&key)).ok();
    }
    status.next_schedule_time = wake.map(whole_seconds);
    let newest = find_new_success(&status, children);
    status.active = create.clone().or(active);
    if schedule.spec.retention.is_none() {
        status.conditions.retain(|condition| condition.type_ != RETAINED);
    }
    let is_unretained = has_retention_failed(&status);
    let retains = newest.is_some() || is_unretained;
    if let Some(made) = newest.and_then(|child| child.status.as_ref()) {
        status.last_success_time.clone_from(&made.finished_at);
        status.last_success_revision = made.revision;
        status.last_success_backup = made.backup.clone();
    }
    ready::record_last_failure(&mut status, children);
    let remove = surplus_objects(schedule, children);
    let mut decision = ScheduleDecision { create, skipped, remove, retains, status, wake };
    if is_unretained {
        decision.wake_in(RETRY_INTERVAL, now);
    }
    Ok(decision)
}

/// The latest successful backup, unless the status shows it or a later one.
///
/// Times have whole seconds, and a revision can fall. So of two backups with the same times, the
/// later one is the one that the status has as active.
fn find_new_success<'c>(
    status: &EtcdBackupScheduleStatus,
    children: &'c [EtcdBackup],
) -> Option<&'c EtcdBackup> {
    let start_time = |backup: Option<&String>| Some(backup?.parse::<BackupId>().ok()?.started());
    let order = |child: &&EtcdBackup| {
        let stored = child.status.as_ref().and_then(|made| made.backup.as_ref());
        (finish_time(child), start_time(stored), status.active == Some(child.name_any()))
    };
    let shown_time = status.last_success_time.as_ref().map(|Time(at)| *at);
    let shown = (shown_time, start_time(status.last_success_backup.as_ref()), false);
    let successes = children.iter().filter(|child| phase_of(child) == BackupPhase::Succeeded);
    successes.max_by_key(order).filter(|child| order(child) > shown)
}

/// Whether retention failed the last time.
fn has_retention_failed(status: &EtcdBackupScheduleStatus) -> bool {
    conditions::find_false(&status.conditions, RETAINED).is_some()
}

/// Whether the revision is below an earlier backup or earlier history.
fn has_revision_fallen(status: &EtcdBackupScheduleStatus) -> bool {
    conditions::find_true(&status.conditions, REVISION_FALLEN).is_some()
}

fn is_name_shared(status: &EtcdBackupScheduleStatus) -> bool {
    conditions::find_true(&status.conditions, shared_name::NAME_SHARED).is_some()
}

/// Parses the cron expression in `field`, with the schedule's time zone and jitter.
pub(crate) fn parse_times(
    schedule: &EtcdBackupSchedule,
    cron: &str,
    field: &str,
) -> Result<Schedule, Failure> {
    let spec = &schedule.spec;
    let times = Schedule::new(cron, &spec.time_zone);
    let mut times = times.map_err(|error| {
        let (field, remedy) = match &error {
            ScheduleError::Zone { .. } => {
                ("spec.timeZone", "use a name such as `Europe/Berlin`, or omit it for UTC")
            }
            ScheduleError::TwoZones { .. } => ("spec.timeZone", "omit it, or the schedule's prefix"),
            _ => (
                field,
                "specify minute (0-59), hour (0-23), day (1-31), month (1-12) and weekday (0-7), such as `0 */6 * * *`, or @hourly, @daily, @weekly, @monthly, @yearly, @every 6h",
            ),
        };
        Failure { reason: ConditionReason::Invalid, ..Failure::of_setting(field, &error, remedy) }
    })?;
    times.jitter = Duration::from_secs(u64::try_from(spec.jitter_seconds).unwrap_or(0));
    Ok(times)
}

/// What a schedule's fixed delay within `jitterSeconds` is derived from.
fn jitter_key(schedule: &EtcdBackupSchedule) -> String {
    format!("{}/{}", schedule.namespace().unwrap_or_default(), schedule.name_any())
}

/// How long after its scheduled time each backup starts. Fails if the times are invalid.
fn start_delay(schedule: &EtcdBackupSchedule) -> Result<SignedDuration, Failure> {
    Ok(parse_times(schedule, &schedule.spec.schedule, "spec.schedule")?
        .delay(&jitter_key(schedule)))
}

fn is_too_late(schedule: &EtcdBackupSchedule, late: SignedDuration) -> bool {
    let deadline = schedule.spec.starting_deadline_seconds.map(SignedDuration::from_secs);
    deadline.is_some_and(|deadline| late > deadline.max(MIN_DEADLINE))
}

fn phase_of(child: &EtcdBackup) -> BackupPhase {
    child.status.as_ref().and_then(|status| status.phase).unwrap_or_default()
}

fn finish_time(child: &EtcdBackup) -> Option<Timestamp> {
    child.status.as_ref()?.finished_at.clone().map(|Time(at)| at)
}

/// A deleted EtcdBackup is cancelled, but keeps its phase while a finalizer holds it.
fn is_active(child: &EtcdBackup) -> bool {
    matches!(phase_of(child), BackupPhase::Pending | BackupPhase::Running)
        && child.meta().deletion_timestamp.is_none()
}

/// The oldest EtcdBackups beyond the history limits.
fn surplus_objects(schedule: &EtcdBackupSchedule, children: &[EtcdBackup]) -> Vec<String> {
    let spec = &schedule.spec;
    let limits = [
        (BackupPhase::Succeeded, spec.successful_history_limit),
        (BackupPhase::Failed, spec.failed_history_limit),
    ];
    let over = |(wanted, limit): (BackupPhase, u32)| {
        let ended = children.iter().filter(move |child| phase_of(child) == wanted);
        let mut ended: Vec<_> =
            ended.filter(|child| child.meta().deletion_timestamp.is_none()).collect();
        ended.sort_by_key(|child| Reverse((finish_time(child), child.name_any())));
        ended.into_iter().skip(limit as usize).map(ResourceExt::name_any)
    };
    limits.into_iter().flat_map(over).collect()
}

/// Shortens a name so that a time can be appended, and the result is a valid name and label.
pub(crate) fn short_name(name: &str) -> String {
    const MAX: usize = 40;
    match name.len() <= MAX {
        true => name.to_owned(),
        false => format!("{}-{}", name[..MAX - 9].trim_end_matches(['-', '.']), short_hash(name)),
    }
}

/// How many schedules are reconciled at the same time. With hundreds that are due in the same second, the API server
/// must still answer requests for the Lease.
const CONCURRENCY: usize = 16;

/// A reconciliation that takes longer, usually because of its store, no longer counts to that limit.
const TURN: Duration = Duration::from_secs(5);

/// Follows all schedules in `scope` until `stop`.
pub async fn run_controller(
    context: Arc<OperatorContext>,
    scope: WatchScope,
    stop: impl Future<Output = ()> + Send + Sync + 'static,
) {
    let (trigger, triggered) = mpsc::unbounded();
    let cache = context.cache(scope.0.as_deref().unwrap_or_default());
    cache.schedule_trigger.get_or_init(|| trigger);
    let on_event = unselected::handle_events(context.clone());
    let controller = scope
        .controller_with(&context, "EtcdBackupSchedule", cache.schedules.clone(), on_event)
        .reconcile_on(triggered)
        .owns_stream(scope.watch_jobs(&context, &checks::job_selector()))
        .graceful_shutdown_on(stop);
    let schedules = controller.store();
    let (queue, cached) = (Arc::new(FairQueue::new(CONCURRENCY)), schedules.clone());
    let inspections = Arc::new(Inspections::new(schedules.clone()));
    let following = crate::controller::drive_controller(
        controller,
        context.clone(),
        "EtcdBackupSchedule",
        move |schedule, context| {
            reconcile_in_turn(queue.clone(), cached.clone(), inspections.clone(), schedule, context)
        },
    )
    .boxed()
    .shared();
    futures::join!(
        following.clone(),
        store_changes::follow_stores(&context, &schedules, following.clone()),
        capture::run_captures(context.clone(), scope, schedules.clone(), following)
    );
}

async fn reconcile_in_turn(
    queue: Arc<FairQueue>,
    schedules: Store<EtcdBackupSchedule>,
    inspections: Arc<Inspections>,
    queued: Arc<EtcdBackupSchedule>,
    context: Arc<OperatorContext>,
) -> Result<Action, Failure> {
    let work = async {
        // The schedule may have changed while it waited.
        let current = schedules.get(&ObjectRef::from_obj(&*queued));
        match current.filter(|_| !*context.stopping.borrow()) {
            Some(schedule) => Box::pin(reconcile(schedule, &inspections, context)).await,
            None => Ok(Action::await_change()),
        }
    };
    queue.run(&queued.namespace().unwrap_or_default(), TURN, work).await
}

async fn reconcile(
    schedule: Arc<EtcdBackupSchedule>,
    inspections: &Inspections,
    context: Arc<OperatorContext>,
) -> Result<Action, Failure> {
    if schedule.meta().deletion_timestamp.is_some() {
        return Ok(Action::await_change());
    }
    let (schedule, next_check) = checks::reconcile(&context, schedule).await;
    let api: Api<EtcdBackup> = context.api_beside(&*schedule);
    let children = list_backups(&context, &api, &schedule).await?;
    let now = Timestamp::now();
    let hibernation = Hibernation::observe(&context, &schedule, now).await?;
    // Runs wait as in a suspended schedule, so the latest missed one follows when etcd wakes.
    let mut timetable = EtcdBackupSchedule::clone(&schedule);
    timetable.spec.suspend |= hibernation.pauses_runs(&schedule);
    let decision = decide_next(&timetable, &children, now);
    let mut decision = decision.unwrap_or_else(|_| ScheduleDecision::do_nothing(&schedule));
    if decision.retains && is_retention_recorded(&context, &schedule).await? {
        // The newer status triggers the schedule again when it reaches the cache.
        return Ok(Action::await_change());
    }
    decision.wake = decision.wake.into_iter().chain(next_check).min();
    if let Some(wait) = hibernation.write_to(&mut decision.status, schedule.meta().generation, now)
    {
        decision.wake_in(wait, now);
    }
    if let Some(wait) =
        recording::report_history(&context, &schedule, &mut decision.status, now).await
    {
        decision.wake_in(wait, now);
    }
    let is_asleep = hibernation::is_asleep(&decision.status);
    ScheduleActions {
        context: &context,
        schedule: &schedule,
        inspections,
        api,
        children,
        is_asleep,
    }
    .carry_out(decision, now)
    .await
}

/// Reads a schedule from the API server, because the cache may be older than its last status.
pub(crate) async fn read_current(
    context: &OperatorContext,
    cached: &EtcdBackupSchedule,
) -> Result<Option<EtcdBackupSchedule>, Failure> {
    // The operator may list schedules, not get them.
    let api: Api<EtcdBackupSchedule> = context.api_beside(cached);
    let by_name = ListParams::default().fields(&format!("metadata.name={}", cached.name_any()));
    Ok(list_valid(&api, &by_name).await?.pop().filter(|found| found.uid() == cached.uid()))
}

/// Whether the retention that seems due by the cached status has already been applied.
async fn is_retention_recorded(
    context: &OperatorContext,
    cached: &EtcdBackupSchedule,
) -> Result<bool, Failure> {
    let progress = |schedule: &EtcdBackupSchedule| {
        let status = schedule.status.as_ref()?;
        Some((status.last_success_backup.clone(), has_retention_failed(status)))
    };
    let current = read_current(context, cached).await?;
    Ok(current.is_some_and(|current| progress(&current) != progress(cached)))
}

/// Lists the EtcdBackups of a schedule from the cache, whose changes trigger the schedule.
async fn list_backups(
    context: &OperatorContext,
    api: &Api<EtcdBackup>,
    schedule: &EtcdBackupSchedule,
) -> Result<Vec<EtcdBackup>, Failure> {
    let cache = context.cache(&schedule.namespace().unwrap_or_default());
    let mut children = cache.backups_of_owner(&schedule.uid().unwrap_or_default()).await?;
    let label = short_name(&schedule.name_any());
    children.retain(|child| {
        child.namespace() == schedule.namespace()
            && child.labels().get(SCHEDULE_LABEL) == Some(&label)
    });
    // The cache may not have the EtcdBackup yet that was just created. Without it, none would seem to be running.
    if let Some(active) = schedule.status.as_ref().and_then(|status| status.active.as_ref())
        && !children.iter().any(|child| child.name_any() == *active)
    {
        let by_name = ListParams::default().fields(&format!("metadata.name={active}"));
        let active = list_valid(api, &by_name).await?.pop();
        children.extend(active.filter(|child| is_made_by(child, schedule)));
    }
    Ok(children)
}

/// Whether the schedule has created this EtcdBackup.
fn is_made_by(child: &EtcdBackup, schedule: &EtcdBackupSchedule) -> bool {
    let uid = schedule.uid().unwrap_or_default();
    child.owner_references().iter().any(|owner| owner.uid == uid)
}

#[cfg(test)]
mod tests;
