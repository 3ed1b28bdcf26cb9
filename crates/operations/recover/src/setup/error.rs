//! Why a cluster cannot be recovered without a cluster file.

use super::HostAmbiguity;
use crate::text::indent_lines;
use advice::{Advice, Explain, FailureKind, advise};
use hosts::{platform::Platform, ssh::HostError};
use repository::{BackupId, RepositoryError};
use std::io;

/// Why the hosts, their settings or their files were not found. No host has been changed.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the message of each variant describes it and its fields")]
pub enum DiscoveryError {
    #[error("cannot reach every host:{}", indent_lines(causes))]
    Unreachable {
        causes: Vec<String>,
        silent: Vec<String>,
        reachable: Vec<String>,
        members: Vec<String>,
    },
    #[error("cannot determine how etcd runs; nothing was changed:{}", indent_lines(findings))]
    Incomplete { findings: Vec<String>, hosts: Vec<String> },
    #[error(transparent)]
    AmbiguousHosts(#[from] HostAmbiguity),
    #[error("the cluster runs {}, which has its own restore procedure", .0.name())]
    Procedure(Platform),
    #[error("{finding}")]
    OtherDatastore { finding: String, advice: &'static str },
    #[error("no backup has the files of {host}; they have those of {}", stored.join(", "))]
    OtherHost { host: String, stored: Vec<String>, members: Vec<String> },
    #[error("--replaces {member}: no backup has the files of such a member")]
    NotReplaceable { member: String, members: Vec<String> },
    #[error("cannot find an address of {0} for the member")]
    NoAddress(String),
    #[error(
        "the new hosts need these certificates, which kubeadm cannot issue from the backup; nothing was changed:{}",
        indent_lines(.0)
    )]
    Certificates(Vec<String>),
    #[error("{program} is not installed on {host}")]
    NotInstalled { host: String, program: String },
    #[error("no backup and no host has the server token of the restored point")]
    NoToken,
    #[error("{0} needs the password of its etcd user")]
    NoPassword(String),
    #[error("cannot read the files of backup {backup}")]
    Archive { backup: BackupId, source: io::Error },
    #[error(transparent)]
    Download(#[from] codec::CodecError),
    #[error(transparent)]
    Repository(#[from] RepositoryError),
    #[error(transparent)]
    Host(#[from] HostError),
    #[error("cannot use a temporary file")]
    Io(#[from] io::Error),
}

impl Explain for DiscoveryError {
    fn kind(&self) -> FailureKind {
        match self {
            Self::Unreachable { .. } => FailureKind::ClusterUnreachable,
            Self::Host(error) if error.is_unreachable() => FailureKind::ClusterUnreachable,
            Self::Download(error) => error.kind(),
            Self::Repository(error) => error.kind(),
            Self::OtherDatastore { .. }
            | Self::AmbiguousHosts(_)
            | Self::Procedure(_)
            | Self::NoToken
            | Self::Certificates(_)
            | Self::NoPassword(_) => FailureKind::Refused,
            _ => FailureKind::Failed,
        }
    }

    fn advice(&self) -> Advice {
        match self {
            Self::Unreachable { .. } => advise!(
                "SSH needs root or a user with passwordless sudo, and each host's key in known_hosts"
            ),
            Self::Incomplete { .. } => advise!("describe the hosts in a cluster file"),
            Self::AmbiguousHosts(_) => advise!("name the hosts to recover"),
            Self::Procedure(_) => advise!("follow the printed procedure; nothing was changed"),
            Self::OtherDatastore { advice, .. } => advise!("{}").about(*advice),
            Self::OtherHost { .. } => {
                advise!("give the host the name and address of a lost one")
            }
            Self::NotReplaceable { members, .. } if members.is_empty() => {
                advise!("without a member's files, set up the hosts and write a cluster file")
            }
            Self::NotReplaceable { members, .. } => {
                advise!("name one of: {}").about(members.join(", "))
            }
            Self::NoAddress(_) => advise!("give the host a network address"),
            Self::Certificates(_) => advise!(
                "issue them with the cluster's CA, put them at these paths with the owner that etcd \
                 runs as, and run the same command again"
            ),
            Self::NotInstalled { .. } => advise!("install the release that the lost host had"),
            Self::NoToken => advise!(
                "set K3S_TOKEN or RKE2_TOKEN to the token of that time, or restore a point from before the token was rotated"
            ),
            Self::NoPassword(_) => advise!("set ETCDCTL_USER to NAME:PASSWORD again"),
            Self::Archive { .. } => advise!("check the backup with `lifeboat verify`"),
            Self::Download(error) => error.advice(),
            Self::Repository(error) => error.advice(),
            Self::Host(error) => error.advice(),
            Self::Io(_) => advise!("check the permissions and free disk space"),
        }
    }
}
