//! `--accept-loss`, and the question that replaces it on a terminal.

use crate::{
    confirm::read_yes_or_no,
    interrupt::Interrupt,
    line_prompt::{has_terminal, restart_with},
    report::{Exit, Failure},
};
use advice::{KnownLoss, OnLoss};
use std::{
    ffi::OsString,
    sync::{Mutex, OnceLock},
};

static POLICY: OnceLock<OnLoss> = OnceLock::new();
static ACCEPTED: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Records whether the command line has `--accept-loss`.
pub(crate) fn record_policy(is_accepted: bool) {
    POLICY.get_or_init(|| OnLoss::accept_if(is_accepted));
}

/// What the running command does about a known loss.
pub(crate) fn on_loss() -> OnLoss {
    POLICY.get().copied().unwrap_or_default()
}

/// Stops the command unless the user has accepted the losses. Call it before anything is changed.
pub(crate) fn require_acceptance(losses: &[KnownLoss]) -> Result<(), Failure> {
    on_loss().check(losses)?;
    losses.iter().for_each(print_accepted);
    Ok(())
}

/// Prints a loss that the user has accepted, once, and also with `--quiet`.
pub(crate) fn print_accepted(loss: &KnownLoss) {
    let mut accepted = ACCEPTED.lock().expect("printing does not panic");
    if !accepted.contains(&loss.what) {
        stderr_line!("accepted loss: {loss}");
        accepted.push(loss.what.clone());
    }
}

/// The losses that were printed as accepted.
pub(crate) fn list_accepted() -> Vec<String> {
    ACCEPTED.lock().expect("printing does not panic").clone()
}

/// If the failure is a known loss and a user accepts it, runs the command again with
/// `--accept-loss`. Nothing has been changed at that point. Returns only on failure.
pub(crate) fn restart_if_accepted(failure: Failure, mut arguments: Vec<OsString>) -> Failure {
    if failure.exit != Exit::KnownLoss || on_loss() == OnLoss::Accept || !has_terminal() {
        return failure;
    }
    match ask(&failure) {
        Ok(true) => {
            let operands = arguments.iter().position(|argument| argument == "--");
            arguments.insert(operands.unwrap_or(arguments.len()), "--accept-loss".into());
            restart_with(&arguments)
        }
        Ok(false) => Failure { error: "cancelled; nothing was changed".into(), ..failure },
        Err(failure) => failure,
    }
}

fn ask(failure: &Failure) -> Result<bool, Failure> {
    let interrupt = Interrupt::watch()?;
    crate::stderr::clear_live_table();
    stderr_line!("{}", etcd_live::one_line(&*failure.error));
    failure.help.iter().for_each(|help| stderr_line!("help: {help}"));
    stderr_text!("Accept this loss? [y/N] ");
    Ok(read_yes_or_no(Some(&interrupt))? == Some(true))
}
