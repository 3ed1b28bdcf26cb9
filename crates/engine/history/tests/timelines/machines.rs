//! An etcd with only loopback addresses, whose timeline another machine continues.

use super::{Scene, at};
use repository::{BackupId, history::WriterChange, lease::this_host};
use serde_json::{Value, json};
use std::fs;
use units::Revision;

const OWN: &str = "127.0.0.1";
const OTHER: &str = "2001:db8::2";

impl Scene {
    fn back_up_on(&self, address: &str, second: i64, revision: i64) {
        self.back_up("a", second, revision, 50);
        let id = BackupId::new(revision.cast_unsigned(), at(second));
        let path = self.folder.path().join(format!("prod/snapshots/{id}/manifest.json"));
        let mut manifest: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
        manifest["source"]["endpoint"] = json!("http://127.0.0.1:2379");
        (manifest["host"], manifest["host_address"]) = (json!(this_host()), json!(address));
        fs::write(path, manifest.to_string()).unwrap();
    }
}

#[tokio::test]
async fn latest_asks_where_the_earlier_address_still_is() {
    for (first, later, asks) in [
        (OWN, vec![OTHER], true),
        (OWN, vec![OTHER, OWN], false),
        (OTHER, vec![OWN], false),
        ("192.0.2.1", vec![OTHER], false),
    ] {
        let scene = Scene::new().await;
        let timeline = scene.begin("a", 0, 100, 50).await;
        scene.back_up_on(first, 0, 100);
        scene.record(timeline, 0..100, 100).await;
        for (address, second) in later.iter().zip(50..) {
            let (after, address) = (Revision(105), address.parse().unwrap());
            let change = WriterChange { timeline, after, time: at(second), address };
            scene.access.repository.note_writer(&scene.access.cluster, change).await.unwrap();
        }
        let choice = scene.expect("latest", (1, 110), if asks { "@105 (by" } else { "" }).await;
        assert_eq!(choice.warnings.contains(OTHER), asks, "{choice:?}");
    }
}

#[tokio::test]
async fn backup_with_later_writes_from_another_address_is_a_second_timeline() {
    for (revision, warning) in [(100, ""), (140, "two open timelines")] {
        let scene = Scene::new().await;
        scene.back_up_on(OWN, 0, 100);
        scene.back_up_on(OTHER, 60, revision);
        scene.expect("latest", (0, revision), warning).await;
    }
}

#[tokio::test]
async fn recovery_on_a_clone_is_a_second_timeline_on_the_original() {
    let scene = Scene::new().await;
    scene.back_up_on(OWN, 0, 100);
    scene.back_up_on(OTHER, 60, super::BUMP + 100);
    scene.expect("latest", (0, super::BUMP + 100), "two open timelines").await;

    // The original returns. That is no outage in which a recovery could take the clone's data.
    scene.back_up_on(OWN, 120, 130);
    let chosen = scene.access.choose_point(&"latest".parse().unwrap(), at(9000), &drop).await;
    assert!(chosen.unwrap().several_lines.unwrap().find_outage().is_none());
}
