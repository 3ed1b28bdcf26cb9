//! Applies all rules to the observations.

use crate::{
    address, backups, capacity, certificates,
    checks::{self, CheckResult},
    cluster, consequences, data,
    dry_run::{DryRun, DryRunRequest},
    durability,
    facts::{MemberFacts, Observations},
    files,
    finding::{Cause, Finding, Severity, Step},
    live::FaultKind,
    logs, membership, mounts, moved, objects, obstacles, runs, stability,
};
use advice::{FailureKind, Verb};
use jiff::Timestamp;
use serde::Serialize;
use units::Revision;

/// The result of an examination.
#[derive(Clone, Debug, Serialize)]
pub struct Diagnosis {
    /// When the examination ended.
    pub checked_at: Timestamp,
    /// Whether no fault was found. There may be warnings.
    pub healthy: bool,
    /// Whether every check that applies has run.
    pub complete: bool,
    /// Whether the cluster accepts requests, if that is known.
    pub has_quorum: Option<bool>,
    /// The members that were examined.
    pub members: Vec<MemberSummary>,
    /// The most likely cause first, warnings last.
    pub findings: Vec<Finding>,
    /// The cures that their dry runs have refused.
    pub ruled_out: Vec<RuledOut>,
    /// The checks that "healthy" rests on.
    pub checks: Vec<CheckResult>,
    /// What could not be checked, and why.
    pub unchecked: Vec<String>,
}

/// A cure that its dry run has refused.
#[derive(Clone, Debug, Serialize)]
pub struct RuledOut {
    /// What it would have used or done.
    pub cure: String,
    /// The command.
    pub command: String,
    /// The error of its dry run.
    pub reason: String,
}

/// A member that was examined.
#[derive(Clone, Debug, Serialize)]
pub struct MemberSummary {
    /// Its name, or else its endpoint or data directory.
    pub name: String,
    /// The endpoint that was queried.
    pub endpoint: Option<String>,
    /// `leader`, `follower`, `learner`, `not_serving`, `no_response`, `access_denied`,
    /// `not_a_member` or `not_queried`.
    pub state: &'static str,
    /// The version of etcd that responded.
    pub version: Option<String>,
}

impl Diagnosis {
    pub(crate) fn of(seen: &Observations) -> Self {
        let mut findings = Vec::new();
        // Later rules look at the findings of earlier ones, to omit what is already explained.
        for diagnose in [
            mounts::diagnose,
            obstacles::diagnose,
            files::diagnose,
            moved::diagnose,
            durability::diagnose,
            certificates::diagnose,
            data::diagnose,
            address::diagnose,
            capacity::diagnose,
            backups::diagnose,
            objects::diagnose,
            membership::diagnose,
            cluster::diagnose_data,
            logs::diagnose,
            cluster::diagnose_availability,
            certificates::diagnose_access,
            // This is late, because it does not explain why a member is down.
            data::truncation::diagnose,
            stability::diagnose,
            runs::diagnose,
        ] {
            diagnose(seen, &mut findings);
        }
        mounts::put_first(&mut findings);
        findings.sort_by_key(|finding| finding.cause);
        logs::add_evidence(seen, &mut findings);
        consequences::arrange(seen, &mut findings);
        runs::prefer_finishing(seen, &mut findings);
        for finding in &mut findings {
            finding.cure = seen.add_commits(&finding.cure);
        }
        let mut unchecked = [&seen.unchecked[..], &seen.out_of_scope].concat();
        for member in &seen.members {
            let own = member.unchecked.iter().chain(&member.out_of_scope);
            unchecked.extend(own.map(|what| format!("{}: {what}", member.name)));
        }
        unchecked.extend(cluster::list_unreached(seen));
        let has_quorum = seen.has_quorum();
        Self {
            checked_at: seen.now,
            healthy: !findings.iter().any(Finding::is_fault),
            complete: checks::is_complete(seen),
            has_quorum,
            members: seen
                .members
                .iter()
                .map(|member| MemberSummary::of(member, has_quorum))
                .collect(),
            findings,
            ruled_out: seen.dry_runs.iter().filter_map(RuledOut::of).collect(),
            checks: checks::list(seen),
            unchecked,
        }
    }

    /// The findings that are not warnings.
    pub fn faults(&self) -> impl Iterator<Item = &Finding> {
        self.findings.iter().filter(|finding| finding.severity == Severity::Fault)
    }

    /// The fault whose cure is better than a repair that takes the examined member to `revision`.
    /// The diagnosis must be of that member's host or data directory.
    pub fn find_better_cure(&self, revision: Revision) -> Option<&Finding> {
        self.faults().find(|fault| {
            let is_about_data = (Cause::DataMoved..=Cause::DataDiffers).contains(&fault.cause);
            let is_better = |step: &Step| match step.verb {
                // Without quorum, a repair from a base that doctor lacks may be the only way.
                Some(Verb::Replace) => {
                    step.host.is_none()
                        && (step.only_if.is_none() || fault.cause != Cause::DataDamaged)
                }
                _ => step.restores() && (step.is_choice || step.revision > Some(revision)),
            };
            let offers_repair = fault.cure.iter().any(|step| step.verb == Some(Verb::Repair));
            is_about_data && !offers_repair && fault.cure.iter().any(is_better)
        })
    }

    /// Whether there is a finding, if only a warning, or a check that should have run and did not.
    pub fn needs_attention(&self) -> bool {
        !self.findings.is_empty() || !self.complete
    }

    /// The class of the faults, from which an exit code follows.
    pub fn failure(&self) -> Option<FailureKind> {
        let has = |causes: &[Cause]| self.faults().any(|fault| causes.contains(&fault.cause));
        let symptoms =
            [Cause::MemberDown, Cause::NoQuorum, Cause::PeerUnreachable, Cause::HostUnreachable];
        let is_unexplained = self.faults().all(|fault| symptoms.contains(&fault.cause));
        if self.healthy {
            None
        } else if has(&[Cause::DataDamaged, Cause::DataDiffers, Cause::UndecodableObject]) {
            Some(FailureKind::Damaged)
        } else if is_unexplained && self.members.iter().all(|member| member.version.is_none()) {
            Some(FailureKind::ClusterUnreachable)
        } else {
            Some(FailureKind::Failed)
        }
    }
}

impl RuledOut {
    fn of((request, result): &(DryRunRequest, DryRun)) -> Option<Self> {
        let DryRun::Refused(reason) = result else { return None };
        let cure = request.title.clone();
        let command = request.command.clone();
        Some(Self { cure, command, reason: reason.clone() })
    }
}

impl MemberSummary {
    fn of(member: &MemberFacts, has_quorum: Option<bool>) -> Self {
        let state = match member.state() {
            None if member.live.is_none() => "not_queried",
            _ if member.is_denied() => "access_denied",
            None if member.is_other_server() => "not_a_member",
            None if member.fault() == Some(FaultKind::Stalled) => "not_serving",
            None if member.is_starting() && has_quorum != Some(true) => "not_serving",
            None if member.is_starting() && member.files.is_in_use => "not_serving",
            None => "no_response",
            Some(_) if !member.is_serving() => "not_serving",
            Some(state) if state.is_learner => "learner",
            Some(state) if state.leader == Some(state.id) => "leader",
            Some(_) => "follower",
        };
        Self {
            name: member.name.clone(),
            endpoint: member.live.as_ref().map(|live| live.endpoint.clone()),
            state,
            version: member.state().map(|state| state.version.clone()),
        }
    }
}

/// Whether an earlier rule has found a fault of this member.
pub(crate) fn is_explained(findings: &[Finding], member: &MemberFacts) -> bool {
    findings.iter().any(|it| it.is_fault() && it.member.as_ref() == Some(&member.name))
}
