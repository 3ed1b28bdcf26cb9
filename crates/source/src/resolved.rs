//! A point of any source, and the revision bump that it needs.

use crate::{RepositoryPoint, SourceError};
use backup::Watcher;
use history::RestorePoint;
use restore::{BUMP_AUTO, RevisionFloor, bump_past};
use snapshot::{DigestRule, Fetched, Snapshot};
use units::Revision;

/// A point that was resolved in a [`Source`](crate::Source).
#[derive(Debug)]
pub enum ResolvedPoint {
    /// A point of a repository, which is fetched on request.
    Repository(Box<RepositoryPoint>),
    /// A point of any other source, which has been read.
    Loaded(Box<LoadedPoint>),
}

/// A snapshot that was read from a file, a chain or a data directory.
#[derive(Debug)]
pub struct LoadedPoint {
    /// The snapshot. It has not been verified.
    pub snapshot: Snapshot<Fetched>,
    /// Whether it must end with its checksum.
    pub rule: DigestRule,
    pub(crate) origin: Origin,
}

/// What a loaded point came from. `highest` is the last revision that the source knows.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Origin {
    File,
    /// The latest snapshot in a directory or under a prefix.
    LatestFile,
    Chain {
        revision: Revision,
        highest: Revision,
    },
    DataDir {
        revision: Revision,
        highest: Revision,
    },
}

impl ResolvedPoint {
    /// Returns the point as a snapshot, and whether that must end with its checksum.
    /// `watch` is given the download size, and returns the receiver of its progress.
    pub async fn into_snapshot(
        self,
        watch: impl FnOnce(u64) -> Watcher,
    ) -> Result<(Snapshot<Fetched>, DigestRule), SourceError> {
        match self {
            Self::Repository(point) => {
                let watcher = watch(point.chosen.backup.manifest.db.bytes);
                Ok((point.fetch_snapshot(watcher).await?, DigestRule::Required))
            }
            Self::Loaded(point) => Ok((point.snapshot, point.rule)),
        }
    }
}

impl RepositoryPoint {
    /// Returns what to add to the revision. `given` is the user's margin above every backup and all
    /// history. With `BACKUP@REVISION` it is the whole bump instead, so that it cannot move.
    pub fn bump(&self, given: Option<u64>) -> u64 {
        self.bump_above(self.chosen.highest, given)
    }

    /// Like [`bump`](Self::bump), but without history, a new backup does not change the result.
    /// Hosts that restore separately then agree on it. Check it against [`floor`](Self::floor).
    pub fn stable_bump(&self, given: Option<u64>) -> u64 {
        self.bump_above(self.chosen.recorded, given)
    }

    /// Returns the highest revision that the repository has for the cluster.
    pub fn floor(&self) -> RevisionFloor {
        RevisionFloor { revision: self.chosen.highest, source: "the repository".to_owned() }
    }

    fn bump_above(&self, highest: Revision, given: Option<u64>) -> u64 {
        match (given, &self.requested) {
            (Some(bump), RestorePoint::Fixed(..)) => bump,
            _ => bump_past(highest, self.chosen.revision(), given.unwrap_or(BUMP_AUTO)),
        }
    }
}

impl LoadedPoint {
    /// Returns the highest revision of a source that has more than one state.
    pub fn floor(&self) -> Option<RevisionFloor> {
        match self.origin {
            Origin::File | Origin::LatestFile => None,
            Origin::Chain { highest, .. } | Origin::DataDir { highest, .. } => {
                Some(RevisionFloor { revision: highest, source: "the source".to_owned() })
            }
        }
    }

    /// Returns what to add to the revision. `given` is the whole bump; the default also covers the
    /// later revisions that the source knows.
    pub fn bump(&self, given: Option<u64>) -> u64 {
        given.unwrap_or(match self.origin {
            Origin::File | Origin::LatestFile => BUMP_AUTO,
            Origin::Chain { revision, highest } | Origin::DataDir { revision, highest } => {
                bump_past(highest, revision, BUMP_AUTO)
            }
        })
    }
}
