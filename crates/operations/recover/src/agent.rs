//! Questions to the member of a host, asked by the `lifeboat` that was copied there, and what their answers mean.
//!
//! The operator's machine may not reach the client URLs, and certificates stay on their hosts, so each host asks its own member. The
//! question and the answer are JSON on standard input and output.

use crate::{
    build::BuiltData,
    evidence::DataEvidence,
    kubernetes::{ApiAccess, KubeconfigQuestion, KubernetesQuestion, KubernetesReport},
    left_out::{PeerAnswer, PeerQuestion},
    rescue::DataDirContents,
    set_aside::SetAsideData,
};
use etcd_live::{AlarmKind, DataHash};
use etcd_schema::{ClusterId, MemberId};
use hosts::spec::{CLIENT_PORT, ClientCertificates, ResolvedHost, Service};
use repository::lineage::RestoreOrigin;
use serde::{Deserialize, Serialize};
use source::{ExpectedHash, MemberReport, PlannedCluster};
use std::{
    collections::BTreeMap,
    path::PathBuf,
    time::{Duration, SystemTime},
};
use units::Revision;

mod ask;
mod new_cluster;
mod origin;
mod process;

/// What the `lifeboat` on a host is asked about its member. It may have a password, so it has no
/// `Debug`.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct AgentQuestion {
    /// The client URLs of the member. The first one that answers is used.
    pub endpoints: Vec<String>,
    /// The file with the CA certificate.
    pub ca: Option<PathBuf>,
    /// The file with the client certificate.
    pub cert: Option<PathBuf>,
    /// The file with the key of the client certificate.
    pub key: Option<PathBuf>,
    /// The user of etcd to log in as.
    pub user: Option<String>,
    /// The file with the user's password.
    pub password_file: Option<PathBuf>,
    /// A user and a password from the command line, which take precedence.
    pub login: Option<(String, String)>,
    /// Which exit of etcd to report if the member does not respond. The front end reads the log.
    pub exit: Option<ExitQuestion>,
    /// For how long the member is asked again until it is healthy.
    pub wait_seconds: u64,
    /// The revision up to which the data are hashed. Without one, no hash is computed.
    pub hash_at: Option<Revision>,
    /// The revision at which the data is hashed, to compare it with the other members'.
    #[serde(default)]
    pub compare_at: Option<Revision>,
    /// A test write, or its removal.
    pub probe: Option<WriteProbe>,
    /// Whether to check that the user has the role root, which changes of the membership and hashes need.
    #[serde(default)]
    pub as_root: bool,
    /// A change of the membership. If it was made before, nothing is done.
    #[serde(default)]
    pub change: Option<MembershipChange>,
    /// The data directory to inspect if the member is not healthy, or serves from another one.
    pub data_dir: Option<PathBuf>,
    /// The data directory of the running etcd, if it differs from `data_dir`.
    pub running_data_dir: Option<PathBuf>,
    /// The folder of the write-ahead log, if it is not in the data directory.
    #[serde(default)]
    pub wal_dir: Option<PathBuf>,
    /// Asks for the evidence in the database, with its hashes at these revisions. The member is
    /// then not queried.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub evidence_at: Option<Vec<Revision>>,
    /// Asks whether the WAL lacks one of these writes, given the member's revision. The member is
    /// then not queried.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stored_writes: Option<(Revision, data_dir::WriteSample)>,
    /// Asks which point the cluster was restored from. The snapshot that shows it is held in a
    /// temporary file, in this directory or its nearest existing parent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin_via: Option<PathBuf>,
    /// A question about other members. The host's own member is then not queried.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peers: Option<PeerQuestion>,
    /// A question for the API server instead of etcd. The front end provides the client.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kubernetes: Option<KubernetesQuestion>,
    /// A question about the host's kubeconfigs instead of etcd. The front end provides the client.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kubeconfig: Option<KubeconfigQuestion>,
}

/// Selects the exits of an etcd that a run has started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExitQuestion {
    /// The service that runs etcd.
    pub service: Service,
    /// The file that the run has touched just before the start.
    pub(crate) mark: PathBuf,
    /// The user may have fixed the cause of an older exit, and then resumed the run.
    pub(crate) within: Duration,
}

impl ExitQuestion {
    /// The time after which an exit counts, by the host's clock.
    pub fn since(&self) -> Option<jiff::Timestamp> {
        let started = self.mark.metadata().and_then(|it| it.modified()).ok()?;
        started.max(SystemTime::now() - self.within).try_into().ok()
    }
}

/// A test write that proves that the cluster takes writes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum WriteProbe {
    /// Writes the key and reads it back.
    Put {
        /// The key.
        key: String,
        /// Its value.
        value: String,
    },
    /// Removes the key.
    Remove {
        /// The key.
        key: String,
    },
}

/// A change of the membership. Each can be asked for again without harm.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MembershipChange {
    /// Removes a member.
    Remove {
        /// The id of the member.
        id: MemberId,
    },
    /// Adds a member.
    Add {
        /// The peer URLs of the new member.
        peer_urls: Vec<String>,
        /// Whether it is added without a vote.
        as_learner: bool,
        /// The ids of all members from before.
        known: Vec<MemberId>,
    },
    /// Gives a learner its vote.
    Promote {
        /// The id of the learner.
        id: MemberId,
    },
    /// Removes the member that [`MembershipChange::Add`] has added.
    RemoveAdded {
        /// The peer URLs of that member.
        peer_urls: Vec<String>,
        /// The ids of all members from before it was added.
        known: Vec<MemberId>,
    },
    /// Disarms all CORRUPT alarms.
    DisarmCorrupt,
}

/// What the `lifeboat` on a host answers about its member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub struct AgentAnswer {
    /// Whether the cluster has agreed on a read through this member.
    pub healthy: bool,
    /// Whether the member refuses the user: no user is named, the password is wrong, or the role root is missing.
    pub denied: bool,
    /// Whether etcd did not respond, but runs with data and is not known to lack quorum.
    pub may_be_serving: bool,
    /// Why the member is not healthy, or what else has failed.
    pub error: Option<String>,
    /// The error with which etcd has exited, for [`AgentQuestion::exit`].
    pub exit: Option<String>,
    /// The result for [`AgentQuestion::stored_writes`].
    pub lacks_stored_write: Option<bool>,
    /// The size of its database.
    pub bytes: u64,
    /// The id of the member. It is 0 if the member did not answer.
    pub member_id: MemberId,
    /// The id of its cluster.
    pub cluster_id: ClusterId,
    /// The version of etcd that it runs.
    pub version: String,
    /// The newest revision that it has.
    pub revision: Revision,
    /// Whether it is a learner, which has no vote.
    pub is_learner: bool,
    /// The members of the cluster: id, name, and whether each is a learner.
    pub members: Vec<(MemberId, String, bool)>,
    /// The peer URLs of all members.
    pub peer_urls: BTreeMap<MemberId, Vec<String>>,
    /// The client URLs of all members.
    pub client_urls: BTreeMap<MemberId, Vec<String>>,
    /// The newest log entry that the member knows to be committed.
    pub raft_index: u64,
    /// The alarms that are raised in the cluster.
    pub alarms: Vec<String>,
    /// HashKV at the revision that was asked for.
    pub hash: Option<u32>,
    /// The hash for [`AgentQuestion::compare_at`], unless that revision has been compacted.
    pub data_hash: Option<DataHash>,
    /// Whether the member can hash only later revisions than the one it was compacted to, as etcd 3.4 and 3.5 before 3.5.10.
    pub hash_above_compacted: bool,
    /// The revision of the test write, if it read back as it was written, or that of its removal.
    pub probed: Option<Revision>,
    /// The newest revision in the data directory of a member that is not healthy.
    pub disk_revision: Option<Revision>,
    /// The highest revision on the host's disk, including data that was set aside.
    pub old_revision: Option<Revision>,
    /// The other databases next to the member's.
    pub set_aside: Vec<SetAsideData>,
    /// What the data directory holds, unless a healthy member serves from it.
    pub held: Option<DataDirContents>,
    /// The response to [`AgentQuestion::evidence_at`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub evidence: Option<DataEvidence>,
    /// The response to [`AgentQuestion::origin_via`], if Lifeboat has restored the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub origin: Option<RestoreOrigin>,
    /// The response to [`AgentQuestion::peers`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub peers: Option<PeerAnswer>,
    /// The response to [`AgentQuestion::kubernetes`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kubernetes: Option<KubernetesReport>,
    /// The response to [`AgentQuestion::kubeconfig`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kubeconfig: Option<ApiAccess>,
}

impl AgentAnswer {
    /// Why the member is not healthy, or what else has failed.
    pub(crate) fn failure(&self) -> &str {
        self.error.as_deref().unwrap_or("no response")
    }

    /// Whether the member serves, in the same cluster as `other`.
    pub(crate) fn serves_with(&self, other: &Self) -> bool {
        self.healthy && self.cluster_id == other.cluster_id
    }

    pub(crate) fn has_corrupt_alarm(&self) -> bool {
        self.alarms.contains(&AlarmKind::Corrupt.to_string())
    }
}

impl AgentQuestion {
    /// A question that is repeated for up to `wait_seconds`, until the member is healthy.
    pub(crate) fn waiting(wait_seconds: u64) -> Self {
        Self { wait_seconds, ..Self::default() }
    }

    /// Adds the host's credentials, and its member's URLs unless the question has others. A host
    /// without a member is asked at etcd's default port.
    pub(crate) fn for_host(self, host: &ResolvedHost) -> Self {
        let ClientCertificates { ca, cert, key } = host.certificates.clone();
        let scheme = if ca.is_some() { "https" } else { "http" };
        let endpoints = match &host.member {
            _ if !self.endpoints.is_empty() => self.endpoints,
            Some(member) => member.client_urls.clone(),
            None => vec![format!("{scheme}://127.0.0.1:{CLIENT_PORT}")],
        };
        let (user, password_file) = (host.user.clone(), host.password_file.clone());
        Self { endpoints, ca, cert, key, user, password_file, ..self }
    }
}

/// Lists everything that is wrong with the members of the new cluster.
pub(crate) fn find_cluster_faults(
    built: &BuiltData,
    expected: Option<ExpectedHash>,
    answers: &[(String, AgentAnswer)],
) -> Vec<String> {
    let planned = PlannedCluster {
        revision: built.revision,
        cluster_id: built.cluster_id,
        member_ids: built.member_ids.clone(),
    };
    let to_report = |answer: &AgentAnswer| MemberReport {
        healthy: answer.healthy,
        error: answer.error.clone(),
        member_id: answer.member_id,
        cluster_id: answer.cluster_id,
        revision: answer.revision,
        members: answer.members.clone(),
        alarms: answer.alarms.clone(),
        hash: answer.hash,
    };
    let reports = answers.iter().map(|(label, answer)| (label.clone(), to_report(answer)));
    source::find_cluster_faults(&planned, expected, &Vec::from_iter(reports))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expected(built: &BuiltData) -> Option<ExpectedHash> {
        Some(ExpectedHash { revision: built.revision, hash_kv: 7 })
    }

    fn good() -> (BuiltData, Vec<(String, AgentAnswer)>) {
        let names = ["m1", "m2", "m3"];
        let ids: Vec<_> =
            names.iter().map(|name| (*name).to_owned()).zip((1..).map(MemberId)).collect();
        let built = BuiltData {
            revision: Revision(1150),
            cluster_id: ClusterId(99),
            member_ids: ids.iter().cloned().collect(),
            ..BuiltData::default()
        };
        let members: Vec<_> = ids.iter().map(|(name, id)| (*id, name.clone(), false)).collect();
        let answers = ids.into_iter().map(|(name, id)| {
            let answer = AgentAnswer {
                healthy: true,
                member_id: id,
                cluster_id: ClusterId(99),
                members: members.clone(),
                hash: Some(7),
                ..AgentAnswer::default()
            };
            (name, answer)
        });
        let answers = answers.collect();
        (built, answers)
    }

    #[test]
    fn a_cluster_that_is_as_planned_has_nothing_against_it() {
        let (built, answers) = good();
        assert_eq!(find_cluster_faults(&built, expected(&built), &answers), Vec::<String>::new());
    }

    #[test]
    fn each_thing_that_differs_is_told_with_its_member() {
        let (built, good) = good();
        let with = |change: &dyn Fn(&mut AgentAnswer)| {
            let mut answers = good.clone();
            change(&mut answers[1].1);
            find_cluster_faults(&built, expected(&built), &answers).join("\n")
        };
        assert!(with(&|a| a.healthy = false).contains("m2: not healthy"));
        assert!(
            with(&|a| a.cluster_id = ClusterId(1)).contains("m2: cluster ID is 1, expected 63")
        );
        assert!(with(&|a| a.member_id = MemberId(1)).contains("m2: unexpected member ID 1"));
        assert!(with(&|a| a.members[0].2 = true).contains("m2: m1 is a learner"));
        assert!(with(&|a| a.members.truncate(2)).contains("m2: member list is"));
        assert!(with(&|a| a.alarms.push("NOSPACE".to_owned())).contains("m2: active alarms"));
        assert!(with(&|a| a.hash = Some(8)).contains("m2: HashKV at revision 1150 is 8"));
        assert!(with(&|a| a.hash = None).contains("m2: cannot compute HashKV"));
    }
}
