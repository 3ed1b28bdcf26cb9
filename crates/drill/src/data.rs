//! Verifies a fetched point, and restores it to a data directory. Everything here blocks.

use crate::{
    DrillError,
    etcd::{DATA_DIR, MEMBER, PEER_URL},
    recorder::Recorder,
};
use etcd_schema::{AUTH_ENABLED, AlarmType, bucket};
use repository::drills::DrillCause;
use restore::{Destination, RestoreError, RestorePlan, Room, TargetVersion};
use snapshot::{DigestRule, Fetched, Snapshot};
use source::{KeyView, RepositoryPoint};
use std::{
    fs::File,
    io::{self, Seek},
    ops::ControlFlow,
    os::unix::fs::FileExt,
    path::Path,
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
    Room::of(&[(scratch.parent().unwrap_or(scratch).to_owned(), needed)])?
        .iter()
        .try_for_each(Room::check)
}

/// Returns a verified copy of the snapshot. The restore turns the original into etcd's database.
pub(crate) fn verify_copy(
    snapshot: &Snapshot<Fetched>,
    rule: DigestRule,
    point: &RepositoryPoint,
) -> Result<KeyView, DrillError> {
    let (mut original, scratch) = (snapshot.try_clone_file()?, &point.access.spool_dir);
    let copy = tempfile::tempfile_in(scratch).and_then(|mut copy| {
        original.rewind()?;
        io::copy(&mut original, &mut copy).map(|_| copy)
    });
    let copy = copy.map_err(|error| DrillError::io("copy the snapshot in", scratch, &error))?;
    let keys = KeyView::open(Snapshot::of_file(snapshot.path(), &copy)?, rule, &mut drop)
        .map_err(|error| DrillError::explain(DrillCause::Other, &error))?;

    let (chosen, recorded) = (&point.chosen, &point.chosen.backup.manifest.etcd);
    let mut facts =
        vec![("revision", chosen.revision().to_unsigned(), keys.revision().to_unsigned())];
    let snapshot = keys.snapshot();
    if let Some(counted) = point.keys {
        // Unlike the view, a manifest counts the marker of an earlier revision bump.
        facts.push(("key count", counted, snapshot.live_keys()?));
    }
    // A replay has compared its base with the manifest, and its result with etcd's own hashes.
    if !chosen.replays_changes() {
        facts.push(("hash", recorded.hash.into(), snapshot.survey().status_hash.into()));
        facts.push(("HashKV", recorded.hash_kv.hash.into(), snapshot.hash_kv(None)?.hash.into()));
    }
    match facts.into_iter().find(|(_, recorded, found)| recorded != found) {
        None => Ok(keys),
        Some((fact, recorded, found)) => Err(DrillError::new(
            DrillCause::DamagedBackup,
            format!("the repository records {fact} {recorded}, but the snapshot has {found}"),
            "run `lifeboat verify` to check the backup, and create a new one",
        )),
    }
}

/// Warns of what a real restore of this data has to take into account.
pub(crate) fn record_warnings(keys: &KeyView, point: &RepositoryPoint, recorder: &Recorder) {
    let (survey, bytes) = (keys.snapshot().survey(), keys.snapshot().database_bytes());
    if keys.is_empty() {
        recorder.warn("the point has no keys");
    }
    for (alarm, name) in [(AlarmType::NoSpace, "NOSPACE"), (AlarmType::Corrupt, "CORRUPT")] {
        if survey.alarms.iter().any(|active| active.alarm == alarm as i32) {
            recorder.warn(format!("the cluster had a {name} alarm, which a restore clears"));
        }
    }
    if !point.chosen.backup.manifest.etcd.hash_kv.differed.is_empty() {
        recorder.warn("the cluster's members had different data when the backup was created");
    }
    if bytes > DEFAULT_QUOTA_BYTES {
        recorder.warn(format!(
            "the database ({}) exceeds etcd's default quota; restored members need a larger --quota-backend-bytes",
            humanize_bytes(bytes)
        ));
    }
}

/// Restores one member of a new cluster, as `lifeboat restore` does. Returns its first revision.
pub(crate) fn restore_member(
    snapshot: Snapshot<Fetched>,
    rule: DigestRule,
    point: &RepositoryPoint,
    target: TargetVersion,
    is_stopped: &dyn Fn() -> bool,
) -> Result<Revision, DrillError> {
    let snapshot = snapshot.walk_for(rule, &mut drop)?;
    // The cluster ID is derived from the token, so it is not that of any real cluster.
    let token = format!("{MEMBER}-{:016x}", crate::random());
    let cluster = restore::parse_cluster(&format!("{MEMBER}={PEER_URL}"), &token, &[])
        .map_err(RestoreError::from)?;
    let data_dir = point.access.spool_dir.join(DATA_DIR);
    let destination = Destination::Member { name: MEMBER.to_owned(), data_dir, wal_dir: None };
    let plan = RestorePlan::new(&snapshot, cluster, destination, target, point.bump(None))?;
    if is_stopped() {
        return Err(RestoreError::Interrupted.into());
    }
    let proceed = |_| if is_stopped() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) };
    let (revision, staged) = (plan.revision(), plan.build(&proceed)?);
    staged.commit(snapshot.prove(rule, &mut drop)?)?;
    Ok(revision)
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
