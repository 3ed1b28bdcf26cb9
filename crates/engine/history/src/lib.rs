//! Every revision between backups: captured from a cluster, proved, and replayed to any point.
//!
//! ```text
//!   two members ─watch─▶ capture ─▶ spool ─▶ segments ─┐                  ┌─▶ fetch_point: a snapshot to restore
//!   a member's log ────────── fill ─────────────▲      ├─▶ replay ────────┼─▶ verify: HashKV as the members said
//!                                          a backup ───┘                  └─▶ make_base: a backup without etcd
//! ```
//!
//! Where segments lie, and how they are merged and pruned, is in [`repository::history`].
//!
//! **Invariant:** a replay has every revision from its base to its target, or it fails. **Invariant:** a capture needs no key
//! that can read what it writes.

mod base;
pub mod capture;
mod chain;
mod changes;
mod choice;
mod cluster_state;
mod content;
mod doubts;
mod error;
mod fill;
mod fixed_point;
mod key_loss;
mod key_search;
mod key_trend;
mod lines;
mod mark;
mod members;
mod missing;
mod names;
mod other_timelines;
mod partial_choice;
mod point;
mod presence;
mod proof;
mod quota;
mod reader;
mod recent_writes;
mod replay;
mod same_past;
mod state;
mod stream;
mod time_doubts;
mod upload;

pub use chain::{ChainAccess, ChainError, ChainPoint};
pub use choice::{ChosenPoint, ReplayPlan};
pub use cluster_state::ClusterState;
pub use content::{BlockContent, BlockDraft, Change, Checkpoint, RevisionChanges};
pub use doubts::{Doubt, Severity};
pub use error::{HistoryError, advise_unauthenticated};
pub use key_loss::KeyLoss;
pub use key_trend::{KeyCount, KeyTrend};
pub use point::RestorePoint;
pub use proof::{ProofOptions, ProofOutcome, ProofReport};
pub use recent_writes::{RecentWrites, WritesMatch};
pub use replay::FetchedPoint;
pub use state::ReplayPurpose;
pub use stream::{ChangeLog, ChangeVisitor, DatedChange};
pub use upload::{Awaited, Upload};

use codec::Identities;
use repository::{
    ClusterName, Repository,
    history::{HistoryCatalog, HistoryStatus},
    listing::Listing,
};
use std::path::PathBuf;

/// The backups and the history of one cluster, with what it takes to read them.
#[derive(Clone, Debug)]
pub struct HistoryAccess {
    /// The repository that they are in.
    pub repository: Repository,
    /// The cluster's name there.
    pub cluster: ClusterName,
    /// The keys of what is encrypted.
    pub identities: Identities,
    /// Where temporary files are made; they have no name.
    pub spool_dir: PathBuf,
}

impl HistoryAccess {
    /// Data is authenticated with the identities, and with the keys that the repository has.
    pub fn new(
        repository: Repository,
        cluster: ClusterName,
        identities: Identities,
        spool_dir: PathBuf,
    ) -> Self {
        Self { repository: repository.with_identities(&identities), cluster, identities, spool_dir }
    }

    /// Says what can be restored.
    pub async fn read_status(&self) -> Result<HistoryStatus, HistoryError> {
        let (catalog, listing) = self.list().await?;
        Ok(HistoryStatus::new(&catalog, &listing))
    }

    async fn list(&self) -> Result<(HistoryCatalog, Listing), HistoryError> {
        Ok(futures::try_join!(
            self.repository.history(&self.cluster),
            self.repository.backups(&self.cluster)
        )?)
    }
}

/// Does work that blocks on a thread of its own.
async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    tokio::task::spawn_blocking(work).await.expect("the work does not panic")
}
