//! Gathers what the planner needs from the hosts and the members.

use super::{PlanRequest, Review, host_repositories::read_host_repositories, replacement};
use crate::{
    AgentProgram, AgentQuestion, ChosenBackup, ClusterSurvey, DataDirContents, DiscoveredCluster,
    DistantSource, Fleet, LeftOut, MemberReplacement, PeerHints, RecoveryRun, RunError, RunHolder,
    RunStore,
    kubernetes::{HostKubeconfigs, find_kubeconfigs},
    left_out::PeerSearch,
};
use etcd_schema::MemberId;
use futures::TryFutureExt;
use hosts::discover::StartRisks;
use repository::lineage::{DataLine, RestoreOrigin, is_bump};
use std::collections::{BTreeMap, BTreeSet};
use units::Revision;

/// Everything that a plan depends on, except the request.
#[derive(Default)]
pub struct PlanFacts {
    /// The hosts, and what each needs besides etcd's data.
    pub(super) cluster: DiscoveredCluster,
    /// The backup, if there is one.
    pub backup: Option<ChosenBackup>,
    /// The process that will work on the run.
    pub(super) holder: Option<RunHolder>,
    /// The unfinished run that the plan supersedes.
    pub outdated: Option<String>,
    /// The state of the hosts and the members.
    pub(super) survey: ClusterSurvey,
    /// The program for the hosts.
    pub(super) agent: AgentProgram,
    pub(super) left_out: LeftOut,
    /// The confirmed risks, by the host's label.
    pub(super) start_risks: BTreeMap<String, StartRisks>,
    /// Empty if the hosts were not queried.
    pub(super) kubeconfigs: HostKubeconfigs,
    pub(super) host_repositories: Vec<(DistantSource, Revision)>,
    /// See [`MemberReplacement::peers`].
    pub(super) peers: BTreeMap<String, Vec<String>>,
    /// The members that serve, but not on one of the hosts.
    pub(super) serving_elsewhere: BTreeSet<MemberId>,
    /// Whether the member to replace may have writes that the others lack.
    pub(super) has_own_writes: bool,
    /// See [`PeerHints::list_stored_revisions`].
    pub(super) stored_revisions: Vec<Revision>,
    /// The point that the other members were restored from.
    pub(super) origin: Option<RestoreOrigin>,
    /// Why that point is needed, but unknown.
    pub(super) origin_error: Option<String>,
}

impl PlanFacts {
    /// Inspects the hosts. Nothing is copied to them, and etcd is not queried. `agent` is awaited
    /// during the SSH handshakes.
    pub async fn inspect<E: From<RunError>>(
        cluster: DiscoveredCluster,
        backup: Option<ChosenBackup>,
        fleet: &Fleet,
        agent: impl Future<Output = Result<AgentProgram, E>>,
    ) -> Result<Self, E> {
        let left_out = LeftOut::of_backup(&cluster.spec, &cluster.setups, backup.as_ref());
        let (survey, agent) = futures::try_join!(ClusterSurvey::take(fleet).err_into(), agent)?;
        let holder = Some(RunHolder::this_process());
        Ok(Self { cluster, backup, holder, survey, agent, left_out, ..Self::default() })
    }

    /// Whether a member that accepts writes is serving this timeline.
    pub fn sees_serving(&self, line: &DataLine) -> bool {
        let mut healthy = self.survey.answers.iter().filter(|(_, answer)| answer.healthy);
        healthy.any(|(_, answer)| {
            line.may_be_served_by(&answer.cluster_id.to_string(), answer.revision)
        })
    }

    /// Whether hosts have data of a cluster that may be down. Only a query shows its revision.
    pub fn has_surviving_data(&self) -> bool {
        !self.survey.clone().with_backup(&self.cluster.spec, None).0.surviving_data.is_empty()
    }

    /// The survey, once it has been compared with the backup.
    pub(super) fn compare_survey(&self) -> ClusterSurvey {
        self.survey.clone().with_backup(&self.cluster.spec, self.backup.as_ref()).0
    }

    /// What the host with this label has reported about its data.
    pub(super) fn find_contents(&mut self, label: &str) -> Option<&mut DataDirContents> {
        self.survey.answers.iter_mut().find(|(own, _)| own == label)?.1.held.as_mut()
    }

    /// The places with data that a run cannot read by itself, each with its revision.
    pub(super) fn list_distant_sources(&self) -> Vec<(DistantSource, Revision)> {
        let spooled = self.backup.iter().filter_map(|backup| backup.spooled.clone());
        let spooled = spooled.map(|changes| (DistantSource::Spool(changes.dir), changes.revision));
        let members = self.left_out.list_running_members();
        self.host_repositories.iter().cloned().chain(members).chain(spooled).collect()
    }

    /// The highest revision of a member that accepts writes.
    pub fn find_served_revision(&self) -> Option<Revision> {
        let healthy = self.survey.answers.iter().filter(|(_, answer)| answer.healthy);
        healthy.map(|(_, answer)| answer.revision).max()
    }

    /// Unlocks the hosts of runs that have ended, and makes this process the holder of the new one.
    pub async fn prepare_for_run(
        &mut self,
        runs: &RunStore,
        fleet: &Fleet,
    ) -> Result<(), RunError> {
        self.holder = Some(runs.current_holder()?);
        self.survey.read_earlier_runs(runs, &self.cluster.spec)?;
        self.survey.release_ended_runs(runs, &self.cluster.spec.cluster, fleet).await
    }

    /// Queries the hosts' members, and those that a recovery would leave out.
    pub async fn query_for_recovery(&mut self, fleet: &Fleet) -> Result<(), RunError> {
        let Self { cluster, survey, agent, left_out, start_risks, kubeconfigs, .. } = self;
        let search = PeerSearch { fleet, agent, setups: &cluster.setups, trusts_callers: true };
        fleet.push_agent_once(agent).await?;
        let find_others = async {
            let hosts = search.ask(&[]).await?;
            left_out.search(&search, &hosts).await?;
            start_risks.extend(hosts.into_iter().map(|(label, it)| (label, it.start_risks)));
            *kubeconfigs = find_kubeconfigs(fleet, agent, &cluster.setups).await?;
            Ok(())
        };
        futures::try_join!(survey.ask_members(fleet, agent), find_others)?;
        self.host_repositories = read_host_repositories(fleet, agent, &cluster.setups).await;
        Ok(())
    }

    /// Queries the cluster of `member`. With `hints`, the fleet has only that member's host, and
    /// gets the other members as its peers.
    pub async fn query_for_replacement(
        &mut self,
        member: &str,
        hints: Option<&PeerHints>,
        fleet: &mut Fleet,
    ) -> Result<(), RunError> {
        let (host, agent, setups) = (&fleet.hosts()[0], &self.agent, &self.cluster.setups);
        // Anybody can connect to a peer port, so only a verified server may receive the password.
        let is_safe =
            host.certificates.ca.is_some() || host.user.is_none() && fleet.login.is_none();
        let trusts_callers = is_safe && hints.is_some();
        let hosts = PeerSearch { fleet, agent, setups, trusts_callers }.ask(&[]).await?;
        if let Some(hints) = hints {
            self.stored_revisions = hints.list_stored_revisions(host);
            self.peers = hints.find_peers(fleet, agent, &hosts[0].1.lists).await?;
            fleet.set_peers(&self.peers);
        }
        self.start_risks.extend(hosts.into_iter().map(|(label, it)| (label, it.start_risks)));
        self.query_cluster(member, fleet).await?;
        match hints {
            Some(hints) => self.find_origin(hints, fleet).await,
            None => Ok(()),
        }
    }

    /// A host with its own repository has no backup of a cluster that was recovered on another one.
    /// Only that cluster's database then shows which revision was restored.
    async fn find_origin(&mut self, hints: &PeerHints, fleet: &Fleet) -> Result<(), RunError> {
        let [(_, own), others @ ..] = &self.survey.answers[..] else { return Ok(()) };
        let Some((through, cluster)) = others.iter().find(|(_, answer)| answer.healthy) else {
            return Ok(());
        };
        self.origin = hints.find_origin(cluster.cluster_id);
        let known = self.stored_revisions.iter().chain(&own.disk_revision);
        let mut known = known.filter(|revision| **revision > Revision::FIRST);
        if self.origin.is_none() && known.any(|revision| is_bump(*revision, cluster.revision)) {
            let origin_via = Some(fleet.hosts()[0].data_dir.clone());
            let question = AgentQuestion { origin_via, ..AgentQuestion::default() };
            let answer = fleet.ask_member(&self.agent, through, question).await?;
            (self.origin, self.origin_error) = (answer.origin, answer.error);
        }
        Ok(())
    }

    async fn query_cluster(&mut self, member: &str, fleet: &Fleet) -> Result<(), RunError> {
        self.survey.ask_members(fleet, &self.agent).await?;
        fleet.hash_if_suspect(&self.agent, member, &mut self.survey.answers).await?;
        self.has_own_writes = self.has_own_writes(member, fleet).await?;
        let mut serving = self.survey.answers.iter().filter(|(_, answer)| answer.healthy);
        let all = serving.clone();
        let Some((through, cluster)) = serving.find(|it| it.0 != member) else { return Ok(()) };
        for (id, urls) in cluster.client_urls.iter().filter(|(_, urls)| !urls.is_empty()) {
            // A member that has started a cluster of its own may have the same ID as before.
            let is_it = |it: &crate::AgentAnswer| it.member_id == *id && it.serves_with(cluster);
            if !all.clone().any(|(_, answer)| is_it(answer))
                && is_it(&fleet.ask_at(&self.agent, through, urls).await?)
            {
                self.serving_elsewhere.insert(*id);
            }
        }
        Ok(())
    }
}

impl RecoveryRun<'_> {
    /// Repeats the checks whose results can change while a recovery is interrupted. Returns
    /// `None` if it can resume without another confirmation.
    pub async fn review_recovery(&self, request: &PlanRequest) -> Result<Option<Review>, RunError> {
        let (Self { plan, journal, .. }, mut review) = (*self, Review::default());
        let has_started = journal.begun_steps()?.iter().any(|step| step.starts_with("start-"));
        if plan.restores_data() && !has_started {
            let left_out = self.search_left_out().await?;
            review.check_left_out(plan, &request.unrelated_hosts, &left_out, true);
        }
        let answers = self.survey_if_unchanged().await?;
        if let Some(answers) = answers.as_ref().filter(|_| plan.restores_data()) {
            review.check_in_use(plan, request, answers);
        }
        Ok((answers.is_some() || review.may_split || !review.refusals.is_empty()).then_some(review))
    }

    /// Fails if the members that the run leaves out have regained quorum since the plan.
    pub(crate) async fn refuse_split(&self, unrelated_hosts: &[String]) -> Result<(), RunError> {
        let plan = self.plan;
        if !plan.restores_data() || plan.absent_hosts.is_empty() && !plan.has_replacement_hosts() {
            return Ok(());
        }
        let mut review = Review::default();
        review.check_left_out(plan, unrelated_hosts, &self.search_left_out().await?, true);
        review.refusals.first().map_or(Ok(()), |refusal| Err(RunError::Split(refusal.to_string())))
    }

    async fn search_left_out(&self) -> Result<LeftOut, RunError> {
        let Self { plan, fleet, .. } = *self;
        let (agent, setups) = (&plan.agent, &plan.setups);
        let search = PeerSearch { fleet, agent, setups, trusts_callers: true };
        let mut left_out = LeftOut::of_backup(&plan.spec, setups, Some(plan.stored_backup()));
        left_out.search(&search, &search.ask(&[]).await?).await?;
        Ok(left_out)
    }

    /// Decides again for a replacement that has not changed the membership yet, because the lost
    /// member may have come back.
    pub async fn review_replacement(
        &self,
        planned: &MemberReplacement,
        request: &PlanRequest,
    ) -> Result<MemberReplacement, RunError> {
        let (agent, peers) = (self.plan.agent.clone(), planned.peers.clone());
        let mut facts = PlanFacts { agent, peers, ..PlanFacts::default() };
        (facts.cluster.spec, facts.survey.facts) =
            (self.plan.spec.clone(), self.plan.facts.clone());
        facts.query_cluster(&planned.member, self.fleet).await?;
        let current = replacement::plan(&planned.member, request, &facts)?.replace;
        let changed = || RunError::MembershipChanged { run: self.plan.run.clone() };
        current.filter(|it| it.has_same_members(planned)).ok_or_else(changed)
    }
}
