//! Watched objects in memory, so that work on one schedule or store does not list all the others.

use crate::{
    api::{BackupStore, EtcdBackup, EtcdBackupSchedule},
    context::OperatorContext,
    controller::WatchScope,
    decode::Decoded,
    failure::{ConditionReason, Failure},
    secrets::SecretCache,
};
use futures::{Stream, TryStreamExt, channel::mpsc};
use kube::{
    Api, Resource, ResourceExt,
    runtime::{
        Controller, WatchStreamExt,
        reflector::{ObjectRef, Store, store::Writer},
        watcher::{self, Event, watcher},
    },
};
use serde::de::DeserializeOwned;
use std::{
    collections::BTreeSet,
    fmt::Debug,
    sync::{Arc, Mutex, OnceLock, PoisonError},
    time::Duration,
};
use tokio::{sync::watch, time::timeout};

/// How long a reconciliation waits for the first list before it fails and is retried.
const LIST_TIMEOUT: Duration = Duration::from_secs(10);

/// The objects of one kind, indexed by the keys that a function derives from each.
pub(crate) struct IndexedCache<K: Resource<DynamicType = ()> + Clone + 'static> {
    pub(crate) objects: Store<K>,
    /// The store's writer, and an entry of key, namespace and name for each key of each object.
    index: Mutex<(Writer<K>, BTreeSet<[String; 3]>)>,
    keys_of: fn(&K) -> Vec<String>,
    is_listed: watch::Sender<bool>,
}

impl<K> IndexedCache<K>
where
    K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned + Send + Sync + 'static,
{
    pub(crate) fn new(keys_of: fn(&K) -> Vec<String>) -> Arc<Self> {
        let writer = Writer::default();
        let objects = writer.as_reader();
        let index = Mutex::new((writer, BTreeSet::new()));
        Arc::new(Self { objects, index, keys_of, is_listed: watch::Sender::new(false) })
    }

    /// Keeps the cache current while the stream is polled. An event is yielded after it is applied.
    /// This is for kinds that are only observed: objects are cached without their invalid fields.
    pub(crate) fn watch(
        self: Arc<Self>,
        api: Api<Decoded<K>>,
        config: watcher::Config,
    ) -> impl Stream<Item = watcher::Result<Event<K>>> + Send {
        self.follow(watcher(api, config.page_size(500)), Decoded::into_partial)
    }

    /// Applies `events`. An object that `accept` rejects leaves the cache, so that its previous
    /// version is not acted on.
    pub(crate) fn follow(
        self: Arc<Self>,
        events: impl Stream<Item = watcher::Result<Event<Decoded<K>>>> + Send,
        accept: fn(Decoded<K>) -> Option<K>,
    ) -> impl Stream<Item = watcher::Result<Event<K>>> + Send {
        let objects = self.objects.clone();
        let convert = move |event: Event<Decoded<K>>| {
            let find_cached = |object: &Decoded<K>| {
                objects.get(&ObjectRef::new(&object.name_any()).within(&object.namespace()?))
            };
            let delete = |cached| Event::Delete(Arc::unwrap_or_clone(cached));
            match event {
                Event::Apply(object) => {
                    let cached = find_cached(&object);
                    accept(object).map(Event::Apply).or_else(|| cached.map(delete))
                }
                Event::Delete(object) => find_cached(&object).map(delete),
                Event::InitApply(object) => accept(object).map(Event::InitApply),
                Event::Init => Some(Event::Init),
                Event::InitDone => Some(Event::InitDone),
            }
        };
        events
            .try_filter_map(move |event| std::future::ready(Ok(convert(event))))
            .modify(|object| object.meta_mut().managed_fields = None)
            .inspect_ok(move |event| self.apply(event))
    }

    fn apply(&self, event: &Event<K>) {
        let (writer, index) = &mut *self.index.lock().unwrap_or_else(PoisonError::into_inner);
        let entries = |object: &K| -> Vec<_> {
            let entry = |key| [key, object.namespace().unwrap_or_default(), object.name_any()];
            (self.keys_of)(object).into_iter().map(entry).collect()
        };
        if let Event::Apply(object) | Event::Delete(object) = event
            && let Some(before) = self.objects.get(&ObjectRef::from_obj(object))
        {
            for entry in entries(&before) {
                index.remove(&entry);
            }
        }
        writer.apply_watcher_event(event);
        match event {
            Event::Apply(object) => index.extend(entries(object)),
            Event::InitDone => {
                *index = self.objects.state().iter().flat_map(|object| entries(object)).collect();
                self.is_listed.send_replace(true);
            }
            Event::Init | Event::InitApply(_) | Event::Delete(_) => {}
        }
    }

    /// Like [`find`](Self::find), but waits for the first list.
    pub(crate) async fn find_listed(&self, prefix: &str) -> Result<Vec<Arc<K>>, Failure> {
        let mut is_listed = self.is_listed.subscribe();
        if timeout(LIST_TIMEOUT, is_listed.wait_for(|is_listed| *is_listed)).await.is_err() {
            let message = format!("Kubernetes has not listed the {}s yet", K::kind(&()));
            let remedy = "check the operator's log for failed watches";
            return Err(Failure::new(ConditionReason::Kubernetes, message, remedy));
        }
        Ok(self.find(prefix))
    }

    /// The objects with a key that starts with `prefix`.
    pub(crate) fn find(&self, prefix: &str) -> Vec<Arc<K>> {
        let (_, index) = &*self.index.lock().unwrap_or_else(PoisonError::into_inner);
        index
            .range([prefix.to_owned(), String::new(), String::new()]..)
            .take_while(|[key, ..]| key.starts_with(prefix))
            .filter_map(|[_, namespace, name]| {
                self.objects.get(&ObjectRef::new(name).within(namespace))
            })
            .collect()
    }
}

/// What the controllers of one watch scope share.
pub(crate) struct ScopeCache {
    backups: Arc<IndexedCache<EtcdBackup>>,
    /// Their key is the URL.
    pub(crate) stores: Arc<IndexedCache<BackupStore>>,
    /// Their key is `NAMESPACE/STORE/`.
    pub(crate) schedules: Arc<IndexedCache<EtcdBackupSchedule>>,
    pub(crate) secrets: SecretCache,
    /// Triggers the reconciliation of a schedule.
    pub(crate) schedule_trigger: OnceLock<mpsc::UnboundedSender<ObjectRef<EtcdBackupSchedule>>>,
}

impl ScopeCache {
    pub(crate) fn new() -> Arc<Self> {
        let backups = IndexedCache::new(|backup: &EtcdBackup| {
            let (namespace, spec) =
                (backup.namespace().unwrap_or_default(), backup.spec_in_force());
            let place = format!("{namespace}/{}/{}/", spec.store_name, spec.cluster.name);
            let owners = backup.owner_references().iter().map(|owner| format!("/{}/", owner.uid));
            owners.chain([place]).collect()
        });
        let schedules = IndexedCache::new(|schedule: &EtcdBackupSchedule| {
            let namespace = schedule.namespace().unwrap_or_default();
            vec![format!("{namespace}/{}/", schedule.spec.template.spec.store_name)]
        });
        Arc::new(Self {
            backups,
            stores: IndexedCache::new(|store: &BackupStore| vec![store.spec.url.clone()]),
            schedules,
            secrets: SecretCache::default(),
            schedule_trigger: OnceLock::new(),
        })
    }

    /// Creates the controller of EtcdBackups. Each change also triggers the backup's schedule.
    pub(crate) fn watch_backups(
        self: Arc<Self>,
        context: &Arc<OperatorContext>,
        scope: &WatchScope,
    ) -> Controller<EtcdBackup> {
        let cache = self.backups.clone();
        scope.controller_with(context, "EtcdBackup", cache, move |event| match event {
            Event::Apply(backup) | Event::Delete(backup) => self.trigger_owners(backup),
            Event::InitDone => {
                for backup in self.backups.objects.state() {
                    self.trigger_owners(&backup);
                }
            }
            Event::Init | Event::InitApply(_) => {}
        })
    }

    fn trigger_owners(&self, backup: &EtcdBackup) {
        let namespace = backup.namespace();
        let owners = backup.owner_references().iter();
        owners
            .filter_map(|owner| ObjectRef::from_owner_ref(namespace.as_deref(), owner, ()))
            .for_each(|schedule| self.trigger_schedule(schedule));
    }

    pub(crate) fn trigger_schedule(&self, schedule: ObjectRef<EtcdBackupSchedule>) {
        // A controller that has not started yet will reconcile every schedule anyway.
        if let Some(trigger) = self.schedule_trigger.get() {
            let _ = trigger.unbounded_send(schedule);
        }
    }

    /// The EtcdBackups that the object with this uid owns.
    pub(crate) async fn backups_of_owner(&self, uid: &str) -> Result<Vec<EtcdBackup>, Failure> {
        self.find_backups(&format!("/{uid}/")).await
    }

    /// The EtcdBackups of a store, or of one cluster in it.
    pub(crate) async fn backups_in_store(
        &self,
        namespace: &str,
        store: &str,
        cluster: Option<&str>,
    ) -> Result<Vec<EtcdBackup>, Failure> {
        let cluster = cluster.map_or_else(String::new, |name| format!("{name}/"));
        self.find_backups(&format!("{namespace}/{store}/{cluster}")).await
    }

    async fn find_backups(&self, prefix: &str) -> Result<Vec<EtcdBackup>, Failure> {
        Ok(self.backups.find_listed(prefix).await?.into_iter().map(Arc::unwrap_or_clone).collect())
    }

    /// The schedules in a namespace, or only those of one of its stores.
    pub(crate) async fn schedules_in(
        &self,
        namespace: &str,
        store: Option<&str>,
    ) -> Result<Vec<Arc<EtcdBackupSchedule>>, Failure> {
        let store = store.map(|name| format!("{name}/")).unwrap_or_default();
        self.schedules.find_listed(&format!("{namespace}/{store}")).await
    }

    pub(crate) fn find_store(&self, namespace: &str, name: &str) -> Option<Arc<BackupStore>> {
        self.stores.objects.get(&ObjectRef::new(name).within(namespace))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use k8s_openapi::api::core::v1::Pod;
    use serde_json::json;

    #[test]
    fn the_index_follows_changes_deletions_and_new_lists() {
        let pod = |name: &str, label: &str| -> Pod {
            let metadata = json!({ "name": name, "namespace": "n", "labels": { "key": label } });
            serde_json::from_value(json!({ "metadata": metadata })).unwrap()
        };
        let cache = IndexedCache::new(|pod: &Pod| pod.labels().values().cloned().collect());
        let names =
            |prefix| cache.find(prefix).iter().map(|pod| pod.name_any()).collect::<String>();
        for (event, first, second) in [
            (Event::Apply(pod("a", "x/1")), "a", ""),
            (Event::Apply(pod("b", "x/2")), "ab", ""),
            (Event::Apply(pod("a", "y/1")), "b", "a"),
            (Event::Delete(pod("b", "x/2")), "", "a"),
            (Event::Init, "", "a"),
            (Event::InitApply(pod("c", "x/1")), "", "a"),
            (Event::InitDone, "c", ""),
        ] {
            cache.apply(&event);
            assert_eq!((&*names("x/"), &*names("y/")), (first, second), "{event:?}");
        }
    }
}
