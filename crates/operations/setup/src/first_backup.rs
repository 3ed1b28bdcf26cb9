//! Waits until the service itself has taken a backup, verified it and recorded history.

use crate::{
    SetupError, SetupWarning,
    service::{self, UNIT},
};
use etcd_live::http_get;
use jiff::Timestamp;
use serde::Deserialize;
use settings::{ClusterSettings, HISTORY_LAG_ALLOWED, Settings};
use std::{
    io,
    net::SocketAddr,
    path::PathBuf,
    time::{Duration, Instant},
};
use tokio::{net::TcpStream, time::timeout};
use userfile::Secret;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// By then, the service has started a backup that is due.
const CATCH_UP_DELAY: Duration = Duration::from_secs(10);

/// How long the service may take to start, and to record history. Backups have no time limit,
/// because the service reports a store or a member that stalls.
const STEP_TIMEOUT: Duration = Duration::from_mins(3);

/// One cluster in one repository, as the daemon's `/status` has it.
#[derive(Debug, Deserialize)]
struct ServiceStatus {
    cluster: String,
    repository: String,
    running: bool,
    #[serde(default)]
    requested: bool,
    last_success: Option<Timestamp>,
    verified: Option<Timestamp>,
    failing: Option<String>,
    error: Option<String>,
    backups_made: u64,
    verifications_made: u64,
    history: Option<HistoryStatus>,
}

impl ServiceStatus {
    /// Another host is writing to the repository, and the service retries.
    fn waits_for_lease(&self) -> bool {
        self.failing.as_deref() == Some("lease")
    }
}

#[derive(Debug, Deserialize)]
struct HistoryStatus {
    latest: Option<RestorablePoint>,
    error: Option<String>,
}

#[derive(Debug, Deserialize)]
struct RestorablePoint {
    time: Timestamp,
}

/// Watches the service's work on one cluster.
#[derive(Debug)]
pub(crate) struct ServiceMonitor {
    address: SocketAddr,
    token_file: Option<PathBuf>,
    cluster: ClusterSettings,
    /// The repositories that must work. Of the others, one is enough, because a site may be down.
    required: Vec<String>,
}

impl ServiceMonitor {
    pub(crate) fn new(
        settings: &Settings,
        cluster: &ClusterSettings,
        required: Vec<String>,
    ) -> Result<Self, SetupError> {
        let address = settings.http.listen.filter(|_| settings.http.tls.is_none());
        Ok(Self {
            address: address
                .filter(|address| address.port() != 0)
                .ok_or(SetupError::NoStatusPort)?,
            token_file: settings.http.token_file.clone(),
            cluster: cluster.clone(),
            required,
        })
    }

    /// Whether the running service reports an error, or does not respond.
    pub(crate) async fn reports_error(&self) -> bool {
        let has_error = |status: &ServiceStatus| {
            status.error.is_some() || status.history.as_ref().is_some_and(|h| h.error.is_some())
        };
        !self.fetch().await.is_ok_and(|all| !all.is_empty() && !all.iter().any(has_error))
    }

    /// Waits for a service that was just started, and asks it for a backup if none is due.
    /// Returns a warning for each repository that was not waited for.
    pub(crate) async fn wait(
        &self,
        is_interrupted: &dyn Fn() -> bool,
    ) -> Result<Vec<SetupWarning>, SetupError> {
        let process = service::property("MainPID")?;
        let (started, mut is_requested) = (Instant::now(), false);
        let mut deadline = Instant::now() + STEP_TIMEOUT;
        loop {
            if is_interrupted() {
                return Err(SetupError::Interrupted);
            }
            let response = self.fetch().await;
            // Checked after the request, so that no other process on that port is believed.
            if process == "0" || service::property("MainPID")? != process {
                return Err(SetupError::ServiceStopped { log: service::read_log() });
            }
            let waiting = match response {
                Ok(mut all) => {
                    let warnings = self.set_aside_failing(&mut all);
                    let is_idle = |status| self.needs_request(status, started.elapsed());
                    if !is_requested && all.iter().any(is_idle) {
                        service::systemctl(&["kill", "--kill-who=main", "--signal=USR1", UNIT])?;
                        is_requested = true;
                    }
                    if all.iter().any(|status| self.is_busy(status)) {
                        deadline = Instant::now() + STEP_TIMEOUT;
                    }
                    match self.find_unfinished(&all)? {
                        Some(waiting) => waiting,
                        None => return Ok(warnings),
                    }
                }
                Err(error) => failure("report its status", error.to_string()),
            };
            if Instant::now() > deadline {
                return Err(waiting);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Removes the repositories that fail and are not required, unless no other is left.
    fn set_aside_failing(&self, all: &mut Vec<ServiceStatus>) -> Vec<SetupWarning> {
        let is_dispensable = |status: &ServiceStatus| {
            status.error.is_some()
                && !status.waits_for_lease()
                && !self.required.contains(&status.repository)
        };
        if all.iter().all(is_dispensable) {
            return Vec::new();
        }
        let warn = |status: ServiceStatus| SetupWarning::RepositoryFails {
            name: status.repository,
            reason: status.error.unwrap_or_default(),
        };
        all.extract_if(.., |status| is_dispensable(status)).map(warn).collect()
    }

    /// The service takes and verifies a repository's first backup by itself. It must be asked if
    /// there are backups already, or if its schedule does not catch up.
    fn needs_request(&self, status: &ServiceStatus, elapsed: Duration) -> bool {
        let is_missing = match status.backups_made {
            0 => status.last_success.is_some() || elapsed > CATCH_UP_DELAY,
            _ => self.lacks_verification(status) && status.verified.is_some(),
        };
        is_missing && !status.running && !status.requested
    }

    /// Whether a backup is being taken, or the one that was taken is being verified.
    fn is_busy(&self, status: &ServiceStatus) -> bool {
        status.running || status.backups_made > 0 && self.lacks_verification(status)
    }

    fn lacks_verification(&self, status: &ServiceStatus) -> bool {
        self.cluster.verify.is_some() && status.verifications_made == 0
    }

    /// Returns the error to report if the wait ends now, or fails if waiting cannot help.
    fn find_unfinished(&self, all: &[ServiceStatus]) -> Result<Option<SetupError>, SetupError> {
        let timed_out = || format!("no progress in {} seconds", STEP_TIMEOUT.as_secs());
        if all.is_empty() {
            return Ok(Some(failure("take a backup", timed_out())));
        }
        for status in all {
            let task = if status.backups_made == 0 {
                "take a backup"
            } else if self.lacks_verification(status) {
                "verify its backup"
            } else {
                continue;
            };
            return match &status.error {
                Some(error) if !status.waits_for_lease() => Err(failure(task, error.clone())),
                error => Ok(Some(failure(task, error.clone().unwrap_or_else(timed_out)))),
            };
        }
        let Some(settings) = &self.cluster.history else { return Ok(None) };
        let oldest = Timestamp::now() - HISTORY_LAG_ALLOWED - settings.segment_age.0;
        let recording = self.cluster.history_repositories();
        for status in all.iter().filter(|status| recording.contains(&status.repository)) {
            let history = status.history.as_ref();
            let error = history.and_then(|history| history.error.clone());
            let latest = history.and_then(|history| history.latest.as_ref());
            if error.is_some() || latest.is_none_or(|latest| latest.time <= oldest) {
                return Ok(Some(failure("record history", error.unwrap_or_else(timed_out))));
            }
        }
        Ok(None)
    }

    async fn fetch(&self) -> io::Result<Vec<ServiceStatus>> {
        timeout(REQUEST_TIMEOUT, self.get("/readyz")).await??;
        let body = timeout(REQUEST_TIMEOUT, self.get("/status")).await??;
        let mut all: Vec<ServiceStatus> = serde_json::from_str(&body)?;
        all.retain(|status| status.cluster == self.cluster.name.as_str());
        Ok(all)
    }

    async fn get(&self, path: &str) -> io::Result<String> {
        let token = self.token_file.as_deref().map(Secret::read).transpose()?;
        let (host, bearer) =
            (self.address.to_string(), token.map(|it| format!("Bearer {}", it.reveal())));
        let mut headers = vec![("host", host.as_str())];
        headers.extend(bearer.as_deref().map(|it| ("authorization", it)));
        match http_get(TcpStream::connect(self.address).await?, path, &headers, usize::MAX).await? {
            (200, body) => Ok(body),
            (code, _) => Err(io::Error::other(format!("{path}: HTTP status {code}"))),
        }
    }
}

fn failure(task: &'static str, reason: String) -> SetupError {
    SetupError::ServiceFailed { task, reason }
}
