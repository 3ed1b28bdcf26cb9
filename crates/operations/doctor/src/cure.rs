//! Cures that several causes share.

use crate::{
    facts::{MemberFacts, Observations},
    finding::{Step, only_if},
    live::{FaultKind, ListedMember},
};
use advice::{Selection, Suggestion, Verb};
use hosts::{
    platform::{Platform, replace_advice},
    quote,
    spec::Service,
};

mod candidates;
mod choice;
mod divergence;
mod rebuild;
mod renewal;

pub(crate) use renewal::UnseenMembers;

/// Lets `recover replace` discard data that the other members may lack.
const ALLOW_HEALTHY: &str = "--allow-healthy";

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
    /// Gives the member new data, without a dry run. That needs the quorum of the others.
    pub(crate) fn replace_member(&self, member: &MemberFacts) -> Vec<Step> {
        self.replace_with_flag(member, None)
    }

    fn replace_with_flag(&self, member: &MemberFacts, flag: Option<&str>) -> Vec<Step> {
        let steps = self.list_replacement_steps(member, flag);
        let former = crate::membership::list_former_peers(self);
        match self.has_quorum() {
            Some(true) => steps,
            _ if !former.is_empty() => {
                let restore = only_if("no other member has its data", self.backup(&[]).steps);
                [self.replace_or_examine(member, &former), restore].concat()
            }
            _ if self.listed_members().len() == 1 => self.backup(&[]).steps,
            _ => only_if("the other members have quorum", steps),
        }
    }

    /// The same, after a dry run if the others have quorum.
    pub(crate) fn replace_checked(&self, member: &MemberFacts) -> Vec<Step> {
        match self.has_quorum() {
            Some(true) => self.choose(vec![self.replacement(member)]).steps,
            _ => self.replace_member(member),
        }
    }

    fn list_replacement_steps(&self, member: &MemberFacts, flag: Option<&str>) -> Vec<Step> {
        let listed = self.listed_members().iter().find(|listed| member.is(listed));
        let own_name = member.local.as_ref().and_then(|local| local.name.as_deref());
        let name = own_name
            .or(member.data.name())
            .or(listed.map(|it| it.name.as_str()))
            .filter(|name| !name.is_empty());
        let text = "replace the member; the others lose no writes, and its old data is kept, but not merged";
        // A cluster file with one host lacks the members that it must join.
        let is_on_host = self.cluster_file.is_none() || self.members.len() == 1;
        let step = match self.platform() {
            Some(platform) => {
                Step::manual(format!("replace the member: {}", replace_advice(platform)))
            }
            None if is_on_host => Step {
                host: member.name_other_host(),
                ..self.suggest(text, &Verb::Replace.with(flag))
            },
            None => {
                self.suggest(text, &Verb::Replace.with([name.unwrap_or(&member.name)]).and(flag))
            }
        };
        // Of several members on one host, `recover replace` takes the stopped one.
        let stop = member.container().map(|_| member.stop()).into_iter();
        stop.chain(self.prepare_replacement(member, step)).collect()
    }

    /// A command for the examined cluster.
    pub(crate) fn suggest(&self, text: impl Into<String>, command: &Suggestion) -> Step {
        if self.invocation.is_other_etcd && command.verb == Verb::Repair {
            let command = Selection::default().render(command);
            return Step { verb: Some(Verb::Repair), ..Step::run(text, command) };
        }
        if self.invocation.is_other_etcd && matches!(command.verb, Verb::Recover | Verb::Replace) {
            let how = "this host's config file is for another etcd, so use `lifeboat recover` with a cluster file";
            return Step::manual(format!("{}; {how}", text.into()));
        }
        let file = self.cluster_file.iter().map(|file| file.as_os_str().as_encoded_bytes());
        let selection = self.invocation.selection.clone().with(Selection::CLUSTER_FILE, file);
        Step { verb: Some(command.verb), ..Step::run(text, selection.render(command)) }
    }

    /// Stops the member, repairs its data directory, and starts it.
    pub(crate) fn repair(&self, member: &MemberFacts, text: &str, flag: Option<&str>) -> [Step; 3] {
        let local = member.local.as_ref();
        let wal = local.and_then(|local| local.wal_dir.as_ref()?.to_str());
        let repair = Verb::Repair.with([crate::data::directory(member)]).and(flag);
        let repair = repair.and(wal.into_iter().flat_map(|dir| ["--wal-dir", dir]));
        [member.stop(), self.suggest(text, &repair).on(member), member.start()]
    }

    /// Removes or promotes a member, through one that serves.
    pub(crate) fn change_member(
        &self,
        text: &str,
        verb: &str,
        listed: &ListedMember,
    ) -> Option<Step> {
        let (server, _) = self.serving().next()?;
        let command = format!("{} member {verb} {}", self.etcdctl(server), listed.id);
        Some(Step::run(text, command).on(server))
    }

    /// Removes the reasons for which `recover replace` would refuse: etcd adds no member while
    /// another one is down or a learner, or while the database is full.
    fn prepare_replacement(&self, member: &MemberFacts, replace: Step) -> Vec<Step> {
        // A member that serves alone is not in the cluster that it must join.
        let mut serving =
            self.serving().filter(|(_, state)| state.members.len() > 1 || !member.is_serving());
        let Some((_, state)) = serving.next().filter(|_| self.platform().is_none()) else {
            return vec![replace];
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
            match (member.is(listed), is_down) {
                (true, true) if is_full => {
                    let text = "remove the member, so that the others can be defragmented";
                    steps.extend(self.change_member(text, "remove", listed));
                }
                (false, true) => {
                    steps.push(Step::manual(format!("start {name}, which is down too")));
                    let remove =
                        self.change_member("remove it instead of starting it", "remove", listed);
                    let both = remove.into_iter().chain([replace.clone()]);
                    steps.extend(only_if(&format!("{name} is lost too"), both));
                }
                (false, false) if listed.is_learner => {
                    let text = format!("promote the learner {name}");
                    steps.extend(self.change_member(&text, "promote", listed));
                }
                _ => {}
            }
        }
        steps.extend(is_full.then(|| self.doctor_fix("free space, and disarm the alarm NOSPACE")));
        steps.push(replace);
        steps
    }

    /// For a member with a higher revision than its cluster, which may be the part that started empty.
    pub(crate) fn choose_data(&self, member: &MemberFacts) -> Vec<Step> {
        self.choose_data_because(member, "has the higher revision")
    }

    /// Asks whether the member or the others have the correct data. `reason` follows its name.
    pub(crate) fn choose_data_because(&self, member: &MemberFacts, reason: &str) -> Vec<Step> {
        self.ask_whose_data(member, reason, self.cluster_file.is_none().then_some(ALLOW_HEALTHY))
    }

    /// The same, with a flag for the member's replacement.
    fn ask_whose_data(&self, member: &MemberFacts, reason: &str, flag: Option<&str>) -> Vec<Step> {
        let name = member.etcd_name();
        let choose = Step::manual(format!(
            "{name} {reason}, so the others may have lost their data; decide whose data is correct"
        ));
        let replace = self.replace_with_flag(member, flag);
        let rebuild =
            only_if(&format!("{name} has the correct data"), self.rebuild_running(member));
        [vec![choose], rebuild, only_if("the others have the correct data", replace)].concat()
    }

    /// The file in which a cure saves a member's data.
    pub(crate) fn name_snapshot_file(&self) -> String {
        format!("etcd-{}.db", self.now.as_second())
    }

    /// The distribution that runs the cluster, if a host shows one.
    pub(crate) fn platform(&self) -> Option<Platform> {
        self.members.iter().find_map(|member| member.local.as_ref()?.platform)
    }

    /// The start of an etcdctl command that reaches this member.
    pub(crate) fn etcdctl(&self, member: &MemberFacts) -> String {
        // etcdctl fails if a setting is both a flag and a variable.
        let variables = self.invocation.etcdctl_variables.iter().filter(|_| member.host.is_none());
        let unset: String = variables.map(|name| format!("-u {name} ")).collect();
        let flags = member.client_flags();
        format!("{}{unset}etcdctl {flags}", if unset.is_empty() { "" } else { "env " })
    }

    /// Examines the member's host, if that was not done.
    pub(crate) fn examine_host(&self, member: &MemberFacts) -> Option<Step> {
        if member.local.is_some() {
            return None;
        }
        let is_here = member.live.as_ref().is_some_and(|live| live.is_on_searched_host);
        if is_here {
            return Some(crate::moved::find_lost_etcd(self));
        }
        let text = match member.fault() {
            Some(FaultKind::Silent) => "check that its host is on, and follow doctor's steps there",
            _ => "follow doctor's steps on its host",
        };
        Some(Step { host: member.name_other_host(), ..Step::run(text, "lifeboat doctor") })
    }

    /// Ends each sequence of steps that has a recovery with its commit.
    pub(crate) fn add_commits(&self, cure: &[Step]) -> Vec<Step> {
        let name = self.invocation.run_name.as_deref();
        let commit = self.suggest(
            "once the cluster works as expected, commit the recovery, which ends the option to roll back",
            &Verb::Commit.with(name),
        );
        let mut steps = Vec::new();
        for sequence in cure.chunk_by(|one, next| one.only_if == next.only_if) {
            steps.extend_from_slice(sequence);
            let mut hosts = Vec::new();
            for step in sequence {
                let is_run = matches!(step.verb, Some(Verb::Recover | Verb::Replace));
                if is_run && !hosts.contains(&&step.host) {
                    hosts.push(&step.host);
                    let host = step.host.clone();
                    let only_if = step.only_if.clone();
                    steps.push(Step { host, only_if, ..commit.clone() });
                }
            }
        }
        steps
    }

    /// Applies the safe fixes.
    pub(crate) fn doctor_fix(&self, text: &str) -> Step {
        let command = format!("{} --fix", self.invocation.command);
        Step { applies_fixes: true, ..Step::run(text, command) }
    }
}

impl MemberFacts {
    /// Starts its etcd.
    pub(crate) fn start(&self) -> Step {
        if let Some((engine, name)) = self.container() {
            return Step::run("start etcd", format!("{engine} restart {name}")).on(self);
        }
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
            None => Step::manual(format!("start etcd{}", self.describe_unknown_service())),
        }
    }

    /// Stops its etcd.
    pub(crate) fn stop(&self) -> Step {
        match self.service() {
            Some(Service::Systemd(unit)) => {
                let local = self.local.as_ref();
                let text = match local.and_then(|local| local.platform) {
                    Some(Platform::Rke2) => "stop etcd, and the node's other control plane pods",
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
            None => Step::manual(format!("stop etcd{}", self.describe_unknown_service())),
        }
    }

    fn describe_unknown_service(&self) -> String {
        match self.name_other_host() {
            Some(_) => format!(" on the host of {}", self.name),
            None => ", or the application that embeds it".to_owned(),
        }
    }

    /// Its host or its name, unless it is on this machine.
    fn name_other_host(&self) -> Option<String> {
        self.host.clone().or_else(|| self.local.is_none().then(|| self.name.clone()))
    }

    /// The engine and the name of its container.
    pub(crate) fn container(&self) -> Option<(&str, &str)> {
        self.local.as_ref()?.container()
    }

    pub(crate) fn service(&self) -> Option<&Service> {
        self.local.as_ref()?.service.as_ref()
    }
}
