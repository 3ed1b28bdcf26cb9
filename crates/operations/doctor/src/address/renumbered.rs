//! A cluster whose members all have new addresses. Its member list can change only with quorum,
//! which the members cannot reach at the old addresses, so it is rebuilt from their data.

use super::{configured_urls, find_own};
use crate::{
    cure::UnseenMembers,
    facts::{MemberFacts, Observations},
    finding::{Cause, Finding, Step},
    live::ListedMember,
    membership::list_initial,
};

pub(super) fn report(seen: &Observations) -> Option<Finding> {
    if seen.count_voters() < 2 || seen.has_quorum() == Some(true) {
        return None;
    }
    let witness = seen.members.iter().find(|member| {
        let address = &member.address;
        address.missing.is_none()
            && (address.lacks_listed_address || !address.stale_urls.is_empty())
    })?;
    let mut evidence = Vec::new();
    for listed in seen.listed_members().iter().filter(|listed| !listed.is_learner) {
        let new = find_new_urls(seen, witness, listed)?.join(",");
        let old = listed.peer_urls.join(",");
        evidence.push(format!("{} is set to {new}, but the member list has {old}", listed.name));
    }
    let revert =
        Step::manual("restore the old addresses and settings, and restart etcd on each host");
    let finding = Finding::new(Cause::PeerAddressChanged, "all members have new addresses");
    let finding = finding.evidence(evidence).cure(rebuild_at_new_addresses(seen));
    Some(finding.alternative("the hosts can get their old addresses back", [revert]))
}

/// The member's peer URLs in its own settings, or else in those of `witness`, if all are new.
fn find_new_urls(
    seen: &Observations,
    witness: &MemberFacts,
    listed: &ListedMember,
) -> Option<Vec<String>> {
    let mut members = seen.members.iter();
    let own = members.find(|member| find_own(member, seen.listed_members()) == Some(listed));
    let urls = match own.and_then(|member| member.local.as_ref()) {
        Some(local) => configured_urls(local).to_vec(),
        None => list_initial(witness).into_iter().find(|peer| peer.name == listed.name)?.peer_urls,
    };
    (!urls.is_empty() && urls.iter().all(|url| !listed.peer_urls.contains(url))).then_some(urls)
}

fn rebuild_at_new_addresses(seen: &Observations) -> Vec<Step> {
    let mut locals = seen.members.iter().filter_map(|member| member.local.as_ref());
    let is_outdated = locals.any(|local| local.peer_urls != configured_urls(local));
    if let Some(file) = seen.cluster_file.as_ref().filter(|_| is_outdated) {
        return vec![
            Step::manual(format!("put the members' new URLs in {}", file.display())),
            Step::run("run doctor again", seen.invocation.command.clone()),
        ];
    }
    let text = "compare the revisions that doctor prints, and rebuild on the host with the highest";
    let examine = seen.examine_hosts_of(&seen.list_unseen()).into_iter();
    let compare = examine.map(|step| Step { text: text.to_owned(), ..step });
    compare.chain(seen.rebuild_where(UnseenMembers::Join)).collect()
}
