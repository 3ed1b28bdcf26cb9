//! The FILE that a `snapshot` command reads, which may be compressed or in an archive.

use crate::context::flags;
use crate::{
    context::{CommandContext, block_on},
    report::Failure,
};
use backup::{
    Watcher,
    fetch::{FetchError, From as FetchFrom, fetch},
    import::is_wrapped,
};
use snapshot::{Fetched, Snapshot};
use std::path::{Path, PathBuf};

/// What it takes to get a snapshot out of its wrapping.
#[derive(Debug, clap::Args)]
#[command(args(flags::keys()))]
pub(super) struct UnpackArgs {
    /// Where to decompress FILE [default: $TMPDIR; for a restore, next to the data directories]
    #[arg(long, value_name = "DIR")]
    spool_dir: Option<PathBuf>,
}

impl UnpackArgs {
    /// Opens a snapshot in place, or unpacks it into a nameless file in the folder for temporary files.
    pub(super) fn open_snapshot(
        &self,
        context: &CommandContext,
        file: &Path,
    ) -> Result<Snapshot<Fetched>, Failure> {
        self.open_snapshot_in(context, file, &settings::spool_folder(None))
    }

    /// The same with another default for that folder.
    pub(super) fn open_snapshot_in(
        &self,
        context: &CommandContext,
        file: &Path,
        default_spool: &Path,
    ) -> Result<Snapshot<Fetched>, Failure> {
        // This refuses folders and pipes, and a database that is in use.
        let snapshot = Snapshot::open(file)?;
        if !is_wrapped(file).map_err(FetchError::from)? {
            return Ok(snapshot);
        }
        let spool = self.spool_dir.as_deref().unwrap_or(default_spool);
        let (from, identities) = (FetchFrom::File(file.to_owned()), context.keys.read()?);
        block_on(async { Ok(fetch(&from, &identities, spool, &Watcher::new(|_| {})).await?) })
    }
}
