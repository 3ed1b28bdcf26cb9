//! What a cluster's protection is measured against.

use jiff::{SignedDuration, Timestamp};
use settings::{ClusterSettings, HISTORY_LAG_ALLOWED, Schedule};
use std::{path::PathBuf, time::Duration};

/// The age at which a backup is stale if no schedule is known: one day, and time to finish.
const STALE_AFTER_DEFAULT: SignedDuration = SignedDuration::from_hours(26);

/// The highest `segment-age` that a capture accepts.
const SEGMENT_AGE_MAX: SignedDuration = SignedDuration::from_mins(5);

/// What is expected of one cluster in one repository.
#[derive(Clone, Debug)]
pub(crate) struct Expectations {
    /// The age at which the last backup is stale.
    pub(crate) stale_after: SignedDuration,
    /// Whether an old backup is accepted while history shows that nothing was written since.
    pub(crate) accepts_idle: bool,
    pub(crate) history: ExpectedHistory,
    /// How old the latest point of history may be.
    pub(crate) history_lag: SignedDuration,
    pub(crate) verify: Option<Schedule>,
    pub(crate) drill: Option<Schedule>,
    /// The paths that the last backup must include.
    pub(crate) include: Vec<PathBuf>,
}

/// Whether history should be recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ExpectedHistory {
    Enabled,
    Disabled,
    /// The cluster has no configuration.
    Unknown,
}

impl Expectations {
    /// The expectations of a cluster without a configuration.
    pub(crate) fn unconfigured(stale_after: Option<Duration>) -> Self {
        let stale_after = stale_after.map(to_signed);
        Self {
            stale_after: stale_after.unwrap_or(STALE_AFTER_DEFAULT),
            accepts_idle: stale_after.is_none(),
            history: ExpectedHistory::Unknown,
            // In a repository that `lifeboat copy` fills, history is as old as the last copy.
            history_lag: stale_after
                .unwrap_or_default()
                .max(SEGMENT_AGE_MAX + to_signed(HISTORY_LAG_ALLOWED)),
            verify: None,
            drill: None,
            include: Vec::new(),
        }
    }

    /// The expectations that the daemon has of a cluster. `stale_after` overrides its setting.
    pub(crate) fn configured(
        cluster: &ClusterSettings,
        repository: &str,
        stale_after: Option<Duration>,
        last_backup: Timestamp,
    ) -> Self {
        let stale_after = stale_after.or(cluster.stale_after.map(|span| span.0));
        let schedule = cluster.schedule.schedule().ok();
        let stale_after = schedule.and_then(|it| it.stale_after(stale_after, last_backup));
        let is_history_here = cluster.history_repository() == Some(repository);
        let (history, segment_age) = match cluster.history.as_ref().filter(|_| is_history_here) {
            Some(history) => (ExpectedHistory::Enabled, to_signed(history.segment_age.0)),
            None => (ExpectedHistory::Disabled, SEGMENT_AGE_MAX),
        };
        Self {
            stale_after: stale_after.unwrap_or(STALE_AFTER_DEFAULT),
            accepts_idle: false,
            history,
            history_lag: segment_age.saturating_add(to_signed(HISTORY_LAG_ALLOWED)),
            verify: cluster.verify.as_ref().and_then(|verify| verify.schedule().ok()),
            drill: cluster.drill.as_ref().and_then(|drill| drill.schedule().ok()),
            include: cluster.include.clone(),
        }
    }
}

fn to_signed(duration: Duration) -> SignedDuration {
    SignedDuration::try_from(duration).unwrap_or(SignedDuration::MAX)
}
