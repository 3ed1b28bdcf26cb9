//! The daemon as a whole: read settings, start everything, read them again when told, stop when told.

mod captures;
mod searches;
mod slots;

use crate::{
    board::{ALL_CLUSTERS, PlaceSettings, StatusBoard},
    console::{ConsoleServer, Site, describe_repositories},
    hooks::Hooks,
    http::{Access, HttpError, Server},
    jobs::{DaemonJobs, LiveJobs},
    logs::start_logging,
    monitor::{DeliveredAlarms, Monitor},
    runner::{ClusterPlan, ClusterRunner, RunnerContext, RunnerDirective},
};
use advice::{Advice, Explain, FailureKind, advise};
use captures::Captures;
use etcd_live::one_line;
use futures::{
    FutureExt,
    future::{join, join_all},
};
use jobs::{
    limits::warn_if_file_limit_is_low, starts::earliest_turn, verify::VerifyScope,
    watched::KnownClusters,
};
use repository::{
    ClusterName,
    lease::{Clock, SystemClock},
};
use searches::Searches;
use settings::{
    AccessError, ClusterSettings, LogFilterError, ScheduleError, Settings, SettingsError,
    VerifySettings, in_settings,
};
use slots::BackupSlots;
use status::{Expectations, Search};
use std::{
    collections::BTreeMap,
    io::Write,
    path::Path,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::{
    sync::{Semaphore, mpsc, watch},
    task::{AbortHandle, JoinHandle},
    time::{Instant, timeout},
};

/// How long hooks may go on when everything else has ended.
const HOOKS_GRACE: Duration = Duration::from_secs(10);

/// How long what is abandoned may take to clean up behind itself.
const CLEANUP_GRACE: Duration = Duration::from_secs(15);

/// Why the daemon cannot start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ServeError {
    /// The settings are wrong.
    #[error(transparent)]
    Settings(#[from] SettingsError),
    /// Nothing can be served.
    #[error("cannot start the HTTP server")]
    Http(#[from] HttpError),
    /// The console cannot be served.
    #[error("cannot start the console")]
    Console(#[source] HttpError),
    /// Logging cannot start.
    #[error("cannot set up logging")]
    Log(#[from] LogFilterError),
    /// A schedule is none.
    #[error("invalid schedule")]
    Schedule(#[from] ScheduleError),
    /// Stores or keys cannot be used.
    #[error("cannot set up the backup jobs")]
    Jobs(#[from] AccessError),
    /// Signals cannot be waited for.
    #[error("cannot install signal handlers")]
    Signals(#[source] std::io::Error),
}

impl Explain for ServeError {
    fn kind(&self) -> FailureKind {
        match self {
            Self::Settings(error) => error.kind(),
            _ => FailureKind::Failed,
        }
    }

    fn advice(&self) -> Advice {
        match self {
            Self::Settings(error) => error.advice(),
            Self::Http(_) => {
                advise!("check http.listen, http.tls and http.token-file in the settings")
            }
            Self::Console(_) => {
                advise!("check console.listen, console.tls and console.token-file in the settings")
            }
            Self::Log(_) => advise!("correct log.level in the settings"),
            Self::Schedule(_) => advise!("correct the schedule in the settings"),
            Self::Jobs(_) => {
                advise!("check the repositories in the settings with `lifeboat config check`")
            }
            Self::Signals(_) => advise!("run in an environment that allows signal handlers"),
        }
    }
}

/// What the daemon is told from outside.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DaemonSignal {
    /// Read the settings again.
    Reload,
    /// Back up every cluster now, and verify the new backups.
    BackUp,
    /// Finish, or abandon what takes too long.
    Stop,
}

/// Where signals come from.
pub struct Signals(mpsc::Receiver<DaemonSignal>);

impl Signals {
    /// SIGHUP reloads; SIGUSR1 backs up; SIGTERM and SIGINT stop.
    pub fn of_process() -> Result<Self, ServeError> {
        use tokio::signal::unix::{SignalKind, signal};
        let (sender, signals) = Self::channel();
        for (kind, means) in [
            (SignalKind::hangup(), DaemonSignal::Reload),
            (SignalKind::user_defined1(), DaemonSignal::BackUp),
            (SignalKind::terminate(), DaemonSignal::Stop),
            (SignalKind::interrupt(), DaemonSignal::Stop),
        ] {
            let mut stream = signal(kind).map_err(ServeError::Signals)?;
            let sender = sender.clone();
            tokio::spawn(async move {
                while stream.recv().await.is_some() && sender.send(means).await.is_ok() {}
            });
        }
        Ok(signals)
    }

    /// Signals by hand, for tests and for who embeds the daemon. When the sender is gone, that means stop.
    pub fn channel() -> (mpsc::Sender<DaemonSignal>, Self) {
        let (sender, receiver) = mpsc::channel(8);
        (sender, Self(receiver))
    }

    async fn next(&mut self) -> DaemonSignal {
        self.0.recv().await.unwrap_or(DaemonSignal::Stop)
    }

    /// Waits for a stop; nothing is read again any more.
    async fn stop(&mut self) {
        while self.next().await != DaemonSignal::Stop {}
    }
}

/// Runs the daemon until it is told to stop. All that `lifeboat serve` calls.
pub async fn serve(path: &Path, mut signals: Signals) -> Result<(), ServeError> {
    let settings = Settings::load_for_daemon(path)?;
    start_logging(&settings.log)?;
    settings.list_warnings().iter().for_each(|note| tracing::warn!("{note}"));
    let mut daemon = Daemon::start(settings, path).await?;
    tracing::info!(version = env!("CARGO_PKG_VERSION"), clusters = daemon.runners.len(), "started");
    loop {
        let signal = tokio::select! {
            signal = signals.next() => signal,
            search = daemon.searches.next() => {
                daemon.watch_found(search, path);
                continue;
            }
        };
        match signal {
            DaemonSignal::Reload => daemon.reload(path),
            DaemonSignal::BackUp if daemon.settings.is_watching() => daemon.board.request_surveys(),
            DaemonSignal::BackUp => {
                tracing::info!("backup of every cluster requested");
                daemon.board.request_backups();
            }
            DaemonSignal::Stop => break,
        }
    }
    daemon.stop(&mut signals).await;
    tracing::info!("stopped");
    Ok(())
}

struct Daemon {
    /// The settings as the file has them.
    loaded: Settings,
    /// The same, with the clusters that an admin host has found.
    settings: Settings,
    searches: Searches,
    monitor: Option<Monitor>,
    alarms: Arc<DeliveredAlarms>,
    board: Arc<StatusBoard>,
    clock: Arc<dyn Clock>,
    runners: BTreeMap<ClusterName, RunningCluster>,
    captures: Captures,
    slots: BackupSlots,
    /// Runners of settings that were replaced, for clusters that are named no more.
    leaving: Vec<JoinHandle<()>>,
    aborts: Vec<AbortHandle>,
    hooks: Vec<JoinHandle<()>>,
    /// The work of these settings, and of those before them that may still be at it.
    jobs: Vec<Arc<LiveJobs>>,
    /// The longest timeout of a volume snapshot command, in these settings or earlier ones.
    release_timeout: Duration,
    http: Option<HttpTask>,
    console: Option<ConsoleServer>,
}

/// New settings, and everything of them that could have failed.
struct Reload {
    settings: Settings,
    access: Option<Access>,
    site: Option<Site>,
    plans: Vec<ClusterPlan>,
    jobs: Arc<LiveJobs>,
}

struct HttpTask {
    task: JoinHandle<()>,
    access: watch::Sender<Access>,
    ready: Arc<AtomicBool>,
}

struct RunningCluster {
    directive: watch::Sender<RunnerDirective>,
    task: JoinHandle<()>,
}

impl Daemon {
    async fn start(loaded: Settings, path: &Path) -> Result<Self, ServeError> {
        let searches = Searches::load();
        let settings = loaded.with_found(&searches.known.list(&loaded));
        let board = Arc::new(StatusBoard::default());
        let clock: Arc<dyn Clock> = Arc::new(SystemClock::default());
        let plans = plan_clusters(&settings)?;
        let jobs = Arc::new(LiveJobs::new(&settings, clock.clone(), None)?);
        let http = HttpTask::start(&settings, &board).await?;
        let console = start_console(&settings, path).await?;
        let mut daemon = Self {
            loaded,
            settings,
            searches,
            monitor: None,
            alarms: Arc::new(DeliveredAlarms::load()),
            board,
            clock,
            runners: BTreeMap::new(),
            captures: Captures::default(),
            slots: BackupSlots::empty(),
            leaving: Vec::new(),
            aborts: Vec::new(),
            hooks: Vec::new(),
            jobs: Vec::new(),
            release_timeout: Duration::ZERO,
            http,
            console,
        };
        daemon.start_search();
        daemon.run(plans, jobs);
        if let Some(http) = &daemon.http {
            http.ready.store(true, Ordering::Release);
        }
        Ok(daemon)
    }

    /// Starts runners; each waits until the one before it of the same cluster has come to its end.
    fn run(&mut self, plans: Vec<ClusterPlan>, jobs: Arc<LiveJobs>) {
        let (hooks, tasks) = Hooks::start(&self.settings.hooks, &self.board);
        self.hooks.retain(|task| !task.is_finished());
        self.hooks.extend(tasks);
        self.aborts.retain(|task| !task.is_finished());
        self.leaving.retain(|task| !task.is_finished());
        // Those that nobody works with any more are held here alone.
        self.jobs.retain(|jobs| Arc::strong_count(jobs) > 1);
        self.jobs.push(jobs.clone());
        let volumes = self.settings.clusters.iter().filter_map(|it| it.volume_snapshot.as_ref());
        self.release_timeout = volumes.map(|it| it.timeout.0).fold(self.release_timeout, Ord::max);
        warn_if_file_limit_is_low(&self.settings);
        self.slots.resize(self.settings.parallel_backups);
        let shared = Arc::new(RunnerContext {
            jobs,
            clock: self.clock.clone(),
            board: self.board.clone(),
            hooks,
            backups: self.slots.semaphore.clone(),
            verifications: Semaphore::new(1),
            drills: Semaphore::new(1),
        });
        self.show_places();
        self.captures.apply(&self.settings, &shared);
        self.monitor = Some(Monitor::start(&self.settings, shared.clone(), self.alarms.clone()));
        let mut before = std::mem::take(&mut self.runners);
        for running in before.values() {
            running.directive.send_replace(RunnerDirective::GiveWay);
        }
        for (number, plan) in (0..).zip(plans) {
            // A first backup should follow its capture.
            let delay = earliest_turn(number);
            let cluster = plan.cluster.clone();
            let earlier = before.remove(&cluster);
            let (directive, told) = watch::channel(RunnerDirective::Run);
            let runner = ClusterRunner::new(plan, shared.clone(), told)
                .with_captures(self.captures.links(&cluster));
            let task = tokio::spawn(async move {
                if let Some(earlier) = earlier {
                    let _ = earlier.task.await;
                }
                runner.run_after(delay).await;
            });
            self.aborts.push(task.abort_handle());
            self.runners.insert(cluster, RunningCluster { directive, task });
        }
        self.leaving.extend(before.into_values().map(|running| running.task));
    }

    fn show_places(&self) {
        let now = self.clock.now();
        for cluster in &self.settings.clusters {
            for name in &cluster.repositories {
                let Some(repository) = self.settings.repository(name) else { continue };
                let expected = match cluster.is_watched() {
                    true => Expectations::watched(cluster, &[], Vec::new()),
                    false => Expectations::of_daemon(cluster, repository),
                };
                let (root, prefix) = self.settings.split_name(name);
                let retention = self.settings.retention(cluster, name);
                let settings = PlaceSettings {
                    found_at: cluster
                        .is_watched()
                        .then(|| (root.to_owned(), prefix.map(str::to_owned))),
                    verify_interval: expected.verify.as_ref().and_then(|it| it.period(now)),
                    drill_interval: expected.drill.as_ref().and_then(|it| it.period(now)),
                    is_keyless: !repository.recipients.is_empty()
                        && self.settings.configured_identities(repository).is_empty(),
                    // One is kept even where none is asked for.
                    min_backups: retention.map(|policy| policy.min_backups.max(1)),
                    prunes: cluster.prune,
                    expected,
                };
                self.board.add_place(&cluster.name, name, now);
                self.board.configure(&cluster.name, name, settings);
            }
        }

        self.board.retain_places(|place| {
            if place.cluster == ALL_CLUSTERS {
                return self.loaded.is_watching()
                    && self.loaded.repository(&place.repository).is_some();
            }
            let mut clusters = self.settings.clusters.iter();
            let cluster = clusters.find(|cluster| cluster.name.as_str() == place.cluster);
            cluster.is_some_and(|cluster| cluster.repositories.contains(&place.repository))
        });
    }

    /// Until it has ended, a repository may have clusters that are not watched.
    fn start_search(&mut self) {
        for root in self.loaded.repositories.iter().filter(|_| self.loaded.is_watching()) {
            self.board.await_search(&root.name);
        }
        self.searches.restart(&self.loaded);
    }

    /// Starts to watch the clusters that a search has found.
    fn watch_found(&mut self, Search { found, failed }: Search, path: &Path) {
        let searched: Vec<_> = found.keys().cloned().collect();
        let mut known = self.searches.known.clone();
        known.add(&self.loaded, found);
        if known != self.searches.known {
            match self.prepare(&self.loaded, &known, path) {
                Ok(prepared) => {
                    if let Err(error) = known.save() {
                        tracing::warn!(%error, "cannot remember the clusters across restarts");
                    }
                    self.searches.known = known;
                    self.apply(prepared);
                    let clusters: usize =
                        self.settings.clusters.iter().map(|each| each.repositories.len()).sum();
                    tracing::info!(clusters, "watching the clusters in the repositories");
                }
                Err(error) => {
                    tracing::error!(error = one_line(&error), "cannot watch the new clusters");
                    // No heartbeat must vouch for them.
                    searched.iter().for_each(|name| self.board.await_search(name));
                    return self.searches.repeat(&self.loaded, true);
                }
            }
        }
        self.searches.repeat(&self.loaded, !failed.is_empty());
        searched.iter().for_each(|name| self.board.record_search(name, None));
        for failure in failed {
            let repository = failure.repository.clone();
            let error = failure.attention.first().map(|finding| finding.message.clone());
            tracing::warn!(repository, error, "cannot find the repository's clusters");
            self.board.record_search(&repository, Some(failure));
        }
    }

    fn apply(&mut self, Reload { settings, access, site, plans, jobs }: Reload) {
        self.reload_console(&settings, site);
        if let (Some(http), Some(access)) = (&self.http, access) {
            http.access.send_replace(access);
        }
        self.settings = settings;
        self.run(plans, jobs);
    }

    /// Takes new settings if all of them can be used; otherwise keeps what it has.
    fn reload(&mut self, path: &Path) {
        match self.load(path) {
            Ok((loaded, prepared)) => {
                self.loaded = loaded;
                self.start_search();
                self.apply(prepared);
                self.board.metrics.reloads.inc();
                tracing::info!(clusters = self.runners.len(), "settings reloaded");
                self.settings.list_warnings().iter().for_each(|note| tracing::warn!("{note}"));
            }
            Err(error) => {
                // What broke the settings, such as a lost file, may change the verdict too.
                self.board.request_surveys();
                self.board.metrics.reload_failures.inc();
                tracing::error!(
                    error = one_line(&error),
                    help = in_settings(&error.advice()),
                    "new settings rejected; keeping the previous settings"
                );
            }
        }
    }

    /// A console that the settings no longer have is stopped at once.
    fn reload_console(&mut self, settings: &Settings, site: Option<Site>) {
        let listen = |settings: &Settings| settings.console.as_ref().map(|it| it.listen);
        match self.console.as_mut().zip(site) {
            Some((console, site)) => {
                let url = console.url();
                console.replace(site);
                if console.url() != url {
                    print_url(console);
                }
                store_token(console);
            }
            None => self.console = None,
        }
        if listen(settings).is_some()
            && (self.console.is_none() || listen(settings) != listen(&self.settings))
        {
            tracing::warn!("enabling the console or changing console.listen requires a restart");
        }
    }

    /// Reads the file again. What only a restart changes stays in force, and is logged each time.
    fn load(&self, path: &Path) -> Result<(Settings, Reload), ServeError> {
        let mut loaded = Settings::load_for_daemon(path)?;
        let listen = std::mem::replace(&mut loaded.http.listen, self.loaded.http.listen);
        let log = std::mem::replace(&mut loaded.log, self.loaded.log.clone());
        let prepared = self.prepare(&loaded, &self.searches.known, path)?;
        if listen != loaded.http.listen {
            let [old, new] = [loaded.http.listen, listen]
                .map(|listen| listen.map_or_else(|| "nothing".to_owned(), |at| at.to_string()));
            tracing::warn!(%old, %new, "changing http.listen requires a restart");
        }
        if log != loaded.log {
            tracing::warn!("changing log.format or log.level requires a restart");
        }
        Ok((loaded, prepared))
    }

    fn prepare(
        &self,
        loaded: &Settings,
        known: &KnownClusters,
        path: &Path,
    ) -> Result<Reload, ServeError> {
        let settings = loaded.with_found(&known.list(loaded));
        let plans = plan_clusters(&settings)?;
        let access = self.http.as_ref().map(|_| Access::read(&settings.http)).transpose()?;
        let jobs = Arc::new(LiveJobs::new(
            &settings,
            self.clock.clone(),
            self.jobs.last().map(Arc::as_ref),
        )?);
        let site = self.console.as_ref().zip(settings.console.as_ref()).map(|(server, console)| {
            server.prepare(console, describe_repositories(&settings, path, console))
        });
        let site = site.transpose().map_err(ServeError::Console)?;
        Ok(Reload { settings, access, site, plans, jobs })
    }

    /// Lets attempts finish within the grace, and abandons the rest. A second signal shortens it.
    async fn stop(mut self, signals: &mut Signals) {
        self.monitor = None;
        if let Some(http) = &self.http {
            http.ready.store(false, Ordering::Release);
        }
        for running in self.runners.values() {
            running.directive.send_replace(RunnerDirective::Stop);
        }
        let tasks = self.runners.into_values().map(|running| running.task).chain(self.leaving);
        let runners = join_all(tasks).map(drop).shared();
        let grace = self.settings.stop_grace.0;
        let running = self.board.list_running();
        if !running.is_empty() {
            tracing::info!(
                ?running,
                up_to_seconds = grace.as_secs(),
                "stopping after the running backups finish"
            );
        }
        // Captures end last, so that history does not pause while a backup finishes.
        // Their wait for a turn is added to each timeout.
        let (began, turns) = (Instant::now(), self.captures.longest_stop_wait());
        let mut captures = pin!(self.captures.stop());
        let ended = async {
            timeout(grace, runners.clone()).await?;
            let left = grace.saturating_sub(began.elapsed());
            timeout(left.saturating_add(turns), captures.as_mut()).await
        };
        let in_time = tokio::select! {
            ended = ended => ended.is_ok(),
            () = signals.stop() => false,
        };
        if !in_time {
            tracing::warn!("jobs that are still running are abandoned");
            self.jobs.iter().for_each(|jobs| jobs.interrupt());
            let cleanup = (CLEANUP_GRACE + turns).saturating_add(self.release_timeout);
            let _ = timeout(cleanup, join(runners, captures)).await;
        }
        for task in &self.aborts {
            task.abort();
        }
        let hooks = join_all(std::mem::take(&mut self.hooks));
        if timeout(HOOKS_GRACE, hooks).await.is_err() {
            tracing::warn!("a hook was still running");
        }
        if let Some(http) = self.http {
            http.task.abort();
        }
    }
}

impl HttpTask {
    async fn start(
        settings: &Settings,
        board: &Arc<StatusBoard>,
    ) -> Result<Option<Self>, ServeError> {
        let Some(address) = settings.http.listen else { return Ok(None) };
        let access = Access::read(&settings.http)?;
        let server = Server::bind(address, board.clone()).await?;
        let (access, receiver) = watch::channel(access);
        let ready = server.ready();
        let listens = server.address().unwrap_or(address);
        tracing::info!(address = %listens, "listening");
        let task = tokio::spawn(server.serve(receiver));
        Ok(Some(Self { task, access, ready }))
    }
}

async fn start_console(
    settings: &Settings,
    path: &Path,
) -> Result<Option<ConsoleServer>, ServeError> {
    let Some(console) = &settings.console else { return Ok(None) };
    let options = describe_repositories(settings, path, console);
    match ConsoleServer::start(console, options).await {
        Ok(mut server) => {
            store_token(&mut server);
            print_url(&server);
            tracing::info!("console started");
            Ok(Some(server))
        }
        // Someone may be running `lifeboat console`, which must not stop the backups.
        Err(error @ HttpError::Listen { .. }) => {
            let help = "free the address or change console.listen, then restart";
            tracing::error!(error = one_line(&error), help, "continuing without the console");
            Ok(None)
        }
        Err(error) => Err(ServeError::Console(error)),
    }
}

/// A service's output goes to its journal, so a random token is only available from a file.
fn store_token(console: &mut ConsoleServer) {
    match console.store_token() {
        Ok(Some(path)) => tracing::info!(file = %path.display(), "stored the console's token"),
        Ok(None) => {}
        Err(error) => {
            let help = "set console.token-file, or LIFEBOAT_STATE_DIR to a writable directory";
            tracing::error!(%error, help, "cannot store the console's token, so nobody can log in");
        }
    }
}

fn print_url(console: &ConsoleServer) {
    // Backups do not depend on a reader of the output.
    let _ = writeln!(std::io::stdout(), "{}", console.url());
}

fn plan_clusters(settings: &Settings) -> Result<Vec<ClusterPlan>, ScheduleError> {
    let plan = |cluster: &ClusterSettings| {
        let verify = cluster.verify.as_ref();
        let scope = |it: &VerifySettings| {
            it.at.map_or(VerifyScope::Share(it.sample.of), VerifyScope::Chosen)
        };
        let verify = verify.map(|it| Ok((it.schedule()?, scope(it)))).transpose()?;
        Ok(ClusterPlan {
            cluster: cluster.name.clone(),
            repositories: cluster.repositories.clone(),
            schedule: (!cluster.is_watched()).then(|| cluster.schedule.schedule()).transpose()?,
            verify,
            drill: cluster.drill.as_ref().map(|it| it.schedule()).transpose()?,
            is_drill_best_effort: cluster.drill.as_ref().is_some_and(|drill| drill.best_effort),
            defragment: cluster.defragment.as_ref().map(|it| it.schedule()).transpose()?,
            prune: cluster.prune,
            attempts: settings.retries.attempts,
            first_wait: settings.retries.first_wait.0,
            longest_wait: settings.retries.longest_wait.0,
        })
    };
    settings.clusters.iter().map(plan).collect()
}
