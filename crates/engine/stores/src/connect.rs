//! From a store's URL and options to OpenDAL's operator for it.
//!
//! Where credentials come from, first found wins: [`StoreOptions::credentials`]; the provider's variables; its files and
//! profiles; a role by web identity (IRSA, workload identity); the metadata of the machine or container.
//! They are [reloaded](cache) while the store is open.
//! Variables of the AWS SDKs for the endpoint (`AWS_ENDPOINT_URL_S3`, `AWS_ENDPOINT_URL`), and
//! `STORAGE_EMULATOR_HOST` of Google's, are heeded too, and after them the [AWS profile](crate::aws_profile).
//!
//! Without [`AmbientAccess::Credentials`], no chain is built, and the signing library has no access
//! to files or identity variables. OpenDAL's own chains are never used.

mod aws_credentials;
mod aws_sts;
#[cfg(test)]
mod aws_tests;
mod azblob;
mod cache;
mod configured;
mod file_watch;
mod gcs;
mod oss;
mod process;
#[cfg(test)]
mod renewal_tests;
mod s3;
mod signing;

use super::{
    AmbientAccess, CredentialFiles, Credentials, GoogleKey, StoreError,
    aws_profile::{AwsVariables, read_profile_options},
    client::{Uploads, build_transport},
    contact::{FIRST_CONTACT, StoreContact},
    destinations::BlockedHosts,
    options::{BucketKind, BucketLocation, StoreOptions},
    remote::VersionView,
    variables::IDENTITY_NEUTRAL,
};
use opendal::{
    Builder, HttpTransporter, OperationContext, Operator,
    layers::{RetryLayer, TimeoutLayer},
};
use reqsign_core::{Context, OsEnv, StaticEnv};
use std::{env, sync::Arc, time::Duration};

/// How long a silent store is waited for unless `timeout` says otherwise.
const PATIENCE_SECONDS: u32 = 60;

/// How much longer than `timeout` the parts that are sent at once may take. By default, that is an
/// hour for 40 MiB. The transport detects a stalled connection much earlier.
const UPLOAD_FACTOR: u32 = 60;

/// How often a request is tried again unless `retries` says otherwise: with the delays below, for about 15 seconds.
/// A store that has never answered is given up [earlier](super::contact).
const RETRIES: u32 = 5;
const RETRY_DELAY_MIN: Duration = Duration::from_millis(250);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(10);

/// An operator, and what a [`BucketStore`](super::remote::BucketStore) must know of its store.
pub(super) struct StoreConnection {
    pub(super) operator: Operator,
    /// The same, which sends a CRC32C with each object and part: for a store that takes nothing without.
    pub(super) with_checksums: Option<Operator>,
    /// Replace those two for backup data, if `storage-class` is set.
    pub(super) with_class: Option<ClassOperators>,
    /// Whether parts of large objects need checksums in any case.
    pub(super) parts_with_checksums: bool,
    /// Reads the index tags of an object in place of its content; only Azure has them.
    pub(super) tag_reader: Option<Operator>,
    /// Lists with the first version of ListObjects, which is all that some S3 servers have.
    pub(super) v1_lister: Option<Operator>,
    /// The provider is known to keep objects from being overwritten, so that nobody has to try.
    pub(super) is_known_create_only: bool,
    /// The condition of a large object goes with the beginning of its upload, and not with the completion.
    pub(super) has_plain_completion: bool,
    /// The store may lock objects, and tells so in the headers of S3.
    pub(super) has_object_lock: bool,
    /// A listing of current objects can begin behind a given key. False in a view.
    pub(super) lists_from_key: bool,
    /// The read-only view that replaces the bucket's current objects.
    pub(super) view: Option<VersionView>,
    /// The URL of the view with deleted objects, unless there is none or this is it.
    pub(super) view_url: Option<String>,
    /// Whether it has ever answered.
    pub(super) contact: Arc<StoreContact>,
    pub(super) uploads: Arc<Uploads>,
    /// How often a request is tried again.
    pub(super) retries: u32,
    /// How long a call without a stream of bytes may take with all its retries.
    pub(super) bound: Duration,
}

/// Operators that write objects in the configured storage class.
///
/// Cold classes bill a minimum size and storage time, and more for each request. So only backup
/// data, which is written with [`writer`](crate::StoreBackend::writer), gets the class.
pub(super) struct ClassOperators {
    pub(super) operator: Operator,
    pub(super) with_checksums: Option<Operator>,
}

/// Makes the operator; sends nothing.
pub(super) fn connect_to_bucket(
    location: &BucketLocation,
    options: &StoreOptions,
) -> Result<StoreConnection, StoreError> {
    let patience = location.number_setting("timeout", PATIENCE_SECONDS, 3_600)?;
    let retries = location.number_setting("retries", RETRIES, 100)?;
    let patience = Duration::from_secs(patience.max(1).into());
    let first_contact =
        location.setting("retries").is_none().then(|| match location.setting("timeout") {
            Some(_) => patience.max(FIRST_CONTACT),
            None => FIRST_CONTACT,
        });
    let contact = Arc::new(StoreContact::new(options.while_waiting.clone(), first_contact));
    let uploads = Arc::new(Uploads::default());
    let (environment, blocked) = match options.ambient {
        AmbientAccess::Credentials => (Context::new().with_env(OsEnv), BlockedHosts::NONE),
        AmbientAccess::Location => {
            (Context::new().with_env(location_variables()), BlockedHosts::NONE)
        }
        AmbientAccess::Nothing => (Context::new(), BlockedHosts::METADATA),
    };
    let location = &add_profile_options(location, options, &environment)?;
    let endpoint = choose_endpoint(location, &environment)?;
    let files = options.credential_files.as_ref();
    let parts = OperatorParts {
        location,
        endpoint: endpoint.as_deref(),
        credentials: files.map(|files| &files.credentials).or(options.credentials.as_ref()),
        credential_files: files,
        google_key: options.google_key.as_ref(),
        ambient: options.ambient,
        environment,
        is_anonymous: location.bool_setting("anonymous")? == Some(true),
        transport: build_transport(location, patience, contact.clone(), uploads.clone(), blocked)?,
        patience,
        retries,
    };
    let (is_s3, is_azure) = (location.kind == BucketKind::S3, location.kind == BucketKind::Azblob);
    let Operators { operator, with_checksums, with_class, tag_reader, v1_lister } =
        build_operators(&parts)?;
    let view = if is_s3 { VersionView::from_location(location)? } else { None };
    Ok(StoreConnection {
        operator,
        with_checksums,
        with_class,
        // An upload in parts cannot be begun with MD5. Amazon is not probed, so a large object can be the first that a
        // locking bucket gets, and it takes checksums in any bucket.
        parts_with_checksums: is_s3
            && (endpoint.is_none() || location.setting("checksum") == Some("md5")),
        tag_reader,
        v1_lister,
        // An endpoint of one's own can be anything: rclone, for one, ignores the condition. So do buckets of OSS that keep
        // versions.
        is_known_create_only: match location.kind {
            BucketKind::S3 => endpoint.is_none(),
            BucketKind::Gcs | BucketKind::Azblob => true,
            BucketKind::Oss => false,
        },
        has_plain_completion: location.kind == BucketKind::Gcs,
        has_object_lock: is_s3,
        lists_from_key: view.is_none()
            && !is_azure
            && !location.bucket.ends_with(s3::DIRECTORY_BUCKET),
        view,
        view_url: (is_s3 && location.setting("show-deleted") != Some("true"))
            .then(|| location.url_showing_deleted()),
        contact,
        uploads,
        retries,
        bound: patience * 2 + RETRY_DELAY_MAX * 2,
    })
}

/// What an operator is made of, whichever provider it is for.
struct OperatorParts<'a> {
    location: &'a BucketLocation,
    /// `None` for the provider's own.
    endpoint: Option<&'a str>,
    credentials: Option<&'a Credentials>,
    /// The files that `credentials` came from.
    credential_files: Option<&'a CredentialFiles>,
    google_key: Option<&'a GoogleKey>,
    ambient: AmbientAccess,
    /// The variables and the home directory in which credentials are looked up.
    environment: Context,
    is_anonymous: bool,
    /// Sends requests as they are.
    transport: HttpTransporter,
    patience: Duration,
    retries: u32,
}

impl OperatorParts<'_> {
    fn root(&self) -> String {
        format!("/{}", self.location.prefix)
    }

    fn has_ambient_credentials(&self) -> bool {
        self.ambient == AmbientAccess::Credentials
    }

    fn variable(&self, name: &str) -> Option<String> {
        read_variable(&self.environment, name)
    }

    /// The environment, with access to token and metadata services.
    fn credential_context(&self) -> Context {
        self.environment.clone().with_http_send(self.transport.clone())
    }

    /// Makes the operator of a provider's service, which sends through `transport`, with timeouts and retries.
    fn assemble(
        &self,
        service: impl Builder,
        transport: HttpTransporter,
    ) -> Result<Operator, StoreError> {
        let Self { location, patience, retries, .. } = *self;
        // Its message names what is wrong in our settings; nothing was sent yet.
        let operator = Operator::new(service)
            .map_err(|e| location.bad_setting(location.kind.scheme(), e.message()))?;
        let retry = RetryLayer::new()
            .with_jitter()
            .with_min_delay(RETRY_DELAY_MIN)
            .with_max_delay(RETRY_DELAY_MAX)
            .with_max_times(usize::try_from(retries).expect("at most 100"));
        let timeout =
            TimeoutLayer::new().with_timeout(patience).with_io_timeout(patience * UPLOAD_FACTOR);
        let context = OperationContext::new().with_http_transport(transport);
        Ok(operator.with_context(context).layer(timeout).layer(retry))
    }
}

/// The operators of a [`StoreConnection`]. They share their credentials.
struct Operators {
    operator: Operator,
    with_checksums: Option<Operator>,
    with_class: Option<ClassOperators>,
    tag_reader: Option<Operator>,
    v1_lister: Option<Operator>,
}

fn build_operators(parts: &OperatorParts<'_>) -> Result<Operators, StoreError> {
    let only = |operator| Operators {
        operator,
        with_checksums: None,
        with_class: None,
        tag_reader: None,
        v1_lister: None,
    };
    match parts.location.kind {
        BucketKind::S3 => s3::build_operators(parts),
        BucketKind::Gcs => gcs::build_operators(parts),
        BucketKind::Azblob => azblob::build_operators(parts),
        BucketKind::Oss => oss::build_operator(parts).map(only),
    }
}

fn add_profile_options(
    location: &BucketLocation,
    options: &StoreOptions,
    environment: &Context,
) -> Result<BucketLocation, StoreError> {
    let mut completed = location.clone();
    if options.ambient == AmbientAccess::Credentials {
        let has_credentials = options.credentials.is_some() || options.credential_files.is_some();
        let lookup = variables_of(environment);
        let added = read_profile_options(location, has_credentials, AwsVariables(&lookup))?;
        completed.settings.extend(added);
    }
    Ok(completed)
}

/// Where requests go, if not to the provider's own place.
fn choose_endpoint(
    location: &BucketLocation,
    environment: &Context,
) -> Result<Option<String>, StoreError> {
    if let Some(endpoint) = location.setting("endpoint") {
        return Ok(Some(endpoint.trim_end_matches('/').to_owned()));
    }
    let variable = match location.kind {
        BucketKind::S3 => AwsVariables(&variables_of(environment)).endpoint("s3"),
        BucketKind::Gcs => {
            let name = "STORAGE_EMULATOR_HOST";
            read_variable(environment, name).map(|value| (name.to_owned(), value))
        }
        BucketKind::Azblob | BucketKind::Oss => None,
    };
    let Some((name, value)) = variable else { return Ok(None) };
    // The emulator's variable is often without a scheme, and never with TLS then.
    let value = match value.contains("://") || location.kind != BucketKind::Gcs {
        true => value,
        false => format!("http://{value}"),
    };
    location.check_endpoint(&name, &value)?;
    Ok(Some(value.trim_end_matches('/').to_owned()))
}

fn location_variables() -> StaticEnv {
    let read = |name: &str| Some((name.to_owned(), env::var(name).ok()?));
    StaticEnv { home_dir: None, envs: IDENTITY_NEUTRAL.into_iter().filter_map(read).collect() }
}

/// Looks up variables. A home directory is also found if `HOME` is not set.
fn variables_of(environment: &Context) -> impl Fn(&str) -> Option<String> + Sync {
    move |name| match name {
        "HOME" => environment.home_dir().map(|home| home.display().to_string()),
        name => environment.env_var(name),
    }
}

fn read_variable(environment: &Context, name: &str) -> Option<String> {
    environment.env_var(name).filter(|value| !value.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::StoreLocation;

    fn open(url: &str) -> Result<StoreConnection, StoreError> {
        let options = StoreOptions::default();
        let StoreLocation::Remote(location) = StoreLocation::parse(url, &options)? else {
            panic!("a folder")
        };
        connect_to_bucket(&location, &options)
    }

    fn refused(url: &str) -> String {
        match open(url) {
            Err(StoreError::BadOption { option, .. }) => option,
            Err(other) => panic!("{url}: {other}"),
            Ok(_) => panic!("{url} was taken"),
        }
    }

    #[test]
    fn settings_that_do_not_fit_are_refused_by_name() {
        let s3 = "s3://b?endpoint=http://127.0.0.1:1";
        assert_eq!(refused(&format!("{s3}&sse=rot13")), "sse");
        assert_eq!(refused(&format!("{s3}&sse-kms-key=k")), "sse-kms-key");
        assert_eq!(refused(&format!("{s3}&sse=customer")), "sse");
        assert_eq!(
            refused(&format!("{s3}&sse=customer&sse-key-file=/nonexistent")),
            "sse-key-file"
        );
        assert_eq!(refused(&format!("{s3}&ca=/nonexistent")), "ca");
        assert_eq!(refused(&format!("{s3}&ca=/dev/null")), "ca");
        assert_eq!(refused(&format!("{s3}&timeout=soon")), "timeout");
        assert_eq!(refused(&format!("{s3}&retries=1000")), "retries");
        assert_eq!(refused(&format!("{s3}&path-style=maybe")), "path-style");
        assert_eq!(refused(&format!("{s3}&checksum=sha512")), "s3");
        assert_eq!(refused(&format!("{s3}&storage-class=deep_archive")), "storage-class");
        assert_eq!(refused(&format!("{s3}&as-of=2027-01-31T14:00:00")), "as-of");
        assert_eq!(refused("gcs://b?show-deleted=true"), "show-deleted");
        assert_eq!(refused("oss://b"), "endpoint");
    }

    #[test]
    fn stores_of_all_kinds_can_be_named() {
        for url in [
            "s3://b/p?region=eu-central-1&sse=kms&sse-kms-key=arn:aws:kms:x&storage-class=STANDARD_IA",
            "s3://b?endpoint=http://127.0.0.1:1&sse=aes256&checksum=crc32c&retries=0&anonymous=true",
            "s3://b?region=eu-central-1&as-of=2027-01-31T14:00:00+01:00&show-deleted=true",
            "gcs://b/p?storage-class=NEARLINE",
            "azblob://c/p?account=a",
            "oss://b/p?endpoint=https://oss-cn-hangzhou.aliyuncs.com&sse=kms&sse-kms-key=k",
        ] {
            open(url).map_err(|e| panic!("{url}: {e}")).ok();
        }
    }

    /// Sends nothing: it keeps the head of each request, and fails.
    struct RequestRecorder(Arc<std::sync::Mutex<Vec<http::request::Parts>>>);

    impl opendal::HttpTransport for RequestRecorder {
        async fn fetch(
            &self,
            request: http::Request<opendal::Buffer>,
        ) -> opendal::Result<http::Response<opendal::HttpBody>> {
            self.0.lock().unwrap().push(request.into_parts().0);
            Err(opendal::Error::new(opendal::ErrorKind::Unsupported, "not sent"))
        }
    }

    /// The address and the authorization of the first request that would be sent for the object `x`.
    async fn record_first_request(url: &str) -> (String, String) {
        let Ok(StoreLocation::Remote(location)) =
            StoreLocation::parse(url, &StoreOptions::default())
        else {
            panic!("{url} is no bucket")
        };
        let secret_access_key = crate::Secret::new("a2V5");
        let keys =
            Credentials { access_key_id: "id".into(), secret_access_key, session_token: None };
        let recorded = Arc::default();
        let parts = OperatorParts {
            location: &location,
            endpoint: location.setting("endpoint"),
            credentials: Some(&keys),
            credential_files: None,
            google_key: None,
            ambient: AmbientAccess::Nothing,
            environment: Context::new(),
            is_anonymous: false,
            transport: HttpTransporter::new(RequestRecorder(Arc::clone(&recorded))),
            patience: Duration::from_secs(600),
            retries: 0,
        };
        build_operators(&parts).unwrap().operator.stat("x").await.unwrap_err();
        let first = recorded.lock().unwrap().remove(0);
        (first.uri.to_string(), first.headers["authorization"].to_str().unwrap().to_owned())
    }

    #[tokio::test]
    async fn requests_are_addressed_and_signed_for_their_region() {
        let role = "role-arn=arn:aws:iam::123456789012:role/backup";
        for (url, address, signed) in [
            ("s3://b?region=eu-west-1", "b.s3.eu-west-1.amazonaws.com/x", "/eu-west-1/s3/"),
            ("s3://a.b?region=eu-west-1", "s3.eu-west-1.amazonaws.com/a.b/x", "/eu-west-1/s3/"),
            ("s3://b?region=cn-north-1", "b.s3.cn-north-1.amazonaws.com.cn/x", "/cn-north-1/"),
            ("s3://b?region=eusc-de-east-1", "b.s3.eusc-de-east-1.amazonaws.eu/x", "/eusc-de"),
            (&format!("s3://b?region=eu-west-1&{role}"), "sts.eu-west-1.amazonaws.com/", "/sts/"),
            ("s3://bb--usw2-az1--x-s3?region=us-west-2", "bb--usw2-az1--x-s3.s3ex", "/s3express/"),
            ("azblob://c", "id.blob.core.windows.net/c/x", "SharedKey id:"),
            ("oss://b?region=oss-cn-wuhan", "b.oss-cn-wuhan.aliyuncs.com/x", "/cn-wuhan/oss/"),
        ] {
            let (uri, authorization) = record_first_request(url).await;
            assert!(uri.starts_with(&format!("https://{address}")), "{url}: {uri}");
            assert!(authorization.contains(signed), "{url}: {authorization}");
        }
    }

    #[tokio::test]
    async fn oss_is_signed_by_version_4_wherever_the_region_is_known() {
        let version_4 = "/cn-beijing/oss/aliyun_v4_request";
        for (endpoint, signed) in [
            ("oss-cn-beijing.aliyuncs.com", version_4),
            ("oss-cn-beijing-internal.aliyuncs.com", version_4),
            ("cn-beijing.oss.aliyuncs.com", version_4),
            ("oss-accelerate.aliyuncs.com&region=cn-beijing", version_4),
            ("oss-accelerate.aliyuncs.com", "OSS id:"),
        ] {
            let url = format!("oss://b?endpoint=https://{endpoint}");
            let (_, authorization) = record_first_request(&url).await;
            assert!(authorization.contains(signed), "{endpoint}: {authorization}");
        }
    }

    #[test]
    fn a_customers_key_comes_from_a_file_raw_or_in_base64() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("key");
        let url = format!("s3://b?endpoint=http://h&sse=customer&sse-key-file={}", file.display());
        for (content, is_key) in [
            (&[7u8; 32][..], true),
            (b"AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=\n", true),
            (b"\xef\xbb\xbfAAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8\r\n", true),
            (b"too short", false),
        ] {
            std::fs::write(&file, content).unwrap();
            assert_eq!(open(&url).is_ok(), is_key, "{content:?}");
        }
    }
}
