//! A cluster that other hosts back up. The admin host knows it only from its repositories.

use super::{ClusterRunner, RunnerContext, WAKE, catch_panic};
use futures::future::{join_all, join4};
use std::time::Duration;
use tokio::sync::Semaphore;

/// The longest time between two listings, and the same during a problem.
const SURVEY_EVERY: Duration = Duration::from_mins(5);
const SURVEY_UNPROTECTED_EVERY: Duration = Duration::from_mins(1);

/// The time between two rounds of merging and pruning.
const UPKEEP_EVERY: Duration = Duration::from_hours(1);

/// How many listings and rounds of upkeep run at once, in all clusters.
static SURVEYS: Semaphore = Semaphore::const_new(32);
static UPKEEPS: Semaphore = Semaphore::const_new(4);

impl ClusterRunner {
    pub(super) async fn run_watched(&self) {
        let repositories = || self.plan.repositories.iter();
        let surveys = join_all(repositories().map(|name| self.watch_repository(name)));
        let upkeep = join_all(repositories().map(|name| self.run_upkeep(name)));
        join4(surveys, upkeep, self.run_verifications(), self.run_drills()).await;
    }

    /// Events follow only from a new listing. An old one would call every cluster silent.
    async fn watch_repository(&self, repository: &str) {
        let cluster = &self.plan.cluster;
        let RunnerContext { board, clock, hooks, .. } = &*self.shared;
        let mut requests = board.watch_requests(cluster);
        let survey = || async {
            let _turn = SURVEYS.acquire().await;
            self.survey(repository).await
        };
        while !self.is_stopped() && self.unless_stopped(survey()).await.is_some() {
            // The survey may show that a verification or a drill was missed.
            board.wake_runner(cluster);
            for event in board.take_news(cluster, repository, clock.now()) {
                hooks.tell(&event);
            }
            let due = clock.monotonic() + self.time_to_next_survey(repository);
            while let Some(left) = due.checked_sub(clock.monotonic())
                && !left.is_zero()
                && !self.is_stopped()
                && !board.take_survey_request(cluster, repository)
            {
                self.sleep_until_request(left.min(WAKE), &mut requests).await;
            }
        }
    }

    /// It is earlier than usual if the last backup becomes stale before that.
    fn time_to_next_survey(&self, repository: &str) -> Duration {
        let cluster = &self.plan.cluster;
        let RunnerContext { board, clock, .. } = &*self.shared;
        let age_limit = board.find_age_limit(cluster, repository, clock.now());
        let (limit, left) = age_limit.unwrap_or((Duration::MAX, Duration::MAX));
        let wait = match board.is_unprotected(cluster, repository) {
            true => limit.min(SURVEY_UNPROTECTED_EVERY),
            false => left.min(SURVEY_EVERY),
        };
        wait.max(Duration::from_secs(1))
    }

    async fn run_upkeep(&self, repository: &str) {
        let cluster = &self.plan.cluster;
        let round = || async {
            let _turn = UPKEEPS.acquire().await;
            if let Err(failure) =
                catch_panic(self.shared.jobs.merge_history(cluster, repository)).await
            {
                tracing::warn!(%cluster, repository, error = failure.error, "cannot merge history");
            }
            if self.plan.prune {
                self.prune(repository).await;
            }
        };
        while !self.is_stopped() {
            self.unless_stopped(round()).await;
            self.sleep_whole(UPKEEP_EVERY).await;
        }
    }
}
