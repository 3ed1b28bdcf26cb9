//! Distributions of Kubernetes that run etcd themselves, recognised by what their units and pods start.

use super::{HostReport, files::InventoryFiles};
use crate::discover::finding::Platform;
use crate::discover::gather::HostInventory;
use etcd_launch::{CommandOptions, Launch, StaticPod};
use std::path::Path;

/// A distribution whose program can run a control plane with etcd.
struct PlatformProgram {
    name: &'static str,
    platform: Platform,
    /// The commands of the program that run a control plane, and not only a worker.
    server_commands: &'static [&'static str],
    data_dir: &'static str,
    /// etcd's data directory, below `data_dir`.
    etcd_dir: &'static str,
}

const PROGRAMS: [PlatformProgram; 3] = [
    PlatformProgram {
        name: "k3s",
        platform: Platform::K3s,
        server_commands: &["server"],
        data_dir: "/var/lib/rancher/k3s",
        etcd_dir: "server/db/etcd",
    },
    PlatformProgram {
        name: "rke2",
        platform: Platform::Rke2,
        server_commands: &["server"],
        data_dir: "/var/lib/rancher/rke2",
        etcd_dir: "server/db/etcd",
    },
    PlatformProgram {
        name: "k0s",
        platform: Platform::K0s,
        server_commands: &["controller", "server"],
        data_dir: "/var/lib/k0s",
        etcd_dir: "etcd",
    },
];

/// The distribution that a unit starts, and whether it has data of etcd on this host: all of these can use an external etcd as well.
pub(super) fn platform_of_unit(
    launches: &[Launch],
    files: &InventoryFiles<'_>,
    inventory: &HostInventory,
    report: &mut HostReport,
) -> Option<(Platform, bool)> {
    let program_of =
        |launch: &Launch| PROGRAMS.iter().find(|program| program.name == launch.program_name());
    let is_platform = |launch: &Launch| program_of(launch).is_some();
    let launch = launches.iter().find_map(|launch| launch.find_program(files, &is_platform))?;
    let program = program_of(&launch)?;
    let words = &launch.command[1..];
    let command = words.iter().position(|word| program.server_commands.contains(&word.as_str()))?;
    // Parsing restarts at every word, because it is unknown which other options take a value.
    let data_dir = (command + 1..words.len()).rev().find_map(|at| {
        let takes_value = |name: &str| matches!(name, "d" | "data-dir" | "c" | "config");
        CommandOptions::parse(&words[at..], takes_value).last_value(&["d", "data-dir"])
    });
    let data_dir = data_dir.unwrap_or(program.data_dir);
    report.platform_dirs.push((program.platform, data_dir.into()));
    let etcd_dir = Path::new(data_dir).join(program.etcd_dir).display().to_string();
    let has_data = inventory.directories.contains_key(&etcd_dir);
    if !has_data {
        files.request::<()>("directory", &etcd_dir);
    }
    Some((program.platform, has_data))
}

/// The distribution that has made a pod of etcd, if one has.
pub(super) fn platform_of_pod(pod: &StaticPod) -> Option<Platform> {
    let is_manager = |launch: &Launch| {
        let image = launch.image.as_deref().unwrap_or_default();
        launch.program_name() == "etcd-manager" || image.contains("etcd-manager")
    };
    if pod.namespace == "openshift-etcd" {
        return Some(Platform::OpenShift);
    }
    pod.containers.iter().any(|(_, launch)| is_manager(launch)).then_some(Platform::Kops)
}
