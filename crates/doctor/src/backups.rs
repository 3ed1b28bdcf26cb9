//! The cluster, compared with its backups.

use crate::{
    facts::Observations,
    finding::{Cause, Finding, Step},
};
use jiff::SignedDuration;
use repository::{lineage::is_bump, listing::ReportedLoss};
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
    /// The command that takes a backup, unless the config file has the cluster. It lacks the
    /// connection flags.
    pub backup_command: Option<String>,
}

pub(crate) fn diagnose(seen: &Observations, findings: &mut Vec<Finding>) {
    let Some(BackupFacts { report, command, .. }) = &seen.backups else { return };
    let live = seen.serving().map(|(_, state)| state.revision).max();
    let mut losses = report.clusters.iter().filter_map(|status| find_loss(seen, status, live?));
    findings.extend(losses.next());
    let all = report.clusters.iter().flat_map(|status| &status.attention);
    let problems: Vec<_> = all
        .filter(|it| it.severity == Severity::Problem || it.kind == FindingKind::KeyLoss)
        .collect();
    if !report.protected || !problems.is_empty() {
        findings.push(
            Finding::new(Cause::NoRecentBackup, "the cluster's backups need attention")
                .evidence(problems.iter().map(|problem| problem.message.clone()))
                .cure([Step::run("see the details and their hints", command)]),
        );
    }
}

/// The last backup alone does not show a loss, because a daemon soon backs up an etcd that started empty.
fn find_loss(seen: &Observations, status: &ClusterStatus, live: Revision) -> Option<Finding> {
    if let Some(fallen) = &status.fallen
        && let Some(ReportedLoss { loss, .. }) = fallen.loss.as_deref()
    {
        // The next backup ends the loss of a cluster that has been restored.
        let is_restored = is_bump(fallen.newest_revision, live);
        let backup = seen.invocation.backup_flags.as_deref().unwrap_or_default();
        let mut command = seen.recover_command("run", backup);
        if !loss.is_certain() {
            command = format!("{command} --at {}", loss.name_last_good_point());
        }
        // The cluster has quorum, which only a distribution's printed procedure does not check.
        let flag = if seen.has_only_procedure() { "" } else { " --allow-healthy" };
        let restore = Step::run("restore the last point before the loss", command + flag);
        return (!is_restored).then(|| report_loss(seen, loss.to_string(), restore));
    }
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
    let evidence = format!("it is at revision {live}, but {point} is at revision {revision}");
    // Between clusters, `latest` is decided by time.
    let earlier = (status.fallen.as_ref())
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
    (live < revision).then(|| report_loss(seen, evidence, restore))
}

fn report_loss(seen: &Observations, evidence: String, restore: Step) -> Finding {
    // `recover` resumes configured backups itself. With a cluster file, the flags are a host's.
    let command = seen.backups.as_ref().and_then(|backups| backups.backup_command.as_ref());
    let live = seen.serving().find_map(|(member, _)| member.live.as_ref());
    let text = "then take a backup, which ends the report of the loss";
    let back_up = match command.zip(live).filter(|_| seen.cluster_file.is_none()) {
        Some((command, live)) => Step::run(text, format!("{command} {}", live.client_flags)),
        None => Step::manual(text),
    };
    let confirm = "or, if you reset or rolled back the cluster on purpose, take a backup, and \
                   confirm the change as `lifeboat status` describes";
    Finding::new(Cause::DataLost, "the cluster has lost data that its backups have")
        .evidence([evidence])
        .cure([restore, back_up, Step::manual(confirm)])
}

#[cfg(test)]
mod tests {
    use super::*;
    use repository::listing::FallenRevision;
    use status::{PointSource, RestorablePoint};

    /// The cluster is at revision 100. `fell_from` is the revision of a backup from before a fall.
    fn observe(latest: i64, age_seconds: i64, fell_from: Option<i64>) -> Observations {
        let mut seen = Observations::healthy(1);
        let time = seen.started - SignedDuration::from_secs(age_seconds);
        let id = |revision: i64| format!("{revision:020}-20260101T000000Z").parse().unwrap();
        let status = ClusterStatus {
            cluster: None,
            repository: "r".to_owned(),
            protected: true,
            restorable_until: Some(RestorablePoint {
                time,
                revision: Revision(latest),
                source: PointSource::History,
            }),
            last_backup: None,
            last_verification: None,
            last_drill: None,
            drill: None,
            last_decryption: None,
            attention: Vec::new(),
            notes: Vec::new(),
            peer_urls: Vec::new(),
            backed_up_members: 1,
            fallen: fell_from.map(|revision| FallenRevision {
                loss: None,
                newest: id(1),
                newest_revision: Revision(1),
                newest_started: time,
                highest: id(revision),
                highest_revision: Revision(revision),
                highest_started: time,
            }),
        };
        let report = StatusReport {
            checked_at: time,
            protected: true,
            clusters: vec![status],
            unconfigured: Vec::new(),
        };
        seen.backups = Some(BackupFacts { report, command: String::new(), backup_command: None });
        seen
    }

    #[test]
    fn a_lone_member_is_offered_a_replacement_if_a_backup_lists_others() {
        let mut seen = observe(500, 5, Some(500));
        seen.backups.as_mut().unwrap().report.clusters[0].peer_urls =
            vec!["https://a:2380".to_owned(), "https://b:2380".to_owned()];
        let replace = "lifeboat recover replace all-members.yaml m1 --cluster etcd --discover a,b";
        let restore = "lifeboat recover run c.yaml --backup REPOSITORY_OR_FILE";
        seen.assert_findings("data_lost", &[replace, restore]);
    }

    #[test]
    fn data_is_lost_if_settled_history_or_a_backup_from_before_a_fall_is_ahead() {
        let restore = ["lifeboat recover run c.yaml --backup REPOSITORY_OR_FILE"];
        observe(100, 600, None).assert_findings("", &[]);
        observe(101, 5, None).assert_findings("", &[]);
        observe(101, 600, None).assert_findings("data_lost", &restore);
        observe(500, 5, Some(500)).assert_findings("data_lost", &restore);
        observe(100, 5, Some(500))
            .assert_findings("data_lost", &[])
            .assert_mentions(&["500-20260101T000000Z", "not `latest`"]);
    }
}
