//! Runs restore drills on their schedule, one at a time among all clusters.
//!
//! A slot is done once a drill of the configured point and servers has passed since, whoever ran
//! it. A drill that failed is repeated at the next slot, or after a reload or restart, which may
//! have corrected its cause.

use super::{ClusterRunner, RunnerDirective, WAKE, catch_panic, time_until};
use crate::{hooks::HookMessage, jobs::DrillResult};
use futures::{FutureExt, future::join_all};
use jiff::Timestamp;
use repository::drills::DrillFailure;
use settings::{HookEvent, Schedule, in_settings, schedule::Due};
use std::{pin::pin, time::Duration};

/// The longest random delay of a start. Daemons that share a repository start at different times,
/// so the later ones usually find the first one's report.
const JITTER_MAX: Duration = Duration::from_mins(10);

impl ClusterRunner {
    pub(super) async fn run_drills(&self) {
        let Some(mut schedule) = self.plan.drill.clone() else { return };
        let period = schedule.period(self.started).unwrap_or_default();
        schedule.jitter = JITTER_MAX.min(period.unsigned_abs() / 10);
        join_all(self.plan.repositories.iter().map(|name| self.run_drills_in(name, &schedule)))
            .await;
    }

    async fn run_drills_in(&self, repository: &str, schedule: &Schedule) {
        let (cluster, board) = (&self.plan.cluster, &self.shared.board);
        let (seed, mut requests, mut done) =
            (self.started.to_string(), board.watch_requests(cluster), None);
        while !self.is_stopped() {
            let now = self.shared.clock.now();
            let wait = match schedule.due(&seed, done, now) {
                // A missed slot waits for a backup, so that a new setup does not start with a failure.
                Due::Now(slot) if slot >= self.started || board.has_backup(cluster, repository) => {
                    self.drill(repository, slot).await;
                    done = Some(slot);
                    continue;
                }
                Due::At { start, .. } => time_until(now, start),
                Due::Now(_) | Due::Never => WAKE,
            };
            self.sleep_until_request(wait.min(WAKE), &mut requests).await;
        }
    }

    async fn drill(&self, repository: &str, slot: Timestamp) {
        let (cluster, board, clock) = (&self.plan.cluster, &self.shared.board, &self.shared.clock);
        let turn = async {
            let permit = self.shared.drills.acquire().await;
            let survey = self.survey(repository).await;
            (permit, survey, self.shared.jobs.has_passed_drill(cluster, repository, slot).await)
        };
        let Some((_permit, survey, has_passed)) = self.unless_stopped(turn).await else { return };
        if self.is_stopped() {
            return;
        }
        if has_passed {
            return tracing::info!(%cluster, repository, "drill skipped: one has passed since it was due");
        }
        // A new setup has missed nothing, and `init` is running its first drill at this time.
        let is_new_setup = survey.is_some_and(|survey| {
            survey.drills.is_empty() && survey.oldest_backup.is_none_or(|oldest| oldest > slot)
        });
        if self.plan.is_drill_best_effort && slot < self.started && is_new_setup {
            return;
        }
        tracing::info!(%cluster, repository, %slot, "drill started");
        let (started, mut directive) = (clock.now(), self.directive.clone());
        let stop = async move { _ = directive.wait_for(|it| *it != RunnerDirective::Run).await };
        let mut work = pin!(catch_panic(self.shared.jobs.drill(cluster, repository, stop.boxed())));
        // The process must not exit before the cleanup, but a reload need not wait for it.
        let mut ended = self.unless_stopped(work.as_mut()).await;
        if ended.is_none() && *self.directive.borrow() == RunnerDirective::Stop {
            ended = Some(work.await);
        }
        let (started, recovery_seconds, failure) = match ended {
            Some(Ok(report)) if report.passed => {
                for note in &report.notes {
                    tracing::info!(%cluster, repository, "drill: {note}");
                }
                for warning in &report.warnings {
                    tracing::warn!(%cluster, repository, "drill: {warning}");
                }
                (report.started, report.recovery_seconds, None)
            }
            Some(Ok(report)) if !self.is_stopped() => (report.started, None, report.failure),
            Some(Err(failure)) if !self.is_stopped() => {
                let cause = failure.to_drill_cause();
                let help = Some(in_settings(&failure.advice));
                (started, None, Some(DrillFailure { cause, message: failure.error, help }))
            }
            _ => return tracing::info!(%cluster, repository, "drill abandoned"),
        };
        if let Some(DrillFailure { cause, message, help }) = &failure
            && self.plan.is_drill_best_effort
            && !cause.is_damage()
        {
            return tracing::info!(%cluster, repository, help, "drill skipped: {message}");
        }
        let cause = failure.as_ref().map(|failure| failure.cause);
        board.record_drill(
            cluster,
            repository,
            DrillResult { started, recovery_seconds, cause },
            true,
        );
        board.request_survey(cluster, repository);
        let Some(DrillFailure { cause, message, help }) = failure else {
            return tracing::info!(%cluster, repository, recovery_seconds, "drill passed");
        };
        let error = format!("{}: {message}", cause.summary());
        tracing::error!(%cluster, repository, error, help, "drill failed");
        let event = HookMessage {
            scheduled_for: Some(slot),
            reason: Some("drill"),
            error: Some(error),
            ..HookMessage::of_place(HookEvent::Failure, cluster, repository, clock.now())
        };
        self.shared.hooks.tell(&event);
    }
}
