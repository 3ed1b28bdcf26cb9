//! Points that history cannot resolve exactly are waited for, or refused until the loss is
//! accepted.

use super::{RunningCapture, run};
use jiff::Timestamp;
use testbed::{Cluster, Etcd, Run, Security};

const PLAIN: &str = "{}";
const MARKED: &str = r#"{"metadata": {"deletionTimestamp": "2026-11-22T10:00:00Z"}}"#;
const ENCRYPTED: &str = "k8s:enc:aescbc:v1:key1:secret";

fn start_cluster() -> Cluster {
    Cluster::builder(Etcd::V3_5).members(1).security(Security::Plain).start()
}

/// Returns when the capture has a base and all writes.
fn start_capture(cluster: &Cluster) -> RunningCapture {
    let capture = RunningCapture::start(cluster, "--segment-age 1s");
    capture.wait_until_stored(cluster, cluster.revision());
    capture
}

fn dry_run(cluster: &Cluster, point: &str) -> Run {
    run(cluster, &format!("restore --all-members new --dry-run -w json --at {point}"))
}

#[track_caller]
fn plan(cluster: &Cluster, point: &str, revision: i64) -> Run {
    let planned = dry_run(cluster, point).ok();
    assert_eq!(planned.json()["revision"], revision, "{point}: {}", planned.stderr);
    planned
}

#[track_caller]
fn plan_with_loss(cluster: &Cluster, point: &str, revision: i64) -> Run {
    let refused = dry_run(cluster, point).code_is(3);
    let accepted = plan(cluster, &format!("{point} --accept-loss"), revision);
    assert_eq!(refused.json()["losses"][0].is_string(), accepted.stderr.contains("accepted loss"));
    accepted
}

#[test]
fn point_that_is_not_stored_yet_is_waited_for_and_never_replaced() {
    let cluster = start_cluster();
    let live = cluster.connection_flags().join(" ");
    let point = format!("before-delete:key {live}");
    let put_and_delete = || {
        cluster.put("key", "value");
        cluster.etcdctl(["del", "key"]);
        cluster.revision() - 1
    };
    let capture = start_capture(&cluster);
    let mut stored = 0;
    for _ in 0..2 {
        stored = put_and_delete();
        plan(&cluster, &point, stored);
    }
    cluster.put("other", "1");
    // A capture dates a write by its event, which can arrive after the write's own response.
    assert_eq!(cluster.revision(), stored + 2);
    plan(&cluster, &format!("time:{}", Timestamp::now()), stored + 2);
    cluster.put("other", "2");
    plan(&cluster, &format!("latest {live}"), stored + 3);

    capture.stop();
    put_and_delete();
    plan_with_loss(&cluster, &point, stored).stderr_has(&["running cluster's last 2 revisions"]);
    plan_with_loss(&cluster, &format!("latest {live}"), stored + 3);
}

#[test]
fn changed_users_are_a_loss_until_a_backup_has_them() {
    let cluster = start_cluster();
    let live = cluster.connection_flags().join(" ");
    cluster.etcdctl(["user", "add", "alice:first"]);
    run(&cluster, &format!("backup {live}")).ok();
    plan(&cluster, &format!("latest {live}"), 1);
    cluster.etcdctl(["user", "delete", "alice"]);
    plan_with_loss(&cluster, &format!("latest {live}"), 1).stderr_has(&["revoked user"]);

    // History shows the change too, although it has created no revision.
    let bases = cluster.folder().join("repo/prod/snapshots");
    let capture = start_capture(&cluster);
    let first = crate::e2e::listing(&bases);
    cluster.etcdctl(["user", "add", "bob:second"]);
    capture.wait_for_line("only a snapshot captures the new users and roles");
    capture.stop();
    plan(&cluster, &format!("latest {live}"), 1);
    for name in crate::e2e::listing(&bases).iter().filter(|name| !first.contains(name)) {
        std::fs::remove_dir_all(bases.join(name)).unwrap();
    }
    plan_with_loss(&cluster, "latest", 1).stderr_has(&["users and roles come from backup"]);
}

#[test]
fn a_time_during_a_capture_outage_is_not_exact() {
    let cluster = start_cluster();
    cluster.put("a", "1");
    start_capture(&cluster).stop();
    cluster.put("b", "1");
    cluster.put("c", "1");
    let point = format!("time:{}", Timestamp::now());
    plan(&cluster, &point, 2).stderr_has(&["note: revision 2 was last confirmed"]);

    start_capture(&cluster).stop();
    let planned =
        plan_with_loss(&cluster, &point, 2).stderr_has(&["stopped or behind", "revisions 3 to 4"]);
    assert_eq!(planned.json()["exact"], false);
    run(&cluster, &format!("history mark m --at {point}")).code_is(1).stderr_has(&["or behind"]);
    plan_with_loss(&cluster, "time:2999-01-01", 4).stderr_has(&["in the future"]);
}

#[test]
fn a_deletion_mark_that_cannot_be_seen_is_a_loss() {
    let mut cluster = start_cluster();
    let put = |cluster: &Cluster, key: &str, value: &str| {
        cluster.put(key, value);
        cluster.revision()
    };
    for key in ["/slow", "/in-gap", "/plain"] {
        cluster.put(key, PLAIN);
    }
    cluster.put("/encrypted", ENCRYPTED);
    start_capture(&cluster).stop();

    let gap_mark = put(&cluster, "/in-gap", MARKED);
    cluster.put("other", "1");
    cluster.etcdctl(["compact", &put(&cluster, "other", "2").to_string()]);
    let capture = start_capture(&cluster);
    let slow_mark = put(&cluster, "/slow", MARKED);
    for _ in 0..3 {
        put(&cluster, "other", "3");
        // The capture may still hold the repository's lease for its base.
        run(&cluster, &format!("backup --wait 4m {}", cluster.connection_flags().join(" "))).ok();
    }
    let encrypted_mark = put(&cluster, "/encrypted", ENCRYPTED);
    cluster.etcdctl(["del", "--prefix", "/"]);
    capture.wait_until_stored(&cluster, cluster.revision());
    capture.stop();

    plan_with_loss(&cluster, "before-delete:/in-gap", encrypted_mark)
        .stderr_has(&["loss: /in-gap was marked for deletion in a gap"]);
    let encrypted = ["encrypted at rest", &format!("at revision {encrypted_mark};")];
    plan_with_loss(&cluster, "before-delete:/encrypted", encrypted_mark).stderr_has(&encrypted);
    for (key, revision) in [("/slow", slow_mark - 1), ("/plain", encrypted_mark)] {
        let planned = plan(&cluster, &format!("before-delete:{key}"), revision);
        assert!(!planned.stderr.contains("terminating"), "{}", planned.stderr);
    }

    cluster.stop_all();
    let save = |key| {
        run(
            &cluster,
            &format!("snapshot save s.db --force --data-dir data/m1 --at before-delete:{key}"),
        )
    };
    save("/encrypted").code_is(3).stderr_has(&encrypted);
    save("/encrypted --accept-loss").ok().stderr_has(&encrypted);
    assert_eq!(save("/in-gap -w json").ok().json()["revision"], gap_mark - 1);
}

#[test]
fn time_between_the_end_of_history_and_a_later_backup_is_a_loss() {
    let cluster = start_cluster();
    let live = cluster.connection_flags().join(" ");
    start_capture(&cluster).stop();
    cluster.put("missing", "1");
    let point = format!("time:{}", Timestamp::now());
    dry_run(&cluster, &format!("{point} {live}")).code_is(3).stderr_has(&["start the capture"]);
    cluster.put("later", "1");
    run(&cluster, &format!("backup {live}")).ok();
    plan_with_loss(&cluster, &point, 1).stderr_has(&["has further writes"]);
}

#[test]
fn mark_waits_for_a_base_with_the_current_users() {
    let cluster = start_cluster();
    let live = cluster.connection_flags().join(" ");
    cluster.etcdctl(["user", "add", "revoked:password"]);
    let capture = start_capture(&cluster);
    cluster.etcdctl(["user", "delete", "revoked"]);
    cluster.put("key", "value");
    run(&cluster, &format!("history mark m --wait 4m {live}")).ok();
    capture.stop();
    let planned = plan(&cluster, &format!("mark:m {live}"), 2);
    assert!(!planned.stderr.contains("revoked user"), "{planned}");
}
