//! Decides whether a member may be replaced.

use super::{PlanFacts, PlanRequest};
use crate::{AgentAnswer, MemberReplacement, RecoveryPlan, ReplaceError};
use units::Revision;

pub(super) fn plan(
    member: &str,
    request: &PlanRequest,
    facts: &PlanFacts,
) -> Result<RecoveryPlan, ReplaceError> {
    let (spec, survey) = (&facts.cluster.spec, &facts.survey);
    let (answers, allows_healthy) = (&survey.answers, request.allows_healthy);
    let mut found =
        MemberReplacement::examine(spec, member, &survey.facts, answers, allows_healthy)?;
    found.peers.clone_from(&facts.peers);
    found.lost_too.retain(|name, _| !facts.serving_elsewhere.contains(&found.others[name]));
    found.check_quorum_after_stop(answers)?;
    found.check_other_lost_members()?;
    if !allows_healthy && !found.corrupt {
        // After a move to a new host, the member may still run at its old address.
        if found.old.is_some_and(|id| facts.serving_elsewhere.contains(&id)) {
            let at = format!(" at {}", found.old_urls.join(", "));
            return Err(ReplaceError::Healthy { member: found.member, at });
        }
        check_found_cluster(&found, facts)?;
        if facts.has_own_writes {
            return Err(ReplaceError::Diverged { member: found.member });
        }
    }
    let mut plan = survey.clone().into_plan(spec.clone(), facts.agent.clone());
    // The new member will receive what the other members have.
    let others = answers.iter().filter(|(label, _)| found.through.contains(label));
    plan.backup.bytes = others.map(|(_, answer)| answer.bytes).max().unwrap_or_default();
    Ok(RecoveryPlan { replace: Some(found), ..plan })
}

/// Without a cluster file, nobody has confirmed that the members which respond are the right ones.
/// They may have started empty.
fn check_found_cluster(found: &MemberReplacement, facts: &PlanFacts) -> Result<(), ReplaceError> {
    let [(member, own), others @ ..] = &facts.survey.answers[..] else { return Ok(()) };
    if found.peers.is_empty() {
        return Ok(());
    }
    let revision = others.iter().map(|(_, it)| it.revision).max().unwrap_or_default();
    let mut sources = vec![(committed_revision(own), format!("{member}'s data"))];
    sources.extend(facts.stored_revisions.iter().map(|at| (*at, "the repository".to_owned())));
    if let Some((known, holder)) = sources.iter().filter(|(at, _)| *at > revision).max().cloned() {
        return Err(ReplaceError::Behind { revision, holder, known });
    }
    if let Some(why) = facts.origin_error.clone() {
        return Err(ReplaceError::UnknownOrigin { why });
    }
    // The revision bump of a recovery hides the writes after its point.
    if let Some(origin) = facts.origin {
        let later = sources.into_iter().filter(|(at, _)| origin.from < *at && *at < origin.to);
        if let Some((known, holder)) = later.max() {
            return Err(ReplaceError::LaterWrites { holder, restored: origin.from, known });
        }
    }
    match own.healthy && own.members.len() > 1 {
        true => Err(ReplaceError::OtherCluster { member: member.clone() }),
        false => Ok(()),
    }
}

/// The last entries of a stopped member's WAL may never have reached the others.
fn committed_revision(member: &AgentAnswer) -> Revision {
    let uncommitted =
        member.held.as_ref().and_then(|it| it.log).map_or(0, |it| it.beyond_commit as u64);
    let on_disk = member.disk_revision.unwrap_or_default().0.saturating_sub_unsigned(uncommitted);
    member.revision.max(Revision(on_disk))
}
