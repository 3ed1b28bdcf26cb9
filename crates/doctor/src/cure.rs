//! Cures that several causes share.

use crate::{
    facts::{MemberFacts, Observations},
    finding::Step,
    live::{ListedMember, address},
};
use hosts::{
    discover::{HOST_PLACEHOLDER, host_of_platform_member, host_of_url, remote_host_of_url},
    platform::{Platform, replace_advice},
    quote,
    service::STOP_ETCD_POD,
    spec::Service,
};
use std::collections::BTreeSet;

impl ListedMember {
    /// A `lifeboat restore` of `source` for a cluster of only this member.
    pub(crate) fn restore_command(&self, source: &str, quoted_dir: &str) -> String {
        let urls: Vec<_> =
            self.peer_urls.iter().map(|url| format!("{}={url}", self.name)).collect();
        let (name, cluster) = (quote(&self.name), quote(&urls.join(",")));
        format!(
            "lifeboat restore {source} --name {name} --initial-cluster {cluster} --data-dir {quoted_dir}"
        )
    }
}

impl Observations {
    /// Gives the member new data. That needs the quorum of the others.
    pub(crate) fn replace_member(&self, member: &MemberFacts) -> Vec<Step> {
        let listed = self.listed_members().iter().find(|listed| member.is(listed));
        let own_name = member.local.as_ref().and_then(|local| local.name.as_deref());
        let name = own_name
            .or(member.data.name())
            .or(listed.map(|it| it.name.as_str()))
            .filter(|name| !name.is_empty());
        let name = name.map_or("MEMBER".to_owned(), quote);
        let text = "replace the member; the others lose no writes, and its old data is kept, but not merged";
        let step = match self.platform() {
            Some(platform) => {
                Step::manual(format!("replace the member: {}", replace_advice(platform)))
            }
            None if self.cluster_file.is_none() => self.replace_on_host(member, text),
            None => Step::run(text, self.recover_command("replace", &name)),
        };
        match self.has_quorum() {
            Some(true) => self.prepare_replacement(member).into_iter().chain([step]).collect(),
            _ if self.listed_members().len() == 1 => vec![self.restore_cluster()],
            Some(false) => vec![step.prefixed("once the cluster has quorum, ")],
            None => vec![step.prefixed("if the other members have quorum, ")],
        }
    }

    /// The replacement that needs no cluster file, and runs on the member's own host.
    pub(crate) fn replace_on_host(&self, member: &MemberFacts, text: &str) -> Step {
        let mut command = "lifeboat recover replace".to_owned();
        command.extend(self.invocation.cluster.iter().map(|name| format!(" --cluster {name}")));
        Step { host: member.name_other_host(), ..Step::run(text, command) }
    }

    /// Removes the reasons for which `recover replace` would refuse: etcd adds no member while
    /// another one is down or a learner, or while the database is full.
    fn prepare_replacement(&self, member: &MemberFacts) -> Vec<Step> {
        let Some((server, state)) = self.serving().next().filter(|_| self.platform().is_none())
        else {
            return Vec::new();
        };
        let change = |text: String, verb: &str, listed: &ListedMember| {
            let command = format!("{} member {verb} {}", self.etcdctl(server), listed.id);
            Step::run(text, command).on(server)
        };
        let is_full = state.has_alarm("NOSPACE");
        let mut steps = Vec::new();
        for listed in self.listed_members() {
            let name =
                if listed.name.is_empty() { listed.id.to_string() } else { listed.name.clone() };
            let has_failed = self.members.iter().any(|it| it.is(listed) && it.has_failed());
            let is_cut_off = self.is_linked(listed.id).map_or(has_failed, |is_linked| !is_linked);
            let serves =
                self.responding().any(|(it, state)| state.id == listed.id && it.is_serving());
            let is_down = !serves && (is_cut_off || listed.name.is_empty());
            steps.extend(match (member.is(listed), is_down) {
                (true, true) if is_full => {
                    let text = "remove the member, so that the others can be defragmented";
                    Some(change(text.to_owned(), "remove", listed))
                }
                (false, true) => {
                    let text = format!(
                        "start {name}, which is down too; or, if it is also lost, remove it now and replace it afterwards"
                    );
                    Some(change(text, "remove", listed))
                }
                (false, false) if listed.is_learner => {
                    Some(change(format!("promote the learner {name}"), "promote", listed))
                }
                _ => None,
            });
        }
        steps.extend(is_full.then(|| self.doctor_fix("free space, and disarm the alarm NOSPACE")));
        steps
    }

    /// Rebuilds the cluster from one member while others serve, which `recover` would refuse.
    pub(crate) fn rebuild_running(&self, source: &str, condition: &str) -> Vec<Step> {
        let running = self.members.iter().filter(|member| member.state().is_some());
        let text =
            format!("rebuild the cluster from {source}; the old data of all members is kept");
        let from = format!("--from-member {}", quote(source));
        // The member list of a split cluster lacks some hosts.
        let command = match self.listed_members().len() < self.members.len() {
            true => self.recover_on(self.members.iter(), &from),
            false => self.recover_command("run", &from),
        };
        let is_pod =
            self.members.iter().any(|it| matches!(it.service(), Some(Service::StaticPod(_))));
        let stop = if is_pod { MemberFacts::stop_keeping_manifest } else { MemberFacts::stop };
        let steps = running.map(stop).chain([Step::run(text, command)]);
        steps.map(|step| step.prefixed(condition)).collect()
    }

    /// For a member with a higher revision than its cluster, which may be the part that started empty.
    pub(crate) fn choose_data(&self, member: &MemberFacts) -> Vec<Step> {
        let name = member.etcd_name();
        let choose = Step::manual(format!(
            "{name} has the higher revision, so the others may have lost their data; decide whose data is correct"
        ));
        let mut replace = self.replace_member(member);
        if let Some(Step { command: Some(command), .. }) = replace.last_mut()
            && self.cluster_file.is_none()
        {
            *command += " --allow-healthy";
        }
        let replace = replace.into_iter().map(|step| step.prefixed("to keep the others' data, "));
        let rebuild = self.rebuild_running(name, &format!("to keep the data of {name}, "));
        [choose].into_iter().chain(replace).chain(rebuild).collect()
    }

    /// A `lifeboat recover run` for exactly these members. A cluster file must already list them.
    pub(crate) fn recover_on<'m>(
        &self,
        members: impl Iterator<Item = &'m MemberFacts>,
        arguments: &str,
    ) -> String {
        if self.cluster_file.is_some() || self.has_only_procedure() {
            return self.recover_command("run", arguments);
        }
        let host = |member: &MemberFacts| {
            let own = member.local.iter().flat_map(|local| &local.peer_urls);
            let listed = self.listed_members().iter().filter(|it| it.name == member.name);
            let endpoint =
                member.live.as_ref().map(|it| format!("http://{}", address(&it.endpoint)));
            let mut urls = own.chain(listed.flat_map(|it| &it.peer_urls)).chain(&endpoint);
            let remote = urls.clone().find_map(|url| remote_host_of_url(url));
            remote.or_else(|| host_of_url(urls.next_back()?))
        };
        let hosts = Vec::from_iter(members.filter_map(host).collect::<BTreeSet<_>>()).join(",");
        let cluster = self.invocation.cluster.iter().map(|name| format!(" --cluster {name}"));
        let cluster: String = cluster.collect();
        format!("lifeboat recover run {arguments} --discover {}{cluster}", quote(&hosts))
    }

    /// The distribution that runs the cluster, if a host shows one.
    pub(crate) fn platform(&self) -> Option<Platform> {
        self.members.iter().find_map(|member| member.local.as_ref()?.platform)
    }

    /// Rebuilds the cluster from a backup.
    pub(crate) fn restore_cluster(&self) -> Step {
        let backup =
            self.invocation.backup_flags.as_deref().unwrap_or("--backup REPOSITORY_OR_FILE");
        let purpose = "restore the latest backup (see docs/runbook.md)";
        Step::run(purpose, self.recover_command("run", backup))
    }

    /// A `lifeboat recover` command. For a distribution that `recover` cannot restore, it prints
    /// that distribution's procedure.
    pub(crate) fn recover_command(&self, command: &str, arguments: &str) -> String {
        let (name, hosts) = (self.invocation.cluster.as_deref(), self.hosts());
        let cluster = name.map(|name| format!("--cluster {name}")).unwrap_or_default();
        let discover = format!("--discover {hosts}");
        let line = |words: &[&str]| {
            let words = words.iter().filter(|word| !word.is_empty());
            words.fold("lifeboat recover".to_owned(), |line, word| line + " " + word)
        };
        match (self.platform(), &self.cluster_file) {
            (None, Some(file)) => line(&[command, &quote(&file.to_string_lossy()), arguments]),
            (Some(platform), _) if self.has_only_procedure() => {
                line(&["plan --platform", platform.id(), arguments, &cluster, &discover])
            }
            _ => {
                // A configured repository has the members, so `--from-member` names it too.
                let members = match self.invocation.backup_flags.as_deref() {
                    Some(flags) if flags != arguments => flags,
                    None if !hosts.contains(HOST_PLACEHOLDER) => &discover,
                    _ => "",
                };
                line(&["run", arguments, members, &cluster])
            }
        }
    }

    /// Whether `recover` can only print this distribution's own procedure.
    pub(crate) fn has_only_procedure(&self) -> bool {
        self.platform().is_some_and(|platform| !hosts::platform::is_recoverable(platform))
    }

    /// The hosts of all members, from their peer URLs.
    fn hosts(&self) -> String {
        let listed = self.listed_members().iter().filter(|listed| !listed.name.is_empty());
        let own = self.members.iter().filter_map(|member| member.local.as_ref()?.peer_urls.first());
        let mut hosts: Vec<_> = if self.platform().is_some() {
            let listed = listed.map(|it| host_of_platform_member(&it.peer_urls, &it.client_urls));
            listed.chain(own.filter_map(|url| remote_host_of_url(url))).collect()
        } else {
            let listed = listed.filter_map(|listed| listed.peer_urls.first());
            listed.chain(own).filter_map(|url| host_of_url(url)).collect()
        };
        hosts.sort();
        hosts.dedup();
        if self.listed_members().is_empty() {
            "HOST,HOST,HOST".to_owned()
        } else {
            quote(&hosts.join(","))
        }
    }

    /// The start of an etcdctl command that reaches this member.
    pub(crate) fn etcdctl(&self, member: &MemberFacts) -> String {
        // etcdctl fails if a setting is both a flag and a variable.
        let variables = self.invocation.etcdctl_variables.iter().filter(|_| member.host.is_none());
        let unset: String = variables.map(|name| format!("-u {name} ")).collect();
        let flags = member.live.as_ref().map_or("", |live| &live.client_flags);
        format!("{}{unset}etcdctl {flags}", if unset.is_empty() { "" } else { "env " })
    }

    /// Applies the safe fixes.
    pub(crate) fn doctor_fix(&self, text: &str) -> Step {
        Step::run(text, format!("{} --fix", self.invocation.command))
    }
}

impl MemberFacts {
    /// Starts its etcd.
    pub(crate) fn start(&self) -> Step {
        match self.service() {
            Some(Service::Systemd(unit)) => {
                // etcd reports that it is ready only once it has quorum, and systemd refuses to
                // start a unit that has just failed several times.
                let unit = quote(unit);
                let start =
                    format!("systemctl reset-failed {unit}; systemctl restart --no-block {unit}");
                Step::run("start etcd", start).on(self)
            }
            Some(Service::Command(commands)) => Step::run("start etcd", &commands.start).on(self),
            Some(Service::StaticPod(_)) => Step::manual(
                "wait up to five minutes for the kubelet to restart etcd; if it does not, see `journalctl -u kubelet`",
            ),
            None => Step::manual(format!("start etcd on the host of {}", self.name)),
        }
    }

    /// Stops its etcd.
    pub(crate) fn stop(&self) -> Step {
        match self.service() {
            Some(Service::Systemd(unit)) => {
                let local = self.local.as_ref();
                let text = match local.and_then(|local| local.platform) {
                    Some(Platform::Rke2) => "stop etcd, and all other pods on the node",
                    _ => "stop etcd",
                };
                let own = local.and_then(|local| local.stop_command.clone());
                Step::run(text, own.unwrap_or(format!("systemctl stop {}", quote(unit)))).on(self)
            }
            Some(Service::Command(commands)) => Step::run("stop etcd", &commands.stop).on(self),
            Some(Service::StaticPod(manifest)) => Step::manual(format!(
                "stop etcd: move {} out of its directory, and back when you are done",
                manifest.display()
            )),
            None => Step::manual(format!("stop etcd on the host of {}", self.name)),
        }
    }

    /// Stops a static pod for `recover`, which needs its manifest, and restarts the kubelet.
    fn stop_keeping_manifest(&self) -> Step {
        Step {
            host: self.name_other_host(),
            ..Step::run("stop the kubelet and etcd, and leave the manifest in place", STOP_ETCD_POD)
        }
    }

    /// Its host or its name, unless it is on this machine.
    fn name_other_host(&self) -> Option<String> {
        self.host.clone().or_else(|| self.local.is_none().then(|| self.name.clone()))
    }

    fn service(&self) -> Option<&Service> {
        self.local.as_ref()?.service.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::local::LocalMember;

    #[test]
    fn cures_name_only_commands_that_support_the_cluster() {
        let seen = |platform| {
            let local = Some(LocalMember { platform, ..LocalMember::default() });
            let members = vec![MemberFacts { local, ..MemberFacts::default() }];
            Observations { members, ..Observations::default() }
        };
        let k3s = seen(Some(Platform::K3s));
        assert_eq!(
            k3s.restore_cluster().command.unwrap(),
            "lifeboat recover run --backup REPOSITORY_OR_FILE"
        );
        let replace = k3s.replace_member(&k3s.members[0]).remove(0);
        assert!(replace.command.is_none() && replace.text.contains("kubectl delete node"));
        assert_eq!(
            seen(Some(Platform::Talos)).restore_cluster().command.unwrap(),
            "lifeboat recover plan --platform talos --backup REPOSITORY_OR_FILE --discover HOST,HOST,HOST"
        );
    }

    #[test]
    fn a_rebuild_leaves_the_manifests_of_static_pods_in_place() {
        let mut seen = Observations { cluster_file: None, ..Observations::healthy(2) };
        seen.members[0].local.as_mut().unwrap().service =
            Some(Service::StaticPod("/e.yaml".into()));
        seen.members[1].local = None;
        let steps = seen.rebuild_running("m1", "");
        let hosts: Vec<_> = steps.iter().map(|step| step.host.as_deref()).collect();
        assert_eq!(hosts, [None, Some("m2"), None]);
        assert!(steps[1].command.as_ref().unwrap().contains("crictl stop"));
    }

    #[test]
    fn a_restore_names_the_hosts_only_without_a_repository() {
        let mut seen = Observations { cluster_file: None, ..Observations::healthy(2) };
        for (repository, flags) in [
            (None, "--backup REPOSITORY_OR_FILE --discover m1.test,m2.test"),
            (Some(""), "--cluster prod"),
            (Some("--backup /srv"), "--backup /srv --cluster prod"),
        ] {
            seen.invocation.backup_flags = repository.map(str::to_owned);
            seen.invocation.cluster = repository.map(|_| "prod".to_owned());
            assert_eq!(
                seen.restore_cluster().command,
                Some(format!("lifeboat recover run {flags}"))
            );
        }
        assert_eq!(
            seen.recover_command("run", "--from-member m1"),
            "lifeboat recover run --from-member m1 --backup /srv --cluster prod"
        );
    }
}
