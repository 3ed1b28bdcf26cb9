//! A snapshot with a bumped revision, for restore tools that cannot bump it themselves.

use crate::{
    ahead::raised,
    database::{self, Rewrite},
    error::RestoreError,
    execute::built_at,
    staging::io_error,
};
use snapshot::{DigestRule, Snapshot, SnapshotError, Verified};
use std::{
    fs::File,
    io::{BufWriter, Write},
    ops::ControlFlow,
    os::unix::fs::FileExt,
    path::Path,
};

/// Writes `source` to the empty `file` with its revision bumped by `bump` and marked compacted,
/// without alarms, and with a new checksum. Returns the result, read back and verified.
///
/// Members and raft state are kept. A bump of 0 keeps the revision. Errors call the file `path`.
pub fn bump_snapshot(
    source: &Snapshot<Verified>,
    bump: u64,
    (file, path): (&File, &Path),
    is_interrupted: &dyn Fn() -> bool,
) -> Result<Snapshot<Verified>, RestoreError> {
    let revision = raised(source.survey().revision(), bump)?;
    let rewrite = Rewrite {
        cluster: None,
        bump_to: (bump > 0).then_some(revision.0),
        origin: None,
        intent: etcd_schema::RestoreIntent::default(),
    };
    let on_bytes =
        |_| if is_interrupted() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) };
    let mut output = BufWriter::with_capacity(1 << 20, file);
    let database = database::build(&source.db(), &rewrite, &mut output, &on_bytes)
        .map_err(|error| built_at(path, error))?;
    output.flush().map_err(io_error("write", path))?;

    let fault = |what: String| RestoreError::SelfCheck { path: path.to_owned(), what };
    let unreadable = |error: SnapshotError| fault(error.to_string());
    let open = || Snapshot::of_file(path, file).map_err(unreadable);
    let digests = open()?.digests_with_trailer().map_err(unreadable)?;
    file.write_all_at(&digests.database.0, database.built.size).map_err(io_error("write", path))?;
    let written = open()?.with_digests(digests);
    let written = written.verify(DigestRule::Required, &mut drop).map_err(unreadable)?;
    let survey = written.survey();
    if (survey.status_hash, survey.revision()) != (database.status_hash, revision) {
        return Err(fault("its hash or revision differs".to_owned()));
    }
    Ok(written)
}
