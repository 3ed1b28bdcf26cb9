//! Why a drill failed, in the classes that its report knows.

use advice::{Explain, FailureKind, Means, Selection};
use backup::fetch::FetchError;
use history::HistoryError;
use repository::{
    RepositoryError,
    drills::{DrillCause, DrillFailure},
    listing::{FindError, UnfitReason},
};
use std::{io, path::Path};

/// The failure of a drill. Its message and help are stored unencrypted, so they must not contain
/// a key name or a value.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct DrillError {
    cause: DrillCause,
    kind: FailureKind,
    message: String,
    help: String,
    private_detail: Option<String>,
}

impl DrillError {
    pub(crate) fn new(
        cause: DrillCause,
        message: impl Into<String>,
        help: impl Into<String>,
    ) -> Self {
        let kind = match cause {
            _ if cause.is_damage() => FailureKind::Damaged,
            DrillCause::Interrupted => FailureKind::Interrupted,
            _ => FailureKind::Failed,
        };
        Self { cause, kind, message: message.into(), help: help.into(), private_detail: None }
    }

    /// Converts another crate's error. `cause` applies unless the error itself shows a better one.
    pub(crate) fn explain(cause: DrillCause, error: &(impl Explain + 'static)) -> Self {
        let (message, advice) = (etcd_live::one_line(error), error.advice());
        if mentions_full_disk(&message) {
            return Self::disk_full(message);
        }
        let cause = match error.kind() {
            FailureKind::Damaged => DrillCause::DamagedBackup,
            _ if advice.offers(Means::Identities) => DrillCause::MissingIdentity,
            _ => cause,
        };
        let kind =
            if cause == DrillCause::DamagedBackup { FailureKind::Damaged } else { error.kind() };
        let help = advice.text(|means| match means {
            Means::Identities => Some("--identity FILE"),
            Means::SpoolDir => Some("--spool-dir DIR"),
            Means::EncryptionConfig => Some("--encryption-config FILE"),
            Means::ListBackups => Some("`lifeboat list`"),
            _ => None,
        });
        Self { kind, ..Self::new(cause, message, help) }
    }

    /// A failed file operation in the scratch directory.
    pub(crate) fn io(action: &str, path: &Path, error: &io::Error) -> Self {
        let message = format!("cannot {action} {}: {error}", path.display());
        if mentions_full_disk(&message) {
            return Self::disk_full(message);
        }
        let help = "check that the spool directory exists and is writable, or use another one";
        Self::new(DrillCause::Other, message, help)
    }

    pub(crate) fn disk_full(message: String) -> Self {
        let help = "free up disk space, or use a spool directory on a larger file system";
        Self::new(DrillCause::DiskFull, message, help)
    }

    /// Adds text that may name keys, such as a server's log. It is shown locally, but not stored.
    pub(crate) fn with_private_detail(self, detail: String) -> Self {
        Self { private_detail: Some(detail).filter(|detail| !detail.is_empty()), ..self }
    }

    pub(crate) fn with_message(self, message: String) -> Self {
        Self { message, ..self }
    }

    /// Replaces a message that may name a key, and keeps it as the private detail.
    pub(crate) fn redact(self, message: &str) -> Self {
        Self { private_detail: Some(self.message), message: message.to_owned(), ..self }
    }

    /// The class of the failure in the report.
    pub fn cause(&self) -> DrillCause {
        self.cause
    }

    /// The kind of failure, from which the exit code follows.
    pub fn kind(&self) -> FailureKind {
        self.kind
    }

    /// What the report omits because it may name keys, such as the end of a server's log.
    pub fn private_detail(&self) -> Option<&str> {
        self.private_detail.as_deref()
    }

    pub(crate) fn to_failure(&self, selection: &Selection) -> DrillFailure {
        let help = Some(selection.complete(&self.help, &[])).filter(|help| !help.is_empty());
        DrillFailure { cause: self.cause, message: self.message.clone(), help }
    }
}

/// Recognises ENOSPC and EDQUOT in the words of glibc, musl and Go, and Lifeboat's own space
/// checks. A storage provider's "quota exceeded" is not about this host's disk.
pub(crate) fn mentions_full_disk(text: &str) -> bool {
    let text = text.to_lowercase();
    [
        "no space left on device",
        "disk quota exceeded",
        "quota exceeded (os error",
        "not enough disk space",
    ]
    .iter()
    .any(|words| text.contains(words))
}

impl From<HistoryError> for DrillError {
    fn from(error: HistoryError) -> Self {
        let is_damaged = |(_, reason): &(_, _)| !matches!(reason, UnfitReason::Unverified);
        let cause = match &error {
            HistoryError::SeveralLines(lines) => {
                return Self::explain(DrillCause::NoPoint, &error).with_message(lines.summarize());
            }
            HistoryError::Find(FindError::Unreadable { .. }) => DrillCause::DamagedBackup,
            HistoryError::Find(FindError::NoneFit { skipped, .. })
                if skipped.iter().any(is_damaged) =>
            {
                DrillCause::DamagedBackup
            }
            HistoryError::Find(_)
            | HistoryError::NoHistory { .. }
            | HistoryError::MarkOrBackup { .. }
            | HistoryError::NoSuchPoint { .. }
            | HistoryError::AheadOfHistory(_)
            | HistoryError::Unauthenticated { .. }
            | HistoryError::Repository(RepositoryError::NoSuchMark { .. }) => DrillCause::NoPoint,
            HistoryError::Repository(_)
            | HistoryError::OnlyBackup { .. }
            | HistoryError::Codec(_)
            | HistoryError::Fetch(FetchError::Codec(_) | FetchError::Store(_)) => {
                DrillCause::RepositoryError
            }
            _ => DrillCause::Other,
        };
        Self::explain(cause, &error)
    }
}

impl From<restore::RestoreError> for DrillError {
    fn from(error: restore::RestoreError) -> Self {
        Self::explain(DrillCause::Other, &error)
    }
}

impl From<source::SourceError> for DrillError {
    fn from(error: source::SourceError) -> Self {
        Self::explain(DrillCause::Other, &error)
    }
}

impl From<snapshot::SnapshotError> for DrillError {
    fn from(error: snapshot::SnapshotError) -> Self {
        Self::explain(DrillCause::Other, &error)
    }
}

impl From<etcd_live::LiveError> for DrillError {
    fn from(error: etcd_live::LiveError) -> Self {
        let message = format!("the restored etcd failed: {}", etcd_live::one_line(&error));
        Self::new(DrillCause::EtcdFailed, message, "check this host's memory and disk, then retry")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_hint_selects_repository_and_key() {
        let error = DrillError::new(DrillCause::Other, "failed", "run `lifeboat verify`");
        let selection = Selection::default().with("repo", ["/r"]).with("identity", ["k"]);
        let help = error.to_failure(&selection).help;
        assert_eq!(help.as_deref(), Some("run `lifeboat verify --repo /r --identity k`"));
    }
}
