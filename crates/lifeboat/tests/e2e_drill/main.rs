//! `drill` against real servers.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod kubernetes;
mod passing;

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use serde_json::Value;
use tempfile::TempDir;
use testbed::{Cluster, Etcd, Run, Security, Tool};

/// A working directory with the repository `repo` of the cluster `prod`, and the spool `spool`.
struct Site {
    directory: TempDir,
    endpoint: String,
    etcd: Etcd,
}

impl Site {
    /// For a running etcd without TLS, of the release `etcd`.
    fn at(endpoint: String, etcd: Etcd) -> Self {
        let site = Self { directory: tempfile::tempdir().unwrap(), endpoint, etcd };
        fs::create_dir(site.path("spool")).unwrap();
        site
    }

    /// Starts one member with three keys.
    fn start(etcd: Etcd) -> (Cluster, Self) {
        let cluster = Cluster::builder(etcd).security(Security::Plain).members(1).start();
        for key in ["a", "b", "c"] {
            cluster.put(key, "value");
        }
        let site = Self::at(cluster.client_url(0), etcd);
        (cluster, site)
    }

    fn path(&self, name: impl AsRef<Path>) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Prepares lifeboat with the words of `line`.
    fn command(&self, line: &str) -> Command {
        let tool = Tool::new(env!("CARGO_BIN_EXE_lifeboat")).patient();
        let mut command = tool.command(line.split_whitespace());
        command.current_dir(&self.directory).env("LIFEBOAT_SPOOL_DIR", self.path("spool"));
        command.env("LIFEBOAT_ENDPOINTS", &self.endpoint);
        command.envs([("LIFEBOAT_REPO", "./repo"), ("LIFEBOAT_CLUSTER", "prod")]);
        command
    }

    fn run(&self, line: &str) -> Run {
        Run::of(&mut self.command(line))
    }

    /// Runs a drill with the cluster's etcd and JSON output, and checks that it has cleaned up.
    #[track_caller]
    fn drill(&self, flags: &str) -> Run {
        let mut command = self.command(&format!("drill -w json {flags}"));
        let run = Run::of(command.arg("--etcd").arg(self.etcd.server()));
        assert_eq!(self.list("spool"), [] as [PathBuf; 0], "{run}");
        run
    }

    /// The entries of a directory, sorted by name.
    fn list(&self, directory: impl AsRef<Path>) -> Vec<PathBuf> {
        let entries = fs::read_dir(self.path(directory)).into_iter().flatten();
        let mut paths: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
        paths.sort();
        paths
    }

    /// The text of the report that a drill has stored.
    #[track_caller]
    fn stored_report(&self, run: &Run) -> String {
        let name = run.json()["name"].as_str().unwrap_or_else(|| panic!("{run}")).to_owned();
        fs::read_to_string(self.path(format!("repo/prod/drills/{name}.json"))).unwrap()
    }

    /// Checks that a drill has failed with this exit code and cause, and has stored its report.
    #[track_caller]
    fn assert_failed(&self, run: Run, code: i32, cause: &str) -> Run {
        let stored: Value = serde_json::from_str(&self.stored_report(&run)).unwrap();
        assert_eq!(stored["failure"]["cause"], cause, "{run}");
        assert_eq!(stored["passed"], false, "{run}");
        run.code_is(code)
    }
}

/// The names of the steps in a report.
fn step_names(report: &Value) -> Vec<&str> {
    let steps = report["steps"].as_array().unwrap();
    steps.iter().map(|step| step["name"].as_str().unwrap()).collect()
}
