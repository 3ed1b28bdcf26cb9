//! A point of the past, as people name it, and the revision that it is.

use crate::{
    clock::{Clock, TimeBounds},
    kubernetes::is_being_deleted,
    search::Unfit,
};
use etcd_apply::{Applied, ApplyError};
use etcd_schema::KeyValue;
use jiff::Timestamp;
use std::{fmt, str::FromStr};
use units::{InvalidPoint, Point, Revision};

/// A state that a cluster has had.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HistoryPoint {
    /// That of this revision.
    Revision(Revision),
    /// The newest that is known to have been there at this time.
    Time(Timestamp),
    /// The one before the key was last deleted. For an object of Kubernetes that is before it was marked for deletion, so that a
    /// namespace still has all that was in it.
    BeforeDelete(String),
    /// The one before the key got the value that it had at a revision.
    BeforeChange {
        /// The key.
        key: String,
        /// The revision of the change, or a later one.
        revision: Revision,
    },
}

/// Lists the kinds of [`HistoryPoint`], for a point of another kind.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "write revision:N, before-delete:KEY, before:KEY@REVISION, time:2026-11-22T16:44:24Z or time:90m"
)]
pub struct NotAPoint;

/// The history at hand does not have the point.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}: what is at hand reaches from revision {oldest}, written {began}, to revision {newest}", point.describe_absence())]
pub struct PointError {
    point: HistoryPoint,
    pub(crate) oldest: Revision,
    began: TimeBounds,
    newest: Revision,
}

impl PointError {
    pub(crate) fn is_in_future(&self) -> bool {
        matches!(self.point, HistoryPoint::Revision(revision) if revision > self.newest)
    }
}

impl HistoryPoint {
    /// Begins the search for this point, if it is named by a key.
    pub fn search_key(&self) -> Option<KeySearch> {
        let (key, up_to) = match self {
            Self::BeforeDelete(key) => (key, None),
            Self::BeforeChange { key, revision } => (key, Some(*revision)),
            Self::Revision(_) | Self::Time(_) => return None,
        };
        Some(KeySearch { key: key.clone(), up_to, was_marked: false, change: None })
    }

    pub(crate) fn resolve(&self, history: &Applied<'_>, clock: &Clock) -> Result<Revision, Unfit> {
        let (oldest, newest) = (
            Revision(history.oldest_revision().map_err(ApplyError::from)?),
            Revision(history.revision),
        );
        let found = match (self, self.search_key()) {
            (_, Some(mut search)) => {
                history.visit_changes(&mut |change, _| {
                    search.observe(Revision(change.revision()), &change.kv, change.id.tombstone);
                })?;
                search.found()
            }
            (Self::Revision(revision), _) => Some(*revision),
            (Self::Time(time), _) => clock.find_revision(*time),
            _ => None,
        };
        let absent = || {
            PointError {
                point: self.clone(),
                oldest,
                began: clock.date(oldest.saturating_add(1)),
                newest,
            }
            .into()
        };
        found.filter(|found| (oldest..=newest).contains(found)).ok_or_else(absent)
    }

    fn describe_absence(&self) -> String {
        match self {
            Self::Revision(revision) => format!("revision {revision} is not there"),
            Self::Time(time) => format!("no revision is known to have been written by {time:.0}"),
            Self::BeforeDelete(key) => format!("no deletion of the key {key:?} is there"),
            Self::BeforeChange { key, revision } => {
                format!("no change of the key {key:?} is there up to revision {revision}")
            }
        }
    }
}

/// Looks through changes, in their order, for the last one of a key or for the beginning of its last deletion.
#[derive(Clone, Debug)]
pub struct KeySearch {
    key: String,
    /// Any change up to this revision counts. Without it, only a deletion does.
    up_to: Option<Revision>,
    was_marked: bool,
    change: Option<Revision>,
}

impl KeySearch {
    /// Takes in the next change.
    pub fn observe(&mut self, revision: Revision, kv: &KeyValue<'_>, is_delete: bool) {
        if kv.key != self.key.as_bytes() || revision > self.up_to() {
            return;
        }
        let is_marked = self.up_to.is_none() && is_being_deleted(kv.value);
        if self.up_to.is_some() || !self.was_marked && (is_marked || is_delete) {
            self.change = Some(revision);
        }
        self.was_marked = is_marked;
    }

    /// The last revision that matters.
    pub fn up_to(&self) -> Revision {
        self.up_to.unwrap_or(Revision::MAX)
    }

    /// The revision before the change that was found.
    pub fn found(&self) -> Option<Revision> {
        self.change.map(|change| Revision(change.0 - 1))
    }
}

impl TryFrom<Point> for HistoryPoint {
    type Error = InvalidPoint;

    fn try_from(point: Point) -> Result<Self, InvalidPoint> {
        match point {
            Point::Revision(revision) => Ok(Self::Revision(revision)),
            Point::Time(time) => Ok(Self::Time(time)),
            Point::BeforeDelete(key) => Ok(Self::BeforeDelete(key)),
            Point::BeforeChange { key, revision } => Ok(Self::BeforeChange { key, revision }),
            point => Err(InvalidPoint::Unsupported { point, hint: NotAPoint.to_string() }),
        }
    }
}

impl From<HistoryPoint> for Point {
    fn from(point: HistoryPoint) -> Self {
        match point {
            HistoryPoint::Revision(revision) => Self::Revision(revision),
            HistoryPoint::Time(time) => Self::Time(time),
            HistoryPoint::BeforeDelete(key) => Self::BeforeDelete(key),
            HistoryPoint::BeforeChange { key, revision } => Self::BeforeChange { key, revision },
        }
    }
}

impl FromStr for HistoryPoint {
    type Err = InvalidPoint;

    fn from_str(text: &str) -> Result<Self, InvalidPoint> {
        text.parse::<Point>()?.try_into()
    }
}

impl fmt::Display for HistoryPoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Point::from(self.clone()).fmt(f)
    }
}

impl serde::Serialize for HistoryPoint {
    fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(self)
    }
}

impl<'de> serde::Deserialize<'de> for HistoryPoint {
    fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        String::deserialize(from)?.parse().map_err(serde::de::Error::custom)
    }
}
