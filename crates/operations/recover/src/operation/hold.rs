//! Keeps the point of a run from being pruned.

use history::HistoryAccess;
use repository::keep::PinName;
use runtime::block_on;
use source::RepositoryPoint;
use std::time::Duration;
use tokio::time::timeout;

/// A recovery does not wait longer for a store to create a hold, or to remove it.
const STORE_TIMEOUT: Duration = Duration::from_secs(10);

/// A point that pruning skips until this is dropped, for a day at most.
pub(super) struct HeldPoint {
    access: HistoryAccess,
    mark: PinName,
    /// Whether the hold stays when this is dropped, for a run that may be resumed.
    pub(super) is_left_in_place: bool,
}

impl HeldPoint {
    /// Holds the point, if it is in history and the repository is writable.
    pub(super) fn hold(point: &RepositoryPoint) -> Option<Self> {
        let RepositoryPoint { access, chosen, .. } = point;
        let held = block_on(async { timeout(STORE_TIMEOUT, access.hold_point(chosen)).await });
        let Ok(Some(mark)) = held else { return None };
        Some(Self { access: access.clone(), mark, is_left_in_place: false })
    }
}

impl Drop for HeldPoint {
    fn drop(&mut self) {
        if !self.is_left_in_place {
            let removal = self.access.repository.remove_mark(&self.access.cluster, &self.mark);
            // A hold that stays behind expires.
            let _ = block_on(async { timeout(STORE_TIMEOUT, removal).await });
        }
    }
}
