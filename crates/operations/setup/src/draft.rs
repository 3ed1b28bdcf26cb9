//! The settings that the host should have: a new config file, or the existing one with the
//! request applied.

mod existing;

use crate::{
    CONFIG_FILE, Change, FileContent, PASSWORD_FILE, SetupError, SetupRequest, SetupWarning,
    authentication::install_writer_key,
    change::Effects,
    cluster::LiveCluster,
    config::{DEFAULT_PORT, NewConfig},
    connect::{connect_to_detected, parse_endpoints, wait_for_etcd},
    credentials::CredentialPlan,
    host::LocalEtcd,
    import::SnapshotFiles,
    join::ClusterPlace,
    key::KeyChoice,
    policy, repositories,
};
use codec::TagKeys;
use etcd_live::{Connector, Credentials};
use repository::listing::Listing;
use settings::{ClusterSettings, RepositorySettings, Settings};
use std::net::TcpListener;

/// The config file, new or edited, with the cluster that it describes.
pub(crate) struct Draft {
    pub(crate) config: String,
    pub(crate) settings: Settings,
    pub(crate) cluster: ClusterSettings,
    pub(crate) etcd: LocalEtcd,
    pub(crate) live: LiveCluster,
    /// None if the config file already existed.
    pub(crate) place: Option<ClusterPlace>,
    /// The repositories that the config file had before.
    pub(crate) earlier: Vec<RepositorySettings>,
    /// The names of the repositories with a new location or new store keys.
    pub(crate) unproven: Vec<String>,
    pub(crate) effects: Effects,
}

impl Draft {
    pub(crate) async fn create(
        request: &SetupRequest,
        files: Option<&SnapshotFiles>,
    ) -> Result<Self, SetupError> {
        if request.repositories.is_empty() {
            return Err(SetupError::NoRepository);
        }
        let mut effects = Effects::default();
        let mut sections = repositories::choose(&request.repositories, &[], &[])?;
        let credentials = CredentialPlan::new(request, &mut sections, &[], &mut effects)?;
        let stores = sections.iter().map(|section| credentials.open_store(section));
        let stores = stores.collect::<Result<Vec<_>, _>>()?;
        let mut key = KeyChoice::for_new_config(request)?;
        let connect = async || connect_to_detected(request).await;
        let (etcd, connection, live) = wait_for_etcd(request, &request.endpoints, connect).await?;

        let default = etcd.default_name().parse().expect("the default names are valid");
        let of_key =
            request.writer_keys.as_ref().and_then(|keys| keys.find_only_cluster()?.parse().ok());
        let default = of_key.unwrap_or(default);
        let mut keys = request.writer_keys.clone().unwrap_or_default();
        keys.extend(&TagKeys::of(&key.identities));
        let given = request.cluster.as_ref();
        let places = ClusterPlace::find_in_all(stores, &keys, given, &default, &live).await?;
        let name = places[0].name.clone();
        // Queried again, so that a backup that another host has just taken is not ahead of it.
        let endpoints = parse_endpoints(&live.endpoints);
        let latest = LiveCluster::query(&Connector::new(connection.clone())?, &endpoints).await?;
        let has_key = request.writer_keys.is_some() || !key.identities.is_empty();
        for place in &places {
            effects.warnings.extend(place.check(&latest, &key.recipients)?);
            if !has_key && place.listing.as_ref().is_some_and(Listing::has_any_tag) {
                return Err(SetupError::WriterKeyMissing(name));
            }
        }
        effects.changes.extend(key.change.take());
        if let Some(keys) = &request.writer_keys {
            effects.changes.extend(install_writer_key(keys, &name, &key.recipients)?);
        }
        let policy = policy::choose(request, &places, &key, files, &mut effects).await?;
        effects.warnings.extend((!has_key).then_some(SetupWarning::NotAuthenticated));

        for section in &mut sections {
            key.configure(section);
            section.retention = policy.retention.clone();
        }
        let config = NewConfig {
            name: &name,
            endpoints: &live.endpoints,
            connection: &connection,
            etcd: &etcd,
            drill_etcd: drill::find_unlisted_etcd().as_deref(),
            repositories: &sections,
            key: &key,
            policy: &policy,
            port: find_free_port(),
        }
        .to_yaml();
        effects.changes.extend(request.connection.credentials.as_ref().map(write_password));
        // The config file is written last, so that it never names a file that is missing.
        effects.changes.push(Change::Write(FileContent::public(CONFIG_FILE, &config)));
        let settings = Settings::parse(&config)?;
        let cluster = settings.clusters[0].clone();
        let unproven = cluster.repositories.clone();
        let place = places.into_iter().next();
        let earlier = Vec::new();
        Ok(Self { config, settings, cluster, etcd, live, place, earlier, unproven, effects })
    }

    pub(crate) fn repositories(&self) -> impl Iterator<Item = &RepositorySettings> + Clone {
        self.cluster.repositories.iter().filter_map(|name| self.settings.repository(name))
    }
}

fn write_password(credentials: &Credentials) -> Change {
    let password = credentials.password.reveal();
    Change::Write(FileContent::secret(PASSWORD_FILE, &format!("{password}\n")))
}

fn find_free_port() -> u16 {
    let is_free = |port: &u16| TcpListener::bind(("127.0.0.1", *port)).is_ok();
    (DEFAULT_PORT..DEFAULT_PORT + 100).find(is_free).unwrap_or(DEFAULT_PORT)
}
