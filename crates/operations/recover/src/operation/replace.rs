//! Replaces one member of a cluster that has quorum.

use super::{
    FinishedRun, Frontend, OperationEvent, Outcome, RecoveryError, begin_run, end_broken_run,
    proposal::make_plan,
    unfinished::{Start, Successor, find_start},
    wait,
};
use crate::{
    BuiltData, DiscoveredCluster, Fleet, Goal, Journal, PeerHints, PlanFacts, PlanRequest,
    RecoveryPlan, RecoveryRun, Review, RunStore,
};
use futures::future::LocalBoxFuture;
use hosts::spec::ClusterSpec;

/// What a replacement needs from its caller.
pub trait ReplacementFrontend: Frontend {
    /// What is known about the other members, if only the member's own host is examined.
    fn read_hints(&self) -> LocalBoxFuture<'_, Result<Option<PeerHints>, Self::Error>>;
}

/// What the user has asked for.
pub struct ReplacementOptions {
    /// The hosts.
    pub cluster: DiscoveredCluster,
    /// The member's name.
    pub member: String,
    /// Whether the member may be healthy, or have more data than the others.
    pub allows_healthy: bool,
}

/// The replacement of one member.
pub struct Replacement<'a, F> {
    /// The caller.
    pub frontend: &'a F,
    /// The runs of this machine.
    pub runs: &'a RunStore,
    /// The request.
    pub options: ReplacementOptions,
}

impl Successor for ReplacementOptions {
    fn replaced_member(&self) -> Option<&str> {
        Some(&self.member)
    }

    fn describe_cluster(&self, _: &RecoveryPlan) -> Option<ClusterSpec> {
        Some(self.cluster.spec.clone())
    }
}

impl<F: ReplacementFrontend> Replacement<'_, F> {
    /// Returns the plan that [`Self::run`] would carry out.
    pub fn plan(&self) -> Outcome<(RecoveryPlan, Review), F> {
        let (start, mut fleet) = self.start()?;
        match start {
            Start::Resume(plan) => Ok((self.resume(*plan, &mut fleet)?.0, Review::default())),
            Start::New { outdated } => {
                let facts = wait(self.frontend, self.gather(outdated, &mut fleet))?;
                make_plan(&self.to_request(), &facts)
            }
        }
    }

    /// Resumes the member's unfinished replacement, or plans a new one, and carries it out.
    pub fn run(&self) -> Outcome<FinishedRun, F> {
        let Self { frontend, runs, .. } = *self;
        let lock = runs.lock_cluster(&self.options.cluster.spec.cluster)?;
        let (start, mut fleet) = self.start()?;
        let (plan, journal) = match start {
            Start::Resume(plan) => {
                let (plan, journal) = self.resume(*plan, &mut fleet)?;
                if !journal.has_changed_membership()? {
                    self.confirm(&plan, &Review::default())?;
                    journal.store_replacement(plan.replace.clone().expect("it replaces one"))?;
                }
                (plan, journal)
            }
            Start::New { outdated } => {
                let mut facts = wait(frontend, self.gather(outdated, &mut fleet))?;
                wait(frontend, facts.prepare_for_run(runs, &fleet))?;
                let (plan, review) = make_plan(&self.to_request(), &facts)?;
                self.confirm(&plan, &review)?;
                let journal = begin_run(frontend, runs, &plan, &fleet, facts.outdated.as_deref())?;
                (plan, journal)
            }
        };
        lock.name_run(&plan.run);
        frontend.report(OperationEvent::Selected { runs, run: &plan.run });
        let fleet = frontend.watch_steps(&plan, fleet);
        let run = RecoveryRun { plan: &plan, journal: &journal, fleet: &fleet };
        let replacement = plan.replace.as_ref().expect("it replaces a member");
        let verified = wait(frontend, run.replace_member(replacement))
            .map_err(|error| end_broken_run(frontend, &run, error))?;
        Ok(FinishedRun { plan, built: BuiltData::default(), verified, journal, fleet, _lock: lock })
    }

    fn start(&self) -> Outcome<(Start, Fleet), F> {
        let spec = &self.options.cluster.spec;
        let start = find_start(self.frontend, self.runs, &spec.cluster, &self.options)?;
        Ok((start, self.frontend.connect(spec).map_err(RecoveryError::Frontend)?))
    }

    fn to_request(&self) -> PlanRequest {
        PlanRequest {
            goal: Goal::Replacement(self.options.member.clone()),
            allows_healthy: self.options.allows_healthy,
            ..PlanRequest::default()
        }
    }

    /// Opens the unfinished run. Until it has changed the membership, its decision is repeated.
    fn resume(&self, plan: RecoveryPlan, fleet: &mut Fleet) -> Outcome<(RecoveryPlan, Journal), F> {
        let agent = self.frontend.read_program().map_err(RecoveryError::Frontend)?;
        let spec = self.options.cluster.spec.clone();
        let (mut plan, journal) = wait(self.frontend, self.runs.resume(plan, spec, fleet))?;
        plan.agent = agent;
        let planned = plan.replace.clone().expect("it replaces a member");
        fleet.set_peers(&planned.peers);
        if !journal.has_changed_membership()? {
            let run = RecoveryRun { plan: &plan, journal: &journal, fleet };
            let current = wait(self.frontend, run.review_replacement(&planned, &self.to_request()))
                .map_err(|error| error.leaving(&plan))?;
            plan.replace = Some(current);
        }
        Ok((plan, journal))
    }

    async fn gather(&self, outdated: Option<String>, fleet: &mut Fleet) -> Outcome<PlanFacts, F> {
        let ReplacementOptions { cluster, member, .. } = &self.options;
        let agent = async { self.frontend.read_program().map_err(RecoveryError::Frontend) };
        let mut facts = PlanFacts::inspect(cluster.clone(), None, fleet, agent).await?;
        facts.outdated = outdated;
        let hints = self.frontend.read_hints().await.map_err(RecoveryError::Frontend)?;
        facts.query_for_replacement(member, hints.as_ref(), fleet).await?;
        Ok(facts)
    }

    fn confirm(&self, plan: &RecoveryPlan, review: &Review) -> Outcome<(), F> {
        self.frontend.show_plan(plan, review).map_err(RecoveryError::Frontend)?;
        self.frontend.confirm(plan, review).map_err(RecoveryError::Frontend)
    }
}
