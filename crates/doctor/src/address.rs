//! A member's addresses, compared with its host and with the member list.

use crate::{
    cluster::rebuild_from_member,
    diagnosis::is_explained,
    facts::{MemberFacts, Observations},
    files::Layout,
    finding::{Cause, Finding, Step},
    live::{self, ListedMember},
    local::LocalMember,
    process::{OpenFile, identify, with_limit},
};
use hosts::{quote, spec::Service};
use serde::{Deserialize, Serialize};
use std::{
    fs, io,
    net::{IpAddr, SocketAddr, TcpStream, UdpSocket},
};

const ADVERTISED: &str = "initial-advertise-peer-urls";

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct AddressFacts {
    /// A listen address that its host does not have.
    missing: Option<IpAddr>,
    /// A listen address that is in use, and the process that uses it.
    taken: Option<(SocketAddr, String)>,
    /// Its peer URLs in the member list, if they are not the configured ones and do not connect.
    stale_urls: Vec<String>,
}

/// Runs after the files and the data were read.
pub(crate) fn read(member: &mut MemberFacts) {
    let Some(local) = &member.local else { return };
    let mut facts = AddressFacts::default();
    if member.files.is_in_use {
        // etcd starts with any advertised URL, so a difference matters only while it runs.
        let list = member.state().map_or(member.data.members(), |state| &state.members);
        let urls = find_own(member, list).map(|it| it.peer_urls.clone()).unwrap_or_default();
        let configured = configured_urls(local);
        let connects = |url: &String| {
            let address = live::address(url).to_owned();
            with_limit(move || TcpStream::connect(address).is_ok()) == Some(true)
        };
        let differs = !configured.is_empty() && !urls.iter().any(|url| configured.contains(url));
        if differs && !urls.iter().any(connects) {
            facts.stale_urls = urls;
        }
    } else if !matches!(local.service, Some(Service::Command(_))) {
        // A container that a command starts may have its own network.
        let settings = local.url_settings.iter().filter(|(flag, _)| *flag != ADVERTISED);
        let urls = settings.flat_map(|(_, setting)| &setting.urls);
        let addresses: Vec<SocketAddr> =
            urls.filter_map(|url| live::address(url).parse().ok()).collect();
        facts.missing = addresses.iter().map(SocketAddr::ip).find(|ip| {
            UdpSocket::bind((*ip, 0)).is_err_and(|it| it.kind() == io::ErrorKind::AddrNotAvailable)
        });
        facts.taken = addresses.iter().find_map(|it| Some((*it, find_listener(*it, local)?)));
    }
    member.address = facts;
}

/// The host's setting, or else the cluster file's. etcd's default is not compared.
fn configured_urls(local: &LocalMember) -> &[String] {
    match local.url_settings.get(ADVERTISED) {
        Some(setting) => &setting.urls,
        None if local.url_settings.is_empty() => &local.peer_urls,
        None => &[],
    }
}

fn find_own<'a>(member: &MemberFacts, list: &'a [ListedMember]) -> Option<&'a ListedMember> {
    let name = member.local.as_ref()?.name.as_ref();
    list.iter().find(|it| member.state().map_or(Some(&it.name) == name, |state| state.id == it.id))
}

/// Names the process that listens at the address, unless it may be the member's own etcd.
fn find_listener(address: SocketAddr, local: &LocalMember) -> Option<String> {
    let tables =
        ["/proc/net/tcp", "/proc/net/tcp6"].map(|it| fs::read_to_string(it).unwrap_or_default());
    let read_listener = |line: &str| {
        let fields: Vec<_> = line.split_whitespace().collect();
        let (ip, port) = fields.get(1)?.split_once(':')?;
        if *fields.get(3)? != "0A" || u16::from_str_radix(port, 16) != Ok(address.port()) {
            return None;
        }
        let word = |at: usize| {
            Some(u32::from_str_radix(ip.get(at * 8..at * 8 + 8)?, 16).ok()?.to_ne_bytes())
        };
        let bytes: Vec<_> = (0..4).map_while(word).flatten().collect();
        let ip = <[u8; 16]>::try_from(&bytes[..]).map(IpAddr::from);
        let ip =
            ip.or_else(|_| <[u8; 4]>::try_from(&bytes[..]).map(IpAddr::from)).ok()?.to_canonical();
        let overlaps = ip == address.ip() || ip.is_unspecified() || address.ip().is_unspecified();
        overlaps.then_some(format!("socket:[{}]", fields.get(9)?))
    };
    let socket = tables.iter().flat_map(|table| table.lines()).find_map(read_listener)?;
    let open = OpenFile::find(|target| target == socket || target.ends_with("/snap/db"));
    let process = &open.iter().find(|it| it.target.as_os_str() == socket.as_str())?.process;
    // A starting etcd listens before it opens its database.
    let own = identify(&Layout::of(local)?.snap.join("db"));
    let has_other_data =
        |it: &OpenFile| it.process == *process && it.target.ends_with("db") && it.identity() != own;
    (!process.is_etcd() || open.iter().any(has_other_data)).then(|| process.to_string())
}

pub(crate) fn diagnose(seen: &Observations, findings: &mut Vec<Finding>) {
    for member in &seen.members {
        let Some(local) = member.local.as_ref() else { continue };
        let places = |part: String| {
            let settings = local
                .url_settings
                .values()
                .filter(|it| it.urls.iter().any(|url| url.contains(&part)));
            settings.map(|it| it.place.as_str()).collect::<Vec<_>>().join(", ")
        };
        if let Some(ip) = member.address.missing {
            let places = places(if ip.is_ipv6() { format!("[{ip}]") } else { format!("/{ip}:") });
            let cure = [
                Step::manual(format!(
                    "give the host that address again, or put its new address in {places}"
                )),
                member.start(),
                Step::manual(
                    "if the peer URL has changed, run doctor again for the command that updates the member list",
                ),
            ];
            let finding = Finding::about(
                member,
                Cause::PeerAddressChanged,
                format!("listens on {ip}, which is not an address of its host"),
            );
            findings.push(
                finding
                    .evidence(["etcd fails with `bind: cannot assign requested address`".into()])
                    .cure(cure),
            );
        } else if let Some((address, process)) = &member.address.taken {
            let places = places(format!(":{}", address.port()));
            let cure =
                [Step::manual(format!("stop that process, or change {places}")), member.start()];
            let finding = Finding::about(
                member,
                Cause::PortInUse,
                format!("cannot listen on {address}: {process} uses the port"),
            );
            findings.push(
                finding
                    .evidence(["etcd fails with `bind: address already in use`".into()])
                    .cure(cure),
            );
        } else if !is_explained(findings, member) {
            findings.extend(report_stale_urls(seen, member, local));
        }
    }
}

fn report_stale_urls(
    seen: &Observations,
    member: &MemberFacts,
    local: &LocalMember,
) -> Option<Finding> {
    // The member's own list may be behind the cluster's.
    let listed = find_own(member, seen.listed_members())
        .filter(|it| it.peer_urls == member.address.stale_urls)?;
    let others: Vec<_> = seen.serving().filter(|(_, state)| state.id != listed.id).collect();
    let links: Vec<_> =
        others.iter().filter_map(|(_, state)| state.linked_peers.as_ref()).collect();
    let is_unlinked = !links.is_empty() && links.iter().all(|peers| !peers.contains(&listed.id));
    let has_failed = member.live.as_ref()?.has_failed() && seen.listed_members().len() > 1;
    if !has_failed && !is_unlinked {
        return None;
    }
    let (old, new) = (listed.peer_urls.join(","), configured_urls(local).join(","));
    let place = local.url_settings.get(ADVERTISED).map_or("its settings", |it| &it.place);
    let revert =
        format!("make it listen on {old} again, restore that URL in {place}, and restart it");
    let cure = match others.first() {
        Some((server, _)) => {
            let etcdctl = seen.etcdctl(server);
            let update =
                format!("{etcdctl} member update {} --peer-urls={}", listed.id, quote(&new));
            let update = Step::run("if the new address is correct, update the member list", update);
            [update.on(server), Step::manual(format!("otherwise, {revert}"))]
        }
        None => [
            Step::manual(format!("the member list can change only with quorum: {revert}")),
            rebuild_from_member(seen, "only if the old addresses of a majority are gone for good"),
        ],
    };
    let evidence = [
        format!("the member list has {old}, which does not accept connections; it advertises {new}"),
        "its peers cannot connect to it or send it a snapshot, and log `prober detected unhealthy status`".to_owned(),
    ];
    let finding = Finding::about(
        member,
        Cause::PeerAddressChanged,
        "has a peer URL that the cluster does not know",
    );
    Some(finding.evidence(evidence).cure(cure))
}

#[cfg(test)]
mod tests;
