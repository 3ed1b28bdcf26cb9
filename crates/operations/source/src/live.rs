//! Compares a repository with the running cluster, and waits for changes that are not stored yet.

use crate::{Notice, Notices};
use advice::{KnownLoss, advise};
use data_dir::HistoryPoint;
use etcd_live::{Connector, Endpoint};
use history::{Awaited, ChosenPoint, HistoryAccess, HistoryError, RestorePoint, Upload};
use jiff::Timestamp;
use repository::{history::DatedRevision, lineage::is_bump};
use std::time::Duration;
use tokio::{task::JoinSet, time::timeout};
use units::Revision;

/// A restore must not wait long for a cluster that is down.
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);

/// The state of a running cluster that has a leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LiveState {
    /// Its ID, as manifests record it.
    pub cluster_id: String,
    /// Its current revision.
    pub revision: Revision,
    /// The fingerprint of its users and roles, if it is comparable with a manifest's.
    pub auth_fingerprint: Option<u32>,
}

impl LiveState {
    /// Queries the endpoints, and takes the first response of a member that has a leader.
    pub async fn query(connector: &Connector, endpoints: Vec<Endpoint>) -> Option<Self> {
        let mut queries = JoinSet::new();
        for endpoint in endpoints {
            let connector = connector.clone();
            queries.spawn(timeout(QUERY_TIMEOUT, async move {
                let connection = connector.connect(&endpoint).await.ok()?;
                let status = connection.status().await.ok()?;
                status.leader.map(|_| (connection, status.header))
            }));
        }
        while let Some(response) = queries.join_next().await {
            let Ok(Ok(Some((connection, header)))) = response else { continue };
            let auth = timeout(QUERY_TIMEOUT, connection.read_auth_fingerprint()).await;
            let auth = auth.ok().and_then(Result::ok).filter(|auth| auth.covers_passwords);
            return Some(Self {
                cluster_id: header.cluster_id.to_string(),
                revision: header.revision,
                auth_fingerprint: auth.map(|auth| auth.value),
            });
        }
        None
    }

    /// Whether this is the cluster of the point, and has not been restored or emptied since.
    fn continues(&self, chosen: &ChosenPoint) -> bool {
        chosen.backup.manifest.etcd.cluster_id.as_ref() == Some(&self.cluster_id)
            && !chosen.precedes_loss
            && self.revision >= chosen.revision()
            && !is_bump(chosen.revision(), self.revision)
    }

    /// Reports that users or roles have changed since the point's backup.
    pub(crate) fn compare_auth(&self, at: &RestorePoint, chosen: &ChosenPoint) -> Option<Notice> {
        let base = &chosen.backup.manifest;
        if !self.continues(chosen) || self.auth_fingerprint? == base.etcd.auth_fingerprint? {
            return None;
        }
        let text = format!(
            "users or roles have changed in the running cluster since backup {}, so a revoked \
             user or an old password may return",
            base.id
        );
        // An earlier point is meant to undo later changes.
        Some(match at {
            RestorePoint::Latest => {
                Notice::Loss(KnownLoss::new(text, advise!("run `lifeboat backup` first")))
            }
            _ => Notice::Note(text),
        })
    }
}

/// Returns what history must reach before the choice is final. `chosen` is `None` if the point was
/// not found.
pub(crate) fn find_awaited(
    at: &RestorePoint,
    chosen: Option<&ChosenPoint>,
    live: Option<&LiveState>,
    now: Timestamp,
) -> Option<Awaited> {
    if chosen.is_some_and(|chosen| !chosen.has_history || chosen.precedes_loss) {
        return None;
    }
    let live = live.filter(|live| chosen.is_none_or(|chosen| live.continues(chosen)));
    let ahead = live.map(|live| live.revision);
    let ahead = ahead.filter(|revision| chosen.is_none_or(|chosen| chosen.revision() < *revision));
    let is_inexact = chosen.is_some_and(|chosen| !chosen.is_exact);
    match at {
        RestorePoint::Latest => chosen.and(ahead).map(Awaited::Revision),
        RestorePoint::Past(HistoryPoint::Time(time)) => {
            // A cluster that is still at this revision has made no further write.
            let may_have_more = live.is_none() || ahead.is_some();
            (is_inexact && may_have_more && *time <= now).then_some(Awaited::Time(*time))
        }
        RestorePoint::Past(HistoryPoint::Revision(wanted)) => {
            let may_exist = live.is_none_or(|live| *wanted <= live.revision);
            (is_inexact && may_exist).then_some(Awaited::Revision(*wanted))
        }
        RestorePoint::Past(point) => {
            let last = point.search_key()?.up_to();
            ahead.map(|revision| Awaited::Revision(revision.min(last)))
        }
        RestorePoint::Backup(_) | RestorePoint::Fixed(..) | RestorePoint::Mark(_) => None,
    }
}

/// Waits for history, and reports that it does.
pub(crate) async fn wait_for_upload(
    access: &HistoryAccess,
    awaited: Awaited,
    notices: &Notices,
) -> Result<Upload, HistoryError> {
    let on_wait = |limit| notices.emit(Notice::Waiting(limit));
    Box::pin(access.wait_for_upload(awaited, &on_wait)).await
}

/// Reports the writes that history still lacks after a wait.
pub(crate) fn judge_upload(
    at: &RestorePoint,
    chosen: &ChosenPoint,
    live: Option<&LiveState>,
    upload: Upload,
) -> Option<Notice> {
    let (Upload::CaptureStopped(end) | Upload::CaptureBehind(end)) = upload else { return None };
    let is_running = matches!(upload, Upload::CaptureBehind(_));
    let DatedRevision { revision, time } = end;
    let live = live.filter(|live| live.continues(chosen));
    let missing = live.map(|live| live.revision.writes_since(revision.max(chosen.revision())));
    let ended = format!("history ends at revision {revision} ({time:.0})");
    let text = match missing {
        Some(missing @ 1..) => {
            format!("{ended}, and lacks the running cluster's last {missing} revisions")
        }
        None if is_running => format!("{ended}, and the capture has not caught up"),
        _ => return None,
    };
    // Backups have taken over from a capture that has ended, and the latest one is all there is.
    if !is_running && chosen.backup.manifest.finished > time {
        return Some(Notice::Note(text));
    }
    let remedy = match at {
        RestorePoint::Latest => advise!(
            "store them with `lifeboat backup`, and retry",
            "check the capture with `lifeboat history status`",
        ),
        // A backup has only the latest state.
        _ if is_running => {
            advise!("let the capture catch up (`lifeboat history status`), and retry")
        }
        _ => advise!("start the capture, let it catch up (`lifeboat history status`), and retry"),
    };
    Some(Notice::Loss(KnownLoss::new(text, remedy)))
}
