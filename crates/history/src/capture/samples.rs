//! Asks the watched members now and then for what no watch shows: their HashKV, and whether users or roles have changed.

use super::{
    CaptureActivity, CaptureEvent, STOP_PATIENCE,
    recording::{Observation, Recording},
};
use crate::Checkpoint;
use etcd_live::{Connection, Refusal};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};
use units::Revision;

/// etcd answers this question through its raft log, so it is not asked more often.
const AUTH_EVERY: Duration = Duration::from_secs(10);

impl Recording<'_> {
    pub(super) async fn keep_asking_hashes(&self) {
        let (options, mut hashed) = (&self.capture.job.options, Revision::UNSET);
        // The first answer comes early, for what an earlier capture has left unproved.
        let mut pause = options.hash_every.min(options.segment_age);
        loop {
            sleep(std::mem::replace(&mut pause, options.hash_every)).await;
            let revision = self.last_revision();
            if revision != hashed && self.ask_hashes(revision).await {
                hashed = revision;
            }
        }
    }

    pub(super) async fn keep_asking_auth(&self) {
        let (mut pause, mut has_warned) = (Duration::from_secs(1), false);
        loop {
            sleep(std::mem::replace(&mut pause, AUTH_EVERY)).await;
            let Some(connection) = self.list_watched().pop() else { continue };
            if let Some(fingerprint) = self
                .capture
                .report(CaptureActivity::AskAuth, connection.read_auth_fingerprint().await)
            {
                let is_limited = fingerprint.value != 0 && !fingerprint.covers_passwords;
                if is_limited && !has_warned {
                    (self.capture.tell)(CaptureEvent::AuthCheckLimited);
                }
                has_warned = is_limited;
                self.observe(Observation::AuthFingerprint(fingerprint.value)).await;
            }
        }
    }

    /// Waits for all that was written before the stop, and asks for the hashes that prove it.
    pub(super) async fn take_last_samples(&self) {
        let deadline = Instant::now() + STOP_PATIENCE;
        let has_caught_up = timeout_at(deadline, self.catch_up()).await.unwrap_or(false);
        let last = self.last_revision();
        if !has_caught_up {
            (self.capture.tell)(CaptureEvent::StoppedBehind(last));
        } else if timeout_at(deadline, self.ask_hashes(last)).await.is_err() {
            (self.capture.tell)(CaptureEvent::StoppedUnproved(last));
        }
    }

    /// Waits for the revision that the cluster has now. Returns whether a member has told it.
    async fn catch_up(&self) -> bool {
        for connection in self.list_watched() {
            let asked = Instant::now().into_std();
            let Ok(newest) = self.ask_newest(&connection).await else { continue };
            let _ = self.last.subscribe().wait_for(|last| *last >= newest.revision).await;
            self.observe(Observation::Newest(newest.revision, asked)).await;
            return true;
        }
        false
    }

    /// A hash reads the whole database, so the members are asked one after the other. Returns whether one has answered.
    async fn ask_hashes(&self, revision: Revision) -> bool {
        let mut has_answer = false;
        for connection in self.list_watched() {
            let answer = match connection.hash_kv(revision).await {
                Err(error)
                    if matches!(
                        error.refusal(),
                        Some(Refusal::FutureRevision | Refusal::Compacted)
                    ) =>
                {
                    None
                }
                answer => self.capture.report(CaptureActivity::AskHash, answer),
            };
            if let Some(answer) =
                answer.filter(|answer| answer.header.cluster_id == self.cluster_id)
            {
                let (compact_revision, member_id) =
                    (answer.compact_revision.0.max(0), answer.header.member_id.0);
                self.observe(Observation::Hash(Checkpoint {
                    revision: revision.0,
                    compact_revision,
                    hash: answer.hash,
                    member_id,
                }))
                .await;
                has_answer = true;
            }
        }
        has_answer
    }

    fn list_watched(&self) -> Vec<Connection> {
        self.watched.borrow().values().cloned().collect()
    }
}
