//! One cluster's life: wait for a slot, back up, try again, prune; verify at other times; notice when nothing succeeds.
//!
//! * Backups of one cluster into one repository never overlap. Those that are due together share a snapshot; from there on
//!   each repository has its own way, through its pruning to its next turn (`turns`), and waits for no other.
//! * A slot is tried until the repository has it, attempts are used up, or the next slot is due: whichever is first.
//!   If etcd or the store was down, it is tried again when that is back (`outages`).
//! * Waiting is done in pieces of `WAKE`, so a clock that jumps is noticed soon.
//! * Told to stop, a runner finishes the attempt at hand and starts no other. Told to give way to new settings, it does not
//!   finish what only waits for a store that does not answer: the next runner of the cluster begins when this one has ended.

mod defragment;
mod drills;
mod outages;
mod surveys;
mod turns;
mod verify;
mod volumes;
mod watched;

use crate::{
    board::{StatusBoard, Waiter},
    hooks::{HookMessage, Hooks},
    jobs::{BackupOrder, BackupOutcome, BackupProgress, DaemonJobs, MadeBackup, TargetEnd},
};
use advice::advise;
use futures::{
    FutureExt,
    future::{BoxFuture, Either, join, join_all, join5, select},
    stream::{FuturesUnordered, StreamExt},
};
use jiff::{SignedDuration, Timestamp};
use jobs::{Failure, FailureReason, verify::VerifyScope};
use outages::Dependency;
use repository::{ClusterName, lease::Clock};
use settings::{HookEvent, Schedule, in_settings};
use std::{collections::BTreeSet, panic::AssertUnwindSafe, pin::pin, sync::Arc, time::Duration};
use tokio::sync::{RwLock, Semaphore, watch};
use turns::{RepositoryTurns, RetryLimits};

/// The longest sleep between two looks at the clock.
const WAKE: Duration = Duration::from_secs(30);

/// How far in the future a slot may be that is done: clocks of two daemons differ by less.
const SLOT_AHEAD_MAX: SignedDuration = SignedDuration::from_hours(1);

/// How long the first backup waits for the history capture to start.
const CAPTURE_PATIENCE: Duration = Duration::from_secs(15);

/// Lets a runner's backups serve as the bases of the cluster's history capture.
///
/// A base must start after its timeline. So the first backup waits for the capture to start, and
/// the capture takes no base while a backup is pending.
#[derive(Clone, Debug)]
pub struct CaptureLink {
    /// The repository that stores the history.
    pub repository: String,
    /// Becomes true when the capture has started, or has failed to.
    pub has_tried: watch::Receiver<bool>,
    /// Set by the runner.
    pub is_backup_pending: watch::Sender<bool>,
}

/// What is to be done for a cluster.
#[derive(Clone, Debug)]
pub struct ClusterPlan {
    /// The cluster that is backed up.
    pub cluster: ClusterName,
    /// Where its backups go.
    pub repositories: Vec<String>,
    /// When backups are due. Other hosts back up a cluster without one, and this one watches it.
    pub schedule: Option<Schedule>,
    /// When backups are verified, and which.
    pub verify: Option<(Schedule, VerifyScope)>,
    /// When restore drills run.
    pub drill: Option<Schedule>,
    /// Whether a drill that cannot run is skipped without an alarm.
    pub is_drill_best_effort: bool,
    /// When members are defragmented.
    pub defragment: Option<Schedule>,
    /// Whether to prune after each success.
    pub prune: bool,
    /// Attempts for a slot.
    pub attempts: u32,
    /// The first wait between attempts.
    pub first_wait: Duration,
    /// The longest wait between attempts.
    pub longest_wait: Duration,
}

/// What all runners have in common.
pub struct RunnerContext {
    /// The jobs that do the work.
    pub jobs: Arc<dyn DaemonJobs>,
    /// The clock that schedules go by.
    pub clock: Arc<dyn Clock>,
    /// The board that metrics and `/status` are read from.
    pub board: Arc<StatusBoard>,
    /// The hooks that are told of events.
    pub hooks: Hooks,
    /// Backups that may run at once, including the bases of captures.
    pub backups: Arc<Semaphore>,
    /// Verifications that may run at once.
    pub verifications: Semaphore,
    /// Drills that may run at once.
    pub drills: Semaphore,
}

/// What a runner is to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunnerDirective {
    /// Follow the schedule.
    Run,
    /// End, as new settings have come: finish the attempt at hand, but do not wait for a store that does not answer.
    GiveWay,
    /// End when the attempt at hand is finished.
    Stop,
}

/// Runs the schedule of one cluster.
pub struct ClusterRunner {
    plan: ClusterPlan,
    shared: Arc<RunnerContext>,
    directive: watch::Receiver<RunnerDirective>,
    started: Timestamp,
    captures: Vec<CaptureLink>,
    /// Backups share it; defragmentation holds it alone.
    cluster_access: RwLock<()>,
}

impl ClusterRunner {
    /// A runner that follows `directive`.
    pub fn new(
        plan: ClusterPlan,
        shared: Arc<RunnerContext>,
        directive: watch::Receiver<RunnerDirective>,
    ) -> Self {
        for repository in &plan.repositories {
            shared.board.add_place(&plan.cluster, repository, shared.clock.now());
        }
        let cluster_access = RwLock::new(());
        Self {
            started: shared.clock.now(),
            plan,
            shared,
            directive,
            captures: Vec::new(),
            cluster_access,
        }
    }

    /// Coordinates its backups with the history capture of each repository.
    #[must_use]
    pub fn with_captures(self, captures: Vec<CaptureLink>) -> Self {
        Self { captures, ..self }
    }

    /// Like [`run`](Self::run), after a delay that a directive cuts short.
    pub async fn run_after(self, delay: Duration) {
        if !delay.is_zero() {
            self.sleep_whole(delay).await;
        }
        self.run().await;
    }

    /// Runs until it is told to stop.
    pub async fn run(self) {
        let Some(schedule) = &self.plan.schedule else { return self.run_watched().await };
        let surveys = join_all(self.plan.repositories.iter().map(|name| self.run_surveys(name)));
        let backups = self.run_backups(schedule);
        let defragmentations = self.run_defragmentations();
        let checks = join(self.run_verifications(), self.run_drills());
        join5(backups, checks, surveys, join(self.watch(), self.watch_files()), defragmentations)
            .await;
    }

    async fn wait_for_captures(&self) {
        let tried = async {
            for capture in &self.captures {
                let _ = capture.has_tried.clone().wait_for(|has_tried| *has_tried).await;
            }
        };
        select(pin!(tried), pin!(self.sleep(CAPTURE_PATIENCE))).await;
    }

    async fn run_backups(&self, schedule: &Schedule) {
        let ClusterPlan { cluster, repositories, attempts, first_wait, longest_wait, .. } =
            &self.plan;
        let patience = RetryLimits {
            attempts: *attempts,
            first_wait: *first_wait,
            longest_wait: *longest_wait,
        };
        let (board, clock) = (&self.shared.board, &self.shared.clock);
        join(self.wait_for_captures(), self.release_leftover_volume()).await;
        let (mut requests, mut probes) = (board.watch_requests(cluster), BTreeSet::new());
        let mut turns = RepositoryTurns::new(
            cluster.as_str(),
            schedule,
            patience,
            repositories,
            clock.monotonic(),
        );
        let mut under_way: FuturesUnordered<BoxFuture<'_, RunnerStep>> = FuturesUnordered::new();
        for (index, repository) in repositories.iter().enumerate() {
            let asked = async move {
                RunnerStep::Answered(index, self.slot_done(schedule, repository).await)
            };
            under_way.push(asked.boxed());
        }
        loop {
            let mut wait = None;
            if !self.is_stopped() {
                for (index, repository) in repositories.iter().enumerate() {
                    turns.record_request(index, board.backup_request(cluster, repository));
                }
                let agenda = turns.decide(clock.now(), clock.monotonic());
                for CaptureLink { repository, is_backup_pending, .. } in &self.captures {
                    is_backup_pending.send_replace(!turns.is_idle(repository));
                }
                for (repository, slot, failure) in &agenda.given_up {
                    self.give_up(repository, *slot, failure.as_ref());
                }
                if let Some(next) = agenda.next {
                    board.set_next_run(cluster, next);
                }
                for (scheduled_for, together) in agenda.start {
                    self.start_backup(&turns, scheduled_for, &together, &under_way);
                }
                wait = Some(agenda.wait.unwrap_or(WAKE));
            } else if under_way.is_empty() {
                return;
            }
            // Told to stop, what has begun is waited for, and nothing else.
            let wake = async {
                match wait {
                    Some(wait) => self.sleep_until_request(wait.min(WAKE), &mut requests).await,
                    None => std::future::pending().await,
                }
            };
            let step = async {
                match under_way.next().await {
                    Some(step) => step,
                    None => std::future::pending().await,
                }
            };
            let step = match select(pin!(step), pin!(wake)).await {
                Either::Left((step, _)) => step,
                Either::Right(_) => continue,
            };
            match &step {
                RunnerStep::Failed(index, failure) => {
                    let dependency = Dependency::of(failure);
                    if let Some(it) = dependency.filter(|it| probes.insert((*index, *it))) {
                        under_way.push(self.await_recovery(*index, it).boxed());
                    }
                }
                RunnerStep::Probed { index, dependency, .. } => {
                    probes.remove(&(*index, *dependency));
                }
                _ => {}
            }
            self.advance(&mut turns, step);
        }
    }

    /// The newest slot that a repository has; none if it cannot be asked.
    async fn slot_done(&self, schedule: &Schedule, repository: &str) -> Option<Option<Timestamp>> {
        let latest =
            self.shared.clock.now().saturating_add(SLOT_AHEAD_MAX).unwrap_or(Timestamp::MAX);
        let survey = self.unless_stopped(self.survey(repository)).await.flatten()?;
        // The survey may show that a verification or a drill was missed.
        self.shared.board.wake_runner(&self.plan.cluster);
        let mut done = survey.last_scheduled.filter(|slot| *slot <= latest);
        // Another cluster with this name may have marked it as done.
        if let Some(slot) = done
            && self.has_backup_since(repository, slot).await != Some(true)
        {
            done = None;
        }
        let (cluster, board) = (&self.plan.cluster, &self.shared.board);
        // An attempt that failed before a reload is not repeated if its slot turns out to be done.
        if done.is_some_and(|done| schedule.after(done) > Some(self.shared.clock.now()))
            && board.backup_request(cluster, repository).is_none()
        {
            board.record_slot_done(cluster, repository);
        }
        Some(done)
    }

    async fn has_backup_since(&self, repository: &str, since: Timestamp) -> Option<bool> {
        let check = self.shared.jobs.has_backup_since(&self.plan.cluster, repository, since);
        self.unless_stopped(check).await.flatten()
    }

    /// Begins one backup for several repositories, each of which then goes its own way.
    fn start_backup<'s>(
        &'s self,
        turns: &RepositoryTurns<'_>,
        scheduled_for: Option<Timestamp>,
        together: &[usize],
        under_way: &FuturesUnordered<BoxFuture<'s, RunnerStep>>,
    ) {
        let names: Vec<_> =
            together.iter().map(|index| turns.repository(*index).to_owned()).collect();
        let (progress, ends) = BackupProgress::of(&names);
        for ((index, repository), end) in together.iter().copied().zip(names.clone()).zip(ends) {
            self.shared.board.set_pending_slot(&self.plan.cluster, &repository, scheduled_for);
            under_way.push(
                async move {
                    match end.await {
                        Ok(ended) => self.conclude(index, &repository, scheduled_for, ended).await,
                        Err(_) => RunnerStep::NotBegun,
                    }
                }
                .boxed(),
            );
        }
        under_way.push(self.attempt(names, scheduled_for, progress).boxed());
    }

    /// Makes one attempt at a backup into several repositories.
    async fn attempt(
        &self,
        mut repositories: Vec<String>,
        scheduled_for: Option<Timestamp>,
        progress: Arc<BackupProgress>,
    ) -> RunnerStep {
        let (cluster, board, clock) = (&self.plan.cluster, &self.shared.board, &self.shared.clock);
        // Who still waits for its turn when the daemon stops has begun nothing.
        let turn = async {
            let access = self.cluster_access.read().await;
            (access, self.wait_for_slot(&repositories, &progress).await)
        };
        let Some((_access, Some(permit))) = self.unless_stopped(turn).await else {
            if self.is_stopped() {
                repositories.iter().for_each(|it| board.leave_queue(cluster, it, Waiter::Backup));
            }
            return RunnerStep::NotBegun;
        };
        repositories.retain(|name| {
            board.check_stalls(name).map_err(|failure| progress.ended(name, Err(failure))).is_ok()
        });
        if repositories.is_empty() {
            return RunnerStep::Over;
        }
        tracing::info!(%cluster, ?repositories, slot = scheduled_for.map(tracing::field::display), "backup started");
        board.record_start(cluster, &repositories, clock.now());
        let order = BackupOrder { cluster, repositories: &repositories, scheduled_for };
        let work = AssertUnwindSafe(self.shared.jobs.backup(order, progress.clone()));
        let mut work = pin!(work.catch_unwind());
        let silence = pin!(progress.pulse.wait_for_silence(&**clock));
        let result = match select(work.as_mut(), silence).await {
            Either::Left((result, _)) => result,
            Either::Right(((), work)) => {
                let awaited = progress.list_awaited();
                tracing::warn!(%cluster, repositories = ?awaited, "waiting for unresponsive stores or the writer lease; backups to other stores continue");
                board.record_stall(&progress);
                drop(permit);
                self.unless_giving_way(work).await.unwrap_or(Ok(Err(abandoned_for_reload())))
            }
        };
        if let Some(released) = progress.take_release() {
            self.report_release(released);
        }
        let failure = match result {
            Ok(Err(failure)) => failure,
            Ok(Ok(())) => Failure::of_panic(),
            Err(panic) => Failure::of_caught(panic),
        };
        for repository in progress.list_awaited() {
            progress.ended(&repository, Err(failure.clone()));
        }
        RunnerStep::Over
    }

    /// What follows from a repository's backup, there alone.
    async fn conclude(
        &self,
        index: usize,
        repository: &str,
        scheduled_for: Option<Timestamp>,
        ended: TargetEnd,
    ) -> RunnerStep {
        let (cluster, board) = (&self.plan.cluster, &self.shared.board);
        board.record_end(cluster, repository);
        if !ended.as_ref().is_err_and(|failure| failure.reason == FailureReason::Stopped) {
            board.set_pending_slot(cluster, repository, None);
        }
        match ended {
            Ok(BackupOutcome::Made(made)) => {
                self.succeeded(repository, scheduled_for, &made).await;
                RunnerStep::Done(index)
            }
            Ok(BackupOutcome::AlreadyDone) if self.is_done_in_the_future(repository).await => {
                RunnerStep::OutOfSchedule(index)
            }
            Ok(BackupOutcome::AlreadyDone) => {
                tracing::info!(%cluster, repository, "another daemon already created this backup");
                board.record_slot_done(cluster, repository);
                RunnerStep::Done(index)
            }
            Err(failure) => {
                board.record_failure(cluster, repository, &failure);
                board.record_obstacle(cluster, repository, &failure, self.shared.clock.now());
                // After other failures of the store, the probes are surveys.
                if !failure.retryable {
                    board.request_survey(cluster, repository);
                }
                RunnerStep::Failed(index, failure)
            }
        }
    }

    fn advance(&self, turns: &mut RepositoryTurns<'_>, step: RunnerStep) {
        let clock = &self.shared.clock;
        match step {
            RunnerStep::Answered(index, done) => {
                turns.record_last_slot(index, done);
                let pending =
                    self.shared.board.pending_slot(&self.plan.cluster, turns.repository(index));
                turns.resume_slot(index, pending);
            }
            RunnerStep::Done(index) => turns.record_success(index),
            RunnerStep::OutOfSchedule(index) => turns.leaves_the_schedule(index),
            RunnerStep::Failed(index, failure) => {
                let slot = turns.tried_slot(index).slot;
                let again = turns.record_failure(index, &failure, (clock.now(), clock.monotonic()));
                let is_last = !again || self.is_stopped();
                self.log_failure(turns.repository(index), slot, &failure, is_last);
            }
            RunnerStep::Probed { index, has_recovered: true, .. } => turns.record_recovery(index),
            RunnerStep::Probed { .. } | RunnerStep::NotBegun | RunnerStep::Over => {}
        }
    }

    /// The next slot is for who is still without.
    fn give_up(&self, repository: &str, slot: Timestamp, failure: Option<&Failure>) {
        tracing::warn!(cluster = %self.plan.cluster, %slot, repository, "giving up on this backup: the next one is due");
        if let Some(failure) = failure {
            self.send_failure_event(repository, Some(slot), failure);
        }
    }

    async fn survey(&self, repository: &str) -> Option<crate::jobs::StoreSurvey> {
        let (cluster, board) = (&self.plan.cluster, &self.shared.board);
        let started = (self.shared.clock.now(), self.shared.clock.monotonic());
        let result = catch_panic(self.shared.jobs.survey(cluster, repository)).await;
        // A slow survey must not replace the result of a later one.
        if board.is_checked_after(cluster, repository, started.1) {
            return result.ok();
        }
        let survey = match result {
            Ok(survey) => {
                for drill in &survey.drills {
                    board.record_drill(cluster, repository, *drill, drill.started >= self.started);
                }
                if board.request_backup_of_files(
                    cluster,
                    repository,
                    &survey,
                    self.shared.clock.monotonic(),
                ) {
                    let what = if survey.evidence.has_newer_keys { "recipients" } else { "files" };
                    tracing::info!(%cluster, repository, "this host has {what} that the repository lacks; taking a backup");
                }
                board.record_survey(cluster, repository, &survey);
                Some(survey)
            }
            Err(failure) => {
                if board.record_survey_failure(cluster, repository, &failure) {
                    tracing::warn!(%cluster, repository, error = failure.error, "cannot list the backups in the store");
                }
                None
            }
        };
        self.renew_verdict(repository);
        board.record_check(cluster, repository, started);
        survey
    }

    /// Whether the store says that a slot was done whose time has not come: some clock was far ahead. A backup is then
    /// made outside of the schedule, rather than none until that time.
    async fn is_done_in_the_future(&self, repository: &str) -> bool {
        let latest =
            self.shared.clock.now().saturating_add(SLOT_AHEAD_MAX).unwrap_or(Timestamp::MAX);
        let survey = self.unless_stopped(self.survey(repository)).await.flatten();
        let ahead = survey.and_then(|s| s.last_scheduled).filter(|slot| *slot > latest);
        if let Some(slot) = ahead {
            tracing::warn!(cluster = %self.plan.cluster, repository, %slot, "a future scheduled backup is marked as done: a clock was wrong");
        }
        ahead.is_some()
    }

    async fn succeeded(&self, repository: &str, slot: Option<Timestamp>, made: &MadeBackup) {
        let (cluster, backup) = (&self.plan.cluster, made.backup);
        let was_requested = self.shared.board.close_backup_request(cluster, repository);
        self.shared.board.record_backup(cluster, repository, made);
        if was_requested || self.lacks_verification(repository) {
            self.shared.board.request_verification(cluster, repository, backup.name);
        }
        tracing::info!(
            %cluster, repository, backup = %backup.name, revision = backup.revision.0, bytes = backup.bytes,
            stored_bytes = backup.stored_bytes, seconds = made.took.as_secs_f64(), "backup done"
        );
        if made.in_new_repository {
            self.shared.board.record_new_repository(cluster, repository);
        }
        let event = HookMessage {
            scheduled_for: slot,
            backups: vec![backup.name.to_string()],
            revision: Some(backup.revision),
            bytes: Some(backup.bytes),
            ..HookMessage::of_place(
                HookEvent::Success,
                cluster,
                repository,
                self.shared.clock.now(),
            )
        };
        match made.to_failure() {
            None => self.shared.hooks.tell(&event),
            // The backup is stored, so it is not retried.
            Some(failure) => {
                self.shared.board.record_failure(cluster, repository, &failure);
                self.log_failure(repository, slot, &failure, true);
            }
        }
        if self.plan.prune {
            self.prune(repository).await;
        }
        self.shared.board.request_survey(cluster, repository);
    }

    async fn prune(&self, repository: &str) {
        let (cluster, board) = (&self.plan.cluster, &self.shared.board);
        let work = catch_panic(self.shared.jobs.prune(cluster, repository));
        // What is left of it goes after the next backup.
        let Some(result) = self.unless_giving_way(work).await else { return };
        match result {
            Ok(pruned) => {
                board.record_prune(cluster, repository, self.shared.clock.now(), &pruned);
                let (removed, locked) = (pruned.removed.len(), pruned.count_locked());
                tracing::info!(%cluster, repository, removed, freed_bytes = pruned.bytes_freed, locked, "pruned");
            }
            Err(failure) => {
                board.record_prune_failure(cluster, repository, &failure);
                tracing::error!(%cluster, repository, reason = failure.reason.name(), error = failure.error, "pruning failed");
            }
        }
    }

    fn log_failure(
        &self,
        repository: &str,
        slot: Option<Timestamp>,
        failure: &Failure,
        last: bool,
    ) {
        let due = slot.map(tracing::field::display);
        let (cluster, reason, error) = (&self.plan.cluster, failure.reason.name(), &failure.error);
        if failure.reason == FailureReason::Stopped {
            // Whoever stops the daemon or changes its settings knows; the next runner catches up.
            tracing::info!(%cluster, repository, slot = due, error, "backup abandoned");
            return;
        }
        if !last {
            tracing::warn!(%cluster, repository, slot = due, reason, error, "backup failed; will retry");
            return;
        }
        tracing::error!(%cluster, repository, slot = due, reason, error, help = in_settings(&failure.advice), "backup failed");
        self.send_failure_event(repository, slot, failure);
    }

    fn send_failure_event(&self, repository: &str, slot: Option<Timestamp>, failure: &Failure) {
        let event = HookMessage {
            scheduled_for: slot,
            reason: Some(failure.reason.name()),
            error: Some(failure.error.clone()),
            ..HookMessage::of_place(
                HookEvent::Failure,
                &self.plan.cluster,
                repository,
                self.shared.clock.now(),
            )
        };
        self.shared.hooks.tell(&event);
    }

    fn is_stopped(&self) -> bool {
        *self.directive.borrow() != RunnerDirective::Run
    }

    /// Sleeps, but not longer than until the clock should be looked at again.
    async fn sleep(&self, wait: Duration) {
        self.sleep_whole(wait.min(WAKE)).await;
    }

    /// Sleeps, but wakes when work is requested of the cluster.
    async fn sleep_until_request(&self, wait: Duration, requests: &mut watch::Receiver<()>) {
        select(pin!(self.sleep_whole(wait)), pin!(requests.changed())).await;
    }

    async fn sleep_whole(&self, wait: Duration) {
        self.unless_stopped(self.shared.clock.sleep(wait)).await;
    }

    async fn unless_stopped<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        self.unless_told(|directive| directive != RunnerDirective::Run, work).await
    }

    async fn unless_giving_way<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        self.unless_told(|directive| directive == RunnerDirective::GiveWay, work).await
    }

    /// Does the work, and drops it when a directive comes that ends it.
    async fn unless_told<T>(
        &self,
        ends: impl Fn(RunnerDirective) -> bool,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        let mut directive = self.directive.clone();
        let told = async {
            // An error means that nobody can direct this runner any more: then it is at its end too.
            let _ = directive.wait_for(|directive| ends(*directive)).await;
        };
        match select(pin!(work), pin!(told)).await {
            Either::Left((done, _)) => Some(done),
            Either::Right(_) => None,
        }
    }
}

/// What has come to its end.
enum RunnerStep {
    /// A store was asked which slot is done.
    Answered(usize, Option<Option<Timestamp>>),
    /// A repository has its backup.
    Done(usize),
    /// The store says that a slot in the future is done.
    OutOfSchedule(usize),
    /// A repository has no backup.
    Failed(usize, Failure),
    /// A dependency that may have caused a failure is available, or the runner is stopping.
    Probed { index: usize, dependency: Dependency, has_recovered: bool },
    /// The daemon was stopped before, or no store is reachable.
    NotBegun,
    /// An attempt is over everywhere.
    Over,
}

fn abandoned_for_reload() -> Failure {
    Failure {
        reason: FailureReason::Stopped,
        error: "the store was not responding when the settings were reloaded".to_owned(),
        advice: advise!("no action needed: the next backup uses the new settings"),
        retryable: true,
    }
}

/// A fault in one cluster's work must not end the others'.
async fn catch_panic<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    match AssertUnwindSafe(work).catch_unwind().await {
        Ok(result) => result,
        Err(panic) => Err(Failure::of_caught(panic)),
    }
}

fn time_until(now: Timestamp, start: Timestamp) -> Duration {
    Duration::try_from(start.duration_since(now)).unwrap_or(Duration::ZERO)
}
