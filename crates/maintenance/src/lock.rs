//! The lock that keeps daemons and [`run`](crate::run) from defragmenting at the same time.
//!
//! It is an etcd lease with a fixed ID, because its users may have no store in common. The granted
//! TTL identifies the kind of holder, so a run can take over the lock of an interrupted run.

use crate::MaintenanceError;
use etcd_live::{Connection, LiveError, Refusal};

/// The ID of the lease.
pub const LOCK_ID: i64 = i64::from_be_bytes(*b"lifeboat");
/// The TTL with which a daemon grants the lease.
const DAEMON_TTL_SECONDS: i64 = 45 * 60;
const RUN_TTL_SECONDS: i64 = 60 * 60;

/// Takes the lock for a run. Returns false if a daemon holds it.
pub(crate) async fn acquire(connection: &Connection) -> Result<bool, LiveError> {
    release(connection).await?;
    match connection.grant_lease(LOCK_ID, RUN_TTL_SECONDS).await {
        Err(error) if error.refusal() == Some(&Refusal::LeaseExists) => Ok(false),
        result => result.map(|()| true),
    }
}

/// Releases the lock, unless a daemon holds it.
pub(crate) async fn release(connection: &Connection) -> Result<(), LiveError> {
    match connection.read_granted_ttl(LOCK_ID).await? {
        RUN_TTL_SECONDS => connection.revoke_lease(LOCK_ID).await,
        _ => Ok(()),
    }
}

/// Takes the lock for a daemon. etcd refuses with [`Refusal::LeaseExists`] if anyone holds it.
pub async fn lock_for_daemon(connection: &Connection) -> Result<(), LiveError> {
    connection.grant_lease(LOCK_ID, DAEMON_TTL_SECONDS).await
}

/// Releases a daemon's lock after a run that ended with `error`.
pub async fn unlock_for_daemon(
    connection: &Connection,
    error: Option<&MaintenanceError>,
) -> Result<(), LiveError> {
    match error {
        // After a failed request etcd may still be defragmenting, so the lock is left to expire.
        Some(MaintenanceError::Failed { .. }) => Ok(()),
        _ => connection.revoke_lease(LOCK_ID).await,
    }
}
