//! A recovery after etcd has started empty, when the repository has both timelines.

use testbed::{Etcd, EtcdOnHosts, Run};

use crate::e2e_recover::{Scene, lifeboat};

#[test]
fn recovery_takes_the_line_that_the_cluster_is_not_serving() {
    let scene = Scene::without_clients(EtcdOnHosts::builder(Etcd::V3_6));
    let repo = scene.hosts.folder().join("repo").display().to_string();
    let back_up = || {
        let mut backup = lifeboat().command(["backup", "--cluster", "prod", "--repo", &repo]);
        Run::of(backup.args(scene.cluster.connection_flags()))
    };
    scene.write_generation("before the loss");
    back_up().ok();
    scene.lose_all_members();
    for (index, host) in scene.hosts.iter().enumerate() {
        let data_dir = scene.cluster.data_dir(index);
        host.ssh(&format!("rm -r {data_dir}/member && systemctl start --no-block etcd"));
    }
    scene.cluster.wait_until_healthy();
    scene.write_generation("after the loss");
    back_up().code_is(6);
    let recover = |flag: &str| Run::of(&mut scene.recover("run", ["--backup", &repo, flag]));

    // Neither a healthy cluster nor one that is down shows which line is meant.
    recover("--allow-healthy").code_is(5).stderr_has(&["prod has two open timelines"]);
    scene.lose_all_members();
    recover("--dry-run").code_is(5).stderr_has(&["prod has two open timelines"]);
    for host in scene.hosts.iter() {
        host.ssh("systemctl start --no-block etcd");
    }
    scene.cluster.wait_until_healthy();

    let plan = recover("--dry-run").ok();
    assert!(plan.stdout.contains("the data that etcd is serving, which started when"), "{plan}");
    Run::of(&mut scene.recover("run", ["--backup", &repo])).ok();
    scene.assert_serves_old_data("before the loss");
}
