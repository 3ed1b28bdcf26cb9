//! What the settings name, ready to use: repositories with their keys, and connections to clusters.
//!
//! Keys, credentials and certificates are read here; no store and no cluster is contacted yet.

use crate::{ClusterSettings, HashMismatch, RepositorySettings, Settings};
use backup::HashKvPolicy;
use codec::{BandwidthError, Encoding, Identities, Recipients, SealError, SecretString, TagKeys};
use etcd_live::{
    ConnectOptions, Connector, Credentials, Endpoint, EndpointError, Identity, LiveError,
    TlsOptions,
};
use repository::{ClusterName, Repository, RepositoryError, retention::Policy};
use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
};
use stores::{CredentialFiles, Store, StoreError, StoreOptions, WhileWaiting};
use userfile::Secret;

/// The names that `credential-files` can have.
pub(crate) const CREDENTIAL_NAMES: [&str; 3] =
    ["access-key-id", "secret-access-key", "session-token"];

pub(crate) const RECIPIENTS_VARIABLE: &str = "LIFEBOAT_RECIPIENTS";

/// Why a repository or a cluster of the settings cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AccessError {
    /// A recipient or an identity cannot be used.
    #[error(transparent)]
    Key(#[from] SealError),
    /// The limit of bandwidth cannot be understood.
    #[error(transparent)]
    Bandwidth(#[from] BandwidthError),
    /// A file with a secret cannot be read.
    #[error(transparent)]
    Secret(#[from] io::Error),
    /// The store cannot be opened.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// An endpoint of etcd cannot be understood.
    #[error(transparent)]
    Endpoint(#[from] EndpointError),
    /// The certificates for etcd cannot be used.
    #[error(transparent)]
    Connection(#[from] LiveError),
    /// The cluster was found in a repository, so its endpoints are unknown.
    #[error("the config file has no endpoints for cluster {0}")]
    NoEndpoints(ClusterName),
}

/// A repository's store, with the keys and rules that the settings give it.
#[derive(Clone, Debug)]
pub struct RepositoryAccess {
    /// Where its objects are.
    pub store: Store,
    /// How new backups are compressed and encrypted.
    pub encoding: Encoding,
    /// Whether unencrypted backups may follow encrypted ones.
    pub may_expose: bool,
    /// The keys that decrypt its backups; there may be none.
    pub identities: Identities,
    /// Which backups are kept, unless a cluster has rules of its own.
    pub retention: Policy,
}

impl RepositoryAccess {
    /// Reads the keys and credentials that the settings name. `while_waiting` is called while the store does not answer.
    pub fn open(
        settings: &RepositorySettings,
        while_waiting: WhileWaiting,
    ) -> Result<Self, AccessError> {
        let identities = read_identities(settings)?;
        let mut access = Self::open_without_identities(settings, while_waiting)?;
        access.encoding.recipients = settings.read_recipients()?;
        access.encoding.tag_keys = TagKeys::of(&identities);
        access.encoding.tag_keys.extend(&read_writer_keys(&settings.writer_keys)?);
        access.encoding.fit_writer_keys(settings.unencrypted)?;
        Ok(Self { identities, ..access })
    }

    /// Like [`Self::open`], but reads no private key or writer key.
    pub fn open_without_identities(
        settings: &RepositorySettings,
        while_waiting: WhileWaiting,
    ) -> Result<Self, AccessError> {
        let recipients = settings.parse_recipients()?;
        let bandwidth = settings.bandwidth_limit.as_ref().map(|limit| limit.parse()).transpose()?;
        let options = StoreOptions {
            settings: settings.options.clone(),
            credential_files: read_credential_files(settings)?,
            while_waiting,
            ..StoreOptions::default()
        };
        Ok(Self {
            store: Store::open(&settings.url, &options)?,
            encoding: Encoding {
                level: settings.compression_level,
                recipients,
                bandwidth,
                ..Encoding::default()
            },
            may_expose: settings.unencrypted,
            identities: Identities::none(),
            retention: settings.retention.clone(),
        })
    }

    /// Opens the repository, with the keys that authenticate its data.
    pub async fn open_repository(&self) -> Result<Repository, RepositoryError> {
        Ok(Repository::open(self.store.clone()).await?.with_keys(&self.encoding.tag_keys))
    }

    /// The repository as a backup's target, under the name that messages use.
    pub fn to_target(&self, name: &str) -> backup::Target {
        let (store, encoding) = (self.store.clone(), self.encoding.clone());
        backup::Target { name: name.to_owned(), store, encoding, may_expose: self.may_expose }
    }
}

impl RepositorySettings {
    /// Whether new backups are encrypted, to the recipients or else to the identities.
    pub fn is_encrypted(&self) -> bool {
        !self.recipients.is_empty() || !self.identities.is_empty() && !self.unencrypted
    }

    /// The keys that new backups are encrypted to. Reads the identities if there are no recipients.
    pub fn read_recipients(&self) -> Result<Recipients, SealError> {
        self.parse_recipients()?.or_identities(self.unencrypted, || read_identities(self))
    }

    /// The keys that authenticate its data. A private key may be kept elsewhere, but the writer
    /// keys must then be readable, unless `given` has a private key.
    pub fn read_tag_keys(&self, given: &TagKeys) -> Result<TagKeys, SealError> {
        let mut keys = TagKeys::of(&read_identities(self).unwrap_or_default());
        let has_private_key = !keys.identities().is_empty() || !given.identities().is_empty();
        match read_writer_keys(&self.writer_keys) {
            Err(_) if has_private_key => {}
            writer_keys => keys.extend(&writer_keys?),
        }
        Ok(keys)
    }

    fn parse_recipients(&self) -> Result<Recipients, SealError> {
        let mut recipients = Recipients::none();
        self.recipients.iter().try_for_each(|key| recipients.add(key))?;
        Ok(recipients)
    }
}

/// Returns the URL without its query, and the store options in effect. Those of the query override
/// the given `options`.
pub fn split_store_url<'u>(
    url: &'u str,
    options: &BTreeMap<String, String>,
) -> (&'u str, BTreeMap<String, String>) {
    let (base, query) = url.split_once('?').unwrap_or((url, ""));
    let mut options = options.clone();
    options.extend(url::form_urlencoded::parse(query.as_bytes()).into_owned());
    (base, options)
}

/// Returns the public keys in `LIFEBOAT_RECIPIENTS`, which are separated by commas.
pub fn read_recipients_variable() -> Result<Recipients, SealError> {
    let mut recipients = Recipients::none();
    if let Some(keys) = std::env::var(RECIPIENTS_VARIABLE).ok().filter(|keys| !keys.is_empty()) {
        keys.split(',').try_for_each(|key| recipients.add(key))?;
    }
    Ok(recipients)
}

/// Reads the identities that the settings name, and their passphrase if they need one.
pub fn read_identities(settings: &RepositorySettings) -> Result<Identities, SealError> {
    let mut identities = Identities::none();
    for file in &settings.identities {
        identities.add_file(file, |_| read_passphrase(settings))?;
    }
    Ok(identities)
}

/// Reads files of writer keys.
pub fn read_writer_keys(files: &[PathBuf]) -> Result<TagKeys, SealError> {
    let mut keys = TagKeys::default();
    for file in files {
        keys.extend(&TagKeys::read_file(file)?);
    }
    Ok(keys)
}

fn read_passphrase(settings: &RepositorySettings) -> io::Result<SecretString> {
    let Some(file) = &settings.passphrase_file else {
        let missing = "the identity requires a passphrase, but passphrase-file is not set";
        return Err(io::Error::new(io::ErrorKind::NotFound, missing));
    };
    Ok(Secret::read(file)?.into())
}

fn read_credential_files(settings: &RepositorySettings) -> io::Result<Option<CredentialFiles>> {
    let [id, key, token] =
        CREDENTIAL_NAMES.map(|name| settings.credential_files.get(name).map(PathBuf::as_path));
    id.zip(key).map(|(id, key)| CredentialFiles::read(id, key, token)).transpose()
}

/// Returns how a cluster is reached, and its members. To be called anew for each backup, as passwords
/// and certificates are renewed.
pub fn connect_to_cluster(
    cluster: &ClusterSettings,
) -> Result<(Connector, Vec<Endpoint>), AccessError> {
    let (options, endpoints) = connect_options(cluster)?;
    Ok((Connector::new(options)?, endpoints))
}

/// Returns a cluster's connection options and members. Reads the password, but no certificate.
pub fn connect_options(
    cluster: &ClusterSettings,
) -> Result<(ConnectOptions, Vec<Endpoint>), AccessError> {
    if cluster.is_watched() {
        return Err(AccessError::NoEndpoints(cluster.name.clone()));
    }
    let credentials = match (&cluster.user, &cluster.password_file) {
        (Some(user), Some(file)) => {
            Some(Credentials { user: user.clone(), password: Secret::read(file)? })
        }
        _ => None,
    };
    let tls = &cluster.tls;
    let identity = tls.cert.clone().zip(tls.key.clone());
    let options = ConnectOptions {
        tls: TlsOptions {
            ca: tls.ca.clone(),
            identity: identity.map(|(cert, key)| Identity { cert, key }),
            skip_verify: tls.insecure_skip_verify,
            server_name: tls.server_name.clone(),
        },
        credentials,
        ..ConnectOptions::unattended()
    };
    let endpoints = cluster.endpoints.iter().map(|text| text.parse::<Endpoint>());
    let endpoints = endpoints.collect::<Result<_, _>>()?;
    Ok((options, endpoints))
}

/// The folder for temporary files: what `LIFEBOAT_SPOOL_DIR` says, else the settings, else the system's.
pub fn spool_folder(settings: Option<&Settings>) -> PathBuf {
    let from_variable = std::env::var_os("LIFEBOAT_SPOOL_DIR").filter(|folder| !folder.is_empty());
    from_variable
        .map(PathBuf::from)
        .or_else(|| settings.and_then(|settings| settings.spool.clone()))
        .unwrap_or_else(std::env::temp_dir)
}

/// The policy by which a cluster's backup prunes each of these repositories if it is full.
pub fn cleanup_policies<'a>(
    settings: &Settings,
    cluster: &ClusterSettings,
    repositories: impl IntoIterator<Item = &'a String>,
) -> BTreeMap<String, Policy> {
    let policy = |name: &String| Some((name.clone(), settings.retention(cluster, name)?.clone()));
    repositories.into_iter().filter(|_| cluster.prune).filter_map(policy).collect()
}

impl ClusterSettings {
    /// Whether backups follow the control plane's files on this host. Only `init` includes the
    /// default config file, and it adds other paths or `fill-from` only next to an etcd.
    pub fn discovers_files(&self) -> bool {
        self.discover_files.unwrap_or_else(|| {
            let is_local = self.include.len() > 1 || self.local_data_dir().is_some();
            let config = Path::new(crate::DEFAULT_FILE);
            is_local && self.include.iter().any(|path| path == config) && config.exists()
        })
    }

    /// The data directory of a member on this host, if a setting names it.
    pub fn local_data_dir(&self) -> Option<&Path> {
        let of_history = self.history.as_ref().and_then(|history| history.fill_from.as_deref());
        of_history.or(self.defragment.as_ref().and_then(|it| it.data_dir.as_deref()))
    }
}

/// The options of a cluster's backups, as far as the settings determine them.
pub fn backup_options(settings: &Settings, cluster: &ClusterSettings) -> backup::Options {
    backup::Options {
        spool_dir: spool_folder(Some(settings)),
        make_room: cleanup_policies(settings, cluster, &cluster.repositories),
        hash_kv: match cluster.hash_mismatch {
            HashMismatch::Warn => HashKvPolicy::Warn,
            HashMismatch::Fail => HashKvPolicy::Fail,
        },
        include: cluster.include.clone(),
        include_plain: cluster.include_unencrypted,
        is_include_configured: true,
        discover_files: cluster.discovers_files(),
        keys_kept_elsewhere: cluster.keys_kept_elsewhere,
        ..backup::Options::default()
    }
}
