//! Reports an unfinished recovery run.

use crate::{
    facts::{MemberFacts, Observations},
    finding::{Cause, Finding, Step},
};
use advice::Verb;

pub(crate) fn read(member: &mut MemberFacts) {
    let data_dir = member.local.as_ref().and_then(|local| local.data_dir.as_deref());
    let found = status::find_unfinished_run(None, data_dir);
    member.unfinished_run = found.map(|it| (it.message, it.help.text(|_| None)));
}

pub(crate) fn diagnose(seen: &Observations, findings: &mut Vec<Finding>) {
    if let Some((summary, help)) = seen.members.iter().find_map(|it| it.unfinished_run.as_ref()) {
        let steps = findings.iter_mut().flat_map(|finding| &mut finding.cure);
        for step in steps.filter(|step| step.verb == Some(Verb::Recover)) {
            step.text +=
                " (if the unfinished run can be resumed, this restores that run's point instead)";
        }
        findings.push(Finding::new(Cause::RecoveryUnfinished, summary).cure([Step::manual(help)]));
    }
}
