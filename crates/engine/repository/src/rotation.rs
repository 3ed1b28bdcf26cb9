//! Decides which of two sets of recipients is the newer one, after a key rotation on some hosts.
//!
//! Each manifest passes on the order in which the hosts started to use their keys, so the order
//! survives pruning and `rekey`, depends on no clock, and is the same for every host.
//!
//! **Invariant:** the order only ranks a host's own recipients. Nothing is ever encrypted to a key
//! from it, because whoever can write to the store could add one.

use crate::{BackupId, Manifest, lineage::IN_USE_FOR, listing::Listing};
use jiff::Timestamp;
use std::{
    cmp::{Ordering, Reverse},
    collections::BTreeSet,
};

/// A key that has dropped out of the order counts as new.
const KEYS_MAX: usize = 64;

impl Manifest {
    fn recipients(&self) -> &[String] {
        self.encryption.as_ref().map_or(&[][..], |it| &it.recipients[..])
    }

    /// The keys that were used under the cluster's name up to this backup, oldest first.
    pub(crate) fn list_used_keys(&self) -> &[String] {
        if self.key_order.is_empty() { self.recipients() } else { &self.key_order[..] }
    }

    /// Whether there was a sign of another cluster in the two days up to the previous backup.
    fn may_share_name(&self) -> bool {
        let previous = self.previous.map_or(self.started, BackupId::started);
        self.other_cluster.is_some_and(|id| previous.duration_since(id.started()) < IN_USE_FOR)
    }

    /// Continues the order of the `last` backup. Only recipients from a config file are added: a
    /// single backup for another key is not a rotation.
    pub fn inherit_key_order(&mut self, last: &Self, is_configured: bool) {
        let mut order = last.list_used_keys().to_vec();
        for key in self.recipients() {
            if is_configured && !order.contains(key) {
                order.push(key.clone());
            }
        }
        let order = order.split_off(order.len().saturating_sub(KEYS_MAX));
        self.key_order = if order == self.recipients() { Vec::new() } else { order };
    }

    /// Whether `own` recipients are older (`Less`) or newer than this backup's, or share a key with
    /// them. `None` if they cannot be compared.
    pub fn compare_keys(&self, own: &[String]) -> Option<Ordering> {
        // Another cluster's keys must not stop this cluster's backups.
        if own.is_empty() || self.recipients().is_empty() || self.may_share_name() {
            return None;
        }
        let rank = |keys: &[String]| self.list_used_keys().iter().rposition(|it| keys.contains(it));
        let Some(own_rank) = rank(own) else { return Some(Ordering::Greater) };
        if self.recipients().iter().any(|key| own.contains(key)) {
            return Some(Ordering::Equal);
        }
        Some(own_rank.cmp(&rank(self.recipients())?))
    }

    /// If this is the last backup: whether `host` must leave the backups to the host that created
    /// it, because that has newer recipients and was still active at `since`.
    pub fn supersedes(&self, host: &str, own: &[String], since: Timestamp) -> bool {
        self.compare_keys(own) == Some(Ordering::Less)
            && self.host.as_deref() != Some(host)
            && self.finished >= since
    }
}

impl Listing {
    /// Finds another host's latest backup, of any age, whose recipients have replaced `own`.
    pub fn find_newer_keys(&self, host: &str, own: &[String]) -> Option<&Manifest> {
        // This host cannot authenticate the backups of a newer key.
        let mut manifests: Vec<_> = self.list_all().map(|backup| &backup.manifest).collect();
        manifests.sort_by_key(|manifest| Reverse(manifest.finished));
        let mut hosts = BTreeSet::from([Some(host.to_owned())]);
        manifests.into_iter().find(|manifest| {
            hosts.insert(manifest.host.clone())
                && manifest.compare_keys(own) == Some(Ordering::Less)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn keys(letters: &str) -> Vec<String> {
        letters.chars().map(String::from).collect()
    }

    /// Each word is a backup by host `a`, with a letter for each recipient. After `!`, they come
    /// from flags. After `=`, the previous backup is rekeyed to them.
    fn find_last(backups: &str) -> Manifest {
        let (at, mut last) = (Timestamp::UNIX_EPOCH, None::<Manifest>);
        for word in backups.split(' ') {
            let mut next: Manifest = serde_json::from_value(json!({
                "format": 1, "id": BackupId::new(1, at), "cluster": "prod", "fence": 1, "tool": "",
                "source": {"kind": "file", "path": "f"}, "started": at, "finished": at, "host": "a",
                "etcd": {
                    "revision": 1, "compact_revision": 0, "hash": 1, "total_key": 1, "live_keys": 1,
                    "hash_kv": {"hash": 1, "compact_revision": 0},
                },
                "db": {"bytes": 1, "sha256": "00"},
                "object": {"name": "db.zst.age", "bytes": 1, "sha256": "00"},
                "compression": {"format": "zstd", "level": 1, "frame_bytes": 1},
                "encryption": {"format": "age", "recipients": keys(word.trim_matches(['!', '=']))},
                "verification": {"at": at, "digest": true, "tree": true, "hash_kv": true},
            }))
            .unwrap();
            if let Some(last) = &last {
                next.inherit_key_order(last, !word.starts_with(['!', '=']));
            }
            last = Some(next);
        }
        last.unwrap()
    }

    #[test]
    fn keys_are_ranked_by_their_first_use() {
        let [older, shared, newer] = [Ordering::Less, Ordering::Equal, Ordering::Greater].map(Some);
        for (backups, own, expected) in [
            ("o o", "o", shared),
            ("o o", "n", newer),
            ("o n n", "o", older),
            ("o n n", "", None),
            // A backup with the old key does not make that key the newer one.
            ("o n o", "n", newer),
            ("o n o n", "o", older),
            // Rotating back.
            ("o n o", "o", shared),
            // A staged rotation.
            ("o on", "o", shared),
            ("o on n", "on", shared),
            ("o on n", "o", older),
            // Only a configured host starts a rotation.
            ("o !x", "o", None),
            ("o =n", "o", None),
            ("o =n", "n", newer),
            ("o =n n", "o", older),
            ("o n =n", "o", older),
            ("o n !x n", "o", older),
        ] {
            assert_eq!(find_last(backups).compare_keys(&keys(own)), expected, "{backups}: {own}");
        }
        assert!(find_last("o o").key_order.is_empty());
    }

    #[test]
    fn only_another_active_host_of_the_same_cluster_supersedes() {
        let (mut last, old) = (find_last("o n"), keys("o"));
        assert!(last.supersedes("b", &old, last.finished));
        assert!(!last.supersedes("a", &old, last.finished));
        assert!(!last.supersedes("b", &old, Timestamp::MAX));
        last.other_cluster = Some(last.id);
        assert!(!last.supersedes("b", &old, last.finished));
        last.other_cluster = Some(BackupId::new(1, last.started - IN_USE_FOR));
        assert!(last.supersedes("b", &old, last.finished));
    }
}
