//! `drill` against real servers.

mod failing;
mod isolation;
mod kubernetes;
mod passing;

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use age::secrecy::ExposeSecret;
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

    /// Writes an etcd for `--etcd` that runs `script` in the scratch directory when it is started
    /// as a server. `$ETCD` and `$ETCDCTL` are the real programs, and `$SITE` is this directory.
    fn wrap_etcd(&self, script: &str) -> String {
        let (etcd, etcdctl, site) = (self.etcd.server(), self.etcd.etcdctl(), self.path(""));
        let text = format!(
            "#!/bin/sh\nETCD={etcd:?} ETCDCTL={etcdctl:?} SITE={site:?}\n\
             [ \"$1\" != --version ] || exec $ETCD --version\n{script}\n"
        );
        // A file that this process has open for writing, even in a fork, cannot be executed.
        let write = ["-c", "printf %s \"$0\" >wrapper && chmod 700 wrapper", &text];
        Run::of(Command::new("sh").args(write).current_dir(&self.directory)).ok();
        "drill -w json --etcd ./wrapper".to_owned()
    }

    /// Writes a new identity to the file `name`, and returns its recipient.
    fn create_identity(&self, name: &str) -> String {
        let identity = testbed::generate_age_key();
        fs::write(self.path(name), identity.to_string().expose_secret()).unwrap();
        identity.to_public().to_string()
    }

    /// Starts a capture, and waits until it has a base.
    fn capture(&self, flags: &str) -> Background {
        fs::create_dir(self.path("capture")).unwrap();
        let line = format!("history capture --segment-age 1s --spool-dir capture {flags}");
        let capture = Background::start(&mut self.command(&line));
        let mark = || (self.run("history mark start").code == Some(0)).then_some(());
        testbed::until("a base", mark, String::new);
        capture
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

/// A command that is killed on drop.
struct Background(Child);

impl Background {
    fn start(command: &mut Command) -> Self {
        Self(command.stdout(Stdio::null()).spawn().unwrap())
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        let _ = (self.0.kill(), self.0.wait());
    }
}

/// The names of the steps in a report.
fn step_names(report: &Value) -> Vec<&str> {
    let steps = report["steps"].as_array().unwrap();
    steps.iter().map(|step| step["name"].as_str().unwrap()).collect()
}
