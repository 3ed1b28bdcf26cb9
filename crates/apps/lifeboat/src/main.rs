//! The `lifeboat` command: arguments in, results out. What is decided is decided in the crates below.

/// Prints a line to stderr, as `eprintln!` does. Control characters are escaped, and a broken stderr stops nothing.
macro_rules! stderr_line {
    ($($text:tt)*) => {
        $crate::stderr::print(format_args!($($text)*), "\n")
    };
}

/// Prints to stderr without a line break, as `eprint!` does.
macro_rules! stderr_text {
    ($($text:tt)*) => {
        $crate::stderr::print(format_args!($($text)*), "")
    };
}

/// Prints a line of progress or a note to stderr, unless `--quiet` is given.
macro_rules! info_line {
    ($($text:tt)*) => {
        if !$crate::quiet::is_quiet() {
            stderr_line!($($text)*);
        }
    };
}

/// Prints a warning to stderr. The command then exits with 6 unless it fails; see [`warnings`].
macro_rules! warning {
    ($($text:tt)*) => {
        $crate::warnings::print(format_args!($($text)*))
    };
}

mod audit_log;
mod audit_trail;
mod backups;
mod cli;
mod cobra_arguments;
mod colour;
mod commands;
mod completion;
mod confirm;

mod console;
mod context;
mod control_characters;
#[cfg(feature = "operator")]
mod crds;

mod doctor;
mod drill;
mod encryption_at_rest;
mod etcd_version;
mod exit_codes;
mod help;
mod init;
mod inspect;
mod interrupt;
#[cfg(feature = "operator")]
mod kubernetes;
mod line_prompt;
mod live;
mod loss;
mod manuals;
mod member_data;
mod operand;
#[cfg(feature = "operator")]
mod operator;
mod other_etcd;
mod output;
mod permissions;
mod progress;
mod quiet;
mod real_tool;
mod recover;
mod report;
mod restore_args;
mod revision_bump;
mod selection;
mod serve;
mod source_args;
mod status;
mod stderr;
mod undelete;
mod undone;
#[cfg(feature = "operator")]
mod volume;
mod warnings;

use context::InvokedAs;
use std::{
    path::Path,
    process::{ExitCode, Termination},
};

fn main() -> ExitCode {
    let program = std::env::args_os().next().unwrap_or_default();
    if program == data_dir::READER_NAME {
        return data_dir::run_reader().report();
    }
    if completion::respond() {
        return ExitCode::SUCCESS;
    }
    let invoked_as = InvokedAs::from_program(Path::new(&program));
    let code = cli::run(invoked_as);
    userfile::command::end_user_commands();
    code
}
