//! The hosts of a cluster: connects to them, inspects them, and asks their members.

use super::{
    RunError, RunWatcher,
    concurrent::{retry_unless, run_all},
    retry_patiently, run_all_or_fail,
};
use crate::{
    agent::{AgentAnswer, AgentQuestion},
    facts::{self, HostFacts},
    plan::AgentProgram,
    shell::{ScriptFrame, quote, quote_path},
    spec::{ClusterSpec, ResolvedHost},
    ssh::{HostError, RemoteHost, SshConnections},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, SystemTime},
};

/// The name of the first step, for errors.
const INSPECT: &str = "inspect the hosts";

/// The connections to all hosts of a cluster's file.
pub struct Fleet {
    pub(super) hosts: Vec<ResolvedHost>,
    pub(super) remotes: Vec<RemoteHost>,
    pub(crate) watcher: RunWatcher,
    /// The indexes of hosts that did not answer and are left out.
    pub(super) absent: BTreeSet<usize>,
    /// Whether to wait even for hosts whose address looks mistaken. Otherwise, such a mistake is reported at once.
    waits_for_anything: bool,
    /// Variables and their values for hosts that fetch the backup by themselves.
    variables: Vec<(String, String)>,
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
            watcher,
            absent: BTreeSet::new(),
            waits_for_anything: false,
            variables: Vec::new(),
            _connections: connections,
        })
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

    /// Sets for how long a host that cannot be reached is tried again.
    pub fn with_patience(mut self, patience: Duration) -> Self {
        self.remotes.iter_mut().for_each(|remote| remote.set_retry_time(patience));
        self
    }

    /// Waits also for hosts whose name is unknown or that refuse the connection, as they may still be booting.
    pub fn retrying_likely_mistakes(self, waits_for_anything: bool) -> Self {
        Self { waits_for_anything, ..self }
    }

    /// Leaves out hosts that did not answer, so that a run can be taken over without them.
    pub fn without_hosts(mut self, labels: &[String]) -> Self {
        let hosts = self.hosts.iter().enumerate();
        let absent = hosts.filter(|(_, host)| labels.contains(&host.label));
        self.absent = absent.map(|(number, _)| number).collect();
        self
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
    pub(crate) fn absent_labels(&self) -> Vec<String> {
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
    pub async fn inspect_hosts(&self, run: &str) -> Result<BTreeMap<String, HostFacts>, RunError> {
        let (found, failures) = self.inspect_each(run).await;
        match failures.is_empty() {
            true => Ok(found),
            false => Err(RunError::Hosts { step: INSPECT.to_owned(), failures }),
        }
    }

    /// The same, but hosts that cannot be reached are returned as errors. It fails only if no host can be reached.
    pub async fn inspect_answering_hosts(
        &self,
        run: &str,
    ) -> Result<(BTreeMap<String, HostFacts>, Vec<HostError>), RunError> {
        let (found, failures) = self.inspect_each(run).await;
        let is_away = |failure: &HostError| {
            matches!(failure, HostError::Unreachable { .. } | HostError::Silent { .. })
        };
        match !found.is_empty() && failures.iter().all(is_away) {
            true => Ok((found, failures)),
            false => Err(RunError::Hosts { step: INSPECT.to_owned(), failures }),
        }
    }

    async fn inspect_each(&self, run: &str) -> (BTreeMap<String, HostFacts>, Vec<HostError>) {
        let parts = self.hosts.iter().zip(&self.remotes).map(|(host, remote)| {
            let frame =
                ScriptFrame { run, label: &host.label, state_dir: &host.state_dir, claim: None };
            let (text, remote) =
                (frame.read_only_script(&facts::inspection_script(host, &frame)), remote.clone());
            let (watcher, anything) = (self.watcher.clone(), self.waits_for_anything);
            async move {
                let look = || async {
                    let begun = unix_seconds();
                    let answer = remote.run_script(&text).await?;
                    Ok((facts::parse_answer(&answer, begun, unix_seconds()), answer))
                };
                let is_hopeless = |error: &HostError| !anything && error.looks_permanent();
                let (facts, answer) = retry_unless(&remote, &watcher, is_hopeless, look).await?;
                match facts.machine.is_empty() {
                    true => Err(remote.unexpected_answer(&answer)),
                    false => Ok((remote.label().to_owned(), facts)),
                }
            }
        });
        let (mut found, mut failures) = (BTreeMap::new(), Vec::new());
        for part in run_all(parts.collect()).await {
            match part {
                Ok((label, facts)) => drop(found.insert(label, facts)),
                Err(failure) => failures.push(failure),
            }
        }
        (found, failures)
    }

    /// Asks the members on the hosts for which `question` returns a question.
    pub async fn ask_members(
        &self,
        agent: &AgentProgram,
        question: impl Fn(&ResolvedHost) -> Option<AgentQuestion>,
    ) -> Result<Vec<(String, AgentAnswer)>, RunError> {
        let parts = self.hosts.iter().zip(&self.remotes).filter_map(|(host, remote)| {
            let question = serde_json::to_string(&question(host)?).expect("a question is JSON");
            let (program, remote) = (quote_path(&agent.path_on(host)), remote.clone());
            // The question is quoted as one word, so the shell interprets nothing in it.
            let text = format!(
                "set -eu\nmain() {{\nprintf %s {} | {program} recover agent\n}}\nmain\n",
                quote(&question)
            );
            let watcher = self.watcher.clone();
            Some(async move {
                let answer =
                    retry_patiently(&remote, &watcher, || remote.run_script(&text)).await?;
                match serde_json::from_str(&answer) {
                    Ok(answer) => Ok((remote.label().to_owned(), answer)),
                    Err(_) => Err(remote.unexpected_answer(&answer)),
                }
            })
        });
        run_all_or_fail("query the etcd members", parts.collect()).await
    }
}

fn unix_seconds() -> f64 {
    SystemTime::now()
        .duration_since(SystemTime::UNIX_EPOCH)
        .map_or(0.0, |since| since.as_secs_f64())
}
