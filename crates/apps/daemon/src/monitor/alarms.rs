//! Decides when an alarm starts and ends: one message for each, however many findings there are.

use crate::{
    board::{ALL_CLUSTERS, PlaceProtection, Protection},
    hooks::HookMessage,
};
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};
use settings::HookEvent;
use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Mutex, PoisonError},
};

/// Failures in a cluster's repositories that start this close together probably have one cause. A
/// later one is news: the last working repository may have failed.
const SAME_CAUSE_WITHIN: SignedDuration = SignedDuration::from_mins(10);

/// When each open alarm started, by cluster and repository. One without a time may not have been
/// delivered, so it is sent again, but its end is reported too.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct OpenAlarms(BTreeMap<String, BTreeMap<String, Option<Timestamp>>>);

impl OpenAlarms {
    /// Opens and closes alarms, and returns their messages.
    pub(super) fn update(
        &mut self,
        mut places: Vec<PlaceProtection>,
        now: Timestamp,
    ) -> Vec<HookMessage> {
        // A repository is listed as a whole only while it cannot be checked.
        for repository in self.0.get(ALL_CLUSTERS).into_iter().flat_map(BTreeMap::keys) {
            places.push(PlaceProtection::of_repository(repository, Protection::Protected));
        }
        places.sort_by(|first, second| first.subject.cmp(&second.subject));
        let subjects = places.chunk_by(|first, second| first.subject == second.subject);
        let messages = subjects.filter_map(|places| self.update_subject(places, now)).collect();
        self.0.retain(|_, open| !open.is_empty());
        messages
    }

    /// Adds the alarms that are about to be sent.
    pub(super) fn with_unconfirmed(mut self, current: &Self) -> Self {
        for (cluster, open) in &current.0 {
            let known = self.0.entry(cluster.clone()).or_default();
            for repository in open.keys() {
                known.entry(repository.clone()).or_default();
            }
        }
        self
    }

    fn update_subject(
        &mut self,
        places: &[PlaceProtection],
        now: Timestamp,
    ) -> Option<HookMessage> {
        let cluster = &places[0].cluster;
        let open = self.0.entry(cluster.clone()).or_default();
        if places.iter().all(|place| place.protection == Protection::Protected) {
            // No other subject has a configured cluster's name, so this includes a repository that
            // was renamed or removed.
            let is_own = |repository: &String| {
                places[0].subject == *cluster
                    || places.iter().any(|place| place.repository == *repository)
            };
            let closed: Vec<_> = open.extract_if(.., |repository, _| is_own(repository)).collect();
            let (first, _) = closed.into_iter().min_by_key(|(_, started)| *started)?;
            return Some(HookMessage {
                repository: Some(first),
                ..HookMessage::new(HookEvent::Protected, cluster, now)
            });
        }
        let last_start = places.iter().filter_map(|place| *open.get(&place.repository)?).max();
        let is_reported =
            last_start.is_some_and(|last| now.duration_since(last) < SAME_CAUSE_WITHIN);
        let mut new = Vec::new();
        for PlaceProtection { repository, protection, .. } in places {
            if let Protection::Lost(cause) = protection
                && open.get(repository).is_none_or(Option::is_none)
            {
                open.insert(repository.clone(), Some(now));
                new.push((repository, cause));
            }
        }
        let (repository, first) = new.first().filter(|_| !is_reported)?;
        let others = new[1..].iter().map(|(name, cause)| format!("; in {name}: {}", cause.message));
        Some(HookMessage {
            repository: Some((*repository).clone()),
            reason: Some(first.kind.name()),
            error: Some(format!("{}{}", first.message, others.collect::<String>())),
            help: Some(first.help.clone()),
            ..HookMessage::new(HookEvent::Unprotected, cluster, now)
        })
    }
}

/// The alarms that the hooks have received. They outlast the process, because the usual cure is a
/// restart, and its success must be reported.
#[derive(Debug)]
pub(crate) struct DeliveredAlarms {
    file: Option<PathBuf>,
    open: Mutex<OpenAlarms>,
}

impl DeliveredAlarms {
    /// Without a readable file, an open alarm is sent again.
    pub(crate) fn load() -> Self {
        let file = jobs::known::state_folder().map(|folder| folder.join("alarms.json"));
        let json = file.as_ref().and_then(|file| std::fs::read(file).ok());
        let open = json.and_then(|json| serde_json::from_slice(&json).ok());
        Self { file, open: Mutex::new(open.unwrap_or_default()) }
    }

    pub(super) fn get(&self) -> OpenAlarms {
        self.open.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(super) fn set(&self, new: &OpenAlarms) {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        if *open == *new {
            return;
        }
        open.clone_from(new);
        if let Some(Err(error)) = self.file.as_ref().map(|file| jobs::known::save_state(file, new))
        {
            tracing::warn!(%error, "cannot remember the open alarms across restarts");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::board::Cause;
    use status::FindingKind;

    /// `+` is protected, `-` is not, and `?` is unknown. Each character is one repository.
    fn look(states: &str) -> Vec<PlaceProtection> {
        let cause = Cause {
            kind: FindingKind::BackupStale,
            message: "too old".to_owned(),
            help: "back up".to_owned(),
        };
        let place = |(number, state)| PlaceProtection {
            cluster: "prod".to_owned(),
            repository: format!("site{number}"),
            subject: "prod".to_owned(),
            protection: match state {
                '+' => Protection::Protected,
                '-' => Protection::Lost(cause.clone()),
                _ => Protection::Unknown,
            },
        };
        states.chars().enumerate().map(place).collect()
    }

    #[test]
    fn outage_has_one_start_and_one_end() {
        let mut open = OpenAlarms::default();
        for (minute, states, expected) in [
            (0, "??", None),
            (1, "++", None),
            (2, "-+", Some("unprotected site0")),
            (3, "--", None),
            (60, "--", None),
            // A restart.
            (61, "??", None),
            (62, "+-", None),
            (63, "++", Some("protected site0")),
            (64, "++", None),
            // The second site fails long after the first.
            (65, "-+", Some("unprotected site0")),
            (99, "--", Some("unprotected site1")),
            (100, "++", Some("protected site0")),
            // The failing repository is removed from the settings.
            (101, "+-", Some("unprotected site1")),
            (102, "+", Some("protected site1")),
        ] {
            let messages = open.update(look(states), Timestamp::from_second(minute * 60).unwrap());
            let describe = |sent: &HookMessage| {
                format!("{} {}", sent.event, sent.repository.as_ref().unwrap())
            };
            let sent: Vec<_> = messages.iter().map(describe).collect();
            assert_eq!(sent, Vec::from_iter(expected), "minute {minute}");
        }
        assert_eq!(open, OpenAlarms::default());
    }

    #[test]
    fn restart_during_delivery_repeats_the_alarm_or_ends_it() {
        let now = Timestamp::UNIX_EPOCH;
        let mut open = OpenAlarms::default();
        open.update(look("-"), now);
        let saved = OpenAlarms::default().with_unconfirmed(&open);
        for (states, expected) in [("-", "unprotected"), ("+", "protected")] {
            let messages = saved.clone().update(look(states), now);
            assert_eq!(Vec::from_iter(messages.iter().map(|sent| sent.event)), [expected]);
        }
    }

    #[test]
    fn store_outage_is_one_alarm_for_all_its_clusters() {
        let mut open = OpenAlarms::default();
        let now = Timestamp::UNIX_EPOCH;
        let lost = PlaceProtection::of_repository("main", look("-").remove(0).protection);
        assert_eq!(open.update(vec![lost.clone(); 40], now).len(), 1);
        assert!(open.update(vec![lost], now).is_empty());
        let [end] = &open.update(look("+"), now)[..] else { panic!("one message is due") };
        assert_eq!((end.event, end.cluster.as_str()), ("protected", ALL_CLUSTERS));
    }
}
