//! Collects member lists from the repository and the hosts, and has the hosts probe the members.

use super::{LeftOut, MemberList, PeerAnswer, PeerQuestion, address, addresses, member_at};
use crate::{AgentProgram, AgentQuestion, ChosenBackup, Fleet, HostSetup, RunError};
use etcd_schema::{Member, MemberId};
use history::HistoryError;
use hosts::{
    discover::remote_host_of_url,
    spec::{ClusterSpec, ResolvedHost},
};
use repository::Manifest;
use serde::{Deserialize, Serialize};
use source::{DataLineage, RepositoryPoint};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    path::Path,
    time::Duration,
};

/// A slow store must not delay a recovery for long.
const STORE_TIMEOUT: Duration = Duration::from_secs(20);
/// The recorded members are probed first, and then those that only a running member lists.
const PROBE_ROUNDS: usize = 2;

/// The distinct member lists in a repository or a file. A plan keeps them, so a resumed run needs no store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredMembers {
    /// Those of the chosen backup, the latest backup and the latest timeline.
    current: Vec<MemberList>,
    /// Those of all other backups and timelines.
    earlier: Vec<MemberList>,
}

impl StoredMembers {
    pub(crate) fn of_file(path: &str, members: Vec<Member>) -> Self {
        Self { current: vec![MemberList { source: path.to_owned(), members }], earlier: Vec::new() }
    }

    /// Whether the list of an earlier backup has all of these members.
    pub(crate) fn had_all(&self, ids: &BTreeSet<MemberId>) -> bool {
        let has =
            |list: &MemberList, id: &MemberId| list.members.iter().any(|member| member.id == *id);
        self.earlier.iter().any(|list| ids.iter().all(|id| has(list, id)))
    }

    /// The list of the chosen backup.
    pub(crate) fn own(&self) -> Option<&MemberList> {
        self.current.first()
    }

    /// Adds the lists of the point's cluster. After an error, those that were read remain.
    pub async fn read(&mut self, point: &RepositoryPoint) -> Result<(), String> {
        self.current.push(list_of(&point.chosen.backup.manifest));
        let reading = async {
            let listing = point.access.repository.backups(&point.access.cluster).await?;
            for (age, list) in listing.backups.iter().map(|it| list_of(&it.manifest)).enumerate() {
                if self.current.iter().chain(&self.earlier).all(|it| it.members != list.members) {
                    if age == 0 { &mut self.current } else { &mut self.earlier }.push(list);
                }
            }
            if point.chosen.has_history {
                let lists = point.access.read_last_members(&listing).await?;
                for (age, members) in lists.into_iter().enumerate() {
                    let list = MemberList { source: "history".to_owned(), members };
                    if age == 0 { &mut self.current } else { &mut self.earlier }.push(list);
                }
            }
            Ok::<_, HistoryError>(())
        };
        match tokio::time::timeout(STORE_TIMEOUT, reading).await {
            Ok(read) => read.map_err(|error| etcd_live::one_line(&error)),
            Err(_) => Err("the repository did not respond in time".to_owned()),
        }
    }
}

pub(crate) fn list_of(backup: &Manifest) -> MemberList {
    let members = backup.etcd.members.iter().map(|it| Member {
        id: MemberId::parse_key(it.id.as_bytes()).unwrap_or_default(),
        client_urls: it.client_urls.clone(),
        is_learner: it.learner,
        ..member_at(it.peer_urls.clone())
    });
    MemberList { source: format!("backup {}", backup.id), members: members.collect() }
}

impl LeftOut {
    /// Has the lists of the repository or the snapshot file. No host is contacted.
    pub(crate) fn of_backup(
        spec: &ClusterSpec,
        setups: &BTreeMap<String, HostSetup>,
        backup: Option<&ChosenBackup>,
    ) -> Self {
        let members = spec.hosts.iter().filter_map(|host| host.member.as_ref());
        let included = members.flat_map(|it| &it.peer_urls).map(|url| address(url)).collect();
        let mut found = Self { included, ..Self::default() };
        for replacement in setups.values().flat_map(|it| &it.replaces) {
            let mut old = [member_at(replacement.peer_urls.clone())];
            let mut hosts = replacement.peer_urls.iter().filter_map(|url| remote_host_of_url(url));
            let has_address = hosts.any(|host| host.parse::<IpAddr>().is_ok());
            if let Some(host) = replacement.old_address.filter(|_| !has_address) {
                found.old_hosts.extend(addresses(&old[0]).map(|it| (it, host.to_string())));
            }
            found.locate_replaced(&mut old);
            found.replaced.extend(addresses(&old[0]));
        }
        if let Some(backup) = backup {
            let StoredMembers { current, mut earlier } =
                backup.member_lists.clone().unwrap_or_default();
            // An earlier list without a recovered member is from before a move to other hosts.
            earlier.retain(|list| found.overlaps(&list.members));
            found.current.extend(current.iter().flat_map(|list| &list.members).flat_map(addresses));
            current.into_iter().chain(earlier).for_each(|list| found.add(list));
            // The plan of an earlier release lacks the list of its file.
            let members = DataLineage::read_members(Path::new(&backup.from)).unwrap_or_default();
            found.add(MemberList { source: backup.from.clone(), members });
        }
        // A host without a member has its etcd stopped.
        let stopped = spec.hosts.iter().filter(|it| it.member.is_none());
        let stopped = Vec::from_iter(stopped.map(|it| it.host.clone()));
        let members = found.lists.iter().flat_map(|list| &list.members);
        found.included.extend(members.filter(|it| super::is_on(it, &stopped)).flat_map(addresses));
        found
    }

    /// Adds the lists that the `hosts` have found, and probes the left-out members from every host.
    pub(crate) async fn search(
        &mut self,
        search: &PeerSearch<'_>,
        hosts: &[(String, PeerAnswer)],
    ) -> Result<(), RunError> {
        for (label, answer) in hosts {
            self.platform = self.platform.or(answer.platform);
            self.current.extend(answer.current.iter().flat_map(addresses));
            for list in answer.lists.clone() {
                self.add(MemberList { source: format!("{} on {label}", list.source), ..list });
            }
        }
        for _ in 0..PROBE_ROUNDS {
            let targets = self.list_unprobed();
            if targets.is_empty() {
                break;
            }
            let answers = search.ask(&targets).await?.into_iter();
            for (member, mut probe) in answers.flat_map(|(_, it)| targets.iter().zip(it.probes)) {
                self.locate_replaced(&mut probe.members);
                self.included.extend(addresses(member).filter(|_| probe.is_included));
                let best = self.probes.entry(address(&member.peer_urls[0])).or_default();
                best.is_open |= probe.is_open;
                best.is_refused |= probe.is_refused;
                best.revision = best.revision.max(probe.revision);
                if (probe.has_quorum, probe.members.len()) > (best.has_quorum, best.members.len()) {
                    (best.has_quorum, best.members) = (probe.has_quorum, probe.members);
                }
            }
        }
        Ok(())
    }

    fn add(&mut self, mut list: MemberList) {
        self.locate_replaced(&mut list.members);
        let is_new = self.lists.iter().all(|known| known.members != list.members);
        if is_new && self.select(&list.members).next().is_some() {
            self.lists.push(list);
        }
    }

    fn list_unprobed(&self) -> Vec<Member> {
        let live = self.probes.values().map(|it| &it.members).filter(|it| self.overlaps(it));
        let lists = self.lists.iter().map(|list| &list.members).chain(live);
        let mut members = Vec::from_iter(lists.flat_map(|it| self.select(it)).cloned());
        members.retain(|member| self.probe(member).is_none());
        members.sort_by_key(|it| (it.peer_urls.clone(), it.client_urls.is_empty()));
        members.dedup_by_key(|it| it.peer_urls.clone());
        members
    }
}

/// Asks the hosts about etcd's settings, and about other members than their own.
pub(crate) struct PeerSearch<'a> {
    pub(crate) fleet: &'a Fleet,
    pub(crate) agent: &'a AgentProgram,
    pub(crate) setups: &'a BTreeMap<String, HostSetup>,
    /// Whether a host that connects to a peer port counts as a member.
    pub(crate) trusts_callers: bool,
}

impl PeerSearch<'_> {
    /// Probes the targets. Without any, each host returns its member lists and start risks.
    pub(crate) async fn ask(
        &self,
        targets: &[Member],
    ) -> Result<Vec<(String, PeerAnswer)>, RunError> {
        let question = |host: &ResolvedHost| {
            let peers = Some(PeerQuestion {
                own_urls: host.member.iter().flat_map(|it| it.peer_urls.clone()).collect(),
                // Three hosts are a minority only among seven members, which is not worth the wait.
                waits_for_callers: self.trusts_callers && self.fleet.hosts().len() < 3,
                service: host.service.clone(),
                start_risks: self.setups.get(&host.label).and_then(|it| it.start_risks.clone()),
                targets: targets.to_vec(),
            });
            let (data_dir, wal_dir) = (Some(host.data_dir.clone()), host.wal_dir.clone());
            Some(AgentQuestion { peers, data_dir, wal_dir, ..AgentQuestion::default() })
        };
        self.fleet.push_agent_once(self.agent).await?;
        let answers = self.fleet.ask_members(self.agent, question).await?.into_iter();
        Ok(answers.map(|(label, answer)| (label, answer.peers.unwrap_or_default())).collect())
    }
}
