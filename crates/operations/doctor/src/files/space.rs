//! The space on the file systems of the database and the WAL, and what can be deleted there.

use super::{Layout, list};
use crate::{
    facts::MemberFacts,
    finding::{Cause, Finding, Step},
    live::LiveFacts,
};
use hosts::quote;
use rustix::fs::{FsWord, StatVfsMountFlags, statfs, statvfs};
use serde::{Deserialize, Serialize};
use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};
use units::humanize_bytes;

/// etcd allocates each WAL segment at once.
const SEGMENT_BYTES: u64 = 64_000_000;
/// The warning leaves this much, besides a second copy of the database for a defragmentation or
/// a snapshot from the leader.
const RESERVE_BYTES: u64 = 4 * SEGMENT_BYTES;
const INODES_MIN: u64 = 4;
const RESERVE_INODES: u64 = 100;
pub(crate) const TMPFS: FsWord = 0x0102_1994;
/// The magic numbers of tmpfs and ramfs.
const MEMORY: [FsWord; 2] = [TMPFS, 0x8584_58f6];

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Disk {
    directory: PathBuf,
    free_bytes: u64,
    /// Absent if the file system has no fixed number.
    free_inodes: Option<u64>,
    is_read_only: bool,
    /// Whether it is tmpfs or ramfs.
    is_in_memory: bool,
    database_bytes: u64,
    /// Files that etcd never reads again, with their sizes.
    leftovers: Vec<(PathBuf, u64)>,
    /// Old data that a recovery or repair has kept.
    kept: Vec<PathBuf>,
}

pub(super) fn read(layout: &Layout, user: Option<&str>, is_in_use: bool) -> Vec<Disk> {
    let mut disks: Vec<(u64, Disk)> = Vec::new();
    for directory in [&layout.data, &layout.data.join("member"), &layout.snap, &layout.wal] {
        let (Ok(found), Ok(stats)) = (fs::metadata(directory), statvfs(directory)) else {
            continue;
        };
        let at = disks.iter().position(|(device, _)| *device == found.dev()).unwrap_or_else(|| {
            // Root may use the reserved blocks.
            let is_root =
                user.map_or(found.uid() == 0, |it| it.starts_with("0:") || it.starts_with("root:"));
            let blocks = if is_root { stats.f_bfree } else { stats.f_bavail };
            let disk = Disk {
                directory: directory.clone(),
                free_bytes: if stats.f_blocks == 0 {
                    u64::MAX
                } else {
                    blocks.saturating_mul(stats.f_frsize)
                },
                free_inodes: (stats.f_files > 0).then_some(stats.f_favail),
                is_read_only: stats.f_flag.contains(StatVfsMountFlags::RDONLY),
                is_in_memory: statfs(directory).is_ok_and(|it| MEMORY.contains(&it.f_type)),
                ..Disk::default()
            };
            disks.push((found.dev(), disk));
            disks.len() - 1
        });
        let (disk, names) = (&mut disks[at].1, list(directory));
        let is_etcds = [&layout.snap, &layout.wal].contains(&directory);
        for name in &names {
            let path = directory.join(name);
            let Ok(file) = fs::symlink_metadata(&path) else { continue };
            if name.starts_with("lifeboat-") && file.is_dir() || name.contains(".lifeboat-") {
                disk.kept.push(path);
            } else if is_etcds && name == "db" {
                disk.database_bytes = file.len();
            } else if is_etcds && file.is_file() && is_leftover(name, &names, is_in_use) {
                disk.leftovers.push((path, file.blocks() * 512));
            }
        }
    }
    // A disk that holds neither the database nor the WAL does not matter.
    let used = [&layout.snap, &layout.wal].map(|dir| fs::metadata(dir).ok().map(|it| it.dev()));
    disks.retain(|(device, _)| used.contains(&Some(*device)) || used.contains(&None));
    disks.into_iter().map(|(_, disk)| disk).collect()
}

/// `names` are all files of its directory.
fn is_leftover(name: &str, names: &[String], is_in_use: bool) -> bool {
    if let Some(index) = name.strip_suffix(".snap.db") {
        // etcd loads only the database that belongs to its snapshot. Indexes have 16 hex digits.
        let snapshots =
            names.iter().filter_map(|it| Some(it.strip_suffix(".snap")?.split_once('-')?.1));
        return snapshots.clone().all(|it| it != index)
            && snapshots.into_iter().any(|it| it > index);
    }
    // A running etcd may be writing any of these, and a starting one allocates 0.tmp again.
    let is_download = name.strip_prefix("tmp").is_some_and(|it| it.parse::<u64>().is_ok());
    let is_temporary = name.ends_with(".tmp") || name.starts_with("db.tmp.") || is_download;
    name.ends_with(".broken") || is_temporary && !is_in_use && name != "0.tmp"
}

impl Disk {
    pub(super) fn directory_in_memory(&self) -> Option<&Path> {
        self.is_in_memory.then_some(&self.directory)
    }

    pub(super) fn report(&self, member: &MemberFacts) -> Option<Finding> {
        let show = |path: &Path| quote(&path.to_string_lossy());
        let directory = show(&self.directory);
        let has_failed = member.live.as_ref().is_some_and(LiveFacts::has_failed);
        if self.is_read_only {
            // A copy, or a container's view of the data, may well be read-only.
            return (has_failed && !member.files.is_in_use).then(|| {
                Finding::about(member, Cause::DiskReadOnly, "has its data on a read-only file system")
                    .evidence([format!("etcd cannot write to {directory}: `read-only file system`")])
                    .cure([Step::manual("look for disk errors with dmesg; check the file system, and mount it read-write"), member.start()])
            });
        }
        let lacks = |bytes, inodes| {
            self.free_bytes < bytes || self.free_inodes.is_some_and(|it| it < inodes)
        };
        let is_running = member.files.is_in_use && !has_failed;
        let needed = self.database_bytes + RESERVE_BYTES;
        let (cause, predicate, why) = if lacks(SEGMENT_BYTES, INODES_MIN) {
            (
                Cause::DiskFull,
                "has a full disk",
                "etcd needs 64 MB for a WAL segment, or fails with `no space left on device`"
                    .to_owned(),
            )
        } else if lacks(needed, RESERVE_INODES) {
            let why =
                format!("new WAL segments and a defragmentation need {}", humanize_bytes(needed));
            (Cause::DiskNearlyFull, "has a nearly full disk", why)
        } else {
            return None;
        };
        let inodes = self.free_inodes.filter(|inodes| *inodes < RESERVE_INODES);
        let inodes = inodes.map(|inodes| format!(" and {inodes} inodes")).unwrap_or_default();
        let free = format!(
            "the file system of {directory} has {}{inodes} free",
            humanize_bytes(self.free_bytes)
        );
        let mut leftovers = self.leftovers.clone();
        leftovers.retain(|(path, _)| !member.data.has_lost_writes_in(path));
        let unused = leftovers
            .iter()
            .map(|(path, bytes)| format!("unused: {} ({})", show(path), humanize_bytes(*bytes)));
        let kept = self.kept.iter().map(|path| {
            format!(
                "old data that Lifeboat kept, to move away if it is still needed: {}",
                show(path)
            )
        });

        let mut cure = Vec::new();
        let freed: u64 = leftovers.iter().map(|(_, bytes)| bytes).sum();
        if !leftovers.is_empty() {
            let paths: Vec<_> = leftovers.iter().map(|(path, _)| show(path)).collect();
            let text = format!(
                "delete the files that etcd does not use, which frees {}",
                humanize_bytes(freed)
            );
            cure.push(Step::run(text, format!("rm -f {}", paths.join(" "))).on(member));
        }
        if cure.is_empty() || !inodes.is_empty() || self.free_bytes.saturating_add(freed) < needed {
            cure.push(Step::manual("enlarge the file system, or delete other files on it; never delete etcd's db, .wal or .snap files"));
        }
        cure.extend((cause == Cause::DiskFull && !is_running).then(|| member.start()));
        let finding = Finding::about(member, cause, predicate).evidence([free, why]);
        Some(finding.evidence(unused.take(10)).evidence(kept.take(10)).cure(cure))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn needed_files_are_never_leftovers() {
        let names =
            ["02-10.snap", "02-30.snap", "10.snap.db", "20.snap.db", "30.snap.db", "40.snap.db"];
        let names = names.into_iter().chain([
            "db",
            "db.tmp.7",
            "0.tmp",
            "1.tmp",
            "0-0.wal",
            "0-0.wal.broken",
        ]);
        let names: Vec<_> = names.map(str::to_owned).collect();
        let leftovers = |is_in_use| {
            Vec::from_iter(names.iter().filter(|it| is_leftover(it, &names, is_in_use)))
        };
        assert_eq!(leftovers(true), ["20.snap.db", "0-0.wal.broken"]);
        assert_eq!(leftovers(false), ["20.snap.db", "db.tmp.7", "1.tmp", "0-0.wal.broken"]);
    }
}
