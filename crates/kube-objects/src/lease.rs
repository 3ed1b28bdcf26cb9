//! Reads the time from a Lease, which dates the revision that wrote it.

use etcd_schema::wire::Fields;
use jiff::Timestamp;

use crate::protobuf::{Envelope, MAGIC};

/// Returns `spec.renewTime` if `value` is an unencrypted Lease.
pub fn read_renewal_time(value: &[u8]) -> Option<Timestamp> {
    let envelope = value.starts_with(MAGIC).then(|| Envelope::open(value))?.ok()?;
    if envelope.kind != "Lease" {
        return None;
    }
    let time = Fields(envelope.object).find_message(2)?.find_message(4)?;
    let nanoseconds = time.find_number(2).unwrap_or(0).try_into().ok()?;
    Timestamp::new(time.find_number(1)?.cast_signed(), nanoseconds).ok()
}
