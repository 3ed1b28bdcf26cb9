//! Azure Blob Storage.

use super::{
    OperatorParts, read_variable,
    signing::{SigningTransport, credential_context},
};
use crate::{Secret, StoreError};
use http::{HeaderValue, header::CONTENT_LENGTH, request::Parts};
use opendal::{Buffer, HttpBody, HttpTransport, HttpTransporter, Operator, services::Azblob};
use reqsign_azure_storage::{
    Credential, DefaultCredentialProvider, RequestSigner, StaticCredentialProvider,
};
use reqsign_core::{ProvideCredentialChain, Signer, hash::base64_decode};

/// The version of Azure's protocol that OpenDAL speaks.
const PROTOCOL_VERSION: &str = "2022-11-02";

pub(super) fn build_operator(parts: &OperatorParts<'_>) -> Result<Operator, StoreError> {
    let azblob = configure_container(parts)?;
    let azblob = match parts.is_anonymous {
        true => azblob.skip_signature(),
        false => azblob.credential_provider_chain(build_credential_chain(parts)?),
    };
    parts.assemble(azblob, parts.transport.clone())
}

/// Builds an operator that reads the index tags of a blob in place of its content. OpenDAL has no call for them.
pub(super) fn build_tag_reader(parts: &OperatorParts<'_>) -> Result<Operator, StoreError> {
    let context = credential_context(&parts.transport);
    let signer = match parts.is_anonymous {
        true => None,
        false => Some(Signer::new(context, build_credential_chain(parts)?, RequestSigner::new())),
    };
    let inner = HttpTransporter::new(BufferingTransport(parts.transport.clone()));
    let signing = SigningTransport { amend: ask_for_tags, signer, inner };
    parts.assemble(configure_container(parts)?.skip_signature(), HttpTransporter::new(signing))
}

fn ask_for_tags(request: &mut Parts) {
    let uri = format!("{}?comp=tags", request.uri);
    request.uri = uri.parse().expect("a URI stays one with this query");
    request.headers.insert("x-ms-version", HeaderValue::from_static(PROTOCOL_VERSION));
}

/// Reads each answer whole and states its length. Tags may come in chunks, and OpenDAL reads nothing of unknown length.
struct BufferingTransport(HttpTransporter);

impl HttpTransport for BufferingTransport {
    async fn fetch(
        &self,
        request: http::Request<Buffer>,
    ) -> opendal::Result<http::Response<HttpBody>> {
        let (mut head, body) = self.0.send(request).await?.into_parts();
        head.headers.insert(CONTENT_LENGTH, body.len().into());
        let body = HttpBody::new(futures::stream::iter([Ok(body)]), None);
        Ok(http::Response::from_parts(head, body))
    }
}

fn configure_container(parts: &OperatorParts<'_>) -> Result<Azblob, StoreError> {
    let location = parts.location;
    let endpoint = match (parts.endpoint, find_account(parts)) {
        (Some(endpoint), _) => endpoint.to_owned(),
        (None, Some(account)) => format!("https://{account}.blob.core.windows.net"),
        (None, None) => {
            return Err(location.bad_setting("account", "required unless an endpoint is set"));
        }
    };
    Ok(Azblob::default().container(&location.bucket).root(&parts.root()).endpoint(&endpoint))
}

fn find_account(parts: &OperatorParts<'_>) -> Option<String> {
    let in_endpoint = || {
        let (account, service) = parts.endpoint?.split_once("://")?.1.split_once('.')?;
        service.contains(".core.").then(|| account.to_owned())
    };
    let given = parts.location.setting("account").map(str::to_owned);
    given
        .or_else(|| parts.credentials.map(|given| given.access_key_id.clone()))
        .or_else(|| read_variable("AZURE_STORAGE_ACCOUNT"))
        .or_else(in_endpoint)
}

fn build_credential_chain(
    parts: &OperatorParts<'_>,
) -> Result<ProvideCredentialChain<Credential>, StoreError> {
    let (key, token) = match parts.credentials {
        Some(given) => (Some(given.secret_access_key.clone()), given.session_token.clone()),
        None => (
            read_variable("AZURE_STORAGE_KEY").map(Secret::new),
            read_variable("AZURE_STORAGE_SAS_TOKEN").map(Secret::new),
        ),
    };
    let key = key.filter(|key| !key.reveal().is_empty());
    let mut chain = ProvideCredentialChain::new();
    if let Some(token) = token {
        chain = chain.push(StaticCredentialProvider::new_sas_token(token.reveal()));
    }
    if let Some((account, key)) = find_account(parts).zip(key) {
        if base64_decode(key.reveal()).is_err() {
            return Err(parts
                .location
                .bad_setting("account", "the account key is not valid base64"));
        }
        chain = chain.push(StaticCredentialProvider::new_shared_key(&account, key.reveal()));
    }
    Ok(chain.push(DefaultCredentialProvider::new()))
}
