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
    revision_bump::RevisionBump,
    source_args::SourceArgs,
};
use backup::{
    fetch::{FetchError, fetch_backup_into},
    include::check_absent_or_empty,
};
use clap::builder::{PossibleValuesParser, TypedValueParser};
use files::SourceFiles;
use recover::platform::Platform;
use repository::ClusterName;
use restore::Room;
use snapshot::{DigestRule, Existing, Fetched, PartFile, Snapshot, Verified};
use source::{LoadedPoint, RepositoryPoint, ResolvedPoint};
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
    bump_revision: Option<RevisionBump>,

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

/// A snapshot that is still to be proved.
struct FetchedExport {
    snapshot: Snapshot<Fetched>,
    rule: DigestRule,
    cluster: Option<ClusterName>,
    name: String,
    /// Whether it was decoded right into the file that is to be written.
    is_in_place: bool,
}

impl From<LoadedPoint> for FetchedExport {
    fn from(point: LoadedPoint) -> Self {
        Self {
            name: point.snapshot.path().display().to_string(),
            snapshot: point.snapshot,
            rule: point.rule,
            cluster: None,
            is_in_place: false,
        }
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
        let files = files.as_ref();
        match point {
            _ if self.format.is_some() || self.bump_revision.is_some() => {
                self.write_rewritten(context, point, files, &spool)
            }
            ResolvedPoint::Repository(point) => self
                .write_snapshot(context, files, async |part| self.fetch_point(&point, part).await),
            ResolvedPoint::Loaded(point) => {
                self.write_snapshot(context, files, async |_| Ok((*point).into()))
            }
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

    async fn fetch_point(
        &self,
        point: &RepositoryPoint,
        part: Option<&PartFile>,
    ) -> Result<FetchedExport, Failure> {
        let RepositoryPoint { access, chosen, .. } = point;
        let manifest = &chosen.backup.manifest;
        let room = part.map(|_| self.check_room(chosen.estimate_bytes())).transpose()?;
        let in_place = part.zip(room).filter(|_| !chosen.replays_changes());
        let watcher = Show::reading(manifest.db.bytes).watcher();
        let snapshot = match &in_place {
            Some((part, room)) => {
                fetch_backup_into(
                    access.repository.store(),
                    manifest,
                    &access.identities,
                    part.file(),
                    &room.path,
                    &watcher,
                )
                .await?
            }
            None => point.fetch_snapshot(watcher).await?,
        };
        Ok(FetchedExport {
            snapshot,
            rule: DigestRule::Required,
            cluster: Some(manifest.cluster.clone()),
            name: manifest.id.to_string(),
            is_in_place: in_place.is_some(),
        })
    }

    fn check_room(&self, bytes: u64) -> Result<Room, Failure> {
        let room = Room::of(&[(self.file.clone(), bytes)])?.remove(0);
        room.check()?;
        Ok(room)
    }

    fn write_snapshot(
        &self,
        context: &CommandContext,
        files: Option<&SourceFiles>,
        fetch: impl AsyncFnOnce(Option<&PartFile>) -> Result<FetchedExport, Failure>,
    ) -> Result<(), Failure> {
        if self.is_for_stdout() {
            // The copy in the spool has no name, so a signal may end the process at any time.
            let (snapshot, report) =
                self.prove_snapshot(context.format, context.block_on(fetch(None))?)?;
            self.extract_files(context, files)?;
            return print_snapshot(&snapshot, &report);
        }
        let interrupt = Interrupt::watch()?;
        let part = PartFile::create(&self.file, self.existing_file_rule())?;
        let fetched = context.block_on(interrupt.cut_short(fetch(Some(&part))))?;
        let is_in_place = fetched.is_in_place;
        let (snapshot, report) = self.prove_snapshot(context.format, fetched)?;
        if !is_in_place {
            self.check_room(snapshot.file_bytes())?;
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
        output::print_result(&report)
    }

    /// Returns the snapshot, and what to print when it is written.
    fn prove_snapshot(
        &self,
        format: Format,
        fetched: FetchedExport,
    ) -> Result<(Snapshot<Verified>, String), Failure> {
        let snapshot =
            fetched.snapshot.verify(fetched.rule, &mut |finding| print_finding(&finding))?;
        let report = self.describe(&snapshot, fetched.cluster, fetched.name).render(format);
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
