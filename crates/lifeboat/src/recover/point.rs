//! The point of a repository that a cluster is brought back to: a backup, and the history on top of it.

use crate::{
    backups::warn_fallen,
    context::block_on,
    report::Failure,
    source_args::{OpenedSource, describe_keys},
};
use etcd_schema::MemberId;
use history::{HistoryAccess, HistoryError};
use jiff::Timestamp;
use recover::ChosenBackup;
use repository::{keep::PinName, listing::FindError, manifest::Source as Origin};
use source::{RepositoryPoint, ResolvedPoint, SourceError};
use std::time::Duration;
use tokio::time::timeout;
use units::Revision;

/// What `--at` accepts besides a name.
const POINTS: &str =
    "`newest`, `revision:N`, `time:2026-11-22T16:00Z`, `mark:NAME` and `before-delete:KEY`";

/// A recovery does not wait longer for a store to take a hold, or to give it back.
const HOLD_PATIENCE: Duration = Duration::from_secs(10);

/// Resolves `at`, and prints the choice and its warnings.
pub(super) async fn resolve_point(source: OpenedSource) -> Result<Box<RepositoryPoint>, Failure> {
    let (point, identity_failure) = source.resolve().await.map_err(improve_advice)?;
    let ResolvedPoint::Repository(point) = point else { unreachable!("it is a repository") };
    let (chosen, at) = (&point.chosen, &point.requested);
    warn_fallen(chosen.fallen.as_ref());
    if let Some(replay) = &chosen.replay {
        let how = if chosen.is_exact { "the point" } else { "the nearest point before" };
        stderr_line!("{how} {at} is {}", replay.describe(at, Timestamp::now()));
    }
    identity_failure.map_or(Ok(point), Err)
}

fn improve_advice(failure: Failure) -> Failure {
    match failure.error.downcast_ref() {
        Some(SourceError::History(HistoryError::Find(FindError::NoSuchName { .. }))) => Failure {
            help: failure.help.map(|help| format!("{help}; other points are {POINTS}")),
            ..failure
        },
        _ => failure,
    }
}

/// Describes the point as a plan keeps it.
pub(super) fn to_planned(point: &RepositoryPoint) -> ChosenBackup {
    let (chosen, manifest) = (&point.chosen, &point.chosen.backup.manifest);
    // Writes after the time of the data are lost. For a file that became a backup, that is the date of the file.
    let (taken, dated) = match (&chosen.replay, &manifest.source) {
        (Some(replay), _) => (Some(replay.until), None),
        (None, Origin::Live { .. }) => (Some(chosen.backup.dated), None),
        (None, Origin::File { .. } | Origin::DataDir { .. }) => (None, Some(chosen.backup.dated)),
    };
    let members = manifest.etcd.members.iter();
    ChosenBackup {
        from: point.access.repository.store().url().to_owned(),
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
        highest: Some(chosen.highest),
        keys: describe_keys(point),
        undone: Vec::new(),
        is_before_point: !chosen.is_exact,
    }
}

/// Holds the point, if it lies in history and the repository may be written to.
pub(super) fn hold_against_pruning(point: &RepositoryPoint) -> Option<HeldPoint> {
    let RepositoryPoint { access, chosen, .. } = point;
    let held = block_on(async { Ok(timeout(HOLD_PATIENCE, access.hold_point(chosen)).await) });
    Some(HeldPoint { access: access.clone(), mark: held.ok()?.ok()??, is_left_in_place: false })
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
