//! The cluster, compared with its backups.

use crate::{
    facts::{MemberFacts, Observations},
    finding::{Cause, Finding, Step, only_if},
    membership::list_former_peers,
};
use advice::Verb;
use jiff::SignedDuration;
use repository::lineage::{BackupSummary, LineRow, Loss, Observation, is_bump, is_mass_deletion};
use status::{ClusterStatus, FindingKind, Severity, StatusReport};
use units::Revision;

/// More recent history may have been recorded after the members were queried, by another host's clock.
const HISTORY_AGE_MIN: SignedDuration = SignedDuration::from_mins(1);

/// What the repository says about the cluster.
#[derive(Clone, Debug)]
pub struct BackupFacts {
    /// The report for this cluster alone.
    pub report: StatusReport,
    /// Whether a backup finds the endpoints in the config file.
    pub is_configured: bool,
}

pub(crate) fn diagnose(seen: &Observations, findings: &mut Vec<Finding>) {
    let Some(BackupFacts { report, .. }) = &seen.backups else { return };
    let live = seen.serving().map(|(_, state)| state.revision).max();
    let mut losses = report.clusters.iter().filter_map(|status| find_loss(seen, status, live?));
    let difference = || report.clusters.iter().find_map(|status| report_difference(seen, status));
    findings.extend(losses.next().or_else(difference));
    let all = report.clusters.iter().flat_map(|status| &status.attention);
    let problems: Vec<_> = all
        .filter(|it| it.severity == Severity::Problem || it.kind == FindingKind::KeyLoss)
        .collect();
    if !report.protected || !problems.is_empty() {
        let lines =
            report.clusters.iter().map(|status| &status.lines).find(|rows| !rows.is_empty());
        let table = lines
            .into_iter()
            .flat_map(|rows| LineRow::format_table(rows, false, report.checked_at));
        findings.push(
            Finding::new(Cause::NoRecentBackup, "the cluster's backups need attention")
                .evidence(problems.iter().map(|problem| problem.message.clone()).chain(table))
                .cure([seen.suggest("see the details and their hints", &Verb::Status.alone())]),
        );
    }
}

/// The last backup alone does not show a loss, because a daemon soon backs up an etcd that started empty.
fn find_loss(seen: &Observations, status: &ClusterStatus, live: Revision) -> Option<Finding> {
    if let Some(fallen) = status.fallen.as_ref().filter(|fallen| fallen.loss.is_some()) {
        // The next backup ends the loss of a cluster that has been restored.
        if is_bump(fallen.newest_revision, live) {
            return None;
        }
        let loss = match &list_losses(status)[..] {
            [] => return None,
            [loss] => *loss,
            several => return Some(ask_for_data(seen, status, several)),
        };
        let good = loss.last_good_revision();
        let point = loss.name_last_good_point();
        let mut cure = restore(seen, status, good, Some(&point));
        if live >= good {
            // The backup after the loss may be of one emptied member, which has rejoined since.
            cure = only_if("doctor still reports the loss after that", cure);
            cure.insert(0, back_up(seen, "take a backup, which compares the data"));
        }
        return Some(report_loss(seen, loss.to_string(), cure));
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
    let restore =
        restore(seen, status, revision, earlier.map(|it| it.highest.to_string()).as_deref());
    let stored = Observation { revision, ..Observation::default() };
    let id = seen.serving().next()?.1.cluster_id.to_string();
    (!backup::is_continued_by(stored, live, &id)).then(|| report_loss(seen, evidence, restore))
}

/// The open losses, the latest first. A copy that runs next to the cluster has taken nothing from it.
fn list_losses(status: &ClusterStatus) -> Vec<&Loss> {
    let open = status.fallen.iter().filter_map(|fallen| fallen.loss.as_deref());
    open.flat_map(|open| open.list()).filter(|loss| !loss.is_parallel).collect()
}

/// Whether etcd's data was exchanged more than once. The last change may have brought it back.
pub(crate) fn has_several_losses(seen: &Observations) -> bool {
    let mut clusters = seen.backups.iter().flat_map(|backups| &backups.report.clusters);
    clusters.any(|status| list_losses(status).len() > 1)
}

/// After several losses, only the user knows which data is the right one.
fn ask_for_data(seen: &Observations, status: &ClusterStatus, losses: &[&Loss]) -> Finding {
    let confirm = suggest_on_cluster(seen, "accept that data", Verb::Confirm);
    let mut finding =
        Finding::new(Cause::DataLost, "the cluster's data was exchanged several times")
            .evidence(losses.iter().rev().map(ToString::to_string))
            .cure([Step::manual("check whether etcd has the right data now")])
            .alternative("it has the right data now", [confirm]);
    for loss in losses.iter().rev() {
        let good = loss.last_good_revision();
        let point = loss.name_last_good_point();
        let BackupSummary { time, counts, .. } = loss.before;
        let condition = format!("you want the data that had {} keys at {time:.0}", counts.keys);
        finding = finding.alternative(&condition, restore(seen, status, good, Some(&point)));
    }
    finding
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

pub(crate) fn back_up(seen: &Observations, text: &str) -> Step {
    suggest_on_cluster(seen, text, Verb::Backup)
}

/// With a cluster file, the connection flags are those of a host, so no command is given.
fn suggest_on_cluster(seen: &Observations, text: &str, verb: Verb) -> Step {
    let live = seen.serving().find_map(|(member, _)| member.live.as_ref());
    match seen.backups.as_ref().zip(live).filter(|_| seen.cluster_file.is_none()) {
        Some((backups, _)) if backups.is_configured => seen.suggest(text, &verb.alone()),
        Some((_, live)) => seen.suggest(text, &verb.alone().and_quoted(&live.client_flags)),
        None => Step::manual(text),
    }
}

/// Brings back the data up to revision `good`, from the source that loses the least.
fn restore(
    seen: &Observations,
    status: &ClusterStatus,
    good: Revision,
    at: Option<&str>,
) -> Vec<Step> {
    let own = seen.listed_members().iter().flat_map(|listed| &listed.peer_urls);
    let is_configured = seen.backups.as_ref().is_some_and(|it| it.is_configured);
    let is_own =
        status.peer_urls.is_empty() || own.into_iter().any(|url| status.peer_urls.contains(url));
    let outside = |it: &&MemberFacts| !seen.serving().any(|(member, _)| member.name == it.name);
    let revision = |member: &&MemberFacts| member.revision();
    let survivor = seen.members.iter().filter(outside).max_by_key(revision);
    let mut steps = if let Some(member) = survivor.filter(|it| revision(it) >= Some(good)) {
        if member.is_serving() {
            // Both clusters accept writes, so each may have some that the other lacks.
            return seen.choose_data(member);
        }
        seen.rebuild_running(member)
    } else {
        // The cluster has quorum, which only a distribution's printed procedure does not check.
        let flag = seen
            .platform()
            .is_none_or(hosts::platform::is_recoverable)
            .then_some("--allow-healthy");
        let command = Verb::Recover.with(at.iter().flat_map(|at| ["--at", at])).and(flag);
        let steps = seen.recover("restore the last point before the loss", command, None, &[]);
        seen.check_restore(steps, good)
    };
    let end = back_up(seen, "take a backup, which ends the report of the loss");
    let restoring = steps.iter().find(|step| step.restores());
    steps.push(Step { only_if: restoring.and_then(|step| step.only_if.clone()), ..end });
    if !is_own && !is_configured {
        let urls = status.peer_urls.join(", ");
        steps = only_if(&format!("this etcd replaces the backups' members at {urls}"), steps);
    }
    let unseen = seen.list_unseen();
    let former = list_former_peers(seen);
    let first = match &seen.members[..] {
        [member] if !former.is_empty() => seen.replace_or_examine(member, &unseen),
        _ => {
            let failed = seen.members.iter().filter(|member| member.is_unseen());
            failed.filter_map(|member| seen.examine_host(member)).collect()
        }
    };
    if first.iter().any(Step::is_checked) {
        return first;
    }
    match first.is_empty() {
        true => steps,
        false => [first, only_if("no member has the lost data", steps)].concat(),
    }
}

/// The revision of the last good point in the repository, and its name unless it is the latest.
/// Returns `None` if the user must choose among several.
pub(crate) fn find_best_point(seen: &Observations) -> Option<(Revision, Option<String>)> {
    let find = |status: &ClusterStatus| match list_losses(status)[..] {
        [] => Some((status.restorable_until?.revision, None)),
        [loss] => Some((loss.last_good_revision(), Some(loss.name_last_good_point()))),
        _ => None,
    };
    seen.backups.as_ref()?.report.clusters.iter().filter_map(find).max()
}

fn report_loss(seen: &Observations, evidence: String, cure: Vec<Step>) -> Finding {
    Finding::new(Cause::DataLost, "the cluster has lost data that its backups have")
        .evidence([evidence])
        .cure(cure)
        .alternative(
            "you reset or rolled back the cluster on purpose",
            [suggest_on_cluster(
                seen,
                "accept the data that it has now, with `lifeboat confirm`",
                Verb::Confirm,
            )],
        )
}

#[cfg(test)]
mod tests {
    use super::*;
    use repository::listing::{FallenRevision, ReportedLoss};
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
            checks: Vec::new(),
            restorable_until: Some(RestorablePoint {
                time,
                revision: Revision(latest),
                source: PointSource::History,
            }),
            lag: None,
            compared: None,
            lines: Vec::new(),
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
        seen.backups = Some(BackupFacts { report, is_configured: true });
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
    fn cluster_that_may_have_its_data_back_is_backed_up_before_a_restore() {
        use repository::lineage::{BackupSummary, Evidence, KeyCounts, Loss, LossKind};
        for (good, backs_up_first) in [(100, true), (101, false)] {
            let mut seen = observe(good, 5, Some(good));
            let status = &mut seen.backups.as_mut().unwrap().report.clusters[0];
            let fallen = status.fallen.as_mut().unwrap();
            let (time, counts) = (fallen.newest_started, KeyCounts { keys: 1, leased_keys: None });
            let summary = |backup, revision| BackupSummary { backup, time, revision, counts };
            let loss = Loss {
                kind: LossKind::Reset,
                evidence: Evidence::Keys,
                before: summary(fallen.highest, fallen.highest_revision),
                after: summary(fallen.newest, fallen.newest_revision),
                restored: None,
                history: None,
                is_parallel: false,
            };
            let reported = ReportedLoss { loss, earlier: Vec::new() };
            fallen.loss = Some(Box::new(reported));
            let status = &seen.backups.as_ref().unwrap().report.clusters[0];
            let cure = find_loss(&seen, status, Revision(100)).unwrap().cure;
            let restore = cure.iter().find(|it| it.restores()).unwrap();
            assert_eq!(cure[0].text.starts_with("take a backup"), backs_up_first, "{cure:?}");
            assert_eq!(restore.only_if.is_some(), backs_up_first, "{cure:?}");
        }
    }

    #[test]
    fn after_two_losses_the_user_chooses_the_data() {
        use repository::lineage::{Evidence, KeyCounts, LossKind};
        let summary = |revision: i64| BackupSummary {
            backup: format!("{revision:020}-20260101T000000Z").parse().unwrap(),
            time: jiff::Timestamp::UNIX_EPOCH,
            revision: Revision(revision),
            counts: KeyCounts { keys: revision.unsigned_abs(), leased_keys: None },
        };
        let loss = |before, after| Loss {
            kind: LossKind::Reset,
            evidence: Evidence::Keys,
            before: summary(before),
            after: summary(after),
            restored: None,
            history: None,
            is_parallel: false,
        };
        let mut seen = observe(100, 5, Some(500));
        let fallen = seen.backups.as_mut().unwrap().report.clusters[0].fallen.as_mut().unwrap();
        let losses = ReportedLoss { loss: loss(500, 100), earlier: vec![loss(90, 500)] };
        fallen.loss = Some(losses.into());
        let diagnosis = crate::Diagnosis::of(&seen);
        let cure = &diagnosis.findings[0].cure;
        assert!(cure.iter().all(|step| step.command.is_none() || step.only_if.is_some()));
        diagnosis.assert_mentions(&["right data now", "--at 90-", "--at 500-"]);
        assert_eq!(find_best_point(&seen), None);
    }

    #[test]
    fn a_lone_member_is_offered_a_replacement_if_a_backup_lists_others() {
        let mut seen = observe(500, 5, Some(500));
        seen.backups.as_mut().unwrap().report.clusters[0].peer_urls =
            vec!["https://a:2380".to_owned(), "https://b:2380".to_owned()];
        let replace = "lifeboat recover replace";
        let restore = "lifeboat recover run c.yaml --allow-healthy";
        let examine = "lifeboat doctor";
        seen.assert_findings("data_lost", &[examine, examine, replace, restore]);
    }

    #[test]
    fn data_is_lost_if_settled_history_or_a_backup_from_before_a_fall_is_ahead() {
        let restore = ["lifeboat recover run c.yaml --allow-healthy"];
        observe(100, 600, None).assert_findings("", &[]);
        observe(101, 5, None).assert_findings("", &[]);
        observe(101, 600, None).assert_findings("data_lost", &restore);
        observe(500, 5, Some(500)).assert_findings("data_lost", &restore);
        let earlier = format!(
            "lifeboat recover run c.yaml --at {:020}-20260101T000000Z --allow-healthy",
            500
        );
        observe(100, 5, Some(500)).assert_findings("data_lost", &[&earlier]);
    }

    #[test]
    fn no_member_is_told_to_join_a_cluster_that_has_lost_its_data() {
        for (revision, source) in
            [(1, "--allow-healthy"), (200, "--allow-healthy"), (500, "--from-member m3")]
        {
            let mut seen = Observations {
                backups: observe(500, 600, None).backups,
                ..Observations::healthy(3)
            };
            let state = seen.states_mut().last().unwrap();
            (state.cluster_id, state.revision) = (etcd_schema::ClusterId(2), Revision(revision));
            if revision == 500 {
                let cure = &crate::Diagnosis::of(&seen).findings[0].cure;
                let is_choice = |it: &Step| it.command.is_none() || it.only_if.is_some();
                assert!(cure.iter().all(is_choice), "both clusters accept writes: {cure:?}");
                seen.fail(2, crate::live::FaultKind::Stalled);
            }
            let restore = format!("lifeboat recover run c.yaml {source}");
            let found = seen.assert_findings("data_lost, other_cluster m3", &[&restore]);
            assert_eq!(
                (found.findings[1].follows_from, found.findings[1].cure.len()),
                (Some(Cause::DataLost), 0)
            );
        }
    }
}
