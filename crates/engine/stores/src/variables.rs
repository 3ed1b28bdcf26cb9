//! The environment variables that configure access to each kind of store.

use crate::{
    options::{BucketKind, BucketLocation, StoreLocation, StoreOptions},
    options_from_profile,
};
use std::collections::BTreeMap;

/// The variables of one provider.
struct ProviderVariables {
    /// Keys and the settings needed to use them. They mean the same on every machine.
    portable: &'static [&'static str],
    /// Files, profiles, roles and service addresses, which may be specific to this machine.
    local: &'static [&'static str],
}

const S3: ProviderVariables = ProviderVariables {
    portable: &[
        "AWS_ACCESS_KEY_ID",
        "AWS_SECRET_ACCESS_KEY",
        "AWS_SESSION_TOKEN",
        "AWS_REGION",
        "AWS_DEFAULT_REGION",
        "AWS_EC2_METADATA_DISABLED",
    ],
    local: &[
        "AWS_PROFILE",
        "AWS_DEFAULT_PROFILE",
        "AWS_SHARED_CREDENTIALS_FILE",
        "AWS_CONFIG_FILE",
        "AWS_ROLE_ARN",
        "AWS_ROLE_SESSION_NAME",
        "AWS_WEB_IDENTITY_TOKEN_FILE",
        "AWS_STS_REGIONAL_ENDPOINTS",
        "AWS_CONTAINER_CREDENTIALS_FULL_URI",
        "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
        "AWS_CONTAINER_AUTHORIZATION_TOKEN",
        "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
        "AWS_EC2_METADATA_SERVICE_ENDPOINT",
        "AWS_ENDPOINT_URL_S3",
        "AWS_ENDPOINT_URL_STS",
        "AWS_ENDPOINT_URL",
        "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS",
    ],
};

const GCS: ProviderVariables = ProviderVariables {
    portable: &[],
    local: &["GOOGLE_APPLICATION_CREDENTIALS", "GCE_METADATA_HOST", "STORAGE_EMULATOR_HOST"],
};

const AZBLOB: ProviderVariables = ProviderVariables {
    portable: &["AZURE_STORAGE_ACCOUNT", "AZURE_STORAGE_KEY", "AZURE_STORAGE_SAS_TOKEN"],
    local: &[
        "AZURE_STORAGE_ACCOUNT_NAME",
        "AZURE_STORAGE_ACCOUNT_KEY",
        "AZURE_STORAGE_BEARER_TOKEN",
        "AZBLOB_ACCOUNT_NAME",
        "AZBLOB_ACCOUNT_KEY",
        "AZURE_TENANT_ID",
        "AZURE_CLIENT_ID",
        "AZURE_CLIENT_SECRET",
        "AZURE_CLIENT_CERTIFICATE_PATH",
        "AZURE_FEDERATED_TOKEN_FILE",
        "AZURE_AUTHORITY_HOST",
        "AZURE_OBJECT_ID",
        "AZURE_MSI_RESOURCE_ID",
        "AZURE_IMDS_ENDPOINT",
    ],
};

const OSS: ProviderVariables = ProviderVariables {
    portable: &[
        "ALIBABA_CLOUD_ACCESS_KEY_ID",
        "ALIBABA_CLOUD_ACCESS_KEY_SECRET",
        "ALIBABA_CLOUD_SECURITY_TOKEN",
    ],
    local: &[
        "OSS_ACCESS_KEY_ID",
        "OSS_ACCESS_KEY_SECRET",
        "OSS_SESSION_TOKEN",
        "ALIBABA_CLOUD_ROLE_ARN",
        "ALIBABA_CLOUD_ROLE_SESSION_NAME",
        "ALIBABA_CLOUD_EXTERNAL_ID",
        "ALIBABA_CLOUD_OIDC_PROVIDER_ARN",
        "ALIBABA_CLOUD_OIDC_TOKEN_FILE",
        "ALIBABA_CLOUD_STS_ENDPOINT",
        "ALIBABA_CLOUD_ECS_METADATA",
        "ALIBABA_CLOUD_ECS_METADATA_DISABLED",
    ],
};

/// Variables that locate a store or a token service, and so work with anyone's credentials.
pub(crate) const IDENTITY_NEUTRAL: [&str; 21] = [
    "AWS_REGION",
    "AWS_DEFAULT_REGION",
    "AWS_ENDPOINT_URL",
    "AWS_ENDPOINT_URL_S3",
    "AWS_ENDPOINT_URL_STS",
    "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS",
    "AWS_EC2_METADATA_DISABLED",
    "AWS_EC2_METADATA_SERVICE_ENDPOINT",
    "AWS_ROLE_SESSION_NAME",
    "AWS_STS_REGIONAL_ENDPOINTS",
    "GCE_METADATA_HOST",
    "STORAGE_EMULATOR_HOST",
    "AZURE_STORAGE_ACCOUNT",
    "AZURE_STORAGE_ACCOUNT_NAME",
    "AZBLOB_ACCOUNT_NAME",
    "AZURE_TENANT_ID",
    "AZURE_AUTHORITY_HOST",
    "AZURE_IMDS_ENDPOINT",
    "ALIBABA_CLOUD_ROLE_SESSION_NAME",
    "ALIBABA_CLOUD_STS_ENDPOINT",
    "ALIBABA_CLOUD_ECS_METADATA_DISABLED",
];

/// Returns the names of the variables that configure the credentials, region and endpoint of the
/// store at `url`, whether they are set or not. A directory or an invalid URL has none.
///
/// `GOOGLE_APPLICATION_CREDENTIALS` and the names that end in `_FILE` or `_PATH` hold file paths.
pub fn credential_variables(url: &str) -> Vec<&'static str> {
    find_provider(url).map_or_else(Vec::new, |names| [names.portable, names.local].concat())
}

/// Returns those of [`credential_variables`] that can be forwarded to another machine.
pub fn portable_credential_variables(url: &str) -> &'static [&'static str] {
    find_provider(url).map_or(&[], |names| names.portable)
}

/// Returns, for each provider, the variables that select an identity. Values of one provider's
/// variables must all come from the same user.
pub fn identity_variables() -> [Vec<&'static str>; 4] {
    [S3, GCS, AZBLOB, OSS].map(|provider| {
        let names = provider.portable.iter().chain(provider.local).copied();
        names.filter(|name| !IDENTITY_NEUTRAL.contains(name)).collect()
    })
}

/// Returns a variable among `added` that changes which server receives the requests for `url`,
/// compared with the environment of this process.
pub fn find_redirecting_variable(
    url: &str,
    added: &BTreeMap<String, String>,
) -> Option<&'static str> {
    let location = parse_bucket(url)?;
    let names: &[&str] = match location.kind {
        _ if location.setting("endpoint").is_some() => &[],
        BucketKind::S3 if changes_profile_endpoint(url, added) => &[
            "AWS_ENDPOINT_URL_S3",
            "AWS_ENDPOINT_URL",
            "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS",
            "AWS_PROFILE",
            "AWS_DEFAULT_PROFILE",
            "AWS_CONFIG_FILE",
            "AWS_SHARED_CREDENTIALS_FILE",
        ],
        BucketKind::S3 => &["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"],
        BucketKind::Gcs => &["STORAGE_EMULATOR_HOST"],
        BucketKind::Azblob if location.setting("account").is_none() => &["AZURE_STORAGE_ACCOUNT"],
        BucketKind::Azblob | BucketKind::Oss => &[],
    };
    names.iter().copied().find(|name| added.contains_key(*name))
}

fn changes_profile_endpoint(url: &str, added: &BTreeMap<String, String>) -> bool {
    let own = |name: &str| std::env::var(name).ok();
    let combined = |name: &str| added.get(name).cloned().or_else(|| own(name));
    let before = options_from_profile(url, false, &own);
    let after = options_from_profile(url, false, &combined);
    before.get("endpoint") != after.get("endpoint")
}

fn parse_bucket(url: &str) -> Option<BucketLocation> {
    match StoreLocation::parse(url, &StoreOptions::default()) {
        Ok(StoreLocation::Remote(location)) => Some(location),
        _ => None,
    }
}

fn find_provider(url: &str) -> Option<&'static ProviderVariables> {
    Some(match parse_bucket(url)?.kind {
        BucketKind::S3 => &S3,
        BucketKind::Gcs => &GCS,
        BucketKind::Azblob => &AZBLOB,
        BucketKind::Oss => &OSS,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn added_profile_redirects_only_if_it_has_an_endpoint() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("config");
        let added = BTreeMap::from([("AWS_CONFIG_FILE".to_owned(), path.display().to_string())]);
        for (url, setting, expected) in [
            ("s3://b?profile=test", "endpoint_url=http://a", Some("AWS_CONFIG_FILE")),
            ("s3://b?profile=test&endpoint=http://b", "endpoint_url=http://a", None),
            ("s3://b?profile=test", "region=r", None),
        ] {
            std::fs::write(&path, format!("[profile test]\naws_access_key_id=a\n{setting}"))
                .unwrap();
            assert_eq!(find_redirecting_variable(url, &added), expected, "{url}: {setting}");
        }
    }

    #[test]
    fn a_store_has_only_the_variables_of_its_provider() {
        let s3 = credential_variables("s3://b/p?region=eu-west-1");
        assert!(s3.contains(&"AWS_SECRET_ACCESS_KEY") && s3.contains(&"AWS_PROFILE"));
        assert!(s3.iter().all(|name| name.starts_with("AWS_")));
        assert!(credential_variables("gs://b").contains(&"GOOGLE_APPLICATION_CREDENTIALS"));
        assert!(credential_variables("/var/backups").is_empty());
        assert!(!portable_credential_variables("s3://b").contains(&"AWS_PROFILE"));
    }
}
