//! Decides whether a word names a backup or a mark.

use crate::{HistoryAccess, HistoryError, RestorePoint};
use jiff::Timestamp;
use repository::{
    BackupId,
    keep::PinName,
    listing::{FindError, Target},
};

impl HistoryAccess {
    /// Returns the mark if the point is a mark's name without `mark:`, and otherwise the point.
    /// Fails if the name also selects a backup, because the two can have different data.
    pub async fn resolve_name(&self, point: &RestorePoint) -> Result<RestorePoint, HistoryError> {
        let RestorePoint::Backup(name) = point else { return Ok(point.clone()) };
        let Some(mark) = self.find_mark(name).await else { return Ok(point.clone()) };
        if self.has_backup_named(name).await? {
            return Err(HistoryError::MarkOrBackup { name: name.clone() });
        }
        Ok(RestorePoint::Mark(mark))
    }

    /// Returns the mark of that name. One that cannot be read is not found, so that backups can be
    /// restored while history is unreadable.
    pub async fn find_mark(&self, name: &str) -> Option<PinName> {
        if BackupId::parse_short(name).is_some() {
            return None;
        }
        let name = name.parse().ok()?;
        self.repository.read_mark(&self.cluster, &name).await.is_ok().then_some(name)
    }

    /// Whether the word is a backup's name, a prefix of one, or a pin.
    pub async fn has_backup_named(&self, name: &str) -> Result<bool, HistoryError> {
        let listing = self.repository.backups_by_index(&self.cluster).await?;
        let found = listing.find(&Target::Name(name.to_owned()), Timestamp::now());
        Ok(matches!(found, Ok(_) | Err(FindError::Ambiguous { .. })))
    }
}
