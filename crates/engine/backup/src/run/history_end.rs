//! Compares a snapshot with the last change in history.
//!
//! An older disk can pass the recorded revision while no capture runs. Its backup still continues the
//! previous one, so only history has the writes that it lacks. The snapshot has the records of that
//! revision unless they are compacted, and the comparison needs no key and no request to etcd.

use etcd_schema::{RecordRevision, RevisionKey, bucket, fingerprint};
use repository::{Manifest, Repository, history::TimelineHistory};
use std::fs::File;
use units::Revision;

/// Whether the snapshot has other changes at the timeline's last revision. `None` if that is unknown.
pub(super) async fn differs_from_history(
    repository: &Repository,
    timeline: &TimelineHistory,
    manifest: &Manifest,
    snapshot: &File,
) -> Option<bool> {
    let segment = timeline.last_segment()?;
    let end = segment.revisions.last;
    // A compaction can leave its own revision incomplete.
    if end <= manifest.etcd.compact_revision || end > manifest.etcd.revision {
        return None;
    }
    let (blocks, _) = repository.read_segment(&manifest.cluster, segment).await.ok()?;
    let last = blocks.last().map(|block| &block.index);
    let recorded =
        last.filter(|index| index.revisions().last == end && index.fingerprint != 0)?.fingerprint;
    let snapshot = snapshot.try_clone().ok()?;
    let own =
        tokio::task::spawn_blocking(move || read_fingerprint(&snapshot, end)).await.ok()??;
    Some(own != recorded)
}

fn read_fingerprint(snapshot: &File, revision: Revision) -> Option<u32> {
    let mapped = bolt::Mapped::open(snapshot).ok()?;
    let db = bolt::Db::open(&mapped).ok()?;
    let keys = db.bucket(bucket::KEY).ok()??;
    let mut records = Vec::new();
    for pair in keys.range_from(&RecordRevision { main: revision.0, sub: 0 }.encode()) {
        let (key, record) = pair.ok()?;
        if RevisionKey::parse(key).ok()?.revision.main != revision.0 {
            break;
        }
        records.push(record);
    }
    Some(fingerprint(records))
}
