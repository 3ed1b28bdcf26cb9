//! What this side brings to a connection: the authorities that it trusts, and its own certificate.

use advice::{Advice, advise};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::CryptoProvider;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use userfile::name_of;
use userfile::pem::{PemError, read_certificates, read_private_key};
use userfile::tls::{TrustedServer, is_version_1};

use super::curves::{SIGNATURE_ALGORITHMS, load_p521_key};
use crate::options::{Identity, TlsOptions};

/// gRPC runs on HTTP/2 only.
const ALPN_HTTP2: &[u8] = b"h2";

type Chain = Vec<CertificateDer<'static>>;

/// Why the TLS settings cannot be used; found before anything is sent. It has names of files, and nothing of their content.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the fields are named for what they hold")]
pub enum TlsSetupError {
    /// A file cannot be read, or holds something else.
    #[error(transparent)]
    Pem(#[from] PemError),
    /// An authority that cannot be used, such as one with a malformed certificate.
    #[error("cannot use a CA certificate in {}", name_of(path))]
    Authority { path: PathBuf, source: Box<rustls::Error> },
    /// The key is framed as one, but is damaged, or of a kind that TLS has no use for here.
    #[error(
        "the key {} is damaged, or is not an RSA, P-256, P-384, P-521 or Ed25519 key",
        name_of(path)
    )]
    Key { path: PathBuf },
    /// Certificate and key do not fit together.
    #[error("the key {} does not match the certificate {}", name_of(key), name_of(cert))]
    Mismatch { cert: PathBuf, key: PathBuf },
    /// Neither `--cacert` nor any root on this machine.
    #[error("this machine has no trusted CA certificates")]
    NoSystemRoots,
}

impl TlsSetupError {
    /// What to do about it.
    pub fn advice(&self) -> Advice {
        match self {
            Self::Pem(error) => error.advice(),
            Self::Authority { .. } => advise!("check the CA certificate" => Authority),
            Self::Key { .. } => advise!("copy the key again, or generate one of a supported type"),
            Self::Mismatch { .. } => advise!("specify a matching certificate and key"),
            Self::NoSystemRoots => advise!("specify the cluster's CA certificate" => Authority),
        }
    }
}

/// Reads the files and builds the configuration of all TLS connections.
pub(crate) fn client_config(options: &TlsOptions) -> Result<ClientConfig, TlsSetupError> {
    let verifier = read_verifier(options)?;
    Ok(build_config(verifier, options.identity.as_ref().map(read_identity).transpose()?))
}

fn provider() -> Arc<CryptoProvider> {
    Arc::new(CryptoProvider {
        signature_verification_algorithms: *SIGNATURE_ALGORITHMS,
        ..userfile::tls::crypto_provider()
    })
}

pub(super) fn read_verifier(
    options: &TlsOptions,
) -> Result<Arc<dyn ServerCertVerifier>, TlsSetupError> {
    if options.skip_verify {
        return Ok(Arc::new(AnyServer));
    }
    let (roots, given) = match &options.ca {
        Some(path) => authorities_in(path).map(|(roots, given)| (Arc::new(roots), given))?,
        None => (system_roots()?, Vec::new()),
    };
    Ok(Arc::new(TrustedServer::new(roots, given, provider()).expect("there is at least one root")))
}

pub(super) fn build_config(
    verifier: Arc<dyn ServerCertVerifier>,
    identity: Option<Arc<CertifiedKey>>,
) -> ClientConfig {
    let builder = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .expect("ring supports TLS 1.2 and 1.3")
        .dangerous()
        .with_custom_certificate_verifier(verifier);
    let mut config = match identity {
        None => builder.with_no_client_auth(),
        Some(identity) => {
            builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity)))
        }
    };
    config.alpn_protocols = vec![ALPN_HTTP2.to_vec()];
    config
}

fn authorities_in(path: &Path) -> Result<(RootCertStore, Chain), TlsSetupError> {
    let given = read_certificates(path)?;
    let mut roots = RootCertStore::empty();
    for authority in &given {
        roots.add(authority.clone()).map_err(|source| TlsSetupError::Authority {
            path: path.to_owned(),
            source: Box::new(source),
        })?;
    }
    Ok((roots, given))
}

/// Connections that are opened within a minute share one copy.
fn system_roots() -> Result<Arc<RootCertStore>, TlsSetupError> {
    static LOADED: Mutex<Option<(Instant, Arc<RootCertStore>)>> = Mutex::new(None);
    let mut loaded = LOADED.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some((_, roots)) = loaded.as_ref().filter(|it| it.0.elapsed() < Duration::from_mins(1)) {
        return Ok(roots.clone());
    }
    let mut roots = RootCertStore::empty();
    let (usable, _) =
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    if usable == 0 {
        return Err(TlsSetupError::NoSystemRoots);
    }
    Ok(loaded.insert((Instant::now(), Arc::new(roots))).1.clone())
}

/// Accepts any certificate. The handshake is still checked to be signed with that certificate's key.
#[derive(Debug)]
struct AnyServer;

impl AnyServer {
    /// webpki does not read the key of a certificate of X.509 version 1. Nothing is lost without that check, since whoever sits
    /// in the middle could show a certificate of their own anyway.
    fn pass_version_1(
        checked: Result<HandshakeSignatureValid, rustls::Error>,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        match checked {
            Err(error) if is_version_1(&error) => Ok(HandshakeSignatureValid::assertion()),
            checked => checked,
        }
    }
}

impl ServerCertVerifier for AnyServer {
    fn verify_server_cert(
        &self,
        _end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Self::pass_version_1(rustls::crypto::verify_tls12_signature(
            message,
            cert,
            dss,
            &SIGNATURE_ALGORITHMS,
        ))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Self::pass_version_1(rustls::crypto::verify_tls13_signature(
            message,
            cert,
            dss,
            &SIGNATURE_ALGORITHMS,
        ))
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        SIGNATURE_ALGORITHMS.supported_schemes()
    }
}

/// The client's certificate is sent as it is: only the server judges it. rustls itself would refuse one of X.509
/// version 1, which `openssl x509 -req` makes and etcd takes.
pub(super) fn read_identity(identity: &Identity) -> Result<Arc<CertifiedKey>, TlsSetupError> {
    let Identity { cert, key } = identity;
    let chain = read_certificates(cert)?;
    let der = read_private_key(key)?;
    // The library's error says no more, and its words are not ours to vouch for.
    let private = provider()
        .key_provider
        .load_private_key(der.clone_key())
        .ok()
        .or_else(|| load_p521_key(&der))
        .ok_or_else(|| TlsSetupError::Key { path: key.clone() })?;
    // A certificate has the public key in it, byte for byte, whatever its version.
    let belongs = private.public_key().is_none_or(|public| {
        chain
            .first()
            .is_some_and(|own| own.windows(public.len()).any(|part| part == public.as_ref()))
    });
    if !belongs {
        return Err(TlsSetupError::Mismatch { cert: cert.clone(), key: key.clone() });
    }
    Ok(Arc::new(CertifiedKey::new(chain, private)))
}
