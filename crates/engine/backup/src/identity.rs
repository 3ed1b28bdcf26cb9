//! Compares a running cluster with a backup.
//!
//! A Kubernetes cluster is identified by the UID of its `kube-system` namespace. Unlike etcd's
//! cluster ID, it is random, and a restore keeps it.

use etcd_live::{Candidate, Connection, LiveError, Refusal};
use repository::{
    Manifest,
    lease::this_host,
    lineage::{Evidence, Observation, Relation, relate},
};
use units::Revision;

/// The namespace's key with the default etcd prefix, and with OpenShift's.
const KEYS: [&[u8]; 2] =
    [b"/registry/namespaces/kube-system", b"/kubernetes.io/namespaces/kube-system"];

const UID_BYTES_MAX: usize = 64;

/// Returns the UID if this is the namespace, and it is not encrypted at rest.
pub fn find_kubernetes_uid(key: &[u8], value: &[u8]) -> Option<String> {
    if !KEYS.contains(&key) {
        return None;
    }
    let object = kube_objects::decode(value).ok()??;
    object["metadata"]["uid"]
        .as_str()
        .filter(|uid| (1..=UID_BYTES_MAX).contains(&uid.len()))
        .map(str::to_owned)
}

/// Reads the UID of a running Kubernetes cluster.
///
/// # Errors
///
/// The member does not respond.
pub async fn read_kubernetes_uid(connection: &Connection) -> Result<Option<String>, LiveError> {
    for key in KEYS {
        if let Some(found) = connection.read_key(key).await? {
            return Ok(find_kubernetes_uid(key, &found.value));
        }
    }
    Ok(None)
}

/// Describes a running cluster that takes the place of the `stored` one.
fn observe_live<'a>(stored: &Observation<'a>, revision: Revision, id: &'a str) -> Observation<'a> {
    let Observation { peer_urls, endpoint, host, .. } = stored.clone();
    Observation { revision, cluster_id: Some(id), peer_urls, endpoint, host, ..Default::default() }
}

/// Whether a running cluster with this revision and ID continues the `stored` data, or was restored
/// from it. Stored data without a cluster ID is assumed to be this cluster's.
pub fn is_continued_by(stored: Observation<'_>, revision: Revision, id: &str) -> bool {
    let stored = Observation { cluster_id: stored.cluster_id.or(Some(id)), ..stored };
    let (relation, _) = relate(&stored, &observe_live(&stored, revision, id), None);
    matches!(relation, Relation::Continues | Relation::Restored)
}

/// Returns false if the backup is of another cluster, or of this one before a restore or a rebuild.
pub(crate) async fn is_backup_of(member: &Candidate, backup: &Manifest) -> Result<bool, LiveError> {
    Ok(relate_to_backup(member, backup).await?.0 == Relation::Continues)
}

/// Returns true only if more than the cluster ID shows that the backup is of this cluster.
/// Unrelated clusters with the same peer URLs and token have the same ID.
pub(crate) async fn is_certainly_backup_of(
    member: &Candidate,
    backup: &Manifest,
) -> Result<bool, LiveError> {
    if backup.etcd.cluster_id != Some(member.status.header.cluster_id.to_string()) {
        return Ok(false);
    }
    let (earlier, endpoint) = (Observation::of(backup), member.connection.endpoint().to_string());
    let is_same_address = earlier.endpoint == Some(&endpoint) && earlier.host == Some(&this_host());
    Ok(match relate_to_backup(member, backup).await? {
        (Relation::Continues, Evidence::KubernetesUid) => true,
        // All empty clusters have the same hash.
        (Relation::Continues, Evidence::Hash) if backup.etcd.live_keys > 0 => true,
        (Relation::Continues, _) => is_same_address,
        _ => false,
    })
}

async fn relate_to_backup(
    member: &Candidate,
    backup: &Manifest,
) -> Result<(Relation, Evidence), LiveError> {
    let (connection, stored) = (&member.connection, &backup.etcd);
    let revision = connection.read_agreed_header().await?.revision;
    let (cluster_id, host) = (member.status.header.cluster_id.to_string(), this_host());
    let uid = match stored.kubernetes_uid {
        Some(_) => Some(read_kubernetes_uid(connection).await?.unwrap_or_default()),
        None => None,
    };
    let earlier = Observation::of(backup);
    let live = observe_live(&earlier, revision, &cluster_id);
    let live = Observation { kubernetes_uid: uid.as_deref(), host: Some(&host), ..live };
    let compare = |same_hash| relate(&earlier, &live, same_hash);
    let may_hash = member.status.is_cheap_to_hash() && stored.hash_kv.differed.is_empty();
    Ok(match may_hash && compare(Some(true)).0 == Relation::Continues {
        true => compare(has_state_of(connection, backup).await?),
        false => compare(None),
    })
}

/// Whether the member has the backup's HashKV at the backup's revision. Returns `None` if a
/// compaction prevents the comparison. This blocks the member's writes while it computes the hash.
///
/// # Errors
///
/// The member does not respond, or has not reached that revision.
pub async fn has_state_of(
    connection: &Connection,
    backup: &Manifest,
) -> Result<Option<bool>, LiveError> {
    let live = match connection.hash_kv(backup.etcd.revision).await {
        Err(error) if error.refusal() == Some(&Refusal::Compacted) => return Ok(None),
        live => live?,
    };
    let stored = &backup.etcd.hash_kv;
    Ok((live.compact_revision.max(Revision::UNSET) == stored.compact_revision)
        .then_some(live.hash == stored.hash))
}
