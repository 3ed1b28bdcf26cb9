//! The period that an audit covers.

use advice::{Advice, Explain, FailureKind, advise};
use jiff::{SignedDuration, Timestamp};
use serde::Serialize;

const DEFAULT_LENGTH: SignedDuration = SignedDuration::from_hours(30 * 24);

/// A time range that is not empty, and does not reach into the future.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Period {
    /// Its start, which it includes.
    pub since: Timestamp,
    /// Its end, which it excludes.
    pub until: Timestamp,
}

/// The requested period has no time that has passed.
#[derive(Debug, thiserror::Error)]
#[error("the period is empty: its start, {since:.0}, is not before {until:.0}")]
pub struct EmptyPeriod {
    since: Timestamp,
    until: Timestamp,
}

impl Explain for EmptyPeriod {
    fn kind(&self) -> FailureKind {
        FailureKind::Settings
    }

    fn advice(&self) -> Advice {
        advise!("choose a start in the past, and an end after it")
    }
}

impl Period {
    /// By default, it ends now and lasts 30 days.
    pub fn new(
        since: Option<Timestamp>,
        until: Option<Timestamp>,
        now: Timestamp,
    ) -> Result<Self, EmptyPeriod> {
        let until = until.map_or(now, |until| until.min(now));
        let since = since.unwrap_or(until.checked_sub(DEFAULT_LENGTH).unwrap_or(Timestamp::MIN));
        if since < until { Ok(Self { since, until }) } else { Err(EmptyPeriod { since, until }) }
    }

    pub(crate) fn contains(self, time: Timestamp) -> bool {
        (self.since..self.until).contains(&time)
    }
}
