//! Undoes a run from its last step to its first, and checks that the cluster serves its old data.

use super::{
    HostStatus, OldDataMatch, RecoveryRun, RunError, RunEvent,
    old_hashes::OldHashes,
    run_all_or_fail,
    wait::{WORD_SECONDS, describe_wait},
};
use crate::{
    agent::{AgentAnswer, AgentQuestion},
    build::{BuiltData, list_new_members},
    journal::JournalLineKind,
    rescue::{HOLD, TAKE},
    steps::{MemberChange, RESUME_BACKUPS, RunStep, SEND, STAGE_FILES, StepKind, list_steps},
    survey::healthy_members,
};
use etcd_schema::{ClusterId, MemberId};
use hosts::{
    facts::RunOutcome,
    shell::CLAIM_STEP,
    spec::{ResolvedHost, Service},
};
use tokio::time::{Duration, Instant};

/// How long the old cluster may take to serve again, if most of its members run.
const SERVES_SECONDS: u64 = 120;
/// The same if fewer members seem to run. There may have been fewer members before the recovery too.
const SERVES_YET_SECONDS: u64 = 15;
/// How long to wait for the remaining members after the first one serves.
const OTHERS_SECONDS: u64 = 30;
/// How long a single question may wait for a healthy member.
const ASKED_SECONDS: u64 = 5;

/// The state of the old cluster after a rollback.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct RollbackOutcome {
    /// What is on each host now.
    pub hosts: Vec<(String, HostStatus)>,
    /// What the members of the old cluster answered, after they had some time to find each other.
    pub answers: Vec<(String, AgentAnswer)>,
    /// Why the members could not be asked.
    pub not_asked: Option<String>,
    /// How the members compare with their old data. Empty if the run had not stopped the cluster.
    pub(crate) matches: Vec<(String, OldDataMatch)>,
}

impl RollbackOutcome {
    /// Fails if a member has other data than the rollback has put back. The run has ended even
    /// then, so that it does not block the recovery that is needed.
    pub fn check_old_data(&self) -> Result<(), RunError> {
        let mut faults = Vec::new();
        for (label, found) in &self.matches {
            if let OldDataMatch::Different(how) = found {
                faults.push(format!("{label}: {how}"));
            }
        }
        if faults.is_empty() { Ok(()) } else { Err(RunError::NotOldData { faults }) }
    }

    /// Whether old data has taken the place of a new cluster, which clients may have seen.
    pub fn has_lowered_counters(&self, plan: &crate::RecoveryPlan) -> bool {
        plan.replace.is_none()
            && plan.hosts().iter().any(|host| plan.has_old_data(host))
            && self.hosts.iter().any(|(_, status)| status.has_undone_data())
    }

    /// The labels of the members that serve.
    pub fn serving_members(&self) -> Vec<&str> {
        healthy_members(&self.answers)
    }
}

impl RecoveryRun<'_> {
    /// Undoes all steps that were begun, in reverse order.
    pub async fn roll_back(&self) -> Result<RollbackOutcome, RunError> {
        self.refuse_if_elsewhere().await?;
        self.refuse_if_overtaken().await?;
        let mut steps = list_steps(self.plan);
        let gone = self.find_unreachable_replaced_host().await?;
        if let Some(gone) = gone {
            steps.iter_mut().for_each(|step| step.hosts.retain(|part| part.host != gone));
        }
        let (lock, rest) = steps.split_first().expect("a plan has steps");
        let mut undoing = Vec::new();
        for step in rest.iter().rev() {
            if self.needs_undo(step)? {
                undoing.push(step);
            }
        }
        // Of two runs that began at the same time, each may have claimed some of the hosts, and neither can continue.
        if undoing.is_empty() {
            self.release_hosts_of(lock, RunOutcome::TakenBack).await?;
            self.journal.drop_run()?;
            return Ok(self.inspect_old_cluster(gone).await);
        }
        let restarts_old_data = self.restarts_old_data()?;
        let first_undo = 2 + usize::from(restarts_old_data);
        let of = first_undo + undoing.len() + 1;
        let show_step = |number, title: &str| {
            (self.fleet.watcher)(RunEvent::Step { number, of, title: title.to_owned() });
        };
        // While the run holds the hosts, no other run changes what is being undone.
        show_step(1, "Lock the hosts");
        self.run_step_on_hosts(lock, &BuiltData::default()).await?;
        let mut hashes = OldHashes::new();
        if restarts_old_data {
            show_step(2, "Hash the old data");
            hashes = self.hash_old_data().await?;
        }
        for (step, number) in undoing.into_iter().zip(first_undo..) {
            show_step(number, &self.undo_title(step));
            self.undo_step(step).await?;
        }
        show_step(of - 1, "Wait for the old cluster and verify it");
        let mut outcome = self.inspect_old_cluster(gone).await;
        self.refuse_if_new_cluster_serves(&outcome)?;
        outcome.matches = self.compare_with_old_data(&hashes, &outcome).await?;
        show_step(of, &self.undo_title(lock));
        self.undo_step(lock).await?;
        self.journal.drop_run()?;
        Ok(outcome)
    }

    /// Undoes and ends a run that holds its hosts, and has not stopped etcd or its clients.
    pub async fn give_up(&self) -> Result<(), RunError> {
        for step in list_steps(self.plan).iter().rev() {
            if self.needs_undo(step)? {
                self.undo_step(step).await?;
            }
        }
        Ok(self.journal.drop_run()?)
    }

    /// Fails if the new cluster still answers. A process that its service does not know of may go on with renamed files, so the
    /// names of the files prove nothing.
    fn refuse_if_new_cluster_serves(&self, outcome: &RollbackOutcome) -> Result<(), RunError> {
        match find_new_cluster(&outcome.answers, &list_new_members(self.plan)) {
            Some((members, cluster_id)) if self.plan.replace.is_none() => {
                Err(RunError::StillNew { members, cluster_id })
            }
            _ => Ok(()),
        }
    }

    /// Whether a step has anything to undo. The journal records each step before it begins.
    fn needs_undo(&self, step: &RunStep) -> Result<bool, RunError> {
        let (begun_by, has_undo) = match step.kind {
            // The new member is removed from the cluster while it still runs.
            StepKind::Member(MemberChange::Promote) => ("add-member", true),
            _ => (step.id.as_str(), step.hosts.iter().any(|part| !part.undo.is_empty())),
        };
        // Clients that were only restarted go on running.
        let has_undo = has_undo && !step.id.starts_with("restart-");
        // While files are being sent, the host itself has not recorded that the step began.
        Ok(has_undo && (step.id == SEND || self.journal.has_begun(begun_by)?))
    }

    /// Tells an operator what undoing the step does.
    pub(crate) fn undo_title(&self, step: &RunStep) -> String {
        let label = || {
            let host = step.hosts.first().map(|part| &self.fleet.hosts[part.host]);
            host.map(|host| host.label.clone()).unwrap_or_default()
        };
        match step.id.as_str() {
            CLAIM_STEP => "Unlock the hosts".to_owned(),
            SEND => "Remove the staged data".to_owned(),
            STAGE_FILES => "Remove the staged files".to_owned(),
            "install-files" => "Put the hosts' earlier files back".to_owned(),
            "pause-backups" => "Restart the backups that were running".to_owned(),
            RESUME_BACKUPS => "Pause the backups".to_owned(),
            "stop-clients" => "Restart the etcd clients".to_owned(),
            "stop-etcd" => "Restart etcd on hosts with old data".to_owned(),
            "set-aside" => "Move any old data back into place".to_owned(),
            "swap-in" => "Move the new data aside".to_owned(),
            "start-etcd" => "Stop the new members".to_owned(),
            "promote" => format!(
                "Remove the new {} from the cluster",
                self.plan.replaced_member().unwrap_or("member")
            ),
            HOLD => format!("Restart etcd on {}", label()),
            TAKE => format!("Remove the snapshot on {}", label()),
            _ => step.undo_title.clone().unwrap_or_else(|| format!("Undo: {}", step.title)),
        }
    }

    pub(crate) async fn undo_step(&self, step: &RunStep) -> Result<(), RunError> {
        self.journal.write_line(JournalLineKind::Undo, Some(&step.id), None, None)?;
        // This must happen while all members run: without the vote of the new member, a cluster of two could not agree to remove
        // it.
        if let (StepKind::Member(MemberChange::Promote), Some(replace)) =
            (step.kind, &self.plan.replace)
        {
            self.remove_added_member(replace, step).await?;
        }
        let parts = step.hosts.iter().filter(|part| !part.undo.is_empty()).map(|part| {
            let host = &self.fleet.hosts[part.host];
            let frame = self.plan.script_frame(host);
            let text = frame.step_script(
                &format!("undo-{}", step.id),
                "[ \"${undone-no}\" = yes ]",
                &format!("{}\nundone=yes", part.undo),
            );
            self.run_host_script(part.host, text)
        });
        run_all_or_fail(&self.undo_title(step), parts).await?;
        Ok(())
    }

    /// Finds out what is on the hosts and whether the old cluster serves. The rollback is complete by now, so a missing answer is
    /// no error.
    async fn inspect_old_cluster(&self, gone: Option<usize>) -> RollbackOutcome {
        let gone = gone.map(|number| self.fleet.hosts[number].label.clone());
        let mut outcome = RollbackOutcome::default();
        let (begun, mut first_served) = (Instant::now(), None);
        let mut next_report = begun;
        loop {
            // An etcd that has exited since the last round is not waited for.
            let found = self.inspect_status().await.into_iter();
            outcome.hosts =
                found.filter_map(|(label, status)| Some((label, status.ok()?))).collect();
            let patience = self.old_cluster_patience(&outcome.hosts);
            match self.ask_old_members(gone.as_deref(), &outcome.hosts, patience).await {
                Ok(answers) => (outcome.answers, outcome.not_asked) = (answers, None),
                Err(error) => outcome.not_asked = Some(error.to_string()),
            }
            let waited = begun.elapsed();
            let timeout = match outcome.serving_members().len() {
                serving if serving == outcome.answers.len() => return outcome,
                0 => patience,
                _ => {
                    *first_served.get_or_insert(waited)
                        + patience.min(Duration::from_secs(OTHERS_SECONDS))
                }
            };
            if waited >= timeout {
                return outcome;
            }
            if Instant::now() >= next_report {
                next_report = Instant::now() + Duration::from_secs(WORD_SECONDS);
                for (label, answer) in outcome.answers.iter().filter(|(_, answer)| !answer.healthy)
                {
                    let why = describe_wait(waited, timeout, answer.error.as_deref(), false);
                    (self.fleet.watcher)(RunEvent::Waiting { label: label.clone(), why });
                }
            }
        }
    }

    /// Whether the old etcd runs, or is about to: the kubelet takes a while to start a pod again.
    fn is_starting(&self, label: &str, status: &HostStatus) -> bool {
        let was_running_pod = |host: &ResolvedHost| {
            host.label == label
                && matches!(host.service, Service::StaticPod(_))
                && self.plan.host_facts(host).service_running
        };
        status.is_etcd_running()
            || status.data_in_place() == "old" && self.fleet.hosts.iter().any(was_running_pod)
    }

    /// How long to wait for the old cluster. One that had lost its quorum before does not regain it by waiting.
    fn old_cluster_patience(&self, hosts: &[(String, HostStatus)]) -> Duration {
        let running =
            hosts.iter().filter(|(label, status)| self.is_starting(label, status)).count();
        Duration::from_secs(match (running * 2 > hosts.len(), &self.plan.rescue) {
            _ if self.plan.replace.is_some() => SERVES_SECONDS,
            (true, _) => SERVES_SECONDS,
            (false, None) if running > 0 => SERVES_YET_SECONDS,
            (false, _) => 0,
        })
    }

    /// Asks the members whose etcd runs. After a replacement, all other members are asked too.
    async fn ask_old_members(
        &self,
        gone: Option<&str>,
        hosts: &[(String, HostStatus)],
        patience: Duration,
    ) -> Result<Vec<(String, AgentAnswer)>, RunError> {
        let runs = |host: &ResolvedHost| {
            hosts
                .iter()
                .any(|(label, status)| *label == host.label && self.is_starting(label, status))
        };
        let question = |host: &ResolvedHost| {
            let is_other = self.plan.replace.as_ref().is_some_and(|replace| {
                replace.others.contains_key(&host.label) && gone != Some(host.label.as_str())
            });
            (is_other || self.plan.replace.is_none() && runs(host))
                .then(|| AgentQuestion::waiting(ASKED_SECONDS.min(patience.as_secs())))
        };
        self.fleet.ask_members(&self.plan.agent, question).await
    }
}

/// The labels of the hosts on which one of the `new` members answers, and their cluster's ID.
fn find_new_cluster(
    answers: &[(String, AgentAnswer)],
    new: &[MemberId],
) -> Option<(Vec<String>, ClusterId)> {
    let mut serving = answers.iter().filter(|(_, answer)| new.contains(&answer.member_id));
    let labels = serving.clone().map(|(label, _)| label.clone()).collect();
    Some((labels, serving.next()?.1.cluster_id))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_cluster_is_recognised_by_its_member_ids() {
        let (new, cluster_id) = (list_new_members(&example_plan()), ClusterId(9));
        let answer = |label: &str, member_id| {
            (label.to_owned(), AgentAnswer { member_id, cluster_id, ..AgentAnswer::default() })
        };
        let answers = [answer("m1", MemberId(7)), answer("m2", new[1]), answer("m3", MemberId(0))];
        assert_eq!(find_new_cluster(&answers, &new), Some((vec!["m2".to_owned()], cluster_id)));
        assert_eq!(find_new_cluster(&answers[..1], &new), None);
    }
    use crate::{journal::RunStore, plan::tests::example_plan, run::Fleet};
    use std::sync::Arc;

    #[test]
    fn what_was_not_begun_is_not_taken_back_and_every_title_says_what_is_done() {
        let (folder, plan) = (tempfile::tempdir().unwrap(), example_plan());
        let journal = RunStore::new(folder.path()).begin_run(&plan).unwrap();
        let fleet = Fleet::new(&plan.spec, Arc::new(|_| {})).unwrap();
        let run = RecoveryRun { plan: &plan, journal: &journal, fleet: &fleet };
        let steps = list_steps(&plan);
        let undone = || -> Vec<&RunStep> {
            steps.iter().filter(|step| run.needs_undo(step).unwrap()).collect()
        };
        let ids = |steps: Vec<&RunStep>| -> Vec<String> {
            steps.into_iter().map(|step| step.id.clone()).collect()
        };
        assert_eq!(ids(undone()), [SEND]);
        for step in [CLAIM_STEP, SEND, "stop-clients", "stop-etcd"] {
            journal.write_line(JournalLineKind::Begin, Some(step), None, None).unwrap();
        }
        assert_eq!(ids(undone()), [CLAIM_STEP, SEND, "stop-clients", "stop-etcd"]);
        for step in &steps {
            journal.write_line(JournalLineKind::Begin, Some(&step.id), None, None).unwrap();
        }
        for step in undone() {
            assert!(!step.id.starts_with("restart-"), "{step:?}");
            let title = run.undo_title(step);
            assert!(!title.contains("Undo: "), "{}: {title}", step.id);
        }
    }
}
