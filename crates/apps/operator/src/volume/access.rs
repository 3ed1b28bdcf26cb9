//! How a pod opens a store: its Secrets are mounted as folders.

use super::VolumeError;
use crate::{
    failure::Failure,
    files::SecretFiles,
    help::in_objects,
    secrets::{SecretContent, StoreBuilder},
};
use advice::Explain;
use codec::{Identities, TagPolicy};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
};
use stores::Store;

/// What a pod needs to open a store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StoreAccess {
    /// The URL of the store.
    pub url: String,
    /// The options of the store.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub options: BTreeMap<String, String>,
    /// The folder with the mounted credentials.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials: Option<PathBuf>,
    /// The file with the store's certificate authorities.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<PathBuf>,
    /// The file with the private keys that decrypt backups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identities: Option<PathBuf>,
    /// Whether the BackupStore has recorded that the cluster's backups are authenticated.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub requires_tags: bool,
}

impl StoreAccess {
    /// Opens the store, and reads the keys that decrypt its backups.
    pub fn open_store(&self, files: &SecretFiles) -> Result<(Store, Identities), VolumeError> {
        let mut store = StoreBuilder::in_pod(&self.url, &self.options, self.credentials.is_some());
        if let Some(folder) = &self.credentials {
            let secret =
                SecretContent::read_mounted(folder).map_err(super::io_error("read", folder))?;
            store.add_credentials(files, &secret)?;
        }
        if let Some(ca) = &self.ca {
            store.set_option("ca", ca.display().to_string());
        }
        let mut identities = Identities::none();
        if let Some(file) = &self.identities {
            let with_passphrase =
                |_: &Path| Err(io::Error::other("the identity is protected by a passphrase"));
            identities.add_file(file, with_passphrase).map_err(|error| {
                Failure::of_setting(
                    "spec.encryption.identities",
                    &error,
                    in_objects(&error.advice()),
                )
            })?;
        }
        if self.requires_tags {
            identities.set_tag_policy(TagPolicy::Require);
        }
        Ok((store.open()?, identities))
    }
}

/// Splits the URL of an object into the URL of its store and its path there.
pub fn split_object_url(url: &str) -> Option<(String, String)> {
    let (base, query) = url.split_once('?').map_or((url, ""), |(base, query)| (base, query));
    let (scheme, rest) = base.split_once("://")?;
    let (bucket, path) = rest.split_once('/').filter(|(_, path)| !path.is_empty())?;
    let query = if query.is_empty() { String::new() } else { format!("?{query}") };
    Some((format!("{scheme}://{bucket}{query}"), path.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_store_of_an_object_keeps_the_options_of_its_url() {
        let (store, path) = split_object_url("s3://backups/a/b.db?region=r1").unwrap();
        assert_eq!((store.as_str(), path.as_str()), ("s3://backups?region=r1", "a/b.db"));
        assert_eq!(split_object_url("s3://backups"), None);
    }
}
