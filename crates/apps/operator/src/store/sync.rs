//! Shows the backups in a store as objects: permanently if the BackupStore has `sync`, or once by
//! `lifeboat list --sync`.

use crate::{
    api::{
        BackupStore, ClusterAccess, EtcdBackup, EtcdBackupSpec, EtcdBackupStatus, HashMismatch,
        RunAs,
    },
    backup::{SYNCED_LABEL, delete_object, live, stored},
    conditions,
    context::{OperatorContext, write_status},
    decode,
    error::OperatorError,
    failure::Failure,
    secrets,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::{
    Api, Client, Resource, ResourceExt,
    api::{ListParams, PostParams},
};
use repository::{
    Manifest,
    listing::{Listing, State},
};
use std::collections::{BTreeMap, BTreeSet};

/// The endpoint of a cluster whose addresses are unknown. The domain `invalid` is reserved for such cases.
const NOWHERE: &str = "http://unknown.invalid:2379";

/// The value of [`SYNCED_LABEL`] for objects that exist as long as the store has `sync`, and for those that were
/// created once.
const KEPT_UP: &str = "true";
const ONCE: &str = "once";

/// The backups to show.
#[derive(Clone, Copy, Debug)]
pub struct BackupsInStore<'a> {
    /// The URL of the repository.
    pub url: &'a str,
    /// The listings of its clusters.
    pub listings: &'a [Listing],
    /// Whether all clusters are listed. If not, the backups of the others may still exist.
    pub are_all: bool,
}

/// What was changed to show the backups.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SyncReport {
    /// How many objects were created.
    pub made: usize,
    /// How many objects were deleted because their backup is gone.
    pub removed: usize,
}

/// The changes that give every backup an object.
#[derive(Debug, Default)]
pub(super) struct SyncChanges<'a> {
    /// Backups without an object.
    create: Vec<&'a Manifest>,
    /// Objects whose backup is gone.
    remove: Vec<&'a EtcdBackup>,
}

#[cfg(test)]
impl SyncChanges<'_> {
    pub(super) fn removed(&self) -> usize {
        self.remove.len()
    }
}

/// Creates and deletes objects if the store has `sync`, or deletes them all if it does not any more.
pub(super) async fn sync_backups(
    context: &OperatorContext,
    store: &BackupStore,
    backups: &BackupsInStore<'_>,
) -> Result<(), Failure> {
    let seen = store.status.as_ref().and_then(|status| status.observed_generation);
    if !store.spec.sync && seen == store.meta().generation {
        // The objects were deleted when this spec was first seen.
        return Ok(());
    }
    let labels = context.settings.pick_selected_labels(store);
    apply_changes(&context.client, store, backups, store.spec.sync.then_some(KEPT_UP), &labels)
        .await
        .map(drop)
}

/// Creates objects for all backups beside a BackupStore, given as `NAMESPACE/NAME` or `NAME`, with the rights of
/// KUBECONFIG. This needs no operator, and nothing deletes the objects later.
pub async fn show_once(
    store: &str,
    backups: &BackupsInStore<'_>,
) -> Result<(String, SyncReport), OperatorError> {
    let (client, own) = crate::create_client().await?;
    let (namespace, name) = store.split_once('/').unwrap_or((&own, store));
    let store = secrets::get_store_by_client(&client, namespace, name).await?;
    let (here, there) = (backups.url.trim_end_matches('/'), store.spec.url.trim_end_matches('/'));
    // The folder may be mounted elsewhere in the operator.
    if here != there && !there.starts_with("file:") {
        return Err(Failure::settings(
            format!("BackupStore {name:?} in namespace {namespace:?} points to {there}, not {here}"),
            "specify the BackupStore for this repository, or pass the BackupStore's URL with --repo",
        )
        .into());
    }
    let synced = apply_changes(&client, &store, backups, Some(ONCE), &BTreeMap::new()).await?;
    Ok((namespace.to_owned(), synced))
}

/// Creates objects for backups without one, with the label value `as_`, and deletes those that are obsolete.
async fn apply_changes(
    client: &Client,
    store: &BackupStore,
    backups: &BackupsInStore<'_>,
    as_: Option<&str>,
    labels: &BTreeMap<String, String>,
) -> Result<SyncReport, Failure> {
    let namespace = store.namespace().unwrap_or_default();
    let api: Api<EtcdBackup> = Api::namespaced(client.clone(), &namespace);
    let objects = decode::list_partial(&api, &ListParams::default()).await?;
    let changes = plan_changes(store, as_.is_some(), backups, &objects);
    let synced = SyncReport { made: changes.create.len(), removed: changes.remove.len() };
    for object in changes.remove {
        delete_object(&api, object).await?;
    }
    for manifest in changes.create {
        let mut object = build_object(store, manifest, as_.unwrap_or(KEPT_UP));
        object.labels_mut().extend(labels.clone());
        create_object(client, &api, object, backups.url, manifest).await?;
    }
    Ok(synced)
}

/// Plans the changes, given all objects in the store's namespace.
pub(super) fn plan_changes<'a>(
    store: &BackupStore,
    is_wanted: bool,
    backups: &BackupsInStore<'a>,
    objects: &'a [EtcdBackup],
) -> SyncChanges<'a> {
    let name = store.name_any();
    let beside = || objects.iter().filter(|object| object.spec_in_force().store_name == name);
    let manifests = || {
        let all = backups.listings.iter().flat_map(|listing| &listing.backups);
        all.filter(|backup| backup.state == State::Whole).map(|backup| &backup.manifest)
    };
    // A backup that cannot be read now may still exist.
    let unread = backups.listings.iter().flat_map(|listing| {
        listing.unreadable.iter().map(|found| (listing.cluster.to_string(), found.id.to_string()))
    });
    let there: BTreeSet<_> = manifests()
        .map(|manifest| (manifest.cluster.to_string(), manifest.id.to_string()))
        .chain(unread)
        .collect();
    let key = |object: &EtcdBackup| {
        let backup = object.status.as_ref().and_then(|status| status.backup.clone());
        backup.map(|backup| (object.spec_in_force().cluster.name.clone(), backup))
    };
    let shown_as = |object: &EtcdBackup| object.labels().get(SYNCED_LABEL).cloned();
    let listed = |object: &EtcdBackup| {
        let cluster = &object.spec_in_force().cluster.name;
        backups.listings.iter().any(|l| l.cluster.as_str() == cluster) || backups.are_all
    };
    let is_over = |object: &&EtcdBackup| match shown_as(object) {
        None => false,
        Some(as_) if !is_wanted => as_ == KEPT_UP,
        Some(_) => listed(object) && key(object).is_some_and(|key| !there.contains(&key)),
    };
    let remove = beside().filter(is_over).collect();
    if !is_wanted {
        return SyncChanges { remove, create: Vec::new() };
    }
    let have: BTreeSet<_> = beside().filter_map(key).collect();
    // Backups of objects whose status is not written yet.
    let uids: BTreeSet<_> = beside().filter_map(|o| o.uid()).collect();
    let is_new = |manifest: &&Manifest| {
        let key = (manifest.cluster.to_string(), manifest.id.to_string());
        let maker = manifest.tool.strip_suffix(')').and_then(|tool| tool.rsplit(' ').next());
        !have.contains(&key) && !maker.is_some_and(|maker| uids.contains(maker))
    };
    SyncChanges { create: manifests().filter(is_new).collect(), remove }
}

async fn create_object(
    client: &Client,
    api: &Api<EtcdBackup>,
    object: EtcdBackup,
    url: &str,
    manifest: &Manifest,
) -> Result<(), Failure> {
    let name = object.name_any();
    let made = match api.create(&PostParams::default(), &object).await {
        Ok(made) => made,
        // An earlier operator ended before it could write the status.
        Err(kube::Error::Api(status)) if status.reason == "AlreadyExists" => api.get(&name).await?,
        Err(error) => return Err(error.into()),
    };
    if !made.labels().contains_key(SYNCED_LABEL) {
        tracing::warn!(
            name,
            "an EtcdBackup with this name exists and was not created by sync; skipping the backup"
        );
        return Ok(());
    }
    let mut status = EtcdBackupStatus {
        observed_generation: made.meta().generation,
        cluster: Some(manifest.cluster.to_string()),
        store_name: Some(made.spec.store_name.clone()),
        begun_with: Some(made.spec.clone()),
        ..EtcdBackupStatus::default()
    };
    live::fill_status(&mut status, manifest, url);
    let text = "found in the store";
    let (generation, now) = (made.meta().generation, manifest.finished);
    conditions::set(&mut status.conditions, "Succeeded", true, "Synced", text, generation, now);
    stored::set_stored_condition(&mut status.conditions, None, generation, now);
    write_status(client, &made, &status).await
}

/// Builds the object that shows a backup.
fn build_object(store: &BackupStore, manifest: &Manifest, as_: &str) -> EtcdBackup {
    let members = manifest.etcd.members.iter().flat_map(|member| &member.client_urls);
    let is_taken = |url: &&String| {
        let host = url.strip_prefix("http://").or_else(|| url.strip_prefix("https://"));
        host.is_some_and(|host| !host.is_empty() && !host.contains(['/', '@']))
    };
    let mut endpoints: Vec<_> = members.filter(is_taken).cloned().collect();
    if endpoints.is_empty() {
        endpoints.push(NOWHERE.to_owned());
    }
    let spec = EtcdBackupSpec {
        cluster: ClusterAccess {
            name: manifest.cluster.to_string(),
            endpoints,
            service: None,
            stateful_set: None,
            tls: None,
            auth_secret_name: None,
            auth_username_key: None,
            auth_password_key: None,
        },
        store_name: store.name_any(),
        run_as: RunAs::Operator,
        volume_snapshot: None,
        job: None,
        hash_mismatch: HashMismatch::Warn,
        attempts: 1,
        deletion_policy: crate::api::DeletionPolicy::Retain,
        ttl_seconds_after_finished: None,
    };
    let name = object_name(&store.name_any(), manifest);
    let mut object = EtcdBackup::new(&name, spec);
    object.metadata = ObjectMeta {
        name: Some(name),
        namespace: store.namespace(),
        labels: Some([(SYNCED_LABEL.to_owned(), as_.to_owned())].into()),
        owner_references: Some(store.controller_owner_ref(&()).into_iter().collect()),
        ..ObjectMeta::default()
    };
    object
}

/// A name that is unique to the store, the cluster and the backup.
fn object_name(store: &str, manifest: &Manifest) -> String {
    let cluster = manifest.cluster.as_str();
    let plain = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' };
    let readable: String = cluster.chars().map(plain).take(40).collect();
    let whole = format!("{store}/{cluster}/{}", manifest.id);
    let hash = crate::names::short_hash(&whole);
    let time = manifest.id.started().strftime("%Y%m%d-%H%M%S").to_string();
    format!("{}-{time}-{hash}", readable.trim_matches('-'))
}
