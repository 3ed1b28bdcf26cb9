//! Carries out a plan. All hosts work on a step at the same time, the journal records each step, and a run that was interrupted continues
//! after the steps that are done.

use crate::{
    agent::AgentAnswer,
    build::{BuiltData, DataHashes, MemberFile},
    claim::RunOutcome,
    journal::{Journal, JournalLineKind},
    plan::RecoveryPlan,
    replace::joining_log_file,
    rescue,
    shell::{ALREADY_DONE, CLAIM_STEP, DONE, quote_path},
    spec::ResolvedHost,
    ssh::{HostError, SCRIPT_SECONDS},
    steps::{
        RunStep, SEND, StepKind, list_steps, make_parent_dirs, new_data_dirs, test_has_new_data,
    },
};
use hashing::HashingTask;
use send::{SendPreparation, send_missing_files};
use std::path::PathBuf;
use tokio::task::JoinSet;

/// A host that fetches the backup more slowly than this is considered stuck.
const PULL_BYTES_PER_SECOND: u64 = 50_000;

mod concurrent;
mod corrupt;
mod error;
mod event;
mod fleet;
mod hashing;
mod ownership;
mod program;
mod replace;
mod rollback;
mod send;
mod status;
mod verify;
mod wait;

pub(crate) use concurrent::{retry_patiently, run_all_or_fail};
pub use error::RunError;
pub use event::{RunEvent, RunWatcher};
pub use fleet::Fleet;
pub use rollback::RollbackOutcome;
pub use status::HostStatus;

/// The new cluster, which is equal to what was built for it.
#[derive(Clone, Debug, Default)]
pub struct VerifiedCluster {
    /// What the members answered, by the labels of their hosts.
    pub answers: Vec<(String, AgentAnswer)>,
    /// The hashes that all members have.
    pub hashes: DataHashes,
}

/// A run that is being carried out.
pub struct RecoveryRun<'a> {
    /// What the run will do.
    pub plan: &'a RecoveryPlan,
    /// Where its progress is recorded.
    pub journal: &'a Journal,
    /// The hosts that it works on.
    pub fleet: &'a Fleet,
}

impl RecoveryRun<'_> {
    /// Whether any host still needs its new data.
    pub async fn needs_data(&self) -> Result<bool, RunError> {
        if self.plan.pull.is_some() {
            return Ok(false);
        }
        let members = self.fleet.hosts.iter().zip(&self.fleet.remotes);
        let parts = members.filter(|(host, _)| host.member.is_some()).map(|(host, remote)| {
            let text = format!(
                "if {}; then echo {ALREADY_DONE}; fi\n",
                test_has_new_data(self.plan, host)
            );
            let (remote, watcher) = (remote.clone(), self.fleet.watcher.clone());
            async move {
                let stdout =
                    retry_patiently(&remote, &watcher, || remote.run_script(&text)).await?;
                Ok(stdout.contains(ALREADY_DONE))
            }
        });
        let have = run_all_or_fail("check the hosts for new data", parts.collect()).await?;
        Ok(!have.into_iter().all(|has| has))
    }

    /// Carries out all steps that are not done yet, and compares the new cluster with what was built.
    pub async fn execute(&self, built: &BuiltData) -> Result<VerifiedCluster, RunError> {
        let mut hashing = Some(HashingTask::start(self.plan, self.journal, built));
        let mut verified = VerifiedCluster::default();
        self.walk_steps(async |step| {
            if step.kind != StepKind::Verify {
                return self.run_step_on_hosts(step, built).await;
            }
            let hashing = hashing.take().expect("a run is verified in one step");
            verified.hashes = hashing.finish(self.journal).await?;
            // Every host has its data, and the hashes are stored. Removing a large file takes a
            // while, so that starts while the members elect a leader.
            let folder = self.journal.build_dir();
            let removal = tokio::task::spawn_blocking(|| std::fs::remove_dir_all(folder));
            let answers = self.verify_cluster(step, built, verified.hashes).await;
            // Whatever is left is removed when the run ends.
            let _ = removal.await;
            verified.answers = answers?;
            Ok(())
        })
        .await?;
        Ok(verified)
    }

    /// Calls `act` for each step in order, and records the beginning and the end of each in the journal.
    async fn walk_steps(
        &self,
        mut act: impl AsyncFnMut(&RunStep) -> Result<(), RunError>,
    ) -> Result<(), RunError> {
        let steps = list_steps(self.plan);
        for (number, step) in steps.iter().enumerate() {
            if self.plan.rescue.is_some() && rescue::BEFORE_BUILD.contains(&step.id.as_str()) {
                if step.id == CLAIM_STEP {
                    self.renew_claim(step).await?;
                }
                continue;
            }
            let title = step.title.clone();
            (self.fleet.watcher)(RunEvent::Step { number: number + 1, of: steps.len(), title });
            self.note_step(JournalLineKind::Begin, &step.id, None)?;
            let acted = match act(step).await {
                // This run may have waited here for another one, which has changed what was planned.
                Ok(()) if step.id == CLAIM_STEP => self.refuse_if_stale().await,
                acted => acted,
            };
            if let Err(error) = acted {
                self.note_step(JournalLineKind::Failed, &step.id, Some(&error.to_string()))?;
                return Err(error);
            }
            self.note_step(JournalLineKind::Done, &step.id, None)?;
        }
        // The hosts are released first: a run that is interrupted in between continues, and a finished run never holds a host.
        self.release_hosts(RunOutcome::Finished).await?;
        Ok(self.journal.write_line(JournalLineKind::Finished, None, None, None)?)
    }

    /// Finds the file on this machine that is damaged, if it has arrived damaged on a host. To send it again would not help.
    pub fn find_damaged_file(&self, built: &BuiltData, error: &RunError) -> Option<PathBuf> {
        let folder = self.journal.build_dir();
        error.is_damaged_in_transit().then(|| built.find_damaged_file(&folder)).flatten()
    }

    /// Makes a finished run final, so that it cannot be rolled back any more.
    pub async fn commit(&self) -> Result<(), RunError> {
        self.refuse_if_elsewhere().await?;
        self.refuse_if_overtaken().await?;
        self.release_hosts(RunOutcome::Committed).await?;
        Ok(self.journal.write_line(JournalLineKind::Committed, None, None, None)?)
    }

    /// Ends a run that has changed nothing on the hosts, so that the next attempt is planned anew, perhaps with another backup. Returns
    /// whether it did. A run that another one has preempted may have claimed hosts, and releases them; its plan is out of date by then.
    pub async fn drop_if_untouched(&self, is_preempted: bool) -> Result<bool, RunError> {
        match self.journal.begun_steps()?.as_slice() {
            [] => {}
            [only] if is_preempted && only == CLAIM_STEP => {
                self.release_hosts(RunOutcome::TakenBack).await?;
            }
            _ => return Ok(false),
        }
        self.journal.drop_run()?;
        Ok(true)
    }

    pub(crate) fn note_step(
        &self,
        what: JournalLineKind,
        step: &str,
        note: Option<&str>,
    ) -> Result<(), RunError> {
        Ok(self.journal.write_line(what, Some(step), None, note)?)
    }

    pub(crate) async fn run_step_on_hosts(
        &self,
        step: &RunStep,
        built: &BuiltData,
    ) -> Result<(), RunError> {
        match step.kind {
            StepKind::Script if step.id == CLAIM_STEP => self.store_plan_on_hosts(step).await?,
            StepKind::Script | StepKind::Send => {}
            _ => self.check_claim(step).await?,
        }
        let mut parts = JoinSet::new();
        for part in &step.hosts {
            let host = &self.fleet.hosts[part.host];
            let mut text =
                self.plan.script_frame(host).step_script(&step.id, &part.check, &part.run);
            if self.plan.pull.is_some() && step.id == SEND {
                text.insert_str(0, &self.fleet.export_variables());
            }
            let files = match step.kind {
                StepKind::Send => {
                    let claim = self.plan.script_frame(host).check_claim();
                    let prepare =
                        SendPreparation { claim, parents: make_parent_dirs(self.plan, host) };
                    Some((self.files_to_send(host, built), prepare))
                }
                _ => None,
            };
            let scripted = self.run_host_script(part.host, text);
            let remote = self.fleet.remotes[part.host].clone();
            let program = quote_path(&self.plan.agent.path_on(host));
            let (watcher, check) = (self.fleet.watcher.clone(), part.check.clone());
            parts.spawn(async move {
                if let Some((files, prepare)) = files {
                    let sent =
                        send_missing_files(&remote, &program, &check, &prepare, files, &watcher)
                            .await;
                    sent.inspect_err(|_| {
                        watcher(RunEvent::Failed { label: remote.label().to_owned() });
                    })?;
                }
                scripted.await
            });
        }
        let mut failures = Vec::new();
        while let Some(part) = parts.join_next().await {
            match part.expect("a part does not panic") {
                Ok((label, already)) => {
                    let what =
                        if already { JournalLineKind::Already } else { JournalLineKind::Done };
                    self.journal.write_line(what, Some(&step.id), Some(&label), None)?;
                }
                Err(error) => failures.push(error),
            }
        }
        match failures.is_empty() {
            true => Ok(()),
            false => Err(RunError::Hosts { step: step.title.clone(), failures }),
        }
    }

    /// Runs a script on one host, and retries while the host cannot be reached.
    fn run_host_script(
        &self,
        number: usize,
        text: String,
    ) -> impl Future<Output = Result<(String, bool), HostError>> + Send + 'static {
        let (remote, watcher) = (self.fleet.remotes[number].clone(), self.fleet.watcher.clone());
        let fetched = self.plan.pull.as_ref().map_or(0, |_| self.plan.backup.bytes);
        let seconds = SCRIPT_SECONDS + fetched / PULL_BYTES_PER_SECOND;
        async move {
            let label = remote.label().to_owned();
            watcher(RunEvent::Begun { label: label.clone() });
            let on_wait = |why: &str| {
                watcher(RunEvent::Waiting { label: label.clone(), why: why.to_owned() });
            };
            let script = || remote.run_script_within(&text, seconds, &on_wait);
            match retry_patiently(&remote, &watcher, script).await {
                Ok(stdout) => {
                    let already = stdout.trim_end().ends_with(ALREADY_DONE);
                    debug_assert!(already || stdout.trim_end().ends_with(DONE), "{stdout}");
                    watcher(RunEvent::Done { label: label.clone(), already });
                    Ok((label, already))
                }
                Err(error) => {
                    watcher(RunEvent::Failed { label });
                    Err(error)
                }
            }
        }
    }

    /// The files that a host is sent, each with its path there.
    fn files_to_send(&self, host: &ResolvedHost, built: &BuiltData) -> Vec<(MemberFile, String)> {
        let to = new_data_dirs(self.plan, host);
        let name = host.member.as_ref().map(|member| member.name.as_str()).unwrap_or_default();
        let folder = self.journal.build_dir();
        let files = match self.plan.replace {
            Some(_) => vec![joining_log_file(&folder)],
            None => built.member_files(&folder, name),
        };
        let files = files.into_iter();
        let path_on_host = |file: &MemberFile| {
            let folder = if file.folder == "wal" { &to.wal } else { &to.snap };
            quote_path(&folder.join(&file.name))
        };
        files.map(|file| (file.clone(), path_on_host(&file))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        journal::{RunState, RunStore},
        plan::tests::example_plan,
    };
    use std::sync::Arc;

    #[tokio::test]
    async fn a_run_that_broke_off_is_dropped_only_if_it_has_changed_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let cases =
            [("r1", None, true), ("r2", Some(SEND), false), ("r3", Some(CLAIM_STEP), false)];
        for (run, begun, is_dropped) in cases {
            let plan = RecoveryPlan { run: run.to_owned(), ..example_plan() };
            let journal = RunStore::new(folder.path()).begin_run(&plan).unwrap();
            let fleet = Fleet::new(&plan.spec, Arc::new(|_| {})).unwrap();
            let run = RecoveryRun { plan: &plan, journal: &journal, fleet: &fleet };
            if let Some(step) = begun {
                run.note_step(JournalLineKind::Begin, step, None).unwrap();
            }
            assert_eq!(run.drop_if_untouched(false).await.unwrap(), is_dropped, "{begun:?}");
            let is_over = journal.run_state().unwrap() == RunState::RolledBack;
            assert_eq!(is_over, is_dropped, "{begun:?}");
        }
    }
}
