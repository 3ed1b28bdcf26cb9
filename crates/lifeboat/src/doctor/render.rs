//! A diagnosis as text.

use crate::output::escape_to_one_line;
use doctor::{Diagnosis, Finding, Severity};
use std::collections::BTreeMap;

pub(super) fn render(diagnosis: &Diagnosis) -> String {
    let mut text = format!("{}\n", summarize(diagnosis));
    for finding in &diagnosis.findings {
        text += &format!("\n{}", render_finding(finding));
    }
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

/// One line for each set of members that some checks have missed.
fn describe_skipped(diagnosis: &Diagnosis) -> Vec<String> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for result in diagnosis.checks.iter().filter(|it| !it.skipped.is_empty()) {
        groups.entry(result.skipped.join(", ")).or_default().push(result.check.describe());
    }
    let describe = |(members, checks): (String, Vec<&str>)| {
        let needs = "this needs root on each host, and etcd's unit, manifest or container";
        format!("{members}: {}; {needs}", checks.join(", "))
    };
    groups.into_iter().map(describe).collect()
}

fn summarize(diagnosis: &Diagnosis) -> String {
    let faults = diagnosis.faults().count();
    let count =
        |count: usize, noun: &str| format!("{count} {noun}{}", if count == 1 { "" } else { "s" });
    let verdict = match (faults, diagnosis.findings.len() - faults) {
        (0, 0) => "No fault found".to_owned(),
        (0, warnings) => format!("No fault found, {}", count(warnings, "warning")),
        (faults, 0) => format!("Found {}", count(faults, "fault")),
        (faults, warnings) => {
            format!("Found {} and {}", count(faults, "fault"), count(warnings, "warning"))
        }
    };
    let incomplete = diagnosis.checks.iter().filter(|it| !it.skipped.is_empty());
    let incomplete = incomplete.map(|it| it.check.describe()).collect::<Vec<_>>().join(", ");
    let verdict = match diagnosis.members.iter().filter(|it| it.state == "no_response").count() {
        silent @ 1.. if faults == 0 => {
            format!("{verdict}, but {} cannot be reached from here", count(silent, "member"))
        }
        _ if faults == 0 && !incomplete.is_empty() => {
            format!("{verdict}, but not fully checked: {incomplete}")
        }
        _ => verdict,
    };
    let quorum = if diagnosis.has_quorum == Some(true) { " The cluster has quorum." } else { "" };
    let members = diagnosis.members.iter().map(|member| {
        let version = member.version.as_ref().map(|it| format!(", {it}")).unwrap_or_default();
        format!("{} ({}{version})", member.name, member.state.replace('_', " "))
    });
    let members = members.collect::<Vec<_>>().join(", ");
    format!("{verdict}.{quorum}\nExamined: {}", escape_to_one_line(&members))
}

/// The cause, its evidence, and the steps of its cure.
pub(crate) fn render_finding(finding: &Finding) -> String {
    let label = if finding.severity == Severity::Fault { "FAULT: " } else { "warning: " };
    let mut text = line(label, &finding.summary);
    text.extend(finding.evidence.iter().map(|evidence| line("  - ", evidence)));
    for (number, step) in (1..).zip(&finding.cure) {
        let label =
            if finding.cure.len() == 1 { "  To fix: ".to_owned() } else { format!("  {number}. ") };
        text.extend((number == 1 && finding.cure.len() > 1).then_some("  To fix:\n"));
        let host = step.host.as_ref().map(|host| format!(" (on {host})")).unwrap_or_default();
        let colon = if step.command.is_some() { ":" } else { "" };
        text += &line(&label, &format!("{}{host}{colon}", step.text));
        text.extend(step.command.iter().map(|command| line("       ", command)));
    }
    text
}

fn line(prefix: &str, text: &str) -> String {
    format!("{prefix}{}\n", escape_to_one_line(text))
}
