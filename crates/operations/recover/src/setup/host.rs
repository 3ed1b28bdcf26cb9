//! Chooses a host's files in the backups, and finds out what installing them changes.

use super::{
    BackupService, DiscoveryError, DiscoveryRequest, FileChange, HostSetup,
    archive::{Archive, Content, StoredFiles},
    certificates::Certificate,
    replacement::{Addresses, Replacement},
};
use hosts::{
    discover::{FileOverlay, HostReport, StartRisks, remote_host_of_url, visit_host},
    quote, quote_path,
    shell::wrap_in_main,
    spec::{ClientCertificates, HostSpec},
    ssh::{RemoteHost, is_this_machine},
    transfer::sha256_of_bytes,
};
use jiff::Timestamp;
use repository::Manifest;
use settings::{ClusterSettings, DEFAULT_FILE, RepositorySettings, Settings, local_directory};
use std::path::{Path, PathBuf};
use units::Revision;

/// A member that a host replaces, and its backups with files.
pub(super) type ReplacedMember<'l> = (Replacement, Vec<&'l Manifest>);

/// A host as it will be with its files installed.
pub(super) struct PreparedHost {
    pub(super) report: HostReport,
    pub(super) setup: HostSetup,
    pub(super) warnings: Vec<String>,
    pub(super) notes: Vec<String>,
    /// The certificates that the user must provide.
    pub(super) lacking: Vec<String>,
    pub(super) overlay: FileOverlay,
    /// How the host's backups connect to etcd.
    connection: Option<ClusterSettings>,
}

/// Lists the host's backups with files. `list` returns those that match a rule.
///
/// Files contain the host's address, so they go only to a host that has it. Without a recorded
/// address, the name decides, unless the cluster has no other host.
fn list_own<'l>(
    list: impl Fn(&dyn Fn(&Manifest) -> bool) -> Vec<&'l Manifest>,
    host: &HostReport,
    is_alone: bool,
) -> Vec<&'l Manifest> {
    let has_name = |it: &Manifest| it.host.as_ref() == Some(&host.hostname);
    let has_address = |it: &Manifest| it.files_address().map(|it| host.addresses.contains(&it));
    let is_absolute =
        |it: &Manifest| it.include.iter().flat_map(|it| &it.paths).all(|it| it.starts_with('/'));
    let rules: [&dyn Fn(&Manifest) -> bool; 3] = [
        &|it| it.files_host().is_some() && has_name(it) && has_address(it) != Some(false),
        &|it| {
            it.files_host().is_some()
                && has_address(it).unwrap_or(is_alone && it.etcd.members.len() == 1)
        },
        &|it| it.files_host().is_none() && has_name(it) && is_absolute(it),
    ];
    rules.into_iter().map(list).find(|list| !list.is_empty()).unwrap_or_default()
}

/// Drops the backups before the last one that started up to the point. That one can have finished
/// after the point's base.
fn skip_to_point(
    mut backups: Vec<&Manifest>,
    (time, revision): (Timestamp, Revision),
) -> Vec<&Manifest> {
    let precedes = |it: &&Manifest| it.started <= time && it.etcd.revision <= revision;
    backups.split_off(backups.iter().rposition(precedes).unwrap_or(0))
}

impl PreparedHost {
    pub(super) async fn new(
        request: &DiscoveryRequest<'_>,
        stored: Option<&StoredFiles<'_>>,
        remote: &RemoteHost,
        report: HostReport,
        (replaced, addresses): (Option<ReplacedMember<'_>>, &Addresses),
        is_alone: bool,
    ) -> Result<Self, DiscoveryError> {
        let (setup, overlay, warnings, notes, lacking) = Default::default();
        let mut host = Self { report, setup, overlay, warnings, notes, lacking, connection: None };
        let mut is_renamed = false;
        if let Some((stored, point)) = stored.zip(request.point) {
            let base = &point.chosen.backup.manifest;
            let list =
                |rule: &dyn Fn(&Manifest) -> bool| stored.listing.list_nearest_files(base, rule);
            let (replaces, own) = match replaced {
                Some((replacement, files)) => (Some(replacement), files),
                None => (None, list_own(list, &host.report, is_alone)),
            };
            let until = point.chosen.replay.iter().map(|it| it.until).fold(base.finished, Ord::max);
            let point = (until, point.chosen.revision());
            let own = skip_to_point(own, point);
            (host.setup.replaces, host.setup.addresses) = (replaces, addresses.clone());
            let of_point = skip_to_point(list(&|_| true), point).first().copied();
            let with_keys = own.iter().find(|it| it.has_keys_of(of_point.unwrap_or(base)));
            if with_keys.is_none() && !own.is_empty() {
                host.warnings.push(format!(
                    "the files of {} lack a Kubernetes encryption key of the restored point; \
                     afterwards, copy the encryption configuration from another host",
                    host.report.host
                ));
            }
            host.setup.files_from = with_keys.or(own.first()).map(|it| it.id);
            is_renamed = host.setup.replaces.is_none()
                && own.last().is_some_and(|it| it.host.as_ref() != Some(&host.report.hostname));
            host.setup.config_from = own.last().map(|it| it.id);
            let mut archive = stored.fetch_for(&host.setup).await?;
            host.setup.replaces.iter_mut().for_each(|it| it.read_endpoint(&archive));
            host.setup.adapted = archive.adapt(&host.setup);
            let before = (host.report.clone(), host.setup.clone());
            host.plan_files(remote, &archive, request).await?;
            // The user cannot remove a setting from a backup.
            if host.setup.start_risks.as_ref().is_some_and(|it| it.forced_by.is_some()) {
                (host.report, host.setup) = (before.0, HostSetup { drops_force: true, ..before.1 });
                archive.drop_force();
                host.plan_files(remote, &archive, request).await?;
                let name = &host.report.host;
                host.notes.push(format!("{name}: the backup's --force-new-cluster is turned off"));
            }
            if host.setup.files_from.is_some() {
                host.plan_certificates(remote, &archive).await?;
            }
        }
        host.plan_backups(remote, request).await?;
        host.select_etcd(request);
        // The backups of a rehearsal would become the latest ones of the real cluster.
        if is_renamed && host.setup.backups.as_ref().is_some_and(|it| it.needs_init) {
            host.setup.withhold_backups("its host name differs from the one in the backups");
        }
        Ok(host)
    }

    /// Selects the etcd that the host's config file describes.
    fn select_etcd(&mut self, request: &DiscoveryRequest<'_>) {
        if let Some(cluster) = self.find_local_config(request).or(self.connection.as_ref()) {
            self.report.select(&cluster.endpoints, cluster.local_data_dir());
        }
        self.read_etcd();
    }

    /// Gives each further member on this host an entry of its own, without files or backups.
    pub(super) fn split_siblings(&mut self) -> Vec<Self> {
        let split = |report| {
            let (setup, overlay, warnings, notes, lacking) = Default::default();
            let connection = self.connection.clone();
            let mut host = Self { report, setup, overlay, warnings, notes, lacking, connection };
            host.read_etcd();
            host
        };
        self.report.split_siblings().into_iter().map(split).collect()
    }

    /// The cluster in the request's config file, which `init` has not written to this host yet.
    fn find_local_config<'a>(&self, request: &DiscoveryRequest<'a>) -> Option<&'a ClusterSettings> {
        request.find_in(request.config.filter(|_| is_this_machine(&self.report.host))?)
    }

    pub(super) fn list_risks(&self, request: &DiscoveryRequest<'_>) -> Vec<String> {
        let etcd = self.report.etcd.iter().filter(|_| self.setup.platform.is_none());
        let config = self.find_local_config(request).or(self.connection.as_ref());
        etcd.flat_map(|etcd| super::check::list_risks(etcd, config)).collect()
    }

    async fn plan_files(
        &mut self,
        remote: &RemoteHost,
        archive: &Archive,
        request: &DiscoveryRequest<'_>,
    ) -> Result<(), DiscoveryError> {
        compare_files(remote, archive, &mut self.setup).await?;
        self.overlay = archive.to_overlay();
        if self.setup.files.is_empty() {
            return Ok(());
        }
        let report = visit_host(remote, &self.overlay).await;
        // A member's data is newer than any backup, and so are the files of the surviving hosts.
        let peer_urls = |it: &HostReport| it.etcd.as_ref().map(|etcd| etcd.config.peer_urls());
        let has_survived = match report.installations.is_empty() {
            true => peer_urls(&report) == peer_urls(&self.report),
            false => self.report.installations.iter().any(|it| it.has_data),
        };
        if request.from_member && has_survived && self.setup.replaces.is_none() {
            (self.setup, self.overlay) = Default::default();
            return Ok(());
        }
        self.report = report;
        self.select_etcd(request);
        Ok(())
    }

    /// Records what the run needs to know about the selected etcd.
    fn read_etcd(&mut self) {
        let Some(etcd) = &self.report.etcd else { return };
        self.setup.etcd_version.clone_from(&etcd.version);
        if !self.setup.files.is_empty() {
            let mut risks = StartRisks::of(etcd);
            risks.program.take_if(|it| self.setup.files.contains_key(it));
            self.setup.start_risks = Some(risks);
            self.setup.owners.extend(
                etcd.files.iter().filter_map(|file| Some((file.clone(), etcd.unit_user.clone()?))),
            );
        }
    }

    /// Reads Lifeboat's config file from the host, or else from its backup.
    async fn plan_backups(
        &mut self,
        remote: &RemoteHost,
        request: &DiscoveryRequest<'_>,
    ) -> Result<(), DiscoveryError> {
        let is_lost = self.setup.files.contains_key(Path::new(DEFAULT_FILE));
        let text = match self.overlay.0.get(DEFAULT_FILE).filter(|_| is_lost) {
            Some(text) => text.clone(),
            None => remote.run_script(&format!("cat {DEFAULT_FILE} 2>/dev/null || true\n")).await?,
        };
        let Ok(settings) = Settings::parse(&text) else { return Ok(()) };
        let Some(cluster) = request.find_in(&settings) else { return Ok(()) };
        let mut connection = cluster.clone();
        if self.lacks_any(remote, &cluster.password_file).await? {
            match cluster.password_file.clone().filter(|_| request.has_password) {
                Some(file) => _ = self.setup.files.insert(file, FileChange::Add),
                None => (connection.user, connection.password_file) = (None, None),
            }
        }
        let lacks_password = connection.user != cluster.user;
        self.connection = Some(connection);
        let all = cluster.repositories.iter().filter_map(|name| settings.repository(name));
        // The backups resume with the repository that is restored. Another may be lost.
        let restored = request.point.map(|point| point.access.repository.store().url());
        let is_restored = |url: &str, repository: &RepositorySettings| match local_directory(url) {
            Some(directory) => directory == Path::new(&repository.url),
            None => !repository.url.starts_with('/'),
        };
        let repository = restored.and_then(|url| all.clone().find(|own| is_restored(url, own)));
        let repository = repository.or_else(|| settings.repository(cluster.recovery_repository()?));
        let Some(repository) = repository else { return Ok(()) };
        let needs_key = self.lacks_any(remote, &repository.identities).await?;
        let credential_files = all.flat_map(|own| own.credential_files.values());
        let needs_credentials = self.lacks_any(remote, credential_files).await?;
        let state = remote.run_script("systemctl is-enabled lifeboat 2>&1 || true\n").await?;
        let directory = repository.url.starts_with('/').then(|| PathBuf::from(&repository.url));
        let has_own_repository = match directory.as_ref().filter(|_| is_lost) {
            Some(directory) => is_on_own_disk(remote, directory).await?,
            None => false,
        };
        self.setup.backups = Some(BackupService {
            has_own_repository,
            is_unconfirmed: false,
            is_enabled: !is_lost && state.lines().any(|line| line == "enabled"),
            withheld: None,
            is_rehearsal: false,
            cluster: cluster.name.to_string(),
            needs_init: is_lost || needs_key || needs_credentials,
            needs_key,
            lacks_password,
            directory,
        });
        Ok(())
    }

    /// Whether one of the files is neither on the host nor about to be installed.
    pub(super) async fn lacks_any(
        &self,
        remote: &RemoteHost,
        files: impl IntoIterator<Item = &PathBuf>,
    ) -> Result<bool, DiscoveryError> {
        let files = files.into_iter().filter(|file| !self.setup.files.contains_key(*file));
        let script: String =
            files.map(|file| format!("[ -e {} ] || echo missing\n", quote_path(file))).collect();
        Ok(!script.is_empty() && remote.run_script(&script).await?.contains("missing"))
    }

    /// Prefers the connection settings of the host's backups, which are known to work.
    pub(super) fn complete(&mut self, spec: &mut HostSpec, is_only_member: bool) {
        let stored = |file: &Path| self.overlay.0.get(file.to_str()?);
        if let Some(ClusterSettings { tls, user, password_file, endpoints, .. }) =
            self.connection.take()
        {
            (spec.etcd.user, spec.etcd.password_file) =
                (user.filter(|_| password_file.is_some()), password_file);
            if [&tls.ca, &tls.cert, &tls.key]
                .into_iter()
                .flatten()
                .all(|file| stored(file).is_some())
                && tls.server_name.is_none()
                && !tls.insecure_skip_verify
            {
                if tls.ca.is_some() {
                    spec.etcd.certificates =
                        Some(ClientCertificates { ca: tls.ca, cert: tls.cert, key: tls.key });
                }
                // Behind NAT, a host may not reach the address that it advertises. Endpoints on
                // other hosts are those of members that the recovery leaves out.
                let is_here = |url: &String| {
                    remote_host_of_url(url).is_none_or(|host| self.report.has_name(&host))
                };
                if let Some(member) = spec.member.as_mut().filter(|_| is_only_member) {
                    let is_new =
                        |url: &String| url.starts_with("http") && !member.client_urls.contains(url);
                    let new: Vec<_> =
                        endpoints.into_iter().filter(is_new).filter(is_here).collect();
                    member.client_urls.extend(new);
                }
            }
        }
        let etcd = self.report.etcd.as_ref();
        let client =
            spec.etcd.certificates.as_ref().or(etcd.and_then(|it| it.certificates.as_ref()));
        let files = [
            client.and_then(|it| it.cert.clone()),
            etcd.and_then(|it| it.server_certificate.clone()),
        ];
        self.setup.expiry.extend(files.into_iter().flatten().filter_map(|file| {
            let ends = Certificate::parse(stored(&file)?)?.ends;
            Some((file, ends))
        }));
    }
}

/// Records which of the archive's entries the host lacks, and which differ.
async fn compare_files(
    remote: &RemoteHost,
    archive: &Archive,
    setup: &mut HostSetup,
) -> Result<(), DiscoveryError> {
    let mut script = include_str!("compare.sh").to_owned();
    for (path, entry) in &archive.0 {
        let path = quote_path(path);
        script += &match &entry.content {
            Content::Directory => format!("directory {path}\n"),
            Content::Link(target) => format!("link {path} {}\n", quote(target)),
            Content::File(bytes) => {
                let keys =
                    str::from_utf8(bytes).ok().filter(|it| it.contains("EncryptionConfiguration"));
                format!(
                    "file {path} {} {}\n",
                    sha256_of_bytes(bytes),
                    keys.map(quote).unwrap_or_default()
                )
            }
        };
    }
    let answer = remote.run_script(&wrap_in_main(&script)).await?;
    if answer.lines().count() < archive.0.len() {
        return Err(remote.unexpected_answer(&answer).into());
    }
    for (path, word) in archive.0.keys().cloned().zip(answer.lines()) {
        match word {
            "directory" => _ = setup.files.insert(path, FileChange::Directory),
            "add" => _ = setup.files.insert(path, FileChange::Add),
            // An earlier config file could name a key or a store that is no longer in use.
            "replace" if path.starts_with("/etc/lifeboat") => {}
            "replace" => _ = setup.files.insert(path, FileChange::Replace),
            "keep" => setup.kept.push(path),
            _ => {}
        }
    }
    Ok(())
}

/// Whether the directory exists on a file system that is not shared over the network.
async fn is_on_own_disk(remote: &RemoteHost, directory: &Path) -> Result<bool, DiscoveryError> {
    const LOCAL_TYPES: [&str; 6] = ["ext2/ext3", "xfs", "btrfs", "zfs", "tmpfs", "overlayfs"];
    let script = format!("stat -f -c %T {} 2>/dev/null || true\n", quote_path(directory));
    Ok(LOCAL_TYPES.contains(&remote.run_script(&script).await?.trim()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A backup with the files of h1, when it was the only member, at a loopback address.
    fn backup(revision: u64, started: i64, finished: i64) -> Manifest {
        let [started, finished] = [started, finished].map(|it| Timestamp::from_second(it).unwrap());
        let object = serde_json::json!({"name": "x", "bytes": 1, "sha256": "00"});
        serde_json::from_value(serde_json::json!({
            "format": 1, "id": repository::BackupId::new(revision, started), "cluster": "prod",
            "fence": 1, "tool": "a test", "host": "h1", "started": started, "finished": finished,
            "source": {"kind": "live", "endpoint": "", "member_id": "1", "member_name": "m1"},
            "etcd": {
                "revision": revision, "compact_revision": 0, "hash": 1, "total_key": 1, "live_keys": 1,
                "hash_kv": {"hash": 1, "compact_revision": 0},
                "members": [{"id": "1", "name": "m1", "peer_urls": ["http://localhost:2380"]}],
            },
            "db": object, "object": object,
            "include": {"paths": ["/etc/etcd"], "per_host": true, "tar": object, "object": object},
            "compression": {"format": "zstd", "level": 1, "frame_bytes": 1},
            "verification": {"at": finished, "digest": true, "tree": true, "hash_kv": true},
        }))
        .unwrap()
    }

    #[test]
    fn files_without_an_address_go_to_another_host_only_if_it_is_alone() {
        let stored = backup(5, 1, 2);
        for (hostname, is_alone, count) in [("h1", false, 1), ("h2", false, 0), ("h2", true, 1)] {
            let host = HostReport { hostname: hostname.to_owned(), ..HostReport::default() };
            let own =
                list_own(|rule| Vec::from_iter(rule(&stored).then_some(&stored)), &host, is_alone);
            assert_eq!(own.len(), count, "{hostname} {is_alone}");
        }
    }

    #[test]
    fn files_are_those_of_the_last_backup_that_started_before_the_point() {
        let all = [backup(5, 10, 11), backup(7, 20, 40), backup(9, 50, 51)];
        for (second, revision, expected) in
            [(1, 1, 0), (15, 7, 0), (30, 8, 1), (60, 8, 1), (60, 9, 2)]
        {
            let point = (Timestamp::from_second(second).unwrap(), Revision(revision));
            assert_eq!(skip_to_point(all.iter().collect(), point)[0].id, all[expected].id);
        }
    }
}
