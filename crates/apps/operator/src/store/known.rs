//! The repository that a BackupStore had before, so that a missing one is not replaced and another one is noticed.
//!
//! A disk that is not mounted looks like an empty folder, and a mistyped URL leads to an empty prefix. A backup would create a new
//! repository there, and everything would seem fine while the old backups are out of sight. The status of the BackupStore therefore
//! keeps the id of its repository. The annotation [`FORGET_ANNOTATION`] accepts another one.
//!
//! The annotation holds the id to forget, so it has no further effect once there is another repository, and can stay in a manifest.

use crate::{
    api::BackupStore,
    context::OperatorContext,
    failure::{ConditionReason, Failure},
    secrets,
};
use jiff::Timestamp;
use kube::ResourceExt;
use repository::{Repository, RepositoryError};
use serde::{Deserialize, Serialize};
use stores::Store;

/// The annotation with the id of the repository that a BackupStore should forget.
pub const FORGET_ANNOTATION: &str = "lifeboat.dev/forget-repository";

/// The repository that a BackupStore is known to have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownRepository {
    /// The id of the repository.
    pub id: String,
    /// The name of the BackupStore.
    store: String,
    /// The namespace of the BackupStore.
    namespace: String,
}

impl KnownRepository {
    /// The repository in the status of a BackupStore. None before its first backup, and if it should be forgotten.
    pub fn recorded_in(store: &BackupStore) -> Option<Self> {
        let id = store.status.as_ref()?.repository_id.clone()?;
        let is_forgotten = store.annotations().get(FORGET_ANNOTATION) == Some(&id);
        let (name, namespace) = (store.name_any(), store.namespace().unwrap_or_default());
        (!is_forgotten).then_some(Self { id, store: name, namespace })
    }

    /// Opens the repository if it is still the same.
    pub async fn open(&self, store: Store) -> Result<Repository, Failure> {
        let url = store.url().to_owned();
        let known = Some(&*self.id);
        match Repository::open_or_create_unless_known(store, Timestamp::now(), known).await {
            Ok(found) if found.id() == self.id => Ok(found),
            Ok(found) => Err(self.replaced_failure(&url, found.id())),
            Err(error) => Err(self.explain_error(&error)),
        }
    }

    /// Explains why the repository cannot be used.
    pub fn explain_error(&self, error: &RepositoryError) -> Failure {
        match error {
            RepositoryError::Gone { url, .. } => self.gone_failure(url),
            error => Failure::caused_by(error),
        }
    }

    fn gone_failure(&self, url: &str) -> Failure {
        let Self { id, .. } = self;
        Failure {
            reason: ConditionReason::RepositoryGone,
            message: format!(
                "there is no repository at {url}, but this BackupStore had one ({id}); refusing to create a new one in its place"
            ),
            remedy: format!(
                "mount the disk, restore the bucket, or correct spec.url; to create a new repository: {}",
                self.forget_command()
            ),
            // The disk may be mounted later.
            retryable: true,
        }
    }

    fn replaced_failure(&self, url: &str, found: &str) -> Failure {
        let Self { id, .. } = self;
        Failure {
            reason: ConditionReason::RepositoryReplaced,
            message: format!(
                "the repository at {url} has changed: its ID is {found}, but this BackupStore had {id}"
            ),
            remedy: format!(
                "mount the correct disk, or correct spec.url; to use this repository: {}",
                self.forget_command()
            ),
            retryable: false,
        }
    }

    /// The command that accepts another repository.
    fn forget_command(&self) -> String {
        let Self { id, store, namespace } = self;
        format!(
            "kubectl -n {namespace} annotate backupstores.lifeboat.dev {store} {FORGET_ANNOTATION}={id} --overwrite"
        )
    }
}

impl BackupStore {
    /// The clusters that have had authenticated backups in its known repository.
    pub(crate) fn list_authenticated(&self) -> &[String] {
        let status = self.status.as_ref().filter(|_| KnownRepository::recorded_in(self).is_some());
        status.map_or(&[], |status| &status.authenticated_clusters)
    }

    /// Whether the cluster is one of them.
    pub(crate) fn requires_tags(&self, cluster: &str) -> bool {
        self.list_authenticated().iter().any(|name| name == cluster)
    }
}

/// Opens the repository of the BackupStore of that name, if it is still the same.
pub(crate) async fn open_store_repository(
    context: &OperatorContext,
    namespace: &str,
    store: &str,
) -> Result<Repository, Failure> {
    let store = secrets::get_store(context, namespace, store).await?;
    let resolved = secrets::resolve_store_object(context, &store).await?;
    let known = KnownRepository::recorded_in(&store);
    let repository = open_repository(known.as_ref(), resolved.store).await?;
    Ok(repository.with_keys(&resolved.encoding.tag_keys))
}

/// Opens the repository of a BackupStore. Returns `None` if its first backup has yet to create it.
pub(crate) async fn find_repository(
    context: &OperatorContext,
    store: &BackupStore,
) -> Result<Option<Repository>, Failure> {
    let resolved = secrets::resolve_store_object(context, store).await?;
    if let Some(known) = KnownRepository::recorded_in(store) {
        return Ok(Some(known.open(resolved.store).await?.with_keys(&resolved.encoding.tag_keys)));
    }
    match resolved.open_repository().await {
        // With a view, a versioned bucket still has a deleted repository.
        Err(RepositoryError::NotARepository { view: None, .. }) => Ok(None),
        opened => opened.map(Some).map_err(|error| Failure::caused_by(&error)),
    }
}

/// Opens an existing repository, which must be the known one if there is one.
pub(crate) async fn open_repository(
    known: Option<&KnownRepository>,
    store: Store,
) -> Result<Repository, Failure> {
    match known {
        Some(known) => known.open(store).await,
        None => Repository::open(store).await.map_err(|error| Failure::caused_by(&error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn store(annotations: Value, id: Option<&str>) -> BackupStore {
        serde_json::from_value(json!({
            "apiVersion": "lifeboat.dev/v1alpha1", "kind": "BackupStore",
            "metadata": { "name": "disk", "namespace": "prod", "annotations": annotations },
            "spec": { "url": "file:///srv" }, "status": { "repositoryId": id },
        }))
        .unwrap()
    }

    #[test]
    fn an_id_is_known_until_it_is_the_one_to_forget() {
        let known =
            |annotations, id| KnownRepository::recorded_in(&store(annotations, id)).map(|k| k.id);
        assert_eq!(known(json!({}), None), None);
        assert_eq!(known(json!({}), Some("a")).as_deref(), Some("a"));
        assert_eq!(known(json!({ FORGET_ANNOTATION: "a" }), Some("a")), None);
        assert_eq!(known(json!({ FORGET_ANNOTATION: "a" }), Some("b")).as_deref(), Some("b"));
    }

    #[tokio::test]
    async fn only_the_repository_that_was_there_is_opened() {
        let folder = tempfile::tempdir().unwrap();
        let resolved = Store::local(folder.path());
        let known = |id: &str| KnownRepository::recorded_in(&store(json!({}), Some(id))).unwrap();
        let gone = known("a").open(resolved.clone()).await.unwrap_err();
        assert_eq!((gone.reason, gone.retryable), (ConditionReason::RepositoryGone, true));
        let forget = "kubectl -n prod annotate backupstores.lifeboat.dev disk lifeboat.dev/forget-repository=a --overwrite";
        assert!(gone.remedy.ends_with(forget), "{}", gone.remedy);
        assert_eq!(resolved.list("").await.unwrap(), [], "none is made in its place");

        let made = Repository::open_or_create(resolved.clone(), Timestamp::now()).await.unwrap();
        let replaced = known("a").open(resolved.clone()).await.unwrap_err();
        assert_eq!(
            (replaced.reason, replaced.retryable),
            (ConditionReason::RepositoryReplaced, false)
        );
        assert!(replaced.text().contains(made.id()) && replaced.text().ends_with(forget));
        assert_eq!(known(made.id()).open(resolved).await.unwrap().id(), made.id());
    }
}
