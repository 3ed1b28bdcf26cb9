//! Plans a recovery without running it.

use super::{
    Located, OperationEvent, Outcome, Proposed, Recovery, RecoveryError, RecoveryFrontend,
    proposal::{Proposal, Purpose},
    wait,
};
use crate::{PlanError, RunError};
use data_dir::StateReport;
use futures::FutureExt;

impl<F: RecoveryFrontend> Recovery<'_, F> {
    /// Plans a new run. Unless it `queries_etcd` or must compare sources, it copies nothing to the
    /// hosts.
    pub fn plan(
        &self,
        located: Located,
        queries_etcd: bool,
        outdated: Option<&str>,
    ) -> Outcome<Proposed, F> {
        self.propose(located, Purpose::DryRun { queries_etcd }, outdated)
    }

    /// Rebuilds a member's damaged data, so that a dry run ends as the run would. The files of a
    /// running member cannot be read reliably.
    pub fn rehearse(&self, mut proposed: Proposed) -> Outcome<(), F> {
        let rescue = proposed.plan.rescue.as_ref();
        if !rescue.is_some_and(|rescue| rescue.is_gathered && !rescue.etcd_runs) {
            return Ok(());
        }
        let error = match self.rebuild(&mut proposed)? {
            Ok(state) => {
                self.frontend.report(OperationEvent::MemberState(&state));
                match self.frontend.reader().on_loss.check(&state.list_losses()) {
                    Ok(()) => return Ok(()),
                    Err(refused) => RunError::SourceIncomplete(refused),
                }
            }
            Err(error) if error.is_damaged_source() => RunError::SourceUnusable(Box::new(error)),
            // The temporary directory may be too small, which the run does not use.
            Err(error) => {
                let cause = etcd_live::one_line(&error);
                let text = format!("cannot check the member's data: {cause}");
                self.frontend.report(OperationEvent::Warning(&text));
                return Ok(());
            }
        };
        Err(RecoveryError::MemberData { error, plan: Box::new(proposed.plan) })
    }

    /// The dry run for doctor. It also returns the state of a member's data that it has rebuilt.
    pub fn check_cure(&self, located: Located) -> Outcome<(Proposed, Option<StateReport>), F> {
        let mut proposed = self.propose(located, Purpose::CureCheck, None)?;
        proposed.check_losses()?;
        // Doctor names a member if it has found damage, which a plan's quick look can miss.
        let rescue = proposed.plan.rescue.as_ref();
        if !rescue.is_some_and(|rescue| rescue.is_gathered || !rescue.is_newest) {
            return Ok((proposed, None));
        }
        let state = self.rebuild(&mut proposed)??;
        if let Err(error) = proposed.plan.refuse_member_behind() {
            let backup = proposed.plan.other_backup.map(Box::new);
            return Err(RecoveryError::Plan { error: PlanError::MemberData(error), backup });
        }
        Ok((proposed, Some(state)))
    }

    pub(super) fn propose(
        &self,
        mut located: Located,
        purpose: Purpose<'_>,
        outdated: Option<&str>,
    ) -> Outcome<Proposed, F> {
        self.options.add_to(&mut located.request);
        for cluster in located.with_own_files.iter_mut().chain([&mut located.found]) {
            self.options.mark_rehearsal(&mut cluster.setups);
        }
        if let Some(source) = &mut located.source {
            source.chosen.is_of_these_hosts = located.found.has_stored_backups();
        }
        Proposal { frontend: &self.frontend, purpose, outdated }.plan(located)
    }

    /// Builds the data of the plan's member in a temporary directory.
    fn rebuild(&self, proposed: &mut Proposed) -> Outcome<Result<StateReport, RunError>, F> {
        let folder = tempfile::tempdir()?;
        let bases = self.frontend.supply_bases(&proposed.plan, folder.path());
        let trial = proposed.plan.try_member_data(&proposed.fleet, bases, folder.path());
        wait(&self.frontend, trial.map(Ok::<_, RunError>))
    }
}
