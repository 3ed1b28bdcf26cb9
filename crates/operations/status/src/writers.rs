//! Shares each writer's knowledge through the repository, so that all front ends give one verdict.

use crate::{
    Evidence, Expectations, ExpectedHistory, Finding, FindingKind, RunningCluster, Severity,
    comparison::{advise_blocked, advise_change, advise_split},
    judge::list_findings,
    running::ClusterState,
};
use advice::advise;
use jiff::Timestamp;
use repository::reports::WriterReport;
use std::time::Duration;
use strum::VariantArray;
use units::ago;

impl FindingKind {
    /// Whether it concerns every host, although the repository does not show it.
    fn is_about_running_cluster(self) -> bool {
        matches!(self, Self::ClusterChanged | Self::ClusterSplit | Self::BackupBlocked)
    }

    /// Whether only a reader with the settings can find it. Each such reader checks for itself.
    fn needs_settings(self) -> bool {
        matches!(
            self,
            Self::KeyMissing
                | Self::KeyMismatch
                | Self::Unauthenticated
                | Self::SheetOutdated
                | Self::EncryptionKeyMissing
                | Self::IncludeMissing
                | Self::VerificationOverdue
                | Self::DrillOverdue
        )
    }
}

impl Expectations {
    /// The limits that the writers have, for a reader without settings. The strictest one counts.
    pub(crate) fn reported(reports: &[WriterReport]) -> Self {
        let segment_age = reports.iter().filter_map(|report| report.segment_age_seconds).min();
        let stale_after = reports.iter().map(|report| report.stale_after_seconds).min();
        let history = match segment_age {
            Some(seconds) => ExpectedHistory::Enabled(Duration::from_secs(seconds)),
            None if reports.is_empty() => ExpectedHistory::Unknown,
            None => ExpectedHistory::Disabled,
        };
        Self { history, stale_after: stale_after.map(Duration::from_secs), ..Self::default() }
    }
}

/// Adds the problems that writers have reported, unless the reader has found them itself.
pub(crate) fn add_reported(
    findings: &mut Vec<Finding>,
    reports: &[WriterReport],
    running: Option<&RunningCluster>,
    expected: &Expectations,
    now: Timestamp,
) {
    let is_unreachable =
        running.is_some_and(|running| matches!(running.state, ClusterState::Unreachable(_)));
    for report in reports {
        let is_own = expected.writer.as_ref() == Some(&report.writer);
        for (name, message) in &report.problems {
            let known = FindingKind::VARIANTS.iter().find(|kind| kind.name() == name);
            // A problem that only a later release knows must still count.
            let kind = known.copied().unwrap_or(FindingKind::BackupBlocked);
            let applies = match kind {
                // It can become invisible as the cluster is written to, so only a backup ends it.
                FindingKind::ClusterChanged => true,
                // A writer that has restarted does not know how long its outage has lasted.
                FindingKind::BackupBlocked if is_own => is_unreachable,
                _ if is_own => false,
                _ => kind.is_about_running_cluster() || expected.schedule.is_none(),
            };
            let is_found =
                findings.iter().any(|own| own.kind == kind && own.severity == Severity::Problem);
            if applies && !is_found {
                findings.retain(|warning| warning.kind != kind);
                let age = ago(report.observed, now);
                let message = match is_own {
                    true => message.clone(),
                    false => format!("{message} (reported by {} {age})", report.writer),
                };
                findings.push(report_problem(kind, message));
            }
        }
    }
}

/// A hint is never taken from the repository, because users run its commands.
fn report_problem(kind: FindingKind, message: String) -> Finding {
    let help = match kind {
        FindingKind::ClusterChanged => advise_change(),
        FindingKind::ClusterSplit => advise_split(),
        FindingKind::BackupBlocked => advise_blocked(),
        _ => advise!("check the status of that host or schedule, which has the remedy"),
    };
    Finding::problem(kind, message, help)
}

impl Evidence {
    /// Whether a report is due that has not been tried. One that has failed waits for the next listing.
    pub fn has_new_report(&self, expected: &Expectations, now: Timestamp) -> bool {
        let is_new =
            |due| self.attempted_report.as_ref().is_none_or(|tried| !tried.is_equivalent(&due));
        self.find_due_report(expected, now).is_some_and(is_new)
    }

    /// Returns the report that is due, and records the attempt to store it.
    pub fn take_report(&mut self, expected: &Expectations, now: Timestamp) -> Option<WriterReport> {
        self.attempted_report = self.find_due_report(expected, now);
        self.attempted_report.clone()
    }

    /// The report that this writer must store, unless the repository has it.
    fn find_due_report(&self, expected: &Expectations, now: Timestamp) -> Option<WriterReport> {
        let (writer, last) = (expected.writer.clone()?, self.last_backup?);
        let mut report = WriterReport::new(writer, last.name, now);
        report.stale_after_seconds = expected.age_limit(last.finished).unsigned_abs().as_secs();
        if let ExpectedHistory::Enabled(age) = expected.history {
            report.segment_age_seconds = Some(age.as_secs());
        }
        // What other writers have reported is not repeated, or they could never withdraw it.
        let own = self.reports.iter().position(|stored| stored.writer == report.writer);
        let own = own.map_or(&[][..], |at| &self.reports[at..=at]);
        for Finding { kind, severity, message, .. } in list_findings(self, own, expected, now) {
            // A suspended schedule has no limit for history, from which a reader could find this.
            let is_suspended =
                kind == FindingKind::HistoryBehind && report.segment_age_seconds.is_none();
            if severity == Severity::Problem
                && (kind.is_about_running_cluster() || kind.needs_settings() || is_suspended)
            {
                report.problems.insert(kind.name().to_owned(), message);
            }
        }
        own.iter().all(|stored| !stored.is_equivalent(&report)).then_some(report)
    }

    /// Records a report that this process has stored.
    pub fn record_report(&mut self, report: WriterReport) {
        if self.last_backup.is_some_and(|last| last.name == report.backup) {
            self.reports.retain(|stored| stored.writer != report.writer);
            self.reports.push(report);
        }
    }
}
