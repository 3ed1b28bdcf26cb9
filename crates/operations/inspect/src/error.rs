use advice::{Advice, Explain, FailureKind, advise};
use etcd_live::LiveError;
use history::RestorePoint;
use kube_encryption::DecryptError;
use kube_objects::{DecodeError, LookupError};
use source::SourceError;

/// Why a point cannot be inspected.
#[derive(Debug, thiserror::Error)]
pub enum InspectError {
    /// The source cannot be read at the point.
    #[error(transparent)]
    Source(Box<SourceError>),
    /// The point is of a kind that a snapshot does not record.
    #[error(
        "the point {0} is not available: a snapshot file records no times, marks or backup names"
    )]
    NotInSnapshot(RestorePoint),
    /// A named object or key is on neither side of a comparison.
    #[error("{0} not found on either side")]
    OnNeitherSide(String),
    /// Kubernetes objects were requested from plain etcd data.
    #[error("the source contains no Kubernetes objects")]
    NotKubernetes,
    /// The etcd holds several Kubernetes clusters, and none was chosen.
    #[error("the source contains Kubernetes objects under several prefixes: {}", .0.join(", "))]
    SeveralPrefixes(Vec<String>),
    /// The chosen etcd prefix has no keys.
    #[error("the source contains no keys under the etcd prefix {0}")]
    EmptyPrefix(String),
    /// A kind is unknown or ambiguous.
    #[error(transparent)]
    Kind(#[from] LookupError),
    /// The live cluster cannot be read.
    #[error(transparent)]
    Live(Box<LiveError>),
    /// An object is needed, but cannot be read.
    #[error("cannot read {key}")]
    Object {
        /// The object's etcd key.
        key: String,
        /// The cause.
        source: ObjectError,
    },
}

/// Why a stored value cannot be read as an object.
#[derive(Debug, thiserror::Error)]
pub enum ObjectError {
    /// It is encrypted, and cannot be decrypted.
    #[error(transparent)]
    Decrypt(#[from] DecryptError),
    /// It looks like an object, but is not valid.
    #[error(transparent)]
    Decode(#[from] DecodeError),
}

impl ObjectError {
    /// Adds the key of the object.
    pub fn for_key(self, key: &[u8]) -> InspectError {
        InspectError::Object { key: String::from_utf8_lossy(key).into_owned(), source: self }
    }
}

impl From<SourceError> for InspectError {
    fn from(error: SourceError) -> Self {
        Self::Source(Box::new(error))
    }
}

impl From<LiveError> for InspectError {
    fn from(error: LiveError) -> Self {
        Self::Live(Box::new(error))
    }
}

impl Explain for InspectError {
    fn kind(&self) -> FailureKind {
        match self {
            Self::Source(error) => error.kind(),
            Self::Live(error) => error.kind(),
            Self::OnNeitherSide(_) => FailureKind::Failed,
            Self::NotInSnapshot(_)
            | Self::NotKubernetes
            | Self::SeveralPrefixes(_)
            | Self::EmptyPrefix(_)
            | Self::Kind(_) => FailureKind::Settings,
            Self::Object { source, .. } => source.kind(),
        }
    }

    fn advice(&self) -> Advice {
        match self {
            Self::Source(error) => error.advice(),
            Self::Live(error) => error.advice(),

            Self::NotInSnapshot(_) => {
                advise!("use latest, revision:N, before-delete:KEY or before:KEY@REVISION")
            }
            Self::OnNeitherSide(_) => advise!("check the name with `lifeboat inspect ls`"),
            Self::NotKubernetes => advise!("list its keys with `lifeboat inspect ls`"),
            Self::SeveralPrefixes(_) => advise!("choose one with `--etcd-prefix PREFIX`"),
            Self::EmptyPrefix(_) => advise!("use the API server's etcd prefix, such as /registry"),
            Self::Kind(_) => advise!("list the stored kinds with `lifeboat inspect size`"),
            Self::Object { source, .. } => source.advice(),
        }
    }
}

impl Explain for ObjectError {
    fn kind(&self) -> FailureKind {
        match self {
            Self::Decrypt(error) => error.kind(),
            Self::Decode(_) => FailureKind::Damaged,
        }
    }

    fn advice(&self) -> Advice {
        match self {
            Self::Decrypt(error) => error.advice(),
            Self::Decode(_) => advise!("find an earlier version with `lifeboat inspect versions`"),
        }
    }
}
