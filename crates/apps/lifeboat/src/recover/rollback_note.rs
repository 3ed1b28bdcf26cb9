//! Tells the repositories that a recovery is rolled back, so that the old data does not count as a loss.

use crate::{
    context::{CommandContext, block_on},
    report::Failure,
};
use recover::{BuiltData, Journal, RecoveryPlan};
use repository::{ClusterName, Repository};
use std::time::Duration;
use stores::Store;

/// A rollback does not wait longer for a store.
const PATIENCE: Duration = Duration::from_secs(5);

pub(super) fn note_rollback(context: &CommandContext, plan: &RecoveryPlan, journal: &Journal) {
    let Some(built) = BuiltData::load_reusable(journal, false).filter(|_| plan.restores_data())
    else {
        return;
    };
    let Some(cluster) = find_cluster_name(plan) else { return };
    let note = async |store: Result<Store, Failure>| -> Result<(), Failure> {
        let repository = Repository::open(store?).await?;
        let mut member = built.member_ids.values().next().map(ToString::to_string);
        // A distribution chooses the member IDs itself, so only its backups show them.
        if plan.platform().is_some() {
            let listing = repository.backups_by_index(&cluster).await?;
            let mut later =
                listing.between(Some(plan.made), None).map(|backup| &backup.manifest.etcd);
            let restored = later.find(|etcd| etcd.revision >= built.revision);
            member = restored.and_then(|etcd| Some(etcd.members.first()?.id.clone()));
        }
        let Some(member) = member else { return Ok(()) };
        Ok(repository.note_rollback(&cluster, &member).await?)
    };
    let note_all = async {
        let notes = list_stores(context, plan, &cluster).into_iter();
        let notes = notes.map(|store| tokio::time::timeout(PATIENCE, note(store)));
        let results = futures::future::join_all(notes).await;
        Ok(results.iter().all(|result| matches!(result, Ok(Ok(())))))
    };
    if block_on(note_all).unwrap_or(false) {
        return;
    }
    let text = "the rollback could not be recorded in the repository; as soon as that is available, \
                run `lifeboat backup` on one of the cluster's hosts, and then `lifeboat confirm` if \
                it reports a loss; until then, `latest` may be the data that was rolled back";
    // Without old data, no other timeline starts here.
    if plan.hosts().iter().any(|host| plan.has_old_data(host)) {
        warning!("{text}");
    } else {
        info_line!("note: {text}");
    }
}

/// The name of the run's cluster in the repositories.
pub(super) fn find_cluster_name(plan: &RecoveryPlan) -> Option<ClusterName> {
    let of_spec = || Some(plan.spec.backup.as_ref()?.cluster.as_ref()?.to_string());
    let name = plan.stored_backup().cluster.clone().or_else(of_spec);
    name.unwrap_or_else(|| plan.spec.cluster.to_string()).parse().ok()
}

/// The repositories in the config file and the cluster file, and the one that the run has restored from.
pub(super) fn list_stores(
    context: &CommandContext,
    plan: &RecoveryPlan,
    cluster: &ClusterName,
) -> Vec<Result<Store, Failure>> {
    let named = plan.request.as_ref().and_then(|request| request.config.as_deref());
    let file = named.map_or_else(|| context.config.clone(), |file| context.config.with_file(file));
    let config = file.usable_settings().or_else(|| file.host_settings());
    let mut stores = Vec::new();
    if let Some(config) = &config {
        let names = config.cluster(cluster).into_iter().flat_map(|settings| &settings.repositories);
        let sections = names.filter_map(|name| config.repository(name));
        stores.extend(sections.map(|section| Ok(context.configured_repository(section)?.store)));
    }
    let backup = plan.other_backup.as_ref().unwrap_or(&plan.backup);
    let origin = RecoveryPlan { backup: backup.clone(), ..plan.clone() };
    let restored_from = backup.name.is_some().then(|| origin.repository_url());
    let in_cluster_file = plan.spec.backup.as_ref().and_then(|backup| backup.repo.as_deref());
    for url in [restored_from, in_cluster_file].into_iter().flatten() {
        let store = context.repository_at(url).map(|found| found.store);
        let url = store.as_ref().map_or(url, |store| store.url());
        if !stores.iter().flatten().any(|listed: &Store| listed.url() == url) {
            stores.push(store);
        }
    }
    stores
}
