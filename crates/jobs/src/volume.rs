//! Runs the commands of a cluster's `volume-snapshot` section.

use crate::plain_command;
use backup::{Source, Volume, VolumeCommands};
use data_dir::StoppedMember;
use etcd_live::{Connector, Endpoint};
use futures::{
    FutureExt,
    future::{BoxFuture, pending},
};
use repository::ClusterName;
use rustix::process::{Pid, Signal, kill_process_group};
use settings::{ClusterSettings, VolumeSnapshotSettings};
use std::{process::Stdio, time::Duration};
use tokio::time::timeout;

/// How long a killed command is waited for. One that runs as another user survives the signal.
const KILL_TIMEOUT: Duration = Duration::from_secs(5);

/// The cluster's volume, if its backups are read from volume snapshots.
pub fn configured_volume(cluster: &ClusterSettings) -> Option<Volume> {
    let settings = cluster.volume_snapshot.clone()?;
    let member = StoppedMember::new(&settings.data_dir, settings.wal_dir.clone());
    let commands = Box::new(ConfiguredCommands { cluster: cluster.name.clone(), settings });
    Some(Volume { member, commands })
}

/// What the cluster's backups read: its volume snapshot if one is configured, and otherwise etcd.
pub fn configured_source(
    cluster: &ClusterSettings,
    connector: Connector,
    endpoints: Vec<Endpoint>,
) -> Source {
    match configured_volume(cluster) {
        Some(volume) => Source::Volume { connector, endpoints, volume },
        None => Source::Live { connector, endpoints },
    }
}

struct ConfiguredCommands {
    cluster: ClusterName,
    settings: VolumeSnapshotSettings,
}

impl ConfiguredCommands {
    /// The command gets its own process group, so that Ctrl-C does not reach a release, and a
    /// timeout also ends a script's children.
    async fn run(&self, line: &[String], stop: impl Future<Output = ()>) -> Result<(), String> {
        let (program, arguments) = line.split_first().expect("the config file was checked");
        let cannot_run = |error: std::io::Error| {
            format!("cannot run {}: {error}", userfile::name_of(program.as_ref()))
        };
        let mut command = plain_command(program, arguments);
        command.env("LIFEBOAT_CLUSTER", self.cluster.as_str()).stdin(Stdio::null());
        let mut child = command.process_group(0).spawn().map_err(cannot_run)?;
        tokio::select! {
            ended = timeout(self.settings.timeout.0, child.wait()) => if let Ok(status) = ended {
                let status = status.map_err(cannot_run)?;
                if !status.success() {
                    return Err(format!("{program} failed with {status}"));
                }
                return Ok(());
            },
            () = stop => {}
        }
        if let Some(group) = child.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
            let _ = kill_process_group(group, Signal::KILL);
        }
        let _ = timeout(KILL_TIMEOUT, child.wait()).await;
        Err(format!("timed out after {:?} (volume-snapshot.timeout)", self.settings.timeout.0))
    }
}

impl VolumeCommands for ConfiguredCommands {
    fn create<'a>(&'a self, stop: BoxFuture<'a, ()>) -> BoxFuture<'a, Result<(), String>> {
        self.run(&self.settings.create, stop).boxed()
    }

    fn release(&self) -> BoxFuture<'_, Result<(), String>> {
        self.run(&self.settings.release, pending()).boxed()
    }
}
