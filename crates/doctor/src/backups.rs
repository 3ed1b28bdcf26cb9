//! The cluster, compared with its backups.

use crate::{
    facts::Observations,
    finding::{Cause, Finding, Step},
};
use jiff::SignedDuration;
use status::{ClusterStatus, FindingKind, Severity, StatusReport};
use units::Revision;

/// More recent history may have been recorded after the members were queried, by another host's clock.
const HISTORY_AGE_MIN: SignedDuration = SignedDuration::from_mins(1);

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
    let mut losses = report.clusters.iter().filter_map(|status| find_loss(seen, status, live?));
    findings.extend(losses.next());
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

/// The last backup alone does not show a loss, because a daemon soon backs up an etcd that started empty.
fn find_loss(seen: &Observations, status: &ClusterStatus, live: Revision) -> Option<Finding> {
    // A backup that ended during the examination may be ahead of what the members reported.
    let last = status.last_backup.filter(|it| it.finished < seen.started);
    let has_fallen = status.find(FindingKind::RevisionFell).is_some();
    let latest = status.restorable_until;
    let settled = latest.filter(|it| has_fallen || it.time + HISTORY_AGE_MIN < seen.started);
    let stored = [
        settled.map(|it| (it.revision, "the latest restorable point".to_owned())),
        last.map(|it| (it.revision, format!("backup {}", it.name))),
        status.fallen.as_ref().map(|it| (it.highest_revision, format!("backup {}", it.highest))),
    ];
    let (revision, point) = stored.into_iter().flatten().max_by_key(|(revision, _)| *revision)?;
    // Under a new cluster ID, `latest` selects the cluster that has lost the data.
    let earlier = status
        .fallen
        .as_ref()
        .filter(|fallen| latest.is_some_and(|latest| latest.revision < fallen.highest_revision));
    let restore = earlier.map_or_else(
        || seen.restore_cluster(),
        |fallen| {
            Step::manual(format!(
                "restore backup {}, or a later time before the loss, but not `latest` (see docs/runbook.md)",
                fallen.highest
            ))
        },
    );
    (live < revision).then(|| {
        Finding::new(Cause::DataLost, "the cluster has lost data that its backups have")
            .evidence([format!("it is at revision {live}, but {point} is at revision {revision}")])
            .cure([
                Step::manual(
                    "if you reset or rolled back the cluster on purpose, only take a new backup and check `lifeboat status`",
                ),
                Step::manual("otherwise, stop `lifeboat serve` and any job that runs `backup` or `prune`"),
                restore,
            ])
    })
}
