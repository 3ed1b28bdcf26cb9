//! Plans the restore of a source: the one that the user has named, or the one with the most data.

use super::{Goal, PlanError, PlanFacts, PlanRequest, Refusal, Review};
use crate::{
    ChosenSource, ClusterSurvey, Fleet, RecoveryPlan, RescueSource, RunError,
    choice::{Choice, choose_source},
};
use data_dir::BackupSupply;
use hosts::spec::WantedMember;
use std::{path::Path, sync::Arc};

impl Goal {
    /// Whether the sources are compared, because the user has named none.
    pub fn leaves_choice(&self) -> bool {
        match self {
            Self::MostData => true,
            Self::MemberData(WantedMember::MostRecent, how) => {
                how.at.is_none() && !how.db_only && !how.salvage
            }
            _ => false,
        }
    }
}

/// Plans the restore. If the user must choose, `review` gets that refusal, and the plan is that of
/// the backup, or else of the first alternative.
pub(super) fn plan(
    request: &PlanRequest,
    facts: &PlanFacts,
    survey: &ClusterSurvey,
    review: &mut Review,
) -> Result<RecoveryPlan, PlanError> {
    let of_backup = facts.plan_source(
        ChosenSource::from_backup(facts.backup.clone().unwrap_or_default()),
        survey,
        request.margin,
    );
    let (mut wanted, how) = match &request.goal {
        Goal::MemberData(wanted, how) => (wanted.clone(), how.clone()),
        Goal::MostData => {
            (WantedMember::MostRecent, RescueSource { is_chosen: true, ..RescueSource::default() })
        }
        _ => return Ok(of_backup),
    };
    let how = RescueSource { is_newest: wanted == WantedMember::MostRecent, ..how };
    if request.goal.leaves_choice() {
        let backup = facts.backup.as_ref().filter(|_| how.is_chosen);
        match choose_source(&of_backup, backup, request.allows_healthy) {
            Choice::Backup => return Ok(of_backup),
            Choice::Member(label) => wanted = WantedMember::Named(label),
            Choice::None if how.is_chosen => return Err(PlanError::NoSource),
            // The search for the most recent member explains why there is none.
            Choice::None => {}
            Choice::Ask(alternatives) => {
                review.refusals.push(Refusal::Undecided(alternatives));
                if backup.is_some() {
                    return Ok(of_backup);
                }
            }
        }
    }
    let spec = &facts.cluster.spec;
    let source = ChosenSource::from_member(spec, survey, &wanted, how, facts.backup.clone())?;
    Ok(facts.plan_source(source, survey, request.margin))
}

impl PlanFacts {
    fn plan_source(
        &self,
        source: ChosenSource,
        survey: &ClusterSurvey,
        margin: u64,
    ) -> RecoveryPlan {
        source.into_plan(self.cluster.spec.clone(), survey.clone(), self.agent.clone(), margin)
    }

    /// Returns a plan for each member whose data is damaged. Only a rebuild shows how many writes
    /// such a member still has.
    pub fn list_rebuilds(&self) -> Vec<RecoveryPlan> {
        let spec = &self.cluster.spec;
        let survey = self.compare_survey();
        let damaged = survey.surviving_data.iter().filter(|data| data.held.damaged);
        let sources = damaged.filter_map(|data| {
            let (wanted, how) = (WantedMember::Named(data.label.clone()), RescueSource::default());
            ChosenSource::from_member(spec, &survey, &wanted, how, self.backup.clone()).ok()
        });
        sources.map(|source| self.plan_source(source, &survey, 0)).collect()
    }

    /// Rebuilds the data for a plan of [`Self::list_rebuilds`] in `folder`, and records the result.
    pub async fn examine_rebuild(
        &mut self,
        mut plan: RecoveryPlan,
        fleet: &Fleet,
        backups: Option<Arc<dyn BackupSupply>>,
        folder: &Path,
    ) -> Result<(), RunError> {
        let rebuilt = plan.try_member_data(fleet, backups, folder).await;
        let mut data = plan.find_restored_member().expect("the plan is that of a member").clone();
        let held = &mut data.held;
        match rebuilt {
            Ok(state) => {
                let losses = Vec::from_iter(state.list_losses().into_iter().map(|loss| loss.what));
                held.trouble = (!losses.is_empty()).then(|| losses.join("; "));
                held.log = state.replayed.map(Into::into);
                held.missing_entries = state.loss.map(|loss| loss.entries);
            }
            Err(error) if error.is_damaged_source() => {
                held.trouble.get_or_insert_with(|| etcd_live::one_line(&error));
                held.log = None;
                // Without a database, only the WAL shows that the member went beyond the backup.
                let stored = self.backup.as_ref().and_then(|backup| backup.evidence.as_ref());
                if let (None, Some(stored), Some(index)) =
                    (held.revision, stored, held.unapplied_index)
                {
                    held.revision = Some(stored.revision);
                    held.missing_entries = stored.raft_index().map(|at| index.saturating_sub(at));
                }
            }
            Err(error) => return Err(error),
        }
        if let Some(held) = self.find_contents(&data.label) {
            *held = data.held;
        }
        Ok(())
    }
}
