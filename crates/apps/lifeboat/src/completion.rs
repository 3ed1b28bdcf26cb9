//! Shell completion. The script asks the program, so it can offer the real clusters and backups.

mod candidates;

use crate::{cli::Cli, context::Variables, output, report::Failure};
use candidates::{Candidates, Kind};
use clap::{Arg, Command, ValueHint, builder::PossibleValuesParser};
use clap_complete::{
    ArgValueCompleter, CompleteEnv, PathCompleter,
    engine::{self, ValueCompleter},
    env::Shells,
};
use std::{ffi::OsStr, path::Path, sync::Arc};

/// The script sets it to the name of its shell.
const VARIABLE: &str = "LIFEBOAT_COMPLETE";

/// Print a shell completion script
///
/// It completes commands and flags, and the clusters, backups, pins and marks of
/// the selected repository. The deb and rpm packages already install it.
///
/// Example:
///   lifeboat completions bash > /etc/bash_completion.d/lifeboat
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct CompletionsArgs {
    /// Target shell
    #[arg(value_parser = PossibleValuesParser::new(Shells::builtins().names()))]
    shell: String,
}

impl CompletionsArgs {
    pub(crate) fn run(self) -> Result<(), Failure> {
        if self.shell == "bash" {
            return output::print_result(include_str!("completion/lifeboat.bash"));
        }
        let shells = Shells::builtins();
        let shell = shells.completer(&self.shell).expect("only their names are possible");
        let mut script = Vec::new();
        shell.write_registration(VARIABLE, "lifeboat", "lifeboat", "lifeboat", &mut script)?;
        if self.shell == "zsh" {
            // zsh runs an installed file on the first completion, which must already have a result.
            script
                .extend(b"[[ $funcstack[1] != _lifeboat ]] || _clap_dynamic_completer_lifeboat\n");
        }
        output::print_result(&String::from_utf8_lossy(&script))
    }
}

/// Prints the completions if a shell has asked for them, and returns whether it has. A shell cannot
/// show an error, so a failure only leaves it without completions.
pub(crate) fn respond() -> bool {
    let variables = Variables::of_process();
    let Some(shell) = variables.text(VARIABLE) else { return false };
    crate::stderr::silence();
    let words = std::env::args_os().skip_while(|word| word != "--").skip(1);
    let words: Vec<_> = words.map(|word| word.to_string_lossy().into_owned()).collect();
    let directory = std::env::current_dir().ok();
    if let ("bash", [line, last_part]) = (shell.as_str(), words.as_slice()) {
        let found = complete_for_bash(line, last_part, variables, directory.as_deref());
        let _ = output::print_result(&found.unwrap_or_default());
        return true;
    }
    // This comes first, because it may restart the process, and the library removes the variable.
    let commands = build_commands(&words, variables);
    let completer = CompleteEnv::with_factory(|| commands.clone()).var(VARIABLE);
    let _ = completer.try_complete(std::env::args_os(), directory.as_deref());
    true
}

/// bash splits its words at `:` and `=`, which are in URLs and points. So the script passes the line
/// up to the cursor, and the part of the last word that a completion replaces.
fn complete_for_bash(
    line: &str,
    last_part: &str,
    variables: Variables,
    directory: Option<&Path>,
) -> Option<String> {
    let mut words = shlex::split(line)?;
    if line.ends_with(' ') {
        words.push(String::new());
    }
    let kept = words.last()?.strip_suffix(last_part).unwrap_or_default();
    let mut commands = build_commands(&words, variables);
    let arguments = words.iter().map(Into::into).collect();
    let found = engine::complete(&mut commands, arguments, words.len() - 1, directory).ok()?;
    let values = found.iter().filter_map(|candidate| candidate.get_value().to_str());
    Some(values.filter_map(|value| Some(format!("{}\n", value.strip_prefix(kept)?))).collect())
}

fn build_commands(words: &[String], variables: Variables) -> Command {
    add_completers(Cli::build_commands(), &Arc::new(Candidates::new(words, variables)))
}

fn add_completers(command: Command, candidates: &Arc<Candidates>) -> Command {
    let name = command.get_name().to_owned();
    let add = |argument: Arg| {
        let Some(kind) = find_kind(&name, &argument) else { return add_path_hint(argument) };
        let takes_file = ["source", "spec", "member_dir"].contains(&argument.get_id().as_str());
        let candidates = candidates.clone();
        argument.add(ArgValueCompleter::new(move |typed: &OsStr| {
            let mut found = candidates.list(kind, &typed.to_string_lossy());
            if takes_file || kind == Kind::Repository {
                found.extend(PathCompleter::any().complete(typed));
            }
            found
        }))
    };
    command.mut_args(add).mut_subcommands(|below| add_completers(below, candidates))
}

fn find_kind(command: &str, argument: &Arg) -> Option<Kind> {
    let value_name = argument.get_value_names()?.first()?.as_str();
    Some(match (command, argument.get_long(), value_name) {
        (_, Some("cluster" | "backup-cluster"), _) => Kind::Cluster,
        (_, Some("repo" | "to"), _) => Kind::Repository,
        (_, Some("remove"), "PIN") => Kind::Pin,
        (_, Some("at" | "against"), _) | ("run" | "plan", None, _) => Kind::Backup,
        _ if value_name.split('|').any(|name| name == "BACKUP") => Kind::Backup,
        _ => return None,
    })
}

/// Paths are offered by themselves only for arguments whose type is a path.
fn add_path_hint(argument: Arg) -> Arg {
    let names = argument.get_value_names().unwrap_or_default();
    match names.iter().any(|name| name.contains("FILE") || name == "SOURCE") {
        true => argument.value_hint(ValueHint::AnyPath),
        false => argument,
    }
}
