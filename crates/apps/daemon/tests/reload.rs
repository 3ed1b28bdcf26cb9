//! Settings that are read again beside a schedule. Time is tokio's, paused: hours take milliseconds.

use daemon::{
    board::StatusBoard,
    hooks::Hooks,
    jobs::{BackupOrder, BackupOutcome, BackupProgress, DaemonJobs, StoreSurvey},
    runner::{ClusterPlan, ClusterRunner, RunnerContext, RunnerDirective},
};
use futures::{FutureExt, future::BoxFuture};
use jiff::{SignedDuration, Timestamp};
use jobs::{
    Failure, FailureReason,
    verify::{VerifyReport, VerifyScope},
};
use repository::{BackupId, ClusterName, drills::DrillReport, lease::Clock, prune::PruneReport};
use settings::Schedule;
use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};
use tokio::{
    sync::{Semaphore, watch},
    time::Instant,
};

/// Tokio's time, from two minutes past an hour on.
struct Wall(Instant);

impl Clock for Wall {
    fn now(&self) -> Timestamp {
        let start: Timestamp = "2026-01-01T10:02:00Z".parse().unwrap();
        start + SignedDuration::try_from(self.0.elapsed()).unwrap()
    }

    fn monotonic(&self) -> Duration {
        self.0.elapsed()
    }

    fn sleep(&self, wait: Duration) -> BoxFuture<'static, ()> {
        Box::pin(tokio::time::sleep(wait))
    }
}

/// The name of a repository whose store never answers.
const SILENT: &str = "silent";

/// The name of a repository whose store times out after a minute.
const DOWN: &str = "down";

async fn time_out<T>() -> Result<T, Failure> {
    tokio::time::sleep(Duration::from_secs(60)).await;
    let (error, advice) = ("timed out".to_owned(), advice::Advice::NONE);
    Err(Failure { reason: FailureReason::StoreUnreachable, error, advice, retryable: true })
}

/// Counts verifications, each of which takes a minute.
#[derive(Default)]
struct Counting {
    begun: AtomicUsize,
    ended: AtomicUsize,
    /// The repositories of the backups that were started.
    backups: Mutex<Vec<String>>,
    /// What every repository has.
    survey: Mutex<StoreSurvey>,
    /// Drills that were started. Each takes a minute, and passes.
    drills: AtomicUsize,
    /// The repositories in which a drill has passed, and when it started.
    passed: Mutex<Vec<(String, Timestamp)>>,
}

impl DaemonJobs for Counting {
    fn survey<'a>(
        &'a self,
        _: &'a ClusterName,
        repository: &'a str,
    ) -> BoxFuture<'a, Result<StoreSurvey, Failure>> {
        if repository == DOWN {
            return time_out().boxed();
        }
        async { Ok(self.survey.lock().unwrap().clone()) }.boxed()
    }

    fn backup<'a>(
        &'a self,
        order: BackupOrder<'a>,
        progress: Arc<BackupProgress>,
    ) -> BoxFuture<'a, Result<(), Failure>> {
        self.backups.lock().unwrap().extend_from_slice(order.repositories);
        if order.repositories == [DOWN] {
            return time_out().boxed();
        }
        for name in order.repositories.iter().filter(|name| *name != SILENT) {
            progress.ended(name, Ok(BackupOutcome::AlreadyDone));
        }
        async move {
            if !progress.list_awaited().is_empty() {
                std::future::pending::<()>().await;
            }
            Ok(())
        }
        .boxed()
    }

    fn verify<'a>(
        &'a self,
        _: &'a ClusterName,
        _: &'a str,
        _: VerifyScope,
    ) -> BoxFuture<'a, Result<VerifyReport, Failure>> {
        async {
            self.begun.fetch_add(1, Ordering::Relaxed);
            tokio::time::sleep(Duration::from_secs(60)).await;
            self.ended.fetch_add(1, Ordering::Relaxed);
            Ok(VerifyReport::default())
        }
        .boxed()
    }

    fn drill<'a>(
        &'a self,
        cluster: &'a ClusterName,
        repository: &'a str,
        _: BoxFuture<'static, ()>,
    ) -> BoxFuture<'a, Result<DrillReport, Failure>> {
        async {
            self.drills.fetch_add(1, Ordering::Relaxed);
            tokio::time::sleep(Duration::from_secs(60)).await;
            let started = "2026-01-01T10:00:00Z".parse().unwrap();
            let mut report =
                DrillReport::new(cluster.clone(), String::new(), String::new(), started);
            report.passed = true;
            self.passed.lock().unwrap().push((repository.to_owned(), started));
            Ok(report)
        }
        .boxed()
    }

    fn has_passed_drill<'a>(
        &'a self,
        _: &'a ClusterName,
        repository: &'a str,
        since: Timestamp,
    ) -> BoxFuture<'a, bool> {
        let passed = self.passed.lock().unwrap();
        let found = passed.iter().any(|(name, started)| name == repository && *started >= since);
        std::future::ready(found).boxed()
    }

    fn prune<'a>(
        &'a self,
        _: &'a ClusterName,
        _: &'a str,
    ) -> BoxFuture<'a, Result<PruneReport, Failure>> {
        async { Ok(PruneReport::default()) }.boxed()
    }
}

struct World {
    jobs: Arc<Counting>,
    board: Arc<StatusBoard>,
    clock: Arc<Wall>,
}

impl World {
    fn add_cluster(&self, cluster: &str, repositories: &[&str]) -> ClusterPlan {
        let mut hourly = Schedule::new("0 * * * *", "UTC").unwrap();
        hourly.catch_up = false;
        ClusterPlan {
            cluster: cluster.parse().unwrap(),
            repositories: repositories.iter().map(|&name| name.to_owned()).collect(),
            schedule: Some(Schedule::new("@daily", "UTC").unwrap()),
            verify: Some((hourly, VerifyScope::Share(7.try_into().unwrap()))),
            drill: Some(Schedule::new("0 9 * * *", "UTC").unwrap()),
            is_drill_best_effort: false,
            defragment: None,
            prune: false,
            attempts: 1,
            first_wait: Duration::from_secs(1),
            longest_wait: Duration::from_secs(1),
        }
    }

    fn make_context(&self) -> RunnerContext {
        RunnerContext {
            jobs: self.jobs.clone(),
            clock: self.clock.clone(),
            board: self.board.clone(),
            hooks: Hooks::none(),
            backups: Arc::new(Semaphore::new(1)),
            verifications: Semaphore::new(1),
            drills: Semaphore::new(1),
        }
    }

    /// Runs with new settings for that long, and stops.
    async fn run_for(&self, how_long: Duration, repositories: &[&str]) {
        let (plan, shared) = (self.add_cluster("prod", repositories), self.make_context());
        let (directive, told) = watch::channel(RunnerDirective::Run);
        let running = tokio::spawn(ClusterRunner::new(plan, Arc::new(shared), told).run());
        tokio::time::sleep(how_long).await;
        directive.send_replace(RunnerDirective::GiveWay);
        let ended = tokio::time::timeout(Duration::from_secs(60), running).await;
        ended.expect("it gives way").unwrap();
    }

    fn counted(&self) -> (usize, usize) {
        let Counting { begun, ended, .. } = &*self.jobs;
        (begun.load(Ordering::Relaxed), ended.load(Ordering::Relaxed))
    }
}

#[tokio::test(start_paused = true)]
async fn reading_settings_again_beside_a_verification_does_not_do_it_again() {
    let world = World {
        jobs: Arc::default(),
        board: Arc::default(),
        clock: Arc::new(Wall(Instant::now())),
    };
    let seconds = Duration::from_secs;
    // Two minutes past is as good as punctual. It is broken off half-way, so it begins again.
    world.run_for(seconds(30), &["near"]).await;
    assert_eq!(world.counted(), (1, 0));
    world.run_for(seconds(65), &["near"]).await;
    assert_eq!(world.counted(), (2, 1));
    // It is still within five minutes of its slot, but done.
    world.run_for(seconds(20), &["near"]).await;
    assert_eq!(world.counted(), (2, 1));
    // A repository that is new has its turn, the other has not.
    world.run_for(seconds(65), &["far", "near"]).await;
    assert_eq!(world.counted(), (3, 2));
    // And the next slot comes for both.
    world.run_for(seconds(3600), &["far", "near"]).await;
    assert_eq!(world.counted(), (5, 4));
}

#[tokio::test(start_paused = true)]
async fn new_settings_do_not_wait_for_a_store_that_does_not_answer() {
    let world = World {
        jobs: Arc::default(),
        board: Arc::default(),
        clock: Arc::new(Wall(Instant::now())),
    };
    // Before it is noticed that the store is silent, and after.
    for seconds in [1, 100] {
        world.run_for(Duration::from_secs(seconds), &["near", SILENT]).await;
        assert!(world.board.list_running().is_empty(), "nothing is left behind");
    }
}

#[tokio::test(start_paused = true)]
async fn drills_run_one_at_a_time_and_not_again_after_one_has_passed() {
    let world = World {
        jobs: Arc::default(),
        board: Arc::default(),
        clock: Arc::new(Wall(Instant::now())),
    };
    let drills_within = async |seconds, repositories: &[&str]| {
        world.run_for(Duration::from_secs(seconds), repositories).await;
        world.jobs.drills.swap(0, Ordering::Relaxed)
    };
    assert_eq!(drills_within(100, &["a", "b"]).await, 0, "a missed drill waits for a backup");
    let (finished, revision) = (world.clock.now(), units::Revision(1));
    let id = BackupId::new(1, finished);
    world.jobs.survey.lock().unwrap().evidence.last_backup =
        Some(status::LastBackup { name: id, revision, finished, bytes: 1, stored_bytes: 1 });
    assert_eq!(drills_within(50, &["a", "b"]).await, 1, "the second waits for the first");
    assert_eq!(drills_within(200, &["a", "b"]).await, 2, "the first was abandoned");
    assert_eq!(drills_within(200, &["a", "b"]).await, 0);
    world.jobs.passed.lock().unwrap().push(("c".to_owned(), finished));
    assert_eq!(drills_within(200, &["c"]).await, 0);
    assert_eq!(drills_within(24 * 3600, &["c"]).await, 1);
}

#[tokio::test(start_paused = true)]
async fn many_clusters_on_a_failed_store_do_not_hold_up_the_others() {
    let clock = Arc::new(Wall(Instant::now()));
    let world = World { jobs: Arc::default(), board: Arc::default(), clock };
    let (shared, (_directive, told)) =
        (Arc::new(world.make_context()), watch::channel(RunnerDirective::Run));
    let repositories = [SILENT, DOWN].repeat(50).into_iter().chain(["disk"]);
    for (number, repository) in repositories.enumerate() {
        let plan = world.add_cluster(&format!("c{number}"), &[repository]);
        let runner = ClusterRunner::new(plan, shared.clone(), told.clone());
        let delay = Duration::from_secs(if repository == "disk" { 10 } else { 0 });
        tokio::spawn(runner.run_after(delay));
    }
    tokio::time::sleep(Duration::from_mins(5)).await;
    let started = world.jobs.backups.lock().unwrap();
    let count = |name| started.iter().filter(|it| *it == name).count();
    assert_eq!((count("disk"), count(SILENT)), (1, 4), "{started:?}");
    let waiting = serde_json::to_value(world.board.status_lines()).unwrap();
    let mut waiting = waiting.as_array().unwrap().iter().filter(|it| it["repository"] == SILENT);
    assert!(waiting.all(|it| it["failing"].is_null()), "waiting uses up no attempts");
}

#[tokio::test(start_paused = true)]
async fn a_reload_keeps_a_queued_backup_without_catch_up() {
    let clock = Arc::new(Wall(Instant::now()));
    let world = World { jobs: Arc::default(), board: Arc::default(), clock };
    for (slots, backups) in [(0, 0), (1, 1), (1, 1)] {
        let mut plan = world.add_cluster("prod", &["disk"]);
        let schedule = plan.schedule.insert(Schedule::new("0 10 * * *", "UTC").unwrap());
        schedule.catch_up = false;
        let shared =
            RunnerContext { backups: Arc::new(Semaphore::new(slots)), ..world.make_context() };
        let (directive, told) = watch::channel(RunnerDirective::Run);
        let running = tokio::spawn(ClusterRunner::new(plan, Arc::new(shared), told).run());
        tokio::time::sleep(Duration::from_mins(10)).await;
        directive.send_replace(RunnerDirective::GiveWay);
        running.await.unwrap();
        assert_eq!(world.jobs.backups.lock().unwrap().len(), backups);
    }
}

#[tokio::test(start_paused = true)]
async fn best_effort_drill_is_missed_only_if_backups_precede_its_slot() {
    let clock = Arc::new(Wall(Instant::now()));
    let world = World { jobs: Arc::default(), board: Arc::default(), clock };
    let (finished, revision) = (world.clock.now(), units::Revision(1));
    let name = BackupId::new(1, finished);
    world.jobs.survey.lock().unwrap().evidence.last_backup =
        Some(status::LastBackup { name, revision, finished, bytes: 1, stored_bytes: 1 });
    for (oldest, drills) in [("2026-01-01T09:30:00Z", 0), ("2026-01-01T08:30:00Z", 1)] {
        world.jobs.survey.lock().unwrap().oldest_backup = oldest.parse().ok();
        let plan =
            ClusterPlan { is_drill_best_effort: true, ..world.add_cluster("prod", &["disk"]) };
        let (directive, told) = watch::channel(RunnerDirective::Run);
        let runner = ClusterRunner::new(plan, Arc::new(world.make_context()), told);
        let running = tokio::spawn(runner.run());
        tokio::time::sleep(Duration::from_mins(10)).await;
        directive.send_replace(RunnerDirective::GiveWay);
        running.await.unwrap();
        assert_eq!(world.jobs.drills.load(Ordering::Relaxed), drills, "{oldest}");
    }
}
