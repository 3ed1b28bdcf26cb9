//! What a recorder of history asks: the watch, and what a watch does not tell.

use super::{Connection, HEALTH_KEY, identity::nonce, read_of};
use crate::{Header, LiveError, Request, WatchStream};
use etcd_rpc::{
    AuthRoleGetRequest, AuthRoleListRequest, AuthStatusRequest, AuthUserGetRequest,
    AuthUserListRequest, LeaseTimeToLiveRequest, Streaming, WatchCreateRequest, WatchResponse,
};
use etcd_schema::{Crc32c, EtcdRelease};
use tokio::time::timeout;
use units::Revision;

/// A summary of a cluster's users and roles.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AuthFingerprint {
    /// Changes when users or roles do, and is 0 if there never were any.
    pub value: u32,
    /// Whether it also changes with a password, and when authentication is enabled or disabled.
    pub covers_passwords: bool,
}

impl AuthFingerprint {
    /// The fingerprint of a cluster or a snapshot with this auth revision.
    pub fn of_status(auth_revision: u64, is_enabled: bool) -> Self {
        let mut sum = Crc32c::default();
        if auth_revision > 1 {
            sum.update(&auth_revision.to_be_bytes());
            sum.update(&[u8::from(is_enabled)]);
        }
        Self { value: sum.value(), covers_passwords: true }
    }
}

impl Connection {
    /// Watches all keys from this revision on. A member that loses its leader ends the watch.
    pub async fn watch_all(&self, from: Revision) -> Result<WatchStream, LiveError> {
        self.watch_all_with_limit(from, usize::MAX).await
    }

    /// Like [`watch_all`](Self::watch_all), but a response above the limit is not downloaded.
    pub async fn watch_all_with_limit(
        &self,
        from: Revision,
        response_bytes_max: usize,
    ) -> Result<WatchStream, LiveError> {
        self.refuse_namespace().await?;
        let opening = WatchStream::open(self.clone(), from, response_bytes_max);
        timeout(self.command_timeout, opening)
            .await
            .map_err(|_| self.peer.silent(Request::Watch, self.command_timeout))?
    }

    pub(crate) async fn start_watch(
        &self,
        from: Revision,
        fragment: bool,
        response_bytes_max: usize,
    ) -> Result<Streaming<WatchResponse>, LiveError> {
        // A proxy merges watches of the same range, even into one that etcd has cancelled, and then
        // loses events. So this one gets a range of its own, which ends beyond any plausible key.
        let range_end = if self.is_proxy().await? {
            [&[u8::MAX; 256][..], &nonce().to_be_bytes()].concat()
        } else {
            vec![0]
        };
        let request =
            WatchCreateRequest { key: vec![0], range_end, start_revision: from.0, fragment };
        let messages = self.client.watch(request, response_bytes_max).await;
        messages.map_err(|status| self.fail_watch(status))
    }

    pub(crate) fn fail_watch(&self, status: etcd_rpc::Status) -> LiveError {
        self.peer.failed(Request::Watch, status)
    }

    /// The header of a linearizable read. No write that was acknowledged before this call has a higher revision.
    pub async fn read_agreed_header(&self) -> Result<Header, LiveError> {
        Ok(self.ask(Request::Range, read_of(HEALTH_KEY)).await?.header.into())
    }

    /// The seconds for which a lease was granted, or 0 if it is gone.
    pub async fn read_granted_ttl(&self, id: i64) -> Result<i64, LiveError> {
        Ok(self.ask(Request::LeaseTimeToLive, LeaseTimeToLiveRequest { id }).await?.granted_ttl)
    }

    /// Summarises users and roles, using only requests that every member can apply.
    pub async fn read_auth_fingerprint(&self) -> Result<AuthFingerprint, LiveError> {
        if self.can_all_apply_auth_status().await? {
            let status = self.ask(Request::AuthStatus, AuthStatusRequest {}).await?;
            return Ok(AuthFingerprint::of_status(status.auth_revision, status.enabled));
        }
        let mut sum = Crc32c::default();
        self.sum_users_and_roles(&mut sum).await?;
        Ok(AuthFingerprint { value: sum.value(), covers_passwords: false })
    }

    /// AuthStatus goes through the raft log, and etcd before 3.4.31 panics on that entry. The result
    /// is never cached, because a cluster can be rolled back to 3.4.
    async fn can_all_apply_auth_status(&self) -> Result<bool, LiveError> {
        let series = EtcdRelease::series_of(&self.status().await?.version);
        // A 3.6 member cannot run next to a 3.4 member: its own startup writes a 3.5 raft entry.
        if series >= Some((3, 6)) {
            return Ok(true);
        }
        if series < Some((3, 5)) {
            return Ok(false);
        }
        // The cluster version also accounts for members that are down or are not endpoints.
        let cluster = self.read_cluster_version().await?;
        Ok(cluster.as_deref().and_then(EtcdRelease::series_of) >= Some((3, 5)))
    }

    async fn sum_users_and_roles(&self, sum: &mut Crc32c) -> Result<(), LiveError> {
        for name in self.ask(Request::AuthStatus, AuthUserListRequest {}).await?.items {
            sum.update(&name);
            sum.update(
                &self.ask(Request::AuthStatus, AuthUserGetRequest { name }).await?.items.concat(),
            );
        }
        for role in self.ask(Request::AuthStatus, AuthRoleListRequest {}).await?.items {
            sum.update(&role);
            sum.update(
                &self.ask(Request::AuthStatus, AuthRoleGetRequest { role }).await?.items.concat(),
            );
        }
        Ok(())
    }
}
