//! Parses the process's arguments, and ends the process if they are wrong or ask for help.

use super::{Cli, print_version};
use crate::{
    cobra_arguments::rewrite_arguments,
    context::{CommandLine, InvokedAs, Variables, connection::choose_etcd_version},
    etcd_version::{EtcdVersion, find_version_flag},
    exit_codes::etcd_code_of_usage,
    help::{self, HelpLength},
    operand,
    real_tool::{describe_stand_in, exec_real_tool, find_real_tool},
    report::Failure,
};
use clap::{
    ArgMatches, FromArgMatches,
    error::{ContextKind, ContextValue, ErrorKind},
};
use std::ffi::OsString;

/// A valid command line.
pub(super) struct Parsed {
    pub(super) cli: Cli,
    pub(super) commands: clap::Command,
    pub(super) matches: ArgMatches,
    /// The arguments that run the same command again.
    pub(super) arguments: Vec<OsString>,
}

pub(super) fn parse_or_exit(invoked_as: InvokedAs, variables: &Variables) -> Parsed {
    let mut arguments = read_arguments();
    // In etcd's tools a flag may be given twice, and the last one counts.
    let mut commands = help::lay_out(Cli::build_commands(), HelpLength::of(&arguments))
        .args_override_self(invoked_as == InvokedAs::EtcdTool);
    let line = rewrite_arguments(&commands, arguments.clone());
    let parsed = commands.try_get_matches_from_mut(line.arguments).and_then(|mut matches| {
        if let Some(moved) = move_backup_operand(&mut commands, &arguments, &matches, variables) {
            (arguments, matches) = moved;
        }
        Ok((Cli::from_arg_matches(&matches)?, matches))
    });
    match parsed {
        Ok((cli, matches)) => Parsed { cli, commands, matches, arguments },
        Err(error) => {
            let error = error.format(&mut commands);
            exit_with(error, &commands, invoked_as, line.has_own_command)
        }
    }
}

/// Parses the line again with `--at`, if its operand is a backup.
fn move_backup_operand(
    commands: &mut clap::Command,
    arguments: &[OsString],
    matches: &ArgMatches,
    variables: &Variables,
) -> Option<(Vec<OsString>, ArgMatches)> {
    let word = operand::find_backup(&CommandLine::of(commands, matches), variables)?.to_owned();
    operand::list_rewritten(arguments, &word).find_map(|rewritten| {
        let line = rewrite_arguments(commands, rewritten.clone());
        let matches = commands.try_get_matches_from_mut(line.arguments).ok()?;
        // After `--`, the flag is an operand again.
        let has_flag = CommandLine::of(commands, &matches).values_of("at").next().is_some();
        has_flag.then_some((rewritten, matches))
    })
}

fn exit_with(
    mut error: clap::Error,
    commands: &clap::Command,
    invoked_as: InvokedAs,
    has_own_command: bool,
) -> ! {
    remove_hidden_suggestions(&mut error, commands);
    if invoked_as == InvokedAs::EtcdTool {
        pass_on_if_foreign(&error, has_own_command);
        if error.kind() == ErrorKind::DisplayVersion {
            let printed = print_version(invoked_as, find_release());
            std::process::exit(printed.map_or_else(|failure| failure.exit.code().into(), |()| 0));
        }
    }
    let exit_code = exit_code_of_usage(invoked_as, &error);
    // A key begins with dashes, so clap takes it for a flag, and its message would repeat the key.
    if userfile::holds_key(&error.to_string()) {
        let message = "expected a file path, but the argument is a key";
        Failure::usage(message, "save the key to a file and pass its path").print();
        std::process::exit(exit_code);
    }
    if has_stray_password(&error) {
        let help = "pass --user NAME:PASSWORD, or set LIFEBOAT_USER to that";
        Failure::usage("unexpected argument after the user name", help).print();
        std::process::exit(exit_code);
    }
    // A failure to print leaves nothing better to do than to end.
    let _ = error.print();
    if invoked_as == InvokedAs::EtcdTool && error.kind() == ErrorKind::InvalidSubcommand {
        stderr_line!("help: {}", describe_stand_in());
    }
    std::process::exit(exit_code)
}

/// Whether the error would repeat the last word of `--user NAME PASSWORD`.
fn has_stray_password(error: &clap::Error) -> bool {
    let Some(ContextValue::String(stray)) = error.get(ContextKind::InvalidArg) else {
        return false;
    };
    let follows_user = |words: &[OsString]| words[0] == "--user" && words[2] == **stray;
    !stray.starts_with('-') && read_arguments().windows(3).any(follows_user)
}

/// clap suggests similar commands even if they are hidden.
fn remove_hidden_suggestions(error: &mut clap::Error, commands: &clap::Command) {
    fn is_hidden(parent: &clap::Command, name: &str) -> bool {
        parent.get_subcommands().any(|command| {
            command.is_hide_set() && command.get_name() == name || is_hidden(command, name)
        })
    }
    let kind = ContextKind::SuggestedSubcommand;
    let Some(ContextValue::Strings(mut names)) = error.get(kind).cloned() else { return };
    names.retain(|name| !is_hidden(commands, name));
    match names.is_empty() {
        true => error.remove(kind),
        false => error.insert(kind, ContextValue::Strings(names)),
    };
}

/// Hands the process over to etcd's own tool if there is one, and the line has a command or a flag that Lifeboat lacks.
fn pass_on_if_foreign(error: &clap::Error, has_own_command: bool) {
    let is_foreign = match error.kind() {
        ErrorKind::InvalidSubcommand | ErrorKind::UnknownArgument => true,
        ErrorKind::InvalidValue => !has_own_command,
        _ => false,
    };
    let Some(tool) = is_foreign.then(find_real_tool).flatten() else { return };
    if has_own_command {
        // The user counts on Lifeboat's checks here.
        stderr_line!(
            "note: lifeboat does not support one of these arguments, so {} runs the command",
            tool.display()
        );
    }
    let failure = exec_real_tool(&tool);
    failure.print();
    std::process::exit(failure.exit.code().into());
}

/// A recovery sheet with Windows line endings appends a carriage return to its last argument.
fn read_arguments() -> Vec<OsString> {
    let mut arguments: Vec<_> = std::env::args_os().collect();
    let last = arguments.last().and_then(|it| Some(it.to_str()?.strip_suffix('\r')?.to_owned()));
    if let Some(last) = last.filter(|_| arguments.iter().any(|it| it == "--sheet")) {
        arguments.pop();
        arguments.extend((!last.is_empty()).then(|| last.into()));
    }
    arguments
}

/// The etcd release that is selected for a command line that was not parsed to its end.
fn find_release() -> Option<EtcdVersion> {
    let arguments = std::env::args_os().filter_map(|argument| argument.into_string().ok());
    let arguments: Vec<String> = arguments.collect();
    find_version_flag(&arguments).or_else(|| choose_etcd_version(None).ok().flatten())
}

/// The exit code for a command line that is wrong, or asks for help.
fn exit_code_of_usage(invoked_as: InvokedAs, error: &clap::Error) -> i32 {
    match invoked_as == InvokedAs::EtcdTool && find_release().is_some() {
        true => etcd_code_of_usage(error).into(),
        false => error.exit_code(),
    }
}
