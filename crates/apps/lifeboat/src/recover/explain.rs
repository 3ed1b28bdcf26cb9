//! Turns the error of an operation into a message, a hint and an exit code.

use super::{
    backup::ask_for_backup,
    next_commands::NextCommands,
    rescue::{explain_damaged_data, explain_loss, explain_member_data, offer_backup},
};
use crate::report::{Exit, Failure};
use recover::{OtherOptions, PlanError, RecoveryError, RunError};

pub(super) fn explain(error: RecoveryError<Failure>) -> Failure {
    match error {
        RecoveryError::Frontend(failure) => failure,
        RecoveryError::Interrupted => Failure::interrupted(),
        RecoveryError::Run(error) => error.into(),
        RecoveryError::Discovery(error) => error.into(),
        RecoveryError::History(error) => error.into(),
        RecoveryError::Source(error) => error.into(),
        RecoveryError::Loss(error) => error.into(),
        RecoveryError::Io(error) => error.into(),
        RecoveryError::Plan { error, backup } => match error {
            PlanError::MemberData(error) => explain_member_data(error, backup.as_deref()),
            PlanError::NoSource => ask_for_backup(),
            PlanError::Replace(error) => RunError::from(error).into(),
        },
        RecoveryError::Rebuild { error, plan } => {
            let failure = Failure::from(error);
            Failure { help: failure.help.map(|help| help + &offer_backup(&plan)), ..failure }
        }
        RecoveryError::MemberData { error, plan } => match error {
            RunError::SourceUnusable(error) => explain_damaged_data(&plan, *error),
            RunError::SourceBehind(error) => {
                explain_member_data(*error, plan.other_backup.as_ref())
            }
            RunError::SourceIncomplete(refused) => explain_loss(&plan, refused),
            error => error.into(),
        },
        RecoveryError::OtherOptions { run, options } => refuse_other_options(&run, options),
        RecoveryError::Unfinished { run, cause } => {
            explain_stop(explain(*cause), NextCommands::default().after_stop(&run))
        }
        RecoveryError::Discarded { run, is_preempted, cause } => {
            stderr_line!("no host was changed, and run {run} was discarded");
            let failure = explain(*cause);
            let wait = "check the progress of the other run; if recovery is still needed, run \
                            the same command to start again";
            Failure { help: is_preempted.then(|| wait.to_owned()).or(failure.help), ..failure }
        }
    }
}

fn refuse_other_options(run: &str, options: OtherOptions) -> Failure {
    let (how, first) = match options {
        OtherOptions::InstallsFiles => ("with `files`", "repeat its command, or"),
        OtherOptions::RestoresData => ("without `files`", "repeat its command, or"),
        OtherOptions::RunsJobs => ("without --suspend-jobs", "omit the flag, or first"),
    };
    let message = format!("run {run}, which was started {how}, is unfinished");
    let help = format!("{first} run `{}`", NextCommands::default().rollback(run));
    Failure::new(Exit::Refused, message, help)
}

/// Explains what to do if a host cannot be reached.
pub(super) fn explain_stop(failure: Failure, help: String) -> Failure {
    match (failure.exit, failure.help) {
        (Exit::Unreachable, Some(first)) => {
            Failure { help: Some(format!("{first}\nhelp: then {help}")), ..failure }
        }
        (_, first) => Failure { help: first, ..failure },
    }
}
