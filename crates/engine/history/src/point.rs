//! A point to restore, as people name it.

use data_dir::HistoryPoint;
use repository::{BackupId, keep::PinName, listing::Target};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};
use std::{fmt, str::FromStr};
use units::{InvalidPoint, Point, Revision};

/// What is to be restored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RestorePoint {
    /// The newest backup, and all history after it.
    Latest,
    /// The backup whose name begins so, without any history.
    Backup(String),
    /// This backup with the history up to this revision. It stays the same point whatever is recorded later.
    Fixed(BackupId, Revision),
    /// The point that has this mark.
    Mark(PinName),
    /// A revision, a time, or the state before a change of a key.
    Past(HistoryPoint),
}

impl RestorePoint {
    /// The backup that comes nearest where there is no history, if one can.
    pub fn as_target(&self) -> Option<Target> {
        match self {
            Self::Latest => Some(Target::Newest),
            Self::Backup(name) => Some(Target::Name(name.clone())),
            Self::Past(HistoryPoint::Revision(revision)) => Some(Target::Revision(*revision)),
            Self::Past(HistoryPoint::Time(time)) => Some(Target::Time(*time)),
            Self::Fixed(..) | Self::Past(_) | Self::Mark(_) => None,
        }
    }

    /// Whether changes must be read, and so decrypted, to find it.
    pub fn names_key(&self) -> bool {
        matches!(self, Self::Past(point) if point.search_key().is_some())
    }
}

impl From<Target> for RestorePoint {
    fn from(target: Target) -> Self {
        match target {
            Target::Newest => Self::Latest,
            Target::Name(name) => Self::Backup(name),
            Target::Revision(revision) => Self::Past(HistoryPoint::Revision(revision)),
            Target::Time(time) => Self::Past(HistoryPoint::Time(time)),
        }
    }
}

impl TryFrom<Point> for RestorePoint {
    type Error = InvalidPoint;

    fn try_from(point: Point) -> Result<Self, InvalidPoint> {
        match &point {
            Point::Latest => Ok(Self::Latest),
            Point::Backup(name) => Ok(Self::Backup(name.clone())),
            // Messages omit a name's leading zeros. With anything shorter, the error is that no
            // backup has this name.
            Point::Fixed(base, revision) => Ok(match BackupId::parse_short(base) {
                Some(base) => Self::Fixed(base, *revision),
                None => Self::Backup(point.to_string()),
            }),
            Point::Mark(name) => {
                name.parse().map(Self::Mark).map_err(|_| InvalidPoint::Syntax(point.to_string()))
            }
            _ => point.try_into().map(Self::Past),
        }
    }
}

impl From<RestorePoint> for Point {
    fn from(point: RestorePoint) -> Self {
        match point {
            RestorePoint::Latest => Self::Latest,
            RestorePoint::Backup(name) => Self::Backup(name),
            RestorePoint::Fixed(base, revision) => Self::Fixed(base.to_string(), revision),
            RestorePoint::Mark(name) => Self::Mark(name.to_string()),
            RestorePoint::Past(point) => point.into(),
        }
    }
}

impl FromStr for RestorePoint {
    type Err = InvalidPoint;

    fn from_str(text: &str) -> Result<Self, InvalidPoint> {
        text.parse::<Point>()?.try_into()
    }
}

impl fmt::Display for RestorePoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Point::from(self.clone()).fmt(f)
    }
}

impl Serialize for RestorePoint {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for RestorePoint {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        String::deserialize(from)?.parse().map_err(D::Error::custom)
    }
}
