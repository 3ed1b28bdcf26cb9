//! What only the user can decide about a plan. Without an answer, the plan keeps its safe choice,
//! and the run ends with a warning.

use super::{OperationEvent, Outcome, Recovery, RecoveryError, RecoveryFrontend};
use crate::RecoveryPlan;

/// A question about a plan that has been shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Question {
    /// Whether the new hosts take over the backups. Otherwise, the run is a rehearsal.
    IsOriginalLost,
    /// Whether the CronJobs and Jobs that would repeat are suspended.
    SuspendsJobs,
}

impl<F: RecoveryFrontend> Recovery<'_, F> {
    /// Asks what the options leave open, and changes the plan accordingly.
    pub(super) fn ask_questions(&self, plan: &mut RecoveryPlan) -> Outcome<(), F> {
        let ask = |question| self.frontend.ask(question).map_err(RecoveryError::Frontend);
        if plan.may_be_rehearsal()
            && let Some(is_lost) = ask(Question::IsOriginalLost)?
        {
            plan.confirm_original_lost();
            for setup in plan.setups.values_mut().filter(|_| !is_lost) {
                setup.mark_as_rehearsal("this is a rehearsal");
            }
        }
        if plan.kubernetes.suspends_jobs && self.options.suspends_jobs.is_none() {
            match ask(Question::SuspendsJobs)? {
                Some(suspends_jobs) => plan.kubernetes.suspends_jobs = suspends_jobs,
                None => self.frontend.report(OperationEvent::Warning(
                    "the CronJobs and Jobs that would repeat stay suspended until you resume them",
                )),
            }
        }
        Ok(())
    }
}
