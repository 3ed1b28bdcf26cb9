//! Writes test data over gRPC, because each start of etcdctl costs about 25 ms of CPU.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use etcd_rpc::{Call, Channel, Code, RangeRequest};
use hyper_util::rt::TokioIo;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject};
use rustls::{ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsConnector;
use userfile::Secret;

use crate::client::{Client, PASSING_ERRORS};
use crate::wait::PATIENCE;

const TIMEOUT: Duration = Duration::from_secs(20);

/// The pause before a retry, and before the next endpoint is tried too.
const PAUSE: Duration = Duration::from_millis(100);

impl Client {
    /// Sends the requests in order, and retries while the cluster is unavailable. A repeated write
    /// may have been applied already, which costs a revision.
    #[track_caller]
    pub(crate) fn write<C: Call>(&self, requests: &[C]) {
        let run = || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(self.send_with_retries(requests))
        };
        // On its own thread, because the caller may be inside a runtime.
        let result = std::thread::scope(|scope| scope.spawn(run).join());
        if let Err(error) = result.expect("the writer does not panic") {
            panic!("cannot write to {:?}: {error:#}", self.endpoints);
        }
    }

    async fn send_with_retries<C: Call>(&self, mut requests: &[C]) -> Result<()> {
        let started = Instant::now();
        while let Err(error) = self.send(&mut requests).await {
            if is_rejection(&error) || started.elapsed() > PATIENCE {
                return Err(error);
            }
            sleep(PAUSE).await;
        }
        Ok(())
    }

    /// Removes each request from `requests` once it has succeeded.
    async fn send<C: Call>(&self, requests: &mut &[C]) -> Result<()> {
        let attempts = self.endpoints.iter().zip(0..).map(|(endpoint, index)| {
            Box::pin(async move {
                sleep(PAUSE * index).await;
                self.connect(endpoint).await
            })
        });
        let member = timeout(TIMEOUT, futures::future::select_ok(attempts)).await??.0;
        while let [request, rest @ ..] = *requests {
            timeout(TIMEOUT, member.call(request.clone())).await??;
            *requests = rest;
        }
        Ok(())
    }

    /// Returns once the member has served a read, so that no write goes to one that hangs.
    async fn connect(&self, endpoint: &str) -> Result<etcd_rpc::Client> {
        let address = endpoint.split_once("://").map_or(endpoint, |(_, address)| address);
        let server = Channel::from_shared(format!("http://{address}"))?;
        let channel = if endpoint.starts_with("https:") {
            let tcp = TcpStream::connect(address).await?;
            tcp.set_nodelay(true)?;
            let name = ServerName::from(tcp.peer_addr()?.ip());
            let mut stream = Some(TokioIo::new(self.load_tls()?.connect(name, tcp).await?));
            let once = move |_| std::future::ready(stream.take().ok_or("the connection was lost"));
            server.connect_with_connector(tower::service_fn(once)).await?
        } else {
            server.connect().await?
        };
        let member = etcd_rpc::Client::new(channel);
        if let Some((user, password)) = self.flag("--user=").ok().and_then(|it| it.split_once(':'))
        {
            member.log_in(user, &Secret::new(password.to_owned())).await?;
        }
        member.call(RangeRequest { key: b"no such key".to_vec(), ..Default::default() }).await?;
        Ok(member)
    }

    fn load_tls(&self) -> Result<TlsConnector> {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(self.flag("--cacert=")?)?)?;
        let chain = vec![CertificateDer::from_pem_file(self.flag("--cert=")?)?];
        let key = PrivateKeyDer::from_pem_file(self.flag("--key=")?)?;
        let provider = Arc::new(userfile::tls::crypto_provider());
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots);
        let mut config = builder.with_client_auth_cert(chain, key)?;
        config.alpn_protocols = vec![b"h2".to_vec()];
        Ok(Arc::new(config).into())
    }

    fn flag(&self, prefix: &str) -> Result<&str> {
        let value = self.flags.iter().rev().find_map(|flag| flag.strip_prefix(prefix));
        value.with_context(|| format!("the client has no flag {prefix}"))
    }
}

/// Whether etcd has rejected the request for a reason that waiting does not cure.
fn is_rejection(error: &anyhow::Error) -> bool {
    error.downcast_ref::<etcd_rpc::Status>().is_some_and(|status| {
        let is_passing = PASSING_ERRORS.iter().any(|words| status.message().contains(words));
        status.message().starts_with("etcdserver:")
            && status.code() != Code::Unavailable
            && !is_passing
    })
}
