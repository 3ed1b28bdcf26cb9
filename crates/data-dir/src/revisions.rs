//! The revisions that a member's directory still knows, whole and in order, for who keeps history elsewhere.

use crate::{
    clock::{Clock, TimeBounds},
    error::OfflineError,
    files::MemberFiles,
    log::MemberLog,
    member::{StoppedMember, UseLog},
    search::{Search, Sources},
};
use bolt::{Db, Mapped};
use etcd_apply::{Applied, ApplyError, WriteError, align_with_log, apply};
use etcd_schema::{ClusterId, Lease, MemberId, ReadError, bucket};
use std::{collections::HashMap, path::Path};
use units::Revision;

/// All changes of one revision.
#[derive(Debug)]
pub struct LoggedRevision {
    /// Its number.
    pub revision: Revision,
    /// When it was written.
    pub written: TimeBounds,
    /// Its changes, in order.
    pub changes: Vec<LoggedChange>,
}

/// A put or a deletion.
#[derive(Debug)]
pub struct LoggedChange {
    /// The value of its record in bucket `key`.
    pub record: Vec<u8>,
    /// Whether the record is a tombstone.
    pub is_delete: bool,
    /// The seconds for which its lease was granted. It is 0 without a lease, or if that has ended since.
    pub lease_ttl: i64,
}

/// Why a directory that can be read does not have the revisions that are wanted.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub enum RevisionsAbsent {
    /// None of its members is known.
    #[error("it belongs to another cluster")]
    OtherCluster,
    /// The older ones are compacted, and purged from the log.
    #[error("it only goes back to revision {0}")]
    Purged(Revision),
    /// No position in the log is certain to follow the given state.
    #[error("that revision was not found in the WAL, which covers only the latest writes")]
    NotInLog,
    /// The same, and there is no later database to confirm a position with.
    #[error(
        "that revision cannot be located in the WAL without a later backup; run `lifeboat backup` and retry"
    )]
    NoAnchor,
}

/// Shows every revision after `joint`, and `joint` itself if it is still whole. The member may be running, and its cluster must
/// have one of `members`.
pub fn visit_revisions(
    member: &StoppedMember,
    joint: Revision,
    members: &[MemberId],
    visit: &mut dyn FnMut(LoggedRevision),
) -> Result<Result<(), RevisionsAbsent>, OfflineError> {
    let sources = Sources::new(member, MemberFiles::open(member)?)?;
    // A cluster that lives may still drop what it has not committed.
    let member = &StoppedMember {
        log: if sources.files.is_running { UseLog::Committed } else { member.log },
        ..member.clone()
    };
    let reaches_joint =
        |history: &Applied<'_>| history.oldest_revision().is_ok_and(|oldest| oldest <= joint.0);
    let history = Search::new(member, &sources)?.find_history(&mut drop, &reaches_joint)?.applied;
    let mut read = || {
        let oldest = Revision(history.oldest_revision()?);
        if !history.members()?.iter().any(|found| members.contains(&found.id)) {
            return Ok(Err(RevisionsAbsent::OtherCluster));
        }
        if oldest > joint {
            return Ok(Err(RevisionsAbsent::Purged(oldest)));
        }
        let clock = Clock::read(&history, sources.files.segment_times())?;
        group_changes(&history, joint.max(oldest.saturating_add(1)), &clock, visit).map(Ok)
    };
    read().map_err(|error| OfflineError::of_apply(member, error))
}

/// Shows every revision after `state`, which need not know its raft index. This works when the log no
/// longer reaches back to any backup. `later` is a newer snapshot of the cluster, to confirm the result.
pub fn visit_revisions_after(
    member: &StoppedMember,
    state: &Db<'_>,
    later: Option<&Db<'_>>,
    cluster_id: &str,
    temp_dir: &Path,
    visit: &mut dyn FnMut(LoggedRevision),
) -> Result<Result<(), RevisionsAbsent>, OfflineError> {
    let files = MemberFiles::open(member)?;
    let log = MemberLog::read(&files, &[])?;
    if ClusterId(log.metadata().cluster_id).to_string() != cluster_id {
        return Ok(Err(RevisionsAbsent::OtherCluster));
    }
    let failed = |error| OfflineError::of_apply(member, error);
    let own = Db::open(files.database_bytes()).ok();
    let mut has_anchor = false;
    for stretch in &log.stretches {
        let anchor = later.into_iter().chain(&own).find(|db| stretch.continue_database(db).is_ok());
        has_anchor |= anchor.is_some();
        let Some(aligned) = align_with_log(state, stretch, anchor).map_err(failed)? else {
            continue;
        };
        let base = write_temporary(&aligned, member, temp_dir)?;
        // A cluster that lives may still drop what it has not committed.
        let end = if files.is_running { stretch.commit } else { stretch.last_index() };
        let entries = stretch.entries.up_to(end).after(aligned.consistent_index);
        let mut read = || {
            let history = apply(&Db::open(&base)?, entries.clone(), &mut |_, _| {})?;
            let clock = Clock::read(&history, files.segment_times())?;
            group_changes(&history, Revision(aligned.revision).saturating_add(1), &clock, visit)
        };
        return read().map(Ok).map_err(failed);
    }
    Ok(Err(if has_anchor { RevisionsAbsent::NotInLog } else { RevisionsAbsent::NoAnchor }))
}

fn write_temporary(
    state: &Applied<'_>,
    member: &StoppedMember,
    dir: &Path,
) -> Result<Mapped, OfflineError> {
    let failed = |source| OfflineError::Write { path: dir.to_owned(), source };
    let mut file = tempfile::tempfile_in(dir).map_err(failed)?;
    state.write(&mut file, &|| false).map_err(|error| match error {
        WriteError::Read(error) => OfflineError::of_apply(member, error),
        WriteError::Build(source) => OfflineError::Build { path: dir.to_owned(), source },
        WriteError::Interrupted => OfflineError::Interrupted,
    })?;
    Mapped::open(&file).map_err(failed)
}

fn group_changes(
    history: &Applied<'_>,
    from: Revision,
    clock: &Clock,
    visit: &mut dyn FnMut(LoggedRevision),
) -> Result<(), ApplyError> {
    let ttls = read_ttls(history)?;
    let mut open: Option<LoggedRevision> = None;
    history.visit_changes(&mut |change, _| {
        let revision = Revision(change.revision());
        if revision < from {
            return;
        }
        open.take_if(|open| open.revision != revision).into_iter().for_each(&mut *visit);
        let open = open.get_or_insert_with(|| LoggedRevision {
            revision,
            written: clock.date(revision),
            changes: Vec::new(),
        });
        let lease_ttl = ttls.get(&change.kv.lease).copied().unwrap_or(0);
        open.changes.push(LoggedChange {
            record: change.kv.encode(),
            is_delete: change.id.tombstone,
            lease_ttl,
        });
    })?;
    open.into_iter().for_each(visit);
    Ok(())
}

fn read_ttls(history: &Applied<'_>) -> Result<HashMap<i64, i64>, ReadError> {
    history
        .pairs(bucket::LEASE)?
        .map(|pair| Ok(Lease::parse(pair?.1).map(|lease| (lease.id, lease.ttl))?))
        .collect()
}
