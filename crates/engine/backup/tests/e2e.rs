//! Backups of real clusters: what is stored is what the cluster holds.
//!
//! Needs the servers that `tools/install.sh test` brings; `./test e2e` runs all of it.

use advice::{Explain, FailureKind};
use backup::{
    BackupError, BackupReport, Event, HashKvPolicy, Job, Options, Source, Target, Watcher, fetch,
    verify,
};
use codec::{Encoding, Identities, Recipients};
use etcd_live::{ConnectOptions, Connector, Endpoint};
use futures::future::BoxFuture;
use jiff::Timestamp;
use repository::{Manifest, Repository, lease::Clock, manifest};
use snapshot::DigestRule;
use std::{
    path::Path,
    process::Command,
    sync::{Arc, Mutex},
    time::Duration,
};
use stores::Store;
use testbed::{Cluster, CutStream, Etcd, Run, Security};

fn block_on<T>(future: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(future)
}

fn connector() -> Connector {
    Connector::new(ConnectOptions::unattended()).unwrap()
}

fn endpoint(url: &str) -> Endpoint {
    url.parse().unwrap()
}

fn live(urls: &[String]) -> Source {
    let endpoints = urls.iter().map(|url| endpoint(url)).collect();
    Source::Live { connector: connector(), endpoints }
}

fn target(name: &str, folder: &Path) -> Target {
    let encoding = Encoding::default();
    Target {
        name: name.to_owned(),
        store: Store::local(folder.join(name)),
        encoding,
        may_expose: false,
    }
}

fn job(source: Source, targets: Vec<Target>) -> Job {
    Job { cluster: "prod".parse().unwrap(), source, targets, options: Options::default() }
}

/// Runs the job; returns what was told as well.
fn make(job: &Job) -> (Result<BackupReport, BackupError>, Vec<Event>) {
    let events = Arc::new(Mutex::new(Vec::new()));
    let told = Arc::clone(&events);
    let watcher = Watcher::new(move |event| told.lock().unwrap().push(event));
    let result = block_on(backup::run(job, &watcher, std::future::pending()));
    let events = std::mem::take(&mut *events.lock().unwrap());
    (result, events)
}

#[track_caller]
fn manifests(report: BackupReport) -> Vec<Manifest> {
    report.results.into_iter().map(|target| target.result.unwrap()).collect()
}

#[track_caller]
fn is_sound(target: &Target, manifest: &Manifest, identities: &Identities) {
    let dir = std::env::temp_dir();
    let watcher = Watcher::none();
    let scope = &verify::ObjectScope::Skip;
    let problems =
        verify::verify_backup(&target.store, manifest, identities, scope, &dir, &watcher);
    let (problems, _) = block_on(problems).unwrap();
    assert!(problems.is_empty(), "{problems:?}");
}

#[test]
fn a_live_cluster_goes_into_two_repositories_and_every_member_agrees() {
    for version in [Etcd::V3_4, Etcd::V3_5_30] {
        let cluster = Cluster::builder(version).security(Security::Plain).start();
        let revision = cluster.write_sample();
        // All members have it then, the one that is asked for its snapshot too.
        let known = cluster.common_hashkv(revision);
        let folder = tempfile::tempdir().unwrap();
        let key = testbed::generate_age_key();
        let mut recipients = Recipients::none();
        recipients.add(&key.to_public().to_string()).unwrap();
        let mut identities = Identities::none();
        let key = key.to_string();
        identities.add(age::secrecy::ExposeSecret::expose_secret(&key), "the test").unwrap();

        // One endpoint: the other members are found by what it tells.
        let mut job = job(
            live(&[cluster.client_url(0)]),
            vec![target("plain", folder.path()), target("sealed", folder.path())],
        );
        job.targets[1].encoding.recipients = recipients;
        job.options.hash_kv = HashKvPolicy::Fail;
        let (report, _) = make(&job);
        let manifests = manifests(report.unwrap());

        for (target, manifest) in job.targets.iter().zip(&manifests) {
            let etcd = &manifest.etcd;
            assert_eq!((etcd.revision.0, etcd.hash_kv.hash), (revision, known.hash), "{version:?}");
            assert_eq!(etcd.hash_kv.agreed.len(), 3, "{:?}", etcd.hash_kv);
            assert_eq!(
                (etcd.members.len(), manifest.id.at_least()),
                (3, u64::try_from(revision).unwrap())
            );
            assert!(manifest.verification.hash_kv && manifest.verification.is_verified());
            assert!(
                matches!(&manifest.source, manifest::Source::Live { member_name, .. } if member_name == "m1")
            );
            is_sound(target, manifest, &identities);
            let listing = block_on(async {
                let repository = Repository::open(target.store.clone()).await.unwrap();
                repository.backups(&manifest.cluster).await.unwrap()
            });
            assert_eq!(listing.backups.len(), 1);
            assert_eq!(listing.backups[0].manifest, *manifest);
        }

        // And back: the digest is known from the way, and nothing is left to find.
        let from = fetch::From::Backup {
            store: job.targets[1].store.clone(),
            manifest: Box::new(manifests[1].clone()),
        };
        let watcher = Watcher::none();
        let fetched = block_on(fetch::fetch(&from, &identities, folder.path(), &watcher)).unwrap();
        let no_finding = &mut |finding| panic!("{finding}");
        let snapshot = fetched.walk(no_finding).unwrap().prove(DigestRule::Required, no_finding);
        let snapshot = snapshot.unwrap();
        assert_eq!(snapshot.digests().file.to_string(), manifests[1].db.sha256);
        assert_eq!(snapshot.hash_kv(Some(revision)).unwrap().hash, known.hash);
    }
}

#[test]
fn a_stream_that_breaks_is_begun_again_from_another_member_and_so_are_the_uploads() {
    let cluster = Cluster::builder(Etcd::V3_5).security(Security::Plain).start();
    cluster.write_sample();
    let is_leader = |index: &usize| {
        let endpoint = endpoint(&cluster.client_url(*index));
        let status = async { connector().connect(&endpoint).await.unwrap().status().await };
        block_on(status).unwrap().is_leader()
    };
    let leader = (0..3).find(is_leader).expect("a cluster that serves has a leader");
    // A follower is asked before the leader.
    let cut = CutStream::before(&cluster.client_url((leader + 1) % 3), 150_000);
    let folder = tempfile::tempdir().unwrap();
    let job = job(
        live(&[cut.url(), cluster.client_url(leader)]),
        vec![target("one", folder.path()), target("two", folder.path())],
    );
    let (report, events) = make(&job);
    let manifests = manifests(report.unwrap());
    assert!(cut.was_cut());
    let count = |matches: fn(&Event) -> bool| events.iter().filter(|e| matches(e)).count();
    assert_eq!(count(|event| matches!(event, Event::FailedOver { .. })), 1);
    assert_eq!(count(|event| matches!(event, Event::Fetching { .. })), 2);
    assert_eq!(count(|event| matches!(event, Event::UploadFailed { .. })), 0, "that is no failure");
    for (target, manifest) in job.targets.iter().zip(&manifests) {
        let manifest::Source::Live { endpoint, .. } = &manifest.source else { panic!() };
        assert_eq!(*endpoint, cluster.client_url(leader));
        is_sound(target, manifest, &Identities::none());
    }
}

/// Goal: a member whose data differ is named, and no backup is made if so wished. Method: three members are
/// restored from two snapshots of the same revision, one of which has another value.
#[test]
fn a_member_whose_data_differ_is_named() {
    let mut cluster = Cluster::builder(Etcd::V3_5).security(Security::Plain).lay_out();
    let snapshot_with = |value: &str| {
        let other = Cluster::builder(Etcd::V3_5).security(Security::Plain).members(1).start();
        other.put("a", value);
        let file = cluster.folder().join(format!("{value}.db"));
        other.etcdctl(["snapshot", "save", file.to_str().unwrap()]);
        file
    };
    let (same, another) = (snapshot_with("same"), snapshot_with("another"));
    for (index, member) in cluster.members().iter().enumerate() {
        let snapshot = if index == 2 { &another } else { &same };
        let mut restore = Command::new(Etcd::V3_5.file_tool());
        restore
            .args(["snapshot", "restore"])
            .arg(snapshot)
            .args(["--name", member.name(), "--initial-cluster", &cluster.initial_cluster()])
            .args(["--initial-advertise-peer-urls", &cluster.peer_url(index), "--data-dir"])
            .arg(member.data_dir());
        Run::of(&mut restore).ok();
    }
    cluster.start_all();

    let folder = tempfile::tempdir().unwrap();
    let urls = [0, 1, 2].map(|index| cluster.client_url(index));
    let mut job = job(live(&urls), vec![target("one", folder.path())]);
    let (report, events) = make(&job);
    let manifest = manifests(report.unwrap()).remove(0);
    let hash_kv = &manifest.etcd.hash_kv;
    assert_eq!(hash_kv.agreed.len() + hash_kv.differed.len(), 3, "{hash_kv:?}");
    assert!(!hash_kv.differed.is_empty() && !manifest.verification.hash_kv);
    let told = events.iter().any(
        |event| matches!(event, Event::HashKv { differed, .. } if *differed == hash_kv.differed),
    );
    assert!(told, "{events:?}");

    job.options.hash_kv = HashKvPolicy::Fail;
    let (result, _) = make(&job);
    let error = result.unwrap_err();
    assert!(matches!(error, BackupError::MembersDiffer { .. }), "{error:?}");
    let backups = block_on(async {
        let repository = Repository::open(job.targets[0].store.clone()).await.unwrap();
        repository.backups(&manifest.cluster).await.unwrap().backups.len()
    });
    assert_eq!(backups, 1, "only the one of before");
}

#[test]
fn a_cluster_that_cannot_be_reached_leaves_repositories_untouched() {
    let folder = tempfile::tempdir().unwrap();
    let nobody = "http://127.0.0.1:1".to_owned();
    let job = job(live(&[nobody]), vec![target("one", folder.path())]);
    let (result, _) = make(&job);
    assert_eq!(result.unwrap_err().kind(), FailureKind::ClusterUnreachable);
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
}

#[test]
fn an_imported_snapshot_has_every_wal_entry_and_the_time_of_its_data() {
    let builder = Cluster::builder(Etcd::V3_5_30).members(2).security(Security::Plain);
    let mut cluster = builder.flag("--election-timeout=3000").start();
    let uncommitted = (0..5).find_map(|_| {
        cluster.put("committed", "yes");
        let is_leader = |index: &usize| {
            let status = cluster.try_etcdctl_at(*index, ["endpoint", "status"]);
            status.stdout.contains("true")
        };
        let leader = (0..2).find(is_leader)?;
        let member = data_dir::StoppedMember::new(cluster.members()[leader].data_dir(), None);
        let last_index = || data_dir::outline(&member).unwrap().wal.unwrap().last_index;
        let (revision, before) = (cluster.revision(), last_index());
        cluster.kill(1 - leader);
        let put = ["put", "committed", "never", "--command-timeout=1s"];
        cluster.try_etcdctl_at(leader, put);
        cluster.kill(leader);
        // On a busy machine, the leader can step down before it receives the write.
        if last_index() > before {
            return Some((member, revision));
        }
        cluster.start_all();
        None
    });
    let (member, revision) = uncommitted.unwrap();
    let written: Timestamp = "2026-03-01T00:00:00Z".parse().unwrap();
    let segments = member.log_dir().read_dir().unwrap().map(|file| file.unwrap().path());
    for path in segments.chain([member.database()]) {
        std::fs::File::open(path).unwrap().set_modified(written.into()).unwrap();
    }
    let source = Source::ImportedSnapshot {
        member,
        taken_at: Some(jiff::Timestamp::now()),
        is_file_copy: true,
    };
    let (report, _) = make(&job(source, vec![target("a", cluster.folder())]));
    let stored = manifests(report.unwrap()).remove(0);
    assert_eq!((stored.etcd.revision.0, stored.started), (revision + 1, written));
    assert!(stored.verification.is_verified());
    let manifest::Source::DataDir { caveat, .. } = stored.source else { panic!("{stored:?}") };
    assert_eq!(caveat, None);
}

#[test]
fn a_file_copy_that_the_wal_does_not_confirm_is_rejected_or_imported_as_unverified() {
    let mut cluster = Cluster::builder(Etcd::V3_5_30).members(1).security(Security::Plain).start();
    cluster.write_sample();
    let folder = cluster.folder().to_owned();
    let file = folder.join("snapshot.db").display().to_string();
    cluster.etcdctl(["snapshot", "save", &file]);
    let stop = |cluster: &mut Cluster| {
        let endpoints = [endpoint(&cluster.client_url(0))];
        let before = block_on(backup::LiveState::read(&connector(), &endpoints)).unwrap();
        cluster.stop_all();
        before
    };
    let member = data_dir::StoppedMember::new(cluster.members()[0].data_dir(), None);
    let store = |name, source| make(&job(source, vec![target(name, &folder)])).0;
    let mounted = |before, is_file_copy| Source::MountedSnapshot {
        member: member.clone(),
        connector: connector(),
        endpoints: Vec::new(),
        before,
        taken_at: None,
        is_file_copy,
    };
    store("confirmed", mounted(stop(&mut cluster), true)).unwrap();

    // The WAL of a restored cluster lacks the first entry.
    cluster.set_data_aside();
    cluster.etcdctl([
        "snapshot",
        "restore",
        &file,
        &format!("--data-dir={}", member.data_dir.display()),
        &format!("--name={}", cluster.members()[0].name()),
        &format!("--initial-cluster={}", cluster.initial_cluster()),
        &format!("--initial-advertise-peer-urls={}", cluster.peer_url(0)),
    ]);
    cluster.start_all();
    let before = stop(&mut cluster);
    store("atomic", mounted(before.clone(), false)).unwrap();
    let error = store("copied", mounted(before, true)).unwrap_err();
    assert!(error.to_string().contains("copies files"), "{error}");
    let import = Source::ImportedSnapshot { member, taken_at: None, is_file_copy: true };
    let stored = manifests(store("imported", import).unwrap()).remove(0);
    assert!(format!("{:?}", stored.source).contains("cannot be verified"), "{stored:?}");
    assert!(!stored.verification.is_verified());
}

fn mounted(member: &data_dir::StoppedMember, before: &backup::LiveState) -> Source {
    let (member, before) = (member.clone(), before.clone());
    Source::MountedSnapshot {
        member,
        connector: connector(),
        endpoints: Vec::new(),
        before,
        taken_at: None,
        is_file_copy: false,
    }
}

#[test]
fn a_slot_is_done_only_if_its_backup_is_known_to_have_this_clusters_data() {
    let mut cluster = Cluster::builder(Etcd::V3_6).members(1).security(Security::Plain).start();
    let (url, folder) = (cluster.client_url(0), tempfile::tempdir().unwrap());
    let slot = jiff::Timestamp::now();
    let mut job = job(live(std::slice::from_ref(&url)), vec![target("a", folder.path())]);
    job.options.scheduled_for = Some(slot);
    let back_up = || make(&job).0.unwrap().results.remove(0).result.ok();
    let check = |repository: &Repository| {
        let endpoints = [endpoint(&url)];
        block_on(backup::has_backup_since(&connector(), &endpoints, repository, &job.cluster, slot))
    };
    cluster.put("owner", "original");
    let first = back_up().unwrap();
    cluster.put("later", "write");
    assert_eq!(back_up(), None);

    let (failing, faults) = stores::testing::faulty(job.targets[0].store.clone());
    let failing = block_on(Repository::open(failing)).unwrap();
    faults.cut_at(1);
    assert_eq!(check(&failing), None);
    cluster.kill_all();
    assert_eq!(check(&block_on(job.targets[0].open_repository()).unwrap()), None);

    // A twin has the same addresses and cluster ID, and a higher revision.
    cluster.set_data_aside();
    cluster.start_all();
    cluster.put("owner", "twin");
    cluster.put("later", "write");
    assert_eq!(back_up().unwrap().conflicts_with, Some(first.id));
    assert_eq!(back_up(), None);

    std::fs::remove_dir_all(folder.path().join("a/prod/snapshots")).unwrap();
    assert!(back_up().is_some(), "the slot's backup is gone");
}

#[test]
fn no_source_with_a_corrupt_alarm_gives_an_ordinary_backup() {
    let mut cluster = Cluster::builder(Etcd::V3_6).members(1).security(Security::Plain).start();
    let (url, folder) = (cluster.client_url(0), cluster.folder().to_owned());
    let read_state = || block_on(backup::LiveState::read(&connector(), &[endpoint(&url)])).unwrap();
    let healthy = read_state();
    // The alarm names another member, as it does if the leader is the one that differs.
    let alarm = r#"{"action": "ACTIVATE", "memberID": "1", "alarm": "CORRUPT"}"#;
    let mut curl = Command::new("curl");
    curl.args(["-sf", "--noproxy", "*", "-d", alarm, &format!("{url}/v3/maintenance/alarm")]);
    Run::of(&mut curl).ok();
    let alarmed = read_state();
    assert!(healthy.check_alarms().is_ok() && alarmed.check_alarms().is_err());
    let path = folder.join("snapshot.db");
    cluster.etcdctl(["snapshot", "save", path.to_str().unwrap()]);
    cluster.kill(0);

    let member = data_dir::StoppedMember::new(cluster.members()[0].data_dir(), None);
    let store = |source| make(&job(source, vec![target("a", &folder)])).0;
    for before in [&healthy, &alarmed] {
        let error = store(mounted(&member, before)).unwrap_err();
        assert_eq!(error.kind(), FailureKind::MembersDiffer, "{error}");
    }
    for source in [
        Source::File { path, digest: DigestRule::Required, identities: Identities::none() },
        Source::DataDir { member: member.clone(), on_loss: advice::OnLoss::Refuse },
        Source::ImportedSnapshot { member, taken_at: None, is_file_copy: false },
    ] {
        let stored = manifests(store(source).unwrap()).remove(0);
        assert_eq!(stored.etcd.doubt, Some(manifest::SourceDoubt::Corrupt), "{stored:?}");
    }
}

#[test]
fn a_snapshot_is_not_stale_if_its_wal_has_not_recorded_the_last_commit() {
    let mut cluster = Cluster::builder(Etcd::V3_6).members(2).security(Security::Plain).start();
    cluster.put("acknowledged", "x");
    let endpoints = [0, 1].map(|index| endpoint(&cluster.client_url(index)));
    let before = block_on(backup::LiveState::read(&connector(), &endpoints)).unwrap();
    cluster.kill_all();
    let member = data_dir::StoppedMember {
        log: data_dir::UseLog::Committed,
        ..data_dir::StoppedMember::new(cluster.members()[0].data_dir(), None)
    };
    let (report, _) = make(&job(mounted(&member, &before), vec![target("a", cluster.folder())]));
    assert_eq!(manifests(report.unwrap())[0].etcd.revision, before.revision);
}

/// A clock that moves only when the test sets it.
struct ManualClock(Mutex<Timestamp>);

impl Clock for ManualClock {
    fn now(&self) -> Timestamp {
        *self.0.lock().unwrap()
    }

    fn monotonic(&self) -> Duration {
        Duration::ZERO
    }

    fn sleep(&self, _: Duration) -> BoxFuture<'static, ()> {
        Box::pin(std::future::pending())
    }
}

/// Gives the only member another cluster ID, and one further write.
fn restore_with_new_id(cluster: &mut Cluster) {
    let file = cluster.folder().join("earlier.db");
    cluster.etcdctl(["snapshot", "save", file.to_str().unwrap()]);
    cluster.kill_all();
    cluster.set_data_aside();
    let member = &cluster.members()[0];
    let mut restore = Command::new(cluster.version().file_tool());
    restore
        .args(["snapshot", "restore"])
        .arg(file)
        .args(["--name", member.name(), "--initial-cluster", &cluster.initial_cluster()])
        .args(["--initial-advertise-peer-urls", &cluster.peer_url(0), "--data-dir"])
        .arg(member.data_dir());
    Run::of(&mut restore).ok();
    cluster.start_all();
    cluster.put("after", "the restore");
}

#[test]
fn restore_before_the_lease_is_never_stored_under_the_old_cluster_id() {
    for wait in [Duration::from_secs(15), Duration::ZERO] {
        let cluster = Cluster::builder(Etcd::V3_5).members(1).security(Security::Plain).start();
        cluster.put("before", "the restore");
        let folder = tempfile::tempdir().unwrap();
        let mut job = job(live(&[cluster.client_url(0)]), vec![target("one", folder.path())]);
        let clock = Arc::new(ManualClock(Mutex::new(Timestamp::now())));
        job.options.clock = clock.clone();
        let cluster = Mutex::new(cluster);
        // The members have been chosen by then, and the lease is not taken yet.
        let watcher = Watcher::new(move |event| {
            if let Event::Opened { .. } = event {
                restore_with_new_id(&mut cluster.lock().unwrap());
                *clock.0.lock().unwrap() += wait;
            }
        });
        let result = block_on(backup::run(&job, &watcher, std::future::pending()));
        if wait.is_zero() {
            assert!(matches!(result, Err(BackupError::ClusterChanged { .. })), "{result:?}");
            continue;
        }
        let delayed = manifests(result.unwrap()).remove(0);
        let next = manifests(make(&job).0.unwrap()).remove(0);
        assert_eq!(delayed.etcd.cluster_id, next.etcd.cluster_id);
        assert_eq!(delayed.id.at_least(), next.id.at_least());
        assert_eq!(delayed.started, job.options.clock.now());
        assert!(next.lineage.unwrap().losses().is_empty());
    }
}
