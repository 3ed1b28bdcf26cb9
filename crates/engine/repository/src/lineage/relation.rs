//! Relates two observations of a cluster.

use super::{DataProfile, KeyCounts, RestoreOrigin, profile::Overlap};
use crate::{Manifest, manifest::Source};
use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use units::Revision;

/// Half of the default revision bump. No cluster writes that much between two backups.
const BUMP_MIN: u64 = 500_000_000;

/// Fewer keys can match those of an emptied etcd by chance.
const SURVIVORS_MIN: usize = 3;

/// etcd before 3.5.3 can save its raft index a little ahead of its data.
pub const INDEX_TOLERANCE: u64 = 3;

/// A restore starts with a few raft entries, which can outnumber the revisions of fewer keys.
const RESTORED_KEYS_MIN: u64 = 20;

/// Returns true if only the revision bump of a restore explains the step.
pub fn is_bump(from: Revision, to: Revision) -> bool {
    to > from && to.writes_since(from) >= BUMP_MIN
}

/// What is known of a cluster at one moment. Each source leaves empty what it does not show.
#[derive(Clone, Debug, Default)]
pub struct Observation<'a> {
    /// The latest revision.
    pub revision: Revision,
    /// The cluster ID. A restore can change it, and clusters with equal settings share it.
    pub cluster_id: Option<&'a str>,
    /// The IDs of the members.
    pub members: Vec<&'a str>,
    /// The UID of the `kube-system` namespace, which is random and survives a restore.
    pub kubernetes_uid: Option<&'a str>,
    /// The number of keys.
    pub keys: Option<KeyCounts>,
    /// A sample of the keys.
    pub profile: Option<&'a DataProfile>,
    /// The members' peer URLs.
    pub peer_urls: Vec<&'a str>,
    /// The endpoint that was queried.
    pub endpoint: Option<&'a str>,
    /// The name of the host that queried it.
    pub host: Option<&'a str>,
}

/// How a later observation relates to an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Relation {
    /// Only writes lie between them.
    Continues,
    /// Somebody restored the cluster.
    Restored,
    /// The cluster returned to an earlier state of its data.
    RolledBack,
    /// The cluster has other data at the same addresses.
    Reset,
    /// They are of two clusters.
    AnotherCluster,
    /// Something has changed, and nothing shows that the data continues.
    #[serde(other)]
    Unknown,
}

/// What shows a [`Relation`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Evidence {
    /// The revision rose, fell or was bumped.
    Revision,
    /// The HashKV at the earlier revision.
    Hash,
    /// The samples of the keys.
    Keys,
    /// The raft index, compared with the revision.
    RaftIndex,
    /// The changes that history has recorded.
    History,
    /// The UID of the `kube-system` namespace.
    KubernetesUid,
    /// The cluster ID or the member IDs.
    ClusterId,
    /// What a restore has recorded in the database.
    RestoreOrigin,
    /// Peer URLs and endpoints.
    Address,
    /// The host name, of an etcd that has only loopback addresses.
    Host,
    /// The observations have nothing that can be compared.
    #[serde(other)]
    Missing,
}

/// Relates two observations. `same_hash` is whether the later cluster has the earlier HashKV at the
/// earlier revision, if that is known.
pub fn relate(
    earlier: &Observation<'_>,
    later: &Observation<'_>,
    same_hash: Option<bool>,
) -> (Relation, Evidence) {
    let same_id = earlier.has_id_of(later);
    let same_uid = compare(earlier.kubernetes_uid, later.kubernetes_uid);
    let same_place = same_id == Some(true) || earlier.has_address_of(later);
    if compare(earlier.find_namespace(), later.find_namespace()) == Some(false) {
        return (Relation::AnotherCluster, Evidence::Address);
    }
    if same_uid == Some(false) {
        let relation = if same_place { Relation::Reset } else { Relation::AnotherCluster };
        return (relation, Evidence::KubernetesUid);
    }
    if is_bump(earlier.revision, later.revision) {
        return (Relation::Restored, Evidence::Revision);
    }
    if later.was_restored_since(earlier, same_id) {
        return (Relation::Restored, Evidence::RestoreOrigin);
    }

    let sampled = earlier.compare_keys(later);
    let keys = sampled.unwrap_or_default();
    let descends = keys.shows_descent();
    let (has_fallen, has_lost_most) =
        (later.revision < earlier.revision, later.lacks_most_of(earlier));
    let is_related = same_uid == Some(true) || keys.common > keys.foreign;
    let is_reset = !is_related && (sampled.is_some() || has_lost_most);
    let loss = if is_reset { Relation::Reset } else { Relation::RolledBack };
    match same_id {
        None if !descends && same_uid.is_none() => (Relation::Unknown, Evidence::Missing),
        Some(false) if !same_place && same_uid.is_none() => {
            (Relation::AnotherCluster, Evidence::Address)
        }
        // Data gets new IDs only by a restore, here with another tool.
        Some(false) => {
            let has_data = same_uid == Some(true)
                || descends
                || keys.unchanged > keys.foreign
                || sampled.is_none() && !has_fallen;
            let evidence = if has_fallen { Evidence::Revision } else { Evidence::ClusterId };
            let is_empty = has_fallen && later.revision <= Revision::FIRST;
            if has_lost_most || is_empty || is_bump(later.revision, earlier.revision) {
                (loss, evidence)
            } else if has_data && same_uid.is_none() && later.may_have_written_all(earlier) {
                // Keys of the same lengths that are written in the same order have the same sample.
                (Relation::Unknown, Evidence::ClusterId)
            } else if has_data && same_place && later.has_restore_of(earlier) {
                // Lifeboat's restore chose the earlier ID. A start script that reverts to its own
                // snapshot returns to the configured one, so the change shows no intent.
                (if has_fallen { loss } else { Relation::Unknown }, evidence)
            } else if has_data {
                (Relation::Restored, Evidence::ClusterId)
            } else {
                (if sampled.is_some() { loss } else { Relation::Unknown }, evidence)
            }
        }
        _ if has_fallen => (loss, Evidence::Revision),
        _ if same_hash == Some(false) => (loss, Evidence::Hash),
        _ if keys.contradictions > 0 => (loss, Evidence::Keys),
        _ if same_hash == Some(true) => (Relation::Continues, Evidence::Hash),
        _ if later.has_shorter_log_than(earlier) => (loss, Evidence::RaftIndex),
        _ if descends && (!has_lost_most || keys.survivors >= SURVIVORS_MIN) => {
            (Relation::Continues, Evidence::Keys)
        }
        _ if same_uid == Some(true) => (Relation::Continues, Evidence::KubernetesUid),
        _ if sampled.is_some() && has_lost_most => (Relation::Unknown, Evidence::Keys),
        _ if sampled.is_none() && earlier.is_on_other_host(later) => {
            (Relation::Unknown, Evidence::Host)
        }
        _ => (Relation::Continues, Evidence::Revision),
    }
}

impl<'a> Observation<'a> {
    /// What a backup shows.
    pub fn of(manifest: &'a Manifest) -> Self {
        let etcd = &manifest.etcd;
        let peer_urls = etcd.members.iter().flat_map(|member| &member.peer_urls);
        Self {
            revision: etcd.revision,
            cluster_id: etcd.cluster_id.as_deref(),
            members: etcd.members.iter().map(|member| member.id.as_str()).collect(),
            kubernetes_uid: etcd.kubernetes_uid.as_deref(),
            keys: Some(etcd.count_keys()),
            profile: etcd.profile.as_ref(),
            peer_urls: peer_urls.map(String::as_str).collect(),
            endpoint: match &manifest.source {
                Source::Live { endpoint, .. } => Some(endpoint),
                Source::File { .. } | Source::DataDir { .. } => None,
            },
            host: manifest.host.as_deref(),
        }
    }

    pub(super) fn compare_keys(&self, later: &Self) -> Option<Overlap> {
        self.profile?.compare(self.revision, later.profile?)
    }

    pub(super) fn lacks_most_of(&self, earlier: &Self) -> bool {
        self.keys.zip(earlier.keys).is_some_and(|(own, earlier)| own.lacks_most_of(earlier))
    }

    /// Whether both have the same cluster ID, and have been through the same restore or none.
    pub(super) fn has_origin_of(&self, other: &Self) -> bool {
        self.has_id_of(other) == Some(true) && self.restore() == other.restore()
    }

    /// Whether both have been through the same restore by Lifeboat.
    fn has_restore_of(&self, other: &Self) -> bool {
        self.restore().is_some() && self.restore() == other.restore()
    }

    fn restore(&self) -> Option<RestoreOrigin> {
        self.profile?.restore
    }

    /// Whether the members have moved to other addresses or hosts.
    pub(super) fn has_moved_from(&self, earlier: &Self) -> bool {
        overlap(&self.peer_urls, &earlier.peer_urls) == Some(false)
            || self.is_on_other_host(earlier)
    }

    /// The host that the cluster ran on, if it has only loopback addresses.
    pub(super) fn find_loopback_host(&self) -> Option<&'a str> {
        self.host.filter(|_| self.peer_urls.iter().chain(&self.endpoint).all(|it| is_loopback(it)))
    }

    /// The raft entries that have created no revision, such as elections and compactions. Each
    /// revision takes an entry, so this never falls. `None` after a restore that restarted the log.
    fn count_other_entries(&self) -> Option<u64> {
        // A file that was built from history does not have the index of its revision.
        let index = self.endpoint.and(self.profile)?.raft_index?;
        index.checked_sub(self.revision.to_unsigned())
    }

    fn has_shorter_log_than(&self, earlier: &Self) -> bool {
        let counts = self.count_other_entries().zip(earlier.count_other_entries());
        // Without a later write, a member of etcd 3.4 may not have saved its index.
        self.revision > earlier.revision
            && counts.is_some_and(|(own, earlier)| own.saturating_add(INDEX_TOLERANCE) < earlier)
    }

    /// Whether its raft log is long enough for all its revisions, so that it need not be a restore.
    fn may_have_written_all(&self, earlier: &Self) -> bool {
        self.count_other_entries().is_some()
            && earlier.keys.is_some_and(|counts| counts.keys >= RESTORED_KEYS_MIN)
    }

    fn is_on_other_host(&self, other: &Self) -> bool {
        compare(self.find_loopback_host(), other.find_loopback_host()) == Some(false)
    }

    fn has_id_of(&self, other: &Self) -> Option<bool> {
        compare(self.cluster_id, other.cluster_id)
            .or_else(|| overlap(&self.members, &other.members))
    }

    fn has_address_of(&self, other: &Self) -> bool {
        let endpoint = |it: &Self| it.find_service().or(it.endpoint);
        // On every kubeadm host, the endpoint is 127.0.0.1.
        let is_unique =
            !self.endpoint.is_some_and(is_loopback) || compare(self.host, other.host) == Some(true);
        overlap(&self.peer_urls, &other.peer_urls) == Some(true)
            || is_unique && compare(endpoint(self), endpoint(other)) == Some(true)
    }

    /// `SERVICE.NAMESPACE` of `POD.SERVICE.NAMESPACE.svc`, which all members have in common.
    fn find_service(&self) -> Option<&'a str> {
        let (pod, _) = self.endpoint?.rsplit_once(".svc")?;
        pod.split_once('.').map(|(_, service)| service).filter(|service| service.contains('.'))
    }

    fn find_namespace(&self) -> Option<&'a str> {
        self.find_service()?.split_once('.').map(|(_, namespace)| namespace)
    }

    /// Under one cluster ID, the record of an earlier restore comes from an old disk.
    fn was_restored_since(&self, earlier: &Self, same_id: Option<bool>) -> bool {
        let Some((own, earlier)) = self.profile.zip(earlier.profile) else { return false };
        own.restore.is_some_and(|own| {
            earlier.restore.is_none_or(|it| own != it && (own.to > it.to || same_id == Some(false)))
        })
    }
}

fn compare(first: Option<&str>, second: Option<&str>) -> Option<bool> {
    first.zip(second).map(|(first, second)| first == second)
}

fn overlap(first: &[&str], second: &[&str]) -> Option<bool> {
    (!first.is_empty() && !second.is_empty()).then(|| first.iter().any(|it| second.contains(it)))
}

/// Whether the URL leads to the machine that uses it.
pub fn is_loopback(url: &str) -> bool {
    let address = url.split_once("://").map_or(url, |(_, address)| address);
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    url.starts_with("unix")
        || host == "localhost"
        || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback() || ip.is_unspecified())
}
