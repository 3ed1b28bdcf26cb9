//! The planner's decisions, and the plans that users read most often.

use super::*;
use crate::{
    DataDirContents, HostSetup,
    plan::tests::example_plan,
    render_brief,
    rescue::tests::example_survivor,
    setup::{BackupService, FileChange},
};
use etcd_schema::{ClusterId, MemberId};
use hosts::facts::RunClaim;
use std::fmt::Write as _;
use units::Revision;

fn serving(id: u64, revision: i64) -> AgentAnswer {
    let urls = |id: u64| (MemberId(id), vec![format!("http://10.0.0.{id}:2380")]);
    AgentAnswer {
        healthy: true,
        member_id: MemberId(id),
        cluster_id: ClusterId(99),
        version: "3.5.30".to_owned(),
        revision: Revision(revision),
        members: (1..=3).map(|id| (MemberId(id), format!("m{id}"), false)).collect(),
        peer_urls: (1..=3).map(urls).collect(),
        ..AgentAnswer::default()
    }
}

fn stopped(held: DataDirContents) -> AgentAnswer {
    AgentAnswer { disk_revision: held.revision, held: Some(held), ..AgentAnswer::default() }
}

/// Plans for m1, m2 and m3, whose states are the first three words, and a backup at revision 100.
/// The other words change the request, or the first host.
fn plan(words: &str) -> Result<(RecoveryPlan, Review), PlanError> {
    let RecoveryPlan { spec, facts: hosts, mut backup, run, made, .. } = example_plan();
    backup.keys = Some("367".to_owned());
    let mut facts = PlanFacts { backup: Some(backup), ..PlanFacts::default() };
    (facts.cluster.spec, facts.survey.facts) = (spec, hosts);
    (facts.survey.run, facts.survey.taken) = (run, made);
    let mut words = words.split(' ');
    for (id, word) in (1..=3).zip(&mut words) {
        let label = format!("m{id}");
        let data = |revision| example_survivor("", revision, 3, 200).held;
        let answer = match word {
            "up" => serving(id, 150),
            "emptied" => AgentAnswer { raft_index: 9, ..serving(id, 1) },
            "foreign" => AgentAnswer { cluster_id: ClusterId(7), ..serving(id, 120) },
            "denies" => AgentAnswer { denied: true, ..AgentAnswer::default() },
            "silent" => AgentAnswer { may_be_serving: true, ..AgentAnswer::default() },
            "blank" => stopped(DataDirContents { members: [MemberId(9)].into(), ..data(1) }),
            "lost" => AgentAnswer::default(),
            revision => stopped(data(revision.parse().unwrap())),
        };
        let host = facts.survey.facts.get_mut(&label).unwrap();
        host.machine = std::env::consts::ARCH.to_owned();
        host.data.as_mut().unwrap().filled = word != "lost";
        facts.survey.answers.push((label, answer));
    }
    let mut request = PlanRequest { margin: 1000, ..PlanRequest::default() };
    words.for_each(|word| apply(word, &mut request, &mut facts));
    plan_run(&request, &facts)
}

fn apply(word: &str, request: &mut PlanRequest, facts: &mut PlanFacts) {
    let host = facts.survey.facts.get_mut("m1").unwrap();
    let risks = facts.start_risks.entry("m1".to_owned()).or_default();
    match word {
        "allow" => request.allows_healthy = true,
        "at" => {
            let at = crate::RequestedPoint {
                text: "revision:100".into(),
                resolved: "revision:100".into(),
            };
            request.goal = Goal::Backup;
            request.source = Some(RecoveryRequest { at: Some(at), ..RecoveryRequest::default() });
        }
        "no-backup" => facts.backup = None,
        "spooled" => {
            let spooled = source::SpooledChanges { dir: "/spool".into(), revision: Revision(120) };
            facts.backup.as_mut().unwrap().spooled = Some(spooled);
        }
        "deleted" => {
            let baseline = crate::KeyBaseline { point: "b1".to_owned(), keys: 9000 };
            facts.backup.as_mut().unwrap().baseline = Some(baseline);
            let evidence = serde_json::from_str(r#"{"revision": 150, "keys": 3}"#).unwrap();
            facts.survey.answers[0].1.held.as_mut().unwrap().evidence = Some(evidence);
        }
        "files" => request.goal = Goal::Files,
        "from-member" => {
            request.goal = Goal::MemberData(WantedMember::MostRecent, RescueSource::default());
        }
        "replace" | "replace-m9" => {
            let member = word.strip_prefix("replace-").unwrap_or("m1");
            (request.goal, facts.backup) = (Goal::Replacement(member.to_owned()), None);
        }
        "local" => {
            facts.cluster.spec.hosts.truncate(1);
            facts.peers = ["m2", "m3"].map(|name| (name.to_owned(), Vec::new())).into();
        }
        "snapshot-hosts" => facts.cluster.has_snapshot_hosts = true,
        "fourth-member" => {
            let urls = facts.cluster.spec.hosts.iter().flat_map(|host| host.member.clone());
            let urls = urls.map(|member| member.peer_urls).chain([vec!["http://h4:2380".into()]]);
            let members = urls.map(crate::left_out::member_at).collect();
            let member_lists = Some(crate::StoredMembers::of_file("old data", members));
            let listing = crate::ChosenBackup { member_lists, ..Default::default() };
            facts.left_out =
                LeftOut::of_backup(&facts.cluster.spec, &facts.cluster.setups, Some(&listing));
        }
        "suspend-jobs" => {
            request.suspends_jobs = Some(true);
            let clients = "[{systemd: kube-apiserver, ready: 'https://127.0.0.1:6443/readyz'}, \
                           {systemd: kube-controller-manager}]";
            facts.cluster.spec.clients = serde_saphyr::from_str(clients).unwrap();
            facts.kubeconfigs.push(("m1".to_owned(), Err("no admin.conf".to_owned())));
        }
        "kubeconfig" => facts.kubeconfigs.push(("m2".to_owned(), Ok(crate::ApiAccess::default()))),
        "backup-ahead" => facts.stored_revisions = vec![Revision(900)],
        "backup-at-103" => facts.stored_revisions = vec![Revision(103), Revision(145)],
        "no-snapshot" => facts.origin_error = Some("no space left".to_owned()),
        "restored-at-100" => {
            let origin =
                repository::lineage::RestoreOrigin { from: Revision(100), to: Revision(140) };
            facts.origin = Some(origin);
        }
        "serves-elsewhere" => facts.serving_elsewhere = [MemberId(1)].into(),
        "no-program" => risks.program = Some("/usr/bin/etcd".into()),
        "no-address" => risks.addresses = ["192.0.2.1".parse().unwrap()].into(),
        "forced" => risks.forced_by = Some("flags in etcd.service".to_owned()),
        "full" => host.data.as_mut().unwrap().free = 1,
        "locked" => host.lock = Some(RunClaim::parse("r0 of cluster prod")),
        "outdated" => facts.outdated = Some("r0".to_owned()),
        "version-3.6" => facts.cluster.spec.etcd.version = "3.6".parse().ok(),
        "new-hosts" | "reset" => {
            let is_new = word == "new-hosts";
            let change = if is_new { FileChange::Add } else { FileChange::Replace };
            let names = (1..30).map(|number| number.to_string()).chain(["ca".to_owned()]);
            let setup = HostSetup {
                files_from: facts.backup.as_ref().and_then(|it| it.name.as_ref()?.parse().ok()),
                files: names.map(|name| (format!("/pki/{name}.crt").into(), change)).collect(),
                backups: Some(BackupService { needs_init: is_new, ..BackupService::default() }),
                ..HostSetup::default()
            };
            facts.cluster.setups = (1..=3).map(|id| (format!("m{id}"), setup.clone())).collect();
        }
        _ => panic!("unknown word {word}"),
    }
}

#[test]
fn planner_refuses_exactly_the_unsafe_runs() {
    for (words, expected) in [
        ("lost lost lost", ""),
        ("emptied emptied emptied", ""),
        ("up up up", "the cluster is healthy"),
        ("up up up allow", ""),
        ("up up up files new-hosts no-program", ""),
        ("lost up up", "m1 is not serving"),
        ("lost up up allow", "m1 is not serving"),
        ("foreign up up allow", "m1 belongs to a different cluster"),
        ("foreign up up allow at", ""),
        ("lost denies lost", "m2 denied access"),
        ("silent lost lost", "cannot be queried"),
        ("up up up full", "the cluster is healthy"),
        ("up up up full allow", "not enough disk space"),
        ("lost lost lost no-program", "m1: /usr/bin/etcd does not exist"),
        ("lost lost lost no-address", "listen on 192.0.2.1"),
        ("lost lost lost forced", "remove it (flags in etcd.service)"),
        ("lost lost lost forced local", ""),
        ("lost lost lost version-3.6", "etcd.version is 3.6, but etcd on m1, m2, m3 is 3.5."),
        ("lost lost lost fourth-member", ""),
        ("lost lost lost snapshot-hosts", ""),
        ("lost lost lost snapshot-hosts fourth-member", "h4, which the snapshot lacks"),
        ("lost lost lost suspend-jobs", "m1: no admin.conf"),
        ("lost lost lost suspend-jobs kubeconfig", ""),
        ("lost lost lost locked", "r0"),
        ("lost lost lost locked outdated", ""),
        ("150 lost lost", ""),
        ("150 lost lost no-backup", ""),
        ("lost lost lost no-backup", "no backup was specified"),
        ("150 lost lost allow", "a member still has them"),
        ("150 lost lost allow at", ""),
        ("150 denies lost", "m2 denied access"),
        ("150 lost lost spooled", ""),
        ("110 lost lost spooled", "/spool reaches revision 120, but this recovery only 110"),
        ("150 lost lost deleted", "m1 has 3, down from 9000"),
        ("150 lost lost deleted from-member", ""),
        ("150 lost lost from-member", ""),
        ("lost lost lost from-member", "no host has usable data"),
        ("up up up from-member", "the cluster is healthy"),
        ("lost up up replace", ""),
        ("lost up up replace-m9", "no member m9; it has m1, m2, m3"),
        ("lost up up replace serves-elsewhere", "m1 is healthy at"),
        ("lost 150 lost replace", "no quorum"),
        ("lost denies denies replace", "denied access"),
        ("lost up up replace local", ""),
        ("lost up up replace local forced", "--force-new-cluster"),
        ("150 up up replace local", ""),
        ("900 up up replace local", "at revision 150, but m1's data is at 900"),
        ("900 up up replace local allow", ""),
        ("lost up up replace local backup-ahead", "but the repository is at 900"),
        ("100 up up replace local restored-at-100", ""),
        ("103 up up replace local restored-at-100", "m1's data has writes up to 103"),
        ("lost up up replace local restored-at-100 backup-at-103", "the repository has writes"),
        ("lost up up replace local no-snapshot", "no space left"),
        ("lost up up replace local no-snapshot allow", ""),
        ("145 up up replace local restored-at-100", ""),
        ("foreign up up replace local", "m1 is healthy in another cluster"),
    ] {
        let refusal = match plan(words).map(|(_, review)| review.refusals.into_iter().next()) {
            Ok(Some(Refusal::Hosts { held, problems })) => format!("{held:?} {problems:?}"),
            Ok(refusal) => refusal.map(|it| it.to_string()).unwrap_or_default(),
            Err(error) => error.to_string(),
        };
        assert!(refusal.contains(expected), "{words}: {refusal}");
        assert_eq!(refusal.is_empty(), expected.is_empty(), "{words}: {refusal}");
    }
}

fn render(words: &str) -> String {
    let (plan, review) = plan(words).unwrap();
    let rollback = "lifeboat recover rollback prod";
    let mut text = render_brief(&plan, review.refusals.first(), rollback, plan.made);
    review.warnings.iter().for_each(|line| writeln!(text, "warning: {line}").unwrap());
    review.notes.iter().for_each(|line| writeln!(text, "note: {line}").unwrap());
    text
}

#[test]
fn plan_advises_a_start_only_if_the_members_have_all_data() {
    for (words, expected) in [
        ("150 90 lost", true),
        ("150 lost lost", false),
        ("150 blank blank", false),
        ("blank blank blank", false),
        ("20 20 20", false),
    ] {
        assert_eq!(render(words).contains("no data is lost"), expected, "{words}");
    }
}

/// `UPDATE_DOCS=1` rewrites the snapshot.
#[test]
fn typical_plans_fit_a_screen() {
    let mut all = String::new();
    for words in [
        "103 lost lost",
        "103 lost lost at",
        "blank blank blank new-hosts",
        "emptied emptied emptied reset",
        "lost up up replace local",
    ] {
        let text = render(words);
        assert!(text.lines().count() <= 15, "{text}");
        write!(all, "# {words}\n{text}").unwrap();
    }
    let file = "fixtures/plans.txt";
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(file, &all).unwrap();
    }
    assert_eq!(all, std::fs::read_to_string(file).unwrap());
}
