//! Reads a few earlier manifests, for checks whose cost must not grow with the number of backups.

use crate::{
    BackupId, Manifest, Repository, RepositoryError,
    layout::{backups_folder, object_path},
    manifest::manifest_name,
    repository::read_json,
};
use futures::future::try_join_all;
use jiff::SignedDuration;
use std::cmp::Reverse;

impl Repository {
    /// Reads the manifests of the 1st, 2nd, 4th, 8th… backup before `base`, and of the earliest one
    /// within `period`. Consecutive backups of one revision count once.
    ///
    /// Fails for a backup that is unfinished or was rekeyed; only a listing can interpret those.
    pub async fn sample_earlier_manifests(
        &self,
        base: &Manifest,
        period: SignedDuration,
    ) -> Result<Vec<Manifest>, RepositoryError> {
        let names = self.store().folders(&backups_folder(&base.cluster)).await?;
        let ids = names.iter().filter_map(|name| name.parse().ok()).collect();
        let paths: Vec<_> = select_sample(ids, base.id, period)
            .into_iter()
            .map(|id| object_path(&base.cluster, id, &manifest_name(0)))
            .collect();
        let reads: Vec<_> = paths.iter().map(|path| read_json(self.store(), path)).collect();
        try_join_all(reads).await
    }
}

fn select_sample(mut ids: Vec<BackupId>, base: BackupId, period: SignedDuration) -> Vec<BackupId> {
    ids.retain(|id| id.started() <= base.started() && id.at_least() != base.at_least());
    ids.sort_by_key(|id| Reverse((id.started(), *id)));
    ids.dedup_by_key(|id| id.at_least());
    let recent = ids.partition_point(|id| base.started().duration_since(id.started()) <= period);
    let count = recent.max(1);
    let sampled = (1..=count).zip(ids).filter(|(nth, _)| nth.is_power_of_two() || *nth == count);
    sampled.map(|(_, id)| id).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use jiff::Timestamp;

    fn backup(revision: u64, hour: u64) -> BackupId {
        BackupId::new(revision, Timestamp::from_second(hour.cast_signed() * 3600).unwrap())
    }

    fn sample(ids: Vec<BackupId>, base: BackupId) -> Vec<u64> {
        let sampled = select_sample(ids, base, SignedDuration::from_hours(100));
        sampled.into_iter().map(BackupId::at_least).collect()
    }

    #[test]
    fn the_sample_thins_out_and_ends_with_the_period() {
        let hourly = (1..2000).map(|hour| backup(hour, hour)).collect();
        assert_eq!(sample(hourly, backup(1000, 1000)), [999, 998, 996, 992, 984, 968, 936, 900]);
    }

    #[test]
    fn the_previous_state_is_sampled_however_old_it_is() {
        let idle = (500..1000).map(|hour| backup(7, hour));
        let ids = [backup(3, 1), backup(5, 2)].into_iter().chain(idle).collect();
        assert_eq!(sample(ids, backup(7, 999)), [5]);
    }
}
