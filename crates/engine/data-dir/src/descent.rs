//! Checks that a member has made the writes of a backup.

use crate::{
    files::{MemberFiles, WalExtent},
    log::MemberLog,
    member::StoppedMember,
};
use etcd_apply::WriteSample;
use units::Revision;

/// Whether the WAL of a member at `revision` shows that it lacks a write of the sample. Returns
/// `None` if the WAL cannot be read. etcd may be running.
pub fn lacks_sampled_write(
    member: &StoppedMember,
    revision: Revision,
    sample: &WriteSample,
) -> Option<bool> {
    let files = MemberFiles::open_unlocked(member, WalExtent::All).ok()?;
    let log = MemberLog::read(&files, &[]).ok()?;
    sample.has_put_missing_from(&log.stretches[0].entries, revision.0).ok()
}
