//! The cluster, compared with its backups.

use crate::{
    facts::Observations,
    finding::{Cause, Finding, Step},
};
use status::{Severity, StatusReport};

/// What the repository says about the cluster.
#[derive(Clone, Debug)]
pub struct BackupFacts {
    /// The report for this cluster alone.
    pub report: StatusReport,
    /// The command that prints the report.
    pub command: String,
}

pub(crate) fn diagnose(seen: &Observations, findings: &mut Vec<Finding>) {
    let Some(BackupFacts { report, command }) = &seen.backups else { return };
    let live = seen.serving().map(|(_, state)| state.revision).max();
    let backups = report.clusters.iter().filter_map(|status| status.last_backup);
    // A backup that ended during the examination may be ahead of what the members reported.
    let last = backups.filter(|it| it.finished < seen.started).max_by_key(|it| it.finished);
    if let Some((live, backup)) = live.zip(last).filter(|(live, backup)| *live < backup.revision) {
        findings.push(
            Finding::new(Cause::DataLost, "the cluster has lost data that its last backup has")
                .evidence([format!(
                    "it is at revision {live}, but backup {} is at revision {}",
                    backup.name, backup.revision
                )])
                .cure([
                    Step::manual("if you reset or rolled back the cluster on purpose, only take a new backup"),
                    Step::manual("otherwise, stop `lifeboat serve` and any job that runs `backup` or `prune`"),
                    seen.restore_cluster(),
                ]),
        );
    }
    if !report.protected {
        let problems = report.clusters.iter().flat_map(|status| &status.attention);
        let problems = problems.filter(|problem| problem.severity == Severity::Problem);
        findings.push(
            Finding::new(Cause::NoRecentBackup, "the cluster's backups need attention")
                .evidence(problems.map(|problem| problem.message.clone()))
                .cure([Step::run("see the details and their hints", command)]),
        );
    }
}
