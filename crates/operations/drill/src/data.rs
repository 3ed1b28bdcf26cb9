//! Verifies a fetched point, and restores it to a data directory. Everything here blocks.

use crate::{
    DrillError,
    etcd::{DATA_DIR, MEMBER, PEER_URL},
    recorder::Recorder,
};
use etcd_schema::{AUTH_ENABLED, AlarmType, ReadError, Record, bucket, count_live_keys, records};
use restore::{Destination, RestoreError, Room, TargetVersion};
use snapshot::{Snapshot, SnapshotError, Verified};
use source::{CheckedPoint, LoadedPoint, RepositoryPoint, RestoreIntent, RestoreRequest};
use std::{
    fs::File,
    io::{self, Seek},
    os::unix::fs::FileExt,
    path::Path,
    sync::Arc,
};
use units::{Revision, humanize_bytes};

/// etcd preallocates a WAL segment of 64 MB, and the database grows by its first writes.
const ETCD_OVERHEAD_BYTES: u64 = 80 << 20;

pub(crate) const DEFAULT_QUOTA_BYTES: u64 = 2 << 30;

/// Checks for space for the data directory, for the copy that etcd is compared with, and for a
/// backup's snapshot if `reserve_backup_space`.
pub(crate) fn check_space(
    point: &RepositoryPoint,
    scratch: &Path,
    reserve_backup_space: bool,
) -> Result<(), RestoreError> {
    let copies = 2 + u64::from(reserve_backup_space);
    let needed = copies * point.chosen.estimate_bytes() + ETCD_OVERHEAD_BYTES;
    Room::require(scratch.parent().unwrap_or(scratch), needed).map(drop)
}

/// What the restored etcd must serve. It has no index, because sorting the keys reads the file in
/// random order, which is very slow unless it fits in the page cache.
pub(crate) struct Expected {
    pub(crate) snapshot: Arc<Snapshot<Verified>>,
    pub(crate) keys: u64,
}

/// Checks the point as a restore does, and verifies a copy of its snapshot. etcd is later compared
/// with that copy, because the restore turns the original into its database.
pub(crate) fn verify(
    loaded: LoadedPoint,
    point: &RepositoryPoint,
) -> Result<(CheckedPoint, Expected), DrillError> {
    let (rule, checked) = (loaded.rule, loaded.check(|_| {})?);
    let snapshot = &checked.snapshot;
    let (mut original, scratch) = (snapshot.try_clone_file()?, &point.access.spool_dir);
    let copy = tempfile::tempfile_in(scratch).and_then(|mut copy| {
        original.rewind()?;
        io::copy(&mut original, &mut copy).map(|_| copy)
    });
    let copy = copy.map_err(|error| DrillError::io("copy the snapshot in", scratch, &error))?;
    let copy = Snapshot::of_file(snapshot.path(), &copy)?.walk_for(rule, &mut drop)?;
    let snapshot = Arc::new(copy.prove(rule, &mut drop)?);
    point.compare_snapshot(&snapshot)?;
    point.compare_replayed_keys(&snapshot)?;
    let path = snapshot.path().to_owned();
    let keys = count_keys(&snapshot).map_err(|source| SnapshotError::Read { path, source })?;
    Ok((checked, Expected { snapshot, keys }))
}

/// Omits the marker of an earlier revision bump, which has no key.
fn count_keys(snapshot: &Snapshot<Verified>) -> Result<u64, ReadError> {
    let stored = snapshot.db().bucket(bucket::KEY)?;
    let is_marker = |record: &Record<'_>| record.user_key().is_ok_and(<[u8]>::is_empty);
    count_live_keys(|| {
        stored.iter().flat_map(records).filter(|it| !it.as_ref().is_ok_and(is_marker))
    })
}

/// Records what a real restore of this data has to take into account.
pub(crate) fn record_remarks(expected: &Expected, recorder: &Recorder) {
    let (survey, bytes) = (expected.snapshot.survey(), expected.snapshot.database_bytes());
    let has_alarm = |alarm| survey.alarms.iter().any(|active| active.alarm == alarm as i32);
    if has_alarm(AlarmType::Corrupt) {
        recorder.doubt("the cluster had a CORRUPT alarm, which a restore clears");
    }
    if has_alarm(AlarmType::NoSpace) {
        recorder.warn("the cluster had a NOSPACE alarm, which a restore clears");
    }
    if bytes > DEFAULT_QUOTA_BYTES {
        recorder.note(format!(
            "the database ({}) exceeds etcd's default quota; restored members need a larger --quota-backend-bytes",
            humanize_bytes(bytes)
        ));
    }
}

/// Restores one member of a new cluster, as `lifeboat restore` does. Returns its first revision.
pub(crate) fn restore_member(
    checked: CheckedPoint,
    point: &RepositoryPoint,
    target: TargetVersion,
    is_stopped: &dyn Fn() -> bool,
) -> Result<Revision, DrillError> {
    // The cluster ID is derived from the token, so it is not that of any real cluster.
    let token = format!("{MEMBER}-{:016x}", crate::random());
    let cluster = restore::parse_cluster(&format!("{MEMBER}={PEER_URL}"), &token, &[])
        .map_err(RestoreError::from)?;
    let data_dir = point.access.spool_dir.join(DATA_DIR);
    let destination = Destination::Member { name: MEMBER.to_owned(), data_dir, wal_dir: None };
    let request = RestoreRequest {
        cluster,
        destination,
        target: Some(target),
        bump: point.bump(None),
        is_like_etcdutl: false,
        intent: RestoreIntent::default(),
    };
    Ok(checked.restore(&request, drop, is_stopped)?.revision)
}

/// Clears the `authEnabled` flag of the restored database, because a drill has no password. The
/// flag is one byte, and bbolt's pages have no checksum.
pub(crate) fn disable_authentication(scratch: &Path) -> Result<(), DrillError> {
    let path = scratch.join(DATA_DIR).join("member/snap/db");
    let clear_flag = || {
        let file = File::options().read(true).write(true).open(&path)?;
        let mapped = bolt::Mapped::open(&file)?;
        let find_flag =
            || bolt::Db::open(&mapped).ok()?.bucket(bucket::AUTH).ok()??.get(AUTH_ENABLED).ok()?;
        let flag = find_flag().ok_or(io::ErrorKind::InvalidData)?;
        let offset = flag.as_ptr().addr() - mapped.as_ptr().addr();
        drop(mapped);
        file.write_all_at(&[0], offset as u64)
    };
    clear_flag().map_err(|error| DrillError::io("disable authentication in", &path, &error))
}
