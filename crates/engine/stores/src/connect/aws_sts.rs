//! Assumes a role at the token service (STS) of a server other than Amazon, such as MinIO or Ceph.
//!
//! The signing library's providers accept only Amazon's hosts and the form of its role ARNs, and
//! send a GET. This sends the POST that the AWS CLI sends.

use bytes::Bytes;
use http::{Request, header::CONTENT_TYPE};
use reqsign_aws_v4::{Credential, RequestSigner};
use reqsign_core::{Context, Error, Result, SignRequest, hash::hex_sha256};
use serde::Deserialize;

/// A role to assume.
#[derive(Clone, Copy)]
pub(super) struct Role<'a> {
    pub(super) arn: &'a str,
    pub(super) external_id: Option<&'a str>,
    pub(super) session_name: Option<&'a str>,
}

/// What entitles the caller to a role.
#[derive(Clone, Copy)]
pub(super) enum Caller<'a> {
    Keys { source: &'a Credential, region: &'a str },
    WebIdentity { token: &'a str },
}

#[derive(Deserialize)]
struct RoleResponse {
    #[serde(rename = "AssumeRoleResult", alias = "AssumeRoleWithWebIdentityResult")]
    result: RoleResult,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct RoleResult {
    credentials: SessionKeys,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct SessionKeys {
    access_key_id: String,
    secret_access_key: String,
    session_token: String,
    expiration: String,
}

/// An error has only the endpoint and the status, because STS can quote the request or the token.
pub(super) async fn assume_role_at(
    endpoint: &str,
    context: &Context,
    role: Role<'_>,
    caller: Caller<'_>,
) -> Result<Credential> {
    let failure = |reason: &str| {
        Error::credential_invalid(format!("cannot assume the role at {endpoint}: {reason}"))
    };
    let form = encode_form(role, caller);
    let request = Request::post(format!("{}/", endpoint.trim_end_matches('/')))
        .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
        .header("x-amz-content-sha256", hex_sha256(form.as_bytes()))
        .body(Bytes::from(form));
    let (mut head, body) = request.map_err(|_| failure("the URL is invalid"))?.into_parts();
    if let Caller::Keys { source, region } = caller {
        let signer = RequestSigner::new("sts", region);
        let signed = signer.sign_request(context, &mut head, Some(source), None).await;
        signed.map_err(|_| failure("the request cannot be signed"))?;
    }
    let response = context.http_send_as_string(Request::from_parts(head, body)).await;
    let response = response.map_err(|_| failure("the server cannot be reached"))?;
    if !response.status().is_success() {
        return Err(failure(&format!(
            "the server responded with {}; if another server issues the role, set \
             AWS_ENDPOINT_URL_STS",
            response.status()
        )));
    }
    parse_response(response.body()).ok_or_else(|| failure("the response has no credentials"))
}

fn encode_form(role: Role<'_>, caller: Caller<'_>) -> String {
    let mut form = url::form_urlencoded::Serializer::new(String::new());
    match caller {
        Caller::Keys { .. } => form.append_pair("Action", "AssumeRole"),
        Caller::WebIdentity { token } => form
            .append_pair("Action", "AssumeRoleWithWebIdentity")
            .append_pair("WebIdentityToken", token),
    };
    form.append_pair("Version", "2011-06-15");
    form.append_pair("RoleArn", role.arn);
    form.append_pair("RoleSessionName", role.session_name.unwrap_or("lifeboat"));
    form.extend_pairs(role.external_id.map(|id| ("ExternalId", id)));
    form.finish()
}

fn parse_response(xml: &str) -> Option<Credential> {
    let keys = quick_xml::de::from_str::<RoleResponse>(xml).ok()?.result.credentials;
    Some(Credential {
        access_key_id: keys.access_key_id,
        secret_access_key: keys.secret_access_key,
        session_token: Some(keys.session_token),
        expires_in: Some(keys.expiration.parse().ok()?),
    })
}
