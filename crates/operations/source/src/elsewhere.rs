//! Looks for later data of a cluster outside the source that is restored.

use crate::{Notice, Notices, sites::has_left};
use advice::{KnownLoss, advise};
use codec::Identities;
use data_dir::HistoryPoint;
use etcd_live::one_line;
use etcd_schema::ClusterId;
use history::{ChosenPoint, HistoryAccess, HistoryError, RestorePoint, capture::list_spooled};
use jiff::Timestamp;
use repository::{ClusterName, Repository, history::SegmentName, listing::FindError};
use std::{path::PathBuf, time::Duration};
use stores::Store;
use tokio::time::timeout;
use units::Revision;

/// A restore must not wait long for a repository that is down.
pub(crate) const REPOSITORY_TIMEOUT: Duration = Duration::from_secs(5);

/// The other places that may have data of the cluster. By default, there are none.
#[derive(Clone, Debug, Default)]
pub struct Elsewhere {
    /// The spool directories that a capture on this machine may have used.
    pub spool_dirs: Vec<PathBuf>,
    /// The cluster's repositories, with the names that select them.
    pub repositories: Vec<(String, Store)>,
    /// The cluster's name, for a source that does not record it.
    pub cluster: Option<ClusterName>,
}

/// Changes that follow a point, and that a capture has not uploaded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SpooledChanges {
    /// The capture's spool directory.
    pub dir: PathBuf,
    /// The last revision in it.
    pub revision: Revision,
}

/// Data that another place has.
pub(crate) enum OtherData {
    Spooled(PathBuf, SegmentName),
    Stored(String, Box<ChosenPoint>),
}

impl Elsewhere {
    /// Lists the data that a point of this repository is compared with.
    pub(crate) async fn list(
        &self,
        HistoryAccess { repository, cluster, .. }: &HistoryAccess,
        at: &RestorePoint,
        notices: &Notices,
    ) -> Vec<OtherData> {
        let until = match at {
            RestorePoint::Latest => Timestamp::MAX,
            RestorePoint::Past(HistoryPoint::Time(time)) => *time,
            _ => return Vec::new(),
        };
        let (url, mut found) = (repository.store().url(), Vec::new());
        for dir in &self.spool_dirs {
            let segments = list_spooled(dir, cluster, url).into_iter();
            let wanted = segments.filter(|it| it.from <= until && !it.revisions.is_empty());
            found.extend(wanted.map(|segment| OtherData::Spooled(dir.clone(), segment)));
        }
        // A repository that is not one of the cluster's may have another cluster of that name.
        if self.repositories.iter().any(|(_, store)| store.url() == url) {
            for (name, store) in self.repositories.iter().filter(|(_, store)| store.url() != url) {
                let point = find_point(name, store, Some(cluster), at, notices).await;
                found.extend(point.map(|point| OtherData::Stored(name.clone(), Box::new(point))));
            }
        }
        found
    }

    /// Names the repository of the cluster that has more data than `store`, if that is one of them.
    /// A repository that cannot be read is reported when the point is chosen.
    pub async fn find_later_repository(&self, store: &Store) -> Option<String> {
        let (own, others): (Vec<_>, Vec<_>) =
            self.repositories.iter().partition(|(_, known)| known.url() == store.url());
        if own.is_empty() || others.is_empty() {
            return None;
        }
        let (cluster, at, silent) =
            (self.cluster.as_ref(), RestorePoint::Latest, Notices::new(drop));
        let own = timeout(REPOSITORY_TIMEOUT, choose(store, cluster, &at)).await.ok()?.ok()?;
        let mut later = Vec::new();
        for (name, store) in others {
            let Some(point) = find_point(name, store, cluster, &at, &silent).await else {
                continue;
            };
            let other = OtherData::Stored(name.clone(), Box::new(point));
            if own.as_ref().is_none_or(|own| other.follows(own, &at)) {
                later.push((other.revision(), name));
            }
        }
        later.into_iter().max().map(|(_, name)| name.clone())
    }

    /// Reports the repositories that have later data than a member's last state.
    pub(crate) async fn compare_member(
        &self,
        cluster_id: Option<ClusterId>,
        revision: Revision,
        notices: &Notices,
    ) {
        let cluster_id = cluster_id.map(|id| id.to_string());
        for (name, store) in &self.repositories {
            let (cluster, at) = (self.cluster.as_ref(), RestorePoint::Latest);
            if let Some(point) = find_point(name, store, cluster, &at, notices).await
                && point.backup.manifest.etcd.cluster_id == cluster_id
                && point.revision() > revision
            {
                let text = format!(
                    "the member's data ends at revision {revision}, but repository {name} has revision {}",
                    point.revision()
                );
                let remedy = advise!(
                    "restore from the repository instead of the data directory",
                    "add another member's WAL" => OtherMember,
                );
                notices.emit(Notice::Loss(KnownLoss::new(text, remedy)));
            }
        }
    }
}

impl OtherData {
    pub(crate) fn revision(&self) -> Revision {
        match self {
            Self::Spooled(_, segment) => segment.revisions.last,
            Self::Stored(_, point) => point.revision(),
        }
    }

    pub(crate) fn to_spooled(&self) -> Option<SpooledChanges> {
        let Self::Spooled(dir, _) = self else { return None };
        Some(SpooledChanges { dir: dir.clone(), revision: self.revision() })
    }

    /// Whether it has writes that followed the point. The higher revisions of data that was given
    /// up, or of another timeline, do not count.
    fn follows(&self, chosen: &ChosenPoint, at: &RestorePoint) -> bool {
        let is_later = match (self, &chosen.replay) {
            // A time that history covers needs nothing that follows.
            _ if chosen.is_exact && *at != RestorePoint::Latest => false,
            (Self::Spooled(_, segment), Some(replay)) => segment.timeline == replay.timeline,
            (Self::Spooled(_, segment), None) => {
                !chosen.precedes_loss && segment.until >= date_of(chosen)
            }
            (Self::Stored(_, point), _) => {
                date_of(point) >= date_of(chosen) && !has_left(chosen, point)
            }
        };
        is_later && self.revision() > chosen.revision()
    }

    pub(crate) fn to_loss(&self, chosen: &ChosenPoint) -> KnownLoss {
        let (ours, theirs) = (chosen.revision(), self.revision());
        match self {
            Self::Spooled(dir, _) => KnownLoss::new(
                format!(
                    "this point is revision {ours}, but a capture has not uploaded the changes up \
                     to revision {theirs} from its spool in {}",
                    dir.display()
                ),
                advise!(
                    "start the daemon or the capture, which uploads its spool even if etcd is gone, and retry"
                ),
            ),
            Self::Stored(name, _) => KnownLoss::new(
                format!(
                    "this point is revision {ours}, but repository {name} has revision {theirs}"
                ),
                advise!("restore from repository {}").about(name),
            ),
        }
    }
}

/// Returns the data that goes furthest beyond the point.
pub(crate) fn find_furthest<'d>(
    others: &'d [OtherData],
    chosen: &ChosenPoint,
    at: &RestorePoint,
) -> Option<&'d OtherData> {
    others.iter().filter(|other| other.follows(chosen, at)).max_by_key(|other| other.revision())
}

fn date_of(point: &ChosenPoint) -> Timestamp {
    point.replay.as_ref().map_or(point.backup.dated, |replay| replay.received)
}

/// Chooses the point in another repository, and warns if that cannot be read.
async fn find_point(
    name: &str,
    store: &Store,
    cluster: Option<&ClusterName>,
    at: &RestorePoint,
    notices: &Notices,
) -> Option<ChosenPoint> {
    let reason = match timeout(REPOSITORY_TIMEOUT, choose(store, cluster, at)).await {
        Ok(Ok(point)) => return point,
        Ok(Err(error)) => one_line(&error),
        Err(_) => describe_timeout(),
    };
    let text = format!("cannot check whether repository {name} has later data: {reason}");
    notices.emit(Notice::Doubt(text));
    None
}

pub(crate) fn describe_timeout() -> String {
    format!("no result within {}s", REPOSITORY_TIMEOUT.as_secs())
}

/// Returns `None` if the repository has no such point, or if the cluster is not known.
pub(crate) async fn choose(
    store: &Store,
    cluster: Option<&ClusterName>,
    at: &RestorePoint,
) -> Result<Option<ChosenPoint>, HistoryError> {
    let repository = Repository::open(store.clone()).await?;
    let cluster = match cluster {
        Some(cluster) => cluster.clone(),
        None => match <[_; 1]>::try_from(repository.clusters().await?) {
            Ok([only]) => only,
            Err(_) => return Ok(None),
        },
    };
    let (identities, spool_dir) = (Identities::none(), std::env::temp_dir());
    let access = HistoryAccess { repository, cluster, identities, spool_dir };
    let at = access.resolve_name(at).await?;
    match access.choose_point(&at, Timestamp::now(), &|_| {}).await {
        Err(HistoryError::Find(FindError::Empty { .. } | FindError::AllNewer { .. })) => Ok(None),
        chosen => chosen.map(Some),
    }
}
