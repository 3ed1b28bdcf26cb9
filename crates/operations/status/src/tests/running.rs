//! The lag, a writer that cannot back up, and the reports through which others learn of both.

use super::*;
use crate::running::ClusterState;
use std::time::Duration;

fn as_writer(name: &str, more: Option<&str>) -> Expectations {
    Expectations { writer: Some(name.to_owned()), ..expect(more) }
}

fn probe(state: ClusterState, age: i64) -> RunningCluster {
    RunningCluster { observed: before(age), since: before(age), state }
}

impl Stored {
    /// Stores the report of a writer that has got this answer from etcd. Returns its findings.
    async fn report(&self, expected: &Expectations, running: RunningCluster) -> Vec<String> {
        let mut evidence = self.evidence(expected).await;
        evidence.record_probe(running);
        if let Some(report) = evidence.take_report(expected, before(0)) {
            self.repository.store_report(&"prod".parse().unwrap(), &report).await.unwrap();
        }
        assert!(!evidence.has_new_report(expected, before(0)));
        names(&judge_after(0, &evidence, expected))
    }

    /// The findings of a reader without settings, some minutes after noon.
    async fn findings_on_laptop(&self, minutes: i64) -> Vec<String> {
        let (reader, prod) = (FactsReader::default(), "prod".parse().unwrap());
        let facts = reader.read(&self.repository, &prod, before(-minutes)).await.unwrap();
        let expected = Expectations::reported(&facts.reports);
        let evidence = Evidence::new(&facts, &expected, before(-minutes));
        names(&judge_after(minutes, &evidence, &expected))
    }
}

#[tokio::test]
async fn history_is_as_old_as_its_first_missing_write() {
    for (behind, findings) in [(1, &[][..]), (3, &["history_behind"])] {
        let stored = Stored::new().await;
        let timeline = stored.timeline(1, HOUR);
        stored.backup(10, HOUR);
        let index = BlockIndex {
            timeline,
            after: units::Revision(10),
            times: vec![before(0)],
            until: before(0),
            caught_up: before(behind),
            fingerprint: 0,
            auth: AuthState::default(),
        };
        let block = Block::seal(&index, &[], &Encoding::default()).unwrap();
        stored.repository.write_segment(&"prod".parse().unwrap(), &[block]).await.unwrap();
        let status = stored.status(HISTORY).await;
        assert_eq!(names(&status), findings);
        assert_eq!(status.restorable_until.unwrap().time, before(behind));
        let lag = format!("at most {behind}m of writes would be lost now");
        assert_eq!(status.lag.unwrap().to_string(), lag);
    }
}

#[tokio::test]
async fn reader_without_settings_uses_the_writers_limits() {
    let stored = Stored::new().await;
    stored.segment(stored.timeline(1, HOUR), [10, 20], [HOUR, 0]);
    stored.backup(10, HOUR);
    assert_eq!(stored.findings_on_laptop(3).await, OK);
    stored.report(&as_writer("a", HISTORY), probe(ClusterState::NoQuorum, 0)).await;
    assert_eq!(stored.findings_on_laptop(2).await, OK);
    assert_eq!(stored.findings_on_laptop(3).await, ["history_behind"]);

    let stored = Stored::new().await;
    stored.backup(10, 3 * DAY);
    assert_eq!(stored.findings_on_laptop(0).await, ["backup_stale"]);
    let weekly =
        Expectations { stale_after: Some(Duration::from_hours(7 * 24)), ..as_writer("a", PLAIN) };
    stored.report(&weekly, probe(ClusterState::NoQuorum, 0)).await;
    assert_eq!(stored.findings_on_laptop(0).await, OK);
}

#[tokio::test]
async fn reported_problem_holds_until_its_writer_withdraws_it_or_a_backup_follows() {
    let stored = Stored::new().await;
    stored.backup(10, HOUR);
    let (a, b) = (as_writer("a", PLAIN), as_writer("b", PLAIN));
    let split = || probe(ClusterState::Split("two leaders".to_owned()), 0);
    let other = || probe(ClusterState::NoQuorum, 0);
    assert_eq!(stored.report(&a, split()).await, ["cluster_split"]);
    assert_eq!(stored.report(&b, other()).await, ["cluster_split"]);
    assert_eq!(stored.findings_on_laptop(0).await, ["cluster_split"]);
    assert_eq!(stored.report(&a, other()).await, OK);
    assert_eq!(stored.findings_on_laptop(0).await, OK);

    stored.report(&a, split()).await;
    stored.backup(20, 0);
    assert_eq!(stored.findings_on_laptop(0).await, OK);
}

#[tokio::test]
async fn writer_that_cannot_reach_etcd_does_not_wait_until_its_backup_is_stale() {
    let down = |age| probe(ClusterState::Unreachable("refused".to_owned()), age);
    let stored = Stored::new().await;
    stored.backup(10, HOUR);
    assert_eq!(stored.report(&as_writer("a", PLAIN), down(1)).await, OK, "a restart of etcd");
    assert_eq!(stored.report(&expect(PLAIN), down(3)).await, OK, "a reader without access");
    assert_eq!(stored.report(&as_writer("a", PLAIN), down(3)).await, ["backup_blocked"]);
    assert_eq!(stored.findings_on_laptop(0).await, ["backup_blocked"]);
    let restarted = stored.report(&as_writer("a", PLAIN), down(0)).await;
    assert_eq!(restarted, ["backup_blocked"]);

    stored.backup(20, 1);
    assert_eq!(stored.report(&as_writer("a", PLAIN), down(3)).await, OK, "another writer works");
}

#[tokio::test]
async fn time_in_the_future_is_no_evidence_of_recent_data() {
    let stored = Stored::new().await;
    stored.backup(10, -10);
    let status = stored.status(PLAIN).await;
    assert_eq!((names(&status), status.lag), (vec!["backup_stale".to_owned()], None));

    let stored = Stored::new().await;
    stored.segment(stored.timeline(1, HOUR), [10, 20], [HOUR, -10]);
    stored.backup(10, HOUR);
    assert_eq!(stored.findings(HISTORY).await, ["history_behind"]);
}

#[tokio::test]
async fn suspended_history_is_a_problem_for_readers_too() {
    let stored = Stored::new().await;
    stored.segment(stored.timeline(1, HOUR), [10, 20], [HOUR, 0]);
    stored.backup(10, HOUR);
    let suspended = as_writer("a", PLAIN);
    let mut evidence = stored.evidence(&suspended).await;
    evidence.capture.is_current = Some(false);
    let report = evidence.take_report(&suspended, before(0)).unwrap();
    stored.repository.store_report(&"prod".parse().unwrap(), &report).await.unwrap();
    assert_eq!(stored.findings_on_laptop(10).await, ["history_behind"]);
}

#[tokio::test]
async fn backup_of_a_member_without_a_leader_is_no_evidence_of_recent_data() {
    for (complete, findings, lag) in [
        (None, &["backup_stale"][..], None),
        (Some(HOUR), &[], Some(3600)),
        (Some(3 * HOUR), &["backup_stale"], Some(3 * 3600)),
    ] {
        let stored = Stored::new().await;
        if let Some(age) = complete {
            stored.backup(10, age);
        }
        let path = format!("snapshots/{}/manifest.json", stored.backup(20, 1));
        let manifest = std::fs::read(stored.root.path().join("prod").join(&path)).unwrap();
        let mut manifest: serde_json::Value = serde_json::from_slice(&manifest).unwrap();
        manifest["etcd"]["doubt"] = json!("no-leader");
        stored.write(&path, &manifest.to_string());
        let status = stored.status(PLAIN).await;
        assert_eq!(names(&status), findings, "{complete:?}");
        assert_eq!(status.lag.map(|lag| lag.seconds), lag, "{complete:?}");
    }
}
