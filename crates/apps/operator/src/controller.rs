//! What the controllers of all kinds have in common.

use crate::{
    cache::IndexedCache,
    context::OperatorContext,
    decode::{DecodeReporter, Decoded},
    failure::{ConditionReason, Failure},
    metrics::KindLabels,
    watch_failures::WatchBackoff,
};
use futures::{
    FutureExt, StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::{NamespaceResourceScope, api::batch::v1::Job};
use kube::{
    Api, Client, Resource, ResourceExt,
    api::PartialObjectMeta,
    runtime::{
        Controller, WatchStreamExt, controller,
        controller::Action,
        reflector::ObjectRef,
        watcher::{self, Event, watcher},
    },
};
use serde::de::DeserializeOwned;
use std::{
    collections::HashMap,
    fmt::Debug,
    hash::Hash,
    panic::AssertUnwindSafe,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};
use tokio::sync::watch;

/// A namespaced kind that a controller watches.
pub(crate) trait ManagedKind:
    Resource<Scope = NamespaceResourceScope, DynamicType = ()>
    + Clone
    + Debug
    + DeserializeOwned
    + Send
    + Sync
    + 'static
{
}

impl<K> ManagedKind for K where
    K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>
        + Clone
        + Debug
        + DeserializeOwned
        + Send
        + Sync
        + 'static
{
}

/// The objects that a controller follows: those of one namespace, or all.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchScope(pub Option<String>);

impl WatchScope {
    pub(crate) fn contains(&self, namespace: &str) -> bool {
        self.0.as_ref().is_none_or(|own| own == namespace)
    }

    /// The API for objects of a kind in this scope.
    pub fn api<K>(&self, client: &Client) -> Api<K>
    where
        K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>,
    {
        match &self.0 {
            Some(namespace) => Api::namespaced(client.clone(), namespace),
            None => Api::all(client.clone()),
        }
    }

    /// Creates a controller for the valid objects of a kind. The others are reported as invalid.
    pub(crate) fn controller<K: ManagedKind>(
        &self,
        context: &Arc<OperatorContext>,
        kind: &'static str,
    ) -> Controller<K> {
        self.controller_with(context, kind, IndexedCache::new(|_| Vec::new()), |_| {})
    }

    /// The same with an existing cache. `on_event` is called after each update of it.
    pub(crate) fn controller_with<K: ManagedKind>(
        &self,
        context: &Arc<OperatorContext>,
        kind: &'static str,
        cache: Arc<IndexedCache<K>>,
        on_event: impl Fn(&Event<K>) + Send + 'static,
    ) -> Controller<K> {
        let reporter = DecodeReporter::<K>::start(context.clone(), kind);
        let events =
            self.watch(context, watcher::Config::default().labels(&context.settings.selector));
        let events = events.inspect_ok(move |event| reporter.observe(event)).boxed();
        let objects = cache.objects.clone();
        let listed = objects.clone();
        // A list replaces the cache when it is complete, so its objects are not reconciled earlier.
        let changed = cache.follow(events, Decoded::into_valid).map_ok(move |event| {
            on_event(&event);
            let changed = match event {
                Event::Apply(object) => vec![Arc::new(object)],
                Event::InitDone => listed.state(),
                Event::Init | Event::InitApply(_) | Event::Delete(_) => Vec::new(),
            };
            stream::iter(changed).map(|object| Ok(Arc::unwrap_or_clone(object)))
        });
        Controller::for_stream(changed.try_flatten().boxed(), objects)
    }

    /// Streams the changed Jobs that have these labels, to trigger their owners.
    pub(crate) fn watch_jobs(
        &self,
        context: &Arc<OperatorContext>,
        labels: &str,
    ) -> BoxStream<'static, watcher::Result<Decoded<PartialObjectMeta<Job>>>> {
        self.watch(context, watcher::Config::default().labels(labels)).touched_objects().boxed()
    }

    fn watch<K: ManagedKind>(
        &self,
        context: &Arc<OperatorContext>,
        config: watcher::Config,
    ) -> BoxStream<'static, watcher::Result<Event<Decoded<K>>>> {
        let events = watcher(self.api(&context.client), config.page_size(500));
        let (context, mut listing) = (context.clone(), None);
        let events = events.inspect_ok(move |event| match event {
            Event::Init if listing.is_none() => {
                listing = Some(context.watches.start_list(&K::plural(&()), Instant::now()));
            }
            Event::InitDone => listing = None,
            _ => {}
        });
        events.boxed()
    }
}

/// The delay after an object's first failed reconciliation. It doubles after each further one.
const FIRST_WAIT: Duration = Duration::from_secs(1);

/// The longest such delay.
const LONGEST_WAIT: Duration = Duration::from_secs(300);

/// Runs a controller, and retries failed reconciliations with growing delays.
pub(crate) async fn drive_controller<K, F, R>(
    controller: Controller<K>,
    context: Arc<OperatorContext>,
    kind: &'static str,
    reconcile: F,
) where
    K: Resource<DynamicType = ()> + Clone + DeserializeOwned + Debug + Send + Sync + 'static,
    K::DynamicType: Hash + Eq,
    F: Fn(Arc<K>, Arc<OperatorContext>) -> R + Send + Sync + 'static,
    R: Future<Output = Result<Action, Failure>> + Send + 'static,
{
    let of_kind = KindLabels { kind };
    let metrics = &context.metrics;
    // Created at zero, so that Prometheus sees the first failure as an increase.
    drop(metrics.reconcile_failures.get_or_create(&of_kind));
    let watch_failures = metrics.watch_failures.get_or_create_owned(&of_kind);
    let objects = controller.store();
    metrics.track_kind(kind, move |object| {
        objects.get(&ObjectRef::new(&object.name).within(&object.namespace)).is_some()
    });
    let watches = context.clone();
    let failed: Arc<Mutex<HashMap<ObjectRef<K>, u32>>> = Arc::default();
    let under_way = Arc::new(watch::Sender::new(0_usize));
    let idle = wait_until_idle(&context, &under_way);
    let reconcile = Arc::new(reconcile);
    let reconcile = {
        let (failed, of_kind) = (failed.clone(), of_kind.clone());
        move |object: Arc<K>, context: Arc<OperatorContext>| {
            let key = ObjectRef::from_obj(&*object);
            let failed = failed.clone();
            context.metrics.reconciled.get_or_create(&of_kind).inc();
            let counted = RunningGuard::new(&under_way);
            let reconcile = reconcile.clone();
            async move {
                let _counted = counted;
                context.wait_for_lease().await;
                if *context.stopping.borrow() {
                    return Ok(Action::await_change());
                }
                let done = contain_panic(reconcile(object, context)).await;
                if done.is_ok() {
                    failed.lock().unwrap_or_else(PoisonError::into_inner).remove(&key);
                }
                done
            }
        }
    };
    let on_failure = move |object: Arc<K>, failure: &Failure, context: Arc<OperatorContext>| {
        context.metrics.reconcile_failures.get_or_create(&of_kind).inc();
        let mut failed = failed.lock().unwrap_or_else(PoisonError::into_inner);
        let times = failed.entry(ObjectRef::from_obj(&*object)).or_default();
        *times += 1;
        let wait = FIRST_WAIT.saturating_mul(1 << (*times - 1).min(16)).min(LONGEST_WAIT);
        tracing::warn!(
            kind,
            namespace = object.namespace().unwrap_or_default(),
            name = object.name_any(),
            reason = failure.reason.as_str(),
            error = failure.message,
            remedy = failure.remedy,
            again_in_s = wait.as_secs(),
            "reconciliation failed"
        );
        Action::requeue(wait)
    };
    let controller = controller.trigger_backoff(WatchBackoff::default());
    let followed = controller.run(reconcile, on_failure, context).for_each(|outcome| {
        if let Err(controller::Error::QueueError(error)) = outcome {
            watch_failures.inc();
            watches.watches.log_failure(error, Instant::now());
        }
        futures::future::ready(())
    });
    tokio::select! {
        () = followed => {}
        () = idle => {}
    }
}

/// A panic fails one object's reconciliation instead of ending the controller.
async fn contain_panic(
    work: impl Future<Output = Result<Action, Failure>>,
) -> Result<Action, Failure> {
    AssertUnwindSafe(work).catch_unwind().await.unwrap_or_else(|_| {
        let remedy = "report this bug, with the operator's log";
        Err(Failure::new(ConditionReason::Internal, "the reconciliation panicked", remedy))
    })
}

/// Waits until the operator is stopping and no reconciliation is running. The controller itself would also wait for
/// objects that are due in minutes or hours.
fn wait_until_idle(
    context: &OperatorContext,
    under_way: &watch::Sender<usize>,
) -> impl Future<Output = ()> + Send + 'static {
    let (mut stopping, mut under_way) = (context.stopping.clone(), under_way.subscribe());
    async move {
        let _ = stopping.wait_for(|stopping| *stopping).await;
        let _ = under_way.wait_for(|under_way| *under_way == 0).await;
    }
}

/// Counts a running reconciliation as long as this value exists.
struct RunningGuard(Arc<watch::Sender<usize>>);

impl RunningGuard {
    fn new(count: &Arc<watch::Sender<usize>>) -> Self {
        count.send_modify(|count| *count += 1);
        Self(count.clone())
    }
}

impl Drop for RunningGuard {
    fn drop(&mut self) {
        self.0.send_modify(|count| *count -= 1);
    }
}

/// Asks for the next reconcile of an object at that time.
pub(crate) fn requeue_at(now: Timestamp, until: Timestamp) -> Action {
    let wait = until.duration_since(now).max(SignedDuration::ZERO);
    // The decision compares whole seconds, so do not come back a moment early.
    Action::requeue(Duration::try_from(wait).unwrap_or_default() + Duration::from_millis(50))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_panic_is_a_failure_of_one_object() {
        let failure = contain_panic(async { panic!("overflow") }).await.unwrap_err();
        assert_eq!(failure.reason, ConditionReason::Internal);
    }
}
