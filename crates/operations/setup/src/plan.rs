//! Works out what `init` must change on this host, without changing anything.

use crate::{
    CONFIG_FILE, Change, FileContent, KEY_FILE, PASSWORD_FILE, SetupError, SetupWarning,
    WRITER_KEY_FILE,
    authentication::install_writer_key,
    cluster::LiveCluster,
    config::{DEFAULT_PORT, NewConfig},
    credentials::StoreCredentials,
    first_backup::ServiceMonitor,
    host::LocalEtcd,
    import::{SnapshotFiles, SnapshotImport},
    join::ClusterPlace,
    key::{self, KeyChoice},
    local_repository,
    policy::{self, BackupPolicy, PolicyRequest},
    service, sheet,
};
use codec::{Recipients, TagKeys};
use etcd_live::{ConnectOptions, Connector, Endpoint};
use repository::{ClusterName, listing::Listing};
use settings::{ClusterSettings, ENVIRONMENT_FILE, RepositorySettings, Settings};
use std::{
    io,
    net::TcpListener,
    path::{Path, PathBuf},
};
use stores::{Store, StoreOptions};
use userfile::read_text;

/// What the user asked for. Everything else is detected.
#[derive(Debug)]
pub struct SetupRequest {
    /// The repository's directory or URL. Required unless the config file exists.
    pub repository: Option<String>,
    /// The cluster's name in the repository.
    pub cluster: Option<ClusterName>,
    /// Public keys to encrypt to.
    pub recipients: Recipients,
    /// A private key to install, and to encrypt to.
    pub identity: Option<PathBuf>,
    /// Writer keys to install, whose public keys are encrypted to.
    pub writer_keys: Option<TagKeys>,
    /// Endpoints to use instead of the detected ones.
    pub endpoints: Vec<Endpoint>,
    /// Certificates to use instead of the detected ones, and the etcd user.
    pub connection: ConnectOptions,
    /// The schedule and the retention, as far as they were given.
    pub policy: PolicyRequest,
    /// A directory with snapshot files to import.
    pub import: Option<PathBuf>,
    /// Whether to install and start the service.
    pub with_service: bool,
}

/// What `init` found, and what it will do.
pub struct SetupPlan {
    /// The cluster's name in the repository.
    pub cluster: ClusterName,
    /// One line about the etcd that was found.
    pub found: String,
    /// The text of the config file.
    pub config: String,
    /// The schedule and the retention in that file.
    pub policy: BackupPolicy,
    /// The snapshots to import before the service starts.
    pub import: Option<SnapshotImport>,
    /// Empty if the host is already set up.
    pub changes: Vec<Change>,
    /// Risks to point out.
    pub warnings: Vec<SetupWarning>,
    /// Instructions for a recovery, to keep off the machine. They contain no secret.
    pub sheet: String,
    pub(crate) monitor: Option<ServiceMonitor>,
    /// None if the config file already existed.
    pub(crate) place: Option<ClusterPlace>,
    /// The public keys that this host encrypts to.
    pub(crate) recipients: Vec<String>,
    /// The repositories of the cluster.
    pub(crate) repositories: Vec<RepositorySettings>,
}

/// The config file, new or existing, with the cluster that it describes.
struct Draft {
    config: String,
    settings: Settings,
    cluster: ClusterSettings,
    etcd: LocalEtcd,
    live: LiveCluster,
    place: Option<ClusterPlace>,
    changes: Vec<Change>,
    warnings: Vec<SetupWarning>,
}

impl SetupPlan {
    /// Examines this host, its etcd and the repository.
    pub async fn new(request: &SetupRequest) -> Result<Self, SetupError> {
        if !rustix::process::geteuid().is_root() {
            return Err(SetupError::NotRoot);
        }
        if request.with_service && !service::has_systemd() {
            return Err(SetupError::NoSystemd);
        }
        // Listed before etcd is queried, so that no snapshot is ahead of its response.
        let files = request.import.as_deref().map(SnapshotFiles::list).transpose()?;
        let mut draft = match read_text(Path::new(CONFIG_FILE)) {
            Ok(config) => Draft::from_existing(request, config.to_string()).await?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Draft::create(request, files.as_ref()).await?
            }
            Err(source) => return Err(SetupError::Read { path: CONFIG_FILE.into(), source }),
        };
        let policy = BackupPolicy::configured(&draft.settings, &draft.cluster);
        let import = match files {
            Some(files) => Some(draft.plan_import(request, files, &policy).await?),
            None => None,
        };
        draft.plan_credentials()?;
        draft.check_locations(request);
        draft.warnings.extend(draft.live.has_v2_keys.then_some(SetupWarning::V2Keys));
        let monitor = request.with_service.then(|| draft.plan_service()).transpose()?;
        draft.changes.retain(Change::is_needed);
        if let Some(monitor) = &monitor
            && (!draft.changes.is_empty()
                || !service::is_current()?
                || monitor.reports_error().await)
        {
            draft.changes.push(Change::StartService);
        }
        let environment = crate::credentials::service_variables(&draft.changes);
        let Draft { settings, cluster, etcd, .. } = &draft;
        Ok(Self {
            found: draft.describe_etcd(),
            recipients: draft.repositories().flat_map(|it| it.recipients.clone()).collect(),
            repositories: draft.repositories().cloned().collect(),
            sheet: sheet::render(settings, cluster, &etcd.manager, &environment),
            cluster: draft.cluster.name,
            config: draft.config,
            policy,
            import,
            changes: draft.changes,
            warnings: draft.warnings,
            monitor,
            place: draft.place,
        })
    }
}

impl Draft {
    async fn create(
        request: &SetupRequest,
        files: Option<&SnapshotFiles>,
    ) -> Result<Self, SetupError> {
        let url = request.repository.as_deref().ok_or(SetupError::NoRepository)?;
        let store = Store::open(url, &StoreOptions::default())?;
        let url = match local_repository::directory_of(url) {
            Some(directory) => check_path(&directory)?.to_owned(),
            None => check_path(Path::new(url))?.to_owned(),
        };
        let key = KeyChoice::for_new_config(request)?;
        let found = LocalEtcd::find(&request.endpoints).await?;
        let (etcd, connection, live) = connect(request, found).await?;
        let default = etcd.default_name().parse().expect("the default names are valid");
        let of_key =
            request.writer_keys.as_ref().and_then(|keys| keys.find_only_cluster()?.parse().ok());
        let default = of_key.unwrap_or(default);
        let mut keys = request.writer_keys.clone().unwrap_or_default();
        keys.extend(&TagKeys::of(&key.identities));
        let place =
            ClusterPlace::find(store, keys, request.cluster.as_ref(), default, &live).await?;
        // Queried again, so that a backup that another host has just taken is not ahead of it.
        let endpoints = parse_endpoints(&live.endpoints);
        let latest = LiveCluster::query(&Connector::new(connection.clone())?, &endpoints).await?;
        let mut warnings = place.check(&latest, &key.recipients)?;
        let has_key = request.writer_keys.is_some() || !key.identities.is_empty();
        if !has_key && place.listing.as_ref().is_some_and(Listing::has_any_tag) {
            return Err(SetupError::WriterKeyMissing(place.name));
        }
        let writer_key = (request.writer_keys.as_ref())
            .map(|keys| install_writer_key(keys, &place.name, &key.recipients))
            .transpose()?;
        let policy = policy::choose(request, &place, &key, files, &mut warnings).await?;
        let config = NewConfig {
            name: &place.name,
            endpoints: &live.endpoints,
            connection: &connection,
            etcd: &etcd,
            drill_etcd: drill::find_unlisted_etcd().as_deref(),
            url: &url,
            credential_files: read_credentials(&url).paths(),
            key: &key,
            policy: &policy,
            port: find_free_port(),
        }
        .to_yaml();
        let mut changes = Vec::from_iter(key.change);
        changes.extend(writer_key.flatten());
        if !has_key {
            warnings.push(SetupWarning::NotAuthenticated);
        }
        changes.extend(plan_password(request));
        changes.push(Change::Write(FileContent::public(CONFIG_FILE, &config)));
        let settings = Settings::parse(&config)?;
        let cluster = settings.clusters[0].clone();
        Ok(Self { config, settings, cluster, etcd, live, place: Some(place), changes, warnings })
    }

    async fn from_existing(request: &SetupRequest, config: String) -> Result<Self, SetupError> {
        let settings = Settings::load(Path::new(CONFIG_FILE))?;
        let cluster = select_cluster(&settings, request.cluster.as_ref())?.clone();
        let repository = select_repository(&settings, &cluster, request.repository.as_deref())?;
        let mut changes = Vec::from_iter(key::for_existing_config(request, repository)?);
        if let Some(keys) = &request.writer_keys {
            if !repository.writer_keys.iter().any(|file| file == Path::new(WRITER_KEY_FILE)) {
                return Err(SetupError::WriterKeyNotConfigured);
            }
            changes.extend(install_writer_key(keys, &cluster.name, &repository.recipients)?);
        }
        let policy = BackupPolicy::configured(&settings, &cluster);
        if request.policy.apply_to(&policy)? != policy {
            let difference = format!("has another schedule or retention: {policy}");
            return Err(SetupError::ConfigDiffers { difference });
        }
        // On a new machine, the password is given again because its file is missing.
        let given = request.connection.credentials.clone();
        // The password file is replaced, so it must be the configured user's password.
        if given.as_ref().is_some_and(|given| Some(&given.user) != cluster.user.as_ref()) {
            let difference = match &cluster.user {
                Some(user) => format!("has another etcd user, {user:?}"),
                None => "has no etcd `user`".to_owned(),
            };
            return Err(SetupError::ConfigDiffers { difference });
        }
        let user = cluster.user.clone().filter(|_| given.is_none());
        let (mut connection, endpoints) =
            settings::connect_options(&ClusterSettings { user, ..cluster.clone() })?;
        connection.credentials = connection.credentials.or(given);
        if cluster.password_file.as_deref() == Some(Path::new(PASSWORD_FILE)) {
            changes.extend(plan_password(request));
        }
        let connector = Connector::new(connection)?;
        let live = LiveCluster::query(&connector, &endpoints).await?;
        if !request.endpoints.is_empty() {
            let wanted = LiveCluster::query(&connector, &request.endpoints).await;
            if !wanted.is_ok_and(|wanted| wanted.id == live.id) {
                let difference = format!("is for the etcd at {}", cluster.endpoints.join(", "));
                return Err(SetupError::ConfigDiffers { difference });
            }
        }
        let etcd = keep_if_member(LocalEtcd::find(&endpoints).await?, &connector, &live).await;
        let is_included = |file: &&PathBuf| cluster.include.iter().any(|dir| file.starts_with(dir));
        let found =
            cluster.discovers_files().then(|| backup::include::discover_files(&[], Path::new("/")));
        let is_found = |file: &&PathBuf| found.iter().flatten().any(|path| file.starts_with(path));
        let omitted = etcd.include.iter().filter(|file| !is_included(file) && !is_found(file));
        let mut warnings: Vec<_> = omitted.cloned().map(SetupWarning::NotIncluded).collect();
        warnings.extend(repository.recipients.is_empty().then_some(SetupWarning::NoEncryption));
        warnings.extend(cluster.history.is_none().then_some(SetupWarning::NoHistory));
        if live.members.len() > 1 {
            warnings.extend(policy.compare_with_other_hosts(repository, &cluster.name).await);
        }
        Ok(Self { config, settings, cluster, etcd, live, place: None, changes, warnings })
    }

    async fn plan_import(
        &mut self,
        request: &SetupRequest,
        files: SnapshotFiles,
        policy: &BackupPolicy,
    ) -> Result<SnapshotImport, SetupError> {
        let expired = files.count_expired(&policy.retention);
        if policy.prune && expired > 0 {
            let files = files.list_snapshots().count();
            self.warnings.push(SetupWarning::ImportsExpire { expired, files });
        }
        let wanted = request.repository.as_deref().filter(|_| self.place.is_none());
        let repository = select_repository(&self.settings, &self.cluster, wanted)?;
        let directory = local_repository::directory_of(&repository.url);
        if directory.is_some_and(|directory| directory.starts_with(&files.directory)) {
            self.warnings.push(SetupWarning::RepositoryInImport(files.directory.clone()));
        }
        SnapshotImport::plan(files, &self.settings, &self.cluster.name, repository, &self.live)
            .await
    }

    fn repositories(&self) -> impl Iterator<Item = &RepositorySettings> + Clone {
        self.cluster.repositories.iter().filter_map(|name| self.settings.repository(name))
    }

    /// Never replaces a key: the caller's may belong to a person, and the service's may be newer.
    fn plan_credentials(&mut self) -> Result<(), SetupError> {
        let is_remote = |repository: &&RepositorySettings| {
            local_repository::directory_of(&repository.url).is_none()
        };
        let Some(repository) = self.repositories().find(is_remote).cloned() else { return Ok(()) };
        let credentials = read_credentials(&repository.url);
        let is_new = self.place.is_some();
        let is_needed = |path: &Path| {
            repository.credential_files.values().any(|file| file == path)
                && (is_new || !path.exists())
        };
        let mut files = credentials.key_files(is_needed);
        let is_missing =
            |path: &&PathBuf| !path.exists() && files.iter().all(|file| file.path != **path);
        if let Some(path) = repository.credential_files.values().find(is_missing) {
            return Err(SetupError::CredentialsMissing(path.clone()));
        }
        // A service that is already running has the variables that it needs.
        let is_running = service::is_active().unwrap_or(false);
        if is_new || !is_running || !files.is_empty() {
            files.extend(credentials.environment_file(ENVIRONMENT_FILE.as_ref())?);
            self.warnings.extend(credentials.list_warnings());
        }
        // The config file is written last, so that it never names a file that is missing.
        self.changes.splice(0..0, files.into_iter().map(Change::Write));
        Ok(())
    }

    fn check_locations(&mut self, request: &SetupRequest) {
        let data_dir = self.etcd.data_dir.as_deref();
        let check = |repository: &RepositorySettings| {
            let directory = local_repository::directory_of(&repository.url)?;
            local_repository::check_location(&directory, data_dir)
        };
        // One repository in a safe place is enough.
        let risks: Option<Vec<_>> = self.repositories().map(check).collect();
        let has_one_key = self.repositories().all(|repository| {
            repository.recipients.len() == 1 && repository.identities == [Path::new(KEY_FILE)]
        });
        self.warnings.extend(risks.unwrap_or_default());
        if has_one_key && request.identity.as_deref().is_none_or(|file| file == Path::new(KEY_FILE))
        {
            self.warnings.push(SetupWarning::KeyOnHost);
        }
        if self.etcd.title.is_empty() {
            self.warnings.push(SetupWarning::RemoteEtcd);
        }
    }

    fn plan_service(&mut self) -> Result<ServiceMonitor, SetupError> {
        let user = service::user_id();
        self.changes.extend(user.is_none().then_some(Change::CreateUser));
        let urls = self.settings.repositories.iter().map(|repository| repository.url.as_str());
        let mut directories: Vec<_> = urls.filter_map(local_repository::directory_of).collect();
        directories.extend(self.settings.spool.clone());
        directories.retain(|directory| !directory.starts_with(service::STATE_DIR));
        for directory in &directories {
            check_path(directory)?;
            if Some(directory) != self.settings.spool.as_ref() {
                self.changes.extend(local_repository::plan_ownership(directory, user)?);
            }
        }
        let planned = self.changes.iter().find_map(|change| match change {
            Change::Write(file) if file.path == Path::new(ENVIRONMENT_FILE) => Some(&file.text),
            _ => None,
        });
        let environment = planned.cloned().or_else(|| read_text(Path::new(ENVIRONMENT_FILE)).ok());
        let configuration = format!("{}\n{}", self.config, *environment.unwrap_or_default());
        self.changes.extend(service::plan_files(&directories, &configuration)?);
        ServiceMonitor::new(&self.settings, &self.cluster)
    }

    fn describe_etcd(&self) -> String {
        let members = match self.live.members.len() {
            0 => "behind a gRPC proxy".to_owned(),
            1 => "1 member".to_owned(),
            several => format!("{several} members"),
        };
        let place = if self.etcd.title.is_empty() { "another host" } else { &self.etcd.title };
        format!("etcd {} at {} ({place}), {members}", self.live.version, self.live.endpoints[0])
    }
}

/// Connects with the detected settings, except where the user has given others.
async fn connect(
    request: &SetupRequest,
    etcd: LocalEtcd,
) -> Result<(LocalEtcd, ConnectOptions, LiveCluster), SetupError> {
    let mut connection = request.connection.clone();
    connection.tls.ca = connection.tls.ca.or_else(|| etcd.tls.ca.clone());
    connection.tls.identity = connection.tls.identity.or_else(|| etcd.tls.identity.clone());
    let connector = Connector::new(connection.clone())?;
    if request.endpoints.is_empty() {
        let mut live = LiveCluster::query(&connector, &parse_endpoints(&etcd.endpoints)).await?;
        if !etcd.siblings.is_empty() {
            live.endpoints.splice(1.., etcd.siblings.clone());
        }
        return Ok((etcd, connection, live));
    }
    let mut live = LiveCluster::query(&connector, &request.endpoints).await?;
    live.endpoints = request.endpoints.iter().map(Endpoint::to_string).collect();
    Ok((keep_if_member(etcd, &connector, &live).await, connection, live))
}

/// Discards a local etcd that belongs to another cluster than the configured endpoints.
async fn keep_if_member(etcd: LocalEtcd, connector: &Connector, live: &LiveCluster) -> LocalEtcd {
    let local = LiveCluster::query(connector, &parse_endpoints(&etcd.endpoints)).await;
    if local.is_ok_and(|local| local.id == live.id) { etcd } else { LocalEtcd::default() }
}

fn parse_endpoints(urls: &[String]) -> Vec<Endpoint> {
    urls.iter().filter_map(|url| url.parse().ok()).collect()
}

fn select_cluster<'s>(
    settings: &'s Settings,
    name: Option<&ClusterName>,
) -> Result<&'s ClusterSettings, SetupError> {
    match (name, settings.clusters.as_slice()) {
        (Some(name), _) => settings.cluster(name).ok_or_else(|| SetupError::ConfigDiffers {
            difference: format!("has no cluster {name}"),
        }),
        (None, [only]) => Ok(only),
        (None, several) => Err(SetupError::SeveralClusters(
            several.iter().map(|cluster| cluster.name.to_string()).collect(),
        )),
    }
}

fn select_repository<'s>(
    settings: &'s Settings,
    cluster: &ClusterSettings,
    wanted: Option<&str>,
) -> Result<&'s RepositorySettings, SetupError> {
    let is_wanted = |repository: &&RepositorySettings| {
        let Some(wanted) = wanted else { return true };
        let directory = local_repository::directory_of(wanted);
        [&repository.name, &repository.url].iter().any(|text| *text == wanted)
            || sheet::configured_url(repository) == wanted
            || directory.is_some() && directory == local_repository::directory_of(&repository.url)
    };
    let mut used = cluster.repositories.iter().filter_map(|name| settings.repository(name));
    let urls: Vec<_> = used.clone().map(|repository| repository.url.as_str()).collect();
    used.find(is_wanted).ok_or_else(|| SetupError::ConfigDiffers {
        difference: format!("uses another repository: {}", urls.join(", ")),
    })
}

fn plan_password(request: &SetupRequest) -> Option<Change> {
    let password = request.connection.credentials.as_ref()?.password.reveal();
    Some(Change::Write(FileContent::secret(PASSWORD_FILE, &format!("{password}\n"))))
}

fn read_credentials(url: &str) -> StoreCredentials {
    StoreCredentials::read(url, |name| std::env::var(name).ok())
}

fn find_free_port() -> u16 {
    let is_free = |port: &u16| TcpListener::bind(("127.0.0.1", *port)).is_ok();
    (DEFAULT_PORT..DEFAULT_PORT + 100).find(is_free).unwrap_or(DEFAULT_PORT)
}

/// Returns the path as text that a unit file and a terminal can take.
fn check_path(path: &Path) -> Result<&str, SetupError> {
    let text = path.to_str().filter(|text| !text.contains(char::is_control));
    text.ok_or_else(|| SetupError::UnusablePath(path.to_owned()))
}
