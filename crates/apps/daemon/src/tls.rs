//! TLS, by rustls and ring alone: for calling webhooks, and for being called.

use etcd_live::LastUsable;
use rustls::{
    ClientConfig, RootCertStore, ServerConfig,
    server::{ClientHello, ResolvesServerCert},
    sign::CertifiedKey,
};
use settings::ServerTls;
use std::{
    path::PathBuf,
    sync::{Arc, Mutex, PoisonError},
};
use userfile::{
    name_of,
    pem::{PemError, read_certificates, read_private_key},
};

/// Why a certificate cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the message of each variant says what its fields are")]
pub enum TlsError {
    /// A file cannot be read, or holds something else.
    #[error(transparent)]
    Pem(#[from] PemError),
    /// Certificate and key do not go together, or are damaged inside.
    #[error("cannot use certificate {} with key {}", name_of(cert), name_of(key))]
    Pair { cert: PathBuf, key: PathBuf },
}

/// A client that trusts what the system trusts.
pub(crate) fn client_config() -> ClientConfig {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .expect("ring does the default versions")
        .with_root_certificates(roots)
        .with_no_client_auth()
}

/// A server with that certificate, which is read again for each connection.
pub(crate) fn server_config(tls: &ServerTls) -> Result<Arc<ServerConfig>, TlsError> {
    let certificate = ServerCertificate { files: tls.clone(), last: Mutex::default() };
    certificate.read()?;
    let config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .expect("ring does the default versions")
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(certificate));
    Ok(Arc::new(config))
}

#[derive(Debug)]
struct ServerCertificate {
    files: ServerTls,
    last: Mutex<LastUsable<Arc<CertifiedKey>>>,
}

impl ServerCertificate {
    fn read(&self) -> Result<Arc<CertifiedKey>, TlsError> {
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        last.update(read_pair(&self.files), |text| tracing::warn!("http.tls: {text}"))
    }
}

impl ResolvesServerCert for ServerCertificate {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.read().ok()
    }
}

fn read_pair(ServerTls { cert, key }: &ServerTls) -> Result<Arc<CertifiedKey>, TlsError> {
    CertifiedKey::from_der(read_certificates(cert)?, read_private_key(key)?, &provider())
        .map(Arc::new)
        .map_err(|_| TlsError::Pair { cert: cert.clone(), key: key.clone() })
}

fn provider() -> Arc<rustls::crypto::CryptoProvider> {
    Arc::new(userfile::tls::crypto_provider())
}
