//! What an error of the libraries is to metrics, to the log and to the next attempt.

use super::{Failure, FailureReason};
use crate::limits::explain_limit;
use advice::{Advice, Explain, FailureKind};
use backup::TargetError;
use etcd_live::one_line;
use settings::in_settings;
use std::any::Any;

impl<E: Explain + 'static> From<&E> for Failure {
    fn from(error: &E) -> Self {
        let kind = error.kind();
        let (error, advice) = describe(error, error.advice());
        Self {
            reason: kind.into(),
            error,
            advice,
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
        let (error, advice) = describe(error, advice);
        Self { reason: FailureReason::Settings, error, advice, retryable: true }
    }

    /// A panic that was caught. It is a bug, unless a thread could not be started.
    pub(crate) fn of_caught(panic: Box<dyn Any + Send>) -> Self {
        match panic.downcast::<String>().ok().and_then(|text| explain_limit(&text)) {
            Some((error, advice)) => Self { error, advice, ..Self::of_panic() },
            None => Self::of_panic(),
        }
    }
}

fn describe(error: &(dyn std::error::Error + 'static), advice: Advice) -> (String, Advice) {
    let text = one_line(error);
    explain_limit(&text).unwrap_or((text, advice))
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
