//! Backups and history are read back at times of their own.

use super::{ClusterRunner, catch_panic, time_until};
use crate::hooks::HookMessage;
use settings::{HookEvent, schedule::Due};

impl ClusterRunner {
    /// Verifies by its schedule until it is told to stop.
    pub(super) async fn run_verifications(&self) {
        let Some((schedule, of)) = &self.plan.verify else { return };
        let (cluster, board) = (&self.plan.cluster, &self.shared.board);
        let repositories = || self.plan.repositories.iter();
        while !self.is_stopped() {
            let now = self.shared.clock.now();
            // What was done under earlier settings is known, so that reading them again does not do it again.
            let done = repositories().map(|name| board.verification_slot(cluster, name)).min();
            match schedule.due(cluster.as_str(), done.flatten(), now) {
                Due::Now(slot) => {
                    let is_left = |name: &&String| {
                        board.verification_slot(cluster, name).is_none_or(|done| done < slot)
                    };
                    for repository in repositories().filter(is_left) {
                        self.verify(repository, *of).await;
                        if !self.is_stopped() {
                            board.record_verification_slot(cluster, repository, slot);
                        }
                    }
                }
                Due::At { start, .. } => self.sleep(time_until(now, start)).await,
                Due::Never => self.sleep(super::WAKE).await,
            }
        }
    }

    fn report_damaged_history(&self, repository: &str, damage: &str) {
        let cluster = &self.plan.cluster;
        tracing::error!(%cluster, repository, "{damage}");
        let event = HookMessage {
            repository: Some(repository.to_owned()),
            reason: Some("history"),
            error: Some(damage.to_owned()),
            ..HookMessage::new(HookEvent::Damage, cluster.as_str(), self.shared.clock.now())
        };
        self.shared.hooks.tell(HookEvent::Damage, &event);
    }

    async fn verify(&self, repository: &str, of: u32) {
        if self.is_stopped() {
            return;
        }
        let _permit = self.shared.verifications.acquire().await;
        let (cluster, board) = (&self.plan.cluster, &self.shared.board);
        // It changes nothing but its own record, so it need not be waited for when the daemon stops.
        let work = catch_panic(self.shared.jobs.verify(cluster, repository, of));
        let Some(result) = self.unless_stopped(work).await else { return };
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
                        sound => tracing::info!(%cluster, repository, sound, "verified"),
                    }
                    return;
                }
                let damaged: Vec<_> = found.damaged.iter().map(ToString::to_string).collect();
                tracing::error!(%cluster, repository, ?damaged, "damaged backups");
                let event = HookMessage {
                    repository: Some(repository.to_owned()),
                    backups: damaged,
                    ..HookMessage::new(HookEvent::Damage, cluster.as_str(), now)
                };
                self.shared.hooks.tell(HookEvent::Damage, &event);
            }
            Err(failure) => {
                board.record_verification_failure(cluster, repository, &failure);
                tracing::error!(%cluster, repository, reason = failure.reason.name(), error = failure.error, "verification failed");
            }
        }
    }
}
