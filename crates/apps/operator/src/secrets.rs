//! Reads Secrets: credentials of stores, keys, certificates and users.
//!
//! Errors, events and statuses never have any of their content. They name only the Secrets and the keys in them.

mod cache;
mod store_builder;
mod user_store;
mod writer_key;

pub(crate) use cache::SecretCache;
pub use kube::Client as KubeClient;
pub(crate) use store_builder::StoreBuilder;
pub use user_store::UserStore;
pub(crate) use writer_key::{WRITER_KEY, provide_writer_key};

use crate::{
    api::{BackupStore, BackupStoreSpec, ClusterAccess, ClusterTls, SecretKey, StoreCredentials},
    context::OperatorContext,
    failure::{ConditionReason, Failure},
    files::SecretFiles,
    fleet::access::{find_limits, find_secret_namespace},
};
use codec::{Bandwidth, Encoding, Identities, Recipients, TagKeys, TagPolicy};
use etcd_live::{Identity, TlsOptions};
use k8s_openapi::api::core::v1;
use kube::{Api, Client, ResourceExt};
use repository::retention::Policy;
use settings::RepositoryAccess;
use std::{
    collections::BTreeMap,
    path::Path,
    sync::{Arc, PoisonError},
};
use stores::{Secret, Store};

/// The name and the content of a Secret.
#[derive(Hash)]
pub struct SecretContent {
    name: String,
    data: BTreeMap<String, Vec<u8>>,
}

impl SecretContent {
    /// Reads a Secret from Kubernetes.
    pub async fn read(
        context: &OperatorContext,
        namespace: &str,
        name: &str,
    ) -> Result<Self, Failure> {
        Self::from_response(context.find_secret(namespace, name).await?.as_deref(), namespace, name)
    }

    fn from_response(
        secret: Option<&v1::Secret>,
        namespace: &str,
        name: &str,
    ) -> Result<Self, Failure> {
        let Some(secret) = secret else {
            return Err(Failure::settings(
                format!("Secret {name:?} not found in namespace {namespace:?}"),
                "create it, or correct its name in the spec",
            ));
        };
        let data = secret.data.clone().unwrap_or_default();
        let data = data.into_iter().map(|(key, value)| (key, value.0)).collect();
        Ok(Self { name: name.to_owned(), data })
    }

    /// Reads a Secret that is mounted in a pod, with one file for each key.
    pub fn read_mounted(folder: &Path) -> std::io::Result<Self> {
        let mut data = BTreeMap::new();
        for entry in std::fs::read_dir(folder)? {
            let path = entry?.path();
            if path.is_file()
                && let Some(key) = path.file_name().and_then(|name| name.to_str())
            {
                data.insert(key.to_owned(), std::fs::read(&path)?);
            }
        }
        Ok(Self { name: folder.display().to_string(), data })
    }

    /// The first of these keys that exists, with its value. None if that is empty.
    fn first_value<'a>(&self, keys: &[&'a str]) -> Option<(&'a str, &[u8])> {
        let found = keys.iter().find_map(|key| Some((*key, self.data.get(*key)?)));
        found.map(|(key, bytes)| (key, bytes.as_slice())).filter(|(_, bytes)| !bytes.is_empty())
    }

    /// The value of the first of these keys that exists.
    fn bytes(&self, keys: &[&str]) -> Option<&[u8]> {
        self.first_value(keys).map(|(_, bytes)| bytes)
    }

    /// The text under the first of these keys, without the line break that editors add.
    /// `None` if it is blank.
    pub(crate) fn text(&self, keys: &[&str]) -> Result<Option<String>, Failure> {
        let Some(bytes) = self.bytes(keys) else { return Ok(None) };
        match userfile::decode(bytes) {
            Ok(text) => Ok(Some(text.trim().to_owned()).filter(|text| !text.is_empty())),
            Err(defect) => Err(Failure::settings(
                format!("{:?} in Secret {:?} is not valid text: {defect}", keys[0], self.name),
                "store the value as UTF-8 text",
            )),
        }
    }

    /// The value of the first of these keys that exists, or an error that names them.
    fn require_key(&self, keys: &[&str]) -> Result<&[u8], Failure> {
        self.bytes(keys).ok_or_else(|| {
            let keys: Vec<_> = keys.iter().map(|key| format!("{key:?}")).collect();
            Failure::settings(
                format!("Secret {:?} has no {}", self.name, keys.join(" or ")),
                "add that key to the Secret",
            )
        })
    }
}

/// Resolves the BackupStore of that name: where it is, its credentials and its encoding. Without private keys.
pub async fn resolve_store(
    context: &OperatorContext,
    namespace: &str,
    store: &str,
) -> Result<RepositoryAccess, Failure> {
    let found = self::get_store(context, namespace, store).await?;
    resolve_store_object(context, &found).await
}

/// Resolves the BackupStore of that name with the private keys that decrypt its backups.
pub async fn resolve_store_with_keys(
    context: &OperatorContext,
    namespace: &str,
    store: &str,
) -> Result<RepositoryAccess, Failure> {
    let found = self::get_store(context, namespace, store).await?;
    let mut place = resolve_store_object(context, &found).await?;
    place.identities = read_store_identities(context, &found).await?;
    Ok(place)
}

/// Reads the BackupStore of that name.
pub async fn get_store(
    context: &OperatorContext,
    namespace: &str,
    store: &str,
) -> Result<BackupStore, Failure> {
    get_store_by_client(&context.client, namespace, store).await
}

/// Takes the BackupStore of that name from the cache, which may be a moment behind, or reads it.
pub(crate) async fn get_cached_store(
    context: &OperatorContext,
    namespace: &str,
    store: &str,
) -> Result<Arc<BackupStore>, Failure> {
    match context.cache(namespace).find_store(namespace, store) {
        Some(cached) => Ok(cached),
        None => get_store(context, namespace, store).await.map(Arc::new),
    }
}

/// Reads a BackupStore without an operator's context.
pub(crate) async fn get_store_by_client(
    client: &Client,
    namespace: &str,
    store: &str,
) -> Result<BackupStore, Failure> {
    let stores: Api<BackupStore> = Api::namespaced(client.clone(), namespace);
    stores.get_opt(store).await?.ok_or_else(|| Failure {
        reason: ConditionReason::StoreMissing,
        ..Failure::settings(
            format!("BackupStore {store:?} not found in namespace {namespace:?}"),
            "create it, or correct the store name in the spec",
        )
    })
}

/// Resolves a store. Its private keys only authenticate. Connects to nothing.
pub async fn resolve_store_object(
    context: &OperatorContext,
    found: &BackupStore,
) -> Result<RepositoryAccess, Failure> {
    let namespace = &found.namespace().unwrap_or_default();
    let spec = &found.spec;
    let store = open_store(context, found).await?;
    let (recipients, tag_keys) = read_keys(context, found).await?;
    let bandwidth = shared_bandwidth(context, namespace, spec)?;
    Ok(describe_access(store, spec, (recipients, tag_keys), bandwidth))
}

/// The keys that a store's new backups are encrypted to, and those that tag them.
pub(crate) async fn read_keys(
    context: &OperatorContext,
    store: &BackupStore,
) -> Result<(Recipients, TagKeys), Failure> {
    let spec = &store.spec;
    let Some(encryption) = &spec.encryption else { return Ok(Default::default()) };
    let identities = read_store_identities(context, store).await;
    let tag_keys = match &identities {
        Ok(identities) => make_tag_keys(store, identities),
        // Backups continue without a usable Secret, which the `Decryptable` condition reports.
        Err(failure) if failure.reason == ConditionReason::Settings => TagKeys::default(),
        Err(failure) => return Err(failure.clone()),
    };
    let recipients = parse_recipients(&encryption.recipients)?;
    let recipients = recipients.or_identities(spec.unencrypted, || identities)?;
    if recipients.is_empty() && !spec.unencrypted {
        return Err(Failure::settings(
            "spec.encryption has no key",
            "set spec.encryption.recipients, or spec.encryption.identities to a Secret with a private key",
        ));
    }
    Ok((recipients, tag_keys))
}

/// The keys require tags of the clusters that the store's status lists.
fn make_tag_keys(store: &BackupStore, identities: &Identities) -> TagKeys {
    let keys = TagKeys::of(identities);
    for cluster in store.list_authenticated() {
        keys.record_tags(cluster, true);
    }
    keys
}

fn describe_access(
    store: Store,
    spec: &BackupStoreSpec,
    (recipients, tag_keys): (Recipients, TagKeys),
    bandwidth: Option<Bandwidth>,
) -> RepositoryAccess {
    RepositoryAccess {
        store,
        encoding: Encoding { level: spec.compression_level, recipients, tag_keys, bandwidth },
        may_expose: spec.unencrypted,
        identities: Identities::none(),
        retention: Policy::default(),
    }
}

pub(crate) fn parse_recipients(keys: &[String]) -> Result<Recipients, Failure> {
    let mut recipients = Recipients::none();
    for key in keys {
        recipients
            .add(key)
            .map_err(|error| Failure::of_field("spec.encryption.recipients", &error))?;
    }
    Ok(recipients)
}

pub(crate) fn parse_bandwidth(limit: &str) -> Result<Bandwidth, Failure> {
    let remedy = "use a rate such as 20MiB/s";
    limit.parse().map_err(|error| Failure::of_setting("spec.bandwidthLimit", &error, remedy))
}

/// The bandwidth limit of a store, shared by all uploads to it.
fn shared_bandwidth(
    context: &OperatorContext,
    namespace: &str,
    spec: &BackupStoreSpec,
) -> Result<Option<Bandwidth>, Failure> {
    let Some(limit) = &spec.bandwidth_limit else { return Ok(None) };
    let parsed = parse_bandwidth(limit)?;
    let key = (namespace.to_owned(), spec.url.clone(), limit.clone());
    let mut known = context.bandwidths.lock().unwrap_or_else(PoisonError::into_inner);
    Ok(Some(known.entry(key).or_insert(parsed).clone()))
}

/// Opens a store in the operator's process, from its spec and its Secrets.
async fn open_store(context: &OperatorContext, found: &BackupStore) -> Result<Store, Failure> {
    let limits = find_limits(context, found).await?;
    let spec = &found.spec;
    let store =
        StoreBuilder::in_operator(&limits, &spec.url, &spec.options, spec.credentials.is_some())?;
    let namespace = find_secret_namespace(context, found).await?;
    let read = |name| SecretContent::read(context, &namespace, name);
    open_with_secrets(store, &context.files, spec, read).await
}

/// Adds the credentials and the CA that the spec names, and opens the store.
async fn open_with_secrets<'a, F: Future<Output = Result<SecretContent, Failure>>>(
    mut store: StoreBuilder<'_>,
    files: &SecretFiles,
    spec: &'a BackupStoreSpec,
    read_secret: impl Fn(&'a str) -> F,
) -> Result<Store, Failure> {
    if let Some(StoreCredentials { secret_name }) = &spec.credentials {
        store.add_credentials(files, &read_secret(secret_name).await?)?;
    }
    if let Some(ca) = &spec.ca {
        let secret = read_secret(&ca.secret_name).await?;
        secret.require_key(&[&ca.key])?;
        if let Some(path) = store_as_file(files, &secret, &[&ca.key])? {
            store.set_option("ca", path);
        }
    }
    store.open().map_err(|failure| failure.with_names_of(files))
}

/// Reads the private keys of a store, if it names any.
pub(crate) async fn read_store_identities(
    context: &OperatorContext,
    store: &BackupStore,
) -> Result<Identities, Failure> {
    match store.spec.encryption.as_ref().and_then(|encryption| encryption.identities.as_ref()) {
        Some(from) => {
            read_identities(context, &find_secret_namespace(context, store).await?, from).await
        }
        None => Ok(Identities::none()),
    }
}

/// Reads private keys from a Secret.
pub async fn read_identities(
    context: &OperatorContext,
    namespace: &str,
    from: &SecretKey,
) -> Result<Identities, Failure> {
    parse_identities(&SecretContent::read(context, namespace, &from.secret_name).await?, from)
}

fn parse_identities(secret: &SecretContent, from: &SecretKey) -> Result<Identities, Failure> {
    let text = userfile::decode(secret.require_key(&[&from.key])?).map_err(|defect| {
        Failure::settings(
            format!("{:?} in Secret {:?} is not valid text: {defect}", from.key, from.secret_name),
            "store the key in the format that age-keygen writes",
        )
    })?;
    let place = format!("{:?} in Secret {:?}", from.key, from.secret_name);
    let mut identities = Identities::none();
    identities.set_tag_policy(TagPolicy::of_key_file(&text));
    let lines = text.lines().map(str::trim);
    for line in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
        identities
            .add(line, &place)
            .map_err(|error| Failure::of_field("spec.encryption.identities", &error))?;
    }
    Ok(identities)
}

/// Reads the certificates for a cluster's etcd.
pub async fn read_tls(
    context: &OperatorContext,
    namespace: &str,
    tls: &ClusterTls,
) -> Result<TlsOptions, Failure> {
    tls_from_secret(
        &context.files,
        &SecretContent::read(context, namespace, &tls.secret_name).await?,
        tls,
    )
}

/// Takes the certificates from a Secret that was read before.
pub fn tls_from_secret(
    files: &SecretFiles,
    secret: &SecretContent,
    tls: &ClusterTls,
) -> Result<TlsOptions, Failure> {
    let file = |keys: &[&str]| store_as_file(files, secret, keys);
    let ca = file(&["ca.crt", "etcd-client-ca.crt"])?;
    let cert = file(&["tls.crt", "etcd-client.crt"])?;
    let key = file(&["tls.key", "etcd-client.key"])?;
    let identity = match (cert, key) {
        (Some(cert), Some(key)) => Some(Identity { cert: cert.into(), key: key.into() }),
        (None, None) => None,
        (Some(_), None) => {
            return Err(incomplete_certificates(&secret.name, "a certificate without its key"));
        }
        (None, Some(_)) => {
            return Err(incomplete_certificates(&secret.name, "a key without its certificate"));
        }
    };
    if ca.is_none() && identity.is_none() {
        return Err(incomplete_certificates(
            &secret.name,
            "neither a CA certificate nor a client certificate",
        ));
    }
    Ok(TlsOptions {
        ca: ca.map(Into::into),
        identity,
        skip_verify: tls.insecure_skip_verify,
        server_name: tls.server_name.clone(),
    })
}

fn incomplete_certificates(secret: &str, has: &str) -> Failure {
    Failure::settings(
        format!("Secret {secret:?} has {has}"),
        "add `ca.crt`, `tls.crt` and `tls.key`, or `etcd-client-ca.crt`, `etcd-client.crt` and `etcd-client.key`",
    )
}

/// Reads the user for a cluster with authentication. None if the object names no Secret.
pub async fn read_user(
    context: &OperatorContext,
    namespace: &str,
    cluster: &ClusterAccess,
) -> Result<Option<etcd_live::Credentials>, Failure> {
    let Some(name) = &cluster.auth_secret_name else { return Ok(None) };
    let secret = SecretContent::read(context, namespace, name).await?;
    let username_key = cluster.auth_username_key.as_deref();
    user_from_secret(&secret, username_key, cluster.auth_password_key.as_deref()).map(Some)
}

/// Takes the user from a Secret that was read before.
pub fn user_from_secret(
    secret: &SecretContent,
    username_key: Option<&str>,
    password_key: Option<&str>,
) -> Result<etcd_live::Credentials, Failure> {
    let read = |key: &str, field: &str| {
        secret.require_key(&[key]).map_err(|failure| {
            let keys: Vec<_> = secret.data.keys().collect();
            let remedy = format!("add that key, or set cluster.{field} to one of {keys:?}");
            Failure { remedy, ..failure }
        })?;
        secret.text(&[key]).map(Option::unwrap_or_default)
    };
    let user = match username_key {
        Some(key) => read(key, "authUsernameKey")?,
        None => secret.text(&["username"])?.unwrap_or_else(|| "root".to_owned()),
    };
    let password = read(password_key.unwrap_or("password"), "authPasswordKey")?;
    Ok(etcd_live::Credentials { user, password: Secret::new(password) })
}

/// Keeps the value of the first of these keys as a file. None if there is no such key.
fn store_as_file(
    files: &SecretFiles,
    secret: &SecretContent,
    keys: &[&str],
) -> Result<Option<String>, Failure> {
    let Some((key, content)) = secret.first_value(keys) else { return Ok(None) };
    let origin = format!("{key:?} in Secret {:?}", secret.name);
    let path = files.add_file(content, &origin).map_err(|error| Failure {
        reason: ConditionReason::Internal,
        ..Failure::of_setting(
            &format!("cannot hold {origin} in memory"),
            &error,
            "check the resource limits of the operator's container",
        )
    })?;
    Ok(Some(path))
}
