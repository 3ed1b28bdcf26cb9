//! The files of a member, mapped for reading.

use crate::{
    error::{OfflineError, read_error},
    member::{StoppedMember, UseLog},
};
use bolt::Mapped;
use etcd_raftfiles::wal::{Segment, SegmentName};
use jiff::Timestamp;
use rustix::fs::{FlockOperation, OFlags, flock};
use std::{
    fs::{self, File},
    io,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    str::FromStr,
};

/// A member's files. While this lives, no etcd can open the database.
pub(crate) struct MemberFiles {
    pub(crate) database_path: PathBuf,
    pub(crate) database: Option<Mapped>,
    /// Whether an etcd has the database open, so that its pages change under the reader.
    pub(crate) is_running: bool,
    /// Databases that the leader has sent and that were not put in place yet, the newest first.
    pub(crate) received: Vec<(PathBuf, Mapped)>,
    pub(crate) log_dir: PathBuf,
    segments: Vec<(SegmentName, Mapped)>,
}

impl MemberFiles {
    pub(crate) fn open_stopped(member: &StoppedMember) -> Result<Self, OfflineError> {
        let files = Self::open(member)?;
        if files.is_running {
            return Err(OfflineError::InUse { path: files.database_path });
        }
        for mapped in files.database.iter().chain(files.segments.iter().map(|(_, mapped)| mapped)) {
            mapped.prefetch().map_err(read_error(&member.data_dir))?;
        }
        Ok(files)
    }

    pub(crate) fn open(member: &StoppedMember) -> Result<Self, OfflineError> {
        let (database_path, log_dir) = (member.database(), member.log_dir());
        let file = open_if_there(&database_path)?;
        // The mapping keeps the file open, and with it the lock. Some network file systems have no locks.
        let lock = file.as_ref().map(|file| flock(file, FlockOperation::NonBlockingLockShared));
        let database =
            file.as_ref().map(Mapped::open).transpose().map_err(read_error(&database_path))?;
        let (mut segments, mut received) = (Vec::new(), Vec::new());
        if member.log != UseLog::No {
            for name in list_names::<SegmentName>(&log_dir)? {
                segments.extend(
                    map_if_there(&log_dir.join(name.to_string()))?.map(|mapped| (name, mapped)),
                );
            }
            for name in list_names::<String>(&member.snap_dir())?
                .iter()
                .rev()
                .filter(|name| name.ends_with(".snap.db"))
            {
                let path = member.snap_dir().join(name);
                received.extend(map_if_there(&path)?.map(|mapped| (path, mapped)));
            }
        }
        if database.is_none() && segments.is_empty() {
            return Err(OfflineError::NotADataDir { path: member.data_dir.clone() });
        }
        let is_running = lock == Some(Err(rustix::io::Errno::WOULDBLOCK));
        Ok(Self { database_path, database, is_running, received, log_dir, segments })
    }

    /// The bytes of the database; none if it is missing, or changes while it is read.
    pub(crate) fn database_bytes(&self) -> &[u8] {
        self.database.as_deref().filter(|_| !self.is_running).unwrap_or_default()
    }

    /// The segments of the log, in their order.
    pub(crate) fn segments(&self) -> Result<Vec<Segment<'_>>, OfflineError> {
        if self.segments.is_empty() {
            return Err(OfflineError::NoLog { path: self.log_dir.clone() });
        }
        Ok(self.segments.iter().map(|(name, bytes)| Segment { name: *name, bytes }).collect())
    }

    /// For each segment, the index of its last entry and when it was last written. The last one ends at the greatest index.
    pub(crate) fn segment_times(&self) -> Vec<(u64, Timestamp)> {
        let ends = self
            .segments
            .iter()
            .skip(1)
            .map(|(next, _)| next.first_index.saturating_sub(1))
            .chain([u64::MAX]);
        let times =
            self.segments.iter().map(|(name, _)| modified_at(&self.log_dir.join(name.to_string())));
        ends.zip(times).filter_map(|(end, time)| Some((end, time?))).collect()
    }
}

pub(crate) fn modified_at(path: &Path) -> Option<Timestamp> {
    path.metadata().ok()?.modified().ok()?.try_into().ok()
}

/// The names of this kind in a folder, in their order. A folder that is not there has none.
pub(crate) fn list_names<Name: FromStr + Ord>(folder: &Path) -> Result<Vec<Name>, OfflineError> {
    let mut names = Vec::new();
    for entry in unless_absent(fs::read_dir(folder), folder)?.into_iter().flatten() {
        names.extend(
            entry
                .map_err(read_error(folder))?
                .file_name()
                .to_str()
                .and_then(|name| name.parse().ok()),
        );
    }
    names.sort();
    Ok(names)
}

pub(crate) fn map_if_there(path: &Path) -> Result<Option<Mapped>, OfflineError> {
    open_if_there(path)?.as_ref().map(Mapped::open).transpose().map_err(read_error(path))
}

fn open_if_there(path: &Path) -> Result<Option<File>, OfflineError> {
    // Without waiting: a pipe would block until somebody writes to it.
    unless_absent(
        File::options().read(true).custom_flags(OFlags::NONBLOCK.bits().cast_signed()).open(path),
        path,
    )
}

pub(crate) fn unless_absent<T>(
    result: io::Result<T>,
    path: &Path,
) -> Result<Option<T>, OfflineError> {
    match result {
        Err(error)
            if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) =>
        {
            Ok(None)
        }
        result => result.map(Some).map_err(read_error(path)),
    }
}
