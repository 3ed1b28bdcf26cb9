//! An export with `--format` or `--bump-revision`, for which the database is rewritten.

use super::{ExportArgs, Staged, show_reading};
use crate::{
    commands::findings::print_finding,
    context::{CommandContext, block_on},
    interrupt::Interrupt,
    report::Failure,
    revision_bump::{choose_bump, find_live_floor},
};
use export::{DistributionFiles, ExportContent, SourceFiles, StagedExport};
use hosts::platform::Platform;
use snapshot::{Snapshot, Verified};
use source::{RequestedBump, ResolvedPoint};
use std::path::Path;
use units::Revision;

#[derive(serde::Serialize)]
pub(super) struct RewrittenJson {
    #[serde(skip)]
    pub(super) source: Snapshot<Verified>,
    /// The revision before the bump.
    source_revision: Revision,
    #[serde(skip_serializing_if = "Option::is_none")]
    format: Option<&'static str>,
    warnings: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) kops_backup: Option<String>,
}

impl RewrittenJson {
    /// Returns the text that follows the revision, and the lines with the next step.
    pub(super) fn describe(&self, revision: Revision) -> (String, String) {
        let bumped = (revision != self.source_revision)
            .then(|| format!(" (bumped from {})", self.source_revision));
        let name = self.kops_backup.as_ref().map(|name| format!("the kOps backup is {name}\n"));
        let next_step = self.format.map(|format| {
            format!(
                "{}next: print the restore procedure with `lifeboat recover plan --platform {format} --backup BACKUP --discover HOST,…`\n",
                name.unwrap_or_default()
            )
        });
        (bumped.unwrap_or_default(), next_step.unwrap_or_default())
    }
}

impl ExportArgs {
    pub(super) fn stage_rewritten(
        &self,
        context: &CommandContext,
        point: ResolvedPoint,
        included: Option<&SourceFiles>,
        spool_dir: &Path,
        interrupt: &Interrupt,
    ) -> Result<Staged, Failure> {
        let host_root = self.files_from.as_deref();
        let finding = DistributionFiles::find(self.format, included, host_root, spool_dir);
        let mut files = block_on(async { Ok(finding.await?) })?;
        let loading = async { Ok(point.load(spool_dir, show_reading).await?) };
        let point = block_on(interrupt.cut_short(loading))?;
        let bump = point.bump(self.bump_revision.map(RequestedBump::amount));
        let etcd_version = point.in_repository().and_then(|point| point.etcd_version.clone());
        let cluster = point.in_repository().map(|it| it.chosen.backup.manifest.cluster.clone());
        let floor = point.floor();
        let source = point.verify(print_finding)?;

        let floor = floor.max(find_live_floor(&context.with_cluster(cluster.as_ref())));
        let revision = source.survey().revision();
        let bump = choose_bump(self.bump_revision.unwrap_or_default(), floor, revision, bump)?;
        let warn = |error: export::ExportError| Failure::from(error).warn();
        let selecting = files.select_token(self.format, &source, included, spool_dir, warn);
        block_on(async { Ok(selecting.await?) })?;
        files.origins.iter().for_each(|origin| info_line!("using {origin}"));
        files.notes.iter().for_each(|note| stderr_line!("note: {note}"));
        files.warnings.iter().for_each(|warning| warning!("{warning}"));
        let content = ExportContent {
            source: &source,
            bump,
            files: &files,
            etcd_version: etcd_version.as_deref(),
            spool_dir,
            is_interrupted: &|| interrupt.is_requested(),
        };
        let (snapshot, staged) = if self.is_for_stdout() {
            (content.write_to_spool()?, StagedExport::default())
        } else {
            self.target().stage(&content)?
        };
        let rewritten = RewrittenJson {
            source,
            source_revision: revision,
            format: self.format.map(Platform::id),
            warnings: [files.warnings, files.notes].concat(),
            kops_backup: None,
        };
        Ok((snapshot, staged, Some(rewritten)))
    }
}
