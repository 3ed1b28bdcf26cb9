//! Which cluster is recovered: that of a cluster file, or the one in the backups.

use super::{
    args::{ClusterArgs, ProgramArgs, RunsArgs},
    backup::{BackupArgs, BackupSelector, ask_for_backup},
    confirm::unless_interrupted,
    discover::DiscoverArgs,
    platform::print_selected,
};
use crate::{
    context::CommandContext,
    interrupt::{Interrupt, block_on_unless},
    report::{Exit, Failure, help},
    selection::repeat_flags,
};
use hosts::{
    quote,
    spec::{ClusterName, ClusterSpec, SshSettings},
    ssh::is_this_machine,
};
use recover::{
    DiscoveredCluster, DiscoveryError, DiscoveryRequest, HostAmbiguity, Located, RecoveryPlan,
};
use std::{collections::BTreeSet, path::Path};

/// The cluster, as far as it is known without its hosts.
pub(super) struct Target {
    pub(super) name: ClusterName,
    file: Option<ClusterSpec>,
}

impl Target {
    /// Loads the cluster file if one is named, after generating it on request.
    pub(super) fn select(
        context: &CommandContext,
        cluster: &ClusterArgs,
        discover: &DiscoverArgs,
        backup: &mut BackupSelector,
        as_shell: bool,
    ) -> Result<Self, Failure> {
        if let Some(file) = &cluster.spec {
            discover.make_spec_file(context, file, Some(backup), as_shell)?;
            let spec = cluster.load_spec()?;
            return Ok(Self { name: spec.cluster.clone(), file: Some(spec) });
        }
        let name = backup.name_cluster(discover.cluster.as_deref())?.parse();
        let name =
            name.map_err(|error| Failure::new(Exit::Usage, format!("{error}"), "pass --cluster"))?;
        Ok(Self { name, file: None })
    }

    pub(super) fn has_file(&self) -> bool {
        self.file.is_some()
    }

    /// Finds the backup and the hosts of a new run. A compressed file is unpacked to `folder`.
    pub(super) fn locate(
        &self,
        context: &CommandContext,
        discover: &DiscoverArgs,
        backup: &mut BackupSelector,
        folder: &Path,
        interrupt: &Interrupt,
    ) -> Result<Located, Failure> {
        if let Some(spec) = self.file.clone() {
            backup.flags.rescue.resolve_member(&spec)?;
            let source = backup.find_backup_if_needed(&spec)?;
            let request = backup.to_plan_request(&spec)?;
            let found = DiscoveredCluster { spec, ..DiscoveredCluster::default() };
            return Ok(Located { found, with_own_files: None, source, request });
        }
        let named = ClusterSpec { cluster: self.name.clone(), ..ClusterSpec::default() };
        let mut source = backup.find_backup_if_needed(&named)?;
        if let Some(source) = &mut source {
            match unless_interrupted(interrupt, source.unpack(folder)) {
                Err(failure)
                    if backup.flags.rescue.is_requested() && failure.exit != Exit::Interrupted =>
                {
                    stderr_line!("note: cannot read the member list: {failure}");
                }
                unpacked => unpacked?,
            }
        }
        // A broken config file must not stop a recovery that does not need it.
        let config = context.config.usable_settings();
        let mut request = DiscoveryRequest {
            config,
            cluster: self.name.clone(),
            // A URL that was rejected may contain credentials.
            backup: backup.to_spec().filter(|_| source.is_some()),
            point: source.as_ref().and_then(|source| source.point.in_repository()),
            file_members: source.as_ref().and_then(|source| source.chosen.list_file_members()),
            hosts: discover.list_named_hosts(context)?,
            replaces: discover.list_replacements()?,
            ssh: SshSettings { local: Some(true), ..discover.ssh_settings() },
            from_member: backup.flags.rescue.is_requested() || source.is_none(),
            has_password: context.connection.connect_options()?.credentials.is_some(),
        };
        let found = block_on_unless(Some(interrupt), async { Ok(request.discover().await) })?;
        if let Err(DiscoveryError::Procedure(platform)) = &found {
            print_selected(context, *platform, discover, backup)?;
        }
        let has_file = request.file_members.is_some();
        let wants_most_data = backup.wants_most_data(&named);
        let found = found.map_err(|error| match error {
            // This machine has no etcd whose data could take the place of a backup.
            DiscoveryError::Incomplete { .. } | DiscoveryError::Unreachable { .. }
                if wants_most_data && request.point.is_none() && request.hosts.is_empty() =>
            {
                ask_for_backup()
            }
            error => self.explain(error, has_file),
        })?;
        let mut with_own_files = None;
        if wants_most_data && found.replaces_files() {
            request.from_member = true;
            // If the hosts' own settings are incomplete, only the backups' describe them.
            with_own_files =
                block_on_unless(Some(interrupt), async { Ok(request.discover().await) })?.ok();
        }
        backup.flags.rescue.resolve_member(&found.spec)?;
        let request = backup.to_plan_request(&found.spec)?;
        Ok(Located { found, with_own_files, source, request })
    }

    /// The description with which an unfinished run resumes. Its hosts are halfway changed, so
    /// they are not discovered again.
    pub(super) fn resume(
        &self,
        plan: &RecoveryPlan,
        cluster: &ClusterArgs,
        discover: &DiscoverArgs,
    ) -> Result<ClusterSpec, Failure> {
        if let Some(spec) = &self.file {
            return Ok(spec.clone());
        }
        discover.list_replacements()?;
        let Some(spec) = self.current_spec(plan, discover) else {
            let hosts = list_hosts(&plan.spec);
            return Err(Failure::new(
                Exit::Refused,
                format!(
                    "unfinished run {} has other hosts: {}",
                    plan.run,
                    Vec::from_iter(hosts).join(", ")
                ),
                format!(
                    "omit --discover and --replaces to resume it, or run `{}`",
                    super::NextCommands::for_cluster(cluster).rollback(&plan.run)
                ),
            ));
        };
        cluster.discovered.get_or_init(|| DiscoveredCluster {
            spec: spec.clone(),
            setups: plan.setups.clone(),
            ..DiscoveredCluster::default()
        });
        Ok(spec)
    }

    /// The cluster of an unfinished run with this command's settings, unless it names other hosts.
    pub(super) fn current_spec(
        &self,
        plan: &RecoveryPlan,
        discover: &DiscoverArgs,
    ) -> Option<ClusterSpec> {
        let hosts = list_hosts(&plan.spec);
        if let Some(spec) = &self.file {
            let is_same =
                list_hosts(spec) == hosts || plan.clone().with_current_spec(spec.clone()).is_ok();
            return is_same.then(|| spec.clone());
        }
        let (mut spec, ssh) = (plan.spec.clone(), discover.ssh_settings());
        if ssh != SshSettings::default() {
            (spec.ssh.user, spec.ssh.config, spec.ssh.options) =
                (ssh.user, ssh.config, ssh.options);
        }
        let replacing = discover.list_replacements().unwrap_or_default().into_keys();
        let named: BTreeSet<_> = discover.discover.iter().cloned().chain(replacing).collect();
        let is_local = named.iter().eq(["localhost"])
            && matches!(&spec.hosts[..], [one] if is_this_machine(&one.host));
        (named.is_empty() || named == hosts || is_local).then_some(spec)
    }

    fn explain(&self, error: DiscoveryError, has_file: bool) -> Failure {
        let more = match &error {
            DiscoveryError::Unreachable { silent, reachable, members, .. } => {
                let mut more = "; --ssh-user USER selects the user".to_owned();
                if silent.len() + reachable.len() > 1 {
                    more += &suggest_without_ssh(reachable, silent, has_file);
                }
                more + &match reachable.is_empty() {
                    // A snapshot file lacks the lost host's files.
                    _ if has_file => String::new(),
                    true => suggest_replacement(members, None),
                    false => "\nhelp: for a new host in place of a lost one, also add --replaces MEMBER=HOST".to_owned(),
                }
            }
            DiscoveryError::AmbiguousHosts(ambiguity) => {
                return Failure { help: Some(suggest_hosts(ambiguity)), ..error.into() };
            }
            DiscoveryError::OtherHost { host, members, .. } => {
                suggest_replacement(members, Some(host))
            }
            DiscoveryError::Incomplete { hosts, .. } => format!(
                ": lifeboat recover plan {0}.yaml --cluster {0} --discover {1}{2}{3}\n\
                 help: or list only the hosts to recover with --discover",
                self.name,
                quote(&hosts.join(",")),
                repeat_flags::<BackupArgs>(|_| true),
                repeat_flags::<DiscoverArgs>(|flag| flag.starts_with("ssh-")),
            ),
            _ => String::new(),
        };
        let may_lack_container = hosts::discover::has_container_engine()
            && matches!(
                error,
                DiscoveryError::Incomplete { .. } | DiscoveryError::Unreachable { .. }
            );
        let first = match may_lack_container {
            true => {
                "if etcd's container was removed, run `docker compose create` in its project, and try again\nhelp: "
            }
            false => "",
        };
        Failure { help: Some(format!("{first}{}{more}", help(&error))), ..error.into() }
    }
}

fn list_hosts(spec: &ClusterSpec) -> BTreeSet<String> {
    spec.hosts.iter().map(|it| it.host.clone()).collect()
}

/// Repeats this `recover run`, without the flags that select hosts.
pub(super) fn repeat_run() -> String {
    let flags = [
        repeat_flags::<BackupArgs>(|_| true),
        repeat_flags::<DiscoverArgs>(|flag| flag == "cluster" || flag.starts_with("ssh-")),
        repeat_flags::<RunsArgs>(|_| true),
        repeat_flags::<ProgramArgs>(|_| true),
        repeat_flags::<super::run::RunArgs>(|flag| {
            ["dry-run", "suspend-jobs", "allow-healthy"].contains(&flag)
        }),
    ];
    format!("lifeboat recover run{}", flags.concat())
}

/// The command for each list of hosts that the user may mean.
pub(super) fn suggest_hosts(ambiguity: &HostAmbiguity) -> String {
    let suggest = |hosts: &Vec<String>| {
        let list = quote(&hosts.join(","));
        format!("to recover {}: `{} --discover {list}`", hosts.join(", "), repeat_run())
    };
    Vec::from_iter(ambiguity.choices.iter().map(suggest)).join("\nhelp: ")
}

/// The commands that need no access to the other hosts.
fn suggest_without_ssh(reachable: &[String], silent: &[String], has_file: bool) -> String {
    let (place, hosts) = match reachable {
        [one] if !is_this_machine(one) => ("the host that responded", quote(one)),
        [] | [_] if has_file => ("on one etcd host that has the file", "localhost".to_owned()),
        [] | [_] => ("on the host with the newest data", "localhost".to_owned()),
        several => ("the hosts that responded", quote(&several.join(","))),
    };
    // If no host has responded, the command runs on one of the silent ones.
    let lost = match reachable.len() < silent.len() && !reachable.is_empty() {
        true => format!(" --lost-hosts {}", quote(&silent.join(","))),
        false => String::new(),
    };
    format!(
        "\nhelp: if the cluster has quorum, run this on the broken member's host: `lifeboat recover \
         replace`\nhelp: if not, stop etcd on the others, recover {place}, and then replace them: \
         `{} --discover {hosts}{lost}`",
        repeat_run()
    )
}

/// The command that recovers the cluster on `host`, by default this one, in place of a member.
fn suggest_replacement(members: &[String], host: Option<&String>) -> String {
    let Some(first) = members.first() else { return String::new() };
    let host = host.filter(|it| *it != "localhost");
    let mut help = format!(
        "\nhelp: if {first} is lost, and {} takes its place: {} --replaces {}",
        host.map_or("this host", String::as_str),
        repeat_run(),
        quote(&host.map_or(first.clone(), |host| format!("{first}={host}"))),
    );
    if members.len() > 1 || host.is_none() {
        let all = Vec::from_iter(members.iter().map(|member| format!("{member}=HOST")));
        help += &format!(
            "\nhelp: for new hosts over SSH, pass --replaces {} instead",
            quote(&all.join(","))
        );
    }
    help
}
