//! Backups and history are read back at times of their own.

use super::{ClusterRunner, WAKE, catch_panic, time_until};
use crate::hooks::HookMessage;
use jiff::Timestamp;
use jobs::verify::VerifyScope;
use settings::{HookEvent, schedule::Due};
use std::time::Duration;

impl ClusterRunner {
    /// Verifies on request and by its schedule until it is told to stop.
    pub(super) async fn run_verifications(&self) {
        let (cluster, board) = (&self.plan.cluster, &self.shared.board);
        let mut requests = board.watch_requests(cluster);
        while !self.is_stopped() {
            for repository in &self.plan.repositories {
                let Some(id) = board.verification_request(cluster, repository) else { continue };
                self.verify(repository, VerifyScope::Backup(id)).await;
                if !self.is_stopped() {
                    board.close_verification_request(cluster, repository, id);
                }
            }
            self.verify_if_missed().await;
            if let Some(wait) = self.verify_if_due().await {
                self.sleep_until_request(wait.min(WAKE), &mut requests).await;
            }
        }
    }

    /// Whether verification is configured, but has never succeeded in this repository.
    pub(super) fn lacks_verification(&self, repository: &str) -> bool {
        self.plan.verify.is_some() && !self.shared.board.is_verified(&self.plan.cluster, repository)
    }

    /// Runs the last verification that was due before this runner started, unless one has
    /// succeeded since.
    async fn verify_if_missed(&self) {
        let Some((schedule, scope)) = &self.plan.verify else { return };
        let Some(slot) = schedule.at_or_before(self.started) else { return };
        let (cluster, board) = (&self.plan.cluster, &self.shared.board);
        for repository in &self.plan.repositories {
            if board.verification_slot(cluster, repository) < Some(slot)
                && board.has_missed_verification(cluster, repository, slot)
            {
                self.verify_slot(repository, scope, slot).await;
            }
        }
    }

    async fn verify_slot(&self, repository: &str, scope: &VerifyScope, slot: Timestamp) {
        self.verify(repository, scope.clone()).await;
        if !self.is_stopped() {
            self.shared.board.record_verification_slot(&self.plan.cluster, repository, slot);
        }
    }

    /// Runs the scheduled verification, or returns how long it is not due.
    async fn verify_if_due(&self) -> Option<Duration> {
        let Some((schedule, scope)) = &self.plan.verify else { return Some(WAKE) };
        let (cluster, board) = (&self.plan.cluster, &self.shared.board);
        let repositories = || self.plan.repositories.iter();
        let now = self.shared.clock.now();
        // What was done under earlier settings is known, so that reading them again does not do it
        // again.
        let done = repositories().map(|name| board.verification_slot(cluster, name)).min();
        let slot = match schedule.due(cluster.as_str(), done.flatten(), now) {
            Due::Now(slot) => slot,
            Due::At { start, .. } => return Some(time_until(now, start)),
            Due::Never => return Some(WAKE),
        };
        for repository in repositories() {
            if board.verification_slot(cluster, repository).is_none_or(|done| done < slot) {
                self.verify_slot(repository, scope, slot).await;
            }
        }
        None
    }

    fn report_damaged_history(&self, repository: &str, damage: &str) {
        let cluster = &self.plan.cluster;
        tracing::error!(%cluster, repository, "{damage}");
        let event = HookMessage {
            reason: Some("history"),
            error: Some(damage.to_owned()),
            ..HookMessage::of_place(HookEvent::Damage, cluster, repository, self.shared.clock.now())
        };
        self.shared.hooks.tell(&event);
    }

    async fn verify(&self, repository: &str, scope: VerifyScope) {
        if self.is_stopped() {
            return;
        }
        let turn = self.unless_stopped(self.shared.verifications.acquire());
        let Some(_permit) = turn.await else { return };
        let (cluster, board) = (&self.plan.cluster, &self.shared.board);
        // It changes nothing but its own record, so it need not be waited for when the daemon stops.
        let work = catch_panic(self.shared.jobs.verify(cluster, repository, scope));
        let Some(result) = self.unless_stopped(work).await else { return };
        board.request_survey(cluster, repository);
        match result {
            Ok(found) => {
                let now = self.shared.clock.now();
                board.record_verification(cluster, repository, now, &found);
                for damage in &found.damaged_history {
                    self.report_damaged_history(repository, damage);
                }
                if found.damaged.is_empty() {
                    match found.sound {
                        0 => tracing::warn!(%cluster, repository, "no backup to verify"),
                        sound if found.is_checksums_only => tracing::info!(
                            %cluster, repository, sound,
                            "verified stored sizes and checksums only: decrypting requires `identities`"
                        ),
                        sound => tracing::info!(%cluster, repository, sound, "verified"),
                    }
                    return;
                }
                let damaged: Vec<_> = found.damaged.iter().map(|(id, _)| id.to_string()).collect();
                tracing::error!(%cluster, repository, ?damaged, "damaged backups");
                let event = HookMessage {
                    backups: damaged,
                    ..HookMessage::of_place(HookEvent::Damage, cluster, repository, now)
                };
                self.shared.hooks.tell(&event);
            }
            Err(failure) => {
                board.record_verification_failure(cluster, repository, &failure);
                tracing::error!(%cluster, repository, reason = failure.reason.name(), error = failure.error, "verification failed");
            }
        }
    }
}
