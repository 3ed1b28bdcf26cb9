//! The point of a repository that a cluster is brought back to: a backup, and the history on top of it.

use crate::{report::Failure, source_args::OpenedSource};
use history::HistoryError;
use jiff::Timestamp;
use repository::listing::FindError;
use source::{RepositoryPoint, ResolvedPoint, SourceError};

/// What `--at` accepts besides a name.
const POINTS: &str =
    "`newest`, `revision:N`, `time:2026-11-22T16:00Z`, `mark:NAME` and `before-delete:KEY`";

/// Resolves `at`, and prints the choice and its warnings.
pub(super) async fn resolve_point(source: OpenedSource) -> Result<Box<RepositoryPoint>, Failure> {
    let (point, identity_failure) = source.resolve().await.map_err(improve_advice)?;
    let ResolvedPoint::Repository(mut point) = point else { unreachable!("it is a repository") };
    // History is counted later, because a run that replays it need not read it twice.
    if !point.chosen.replays_changes() {
        point.count_keys().await;
    }
    let (chosen, at) = (&point.chosen, &point.requested);
    // The choice after an outage holds only once the cluster has been queried.
    if let Some(replay) = chosen.replay.as_ref().filter(|_| point.outage.is_none()) {
        stderr_line!("using {}", replay.describe(at, Timestamp::now()));
    }
    identity_failure.map_or(Ok(point), Err)
}

fn improve_advice(failure: Failure) -> Failure {
    match failure.error.downcast_ref() {
        Some(SourceError::History(HistoryError::Find(FindError::NoSuchName { .. }))) => Failure {
            help: failure.help.map(|help| format!("{help}; other points are {POINTS}")),
            ..failure
        },
        _ => failure,
    }
}
