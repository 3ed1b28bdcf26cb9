//! The yes-or-no prompt that follows a plan.

use crate::{
    interrupt::{Interrupt, block_on_unless},
    report::{Exit, Failure},
};
use std::io::{self, IsTerminal};
use tokio::task::spawn_blocking;

/// Prompts on the terminal. Without one, or without a yes, the command is refused.
pub(crate) fn confirm() -> Result<(), Failure> {
    confirm_unless(None)
}

/// Like [`confirm`], for a command that already watches for signals.
pub(crate) fn confirm_unless(interrupt: Option<&Interrupt>) -> Result<(), Failure> {
    let refused =
        |why: &str| Failure::new(Exit::Refused, why, "pass --yes, or answer `y` on a terminal");
    if !io::stdin().is_terminal() {
        return Err(refused("cannot prompt for confirmation: standard input is not a terminal"));
    }
    stderr_text!("Continue? [y/N] ");
    match read_yes_or_no(interrupt)? {
        Some(true) => Ok(()),
        _ => Err(refused("cancelled; nothing was changed")),
    }
}

/// Reads the answer to a question. Returns `None` if it is neither yes nor no.
pub(crate) fn read_yes_or_no(interrupt: Option<&Interrupt>) -> Result<Option<bool>, Failure> {
    Ok(match read_typed_line(interrupt)?.trim().to_lowercase().as_str() {
        "y" | "yes" => Some(true),
        "n" | "no" => Some(false),
        _ => None,
    })
}

/// Reads a line from standard input, unless a signal comes first.
pub(crate) fn read_typed_line(interrupt: Option<&Interrupt>) -> Result<String, Failure> {
    let read = || io::stdin().lines().next().transpose();
    let typed = match interrupt {
        Some(_) => block_on_unless(interrupt, async {
            Ok(spawn_blocking(read).await.map_err(io::Error::from)??)
        }),
        None => read().map_err(Failure::from),
    };
    Ok(typed.inspect_err(|_| stderr_line!(""))?.unwrap_or_default())
}
