//! A cause, its evidence and its cure.

use crate::{dry_run::DryRunRequest, facts::MemberFacts};
use advice::Verb;
use serde::Serialize;
use units::Revision;

/// What is wrong. Findings are sorted in this order: causes come before their symptoms, and cures
/// that keep all data before those that may not. The names appear in JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, strum::VariantArray)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// etcd rejects the user, so the rest of the diagnosis is incomplete.
    LoginRequired,
    /// A disk that holds the data or the WAL is not mounted.
    DiskNotMounted,
    /// The specified directory holds no etcd data.
    NotDataDirectory,
    /// The file system of the data is full.
    DiskFull,
    /// The file system of the data is mounted read-only.
    DiskReadOnly,
    /// The disk or its file system returns errors.
    DiskError,
    /// etcd's user cannot use its files.
    WrongOwner,
    /// Another process has locked the data.
    DataLocked,
    /// systemd or the container runtime cannot start etcd.
    ServiceFailed,
    /// etcd rejects a flag, a variable or its config file.
    InvalidSettings,
    /// A file that etcd needs does not exist.
    FileMissing,
    /// A certificate has expired or is not yet valid.
    CertificateExpired,
    /// A certificate is unreadable, or does not match its key, CA or address.
    CertificateMismatch,
    /// The member's address is not the one that the cluster or the host has.
    PeerAddressChanged,
    /// Another process listens on a port of the member.
    PortInUse,
    /// etcd was killed for lack of memory, or could not allocate it.
    OutOfMemory,
    /// etcd has reached its limit of connections or open files.
    ConnectionsExhausted,
    /// One member uses TLS for its peers, and another does not.
    PeerSchemeMismatch,
    /// A host name does not resolve.
    NameLookupFailed,
    /// A new member cannot join the cluster.
    JoinFailed,
    /// Members run versions of etcd that do not work together.
    VersionMismatch,
    /// A member that does not serve takes seconds for each write to its disk.
    DiskStalled,
    /// `--force-new-cluster` is still set, so each start removes the other members.
    ForcedNewCluster,
    /// A later version of etcd wrote the data.
    DataTooNew,
    /// The data has v2 keys, with which etcd 3.6 does not start.
    V2Data,
    /// etcd now uses another data directory, and its data is still in the earlier one.
    DataMoved,
    /// The data is in no volume of its container, so each restart deletes it.
    DataOutsideVolume,
    /// The member was removed from the cluster.
    MemberRemoved,
    /// The member belongs to another cluster.
    OtherCluster,
    /// The member has lost its data.
    MemberEmptied,
    /// The member has lost entries that it had acknowledged.
    MemberBehind,
    /// The cluster is behind its last backup, as after a start on empty directories.
    DataLost,
    /// The database or the WAL is damaged.
    DataDamaged,
    /// Members hold different data.
    DataDiffers,
    /// The database has reached its quota.
    DatabaseFull,
    /// A member was added, but has never started.
    MemberNeverStarted,
    /// The cluster has no leader.
    NoQuorum,
    /// A member that does not serve cannot connect to a peer.
    PeerUnreachable,
    /// A member does not serve, and no more specific cause was found.
    MemberDown,
    /// An endpoint is not in the member list.
    UnknownEndpoint,
    /// Lifeboat's certificate or rights are not enough to examine something.
    AccessDenied,
    /// A host cannot be examined over SSH.
    HostUnreachable,
    /// A Kubernetes object does not decode.
    UndecodableObject,
    /// The database is close to its quota.
    QuotaNearlyReached,
    /// The file system of the data is nearly full.
    DiskNearlyFull,
    /// The data is on tmpfs, so a reboot deletes it.
    DataInMemory,
    /// Settings, the API server or the last backup name other members than the cluster does.
    MembersDisagree,
    /// etcd was recently killed for lack of memory, and has been restarted.
    RecentOomKill,
    /// etcd is close to its limit of open files.
    FileLimitNearlyReached,
    /// etcd keeps rejecting the TLS connections of a client.
    ClientsRejected,
    /// A certificate expires soon.
    CertificateExpiresSoon,
    /// etcd runs, but its data or flags would keep the next release from starting.
    UpgradeBlocked,
    /// Writes to the disk are slow.
    SlowDisk,
    /// The leader has changed many times recently.
    FrequentElections,
    /// The leader sends heartbeats late.
    SlowHeartbeats,
    /// The members' clocks differ.
    ClockDrift,
    /// The database grows, because its history is never discarded.
    NeverCompacted,
    /// Much of the database file is free space.
    Fragmented,
    /// A recovery run has locked the host, and has not ended.
    RecoveryUnfinished,
    /// The repository has no recent usable backup.
    NoRecentBackup,
}

impl Cause {
    /// Every cause.
    pub const ALL: &[Self] = <Self as strum::VariantArray>::VARIANTS;

    /// Whether a member with this fault can serve again with the data that it has.
    pub(crate) fn spares_data(self) -> bool {
        let is_disk_broken = matches!(self, Self::DiskReadOnly | Self::DiskError);
        self < Self::DataTooNew && !is_disk_broken
            || matches!(self, Self::DataMoved | Self::PeerUnreachable)
    }
}

/// Whether something is wrong now, or will be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// The cluster or a member does not work.
    Fault,
    /// An early warning.
    Warning,
}

/// One thing that is wrong.
#[derive(Clone, Debug, Serialize)]
pub struct Finding {
    /// What is wrong.
    pub cause: Cause,
    /// Follows from the cause.
    pub severity: Severity,
    /// The member, unless it concerns the whole cluster.
    pub member: Option<String>,
    /// One line that names the member and the cause.
    pub summary: String,
    /// The observations that support it.
    pub evidence: Vec<String>,
    /// The steps, which are safe to run in order, followed by the alternatives.
    pub cure: Vec<Step>,
    /// The cause of the finding whose cure covers this one too.
    pub follows_from: Option<Cause>,
}

/// One step of a cure.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Step {
    /// What to do.
    pub text: String,
    /// A shell command.
    pub command: Option<String>,
    /// The host on which to run the command, unless it is this one.
    pub host: Option<String>,
    /// The condition of the alternative that it belongs to.
    pub only_if: Option<String>,
    /// Whether its dry run has passed, if the command brings data back. Otherwise it could not be run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub checked: Option<bool>,
    /// The revision that the command restores.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<Revision>,
    /// What the dry run has shown, or why there was none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
    /// The subcommand, if the command is a suggestion.
    #[serde(skip)]
    pub(crate) verb: Option<Verb>,
    /// Whether the command applies doctor's safe fixes, to all members at once.
    #[serde(skip)]
    pub(crate) applies_fixes: bool,
    /// Whether it uses one of several sources that have diverged, so that the user must choose.
    #[serde(skip)]
    pub(crate) is_choice: bool,
    /// The dry run that must be run before the cure can be chosen.
    #[serde(skip)]
    pub(crate) pending: Option<DryRunRequest>,
}

impl Finding {
    /// A finding about the whole cluster.
    pub(crate) fn new(cause: Cause, summary: impl Into<String>) -> Self {
        let is_fault = cause < Cause::QuotaNearlyReached;
        Self {
            cause,
            severity: if is_fault { Severity::Fault } else { Severity::Warning },
            member: None,
            summary: summary.into(),
            evidence: Vec::new(),
            cure: Vec::new(),
            follows_from: None,
        }
    }

    /// A finding about one member. The summary is its name, followed by `predicate`.
    pub(crate) fn about(member: &MemberFacts, cause: Cause, predicate: impl AsRef<str>) -> Self {
        let summary = format!("{} {}", member.name, predicate.as_ref());
        Self { member: Some(member.name.clone()), ..Self::new(cause, summary) }
    }

    pub(crate) fn evidence(mut self, lines: impl IntoIterator<Item = String>) -> Self {
        self.evidence.extend(lines);
        self
    }

    pub(crate) fn cure(mut self, steps: impl IntoIterator<Item = Step>) -> Self {
        self.cure.extend(steps);
        self
    }

    /// Adds steps that are right only if `condition` holds.
    pub(crate) fn alternative(
        self,
        condition: &str,
        steps: impl IntoIterator<Item = Step>,
    ) -> Self {
        self.cure(only_if(condition, steps))
    }

    pub(crate) fn is_fault(&self) -> bool {
        self.severity == Severity::Fault
    }
}

impl Step {
    /// A step without a command.
    pub(crate) fn manual(text: impl Into<String>) -> Self {
        Self { text: text.into(), ..Self::default() }
    }

    /// A command to run on this machine.
    pub(crate) fn run(text: impl Into<String>, command: impl Into<String>) -> Self {
        Self { command: Some(command.into()), ..Self::manual(text) }
    }

    /// Whether it starts a new cluster from a backup or a member's data.
    pub(crate) fn restores(&self) -> bool {
        matches!(self.verb, Some(Verb::Recover | Verb::Plan))
    }

    /// Whether its dry run has passed, or is yet to run.
    pub(crate) fn is_checked(&self) -> bool {
        self.checked == Some(true) || self.pending.is_some()
    }

    /// Puts words before the text.
    pub(crate) fn prefixed(self, prefix: &str) -> Self {
        Self { text: format!("{prefix}{}", self.text), ..self }
    }

    /// Moves the command to the member's host.
    pub(crate) fn on(self, member: &MemberFacts) -> Self {
        Self { host: member.host.clone(), ..self }
    }
}

/// Turns steps into an alternative. A step that has a condition already needs both.
pub(crate) fn only_if(condition: &str, steps: impl IntoIterator<Item = Step>) -> Vec<Step> {
    let restrict = |step: Step| {
        let own = step.only_if.map(|own| format!(", and {own}")).unwrap_or_default();
        Step { only_if: Some(condition.to_owned() + &own), ..step }
    };
    steps.into_iter().map(restrict).collect()
}
