//! Rollbacks, restores that keep the cluster id, and clusters that come up empty.

use super::{RunningCapture, make_command, read_status, run};
use crate::e2e_model::clock::{Clock, build_library};
use jiff::Timestamp;
use testbed::{Cluster, Etcd, Run, Security, until};

pub(super) fn start_cluster() -> Cluster {
    let cluster = Cluster::builder(Etcd::V3_5).members(1).security(Security::Plain).start();
    (0..8).for_each(|number| cluster.put(&format!("first/{number}"), "value"));
    cluster
}

/// Writes a key, and waits until the latest point is that write, on that timeline.
pub(super) fn write_on(
    cluster: &Cluster,
    capture: &RunningCapture,
    timeline: u64,
    key: &str,
) -> i64 {
    let is_current = |revision: i64| {
        let status = read_status(cluster);
        let current = status["timelines"].as_array()?.last()?;
        (current["number"] == timeline && status["latest"]["revision"] == revision).then_some(())
    };
    let describe = || format!("{}{}", capture.read_log(), read_status(cluster));
    let before = cluster.revision();
    until("the timeline", || is_current(before), describe);
    cluster.put(key, "value");
    until("the write", || is_current(before + 1), describe);
    before + 1
}

/// The revision that a restore would take, and all that it prints.
pub(super) fn plan(cluster: &Cluster, point: &str) -> (i64, String) {
    let planned =
        run(cluster, &format!("restore --all-members other --dry-run -w json --at {point}")).ok();
    (planned.json()["revision"].as_i64().unwrap(), format!("{}{}", planned.stdout, planned.stderr))
}

/// Restores the latest point, with the cluster's own id or a new one.
fn restore(cluster: &mut Cluster, keeps_id: bool) {
    cluster.kill_all();
    cluster.set_data_aside();
    let line = if keeps_id {
        // Only etcdutl's way keeps the ID with a bump.
        run(cluster, "export latest.db").ok();
        format!(
            "snapshot restore latest.db --bump-revision 1000000000 --mark-compacted --data-dir data/m1 --name m1 \
             --initial-cluster {} --initial-advertise-peer-urls {} --initial-cluster-token lifeboat-testbed",
            cluster.initial_cluster(),
            cluster.peer_url(0),
        )
    } else {
        "restore --all-members data".to_owned()
    };
    run(cluster, &line).ok();
    cluster.start_all();
}

fn check_rollback(keeps_id: bool) {
    let mut cluster = start_cluster();
    let capture = RunningCapture::start(&cluster, "--segment-age 1s");
    write_on(&cluster, &capture, 1, "key");
    restore(&mut cluster, keeps_id);
    let abandoned = write_on(&cluster, &capture, 2, "key");
    capture.wait_for_line(if keeps_id { "its revision was bumped" } else { "has the new id" });
    assert_eq!(read_status(&cluster)["timelines"][0]["holes"], serde_json::json!([]));
    cluster.etcdctl(["del", "key"]);
    write_on(&cluster, &capture, 2, "abandoned");

    cluster.kill_all();
    let data = cluster.set_data_aside();
    std::fs::rename(cluster.folder().join("data.old.1"), data).unwrap();
    cluster.start_all();
    let current = if keeps_id { 3 } else { 1 };
    let order = write_on(&cluster, &capture, current, "order");
    let time = Timestamp::now();
    cluster.etcdctl(["del", "key"]);
    let last = write_on(&cluster, &capture, current, "later");
    if !keeps_id {
        capture.wait_for_line("the cluster returned to this timeline");
    }
    capture.stop();
    // Nothing tells a manual rollback from an old disk that has come back.
    run(&cluster, "export rolled-back.db").code_is(5).stderr_has(&["two open timelines"]);
    run(&cluster, &format!("confirm --yes {}", cluster.connection_flags().join(" "))).ok();

    for (point, revision) in [
        ("latest".to_owned(), last),
        (format!("time:{time}"), order),
        ("before-delete:key".to_owned(), order),
        (format!("before:key@{abandoned}"), abandoned - 1),
    ] {
        assert_eq!(plan(&cluster, &point).0, revision, "{point}");
    }
    let log = run(&cluster, "log history").code_is(6).stderr_has(&["has earlier changes"]).stdout;
    assert!(log.contains("order") && !log.contains("abandoned"), "{log}");
    let backup = format!("backup {}", cluster.connection_flags().join(" "));
    for line in [&backup, "prune --keep-last 1", "prune --keep-last 1", &backup, "verify --all"] {
        let said = run(&cluster, line).ok().stderr;
        assert!(!said.contains("has fallen"), "{line}: {said}");
        assert_eq!(plan(&cluster, "latest").0, last, "after {line}");
    }
}

#[test]
fn every_point_follows_a_rollback() {
    check_rollback(false);
}

#[test]
fn every_point_follows_a_rollback_under_one_cluster_id() {
    check_rollback(true);
}

#[test]
fn another_past_with_the_same_id_and_revision_does_not_prolong_the_timeline() {
    let mut cluster = start_cluster();
    let capture = RunningCapture::start(&cluster, "--segment-age 1s");
    let revision = write_on(&cluster, &capture, 1, "key");
    capture.stop();
    let first_timeline = |cluster: &Cluster| read_status(cluster)["timelines"][0].clone();
    let before = first_timeline(&cluster);

    cluster.kill_all();
    cluster.set_data_aside();
    cluster.start_all();
    (2..=revision).for_each(|number| cluster.put(&format!("other/{number}"), "value"));
    // The capture can no longer compare the hash of the base, only the last revision.
    cluster.etcdctl(["compact", "3"]);
    let capture = RunningCapture::start(&cluster, "--segment-age 1s");
    write_on(&cluster, &capture, 2, "key");
    assert_eq!(first_timeline(&cluster)["stretches"], before["stretches"]);
}

#[test]
fn a_cluster_that_comes_up_empty_with_the_id_of_a_pruned_timeline_leaves_two_lines() {
    let mut cluster = start_cluster();
    let capture = RunningCapture::start(&cluster, "--segment-age 1s");
    write_on(&cluster, &capture, 1, "key");
    restore(&mut cluster, false);
    write_on(&cluster, &capture, 2, "key");
    run(&cluster, "prune --keep-last 1").ok();
    let last = write_on(&cluster, &capture, 2, "order");
    cluster.kill_all();
    cluster.set_data_aside();
    cluster.start_all();
    write_on(&cluster, &capture, 3, "boot");
    capture.stop();
    run(&cluster, "prune --keep-last 1").ok();

    let refusal = run(&cluster, "export latest.db --force").code_is(5);
    refusal.stderr_has(&[&format!("@{last}  ended when etcd was emptied or replaced")]);
}

#[test]
fn emptied_cluster_with_only_leased_keys_needs_no_choice() {
    let mut cluster = start_cluster();
    let capture = RunningCapture::start(&cluster, "--segment-age 1s");
    let last = write_on(&cluster, &capture, 1, "key");
    cluster.kill_all();
    cluster.set_data_aside();
    cluster.start_all();
    let wait_for = |revision: i64| {
        let is_stored = || (read_status(&cluster)["latest"]["revision"] == revision).then_some(());
        until("the revision", is_stored, || capture.read_log());
    };
    wait_for(1);
    let granted = cluster.etcdctl(["lease", "grant", "600"]).stdout;
    cluster.etcdctl(["put", "beat", "up", "--lease", granted.split(' ').nth(1).unwrap()]);
    wait_for(2);

    let (revision, said) = plan(&cluster, "latest");
    assert_eq!(revision, last, "{said}");
    assert_eq!(said.matches("note: etcd was emptied").count(), 1, "{said}");
}

#[test]
fn member_that_is_forced_into_its_own_cluster_leaves_the_timeline_to_the_others() {
    let mut cluster = Cluster::builder(Etcd::V3_5).members(3).security(Security::Plain).start();
    cluster.put("key", "value");
    let start = |member: usize| {
        let spool = format!("spool-{member}");
        std::fs::create_dir(cluster.folder().join(&spool)).unwrap();
        let flags = format!("--segment-age 1s --spool-dir {spool}");
        RunningCapture::start_at(&cluster, &cluster.client_url(member), &flags)
    };
    let forced = start(0);
    let remaining = start(1);
    let joint = write_on(&cluster, &remaining, 1, "joint");

    cluster.kill(0);
    cluster.force_new_cluster_apart(0);
    let put = |member, key: &str| {
        let try_put = || cluster.try_etcdctl_at(member, ["put", key, "value"]).code;
        until("a write", || try_put().filter(|code| *code == 0), String::new);
    };
    put(1, "production/1");
    put(0, "forced/1");
    put(1, "production/2");
    forced.wait_for_line("timeline 2");
    forced.stop();
    remaining.stop();

    let status = read_status(&cluster);
    let mut timelines = status["timelines"].as_array().unwrap().iter();
    let first = timelines.find(|timeline| timeline["number"] == 1).unwrap();
    let base = first["stretches"][0]["bases"][0].as_str().unwrap_or_else(|| panic!("{first}"));
    let point = format!("{base}@{}", joint + 2);
    let keys = run(&cluster, &format!("inspect ls --at {point}")).ok().stdout;
    assert!(keys.contains("production/2") && !keys.contains("forced/"), "{keys}");
}

#[test]
fn loss_ends_when_its_volume_returns_but_not_with_other_keys_of_the_same_lengths() {
    for has_returned in [false, true] {
        let mut cluster = start_cluster();
        let backup = format!("backup {}", cluster.connection_flags().join(" "));
        run(&cluster, &backup).ok();
        cluster.stop_all();
        cluster.set_data_aside();
        cluster.start_all();
        run(&cluster, &backup).code_is(6);
        if has_returned {
            cluster.stop_all();
            let data = cluster.set_data_aside();
            std::fs::rename(cluster.folder().join("data.old.1"), data).unwrap();
            cluster.start_all();
        }
        (0..10).for_each(|number| cluster.put(&format!("other/{number}"), "VALUE"));
        for _ in 0..2 {
            run(&cluster, &backup).code_is(if has_returned { 0 } else { 6 });
            let status = run(&cluster, "status");
            assert_eq!(status.code == Some(0), has_returned, "{status}");
        }
    }
}

#[test]
fn writes_that_only_history_has_stay_reported_when_the_volume_returns() {
    let mut cluster = start_cluster();
    let capture = RunningCapture::start(&cluster, "--segment-age 1s");
    write_on(&cluster, &capture, 1, "key");
    cluster.kill_all();
    cluster.set_data_aside();
    cluster.start_all();
    write_on(&cluster, &capture, 2, "between/1");
    let between = write_on(&cluster, &capture, 2, "between/2");
    cluster.kill_all();
    let data = cluster.set_data_aside();
    std::fs::rename(cluster.folder().join("data.old.1"), data).unwrap();
    cluster.start_all();
    let last = write_on(&cluster, &capture, 3, "back");
    capture.stop();

    let flags = cluster.connection_flags().join(" ");
    for _ in 0..2 {
        run(&cluster, &format!("backup {flags}")).code_is(6);
        run(&cluster, "prune --keep-last 1 --keep-history 1s").ok();
        assert_ne!(run(&cluster, "status").code, Some(0));
        run(&cluster, "export latest.db").code_is(5).stderr_has(&[&format!("@{between} ")]);
    }
    run(&cluster, &format!("confirm --yes {flags}")).ok();
    run(&cluster, "status").ok();
    assert_eq!(plan(&cluster, "latest").0, last);
}

#[test]
fn loss_stays_reported_after_a_restore_that_omits_the_end_of_history() {
    let mut cluster = start_cluster();
    let capture = RunningCapture::start(&cluster, "--segment-age 1s");
    let first = write_on(&cluster, &capture, 1, "first");
    write_on(&cluster, &capture, 1, "last");
    capture.stop();
    let flags = cluster.connection_flags().join(" ");
    cluster.kill_all();
    cluster.set_data_aside();
    cluster.start_all();
    run(&cluster, &format!("backup {flags}")).code_is(6);

    cluster.kill_all();
    cluster.set_data_aside();
    run(&cluster, &format!("restore --all-members data --at revision:{first}")).ok();
    cluster.start_all();
    let mut clock = Clock::new(&build_library(cluster.folder()), cluster.folder());
    let run_at = |clock: &Clock, line: &str| {
        let mut command = make_command(&cluster, line);
        clock.apply_to(&mut command);
        Run::of(&mut command)
    };
    // A complete restore would end the loss after seven days.
    for round in 0..6 {
        cluster.put("round", &round.to_string());
        run_at(&clock, &format!("backup {flags}")).code_is(6);
        run_at(&clock, "prune --keep-last 1").ok();
        let status = run_at(&clock, "status");
        assert!(status.code != Some(0) && status.stdout.contains("revision_fell"), "{status}");
        clock.step(3 * 24 * 3600);
    }

    run_at(&clock, &format!("confirm --yes {flags}")).ok();
    assert!(!run_at(&clock, "status").stdout.contains("revision_fell"));
}

#[test]
fn prune_keeps_a_base_that_is_the_last_backup_before_a_restore() {
    let mut cluster = start_cluster();
    let capture = RunningCapture::start(&cluster, "--segment-age 1s");
    let first = write_on(&cluster, &capture, 1, "first");
    let last = write_on(&cluster, &capture, 1, "last");
    capture.stop();
    cluster.kill_all();
    cluster.set_data_aside();
    run(&cluster, &format!("restore --all-members data --at revision:{first}")).ok();
    cluster.start_all();
    run(&cluster, &format!("backup {}", cluster.connection_flags().join(" "))).ok();
    let capture = RunningCapture::start(&cluster, "--segment-age 1s");
    write_on(&cluster, &capture, 2, "later");
    capture.stop();

    run(&cluster, "prune --keep-daily 7").ok();
    assert_eq!(plan(&cluster, &format!("revision:{last}")).0, last);
}

#[test]
fn status_without_a_config_file_reports_a_copy_that_makes_a_restore_ask() {
    let (original, mut copy) = (start_cluster(), start_cluster());
    let back_up = |cluster: &Cluster| {
        run(&original, &format!("backup {}", cluster.connection_flags().join(" "))).ok();
    };
    back_up(&original);
    copy.kill_all();
    copy.set_data_aside();
    let (data, members) = (copy.data_root(), copy.initial_cluster());
    run(
        &original,
        &format!("restore --all-members {} --initial-cluster {members}", data.display()),
    )
    .ok();
    copy.start_all();
    copy.put("rehearsal", "value");
    back_up(&copy);

    run(&original, "export latest.db").code_is(5);
    let status = run(&original, "status");
    assert!(status.code != Some(0) && status.stdout.contains("cluster_name_shared"), "{status}");
}
