//! Missing segments, pruning beside a verification, bases in a retention policy, and cluster samples.

use super::*;
use futures::FutureExt;
use history::{ClusterState, ProofOutcome};
use std::{pin::pin, task::Poll};

const CHECK_ALL: ProofOptions = ProofOptions { again: true, record: true };

impl Archive {
    async fn find_damage(&self) -> Option<String> {
        let report = self.access.verify(ProofOptions { again: false, record: true }).await.unwrap();
        report.find_damage().map(|(revisions, _)| revisions.to_string())
    }

    /// Stores a sample in a block of its own, after `state.revision`.
    async fn store_sample(&self, state: ClusterState) {
        let HistoryAccess { repository, cluster, .. } = &self.access;
        let empty = self.store(state.revision, state.revision).await;
        let mut draft =
            BlockDraft::after(&repository.read_segment(cluster, empty).await.unwrap().0[0].index);
        draft.content.cluster_states.push(state);
        repository
            .write_segment(cluster, &[draft.seal(cluster, &self.target.encoding).unwrap()])
            .await
            .unwrap();
    }

    pub(super) async fn run_prune(&self, keep_last: u32) {
        let HistoryAccess { repository, cluster, .. } = &self.access;
        let policy = Policy { keep_last, ..Policy::default() };
        let plan =
            PrunePlan::new(repository, cluster, &policy, Timestamp::now(), PruneOptions::default());
        assert!(plan.await.unwrap().execute(repository).await.unwrap().is_complete());
    }
}

#[tokio::test]
async fn a_segment_that_was_never_verified_is_missed_wherever_it_was() {
    for (lost, expected) in ["361 to 400", "401 to 450", "451 to 500"].into_iter().enumerate() {
        let archive = Archive::new("3.6.14").await;
        let segments = [
            archive.store(360, 400).await,
            archive.store(400, 450).await,
            archive.store(450, 500).await,
        ];
        archive
            .access
            .mark_point(&"end".parse().unwrap(), &"latest".parse().unwrap(), None)
            .await
            .unwrap();
        let file = archive.file_of(segments[lost]);
        let content = std::fs::read(&file).unwrap();
        std::fs::remove_file(&file).unwrap();
        for _ in 0..2 {
            assert_eq!(archive.find_damage().await, Some(format!("revisions {expected}")));
        }
        std::fs::write(file, content).unwrap();
        assert_eq!(archive.reach("latest").await, 500);
        assert_eq!(archive.find_damage().await, None);
    }
}

#[tokio::test]
async fn verification_reads_the_middle_of_a_long_idle_period() {
    let archive = Archive::new("3.6.14").await;
    let HistoryAccess { repository, cluster, .. } = &archive.access;
    let first = archive.store(360, 400).await;
    let last = repository.read_segment(cluster, first).await.unwrap().0.remove(0).index;
    let mut idle = Vec::new();
    let mut index = BlockIndex { after: Revision(400), times: Vec::new(), ..last };
    for _ in 0..80 {
        index.until += jiff::SignedDuration::from_micros(1);
        index.caught_up = index.until;
        let block =
            repository::history::Block::seal(&index, b"", &codec::Encoding::default()).unwrap();
        idle.extend(repository.write_segment(cluster, &[block]).await.unwrap());
    }
    let file = archive.file_of(idle[40]);
    let garbage = vec![0; std::fs::read(&file).unwrap().len()];
    std::fs::remove_file(&file).unwrap();
    std::fs::write(file, garbage).unwrap();
    let report = archive.access.verify(CHECK_ALL).boxed().await.unwrap();
    assert!(
        matches!(&report.warnings[..], [it] if it.contains(&idle[40].to_string())),
        "{report:?}"
    );
}

#[tokio::test]
async fn a_hole_that_the_capture_recorded_is_only_a_warning() {
    let archive = Archive::new("3.6.14").await;
    for (after, last) in [(360, 400), (450, 450), (450, 500)] {
        archive.store(after, last).await;
    }
    let report = archive.access.verify(CHECK_ALL).await.unwrap();
    assert_eq!(report.find_damage(), None);
    assert!(report.warnings[0].contains("has a hole"), "{report:?}");
}

#[tokio::test]
async fn a_prune_at_any_moment_of_a_verification_is_not_damage() {
    let mut total_polls = 0;
    // The first round counts the steps of a verification; the others prune after a share of them.
    for sixths in [None, Some(1), Some(2), Some(3), Some(4), Some(5)] {
        let archive = Archive::new("3.6.14").await;
        for last in [380, 400, 420] {
            archive.store(last - 20, last).await;
            archive.make_base().await;
        }
        let mut verifying = pin!(archive.access.verify(CHECK_ALL));
        let (mut polls, pause_at) = (0, sixths.map(|sixths| total_polls * sixths / 6));
        let early = std::future::poll_fn(|context| {
            polls += 1;
            if Some(polls) == pause_at {
                Poll::Ready(None)
            } else {
                verifying.as_mut().poll(context).map(Some)
            }
        })
        .await;
        total_polls = total_polls.max(polls);
        archive.run_prune(1).await;
        let report = match early {
            Some(report) => report,
            None => verifying.await,
        };
        assert_eq!(report.unwrap().find_damage(), None);
        assert_eq!(archive.find_damage().await, None);
    }
}

#[tokio::test]
async fn a_regular_backup_outlasts_the_bases_and_holds_history_for_five_weeks() {
    for (age_in_days, holds_history) in [(1, true), (40, false)] {
        let archive = Archive::new("3.6.14").await;
        for last in [380, 400, 420, 440] {
            archive.store(last - 20, last).await;
        }
        assert_eq!(archive.make_base().await, Some(440));
        let listing = archive.access.repository.backups(&archive.access.cluster).await.unwrap();
        for (backup, is_base) in listing.backups.iter().zip([true, false]) {
            let mut manifest = backup.manifest.clone();
            manifest.history_base = is_base;
            manifest.started = time_of(if is_base { 360 + age_in_days * 24 } else { 360 });
            std::fs::write(
                archive.folder.path().join(manifest.path()),
                serde_json::to_vec(&manifest).unwrap(),
            )
            .unwrap();
        }
        archive.run_prune(1).await;
        let HistoryAccess { repository, cluster, .. } = &archive.access;
        assert_eq!(repository.backups(cluster).await.unwrap().backups.len(), 2);
        let timeline = repository.history(cluster).await.unwrap().timelines.remove(0);
        assert_eq!(timeline.runs()[0].after.0 == 360, holds_history);
        assert_eq!(archive.find_damage().await, None);
    }
}

#[tokio::test]
async fn a_backup_of_a_copy_is_not_damage_to_history() {
    // A backup that disagrees with history: taken too early, on time, and too late.
    for (taken_at, is_damage) in [(370, false), (400, true), (420, false)] {
        let archive = Archive::new("3.6.14").await;
        archive.store(360, 380).await;
        archive.store(380, 400).await;
        assert_eq!(archive.make_base().await, Some(400));
        let mut copy = archive.choose("latest").await.unwrap().backup.manifest;
        // History has another hash at this revision.
        copy.etcd.revision = Revision(401);
        (copy.started, copy.finished) = (time_of(taken_at), time_of(taken_at + 1));
        let path = archive.folder.path().join(copy.path());
        std::fs::write(path, serde_json::to_vec(&copy).unwrap()).unwrap();
        archive.store(400, 450).await;

        let report = archive.access.verify(CHECK_ALL).await;
        let is_intact = report.as_ref().is_ok_and(|report| report.find_damage().is_none());
        assert_eq!(is_intact, !is_damage, "{report:?}");
        if is_intact {
            assert!(report.unwrap().warnings.concat().contains("may be of a copy"));
            assert_eq!(archive.make_base().await, Some(450));
            assert_eq!(archive.reach("latest").await, 450);
        }
    }
}

fn sample_at(revision: i64) -> ClusterState {
    let member = br#"{"id":7,"peerURLs":["http://new:2380"],"name":"new"}"#;
    ClusterState {
        revision,
        members: vec![member.into()],
        version: "3.6.14".into(),
        ..ClusterState::default()
    }
}

#[tokio::test]
async fn a_point_has_the_compaction_of_the_samples_before_it_and_warns_of_a_smaller_quota() {
    let archive = Archive::new("3.6.14").await;
    archive.store(360, 450).await;
    archive
        .store_sample(ClusterState { compact_revision: 440, quota_bytes: 4096, ..sample_at(450) })
        .await;
    archive.store(450, 500).await;
    for (revision, compacted, is_sampled) in [(449, 202, false), (450, 202, true), (451, 440, true)]
    {
        let ChosenPoint { backup, replay, .. } =
            archive.choose(&format!("revision:{revision}")).await.unwrap();
        let point = archive
            .access
            .fetch_point(
                history::ReplayPurpose::Snapshot,
                &backup.manifest,
                replay.as_ref(),
                &Watcher::none(),
            )
            .await
            .unwrap();
        let warnings = String::from_iter(point.warnings.iter().map(|doubt| doubt.text.as_str()));
        for words in ["exceeds the cluster's quota", "had the members new=http://new:2380"] {
            assert_eq!(warnings.contains(words), is_sampled, "{warnings}");
        }
        // A sample at the last revision does not change the version, so the warning names it.
        assert_eq!(warnings.contains("members and etcd version"), revision == 450, "{warnings}");
        assert_eq!(point.etcd_version.as_deref() == Some("3.6.14"), revision > 450);
        let snapshot = point.snapshot.verify(DigestRule::Required, &mut drop).unwrap();
        assert_eq!(snapshot.survey().meta.compact_revision(), Some(compacted));
        assert_eq!(snapshot.survey().members[0].name == "new", revision > 450);
    }
}

#[tokio::test]
async fn a_sample_that_lists_a_proxy_keeps_the_members_of_the_base() {
    let archive = Archive::new("3.6.14").await;
    archive.store(360, 450).await;
    let members = vec![br#"{"id":0,"name":"host","clientURLs":["proxy:2379"]}"#.into()];
    archive.store_sample(ClusterState { members, ..sample_at(450) }).await;
    archive.store(450, 500).await;
    let ChosenPoint { backup, replay, .. } = archive.choose("revision:500").await.unwrap();
    let (base, watcher) = (&backup.manifest, Watcher::none());
    let point = archive
        .access
        .fetch_point(history::ReplayPurpose::Snapshot, base, replay.as_ref(), &watcher)
        .await
        .unwrap();
    let mut texts = point.warnings.iter().map(|doubt| &doubt.text);
    assert!(!texts.any(|text| text.contains("the cluster had")), "{:?}", point.warnings);
    let snapshot = point.snapshot.verify(DigestRule::Required, &mut drop).unwrap();
    assert_ne!(snapshot.survey().members[0].name, "host");
}

#[tokio::test]
async fn a_repository_of_block_format_2_opens_verifies_and_restores() {
    let folder = tempfile::tempdir().unwrap();
    let archive = fixture("history-format-2.tar.gz");
    testbed::Tool::new("tar")
        .run(["-xf".as_ref(), archive.as_path(), "-C".as_ref(), folder.path()])
        .ok();
    let repository = Repository::open(Store::local(folder.path().join("repo"))).await.unwrap();
    let access = HistoryAccess {
        repository,
        cluster: "prod".parse().unwrap(),
        identities: Identities::none(),
        spool_dir: folder.path().into(),
    };
    let report = access.verify(CHECK_ALL).await.unwrap();
    assert_eq!(report.results.len(), 2);
    assert!(
        report.results.iter().all(|(.., outcome)| *outcome == ProofOutcome::Proved),
        "{report:?}"
    );
    assert_eq!(access.read_status().await.unwrap().holes().count(), 1);

    // For each point, the revision and the HashKV that the live etcd had reported.
    let answers = std::fs::read(folder.path().join("answers.json")).unwrap();
    let answers: BTreeMap<String, (i64, u32)> = serde_json::from_slice(&answers).unwrap();
    assert_eq!(answers.len(), 3);
    for (point, answer) in answers {
        let chosen =
            access.choose_point(&point.parse().unwrap(), Timestamp::now(), &drop).await.unwrap();
        let fetched = access
            .fetch_point(
                history::ReplayPurpose::Snapshot,
                &chosen.backup.manifest,
                chosen.replay.as_ref(),
                &Watcher::none(),
            )
            .await;
        let snapshot = fetched.unwrap().snapshot.verify(DigestRule::Required, &mut drop).unwrap();
        assert_eq!(
            (snapshot.survey().revision().0, snapshot.hash_kv(None).unwrap().hash),
            answer,
            "{point}"
        );
    }
    let backups = access.repository.backups(&access.cluster).await.unwrap().backups;
    assert_eq!(backups.iter().filter(|backup| backup.manifest.is_history_base()).count(), 1);
}
