//! Tests what the daemon will do with a config file.

use crate::{sandbox::Service, service::UNIT};
use advice::FailureKind;
use jiff::Timestamp;
use settings::{
    ClusterSettings, Obstacle, ProbeScope, RequiredFiles, Settings, SettingsError, SettingsSummary,
    connect_to_cluster, spool_folder,
};
use std::{collections::BTreeSet, ffi::OsStr, path::Path, time::Duration};
use tokio::time::timeout;

/// How long a cluster may take to report its version.
const VERSION_TIMEOUT: Duration = Duration::from_secs(5);

/// How long all tests may take in the service's sandbox.
const PROBE_TIME_LIMIT: Duration = Duration::from_mins(2);

/// The result of testing a valid config file.
#[derive(serde::Serialize)]
pub struct ConfigCheck {
    /// The settings. Its notes include the failed tests.
    #[serde(flatten)]
    pub summary: SettingsSummary,
    /// Whether a failed test prevents backups.
    pub backups_would_fail: bool,
    /// The class of the failed tests that prevent backups, from which an exit code follows.
    #[serde(skip)]
    pub failure: Option<FailureKind>,
    /// The user that the tests ran as.
    pub tested_as: String,
    /// Whether they ran in the service's sandbox.
    pub tested_in_service: bool,
    /// Whether etcd and remote stores were skipped.
    pub offline: bool,
}

impl ConfigCheck {
    /// Validates the file, and runs the tests as the service if that uses the file. If the sandbox
    /// cannot be started, `on_no_sandbox` gets the reason, and the tests run in this process.
    pub async fn run(
        file: &Path,
        scope: ProbeScope,
        on_no_sandbox: impl Fn(String),
    ) -> Result<Self, SettingsError> {
        let config = Settings::load_with(file, RequiredFiles::All)?;
        let offline = scope == ProbeScope::Offline;
        let in_service = Service::using(file).and_then(|service| {
            let obstacles = probe_as(&service, file, offline).map_err(on_no_sandbox).ok()?;
            Some((obstacles, service.user().to_owned()))
        });
        let tested_in_service = in_service.is_some();
        let (obstacles, tested_as) = match in_service {
            Some(tested) => tested,
            None => (probe(&config, scope).await, current_user()),
        };
        let failure = classify_failure(&obstacles);
        let backups_would_fail = failure.is_some();
        let mut summary = config.summarize(Timestamp::now());
        summary.notes.extend(obstacles.into_iter().map(|obstacle| obstacle.message));
        Ok(Self { summary, backups_would_fail, failure, tested_as, tested_in_service, offline })
    }
}

/// A check reports "unreachable" only if waiting could make it pass.
fn classify_failure(obstacles: &[Obstacle]) -> Option<FailureKind> {
    let mut fatal = obstacles.iter().filter(|obstacle| obstacle.stops_backups).peekable();
    fatal.peek()?;
    Some(match fatal.all(|obstacle| obstacle.is_unreachable) {
        true => FailureKind::ClusterUnreachable,
        false => FailureKind::Failed,
    })
}

async fn probe(config: &Settings, scope: ProbeScope) -> Vec<Obstacle> {
    let mut obstacles = config.probe(scope).await;
    obstacles.extend(probe_drills(config, scope).await);
    obstacles
}

/// Has the service's own binary call [`probe_inside_service`].
fn probe_as(service: &Service, file: &Path, offline: bool) -> Result<Vec<Obstacle>, String> {
    let file = std::path::absolute(file).map_err(|error| error.to_string())?;
    let mut arguments = ["config", "check", "--in-service"].map(OsStr::new).to_vec();
    arguments.extend(offline.then_some(OsStr::new("--offline")));
    arguments.push(file.as_os_str());
    service.run(&arguments, PROBE_TIME_LIMIT)
}

/// Runs the tests inside the service's sandbox, where an unreadable file is one more obstacle.
pub async fn probe_inside_service(
    file: &Path,
    scope: ProbeScope,
) -> Result<Vec<Obstacle>, SettingsError> {
    let config = match load_inside_service(file) {
        Err(SettingsError::Read { source, .. }) => {
            return Ok(vec![format!("the service cannot read it: {source}").into()]);
        }
        config => config?,
    };
    let problems = config.find_problems(RequiredFiles::Daemon);
    if !problems.is_empty() {
        return Ok(problems.iter().map(|problem| problem.to_string().into()).collect());
    }
    let mut obstacles = probe(&config, scope).await;
    let is_optional = |at: &str| {
        at.starts_with("hooks") || at.contains(".drill.") || at.ends_with(".heartbeat-file")
    };
    let optional = config.check().into_iter().filter(|problem| is_optional(&problem.at));
    obstacles.extend(optional.map(|problem| Obstacle::minor(problem.to_string())));
    Ok(obstacles)
}

/// Reads the file as the service does, in its sandbox.
pub fn load_inside_service(file: &Path) -> Result<Settings, SettingsError> {
    let unreadable = |source| SettingsError::Read { path: file.to_owned(), source };
    let mut yaml = userfile::read_text(file).map_err(unreadable)?.to_string();
    // systemd gives the transient unit its own copy of the service's credentials.
    if let Ok(directory) = std::env::var("CREDENTIALS_DIRECTORY") {
        yaml = yaml.replace(&format!("/run/credentials/{UNIT}"), &directory);
    }
    Settings::parse(&yaml)
}

/// If the service uses the file, has it send a test message with its own user, sandbox and proxy.
pub fn notify_as_service(file: &Path) -> Option<Result<Vec<HookResult>, String>> {
    let service = Service::using(file)?;
    let file = std::path::absolute(file).ok()?;
    let arguments = ["config", "check", "--in-service", "--notify"].map(OsStr::new);
    Some(service.run(&[&arguments[..], &[file.as_os_str()]].concat(), PROBE_TIME_LIMIT))
}

/// What became of a test message.
#[derive(serde::Serialize, serde::Deserialize)]
pub struct HookResult {
    /// The hook's position in the file.
    pub hook: usize,
    /// Why it was not delivered.
    pub error: Option<String>,
}

/// Looks for the etcd binaries of scheduled drills, once for each `etcd` setting and version.
/// A best-effort drill may lack one.
async fn probe_drills(config: &Settings, scope: ProbeScope) -> Vec<Obstacle> {
    let start = |cluster: &ClusterSettings| {
        let etcd = cluster.drill.as_ref().filter(|drill| !drill.best_effort)?.etcd.clone();
        let connection = connect_to_cluster(cluster).ok().filter(|_| scope == ProbeScope::Online);
        let version = tokio::spawn(async move {
            let (connector, endpoints) = connection?;
            let choice = timeout(VERSION_TIMEOUT, etcd_live::choose(&connector, &endpoints)).await;
            Some(choice.ok()?.ok()?.candidates.first()?.status.version.clone())
        });
        Some((cluster.name.clone(), etcd, version))
    };
    let queries: Vec<_> = config.clusters.iter().filter_map(start).collect();
    let (mut obstacles, mut tested) = (Vec::new(), BTreeSet::new());
    for (cluster, etcd, version) in queries {
        let (version, spool) = (version.await.ok().flatten(), spool_folder(Some(config)));
        if tested.insert((etcd.clone(), version.clone()))
            && let Err(error) = drill::check_etcd(etcd, version.as_deref(), spool).await
        {
            let cure = "set `etcd` to a binary of the cluster's version";
            let message = format!("clusters.{cluster}.drill: {error}; {cure}");
            obstacles.push(Obstacle::minor(message));
        }
    }
    obstacles
}

/// The name of the effective user, or its ID if it is not a local account.
fn current_user() -> String {
    let id = rustix::process::geteuid().as_raw().to_string();
    let accounts = std::fs::read_to_string("/etc/passwd").unwrap_or_default();
    let account = accounts.lines().find(|line| line.split(':').nth(2) == Some(id.as_str()));
    account.and_then(|line| line.split(':').next()).map_or(id, str::to_owned)
}
