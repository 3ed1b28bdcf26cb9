//! Judges one cluster in one repository.

use crate::{
    Check, CheckKind, ClusterStatus, Continuity, Evidence, Expectations, Finding, FindingKind,
    PointSource, RestorablePoint, Severity, backups,
    checks::{Observation, Observations},
    comparison, drills, history, lines, writers,
};
use advice::{Selection, advise};
use jiff::{SignedDuration, Timestamp};
use repository::{BackupId, ClusterName, lineage::SeveralLines, reports::WriterReport};
use settings::Schedule;
use units::ago;

/// How long a scheduled verification or drill may take.
const RUN_GRACE: SignedDuration = SignedDuration::from_hours(1);

/// Returns the findings and the verdict at `now`, which may be later than the evidence.
pub fn judge(
    cluster: &ClusterName,
    repository: &str,
    evidence: &Evidence,
    expected: &Expectations,
    now: Timestamp,
) -> ClusterStatus {
    let mut attention = list_findings(evidence, &evidence.reports, expected, now);
    let restorable_until = find_restorable_point(evidence, &attention, now);
    let checks = list_checks(evidence, restorable_until, &mut attention);
    let selection = Selection::default().with("cluster", [cluster.as_str()]);
    attention.iter_mut().for_each(|finding| finding.help = finding.help.selecting(&selection));
    let mut notes = evidence.notes.clone();
    if evidence.last_backup.is_some() && !evidence.is_key_checked {
        notes.push(match evidence.last_decryption {
            Some(time) => format!("a recovery needs the private key; a backup was last decrypted {}", ago(time, now)),
            None => "a recovery needs the private key; no verification or drill has decrypted a backup with it".to_owned(),
        });
    }
    notes.extend(evidence.running.as_ref().and_then(comparison::describe_uncompared));
    let has_other_data = attention.iter().any(|finding| {
        matches!(finding.kind, FindingKind::ClusterChanged | FindingKind::ClusterSplit)
            || has_several_pasts(finding)
    });
    let continued = restorable_until.filter(|_| !has_other_data).and_then(|point| {
        match evidence.doubt.filter(|_| point.source == PointSource::Backup) {
            Some(doubt) => Some(RestorablePoint { time: doubt.complete_until?, ..point }),
            None => Some(point),
        }
    });
    ClusterStatus {
        restorable_until,
        lag: continued
            .and_then(|point| comparison::measure_lag(point, evidence.running.as_ref(), now)),
        compared: find_continuity(evidence, &attention),
        last_backup: evidence.last_backup,
        last_verification: evidence.last_verification,
        last_drill: evidence.last_passed_drill,
        drill: evidence.drill,
        last_decryption: evidence.last_decryption,
        notes,
        lines: evidence.lines.as_ref().map(SeveralLines::to_rows).unwrap_or_default(),
        fallen: evidence.fallen.clone(),
        peer_urls: evidence.peer_urls.clone(),
        backed_up: evidence.backed_up.clone(),
        ..ClusterStatus::new(Some(cluster.clone()), repository, checks, attention)
    }
}

/// The findings about stored data, and those that time has caused since it was listed.
pub(crate) fn list_findings(
    evidence: &Evidence,
    reports: &[WriterReport],
    expected: &Expectations,
    now: Timestamp,
) -> Vec<Finding> {
    let mut attention = evidence.findings.clone();
    if let Some(several) = &evidence.lines {
        lines::report_lines(&mut attention, several);
    }
    if let Some(last) = evidence.last_backup {
        let since = evidence.since.unwrap_or(last.finished);
        if !evidence.is_idle {
            let stale = backups::check_age(last.finished, expected, now);
            attention.extend(stale.or_else(|| evidence.doubt?.check_age(expected, now)));
        }
        attention.extend(history::check_capture(evidence, expected));
        if let Some(schedule) = &expected.verify {
            attention.extend(check_verification(schedule, evidence.last_verification, since, now));
        }
        if let Some(schedule) = &expected.drill {
            attention.extend(drills::check_age(evidence, schedule, since, now));
        }
    } else if !evidence.has(FindingKind::RepositoryError)
        && !evidence.has(FindingKind::BackupDamaged)
    {
        // With either of those, there may be a backup that could not be read.
        attention.push(backups::report_no_backup("the repository has no backup of this cluster"));
    }
    if let Some(error) = &evidence.prune_error {
        let help = advise!("check that the credentials may delete objects, or set `prune: false`");
        let message = format!("retention is not applied, because pruning keeps failing: {error}");
        attention.push(Finding::warning(FindingKind::PruneFailing, message, help));
    }
    attention.extend(comparison::check_running(evidence, expected, now));
    writers::add_reported(&mut attention, reports, evidence.running.as_ref(), expected, now);
    // That finding says more about the same change, and a further backup would not end it.
    if attention.iter().any(has_several_pasts) {
        attention.retain(|finding| finding.kind != FindingKind::ClusterChanged);
    }
    attention
}

/// Whether the repository itself shows that `latest` need not be the running cluster's data.
fn has_several_pasts(finding: &Finding) -> bool {
    finding.is_about_lines() && finding.severity == Severity::Problem
}

fn find_continuity(evidence: &Evidence, attention: &[Finding]) -> Option<(BackupId, Continuity)> {
    let (stored, running) = (evidence.stored.as_ref()?, evidence.running.as_ref()?.position()?);
    let has_changed = attention.iter().any(|finding| finding.kind == FindingKind::ClusterChanged);
    let continuity = match has_changed {
        true if running.revision < stored.revision => Continuity::Behind,
        true => Continuity::Replaced,
        false if attention.iter().any(has_several_pasts) => return None,
        false => Continuity::Continues,
    };
    Some((stored.base.id, continuity))
}

fn find_restorable_point(
    evidence: &Evidence,
    attention: &[Finding],
    now: Timestamp,
) -> Option<RestorablePoint> {
    // After a fall or damage, `latest` restores earlier data than the capture records.
    let is_cut_off = attention.iter().any(|finding| {
        finding.severity == Severity::Problem
            && matches!(finding.kind, FindingKind::RevisionFell | FindingKind::HistoryDamaged)
    });
    let captured = evidence.capture.latest.filter(|_| !is_cut_off && !evidence.is_unreadable);
    let captured = captured.map(|latest| RestorablePoint {
        time: latest.time,
        revision: latest.revision,
        source: PointSource::History,
    });
    evidence
        .latest_point
        .into_iter()
        .chain(captured)
        .max_by_key(|point| (!backups::is_future(point.time, now), point.time))
}

/// Evaluates the checks. If only missing evidence is against the cluster, adds a finding that says
/// so, because exit codes, hooks and alerts follow from findings.
fn list_checks(
    evidence: &Evidence,
    restorable_until: Option<RestorablePoint>,
    attention: &mut Vec<Finding>,
) -> Vec<Check> {
    let mut observed = Observations::new();
    let mut absent = "there is no backup";
    if let Some(last) = evidence.last_backup {
        observed.clone_from(&evidence.observed);
        absent = "there is no evidence yet";
        let recent = match restorable_until.filter(|point| point.source == PointSource::History) {
            Some(point) => {
                let reason = format!("backup {}, and history after it", last.name);
                Observation::Seen(reason, point.time.max(last.finished))
            }
            None => Observation::Seen(format!("backup {}", last.name), last.finished),
        };
        observed.insert(CheckKind::Recent, recent);
    } else if evidence.has(FindingKind::RepositoryError) {
        absent = "the repository was not read";
    }
    let checks = Check::list(&observed, attention, absent);
    let has_problem = attention.iter().any(|finding| finding.severity == Severity::Problem);
    if let Some(open) = checks.iter().find(|check| !check.is_sufficient()).filter(|_| !has_problem)
    {
        let message = format!("nothing shows that {}: {}", open.name.title(), open.reason);
        let help = advise!("run `lifeboat backup`, and then `lifeboat verify`");
        attention.push(Finding::problem(FindingKind::BackupUnverified, message, help));
    }
    checks
}

/// Whether two runs were due after `last`. One missed run is tolerated.
pub(crate) fn is_overdue(schedule: &Schedule, last: Timestamp, now: Timestamp) -> bool {
    let second_slot = schedule.after(last).and_then(|first| schedule.after(first));
    second_slot.is_some_and(|slot| now.duration_since(slot) > RUN_GRACE)
}

fn check_verification(
    schedule: &Schedule,
    last: Option<Timestamp>,
    since: Timestamp,
    now: Timestamp,
) -> Option<Finding> {
    is_overdue(schedule, last.unwrap_or(since), now).then(|| {
        let message = match last {
            Some(last) => format!("the last clean verification was {}", ago(last, now)),
            None => "no scheduled verification has succeeded".to_owned(),
        };
        let help = advise!("run `lifeboat verify`, and check the log of `lifeboat serve`");
        Finding::problem(FindingKind::VerificationOverdue, message, help)
    })
}
