//! The identity of a Kubernetes cluster: the UID of its `kube-system` namespace.
//!
//! Unlike etcd's cluster ID, it is random, and a restore keeps it.

use etcd_live::{Connection, LiveError};

/// The namespace's key with the default etcd prefix, and with OpenShift's.
const KEYS: [&[u8]; 2] =
    [b"/registry/namespaces/kube-system", b"/kubernetes.io/namespaces/kube-system"];

const UID_BYTES_MAX: usize = 64;

/// Returns the UID if this is the namespace, and it is not encrypted at rest.
pub(crate) fn find_kubernetes_uid(key: &[u8], value: &[u8]) -> Option<String> {
    if !KEYS.contains(&key) {
        return None;
    }
    let object = kube_objects::decode(value).ok()??;
    object["metadata"]["uid"]
        .as_str()
        .filter(|uid| (1..=UID_BYTES_MAX).contains(&uid.len()))
        .map(str::to_owned)
}

pub(crate) async fn read_kubernetes_uid(
    connection: &Connection,
) -> Result<Option<String>, LiveError> {
    for key in KEYS {
        if let Some(found) = connection.read_key(key).await? {
            return Ok(find_kubernetes_uid(key, &found.value));
        }
    }
    Ok(None)
}
