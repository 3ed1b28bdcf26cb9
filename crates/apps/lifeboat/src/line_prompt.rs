//! Asks on a terminal which timeline `latest` means.

use crate::{
    confirm::read_typed_line,
    interrupt::Interrupt,
    report::{Exit, Failure},
};
use history::HistoryError;
use inspect::InspectError;
use repository::lineage::SeveralLines;
use source::SourceError;
use std::{
    ffi::OsString,
    io::{self, IsTerminal},
    os::unix::process::CommandExt,
    process::Command,
};

/// If the failure is that question and a user can answer it, runs the command again with `--at`.
/// A restart makes the choice equal to the flag for every command. Returns only on failure.
pub(crate) fn restart_with_choice(failure: Failure, arguments: Vec<OsString>) -> Failure {
    let Some(lines) = find_lines(&failure).filter(|_| has_terminal()) else { return failure };
    let point = match ask(lines) {
        Ok(point) => point,
        Err(failure) => return failure,
    };
    stderr_line!("using --at {point}");
    restart_with(&set_point(arguments, &point))
}

/// Whether a user can see a question and answer it.
pub(crate) fn has_terminal() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// Replaces this process with the same program and those arguments. Returns only on failure.
pub(crate) fn restart_with(arguments: &[OsString]) -> Failure {
    match std::env::current_exe() {
        Ok(program) => {
            Command::new(program).arg0(&arguments[0]).args(&arguments[1..]).exec().into()
        }
        Err(error) => error.into(),
    }
}

fn find_lines(failure: &Failure) -> Option<&SeveralLines> {
    let source = match failure.error.downcast_ref() {
        Some(InspectError::Source(error)) => Some(&**error),
        _ => failure.error.downcast_ref(),
    };
    let history = match source {
        Some(SourceError::History(error)) => Some(error),
        _ => failure.error.downcast_ref(),
    };
    match history? {
        HistoryError::SeveralLines(lines) => Some(lines),
        _ => None,
    }
}

/// There is no default: an empty answer cancels.
fn ask(several: &SeveralLines) -> Result<String, Failure> {
    let interrupt = Interrupt::watch()?;
    let count = several.lines.len();
    crate::stderr::clear_live_table();
    stderr_text!("{}\nNumber of the timeline to use (1-{count}): ", several.format_question(true));
    let number = read_typed_line(Some(&interrupt))?.trim().parse::<usize>().ok();
    let line = number.and_then(|number| several.lines.get(number.checked_sub(1)?));
    line.map(|line| line.name_point()).ok_or_else(|| {
        let help =
            format!("run it again, and answer with a number from 1 to {count}, or pass --at");
        Failure::new(Exit::Refused, "no timeline was chosen; nothing was changed", help)
    })
}

/// Adds `--at` after the last flag, in place of an `--at latest`.
fn set_point(mut arguments: Vec<OsString>, point: &str) -> Vec<OsString> {
    let operands = arguments.iter().position(|argument| argument == "--");
    let operands = arguments.split_off(operands.unwrap_or(arguments.len()));
    if let Some(at) = arguments.iter().position(|argument| argument == "--at") {
        arguments.drain(at..at + 2);
    }
    arguments.retain(|argument| !argument.as_encoded_bytes().starts_with(b"--at="));
    arguments.push(format!("--at={point}").into());
    arguments.extend(operands);
    arguments
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn point_replaces_latest_and_precedes_operands() {
        for (given, expected) in [
            ("lifeboat restore", "lifeboat restore --at=7-x"),
            ("lifeboat restore --at latest -q", "lifeboat restore -q --at=7-x"),
            ("lifeboat export --at=newest -- --at", "lifeboat export --at=7-x -- --at"),
        ] {
            let arguments = set_point(given.split(' ').map(OsString::from).collect(), "7-x");
            assert_eq!(arguments.join(" ".as_ref()), expected);
        }
    }
}
