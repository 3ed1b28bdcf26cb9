//! Stores that can do less than a disk or a plain bucket, and what commands cost in requests.

use std::process::Command;

use serde_json::json;
use testbed::MockStore;
use testbed::fixtures::fixture;

use crate::e2e_repository::{Repo, observed, snapshot, text};

/// Goal: shares and mounts of object stores take backups, and where two machines could overwrite each other, that is said.
/// Method: strace fails the calls that such a file system lacks.
#[test]
fn a_file_system_without_renames_links_or_locks_takes_backups() {
    for (lacking, is_unsafe) in [("renameat2,flock", false), ("renameat2,linkat,flock", true)] {
        let folder = tempfile::tempdir().unwrap();
        let repo = Repo::folder(folder.path());
        let backup = repo.command(["backup", "--cluster", "prod", "--from-file"]);
        let mut traced = Command::new("strace");
        traced.args(["-f", "-o", "/dev/null", &format!("--inject={lacking}:error=EOPNOTSUPP")]);
        let run =
            observed(traced.arg(backup.get_program()).args(backup.get_args()).arg(snapshot())).ok();
        assert_eq!(run.stderr.contains("does not support conditional writes"), is_unsafe, "{run}");
        assert_eq!(repo.verify_all().len(), 1);
    }
}

#[test]
fn requests_do_not_grow_with_old_backups_and_claims_that_are_locked() {
    let mock = MockStore::start(json!({"locked": true}));
    let repo = Repo::s3(mock.url("s3"));
    let count = |method, part, arguments: &[&str]| {
        let before = mock.count_requests(method, part);
        repo.run(arguments).ok();
        mock.count_requests(method, part) - before
    };
    for _ in 0..7 {
        repo.backup(&fixture("3.5.30/base.db")).ok();
    }
    let [asked, written] = ["HEAD", "PUT"].map(|method| mock.count_requests(method, "/writer/"));
    assert!(asked <= 2 * written, "{asked} locks were asked for with {written} claims");

    let folder = tempfile::tempdir().unwrap();
    let plan = ["restore", "--dry-run", "--all-members", text(folder.path())];
    for arguments in [&["show"][..], &["verify"], &plan] {
        assert_eq!(count("GET", "manifest.json", arguments), 4, "{arguments:?}");
    }
}

#[test]
fn a_backup_whose_manifest_is_not_confirmed_is_not_denied() {
    let refusal = json!({"path": "manifest.json", "status": 504, "code": "GatewayTimeout"});
    let mock = MockStore::start(json!({"refuse": refusal}));
    let run = Repo::s3(mock.url("s3") + "&retries=0").backup(&snapshot()).code_is(4);
    assert!(!run.stderr.contains("no new backup"), "{run}");
    run.stderr_has(&["no confirmed backup", "returned an error", "lifeboat list"]);
}
