//! Reduces the verdicts to what alarms and heartbeats need.

use super::{PlaceStatus, StatusBoard, verdict::describe_help};
use crate::metrics::PlaceLabels;
use status::{ClusterStatus, FindingKind, Severity};
use std::collections::BTreeSet;

/// The cluster name of an entry about a whole repository that an admin host cannot check.
pub(crate) const ALL_CLUSTERS: &str = "*";

/// How many looks in a row must find a problem. One may fall between a pause and the catch-up.
const LOOKS_BEFORE_ALARM: u8 = 2;

/// Whether an alarm is due.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Protection {
    /// There is no verdict, or its problem is too new.
    Unknown,
    Protected,
    Lost(Cause),
}

/// Why a cluster is not protected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Cause {
    pub(crate) kind: FindingKind,
    pub(crate) message: String,
    pub(crate) help: String,
}

/// The protection of one cluster in one repository.
#[derive(Clone, Debug)]
pub(crate) struct PlaceProtection {
    pub(crate) cluster: String,
    pub(crate) repository: String,
    /// It is equal for the repositories of one cluster. Different clusters can have one name.
    pub(crate) subject: String,
    pub(crate) protection: Protection,
}

impl PlaceProtection {
    pub(crate) fn of_repository(repository: &str, protection: Protection) -> Self {
        Self {
            cluster: ALL_CLUSTERS.to_owned(),
            repository: repository.to_owned(),
            subject: format!("{ALL_CLUSTERS} {repository}"),
            protection,
        }
    }
}

impl PlaceStatus {
    fn find_protection(&self, repository: &str) -> Protection {
        let Some(verdict) = &self.verdict else { return Protection::Unknown };
        let problems: Vec<_> =
            verdict.attention.iter().filter(|found| found.severity == Severity::Problem).collect();
        match problems.first() {
            _ if verdict.protected => Protection::Protected,
            Some(first) if self.looks_with_problem >= LOOKS_BEFORE_ALARM => {
                let mut messages: Vec<_> =
                    problems.iter().map(|found| found.message.as_str()).collect();
                // A finding often has only the effect, such as an old backup.
                let of_capture = self.history.as_ref().and_then(|history| history.error.as_ref());
                let error = self.error.latest().or(of_capture).map(String::as_str);
                messages.extend(error.filter(|error| !error.contains(&first.message)));
                Protection::Lost(Cause {
                    kind: first.kind,
                    message: messages.join("; "),
                    help: describe_help(first, repository),
                })
            }
            _ => Protection::Unknown,
        }
    }
}

impl StatusBoard {
    /// Lists every place. An admin host reports an unreachable store once, for all its clusters.
    pub(crate) fn list_protection(&self) -> Vec<PlaceProtection> {
        let mut listed = Vec::new();
        for (PlaceLabels { cluster, repository }, state) in self.places().iter() {
            let mut protection = state.find_protection(repository);
            if cluster == ALL_CLUSTERS {
                listed.push(PlaceProtection::of_repository(repository, protection));
                continue;
            }
            let mut subject = cluster.clone();
            if let Some((root, prefix)) = &state.settings.found_at {
                let backed_up =
                    state.verdict.as_ref().and_then(|verdict| verdict.backed_up.as_ref());
                let id = backed_up.and_then(|backed_up| backed_up.id.as_ref());
                subject += &format!(" {prefix:?} {id:?}");
                if state.is_store_away {
                    let of_store = std::mem::replace(&mut protection, Protection::Unknown);
                    listed.push(PlaceProtection::of_repository(root, of_store));
                }
            }
            let repository = repository.clone();
            listed.push(PlaceProtection {
                cluster: cluster.clone(),
                repository,
                subject,
                protection,
            });
        }
        listed
    }

    /// Whether these clusters are protected everywhere, and no repository is unchecked.
    pub(crate) fn are_protected(&self, clusters: &BTreeSet<String>) -> bool {
        let places = self.places();
        clusters.iter().map(String::as_str).chain([ALL_CLUSTERS]).all(|cluster| {
            let first = PlaceLabels { cluster: cluster.to_owned(), repository: String::new() };
            let mut own = places.range(first..).take_while(|(place, _)| place.cluster == cluster);
            own.all(|(_, state)| state.verdict.as_ref().is_some_and(|verdict| verdict.protected))
        })
    }

    /// Shows a repository whose clusters are not known yet. A failed search stays shown.
    pub(crate) fn await_search(&self, repository: &str) {
        self.places().entry(label_repository(repository)).or_default();
    }

    /// Records why the search of a repository has failed, or that it has succeeded.
    pub(crate) fn record_search(&self, repository: &str, failure: Option<ClusterStatus>) {
        let mut places = self.places();
        if failure.is_none() {
            places.remove(&label_repository(repository));
            return;
        }
        let state = places.entry(label_repository(repository)).or_default();
        state.verdict = failure;
        state.looks_with_problem = state.looks_with_problem.saturating_add(1);
    }
}

fn label_repository(repository: &str) -> PlaceLabels {
    PlaceLabels { cluster: ALL_CLUSTERS.to_owned(), repository: repository.to_owned() }
}
