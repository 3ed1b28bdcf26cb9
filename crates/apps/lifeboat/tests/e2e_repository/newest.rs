//! Old data that are saved late, and what each command makes of them.

use testbed::fixtures::fixture;

use crate::e2e_repository::{Repo, reported, snapshot, text};

#[test]
fn old_data_that_are_saved_late_are_neither_restored_nor_do_they_push_out_newer_ones() {
    let folder = tempfile::tempdir().unwrap();
    let repo = Repo::folder(&folder.path().join("repo"));
    let newer = reported(&repo.backup(&snapshot()).ok()).remove(0);
    // An earlier snapshot of the same cluster.
    let older = reported(&repo.backup(&fixture("3.5.30/base.db")).code_is(6)).remove(0);
    assert_eq!(repo.names(), [newer.clone(), older.clone()]);

    let data = folder.path().join("data");
    let restore = ["restore", "--data-dir", text(&data), "--dry-run"];
    let plan = repo.run(restore).ok();
    assert!(plan.stdout.contains(&format!("would restore {newer}")), "{plan}");
    assert!(plan.stdout.contains("has fallen") && plan.stdout.contains(&older), "{plan}");
    let named = repo.run(restore.iter().chain(&["--at", &older])).ok();
    assert!(named.stdout.contains(&format!("would restore {older}")), "{named}");
    assert!(named.stdout.contains("has fallen") && named.stdout.contains(&newer), "{named}");
    repo.run(["list"]).ok().stderr_has(&["note: the revision has fallen", "--first-after-reset"]);
    repo.run(["show"]).ok().stderr_has(&["note: the revision has fallen"]);

    repo.run(["prune", "--keep-last", "1", "--min-backups", "1"]).ok();
    assert_eq!(repo.names(), [newer.clone(), older.clone()], "nobody knows which one is needed");
    // The newest is still the one from before.
    let wrong = repo.run(["prune", "--first-after-reset", "newest"]).code_is(2);
    wrong.stderr_has(&["no earlier backup has a higher revision", "the first backup taken after"]);
    repo.run(["prune", "--first-after-reset", &older]).ok();
    repo.run(["prune", "--first-after-reset", &older]).ok();
    assert_eq!(repo.names(), [older.clone(), newer]);
    let would = repo.run(["prune", "--keep-last", "1", "--dry-run"]).ok();
    assert!(would.stdout.contains("would be removed: prod"), "{would}");
    repo.run(["prune", "--keep-last", "1"]).ok();
    assert_eq!(repo.names(), [older]);
}

#[test]
fn to_have_read_nothing_is_no_success_and_a_quick_look_proves_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let repo = Repo::folder(&folder.path().join("repo"));
    repo.backup(&snapshot()).ok();
    let quick = repo.run(["verify", "--quick"]).ok();
    assert!(quick.stdout.starts_with("whole: ") && !quick.stdout.contains("verified"), "{quick}");
    // Of one backup, most shares are empty.
    for _ in 0..3 {
        let share = repo.run(["verify", "--sample", "1/50"]).ok();
        assert!(share.stdout.starts_with("verified: "), "{share}");
    }
    let none = repo.run(["verify", "--until", "2001-01-01"]).code_is(1);
    none.stderr_has(&["nothing to verify", "--until"]);
}

#[test]
fn a_backup_is_verified_by_its_name_whichever_cluster_it_is_of() {
    let folder = tempfile::tempdir().unwrap();
    let repo = Repo::folder(&folder.path().join("repo"));
    let backup = |cluster, file: &std::path::Path| {
        let backup = ["backup", "--cluster", cluster, "-w", "json", "--from-file", text(file)];
        reported(&repo.run(backup).ok()).remove(0)
    };
    backup("dev", &snapshot());
    let name = backup("prod", &fixture("3.5.30/base.db"));
    let run = repo.run(["verify", &name]).ok();
    assert_eq!(run.stdout, format!("verified: {name} of prod\n"));
    let run = repo
        .run(["verify", &name, "0123"])
        .code_is(1)
        .stderr_has(&["no backup of dev, prod is named 0123"]);
    assert!(run.stdout.contains(&name), "the other one is read all the same: {run}");
}
