//! The requests that the upkeep of history makes, with an injected time.

use crate::lease::memory;

use codec::Encoding;
use jiff::{SignedDuration, Timestamp};
use memory::World;
use repository::{
    BackupId, ClusterName, Repository, RepositoryError,
    history::{
        AuthState, Block, BlockIndex, HistoryStatus, HistorySurveyor, RevisionRange, SegmentName,
        SurveyDetail, TimelineId, TimelineStart, Verdict,
    },
    manifest::manifest_name,
};
use std::{
    collections::BTreeMap,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};
use stores::testing::faulty;
use units::Revision;

/// A segment is stored every ten seconds.
fn at(segment: i64) -> Timestamp {
    crate::listing_common::days_ago(30) + SignedDuration::from_secs(10 * segment)
}

/// A cluster that writes a revision per segment, and is idle in every other 1,500 segments.
fn revision_at(segment: i64) -> Revision {
    Revision(10 + segment / 3000 * 1500 + (segment % 3000).min(1500))
}

fn timeline() -> TimelineId {
    TimelineId { number: 1, began: at(0) }
}

fn make_block(segment: i64) -> Block {
    let (after, until) = (revision_at(segment), at(segment + 1));
    let index = BlockIndex {
        timeline: timeline(),
        after,
        times: Vec::from_iter((revision_at(segment + 1) > after).then_some(until)),
        until,
        caught_up: until,
        fingerprint: 1,
        auth: AuthState::default(),
    };
    Block::seal(&index, b"", &Encoding::default()).unwrap()
}

struct Bucket {
    world: World,
    repository: Repository,
    cluster: ClusterName,
    gate_passes: Arc<AtomicUsize>,
    surveyor: HistorySurveyor,
}

impl Bucket {
    async fn new() -> Self {
        let (world, gate_passes) = (World::default(), Arc::new(AtomicUsize::new(0)));
        let passes = gate_passes.clone();
        let store = world.through(Arc::new(move || {
            passes.fetch_add(1, Ordering::Relaxed);
            Box::pin(async {})
        }));
        let repository = Repository::open_or_create(store, at(0)).await.unwrap();
        let cluster = "prod".parse().unwrap();
        let start = TimelineStart::new(1, at(0), "c".into(), "test".into());
        repository.begin_timeline(&cluster, &start).await.unwrap();
        Self { world, repository, cluster, gate_passes, surveyor: HistorySurveyor::default() }
    }

    fn requests(&self) -> usize {
        self.gate_passes.load(Ordering::Relaxed) / 2
    }

    async fn store(&self, segments: Range<i64>) {
        for block in segments.map(make_block) {
            self.repository.write_segment(&self.cluster, &[block]).await.unwrap();
        }
    }

    async fn delete(&self, segments: Range<i64>) {
        for block in segments.map(make_block) {
            let path = SegmentName::of_blocks(&[block]).unwrap().path(&self.cluster);
            self.repository.store().delete(&path).await.unwrap();
        }
    }

    async fn back_up(&self, segment: i64) {
        let id = BackupId::new(revision_at(segment).0.cast_unsigned(), at(segment));
        let mut manifest = crate::listing_common::manifest(&self.cluster, id, b"db");
        (manifest.etcd.revision, manifest.etcd.cluster_id) =
            (revision_at(segment), Some("c".into()));
        let json = serde_json::to_vec(&manifest).unwrap();
        for (name, bytes) in [("db.zst".to_owned(), b"db".to_vec()), (manifest_name(1), json)] {
            let path = format!("prod/snapshots/{id}/{name}");
            self.repository.store().create(&path, bytes.into()).await.unwrap();
        }
    }

    async fn note(&self, verdict: Verdict, segments: Range<i64>) {
        let Self { repository, cluster, .. } = self;
        let timeline = repository.history(cluster).await.unwrap().timelines.remove(0);
        let revisions =
            RevisionRange { after: revision_at(segments.start), last: revision_at(segments.end) };
        repository.note_verdict(cluster, &timeline, verdict, revisions).await.unwrap();
    }

    /// Asserts that the last of these surveys agrees with a full listing. Returns their requests.
    async fn survey(&mut self, surveys: usize) -> usize {
        let (before, detail) = (self.requests(), SurveyDetail::Summary(Some(timeline())));
        let mut last = None;
        for _ in 0..surveys {
            let survey = self.surveyor.survey(&self.repository, &self.cluster, detail, at(0));
            let survey = survey.await.unwrap();
            assert!(survey.catalog.timelines[0].segments.len() < 50);
            last = Some(survey.status);
        }
        let (requests, Self { repository, cluster, .. }) = (self.requests() - before, &*self);
        let catalog = repository.history(cluster).await.unwrap();
        let full = HistoryStatus::new(&catalog, &repository.backups(cluster).await.unwrap());
        assert!(full.latest.is_some());
        assert_eq!(serde_json::json!(last), serde_json::json!(full));
        requests
    }
}

#[tokio::test]
async fn an_hour_of_uploads_surveys_and_merges_takes_few_billed_requests() {
    let mut bucket = Bucket::new().await;
    bucket.back_up(0).await;
    let ((store, faults), cluster) = (faulty(bucket.world.open()), &bucket.cluster);
    let (mut copies, mut warm_up) = (BTreeMap::new(), 0);
    // The second hour is counted, in which the cluster becomes idle.
    for round in 36..60 {
        if round == 48 {
            warm_up = faults.log().len();
        }
        let (repository, now) =
            (Repository::open(store.clone()).await.unwrap(), at(30 * round + 30));
        for block in (30 * round..30 * round + 30).map(make_block) {
            let blocks = vec![block];
            copies.insert(repository.write_segment(cluster, &blocks).await.unwrap(), blocks);
        }
        let survey = bucket.surveyor.survey(&repository, cluster, SurveyDetail::Names, now);
        let timeline = &survey.await.unwrap().catalog.timelines[0];
        let find_copy = async |name| copies.get(&Some(name)).cloned().unwrap_or_default();
        repository.merge_segments(cluster, timeline, now, find_copy).await.unwrap();
    }
    let log = faults.log();
    let billed = log[warm_up..].iter().filter(|line| !line.starts_with("delete")).count();
    assert!(billed <= 465, "{billed} requests for 360 segments");

    let timeline = bucket.repository.history(cluster).await.unwrap().timelines.remove(0);
    assert!(timeline.segments.len() < 80, "{} segments", timeline.segments.len());
    let mut stored = Vec::new();
    for segment in &timeline.segments {
        stored.extend(bucket.repository.read_segment(cluster, segment.name).await.unwrap().0);
    }
    assert!((1080..1800).all(|segment| stored.contains(&make_block(segment))));
}

#[tokio::test]
async fn a_merge_trusts_neither_a_wrong_copy_nor_a_damaged_result() {
    let bucket = Bucket::new().await;
    let Bucket { repository, cluster, .. } = &bucket;
    bucket.store(0..3).await;
    let merge = async || {
        let timeline = repository.history(cluster).await.unwrap().timelines.remove(0);
        let wrong = async |_| vec![make_block(9)];
        repository.merge_segments(cluster, &timeline, at(40), wrong).await.unwrap();
        bucket.world.ending(".log")
    };
    let whole = [0, 1, 2].map(make_block);
    let path = SegmentName::of_blocks(&whole).unwrap().path(cluster);
    assert!(merge().await.contains(&(path.clone(), Block::concat(&whole))));
    let mut damaged = Block::concat(&whole).to_vec();
    *damaged.last_mut().unwrap() ^= 1;
    repository.store().delete(&path).await.unwrap();
    repository.store().create(&path, damaged.into()).await.unwrap();
    assert_eq!(merge().await.len(), 4);
}

#[tokio::test]
async fn a_summary_costs_the_same_at_any_age_and_follows_every_change() {
    let mut bucket = Bucket::new().await;
    bucket.back_up(0).await;
    for segments in [0..2000, 2000..7000] {
        bucket.store(segments).await;
        bucket.survey(1).await;
        // Each survey takes three listings, and reads the last segment for its confirmed time.
        assert!(bucket.survey(4).await <= 4 * (3 + 1));
    }
    bucket.back_up(3500).await;
    bucket.back_up(6500).await;
    bucket.note(Verdict::Proved, 0..3500).await;
    bucket.survey(4).await;
    bucket.note(Verdict::Damaged, 3500..4000).await;
    bucket.survey(4).await;
    // A lifecycle rule deletes the oldest segments, and then one in the middle is lost.
    bucket.delete(0..3200).await;
    bucket.survey(4).await;
    bucket.delete(6100..6101).await;
    bucket.survey(4 * 5).await;
}

#[tokio::test]
async fn a_merge_from_copies_does_not_bring_back_deleted_segments() {
    let bucket = Bucket::new().await;
    let Bucket { repository, cluster, .. } = &bucket;
    bucket.store(0..3).await;
    let timeline = repository.history(cluster).await.unwrap().timelines.remove(0);
    bucket.delete(0..3).await;
    let copy = async |name: SegmentName| vec![make_block(name.revisions.after.0 - 10)];
    repository.merge_segments(cluster, &timeline, at(40), copy).await.unwrap();
    assert_eq!(bucket.world.ending(".log"), []);
}

#[tokio::test]
async fn a_summary_finds_verdicts_that_are_pages_apart() {
    let mut bucket = Bucket::new().await;
    bucket.store(0..7000).await;
    for segment in [0, 6100] {
        bucket.back_up(segment).await;
    }
    bucket.survey(4).await;
    bucket.note(Verdict::Proved, 0..6100).await;
    bucket.note(Verdict::Damaged, 6100..6200).await;
    bucket.survey(1).await;
    // The next survey starts at the last page, which has the end of this range.
    bucket.note(Verdict::Pruned, 3100..6900).await;
    bucket.delete(3100..6900).await;
    bucket.back_up(6900).await;
    bucket.survey(1).await;
}

#[tokio::test]
async fn the_end_of_a_long_history_is_found_without_its_beginning() {
    let bucket = Bucket::new().await;
    // The cluster is busy at the first end, and idle at the second.
    for (segments, revisions_missed) in [(0..1400, 50), (1400..3000, 0)] {
        let (end, Bucket { repository, cluster, .. }) = (segments.end, &bucket);
        bucket.store(segments).await;
        let live = (revision_at(end).saturating_add(revisions_missed), at(end + 50));
        let catalog = repository.history_near_end(cluster, "c", live).await.unwrap().unwrap();
        let last = SegmentName::of_blocks(&[make_block(end - 1)]);
        assert_eq!(catalog.timelines[0].last_segment(), last);
        assert!(catalog.timelines[0].segments.len() < 200);
    }
}

#[tokio::test]
async fn uploads_to_an_emptied_bucket_do_not_pass_for_the_repository() {
    let bucket = Bucket::new().await;
    let store = bucket.repository.store();
    for object in store.list("").await.unwrap() {
        store.delete(&object.path).await.unwrap();
    }
    let open = || Repository::open_or_create_unless_known(store.clone(), at(0), Some("id"));
    bucket.store(0..32).await;
    assert!(matches!(open().await, Err(RepositoryError::Gone { .. })));
    bucket.store(32..360).await;
    assert!(open().await.unwrap().was_marker_missing());
}
