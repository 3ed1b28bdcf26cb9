//! Why a setup failed.

use crate::CONFIG_FILE;
use advice::{Advice, Explain, FailureKind, advise};
use repository::ClusterName;
use std::{io, path::PathBuf};
use units::Revision;
use userfile::name_of;

/// Why `init` cannot protect this host.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages describe the variants and their fields")]
pub enum SetupError {
    #[error("init must run as root")]
    NotRoot,
    #[error("systemd is not running, so the service cannot be installed")]
    NoSystemd,
    #[error("no repository specified")]
    NoRepository,
    #[error("no running etcd found on this host{detail}")]
    NoEtcd { detail: String },
    #[error("{platform} does not run etcd on this host")]
    OtherDatastore { platform: &'static str },
    #[error("this host runs several etcd instances: {}", .0.join(", "))]
    SeveralEtcds(Vec<String>),
    #[error("{0} publishes no client port")]
    NotPublished(String),
    #[error("{CONFIG_FILE} already exists and {difference}")]
    ConfigDiffers { difference: String },
    #[error("{CONFIG_FILE} has several clusters: {}", .0.join(", "))]
    SeveralClusters(Vec<String>),
    #[error("{CONFIG_FILE} needs the private key {}, which is missing", crate::KEY_FILE)]
    KeyMissing,
    #[error("{} already contains another key", crate::KEY_FILE)]
    KeyDiffers,
    #[error("the backups of {0} are authenticated, so a restore would skip those of this host")]
    WriterKeyMissing(ClusterName),
    #[error("the writer key is not that of cluster {0} and its recipients")]
    WriterKeyDiffers(ClusterName),
    #[error("the changes cannot be written to {CONFIG_FILE} without affecting other settings")]
    ConfigNotEditable,
    #[error("the same repository is listed twice")]
    RepositoryRepeated,
    #[error("with several repositories, the server of {0} must not come from the environment")]
    LocationNotInUrl(String, String),
    #[error("each bucket needs one credentials file; buckets: {buckets}, files: {files}")]
    CredentialCount { files: usize, buckets: usize },
    #[error("{} does not contain just this store's keys", name_of(path))]
    CredentialsInvalid { path: PathBuf, names: Vec<&'static str> },
    #[error("{0} has another value in {file}, so it would move the repository", file = settings::ENVIRONMENT_FILE)]
    ServerDiffers(&'static str),
    #[error(
        "{} belongs to user ID {owner}, which this host's service cannot take, because it is in use",
        name_of(directory)
    )]
    OwnerDiffers { directory: PathBuf, owner: u32 },
    #[error(transparent)]
    Loss(#[from] advice::LossRefused),
    #[error("{} has a passphrase, so the service could not read it", name_of(.0))]
    KeyHasPassphrase(PathBuf),
    #[error("the repository already has backups of another etcd cluster named {0}")]
    NameTaken(ClusterName),
    #[error("the repository has snapshots of this cluster under several names: {}", .0.join(", "))]
    SeveralNames(Vec<String>),
    #[error("invalid schedule")]
    Schedule(#[from] settings::ScheduleError),
    #[error(transparent)]
    ImportDirectory(#[from] backup::import::ImportError),
    #[error("no file in {} is a usable snapshot of this cluster; {reason}", directory.display())]
    NothingToImport { directory: PathBuf, reason: String },
    #[error("this etcd is at revision {live}, but {} has revision {stored}", file.display())]
    BehindSnapshot { file: PathBuf, live: Revision, stored: Revision },
    #[error("cannot import {}", file.display())]
    Import { file: PathBuf, source: Box<backup::BackupError> },
    #[error("cannot store {}", file.display())]
    ImportTarget { file: PathBuf, source: Box<backup::TargetError> },
    #[error("this etcd is at revision {live}, but {cluster} has a backup of revision {stored}")]
    BehindBackups { cluster: ClusterName, live: Revision, stored: Revision },
    #[error("the backups of {cluster} are encrypted to another key: {}", recipients.join(", "))]
    OtherKey { cluster: ClusterName, recipients: Vec<String> },
    #[error("another host has just started to back up {0} with a different key")]
    ConcurrentSetup(ClusterName),
    #[error("{CONFIG_FILE} needs the store credentials in {}, which is missing", name_of(.0))]
    CredentialsMissing(PathBuf),
    #[error("{} contains other files, so it cannot be given to the service's user", name_of(.0))]
    DirectoryInUse(PathBuf),
    #[error("{0:?} cannot be used: it has a control character or is not UTF-8")]
    UnusablePath(PathBuf),
    #[error("the first backup cannot be confirmed, because {CONFIG_FILE} has no plain HTTP port")]
    NoStatusPort,
    #[error("cannot read {}", name_of(path))]
    Read { path: PathBuf, source: io::Error },
    #[error("cannot write {}", name_of(path))]
    Write { path: PathBuf, source: io::Error },
    #[error("`{command}` failed: {output}")]
    Command { command: String, output: String },
    #[error("the service stopped; its log ends with:\n{log}")]
    ServiceStopped { log: String },
    #[error("the service cannot {task}: {reason}")]
    ServiceFailed { task: &'static str, reason: String },
    #[error("interrupted")]
    Interrupted,
    #[error("cannot use {CONFIG_FILE}")]
    Settings(#[from] settings::SettingsError),
    #[error(transparent)]
    Access(#[from] settings::AccessError),
    #[error(transparent)]
    Key(#[from] codec::SealError),
    #[error(transparent)]
    Etcd(#[from] etcd_live::LiveError),
    #[error(transparent)]
    Store(#[from] stores::StoreError),
    #[error(transparent)]
    Repository(#[from] repository::RepositoryError),
    #[error(transparent)]
    Retention(#[from] Box<repository::prune::PruneError>),
}

impl Explain for SetupError {
    fn kind(&self) -> FailureKind {
        match self {
            Self::NotRoot
            | Self::NoSystemd
            | Self::NoRepository
            | Self::SeveralEtcds(_)
            | Self::NotPublished(_)
            | Self::SeveralClusters(_)
            | Self::SeveralNames(_)
            | Self::Schedule(_)
            | Self::ImportDirectory(_)
            | Self::NothingToImport { .. }
            | Self::KeyMissing
            | Self::WriterKeyDiffers(_)
            | Self::RepositoryRepeated
            | Self::LocationNotInUrl(..)
            | Self::CredentialCount { .. }
            | Self::CredentialsInvalid { .. }
            | Self::CredentialsMissing(_)
            | Self::KeyHasPassphrase(_)
            | Self::UnusablePath(_)
            | Self::NoStatusPort
            | Self::Read { .. }
            | Self::Access(_) => FailureKind::Settings,
            Self::NoEtcd { .. } | Self::OtherDatastore { .. } => FailureKind::ClusterUnreachable,
            Self::ConfigDiffers { .. }
            | Self::KeyDiffers
            | Self::ConfigNotEditable
            | Self::ServerDiffers(_)
            | Self::OwnerDiffers { .. }
            | Self::WriterKeyMissing(_)
            | Self::NameTaken(_)
            | Self::ConcurrentSetup(_)
            | Self::BehindBackups { .. }
            | Self::BehindSnapshot { .. }
            | Self::OtherKey { .. }
            | Self::DirectoryInUse(_) => FailureKind::Refused,
            Self::Write { .. }
            | Self::Command { .. }
            | Self::ServiceStopped { .. }
            | Self::ServiceFailed { .. } => FailureKind::Failed,
            Self::Interrupted => FailureKind::Interrupted,
            Self::Import { source, .. } => source.kind(),
            Self::ImportTarget { source, .. } => source.kind(),
            Self::Loss(error) => error.kind(),
            Self::Settings(error) => error.kind(),
            Self::Key(error) => error.kind(),
            Self::Etcd(error) => error.kind(),
            Self::Store(error) => error.kind(),
            Self::Repository(error) => error.kind(),
            Self::Retention(error) => error.kind(),
        }
    }

    fn advice(&self) -> Advice {
        match self {
            Self::NotRoot => {
                advise!("run `sudo -s`, export any store credentials there, and try again")
            }
            Self::NoSystemd => {
                advise!("run `lifeboat init --no-service`, then start `lifeboat serve` yourself")
            }
            Self::NoRepository => advise!("run `lifeboat init --repo DIR` or `--repo URL`"),
            Self::NoEtcd { .. } => advise!(
                "start etcd first; for an etcd on another host, add `--endpoints URL` and its certificates"
            ),
            Self::OtherDatastore { .. } => advise!(
                "Lifeboat cannot back up SQLite or dqlite; for an external etcd, add `--endpoints URL` and its certificates"
            ),
            Self::NotPublished(_) => {
                advise!("publish it as 127.0.0.1:2379:2379, and run `lifeboat init` again")
            }
            Self::SeveralEtcds(_) => advise!("select one with `--endpoints URL`"),
            Self::ConfigDiffers { .. } => {
                advise!("edit the file, or run `lifeboat init --uninstall` to start over")
            }
            Self::SeveralClusters(_) => advise!("select this host's with `--cluster NAME`"),
            Self::SeveralNames(_) => advise!("select one with `--cluster NAME`"),
            Self::Schedule(_) => {
                advise!("quote the expression, as in `--schedule '0 */2 * * *'`")
            }
            Self::ImportDirectory(_) | Self::NothingToImport { .. } => {
                advise!("pass the directory with this cluster's snapshot files, or omit `--import`")
            }
            Self::BehindSnapshot { file, .. } => advise!(
                "if etcd has lost data, restore it first: `lifeboat recover run --backup {}`; if it was rebuilt on purpose, omit `--import`"
            )
            .about(advice::quote_local_path(file)),
            Self::Import { source, .. } => source.advice(),
            Self::ImportTarget { source, .. } => source.advice(),
            Self::KeyMissing => advise!("add `--identity FILE` with your copy of the key"),
            Self::WriterKeyMissing(cluster) | Self::WriterKeyDiffers(cluster) => advise!(
                "add `--writer-key FILE` with the output of `lifeboat init --print-writer-key --cluster {}`, run where the private key is"
            )
            .about(cluster.as_str()),
            Self::ConfigNotEditable => {
                advise!("edit the file yourself, then run `lifeboat init` again")
            }
            Self::RepositoryRepeated => advise!("pass each `--repo` once"),
            Self::LocationNotInUrl(_, url) => advise!("pass `--repo {}`").about(hosts::quote(url)),
            Self::CredentialCount { .. } => advise!(
                "pass `--credentials-file` once for each bucket, in the same order; use /dev/null for one that needs no keys"
            ),
            Self::CredentialsInvalid { names, .. } if names.is_empty() => {
                advise!("pass /dev/null, and name the key file in the URL's `credential-file`")
            }
            Self::CredentialsInvalid { names, .. } => {
                advise!("write one NAME=VALUE on each line, for {}; the last is optional")
                    .about(names.join(", "))
            }
            Self::ServerDiffers(_) => {
                advise!("unset the variable; to move the repository, put the new server in its URL")
            }
            Self::OwnerDiffers { directory, .. } => advise!(
                "stop the service on all hosts that share it, run `{}`, and then `lifeboat init` on each"
            )
            .about(format!(
                "chown -R {} {}",
                crate::service_user::SHARED_ID,
                hosts::quote_path(directory)
            )),
            Self::Loss(error) => error.advice(),
            Self::KeyDiffers => {
                advise!("move that file to a safe place, because existing backups may need it")
            }
            Self::KeyHasPassphrase(_) => {
                advise!("pass its public key with `--recipient age1…` instead")
            }
            Self::NameTaken(_) => advise!(
                "choose a new name with `--cluster NAME`; if this cluster was restored from those backups, pass their name"
            ),
            Self::BehindBackups { .. } => advise!(
                "if etcd has lost data, restore it first; if it is another cluster, choose a new name with `--cluster NAME`"
            ),
            Self::OtherKey { .. } => advise!(
                "copy the key from the first host (/etc/lifeboat/key.txt) and add `--identity FILE`, or add `--recipient` with that public key"
            ),
            Self::ConcurrentSetup(_) => advise!(
                "the repository now needs both keys; start over with an empty one: set up one host first, then pass its key to the others with `--identity FILE`"
            ),
            Self::CredentialsMissing(_) => advise!(
                "pass `--credentials-file FILE`, or export the store's keys, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, in a root shell (`sudo -s`); or remove `credential-files`"
            ),
            Self::DirectoryInUse(_) => advise!("use a new subdirectory for the repository"),
            Self::UnusablePath(_) => advise!("rename it"),
            Self::NoStatusPort => advise!(
                "run `lifeboat init --no-service`, start the service yourself, and check `lifeboat status`"
            ),
            Self::Read { .. } | Self::Access(_) => advise!("check the file name and its contents"),
            Self::Write { .. } | Self::Command { .. } | Self::Interrupted => {
                advise!("run the same command again once the cause is fixed")
            }
            Self::ServiceStopped { .. } | Self::ServiceFailed { .. } => {
                advise!("fix the cause and try again; `journalctl -u lifeboat` has the full log")
            }
            Self::Settings(error) => error.advice(),
            Self::Key(error) => error.advice(),
            Self::Etcd(error) => error.advice(),
            Self::Store(error) => error.advice(),
            Self::Repository(error) => error.advice(),
            Self::Retention(error) => error.advice(),
        }
    }
}
