//! The parts of a replacement in which the cluster itself is asked and changed.

use super::{Fleet, RecoveryRun, RunError, RunEvent, retry_patiently, wait::ELECTED_SECONDS};
use crate::{
    agent::{
        AgentAnswer, AgentQuestion, ExpectedHash, MembershipChange, WriteProbe, find_cluster_faults,
    },
    build::BuiltData,
    journal::{JournalLine, JournalLineKind},
    plan::AgentProgram,
    replace::{LEFT_ALONE, MemberReplacement, write_joining_log},
    shell::quote_path,
    spec::ResolvedHost,
    steps::{MemberChange, RunStep, StepKind},
};
use etcd_schema::MemberId;
use std::time::Duration;
use tokio::time::Instant;

/// For how long a membership change is retried. etcd refuses changes for some seconds after a member was added or removed, or a
/// leader was lost.
const CHANGE_SECONDS: u64 = 60;
/// A new member that makes no progress for this time is considered stuck.
const STALL: Duration = Duration::from_secs(600);
/// How long to wait before the progress of the new member is checked again.
const LOOK: Duration = Duration::from_millis(500);
/// How often the members are compared. Their hashes may differ, or be missing, because the history was compacted in between.
const HASHINGS_MAX: u32 = 3;

impl MemberReplacement {
    /// Asks the members that seem to be lost once more, from the host of a healthy one, as the cluster's file may not list all hosts.
    pub async fn recheck_lost_members(
        &mut self,
        fleet: &Fleet,
        agent: &AgentProgram,
    ) -> Result<(), RunError> {
        for (name, urls) in self.lost_too.clone() {
            let id = self.others.get(&name).copied();
            if self.is_healthy_at(&urls, id, fleet, agent).await? {
                self.lost_too.remove(&name);
            }
        }
        Ok(())
    }

    /// Whether the lost member still runs at its old address, as it may after a move to a new host.
    pub async fn is_still_running(
        &self,
        fleet: &Fleet,
        agent: &AgentProgram,
    ) -> Result<bool, RunError> {
        Ok(!self.old_urls.is_empty()
            && self.is_healthy_at(&self.old_urls, self.old, fleet, agent).await?)
    }

    /// Asks for a member at these URLs, from the host of a healthy one.
    async fn is_healthy_at(
        &self,
        urls: &[String],
        id: Option<MemberId>,
        fleet: &Fleet,
        agent: &AgentProgram,
    ) -> Result<bool, RunError> {
        let question = |host: &ResolvedHost| {
            (Some(&host.label) == self.through.first()).then(|| AgentQuestion {
                endpoints: urls.to_vec(),
                ..AgentQuestion::to_member_of(host)
            })
        };
        let answers = fleet.ask_members(agent, question).await?;
        // A member that has started a cluster of its own may have the same member ID as before.
        let is_ours =
            |it: &AgentAnswer| (Some(it.member_id), it.cluster_id) == (id, self.cluster_id);
        Ok(answers.iter().any(|(_, answer)| answer.healthy && is_ours(answer)))
    }
}

impl RecoveryRun<'_> {
    /// Carries out all steps that replace a member and are not done yet. Returns the last answers of the members.
    pub async fn replace_member(
        &self,
        replace: &MemberReplacement,
    ) -> Result<Vec<(String, AgentAnswer)>, RunError> {
        let mut found = Vec::new();
        self.walk_steps(async |step| {
            match step.kind {
                StepKind::Member(MemberChange::Remove) => {
                    if let Some(change) = replace.lost_member_removal() {
                        self.change_membership(replace, step, change).await?;
                    }
                }
                StepKind::Member(MemberChange::Disarm) => {
                    self.disarm_if_consistent(replace, step).await?;
                }
                StepKind::Member(MemberChange::Add) => {
                    let add = replace.new_member_addition(self.replaced_host(replace));
                    self.change_membership(replace, step, add).await?;
                }
                StepKind::Member(MemberChange::Promote) => {
                    self.promote_when_caught_up(replace, step).await?;
                }
                StepKind::Send => {
                    let id = self.find_new_member(replace, step).await?;
                    let folder = self.journal.build_dir();
                    write_joining_log(&folder, replace.cluster_id, id)
                        .map_err(|source| RunError::Write { path: folder, source })?;
                    self.run_step_on_hosts(step, &BuiltData::default()).await?;
                }
                StepKind::Verify => found = self.compare_members(replace, step).await?,
                StepKind::Script | StepKind::Fetch => {
                    self.run_step_on_hosts(step, &BuiltData::default()).await?;
                }
            }
            Ok(())
        })
        .await?;
        Ok(found)
    }

    /// Removes the new member from the cluster, if it was added.
    pub(super) async fn remove_added_member(
        &self,
        replace: &MemberReplacement,
        step: &RunStep,
    ) -> Result<(), RunError> {
        let lines = self.journal.lines()?;
        // If no member was added, the cluster does not have to be asked.
        let begun = |line: &JournalLine| {
            line.what == JournalLineKind::Begin && line.step.as_deref() == Some("add-member")
        };
        if !lines.iter().any(begun) {
            return Ok(());
        }
        let take_back = replace.new_member_removal(self.replaced_host(replace));
        self.change_membership(replace, step, take_back).await?;
        Ok(())
    }

    /// The index of the replaced member's host, if it cannot be reached. That host may be lost too, and must not keep the rollback
    /// from the other hosts.
    pub(super) async fn find_unreachable_replaced_host(&self) -> Result<Option<usize>, RunError> {
        let Some(replace) = &self.plan.replace else { return Ok(None) };
        let number = self.replaced_host_number(replace);
        let (remote, watcher) = (self.fleet.remote(number), &self.fleet.watcher);
        match retry_patiently(remote, watcher, || remote.run_script("true\n")).await {
            Err(error) if error.is_temporary() => {
                let (label, why) = (replace.member.clone(), error.to_string());
                self.journal.write_line(
                    JournalLineKind::Failed,
                    Some(LEFT_ALONE),
                    Some(&label),
                    Some(&why),
                )?;
                watcher(RunEvent::LeftAlone { label, why });
                Ok(Some(number))
            }
            _ => Ok(None),
        }
    }

    fn replaced_host_number(&self, replace: &MemberReplacement) -> usize {
        let number = self.fleet.hosts.iter().position(|host| host.label == replace.member);
        number.expect("the plan has that host")
    }

    fn replaced_host(&self, replace: &MemberReplacement) -> &ResolvedHost {
        &self.fleet.hosts[self.replaced_host_number(replace)]
    }

    /// Changes the membership through the first healthy member that can do it.
    pub(super) async fn change_membership(
        &self,
        replace: &MemberReplacement,
        step: &RunStep,
        change: MembershipChange,
    ) -> Result<AgentAnswer, RunError> {
        self.check_claim_through(replace, step).await?;
        let question = |host: &ResolvedHost| AgentQuestion {
            wait_seconds: CHANGE_SECONDS,
            change: Some(change.clone()),
            ..AgentQuestion::to_member_of(host)
        };
        self.ask_healthy_member(replace, step, question).await
    }

    /// Fails if another process has taken the run over. A host that cannot be reached is skipped, as the change is not made through
    /// it either.
    async fn check_claim_through(
        &self,
        replace: &MemberReplacement,
        step: &RunStep,
    ) -> Result<(), RunError> {
        let hosts = self.fleet.hosts.iter().enumerate();
        for (number, host) in hosts.filter(|(_, host)| replace.through.contains(&host.label)) {
            match self.fleet.remote(number).run_script(&self.claim_check_script(host)).await {
                Err(error) if !error.is_temporary() => {
                    let (step, failures) = (step.title.clone(), vec![error]);
                    return Err(RunError::Hosts { step, failures });
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Asks the members that were healthy when the run was planned, one after the other, until one gives a good answer.
    pub(super) async fn ask_healthy_member(
        &self,
        replace: &MemberReplacement,
        step: &RunStep,
        question: impl Fn(&ResolvedHost) -> AgentQuestion,
    ) -> Result<AgentAnswer, RunError> {
        let mut why = Vec::new();
        for through in &replace.through {
            let to_one = |host: &ResolvedHost| (host.label == *through).then(|| question(host));
            match self.fleet.ask_members(&self.plan.agent, to_one).await {
                Ok(answers) => match answers.into_iter().next() {
                    Some((_, answer)) if answer.healthy => return Ok(answer),
                    Some((_, answer)) => {
                        let error = answer.error.unwrap_or_else(|| "no response".to_owned());
                        why.push(format!("{through}: {error}"));
                    }
                    None => {}
                },
                Err(error) => why.push(error.to_string()),
            }
        }
        Err(RunError::Member { step: step.title.clone(), why })
    }

    /// Finds the id of the new member.
    async fn find_new_member(
        &self,
        replace: &MemberReplacement,
        step: &RunStep,
    ) -> Result<MemberId, RunError> {
        let question = |host: &ResolvedHost| AgentQuestion {
            wait_seconds: ELECTED_SECONDS,
            ..AgentQuestion::to_member_of(host)
        };
        let answer = self.ask_healthy_member(replace, step, question).await?;
        replace.find_new_member(self.replaced_host(replace), &answer).ok_or_else(|| {
            RunError::Member {
                step: step.title.clone(),
                why: vec![format!(
                    "{} was added, but has since been removed from the cluster",
                    replace.member
                )],
            }
        })
    }

    /// Fails unless the new member has its vote and serves.
    async fn try_to_promote(
        &self,
        replace: &MemberReplacement,
        step: &RunStep,
        id: MemberId,
    ) -> Result<(), RunError> {
        if replace.learner {
            let promote = |host: &ResolvedHost| AgentQuestion {
                change: Some(MembershipChange::Promote { id }),
                ..AgentQuestion::to_member_of(host)
            };
            return self.ask_healthy_member(replace, step, promote).await.map(drop);
        }
        // A member that was added with a vote needs no promotion. It has caught up when it serves by itself.
        let ask = |host: &ResolvedHost| {
            (host.label == replace.member).then(|| AgentQuestion::to_member_of(host))
        };
        let answer = self.fleet.ask_members(&self.plan.agent, ask).await?.into_iter().next();
        match answer {
            Some((_, AgentAnswer { healthy: true, .. })) => Ok(()),
            answer => {
                let error = answer.and_then(|(_, answer)| answer.error);
                let why = error.unwrap_or_else(|| "no response".to_owned());
                let why = vec![format!("{}: {why}", replace.member)];
                Err(RunError::Member { step: step.title.clone(), why })
            }
        }
    }

    /// Retries until the new member has caught up and has its vote.
    async fn promote_when_caught_up(
        &self,
        replace: &MemberReplacement,
        step: &RunStep,
    ) -> Result<(), RunError> {
        let id = self.find_new_member(replace, step).await?;
        let label = replace.member.clone();
        (self.fleet.watcher)(RunEvent::Begun { label: label.clone() });
        let (mut at, mut moved) = ((0, 0), Instant::now());
        loop {
            let why = match self.try_to_promote(replace, step, id).await {
                Ok(()) => {
                    (self.fleet.watcher)(RunEvent::Done { label: label.clone(), already: false });
                    self.journal.write_line(
                        JournalLineKind::Done,
                        Some(&step.id),
                        Some(&label),
                        None,
                    )?;
                    return Ok(());
                }
                Err(error) => error,
            };
            let now = self.measure_progress(replace).await?;
            if now != at {
                (at, moved) = (now, Instant::now());
                let (bytes, index) = now;
                let event = match index {
                    0 => RunEvent::Sent { label: label.clone(), bytes, of: self.plan.backup.bytes },
                    _ => {
                        let of = self.read_leader_index(replace, step).await?.max(index);
                        RunEvent::CatchingUp { label: label.clone(), index, of }
                    }
                };
                (self.fleet.watcher)(event);
            }
            if moved.elapsed() > STALL {
                (self.fleet.watcher)(RunEvent::Failed { label });
                return Err(why);
            }
            tokio::time::sleep(LOOK).await;
        }
    }

    /// Measures how far the new member is: the bytes in its data directory, and its newest log entry. While it receives a whole
    /// database, it answers no questions, and only the bytes show progress.
    async fn measure_progress(&self, replace: &MemberReplacement) -> Result<(u64, u64), RunError> {
        let ask = |host: &ResolvedHost| {
            (host.label == replace.member).then(|| AgentQuestion::to_member_of(host))
        };
        let learner = self.fleet.ask_members(&self.plan.agent, ask).await?;
        let index = learner.first().map_or(0, |(_, answer)| answer.raft_index);
        // Old data may lie beside this folder, so only `member` is measured.
        let member = quote_path(&self.replaced_host(replace).data_dir.join("member"));
        let size = format!("du -sk {member}/. 2>/dev/null | sed 's/[^0-9].*//'\n");
        let kib = self.fleet.remote(self.replaced_host_number(replace)).run_script(&size).await;
        let kib = kib.map_or(0, |kib| kib.trim().parse::<u64>().unwrap_or_default());
        Ok((kib.saturating_mul(1024), index))
    }

    async fn read_leader_index(
        &self,
        replace: &MemberReplacement,
        step: &RunStep,
    ) -> Result<u64, RunError> {
        let question = |host: &ResolvedHost| AgentQuestion {
            wait_seconds: ELECTED_SECONDS,
            ..AgentQuestion::to_member_of(host)
        };
        Ok(self.ask_healthy_member(replace, step, question).await?.raft_index)
    }

    /// Checks that the new member and all healthy ones agree: the same membership without learners, and the same history up to a
    /// write that was just made.
    async fn compare_members(
        &self,
        replace: &MemberReplacement,
        step: &RunStep,
    ) -> Result<Vec<(String, AgentAnswer)>, RunError> {
        let id = self.find_new_member(replace, step).await?;
        let mut member_ids = replace.others.clone();
        member_ids.insert(replace.member.clone(), id);
        let planned =
            BuiltData { cluster_id: replace.cluster_id, member_ids, ..BuiltData::default() };
        for part in &step.hosts {
            (self.fleet.watcher)(RunEvent::Begun {
                label: self.fleet.hosts[part.host].label.clone(),
            });
        }
        let (key, value) = self.plan.probe_entry();
        let mut hashings = 0;
        let (answers, mut faults) = loop {
            hashings += 1;
            let put = WriteProbe::Put { key: key.clone(), value: value.clone() };
            let written = self.probe_cluster(replace, step, put).await?;
            let revision = written.probed.unwrap_or(written.revision);
            // A member blocks its writes while it hashes, and this cluster has clients.
            let mut answers = Vec::new();
            for part in &step.hosts {
                let one_host = RunStep { hosts: vec![part.clone()], ..step.clone() };
                answers.extend(self.hash_when_healthy(&one_host, Some(revision)).await?);
            }
            let hash_kv = answers.iter().find_map(|(_, answer)| answer.hash).unwrap_or_default();
            let mut faults =
                find_cluster_faults(&planned, Some(ExpectedHash { revision, hash_kv }), &answers);
            if faults.is_empty() && written.probed.is_none() {
                faults.push("the test key could not be read back".to_owned());
            }
            let all_healthy = answers.iter().all(|(_, answer)| answer.healthy);
            if faults.is_empty() || !all_healthy || hashings == HASHINGS_MAX {
                break (answers, faults);
            }
        };
        let removed = self.probe_cluster(replace, step, WriteProbe::Remove { key }).await?;
        if faults.is_empty() && removed.probed.is_none() {
            faults.push("the test key could not be deleted".to_owned());
        }
        if !faults.is_empty() {
            return Err(RunError::Cluster { faults });
        }
        self.note_done_hosts(step, &answers)?;
        Ok(answers)
    }

    async fn probe_cluster(
        &self,
        replace: &MemberReplacement,
        step: &RunStep,
        probe: WriteProbe,
    ) -> Result<AgentAnswer, RunError> {
        let question = |host: &ResolvedHost| AgentQuestion {
            wait_seconds: ELECTED_SECONDS,
            probe: Some(probe.clone()),
            ..AgentQuestion::to_member_of(host)
        };
        self.ask_healthy_member(replace, step, question).await
    }
}
