//! Compares the new cluster with what was built for it.

use super::{RecoveryRun, RunError, RunEvent, wait::ELECTED_SECONDS};
use crate::{
    agent::{AgentAnswer, AgentQuestion, ExpectedHash, WriteProbe, find_cluster_faults},
    build::{BuiltData, DataHashes},
    journal::JournalLineKind,
    spec::ResolvedHost,
    steps::{HostCommands, RunStep},
};

impl RecoveryRun<'_> {
    /// Waits until all members are healthy, compares them with what was built, and checks that a key can be written, read and
    /// removed.
    pub(super) async fn verify_cluster(
        &self,
        step: &RunStep,
        built: &BuiltData,
        hashes: DataHashes,
    ) -> Result<Vec<(String, AgentAnswer)>, RunError> {
        for part in &step.hosts {
            (self.fleet.watcher)(RunEvent::Begun {
                label: self.fleet.hosts[part.host].label.clone(),
            });
        }
        // Data that were equal once are not compared again, as clients may have had the history compacted since.
        let mut expected = match self.was_step_done(step)? {
            true => None,
            false => Some(ExpectedHash { revision: built.revision, hash_kv: hashes.hash_kv }),
        };
        let revision = expected.map(|expected| expected.revision);
        let mut answers = self.hash_when_healthy(step, revision).await?;
        let (key, value) = self.plan.probe_entry();
        let written =
            self.probe_first_member(step, WriteProbe::Put { key: key.clone(), value }).await?;
        if answers.iter().any(|(_, answer)| answer.hash_above_compacted) {
            let revision = built.revision.saturating_add(1);
            expected = Some(ExpectedHash { revision, hash_kv: hashes.hash_kv_probed });
            answers = self.hash_members(Some(revision)).await?;
        }
        let mut faults = find_cluster_faults(built, expected, &answers);
        let removed = self.probe_first_member(step, WriteProbe::Remove { key }).await?;
        for (what, probed) in [("write", &written), ("removal", &removed)] {
            if faults.is_empty() && probed.probed.is_none() {
                let why = probed.error.as_deref().unwrap_or("the result could not be read back");
                faults.push(format!("a test {what} failed: {why}"));
            }
        }
        if !faults.is_empty() {
            let is_member = |label: &str| answers.iter().any(|(known, _)| known == label);
            let found = self.find_other_data_dirs(is_member).await.into_iter();
            faults
                .extend(found.map(|found| found + ": roll the run back and correct etcd.data-dir"));
            return Err(RunError::Cluster { faults });
        }
        self.note_done_hosts(step, &answers)?;
        Ok(answers)
    }

    /// Reports and records that a step is done on all hosts that answered.
    pub(super) fn note_done_hosts(
        &self,
        step: &RunStep,
        answers: &[(String, AgentAnswer)],
    ) -> Result<(), RunError> {
        for (label, _) in answers {
            (self.fleet.watcher)(RunEvent::Done { label: label.clone(), already: false });
            self.journal.write_line(JournalLineKind::Done, Some(&step.id), Some(label), None)?;
        }
        Ok(())
    }

    /// Whether the journal says that a step was done on all hosts.
    fn was_step_done(&self, step: &RunStep) -> Result<bool, RunError> {
        let lines = self.journal.lines()?;
        let of_step = lines.iter().filter(|line| line.step.as_ref() == Some(&step.id));
        Ok(of_step
            .into_iter()
            .any(|line| line.what == JournalLineKind::Done && line.host.is_none()))
    }

    /// Writes or removes the probe's key through the first member of the step.
    async fn probe_first_member(
        &self,
        step: &RunStep,
        probe: WriteProbe,
    ) -> Result<AgentAnswer, RunError> {
        let first =
            step.hosts.first().map(|part: &HostCommands| &self.fleet.hosts[part.host].label);
        let question = |host: &ResolvedHost| {
            let wait_seconds = ELECTED_SECONDS;
            (Some(&host.label) == first).then(|| AgentQuestion {
                wait_seconds,
                probe: Some(probe.clone()),
                ..AgentQuestion::to_member_of(host)
            })
        };
        let answers = self.fleet.ask_members(&self.plan.agent, question).await?;
        Ok(answers.into_iter().next().map(|(_, answer)| answer).unwrap_or_default())
    }
}
