//! What a host needs besides etcd's data: its files, its distribution and its backup service.
//!
//! A run without a cluster file derives these from the repository and the hosts. The plan has only
//! paths. Contents and credentials are [`StepInputs`], which each process loads again.

use crate::{plan::RecoveryPlan, text::merge_hosts};
use hosts::{
    discover::StartRisks,
    facts::HostFacts,
    platform::{Installation, Platform},
    service::unit_name,
    spec::{ResolvedHost, Service},
};
use repository::BackupId;
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

mod archive;
mod certificates;
mod check;
mod cluster;
mod error;
mod host;
mod inputs;
mod present_addresses;
mod replacement;
mod snapshot_hosts;

pub use check::find_obstacles;
pub use cluster::{DiscoveredCluster, DiscoveryRequest};
pub use error::DiscoveryError;
pub use inputs::{HostSecrets, StepInputs};
pub use replacement::list_manual_steps;
pub(crate) use replacement::{Addresses, replace_addresses};
pub use snapshot_hosts::HostAmbiguity;

/// The kubelet also writes there.
pub(crate) const KUBELET_DIR: &str = "/var/lib/kubelet";

/// The users that `k0s install` creates, each with a file in `pki` that it owns.
pub(crate) const K0S_USERS: [(&str, &str); 4] = [
    ("etcd", "etcd/server.key"),
    ("kube-apiserver", "server.key"),
    ("konnectivity-server", "konnectivity.key"),
    ("kube-scheduler", "scheduler.key"),
];

/// What a run does on one host besides restoring etcd's data.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub struct HostSetup {
    /// The backup that has the host's files of the restored point.
    pub(crate) files_from: Option<BackupId>,
    /// The host's latest backup. Lifeboat's own config file must not go back in time.
    pub(crate) config_from: Option<BackupId>,
    /// The paths that the host lacks, or that differ from the backup's.
    pub(crate) files: BTreeMap<PathBuf, FileChange>,
    /// Encryption configurations that stay, because they only add to the backup's.
    pub(crate) kept: Vec<PathBuf>,
    /// Files with a known `USER:GROUP`. Backups have owners as numbers, which a new host may use
    /// for others, so these show what the numbers stand for.
    pub(crate) owners: BTreeMap<PathBuf, String>,
    /// The version of etcd once the files are installed.
    pub(crate) etcd_version: Option<String>,
    /// When each of the installed certificates expires, in seconds since 1970.
    pub(crate) expiry: BTreeMap<PathBuf, i64>,
    /// The lost member whose place the host takes.
    pub(crate) replaces: Option<replacement::Replacement>,
    /// The addresses of all replaced hosts, which change in every host's files.
    pub(crate) addresses: Addresses,
    /// The files in which an address or a name changes.
    pub(crate) adapted: Vec<PathBuf>,
    /// Whether `--force-new-cluster` is turned off in the files.
    pub(crate) drops_force: bool,
    /// The certificates that kubeadm issues.
    pub(crate) issued: Vec<certificates::Issue>,
    /// Certificates that stay, because the backup's are not valid.
    pub(crate) own_certificates: Vec<PathBuf>,
    /// Those of the settings that the run installs.
    #[serde(skip)]
    pub(crate) start_risks: Option<StartRisks>,
    pub(crate) platform: Option<Installation>,
    pub(crate) backups: Option<BackupService>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum FileChange {
    Directory,
    Add,
    Replace,
}

/// How a host backs up the cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
#[expect(clippy::struct_excessive_bools, reason = "independent facts in a stored plan")]
pub(crate) struct BackupService {
    /// The cluster's name in the config file.
    pub(crate) cluster: String,
    /// Whether the host has lost its config file, key or credentials.
    pub(crate) needs_init: bool,
    /// Whether the config file names a private key that the host lacks. Others never receive one.
    pub(crate) needs_key: bool,
    /// Whether etcd's password is lost, and the user has not specified it.
    pub(crate) lacks_password: bool,
    /// The repository, if it is a directory.
    pub(crate) directory: Option<PathBuf>,
    /// Whether the host already has its config file, and an enabled service.
    pub(crate) is_enabled: bool,
    /// Why the run must not start the backups.
    pub(crate) withheld: Option<String>,
    /// Whether the user has asked for that.
    pub(crate) is_rehearsal: bool,
    /// Whether the repository is on one of the host's own disks, so that no other host writes to it.
    pub(crate) has_own_repository: bool,
    /// Whether the user has yet to say that the original cluster is lost.
    pub(crate) is_unconfirmed: bool,
}

impl HostSetup {
    /// Keeps the run from starting the host's backups, because the user has asked for that.
    pub fn mark_as_rehearsal(&mut self, reason: &str) {
        self.withhold_backups(reason);
        self.backups.iter_mut().for_each(|service| service.is_rehearsal = true);
    }

    /// Keeps the run from starting the host's backups.
    pub(crate) fn withhold_backups(&mut self, reason: &str) {
        self.backups.iter_mut().for_each(|it| it.withheld = Some(reason.to_owned()));
    }

    /// Whether the backup has files that the host lacks.
    pub fn lacks_files(&self) -> bool {
        self.files.values().any(|change| *change == FileChange::Add)
    }

    /// Whether the host takes the place of a member that had another host.
    pub fn is_replacement(&self) -> bool {
        self.replaces.is_some()
    }

    fn installs(&self, service: &Service) -> bool {
        match service {
            Service::StaticPod(manifest) => self.files.contains_key(manifest),
            Service::Systemd(unit) => {
                self.files.contains_key(&Path::new("/etc/systemd/system").join(unit_name(unit)))
            }
            Service::Command(_) => false,
        }
    }

    /// Changes the facts to what they will be when etcd starts.
    pub(crate) fn anticipate(&self, host: &ResolvedHost, facts: &mut HostFacts) {
        let is_installed = |file: &Path| {
            let changes =
                |path| self.files.get(path).is_some_and(|it| *it != FileChange::Directory);
            file.ancestors().any(changes)
        };
        facts.missing_files.retain(|file| !is_installed(Path::new(file)));
        facts.service_known |= self.installs(&host.service);
        for (client, (is_known, _)) in host.clients.iter().zip(&mut facts.clients) {
            *is_known |= self.installs(&client.service);
        }
        if let Some(file) = host.certificates.cert.as_ref().filter(|file| is_installed(file)) {
            facts.certificate_ends = self.expiry.get(file).copied();
        }
        if let Some(file) = host.server_certificate.as_ref().filter(|file| is_installed(file)) {
            facts.server_certificate_ends = self.expiry.get(file).copied();
            facts.names_not_in_certificate.clear();
        }
        if !self.files.is_empty() {
            // Without a version, the data is built for that of the backup.
            facts.etcd_version = self.etcd_version.clone().filter(|_| self.platform.is_none());
            (facts.service_disabled, facts.etcd_name) = (false, None);
        }
        if host.service.container().is_some() {
            facts.etcd_version.clone_from(&self.etcd_version);
            // The engine has named the directory, to which Bitnami's image adds files.
            facts.data.iter_mut().for_each(|data| data.foreign = None);
        }
        // A distribution names its members and renews its certificates when it starts.
        if let Some(installation) = &self.platform {
            (facts.etcd_name, facts.certificate_ends) = (None, None);
            facts.data.iter_mut().for_each(|data| data.foreign = None);
            facts.missing_files.retain(|_| !installation.platform.is_rancher());
        }
    }

    /// Counts the files, and names the replaced ones that matter most.
    fn count_files(&self) -> Option<String> {
        let with = |change| self.files.iter().filter(move |(_, it)| **it == change);
        let replaced = Vec::from_iter(with(FileChange::Replace).map(|(path, _)| path));
        let is_ca = |path: &&&PathBuf| path.file_stem().is_some_and(|it| it == "ca");
        let counts = [
            (with(FileChange::Add).count(), "added".to_owned()),
            (self.issued.len(), "issued by kubeadm".to_owned()),
            (
                replaced.len(),
                match (replaced.iter().find(is_ca), replaced.first()) {
                    (Some(_), _) => "replaced, including the cluster's CA".to_owned(),
                    (_, Some(path)) => format!("replaced, including {}", path.display()),
                    (_, None) => String::new(),
                },
            ),
        ];
        let counts = counts.iter().filter(|it| it.0 > 0).map(|(count, it)| format!("{count} {it}"));
        Some(Vec::from_iter(counts).join(", ")).filter(|it| !it.is_empty())
    }

    fn describe_files(&self) -> Vec<String> {
        let Some(backup) = self.files_from else {
            return vec!["keeps its own files; none are installed".to_owned()];
        };
        let with = |change| self.files.iter().filter(move |(_, it)| **it == change);
        let (added, replaced) = (with(FileChange::Add).count(), with(FileChange::Replace));
        let count = replaced.clone().count();
        let mut lines = vec![format!("{added} to add, {count} to replace, from backup {backup}")];
        lines.extend(replaced.map(|(path, _)| format!("replaces {}", path.display())));
        lines.extend(self.kept.iter().map(|path| {
            format!("keeps {}, which has all of the backup's encryption keys", path.display())
        }));
        let adapted = self.adapted.iter().filter(|path| self.files.contains_key(*path));
        lines.extend(
            adapted.map(|path| format!("changes addresses or names in {}", path.display())),
        );
        lines.extend(self.describe_certificates());
        lines
    }
}

impl RecoveryPlan {
    pub(crate) fn setup_of(&self, host: &ResolvedHost) -> Option<&HostSetup> {
        self.setups.get(&host.label)
    }

    /// Whether any host takes the place of a member that had another host.
    pub fn has_replacement_hosts(&self) -> bool {
        self.setups.values().any(HostSetup::is_replacement)
    }

    /// The distribution that runs etcd.
    pub fn platform(&self) -> Option<Platform> {
        find_platform(&self.setups)
    }

    /// Whether the first host is restored by a cluster reset, and the others join it.
    pub(crate) fn is_rancher(&self) -> bool {
        self.platform().is_some_and(Platform::is_rancher)
    }

    /// Where a host keeps replaced files. It is outside the state directory, whose owner systemd
    /// changes, and outside the directory of manifests, where the kubelet would start them.
    pub(crate) fn old_files_dir(&self) -> PathBuf {
        format!("/var/backups/lifeboat-{}", self.run).into()
    }

    pub(crate) fn find_setup_problems(&self, host: &ResolvedHost) -> Vec<String> {
        let (facts, mut problems) = (self.host_facts(host), Vec::new());
        let is_mount =
            facts.data.as_ref().is_some_and(|it| it.disk.as_ref() == Some(&host.data_dir));
        if self.is_rancher() && is_mount {
            let path = host.data_dir.display();
            problems.push(format!(
                "a cluster reset cannot rename the mount point {path}: mount its parent instead"
            ));
        }
        if self.files_only && self.setup_of(host).is_none_or(|it| it.files_from.is_none()) {
            problems
                .push("no backup has its files: use the name and address of the lost host".into());
        }
        if let Some(platform) = self.platform().filter(|_| self.files_only) {
            problems.push(format!(
                "`files` does not support {}: omit it to recover the cluster",
                platform.name()
            ));
        }
        let is_pod = matches!(host.service, Service::StaticPod(_));
        let mut clients = host.clients.iter().zip(&facts.clients);
        let lacks_kubelet =
            clients.any(|(it, (known, _))| it.service.name() == "kubelet" && !known);
        if is_pod && lacks_kubelet && self.setup_of(host).is_some() {
            problems
                .push("the kubelet is not installed: install the packages of the lost host".into());
        }
        problems
    }
}

fn find_platform(setups: &BTreeMap<String, HostSetup>) -> Option<Platform> {
    setups.values().find_map(|setup| Some(setup.platform.as_ref()?.platform))
}

/// Describes the hosts' files, backups and distribution, as the labelled lines of a plan.
pub(crate) fn describe_setups(
    plan: &RecoveryPlan,
    is_verbose: bool,
) -> Vec<(&'static str, String)> {
    let mut lines = Vec::new();
    let mut add = |key, describe: &dyn Fn(&HostSetup) -> Vec<String>| {
        let texts = plan.setups.iter().flat_map(|(label, setup)| {
            describe(setup).into_iter().map(move |text| format!("{label}: {text}"))
        });
        lines.extend(merge_hosts(&plan.spec, texts).into_iter().map(|text| (key, text)));
    };
    add("new host", &|setup| setup.replaces.iter().map(|it| it.describe()).collect());
    add("files", &|setup| match is_verbose {
        true => setup.describe_files(),
        false => Vec::from_iter(setup.count_files()),
    });
    add("backups", &|setup| {
        setup
            .backups
            .iter()
            .filter(|_| !plan.files_only)
            .filter_map(BackupService::describe)
            .collect()
    });
    lines.extend(plan.platform().filter(|it| it.is_rancher()).map(|platform| {
        ("tested", format!("only against a stand-in, not against {} itself", platform.name()))
    }));
    lines.extend(list_manual_steps(&plan.setups).into_iter().map(|step| ("you must", step)));
    lines.into_iter().map(|(key, text)| (key, text.replace(char::is_control, " "))).collect()
}

impl BackupService {
    fn describe(&self) -> Option<String> {
        let key = if self.needs_key { " and private key" } else { "" };
        match &self.withheld {
            Some(reason) => Some(format!("it will take no backups, because {reason}")),
            None if self.is_unconfirmed => Some(format!(
                "set up again, with this command's store credentials{key}, but only if you confirm \
                 that the original cluster is lost (--original-is-lost); to rehearse, pass --no-backups"
            )),
            None => (self.needs_init)
                .then(|| format!("set up again, with this command's store credentials{key}")),
        }
    }
}
