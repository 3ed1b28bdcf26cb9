//! Health, metrics and state over HTTP.
//!
//! | path | answer | token |
//! | --- | --- | --- |
//! | `/healthz` | 200 while the process works | no |
//! | `/readyz` | 200 when settings are read and runners started; 503 before, and while stopping | no |
//! | `/metrics` | Prometheus: OpenMetrics for who accepts it, else the older text format | yes, if there is one |
//! | `/status` | every cluster in every repository, JSON | yes, if there is one |
//!
//! Connections are bounded in number and time, so that nobody who can reach the port can stop a backup.

use crate::{board::StatusBoard, tls::TlsError};
use axum::{
    Router,
    extract::{Request, State},
    http::{HeaderMap, StatusCode, header},
    middleware::{Next, from_fn_with_state},
    response::{IntoResponse, Response},
    routing::get,
};
use jobs::http::{answer, metrics_response};
use settings::HttpSettings;
use std::{
    io,
    net::SocketAddr,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};
use tokio::{net::TcpListener, sync::watch};
use tokio_rustls::TlsAcceptor;
use userfile::Secret;

/// Who may come in. Read again when settings are.
#[derive(Clone)]
pub struct Access {
    tls: Option<TlsAcceptor>,
    token: Option<Secret>,
}

/// Why nothing can be served.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the message of each variant says what its fields are")]
pub enum HttpError {
    /// The address cannot be used.
    #[error("cannot listen on {address}")]
    Listen { address: SocketAddr, source: io::Error },
    /// The console would be reachable without encryption.
    #[error("{address} is reachable from other hosts, so the console requires TLS")]
    NeedsTls { address: SocketAddr },
    /// The token cannot be read.
    #[error("cannot read {}", userfile::name_of(path))]
    Token { path: PathBuf, source: io::Error },
    /// The certificate cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
}

impl Access {
    /// Reads the files that the settings name.
    pub fn read(http: &HttpSettings) -> Result<Self, HttpError> {
        let token = match &http.token_file {
            Some(path) => Some(
                Secret::read(path)
                    .map_err(|source| HttpError::Token { path: path.clone(), source })?,
            ),
            None => None,
        };
        let tls =
            http.tls.as_ref().map(crate::tls::server_config).transpose()?.map(TlsAcceptor::from);
        Ok(Self { tls, token })
    }
}

/// What the handlers of requests need.
#[derive(Clone)]
struct Served {
    board: Arc<StatusBoard>,
    ready: Arc<AtomicBool>,
    token: Option<Secret>,
}

/// A port that is open.
pub struct Server {
    listener: TcpListener,
    board: Arc<StatusBoard>,
    ready: Arc<AtomicBool>,
}

impl Server {
    /// Opens the port, but answers nothing yet.
    pub async fn bind(address: SocketAddr, board: Arc<StatusBoard>) -> Result<Self, HttpError> {
        let listener = TcpListener::bind(address).await;
        let listener = listener.map_err(|source| HttpError::Listen { address, source })?;
        Ok(Self { listener, board, ready: Arc::default() })
    }

    /// The address that it listens on, with the port that the system chose.
    pub fn address(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }

    /// The switch of what `/readyz` answers.
    pub fn ready(&self) -> Arc<AtomicBool> {
        self.ready.clone()
    }

    /// Serves until it is dropped. Each new connection is let in by the newest `access`.
    pub async fn serve(self, access: watch::Receiver<Access>) {
        let Self { listener, board, ready } = self;
        answer(listener, || {
            let Access { tls, token } = access.borrow().clone();
            let served = Served { board: board.clone(), ready: ready.clone(), token };
            (tls, router(served))
        })
        .await;
    }
}

fn router(served: Served) -> Router {
    Router::new()
        .route("/metrics", get(metrics))
        .route("/status", get(status))
        .route_layer(from_fn_with_state(served.clone(), with_token))
        .route("/healthz", get(async || "ok\n"))
        .route("/readyz", get(readyz))
        .with_state(served)
}

async fn metrics(State(served): State<Served>, headers: HeaderMap) -> impl IntoResponse {
    let now = jiff::Timestamp::now();
    served.board.renew_verdicts(now);
    let metrics = served.board.render_metrics(now);
    metrics_response(metrics, &headers)
}

async fn status(State(served): State<Served>) -> impl IntoResponse {
    served.board.renew_verdicts(jiff::Timestamp::now());
    let json = serde_json::to_string(&served.board.status_lines()).expect("plain data");
    ([(header::CONTENT_TYPE, "application/json")], json)
}

async fn readyz(State(served): State<Served>) -> (StatusCode, &'static str) {
    if served.ready.load(Ordering::Acquire) {
        (StatusCode::OK, "ok\n")
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "not ready\n")
    }
}

async fn with_token(
    State(served): State<Served>,
    headers: HeaderMap,
    request: Request,
    next: Next,
) -> Response {
    let Some(token) = &served.token else { return next.run(request).await };
    let given = headers.get(header::AUTHORIZATION).and_then(|v| v.to_str().ok());
    let given = given.and_then(|v| v.strip_prefix("Bearer ")).unwrap_or_default();
    if is_same(given.as_bytes(), token.reveal().as_bytes()) {
        next.run(request).await
    } else {
        (
            StatusCode::UNAUTHORIZED,
            [(header::WWW_AUTHENTICATE, "Bearer")],
            "a bearer token is required\n",
        )
            .into_response()
    }
}

/// Compares in a time that depends on lengths alone.
fn is_same(given: &[u8], wanted: &[u8]) -> bool {
    let differing = given.iter().zip(wanted).fold(0, |differing, (a, b)| differing | (a ^ b));
    std::hint::black_box(differing) == 0 && given.len() == wanted.len() && !wanted.is_empty()
}

#[cfg(test)]
mod tests;
