//! The two things that are read in the values of Kubernetes. Values that are encrypted at rest tell neither.
//!
//! A built-in object is `k8s\0` and a `runtime.Unknown` message, whose field 2 is the object. A custom resource is JSON.

use etcd_raftfiles::fields::Fields;
use etcd_schema::KeyValue;
use jiff::Timestamp;

/// `spec.renewTime` of a Lease.
pub(crate) fn read_renewal_time(kv: &KeyValue<'_>) -> Option<Timestamp> {
    let envelope = open_envelope(kv.value)?;
    if envelope.find_message(1)?.find_message(2)?.0 != b"Lease" {
        return None;
    }
    let time = envelope.find_message(2)?.find_message(2)?.find_message(4)?;
    Timestamp::new(
        time.find_number(1)?.cast_signed(),
        time.find_number(2).unwrap_or(0).try_into().ok()?,
    )
    .ok()
}

/// Whether the object has a `metadata.deletionTimestamp`: it was deleted, and waits until what belongs to it is gone.
pub(crate) fn is_being_deleted(value: &[u8]) -> bool {
    match open_envelope(value) {
        Some(envelope) => {
            (|| envelope.find_message(2)?.find_message(1)?.find_message(9)?.find(1))().is_some()
        }
        None => serde_json::from_slice::<serde_json::Value>(value)
            .is_ok_and(|object| object["metadata"]["deletionTimestamp"].is_string()),
    }
}

fn open_envelope(value: &[u8]) -> Option<Fields<'_>> {
    value.strip_prefix(b"k8s\0").map(Fields)
}
