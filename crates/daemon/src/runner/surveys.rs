//! What stores hold, and what does not happen.

use super::{ClusterRunner, WAKE};
use crate::hooks::HookMessage;
use settings::HookEvent;
use std::time::Duration;

/// The time between two surveys of a store: a survey is a listing.
const SURVEY_EVERY: Duration = Duration::from_secs(900);

/// The same where history is captured. Its uploads show within seconds if the store fails.
const SURVEY_WITH_HISTORY_EVERY: Duration = Duration::from_hours(1);

/// The same while the store is unreachable, so that its alert ends soon after the outage.
const RETRY_EVERY: Duration = Duration::from_secs(60);

impl ClusterRunner {
    /// Asks a store what it has: now and then, and after each backup.
    pub(super) async fn run_surveys(&self, repository: &str) {
        let (cluster, board, clock) = (&self.plan.cluster, &self.shared.board, &self.shared.clock);
        let (mut requests, mut last) = (board.watch_requests(cluster), clock.monotonic());
        let mut has_requested_verification = false;
        let has_history = self.capture.as_ref().is_some_and(|it| it.repository == repository);
        while !self.is_stopped() {
            let is_unreachable = board.is_store_unreachable(cluster, repository);
            let every = match is_unreachable {
                true => RETRY_EVERY,
                false if has_history && !self.lacks_verification(repository) => {
                    SURVEY_WITH_HISTORY_EVERY
                }
                false => SURVEY_EVERY,
            };
            let left = (last + every).saturating_sub(clock.monotonic());
            if !board.take_survey_request(cluster, repository) && !left.is_zero() {
                self.sleep_until_request(left.min(RETRY_EVERY), &mut requests).await;
                continue;
            }
            let survey = self.unless_stopped(self.survey(repository)).await.flatten();
            last = clock.monotonic();
            // The next backup may be far off, or be created by another daemon.
            if let Some(newest) = survey.and_then(|survey| survey.newest)
                && left.is_zero()
                && self.lacks_verification(repository)
                && !std::mem::replace(&mut has_requested_verification, true)
            {
                board.request_verification(cluster, repository, newest.id);
            }
        }
    }

    /// Notices what does not happen.
    pub(super) async fn watch(&self) {
        while !self.is_stopped() {
            self.sleep(WAKE).await;
            if !self.is_stopped() {
                self.check_staleness();
                self.check_history_lag();
            }
        }
    }

    fn check_staleness(&self) {
        let now = self.shared.clock.now();
        let limit = |last| self.plan.schedule.stale_after(self.plan.stale_after, last);
        let (cluster, board) = (&self.plan.cluster, &self.shared.board);
        for repository in &self.plan.repositories {
            if let Some(after) =
                board.record_staleness(cluster, repository, (now, self.started), limit)
            {
                tracing::error!(%cluster, repository, longer_than = %after, "backup overdue: no recent backup succeeded");
                let event = HookMessage {
                    repository: Some(repository.clone()),
                    ..HookMessage::new(HookEvent::Stale, cluster.as_str(), now)
                };
                self.shared.hooks.tell(HookEvent::Stale, &event);
            }
        }
    }

    fn check_history_lag(&self) {
        let (cluster, now) = (&self.plan.cluster, self.shared.clock.now());
        for repository in &self.plan.repositories {
            if self.shared.board.record_history_lag(cluster, repository, now) {
                tracing::error!(%cluster, repository, "history is lagging: the latest changes cannot be restored");
                let event = HookMessage {
                    repository: Some(repository.clone()),
                    reason: Some("history"),
                    ..HookMessage::new(HookEvent::Stale, cluster.as_str(), now)
                };
                self.shared.hooks.tell(HookEvent::Stale, &event);
            }
        }
    }
}
