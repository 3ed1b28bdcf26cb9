//! `config check`: validates the file, then tests what the daemon will do with it.

use super::{config_flag, find_config_file, notify};
use crate::{
    context::{CommandContext, block_on},
    output::{self, Format},
    report::{Exit, Failure},
};
use settings::{DEFAULT_FILE, ProbeScope, Problem, SettingsError};
use setup::{ConfigCheck, UNIT, load_inside_service, probe_inside_service};
use std::path::{Path, PathBuf};

/// Validate a config file and test what the daemon will do
///
/// Reports all errors, or summarises the schedules, repositories, retention and
/// encryption. Then reads the keys and included files, writes to the spool and
/// local repositories, and connects to etcd and each store. When root checks the
/// file of lifeboat.service, the tests run with that unit's user and sandbox, and
/// the result includes whether `recover run` could recover this host.
///
/// Exits with 1 if backups would fail, with 4 if only because etcd or a store is
/// unreachable, and with 6 if another test fails.
///
/// Example:
///   lifeboat config check /etc/lifeboat/lifeboat.yaml
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
#[command(args(file_arguments()))]
pub(crate) struct ConfigCheckArgs {
    /// Do not connect to etcd or to remote stores
    #[arg(long)]
    offline: bool,

    /// Only send a test message to the hooks, except those that are only for `success`
    #[arg(long, conflicts_with = "offline")]
    notify: bool,

    /// Print only the failed tests, as JSON; used inside the service's sandbox
    #[arg(long, hide = true)]
    in_service: bool,
}

fn file_arguments() -> [clap::Arg; 2] {
    let operand = clap::Arg::new("config_file")
        .value_name("FILE")
        .value_parser(clap::value_parser!(PathBuf))
        .conflicts_with("config")
        .help("Config file (YAML) [default: /etc/lifeboat/lifeboat.yaml]");
    [operand, config_flag().help("Same as FILE [env: LIFEBOAT_CONFIG]")]
}

impl ConfigCheckArgs {
    pub(super) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        let file = find_config_file(context)?;
        let scope = if self.offline { ProbeScope::Offline } else { ProbeScope::Online };
        if self.notify && self.in_service {
            let results = notify::send(&load_inside_service(file)?);
            return output::print_result(&output::to_json_line(&results));
        }
        if self.notify {
            let config = context.config.settings()?.expect("the command has a config file");
            return match &config.check()[..] {
                [] => notify::run(config, file, context.format),
                problems => Err(report_problems(file, problems)),
            };
        }
        if self.in_service {
            let found = block_on(async { Ok(probe_inside_service(file, scope).await?) })?;
            return output::print_result(&output::to_json_line(&found));
        }
        let warn = |why| warning!("cannot run the tests as {UNIT}: {why}");
        let mut report = block_on(async {
            match ConfigCheck::run(file, scope, warn).await {
                Err(SettingsError::Problems(problems)) => Err(report_problems(file, &problems)),
                report => Ok(report?),
            }
        })?;
        // Another file may be meant for another host.
        let is_own = Path::new(DEFAULT_FILE)
            .canonicalize()
            .is_ok_and(|it| file.canonicalize().ok() == Some(it));
        if is_own && report.summary.watched.is_none() && rustix::process::geteuid().is_root() {
            let recovery = crate::recover::RecoveryCheck::run(context.config.default_settings()?)?;
            report.summary.notes.extend(recovery.warnings());
            recovery.store_containers();
            recovery.store();
        }
        if context.format != Format::Json {
            output::print_result(&format!("{}\n", report.summary.to_string().trim_start()))?;
        }
        for limit in &report.summary.limits {
            info_line!("note: {}: {limit}", file.display());
        }
        for note in &report.summary.notes {
            warning!("{}: {note}", file.display());
        }
        output::print_result(&match context.format {
            Format::Json => output::to_json_line(&report),
            _ => render_verdict(&report, file),
        })?;
        report.failure.map_or(Ok(()), |kind| {
            let help = "correct the problems in the warnings above, then run this check again";
            Err(Failure::new(kind.into(), "backups would fail", help))
        })
    }
}

fn render_verdict(report: &ConfigCheck, file: &Path) -> String {
    let tester = match report.tested_in_service {
        true => format!("user {} in the sandbox of {UNIT}", report.tested_as),
        false => format!("the current user ({}), not as a service", report.tested_as),
    };
    let skipped = if report.offline { "; etcd and remote stores were not contacted" } else { "" };
    let verdict = match (report.backups_would_fail, report.summary.notes.is_empty()) {
        (true, _) => "has valid settings, but backups would fail: see the warnings",
        (false, false) => "is valid, with warnings",
        (false, true) => "is valid",
    };
    format!("tested as {tester}{skipped}\n{} {verdict}\n", file.display())
}

fn report_problems(file: &Path, problems: &[Problem]) -> Failure {
    for problem in problems {
        stderr_line!("{}: {problem}", file.display());
    }
    let message = match problems.len() {
        1 => "1 setting is invalid".to_owned(),
        several => format!("{several} settings are invalid"),
    };
    let help = "correct the problems above; `lifeboat config example` explains each setting";
    Failure::new(Exit::Usage, message, help)
}
