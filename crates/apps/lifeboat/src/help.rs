//! The layout of `--help`: an overview of one screen, and one entry per flag.
//!
//! The texts are the doc comments of the argument structs. `-h` has a command's summary, its
//! example and the flags that most users need. `--help` prints every flag's first paragraph; any
//! further paragraphs appear in the man pages, which are generated without this layout.

mod brief;

use clap::{
    Arg, Command,
    builder::{Resettable::Reset, styling::Style},
};
use std::ffi::OsString;

/// The commands that the overview describes, by task. All others are listed by name.
const TASKS: [(&str, &[&str]); 4] = [
    ("Set up and monitor", &["init", "status", "console", "serve", "operator"]),
    ("Back up", &["backup", "history", "list", "verify", "drill", "prune"]),
    ("Look inside", &["inspect", "kubectl", "diff", "log"]),
    ("Restore", &["doctor", "undo", "undelete", "restore", "recover", "repair", "export"]),
];

/// The commands that etcd's tools have, too.
pub(crate) const ETCD_COMMANDS: [&str; 4] = ["snapshot", "member", "endpoint", "cluster-health"];

/// Connection flags that are listed by name only, in [`CONNECTION_FOOTER`].
const RARE_CONNECTION_FLAGS: [&str; 7] = [
    "keepalive-time",
    "keepalive-timeout",
    "insecure-transport",
    "insecure-skip-tls-verify",
    "discovery-srv",
    "discovery-srv-name",
    "insecure-discovery",
];

const CONNECTION_FOOTER: &str = "\
Also accepted, as in etcdctl: --keepalive-time, --keepalive-timeout,
--insecure-transport, --insecure-skip-tls-verify, --discovery-srv,
--discovery-srv-name, --insecure-discovery. Every connection flag can be set as
LIFEBOAT_<FLAG> or ETCDCTL_<FLAG>, such as ETCDCTL_CACERT.";

/// Which help a command prints.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum HelpLength {
    Brief,
    Full,
}

impl HelpLength {
    /// clap's own distinction would also switch `--help` to three or more lines per flag.
    pub(crate) fn of(arguments: &[OsString]) -> Self {
        if arguments.iter().any(|argument| argument == "-h") { Self::Brief } else { Self::Full }
    }
}

/// Applies the layout to the root command and all below it.
pub(crate) fn lay_out(root: Command, length: HelpLength) -> Command {
    let overview = render_overview(&root);
    let root = root.help_template(overview).mut_args(shorten_flag);
    match length {
        HelpLength::Brief => brief::lay_out(root),
        HelpLength::Full => root.mut_subcommands(lay_out_command),
    }
}

fn render_overview(root: &Command) -> String {
    let (header, literal) = (root.get_styles().get_header(), root.get_styles().get_literal());
    let about = |command: &Command| command.get_about().cloned().unwrap_or_default();
    let mut text = format!("{}\n{{usage-heading}} {{usage}}\n", about(root));
    for (task, names) in TASKS {
        text += &format!("\n{header}{task}:{header:#}\n");
        for command in names.iter().filter_map(|name| root.find_subcommand(name)) {
            text += &format!("  {literal}{:10}{literal:#}{}\n", command.get_name(), about(command));
        }
    }
    let familiar = [&ETCD_COMMANDS[..], &["version"]].concat();
    let is_listed = |name: &&str| {
        familiar.contains(name) || TASKS.iter().any(|(_, names)| names.contains(name))
    };
    let visible = root.get_subcommands().filter(|command| !command.is_hide_set());
    let others: Vec<_> = visible.map(Command::get_name).filter(|name| !is_listed(name)).collect();
    text + &render_names(header, "As in etcdctl and etcdutl", &familiar)
        + &render_names(header, "Others", &others)
        + &render_names(header, "Global flags", &["--json", "-w FORMAT", "--quiet", "--version"])
        + "Run `lifeboat COMMAND -h` for an example, or with --help for all flags."
}

fn render_names(header: &Style, title: &str, names: &[&str]) -> String {
    format!("{header}{title}:{header:#} {}\n", names.join(", "))
}

fn lay_out_command(command: Command) -> Command {
    let description = command.get_long_about().or(command.get_about()).cloned().unwrap_or_default();
    let body = choose_body(&command);
    // A command that never connects has hidden copies of the connection flags.
    let connects = command.get_arguments().all(|flag| flag.get_id() != "endpoints");
    let text = description.to_string();
    let example = find_example(&text);
    let laid_out = command
        .help_template(format!(
            "{{before-help}}{{usage-heading}} {{usage}}\n\n{body}{{after-help}}"
        ))
        .before_help(description)
        // Any long text would switch `--help` to clap's layout of three or more lines per flag.
        .long_about(Reset)
        .mut_args(|flag| shorten_flag(order_by_example(flag, example)));
    match (laid_out.has_subcommands(), connects) {
        (true, true) => laid_out.mut_subcommands(lay_out_command),
        (true, false) => laid_out.mut_subcommands(|below| lay_out_command(below).after_help(Reset)),
        (false, true) => laid_out.after_help(CONNECTION_FOOTER),
        (false, false) => laid_out,
    }
}

/// The part of a template that lists the subcommands, or else the arguments.
fn choose_body(command: &Command) -> String {
    let header = command.get_styles().get_header();
    match command.has_subcommands() {
        true => format!("{header}Commands:{header:#}\n{{subcommands}}"),
        false => "{all-args}".to_owned(),
    }
}

fn find_example(description: &str) -> &str {
    description.split_once("\nExample:\n").map_or("", |(_, example)| example)
}

/// Lists the flags that the command's example uses first in their section, and `--repo` and
/// `--cluster` in the first section.
fn order_by_example(flag: Arg, example: &str) -> Arg {
    let Some(long) = flag.get_long() else { return flag };
    let used: Vec<_> = example.split_whitespace().filter_map(|w| w.strip_prefix("--")).collect();
    match used.iter().position(|name| *name == long) {
        Some(place) if long == "repo" || long == "cluster" => {
            flag.help_heading(Reset).display_order(place)
        }
        Some(place) => flag.display_order(place),
        None => {
            let place = used.len() + flag.get_display_order();
            flag.display_order(place)
        }
    }
}

fn shorten_flag(flag: Arg) -> Arg {
    // The first paragraph names the values; their descriptions are long text.
    let describes_values = flag.get_possible_values().iter().any(|v| v.get_help().is_some());
    let is_rare = flag.get_long().is_some_and(|long| RARE_CONNECTION_FLAGS.contains(&long));
    let is_hidden = flag.is_hide_set() || is_rare;
    flag.long_help(Reset).hide_possible_values(describes_values).hide(is_hidden)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Cli;

    fn help_of(path: &str) -> String {
        let line = ["lifeboat"].into_iter().chain(path.split_whitespace()).chain(["--help"]);
        let commands = lay_out(Cli::build_commands(), HelpLength::Full).term_width(100);
        commands.try_get_matches_from(line).unwrap_err().to_string()
    }

    /// The path and the description of every visible command that has one.
    fn descriptions(command: &Command, path: &str) -> Vec<(String, String)> {
        let visible = command.get_subcommands().filter(|below| !below.is_hide_set());
        let described = visible.filter(|below| below.get_name() != "version").flat_map(|below| {
            let path = format!("{path} {}", below.get_name());
            let description = below.get_long_about().expect(&path).to_string();
            descriptions(below, &path).into_iter().chain([(path, description)])
        });
        described.collect()
    }

    #[test]
    fn the_overview_fits_one_screen_and_names_every_command() {
        let help = help_of("");
        assert!(help.lines().count() <= 36, "{help}");
        assert!(help.lines().all(|line| line.chars().count() <= 80), "{help}");
        let words: Vec<_> = help.split([' ', ',', '\n']).collect();
        for command in Cli::build_commands().get_subcommands() {
            let name = command.get_name();
            assert_eq!(words.contains(&name), !command.is_hide_set(), "{name}");
        }
        assert!(help.find("  backup ").unwrap() < help.find("snapshot, ").unwrap(), "{help}");
    }

    #[test]
    fn every_command_has_a_short_help_and_an_example_that_parses() {
        for (path, description) in descriptions(&Cli::build_commands(), "") {
            assert!(description.lines().all(|line| line.chars().count() <= 80), "{description}");
            let (_, example) = description.split_once("\nExample:\n").expect(&path);
            let words = example.split_whitespace().take_while(|word| !["|", ">"].contains(word));
            let words: Vec<_> = words.filter(|word| *word != "\\").collect();
            assert!(words.join(" ").starts_with(&format!("lifeboat{path}")), "{path}");
            if let Err(error) = Cli::build_commands().try_get_matches_from(words) {
                panic!("{path}: {error}");
            }
            let help = help_of(&path);
            assert!(help.starts_with(&description) && help.lines().count() <= 90, "{help}");
            let connects = help.contains("      --endpoints <");
            assert_eq!(help.contains(CONNECTION_FOOTER), connects, "{help}");
        }
    }

    #[test]
    fn brief_help_fits_a_screen_and_has_an_example() {
        for (path, description) in descriptions(&Cli::build_commands(), "") {
            let line = ["lifeboat"].into_iter().chain(path.split_whitespace()).chain(["-h"]);
            let commands = lay_out(Cli::build_commands(), HelpLength::Brief).term_width(80);
            let help = commands.try_get_matches_from(line).unwrap_err().to_string();
            assert!(help.lines().count() <= 24, "{help}");
            assert!(help.lines().all(|line| line.chars().count() <= 80), "{help}");
            let (_, example) = description.split_once("\nExample:\n").unwrap();
            assert!(help.contains(example) && help.contains("--help"), "{help}");
        }
    }

    #[test]
    fn common_flags_come_first_and_connection_flags_last() {
        let help = help_of("backup");
        let order = ["Example:", "--repo <", "--cluster <", "--from-file <", "--quiet", "--cert <"];
        assert!(order.map(|text| help.find(text).expect(text)).is_sorted(), "{help}");
        for flag in RARE_CONNECTION_FLAGS {
            assert!(CONNECTION_FOOTER.contains(flag), "{flag}");
        }
    }
}
