//! Shell completion. The script asks the program, so it can offer the real clusters and backups.

mod candidates;

use crate::{cli::Cli, output, report::Failure};
use candidates::{Candidates, Kind};
use clap::{Arg, Command, ValueHint, builder::PossibleValuesParser};
use clap_complete::{
    ArgValueCompleter, CompleteEnv, PathCompleter, engine::ValueCompleter, env::Shells,
};
use std::{ffi::OsStr, sync::Arc};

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
        let shells = Shells::builtins();
        let shell = shells.completer(&self.shell).expect("only their names are possible");
        let mut script = Vec::new();
        shell.write_registration(VARIABLE, "lifeboat", "lifeboat", "lifeboat", &mut script)?;
        if self.shell == "bash" {
            // bash does not export the unsplit line to a function's commands.
            script = String::from_utf8_lossy(&script)
                .replace(&format!("{VARIABLE}="), &format!("COMP_LINE=\"$COMP_LINE\" {VARIABLE}="))
                .into_bytes();
        }
        if self.shell == "zsh" {
            // zsh runs an installed file on the first completion, which must already have a result.
            script
                .extend(b"[[ $funcstack[1] != _lifeboat ]] || _clap_dynamic_completer_lifeboat\n");
        }
        output::print_result(&String::from_utf8_lossy(&script))
    }
}

/// Prints the completions if a shell has asked for them, and returns whether it has.
pub(crate) fn respond() -> bool {
    let variables = crate::context::Variables::of_process();
    if variables.get(VARIABLE).is_none() {
        return false;
    }
    crate::stderr::silence();
    // This comes first, because it may restart the process, and the library removes the variable.
    let candidates = Arc::new(Candidates::of_process(variables));
    let build = || add_completers(Cli::build_commands(), &candidates);
    let directory = std::env::current_dir().ok();
    let completer = CompleteEnv::with_factory(build).var(VARIABLE);
    // A shell cannot show an error here.
    let _ = completer.try_complete(std::env::args_os(), directory.as_deref());
    true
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
