//! Verification without the key.

use super::*;
use backup::check::{CheckRun, HistoryCheck};
use repository::checks::{CheckShare, find_last_success};

/// Runs a scheduled check, and returns the damage in history.
async fn verify_segments(archive: &Archive) -> Vec<String> {
    let HistoryAccess { repository, cluster, .. } = &archive.access;
    let found = repository.verify_new_segments(cluster).await.unwrap();
    let history = HistoryCheck { checksummed: found.checksummed, ..HistoryCheck::default() };
    verify_backups(archive, history).await;
    found.damaged
}

async fn verify_backups(archive: &Archive, history: HistoryCheck) {
    let HistoryAccess { repository, cluster, spool_dir, .. } = &archive.access;
    let (identities, listing) = (&Identities::none(), repository.backups(cluster).await.unwrap());
    let run = CheckRun {
        repository,
        cluster,
        identities,
        spool_dir,
        quick: false,
        allow_keyless: true,
        objects: backup::verify::ObjectScope::Skip,
        record: true,
        history,
    };
    let (backups, share) = (Vec::from_iter(&listing.backups), Some(CheckShare::ALL));
    let results = run.run(&backups, share, Timestamp::now(), |_| Watcher::none(), |_, _| {}).await;
    assert!(results.unrecorded.is_empty());
}

fn truncate(archive: &Archive, segment: SegmentName) {
    std::fs::write(archive.folder.path().join(segment.path(&archive.access.cluster)), "x").unwrap();
}

#[tokio::test]
async fn damage_in_a_late_segment_is_recorded_unless_another_has_its_revisions() {
    let archive = Archive::new("3.6.14").await;
    archive.store(360, 380).await;
    truncate(&archive, archive.store(360, 370).await);
    archive.store(400, 420).await;
    assert_eq!(verify_segments(&archive).await, [""; 0]);

    truncate(&archive, archive.store(380, 400).await);
    let damaged = verify_segments(&archive).await;
    assert!(damaged.len() == 1 && damaged[0].contains("revisions 381 to 400"), "{damaged:?}");
    let status = archive.access.read_status().await.unwrap();
    assert_eq!(status.latest.unwrap().revision, Revision(380));
    assert!(status.holes().next().unwrap().is_damage);
    assert_eq!(verify_segments(&archive).await, [""; 0], "the segment is not read again");
}

#[tokio::test]
async fn a_check_that_could_not_read_history_is_no_success_and_is_repeated() {
    let archive = Archive::new("3.6.14").await;
    let HistoryAccess { repository, cluster, .. } = &archive.access;
    truncate(&archive, archive.store(360, 380).await);
    let failed = HistoryCheck { is_incomplete: true, ..HistoryCheck::default() };
    verify_backups(&archive, failed).await;
    let checks = repository.read_checks(cluster).await.unwrap();
    assert!(checks[0].keyless && checks[0].checksummed.len() == 1);
    assert_eq!(find_last_success(&checks), None);
    assert_eq!(verify_segments(&archive).await.len(), 1);
}
