//! Detects backups of different clusters under one name, which retention would prune as one.
//!
//! The cluster ID alone is not sufficient: a restore changes it, and equal StatefulSets in two
//! namespaces can have the same. A backup continues a cluster if it has the same ID, endpoint or a
//! common peer URL, unless it came from a pod in another namespace.

use crate::api::{EtcdBackupSchedule, EtcdBackupScheduleStatus};
use jiff::SignedDuration;
use kube::ResourceExt;
use repository::{BackupId, Manifest, listing::Listing, manifest::Source};
use std::{cmp::Reverse, collections::HashSet};

/// The condition that reports another cluster's backups.
pub(super) const NAME_SHARED: &str = "ClusterNameShared";

/// Its reason, unless this cluster has apparently replaced the other.
pub(super) const CONCURRENT: &str = "Concurrent";

/// How long after its last backup the other cluster may still be in use, and record history.
const IN_USE_FOR: SignedDuration = SignedDuration::from_hours(48);

/// The annotation with the backup up to which all backups count as this cluster's.
const ADOPT_ANNOTATION: &str = "lifeboat.dev/adopt-backups";

/// Where a backup came from.
struct Origin<'a> {
    backup: BackupId,
    /// The namespace of the pod that sent it, if its endpoint shows that.
    namespace: Option<&'a str>,
    /// The cluster ID, the peer URLs and the endpoint.
    traits: Vec<&'a str>,
}

impl<'a> Origin<'a> {
    /// Imported files and backups through a gRPC proxy have no reliable origin.
    fn of_manifest(manifest: &'a Manifest) -> Option<Self> {
        let etcd = Some(&manifest.etcd).filter(|etcd| !etcd.members.is_empty())?;
        let endpoint = match &manifest.source {
            Source::Live { endpoint, .. } => Some(endpoint.as_str()),
            Source::DataDir { .. } => None,
            Source::File { .. } if manifest.is_history_base() => None,
            Source::File { .. } => return None,
        };
        let peers = etcd.members.iter().flat_map(|member| &member.peer_urls);
        let traits = peers.chain(&etcd.cluster_id).map(String::as_str).collect();
        Some(Self::new(manifest.id, endpoint, traits))
    }

    fn new(backup: BackupId, endpoint: Option<&'a str>, mut traits: Vec<&'a str>) -> Self {
        // `SERVICE.NAMESPACE` of `POD.SERVICE.NAMESPACE.svc`, which all members have in common.
        let service = endpoint.and_then(|url| Some(url.rsplit_once(".svc")?.0.split_once('.')?.1));
        let namespace = service.and_then(|service| Some(service.split_once('.')?.1));
        traits.extend(service.filter(|_| namespace.is_some()).or(endpoint));
        Self { backup, namespace, traits }
    }
}

/// Backups of two clusters under one name.
pub(super) struct SharedName {
    latest: BackupId,
    /// The latest backup of another cluster than that of `latest`.
    other: BackupId,
    is_concurrent: bool,
}

impl SharedName {
    pub(super) fn find(
        listing: &Listing,
        schedule: &EtcdBackupSchedule,
        status: &EtcdBackupScheduleStatus,
    ) -> Option<Self> {
        let mut manifests: Vec<_> = listing.backups.iter().map(|it| &it.manifest).collect();
        manifests.sort_by_key(|manifest| Reverse(manifest.started));
        let adopted = schedule.annotations().get(ADOPT_ANNOTATION).and_then(|id| id.parse().ok());
        let adopted = adopted.map(BackupId::started);
        manifests.retain(|manifest| Some(manifest.id.started()) > adopted);
        let origins: Vec<_> = manifests.into_iter().filter_map(Origin::of_manifest).collect();
        Self::find_in(&origins, status.last_success_backup.as_ref().and_then(|id| id.parse().ok()))
    }

    /// `origins` has the latest first, and `own` is the schedule's last backup.
    fn find_in(origins: &[Origin<'_>], own: Option<BackupId>) -> Option<Self> {
        let latest = origins.first()?;
        let mut traits: HashSet<_> = latest.traits.iter().collect();
        let (mut namespace, mut other) = (latest.namespace, None);
        let (mut is_own_latest, mut is_interleaved) = (false, false);
        for origin in origins {
            let is_elsewhere = origin.namespace.zip(namespace).is_some_and(|(a, b)| a != b);
            if is_elsewhere || !origin.traits.iter().any(|found| traits.contains(found)) {
                other = other.or(Some(origin.backup));
                continue;
            }
            traits.extend(&origin.traits);
            namespace = namespace.or(origin.namespace);
            is_own_latest |= own == Some(origin.backup);
            is_interleaved |= other.is_some();
        }
        let (latest, other) = (latest.backup, other?);
        let is_recent = latest.started().duration_since(other.started()) < IN_USE_FOR;
        Some(Self { latest, other, is_concurrent: is_recent || is_interleaved || !is_own_latest })
    }

    pub(super) fn reason(&self) -> &'static str {
        if self.is_concurrent { CONCURRENT } else { "Earlier" }
    }

    pub(super) fn describe(&self, schedule: &EtcdBackupSchedule) -> String {
        let Self { latest, other, .. } = self;
        let (namespace, name) = (schedule.namespace().unwrap_or_default(), schedule.name_any());
        format!(
            "backups {other} and {latest} of {:?} come from different clusters, so nothing is pruned and a restore may choose the wrong one; give each cluster its own cluster.name; then, or if this cluster replaces the other, let retention prune all existing backups as this cluster's: kubectl -n {namespace} annotate etcdbackupschedule {name} {ADOPT_ANNOTATION}={latest} --overwrite",
            schedule.spec.template.spec.cluster.name
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restores_and_member_changes_continue_a_cluster_and_other_clusters_do_not() {
        // The endpoint, the cluster ID and the peer URLs.
        let a = "http://etcd-0.etcd.a.svc:2379 id1 peer1 peer2";
        let b = "http://etcd-0.etcd.b.svc:2379 id2 peer3";
        // One backup a day.
        let id =
            |index: usize| format!("{index:020}-202611{}T094000Z", 23 - index).parse().unwrap();
        for (latest_first, own, expected) in [
            (&[][..], 0, None),
            (&[a, a], 0, None),
            (&["http://10.0.0.1:2379 restored peer2", a], 0, None),
            (&["http://etcd-1.etcd.a.svc.cluster.local:2379 restored new-peer", a], 0, None),
            (&["http://x:2379 restored moved", "http://y:2379 id1 moved", a], 0, None),
            (&["http://alias.b.svc:2379 id1 peer1", a], 0, None),
            (&["http://etcd-0.etcd.b.svc:2379 id1 peer1 peer2", a], 0, Some(CONCURRENT)),
            (
                &["http://x.a.svc:2379 id1 peer1", "http://y.a.svc:2379 id2 peer2"],
                0,
                Some(CONCURRENT),
            ),
            (&[b, b, a], 1, Some("Earlier")),
            (&[b, b, a], 2, Some(CONCURRENT)),
            (&[b, b, a], 9, Some(CONCURRENT)),
            (&[a, a, b, a], 0, Some(CONCURRENT)),
        ] {
            let origins = latest_first.iter().enumerate().map(|(index, text)| {
                let mut words = text.split(' ');
                Origin::new(id(index), words.next(), words.collect())
            });
            let found = SharedName::find_in(&Vec::from_iter(origins), Some(id(own)));
            assert_eq!(found.map(|found| found.reason()), expected, "{latest_first:?}");
        }
    }
}
