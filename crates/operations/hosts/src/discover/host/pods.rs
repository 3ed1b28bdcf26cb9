//! Finds the etcds that kubelet would start as static pods.

use super::{HostEtcd, HostReport, files::InventoryFiles, platforms::platform_of_pod};
use crate::discover::{finding::Finding, gather::HostInventory};
use crate::spec::Service;
use etcd_launch::{Launch, StaticPod};

/// Reads all manifests that mention etcd. What cannot be understood is added to the report.
pub(super) fn find_pod_etcds(
    inventory: &HostInventory,
    files: &InventoryFiles<'_>,
    report: &mut HostReport,
) -> Vec<HostEtcd> {
    let mut etcds = Vec::new();
    for (path, text) in &inventory.etcd_manifests {
        let pod = match StaticPod::parse(path, text) {
            Ok(pod) => pod,
            Err(error) => {
                let why = format!("cannot parse {path}: {error}");
                let host = report.host.clone();
                report.findings.push(Finding::Unreadable { host, why, is_malformed: true });
                continue;
            }
        };
        if let Some(platform) = platform_of_pod(&pod) {
            report.report_platform(platform);
            continue;
        }
        let Some((launch, wrapped)) = find_etcd(&pod, files) else { continue };
        if wrapped {
            let (host, unit) = (report.host.clone(), path.clone());
            let program = launch.command[0].clone();
            report.findings.push(Finding::StartedByWrapper { host, unit, program });
        }
        match HostEtcd::from_launch(path, &launch, files, inventory) {
            Ok(etcd) => etcds.push(HostEtcd {
                service: Some(Service::StaticPod(path.into())),
                wrapped,
                enabled: true,
                was_started: true,
                ..etcd
            }),
            Err(error) => report.report_unreadable(&error),
        }
    }
    etcds
}

/// The etcd in a pod. If none is found, a container called `etcd` probably starts it by an unknown program: then the second value is true.
fn find_etcd(pod: &StaticPod, files: &InventoryFiles<'_>) -> Option<(Launch, bool)> {
    let is_etcd = |launch: &Launch| launch.is_etcd(files);
    let mut containers = pod.containers.iter();
    let found = containers.clone().find_map(|(_, launch)| launch.find_program(files, &is_etcd));
    found.map(|launch| (launch, false)).or_else(|| {
        let is_named =
            |(name, launch): &&(String, Launch)| name == "etcd" && !launch.command.is_empty();
        containers.find(is_named).map(|(_, launch)| (launch.clone(), true))
    })
}
