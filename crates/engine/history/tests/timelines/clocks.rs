//! A backup that has recorded where history ended is placed by that, and not by its writer's clock.

use super::{BUMP, Scene, at, time};
use codec::Encoding;
use repository::{
    BackupId,
    history::{AuthState, Block, BlockIndex},
    lineage::{Evidence, Relation},
};
use serde_json::{Value, json};
use std::fs;
use units::Revision;

/// Seconds by which a writer's clock is wrong.
const SKEWS: [i64; 5] = [0, 95, -95, 2_000, -2_000];

impl Scene {
    /// Backs up at the true time `second`, and records the positions as a writer does.
    async fn back_up_skewed(&self, cluster_id: &str, (second, skew): (i64, i64), revision: i64) {
        let (repository, cluster) = (&self.access.repository, &self.access.cluster);
        let history = repository.history(cluster).await.unwrap().find_position(cluster_id);
        self.back_up(cluster_id, second + skew, revision, 50);
        let id = BackupId::new(revision.cast_unsigned(), at(second + skew));
        let path = self.folder.path().join(format!("prod/snapshots/{id}/manifest.json"));
        let mut manifest: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
        manifest["history"] = json!(history);
        manifest["lineage"] = json!({
            "position": at(second + skew.max(0)),
            "relation": Relation::Continues,
            "evidence": Evidence::Revision,
        });
        fs::write(path, manifest.to_string()).unwrap();
    }
}

#[tokio::test]
async fn backup_within_history_is_no_second_line() {
    for skew in SKEWS {
        let scene = Scene::new().await;
        let timeline = scene.begin("a", 0, 100, 50).await;
        scene.record(timeline, 0..50, 100).await;
        scene.back_up_skewed("a", (51, skew), 105).await;
        scene.record(timeline, 50..100, 105).await;
        let choice = scene.choose("latest").await;
        assert_eq!(choice.revision, 110, "{skew}: {choice:?}");
        assert!(!choice.warnings.contains("open timelines"), "{skew}: {choice:?}");
    }
}

#[tokio::test]
async fn backup_after_a_restore_is_the_latest_point() {
    for skew in SKEWS {
        let scene = Scene::new().await;
        let timeline = scene.begin("a", 0, 100, 50).await;
        scene.record(timeline, 0..50, 100).await;
        scene.back_up_skewed("a", (60, skew), BUMP).await;
        let choice = scene.choose("latest").await;
        assert_eq!(choice.revision, BUMP, "{skew}: {choice:?}");
        assert!(!choice.warnings.contains("open timelines"), "{skew}: {choice:?}");
    }
}

#[tokio::test]
async fn backup_behind_history_is_a_second_line() {
    for skew in SKEWS {
        let scene = Scene::new().await;
        let timeline = scene.begin("a", 0, 100, 50).await;
        scene.record(timeline, 0..50, 100).await;
        scene.back_up_skewed("a", (60, skew), 103).await;
        let choice = scene.choose("latest").await;
        assert!(choice.warnings.contains("two open timelines"), "{skew}: {choice:?}");
    }
}

#[tokio::test]
async fn time_takes_a_backup_that_a_lagging_capture_has_not_reached() {
    let scene = Scene::new().await;
    let timeline = scene.begin("a", 0, 100, 50).await;
    scene.record(timeline, 0..10, 100).await;
    let index = BlockIndex {
        timeline,
        after: Revision(101),
        times: vec![at(20), at(40), at(60)],
        until: at(60),
        caught_up: at(10),
        fingerprint: 1,
        auth: AuthState::default(),
    };
    let block = Block::seal(&index, b"changes", &Encoding::default()).unwrap();
    scene.access.repository.write_segment(&scene.access.cluster, &[block]).await.unwrap();
    scene.back_up("a", 30, 500, 50);
    assert_eq!(scene.choose(&time(25)).await.revision, 102);
    assert_eq!(scene.choose(&time(50)).await.revision, 500);
}
