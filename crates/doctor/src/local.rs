//! How a member is set up on its host.

use etcd_live::TlsOptions;
use recover::{
    discover::{HostEtcd, visit_this_host},
    spec::{ResolvedHost, Service},
};
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

/// A member's settings, as far as they are known. Paths are those of its host.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct LocalMember {
    pub(crate) name: Option<String>,
    pub(crate) data_dir: Option<PathBuf>,
    pub(crate) wal_dir: Option<PathBuf>,
    /// `USER:GROUP` of the service.
    pub(crate) owner: Option<String>,
    pub(crate) service: Option<Service>,
    /// The version of the binary that would be started: `3.5.16`, or only `3.5`.
    pub(crate) version: Option<String>,
    /// Client URLs to try, in order.
    pub(crate) client_urls: Vec<String>,
    /// The peer URLs that it is configured to advertise.
    pub(crate) peer_urls: Vec<String>,
    /// The CA, certificate and key of a client on its host.
    pub(crate) client_tls: recover::spec::ClientCertificates,
}

impl LocalMember {
    /// Only a data directory is known.
    pub(crate) fn of_directory(data_dir: &Path, wal_dir: Option<&Path>) -> Self {
        let (data_dir, wal_dir) = (Some(data_dir.to_owned()), wal_dir.map(Path::to_owned));
        Self { data_dir, wal_dir, ..Self::default() }
    }

    /// As a cluster file describes it.
    pub(crate) fn of_host(host: &ResolvedHost) -> Self {
        let member = host.member.clone().unwrap_or_default();
        Self {
            name: Some(member.name),
            owner: host.owner.as_ref().map(ToString::to_string),
            service: Some(host.service.clone()),
            client_urls: member.client_urls,
            peer_urls: member.peer_urls,
            client_tls: host.certificates.clone(),
            ..Self::of_directory(&host.data_dir, host.wal_dir.as_deref())
        }
    }

    /// Finds the etcds of this host, running or not.
    pub(crate) async fn discover() -> Vec<Self> {
        let report = visit_this_host().await;
        report.etcd.iter().chain(&report.others).chain(&report.ignored).map(Self::of_etcd).collect()
    }

    /// Adds what this host knows about the etcd with this data directory.
    pub(crate) async fn complete(self) -> Self {
        self
    }

    fn of_etcd(etcd: &HostEtcd) -> Self {
        Self {
            name: Some(etcd.config.name().to_owned()),
            data_dir: etcd.data_dir.clone(),
            wal_dir: etcd.wal_dir.clone(),
            owner: etcd.owner.clone(),
            service: etcd.service.clone(),
            version: etcd.version.clone(),
            client_urls: etcd.config.client_urls(),
            peer_urls: etcd.config.peer_urls(),
            client_tls: etcd.certificates.clone().unwrap_or_default(),
        }
    }

    pub(crate) fn tls_options(&self) -> TlsOptions {
        let tls = self.client_tls.clone();
        let identity = tls.cert.zip(tls.key).map(|(cert, key)| etcd_live::Identity { cert, key });
        TlsOptions { ca: tls.ca, identity, ..TlsOptions::default() }
    }
}
