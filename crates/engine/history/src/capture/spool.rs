//! Segments on the local disk, on their way to the store. They are encrypted as they will be there.
//!
//! The segment that is still open is appended to a journal in small blocks, which is itself a segment if its capture is killed.
//! Captures of one cluster and repository share the folder. Each locks its own journal, and uploads its own segments and those that
//! it finds at its start. Later ones of another capture may be a clone's, which that capture will discard.
//!
//! While the disk cannot be written, segments wait in memory instead, so that they still reach the store.

use super::CaptureJob;
use crate::HistoryError;
use durable::LockOutcome;
use repository::{
    ClusterName,
    history::{Block, SegmentName, read_blocks},
};
use snapshot::Sha256Digest;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, DirBuilder, File},
    io::{self, Write},
    os::unix::fs::{DirBuilderExt, MetadataExt},
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicU64, Ordering},
    },
};
use tempfile::NamedTempFile;

const JOURNAL_ENDING: &str = ".journal";

/// How much may wait in memory. Beyond that, changes are left in etcd.
const MEMORY_BYTES_MAX: u64 = 16 << 20;

/// The spool of one capture. Cheap to clone.
#[derive(Clone)]
pub(super) struct SegmentSpool {
    dir: PathBuf,
    journal: Arc<Mutex<Option<Journal>>>,
    overflow: Arc<Mutex<Overflow>>,
    /// The finished segments on the disk that this capture is responsible for.
    own: Arc<Mutex<BTreeSet<SegmentName>>>,
    /// The files of removed segments that could not be deleted yet.
    leftovers: Arc<Mutex<Vec<PathBuf>>>,
    disk_bytes: Arc<AtomicU64>,
}

/// What the disk has not taken.
///
/// Nothing that follows it is written to the disk: the next capture resumes after the last revision
/// there, and would skip what a killed one had only in memory.
#[derive(Default)]
struct Overflow {
    segments: BTreeMap<SegmentName, Vec<Block>>,
    /// Whether the journal lacks part of the open segment.
    is_journal_broken: bool,
    /// The last attempt to write a segment, until it is reported.
    last_write: Option<io::Result<()>>,
}

impl Overflow {
    fn bytes(&self) -> u64 {
        self.segments.values().flatten().map(|block| block.bytes().len() as u64).sum()
    }
}

/// A locked file that stays when it is dropped, unless it is empty.
struct Journal(NamedTempFile);

impl Journal {
    fn create(dir: &Path) -> io::Result<Self> {
        let mut builder = tempfile::Builder::new();
        let file = builder.prefix("").suffix(JOURNAL_ENDING).append(true).tempfile_in(dir)?;
        durable::try_lock(file.as_file())?;
        Ok(Self(file))
    }
}

impl Drop for Journal {
    fn drop(&mut self) {
        let is_empty = self.0.as_file().metadata().is_ok_and(|found| found.len() == 0);
        self.0.disable_cleanup(!is_empty);
    }
}

impl SegmentSpool {
    /// Returns the directory of a job's spool.
    pub(super) fn locate(job: &CaptureJob) -> PathBuf {
        job.backup_options.spool_dir.join(name_spool(&job.cluster, job.target.store.url()))
    }

    /// Opens the spool, and takes over the journals of captures that were killed.
    pub(super) fn open(dir: PathBuf) -> Result<Self, HistoryError> {
        let open = || {
            make_private_folder(&dir)?;
            for entry in fs::read_dir(&dir)? {
                let path = entry?.path();
                if path.to_string_lossy().ends_with(JOURNAL_ENDING) {
                    unless_gone(adopt_journal(&dir, &path))?;
                }
            }
            Journal::create(&dir)
        };
        let journal = match open() {
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
                ) =>
            {
                None
            }
            opened => Some(opened.map_err(HistoryError::of_spool(&dir))?),
        };
        let own = list_files(&dir)?.map(|(name, _)| name).collect();
        Ok(Self {
            dir,
            own: Arc::new(Mutex::new(own)),
            journal: Arc::new(Mutex::new(journal)),
            overflow: Arc::default(),
            leftovers: Arc::default(),
            disk_bytes: Arc::default(),
        })
    }

    pub(super) fn dir(&self) -> &Path {
        &self.dir
    }

    /// The size of the finished segments.
    pub(super) fn bytes(&self) -> u64 {
        self.disk_bytes.load(Ordering::Relaxed) + self.overflow().bytes()
    }

    /// Returns how many bytes the spool can hold now, given the configured limit.
    pub(super) fn capacity(&self, limit: u64) -> u64 {
        if self.uses_memory() {
            limit.min(self.disk_bytes.load(Ordering::Relaxed) + MEMORY_BYTES_MAX)
        } else {
            limit
        }
    }

    /// Returns true if some segments exist only in memory.
    pub(super) fn uses_memory(&self) -> bool {
        !self.overflow().segments.is_empty()
    }

    /// Returns the outcome of the last attempt to write a segment to the disk, once.
    pub(super) fn take_last_write(&self) -> Option<Result<(), HistoryError>> {
        let outcome = self.overflow().last_write.take()?;
        Some(outcome.map_err(HistoryError::of_spool(&self.dir)))
    }

    /// A failure only suspends the journal: the recorder still has the changes.
    pub(super) fn append_to_journal(&self, block: &Block) {
        let is_usable = !self.uses_memory() && !self.overflow().is_journal_broken;
        let append = |journal: &Journal| journal.0.as_file().write_all(block.bytes()).is_ok();
        let is_written = is_usable && self.journal().as_ref().is_some_and(append);
        self.overflow().is_journal_broken = !is_written;
    }

    /// Adds a finished segment, which has all that the journal has.
    pub(super) fn add(&self, blocks: Vec<Block>) {
        let name = SegmentName::of_blocks(&blocks).expect("there is a block");
        let bytes = Block::concat(&blocks);
        self.own().insert(name);
        let written = (!self.uses_memory()).then(|| {
            make_private_folder(&self.dir)?;
            durable::write(&segment_path(&self.dir, &name), &bytes)
        });
        if matches!(written, Some(Ok(()))) {
            self.disk_bytes.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        } else {
            self.overflow().segments.insert(name, blocks);
        }
        if written.is_some() {
            self.overflow().last_write = written;
        }
        self.clear_journal();
    }

    /// Takes over finished segments that are about to be moved into the folder.
    pub(super) fn take_over(&self, names: &[SegmentName]) {
        self.own().extend(names);
    }

    pub(super) fn clear_journal(&self) {
        let mut journal = self.journal();
        if journal.is_none() {
            *journal =
                make_private_folder(&self.dir).and_then(|()| Journal::create(&self.dir)).ok();
        }
        let is_cleared = journal.as_ref().is_some_and(|it| it.0.as_file().set_len(0).is_ok());
        self.overflow().is_journal_broken = !is_cleared;
    }

    /// The finished segments, the oldest first.
    pub(super) fn list(&self) -> Result<Vec<SegmentName>, HistoryError> {
        let own = list_files(&self.dir)?.filter(|(name, _)| self.own().contains(name));
        let (mut names, sizes): (Vec<_>, Vec<_>) = own.unzip();
        self.disk_bytes.store(sizes.iter().sum(), Ordering::Relaxed);
        names.extend(self.overflow().segments.keys());
        names.sort();
        Ok(names)
    }

    /// The sound blocks of a segment; none if another capture has uploaded it meanwhile.
    pub(super) fn read(&self, name: &SegmentName) -> Result<Vec<Block>, HistoryError> {
        if let Some(blocks) = self.overflow().segments.get(name) {
            return Ok(blocks.clone());
        }
        let bytes = unless_gone(fs::read(segment_path(&self.dir, name)))
            .map_err(HistoryError::of_spool(&self.dir))?;
        Ok(read_blocks(&bytes.into()).0)
    }

    /// Removes a segment, by moving it to `copy` if that is possible. A file that cannot be deleted
    /// is no longer listed, and is left to [`delete_leftovers`](Self::delete_leftovers).
    pub(super) fn remove(&self, name: &SegmentName, copy: Option<PathBuf>) {
        self.own().remove(name);
        if self.remove_from_memory(name) {
            return;
        }
        let path = segment_path(&self.dir, name);
        let bytes = path.metadata().map_or(0, |found| found.len());
        self.disk_bytes
            .fetch_sub(bytes.min(self.disk_bytes.load(Ordering::Relaxed)), Ordering::Relaxed);
        let is_moved = copy.is_some_and(|copy| fs::rename(&path, copy).is_ok());
        if !is_moved && delete_file(&path).is_err() {
            self.leftovers().push(path);
        }
    }

    /// Tries again to delete the files of removed segments, which the next capture would upload.
    pub(super) fn delete_leftovers(&self) -> Result<(), HistoryError> {
        let mut leftovers = self.leftovers();
        while let Some(path) = leftovers.last() {
            delete_file(path).map_err(HistoryError::of_spool(&self.dir))?;
            leftovers.pop();
        }
        Ok(())
    }

    /// Returns whether the segment was in memory.
    pub(super) fn remove_from_memory(&self, name: &SegmentName) -> bool {
        self.overflow().segments.remove(name).is_some()
    }

    fn own(&self) -> MutexGuard<'_, BTreeSet<SegmentName>> {
        self.own.lock().expect("nothing panics under this lock")
    }

    fn leftovers(&self) -> MutexGuard<'_, Vec<PathBuf>> {
        self.leftovers.lock().expect("nothing panics under this lock")
    }

    fn overflow(&self) -> MutexGuard<'_, Overflow> {
        self.overflow.lock().expect("nothing panics under this lock")
    }

    fn journal(&self) -> MutexGuard<'_, Option<Journal>> {
        self.journal.lock().expect("nothing panics under this lock")
    }
}

fn name_spool(cluster: &ClusterName, repository_url: &str) -> String {
    let repository = Sha256Digest::of(repository_url.as_bytes()).to_string();
    format!("lifeboat-history-{cluster}-{}", &repository[..12])
}

/// Lists the segments that captures have spooled for a repository, including the open ones. It
/// changes nothing, and omits what this user cannot read.
pub fn list_spooled(
    spool_dir: &Path,
    cluster: &ClusterName,
    repository_url: &str,
) -> Vec<SegmentName> {
    let name_journal = |path: PathBuf| {
        let is_journal = path.to_string_lossy().ends_with(JOURNAL_ENDING);
        let bytes = is_journal.then(|| fs::read(path).ok())??;
        SegmentName::of_blocks(&read_blocks(&bytes.into()).0)
    };
    let entries = fs::read_dir(spool_dir.join(name_spool(cluster, repository_url)));
    let entries = entries.into_iter().flatten().flatten();
    entries.filter_map(|it| parse_file_name(&it).or_else(|| name_journal(it.path()))).collect()
}

/// The finished segments of all captures, with their sizes.
fn list_files(dir: &Path) -> Result<impl Iterator<Item = (SegmentName, u64)>, HistoryError> {
    let entries = unless_gone(fs::read_dir(dir).map(Some)).map_err(HistoryError::of_spool(dir))?;
    let describe =
        |entry: fs::DirEntry| Some((parse_file_name(&entry)?, entry.metadata().ok()?.len()));
    Ok(entries.into_iter().flatten().flatten().filter_map(describe))
}

/// The folder may be in `/tmp`, where anybody could have put one with segments of their own making.
fn make_private_folder(dir: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    match dir.symlink_metadata()?.uid() == rustix::process::geteuid().as_raw() {
        true => Ok(()),
        false => Err(io::Error::other("it belongs to another user")),
    }
}

fn adopt_journal(dir: &Path, path: &Path) -> io::Result<()> {
    let journal = File::open(path)?;
    if durable::try_lock(&journal)? == LockOutcome::Busy {
        return Ok(());
    }
    let Some(name) = SegmentName::of_blocks(&read_blocks(&fs::read(path)?.into()).0) else {
        return fs::remove_file(path);
    };
    // Renaming needs no disk space. A torn last block is skipped when the segment is read.
    journal.sync_all()?;
    fs::rename(path, segment_path(dir, &name))
}

/// A read-only file system refuses to delete even a file that does not exist.
fn delete_file(path: &Path) -> io::Result<()> {
    unless_gone(path.symlink_metadata().and_then(|_| fs::remove_file(path)))
}

pub(super) fn segment_path(dir: &Path, name: &SegmentName) -> PathBuf {
    dir.join(name.to_string().replace('/', "_"))
}

pub(super) fn parse_file_name(entry: &fs::DirEntry) -> Option<SegmentName> {
    SegmentName::parse(&entry.file_name().to_str()?.replace('_', "/"))
}

pub(super) fn unless_gone<T: Default>(outcome: io::Result<T>) -> io::Result<T> {
    outcome.or_else(|error| {
        if error.kind() == io::ErrorKind::NotFound { Ok(T::default()) } else { Err(error) }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use codec::Encoding;
    use jiff::Timestamp;
    use repository::history::{AuthState, BlockIndex, TimelineStart};
    use units::Revision;

    fn seal_change(after: i64) -> Vec<Block> {
        let time = Timestamp::UNIX_EPOCH;
        let index = BlockIndex {
            timeline: TimelineStart::new(1, time, "a".into(), "a test".into()).id,
            after: Revision(after),
            times: vec![time],
            until: time,
            caught_up: time,
            fingerprint: 1,
            auth: AuthState::default(),
        };
        vec![Block::seal(&index, b"change", &Encoding::default()).unwrap()]
    }

    #[test]
    fn a_capture_takes_the_segments_of_another_only_at_its_start() {
        let folder = tempfile::tempdir().unwrap();
        let open = || SegmentSpool::open(folder.path().join("spool")).unwrap();
        let list = |spool: &SegmentSpool| {
            Vec::from_iter(spool.list().unwrap().iter().map(|name| name.revisions.after.0))
        };
        let (original, clone) = (open(), open());
        original.add(seal_change(10));
        clone.add(seal_change(20));
        assert_eq!([list(&original), list(&clone)], [[10], [20]]);
        drop(clone);
        assert_eq!(list(&open()), [10, 20]);
    }
}
