//! Reads the certificates that a port presents.
//!
//! The connection is closed as soon as they arrive. The port therefore needs no client certificate,
//! and etcd gets no TLS alert, which it would log as a certificate error.

use hosts::discover::host_of_url;
use rustls::{
    ClientConfig, ClientConnection, DigitallySignedStruct, Error, SignatureScheme,
    client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};
use userfile::tls::crypto_provider;

const TIMEOUT: Duration = Duration::from_secs(2);

/// The chain in DER. `url` may lack the scheme and the port.
pub(super) async fn read_chain(url: &str) -> Option<Vec<Vec<u8>>> {
    let recorder = Arc::new(Recorder::default());
    let _ = tokio::time::timeout(TIMEOUT, shake_hands(url, &recorder)).await;
    recorder.0.get().cloned()
}

async fn shake_hands(url: &str, recorder: &Arc<Recorder>) -> Option<()> {
    let address = url.trim_start_matches("https://").split('/').next()?;
    let host = host_of_url(&format!("https://{address}"))?;
    let port = address.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
    let config = ClientConfig::builder_with_provider(Arc::new(crypto_provider()));
    let config = config.with_safe_default_protocol_versions().ok()?.dangerous();
    let config = config.with_custom_certificate_verifier(recorder.clone()).with_no_client_auth();
    let mut tls = ClientConnection::new(Arc::new(config), host.clone().try_into().ok()?).ok()?;
    let port = port.unwrap_or(etcd_live::DEFAULT_PORT);
    let mut socket = TcpStream::connect((host, port)).await.ok()?;
    // The recorder ends this loop with an error.
    loop {
        let mut bytes = Vec::new();
        tls.write_tls(&mut bytes).ok()?;
        socket.write_all(&bytes).await.ok()?;
        let mut bytes = [0; 1024];
        let length = socket.read(&mut bytes).await.ok().filter(|length| *length > 0)?;
        let mut unread = &bytes[..length];
        while !unread.is_empty() {
            tls.read_tls(&mut unread).ok().filter(|length| *length > 0)?;
            tls.process_new_packets().ok()?;
        }
    }
}

/// Keeps the server's certificates, and accepts none.
#[derive(Debug, Default)]
struct Recorder(OnceLock<Vec<Vec<u8>>>);

impl ServerCertVerifier for Recorder {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let chain = [leaf].into_iter().chain(intermediates);
        self.0.get_or_init(|| chain.map(|der| der.to_vec()).collect());
        Err(Error::HandshakeNotComplete)
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(Error::HandshakeNotComplete)
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(Error::HandshakeNotComplete)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let mut schemes = crypto_provider().signature_verification_algorithms.supported_schemes();
        schemes.push(SignatureScheme::ECDSA_NISTP521_SHA512);
        schemes
    }
}
