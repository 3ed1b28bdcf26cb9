//! Chooses one of a cluster's repositories. Each may have missed something while it was away.

use crate::{
    Elsewhere,
    elsewhere::{REPOSITORY_TIMEOUT, choose, describe_timeout},
};
use advice::{Explain, FailureKind};
use etcd_live::one_line;
use futures::future::join_all;
use history::{ChosenPoint, RestorePoint};
use jiff::Timestamp;
use std::cmp::Reverse;
use tokio::time::timeout;

/// The repository that a command uses if none is named.
#[derive(Clone, Debug, Default)]
pub struct RepositoryChoice {
    /// Its name, unless none could be read.
    pub name: Option<String>,
    /// The repositories that could not be read, each with the reason.
    pub skipped: Vec<(String, String)>,
    /// If they disagree about the point, each one's name and data. The user must then choose.
    pub conflict: Vec<(String, String)>,
}

impl Elsewhere {
    /// Chooses a repository that has the named point, or else the one with the most data. One whose
    /// latest point has an obstacle is chosen, so that the command reports the obstacle instead of
    /// taking older data.
    pub async fn choose_repository(&self, at: &RestorePoint) -> RepositoryChoice {
        if !matches!(at, RestorePoint::Past(_)) {
            return self.compare_points(at).await;
        }
        let mut choice = self.compare_points(&RestorePoint::Latest).await;
        if choice.conflict.is_empty() && at.as_target().is_some() {
            self.prefer_nearest(&mut choice, at).await;
        }
        choice
    }

    /// The repository with the latest data may have been away at the requested time or revision.
    async fn prefer_nearest(&self, choice: &mut RepositoryChoice, at: &RestorePoint) {
        let is_skipped = |name: &String| choice.skipped.iter().any(|(other, _)| other == name);
        let mut readable: Vec<_> =
            self.repositories.iter().filter(|(name, _)| !is_skipped(name)).collect();
        readable.sort_by_key(|(name, _)| choice.name.as_ref() != Some(name));
        let read = |store| timeout(REPOSITORY_TIMEOUT, choose(store, self.cluster.as_ref(), at));
        let results = join_all(readable.iter().map(|(_, store)| read(store))).await;
        // Only the exact point replaces an obstacle in the chosen repository.
        let is_obstructed = !matches!(results.first(), Some(Ok(Ok(_))));
        let mut found = Vec::new();
        for ((name, _), result) in readable.into_iter().zip(results) {
            match result {
                Ok(Ok(Some(point))) if point.is_exact || !is_obstructed => {
                    found.push((name.clone(), point));
                }
                Ok(_) => {}
                Err(_) => choice.skipped.push((name.clone(), describe_timeout())),
            }
        }
        let nearest =
            found.iter().min_by_key(|(_, point)| Reverse((point.revision(), point.is_exact)));
        let Some((name, nearest)) = nearest else { return };
        choice.name = Some(name.clone());
        if found.iter().any(|(_, other)| has_left(other, nearest)) {
            choice.conflict = found.iter().map(describe_point).collect();
        }
    }

    async fn compare_points(&self, at: &RestorePoint) -> RepositoryChoice {
        let is_named = *at != RestorePoint::Latest;
        let read = |store| timeout(REPOSITORY_TIMEOUT, choose(store, self.cluster.as_ref(), at));
        let results = join_all(self.repositories.iter().map(|(_, store)| read(store))).await;
        let mut choice = RepositoryChoice::default();
        let mut found = Vec::new();
        let mut obstructed = None;
        for ((name, _), result) in self.repositories.iter().zip(results) {
            let name = name.clone();
            match result {
                Ok(Ok(Some(point))) => found.push((name, point)),
                Ok(Err(error))
                    if matches!(error.kind(), FailureKind::StoreUnreachable)
                        || !is_named && matches!(error.kind(), FailureKind::Store) =>
                {
                    choice.skipped.push((name, one_line(&error)));
                }
                Ok(Err(_)) if !is_named => _ = obstructed.get_or_insert(name),
                Ok(Ok(None) | Err(_)) => _ = choice.name.get_or_insert(name),
                Err(_) => choice.skipped.push((name, describe_timeout())),
            }
        }
        // Of equal ones, this takes the first.
        let most = found.iter().min_by_key(|(_, point)| Reverse(point.revision()));
        if let Some((_, most)) = most {
            let differs = |(_, other): &(String, ChosenPoint)| match is_named {
                true => other.revision() != most.revision(),
                false => has_left(other, most),
            };
            if found.iter().any(differs) {
                choice.conflict = found.iter().map(describe_point).collect();
            }
        }
        let most = most.map(|(name, _)| name.clone());
        RepositoryChoice { name: obstructed.or(most).or(choice.name), ..choice }
    }
}

fn describe_point((name, point): &(String, ChosenPoint)) -> (String, String) {
    (name.clone(), format!("revision {} at {:.0}", point.revision(), find_end(point)))
}

/// Whether the cluster had `later` after it had `higher`, although that has a higher revision. It
/// was then rolled back, or has lost data, while the repository of `higher` was away.
///
/// History alone does not show this for one cluster ID, because a capture may be catching up.
pub(crate) fn has_left(later: &ChosenPoint, higher: &ChosenPoint) -> bool {
    let id = |point: &ChosenPoint| point.backup.manifest.etcd.cluster_id.clone();
    let seen = if id(later) == id(higher) { later.backup.dated } else { find_end(later) };
    later.revision() < higher.revision() && seen > find_end(higher)
}

/// The last time at which the cluster is known to have had that data.
fn find_end(point: &ChosenPoint) -> Timestamp {
    point.replay.as_ref().map_or(point.backup.dated, |replay| replay.until)
}
