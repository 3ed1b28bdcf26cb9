//! Whether a stopped member may rejoin a cluster that has its IDs, but perhaps not its history.

use super::{ALLOW_HEALTHY, choice::Candidate};
use crate::{
    dry_run::DryRun,
    facts::{MemberFacts, Observations},
    finding::Step,
};

impl Observations {
    /// Returns the cure of a member whose data has diverged from the serving cluster's. The dry run
    /// of its replacement compares them; until that has run, the steps request it.
    pub(crate) fn cure_divergence(&self, member: &MemberFacts) -> Option<Vec<Step>> {
        let mut replacement = Candidate { obstacle: None, ..self.replacement(member) };
        match self.look_up(&mut replacement) {
            None => Some(replacement.steps),
            // This refusal needs the flag even with a cluster file.
            Some(DryRun::Undecided { .. }) => {
                Some(self.ask_whose_data(member, "has a different history", Some(ALLOW_HEALTHY)))
            }
            Some(_) => None,
        }
    }
}
