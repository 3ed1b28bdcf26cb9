//! Points in time, as people write them and as they like to read them.

use jiff::{Span, Timestamp, civil, tz::TimeZone};
use std::{fmt, str::FromStr};

/// A point in time on the command line: RFC 3339, a date, a date and time of the local zone, or so
/// long ago (`90m`, `7d`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment(pub Timestamp);

/// Nothing of these.
#[derive(Debug, PartialEq, Eq)]
pub struct NotAMoment;

impl fmt::Display for NotAMoment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("write 2026-11-22T16:44:24Z, 2026-11-22, 2026-11-22T16:44 (local time), or 36h, 7d (so long ago)")
    }
}

impl std::error::Error for NotAMoment {}

impl FromStr for Moment {
    type Err = NotAMoment;

    fn from_str(text: &str) -> Result<Self, NotAMoment> {
        Self::parse(text, Timestamp::now(), &TimeZone::system()).ok_or(NotAMoment)
    }
}

impl Moment {
    fn parse(text: &str, now: Timestamp, zone: &TimeZone) -> Option<Self> {
        if let Ok(timestamp) = text.parse() {
            return Some(Self(timestamp));
        }
        if let Ok(local) = text.parse::<civil::DateTime>() {
            return local.to_zoned(zone.clone()).ok().map(|zoned| Self(zoned.timestamp()));
        }
        let ago: Span = text.parse().ok()?;
        let then = now.to_zoned(zone.clone()).checked_sub(ago).ok()?.timestamp();
        (then <= now).then_some(Self(then))
    }
}

/// How long before `now`: `35s`, `12m`, `7h`, `3d`.
pub fn age(then: Timestamp, now: Timestamp) -> String {
    crate::humanize_age(now.as_second() - then.as_second())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(text: &str) -> Timestamp {
        text.parse().unwrap()
    }

    #[test]
    fn a_moment_is_written_as_people_write_it() {
        let now = at("2026-11-22T12:00:00Z");
        let berlin = TimeZone::get("Europe/Berlin").unwrap();
        for (text, expected) in [
            ("2026-11-20T01:02:03Z", "2026-11-20T01:02:03Z"),
            ("2026-11-20T01:02:03+02:00", "2026-11-19T23:02:03Z"),
            ("2026-11-20", "2026-11-19T23:00:00Z"),
            ("2026-11-20T10:30", "2026-11-20T09:30:00Z"),
            ("36h", "2026-11-21T00:00:00Z"),
            ("7d", "2026-11-15T12:00:00Z"),
            ("1h30m", "2026-11-22T10:30:00Z"),
        ] {
            assert_eq!(Moment::parse(text, now, &berlin), Some(Moment(at(expected))), "{text}");
        }
        for text in ["", "yesterday", "12", "-3h", "2026-13-01"] {
            assert_eq!(Moment::parse(text, now, &berlin), None, "{text}");
        }
    }
}
