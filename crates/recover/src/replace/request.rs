//! Plans a replacement from the live cluster, and reviews the plan when the run is resumed.

use super::{MemberReplacement, ReplaceError};
use crate::{
    agent::{AgentAnswer, AgentQuestion},
    journal::RunStore,
    plan::{AgentProgram, RecoveryPlan},
    run::{Fleet, RunError},
    survey::ClusterSurvey,
};
use etcd_schema::MemberId;
use hosts::{facts::HostFacts, spec::ClusterSpec};
use std::collections::BTreeMap;

/// A request to replace one member.
pub struct ReplaceRequest<'a> {
    /// The member's name in the cluster file.
    pub member: &'a str,
    /// Whether a healthy member may be replaced.
    pub even_though_healthy: bool,
    /// Whether the hosts keep the locks that ended runs have left.
    pub dry_run: bool,
    /// The cluster's hosts.
    pub fleet: &'a Fleet,
    /// The program that queries etcd there.
    pub agent: &'a AgentProgram,
}

impl ReplaceRequest<'_> {
    /// Queries the cluster and plans a new run.
    pub async fn plan(&self, spec: ClusterSpec, runs: &RunStore) -> Result<RecoveryPlan, RunError> {
        let mut survey = ClusterSurvey::take(&spec, self.fleet, self.agent, true).await?;
        let found = self.examine(&spec, &survey.facts, &mut survey.answers).await?;
        if !self.dry_run {
            survey.release_ended_runs(runs, &spec.cluster, self.fleet).await?;
        }
        // After a move to a new host, the member may still run at its old address.
        let must_be_down = !self.even_though_healthy && !found.corrupt;
        if must_be_down && self.is_healthy_at(&found, &found.old_urls, found.old).await? {
            let at = format!(" at {}", found.old_urls.join(", "));
            return Err(ReplaceError::Healthy { member: found.member, at }.into());
        }
        let mut plan = survey.into_plan(spec, self.agent.clone());
        // The new member will receive what the other members have.
        let others = plan.facts.iter().filter(|(label, _)| **label != found.member);
        let sizes = others.filter_map(|(_, facts)| Some(facts.data.as_ref()?.bytes));
        plan.backup.bytes = sizes.max().unwrap_or_default();
        plan.by = Some(runs.current_holder()?);
        Ok(RecoveryPlan { survivors: Vec::new(), replace: Some(found), ..plan })
    }

    /// Queries the cluster again for a resumed run that has not changed the membership yet,
    /// because the lost member may have come back.
    pub async fn review(&self, plan: &RecoveryPlan) -> Result<MemberReplacement, RunError> {
        let mut answers = self.fleet.survey_members(self.agent, &[].into()).await?;
        let current = self.examine(&plan.spec, &plan.facts, &mut answers).await?;
        if !plan.replace.as_ref().is_some_and(|planned| current.has_same_members(planned)) {
            return Err(RunError::MembershipChanged { run: plan.run.clone() });
        }
        Ok(current)
    }

    async fn examine(
        &self,
        spec: &ClusterSpec,
        facts: &BTreeMap<String, HostFacts>,
        answers: &mut [(String, AgentAnswer)],
    ) -> Result<MemberReplacement, RunError> {
        let Self { member, even_though_healthy, .. } = *self;
        self.fleet.hash_if_suspect(self.agent, member, answers).await?;
        let mut found =
            MemberReplacement::examine(spec, member, facts, answers, even_though_healthy)?;
        // A member may seem lost only because the cluster file does not list its host.
        for (name, urls) in found.lost_too.clone() {
            if self.is_healthy_at(&found, &urls, found.others.get(&name).copied()).await? {
                found.lost_too.remove(&name);
            }
        }
        found.check_quorum_after_stop(answers)?;
        found.check_other_lost_members()?;
        Ok(found)
    }

    /// Asks for a member at these URLs, from the host of a healthy one.
    async fn is_healthy_at(
        &self,
        found: &MemberReplacement,
        urls: &[String],
        id: Option<MemberId>,
    ) -> Result<bool, RunError> {
        if urls.is_empty() {
            return Ok(false);
        }
        let question = AgentQuestion { endpoints: urls.to_vec(), ..AgentQuestion::default() };
        let answer = self.fleet.ask_member(self.agent, &found.through[0], question).await?;
        // A member that has started a cluster of its own may have the same member ID as before.
        Ok(answer.healthy && (Some(answer.member_id), answer.cluster_id) == (id, found.cluster_id))
    }
}
