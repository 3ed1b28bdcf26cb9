//! Segments on the local disk, on their way to the store. They are encrypted as they will be there.
//!
//! The segment that is still open is appended to a journal in small blocks, which is itself a segment if its capture is killed.
//! Captures of one cluster and repository share the folder: each locks its own journal, and any may upload a finished segment.

use super::CaptureJob;
use crate::HistoryError;
use durable::LockOutcome;
use repository::history::{Block, SegmentName, read_blocks};
use snapshot::Sha256Digest;
use std::{
    fs::{self, DirBuilder, File},
    io::{self, Write},
    os::unix::fs::{DirBuilderExt, MetadataExt},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};
use tempfile::NamedTempFile;

const JOURNAL_ENDING: &str = ".journal";

/// The spool of one capture. Cheap to clone.
#[derive(Clone)]
pub(super) struct SegmentSpool {
    dir: PathBuf,
    journal: Arc<Journal>,
    bytes: Arc<AtomicU64>,
}

/// A locked file that stays when it is dropped, unless it is empty.
struct Journal(NamedTempFile);

impl Drop for Journal {
    fn drop(&mut self) {
        let is_empty = self.0.as_file().metadata().is_ok_and(|found| found.len() == 0);
        self.0.disable_cleanup(!is_empty);
    }
}

impl SegmentSpool {
    /// Opens the spool, and takes over the journals of captures that were killed.
    pub(super) fn open(job: &CaptureJob) -> Result<Self, HistoryError> {
        let repository = Sha256Digest::of(job.target.store.url().as_bytes()).to_string();
        let dir = job.backup_options.spool_dir.join(format!(
            "lifeboat-history-{}-{}",
            job.cluster,
            &repository[..12]
        ));
        let open = || {
            make_private_folder(&dir)?;
            for entry in fs::read_dir(&dir)? {
                let path = entry?.path();
                if path.to_string_lossy().ends_with(JOURNAL_ENDING) {
                    unless_gone(adopt_journal(&dir, &path))?;
                }
            }
            let journal = tempfile::Builder::new()
                .prefix("")
                .suffix(JOURNAL_ENDING)
                .append(true)
                .tempfile_in(&dir)?;
            durable::try_lock(journal.as_file())?;
            Ok(Self {
                dir: dir.clone(),
                journal: Arc::new(Journal(journal)),
                bytes: Arc::default(),
            })
        };
        open().map_err(HistoryError::of_spool(&dir))
    }

    pub(super) fn dir(&self) -> &Path {
        &self.dir
    }

    /// The size of the finished segments.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    pub(super) fn append_to_journal(&self, block: &Block) -> Result<(), HistoryError> {
        self.journal.0.as_file().write_all(block.bytes()).map_err(HistoryError::of_spool(&self.dir))
    }

    /// Adds a finished segment, which has all that the journal has.
    pub(super) fn add(&self, block: Block) -> Result<(), HistoryError> {
        let bytes = block.bytes().len() as u64;
        make_private_folder(&self.dir)
            .and_then(|()| write_segment(&self.dir, &[block]))
            .map_err(HistoryError::of_spool(&self.dir))?;
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.clear_journal()
    }

    pub(super) fn clear_journal(&self) -> Result<(), HistoryError> {
        self.journal.0.as_file().set_len(0).map_err(HistoryError::of_spool(&self.dir))
    }

    /// The finished segments, the oldest first.
    pub(super) fn list(&self) -> Result<Vec<SegmentName>, HistoryError> {
        let entries = fs::read_dir(&self.dir).map_err(HistoryError::of_spool(&self.dir))?;
        let describe = |entry: fs::DirEntry| {
            Some((
                SegmentName::parse(&entry.file_name().to_str()?.replace('_', "/"))?,
                entry.metadata().ok()?.len(),
            ))
        };
        let (mut names, sizes): (Vec<_>, Vec<_>) = entries.flatten().filter_map(describe).unzip();
        self.bytes.store(sizes.iter().sum(), Ordering::Relaxed);
        names.sort();
        Ok(names)
    }

    /// The sound blocks of a segment; none if another capture has uploaded it meanwhile.
    pub(super) fn read(&self, name: &SegmentName) -> Result<Vec<Block>, HistoryError> {
        let bytes = unless_gone(fs::read(segment_path(&self.dir, name)))
            .map_err(HistoryError::of_spool(&self.dir))?;
        Ok(read_blocks(&bytes.into()).0)
    }

    pub(super) fn remove(&self, name: &SegmentName) -> Result<(), HistoryError> {
        let path = segment_path(&self.dir, name);
        let removed =
            path.metadata().and_then(|found| fs::remove_file(&path).map(|()| found.len()));
        let bytes = unless_gone(removed).map_err(HistoryError::of_spool(&self.dir))?;
        self.bytes.fetch_sub(bytes.min(self.bytes()), Ordering::Relaxed);
        Ok(())
    }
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
    write_segment(dir, &read_blocks(&fs::read(path)?.into()).0)?;
    fs::remove_file(path)
}

fn write_segment(dir: &Path, blocks: &[Block]) -> io::Result<()> {
    SegmentName::of_blocks(blocks)
        .map_or(Ok(()), |name| durable::write(&segment_path(dir, &name), &Block::concat(blocks)))
}

fn segment_path(dir: &Path, name: &SegmentName) -> PathBuf {
    dir.join(name.to_string().replace('/', "_"))
}

fn unless_gone<T: Default>(outcome: io::Result<T>) -> io::Result<T> {
    outcome.or_else(|error| {
        if error.kind() == io::ErrorKind::NotFound { Ok(T::default()) } else { Err(error) }
    })
}
