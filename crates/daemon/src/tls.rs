//! TLS, by rustls and ring alone: for calling webhooks, and for being called.

use rustls::{ClientConfig, RootCertStore, ServerConfig};
use settings::ServerTls;
use std::{path::PathBuf, sync::Arc};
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

/// A server with that certificate.
pub(crate) fn server_config(tls: &ServerTls) -> Result<Arc<ServerConfig>, TlsError> {
    let chain = read_certificates(&tls.cert)?;
    let key = read_private_key(&tls.key)?;
    let config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .expect("ring does the default versions")
        .with_no_client_auth()
        .with_single_cert(chain, key)
        .map_err(|_| TlsError::Pair { cert: tls.cert.clone(), key: tls.key.clone() })?;
    Ok(Arc::new(config))
}

fn provider() -> Arc<rustls::crypto::CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}
