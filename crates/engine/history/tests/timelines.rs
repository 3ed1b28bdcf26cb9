//! Which timeline and which base a point gets. Only names, indexes and manifests matter for that,
//! so these repositories have no contents.

mod clocks;
mod clones;
mod long;
mod machines;
mod merging;

use codec::{Encoding, Identities};
use history::HistoryAccess;
use jiff::Timestamp;
use repository::{
    BackupId, Repository,
    history::{AuthState, Block, BlockIndex, RevisionRange, TimelineId, TimelineStart, Verdict},
    prune::{PruneOptions, PrunePlan},
    retention::Policy,
};
use std::{ops::Range, sync::Mutex};
use stores::Store;
use units::Revision;

const BUMP: i64 = 1_000_000_000;

fn at(second: i64) -> Timestamp {
    Timestamp::from_second(1_700_002_800 + second).unwrap()
}

/// Each restore gives the member a new ID.
fn name_member(cluster_id: &str, revision: i64) -> String {
    format!("{cluster_id}{}", revision / BUMP)
}

struct Scene {
    folder: tempfile::TempDir,
    access: HistoryAccess,
}

#[derive(Debug)]
struct Choice {
    /// 0 for a backup without history.
    timeline: u32,
    revision: i64,
    base: i64,
    warnings: String,
}

impl Scene {
    async fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let access = HistoryAccess {
            repository: Repository::open_or_create(Store::local(folder.path()), at(0))
                .await
                .unwrap(),
            cluster: "prod".parse().unwrap(),
            identities: Identities::none(),
            spool_dir: folder.path().into(),
        };
        Self { folder, access }
    }

    fn back_up(&self, cluster_id: &str, second: i64, revision: i64, keys: u64) {
        let (id, time) = (BackupId::new(revision.cast_unsigned(), at(second)), at(second));
        let manifest = serde_json::json!({
            "format": 1, "id": id, "cluster": "prod", "fence": 1,
            "source": { "kind": "live", "endpoint": "m1", "member_id": "1", "member_name": "m1" },
            "started": time, "finished": time, "tool": "a test",
            "etcd": {
                "cluster_id": cluster_id, "revision": revision, "compact_revision": 0, "hash": 1,
                "members": [{ "id": name_member(cluster_id, revision), "name": "m1", "peer_urls": [] }],
                "total_key": keys, "live_keys": keys, "hash_kv": { "hash": 1, "compact_revision": 0 },
            },
            "db": { "bytes": 1, "sha256": "00" },
            "object": { "name": "db.zst", "bytes": 1, "sha256": "00" },
            "compression": { "format": "zstd", "level": 3, "frame_bytes": 4_194_304 },
            "verification": { "at": time, "digest": true, "tree": true, "hash_kv": true },
        });
        let folder = self.folder.path().join(format!("prod/snapshots/{id}"));
        std::fs::create_dir_all(&folder).unwrap();
        std::fs::write(folder.join("db.zst"), "x").unwrap();
        std::fs::write(folder.join("manifest.json"), manifest.to_string()).unwrap();
    }

    /// Starts the next timeline, with a base.
    async fn begin(&self, cluster_id: &str, second: i64, revision: i64, keys: u64) -> TimelineId {
        let HistoryAccess { repository, cluster, .. } = &self.access;
        let number = repository.history(cluster).await.unwrap().next_number;
        let start = TimelineStart::new(number, at(second), cluster_id.into(), "a test".into());
        self.back_up(cluster_id, second, revision, keys);
        repository.begin_timeline(cluster, &start).await.unwrap().id
    }

    /// Records one revision every ten seconds, each in a segment of its own.
    async fn record(&self, timeline: TimelineId, seconds: Range<i64>, after: i64) {
        for (after, second) in (after..).zip(seconds.step_by(10)) {
            let index = BlockIndex {
                timeline,
                after: Revision(after),
                times: vec![at(second + 5)],
                until: at(second + 10),
                caught_up: at(second + 10),
                fingerprint: 1,
                auth: AuthState::default(),
            };
            let block = Block::seal(&index, b"change", &Encoding::default()).unwrap();
            self.access.repository.write_segment(&self.access.cluster, &[block]).await.unwrap();
        }
    }

    /// Records that the user rolls back the restore with this cluster ID and one bump.
    async fn roll_back(&self, cluster_id: &str) {
        let HistoryAccess { repository, cluster, .. } = &self.access;
        repository.note_rollback(cluster, &name_member(cluster_id, BUMP)).await.unwrap();
    }

    async fn merge(&self) {
        let HistoryAccess { repository, cluster, .. } = &self.access;
        for _ in 0..2 {
            for timeline in repository.history(cluster).await.unwrap().timelines {
                repository
                    .merge_segments(cluster, &timeline, at(9000), async |_| Vec::new())
                    .await
                    .unwrap();
            }
        }
    }

    async fn prune(&self) {
        let HistoryAccess { repository, cluster, .. } = &self.access;
        let policy = Policy { keep_last: 1, ..Policy::default() };
        let plan = PrunePlan::new(repository, cluster, &policy, at(9000), PruneOptions::default());
        assert!(plan.await.unwrap().execute(repository).await.unwrap().is_complete());
    }

    async fn choose(&self, point: &str) -> Choice {
        let warnings = Mutex::new(Vec::new());
        let warn = |warning| warnings.lock().unwrap().push(warning);
        let record = |doubt: history::Doubt| warn(doubt.text);
        let chosen =
            self.access.choose_point(&point.parse().unwrap(), at(9000), &record).await.unwrap();
        chosen.fallen.iter().for_each(|fallen| warn(fallen.to_string()));
        chosen.several_lines.iter().for_each(|lines| warn(lines.summarize()));
        Choice {
            timeline: chosen.replay.as_ref().map_or(0, |replay| replay.timeline.number),
            revision: chosen.revision().0,
            base: chosen.backup.manifest.etcd.revision.0,
            warnings: warnings.into_inner().unwrap().join("\n"),
        }
    }

    /// Checks timeline and revision, and that the warnings have this text, or that there are none.
    async fn expect(&self, point: &str, expected: (u32, i64), warning: &str) -> Choice {
        let choice = self.choose(point).await;
        assert_eq!((choice.timeline, choice.revision), expected, "{point}: {choice:?}");
        assert!(choice.warnings.contains(warning), "{point}: {choice:?}");
        assert_eq!(choice.warnings.is_empty(), warning.is_empty(), "{point}: {choice:?}");
        choice
    }

    async fn has_fallen(&self) -> bool {
        let HistoryAccess { repository, cluster, .. } = &self.access;
        repository.fallen_revision(cluster, at(9000)).await.unwrap().is_some()
    }
}

fn time(second: i64) -> String {
    format!("time:{}", at(second))
}

#[tokio::test]
async fn a_timeline_is_left_and_resumed_twice() {
    let scene = Scene::new().await;
    let first = scene.begin("a", 0, 100, 50).await;
    scene.record(first, 0..50, 100).await;
    let second = scene.begin("b", 60, BUMP, 50).await;
    scene.record(second, 60..110, BUMP).await;
    scene.record(first, 120..170, 105).await;
    scene.expect("latest", (1, 110), "two open timelines").await;
    scene.roll_back("b").await;
    // A merged segment spans the time in which its timeline was not live.
    for _ in 0..2 {
        scene.expect("latest", (1, 110), "").await;
        scene.expect(&time(27), (1, 103), "").await;
        scene.expect(&time(87), (2, BUMP + 3), "as after a rollback").await;
        scene.expect(&time(147), (1, 108), "").await;
        scene.expect("revision:107", (1, 107), "").await;
        scene.expect(&format!("revision:{}", BUMP + 1), (2, BUMP + 1), "rolled back").await;
        scene.merge().await;
    }
    assert_eq!(scene.choose(&time(900)).await.revision, 110);
    assert!(scene.choose(&time(55)).await.warnings.contains("timeline 2 may already"));

    scene.record(second, 180..230, BUMP + 5).await;
    scene.expect("latest", (2, BUMP + 10), "two open timelines").await;
    scene.expect(&time(147), (1, 108), "timeline 2 was live until").await;
}

#[tokio::test]
async fn damage_that_spans_the_latest_backup_is_a_loss() {
    let scene = Scene::new().await;
    let timeline = scene.begin("a", 0, 100, 50).await;
    scene.record(timeline, 0..50, 100).await;
    scene.back_up("a", 25, 102, 50);
    let HistoryAccess { repository, cluster, .. } = &scene.access;
    let stored = repository.history(cluster).await.unwrap().timelines.remove(0);
    let damaged = RevisionRange { after: Revision(101), last: Revision(103) };
    repository.note_verdict(cluster, &stored, Verdict::Damaged, damaged).await.unwrap();
    scene.expect("latest", (0, 102), "history had reached revision 105").await;
    scene.expect(&time(60), (0, 102), "history had reached revision 105").await;
}

#[tokio::test]
async fn latest_asks_after_a_rollback_until_the_old_data_is_stored_again() {
    for has_history in [false, true] {
        let scene = Scene::new().await;
        if has_history {
            let first = scene.begin("a", 0, 100, 50).await;
            scene.record(first, 0..50, 100).await;
        } else {
            scene.back_up("a", 0, 105, 50);
        }
        for (second, revision) in [(60, BUMP), (70, BUMP + 1), (80, BUMP + 2)] {
            scene.back_up("b", second, revision, 50);
        }
        scene.expect("latest", (0, BUMP + 2), "").await;
        scene.roll_back("b").await;
        let warnings = scene.choose("latest").await.warnings;
        assert!(warnings.contains("two open timelines"), "{has_history}: {warnings}");
        assert!(warnings.contains("preceded a restore"), "{has_history}: {warnings}");

        scene.back_up("a", 90, 106, 50);
        let choice = scene.choose("latest").await;
        assert_eq!((choice.revision, choice.warnings.as_str()), (106, ""), "{has_history}");
    }
}

#[tokio::test]
async fn a_revision_that_a_later_past_may_have_passed_is_warned_of() {
    for (cluster_id, is_captured) in [("a", true), ("b", true), ("b", false)] {
        for (restored, is_ambiguous) in [(104, true), (200, true), (BUMP, false)] {
            let scene = Scene::new().await;
            let first = scene.begin("a", 0, 100, 50).await;
            scene.record(first, 0..50, 100).await;
            if is_captured {
                let second = scene.begin(cluster_id, 60, restored, 50).await;
                scene.record(second, 60..110, restored).await;
            } else {
                scene.back_up(cluster_id, 60, restored, 50);
            }
            let warning = if is_ambiguous { "may have had a different revision 102" } else { "" };
            scene.expect("revision:102", (1, 102), warning).await;
        }
    }
}

#[tokio::test]
async fn the_highest_revision_includes_backups_whose_history_is_gone() {
    let scene = Scene::new().await;
    let original = scene.begin("a", 0, 100, 50).await;
    scene.back_up("b", 60, BUMP + 7, 50);
    scene.record(original, 0..170, 100).await;
    let chosen = scene.access.choose_point(&"latest".parse().unwrap(), at(9000), &drop).await;
    assert_eq!(chosen.unwrap().highest, Revision(BUMP + 7));
}

#[tokio::test]
async fn a_copy_that_is_captured_next_to_the_original_does_not_replace_it() {
    let scene = Scene::new().await;
    let original = scene.begin("a", 0, 100, 50).await;
    scene.record(original, 0..100, 100).await;
    let copy = scene.begin("b", 42, BUMP, 50).await;
    scene.record(copy, 42..102, BUMP).await;
    scene.expect("latest", (1, 110), "two open timelines").await;
    scene.expect(&time(73), (1, 107), "timeline 2 was also live").await;
    scene.expect(&time(27), (1, 103), "").await;
}

#[tokio::test]
async fn a_copy_that_is_captured_instead_of_the_original_is_revealed_by_later_backups() {
    let scene = Scene::new().await;
    let original = scene.begin("a", 0, 100, 50).await;
    scene.record(original, 0..50, 100).await;
    let copy = scene.begin("b", 60, BUMP, 50).await;
    scene.record(copy, 60..110, BUMP).await;
    scene.expect(&time(87), (2, BUMP + 3), "").await;
    scene.back_up("a", 200, 120, 50);
    scene.expect(&time(87), (2, BUMP + 3), "one of the two may be a copy").await;
}

#[tokio::test]
async fn a_rollback_under_one_cluster_id_is_no_data_loss() {
    // With a bump and a timeline of its own; as older versions recorded it; restored by etcdutl.
    for (restored, has_timeline) in [(BUMP, true), (BUMP, false), (103, true)] {
        let scene = Scene::new().await;
        let mut timeline = scene.begin("a", 0, 100, 50).await;
        scene.record(timeline, 0..50, 100).await;
        if has_timeline {
            timeline = scene.begin("a", 60, restored, 50).await;
        } else {
            scene.back_up("a", 60, restored, 50);
        }
        scene.record(timeline, 60..160, restored).await;
        scene.roll_back("a").await;
        let last = scene.begin("a", 170, 105, 50).await;
        scene.record(last, 170..200, 105).await;
        for _ in 0..3 {
            let choice = scene.choose("latest").await;
            assert_eq!((choice.timeline, choice.revision), (last.number, 108), "{choice:?}");
            assert!(restored != BUMP || choice.warnings.is_empty(), "{choice:?}");
            assert!(!scene.has_fallen().await);
            scene.prune().await;
        }
    }
}

#[tokio::test]
async fn the_alarm_tells_a_rollback_from_data_loss() {
    for (cluster_id, revision, keys, has_fallen) in [
        ("a", 100, 50, false),
        ("a", 130, 40, false),
        ("a", 90, 50, true),
        ("a", 130, 3, true),
        ("c", 130, 50, true),
    ] {
        let scene = Scene::new().await;
        scene.back_up("a", 0, 100, 50);
        scene.back_up("b", 10, BUMP, 50);
        scene.roll_back("b").await;
        scene.back_up(cluster_id, 20, revision, keys);
        assert_eq!(scene.has_fallen().await, has_fallen, "{cluster_id} {revision} {keys}");
        scene.prune().await;
        scene.back_up(cluster_id, 30, revision + 1, keys);
        assert_eq!(scene.has_fallen().await, has_fallen, "{cluster_id} {revision} {keys}");
    }
}

#[tokio::test]
async fn an_emptied_cluster_is_never_the_latest_point_without_a_warning() {
    for (cluster_id, is_captured) in
        [("a", true), ("a", false), ("b", true), ("b", false), ("c", true)]
    {
        let scene = Scene::new().await;
        let first = scene.begin("a", 0, 100, 50).await;
        scene.record(first, 0..50, 100).await;
        let second = scene.begin("b", 60, BUMP, 50).await;
        scene.record(second, 60..110, BUMP).await;
        if is_captured {
            let empty = scene.begin(cluster_id, 120, 1, 0).await;
            scene.record(empty, 120..150, 1).await;
        } else {
            scene.back_up(cluster_id, 120, 2, 1);
        }
        for _ in 0..2 {
            let choice = scene.choose("latest").await;
            let named = format!("@{}", BUMP + 5);
            assert!(!choice.warnings.is_empty(), "{cluster_id}: {choice:?}");
            assert!(
                choice.revision == BUMP + 5 || choice.warnings.contains(&named),
                "{cluster_id}: {choice:?}"
            );
            scene.prune().await;
        }
    }
}

#[tokio::test]
async fn an_emptied_cluster_is_warned_of_after_it_has_passed_the_old_revision() {
    // The old cluster's only base may be empty too, with all of its data in history.
    for (cluster_id, keys) in [("a", 3), ("b", 3), ("a", 0)] {
        let scene = Scene::new().await;
        let first = scene.begin("a", 0, 4, keys).await;
        scene.record(first, 0..30, 4).await;
        let empty = scene.begin(cluster_id, 60, 1, 0).await;
        scene.record(empty, 60..160, 1).await;
        scene.back_up(cluster_id, 160, 11, 3);
        let choice = scene.expect("latest", (2, 11), "the revision has fallen from 7 to 1").await;
        assert!(choice.warnings.contains("two open timelines") && choice.warnings.contains("@7"));
    }
}

#[tokio::test]
async fn rollback_to_an_emptied_cluster_leaves_two_lines() {
    let scene = Scene::new().await;
    scene.back_up("a", 0, 100, 50);
    let empty = scene.begin("a", 60, 1, 0).await;
    scene.record(empty, 60..90, 1).await;
    let restored = scene.begin("b", 100, BUMP, 50).await;
    scene.record(restored, 100..150, BUMP).await;
    scene.back_up("a", 160, 4, 3);
    scene.record(empty, 160..190, 4).await;
    let choice = scene.expect("latest", (1, 7), "two open timelines").await;
    assert!(choice.warnings.contains(&format!("@{}", BUMP + 5)), "{choice:?}");
}

#[tokio::test]
async fn a_backup_of_another_past_is_no_base() {
    // It is taken in a gap, in a pause of the capture, or while the original is being recorded.
    for (resumed, after) in [(300, 200), (300, 110), (100, 110)] {
        let scene = Scene::new().await;
        let timeline = scene.begin("a", 0, 100, 50).await;
        scene.record(timeline, 0..100, 100).await;
        scene.back_up("a", 150, 103, 50);
        scene.record(timeline, resumed..resumed + 100, after).await;
        for _ in 0..2 {
            assert_eq!(scene.expect(&time(77), (1, 108), "").await.base, 100);
            assert_eq!(scene.expect("revision:108", (1, 108), "").await.base, 100);
            scene.merge().await;
        }
    }
}

#[tokio::test]
async fn a_backup_that_is_ahead_of_the_recorded_cluster_is_no_base() {
    let scene = Scene::new().await;
    let timeline = scene.begin("a", 0, 100, 50).await;
    scene.record(timeline, 0..100, 100).await;
    scene.back_up("a", 20, 107, 50);
    assert_eq!(scene.expect("latest", (1, 110), "").await.base, 100);
    scene.back_up("a", 77, 108, 50);
    assert_eq!(scene.expect("latest", (1, 110), "").await.base, 108);
}

#[tokio::test]
async fn a_clock_that_was_ahead_does_not_keep_a_timeline_current() {
    let scene = Scene::new().await;
    let first = scene.begin("a", 0, 100, 50).await;
    scene.record(first, 9 * BUMP..9 * BUMP + 10, 100).await;
    let second = scene.begin("b", 60, BUMP, 50).await;
    scene.record(second, 60..110, BUMP).await;
    assert_eq!(scene.choose("latest").await.timeline, 2);
}

#[tokio::test]
async fn a_backup_of_a_copy_that_is_ahead_of_the_captured_cluster_is_not_taken_silently() {
    let scene = Scene::new().await;
    let timeline = scene.begin("a", 0, 100, 50).await;
    scene.record(timeline, 0..50, 100).await;
    scene.back_up("a", 22, 108, 50);
    let warnings = scene.choose("latest").await.warnings;
    assert!(warnings.contains("two open timelines") && warnings.contains("@105"), "{warnings}");

    scene.record(timeline, 50..100, 105).await;
    assert_eq!(scene.expect("revision:108", (1, 108), "").await.base, 100);
    scene.expect(&time(47), (1, 105), "").await;
}

#[tokio::test]
async fn deleted_descriptions_are_reconstructed_unless_backups_are_ambiguous() {
    // A restore without a bump is rolled back, so both clusters have had revisions 103 to 108.
    let scene = Scene::new().await;
    let first = scene.begin("a", 0, 100, 50).await;
    scene.record(first, 0..50, 100).await;
    let second = scene.begin("b", 60, 103, 50).await;
    scene.record(second, 60..110, 103).await;
    scene.back_up("b", 100, 107, 50);
    scene.record(first, 120..170, 105).await;
    std::fs::remove_dir_all(scene.folder.path().join("prod/history/timelines")).unwrap();

    let HistoryAccess { repository, cluster, .. } = &scene.access;
    let catalog = repository.history(cluster).await.unwrap();
    let found: Vec<_> = catalog.list_reconstructed().map(|it| (it.id, &*it.cluster_id)).collect();
    assert_eq!((found, catalog.next_number), (vec![(second, "b"), (first, "a")], 3));

    scene.back_up("c", 20, 102, 50);
    let catalog = repository.history(cluster).await.unwrap();
    assert!(catalog.timeline(first).is_none() && catalog.timeline(second).is_some());
    assert!(catalog.unreadable[0].to_string().contains("0001.json is missing"));
}

#[tokio::test]
async fn timelines_of_an_earlier_repository_do_not_supersede_a_later_one_with_a_lower_number() {
    let scene = Scene::new().await;
    let HistoryAccess { repository, cluster, .. } = &scene.access;
    let first = scene.begin("a", 0, 100, 50).await;
    scene.record(first, 0..50, 100).await;
    let second = scene.begin("a", 60, 110, 50).await;
    scene.record(second, 60..110, 110).await;
    // This is how `copy` stores what a view shows.
    let descriptions = scene.folder.path().join("prod/history/timelines");
    std::fs::rename(descriptions.join("0001.json"), descriptions.join(format!("{first}.json")))
        .unwrap();
    let current = TimelineStart::new(1, at(120), "a".into(), "a test".into());
    repository.begin_timeline(cluster, &current).await.unwrap();
    scene.back_up("a", 120, 120, 50);
    scene.record(current.id, 120..170, 120).await;

    scene.expect("latest", (1, 125), "").await;
    assert_eq!(scene.choose(&time(27)).await.revision, 103);
    assert_eq!(scene.choose(&time(87)).await.revision, 113);
    let catalog = repository.history(cluster).await.unwrap();
    assert_eq!(catalog.timeline_of_cluster("a").unwrap().start, current);
    assert_eq!(catalog.next_number, 3);
    let unknown = TimelineId { number: 1, began: at(1) };
    for id in [first, second, current.id, unknown] {
        assert_eq!(repository.has_timeline(cluster, id).await.unwrap(), id != unknown, "{id}");
    }
}

#[tokio::test]
async fn only_timelines_that_were_live_together_for_long_are_concurrent() {
    for (case, original, is_concurrent) in [
        ("a copy", vec![(0, 30), (150, 250), (1950, 2050)], true),
        ("a restore with a capture still running", vec![(0, 30), (150, 400)], false),
        ("a rollback", vec![(0, 100), (1950, 2050)], false),
    ] {
        let scene = Scene::new().await;
        let first = scene.begin("aa", 0, 10, 100).await;
        let second = scene.begin("bb", 100, BUMP, 100).await;
        for (timeline, mut after, periods) in
            [(first, 10, original), (second, BUMP, vec![(100, 300), (1950, 2000)])]
        {
            for (from, until) in periods {
                scene.record(timeline, from..until, after).await;
                after += (until - from) / 10;
            }
        }
        let listing = scene.access.repository.backups(&scene.access.cluster).await.unwrap();
        for (now, is_recent) in [(2100, true), (2100 + 48 * 3600, false)] {
            let found = scene.access.find_concurrent_timelines(&listing, at(now)).await.unwrap();
            assert_eq!(found, (is_concurrent && is_recent).then_some([1, 2]), "{case} {now}");
        }
    }
}
