//! What a hook receives: JSON with a `text` for chat services, or variables.

use crate::board::ALL_CLUSTERS;
use jiff::Timestamp;
use repository::{ClusterName, lease::this_host};
use serde::Serialize;
use settings::HookEvent;
use units::Revision;

/// Mattermost rejects a message of more than 16,383 characters, and Slack splits one above 4,000.
const ERROR_CHARS_MAX: usize = 2000;

/// The event of `config check --notify`.
pub(super) const TEST_EVENT: &str = "test";

/// What a hook receives, as JSON and as variables.
#[derive(Clone, Debug, Serialize)]
pub struct HookMessage {
    /// The name of the [`HookEvent`].
    pub event: &'static str,
    /// The name of the cluster.
    pub cluster: String,
    /// The name of the repository, if the event is of one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub repository: Option<String>,
    /// When it happened.
    pub at: Timestamp,
    /// The slot of the schedule.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scheduled_for: Option<Timestamp>,
    /// The backups that it is about.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub backups: Vec<String>,
    /// The revision of the backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<Revision>,
    /// Bytes of the snapshot.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,
    /// The kind of failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<&'static str>,
    /// The error and its causes, on one line.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// What to do about it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub help: Option<String>,
}

impl HookMessage {
    /// An event of which no more is known.
    pub fn new(occasion: HookEvent, cluster: &str, at: Timestamp) -> Self {
        Self {
            event: occasion.name(),
            cluster: cluster.to_owned(),
            repository: None,
            at,
            scheduled_for: None,
            backups: Vec::new(),
            revision: None,
            bytes: None,
            reason: None,
            error: None,
            help: None,
        }
    }

    /// An event of a cluster in one repository.
    pub(crate) fn of_place(
        occasion: HookEvent,
        cluster: &ClusterName,
        repository: &str,
        at: Timestamp,
    ) -> Self {
        Self {
            repository: Some(repository.to_owned()),
            ..Self::new(occasion, cluster.as_str(), at)
        }
    }

    /// Whether it starts or ends an alarm.
    pub(super) fn is_alarm(&self) -> bool {
        HookEvent::alarms().iter().any(|alarm| alarm.name() == self.event)
    }

    pub(super) fn to_json(&self) -> Vec<u8> {
        let payload = Payload { message: self, host: this_host(), text: self.describe() };
        serde_json::to_vec(&payload).expect("an event is plain data")
    }

    /// The message for people. An error may quote a store or another host, so it is in a code
    /// block, where it cannot mention users or show links.
    fn describe(&self) -> String {
        let mut text = format!("Lifeboat on {}: {}", this_host(), self.headline());
        if let Some(error) = &self.error {
            let error: String = error.chars().take(ERROR_CHARS_MAX).collect();
            text += &format!("\n```\n{}\n```", error.replace('`', "'"));
        }
        if let Some(help) = &self.help {
            text += &format!("\nWhat to do: {help}");
        }
        // Slack interprets `<…>` even in a code block.
        text.replace('<', "‹")
    }

    fn headline(&self) -> String {
        let Self { event, cluster, .. } = self;
        let place = self.repository.as_ref().map(|name| format!(" in {name}")).unwrap_or_default();
        let starts_alarm = *event == HookEvent::Unprotected.name();
        match (self.is_alarm(), starts_alarm, cluster == ALL_CLUSTERS) {
            (true, true, false) => format!("cluster {cluster} is NOT PROTECTED{place}"),
            (true, false, false) => format!("cluster {cluster} is protected again{place}"),
            (true, true, true) => format!("CANNOT CHECK the clusters{place}"),
            (true, false, true) => format!("the clusters{place} are checked again"),
            _ if *event == TEST_EVENT => "this is a test message".to_owned(),
            _ => {
                let reason = self.reason.map(|reason| format!(" ({reason})")).unwrap_or_default();
                format!("{event} event of cluster {cluster}{place}{reason}")
            }
        }
    }

    /// The same for a command that reads no JSON.
    pub(super) fn variables(&self) -> impl Iterator<Item = (&'static str, String)> {
        let backups = (!self.backups.is_empty()).then(|| self.backups.join(" "));
        let variables = [
            ("LIFEBOAT_EVENT", Some(self.event.to_owned())),
            ("LIFEBOAT_CLUSTER", Some(self.cluster.clone())),
            ("LIFEBOAT_REPOSITORY", self.repository.clone()),
            ("LIFEBOAT_BACKUPS", backups),
            ("LIFEBOAT_REVISION", self.revision.map(|revision| revision.to_string())),
            ("LIFEBOAT_REASON", self.reason.map(str::to_owned)),
            ("LIFEBOAT_TEXT", Some(self.describe().replace('\0', " "))),
        ];
        variables.into_iter().filter_map(|(name, value)| Some((name, value?)))
    }
}

#[derive(Serialize)]
struct Payload<'a> {
    #[serde(flatten)]
    message: &'a HookMessage,
    host: String,
    text: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alarm_names_the_host_the_cause_and_the_cure_and_mentions_nobody() {
        let alarm = HookMessage {
            repository: Some("main".to_owned()),
            error: Some("the store said ``` <!channel> @all".to_owned()),
            help: Some("check the store".to_owned()),
            ..HookMessage::new(HookEvent::Unprotected, "prod", Timestamp::UNIX_EPOCH)
        };
        let expected = format!(
            "Lifeboat on {}: cluster prod is NOT PROTECTED in main\n```\nthe store said ''' \
             ‹!channel> @all\n```\nWhat to do: check the store",
            this_host()
        );
        assert_eq!(alarm.describe(), expected);
    }
}
