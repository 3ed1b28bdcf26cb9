//! What stores hold, and what does not happen.

use super::{ClusterRunner, RunnerContext, WAKE};
use std::time::Duration;

/// The time between two surveys of a store: a survey is a listing.
const SURVEY_EVERY: Duration = Duration::from_secs(900);

/// The same where history is captured. Its uploads show within seconds if the store fails.
const SURVEY_WITH_HISTORY_EVERY: Duration = Duration::from_hours(1);

/// The same during any problem, which another host or a command may have solved.
const SURVEY_UNPROTECTED_EVERY: Duration = Duration::from_mins(5);

/// The same while the store is unreachable or a remedy is awaited, so that the alert ends soon.
const RETRY_EVERY: Duration = Duration::from_secs(60);

/// The time between two checks of the control plane's files.
const FILES_EVERY: Duration = Duration::from_secs(5);

impl ClusterRunner {
    /// Requests a survey when the files on this host change. The survey decides about a backup.
    pub(super) async fn watch_files(&self) {
        let (cluster, RunnerContext { board, jobs, .. }) = (&self.plan.cluster, &*self.shared);
        let mut known = None;
        while let Some(Some(digest)) = self.unless_stopped(jobs.digest_files(cluster)).await {
            if known.replace(digest).is_some_and(|known| known != digest) {
                self.plan.repositories.iter().for_each(|name| board.request_survey(cluster, name));
            }
            self.sleep(FILES_EVERY).await;
        }
    }

    /// Asks a store what it has: now and then, and after each backup.
    pub(super) async fn run_surveys(&self, repository: &str) {
        let (cluster, board, clock) = (&self.plan.cluster, &self.shared.board, &self.shared.clock);
        let (mut requests, mut last) = (board.watch_requests(cluster), clock.monotonic());
        let mut has_requested_verification = false;
        let has_history = self.captures.iter().any(|capture| capture.repository == repository);
        while !self.is_stopped() {
            let is_urgent = board.is_store_unreachable(cluster, repository)
                || board.awaits_remedy(cluster, repository);
            let every = match is_urgent {
                true => RETRY_EVERY,
                false if board.is_unprotected(cluster, repository) => SURVEY_UNPROTECTED_EVERY,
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
            self.store_report(repository, survey.is_some()).await;
            self.back_up_changed_cluster(repository);
            // The next backup may be far off, or be created by another daemon.
            if let Some(newest) = survey.and_then(|survey| survey.evidence.last_backup)
                && left.is_zero()
                && self.lacks_verification(repository)
                && !std::mem::replace(&mut has_requested_verification, true)
            {
                board.request_verification(cluster, repository, newest.name);
            }
        }
    }

    /// Stores what only this daemon knows. It must follow a survey, because it names the last backup.
    async fn store_report(&self, repository: &str, is_listed: bool) {
        let (cluster, RunnerContext { board, clock, jobs, .. }) =
            (&self.plan.cluster, &*self.shared);
        let due = board.take_report(cluster, repository, clock.now());
        let Some(report) = due.filter(|_| is_listed) else { return };
        match self.unless_stopped(jobs.store_report(cluster, repository, &report)).await {
            Some(Ok(())) => board.record_report(cluster, repository, report),
            Some(Err(failure)) => {
                tracing::warn!(%cluster, repository, error = failure.error, "cannot store this host's status in the repository");
            }
            None => {}
        }
    }

    fn back_up_changed_cluster(&self, repository: &str) {
        let (cluster, board) = (&self.plan.cluster, &self.shared.board);
        if board.take_change(cluster, repository) {
            tracing::warn!(%cluster, repository, "the last backup does not have this cluster's data; taking a backup");
            board.request_backup(cluster, repository);
        }
    }

    /// Probes etcd, and judges the evidence as it ages. The first events wait one turn, so that a
    /// daemon that has just started can catch up.
    pub(super) async fn watch(&self) {
        let cluster = &self.plan.cluster;
        let RunnerContext { board, clock, hooks, jobs, .. } = &*self.shared;
        while !self.is_stopped() {
            self.sleep(WAKE).await;
            let probe = self.unless_stopped(jobs.probe(cluster)).await.flatten();
            for repository in self.plan.repositories.iter().filter(|_| !self.is_stopped()) {
                let may_have_changed = probe
                    .clone()
                    .is_some_and(|probe| board.record_probe(cluster, repository, probe));
                self.renew_verdict(repository);
                if may_have_changed || board.has_new_report(cluster, repository, clock.now()) {
                    board.request_survey(cluster, repository);
                }
                for event in board.take_news(cluster, repository, clock.now()) {
                    hooks.tell(&event);
                }
            }
        }
    }

    pub(super) fn renew_verdict(&self, repository: &str) {
        let RunnerContext { board, clock, hooks, .. } = &*self.shared;
        if let Some(event) = board.judge(&self.plan.cluster, repository, clock.now()) {
            hooks.tell(&event);
        }
    }
}
