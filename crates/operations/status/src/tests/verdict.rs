//! The list of checks: what each needs, and that nothing but evidence improves the verdict.

use super::*;
use crate::{checks::Observation, sample::has_failed_to_read};
use advice::Advice;
use proptest::{prelude::*, sample::select};
use std::{collections::BTreeSet, fs};
use stores::testing::faulty;
use strum::VariantArray;

/// The results in the order of the list: `+` has passed, `-` has failed, and `?` was not checked.
fn results(status: &ClusterStatus) -> String {
    let symbol = |check: &Check| match check.result {
        CheckResult::Passed => '+',
        CheckResult::NotChecked => '?',
        CheckResult::Failed => '-',
    };
    status.checks.iter().map(symbol).collect()
}

#[tokio::test]
async fn warning_does_not_hide_that_there_is_no_backup() {
    let expected = expect(PLAIN);
    let mut evidence = Stored::new().await.evidence(&expected).await;
    evidence.findings.extend(report_obstacles("etcd has no volume"));
    let status = judge_after(0, &evidence, &expected);
    assert_eq!(names(&status), ["no_backup", "(host_unsupported)"]);
    assert_eq!(results(&status), "-????");
}

/// A backup, and three segments after it.
async fn store_history() -> (Stored, [PathBuf; 3]) {
    let stored = Stored::new().await;
    let timeline = stored.timeline(1, HOUR);
    stored.backup(10, HOUR);
    let parts = [([10, 20], [HOUR, 40]), ([20, 30], [40, 20]), ([30, 40], [20, 0])];
    let paths = parts.map(|(revisions, ages)| stored.segment(timeline, revisions, ages));
    (stored, paths)
}

#[tokio::test]
async fn damage_at_either_end_of_history_is_a_problem_until_there_is_a_new_base() {
    for index in [0, 2] {
        let (stored, paths) = store_history().await;
        assert_eq!(results(&stored.status(HISTORY).await), "+++?+");
        fs::write(&paths[index], "rubbish").unwrap();
        let status = stored.status(HISTORY).await;
        assert_eq!(names(&status), ["history_damaged"], "{index}");
        assert_eq!(results(&status), "+-+?+");
        assert_eq!(status.restorable_until.unwrap().source, PointSource::Backup);
        stored.backup(40, 0);
        assert!(stored.status(HISTORY).await.protected, "{index}");
    }
}

#[tokio::test]
async fn empty_segment_in_the_middle_of_history_is_a_problem() {
    let (stored, paths) = store_history().await;
    fs::write(&paths[1], "").unwrap();
    assert_eq!(stored.findings(HISTORY).await, ["history_damaged"]);
}

#[tokio::test]
async fn failed_read_of_the_backup_or_of_any_segment_in_a_directory_is_a_problem() {
    let (mut stored, _) = store_history().await;
    let (store, faults) = faulty(stored.repository.store().clone());
    stored.repository = Repository::open(store).await.unwrap();
    let start = faults.log().len();
    assert_eq!(stored.findings(HISTORY).await, OK);
    let operations = faults.log().split_off(start);
    let is_data = |operation: &str| operation.ends_with(".log") || operation.ends_with("/db.zst");
    let reads = (1..).zip(&operations).filter(|(_, operation)| is_data(operation));
    assert_eq!(BTreeSet::from_iter(reads.clone().map(|(_, operation)| operation)).len(), 4);
    for (number, operation) in reads {
        faults.fail_at(faults.operations() + number);
        assert_eq!(stored.findings(HISTORY).await, ["repository_error"], "{operation}");
    }
}

#[tokio::test]
async fn drill_or_verification_that_failed_to_read_widens_the_sample_until_the_next_base() {
    for failed in ["nothing", "drill", "verification"] {
        let (stored, _) = store_history().await;
        let prod = "prod".parse().unwrap();
        let base = BackupId::new(10, before(HOUR));
        if failed == "drill" {
            stored.drilled(base, 5, Some(DrillCause::RepositoryError)).await;
        } else {
            let mut record = CheckRecord::new(before(5), None, vec![base], Vec::new());
            record.incomplete = failed == "verification";
            stored.repository.record_check(&prod, &record).await.unwrap();
        }
        let facts = read_facts(&stored.repository, &prod).await.unwrap();
        assert_eq!(has_failed_to_read(&facts, before(HOUR)), failed != "nothing", "{failed}");
        assert!(!has_failed_to_read(&facts, before(1)), "a later base needs other segments");
    }
}

#[tokio::test]
async fn damaged_segment_is_no_problem_if_another_capture_has_its_revisions() {
    let stored = Stored::new().await;
    let timeline = stored.timeline(1, HOUR);
    stored.backup(10, HOUR);
    fs::write(stored.segment(timeline, [10, 20], [HOUR, 1]), "rubbish").unwrap();
    stored.segment(timeline, [10, 20], [HOUR, 0]);
    assert_eq!(stored.findings(HISTORY).await, OK);
}

#[tokio::test]
async fn best_effort_drills_are_never_overdue() {
    let stored = Stored::new().await;
    stored.drilled(stored.backup(10, 30 * DAY), 30 * DAY, None).await;
    stored.backup(20, 1);
    assert_eq!(stored.findings(Some("drill: '@daily'")).await, ["drill_overdue"]);
    assert_eq!(stored.findings(Some("drill: {schedule: '@daily', best-effort: true}")).await, OK);
}

/// A part of the evidence that speaks for the cluster.
#[derive(Clone, Copy, Debug)]
enum Part {
    Backup,
    Verification,
    Drill,
    Capture,
    Observation(CheckKind),
}

fn list_parts() -> Vec<Part> {
    let observations = CheckKind::ALL.map(Part::Observation);
    [&[Part::Backup, Part::Verification, Part::Drill, Part::Capture][..], &observations].concat()
}

fn remove(evidence: &mut Evidence, part: Part) {
    match part {
        Part::Backup => evidence.last_backup = None,
        Part::Verification => evidence.last_verification = None,
        Part::Drill => evidence.last_passed_drill = None,
        Part::Capture => evidence.capture.latest = None,
        Part::Observation(kind) => _ = evidence.observed.remove(&kind),
    }
}

fn any_finding() -> impl Strategy<Value = Finding> {
    (select(FindingKind::VARIANTS), prop::bool::weighted(0.2)).prop_map(|(kind, is_problem)| {
        let report = if is_problem { Finding::problem } else { Finding::warning };
        report(kind, "something", Advice::NONE)
    })
}

prop_compose! {
    /// Evidence of a repository that has had the cluster for a month, with some parts missing.
    fn any_evidence()(
        ages in prop::array::uniform3(prop_oneof![4 => 0..HOUR, 1 => 0..30 * DAY]),
        findings in prop::collection::vec(any_finding(), 0..3),
        missing in prop::collection::vec(select(list_parts()), 0..2),
    ) -> Evidence {
        let [finished, verified, drilled] = ages.map(before);
        let revision = units::Revision(1);
        let name = BackupId::new(1, finished);
        let seen = |kind| (kind, Observation::Seen("seen".to_owned(), before(0)));
        let mut evidence = Evidence {
            last_backup: Some(LastBackup { name, finished, revision, bytes: 1, stored_bytes: 1 }),
            last_verification: Some(verified),
            last_passed_drill: Some(drilled),
            capture: LiveCapture {
                latest: Some(DatedRevision { revision, time: before(0) }),
                is_current: Some(true),
            },
            since: Some(before(30 * DAY)),
            observed: CheckKind::ALL.map(seen).into(),
            findings,
            ..Evidence::default()
        };
        missing.into_iter().for_each(|part| remove(&mut evidence, part));
        evidence
    }
}

/// Panics if the verdict is better afterwards, or if a further check has passed.
fn assert_no_improvement(earlier: &Evidence, later: &Evidence) {
    let expected = expect(Some("history: {}, verify: {cron: '@daily'}, drill: '@weekly'"));
    let [earlier, later] = [earlier, later].map(|evidence| judge_after(0, evidence, &expected));
    assert!(earlier.protected || !later.protected, "{earlier:#?}{later:#?}");
    for (earlier, later) in earlier.checks.iter().zip(&later.checks) {
        let has_passed = |check: &Check| check.result == CheckResult::Passed;
        assert!(has_passed(earlier) || !has_passed(later), "{earlier:?} {later:?}");
    }
    // This also asserts that a problem explains each negative verdict.
    names(&later);
}

proptest! {
    #[test]
    fn removing_evidence_never_improves_the_verdict(evidence in any_evidence()) {
        for part in list_parts() {
            let mut less = evidence.clone();
            remove(&mut less, part);
            assert_no_improvement(&evidence, &less);
        }
    }

    #[test]
    fn adding_a_finding_never_improves_the_verdict(evidence in any_evidence()) {
        for kind in FindingKind::VARIANTS {
            for report in [Finding::problem, Finding::warning] {
                let mut more = evidence.clone();
                more.findings.push(report(*kind, "something", Advice::NONE));
                assert_no_improvement(&evidence, &more);
            }
        }
    }
}
