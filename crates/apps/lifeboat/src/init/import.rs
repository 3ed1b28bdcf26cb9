//! Runs `init --import`, and reports what became of each file.

use crate::{
    interrupt::Interrupt,
    report::{Exit, Failure},
};
use backup::{Event, Watcher};
use serde::Serialize;
use setup::{ImportOutcome, SnapshotImport};
use std::path::Path;

/// The outcome of an import. It is part of `init`'s JSON output.
#[derive(Default, Serialize)]
pub(super) struct ImportSummary {
    /// Includes the files that an earlier run has imported.
    imported: Vec<ImportedFile>,
    skipped: Vec<SkippedFile>,
    /// Whether this run has stored any.
    #[serde(skip)]
    pub(super) has_stored: bool,
    #[serde(skip)]
    failure: Option<Failure>,
}

#[derive(Serialize)]
struct ImportedFile {
    file: String,
    name: String,
}

#[derive(Serialize)]
struct SkippedFile {
    file: String,
    reason: String,
}

impl ImportSummary {
    pub(super) async fn run(import: &SnapshotImport, interrupt: &Interrupt) -> Self {
        let watcher = Watcher::new(|event| {
            if let Event::NotImported(left_out) = event {
                warning!("{left_out}");
            }
        });
        let mut summary = Self::default();
        let mut record = |path: &Path, outcome| summary.record(path, outcome);
        if let Err(error) = import.run(&watcher, Box::pin(interrupt.wait()), &mut record).await {
            summary.failure = Some(error.into());
        }
        let (imported, skipped) = (summary.imported.len(), summary.skipped.len());
        info_line!(
            "files imported, now or earlier: {imported}; skipped: {skipped}; see `lifeboat list`\n"
        );
        summary
    }

    fn record(&mut self, path: &Path, outcome: ImportOutcome) {
        let file = path.display().to_string();
        self.has_stored |= matches!(outcome, ImportOutcome::Imported(_));
        match &outcome {
            ImportOutcome::Imported(id) | ImportOutcome::AlreadyStored(id) => {
                info_line!("{file}: {outcome}");
                self.imported.push(ImportedFile { file, name: id.to_string() });
            }
            ImportOutcome::Skipped(_) | ImportOutcome::Failed(_) => {
                self.skipped.push(SkippedFile { file, reason: outcome.to_string() });
            }
        }
        if let ImportOutcome::Failed(error) = outcome {
            self.failure.get_or_insert(Failure { exit: Exit::Failed, ..Failure::from(*error) });
        }
    }

    /// Names the skipped files, and fails if a file that may be a snapshot was not imported.
    pub(super) fn finish(self) -> Result<(), Failure> {
        for skipped in &self.skipped {
            warning!("not imported: {}", skipped.reason);
        }
        let Some(failure) = self.failure else { return Ok(()) };
        stderr_line!(
            "note: the setup is complete, but the import is not; once the error below is corrected, run the same command again"
        );
        Err(failure)
    }
}
