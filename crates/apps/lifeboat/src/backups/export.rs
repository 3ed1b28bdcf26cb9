//! `export`: a backup, a point of history, or what another tool has stored, as a snapshot file or
//! in the form that a Kubernetes distribution restores.

mod rewritten;

use super::{events::Show, restore::name_next_backup, show::plural};
use crate::{
    audit_trail,
    commands::findings::print_finding,
    context::{CommandContext, block_on},
    interrupt::Interrupt,
    output::{self, Format},
    report::{Exit, Failure},
    restore_args::print_alarm_notes,
    selection::selection,
    source_args::{OpenedSource, SourceArgs, is_point_in, report_choice, report_files},
};
use advice::Verb;
use backup::{
    Event, Watcher,
    fetch::FetchError,
    import::{HostArchive, LeftOut, find_backup_file},
    include::{UnpackedFiles, check_absent_or_empty},
};
use clap::builder::{PossibleValuesParser, TypedValueParser};
use export::{SourceFiles, StagedExport};
use hosts::platform::Platform;
use repository::{BackupId, ClusterName};
use snapshot::{Existing, Snapshot, Verified};
use source::{FilesOfPoint, RepositoryPoint, RequestedBump, ResolvedPoint};
use std::{
    io::{self, IsTerminal, Seek, Write},
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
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

    /// Bump the revision by N (auto: above any earlier one), mark earlier ones compacted and drop
    /// alarms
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
            return Err(Failure::usage(
                "refusing to write a snapshot to a terminal",
                "specify an output file, or redirect stdout",
            ));
        }
        let spool = context.spool_dir(self.spool_dir.as_ref())?;
        export::remove_leftovers(&spool);
        self.check_arguments()?;
        // Signals are not watched yet: a passphrase may be asked for, and no file has a name.
        let source =
            self.source_args.open_to_restore(context, self.from.as_deref(), spool.clone())?;
        let wants_files = self.include_to.is_some() || self.format.is_some_and(export::needs_files);
        let (point, files) = block_on(resolve_with_files(source, wants_files))?;
        self.refuse_point_as_file(point.in_repository())?;
        if let Some(SourceFiles::Backup(included)) = &files {
            // A format takes what is missing from `--files-from`, or fails.
            report_files(included, self.include_to.is_some());
        }
        if self.include_to.is_some() && files.is_none() {
            return Err(Failure::usage(
                "--include-to found no files: with --from, only a local k0s or OpenShift backup has any",
                "omit --include-to, or download the backup first",
            ));
        }
        if let Some(point) = point.in_repository() {
            audit_trail::begin_at_point("export", point);
        }
        self.write(context, point, files.as_ref(), &spool)
    }

    /// Without `--at`, a point in the place of the file would silently export the latest one.
    fn refuse_point_as_file(&self, latest: Option<&RepositoryPoint>) -> Result<(), Failure> {
        let out = self.file.to_string_lossy();
        if self.source_args.at.is_some() || !is_point_in(latest, &out)? {
            return Ok(());
        }
        let export = selection().render(&Verb::Export.with(["snapshot.db", "--at", &out]));
        Err(Failure::usage(
            format!("{out} is a restore point, but the argument of export is the output file"),
            format!("to export that point, run `{export}`; to name the file so, write ./{out}"),
        ))
    }

    /// Rejects what is known to fail before the source is read.
    fn check_arguments(&self) -> Result<(), Failure> {
        self.refuse_point_as_file(None)?;
        if !self.is_for_stdout() {
            self.target().check()?;
        } else if self.format.is_some() {
            return Err(Failure::usage(
                "--format cannot write to stdout",
                "specify an output path",
            ));
        }
        if let Some(root) = self.files_from.as_ref().filter(|root| !root.is_dir()) {
            let message = format!("--files-from {} is not a directory", root.display());
            return Err(Failure::usage(
                message,
                "specify the root of a host's file tree, such as /",
            ));
        }
        let Some(directory) = &self.include_to else { return Ok(()) };
        let (out, files) = (std::path::absolute(&self.file)?, std::path::absolute(directory)?);
        if out.starts_with(&files) || files.starts_with(&out) {
            let message = "the output and --include-to must not be inside each other";
            return Err(Failure::usage(
                message,
                "specify another directory for the included files",
            ));
        }
        Ok(check_absent_or_empty(directory).map_err(FetchError::from)?)
    }

    fn target(&self) -> export::ExportTarget<'_> {
        let existing = if self.force { Existing::Replace } else { Existing::Keep };
        export::ExportTarget { path: &self.file, format: self.format, existing }
    }

    fn is_for_stdout(&self) -> bool {
        self.file == Path::new("-")
    }

    fn write(
        &self,
        context: &CommandContext,
        point: ResolvedPoint,
        files: Option<&SourceFiles>,
        spool: &Path,
    ) -> Result<(), Failure> {
        let is_for_stdout = self.is_for_stdout();
        // Nothing that is written for stdout has a name, so a signal may end the process.
        let interrupt = if is_for_stdout { Interrupt::default() } else { Interrupt::watch()? };
        let chosen = point.in_repository().map(|point| point.chosen.clone());
        let manifest = chosen.as_ref().map(|chosen| &chosen.backup.manifest);
        let (cluster, id) = manifest.map(|it| (it.cluster.clone(), it.id)).unzip();
        let staging = if self.format.is_some() || self.bump_revision.is_some() {
            self.stage_rewritten(context, point, files, spool, &interrupt)
        } else {
            block_on(interrupt.cut_short(self.stage_unchanged(point, spool)))
        };
        let (snapshot, staged, mut rewritten) = staging.map_err(|failure| match &chosen {
            // With history, the damage may be in a segment, and that error has its own hint.
            Some(chosen) if chosen.replay.is_none() => name_next_backup(failure, chosen),
            _ => failure,
        })?;
        if interrupt.is_requested() {
            return Err(Failure::interrupted());
        }
        if let Some((files, dir)) = files.zip(self.include_to.as_deref()) {
            let unpacked = block_on(async { Ok(files.extract(spool, dir).await?) })?;
            unpacked.inspect(|unpacked| report_extracted(unpacked, dir));
        }
        if let Some(rewritten) = &mut rewritten {
            print_alarm_notes(rewritten.source.survey(), snapshot.database_bytes());
            rewritten.kops_backup = staged.commit()?;
        } else {
            staged.commit()?;
            if !snapshot.survey().alarms.is_empty() {
                warning!(
                    "the snapshot has an active alarm, so a cluster that etcd's tools \
                     restore from it rejects writes; pass --bump-revision 0 to export it without alarms"
                );
            }
        }
        let source = rewritten.as_ref().map_or(&snapshot, |rewritten| &rewritten.source);
        let report = ExportedJson {
            path: self.file.display().to_string(),
            cluster,
            name: id.map_or_else(|| source.path().display().to_string(), |id| id.to_string()),
            revision: snapshot.survey().revision(),
            bytes: snapshot.file_bytes(),
            sha256: snapshot.digests().file.to_string(),
            rewritten,
        };
        let text = report.render(context.format);
        if is_for_stdout { print_snapshot(&snapshot, &text) } else { output::print_result(&text) }
    }

    async fn stage_unchanged(&self, point: ResolvedPoint, spool: &Path) -> Result<Staged, Failure> {
        let (snapshot, staged) = if self.is_for_stdout() {
            (point.load(spool, show_reading).await?.verify(print_finding)?, StagedExport::default())
        } else {
            self.target().stage_unchanged(point, spool, show_reading, print_finding).await?
        };
        Ok((snapshot, staged, None))
    }
}

/// The exported snapshot, the files to commit (none for stdout), and how it was rewritten.
type Staged = (Snapshot<Verified>, StagedExport, Option<rewritten::RewrittenJson>);

/// Resolves the point, and finds its files if they are wanted.
async fn resolve_with_files(
    source: OpenedSource,
    are_wanted: bool,
) -> Result<(ResolvedPoint, Option<SourceFiles>), Failure> {
    let (path, identities) = source.local_backup().filter(|_| are_wanted).unzip();
    let file = path.and_then(|path| Some(find_backup_file(path).ok()?.0));
    let (identities, found) = (identities.cloned(), Arc::new(OnceLock::new()));
    let watching = source.resolve_watched(|| watch_for_archive(file, found.clone()));
    let (point, identity_failure) = watching.await?;
    identity_failure.map_or(Ok(()), Err)?;
    let mut files = found.get().cloned().zip(identities).map(|(archive, identities)| {
        let on_skipped = |skipped: &LeftOut| warning!("{skipped}");
        SourceFiles::Archive { archive, identities, on_skipped }
    });
    if let ResolvedPoint::Repository(point) = &point {
        report_choice(point);
        if are_wanted {
            let included = FilesOfPoint::choose(point, true, advise_other_files).await?;
            files = Some(SourceFiles::Backup(Box::new(included)));
        }
    }
    Ok((point, files))
}

fn advise_other_files(id: BackupId) -> String {
    let export = Verb::Export.with(["unused.db", "--at", &id.to_string(), "--include-to", "DIR"]);
    let command = selection().render(&export);
    format!("to use them, extract them with `{command}`, then pass --files-from DIR")
}

/// Shows the progress of reading `file`, but keeps its archive instead of reporting it as unused.
fn watch_for_archive(file: Option<PathBuf>, found: Arc<OnceLock<HostArchive>>) -> Watcher {
    let show = show_reading(0);
    Watcher::new(move |event| {
        if let (Event::LeftOut(left), Some(file)) = (&event, &file)
            && let Some(archive) = HostArchive::recognize(file, left)
        {
            found.get_or_init(|| archive);
        } else {
            show.tell(event);
        }
    })
}

fn show_reading(bytes: u64) -> Watcher {
    Show::reading(bytes).watcher()
}

fn print_snapshot(snapshot: &Snapshot<Verified>, report: &str) -> Result<(), Failure> {
    let help = "check the pipe or file that stdout is redirected to; the output is incomplete";
    let (mut file, mut stdout) = (snapshot.try_clone_file()?, io::stdout().lock());
    file.rewind()?;
    io::copy(&mut file, &mut stdout).and_then(|_| stdout.flush()).map_err(|error| {
        Failure::caused(Exit::Failed, "cannot write the snapshot to stdout", &error, help)
    })?;
    info_line!("{}", report.trim_end());
    Ok(())
}

pub(super) fn report_extracted(unpacked: &UnpackedFiles, directory: &Path) {
    for (link, target) in &unpacked.links_left_out {
        info_line!("note: skipped the link {} to {}", link.display(), target.display());
    }
    let (files, directory) = (unpacked.files, directory.display());
    info_line!("extracted {files} included file{} into {directory}", plural(files));
}
