//! Requests that are corrected before they are signed.
//!
//! OpenDAL builds and signs a request in one step, and some of its requests are not as the provider documents them. A signed
//! request cannot be changed. So OpenDAL is told not to sign, and the transport does it, with the library that OpenDAL uses.

use http::request::Parts;
use opendal::{Buffer, Error, ErrorKind, HttpBody, HttpTransport, HttpTransporter};
use reqsign_core::{Context, OsEnv, Signer, SigningCredential};
use reqsign_file_read_tokio::TokioFileRead;

/// Where credentials are looked for: in variables, in files, and at services that are asked through `transport`.
pub(super) fn credential_context(transport: &HttpTransporter) -> Context {
    Context::new().with_env(OsEnv).with_file_read(TokioFileRead).with_http_send(transport.clone())
}

/// A transport that amends each request, signs it, and hands it on.
pub(super) struct SigningTransport<K: SigningCredential> {
    pub(super) amend: fn(&mut Parts),
    /// `None` for a store that is used anonymously.
    pub(super) signer: Option<Signer<K>>,
    pub(super) inner: HttpTransporter,
}

impl<K: SigningCredential> HttpTransport for SigningTransport<K> {
    async fn fetch(
        &self,
        request: http::Request<Buffer>,
    ) -> opendal::Result<http::Response<HttpBody>> {
        let (mut head, body) = request.into_parts();
        (self.amend)(&mut head);
        if let Some(signer) = &self.signer {
            signer.sign(&mut head, None).await.map_err(|error| {
                Error::new(ErrorKind::Unexpected, "cannot sign the request").set_source(error)
            })?;
        }
        self.inner.fetch(http::Request::from_parts(head, body)).await
    }
}
