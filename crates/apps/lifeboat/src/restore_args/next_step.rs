//! The last line of `restore`: what to do with its result.

use super::PlannedCluster;
use advice::quote_local_path;
use restore::Destination;

pub(crate) fn print_step_after_dry_run() {
    info_line!("next: to restore it, run the same command without --dry-run");
}

/// How to start the restored cluster.
pub(super) fn describe(planned: &PlannedCluster) -> String {
    let has_several_members = planned.request.cluster.members().len() > 1;
    match &planned.request.destination {
        Destination::AllMembers { dir } => format!(
            "stop etcd on all hosts, copy each directory in {} to its member's host, and start \
             etcd there with it as --data-dir, and without --wal-dir",
            quote_local_path(dir)
        ),
        Destination::Member { name, data_dir, wal_dir } => {
            let mut flags = format!("--data-dir {}", quote_local_path(data_dir));
            // With its old WAL, a member starts on the restored data, but cannot write.
            flags += &match wal_dir {
                Some(dir) => format!(" --wal-dir {}", quote_local_path(dir)),
                None => ", and without --wal-dir".to_owned(),
            };
            let first = match has_several_members {
                true => "restore the other members from the same point, and stop etcd on all hosts",
                false => "stop the old etcd",
            };
            format!("{first}; then start member {name} with {flags}")
        }
    }
}
