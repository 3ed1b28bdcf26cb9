//! The record of one operation.

use jiff::Timestamp;
use repository::{BackupId, ClusterName, lease::this_host};
use serde::{Deserialize, Serialize};

/// The format that this version writes, and the only one that it reads.
pub(crate) const FORMAT: u32 = 1;

/// Who did what, where, when, and with which result. Escape a stored record's text to show it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    pub(crate) format: u32,
    /// The cluster's name in the repository.
    pub cluster: ClusterName,
    /// The command, such as `restore` or `recover run`.
    pub operation: String,
    /// What it worked on, such as a point or a pin.
    pub subject: String,
    /// The backups that it deleted, re-encrypted or confirmed.
    pub backups: Vec<BackupId>,
    /// How it ended.
    pub result: Outcome,
    /// The exit code of a command that has failed.
    pub exit_code: Option<u8>,
    /// When it started.
    pub started: Timestamp,
    /// When it ended.
    pub finished: Timestamp,
    /// The name of the process's user, or else its ID.
    pub user: String,
    /// The user who ran `sudo`.
    pub sudo_user: Option<String>,
    /// What started it, unless that was a command: the daemon or a Kubernetes object.
    pub trigger: Option<String>,
    /// The host or pod that ran it.
    pub host: String,
    /// The Lifeboat version.
    pub tool: String,
}

/// How an operation ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// It did what was requested.
    Succeeded,
    /// It was done, but something needs attention.
    Warned,
    /// A safety check or the user stopped it.
    Refused,
    /// It failed, and may be partly done.
    Failed,
    /// A signal stopped it.
    Interrupted,
    /// A result of a later release.
    #[serde(other)]
    Unknown,
}

impl Record {
    /// An operation that this process starts now.
    pub fn begin(cluster: ClusterName, operation: &str, subject: String) -> Self {
        let now = Timestamp::now();
        // Unlike $USER, the password database is also right under cron and systemd.
        let name = uzers::get_current_username().map(|name| name.to_string_lossy().into_owned());
        Self {
            format: FORMAT,
            cluster,
            operation: operation.to_owned(),
            subject,
            backups: Vec::new(),
            result: Outcome::Unknown,
            exit_code: None,
            started: now,
            finished: now,
            user: name.unwrap_or_else(|| format!("uid {}", uzers::get_current_uid())),
            sudo_user: std::env::var("SUDO_USER").ok().filter(|user| !user.is_empty()),
            trigger: None,
            host: this_host(),
            tool: concat!("lifeboat ", env!("CARGO_PKG_VERSION")).to_owned(),
        }
    }

    /// The same operation, which has ended now.
    #[must_use]
    pub fn finish(self, result: Outcome) -> Self {
        Self { result, finished: Timestamp::now(), ..self }
    }

    /// Whether it is an automatic prune that went well. A report only counts those.
    pub fn is_routine(&self) -> bool {
        self.operation == crate::prunes::OPERATION
            && self.trigger.is_some()
            && self.result == Outcome::Succeeded
    }

    /// Who ran it, such as `alice as root`.
    pub fn describe_user(&self) -> String {
        match self.trigger.as_ref().or(self.sudo_user.as_ref()) {
            Some(behind) => format!("{behind} as {}", self.user),
            None => self.user.clone(),
        }
    }

    /// Its subject and its backups, in one line.
    pub fn describe_subject(&self) -> String {
        let backups = match self.backups.as_slice() {
            [] => None,
            [only] => Some(format!("backup {only}")),
            several => Some(format!("{} backups", several.len())),
        };
        let subject = Some(self.subject.clone()).filter(|subject| !subject.is_empty());
        Vec::from_iter(backups.into_iter().chain(subject)).join("; ")
    }

    /// Its result, with the exit code of a failure.
    pub fn describe_result(&self) -> String {
        let result = match self.result {
            Outcome::Succeeded => "succeeded",
            Outcome::Warned => "succeeded with warnings",
            Outcome::Refused => "refused",
            Outcome::Failed => "failed",
            Outcome::Interrupted => "interrupted",
            Outcome::Unknown => "unknown",
        };
        self.exit_code.map_or(result.to_owned(), |code| format!("{result} (exit code {code})"))
    }
}
