//! Keeps the Secrets that were read, until a watch reports that they have changed.
//!
//! The watch delivers only metadata. While it does not work, as without the permission, every use
//! reads the Secret.

use crate::decode::Decoded;
use futures::TryStreamExt;
use k8s_openapi::api::core::v1::Secret;
use kube::{
    Api, Client, ResourceExt,
    api::{PartialObjectMeta, WatchEvent, WatchParams},
};
use std::{
    collections::HashMap,
    convert::Infallible,
    pin::pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::{sync::OnceCell, time::sleep};

const RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// A Secret, or the fact that it does not exist. An entry is added before the Secret is read, so a
/// change during that request discards the result.
type Entry = Arc<OnceCell<Option<Arc<Secret>>>>;

/// The entries by namespace and name.
type Entries = HashMap<(String, String), Entry>;

type SecretMetadata = Decoded<PartialObjectMeta<Secret>>;

/// The Secrets of one watch scope. `None` while they are not watched.
#[derive(Default)]
pub(crate) struct SecretCache(Mutex<Option<Entries>>);

impl SecretCache {
    pub(crate) async fn get(
        &self,
        client: &Client,
        namespace: &str,
        name: &str,
    ) -> kube::Result<Option<Arc<Secret>>> {
        let key = (namespace.to_owned(), name.to_owned());
        let entry = self.lock().as_mut().map(|entries| entries.entry(key).or_default().clone());
        let read = || async {
            let secrets: Api<Secret> = Api::namespaced(client.clone(), namespace);
            Ok(secrets.get_opt(name).await?.map(Arc::new))
        };
        entry.unwrap_or_default().get_or_try_init(read).await.cloned()
    }

    pub(crate) async fn watch(&self, api: Api<SecretMetadata>) -> Infallible {
        loop {
            let Err(error) = self.follow_changes(&api).await;
            *self.lock() = None;
            tracing::debug!(%error, "cannot watch Secrets, so they are read on every use");
            sleep(RETRY_INTERVAL).await;
        }
    }

    async fn follow_changes(&self, api: &Api<SecretMetadata>) -> kube::Result<Infallible> {
        // Version 0 starts at any recent state, and needs no permission to list.
        let mut version = "0".to_owned();
        loop {
            let mut events = pin!(api.watch(&WatchParams::default(), &version).await?);
            self.lock().get_or_insert_default();
            while let Some(event) = events.try_next().await? {
                version = match event {
                    WatchEvent::Added(secret)
                    | WatchEvent::Modified(secret)
                    | WatchEvent::Deleted(secret) => {
                        self.forget(&secret);
                        secret.resource_version().unwrap_or(version)
                    }
                    WatchEvent::Bookmark(bookmark) => bookmark.metadata.resource_version,
                    WatchEvent::Error(status) => return Err(kube::Error::Api(status)),
                };
            }
        }
    }

    fn forget(&self, secret: &SecretMetadata) {
        if let Some(entries) = self.lock().as_mut() {
            entries.remove(&(secret.namespace().unwrap_or_default(), secret.name_any()));
        }
    }

    fn lock(&self) -> MutexGuard<'_, Option<Entries>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
