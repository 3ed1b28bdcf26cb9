//! Copies of a cluster's disk that run next to the original.

use super::{
    RunningCapture, read_status, run,
    timelines::{plan, start_cluster, write_on},
};
use std::process::Command;
use testbed::{Cluster, Run, until};

/// Returns a stopped cluster with the original's present data, and so with its IDs.
fn copy_disk(original: &mut Cluster) -> Cluster {
    let mut copy = start_cluster();
    copy.kill_all();
    let data = copy.set_data_aside();
    original.stop_all();
    Run::of(Command::new("cp").args(["-a", "--sparse=always"]).args([original.data_root(), data]))
        .ok();
    original.start_all();
    copy
}

fn list_on_terminal(cluster: &Cluster) -> String {
    let list = super::make_command(cluster, "list");
    let line = format!("{} list --repo repo", list.get_program().display());
    let mut script = Command::new("script");
    Run::of(script.args(["-qec", &line, "/dev/null"]).current_dir(cluster.folder())).ok().stdout
}

#[test]
fn capture_does_not_resume_the_timeline_of_an_older_image() {
    let mut original = start_cluster();
    let mut image = copy_disk(&mut original);
    let capture = RunningCapture::start(&original, "--segment-age 1s");
    write_on(&original, &capture, 1, "since");
    capture.stop();

    image.start_all();
    let capture = RunningCapture::start_at(&original, &image.endpoints(), "--segment-age 1s");
    let find_end = || read_status(&original)["timelines"][1]["stretches"][0].as_object().cloned();
    until("the image's timeline", find_end, || capture.read_log());
    capture.stop();

    let capture = RunningCapture::start(&original, "--segment-age 1s");
    capture.wait_for_line("the cluster continues timeline 1");
    write_on(&original, &capture, 3, "order");
    capture.stop();
    let capture = RunningCapture::start(&original, "--segment-age 1s");
    let last = write_on(&original, &capture, 3, "after a restart");
    assert_eq!(plan(&original, "latest").0, last);
}

#[test]
fn idle_image_that_runs_next_to_the_original_is_no_loss() {
    let mut original = start_cluster();
    let mut image = copy_disk(&mut original);
    let capture = RunningCapture::start(&original, "--segment-age 1s");
    write_on(&original, &capture, 1, "since");

    image.start_all();
    std::fs::create_dir(original.folder().join("image-spool")).unwrap();
    let flags = "--segment-age 1s --spool-dir image-spool";
    let of_image = RunningCapture::start_at(&original, &image.endpoints(), flags);
    capture.wait_for_line("the cluster continues timeline 1");
    write_on(&original, &capture, 3, "during");
    of_image.stop();
    let last = write_on(&original, &capture, 3, "after");
    // Both captures take a base at once. If the image's is the later one, the original takes another.
    let is_settled = || run(&original, "restore --all-members other --dry-run").code != Some(5);
    until("one open timeline", || is_settled().then_some(()), || capture.read_log());
    assert_eq!(plan(&original, "latest").0, last);
}

#[test]
fn backup_of_a_clone_is_not_latest_after_history_is_deleted() {
    let mut original = start_cluster();
    let mut clone = copy_disk(&mut original);
    let capture = RunningCapture::start(&original, "--segment-age 1s");
    until("the base", || read_status(&original)["latest"]["revision"].as_i64(), String::new);
    clone.start_all();
    (0..5).for_each(|number| clone.put(&format!("test/{number}"), "value"));
    run(&original, &format!("backup {}", clone.connection_flags().join(" "))).ok();
    original.put("order", "value");
    capture.wait_for_line("the last backup is of a copy");
    capture.stop();

    std::fs::remove_dir_all(original.folder().join("repo/prod/history")).unwrap();
    let point = format!("--at {}-", original.revision());
    run(&original, "export latest.db").code_is(5).stderr_has(&["two open timelines", &point]);
    let tree = list_on_terminal(&original);
    assert!(
        tree.contains("   └─ started with older data") && tree.contains(&format!("open: {point}")),
        "{tree}"
    );
}

#[test]
fn backup_of_an_older_disk_that_has_passed_history_does_not_hide_it() {
    let mut original = start_cluster();
    let back_up = |original: &Cluster, source: &Cluster| {
        run(original, &format!("backup {}", source.connection_flags().join(" "))).ok();
    };
    back_up(&original, &original);
    let mut image = copy_disk(&mut original);
    let capture = RunningCapture::start(&original, "--segment-age 1s");
    write_on(&original, &capture, 1, "order");
    original.etcdctl(["del", "--prefix", "first/"]);
    let last = original.revision();
    capture.wait_until_stored(&original, last);
    capture.stop();
    // The same changes are no difference. This backup must not be the one that shows the revert.
    back_up(&original, &original);
    let listed = run(&original, "list -w json").ok().json();
    assert_eq!(listed["backups"][0]["manifest"]["history"]["revision"], last);
    assert!(listed["backups"][0]["manifest"]["history"]["differs"].is_null(), "{listed}");
    let name = listed["backups"][0]["name"].as_str().unwrap();
    std::fs::remove_dir_all(original.folder().join("repo/prod/snapshots").join(name)).unwrap();

    image.start_all();
    (0..5).for_each(|number| image.put(&format!("other/{number}"), "value"));
    let compare =
        |with: &Cluster| run(&original, &format!("status {}", with.connection_flags().join(" ")));
    assert!(!compare(&original).stdout.contains("cluster_changed"));
    assert!(compare(&image).code_is(1).stdout.contains("cluster_changed"));
    let back_up_image = format!("backup {}", image.connection_flags().join(" "));
    for _ in 0..2 {
        run(&original, &back_up_image).code_is(6).stderr_has(&["went back"]);
    }
    run(&original, "export latest.db").code_is(5).stderr_has(&[&format!("@{last} ")]);
    assert_eq!(run(&original, "status").code, Some(1));

    // After a compaction, only that backup still shows it.
    image.etcdctl(["compact", &image.revision().to_string()]);
    let capture = RunningCapture::start_at(&original, &image.endpoints(), "--segment-age 1s");
    capture.wait_for_line("lacks the recorded revision");
    capture.stop();
    run(&original, "export latest.db").code_is(5).stderr_has(&[&format!("@{last} ")]);
}

#[test]
fn copy_from_a_reverted_host_reports_the_loss_in_the_destination() {
    let mut original = start_cluster();
    let back_up = |original: &Cluster, source: &Cluster| {
        run(original, &format!("backup {}", source.connection_flags().join(" "))).ok();
        run(original, "copy --all --to offsite")
    };
    back_up(&original, &original).ok();
    let mut image = copy_disk(&mut original);
    let (repository, saved) = (original.folder().join("repo"), original.folder().join("saved"));
    Run::of(Command::new("cp").arg("-a").args([&repository, &saved])).ok();
    (0..5).for_each(|number| original.put(&format!("order/{number}"), "value"));
    back_up(&original, &original).ok();

    std::fs::remove_dir_all(&repository).unwrap();
    std::fs::rename(&saved, &repository).unwrap();
    image.start_all();
    image.put("other", "value");
    back_up(&original, &image).code_is(6).stderr_has(&["offsite", "lifeboat status"]);
}
