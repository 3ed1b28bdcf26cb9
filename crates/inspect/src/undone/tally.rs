//! Counts the keys that changed since a revision, and names the nodes, volumes and namespaces.

use super::{ObjectNames, UndoneChanges};
use etcd_schema::KeyValue;
use history::{ChangeVisitor, DatedChange};
use kube_objects::{Encoding, find_prefixes};
use std::{
    collections::{BTreeMap, HashMap},
    hash::{BuildHasher, RandomState},
    sync::{Arc, Mutex},
};
use units::Revision;

/// Revisions are counted until this many keys have changed, which takes about 9 MiB.
const CHANGED_KEYS_MAX: usize = 400_000;

const NODES: &str = "minions";
const VOLUMES: &str = "persistentvolumes";
const NAMESPACES: &str = "namespaces";

/// Whether a key existed at the point, and whether it exists in the later state.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Presence {
    before: bool,
    after: bool,
}

const CREATED: Presence = Presence { before: false, after: true };
const MODIFIED: Presence = Presence { before: true, after: true };
const DELETED: Presence = Presence { before: true, after: false };

/// The keys that look like those of nodes, volumes or namespaces.
#[derive(Default)]
struct Candidates(BTreeMap<String, Presence>);

impl Candidates {
    fn set(&mut self, kv: &KeyValue<'_>, presence: Presence) {
        let Some(key) = str::from_utf8(kv.key).ok().filter(|key| split(key).is_some()) else {
            return;
        };
        // Deletions and reads of keys only have no value to check.
        if !presence.before && !presence.after {
            self.0.remove(key);
        } else if kv.value.is_empty() || Encoding::of(kv.value) != Encoding::Other {
            self.0.insert(key.to_owned(), presence);
        }
    }

    fn names(&self, wanted: Presence) -> ObjectNames {
        // In `/registry/pods/minions/web`, `minions` is a namespace. `find_prefixes` rejects such
        // directories of a cluster.
        let prefixes = self.0.keys().filter_map(|key| split(key)).map(|(prefix, ..)| prefix);
        let markers: Vec<_> =
            prefixes.chain(["/registry"]).map(|prefix| format!("{prefix}/namespaces/x")).collect();
        let prefixes = find_prefixes(markers.iter().map(String::as_bytes));
        let keys = self.0.iter().filter(|(_, presence)| **presence == wanted);
        let mut names = ObjectNames::default();
        for (prefix, directory, name) in keys.filter_map(|(key, _)| split(key)) {
            if prefixes.iter().any(|known| known == prefix.as_bytes()) {
                match directory {
                    NODES => names.nodes.push(name.to_owned()),
                    VOLUMES => names.volumes.push(name.to_owned()),
                    _ => names.namespaces.push(name.to_owned()),
                }
            }
        }
        names
    }
}

/// Splits a candidate into its etcd prefix, its directory and its name.
fn split(key: &str) -> Option<(&str, &str, &str)> {
    let (parent, name) = key.rsplit_once('/')?;
    let (prefix, directory) = parent.rsplit_once('/')?;
    [NODES, VOLUMES, NAMESPACES].contains(&directory).then_some((prefix, directory, name))
}

/// Follows every change after the point. Clones share the counts, so that they outlive a timeout.
#[derive(Clone)]
pub(super) struct ChangeTally(Arc<Mutex<ChangedKeys>>);

#[derive(Default)]
struct ChangedKeys {
    revision: Revision,
    hasher: RandomState,
    by_hash: HashMap<u64, Presence>,
    candidates: Candidates,
}

impl ChangeVisitor for ChangeTally {
    fn visit(&mut self, change: &DatedChange<'_>) {
        let mut keys = self.0.lock().expect("counting does not panic");
        if change.revision > keys.revision && keys.by_hash.len() >= CHANGED_KEYS_MAX {
            return;
        }
        let hash = keys.hasher.hash_one(change.kv.key);
        let is_creation = !change.is_deletion && change.kv.version == 1;
        let before = keys.by_hash.remove(&hash).map_or(!is_creation, |known| known.before);
        let presence = Presence { before, after: !change.is_deletion };
        if presence.before || presence.after {
            keys.by_hash.insert(hash, presence);
        }
        keys.candidates.set(&change.kv, presence);
        keys.revision = change.revision;
    }
}

impl ChangeTally {
    pub(super) fn new(revision: Revision) -> Self {
        Self(Arc::new(Mutex::new(ChangedKeys { revision, ..ChangedKeys::default() })))
    }

    /// Returns the last revision that was counted, and the changes up to it.
    pub(super) fn totals(&self) -> (Revision, UndoneChanges) {
        let keys = self.0.lock().expect("counting does not panic");
        let count = |wanted| keys.by_hash.values().filter(|own| **own == wanted).count() as u64;
        let changes = UndoneChanges {
            created_keys: count(CREATED),
            modified_keys: count(MODIFIED),
            deleted_keys: Some(count(DELETED)),
            created: keys.candidates.names(CREATED),
            deleted: Some(keys.candidates.names(DELETED)),
        };
        (keys.revision, changes)
    }
}

/// Classifies the keys of a later state by their revisions.
pub(super) struct StateTally {
    revision: Revision,
    keys_before: Option<u64>,
    surviving_keys: u64,
    changes: UndoneChanges,
    candidates: Candidates,
}

impl StateTally {
    pub(super) fn new(revision: Revision, keys_before: Option<u64>) -> Self {
        let (surviving_keys, changes, candidates) = Default::default();
        Self { revision, keys_before, surviving_keys, changes, candidates }
    }

    pub(super) fn add(&mut self, kv: &KeyValue<'_>) {
        let before = kv.create_revision <= self.revision.0;
        self.surviving_keys += u64::from(before);
        self.changes.created_keys += u64::from(!before);
        self.changes.modified_keys += u64::from(before && kv.mod_revision > self.revision.0);
        self.candidates.set(kv, Presence { before, after: true });
    }

    pub(super) fn finish(self) -> Result<UndoneChanges, String> {
        let deleted_keys = self.keys_before.map(|keys| {
            let reason = || "its revisions do not continue those of the point".to_owned();
            keys.checked_sub(self.surviving_keys).ok_or_else(reason)
        });
        let (deleted_keys, created) = (deleted_keys.transpose()?, self.candidates.names(CREATED));
        Ok(UndoneChanges { deleted_keys, created, ..self.changes })
    }
}
