//! The list of checks that decides whether a cluster is protected.
//!
//! A check passes only on positive evidence, and fails on any problem that belongs to it. So a
//! state that no rule foresees is not protected, because the evidence is missing.

use crate::{Finding, FindingKind, Severity};
use jiff::Timestamp;
use serde::Serialize;
use std::collections::BTreeMap;
use strum::IntoStaticStr;

/// An item of the list. Variant names are public, in snake case.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum CheckKind {
    /// Recent data of the cluster is stored.
    Recent,
    /// It can be read.
    Readable,
    /// A key opens it.
    Key,
    /// The files for a recovery are stored.
    Files,
    /// `latest` is unambiguous.
    Latest,
}

/// The result of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum CheckResult {
    /// There is positive evidence, and no problem.
    Passed,
    /// There is neither.
    NotChecked,
    /// There is a problem.
    Failed,
}

/// One item of the list, with its result.
#[derive(Clone, Debug, Serialize)]
pub struct Check {
    /// Which item it is.
    pub name: CheckKind,
    /// Its result.
    pub result: CheckResult,
    /// The evidence, the problem, or why there is neither.
    pub reason: String,
    /// The time of the latest positive evidence, also if that is too old or contradicted.
    pub evidence_time: Option<Timestamp>,
}

/// What is known of each item, before problems are considered.
pub(crate) type Observations = BTreeMap<CheckKind, Observation>;

/// What is known of one item.
#[derive(Clone, Debug)]
pub(crate) enum Observation {
    /// Positive evidence, and its time.
    Seen(String, Timestamp),
    /// Why there can be none from here.
    Unavailable(String),
}

impl CheckKind {
    /// The list, in its order.
    pub const ALL: [Self; 5] = [Self::Recent, Self::Readable, Self::Key, Self::Files, Self::Latest];

    /// The name in JSON, metrics and Kubernetes objects.
    pub fn name(self) -> &'static str {
        self.into()
    }

    /// The statement that is checked.
    pub fn title(self) -> &'static str {
        match self {
            Self::Recent => "recent data is stored",
            Self::Readable => "it can be read",
            Self::Key => "a key opens it",
            Self::Files => "the files for a recovery are stored",
            Self::Latest => "`latest` is unambiguous",
        }
    }

    /// A sound setup can keep its key and its files where Lifeboat does not see them.
    fn may_be_unchecked(self) -> bool {
        matches!(self, Self::Key | Self::Files)
    }
}

impl CheckResult {
    /// The name in JSON, metrics and Kubernetes objects.
    pub fn name(self) -> &'static str {
        self.into()
    }

    /// The result in words.
    pub fn title(self) -> &'static str {
        match self {
            Self::NotChecked => "not checked",
            other => other.name(),
        }
    }
}

impl FindingKind {
    /// The check that fails if a finding of this kind is a problem.
    pub(crate) fn check(self) -> CheckKind {
        match self {
            Self::NoBackup
            | Self::ClusterSplit
            | Self::ClusterChanged
            | Self::BackupStale
            | Self::BackupBlocked
            | Self::HistoryBehind
            | Self::HistoryNoBase
            | Self::HistoryGap
            | Self::BackupVanished
            | Self::PruneFailing
            | Self::RepositoryOnEtcdDisk
            | Self::V2Keys
            | Self::DaemonOutdated => CheckKind::Recent,
            Self::RepositoryError
            | Self::BackupDamaged
            | Self::BackupUnverified
            | Self::HistoryDamaged
            | Self::VerificationOverdue
            | Self::DrillFailed
            | Self::DrillOverdue
            | Self::DrillUnreadable => CheckKind::Readable,
            Self::KeyMissing | Self::KeyMismatch => CheckKind::Key,
            Self::SheetOutdated
            | Self::EncryptionKeyMissing
            | Self::IncludeMissing
            | Self::IncludeChanged
            | Self::HostUnsupported => CheckKind::Files,
            Self::ClusterNameShared
            | Self::Unauthenticated
            | Self::RevisionFell
            | Self::KeyLoss
            | Self::RecoveryUnfinished => CheckKind::Latest,
        }
    }
}

impl Check {
    /// Evaluates the whole list. `absent` is the reason for an item without an observation.
    pub(crate) fn list(observed: &Observations, findings: &[Finding], absent: &str) -> Vec<Self> {
        let evaluate = |name: CheckKind| {
            let own = findings.iter().filter(|finding| finding.kind.check() == name);
            let worst = own.min_by_key(|finding| (finding.severity, finding.kind));
            let observation = observed.get(&name);
            let (result, reason) = match (worst, observation) {
                (Some(found), _) if found.severity == Severity::Problem => {
                    (CheckResult::Failed, found.message.as_str())
                }
                // A warning about the key or the files means that they were seen only in part.
                (Some(found), _) if name.may_be_unchecked() => {
                    (CheckResult::NotChecked, found.message.as_str())
                }
                (_, Some(Observation::Seen(reason, _))) => (CheckResult::Passed, reason.as_str()),
                (_, Some(Observation::Unavailable(why))) => (CheckResult::NotChecked, why.as_str()),
                (_, None) => (CheckResult::NotChecked, absent),
            };
            let evidence_time = match observation {
                Some(Observation::Seen(_, time)) => Some(*time),
                _ => None,
            };
            Self { name, result, reason: reason.to_owned(), evidence_time }
        };
        CheckKind::ALL.map(evaluate).into()
    }

    /// Whether the cluster can be protected with this result.
    pub(crate) fn is_sufficient(&self) -> bool {
        match self.result {
            CheckResult::Passed => true,
            CheckResult::NotChecked => self.name.may_be_unchecked(),
            CheckResult::Failed => false,
        }
    }
}
