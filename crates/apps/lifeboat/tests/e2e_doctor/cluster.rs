//! Faults of the membership and the quorum.

use crate::e2e_doctor::scene::{Scene, on_releases};
use std::{
    io::{BufRead, BufReader},
    process::Stdio,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::Duration,
};
use testbed::{Etcd, Port, until};

#[test]
fn a_member_of_another_cluster_is_replaced() {
    on_releases(|version| {
        let mut scene = Scene::start(version, 3, &[]);
        scene.kill(2);
        std::fs::remove_dir_all(scene.data_dir(2)).unwrap();
        let alone = format!("--initial-cluster=m3={}", scene.peer_url(2));
        scene.members[2].flags.push(alone);
        scene.launch(2);
        scene.wait_for_write(2);
        assert_eq!(scene.diagnose(&scene.endpoints(), "other_cluster")["member"], "m3");

        let health = format!("endpoint health {} --command-timeout 60s", scene.endpoints());
        let ours = scene.shell(&format!("lifeboat {health}")).code_is(1);
        assert_eq!(
            ours.stderr_has(&["a different cluster"]).stdout.matches("is healthy").count(),
            2
        );
        let as_etcdctl =
            scene.shell(&format!("ln -s bin/lifeboat etcdctl && ./etcdctl {health}")).ok();
        assert_eq!(as_etcdctl.stdout.matches("is healthy").count(), 3);

        scene.cure(&scene.diagnose("c.yaml", "other_cluster"));
        scene.assert_cured();
    });
}

#[test]
fn a_login_that_lacks_quorum_is_not_taken_for_a_network_fault() {
    let scene = Scene::start(Etcd::V3_5, 2, &[]);
    scene.enable_auth();
    scene.kill(1);
    let arguments = format!("--endpoints {} --user root:rootword", scene.client_url(0));
    scene.diagnose(&arguments, "no_quorum");
}

#[test]
fn the_user_of_the_config_file_logs_in() {
    let scene = Scene::start(Etcd::V3_7, 1, &[]);
    scene.enable_auth();
    let config = format!(
        "repositories: [{{name: r, url: {}}}]\nclusters: [{{name: c, endpoints: ['{}'], \
         user: root, password-file: {}, repositories: [r], schedule: '@hourly'}}]\n",
        scene.path("repo").display(),
        scene.client_url(0),
        scene.path("password").display(),
    );
    std::fs::write(scene.path("lifeboat.yaml"), config).unwrap();
    let arguments = format!("{} --config lifeboat.yaml --command-timeout 120s", scene.endpoints());
    scene.diagnose(&arguments, "login_required");
    std::fs::write(scene.path("password"), "rootword\n").unwrap();
    // The repository has no backup.
    let run = scene.shell(&format!("lifeboat doctor {arguments}")).code_is(6);
    let first = "but not fully checked: durability, recent health. The cluster has quorum.";
    assert!(run.stdout.lines().next().unwrap().ends_with(first), "{run}");
}

#[test]
fn a_lost_quorum_is_restored_from_the_survivor() {
    on_releases(|version| {
        let scene = Scene::start(version, 3, &[]);
        scene.client().put("kept", "yes");
        scene.wait_for_write(0);
        scene.kill(2);
        assert_eq!(scene.diagnose(&scene.endpoints(), "member_down")["member"], "m3");

        scene.kill(1);
        let health = scene.shell(&format!("lifeboat endpoint health {}", scene.endpoints()));
        assert_ne!(
            health.stderr_has(&["the cluster has no quorum", "lifeboat doctor"]).code,
            Some(0)
        );
        // One endpoint is enough, as its member list has the others.
        scene.diagnose(&format!("--endpoints {}", scene.client_url(0)), "no_quorum");
        scene.cure_if(&scene.diagnose("c.yaml", "no_quorum"), "cannot start again");
        scene.assert_cured();
        assert_eq!(scene.client().etcdctl(["get", "kept", "--print-value-only"]).stdout, "yes\n");
    });
}

#[test]
#[ignore = "exhaustive: runs in ./test release"]
fn a_member_that_never_started_is_removed() {
    on_releases(|version| {
        let peer = Port::take();
        let add = |scene: &Scene| {
            let url = format!("--peer-urls=http://127.0.0.1:{}", peer.number);
            // etcd refuses until the members have been connected for some seconds.
            let is_added = || {
                let run = scene.client().try_etcdctl(["member", "add", "new", &url]);
                run.code == Some(0) || run.stderr.contains("Peer URLs already exists")
            };
            until("the new member", || is_added().then_some(()), || scene.log(0));
        };
        // With three members, the quorum survives. With one, it does not.
        let scenes = [3, 1].map(|members| Scene::start(version, members, &[]));
        for scene in scenes.iter().rev() {
            add(scene);
            scene.cure(&scene.diagnose("c.yaml", "member_never_started"));
            scene.assert_cured();
        }
    });
}

#[test]
fn members_that_hang_do_not_hang_doctor() {
    let scene = Scene::start(Etcd::V3_7, 3, &[]);
    scene.signal(2, "STOP");
    scene.wait_for_write(0);
    let finding = scene.diagnose(&scene.endpoints(), "member_down");
    assert_eq!(finding["summary"], "m3 does not respond");
    scene.signal(0, "STOP");
    scene.signal(1, "STOP");
    scene.diagnose("c.yaml", "no_quorum");
    let run = scene.shell(&format!("lifeboat doctor {}", scene.endpoints())).code_is(4);
    assert!(run.stdout.contains("FAULT: the cluster has no quorum"), "{run}");
}

#[test]
fn healthy_clusters_have_no_finding_under_load_or_in_a_rolling_restart() {
    Etcd::for_each_release(|version| {
        let scene = Scene::start(version, 3, &[]);
        let doctor =
            format!("lifeboat doctor {} --command-timeout 120s -w json", scene.endpoints());
        let is_done = AtomicBool::new(false);
        let reports = thread::scope(|threads| {
            threads.spawn(|| {
                for number in (0..10_000).take_while(|_| !is_done.load(Ordering::Relaxed)) {
                    // Writes through the stopped member fail. The pause limits the CPU load.
                    let _ = scene.try_put(number % 3, &format!("k{}", number % 50), b"v");
                    thread::sleep(Duration::from_millis(30));
                }
            });
            let mut reports = vec![scene.shell(&doctor).stdout];
            for index in 0..3 {
                scene.stop(index);
                let mut command = scene.command(&doctor);
                let mut child =
                    command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
                let mut lines = BufReader::new(child.stderr.take().unwrap()).lines();
                let waiting = format!("waiting for {}", scene.client_url(index));
                assert!(lines.any(|line| line.unwrap() == waiting));
                scene.launch(index);
                reports.push(String::from_utf8(child.wait_with_output().unwrap().stdout).unwrap());
            }
            is_done.store(true, Ordering::Relaxed);
            reports
        });
        for report in reports {
            let report: serde_json::Value = serde_json::from_str(&report).unwrap();
            assert_eq!(report["findings"], serde_json::json!([]), "{version:?}");
            assert_eq!(report["has_quorum"], true);
            assert_eq!(report["members"].as_array().unwrap().len(), 3, "{report}");
        }
    });
}

#[test]
fn two_unrelated_clusters_get_no_advice_to_replace_a_member() {
    let [one, other] = [(); 2].map(|()| Scene::start(Etcd::V3_7, 1, &[]));
    let endpoints = format!("--endpoints {},{}", one.client_url(0), other.client_url(0));
    let finding = one.diagnose(&endpoints, "other_cluster");
    assert!(finding["cure"][0]["command"].is_null(), "{finding}");
    let health = one.shell(&format!("lifeboat endpoint health {endpoints} --command-timeout 60s"));
    health.code_is(6).stderr_has(&["the endpoints belong to different clusters"]);
}

#[test]
fn a_new_cluster_does_not_hide_the_stopped_members_with_the_data() {
    let mut scene = Scene::start(Etcd::V3_7, 3, &[]);
    for index in 0..3 {
        scene.stop(index);
    }
    std::fs::remove_dir_all(scene.data_dir(2)).unwrap();
    let alone = format!("--initial-cluster=m3={}", scene.peer_url(2));
    scene.members[2].flags.push(alone);
    scene.launch(2);
    scene.client_of(2).etcdctl(["get", "probe"]);
    let finding = scene.diagnose("c.yaml", "other_cluster");
    assert_eq!(finding["summary"], "m3 has started a new, different cluster");
}

#[test]
fn a_dead_member_is_found_although_all_advertise_one_url() {
    let mut scene = Scene::lay_out(Etcd::V3_5, 3, &[]);
    let shared = scene.client_url(0);
    for member in &mut scene.members {
        member.flags.push(format!("--advertise-client-urls={shared}"));
    }
    scene.start_all();
    scene.kill(2);
    scene.wait_for_write(0);
    assert_eq!(scene.diagnose(&format!("--endpoints {shared}"), "member_down")["member"], "m3");
}

#[test]
fn bad_arguments_are_rejected_without_repeating_a_password() {
    let scene = Scene::lay_out(Etcd::V3_7, 1, &[]);
    let doctor = |words: &str| scene.shell(&format!("lifeboat doctor {words}")).code_is(2);
    let endpoints = scene.endpoints();
    doctor("missing.yaml").stderr_has(&["missing.yaml not found"]);
    doctor(&format!("{endpoints} --cluster c --fix")).stderr_has(&["needs a config file"]);
    let run = doctor(&format!("{endpoints} --cluster c --repo s3://key:hunter2@bucket/x"));
    assert!(!(run.stdout + &run.stderr).contains("hunter2"));
}

#[test]
fn a_cluster_that_started_empty_is_restored_from_its_backup() {
    let scene = Scene::start(Etcd::V3_7, 1, &[]);
    for _ in 0..20 {
        scene.try_put(0, "key", b"value").unwrap();
    }
    scene.client().put("kept", "yes");
    let endpoints = scene.endpoints();
    let backup =
        format!("lifeboat backup --repo ./repo --cluster c {endpoints} --command-timeout 60s");
    scene.shell(&backup).ok();
    scene.kill(0);
    std::fs::remove_dir_all(scene.data_dir(0)).unwrap();
    scene.start_all();
    let arguments = "c.yaml --repo ./repo --command-timeout 120s";
    scene.diagnose(arguments, "data_lost");
    // A backup of the empty cluster does not hide the loss, and does not outlast the cure.
    scene.shell(&backup).code_is(6);
    scene.cure(&scene.diagnose(arguments, "data_lost"));
    scene.assert_cured();
    let doctor = scene.shell(&format!("lifeboat doctor {arguments}")).code_is(6);
    assert!(doctor.stdout.contains("backups need attention"), "{doctor}");
    assert_eq!(scene.client().etcdctl(["get", "kept", "--print-value-only"]).stdout, "yes\n");

    let unused = Port::take();
    let mistyped = format!("{endpoints},127.0.0.1:{}", unused.number);
    assert!(scene.diagnose(&mistyped, "unknown_endpoint")["cure"][0]["command"].is_null());
}

#[test]
fn a_printed_etcdctl_command_works_with_exported_endpoints() {
    let scene = Scene::start(Etcd::V3_7, 1, &[]);
    let peer = Port::take();
    let url = format!("--peer-urls=http://127.0.0.1:{}", peer.number);
    scene.client().etcdctl(["member", "add", "new", "--learner", &url]);
    let export = format!("export ETCDCTL_ENDPOINTS={}", scene.client_url(0));
    let doctor = format!("lifeboat doctor {} --command-timeout 120s -w json", scene.endpoints());
    let report = scene.shell(&format!("{export}; {doctor}")).json();
    let command = report["findings"][0]["cure"][1]["command"].as_str().unwrap();
    scene.shell(&format!("{export}; {command}")).ok();
    scene.assert_cured();
}
