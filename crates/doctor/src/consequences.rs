//! Reduces the findings to one answer: a cause is reported once, and its consequences follow it.

use crate::{
    facts::Observations,
    finding::{Cause, Finding, Step},
};
use advice::Verb;

/// Marks the findings that another one's cure covers, and moves them behind it.
pub(crate) fn arrange(seen: &Observations, findings: &mut Vec<Finding>) {
    for finding in findings.iter_mut() {
        let conditions = Vec::from_iter(finding.cure.iter().map(|it| it.only_if.clone()));
        let rank =
            |step: &Step| conditions.iter().position(|it| it.is_some() && *it == step.only_if);
        finding.cure.sort_by_key(rank);
    }
    let mut groups = Vec::<Vec<Finding>>::new();
    findings.sort_by_key(|it| match it.cause {
        // No member may join a cluster that has lost its data, so that loss precedes their faults.
        Cause::DataLost if is_loss(it) => Cause::DataOutsideVolume,
        // If every member runs, a closed peer port precedes the lack of quorum that it causes.
        Cause::PeerUnreachable if !seen.has_absent_member() => Cause::MemberNeverStarted,
        cause => cause,
    });
    for mut finding in findings.drain(..) {
        match groups.iter_mut().rfind(|group| group.iter().any(|it| covers(seen, it, &finding))) {
            Some(group) => {
                if is_loss(&group[0]) {
                    finding.cure.clear();
                }
                group.push(Finding { follows_from: Some(group[0].cause), ..finding });
            }
            None => groups.push(vec![finding]),
        }
    }
    *findings = groups.concat();
}

/// Whether the serving cluster lacks data. Otherwise, the cure starts with a backup that finds out.
fn is_loss(finding: &Finding) -> bool {
    finding.cause == Cause::DataLost && finding.cure[0].verb != Some(Verb::Backup)
}

fn covers(seen: &Observations, cause: &Finding, other: &Finding) -> bool {
    use Cause::*;
    let commands = || other.cure.iter().filter(|it| it.command.is_some());
    let is_repeated = |step: &Step| {
        cause.cure.iter().any(|it| (&it.command, &it.host) == (&step.command, &step.host))
    };
    match (cause.cause, other.cause) {
        (DataLost, NoRecentBackup) | (NoQuorum, MemberDown | HostUnreachable) => true,
        (
            DataLost,
            MemberRemoved | OtherCluster | MemberEmptied | MemberBehind | MemberDown
            | MembersDisagree,
        ) => is_loss(cause),
        (NoQuorum, PeerUnreachable) => seen.has_absent_member(),
        (PeerUnreachable, NoQuorum) => !commands().any(Step::restores),
        (_, NoQuorum) => {
            commands().all(is_repeated) && !seen.members.iter().any(|it| it.host_error.is_some())
        }
        _ => commands().any(Step::restores) && commands().all(is_repeated),
    }
}
