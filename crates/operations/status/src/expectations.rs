//! What a cluster's protection is measured against.

use jiff::{SignedDuration, Timestamp};
use repository::{lease::this_host, reports::WriterReport, retention::Policy};
use settings::{ClusterSettings, HISTORY_LAG_ALLOWED, RepositorySettings, Schedule};
use std::{path::PathBuf, time::Duration};

/// The age at which a backup is stale if no schedule is known: one day, and time to finish.
const STALE_AFTER_DEFAULT: SignedDuration = SignedDuration::from_hours(26);

/// The highest `segment-age` that a capture accepts.
const SEGMENT_AGE_MAX: Duration = Duration::from_mins(5);

/// What is expected of one cluster in one repository. The default is for a cluster without a
/// configuration.
#[derive(Clone, Debug, Default)]
pub struct Expectations {
    /// When backups are due.
    pub schedule: Option<Schedule>,
    /// The age at which the last backup is stale. By default it follows from the schedule.
    pub stale_after: Option<Duration>,
    /// Whether history is recorded.
    pub history: ExpectedHistory,
    /// When verifications are due.
    pub verify: Option<Schedule>,
    /// When drills are due, unless they are best-effort.
    pub drill: Option<Schedule>,
    /// The paths that the last backup must include.
    pub include: Vec<PathBuf>,
    /// This host's root directory, if the backup must also include its control plane's files.
    pub discovery_root: Option<PathBuf>,
    /// Whether the user has declared that the encryption keys and the server token are kept outside
    /// the backups. `None` without a config file or a schedule, which could declare it.
    pub keys_kept_elsewhere: Option<bool>,
    /// This host's name, if its config file has the cluster.
    pub host: Option<String>,
    /// The name in this process's reports, if it is a daemon or a schedule.
    pub writer: Option<String>,
    /// The public keys that backups must be encrypted to.
    pub recipients: Vec<String>,
    /// The public keys of the identities, if a restore cannot be given any others. They must then
    /// decrypt every backup.
    pub only_keys: Option<Vec<String>>,
    /// The policy that decides alone which backups are deleted, if there is one.
    pub retention: Option<Policy>,
    /// Backups that started up to this time count as this cluster's, wherever they came from.
    pub adopted: Option<Timestamp>,
    /// Whether etcd has stopped, and no capture is known to have followed it to its end.
    pub has_unrecorded_stop: bool,
}

/// Whether history should be recorded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ExpectedHistory {
    /// It is recorded, with this segment age.
    Enabled(Duration),
    /// It is not recorded in this repository.
    Disabled,
    /// The cluster has no configuration.
    #[default]
    Unknown,
}

impl Expectations {
    /// The expectations of a cluster in the config file.
    pub fn configured(cluster: &ClusterSettings, repository: &RepositorySettings) -> Self {
        let is_history_here = cluster.history_repositories().contains(&repository.name);
        let policy = cluster.retention.as_ref().unwrap_or(&repository.retention);
        Self {
            schedule: cluster.schedule.schedule().ok(),
            stale_after: cluster.stale_after.map(|span| span.0),
            history: match cluster.history.as_ref().filter(|_| is_history_here) {
                Some(history) => ExpectedHistory::Enabled(history.segment_age.0),
                None => ExpectedHistory::Disabled,
            },
            include: cluster.include.clone(),
            discovery_root: cluster.discovers_files().then(|| "/".into()),
            keys_kept_elsewhere: Some(cluster.keys_kept_elsewhere),
            host: Some(this_host()),

            recipients: repository
                .recipients
                .iter()
                .map(|key| key.trim().to_ascii_lowercase())
                .collect(),
            // The size of a backup that is gone is unknown, so a size limit explains any deletion.
            retention: (cluster.prune && policy.has_rule() && policy.max_total_size.is_none())
                .then(|| policy.clone()),
            ..Self::default().with_checks_of(cluster)
        }
    }

    /// The expectations of a cluster that an admin host watches. Its writers report their limits.
    /// `keys` are the public keys of this host's identities.
    pub fn watched(cluster: &ClusterSettings, reports: &[WriterReport], keys: Vec<String>) -> Self {
        let reported = Self::reported(reports);
        Self {
            stale_after: cluster.stale_after.map(|span| span.0).or(reported.stale_after),
            keys_kept_elsewhere: cluster.keys_kept_elsewhere.then_some(true),
            only_keys: (!keys.is_empty()).then_some(keys),
            ..reported.with_checks_of(cluster)
        }
    }

    fn with_checks_of(self, cluster: &ClusterSettings) -> Self {
        let required_drill = cluster.drill.as_ref().filter(|drill| !drill.best_effort);
        Self {
            verify: cluster.verify.as_ref().and_then(|verify| verify.schedule().ok()),
            drill: required_drill.and_then(|drill| drill.schedule().ok()),
            ..self
        }
    }

    /// The expectations of a configured cluster in the daemon, which reports under its host's name.
    pub fn of_daemon(cluster: &ClusterSettings, repository: &RepositorySettings) -> Self {
        Self { writer: Some(this_host()), ..Self::configured(cluster, repository) }
    }

    /// The host whose restore of `latest` is judged. That needs no config file.
    pub(crate) fn restoring_host(&self) -> String {
        self.host.clone().unwrap_or_else(this_host)
    }

    /// Returns the age limit if another backup should have followed the one at `last`.
    pub fn find_exceeded_age(&self, last: Timestamp, now: Timestamp) -> Option<SignedDuration> {
        let limit = self.age_limit(last);
        (now.duration_since(last) > limit).then_some(limit)
    }

    /// The age at which a backup that finished at `last` is stale.
    pub fn age_limit(&self, last: Timestamp) -> SignedDuration {
        let limit = match &self.schedule {
            Some(schedule) => schedule.stale_after(self.stale_after, last),
            None => self.stale_after.map(to_signed),
        };
        limit.unwrap_or(STALE_AFTER_DEFAULT)
    }

    /// Whether this process runs a capture, which compares each change with the stored ones.
    pub(crate) fn records_history(&self) -> bool {
        self.writer.is_some() && matches!(self.history, ExpectedHistory::Enabled(_))
    }

    /// How old the latest point of history may be.
    pub(crate) fn history_lag(&self) -> SignedDuration {
        let longest = SEGMENT_AGE_MAX + HISTORY_LAG_ALLOWED;
        to_signed(match self.history {
            ExpectedHistory::Enabled(age) => age.saturating_add(HISTORY_LAG_ALLOWED),
            ExpectedHistory::Disabled => longest,
            // In a repository that `lifeboat copy` fills, history is as old as the last copy.
            ExpectedHistory::Unknown => self.stale_after.unwrap_or_default().max(longest),
        })
    }
}

fn to_signed(duration: Duration) -> SignedDuration {
    SignedDuration::try_from(duration).unwrap_or(SignedDuration::MAX)
}
