//! What a recorder of history asks: the watch, and what a watch does not tell.

use super::{Connection, HEALTH_KEY, read_of};
use crate::{Header, LiveError, Refusal, Request, WatchStream};
use etcd_rpc::{
    AuthRoleGetRequest, AuthRoleListRequest, AuthStatusRequest, AuthUserGetRequest,
    AuthUserListRequest, Code, LeaseTimeToLiveRequest,
};
use etcd_schema::Crc32c;
use tokio::time::timeout;
use units::Revision;

impl Connection {
    /// Watches all keys from this revision on. A member that loses its leader ends the watch.
    pub async fn watch_all(&self, from: Revision) -> Result<WatchStream, LiveError> {
        let opening = async {
            let messages = self.client.watch_all(from.0).await;
            let messages = messages.map_err(|status| self.peer.failed(Request::Watch, status))?;
            WatchStream::open(self.peer.clone(), messages).await
        };
        timeout(self.command_timeout, opening)
            .await
            .map_err(|_| self.peer.silent(Request::Watch, self.command_timeout))?
    }

    /// The header of a linearizable read. No write that was acknowledged before this call has a higher revision.
    pub async fn read_agreed_header(&self) -> Result<Header, LiveError> {
        Ok(self.ask(Request::Range, read_of(HEALTH_KEY)).await?.header.into())
    }

    /// The seconds for which a lease was granted, or 0 if it is gone.
    pub async fn read_granted_ttl(&self, id: i64) -> Result<i64, LiveError> {
        Ok(self.ask(Request::LeaseTimeToLive, LeaseTimeToLiveRequest { id }).await?.granted_ttl)
    }

    /// A number that changes when users or roles do, and is 0 if there never were any. etcd 3.4 does not show a change of a
    /// password, or that authentication was switched on or off.
    pub async fn read_auth_fingerprint(&self) -> Result<u32, LiveError> {
        let mut sum = Crc32c::default();
        match self.ask(Request::AuthStatus, AuthStatusRequest {}).await {
            Ok(status) if status.auth_revision <= 1 => {}
            Ok(status) => {
                sum.update(&status.auth_revision.to_be_bytes());
                sum.update(&[u8::from(status.enabled)]);
            }
            Err(error)
                if matches!(
                    error.refusal(),
                    Some(Refusal::Other { code: Code::Unimplemented, .. })
                ) =>
            {
                self.sum_users_and_roles(&mut sum).await?;
            }
            Err(error) => return Err(error),
        }
        Ok(sum.value())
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
