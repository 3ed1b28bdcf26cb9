//! Drills that pass.

use crate::e2e_drill::{Site, step_names};
use std::{
    collections::BTreeSet,
    env,
    ffi::OsString,
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt,
};
use testbed::{Cluster, Etcd, Run, Security, until};

#[test]
fn every_release_serves_a_restored_backup() {
    Etcd::for_each_release(|etcd| {
        let (cluster, site) = Site::start(etcd);
        let revision = cluster.write_sample();
        site.run("backup").ok();
        let keys = cluster.keys_at(revision).len();
        drop(cluster);

        let report = site.drill("").ok().json();
        let steps = "choose_point find_etcd fetch verify restore start_etcd write_read compare";
        assert_eq!(step_names(&report).join(" "), steps);
        assert_eq!(report["point"]["revision"], revision);
        assert_eq!(report["point"]["keys"], keys);
        assert_eq!(report["warnings"], serde_json::json!([]));
        assert!(report["etcd_version"].as_str().unwrap().starts_with(etcd.minor()));
        assert!(report["recovery_seconds"].as_f64().unwrap() > 0.0);

        // A cluster that was restored before has the marker of its revision bump.
        site.run("restore --all-members restored").ok();
        site.run("backup --from-file restored/m1/member/snap/db --skip-hash-check").ok();
        let report = site.drill("").ok().json();
        assert!(report["point"]["revision"].as_i64().unwrap() > revision);
        assert_eq!(report["point"]["keys"], keys);
    });
}

#[test]
fn authentication_alarms_and_etcd_variables_do_not_get_in_the_way() {
    Etcd::for_each_release(|etcd| {
        let (cluster, site) = Site::start(etcd);
        for line in ["user add root:secret", "user grant-role root root", "auth enable"] {
            cluster.etcdctl(line.split(' '));
        }
        site.run("backup --user root:secret").ok();
        let mut drill = site.command("drill --etcd");
        let run = Run::of(drill.arg(etcd.server()).env("ETCD_NAME", "conflict")).ok();
        for text in ["Drill of prod passed\n", "authentication disabled", "Recovery time: "] {
            assert!(run.stdout.contains(text), "{run}");
        }
        for step in ["choose_point", "start_etcd", "write_read"] {
            assert!(run.stdout.contains(step) && !run.stderr.contains(step), "{run}");
        }
    });

    let builder = Cluster::builder(Etcd::V3_7).security(Security::Plain).members(1);
    let cluster = builder.flag("--quota-backend-bytes=1").start();
    cluster.try_etcdctl(["put", "key", "value"]).stderr_has(&["database space exceeded"]);
    let site = Site::at(cluster.client_url(0), Etcd::V3_7);
    site.run("backup").ok();
    // Every step works, but a point without keys does not count as a passed drill.
    let empty = site.assert_failed(site.drill(""), 3, "doubtful_data");
    let report = empty.stderr_has(&["NOSPACE alarm", "the point has no keys"]).json();
    assert!(step_names(&report).ends_with(&["compare", "check_data"]), "{report}");
    let status = site.run("status --json").json();
    assert_eq!(status["clusters"][0]["drill"]["passed"], false, "{status}");
    // The first drill of a new cluster is skipped instead.
    assert!(site.drill("--best-effort").code_is(1).json()["name"].is_null());
}

#[test]
fn a_lease_that_ends_before_the_comparison_is_no_mismatch() {
    Etcd::for_each_release(|etcd| {
        let (cluster, site) = Site::start(etcd);
        let lease = cluster.grant_lease(3600);
        for key in ["a", "leased"] {
            cluster.etcdctl(["put", key, "value", "--lease", &lease]);
        }
        site.run("backup").ok();
        let line = site.wrap_etcd(&format!(
            "$ETCD \"$@\" --listen-client-urls=unix://early:0 &
             until $ETCDCTL --endpoints unix://early:0 lease list | grep -q 'found 0'; do
               $ETCDCTL --endpoints unix://early:0 lease revoke {lease}
             done
             mv early:0 client:0; wait"
        ));
        let report = site.run(&line).ok().json();
        assert_eq!(report["point"]["keys"], 4);
        assert!(report["steps"][6]["detail"].as_str().unwrap().ends_with("1000000008"), "{report}");
    });
}

#[test]
fn encrypted_history_is_drilled_without_revealing_keys_or_being_captured() {
    let (cluster, site) = Site::start(Etcd::V3_6);
    let recipient = site.create_identity("identity");
    let _capture = site.capture(&format!("--recipient {recipient}"));
    cluster.put("private-name", "private-value");
    cluster.etcdctl(["del", "", "--from-key"]);
    site.run("history mark end").ok();
    let revision = cluster.revision();

    site.assert_failed(site.drill(""), 1, "missing_identity").stderr_has(&["--identity FILE"]);
    let latest = site.assert_failed(site.drill("--identity identity"), 3, "doubtful_data");
    let latest = latest.stderr_has(&["most keys were deleted"]);
    assert_eq!(latest.json()["point"]["revision"], revision);
    assert_eq!(latest.json()["point"]["from_history"], true);

    let before = site.drill("--identity identity --at before-delete:private-name").ok();
    assert_eq!(before.json()["point"]["keys"], 4);
    assert!(!site.stored_report(&before).contains("private-"), "{before}");

    // A drill without an etcd ends right after it has chosen its point.
    let mut drawn = BTreeSet::new();
    let draw = || {
        let run = site.run("drill -w json --identity identity --at random --etcd ./none");
        drawn.insert(run.json()["point"]["revision"].as_i64().unwrap());
        (drawn.len() == 3).then_some(())
    };
    until("the backup and both later revisions", draw, String::new);
    assert_eq!(Vec::from_iter(drawn), [revision - 2, revision - 1, revision]);
    let random = site.drill("--identity identity --at random");
    let is_empty = random.json()["point"]["revision"] == revision;
    random.code_is(if is_empty { 3 } else { 0 });

    site.run("history mark after").ok();
    let status = site.run("history status -w json").ok().json();
    assert_eq!(status["timelines"].as_array().unwrap().len(), 1);
    assert_eq!(status["latest"]["revision"], revision);
}

#[test]
fn a_point_after_an_upgrade_needs_the_new_release() {
    let (mut cluster, site) = Site::start(Etcd::V3_6);
    let _capture = site.capture("");
    cluster.stop_all();
    cluster.set_version(Etcd::V3_7);
    cluster.start_all();
    let needs_new_release = || {
        cluster.put("key", "value");
        site.drill("").stderr.contains("the drill needs etcd 3.7").then_some(())
    };
    until("a sample of the new version", needs_new_release, String::new);
    site.drill("--at mark:start").ok();
    let site = Site { etcd: Etcd::V3_7, ..site };
    site.drill("").ok();

    // Until the capture has created a new base, only history has the new release.
    site.drill("--at random").ok().stderr_has(&["not of etcd 3.7: 1"]);
    let back_up = || (site.run("backup").code == Some(0)).then_some(());
    until("a backup next to the capture's", back_up, String::new);
    for _ in 0..3 {
        site.drill("--at random").ok().stderr_has(&["not of etcd 3.7: 1"]);
    }
}

#[test]
fn the_search_prefers_the_exact_release_and_skips_what_others_can_modify() {
    let (_cluster, site) = Site::start(Etcd::V3_5);
    site.run("backup").ok();
    fs::create_dir(site.path("shared")).unwrap();
    fs::copy(Etcd::V3_5.server(), site.path("shared/etcd")).unwrap();
    fs::set_permissions(site.path("shared"), Permissions::from_mode(0o777)).unwrap();
    let servers = [Etcd::V3_6, Etcd::V3_5_30, Etcd::V3_5].map(Etcd::server);
    let installed = servers.iter().map(|server| server.parent().unwrap().to_owned());
    let path = env::join_paths([site.path("shared")].into_iter().chain(installed)).unwrap();
    // Without PATH, the running cluster's binary is found.
    for path in [path, OsString::new()] {
        let run = Run::of(site.command("drill").env("PATH", path)).ok();
        assert!(!run.stdout.contains("shared") && !run.stdout.contains("backup is from"), "{run}");
    }
}

#[test]
fn other_commands_leave_reports_alone() {
    let (cluster, site) = Site::start(Etcd::V3_7);
    site.run("backup").ok();
    site.drill("").ok();
    cluster.put("d", "value");
    site.run("backup").ok();
    let reports = site.list("repo/prod/drills");
    let rekey = format!("rekey --all --recipient {}", site.create_identity("identity"));
    let prune = "prune --keep-last 1 --grace 1h";
    for line in ["list", "verify --all", "copy --all --to ./copy", prune, &rekey] {
        let run = site.run(line).ok();
        assert!(!run.stdout.contains("drill") && !run.stderr.contains("drill"), "{run}");
    }
    assert_eq!((reports.len(), site.list("repo/prod/snapshots").len()), (1, 1));
    assert_eq!(site.list("repo/prod/drills"), reports);
}

#[test]
fn token_rotation_in_history_is_reported_until_a_backup_has_the_token() {
    let (cluster, site) = Site::start(Etcd::V3_6);
    let rotate = |token: &str| {
        let hash = snapshot::Sha256Digest::of(token.as_bytes()).to_string();
        cluster.etcdctl(["del", "--prefix", "/bootstrap/"]);
        cluster.put(&format!("/bootstrap/{}", &hash[..12]), "encrypted");
        fs::write(site.path("token"), token).unwrap();
    };
    let backup = "backup --wait 5m --include token --include-unencrypted";
    let is_reported = || site.run("status -w json").stdout.contains("encryption_key_missing");
    rotate("first");
    site.run(backup).ok();
    let first = site.run("list --json").json()["backups"][0]["name"].as_str().unwrap().to_owned();
    let _capture = site.capture("");
    assert!(!is_reported());

    rotate("second");
    site.run("history mark rotated").ok();
    // This base includes the first token.
    let failed = site.drill(&format!("--at {first}@{}", cluster.revision()));
    site.assert_failed(failed, 1, "missing_encryption_key").stderr_has(&["server token"]);
    until("a base with the new token", || is_reported().then_some(()), String::new);
    site.run(backup).ok();
    site.drill("--at mark:rotated").ok();
    assert!(!is_reported());
}

#[test]
fn latest_is_ambiguous_after_an_old_disk_caught_up_while_the_capture_reconnected() {
    let (mut cluster, site) = Site::start(Etcd::V3_6);
    let capture = site.capture("");
    let signal = |name: &str| {
        Run::of(std::process::Command::new("kill").args([name, &capture.0.id().to_string()])).ok()
    };
    let data_dir = cluster.members()[0].data_dir().to_owned();
    cluster.stop_all();
    let old_disk = testbed::DiskImage::read(&data_dir);
    cluster.start_all();
    (0..3).for_each(|number| cluster.put(&format!("lost{number}"), "value"));
    site.run("history mark good --wait 5m").ok();
    let good = cluster.revision();

    signal("-STOP");
    cluster.stop_all();
    old_disk.write(&data_dir);
    cluster.start_all();
    (0..9).for_each(|_| cluster.put("beat", "value"));
    signal("-CONT");
    let status = || site.run("status -w json").stdout;
    until("the loss", || status().contains("revision_fell").then_some(()), status);
    site.drill("").code_is(5).stderr_has(&["two open timelines", &format!("@{good} ")]);
    assert_eq!(site.drill("--at mark:good").ok().json()["point"]["revision"], good);
}
