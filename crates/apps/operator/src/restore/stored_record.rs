//! Records a restore in its repository, which outlasts the namespace, the volumes and the cluster.

use super::record::{may_repeat, repeat_confirmation, restore_key, run_id};
use crate::{
    api::{EtcdRestore, StorePoint},
    context::OperatorContext,
    failure::{ConditionReason, Failure},
    names::hash,
    store::known::open_store_repository,
};
use kube::ResourceExt;
use repository::{ClusterName, Repository};

/// The labels and annotations of Argo CD, Flux, Helm and Velero.
const TOOL_PREFIXES: [&str; 6] = [
    "argocd.argoproj.io/",
    "app.kubernetes.io/instance",
    "kustomize.toolkit.fluxcd.io/",
    "helm.toolkit.fluxcd.io/",
    "meta.helm.sh/",
    "velero.io/",
];

/// Whether a tool has created the object, and may create it again while nobody is watching.
fn is_from_tool(restore: &EtcdRestore) -> bool {
    let mut keys = restore.labels().keys().chain(restore.annotations().keys());
    keys.any(|key| TOOL_PREFIXES.iter().any(|prefix| key.starts_with(prefix)))
}

/// A rehearsal in another namespace is not the same restore.
fn find_key(restore: &EtcdRestore) -> u64 {
    hash(&format!("{}/{}", restore.namespace().unwrap_or_default(), restore_key(restore)))
}

pub(super) async fn open(
    context: &OperatorContext,
    restore: &EtcdRestore,
    point: &StorePoint,
) -> Result<(Repository, ClusterName), Failure> {
    let cluster = point.cluster.parse().map_err(|error| {
        Failure::of_setting("spec.source.store.cluster", &error, "use a valid name")
    })?;
    let namespace = restore.namespace().unwrap_or_default();
    Ok((open_store_repository(context, &namespace, &point.name).await?, cluster))
}

/// Records that the restore has started.
pub(super) async fn write(
    context: &OperatorContext,
    restore: &EtcdRestore,
    point: &StorePoint,
) -> Result<(), Failure> {
    let (repository, cluster) = open(context, restore, point).await?;
    write_to(&repository, &cluster, restore).await
}

async fn write_to(
    repository: &Repository,
    cluster: &ClusterName,
    restore: &EtcdRestore,
) -> Result<(), Failure> {
    let noted = repository.note_restore(cluster, find_key(restore), &run_id(restore)).await;
    noted.map_err(|error| Failure::caused_by(&error))
}

/// Fails if a copy of the object has used its confirmation. One that a tool has created is recorded
/// at once, because the tool would also recreate it after a failed check. `point` is `None` for a
/// plain snapshot.
pub(super) async fn check_first_run(
    context: &OperatorContext,
    restore: &EtcdRestore,
    point: Option<&StorePoint>,
) -> Result<(), Failure> {
    // The other targets overwrite nothing.
    if restore.spec.target.stateful_set.is_none() {
        return Ok(());
    }
    let ask = |reason, message: &str| {
        let value = repeat_confirmation(restore);
        let remedy = format!("to replace the target's current data, set spec.confirm to {value:?}");
        if may_repeat(restore) { Ok(()) } else { Err(Failure::new(reason, message, remedy)) }
    };
    let ask_unrecorded = |why: &str| {
        let message = format!("the tool that created this restore could repeat it, because {why}");
        if is_from_tool(restore) { ask(ConditionReason::NotConfirmed, &message) } else { Ok(()) }
    };
    let Some(point) = point else {
        return ask_unrecorded("a plain snapshot has no repository to record it in");
    };

    let (repository, cluster) = open(context, restore, point).await?;
    let runs = repository.list_restores(&cluster, find_key(restore)).await;
    let runs = runs.map_err(|error| Failure::caused_by(&error))?;
    if runs.iter().any(|run| *run != run_id(restore)) {
        let message =
            "the store shows that this restore was already started, so it is not repeated";
        ask(ConditionReason::AlreadyRestored, message)
    } else if runs.is_empty()
        && is_from_tool(restore)
        && let Err(failure) = write_to(&repository, &cluster, restore).await
    {
        ask_unrecorded(&format!("it cannot be recorded: {}", failure.message))
    } else {
        Ok(())
    }
}
