//! History that a capture has recorded, in `export`, `log`, `list`, `copy` and `rekey`.

use crate::e2e_repository::{Keys, Repo, files, observed, text};
use repository::history::{SegmentName, read_blocks};
use snapshot::{DigestRule, Sha256Digest, Snapshot};
use std::{
    fs,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};
use testbed::{Cluster, Etcd, Run, Security};

/// Kills the capture when a test fails, too.
struct RunningCapture(Child);

impl Drop for RunningCapture {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

fn make_repo(cluster: &Cluster, name: &str) -> Repo {
    let folder = cluster.folder().join(name);
    fs::create_dir(&folder).unwrap();
    Repo::folder(&folder.join("repo")).encrypted(&Keys::make_in(&folder))
}

fn make_history_command(repo: &Repo, arguments: &[&str]) -> Command {
    repo.command(["history", "--cluster=prod"].iter().chain(arguments))
}

/// Records a base at revision 2, and revisions 3 to 6 in at least three segments, with a mark at 4.
fn record_history() -> (Cluster, Repo) {
    let cluster = Cluster::builder(Etcd::V3_7).members(1).security(Security::Plain).start();
    let repo = make_repo(&cluster, "first");
    cluster.put("/a", "in the base");
    let mut capture = make_history_command(
        &repo,
        &["capture", "--segment-age=1s", "--spool-dir", text(cluster.folder())],
    );
    let capture = RunningCapture(
        capture.args(cluster.connection_flags()).stdout(Stdio::null()).spawn().unwrap(),
    );
    wait_for_revision(&repo, 2);
    cluster.put("/a", "second");
    wait_for_revision(&repo, 3);
    cluster.transact(&["put /b 1".into(), "put /c 2".into()]);
    wait_for_revision(&repo, 4);
    cluster.etcdctl(["del", "/a"]);
    cluster.put("/b", "last");
    wait_for_revision(&repo, 6);
    drop(capture);
    split_segments(&repo);
    observed(&mut make_history_command(&repo, &["mark", "half", "--at=revision:4"])).ok();
    (cluster, repo)
}

fn wait_for_revision(repo: &Repo, revision: i64) {
    let ask = || observed(&mut make_history_command(repo, &["status", "-w", "json"]));
    let is_stored = |status: &serde_json::Value| status["latest"]["revision"] == revision;
    testbed::until(
        "the revision",
        || parse_lines(&ask()).pop().filter(is_stored),
        || ask().to_string(),
    );
}

/// Gives each block a segment of its own. On a slow machine, the capture has had time to merge some.
fn split_segments(repo: &Repo) {
    for file in list_segments(repo) {
        let (blocks, _) = read_blocks(&fs::read(&file).unwrap().into());
        fs::remove_file(file).unwrap();
        for block in blocks.chunks(1) {
            let name = SegmentName::of_blocks(block).unwrap();
            fs::write(format!("{}/prod/history/{name}", repo.url), block[0].bytes()).unwrap();
        }
    }
}

fn list_segments(repo: &Repo) -> Vec<PathBuf> {
    files(Path::new(&repo.url)).into_iter().filter(|file| text(file).ends_with(".log")).collect()
}

fn parse_lines(run: &Run) -> Vec<serde_json::Value> {
    run.stdout.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[track_caller]
fn assert_exports(cluster: &Cluster, repo: &Repo, point: &str, revision: i64) {
    let file = cluster.folder().join("exported.db");
    let report =
        repo.run(["export", text(&file), "--force", "--at", point, "-w", "json"]).ok().json();
    assert_eq!(report["revision"], revision);
    assert_eq!(report["sha256"], Sha256Digest::of(&fs::read(&file).unwrap()).to_string());
    let snapshot = Snapshot::open(&file).unwrap().verify(DigestRule::Required, &mut drop).unwrap();
    assert_eq!(snapshot.hash_kv(None).unwrap().hash, cluster.common_hashkv(revision).hash);
}

#[test]
fn history_is_listed_and_exported_at_every_kind_of_point() {
    let (cluster, repo) = record_history();
    let list_revisions = |flags: &[&str]| {
        let run = repo.run(["log", "history", "-w", "json"].iter().chain(flags)).ok();
        Vec::from_iter(parse_lines(&run).iter().map(|change| change["revision"].as_i64().unwrap()))
    };
    assert_eq!(list_revisions(&[]), [6, 5, 4, 4, 3]);
    assert_eq!(list_revisions(&["/a"]), [5, 3]);
    assert_eq!(list_revisions(&["--limit=2", "--before=6"]), [5, 4, 4]);
    repo.run(["log", "history", "--timeline=2"]).code_is(1);
    let page =
        repo.run(["log", "history", "--limit=1", "--before=5"]).ok().stderr_has(&["--before 4"]);
    let time =
        format!("time:{}", page.stdout.lines().nth(1).unwrap().split_whitespace().nth(1).unwrap());

    for (point, revision) in [
        ("latest", 6),
        ("revision:3", 3),
        ("mark:half", 4),
        ("before-delete:/a", 4),
        ("before:/b@6", 5),
        (&time, 4),
        (&repo.names()[0], 2),
    ] {
        assert_exports(&cluster, &repo, point, revision);
    }
    repo.run(["export", "-"]).ok().stderr_has(&["to -: revision 6"]);

    // The first segment that ends at revision 4 has its changes. The others say that nothing has happened since.
    let with_fourth =
        list_segments(&repo).into_iter().find(|file| text(file).contains("-00000000000000000004-"));
    fs::remove_file(with_fourth.unwrap()).unwrap();
    observed(repo.command(["backup", "--cluster=prod"]).args(cluster.connection_flags())).ok();
    repo.run(["list"]).ok().stderr_has(&["has a hole between"]);
    let partial = repo.run(["log", "history", "-w", "json", "/b"]).code_is(6);
    let changes = parse_lines(&partial.stderr_has(&["history is missing revision 4"]));
    assert_eq!(Vec::from_iter(changes.iter().map(|change| &change["revision"])), [6]);

    // Now the gap directly follows the base.
    for file in list_segments(&repo) {
        if text(&file).contains("-00000000000000000003-") {
            fs::remove_file(file).unwrap();
        }
    }
    repo.run(["log", "history"]).code_is(6).stderr_has(&["history is missing revisions 3 to 4"]);
}

#[test]
fn history_is_copied_and_encrypted_anew() {
    let (cluster, old) = record_history();
    let copy = make_repo(&cluster, "second");
    let recipient = format!("--recipient={}", copy.keys.as_ref().unwrap().recipient);
    let find_result = |run: Run| {
        parse_lines(&run.ok()).pop().filter(|line| line["name"] == "history").unwrap()["result"]
            .clone()
    };

    old.run(["copy", "--all", "--no-history", "--to", &copy.url, &recipient]).ok();
    assert_exports(&cluster, &copy, "latest", 2);
    for result in ["copied", "present"] {
        assert_eq!(
            find_result(old.run([
                "copy",
                "--all",
                "--read-back",
                "--to",
                &copy.url,
                &recipient,
                "-w",
                "json"
            ])),
            result
        );
    }
    assert_exports(&cluster, &copy, "mark:half", 4);

    let new = Repo { keys: copy.keys, ..old.clone() };
    let originals: Vec<_> =
        list_segments(&old).into_iter().map(|file| (fs::read(&file).unwrap(), file)).collect();
    let [old_key, new_key] = [&old, &new]
        .map(|repo| format!("--identity={}", text(&repo.keys.as_ref().unwrap().identity)));
    let rekey = || old.run(["rekey", "--all", &recipient, &old_key, &new_key, "-w", "json"]);
    rekey().ok();
    // This is what a run leaves that is killed before it deletes.
    originals.iter().for_each(|(bytes, file)| fs::write(file, bytes).unwrap());
    assert_exports(&cluster, &new, "latest", 6);
    assert_eq!(old.run(["log", "history"]).ok().stdout, new.run(["log", "history"]).ok().stdout);
    assert_eq!([find_result(rekey()), find_result(rekey())], ["rekeyed", "present"]);
    assert_eq!(list_segments(&new).len(), originals.len());
    assert_exports(&cluster, &new, "latest", 6);
    old.run(["log", "history"]).code_is(1).stderr_has(&["identit"]);

    fs::write(list_segments(&new).pop().unwrap(), "rot").unwrap();
    rekey().code_is(3).stderr_has(&["was not re-encrypted"]);
    new.run(["copy", "--all", "--to", text(&cluster.folder().join("third"))])
        .code_is(3)
        .stderr_has(&["was not copied"]);
}

#[test]
fn pruned_revisions_are_named_and_an_export_refuses_an_earlier_one() {
    let (cluster, repo) = record_history();
    repo.run(["keep", "newest", "--as", "first"]).ok();
    observed(&mut make_history_command(&repo, &["mark", "half", "--remove"])).ok();
    observed(repo.command(["backup", "--cluster=prod"]).args(cluster.connection_flags())).ok();
    let pruned = repo.run(["prune", "--keep-last=1", "--min-backups=1"]).ok();
    assert!(pruned.stdout.contains("removed revisions 3 to 5 of timeline 1"), "{pruned}");
    repo.run(["export", "-", "--at=revision:5"]).code_is(3).stderr_has(&["the nearest before"]);
    repo.run(["export", "-", "--at=revision:5", "--accept-loss"]).ok();
}
