//! Verifies TLS servers against the certificates that a user trusts.

use rustls::{
    CertificateError, DigitallySignedStruct, OtherError, RootCertStore, SignatureScheme,
    client::{
        WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_name,
    },
    crypto::CryptoProvider,
    server::ParsedCertificate,
};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use std::sync::Arc;

/// The cryptography of all TLS connections.
#[expect(
    deprecated,
    reason = "the replacement, aws-lc-rs, would be a second C library next to ring"
)]
pub fn crypto_provider() -> rustls::crypto::CryptoProvider {
    rustls::crypto::ring::default_provider()
}

/// Trusts the certificates that the roots have signed, and the `given` certificates themselves.
///
/// Go and OpenSSL accept a server whose own certificate is trusted, but webpki requires a separate
/// CA.
#[derive(Debug)]
pub struct TrustedServer {
    chain: Arc<WebPkiServerVerifier>,
    given: Vec<CertificateDer<'static>>,
}

impl TrustedServer {
    /// Returns `None` if there is no root.
    pub fn new(
        roots: Arc<RootCertStore>,
        given: Vec<CertificateDer<'static>>,
        provider: Arc<CryptoProvider>,
    ) -> Option<Self> {
        let chain = WebPkiServerVerifier::builder_with_provider(roots, provider).build().ok()?;
        Some(Self { chain, given })
    }
}

impl ServerCertVerifier for TrustedServer {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        self.chain
            .verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now)
            .or_else(|error| {
                // webpki looks at the dates before it looks for who signed, and rustls at the name
                // after that.
                if is_about_trust(&error) && self.given.contains(end_entity) {
                    verify_server_name(&ParsedCertificate::try_from(end_entity)?, server_name)?;
                    return Ok(ServerCertVerified::assertion());
                }
                Err(error)
            })
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.chain.verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.chain.verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chain.supported_verify_schemes()
    }
}

/// Whether nothing but the signature speaks against a certificate.
fn is_about_trust(error: &rustls::Error) -> bool {
    use CertificateError::{BadSignature, UnknownIssuer};
    matches!(error, rustls::Error::InvalidCertificate(UnknownIssuer | BadSignature))
        || is_authority_as_server(error)
}

/// Whether a server shows an authority's certificate as its own, as `openssl req -x509` makes one.
pub fn is_authority_as_server(error: &rustls::Error) -> bool {
    matches!(find_webpki_error(error), Some(webpki::Error::CaUsedAsEndEntity))
}

/// Whether a server's certificate is of X.509 version 1, as `openssl x509 -req` makes one.
pub fn is_version_1(error: &rustls::Error) -> bool {
    matches!(find_webpki_error(error), Some(webpki::Error::UnsupportedCertVersion))
}

fn find_webpki_error(error: &rustls::Error) -> Option<&webpki::Error> {
    match error {
        rustls::Error::InvalidCertificate(CertificateError::Other(OtherError(inner))) => {
            inner.downcast_ref()
        }
        _ => None,
    }
}
