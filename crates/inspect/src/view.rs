//! The keys of one point, read as Kubernetes objects where they are such.

use crate::{InspectError, ObjectError};
use etcd_schema::KeyValue;
use jiff::Timestamp;
use kube_encryption::Keyring;
use kube_objects::{Catalog, Encoding, ObjectRef, find_prefixes};
use serde_json::Value;
use source::{KeyView, RepositoryPoint};
use std::sync::Arc;
use units::Revision;

/// A point of a source. Cheap to clone.
#[derive(Clone, Debug)]
pub struct View {
    keys: KeyView,
    point: Option<Arc<RepositoryPoint>>,
    keyring: Arc<Keyring>,
    etcd_prefix: Option<String>,
    /// One for each Kubernetes cluster in the data.
    catalogs: Vec<Arc<Catalog>>,
}

impl View {
    /// Finds the Kubernetes clusters among the keys, or uses the one at `etcd_prefix`.
    pub fn new(
        keys: KeyView,
        point: Option<RepositoryPoint>,
        keyring: Arc<Keyring>,
        etcd_prefix: Option<&str>,
    ) -> Result<Self, InspectError> {
        let (point, etcd_prefix) = (point.map(Arc::new), etcd_prefix.map(str::to_owned));
        Self { keys, point, keyring, etcd_prefix, catalogs: Vec::new() }.with_catalogs()
    }

    /// Returns the view at another revision that the same snapshot has not compacted.
    pub fn at_revision(&self, revision: Revision) -> Result<Self, InspectError> {
        Self { keys: self.keys.at_revision(revision)?, ..self.clone() }.with_catalogs()
    }

    pub(crate) fn with_catalogs(mut self) -> Result<Self, InspectError> {
        let keys_under = |prefix: &[u8]| self.keys.range(&[prefix, b"/"].concat());
        let prefixes = match &self.etcd_prefix {
            Some(given) => {
                // The API server joins its prefix with "/" and cleans the path.
                let parts = given.split('/').filter(|part| !part.is_empty());
                let prefix = parts.flat_map(|part| ["/", part]).collect::<String>().into_bytes();
                if keys_under(&prefix).next().is_none() {
                    return Err(InspectError::EmptyPrefix(given.clone()));
                }
                vec![prefix]
            }
            None => {
                let mut found = find_prefixes(self.keys.range(b"").map(|kv| kv.key));
                found.retain(|prefix| keys_under(prefix).any(|kv| looks_like_object(kv.value)));
                found
            }
        };
        self.catalogs = prefixes.iter().map(|prefix| Arc::new(self.read_catalog(prefix))).collect();
        Ok(self)
    }

    fn read_catalog(&self, prefix: &[u8]) -> Catalog {
        let mut catalog = Catalog::new(prefix);
        let crds = [prefix, b"/apiextensions.k8s.io/customresourcedefinitions/"].concat();
        for crd in self.keys.range(&crds).filter_map(|kv| self.object(&kv).ok().flatten()) {
            catalog.add_crd(&crd);
        }
        // Custom resources stay listable if their CRD is deleted or cannot be decrypted.
        for kv in self.keys.range(&[prefix, b"/"].concat()) {
            if catalog.locate(kv.key).is_none() {
                catalog.add_unknown(kv.key);
                // The object supplies the kind, also for a built-in resource of a later release.
                if let Ok(Some(object)) = self.metadata(&kv) {
                    catalog.add_object(kv.key, &object);
                }
            }
        }
        catalog
    }

    /// The keys.
    pub fn keys(&self) -> &KeyView {
        &self.keys
    }

    /// The revision.
    pub fn revision(&self) -> Revision {
        self.keys.revision()
    }

    /// The backup and the history that the snapshot was built from, if the source is a repository.
    pub fn point(&self) -> Option<&RepositoryPoint> {
        self.point.as_deref()
    }

    /// When this revision was current, if that is known.
    pub fn time(&self) -> Option<Timestamp> {
        let chosen = &self.point()?.chosen;
        let time = chosen.replay.as_ref().map_or(chosen.backup.manifest.started, |r| r.received);
        (chosen.revision() == self.revision()).then_some(time)
    }

    /// The encryption-at-rest keys.
    pub fn keyring(&self) -> &Keyring {
        &self.keyring
    }

    pub(crate) fn add_keys(&mut self, keyring: &Keyring) {
        Arc::make_mut(&mut self.keyring).add_keys(keyring);
    }

    /// The resources of the Kubernetes cluster, if the data has exactly one.
    pub fn catalog(&self) -> Result<&Arc<Catalog>, InspectError> {
        match &self.catalogs[..] {
            [] => Err(InspectError::NotKubernetes),
            [catalog] => Ok(catalog),
            several => {
                let name =
                    |catalog: &Arc<Catalog>| String::from_utf8_lossy(catalog.prefix()).into();
                Err(InspectError::SeveralPrefixes(several.iter().map(name).collect()))
            }
        }
    }

    pub(crate) fn catalogs(&self) -> &[Arc<Catalog>] {
        &self.catalogs
    }

    /// Returns the view with other catalogs, such as those of an earlier point.
    pub(crate) fn with_resources(&self, catalogs: Vec<Catalog>) -> Self {
        Self { catalogs: catalogs.into_iter().map(Arc::new).collect(), ..self.clone() }
    }

    /// Returns the resource, namespace and name that a key stands for, in any of the clusters.
    pub fn locate<'a>(&'a self, key: &'a [u8]) -> Option<ObjectRef<'a>> {
        self.catalogs.iter().find_map(|catalog| catalog.locate(key))
    }

    /// Returns true if the value of this key must be masked even if it does not decode.
    pub fn is_secret(&self, key: &[u8]) -> bool {
        self.locate(key).is_some_and(|object| object.resource.name() == "secrets")
    }

    /// Decrypts and decodes a value. Secrets are not masked. `None` is a value of another kind.
    pub fn object(&self, kv: &KeyValue<'_>) -> Result<Option<Value>, ObjectError> {
        let object = kube_objects::decode(&self.keyring.decrypt(kv.key, kv.value)?)?;
        Ok(object.map(|object| with_resource_version(object, kv)))
    }

    /// Like [`object`](Self::object), but faster, and only with the type and the metadata.
    pub fn metadata(&self, kv: &KeyValue<'_>) -> Result<Option<Value>, ObjectError> {
        let object = kube_objects::decode_metadata(&self.keyring.decrypt(kv.key, kv.value)?)?;
        Ok(object.map(|object| with_resource_version(object, kv)))
    }
}

fn looks_like_object(value: &[u8]) -> bool {
    Encoding::of(value) == Encoding::Encrypted
        || kube_objects::decode_metadata(value).is_ok_and(|object| object.is_some())
}

/// The API server does not store the resource version: it is the key's mod revision.
fn with_resource_version(mut object: Value, kv: &KeyValue<'_>) -> Value {
    if let Some(Value::Object(metadata)) = object.get_mut("metadata") {
        metadata.insert("resourceVersion".into(), kv.mod_revision.to_string().into());
    }
    object
}
