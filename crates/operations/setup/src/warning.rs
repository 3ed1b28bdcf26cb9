//! Risks that `init` points out.

use crate::{CONFIG_FILE, KEY_FILE, SHEET_FILE};
use repository::ClusterName;
use std::{fmt, path::PathBuf};

/// A risk that does not prevent the setup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SetupWarning {
    /// The repository is on the same file system as etcd's data.
    RepositoryOnEtcdDisk(PathBuf),
    /// The repository is on another disk of etcd's host.
    RepositoryOnHost(PathBuf),
    /// The repository is in memory, or in a directory that the system cleans.
    RepositoryIsTemporary(PathBuf),
    /// The existing config file has no recipients.
    NoEncryption,
    /// The existing config file has no history.
    NoHistory,
    /// The repository has unencrypted backups of the cluster.
    UnencryptedBackups,
    /// The key was created here, and no other copy is known.
    KeyOnHost,
    /// The host has neither the private key nor the writer key.
    NotAuthenticated,
    /// The store's credentials expire.
    TemporaryCredentials,
    /// The latest backup under this name has another cluster ID.
    OtherClusterId(ClusterName),
    /// Earlier backups are also encrypted to this key.
    RecipientOmitted(String),
    /// The default retention would delete existing backups or history.
    PruningDisabled,
    /// This key is no longer a recipient, but still opens the earlier backups.
    RecipientRemoved(String),
    /// The caller's store keys differ from those that the service keeps for this repository.
    KeysNotApplied(String),
    /// The host has lost its keys for this repository.
    NoCredentials(String),
    /// The service works with another repository, but not with this one.
    RepositoryFails {
        /// The repository's name.
        name: String,
        /// The service's error.
        reason: String,
    },
    /// The retention deletes some of the files that are imported.
    ImportsExpire {
        /// How many it deletes.
        expired: usize,
        /// How many files there are.
        files: usize,
    },
    /// The repository is inside the directory that is imported.
    RepositoryInImport(PathBuf),
    /// Another host has another schedule or retention.
    PolicyDiffers {
        /// The host's name.
        host: String,
        /// Its settings, in words.
        policy: String,
    },
    /// This seems to be a further host, but the first one's settings cannot be read.
    PolicyNotCompared,
    /// The service reads a credentials file that a user other than root can change.
    CredentialsOfUser(PathBuf),
    /// A restore needs this file, but the config file does not include it.
    NotIncluded(PathBuf),
    /// No etcd of the cluster runs on this host.
    RemoteEtcd,
    /// etcd has keys in its v2 store.
    V2Keys,
    /// What keeps `recover run` from handling this host, and what to do.
    Unrecoverable(String),
}

impl SetupWarning {
    /// Whether the user must act. The others describe a choice of the user, or a routine next step.
    pub fn needs_attention(&self) -> bool {
        match self {
            Self::RepositoryIsTemporary(_)
            | Self::UnencryptedBackups
            | Self::TemporaryCredentials
            | Self::RecipientOmitted(_)
            | Self::PruningDisabled
            | Self::RepositoryInImport(_)
            | Self::PolicyDiffers { .. }
            | Self::CredentialsOfUser(_)
            | Self::NotIncluded(_)
            | Self::V2Keys
            | Self::NoCredentials(_)
            | Self::RepositoryFails { .. }
            | Self::Unrecoverable(_) => true,
            Self::RepositoryOnEtcdDisk(_)
            | Self::RepositoryOnHost(_)
            | Self::NoEncryption
            | Self::NoHistory
            | Self::KeyOnHost
            | Self::NotAuthenticated
            | Self::OtherClusterId(_)
            | Self::RecipientRemoved(_)
            | Self::KeysNotApplied(_)
            | Self::ImportsExpire { .. }
            | Self::PolicyNotCompared
            | Self::RemoteEtcd => false,
        }
    }
}

impl fmt::Display for SetupWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let elsewhere = "use object storage or a network share, or run `lifeboat copy` regularly";
        match self {
            Self::Unrecoverable(text) => f.write_str(text),
            Self::V2Keys => {
                let need = repository::needs::UnmetNeed::V2Keys;
                write!(f, "{need}; {}", settings::in_settings(&need.advice()))
            }
            Self::RepositoryOnEtcdDisk(path) => write!(
                f,
                "{} is on etcd's own disk, so the backups would be lost with it; {elsewhere}",
                path.display()
            ),
            Self::RepositoryOnHost(path) => write!(
                f,
                "{} is on etcd's own host, so the backups would be lost with it; {elsewhere}",
                path.display()
            ),
            Self::RepositoryIsTemporary(path) => write!(
                f,
                "{} is temporary storage, so a reboot can erase the backups; {elsewhere}",
                path.display()
            ),
            Self::NoEncryption => {
                write!(f, "backups are not encrypted; set `recipients` in {CONFIG_FILE}")
            }
            Self::NoHistory => write!(
                f,
                "a restore loses all writes since the last backup; set `history: true` in {CONFIG_FILE}"
            ),
            Self::UnencryptedBackups => {
                write!(
                    f,
                    "the existing backups are not encrypted; `lifeboat rekey --all` encrypts them"
                )
            }
            Self::NotAuthenticated => write!(
                f,
                "the backups are not authenticated, so whoever can write to the repository can forge one; `--writer-key` prevents that (docs/backup/authentication.md)"
            ),
            Self::KeyOnHost => write!(
                f,
                "copy {KEY_FILE} and {SHEET_FILE} off this host: the key is on etcd's own disk, and no backup can be restored without it"
            ),
            Self::TemporaryCredentials => write!(
                f,
                "the store's credentials include a session token and will expire; renew the files in /etc/lifeboat, or use permanent keys"
            ),
            Self::OtherClusterId(name) => write!(
                f,
                "the latest backup of {name} has another cluster ID; this is expected after a restore, but another cluster needs its own name"
            ),
            Self::RecipientOmitted(key) => write!(
                f,
                "earlier backups are also encrypted to {key}, but this host's will not be"
            ),
            Self::CredentialsOfUser(path) => write!(
                f,
                "{} does not belong to root, and its owner could make the service run a program; move it to /etc/lifeboat and update {}",
                path.display(),
                settings::ENVIRONMENT_FILE
            ),
            Self::PruningDisabled => write!(
                f,
                "pruning is disabled, because the default retention would delete existing backups, history or imported snapshots; to enable it, run `lifeboat init --prune` with rules that keep what you need"
            ),
            Self::RecipientRemoved(key) => write!(
                f,
                "{key} still opens the earlier backups; once it is removed on every host, `lifeboat rekey --all` re-encrypts them"
            ),
            Self::KeysNotApplied(name) => write!(
                f,
                "the service keeps its own keys for repository {name}; to give it those in this shell, also pass `--repo`"
            ),
            Self::NoCredentials(name) => write!(
                f,
                "this host has no keys for repository {name}; pass them with `lifeboat init --credentials-file FILE`"
            ),
            Self::RepositoryFails { name, reason } => write!(
                f,
                "repository {name} gets no backups: {reason}; the service keeps trying. For other keys, run `lifeboat init` with `--credentials-file`; if it is lost, with the remaining `--repo`"
            ),
            Self::ImportsExpire { expired, files } => write!(
                f,
                "the retention does not keep {expired} of the {files} snapshots to import, so their copies are deleted after the next backup; keep the originals if you need them"
            ),
            Self::RepositoryInImport(path) => write!(
                f,
                "the repository is inside {}, so a script that deletes old files there would destroy backups; remove that script now",
                path.display()
            ),
            Self::PolicyDiffers { host, policy } => write!(
                f,
                "the schedule or retention differs from that of host {host:?}, which has: {policy}; each host deletes what its own retention does not keep, so make {CONFIG_FILE} agree on all hosts, and run `lifeboat init` there"
            ),
            Self::PolicyNotCompared => write!(
                f,
                "the other hosts' schedule and retention cannot be read from this repository, and may differ; compare {CONFIG_FILE} on all hosts"
            ),
            Self::NotIncluded(path) => write!(
                f,
                "a restore on a new machine needs {}; add it to `include` in {CONFIG_FILE}",
                path.display()
            ),
            Self::RemoteEtcd => write!(
                f,
                "no member of this cluster was found on this host, so its certificates and configuration are not included"
            ),
        }
    }
}
