//! Finds the changes that controllers and pipelines repeat, so that a list can fold them.

use super::Changeset;
use crate::timeline::{accidents::list_some, scope::checksum};
use jiff::SignedDuration;
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// A write recurs if this many changes have a similar one within [`PERIOD`].
const REPETITIONS: usize = 10;
const PERIOD: SignedDuration = SignedDuration::from_hours(1);

/// Marks the changes in which every write recurs. They are latest first.
pub(super) fn mark(changes: &mut [Changeset]) {
    let patterns: Vec<_> = changes.iter().map(list_patterns).collect();
    let mut times = HashMap::<u32, Vec<_>>::new();
    for (change, patterns) in changes.iter().zip(&patterns) {
        patterns.iter().for_each(|it| times.entry(*it).or_default().extend(change.latest_time()));
    }
    times.retain(|_, all| {
        all.windows(REPETITIONS).any(|it| it[REPETITIONS - 1].duration_until(it[0]) <= PERIOD)
    });
    for (change, patterns) in changes.iter_mut().zip(patterns) {
        change.is_recurring = patterns.iter().all(|it| times.contains_key(it));
    }
}

/// Returns a checksum for each kind of write. People and pipelines share tools such as kubectl, and
/// deletions have no author, so these also need similar names.
fn list_patterns(change: &Changeset) -> BTreeSet<u32> {
    let patterns = change.objects().into_iter().map(|(object, verb, edit)| {
        let author = edit.map(|it| &it.author).filter(|it| !it.name().is_empty());
        let names = [object.namespace.as_deref().unwrap_or_default(), &object.name];
        let names = match verb {
            _ if change.release.is_none() && author.is_some_and(|it| !it.is_deployer()) => [""; 2],
            "changed" => names,
            _ => names.map(|it| it.split('-').next().unwrap_or_default()),
        };
        let paths = Vec::from_iter(edit.into_iter().flat_map(|it| &it.fields).map(|it| &it.path));
        let pattern = format!("{:?} {verb} {} {names:?} {paths:?}", change.author, object.resource);
        checksum(pattern.replace(|it: char| it.is_ascii_digit(), "").as_bytes())
    });
    patterns.collect()
}

/// The recurring changes of one client, latest first. Never empty.
#[derive(Debug)]
pub struct Recurring<'a>(pub Vec<&'a Changeset>);

impl<'a> Recurring<'a> {
    /// Groups the recurring ones among changes that are latest first.
    pub fn fold(changes: impl Iterator<Item = &'a Changeset>) -> Vec<Self> {
        let mut clients = BTreeMap::<_, Vec<_>>::new();
        for change in changes.filter(|it| it.is_recurring) {
            clients.entry(&change.author).or_default().push(change);
        }
        clients.into_values().map(Self).collect()
    }

    /// Returns a line such as `ci: 812 recurring changes of pods`. Names are not escaped.
    pub fn describe(&self) -> String {
        let places: BTreeSet<_> = self.0.iter().flat_map(|it| it.places()).collect();
        let objects = self.0.iter().flat_map(|it| it.objects());
        let kinds = objects.filter_map(|it| it.0.resource.split('.').next()).collect();
        let [places, kinds] =
            [places, kinds].map(|it| list_some(it.into_iter().map(str::to_owned)));
        let noun = if self.0.len() == 1 { "change" } else { "changes" };
        format!("{places}: {} recurring {noun} of {kinds}", self.0.len())
    }
}
