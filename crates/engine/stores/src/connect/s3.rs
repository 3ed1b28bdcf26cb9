//! Amazon S3, and the stores that speak its protocol.

use super::{
    ClassOperators, OperatorParts, Operators,
    aws_credentials::build_cache,
    signing::{SigningTransport, StoreSigner},
    variables_of,
};
use crate::{AmbientAccess, StoreError, aws_profile::AwsVariables, options::BucketLocation};
use http::{HeaderValue, request::Parts};
use opendal::{HttpTransporter, Operator, services::S3};
use reqsign_aws_v4::RequestSigner;
use reqsign_core::{ProvideCredentialChain, hash::base64_decode};
use std::{path::Path, sync::Arc};
use userfile::name_of;

/// How the names of directory buckets (S3 Express) end.
pub(super) const DIRECTORY_BUCKET: &str = "--x-s3";

pub(super) fn build_operators(parts: &OperatorParts<'_>) -> Result<Operators, StoreError> {
    let location = parts.location;
    let region = choose_region(parts)?;
    let assemble = prepare_signing(parts, &region);
    let build = |class, checksum| assemble(configure_bucket(parts, &region, class, checksum)?);
    let build_pair = |class| -> Result<_, StoreError> {
        let operator = build(class, location.setting("checksum"))?;
        Ok(ClassOperators { operator, with_checksums: Some(build(class, Some("crc32c"))?) })
    };
    let ClassOperators { operator, with_checksums } = build_pair(None)?;
    let with_class = location.setting("storage-class").map(|class| build_pair(Some(class)));
    Ok(Operators {
        operator,
        with_checksums,
        with_class: with_class.transpose()?,
        tag_reader: None,
        v1_lister: Some(assemble(
            configure_bucket(parts, &region, None, None)?.disable_list_objects_v2(),
        )?),
    })
}

/// Returns a function that builds operators, all of which share their credentials.
fn prepare_signing<'a>(
    parts: &'a OperatorParts<'_>,
    region: &str,
) -> Box<dyn Fn(S3) -> Result<Operator, StoreError> + 'a> {
    match (!parts.is_anonymous).then(|| build_cache(parts, region)) {
        // These are signed with sessions, which OpenDAL keeps.
        Some(cache) if parts.location.bucket.ends_with(DIRECTORY_BUCKET) => {
            let cache = Arc::new(cache);
            Box::new(move |s3| {
                let chain = ProvideCredentialChain::new().push(Arc::clone(&cache));
                parts.assemble(s3.credential_provider_chain(chain), parts.transport.clone())
            })
        }
        cache => {
            let signer =
                cache.map(|cache| StoreSigner::new(cache, RequestSigner::new("s3", region)));
            Box::new(move |s3| {
                let (signer, inner) = (signer.clone(), parts.transport.clone());
                let signing = SigningTransport { amend: amend_request, signer, inner };
                parts.assemble(s3.skip_signature(), HttpTransporter::new(signing))
            })
        }
    }
}

/// Configures the service, which sends that storage class and kind of checksum with objects and
/// parts.
fn configure_bucket(
    parts: &OperatorParts<'_>,
    region: &str,
    class: Option<&str>,
    checksum: Option<&str>,
) -> Result<S3, StoreError> {
    let OperatorParts { location, endpoint, .. } = *parts;
    let mut s3 = S3::default().bucket(&location.bucket).root(&parts.root()).region(region);
    // The builder reads variables of its own if it is given none.
    s3 = s3.endpoint(endpoint.unwrap_or(&amazon_endpoint(region)));
    // Amazon's certificates cover one label before their own name, so a bucket with a dot cannot be part of the host.
    let needs_path = endpoint.is_some() || location.bucket.contains('.');
    if !location.bool_setting("path-style")?.unwrap_or(needs_path) {
        if location.bucket.contains('.') {
            return Err(location
                .bad_setting("path-style", "required for a bucket name that contains a dot"));
        }
        s3 = s3.enable_virtual_host_style();
    }
    if let Some(class) = class {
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
    set_encryption(s3, location)
}

fn choose_region(parts: &OperatorParts<'_>) -> Result<String, StoreError> {
    let reason = match parts.ambient {
        AmbientAccess::Nothing => "required, because AWS_REGION does not apply to this store",
        AmbientAccess::Location => "required unless AWS_REGION is set",
        AmbientAccess::Credentials => "required unless AWS_REGION or the AWS profile sets it",
    };
    let given = parts.location.setting("region").map(str::to_owned);
    given
        .or_else(|| AwsVariables(&variables_of(&parts.environment)).region())
        .or_else(|| parts.endpoint.map(|_| "us-east-1".to_owned()))
        .ok_or_else(|| parts.location.bad_setting("region", reason))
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
            // The setting is not repeated, because it may be the key itself.
            let unset = "the variable is not set; specify its name, not the key";
            let value = std::env::var(name)
                .ok()
                .filter(|value| !value.is_empty())
                .ok_or_else(|| location.bad_setting("sse-key-env", unset))?;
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
