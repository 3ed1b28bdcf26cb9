//! Where objects lie: a folder, or a bucket of some provider.
//!
//! A path here is relative to the root of the repository, with `/` between its parts, and begins with none.
//!
//! * [`StoreBackend::create`] and [`ObjectWriter::finish`] are create-only: two writers of one path cannot both
//!   succeed, and what is there is never overwritten. An object appears whole or not at all.
//! * Transient failures were retried, with back-off, before an error comes back.
//! * Errors and the name of a store tell no secret.

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use jiff::Timestamp;
use std::{fmt, path::Path, sync::Arc};

#[cfg(feature = "buckets")]
mod answer;
mod aws_file;
mod aws_profile;
#[cfg(feature = "buckets")]
mod client;
#[cfg(feature = "buckets")]
mod connect;
#[cfg_attr(not(feature = "buckets"), allow(dead_code, reason = "a folder is never waited for"))]
mod contact;
mod credential_files;
#[cfg(feature = "buckets")]
mod destinations;
mod error;
mod google_key;
mod local;
mod options;
mod path;
#[cfg(feature = "buckets")]
mod refusal;
#[cfg(feature = "buckets")]
mod remote;
#[cfg(feature = "testing")]
pub mod testing;
mod variables;

pub use aws_file::{AwsFile, AwsFileError, AwsSection};
pub use aws_profile::{Variables, ignores_aws_endpoints, options_from_profile};
pub use contact::{WaitingForStore, WhileWaiting};
pub use credential_files::CredentialFiles;
pub use error::{ErrorSource, StoreError, StoreOperation, StoreRequest};
pub use google_key::GoogleKey;
pub use options::{AmbientAccess, Credentials, StoreOptions, directory_of};
pub use userfile::Secret;
pub use variables::{
    credential_variables, find_redirecting_variable, identity_variables,
    portable_credential_variables,
};

/// How many small objects are worth reading at once: it hides a store's answering time, and no store minds.
pub const REQUESTS_PARALLEL: usize = 64;

/// A place for objects. Cheap to clone.
#[derive(Clone)]
pub struct Store {
    backend: Arc<dyn StoreBackend>,
}

/// What a store can do. Paths are relative to its root.
#[async_trait]
pub trait StoreBackend: Send + Sync + 'static {
    /// Where this is, as a URL without secrets.
    fn url(&self) -> &str;
    /// Whether a second creation of an object is refused by the store itself, even at the same instant.
    fn is_create_only(&self) -> bool;
    /// Whether this is a view of object versions, which refuses every write.
    fn is_read_only(&self) -> bool {
        self.check_writable().is_err()
    }
    /// Fails as a write would if this is [read-only](Self::is_read_only), without a request.
    fn check_writable(&self) -> Result<(), StoreError> {
        Ok(())
    }
    /// Finds out, by trying, what [`is_create_only`](Self::is_create_only) says from then on.
    async fn probe(&self) -> Result<bool, StoreError> {
        Ok(self.is_create_only())
    }
    /// Like [`probe`](Self::probe), but does not rely on an earlier result: a bucket can lose the
    /// ability.
    async fn probe_again(&self) -> Result<bool, StoreError> {
        self.probe().await
    }
    /// Fails if what looks like an empty place is none: there is no such bucket, or the disk is not mounted.
    async fn check_place(&self) -> Result<(), StoreError> {
        Ok(())
    }
    /// If objects whose paths start with `prefix` were deleted or overwritten in a versioned
    /// bucket, returns the URL of a view that shows them. It costs a request, so call it only when
    /// something is missing.
    async fn find_hidden(&self, _prefix: &str) -> Option<String> {
        None
    }
    /// Makes a directory refuse to create other objects while this one is missing, which shows that
    /// its disk was unmounted. `None` lifts that. A bucket needs no such guard.
    fn require_object(&self, _path: Option<&'static str>) {}
    /// What the store tells of the lock of an object; without one, of what [`probe`](Self::probe) leaves behind.
    async fn object_lock(&self, _path: Option<&str>) -> Result<ObjectLock, StoreError> {
        Ok(ObjectLock::Untold)
    }
    /// Creates a small object from all its bytes; [`StoreError::Exists`] if it is there.
    async fn create(&self, path: &str, bytes: Bytes) -> Result<(), StoreError>;
    /// Begins an object of unknown size. It is there when [`ObjectWriter::finish`] has returned, not before.
    /// Use it for backup data only: unlike [`create`](Self::create), it applies `storage-class`.
    async fn writer(&self, path: &str) -> Result<Box<dyn ObjectWriter>, StoreError>;
    /// The share, from 0 to 1, of the bytes given to its writers that has been sent. A bucket
    /// buffers up to 40 MiB of each object.
    fn sent_share(&self) -> f64 {
        1.0
    }
    /// Makes running and later uploads to a bucket fail at once, for a process that is about to
    /// exit. Unlike dropping a write, this still lets the writer abort its multipart upload.
    fn cancel_uploads(&self) {}
    /// All bytes of a small object; [`StoreError::TooLarge`] if it has more than `bytes_max`.
    async fn read(&self, path: &str, bytes_max: u64) -> Result<Bytes, StoreError>;
    /// Fails if a read of this non-empty object would be refused, as for a missing permission, a
    /// disabled KMS key or an archived object. It transfers next to nothing.
    async fn check_readable(&self, path: &str) -> Result<(), StoreError> {
        match self.read(path, 0).await {
            Ok(_) | Err(StoreError::TooLarge { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }
    /// An object from its beginning, piece by piece; goes on by itself where a connection broke.
    async fn reader(
        &self,
        path: &str,
    ) -> Result<BoxStream<'static, Result<Bytes, StoreError>>, StoreError>;
    /// Every object whose path begins with `prefix`, in the order of their paths.
    /// A prefix is `""` or ends with `/`. What a broken writer left aside is not listed.
    async fn list(&self, prefix: &str) -> Result<Vec<StoredObject>, StoreError>;
    /// As [`list`](Self::list), but only the paths that sort behind `after`. Most buckets do not send the others.
    async fn list_after(&self, prefix: &str, after: &str) -> Result<Vec<StoredObject>, StoreError> {
        let mut entries = self.list(prefix).await?;
        entries.retain(|entry| entry.path.as_str() > after);
        Ok(entries)
    }
    /// The first `count` objects of [`list_after`](Self::list_after), in one request for up to
    /// 1,000. `None` if the store cannot list a range: a directory, Azure, an S3 directory bucket,
    /// or a server that ignores the start or does not sort.
    async fn list_page(
        &self,
        _prefix: &str,
        _after: &str,
        _count: usize,
    ) -> Result<Option<Vec<StoredObject>>, StoreError> {
        Ok(None)
    }
    /// Passes the objects of [`list`](Self::list) to `visit`, in any order and possibly twice. A
    /// bucket does not keep them in memory. `page_ends` are sorted paths, which need not exist; most
    /// buckets list the ranges between them concurrently.
    async fn visit_by_pages(
        &self,
        prefix: &str,
        _page_ends: &[String],
        visit: &(dyn Fn(StoredObject) + Sync),
    ) -> Result<(), StoreError> {
        self.list(prefix).await?.into_iter().for_each(visit);
        Ok(())
    }
    /// Names of the folders directly below `prefix`, sorted, without the `/`. Some stores still
    /// name one whose last object is gone.
    async fn folders(&self, prefix: &str) -> Result<Vec<String>, StoreError>;
    /// Size of an object, or [`StoreError::NotFound`].
    async fn size(&self, path: &str) -> Result<u64, StoreError>;
    /// A value that somebody has attached to an object: custom metadata, or an index tag in Azure. Files have none.
    async fn read_label(&self, _path: &str, _name: &str) -> Result<Option<String>, StoreError> {
        Ok(None)
    }
    /// Deletes an object; that it is not there is no error. [`StoreError::Locked`] if the store forbids it for now.
    async fn delete(&self, path: &str) -> Result<(), StoreError>;
    /// The same, and says whether the object's bytes are free now.
    async fn delete_freeing(&self, path: &str) -> Result<FreedBytes, StoreError> {
        self.delete(path).await.map(|()| FreedBytes::Space)
    }
}

/// What a deletion has freed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FreedBytes {
    /// The object's bytes are free now.
    Space,
    /// Nothing: the store only hides the object, as one that keeps old versions does.
    Nothing,
}

/// An object on its way into a store. Dropped unfinished, it leaves nothing that is listed.
#[async_trait]
pub trait ObjectWriter: Send {
    /// Adds bytes; returns as soon as they are taken, which may be before they are stored.
    async fn write(&mut self, bytes: Bytes) -> Result<(), StoreError>;
    /// Completes the object; [`StoreError::Exists`] if another was completed under its path.
    async fn finish(self: Box<Self>) -> Result<(), StoreError>;
    /// Gives it up, and removes what was stored of it.
    async fn abort(self: Box<Self>) -> Result<(), StoreError>;
}

/// What a store tells of an object's lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ObjectLock {
    /// Nothing: this kind of store does not tell, or the object is not there.
    Untold,
    /// It has none, or none that we may see.
    Open,
    /// It has, or had, one.
    Locked(Lock),
}

/// What forbids the deletion of an object, and for how long.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lock {
    /// `COMPLIANCE`, `GOVERNANCE`, or [`LEGAL_HOLD`](Self::LEGAL_HOLD).
    pub mode: String,
    /// When it ends; none if nobody can say.
    pub until: Option<Timestamp>,
    /// When the object was written.
    pub since: Option<Timestamp>,
}

impl Lock {
    /// The mode of a lock that holds until somebody lifts it.
    pub const LEGAL_HOLD: &'static str = "LEGAL_HOLD";

    /// Whether the object cannot be deleted then.
    pub fn holds(&self, now: Timestamp) -> bool {
        self.until.is_none_or(|until| until > now)
    }

    /// For how many days an object is locked from its beginning.
    pub fn days(&self) -> Option<i64> {
        let hours = self.until?.duration_since(self.since?).as_hours();
        Some((hours + 12) / 24)
    }
}

/// An object, as a listing shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredObject {
    /// Its path from the root of the store.
    pub path: String,
    /// Its size in bytes.
    pub bytes: u64,
    /// What changes whenever its bytes do. Files have none.
    pub etag: Option<String>,
}

impl Store {
    /// A store of that kind.
    pub fn new(backend: impl StoreBackend) -> Self {
        Self { backend: Arc::new(backend) }
    }

    /// The store that `url` names: a folder, or a bucket; see [`StoreOptions`]. Sends nothing yet.
    pub fn open(url: &str, options: &StoreOptions) -> Result<Self, StoreError> {
        match options::StoreLocation::parse(url, options)? {
            options::StoreLocation::Folder(path) => Ok(Self::local(path)),
            #[cfg(not(feature = "buckets"))]
            options::StoreLocation::Remote(_) => Err(StoreError::BadUrl {
                url: url.to_owned(),
                reason: "this build supports only local directories".to_owned(),
            }),
            #[cfg(feature = "buckets")]
            options::StoreLocation::Remote(location) => {
                let connection = connect::connect_to_bucket(&location, options)?;
                Ok(Self::new(remote::BucketStore::new(location.url(), connection)))
            }
        }
    }

    /// The folder `root`. It is not opened, and need not be there: creating an object makes it, mode 0700.
    pub fn local(root: impl AsRef<Path>) -> Self {
        Self::new(local::FolderStore::new(root.as_ref()))
    }

    /// Returns true for a directory, whose requests cost no money.
    pub fn is_directory(&self) -> bool {
        self.url().starts_with("file:")
    }

    /// Collects the objects of [`StoreBackend::visit_by_pages`], in the order of their paths.
    pub async fn list_by_pages(
        &self,
        prefix: &str,
        page_ends: &[String],
    ) -> Result<Vec<StoredObject>, StoreError> {
        let objects = std::sync::Mutex::new(Vec::<StoredObject>::new());
        let add = |object: StoredObject| objects.lock().expect("a push cannot panic").push(object);
        self.visit_by_pages(prefix, page_ends, &add).await?;
        let mut objects = objects.into_inner().expect("a push cannot panic");
        objects.sort_by(|a, b| a.path.cmp(&b.path));
        objects.dedup_by(|a, b| a.path == b.path);
        Ok(objects)
    }
}

impl std::ops::Deref for Store {
    type Target = dyn StoreBackend;

    fn deref(&self) -> &Self::Target {
        &*self.backend
    }
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Store").field(&self.backend.url()).finish()
    }
}
