//! What a command works on: its config file, repositories, cluster, keys and connection.
//!
//! The context is resolved once, from the command line and the variables, before the command
//! starts. Files are read on first use and only once, so a command neither fails on a file that it
//! does not need nor reads a pipe twice. No other module reads a variable or the config file.

#[cfg(feature = "operator")]
mod backup_store;
mod cluster;
mod command_line;
mod config;
pub(crate) mod connection;
mod default_config;
pub(crate) mod flags;
mod keys;
mod live;
mod repository;
mod sites;
mod variables;

pub(crate) use cluster::{find_configured_cluster, join_names, note_skipped, warn_if_hidden};
pub(crate) use command_line::CommandLine;
pub(crate) use config::Config;
pub(crate) use default_config::is_at;
pub(crate) use keys::Keys;
pub(crate) use repository::{ChosenRepository, ask_for_repository, report_waiting};
pub(crate) use sites::refuse_conflict;
pub(crate) use variables::{Setting, Variables};

use crate::{
    output::{Format, Style},
    report::Failure,
};
use ::repository::ClusterName;
use connection::ConnectionArgs;
use std::{
    ffi::{OsStr, OsString},
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};

/// The name that the program was called by. Through a link named `etcdctl` or `etcdutl` it takes that tool's place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum InvokedAs {
    /// `lifeboat`, or any other name.
    Lifeboat,
    /// `etcdctl` or `etcdutl`: scripts expect what these print.
    EtcdTool,
}

impl InvokedAs {
    /// Recognises the tool by the path that the program was started with.
    pub(crate) fn from_program(program: &Path) -> Self {
        match program.file_name().and_then(OsStr::to_str) {
            Some("etcdctl" | "etcdutl") => Self::EtcdTool,
            _ => Self::Lifeboat,
        }
    }

    /// Reports a finding that etcd's tools do not look for. Under their name it is only a note,
    /// because probes and scripts depend on their exit codes.
    pub(crate) fn report_diagnosis(self, finding: &str) {
        match self {
            Self::Lifeboat => warning!("{finding}"),
            Self::EtcdTool => stderr_line!("note: {finding}"),
        }
    }
}

/// What a command works on, and how it prints. Clones share the files that have been read.
#[derive(Clone, Debug)]
pub(crate) struct CommandContext {
    pub(crate) invoked_as: InvokedAs,
    pub(crate) format: Format,
    /// Whether the command line chose the format.
    pub(crate) has_format_flag: bool,
    /// How results are printed by the commands that etcd's tools have, too.
    pub(crate) style: Style,
    pub(crate) connection: ConnectionArgs,
    pub(crate) config: Config,
    /// `--repo` or `LIFEBOAT_REPO`.
    pub(crate) repos: Setting<String>,
    /// `--cluster` or `LIFEBOAT_CLUSTER`.
    pub(crate) clusters: Setting<String>,
    pub(crate) keys: Keys,
    pub(crate) variables: Variables,
    /// The command line, for a command that repeats it. A backup operand has become `--at`.
    pub(crate) arguments: Vec<OsString>,
    /// The repository that was last chosen because none is named.
    pub(crate) chosen_site: Arc<Mutex<Option<sites::ChosenSite>>>,
}

impl CommandContext {
    /// Resolves the context, with the default output. If the command uses the host's config file,
    /// this may restart the process with the service's variables.
    pub(crate) fn resolve(
        line: &CommandLine<'_>,
        connection: ConnectionArgs,
        variables: Variables,
    ) -> Result<Self, Failure> {
        let repos = Setting::new(line.texts("repo"), variables.text("LIFEBOAT_REPO"));
        Ok(Self {
            invoked_as: InvokedAs::Lifeboat,
            format: Format::default(),
            has_format_flag: false,
            style: Style::default(),
            connection,
            config: default_config::select(line, &variables, &repos)?,
            repos,
            clusters: Setting::new(line.texts("cluster"), variables.text("LIFEBOAT_CLUSTER")),
            keys: Keys::resolve(line, &variables)?,
            variables,
            arguments: Vec::new(),
            chosen_site: Arc::default(),
        })
    }

    /// The same context, as if `--repo` had this value.
    pub(crate) fn with_repo(&self, repo: Option<String>) -> Self {
        Self { repos: self.repos.with_flag(repo), ..self.clone() }
    }

    /// The same context, as if `--cluster` had this value.
    pub(crate) fn with_cluster(&self, cluster: Option<&ClusterName>) -> Self {
        Self { clusters: self.clusters.with_flag(cluster.map(ToString::to_string)), ..self.clone() }
    }

    /// Whether the command line has `--repo`, `--config` or `--cluster`.
    pub(crate) fn has_selection_flag(&self) -> bool {
        self.repos.has_flag() || self.config.has_flag() || self.clusters.has_flag()
    }

    /// Where temporary files go. The configured spool is a preference: it may be gone, or belong to
    /// the service.
    pub(crate) fn spool_dir(&self, flag: Option<&PathBuf>) -> Result<PathBuf, Failure> {
        let config = match self.config.settings() {
            // A command that needs the default file reports its errors when it opens the repository.
            Err(_) if self.config.is_fallback() => None,
            config => config?,
        };
        let is_usable = |spool: &PathBuf| tempfile::tempfile_in(spool).is_ok();
        let config = config.filter(|config| config.spool.as_ref().is_some_and(is_usable));
        Ok(flag.cloned().unwrap_or_else(|| settings::spool_folder(config)))
    }
}

/// [`runtime::block_on`], with the error type that `?` converts to in a command.
pub(crate) fn block_on<T>(future: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    runtime::block_on(future)
}
