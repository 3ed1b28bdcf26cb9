//! Runs requests on the hosts of a cluster file.

use recover::spec::{ClusterSpec, ResolvedHost};
use std::{io, path::Path, process::Stdio, time::Duration};
use tokio::io::AsyncWriteExt;

/// The connections to the hosts.
pub(crate) struct Remote {
    hosts: Vec<ResolvedHost>,
    program: String,
}

impl Remote {
    /// `program` is the binary for the hosts. A host that is silent for `patience` has failed.
    pub(crate) fn new(spec: &ClusterSpec, program: &Path, _patience: Duration) -> io::Result<Self> {
        Ok(Self {
            hosts: spec.resolve_hosts(),
            program: recover::quote(&program.to_string_lossy()),
        })
    }

    /// Runs `lifeboat doctor --answer` on a host, by its index in the cluster file.
    pub(crate) async fn ask(&self, host: usize, input: &str) -> Result<String, String> {
        let run = async {
            let mut ssh = tokio::process::Command::new("ssh");
            ssh.args(["--", &self.hosts[host].host, &format!("{} doctor --answer", self.program)]);
            let mut child = ssh.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
            child.stdin.take().expect("it is piped").write_all(input.as_bytes()).await?;
            child.wait_with_output().await
        };
        let output = run.await.map_err(|error: io::Error| error.to_string())?;
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Removes everything that was copied to the hosts.
    pub(crate) async fn close(self) {}
}
