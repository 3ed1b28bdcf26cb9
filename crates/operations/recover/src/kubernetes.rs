//! What a recovery does for Kubernetes besides restoring etcd: it names the workloads that will
//! repeat, suspends them on request, and reports which nodes are back.
//!
//! The agent on a host sends the requests to its own API server, with its own kubeconfig, so that
//! neither the endpoint nor the credentials are needed on this machine.

use crate::{
    agent::AgentQuestion,
    plan::RecoveryPlan,
    run::{RecoveryRun, RunError},
    setup::Addresses,
};
use hosts::{platform::admin_kubeconfig, spec::ResolvedHost};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use units::Revision;

mod kubeconfig;
mod on_host;
mod repeats;
mod report;

pub use kubeconfig::{ApiAccess, KubeconfigQuestion};
pub(crate) use kubeconfig::{HostKubeconfigs, find_kubeconfigs};
pub use on_host::ApiServer;
pub(crate) use repeats::{Repeats, find_repeats};

const API_SERVER: &str = "kube-apiserver";
pub(crate) const CONTROLLER_MANAGER: &str = "kube-controller-manager";

/// The part of a plan that concerns Kubernetes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub struct KubernetesPlan {
    /// Whether the CronJobs and Jobs that would repeat are suspended.
    pub suspends_jobs: bool,
    /// The label of the host that sends the requests, and its kubeconfig, if one was found.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub access: Option<(String, ApiAccess)>,
    /// What is known to have changed after the point.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub later: Option<LaterObjects>,
}

/// The Nodes and PersistentVolumes that were created or deleted after the point.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub struct LaterObjects {
    /// The revision up to which they are known.
    pub revision: Revision,
    /// The nodes that joined.
    pub nodes: Vec<String>,
    /// The volumes that were created.
    pub volumes: Vec<String>,
    /// The volumes that were deleted.
    pub deleted_volumes: Vec<String>,
}

/// A request for the agent on a control plane host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct KubernetesQuestion {
    /// How to connect.
    #[serde(flatten)]
    pub access: ApiAccess,
    run: String,
    suspends_jobs: bool,
    /// The old names of each new node.
    successors: BTreeMap<String, Vec<String>>,
    /// The recovered members. kubeadm names them after their nodes.
    #[serde(default)]
    members: Vec<String>,
    /// Nodes that do not come back.
    former_nodes: Vec<String>,
    addresses: Addresses,
    /// Requests the report instead of the changes. Later leases were renewed since the recovery.
    report_since: Option<Revision>,
}

/// The response to a [`KubernetesQuestion`] for the report.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub struct KubernetesReport {
    nodes: BTreeMap<String, NodeState>,
    /// The namespace and `KIND/NAME` of the objects that the run has suspended.
    suspended: Vec<(String, String)>,
    /// Each new node with a taint that only the node which it replaces has.
    missing_taints: Vec<(String, String)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum NodeState {
    Renewed,
    /// It has renewed its lease, but lacks the role of the node that it replaces.
    LacksRole,
    Silent,
    /// It is a silent control plane without a recovered member, so it may have old etcd data.
    LeftOut,
    /// It is a new host, and has not registered.
    Missing,
    Former,
}

/// The URL of the host's own API server, if it is known and uses TLS.
fn find_api_url(host: &ResolvedHost) -> Option<String> {
    let api = host.clients.iter().find(|client| client.service.name() == API_SERVER)?;
    let (base, _) = api.ready.as_ref()?.rsplit_once('/')?;
    base.starts_with("https://").then(|| base.to_owned())
}

impl RecoveryPlan {
    /// The member whose host has a kubeconfig, or else the first one that runs an API server.
    pub fn find_api_host(&self) -> Option<ResolvedHost> {
        if let Some((label, _)) = &self.kubernetes.access {
            return self.hosts().into_iter().find(|host| host.label == *label);
        }
        let runs_api = |host: &ResolvedHost| {
            self.platform().is_some()
                || host.clients.iter().any(|it| it.service.name() == API_SERVER)
        };
        self.hosts().into_iter().find(|host| host.member.is_some() && runs_api(host))
    }

    /// Whether `--suspend-jobs` is known to be possible.
    pub fn can_suspend_jobs(&self) -> bool {
        self.kubernetes.access.is_some() && self.starts_api_first()
    }

    /// Whether the run can reach the API server before it starts the controller manager.
    pub(crate) fn starts_api_first(&self) -> bool {
        self.find_api_host().is_some_and(|host| {
            let stopped = || host.clients.iter().filter(|it| !it.restart);
            let mut later = stopped().skip_while(|it| it.service.name() != API_SERVER);
            later.next().is_some_and(|it| it.ready.is_some())
                && later.any(|it| it.service.name() == CONTROLLER_MANAGER)
        })
    }

    /// Whether the run changes objects before it starts the controller manager.
    pub(crate) fn changes_objects(&self) -> bool {
        (self.kubernetes.suspends_jobs || self.has_replacement_hosts()) && self.starts_api_first()
    }

    fn to_kubernetes_question(&self, host: &ResolvedHost) -> KubernetesQuestion {
        let kubeconfig = admin_kubeconfig(self.setup_of(host).and_then(|it| it.platform.as_ref()));
        let default = ApiAccess { kubeconfig, server: find_api_url(host) };
        let replaced = || self.setups.values().filter_map(|it| it.replaces.as_ref());
        let former = replaced().flat_map(|it| it.old_names.iter().chain(&it.former_members));
        let members = self.hosts().into_iter().filter_map(|it| Some(it.member?.name));
        KubernetesQuestion {
            access: self.kubernetes.access.clone().map_or(default, |(_, access)| access),
            run: self.run.clone(),
            suspends_jobs: self.kubernetes.suspends_jobs,
            successors: replaced()
                .map(|it| (it.name.clone(), it.old_names.iter().cloned().collect()))
                .collect(),
            members: members.filter(|_| self.platform().is_none()).collect(),
            former_nodes: former.cloned().collect(),
            addresses: replaced().flat_map(|it| it.addresses.clone()).collect(),
            report_since: None,
        }
    }
}

impl RecoveryRun<'_> {
    async fn ask_kubernetes(
        &self,
        report_since: Option<Revision>,
    ) -> Result<Result<KubernetesReport, String>, RunError> {
        let Some(host) = self.plan.find_api_host() else {
            return Ok(Err("no member runs an API server".to_owned()));
        };
        let question =
            KubernetesQuestion { report_since, ..self.plan.to_kubernetes_question(&host) };
        let question = AgentQuestion { kubernetes: Some(question), ..AgentQuestion::default() };
        let answer = self.fleet.ask_member(&self.plan.agent, &host.label, question).await?;
        let cause = format!("{}: {}", host.label, answer.failure());
        Ok(answer.kubernetes.ok_or(cause))
    }

    /// Suspends jobs, and updates the objects that describe the replaced hosts. Only a failure of
    /// the former stops the run.
    pub(crate) async fn change_objects(&self) -> Result<(), RunError> {
        match self.ask_kubernetes(None).await? {
            Ok(_) => {}
            Err(cause) if self.plan.kubernetes.suspends_jobs => {
                return Err(RunError::NotSuspended { cause });
            }
            Err(cause) => self.fleet.report_warning(format!(
                "cannot update the Nodes and ConfigMaps for the new hosts: {cause}; see \
                 docs/recover/new-addresses.md"
            )),
        }
        Ok(())
    }

    /// Waits a limited time for the nodes of a cluster that started at `restored`.
    pub async fn read_kubernetes_report(
        &self,
        restored: Revision,
    ) -> Result<KubernetesReport, String> {
        self.ask_kubernetes(Some(restored)).await.map_err(|error| etcd_live::one_line(&error))?
    }
}
