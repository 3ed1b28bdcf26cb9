//! Findings about several open timelines.

use crate::{ClusterFacts, Finding, FindingKind, Severity};
use ::history::RestorePoint;
use advice::advise;
use futures::FutureExt;
use jiff::Timestamp;
use repository::{
    history::BASE_SKEW_MAX,
    lineage::{LineKind, Losses, SeveralLines, SharedName},
};

/// Asks the code that selects a point, but only if history has continued below the revision of the
/// last backup. A segment that cannot be read shows nothing.
pub(crate) async fn find_contradiction(
    ClusterFacts { listing, catalog, access, .. }: &ClusterFacts,
    now: Timestamp,
) -> Option<SeveralLines> {
    let last = &listing.backups.first()?.manifest;
    let end = catalog.timeline_of_cluster(last.etcd.cluster_id.as_deref()?)?.last_segment()?;
    let has_continued = end.until.duration_since(last.history_time()) > BASE_SKEW_MAX;
    if !has_continued || end.revisions.last >= last.etcd.revision {
        return None;
    }
    let chosen = access.choose_point(&RestorePoint::Latest, now, &|_| {}).boxed().await.ok()?;
    chosen.several_lines.map(|several| *several)
}

/// Reports a copy of the cluster that only a loss or the history reveals.
pub(crate) fn check_copies(facts: &ClusterFacts, losses: &Losses) -> Option<Finding> {
    let message = match losses.list_open().rfind(|loss| loss.is_parallel) {
        Some(loss) => loss.to_string(),
        None if facts.contradiction.is_some() && losses.find_reported().is_none() => {
            "history shows a lower revision after the last backup, which may be a clone's"
                .to_owned()
        }
        None => return None,
    };
    Some(Finding::problem(FindingKind::ClusterNameShared, message, SharedName::advise()))
}

/// The finding for lines that no other check has reported.
fn explain_lines(several: &SeveralLines) -> Finding {
    if several.lines.iter().any(|line| line.kind == LineKind::Returned) {
        let message = "the last backup has the data of a restore that was rolled back";
        let help = advise!("run `lifeboat backup`; until then, a restore must name its point");
        return Finding::problem(FindingKind::BackupStale, message, help);
    }
    let message = "a restore must name its point";
    Finding::problem(FindingKind::ClusterNameShared, message, SharedName::advise())
}

/// Starts each finding that has caused the lines with the same sentence. If a restore of `latest`
/// would ask, that is a problem, whatever the cause.
pub(crate) fn report_lines(findings: &mut Vec<Finding>, several: &SeveralLines) {
    let has_problem =
        findings.iter().any(|found| found.is_about_lines() && found.severity == Severity::Problem);
    if !has_problem && !several.needs_no_choice() {
        match findings.iter_mut().find(|finding| finding.is_about_lines()) {
            Some(warning) => warning.severity = Severity::Problem,
            None => findings.push(explain_lines(several)),
        }
    }
    for finding in findings.iter_mut().filter(|finding| finding.is_about_lines()) {
        finding.message = format!("{}: {}", several.headline(), finding.message);
    }
}
