//! Uses `/proc` to decide whether an etcd that cannot be queried may be serving.

use crate::lineage::DataLineage;
use hosts::discover::distribution::port_of;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::Duration,
};
use units::Revision;

const DATABASE: &str = "member/snap/db";
/// A process in a crash loop, and a connection that a peer rejects, do not last this long.
const STABLE_FOR: Duration = Duration::from_secs(3);
/// etcd keeps two raft streams open to each running peer.
const STREAMS_PER_PEER: usize = 2;

/// Whether a process keeps running on the directory, has data, and is connected to a quorum.
pub(super) async fn may_be_serving(data_dir: &Path) -> bool {
    let database = data_dir.join(DATABASE);
    let Some(process) = find_process(&database) else { return false };
    let list_open = || list_descriptors(&process).flat_map(fs::read_link).collect::<BTreeSet<_>>();
    let before = list_open();
    tokio::time::sleep(STABLE_FOR).await;
    let lasting = &before & &list_open();

    let members = DataLineage::read_members(&database).unwrap_or_default();
    let ports = members.iter().flat_map(|it| &it.peer_urls).filter_map(|url| port_of(url));
    let ports = Vec::from_iter(ports.map(|port| format!(":{port:04X}")));
    let tables = ["net/tcp", "net/tcp6"].map(|name| fs::read_to_string(process.join(name)));
    let mut streams = BTreeMap::<_, usize>::new();
    for line in tables.iter().flatten().flat_map(|table| table.lines()) {
        let fields = Vec::from_iter(line.split_whitespace());
        // State 01 is ESTABLISHED.
        if let [_, _, remote, "01", _, _, _, _, _, inode, ..] = fields[..]
            && ports.iter().any(|port| remote.ends_with(port))
            && lasting.contains(Path::new(&format!("socket:[{inode}]")))
        {
            *streams.entry(remote).or_default() += 1;
        }
    }
    let connected = 1 + streams.values().filter(|count| **count >= STREAMS_PER_PEER).count();
    let revision = DataLineage::read_from_file(&database).and_then(|it| it.revision);
    !lasting.is_empty() && revision > Some(Revision::FIRST) && connected * 2 > members.len()
}

/// Compares inodes, because the file has another path in a container.
fn find_process(database: &Path) -> Option<PathBuf> {
    let identify = |path: &Path| path.metadata().ok().map(|it| (it.dev(), it.ino()));
    let wanted = identify(database)?;
    let is_database = |fd: PathBuf| {
        fd.read_link().is_ok_and(|it| it.ends_with("db")) && identify(&fd) == Some(wanted)
    };
    let mut processes = fs::read_dir("/proc").ok()?.flatten().map(|entry| entry.path());
    processes.find(|process| list_descriptors(process).any(is_database))
}

fn list_descriptors(process: &Path) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(process.join("fd")).into_iter().flatten().flatten().map(|entry| entry.path())
}
