//! How requests reach a remote store: one HTTP client per store, its trust, its patience.
//!
//! * TLS is rustls with the `ring` provider, given to this client and not to the process. Trusted are this machine's
//!   authorities and the `ca` of the store.
//! * A certificate that is not trusted is not tried again; other failures of the way are, by OpenDAL's retries.
//! * A store that has never answered is [waited for](super::contact) less long than one that has.
//! * Machines of a cloud find credentials at addresses that answer at once or, elsewhere, never. Such a
//!   request gets two seconds, and after a failure none for a minute.

mod large_body;
mod pages;

pub(super) use large_body::Uploads;
pub(super) use pages::stop_at_repeated_page;

use super::{
    StoreError,
    contact::{QUIET, StoreContact},
    destinations::{BlockedHosts, METADATA_HOSTS},
    options::BucketLocation,
};
use hyper_util::client::proxy::matcher::Matcher;
use opendal::{Buffer, Error, ErrorKind, HttpBody, HttpTransport, HttpTransporter};
use opendal_http_transport_reqwest::ReqwestTransport;
use reqwest::{
    dns::{Addrs, Name, Resolve, Resolving},
    redirect::Policy,
};
use std::{
    cell::RefCell,
    net::ToSocketAddrs,
    path::Path,
    pin::pin,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};
use tokio::{
    sync::Semaphore,
    task::{JoinSet, spawn_blocking},
};
use userfile::tls::TrustedServer;

/// How long until a host that does not answer at all counts as gone.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Connections of a burst of requests that has ended serve the next one. The captures of a busy
/// daemon share a client, and their bursts have hundreds of requests.
const IDLE_CONNECTIONS_MAX: usize = 512;

/// A request fails if the server closes its idle connection at that moment, as MinIO does after
/// 30 s. This is well below that, and above the default interval between history segments.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);

/// How long a metadata service is waited for: it is on the same machine.
const METADATA_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a metadata service that did not answer is not asked again.
const METADATA_PAUSE: Duration = Duration::from_secs(60);

/// The DER encoding of that extension's OID.
const SUBJECT_ALT_NAME: &[u8] = b"\x06\x03\x55\x1d\x11";

tokio::task_local! {
    static LAST_HEADERS: RefCell<http::HeaderMap>;
}

/// Runs a request, and gives back the headers of the store's last answer besides: OpenDAL keeps those to itself that tell
/// of locks and versions.
pub(super) async fn with_headers<T>(request: impl Future<Output = T>) -> (T, http::HeaderMap) {
    let listening = async {
        let done = request.await;
        (done, LAST_HEADERS.with(RefCell::take))
    };
    LAST_HEADERS.scope(RefCell::default(), listening).await
}

/// The transport for a store, which waits `patience` for each answer.
pub(super) fn build_transport(
    location: &BucketLocation,
    patience: Duration,
    contact: Arc<StoreContact>,
    uploads: Arc<Uploads>,
    blocked: BlockedHosts,
) -> Result<HttpTransporter, StoreError> {
    let tls = build_tls_config(location)?;
    let resolver = Arc::new(BoundedResolver { lookups: Arc::new(Semaphore::new(2)), blocked });
    let build = |builder: reqwest::ClientBuilder| {
        let redirects = Policy::custom(move |attempt| match blocked.check_url(attempt.url()) {
            Ok(()) => Policy::default().redirect(attempt),
            Err(error) => attempt.error(error),
        });
        builder
            .tls_backend_preconfigured(tls.clone())
            .http1_only()
            .dns_resolver(resolver.clone())
            .redirect(redirects)
            .connect_timeout(CONNECT_TIMEOUT)
            .pool_max_idle_per_host(IDLE_CONNECTIONS_MAX)
            .pool_idle_timeout(IDLE_TIMEOUT)
            .user_agent(concat!("lifeboat/", env!("CARGO_PKG_VERSION")))
            .build()
            .map_err(|e| location.bad_setting("endpoint", e.without_url().to_string()))
    };
    Ok(HttpTransporter::new(StoreTransport {
        inner: ReqwestTransport::new(build(reqwest::Client::builder().read_timeout(patience))?),
        uploader: large_body::Uploader {
            client: build(reqwest::Client::builder())?,
            patience,
            uploads,
        },
        proxies: Matcher::from_system(),
        contact,
        blocked,
        metadata_failed: Mutex::new(None),
    }))
}

/// Limits lookups, per store and in total. One that hangs keeps its thread in the blocking pool.
struct BoundedResolver {
    lookups: Arc<Semaphore>,
    blocked: BlockedHosts,
}

impl Resolve for BoundedResolver {
    fn resolve(&self, name: Name) -> Resolving {
        static ALL_STORES: Semaphore = Semaphore::const_new(8);
        // In a task, because a request that is not being polled would keep its permit.
        let (store, mut task) = (self.lookups.clone(), JoinSet::new());
        task.spawn(async move {
            let turn = (store.acquire_owned().await, ALL_STORES.acquire().await);
            let lookup = spawn_blocking(move || {
                let _turn = turn;
                (name.as_str(), 0).to_socket_addrs()
            });
            lookup.await?
        });
        let blocked = self.blocked;
        Box::pin(async move {
            let addresses = task.join_next().await.expect("one task was spawned")??;
            for address in addresses.as_slice() {
                blocked.check_address(address.ip())?;
            }
            let addresses: Addrs = Box::new(addresses);
            Ok(addresses)
        })
    }
}

fn build_tls_config(location: &BucketLocation) -> Result<rustls::ClientConfig, StoreError> {
    let mut roots = rustls::RootCertStore::empty();
    // Authorities that cannot be read or parsed are not trusted, which is all there is to say.
    let mut servers = rustls_native_certs::load_native_certs().certs;
    roots.add_parsable_certificates(servers.iter().cloned());
    // Only a certificate with a subjectAltName can be a server's, and the others would waste
    // memory.
    servers.retain(|der| der.windows(SUBJECT_ALT_NAME.len()).any(|it| it == SUBJECT_ALT_NAME));
    if let Some(file) = location.setting("ca") {
        let unreadable = |error: userfile::pem::PemError| {
            let cause = std::error::Error::source(&error).map(|cause| format!(": {cause}"));
            location.bad_setting("ca", format!("{error}{}", cause.unwrap_or_default()))
        };
        let given = userfile::pem::read_certificates(Path::new(file)).map_err(unreadable)?;
        for certificate in given {
            let unusable = |_| {
                let file = userfile::name_of(Path::new(file));
                location.bad_setting("ca", format!("{file}: contains an invalid CA certificate"))
            };
            roots.add(certificate.clone()).map_err(unusable)?;
            servers.push(certificate);
        }
    }
    let provider = Arc::new(userfile::tls::crypto_provider());
    let builder = rustls::ClientConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()
        .expect("ring knows these versions");
    let builder = match TrustedServer::new(Arc::new(roots), servers, provider) {
        Some(verifier) => builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier)),
        None => builder.with_root_certificates(rustls::RootCertStore::empty()),
    };
    Ok(builder.with_no_client_auth())
}

struct StoreTransport {
    inner: ReqwestTransport,
    uploader: large_body::Uploader,
    /// The same rules as the clients have.
    proxies: Matcher,
    contact: Arc<StoreContact>,
    blocked: BlockedHosts,
    metadata_failed: Mutex<Option<Instant>>,
}

impl HttpTransport for StoreTransport {
    async fn fetch(
        &self,
        request: http::Request<Buffer>,
    ) -> opendal::Result<http::Response<HttpBody>> {
        // The client parses the address in the same way, and sends nothing if that fails.
        if let Ok(url) = request.uri().to_string().parse()
            && let Err(error) = self.blocked.check_url(&url)
        {
            return Err(Error::new(ErrorKind::ConfigInvalid, error.to_string()));
        }
        let host = request.uri().host().unwrap_or_default();
        if METADATA_HOSTS.contains(&host) {
            return self.send_to_metadata_service(request).await;
        }
        let uri = request.uri().clone();
        let mut response = self.send_to_store(request).await?;
        if response.status().is_success() {
            pages::count_response(&uri)?;
        }
        // Nobody listens to most requests.
        let _ = LAST_HEADERS.try_with(|last| last.replace(response.headers().clone()));
        // OpenDAL sorts only 403 as a refusal.
        if response.status() == http::StatusCode::UNAUTHORIZED {
            *response.status_mut() = http::StatusCode::FORBIDDEN;
        }
        Ok(response)
    }
}

impl StoreTransport {
    /// Sends a request to the store, and tells if it has to be waited for.
    async fn send_to_store(
        &self,
        request: http::Request<Buffer>,
    ) -> opendal::Result<http::Response<HttpBody>> {
        let proxy = self.proxies.intercept(request.uri()).map(|proxy| server_of(proxy.uri()));
        let mut place = server_of(request.uri());
        place.extend(proxy.iter().map(|proxy| format!(" through the proxy {proxy}")));
        self.contact.note_proxy(proxy);
        let is_first = self.contact.note_request();
        let mut asked = pin!(async {
            match request.body().len() > large_body::PIECE_BYTES {
                true => Box::pin(self.uploader.send(request)).await,
                false => self.inner.fetch(request).await,
            }
        });
        let answer = match is_first {
            false => asked.await,
            true => match tokio::time::timeout(QUIET, &mut asked).await {
                Ok(answer) => answer,
                Err(_) => {
                    self.contact.report_waiting(place.clone(), None);
                    asked.await
                }
            },
        };
        match answer {
            Ok(response) => {
                self.contact.note_answer();
                Ok(response)
            }
            Err(error) if self.uploader.uploads.is_cancelled() => Err(error.set_permanent()),
            Err(error) if is_distrust(&error) || self.contact.is_given_up() => {
                Err(error.set_permanent())
            }
            Err(error) => {
                self.contact.report_waiting(place, Some(root_cause(&error)));
                Err(error)
            }
        }
    }

    async fn send_to_metadata_service(
        &self,
        request: http::Request<Buffer>,
    ) -> opendal::Result<http::Response<HttpBody>> {
        let failed = || self.metadata_failed.lock().unwrap_or_else(PoisonError::into_inner);
        let absent =
            || Error::new(ErrorKind::Unexpected, "no response from the instance metadata service");
        if failed().is_some_and(|at| at.elapsed() < METADATA_PAUSE) {
            return Err(absent());
        }
        match tokio::time::timeout(METADATA_TIMEOUT, self.inner.fetch(request)).await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(e)) => {
                *failed() = Some(Instant::now());
                Err(e.set_permanent())
            }
            Err(_) => {
                *failed() = Some(Instant::now());
                Err(absent())
            }
        }
    }
}

/// Where a request goes; nothing of what it asks for, which can be signed.
fn server_of(uri: &http::Uri) -> String {
    let authority = uri.authority().map_or("", |authority| authority.as_str());
    format!("{}://{authority}", uri.scheme_str().unwrap_or("http"))
}

/// The innermost cause, which names no request.
fn root_cause(error: &Error) -> String {
    let cause = advice::root_cause(error);
    if cause.is::<Error>() || cause.is::<reqwest::Error>() {
        return "no response".to_owned();
    }
    cause.to_string()
}

/// Whether the other side's certificate is the reason.
fn is_distrust(error: &Error) -> bool {
    advice::error_chain(error).any(|error| {
        // rustls hides in an io::Error, which does not show it as its source.
        let hidden = error.downcast_ref::<std::io::Error>().and_then(std::io::Error::get_ref);
        let tls = match hidden {
            Some(hidden) => hidden.downcast_ref::<rustls::Error>(),
            None => error.downcast_ref::<rustls::Error>(),
        };
        matches!(tls, Some(rustls::Error::InvalidCertificate(_)))
    })
}
