//! How a member is set up on its host.

use crate::settings::Source;
use etcd_launch::EtcdConfig;
use etcd_live::TlsOptions;
use hosts::{
    discover::{
        Finding, HostEtcd, HostReport, StartRisks, TLS_SETTINGS, distribution, visit_this_host_for,
    },
    platform::Platform,
    quote,
    spec::{ClientCertificates, ResolvedHost, Service},
};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    fs,
    net::IpAddr,
    path::{Path, PathBuf},
};

const ROOT: &str = "0:0";
const URL_FLAGS: [&str; 5] = [
    "listen-peer-urls",
    "listen-client-urls",
    "initial-advertise-peer-urls",
    "advertise-client-urls",
    "initial-cluster",
];

/// A member's settings, as far as they are known. Paths are those of its host.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct LocalMember {
    pub(crate) name: Option<String>,
    pub(crate) data_dir: Option<PathBuf>,
    pub(crate) wal_dir: Option<PathBuf>,
    /// Its data or WAL directory inside its container, if that is in no volume.
    pub(crate) unmounted_dir: Option<PathBuf>,
    /// `USER:GROUP` of the service.
    pub(crate) owner: Option<String>,
    pub(crate) service: Option<Service>,
    /// Whether it listens in a container's network.
    pub(crate) has_own_network: bool,
    /// Another service that starts the same member.
    pub(crate) rival: Option<Service>,
    /// The distribution that runs it.
    pub(crate) platform: Option<Platform>,
    /// How the distribution's unit and its etcd are stopped.
    pub(crate) stop_command: Option<String>,
    /// The binary that its service starts, if that does not exist.
    pub(crate) missing_program: Option<PathBuf>,
    /// The version of the binary that would be started: `3.5.16`, or only `3.5`.
    pub(crate) version: Option<String>,
    /// Client URLs to try, in order.
    pub(crate) client_urls: Vec<String>,
    /// The peer URLs that it is configured to advertise.
    pub(crate) peer_urls: Vec<String>,
    /// The CA, certificate and key of a client on its host.
    pub(crate) client_tls: ClientCertificates,
    /// etcd's certificates and keys, by the names of their flags, such as `peer-cert-file`.
    pub(crate) tls_files: BTreeMap<String, PathBuf>,
    /// Those of [`URL_FLAGS`] that are set on its host.
    pub(crate) url_settings: BTreeMap<String, UrlSetting>,
    /// Where its settings are, if that is known.
    pub(crate) source: Option<Source>,
    /// Where each setting is that does not have its default.
    pub(crate) sources: BTreeMap<String, Source>,
    /// The names of the flags on its command line.
    pub(crate) flags: Vec<String>,
    /// The IP addresses of its host.
    pub(crate) host_addresses: Vec<IpAddr>,
    /// The `--etcd-servers` of the Kubernetes API server on its host.
    pub(crate) api_server_urls: Vec<String>,
    /// The names and peer URLs of `--initial-cluster`, which may be long out of date.
    pub(crate) initial_cluster: Vec<(String, String)>,
    /// Whether `--force-new-cluster` is set.
    pub(crate) forces_new_cluster: bool,
    /// The file of `--log-outputs`.
    pub(crate) log_file: Option<PathBuf>,
    /// Why its manifest or config file cannot be read. Nothing else is then known.
    pub(crate) settings_error: Option<String>,
    /// Whether that file is missing or unreadable, as opposed to malformed.
    pub(crate) are_settings_hidden: bool,
    /// What was found on its host, but could not be read.
    pub(crate) unchecked: Vec<String>,
    /// The data directories of other clusters on its host, quoted for a shell.
    pub(crate) other_etcds: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct UrlSetting {
    pub(crate) urls: Vec<String>,
    pub(crate) source: Source,
}

impl LocalMember {
    /// Only a data directory is known.
    pub(crate) fn of_directory(data_dir: &Path, wal_dir: Option<&Path>) -> Self {
        let (data_dir, wal_dir) = (Some(data_dir.to_owned()), wal_dir.map(Path::to_owned));
        Self { data_dir, wal_dir, ..Self::default() }
    }

    /// As a cluster file describes it.
    pub(crate) fn of_host(host: &ResolvedHost) -> Self {
        let member = host.member.clone().unwrap_or_default();
        Self {
            name: Some(member.name),
            owner: host.owner.as_ref().map(ToString::to_string),
            service: Some(host.service.clone()),
            version: host.version.as_ref().map(ToString::to_string),
            client_urls: member.client_urls,
            peer_urls: member.peer_urls,
            client_tls: host.certificates.clone(),
            ..Self::of_directory(&host.data_dir, host.wal_dir.as_deref())
        }
    }

    /// Finds the members of this host, running or not. Of several clusters, it returns the
    /// distribution's main one, or else one that is down.
    pub(crate) fn discover(report: &HostReport) -> Vec<Self> {
        let mut found = Self::list(report).into_iter();
        let mut unreadable = report.findings.iter().filter_map(|finding| match finding {
            Finding::Unreadable { why, is_malformed, .. } => Some((why.clone(), *is_malformed)),
            _ => None,
        });
        let Some((mut main, main_peers)) = found.next() else {
            return Vec::from_iter(unreadable.next().map(|(why, is_malformed)| Self {
                name: Some("etcd".to_owned()),
                // The usual unit, whose log may say more.
                service: Some(Service::Systemd("etcd".to_owned())),
                settings_error: Some(why),
                are_settings_hidden: !is_malformed,
                ..Self::default()
            }));
        };
        let is_running = |member: &Self| {
            let mut running = report.all_etcds().filter(|etcd| etcd.running);
            member.container().and(member.data_dir.as_ref()).is_some()
                && running.any(|etcd| etcd.service == member.service)
        };
        let mut members = Vec::new();
        for (other, peers) in found {
            let lists =
                |peers: &[String], it: &Self| it.peer_urls.iter().any(|url| peers.contains(url));
            let is_member = match other.container().or(main.container()).is_some() {
                true => report.siblings.iter().any(|it| it.service == other.service),
                false => lists(&main_peers, &other) || lists(&peers, &main),
            };
            if is_running(&main) && is_running(&other) && other.data_dir == main.data_dir {
                main.rival = other.service;
            } else if is_member {
                members.push(other);
            } else if let Some(dir) = other.data_dir {
                main.other_etcds.push(quote(&dir.to_string_lossy()));
            }
        }
        main.unchecked.extend(unreadable.map(|(why, _)| why));
        main.api_server_urls.clone_from(&report.etcd_servers);
        members.insert(0, main);
        members
    }

    /// Adds what this host knows about the etcd with this data directory.
    pub(crate) async fn complete(self) -> Self {
        let resolve = |dir: &Option<PathBuf>| {
            let dir = dir.as_ref()?;
            fs::canonicalize(dir).or_else(|_| std::path::absolute(dir)).ok()
        };
        let Some(dir) = resolve(&self.data_dir) else { return self };
        let found = Self::list(&visit_this_host_for(&dir).await).into_iter();
        let is_same = |it: &Self| {
            resolve(&it.data_dir).as_ref() == Some(&dir)
                || it.unmounted_dir.is_some() && it.name == self.name
        };
        match found.filter(|(it, _)| is_same(it)).min_by_key(|(it, _)| it.data_dir.is_none()) {
            // The binary knows its version better than a cluster file.
            Some((host, _)) => {
                Self { version: host.version.clone().or(self.version), ..self }.or(host)
            }
            None => self,
        }
    }

    /// All etcds of the host, the main one first, each with the peer URLs of `--initial-cluster`.
    fn list(report: &HostReport) -> Vec<(Self, Vec<String>)> {
        let etcds = report.all_etcds();
        let peers = |etcd: &HostEtcd| {
            etcd.config.initial_cluster().into_iter().map(|(_, url)| url).collect()
        };
        let mut found: Vec<(_, Vec<_>)> = etcds.map(|it| (Self::of_etcd(it), peers(it))).collect();
        if let Some(main) = Self::of_distribution(report) {
            // Its etcd may also have been found as a pod or a process.
            let same = found.iter().position(|(it, _)| it.data_dir == main.data_dir);
            let (process, peers) = same.map(|at| found.remove(at)).unwrap_or_default();
            // A distribution generates the flags of its etcd for each release.
            let process = Self { flags: Vec::new(), sources: BTreeMap::new(), ..process };
            found.insert(0, (main.or(process), peers));
        }
        for (member, _) in &mut found {
            member.host_addresses.clone_from(&report.addresses);
        }
        found
    }

    fn of_etcd(etcd: &HostEtcd) -> Self {
        let owner = match &etcd.service {
            Some(Service::StaticPod(manifest)) => read_pod_user(manifest),
            _ => etcd.container.as_ref().map_or(&etcd.unit_user, |it| &it.user).clone(),
        };
        // An image or an unknown program may set another directory than etcd's default.
        let is_pod = matches!(etcd.service, Some(Service::StaticPod(_)));
        let is_certain = !etcd.wrapped
            && (is_pod || etcd.container.is_some() || etcd.config.get("data-dir").is_some());
        Self {
            unmounted_dir: etcd.unmounted_dir.clone().filter(|_| is_certain),
            data_dir: etcd.data_dir.clone(),
            wal_dir: etcd.wal_dir.clone(),
            owner: owner.or_else(|| etcd.service.as_ref().map(|_| ROOT.to_owned())),
            service: etcd.service.clone(),
            client_urls: etcd.client_urls(),
            has_own_network: etcd.has_own_network(),
            rival: etcd.rival.clone(),
            missing_program: StartRisks::of(etcd).confirm_here().program,
            version: etcd.version.clone(),
            client_tls: etcd.certificates.clone().unwrap_or_default(),
            tls_files: etcd.tls_files.clone(),
            ..Self::of_config(&etcd.config, &|flag| Source::of_etcd(etcd, flag))
        }
    }

    /// `locate` returns the place at which a setting takes effect.
    fn of_config(config: &EtcdConfig, locate: &dyn Fn(&str) -> Option<Source>) -> Self {
        let read = |flag: &str| {
            let urls = config.get(flag)?.split(',');
            let urls = urls.map(|url| url.trim().trim_end_matches('/').to_owned()).collect();
            Some((flag.to_owned(), UrlSetting { urls, source: locate(flag)? }))
        };
        let mut outputs = config.get("log-outputs").unwrap_or_default().split(',');
        Self {
            name: Some(config.name().to_owned()).filter(|name| !name.is_empty()),
            client_urls: config.client_urls(),
            peer_urls: config.peer_urls(),
            url_settings: URL_FLAGS.into_iter().filter_map(read).collect(),
            source: ["name", "data-dir"].into_iter().find_map(locate),
            sources: config.names().filter_map(|flag| Some((flag.into(), locate(flag)?))).collect(),
            flags: config.flags().map(str::to_owned).collect(),
            initial_cluster: config.initial_cluster(),
            forces_new_cluster: hosts::discover::forces_new_cluster(config),
            log_file: outputs.find(|it| it.starts_with('/')).map(PathBuf::from),
            ..Self::default()
        }
    }

    fn of_distribution(report: &HostReport) -> Option<Self> {
        let etcd = distribution::find(report, Path::new("/"))?;
        let platform = etcd.installation.platform;
        let source = Source::of_installation(&etcd.installation);
        let stop_command =
            (!etcd.installation.unit.is_empty()).then(|| etcd.installation.stop_command());
        let service = match platform {
            Platform::OpenShift => {
                Some(Service::StaticPod("/etc/kubernetes/manifests/etcd-pod.yaml".into()))
            }
            Platform::Kops | Platform::Talos => None,
            _ => Some(Service::Systemd(etcd.installation.unit)),
        };
        // k3s and RKE2 write etcd's config file into the data directory.
        let config = etcd.data_dir.as_ref().and_then(|dir| {
            let flag = format!("--config-file={}", dir.join("config").display());
            EtcdConfig::resolve(&[flag], "", &[], |path| fs::read_to_string(path).ok()).ok()
        });
        let locate = |flag: &&str| Some(((*flag).to_owned(), config.as_ref()?.get(flag)?.into()));
        Some(Self {
            data_dir: etcd.data_dir,
            // The distribution starts as root, and sets the owner of the data itself.
            owner: Some(ROOT.to_owned()),
            service,
            platform: Some(platform),
            stop_command,
            client_urls: etcd.endpoints,
            client_tls: etcd.certificates,
            tls_files: TLS_SETTINGS.iter().filter_map(locate).collect(),
            // That file is generated, so it is not the place to change a setting.
            source: Some(source),
            ..config.as_ref().map(|config| Self::of_config(config, &|_| None)).unwrap_or_default()
        })
    }

    /// Takes from `other` whatever is unknown.
    fn or(self, other: Self) -> Self {
        fn pick<T: Default + PartialEq>(own: T, other: T) -> T {
            if own == T::default() { other } else { own }
        }
        Self {
            name: self.name.or(other.name),
            data_dir: self.data_dir.or(other.data_dir),
            wal_dir: self.wal_dir.or(other.wal_dir),
            unmounted_dir: self.unmounted_dir.or(other.unmounted_dir),
            owner: self.owner.or(other.owner),
            service: self.service.or(other.service),
            has_own_network: self.has_own_network || other.has_own_network,
            rival: self.rival.or(other.rival),
            platform: self.platform.or(other.platform),
            stop_command: self.stop_command.or(other.stop_command),
            missing_program: self.missing_program.or(other.missing_program),
            version: self.version.or(other.version),
            client_urls: pick(self.client_urls, other.client_urls),
            peer_urls: pick(self.peer_urls, other.peer_urls),
            client_tls: pick(self.client_tls, other.client_tls),
            tls_files: pick(self.tls_files, other.tls_files),
            url_settings: pick(self.url_settings, other.url_settings),
            source: self.source.or(other.source),
            sources: pick(self.sources, other.sources),
            flags: pick(self.flags, other.flags),
            host_addresses: pick(self.host_addresses, other.host_addresses),
            api_server_urls: self.api_server_urls,
            initial_cluster: pick(self.initial_cluster, other.initial_cluster),
            forces_new_cluster: self.forces_new_cluster || other.forces_new_cluster,
            log_file: self.log_file.or(other.log_file),
            settings_error: self.settings_error,
            are_settings_hidden: self.are_settings_hidden,
            unchecked: self.unchecked,
            other_etcds: self.other_etcds,
        }
    }

    /// `USER:GROUP` of the service, unless that is root.
    pub(crate) fn find_other_user(&self) -> Option<&str> {
        self.owner.as_deref().filter(|owner| *owner != ROOT)
    }

    pub(crate) fn container(&self) -> Option<(&str, &str)> {
        self.service.as_ref()?.container()
    }

    pub(crate) fn tls_options(&self) -> TlsOptions {
        self.client_tls.clone().into()
    }
}

/// `runAsUser` and `runAsGroup` of a static pod, if all its containers agree.
fn read_pod_user(manifest: &Path) -> Option<String> {
    let text = fs::read_to_string(manifest).ok()?;
    let read = |key: &str| {
        let lines = text.lines().filter_map(|line| line.trim().strip_prefix(key));
        let mut ids = lines.map(|id| id.trim().parse::<u32>().ok());
        let first = ids.next()?;
        first.filter(|_| ids.all(|id| id == first))
    };
    Some(format!("{}:{}", read("runAsUser:")?, read("runAsGroup:").unwrap_or(0)))
}
