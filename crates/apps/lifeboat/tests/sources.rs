//! Command × source × point, on the fixtures: every command resolves a point to the same data.

use std::{fs, path::Path};
use tempfile::TempDir;
use testbed::{
    Run, Tool,
    fixtures::{expected, fixture, killed, killed_expected},
};

const BACKUP: &str = "00000000000000000004-20261225T055716Z";
const LAST_SEGMENT: &str = "00000000000000000030-00000000000000000030-";
const MEMBERS: &str = "--initial-cluster m1=http://10.0.0.1:2380,m2=http://10.0.0.2:2380";

/// A working directory with the sources `repo`, `chain`, `file.db` and `member`.
struct Sources {
    dir: TempDir,
    _member: TempDir,
}

impl Sources {
    fn new() -> Self {
        let (dir, member) = (tempfile::tempdir().unwrap(), killed("3.5.16"));
        let archive = fixture("history-format-1.tar.gz");
        Tool::new("tar").run(["-xf".as_ref(), &*archive, "-C".as_ref(), dir.path()]).ok();
        for (target, name) in [
            (fixture("etcdbr"), "chain"),
            (fixture("3.5.16/final.db"), "file.db"),
            (member.path().to_owned(), "member"),
        ] {
            std::os::unix::fs::symlink(target.canonicalize().unwrap(), dir.path().join(name))
                .unwrap();
        }
        let cluster_file = "cluster: prod\nssh: {sudo: false}\nhosts:\n\
            - {host: 127.0.0.1, member: {name: m1, peer-urls: ['http://127.0.0.1:2380']}}\n";
        fs::write(dir.path().join("prod.yaml"), cluster_file).unwrap();
        Self { dir, _member: member }
    }

    /// Runs a command line. `ssh` is the stand-in that runs its commands on this machine.
    fn run(&self, line: &str) -> Run {
        let ssh = Path::new("../../../tools/demo/no-sshd").canonicalize().unwrap();
        let path = format!("{}:{}", ssh.display(), std::env::var("PATH").unwrap());
        let mut command = Tool::new(env!("CARGO_BIN_EXE_lifeboat")).command(line.split(' '));
        Run::of(command.current_dir(self.dir.path()).env("PATH", path))
    }

    /// Returns the revision and the HashKV of the database that a command writes, or its exit code.
    fn result_of(&self, line: &str, database: &str) -> Result<(i64, u64), i32> {
        let run = self.run(line);
        if run.code != Some(0) {
            return Err(run.code.unwrap());
        }
        let hash = self.run(&format!("snapshot hashkv {database} -w json")).ok().json();
        let _ = fs::remove_dir_all(self.dir.path().join("out"));
        Ok((hash["hashRevision"].as_i64().unwrap(), hash["hash"].as_u64().unwrap()))
    }

    /// Checks that `export` and `restore` give the same data, with this revision or exit code.
    #[track_caller]
    fn assert_point(&self, source: &str, at: &str, wanted: Result<i64, i32>) -> Option<u64> {
        let exported = self.result_of(&format!("export x.db --force {source} --at {at}"), "x.db");
        let source = source.trim_start_matches("--from ");
        let restore = format!("restore {source} --at {at} --data-dir out --bump-revision 0");
        assert_eq!(self.result_of(&restore, "out/member/snap/db"), exported, "{source} {at}");
        assert_eq!(exported.map(|(revision, _)| revision), wanted, "{source} {at}");
        exported.ok().map(|(_, hash)| hash)
    }

    fn last_logged_revision(&self, source: &str) -> i64 {
        let log = self.run(&format!("log {source} --limit 1 -w json")).ok().stdout;
        let change: serde_json::Value = serde_json::from_str(log.lines().next().unwrap()).unwrap();
        change["revision"].as_i64().unwrap()
    }

    fn restored_revision(&self, arguments: &str) -> i64 {
        let restored = self.run(&format!("restore {arguments} --data-dir out -w json")).ok().json();
        fs::remove_dir_all(self.dir.path().join("out")).unwrap();
        restored["revision"].as_i64().unwrap()
    }

    /// Returns the arguments of the command that a refused restore prints.
    fn pinned_arguments(&self, arguments: &str) -> String {
        let refused = self.run(&format!("restore {arguments} --data-dir out")).code_is(5);
        assert!(!self.dir.path().join("out").exists());
        let command = refused.stderr.lines().last().unwrap();
        command.split_once(" restore ").unwrap().1.replace(" --data-dir out", "")
    }
}

#[test]
fn points_of_a_repository() {
    let sources = Sources::new();
    for (at, wanted) in [
        ("latest", Ok(30)),
        (BACKUP, Ok(4)),
        (&format!("{BACKUP}@10"), Ok(10)),
        ("revision:10", Ok(10)),
        ("time:2026-12-25T05:57:19.5Z", Ok(14)),
        ("mark:m", Ok(14)),
        ("mark:absent", Err(1)),
        ("revision:2", Err(1)),
    ] {
        sources.assert_point("--repo repo", at, wanted);
        let plan = sources.run(&format!("recover plan prod.yaml -v --backup repo --at {at}"));
        let Ok(revision) = wanted else {
            assert_eq!((plan.code, &*plan.stdout), (wanted.err(), ""), "{plan}");
            continue;
        };
        assert!(plan.stdout.contains(&format!("revision  {revision},")), "{plan}");
        assert!(plan.stdout.contains("\n  keys      "), "{plan}");
        // For `log`, `latest` is the latest backup, and `history` has the changes after it.
        let source = if at == "latest" { "history" } else { at };
        assert_eq!(sources.last_logged_revision(&format!("{source} --repo repo")), revision);
    }
}

#[test]
fn points_of_a_chain() {
    let sources = Sources::new();
    for (at, wanted) in [
        ("latest", Ok(36)),
        ("revision:10", Ok(10)),
        ("before-delete:/2/a", Ok(9)),
        ("revision:99", Err(1)),
        ("mark:m", Err(2)),
        (BACKUP, Err(2)),
    ] {
        sources.assert_point("--from chain", at, wanted);
    }
    assert_eq!(sources.last_logged_revision("chain"), 36);
}

#[test]
fn points_of_a_snapshot_file() {
    let (sources, revision) = (Sources::new(), expected("3.5.16").final_.status.revision);
    for (at, wanted) in [("latest", Ok(revision)), ("revision:10", Err(2)), ("mark:m", Err(2))] {
        sources.assert_point("--from file.db", at, wanted);
    }
    assert_eq!(sources.last_logged_revision("file.db"), revision);
}

#[test]
fn points_of_a_data_directory() {
    let (sources, last) = (Sources::new(), killed_expected("3.5.16").revision_after_restart);
    for (at, wanted) in [
        ("latest", Ok(last)),
        ("revision:10", Ok(10)),
        ("revision:999999", Err(1)),
        ("mark:m", Err(2)),
    ] {
        let hash = sources.assert_point("--from-data-dir member", at, wanted);
        let save = format!("snapshot save x.db --force --data-dir member --at {at}");
        let saved = sources.result_of(&save, "x.db");
        assert_eq!(saved, wanted.map(|revision| (revision, hash.unwrap())), "{at}");
    }
    assert_eq!(sources.last_logged_revision("member"), last);
}

#[test]
fn the_default_bump_follows_the_clock_and_a_number_is_exact_or_a_margin() {
    let sources = Sources::new();
    for (source, by_five) in [
        ("--repo repo --at revision:10", 35),
        (&format!("--repo repo --at {BACKUP}@10"), 15),
        ("chain --at revision:10", 15),
        ("--from-data-dir member --at revision:10", 15),
    ] {
        let bump = crate::bump::ClockBump::now();
        bump.assert_gave(sources.restored_revision(source));
        let with_five =
            sources.restored_revision(&format!("{source} --bump-revision 5 --accept-loss"));
        assert_eq!(with_five, by_five, "{source}");
    }
}

#[test]
fn hosts_that_restore_one_by_one_get_a_command_that_cannot_move() {
    for (source, last_changes) in [
        ("--repo repo", LAST_SEGMENT),
        ("--repo repo --at mark:m", LAST_SEGMENT),
        ("--repo repo --at time:1s --bump-revision 0", LAST_SEGMENT),
        (&format!("--repo repo --at {BACKUP}"), LAST_SEGMENT),
        (&format!("--repo repo --at {BACKUP}@10"), LAST_SEGMENT),
        ("copy", "Incr-00000032-"),
        ("copy --at revision:10", "Incr-00000032-"),
    ] {
        let sources = Sources::new();
        let root = sources.dir.path();
        Tool::new("cp").run(["-rL".as_ref(), &*root.join("chain"), &*root.join("copy")]).ok();
        if source.starts_with("copy") {
            // With a full snapshot at its end, a chain is an ordinary directory of snapshots.
            fs::remove_file(find_file(root, "Full-00000000-00000031-").unwrap()).unwrap();
        }
        let (late, aside) = (find_file(root, last_changes).unwrap(), root.join("aside"));
        fs::rename(&late, &aside).unwrap();
        let pinned = sources.pinned_arguments(&format!("{source} {MEMBERS} --name m1"));
        let first = sources.restored_revision(&pinned);
        fs::rename(&aside, &late).unwrap();
        let second = sources.restored_revision(&pinned.replace("--name m1", "--name m2"));
        assert_eq!(first, second, "{pinned}");
    }
}

#[test]
fn without_history_only_a_backup_that_has_just_replaced_another_must_be_named() {
    let sources = Sources::new();
    let arguments = format!("--repo plain {MEMBERS} --name m1 --bump-revision 0");
    let back_up = |name: &str| {
        let file = fixture(&format!("3.5.16/{name}.db")).canonicalize().unwrap();
        let line = format!("backup --repo plain --cluster prod --from-file {}", file.display());
        sources.run(&line).ok();
    };
    let expected = expected("3.5.16");
    back_up("base");
    assert_eq!(sources.restored_revision(&arguments), expected.base.status.revision);
    back_up("final");
    let pinned = sources.pinned_arguments(&arguments);
    assert_eq!(sources.restored_revision(&pinned), expected.final_.status.revision);
}

#[test]
fn hosts_that_restore_from_their_own_data_directories_get_one_revision() {
    let (sources, last) = (Sources::new(), killed_expected("3.5.16").revision_after_restart);
    let pinned = sources.pinned_arguments(&format!("--from-data-dir member {MEMBERS} --name m1"));
    assert!(pinned.contains(&format!("--at revision:{last} --bump-revision ")), "{pinned}");
    assert_eq!(sources.restored_revision(&pinned), sources.restored_revision(&pinned));
}

/// Finds a file by the start of its name. Links are not followed.
fn find_file(dir: &Path, start: &str) -> Option<std::path::PathBuf> {
    fs::read_dir(dir).unwrap().map(Result::unwrap).find_map(|entry| {
        if entry.file_type().unwrap().is_dir() {
            return find_file(&entry.path(), start);
        }
        entry.file_name().to_string_lossy().starts_with(start).then(|| entry.path())
    })
}

#[test]
fn backup_name_is_not_taken_for_an_output_file() {
    let sources = Sources::new();
    let refused = sources.run(&format!("export {BACKUP} --repo repo")).code_is(2);
    refused.stderr_has(&[&format!("--at {BACKUP}")]);
    assert!(!sources.dir.path().join(BACKUP).exists());
    sources.run("restore file.db --repo repo").code_is(2).stderr_has(&["--at"]);
}

#[test]
fn every_form_of_a_name_selects_the_same_data_in_every_command() {
    let sources = Sources::new();
    sources.run(&format!("keep {BACKUP} --as before-v1.30 --repo repo")).ok();
    sources.run("history mark calm --at revision:14 --repo repo").ok();
    for (name, revision) in [
        (BACKUP, 4),
        ("4-2026", 4),
        ("before-v1.30", 4),
        ("mark:calm", 14),
        ("calm", 14),
        ("latest", 30),
    ] {
        let hash = sources.assert_point("--repo repo", name, Ok(revision)).unwrap();
        let restore = format!("restore {name} --repo repo --data-dir out --bump-revision 0");
        assert_eq!(
            sources.result_of(&restore, "out/member/snap/db"),
            Ok((revision, hash)),
            "{name}"
        );
        assert_eq!(
            sources.last_logged_revision(&format!("{name} --repo repo")),
            revision,
            "{name}"
        );
        let diff = sources
            .run(&format!("diff --at revision:{revision} --against {name} --repo repo --json"));
        assert_eq!(diff.ok().stdout, "", "{name}");
        for command in ["show", "show --at", "verify", "verify --at"] {
            let printed = sources.run(&format!("{command} {name} --repo repo")).ok().stdout;
            let base = if name == "latest" { "29-20261225T055723Z" } else { BACKUP };
            assert!(printed.contains(base), "{command} {name}: {printed}");
        }
    }
    let plan = sources.run("recover plan calm --backup repo --platform talos");
    assert!(plan.stdout.contains("--at calm"), "{plan}");
    // A flag may have the same value as the operand.
    let restore = "restore --data-dir calm calm --repo repo --bump-revision 0";
    assert_eq!(sources.result_of(restore, "calm/member/snap/db").unwrap().0, 14);
    sources.run("restore latest --at revision:4 --repo repo").code_is(2);
}

#[test]
fn mark_is_never_reduced_to_its_base_backup() {
    let sources = Sources::new();
    sources.run("history mark calm --at revision:14 --repo repo").ok();
    sources.run("keep calm --as pinned --repo repo").code_is(3).stderr_has(&["up to revision 14"]);
    sources.run("copy calm --to second --no-history --repo repo").code_is(2);
    sources.run("copy calm --to second --repo repo").ok();
    sources.assert_point("--repo second", "calm", Ok(14));

    sources.run("verify --all --repo repo").ok();
    let segment = find_file(&sources.dir.path().join("repo"), "00000000000000000006-").unwrap();
    let mut bytes = fs::read(&segment).unwrap();
    bytes[20] ^= 1;
    fs::write(segment, bytes).unwrap();
    sources.run(&format!("verify {BACKUP} --repo repo")).ok();
    sources.run("verify calm --repo repo").code_is(3);
}

#[test]
fn command_for_each_host_runs_as_printed_if_the_point_was_an_operand() {
    let sources = Sources::new();
    let refused = sources.run(&format!("restore m --repo repo --name m1 {MEMBERS}")).code_is(5);
    let printed = refused.stderr.lines().last().unwrap();
    let (_, arguments) = printed.trim().split_once(' ').unwrap();
    sources.run(&arguments.replace('\'', "")).ok();
}

#[test]
fn pin_selects_its_copy_and_reserved_words_name_nothing_else() {
    let sources = Sources::new();
    sources.run(&format!("keep {BACKUP} --as pinned --repo repo")).ok();
    sources.run("copy pinned --to second --repo repo").ok();
    sources.assert_point("--repo second", "pinned", Ok(4));
    for word in ["latest", "newest", "random", "history", "live"] {
        sources.run(&format!("keep {BACKUP} --as {word} --repo repo")).code_is(2);
        sources.run(&format!("history mark {word} --at revision:14 --repo repo")).code_is(2);
    }
}

#[test]
fn name_of_both_a_file_and_a_backup_is_refused() {
    let sources = Sources::new();
    sources.run(&format!("keep {BACKUP} --as pinned --repo repo")).ok();
    let config = format!(
        "clusters: [{{name: prod, endpoints: [a:1], repositories: [main], schedule: '@daily'}}]\n\
         repositories: [{{name: main, url: {}/repo}}]\n",
        sources.dir.path().display()
    );
    fs::write(sources.dir.path().join("c.yaml"), config).unwrap();
    for name in ["pinned", "m", "latest", "unrelated"] {
        fs::copy(fixture("3.5.16/final.db"), sources.dir.path().join(name)).unwrap();
        sources.run(&format!("restore ./{name} -n --config c.yaml")).ok();
        for command in ["restore -n", "log", "diff --against"] {
            let run = sources.run(&format!("{command} {name} --config c.yaml"));
            assert_eq!(run.stderr.contains("is ambiguous"), name != "unrelated", "{run}");
        }
    }
    sources.run("recover run pinned --backup repo -n").code_is(2).stderr_has(&["./pinned"]);
}

#[test]
fn word_that_selects_nothing_is_refused_without_a_guess_or_a_secret() {
    let sources = Sources::new();
    // The backups are those of revisions 4 and 29.
    sources.run("restore 2 --repo repo").code_is(1).stderr_has(&["revision:N"]);
    sources.run("restore m --at latest --repo repo").code_is(2).stderr_has(&["only one"]);
    for command in ["restore", "show", "drill", "log", "export x.db --at"] {
        let refused =
            sources.run(&format!("{command} AGE-SECRET-KEY-1QQQQ --repo repo")).code_is(2);
        assert!(!refused.stderr.contains("QQQQ"), "{refused}");
    }
}

#[test]
fn name_of_both_a_pin_and_a_mark_is_refused() {
    let sources = Sources::new();
    sources.run(&format!("keep {BACKUP} --as calm --repo repo")).ok();
    sources.run("history mark calm --at revision:14 --repo repo").ok();
    for command in ["restore calm", "export x.db --at calm", "verify calm"] {
        sources.run(&format!("{command} --repo repo")).code_is(2).stderr_has(&["mark:calm"]);
    }
    sources.assert_point("--repo repo", "mark:calm", Ok(14));
}

#[test]
fn pin_or_name_prefix_is_not_taken_for_a_file_or_a_key() {
    let sources = Sources::new();
    sources.run(&format!("keep {BACKUP} --as before-upgrade --repo repo")).ok();
    for name in ["before-upgrade", BACKUP.trim_start_matches('0'), "4-2026"] {
        for command in ["export", "inspect ls"] {
            let refused = sources.run(&format!("{command} {name} --repo repo")).code_is(2);
            refused.stderr_has(&[&format!("--at {name}")]);
        }
        assert!(!sources.dir.path().join(name).exists());
    }
    sources.run("export ./before-upgrade --repo repo").ok();
    sources.run("inspect ls after-upgrade --repo repo").ok();
}

#[test]
fn earlier_revision_is_used_only_if_the_loss_is_accepted() {
    let sources = Sources::new();
    // The first is in a pruned gap, where the key may also have been deleted again.
    for (at, nearest) in [("revision:20", 16), ("revision:99", 30), ("before-delete:k2", 14)] {
        sources.assert_point("--repo repo", at, Err(3));
        sources.assert_point("--repo repo", &format!("{at} --accept-loss"), Ok(nearest));
        let plan = format!("recover plan prod.yaml -v --backup repo --at {at}");
        let plan = sources.run(&plan);
        assert!(plan.stdout.contains("\n  loses     "), "{plan}");
        assert!(plan.stdout.contains(&format!("revision  {nearest},")), "{plan}");
        let log = sources.run(&format!("log {at} --repo repo --limit 1 -w json")).code_is(6);
        assert_eq!(log.json()["revision"], nearest);
    }
}
