//! A capture whose bucket is emptied, replaced or locked, or that has to wait.

use codec::{Encoding, Identities};
use etcd_live::{ConnectOptions, Connector};
use futures::{FutureExt, StreamExt, channel::mpsc, future::LocalBoxFuture};
use history::{
    HistoryError,
    capture::{CaptureActivity, CaptureEvent, CaptureJob, CaptureOptions, capture},
};
use jiff::Timestamp;
use repository::{
    Repository,
    history::{AuthState, Block, BlockIndex, RevisionRange, TimelineStart},
};
use std::{sync::Arc, time::Duration};
use stores::{Credentials, Secret, Store, StoreOptions};
use testbed::{Cluster, Etcd, Identity, PATIENCE, S3, Security};
use tokio::sync::{Notify, Semaphore};
use units::Revision;

/// A capture that runs only while it is awaited. It has no backup slot: adding one starts a survey.
struct Rig {
    running: LocalBoxFuture<'static, Result<(), HistoryError>>,
    events: mpsc::UnboundedReceiver<CaptureEvent>,
    stop: Arc<Notify>,
    job: CaptureJob,
    etcd: Cluster,
    s3: S3,
}

impl Rig {
    fn new() -> Self {
        Self::with_segment_age(Duration::from_secs(1))
    }

    fn with_segment_age(segment_age: Duration) -> Self {
        let (s3, etcd) = (
            S3::start(),
            Cluster::builder(Etcd::V3_6).members(1).security(Security::Plain).start(),
        );
        s3.make_locking_bucket("lockable");
        let credentials = Some(Credentials {
            access_key_id: Identity::Admin.access_key().to_owned(),
            secret_access_key: Secret::new(Identity::Admin.secret()),
            session_token: None,
        });
        let options = StoreOptions { credentials, ..StoreOptions::default() };
        let store = Store::open(&s3.url_in("lockable", "repo"), &options).unwrap();
        let encoding = Encoding::default();
        let job = CaptureJob {
            cluster: "prod".parse().unwrap(),
            connector: Connector::new(ConnectOptions::unattended()).unwrap(),
            endpoints: vec![etcd.client_url(0).parse().unwrap()],
            target: backup::Target { name: "test".into(), store, encoding, may_expose: false },
            identities: Identities::none(),
            backup_options: backup::Options { spool_dir: s3.folder().into(), ..Default::default() },
            options: CaptureOptions { segment_age, ..Default::default() },
            known_repository: None,
            refuses_other_repository: false,
            may_prune: false,
            is_backup_pending: Default::default(),
            backup_slots: Some(Arc::new(Semaphore::new(0))),
            response_bytes_max: 3 << 20,
        };
        let (running, events) = (std::future::pending().boxed_local(), mpsc::unbounded().1);
        let mut rig = Self { running, events, stop: Arc::default(), job, etcd, s3 };
        rig.restart();
        rig
    }

    /// Kills the capture, and starts another.
    fn restart(&mut self) {
        let ((sender, events), own, stop) =
            (mpsc::unbounded(), self.job.clone(), self.stop.clone());
        let tell = move |event| drop(sender.unbounded_send(event));
        self.running = async move { capture(&own, &tell, stop.notified()).await }.boxed_local();
        self.events = events;
    }

    async fn run_until(&mut self, is_awaited: impl Fn(&CaptureEvent) -> bool) {
        let found = self.events.by_ref().any(|event| std::future::ready(is_awaited(&event)));
        tokio::select! {
            ended = &mut self.running => panic!("the capture ended: {ended:?}"),
            found = tokio::time::timeout(PATIENCE, found) => assert!(found.unwrap()),
        }
    }

    async fn run_until_surveyed(&mut self) {
        self.run_until(|event| matches!(event, CaptureEvent::Surveyed(_))).await;
    }

    fn add_slot(&self) {
        self.job.backup_slots.as_ref().unwrap().add_permits(1);
    }

    async fn back_up(&self, target: backup::Target) {
        let CaptureJob { cluster, connector, endpoints, backup_options, .. } = self.job.clone();
        let source = backup::Source::Live { connector, endpoints };
        let job = backup::Job { cluster, source, targets: vec![target], options: backup_options };
        let report = backup::run(&job, &backup::Watcher::none(), std::future::pending()).await;
        assert_eq!(report.unwrap().failure(), None);
    }

    async fn empty_bucket(&self) {
        for object in self.job.target.store.list("").await.unwrap() {
            self.job.target.store.delete(&object.path).await.unwrap();
        }
    }

    /// Deletes keys of `mebibytes` in one revision, after the capture has stored their creation.
    async fn delete_at_once(&mut self, mebibytes: usize) -> Revision {
        for mebibyte in 0..mebibytes {
            for number in 0..16 {
                self.etcd.put(&format!("long/{mebibyte}/{number}{}", "x".repeat(64 << 10)), "");
            }
            self.write().await;
        }
        self.etcd.etcdctl(["del", "--prefix", "long/"]);
        Revision(self.etcd.revision())
    }

    /// Writes a key, and waits for its upload, or for an upload to fail.
    async fn write(&mut self) -> Revision {
        self.etcd.put("key", "value");
        let revision = Revision(self.etcd.revision());
        self.run_until(|event| match event {
            CaptureEvent::Stored { segment, .. } => segment.revisions.last == revision,
            _ => matches!(event, CaptureEvent::Failed { activity: CaptureActivity::Upload, .. }),
        })
        .await;
        revision
    }
}

#[tokio::test]
async fn history_is_reported_as_restorable_after_the_backup_that_the_capture_waited_for() {
    let mut rig = Rig::new();
    rig.job.is_backup_pending.send_replace(true);
    rig.run_until_surveyed().await;
    // The capture is paused, so the backup is ahead of its segments.
    rig.etcd.put("key", "value");
    rig.back_up(rig.job.target.clone()).await;
    rig.job.is_backup_pending.send_replace(false);
    let revision = Revision(rig.etcd.revision());
    rig.run_until(|event| {
        matches!(event, CaptureEvent::Surveyed(status)
            if status.latest.is_some_and(|latest| latest.revision == revision))
    })
    .await;
}

#[tokio::test]
async fn a_delayed_change_gets_a_block_of_its_own_and_no_extra_segment() {
    let mut rig = Rig::with_segment_age(Duration::from_mins(5));
    rig.run_until(|event| matches!(event, CaptureEvent::Watching { .. })).await;
    // The capture is paused for longer than a confirmation is valid.
    tokio::time::sleep(Duration::from_millis(2100)).await;
    let before_write = Timestamp::now();
    rig.etcd.put("key", "value");
    rig.stop.notify_one();
    rig.running.await.unwrap();

    let repository = Repository::open(rig.job.target.store.clone()).await.unwrap();
    let catalog = repository.history(&rig.job.cluster).await.unwrap();
    let last = catalog.timelines[0].last_segment().unwrap();
    let (blocks, _) = repository.read_segment(&rig.job.cluster, last).await.unwrap();
    let found = blocks.iter().map(|it| (it.index.times.len(), it.index.caught_up > before_write));
    assert_eq!(Vec::from_iter(found), [(1, false), (0, true)], "revisions, and confirmed since");
}

#[tokio::test]
async fn emptied_bucket_is_noticed_with_the_next_segment() {
    let mut rig = Rig::new();
    rig.run_until_surveyed().await;
    rig.write().await;
    rig.empty_bucket().await;
    let written = rig.write().await;
    assert_eq!(rig.job.target.store.list("").await.unwrap(), []);
    rig.stop.notify_one();
    let Err(HistoryError::Unstored { revisions, why, .. }) = rig.running.await else { panic!() };
    assert!(revisions.last == written && why.contains("no longer exists"), "{revisions}: {why}");
}

#[tokio::test]
async fn replaced_bucket_gets_a_new_timeline_and_no_segment_of_the_old_one() {
    let mut rig = Rig::new();
    rig.run_until_surveyed().await;
    rig.write().await;
    rig.empty_bucket().await;
    Repository::open_or_create(rig.job.target.store.clone(), Timestamp::now()).await.unwrap();
    rig.etcd.put("key", "after the replacement");
    let written = Revision(rig.etcd.revision());
    rig.run_until(|event| match event {
        CaptureEvent::Stored { segment, .. } if segment.revisions.last == written => {
            panic!("{segment} was stored without its timeline")
        }
        _ => matches!(event, CaptureEvent::TimelineBegan(_)),
    })
    .await;
}

#[tokio::test]
async fn a_capture_resumes_from_its_spool_while_the_store_hangs_or_the_repository_is_gone() {
    let mut rig = Rig::new();
    let (store, faults) = stores::testing::faulty(rig.job.target.store.clone());
    rig.job.target.store = store.clone();
    rig.restart();
    rig.run_until_surveyed().await;
    let written = rig.write().await;
    rig.job.known_repository = Some(Repository::open(store).await.unwrap().id().to_owned());
    faults.cut_at(0);
    rig.run_until(|it| {
        matches!(it, CaptureEvent::Failed { activity: CaptureActivity::Upload, .. })
    })
    .await;

    faults.hang_at(0);
    for _ in 0..2 {
        rig.restart();
        rig.run_until(|it| matches!(it, CaptureEvent::Watching { after, .. } if *after == written))
            .await;
        rig.run_until(|it| matches!(it, CaptureEvent::Spooled { .. })).await;
        faults.heal();
        rig.empty_bucket().await;
    }
}

#[tokio::test]
async fn a_capture_that_is_bound_to_its_repository_refuses_another() {
    let mut rig = Rig::new();
    Repository::open_or_create(rig.job.target.store.clone(), Timestamp::now()).await.unwrap();
    (rig.job.known_repository, rig.job.refuses_other_repository) = (Some("lost".to_owned()), true);
    rig.restart();
    let error = tokio::time::timeout(PATIENCE, rig.running).await.unwrap().unwrap_err();
    assert!(error.to_string().contains("no longer exists (its ID was lost)"), "{error}");
    assert_eq!(rig.job.target.store.list("prod/").await.unwrap(), []);
}

#[tokio::test]
async fn an_unencrypted_capture_does_not_continue_in_an_encrypted_replacement() {
    let mut rig = Rig::new();
    rig.run_until_surveyed().await;
    rig.empty_bucket().await;
    let mut target = rig.job.target.clone();
    let (key, mut keys) = (testbed::generate_age_key().to_string(), Identities::none());
    keys.add(age::secrecy::ExposeSecret::expose_secret(&key), "the test").unwrap();
    target.encoding.recipients = keys.recipients();
    rig.back_up(target).await;

    rig.write().await;
    rig.add_slot();
    rig.run_until(|event| {
        matches!(event, CaptureEvent::Failed { activity: CaptureActivity::Resume, why, .. }
            if why.contains("would be unencrypted"))
    })
    .await;
    assert_eq!(rig.job.target.store.list("prod/history/timelines/").await.unwrap(), []);
}

#[tokio::test]
async fn nothing_is_merged_in_a_bucket_that_was_locked_after_its_first_objects() {
    let mut rig = Rig::new();
    let (store, cluster) = (rig.job.target.store.clone(), rig.job.cluster.clone());
    let at = |second| Timestamp::from_second(second).unwrap();
    let repository = Repository::open_or_create(store, at(0)).await.unwrap();
    let start = TimelineStart::new(1, at(0), "earlier".into(), "a test".into());
    repository.begin_timeline(&cluster, &start).await.unwrap();
    rig.s3.retain_by_default("lockable", 1);
    for until in [at(10), at(20)] {
        let (timeline, after, auth) = (start.id, Revision(1), AuthState::default());
        let (times, caught_up) = (Vec::new(), until);
        let index = BlockIndex { timeline, after, times, until, caught_up, fingerprint: 1, auth };
        let block = Block::seal(&index, b"", &Encoding::default()).unwrap();
        repository.write_segment(&cluster, &[block]).await.unwrap();
    }
    // One survey precedes the first upload, and one follows it.
    rig.run_until_surveyed().await;
    rig.write().await;
    rig.add_slot();
    rig.run_until(|event| matches!(event, CaptureEvent::BaseMade { .. })).await;
    let catalog = repository.history(&cluster).await.unwrap();
    assert_eq!(catalog.timeline(start.id).unwrap().segments.len(), 2);
}

/// With fragments, which have at most 2 MiB, no response would exceed the limit.
#[tokio::test]
async fn catch_up_above_the_limit_leaves_no_gap() {
    let mut rig = Rig::new();
    rig.add_slot();
    rig.run_until(|event| matches!(event, CaptureEvent::BaseMade { .. })).await;
    // The new capture does not run yet, so etcd has these for it in one response.
    rig.restart();
    (0..100).for_each(|number| rig.etcd.put(&format!("large/{number}"), &"x".repeat(64 << 10)));
    let written = rig.write().await;

    let repository = Repository::open(rig.job.target.store.clone()).await.unwrap();
    let catalog = repository.history(&rig.job.cluster).await.unwrap();
    let [timeline] = &catalog.timelines[..] else { panic!("{:?}", catalog.timelines) };
    assert_eq!(timeline.list_gaps(), [RevisionRange { after: written, last: Revision::MAX }]);
}

#[tokio::test]
async fn revision_above_the_limit_becomes_one_gap_and_a_new_base() {
    let mut rig = Rig::new();
    rig.add_slot();
    rig.run_until(|event| matches!(event, CaptureEvent::BaseMade { .. })).await;
    rig.delete_at_once(2).await;
    rig.write().await;
    let large = rig.delete_at_once(4).await;
    rig.run_until(|event| {
        matches!(event, CaptureEvent::BaseMade { manifest, .. } if manifest.etcd.revision == large)
    })
    .await;
    rig.write().await;
    // A new watch starts by repeating the last revisions, which include the large one.
    rig.restart();
    let written = rig.write().await;

    let repository = Repository::open(rig.job.target.store.clone()).await.unwrap();
    let catalog = repository.history(&rig.job.cluster).await.unwrap();
    let [timeline] = &catalog.timelines[..] else { panic!("{:?}", catalog.timelines) };
    let mut gaps = timeline.list_gaps();
    gaps.retain(|gap| gap.last <= written);
    assert_eq!(gaps, [RevisionRange { after: Revision(large.0 - 1), last: large }]);
}
