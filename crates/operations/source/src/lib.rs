//! Opens a source of etcd data at a point, and restores it. The command line, `recover`, drills and
//! the operator all use this, so they agree on the data, the checks and the warnings.
//!
//! ```text
//!   Source ─resolve─▶ ResolvedPoint ─load─▶ LoadedPoint ─check─▶ CheckedPoint ─restore─▶ Restored
//!                                                └─verify─▶ a snapshot, to export or read
//! ```
//!
//! **Invariants:** a resolved point is the requested one, or a [`Notice`] reports how it may
//! differ. `check` and `verify` refuse a point with a loss that [`ReadOptions::on_loss`] does not
//! accept. A snapshot that differs from its manifest is not restored. Nothing is printed here.

mod bump;
mod cache;
mod check;
mod cluster_faults;
mod data_dir;
mod data_lineage;
mod elsewhere;
mod encryption;
mod error;
mod external;
mod included;
mod keys;
mod live;
mod losses;
mod members;
mod notice;
mod old_data;
mod past;
mod pin;
mod repository;
mod resolved;
mod restoring;
mod sites;

pub use self::repository::RepositoryPoint;
pub use bump::{LowBump, RequestedBump, query_live_floor};
pub use cache::PointCache;
pub use check::CheckedPoint;
pub use cluster_faults::{ExpectedHash, MemberReport, PlannedCluster, find_cluster_faults};
pub use data_lineage::{DataLineage, LineageRelation};
pub use elsewhere::{Elsewhere, SpooledChanges};
pub use encryption::{EncryptedValues, KeyDependency, KeyLocation};
pub use error::SourceError;
pub use etcd_schema::RestoreIntent;
pub use history::Severity;
pub use included::FilesOfPoint;
pub use keys::{KeyView, StoredChange};
pub use live::LiveState;
pub use members::{DEFAULT_CLUSTER, DEFAULT_NAME, MemberNote, MemberRequest, NewCluster};
pub use notice::{Notice, Notices};
pub use old_data::{find_old_data_floor, list_databases};
pub use past::{Past, PastPoint, Period, find_later_backup};
pub use pin::{Drift, PinnedPoint};
pub use resolved::{LoadedPoint, PlainSnapshot, ResolvedPoint};
pub use restoring::{RestoreRequest, Restored};
pub use sites::RepositoryChoice;

use ::data_dir::{HistoryPoint, StoppedMember};
use ::repository::{ClusterName, Repository};
use advice::OnLoss;
use backup::{Watcher, fetch::From as SnapshotLocation};
use codec::Identities;
use history::RestorePoint;
use kube_encryption::Keyring;
use snapshot::DigestRule;
use std::path::PathBuf;

/// Where etcd data is read from.
#[derive(Clone, Debug)]
pub enum Source {
    /// The backups and the history of one cluster.
    Repository(Repository, ClusterName),
    /// What another tool has written: a snapshot, a directory or prefix of snapshots, or a chain
    /// of etcd-backup-restore.
    External {
        /// The file, directory, object or prefix.
        location: SnapshotLocation,
        /// Whether the snapshot must end with its checksum.
        rule: DigestRule,
        /// Receives download progress. It is dropped before the first notice is reported.
        watcher: Watcher,
    },
    /// The data directory of a stopped member.
    DataDir(Box<StoppedMember>),
}

/// The settings that every source is read with.
#[derive(Clone, Debug)]
pub struct ReadOptions {
    /// The directory for temporary files.
    pub spool_dir: PathBuf,
    /// Receives warnings and notes.
    pub notices: Notices,
    /// The encryption-at-rest keys that the user has specified. By default, those that the backups
    /// include are used.
    pub keyring: Option<Keyring>,
    /// What to do if `latest` could mean several open timelines.
    pub lines: LineChoice,
    /// Whether a point with a known loss may be restored or exported. A reader that only shows
    /// data accepts it.
    pub on_loss: OnLoss,
    /// The running cluster, if the point must have its latest changes and it can be reached.
    pub live: Option<LiveState>,
    /// Other places whose later data `latest` and `time:` must not omit.
    pub elsewhere: Elsewhere,
}

/// What a reader does if `latest` could mean several open timelines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LineChoice {
    /// It fails, so that the user chooses.
    Refuse,
    /// It takes the most recent line, with a notice. For data that is only shown or compared.
    Current,
    /// After a single loss it takes the line before that, and otherwise it fails. The caller must
    /// check [`RepositoryPoint::outage`] against the cluster that it replaces.
    BeforeOutage,
}

impl Source {
    /// Resolves a point. A repository's backup is not fetched yet; the other sources have no index,
    /// so they are read now. `load_identities` is not called for a data directory.
    pub async fn resolve(
        self,
        at: &RestorePoint,
        load_identities: impl FnOnce() -> Identities,
        options: &ReadOptions,
    ) -> Result<ResolvedPoint, SourceError> {
        let gated =
            ReadOptions { notices: options.notices.with_gate(options.on_loss), ..options.clone() };
        let loaded = match self {
            Self::Repository(repository, cluster) => {
                let choosing =
                    RepositoryPoint::choose(repository, cluster, at, load_identities(), options);
                return Ok(ResolvedPoint::Repository(Box::new(choosing.await?)));
            }
            Self::External { location, rule, watcher } => {
                let at = to_unnamed_point(at)?;
                external::load(location, rule, watcher, at, &load_identities(), &gated).await?
            }
            Self::DataDir(member) => {
                let (at, keyring) = (to_unnamed_point(at)?, options.keyring.clone());
                data_dir::load(StoppedMember { at, keyring, ..*member }, &gated).await?
            }
        };
        Ok(ResolvedPoint::Loaded(Box::new(loaded)))
    }
}

/// Converts a point for a source that has no backup names or marks. `None` is its latest state.
pub fn to_unnamed_point(at: &RestorePoint) -> Result<Option<HistoryPoint>, SourceError> {
    match at {
        RestorePoint::Latest => Ok(None),
        RestorePoint::Past(point) => Ok(Some(point.clone())),
        RestorePoint::Backup(_) | RestorePoint::Fixed(..) | RestorePoint::Mark(_) => {
            Err(SourceError::NeedsRepository(at.clone()))
        }
    }
}
