//! Records damage that a drill has found, so that restores avoid the backup.

use crate::{DrillError, recorder::Recorder};
use backup::{
    Watcher,
    check::{CheckRun, HistoryCheck},
    verify::ObjectScope,
};
use jiff::Timestamp;
use repository::drills::DrillCause;
use source::RepositoryPoint;

/// Verifies the point's backup if `error` reports damage. The history may be at fault instead, so
/// only that verification marks the backup.
pub(crate) async fn record_damage(
    error: &DrillError,
    point: &RepositoryPoint,
    recorder: &Recorder,
) {
    let (access, backup) = (&point.access, &point.chosen.backup);
    if error.cause() != DrillCause::DamagedBackup || backup.is_damaged {
        return;
    }
    let check = CheckRun {
        repository: &access.repository,
        cluster: &access.cluster,
        identities: &access.identities,
        spool_dir: &access.spool_dir,
        quick: false,
        allow_keyless: false,
        objects: ObjectScope::Skip,
        record: true,
        // An intact backup must not count as a clean verification of the cluster.
        history: HistoryCheck { is_incomplete: true, ..HistoryCheck::default() },
    };
    let checked =
        check.run(&[backup], None, Timestamp::now(), |_| Watcher::none(), |_, _| {}).await;
    let id = backup.id();
    if !checked.sound.is_empty() {
        recorder.warn(format!("backup {id} is intact; run `lifeboat verify` to check the history"));
    } else if checked.damaged.is_empty() || !checked.unrecorded.is_empty() {
        recorder.warn(format!("the damage was not recorded; run `lifeboat verify {id}`"));
    } else {
        recorder.warn(format!("backup {id} is now marked as damaged"));
    }
}
