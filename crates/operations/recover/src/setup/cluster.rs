//! Describes a cluster from its backups and its hosts, in place of a cluster file.

use super::{
    DiscoveryError, FileChange, HostSetup, K0S_USERS,
    archive::StoredFiles,
    find_platform,
    host::{PreparedHost, ReplacedMember},
    present_addresses::{adopt_own_address, follow_moved_host},
    replacement::{Addresses, Replacement, list_member_files, replace_addresses},
    snapshot_hosts::{check_one_cluster, choose_from_outside},
};
use crate::survey::ClusterSurvey;
use futures::future::{join_all, try_join_all};
use hosts::{
    discover::{
        DiscoverySources, FileOverlay, Finding, HostEtcd, HostReport, KnownMember, KnownMembers,
        describe_cluster, has_container_engine, host_of_url, remote_host_of_url, visit_host,
        visit_this_host,
    },
    platform::{Installation, Platform, is_recoverable},
    spec::{BackupSource, ClusterName, ClusterSpec, HostSpec, MemberSpec, SshSettings},
    ssh::{RemoteHost, SshConnections, is_this_machine},
};
use repository::{Manifest, lease::this_host, lineage::Observation, listing::Listing};
use settings::{ClusterSettings, Settings};
use source::RepositoryPoint;
use std::{collections::BTreeMap, net::SocketAddr, path::PathBuf};

pub(super) const THIS_HOST: &str = "localhost";

/// What is known before the hosts are inspected.
pub struct DiscoveryRequest<'a> {
    /// The cluster's name.
    pub cluster: ClusterName,
    /// This machine's config file.
    pub config: Option<&'a Settings>,
    /// Where its backups are.
    pub backup: Option<BackupSource>,
    /// The point to restore, if it is in a repository.
    pub point: Option<&'a RepositoryPoint>,
    /// The members in the snapshot, if it is a file.
    pub file_members: Option<KnownMembers>,
    /// The hosts that the user has named. The default is those of the members, or else this one.
    pub hosts: Vec<String>,
    /// The member that each of these hosts replaces, if it has another name or address.
    pub replaces: BTreeMap<String, String>,
    /// How the hosts are reached.
    pub ssh: SshSettings,
    /// Whether a member's data is restored instead of the point.
    pub from_member: bool,
    /// Whether the user has specified etcd's password, which is in no backup.
    pub has_password: bool,
}

/// A cluster as it will be once its hosts have their files.
#[derive(Clone, Debug, Default)]
pub struct DiscoveredCluster {
    /// The equivalent of a cluster file.
    pub spec: ClusterSpec,
    /// What each host needs besides etcd's data, by its label.
    pub setups: BTreeMap<String, HostSetup>,
    /// What the user must correct after the run.
    pub warnings: Vec<String>,
    /// What the user should know before confirming.
    pub notes: Vec<String>,
    /// What would stop a recovery after an outage.
    pub risks: Vec<String>,
    /// The members whose etcd is not running.
    pub stopped: Vec<String>,
    /// Whether the hosts were taken from a snapshot's member list, which may be out of date.
    pub has_snapshot_hosts: bool,
    /// Whether it has only this host, because neither the user nor a backup has named any.
    pub is_host_assumed: bool,
}

impl DiscoveredCluster {
    /// The distribution that runs etcd.
    pub fn platform(&self) -> Option<Platform> {
        find_platform(&self.setups)
    }

    /// Whether one of the hosts has its own files in the backups, and is set up to take them.
    pub fn has_stored_backups(&self) -> bool {
        let own = self.setups.values().filter(|it| it.files_from.is_some() && !it.is_replacement());
        own.flat_map(|it| &it.backups).any(|it| it.withheld.is_none())
    }

    /// Whether the backups' files would replace files that a host has.
    pub fn replaces_files(&self) -> bool {
        let mut changes = self.setups.values().flat_map(|setup| setup.files.values());
        changes.any(|change| *change == FileChange::Replace)
    }

    /// Corrects a survey for the files that will be installed.
    pub(crate) fn anticipate(&self, survey: &mut ClusterSurvey) {
        for host in self.spec.resolve_hosts() {
            if let Some((setup, facts)) =
                self.setups.get(&host.label).zip(survey.facts.get_mut(&host.label))
            {
                setup.anticipate(&host, facts);
            }
        }
    }
}

impl<'a> DiscoveryRequest<'a> {
    /// A request for this host as it is, without the backups.
    pub fn of_this_host(cluster: ClusterName, config: Option<&'a Settings>) -> Self {
        Self {
            cluster,
            config,
            backup: None,
            point: None,
            file_members: None,
            hosts: vec![THIS_HOST.to_owned()],
            replaces: BTreeMap::new(),
            ssh: SshSettings { local: Some(true), ..SshSettings::default() },
            from_member: true,
            has_password: false,
        }
    }

    /// The cluster's section in a config file.
    pub(super) fn find_in<'s>(&self, config: &'s Settings) -> Option<&'s ClusterSettings> {
        let name = self.point.map_or(&*self.cluster, |point| point.access.cluster.as_str());
        match &config.clusters[..] {
            // A file has no cluster name, so it is restored under the default one.
            [only]
                if self.file_members.is_some()
                    && name == "etcd"
                    && only.local_data_dir().is_some() =>
            {
                Some(only)
            }
            clusters => clusters.iter().find(|it| it.name.as_str() == name),
        }
    }

    /// Reads the repository and inspects the hosts. It changes nothing.
    pub async fn discover(&self) -> Result<DiscoveredCluster, DiscoveryError> {
        let stored = match self.point {
            Some(point) => Some(StoredFiles::list(&point.access).await?),
            None => None,
        };
        let listing = stored.as_ref().map(|stored| &stored.listing);
        let latest = listing.zip(self.point).map(|(listing, point)| find_latest(listing, point));
        let mut known = latest.map(KnownMembers::from).and_then(keep_started);
        let has_snapshot_hosts = self.hosts.is_empty()
            && latest.map_or(self.file_members.is_some(), Manifest::is_import);
        let is_host_assumed = self.hosts.is_empty() && known.is_none() && !has_snapshot_hosts;
        if let Some((known, latest)) = known.as_mut().zip(latest).filter(|_| self.hosts.is_empty())
        {
            follow_moved_host(known, latest).await;
        }
        let names = match has_snapshot_hosts {
            true => self.list_snapshot_hosts(&mut known, listing).await?,
            false => self.list_hosts(known.as_ref(), listing).await,
        };
        let connections = SshConnections::new()?;
        let remotes = connections.remote_hosts(&self.ssh, &names);
        let replaceable = self.list_replaceable(listing, known.as_ref());
        let members = Vec::from_iter(replaceable.iter().map(|(it, _)| it.name.clone()));
        if let Some(member) = self.replaces.values().find(|it| !members.contains(it)).cloned() {
            return Err(DiscoveryError::NotReplaceable { member, members });
        }
        let reports = visit_all(&remotes, &members).await?;
        let replace = async |(remote, report): (&RemoteHost, &HostReport)| {
            let name = self.replaces.get(&report.host);
            let Some((member, files)) = replaceable.iter().find(|(it, _)| Some(&it.name) == name)
            else {
                return Ok(None);
            };
            let replacement = Replacement::new(member, files[0], remote, report).await?;
            Ok::<Option<ReplacedMember<'_>>, DiscoveryError>(Some((replacement, files.clone())))
        };
        let replaced = try_join_all(remotes.iter().zip(&reports).map(replace)).await?;
        let addresses: Addresses =
            replaced.iter().flatten().flat_map(|(it, _)| it.addresses.clone()).collect();
        let is_alone = names.len() == 1 && known.as_ref().is_some_and(|it| it.members.len() == 1);
        let prepare = |((remote, report), replaced)| {
            PreparedHost::new(
                self,
                stored.as_ref(),
                remote,
                report,
                (replaced, &addresses),
                is_alone,
            )
        };
        let mut hosts =
            try_join_all(remotes.iter().zip(reports).zip(replaced).map(prepare)).await?;
        let lacking = Vec::from_iter(hosts.iter().flat_map(|host| host.lacking.clone()));
        if !lacking.is_empty() {
            return Err(DiscoveryError::Certificates(lacking));
        }
        if has_snapshot_hosts {
            check_one_cluster(hosts.iter().map(|host| &host.report))?;
        }
        if let Some(known) = &mut known {
            move_members(known, &mut hosts);
            for etcd in hosts.iter().filter_map(|host| host.report.etcd.as_ref()) {
                adopt_own_address(known, etcd);
            }
        }
        for (host, remote) in hosts.iter_mut().zip(&remotes) {
            host.setup.platform = find_installation(host, remote, known.as_ref()).await?;
        }
        listing.map_or(Ok(()), |listing| self.check_files(&mut hosts, listing, members))?;
        // A cluster reset runs on the first host, and is simplest on one that joins no other.
        hosts.sort_by_key(|host| {
            let has_files = host.setup.files_from.is_some();
            host.setup.platform.as_ref().map(|it| (!has_files && !it.has_data, it.join.is_some()))
        });

        let siblings = Vec::from_iter(hosts.iter_mut().flat_map(PreparedHost::split_siblings));
        hosts.extend(siblings);
        let risks = hosts.iter().flat_map(|host| host.list_risks(self)).collect();
        let stopped = hosts.iter().flat_map(|it| &it.report.etcd).filter(|it| !it.running);
        let stopped = stopped.map(|it| it.config.name().to_owned()).collect();
        let (mut spec, mut findings) = self.describe(&hosts, known);
        // The planner refuses members on further hosts, once it has also found those in etcd's data.
        findings.retain(|finding| !has_snapshot_hosts || !is_on_further_host(finding, &names));
        let mut findings = Vec::from_iter(findings.iter().map(ToString::to_string));
        for (host, spec) in hosts.iter_mut().zip(&mut spec.hosts) {
            host.complete(spec, is_alone);
        }
        if findings.is_empty() {
            findings.extend(spec.find_problems().iter().map(ToString::to_string));
        }
        if !findings.is_empty() {
            return Err(DiscoveryError::Incomplete { findings, hosts: names });
        }
        let warnings = hosts.iter().flat_map(|host| host.warnings.clone()).collect();
        let notes = hosts.iter().flat_map(|host| host.notes.clone()).collect();
        let mut setups = BTreeMap::new();
        for (host, PreparedHost { mut setup, .. }) in spec.resolve_hosts().into_iter().zip(hosts) {
            // An included directory may contain etcd's data, which must come from the snapshot.
            let data = host.data_dir.join(if setup.platform.is_some() { "" } else { "member" });
            setup.files.retain(|path, _| {
                !host.wal_dir.iter().chain([&data]).any(|it| path.starts_with(it))
            });
            if let Some(k0s) = setup.platform.as_ref().filter(|it| it.platform == Platform::K0s) {
                setup.owners = K0S_USERS
                    .map(|(user, file)| (k0s.dir.join("pki").join(file), format!("{user}:0")))
                    .into();
            }
            setups.insert(host.label, setup);
        }
        Ok(DiscoveredCluster {
            spec,
            setups,
            warnings,
            notes,
            risks,
            stopped,
            has_snapshot_hosts,
            is_host_assumed,
        })
    }

    /// The members whose files are in the backups, each with those backups.
    fn list_replaceable<'l>(
        &self,
        listing: Option<&'l Listing>,
        known: Option<&KnownMembers>,
    ) -> Vec<(KnownMember, Vec<&'l Manifest>)> {
        let Some((listing, point)) = listing.zip(self.point) else { return Vec::new() };
        let base = &point.chosen.backup.manifest;
        let members = known.into_iter().flat_map(|known| &known.members);
        let found = members.map(|it| (it.clone(), list_member_files(listing, base, it)));
        found.filter(|(_, files)| !files.is_empty()).collect()
    }

    async fn list_hosts(
        &self,
        known: Option<&KnownMembers>,
        listing: Option<&Listing>,
    ) -> Vec<String> {
        if !self.hosts.is_empty() {
            return self.hosts.clone();
        }
        let members = known.map_or(&[][..], |known| &known.members);
        let host_of = |member| find_remote_host(member).unwrap_or(THIS_HOST.to_owned());
        let mut hosts: Vec<_> = members.iter().map(host_of).collect();
        hosts.sort();
        hosts.dedup();
        let names_others = hosts.iter().any(|host| host != THIS_HOST);
        if names_others && has_container_engine() && self.are_local_containers(members).await {
            return vec![THIS_HOST.to_owned()];
        }
        // Behind NAT, a host has stored etcd's files, but lacks the address that it advertises.
        let is_own = |it: &Manifest| {
            it.has_files_of(&this_host()) && it.include.iter().any(|files| files.paths.len() > 1)
        };
        let has_own_files =
            || listing.into_iter().flat_map(Listing::list_with_files).take(1).any(is_own);
        match &hosts[..] {
            [] => vec![THIS_HOST.to_owned()],
            [only] if !is_this_machine(only) && has_own_files() => vec![THIS_HOST.to_owned()],
            _ => hosts,
        }
    }

    /// Lists the hosts of the members in a file, or in the imported snapshot that `known` is from.
    /// For a file, `known` becomes the list that the hosts must match.
    async fn list_snapshot_hosts(
        &self,
        known: &mut Option<KnownMembers>,
        listing: Option<&Listing>,
    ) -> Result<Vec<String>, DiscoveryError> {
        let Some(mut members) = self.file_members.clone().and_then(keep_started).or(known.clone())
        else {
            return Ok(vec![THIS_HOST.to_owned()]);
        };
        // Next to members on other hosts, one at a loopback address is left from an earlier cluster.
        if members.members.iter().any(|member| find_remote_host(member).is_some()) {
            members.members.retain(|member| find_remote_host(member).is_some());
        }
        let mut hosts = self.list_hosts(Some(&members), listing).await;
        if !hosts.iter().any(|host| is_this_machine(host)) {
            let (here, backed_up) = (visit_this_host().await, listing.map(list_backed_up_hosts));
            hosts = choose_from_outside(&members, hosts, &here, backed_up)?;
        }
        if self.file_members.is_none() {
            return Ok(hosts);
        }
        // This host alone is described by its own settings, whatever cluster the file is from.
        if matches!(&hosts[..], [only] if is_this_machine(only)) {
            return Ok(vec![THIS_HOST.to_owned()]);
        }
        // The hosts know their current client URLs.
        members.members.iter_mut().for_each(|member| member.client_urls.clear());
        *known = Some(members);
        Ok(hosts)
    }

    /// Whether all members run in containers on this host, whose addresses then name no hosts. If the
    /// containers were removed, the config file still has a local endpoint for each.
    async fn are_local_containers(&self, members: &[KnownMember]) -> bool {
        let hosts = members.iter().flat_map(|it| it.peer_urls.iter().chain(&it.client_urls));
        if hosts.filter_map(|url| remote_host_of_url(url)).any(|it| is_this_machine(&it)) {
            return false;
        }
        if self.config.and_then(|it| self.find_in(it)).is_some_and(|it| {
            let local = it.endpoints.iter().filter(|url| is_local_endpoint(url));
            it.local_data_dir().is_some() && local.count() >= members.len()
        }) {
            return true;
        }
        let report = visit_this_host().await;
        members.iter().all(|member| {
            let mut etcds = report.all_etcds().filter(|it| it.has_own_network());
            etcds.any(|it| {
                it.config.name() == member.name
                    && it.config.client_urls().iter().any(|url| member.client_urls.contains(url))
            })
        })
    }

    /// If the backups have only other hosts' files, the cluster would start with other keys and
    /// settings than those of its data.
    fn check_files(
        &self,
        hosts: &mut [PreparedHost],
        listing: &Listing,
        members: Vec<String>,
    ) -> Result<(), DiscoveryError> {
        let describe = |it: &Manifest| {
            let address = it.files_address().map(|address| format!(" at {address}"));
            format!("{}{}", it.files_host().unwrap_or_default(), address.unwrap_or_default())
        };
        let stored: Vec<_> =
            listing.list_host_files().iter().map(|it| describe(&it.manifest)).collect();
        let is_configured = |host: &PreparedHost| {
            host.setup.files_from.is_some()
                || host.report.etcd.is_some()
                || host.setup.platform.as_ref().is_some_and(|it| it.has_data)
        };
        if !stored.is_empty() && !hosts.iter().any(is_configured) {
            return Err(DiscoveryError::OtherHost {
                host: hosts[0].report.host.clone(),
                stored,
                members,
            });
        }
        for host in hosts.iter_mut().filter(|it| it.setup.files_from.is_none() && !self.from_member)
        {
            host.notes.push(format!(
                "{}: no backup has its files; it must already have the cluster's settings and keys",
                host.report.host
            ));
        }
        Ok(())
    }

    /// Returns the description, and what only a cluster file can settle.
    fn describe(
        &self,
        hosts: &[PreparedHost],
        known: Option<KnownMembers>,
    ) -> (ClusterSpec, Vec<Finding>) {
        let (cluster, backup, ssh) = (self.cluster.clone(), self.backup.clone(), self.ssh.clone());
        let servers = hosts.iter().map(|host| describe_server(host, known.as_ref()));
        if let Some(hosts) = servers.collect() {
            return (
                ClusterSpec { cluster, backup, ssh, hosts, ..ClusterSpec::default() },
                Vec::new(),
            );
        }
        let reports = hosts.iter().map(|host| host.report.clone()).collect();
        let mut found = describe_cluster(&DiscoverySources {
            cluster: Some(cluster),
            backup,
            ssh,
            hosts: reports,
            known,
        });
        // The data is built for the oldest version that the hosts will run.
        found.spec.etcd.version = None;
        let gets_files = |name: &str| {
            hosts.iter().any(|it| it.report.host == name && !it.setup.files.is_empty())
        };
        found.findings.retain(|finding| match finding {
            Finding::MemberWithoutHost { .. } | Finding::MemberNotListed { .. } => {
                self.hosts.is_empty()
            }
            Finding::RunningDiffers { host, .. } => !gets_files(host),
            // etcd ignores `initial-cluster` once it has data.
            Finding::PeerUrlsDiffer { urls_by_source: urls, .. } => urls
                .iter()
                .any(|(source, it)| !source.starts_with("initial-cluster") && *it != urls[0].1),
            Finding::VersionsDiffer { .. } => false,
            finding => finding.needs_decision() || finding.is_refusal(),
        });
        (found.spec, found.findings)
    }
}

pub(super) fn is_local_endpoint(url: &str) -> bool {
    let host = host_of_url(&format!("http://{}", url.rsplit("://").next().unwrap_or(url)));
    host.is_some_and(|it| it.ends_with(etcd_live::CONTAINER_SUFFIX) || is_this_machine(&it))
}

fn is_on_further_host(finding: &Finding, hosts: &[String]) -> bool {
    let Finding::MemberWithoutHost { urls, .. } = finding else { return false };
    let host = urls.first().and_then(|url| remote_host_of_url(url));
    host.is_some_and(|host| !hosts.contains(&host) && !is_this_machine(&host))
}

fn find_remote_host(member: &KnownMember) -> Option<String> {
    member.peer_urls.iter().chain(&member.client_urls).find_map(|url| remote_host_of_url(url))
}

/// The hosts of the members in the latest backup that was not imported.
fn list_backed_up_hosts(listing: &Listing) -> Vec<String> {
    let backups = listing.backups.iter().map(|backup| &backup.manifest);
    let live = backups.filter(|backup| backup.is_of_live_cluster());
    let known = live.max_by_key(|backup| backup.started).map(KnownMembers::from);
    known.unwrap_or_default().members.iter().filter_map(find_remote_host).collect()
}

/// Omits the members that have never started, and returns `None` if no other is left.
fn keep_started(mut known: KnownMembers) -> Option<KnownMembers> {
    known.members.retain(|member| !member.name.is_empty());
    (!known.members.is_empty()).then_some(known)
}

/// The backup with the current members: the latest one that is not behind the point's. A later backup
/// with a lower revision is of an etcd that has lost its data, and perhaps its member list.
fn find_latest<'l>(listing: &'l Listing, point: &'l RepositoryPoint) -> &'l Manifest {
    let base = &point.chosen.backup.manifest;
    let usable =
        listing.backups.iter().filter(|it| it.unfit_reason().is_none()).map(|it| &it.manifest);
    let live = usable.filter(|it| it.is_of_live_cluster());
    let host = this_host();
    // Under a shared name, the last backup may be of other hosts, such as those of a rehearsal.
    let is_shared = listing.find_shared_name(None).is_some()
        || listing.find_possible_rehearsal(Some(&host), None).is_some();
    let own = live.clone().filter(|it| !is_shared || it.host.as_ref() == Some(&host));
    let place = Observation::of(own.max_by_key(|it| it.started).unwrap_or(base)).peer_urls;
    let is_there = |it| Observation::of(it).peer_urls.iter().any(|url| place.contains(url));
    // An imported snapshot may be from another cluster, so its revision alone shows no loss.
    let is_current = |backup: &&Manifest| {
        backup.etcd.revision >= base.etcd.revision
            || base.is_import() && backup.etcd.members.len() >= base.etcd.members.len()
    };
    let later = live.filter(is_current).chain([base]);
    later.max_by_key(|&it| (is_there(it), !it.is_import(), it.started)).unwrap_or(base)
}

/// Gives the replaced members the names and URLs that they have on their new hosts.
fn move_members(known: &mut KnownMembers, hosts: &mut [PreparedHost]) {
    let name_of = |host: &PreparedHost| {
        let etcd = host.report.etcd.as_ref();
        etcd.map_or(host.report.hostname.clone(), |etcd| etcd.config.name().to_owned())
    };
    let names = Vec::from_iter(hosts.iter().map(name_of));
    let old = Vec::from_iter(known.members.iter().map(|it| it.name.clone()));
    for (host, name) in hosts.iter_mut().zip(&names) {
        let Some(replacement) = &mut host.setup.replaces else { continue };
        replacement.former_members = old.iter().filter(|it| !names.contains(it)).cloned().collect();
        let Some(position) = old.iter().position(|it| *it == replacement.member) else { continue };
        let member = &mut known.members[position];
        member.name.clone_from(name);
        for url in member.peer_urls.iter_mut().chain(&mut member.client_urls) {
            *url = replace_addresses(url, &replacement.addresses);
        }
    }
}

async fn visit_all(
    remotes: &[RemoteHost],
    members: &[String],
) -> Result<Vec<HostReport>, DiscoveryError> {
    let overlay = FileOverlay::default();
    let reports = join_all(remotes.iter().map(|remote| visit_host(remote, &overlay))).await;
    let (mut causes, mut reachable) = (Vec::new(), Vec::new());
    let mut silent = Vec::new();
    for report in &reports {
        match report.findings.first() {
            Some(Finding::Unreachable { why, .. }) => {
                causes.push(why.clone());
                silent.push(report.host.clone());
            }
            _ => reachable.push(report.host.clone()),
        }
    }
    if causes.is_empty() {
        Ok(reports)
    } else {
        Err(DiscoveryError::Unreachable { causes, silent, reachable, members: members.to_vec() })
    }
}

/// Finds the distribution that runs the host's etcd, or will run it.
async fn find_installation(
    host: &PreparedHost,
    remote: &RemoteHost,
    known: Option<&KnownMembers>,
) -> Result<Option<Installation>, DiscoveryError> {
    let report = &host.report;
    let runs_etcd = |it: &&Installation| {
        let ca = it.to_settings().and_then(|settings| settings.certificates?.ca);
        ca.is_some_and(|ca| host.overlay.0.contains_key(&*ca.to_string_lossy()))
            || report.findings.iter().any(|finding| finding.platform() == Some(it.platform))
    };
    let Some(found) = report.installations.iter().find(runs_etcd) else { return Ok(None) };
    // The backups may be those of a separate etcd on the same host.
    let is_member = |etcd: &HostEtcd| {
        let mut members = known.into_iter().flat_map(|known| &known.members);
        etcd.data_dir != found.etcd_dir() && members.any(|it| it.name == etcd.config.name())
    };
    if is_recoverable(found.platform) && report.all_etcds().any(is_member) {
        return Ok(None);
    }
    if !is_recoverable(found.platform) {
        return Err(DiscoveryError::Procedure(found.platform));
    }
    // A new host has the default datastore until it gets its files.
    if let Some((finding, advice)) =
        found.explain_other_datastore().filter(|_| host.setup.files.is_empty())
    {
        return Err(DiscoveryError::OtherDatastore { finding, advice });
    }
    let program = PathBuf::from(&found.program);
    if program.is_absolute() && host.lacks_any(remote, [&program]).await? {
        return Err(DiscoveryError::NotInstalled {
            host: report.host.clone(),
            program: found.program.clone(),
        });
    }
    Ok(Some(found.clone()))
}

/// Describes the host of a distribution.
fn describe_server(host: &PreparedHost, known: Option<&KnownMembers>) -> Option<HostSpec> {
    let (report, installation) = (&host.report, host.setup.platform.as_ref()?);
    let is_own = |name: String| report.has_name(&name);
    let mut members = known.into_iter().flat_map(|known| &known.members);
    let listed =
        members.find(|it| it.peer_urls.iter().filter_map(|url| host_of_url(url)).any(is_own));
    let peer_urls = listed.map(|it| it.peer_urls.clone()).or_else(|| {
        let mut addresses = report.host.parse().into_iter().chain(report.addresses.iter().copied());
        let address = addresses.find(|it: &std::net::IpAddr| !it.is_loopback())?;
        Some(vec![format!("https://{}", SocketAddr::new(address, 2380))])
    })?;
    // k3s and RKE2 give their members new names.
    let listed = listed.filter(|_| !installation.platform.is_rancher());
    let name = listed.map_or(&report.hostname, |it| &it.name).clone();
    let loopback = if peer_urls[0].contains('[') && installation.platform.is_rancher() {
        "[::1]"
    } else {
        "127.0.0.1"
    };
    let member =
        Some(MemberSpec { name, peer_urls, client_urls: vec![format!("https://{loopback}:2379")] });
    Some(HostSpec {
        host: report.host.clone(),
        member,
        etcd: installation.to_settings()?,
        ..HostSpec::default()
    })
}
