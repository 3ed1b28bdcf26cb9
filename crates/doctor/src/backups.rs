//! The cluster, compared with its backups.

use crate::{
    facts::Observations,
    finding::{Cause, Finding, Step},
};
use jiff::SignedDuration;
use repository::{
    lineage::{Observation, is_bump, is_mass_deletion},
    listing::ReportedLoss,
};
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
    /// The command that takes a backup, without connection flags.
    pub backup_command: String,
    /// Whether that command finds the endpoints in the config file.
    pub is_configured: bool,
}

pub(crate) fn diagnose(seen: &Observations, findings: &mut Vec<Finding>) {
    let Some(BackupFacts { report, command, .. }) = &seen.backups else { return };
    let live = seen.serving().map(|(_, state)| state.revision).max();
    let mut losses = report.clusters.iter().filter_map(|status| find_loss(seen, status, live?));
    let difference = || report.clusters.iter().find_map(|status| report_difference(seen, status));
    findings.extend(losses.next().or_else(difference));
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
        let mut finding = report_loss(seen, loss.to_string(), restore);
        if live >= loss.last_good_revision() {
            // The backup after the loss may be of one emptied member, which has rejoined since.
            let first = "first take a backup, and continue only if doctor still reports the loss";
            finding.cure.insert(0, back_up(seen, first));
        }
        return (!is_restored).then_some(finding);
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
    let stored = Observation { revision, ..Observation::default() };
    let id = seen.serving().next()?.1.cluster_id.to_string();
    (!backup::is_continued_by(stored, live, &id)).then(|| report_loss(seen, evidence, restore))
}

/// Only a backup can compare the data of a cluster that has passed its old revision.
fn report_difference(seen: &Observations, status: &ClusterStatus) -> Option<Finding> {
    let (backed_up, (_, live)) = (status.backed_up.as_ref()?, seen.serving().next()?);
    let id = live.cluster_id.to_string();
    let is_restored = is_bump(status.last_backup?.revision, live.revision);
    let other_id = backed_up.id.as_ref().filter(|it| **it != id && !is_restored);
    let other_id = other_id.map(|it| format!("it has cluster ID {id}, and the backup {it}"));
    let keys = live.load.keys.filter(|keys| is_mass_deletion(backed_up.lasting_keys, *keys));
    let keys =
        keys.map(|it| format!("it has {it} keys, and the backup {}", backed_up.lasting_keys));
    let evidence: Vec<_> = other_id.into_iter().chain(keys).collect();
    let text = "take a backup, which reports any loss and keeps the point before it";
    (!evidence.is_empty()).then(|| {
        Finding::new(Cause::NoRecentBackup, "the cluster differs from its last backup")
            .evidence(evidence)
            .cure([back_up(seen, text)])
    })
}

/// With a cluster file, the connection flags are those of a host, so no command is given.
pub(crate) fn back_up(seen: &Observations, text: &str) -> Step {
    let live = seen.serving().find_map(|(member, _)| member.live.as_ref());
    match seen.backups.as_ref().zip(live).filter(|_| seen.cluster_file.is_none()) {
        Some((backups, _)) if backups.is_configured => Step::run(text, &backups.backup_command),
        Some((backups, live)) => {
            Step::run(text, format!("{} {}", backups.backup_command, live.client_flags))
        }
        None => Step::manual(text),
    }
}

fn report_loss(seen: &Observations, evidence: String, restore: Step) -> Finding {
    let back_up = back_up(seen, "then take a backup, which ends the report of the loss");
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
            backed_up: None,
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
        seen.backups = Some(BackupFacts {
            report,
            command: String::new(),
            backup_command: String::new(),
            is_configured: true,
        });
        seen
    }

    #[test]
    fn another_id_or_far_fewer_keys_than_the_last_backup_are_a_warning() {
        for (id, keys, findings) in
            [("1", 60, ""), ("2", 100, "no_recent_backup"), ("1", 3, "no_recent_backup")]
        {
            let mut seen = observe(100, 5, None);
            seen.states_mut().for_each(|state| state.load.keys = Some(keys));
            let status = &mut seen.backups.as_mut().unwrap().report.clusters[0];
            let name = format!("{:020}-20260101T000000Z", 90).parse().unwrap();
            let (finished, revision) = (jiff::Timestamp::MIN, Revision(90));
            status.last_backup =
                Some(status::LastBackup { name, finished, revision, bytes: 1, stored_bytes: 1 });
            status.backed_up = Some(status::BackedUpCluster {
                id: Some(id.into()),
                members: 1,
                lasting_keys: 100,
            });
            seen.assert_findings(findings, &[]);
        }
    }

    #[test]
    fn a_lone_member_is_offered_a_replacement_if_a_backup_lists_others() {
        let mut seen = observe(500, 5, Some(500));
        seen.backups.as_mut().unwrap().report.clusters[0].peer_urls =
            vec!["https://a:2380".to_owned(), "https://b:2380".to_owned()];
        let replace = "lifeboat recover replace";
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
