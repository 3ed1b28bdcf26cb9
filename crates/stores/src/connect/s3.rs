//! Amazon S3, and the stores that speak its protocol.

use super::{
    OperatorParts, read_variable,
    signing::{SigningTransport, credential_context},
};
use crate::{StoreError, options::BucketLocation};
use http::{HeaderValue, request::Parts};
use opendal::{HttpTransporter, Operator, services::S3};
use reqsign_aws_v4::{
    AssumeRoleCredentialProvider, Credential, DefaultCredentialProvider, RequestSigner,
    StaticCredentialProvider,
};
use reqsign_core::{ProvideCredentialChain, Signer, hash::base64_decode};
use std::path::Path;
use userfile::name_of;

/// How the names of directory buckets (S3 Express) end.
pub(super) const DIRECTORY_BUCKET: &str = "--x-s3";

/// Builds the operator, which sends that kind of checksum with objects and parts.
pub(super) fn build_operator(
    parts: &OperatorParts<'_>,
    checksum: Option<&str>,
) -> Result<Operator, StoreError> {
    let OperatorParts { location, endpoint, .. } = *parts;
    let region = choose_region(location, endpoint)?;
    let mut s3 = S3::default().bucket(&location.bucket).root(&parts.root()).region(&region);
    // The builder reads variables of its own if it is given none.
    s3 = s3.endpoint(endpoint.unwrap_or(&amazon_endpoint(&region)));
    // Amazon's certificates cover one label before their own name, so a bucket with a dot cannot be part of the host.
    let needs_path = endpoint.is_some() || location.bucket.contains('.');
    if !location.bool_setting("path-style")?.unwrap_or(needs_path) {
        if location.bucket.contains('.') {
            return Err(location
                .bad_setting("path-style", "required for a bucket name that contains a dot"));
        }
        s3 = s3.enable_virtual_host_style();
    }
    if let Some(class) = location.setting("storage-class") {
        if ["GLACIER", "DEEP_ARCHIVE"].iter().any(|cold| class.eq_ignore_ascii_case(cold)) {
            let reason =
                "archived objects take hours to restore before they can be read: use GLACIER_IR";
            return Err(location.bad_setting("storage-class", reason));
        }
        s3 = s3.default_storage_class(class);
    }
    if let Some(algorithm) = checksum {
        s3 = s3.checksum_algorithm(algorithm);
    }
    let s3 = set_encryption(s3, location)?;
    match (!parts.is_anonymous).then(|| build_credential_chain(parts, &region)) {
        // These are signed with sessions, which OpenDAL keeps.
        Some(chain) if location.bucket.ends_with(DIRECTORY_BUCKET) => {
            parts.assemble(s3.credential_provider_chain(chain), parts.transport.clone())
        }
        chain => {
            let context = credential_context(&parts.transport);
            let signer =
                chain.map(|chain| Signer::new(context, chain, RequestSigner::new("s3", &region)));
            let signing =
                SigningTransport { amend: amend_request, signer, inner: parts.transport.clone() };
            parts.assemble(s3.skip_signature(), HttpTransporter::new(signing))
        }
    }
}

fn choose_region(location: &BucketLocation, endpoint: Option<&str>) -> Result<String, StoreError> {
    let given = location.setting("region").map(str::to_owned);
    given
        .or_else(|| read_variable("AWS_REGION"))
        .or_else(|| read_variable("AWS_DEFAULT_REGION"))
        .or_else(|| endpoint.map(|_| "us-east-1".to_owned()))
        .ok_or_else(|| location.bad_setting("region", "required unless AWS_REGION is set"))
}

/// Amazon's own endpoint. China and the European Sovereign Cloud have domains of their own.
fn amazon_endpoint(region: &str) -> String {
    let domain = match region.split('-').next() {
        Some("cn") => "amazonaws.com.cn",
        Some("eusc") => "amazonaws.eu",
        _ => "amazonaws.com",
    };
    format!("https://s3.{region}.{domain}")
}

fn build_credential_chain(
    parts: &OperatorParts<'_>,
    region: &str,
) -> ProvideCredentialChain<Credential> {
    let location = parts.location;
    let mut chain = ProvideCredentialChain::new();
    if let Some(given) = parts.credentials {
        let keys =
            StaticCredentialProvider::new(&given.access_key_id, given.secret_access_key.reveal());
        chain = chain.push(match &given.session_token {
            Some(token) => keys.with_session_token(token.reveal()),
            None => keys,
        });
    }
    let mut standard = DefaultCredentialProvider::builder();
    if let Some(profile) = location.setting("profile") {
        standard = standard.with_profile(profile);
    }
    if read_variable("AWS_EC2_METADATA_DISABLED").is_some_and(|it| it.eq_ignore_ascii_case("true"))
    {
        standard = standard.no_imds();
    }
    let chain = chain.push(standard.build());
    let Some(arn) = location.setting("role-arn") else { return chain };
    let context = credential_context(&parts.transport);
    let sts = Signer::new(context, chain, RequestSigner::new("sts", region));
    let mut role = AssumeRoleCredentialProvider::new(arn.to_owned(), sts)
        .with_region(region.to_owned())
        .with_regional_sts_endpoint();
    if let Some(id) = location.setting("external-id") {
        role = role.with_external_id(id.to_owned());
    }
    ProvideCredentialChain::new().push(role)
}

/// Makes a request as Amazon's own SDKs send it.
fn amend_request(request: &mut Parts) {
    let query = request.uri.query().unwrap_or_default();
    // An upload is told at its beginning how to encrypt. Amazon refuses parts and completions that say it again.
    if query.split('&').any(|pair| pair.starts_with("uploadId=")) {
        request.headers.remove("x-amz-server-side-encryption");
        request.headers.remove("x-amz-server-side-encryption-aws-kms-key-id");
    }
    if request.headers.contains_key("x-amz-checksum-crc32c") {
        request.headers.insert("x-amz-sdk-checksum-algorithm", HeaderValue::from_static("CRC32C"));
    }
}

fn set_encryption(s3: S3, location: &BucketLocation) -> Result<S3, StoreError> {
    Ok(match (location.setting("sse"), location.setting("sse-kms-key")) {
        (Some("kms"), Some(key)) => s3.server_side_encryption_with_customer_managed_kms_key(key),
        (_, Some(_)) => return Err(location.bad_setting("sse-kms-key", "requires sse=kms")),
        (Some("kms"), None) => s3.server_side_encryption_with_aws_managed_kms_key(),
        (Some("aes256"), None) => s3.server_side_encryption_with_s3_key(),
        (Some("customer"), None) => {
            s3.server_side_encryption_with_customer_key("AES256", &read_customer_key(location)?)
        }
        (None, None) => s3,
        _ => return Err(location.bad_setting("sse", "must be aes256, kms or customer")),
    })
}

/// The 32 bytes of `sse=customer`, from a file or a variable, as they are or in base64.
fn read_customer_key(location: &BucketLocation) -> Result<Vec<u8>, StoreError> {
    let (setting, given) = match (location.setting("sse-key-file"), location.setting("sse-key-env"))
    {
        (Some(file), None) => {
            let path = Path::new(file);
            let read = userfile::read_bytes(path).map_err(|error| {
                location
                    .bad_setting("sse-key-file", format!("cannot read {}: {error}", name_of(path)))
            })?;
            ("sse-key-file", read.to_vec())
        }
        (None, Some(name)) => {
            let value = read_variable(name)
                .ok_or_else(|| location.bad_setting("sse-key-env", format!("{name} is not set")))?;
            ("sse-key-env", value.into_bytes())
        }
        _ => {
            return Err(location.bad_setting(
                "sse",
                "customer requires exactly one of sse-key-file and sse-key-env",
            ));
        }
    };
    if given.len() == 32 {
        return Ok(given);
    }
    let text = String::from_utf8_lossy(&given);
    // The base64 of 32 bytes ends with one `=`, which some tools leave out.
    let padded = format!("{}=", text.trim_start_matches('\u{feff}').trim().trim_end_matches('='));
    let key = base64_decode(&padded).ok().filter(|key| key.len() == 32);
    key.ok_or_else(|| {
        location.bad_setting(setting, "the key must be 32 bytes, raw or base64-encoded")
    })
}
