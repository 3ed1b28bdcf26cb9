//! The layout of `-h`, which fits a screen of 80 by 24.

use clap::{Arg, Command, builder::Resettable::Reset};

/// Shown besides the operands and the flags of the example.
const COMMON_FLAGS: [&str; 4] = ["repo", "at", "dry-run", "yes"];

pub(super) fn lay_out(root: Command) -> Command {
    root.mut_args(|flag| flag.hide(true)).mut_subcommands(lay_out_command)
}

fn lay_out_command(command: Command) -> Command {
    let description = command.get_long_about().map(ToString::to_string).unwrap_or_default();
    let example = super::find_example(&description);
    let header = *command.get_styles().get_header();
    let body = super::choose_body(&command);
    let template = format!(
        "{{about}}\n{{usage-heading}} {{usage}}\n\n{body}\n\n\
         {header}Example:{header:#}\n{example}\nFor the details and all flags, use --help."
    );
    let help = Arg::new("help").short('h').long("help").action(clap::ArgAction::Help).hide(true);
    command
        .help_template(template)
        .long_about(Reset)
        .mut_args(|flag| shorten(flag, example))
        .disable_help_flag(true)
        .arg(help)
        .mut_subcommands(lay_out_command)
}

fn shorten(flag: Arg, example: &str) -> Arg {
    let is_in_example = |word: &str| match word.strip_prefix("--") {
        Some(long) => flag.get_long() == Some(long),
        None => flag.get_short().is_some_and(|short| word == format!("-{short}")),
    };
    // Under this heading, `--at` applies only to a stopped member.
    let is_common = flag.get_long().is_some_and(|long| COMMON_FLAGS.contains(&long))
        && flag.get_help_heading() != Some(crate::member_data::HEADING);
    let is_shown =
        flag.is_positional() || is_common || example.split_whitespace().any(is_in_example);
    let is_hidden = flag.is_hide_set() || !is_shown;
    let help = flag.get_help().map(ToString::to_string).unwrap_or_default();
    // Defaults and variables follow in brackets.
    let summary = help.split(" [").next().unwrap_or_default().to_owned();
    super::shorten_flag(flag).help(summary).help_heading(Reset).hide(is_hidden)
}
