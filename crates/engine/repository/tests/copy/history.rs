//! History that is copied or encrypted anew, beside merges, and cut at every operation.

use crate::copy::options;
use crate::listing_common::{Place, days_ago, now, place};
use age::secrecy::ExposeSecret;
use codec::{Encoding, Identities};
use jiff::Timestamp;
use repository::{
    BackupId, Repository,
    copy::CopyStorage,
    history::{
        AuthState, Block, BlockIndex, HistoryCopy, HistoryRekey, RevisionRange, RewriteError,
        TimelineHistory, TimelineStart, Verdict,
    },
    lease::Terms,
};
use stores::testing::faulty;
use units::Revision;

const ALL: [&str; 2] = ["after 3", "after 4"];

fn make_keys() -> (Identities, Encoding) {
    let mut identities = Identities::none();
    identities.add(testbed::generate_age_key().to_string().expose_secret(), "the test").unwrap();
    let encoding = Encoding { recipients: identities.recipients(), ..Encoding::default() };
    (identities, encoding)
}

/// A repository with a backup of revision 3.
async fn make_base() -> Place {
    let place = place().await;
    place
        .add(BackupId::new(0, days_ago(1)), |manifest| manifest.etcd.cluster_id = Some("c".into()));
    place
}

async fn make_history(began: Timestamp, encoding: &Encoding) -> Place {
    let (place, start) =
        (make_base().await, TimelineStart::new(1, began, "c".into(), "a test".into()));
    place.repository.begin_timeline(&place.cluster, &start).await.unwrap();
    for (after, content) in (3..).map(Revision).zip(ALL) {
        let index = BlockIndex {
            timeline: start.id,
            after,
            times: vec![days_ago(1)],
            until: days_ago(1),
            caught_up: days_ago(1),
            fingerprint: 0,
            auth: AuthState::default(),
        };
        let block = Block::seal(&index, content.as_bytes(), encoding).unwrap();
        place.repository.write_segment(&place.cluster, &[block]).await.unwrap();
    }
    place
}

async fn list_timeline(place: &Place) -> TimelineHistory {
    place.repository.history(&place.cluster).await.unwrap().timelines.remove(0)
}

async fn merge_once(place: &Place) {
    place
        .repository
        .merge_segments(&place.cluster, &list_timeline(place).await, now(), async |_| Vec::new())
        .await
        .unwrap();
}

/// The content of each block that these keys open.
async fn open_blocks(place: &Place, identities: &Identities) -> Vec<String> {
    let mut blocks = Vec::new();
    for segment in list_timeline(place).await.segments {
        blocks.extend(place.repository.read_segment(&place.cluster, segment.name).await.unwrap().0);
    }
    blocks
        .iter()
        .filter_map(|block| String::from_utf8(block.open("", identities).ok()?).ok())
        .collect()
}

async fn copy_history(
    from: &Place,
    to: &Place,
    storage: &CopyStorage,
) -> Result<usize, RewriteError> {
    let options = &options(storage.clone());
    let copy = HistoryCopy {
        from: &from.repository,
        to: &to.repository,
        cluster: &from.cluster,
        until: Timestamp::MAX,
        options,
    };
    Ok(copy.run().await?.unwrap().segments)
}

#[tokio::test]
async fn copies_follow_merges_and_outlive_their_originals() {
    let ((old, for_old), (new, encoding)) = (make_keys(), make_keys());
    for (storage, keys) in
        [(CopyStorage::AsIs, &old), (CopyStorage::Anew { encoding, identities: old.clone() }, &new)]
    {
        let (from, to) = (make_history(days_ago(2), &for_old).await, make_base().await);
        for (copied, there) in [(2, 2), (1, 3), (0, 1), (0, 1)] {
            assert_eq!(copy_history(&from, &to, &storage).await.unwrap(), copied);
            assert_eq!(list_timeline(&to).await.segments.len(), there);
            merge_once(&from).await;
        }
        from.store
            .delete(&list_timeline(&from).await.segments[0].name.path(&from.cluster))
            .await
            .unwrap();
        copy_history(&from, &to, &storage).await.unwrap();
        assert_eq!(open_blocks(&to, keys).await, ALL);
    }
}

#[tokio::test]
async fn damage_is_noted_in_a_copy_unless_that_was_proved_and_another_history_is_left_alone() {
    let (plain, storage) = (Encoding::default(), CopyStorage::AsIs);
    let (from, to) = (make_history(days_ago(2), &plain).await, make_base().await);
    let notes = [(Verdict::Proved, 4), (Verdict::Damaged, 5), (Verdict::Damaged, 4)].map(
        |(verdict, last)| {
            (verdict, RevisionRange { after: Revision(last - 1), last: Revision(last) })
        },
    );
    for (verdict, range) in notes {
        from.repository
            .note_verdict(&from.cluster, &list_timeline(&from).await, verdict, range)
            .await
            .unwrap();
        copy_history(&from, &to, &storage).await.unwrap();
    }
    assert_eq!(list_timeline(&to).await.verdicts, notes[..2]);

    let other = make_history(days_ago(3), &plain).await;
    let before = other.paths().await;
    assert!(matches!(
        copy_history(&from, &other, &storage).await,
        Err(RewriteError::OtherHistory { .. })
    ));
    assert_eq!(other.paths().await, before);
}

#[tokio::test]
async fn a_rekey_that_is_cut_anywhere_leaves_all_readable_and_is_finished_with_the_old_keys() {
    let ((old, for_old), (new, for_new)) = (make_keys(), make_keys());
    for cut in 0.. {
        let place = make_history(days_ago(2), &for_old).await;
        let (store, faults) = faulty(place.store.clone());
        let repository = Repository::open(store).await.unwrap();
        let begin = || HistoryRekey::begin(&repository, &place.cluster, &old, &for_new);
        faults.cut_at(faults.operations() + cut);
        let begun = begin().await;
        assert_eq!(open_blocks(&place, &old).await, ALL);
        let mut is_finished = false;
        if let Ok(begun) = begun {
            merge_once(&place).await;
            is_finished = begun.finish(Terms::default()).await.is_ok();
            assert_eq!(open_blocks(&place, &new).await, ALL, "cut at {cut}");
        }
        faults.heal();
        // The lease of the run that was cut has ended.
        let _ = std::fs::remove_dir_all(place.path.join("prod/writer"));
        begin().await.unwrap().finish(Terms::default()).await.unwrap();
        assert_eq!(open_blocks(&place, &new).await, ALL, "cut at {cut}");
        assert!(open_blocks(&place, &old).await.is_empty(), "cut at {cut}");
        if is_finished {
            break;
        }
    }
}

#[tokio::test]
async fn two_rekeys_for_different_keys_do_not_delete_each_others_segments() {
    let [(old, for_old), (first, for_first), (_, for_second)] = [(); 3].map(|()| make_keys());
    let place = make_history(days_ago(2), &for_old).await;
    let begin = |encoding| HistoryRekey::begin(&place.repository, &place.cluster, &old, encoding);
    let (one, other) = (begin(&for_first).await.unwrap(), begin(&for_second).await.unwrap());
    one.finish(Terms::default()).await.unwrap();
    other.finish(Terms::default()).await.unwrap_err();
    assert_eq!(open_blocks(&place, &first).await, ALL);
}
