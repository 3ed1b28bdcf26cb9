//! What could expose, hide or lose a backup by mistake is refused, and said.

use std::fs;

use crate::e2e_repository::{Repo, keys::Keys, lifeboat, observed, reported, snapshot, text};

#[test]
fn a_cluster_is_meant_by_its_variable_and_an_unknown_one_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let repo = Repo::folder(&folder.path().join("repo"));
    for cluster in ["prod", "other"] {
        for _ in 0..2 {
            repo.run(["backup", "--cluster", cluster, "--from-file", text(&snapshot())]).ok();
        }
    }
    let mut prune = repo.command(["prune", "--keep-last", "1"]);
    let pruned = observed(prune.env("LIFEBOAT_CLUSTER", "prod")).ok();
    assert!(!pruned.stdout.contains("other"), "{}", pruned.stdout);
    assert_eq!(repo.list()["backups"].as_array().unwrap().len(), 3);

    for arguments in [
        &["list"][..],
        &["verify", "--all"],
        &["prune", "--keep-last", "1"],
        &["copy", "--all", "--to", text(&folder.path().join("to"))],
        &["show"],
    ] {
        let run = repo.run(arguments.iter().chain(&["--cluster", "prodd"])).code_is(1);
        run.stderr_has(&["prodd", "other, prod", "help: "]);
    }
    assert!(!folder.path().join("repo/prodd").exists());
}

#[test]
fn a_cluster_that_was_encrypted_gets_no_open_backup_unasked() {
    let folder = tempfile::tempdir().unwrap();
    let open = Repo::folder(&folder.path().join("repo"));
    let sealed = open.clone().encrypted(&Keys::make_in(folder.path()));
    sealed.backup(&snapshot()).ok();
    open.backup(&snapshot()).code_is(5).stderr_has(&["is encrypted", "--unencrypted"]);
    assert_eq!(sealed.list()["backups"].as_array().unwrap().len(), 1);
    let file = snapshot();
    let keyless = ["backup", "--cluster", "prod", "--unencrypted", "--from-file", text(&file)];
    open.run(keyless).code_is(6).stderr_has(&["this backup is not authenticated"]);
    assert_eq!(open.list()["backups"].as_array().unwrap().len(), 2);
}

#[test]
fn identity_without_recipients_encrypts_unless_unencrypted_is_explicit() {
    let folder = tempfile::tempdir().unwrap();
    let (keys, file) = (Keys::make_in(folder.path()), snapshot());
    let (key, config) = (text(&keys.identity), folder.path().join("config.yaml"));
    let run = |line: &str| {
        let line =
            line.replace("BACKUP", &format!("backup --cluster prod --from-file {}", text(&file)));
        let mut command = lifeboat().command(line.replace("KEY", key).split(' '));
        observed(command.current_dir(folder.path()))
    };
    let yaml = "clusters: [{name: prod, endpoints: ['127.0.0.1:1'], repositories: [keyed], schedule: '@daily'}]
repositories:
- {name: keyed, url: ROOT/keyed, identities: [KEY]}
- {name: open, url: ROOT/open, identities: [KEY], unencrypted: true}
- {name: keyless, url: ROOT/keyless}
- {name: lost, url: ROOT/lost, identities: [ROOT/gone]}";
    fs::write(&config, yaml.replace("KEY", key).replace("ROOT", text(folder.path()))).unwrap();
    for (name, line, is_encrypted) in [
        ("flag", "BACKUP --repo flag --identity KEY", true),
        ("plain", "BACKUP --repo plain --identity KEY --unencrypted", false),
        ("keyed", "BACKUP --repo keyed --config config.yaml --level 2", true),
        ("open", "BACKUP --repo open --config config.yaml", false),
        ("copy", "copy --all --repo plain --to copy --identity KEY", true),
        ("keyless", "copy --all --repo keyed --to keyless --config config.yaml", true),
    ] {
        run(line).ok();
        let list = Repo::folder(&folder.path().join(name)).list();
        let recipient = &list["backups"][0]["manifest"]["encryption"]["recipients"][0];
        assert_eq!(recipient.as_str(), is_encrypted.then_some(&*keys.recipient), "{line}");
    }
    run("BACKUP --repo lost --config config.yaml").code_is(2).stderr_has(&["gone"]);
    assert!(!folder.path().join("lost").exists());
}

#[test]
fn unmounted_repository_is_replaced_only_on_request() {
    let folder = tempfile::tempdir().unwrap();
    let (path, file) = (|name: &str| folder.path().join(name), snapshot());
    let run = |repo: &str, arguments: &[&str]| {
        let mut command = Repo::folder(&path(repo)).command(arguments);
        observed(command.env("LIFEBOAT_STATE_DIR", path("state")))
    };
    let backup = ["backup", "--cluster", "prod", "--from-file", text(&file)];
    run("disk", &backup).ok();
    fs::rename(path("disk"), path("unmounted")).unwrap();
    fs::create_dir(path("disk")).unwrap();

    run("disk", &backup).code_is(1).stderr_has(&["no longer exists", "--accept-loss"]);
    run("second", &backup).ok();
    run("second", &["copy", "--all", "--to", text(&path("disk"))]).code_is(1);
    assert_eq!(fs::read_dir(path("disk")).unwrap().count(), 0);

    run("disk", &[&backup[..], &["--accept-loss"]].concat()).ok();
    run("disk", &backup).ok();
}

#[test]
fn a_mistyped_cluster_is_told_with_the_names_that_are_there() {
    let folder = tempfile::tempdir().unwrap();
    let repo = Repo::folder(&folder.path().join("repo"));
    let file = snapshot();
    let backup = |cluster| repo.run(["backup", "--cluster", cluster, "--from-file", text(&file)]);
    assert!(!backup("prod").ok().stderr.contains("NEW cluster"));
    backup("prdo").ok().stderr_has(&[
        "note: ",
        "no earlier backup of prdo",
        "NEW cluster",
        ": prod",
        "help: ",
    ]);
    assert!(!backup("prod").ok().stderr.contains("NEW cluster"));
}

#[test]
fn files_of_a_backup_without_any_are_looked_for_in_the_others() {
    let folder = tempfile::tempdir().unwrap();
    let repo = Repo::folder(&folder.path().join("repo"));
    let (file, kept) = (snapshot(), folder.path().join("ca.crt"));
    fs::write(&kept, "a certificate").unwrap();
    let restore = |name: &str| {
        let (data, to) = (folder.path().join(name), folder.path().join("files"));
        repo.run(["restore", "--data-dir", text(&data), "--include-to", text(&to)]).code_is(6)
    };
    repo.backup(&file).ok();
    restore("first").stderr_has(&["no backup of this cluster includes files"]);
    let backup = ["backup", "--cluster", "prod", "-w", "json", "--from-file", text(&file)];
    let include = ["--include", text(&kept), "--include-unencrypted"];
    let with_files = reported(&repo.run(backup.iter().chain(&include)).ok()).remove(0);
    repo.backup(&file).ok();
    restore("second").stderr_has(&["this backup includes no files", &format!("--at {with_files}")]);
}

#[test]
fn a_manifest_in_the_folder_of_another_cluster_is_not_believed() {
    let folder = tempfile::tempdir().unwrap();
    let repo = Repo::folder(&folder.path().join("repo"));
    repo.backup(&snapshot()).ok();
    fs::rename(folder.path().join("repo/prod"), folder.path().join("repo/prod2")).unwrap();
    for command in [&["list"][..], &["verify", "--all"]] {
        repo.run(command).code_is(3).stderr_has(&["is the manifest of", "prod"]);
    }
    repo.run(["show"]).code_is(1).stderr_has(&["is the manifest of"]);
    fs::rename(folder.path().join("repo/prod2"), folder.path().join("repo/prod")).unwrap();
    repo.run(["verify", "--all"]).ok();
}

#[test]
fn a_manifest_that_was_changed_by_hand_is_not_restored() {
    let folder = tempfile::tempdir().unwrap();
    let repo = Repo::folder(&folder.path().join("repo"));
    repo.backup(&snapshot()).ok();
    let snapshots = folder.path().join("repo/prod/snapshots");
    let backup = fs::read_dir(snapshots).unwrap().next().unwrap().unwrap().path();
    let manifest = backup.join("manifest.json");
    let json = fs::read_to_string(&manifest).unwrap();
    fs::remove_file(&manifest).unwrap();
    fs::write(&manifest, json.replace("\"revision\": 600", "\"revision\": 601")).unwrap();
    let data = folder.path().join("data");
    let run = repo.run(["restore", "--data-dir", text(&data)]).code_is(3);
    run.stderr_has(&["601", "600"]);
    assert!(!data.exists());
}

/// The manifest of a backup, rewritten.
fn rewrite_manifest(repo: &std::path::Path, from: &str, to: &str) {
    let backup = fs::read_dir(repo.join("prod/snapshots")).unwrap().next().unwrap().unwrap().path();
    let manifest = backup.join("manifest.json");
    let json = fs::read_to_string(&manifest).unwrap();
    assert!(json.contains(from), "{json}");
    fs::remove_file(&manifest).unwrap();
    fs::write(&manifest, json.replacen(from, to, 1)).unwrap();
}

#[test]
fn what_a_newer_lifeboat_wrote_is_no_damage_but_asks_for_an_upgrade() {
    let folder = tempfile::tempdir().unwrap();
    let root = folder.path().join("repo");
    let repo = Repo::folder(&root);
    repo.backup(&snapshot()).ok();
    rewrite_manifest(&root, "\"format\": 1", "\"format\": 7");
    let words = ["newer Lifeboat (format 7)", "up to format 1"];
    let to = folder.path().join("to");
    let copy = ["copy", "--all", "--to", text(&to)];
    for command in [&["list"][..], &["verify", "--all"], &["verify", "--quick", "--all"], &copy] {
        repo.run(command).code_is(1).stderr_has(&words);
    }
    repo.run(["verify", "--all"]).code_is(1).stderr_has(&["help: upgrade"]);
    repo.run(["restore", "--data-dir", text(&to)]).code_is(1).stderr_has(&words);
}

#[test]
fn folders_that_are_included_twice_come_back_once() {
    let folder = tempfile::tempdir().unwrap();
    let repo = Repo::folder(&folder.path().join("repo")).encrypted(&Keys::make_in(folder.path()));
    let pki = folder.path().join("pki");
    fs::create_dir_all(pki.join("etcd")).unwrap();
    fs::write(pki.join("etcd/ca.crt"), "a certificate").unwrap();
    let (file, inner) = (snapshot(), pki.join("etcd"));
    let include = ["--include", text(&pki), "--include", text(&inner), "--include", text(&pki)];
    let backup = ["backup", "--cluster", "prod", "--from-file", text(&file)];
    repo.run(backup.iter().chain(&include)).ok();
    let (data, to) = (folder.path().join("data"), folder.path().join("to"));
    repo.run(["restore", "--data-dir", text(&data), "--include-to", text(&to)]).ok();
    let back = to.join(inner.strip_prefix("/").unwrap()).join("ca.crt");
    assert_eq!(fs::read_to_string(back).unwrap(), "a certificate");
}

#[test]
fn nothing_ends_because_nobody_reads_what_is_said() {
    let folder = tempfile::tempdir().unwrap();
    let repo = folder.path().join("repo");
    let file = snapshot();
    let mut command = lifeboat().command(["backup", "--repo", text(&repo), "--cluster", "prod"]);
    let full = fs::OpenOptions::new().write(true).open("/dev/full").unwrap();
    let status = command.args(["--from-file", text(&file)]).stderr(full).status().unwrap();
    assert_eq!(status.code(), Some(0));
    Repo::folder(&repo).run(["verify"]).ok();
}

#[test]
fn a_note_with_control_characters_is_shown_and_not_obeyed() {
    let folder = tempfile::tempdir().unwrap();
    let repo = Repo::folder(&folder.path().join("repo"));
    repo.backup(&snapshot()).ok();
    let note = "\u{1b}[2Jtwo\nlines\u{9b}";
    let kept = repo.run(["keep", "newest", "--as", "held", "--note", note, "-w", "json"]).ok();
    assert_eq!(kept.json()["pin"], "held");
    for format in ["simple", "table", "fields", "json"] {
        let said = repo.run(["keep", "-w", format]).ok().stdout;
        let obeyed = |character: char| character.is_control() && character != '\n';
        assert!(!said.contains(obeyed), "{format}: {said:?}");
        assert!(said.contains("two\\nlines") || said.contains("two\\\\nlines"), "{format}: {said}");
    }
    let json = repo.run(["keep", "-w", "json"]).ok().json();
    assert_eq!(json["held"]["note"], note, "whole, for who parses it");
    // Also where it comes back in an error.
    let run = repo.run(["show", "\u{1b}[2J"]).code_is(1);
    assert!(!run.stderr.contains('\u{1b}'), "{run}");
}

#[test]
fn every_command_that_tells_of_backups_has_a_table_and_json() {
    let folder = tempfile::tempdir().unwrap();
    let repo = Repo::folder(&folder.path().join("repo"));
    let file = snapshot();
    let to = folder.path().join("to");
    let table = |arguments: &[&str], title: &str| {
        let said = repo.run(arguments.iter().chain(&["-w", "table"])).ok().stdout;
        assert!(said.starts_with("+--") && said.contains(title), "{arguments:?}: {said}");
    };
    table(&["backup", "--cluster", "prod", "--from-file", text(&file)], "REPOSITORY");
    table(&["verify"], "RESULT");
    table(&["keep", "newest", "--as", "held"], "PIN");
    table(&["copy", "newest", "--to", text(&to)], "RESULT");
    let again = repo.run(["copy", "newest", "--to", text(&to), "-w", "json"]).ok().json();
    assert_eq!(again["result"], "present");
}

#[test]
fn words_that_mean_nothing_are_refused_and_those_that_people_write_are_taken() {
    let folder = tempfile::tempdir().unwrap();
    let repo = Repo::folder(&folder.path().join("repo"));
    let file = snapshot();
    let backup = |more: &[&str]| {
        let arguments = ["backup", "--from-file", text(&file)];
        repo.run(arguments.iter().chain(more))
    };
    backup(&["--cluster", "prod", "--wait", "1d"]).ok();
    backup(&["--cluster", "prod", "--wait=-5m"]).code_is(2).stderr_has(&["1h30m or 2d"]);
    backup(&["--cluster", "lifeboat.json"]).code_is(2).stderr_has(&["is reserved"]);
    for point in ["revision:-1", "revision:0", "before-delete:a"] {
        repo.run(["show", point]).code_is(2).stderr_has(&["revision:N", "time:2026-11-22T"]);
    }
    repo.run(["show", "time:yesterday"]).code_is(2).stderr_has(&["time of day", "write 'time:"]);
    repo.run(["show", "time:now"]).ok();
    for point in ["time:2999-01-01", "time:2999-01-01T10:00", "time:2999-01-01T10:00:00Z"] {
        repo.run(["show", point]).code_is(6).stderr_has(&["warning:", "in the future"]);
    }
    repo.run(["prune", "--grace", "2d"]).ok();
    let shown = repo.run(["show"]).ok().stdout;
    assert!(shown.contains("not compared with any member"), "{shown}");
    let home = Repo::folder(std::path::Path::new("~/backups"));
    home.run(["list"]).code_is(2).stderr_has(&["~", "write the full path"]);
}

#[test]
fn every_command_works_after_a_lifecycle_rule_has_deleted_the_older_objects() {
    let folder = tempfile::tempdir().unwrap();
    let (root, copy) = (folder.path().join("repo"), folder.path().join("copy"));
    let repo = Repo::folder(&root);
    repo.backup(&snapshot()).ok();
    repo.verify_all();
    let expiring = crate::e2e_repository::files(&root);
    // The pin outlasts its backup.
    repo.run(["keep", "newest", "--as", "old"]).ok();
    repo.backup(&snapshot()).ok();
    for file in expiring {
        let _ = fs::remove_file(file);
    }

    let left = crate::e2e_repository::files(&root);
    assert_eq!(repo.verify_all().len(), 1);
    repo.run(["list"]).code_is(6).stderr_has(&["is pinned as old, but is missing"]);
    repo.run(["keep"]).ok();
    repo.run(["restore", "--data-dir", text(&folder.path().join("data"))]).ok();
    repo.run(["copy", "--all", "--to", text(&copy)]).code_is(6).stderr_has(&["is missing"]);
    fs::remove_dir_all(root.join("_audit")).expect("the restore is recorded");
    assert_eq!(crate::e2e_repository::files(&root), left, "a read-only command has written");

    repo.backup(&snapshot()).ok().stderr_has(&["lifeboat.json was missing"]);
    assert!(root.join("lifeboat.json").exists());
    repo.run(["prune", "--keep-last", "1"]).ok();
    assert_eq!(repo.verify_all().len(), 1);
}

#[test]
fn a_claim_names_its_host_when_proc_sys_is_hidden() {
    let folder = tempfile::tempdir().unwrap();
    let script = r#"mount -t tmpfs hidden /proc/sys
        "$0" backup --repo repo --cluster prod --from-file "$1"
        grep -rF "$(uname -n), process" repo/prod/writer"#;
    let mut command = std::process::Command::new("unshare");
    command.args(["--map-root-user", "--mount", "bash", "-euc", script]);
    command.arg(env!("CARGO_BIN_EXE_lifeboat")).arg(snapshot()).current_dir(folder.path());
    observed(&mut command).ok();
}
