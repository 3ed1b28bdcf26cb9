//! Keeps the host's backups from being applied to another etcd on that host.

use crate::context::{CommandContext, block_on};
use hosts::discover::{HostEtcd, has_container_engine, visit_this_host};

use std::path::Path;

/// Whether the directory belongs to an etcd that the host's config file does not describe, and no
/// flag selects backups for it. Containers often have equal IDs, so its data cannot show that.
pub(crate) fn is_other_etcd(context: &CommandContext, dir: &Path) -> bool {
    if context.has_selection_flag() || !has_container_engine() {
        return false;
    }
    let Some((config, dir)) = context.config.host_settings().zip(dir.canonicalize().ok()) else {
        return false;
    };
    let report = block_on(async { Ok(visit_this_host().await) }).unwrap_or_default();
    let has_dir =
        |etcd: &HostEtcd| etcd.data_dir.iter().flat_map(|it| it.canonicalize()).any(|it| it == dir);
    report.has_containers()
        && config.clusters.iter().all(|cluster| {
            let mut report = report.clone();
            report.select(&cluster.endpoints, cluster.local_data_dir());
            report.ignored.iter().any(has_dir)
        })
}
