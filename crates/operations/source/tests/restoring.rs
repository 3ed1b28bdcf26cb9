//! The rules of a restore: the manifest check, notices, the etcd version, members and the bump.

use advice::OnLoss;
use backup::Watcher;
use codec::{Encoding, Identities};
use repository::{
    Repository,
    manifest::{Etcd, Member, SourceDoubt},
};
use restore::{Destination, RevisionFloor, TargetVersion, parse_cluster};
use snapshot::DigestRule;
use source::{
    DEFAULT_CLUSTER, DEFAULT_NAME, LineChoice, LiveState, LoadedPoint, LowBump, MemberNote,
    MemberRequest, Notice, Notices, ReadOptions, RepositoryPoint, RequestedBump, RestoreIntent,
    RestoreRequest, Severity, SourceError,
};
use std::{
    fs,
    path::Path,
    sync::mpsc,
    time::{Duration, SystemTime},
};
use stores::Store;
use units::Revision;

type Edit = fn(&mut Etcd);

/// A repository with backups of fixtures: `base.db` has revision 360, and `final.db` has 600.
struct Site(tempfile::TempDir);

impl Site {
    async fn with(files: &[&str]) -> Self {
        let site = Self(tempfile::tempdir().unwrap());
        let copies = tempfile::tempdir().unwrap();
        let mut time = SystemTime::now() - Duration::from_hours(1);
        for file in files {
            // A backup of a file is dated by the file's modification time.
            let path = copies.path().join(file);
            fs::copy(Path::new("../../../fixtures/3.5.30").join(file), &path).unwrap();
            time += Duration::from_mins(1);
            fs::File::open(&path).unwrap().set_modified(time).unwrap();
            let (digest, identities) = (DigestRule::Required, Identities::none());
            let (store, encoding) = (site.store(), Encoding::default());
            let job = backup::Job {
                cluster: "prod".parse().unwrap(),
                source: backup::Source::File { path, digest, identities },
                targets: vec![backup::Target {
                    name: "test".into(),
                    store,
                    encoding,
                    may_expose: false,
                }],
                options: backup::Options::default(),
            };
            let report = backup::run(&job, &Watcher::none(), std::future::pending()).await;
            assert_eq!(report.unwrap().failure(), None);
        }
        site
    }

    fn store(&self) -> Store {
        Store::local(self.0.path())
    }

    async fn resolve(&self, at: &str) -> (RepositoryPoint, mpsc::Receiver<Notice>) {
        self.resolve_against(at, None).await
    }

    async fn resolve_against(
        &self,
        at: &str,
        live: Option<LiveState>,
    ) -> (RepositoryPoint, mpsc::Receiver<Notice>) {
        let (sender, received) = mpsc::channel();
        let notices = Notices::new(move |notice| _ = sender.send(notice));
        let options = ReadOptions {
            spool_dir: self.0.path().into(),
            notices,
            keyring: None,
            lines: LineChoice::Refuse,
            on_loss: OnLoss::Refuse,
            live,
            elsewhere: source::Elsewhere::default(),
        };
        let repository = Repository::open(self.store()).await.unwrap();
        let (cluster, at) = ("prod".parse().unwrap(), at.parse().unwrap());
        let point = RepositoryPoint::choose(repository, cluster, &at, Identities::none(), &options);
        let mut point = point.await.unwrap();
        point.count_keys().await;
        (point, received)
    }
}

async fn load(point: &RepositoryPoint) -> LoadedPoint {
    point.fetch(history::ReplayPurpose::Database, Watcher::none()).await.unwrap()
}

fn request(parent: &Path, target: Option<TargetVersion>) -> RestoreRequest {
    let cluster = parse_cluster(DEFAULT_CLUSTER, "token", &[]).unwrap();
    let destination = Destination::AllMembers { dir: parent.join("data") };
    RestoreRequest {
        cluster,
        destination,
        target,
        bump: 10,
        is_like_etcdutl: false,
        intent: RestoreIntent::default(),
    }
}

fn assert_warnings(notices: impl Iterator<Item = Notice>, expected: &[&str]) {
    let found: Vec<_> = notices.filter_map(|notice| notice.to_warning()).collect();
    assert_eq!(found.len(), expected.len(), "{found:?}");
    assert!(found.iter().zip(expected).all(|(text, part)| text.contains(part)), "{found:?}");
}

#[tokio::test]
async fn a_snapshot_that_differs_from_its_manifest_is_neither_restored_nor_exported() {
    let site = Site::with(&["final.db"]).await;
    let cases: [(Edit, _); 5] = [
        (|_| {}, None),
        (|etcd| etcd.revision.0 += 1, Some("revision")),
        (|etcd| etcd.hash ^= 1, Some("hash")),
        (|etcd| etcd.live_keys += 1, Some("key count")),
        (|etcd| etcd.hash_kv.hash ^= 1, Some("HashKV")),
    ];
    for (edit, expected) in cases {
        let (mut point, _) = site.resolve("latest").await;
        edit(&mut point.chosen.backup.manifest.etcd);
        let parent = tempfile::tempdir().unwrap();
        let request = request(parent.path(), None);
        let check = async || load(&point).await.check(|_| {});
        for error in [
            load(&point).await.verify(|_| {}).err(),
            check().await.and_then(|it| it.dry_run(&request)).err(),
            check().await.and_then(|it| it.restore(&request, drop, &|| false)).err(),
        ] {
            let fact = error.map(|error| match error {
                SourceError::Mismatch { fact, .. } => fact,
                other => panic!("{other}"),
            });
            assert_eq!(fact, expected);
        }
        assert_eq!(parent.path().read_dir().unwrap().count(), usize::from(expected.is_none()));
    }
}

#[tokio::test]
async fn point_that_is_not_the_requested_one_is_neither_restored_nor_exported() {
    let cases: [(&[&str], &str, &[&str]); 5] = [
        (&["base.db", "final.db"], "latest", &[]),
        (&["base.db", "final.db"], "time:10m", &[]),
        (&["base.db", "final.db"], "revision:360", &[]),
        (&["base.db", "final.db"], "revision:599", &["nearest before it is revision 360"]),
        (&["final.db"], "revision:601", &["nearest before it is revision 600"]),
    ];
    for (files, at, expected) in cases {
        let site = Site::with(files).await;
        let (point, notices) = site.resolve(at).await;
        assert_warnings(notices.try_iter(), expected);
        assert_warnings(point.choice_notices(), expected);
        let checked = load(&point).await.check(|_| {}).err();
        for error in [checked, load(&point).await.verify(|_| {}).err()] {
            assert_eq!(matches!(error, Some(SourceError::Loss(_))), !expected.is_empty(), "{at}");
        }
    }
}

#[tokio::test]
async fn old_file_that_was_imported_late_is_a_note_and_not_the_latest_point() {
    let site = Site::with(&["final.db", "base.db"]).await;
    let (point, _) = site.resolve("latest").await;
    assert_eq!(point.chosen.revision(), Revision(600));
    let [Notice::Note(text)] = &Vec::from_iter(point.choice_notices())[..] else {
        panic!("one note was expected");
    };
    assert!(text.contains("the revision has fallen"), "{text}");
}

#[tokio::test]
async fn doubt_in_the_manifest_is_a_loss_unless_the_backup_is_named() {
    use Severity::{Loss, Note, Warning};
    let site = Site::with(&["final.db"]).await;
    let cases: [(Edit, _, _); 4] = [
        (|etcd| etcd.doubt = Some(SourceDoubt::NoLeader), "had no leader", [Note, Note]),
        (|etcd| etcd.doubt = Some(SourceDoubt::Behind), "there may be newer data", [Loss, Note]),
        (|etcd| etcd.doubt = Some(SourceDoubt::Corrupt), "CORRUPT", [Loss, Warning]),
        (|etcd| etcd.hash_kv.differed.push("m2".into()), "had different data", [Loss, Warning]),
    ];
    for (edit, words, severities) in cases {
        for (at, severity) in ["latest", "600"].into_iter().zip(severities) {
            let (mut point, _) = site.resolve(at).await;
            edit(&mut point.chosen.backup.manifest.etcd);
            let [notice] = &Vec::from_iter(point.choice_notices())[..] else { panic!("{words}") };
            assert!(notice.to_line().unwrap().contains(words), "{notice:?}");
            assert_eq!(notice.severity(), severity, "{at}: {notice:?}");
        }
    }
}

#[tokio::test]
async fn changed_users_of_the_running_cluster_are_a_loss_of_latest() {
    let site = Site::with(&["final.db"]).await;
    let mut manifest = site.resolve("latest").await.0.chosen.backup.manifest;
    manifest.etcd.cluster_id = Some("c1".to_owned());
    let path = site.0.path().join(manifest.path());
    fs::write(path, serde_json::to_vec(&manifest).unwrap()).unwrap();
    let stored = manifest.etcd.auth_fingerprint.unwrap();
    for (at, cluster_id, auth_fingerprint, expected) in [
        ("latest", "c1", Some(stored), None),
        ("latest", "c1", None, None),
        ("latest", "other", Some(!stored), None),
        ("latest", "c1", Some(!stored), Some(Severity::Loss)),
        ("600", "c1", Some(!stored), Some(Severity::Note)),
    ] {
        let live =
            LiveState { cluster_id: cluster_id.into(), revision: Revision(700), auth_fingerprint };
        let (point, notices) = site.resolve_against(at, Some(live)).await;
        assert_eq!(notices.try_iter().map(|notice| notice.severity()).max(), expected, "{at}");
        assert_eq!(point.check_losses().is_err(), expected == Some(Severity::Loss));
    }
}

#[tokio::test]
async fn the_version_comes_from_the_request_then_the_repository_then_the_snapshot() {
    use TargetVersion::{V3_4, V3_5, V3_6, V3_7};
    let site = Site::with(&["final.db"]).await;
    for (requested, recorded, expected, warning) in [
        (Some(V3_4), Some("3.6.1"), V3_4, None),
        (None, Some("3.6.1"), V3_6, None),
        (None, None, V3_5, None),
        (None, Some("3.9.0"), V3_7, Some("is newer")),
        (None, Some("3.3.0"), V3_4, Some("is older")),
    ] {
        let (mut point, notices) = site.resolve("latest").await;
        point.chosen.backup.manifest.etcd.version = recorded.map(str::to_owned);
        let checked = load(&point).await.check(|_| {}).unwrap();
        let planned = checked.dry_run(&request(site.0.path(), requested)).unwrap();
        assert_eq!((planned.target, planned.revision), (expected, Revision(610)));
        assert_warnings(notices.try_iter(), warning.as_slice());
    }
}

#[test]
fn the_former_members_are_restored_unless_the_request_means_others() {
    use MemberNote::{Promoted, ReplacedByDefault, StaysLearner, Unstarted};
    let former = [("a", false), ("b", true), ("", false)].map(|(name, learner)| Member {
        id: String::new(),
        name: name.into(),
        peer_urls: vec![format!("http://h{name}:1")],
        client_urls: Vec::new(),
        learner,
    });
    let plain = MemberRequest::default();
    let etcdutl = MemberRequest { has_etcdutl_defaults: true, ..plain };
    let all = MemberRequest { all_members: true, ..plain };
    let named = MemberRequest { name: Some("b"), ..plain };
    let listed = MemberRequest { initial_cluster: Some("b=http://new:1"), ..named };
    for (request, known, name, size, notes) in [
        (plain, 1, "a", 1, vec![]),
        (etcdutl, 1, DEFAULT_NAME, 1, vec![ReplacedByDefault("a=http://ha:1".into())]),
        (plain, 2, DEFAULT_NAME, 1, vec![ReplacedByDefault("a=http://ha:1,b=http://hb:1".into())]),
        (named, 2, "b", 2, vec![StaysLearner("b".into())]),
        (listed, 2, "b", 1, vec![Promoted("b".into())]),
        (all, 3, "a", 2, vec![Unstarted("http://h:1".into()), StaysLearner("b".into())]),
    ] {
        let new = request.plan(Some(&former[..known]), "token").unwrap();
        assert_eq!((&*new.name, new.cluster.members().len(), new.notes), (name, size, notes));
    }
}

#[test]
fn only_an_automatic_bump_is_raised() {
    for (requested, floor, expected) in [
        ("auto", 200, None),
        ("auto", 1_000_000_100, Some(LowBump::Raised(2_000_000_000))),
        ("0", 100, None),
        ("0", 101, Some(LowBump::Off)),
        ("5", 104, None),
        ("5", 105, Some(LowBump::TooSmall)),
    ] {
        let requested: RequestedBump = requested.parse().unwrap();
        let floor = RevisionFloor { revision: Revision(floor), source: String::new() };
        assert_eq!(requested.check(&floor, Revision(100), requested.amount()), expected);
    }
}
