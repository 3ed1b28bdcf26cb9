//! What `lifeboat capture-job` does in the pod of a schedule's Deployment.
//!
//! The pod has no API server token. The operator fetches its state from `/status`, and `/readyz`
//! keeps the previous pod of a rolling update running until this one has stored a segment.

use super::{in_operator::prepare_capture, parse_options};
use crate::{
    api::HistorySpec,
    backup::{job::BackupRequest, live::BackupTask},
    failure::Failure,
    files::SecretFiles,
    help::in_objects,
    secrets::SecretContent,
    store::known,
};
use advice::Advice;
use axum::{Router, extract::State, http::StatusCode, routing::get};
use history::capture::{CaptureJob, CaptureOptions};
use jiff::Timestamp;
use jobs::capture::{CaptureOwner, CaptureSummary, keep_capturing};
use repository::{ClusterName, Repository};
use serde::{Deserialize, Serialize};
use std::{
    hash::{DefaultHasher, Hash, Hasher},
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    path::Path,
};
use tokio::{net::TcpListener, sync::watch};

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
    #[serde(flatten)]
    pub(super) summary: CaptureSummary,
}

type SharedReport = watch::Sender<PodReport>;

async fn status(State(report): State<SharedReport>) -> String {
    serde_json::to_string(&*report.borrow()).expect("plain data")
}

async fn readyz(State(report): State<SharedReport>) -> StatusCode {
    match report.borrow().summary {
        CaptureSummary { has_started: true, has_stored: true, error: None, .. } => StatusCode::OK,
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
    let summary = CaptureSummary { since: Timestamp::now(), ..CaptureSummary::default() };
    let report = SharedReport::new(PodReport { schedule_uid, warnings: Vec::new(), summary });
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

impl CaptureOwner for PodCapture {
    async fn prepare_job(&self) -> Result<CaptureJob, String> {
        let job = self.request.to_backup_job(&self.files, std::env::temp_dir());
        let job = job.map_err(|failure| failure.text())?;
        let task = BackupTask { job, known: self.request.repository.clone() };
        prepare_capture(task, &self.options).await.map_err(|failure| failure.text())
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
        let repository =
            known::open_repository(self.request.repository.as_ref(), store).await.ok()?;
        let keys = self.request.read_writer_keys().ok()?;
        Some((repository.with_keys(&keys), self.request.cluster.parse().ok()?))
    }

    fn explain_failure(&self, error: &str, advice: &Advice) -> String {
        Failure::settings(error, in_objects(advice)).with_names_of(&self.files).text()
    }

    fn report_event(&self, text: &str, is_warning: bool) {
        if !is_warning {
            return tracing::info!("history: {text}");
        }
        tracing::warn!("history: {text}");
        self.report.send_modify(|PodReport { warnings, .. }| {
            warnings.push((Timestamp::now(), text.to_owned()));
            warnings.drain(..warnings.len().saturating_sub(WARNINGS_MAX));
        });
    }

    fn show_summary(&self, summary: CaptureSummary) {
        self.report.send_modify(|report| report.summary = summary);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{from_value, json};

    #[test]
    fn a_report_keeps_its_released_format() {
        let time = "2026-01-01T00:00:00Z";
        let released = json!({
            "schedule_uid": "u", "warnings": [[time, "w"]], "since": time, "spool_bytes": 7,
            "has_started": true, "has_stored": true, "error": "e", "start_failure": null,
            "troubles": ["t"],
            "recorded": {
                "earliest": null, "latest": { "revision": 9, "time": time }, "timeline": 1,
                "holes": 2, "damaged_ranges": 0, "unproved_revisions": 4, "verified_revision": 5,
            },
        });
        assert_eq!(json!(from_value::<PodReport>(released.clone()).unwrap()), released);
        assert!(!from_value::<PodReport>(json!({ "later": 1 })).unwrap().summary.has_started);
    }
}
