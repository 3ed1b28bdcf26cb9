//! The achieved RPO: the longest time in a period for which a cluster's writes were not stored.
//!
//! It follows from the names and manifests in the repository, so no segment is downloaded.

mod evidence;

#[cfg(test)]
mod tests;

pub(crate) use evidence::Evidence;

use crate::Period;
use evidence::Capture;
use jiff::{SignedDuration, Timestamp};
use serde::Serialize;

/// What a reader of the figures must know. Every report prints it.
pub const RPO_METHOD: &str = "The achieved RPO is the longest time without a new backup or history \
    segment. A segment counts at its end, and older history is merged into segments of an hour. \
    An upload that was over 10 s late counts when it arrived, and a copy counts as its original.";

/// A time range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Span {
    /// Its start.
    pub from: Timestamp,
    /// Its end.
    pub until: Timestamp,
}

impl Span {
    /// Its length, rounded up.
    pub fn seconds(self) -> i64 {
        let length = self.length();
        length.as_secs() + i64::from(length.subsec_nanos() > 0)
    }

    fn length(self) -> SignedDuration {
        self.until.duration_since(self.from)
    }

    fn contains(self, other: Self) -> bool {
        self.from <= other.from && other.until <= self.until
    }
}

/// What a repository shows about a cluster's RPO in a period.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct AchievedRpo {
    /// The RPO of the entire period, unless a part of it has no evidence.
    pub seconds: Option<i64>,
    /// The RPO of the part that has evidence, if there is one.
    pub measured_seconds: Option<i64>,
    /// When that was. It can start before the period.
    pub worst: Option<Span>,
    /// The longest time with neither a backup nor history. It is shorter than the RPO if that is
    /// the length of a merged segment.
    pub longest_gap_seconds: Option<i64>,
    /// The parts of the period that precede the oldest data, or whose backups were pruned.
    pub without_evidence: Vec<Span>,
}

impl AchievedRpo {
    pub(crate) fn measure(evidence: &Evidence, period: Period) -> Self {
        let first = evidence.captures.iter().map(|capture| capture.stored).min();
        let first = first.unwrap_or(Timestamp::MAX).min(period.until);
        let mut without_evidence = Vec::new();
        if period.since < first {
            without_evidence.push(Span { from: period.since, until: first });
        }
        let exposures = list_exposures(evidence, period, |capture| capture.stored);
        for exposure in exposures.iter().filter(|exposure| evidence.is_pruned(**exposure)) {
            let from = exposure.from.max(period.since);
            match without_evidence.last_mut() {
                Some(last) if from <= last.until => last.until = exposure.until,
                _ => without_evidence.push(Span { from, until: exposure.until }),
            }
        }
        let delays = evidence.delays.iter().copied();
        let delays = delays.filter(|delay| period.since < delay.until && delay.from < period.until);
        let find_longest = |exposures: Vec<Span>| {
            let measured = exposures.into_iter().filter(|exposure| !evidence.is_pruned(*exposure));
            measured.chain(delays.clone()).max_by_key(|exposure| exposure.length())
        };
        let worst = find_longest(exposures);
        let longest_gap =
            find_longest(list_exposures(evidence, period, |capture| capture.first_stored));
        let measured_seconds = worst.map(Span::seconds);
        Self {
            seconds: measured_seconds.filter(|_| without_evidence.is_empty()),
            measured_seconds,
            worst,
            longest_gap_seconds: worst.map(|_| longest_gap.map_or(0, Span::seconds)),
            without_evidence,
        }
    }

    /// The figure, with the time that it does not cover.
    pub fn describe(&self) -> String {
        let missing = self.without_evidence.iter().map(|span| span.seconds()).sum();
        match (self.seconds, self.measured_seconds) {
            (Some(seconds), _) => format!("at most {}", format_seconds(seconds)),
            (None, Some(seconds)) => format!(
                "unknown for {}, otherwise at most {}",
                format_seconds(missing),
                format_seconds(seconds)
            ),
            (None, None) => "unknown".to_owned(),
        }
    }
}

/// Lists the waits that overlap the period, each from the latest stored data until the next
/// capture. `counts_from` is the time from which a capture protects.
fn list_exposures(
    evidence: &Evidence,
    period: Period,
    counts_from: fn(&Capture) -> Timestamp,
) -> Vec<Span> {
    let captures = evidence.captures.iter();
    let mut steps = Vec::from_iter(captures.map(|capture| (counts_from(capture), capture.covers)));
    steps.push((period.until, period.until));
    steps.sort();
    let mut exposures = Vec::new();
    let mut covered = None;
    for (time, covers) in steps {
        if let Some(from) = covered.filter(|from| *from < time && period.since < time) {
            exposures.push(Span { from, until: time });
        }
        if time >= period.until {
            break;
        }
        covered = covered.max(Some(covers));
    }
    exposures
}

/// A duration in its two largest units, rounded up: `45s`, `12m 5s`, `3h 20m`, `2d 4h`.
pub fn format_seconds(seconds: i64) -> String {
    const UNITS: [(u64, &str); 4] = [(86_400, "d"), (3600, "h"), (60, "m"), (1, "s")];
    let seconds = seconds.unsigned_abs();
    let Some(&[(large, large_name), (small, small_name)]) =
        UNITS.array_windows().find(|[(large, _), _]| seconds >= *large)
    else {
        return format!("{seconds}s");
    };
    let rounded = seconds.next_multiple_of(small);
    match rounded % large / small {
        0 => format!("{}{large_name}", rounded / large),
        rest => format!("{}{large_name} {rest}{small_name}", rounded / large),
    }
}
