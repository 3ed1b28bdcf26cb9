//! What `lifeboat capture-job` does in the pod of a schedule's Deployment.
//!
//! The pod has no API server token. The operator fetches its state from `/status`, and `/readyz`
//! keeps the previous pod of a rolling update running until this one has stored a segment.

use super::{in_operator::find_repository_id, parse_options};
use crate::{
    api::HistorySpec, backup::job::BackupRequest, failure::Failure, files::SecretFiles,
    help::in_objects, secrets::SecretContent,
};
use advice::Advice;
use axum::{Router, extract::State, http::StatusCode, routing::get};
use backup::Source;
use codec::Identities;
use history::capture::{CaptureJob, CaptureOptions};
use jiff::Timestamp;
use jobs::capture::{CaptureOwner, CaptureSummary, RecordedHistory, keep_capturing};
use repository::{ClusterName, Repository};
use serde::{Deserialize, Serialize};
use std::{
    hash::{DefaultHasher, Hash, Hasher},
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    path::Path,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};
use tokio::net::TcpListener;

/// How many warnings a pod keeps for the operator.
pub(super) const WARNINGS_MAX: usize = 10;

/// What a pod is to capture, and where to. It holds no secrets: those are mounted.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct CaptureRequest {
    pub(super) schedule_uid: String,
    pub(super) history: HistorySpec,
    pub(super) backup: BackupRequest,
}

/// The response to `/status`. Pod and operator may be of different versions.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct PodReport {
    /// Identifies the pod, whose address may have been reused.
    pub(super) schedule_uid: String,
    pub(super) warnings: Vec<(Timestamp, String)>,
    since: Timestamp,
    recorded: Option<RecordedHistory>,
    spool_bytes: u64,
    has_started: bool,
    has_stored: bool,
    error: Option<String>,
    start_failure: Option<String>,
    troubles: Vec<String>,
}

impl PodReport {
    pub(super) fn into_summary(self, options: &CaptureOptions) -> CaptureSummary {
        CaptureSummary {
            since: self.since,
            recorded: self.recorded,
            spool_bytes: self.spool_bytes,
            has_started: self.has_started,
            has_stored: self.has_stored,
            error: self.error,
            start_failure: self.start_failure,
            troubles: self.troubles,
            segment_age: options.segment_age,
            ..CaptureSummary::default()
        }
    }
}

#[derive(Clone)]
struct SharedReport(Arc<Mutex<PodReport>>);

impl SharedReport {
    fn lock(&self) -> MutexGuard<'_, PodReport> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

async fn status(State(report): State<SharedReport>) -> String {
    serde_json::to_string(&*report.lock()).expect("plain data")
}

async fn readyz(State(report): State<SharedReport>) -> StatusCode {
    match *report.lock() {
        PodReport { has_started: true, has_stored: true, error: None, .. } => StatusCode::OK,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    }
}

/// Captures history as `request` specifies until `stop`, and serves the state on `listen`.
pub async fn run_in_pod(
    request: &str,
    listen: SocketAddr,
    stop: impl Future<Output = ()>,
) -> Result<(), Failure> {
    let invalid = |why: String| {
        let remedy = "use the same image version as the operator";
        Failure::invalid(format!("invalid capture request: {why}"), remedy)
    };
    let CaptureRequest { schedule_uid, history, backup } =
        serde_json::from_str(request).map_err(|error| invalid(error.to_string()))?;
    let options = parse_options(&history).map_err(invalid)?;
    let cannot_listen = |error: std::io::Error| {
        let remedy = "check that no sidecar uses this port";
        Failure::of_setting(&format!("cannot listen on {listen}"), &error, remedy)
    };
    let listener = bind_listener(listen).await.map_err(cannot_listen)?;
    tracing::info!(address = %listener.local_addr().map_err(cannot_listen)?, "listening");
    let report = PodReport { schedule_uid, since: Timestamp::now(), ..PodReport::default() };
    let report = SharedReport(Arc::new(Mutex::new(report)));
    let router = Router::new().route("/status", get(status)).route("/readyz", get(readyz));
    let router = router.with_state(report.clone());
    tokio::spawn(jobs::http::answer(listener, move || (None, router.clone())));
    let segment_age = options.segment_age;
    let (files, survey_files) = Default::default();
    let capture = PodCapture { request: backup, options, report, files, survey_files };
    keep_capturing(capture, segment_age, stop).await;
    Ok(())
}

/// `[::]` accepts both IP families, but a node may have IPv6 disabled.
async fn bind_listener(address: SocketAddr) -> std::io::Result<TcpListener> {
    match TcpListener::bind(address).await {
        Err(_) if address.ip() == Ipv6Addr::UNSPECIFIED => {
            TcpListener::bind((Ipv4Addr::UNSPECIFIED, address.port())).await
        }
        bound => bound,
    }
}

struct PodCapture {
    request: BackupRequest,
    options: CaptureOptions,
    report: SharedReport,
    files: SecretFiles,
    /// Adding a file drops old ones, which a running capture may still need.
    survey_files: SecretFiles,
}

impl PodCapture {
    async fn make_job(&self) -> Result<CaptureJob, Failure> {
        let mut job = self.request.to_backup_job(&self.files, std::env::temp_dir())?;
        let (Source::Live { connector, endpoints }, Some(target)) = (job.source, job.targets.pop())
        else {
            return Err(Failure::invalid("the capture request names no etcd", ""));
        };
        let id = find_repository_id(self.request.repository.clone(), target.store.clone()).await?;
        Ok(CaptureJob {
            cluster: job.cluster,
            connector,
            endpoints,
            identities: Identities::none(),
            backup_options: backup::Options {
                spool_dir: job.options.spool_dir,
                hash_kv: job.options.hash_kv,
                known_repositories: [(target.name.clone(), id)].into(),
                ..backup::Options::default()
            },
            target,
            options: self.options.clone(),
            is_backup_pending: Default::default(),
            backup_slots: None,
        })
    }
}

impl CaptureOwner for PodCapture {
    async fn prepare_job(&self) -> Result<CaptureJob, String> {
        self.make_job().await.map_err(|failure| failure.text())
    }

    /// The kubelet updates mounted Secrets in place. Any other change replaces the pod.
    async fn digest_inputs(&self) -> Option<u64> {
        let BackupRequest { tls_folder, user_folder, store, .. } = &self.request;
        let folders = [tls_folder, user_folder, &store.credentials].map(Option::as_deref);
        let ca = store.ca.as_deref().and_then(Path::parent);
        let mut digest = DefaultHasher::new();
        for folder in folders.into_iter().flatten().chain(ca) {
            SecretContent::read_mounted(folder).ok()?.hash(&mut digest);
        }
        Some(digest.finish())
    }

    async fn open_repository(&self) -> Option<(Repository, ClusterName)> {
        let (store, _) = self.request.store.open_store(&self.survey_files).ok()?;
        let repository = match &self.request.repository {
            Some(known) => known.open(store).await.ok()?,
            None => Repository::open(store).await.ok()?,
        };
        Some((repository, self.request.cluster.parse().ok()?))
    }

    fn explain_failure(&self, error: &str, advice: &Advice) -> String {
        Failure::settings(error, in_objects(advice)).with_names_of(&self.files).text()
    }

    fn report_event(&self, text: &str, is_warning: bool) {
        if !is_warning {
            return tracing::info!("history: {text}");
        }
        tracing::warn!("history: {text}");
        let warnings = &mut self.report.lock().warnings;
        warnings.push((Timestamp::now(), text.to_owned()));
        warnings.drain(..warnings.len().saturating_sub(WARNINGS_MAX));
    }

    fn show_summary(&self, summary: CaptureSummary) {
        let report = &mut *self.report.lock();
        report.recorded = summary.recorded;
        report.spool_bytes = summary.spool_bytes;
        report.has_started = summary.has_started;
        report.has_stored = summary.has_stored;
        report.error = summary.error;
        report.start_failure = summary.start_failure;
        report.troubles = summary.troubles;
    }
}
