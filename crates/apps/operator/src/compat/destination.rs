//! Where a backup is stored: from `s3`, `abs`, `gcs` or `oss` to a store.
//!
//! ```text
//!   path: bucket/prod/etcd.backup ──▶ s3://bucket/prod  +  etcd.backup, or etcd.backup_v1234_2026-11-23-06:00:00
//! ```
//!
//! The store is opened at the file's own folder, so credentials for that folder are enough.

use super::{invalid_spec, prefix_field};
use crate::{
    api::coreos::{AbsSource, CoreosBackupSpec, GcsSource, OssSource, S3Source},
    context::OperatorContext,
    failure::Failure,
    secrets::{SecretContent, StoreBuilder},
};
use std::{collections::BTreeMap, net::IpAddr};
use stores::Store;

/// The endpoint of Alibaba Cloud that the CoreOS operator used by default.
const OSS_ENDPOINT: &str = "https://oss-cn-hangzhou.aliyuncs.com";

/// Azure's clouds by the names that its libraries use, each with the domain of its storage.
const AZURE_CLOUDS: [(&str, &str); 4] = [
    ("AzurePublicCloud", "core.windows.net"),
    ("AzureChinaCloud", "core.chinacloudapi.cn"),
    ("AzureGermanCloud", "core.cloudapi.de"),
    ("AzureUSGovernmentCloud", "core.usgovcloudapi.net"),
];

/// Where a backup is stored. Nothing is connected yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct BackupDestination {
    /// The field of the spec that says so, such as `spec.s3`.
    pub field: &'static str,
    /// The path as written in the spec.
    pub path: String,
    /// The URL of the folder as a store.
    pub url: String,
    /// The file in that folder, without the revision and date that an interval adds.
    pub file: String,
    options: BTreeMap<String, String>,
    /// The field that names a Secret, and the Secret's name.
    secret: Option<(&'static str, String)>,
}

impl BackupDestination {
    /// Reads the destination from the spec.
    pub(super) fn from_spec(spec: &CoreosBackupSpec) -> Result<Self, Failure> {
        let missing = |field: &str| {
            invalid_spec(
                format!("spec.storageType is {}, but spec.{field} is missing", spec.storage_type),
                format!("set spec.{field}, or correct spec.storageType"),
            )
        };
        match spec.storage_type.as_str() {
            "S3" => s3_destination(spec.s3.as_ref().ok_or_else(|| missing("s3"))?),
            "ABS" => abs_destination(spec.abs.as_ref().ok_or_else(|| missing("abs"))?),
            "GCS" => gcs_destination(spec.gcs.as_ref().ok_or_else(|| missing("gcs"))?),
            "OSS" => oss_destination(spec.oss.as_ref().ok_or_else(|| missing("oss"))?),
            other => Err(invalid_spec(
                format!("spec.storageType is {other:?}"),
                "use S3, ABS, GCS or OSS, and set the matching field",
            )),
        }
    }

    fn new(field: &'static str, scheme: &str, path: &str) -> Result<Self, Failure> {
        let whole = path.split_once('/').filter(|(bucket, key)| {
            !bucket.is_empty()
                && key.split('/').all(|part| !matches!(part, "" | "." | ".."))
                && !path.contains(|c: char| c.is_control() || matches!(c, '?' | '#' | '\\'))
        });
        let Some((bucket, key)) = whole else {
            return Err(invalid_spec(
                format!("{field}.path is {path:?}"),
                "use BUCKET/FILE or BUCKET/PREFIX/FILE, without ?, # or empty segments",
            ));
        };
        let (folder, file) = key.rsplit_once('/').unwrap_or(("", key));
        let slash = if folder.is_empty() { "" } else { "/" };
        Ok(Self {
            field,
            path: path.to_owned(),
            url: format!("{scheme}://{bucket}{slash}{folder}"),
            file: file.to_owned(),
            options: BTreeMap::new(),
            secret: None,
        })
    }

    fn bucket(&self) -> &str {
        self.path.split('/').next().unwrap_or_default()
    }

    /// The path of another file in the same folder, in the form of the spec.
    pub(super) fn sibling_path(&self, file: &str) -> String {
        let folder = &self.path[..self.path.len() - self.file.len()];
        format!("{folder}{file}")
    }

    fn with_option(mut self, name: &str, value: impl Into<String>) -> Self {
        self.options.insert(name.to_owned(), value.into());
        self
    }

    fn with_secret(mut self, field: &'static str, name: Option<&str>) -> Self {
        let name = name.filter(|name| !name.is_empty());
        self.secret = name.map(|name| (field, name.to_owned()));
        self
    }

    /// Opens the store with the credentials in its Secret.
    pub(super) async fn open_store(
        &self,
        context: &OperatorContext,
        namespace: &str,
    ) -> Result<Store, Failure> {
        let limits = &context.settings.limits_in(namespace);
        let mut store =
            StoreBuilder::in_operator(limits, &self.url, &self.options, self.secret.is_some())
                .map_err(prefix_field(self.field))?;
        if let Some((field, name)) = &self.secret {
            let read = async {
                let secret = SecretContent::read(context, namespace, name).await?;
                self.apply_secret(&secret, &mut store)?;
                store.add_credentials(&context.files, &secret)
            };
            read.await.map_err(prefix_field(field))?;
        }
        self.check_region(&store)?;
        store.open().map_err(prefix_field(self.field))
    }

    /// Applies what only the Secrets of the CoreOS operator have.
    fn apply_secret(
        &self,
        secret: &SecretContent,
        store: &mut StoreBuilder<'_>,
    ) -> Result<(), Failure> {
        match self.field {
            "spec.abs" => {
                let account = secret.text(&["storage-account"])?.unwrap_or_default();
                if let Some(cloud) = secret.text(&["cloud"])? {
                    let endpoint = azure_endpoint(&account, &cloud)?;
                    store.set_option("endpoint", endpoint);
                }
                Ok(())
            }
            "spec.gcs" if secret.text(&["credentials.json"])?.is_none() => Err(Failure::settings(
                "the Secret has no `credentials.json`",
                "add a service account key under that name; `access-token` is not supported because it expires within an hour",
            )),
            _ => Ok(()),
        }
    }

    /// Reports a missing region here, where the message can say in which file the CoreOS operator looked for it.
    fn check_region(&self, store: &StoreBuilder<'_>) -> Result<(), Failure> {
        match self.field != "spec.s3" || store.has_region() {
            true => Ok(()),
            false => Err(Failure::settings(
                "cannot determine the region of the bucket in spec.s3.path",
                "add `region = …` under `[default]` in the `config` key of the Secret in spec.s3.awsSecret",
            )),
        }
    }
}

fn s3_destination(s3: &S3Source) -> Result<BackupDestination, Failure> {
    let destination = BackupDestination::new("spec.s3", "s3", &s3.path)?
        .with_secret("spec.s3.awsSecret", s3.aws_secret.as_deref());
    let endpoint = with_scheme(s3.endpoint.as_deref());
    // AWS' own library does the same: no certificate covers a bucket name with dots, nor a bucket below an IP address.
    let plain = s3.force_path_style
        || destination.bucket().contains('.')
        || endpoint.as_deref().is_some_and(is_address);
    let destination = destination.with_option("path-style", plain.to_string());
    Ok(match endpoint {
        Some(endpoint) => destination.with_option("endpoint", endpoint),
        None => destination,
    })
}

fn abs_destination(abs: &AbsSource) -> Result<BackupDestination, Failure> {
    Ok(BackupDestination::new("spec.abs", "azblob", &abs.path)?
        .with_secret("spec.abs.absSecret", abs.abs_secret.as_deref()))
}

fn gcs_destination(gcs: &GcsSource) -> Result<BackupDestination, Failure> {
    Ok(BackupDestination::new("spec.gcs", "gcs", &gcs.path)?
        .with_secret("spec.gcs.gcpSecret", gcs.gcp_secret.as_deref()))
}

fn oss_destination(oss: &OssSource) -> Result<BackupDestination, Failure> {
    let endpoint = with_scheme(oss.endpoint.as_deref());
    let destination = BackupDestination::new("spec.oss", "oss", &oss.path)?;
    let destination = destination.with_secret("spec.oss.ossSecret", oss.oss_secret.as_deref());
    Ok(destination.with_option("endpoint", endpoint.unwrap_or_else(|| OSS_ENDPOINT.to_owned())))
}

/// Completes an endpoint with `https://`. Whoever wants no encryption writes `http://`.
fn with_scheme(endpoint: Option<&str>) -> Option<String> {
    let endpoint = endpoint.map(str::trim).filter(|endpoint| !endpoint.is_empty())?;
    Some(match endpoint.contains("://") {
        true => endpoint.to_owned(),
        false => format!("https://{endpoint}"),
    })
}

fn is_address(endpoint: &str) -> bool {
    let rest = endpoint.split_once("://").map_or(endpoint, |(_, rest)| rest);
    let authority = rest.split('/').next().unwrap_or_default();
    let host = match authority.rsplit_once(':') {
        Some((host, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => host,
        _ => authority,
    };
    host.starts_with('[') || host == "localhost" || host.parse::<IpAddr>().is_ok()
}

/// The endpoint of an account in one of Azure's clouds.
fn azure_endpoint(account: &str, cloud: &str) -> Result<String, Failure> {
    let known = AZURE_CLOUDS.iter().find(|(name, _)| name.eq_ignore_ascii_case(cloud));
    match known {
        Some((_, domain)) => Ok(format!("https://{account}.blob.{domain}")),
        None => Err(Failure::settings(
            "`cloud` in the Secret is not a known Azure cloud",
            "use AzurePublicCloud, AzureChinaCloud, AzureGermanCloud or AzureUSGovernmentCloud",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn destination(
        storage: &str,
        field: &str,
        source: Value,
    ) -> Result<BackupDestination, Failure> {
        let spec = json!({ "storageType": storage, field: source });
        BackupDestination::from_spec(&serde_json::from_value(spec).unwrap())
    }

    #[test]
    fn a_path_is_a_bucket_a_folder_and_a_file() {
        let at = |path: &str| {
            let destination = destination("S3", "s3", json!({ "path": path })).unwrap();
            (destination.url.clone(), destination.file.clone(), destination.sibling_path("x"))
        };
        let is = |url: &str, file: &str, other: &str| (url.into(), file.into(), other.into());
        assert_eq!(at("bucket/etcd.backup"), is("s3://bucket", "etcd.backup", "bucket/x"));
        assert_eq!(at("b/a/c/etcd"), is("s3://b/a/c", "etcd", "b/a/c/x"));
        for bad in [
            "",
            "bucket",
            "bucket/",
            "/key",
            "b//k",
            "b/a/../k",
            "b/k?region=x",
            "b/k#x",
            "b?ca=/x/k",
        ] {
            let failure = destination("S3", "s3", json!({ "path": bad })).unwrap_err();
            assert!(failure.message.starts_with("spec.s3.path is"), "{bad}: {failure}");
            assert!(!failure.retryable);
        }
    }

    #[test]
    fn every_storage_type_has_its_field_and_another_is_refused_by_name() {
        for (storage, field, url) in [
            ("S3", "s3", "s3://b/p"),
            ("ABS", "abs", "azblob://b/p"),
            ("GCS", "gcs", "gcs://b/p"),
            ("OSS", "oss", "oss://b/p"),
        ] {
            let found = destination(storage, field, json!({ "path": "b/p/f" })).unwrap();
            assert_eq!((found.url.as_str(), found.file.as_str()), (url, "f"));
            let failure = destination(storage, "other", json!({})).unwrap_err();
            let expected = format!("spec.storageType is {storage}, but spec.{field} is missing");
            assert_eq!(failure.message, expected);
        }
        let failure = destination("s3", "s3", json!({ "path": "b/p" })).unwrap_err();
        assert!(failure.text().contains("\"s3\"; use S3, ABS, GCS or OSS"), "{failure}");
    }

    #[test]
    fn buckets_stand_where_the_library_of_aws_put_them() {
        for (endpoint, path, force, style) in [
            (None, "b/f", false, "false"),
            (None, "b/f", true, "true"),
            (None, "dotted.b/f", false, "true"),
            (Some("https://s3.example.com"), "b/f", false, "false"),
            (Some("http://10.0.0.1:9000"), "b/f", false, "true"),
            (Some("[::1]:9000"), "b/f", false, "true"),
        ] {
            let source = json!({ "path": path, "endpoint": endpoint, "forcePathStyle": force });
            let destination = destination("S3", "s3", source).unwrap();
            assert_eq!(destination.options["path-style"], style, "{endpoint:?} {path} {force}");
        }
    }

    #[test]
    fn nothing_is_sent_in_the_clear_unless_that_is_written() {
        let endpoint = |storage: &str, field: &str, endpoint: &str| {
            let destination =
                destination(storage, field, json!({ "path": "b/f", "endpoint": endpoint }));
            destination.unwrap().options.get("endpoint").cloned()
        };
        let is = |text: &str| Some(text.to_owned());
        assert_eq!(endpoint("S3", "s3", ""), None);
        assert_eq!(endpoint("S3", "s3", "s3.example.com"), is("https://s3.example.com"));
        assert_eq!(endpoint("S3", "s3", "http://s3.example.com"), is("http://s3.example.com"));
        assert_eq!(endpoint("OSS", "oss", ""), is(OSS_ENDPOINT));
    }

    #[test]
    fn clouds_of_azure_go_by_the_names_of_its_libraries() {
        let china = azure_endpoint("a", "AZURECHINACLOUD").unwrap();
        assert_eq!(china, "https://a.blob.core.chinacloudapi.cn");
        assert!(azure_endpoint("a", "Moon").unwrap_err().text().contains("AzureUSGovernmentCloud"));
    }
}
