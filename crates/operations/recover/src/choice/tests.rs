use super::*;
use crate::{plan::tests::example_plan, request::tests::plan_at, rescue::tests::example_survivor};

/// Each word is the revision of m1, m2 and so on, followed by what differs from an intact member
/// of the backup's cluster. The backup has revision 100.
fn survivors(words: &str) -> Vec<SurvivingData> {
    let describe = |(number, word): (usize, &str)| {
        let mut parts = word.split('+');
        let revision: u32 = parts.next().unwrap().parse().unwrap();
        let label = format!("m{}", number + 1);
        let mut data = example_survivor(&label, revision.into(), 3, u64::from(revision) + 10);
        let held = &mut data.held;
        for part in parts {
            match part {
                "term" => held.log.as_mut().unwrap().last_term = Some(9),
                "uncommitted" => held.log.as_mut().unwrap().beyond_commit = 5,
                "foreign" => held.members = [MemberId(7)].into(),
                "forced" => held.members = [MemberId(1)].into(),
                "later" => held.written = "2026-11-22T15:59:00Z".parse().ok(),
                "rebuilt" => held.damaged = true,
                "gap" => (held.damaged, held.trouble) = (true, Some("a gap".to_owned())),
                "from-120" => {
                    let restore = serde_json::json!({"from": 120, "to": revision - 2});
                    let evidence = serde_json::json!({"profile": {"restore": restore}});
                    held.evidence = serde_json::from_value(evidence).unwrap();
                }
                "read" => held.evidence = Some(DataEvidence::default()),
                "missing" => held.missing_entries = Some(10),
                "torn" => (held.log, held.trouble) = (None, Some("a torn page".to_owned())),
                "unreadable" => held.revision = None,
                _ => panic!("unknown word {part}"),
            }
        }
        data
    };
    words.split_whitespace().enumerate().map(describe).collect()
}

fn choose(words: &str, has_backup: bool, may_discard: bool) -> String {
    let mut plan = RecoveryPlan { survivors: survivors(words), ..example_plan() };
    plan.backup.evidence = Some(DataEvidence::default());
    match choose_source(&plan, has_backup.then_some(&plan.backup), may_discard) {
        Choice::None => "none".to_owned(),
        Choice::Backup => "backup".to_owned(),
        Choice::Member(label) => label,
        Choice::Ask(alternatives) => {
            let flags = alternatives.sources.into_iter().map(|source| source.flags);
            let text = Vec::from_iter(flags).join(" or ").replace("--from-member ", "");
            text.replace(&format!("--at {}", plan.pinned_point()), "backup")
        }
    }
}

#[test]
fn source_that_contains_all_others_is_taken() {
    for (words, expected) in [
        ("", "backup"),
        ("90 100", "backup"),
        ("101", "m1"),
        ("90 150 120", "m2"),
        ("150 150", "m1"),
        ("1+foreign+term 150", "m2"),
        ("152+uncommitted 150+term", "m2"),
        ("150+rebuilt 120", "m1"),
        ("150+rebuilt 150", "m2"),
        ("150+gap 150", "m2"),
        ("90+torn", "backup"),
        ("90+read", "backup"),
        ("90+gap+missing", "backup"),
        ("150+torn+unreadable", "backup"),
        ("150 1000000200+later", "m2"),
        ("120 1000000200+later+from-120", "m2"),
    ] {
        assert_eq!(choose(words, true, false), expected, "{words}");
    }
}

#[test]
fn user_chooses_if_no_source_contains_all_others() {
    for (words, expected) in [
        ("150+foreign", "m1 or backup"),
        ("150+forced", "m1 or backup"),
        ("90+read 90+read", "m1 or backup"),
        ("150+forced 120", "m1 or m2"),
        ("120+forced 150", "m1 or m2"),
        ("150 120+foreign", "m1 or m2"),
        ("150 120+term", "m1 or m2"),
        ("150 1000000200+later+from-120", "m1 or m2"),
        ("150+later 1000000200", "m1 or m2"),
        ("150+gap", "m1 or backup"),
        ("100+gap+missing", "m1 or backup"),
        ("150+torn 120", "m1 --salvage or m2"),
    ] {
        let mut found = Vec::from_iter(choose(words, true, false).split(" or ").map(str::to_owned));
        found.sort_by_key(|flags| (flags == "backup", flags.clone()));
        assert_eq!(found.join(" or "), expected, "{words}");
    }
}

#[test]
fn permission_to_discard_does_not_select_the_older_source() {
    assert_eq!(choose("150", true, true), "m1 or backup");
    assert_eq!(choose("90", true, true), "backup");
    assert_eq!(choose("3+foreign", true, true), "backup");
    assert_eq!(choose("150+foreign", true, true), "m1 or backup");
}

#[test]
fn members_are_compared_without_a_backup() {
    for (words, expected) in [("", "none"), ("1", "none"), ("20 30", "m2"), ("30+gap", "m1")] {
        assert_eq!(choose(words, false, false), expected, "{words}");
    }
}

#[test]
fn distant_source_counts_only_against_a_plan_for_the_latest_data() {
    let finds = |revision, plan: &RecoveryPlan| {
        let distant = [(DistantSource::HostRepository("h2".into()), Revision(revision))];
        find_later_source(plan, &distant).is_some()
    };
    assert!(finds(101, &example_plan()));
    assert!(!finds(100, &example_plan()));
    assert!(!finds(101, &plan_at("revision:100", "revision:100")));
}
