//! Chooses the one backup that a scheduled verification reads, for the daemon and the operator.

use jiff::Timestamp;
use repository::{
    BackupId,
    listing::{FindError, ListedBackup, Listing, Target},
};
use settings::PointChoice;
use std::hash::{BuildHasher, RandomState};

/// Skips only backups that are marked as damaged, so known damage is not found again. Returns
/// `None` if there is no backup, and the reason as an error if the verification must fail.
pub fn choose_backup(
    listing: &Listing,
    choice: PointChoice,
    now: Timestamp,
) -> Result<Option<&ListedBackup>, String> {
    let (unfit, fit) = match listing.find(&Target::Newest, now) {
        Ok(found) => (found.skipped, Some(found.backup)),
        Err(FindError::NoneFit { skipped, .. }) => (skipped, None),
        Err(_) => (Vec::new(), None),
    };
    let mut unfit = unfit.iter().filter_map(|(id, _)| listing.get(*id));
    let latest = unfit.find(|backup| !backup.is_damaged).or(fit);
    let order = |id: BackupId| (id.started(), id.at_least());
    if let Some(unreadable) = listing.unreadable.iter().max_by_key(|backup| order(backup.id))
        && latest.is_none_or(|latest| order(latest.id()) < order(unreadable.id))
    {
        let (id, error) = (unreadable.id, &unreadable.error);
        return Err(format!("cannot read the manifest of the latest backup, {id}: {error}"));
    }
    if latest.is_none() && !listing.backups.is_empty() {
        return Err(format!("every backup of {} is marked as damaged", listing.cluster));
    }
    Ok(match choice {
        PointChoice::Latest => latest,
        PointChoice::Random => {
            let random = RandomState::new();
            let unmarked = listing.backups.iter().filter(|backup| !backup.is_damaged);
            unmarked.max_by_key(|backup| random.hash_one(backup.id()))
        }
    })
}
