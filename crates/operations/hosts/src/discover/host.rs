//! Reports which etcd a host runs, how, and what uses it, from the host's inventory.
//!
//! ```text
//!   units ─────────────┐                                    ┌─ the one to recover ─▶ name, URLs, directories, certificates
//!   static pods ───────┼─▶ etcds, compared with processes ──┤
//!   docker containers ─┘                                    └─ the others are named
//! ```
//!
//! A unit or manifest counts more than the running process, because a recovery restarts etcd. If they differ, a finding says so.
//! The process counts more than a script with conditions, and than anything that is read about a container.

mod certificates;
mod choice;
mod clients;
mod containers;
mod description;
mod engine;
mod files;
mod last_seen;
mod platforms;
mod pods;
mod processes;
mod selection;
mod units;
mod urls;

pub use engine::{EtcdContainer, has_container_engine};
pub use last_seen::LastSeen;

use super::finding::Finding;
use super::gather::HostInventory;
use crate::platform::{Installation, Platform};
use crate::spec::{ClientCertificates, ClientService, Service};
use etcd_launch::{ConfigFileError, EtcdConfig, IMAGE_ROOT, Launch, etcd_version_of_image};
use files::InventoryFiles;
use std::{collections::BTreeMap, net::IpAddr, path::PathBuf};

/// Settings whose value the user must find out if only the running system could tell it.
const NEEDED_SETTINGS: [&str; 7] = [
    "name",
    "data-dir",
    "wal-dir",
    "initial-advertise-peer-urls",
    "advertise-client-urls",
    "initial-cluster",
    "cert-file",
];

/// Settings that name a certificate or a key.
pub const TLS_SETTINGS: [&str; 10] = [
    "cert-file",
    "key-file",
    "client-cert-file",
    "client-key-file",
    "trusted-ca-file",
    "peer-cert-file",
    "peer-key-file",
    "peer-client-cert-file",
    "peer-client-key-file",
    "peer-trusted-ca-file",
];

/// What was found out about a host.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct HostReport {
    /// The host as the user gave it.
    pub host: String,
    /// The name that it gives itself.
    pub hostname: String,
    /// Its IP addresses.
    pub addresses: Vec<IpAddr>,
    /// The root directory of its running Docker.
    pub docker_root: Option<PathBuf>,
    /// The etcd that is to be recovered.
    pub etcd: Option<HostEtcd>,
    /// The other members of its cluster in containers on this host.
    pub siblings: Vec<HostEtcd>,
    /// The host's other etcds, if it is not certain which one is meant.
    pub others: Vec<HostEtcd>,
    /// The host's other etcds, if it is certain.
    pub ignored: Vec<HostEtcd>,
    /// The distributions that are installed, whether or not they run etcd.
    pub installations: Vec<Installation>,
    /// The services that use etcd, in the order in which they are stopped and started.
    pub clients: Vec<ClientService>,
    /// The `--etcd-servers` of its API server.
    pub etcd_servers: Vec<String>,
    /// What the user must know.
    pub findings: Vec<Finding>,
    /// What the next visit must ask for, such as `file /etc/etcd.yml`.
    pub requests: Vec<String>,
}

/// An etcd of a host. Paths are those of the host.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct HostEtcd {
    /// The unit, manifest or process that it was found by: `etcd.service`, `/etc/kubernetes/manifests/etcd.yaml`.
    pub title: String,
    /// How it is started and stopped; none if only a process was found.
    pub service: Option<Service>,
    /// Its container, unless a unit or the kubelet runs that.
    pub container: Option<EtcdContainer>,
    /// The host's URL for its client port, if a container publishes that.
    pub published_url: Option<String>,
    /// The needed settings that only its process shows, which are unknown once it has stopped.
    pub transient_settings: Vec<&'static str>,
    /// A unit that also starts it, although it has a static pod, or the reverse.
    pub rival: Option<Service>,
    /// The program that its unit starts, unless that is in a container.
    pub program: Option<PathBuf>,
    /// All its settings.
    pub config: EtcdConfig,
    /// Its config file, unless that is in an image.
    pub config_file: Option<PathBuf>,
    /// Its data directory; none if the host has it in no directory.
    pub data_dir: Option<PathBuf>,
    /// The directory of its log, if that is not in the data directory.
    pub wal_dir: Option<PathBuf>,
    /// Its data or WAL directory, as its container has it, if that is in no volume.
    pub unmounted_dir: Option<PathBuf>,
    /// `USER:GROUP` of the service. It matters only where there are no data yet that have an owner.
    pub owner: Option<String>,
    /// `USER:GROUP` of its unit, with or without data, unless the unit only starts a container.
    pub unit_user: Option<String>,
    /// The certificates for a client on the host, if etcd has TLS.
    pub certificates: Option<ClientCertificates>,
    /// Whether those are the server's own, as no others were found.
    pub uses_server_certificate: bool,
    /// The server's own certificate.
    pub server_certificate: Option<PathBuf>,
    /// Its certificates and keys, by the names of their flags.
    pub tls_files: BTreeMap<String, PathBuf>,
    /// The certificates, keys, config file, environment files and wrapper scripts that it starts with.
    pub files: Vec<PathBuf>,
    /// Its version, `3.5.12`.
    pub version: Option<String>,
    /// Whether an unknown program starts it, which may change its settings.
    pub wrapped: bool,
    /// Whether its settings were read from a script with conditions.
    pub is_uncertain: bool,
    /// Whether it runs.
    pub running: bool,
    /// Whether it starts when the host boots.
    pub enabled: bool,
    /// Whether it was started since the host has booted, or something keeps it running.
    pub was_started: bool,
}

/// Reports on a host that was visited. `host` is its name as the user gave it.
pub fn examine_host(host: &str, inventory: &HostInventory) -> HostReport {
    let mut report = HostReport {
        host: host.to_owned(),
        hostname: inventory.system.get("hostname").unwrap_or_default().to_owned(),
        addresses: inventory.system.get_all("address").flat_map(str::parse).collect(),
        docker_root: inventory.system.get("docker-root").map(PathBuf::from),
        ..HostReport::default()
    };
    let platforms = inventory.system.get_all("platform").filter_map(Platform::by_name);
    platforms.for_each(|platform| report.report_platform(platform));
    let files = InventoryFiles::new(inventory);
    let units = units::scan_units(inventory, &files, &mut report);
    let mut etcds = units.etcds;
    etcds.extend(pods::find_pod_etcds(inventory, &files, &mut report));
    etcds.extend(engine::find_container_etcds(inventory, &files, &mut report));
    processes::match_processes(&files, inventory, &units.platforms, &mut etcds, &mut report);
    for etcd in &mut etcds {
        if etcd.container.is_none() && etcd.has_data(inventory) {
            etcd.owner = None;
        }
        let dir = etcd.data_dir.as_ref().map(|dir| dir.display().to_string());
        if let Some(dir) = dir.filter(|dir| !inventory.directories.contains_key(dir)) {
            files.request::<()>("directory", &dir);
        }
    }
    report.choose_etcd(etcds, inventory);
    if report.etcd.is_none() {
        units.platforms.iter().for_each(|(_, platform)| report.report_platform(*platform));
        if report.findings.iter().all(|finding| !finding.is_refusal()) {
            report.report_missing("etcd", &units::explain_absence(&units.other_programs));
        }
    }
    // A broken engine must not prevent the recovery of an etcd that does not use it.
    if report.all_etcds().all(|etcd| etcd.service.is_none()) {
        inventory.engine_errors.iter().for_each(|why| report.report_missing("containers", why));
    }
    platforms::add_other_installations(inventory, &files, &mut report);
    report.clients = clients::find_clients(inventory);
    report.etcd_servers = clients::list_etcd_servers(inventory);
    report.requests = files.into_requests();
    report
}

impl HostReport {
    /// All etcds of the host, the chosen one first.
    pub fn all_etcds(&self) -> impl Iterator<Item = &HostEtcd> {
        self.etcd.iter().chain(&self.siblings).chain(&self.others).chain(&self.ignored)
    }

    /// Whether a name or an address is one of this host's. It may query DNS, so it can block.
    pub fn has_name(&self, name: &str) -> bool {
        let resolve = || std::net::ToSocketAddrs::to_socket_addrs(&(name, 0)).into_iter().flatten();
        // Debian resolves a machine's own name to loopback, which every host has.
        let is_own = |ip: std::net::IpAddr| {
            self.addresses.contains(&ip) && (!ip.is_loopback() || name.parse() == Ok(ip))
        };
        name == self.host || name == self.hostname || resolve().any(|it| is_own(it.ip()))
    }

    /// Adds a distribution of Kubernetes that runs etcd itself. Several signs may point to the same one.
    fn report_platform(&mut self, platform: Platform) {
        let finding = Finding::RunByPlatform { host: self.host.clone(), platform };
        if !self.findings.contains(&finding) {
            self.findings.push(finding);
        }
    }

    fn report_unreadable(&mut self, error: &ConfigFileError) {
        let why = etcd_live::one_line(error);
        let is_malformed = matches!(error, ConfigFileError::Invalid { .. });
        self.findings.push(Finding::Unreadable { host: self.host.clone(), why, is_malformed });
    }

    fn report_missing(&mut self, what: &'static str, hint: &str) {
        let host = Some(self.host.clone());
        self.findings.push(Finding::NotFound { host, what, hint: hint.to_owned() });
    }

    /// Names what the user must still find out about the etcd that was chosen.
    fn report_unknown_settings(&mut self, etcd: &HostEtcd) {
        if etcd.service.is_none() {
            let hint = match etcd.container {
                Some(_) => "is deleted when it stops: run it without --rm or Swarm",
                None => "was started manually: set service.command",
            };
            self.report_missing("etcd service", &format!("{} {hint}", etcd.title));
        }
        if let Some(unit) = etcd.container.as_ref().and_then(|it| it.fields.get("unit")) {
            let hint = format!(
                "{unit} runs `compose up` without --detach, and may restart or remove etcd: stop that unit before a recovery"
            );
            self.report_missing("etcd service", &hint);
        }
        if etcd.isolated_container().is_some() && etcd.client_urls().is_empty() {
            self.report_missing(
                "client URL",
                &format!("publish the client port of {}", etcd.title),
            );
        }
        for setting in NEEDED_SETTINGS {
            let Some((written, origin)) = etcd.config.unknown_setting(setting) else { continue };
            let hint = format!("cannot resolve {written} in {origin}");
            self.report_missing(setting, &hint);
        }
        let wal_dir = etcd.config.wal_dir().map(str::to_owned);
        for (setting, found, dir) in [
            ("data-dir", &etcd.data_dir, etcd.config.data_dir()),
            ("wal-dir", &etcd.wal_dir, wal_dir),
        ] {
            if let (None, Some(dir)) = (found, dir) {
                let hint = format!("{dir} is not mounted from a host directory or a local volume");
                self.report_missing(setting, &hint);
            }
        }
        let has_tls = etcd.config.client_urls().iter().any(|url| url.starts_with("https:"));
        match &etcd.certificates {
            None if has_tls => self.report_missing("certificates", "etcd uses TLS"),
            Some(ClientCertificates { ca: None, .. }) => {
                self.report_missing("certificates.ca", "the CA that signed etcd's certificate");
            }
            _ => {}
        }
        if etcd.uses_server_certificate {
            self.findings.push(Finding::ServerCertificate { host: self.host.clone() });
        }
    }
}

impl HostEtcd {
    /// An etcd that is started so. How it is stopped and started is for the caller to add.
    fn from_launch(
        title: &str,
        launch: &Launch,
        files: &InventoryFiles<'_>,
        inventory: &HostInventory,
    ) -> Result<Self, ConfigFileError> {
        let config = launch.read_etcd_config(title, files)?;
        Ok(Self::from_config(title, launch, config, inventory))
    }

    fn from_config(
        title: &str,
        launch: &Launch,
        config: EtcdConfig,
        inventory: &HostInventory,
    ) -> Self {
        let is_in_image = |path: &PathBuf| path.starts_with(IMAGE_ROOT);
        let on_host = |path: &str| launch.path_on_host(path).filter(|it| !is_in_image(it));
        let (certificates, uses_server_certificate) =
            certificates::find_client_certificates(inventory, &config, &launch.variables, &on_host);
        let version = match &launch.image {
            Some(image) => etcd_version_of_image(image),
            None => {
                let program = launch.command.first();
                program.and_then(|program| inventory.etcd_version(program, &launch.mounts))
            }
        };
        let tls_files = TLS_SETTINGS.iter().filter_map(|flag| config.get(flag));
        let config_file = config.file().into_iter();
        let env_files = launch.variables.iter().map(|variable| PathBuf::from(&variable.source));
        let mut files: Vec<_> = tls_files.chain(config_file).filter_map(on_host).collect();
        files.extend(env_files.filter(|source| source.is_absolute()));
        let locate = |flag: &&str| Some(((*flag).to_owned(), on_host(config.get(flag)?)?));
        let dirs = config.data_dir().into_iter().chain(config.wal_dir().map(str::to_owned));
        let mut dirs = dirs.map(|dir| launch.working_dir.join(dir));
        Self {
            title: title.to_owned(),
            config_file: config.file().and_then(on_host),
            is_uncertain: launch.is_uncertain,
            published_url: urls::find_published(&config, &launch.ports, &inventory.system),
            unmounted_dir: dirs.find(|dir| {
                !launch.mounts.contains(dir)
                    || launch.mounts.path_on_host(dir).iter().any(is_in_image)
            }),
            tls_files: TLS_SETTINGS.iter().filter_map(locate).collect(),
            files,
            data_dir: config.data_dir().as_deref().and_then(on_host),
            wal_dir: config.wal_dir().and_then(on_host),
            server_certificate: config.client_tls().cert.as_deref().and_then(on_host),
            certificates,
            uses_server_certificate,
            version: version.map(str::to_owned),
            config,
            ..Self::default()
        }
    }

    /// Takes all settings from the same etcd as it runs.
    fn adopt_settings(&mut self, mut running: Self) {
        running.config.copy_origins(&self.config);
        let mut files = std::mem::take(&mut self.files);
        running.files.retain(|file| !files.contains(file));
        files.append(&mut running.files);
        *self = Self {
            files,
            config: running.config,
            config_file: running.config_file,
            data_dir: running.data_dir,
            wal_dir: running.wal_dir,
            unmounted_dir: running.unmounted_dir,
            published_url: running.published_url,
            certificates: running.certificates,
            uses_server_certificate: running.uses_server_certificate,
            server_certificate: running.server_certificate,
            tls_files: running.tls_files,
            ..std::mem::take(self)
        };
    }

    /// Takes what is unknown from the same etcd as it runs.
    fn fill_unknown_from(&mut self, running: &Self) {
        let is_unknown = |flag| self.config.unknown_setting(flag).is_some();
        self.transient_settings =
            NEEDED_SETTINGS.into_iter().filter(|it| is_unknown(*it)).collect();
        if is_unknown("data-dir") || is_unknown("name") {
            self.data_dir = self.data_dir.take().or_else(|| running.data_dir.clone());
        }
        if is_unknown("wal-dir") {
            self.wal_dir.clone_from(&running.wal_dir);
        }
        self.config.fill_unknown_from(&running.config);
        self.version = self.version.take().or_else(|| running.version.clone());
    }

    fn has_data(&self, inventory: &HostInventory) -> bool {
        self.data_owner(inventory).is_some()
    }

    fn data_owner<'i>(&self, inventory: &'i HostInventory) -> Option<&'i str> {
        inventory.directories.get(self.data_dir.as_ref()?.to_str()?)?.get("member")
    }
}

#[cfg(test)]
mod forms;
#[cfg(test)]
mod procedures;
#[cfg(test)]
mod tests;
