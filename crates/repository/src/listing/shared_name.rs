//! Detects backups of different clusters under one name.
//!
//! The cluster ID is not sufficient: a restore can change it, and clusters with the same token and
//! peer URLs share it. A backup continues an earlier cluster if:
//!
//! * it has the same Kubernetes UID; or, if one of them has none,
//! * its revision was bumped, as by a restore, or it has the same ID, endpoint or a common peer URL.
//!
//! Loopback addresses count only on the same host, and pods only in the same namespace.
//!
//! Copies of a cluster pass these tests. `descent.rs` detects them.

use super::{
    Listing,
    descent::{Descent, IN_USE_FOR},
    is_bump,
};
use crate::{BackupId, Manifest, manifest::Source};
use advice::{Advice, advise};
use jiff::Timestamp;
use std::{fmt, net::IpAddr};
use units::Revision;

/// Backups of two clusters under one name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SharedName {
    /// The latest backup of a running cluster.
    pub latest: BackupId,
    /// The latest backup of another cluster.
    pub other: BackupId,
    /// Whether both may be in use. Otherwise the other's backups are all earlier, and have stopped.
    pub is_concurrent: bool,
}

impl SharedName {
    /// Compares backups in any order.
    pub fn find<'a>(manifests: impl IntoIterator<Item = &'a Manifest>) -> Option<Self> {
        let mut manifests = Vec::from_iter(manifests);
        if let Some((latest, other)) = Descent::trace(manifests.iter().copied()).find_rival() {
            return Some(Self { latest, other, is_concurrent: true });
        }
        manifests.sort_by_key(|manifest| (manifest.started, manifest.id));
        let (mut clusters, mut backups) = (Vec::<Origin<'_>>::new(), Vec::new());
        for manifest in manifests {
            let Some(origin) = Origin::of(manifest) else { continue };
            // A cluster with these addresses takes precedence over one that it may be a restore of.
            let known = (clusters.iter().rposition(|it| it.admits(&origin, false)))
                .or_else(|| clusters.iter().rposition(|it| it.admits(&origin, true)));
            match known {
                Some(cluster) => clusters[cluster].add(origin),
                None => clusters.push(origin),
            }
            backups.push((manifest, known.unwrap_or(clusters.len() - 1)));
        }
        let &(latest, own) = backups.last()?;
        let at = backups.iter().rposition(|(_, cluster)| *cluster != own)?;
        let other = backups[at].0;
        let is_interleaved = backups[..at].iter().any(|(_, cluster)| *cluster == own);
        let is_recent = latest.started.duration_since(other.started) < IN_USE_FOR;
        Some(Self {
            latest: latest.id,
            other: other.id,
            is_concurrent: is_recent || is_interleaved,
        })
    }

    /// Whether a backup may be the other cluster's.
    pub fn may_be_other(&self, backup: BackupId) -> bool {
        self.is_concurrent || backup.started() <= self.other.started()
    }

    /// What to do about it.
    pub fn advice(&self) -> Advice {
        advise!(
            "if etcd has lost its data, restore it first, from the last backup or history \
             before the loss and not from `latest`; otherwise give each cluster its own name; then, \
             or if this cluster replaces the other, take a backup of it and pass that to \
             `lifeboat prune --first-after-reset BACKUP`"
        )
    }
}

impl fmt::Display for SharedName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "backups {} and {} come from different clusters", self.other, self.latest)
    }
}

impl Listing {
    /// Ignores the backups before a recorded reset, and those that started up to `adopted`.
    pub fn find_shared_name(&self, adopted: Option<Timestamp>) -> Option<SharedName> {
        SharedName::find(self.list_compared(adopted))
    }

    /// The regular backups that must be kept to recognise a running copy of the cluster.
    pub(crate) fn list_evidence_of_copies(&self, adopted: Option<Timestamp>) -> Vec<BackupId> {
        let regular = self.list_compared(adopted).into_iter().filter(|it| !it.is_history_base());
        Descent::trace(regular).list_evidence()
    }

    fn list_compared(&self, adopted: Option<Timestamp>) -> Vec<&Manifest> {
        let manifests = self.backups.iter().map(|backup| &backup.manifest);
        manifests
            .filter(|it| Some(it.id.started()) > adopted && !self.began_anew_after(it.started))
            .collect()
    }
}

impl Manifest {
    /// Names the cluster that the backup was taken of, for a message.
    pub fn describe_origin(&self) -> String {
        let peers = self.etcd.members.iter().flat_map(|member| member.peer_urls.clone());
        format!(
            "the cluster with the peer URLs {:?}, backed up by host {:?}",
            Vec::from_iter(peers).join(","),
            self.host.as_deref().unwrap_or("unknown"),
        )
    }

    /// Files, stopped members and backups through a gRPC proxy have no reliable origin.
    pub(super) fn has_origin(&self) -> bool {
        self.is_of_live_cluster() && !self.etcd.members.is_empty()
    }

    /// The host that the cluster ran on, if it has only loopback addresses.
    pub fn loopback_host(&self) -> Option<&str> {
        let is_remote =
            matches!(&self.source, Source::Live { endpoint, .. } if !is_loopback(endpoint));
        let mut peers = self.etcd.members.iter().flat_map(|member| &member.peer_urls);
        self.host.as_deref().filter(|_| !is_remote && peers.all(|url| is_loopback(url)))
    }
}

/// Where the backups of one cluster came from.
struct Origin<'a> {
    /// The revision of the last one.
    revision: Revision,
    kubernetes_uid: Option<&'a str>,
    /// The namespace of the pod that sent them, if its endpoint shows that.
    namespace: Option<&'a str>,
    /// Cluster IDs, peer URLs and endpoints, each with the host if it is only unique there.
    addresses: Vec<(&'a str, Option<&'a str>)>,
}

impl<'a> Origin<'a> {
    fn of(manifest: &'a Manifest) -> Option<Self> {
        let etcd = &manifest.etcd;
        if !manifest.has_origin() {
            return None;
        }
        let peers = etcd.members.iter().flat_map(|member| &member.peer_urls);
        let host = manifest.loopback_host();
        let mut addresses: Vec<_> = peers.chain(&etcd.cluster_id).map(|it| (&**it, host)).collect();
        let mut namespace = None;
        if let Source::Live { endpoint, .. } = &manifest.source {
            // `SERVICE.NAMESPACE` of `POD.SERVICE.NAMESPACE.svc`, which all members have in common.
            let service = endpoint.rsplit_once(".svc").and_then(|(pod, _)| pod.split_once('.'));
            let service = service.map(|(_, service)| service).filter(|it| it.contains('.'));
            namespace = service.and_then(|it| it.split_once('.')).map(|(_, namespace)| namespace);
            // On every kubeadm host, the endpoint is 127.0.0.1.
            if !is_loopback(endpoint) {
                addresses.push((service.unwrap_or(endpoint), None));
            } else if let Some(host) = &manifest.host {
                addresses.push((endpoint, Some(host)));
            }
        }
        let kubernetes_uid = etcd.kubernetes_uid.as_deref();
        Some(Self { revision: etcd.revision, kubernetes_uid, namespace, addresses })
    }

    fn admits(&self, later: &Self, may_be_restored: bool) -> bool {
        if differ(self.namespace, later.namespace) {
            return false;
        }
        if let Some((own, other)) = self.kubernetes_uid.zip(later.kubernetes_uid) {
            return own == other;
        }
        let is_known = |(address, host): &(&str, Option<&str>)| {
            self.addresses.iter().any(|own| own.0 == *address && !differ(own.1, *host))
        };
        later.addresses.iter().any(is_known)
            || may_be_restored && is_bump(self.revision, later.revision)
    }

    fn add(&mut self, later: Self) {
        self.revision = later.revision;
        self.kubernetes_uid = self.kubernetes_uid.or(later.kubernetes_uid);
        self.namespace = self.namespace.or(later.namespace);
        for address in later.addresses {
            // An address whose host is now known no longer matches on every host.
            self.addresses.retain(|own| own.0 != address.0 || differ(own.1, address.1));
            self.addresses.push(address);
        }
    }
}

fn differ(first: Option<&str>, second: Option<&str>) -> bool {
    first.zip(second).is_some_and(|(first, second)| first != second)
}

fn is_loopback(url: &str) -> bool {
    let address = url.split_once("://").map_or(url, |(_, address)| address);
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    url.starts_with("unix")
        || host == "localhost"
        || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback() || ip.is_unspecified())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// One backup a day, the oldest first. Each text has the endpoint, the cluster ID, a peer URL,
    /// and optional words: `conflict`, or `NAME=VALUE`.
    fn daily(texts: &[impl AsRef<str>]) -> Vec<Manifest> {
        let mut manifests: Vec<Manifest> = Vec::new();
        for (day, text) in texts.iter().enumerate() {
            let previous = manifests.last().map(|it| it.id);
            manifests.push(backup(day, text.as_ref(), previous));
        }
        manifests
    }

    fn backup(day: usize, text: &str, previous: Option<BackupId>) -> Manifest {
        let words: Vec<_> = text.split(' ').collect();
        let value = |name: &str| words.iter().find_map(|word| word.strip_prefix(name));
        let number = |name: &str| value(name).map(|it| it.parse::<u64>().unwrap());
        let revision =
            number("billions=").unwrap_or(0) * 1_000_000_000 + number("at=").unwrap_or(5);
        let at: Timestamp = format!("2026-11-{}T09:40:00Z", 10 + day).parse().unwrap();
        serde_json::from_value(json!({
            "format": 1, "id": BackupId::new(revision, at), "cluster": "prod", "fence": 1, "tool": "a test",
            "source": {"kind": "live", "endpoint": words[0], "member_id": "1", "member_name": "m"},
            "started": at, "finished": at, "host": value("host="), "previous": previous,
            "conflicts_with": value("conflict").and(previous),
            "etcd": {
                "cluster_id": words[1], "kubernetes_uid": value("uid="), "revision": revision,
                "members": [{"id": "1", "name": "m", "peer_urls": [words[2]]}],
                "compact_revision": 0, "hash": 1, "total_key": 1, "live_keys": 1,
                "hash_kv": {"hash": 1, "compact_revision": 0}, "doubt": value("doubt="),
            },
            "db": {"bytes": 1, "sha256": "00"},
            "object": {"name": "db.zst", "bytes": 1, "sha256": "00"},
            "compression": {"format": "zstd", "level": 1, "frame_bytes": 1},
            "verification": {"at": at, "digest": true, "tree": true, "hash_kv": true},
        }))
        .unwrap()
    }

    /// Backups with the same addresses and Kubernetes UID. Each word is a revision, after a `+` for
    /// each bump. `!` marks a conflict with the previous backup, `?` a member that was behind, and
    /// `*` another cluster ID.
    fn copies(words: &str) -> Vec<Manifest> {
        let describe = |word: &str| {
            let pick = |sign: char, text: &'static str| if word.contains(sign) { text } else { "" };
            format!(
                "http://x:2379 id{} peer uid=u billions={} at={} {} {}",
                pick('*', "2"),
                word.matches('+').count(),
                word.trim_matches(|it: char| !it.is_ascii_digit()),
                pick('!', "conflict"),
                pick('?', "doubt=behind"),
            )
        };
        daily(&Vec::from_iter(words.split(' ').map(describe)))
    }

    #[test]
    fn lines_of_descent_that_alternate_are_two_clusters() {
        for (case, backups, is_shared) in [
            ("one cluster", "10 10 20 30", false),
            ("members that were behind", "10 9? 20 19? 30", false),
            ("a restore", "10 20 +10 +20", false),
            ("two restores", "10 +10 +20 ++20 ++30", false),
            ("two restores of one file", "10 +10 +20 +10 +30", false),
            ("two rebuilds", "100 2 50 2 60", false),
            ("a rebuild that passes the old revision", "100 2 50 150 200", false),
            ("a rollback", "10 +10 +20 20 30", false),
            ("two rollbacks", "10 +10 20 ++10 30", false),
            ("a rollback, then a restore", "10 +10 20 ++10 ++20", false),
            ("other data, from a rebuild or a twin", "10 20!", true),
            ("it was a rebuild", "10 20! 30", false),
            ("two such rebuilds", "10 20! 30 40! 50", false),
            ("a restored copy", "10 +10 20 +20", true),
            ("a restored copy, in changing order", "10 +10 +20 20 30 +30", true),
            ("a restored copy that is first twice", "10 +10 20 +20 +30", true),
            ("the copy has stopped", "10 +10 20 +20 30 40 50", false),
            ("twins whose revisions differ", "100 50 110 60", true),
            ("twins whose hashes differ", "10 11! 12! 13! 14", true),
            ("idle twins", "10 10! 10! 10! 10", true),
            ("twins with two cluster IDs", "10 20* 30 40*", true),
        ] {
            let found = SharedName::find(&copies(backups)).map(|it| it.is_concurrent);
            assert_eq!(found, is_shared.then_some(true), "{case}: {backups}");
        }
    }

    #[test]
    fn recent_changes_of_line_are_evidence() {
        let cases: [(&str, &[usize]); _] = [
            ("10 20 30", &[]),
            ("10 20 +10 +20", &[1]),
            ("10 20 +10 +20 +30", &[]),
            ("10 +10 20", &[0, 1]),
            ("10 20! 30", &[0, 1]),
        ];
        for (backups, expected) in cases {
            let manifests = copies(backups);
            let expected = Vec::from_iter(expected.iter().map(|at| manifests[*at].id));
            assert_eq!(Descent::trace(&manifests).list_evidence(), expected, "{backups}");
        }
    }

    #[test]
    fn restores_and_member_changes_continue_a_cluster_and_other_clusters_do_not() {
        let (one, concurrent, earlier) = (None, Some(true), Some(false));
        let a = "http://etcd-0.etcd.a.svc:2379 id1 peer1";
        let b = "http://etcd-0.etcd.b.svc:2379 id2 peer2";
        let default =
            |more: &str| format!("http://127.0.0.1:2379 cdf8 http://localhost:2380 {more}");
        let (old, here, there) = (default(""), default("host=h1"), default("host=h2"));
        let kubeadm = "https://127.0.0.1:2379 id1 https://10.0.0.1:2380 host=h1";
        let (first, twin) = (format!("{kubeadm} uid=u1"), format!("{kubeadm} uid=u2"));
        let [second, third, replaced] = [2, 3, 4]
            .map(|it| format!("https://127.0.0.1:2379 id1 https://10.0.0.{it}:2380 host=h{it}"));
        let (plain, restored) = ("http://x:2379 id1 peer1", "http://y:2379 id2 peer2 billions=1");
        let cases: [(&[&str], _); _] = [
            (&[], one),
            (&[a, a], one),
            (&[a, "http://10.0.0.1:2379 restored peer1"], one),
            (&[a, "http://etcd-1.etcd.a.svc.cluster.local:2379 restored new-peer"], one),
            (&[a, "http://y:2379 id1 moved", "http://x:2379 restored moved"], one),
            (&[a, "http://alias.b.svc:2379 id1 peer1"], one),
            (&[a, "http://etcd-0.etcd.b.svc:2379 id1 peer1"], concurrent),
            (&["http://y.a.svc:2379 id2 peer2", "http://x.a.svc:2379 id1 peer1"], concurrent),
            (&[a, b, b], earlier),
            (&[a, b, a, a], concurrent),
            // Default addresses give every cluster the same ID.
            (&[&old, &here, &here], one),
            (&[&old, &here, &there], concurrent),
            (&[&here, &default("host=h2 billions=1")], one),
            (&[&here, &default("host=h1 conflict")], concurrent),
            (&["http://db:2379 cdf8 http://localhost:2380 host=h2", &here], one),
            // A copied config file has the same endpoint.
            (&[kubeadm, "https://127.0.0.1:2379 id2 https://10.0.0.2:2380 host=h2"], concurrent),
            (&[kubeadm, "https://127.0.0.1:2379 id1 https://10.0.0.2:2380 host=h2"], one),
            (&[&first, kubeadm, &twin], concurrent),
            (&[&first, "https://127.0.0.1:2379 id2 https://10.0.0.2:2380 host=h2 uid=u1"], one),
            // Three hosts of one cluster, one of which is then replaced.
            (&[kubeadm, &second, &third, kubeadm, &second, &replaced, kubeadm], one),
            // A restore on other hosts, and its rollback.
            (&[plain, restored], one),
            (&[plain, restored, plain], one),
            (&[restored, plain], concurrent),
            (&[restored, plain, restored], concurrent),
        ];
        for (backups, expected) in cases {
            let manifests = daily(backups);
            assert_eq!(
                SharedName::find(&manifests).map(|it| it.is_concurrent),
                expected,
                "{backups:?}"
            );
        }
    }
}
