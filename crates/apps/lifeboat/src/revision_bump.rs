//! Checks the revision bump against the clock and the cluster that a restore replaces.

use crate::{context::CommandContext, loss::require_acceptance, report::Failure};
use advice::{KnownLoss, advise};
use jiff::Timestamp;

use restore::RevisionFloor;
use source::{LowBump, RequestedBump, query_live_floor};

use units::Revision;

/// Returns the bump to use instead of `bump`. An automatic one passes the clock's revision and
/// `floor`. A number is kept, and must be accepted as a loss if it lets the revision fall.
pub(crate) fn choose_bump(
    requested: RequestedBump,
    floor: Option<RevisionFloor>,
    revision: Revision,
    bump: u64,
) -> Result<u64, Failure> {
    let bump = requested.pass_clock(revision, bump, Timestamp::now());
    let Some(floor) = floor else { return Ok(bump) };
    let restored = revision.saturating_add(bump);
    let found = format!("{} has revision {}", floor.source, floor.revision);
    match requested.check(&floor, revision, bump) {
        None => {}
        Some(LowBump::Raised(raised)) => {
            info_line!("note: {found}, so the revision is bumped by {raised} instead of {bump}");
            return Ok(raised);
        }
        Some(LowBump::Off) => {
            info_line!("note: {found}, and --bump-revision 0 goes back to {restored}");
        }
        Some(LowBump::TooSmall) => require_acceptance(&[KnownLoss::new(
            format!(
                "{found}, and the restored revision {restored} is not above it, so the clients \
                 of that cluster would miss changes"
            ),
            advise!("restore all members with the value `auto`" => BumpRevision),
        )])?,
    }
    Ok(bump)
}

/// Returns the revision of the live cluster, if the user has specified one and it responds.
pub(crate) fn find_live_floor(context: &CommandContext) -> Option<RevisionFloor> {
    let found = match context.find_live_cluster() {
        Ok(None) => return None,
        Ok(Some((connector, endpoints))) => {
            runtime::block_on(query_live_floor(&connector, endpoints))
        }
        Err(reason) => Err(reason),
    };
    if let Err(reason) = &found {
        info_line!("note: the revision bump does not count the live cluster: {reason}");
    }
    found.ok()
}
