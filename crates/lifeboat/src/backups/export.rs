//! `export`: a backup, a point of history, or what another tool has stored, as a plain snapshot file.

use super::{args::spool_dir, encoding::usage, events::Show};
use crate::{
    commands::findings::print_finding,
    context::CommandContext,
    interrupt::Interrupt,
    output::{self, Format},
    report::{Exit, Failure},
    source_args::{SourceArgs, report_choice},
};
use backup::fetch::fetch_backup_into;
use repository::ClusterName;
use restore::Room;
use snapshot::{DigestRule, Existing, Fetched, PartFile, Snapshot, Verified};
use source::{RepositoryPoint, ResolvedPoint};
use std::{
    io::{self, IsTerminal, Seek, Write},
    path::{Path, PathBuf},
};

/// Export a backup or a point in time as a snapshot file
///
/// The result is a plain snapshot that etcdutl can read. It is verified before
/// it is renamed to FILE or written to stdout.
///
/// Example:
///   lifeboat export snapshot.db --repo s3://backups/etcd --identity identity.txt
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct ExportArgs {
    /// Output file, or `-` for stdout
    #[arg(value_name = "FILE")]
    file: PathBuf,

    /// Read another tool's backup (file, directory or URL) instead of a repository
    #[arg(id = "source", long = "from", value_name = "SOURCE", conflicts_with_all = ["repo", "cluster"])]
    from: Option<String>,

    /// Overwrite FILE if it exists
    #[arg(long)]
    force: bool,

    /// Temporary directory [default: $TMPDIR] [env: LIFEBOAT_SPOOL_DIR]
    #[arg(long, value_name = "DIR")]
    spool_dir: Option<PathBuf>,

    #[command(flatten)]
    source_args: SourceArgs,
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

impl ExportArgs {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        if self.is_for_stdout() && io::stdout().is_terminal() {
            return Err(usage(
                "refusing to write a snapshot to a terminal",
                "specify an output file, or redirect stdout",
            ));
        }
        let spool = spool_dir(self.spool_dir.as_ref(), &self.source_args.repository)?;
        if !self.is_for_stdout() {
            PartFile::check_target(&self.file, self.existing_file_rule())?;
        }
        // Signals are not watched yet: a passphrase may be asked for, and no file has a name.
        let source = self.source_args.open(self.from.as_deref(), spool)?;
        let (point, identity_failure) = context.block_on(source.resolve())?;
        identity_failure.map_or(Ok(()), Err)?;
        match point {
            ResolvedPoint::Repository(point) => {
                report_choice(&point);
                self.write_snapshot(context, async |part| self.fetch_point(&point, part).await)
            }
            ResolvedPoint::Loaded(point) => self.write_snapshot(context, async |_| {
                Ok(FetchedExport {
                    name: point.snapshot.path().display().to_string(),
                    snapshot: point.snapshot,
                    rule: point.rule,
                    cluster: None,
                    is_in_place: false,
                })
            }),
        }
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
        fetch: impl AsyncFnOnce(Option<&PartFile>) -> Result<FetchedExport, Failure>,
    ) -> Result<(), Failure> {
        if self.is_for_stdout() {
            // The copy in the spool has no name, so a signal may end the process at any time.
            let (snapshot, report) =
                self.prove_snapshot(context.format, context.block_on(fetch(None))?)?;
            let help =
                "check the pipe or file that stdout is redirected to; the output is incomplete";
            copy_snapshot(&snapshot, io::stdout().lock(), "stdout", help)?;
            info_line!("{}", report.trim_end());
            return Ok(());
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
        let exported = ExportedJson {
            path: self.file.display().to_string(),
            cluster: fetched.cluster,
            name: fetched.name,
            revision: snapshot.survey().revision(),
            bytes: snapshot.file_bytes(),
            sha256: snapshot.digests().file.to_string(),
        };
        let ExportedJson { path, cluster, name, revision, bytes, .. } = &exported;
        let of_cluster =
            cluster.as_ref().map(|cluster| format!(" of {cluster}")).unwrap_or_default();
        let report = match format {
            Format::Json => output::to_json_line(&exported),
            _ => format!(
                "exported {name}{of_cluster} to {path}: revision {revision}, {}\n",
                output::humanize_bytes(*bytes)
            ),
        };
        Ok((snapshot, report))
    }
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
