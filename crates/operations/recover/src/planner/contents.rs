//! Reads the members' databases where their revisions alone would decide what is discarded.

use super::PlanFacts;
use crate::{AgentQuestion, Fleet, RunError, SurvivingData, choice::lacks_quorum_of};
use data_dir::WriteSample;
use hosts::spec::ResolvedHost;
use source::LineageRelation;
use std::collections::BTreeSet;
use units::Revision;

/// A member blocks its writes while it hashes, so a larger database is not hashed for a comparison.
const LIVE_HASH_BYTES_MAX: u64 = 64 << 20;

impl PlanFacts {
    /// Adds the evidence to the data of each member, if it has another source to be compared with.
    pub async fn compare_contents(&mut self, fleet: &Fleet) -> Result<(), RunError> {
        let mut members = self.compare_survey().surviving_data;
        members.retain(|data| data.held.revision > Some(Revision::FIRST));
        let stored = self.backup.iter().filter_map(|backup| backup.evidence.as_ref());
        let revisions = members.iter().filter_map(|data| data.held.revision);
        let revisions = Vec::from_iter(revisions.chain(stored.map(|evidence| evidence.revision)));
        if members.is_empty() || revisions.len() < 2 {
            return Ok(());
        }
        let revisions = Vec::from_iter(BTreeSet::from_iter(revisions));
        let question = |host: &ResolvedHost| {
            let has_data = members.iter().any(|data| data.label == host.label);
            has_data.then(|| ask_for_evidence(host, revisions.clone()))
        };
        for (label, answer) in fleet.ask_members(&self.agent, question).await? {
            if let Some(held) = self.find_contents(&label) {
                // Its revision is then known from the WAL alone, and a rebuild must show the rest.
                held.damaged |= answer.evidence.is_none();
                held.evidence = answer.evidence;
            }
        }
        Ok(())
    }

    /// The members that seem to continue the backup, although no hash shows that.
    pub(crate) fn list_unconfirmed_members(&self) -> Vec<SurvivingData> {
        let Some(backup) = &self.backup else { return Vec::new() };
        // A manifest has no hash for the history after it.
        let stored = backup.evidence.as_ref().filter(|own| Some(own.revision) == backup.revision);
        let mut members = self.compare_survey().surviving_data;
        members.retain(|SurvivingData { held, .. }| {
            let evidence = held.evidence.as_ref().zip(stored);
            held.greatest_revision() > backup.revision
                && held.lineage().relation_to(&backup.lineage()) == LineageRelation::SameCluster
                && !evidence.is_some_and(|(own, stored)| own.continues(stored))
        });
        members
    }

    /// Searches the WALs of these `members` for the backup's writes.
    pub(crate) async fn compare_writes(
        &mut self,
        members: &[SurvivingData],
        sample: &WriteSample,
        fleet: &Fleet,
    ) -> Result<(), RunError> {
        let question = |host: &ResolvedHost| {
            let data = members.iter().find(|data| data.label == host.label)?;
            Some(AgentQuestion {
                stored_writes: Some((data.held.revision?, sample.clone())),
                data_dir: Some(host.data_dir.clone()),
                wal_dir: host.wal_dir.clone(),
                ..AgentQuestion::default()
            })
        };
        for (label, answer) in fleet.ask_members(&self.agent, question).await? {
            if let Some(held) = self.find_contents(&label) {
                held.lacks_stored_write = answer.lacks_stored_write == Some(true);
            }
        }
        Ok(())
    }

    /// Takes the members' contents from an `earlier` examination, if that has read the same files.
    pub(crate) fn reuse_contents(&mut self, earlier: &Self) -> bool {
        let list_places = |facts: &Self| {
            let hosts = facts.cluster.spec.resolve_hosts().into_iter();
            Vec::from_iter(hosts.map(|host| (host.label, host.data_dir, host.wal_dir)))
        };
        if list_places(self) != list_places(earlier) {
            return false;
        }
        for (label, answer) in &earlier.survey.answers {
            if let Some((held, known)) = self.find_contents(label).zip(answer.held.as_ref()) {
                held.clone_from(known);
            }
        }
        true
    }

    /// Whether the intact data of the stopped `member` may have writes that the serving cluster
    /// lacks, although that has the same IDs and has reached the same revision.
    pub(super) async fn has_own_writes(
        &self,
        member: &str,
        fleet: &Fleet,
    ) -> Result<bool, RunError> {
        let mut answers = self.survey.answers.iter();
        let own = answers.clone().find(|(label, _)| label == member);
        let held =
            own.and_then(|(_, answer)| answer.held.as_ref()).filter(|held| held.trouble.is_none());
        let serving = answers.find(|(label, answer)| label != member && answer.healthy);
        let host = fleet.hosts().iter().find(|host| host.label == member);
        let (Some(held), Some((through, cluster)), Some(host)) = (held, serving, host) else {
            return Ok(false);
        };
        let served =
            source::DataLineage { revision: Some(cluster.revision), members: cluster.member_ids() };
        let is_comparable = held.lineage().relation_to(&served) == LineageRelation::SameCluster;
        let revision =
            held.committed_revision().filter(|at| Revision::FIRST < *at && *at <= cluster.revision);
        let Some(revision) = revision.filter(|_| is_comparable) else { return Ok(false) };

        let mut same_hash = None;
        if cluster.bytes <= LIVE_HASH_BYTES_MAX && !cluster.denied {
            let own = fleet
                .ask_member(&self.agent, member, ask_for_evidence(host, vec![revision]))
                .await?;
            let question = AgentQuestion { compare_at: Some(revision), ..AgentQuestion::default() };
            let theirs = fleet.ask_member(&self.agent, through, question).await?;
            same_hash =
                own.evidence.zip(theirs.data_hash).and_then(|(own, hash)| own.has_hash(&hash));
        }
        Ok(same_hash
            .map_or_else(|| lacks_quorum_of(&served.members, &held.members), |is_same| !is_same))
    }
}

fn ask_for_evidence(host: &ResolvedHost, revisions: Vec<Revision>) -> AgentQuestion {
    let data_dir = Some(host.data_dir.clone());
    AgentQuestion { evidence_at: Some(revisions), data_dir, ..AgentQuestion::default() }
}
