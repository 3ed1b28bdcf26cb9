//! The settings file of Lifeboat: what it may say, whether it is sound, and what it names, ready to use.
//!
//! ```text
//!   YAML ──▶ Settings ──┬─▶ check ──▶ every Problem, with its line
//!                       ├─▶ summary ──▶ what the settings mean, for whoever wrote them
//!                       └─▶ access ──▶ repositories with their keys, connections to clusters
//! ```
//!
//! `lifeboat serve` works by this file, and every other command finds repositories and clusters in it by their names.
//!
//! The doc comments of the structs here are the reference: a test makes `docs/reference/configuration.md` of them. The sentence that begins
//! with "Default:" becomes a column of its own.
//!
//! **Invariant:** no field holds a secret. Passwords, tokens and keys are named by the file that has them.

mod access;
mod capture;
mod check;
mod emptied;
mod help;
mod log_filter;
mod scalar;
pub mod schedule;
mod summary;

pub use access::{AccessError, RepositoryAccess, backup_options, connect_to_cluster, spool_folder};
pub use check::Problem;
pub use help::in_settings;
pub use log_filter::{LogFilterError, parse_log_filter};
pub use scalar::{Share, Span};
pub use schedule::{Schedule, ScheduleError};
pub use summary::{ClusterSummary, KeptBackups, RepositorySummary, SettingsSummary};

use advice::{Advice, Explain, FailureKind, advise};
use repository::{
    ClusterName,
    retention::{Policy, Size},
};
use serde::Deserialize;
use std::{
    collections::BTreeMap,
    net::SocketAddr,
    path::{Path, PathBuf},
};
use userfile::{Lines, YamlError, name_of, parse_yaml, read_text};

/// The whole file.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Settings {
    /// The clusters to back up. At least one.
    #[serde(deserialize_with = "emptied::or_default")]
    pub clusters: Vec<ClusterSettings>,
    /// Where backups go. At least one.
    #[serde(deserialize_with = "emptied::or_default")]
    pub repositories: Vec<RepositorySettings>,
    /// Folder for the copy of a snapshot while it is checked and uploaded. It needs as much space as the largest databases that
    /// are backed up at once. The variable `LIFEBOAT_SPOOL_DIR` overrides it. Default: the system's folder for temporary files.
    #[serde(default)]
    pub spool: Option<PathBuf>,
    /// How many backups of different clusters may run at once. Those of one cluster never overlap. Default: `2`.
    #[serde(default = "default_parallel_backups", deserialize_with = "emptied::or_two")]
    pub parallel_backups: usize,
    /// How a failed backup is retried.
    #[serde(default, deserialize_with = "emptied::or_default")]
    pub retries: Retries,
    /// How long a running backup may go on after SIGTERM before it is abandoned. An abandoned backup leaves nothing in the
    /// repository. Default: `30s`.
    #[serde(default = "Span::half_minute", deserialize_with = "emptied::or_half_minute")]
    pub stop_grace: Span,
    /// Health, metrics and status over HTTP.
    #[serde(default, deserialize_with = "emptied::or_default")]
    pub http: HttpSettings,
    /// Commands to run and URLs to call when something happens.
    #[serde(default, deserialize_with = "emptied::or_default")]
    pub hooks: Vec<Hook>,
    /// What is logged, and in which format.
    #[serde(default, deserialize_with = "emptied::or_default")]
    pub log: LogSettings,
}

/// A cluster to back up.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct ClusterSettings {
    /// Its name in the repositories: letters, digits, `.`, `_`, `-`.
    pub name: ClusterName,
    /// URLs of its members. Each backup chooses a healthy member that is up to date, a follower before the leader, and tries the
    /// others if that one fails.
    #[serde(deserialize_with = "emptied::or_default")]
    pub endpoints: Vec<String>,
    /// Certificates for the connection to etcd.
    #[serde(default, deserialize_with = "emptied::or_default")]
    pub tls: ClientTls,
    /// The etcd user to log in as, if etcd's authentication is on.
    #[serde(default)]
    pub user: Option<String>,
    /// File with that user's password on its first line.
    #[serde(default)]
    pub password_file: Option<PathBuf>,
    /// Names of the repositories that every backup goes to. One that fails does not disturb the others.
    #[serde(deserialize_with = "emptied::or_default")]
    pub repositories: Vec<String>,
    /// When backups are made.
    pub schedule: Timetable,
    /// Records every change between backups. A section with nothing in it turns that on with the defaults. Default: no history.
    #[serde(default, deserialize_with = "emptied::or_some_default")]
    pub history: Option<HistorySettings>,
    /// When stored backups are read back and checked, and how many of them. History that is new is verified then too. Default: never.
    #[serde(default)]
    pub verify: Option<VerifySettings>,
    /// Which backups of this cluster are kept. Default: what the repository's `retention` says.
    #[serde(default)]
    pub retention: Option<Policy>,
    /// Whether backups that no retention rule keeps are deleted after each successful backup. Without any rule, nothing is
    /// deleted. Default: `true`.
    #[serde(default = "default_true", deserialize_with = "emptied::or_true")]
    pub prune: bool,
    /// Files and folders of this host to store beside the snapshot, because a restore will need them: certificates, manifests of
    /// static pods.
    #[serde(default, deserialize_with = "emptied::or_default")]
    pub include: Vec<PathBuf>,
    /// Whether such files may go into a repository without recipients, where everybody who can read the repository can read them.
    /// Default: `false`.
    #[serde(default, deserialize_with = "emptied::or_default")]
    pub include_unencrypted: bool,
    /// What to do when members disagree on the hash of their data (HashKV). `fail` compares in full at any size, which blocks
    /// writes on each member in turn. Default: `warn`.
    #[serde(default, deserialize_with = "emptied::or_default")]
    pub hash_mismatch: HashMismatch,
    /// How long there may be no successful backup before the cluster counts as stale. Default: twice the time between two
    /// scheduled backups.
    #[serde(default)]
    pub stale_after: Option<Span>,
}

/// Certificates for a connection to etcd.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct ClientTls {
    /// CA certificates, PEM. Default: those that the system trusts.
    pub ca: Option<PathBuf>,
    /// Client certificate, PEM.
    pub cert: Option<PathBuf>,
    /// Key of the client certificate, PEM.
    pub key: Option<PathBuf>,
    /// The name that the member's certificate must have. Default: the host of its URL.
    pub server_name: Option<String>,
    /// Whether any server certificate is accepted. Whoever is in between can then read everything. Default: `false`.
    #[serde(deserialize_with = "emptied::or_default")]
    pub insecure_skip_verify: bool,
}

/// When backups are made.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Timetable {
    /// Five fields: minute, hour, day, month, weekday; or `@hourly`, `@daily`, `@weekly`.
    pub cron: String,
    /// The time zone of the expression, as `Europe/Berlin`. Default: `UTC`.
    #[serde(default = "default_time_zone", deserialize_with = "emptied::or_utc")]
    pub time_zone: String,
    /// The longest delay of a start. Each cluster has its own, always the same, so that not all begin at once. Default: `0s`.
    #[serde(default, deserialize_with = "emptied::or_default")]
    pub jitter: Span,
    /// Whether a backup that was missed while the daemon did not run is made when it starts. Of several, only the newest is.
    /// Default: `true`.
    #[serde(default = "default_true", deserialize_with = "emptied::or_true")]
    pub catch_up: bool,
}

/// How every change of a cluster is recorded, so that any revision or second can be restored.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct HistorySettings {
    /// Which of the cluster's repositories gets the history. Default: the first.
    pub repository: Option<String>,
    /// How long changes wait for the store at most, from 1s to 5m. Default: `10s`.
    #[serde(deserialize_with = "emptied::or_segment_age")]
    pub segment_age: Span,
    /// How often members are asked for the HashKV that proves history. Default: `4m`.
    #[serde(deserialize_with = "emptied::or_hash_every")]
    pub hash_every: Span,
    /// Whether members compute that hash above 64 MiB too, which blocks their writes. Otherwise cached compaction hashes are used.
    /// Default: `false`.
    #[serde(deserialize_with = "emptied::or_default")]
    pub full_hash_kv: bool,
    /// How old the newest backup may get before the capture makes one. Default: `24h`.
    #[serde(deserialize_with = "emptied::or_base_every")]
    pub base_every: Span,
    /// How much may wait in `spool` while the store is away. Default: `1GiB`.
    #[serde(deserialize_with = "emptied::or_max_spool_size")]
    pub max_spool_size: Size,
    /// The data directory of a member on this machine, whose log fills holes.
    pub fill_from: Option<PathBuf>,
    /// Where that member's log is. Default: in its data directory.
    pub wal_dir: Option<PathBuf>,
}

/// When stored backups are read back and checked.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct VerifySettings {
    /// As in a schedule.
    pub cron: String,
    /// As in a schedule. Default: `UTC`.
    #[serde(default = "default_time_zone", deserialize_with = "emptied::or_utc")]
    pub time_zone: String,
    /// The share of all backups that each run reads: with `1/7`, seven runs read all of them. Default: `1/7`.
    #[serde(default, deserialize_with = "emptied::or_default")]
    pub sample: Share,
}

/// What to do when members disagree on HashKV.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HashMismatch {
    /// Log which member differs, and go on.
    #[default]
    Warn,
    /// Make no backup.
    Fail,
}

/// A place where backups are stored.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct RepositorySettings {
    /// The name that clusters and commands refer to it by.
    pub name: String,
    /// A folder, or a URL: `file:///…`, `s3://bucket/prefix`, `gcs://…`, `azblob://…`, `oss://…`. Without credentials.
    pub url: String,
    /// Options of the store, as they may stand in its URL: `endpoint`, `region`, `path-style`, `ca`, `sse`.
    #[serde(default, deserialize_with = "emptied::or_default")]
    pub options: BTreeMap<String, String>,
    /// Credentials of the store, each by the name of a file that has it: `access-key-id`, `secret-access-key`, `session-token`.
    /// Default: what the provider's own tools would use.
    #[serde(default, deserialize_with = "emptied::or_default")]
    pub credential_files: BTreeMap<String, PathBuf>,
    /// Public keys (`age1…`) that backups are encrypted to. Default: none, and backups are not encrypted.
    #[serde(default, deserialize_with = "emptied::or_default")]
    pub recipients: Vec<String>,
    /// Whether unencrypted backups may follow encrypted ones. If not, a list of recipients that was lost by mistake makes the
    /// backup fail instead of exposing it. Default: `false`.
    #[serde(default, deserialize_with = "emptied::or_default")]
    pub unencrypted: bool,
    /// Files of identities (private keys). Only `verify` needs them, to read encrypted backups; making backups needs none.
    #[serde(default, deserialize_with = "emptied::or_default")]
    pub identities: Vec<PathBuf>,
    /// File with the passphrase of those files.
    #[serde(default)]
    pub passphrase_file: Option<PathBuf>,
    /// Which backups are kept. Default: all.
    #[serde(default, deserialize_with = "emptied::or_default")]
    pub retention: Policy,
    /// The most bytes per second that are uploaded to it: `20MiB/s`. Default: no limit.
    #[serde(default)]
    pub bandwidth_limit: Option<String>,
    /// The level of zstd, 1 to 19. Default: `1`.
    #[serde(default = "default_compression_level", deserialize_with = "emptied::or_default_level")]
    pub compression_level: i32,
}

/// How a failed backup is retried, until the next one is due.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Retries {
    /// How many attempts there are, the first one included. Default: `5`.
    #[serde(deserialize_with = "emptied::or_five")]
    pub attempts: u32,
    /// The wait after the first failure; it doubles with each further one. Default: `30s`.
    #[serde(deserialize_with = "emptied::or_half_minute")]
    pub first_wait: Span,
    /// The longest wait. Default: `10m`.
    #[serde(deserialize_with = "emptied::or_ten_minutes")]
    pub longest_wait: Span,
}

/// Health, metrics and status over HTTP.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct HttpSettings {
    /// Address and port; `null` turns the server off. Any address but loopback needs `tls` and `token-file`. A change takes
    /// effect only at a restart. Default: `127.0.0.1:9812`.
    pub listen: Option<SocketAddr>,
    /// The server's certificate. Default: none, plain HTTP.
    pub tls: Option<ServerTls>,
    /// File with the bearer token that requests must carry, on its first line. `/healthz` and `/readyz` need none.
    pub token_file: Option<PathBuf>,
}

/// A server's certificate.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct ServerTls {
    /// Certificate and its chain, PEM.
    pub cert: PathBuf,
    /// Key of the certificate, PEM.
    pub key: PathBuf,
}

/// A command to run or a URL to call when something happens. Needs either `command` or `webhook-file`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Hook {
    /// The events that it is for: `success`, `failure`, `stale`, `damage`.
    pub on: Vec<HookEvent>,
    /// Program and arguments; the event comes as JSON on its standard input. Of the daemon's variables it has only
    /// `PATH`, `HOME` and `LANG`, as others may hold keys of stores; and those that tell of the event: `LIFEBOAT_EVENT`,
    /// `LIFEBOAT_CLUSTER`, `LIFEBOAT_REPOSITORY`, `LIFEBOAT_BACKUPS` (by spaces), `LIFEBOAT_REVISION`, `LIFEBOAT_REASON`.
    #[serde(default, deserialize_with = "emptied::or_default")]
    pub command: Vec<String>,
    /// File with the URL that the event is posted to as JSON. A file, because such URLs are secrets.
    #[serde(default)]
    pub webhook_file: Option<PathBuf>,
    /// File with a bearer token for that URL.
    #[serde(default)]
    pub bearer_file: Option<PathBuf>,
    /// How long it may take before it is stopped. Default: `30s`.
    #[serde(default = "Span::half_minute", deserialize_with = "emptied::or_half_minute")]
    pub timeout: Span,
}

/// An event that a hook can be for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HookEvent {
    /// A backup was stored in a repository.
    Success,
    /// A backup failed in a repository, and will not be retried before the next one is due.
    Failure,
    /// There was no successful backup for too long, or history is behind.
    Stale,
    /// A check found a damaged backup, or damaged history.
    Damage,
}

/// What is logged, and in which format.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct LogSettings {
    /// `text` or `json`. A change of this and the level takes effect only at a restart. Default: `text`.
    #[serde(deserialize_with = "emptied::or_default")]
    pub format: LogFormat,
    /// `error`, `warn`, `info`, `debug` or `trace`; also for one part, as `info,repository=debug`. Frames of HTTP/2 are logged only
    /// with `h2=debug`. Default: `info`.
    #[serde(deserialize_with = "emptied::or_info")]
    pub level: String,
}

/// How logs are written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LogFormat {
    /// Lines for a person.
    #[default]
    Text,
    /// A JSON object on each line.
    Json,
}

impl Settings {
    /// Reads the text of a file, but none of the files that it names.
    pub fn parse(yaml: &str) -> Result<Self, SettingsError> {
        parse_yaml(yaml).map_err(|source| SettingsError::Syntax { source })
    }

    /// Reads a file and checks it.
    pub fn load(path: &Path) -> Result<Self, SettingsError> {
        let yaml = read_text(path)
            .map_err(|source| SettingsError::Read { path: path.to_owned(), source })?;
        let settings = Self::parse(&yaml)?;
        let mut problems = settings.check();
        if problems.is_empty() {
            return Ok(settings);
        }
        let lines = Lines::of(&yaml);
        problems.iter_mut().for_each(|problem| problem.line = lines.line_of(&problem.at));
        Err(SettingsError::Problems(problems))
    }

    /// A file to begin with, in which every setting is explained.
    pub fn example() -> &'static str {
        include_str!("example.yaml")
    }

    /// The cluster of that name.
    pub fn cluster(&self, name: &ClusterName) -> Option<&ClusterSettings> {
        self.clusters.iter().find(|cluster| cluster.name == *name)
    }

    /// The repository of that name.
    pub fn repository(&self, name: &str) -> Option<&RepositorySettings> {
        self.repositories.iter().find(|repository| repository.name == name)
    }

    /// Which backups of a cluster are kept in a repository: the cluster's own rules come before the repository's.
    pub fn retention<'a>(
        &'a self,
        cluster: &'a ClusterSettings,
        repository: &str,
    ) -> Option<&'a Policy> {
        let of_repository = || self.repository(repository).map(|found| &found.retention);
        cluster.retention.as_ref().or_else(of_repository)
    }
}

impl Timetable {
    /// The instants at which backups are due.
    pub fn schedule(&self) -> Result<Schedule, ScheduleError> {
        let mut schedule = Schedule::new(&self.cron, &self.time_zone)?;
        (schedule.jitter, schedule.catch_up) = (self.jitter.0, self.catch_up);
        Ok(schedule)
    }
}

impl VerifySettings {
    /// The instants at which checks are due.
    pub fn schedule(&self) -> Result<Schedule, ScheduleError> {
        let mut schedule = Schedule::new(&self.cron, &self.time_zone)?;
        // The next check reads what a missed one would have read.
        schedule.catch_up = false;
        Ok(schedule)
    }
}

impl HookEvent {
    /// The name in settings and in the event's JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::Success => "success",
            Self::Failure => "failure",
            Self::Stale => "stale",
            Self::Damage => "damage",
        }
    }
}

impl Default for Retries {
    fn default() -> Self {
        Self { attempts: 5, first_wait: Span::half_minute(), longest_wait: Span::minutes(10) }
    }
}

impl Default for HttpSettings {
    fn default() -> Self {
        Self { listen: Some(SocketAddr::from(([127, 0, 0, 1], 9812))), tls: None, token_file: None }
    }
}

impl Default for LogSettings {
    fn default() -> Self {
        Self { format: LogFormat::Text, level: default_log_level() }
    }
}

/// Why a settings file cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the message of each variant says what its fields are")]
pub enum SettingsError {
    /// The file cannot be read.
    #[error("cannot read {}", name_of(path))]
    Read { path: PathBuf, source: std::io::Error },
    /// It is no YAML, or has other fields.
    #[error("cannot parse the configuration")]
    Syntax { source: YamlError },
    /// It can be read, but some settings are wrong.
    #[error("{}", describe_problems(.0))]
    Problems(Vec<Problem>),
}

impl Explain for SettingsError {
    fn kind(&self) -> FailureKind {
        FailureKind::Settings
    }

    fn advice(&self) -> Advice {
        match self {
            Self::Read { source, .. } if source.kind() == std::io::ErrorKind::InvalidData => {
                advise!("save the file as UTF-8")
            }
            Self::Read { .. } => advise!(
                "check the file name and permissions; `lifeboat config example` prints an example file"
            ),
            Self::Syntax { .. } => {
                advise!("correct that line; `lifeboat config example` shows every setting")
            }
            Self::Problems(_) => {
                advise!("correct the listed settings, then run `lifeboat config check`")
            }
        }
    }
}

fn describe_problems(problems: &[Problem]) -> String {
    let lines: Vec<_> = problems.iter().map(|problem| format!("\n  {problem}")).collect();
    let count = match lines.len() {
        1 => "1 problem".to_owned(),
        several => format!("{several} problems"),
    };
    format!("{count} in the configuration:{}", lines.concat())
}

fn default_true() -> bool {
    true
}

fn default_parallel_backups() -> usize {
    2
}

fn default_compression_level() -> i32 {
    codec::LEVEL_DEFAULT
}

fn default_time_zone() -> String {
    "UTC".to_owned()
}

fn default_log_level() -> String {
    "info".to_owned()
}

#[cfg(test)]
mod tests;
