//! Replaces one lost member while the others have a quorum: it is removed from the cluster, added again, and started without data.
//!
//! ```text
//!   lock ─ stop-etcd ─ remove-member ─ add-member ─ send ─ set-aside ─ swap-in ─ start-etcd ─ promote ─ verify ─ start-…
//!          (that host)  (through a healthy member)   └──────────── (that host) ─────────┘   └ (the cluster) ┘
//! ```
//!
//! A new member must know which cluster it joins. etcd has two flags for that (`--initial-cluster` and
//! `--initial-cluster-state=existing`), which it reads only while it has no write-ahead log. But its unit, manifest or command sets them
//! otherwise, and with a config file etcd ignores all flags. So none of these is changed. Instead, the member is sent the write-ahead log
//! that a joining etcd writes first, which holds only the ids of the cluster and the member. etcd then acts like a member that was
//! away since it joined, and receives everything from the leader. An etcd that is interrupted right after it joined starts from the same
//! log. 3.4 and 3.5 do so whether the leader still has its whole log or must send its database.
//!
//! * Nothing is changed until [`MemberReplacement::examine`] finds that the other members have a quorum without this one.
//! * The old member is removed before the new one is added, as etcd's guides say. Otherwise a larger majority would be needed.
//! * The new member is added as a learner, which cannot cost the others their majority. Some releases never write to their database that
//!   a learner was promoted, and two such members keep etcd 3.6 from starting. There, it is added with a vote if possible.
//! * Other lost members are neither waited for nor compared, as each is replaced in its turn.
//! * The new member has a new id, so the old data can never be used again, and a rollback that leaves the member out loses nothing.

use crate::{
    agent::{AgentAnswer, MembershipChange},
    build::MemberFile,
    text::indent_lines,
};
use advice::{Advice, Explain, FailureKind, advise};
use etcd_live::AlarmKind;
use etcd_raftfiles::{
    raftpb::{Metadata, WalSnapshot},
    restore::RestoredCluster,
    wal::Encoder,
};
use etcd_schema::{ClusterId, EtcdRelease, MemberId};
use hosts::{
    facts::HostFacts,
    spec::{ClusterSpec, ResolvedHost},
    transfer::sha256_of_bytes,
};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, fs, io, ops::RangeInclusive, path::Path};
use units::Revision;

mod outlier;
mod peers;

pub(crate) use outlier::describe_hashes;
pub use peers::PeerHints;

/// What to do if the members refuse the user that asks.
pub(crate) const DENIED: &str = "in the cluster file, set etcd.user to a user with the root role, and \
                          etcd.password-file to its password file on the hosts";
/// What an operator should know about members that such a release has promoted.
pub const LEARNER_ON_DISK: &str = "etcd 3.5.1 to 3.5.19 still records a promoted member as a \
    learner in its database, and etcd 3.6 does not start with two learners: before upgrading, \
    run 3.5.30 or later once, or start 3.6 once with --max-learners 3";
/// The journal's step id for a rollback that could not reach the host of the replaced member.
pub(crate) const LEFT_ALONE: &str = "left-alone";
/// The first release that has learners.
const LEARNERS_SINCE: (u32, u32) = (3, 4);
/// Releases that never write to the database that a learner was promoted.
const PROMOTION_NOT_KEPT: RangeInclusive<EtcdRelease> =
    EtcdRelease(3, 5, 1)..=EtcdRelease(3, 5, 19);
/// The first releases of 3.5 and 3.6 that add a member while another one is down. Before them, and in all of 3.4, every member must
/// be connected.
const ADDS_BESIDE_A_LOST_ONE: [EtcdRelease; 2] = [EtcdRelease(3, 5, 30), EtcdRelease(3, 6, 11)];

/// By default, an etcd of these releases does not start if its database lists more learners.
const LEARNERS_MAX: usize = 1;
const COUNTS_LEARNERS_SINCE: (u32, u32) = (3, 6);

/// A lost member that is replaced, and the cluster that goes on serving without it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct MemberReplacement {
    /// The label of the member's host, which is also the name of the new member.
    pub member: String,
    /// The id of the lost member, unless it was removed from the cluster before.
    pub old: Option<MemberId>,
    /// The URLs at which clients reached the lost member.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub old_urls: Vec<String>,
    /// The ids of all other members, by the label of their host, or by name if the cluster's file has no such host.
    pub others: BTreeMap<String, MemberId>,
    /// The id of the cluster.
    pub cluster_id: ClusterId,
    /// The version of etcd that the other members run.
    pub version: String,
    /// Whether the new member is added as a learner, which has no vote until it has caught up.
    pub learner: bool,
    /// The labels of healthy members. The cluster is asked and changed through the first one that answers.
    pub through: Vec<String>,
    /// The other members' client URLs, if the run has only the replaced member's host.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub peers: BTreeMap<String, Vec<String>>,
    /// Other members that seem to be lost too, with the URLs at which clients reached them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub lost_too: BTreeMap<String, Vec<String>>,
    /// Whether the member holds different data than the others, or the CORRUPT alarm is active.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub corrupt: bool,
}

/// Why a member cannot be replaced.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the message of each variant says what its fields are")]
pub enum ReplaceError {
    /// The cluster's file has no such member.
    #[error("the cluster file has no member {wanted}; it has {}", known.join(", "))]
    Unknown { wanted: String, known: Vec<String> },
    /// Without a quorum, no member can be removed.
    #[error(
        "the cluster has no quorum: none of the other members can accept writes{}",
        indent_lines(why)
    )]
    NoQuorum { why: Vec<String> },
    /// Nothing names another member.
    #[error("found no other member in this host's settings, data or backups")]
    NoPeers,
    /// The known addresses lead to more than one cluster.
    #[error("the other members run separate clusters; choose one{}", indent_lines(clusters))]
    SeveralClusters { clusters: Vec<String> },
    /// The member would join a cluster that may have lost data.
    #[error(
        "the other members may have lost data: they are at revision {revision}, but {holder} is at {known}"
    )]
    Behind { revision: Revision, holder: String, known: Revision },
    /// The cluster was recovered from older data than this host has.
    #[error(
        "the cluster was restored to revision {restored}, but {holder} has writes up to {known}"
    )]
    LaterWrites { holder: String, restored: Revision, known: Revision },
    /// The cluster was recovered, perhaps from older data than this host has.
    #[error("cannot check whether the restored cluster has all writes that this host has: {why}")]
    UnknownOrigin { why: String },
    /// The member's data and the cluster have the same IDs, but not the same history.
    #[error(
        "{member}'s data may have writes that the cluster lacks: the others were forced into a new cluster or started empty, or one of the two is corrupt"
    )]
    Diverged { member: String },
    /// The member serves in a second cluster.
    #[error("{member} is healthy in another cluster")]
    OtherCluster { member: String },
    /// The host has etcd's default settings.
    #[error("this host's etcd is not set up for a cluster: its peer URL is {url}")]
    LoopbackOnly { url: String },
    /// The members refuse the user that asks.
    #[error("the members denied access{}", indent_lines(why))]
    Denied { why: Vec<String> },
    /// The member does not have to be replaced.
    #[error("{member} is healthy{at}")]
    Healthy { member: String, at: String },
    /// Other members are the ones with the wrong data.
    #[error("{member} is not the member to replace: the data of {} differs from the majority", outliers.join(", "))]
    OtherOutlier { member: String, outliers: Vec<String> },
    /// The alarm is left over from a member that is gone.
    #[error("alarm CORRUPT is active, but {member} holds the same data as all other members")]
    NotOutlier { member: String },
    /// It is unknown which data is right.
    #[error("the members hold different data, and no majority agrees{}", indent_lines(hashes))]
    NoMajority { hashes: Vec<String> },
    /// Corrupt data might remain in the cluster.
    #[error(
        "cannot replace {member} while members may be corrupt: the data of {} could not be confirmed by a majority",
        others.join(", ")
    )]
    Unconfirmed { member: String, others: Vec<String> },
    /// The member serves, and it is unknown whether its data is right.
    #[error(
        "{member} is serving, and its data cannot be compared with a majority{}",
        indent_lines(hashes)
    )]
    Incomparable { member: String, hashes: Vec<String> },
    /// Too few healthy members would be left.
    #[error(
        "without {member}, the cluster would have no quorum: {healthy} of {voters} voting members are healthy"
    )]
    TooFew { member: String, voters: usize, healthy: usize },
    /// The member is stopped before it is removed, and the removal needs a quorum.
    #[error(
        "stopping {member} would cause quorum loss: only {others} of the {voters} voting members would be running"
    )]
    NeededForQuorum { member: String, voters: usize, others: usize },
    /// etcd would refuse the new member after the lost one was removed.
    #[error(
        "{} cannot be reached either, and etcd {version} does not add a member while another is down",
        others.join(", ")
    )]
    OthersLost { others: Vec<String>, version: String },
    /// Two members disagree about the membership.
    #[error("{one} and {other} report different cluster IDs or member lists")]
    Differ { one: String, other: String },
    /// etcd accepts only one learner at a time.
    #[error("{name} is a learner and must be promoted or removed first")]
    Learner { name: String },
    /// The cluster has a problem that a new member does not solve.
    #[error("the cluster has active alarms: {}", alarms.join(", "))]
    Alarms { alarms: Vec<String> },
    /// Another member has this peer URL.
    #[error("peer URL {url} is already used by member {name}")]
    UrlTaken { url: String, name: String },
    /// The host has another version of etcd than the cluster.
    #[error("{member}'s host has etcd {found}, but the cluster runs {wanted}")]
    OtherVersion { member: String, found: String, wanted: String },
}

impl Explain for ReplaceError {
    fn kind(&self) -> FailureKind {
        match self {
            Self::Unknown { .. } => FailureKind::Settings,
            _ => FailureKind::Refused,
        }
    }

    fn advice(&self) -> Advice {
        match self {
            Self::Unknown { .. } => {
                advise!("use a member name from the cluster file; add a new host to the file first")
            }
            Self::NoQuorum { .. } => advise!(
                "recover the whole cluster from a backup: `lifeboat recover run`",
                "recover it from a surviving member's data" => FromMember,
            ),
            Self::NoPeers => advise!("recover a cluster of one member with `lifeboat recover run`"),
            Self::SeveralClusters { .. } => advise!("name a member of the cluster to join"),
            Self::Behind { .. } => advise!(
                "restore that data with `lifeboat recover run`",
                "join the other members anyway" => EvenThoughHealthy,
            ),
            Self::LaterWrites { .. } => advise!(
                "to keep them, run `lifeboat recover rollback` on the other hosts, and then here \
                 `lifeboat recover run --discover localhost`",
                "discard them" => EvenThoughHealthy,
            ),
            Self::UnknownOrigin { .. } => advise!(
                "correct the cause, and retry",
                "join the other members anyway" => EvenThoughHealthy,
            ),
            Self::Diverged { .. } => advise!(
                "to compare all data, stop etcd on the other hosts, and run `lifeboat recover run`",
                "discard this member's writes" => EvenThoughHealthy,
            ),
            Self::OtherCluster { .. } => advise!(
                "run `lifeboat doctor` to compare both clusters",
                "discard this one's data" => EvenThoughHealthy,
            ),
            Self::LoopbackOnly { .. } => advise!(
                "on a new host, first run `sh recovery-sheet.txt files` as root; for a cluster of \
                 one member, run `lifeboat recover run`"
            ),
            Self::Denied { .. } => advise!(DENIED),
            Self::Healthy { .. } => advise!(
                "keep the member, which needs no replacement",
                "replace it anyway" => EvenThoughHealthy,
            ),
            Self::OtherOutlier { .. } => advise!("replace the member whose data differs"),
            Self::NotOutlier { .. } => {
                advise!("if the corrupt member has been replaced, run `etcdctl alarm disarm`")
            }
            Self::NoMajority { .. } => advise!(
                "start any member that is down; if there is still no majority, stop etcd on all hosts, then rebuild the cluster with `lifeboat recover run`, from a backup or from the member whose data is correct"
            ),
            Self::Unconfirmed { .. } => advise!(
                "every other member must be running and in the cluster file; remove one that is lost or also corrupt (`etcdctl member remove ID`), and replace it afterwards"
            ),
            Self::Incomparable { .. } => advise!(
                "retry when no compaction is running",
                "replace it anyway" => EvenThoughHealthy,
            ),
            Self::TooFew { .. } => advise!("start another member first"),
            Self::NeededForQuorum { .. } => advise!(
                "start any member that is down, or add a member first",
                "rebuild the cluster from another member's data with `lifeboat recover run`" => FromMember,
            ),
            Self::OthersLost { .. } => advise!(
                "start that member; if it is also lost, remove it (`etcdctl member remove ID`), then replace both members, one at a time"
            ),
            Self::Differ { .. } => {
                advise!(
                    "compare `etcdctl member list` on both members; if the membership changed recently, retry in a minute"
                )
            }
            Self::Learner { .. } => {
                advise!(
                    "wait if that member is being replaced, or run `etcdctl member promote ID` or `etcdctl member remove ID`"
                )
            }
            Self::Alarms { .. } => advise!(
                "resolve the alarms first; for NOSPACE, compact, run `etcdctl defrag`, then `etcdctl alarm disarm`"
            ),
            Self::UrlTaken { .. } => advise!("correct member.peer-urls in the cluster file"),
            Self::OtherVersion { .. } => advise!("install the cluster's etcd version on that host"),
        }
    }
}

impl MemberReplacement {
    /// Decides from the answers of all hosts whether `member` can be replaced, and how.
    pub fn examine(
        spec: &ClusterSpec,
        member: &str,
        facts: &BTreeMap<String, HostFacts>,
        answers: &[(String, AgentAnswer)],
        even_though_healthy: bool,
    ) -> Result<Self, ReplaceError> {
        let hosts = spec.resolve_hosts();
        let host = find_member_host(&hosts, member)?;
        let others: Vec<_> = answers.iter().filter(|(label, _)| *label != host.label).collect();
        let healthy: Vec<_> = others.iter().copied().filter(|(_, answer)| answer.healthy).collect();
        let Some((first, known)) = healthy.first() else {
            let denied = others.iter().any(|(_, answer)| answer.denied);
            let why = others.iter().map(describe_failure).collect();
            return Err(match denied {
                true => ReplaceError::Denied { why },
                false => ReplaceError::NoQuorum { why },
            });
        };
        if let Some((label, _)) = healthy.iter().find(|(_, answer)| answer.denied) {
            let why = format!("{label}: the user does not have the root role");
            return Err(ReplaceError::Denied { why: vec![why] });
        }
        for (other, answer) in &healthy {
            if answer.member_ids() != known.member_ids() || answer.cluster_id != known.cluster_id {
                let (one, other) = (first.clone(), other.clone());
                return Err(ReplaceError::Differ { one, other });
            }
        }
        let old = find_lost_member(known, host);
        let left = || known.members.iter().filter(|(id, ..)| Some(*id) != old);
        let candidate = outlier::Candidate { label: &host.label, id: old, cluster: known, answers };
        check_alarms(known)?;
        let corrupt = candidate.check_data(even_though_healthy)?;
        check_remaining_members(known, host, left().cloned().collect())?;
        let voters = left().filter(|(.., is_learner)| !is_learner).count();
        if healthy.len() <= voters / 2 {
            let (member, healthy) = (member.to_owned(), healthy.len());
            return Err(ReplaceError::TooFew { member, voters, healthy });
        }
        check_version(host, facts, &known.version)?;
        let label_of = |id: MemberId, name: &str| {
            let host = answers.iter().find(|(_, answer)| answer.member_id == id);
            host.map_or_else(|| name.to_owned(), |(label, _)| label.clone())
        };
        let is_healthy = |id: MemberId| healthy.iter().any(|(_, answer)| answer.member_id == id);
        let lost_too = left().filter(|(id, ..)| !is_healthy(*id)).map(|(id, name, _)| {
            (label_of(*id, name), known.client_urls.get(id).cloned().unwrap_or_default())
        });
        let of_host = facts.get(&host.label).and_then(|facts| facts.etcd_version.as_deref());
        let versions = healthy.iter().map(|(_, answer)| answer.version.as_str());
        let forgets = versions.chain(of_host).any(forgets_promotion);
        // A new voter counts for the quorum before it runs.
        let can_outvote = healthy.len() > voters.div_ceil(2);
        Ok(Self {
            lost_too: lost_too.collect(),
            corrupt,
            peers: BTreeMap::new(),
            member: host.label.clone(),
            old,
            old_urls: old.and_then(|old| known.client_urls.get(&old).cloned()).unwrap_or_default(),
            others: left().map(|(id, name, _)| (label_of(*id, name), *id)).collect(),
            cluster_id: known.cluster_id,
            version: known.version.clone(),
            learner: EtcdRelease::series_of(&known.version)
                .is_none_or(|version| version >= LEARNERS_SINCE)
                && !(forgets && can_outvote),
            through: healthy.iter().map(|(label, _)| label.clone()).collect(),
        })
    }

    /// Whether both replace the same member of the same cluster. Other members may be healthy by now, or lost.
    pub fn has_same_members(&self, other: &Self) -> bool {
        (self.old, &self.others) == (other.old, &other.others)
    }

    /// Fails if the member still serves on its host, and the others have no quorum once it stops.
    pub fn check_quorum_after_stop(
        &self,
        answers: &[(String, AgentAnswer)],
    ) -> Result<(), ReplaceError> {
        let is_voting = answers.iter().any(|(label, it)| {
            *label == self.member
                && it.healthy
                && !it.is_learner
                && (Some(it.member_id), it.cluster_id) == (self.old, self.cluster_id)
        });
        let (voters, others) = (self.others.len() + 1, self.others.len() - self.lost_too.len());
        if is_voting && others <= voters / 2 {
            let member = self.member.clone();
            return Err(ReplaceError::NeededForQuorum { member, voters, others });
        }
        Ok(())
    }

    /// Fails if etcd would let the lost member go, but then refuse the new one because of another lost member.
    pub fn check_other_lost_members(&self) -> Result<(), ReplaceError> {
        if self.lost_too.is_empty() || !wants_all_connected(&self.version) {
            return Ok(());
        }
        let with_id = |name: &String| match self.others.get(name) {
            Some(id) => outlier::describe(name, *id),
            None => name.clone(),
        };
        let others = self.lost_too.keys().map(with_id).collect();
        Err(ReplaceError::OthersLost { others, version: self.version.clone() })
    }

    /// Whether the member on this host must be healthy at the end. That holds for the new member and for those that were healthy
    /// before.
    pub(crate) fn is_compared(&self, label: &str) -> bool {
        self.member == label || self.through.iter().any(|host| host == label)
    }

    /// What is wrong with the member, in one word.
    pub(crate) fn condition(&self) -> &'static str {
        if self.corrupt { "corrupt" } else { "lost" }
    }

    /// Whether the database will list the new member as a learner for ever, though it has its vote.
    pub fn stays_learner_on_disk(&self) -> bool {
        self.learner && forgets_promotion(&self.version)
    }

    /// The change that removes the lost member. There is none if it was removed before.
    pub(crate) fn lost_member_removal(&self) -> Option<MembershipChange> {
        Some(MembershipChange::Remove { id: self.old? })
    }

    /// The change that adds the new member.
    pub(crate) fn new_member_addition(&self, host: &ResolvedHost) -> MembershipChange {
        MembershipChange::Add {
            peer_urls: peer_urls(host),
            as_learner: self.learner,
            known: self.known_member_ids().collect(),
        }
    }

    /// The change that removes the new member again.
    pub(crate) fn new_member_removal(&self, host: &ResolvedHost) -> MembershipChange {
        MembershipChange::RemoveAdded {
            peer_urls: peer_urls(host),
            known: self.known_member_ids().collect(),
        }
    }

    /// Finds the id of the new member in the answer of another one.
    pub(crate) fn find_new_member(
        &self,
        host: &ResolvedHost,
        answer: &AgentAnswer,
    ) -> Option<MemberId> {
        let known: Vec<_> = self.known_member_ids().collect();
        find_added_member(&answer.peer_urls, &peer_urls(host), &known)
    }

    /// The ids of the members from before the replacement.
    fn known_member_ids(&self) -> impl Iterator<Item = MemberId> {
        self.others.values().copied().chain(self.old)
    }
}

/// Explains why members do not start that find too many learners in their database. An upgrade to 3.6 has ended there, and no data
/// are lost.
pub(crate) fn warn_too_many_learners(
    facts: &BTreeMap<String, HostFacts>,
    answers: &[(String, AgentAnswer)],
) -> Option<String> {
    let is_kept_down = |(label, answer): &&(String, AgentAnswer)| {
        let version =
            facts.get(label).and_then(|facts| EtcdRelease::series_of(facts.etcd_version.as_ref()?));
        let learners = answer.held.as_ref().map_or(0, |held| held.learners);
        !answer.healthy && learners > LEARNERS_MAX && version >= Some(COUNTS_LEARNERS_SINCE)
    };
    let labels: Vec<_> =
        answers.iter().filter(is_kept_down).map(|(label, _)| label.as_str()).collect();
    let labels = (!labels.is_empty()).then(|| labels.join(", "))?;
    Some(format!(
        "{labels}: etcd does not start because its database lists more than one learner. No \
         data is lost, and no restore is needed: {LEARNER_ON_DISK}"
    ))
}

/// Finds the member that was just added: it has these URLs, and its id is new. Ids also depend on the time, so the lost member with
/// the same URLs has another one.
pub(crate) fn find_added_member(
    members: &BTreeMap<MemberId, Vec<String>>,
    peer_urls: &[String],
    known: &[MemberId],
) -> Option<MemberId> {
    let sorted = |urls: &[String]| {
        let mut urls = urls.to_vec();
        urls.sort_unstable();
        urls
    };
    let ours = |(id, urls): &(&MemberId, &Vec<String>)| {
        !known.contains(id) && sorted(urls) == sorted(peer_urls)
    };
    members.iter().find(ours).map(|(id, _)| *id)
}

fn peer_urls(host: &ResolvedHost) -> Vec<String> {
    host.member.as_ref().map(|member| member.peer_urls.clone()).unwrap_or_default()
}

fn find_member_host<'a>(
    hosts: &'a [ResolvedHost],
    member: &str,
) -> Result<&'a ResolvedHost, ReplaceError> {
    let members = || hosts.iter().filter(|host| host.member.is_some());
    members().find(|host| host.label == member).ok_or_else(|| ReplaceError::Unknown {
        wanted: member.to_owned(),
        known: members().map(|host| host.label.clone()).collect(),
    })
}

fn describe_failure((label, answer): &&(String, AgentAnswer)) -> String {
    format!("{label}: {}", answer.failure())
}

/// Finds the lost member in the list of the cluster: by its name, or by a URL if it was added but never started.
fn find_lost_member(known: &AgentAnswer, host: &ResolvedHost) -> Option<MemberId> {
    let by_name = known.members.iter().find(|(_, name, _)| *name == host.label);
    let urls = peer_urls(host);
    let by_url = || {
        let mut members = known.peer_urls.iter();
        members.find(|(_, theirs)| theirs.iter().any(|url| urls.contains(url))).map(|(id, _)| *id)
    };
    by_name.map(|(id, ..)| *id).or_else(by_url)
}

/// Refuses whatever would make etcd reject the new member.
fn check_remaining_members(
    known: &AgentAnswer,
    host: &ResolvedHost,
    left: Vec<(MemberId, String, bool)>,
) -> Result<(), ReplaceError> {
    for (id, name, is_learner) in left {
        if is_learner {
            let name = if name.is_empty() { outlier::describe(&name, id) } else { name };
            return Err(ReplaceError::Learner { name });
        }
        let theirs = known.peer_urls.get(&id).cloned().unwrap_or_default();
        if let Some(url) = peer_urls(host).into_iter().find(|url| theirs.contains(url)) {
            return Err(ReplaceError::UrlTaken { url, name });
        }
    }
    Ok(())
}

/// Refuses the alarms that a new member does not cure.
fn check_alarms(known: &AgentAnswer) -> Result<(), ReplaceError> {
    match known.alarms.iter().all(|alarm| *alarm == AlarmKind::Corrupt.to_string()) {
        true => Ok(()),
        false => Err(ReplaceError::Alarms { alarms: known.alarms.clone() }),
    }
}

/// Refuses a host whose etcd has another minor version, as the members could not read each other's messages.
fn check_version(
    host: &ResolvedHost,
    facts: &BTreeMap<String, HostFacts>,
    wanted: &str,
) -> Result<(), ReplaceError> {
    let found = facts.get(&host.label).and_then(|facts| facts.etcd_version.clone());
    match found {
        Some(found)
            if EtcdRelease::series_of(&found).is_some()
                && EtcdRelease::series_of(&found) != EtcdRelease::series_of(wanted) =>
        {
            let (member, wanted) = (host.label.clone(), wanted.to_owned());
            Err(ReplaceError::OtherVersion { member, found, wanted })
        }
        _ => Ok(()),
    }
}

fn forgets_promotion(version: &str) -> bool {
    EtcdRelease::parse(version).is_some_and(|release| PROMOTION_NOT_KEPT.contains(&release))
}

fn wants_all_connected(version: &str) -> bool {
    let Some(release) = EtcdRelease::parse(version) else { return false };
    let fixed = ADDS_BESIDE_A_LOST_ONE.into_iter().find(|since| since.series() == release.series());
    release < fixed.unwrap_or(ADDS_BESIDE_A_LOST_ONE[0])
}

/// Writes the write-ahead log of a member that has joined the cluster and received nothing yet. Equal ids give equal bytes.
pub(crate) fn write_joining_log(
    folder: &Path,
    cluster_id: ClusterId,
    member_id: MemberId,
) -> Result<(), io::Error> {
    let mut log = Encoder::new(0);
    log.metadata(Metadata { node_id: member_id.0, cluster_id: cluster_id.0 });
    log.snapshot(&WalSnapshot::default());
    fs::create_dir_all(folder)?;
    fs::write(folder.join(LOG), log.finish())
}

const LOG: &str = "joining.wal";

/// The file that [`write_joining_log`] has written, ready to be sent.
pub(crate) fn joining_log_file(folder: &Path) -> MemberFile {
    let path = folder.join(LOG);
    let bytes = fs::read(&path).unwrap_or_default();
    let (name, digest) = (RestoredCluster::wal_name().to_string(), sha256_of_bytes(&bytes));
    MemberFile { path, folder: "wal", name, digest, packed: false }
}

#[cfg(test)]
mod tests;
