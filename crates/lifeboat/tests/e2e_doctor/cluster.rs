//! Faults of the membership and the quorum.

use crate::scene::{Scene, on_both};

#[test]
fn a_member_of_another_cluster_is_replaced() {
    on_both(|version| {
        let mut scene = Scene::start(version, 3, &[]);
        scene.kill(2);
        std::fs::remove_dir_all(scene.data_dir(2)).unwrap();
        let alone = format!("--initial-cluster=m3={}", scene.peer_url(2));
        scene.members[2].flags.push(alone);
        scene.launch(2);
        scene.wait_for_write(2);
        assert_eq!(scene.diagnose(&scene.endpoints(), "other_cluster")["member"], "m3");
        scene.cure(&scene.diagnose("c.yaml", "other_cluster"));
        scene.assert_cured();
    });
}
