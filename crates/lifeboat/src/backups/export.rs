//! `export`: a backup, a point of history, or what another tool has stored, as a snapshot file or
//! in the form that a Kubernetes distribution restores.

mod files;
mod rewritten;

use super::{args::spool_dir, encoding::usage, events::Show, included::report_extracted};
use crate::{
    commands::findings::print_finding,
    context::CommandContext,
    interrupt::Interrupt,
    output::{self, Format},
    report::{Exit, Failure},
    source_args::SourceArgs,
};
use backup::{fetch::FetchError, include::check_absent_or_empty};
use clap::builder::{PossibleValuesParser, TypedValueParser};
use files::SourceFiles;
use hosts::platform::Platform;
use repository::ClusterName;
use restore::Room;
use snapshot::{Existing, PartFile, Snapshot, Verified};
use source::{LoadedPoint, RequestedBump, ResolvedPoint};
use std::{
    io::{self, IsTerminal, Seek, Write},
    path::{Path, PathBuf},
};

/// Export a backup or a point in time as a snapshot file
///
/// The result is a plain snapshot that etcdutl can read. It is verified before
/// it is renamed to OUT or written to stdout. With --format, OUT is the file,
/// archive or directory that a Kubernetes distribution's restore expects.
///
/// Example:
///   lifeboat export snapshot.db --repo s3://backups/etcd --identity identity.txt
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct ExportArgs {
    /// Output file or directory, or `-` for stdout (not with --format)
    #[arg(value_name = "OUT")]
    file: PathBuf,

    /// Write for this distribution's restore
    #[arg(id = "distribution", long = "format", value_name = "NAME", value_parser = format_parser())]
    format: Option<Platform>,

    /// Bump the revision by N (auto: 1000000000), mark earlier ones compacted and drop alarms
    /// [default: auto with --format, else off]
    #[arg(long, value_name = "N|auto")]
    bump_revision: Option<RequestedBump>,

    /// Extract the backup's included files to this new or empty directory
    #[arg(long, value_name = "DIR", conflicts_with = "member_dir")]
    include_to: Option<PathBuf>,

    /// Take files that the backup lacks from a host's file tree, such as `/`
    #[arg(long, value_name = "ROOT", requires = "distribution")]
    files_from: Option<PathBuf>,

    /// Read another tool's backup (file, directory or URL) instead of a repository
    #[arg(id = "source", long = "from", value_name = "SOURCE", conflicts_with_all = ["repo", "cluster"])]
    from: Option<String>,

    /// Overwrite OUT; a directory only if it holds just an earlier export
    #[arg(long)]
    force: bool,

    /// Temporary directory [default: $TMPDIR] [env: LIFEBOAT_SPOOL_DIR]
    #[arg(long, value_name = "DIR")]
    spool_dir: Option<PathBuf>,

    #[command(flatten)]
    source_args: SourceArgs,
}

fn format_parser() -> impl TypedValueParser<Value = Platform> {
    PossibleValuesParser::new(export::formats().map(Platform::id))
        .map(|name| Platform::by_name(&name).expect("only the names of platforms are possible"))
}

#[derive(serde::Serialize)]
struct ExportedJson {
    path: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    cluster: Option<ClusterName>,
    /// The backup that it is or begins with, or what another tool has stored.
    name: String,
    revision: units::Revision,
    bytes: u64,
    sha256: String,
    #[serde(flatten)]
    rewritten: Option<rewritten::RewrittenJson>,
}

impl ExportedJson {
    fn render(&self, format: Format) -> String {
        if format == Format::Json {
            return output::to_json_line(self);
        }
        let Self { path, cluster, name, revision, bytes, rewritten, .. } = self;
        let of_cluster =
            cluster.as_ref().map(|cluster| format!(" of {cluster}")).unwrap_or_default();
        let (bumped, next_step) =
            rewritten.as_ref().map(|rewritten| rewritten.describe(*revision)).unwrap_or_default();
        format!(
            "exported {name}{of_cluster} to {path}: revision {revision}{bumped}, {}\n{next_step}",
            output::humanize_bytes(*bytes)
        )
    }
}

impl ExportArgs {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        if self.is_for_stdout() && io::stdout().is_terminal() {
            return Err(usage(
                "refusing to write a snapshot to a terminal",
                "specify an output file, or redirect stdout",
            ));
        }
        let spool = spool_dir(self.spool_dir.as_ref(), &self.source_args.repository)?;
        export::remove_leftovers(&spool);
        self.check_arguments()?;
        // Signals are not watched yet: a passphrase may be asked for, and no file has a name.
        let source = self.source_args.open(self.from.as_deref(), spool.clone())?;
        let wants_files = self.include_to.is_some() || self.format.is_some_and(export::needs_files);
        let (point, files) = context.block_on(SourceFiles::resolve(source, wants_files, &spool))?;
        if self.include_to.is_some() && files.is_none() {
            return Err(usage(
                "--include-to found no files: with --from, only a local k0s or OpenShift backup has any",
                "omit --include-to, or download the backup first",
            ));
        }
        if self.format.is_some() || self.bump_revision.is_some() {
            self.write_rewritten(context, point, files.as_ref(), &spool)
        } else {
            self.write_snapshot(context, point, files.as_ref(), &spool)
        }
    }

    /// Rejects what is known to fail before the source is read.
    fn check_arguments(&self) -> Result<(), Failure> {
        if !self.is_for_stdout() {
            self.target().check()?;
        } else if self.format.is_some() {
            return Err(usage("--format cannot write to stdout", "specify an output path"));
        }
        if let Some(root) = self.files_from.as_ref().filter(|root| !root.is_dir()) {
            let message = format!("--files-from {} is not a directory", root.display());
            return Err(usage(message, "specify the root of a host's file tree, such as /"));
        }
        let Some(directory) = &self.include_to else { return Ok(()) };
        let (out, files) = (std::path::absolute(&self.file)?, std::path::absolute(directory)?);
        if out.starts_with(&files) || files.starts_with(&out) {
            let message = "the output and --include-to must not be inside each other";
            return Err(usage(message, "specify another directory for the included files"));
        }
        Ok(check_absent_or_empty(directory).map_err(FetchError::from)?)
    }

    fn target(&self) -> export::ExportTarget<'_> {
        let existing = self.existing_file_rule();
        export::ExportTarget { path: &self.file, format: self.format, existing }
    }

    fn extract_files(
        &self,
        context: &CommandContext,
        files: Option<&SourceFiles>,
    ) -> Result<(), Failure> {
        if let Some((files, directory)) = files.zip(self.include_to.as_deref()) {
            files.extract(context, directory)?.inspect(|it| report_extracted(it, directory));
        }
        Ok(())
    }

    fn is_for_stdout(&self) -> bool {
        self.file == Path::new("-")
    }

    fn existing_file_rule(&self) -> Existing {
        if self.force { Existing::Replace } else { Existing::Keep }
    }

    fn write_snapshot(
        &self,
        context: &CommandContext,
        point: ResolvedPoint,
        files: Option<&SourceFiles>,
        spool: &Path,
    ) -> Result<(), Failure> {
        if self.is_for_stdout() {
            // The copy in the spool has no name, so a signal may end the process at any time.
            let (snapshot, report) = self.verify(context.block_on(load(point, spool))?)?;
            self.extract_files(context, files)?;
            return print_snapshot(&snapshot, &report.render(context.format));
        }
        let interrupt = Interrupt::watch()?;
        let part = PartFile::create(&self.file, self.existing_file_rule())?;
        let (loaded, is_in_place) = context.block_on(interrupt.cut_short(async {
            if let Some(point) = point.in_repository() {
                let room = Room::require(&self.file, point.chosen.estimate_bytes())?;
                if !point.chosen.replays_changes() {
                    let watcher = Show::reading(point.chosen.backup.manifest.db.bytes).watcher();
                    return Ok((point.fetch_into(part.file(), &room.path, watcher).await?, true));
                }
            }
            Ok((load(point, spool).await?, false))
        }))?;
        let (snapshot, report) = self.verify(loaded)?;
        if !is_in_place {
            Room::require(&self.file, snapshot.file_bytes())?;
            copy_snapshot(
                &snapshot,
                part.file(),
                &self.file.to_string_lossy(),
                "free up disk space, and check the disk",
            )?;
        }
        if interrupt.is_requested() {
            return Err(Failure::interrupted());
        }
        self.extract_files(context, files)?;
        part.commit()?;
        output::print_result(&report.render(context.format))
    }

    /// Returns the snapshot, and what to print when it is written.
    fn verify(&self, point: LoadedPoint) -> Result<(Snapshot<Verified>, ExportedJson), Failure> {
        let (cluster, name) = identify(&point);
        let snapshot = point.verify(print_finding)?;
        let report = self.describe(&snapshot, cluster, name);
        Ok((snapshot, report))
    }

    fn describe(
        &self,
        snapshot: &Snapshot<Verified>,
        cluster: Option<ClusterName>,
        name: String,
    ) -> ExportedJson {
        ExportedJson {
            path: self.file.display().to_string(),
            cluster,
            name,
            revision: snapshot.survey().revision(),
            bytes: snapshot.file_bytes(),
            sha256: snapshot.digests().file.to_string(),
            rewritten: None,
        }
    }
}

async fn load(point: ResolvedPoint, spool: &Path) -> Result<LoadedPoint, Failure> {
    Ok(point.load(spool, |bytes| Show::reading(bytes).watcher()).await?)
}

/// Returns the cluster and the name of the backup, or else the path of the file.
fn identify(point: &LoadedPoint) -> (Option<ClusterName>, String) {
    match point.in_repository().map(|point| &point.chosen.backup.manifest) {
        Some(manifest) => (Some(manifest.cluster.clone()), manifest.id.to_string()),
        None => (None, point.snapshot.path().display().to_string()),
    }
}

fn print_snapshot(snapshot: &Snapshot<Verified>, report: &str) -> Result<(), Failure> {
    let help = "check the pipe or file that stdout is redirected to; the output is incomplete";
    copy_snapshot(snapshot, io::stdout().lock(), "stdout", help)?;
    info_line!("{}", report.trim_end());
    Ok(())
}

fn copy_snapshot(
    snapshot: &Snapshot<Verified>,
    mut to: impl Write,
    place: &str,
    help: &str,
) -> Result<(), Failure> {
    let mut file = snapshot.try_clone_file()?;
    file.rewind()?;
    io::copy(&mut file, &mut to).and_then(|_| to.flush()).map_err(|error| {
        Failure::caused(Exit::Failed, format!("cannot write the snapshot to {place}"), &error, help)
    })
}
