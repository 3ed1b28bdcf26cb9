//! How a store is named, and what may be said about it besides.
//!
//! ```text
//!   /var/backups/etcd    file:///var/backups/etcd                       a folder
//!   s3://bucket/prefix?endpoint=https://s3.example.com:9000&region=eu-1&ca=/etc/ca.pem
//!   gcs://bucket/prefix  gs://bucket/prefix  azblob://container/prefix?account=NAME  oss://bucket/prefix?endpoint=…
//! ```
//!
//! | setting | stores | meaning |
//! | --- | --- | --- |
//! | `endpoint` | all but file | where requests go; `http://` must be written out. Default: of s3 the variables' or the AWS profile's, else the provider's own |
//! | `ca` | all but file | PEM file of one more trusted authority |
//! | `timeout` | all but file | seconds until a silent store counts as gone; default 60 |
//! | `retries` | all but file | how often a request is tried again; default 5, and no longer than 10 s in a store that never answered |
//! | `anonymous` | all but file | `true`: requests are not signed |
//! | `region` | s3 | default: `AWS_REGION`, `AWS_DEFAULT_REGION`, the AWS profile's, at an endpoint of one's own `us-east-1` |
//! | `region` | oss | default: the one in the endpoint's name |
//! | `path-style` | s3, oss | `true`: the bucket stands in the path. Default at an endpoint of one's own |
//! | `sse` | s3, oss | encryption at rest: `aes256`, `kms`, or `customer` with a key of one's own (s3) |
//! | `sse-kms-key` | s3, oss | which key, with `sse=kms` |
//! | `sse-key-file` | s3 | file of the key (32 bytes or their base64), with `sse=customer` |
//! | `sse-key-env` | s3 | variable that holds the key's base64, with `sse=customer` |
//! | `storage-class` | s3, gcs | of backup data |
//! | `checksum` | s3 | `crc32c` or `md5`: send it with each object. Default: only where the store asks for one |
//! | `show-deleted`, `as-of` | s3 | a read-only view of a versioned bucket: with deleted objects, or at a past time |
//! | `profile`, `role-arn`, `external-id` | s3 (`role-arn` also oss) | whose credentials are used |
//! | `credential-file` | gcs | a service account's JSON |
//! | `account` | azblob | the storage account; default `AZURE_STORAGE_ACCOUNT` |
//!
//! Settings stand in the URL's query or in [`StoreOptions`]; the URL wins. A setting that a store has not is refused.
//! Secrets stand in neither: they come from the provider's standard chain or from [`StoreOptions::credentials`].

use super::{CredentialFiles, GoogleKey, StoreError, WhileWaiting, path::check_path};
use std::{collections::BTreeMap, path::PathBuf};
use userfile::Secret;

/// What is known of a store besides its URL.
#[derive(Clone, Debug, Default)]
pub struct StoreOptions {
    /// Settings by their name in the URL's query, which wins.
    pub settings: BTreeMap<String, String>,
    /// Credentials to be used instead of those of the provider's standard chain.
    pub credentials: Option<Credentials>,
    /// Like `credentials`, but renewed when the files change. They take precedence.
    pub credential_files: Option<CredentialFiles>,
    /// Credentials for gcs. They take precedence over `credential-file`.
    pub google_key: Option<GoogleKey>,
    /// What the store may take from the environment of this process.
    pub ambient: AmbientAccess,
    /// Who is told when the store does not answer and is waited for.
    pub while_waiting: WhileWaiting,
}

/// What a store may take from the environment of this process without being configured to.
///
/// The system CAs and the proxy variables always apply, as do `ca`, `sse-key-file` and
/// `sse-key-env`. A caller that accepts settings from others must check their names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AmbientAccess {
    /// The provider's credential chain: variables, files, programs and metadata services.
    #[default]
    Credentials,
    /// Only the variables that set a default region or endpoint.
    Location,
    /// Nothing. The store also cannot connect to a metadata service.
    Nothing,
}

/// Returns the directory that a store at `url` uses, or `None` for a bucket or an invalid URL.
pub fn directory_of(url: &str) -> Option<PathBuf> {
    match StoreLocation::parse(url, &StoreOptions::default()) {
        Ok(StoreLocation::Folder(path)) => Some(path),
        _ => None,
    }
}

/// Credentials from the config file.
#[derive(Clone, Debug)]
pub struct Credentials {
    /// The access key's id; of azblob the account's name.
    pub access_key_id: String,
    /// The secret that belongs to it; of azblob the account's key.
    pub secret_access_key: Secret,
    /// The session's token, if they are temporary; of azblob a SAS token.
    pub session_token: Option<Secret>,
}

/// Which kind of store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BucketKind {
    S3,
    Gcs,
    Azblob,
    Oss,
}

impl BucketKind {
    pub(super) fn scheme(self) -> &'static str {
        match self {
            Self::S3 => "s3",
            Self::Gcs => "gcs",
            Self::Azblob => "azblob",
            Self::Oss => "oss",
        }
    }

    /// What can be set.
    fn settings(self) -> &'static [&'static str] {
        match self {
            Self::S3 => &[
                "region",
                "path-style",
                "sse",
                "sse-kms-key",
                "sse-key-file",
                "sse-key-env",
                "storage-class",
                "checksum",
                "profile",
                "role-arn",
                "external-id",
                "show-deleted",
                "as-of",
            ],
            Self::Gcs => &["storage-class", "credential-file"],
            Self::Azblob => &["account"],
            Self::Oss => &["region", "path-style", "sse", "sse-kms-key", "role-arn"],
        }
    }
}

/// What every remote store can be told.
const COMMON_SETTINGS: [&str; 5] = ["endpoint", "ca", "timeout", "retries", "anonymous"];

/// What is known here, for who means something else.
const UNKNOWN_SCHEME: &str = "unknown store type; use file:///PATH, s3://BUCKET/PREFIX, gcs://, azblob:// or oss://, or a \
 directory as /PATH or ./PATH";

/// Why a text without `://` is most likely not the path of a folder. A new repository would otherwise be made in a folder
/// of that name, here, and every backup go there.
fn explain_bad_path(text: &str) -> Option<&'static str> {
    let first = text.split('/').next().unwrap_or_default();
    if first.contains(':') {
        // A host (`nas:/srv`), another tool's way to name a store (`s3:bucket`, `sftp:…`), a drive (`C:\…`).
        return Some(UNKNOWN_SCHEME);
    }
    if ["file", "s3", "gcs", "azblob", "oss"].contains(&first)
        && text[first.len()..].starts_with("//")
    {
        return Some("a colon is missing before //");
    }
    if first.starts_with(['"', '\'']) {
        return Some("it starts with a quotation mark; remove the quotes");
    }
    if first.starts_with('$') || first.starts_with('%') {
        return Some("variables are not expanded: write the full path, or start it with ./");
    }
    if first.starts_with('~') {
        return Some("~ is not expanded here: write the full path");
    }
    text.starts_with("\\\\")
        .then_some("mount the network share first, then specify its mount point")
}

/// A store's URL, taken apart.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum StoreLocation {
    Folder(PathBuf),
    Remote(BucketLocation),
}

/// A bucket, a prefix in it, and the settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct BucketLocation {
    pub(super) kind: BucketKind,
    pub(super) bucket: String,
    /// Without slashes around it; may be empty.
    pub(super) prefix: String,
    pub(super) settings: BTreeMap<String, String>,
}

impl StoreLocation {
    /// Takes `url` apart and checks that its store has all these settings.
    pub(super) fn parse(url: &str, options: &StoreOptions) -> Result<Self, StoreError> {
        let Some((scheme, rest)) = url.split_once("://") else {
            return match explain_bad_path(url) {
                Some(reason) => Err(bad_url(url, reason)),
                None => Self::parse_folder(url, PathBuf::from(url), options),
            };
        };
        let kind = match scheme.to_ascii_lowercase().as_str() {
            "file" => {
                let path = url::Url::parse(url).ok().and_then(|url| {
                    let is_plain =
                        url.query().is_none() && url.fragment().is_none() && rest.starts_with('/');
                    is_plain.then(|| url.to_file_path().ok()).flatten()
                });
                let path =
                    path.ok_or_else(|| bad_url(url, "file:// accepts only an absolute path"))?;
                return Self::parse_folder(url, path, options);
            }
            "s3" => BucketKind::S3,
            "gcs" | "gs" => BucketKind::Gcs,
            "azblob" => BucketKind::Azblob,
            "oss" => BucketKind::Oss,
            _ => return Err(bad_url(url, UNKNOWN_SCHEME)),
        };
        let (place, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (bucket, prefix) = place.split_once('/').unwrap_or((place, ""));
        if bucket.contains(['@', ':']) {
            return Err(bad_url(url, "it must not contain credentials or a port"));
        }
        let is_bucket = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.' | '$');
        if bucket.is_empty() || !bucket.chars().all(is_bucket) {
            return Err(bad_url(url, "the bucket name is missing"));
        }
        let prefix = prefix.trim_matches('/');
        if !prefix.is_empty() && check_path(prefix).is_err() || prefix.contains('#') {
            return Err(bad_url(url, "the prefix is invalid"));
        }
        let mut settings = options.settings.clone();
        for (name, value) in url::form_urlencoded::parse(query.as_bytes()) {
            settings.insert(name.into_owned(), value.into_owned());
        }
        let location =
            BucketLocation { kind, bucket: bucket.to_owned(), prefix: prefix.to_owned(), settings };
        location.check()?;
        Ok(Self::Remote(location))
    }

    fn parse_folder(url: &str, path: PathBuf, options: &StoreOptions) -> Result<Self, StoreError> {
        if path.as_os_str().is_empty() {
            return Err(bad_url(url, "it is empty"));
        }
        if path.iter().any(|part| part == "~") {
            return Err(bad_url(url, "~ is not expanded here: write the full path"));
        }
        match options.settings.keys().next() {
            None => Ok(Self::Folder(path)),
            Some(option) => Err(StoreError::BadOption {
                url: url.to_owned(),
                option: option.clone(),
                reason: "a local directory takes no options".to_owned(),
            }),
        }
    }
}

impl BucketLocation {
    /// How the store is called in messages.
    pub(super) fn url(&self) -> String {
        let Self { kind, bucket, prefix, .. } = self;
        let slash = if prefix.is_empty() { "" } else { "/" };
        format!("{}://{bucket}{slash}{prefix}", kind.scheme())
    }

    /// The full URL with `show-deleted`, safe within single quotes. It omits `external-id`, which
    /// some treat as a secret.
    #[cfg(feature = "buckets")]
    pub(super) fn url_showing_deleted(&self) -> String {
        let is_kept = |name: &str| !["external-id", "show-deleted"].contains(&name);
        let mut query = url::form_urlencoded::Serializer::new(String::new());
        query.extend_pairs(self.settings.iter().filter(|(name, _)| is_kept(name)));
        let query = query.append_pair("show-deleted", "true").finish();
        let place = self.url().replace('\'', r"'\''");
        format!("{place}?{}", query.replace("%3A", ":").replace("%2F", "/"))
    }

    /// A setting, if it is there and not empty.
    pub(super) fn setting(&self, name: &str) -> Option<&str> {
        debug_assert!(
            COMMON_SETTINGS.contains(&name) || self.kind.settings().contains(&name),
            "{name} is not a setting of {:?}",
            self.kind
        );
        self.settings.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// A setting that is `true` or `false`.
    #[cfg(any(feature = "buckets", test))]
    pub(super) fn bool_setting(&self, name: &str) -> Result<Option<bool>, StoreError> {
        match self.setting(name) {
            None => Ok(None),
            Some("true") => Ok(Some(true)),
            Some("false") => Ok(Some(false)),
            Some(_) => Err(self.bad_setting(name, "must be true or false")),
        }
    }

    /// A setting that is a number.
    #[cfg(any(feature = "buckets", test))]
    pub(super) fn number_setting(
        &self,
        name: &str,
        default: u32,
        max: u32,
    ) -> Result<u32, StoreError> {
        match self.setting(name).map(str::parse) {
            None => Ok(default),
            Some(Ok(number)) if number <= max => Ok(number),
            Some(_) => Err(self.bad_setting(name, format!("must be a number up to {max}"))),
        }
    }

    /// The complaint about a setting. The value is not repeated: it could be a secret in the wrong place.
    pub(super) fn bad_setting(&self, name: &str, reason: impl Into<String>) -> StoreError {
        StoreError::BadOption { url: self.url(), option: name.to_owned(), reason: reason.into() }
    }

    fn check(&self) -> Result<(), StoreError> {
        for name in self.settings.keys() {
            if !COMMON_SETTINGS.contains(&name.as_str())
                && !self.kind.settings().contains(&name.as_str())
            {
                let reason = match name.as_str() {
                    "show-deleted" | "as-of" => "only s3 supports it; undelete the objects with \
                        the provider's tools (docs/restore/deleted-repository.md)"
                        .to_owned(),
                    _ => format!("{} has no such option", self.kind.scheme()),
                };
                return Err(self.bad_setting(name, reason));
            }
        }
        if let Some(endpoint) = self.setting("endpoint") {
            self.check_endpoint("endpoint", endpoint)?;
        }
        Ok(())
    }

    pub(super) fn check_endpoint(&self, name: &str, endpoint: &str) -> Result<(), StoreError> {
        find_endpoint_defect(endpoint).map_or(Ok(()), |defect| Err(self.bad_setting(name, defect)))
    }
}

/// An endpoint is a plain `http://` or `https://` URL, so that who sends in the clear has said so.
pub(super) fn find_endpoint_defect(endpoint: &str) -> Option<&'static str> {
    let url = url::Url::parse(endpoint).ok();
    let url = url.filter(|url| matches!(url.scheme(), "http" | "https") && url.has_host());
    let Some(url) = url else {
        return Some("must start with https:// or http:// and include a host");
    };
    if !url.username().is_empty() || url.password().is_some() {
        return Some("must not contain credentials");
    }
    let has_suffix = url.query().is_some() || url.fragment().is_some();
    has_suffix.then_some("must not contain a query or a fragment")
}

/// The complaint about a URL, of which only what cannot be secret is repeated.
fn bad_url(url: &str, reason: &str) -> StoreError {
    let plain = url.split(['?', '#']).next().unwrap_or_default();
    let (scheme, rest) = plain.split_once("://").unwrap_or(("", plain));
    // What stands before the host can be a password, and a password can have a slash in it.
    let rest = rest.rsplit_once('@').map_or(rest, |(_, rest)| rest);
    let url = match (scheme, rest.split('/').next().and_then(|host| host.split_once(':'))) {
        ("", _) => rest.to_owned(),
        // A key and its secret, without a host.
        (_, Some((_, port))) if port.parse::<u16>().is_err() => format!("{scheme}://…"),
        _ => format!("{scheme}://{rest}"),
    };
    StoreError::BadUrl { url, reason: reason.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(url: &str) -> Result<StoreLocation, StoreError> {
        StoreLocation::parse(url, &StoreOptions::default())
    }

    fn remote(url: &str) -> BucketLocation {
        match parse(url).unwrap() {
            StoreLocation::Remote(location) => location,
            StoreLocation::Folder(path) => panic!("{url} is the folder {}", path.display()),
        }
    }

    #[test]
    fn folders_are_plain_paths_or_file_urls() {
        for (url, path) in [
            ("/var/backups", "/var/backups"),
            ("backups", "backups"),
            ("file:///var/backups", "/var/backups"),
            ("file:///with%20space", "/with space"),
            ("./nas:/srv", "./nas:/srv"),
            ("/srv/12:30", "/srv/12:30"),
            ("backups/12:30", "backups/12:30"),
            ("./$HOME", "./$HOME"),
            ("FILE:///srv", "/srv"),
        ] {
            assert_eq!(parse(url).unwrap(), StoreLocation::Folder(path.into()), "{url}");
        }
        for url in [
            "",
            "~/backups",
            "file:///~/backups",
            "file://",
            "file://host/path",
            "file:///path?endpoint=x",
            "file:relative://x",
            "~bob/backups",
            "$HOME/backups",
            "\"/srv/backups\"",
            "\\\\nas\\share",
            "s3//bucket/prefix",
        ] {
            assert!(matches!(parse(url), Err(StoreError::BadUrl { .. })), "{url:?}");
        }
    }

    #[test]
    fn the_ways_of_other_tools_are_no_folders_and_the_known_ones_are_named() {
        for url in [
            "nas:/srv/etcd",
            "bob:hunter2@host:/srv",
            "sftp:bob@host:/srv",
            "sftp://bob@host/srv",
            "rclone:remote:bucket",
            "rest:https://bob:hunter2@host/",
            "s3:bucket/prefix",
            "s3:https://s3.example.com/bucket",
            "b2:bucket",
            "file:/srv",
            "C:\\backups",
            "host::module",
        ] {
            let error = parse(url).unwrap_err().to_string();
            assert!(error.contains("s3://BUCKET") && error.contains("file:///PATH"), "{error}");
            assert!(!error.contains("hunter2"), "{error}");
        }
    }

    #[test]
    fn a_bucket_has_a_prefix_and_settings() {
        let store =
            remote("s3://Some.Bucket_1/a/b/?endpoint=http://127.0.0.1:1&region=x&path-style=true");
        assert_eq!(
            (store.kind, &*store.bucket, &*store.prefix),
            (BucketKind::S3, "Some.Bucket_1", "a/b")
        );
        assert_eq!(store.setting("endpoint"), Some("http://127.0.0.1:1"));
        assert_eq!(store.bool_setting("path-style").unwrap(), Some(true));
        assert_eq!(store.url(), "s3://Some.Bucket_1/a/b");
        assert_eq!(remote("gs://bucket").kind, BucketKind::Gcs);
        assert_eq!(remote("gcs://bucket").url(), "gcs://bucket");
        assert_eq!(remote("azblob://container/x?account=a").setting("account"), Some("a"));
        assert_eq!(
            remote("oss://bucket?endpoint=https://oss-x.aliyuncs.com").kind,
            BucketKind::Oss
        );
    }

    #[test]
    #[cfg(feature = "buckets")]
    fn the_suggested_view_keeps_the_chosen_time() {
        let url = "s3://b/p?as-of=2027-01-31T14:00:00Z";
        assert_eq!(remote(url).url_showing_deleted(), format!("{url}&show-deleted=true"));
    }

    #[test]
    fn the_url_wins_over_the_options() {
        let settings = [("region", "options"), ("ca", "/ca")];
        let settings = settings.map(|(k, v)| (k.to_owned(), v.to_owned())).into();
        let options = StoreOptions { settings, ..StoreOptions::default() };
        let StoreLocation::Remote(store) =
            StoreLocation::parse("s3://b?region=url", &options).unwrap()
        else {
            panic!("not a bucket")
        };
        assert_eq!((store.setting("region"), store.setting("ca")), (Some("url"), Some("/ca")));
        assert!(matches!(
            StoreLocation::parse("/folder", &options),
            Err(StoreError::BadOption { .. })
        ));
    }

    #[test]
    fn what_is_wrong_is_refused_and_no_secret_repeated() {
        for url in [
            "s3://",
            "s3:///prefix",
            "s3://user:hunter2@bucket/x",
            "s3://user:hunter2/hunter2@bucket/x",
            "s3://user:hunter2/bucket",
            "s3://bucket:80/x",
            "s3://b/../c",
            "s3://b/a//c",
            "s3://b/x#y",
            "ftp://b/x",
            "http://user:hunter2@host/b",
            "s3://b?secret=hunter2",
            "s3://b?secret_access_key=hunter2",
            "gcs://b?region=x",
            "s3://b?account=x",
            "s3://b?endpoint=s3.example.com",
            "s3://b?endpoint=https://u:hunter2@h",
            "s3://b?endpoint=https://h/?x",
        ] {
            let error = parse(url).unwrap_err();
            assert!(
                matches!(error, StoreError::BadUrl { .. } | StoreError::BadOption { .. }),
                "{url}: {error}"
            );
            assert!(!error.to_string().contains("hunter2"), "{error}");
            assert!(!format!("{error:?}").contains("hunter2"), "{error:?}");
        }
        let store = remote("s3://b?path-style=hunter2&retries=hunter2");
        assert!(!store.bool_setting("path-style").unwrap_err().to_string().contains("hunter2"));
        assert!(
            !store.number_setting("retries", 1, 9).unwrap_err().to_string().contains("hunter2")
        );
    }

    #[test]
    fn secrets_are_not_printed() {
        let credentials = Credentials {
            access_key_id: "id".into(),
            secret_access_key: Secret::new("hunter2"),
            session_token: Some(Secret::new("hunter2")),
        };
        let options = StoreOptions { credentials: Some(credentials), ..StoreOptions::default() };
        assert!(!format!("{options:?}").contains("hunter2"));
    }
}
