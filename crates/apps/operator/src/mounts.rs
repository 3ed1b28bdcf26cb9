//! The volumes of a pod. Each Secret is mounted as a directory.

use crate::{
    api::{BackupStoreSpec, SecretKey},
    volume::StoreAccess,
};
use serde_json::{Value, json};
use std::path::PathBuf;

/// The volumes of a pod, and their mounts.
#[derive(Default)]
pub(crate) struct PodMounts {
    pub(crate) volumes: Vec<Value>,
    pub(crate) mounts: Vec<Value>,
}

impl PodMounts {
    pub(crate) fn mount_tmp(&mut self, name: &str) {
        self.volumes.push(json!({ "name": name, "emptyDir": {} }));
        self.mounts.push(json!({ "name": name, "mountPath": "/tmp" }));
    }

    /// Mounts a Secret, and returns its path in the pod.
    pub(crate) fn mount_secret(&mut self, what: &str, secret: &str) -> PathBuf {
        let name = format!("lifeboat-{what}");
        let path = format!("/etc/lifeboat/{what}");
        self.volumes.push(json!({ "name": name, "secret": { "secretName": secret } }));
        self.mounts.push(json!({ "name": name, "mountPath": path, "readOnly": true }));
        path.into()
    }

    /// Mounts a store's credentials, CA certificates and private keys.
    pub(crate) fn mount_store(
        &mut self,
        store: &BackupStoreSpec,
        requires_tags: bool,
    ) -> StoreAccess {
        let key = |secrets: &mut Self, name, from: &SecretKey| {
            secrets.mount_secret(name, &from.secret_name).join(&from.key)
        };
        let identities = store.encryption.as_ref().and_then(|found| found.identities.as_ref());
        let from = store.credentials.as_ref();
        StoreAccess {
            url: store.url.clone(),
            options: store.options.clone(),
            credentials: from.map(|from| self.mount_secret("credentials", &from.secret_name)),
            ca: store.ca.as_ref().map(|from| key(self, "ca", from)),
            identities: identities.map(|from| key(self, "identities", from)),
            requires_tags,
        }
    }
}
