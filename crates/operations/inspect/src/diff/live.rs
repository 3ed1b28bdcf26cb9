//! Reads a live cluster in pages, at one revision.

use crate::{InspectError, View};
use etcd_live::{Connection, Connector, Endpoint, KeyRange, LiveKey, choose};
use kube_objects::{Catalog, DEFAULT_PREFIX, find_clusters};
use runtime::block_on;
use units::Revision;

/// A cluster at the revision that it had when it was opened. Its methods block.
#[derive(Debug)]
pub struct LiveCluster {
    connection: Connection,
    revision: Revision,
    has_default_prefix: bool,
}

impl LiveCluster {
    /// Connects to the best member, and fixes the revision with a linearizable read.
    pub fn open(connector: &Connector, endpoints: &[Endpoint]) -> Result<Self, InspectError> {
        block_on(async {
            let connection = choose(connector, endpoints).await?.candidates.remove(0).connection;
            let namespaces = KeyRange::prefix(format!("{DEFAULT_PREFIX}/namespaces/").as_bytes());
            let mut pages = connection.read_range(namespaces);
            let page = pages.next().await?.unwrap_or_default();
            let pairs = page.iter().map(|kv| (&kv.key[..], &kv.value[..]));
            let has_default_prefix = !find_clusters(pairs).is_empty();
            let revision = pages.revision().expect("a page was read");
            Ok(Self { connection, revision, has_default_prefix })
        })
    }

    /// The member that is read.
    pub fn endpoint(&self) -> &Endpoint {
        self.connection.endpoint()
    }

    /// The revision that is read.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// Iterates over the keys with a prefix. It ends after an error.
    pub(super) fn read(
        &self,
        prefix: &[u8],
    ) -> impl Iterator<Item = Result<LiveKey, InspectError>> + use<'_> {
        let mut pages =
            Some(self.connection.read_range(KeyRange::prefix(prefix)).at(self.revision));
        let mut page = Vec::new().into_iter();
        std::iter::from_fn(move || {
            if page.len() == 0 {
                match block_on(pages.as_mut()?.next()) {
                    Ok(keys) => page = keys?.into_iter(),
                    Err(error) => {
                        pages = None;
                        return Some(Err(error.into()));
                    }
                }
            }
            page.next().map(Ok)
        })
    }

    /// Returns a copy of the view that also knows this cluster's CRDs.
    pub(super) fn extend_catalogs(&self, view: &View) -> Result<View, InspectError> {
        let mut catalogs: Vec<_> = view.catalogs().iter().map(|own| Catalog::clone(own)).collect();
        if catalogs.is_empty() && self.has_default_prefix {
            catalogs.push(Catalog::new(DEFAULT_PREFIX.as_bytes()));
        }
        for catalog in &mut catalogs {
            let crds = catalog.crd_prefix();
            for crd in self.read(&crds) {
                let crd = crd?;
                let is_known = view.keys().get(&crd.key).is_some_and(|kv| kv.value == crd.value);
                let name = &crd.key[crds.len()..];
                match (!is_known).then(|| view.object(&crd.as_key_value())) {
                    Some(Ok(Some(crd))) => catalog.add_crd(&crd),
                    _ => self.add_from_object(view, catalog, name)?,
                }
            }
        }
        Ok(view.with_resources(catalogs))
    }

    /// Registers the resource of a CRD that cannot be read, from the first of its objects.
    fn add_from_object(
        &self,
        view: &View,
        catalog: &mut Catalog,
        crd: &[u8],
    ) -> Result<(), InspectError> {
        let name = str::from_utf8(crd).unwrap_or_default();
        let is_known = catalog.resources().any(|resource| resource.name() == name);
        if let Some((plural, group)) = name.split_once('.').filter(|_| !is_known) {
            let objects = [catalog.prefix(), format!("/{group}/{plural}/").as_bytes()].concat();
            if let Some(first) = self.read(&objects).next().transpose()? {
                view.add_resource(catalog, &first.as_key_value());
            }
        }
        Ok(())
    }
}
