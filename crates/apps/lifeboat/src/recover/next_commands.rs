//! Chooses the commands that can follow a recovery or its refusal.

use super::{
    args::{ClusterArgs, ProgramArgs},
    interrupted::describe_run,
};
use crate::{
    report::{Exit, Failure, help},
    selection::{repeat_flags, selection},
};
use advice::{Selection, Verb};
use hosts::{platform::replace_advice, quote, quote_path, spec::ClusterSpec};
use recover::{
    DiscoveredCluster, HeldHosts, HostSetup, MemberDataError, RecoveryPlan, ReplaceError, RunError,
    RunState, RunStore, ServingCluster,
};
use std::{
    cell::RefCell,
    collections::BTreeMap,
    path::Path,
    sync::{Arc, OnceLock},
};

/// Suggests commands for the cluster of this one.
#[derive(Clone, Debug)]
pub(super) struct NextCommands {
    selection: Selection,
    discovered: Arc<OnceLock<DiscoveredCluster>>,
    /// The ID of the run that the command works on, and where it is stored.
    current: RefCell<Option<(RunStore, String)>>,
}

impl Default for NextCommands {
    fn default() -> Self {
        Self { selection: selection(), discovered: Arc::default(), current: RefCell::default() }
    }
}

impl NextCommands {
    /// For commands that may discover the cluster.
    pub(super) fn for_cluster(cluster: &ClusterArgs) -> Self {
        Self { discovered: cluster.discovered.clone(), ..Self::default() }
    }

    /// Records the run whose state is reported if the command is interrupted.
    pub(super) fn set_run(&self, runs: &RunStore, run: &str) {
        self.current.replace(Some((runs.clone(), run.to_owned())));
    }

    /// Reports whether etcd is stopped, and how to continue.
    pub(super) fn explain_interruption(&self, is_rollback: bool) -> Failure {
        match self.current.take() {
            Some((runs, run)) => {
                describe_run(&runs, &run, is_rollback, self).unwrap_or_else(Failure::from)
            }
            None => Failure::new(
                Exit::Interrupted,
                "interrupted; nothing was changed, and etcd was not stopped",
                "run the same command again when you are ready",
            ),
        }
    }

    fn has_file(&self) -> bool {
        self.selection.get(Selection::CLUSTER_FILE).is_some()
    }

    pub(super) fn rollback(&self, run: &str) -> String {
        self.selection.render(&Verb::Rollback.with([run]))
    }

    pub(super) fn commit(&self, run: &str) -> String {
        self.selection.render(&Verb::Commit.with([run]))
    }

    pub(super) fn status(&self, run: &str) -> String {
        self.selection.render(&Verb::Progress.with([run]))
    }

    pub(super) fn adopt(&self, run: &str) -> String {
        self.selection.render(&Verb::Adopt.with([run]))
    }

    pub(super) fn replace(&self, member: &str) -> String {
        if let Some(found) = self.discovered.get() {
            let hosts = found.spec.hosts.iter().map(|it| it.host.clone()).collect::<Vec<_>>();
            return match found.platform() {
                Some(platform) => format!("on {member}, {}", replace_advice(platform)),
                None => write_replace_command(
                    &found.spec,
                    &found.setups,
                    &[member],
                    &quote(&hosts.join(",")),
                ),
            };
        }
        self.selection.render(&Verb::Replace.with(self.has_file().then_some(member)))
    }

    pub(super) fn run(&self) -> String {
        let cluster = self.discovered.get().map(|found| ["--cluster", &found.spec.cluster]);
        self.selection.render(&Verb::Recover.with(cluster.into_iter().flatten()))
    }

    fn suggest_doctor(&self, is_full: bool) -> String {
        let doctor = Verb::Doctor.with(is_full.then_some("--fix"));
        let command = match self.has_file() {
            true => format!("`{}`", self.selection.render(&doctor)),
            // That host has its own config file.
            false => format!("`{}` on an etcd host", Selection::default().render(&doctor)),
        };
        match is_full {
            true => {
                format!("{command} frees space and disarms the alarm")
            }
            false => format!("{command} finds the cause and prints the fix"),
        }
    }

    /// How to fix the faults of a cluster that has quorum, if it has any.
    pub(super) fn suggest_cure(&self, cluster: &ServingCluster) -> Option<String> {
        let replace =
            |member: &String| format!("; to replace a lost member: {}", self.replace(member));
        let replace: String = cluster.lost.iter().map(replace).collect();
        (!cluster.faults.is_empty()).then(|| self.suggest_doctor(cluster.is_full) + &replace)
    }

    /// Replaces the hint of a refusal with one that names the next command.
    pub(super) fn explain(&self, failure: Failure) -> Failure {
        let help = match failure.error.downcast_ref() {
            Some(MemberDataError::ClusterServing(cluster)) => self.suggest_cure(cluster),
            _ => failure.error.downcast_ref().and_then(|error| self.suggest_next(error)),
        };
        Failure { help: help.or(failure.help), ..failure }
    }

    fn suggest_next(&self, error: &RunError) -> Option<String> {
        Some(match error {
            RunError::Replace(error) => self.suggest_instead_of_replacing(error)?,
            RunError::NoEtcdUser => super::review::LOGIN.to_owned(),
            RunError::Unfinished { run, replaces } => {
                let (resume, rollback) = (self.resume(replaces.as_deref()), self.rollback(run));
                format!("resume it with `{resume}`, or roll it back with `{rollback}`")
            }
            _ => return None,
        })
    }

    fn suggest_instead_of_replacing(&self, error: &ReplaceError) -> Option<String> {
        let usual = help(error);
        Some(match error {
            ReplaceError::Denied { .. } if !self.has_file() => {
                "pass --user NAME, for an etcd user with the root role".to_owned()
            }
            ReplaceError::NoPeers | ReplaceError::NoQuorum { .. } if !self.has_file() => {
                self.suggest_doctor(false)
                    + "\nhelp: if the cluster serves at another address, pass --endpoints URL"
            }
            ReplaceError::OtherOutlier { outliers, .. } => {
                let commands: Vec<_> = outliers.iter().map(|name| self.replace(name)).collect();
                format!("{usual}: {}", commands.join("; "))
            }
            ReplaceError::Alarms { alarms } => {
                self.suggest_doctor(alarms.iter().any(|alarm| alarm == "NOSPACE"))
            }
            ReplaceError::NoQuorum { .. }
            | ReplaceError::TooFew { .. }
            | ReplaceError::OthersLost { .. }
            | ReplaceError::Differ { .. }
            | ReplaceError::Learner { .. }
            | ReplaceError::NotOutlier { .. }
            | ReplaceError::NoMajority { .. }
            | ReplaceError::Unconfirmed { .. } => {
                format!("{}\nhelp: otherwise, {usual}", self.suggest_doctor(false))
            }
            _ => return None,
        })
    }

    /// The command that continues a run.
    fn resume(&self, replaces: Option<&str>) -> String {
        replaces.map_or_else(|| self.run(), |member| self.replace(member))
    }

    /// What can follow on a run, by how far it has come.
    pub(super) fn follow_up(&self, plan: &RecoveryPlan, state: RunState) -> String {
        let rollback = format!("`{}` rolls it back", self.rollback(&plan.run));
        match state {
            RunState::Finished => {
                format!("`{}` commits it; {rollback}", self.commit(&plan.run))
            }
            RunState::RollingBack => format!("its rollback is incomplete: {rollback}"),
            _ => format!("`{}` resumes it; {rollback}", self.resume(plan.replaced_member())),
        }
    }

    /// What to do after a run was interrupted.
    pub(super) fn after_stop(&self, run: &str) -> String {
        format!("run the same command to resume; `{}` rolls the run back", self.rollback(run))
    }

    /// Describes hosts that another run holds, and what to do about it. `here` is how far that run is, if this machine has it.
    pub(super) fn describe_held_hosts(&self, held: &HeldHosts, here: Option<RunState>) -> String {
        let run = &held.claim.run;
        let rollback = self.rollback(run);
        let what = match here {
            None if self.discovered.get().is_some() => format!(
                "resume it or roll it back as the user and on the machine that started it; if that \
                 machine is unavailable, copy /var/lib/lifeboat/recover/{run}/*/cluster.yaml from a \
                 host, and run `{}`",
                self.selection
                    .clone()
                    .with(Selection::CLUSTER_FILE, ["cluster.yaml"])
                    .render(&Verb::Adopt.with([run]))
            ),
            None => format!(
                "on the machine where it was started, resume it with the same command or roll \
                 it back with `lifeboat recover rollback {run}`; if that machine is \
                 unavailable, adopt the run: `{}`",
                self.adopt(run)
            ),
            Some(RunState::Unfinished) => format!(
                "it was started on this machine and is unfinished: `{}` resumes it, `{rollback}` rolls it back",
                self.resume(held.claim.replaced_member())
            ),
            Some(RunState::RollingBack) => {
                format!(
                    "its rollback on this machine is incomplete: `{rollback}` resumes the rollback"
                )
            }
            Some(RunState::RolledBack) => format!(
                "it was rolled back from this machine while the host was unreachable: `{rollback}` unlocks the host"
            ),
            Some(RunState::Finished | RunState::Committed) => format!(
                "it finished on this machine but was interrupted before it unlocked the hosts: `{}` unlocks them first",
                self.run()
            ),
        };
        format!("{}: locked by run {}: {what}", held.hosts.join(", "), held.claim)
    }
}

/// For a member on another host, the command generates a cluster file that has all `hosts`.
pub(super) fn write_replace_command(
    spec: &ClusterSpec,
    setups: &BTreeMap<String, HostSetup>,
    members: &[&str],
    hosts: &str,
) -> String {
    let (cluster, ssh) = (&spec.cluster, &spec.ssh);
    let mut files = (1..u16::MAX).map(|number| format!("{cluster}-{number}.yaml"));
    let file = files.find(|file| !Path::new(file).exists()).unwrap_or_default();
    let mut discover = format!(" --cluster {cluster} --discover {hosts}");
    discover.extend(ssh.user.iter().map(|user| format!(" --ssh-user {}", quote(user))));
    discover.extend(ssh.config.iter().map(|file| format!(" --ssh-config {}", quote_path(file))));
    discover.extend(ssh.port.map(|port| format!(" --ssh-option Port={port}")));
    discover.extend(ssh.options.iter().map(|option| format!(" --ssh-option {}", quote(option))));
    let agent = repeat_flags::<ProgramArgs>(|_| true);
    let on_its_host = Verb::Replace.with(["--cluster", cluster]);
    let commands = members.iter().map(|member| {
        match spec.resolve_hosts().iter().find(|host| host.label == *member) {
            Some(host) if host.is_local() => selection().render(&on_its_host) + &agent,
            None => format!("{} # on {}", Selection::default().render(&on_its_host), quote(member)),
            Some(_) => {
                let selection = selection().with(Selection::CLUSTER_FILE, [&file]);
                selection.render(&Verb::Replace.with([member]))
                    + &std::mem::take(&mut discover)
                    + &agent
            }
        }
    });
    let is_new = |member: &&str| setups.get(*member).is_some_and(HostSetup::lacks_files);
    let first = if members.iter().any(is_new) {
        "on a new host, first run `sh recovery-sheet.txt files`; then: "
    } else {
        ""
    };
    first.to_owned() + &Vec::from_iter(commands).join(" && ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use hosts::facts::RunClaim;

    fn next() -> NextCommands {
        let selection = Selection::default().with(Selection::CLUSTER_FILE, ["my.yaml"]);
        NextCommands { selection: selection.with("state-dir", ["/s"]), ..NextCommands::default() }
    }

    #[test]
    fn who_finds_a_host_held_is_told_what_can_be_typed() {
        let claim = |description: &str| RunClaim {
            run: "r1".to_owned(),
            description: description.to_owned(),
        };
        let hosts = vec!["m1".to_owned(), "m2".to_owned()];
        let whole = HeldHosts { hosts, claim: claim("of cluster prod, begun T by ops@laptop") };
        let one =
            HeldHosts { claim: claim("of cluster prod, replacing m3, begun T"), ..whole.clone() };
        let rollback = "`lifeboat recover rollback r1 --state-dir /s`";
        let says = |held: &HeldHosts, here, parts: &[&str]| {
            let text = next().describe_held_hosts(held, here);
            assert!(text.starts_with("m1, m2: locked by run r1 of cluster prod, "), "{text}");
            for part in parts {
                assert!(text.contains(part), "{part} not in {text}");
            }
        };
        says(
            &whole,
            None,
            &["where it was started", "`lifeboat recover adopt my.yaml r1 --state-dir /s`"],
        );
        says(
            &whole,
            Some(RunState::Unfinished),
            &["`lifeboat recover run my.yaml --state-dir /s`", rollback],
        );
        says(
            &one,
            Some(RunState::Unfinished),
            &["`lifeboat recover replace my.yaml m3 --state-dir /s`"],
        );
        for here in [RunState::RollingBack, RunState::RolledBack] {
            says(&one, Some(here), &[rollback]);
            assert!(!next().describe_held_hosts(&one, Some(here)).contains("replace my.yaml"));
        }
        says(&whole, Some(RunState::Finished), &["`lifeboat recover run my.yaml --state-dir /s`"]);
    }
}
