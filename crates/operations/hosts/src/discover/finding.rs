//! What the user must know about a discovery: what was not found, and what contradicts itself.

use crate::platform::Platform;
use std::fmt;

/// One thing that the user must know. Hosts are named as the user gave them.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the fields that have no words are named as in the messages")]
pub enum Finding {
    /// A setting was not found, so the user fills it in.
    NotFound {
        /// The host, if the setting belongs to one.
        host: Option<String>,
        /// The setting that is missing.
        what: &'static str,
        /// Why it is missing, or how to find it.
        hint: String,
    },
    /// A host could not be reached, or its answer was of no use.
    Unreachable { host: String, why: String },
    /// A distribution of Kubernetes runs etcd, which cannot be stopped and started on its own there.
    RunByPlatform { host: String, platform: Platform },
    /// A host has several etcds, and it is clear which one is meant.
    OthersIgnored {
        host: String,
        /// The unit, manifest or process of the one that is meant.
        taken: String,
        /// The same of the others.
        others: Vec<String>,
    },
    /// A host has several etcds, and only the user knows which one is meant.
    ChoiceNeeded {
        host: String,
        /// The one that was written into the file.
        taken: String,
        /// The others, and the line that the cluster's file would have for each.
        others: Vec<(String, String)>,
    },
    /// kubelet's folder has a second manifest of the same etcd.
    ManifestCopy {
        host: String,
        /// The second manifest.
        copy: String,
        /// The manifest that was taken.
        of: String,
    },
    /// A manifest or config file cannot be understood.
    Unreadable {
        host: String,
        /// Which file, and where the mistake is.
        why: String,
        /// False if the file could not be read at all.
        is_malformed: bool,
    },
    /// A unit starts an unknown program with etcd's settings.
    StartedByWrapper {
        host: String,
        unit: String,
        /// The program that the unit starts.
        program: String,
    },
    /// The running etcd has another setting than it would be started with now.
    RunningDiffers {
        host: String,
        /// The setting.
        setting: &'static str,
        /// The value that the running etcd has.
        running: String,
        /// The value that it would be started with.
        configured: String,
    },
    /// Several hosts have a member of the same name.
    DuplicateName { name: String, hosts: Vec<String> },
    /// A member's peer URLs differ from one place to another.
    PeerUrlsDiffer {
        name: String,
        /// Each place and its URLs. Those of the first place were taken.
        urls_by_source: Vec<(String, String)>,
    },
    /// A host's own member is missing in its `--initial-cluster`.
    NotInItsCluster { host: String, name: String },
    /// A member is known, but none of the hosts runs it.
    MemberWithoutHost {
        name: String,
        urls: Vec<String>,
        /// Where the member is listed.
        source: String,
    },
    /// The member list does not have a host's member.
    MemberNotListed {
        host: String,
        name: String,
        /// Where the list is from.
        source: String,
    },
    /// The hosts have different versions of etcd.
    VersionsDiffer {
        /// All versions, the oldest first.
        versions: Vec<String>,
    },
    /// A member is a learner. The restored cluster gives it a vote.
    Learner { name: String },
    /// No client certificate was found, so the server's own is used.
    ServerCertificate { host: String },
}

impl Finding {
    /// Whether the user must edit the cluster file before it can be used.
    pub fn needs_decision(&self) -> bool {
        let open = matches!(
            self,
            Self::NotFound { .. }
                | Self::Unreachable { .. }
                | Self::Unreadable { .. }
                | Self::MemberWithoutHost { .. }
        );
        open || self.is_contradiction()
    }

    /// Whether `lifeboat recover` cannot restore this cluster at all.
    pub fn is_refusal(&self) -> bool {
        self.platform().is_some()
    }

    /// The distribution that runs etcd, if the finding names one.
    pub fn platform(&self) -> Option<Platform> {
        match self {
            Self::RunByPlatform { platform, .. } => Some(*platform),
            _ => None,
        }
    }

    /// Whether the user must decide something before a plan can be right.
    pub fn is_contradiction(&self) -> bool {
        matches!(
            self,
            Self::DuplicateName { .. }
                | Self::PeerUrlsDiffer { .. }
                | Self::NotInItsCluster { .. }
                | Self::MemberNotListed { .. }
                | Self::VersionsDiffer { .. }
                | Self::RunningDiffers { .. }
                | Self::ChoiceNeeded { .. }
        )
    }

    /// The host that the finding is about; none if it is about several.
    pub fn host(&self) -> Option<&str> {
        match self {
            Self::NotFound { host, .. } => host.as_deref(),
            Self::Unreachable { host, .. }
            | Self::RunByPlatform { host, .. }
            | Self::OthersIgnored { host, .. }
            | Self::ChoiceNeeded { host, .. }
            | Self::ManifestCopy { host, .. }
            | Self::Unreadable { host, .. }
            | Self::StartedByWrapper { host, .. }
            | Self::RunningDiffers { host, .. }
            | Self::NotInItsCluster { host, .. }
            | Self::MemberNotListed { host, .. }
            | Self::ServerCertificate { host } => Some(host),
            Self::DuplicateName { .. }
            | Self::PeerUrlsDiffer { .. }
            | Self::MemberWithoutHost { .. }
            | Self::VersionsDiffer { .. }
            | Self::Learner { .. } => None,
        }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotFound { host: None, what, hint } => write!(f, "not found: {what} ({hint})"),
            Self::NotFound { host: Some(host), what, hint } => {
                write!(f, "not found: {what} on {host} ({hint})")
            }
            Self::Unreachable { host, why } => write!(f, "{host} did not respond: {why}"),
            Self::RunByPlatform { host, platform } => {
                write!(f, "{host} runs {}, which manages its own datastore", platform.name())
            }
            Self::OthersIgnored { host, taken, others } => {
                write!(
                    f,
                    "{host} has several etcd instances: selected {taken}, ignored {}",
                    others.join(", ")
                )
            }
            Self::ChoiceNeeded { host, taken, others } => {
                write!(
                    f,
                    "{host} has several etcd instances; choose the one to recover: the file uses {taken}"
                )?;
                others.iter().try_for_each(|(title, line)| write!(f, "; for {title}, use {line}"))
            }
            Self::ManifestCopy { host, copy, of } => write!(
                f,
                "{host}: {copy} duplicates the etcd manifest {of}, and kubelet runs it too: move it out of that directory"
            ),
            Self::Unreadable { host, why, .. } => write!(f, "{host}: {why}"),
            Self::StartedByWrapper { host, unit, program } => write!(
                f,
                "{host}: {unit} starts {program} rather than etcd: check that the paths are host paths"
            ),
            Self::RunningDiffers { host, setting, running, configured } => write!(
                f,
                "{host}: the running etcd has {setting} {running}, but is configured to start with {configured}"
            ),
            Self::DuplicateName { name, hosts } => {
                write!(f, "{} have the same member name {name:?}", hosts.join(" and "))
            }
            Self::PeerUrlsDiffer { name, urls_by_source } => {
                let urls_by_source: Vec<_> = urls_by_source
                    .iter()
                    .map(|(place, url)| format!("{place} has {url}"))
                    .collect();
                write!(f, "peer URLs of {name:?} differ: {}", urls_by_source.join("; "))
            }
            Self::NotInItsCluster { host, name } => {
                write!(f, "{host}: member {name:?} is missing from its own initial-cluster")
            }
            Self::MemberWithoutHost { name, urls, source } => write!(
                f,
                "{source} lists member {name:?} at {}, but it was not found on the specified hosts",
                urls.join(", ")
            ),
            Self::MemberNotListed { host, name, source } => {
                write!(f, "{host}: {source} does not list member {name:?}")
            }
            Self::VersionsDiffer { versions } => {
                write!(f, "hosts have different versions of etcd: {}", versions.join(", "))
            }
            Self::Learner { name } => {
                write!(f, "{name:?} is a learner; recovery makes it a voting member")
            }
            Self::ServerCertificate { host } => write!(
                f,
                "{host}: etcd's server certificate is used as the client certificate; if etcd rejects it, specify a client certificate"
            ),
        }
    }
}
