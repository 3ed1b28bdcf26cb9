//! Authentication tags, which show that an object was written by a holder of the cluster's key.
//!
//! ```text
//!   writer key = HKDF-SHA256(identity, no salt, "lifeboat-auth-1" + cluster name)
//!   tag        = HMAC-SHA256(writer key, object type + "\0" + message)
//! ```
//!
//! A writer key cannot decrypt. A writer tags with each key that it has, and any match suffices.

use crate::{
    Identities, Recipients, SealError,
    seal::{read_key_file, read_key_text},
};
use bech32::{Bech32, Hrp};
use ring::{hkdf, hmac};
use std::{
    collections::BTreeMap,
    fmt,
    path::Path,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};
use userfile::{Zeroizing, name_of};

/// The size of a tag, and of a writer key.
pub const TAG_BYTES: usize = 32;

/// The line of a key file that makes Lifeboat reject untagged data. `age` ignores it.
pub const REQUIRE_TAGS_COMMENT: &str = "# lifeboat: require authentication";

const DERIVATION_INFO: &[u8] = b"lifeboat-auth-1";

const WRITER_KEY_PREFIX: Hrp = Hrp::parse_unchecked("lifeboat-writer-key-");

/// Whether a reader rejects data that has no valid tag.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum TagPolicy {
    /// Only if the cluster has tagged data.
    #[default]
    Detect,
    /// Always.
    Require,
    /// Never, because the user has accepted unauthenticated data. Nothing is tagged either.
    Ignore,
}

impl TagPolicy {
    /// The policy that the text of a key file asks for.
    pub fn of_key_file(text: &str) -> Self {
        let has_comment = text.lines().any(|line| line.trim() == REQUIRE_TAGS_COMMENT);
        if has_comment { Self::Require } else { Self::Detect }
    }
}

/// The key that tags one cluster's objects for one identity.
#[derive(Clone, PartialEq, Eq)]
struct WriterKey {
    secret: Zeroizing<[u8; TAG_BYTES]>,
    /// The public key of that identity.
    recipient: String,
    cluster: String,
}

impl WriterKey {
    fn derive(identity: &str, recipient: String, cluster: &str) -> Self {
        let mut secret = Zeroizing::new([0; TAG_BYTES]);
        hkdf::Salt::new(hkdf::HKDF_SHA256, &[])
            .extract(identity.as_bytes())
            .expand(&[DERIVATION_INFO, cluster.as_bytes()], hkdf::HKDF_SHA256)
            .and_then(|output| output.fill(&mut *secret))
            .expect("the output has the length of one digest");
        Self { secret, recipient, cluster: cluster.to_owned() }
    }

    /// The checksum covers the names too, so that an edited key cannot tag for nobody.
    fn encode(&self) -> Zeroizing<String> {
        let names = format!("{} {}", self.recipient, self.cluster);
        let data = Zeroizing::new([&self.secret[..], names.as_bytes()].concat());
        let text = bech32::encode_upper::<Bech32>(WRITER_KEY_PREFIX, &data);
        Zeroizing::new(text.expect("a cluster name is far below the length limit"))
    }

    fn decode(text: &str) -> Option<Self> {
        let (prefix, data) = bech32::decode(text).ok()?;
        let data = Zeroizing::new(data);
        let (secret, names) = data.split_first_chunk().filter(|_| prefix == WRITER_KEY_PREFIX)?;
        let (recipient, cluster) = str::from_utf8(names).ok()?.split_once(' ')?;
        Some(Self {
            secret: Zeroizing::new(*secret),
            recipient: recipient.to_owned(),
            cluster: cluster.to_owned(),
        })
    }
}

/// The keys that tag and authenticate the objects of one repository. There may be none.
#[derive(Clone, Default)]
pub struct TagKeys {
    identities: Identities,
    writer_keys: Vec<WriterKey>,
    /// For each cluster that was listed with a key, whether it ever had tagged data. Clones share
    /// it, so that deleting that data does not switch a running process back.
    has_tags: Arc<Mutex<BTreeMap<String, bool>>>,
}

impl TagKeys {
    /// The writer keys of these identities, for every cluster.
    pub fn of(identities: &Identities) -> Self {
        Self { identities: identities.clone(), ..Self::default() }
    }

    /// Reads a file of writer keys, with one on each line.
    pub fn read_file(path: &Path) -> Result<Self, SealError> {
        let text = read_key_text(path, &read_key_file(path)?)?;
        let mut keys = Self::default();
        keys.identities.set_tag_policy(TagPolicy::of_key_file(&text));
        for (number, line) in (1..).zip(text.lines().map(str::trim)) {
            if !line.is_empty() && !line.starts_with('#') {
                let place = format!("line {number} of {}", name_of(path));
                let key = WriterKey::decode(line).ok_or(SealError::WriterKey { place })?;
                keys.writer_keys.push(key);
            }
        }
        if keys.writer_keys.is_empty() {
            return Err(SealError::WriterKey { place: name_of(path).to_string() });
        }
        Ok(keys)
    }

    /// Adds the keys and the policy of `other`, but not what it has seen of a repository.
    pub fn extend(&mut self, other: &Self) {
        self.identities.extend(&other.identities);
        for key in &other.writer_keys {
            if !self.writer_keys.contains(key) {
                self.writer_keys.push(key.clone());
            }
        }
    }

    /// The private keys among them, which history needs in order to be authenticated.
    pub fn identities(&self) -> &Identities {
        &self.identities
    }

    /// Returns the text of a file with the cluster's writer keys, or `None` if there are none. It
    /// requires tags if these keys do.
    pub fn format_writer_keys(&self, cluster: &str) -> Option<Zeroizing<String>> {
        let mut text = Zeroizing::new(String::new());
        for key in self.list_writer_keys(cluster) {
            text.push_str(&format!("# writer key of cluster {cluster} for {}\n", key.recipient));
            text.push_str(&key.encode());
            text.push('\n');
        }
        if text.is_empty() {
            return None;
        }
        if self.are_required(cluster) == Some(true) {
            text.push_str(REQUIRE_TAGS_COMMENT);
            text.push('\n');
        }
        Some(text)
    }

    /// The public keys whose identities can check the tags that are made for this cluster.
    pub fn list_recipients(&self, cluster: &str) -> Vec<String> {
        self.list_writer_keys(cluster).into_iter().map(|key| key.recipient).collect()
    }

    /// The public keys that the writer keys from files belong to, whatever their cluster.
    pub fn list_named_recipients(&self) -> impl Iterator<Item = &str> {
        self.writer_keys.iter().map(|key| key.recipient.as_str())
    }

    /// Fails if there are writer keys, but no reader of data for `recipients` could check a tag.
    pub(crate) fn check_recipients(&self, recipients: &Recipients) -> Result<(), SealError> {
        let mut own = self.identities.recipients().keys();
        own.extend(self.list_named_recipients().map(str::to_owned));
        let is_checkable =
            recipients.is_empty() || recipients.keys().iter().any(|key| own.contains(key));
        match self.writer_keys.first() {
            Some(key) if !is_checkable => {
                Err(SealError::WriterKeyOfOther { recipient: key.recipient.clone() })
            }
            _ => Ok(()),
        }
    }

    /// Whether there are writer keys, but none for this cluster, so that its data would go
    /// untagged.
    pub fn lacks_writer_key(&self, cluster: &str) -> bool {
        self.identities.is_empty()
            && !self.writer_keys.is_empty()
            && self.writer_keys.iter().all(|key| key.cluster != cluster)
    }

    /// The cluster of the writer keys from files, if they have only one.
    pub fn find_only_cluster(&self) -> Option<&str> {
        let first = self.writer_keys.first()?;
        self.writer_keys.iter().all(|key| key.cluster == first.cluster).then_some(&first.cluster)
    }

    /// The keys of one cluster.
    pub fn for_cluster(&self, cluster: &str) -> ClusterKeys {
        let keys = self.list_writer_keys(cluster).into_iter();
        ClusterKeys(keys.map(|key| hmac::Key::new(hmac::HMAC_SHA256, &*key.secret)).collect())
    }

    /// Whether the cluster's data must be authenticated. `None` until a listing has shown that.
    pub fn are_required(&self, cluster: &str) -> Option<bool> {
        match self.identities.tag_policy() {
            _ if self.list_writer_keys(cluster).is_empty() => Some(false),
            TagPolicy::Require => Some(true),
            TagPolicy::Detect | TagPolicy::Ignore => self.has_tags().get(cluster).copied(),
        }
    }

    /// Records whether the cluster has tagged data. Once it has had some, it always needs tags.
    pub fn record_tags(&self, cluster: &str, has_tags: bool) {
        *self.has_tags().entry(cluster.to_owned()).or_default() |= has_tags;
    }

    fn has_tags(&self) -> MutexGuard<'_, BTreeMap<String, bool>> {
        self.has_tags.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn list_writer_keys(&self, cluster: &str) -> Vec<WriterKey> {
        if self.identities.tag_policy() == TagPolicy::Ignore {
            return Vec::new();
        }
        let derive = |(secret, recipient): (crate::SecretString, String)| {
            WriterKey::derive(
                age::secrecy::ExposeSecret::expose_secret(&secret),
                recipient,
                cluster,
            )
        };
        let mut keys: Vec<_> = self.identities.list_pairs().map(derive).collect();
        for key in self.writer_keys.iter().filter(|key| key.cluster == cluster) {
            if !keys.contains(key) {
                keys.push(key.clone());
            }
        }
        keys
    }
}

impl fmt::Debug for TagKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TagKeys").field("identities", &self.identities).finish_non_exhaustive()
    }
}

/// The writer keys of one cluster.
#[derive(Clone, Debug)]
pub struct ClusterKeys(Vec<hmac::Key>);

impl ClusterKeys {
    /// Whether there are none, so that nothing is tagged or checked.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns one tag for each key. `kind` names the type of object.
    pub fn tag(&self, kind: &str, message: &[u8]) -> Vec<hmac::Tag> {
        let input = frame(kind, message);
        self.0.iter().map(|key| hmac::sign(key, &input)).collect()
    }

    /// Whether any of the tags is that of any key.
    pub fn verify(&self, kind: &str, message: &[u8], tags: &[impl AsRef<[u8]>]) -> bool {
        // Bounds the work that an object with thousands of forged tags can cause.
        const TAGS_MAX: usize = 64;
        let input = frame(kind, message);
        let mut tags = tags.iter().take(TAGS_MAX);
        tags.any(|tag| self.0.iter().any(|key| hmac::verify(key, &input, tag.as_ref()).is_ok()))
    }
}

fn frame(kind: &str, message: &[u8]) -> Vec<u8> {
    [kind.as_bytes(), b"\0", message].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    const IDENTITY: &str =
        "AGE-SECRET-KEY-1GFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPQ4EGAEX";
    const MESSAGE: &[u8] = br#"{"cluster":"prod","format":1}"#;

    fn keys() -> TagKeys {
        let mut identities = Identities::none();
        identities.add(IDENTITY, "the test").unwrap();
        TagKeys::of(&identities)
    }

    #[test]
    fn tag_matches_the_manuals_vector_and_openssl() {
        let tag = keys().for_cluster("prod").tag("manifest", MESSAGE)[0];
        let tag: String = tag.as_ref().iter().map(|byte| format!("{byte:02X}")).collect();
        let manual = include_str!("../../../../docs/internals/repository-format.md");
        let (_, rest) = manual.split_once(&format!("`{tag}`:\n\n```sh\n")).unwrap();
        let (script, _) = rest.split_once("```").unwrap();
        let output = std::process::Command::new("sh").args(["-ec", script]).output().unwrap();
        assert_eq!(String::from_utf8_lossy(&output.stdout).trim(), tag);
    }

    #[test]
    fn tag_is_valid_only_for_its_cluster_type_and_message() {
        let tags = keys().for_cluster("prod").tag("manifest", MESSAGE);
        assert!(keys().for_cluster("prod").verify("manifest", MESSAGE, &tags));
        assert!(!keys().for_cluster("test").verify("manifest", MESSAGE, &tags));
        assert!(!keys().for_cluster("prod").verify("adoption", MESSAGE, &tags));
        assert!(!keys().for_cluster("prod").verify("manifest", b"{}", &tags));
    }

    #[test]
    fn cluster_that_had_tags_keeps_requiring_them() {
        let keys = keys();
        assert_eq!(keys.are_required("prod"), None);
        keys.clone().record_tags("prod", true);
        keys.record_tags("prod", false);
        assert_eq!(keys.are_required("prod"), Some(true));
        assert_eq!(TagKeys::default().are_required("prod"), Some(false));
    }
}
