//! Watches one member at a time, checks what it delivers, and goes on with the next one when it fails.

use super::{
    Backoff, CaptureActivity, CaptureEvent,
    pace::Pace,
    recording::{Divergence, Observation, Recording, RecordingEnd},
};
use crate::{Change, RevisionChanges};
use etcd_live::{Connection, Endpoint, LiveError, Refusal, WatchBatch, WatchStream, WatchedChange};
use etcd_schema::MemberId;
use futures::{StreamExt, stream};
use repository::history::RevisionRange;
use std::{
    collections::{BTreeSet, HashMap},
    time::Duration,
};
use tokio::time::{Instant, sleep};
use units::Revision;

/// One member's answers show that nothing has changed. While they arrive, the other member is asked
/// only this often, to notice if it hangs.
const STANDBY_PROBE_EVERY: Duration = Duration::from_secs(5);

/// After so many probes, a watch that is behind and delivers nothing is warned of.
const STALLED_PROBES_TOLD: u32 = 40;

/// After so many it is opened anew. That must not come early: a huge response may need minutes on a slow link, and
/// would begin again.
const STALLED_PROBES_MAX: u32 = 3600;

/// How long the TTL of a lease is remembered. Clients may choose the id of a lease that has ended for a new one.
const TTL_REMEMBERED: Duration = Duration::from_secs(10);

/// Why a member is no longer watched, if not for an error.
enum WatchEnd {
    /// The other watcher has this member.
    Taken,
    Stalled,
    /// It cannot deliver the revisions up to this one.
    Lost(Revision),
}

impl Recording<'_> {
    pub(super) async fn keep_watching(&self, number: usize) {
        const PAUSE_MAX: Duration = Duration::from_secs(2);
        let mut pause = Backoff::up_to(PAUSE_MAX);
        for endpoint in self.capture.job.endpoints.iter().cycle().skip(number) {
            if !self.watched.borrow().values().any(|watched| watched.endpoint() == endpoint) {
                let began = Instant::now();
                match self.watch_member(endpoint).await {
                    // While another member is watched, that may still deliver them.
                    Ok(WatchEnd::Lost(revision)) if self.watched.borrow().is_empty() => {
                        self.observe(Observation::Lost(revision)).await;
                    }
                    Ok(_) => {}
                    Err(error) => {
                        _ = self.capture.report(
                            CaptureActivity::Watch(endpoint.to_string()),
                            Err::<(), _>(error),
                        );
                    }
                }
                if began.elapsed() > PAUSE_MAX {
                    pause = Backoff::up_to(PAUSE_MAX);
                }
            }
            pause.wait().await;
        }
    }

    /// Each connection logs in anew, so a watch is never opened with a token that has run out.
    async fn watch_member(&self, endpoint: &Endpoint) -> Result<WatchEnd, LiveError> {
        let connection = self.capture.job.connector.connect(endpoint).await?;
        let asked = Instant::now().into_std();
        let newest = self.ask_newest(&connection).await?;
        self.observe(Observation::Newest(newest.revision, asked)).await;
        let member = newest.member_id;
        if self.watched.borrow().contains_key(&member) {
            return Ok(WatchEnd::Taken);
        }
        self.watched.borrow_mut().insert(member, connection);
        self.delivered.borrow_mut().insert(member, self.last_revision());
        let watcher = MemberWatcher { recording: self, member };
        let end = tokio::select! {
            end = watcher.forward_changes() => end,
            end = watcher.keep_probing() => end,
        };
        self.delivered.borrow_mut().remove(&member);
        let connection = self.watched.borrow_mut().remove(&member);
        if let (Ok(WatchEnd::Lost(revision)), Some(connection)) = (&end, connection) {
            self.end_if_bumped(&connection, *revision).await?;
        }
        if end.is_err() && self.watched.borrow().is_empty() {
            self.observe(Observation::Disconnected).await;
        }
        end
    }

    /// Asks for the cluster's revision. If the cluster has left the timeline, this ends the recording and does not return.
    ///
    /// The watch's own progress messages are not used: they overtake events before etcd 3.4.25 and 3.5.8, and they speak only
    /// for one member, which may be behind.
    pub(super) async fn ask_newest(
        &self,
        connection: &Connection,
    ) -> Result<etcd_live::Header, LiveError> {
        let recorded = self.last_revision();
        let header = connection.read_agreed_header().await?;
        if header.cluster_id != self.cluster_id {
            self.end(RecordingEnd::Interrupted);
        } else if header.revision < recorded {
            self.end(RecordingEnd::Diverged(Divergence::rolled_back(format!(
                "the cluster's revision went back from {recorded} to {}",
                header.revision
            ))));
        } else {
            return Ok(header);
        }
        std::future::pending().await
    }
}

struct MemberWatcher<'r> {
    recording: &'r Recording<'r>,
    member: MemberId,
}

impl MemberWatcher<'_> {
    fn connection(&self) -> Connection {
        self.recording.watched.borrow()[&self.member].clone()
    }

    fn delivered(&self) -> Revision {
        self.recording.delivered.borrow()[&self.member]
    }

    /// etcd takes a watch from its compact revision, though that revision may no longer be whole. So the first revision of a
    /// watch is thrown away, and the watch begins early enough to see the last recorded one again: it must be the same.
    async fn forward_changes(&self) -> Result<WatchEnd, LiveError> {
        let (capture, connection, after) =
            (self.recording.capture, self.connection(), self.delivered());
        let mut from = Revision(after.0 - 1).max(Revision::FIRST);
        let mut stream = self.watch_from(from).await?;
        // Whether the next response starts with revisions that are already recorded.
        let mut is_repeating = true;
        let mut discarded = from;
        capture
            .troubles
            .borrow_mut()
            .remove(&CaptureActivity::Watch(connection.endpoint().to_string()));
        (capture.tell)(CaptureEvent::Watching { endpoint: connection.endpoint().clone(), after });
        self.recording.note_new_watch();
        let (mut ttls, mut ttls_since) = (HashMap::new(), Instant::now());
        loop {
            let mut revisions = match stream.next().await? {
                WatchBatch::Revisions(revisions) => revisions,
                WatchBatch::Compacted(compacted)
                    if from < compacted && compacted <= self.delivered() =>
                {
                    from = self.delivered();
                    discarded = from;
                    self.recording.is_joined.send_replace(true);
                    drop(stream);
                    stream = self.watch_from(from).await?;
                    continue;
                }
                WatchBatch::Compacted(compacted) => return Ok(WatchEnd::Lost(compacted)),
                WatchBatch::TooLarge => {
                    drop(stream);
                    // The repeated revisions may be the cause, so try without them first.
                    if !is_repeating {
                        self.skip_response().await?;
                    }
                    is_repeating = false;
                    discarded = self.delivered();
                    from = discarded.saturating_add(1);
                    self.recording.is_joined.send_replace(true);
                    stream = self.watch_from(from).await?;
                    continue;
                }
            };
            is_repeating &= revisions.is_empty();
            // No revision was discarded, so the first one is complete only if it is not compacted.
            if discarded < from && revisions.first().is_some_and(|(first, _)| *first == from) {
                let compacted = self.connection().find_compact_revision(discarded).await?;
                if compacted >= from {
                    return Ok(WatchEnd::Lost(compacted));
                }
            }
            let received = Instant::now().into_std();
            revisions.retain(|(revision, _)| *revision > discarded);
            let (before, mut delivered) = (self.delivered(), self.delivered());
            let behind_gap = cut_at_gap(&mut revisions, &mut delivered);
            if ttls_since.elapsed() > TTL_REMEMBERED {
                (ttls, ttls_since) = (HashMap::new(), Instant::now());
            }
            self.ask_ttls(&revisions, &mut ttls).await;
            let revisions = revisions
                .into_iter()
                .map(|(revision, changes)| (revision, add_ttls(changes, &ttls)));
            self.recording
                .observe(Observation::Revisions(revisions.collect(), received, after))
                .await;
            self.recording.delivered.borrow_mut().insert(self.member, delivered);
            match behind_gap {
                // Only a gap at the very beginning of a watch is in the member's data. Any other may be a fault of this watch.
                Some(next) if (before, delivered) == (after, after) => {
                    return Ok(WatchEnd::Lost(next));
                }
                Some(_) => return Ok(WatchEnd::Stalled),
                None => {}
            }
        }
    }

    async fn watch_from(&self, from: Revision) -> Result<WatchStream, LiveError> {
        let limit = self.recording.capture.job.response_bytes_max;
        self.connection().watch_all_with_limit(from, limit).await
    }

    /// Moves past a response that is too large. Its revisions are unknown, so the gap reaches the
    /// cluster's current revision.
    async fn skip_response(&self) -> Result<(), LiveError> {
        let (recording, after) = (self.recording, self.delivered());
        let newest = recording.ask_newest(&self.connection()).await?.revision;
        let mut skipped = recording.last_revision();
        // If the other watcher is ahead, it has recorded or skipped some of them.
        if skipped <= after {
            let bytes_max = recording.capture.job.response_bytes_max as u64;
            (recording.capture.tell)(CaptureEvent::ResponseTooLarge { after, bytes_max });
            recording.observe(Observation::Lost(newest)).await;
            skipped = newest;
        }
        recording.delivered.borrow_mut().insert(self.member, skipped);
        Ok(())
    }

    /// Adds the TTLs of leases that are new. One that cannot be had does not hold up the changes for long.
    async fn ask_ttls(
        &self,
        revisions: &[(Revision, Vec<WatchedChange>)],
        ttls: &mut HashMap<i64, i64>,
    ) {
        const TRIES: usize = 3;
        const REQUESTS_PARALLEL: usize = 32;
        for _ in 0..TRIES {
            let unrecorded =
                revisions.iter().filter(|(revision, _)| *revision > self.recording.last_revision());
            let leases = unrecorded.flat_map(|(_, changes)| changes).map(|change| change.lease);
            let unknown: BTreeSet<_> =
                leases.filter(|lease| *lease != 0 && !ttls.contains_key(lease)).collect();
            if unknown.is_empty() {
                return;
            }
            let connection = &self.connection();
            let asked = unknown.into_iter().map(|lease| async move {
                connection.read_granted_ttl(lease).await.map(|ttl| (lease, ttl))
            });
            let mut answers = stream::iter(asked).buffer_unordered(REQUESTS_PARALLEL);
            while let Some((lease, ttl)) = answers
                .next()
                .await
                .and_then(|answer| self.recording.capture.report(CaptureActivity::AskLease, answer))
            {
                ttls.insert(lease, ttl);
            }
        }
    }

    /// Tells the recorder that silence means that nothing has happened, and notices a member or a watch that hangs.
    async fn keep_probing(&self) -> Result<WatchEnd, LiveError> {
        let (recording, mut stalled_probes, mut pause) =
            (self.recording, 0, Backoff::up_to(Duration::from_secs(30)));
        let mut asked = Instant::now().into_std();
        while stalled_probes < STALLED_PROBES_MAX {
            let before = self.delivered();
            let pace = Pace::current();
            sleep(pace.probe_interval()).await;
            let is_due = asked.elapsed() >= pace.stretch(STANDBY_PROBE_EVERY);
            if stalled_probes == 0 && !is_due && self.is_standby(pace) {
                continue;
            }
            let connection = self.connection();
            asked = Instant::now().into_std();
            let newest = match recording.ask_newest(&connection).await {
                // A running watch outlives its token, its role and its user, and is worth keeping.
                Err(error) if error.is_denied() => self.log_in_again(connection.endpoint()).await,
                // So it is during an election. If the member is cut off, it ends the watch itself.
                Err(error) if matches!(error.refusal(), Some(Refusal::NoAgreement(_))) => {
                    Err(error)
                }
                newest => Ok(newest?),
            };
            let Some(newest) = recording.capture.report(CaptureActivity::AskRevision, newest)
            else {
                pause.wait().await;
                continue;
            };
            recording.last_probe.set(Some((self.member, asked)));
            recording.observe(Observation::Newest(newest.revision, asked)).await;
            let is_stalled = newest.revision > before && self.delivered() == before;
            stalled_probes = if is_stalled { stalled_probes + 1 } else { 0 };
            if stalled_probes == STALLED_PROBES_TOLD {
                let revisions = RevisionRange { after: before, last: newest.revision };
                (recording.capture.tell)(CaptureEvent::Behind {
                    endpoint: connection.endpoint().clone(),
                    revisions,
                });
            }
        }
        Ok(WatchEnd::Stalled)
    }

    /// Returns true if the other member has just answered a probe.
    fn is_standby(&self, pace: Pace) -> bool {
        let (last, recent) = (self.recording.last_probe.get(), pace.probe_interval() * 3 / 2);
        last.is_some_and(|(member, asked)| member != self.member && asked.elapsed() < recent)
    }

    async fn log_in_again(&self, endpoint: &Endpoint) -> Result<etcd_live::Header, LiveError> {
        let connection = self.recording.capture.job.connector.connect(endpoint).await?;
        let newest = self.recording.ask_newest(&connection).await?;
        self.recording.watched.borrow_mut().insert(self.member, connection);
        Ok(newest)
    }
}

/// Keeps the revisions before the first gap, moves `delivered` to their end, and returns the revision behind the gap.
fn cut_at_gap<T>(revisions: &mut Vec<(Revision, T)>, delivered: &mut Revision) -> Option<Revision> {
    for (at, &(revision, _)) in revisions.iter().enumerate() {
        if revision > delivered.saturating_add(1) {
            revisions.truncate(at);
            return Some(revision);
        }
        *delivered = revision.max(*delivered);
    }
    None
}

pub(crate) fn add_ttls(changes: Vec<WatchedChange>, ttls: &HashMap<i64, i64>) -> RevisionChanges {
    let changes = changes.into_iter().map(|change| Change {
        record: change.record.into(),
        is_delete: change.is_delete,
        lease_ttl: ttls.get(&change.lease).copied().unwrap_or(0),
    });
    RevisionChanges { changes: changes.collect() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_behind_a_gap_is_passed_on() {
        let cut = |numbers: &[i64]| {
            let (mut revisions, mut delivered) =
                (numbers.iter().map(|number| (Revision(*number), ())).collect(), Revision(5));
            let behind = cut_at_gap(&mut revisions, &mut delivered);
            (revisions.len(), delivered.0, behind.map(|revision| revision.0))
        };
        assert_eq!(cut(&[5, 6, 7]), (3, 7, None));
        assert_eq!(cut(&[6, 7, 6, 8]), (4, 8, None));
        assert_eq!(cut(&[6, 8, 7]), (1, 6, Some(8)));
        assert_eq!(cut(&[7]), (0, 5, Some(7)));
    }
}
