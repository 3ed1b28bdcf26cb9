//! History that two clusters have written under one name.
//!
//! A clone has the cluster ID and the past of its original, so both captures resume one timeline.
//! A capture or a verification that notices this stores `timelines/<timeline>.shared`. Every
//! listing shows the note, and earlier releases ignore it.

use super::{BASE_SKEW_MAX, HistoryCatalog, TimelineHistory, TimelineId, find_latest};
use crate::{
    ClusterName, Repository, RepositoryError,
    layout::history_folder,
    listing::Listing,
    repository::{FORMAT, accept_existing, create_json},
};
use jiff::{SignedDuration, Timestamp};

const NOTE_SUFFIX: &str = ".shared";

/// A capture that has stored nothing for this long is not running.
const STOPPED_AFTER: SignedDuration = SignedDuration::from_mins(15);

/// An older `--first-after-reset` is assumed to be about something else.
const CONFIRMED_FOR: SignedDuration = SignedDuration::from_hours(1);

/// Two timelines must be live together for longer than a restore or a clock difference explains.
pub const OVERLAP_MIN: SignedDuration = SignedDuration::from_mins(30);

/// How long after one of them has ended that still matters.
const OVERLAP_REPORTED_FOR: SignedDuration = SignedDuration::from_hours(48);

pub(super) fn parse_note(path: &str) -> Option<TimelineId> {
    TimelineId::from_name(path.strip_suffix(NOTE_SUFFIX)?.rsplit_once('/')?.1)
}

impl Repository {
    /// Records that the timeline has data from two clusters. Repeating it is not an error.
    pub async fn note_shared_timeline(
        &self,
        cluster: &ClusterName,
        timeline: TimelineId,
    ) -> Result<(), RepositoryError> {
        let path = format!("{}timelines/{timeline}{NOTE_SUFFIX}", history_folder(cluster));
        let note = serde_json::json!({"format": FORMAT});
        Ok(create_json(self.store(), &path, &note).await.or_else(accept_existing)?)
    }
}

impl HistoryCatalog {
    /// Lists the pairs of timelines that may recently have been live together, the one that ended
    /// first in front. Names cannot tell that from a rollback.
    pub fn list_overlapping(
        &self,
        listing: &Listing,
        now: Timestamp,
    ) -> Vec<[&TimelineHistory; 2]> {
        let mut pairs = Vec::new();
        for (at, first) in self.timelines.iter().enumerate() {
            for second in &self.timelines[at + 1..] {
                let mut pair = [first, second];
                pair.sort_by_key(|timeline| timeline.last_live());
                let (began, end) =
                    (first.start.id.began.max(second.start.id.began), pair[0].last_live());
                if end.duration_since(began) >= OVERLAP_MIN
                    && now.duration_since(end) < OVERLAP_REPORTED_FOR
                    && !listing.began_anew_after(end)
                {
                    pairs.push(pair);
                }
            }
        }
        pairs
    }

    /// Returns when the successor of a timeline with data from two clusters starts: with a recent
    /// backup that `--first-after-reset` has confirmed. That backup then never confirms the successor.
    pub fn find_confirmation(
        &self,
        timeline: TimelineId,
        listing: &Listing,
        now: Timestamp,
    ) -> Option<Timestamp> {
        let backups = listing.began_anew.iter().filter_map(|id| listing.get(*id));
        let started = backups.map(|backup| backup.manifest.started).max()?;
        let is_confirmed = self.shared.contains(&timeline)
            && started.duration_since(timeline.began) > BASE_SKEW_MAX
            && now.duration_since(started).abs() < CONFIRMED_FOR;
        is_confirmed.then_some(started.min(now))
    }

    /// Finds a timeline with data from two clusters that is the current one, or that has the latest
    /// point. Once its captures have stopped, a confirmed backup replaces it.
    pub fn find_shared_timeline(&self, listing: &Listing) -> Option<TimelineId> {
        if self.shared.is_empty() {
            return None;
        }
        let stretches = self.stretches(listing);
        let current = self.timelines.last().filter(|last| last.superseded.is_none());
        let latest = find_latest(&stretches).map(|stretch| stretch.timeline);
        let is_replaced = |timeline: &TimelineHistory| {
            let stopped = timeline.last_live().checked_add(STOPPED_AFTER);
            stopped.is_ok_and(|stopped| listing.began_anew_after(stopped))
        };
        for timeline in [current, latest].into_iter().flatten() {
            if self.shared.contains(&timeline.start.id) && !is_replaced(timeline) {
                return Some(timeline.start.id);
            }
        }
        None
    }
}
