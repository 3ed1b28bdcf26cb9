//! The revisions that a member's directory still knows, whole and in order, for who keeps history elsewhere.

use crate::{
    clock::{Clock, TimeBounds},
    error::OfflineError,
    files::MemberFiles,
    member::{StoppedMember, UseLog},
    search::{Search, Sources},
};
use etcd_apply::{Applied, ApplyError};
use etcd_schema::{Lease, MemberId, ReadError, bucket};
use std::collections::HashMap;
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
    #[error("it is of another cluster")]
    OtherCluster,
    /// The older ones are compacted, and purged from the log.
    #[error("it reaches back only to revision {0}")]
    Purged(Revision),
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
