//! The agent's part: finds member lists on its host, and probes other members from there.

use super::{MemberList, Probe, address, addresses, member_at};
use crate::AgentQuestion;
use data_dir::{StoppedMember, list_raft_members};
use etcd_schema::Member;
use futures::future::join_all;
use hosts::{
    discover::{
        StartRisks,
        distribution::{self, port_of},
        host_of_url, remote_host_of_url, visit_this_host_for, with_host,
    },
    platform::Platform,
    spec::Service,
};
use repository::listing::is_local;
use serde::{Deserialize, Serialize};
use source::{DataLineage, list_databases};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    io::ErrorKind,
    net::{IpAddr, SocketAddr},
    path::Path,
    time::Duration,
};
use tokio::{
    net::{TcpListener, TcpStream, lookup_host},
    time::{sleep, timeout},
};

const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
const SETTINGS_TIMEOUT: Duration = Duration::from_secs(30);
/// etcd dials a missing peer about every 100 ms.
const CALLER_WAIT: Duration = Duration::from_millis(300);
const CALLER_SAMPLES: usize = 3;

/// A question about other members than the host's own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerQuestion {
    /// The peer URLs of the host's member. Empty if its etcd is only stopped.
    pub(super) own_urls: Vec<String>,
    pub(super) waits_for_callers: bool,
    pub(super) service: Service,
    /// Those of the settings that the run installs. The default is those of the host's own.
    pub(super) start_risks: Option<StartRisks>,
    /// The members to probe. Without any, the host returns its member lists.
    pub(super) targets: Vec<Member>,
}

/// The response to a [`PeerQuestion`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerAnswer {
    pub(crate) lists: Vec<MemberList>,
    /// The members according to the data in use.
    #[serde(default)]
    pub(super) current: Vec<Member>,
    #[serde(default)]
    pub(crate) start_risks: StartRisks,
    pub(super) platform: Option<Platform>,
    /// One for each target.
    pub(super) probes: Vec<Probe>,
}

impl PeerQuestion {
    pub(crate) async fn answer(&self, host: &AgentQuestion) -> PeerAnswer {
        if self.targets.is_empty() {
            return self.find_lists(host).await;
        }
        let probes = join_all(self.targets.iter().map(|it| self.probe(host, it))).await;
        PeerAnswer { probes, ..PeerAnswer::default() }
    }

    async fn find_lists(&self, host: &AgentQuestion) -> PeerAnswer {
        let data_dir = host.data_dir.clone().unwrap_or_default();
        let settings = timeout(SETTINGS_TIMEOUT, visit_this_host_for(&data_dir));
        let (report, callers) = futures::join!(settings, self.find_callers());
        let (report, mut lists) = (report.unwrap_or_default(), Vec::new());
        let mut add = |source: &str, members: Vec<Member>| {
            // A list without the member's port is of another etcd on this host.
            if members.iter().flat_map(|it| &it.peer_urls).any(|url| self.has_port(port_of(url))) {
                lists.push(MemberList { source: source.to_owned(), members });
            }
        };
        // This includes the database of a running member.
        for file in list_databases(&data_dir) {
            add(&file.to_string_lossy(), DataLineage::read_members(&file).unwrap_or_default());
        }
        let files = StoppedMember::new(&data_dir, host.wal_dir.clone());
        let mut current = DataLineage::read_members(&files.database()).unwrap_or_default();
        if current.is_empty() {
            current = list_raft_members(&files);
            add("the WAL", current.clone());
        }
        for etcd in report.all_etcds().filter(|it| it.data_dir == host.data_dir) {
            let mut by_name = BTreeMap::<_, Vec<_>>::new();
            for (name, url) in etcd.config.initial_cluster() {
                by_name.entry(name).or_default().push(url);
            }
            add("--initial-cluster", by_name.into_values().map(member_at).collect());
        }
        let at = |host: String| Some(member_at(vec![with_host(self.own_urls.first()?, &host)?]));
        let servers = report.etcd_servers.iter().filter_map(|url| host_of_url(url));
        add("the API server's --etcd-servers", servers.filter_map(at).collect());
        let callers = callers.iter().map(IpAddr::to_string).filter_map(at);
        let own = member_at(self.own_urls.clone());
        add("connections to the peer port", callers.chain([own]).collect());
        let platform =
            distribution::find(&report, Path::new("/")).map(|it| it.installation.platform);
        let own = report.all_etcds().filter(|it| it.data_dir == host.data_dir);
        let own = own.filter(|it| it.service.as_ref() == Some(&self.service)).map(StartRisks::of);
        let start_risks = self.start_risks.iter().cloned().chain(own).next().unwrap_or_default();
        let start_risks = start_risks.confirm_here();
        PeerAnswer { lists, current, start_risks, platform, probes: Vec::new() }
    }

    /// The hosts that connect to the peer port. They are the only evidence of members that joined
    /// after the last backup, if this member has lost its data.
    async fn find_callers(&self) -> BTreeSet<IpAddr> {
        let (mut callers, mut listener) = (BTreeSet::new(), None);
        let Some(url) = self.own_urls.first().filter(|_| self.waits_for_callers) else {
            return callers;
        };
        for _ in 0..CALLER_SAMPLES {
            // If etcd has the port, the kernel's table shows its callers in the same way.
            if listener.is_none() {
                listener = TcpListener::bind(address(url)).await.ok();
            }
            sleep(CALLER_WAIT).await;
            for table in ["/proc/net/tcp", "/proc/net/tcp6"].map(fs::read_to_string) {
                let table = table.unwrap_or_default();
                let own = table.lines().filter_map(parse_connection);
                let own =
                    own.filter(|(to, from)| self.has_port(Some(to.port())) && to.ip() != *from);
                callers.extend(own.map(|(_, from)| from));
            }
        }
        callers.retain(|it| !it.is_unspecified() && !it.is_loopback());
        callers
    }

    async fn probe(&self, host: &AgentQuestion, member: &Member) -> Probe {
        let dial = async |address: String| {
            let found = Vec::from_iter(lookup_host(address).await.into_iter().flatten());
            let is_own = found.iter().any(|it| self.has_port(Some(it.port())) && is_local(it.ip()));
            (is_own, TcpStream::connect(&found[..]).await.err().map(|error| error.kind()))
        };
        let dials = join_all(addresses(member).map(|it| timeout(PROBE_TIMEOUT, dial(it))));
        let urls = list_client_urls(host, member);
        let (dials, states) = futures::join!(dials, join_all(urls.map(|url| query(host, url))));
        let state = states.into_iter().flatten().max_by_key(|it| it.has_quorum);
        let has_ended_with = |wanted| dials.iter().flatten().any(|(_, error)| *error == wanted);
        Probe {
            is_included: dials.iter().flatten().any(|(is_own, _)| *is_own),
            is_open: has_ended_with(None),
            is_refused: has_ended_with(Some(ErrorKind::ConnectionRefused)),
            ..state.unwrap_or_default()
        }
    }

    fn has_port(&self, port: Option<u16>) -> bool {
        self.own_urls.is_empty() || self.own_urls.iter().any(|url| port_of(url) == port)
    }
}

/// A loopback client URL, as on k0s, would reach this host's etcd. It is moved to the peer's host,
/// and so is this host's own URL if the peer has none.
pub(crate) fn list_client_urls(
    host: &AgentQuestion,
    member: &Member,
) -> impl Iterator<Item = String> {
    let peer = member.peer_urls.iter().find_map(|url| remote_host_of_url(url));
    let is_known = !member.client_urls.is_empty();
    let urls = if is_known { &member.client_urls } else { &host.endpoints };
    urls.clone().into_iter().filter_map(move |url| match &peer {
        Some(peer) if !is_known || remote_host_of_url(&url).is_none() => with_host(&url, peer),
        _ => is_known.then_some(url),
    })
}

async fn query(host: &AgentQuestion, url: String) -> Option<Probe> {
    // An old address may have a new owner, so only a verified server receives the password.
    let is_verified = url.starts_with("https://") && host.ca.is_some();
    let user = host.user.clone().filter(|_| is_verified);
    let login = host.login.clone().filter(|_| is_verified);
    let question = AgentQuestion { endpoints: vec![url], user, login, ..host.clone() };
    let connection = timeout(PROBE_TIMEOUT, question.connect(&mut false)).await.ok()?.ok()?;
    let members = timeout(PROBE_TIMEOUT, connection.members()).await.ok()?.ok()?.members;
    let has_quorum = matches!(timeout(PROBE_TIMEOUT, connection.health()).await, Ok(Ok(_)));
    let status = timeout(PROBE_TIMEOUT, connection.status()).await.ok().and_then(Result::ok);
    let revision = status.map(|status| status.header.revision);
    Some(Probe { has_quorum, members, revision, ..Probe::default() })
}

/// The local and remote ends in a line of `/proc/net/tcp`, which prints native 32-bit words.
pub(super) fn parse_connection(line: &str) -> Option<(SocketAddr, IpAddr)> {
    let mut ends = line.split_whitespace().skip(1).map(|end| {
        let (ip, port) = end.split_once(':')?;
        let words = (0..4).map_while(|n| u32::from_str_radix(ip.get(n * 8..n * 8 + 8)?, 16).ok());
        let bytes = Vec::from_iter(words.flat_map(u32::to_ne_bytes));
        let v4 = <[u8; 4]>::try_from(&bytes[..]).map(IpAddr::from);
        let ip = v4.or_else(|_| <[u8; 16]>::try_from(&bytes[..]).map(IpAddr::from)).ok()?;
        Some(SocketAddr::new(ip.to_canonical(), u16::from_str_radix(port, 16).ok()?))
    });
    Some((ends.next()??, ends.next()??.ip()))
}
