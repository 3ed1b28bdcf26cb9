//! `serve` and `config`: the daemon and its file.

use crate::{
    backups::setting,
    context::CommandContext,
    output::{self, Format},
    report::{Exit, Failure},
};
use daemon::Signals;
use jiff::Timestamp;
use settings::{Problem, Settings, SettingsError};
use std::path::{Path, PathBuf};

/// Run the daemon: scheduled backups, retention and metrics
///
/// `lifeboat config example` prints an annotated config file. SIGHUP reloads the
/// file, and keeps the current settings if it is invalid. SIGTERM finishes or
/// cleanly aborts running work.
///
/// Example:
///   lifeboat serve --config /etc/lifeboat/lifeboat.yaml
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct ServeArgs {
    /// Config file (YAML) [env: LIFEBOAT_CONFIG]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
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

/// Validate a config file
///
/// Reports all errors, or summarises the schedules, repositories, retention and
/// encryption. Does not connect to any cluster or store.
///
/// Example:
///   lifeboat config check /etc/lifeboat/lifeboat.yaml
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct ConfigCheckArgs {
    /// Config file (YAML)
    #[arg(value_name = "FILE", conflicts_with = "config")]
    file: Option<PathBuf>,

    /// Same as FILE [env: LIFEBOAT_CONFIG]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
}

/// Print an annotated example config file
///
/// Example:
///   lifeboat config example > lifeboat.yaml
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct ConfigExampleArgs {}

impl ServeArgs {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let config = find_config_file(self.config)?;
        let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
        let served =
            runtime.block_on(async { daemon::serve(&config, Signals::of_process()?).await });
        runtime.shutdown_background();
        Ok(served?)
    }
}

impl ConfigCommand {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        match self {
            Self::Check(args) => args.run(context.format),
            Self::Example(ConfigExampleArgs {}) => output::print_result(Settings::example()),
        }
    }
}

impl ConfigCheckArgs {
    fn run(self, format: Format) -> Result<(), Failure> {
        let file = find_config_file(self.file.or(self.config))?;
        let config = match Settings::load(&file) {
            Err(SettingsError::Problems(problems)) => {
                return Err(report_problems(&file, &problems));
            }
            config => config?,
        };
        let summary = config.summarize(Timestamp::now());
        for note in &summary.notes {
            stderr_line!("warning: {}: {note}", file.display());
        }
        match format {
            Format::Json => output::print_result(&output::to_json_line(&summary)),
            _ => output::print_result(&format!("{} is valid\n{summary}", file.display())),
        }
    }
}

fn report_problems(file: &Path, problems: &[Problem]) -> Failure {
    for problem in problems {
        stderr_line!("{}: {problem}", file.display());
    }
    settings_failure(match problems.len() {
        1 => "1 setting is invalid".to_owned(),
        several => format!("{several} settings are invalid"),
    })
}

fn settings_failure(message: String) -> Failure {
    Failure::new(
        Exit::Usage,
        message,
        "correct the problems above; `lifeboat config example` explains each setting",
    )
}

/// The settings file: from the flag, else from `LIFEBOAT_CONFIG`.
fn find_config_file(flag: Option<PathBuf>) -> Result<PathBuf, Failure> {
    flag.or_else(|| setting(None, "LIFEBOAT_CONFIG").map(PathBuf::from)).ok_or_else(|| {
        Failure::new(
            Exit::Usage,
            "no config file specified",
            "pass --config FILE; `lifeboat config example` prints a template",
        )
    })
}
