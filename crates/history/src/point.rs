//! A point to restore, as people name it.

use data_dir::HistoryPoint;
use repository::{BackupId, keep::PinName, listing::Target};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};
use std::{fmt, str::FromStr};
use units::Revision;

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

/// Text that names no point.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0:?} names no backup and no point of history: write latest, revision:N, time:2026-11-22T16:00:00Z, time:2026-11-22T16:00 (local time), time:90m (so long ago), mark:NAME, before-delete:KEY, before:KEY@REVISION, or a backup's name"
)]
pub struct NotARestorePoint(String);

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

impl FromStr for RestorePoint {
    type Err = NotARestorePoint;

    fn from_str(text: &str) -> Result<Self, NotARestorePoint> {
        text.split_once('@')
            .and_then(|(base, revision)| {
                Some(Self::Fixed(base.parse().ok()?, Revision(revision.parse().ok()?)))
            })
            .or_else(|| text.parse::<Target>().ok().map(Self::from))
            .or_else(|| text.parse().ok().map(Self::Past))
            .or_else(|| text.strip_prefix("mark:")?.parse().ok().map(Self::Mark))
            .ok_or_else(|| NotARestorePoint(text.to_owned()))
    }
}

impl fmt::Display for RestorePoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Latest => f.write_str("latest"),
            Self::Backup(name) => f.write_str(name),
            Self::Fixed(base, revision) => write!(f, "{base}@{revision}"),
            Self::Mark(name) => write!(f, "mark:{name}"),
            Self::Past(point) => point.fmt(f),
        }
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
