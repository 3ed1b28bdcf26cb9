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

/// Run the daemon: backups by schedule, retention, checks, metrics, hooks
///
/// All settings are in one YAML file; `lifeboat config example` prints it with every setting explained. SIGHUP reads it
/// again, and keeps what was if it is wrong; SIGTERM finishes what runs, or gives it up cleanly.
#[derive(Debug, clap::Args)]
pub(crate) struct ServeArgs {
    /// The daemon's settings (YAML) [env: LIFEBOAT_CONFIG]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
}

/// Check the daemon's settings, or print an example of them
#[derive(Debug, clap::Subcommand)]
pub(crate) enum ConfigCommand {
    Check(ConfigCheckArgs),
    Example(ConfigExampleArgs),
}

/// Check the daemon's settings; everything that is wrong is told at once
///
/// Of settings that are right it says what they mean: when the next backups begin, where they go, which are kept, and who
/// can read them. Reaches no store and no cluster.
#[derive(Debug, clap::Args)]
pub(crate) struct ConfigCheckArgs {
    /// The settings
    #[arg(value_name = "FILE", conflicts_with = "config")]
    file: Option<PathBuf>,

    /// The same as FILE [env: LIFEBOAT_CONFIG]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
}

/// Print an example of the daemon's settings, every one explained
#[derive(Debug, clap::Args)]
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
