//! Risks that `init` points out.

use crate::{CONFIG_FILE, KEY_FILE};
use repository::ClusterName;
use std::{fmt, path::PathBuf};

/// A risk that does not prevent the setup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SetupWarning {
    /// The repository is on the same file system as etcd's data.
    RepositoryOnEtcdDisk(PathBuf),
    /// The repository is on another disk of etcd's host.
    RepositoryOnHost(PathBuf),
    /// The key was created here, and no other copy is known.
    KeyOnHost,
    /// The store's credentials expire.
    TemporaryCredentials,
    /// The latest backup under this name has another cluster ID.
    OtherClusterId(ClusterName),
    /// Earlier backups are also encrypted to this key.
    RecipientOmitted(String),
    /// The default retention would delete this many existing backups.
    PruningDisabled(usize),
    /// A restore needs this file, but the config file does not include it.
    NotIncluded(PathBuf),
    /// No etcd of the cluster runs on this host.
    RemoteEtcd,
}

impl fmt::Display for SetupWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let elsewhere = "use object storage or a network share, or run `lifeboat copy` regularly";
        match self {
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
            Self::KeyOnHost => write!(
                f,
                "copy {KEY_FILE} off this host: it is on etcd's own disk, and no backup can be restored without it"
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
            Self::PruningDisabled(count) => write!(
                f,
                "pruning is disabled, because the default retention would delete {count} of the existing backups; adjust `retention` in {CONFIG_FILE}, then remove `prune: false`"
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
