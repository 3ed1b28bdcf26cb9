//! `recover plan CLUSTER.yaml --discover …`: the cluster's file, found instead of written.

use super::{
    backup::BackupSelector,
    platform::{print_if_discovered, refuse_replacement},
};
use crate::{
    context::{CommandContext, block_on},
    report::{Exit, Failure},
    selection::selection,
};
use advice::{Selection, Verb};
use etcd_live::{Connector, Endpoint, real_members_of};
use hosts::{
    discover::{
        Discovery, DiscoverySources, HOST_PLACEHOLDER, HostReport, KnownMember, KnownMembers,
        describe_cluster, host_of_platform_member, host_of_url, visit_hosts,
    },
    platform::Platform,
    quote,
    spec::{ClusterName, ClusterSpec, SshSettings},
    ssh::is_this_machine,
};
use recover::BackupSource;
use std::{
    collections::BTreeMap,
    fs::OpenOptions,
    io::{ErrorKind, Write as _},
    net::IpAddr,
    path::{Path, PathBuf},
};

/// A heading on the whole struct would also apply to the arguments after it, so each argument has its own.
const HEADING: &str = "Discovery";

/// Where the cluster's file is made from
#[derive(Debug, Default, clap::Args)]
pub(super) struct DiscoverArgs {
    /// Inspect these hosts [default: those in the backups]
    ///
    /// Reads systemd units, static pods and config files, and changes nothing. If you name a
    /// CLUSTER.yaml, it is generated, with comments for missing or conflicting settings.
    #[arg(long, help_heading = HEADING, value_name = "HOST,…", value_delimiter = ',')]
    pub(super) discover: Vec<String>,

    /// New hosts for lost members [default HOST: this one]
    ///
    /// A host with another name or address takes the member's place. Only these hosts, and those of
    /// --discover, are recovered. The member's files are adapted, and kubeadm issues certificates.
    #[arg(long, help_heading = HEADING, value_name = "MEMBER[=HOST],…", value_delimiter = ',')]
    pub(super) replaces: Vec<String>,

    /// Generate CLUSTER.yaml from a live cluster's member list
    ///
    /// The hosts are taken from the peer URLs, unless --discover names them.
    #[arg(long, help_heading = HEADING, value_name = "ENDPOINT,…", value_delimiter = ',')]
    from_endpoint: Vec<Endpoint>,

    /// Generate CLUSTER.yaml from the backup's member list
    #[arg(long, help_heading = HEADING, conflicts_with = "from_endpoint")]
    from_backup: bool,

    /// Cluster name [default: the only one]
    #[arg(long, help_heading = HEADING, value_name = "NAME")]
    pub(super) cluster: Option<ClusterName>,

    /// Do not connect to the hosts; finds only members and URLs
    #[arg(long = "no-ssh", help_heading = HEADING, conflicts_with = "discover")]
    no_visit: bool,

    /// SSH user [default: from the SSH config]
    #[arg(long, help_heading = HEADING, value_name = "USER")]
    ssh_user: Option<String>,

    /// SSH config file [default: the user's]
    #[arg(long, help_heading = HEADING, value_name = "FILE")]
    ssh_config: Option<PathBuf>,

    /// SSH option, such as ProxyJump=bastion; repeatable
    #[arg(long = "ssh-option", help_heading = HEADING, value_name = "NAME=VALUE")]
    ssh_options: Vec<String>,
}

impl DiscoverArgs {
    /// Creates the cluster's file if a flag asks for it. Fails if anything in it is left for a person to decide. `backup` is
    /// missing for commands that need none.
    pub(super) fn make_spec_file(
        &self,
        context: &CommandContext,
        file: &Path,
        backup: Option<&BackupSelector>,
        as_shell: bool,
    ) -> Result<(), Failure> {
        if !self.replaces.is_empty() {
            return Err(Failure::new(
                Exit::Usage,
                "--replaces cannot be used with a cluster file",
                "use `lifeboat recover run` without the file, or write the new addresses into it",
            ));
        }
        if !self.is_requested() {
            return Ok(());
        }
        if file.exists() {
            // `replace` is confirmed and resumed by repeating its command.
            let is_same = |spec: ClusterSpec| {
                Some(&spec.cluster) == self.cluster.as_ref()
                    && spec.hosts.iter().map(|it| &it.host).eq(&self.discover)
            };
            let is_resolved = |yaml: String| !Discovery::has_unresolved_items(&yaml);
            let is_repeated = backup.is_none()
                && ClusterSpec::load(file).is_ok_and(is_same)
                && std::fs::read_to_string(file).is_ok_and(is_resolved);
            return if is_repeated { Ok(()) } else { Err(refuse_existing_file(file)) };
        }
        let known = self.read_known_members(context, backup, self.from_backup)?;
        let hosts = self.list_hosts(known.as_ref(), |it| host_of_url(it.peer_urls.first()?));
        let sources = self.visit(backup, known, if self.no_visit { &[] } else { &hosts })?;
        match backup {
            Some(backup) => print_if_discovered(context, &sources, backup, as_shell)?,
            None => refuse_replacement(&sources)?,
        }
        let found = describe_cluster(&sources);
        write_new_file(file, &found.to_yaml())?;
        stderr_line!("created {} (hosts: {})", file.display(), found.spec.hosts.len());
        print_findings(file, &found)
    }

    /// Finds the backup for a platform's procedure.
    pub(super) fn find_platform_backup(
        &self,
        backup: &BackupSelector,
    ) -> Result<Option<BackupSource>, Failure> {
        backup.find_for_export(self.cluster.clone(), self.uses_backup_members())
    }

    /// The hosts that the flags name, for a recovery without a cluster file.
    pub(super) fn list_named_hosts(
        &self,
        context: &CommandContext,
    ) -> Result<Vec<String>, Failure> {
        if self.no_visit {
            return Err(Failure::new(
                Exit::Usage,
                "--no-ssh only generates a cluster file",
                "name the file, or omit --no-ssh",
            ));
        }
        let known = self.read_known_members(context, None, false)?;
        let mut hosts = self.list_hosts(known.as_ref(), |it| host_of_url(it.peer_urls.first()?));
        let new =
            Vec::from_iter(self.list_replacements()?.into_keys().filter(|it| !hosts.contains(it)));
        hosts.extend(new);
        Ok(hosts)
    }

    /// The member that each host of --replaces takes the place of.
    pub(super) fn list_replacements(&self) -> Result<BTreeMap<String, String>, Failure> {
        let mut all = BTreeMap::<String, String>::new();
        for value in &self.replaces {
            let (member, host) = value.split_once('=').unwrap_or((value, "localhost"));
            let is_repeated = all.contains_key(host) || all.values().any(|it| it == member);
            if is_repeated || member.is_empty() || host.is_empty() {
                return Err(Failure::new(
                    Exit::Usage,
                    format!("--replaces {}: each member needs a host of its own", quote(value)),
                    "specify MEMBER=HOST for each, as in --replaces cp1=10.0.1.5,cp2=10.0.1.6",
                ));
            }
            all.insert(host.to_owned(), member.to_owned());
        }
        Ok(all)
    }

    fn uses_backup_members(&self) -> bool {
        self.from_backup || !self.is_requested()
    }

    /// Lists a platform's hosts. They are inspected only if a flag asks for that.
    pub(super) fn find_platform_hosts(
        &self,
        context: &CommandContext,
        platform: Platform,
        found: Option<&BackupSource>,
    ) -> Result<DiscoverySources, Failure> {
        let known = match self.uses_backup_members() {
            true => found.and_then(BackupSource::list_members),
            false => self.read_known_members(context, None, false)?,
        };
        let mut hosts = self.list_hosts(known.as_ref(), |member| {
            Some(host_of_platform_member(&member.peer_urls, &member.client_urls))
        });
        if hosts.is_empty() {
            // With one placeholder, the steps for the other hosts would be missing.
            hosts.push(HOST_PLACEHOLDER.to_owned());
            hosts.extend((platform != Platform::MicroK8s).then(|| "EACH_OTHER_HOST".to_owned()));
        }
        if hosts.iter().any(|host| host == HOST_PLACEHOLDER) {
            stderr_line!(
                "note: {HOST_PLACEHOLDER} is a placeholder; name the hosts with --discover"
            );
        } else if self.is_requested() && !self.no_visit && platform != Platform::Talos {
            return self.visit(None, known, &hosts);
        }
        let hosts = hosts.into_iter();
        let hosts = hosts.map(|host| HostReport { host, ..HostReport::default() }).collect();
        let (cluster, ssh) = (self.cluster.clone(), self.ssh_settings());
        Ok(DiscoverySources { cluster, backup: None, ssh, hosts, known })
    }

    pub(super) fn names_hosts(&self) -> bool {
        self.is_requested() || !self.replaces.is_empty()
    }

    fn is_requested(&self) -> bool {
        !self.discover.is_empty() || !self.from_endpoint.is_empty() || self.from_backup
    }

    pub(super) fn ssh_settings(&self) -> SshSettings {
        SshSettings {
            user: self.ssh_user.clone(),
            config: self.ssh_config.clone(),
            options: self.ssh_options.clone(),
            ..SshSettings::default()
        }
    }

    fn visit(
        &self,
        backup: Option<&BackupSelector>,
        known: Option<KnownMembers>,
        hosts: &[String],
    ) -> Result<DiscoverySources, Failure> {
        let mut ssh = self.ssh_settings();
        // An SSH setting or a loopback address may stand for a tunnel to another machine.
        let is_own = |host: &String| {
            host.parse().is_ok_and(|it: IpAddr| !it.is_loopback()) && is_this_machine(host)
        };
        let may_skip_ssh =
            ssh.config.is_none() && ssh.options.is_empty() && rustix::process::geteuid().is_root();
        ssh.local = (may_skip_ssh && hosts.iter().any(is_own)).then_some(true);
        stderr_line!("inspecting hosts: {}", hosts.len());
        let hosts = block_on(async { Ok(visit_hosts(&ssh, hosts).await?) })?;
        let (cluster, backup) = (self.cluster.clone(), backup.and_then(BackupSelector::to_spec));
        Ok(DiscoverySources { cluster, backup, ssh, hosts, known })
    }

    fn read_known_members(
        &self,
        context: &CommandContext,
        backup: Option<&BackupSelector>,
        from_backup: bool,
    ) -> Result<Option<KnownMembers>, Failure> {
        if from_backup {
            let cluster = self.cluster.clone().unwrap_or_default();
            let backup = backup.ok_or_else(|| {
                Failure::new(
                    Exit::Usage,
                    "this command does not use a backup",
                    "find the members with --discover or --from-endpoint",
                )
            })?;
            return backup.read_members(cluster).map(Some);
        }
        if self.from_endpoint.is_empty() {
            return Ok(None);
        }
        let connector = Connector::new(context.connection.connect_options()?)?;
        let listed = block_on(async {
            real_members_of(&connector, &self.from_endpoint).await.map_err(Failure::from)
        })?;
        let members = listed.members.into_iter().map(|member| KnownMember {
            name: member.name,
            peer_urls: member.peer_urls,
            client_urls: member.client_urls,
            learner: member.is_learner,
        });
        let asked: Vec<_> = self.from_endpoint.iter().map(ToString::to_string).collect();
        Ok(Some(KnownMembers { source: asked.join(","), members: members.collect() }))
    }

    fn list_hosts(
        &self,
        known: Option<&KnownMembers>,
        host_of: fn(&KnownMember) -> Option<String>,
    ) -> Vec<String> {
        if !self.discover.is_empty() {
            return self.discover.clone();
        }
        let members = known.into_iter().flat_map(|known| &known.members);
        let mut hosts = Vec::new();
        for host in members.filter_map(host_of) {
            if !hosts.contains(&host) {
                hosts.push(host);
            }
        }
        hosts
    }
}

/// Writes a new file, but never replaces one that somebody may have edited.
fn write_new_file(file: &Path, yaml: &str) -> Result<(), Failure> {
    let made = OpenOptions::new().write(true).create_new(true).open(file);
    match made.and_then(|mut made| made.write_all(yaml.as_bytes())) {
        Ok(()) => Ok(()),
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Err(refuse_existing_file(file)),
        Err(error) => Err(Failure::new(
            Exit::Failed,
            format!("cannot write {}: {error}", file.display()),
            "specify a different path for the cluster file",
        )),
    }
}

fn refuse_existing_file(file: &Path) -> Failure {
    Failure::new(
        Exit::Refused,
        format!("{} already exists", file.display()),
        "specify a different path, or omit --discover, --from-endpoint and --from-backup to use the existing file",
    )
}

/// Prints the findings, and fails if a person must decide something.
fn print_findings(file: &Path, found: &Discovery) -> Result<(), Failure> {
    for finding in &found.findings {
        stderr_line!("{finding}");
    }
    let open = found.findings.iter().filter(|finding| finding.needs_decision()).count();
    if open == 0 {
        return Ok(());
    }
    let path = file.as_os_str().as_encoded_bytes();
    let plan = selection().with(Selection::CLUSTER_FILE, [path]).render(&Verb::Plan.alone());
    let file = file.display();
    Err(Failure::new(
        Exit::Failed,
        format!("{file} needs editing (unresolved items: {open}); see the comments in the file"),
        format!("correct the file, then run `{plan}`"),
    ))
}
