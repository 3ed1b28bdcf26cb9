//! The HTTPS server: loopback only, with a new certificate and token for each run.

use crate::{
    api::{Api, Reply},
    listing::Listing,
    objects::ApiWarning,
    request::{ApiError, Request},
};
use advice::{Advice, Explain, FailureKind};
use axum::{
    Router,
    body::{Body, Bytes},
    extract::{self, FromRequestParts, Path, State},
    http::{HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
    routing::any,
};
use base64::{
    Engine,
    prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD},
};
use futures::{StreamExt, stream};
use hyper_util::{
    rt::{TokioExecutor, TokioIo, TokioTimer},
    server::conn::auto,
    service::TowerToHyperService,
};
use inspect::{InspectError, View};
use ring::{hmac, rand::SystemRandom};
use rustls::{ServerConfig, pki_types::PrivatePkcs8KeyDer};
use serde_json::Value;
use std::{convert::Infallible, error::Error, io, net::Ipv4Addr, sync::Arc, time::Duration};
use tokio::{
    net::{TcpListener, TcpStream},
    task::spawn_blocking,
    time::{sleep, timeout},
};
use tokio_rustls::TlsAcceptor;
use userfile::Secret;

/// For a TLS handshake and for the head of a request.
const HEAD_TIMEOUT: Duration = Duration::from_secs(120);

/// The pause after a failed accept, such as when no file descriptor is left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(200);

/// Only access reviews have a body that is used.
const BODY_MAX: usize = 4 << 20;

const JSON: [(header::HeaderName, &str); 1] = [(header::CONTENT_TYPE, "application/json")];

/// How a point is served.
#[derive(Clone, Copy, Debug)]
pub struct ServerOptions {
    /// Whether Secret values are served instead of a placeholder.
    pub show_secrets: bool,
    /// Receives the warnings about a long list that arise after its headers were sent.
    pub warn: fn(&str),
    /// Is called for each response that lacks objects or their contents, because they are
    /// unreadable.
    pub on_incomplete: fn(),
}

/// Why the API cannot be served.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// The point is not that of one Kubernetes cluster.
    #[error(transparent)]
    Inspect(#[from] InspectError),
    /// No port can be opened.
    #[error("cannot listen on 127.0.0.1")]
    Listen(#[from] io::Error),
    /// Key generation failed.
    #[error("cannot create the API's certificate and token")]
    Credentials(#[source] Box<dyn Error + Send + Sync>),
}

impl Explain for ServeError {
    fn kind(&self) -> FailureKind {
        match self {
            Self::Inspect(error) => error.kind(),
            Self::Listen(_) | Self::Credentials(_) => FailureKind::Failed,
        }
    }

    fn advice(&self) -> Advice {
        match self {
            Self::Inspect(error) => error.advice(),
            Self::Listen(_) | Self::Credentials(_) => Advice::NONE,
        }
    }
}

/// A read-only Kubernetes API on a free loopback port.
pub struct Server {
    listener: TcpListener,
    url: String,
    shared: Arc<Shared>,
}

struct Shared {
    api: Api,
    credentials: Credentials,
    options: ServerOptions,
}

struct Credentials {
    tls: TlsAcceptor,
    certificate: String,
    token: Secret,
    /// Tokens are compared by their HMAC, which takes constant time.
    key: hmac::Key,
}

impl Credentials {
    fn generate() -> Result<Self, Box<dyn Error + Send + Sync>> {
        let pair = rcgen::generate_simple_self_signed([Ipv4Addr::LOCALHOST.to_string()])?;
        let key = PrivatePkcs8KeyDer::from(pair.signing_key.serialize_der());
        let provider = Arc::new(userfile::tls::crypto_provider());
        let config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(vec![pair.cert.der().clone()], key.into())?;
        let random = || {
            let bytes = ring::rand::generate::<[u8; 32]>(&SystemRandom::new());
            bytes.map(|bytes| bytes.expose()).map_err(|_| "the system has no random numbers")
        };
        Ok(Self {
            tls: Arc::new(config).into(),
            certificate: pair.cert.pem(),
            token: Secret::new(BASE64_URL_SAFE_NO_PAD.encode(random()?)),
            key: hmac::Key::new(hmac::HMAC_SHA256, &random()?),
        })
    }

    fn accepts(&self, authorization: Option<&HeaderValue>) -> bool {
        let expected = hmac::sign(&self.key, self.token.reveal().as_bytes());
        let token = authorization.and_then(|value| value.as_bytes().strip_prefix(b"Bearer "));
        token.is_some_and(|token| hmac::verify(&self.key, token, expected.as_ref()).is_ok())
    }
}

impl Server {
    /// Opens the port. Connections wait until [`Self::serve`] runs.
    pub async fn bind(view: View, options: ServerOptions) -> Result<Self, ServeError> {
        let api = Api::new(view, options.show_secrets)?;
        let credentials = Credentials::generate().map_err(ServeError::Credentials)?;
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let url = format!("https://{}", listener.local_addr()?);
        Ok(Self { listener, url, shared: Arc::new(Shared { api, credentials, options }) })
    }

    /// The server's URL.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// A kubeconfig for this server. It contains the token.
    pub fn kubeconfig(&self) -> Secret {
        let Credentials { certificate, token, .. } = &self.shared.credentials;
        let (url, token) = (&self.url, token.reveal());
        let certificate = BASE64_STANDARD.encode(certificate);
        // Without a namespace, kubectl in a Pod would use that Pod's.
        Secret::new(format!(
            r#"apiVersion: v1
kind: Config
current-context: lifeboat
contexts:
- name: lifeboat
  context:
    cluster: lifeboat
    user: lifeboat
    namespace: default
clusters:
- name: lifeboat
  cluster:
    server: {url}
    certificate-authority-data: {certificate}
users:
- name: lifeboat
  user:
    token: "{token}"
"#
        ))
    }

    /// Serves until the future is dropped.
    pub async fn serve(self) -> Infallible {
        let tls = self.shared.credentials.tls.clone();
        let router =
            Router::new().route("/{*path}", any(handle)).fallback(handle).with_state(self.shared);
        loop {
            match self.listener.accept().await {
                Ok((stream, _)) => drop(tokio::spawn(connect(stream, tls.clone(), router.clone()))),
                Err(_) => sleep(ACCEPT_PAUSE).await,
            }
        }
    }
}

async fn connect(stream: TcpStream, tls: TlsAcceptor, router: Router) {
    // Without this, each small response waits for a delayed acknowledgement.
    let _ = stream.set_nodelay(true);
    let Ok(Ok(stream)) = timeout(HEAD_TIMEOUT, tls.accept(stream)).await else { return };
    let mut server = auto::Builder::new(TokioExecutor::new()).http1_only();
    server.http1().timer(TokioTimer::new()).header_read_timeout(HEAD_TIMEOUT);
    // The client reports a broken connection.
    let _ = server.serve_connection(TokioIo::new(stream), TowerToHyperService::new(router)).await;
}

async fn handle(State(shared): State<Arc<Shared>>, request: extract::Request) -> Response {
    respond(shared, request).await.unwrap_or_else(|error| json(error.code, &error.to_status()))
}

async fn respond(shared: Arc<Shared>, request: extract::Request) -> Result<Response, ApiError> {
    let (mut head, body) = request.into_parts();
    if !shared.credentials.accepts(head.headers.get(header::AUTHORIZATION)) {
        return Err(ApiError::new(StatusCode::UNAUTHORIZED, "Unauthorized"));
    }
    let path = Path::<String>::from_request_parts(&mut head, &()).await;
    let body = axum::body::to_bytes(body, BODY_MAX).await.unwrap_or_default();
    let request = Request::new(&head, path.map(|path| path.0).unwrap_or_default(), body);
    let options = shared.options;
    let (mut response, warnings) = match blocking(move || shared.api.reply(&request)).await?? {
        Reply::Text(text) => (text.into_response(), Vec::new()),
        Reply::Json(value, warnings) => (json(StatusCode::OK, &value), warnings),
        Reply::List(listing) => stream_list(listing, options).await?,
    };
    for warning in report_warnings(warnings, options) {
        response.headers_mut().append(header::WARNING, warning_header(&warning));
    }
    Ok(response)
}

/// Reports an incomplete response, and returns the texts of the warnings.
fn report_warnings(warnings: Vec<ApiWarning>, options: ServerOptions) -> Vec<String> {
    if warnings.iter().any(|warning| warning.is_incomplete) {
        (options.on_incomplete)();
    }
    warnings.into_iter().map(|warning| warning.text).collect()
}

/// Reads the first chunk before the headers are sent, so that they can carry its warnings. The
/// other chunks are read as the client receives them.
async fn stream_list(
    listing: Box<Listing>,
    options: ServerOptions,
) -> Result<(Response, Vec<ApiWarning>), ApiError> {
    let read = |mut listing: Box<Listing>| blocking(move || (listing.next_chunk(), listing));
    let (first, mut listing) = read(listing).await?;
    let warnings = listing.take_warnings();
    let rest = stream::try_unfold(listing, move |mut listing| async move {
        if listing.is_finished() {
            let late = report_warnings(listing.take_warnings(), options);
            late.iter().for_each(|warning| (options.warn)(warning));
            // Nothing changes at a point, so a watch only has to stay open.
            if let Some(duration) = listing.watch_timeout() {
                sleep(duration).await;
            }
            return Ok(None);
        }
        let (chunk, listing) = read(listing).await.map_err(|e| io::Error::other(e.message))?;
        io::Result::Ok(Some((Bytes::from(chunk), listing)))
    });
    let body = Body::from_stream(stream::iter([Ok(Bytes::from(first))]).chain(rest));
    Ok(((JSON, body).into_response(), warnings))
}

/// Decoding takes CPU time, and decrypting can wait for a KMS plugin.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, ApiError> {
    let failed = |_| ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, "the request was aborted");
    spawn_blocking(work).await.map_err(failed)
}

fn json(code: StatusCode, value: &Value) -> Response {
    (code, JSON, value.to_string()).into_response()
}

/// A `Warning` header as in RFC 7234, which Kubernetes clients print.
fn warning_header(text: &str) -> HeaderValue {
    let printable = text.replace(|c: char| c != ' ' && !c.is_ascii_graphic(), "?");
    let quoted = printable.replace('\\', "\\\\").replace('"', "\\\"");
    HeaderValue::try_from(format!("299 - \"{quoted}\"")).expect("the text is printable ASCII")
}
