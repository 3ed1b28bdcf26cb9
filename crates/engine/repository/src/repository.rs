//! A repository: a store with `lifeboat.json` at its root, and clusters in it.
//!
//! ```text
//!   lifeboat.json              {"format":1,"id":"9f3c…","created":"2026-11-22T16:44:24Z"}
//!   <cluster>/cluster.json     {"format":1,"cluster_id":"cdf818194e3a8c32","created":…}
//! ```
//!
//! Both are created once and never changed. The random id tells one repository from another, also behind another URL.
//! If either expires, the next writer recreates it.
//!
//! `cluster.json` names the cluster that the first backup was of. A cluster that was restored has a new id, so another
//! id is told ([`ClusterRegistration::Differs`]), not refused. What a new id means for the order of revisions (timelines) is not
//! written here; that belongs to the history of a cluster.

use crate::{
    BackupId, ClusterName,
    layout::{MARKER, backups_folder},
    lease::LeaseError,
    manifest::ManifestError,
    unmarked::find_unmarked,
};
use advice::{Advice, Explain, FailureKind, advise};
use codec::TagKeys;
use durable::random_id;
use futures::{StreamExt, TryStreamExt, future::BoxFuture};
use jiff::Timestamp;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use stores::{REQUESTS_PARALLEL, Store, StoreError};

/// The format of repositories that this version makes, and the newest that it reads.
pub const FORMAT: u32 = 1;

/// The most bytes of a small object of ours: a marker, a pin, a note of damage.
const SMALL_BYTES_MAX: u64 = 64 << 10;

/// A store that is known to be a repository. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Repository {
    store: Store,
    marker: RepositoryMarker,
    state: MarkerState,
    takes_holds: bool,
    pub(crate) keys: TagKeys,
}

/// What was found when a repository was opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MarkerState {
    Stored,
    /// There was no repository, so it was created.
    New,
    /// There were backups or history, but no marker.
    Missing,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct RepositoryMarker {
    format: u32,
    id: String,
    created: Timestamp,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct ClusterMarker {
    format: u32,
    cluster_id: String,
    created: Timestamp,
}

/// What the repository knew of a cluster when a backup of it came.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterRegistration {
    /// Nothing; now it does.
    New,
    /// The first backup was of the same cluster.
    Known,
    /// Another: the cluster was restored meanwhile, or two clusters are given one name.
    Differs {
        /// The id of the first backup's cluster.
        first: String,
    },
}

/// Why a repository cannot be used as asked.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the message of each variant says what its fields are")]
pub enum RepositoryError {
    /// The store is no repository. `view` is the URL that shows one that was deleted.
    #[error("{url} is not a repository: {MARKER} not found{}", describe_hidden(view.as_ref()))]
    NotARepository { url: String, view: Option<String> },
    /// The marker is invalid, and the URL `view` shows an earlier version.
    #[error("{MARKER} in {url} was overwritten, but the bucket still has earlier versions")]
    Overwritten { url: String, view: String },
    /// There was a repository before.
    #[error("the repository at {url} no longer exists (its ID was {id}){}", describe_hidden(view.as_ref()))]
    Gone { url: String, id: String, view: Option<String> },
    /// Something of ours that cannot be understood.
    #[error("cannot parse {path} in {url}")]
    Malformed { url: String, path: String, source: serde_json::Error },
    /// Something of a format to come.
    #[error(
        "{path} in {url} was written by a newer Lifeboat (format {format}); this version supports up to format {FORMAT}"
    )]
    Format { url: String, path: String, format: u32 },
    /// A manifest in the folder of another backup.
    #[error("{path} is the manifest of {found}")]
    Misplaced { path: String, found: String },
    /// Not the name of a pin.
    #[error(
        "invalid pin or mark name {0:?}: use 1 to 63 letters, digits, '.', '_' or '-', starting with a letter or digit"
    )]
    PinName(String),
    /// A pin of that name holds another backup.
    #[error("pin {name} of {cluster} already points to {id}")]
    PinTaken { cluster: ClusterName, name: String, id: BackupId },
    /// There is no such pin.
    #[error("{cluster} has no pin {name}")]
    NoSuchPin { cluster: ClusterName, name: String },
    /// A mark of that name is at another point.
    #[error("mark {name} already exists at revision {revision}")]
    MarkTaken { name: String, revision: units::Revision },
    /// A timeline has lost its description, and backups do not show which cluster it is of.
    #[error(
        "cannot use the history in {folder}: its timelines/{number:04}.json is missing, and \
         backups of several cluster IDs match it"
    )]
    TimelineMissing { folder: String, number: u32 },
    /// There is no such mark.
    #[error("{cluster} has no mark {name}")]
    NoSuchMark { cluster: ClusterName, name: String },
    /// There is no such backup.
    #[error("{cluster} has no backup {id}")]
    NoSuchBackup { cluster: ClusterName, id: BackupId },
    /// The cluster's backups have tags, and there is no key that checks them.
    #[error("the backups of {cluster} are authenticated, but there is no key here to check them")]
    NoKey { cluster: ClusterName },
    /// A manifest cannot be used.
    #[error(transparent)]
    Manifest(#[from] ManifestError),
    /// Who writes cannot be found out.
    #[error(transparent)]
    Lease(#[from] LeaseError),
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

fn describe_hidden(view: Option<&String>) -> &'static str {
    view.map_or("", |_| "; it was deleted, but the bucket still has earlier versions")
}

/// Advises how to read deleted or overwritten backups through the URL `view`.
pub fn advise_view(view: &str) -> Advice {
    advise!(
        "run `lifeboat list --repo '{}'`, then use that URL to restore or copy the backups \
         (docs/restore/deleted-repository.md)"
    )
    .about(view)
}

impl RepositoryError {
    /// Whether what is stored is wrong, rather than out of reach, denied or too new for this version.
    pub fn is_damage(&self) -> bool {
        matches!(
            self,
            Self::Malformed { .. }
                | Self::Misplaced { .. }
                | Self::Manifest(ManifestError::Malformed { .. })
        )
    }

    /// Returns true if a small object has content that no Lifeboat wrote.
    pub(crate) fn is_garbage(&self) -> bool {
        matches!(self, Self::Malformed { .. } | Self::Store(StoreError::TooLarge { .. }))
    }

    /// Whether the store could not be reached; the reason for exit code 4.
    pub fn is_unreachable(&self) -> bool {
        match self {
            Self::Store(source) | Self::Lease(LeaseError::Store { source, .. }) => {
                source.is_unreachable()
            }
            _ => false,
        }
    }
}

impl Explain for RepositoryError {
    fn kind(&self) -> FailureKind {
        match self {
            Self::Store(error) => error.kind(),
            Self::Lease(error) => error.kind(),
            Self::PinTaken { .. } | Self::MarkTaken { .. } | Self::NoKey { .. } => {
                FailureKind::Refused
            }
            Self::TimelineMissing { .. } => FailureKind::Damaged,
            Self::PinName(_) => FailureKind::Settings,
            _ => FailureKind::Store,
        }
    }

    fn advice(&self) -> Advice {
        match self {
            Self::NotARepository { view: Some(view), .. }
            | Self::Gone { view: Some(view), .. }
            | Self::Overwritten { view, .. } => advise_view(view),
            Self::NotARepository { .. } => {
                advise!(
                    "check the URL",
                    "create a repository in an empty location" => MakeRepository,
                )
            }
            Self::Gone { .. } => {
                advise!(
                    "mount the disk or share, or restore the bucket",
                    "start over with an empty repository" => ReplaceRepository,
                )
            }
            Self::Malformed { .. } => {
                advise!(
                    "compare the file with a copy, or remove it if Lifeboat did not write it; the backups are not affected"
                )
            }
            Self::Format { .. } => {
                advise!("upgrade Lifeboat to the version that wrote it, or a later one")
            }
            Self::Misplaced { .. } => {
                advise!("rename the directory to match its manifest")
            }
            Self::NoKey { .. } => advise!(
                "give the cluster's private key" => Identities,
                "give its writer key" => WriterKey,
            ),
            Self::PinName(_) => advise!("choose another name"),
            Self::PinTaken { .. } => advise!("choose another name, or remove that pin first"),
            Self::MarkTaken { .. } => advise!("choose another name, or remove that mark first"),
            Self::TimelineMissing { .. } => {
                advise!(
                    "restore the file from a copy, or delete that directory to discard its history"
                )
            }
            Self::NoSuchMark { .. } => {
                advise!("run `lifeboat history status` to list the marks")
            }
            Self::NoSuchPin { .. } => advise!("run `lifeboat keep` to list the pins"),
            Self::NoSuchBackup { .. } => advise!("list the available backups" => ListBackups),
            Self::Manifest(ManifestError::Format { .. }) => {
                advise!("upgrade Lifeboat to the version that wrote it, or a later one")
            }
            Self::Manifest(_) => {
                advise!("check the store; this backup's objects may still be intact")
            }
            Self::Lease(source) => source.advice(),
            Self::Store(source) => source.advice(),
        }
    }
}

impl Repository {
    /// Opens an existing repository, with or without its marker. Writes nothing.
    pub fn open(store: Store) -> BoxFuture<'static, Result<Self, RepositoryError>> {
        Box::pin(async move {
            let url = store.url().to_owned();
            match Self::find(store.clone(), Timestamp::now(), None).await {
                Err(RepositoryError::NotARepository { .. }) => {
                    Err(RepositoryError::NotARepository {
                        url,
                        view: store.find_hidden(MARKER).await,
                    })
                }
                Err(error) if error.is_garbage() => {
                    let view = match store.find_hidden(MARKER).await {
                        None => store.find_hidden("").await,
                        view => view,
                    };
                    Err(view.map_or(error, |view| RepositoryError::Overwritten { url, view }))
                }
                found => found,
            }
        })
    }

    /// Without a marker, the ID is the one in the writer claims, or else `known`, or else new.
    async fn find(
        store: Store,
        now: Timestamp,
        known: Option<&str>,
    ) -> Result<Self, RepositoryError> {
        match read_json(&store, MARKER).await {
            Ok(marker) => {
                // One backup written to an empty mount point would pass for an unmarked repository.
                store.require_object(Some(MARKER));
                return Ok(Self::new(store, marker, MarkerState::Stored));
            }
            Err(RepositoryError::Store(StoreError::NotFound { .. })) => {}
            // The marker is the oldest object, so its lock ends first, and a view may lack the original.
            Err(error) if error.is_garbage() && store.is_read_only() => {}
            Err(error) => return Err(error),
        }
        store.check_place().await?;
        let Some(unmarked) = find_unmarked(&store).await? else {
            return Err(RepositoryError::NotARepository {
                url: store.url().to_owned(),
                view: None,
            });
        };
        store.require_object(None);
        let id = unmarked.id.or(known.map(str::to_owned)).unwrap_or_else(|| random_id(32));
        let marker = RepositoryMarker { format: FORMAT, id, created: now };
        Ok(Self::new(store, marker, MarkerState::Missing))
    }

    fn new(store: Store, marker: RepositoryMarker, state: MarkerState) -> Self {
        Self { store, marker, state, takes_holds: true, keys: TagKeys::default() }
    }

    /// Opens a repository, and makes one if there is none. Of two who make it at once both open the same.
    pub async fn open_or_create(store: Store, now: Timestamp) -> Result<Self, RepositoryError> {
        Self::open_or_create_unless_known(store, now, None).await
    }

    /// The same, but if a repository was `known` to be there, none is made in its place: it is more likely out of sight, as
    /// its disk is not mounted, and backups would go where nobody looks for them.
    ///
    /// A repository that has lost only its marker gets it back.
    pub async fn open_or_create_unless_known(
        store: Store,
        now: Timestamp,
        known: Option<&str>,
    ) -> Result<Self, RepositoryError> {
        match (Self::find(store.clone(), now, known).await, known) {
            (Ok(mut found), _) => {
                found.marker = found.recreate_marker().await;
                return Ok(found);
            }
            (Err(RepositoryError::NotARepository { url, .. }), Some(id)) => {
                let view = store.find_hidden(MARKER).await;
                return Err(RepositoryError::Gone { url, id: id.to_owned(), view });
            }
            (Err(RepositoryError::NotARepository { .. }), None) => {}
            (Err(error), _) => return Err(error),
        }
        let marker = RepositoryMarker { format: FORMAT, id: random_id(32), created: now };
        match create_json(&store, MARKER, &marker).await {
            Ok(()) => Ok(Self { state: MarkerState::New, ..Self::open(store).await? }),
            Err(StoreError::Exists { .. }) => Self::open(store).await,
            Err(error) => Err(error.into()),
        }
    }

    /// Writes a missing marker, and returns the one in effect: another writer may have been first.
    /// A failure is ignored, because a store that is full or read-only is still usable without it.
    async fn recreate_marker(&self) -> RepositoryMarker {
        if self.was_marker_missing()
            && create_json(&self.store, MARKER, &self.marker).await.or_else(accept_existing).is_ok()
            && let Ok(stored) = read_json(&self.store, MARKER).await
        {
            self.store.require_object(Some(MARKER));
            return stored;
        }
        self.marker.clone()
    }

    /// For readers that must write nothing: they do not protect a point from a concurrent prune.
    #[must_use]
    pub fn without_holds(self) -> Self {
        Self { takes_holds: false, ..self }
    }

    /// Returns whether a reader should call [`hold_history`](Self::hold_history).
    pub fn takes_holds(&self) -> bool {
        self.takes_holds
    }

    /// Returns true if it had backups or history, but no marker, when it was opened.
    pub fn was_marker_missing(&self) -> bool {
        self.state == MarkerState::Missing
    }

    /// The store that the repository is in.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Whether there was none before it was opened.
    pub fn is_new(&self) -> bool {
        self.state == MarkerState::New
    }

    /// What tells it from any other.
    pub fn id(&self) -> &str {
        &self.marker.id
    }

    /// Returns the URL that shows deleted or overwritten backups of a cluster, or without one any
    /// such objects, if the bucket has some. Costs a request.
    pub async fn find_hidden(&self, cluster: Option<&ClusterName>) -> Option<String> {
        self.store.find_hidden(&cluster.map(backups_folder).unwrap_or_default()).await
    }

    /// The clusters in it, sorted: every folder that could be one. Folders with other names are not ours.
    pub async fn clusters(&self) -> Result<Vec<ClusterName>, RepositoryError> {
        let folders = self.store.folders("").await?;
        Ok(folders.into_iter().filter_map(|name| name.parse().ok()).collect())
    }

    /// All clusters in it but one, sorted, each with the id that its first backup told, if one is known. Folders that no
    /// backup was ever made in are left out.
    ///
    /// Only the clusters whose names sort nearest are examined; the rest are returned without an
    /// ID. Otherwise the first backups of a thousand clusters would make a million requests.
    pub async fn list_other_clusters(
        &self,
        cluster: &ClusterName,
    ) -> Result<Vec<(ClusterName, Option<String>)>, RepositoryError> {
        const EXAMINED_MAX: usize = 32;
        let mut others = self.clusters().await?;
        others.retain(|name| name != cluster);
        let centred =
            others.partition_point(|name| name < cluster).saturating_sub(EXAMINED_MAX / 2);
        let first = centred.min(others.len().saturating_sub(EXAMINED_MAX));
        let looks =
            futures::stream::iter(others.into_iter().enumerate().map(|(at, name)| async move {
                match (first..first + EXAMINED_MAX).contains(&at) {
                    true => self.read_cluster_id(name).await,
                    false => Ok(Some((name, None))),
                }
            }));
        let found: Vec<_> = looks.buffered(REQUESTS_PARALLEL).try_collect().await?;
        Ok(found.into_iter().flatten().collect())
    }

    async fn read_cluster_id(
        &self,
        name: ClusterName,
    ) -> Result<Option<(ClusterName, Option<String>)>, RepositoryError> {
        match read_json::<ClusterMarker>(&self.store, &format!("{name}/cluster.json")).await {
            Ok(ClusterMarker { cluster_id, .. }) => Ok(Some((name, Some(cluster_id)))),
            // Backups from files tell no id.
            Err(RepositoryError::Store(StoreError::NotFound { .. })) => {
                let backups = self.store.folders(&backups_folder(&name)).await?;
                Ok((!backups.is_empty()).then_some((name, None)))
            }
            Err(RepositoryError::Store(error)) => Err(error.into()),
            Err(_) => Ok(Some((name, None))),
        }
    }

    /// Notes which cluster backups under that name are of, at the first, and compares at the others.
    pub async fn register(
        &self,
        cluster: &ClusterName,
        cluster_id: &str,
        now: Timestamp,
    ) -> Result<ClusterRegistration, RepositoryError> {
        let path = format!("{cluster}/cluster.json");
        let own = ClusterMarker { format: FORMAT, cluster_id: cluster_id.to_owned(), created: now };
        match create_json(&self.store, &path, &own).await {
            Ok(()) => return Ok(ClusterRegistration::New),
            Err(StoreError::Exists { .. }) => {}
            Err(error) => return Err(error.into()),
        }
        let ClusterMarker { cluster_id: first, .. } = read_json(&self.store, &path).await?;
        Ok(if first == cluster_id {
            ClusterRegistration::Known
        } else {
            ClusterRegistration::Differs { first }
        })
    }
}

/// Reads a small object of ours, of a format that we know.
pub(crate) async fn read_json<T: DeserializeOwned>(
    store: &Store,
    path: &str,
) -> Result<T, RepositoryError> {
    #[derive(Deserialize)]
    struct Head {
        format: u32,
    }
    let json = store.read(path, SMALL_BYTES_MAX).await?;
    let (url, path) = (store.url().to_owned(), path.to_owned());
    match serde_json::from_slice(&json) {
        Ok(Head { format }) if !(1..=FORMAT).contains(&format) => {
            Err(RepositoryError::Format { url, path, format })
        }
        Ok(_) => serde_json::from_slice(&json).map_err(|source| RepositoryError::Malformed {
            url,
            path,
            source,
        }),
        Err(source) => Err(RepositoryError::Malformed { url, path, source }),
    }
}

/// Creates a small object of ours.
pub(crate) async fn create_json(
    store: &Store,
    path: &str,
    value: &impl Serialize,
) -> Result<(), StoreError> {
    let json = serde_json::to_vec_pretty(value).expect("plain data is always JSON");
    store.create(path, json.into()).await
}

/// Takes an object that is there already for one that was created.
pub(crate) fn accept_existing(error: StoreError) -> Result<(), StoreError> {
    if error.is_exists() { Ok(()) } else { Err(error) }
}

/// Deletes an object, or fails with `absent`. Stores themselves do not tell whether there was anything to delete.
pub(crate) async fn delete_existing(
    store: &Store,
    path: &str,
    absent: RepositoryError,
) -> Result<(), RepositoryError> {
    match store.size(path).await {
        Ok(_) => Ok(store.delete(path).await?),
        Err(StoreError::NotFound { .. }) => Err(absent),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn now() -> Timestamp {
        "2026-11-22T10:00:00Z".parse().unwrap()
    }

    #[tokio::test]
    async fn a_place_without_the_marker_is_no_repository_until_it_is_made_one() {
        let root = tempfile::tempdir().unwrap();
        let store = Store::local(root.path());
        let error = Repository::open(store.clone()).await.unwrap_err();
        assert!(matches!(error, RepositoryError::NotARepository { .. }));
        assert!(format!("{:?}", error.advice()).contains("MakeRepository"));

        let made = Repository::open_or_create(store.clone(), now()).await.unwrap();
        let again = Repository::open_or_create(store.clone(), Timestamp::now()).await.unwrap();
        let opened = Repository::open(store).await.unwrap();
        assert_eq!((made.id(), made.marker.created), (again.id(), again.marker.created));
        assert_eq!((made.id(), made.marker.created), (opened.id(), now()));
        assert_eq!(made.id().len(), 32);
    }

    #[tokio::test]
    async fn a_newer_repository_is_refused_not_made_anew() {
        let root = tempfile::tempdir().unwrap();
        let store = Store::local(root.path());
        store.create(MARKER, r#"{"format": 2, "what": "changed"}"#.into()).await.unwrap();
        let error = Repository::open_or_create(store, now()).await.unwrap_err();
        assert!(matches!(error, RepositoryError::Format { format: 2, .. }), "{error}");
    }

    #[tokio::test]
    async fn a_cluster_with_another_id_is_told_of() {
        let root = tempfile::tempdir().unwrap();
        let repository =
            Repository::open_or_create(Store::local(root.path()), now()).await.unwrap();
        let prod: ClusterName = "prod".parse().unwrap();
        assert_eq!(
            repository.register(&prod, "aa", now()).await.unwrap(),
            ClusterRegistration::New
        );
        assert_eq!(
            repository.register(&prod, "aa", now()).await.unwrap(),
            ClusterRegistration::Known
        );
        let differs = ClusterRegistration::Differs { first: "aa".to_owned() };
        assert_eq!(repository.register(&prod, "bb", now()).await.unwrap(), differs);
        assert_eq!(repository.clusters().await.unwrap(), [prod]);
    }

    #[tokio::test]
    async fn clusters_beside_one_are_known_with_their_ids_and_other_folders_are_none() {
        let root = tempfile::tempdir().unwrap();
        let store = Store::local(root.path());
        let repository = Repository::open_or_create(store.clone(), now()).await.unwrap();
        let [prod, prdo, filed] = ["prod", "prdo", "filed"].map(|name| name.parse().unwrap());
        repository.register(&prod, "aa", now()).await.unwrap();
        repository.register(&prdo, "aa", now()).await.unwrap();
        store.create("filed/snapshots/some/manifest.json", "{}".into()).await.unwrap();
        store.create("photos/summer.jpg", "x".into()).await.unwrap();
        let beside = repository.list_other_clusters(&prdo).await.unwrap();
        assert_eq!(beside, [(filed, None), (prod, Some("aa".to_owned()))]);
    }
}
