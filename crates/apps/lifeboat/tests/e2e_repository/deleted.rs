//! Reading a repository whose objects were deleted or overwritten in a bucket with object lock.

use std::process::Child;

use jiff::Timestamp;
use testbed::{Cluster, Etcd, Identity, S3, Security, until};

use crate::e2e_repository::{Keys, Repo, lifeboat, observed, snapshot, text};

const BUCKET: &str = "locked";

fn start_locked_bucket() -> (S3, Repo) {
    let s3 = S3::start();
    s3.make_locking_bucket(BUCKET);
    s3.retain_by_default(BUCKET, 1);
    let repo = Repo::s3(s3.url_in(BUCKET, "etcd"));
    (s3, repo)
}

/// Deletes every object under a prefix, or overwrites it with `content`.
fn destroy(s3: &S3, prefix: &str, content: Option<&[u8]>) {
    let method = if content.is_some() { "PUT" } else { "DELETE" };
    for key in s3.list_in(BUCKET, prefix) {
        s3.request(Identity::Admin, method, &format!("{BUCKET}/{key}"), &[], content).ok();
    }
}

/// The view whose URL a failed or empty `list` suggests, with read-only credentials.
#[track_caller]
fn follow_hint(repo: &Repo) -> Repo {
    let reader = repo.as_identity(Identity::ReadOnly);
    let run = reader.run(["list"]).stderr_has(&["earlier versions", "`lifeboat list --repo '"]);
    let url = run.stderr.split("--repo '").nth(1).unwrap().split('\'').next().unwrap();
    Repo { url: url.to_owned(), ..reader }
}

struct KilledOnDrop(Child);

impl Drop for KilledOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// Captures a new cluster up to revision `last`, with the marks `r2`, `r3` and so on.
fn capture_history(repo: &Repo, last: i64) {
    let cluster = Cluster::builder(Etcd::V3_5).members(1).security(Security::Plain).start();
    let mut capture = repo.command(["history capture", "--cluster=prod", "--segment-age=1s"]);
    capture.env("LIFEBOAT_SPOOL_DIR", cluster.folder());
    let _capture = KilledOnDrop(capture.args(cluster.connection_flags()).spawn().unwrap());
    let read_latest = || {
        let status = repo.run(["history status", "-w", "json"]).stdout;
        serde_json::from_str::<serde_json::Value>(&status).ok()?["latest"]["revision"].as_i64()
    };
    until("the base", read_latest, String::new);
    for revision in 2..=last {
        cluster.put("key", &format!("value-{revision}"));
        until("the write", || read_latest().filter(|it| *it == revision), String::new);
        repo.run(["history mark", &format!("r{revision}"), "--at", "latest"]).ok();
    }
}

#[track_caller]
fn assert_restores(repo: &Repo, point: &str, revision: i64) {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let run = repo.run(["restore", "--all-members", text(&data), "--at", point]).ok();
    run.stderr_has(&[&format!("restoring prod at revision {revision},")]);
}

#[test]
fn encrypted_history_is_restored_and_copied_after_everything_was_destroyed() {
    let (s3, repo) = start_locked_bucket();
    let repo = repo.encrypted(&Keys::make_in(s3.folder()));
    capture_history(&repo, 3);
    let (names, before) = (repo.names(), Timestamp::now());
    let is_later = || (Timestamp::now().as_second() > before.as_second()).then_some(());
    until("the next second", is_later, String::new);

    destroy(&s3, "etcd/", Some(b"garbage"));
    assert_eq!(follow_hint(&repo).names(), names);
    destroy(&s3, "etcd/", None);
    let deleted = follow_hint(&repo);
    assert_restores(&deleted, "latest", 3);

    // A scheduled backup creates a new repository in its place.
    repo.backup(&snapshot()).ok();
    assert_eq!(deleted.names().len(), names.len() + 1);
    let past = Repo { url: format!("{}&as-of={before}", repo.url), ..deleted.clone() };
    assert_eq!(past.names(), names);
    for (view, name) in [(deleted, "all"), (past, "past")] {
        assert!(!view.run(["verify", "--all"]).ok().stderr.contains("read-only"));
        assert_restores(&view, "mark:r2", 2);
        let copy = Repo { keys: repo.keys.clone(), ..Repo::folder(&s3.folder().join(name)) };
        view.run(["copy", "--all", "--to", &copy.url]).ok();
        assert_restores(&copy, "mark:r3", 3);
    }
}

#[test]
fn all_history_is_shown_after_a_bucket_was_emptied_twice_and_lost_its_original_marker() {
    let (s3, repo) = start_locked_bucket();
    // These are the oldest versions, as if the originals had expired.
    for key in ["lifeboat.json", "prod/history/timelines/0002.json"] {
        let path = format!("{BUCKET}/etcd/{key}");
        s3.request(Identity::Admin, "PUT", &path, &[], Some(b"garbage")).ok();
    }
    destroy(&s3, "etcd/", None);
    for last in [2, 3] {
        capture_history(&repo, last);
        destroy(&s3, "etcd/", None);
    }
    let (view, copy) = (follow_hint(&repo), Repo::folder(&s3.folder().join("copy")));
    for _ in 0..2 {
        view.run(["copy", "--all", "--to", &copy.url]).ok();
    }
    for repo in [view, copy] {
        // The second etcd started empty, and each has writes of its own.
        let refusal = repo.run(["restore", "--data-dir", "unused", "--dry-run"]).code_is(5);
        assert!(refusal.stderr.contains("two open timelines"), "{refusal}");
        let mut points = refusal.stderr.split_whitespace();
        assert_restores(&repo, points.find(|word| word.ends_with("@2")).unwrap(), 2);
        assert_restores(&repo, "revision:3", 3);
        let status = repo.run(["history status", "-w", "json"]).ok().json();
        assert_eq!(status["timelines"].as_array().unwrap().len(), 2, "{status}");
        repo.run(["verify", "--all"]).ok();
    }
}

#[test]
fn an_empty_listing_suggests_the_view_and_the_view_refuses_writes() {
    let (s3, repo) = start_locked_bucket();
    assert!(!repo.run(["list"]).code_is(1).stderr.contains("show-deleted"));
    repo.backup(&snapshot()).ok();
    let names = repo.names();
    destroy(&s3, "etcd/prod/snapshots/", Some(b"garbage"));
    assert_eq!(follow_hint(&repo).names(), names);
    destroy(&s3, "etcd/prod/", None);
    let view = follow_hint(&repo).as_identity(Identity::Admin);

    let left = s3.list_in(BUCKET, "");
    assert_eq!(view.verify_all(), names);
    view.backup(&snapshot()).code_is(1).stderr_has(&["make the repository read-only"]);
    view.run(["keep", "newest", "--as", "mine"]).code_is(1).stderr_has(&["read-only"]);
    view.run(["prune", "--keep-last", "1"]).code_is(1).stderr_has(&["read-only"]);
    view.run(["prune", "--keep-last", "1", "--dry-run"]).ok();
    assert_eq!(s3.list_in(BUCKET, ""), left);
}

#[test]
fn config_check_reports_a_deleted_repository_and_a_view_that_clusters_write_to() {
    let (s3, repo) = start_locked_bucket();
    let cluster = Cluster::builder(Etcd::V3_5).members(1).security(Security::Plain).start();
    let config = s3.folder().join("lifeboat.yaml");
    let check = |repo: &Repo| {
        let settings = serde_json::json!({
            "clusters": [{
                "name": "prod",
                "endpoints": [cluster.client_url(0)],
                "repositories": ["bucket"],
                "schedule": {"cron": "0 0 * * *"},
            }],
            "repositories": [{"name": "bucket", "url": repo.url}],
            "spool": s3.folder(),
        });
        std::fs::write(&config, settings.to_string()).unwrap();
        let mut command = lifeboat().command(["config", "check", "-w", "json", text(&config)]);
        let run = observed(command.envs(repo.env.iter().cloned()));
        let would_fail = run.json()["backups_would_fail"].as_bool().unwrap();
        assert_eq!(run.code == Some(1), would_fail, "{run}");
        assert_eq!(run.code == Some(0), !run.stderr.contains("warning: "), "{run}");
        (would_fail, run.stderr)
    };
    repo.backup(&snapshot()).ok();
    let (would_fail, warnings) = check(&repo);
    assert!(!would_fail && !warnings.contains("repositories.bucket: "), "{warnings}");

    destroy(&s3, "etcd/", None);
    let (_, warnings) = check(&repo);
    assert!(warnings.contains("it was deleted") && warnings.contains("show-deleted"), "{warnings}");
    let (would_fail, warnings) = check(&follow_hint(&repo));
    assert!(would_fail && warnings.contains("make the repository read-only"), "{warnings}");
}
