//! An export with `--format` or `--bump-revision`, for which the database is rewritten.

use super::{ExportArgs, ExportedJson, SourceFiles, identify, load, print_snapshot};
use crate::{
    commands::findings::print_finding,
    context::CommandContext,
    interrupt::Interrupt,
    output,
    report::Failure,
    restore_args::print_alarm_notes,
    revision_bump::{check_bump, find_live_floor},
};
use backup::scratch::Scratch;
use export::{DistributionFiles, ExportContent, FileTree};
use hosts::platform::Platform;
use source::{RequestedBump, ResolvedPoint};
use std::path::Path;
use units::Revision;

#[derive(serde::Serialize)]
pub(super) struct RewrittenJson {
    /// The revision before the bump.
    source_revision: Revision,
    #[serde(skip_serializing_if = "Option::is_none")]
    format: Option<&'static str>,
    warnings: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    kops_backup: Option<String>,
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
    pub(super) fn write_rewritten(
        &self,
        context: &CommandContext,
        point: ResolvedPoint,
        included: Option<&SourceFiles>,
        spool_dir: &Path,
    ) -> Result<(), Failure> {
        // Nothing that is written for stdout has a name, so a signal may end the process.
        let interrupt =
            if self.is_for_stdout() { Interrupt::default() } else { Interrupt::watch()? };
        let (mut files, _scratch) = self.find_files(context, included, spool_dir)?;
        let point = context.block_on(interrupt.cut_short(load(point, spool_dir)))?;
        let bump = point.bump(self.bump_revision.map(RequestedBump::amount));
        let etcd_version = point.in_repository().and_then(|point| point.etcd_version.clone());
        let (floor, (cluster, name)) = (point.floor(), identify(&point));
        let source = point.verify(print_finding)?;
        let config = self.source_args.repository.config.as_deref();
        let floor = floor.max(find_live_floor(context, config, cluster.as_ref())?);
        let revision = source.survey().revision();
        let bump = check_bump(self.bump_revision, floor, revision, bump).unwrap_or(bump);
        if let Some(format) = self.format {
            // The token may have been rotated between the base backup and a point in history.
            let mut scratch = None;
            files.select_token(format, &source, || {
                let next = included?.extract_next_tree(context, spool_dir, &mut scratch);
                next.inspect_err(Failure::warn).ok()?
            })?;
        }
        files.origins.iter().for_each(|origin| info_line!("using {origin}"));
        files.warnings.iter().for_each(|warning| stderr_line!("warning: {warning}"));
        let content = ExportContent {
            source: &source,
            bump,
            files: &files,
            etcd_version: etcd_version.as_deref(),
            spool_dir,
            is_interrupted: &|| interrupt.is_requested(),
        };
        let (snapshot, staged) = match self.is_for_stdout() {
            true => (content.write_to_spool()?, None),
            false => self.target().stage(&content).map(|(bumped, it)| (bumped, Some(it)))?,
        };
        if interrupt.is_requested() {
            return Err(Failure::interrupted());
        }
        self.extract_files(context, included)?;
        print_alarm_notes(source.survey(), snapshot.database_bytes());
        let rewritten = RewrittenJson {
            source_revision: source.survey().revision(),
            format: self.format.map(Platform::id),
            warnings: files.warnings.clone(),
            kops_backup: staged.map(|staged| staged.commit()).transpose()?.flatten(),
        };
        let described = self.describe(&snapshot, cluster, name);
        let report =
            ExportedJson { rewritten: Some(rewritten), ..described }.render(context.format);
        match self.is_for_stdout() {
            true => print_snapshot(&snapshot, &report),
            false => output::print_result(&report),
        }
    }

    /// Finds the files that the format needs. Those of the backup exist as long as the directory.
    fn find_files(
        &self,
        context: &CommandContext,
        included: Option<&SourceFiles>,
        spool_dir: &Path,
    ) -> Result<(DistributionFiles, Option<Scratch>), Failure> {
        let Some(format) = self.format else { return Ok(Default::default()) };
        let (mut trees, mut scratch) = (Vec::new(), None);
        if let Some(included) = included.filter(|_| export::needs_files(format)) {
            trees.extend(included.extract_tree(context, spool_dir, &mut scratch)?);
        }
        trees.extend(self.files_from.as_deref().map(FileTree::of_host));
        Ok((DistributionFiles::find(format, &trees)?, scratch))
    }
}
