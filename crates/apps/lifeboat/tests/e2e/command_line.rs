//! The command line as scripts, cron and shells use it.

use testbed::{Cluster, Etcd, Security};

use crate::e2e::{Workdir, text};

const BACKUP: &str = "backup --repo repo --cluster prod --from-file s.db";

#[test]
fn what_lifeboat_lacks_is_passed_on_to_the_real_tool() {
    let cluster = Cluster::builder(Etcd::V3_5).members(1).security(Security::Plain).start();
    let (dir, real, url) = (Workdir::new(), Etcd::V3_5.etcdctl(), cluster.client_url(0));
    dir.shell("ln -s \"$0\" etcdctl").ok();
    let etcdctl = |line: &str| {
        let real = text(real.parent().unwrap());
        dir.shell(&format!("PATH=$PWD:{real}; etcdctl --endpoints {url} --dial-timeout 60s --command-timeout 60s {line}"))
    };
    assert_eq!(etcdctl("put version <<<1").ok().stdout, "OK\n");
    let got = etcdctl("--print-value-only=true get version").ok();
    assert_eq!((got.stdout.trim(), &*got.stderr), ("1", ""));
    etcdctl("-w protobuf get version").ok();
    etcdctl("member add").code_is(128).stderr_has(&["member name not provided"]);
    etcdctl("member list --new-flag").code_is(1).stderr_has(&["note: lifeboat", "unknown flag"]);
    etcdctl("snapshot save --dial-timeout 61s x.db").ok().stderr_has(&["taking the snapshot from"]);
    etcdctl("version").ok().stderr_has(&[text(&real)]);
}

#[test]
fn a_real_tool_that_is_missing_or_leads_back_is_said_plainly() {
    let dir = Workdir::new();
    dir.shell("ln -s \"$0\" etcdutl; PATH=$PWD etcdutl defrag")
        .code_is(2)
        .stderr_has(&["not found in PATH"]);
    dir.shell(r#"mkdir bin; printf '#!/bin/sh\nexec ./etcdutl "$@"' >bin/etcdutl; chmod +x bin/*"#)
        .ok();
    dir.shell("PATH=$PWD/bin etcdutl defrag").code_is(1).stderr_has(&["resolves to lifeboat"]);
}

#[test]
fn quiet_commands_print_only_warnings_failures_and_what_is_asked_for() {
    let cluster = Cluster::builder(Etcd::V3_5).members(1).security(Security::Plain).start();
    let dir = Workdir::new();
    let quietly =
        |line: &str| dir.lifeboat(&format!("-q --endpoints {} {line}", cluster.client_url(0)));
    quietly("backup --repo repo --cluster prod").ok().stderr_has(&["a NEW one was created"]);
    cluster.put("a", "1");
    for line in [
        "backup --repo repo --cluster prod",
        "snapshot save x.db",
        "verify --repo repo",
        "prune --repo repo --keep-last 1",
        "restore --repo repo --data-dir data",
        "export y.db --repo repo",
    ] {
        let run = quietly(line).ok();
        assert!(run.stdout.is_empty() && run.stderr.is_empty(), "{run}");
    }
    for line in ["list", "verify -w json", "prune --keep-last 1 -n", "restore --dry-run"] {
        assert_ne!(quietly(&format!("{line} --repo repo")).ok().stdout, "", "{line}");
    }
    dir.shell("truncate -s 9 repo/prod/snapshots/*/*.zst").ok();
    let failed = quietly("verify --all --repo repo").code_is(3).stderr_has(&["error:"]);
    assert!(failed.stdout.contains("prod"), "{failed}");
}

#[test]
fn an_export_is_the_snapshot_that_went_in_and_replaces_nothing_unasked_or_unproved() {
    let dir = Workdir::new();
    dir.shell(&format!("age-keygen -o key; \"$0\" {BACKUP} --recipient $(age-keygen -y key)")).ok();
    let export = |more: &str| dir.lifeboat(&format!("export --repo repo --identity key {more}"));
    let snapshot = std::fs::read(dir.path("s.db")).unwrap();
    assert!(export("-").ok().stdout_bytes == snapshot);
    assert_eq!(export("out.db -w json").ok().json()["bytes"], snapshot.len());
    export("out.db").code_is(5).stderr_has(&["--force"]);
    export("out.db --force").ok();
    dir.shell(
        "printf damaged | dd bs=1 seek=2000 conv=notrunc of=$(ls repo/prod/snapshots/*/*.age)",
    )
    .ok();
    export("out.db --force").code_is(3);
    assert_eq!(export("-").code_is(3).stdout, "");
    dir.shell("cmp s.db out.db; test ! -e out.db.part; test $(stat -c %a out.db) = 600").ok();
}

#[test]
fn bash_completes_commands_flags_and_the_names_in_the_repository() {
    let dir = Workdir::new();
    dir.lifeboat(BACKUP).ok();
    dir.lifeboat("keep latest --repo repo --as before-upgrade").ok();
    let complete = |line: &str| {
        // bash passes the last word from its last `:` or `=` on.
        let word = line.rsplit([' ', ':', '=']).next().unwrap();
        let script = format!(
            r#"PATH=${{0%/*}}:$PATH; source <(lifeboat completions bash)
            COMP_LINE="lifeboat {line}"; COMP_POINT=${{#COMP_LINE}}
            _lifeboat lifeboat "{word}"; echo "${{COMPREPLY[@]}}""#
        );
        let run = dir.shell(&script).ok();
        assert_eq!(run.stderr, "");
        run.stdout.trim_end().to_owned()
    };
    assert_eq!(complete("back"), "backup");
    assert_eq!(complete("snapshot restore --dr"), "--dry-run");
    assert_eq!(complete("cluster-health --cac"), "--cacert");
    assert_eq!(complete("snapshot status s."), "s.db");
    assert_eq!(complete("list --repo repo --cluster p"), "prod");
    assert_eq!(complete("restore --repo file://$PWD/repo bef"), "before-upgrade");
    assert_eq!(complete("keep --repo repo --remove b"), "before-upgrade");
    assert_eq!(complete("show --repo=repo --at=bef"), "before-upgrade");
    assert!(complete("show --repo repo 00").starts_with("00000000000000000600-"));
    let name = complete("export out.db --repo repo --at 6");
    dir.lifeboat(&format!("show {name} --repo repo")).ok();
    assert_eq!(complete("show --repo missing l"), "");
}

#[test]
fn verdicts_warnings_and_errors_have_colour_only_on_a_terminal() {
    let dir = Workdir::new();
    dir.lifeboat(BACKUP).ok();
    for (line, coloured) in [
        ("verify --repo repo", "\x1b[32mverified\x1b[0m: "),
        ("status --repo repo", ": prod\x1b[0m"),
        ("show time:2999-01-01 --repo repo", "\x1b[33mwarning:\x1b[0m "),
        ("show nosuch --repo repo", "\x1b[31merror:\x1b[0m "),
    ] {
        let on_terminal = |variables: &str| {
            let script = format!(r#"script -qec "'$0' {line}" /dev/null </dev/null"#);
            dir.shell(&format!("TERM=xterm {variables} {script}")).stdout
        };
        assert!(on_terminal("NO_COLOR=").contains(coloured), "{line}");
        assert!(!on_terminal("NO_COLOR=1").contains(coloured), "{line}");
        let piped = dir.lifeboat(line);
        assert!(!piped.stdout.contains('\x1b') && !piped.stderr.contains('\x1b'), "{piped}");
    }
}

#[test]
fn wrong_missing_and_misplaced_keys_have_their_own_errors() {
    let dir = Workdir::new();
    dir.shell(&format!("age-keygen -o key; age-keygen -o other; \"$0\" {BACKUP} --identity key"))
        .ok();
    for command in ["restore", "verify", "export out.db", "inspect ls"] {
        let run = |flags: &str| dir.lifeboat(&format!("{command} --repo repo{flags}"));
        run("").code_is(1).stderr_has(&["no private key was specified", "--identity FILE"]);
        run(" --identity other").code_is(1).stderr_has(&["the private key is the wrong one"]);
        run(" --key key").code_is(2).stderr_has(&["TLS client key", "--identity key"]);
    }
}

#[test]
fn backup_has_one_size_and_state_in_all_commands() {
    let dir = Workdir::new();
    let made = format!("{BACKUP} --include s.db --include-unencrypted");
    let made = dir.lifeboat(&made).done().stdout;
    let listed = dir.lifeboat("list --repo repo").ok().stdout;
    let cells: Vec<_> = listed.trim_end().split(", ").collect();
    assert!(
        made.ends_with(&format!("{} stored as {}, {}\n", cells[5], cells[6], cells[8])),
        "{made}"
    );
    assert!(
        dir.lifeboat("show --repo repo").ok().stdout.contains(&format!("stored      {}", cells[6]))
    );
    assert!(dir.lifeboat("status --repo repo").stdout.contains("at creation"));
}

#[test]
fn restore_ends_with_the_next_step_and_a_dry_run_does_not_claim_to_restore() {
    let dir = Workdir::new();
    dir.lifeboat(BACKUP).ok();
    let planned = dir.lifeboat("restore --repo repo --data-dir out -n").ok();
    assert!(
        planned.stdout.starts_with("would restore") && !format!("{planned}").contains("restoring")
    );
    let restored = dir.lifeboat("restore --repo repo --data-dir out -y").ok();
    let last = restored.stderr.lines().last().unwrap();
    assert!(
        last.starts_with("next: ") && last.ends_with("--data-dir out, and without --wal-dir"),
        "{restored}"
    );
}

#[test]
fn an_unknown_command_is_reported_rather_than_its_flags() {
    let dir = Workdir::new();
    for line in ["nosuch --yes", "--yes nosuch", "recover nosuch --repo r"] {
        dir.lifeboat(line).code_is(2).stderr_has(&["unrecognized subcommand 'nosuch'"]);
    }
}

#[test]
fn man_pages_have_the_example_and_the_details_that_help_omits() {
    let dir = Workdir::new();
    dir.lifeboat("man-pages man").ok();
    let page = std::fs::read_to_string(dir.path("man/lifeboat-backup.1")).unwrap();
    for text in [".SH EXAMPLE\n.nf\n", "ETCDCTL_KEEPALIVE_TIMEOUT"] {
        assert!(page.contains(text), "{text}: {page}");
    }
}

#[test]
fn list_prints_a_table_on_a_terminal_and_plain_values_in_a_pipe() {
    let dir = Workdir::new();
    dir.lifeboat(BACKUP).ok();
    dir.lifeboat("keep latest --repo repo --as before-upgrade").ok();
    let on_terminal = |flags: &str| {
        let script = format!(r#"script -qec "'$0' list --repo repo {flags}" /dev/null </dev/null"#);
        dir.shell(&script).ok().stdout
    };
    let table = on_terminal("");
    let lines: Vec<_> = table.lines().collect();
    let ["Cluster prod", header, row, "  pinned as before-upgrade"] = lines[..] else {
        panic!("{table}");
    };
    assert!(
        header.starts_with("NAME ")
            && header.contains("DATE")
            && row.ends_with(" verified")
            && row.len() <= 80,
        "{table}"
    );
    for plain in [dir.lifeboat("list --repo repo").ok().stdout, on_terminal("-w simple")] {
        assert!(plain.starts_with("prod, 00000000000000000600-"), "{plain}");
        assert!(plain.trim_end().ends_with("%, verified, kept as before-upgrade"), "{plain}");
    }
}

#[test]
fn json_has_snake_case_fields_next_to_the_released_ones() {
    let dir = Workdir::new();
    let json = |line: &str| dir.lifeboat(&format!("{line} --json")).ok().json();
    let name = json(BACKUP)["results"][0]["name"].as_str().unwrap().to_owned();
    assert_eq!(json("list --repo repo")["backups"][0]["name"], name);
    assert_eq!(json("keep latest --repo repo --as my_pin")["name"], name);
    assert_eq!(json("keep --repo repo").as_object().unwrap().len(), 1);
    assert_eq!(json("show --repo repo"), dir.lifeboat("-w json show --repo repo").ok().json());

    let plan = json("restore --repo repo --data-dir data --bump-revision 7 --dry-run");
    let restored = json("restore --repo repo --data-dir data --bump-revision 7");
    for field in ["/restored_revision", "/target_version", "/members/0/name", "/members/0/data_dir"]
    {
        assert_eq!(plan.pointer(field).expect(field), restored.pointer(field).expect(field));
    }
    for (output, field, released) in [
        (&restored, "target_version", "targetVersion"),
        (&restored["members"][0], "data_dir", "dataDir"),
        (&json("snapshot verify s.db"), "total_key", "totalKey"),
        (&json("snapshot save copy.db --data-dir data"), "total_size", "totalSize"),
        (&json("repair data --dry-run"), "member_id", "memberId"),
        (&json("repair data --dry-run"), "result", "outcome"),
    ] {
        assert!(!output[field].is_null() && output[field] == output[released], "{field}: {output}");
    }
    // This output imitates etcdutl.
    assert!(json("snapshot status s.db").get("total_key").is_none());
}
