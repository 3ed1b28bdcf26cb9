use crate::*;
use advice::FailureKind;
use jiff::{SignedDuration, Timestamp};
use repository::Repository;
use status::StatusSource;
use stores::{Store, testing::faulty};
use tempfile::TempDir;

async fn create_repository() -> (TempDir, Store) {
    let root = tempfile::tempdir().unwrap();
    let store = Store::local(root.path());
    Repository::open_or_create(store.clone(), Timestamp::now()).await.unwrap();
    (root, store)
}

fn record(cluster: &str, days_ago: i64) -> Record {
    let mut record = Record::begin(cluster.parse().unwrap(), "restore", "revision 7".to_owned());
    record.started -= SignedDuration::from_hours(24 * days_ago);
    record.finish(Outcome::Succeeded)
}

fn last_month() -> Period {
    Period::new(None, None, Timestamp::now()).unwrap()
}

async fn read(store: &Store) -> (Vec<Record>, Vec<Problem>) {
    let sources = [StatusSource::unconfigured(store.clone())];
    let (records, problems) = read_records(&sources, &[], last_month()).await;
    (records.into_iter().map(|listed| listed.record).collect(), problems)
}

#[tokio::test]
async fn records_of_the_period_are_read_from_all_clusters_and_create_no_cluster() {
    let (_root, store) = create_repository().await;
    let records = [record("prod", 40), record("test", 3), record("prod", 2), record("prod", 1)];
    for record in &records {
        append(&store, record).await.unwrap();
    }
    let (found, problems) = read(&store).await;
    assert_eq!(found, records[1..]);
    assert!(problems.is_empty(), "{problems:?}");
    assert!(Repository::open(store).await.unwrap().clusters().await.unwrap().is_empty());
}

#[tokio::test]
async fn unreadable_record_is_reported_and_hides_no_other() {
    let good = record("prod", 1);
    let time = good.started.strftime("%Y%m%dT%H%M%S%.6fZ");
    let moved = serde_json::to_string(&Record { cluster: "test".parse().unwrap(), ..good.clone() });
    for (name, content, kind) in [
        (format!("{time}-0.json"), "{".to_owned(), FailureKind::Damaged),
        (format!("{time}-0.json"), moved.unwrap(), FailureKind::Damaged),
        (format!("{time}-0.json"), r#"{"format":2}"#.to_owned(), FailureKind::Store),
        ("renamed.json".to_owned(), serde_json::to_string(&good).unwrap(), FailureKind::Damaged),
    ] {
        let (_root, store) = create_repository().await;
        append(&store, &good).await.unwrap();
        store.create(&format!("_audit/prod/{name}"), content.into()).await.unwrap();
        let (found, problems) = read(&store).await;
        assert_eq!(found, std::slice::from_ref(&good));
        let [problem] = &problems[..] else { panic!("{problems:?}") };
        assert!(problem.kind == kind && problem.message.contains(&name), "{problem:?}");
    }
}

#[tokio::test]
async fn append_gives_up_on_a_hung_store_and_writes_into_no_empty_directory() {
    let (_root, store) = create_repository().await;
    let empty = tempfile::tempdir().unwrap();
    let error = append(&Store::local(empty.path()), &record("prod", 0)).await.unwrap_err();
    assert!(error.to_string().contains("not a repository"), "{error}");
    assert_eq!(empty.path().read_dir().unwrap().count(), 0);

    let (hung, faults) = faulty(store);
    faults.hang_at(0);
    tokio::time::pause();
    let error = append(&hung, &record("prod", 0)).await.unwrap_err();
    assert!(error.to_string().contains("no response"), "{error}");
}

#[tokio::test]
async fn requests_of_a_report_grow_with_its_clusters_and_records() {
    let mut requests = Vec::new();
    for clusters in 1..=3 {
        let (_root, store) = create_repository().await;
        for number in 0..clusters {
            // Records outside the period are not downloaded.
            for days_ago in [1, 2].into_iter().chain(40..40 + number) {
                append(&store, &record(&format!("c{number}"), days_ago)).await.unwrap();
            }
        }
        let (counted, faults) = faulty(store);
        let report = read_report(&[StatusSource::unconfigured(counted)], &[], last_month()).await;
        assert_eq!(i64::try_from(report.clusters.len()), Ok(clusters));
        assert!(report.clusters.iter().all(|cluster| cluster.rpo.describe() == "unknown"));
        requests.push(faults.operations());
    }
    assert_eq!(requests[2] - requests[1], requests[1] - requests[0], "{requests:?}");
}

#[test]
fn period_ends_now_at_the_latest_and_is_never_empty() {
    let day = |day: i64| Timestamp::from_second(day * 86_400).unwrap();
    for (since, until, expected) in [
        (None, None, Some((70, 100))),
        (None, Some(50), Some((20, 50))),
        (Some(90), Some(200), Some((90, 100))),
        (Some(50), Some(50), None),
        (Some(150), Some(200), None),
    ] {
        let period = Period::new(since.map(day), until.map(day), day(100)).ok();
        let expected =
            expected.map(|(since, until)| Period { since: day(since), until: day(until) });
        assert_eq!(period, expected);
    }
}
