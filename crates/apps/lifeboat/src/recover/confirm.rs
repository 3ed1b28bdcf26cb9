//! A person is asked, and may press Ctrl-C at any time.

use crate::{
    confirm::{read_typed_line, read_yes_or_no},
    context::block_on,
    interrupt::Interrupt,
    report::{Exit, Failure},
};
use recover::RecoveryPlan;
use std::io::{self, IsTerminal};

/// Asks a person to type the cluster's name before `what` is done.
pub(super) fn confirm_by_name(
    plan: &RecoveryPlan,
    what: &str,
    yes: bool,
    interrupt: &Interrupt,
) -> Result<(), Failure> {
    if yes {
        return Ok(());
    }
    let refused = |why: &str| {
        Failure::new(
            Exit::Refused,
            why,
            "type the cluster name at the prompt, or pass --yes; nothing was stopped",
        )
    };
    if !io::stdin().is_terminal() {
        return Err(refused("cannot prompt for confirmation: standard input is not a terminal"));
    }
    crate::stderr::clear_live_table();
    stderr_text!("\nTo {what}, type the cluster name ({}): ", plan.spec.cluster);
    let typed = read_typed_line(Some(interrupt))?;
    match typed.trim() == plan.spec.cluster {
        true => Ok(()),
        false => Err(refused("the input does not match the cluster name")),
    }
}

/// Asks a question that has no default.
pub(super) fn ask_yes_or_no(question: &str, interrupt: &Interrupt) -> Result<bool, Failure> {
    crate::stderr::clear_live_table();
    stderr_text!("\n{question} [yes/no] ");
    read_yes_or_no(Some(interrupt))?.ok_or_else(|| {
        let help = "run the same command again; nothing was stopped";
        Failure::new(Exit::Refused, "the answer is neither yes nor no", help)
    })
}

/// Runs the future until it ends or a signal comes.
pub(super) fn unless_interrupted<T>(
    interrupt: &Interrupt,
    future: impl Future<Output = Result<T, impl Into<Failure>>>,
) -> Result<T, Failure> {
    block_on(interrupt.cut_short(async { future.await.map_err(Into::into) }))
}
