//! Google Cloud Storage.

use super::{
    OperatorParts,
    cache::CredentialCache,
    signing::{SigningTransport, StoreCredential, StoreSigner, with_variable},
};
use crate::StoreError;
use opendal::{HttpTransporter, Operator, services::Gcs};
use reqsign_core::ProvideCredentialChain;
use reqsign_google::{
    Credential, DefaultCredentialProvider, FileCredentialProvider, RequestSigner,
};
use std::sync::Arc;

/// The OAuth scope of access tokens.
const SCOPE: &str = "https://www.googleapis.com/auth/devstorage.read_write";

pub(super) fn build_operator(parts: &OperatorParts<'_>) -> Result<Operator, StoreError> {
    let OperatorParts { location, endpoint, .. } = *parts;
    let mut gcs = Gcs::default().bucket(&location.bucket).root(&parts.root());
    if let Some(endpoint) = endpoint {
        gcs = gcs.endpoint(endpoint);
    }
    if let Some(class) = location.setting("storage-class") {
        gcs = gcs.default_storage_class(class);
    }
    let signer = (!parts.is_anonymous).then(|| build_signer(parts));
    let signing = SigningTransport { amend: |_| {}, signer, inner: parts.transport.clone() };
    parts.assemble(gcs.skip_signature(), HttpTransporter::new(signing))
}

fn build_signer(parts: &OperatorParts<'_>) -> Arc<StoreSigner<Credential>> {
    let chain = ProvideCredentialChain::new();
    // A file that cannot be used must not be replaced by the machine's own identity.
    let chain = match parts.location.setting("credential-file") {
        Some(file) => chain.push(FileCredentialProvider::new(file)),
        None => chain.push(DefaultCredentialProvider::new()),
    };
    let context = with_variable(parts.credential_context(), "GOOGLE_SCOPE", SCOPE);
    let cache = CredentialCache::new(parts, context, chain);
    StoreSigner::new(cache, RequestSigner::new("storage").with_scope(SCOPE))
}

impl StoreCredential for Credential {
    fn keys(&self) -> [Option<&str>; 3] {
        let account = self.service_account.as_ref();
        [
            account.map(|account| account.client_email.as_str()),
            account.map(|account| account.private_key.as_str()),
            self.token.as_ref().map(|token| token.access_token.as_str()),
        ]
    }
}
