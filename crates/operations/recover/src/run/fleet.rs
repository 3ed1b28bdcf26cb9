//! The hosts of a cluster: connects to them, inspects them, and asks their members.

use super::{RunError, RunEvent, RunWatcher, run_all_or_fail};
use crate::{
    agent::{AgentAnswer, AgentQuestion},
    plan::{AgentProgram, RecoveryPlan},
};
use futures::future::join_all;
use hosts::{
    facts::{self, HostFacts},
    quote, quote_path,
    shell::ScriptFrame,
    spec::{ClusterSpec, MemberSpec, ResolvedHost},
    ssh::{HostError, RemoteHost, SshConnections},
};
use jiff::Timestamp;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::OnceLock,
    time::Duration,
};

/// The name of the first step, for errors.
const INSPECT: &str = "inspect the hosts";

/// The connections to all hosts of a cluster's file.
pub struct Fleet {
    pub(super) hosts: Vec<ResolvedHost>,
    pub(super) remotes: Vec<RemoteHost>,
    /// Members that are queried from the first host, with its credentials. No script runs there.
    peers: Vec<ResolvedHost>,
    /// An etcd user and its password, if they are not those of the hosts' settings.
    pub login: Option<(String, String)>,
    pub(crate) watcher: RunWatcher,
    /// The indexes of hosts that did not answer and are left out.
    pub(super) absent: BTreeSet<usize>,
    /// For how long an unreachable host is retried, if the user has set that.
    pub(super) patience: Option<Duration>,
    /// How long the new members may take to become healthy, if the user has set that.
    pub health_timeout: Option<Duration>,
    /// Variables and their values for hosts that fetch the backup by themselves.
    variables: Vec<(String, String)>,
    /// The SHA-256 of the program that this process has already verified on every host.
    pub(super) verified_agent: OnceLock<String>,
    _connections: SshConnections,
}

impl Fleet {
    /// Prepares the connections. Nothing is connected yet.
    pub fn new(spec: &ClusterSpec, watcher: RunWatcher) -> Result<Self, RunError> {
        let connections = SshConnections::new().map_err(RunError::Connections)?;
        let hosts = spec.resolve_hosts();
        let remotes = hosts
            .iter()
            .enumerate()
            .map(|(number, host)| connections.remote_host(number, host))
            .collect();
        Ok(Self {
            hosts,
            remotes,
            peers: Vec::new(),
            login: None,
            watcher,
            absent: BTreeSet::new(),
            patience: None,
            health_timeout: None,
            variables: Vec::new(),
            verified_agent: OnceLock::new(),
            _connections: connections,
        })
    }

    /// Also queries these members, at their client URLs.
    pub(crate) fn set_peers(&mut self, peers: &BTreeMap<String, Vec<String>>) {
        let describe = |(name, client_urls): (String, _)| ResolvedHost {
            label: name.clone(),
            member: Some(MemberSpec { name, peer_urls: Vec::new(), client_urls }),
            ..self.hosts[0].clone()
        };
        self.peers = peers.clone().into_iter().map(describe).collect();
    }

    /// Adds the members on other hosts that a stored run queries.
    #[must_use]
    pub fn with_peers_of(mut self, plan: &crate::RecoveryPlan) -> Self {
        if let Some(replace) = &plan.replace {
            self.set_peers(&replace.peers);
        }
        self
    }

    pub(super) fn hosts_and_peers(&self) -> impl Iterator<Item = &ResolvedHost> {
        self.hosts.iter().chain(&self.peers)
    }

    /// Reports to another watcher from now on.
    pub fn with_watcher(self, watcher: RunWatcher) -> Self {
        Self { watcher, ..self }
    }

    /// Sets the variables for hosts that fetch the backup by themselves. They are sent over ssh's standard input, and exist only
    /// while the step runs.
    pub fn with_variables(self, variables: Vec<(String, String)>) -> Self {
        Self { variables, ..self }
    }

    /// Sets for how long an unreachable host is retried. The first inspection then also waits for
    /// an unknown name or a refused connection, because the host may still be booting.
    pub fn with_patience(self, patience: Option<Duration>) -> Self {
        Self { patience, ..self }
    }

    /// The hosts that are not left out.
    pub(crate) fn present_hosts(&self) -> impl Iterator<Item = (&ResolvedHost, &RemoteHost)> {
        let hosts = self.hosts.iter().zip(&self.remotes).enumerate();
        hosts.filter(|(number, _)| !self.absent.contains(number)).map(|(_, host)| host)
    }

    /// Whether a host is left out because it did not answer.
    pub(crate) fn is_absent(&self, number: usize) -> bool {
        self.absent.contains(&number)
    }

    /// The labels of the hosts that are left out.
    pub fn absent_labels(&self) -> Vec<String> {
        self.absent.iter().map(|number| self.hosts[*number].label.clone()).collect()
    }

    pub(super) fn export_variables(&self) -> String {
        let export = |(name, value): &(String, String)| format!("export {name}={}\n", quote(value));
        self.variables.iter().map(export).collect()
    }

    /// The hosts in the order of the cluster's file.
    pub fn hosts(&self) -> &[ResolvedHost] {
        &self.hosts
    }

    pub(crate) fn remote(&self, number: usize) -> &RemoteHost {
        &self.remotes[number]
    }

    /// Connects to every host and inspects it. A host that cannot be reached is tried again, unless its address looks mistaken.
    pub(crate) async fn inspect_hosts(
        &self,
        run: &str,
    ) -> Result<BTreeMap<String, HostFacts>, RunError> {
        let parts = self.present_hosts().map(|(host, remote)| self.inspect_host(run, host, remote));
        Ok(run_all_or_fail(INSPECT, parts).await?.into_iter().collect())
    }

    /// The same, but hosts that cannot be reached are left out from now on, so that a run can be
    /// taken over without them. Fails if no host can be reached.
    pub async fn inspect_answering_hosts(
        &mut self,
    ) -> Result<BTreeMap<String, HostFacts>, RunError> {
        let run = RecoveryPlan::new_run_id(Timestamp::now());
        let parts =
            self.present_hosts().map(|(host, remote)| self.inspect_host(&run, host, remote));
        let results = join_all(parts).await;
        let (mut found, mut failures) = (BTreeMap::new(), Vec::new());
        for (number, result) in results.into_iter().enumerate() {
            match result {
                Ok((label, facts)) => drop(found.insert(label, facts)),
                Err(failure) => {
                    self.absent.insert(number);
                    failures.push(failure);
                }
            }
        }
        if found.is_empty() || !failures.iter().all(HostError::is_unreachable) {
            return Err(RunError::Hosts { step: INSPECT.to_owned(), failures });
        }
        failures.iter().for_each(|failure| self.report_remark(format!("note: {failure}")));
        Ok(found)
    }

    async fn inspect_host(
        &self,
        run: &str,
        host: &ResolvedHost,
        remote: &RemoteHost,
    ) -> Result<(String, HostFacts), HostError> {
        let frame = ScriptFrame::new(run, host);
        let text = facts::inspection_script(host, &frame);
        let unix_seconds = || Timestamp::now().as_duration().as_secs_f64();
        let look = || async {
            let begun = unix_seconds();
            let answer = remote.run_script(&text).await?;
            let facts = facts::parse_answer(&answer, begun, unix_seconds());
            if facts.machine.is_empty() {
                return Err(remote.unexpected_answer(&answer));
            }
            Ok((host.label.clone(), facts))
        };
        let may_pass = |error: &HostError| {
            error.is_temporary() && (self.patience.is_some() || !error.looks_permanent())
        };
        self.retry_if(remote, may_pass, look).await
    }

    /// Asks the members on the hosts for which `question` returns a question.
    pub(crate) async fn ask_members(
        &self,
        agent: &AgentProgram,
        question: impl Fn(&ResolvedHost) -> Option<AgentQuestion>,
    ) -> Result<Vec<(String, AgentAnswer)>, RunError> {
        let parts = self.hosts_and_peers().enumerate().filter_map(|(number, host)| {
            let mut question = question(host)?.for_host(host);
            question.login.clone_from(&self.login);
            let remote = self.remotes.get(number).unwrap_or_else(|| {
                (question.data_dir, question.exit) = (None, None);
                &self.remotes[0]
            });
            // The question is quoted as one word, so the shell interprets nothing in it.
            let text = format!(
                "set -eu\nmain() {{\nprintf %s {} | {} recover agent\n}}\nmain\n",
                quote(&serde_json::to_string(&question).expect("a question is JSON")),
                quote_path(&agent.path_on(host))
            );
            Some(async move {
                let answer = self.run_script(remote, &text).await?;
                match serde_json::from_str(&answer) {
                    Ok(answer) => Ok((host.label.clone(), answer)),
                    Err(_) => Err(remote.unexpected_answer(&answer)),
                }
            })
        });
        run_all_or_fail("query the etcd members", parts).await
    }

    /// Asks the member on one host.
    pub(crate) async fn ask_member(
        &self,
        agent: &AgentProgram,
        label: &str,
        question: AgentQuestion,
    ) -> Result<AgentAnswer, RunError> {
        let to_one = |host: &ResolvedHost| (host.label == label).then(|| question.clone());
        Ok(self.ask_members(agent, to_one).await?.pop().unwrap_or_default().1)
    }

    /// Asks the member at these URLs, from the host with that label.
    pub(crate) async fn ask_at(
        &self,
        agent: &AgentProgram,
        label: &str,
        urls: &[String],
    ) -> Result<AgentAnswer, RunError> {
        let question = AgentQuestion { endpoints: urls.to_vec(), ..AgentQuestion::default() };
        self.ask_member(agent, label, question).await
    }

    pub(crate) fn report_remark(&self, text: String) {
        (self.watcher)(RunEvent::Remark { text });
    }

    pub(crate) fn report_warning(&self, text: String) {
        (self.watcher)(RunEvent::Warning { text });
    }
}
