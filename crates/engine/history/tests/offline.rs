//! History that is made of the recorded watches of real servers: replayed, proved, damaged and pruned.

mod alarms;
mod expiry;
mod keyless;
mod upkeep;

use backup::Watcher;
use base64::{Engine, prelude::BASE64_STANDARD};
use codec::{Encoding, Identities};
use etcd_schema::{KeyValue, bucket};
use history::{
    BlockDraft, Change, Checkpoint, ChosenPoint, HistoryAccess, HistoryError, ProofOptions,
    RevisionChanges,
};
use jiff::Timestamp;
use repository::{
    Repository,
    copy::{CopyOptions, CopyStorage},
    history::{AuthState, BlockIndex, HistoryCopy, Mark, SegmentName, TimelineId, TimelineStart},
    prune::{PruneOptions, PrunePlan},
    retention::Policy,
};
use snapshot::{DigestRule, Snapshot, Verified};
use std::{collections::BTreeMap, path::PathBuf, sync::Arc, time::Duration};
use stores::Store;
use testbed::fixtures::{VERSIONS, expected, fixture};
use units::Revision;

/// Here every revision is written in an hour of its own.
fn time_of(revision: i64) -> Timestamp {
    Timestamp::from_second(1_700_000_000 + revision * 3600).unwrap()
}

fn open_fixture(path: &str) -> Snapshot<Verified> {
    Snapshot::open(&fixture(path)).unwrap().verify(DigestRule::Required, &mut drop).unwrap()
}

fn list_records(snapshot: &Snapshot<Verified>) -> Vec<bolt::Pair<'_>> {
    snapshot.db().bucket(bucket::KEY).unwrap().unwrap().iter().map(Result::unwrap).collect()
}

fn read_watch(version: &str) -> BTreeMap<i64, RevisionChanges> {
    let mut revisions = BTreeMap::<_, RevisionChanges>::new();
    for line in std::fs::read_to_string(fixture(&format!("{version}/watch.jsonl"))).unwrap().lines()
    {
        let event: serde_json::Value = serde_json::from_str(line).unwrap();
        let bytes = BASE64_STANDARD.decode(event["kv_b64"].as_str().unwrap()).unwrap();
        let (kv, is_delete) = (KeyValue::parse(&bytes).unwrap(), event["type"] == "DELETE");
        let record = if is_delete {
            KeyValue { key: kv.key, ..KeyValue::default() }.encode()
        } else {
            bytes.clone()
        };
        revisions.entry(kv.mod_revision).or_default().changes.push(Change {
            record: record.into(),
            is_delete,
            lease_ttl: 0,
        });
    }
    revisions
}

/// An encrypted repository with a base at revision 360, and the changes up to 600 at hand.
struct Archive {
    folder: tempfile::TempDir,
    access: HistoryAccess,
    target: backup::Target,
    timeline: TimelineId,
    watch: BTreeMap<i64, RevisionChanges>,
    last_state: Snapshot<Verified>,
}

impl Archive {
    async fn new(version: &str) -> Self {
        use age::secrecy::ExposeSecret;
        let (folder, mut identities) = (tempfile::tempdir().unwrap(), Identities::none());
        identities
            .add(testbed::generate_age_key().to_string().expose_secret(), "the test")
            .unwrap();
        let (store, encoding) = (
            Store::local(folder.path()),
            Encoding { recipients: identities.recipients(), ..Encoding::default() },
        );
        let repository = Repository::open_or_create(store.clone(), time_of(0)).await.unwrap();
        let (cluster, start) = (
            "prod".parse().unwrap(),
            TimelineStart::new(1, time_of(0), "c1".into(), "a test".into()),
        );
        repository.begin_timeline(&cluster, &start).await.unwrap();
        let target = backup::Target { name: "test".into(), store, encoding, may_expose: false };

        let access =
            HistoryAccess { repository, cluster, identities, spool_dir: folder.path().into() };
        let archive = Self {
            folder,
            access,
            target,
            timeline: start.id,
            watch: read_watch(version),
            last_state: open_fixture(&format!("{version}/final.db")),
        };
        archive.store_first_state(version, time_of(360)).await;
        archive
    }

    async fn store_first_state(&self, version: &str, dated: Timestamp) {
        let (cluster, target) = (self.access.cluster.clone(), &self.target);
        let etcd = r#"{"cluster_id": "c1", "revision": 0, "compact_revision": 0, "hash": 0, "total_key": 0, "live_keys": 0,
            "hash_kv": {"hash": 0, "compact_revision": 0}}"#;
        let snapshot = Arc::new(open_fixture(&format!("{version}/base.db")));
        let source =
            backup::Source::Replayed { snapshot, base: serde_json::from_str(etcd).unwrap(), dated };
        let job = backup::Job {
            cluster,
            source,
            targets: vec![target.clone()],
            options: backup::Options { history_base: true, ..Default::default() },
        };
        assert_eq!(
            backup::run(&job, &Watcher::none(), std::future::pending()).await.unwrap().failure(),
            None
        );
    }

    /// Stores a segment, with the hash that the server's own database has at its end.
    async fn store(&self, after: i64, last: i64) -> SegmentName {
        self.store_compacted(after, last, 202).await
    }

    async fn store_compacted(&self, after: i64, last: i64, compact_revision: i64) -> SegmentName {
        let previous = BlockIndex {
            timeline: self.timeline,
            after: Revision(after),
            times: Vec::new(),
            until: time_of(after),
            caught_up: time_of(after),
            fingerprint: 0,
            auth: AuthState::default(),
        };
        let mut draft = BlockDraft::after(&previous);
        (after + 1..=last)
            .for_each(|revision| draft.push(self.watch[&revision].clone(), time_of(revision)));
        draft.index.caught_up = draft.index.until;
        let keys = self.last_state.db().bucket(bucket::KEY).unwrap().unwrap();
        let hash = etcd_schema::hash_kv(
            || etcd_schema::records(&keys),
            Some(compact_revision),
            Some(last),
        )
        .unwrap()
        .hash;
        draft.content.checkpoints.push(Checkpoint {
            revision: last,
            compact_revision,
            hash,
            member_id: 1,
        });
        self.access
            .repository
            .write_segment(
                &self.access.cluster,
                &[draft.seal(&self.access.cluster, &self.target.encoding).unwrap()],
            )
            .await
            .unwrap()
            .unwrap()
    }

    fn falsify(&mut self, revision: i64) {
        let kv = KeyValue {
            key: b"false",
            create_revision: revision,
            mod_revision: revision,
            version: 1,
            ..KeyValue::default()
        };
        self.watch
            .get_mut(&revision)
            .unwrap()
            .changes
            .push(Change { record: kv.encode().into(), ..Change::default() });
    }

    fn file_of(&self, segment: SegmentName) -> PathBuf {
        self.folder.path().join(segment.path(&self.access.cluster))
    }

    async fn choose(&self, point: &str) -> Result<ChosenPoint, HistoryError> {
        self.access.choose_point(&point.parse().unwrap(), Timestamp::now(), &drop).await
    }

    async fn list_warnings(&self, point: &str) -> String {
        let warnings = std::sync::Mutex::new(Vec::new());
        let warn = |doubt: history::Doubt| warnings.lock().unwrap().push(doubt.text);
        self.access.choose_point(&point.parse().unwrap(), Timestamp::now(), &warn).await.unwrap();
        warnings.into_inner().unwrap().join("\n")
    }

    async fn restore(&self, point: &str) -> Result<Snapshot<Verified>, HistoryError> {
        let chosen = self.choose(point).await?;
        let fetched = self
            .access
            .fetch_point(
                history::ReplayPurpose::Snapshot,
                &chosen.backup.manifest,
                chosen.replay.as_ref(),
                &Watcher::none(),
            )
            .await?;
        Ok(fetched.snapshot.verify(DigestRule::Required, &mut |finding| panic!("{finding}"))?)
    }

    async fn list_restorable(&self) -> Vec<i64> {
        let mut revisions = Vec::new();
        for revision in 360..=600 {
            let chosen = self.choose(&format!("revision:{revision}")).await;
            revisions.extend(chosen.is_ok_and(|chosen| chosen.is_exact).then_some(revision));
        }
        revisions
    }

    async fn reach(&self, point: &str) -> i64 {
        self.restore(point).await.unwrap().survey().revision().0
    }

    async fn verify(&self) -> Vec<String> {
        let report = self.access.verify(ProofOptions { again: true, record: true }).await.unwrap();
        report
            .results
            .iter()
            .map(|(_, revisions, outcome)| format!("{outcome} {revisions}"))
            .collect()
    }

    async fn make_base(&self) -> Option<i64> {
        let made = self
            .access
            .make_base(self.target.clone(), Default::default(), std::future::pending())
            .await;
        made.unwrap().map(|manifest| manifest.etcd.revision.0)
    }

    /// Returns the revisions of the backups that are left.
    async fn prune(&self, keep_last: u32, keep_history: Option<&str>, now: Timestamp) -> Vec<i64> {
        let HistoryAccess { repository, cluster, .. } = &self.access;
        let policy = Policy {
            keep_last,
            keep_history: keep_history.map(|span| span.parse().unwrap()),
            ..Policy::default()
        };
        let plan = PrunePlan::new(repository, cluster, &policy, now, PruneOptions::default())
            .await
            .unwrap();
        let mut expected = self.list_restorable().await;
        for (_, lost) in &plan.old_revisions {
            expected.retain(|revision| !(lost.first().0..=lost.last.0).contains(revision));
        }
        assert!(plan.execute(repository).await.unwrap().is_complete());
        assert_eq!(self.list_restorable().await, expected);
        repository
            .backups(cluster)
            .await
            .unwrap()
            .backups
            .iter()
            .rev()
            .map(|backup| backup.manifest.etcd.revision.0)
            .collect()
    }
}

#[tokio::test]
async fn a_base_and_the_watch_are_the_servers_database_byte_for_byte() {
    for version in VERSIONS.into_iter().chain(["3.7.4"]) {
        let archive = Archive::new(version).await;
        for (after, last) in [(360, 450), (400, 420), (440, 600)] {
            archive.store(after, last).await;
        }
        assert!(
            list_records(&archive.restore("latest").await.unwrap())
                == list_records(&archive.last_state),
            "{version}"
        );
        for answer in expected(version).final_.hashkv.iter().filter(|answer| answer.revision >= 360)
        {
            let restored = archive.restore(&format!("revision:{}", answer.revision)).await.unwrap();
            assert_eq!(restored.hash_kv(None).unwrap().hash, answer.hash, "{version}");
        }
        assert_eq!(archive.verify().await, ["proved revisions 361 to 600"]);
    }
}

#[tokio::test]
async fn a_point_is_never_passed_and_the_revision_is_raised_above_all_that_was_recorded() {
    let archive = Archive::new("3.6.14").await;
    archive.store(360, 450).await;
    archive.store(500, 600).await;
    let just_before = time_of(400) - jiff::SignedDuration::from_micros(1);
    for (point, revision, is_exact) in [
        (format!("time:{}", time_of(400)), 400, true),
        (format!("time:{just_before}"), 399, true),
        (format!("time:{}", time_of(9000)), 450, false),
        ("revision:360".to_owned(), 360, true),
        ("revision:550".to_owned(), 450, false),
        ("360-".to_owned(), 360, true),
    ] {
        let chosen = archive.choose(&point).await.unwrap();
        assert_eq!((chosen.revision().0, chosen.is_exact), (revision, is_exact), "{point}");
        assert_eq!((chosen.highest, chosen.has_history), (Revision(600), true));
    }
    for absent in ["revision:359", "mark:none", "before-delete:none", "before:none@400"] {
        archive.choose(absent).await.unwrap_err();
    }
}

#[tokio::test]
async fn segments_that_differ_are_both_named() {
    let mut archive = Archive::new("3.6.14").await;
    let first = archive.store(360, 450).await;
    archive.falsify(430);
    let second = archive.store(420, 600).await;
    assert_eq!(
        archive.restore("latest").await.unwrap_err().to_string(),
        format!("segment {first} and segment {second} differ in revision 430")
    );
    assert_eq!(archive.verify().await, ["damaged revision 430"]);
    assert_eq!(archive.reach("latest").await, 429);
    let catalog = archive.access.repository.history(&archive.access.cluster).await.unwrap();
    assert_eq!(catalog.shared, [catalog.timelines[0].start.id]);
}

#[tokio::test]
async fn a_change_that_etcd_never_had_is_found_by_its_hash() {
    let mut archive = Archive::new("3.6.14").await;
    archive.falsify(480);
    for (after, last) in [(360, 450), (450, 500), (500, 600)] {
        archive.store(after, last).await;
    }
    assert!(matches!(
        archive.restore("revision:520").await,
        Err(HistoryError::WrongHash { revision: Revision(500), .. })
    ));
    assert_eq!(
        archive.verify().await,
        ["proved revisions 361 to 450", "damaged revisions 451 to 600"]
    );
    assert_eq!(archive.reach("latest").await, 450);
    assert!(archive.access.read_status().await.unwrap().holes().next().unwrap().is_damage);
}

#[tokio::test]
async fn damage_stops_restores_until_the_segment_is_put_back() {
    let archive = Archive::new("3.6.14").await;
    archive.store(360, 450).await;
    let file = archive.file_of(archive.store(450, 500).await);
    archive.store(500, 600).await;
    let whole = std::fs::read(&file).unwrap();
    std::fs::write(&file, &whole[..whole.len() / 2]).unwrap();
    for point in ["latest", &format!("time:{}", time_of(470))] {
        assert!(
            archive.restore(point).await.unwrap_err().to_string().contains("beyond revision 450")
        );
    }
    assert_eq!(archive.verify().await, ["damaged revisions 451 to 500"]);
    assert_eq!(archive.reach("latest").await, 450);

    std::fs::write(&file, whole).unwrap();
    assert_eq!(archive.verify().await, ["proved revisions 361 to 600"]);
    assert_eq!(archive.reach("latest").await, 600);
}

#[tokio::test]
async fn compactions_are_repeated_and_what_they_hide_from_every_hash_is_not_called_proved() {
    let archive = Archive::new("3.6.14").await;
    archive.store(360, 400).await;
    archive.store_compacted(400, 500, 450).await;
    archive.store_compacted(500, 600, 490).await;
    assert_eq!(
        archive.verify().await,
        [
            "proved revisions 361 to 400",
            "unproved revisions 401 to 450",
            "proved revisions 451 to 600"
        ]
    );
    // An answer that comes later does not change what a point is.
    archive.store_compacted(600, 600, 590).await;
    let restored = archive.restore("latest").await.unwrap();
    assert_eq!(restored.survey().meta.compact_revision(), Some(490));
    assert_eq!(restored.live_keys().unwrap(), archive.last_state.live_keys().unwrap());
    assert!(list_records(&restored).len() < list_records(&archive.last_state).len());
}

#[tokio::test]
async fn pruning_keeps_the_span_the_marks_and_what_a_restore_holds() {
    let (archive, now) = (Archive::new("3.6.14").await, Timestamp::now());
    let HistoryAccess { repository, cluster, .. } = &archive.access;
    for last in (370..=600).step_by(10) {
        archive.store(last - 10, last).await;
        if [420, 480, 540, 580].contains(&last) {
            assert_eq!([archive.make_base().await, archive.make_base().await], [Some(last), None]);
        }
    }
    let name = "early".parse().unwrap();
    archive.access.mark_point(&name, &"revision:375".parse().unwrap(), None).await.unwrap();
    let held = archive.choose("revision:435").await.unwrap().backup.id();
    repository
        .hold_history(cluster, held, Mark::new(archive.timeline, Revision(435), now))
        .await
        .unwrap();

    assert_eq!(archive.prune(0, None, now).await, [360, 420, 480, 540, 580]);
    assert_eq!(archive.reach("revision:405").await, 405);
    assert_eq!(archive.prune(1, Some("2d"), now).await, [360, 420, 540, 580]);
    for (point, revision) in
        [("mark:early", 375), ("revision:405", 380), ("revision:435", 435), ("revision:552", 552)]
    {
        assert_eq!(archive.reach(point).await, revision);
    }
    assert_eq!(archive.access.read_status().await.unwrap().holes().count(), 0);

    assert!(archive.list_warnings("revision:405").await.contains("pruned between revision 380"));
    assert_eq!(archive.list_warnings("revision:380").await, "");

    repository.remove_mark(cluster, &name).await.unwrap();
    assert_eq!(archive.prune(1, None, now + jiff::SignedDuration::from_hours(25)).await, [580]);
    assert_eq!(archive.access.read_status().await.unwrap().segments, 3);
    assert!(
        list_records(&archive.restore("latest").await.unwrap())
            == list_records(&archive.last_state)
    );
}

#[tokio::test]
async fn history_of_format_1_is_read_and_proved() {
    let folder = tempfile::tempdir().unwrap();
    testbed::Tool::new("tar")
        .run([
            "-xf".as_ref(),
            fixture("history-format-1.tar.gz").as_path(),
            "-C".as_ref(),
            folder.path(),
        ])
        .ok();
    let repository = Repository::open(Store::local(folder.path().join("repo"))).await.unwrap();
    let access = HistoryAccess {
        repository,
        cluster: "prod".parse().unwrap(),
        identities: Identities::none(),
        spool_dir: folder.path().into(),
    };
    for (point, revision) in [("mark:m", 14), ("before-delete:k2", 14), ("latest", 30)] {
        let chosen =
            access.choose_point(&point.parse().unwrap(), Timestamp::now(), &drop).await.unwrap();
        let fetched = access
            .fetch_point(
                history::ReplayPurpose::Snapshot,
                &chosen.backup.manifest,
                chosen.replay.as_ref(),
                &Watcher::none(),
            )
            .await
            .unwrap();
        assert_eq!(
            fetched.snapshot.walk(&mut drop).unwrap().survey().revision(),
            Revision(revision)
        );
    }
    let report = access.verify(ProofOptions { again: true, record: false }).await.unwrap();
    assert_eq!(
        (report.results[0].1.last, &report.results[0].2),
        (Revision(16), &history::ProofOutcome::Proved)
    );
}

#[tokio::test]
async fn objects_that_were_deleted_by_hand_are_missed() {
    let archive = Archive::new("3.6.14").await;
    archive.store(360, 450).await;
    let last = archive.file_of(archive.store(450, 600).await);
    archive
        .access
        .mark_point(&"late".parse().unwrap(), &"latest".parse().unwrap(), None)
        .await
        .unwrap();
    archive.verify().await;
    std::fs::remove_file(last).unwrap();
    let status = archive.access.read_status().await.unwrap();
    assert_eq!((status.holes().count(), status.lost_marks.join(",")), (1, "late".to_owned()));
    assert_eq!(
        archive.verify().await,
        ["damaged revisions 451 to 600", "proved revisions 361 to 450"]
    );
}

#[tokio::test]
async fn a_mark_keeps_the_base_of_its_time_when_a_later_one_has_the_same_revision() {
    let archive = Archive::new("3.6.14").await;
    let HistoryAccess { repository, cluster, .. } = &archive.access;
    archive.store(360, 400).await;
    let mark = Mark::new(archive.timeline, Revision(360), time_of(360));
    repository.set_mark(cluster, &"calm".parse().unwrap(), &mark).await.unwrap();
    archive.store_first_state("3.6.14", time_of(361)).await;
    assert_eq!(archive.prune(1, None, Timestamp::now()).await, [360, 360]);
    assert_eq!(archive.choose("mark:calm").await.unwrap().backup.manifest.started, time_of(360));
}

#[tokio::test]
async fn cluster_that_went_back_leaves_two_lines_until_it_is_confirmed() {
    let mut archive = Archive::new("3.6.14").await;
    let HistoryAccess { repository, cluster, .. } = &archive.access;
    archive.store(360, 600).await;
    let start = TimelineStart::new(2, time_of(610), "c1".into(), "it went back".into());
    archive.timeline = repository.begin_timeline(cluster, &start).await.unwrap().id;
    archive.store_first_state("3.6.14", time_of(610)).await;
    archive.store(360, 360).await;
    archive.prune(1, None, Timestamp::now()).await;
    let lines = archive.choose("latest").await.unwrap().several_lines.unwrap().lines;
    assert_eq!(Vec::from_iter(lines.iter().map(|line| line.revision.0)), [360, 600]);
    assert_eq!(archive.reach("revision:600").await, 600);
    repository
        .note_began_anew(
            cluster,
            repository::BackupId::new(360, time_of(610)),
            None,
            Timestamp::now(),
        )
        .await
        .unwrap();
    assert_eq!(archive.reach("latest").await, 360);
}

#[tokio::test]
async fn a_gap_after_the_change_of_a_key_and_other_recipients_are_warned_of() {
    let mut archive = Archive::new("3.6.14").await;
    archive.falsify(370);
    archive.store(360, 400).await;
    archive.store(500, 600).await;
    assert_eq!(archive.list_warnings("before:false@400").await, "");
    assert!(archive.list_warnings("before:false@401").await.contains("may be in that range"));
    archive.target.encoding.recipients =
        testbed::generate_age_key().to_public().to_string().parse().unwrap();
    archive.store(400, 450).await;
    assert!(archive.list_warnings("revision:401").await.contains("different recipients"));
}

#[tokio::test]
async fn open_history_is_not_copied_beside_encrypted_backups() {
    let (mut from, to) = (Archive::new("3.6.14").await, Archive::new("3.6.14").await);
    from.target.encoding = Encoding::default();
    from.store(360, 400).await;
    let backup::Options { holder, terms, clock, .. } = Default::default();
    let options = CopyOptions {
        storage: CopyStorage::AsIs,
        read_back: false,
        pins: false,
        bandwidth: None,
        holder,
        terms,
        clock,
    };
    let copy = HistoryCopy {
        from: &from.access.repository,
        to: &to.access.repository,
        cluster: &from.access.cluster,
        until: Timestamp::MAX,
        options: &options,
    };
    assert!(copy.run().await.unwrap_err().to_string().contains("would be unencrypted"));
    assert_eq!(to.access.read_status().await.unwrap().segments, 0);
}

#[tokio::test]
async fn the_present_is_not_marked_while_a_capture_still_catches_up() {
    let (archive, name) = (Archive::new(VERSIONS[0]).await, "now".parse().unwrap());
    let HistoryAccess { repository, cluster, .. } = &archive.access;
    let (blocks, _) =
        repository.read_segment(cluster, archive.store(360, 400).await).await.unwrap();
    let mut draft = BlockDraft::after(&blocks[0].index);
    let mut store = async |revision, received, caught_up| {
        draft.push(archive.watch[&revision].clone(), received);
        (draft.index.until, draft.index.caught_up) = (received, caught_up);
        let block = draft.take().seal(&archive.access.cluster, &archive.target.encoding).unwrap();
        repository.write_segment(cluster, &[block]).await.unwrap();
    };
    // A stopped capture whose clock was ahead has left this.
    let ahead = Timestamp::now() + Duration::from_hours(1);
    store(401, ahead, ahead).await;
    let behind = store(402, ahead, time_of(400));
    let (mark, ()) =
        tokio::join!(archive.access.mark_present(&name, None, Duration::from_secs(1)), behind);
    assert!(matches!(mark, Err(HistoryError::NotCaptured { .. })), "{mark:?}");

    let confirming = async {
        for revision in 403..=600 {
            let now = Timestamp::now();
            store(revision, now, now).await;
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    };
    tokio::select! {
        mark = archive.access.mark_present(&name, None, Duration::MAX) => {
            assert!(mark.unwrap().revision.0 > 402);
        }
        () = confirming => panic!("no mark was set"),
    }
    let latest = archive.access.read_status().await.unwrap().timelines[0].stretches[0].until;
    assert!(latest.time < ahead, "history ends at the time of its last revision");
}

#[tokio::test]
async fn a_point_for_a_restore_lacks_only_the_digest_and_a_backup_needs_its_own() {
    let archive = Archive::new(VERSIONS[0]).await;
    archive.store(360, 400).await;
    archive.store_compacted(400, 500, 450).await;
    for (revision, rule) in
        [(360, DigestRule::Required), (400, DigestRule::Skip), (500, DigestRule::Skip)]
    {
        let (point, watcher) = (format!("revision:{revision}"), Watcher::none());
        let ChosenPoint { backup, replay, .. } = archive.choose(&point).await.unwrap();
        let fetched = archive
            .access
            .fetch_point(
                history::ReplayPurpose::Database,
                &backup.manifest,
                replay.as_ref(),
                &watcher,
            )
            .await
            .unwrap();
        assert_eq!(fetched.rule, rule);
        let database = fetched.snapshot.verify(rule, &mut drop).unwrap();
        assert_eq!(Some(database.digest()), archive.restore(&point).await.unwrap().stored_digest());
    }
}
