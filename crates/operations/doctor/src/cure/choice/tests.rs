use super::*;

fn passed(revision: i64, doubtful: u64, quality: Quality) -> DryRun {
    let revision = Some(Revision(revision));
    DryRun::Passed(Outcome {
        revision,
        doubtful,
        quality,
        loss: "some".into(),
        ..Outcome::default()
    })
}

/// Chooses among `member` and `backup`, whose dry runs have these results. The backup is expected
/// at revision 100. Returns the commands with their conditions, and the dry runs that were needed.
fn choose(of_member: &DryRun, of_backup: &DryRun) -> (Vec<String>, usize) {
    let mut seen = Observations::healthy(1);
    seen.invocation.program = Some("lifeboat".into());
    let candidate = |name: &str, source: Option<&str>, revision| Candidate {
        title: name.into(),
        steps: vec![Step { verb: Some(Verb::Repair), ..Step::run(name, name) }],
        source: source.map(Into::into),
        expected: Outcome { revision, ..Outcome::default() },
        ..Candidate::default()
    };
    let candidates =
        vec![candidate("member", Some("m1"), None), candidate("backup", None, Some(Revision(100)))];
    loop {
        let steps = seen.choose(candidates.clone()).steps;
        let Some(request) = steps.iter().find_map(|step| step.pending.clone()) else {
            let describe = |step: Step| match step.only_if {
                Some(_) => Some(format!("or {}", step.command?)),
                None => step.command,
            };
            return (steps.into_iter().filter_map(describe).collect(), seen.dry_runs.len());
        };
        let result = if request.command == "member" { of_member } else { of_backup };
        seen.dry_runs.push((request, result.clone()));
    }
}

#[test]
fn cure_that_passes_and_loses_least_is_chosen() {
    use Quality::{Exact, Incomparable, Inexact};
    let backup = passed(100, 0, Exact);
    let refused = DryRun::Refused("no".into());
    let blocked = |revision| DryRun::Blocked {
        obstacle: "no password".into(),
        revision: Some(Revision(revision)),
    };
    for (of_member, of_backup, commands, dry_runs) in [
        (passed(100, 0, Exact), &backup, &["member"][..], 2),
        (passed(99, 0, Exact), &backup, &["backup"], 2),
        (refused.clone(), &backup, &["backup"], 2),
        (passed(99, 0, Exact), &refused, &["member"], 2),
        (refused.clone(), &refused, &["or member"], 2),
        (passed(100, 0, Inexact), &backup, &["backup"], 2),
        (passed(110, 3, Inexact), &backup, &["member", "or backup"], 2),
        (passed(101, 3, Inexact), &backup, &["backup", "or member"], 2),
        (blocked(101), &backup, &["member"], 2),
        (blocked(100), &backup, &["backup"], 2),
        (passed(99, 0, Exact), &blocked(100), &["backup"], 2),
        (passed(200, 0, Incomparable), &backup, &["or member", "or backup"], 2),
        (DryRun::Unchecked("in use".into()), &backup, &["member", "or backup"], 2),
    ] {
        let (chosen, needed) = choose(&of_member, of_backup);
        assert_eq!(chosen, commands, "{of_member:?} {of_backup:?}");
        assert_eq!(needed, dry_runs, "{of_member:?} {of_backup:?}");
    }
}

#[test]
fn cure_carries_the_acceptance_of_a_loss_that_its_dry_run_has_found() {
    let of_member = DryRun::Passed(Outcome {
        revision: Some(Revision(110)),
        quality: Quality::Inexact,
        known_losses: vec!["3 entries are missing".into()],
        ..Outcome::default()
    });
    let (chosen, _) = choose(&of_member, &passed(100, 0, Quality::Exact));
    assert_eq!(chosen, ["member --accept-loss", "or backup"]);
}
