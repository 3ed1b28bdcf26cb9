//! `serve` and `config`: the daemon and its file.

mod check;
mod notify;

use crate::{
    context::{CommandContext, flags},
    output,
    report::{Exit, Failure},
};
use check::ConfigCheckArgs;
use clap::builder::Resettable::Reset;
use daemon::Signals;
use settings::Settings;
use std::path::Path;

/// Run the daemon: scheduled backups, retention and metrics
///
/// `lifeboat config example` prints an annotated config file. SIGHUP reloads the
/// file, and keeps the current settings if it is invalid. SIGTERM finishes or
/// cleanly aborts running work. SIGUSR1 backs up every cluster now and verifies
/// the new backups.
///
/// Example:
///   lifeboat serve --config /etc/lifeboat/lifeboat.yaml
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
#[command(arg(config_flag()))]
pub(crate) struct ServeArgs {}

fn config_flag() -> clap::Arg {
    let help = "Config file (YAML) [default: /etc/lifeboat/lifeboat.yaml] [env: LIFEBOAT_CONFIG]";
    flags::config().help(help).long_help(Reset).help_heading(Reset)
}

/// Validate a config file, or print an example
///
/// Example:
///   lifeboat config check /etc/lifeboat/lifeboat.yaml
#[derive(Debug, clap::Subcommand)]
#[command(verbatim_doc_comment)]
pub(crate) enum ConfigCommand {
    Check(ConfigCheckArgs),
    Example(ConfigExampleArgs),
}

/// Print an annotated example config file
///
/// Example:
///   lifeboat config example > lifeboat.yaml
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct ConfigExampleArgs {}

impl ServeArgs {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        let config = find_config_file(context)?;
        let runtime = jobs::limits::prepare_runtime()?;
        let served =
            runtime.block_on(async { daemon::serve(config, Signals::of_process()?).await });
        runtime.shutdown_background();
        Ok(served?)
    }
}

impl ConfigCommand {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        match self {
            Self::Check(args) => args.run(context),
            Self::Example(ConfigExampleArgs {}) => output::print_result(Settings::example()),
        }
    }
}

fn find_config_file(context: &CommandContext) -> Result<&Path, Failure> {
    context.config.file().ok_or_else(|| {
        Failure::new(
            Exit::Usage,
            "no config file specified",
            format!(
                "pass --config FILE, or create {}; `lifeboat config example` prints a template",
                settings::DEFAULT_FILE
            ),
        )
    })
}
