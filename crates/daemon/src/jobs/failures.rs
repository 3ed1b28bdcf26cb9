//! What an error of the libraries is to metrics, to the log and to the next attempt.

use super::{Failure, FailureReason};
use advice::{Advice, Explain, FailureKind};
use backup::TargetError;
use etcd_live::one_line;
use settings::in_settings;

impl<E: Explain + 'static> From<&E> for Failure {
    fn from(error: &E) -> Self {
        let kind = error.kind();
        Self {
            reason: kind.into(),
            error: one_line(error),
            advice: error.advice(),
            // Certificates and passwords may be renewed meanwhile; only what this process has refused stays refused.
            retryable: kind != FailureKind::Refused,
        }
    }
}

impl Failure {
    /// Why one repository has no backup.
    pub fn of_target(error: &TargetError) -> Self {
        let failure = Self::from(error);
        // The store could be opened with these settings, and refuses what they ask for.
        let is_lasting = error.kind() == FailureKind::Settings;
        Self { retryable: failure.retryable && !is_lasting, ..failure }
    }

    /// The error and its hint, on one line.
    pub(crate) fn with_hint(&self) -> String {
        join_hint(&self.error, &self.advice)
    }

    /// A setting that cannot be used.
    pub(super) fn of_setting(error: &(dyn std::error::Error + 'static), advice: Advice) -> Self {
        Self { reason: FailureReason::Settings, error: one_line(error), advice, retryable: true }
    }
}

pub(super) fn join_hint(error: &str, advice: &Advice) -> String {
    let text = match in_settings(advice) {
        help if help.is_empty() => error.to_owned(),
        help => format!("{error}; {help}"),
    };
    text.replace(char::is_control, " ")
}

impl From<FailureKind> for FailureReason {
    fn from(kind: FailureKind) -> Self {
        match kind {
            FailureKind::Cluster | FailureKind::ClusterUnreachable => Self::Cluster,
            FailureKind::Damaged | FailureKind::Unproved => Self::Verification,
            FailureKind::MembersDiffer => Self::HashMismatch,
            FailureKind::StoreUnreachable => Self::StoreUnreachable,
            FailureKind::StoreDenied => Self::StoreDenied,
            FailureKind::StoreFull => Self::StoreFull,
            FailureKind::Store | FailureKind::StoreChanged => Self::Store,
            FailureKind::Lease => Self::Lease,
            FailureKind::Spool => Self::Spool,
            FailureKind::Settings | FailureKind::Refused | FailureKind::Include => Self::Settings,
            FailureKind::Interrupted => Self::Stopped,
            FailureKind::Failed => Self::Internal,
        }
    }
}
