//! Sets marks, on points that can be restored.

use crate::{Doubt, HistoryAccess, HistoryError, RestorePoint};
use jiff::Timestamp;
use kube_encryption::Keyring;
use repository::{
    RepositoryError,
    history::{HistoryCatalog, Mark, SegmentName},
    keep::PinName,
};
use std::{collections::BTreeSet, time::Duration};
use tokio::time::Instant;

/// Waits for a segment that has every write that etcd had acknowledged when the wait started.
///
/// The times of changes cannot show that: they are those of their arrival, however late it was.
/// Nor can a segment that was already stored, because its clock may have been ahead.
struct CatchUp {
    started: Timestamp,
    seen: BTreeSet<SegmentName>,
    /// The end of the first new segment that was dated in the future. A confirmation that is also
    /// in the future must be later than this.
    ahead: Option<Timestamp>,
}

impl CatchUp {
    /// Returns true if a new segment with this confirmation has all the writes.
    fn is_confirmed(&mut self, caught_up: Timestamp, until: Timestamp, now: Timestamp) -> bool {
        if caught_up <= now {
            return caught_up >= self.started;
        }
        caught_up > *self.ahead.get_or_insert(until)
    }
}

fn list_segments(catalog: &HistoryCatalog) -> impl Iterator<Item = SegmentName> {
    catalog.timelines.iter().flat_map(|timeline| &timeline.segments).map(|segment| segment.name)
}

impl HistoryAccess {
    /// Marks a state that the cluster has during this call, once a capture has stored it. If the
    /// fingerprint of its users and roles is known, that includes a base which has them.
    pub async fn mark_present(
        &self,
        name: &PinName,
        auth_fingerprint: Option<u32>,
        patience: Duration,
    ) -> Result<Mark, HistoryError> {
        let (began, cluster) = (Instant::now(), self.cluster.clone());
        let mut catalog = self.repository.history(&cluster).await?;
        if catalog.timelines.is_empty() {
            return Err(HistoryError::NoHistory { cluster });
        }
        let (started, mut listed) = (Timestamp::now(), Instant::now());
        let seen = list_segments(&catalog).filter(|segment| segment.until >= started).collect();
        let mut catch_up = CatchUp { started, seen, ahead: None };
        let mut confirmed: Option<SegmentName> = None;
        while began.elapsed() < patience {
            catalog = self.poll_history(catalog, &mut listed).await?;
            confirmed = self.find_confirmed(&catalog, &mut catch_up).await?.or(confirmed);
            // Only the timeline that the cluster is on counts: a copy may be captured next to it.
            let current = catalog.timelines.last().map(|timeline| timeline.start.id);
            let Some(segment) = confirmed.filter(|segment| Some(segment.timeline) == current)
            else {
                continue;
            };
            let (listing, revision) =
                (self.repository.backups(&cluster).await?, segment.revisions.last);
            let has_base = catalog.stretches(&listing).iter().any(|stretch| {
                let base = &stretch.base_for(revision).manifest;
                let auth = auth_fingerprint.zip(base.etcd.auth_fingerprint);
                stretch.timeline.start.id == segment.timeline
                    && stretch.revisions.reaches(revision)
                    && (base.started >= started || auth.is_none_or(|(live, stored)| live == stored))
            });
            if has_base {
                let mark = Mark::new(segment.timeline, revision, Timestamp::now());
                self.repository.set_mark(&cluster, name, &mark).await?;
                return Ok(mark);
            }
        }
        Err(HistoryError::NotCaptured { cluster, waited: patience })
    }

    /// Reads the segments that are new, and returns the last one that has all the writes.
    async fn find_confirmed(
        &self,
        catalog: &HistoryCatalog,
        catch_up: &mut CatchUp,
    ) -> Result<Option<SegmentName>, HistoryError> {
        let mut confirmed = None;
        for segment in list_segments(catalog) {
            if segment.until < catch_up.started || !catch_up.seen.insert(segment) {
                continue;
            }
            let blocks = match self.repository.read_segment(&self.cluster, segment).await {
                Err(RepositoryError::Store(error)) if error.is_not_found() => continue,
                read => read?.0,
            };
            // A segment of several blocks is a merge or a recovered journal, so it is not new.
            if let [block] = &blocks[..]
                && catch_up.is_confirmed(block.index.caught_up, segment.until, Timestamp::now())
            {
                confirmed = Some(segment);
            }
        }
        Ok(confirmed)
    }

    /// Marks a point of history. Also returns the warnings about the choice of that point.
    pub async fn mark_point(
        &self,
        name: &PinName,
        point: &RestorePoint,
        keyring: Option<&Keyring>,
    ) -> Result<(Mark, Vec<String>), HistoryError> {
        let (warn, warnings) = std::sync::mpsc::channel();
        let warn = |doubt: Doubt| _ = warn.send(doubt.text);
        let point = &self.resolve_name(point).await?;
        let chosen = self.choose_point_with_keys(point, keyring, Timestamp::now(), &warn).await?;
        let lines = chosen.several_lines.map(|lines| lines.summarize());
        let warnings: Vec<_> = warnings.try_iter().chain(lines).collect();
        let Some(replay) = chosen.replay.filter(|_| chosen.is_exact) else {
            let what = [vec![format!("the point {point}")], warnings].concat().join("; ");
            return Err(HistoryError::NoSuchPoint { cluster: self.cluster.clone(), what });
        };
        let mark = Mark::new(replay.timeline, replay.revision, Timestamp::now());
        self.repository.set_mark(&self.cluster, name, &mark).await?;
        Ok((mark, warnings))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_that_is_ahead_must_confirm_twice() {
        let at = |second| Timestamp::from_second(second).unwrap();
        let mut catch_up = CatchUp { started: at(100), seen: BTreeSet::new(), ahead: None };
        let mut check = |caught_up, until| catch_up.is_confirmed(at(caught_up), at(until), at(110));
        assert!(!check(99, 105), "the capture is behind");
        assert!(!check(900, 901), "this may have been on its way when the wait started");
        assert!(!check(900, 905));
        assert!(check(902, 905));
        assert!(check(100, 105));
    }
}
