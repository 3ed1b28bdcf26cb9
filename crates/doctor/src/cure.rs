//! Cures that several causes share.

use crate::{
    facts::{MemberFacts, Observations},
    finding::Step,
};
use hosts::{
    discover::{host_of_platform_member, host_of_url, remote_host_of_url},
    platform::{Platform, replace_advice},
    quote,
    spec::Service,
};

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
        let text = "replace the member; the cluster loses no writes, and its old data is kept";
        let step = |condition: &str| match self.platform() {
            Some(platform) => {
                Step::manual(format!("{condition}replace the member: {}", replace_advice(platform)))
            }
            None => Step::run(format!("{condition}{text}"), self.recover_command("replace", &name)),
        };
        vec![match self.has_quorum() {
            Some(true) => step(""),
            _ if self.listed_members().len() == 1 => self.restore_cluster(),
            Some(false) => step("once the cluster has quorum, "),
            None => step("if the other members have quorum, "),
        }]
    }

    /// The distribution that runs the cluster, if a host shows one.
    pub(crate) fn platform(&self) -> Option<Platform> {
        self.members.iter().find_map(|member| member.local.as_ref()?.platform)
    }

    /// Rebuilds the cluster from a backup.
    pub(crate) fn restore_cluster(&self) -> Step {
        let backup =
            self.invocation.backup_flags.as_deref().unwrap_or("--backup REPOSITORY_OR_FILE");
        let purpose = match self.listed_members() {
            [_] => {
                "restore the latest backup with the recovery sheet of `init`, or over SSH (see docs/runbook.md)"
            }
            _ => "restore the latest backup (see docs/runbook.md)",
        };
        Step::run(purpose, self.recover_command("run", backup))
    }

    /// A `lifeboat recover` command. Without a cluster file, it generates one. For a distribution,
    /// it prints that distribution's procedure.
    pub(crate) fn recover_command(&self, command: &str, arguments: &str) -> String {
        if let Some(platform) = self.platform() {
            let cluster = self.invocation.cluster.iter().map(|name| format!(" --cluster {name}"));
            let (id, cluster, hosts) = (platform.id(), cluster.collect::<String>(), self.hosts());
            return format!(
                "lifeboat recover plan --platform {id} {arguments}{cluster} --discover {hosts}"
            );
        }
        let line = |command: &str, file: &str| {
            format!("lifeboat recover {command} {file} {arguments}").trim_end().to_owned()
        };
        if let Some(file) = &self.cluster_file {
            return line(command, &quote(&file.to_string_lossy()));
        }
        let name = self.invocation.cluster.as_deref().unwrap_or("etcd");
        let (file, discover) =
            ("cluster.yaml", format!("--cluster {name} --discover {}", self.hosts()));
        match command {
            // `recover run` has no --discover.
            "run" => format!("{} {discover} && {}", line("plan", file), line("run", file)),
            _ => format!("{} {discover}", line(command, file)),
        }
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
                Step::run("start etcd", format!("systemctl restart {}", quote(unit))).on(self)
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
            "lifeboat recover plan --platform k3s --backup REPOSITORY_OR_FILE --discover HOST,HOST,HOST"
        );
        let replace = k3s.replace_member(&k3s.members[0]).remove(0);
        assert!(replace.command.is_none() && replace.text.contains("kubectl delete node"));
        let plain = seen(None).restore_cluster().command.unwrap();
        assert!(
            plain.ends_with("&& lifeboat recover run cluster.yaml --backup REPOSITORY_OR_FILE")
        );
    }
}
