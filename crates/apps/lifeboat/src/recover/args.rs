//! What the commands of `recover` share: the cluster's file, the backup, the program for the hosts, the folder of runs.

use super::progress_view::show_progress;
use crate::{
    context::CommandContext,
    doctor::cure_check::CureCheckArgs,
    report::{Exit, Failure},
};
use history::RestorePoint;
use hosts::{spec::ClusterSpec, transfer::TransferHash};
use recover::{AgentProgram, DiscoveredCluster, Fleet, RunStore};
use settings::Span;
use std::{
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
    time::Duration,
};

/// The cluster and the runs.
#[derive(Debug, clap::Args)]
pub(super) struct ClusterArgs {
    /// Cluster file: hosts, members and how etcd runs (see docs/recover/cluster-file.md)
    #[arg(value_name = "CLUSTER.yaml", required = true)]
    pub(super) spec: Option<PathBuf>,

    /// The cluster that was found without a file, for hints.
    #[arg(skip)]
    pub(super) discovered: Arc<OnceLock<DiscoveredCluster>>,

    #[command(flatten)]
    pub(super) runs: RunsArgs,
}

/// The folder of runs.
#[derive(Debug, clap::Args)]
pub(super) struct RunsArgs {
    /// Directory for plans and journals [default: $XDG_STATE_HOME/lifeboat or
    /// ~/.local/state/lifeboat] [env: LIFEBOAT_STATE_DIR]
    #[arg(long, value_name = "DIR")]
    pub(super) state_dir: Option<PathBuf>,
}

/// How long hosts are waited for.
#[derive(Debug, clap::Args)]
pub(super) struct PatienceArgs {
    /// How long to retry an unreachable host, such as 10m; 0 disables retries [default: 60s]
    ///
    /// Without this flag, an unknown host or a refused connection fails immediately if the run has
    /// not started yet.
    #[arg(long = "retry-for", value_name = "TIME", value_parser = parse_patience)]
    patience: Option<Duration>,
}

/// Reads a length of time. Zero needs no unit.
fn parse_patience(text: &str) -> Result<Duration, String> {
    if text == "0" { Ok(Duration::ZERO) } else { text.parse::<Span>().map(|span| span.0) }
}

impl PatienceArgs {
    /// Prepares the connections to the hosts, and shows their progress.
    pub(super) fn connect(&self, spec: &ClusterSpec) -> Result<Fleet, Failure> {
        Ok(Fleet::new(spec, show_progress(spec))?.with_patience(self.patience))
    }
}

/// The program that is put on the hosts.
#[derive(Debug, clap::Args)]
pub(super) struct ProgramArgs {
    /// Static lifeboat binary to copy to the hosts [default: this binary]
    #[arg(long, value_name = "FILE")]
    agent: Option<PathBuf>,

    #[command(flatten)]
    pub(super) check: CureCheckArgs,
}

/// For the commands that can find the hosts themselves.
pub(super) fn make_file_optional(file: clap::Arg) -> clap::Arg {
    file.required(false)
        .help("Cluster file, snapshot file or backup [default: find the hosts in the backups]")
}

impl ClusterArgs {
    pub(super) fn file(&self) -> &Path {
        self.spec.as_deref().expect("the command requires a cluster file, or has checked for one")
    }

    pub(super) fn load_spec(&self) -> Result<ClusterSpec, Failure> {
        let spec = ClusterSpec::load(self.file())?;
        // All commands refuse a wrong value here, even those that need no backup.
        let at = spec.backup.as_ref().and_then(|backup| backup.at.as_deref());
        match at.map(str::parse::<RestorePoint>) {
            Some(Err(error)) => Err(Failure::new(
                Exit::Usage,
                format!("{}: backup.at: {error}", self.file().display()),
                "correct backup.at in the cluster file",
            )),
            _ => Ok(spec),
        }
    }
}

impl RunsArgs {
    pub(super) fn open_store(&self, context: &CommandContext) -> Result<RunStore, Failure> {
        let named = self.state_dir.clone().or_else(|| context.variables.path("LIFEBOAT_STATE_DIR"));
        let usual = || Some(context.variables.path("XDG_STATE_HOME")?.join("lifeboat"));
        let folder =
            named.or_else(usual).or_else(jobs::known::find_state_in_home).ok_or_else(|| {
                Failure::new(
                    Exit::Usage,
                    "cannot determine the state directory for plans and journals",
                    "pass --state-dir",
                )
            })?;
        Ok(RunStore::new(&folder))
    }
}

impl ProgramArgs {
    /// The path of the program, and what identifies it.
    pub(super) fn read_program(&self) -> Result<AgentProgram, Failure> {
        let path = match &self.agent {
            Some(path) => path.clone(),
            None => std::env::current_exe()?,
        };
        let version = env!("CARGO_PKG_VERSION").to_owned();
        if let provided @ Some(_) = self.check.check_cure.clone() {
            return Ok(AgentProgram { version, path, provided, ..AgentProgram::default() });
        }
        let digest = |hash: TransferHash| {
            hash.hash_file(&path).map_err(|error| {
                Failure::new(
                    Exit::Failed,
                    format!("cannot read {}: {error}", path.display()),
                    "pass --agent with the path of a lifeboat binary for the hosts",
                )
            })
        };
        let (sha256, xxh128) = (digest(TransferHash::Sha256)?, digest(TransferHash::Xxh128)?);
        Ok(AgentProgram { version, sha256, xxh128, path, provided: None })
    }
}
