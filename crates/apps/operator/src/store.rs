//! The controller of `BackupStore`: checks stores, and shows their backups as objects if `sync` is set.
//!
//! * A store is checked when it changes and every ten minutes. After a problem it is checked every minute, and after a failed backup
//!   at once.
//! * The status keeps the id of the repository, so that another one is noticed ([`known`]).
//! * Without `sync`, only the clusters that objects name are listed. Many namespaces may share a URL.
//! * Manifests are read only once: the listing is kept, and only new backups are read.
//! * Deleting an object that `sync` has created deletes no backup. An object whose backup is gone is deleted.

mod keys;
pub mod known;
mod rechecks;
mod sync;

pub(crate) use keys::{DECRYPTABLE, recheck_if_keys_changed};
pub use known::KnownRepository;
pub use rechecks::StoreRechecks;
pub(crate) use rechecks::recheck_stores_with_url_of;
pub use sync::{BackupsInStore, SyncReport, show_once};

use crate::{
    api::{BackupStore, BackupStoreStatus, EtcdBackup},
    backup::stored,
    conditions::{self, ConditionStatus, whole_seconds},
    context::OperatorContext,
    controller::WatchScope,
    failure::Failure,
    metrics, secrets,
};
use jiff::Timestamp;
use keys::DecryptionKeys;
use kube::{Resource, ResourceExt, runtime::controller::Action};
use repository::{ClusterName, Repository, RepositoryError, listing::Listing};
use std::{
    collections::{BTreeSet, HashMap},
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};
use stores::{Lock, ObjectLock, Store};

/// How often a store is checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(600);

/// How often a store with a problem is checked.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// The condition that says whether new objects in the store are locked against deletion.
const OBJECT_LOCK: &str = "ObjectLock";

/// The reason of that condition for stores that never say.
const UNTOLD: &str = "Untold";

/// The last listings of each store, by the uid of its BackupStore.
#[derive(Debug, Default)]
pub struct StoreListings(Mutex<HashMap<String, Vec<Listing>>>);

impl StoreListings {
    /// Whether the last check of a store has listed the cluster, and `test` holds for the listing.
    pub(crate) fn is_listed_and(
        &self,
        store: &BackupStore,
        cluster: &str,
        test: impl FnOnce(&Listing) -> bool,
    ) -> bool {
        let stores = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut listings = stores.get(&store.uid().unwrap_or_default()).into_iter().flatten();
        listings.find(|listing| listing.cluster.as_str() == cluster).is_some_and(test)
    }

    fn take(&self, store: &str) -> Vec<Listing> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).remove(store).unwrap_or_default()
    }

    fn put(&self, store: &str, listings: Vec<Listing>) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).insert(store.to_owned(), listings);
    }
}

/// The result of a check.
struct StoreCheck {
    keys: DecryptionKeys,
    found: Result<UsableStore, Failure>,
}

/// What was found in a store that can be used.
struct UsableStore {
    url: String,
    /// The id of the repository. None before the first backup.
    repository: Option<String>,
    create_only: bool,
    /// Whether the newest object is locked, or why the store did not say.
    lock: Result<ObjectLock, Failure>,
    listings: Vec<Listing>,
    /// Why the backups of some clusters could not be listed.
    unlisted: Vec<Failure>,
}

impl UsableStore {
    fn backups(&self) -> BackupsInStore<'_> {
        BackupsInStore {
            url: &self.url,
            listings: &self.listings,
            are_all: self.unlisted.is_empty(),
        }
    }
}

/// Follows all BackupStores in `scope` until `stop`.
pub async fn run_controller(
    context: Arc<OperatorContext>,
    scope: WatchScope,
    stop: impl Future<Output = ()> + Send + Sync + 'static,
) {
    let cache = context.cache(scope.0.as_deref().unwrap_or_default()).stores.clone();
    let controller = scope
        .controller_with(&context, "BackupStore", cache, |_| {})
        .reconcile_all_on(context.store_rechecks.watch_requests())
        .graceful_shutdown_on(stop);

    crate::controller::drive_controller(controller, context, "BackupStore", reconcile).await;
}

async fn reconcile(
    cached: Arc<BackupStore>,
    context: Arc<OperatorContext>,
) -> Result<Action, Failure> {
    let uid = cached.uid().unwrap_or_default();
    if cached.meta().deletion_timestamp.is_some() {
        context.listings.take(&uid);
        return Ok(Action::await_change());
    }
    let status = cached.status.clone().unwrap_or_default();
    let now = Timestamp::now();
    // A store with a known problem is checked every minute anyway.
    let is_doubted =
        context.store_rechecks.take_request(&cached) && is_ready(Some(&status)) == Some(true);
    if let Some(until) = valid_until(&cached, &status, now).filter(|_| !is_doubted) {
        // The store was checked a moment ago: this reconcile was triggered by our own status, or another operator has
        // checked.
        context.metrics.show_store(metric_labels(&cached), &status);
        return Ok(crate::controller::requeue_at(now, until));
    }
    // The cache may be older than the last status, and the repository's id must not get lost.
    let api = context.api_beside::<BackupStore, _>(&*cached);
    let found = api.get_opt(&cached.name_any()).await?;
    let Some(store) = found.filter(|found| found.uid() == cached.uid()) else {
        return Ok(Action::await_change());
    };
    let status = store.status.clone().unwrap_or_default();
    if conditions::get(&status.conditions, "Ready").is_none() {
        report_first_check(&context, &store, &status, now).await?;
        // Writing the status triggers the next reconcile earlier.
        return Ok(Action::requeue(RETRY_INTERVAL));
    }
    let keys = DecryptionKeys::check_store_keys(&context, &store).await;
    let objects = stored::list_objects_of_store(&context, &store).await?;
    let named = list_named_clusters(&context, &store, &objects).await?;
    let look = StoreCheck { keys, found: check_store(&context, &store, named, now).await };
    let found = &look.found;
    let shown = match found {
        Ok(found) => sync_objects(&context, &store, &found.backups(), &objects).await,
        Err(_) => Ok(()),
    };
    let status = build_status(&store, status, &look, Timestamp::now());
    report_changes(&context, &store, &look).await;
    // The status may say that the store was checked only after the objects were updated.
    shown?;
    context.write_status(&store, &status).await?;
    context.metrics.show_store(metric_labels(&store), &status);
    let wait = next_check_delay(&status);
    if let Ok(found) = look.found {
        context.listings.put(&uid, found.listings);
    }
    Ok(Action::requeue(wait))
}

/// Creates and deletes the objects of `sync`, and updates the condition `Stored` of all objects that show a backup.
async fn sync_objects(
    context: &OperatorContext,
    store: &BackupStore,
    backups: &BackupsInStore<'_>,
    objects: &[EtcdBackup],
) -> Result<(), Failure> {
    sync::sync_backups(context, store, backups).await?;
    stored::report_lost_backups(context, objects, backups.listings, backups.are_all).await
}

/// Reports that a new store is being checked, as a store that does not answer takes its time.
async fn report_first_check(
    context: &OperatorContext,
    store: &BackupStore,
    status: &BackupStoreStatus,
    now: Timestamp,
) -> Result<(), Failure> {
    let mut status = status.clone();
    let text = "checking the store";
    let generation = store.meta().generation;
    conditions::set(
        &mut status.conditions,
        "Ready",
        ConditionStatus::Unknown,
        "Checking",
        text,
        generation,
        now,
    );
    context.write_status(store, &status).await
}

/// Publishes events and log lines about what has changed.
async fn report_changes(context: &OperatorContext, store: &BackupStore, look: &StoreCheck) {
    let (namespace, name) = (store.namespace().unwrap_or_default(), store.name_any());
    let status = store.status.as_ref();
    match (&look.found, is_ready(status)) {
        (Err(failure), was_ready) if was_ready != Some(false) => {
            let Failure { reason, message, remedy, .. } = failure;
            let reason = reason.as_str();
            tracing::warn!(
                namespace,
                store = name,
                reason,
                error = message,
                remedy,
                "store is not usable"
            );
            context.publish_warning(store, reason, &failure.text()).await;
        }
        (Ok(_), was_ready) if was_ready != Some(true) => {
            tracing::info!(namespace, store = name, "store is ready");
            context.publish_normal(store, "Ready", "the store is reachable and writable").await;
        }
        _ => {}
    }
    let before = status.and_then(|status| conditions::get(&status.conditions, DECRYPTABLE));
    if let Some((ConditionStatus::False, reason, text)) = look.keys.describe_condition()
        && before.is_none_or(|before| before.reason != reason)
    {
        tracing::warn!(
            namespace,
            store = name,
            reason,
            error = text,
            "cannot decrypt the store's backups"
        );
        context.publish_warning(store, reason, &text).await;
    }
}

/// Until when the last check is good enough. None if a new one is needed.
fn valid_until(
    store: &BackupStore,
    status: &BackupStoreStatus,
    now: Timestamp,
) -> Option<Timestamp> {
    if status.observed_generation != store.meta().generation || is_repository_unclear(store, status)
    {
        return None;
    }
    let wait = next_check_delay(status);
    let checked = status.checked_at.as_ref()?.0;
    let until = checked.saturating_add(wait).ok()?;
    (checked <= now && now < until).then_some(until)
}

/// Whether to check before time: the store has backups but an older operator did not record the id of their repository,
/// or another repository was accepted by annotation.
fn is_repository_unclear(store: &BackupStore, status: &BackupStoreStatus) -> bool {
    match (is_ready(Some(status)), &status.repository_id) {
        (Some(true), None) => status.backups > Some(0),
        (Some(false), Some(_)) => KnownRepository::recorded_in(store).is_none(),
        _ => false,
    }
}

/// How long the last check is good enough. If the store did not say whether new objects are locked, it is asked again
/// soon.
fn next_check_delay(status: &BackupStoreStatus) -> Duration {
    let lock = conditions::get(&status.conditions, OBJECT_LOCK);
    let is_known = lock.is_none_or(|lock| {
        lock.status != ConditionStatus::Unknown.as_str() || lock.reason == UNTOLD
    });
    let lacks_key = conditions::find_false(&status.conditions, DECRYPTABLE).is_some();
    match is_ready(Some(status)) == Some(true) && is_known && !lacks_key {
        true => CHECK_INTERVAL,
        false => RETRY_INTERVAL,
    }
}

fn is_ready(status: Option<&BackupStoreStatus>) -> Option<bool> {
    match conditions::get(&status?.conditions, "Ready")?.status.as_str() {
        "True" => Some(true),
        "False" => Some(false),
        _ => None,
    }
}

fn metric_labels(store: &BackupStore) -> metrics::ObjectLabels {
    metrics::ObjectLabels {
        namespace: store.namespace().unwrap_or_default(),
        name: store.name_any(),
    }
}

fn count_backups(listings: &[Listing]) -> u64 {
    listings.iter().map(|listing| listing.backups.len() as u64).sum()
}

/// The clusters that the store's schedules and EtcdBackups name.
async fn list_named_clusters(
    context: &OperatorContext,
    store: &BackupStore,
    objects: &[EtcdBackup],
) -> Result<BTreeSet<ClusterName>, Failure> {
    let namespace = store.namespace().unwrap_or_default();
    let cache = context.cache(&namespace);
    let schedules = cache.schedules_in(&namespace, Some(&store.name_any())).await?;
    let templates = schedules.iter().map(|schedule| &schedule.spec.template.spec);
    let specs = templates.chain(objects.iter().map(EtcdBackup::spec_in_force));
    Ok(specs.filter_map(|spec| spec.cluster.name.parse().ok()).collect())
}

async fn check_store(
    context: &OperatorContext,
    store: &BackupStore,
    mut clusters: BTreeSet<ClusterName>,
    now: Timestamp,
) -> Result<UsableStore, Failure> {
    let resolved = secrets::resolve_store_object(context, store).await?;
    let create_only = resolved.store.probe().await;
    let create_only = create_only.map_err(|error| Failure::caused_by(&error))?;
    let url = resolved.store.url().to_owned();
    let (listings, unlisted, lock) = (Vec::new(), Vec::new(), Ok(ObjectLock::Untold));
    let mut found = UsableStore { url, repository: None, create_only, lock, listings, unlisted };
    let repository = match KnownRepository::recorded_in(store) {
        Some(known) => Some(known.open(resolved.store.clone()).await?),
        None => open_repository(resolved.store.clone(), &store.spec.url, now).await?,
    };
    let Some(repository) = repository else {
        found.lock = object_lock(&resolved.store, &[]).await;
        return Ok(found);
    };
    let repository = repository.with_keys(&resolved.encoding.tag_keys);
    found.repository = Some(repository.id().to_owned());
    let mut before = context.listings.take(&store.uid().unwrap_or_default());
    if store.spec.sync {
        clusters.extend(repository.clusters().await.map_err(|error| Failure::caused_by(&error))?);
    }
    for cluster in clusters {
        let known = before.iter().position(|listing| listing.cluster == cluster);
        let known = known.map(|at| before.swap_remove(at));
        match list_backups(&repository, &cluster, known).await {
            Ok(listing) => found.listings.push(listing),
            Err(error) if error.is_unreachable() => return Err(Failure::caused_by(&error)),
            Err(error) => found.unlisted.push(Failure::caused_by(&error)),
        }
    }
    found.lock = object_lock(&resolved.store, &found.listings).await;
    Ok(found)
}

/// Finds out whether new objects are locked: from the newest backup, or from the object that was written to test the
/// store.
async fn object_lock(store: &Store, listings: &[Listing]) -> Result<ObjectLock, Failure> {
    let backups = listings.iter().flat_map(|listing| &listing.backups);
    let newest = backups.max_by_key(|backup| backup.manifest.started);
    let object = newest.and_then(|backup| backup.objects.first()).map(|entry| entry.path.as_str());
    let lock_answer = store.object_lock(object).await;
    lock_answer.map_err(|error| Failure::caused_by(&error))
}

/// Opens the repository. None if a bucket has none yet: the first backup creates it. In a folder it is created at once,
/// as that is the only test whether the folder is writable.
async fn open_repository(
    store: Store,
    url: &str,
    now: Timestamp,
) -> Result<Option<Repository>, Failure> {
    let opened = match url.starts_with("file:") {
        true => Repository::open_or_create(store, now).await,
        false => Repository::open(store).await,
    };
    match opened {
        Ok(repository) => Ok(Some(repository)),
        Err(RepositoryError::NotARepository { .. }) => Ok(None),
        Err(error) => Err(Failure::caused_by(&error)),
    }
}

async fn list_backups(
    repository: &Repository,
    cluster: &ClusterName,
    known: Option<Listing>,
) -> Result<Listing, RepositoryError> {
    match known {
        Some(known) => repository.backups_again(known).await,
        None => repository.backups_by_index(cluster).await,
    }
}

/// Builds the status from the result of a check.
fn build_status(
    store: &BackupStore,
    mut status: BackupStoreStatus,
    look: &StoreCheck,
    now: Timestamp,
) -> BackupStoreStatus {
    let generation = store.meta().generation;
    let mut set = |type_: &str, is: ConditionStatus, reason: &str, text: &str| {
        conditions::set(&mut status.conditions, type_, is, reason, text, generation, now);
    };
    match &look.found {
        Ok(found) => {
            match found.unlisted.first() {
                None if look.keys.is_unfit() => {
                    let text = "the store is reachable and writable, but the configured private key cannot decrypt new backups; see the Decryptable condition";
                    set("Ready", ConditionStatus::True, "KeyUnfit", text);
                }
                None => set(
                    "Ready",
                    ConditionStatus::True,
                    "Reachable",
                    "the store is reachable and writable",
                ),
                Some(failure) => {
                    set("Ready", ConditionStatus::True, "PartlyUnreadable", &failure.text());
                }
            }
            match found.create_only {
                true => set(
                    "CreateOnly",
                    ConditionStatus::True,
                    "Refused",
                    "the store supports conditional writes and refuses to overwrite an object",
                ),
                false => set(
                    "CreateOnly",
                    ConditionStatus::False,
                    "Overwritten",
                    "the store does not support conditional writes, so concurrent writers may each store a backup",
                ),
            }
            let (is, reason, text) = describe_lock(&found.lock);
            set(OBJECT_LOCK, is, reason, &text);
            status.backups = Some(count_backups(&found.listings));
            let mut authenticated = BTreeSet::from_iter(store.list_authenticated().to_vec());
            let tagged = found.listings.iter().filter(|listing| listing.requires_tags);
            authenticated.extend(tagged.map(|listing| listing.cluster.to_string()));
            status.authenticated_clusters = authenticated.into_iter().collect();
            status.repository_id.clone_from(&found.repository);
        }
        Err(failure) => {
            status.repository_id = KnownRepository::recorded_in(store).map(|known| known.id);
            let text = format!("{}; checking again every minute", failure.text());
            set("Ready", ConditionStatus::False, failure.reason.as_str(), &text);
        }
    }
    match look.keys.describe_condition() {
        Some((is, reason, text)) => set(DECRYPTABLE, is, reason, &text),
        None => status.conditions.retain(|condition| condition.type_ != DECRYPTABLE),
    }
    status.observed_generation = generation;
    status.checked_at = Some(whole_seconds(now));
    status
}

/// Status, reason and message of the condition `ObjectLock`.
fn describe_lock(lock: &Result<ObjectLock, Failure>) -> (ConditionStatus, &'static str, String) {
    match lock {
        Ok(ObjectLock::Locked(lock)) if lock.mode == Lock::LEGAL_HOLD => (
            ConditionStatus::True,
            "LegalHold",
            "the latest object is under a legal hold and cannot be deleted until the hold is removed".to_owned(),
        ),
        Ok(ObjectLock::Locked(lock)) => {
            let days = match lock.days() {
                None => String::new(),
                Some(1) => ", 1 day".to_owned(),
                Some(days) => format!(", {days} days"),
            };
            let text = format!(
                "new objects are locked ({}{days}): retention and deletionPolicy cannot delete them until the lock expires",
                lock.mode
            );
            (ConditionStatus::True, "Enabled", text)
        }
        Ok(ObjectLock::Open) => (
            ConditionStatus::False,
            "Disabled",
            "the latest object has no lock, or these credentials cannot read it (s3:GetObjectRetention)".to_owned(),
        ),
        Ok(ObjectLock::Untold) => (
            ConditionStatus::Unknown,
            UNTOLD,
            "this storage backend does not report locks; locked objects are reported and skipped on deletion".to_owned(),
        ),
        Err(failure) => {
            (ConditionStatus::Unknown, failure.reason.as_str(), format!("{}; checking again every minute", failure.text()))
        }
    }
}

#[cfg(test)]
mod tests;
