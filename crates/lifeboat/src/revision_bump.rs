//! `--bump-revision`, and its check against the cluster that a restore replaces.

use crate::{context::CommandContext, report::Failure, undone::find_live_cluster};
use etcd_live::{Connector, Endpoint, one_line};
use repository::ClusterName;
use restore::{BUMP_AUTO, RevisionFloor};
use std::{path::Path, str::FromStr, time::Duration};
use tokio::{task::JoinSet, time::timeout};
use units::Revision;

/// The cluster is usually down during a restore, so the wait for it is short.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// The value of `--bump-revision`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum RevisionBump {
    #[default]
    Auto,
    Number(u64),
}

impl FromStr for RevisionBump {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "auto" => Ok(Self::Auto),
            number => number.parse().map(Self::Number).map_err(|_| "expected a number or `auto`"),
        }
    }
}

impl RevisionBump {
    pub(crate) fn amount(self) -> u64 {
        match self {
            Self::Auto => BUMP_AUTO,
            Self::Number(number) => number,
        }
    }

    /// Returns a larger bump if an automatic one is too small. A number that is too small is only
    /// reported, because other hosts may be restored with it.
    pub(crate) fn check(
        self,
        floor: Option<RevisionFloor>,
        revision: Revision,
        bump: u64,
    ) -> Option<u64> {
        let (floor, restored) = (floor?, revision.saturating_add(bump));
        let found = format!("{} has revision {}", floor.source, floor.revision);
        match self {
            Self::Auto => {
                let raised = floor.raise(revision, bump)?;
                info_line!(
                    "note: {found}, so the revision is bumped by {raised} instead of {bump}"
                );
                return Some(raised);
            }
            Self::Number(0) if restored < floor.revision => {
                info_line!("note: {found}, and --bump-revision 0 goes back to {restored}");
            }
            Self::Number(1..) if restored <= floor.revision => stderr_line!(
                "warning: {found}, and the restored revision {restored} is not above it; if this \
                 replaces that cluster, restart its clients, or restore all members with \
                 --bump-revision auto"
            ),
            Self::Number(_) => {}
        }
        None
    }
}

/// Returns the revision of the live cluster, if the user has specified one and it responds.
pub(crate) fn find_live_floor(
    context: &CommandContext,
    config: Option<&Path>,
    cluster: Option<&ClusterName>,
) -> Result<Option<RevisionFloor>, Failure> {
    let found = match find_live_cluster(context, config, cluster) {
        Ok(None) => return Ok(None),
        Ok(Some((connector, endpoints))) => {
            context.block_on(async { Ok(query_members(&connector, endpoints).await) })?
        }
        Err(reason) => Err(reason),
    };
    if let Err(reason) = &found {
        info_line!("note: the revision bump does not count the live cluster: {reason}");
    }
    Ok(found.ok())
}

/// A status needs no quorum. Member IDs are not compared, because each restore changes them.
async fn query_members(
    connector: &Connector,
    endpoints: Vec<Endpoint>,
) -> Result<RevisionFloor, String> {
    let mut queries = JoinSet::new();
    for endpoint in endpoints {
        let connector = connector.clone();
        queries.spawn(timeout(STATUS_TIMEOUT, async move {
            let status = connector.connect(&endpoint).await?.status().await;
            let source = format!("the live cluster at {endpoint}");
            status.map(|status| RevisionFloor { revision: status.header.revision, source })
        }));
    }
    let (mut highest, mut reason) = (None, "no response".to_owned());
    for response in queries.join_all().await.into_iter().flatten() {
        match response {
            Ok(floor) => highest = highest.max(Some(floor)),
            Err(error) => reason = one_line(&error),
        }
    }
    highest.ok_or(reason)
}
