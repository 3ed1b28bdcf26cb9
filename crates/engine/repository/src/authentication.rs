//! Decides whether a backup was written by a holder of the cluster's key.
//!
//! A cluster *requires* tags once any of its data has a valid one, or if the key says so. A listing
//! then sets every other backup aside, before it judges lineage. Such a backup is not damaged: it
//! may be from an earlier release, or from a host without the writer key.
//! [Adoption](crate::adoption) makes it count, and [`crate::history`] has the same rule for blocks.

use crate::{
    ClusterName, Manifest, Repository,
    listing::{ListedBackup, Listing, Target},
};
use advice::{Advice, Explain, FailureKind, advise};
use codec::{ClusterKeys, Encoding, Identities, TagKeys};
use jiff::Timestamp;
use serde_json::Value;
use std::fmt;
use units::Revision;

const MANIFEST: &str = "manifest";

/// The fields of a manifest that `copy` changes without a key, as an object's pointer and a name.
pub(crate) const UNTAGGED_FIELDS: [(&str, &str); 5] = [
    ("", "fence"),
    ("", "generation"),
    ("", "scheduled_for"),
    ("/object", "name"),
    ("/include/object", "name"),
];

/// What the keys show of a backup's origin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Authenticity {
    /// There is no key to check it with.
    Unchecked,
    /// Its manifest has a valid tag.
    Tagged,
    /// A tagged record vouches for it.
    Adopted,
    /// It has neither.
    Missing,
}

impl Authenticity {
    /// Whether the backup is authenticated, or `None` if that was not checked.
    pub fn is_authenticated(self) -> Option<bool> {
        (self != Self::Unchecked).then_some(self != Self::Missing)
    }

    /// The result in words.
    pub fn describe(self) -> &'static str {
        match self {
            Self::Unchecked => "not checked without a key",
            Self::Tagged => "authenticated",
            Self::Adopted => "authenticated by adoption",
            Self::Missing => "not authenticated",
        }
    }

    /// Checks the tags in the stored form of a manifest, which may have unknown fields.
    pub(crate) fn of_json(json: &[u8], keys: &ClusterKeys) -> Self {
        Self::check(keys, || serde_json::from_slice(json).unwrap_or_default())
    }

    /// Checks the tags of a manifest that has no unknown fields.
    pub fn of_manifest(manifest: &Manifest, keys: &ClusterKeys) -> Self {
        Self::check(keys, || manifest.to_value())
    }

    fn check(keys: &ClusterKeys, manifest: impl FnOnce() -> Value) -> Self {
        if keys.is_empty() {
            Self::Unchecked
        } else if has_valid_tag(MANIFEST, strip_manifest(manifest()), keys) {
            Self::Tagged
        } else {
            Self::Missing
        }
    }
}

impl Manifest {
    /// Replaces the tags. Call it after the last change.
    pub fn tag(&mut self, keys: &ClusterKeys) {
        self.tags = make_tags(MANIFEST, strip_manifest(self.to_value()), keys);
    }

    /// The bytes that a tag covers.
    pub(crate) fn to_tagged_json(&self) -> Vec<u8> {
        to_sorted_json(strip_manifest(self.to_value()))
    }

    pub(crate) fn to_value(&self) -> Value {
        serde_json::to_value(self).expect("a manifest is plain data")
    }
}

fn strip_manifest(mut manifest: Value) -> Value {
    for (parent, name) in UNTAGGED_FIELDS {
        if let Some(Value::Object(fields)) = manifest.pointer_mut(parent) {
            fields.remove(name);
        }
    }
    manifest
}

/// Returns the value of `tags` for a JSON object.
pub(crate) fn make_tags(kind: &str, object: Value, keys: &ClusterKeys) -> Vec<String> {
    keys.tag(kind, &to_sorted_json(object)).iter().map(hex::encode).collect()
}

/// Checks the field `tags` of a JSON object.
pub(crate) fn has_valid_tag(kind: &str, object: Value, keys: &ClusterKeys) -> bool {
    let listed = object["tags"].as_array().into_iter().flatten();
    let tags: Vec<_> = listed.filter_map(|tag| hex::decode(tag.as_str()?).ok()).collect();
    !tags.is_empty() && keys.verify(kind, &to_sorted_json(object), &tags)
}

fn to_sorted_json(mut object: Value) -> Vec<u8> {
    if let Some(fields) = object.as_object_mut() {
        fields.remove("tags");
    }
    object.sort_all_objects();
    object.to_string().into_bytes()
}

impl Repository {
    /// Returns the repository with these keys, and with what they have seen of it before.
    #[must_use]
    pub fn with_keys(mut self, keys: &TagKeys) -> Self {
        self.keys = keys.clone();
        self
    }

    /// Returns the repository with the keys of these identities added.
    #[must_use]
    pub fn with_identities(mut self, identities: &Identities) -> Self {
        self.keys.extend(&TagKeys::of(identities));
        self
    }

    /// The keys that its data is authenticated with.
    pub fn keys(&self) -> &TagKeys {
        &self.keys
    }

    /// The writer keys of one cluster.
    pub fn cluster_keys(&self, cluster: &ClusterName) -> ClusterKeys {
        self.keys.for_cluster(cluster.as_str())
    }

    /// The keys that tag authenticated data when it is encoded again: the old and the new ones.
    pub(crate) fn keys_for_rewrite(
        &self,
        cluster: &ClusterName,
        encoding: &Encoding,
    ) -> ClusterKeys {
        let mut keys = self.keys.clone();
        keys.extend(&encoding.tag_keys);
        keys.for_cluster(cluster.as_str())
    }

    /// Whether the cluster's data must be authenticated. This takes no request after a listing.
    pub async fn requires_tags(
        &self,
        cluster: &ClusterName,
    ) -> Result<bool, crate::RepositoryError> {
        if self.keys.are_required(cluster.as_str()).is_none() {
            self.backups_near(cluster, &Target::Newest, Timestamp::now()).await?;
        }
        Ok(self.keys.are_required(cluster.as_str()) == Some(true))
    }
}

/// A backup that was set aside, as its unverified manifest describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnauthenticatedBackup {
    /// What it claims.
    pub manifest: Manifest,
    /// Whether it claims to be encrypted to none of the keys, so that another key may check it.
    pub has_other_keys: bool,
}

impl fmt::Display for UnauthenticatedBackup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Manifest { id, host, tool, started, .. } = &self.manifest;
        let host = host.as_deref().unwrap_or("unknown");
        write!(f, "backup {id} is not authenticated")?;
        if self.has_other_keys {
            write!(f, ", and is encrypted to other keys")?;
        } else if !self.manifest.tags.is_empty() {
            write!(f, " by this key")?;
        }
        write!(f, " (it claims to be from host {host:?} at {started:.0}, by {tool:?})")
    }
}

impl std::error::Error for UnauthenticatedBackup {}

impl Explain for UnauthenticatedBackup {
    fn kind(&self) -> FailureKind {
        FailureKind::Refused
    }

    fn advice(&self) -> Advice {
        let advice = if self.has_other_keys {
            advise!(
                "if it is not yours, delete {} in the repository",
                "if it is, add the private key that it is encrypted to" => Identities,
            )
        } else {
            advise!(
                "if it is not yours, delete {} in the repository and replace the store's credentials",
                "if it is, accept it with `lifeboat confirm --unauthenticated`",
                "restore it without the check" => AllowUnauthenticated,
            )
        };
        advice.about(crate::layout::backup_folder(&self.manifest.cluster, self.manifest.id))
    }
}

impl Listing {
    /// All backups, including those that are set aside.
    pub fn list_all(&self) -> impl Iterator<Item = &ListedBackup> + Clone {
        self.backups.iter().chain(&self.unauthenticated)
    }

    /// Whether any data claims to be authenticated, with whichever key.
    pub fn has_any_tag(&self) -> bool {
        !self.adoptions.is_empty() || self.list_all().any(|backup| !backup.manifest.tags.is_empty())
    }

    /// Fails if the backups have tags, and the keys authenticate none of them. Nothing then tells
    /// the cluster's own backups from a stranger's.
    pub fn require_key(&self) -> Result<(), crate::RepositoryError> {
        let mut checked = self.list_all().map(|backup| backup.authenticity.is_authenticated());
        let is_empty = self.list_all().next().is_none();
        if is_empty || !self.has_any_tag() || checked.any(|result| result == Some(true)) {
            return Ok(());
        }
        Err(crate::RepositoryError::NoKey { cluster: self.cluster.clone() })
    }

    /// Describes a backup that is set aside.
    pub fn describe_unauthenticated(&self, backup: &ListedBackup) -> UnauthenticatedBackup {
        let manifest = backup.manifest.clone();
        let has_other_keys = manifest.encryption.as_ref().is_some_and(|encryption| {
            !encryption.recipients.iter().any(|key| self.own_recipients.contains(key))
        });
        UnauthenticatedBackup { manifest, has_other_keys }
    }

    /// Finds a backup that is set aside, and that would come closer to the target than the data
    /// which `base` and its history give: the state at `revision`, which lasted `until` then.
    pub fn find_newer_unauthenticated(
        &self,
        target: &Target,
        base: &Manifest,
        revision: Revision,
        until: Timestamp,
    ) -> Option<UnauthenticatedBackup> {
        let is_newer = |backup: &&ListedBackup| {
            let Manifest { etcd, started, .. } = &backup.manifest;
            let is_same_cluster = etcd.cluster_id == base.etcd.cluster_id;
            match target {
                Target::Name(_) => false,
                Target::Revision(_) => etcd.revision > revision,
                // Revisions order the backups of one cluster, whatever the clocks of its hosts say.
                _ if is_same_cluster && etcd.revision >= revision => etcd.revision > revision,
                Target::Newest | Target::Time(_) => *started > until,
            }
        };
        let mut candidates = self.unauthenticated.iter().filter(|backup| target.admits(backup));
        candidates.find(is_newer).map(|backup| self.describe_unauthenticated(backup))
    }
}
