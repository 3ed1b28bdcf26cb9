//! Finds the cluster of a member that is replaced from its own host.

use super::{ReplaceError, find_lost_member, peer_urls};
use crate::{
    AgentAnswer, AgentProgram, AgentQuestion, Fleet, MemberList, RunError,
    left_out::{list_client_urls, list_of, member_at},
};
use etcd_schema::{ClusterId, Member, MemberId};
use futures::future::try_join_all;
use hosts::{discover::remote_host_of_url, quote, spec::ResolvedHost};
use repository::{
    Manifest,
    history::HistoryCatalog,
    lineage::{Loss, RestoreOrigin},
    listing::Listing,
};
use std::collections::{BTreeMap, BTreeSet};
use units::Revision;

/// What is known about the other members, besides the host's own settings and data.
#[derive(Default)]
pub struct PeerHints {
    /// The endpoints that the user has named. If there are any, no other address is tried.
    pub endpoints: Vec<String>,
    /// The cluster's backups.
    pub listing: Option<Listing>,
    /// Its history.
    pub catalog: HistoryCatalog,
}

impl PeerHints {
    /// The backups that list the member, the newest first. Others may be those of a rehearsal.
    fn list_backups(&self, host: &ResolvedHost) -> impl Iterator<Item = &Manifest> {
        let (own, all) = (peer_urls(host), self.listing.iter().flat_map(|it| &it.backups));
        all.map(|backup| &backup.manifest).filter(move |backup| {
            backup.etcd.members.iter().flat_map(|it| &it.peer_urls).any(|url| own.contains(url))
        })
    }

    /// The last revision of each open timeline.
    pub(crate) fn list_stored_revisions(&self, host: &ResolvedHost) -> Vec<Revision> {
        let Some(listing) = &self.listing else { return Vec::new() };
        let (stretches, losses) = self.catalog.judge(listing);
        let newest = self.list_backups(host).next().map(|backup| {
            let history = stretches.iter().rfind(|stretch| stretch.has_base(backup.id));
            history.map_or(backup.etcd.revision, |stretch| stretch.revisions.last)
        });
        losses.list_open().map(Loss::last_good_revision).chain(newest).collect()
    }

    /// The point that the cluster was restored from, if one of its backups is stored.
    pub(crate) fn find_origin(&self, cluster: ClusterId) -> Option<RestoreOrigin> {
        let all = self.listing.iter().flat_map(|it| &it.backups).map(|it| &it.manifest.etcd);
        let mut own = all.filter(|etcd| etcd.cluster_id == Some(cluster.to_string()));
        own.find_map(|etcd| etcd.profile.as_ref()?.restore)
    }

    /// Returns the client URLs of the other members, by name. `lists` are those of the only host.
    pub(crate) async fn find_peers(
        &self,
        fleet: &Fleet,
        agent: &AgentProgram,
        lists: &[MemberList],
    ) -> Result<BTreeMap<String, Vec<String>>, RunError> {
        let host = &fleet.hosts()[0];
        let (own, question) = (peer_urls(host), AgentQuestion::default().for_host(host));
        let mut urls = BTreeSet::from_iter(self.endpoints.clone());
        if urls.is_empty() {
            let stored = self.list_backups(host).map(list_of).find(|list| list.members.len() > 1);
            let members = lists.iter().chain(&stored).flat_map(|list| &list.members);
            let others = members.filter(|it| !it.peer_urls.iter().any(|url| own.contains(url)));
            urls.extend(others.flat_map(|member| list_client_urls(&question, member)));
        }
        let is_remote = |url: &String| remote_host_of_url(url).is_some();
        if !own.iter().any(is_remote) && urls.iter().all(is_remote) {
            return Err(ReplaceError::LoopbackOnly { url: own.join(",") }.into());
        }
        let ask = async |url: String| {
            let answer = fleet.ask_at(agent, &host.label, std::slice::from_ref(&url)).await?;
            Ok::<_, RunError>((url, answer))
        };
        let answers = try_join_all(urls.into_iter().map(ask)).await?;
        let cluster = choose_cluster(host, &answers)?;
        let locate = |(id, name, _): &(MemberId, String, bool)| {
            let client_urls = cluster.client_urls[id].clone();
            let member = Member { client_urls, ..member_at(cluster.peer_urls[id].clone()) };
            (name.clone(), list_client_urls(&question, &member).collect())
        };
        Ok(list_others(cluster, host).map(locate).collect())
    }
}

fn list_others<'a>(
    cluster: &'a AgentAnswer,
    host: &ResolvedHost,
) -> impl Iterator<Item = &'a (MemberId, String, bool)> {
    let own = find_lost_member(cluster, host);
    cluster.members.iter().filter(move |(id, name, _)| Some(*id) != own && !name.is_empty())
}

/// Returns the answer of the only cluster that responds, or else of the only one with quorum.
pub(super) fn choose_cluster<'a>(
    host: &ResolvedHost,
    answers: &'a [(String, AgentAnswer)],
) -> Result<&'a AgentAnswer, ReplaceError> {
    let responding = answers.iter().filter(|(_, it)| list_others(it, host).next().is_some());
    let has_quorum = responding.clone().any(|(_, it)| it.healthy);
    // `--force-new-cluster` splits a cluster without changing its ID.
    let clusters: BTreeMap<_, _> = responding
        .filter(|(_, it)| it.healthy == has_quorum)
        .map(|(url, it)| ((it.cluster_id.0, it.member_ids()), (url, it)))
        .collect();
    let describe = |(url, it): &(&String, &AgentAnswer)| {
        let names = Vec::from_iter(it.members.iter().map(|(_, name, _)| name.as_str())).join(", ");
        format!("{names} at revision {}: --endpoints {}", it.revision, quote(url))
    };
    let failed = answers.iter().filter(|(_, it)| !it.healthy);
    let why = Vec::from_iter(failed.map(|(_, it)| it.failure().to_owned()));
    match &Vec::from_iter(clusters.into_values())[..] {
        [(_, only)] => Ok(only),
        all if has_quorum => {
            Err(ReplaceError::SeveralClusters { clusters: all.iter().map(describe).collect() })
        }
        _ if why.is_empty() => Err(ReplaceError::NoPeers),
        _ if answers.iter().any(|(_, it)| it.denied) => Err(ReplaceError::Denied { why }),
        _ => Err(ReplaceError::NoQuorum { why }),
    }
}
