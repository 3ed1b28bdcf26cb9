//! Cures that start a new cluster, from a backup or from a member's data.

use crate::{
    facts::{MemberFacts, Observations},
    finding::Step,
    live::address,
    membership::list_former_peers,
};
use advice::{Suggestion, Verb};
use hosts::{
    discover::{host_of_url, remote_host_of_url},
    platform::is_recoverable,
    service::STOP_ETCD_POD,
    spec::Service,
};
use std::collections::BTreeSet;

impl Observations {
    /// Rebuilds the cluster from one member, while others may serve.
    pub(crate) fn rebuild_running(&self, source: &MemberFacts) -> Vec<Step> {
        let name = source.etcd_name();
        let text = format!(
            "rebuild the cluster from {name}, without the writes that only others have; their old data is kept"
        );
        self.recover(&text, Verb::Recover.with(["--from-member", name]), Some(source), &[])
    }

    /// The steps of a recovery without the members named in `gone`. Members cannot usually log in to
    /// each other, so on one of their hosts, it recovers the `first` and then replaces the others.
    pub(crate) fn recover(
        &self,
        text: &str,
        mut command: Suggestion,
        first: Option<&MemberFacts>,
        gone: &[&str],
    ) -> Vec<Step> {
        let unqueried = crate::cluster::list_unqueried(self).map(|it| &it.name);
        let unqueried = Vec::from_iter(unqueried.chain(&self.unexamined).map(MemberFacts::named));
        // An emptied member knows its former peers only from its settings or its backups.
        let former = list_former_peers(self).into_iter().filter(|name| {
            gone.contains(&name.as_str()) && unqueried.iter().all(|known| known.name != *name)
        });
        let former = Vec::from_iter(former.map(MemberFacts::named));
        let all = self.members.iter().chain(&unqueried).chain(&former);
        let (lost, members): (Vec<_>, Vec<_>) =
            all.partition(|member| gone.contains(&member.name.as_str()));
        let own = self.members.iter().find(|it| it.service().is_some());
        let own = own.filter(|_| self.cluster_file.is_none() && self.platform().is_none());
        let first = own.map(|own| first.unwrap_or(own));
        // One run recovers all containers of this host.
        let is_other = |it: &MemberFacts| {
            first.is_some_and(|first| {
                !std::ptr::eq(first, it) && first.container().and(it.container()).is_none()
            })
        };

        // `recover` takes no data from a cluster that serves, and starts none next to one.
        let must_stop =
            self.members.iter().any(MemberFacts::is_serving) && command.has_flag("from-member");
        let running = members.iter().filter(|it| is_other(it) || must_stop && it.state().is_some());
        let mut steps = Vec::from_iter(running.map(|it| self.stop_for_recovery(it)));
        if let Some(platform) = self.platform().filter(|it| !is_recoverable(*it)) {
            command = command.and(["--platform", platform.id()]);
            command.verb = Verb::Plan;
        }
        let is_stored = self.invocation.has_repository && command.verb == Verb::Recover;
        let hosts = match first {
            Some(_) => Some("localhost".to_owned()),
            None if self.cluster_file.is_some() && self.platform().is_none() => None,
            None if is_stored && gone.is_empty() => None,
            None => self.list_hosts(&members),
        };
        let command = command.and(hosts.iter().flat_map(|hosts| ["--discover", hosts]));
        // The earlier steps have stopped the other members, or have found them to be lost.
        let others = members.iter().copied().filter(|member| is_other(member));
        let left_out = Vec::from_iter(others.chain(lost.iter().copied()));
        let may_have_quorum = left_out.len() * 2 > members.len() + lost.len();
        let silent = self.list_left_out_hosts(&left_out);
        let silent = silent.filter(|_| may_have_quorum && command.verb == Verb::Recover);
        let command = command.and(silent.iter().flat_map(|hosts| ["--lost-hosts", hosts]));
        let host = first.and_then(MemberFacts::name_other_host);
        steps.push(Step { host, ..self.suggest(text, &command) });
        // An emptied member may know no other one, as on kubeadm's first node.
        let url = first.and_then(find_remote_endpoint);
        let join = Verb::Replace.with(url.iter().flat_map(|url| ["--endpoints", url]));
        // The cure gives up the writes that only the other members have, and `replace` would keep them.
        let join = join.and((must_stop || command.has_flag("at")).then_some(super::ALLOW_HEALTHY));
        let join = self.suggest("join that cluster, one host at a time", &join);
        let others = members.iter().filter(|it| is_other(it));
        steps.extend(others.map(|it| Step { host: it.name_other_host(), ..join.clone() }));
        steps
    }

    /// A host that was not examined is taken to run etcd as the examined ones do.
    fn stop_for_recovery(&self, member: &MemberFacts) -> Step {
        let known = [member].into_iter().chain(&self.members).find(|it| it.service().is_some());
        let step = match known.and_then(MemberFacts::service) {
            Some(Service::StaticPod(_)) => Step::run(
                "stop the kubelet and etcd, and leave the manifest in place",
                STOP_ETCD_POD,
            ),
            _ => known.unwrap_or(member).stop(),
        };
        Step { host: step.command.as_ref().and(member.name_other_host()), ..step }
    }

    /// The hosts of these members for `--discover`, if any is known.
    fn list_hosts(&self, members: &[&MemberFacts]) -> Option<String> {
        join_hosts(members.iter().filter_map(|member| self.find_host(member)))
    }

    /// The same for `--lost-hosts`. A member that has moved has another host in the settings than
    /// in the member list.
    fn list_left_out_hosts(&self, members: &[&MemberFacts]) -> Option<String> {
        let find = |member: &&MemberFacts| {
            self.find_host(member).into_iter().chain(self.find_former_host(member.etcd_name()))
        };
        join_hosts(members.iter().flat_map(find))
    }

    fn find_host(&self, member: &MemberFacts) -> Option<String> {
        let own = member.local.iter().flat_map(|local| &local.peer_urls);
        let listed = self.listed_members().iter().filter(|it| it.name == member.etcd_name());
        let listed = listed.flat_map(|it| it.peer_urls.iter().chain(&it.client_urls));
        let endpoint = member.live.as_ref().map(|it| format!("http://{}", address(&it.endpoint)));
        let mut urls = own.chain(listed).chain(&endpoint);
        let remote = urls.clone().find_map(|url| remote_host_of_url(url));
        remote
            .or_else(|| host_of_url(urls.next_back()?))
            .or_else(|| self.find_former_host(&member.name))
    }

    /// The host of a member in `--initial-cluster`. A peer in a backup is named by its host.
    fn find_former_host(&self, name: &str) -> Option<String> {
        let locals = self.members.iter().filter_map(|member| member.local.as_ref());
        let mut initial = locals.flat_map(|local| &local.initial_cluster);
        if let Some((_, url)) = initial.find(|(listed, _)| listed == name) {
            return host_of_url(url);
        }
        let clusters = self.backups.iter().flat_map(|backups| &backups.report.clusters);
        let urls = clusters.flat_map(|cluster| &cluster.peer_urls);
        urls.filter_map(|url| host_of_url(url)).find(|host| host == name)
    }
}

fn join_hosts(hosts: impl Iterator<Item = String>) -> Option<String> {
    let hosts = Vec::from_iter(hosts.collect::<BTreeSet<_>>());
    (!hosts.is_empty()).then(|| hosts.join(","))
}

/// A client URL at which other hosts reach the member.
fn find_remote_endpoint(member: &MemberFacts) -> Option<&String> {
    let own = member.local.iter().flat_map(|local| &local.client_urls);
    let queried = member.live.iter().map(|live| &live.endpoint);
    queried.chain(own).find(|url| remote_host_of_url(url).is_some())
}

#[cfg(test)]
mod tests {
    use super::*;
    use hosts::platform::Platform;

    fn list(steps: Vec<Step>) -> Vec<String> {
        let line = |it: Step| Some(format!("{}: {}", it.host.unwrap_or_default(), it.command?));
        steps.into_iter().filter_map(line).collect()
    }

    #[test]
    fn rebuild_on_a_members_host_needs_no_ssh() {
        let mut seen = Observations { cluster_file: None, ..Observations::healthy(2) };
        seen.members[0].local.as_mut().unwrap().service =
            Some(Service::StaticPod("/e.yaml".into()));
        seen.members[1].local = None;
        assert_eq!(
            list(seen.rebuild_running(&seen.members[1])),
            [
                &format!(": {STOP_ETCD_POD}"),
                &format!("m2: {STOP_ETCD_POD}"),
                "m2: lifeboat recover run --from-member m2 --discover localhost",
                ": lifeboat recover replace --endpoints https://m2.test:2379 --allow-healthy",
            ]
        );
    }

    #[test]
    fn restore_names_the_hosts_unless_the_repository_does() {
        let hosts = "--discover m1.test,m2.test";
        for (platform, command) in [
            (None, "run".to_owned()),
            (Some(Platform::K3s), "run".to_owned()),
            (Some(Platform::Talos), format!("plan --platform talos {hosts}")),
        ] {
            let mut seen = Observations { cluster_file: None, ..Observations::healthy(2) };
            seen.members[0].local.as_mut().unwrap().platform = platform;
            seen.invocation.has_repository = true;
            assert_eq!(list(seen.backup(&[]).steps), [format!(": lifeboat recover {command}")]);
            let replace = seen.replace_member(&seen.members[0]).remove(0);
            assert_eq!(replace.command.is_none(), platform.is_some());
        }
    }
}
