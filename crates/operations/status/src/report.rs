//! The report, as the command line and other front ends receive it.

use crate::{Check, checks::Observations};
use advice::{Advice, FailureKind};
use jiff::{SignedDuration, Timestamp};
use repository::{
    BackupId, ClusterName, Manifest,
    drills::{DrillCause, DrillId},
    lineage::LineRow,
    listing::FallenRevision,
};
use serde::{Serialize, Serializer};
use std::fmt;
use strum::IntoStaticStr;
use units::Revision;

/// The protection of all clusters.
#[derive(Clone, Debug, Serialize)]
pub struct StatusReport {
    /// When the report was completed.
    pub checked_at: Timestamp,
    /// Whether there is at least one entry, and none has a problem.
    pub protected: bool,
    /// One entry per cluster and repository, sorted by cluster.
    pub clusters: Vec<ClusterStatus>,
    /// Clusters that a repository has but the configuration does not name. They are not judged.
    pub unconfigured: Vec<UnconfiguredCluster>,
}

/// The protection of one cluster in one repository.
#[derive(Clone, Debug, Serialize)]
pub struct ClusterStatus {
    /// The cluster, or none if the entry is about a repository with no known clusters.
    pub cluster: Option<ClusterName>,
    /// The repository's name in the configuration, or else its URL.
    pub repository: String,
    /// Whether every check has passed. Those of the key and the files may also be unchecked.
    pub protected: bool,
    /// The checks behind that verdict. An entry about a whole repository has none.
    pub checks: Vec<Check>,
    /// The latest point that can be restored.
    pub restorable_until: Option<RestorablePoint>,
    /// What a restore of that point would lose. None if the cluster is not known to continue it.
    pub lag: Option<Lag>,
    /// The backup that finished last, whatever its state.
    pub last_backup: Option<LastBackup>,
    /// When stored backups were last read back without finding damage.
    pub last_verification: Option<Timestamp>,
    /// When the last drill that passed started.
    pub last_drill: Option<Timestamp>,
    /// The last drill, whatever its result.
    pub drill: Option<LastDrill>,
    /// When a verification or drill on any host last decrypted a backup with the current key.
    pub last_decryption: Option<Timestamp>,
    /// What needs attention, problems first.
    pub attention: Vec<Finding>,
    /// What a recovery depends on besides the repository, and what could not be checked.
    pub notes: Vec<String>,
    /// The timelines, if there are several. The most recent is first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub lines: Vec<LineRow>,
    /// The backups that show a fallen revision.
    #[serde(skip)]
    pub fallen: Option<FallenRevision>,
    /// The peer URLs in the latest backup that lists several members.
    #[serde(skip)]
    pub peer_urls: Vec<String>,
    /// The cluster as the latest backup shows it.
    #[serde(skip)]
    pub backed_up: Option<BackedUpCluster>,
    /// The backup that `latest` starts from, and how the running cluster compares with that point.
    #[serde(skip)]
    pub compared: Option<(BackupId, Continuity)>,
}

/// How the running cluster relates to the point that `latest` would restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Continuity {
    /// It has that data, and perhaps later writes.
    Continues,
    /// It has other data at a lower revision, so it has lost some.
    Behind,
    /// It has other data, which only a new backup protects.
    Replaced,
}

/// An upper bound of what a restore would lose.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Lag {
    /// No write that is not stored is older.
    pub seconds: u64,
    /// How many revisions were not stored when etcd was last asked. None if it has not answered.
    pub writes: Option<u64>,
}

impl fmt::Display for Lag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let span = SignedDuration::from_secs(self.seconds.try_into().unwrap_or(i64::MAX));
        match self.writes {
            Some(0) => write!(f, "no write to a key would be lost now"),
            Some(1) => write!(f, "at most {span:#} and 1 write would be lost now"),
            Some(writes) => write!(f, "at most {span:#} and {writes} writes would be lost now"),
            None => write!(f, "at most {span:#} of writes would be lost now"),
        }
    }
}

/// What a running cluster can be compared with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackedUpCluster {
    /// Its ID in hexadecimal, if a member reported it.
    pub id: Option<String>,
    /// The number of members.
    pub members: usize,
    /// The number of keys without a lease.
    pub lasting_keys: u64,
}

impl BackedUpCluster {
    pub(crate) fn of(manifest: &Manifest) -> Self {
        let etcd = &manifest.etcd;
        let (members, lasting_keys) = (etcd.members.len(), etcd.count_keys().lasting());
        Self { id: etcd.cluster_id.clone(), members, lasting_keys }
    }
}

/// A cluster that was not judged.
#[derive(Clone, Debug, Serialize)]
pub struct UnconfiguredCluster {
    /// Its name.
    pub cluster: ClusterName,
    /// The repository that has it.
    pub repository: String,
}

/// A point that can be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct RestorablePoint {
    /// The time of the data.
    pub time: Timestamp,
    /// Its revision.
    pub revision: Revision,
    /// What provides it.
    pub source: PointSource,
}

/// What provides a point.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum PointSource {
    /// A backup alone.
    Backup,
    /// History, replayed on a backup.
    History,
}

/// The most recent backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct LastBackup {
    /// Its name.
    pub name: BackupId,
    /// When it finished. For an import, the date of its data.
    pub finished: Timestamp,
    /// Its revision.
    pub revision: Revision,
    /// The size of its snapshot.
    #[serde(skip)]
    pub bytes: u64,
    /// Its size in the store.
    #[serde(skip)]
    pub stored_bytes: u64,
}

impl LastBackup {
    /// Summarises a manifest.
    pub fn new(manifest: &Manifest) -> Self {
        Self {
            name: manifest.id,
            finished: manifest.data_time(),
            revision: manifest.etcd.revision,
            bytes: manifest.db.bytes,
            stored_bytes: manifest.stored_bytes(),
        }
    }
}

/// The drill that started last.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct LastDrill {
    /// The name of its report.
    pub name: DrillId,
    /// Whether it passed.
    pub passed: bool,
    /// When it started.
    pub started: Timestamp,
    /// The measured recovery time.
    pub recovery_seconds: Option<f64>,
    /// Why it failed.
    pub cause: Option<DrillCause>,
}

/// Something that needs attention.
#[derive(Clone, Debug, Serialize)]
pub struct Finding {
    /// What it is about.
    pub kind: FindingKind,
    /// Whether the cluster is still protected.
    pub severity: Severity,
    /// What is wrong.
    pub message: String,
    /// What to do about it.
    #[serde(serialize_with = "serialize_advice")]
    pub help: Advice,
    /// The class of failure, from which an exit code follows.
    #[serde(skip)]
    pub failure: FailureKind,
}

/// How serious a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum Severity {
    /// The cluster is not protected as it should be.
    Problem,
    /// The current state of the cluster is still protected.
    Warning,
}

/// What a finding is about. Variant names are public: in snake case in JSON, metrics and hooks, and
/// unchanged in Kubernetes conditions.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Serialize,
    IntoStaticStr,
    strum::VariantArray,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum FindingKind {
    /// The repository is unreachable, denies access or cannot be parsed.
    RepositoryError,
    /// There is no backup.
    NoBackup,
    /// The endpoints belong to several clusters.
    ClusterSplit,
    /// The running cluster does not continue the stored data, as after a restore.
    ClusterChanged,
    /// The last backup is too old.
    BackupStale,
    /// A writer cannot take its next backup.
    BackupBlocked,
    /// A backup is damaged, incomplete or unreadable.
    BackupDamaged,
    /// The last backup was stored without verification, so restores skip it.
    BackupUnverified,
    /// Different clusters have backups under this name.
    ClusterNameShared,
    /// A backup or the latest history has no valid authentication tag.
    Unauthenticated,
    /// The configured private key is missing, unusable or the wrong one.
    KeyMissing,
    /// A backup that a recovery needs is encrypted to other recipients than the configured ones.
    KeyMismatch,
    /// The recovery sheet is for another repository or cluster name, or has unsafe steps.
    SheetOutdated,
    /// The included files lack a Kubernetes encryption key, or the server token of k3s or RKE2.
    EncryptionKeyMissing,
    /// This host's last backup lacks a configured or discovered path.
    IncludeMissing,
    /// Included files have changed since this host's last backup.
    IncludeChanged,
    /// etcd has lost data, or the last backup has older data than an earlier one.
    RevisionFell,
    /// Most keys were deleted.
    KeyLoss,
    /// Scheduled verifications did not succeed.
    VerificationOverdue,
    /// The last drill failed.
    DrillFailed,
    /// Scheduled drills did not pass.
    DrillOverdue,
    /// Drill reports cannot be listed, or the last one cannot be read.
    DrillUnreadable,
    /// History is not being recorded.
    HistoryBehind,
    /// History is recorded, but there is no backup to replay it on.
    HistoryNoBase,
    /// History lacks revisions.
    HistoryGap,
    /// History is damaged or unreadable.
    HistoryDamaged,
    /// Backups have disappeared although the retention policy keeps them.
    BackupVanished,
    /// The daemon's last two prunes have failed.
    PruneFailing,
    /// The only repository is on the file system of etcd's data.
    RepositoryOnEtcdDisk,
    /// etcd has keys in its v2 store, which no backup contains.
    V2Keys,
    /// A recovery run has locked this host, and has not ended.
    RecoveryUnfinished,
    /// A recovery without a cluster file could not handle this host.
    HostUnsupported,
    /// The daemon on this host still runs an earlier release.
    DaemonOutdated,
}

impl FindingKind {
    /// The name in JSON and tables.
    pub fn name(self) -> &'static str {
        self.into()
    }
}

impl Severity {
    /// The name in JSON and metrics.
    pub fn name(self) -> &'static str {
        self.into()
    }
}

fn serialize_advice<S: Serializer>(advice: &Advice, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_str(&advice.text(|_| None))
}

impl Finding {
    /// Whether it can explain [`ClusterStatus::lines`].
    pub fn is_about_lines(&self) -> bool {
        matches!(self.kind, FindingKind::RevisionFell | FindingKind::ClusterNameShared)
    }

    pub(crate) fn problem(kind: FindingKind, message: impl Into<String>, help: Advice) -> Self {
        let failure = match kind {
            FindingKind::BackupDamaged | FindingKind::HistoryDamaged => FailureKind::Damaged,
            _ => FailureKind::Failed,
        };
        Self { kind, severity: Severity::Problem, message: message.into(), help, failure }
    }

    pub(crate) fn warning(kind: FindingKind, message: impl Into<String>, help: Advice) -> Self {
        Self { severity: Severity::Warning, ..Self::problem(kind, message, help) }
    }
}

impl ClusterStatus {
    /// The most serious finding of this kind.
    pub fn find(&self, kind: FindingKind) -> Option<&Finding> {
        self.attention.iter().find(|finding| finding.kind == kind)
    }

    /// An entry for a repository that was not read, or that has no cluster.
    pub(crate) fn of_finding(
        cluster: Option<ClusterName>,
        repository: &str,
        found: Finding,
    ) -> Self {
        let attention = vec![found];
        let checks = Check::list(&Observations::new(), &attention, "the repository was not read");
        match cluster {
            Some(_) => Self::new(cluster, repository, checks, attention),
            // A repository that no cluster uses cannot leave one unprotected.
            None => Self {
                protected: attention[0].severity == Severity::Warning,
                ..Self::new(cluster, repository, Vec::new(), attention)
            },
        }
    }

    /// An entry that has only its verdict.
    pub(crate) fn new(
        cluster: Option<ClusterName>,
        repository: &str,
        checks: Vec<Check>,
        mut attention: Vec<Finding>,
    ) -> Self {
        attention.sort_by_key(|finding| (finding.severity, finding.kind));
        Self {
            cluster,
            repository: repository.to_owned(),
            protected: checks.iter().all(Check::is_sufficient),
            checks,
            restorable_until: None,
            lag: None,
            last_backup: None,
            last_verification: None,
            last_drill: None,
            drill: None,
            last_decryption: None,
            attention,
            notes: Vec::new(),
            lines: Vec::new(),
            fallen: None,
            peer_urls: Vec::new(),
            backed_up: None,
            compared: None,
        }
    }
}

impl StatusReport {
    /// The class of the most serious problem: damage, then an unreachable store, then any other.
    pub fn failure(&self) -> Option<FailureKind> {
        let findings = self.clusters.iter().flat_map(|status| &status.attention);
        let problems = findings.filter(|finding| finding.severity == Severity::Problem);
        let worst = problems.map(|problem| problem.failure).min_by_key(|kind| match kind {
            FailureKind::Damaged => 0,
            FailureKind::StoreUnreachable => 1,
            _ => 2,
        });
        (!self.protected).then(|| worst.unwrap_or(FailureKind::Failed))
    }
}
