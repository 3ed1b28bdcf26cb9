//! The point of a repository that a cluster is brought back to: a backup, and the history on top of it.

use crate::{
    backups::warn_fallen,
    context::block_on,
    report::{Failure, help},
};
use backup::Watcher;
use etcd_schema::MemberId;
use history::{ChosenPoint, HistoryAccess, HistoryError, RestorePoint};
use jiff::Timestamp;
use recover::ChosenBackup;
use repository::{keep::PinName, listing::FindError, manifest::Source as Origin};
use snapshot::{Fetched, Snapshot};
use std::{path::PathBuf, time::Duration};
use tokio::time::timeout;
use units::Revision;

/// What `--at` accepts besides a name.
const POINTS: &str =
    "`newest`, `revision:N`, `time:2026-11-22T16:00Z`, `mark:NAME` and `before-delete:KEY`";

/// A recovery does not wait longer for a store to take a hold, or to give it back.
const HOLD_PATIENCE: Duration = Duration::from_secs(10);

/// A point that was found, with what it takes to read it.
pub(super) struct RepositoryPoint {
    pub(super) access: HistoryAccess,
    pub(super) chosen: ChosenPoint,
}

impl RepositoryPoint {
    /// Chooses what comes nearest to `at`, and warns where that may not be what was meant.
    pub(super) async fn choose(access: HistoryAccess, at: &RestorePoint) -> Result<Self, Failure> {
        let warn = |warning| stderr_line!("warning: {warning}");
        let chosen =
            access.choose_point(at, Timestamp::now(), &warn).await.map_err(
                |error| match &error {
                    HistoryError::Find(FindError::NoSuchName { .. }) => {
                        let help = Some(format!("{}; other points are {POINTS}", help(&error)));
                        Failure { help, ..error.into() }
                    }
                    _ => error.into(),
                },
            )?;
        for (id, unfit) in &chosen.skipped {
            stderr_line!("warning: passed over {id}: {unfit}");
        }
        warn_fallen(chosen.fallen.as_ref());
        if let Some(replay) = &chosen.replay {
            let how = if chosen.is_exact { "the point" } else { "the nearest point before" };
            stderr_line!("{how} {at} is {}", replay.describe(at, Timestamp::now()));
        }
        Ok(Self { access, chosen })
    }

    /// Describes the point as a plan keeps it.
    pub(super) fn to_planned(&self) -> ChosenBackup {
        let (chosen, manifest) = (&self.chosen, &self.chosen.backup.manifest);
        // Writes after the time of the data are lost. For a file that became a backup, that is the date of the file.
        let (taken, dated) = match (&chosen.replay, &manifest.source) {
            (Some(replay), _) => (Some(replay.until), None),
            (None, Origin::Live { .. }) => (Some(chosen.backup.dated), None),
            (None, Origin::File { .. } | Origin::DataDir { .. }) => {
                (None, Some(chosen.backup.dated))
            }
        };
        let members = manifest.etcd.members.iter();
        ChosenBackup {
            from: self.access.repository.store().url().to_owned(),
            cluster: Some(manifest.cluster.to_string()),
            name: Some(manifest.id.to_string()),
            revision: Some(chosen.revision()),
            members: members
                .filter_map(|member| MemberId::parse_key(member.id.as_bytes()).ok())
                .collect(),
            taken,
            dated,
            bytes: chosen.estimate_bytes(),
            version: manifest.etcd.version.clone(),
            replay: chosen.replay.as_ref().map(|replay| replay.describe_way(manifest)),
            recorded: Some(chosen.recorded).filter(|recorded| *recorded > Revision::UNSET),
            is_before_point: !chosen.is_exact,
        }
    }

    pub(super) async fn fetch_snapshot(
        &self,
        spool_dir: PathBuf,
        watcher: &Watcher,
    ) -> Result<Snapshot<Fetched>, Failure> {
        let (access, chosen) = (HistoryAccess { spool_dir, ..self.access.clone() }, &self.chosen);
        let point =
            access.fetch_point(&chosen.backup.manifest, chosen.replay.as_ref(), watcher).await?;
        point.warnings.iter().for_each(|warning| stderr_line!("warning: {warning}"));
        Ok(point.snapshot)
    }

    /// Holds the point, if it lies in history and the repository may be written to.
    pub(super) fn hold_against_pruning(&self) -> Option<HeldPoint> {
        let held = block_on(async {
            Ok(timeout(HOLD_PATIENCE, self.access.hold_point(&self.chosen)).await)
        });
        Some(HeldPoint {
            access: self.access.clone(),
            mark: held.ok()?.ok()??,
            is_left_in_place: false,
        })
    }
}

/// A point that pruning leaves alone until this is dropped, for a day at most.
pub(super) struct HeldPoint {
    access: HistoryAccess,
    mark: PinName,
    /// Whether the hold stays when this is dropped, for a run that may be continued.
    pub(super) is_left_in_place: bool,
}

impl Drop for HeldPoint {
    fn drop(&mut self) {
        if !self.is_left_in_place {
            let removal = self.access.repository.remove_mark(&self.access.cluster, &self.mark);
            // A hold that stays behind expires.
            let _ = block_on(async { Ok(timeout(HOLD_PATIENCE, removal).await) });
        }
    }
}
