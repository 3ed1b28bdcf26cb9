//! The work that an admin host does for hosts that may not delete.

use advice::advise;
use jiff::{SignedDuration, Timestamp};
use jobs::{
    Failure, FailureReason,
    known::{save_state, state_folder},
};
use repository::{BackupId, ClusterName, Repository, RepositoryError};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, io};

/// How long after its start a backup may appear, and still be on time.
const UPLOAD_MAX: SignedDuration = SignedDuration::from_hours(6);

/// Makes one pass. The next one deletes the parts of what this one has merged.
pub(super) async fn merge_history(
    repository: &Repository,
    cluster: &ClusterName,
    now: Timestamp,
) -> Result<(), RepositoryError> {
    let catalog = repository.history(cluster).await?;
    let latest = catalog.timelines.last().and_then(|timeline| timeline.last_segment());
    if repository.can_delete_segments(cluster, latest).await? != Some(true) {
        return Ok(());
    }
    for timeline in &catalog.timelines {
        match repository.merge_segments(cluster, timeline, now, async |_| Vec::new()).await {
            // This host only watches.
            Err(RepositoryError::Store(error)) if error.is_denied() => break,
            merged => merged?,
        }
    }
    Ok(())
}

/// The backups that arrived when they claim to be from. This is kept on the admin host, because
/// whatever is in the repository may come from a compromised host.
#[derive(Debug, Serialize, Deserialize)]
struct Witnessed {
    listed_at: Timestamp,
    backups: BTreeSet<BackupId>,
}

impl Witnessed {
    /// The first listing has nothing to compare with, so it accepts every backup.
    fn advance(
        before: Option<Self>,
        stored: impl Iterator<Item = BackupId>,
        now: Timestamp,
    ) -> Self {
        let is_on_time = |id: &BackupId| {
            before.as_ref().is_none_or(|before| {
                before.backups.contains(id)
                    || before.listed_at.duration_since(id.started()) <= UPLOAD_MAX
            })
        };
        Self { listed_at: now, backups: stored.filter(is_on_time).collect() }
    }
}

/// Lists the backups, and returns those that have arrived on time.
pub(super) async fn witness(
    repository: &Repository,
    name: &str,
    cluster: &ClusterName,
    now: Timestamp,
) -> Result<BTreeSet<BackupId>, Failure> {
    let listing =
        repository.backups_by_index(cluster).await.map_err(|error| Failure::from(&error))?;
    let update = || {
        let state =
            state_folder().ok_or_else(|| io::Error::other("there is no state directory"))?;
        let file = state.join("witnessed").join(name).join(format!("{cluster}.json"));
        let before = match std::fs::read(&file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            json => Some(serde_json::from_slice(&json?)?),
        };
        let readable = listing.list_all().map(|backup| backup.id());
        let stored = readable.chain(listing.unreadable.iter().map(|backup| backup.id));
        let witnessed = Witnessed::advance(before, stored, now);
        save_state(&file, &witnessed).map(|()| witnessed.backups)
    };
    update().map_err(|error: io::Error| Failure {
        reason: FailureReason::Settings,
        error: format!("cannot record which backups have arrived on time: {error}"),
        advice: advise!("set LIFEBOAT_STATE_DIR to a writable directory"),
        retryable: false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backdated_backup_is_never_witnessed() {
        let at = |hour: i64| Timestamp::from_second(hour * 3600).unwrap();
        let [old, backdated, new] = [10, 11, 100].map(|hour| BackupId::new(7, at(hour)));
        let mut witnessed = Witnessed::advance(None, [old].into_iter(), at(99));
        for hour in [100, 101, 200] {
            let stored = [old, backdated, new].into_iter();
            witnessed = Witnessed::advance(Some(witnessed), stored, at(hour));
            assert_eq!(witnessed.backups, [old, new].into());
        }
    }
}
