//! `history capture` beside real clusters.

mod authentication;
mod copies;
mod encrypted;
mod faults;
mod key_loss;
mod large;
mod later_data;
mod past;
mod points;
mod proxies;
mod timelines;
mod uncertainty;
mod upgrades;
mod upkeep;

use crate::e2e::{lifeboat, text};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::process::{Child, Command};
use tempfile::NamedTempFile;
use testbed::{Cluster, Run, until};

/// A command on the repository `repo` in the cluster's folder.
fn make_command(cluster: &Cluster, line: &str) -> Command {
    let mut command = lifeboat().command(line.split(' '));
    command.current_dir(cluster.folder()).envs([
        ("LIFEBOAT_REPO", "repo"),
        ("LIFEBOAT_CLUSTER", "prod"),
        ("LIFEBOAT_SPOOL_DIR", text(cluster.folder())),
    ]);
    command
}

fn run(cluster: &Cluster, line: &str) -> Run {
    Run::of(&mut make_command(cluster, line))
}

/// What `history status` says, or null while there is no repository.
fn read_status(cluster: &Cluster) -> Value {
    serde_json::from_str(&run(cluster, "history status -w json").stdout).unwrap_or_default()
}

fn send_signal(process: u32, signal: Signal) {
    kill_process(Pid::from_raw(process.cast_signed()).unwrap(), signal).unwrap();
}

/// A capture that is killed when it is dropped.
struct RunningCapture {
    process: Child,
    log: NamedTempFile,
}

impl RunningCapture {
    fn start(cluster: &Cluster, flags: &str) -> Self {
        Self::start_at(cluster, &cluster.endpoints(), flags)
    }

    /// A capture ends if the cluster has no leader when it begins. It is started again then, as a service would be.
    fn start_at(cluster: &Cluster, endpoints: &str, flags: &str) -> Self {
        let start = || {
            let (log, mut command) = (
                NamedTempFile::new().unwrap(),
                make_command(cluster, &format!("history capture {flags}")),
            );
            let process = command
                .args(cluster.connection_flags_to(endpoints))
                .stderr(log.reopen().unwrap())
                .spawn()
                .unwrap();
            let mut capture = Self { process, log };
            let has_begun = || match capture.process.try_wait().unwrap() {
                Some(exit) => {
                    assert_eq!(exit.code(), Some(4), "{}", capture.read_log());
                    Some(false)
                }
                None => capture.read_log().contains(" watching ").then_some(true),
            };
            until("the watch", has_begun, String::new).then_some(capture)
        };
        until("a capture that begins", start, String::new)
    }

    fn read_log(&self) -> String {
        std::fs::read_to_string(self.log.path()).unwrap()
    }

    #[track_caller]
    fn wait_for_line(&self, words: &str) {
        until(words, || self.read_log().contains(words).then_some(()), || self.read_log());
    }

    /// Waits until the latest point has this revision.
    #[track_caller]
    fn wait_until_stored(&self, cluster: &Cluster, revision: i64) {
        let is_stored = || {
            (read_status(cluster)["latest"]["revision"].as_i64() >= Some(revision)).then_some(())
        };
        until(&format!("revision {revision}"), is_stored, || {
            format!("{}{}", self.read_log(), read_status(cluster))
        });
    }

    #[track_caller]
    fn stop(mut self) {
        send_signal(self.process.id(), Signal::TERM);
        assert!(self.process.wait().unwrap().success(), "{}", self.read_log());
    }
}

impl Drop for RunningCapture {
    fn drop(&mut self) {
        let _ = self.process.kill().and_then(|()| self.process.wait());
        eprintln!("{}", self.read_log());
    }
}
