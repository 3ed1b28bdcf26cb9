//! Queries the running cluster.

use crate::SetupError;
use etcd_live::{Connector, Endpoint, LiveError, Member, Refusal};
use hosts::discover::remote_host_of_url;
use repository::manifest;
use units::Revision;

/// The running cluster, as one member reports it.
#[derive(Clone, Debug, Default)]
pub(crate) struct LiveCluster {
    pub(crate) id: String,
    pub(crate) revision: Revision,
    pub(crate) version: String,
    pub(crate) has_v2_keys: bool,
    /// Empty through a gRPC proxy.
    pub(crate) members: Vec<Member>,
    /// The endpoint that responded, then one for each other member.
    pub(crate) endpoints: Vec<String>,
}

impl LiveCluster {
    /// Queries the first endpoint that responds. If none does, returns the error of the first.
    pub(crate) async fn query(
        connector: &Connector,
        endpoints: &[Endpoint],
    ) -> Result<Self, SetupError> {
        let mut first_error = None;
        for endpoint in endpoints {
            match Self::query_member(connector, endpoint).await {
                Ok(cluster) => return Ok(cluster),
                Err(error) => _ = first_error.get_or_insert(error),
            }
        }
        Err(first_error.unwrap_or(LiveError::NoEndpoints).into())
    }

    /// Whether a snapshot's member list has one of this cluster's members. A restore changes their
    /// IDs, and a move changes their URLs.
    pub(crate) fn has_member_of(&self, listed: &[manifest::Member]) -> bool {
        self.members.iter().any(|own| {
            listed.iter().any(|other| {
                other.id == own.id.to_string()
                    || other.peer_urls.iter().any(|url| own.peer_urls.contains(url))
            })
        })
    }

    async fn query_member(connector: &Connector, endpoint: &Endpoint) -> Result<Self, LiveError> {
        let connection = connector.connect(endpoint).await?;
        let status = connection.etcd_status().await?;
        // The status needs neither a login nor a leader, so only the service would notice these.
        if let Err(error) = connection.health().await
            && matches!(
                error.refusal(),
                Some(Refusal::UserWanted | Refusal::UnknownUser | Refusal::NoLeader)
            )
        {
            return Err(error);
        }
        let list = connection.members().await?;
        let members = if list.lists_proxies() { Vec::new() } else { list.members };
        let others = members.iter().filter(|member| member.id != status.header.member_id);
        let others =
            others.filter_map(|member| member.client_urls.iter().find(|url| is_remote(url)));
        Ok(Self {
            id: status.header.cluster_id.to_string(),
            revision: status.header.revision,
            has_v2_keys: connection.has_v2_keys(&status).await,
            version: status.version,
            endpoints: [endpoint.to_string()].into_iter().chain(others.cloned()).collect(),
            members,
        })
    }
}

/// Returns false for a loopback URL, which every member of k0s advertises.
fn is_remote(url: &str) -> bool {
    remote_host_of_url(url).is_some()
}
