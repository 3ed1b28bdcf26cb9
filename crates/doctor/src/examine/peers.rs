//! Finds the other members of a local member's cluster without its help.

use crate::{
    facts::MemberFacts,
    live::{ListedMember, address},
};

/// The other members, as its data records them, or else its `--initial-cluster`.
pub(super) fn list(member: &MemberFacts) -> Vec<ListedMember> {
    let Some(local) = &member.local else { return Vec::new() };
    let mut peers = member.data.recorded_members().to_vec();
    if peers.is_empty() {
        peers.extend(local.initial_cluster.iter().map(|(name, url)| ListedMember {
            name: name.clone(),
            peer_urls: vec![url.clone()],
            ..ListedMember::default()
        }));
    }
    peers.retain(|it| it.name != member.name);
    peers
}

/// Gives a peer without a client URL the member's own scheme and port, on the peer's host.
pub(super) fn guess_client_url(member: &MemberFacts, peer: &ListedMember) -> Option<ListedMember> {
    let host = |url: &String| address(url).rsplit_once(':').map(|(host, _)| host.to_owned());
    let (local, other) = (member.local.as_ref()?, host(peer.peer_urls.first()?)?);
    let is_own_host = local.peer_urls.iter().any(|url| host(url).as_ref() == Some(&other));
    let own = local.client_urls.first()?;
    let (scheme, port) = (own.split_once("://")?.0, own.rsplit_once(':')?.1);
    let client_urls = vec![format!("{scheme}://{other}:{port}")];
    let is_wanted = peer.client_urls.is_empty() && !peer.name.is_empty() && !is_own_host;
    is_wanted.then(|| ListedMember { client_urls, ..peer.clone() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::local::LocalMember;

    #[test]
    fn without_data_the_initial_cluster_names_the_hosts_to_query() {
        let urls = ["https://a:2380", "https://[fd00::2]:2380", "https://a:12380"];
        let member = MemberFacts::of_local(LocalMember {
            name: Some("m1".into()),
            client_urls: vec!["https://a:4001".into()],
            peer_urls: vec![urls[0].into()],
            initial_cluster: (1..)
                .zip(urls)
                .map(|(n, url)| (format!("m{n}"), url.into()))
                .collect(),
            ..LocalMember::default()
        });
        let peers = list(&member);
        let guessed = peers.iter().filter_map(|peer| guess_client_url(&member, peer));
        let guessed: Vec<_> = guessed.flat_map(|peer| peer.client_urls).collect();
        assert_eq!(peers.len(), 2);
        assert_eq!(guessed, ["https://[fd00::2]:4001"]);
    }
}
