//! The command line as scripts, cron and shells use it.

use testbed::{Cluster, Etcd, Security};

use crate::{Workdir, text};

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
    etcdctl("member list --new-flag").code_is(1).stderr_has(&["warning: lifeboat", "unknown flag"]);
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
fn bash_completes_the_commands_and_flags_that_help_shows() {
    let dir = Workdir::new();
    let complete = |words: &str| {
        let script = format!(
            r#"source <("$0" completions bash); COMP_WORDS=(lifeboat {words}); COMP_CWORD=$((${{#COMP_WORDS[@]}} - 1))
            _lifeboat lifeboat "${{COMP_WORDS[-1]}}" "${{COMP_WORDS[-2]}}"; echo "${{COMPREPLY[@]}}""#
        );
        dir.shell(&script).ok().stdout
    };
    assert_eq!(complete("back"), "backup\n");
    assert_eq!(complete("snapshot restore --dr"), "--dry-run\n");
    assert_eq!(complete("cluster-health --cac"), "--cacert\n");
}
