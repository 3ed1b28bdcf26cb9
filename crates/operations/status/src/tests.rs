//! The judgement at fixed times, of repositories in temporary directories. Times are in minutes
//! before noon.

mod recovery;
mod running;
mod verdict;

use crate::*;
use advice::FailureKind;
use codec::Encoding;
use jiff::{SignedDuration, Timestamp};
use repository::{
    BackupId, Repository,
    checks::CheckRecord,
    drills::{DrillCause, DrillFailure, DrillPoint, DrillReport},
    history::{
        AuthState, Block, BlockIndex, DatedRevision, SegmentName, TimelineId, TimelineStart,
    },
};
use serde_json::json;
use settings::Settings;
use std::path::PathBuf;
use stores::{Store, WhileWaiting};

const HOUR: i64 = 60;
const DAY: i64 = 24 * HOUR;
const OK: [&str; 0] = [];
const HISTORY: Option<&str> = Some("history: {}");
const PLAIN: Option<&str> = Some("");

fn before(minutes: i64) -> Timestamp {
    "2024-05-15T12:00:00Z".parse::<Timestamp>().unwrap() - SignedDuration::from_mins(minutes)
}

/// A repository with the cluster `prod`.
struct Stored {
    root: tempfile::TempDir,
    repository: Repository,
    cluster_id: &'static str,
    keys: u64,
}

impl Stored {
    async fn new() -> Self {
        let root = tempfile::tempdir().unwrap();
        let store = Store::local(root.path());
        let repository = Repository::open_or_create(store, before(DAY)).await.unwrap();
        Self { root, repository, cluster_id: "aa", keys: 100 }
    }

    fn write(&self, path: &str, content: &str) {
        let path = self.root.path().join("prod").join(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, content).unwrap();
    }

    fn backup(&self, revision: u64, age: i64) -> BackupId {
        let (id, at) = (BackupId::new(revision, before(age)), before(age));
        let manifest = json!({
            "format": 1, "id": id, "cluster": "prod", "fence": 1, "tool": "a test",
            "source": {"kind": "live", "endpoint": "e", "member_id": "1", "member_name": "m"},
            "started": at, "finished": at,
            "etcd": {
                "cluster_id": self.cluster_id, "revision": revision, "compact_revision": 0,
                "hash": 1, "total_key": self.keys, "live_keys": self.keys,
                "hash_kv": {"hash": 1, "compact_revision": 0},
            },
            "db": {"bytes": 1, "sha256": "00"},
            "object": {"name": "db.zst", "bytes": 1, "sha256": "00"},
            "compression": {"format": "zstd", "level": 1, "frame_bytes": 1},
            "verification": {"at": at, "digest": true, "tree": true, "hash_kv": true},
        });
        self.write(&format!("snapshots/{id}/db.zst"), "x");
        self.write(&format!("snapshots/{id}/manifest.json"), &manifest.to_string());
        id
    }

    fn timeline(&self, number: u32, age: i64) -> TimelineId {
        let start = TimelineStart::new(number, before(age), self.cluster_id.into(), "test".into());
        self.write(&format!("history/timelines/{number:04}.json"), &json!(start).to_string());
        start.id
    }

    /// Returns the segment's path.
    fn segment(&self, timeline: TimelineId, [after, last]: [u64; 2], ages: [i64; 2]) -> PathBuf {
        let [from, until] = ages.map(before);
        let seal = |count: u64, until| {
            let index = BlockIndex {
                timeline,
                after: units::Revision(after.cast_signed()),
                times: (0..count).map(|_| until).collect(),
                until,
                caught_up: until,
                fingerprint: 0,
                auth: AuthState::default(),
            };
            Block::seal(&index, &[], &Encoding::default()).unwrap()
        };
        let blocks = [seal(0, from), seal(last - after, until)];
        let name = SegmentName::of_blocks(&blocks).unwrap();
        let path = self.root.path().join(name.path(&"prod".parse().unwrap()));
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, Block::concat(&blocks)).unwrap();
        path
    }

    async fn verified(&self, id: BackupId, age: i64) {
        let record = CheckRecord::new(before(age), None, vec![id], Vec::new());
        self.repository.record_check(&"prod".parse().unwrap(), &record).await.unwrap();
    }

    async fn drilled(&self, backup: BackupId, age: i64, cause: Option<DrillCause>) {
        let (prod, time) = ("prod".parse().unwrap(), before(age));
        let mut report = DrillReport::new(prod, "latest".into(), "laptop".into(), time);
        let revision = units::Revision(1);
        report.point =
            Some(DrillPoint { backup, revision, time, from_history: false, bytes: 1, keys: None });
        report.failure = cause.map(|cause| DrillFailure { cause, message: "m".into(), help: None });
        (report.passed, report.recovery_seconds) =
            (cause.is_none(), cause.is_none().then_some(2.5));
        self.repository.store_drill(&report).await.unwrap();
    }

    async fn evidence(&self, expected: &Expectations) -> Evidence {
        let (reader, prod) = (FactsReader::default(), "prod".parse().unwrap());
        let facts = reader.read(&self.repository, &prod, before(0)).await.unwrap();
        Evidence::new(&facts, expected, before(0))
    }

    async fn status(&self, more: Option<&str>) -> ClusterStatus {
        let expected = expect(more);
        judge_after(0, &self.evidence(&expected).await, &expected)
    }

    async fn findings(&self, more: Option<&str>) -> Vec<String> {
        names(&self.status(more).await)
    }
}

/// An hourly schedule and these further settings, or no settings.
fn expect(more: Option<&str>) -> Expectations {
    let Some(more) = more else { return Expectations::default() };
    let settings = configure(more, "");
    Expectations::configured(&settings.clusters[0], &settings.repositories[0])
}

fn configure(of_cluster: &str, of_repository: &str) -> Settings {
    let cluster = cluster("prod", "disk", of_cluster);
    let repository = format!("{{name: disk, url: /srv, {of_repository}}}");
    Settings::parse(&format!("clusters: [{cluster}]\nrepositories: [{repository}]")).unwrap()
}

fn judge_after(minutes: i64, evidence: &Evidence, expected: &Expectations) -> ClusterStatus {
    judge(&"prod".parse().unwrap(), "disk", evidence, expected, before(-minutes))
}

fn cluster(name: &str, repositories: &str, more: &str) -> String {
    format!(
        "{{name: {name}, endpoints: [], repositories: [{repositories}], \
         schedule: {{cron: '0 * * * *'}}, {more}}}"
    )
}

/// The kinds of the findings, with warnings in parentheses.
fn names(status: &ClusterStatus) -> Vec<String> {
    let name = |finding: &Finding| match finding.severity {
        Severity::Problem => finding.kind.name().to_owned(),
        Severity::Warning => format!("({})", finding.kind.name()),
    };
    let names: Vec<_> = status.attention.iter().map(name).collect();
    assert_eq!(status.protected, names.iter().all(|name| name.starts_with('(')));
    names
}

#[tokio::test]
async fn a_new_setup_is_protected_from_its_first_backup() {
    let all = Some("history: {}, verify: {cron: '@daily'}");
    let stored = Stored::new().await;
    assert_eq!(stored.findings(all).await, ["no_backup"]);
    stored.backup(10, 1);
    assert_eq!(stored.findings(all).await, OK);
    stored.segment(stored.timeline(1, 0), [10, 10], [0, 0]);
    assert_eq!(stored.findings(all).await, OK, "the base is still being created");
    stored.backup(10, 0);
    let status = json!(stored.status(all).await);
    assert_eq!(status["attention"], json!([]));
    assert_eq!(status["restorable_until"]["source"], "history");
    assert_eq!(status.get("last_drill"), Some(&json!(null)));
}

#[tokio::test]
async fn a_backup_is_stale_after_two_intervals_or_the_configured_time() {
    for (age, more, is_stale) in [
        (2 * HOUR, PLAIN, false),
        (2 * HOUR + 1, PLAIN, true),
        (5 * HOUR, Some("stale-after: 5h"), false),
        (31, Some("stale-after: 30m"), true),
        (26 * HOUR, None, false),
        (26 * HOUR + 1, None, true),
    ] {
        let stored = Stored::new().await;
        stored.backup(10, age);
        assert_eq!(stored.findings(more).await == ["backup_stale"], is_stale, "{age} {more:?}");
    }
}

#[tokio::test]
async fn a_backup_from_the_future_does_not_hide_staleness() {
    let stored = Stored::new().await;
    stored.backup(10, -36_500 * DAY);
    assert_eq!(stored.findings(PLAIN).await, ["backup_stale"]);
    stored.backup(20, DAY);
    assert_eq!(stored.findings(PLAIN).await, ["backup_stale"]);
    stored.backup(30, 1);
    assert_eq!(stored.findings(PLAIN).await, OK);
}

#[tokio::test]
async fn damage_is_a_problem_until_there_is_a_later_backup() {
    for object in ["damaged.json", "db.zst", "manifest.json"] {
        let stored = Stored::new().await;
        stored.backup(10, HOUR);
        stored.write(&format!("snapshots/{}/{object}", stored.backup(20, 5)), "rubbish");
        let status = stored.status(PLAIN).await;
        assert_eq!(names(&status), ["backup_damaged"], "{object}");
        assert_eq!(status.attention[0].failure, FailureKind::Damaged);
        assert_eq!(status.restorable_until.unwrap().time, before(HOUR));
        stored.backup(30, 1);
        assert_eq!(stored.findings(PLAIN).await, ["(backup_damaged)"], "{object}");
    }
}

#[tokio::test]
async fn a_restore_of_an_empty_state_is_a_key_loss() {
    let mut stored = Stored::new().await;
    stored.backup(100, HOUR);
    (stored.cluster_id, stored.keys) = ("bb", 1);
    stored.backup(1_000_000_100, 5);
    assert_eq!(stored.findings(PLAIN).await, ["(key_loss)"]);
}

#[tokio::test]
async fn lost_keys_are_a_warning_and_a_fallen_revision_is_a_problem() {
    let mut stored = Stored::new().await;
    stored.backup(100, 3 * DAY);
    stored.keys = 49;
    stored.backup(200, 30);
    assert_eq!(stored.findings(PLAIN).await, ["(key_loss)"]);
    stored.backup(210, 20);
    assert_eq!(stored.findings(PLAIN).await, ["(key_loss)"]);
    stored.keys = 0;
    let reset = stored.backup(1, 10);
    assert_eq!(stored.findings(PLAIN).await, ["revision_fell", "(key_loss)"]);
    let prod = "prod".parse().unwrap();
    stored.repository.note_began_anew(&prod, reset, None, before(5)).await.unwrap();
    assert_eq!(stored.findings(PLAIN).await, OK);
}

#[tokio::test]
async fn each_mass_deletion_is_reported_and_confirmed_alone() {
    for confirmed in [1, 3] {
        let (mut stored, mut ids) = (Stored::new().await, Vec::new());
        for (revision, keys, age) in [(100, 100, 50), (200, 3, 40), (300, 60, 30), (400, 3, 20)] {
            stored.keys = keys;
            ids.push(stored.backup(revision, age));
        }
        assert_eq!(stored.findings(PLAIN).await, ["(key_loss)", "(key_loss)"]);
        let listing = stored.repository.backups(&"prod".parse().unwrap()).await.unwrap();
        stored.repository.confirm(&listing, ids[confirmed], None, before(5)).await.unwrap();
        assert_eq!(stored.findings(PLAIN).await, ["(key_loss)"]);
    }
}

#[tokio::test]
async fn verification_is_overdue_after_two_missed_runs() {
    let verify = Some("verify: {cron: '0 3 * * *'}");
    let stored = Stored::new().await;
    stored.backup(30, 1);
    stored.backup(20, DAY);
    assert_eq!(stored.findings(verify).await, OK);
    stored.backup(10, 3 * DAY);
    assert_eq!(stored.findings(verify).await, ["verification_overdue"]);
    assert_eq!(stored.findings(PLAIN).await, OK);
    let pruned = BackupId::new(5, before(4 * DAY));
    stored.verified(pruned, 2 * DAY).await;
    assert_eq!(stored.findings(verify).await, ["verification_overdue"]);
    stored.verified(pruned, DAY).await;
    assert_eq!(stored.findings(verify).await, OK);
    assert_eq!(stored.status(verify).await.last_verification, Some(before(DAY)));
}

#[tokio::test]
async fn a_failed_drill_is_a_problem_only_if_the_data_is_at_fault() {
    let stored = Stored::new().await;
    let id = stored.backup(10, 50);
    stored.drilled(id, 40, None).await;
    assert_eq!(json!(stored.status(None).await)["drill"]["recovery_seconds"], 2.5);
    stored.drilled(id, 30, Some(DrillCause::EtcdNotFound)).await;
    let status = stored.status(None).await;
    assert_eq!(names(&status), ["(drill_failed)"]);
    assert_eq!(status.last_drill, Some(before(40)));
    assert_eq!(json!(status)["drill"]["cause"], "etcd_not_found");
    stored.drilled(id, 20, Some(DrillCause::DamagedBackup)).await;
    assert_eq!(stored.findings(None).await, ["drill_failed"]);
    stored.backup(20, 15);
    assert_eq!(stored.findings(None).await, ["(drill_failed)"]);
    stored.drilled(id, 10, Some(DrillCause::DataMismatch)).await;
    stored.drilled(id, -365_000 * DAY, None).await;
    assert_eq!(stored.findings(None).await, ["drill_failed"], "a future report hides nothing");
    stored.drilled(id, 5, None).await;
    assert_eq!(stored.findings(None).await, OK);
    stored.write("drills/20240515T115900.000Z-00000000-failed.json", "rubbish");
    let status = stored.status(None).await;
    assert_eq!(names(&status), ["(drill_unreadable)"]);
    assert!(status.last_backup.is_some() && !status.drill.unwrap().passed);
}

#[tokio::test]
async fn drills_are_overdue_after_two_runs_that_did_not_pass() {
    let drill = Some("drill: '0 3 * * *'");
    let stored = Stored::new().await;
    let id = stored.backup(30, 1);
    assert_eq!(stored.findings(drill).await, OK);
    stored.backup(10, 3 * DAY);
    assert_eq!(stored.findings(drill).await, ["(drill_overdue)"], "there is no report yet");
    assert_eq!(stored.findings(PLAIN).await, OK);
    stored.drilled(id, 2 * DAY, None).await;
    stored.drilled(id, HOUR, Some(DrillCause::MissingIdentity)).await;
    assert_eq!(stored.findings(drill).await, ["drill_overdue", "(drill_failed)"]);
    stored.drilled(id, DAY, None).await;
    assert_eq!(stored.findings(drill).await, ["(drill_failed)"]);
}

#[tokio::test]
async fn a_keyless_verification_counts_and_an_incomplete_one_does_not() {
    for (incomplete, history_damaged) in [(false, false), (true, false), (false, true)] {
        let stored = Stored::new().await;
        stored.backup(10, 3 * DAY);
        let mut record = CheckRecord::new(before(HOUR), None, Vec::new(), Vec::new());
        record.checksummed.push(stored.backup(20, 1));
        (record.incomplete, record.history_damaged) = (incomplete, history_damaged);
        stored.repository.record_check(&"prod".parse().unwrap(), &record).await.unwrap();
        let findings = stored.findings(Some("verify: {cron: '0 3 * * *'}")).await;
        assert_eq!(findings == ["verification_overdue"], incomplete || history_damaged);
    }
}

#[tokio::test]
async fn the_last_backup_must_have_every_included_path() {
    let stored = Stored::new().await;
    let id = stored.backup(10, 1);
    assert_eq!(stored.findings(Some("include: [/pki]")).await, ["include_missing"]);
    let path = stored.root.path().join(format!("prod/snapshots/{id}/manifest.json"));
    let mut manifest: serde_json::Value =
        serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
    manifest["include"] = json!({
        "object": {"name": "include.tar.zst", "bytes": 1, "sha256": "00"},
        "tar": {"bytes": 1, "sha256": "00"}, "paths": ["/pki/"],
    });
    std::fs::write(path, manifest.to_string()).unwrap();
    stored.write(&format!("snapshots/{id}/include.tar.zst"), "x");
    assert_eq!(stored.findings(Some("include: [/pki]")).await, OK);
    let base =
        stored.root.path().join(format!("prod/snapshots/{}/manifest.json", stored.backup(20, 0)));
    let text = std::fs::read_to_string(&base).unwrap().replacen('{', r#"{"history_base":true,"#, 1);
    std::fs::write(base, text).unwrap();
    assert_eq!(stored.findings(Some("include: [/pki]")).await, OK, "a base needs no files");
    let status = stored.status(Some("include: [/pki, /lost]")).await;
    assert_eq!(status.attention[0].message, r#"the last backup lacks included paths: "/lost""#);
}

#[tokio::test]
async fn stopped_history_is_judged_by_whether_it_is_expected() {
    let (problem, warning) = (&["history_behind"][..], &["(history_behind)"][..]);
    for (stopped, enabled, unknown, disabled) in [
        (2, &OK[..], &OK[..], &OK[..]),
        (3, problem, &OK[..], &OK[..]),
        (8, problem, problem, warning),
        (8 * DAY, problem, warning, &OK[..]),
    ] {
        let stored = Stored::new().await;
        stored.backup(10, 9 * DAY);
        stored.segment(stored.timeline(1, 9 * DAY), [10, 20], [9 * DAY, stopped]);
        stored.backup(30, 1);
        assert_eq!(stored.findings(HISTORY).await, enabled, "{stopped}");
        assert_eq!(stored.findings(None).await, unknown, "{stopped}");
        assert_eq!(stored.findings(PLAIN).await, disabled, "{stopped}");
        let point = stored.status(None).await.restorable_until.unwrap();
        assert_eq!((point.time, point.source), (before(1), PointSource::Backup));
    }
}

#[tokio::test]
async fn history_must_start_and_get_a_base() {
    let stored = Stored::new().await;
    stored.backup(10, 30);
    assert_eq!(stored.findings(HISTORY).await, ["history_behind"]);
    assert_eq!(stored.findings(Some("history: {repository: other}")).await, OK);
    stored.segment(stored.timeline(1, 20), [15, 20], [20, 0]);
    assert_eq!(stored.findings(HISTORY).await, ["history_no_base"]);
}

#[tokio::test]
async fn an_idle_cluster_with_only_a_capture_is_protected() {
    let stored = Stored::new().await;
    stored.backup(10, 3 * DAY);
    stored.segment(stored.timeline(1, 3 * DAY), [10, 10], [3 * DAY, 0]);
    assert_eq!(stored.findings(None).await, OK);
    assert_eq!(stored.status(None).await.restorable_until.unwrap().time, before(0));
    assert_eq!(stored.findings(HISTORY).await, ["backup_stale"], "the schedule was missed");
    let stale_after = Some(std::time::Duration::from_hours(48));
    let limit = Expectations { stale_after, ..Expectations::default() };
    assert_eq!(names(&judge_after(0, &stored.evidence(&limit).await, &limit)), ["backup_stale"]);
}

#[tokio::test]
async fn a_gap_is_a_problem_only_until_a_base_covers_it() {
    for (resumed, open, covered) in [
        (1, &["history_gap"][..], &["(history_gap)"][..]),
        (HOUR, &["history_gap"][..], &["(history_gap)"][..]),
        (2 * DAY, &["history_gap"][..], &OK[..]),
    ] {
        let history = Some("history: {}, stale-after: 9d");
        let stored = Stored::new().await;
        let timeline = stored.timeline(1, 4 * DAY);
        stored.backup(10, 4 * DAY);
        stored.segment(timeline, [10, 20], [4 * DAY, 3 * DAY]);
        stored.segment(timeline, [30, 40], [resumed, 0]);
        assert_eq!(stored.findings(history).await, open, "{resumed}");
        stored.backup(30, resumed);
        assert_eq!(stored.findings(history).await, covered, "{resumed}");
    }
}

#[tokio::test]
async fn damaged_history_is_a_problem_only_until_a_base_covers_it() {
    let stored = Stored::new().await;
    let timeline = stored.timeline(1, HOUR);
    stored.backup(10, HOUR);
    for (revisions, ages) in [([10, 20], [HOUR, 40]), ([20, 30], [40, 20]), ([30, 40], [20, 0])] {
        stored.segment(timeline, revisions, ages);
    }
    stored.write(&format!("history/{timeline}/{:020}-{:020}.damaged", 21, 30), "{}");
    assert_eq!(stored.findings(HISTORY).await, ["history_damaged"]);
    stored.backup(35, 10);
    assert_eq!(stored.findings(HISTORY).await, ["(history_damaged)"]);
}

#[tokio::test]
async fn timeline_of_two_clusters_is_a_problem_until_it_is_left_and_confirmed() {
    let (stored, prod) = (Stored::new().await, "prod".parse().unwrap());
    let timeline = stored.timeline(1, HOUR);
    stored.backup(10, HOUR);
    stored.segment(timeline, [10, 30], [HOUR, 2]);
    stored.segment(timeline, [10, 20], [HOUR, 1]);
    assert_eq!(stored.findings(HISTORY).await, OK, "segments may overlap");
    stored.repository.note_shared_timeline(&prod, timeline).await.unwrap();
    assert_eq!(stored.findings(HISTORY).await, ["cluster_name_shared"]);
    let next = stored.timeline(2, 1);
    let confirmed = stored.backup(30, 1);
    stored.segment(next, [30, 31], [0, 0]);
    assert_eq!(stored.findings(HISTORY).await, ["cluster_name_shared"]);
    stored.repository.note_began_anew(&prod, confirmed, None, before(1)).await.unwrap();
    assert_eq!(stored.findings(HISTORY).await, OK);
}

#[tokio::test]
async fn a_missing_segment_that_a_verification_found_is_a_problem_until_it_is_cured() {
    for is_filled in [true, false] {
        let stored = Stored::new().await;
        let timeline = stored.timeline(1, HOUR);
        stored.backup(10, HOUR);
        stored.segment(timeline, [10, 20], [HOUR, 1]);
        stored.segment(timeline, [30, 40], [1, 0]);
        let findings = stored.findings(HISTORY).await;
        assert_eq!(findings, ["(history_gap)"], "a capture has time to create a base");
        let mut record = CheckRecord::new(before(0), None, Vec::new(), Vec::new());
        record.history_damaged = true;
        stored.repository.record_check(&"prod".parse().unwrap(), &record).await.unwrap();
        assert_eq!(stored.findings(HISTORY).await, ["history_damaged"]);
        match is_filled {
            true => _ = stored.segment(timeline, [20, 30], [1, 1]),
            false => _ = stored.backup(40, 0),
        }
        assert!(stored.status(HISTORY).await.protected, "{is_filled}");
    }
}

#[tokio::test]
async fn a_record_of_damage_counts_without_its_mark_and_one_from_the_future_verifies_nothing() {
    let stored = Stored::new().await;
    let id = stored.backup(10, 30);
    let record = CheckRecord::new(before(20), None, Vec::new(), vec![id]);
    stored.repository.record_check(&"prod".parse().unwrap(), &record).await.unwrap();
    assert_eq!(stored.findings(PLAIN).await, ["backup_damaged"]);
    stored.verified(id, 10).await;
    stored.verified(id, -30 * DAY).await;
    let status = stored.status(PLAIN).await;
    assert_eq!((status.protected, status.last_verification), (true, Some(before(10))));
}

#[tokio::test]
async fn a_restored_cluster_is_protected_on_its_new_timeline() {
    const BUMPED: u64 = 1_000_000_015;
    let mut stored = Stored::new().await;
    stored.backup(10, HOUR);
    stored.segment(stored.timeline(1, HOUR), [10, 20], [HOUR, 30]);
    (stored.cluster_id, stored.keys) = ("bb", 20);
    stored.segment(stored.timeline(2, 1), [BUMPED, BUMPED + 5], [1, 0]);
    assert_eq!(stored.findings(HISTORY).await, ["history_no_base"], "`latest` has the old data");
    stored.backup(BUMPED, 1);
    assert_eq!(stored.findings(HISTORY).await, ["(key_loss)"], "only a warning");
    let point = stored.status(HISTORY).await.restorable_until.unwrap();
    assert_eq!(point.revision.to_string(), (BUMPED + 5).to_string());
}

#[tokio::test]
async fn a_revision_below_recorded_history_is_a_problem_until_it_is_acknowledged() {
    for remedy in ["acknowledge", "record", "back up"] {
        let stored = Stored::new().await;
        stored.backup(10, HOUR);
        stored.segment(stored.timeline(1, HOUR), [10, 100], [HOUR, 30]);
        let (timeline, base) = (stored.timeline(2, 20), stored.backup(15, 20));
        stored.segment(timeline, [15, 18], [20, 1]);
        let status = stored.status(HISTORY).await;
        assert_eq!(names(&status), ["revision_fell"]);
        let finding = &status.attention[0];
        assert!(finding.message.contains("has fallen from 100 to 15"), "{finding:?}");
        assert!(finding.message.starts_with("prod has two open timelines: "), "{finding:?}");
        assert!(finding.help.text(|_| None).contains("lifeboat confirm"), "{finding:?}");
        assert_eq!(status.lines.len(), 2);
        match remedy {
            "acknowledge" => {
                let prod = "prod".parse().unwrap();
                stored.repository.note_began_anew(&prod, base, None, before(0)).await.unwrap();
            }
            "record" => _ = stored.segment(timeline, [18, 100], [1, 0]),
            _ => _ = stored.backup(100, 0),
        }
        assert_eq!(stored.findings(HISTORY).await.is_empty(), remedy == "acknowledge", "{remedy}");
    }
}

#[tokio::test]
async fn a_mass_deletion_is_reported_for_45_days_or_until_the_keys_are_back() {
    for (earlier, keys, is_lost) in [
        (&[(HOUR, 100)][..], 50, false),
        (&[(HOUR, 100)], 49, true),
        (&[(30 * DAY, 100)], 49, true),
        (&[(7 * DAY, 100), (HOUR, 49)], 49, true),
        (&[(46 * DAY, 100), (45 * DAY, 49)], 49, true),
        (&[(46 * DAY, 100), (45 * DAY + 1, 49)], 49, false),
        (&[(9 * DAY, 100), (DAY, 70)], 40, false),
        (&[(3 * DAY, 100), (2 * DAY, 70), (DAY, 55)], 40, true),
        (&[(DAY, 100), (HOUR, 1)], 100, false),
    ] {
        let mut stored = Stored::new().await;
        for (revision, &(age, keys)) in (1..).zip(earlier.iter().chain(&[(0, keys)])) {
            stored.keys = keys;
            stored.backup(revision, age);
        }
        let status = stored.status(PLAIN).await;
        assert_eq!(status.find(FindingKind::KeyLoss).is_some(), is_lost, "{earlier:?} {keys}");
        assert!(status.protected);
    }
}

#[tokio::test]
async fn evidence_ages_without_another_listing() {
    let stored = Stored::new().await;
    stored.drilled(stored.backup(10, 0), 0, None).await;
    let expected = expect(Some("verify: {cron: '@daily'}, drill: '@weekly'"));
    let mut evidence = stored.evidence(&expected).await;
    for (minutes, findings) in [
        (2 * HOUR, &OK[..]),
        (3 * HOUR, &["backup_stale"]),
        (2 * DAY, &["backup_stale", "verification_overdue"]),
        (15 * DAY, &["backup_stale", "verification_overdue", "drill_overdue"]),
    ] {
        assert_eq!(names(&judge_after(minutes, &evidence, &expected)), findings);
    }
    for error in ["refused", "timed out"] {
        evidence.record_error(error.to_owned(), advice::Advice::NONE);
        let status = judge_after(3 * HOUR, &evidence, &expected);
        assert_eq!(names(&status), ["repository_error", "backup_stale"]);
    }
}

#[tokio::test]
async fn a_running_capture_overrides_the_listed_lag_but_not_damage() {
    for (stopped, is_damaged, is_current, findings) in [
        (0, false, None, &OK[..]),
        (0, false, Some(false), &["history_behind"]),
        (10, false, None, &["history_behind"]),
        (10, false, Some(true), &OK),
        (0, true, Some(true), &["history_damaged"]),
    ] {
        let (stored, expected) = (Stored::new().await, expect(HISTORY));
        let timeline = stored.timeline(1, HOUR);
        stored.backup(10, HOUR);
        stored.segment(timeline, [10, 20], [HOUR, 40]);
        stored.segment(timeline, [20, 30], [40, stopped]);
        if is_damaged {
            stored.write(&format!("history/{timeline}/{:020}-{:020}.damaged", 21, 30), "{}");
        }
        let mut evidence = stored.evidence(&expected).await;
        let latest = Some(DatedRevision { revision: units::Revision(40), time: before(-20) });
        evidence.capture = LiveCapture { latest, is_current };
        let status = judge_after(30, &evidence, &expected);
        assert_eq!(names(&status), findings, "{stopped} {is_current:?}");
        assert_eq!(status.restorable_until.unwrap().time == before(-20), !is_damaged);
    }
}

fn lines(report: &StatusReport) -> Vec<String> {
    let line = |status: &ClusterStatus| {
        let cluster = status.cluster.as_ref().map_or("-", |name| name.as_str());
        format!("{cluster} {}", names(status).join(" ")).trim_end().to_owned()
    };
    report.clusters.iter().map(line).collect()
}

#[tokio::test]
async fn a_configuration_selects_the_clusters_and_one_failure_hides_no_other() {
    let stored = Stored::new().await;
    stored.backup(10, 1);
    stored.write("../retired/cluster.json", "{}");
    let root = stored.root.path().display();
    let yaml = format!(
        "clusters: [{}, {}]
repositories:
- {{name: disk, url: {root}, identities: [{root}/.absent]}}
- {{name: empty, url: {root}/.absent}}
- {{name: unused, url: {root}/.absent}}
- {{name: wrong, url: 'ftp:///x'}}",
        cluster("new", "disk", ""),
        cluster("prod", "disk, empty, wrong", "stale-after: 36500d"),
    );
    let settings = Settings::parse(&yaml).unwrap();
    let read = async |clusters: &[&str]| {
        let source = |each| StatusSource::configured(&settings, each, WhileWaiting::default());
        let clusters = clusters.iter().map(|name| name.parse().unwrap()).collect();
        let options = StatusOptions { clusters, stale_after: None };
        read_status(settings.repositories.iter().map(source).collect(), &options).await
    };
    let report = read(&[]).await;
    let expected = ["new no_backup", "prod", "prod no_backup", "prod repository_error"];
    assert_eq!(lines(&report), expected);
    assert_eq!(json!(report.unconfigured), json!([{"cluster": "retired", "repository": "disk"}]));
    assert_eq!(report.failure(), Some(FailureKind::Failed));
    assert_eq!(lines(&read(&["new"]).await), ["new no_backup"]);
}

#[tokio::test]
async fn a_repository_without_backups_is_not_protected() {
    let stored = Stored::new().await;
    stored.write("../photos/summer.jpg", "x");
    let read = async |store| {
        read_status(vec![StatusSource::unconfigured(store)], &StatusOptions::default()).await
    };
    for path in [stored.root.path().to_owned(), stored.root.path().join(".absent")] {
        let report = read(Store::local(&path)).await;
        assert_eq!(lines(&report), ["- no_backup"]);
        assert!(!report.protected);
    }
    stored.backup(10, 1);
    assert_eq!(lines(&read(Store::local(stored.root.path())).await), ["prod backup_stale"]);
}
