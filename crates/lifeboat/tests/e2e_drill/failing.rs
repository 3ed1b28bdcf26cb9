//! Each failure is reported as what it is.

use crate::{Site, step_names};
use std::{fs, process::Command};
use testbed::{Etcd, Run};

impl Site {
    /// Runs a command after `setup`, in a mount namespace of its own.
    fn run_with_mounts(&self, setup: &str, line: &str) -> Run {
        let script = format!("{setup}\nexec \"$0\" {line}");
        let lifeboat = self.command("");
        let mut command = Command::new("unshare");
        command.args(["--map-root-user", "--mount", "sh", "-ec", &script]);
        command.envs(lifeboat.get_envs().filter_map(|(name, value)| Some((name, value?))));
        Run::of(command.arg(lifeboat.get_program()).current_dir(&self.directory))
    }
}

#[test]
fn a_damaged_latest_backup_fails_even_when_an_older_one_is_restored() {
    let (cluster, site) = Site::start(Etcd::V3_7);
    site.run("backup").ok();
    cluster.put("d", "value");
    site.run("backup").ok();
    let latest = site.list("repo/prod/snapshots").pop().unwrap();
    let mut bytes = fs::read(latest.join("db.zst")).unwrap();
    bytes[100] ^= 1;
    fs::write(latest.join("db.zst"), bytes).unwrap();
    site.assert_failed(site.drill(""), 3, "damaged_backup").stderr_has(&["marked as damaged"]);

    // The finding outlasts a later drill that passes.
    site.drill("--at random").ok();
    let status = site.run("status").code_is(3);
    assert!(status.stdout.contains("backup_damaged"), "{status}");
    let marked = site.assert_failed(site.drill(""), 3, "damaged_backup").json();
    assert_eq!(marked["point"]["keys"], 3);
    assert!(step_names(&marked).ends_with(&["compare", "check_latest"]));

    fs::write(latest.join("manifest.json"), "{").unwrap();
    site.assert_failed(site.drill(""), 3, "damaged_backup").stderr_has(&["the latest backup"]);
}

#[test]
fn damaged_history_is_recorded_and_does_not_mark_its_intact_backup() {
    let (cluster, site) = Site::start(Etcd::V3_7);
    let capture = site.capture("");
    cluster.put("d", "value");
    site.run("history mark end").ok();
    drop(capture);
    let mut paths = site.list("repo/prod/history");
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(site.list(path));
        } else if path.extension().is_some_and(|it| it != "json") {
            let length = fs::read(&path).unwrap().len();
            fs::write(path, vec![1; length]).unwrap();
        }
    }
    site.assert_failed(site.drill(""), 3, "damaged_backup");
    let backup = site.list("repo/prod/snapshots").pop().unwrap();
    site.drill(&format!("--at {}", backup.file_name().unwrap().display())).ok();
    let status = site.run("status").stdout;
    assert!(status.contains("history_damaged") && !status.contains("backup_damaged"), "{status}");
}

#[test]
fn a_wrong_or_faulty_etcd_is_named() {
    let (_cluster, site) = Site::start(Etcd::V3_6);
    site.run("backup").ok();
    let site = Site { etcd: Etcd::V3_7, ..site };
    let wrong = site.assert_failed(site.drill(""), 1, "wrong_etcd_version");
    let wrong = wrong.stderr_has(&["needs etcd 3.6, but found etcd 3.7."]);
    assert_eq!(step_names(&wrong.json()), ["choose_point", "find_etcd"]);
    site.assert_failed(site.run("drill -w json --etcd ./none"), 1, "etcd_not_found");

    let site = Site { etcd: Etcd::V3_6, ..site };
    let crashed = site.run(&site.wrap_etcd("echo 'panic: private-name'; exit 7"));
    let crashed = site.assert_failed(crashed, 1, "etcd_failed");
    assert!(!site.stored_report(&crashed).contains("private-"));
    crashed.stderr_has(&["exit status: 7", "etcd log: panic: private-name"]);

    let line = r#"echo '{"level":"warn","msg":"slow","request":"private-name"}'; exit 7"#;
    let crashed = site.run(&site.wrap_etcd(line)).stderr_has(&["etcd log: slow"]);
    assert!(!crashed.stderr.contains("private-"), "{crashed}");

    let alter = "LC_ALL=C sed -i s/value/valuf/g data/member/snap/db; exec $ETCD \"$@\"";
    let altered = site.run(&site.wrap_etcd(alter));
    site.assert_failed(altered, 3, "data_mismatch").stderr_has(&["etcd has HashKV"]);
}

#[test]
fn a_full_disk_is_named_and_a_read_only_repository_is_a_warning() {
    let (_cluster, site) = Site::start(Etcd::V3_7);
    site.run("backup").ok();
    let line = site.wrap_etcd("cat /dev/zero >filler 2>/dev/null; exec $ETCD \"$@\"");
    for (size, last_step) in [("1m", "fetch"), ("90m", "start_etcd")] {
        let run =
            site.run_with_mounts(&format!("mount -t tmpfs -o size={size} small spool"), &line);
        let report = site.assert_failed(run, 1, "disk_full").json();
        assert_eq!(step_names(&report).last(), Some(&last_step));
    }

    let line = site.wrap_etcd("exec $ETCD \"$@\"");
    let run = site.run_with_mounts("mount --bind -o ro repo repo", &line).ok();
    assert!(run.stderr_has(&["warning: the report was not stored"]).json()["name"].is_null());
}
