//! What the user asks `init` for.

use crate::PolicyRequest;
use advice::OnLoss;
use codec::{Recipients, TagKeys};
use etcd_live::{ConnectOptions, Endpoint};
use repository::ClusterName;
use std::path::PathBuf;

/// What the user asked for. Anything else stays as it is configured, or is detected on a new host.
#[derive(Debug, Default)]
pub struct SetupRequest {
    /// All of the cluster's repositories: directories, URLs, or names in the config file. Required
    /// unless that file exists.
    pub repositories: Vec<String>,
    /// For each bucket among the repositories, a file with its keys as variables.
    pub credential_files: Vec<PathBuf>,
    /// The cluster's name in the repository.
    pub cluster: Option<ClusterName>,
    /// Public keys to encrypt to.
    pub recipients: Recipients,
    /// A private key to install, and to encrypt to.
    pub identity: Option<PathBuf>,
    /// Writer keys to install, whose public keys are encrypted to.
    pub writer_keys: Option<TagKeys>,
    /// Endpoints to use instead of the detected ones.
    pub endpoints: Vec<Endpoint>,
    /// Certificates to use instead of the detected ones, and the etcd user.
    pub connection: ConnectOptions,
    /// The schedule and the retention, as far as they were given.
    pub policy: PolicyRequest,
    /// A directory with snapshot files to import.
    pub import: Option<PathBuf>,
    /// Whether to install and start the service.
    pub with_service: bool,
    /// Whether a change may delete backups, or give up a repository or a key.
    pub on_loss: OnLoss,
    /// Called with a message when the wait for a starting etcd begins.
    pub on_wait: Option<fn(&str)>,
}
