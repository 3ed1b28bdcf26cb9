//! The form of the text report.

use crate::e2e_doctor::scene::Scene;
use testbed::Etcd;

/// Checks that the first command is within ten lines, and that no cure is repeated.
#[track_caller]
fn assert_concise(scene: &Scene, arguments: &str) -> String {
    let report = scene.shell(&format!("lifeboat doctor {arguments}")).stdout;
    eprintln!("{report}");
    let is_command = |line: &&str| line.starts_with("       ");
    assert!(report.lines().take(10).any(|line| is_command(&line)), "{report}");
    let cures = report.lines().filter(is_command).filter(|line| {
        ["recover run", "recover replace", "lifeboat repair", "--fix"]
            .iter()
            .any(|cure| line.contains(cure))
    });
    for cure in cures {
        assert_eq!(report.lines().filter(|line| *line == cure).count(), 1, "{report}");
    }
    report
}

#[test]
fn several_faults_share_one_cure() {
    let scene = Scene::start(Etcd::V3_7, 3, &[]);
    (0..3).for_each(|index| scene.kill(index));
    scene.shell("rm -r m2/member m3/member/wal").ok();
    scene.diagnose("c.yaml", "member_emptied");
    let report = assert_concise(&scene, "c.yaml");
    assert!(report.contains("lifeboat recover run c.yaml --from-member"), "{report}");
}

#[test]
fn a_manual_cure_does_not_push_the_first_command_down() {
    let scene = Scene::start(Etcd::V3_7, 2, &[]);
    scene.enable_auth();
    scene.kill(1);
    scene.diagnose("c.yaml", "login_required");
    assert_concise(&scene, "c.yaml");
}

#[test]
fn a_survivor_that_needs_a_login_is_not_taken_for_silent() {
    let scene = Scene::start(Etcd::V3_7, 2, &[]);
    scene.enable_auth();
    scene.kill(1);
    scene.wait_for_state(&format!("{} --user root:rootword", scene.endpoints()), "not_serving");
}
