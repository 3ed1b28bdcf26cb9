//! Reads the live state that planning needs.

use std::collections::{HashMap, hash_map::Entry};

use serde_json::Value;
use tokio::task::JoinSet;

use super::client::{Client, StepError, object_path, version_path};
use crate::{
    backup::Backup,
    error::UndeleteError,
    object::{self, SERVICES, list},
    plan::ObjectId,
    planner::Live,
};

const CONCURRENT_READS: usize = 8;

/// Looks up the backup's objects, their owners and their claims in the cluster.
pub async fn read_live(client: &Client, backup: &Backup) -> Result<Live, UndeleteError> {
    let mut live = Live::default();
    let system = optional(client.get("/api/v1/namespaces/kube-system").await)?;
    live.cluster_uid = system.map(|namespace| object::uid(&namespace).to_owned());

    // Events are never restored, and may outnumber all other objects.
    let objects = backup.objects().iter().filter(|it| it.id.resource != "events");
    let objects = objects.map(|it| (&it.id, it.api_version()));
    let related = backup.related.iter().map(|(id, version)| (id, version.as_str()));
    let mut discovery = HashMap::new();
    let mut lookups: Vec<(ObjectId, String)> = Vec::new();
    for (id, version) in objects.chain(related).filter(|(_, version)| !version.is_empty()) {
        if let Entry::Vacant(entry) = discovery.entry(version) {
            entry.insert(match client.get(&version_path(version)).await {
                Ok(document) => Ok(document.unwrap_or_default()),
                Err(error) => Err(error.into_cause()?),
            });
        }
        let is_served = |document: &Value| {
            list(&document["resources"]).iter().any(|it| it["name"] == id.split_resource().0)
        };
        if discovery[version].as_ref().is_ok_and(|document| !is_served(document)) {
            live.not_served.insert(id.clone());
        } else {
            lookups.push((id.clone(), object_path(version, id)));
        }
    }

    for batch in lookups.chunks(CONCURRENT_READS) {
        let mut reads = JoinSet::new();
        for (id, path) in batch.iter().cloned() {
            let client = client.clone();
            reads.spawn(async move { (id, client.get(&path).await) });
        }
        for (id, found) in reads.join_all().await {
            match found {
                Ok(found) => live.objects.extend(found.map(|object| (id, object))),
                Err(error) => drop(live.errors.insert(id, error.into_cause()?)),
            }
        }
    }

    let is_missing = |id: &ObjectId| id.resource == SERVICES && !live.objects.contains_key(id);
    if backup.objects().iter().any(|it| is_missing(&it.id)) {
        let services = optional(client.get("/api/v1/services").await)?.unwrap_or_default();
        live.services = list(&services["items"]).to_vec();
    }
    Ok(live)
}

/// For reads that only feed warnings, and that the user may lack the permission for.
fn optional(result: Result<Option<Value>, StepError>) -> Result<Option<Value>, UndeleteError> {
    result.or_else(|error| error.into_cause().map(|_| None))
}
