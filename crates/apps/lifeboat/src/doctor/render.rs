//! A diagnosis as text.

use crate::output::escape_to_one_line;
use doctor::{Check, Diagnosis, Finding, Severity, Step};
use std::collections::BTreeMap;

const COMMAND_INDENT: &str = "       ";
/// The lines between a finding's summary and its first command, so that this is within a report's first ten.
const LINES_BEFORE_COMMAND: usize = 5;

/// All that follows the verdict. `repeat` is the command that repeats the diagnosis.
pub(super) fn render_details(diagnosis: &Diagnosis, repeat: &str) -> String {
    let mut text = format!("{}\n", describe_members(diagnosis));
    for finding in &diagnosis.condense_findings(repeat) {
        text.extend(finding.follows_from.is_none().then_some('\n'));
        text += &render_finding(finding);
    }
    text += &render_ruled_out(diagnosis);
    let mut unchecked = diagnosis.unchecked.clone();
    if diagnosis.healthy {
        unchecked.splice(0..0, describe_skipped(diagnosis));
    }
    if !unchecked.is_empty() {
        text += "\nNot checked:\n";
        text.extend(unchecked.iter().map(|what| line("  ", what)));
    }
    text
}

pub(super) fn render_ruled_out(diagnosis: &Diagnosis) -> String {
    let cures = diagnosis.ruled_out.iter();
    let lines = String::from_iter(
        cures.map(|refused| line("  ", &format!("{}: {}", refused.cure, refused.reason))),
    );
    if lines.is_empty() { lines } else { format!("\nRuled out by a dry run:\n{lines}") }
}

/// One line for each set of members that some checks have missed.
fn describe_skipped(diagnosis: &Diagnosis) -> Vec<String> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    let unexplained = diagnosis.checks.iter().filter(|result| !result.is_explained);
    for result in unexplained.filter(|result| !result.skipped.is_empty()) {
        let needs = match result.check {
            Check::SameData => "comparable hashes from voting members",
            _ => "root on each host, and etcd's unit, manifest or container",
        };
        groups.entry((result.skipped.join(", "), needs)).or_default().push(result.check.describe());
    }
    let describe = |((members, needs), checks): ((String, &str), Vec<&str>)| {
        format!("{members}: {}; this needs {needs}", checks.join(", "))
    };
    groups.into_iter().map(describe).collect()
}

pub(super) fn render_verdict(diagnosis: &Diagnosis) -> String {
    let causes = diagnosis.findings.iter().filter(|it| it.follows_from.is_none());
    let faults = causes.clone().filter(|it| it.severity == Severity::Fault).count();
    let count =
        |count: usize, noun: &str| format!("{count} {noun}{}", if count == 1 { "" } else { "s" });
    let verdict = match (faults, causes.count() - faults) {
        (0, 0) => "No fault found".to_owned(),
        (0, warnings) => format!("No fault found, {}", count(warnings, "warning")),
        (faults, 0) => format!("Found {}", count(faults, "fault")),
        (faults, warnings) => {
            format!("Found {} and {}", count(faults, "fault"), count(warnings, "warning"))
        }
    };
    let incomplete = diagnosis.checks.iter().filter(|it| !it.skipped.is_empty());
    let incomplete = incomplete.map(|it| it.check.describe()).collect::<Vec<_>>().join(", ");
    let membership = diagnosis.checks.iter().filter(|it| it.check == Check::OneCluster);
    let unreached = Vec::from_iter(membership.flat_map(|it| it.skipped.clone())).join(", ");
    match diagnosis.has_quorum {
        Some(true) if faults == 0 && !unreached.is_empty() => {
            format!("Incomplete: {} cannot be reached from here", escape_to_one_line(&unreached))
        }
        _ if faults == 0 && !incomplete.is_empty() => {
            format!("{verdict}, but not fully checked: {incomplete}")
        }
        _ if faults == 0 && !diagnosis.complete => format!("{verdict}, but not fully checked"),
        _ => verdict,
    }
}

fn describe_members(diagnosis: &Diagnosis) -> String {
    let quorum = if diagnosis.has_quorum == Some(true) { " The cluster has quorum." } else { "" };
    let members = diagnosis.members.iter().map(|member| {
        let version = member.version.as_ref().map(|it| format!(", {it}")).unwrap_or_default();
        format!("{} ({}{version})", member.name, member.state.replace('_', " "))
    });
    let members = members.collect::<Vec<_>>().join(", ");
    format!(".{quorum}\nExamined: {}", escape_to_one_line(&members))
}

/// The cause, its evidence, and the steps of its cure.
pub(crate) fn render_finding(finding: &Finding) -> String {
    if finding.follows_from.is_some() {
        let evidence = finding.evidence.iter().map(|evidence| line("    - ", evidence));
        return line("  Also: ", &finding.summary) + &String::from_iter(evidence);
    }
    let label = if finding.severity == Severity::Fault { "FAULT: " } else { "warning: " };
    let mut cure = render_cure(&finding.cure);
    // A static pod is stopped and started manually, so its cures can begin with many such steps.
    if find_command_line(&cure) > Some(LINES_BEFORE_COMMAND) {
        cure = render_cure(&join_first_manual_steps(&finding.cure));
    }
    // Evidence that would push the first command down is printed after the cure.
    let room =
        find_command_line(&cure).map_or(usize::MAX, |at| LINES_BEFORE_COMMAND.saturating_sub(at));
    let (before, after) = finding.evidence.split_at(room.min(finding.evidence.len()));
    let mut text = line(label, &finding.summary);
    text.extend(before.iter().map(|evidence| line("  - ", evidence)));
    text += &cure;
    let heading = if before.is_empty() { "  Evidence:\n" } else { "  More evidence:\n" };
    text.extend((!after.is_empty()).then_some(heading));
    text.extend(after.iter().map(|evidence| line("  - ", evidence)));
    text
}

fn find_command_line(cure: &str) -> Option<usize> {
    cure.lines().position(|line| line.starts_with(COMMAND_INDENT))
}

/// Joins the consecutive steps before the first command into one step.
fn join_first_manual_steps(cure: &[Step]) -> Vec<Step> {
    let count = cure.iter().take_while(|step| step.command.is_none()).count();
    let (manual, rest) = cure.split_at(count);
    let join = |steps: &[Step]| {
        let mut joined = steps[0].clone();
        joined.text = Vec::from_iter(steps.iter().map(|step| step.text.as_str())).join("; then ");
        joined
    };
    let groups = manual.chunk_by(|one, next| one.only_if == next.only_if && one.host == next.host);
    groups.map(join).chain(rest.iter().cloned()).collect()
}

fn render_cure(cure: &[Step]) -> String {
    let mut text = String::new();
    for steps in cure.chunk_by(|one, next| one.only_if == next.only_if) {
        let steps =
            steps.chunk_by(|one, next| (&one.text, &one.command) == (&next.text, &next.command));
        let steps = Vec::from_iter(steps);
        let condition = steps[0][0].only_if.as_ref();
        text.extend(condition.map(|it| line("  Only if ", &format!("{it}:"))));
        text.extend((condition.is_none() && steps.len() > 1).then_some("  To fix:\n"));
        for (number, on_hosts) in (1..).zip(&steps) {
            let label = match (condition, steps.len()) {
                (Some(_), _) => "     ".to_owned(),
                (None, 1) => "  To fix: ".to_owned(),
                (None, _) => format!("  {number}. "),
            };
            text += &render_step(&label, on_hosts);
        }
    }
    text
}

/// One step, which may be repeated on several hosts.
fn render_step(label: &str, on_hosts: &[Step]) -> String {
    let hosts = Vec::from_iter(on_hosts.iter().map(|it| it.host.as_deref().unwrap_or("this host")));
    let has_host = on_hosts.iter().any(|it| it.host.is_some());
    let hosts = if has_host { format!(" (on {})", hosts.join(", ")) } else { String::new() };
    let Step { text, command, note, .. } = &on_hosts[0];
    let note = note.as_ref().map(|note| line("     ", note)).unwrap_or_default();
    match command {
        Some(command) => {
            line(label, &format!("{text}{hosts}:")) + &line(COMMAND_INDENT, command) + &note
        }
        None => line(label, &format!("{text}{hosts}")),
    }
}

fn line(prefix: &str, text: &str) -> String {
    format!("{prefix}{}\n", escape_to_one_line(text))
}

#[cfg(test)]
mod tests {
    use super::*;
    use doctor::Cause;

    fn step(text: &str, command: Option<&str>, only_if: Option<&str>) -> Step {
        let mut step = Step::default();
        step.text = text.to_owned();
        step.command = command.map(str::to_owned);
        step.only_if = only_if.map(str::to_owned);
        step
    }

    #[test]
    fn manual_steps_of_static_pods_leave_the_first_command_within_ten_lines() {
        // The summary and an empty line precede the first finding.
        const LINES_BEFORE_FINDING: usize = 3;
        for members in [1, 3, 5] {
            let manual = ["move the manifest away", "set data-dir", "wait for the kubelet"];
            let manual =
                (1..=members).flat_map(|member| manual.map(|text| format!("m{member}: {text}")));
            let manual = Vec::from_iter(manual);
            let mut cure = Vec::from_iter(manual.iter().map(|text| step(text, None, None)));
            cure.push(step("move the manifest away", None, Some("the move was intended")));
            cure.push(step("copy the data", Some("cp -a old new"), Some("the move was intended")));
            let text = render_finding(&Finding {
                cause: Cause::DataMoved,
                severity: Severity::Fault,
                member: None,
                summary: "m1 has started without its data".to_owned(),
                evidence: vec!["its earlier data is in old".to_owned(); 4],
                cure,
                follows_from: None,
            });
            assert!(LINES_BEFORE_FINDING + find_command_line(&text).unwrap() < 10, "{text}");
            assert!(manual.iter().all(|step| text.contains(step)), "{text}");
        }
    }
}
