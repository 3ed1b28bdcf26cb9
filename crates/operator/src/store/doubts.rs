//! Requests to check a store before its time, because a backup has just failed there.

use crate::{api::BackupStore, failure::ConditionReason};
use futures::{Stream, stream};
use kube::ResourceExt;
use std::{
    collections::HashSet,
    sync::{Mutex, PoisonError},
};
use tokio::sync::watch;

/// The stores to check soon, by namespace and name.
#[derive(Debug, Default)]
pub struct StoreRechecks {
    of: Mutex<HashSet<(String, String)>>,
    heard: watch::Sender<()>,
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
        let doubted = (namespace.to_owned(), store.to_owned());
        self.of.lock().unwrap_or_else(PoisonError::into_inner).insert(doubted);
        self.heard.send_replace(());
    }

    /// Whether a check of this store was requested. The request is then fulfilled.
    pub(super) fn take_request(&self, store: &BackupStore) -> bool {
        let store = (store.namespace().unwrap_or_default(), store.name_any());
        self.of.lock().unwrap_or_else(PoisonError::into_inner).remove(&store)
    }

    /// An event for each request.
    pub(super) fn watch_requests(&self) -> impl Stream<Item = ()> + Send + Sync + 'static {
        stream::unfold(self.heard.subscribe(), |mut heard| async move {
            heard.changed().await.ok()?;
            Some(((), heard))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::StreamExt;
    use serde_json::json;

    #[tokio::test]
    async fn a_store_that_failed_somebody_is_doubted_once() {
        let doubts = StoreRechecks::default();
        let spec = serde_json::from_value(json!({ "url": "s3://bucket" })).unwrap();
        let mut store = BackupStore::new("s", spec);
        store.metadata.namespace = Some("prod".to_owned());
        let mut heard = Box::pin(doubts.watch_requests());
        doubts.request_after_failure(ConditionReason::Cluster, "prod", "s");
        doubts.request_after_failure(ConditionReason::StoreUnreachable, "other", "s");
        assert!(!doubts.take_request(&store));
        doubts.request_after_failure(ConditionReason::StoreUnreachable, "prod", "s");
        assert_eq!(heard.next().await, Some(()));
        assert!(doubts.take_request(&store));
        assert!(!doubts.take_request(&store));
    }
}
