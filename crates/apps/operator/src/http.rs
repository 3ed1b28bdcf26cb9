//! Health checks and metrics over HTTP.
//!
//! | path | answer |
//! | --- | --- |
//! | `/healthz` | 200 while the process works |
//! | `/readyz` | 200 while it leads or waits to lead; 503 before, while stopping, and while its watches do not work |
//! | `/metrics` | metrics for Prometheus |
//! | `/restores/…` | an encrypted snapshot for the pod of a restore |
//!
//! Connections are limited in number and time, like those of the daemon.

use crate::{context::OperatorContext, restore::transfer};
use axum::{
    Router,
    extract::{Path, State},
    http::{HeaderMap, StatusCode},
    response::IntoResponse,
    routing::get,
};
use std::{
    io,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Instant,
};
use tokio::{net::TcpListener, task::AbortHandle};

#[derive(Clone)]
struct HttpState {
    context: Arc<OperatorContext>,
    ready: Arc<AtomicBool>,
}

/// The HTTP server. It stops when this value is dropped.
pub(crate) struct HttpServer {
    ready: Arc<AtomicBool>,
    task: AbortHandle,
}

impl HttpServer {
    /// Opens the port and starts to answer.
    pub(crate) async fn start(
        address: SocketAddr,
        context: Arc<OperatorContext>,
    ) -> io::Result<Self> {
        let listener = TcpListener::bind(address).await?;
        tracing::info!(address = %listener.local_addr()?, "listening");
        let ready = Arc::new(AtomicBool::new(false));
        let served = HttpState { context, ready: ready.clone() };
        let router = Router::new()
            .route("/healthz", get(async || "ok\n"))
            .route("/readyz", get(readyz))
            .route("/metrics", get(metrics))
            .route(transfer::ROUTE, get(send_snapshot))
            .with_state(served);
        let task = tokio::spawn(jobs::http::answer(listener, move || (None, router.clone())));
        Ok(Self { ready, task: task.abort_handle() })
    }

    /// Sets what `/readyz` answers from now on.
    pub(crate) fn set_ready(&self, ready: bool) {
        self.ready.store(ready, Ordering::Release);
    }
}

impl Drop for HttpServer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn readyz(State(served): State<HttpState>) -> (StatusCode, String) {
    let is_ready = served.ready.load(Ordering::Acquire);
    match (is_ready, served.context.watches.current_problem(Instant::now())) {
        (true, None) => (StatusCode::OK, "ok\n".to_owned()),
        (true, Some(why)) => (StatusCode::SERVICE_UNAVAILABLE, format!("not ready: {why}\n")),
        (false, _) => (StatusCode::SERVICE_UNAVAILABLE, "not ready\n".to_owned()),
    }
}

async fn send_snapshot(
    State(served): State<HttpState>,
    Path(path): Path<[String; 3]>,
) -> impl IntoResponse {
    transfer::serve(&served.context, &path).await
}

async fn metrics(State(served): State<HttpState>, headers: HeaderMap) -> impl IntoResponse {
    let text = served.context.metrics.encode_all();
    jobs::http::metrics_response(text, &headers)
}
