//! The yes-or-no prompt that follows a plan.

use crate::report::{Exit, Failure};
use std::io::{self, IsTerminal};

/// Prompts on the terminal. Without one, or without a yes, the command is refused.
pub(crate) fn confirm() -> Result<(), Failure> {
    let refused =
        |why: &str| Failure::new(Exit::Refused, why, "pass --yes, or answer `y` on a terminal");
    if !io::stdin().is_terminal() {
        return Err(refused("cannot prompt for confirmation: standard input is not a terminal"));
    }
    stderr_text!("Continue? [y/N] ");
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    match answer.trim().to_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(refused("cancelled; nothing was changed")),
    }
}
