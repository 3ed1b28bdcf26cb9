//! The result of a dry run, as doctor needs it to choose a cure.

use super::review::{LOGIN, suggest_later_data};
use crate::{
    doctor::cure_check::describe_refusal,
    report::{Exit, Failure, help},
};
use advice::OnLoss;
use doctor::{DryRun, Outcome, Quality, SourceOption};
use recover::{
    ClusterInUse, MemberDataError, Newer, RecoveryPlan, Refusal, ReplaceError, Review, RunError,
    describe_loss,
};

/// `rebuilt` describes a member's data that the dry run has rebuilt from damaged files.
pub(super) fn judge_plan(plan: &RecoveryPlan, review: &Review, rebuilt: Option<Outcome>) -> DryRun {
    let outcome = describe_outcome(plan, rebuilt);
    let needs_stop = |refusal: &&Refusal| match refusal {
        Refusal::InUse(in_use) => !matches!(in_use, ClusterInUse::Unknown { .. }),
        refusal => matches!(refusal, Refusal::Split { .. }),
    };
    let Some(refusal) = review.refusals.iter().find(|refusal| !needs_stop(refusal)) else {
        return match review.refusals.first() {
            // Another command avoids these losses, so doctor must not accept them.
            _ if let Err(refused) = OnLoss::Refuse.check(&review.losses) => {
                let obstacle = format!("{refused}; {}", help(&refused));
                DryRun::Blocked { obstacle, revision: outcome.revision }
            }
            Some(refusal) => DryRun::NeedsStop { outcome, reason: refusal.to_string() },
            None => DryRun::Passed(outcome),
        };
    };
    let (obstacle, revision) = match refusal {
        Refusal::Undecided(alternatives) => {
            let sources = alternatives.sources.iter().cloned().map(|source| SourceOption {
                title: source.title,
                member: source.member,
                flags: source.flags,
            });
            let have_diverged = alternatives.have_diverged;
            return DryRun::Undecided { sources: sources.collect(), have_diverged };
        }
        Refusal::Hosts { held, problems } => {
            let held = held.iter().map(|held| format!("run {} has locked a host", held.claim.run));
            (Vec::from_iter(held.chain(problems.clone())).join("; "), outcome.revision)
        }
        Refusal::InUse(in_use) => (format!("{in_use}; {LOGIN}"), outcome.revision),
        Refusal::LaterData { place, revision, .. } => {
            (format!("{refusal}; {}", suggest_later_data(place)), Some(*revision))
        }
        Refusal::SilentHosts(hosts) => {
            let hosts = hosts::quote(&hosts.join(","));
            let step =
                format!("add them to --discover, or if they are lost, pass --lost-hosts {hosts}");
            (format!("{refusal}; {step}"), outcome.revision)
        }
        refusal => return DryRun::Refused(refusal.to_string()),
    };
    DryRun::Blocked { obstacle, revision }
}

pub(super) fn judge_failure(failure: &Failure) -> DryRun {
    let reason = describe_refusal(failure);
    let lacks_data = failure.error.is::<MemberDataError>()
        || matches!(failure.exit, Exit::Damaged | Exit::Refused | Exit::Usage);
    match failure.error.downcast_ref() {
        Some(RunError::AgentNotProvided { .. }) => {
            DryRun::Unchecked(format!("{reason}; first run it with --dry-run"))
        }
        // The temporary directory may be too small, which the real run does not use.
        Some(error @ RunError::MemberData(_)) if !error.is_damaged_source() => {
            DryRun::Unchecked(reason)
        }
        Some(RunError::Replace(ReplaceError::Diverged { .. })) => {
            DryRun::Undecided { sources: Vec::new(), have_diverged: true }
        }
        Some(RunError::MemberData(_)) => DryRun::Refused(reason),
        _ if lacks_data => DryRun::Refused(reason),
        _ => DryRun::Blocked { obstacle: reason, revision: None },
    }
}

fn describe_outcome(plan: &RecoveryPlan, rebuilt: Option<Outcome>) -> Outcome {
    if plan.replace.is_some() {
        return Outcome { loss: "nothing that the cluster has".to_owned(), ..Outcome::default() };
    }
    let exact = || Outcome {
        // The WAL of a large database is only counted for a plan.
        revision: plan.estimate_revision(),
        loss: describe_loss(plan, jiff::Timestamp::now()),
        ..Outcome::default()
    };
    let known_losses = rebuilt.iter().flat_map(|it| it.known_losses.clone()).collect();
    let mut outcome =
        rebuilt.filter(|rebuilt| rebuilt.quality != Quality::Exact).unwrap_or_else(exact);
    outcome.known_losses = known_losses;
    if plan.rescue.as_ref().is_some_and(|rescue| rescue.db_only) {
        outcome.quality = Quality::Inexact;
        outcome.loss = "the latest writes, which were only in its WAL".to_owned();
    }
    // A point that doctor has named is from before a loss, so later data is not better.
    let newer = plan.find_newer_source().filter(|_| plan.requested_point().is_none());
    if newer == Some(Newer::Unknown) && outcome.quality == Quality::Exact && plan.rescue.is_some() {
        outcome.quality = Quality::Incomparable;
    }
    outcome.data_dirs = plan.spec.resolve_hosts().into_iter().map(|host| host.data_dir).collect();
    outcome
}
