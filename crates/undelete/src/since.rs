//! Chooses the states for everything that was deleted in a period.
//!
//! Each key is taken as it was before its own deletion started. Deletions share a state for as long
//! as that has their keys unchanged, so an ordinary accident needs only one.
//!
//! **Invariant:** of several deletions of a key, the first counts, so a repeated undelete chooses
//! the same states.

use std::collections::HashSet;

use etcd_schema::KeyValue;
use history::RestorePoint;
use inspect::{
    Coverage, Deletion, Follow, InspectError, Inspector, Selection, Timeline, TimelineOptions, View,
};
use jiff::Timestamp;
use source::{Notice, PastPoint};
use units::Revision;

use crate::{
    collect::State,
    error::UndeleteError,
    point::{MAX_BACKUPS, about_unreadable, is_at_hand, locate_all},
    releases,
};

/// The start of a period.
#[derive(Clone, Copy, Debug)]
pub enum Since {
    /// Deletions that ended at this time or later, or may have.
    Time(Timestamp),
    /// Deletions that started after this revision.
    Revision(Revision),
}

impl Since {
    fn includes(self, deletion: &Deletion) -> bool {
        match self {
            Self::Time(time) => deletion.last_step().written.latest.is_none_or(|it| it >= time),
            Self::Revision(revision) => deletion.start.after.revision > revision,
        }
    }

    fn is_reached(self, coverage: &Coverage) -> bool {
        match self {
            Self::Time(time) => coverage.written.latest.is_some_and(|it| it <= time),
            Self::Revision(revision) => coverage.oldest <= revision,
        }
    }
}

/// Returns the states, oldest first. Warnings are sent to the inspector's notices.
///
/// Without `until`, the period includes what the cluster has lost after the latest stored state.
/// `find_lost` is as for [`choose_view`](crate::choose_view).
pub async fn choose_since<E: From<InspectError> + From<UndeleteError>>(
    inspector: &Inspector,
    selection: &Selection,
    (since, until): (Since, Option<&RestorePoint>),
    has_plain_keys: bool,
    find_lost: impl AsyncFn(&View, &[KeyValue<'_>]) -> Result<Option<Vec<Vec<u8>>>, E>,
) -> Result<Vec<State>, E> {
    let warn = |text: String| inspector.options.notices.emit(Notice::Doubt(text));
    let last = inspector.view(until.unwrap_or(&RestorePoint::Latest)).await?;
    // As in `inspect deleted`, a kind includes its routine churn.
    let is_kind = selection.target_text().is_some_and(|target| !target.contains('/'));
    let follow = if is_kind { Follow::AllDeletions } else { Follow::Deletions };
    let options = TimelineOptions { follow, since: None, max_backups: MAX_BACKUPS };
    let mut timeline = inspector.timeline(&last, selection, options).await?;
    let mut deletions = read_deletions(&mut timeline, since).await?;
    deletions.retain(|it| has_plain_keys || it.object.is_some());

    let (last, coverage) = (timeline.view(), timeline.coverage());
    let mut states = open_states(inspector, &timeline, selection, &deletions).await?;
    let mut intact = if until.is_none() { timeline.intact_keys() } else { Vec::new() };
    intact.retain(|kv| has_plain_keys || last.locate(kv.key).is_some());
    let lost = if intact.is_empty() { Some(Vec::new()) } else { find_lost(last, &intact).await? };
    match lost {
        Some(keys) if keys.is_empty() => {}
        Some(keys) => {
            let releases = releases::find_removed(&timeline, selection, &locate_all(last, &keys));
            states.push(State { releases, ..State::of_keys(last.clone(), keys) });
        }
        None => warn(format!(
            "the cluster was not consulted, so deletions after revision {} are not undone",
            last.revision()
        )),
    }

    if !since.is_reached(coverage) {
        warn(format!(
            "the search ended at revision {} (written {}); earlier deletions are not undone",
            coverage.oldest, coverage.written
        ));
    }
    if let count @ 1.. = deletions.iter().filter(|it| it.start.is_in_gap).count() {
        warn(format!(
            "some deletions ({count}) were found by comparing backups: their time is not exact, \
             and changes after the earlier backup are lost"
        ));
    }
    about_unreadable(coverage).into_iter().for_each(warn);
    if states.is_empty() { Err(UndeleteError::NothingDeleted.into()) } else { Ok(states) }
}

/// Reads back to the start of the period, and of the deletions that were in progress then.
async fn read_deletions(
    timeline: &mut Timeline,
    since: Since,
) -> Result<Vec<Deletion>, InspectError> {
    let list = |timeline: &Timeline| {
        let (mut deletions, mut seen) = (timeline.deletions(), HashSet::new());
        deletions.retain(|it| since.includes(it) && seen.insert(it.key.clone()));
        deletions
    };
    while timeline.read_previous().await? {
        if since.is_reached(timeline.coverage())
            && list(timeline).iter().all(|it| it.is_start_known)
        {
            break;
        }
    }
    Ok(list(timeline))
}

async fn open_states(
    inspector: &Inspector,
    timeline: &Timeline,
    selection: &Selection,
    deletions: &[Deletion],
) -> Result<Vec<State>, UndeleteError> {
    let mut shares: Vec<(&PastPoint, Vec<&Deletion>)> = Vec::new();
    for deletion in deletions {
        match shares.last_mut() {
            Some((point, shared)) if deletion.is_complete_at(point) => shared.push(deletion),
            _ => shares.push((&deletion.start.before, vec![deletion])),
        }
    }
    // Backwards, because a snapshot usually has some earlier revisions too.
    let (mut view, mut downloads, mut states) = (timeline.view().clone(), 0, Vec::new());
    for (point, shared) in shares.into_iter().rev() {
        view = if is_at_hand(&view, point) {
            view.at_revision(point.revision)?
        } else if downloads < MAX_BACKUPS {
            downloads += 1;
            inspector.view(&point.at).await?
        } else {
            return Err(UndeleteError::TooManyStates(MAX_BACKUPS));
        };
        let objects = shared.iter().filter_map(|it| it.object.as_ref());
        let releases = releases::find_removed(timeline, selection, objects);
        let keys = shared.iter().map(|it| it.key.clone()).collect();
        states.push(State { releases, ..State::of_keys(view.clone(), keys) });
    }
    states.reverse();
    Ok(states)
}
