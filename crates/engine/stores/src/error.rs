//! Why a store did not do what it was asked, sorted by what the caller can do about it.
//!
//! * No message here holds a secret: URLs are those of [`Backend::url`](super::Backend::url), and what a provider's client
//!   said is cut where it could quote a signed request.
//! * [`is_retryable`](StoreError::is_retryable) says whether the same call can succeed later. The store has retried by
//!   itself before; a caller that retries waits longer.

use advice::{Advice, Explain, FailureKind, advise};
use std::{error::Error, fmt};

/// What the error came from: an [`std::io::Error`], or what a provider answered.
pub type ErrorSource = Box<dyn Error + Send + Sync>;

/// What was attempted, and where.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreRequest {
    /// The store, without secrets.
    pub url: String,
    /// The object or the prefix; `""` for the store itself.
    pub path: String,
    /// What was to be done with it.
    pub operation: StoreOperation,
}

/// What a store is asked to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, strum::Display)]
#[strum(serialize_all = "lowercase")]
#[non_exhaustive]
pub enum StoreOperation {
    /// Make ready to use it.
    Open,
    /// Find out whether it keeps objects from being overwritten.
    Probe,
    /// Create a small object, or begin one.
    Create,
    /// Add bytes to an object.
    #[strum(to_string = "write to")]
    Write,
    /// Complete an object.
    #[strum(to_string = "complete")]
    Finish,
    /// Give up an object.
    #[strum(to_string = "abort the upload of")]
    Abort,
    /// Read an object.
    Read,
    /// List objects or folders.
    List,
    /// Ask for the size.
    #[strum(to_string = "get the size of")]
    Size,
    /// Delete an object.
    Delete,
}

/// Why a store did not do what it was asked.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the message of each variant says what its fields are")]
pub enum StoreError {
    /// It is there already, and stays as it is.
    #[error("{at}: already exists")]
    Exists { at: StoreRequest },
    /// It is not there.
    #[error("{at}: not found")]
    NotFound { at: StoreRequest },
    /// The store keeps it for now: object lock, a legal hold, an immutability policy.
    #[error("{at}: locked{}", until.as_ref().map(|until| format!(" until {until}")).unwrap_or_default())]
    Locked { at: StoreRequest, until: Option<String> },
    /// The store is a view of object versions.
    #[error("{at}: the options show-deleted and as-of make the repository read-only")]
    ReadOnly { at: StoreRequest },
    /// The credentials are wrong, or do not allow it.
    #[error("{at}: access denied")]
    Denied { at: StoreRequest, source: ErrorSource },
    /// There is nothing to sign a request with, so none was sent.
    #[error("{at}: no credentials found")]
    NoCredentials { at: StoreRequest, source: ErrorSource },
    /// The store takes no signature that was made at this machine's time.
    #[error("{at}: too much clock skew between this machine and the store")]
    ClockSkew { at: StoreRequest, source: ErrorSource },
    /// The store does not take the request as it is, and would say so again.
    #[error("{at}: the store rejected the request")]
    Refused { at: StoreRequest, source: ErrorSource },
    /// The store answers, but through all retries only that it has failed or is busy.
    #[error("{at}: the store returned an error")]
    Failing { at: StoreRequest, source: ErrorSource },
    /// No answer: no connection, no trusted certificate, or no answer in time.
    #[error("{at}: the store cannot be reached")]
    Unreachable { at: StoreRequest, source: ErrorSource },
    /// The disk or share that should be there is not.
    #[error(
        "{at}: nothing is mounted on {mount_point}, which is a mount point in /etc/fstab or a mount unit"
    )]
    NotMounted { at: StoreRequest, mount_point: String },
    /// The directory has lost the object that identifies it.
    #[error("{at}: {required} has disappeared, so the disk may no longer be mounted")]
    Disappeared { at: StoreRequest, required: &'static str },
    /// The bucket or container is not there.
    #[error("{at}: no such bucket")]
    NoSuchBucket { at: StoreRequest, source: ErrorSource },
    /// The disk or the quota is full.
    #[error("{at}: no space left")]
    NoSpace { at: StoreRequest, source: ErrorSource },
    /// It has more bytes than the caller can take.
    #[error("{at}: its size of {bytes} bytes exceeds the limit of {bytes_max}")]
    TooLarge { at: StoreRequest, bytes: u64, bytes_max: u64 },
    /// The store cannot do this at all.
    #[error("{at}: {what}")]
    Unsupported { at: StoreRequest, what: &'static str },
    /// Anything else that the disk or the store said.
    #[error("{at} failed")]
    Io { at: StoreRequest, source: ErrorSource },
    /// A path that no object can have.
    #[error("invalid object path {path:?}: {reason}")]
    BadPath { path: String, reason: &'static str },
    /// The URL of the store cannot be understood.
    #[error("invalid store URL {url:?}: {reason}")]
    BadUrl { url: String, reason: String },
    /// An option of the store cannot be understood.
    #[error("option {option:?} of store {url}: {reason}")]
    BadOption { url: String, option: String, reason: String },
    /// The AWS files, which may have the store's region or endpoint, are invalid.
    #[error("cannot open store {url}: {reason}")]
    BadProfile { url: String, reason: String },
    /// The store may be at Amazon or at the profile's endpoint.
    #[error(
        "store {url} is ambiguous: AWS profile {profile:?} has an endpoint_url, but the region and the credentials are not from that profile"
    )]
    AmbiguousEndpoint { url: String, profile: String },
}

impl StoreError {
    /// Whether the store is out of service, be it silent or failing; the reason for exit code 4.
    pub fn is_unreachable(&self) -> bool {
        matches!(
            self,
            Self::Unreachable { .. }
                | Self::Failing { .. }
                | Self::NotMounted { .. }
                | Self::Disappeared { .. }
        )
    }

    /// Whether credentials or permissions are what is missing.
    pub fn is_denied(&self) -> bool {
        matches!(self, Self::Denied { .. } | Self::NoCredentials { .. })
    }

    /// Whether another object has this path already.
    pub fn is_exists(&self) -> bool {
        matches!(self, Self::Exists { .. })
    }

    /// Whether there is no such object.
    pub fn is_not_found(&self) -> bool {
        matches!(self, Self::NotFound { .. })
    }

    /// Whether the same call may succeed some time later without anyone changing anything but the weather.
    pub fn is_retryable(&self) -> bool {
        matches!(
            self,
            Self::Unreachable { .. }
                | Self::Failing { .. }
                | Self::NoSpace { .. }
                | Self::Disappeared { .. }
                | Self::Io { .. }
        )
    }
}

impl Explain for StoreError {
    fn kind(&self) -> FailureKind {
        match self {
            Self::Unreachable { .. }
            | Self::Failing { .. }
            | Self::NotMounted { .. }
            | Self::Disappeared { .. } => FailureKind::StoreUnreachable,
            Self::Denied { .. } | Self::NoCredentials { .. } | Self::ClockSkew { .. } => {
                FailureKind::StoreDenied
            }
            Self::NoSpace { .. } => FailureKind::StoreFull,
            Self::BadOption { .. }
            | Self::BadUrl { .. }
            | Self::BadProfile { .. }
            | Self::AmbiguousEndpoint { .. } => FailureKind::Settings,
            _ => FailureKind::Store,
        }
    }

    fn advice(&self) -> Advice {
        match self {
            Self::Exists { .. } => {
                advise!("check whether another Lifeboat process writes to this repository")
            }
            Self::NotFound { .. } => advise!("check the name, or list the repository's contents"),
            Self::Locked { .. } => {
                advise!("wait until the lock expires, or ask an administrator to remove it")
            }
            Self::ReadOnly { .. } => advise!(
                "remove the option, or copy the backups to a new repository with `lifeboat copy`"
            ),
            // A signature without the right region is refused, which looks like wrong credentials.
            Self::Denied { at, .. } if at.url.starts_with("oss://") => {
                advise!(
                    "check the credentials and their permissions; if the endpoint does not \
                     include the bucket's region, set the region too \
                     (docs/backup/storage-backends.md)"
                )
            }
            Self::Denied { .. } => {
                advise!(
                    "check the credentials and their permissions (for a directory, its owner and mode)"
                )
            }
            Self::NoCredentials { .. } => advise!(
                "configure credentials as for the provider's own tools \
                 (docs/backup/storage-backends.md); for a role, check that it can be assumed"
            ),
            Self::ClockSkew { .. } => advise!("synchronise the clocks, preferably with NTP"),
            Self::Refused { .. } => {
                advise!(
                    "see the store's error, and check the region, the options and the bucket settings"
                )
            }
            // Some stores answer with an internal error for a bucket that is not there.
            Self::Failing { .. } => {
                advise!("check that the bucket exists, then check the health of the store")
            }
            Self::Unreachable { .. } => {
                advise!("check the endpoint, the network and the CA certificate, then try again")
            }
            Self::Disappeared { .. } => advise!("check that the disk is mounted, and try again"),
            Self::NotMounted { .. } => {
                advise!(
                    "mount it and try again; to use a plain directory, remove it from /etc/fstab or disable the mount unit"
                )
            }
            Self::NoSuchBucket { .. } => {
                advise!("create the bucket, or correct its name, region or endpoint")
            }
            Self::NoSpace { .. } => {
                advise!("free up space or raise the quota", "remove old backups" => PruneBackups)
            }
            Self::TooLarge { .. } => advise!("check that this object was written by Lifeboat"),
            Self::Unsupported { .. } => {
                advise!("use another store or file system for the repository")
            }
            Self::Io { .. } => advise!("see the store's error; if it is temporary, try again"),
            Self::BadPath { .. } => {
                advise!("use a relative path with components separated by a single `/`")
            }
            Self::BadUrl { .. } => {
                advise!("specify the full URL" => StoreUrl)
            }
            Self::BadOption { .. } => advise!("correct or omit the option"),
            Self::BadProfile { .. } => {
                advise!("correct the AWS file (docs/backup/storage-backends.md#aws-profiles)")
            }
            Self::AmbiguousEndpoint { .. } => advise!(
                "to use the profile's server, set the store's `endpoint` option; to use Amazon S3, \
                 set AWS_IGNORE_CONFIGURED_ENDPOINT_URLS=true"
            ),
        }
    }
}

impl StoreRequest {
    /// That operation on `path` of the store at `url`.
    pub fn new(url: &str, operation: StoreOperation, path: &str) -> Self {
        Self { url: url.to_owned(), path: path.to_owned(), operation }
    }
}

impl fmt::Display for StoreRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { url, path, operation } = self;
        match path.as_str() {
            "" => write!(f, "{operation} {url}"),
            path => write!(f, "{operation} {path} in {url}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_by_oss_may_be_one_of_the_signature() {
        let advice = |url| {
            let at = StoreRequest::new(url, StoreOperation::Read, "lifeboat.json");
            StoreError::Denied { at, source: "403".into() }.advice()
        };
        assert!(format!("{:?}", advice("oss://b/r")).contains("docs/backup/storage-backends.md"));
        assert!(!format!("{:?}", advice("s3://b/r")).contains("OSS"));
    }
}
