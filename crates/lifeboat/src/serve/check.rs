//! `config check`: validates the file, then tests what the daemon will do with it.

use super::{
    find_config_file,
    service::{Service, UNIT},
};
use crate::{
    context::CommandContext,
    output::{self, Format},
    report::{Exit, Failure},
};
use jiff::Timestamp;
use serde::Serialize;
use settings::{
    ClusterSettings, Obstacle, ProbeScope, Problem, RequiredFiles, Settings, SettingsError,
    SettingsSummary, connect_to_cluster, spool_folder,
};
use std::{
    collections::BTreeSet,
    ffi::OsStr,
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::time::timeout;

/// How long a cluster may take to report its version.
const VERSION_TIMEOUT: Duration = Duration::from_secs(5);

/// Validate a config file and test what the daemon will do
///
/// Reports all errors, or summarises the schedules, repositories, retention and
/// encryption. Then reads the keys and included files, writes to the spool and
/// local repositories, and connects to etcd and each store. Failed tests are
/// warnings. When root checks the file of lifeboat.service, the tests run with
/// that unit's user and sandbox.
///
/// Example:
///   lifeboat config check /etc/lifeboat/lifeboat.yaml
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct ConfigCheckArgs {
    /// Config file (YAML) [default: /etc/lifeboat/lifeboat.yaml]
    #[arg(value_name = "FILE", conflicts_with = "config")]
    file: Option<PathBuf>,

    /// Same as FILE [env: LIFEBOAT_CONFIG]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,

    /// Do not connect to etcd or to remote stores
    #[arg(long)]
    offline: bool,

    /// Print only the failed tests, as JSON; used inside the service's sandbox
    #[arg(long, hide = true)]
    in_service: bool,
}

#[derive(Serialize)]
struct CheckReport {
    #[serde(flatten)]
    summary: SettingsSummary,
    backups_would_fail: bool,
    /// The user that the tests ran as.
    tested_as: String,
    /// Whether they ran in the service's sandbox.
    tested_in_service: bool,
    offline: bool,
}

impl ConfigCheckArgs {
    pub(super) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        let file = find_config_file(self.file.clone().or(self.config.clone()))?;
        if self.in_service {
            return output::print_result(&output::to_json_line(&self.probe_here(context, &file)?));
        }
        let config = match Settings::load_with(&file, RequiredFiles::All) {
            Err(SettingsError::Problems(problems)) => {
                return Err(report_problems(&file, &problems));
            }
            config => config?,
        };
        let (obstacles, service_user) = match self.probe_in_service(&file) {
            Some((obstacles, user)) => (obstacles, Some(user)),
            None => (self.probe(context, &config)?, None),
        };
        let mut report = CheckReport {
            summary: config.summarize(Timestamp::now()),
            backups_would_fail: obstacles.iter().any(|obstacle| obstacle.stops_backups),
            tested_in_service: service_user.is_some(),
            tested_as: service_user.unwrap_or_else(current_user),
            offline: self.offline,
        };
        report.summary.notes.extend(obstacles.into_iter().map(|obstacle| obstacle.message));
        if context.format != Format::Json {
            output::print_result(&format!("{}\n", report.summary.to_string().trim_start()))?;
        }
        for note in &report.summary.notes {
            stderr_line!("warning: {}: {note}", file.display());
        }
        output::print_result(&match context.format {
            Format::Json => output::to_json_line(&report),
            _ => report.render_verdict(&file),
        })
    }

    fn probe(&self, context: &CommandContext, config: &Settings) -> Result<Vec<Obstacle>, Failure> {
        let scope = if self.offline { ProbeScope::Offline } else { ProbeScope::Online };
        context.block_on(async {
            let mut obstacles = config.probe(scope).await;
            obstacles.extend(probe_drills(config, scope).await);
            Ok(obstacles)
        })
    }

    /// Runs the tests as the service, if it uses this file. Also returns the service's user.
    fn probe_in_service(&self, file: &Path) -> Option<(Vec<Obstacle>, String)> {
        let service = Service::using(file)?;
        let file = std::path::absolute(file).ok()?;
        let mut arguments = ["config", "check", "--in-service"].map(OsStr::new).to_vec();
        arguments.extend(self.offline.then_some(OsStr::new("--offline")));
        arguments.push(file.as_os_str());
        let json = service.run(&arguments);
        match json.and_then(|json| serde_json::from_slice(&json).map_err(|e| e.to_string())) {
            Ok(obstacles) => Some((obstacles, service.user().to_owned())),
            Err(why) => {
                stderr_line!("warning: cannot run the tests as {UNIT}: {why}");
                None
            }
        }
    }

    /// Runs the tests inside the service's sandbox, where an unreadable file is one more obstacle.
    fn probe_here(&self, context: &CommandContext, file: &Path) -> Result<Vec<Obstacle>, Failure> {
        let fatal = |message| Obstacle { message, stops_backups: true };
        let mut yaml = match userfile::read_text(file) {
            Ok(yaml) => yaml.to_string(),
            Err(error) => return Ok(vec![fatal(format!("the service cannot read it: {error}"))]),
        };
        // systemd gives the transient unit its own copy of the service's credentials.
        if let Ok(directory) = std::env::var("CREDENTIALS_DIRECTORY") {
            yaml = yaml.replace(&format!("/run/credentials/{UNIT}"), &directory);
        }
        let config = Settings::parse(&yaml)?;
        let problems = config.find_problems(RequiredFiles::Daemon);
        if !problems.is_empty() {
            return Ok(problems.iter().map(|problem| fatal(problem.to_string())).collect());
        }
        let mut obstacles = self.probe(context, &config)?;
        let is_optional = |at: &str| at.starts_with("hooks") || at.contains(".drill.");
        let optional = config.check().into_iter().filter(|problem| is_optional(&problem.at));
        obstacles.extend(
            optional.map(|problem| Obstacle { message: problem.to_string(), stops_backups: false }),
        );
        Ok(obstacles)
    }
}

impl CheckReport {
    fn render_verdict(&self, file: &Path) -> String {
        let tester = match self.tested_in_service {
            true => format!("user {} in the sandbox of {UNIT}", self.tested_as),
            false => format!("the current user ({}), not as a service", self.tested_as),
        };
        let skipped = if self.offline { "; etcd and remote stores were not contacted" } else { "" };
        let verdict = match (self.backups_would_fail, self.summary.notes.is_empty()) {
            (true, _) => "has valid settings, but backups would fail: see the warnings",
            (false, false) => "is valid, with warnings",
            (false, true) => "is valid",
        };
        format!("tested as {tester}{skipped}\n{} {verdict}\n", file.display())
    }
}

/// Looks for the etcd binaries of scheduled drills, once for each `etcd` setting and version.
async fn probe_drills(config: &Settings, scope: ProbeScope) -> Vec<Obstacle> {
    let start = |cluster: &ClusterSettings| {
        let etcd = cluster.drill.as_ref()?.etcd.clone();
        let connection = connect_to_cluster(cluster).ok().filter(|_| scope == ProbeScope::Online);
        let version = tokio::spawn(async move {
            let (connector, endpoints) = connection?;
            let choice = timeout(VERSION_TIMEOUT, etcd_live::choose(&connector, &endpoints)).await;
            Some(choice.ok()?.ok()?.candidates.first()?.status.version.clone())
        });
        Some((cluster.name.clone(), etcd, version))
    };
    let queries: Vec<_> = config.clusters.iter().filter_map(start).collect();
    let (mut obstacles, mut tested) = (Vec::new(), BTreeSet::new());
    for (cluster, etcd, version) in queries {
        let (version, spool) = (version.await.ok().flatten(), spool_folder(Some(config)));
        if tested.insert((etcd.clone(), version.clone()))
            && let Err(error) = drill::check_etcd(etcd, version.as_deref(), spool).await
        {
            let cure = "set `etcd` to a binary of the cluster's version";
            let message = format!("clusters.{cluster}.drill: {error}; {cure}");
            obstacles.push(Obstacle { message, stops_backups: false });
        }
    }
    obstacles
}

/// The name of the effective user, or its ID if it is not a local account.
fn current_user() -> String {
    let id = rustix::process::geteuid().as_raw().to_string();
    let accounts = std::fs::read_to_string("/etc/passwd").unwrap_or_default();
    let account = accounts.lines().find(|line| line.split(':').nth(2) == Some(id.as_str()));
    account.and_then(|line| line.split(':').next()).map_or(id, str::to_owned)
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
