//! The settings file of Lifeboat: what it may say, whether it is sound, and what it names, ready to use.
//!
//! ```text
//!   YAML ──▶ Settings ──┬─▶ check ──▶ every Problem, with its line
//!                       ├─▶ probe ──▶ every Obstacle that the daemon would meet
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
mod defaults;
mod emptied;
mod help;
mod load;
mod log_filter;
mod probe;
mod scalar;
pub mod schedule;
mod short_form;
mod summary;
mod watch;

pub use access::{
    AccessError, RepositoryAccess, backup_options, cleanup_policies, connect_options,
    connect_to_cluster, read_identities, read_recipients_variable, read_writer_keys,
    split_store_url, spool_folder,
};
pub use capture::HISTORY_LAG_ALLOWED;
pub use check::{Problem, RequiredFiles};
pub use help::in_settings;
pub use load::SettingsError;
pub use log_filter::{LogFilterError, parse_log_filter};
pub use probe::{Obstacle, ProbeScope, is_network_share, local_directory};
pub use scalar::{Share, Span};
pub use schedule::{Schedule, ScheduleError};
pub use summary::{
    ClusterSummary, KeptBackups, RepositorySummary, SettingsSummary, describe_retention,
};

pub use watch::{FoundClusters, join_store_url};

use defaults::Inheritance;
use repository::{
    ClusterName,
    retention::{Policy, Size},
};
use serde::Deserialize;
use std::{collections::BTreeMap, net::SocketAddr, path::PathBuf};

/// The config file that commands read when they are given neither a repository nor a config file.
pub const DEFAULT_FILE: &str = "/etc/lifeboat/lifeboat.yaml";

/// The service's variables, such as store credentials, in the syntax of systemd's
/// `EnvironmentFile=`.
pub const ENVIRONMENT_FILE: &str = "/etc/lifeboat/environment";

/// Top-level settings.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Settings {
    /// Clusters to back up. Default: none; this is then an [admin host](../backup/fleet.md), which
    /// watches every cluster in the repositories.
    #[serde(default, deserialize_with = "emptied::or_default")]
    pub clusters: Vec<ClusterSettings>,
    /// Settings for every cluster that does not have its own: any except `name`, `endpoints` and
    /// `volume-snapshot`. A cluster's own setting replaces the default as a whole; sections are not
    /// merged.
    #[serde(default, deserialize_with = "defaults::deserialize")]
    pub defaults: Option<ClusterSettings>,
    /// Storage locations. At least one.
    #[serde(deserialize_with = "emptied::or_default")]
    pub repositories: Vec<RepositorySettings>,
    /// Clusters that an admin host does not watch, such as retired ones: `NAME` or `PREFIX/NAME`.
    #[serde(default, deserialize_with = "emptied::or_default")]
    pub ignore: Vec<String>,
    /// Directory for snapshots during verification and upload. Needs disk space for the largest
    /// databases backed up concurrently. `LIFEBOAT_SPOOL_DIR` overrides it. Default: the system
    /// temporary directory.
    #[serde(default)]
    pub spool: Option<PathBuf>,
    /// Maximum concurrent backups, including history bases. Backups of one cluster never overlap.
    /// Default: `2`.
    #[serde(default = "default_parallel_backups", deserialize_with = "emptied::or_two")]
    pub parallel_backups: usize,
    /// Retry policy for failed backups.
    #[serde(default, deserialize_with = "emptied::or_default")]
    pub retries: Retries,
    /// Time a running backup has to finish after SIGTERM. An aborted backup leaves nothing in the
    /// repository. Default: `30s`.
    #[serde(default = "Span::half_minute", deserialize_with = "emptied::or_half_minute")]
    pub stop_grace: Span,
    /// Health, metrics and status over HTTP.
    #[serde(default, deserialize_with = "emptied::or_default")]
    pub http: HttpSettings,
    /// The read-only web console. `true` or an empty section enables it with the defaults.
    /// Enabling it or changing `listen` requires a restart. Default: `false`.
    #[serde(default, deserialize_with = "short_form::console")]
    pub console: Option<ConsoleSettings>,
    /// Commands and webhooks triggered by events.
    #[serde(default, deserialize_with = "emptied::or_default")]
    pub hooks: Vec<Hook>,
    /// Log level and format.
    #[serde(default, deserialize_with = "emptied::or_default")]
    pub log: LogSettings,
    /// Unusable files that [`Settings::load_for_daemon`] accepted.
    #[serde(skip)]
    tolerated: Vec<Problem>,
    /// The identities that it dropped, by repository.
    #[serde(skip)]
    unusable_identities: BTreeMap<String, Vec<PathBuf>>,
    /// The repositories for which the file has no recipients.
    #[serde(skip)]
    without_recipients: Vec<String>,
    #[serde(skip)]
    inheritance: Inheritance,
    /// Whether the file has no `clusters`.
    #[serde(skip)]
    is_watching: bool,
}

/// A cluster to back up.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct ClusterSettings {
    /// Cluster name in the repositories: letters, digits, `.`, `_`, `-`.
    pub name: ClusterName,
    /// Member URLs. Each backup uses a healthy, up-to-date member, preferably a follower, and fails
    /// over to the others.
    #[serde(deserialize_with = "emptied::or_default")]
    pub endpoints: Vec<String>,
    /// TLS and mTLS certificates.
    #[serde(default, deserialize_with = "emptied::or_default")]
    pub tls: ClientTls,
    /// etcd user, if authentication is enabled.
    #[serde(default)]
    pub user: Option<String>,
    /// File with the password on its first line.
    #[serde(default)]
    pub password_file: Option<PathBuf>,
    /// Repositories that receive every backup. A failure in one does not affect the others.
    /// Default: required, here or in `defaults`.
    #[serde(default, deserialize_with = "emptied::or_default")]
    pub repositories: Vec<String>,
    /// Backup schedule. `schedule: '0 2 * * *'` is short for a section with only `cron`.
    /// Default: required, here or in `defaults`.
    #[serde(default, deserialize_with = "short_form::schedule")]
    pub schedule: Timetable,
    /// Read backups from [volume snapshots](../backup/volume-snapshots.md) of the member on this
    /// host. Default: etcd streams a snapshot.
    #[serde(default)]
    pub volume_snapshot: Option<VolumeSnapshotSettings>,
    /// Continuous backup. `true` or an empty section enables it with the defaults.
    /// Default: `false`.
    #[serde(default, deserialize_with = "short_form::history")]
    pub history: Option<HistorySettings>,
    /// Scheduled verification of stored backups and new history. `verify: '30 4 * * *'` is short
    /// for a section with only `cron`. Default: never.
    #[serde(default, deserialize_with = "short_form::verify")]
    pub verify: Option<VerifySettings>,
    /// Scheduled restore drills. `drill: '0 5 * * 0'` is short for a section with only `schedule`.
    /// Default: never.
    #[serde(default, deserialize_with = "short_form::drill")]
    pub drill: Option<DrillSettings>,
    /// Scheduled [defragmentation](../backup/defragmentation.md). Default: never.
    #[serde(default)]
    pub defragment: Option<DefragmentSettings>,
    /// Retention policy for this cluster. Default: the repository's `retention`.
    #[serde(default)]
    pub retention: Option<Policy>,
    /// Apply the retention policy after each successful backup. Default: `true`.
    #[serde(default = "default_true", deserialize_with = "emptied::or_true")]
    pub prune: bool,
    /// Local files and directories to store with the snapshot, such as certificates and static pod
    /// manifests. A path that has disappeared is skipped with a warning.
    #[serde(default, deserialize_with = "emptied::or_default")]
    pub include: Vec<PathBuf>,
    /// Allow `include` in repositories without recipients, where anyone with read access can read
    /// the files. Default: `false`.
    #[serde(default, deserialize_with = "emptied::or_default")]
    pub include_unencrypted: bool,
    /// Also include the files that the Kubernetes control plane on this host needs, and take a
    /// backup when an included file changes. Default: on in a file that `init` wrote on an etcd
    /// host, otherwise off.
    #[serde(default)]
    pub discover_files: Option<bool>,
    /// Declares that the Kubernetes encryption configuration, or the server token of k3s or RKE2,
    /// is kept outside the backups, so its absence from them is not a finding. Default: `false`.
    #[serde(default, deserialize_with = "emptied::or_default")]
    pub keys_kept_elsewhere: bool,
    /// Action when the members' HashKV values differ. `fail` runs a full comparison at any database
    /// size, which blocks writes on each member in turn. Default: `warn`.
    #[serde(default, deserialize_with = "emptied::or_default")]
    pub hash_mismatch: HashMismatch,
    /// Time without a successful backup before the cluster is reported as stale. Default: twice the
    /// schedule interval.
    #[serde(default)]
    pub stale_after: Option<Span>,
    /// File with a [heartbeat URL](../backup/monitoring.md#heartbeat), which is called while all
    /// clusters with this file are protected.
    #[serde(default)]
    pub heartbeat_file: Option<PathBuf>,
}

/// TLS and mTLS certificates for connecting to etcd.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct ClientTls {
    /// CA certificates, PEM. Default: the system CAs.
    pub ca: Option<PathBuf>,
    /// Client certificate, PEM.
    pub cert: Option<PathBuf>,
    /// Client private key, PEM.
    pub key: Option<PathBuf>,
    /// Name expected in the member's certificate. Default: the URL's host.
    pub server_name: Option<String>,
    /// Skip server certificate verification. Anyone on the network path can then read all data.
    /// Default: `false`.
    #[serde(deserialize_with = "emptied::or_default")]
    pub insecure_skip_verify: bool,
}

/// Backup schedule.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Timetable {
    /// Cron expression (minute, hour, day, month, weekday) as in a CronJob, `@hourly`, `@daily`,
    /// `@weekly`, `@monthly` or `@every 6h`. `@every` counts from 1970-01-01 00:00 UTC, so all
    /// hosts agree on the times. A `CRON_TZ=ZONE` or `TZ=ZONE` prefix replaces `time-zone`.
    pub cron: String,
    /// Time zone, such as `Europe/Berlin`. Default: `UTC`.
    #[serde(default = "default_time_zone", deserialize_with = "emptied::or_utc")]
    pub time_zone: String,
    /// Maximum start delay. Each cluster has its own fixed delay, which spreads the load. Default:
    /// `0s`.
    #[serde(default, deserialize_with = "emptied::or_default")]
    pub jitter: Span,
    /// At startup, run the latest backup missed while the daemon was down. Default: `true`.
    #[serde(default = "default_true", deserialize_with = "emptied::or_true")]
    pub catch_up: bool,
}

/// Commands that create and release a snapshot of a member's volume. They get `LIFEBOAT_CLUSTER`,
/// and inherit only `PATH`, `HOME`, `LANG` and standard error.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct VolumeSnapshotSettings {
    /// Program and arguments that create and mount the snapshot.
    #[serde(deserialize_with = "emptied::or_default")]
    pub create: Vec<String>,
    /// Program and arguments that unmount and delete the snapshot. Must be idempotent: it also runs
    /// before each `create` and when the daemon starts.
    #[serde(deserialize_with = "emptied::or_default")]
    pub release: Vec<String>,
    /// The member's data directory in the mounted snapshot.
    pub data_dir: PathBuf,
    /// The member's WAL directory in the mounted snapshot. Default: inside `data-dir`.
    #[serde(default)]
    pub wal_dir: Option<PathBuf>,
    /// Time limit for each command. Default: `2m`.
    #[serde(default = "default_volume_timeout", deserialize_with = "emptied::or_volume_timeout")]
    pub timeout: Span,
}

/// Continuous backup, for point-in-time recovery (PITR) to any revision or second.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct HistorySettings {
    /// The only repository that stores the history. Default: all of the cluster's.
    pub repository: Option<String>,
    /// Maximum delay before changes are uploaded, from 1s to 5m. Default: `10s`.
    #[serde(deserialize_with = "emptied::or_segment_age")]
    pub segment_age: Span,
    /// Interval between the HashKV queries used to verify history. Default: `4m`.
    #[serde(deserialize_with = "emptied::or_hash_every")]
    pub hash_every: Span,
    /// Compute HashKV even above 64 MiB, which blocks writes on the member. Otherwise cached
    /// compaction hashes are used. Default: `false`.
    #[serde(deserialize_with = "emptied::or_default")]
    pub full_hash_kv: bool,
    /// Take a new base backup when the latest backup reaches this age. Default: `24h`.
    #[serde(deserialize_with = "emptied::or_base_every")]
    pub base_every: Span,
    /// Disk space in `spool` for buffering changes while the store is unavailable. Default: `1GiB`.
    #[serde(deserialize_with = "emptied::or_max_spool_size")]
    pub max_spool_size: Size,
    /// Data directory of a local member whose WAL is used to fill gaps.
    pub fill_from: Option<PathBuf>,
    /// That member's WAL directory. Default: inside `fill-from`.
    pub wal_dir: Option<PathBuf>,
}

/// Scheduled verification of stored backups.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct VerifySettings {
    /// Cron expression, as in `schedule`.
    pub cron: String,
    /// Time zone of the expression. Default: `UTC`.
    #[serde(default = "default_time_zone", deserialize_with = "emptied::or_utc")]
    pub time_zone: String,
    /// Fraction of backups verified per run: with `1/7`, seven runs cover all. Default: `1/7`.
    #[serde(default, deserialize_with = "emptied::or_default")]
    pub sample: Share,
    /// Verify one backup per run, instead of `sample`.
    #[serde(default)]
    pub at: Option<PointChoice>,
}

/// Scheduled restore drills, in each of the cluster's repositories. Encrypted backups require the
/// repository's `identities`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct DrillSettings {
    /// Cron expression, in UTC unless it has a `CRON_TZ=ZONE` prefix.
    pub schedule: String,
    /// The point to restore. Default: `latest`.
    #[serde(default, deserialize_with = "emptied::or_default")]
    pub at: PointChoice,
    /// Skip a drill without an alarm if it cannot run, if the database exceeds 1 GiB, or if the
    /// host is short of memory. `lifeboat init` sets this. Default: `false`.
    #[serde(default, deserialize_with = "emptied::or_default")]
    pub best_effort: bool,
    /// The etcd binary. Default: one of the cluster's version, found on this host.
    #[serde(default)]
    pub etcd: Option<PathBuf>,
    /// The kube-apiserver binary, to also check the Kubernetes objects.
    #[serde(default)]
    pub kube_apiserver: Option<PathBuf>,
    /// The API server's encryption configuration. Default: the one in the backup's included files.
    #[serde(default)]
    pub encryption_config: Option<PathBuf>,
    /// The API server's etcd prefix. Default: detected.
    #[serde(default)]
    pub etcd_prefix: Option<String>,
}

/// The point that a scheduled drill or verification reads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PointChoice {
    /// The latest one.
    #[default]
    Latest,
    /// One that is chosen at random for each run.
    Random,
}

/// Scheduled defragmentation, one member at a time.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct DefragmentSettings {
    /// Cron expression, in UTC unless it has a `CRON_TZ=ZONE` prefix.
    pub schedule: String,
    /// Skip a member with less free space than this in its database. Default: `100MiB`.
    #[serde(default = "default_min_free", deserialize_with = "emptied::or_min_free")]
    pub min_free: Size,
    /// etcd name of the member on this host. The daemon then defragments only that member. Requires
    /// `data-dir`. Default: all members, without checking their disk space.
    #[serde(default)]
    pub member: Option<String>,
    /// That member's data directory, to check its disk space.
    #[serde(default)]
    pub data_dir: Option<PathBuf>,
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

/// A storage location for backups.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct RepositorySettings {
    /// Name used by clusters and commands.
    pub name: String,
    /// Directory, or URL without credentials: `file:///…`, `s3://bucket/prefix`, `gcs://…`,
    /// `azblob://…`, `oss://…`.
    pub url: String,
    /// Store options, also accepted in the URL: `endpoint`, `region`, `path-style`, `ca`, `sse`.
    #[serde(default, deserialize_with = "emptied::or_default")]
    pub options: BTreeMap<String, String>,
    /// Files containing `access-key-id`, `secret-access-key` and `session-token`. Default: the
    /// provider's credential chain.
    #[serde(default, deserialize_with = "emptied::or_default")]
    pub credential_files: BTreeMap<String, PathBuf>,
    /// Public keys (`age1…`) to encrypt backups to. Default: `LIFEBOAT_RECIPIENTS`, then those of
    /// `identities`, otherwise no encryption.
    #[serde(default, deserialize_with = "emptied::or_default")]
    pub recipients: Vec<String>,
    /// Without `recipients`, store unencrypted backups although `identities` is set or the latest
    /// backup is encrypted. Default: `false`.
    #[serde(default, deserialize_with = "emptied::or_default")]
    pub unencrypted: bool,
    /// Identity files (private keys). Without them, the daemon verifies encrypted backups only by
    /// their stored checksums. Taking backups needs none if `recipients` is set.
    #[serde(default, deserialize_with = "emptied::or_default")]
    pub identities: Vec<PathBuf>,
    /// Files with writer keys, which authenticate backups on a host without `identities`, and
    /// cannot decrypt them. `lifeboat init --print-writer-key` creates one.
    #[serde(default, deserialize_with = "emptied::or_default")]
    pub writer_keys: Vec<PathBuf>,
    /// File with the passphrase for `identities`.
    #[serde(default)]
    pub passphrase_file: Option<PathBuf>,
    /// Retention policy. Default: keep all.
    #[serde(default, deserialize_with = "emptied::or_default")]
    pub retention: Policy,
    /// Upload rate limit: `20MiB/s`. Default: no limit.
    #[serde(default)]
    pub bandwidth_limit: Option<String>,
    /// zstd level, 1 to 19. Default: `1`.
    #[serde(default = "default_compression_level", deserialize_with = "emptied::or_default_level")]
    pub compression_level: i32,
}

/// Retries of a failed backup. They stop when the next backup is due.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Retries {
    /// Maximum attempts, including the first. Default: `5`.
    #[serde(deserialize_with = "emptied::or_five")]
    pub attempts: u32,
    /// Initial backoff, doubled after each failure. Default: `30s`.
    #[serde(deserialize_with = "emptied::or_half_minute")]
    pub first_wait: Span,
    /// Maximum backoff. Default: `10m`.
    #[serde(deserialize_with = "emptied::or_ten_minutes")]
    pub longest_wait: Span,
}

/// Health, metrics and status over HTTP.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct HttpSettings {
    /// Listen address; `null` disables the server. Non-loopback addresses require `tls` and
    /// `token-file`. Changes require a restart. Default: `127.0.0.1:9812`.
    pub listen: Option<SocketAddr>,
    /// Server certificate. Default: plain HTTP.
    pub tls: Option<ServerTls>,
    /// File with the required bearer token on its first line. `/healthz` and `/readyz` need no
    /// token.
    pub token_file: Option<PathBuf>,
}

/// The read-only web console.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct ConsoleSettings {
    /// Listen address. Non-loopback addresses require `tls`. Default: `127.0.0.1:7780`.
    #[serde(deserialize_with = "emptied::or_console_address")]
    pub listen: SocketAddr,
    /// Server certificate. Default: plain HTTP.
    pub tls: Option<ServerTls>,
    /// Further host names to accept in the `Host` header, such as `lifeboat.example.com`.
    #[serde(deserialize_with = "emptied::or_default")]
    pub hosts: Vec<String>,
    /// File with the access token on its first line. Default: a random token at each start,
    /// which is written to `console-PORT.token` in the state directory.
    pub token_file: Option<PathBuf>,
    /// Show the values of Secrets. Default: `false`.
    #[serde(deserialize_with = "emptied::or_default")]
    pub show_secrets: bool,
}

/// A server's certificate.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct ServerTls {
    /// Certificate chain, PEM.
    pub cert: PathBuf,
    /// Private key, PEM.
    pub key: PathBuf,
}

/// A command or webhook triggered by events. Requires either `command` or `webhook-file`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Hook {
    /// Events that trigger the hook. Default: the events `unprotected` and `protected`.
    #[serde(default = "HookEvent::alarms")]
    pub on: Vec<HookEvent>,
    /// Program and arguments. Receives the event as JSON on standard input, and in
    /// `LIFEBOAT_EVENT`, `LIFEBOAT_CLUSTER`, `LIFEBOAT_REPOSITORY`, `LIFEBOAT_BACKUPS`
    /// (space-separated), `LIFEBOAT_REVISION`, `LIFEBOAT_REASON` and `LIFEBOAT_TEXT`. Inherits only
    /// `PATH`, `HOME` and `LANG`, because other variables may hold credentials.
    #[serde(default, deserialize_with = "emptied::or_default")]
    pub command: Vec<String>,
    /// File with the URL to POST the event to, as JSON. Webhook URLs are secrets.
    #[serde(default)]
    pub webhook_file: Option<PathBuf>,
    /// File with the webhook's bearer token.
    #[serde(default)]
    pub bearer_file: Option<PathBuf>,
    /// Time limit for the hook. Default: `30s`.
    #[serde(default = "Span::half_minute", deserialize_with = "emptied::or_half_minute")]
    pub timeout: Span,
}

/// An event that a hook can be for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HookEvent {
    /// A cluster has stopped being protected.
    Unprotected,
    /// It is protected again.
    Protected,
    /// A backup was stored in a repository.
    Success,
    /// A backup failed in a repository and its attempts are used up, a drill failed, or a volume
    /// snapshot was not released.
    Failure,
    /// There was no successful backup for too long, or history is behind.
    Stale,
    /// A check found a damaged backup, or damaged history.
    Damage,
    /// A finding of `lifeboat status` leaves the cluster unprotected.
    Problem,
    /// A finding needs attention, but the cluster is still protected.
    Warning,
}

/// Log level and format.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct LogSettings {
    /// Log format. Changing the format or level requires a restart. Default: `text`.
    #[serde(deserialize_with = "emptied::or_default")]
    pub format: LogFormat,
    /// `error`, `warn`, `info`, `debug` or `trace`, optionally per module: `info,repository=debug`.
    /// HTTP/2 frames are logged only with `h2=debug`. Default: `info`.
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
        // Only the repository shows whether one was missed, so the daemon decides that.
        schedule.catch_up = false;
        Ok(schedule)
    }
}

impl DrillSettings {
    /// The times at which drills are due. The latest missed one is run later.
    pub fn schedule(&self) -> Result<Schedule, ScheduleError> {
        Schedule::new(&self.schedule, &default_time_zone())
    }
}

impl DefragmentSettings {
    /// The times at which defragmentation is due. A missed one is not run later.
    pub fn schedule(&self) -> Result<Schedule, ScheduleError> {
        let mut schedule = Schedule::new(&self.schedule, &default_time_zone())?;
        schedule.catch_up = false;
        Ok(schedule)
    }
}

impl HookEvent {
    /// The events that start and end an alarm.
    pub fn alarms() -> Vec<Self> {
        vec![Self::Unprotected, Self::Protected]
    }

    /// The name in settings and in the event's JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::Unprotected => "unprotected",
            Self::Protected => "protected",
            Self::Success => "success",
            Self::Failure => "failure",
            Self::Stale => "stale",
            Self::Damage => "damage",
            Self::Problem => "problem",
            Self::Warning => "warning",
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

impl Default for ConsoleSettings {
    fn default() -> Self {
        let listen = SocketAddr::from(([127, 0, 0, 1], 7780));
        Self { listen, tls: None, hosts: Vec::new(), token_file: None, show_secrets: false }
    }
}

impl Default for LogSettings {
    fn default() -> Self {
        Self { format: LogFormat::Text, level: default_log_level() }
    }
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

fn default_min_free() -> Size {
    Size::new(100 << 20)
}

fn default_volume_timeout() -> Span {
    Span::minutes(2)
}

fn default_log_level() -> String {
    "info".to_owned()
}

#[cfg(test)]
mod tests;
