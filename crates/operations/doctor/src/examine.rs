//! Collects the observations, within a time limit.
//!
//! The limits are multiples of the patience, which is 5 s by default. Members have 1 to serve a
//! request, their files are read until 1.5, and the data of the cluster is checked until 1.8.

mod contents;
mod peers;
mod this_host;

use crate::{
    BackupFacts, Diagnosis, data,
    facts::{MemberFacts, Observations},
    live::{ListedMember, LiveFacts, Watch, address},
    local::LocalMember,
    remote::Remote,
    request::{Envelope, Request, in_thread, read_host_facts},
};
use advice::{Advice, Explain, FailureKind, advise};
use etcd_live::{ConnectOptions, Connector, Endpoint, LiveError, one_line};
use futures::future::join_all;
use hosts::{
    discover::{HostReport, LastSeen, visit_this_host},
    platform::{OtherDatastore, Platform},
    spec::{ClusterSpec, ResolvedHost},
};
use jiff::Timestamp;
use serde::de::DeserializeOwned;
use std::{io, path::PathBuf, time::Duration};
use tokio::time::{Instant, timeout_at};

/// What to examine.
#[derive(Debug)]
pub enum Scope {
    /// The etcd of this host, and the other members of its cluster.
    ThisHost {
        /// How to connect. Unless they name certificates, those of the host are used.
        options: ConnectOptions,
        /// If there are any, these are examined, and the host's etcd only if it is among them.
        endpoints: Vec<Endpoint>,
    },
    /// These endpoints and the other members of their cluster, and a data directory.
    Endpoints {
        /// How to connect.
        options: ConnectOptions,
        /// May be empty if there is a data directory.
        endpoints: Vec<Endpoint>,
        /// A data directory on this host, and its WAL directory.
        directory: Option<(PathBuf, Option<PathBuf>)>,
    },
    /// The hosts of a cluster file.
    Hosts {
        /// The path of the file.
        file: PathBuf,
        /// Its contents.
        spec: Box<ClusterSpec>,
        /// The binary that is run on the hosts.
        program: PathBuf,
    },
}

/// How doctor was called. Cures repeat parts of it.
#[derive(Clone, Debug, Default)]
pub struct Invocation {
    /// The command line, without secrets.
    pub command: String,
    /// The cluster file, the repository, and the cluster's name in it.
    pub selection: advice::Selection,
    /// Whether the cluster has a repository.
    pub has_repository: bool,
    /// Whether the host's config file is for another etcd, which `recover` would select.
    pub is_other_etcd: bool,
    /// The endpoints and the data directory in the config file.
    pub configured: Option<(Vec<String>, Option<PathBuf>)>,
    /// What `init` and the daemon last saw of that cluster's container.
    pub last_seen: LastSeen,
    /// Whether an earlier examination has found no etcd for that cluster on this host.
    pub has_searched_host: bool,
    /// The name under which `recover` stores the cluster's runs, if it is known.
    pub run_name: Option<String>,
    /// The binary for the dry runs of the cures. Without one, no cure is checked.
    pub program: Option<PathBuf>,
    /// The connection variables of etcdctl that are set.
    pub etcdctl_variables: Vec<&'static str>,
    /// How long a member may take to serve a request.
    pub patience: Duration,
}

/// Why nothing could be examined.
#[derive(Debug, thiserror::Error)]
pub enum ExamineError {
    /// This host has no etcd.
    #[error("found no etcd on this host")]
    NoEtcd,
    /// A distribution keeps its data elsewhere.
    #[error("{sentence}")]
    OtherDatastore {
        /// Names the distribution and its datastore.
        sentence: String,
        /// Whether k3s can move the data to etcd.
        can_migrate: bool,
    },
    /// Reading this host's units and files took too long.
    #[error("this host did not respond in time while searching for etcd")]
    HostHangs,
    /// The connection flags are unusable.
    #[error(transparent)]
    Live(#[from] LiveError),
    /// SSH cannot be prepared.
    #[error("cannot prepare the SSH connections")]
    Ssh(#[source] io::Error),
}

impl ExamineError {
    fn of_missing_etcd(report: &HostReport) -> Self {
        let other = report.installations.iter().find_map(|it| {
            let can_migrate =
                (it.platform, it.other_datastore) == (Platform::K3s, Some(OtherDatastore::Sqlite));
            Some(Self::OtherDatastore { sentence: it.explain_other_datastore()?.0, can_migrate })
        });
        other.unwrap_or(Self::NoEtcd)
    }
}

impl Explain for ExamineError {
    fn kind(&self) -> FailureKind {
        match self {
            Self::NoEtcd | Self::OtherDatastore { .. } => FailureKind::Settings,
            Self::Live(error) => error.kind(),
            Self::HostHangs | Self::Ssh(_) => FailureKind::Failed,
        }
    }

    fn advice(&self) -> Advice {
        match self {
            Self::NoEtcd => advise!(
                "specify a data directory or a cluster file; an etcd is found only if it runs or has a unit, manifest or container, and may be visible only to root",
                "examine a cluster from here" => Endpoints,
            ),
            Self::OtherDatastore { can_migrate: true, .. } => advise!(
                "there is no etcd to examine; to move the data to etcd, copy server/db and server/token to a safe place, add `cluster-init: true` to the config file of k3s, and restart k3s"
            ),
            Self::OtherDatastore { .. } => advise!(
                "Lifeboat supports only etcd; use that datastore's own tools",
                "examine an external etcd" => Endpoints,
            ),
            Self::HostHangs => advise!(
                "check its load, and its disks with dmesg",
                "wait longer" => CommandTimeout,
            ),
            Self::Live(error) => error.advice(),
            Self::Ssh(_) => advise!("check that the temporary directory is writable"),
        }
    }
}

/// How a member is reached.
pub(crate) enum Site {
    Here(Option<Connector>),
    /// A host, with its index in the cluster file.
    Ssh(usize, Box<ResolvedHost>),
}

impl Site {
    pub(crate) fn connector(&self) -> Option<&Connector> {
        match self {
            Self::Here(connector) => connector.as_ref(),
            Self::Ssh(..) => None,
        }
    }
}

/// The observations about a cluster, and the means to reach its members again.
pub struct Examination {
    pub(crate) seen: Observations,
    /// One per member.
    pub(crate) sites: Vec<Site>,
    pub(crate) remote: Option<Remote>,
    patience: Duration,
}

impl Examination {
    /// Examines the members. `on_waiting` is called for each endpoint that is retried.
    pub async fn run(
        scope: &Scope,
        invocation: &Invocation,
        on_waiting: &dyn Fn(&str),
    ) -> Result<Self, ExamineError> {
        let seen = Observations {
            started: Timestamp::now(),
            invocation: invocation.clone(),
            ..Observations::default()
        };
        let patience = invocation.patience;
        let mut examination = Self { seen, sites: Vec::new(), remote: None, patience };
        let started = Instant::now();
        match scope {
            Scope::ThisHost { options, endpoints } => {
                // On an overloaded host, a late result is better than none.
                let report = timeout_at(started + patience * 6, visit_this_host()).await;
                let mut report = match report {
                    Err(_) if endpoints.is_empty() => return Err(ExamineError::HostHangs),
                    report => report.unwrap_or_default(),
                };
                examination.select_etcd(&mut report, endpoints);
                let mut found = LocalMember::discover(&report);
                found.retain(|local| {
                    endpoints.is_empty() || endpoints.iter().any(|it| listens_on(local, it))
                });
                let mut others = endpoints.clone();
                others.retain(|endpoint| !found.iter().any(|local| listens_on(local, endpoint)));
                if found.is_empty() && others.is_empty() {
                    return Err(ExamineError::of_missing_etcd(&report));
                }
                examination.examine_here(found, options, &others, on_waiting).await?;
                // A config file that was not read may only be out of this user's sight.
                let is_hidden = |member: &MemberFacts| {
                    member.local.as_ref().is_some_and(|local| local.are_settings_hidden)
                        && !member.log.has_exited()
                };
                if examination.seen.members.iter().any(is_hidden) {
                    return Err(ExamineError::NoEtcd);
                }
            }
            Scope::Endpoints { options, endpoints, directory } => {
                let mut locals = Vec::new();
                if let Some((data_dir, wal_dir)) = directory {
                    let local = LocalMember::of_directory(data_dir, wal_dir.as_deref());
                    let completed = timeout_at(started + patience, local.clone().complete()).await;
                    locals.push(completed.unwrap_or(local));
                }
                let others = examination.attach_endpoint(locals.first_mut(), endpoints);
                examination.examine_here(locals, options, &others, on_waiting).await?;
            }
            Scope::Hosts { file, spec, program } => {
                let remote = Remote::new(spec, program, patience).map_err(ExamineError::Ssh)?;
                (examination.seen.cluster_file, examination.remote) =
                    (Some(file.clone()), Some(remote));
                examination.examine_hosts(spec).await;
            }
        }
        if invocation.has_searched_host || matches!(scope, Scope::ThisHost { .. }) {
            examination.mark_local_endpoints();
        }
        // Copying the binary or verifying a large database may have used up the time.
        let deadline = (started + patience * 9 / 5).max(Instant::now() + patience / 5);
        examination.check_contents(deadline).await;
        examination.seen.now = Timestamp::now();
        Ok(examination)
    }

    /// Applies the rules, and checks the cures. An error in `backups` says why nothing is known about
    /// them. `on_slow` gets a line of progress for each dry run that takes long.
    pub async fn diagnose(
        &mut self,
        backups: Result<Option<BackupFacts>, String>,
        on_slow: &dyn Fn(&str),
    ) -> Diagnosis {
        match backups {
            Ok(Some(backups)) => self.seen.backups = Some(backups),
            Ok(None) => {
                let why = "backups: no repository is configured for this cluster";
                self.seen.out_of_scope.push(why.to_owned());
            }
            Err(why) => self.seen.unchecked.push(format!("backups: {why}")),
        }
        self.diagnose_with_dry_runs(on_slow).await
    }

    /// Removes what was copied to the hosts.
    pub async fn close(self) {
        if let Some(remote) = self.remote {
            remote.close().await;
        }
    }

    async fn examine_here(
        &mut self,
        locals: Vec<LocalMember>,
        options: &ConnectOptions,
        endpoints: &[Endpoint],
        on_waiting: &dyn Fn(&str),
    ) -> Result<(), ExamineError> {
        let deadline = Instant::now() + self.patience;
        let mut members: Vec<_> = locals.into_iter().map(MemberFacts::of_local).collect();
        let mut options = options.clone();
        let has_tls_flags = options.tls.ca.is_some() || options.tls.identity.is_some();
        let own_tls = members.first().and_then(|member| member.local.as_ref());
        let own_tls = own_tls.filter(|_| !has_tls_flags && endpoints.is_empty());
        let uses_own_tls = own_tls.is_some();
        options.tls = own_tls.map_or(options.tls, LocalMember::tls_options);
        let connector = match Connector::new(options) {
            Err(error) if !uses_own_tls => return Err(error.into()),
            connector => connector.map_err(|error| one_line(&error)),
        };

        // The data lists the other members, also while this one is down. A directory that belongs
        // to no etcd of this host may be a copy, so its members are not contacted.
        let (mut recorded, mut guessed) = (Vec::<ListedMember>::new(), Vec::<ListedMember>::new());
        let (mut own, mut has_own_list) = (Vec::new(), false);
        for (at, member) in members.iter().enumerate() {
            let mut urls = member.local.iter().flat_map(|local| &local.client_urls);
            let Some(endpoint) = urls.find_map(|url| url.parse::<Endpoint>().ok()) else {
                continue;
            };
            let mut stored = member.clone();
            let _ =
                timeout_at(deadline - self.patience / 2, in_thread(&mut stored, data::read)).await;
            has_own_list |= !stored.data.recorded_members().is_empty();
            let known = peers::list(&stored);
            guessed.extend(known.iter().filter_map(|it| peers::guess_client_url(member, it)));
            recorded.extend(known);
            own.push((at, endpoint));
        }
        let seeds: Vec<_> = own.iter().map(|(_, it)| it).chain(endpoints).cloned().collect();
        let mut responses = match &connector {
            Ok(connector) => {
                let known: Vec<_> = recorded.iter().cloned().chain(guessed).collect();
                let watch = Watch::until(deadline, connector, on_waiting);
                // The host may not reach the addresses that containers advertise to each other.
                let is_container = |name: &str| {
                    members.iter().any(|it| it.name == name && it.container().is_some())
                };
                let has_all = members.len() > 1
                    && is_container(&members[0].name)
                    && known.iter().all(|it| is_container(&it.name));
                watch.run(&seeds, (!has_all).then_some(&known)).await
            }
            Err(why) => seeds.iter().map(|endpoint| LiveFacts::unusable(endpoint, why)).collect(),
        }
        .into_iter();
        for ((at, _), live) in own.iter().zip(responses.by_ref()) {
            members[*at].live = Some(live);
        }
        let others: Vec<_> = responses.collect();
        let states = members.iter().filter_map(|it| it.live.as_ref()).chain(&others);
        let mut listed: Vec<_> =
            states.filter_map(|live| live.state.clone()).flat_map(|it| it.members).collect();
        let own_cluster = members.iter().find_map(|it| Some(it.state()?.cluster_id));
        if own_cluster.is_none() {
            let is_new = |peer: &&ListedMember| {
                listed.iter().all(|it| it.name != peer.name && it.id != peer.id)
            };
            let names = recorded.iter().filter(is_new).map(|peer| peer.name.clone());
            self.seen.unexamined = names.filter(|name| !name.is_empty()).collect();
        }
        // A guessed or outdated URL is no evidence against a member.
        let current = if listed.is_empty() { recorded.clone() } else { listed.clone() };
        listed.extend(recorded);
        for live in others {
            let is_relevant = match &live.state {
                Some(state) if own_cluster.is_none_or(|id| id == state.cluster_id) => true,
                Some(_) => listed.iter().any(|it| it.has_client_url(&live.endpoint)),
                None => {
                    current.is_empty() || current.iter().any(|it| it.has_client_url(&live.endpoint))
                }
            };
            if is_relevant || !live.is_discovered {
                add_response(&mut members, live, &listed);
            }
        }
        if let Ok(connector) = &connector {
            let deadline = deadline.max(Instant::now() + self.patience / 5);
            let watch = Watch { connector, deadline, on_waiting: &|_| {}, start_deadline: None };
            self.seen.api_endpoints = peers::query_unlisted(&watch, &mut members, &listed).await;
        }
        self.seen.unexamined.retain(|name| members.iter().all(|it| it.name != *name));
        self.seen.unexamined.dedup();
        if !has_own_list
            && listed.is_empty()
            && members.iter().any(|it| it.has_failed() && it.local.is_some())
        {
            let why = "other members: none is known; if there are any, pass --endpoints";
            self.seen.unchecked.push(why.to_owned());
        }
        for member in &mut members {
            let own = listed.iter().find(|listed| member.is(listed));
            member.certificates.peer_urls = own.map(|it| it.peer_urls.clone()).unwrap_or_default();
        }

        let (connector, deadline) = (connector.ok(), deadline + self.patience / 2);
        let reads = members.iter_mut().map(|it| read_host_facts(it, connector.as_ref(), deadline));
        join_all(reads).await;
        self.sites = members.iter().map(|_| Site::Here(connector.clone())).collect();
        self.seen.members = members;
        self.seen.silent_peers = peers::find_silent(&self.seen, self.patience / 3).await;
        Ok(())
    }

    async fn examine_hosts(&mut self, spec: &ClusterSpec) {
        let hosts = spec.resolve_hosts().into_iter().enumerate();
        let hosts: Vec<_> = hosts.filter(|(_, host)| host.member.is_some()).collect();
        let this = &*self;
        let examine = async |(index, host): &(usize, ResolvedHost)| {
            let facts = this.ask_host(*index, host, None).await;
            let failed = |error| MemberFacts { host_error: Some(error), ..MemberFacts::default() };
            let (name, host) = (host.label.clone(), Some(host.host.clone()));
            MemberFacts { name, host, ..facts.unwrap_or_else(failed) }
        };
        self.seen.members = join_all(hosts.iter().map(examine)).await;
        self.sites = hosts.into_iter().map(|(index, host)| Site::Ssh(index, host.into())).collect();
    }

    /// Performs a request near a member.
    pub(crate) async fn ask<T: DeserializeOwned>(
        &self,
        member: usize,
        request: Request,
    ) -> Result<T, String> {
        match &self.sites[member] {
            Site::Here(connector) => {
                let value = request.perform(connector.as_ref()).await?;
                serde_json::from_value(value).map_err(|error| error.to_string())
            }
            Site::Ssh(index, host) => self.ask_host(*index, host, Some(request)).await,
        }
    }

    /// Runs `lifeboat ARGUMENTS` on a host of the cluster file, and returns its output.
    pub(crate) async fn run_on_host(&self, name: &str, arguments: &str) -> Result<String, String> {
        let index = self.sites.iter().find_map(|site| match site {
            Site::Ssh(index, host) if host.host == name => Some(*index),
            _ => None,
        });
        let found = self.remote.as_ref().zip(index);
        let (remote, index) = found.ok_or(format!("{name} is not in the cluster file"))?;
        remote.run(index, arguments).await
    }

    async fn ask_host<T: DeserializeOwned>(
        &self,
        index: usize,
        host: &ResolvedHost,
        request: Option<Request>,
    ) -> Result<T, String> {
        let remote = self.remote.as_ref().expect("hosts are examined only over SSH");
        let login = host.user.clone().zip(host.password_file.clone());
        let envelope =
            Envelope { local: LocalMember::of_host(host), login, patience: self.patience, request };
        let input = serde_json::to_string(&envelope).expect("paths from YAML are text");
        serde_json::from_str(&remote.ask(index, &input).await?)
            .map_err(|error| format!("unexpected response from lifeboat on the host: {error}"))?
    }
}

impl MemberFacts {
    pub(crate) fn of_local(local: LocalMember) -> Self {
        let directory = || local.data_dir.as_ref().map(|dir| dir.display().to_string());
        let name = local.name.clone().or_else(directory).unwrap_or_default();
        let describe = |dir| format!("another etcd on its host: run `lifeboat doctor {dir}`");
        Self {
            name,
            unchecked: local.unchecked.clone(),
            out_of_scope: local.other_etcds.iter().map(describe).collect(),
            local: Some(local),
            ..Self::default()
        }
    }
}

/// Whether the endpoint is a client URL of the member, or its port on the loopback interface.
fn listens_on(local: &LocalMember, endpoint: &Endpoint) -> bool {
    let endpoint = endpoint.to_string();
    let Some((host, port)) = address(&endpoint).rsplit_once(':') else { return false };
    let is_loopback = ["127.0.0.1", "localhost", "[::1]"].contains(&host);
    let mut own = local.client_urls.iter().filter_map(|url| address(url).rsplit_once(':'));
    own.any(|(own_host, own_port)| own_port == port && (is_loopback || own_host == host))
}

/// Adds the response of an endpoint, unless it is another address of a known member.
fn add_response(members: &mut Vec<MemberFacts>, live: LiveFacts, listed: &[ListedMember]) {
    let by_url =
        || listed.iter().find(|it| it.has_client_url(&live.endpoint)).map(|it| it.name.as_str());
    let name = live.name().or_else(by_url).unwrap_or(&live.endpoint).to_owned();
    let is_same = |member: &MemberFacts| match (member.state(), &live.state) {
        (Some(known), Some(state)) => known.is_same_server(state),
        _ => member.name == name && (live.is_discovered || member.local.is_some()),
    };
    match members.iter_mut().find(|member| is_same(member)) {
        Some(known) if known.state().is_none() && live.state.is_some() => known.live = Some(live),
        Some(_) => {}
        None => members.push(MemberFacts { name, live: Some(live), ..MemberFacts::default() }),
    }
}
