//! What a cluster's protection is measured against.

use jiff::{SignedDuration, Timestamp};
use settings::{ClusterSettings, HISTORY_LAG_ALLOWED, Schedule};
use std::{path::PathBuf, time::Duration};

/// The age at which a backup is stale if no schedule is known: one day, and time to finish.
const STALE_AFTER_DEFAULT: SignedDuration = SignedDuration::from_hours(26);

/// The highest `segment-age` that a capture accepts.
const SEGMENT_AGE_MAX: Duration = Duration::from_mins(5);

/// What is expected of one cluster in one repository. The default is for a cluster without a
/// configuration.
#[derive(Clone, Debug, Default)]
pub struct Expectations {
    /// When backups are due.
    pub schedule: Option<Schedule>,
    /// The age at which the last backup is stale. By default it follows from the schedule.
    pub stale_after: Option<Duration>,
    /// Whether history is recorded.
    pub history: ExpectedHistory,
    /// When verifications are due.
    pub verify: Option<Schedule>,
    /// When drills are due.
    pub drill: Option<Schedule>,
    /// The paths that the last backup must include.
    pub include: Vec<PathBuf>,
}

/// Whether history should be recorded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ExpectedHistory {
    /// It is recorded, with this segment age.
    Enabled(Duration),
    /// It is not recorded in this repository.
    Disabled,
    /// The cluster has no configuration.
    #[default]
    Unknown,
}

impl Expectations {
    /// The expectations of a cluster in the config file.
    pub fn configured(cluster: &ClusterSettings, repository: &str) -> Self {
        let is_history_here = cluster.history_repository() == Some(repository);
        Self {
            schedule: cluster.schedule.schedule().ok(),
            stale_after: cluster.stale_after.map(|span| span.0),
            history: match cluster.history.as_ref().filter(|_| is_history_here) {
                Some(history) => ExpectedHistory::Enabled(history.segment_age.0),
                None => ExpectedHistory::Disabled,
            },
            verify: cluster.verify.as_ref().and_then(|verify| verify.schedule().ok()),
            drill: cluster.drill.as_ref().and_then(|drill| drill.schedule().ok()),
            include: cluster.include.clone(),
        }
    }

    /// Returns the age limit if another backup should have followed the one at `last`.
    pub fn find_exceeded_age(&self, last: Timestamp, now: Timestamp) -> Option<SignedDuration> {
        let limit = match &self.schedule {
            Some(schedule) => schedule.stale_after(self.stale_after, last),
            None => self.stale_after.map(to_signed),
        };
        let limit = limit.unwrap_or(STALE_AFTER_DEFAULT);
        (now.duration_since(last) > limit).then_some(limit)
    }

    /// How old the latest point of history may be.
    pub(crate) fn history_lag(&self) -> SignedDuration {
        let longest = SEGMENT_AGE_MAX + HISTORY_LAG_ALLOWED;
        to_signed(match self.history {
            ExpectedHistory::Enabled(age) => age.saturating_add(HISTORY_LAG_ALLOWED),
            ExpectedHistory::Disabled => longest,
            // In a repository that `lifeboat copy` fills, history is as old as the last copy.
            ExpectedHistory::Unknown => self.stale_after.unwrap_or_default().max(longest),
        })
    }
}

fn to_signed(duration: Duration) -> SignedDuration {
    SignedDuration::try_from(duration).unwrap_or(SignedDuration::MAX)
}
