//! Prevents a split brain: no recovery starts a new cluster while the members that it leaves out
//! have quorum.
//!
//! Member lists come from the repository and the hosts. The recovered hosts probe every listed
//! member that the plan lacks, and [`LeftOut::judge`] decides. A member is identified by the host
//! and port of its peer URLs, because k3s renames its members.

mod on_host;
mod search;
#[cfg(test)]
mod tests;

pub(crate) use on_host::{PeerAnswer, PeerQuestion, list_client_urls};
pub use search::StoredMembers;
pub(crate) use search::{PeerSearch, list_of};

use crate::DistantSource;
use etcd_schema::{Member, MemberId};
use hosts::{
    discover::{host_of_url, remote_host_of_url},
    platform::Platform,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use units::Revision;

/// The members of a cluster according to one source, which may be out of date.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberList {
    /// Where the list was found, for messages.
    pub source: String,
    /// The members. Only their peer URLs are always known.
    pub members: Vec<Member>,
}

/// The state of a left-out member, as a recovered host sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "independent observations")]
pub(crate) struct Probe {
    /// Whether its peer URL is another address of a recovered member.
    is_included: bool,
    /// Whether its peer port accepts connections.
    is_open: bool,
    /// Whether its host refuses them, so that it is up, and its disk can be read.
    #[serde(default)]
    is_refused: bool,
    /// Whether it served a linearizable read.
    has_quorum: bool,
    /// The members that it lists. Empty if it cannot be queried.
    members: Vec<Member>,
    /// Its revision, if it can be queried.
    #[serde(default)]
    revision: Option<Revision>,
}

/// Everything that is known about the members that a plan leaves out.
#[derive(Debug, Default)]
pub struct LeftOut {
    /// The peer addresses of the members that the run stops or starts.
    included: BTreeSet<String>,
    /// The peer addresses of the members that new hosts replace. They belong to the recovered
    /// cluster, but the user has declared them lost, so they count only if they run.
    replaced: BTreeSet<String>,
    /// The old address of each replaced member whose peer URL has only a name, which may have
    /// moved.
    old_hosts: BTreeMap<String, String>,
    lists: Vec<MemberList>,
    /// The peer addresses in the latest lists. The others may be of members that were removed.
    current: BTreeSet<String>,
    /// By peer address.
    probes: BTreeMap<String, Probe>,
    /// The distribution that runs etcd on the hosts.
    pub platform: Option<Platform>,
}

/// What the left-out members of one list mean for a recovery, the least serious first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SplitRisk {
    /// They are too few for a quorum.
    Minority,
    /// They run, but none of the recovered members is of their cluster, as in a rehearsal.
    Separate,
    /// They are enough for a quorum, but too few of them were reached.
    Unreached,
    /// Enough of them run for a quorum, but they did not confirm a recovered member as theirs.
    Running,
    /// They have quorum, and list a recovered member.
    Serving,
}

impl LeftOut {
    /// Returns the most serious risk with its left-out members, or `None` if none is left out.
    /// A member on an `unrelated` host counts only if a running cluster confirms it.
    pub fn judge(&self, unrelated: &[String]) -> Option<(SplitRisk, MemberList)> {
        self.list_risks(unrelated).into_iter().rev().max_by_key(|(risk, _)| *risk)
    }

    /// The hosts that the user must declare lost: their members do not respond, and could form a
    /// quorum of the recovered cluster. One that was removed counts only if its host is still up.
    pub(crate) fn list_silent_hosts(&self, unrelated: &[String]) -> BTreeSet<String> {
        let live = self.probes.values().map(|probe| &probe.members);
        let all = self.lists.iter().map(|list| &list.members).chain(live.clone());
        let own = all.filter(|members| self.is_own(members, unrelated)).flatten();
        let own = BTreeSet::from_iter(own.flat_map(addresses));
        let listed_live = BTreeSet::from_iter(live.flatten().flat_map(addresses));
        let must_be_named = |member: &Member| {
            let is_in = |set: &BTreeSet<_>| addresses(member).any(|address| set.contains(&address));
            is_in(&own)
                && !self.is_open(member)
                && (self.is_refused(member) || is_in(&self.current) || is_in(&listed_live))
        };
        let risks = self.list_risks(unrelated).into_iter();
        let unreached = risks.filter(|(risk, _)| *risk == SplitRisk::Unreached);
        let members = unreached.flat_map(|(_, list)| list.members).filter(must_be_named);
        members.filter_map(|member| host_of_url(&member.peer_urls[0])).collect()
    }

    /// The old hosts of replaced members that are still up. Their disks may have later data.
    pub(crate) fn list_replaced_hosts_that_are_up(&self, unrelated: &[String]) -> BTreeSet<String> {
        let members = self.lists.iter().flat_map(|list| self.select(&list.members));
        let replaced =
            members.filter(|member| self.is_replaced(member) && !is_on(member, unrelated));
        let up = replaced.filter(|member| self.is_refused(member));
        up.filter_map(|member| host_of_url(&member.peer_urls[0])).collect()
    }

    fn list_risks(&self, unrelated: &[String]) -> Vec<(SplitRisk, MemberList)> {
        let live = self.probes.values().filter_map(|probe| self.judge_live(probe, unrelated));
        let recorded = self.lists.iter().filter_map(|list| self.judge_recorded(list, unrelated));
        live.chain(recorded).collect()
    }

    /// The hosts of the recovered cluster's members that can rejoin it afterwards.
    pub(crate) fn list_absent_hosts(&self) -> Vec<String> {
        let own = self.lists.iter().filter(|list| list.members.iter().any(|it| self.includes(it)));
        // A probe can show that a list has no absent member, such as one with a loopback address.
        let own = own.filter(|list| self.select(&list.members).next().is_some());
        let absent = own.take(1).flat_map(|list| self.select(&list.members));
        let absent = absent.filter(|it| !self.is_replaced(it));
        let hosts = absent.filter_map(|it| remote_host_of_url(&it.peer_urls[0]));
        Vec::from_iter(hosts.collect::<BTreeSet<_>>())
    }

    /// The left-out members of the recovered cluster that respond, each with its revision.
    pub(crate) fn list_running_members(&self) -> Vec<(DistantSource, Revision)> {
        let own = self.probes.iter().filter(|(address, probe)| {
            !self.included.contains(*address) && self.overlaps(&probe.members)
        });
        let describe = |(address, probe): (&String, &Probe)| {
            let host = host_of_url(&format!("http://{address}"))?;
            Some((DistantSource::LeftOutMember(host), probe.revision?))
        };
        own.filter_map(describe).collect()
    }

    fn judge_live(&self, probe: &Probe, unrelated: &[String]) -> Option<(SplitRisk, MemberList)> {
        let members =
            Vec::from_iter(self.select(&probe.members).filter(|it| !self.is_lost(it)).cloned());
        // A running majority without a leader is about to elect one.
        let running = members.iter().filter(|it| probe.has_quorum || self.is_open(it));
        // The cluster may have removed the recovered member, as the first step of replacing it.
        let was_peer = |member: &Member| {
            let own = self.lists.iter().filter(|list| self.overlaps(&list.members));
            !is_on(member, unrelated) && own.flat_map(|it| &it.members).any(|it| it.id == member.id)
        };
        let risk =
            match (is_majority(running, &probe.members), self.is_own(&probe.members, unrelated)) {
                (true, true) => SplitRisk::Serving,
                (true, false) if members.iter().any(was_peer) => SplitRisk::Running,
                (_, false) => SplitRisk::Separate,
                _ if is_majority(members.iter(), &probe.members) => SplitRisk::Unreached,
                _ => SplitRisk::Minority,
            };
        let source = "the running cluster".to_owned();
        (!members.is_empty()).then_some((risk, MemberList { source, members }))
    }

    fn judge_recorded(
        &self,
        list: &MemberList,
        unrelated: &[String],
    ) -> Option<(SplitRisk, MemberList)> {
        let mut members = Vec::from_iter(self.select(&list.members).cloned());
        // A member that responded is judged by its own list, which is current.
        members.retain(|it| self.probe(it).is_none_or(|probe| probe.members.is_empty()));
        members.retain(|it| !is_on(it, unrelated));
        // A replaced member may only be cut off, together with the others.
        let may_have_quorum = is_majority(members.iter(), &list.members);
        members.retain(|it| !self.is_lost(it));
        let running = members.iter().filter(|it| self.is_open(it));
        let risk =
            match (is_majority(running, &list.members), self.is_own(&list.members, unrelated)) {
                (true, true) => SplitRisk::Running,
                (true, false) => SplitRisk::Separate,
                _ if may_have_quorum => SplitRisk::Unreached,
                _ => SplitRisk::Minority,
            };
        (!members.is_empty()).then(|| (risk, MemberList { source: list.source.clone(), members }))
    }

    /// The members that are left out.
    fn select<'m>(&self, members: &'m [Member]) -> impl Iterator<Item = &'m Member> {
        members.iter().filter(|it| !it.peer_urls.is_empty() && !self.includes(it))
    }

    fn includes(&self, member: &Member) -> bool {
        addresses(member).any(|it| self.included.contains(&it))
    }

    fn overlaps(&self, members: &[Member]) -> bool {
        self.is_own(members, &[])
    }

    /// Whether the recovery includes or replaces one of the members.
    fn is_own(&self, members: &[Member], unrelated: &[String]) -> bool {
        members.iter().any(|it| self.includes(it) || self.is_replaced(it) && !is_on(it, unrelated))
    }

    /// Points a list's replaced members to their old hosts, where they may still run.
    fn locate_replaced(&self, members: &mut [Member]) {
        for member in members {
            let Some(host) = addresses(member).find_map(|it| self.old_hosts.get(&it)) else {
                continue;
            };
            for url in member.peer_urls.iter_mut().chain(&mut member.client_urls) {
                *url = hosts::discover::with_host(url, host).unwrap_or(url.clone());
            }
        }
    }

    fn is_replaced(&self, member: &Member) -> bool {
        addresses(member).any(|it| self.replaced.contains(&it))
    }

    fn is_lost(&self, member: &Member) -> bool {
        self.is_replaced(member) && !self.is_open(member)
    }

    fn probe(&self, member: &Member) -> Option<&Probe> {
        addresses(member).find_map(|it| self.probes.get(&it))
    }

    fn is_refused(&self, member: &Member) -> bool {
        self.probe(member).is_some_and(|probe| probe.is_refused)
    }

    fn is_open(&self, member: &Member) -> bool {
        self.probe(member).is_some_and(|probe| probe.is_open)
    }
}

fn is_majority<'m>(some: impl Iterator<Item = &'m Member>, all: &[Member]) -> bool {
    let votes = |member: &&Member| !member.is_learner;
    some.filter(votes).count() * 2 > all.iter().filter(votes).count()
}

fn is_on(member: &Member, hosts: &[String]) -> bool {
    member.peer_urls.iter().filter_map(|url| host_of_url(url)).any(|host| hosts.contains(&host))
}

/// `HOST:PORT` of a URL.
fn address(url: &str) -> String {
    url.split_once("://").map_or(url, |(_, rest)| rest).trim_end_matches('/').to_lowercase()
}

fn addresses(member: &Member) -> impl Iterator<Item = String> {
    member.peer_urls.iter().map(|url| address(url))
}

/// A member of which only the peer URLs are known.
pub(crate) fn member_at(peer_urls: Vec<String>) -> Member {
    let (id, name) = (MemberId::default(), String::new());
    Member { id, name, peer_urls, client_urls: Vec::new(), is_learner: false }
}
