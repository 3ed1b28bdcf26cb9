//! Requests to check a store before its time, because a backup has just failed there.

use crate::{api::BackupStore, context::OperatorContext, failure::ConditionReason};
use futures::{Stream, stream};
use kube::ResourceExt;
use std::{
    collections::HashSet,
    sync::{Mutex, PoisonError},
    time::Duration,
};
use tokio::sync::watch;

/// The stores to check soon, by namespace and name.
#[derive(Debug, Default)]
pub struct StoreRechecks {
    stores: Mutex<HashSet<(String, String)>>,
    requested: watch::Sender<()>,
}

impl StoreRechecks {
    /// Requests a check if the reason of a failure is about the store.
    pub(crate) fn request_after_failure(
        &self,
        reason: ConditionReason,
        namespace: &str,
        store: &str,
    ) {
        if matches!(
            reason,
            ConditionReason::StoreUnreachable
                | ConditionReason::StoreDenied
                | ConditionReason::StoreFull
                | ConditionReason::Store
                | ConditionReason::RepositoryGone
                | ConditionReason::RepositoryReplaced
        ) {
            self.request_check(namespace, store);
        }
    }

    /// Requests a check of a store.
    pub(crate) fn request_check(&self, namespace: &str, store: &str) {
        let key = (namespace.to_owned(), store.to_owned());
        self.stores.lock().unwrap_or_else(PoisonError::into_inner).insert(key);
        self.requested.send_replace(());
    }

    /// Whether a check of this store was requested. The request is then fulfilled.
    pub(super) fn take_request(&self, store: &BackupStore) -> bool {
        let store = (store.namespace().unwrap_or_default(), store.name_any());
        self.stores.lock().unwrap_or_else(PoisonError::into_inner).remove(&store)
    }

    /// An event after each request.
    pub(super) fn watch_requests(&self) -> impl Stream<Item = ()> + Send + Sync + 'static {
        stream::unfold(self.requested.subscribe(), |mut requested| async move {
            requested.changed().await.ok()?;
            // Each event reconciles every store, so a burst of requests makes one event.
            tokio::time::sleep(Duration::from_millis(500)).await;
            requested.mark_unchanged();
            Some(((), requested))
        })
    }
}

/// Requests a check of the stores in the watch scope that have the same URL as this one.
pub(crate) fn recheck_stores_with_url_of(context: &OperatorContext, namespace: &str, store: &str) {
    let cache = context.cache(namespace);
    let Some(store) = cache.find_store(namespace, store) else { return };
    let stores = cache.stores.find(&store.spec.url).into_iter();
    for other in stores.filter(|other| other.spec.url == store.spec.url) {
        let namespace = other.namespace().unwrap_or_default();
        context.store_rechecks.request_check(&namespace, &other.name_any());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::StreamExt;
    use serde_json::json;

    #[tokio::test]
    async fn a_store_that_failed_somebody_is_doubted_once() {
        let store_rechecks = StoreRechecks::default();
        let spec = serde_json::from_value(json!({ "url": "s3://bucket" })).unwrap();
        let mut store = BackupStore::new("s", spec);
        store.metadata.namespace = Some("prod".to_owned());
        let mut requested = Box::pin(store_rechecks.watch_requests());
        store_rechecks.request_after_failure(ConditionReason::Cluster, "prod", "s");
        store_rechecks.request_after_failure(ConditionReason::StoreUnreachable, "other", "s");
        assert!(!store_rechecks.take_request(&store));
        store_rechecks.request_after_failure(ConditionReason::StoreUnreachable, "prod", "s");
        assert_eq!(requested.next().await, Some(()));
        assert!(store_rechecks.take_request(&store));
        assert!(!store_rechecks.take_request(&store));
    }
}
