//! `export`: a backup, a point of history, or what another tool has stored, as a plain snapshot file.

use super::{
    args::{IdentityArgs, RepositoryArgs, one_cluster, spool_dir},
    encoding::usage,
    events::{Show, print_replay_notes},
    list::warn_fallen,
    source::fetch_source,
};
use crate::{
    commands::findings::print_finding,
    context::CommandContext,
    interrupt::Interrupt,
    output::{self, Format},
    report::{Exit, Failure},
};
use backup::fetch::fetch_backup_into;
use history::{ChosenPoint, HistoryAccess, RestorePoint};
use jiff::Timestamp;
use repository::{ClusterName, Repository};
use restore::Room;
use snapshot::{DigestRule, Existing, Fetched, PartFile, Snapshot, Verified};
use std::{
    io::{self, IsTerminal, Seek, Write},
    path::{Path, PathBuf},
};

/// Write a backup or a point of history as a plain snapshot file
///
/// The backup is decrypted, decompressed and proved; only then the file gets its
/// name. To stdout goes only what was proved, from a copy in the spool folder.
///
/// Examples:
///   lifeboat export snapshot.db --repo s3://backups/etcd --identity identity.txt
///   lifeboat export - --at revision:1325029 | ssh m1 'cat > snapshot.db'
///   lifeboat export snapshot.db --from s3://backups/etcdbr/v2
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct ExportArgs {
    /// File to write, or `-` for stdout
    #[arg(value_name = "FILE")]
    file: PathBuf,

    /// Which point: latest, revision:N, time:2026-11-22T16:00Z, mark:NAME, before-delete:KEY, before:KEY@REVISION, or a backup's name
    #[arg(long, value_name = "POINT", default_value = "latest")]
    at: RestorePoint,

    /// File, folder or URL that another tool has written, instead of a repository; deltas of etcd-backup-restore are applied
    #[arg(long, value_name = "SOURCE", conflicts_with_all = ["repo", "cluster"])]
    from: Option<String>,

    /// The cluster, if the repository has several [env: LIFEBOAT_CLUSTER]
    #[arg(long, value_name = "NAME")]
    cluster: Option<ClusterName>,

    /// Replace FILE if it exists
    #[arg(long)]
    force: bool,

    /// Where history is replayed, and a snapshot for stdout is proved [default: the system's folder for temporary files] [env: LIFEBOAT_SPOOL_DIR]
    #[arg(long, value_name = "DIR")]
    spool_dir: Option<PathBuf>,

    #[command(flatten)]
    identities: IdentityArgs,

    #[command(flatten)]
    repository: RepositoryArgs,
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
    cluster: Option<ClusterName>,
    name: String,
    /// Whether it was decoded right into the file that is to be written.
    is_in_place: bool,
}

impl ExportArgs {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        if self.is_for_stdout() && io::stdout().is_terminal() {
            return Err(usage(
                "a snapshot is not written to a terminal",
                "name a file, or redirect stdout",
            ));
        }
        let spool = spool_dir(self.spool_dir.as_ref(), &self.repository)?;
        // A passphrase is asked for before signals are watched.
        match &self.from {
            Some(source) => {
                let identities = self.identities.read()?;
                self.write_snapshot(context, async |_| {
                    let (snapshot, _) =
                        fetch_source(source, &self.at, DigestRule::Required, &identities, spool)
                            .await?;
                    let name = snapshot.path().display().to_string();
                    Ok(FetchedExport { snapshot, cluster: None, name, is_in_place: false })
                })
            }
            None => {
                let (access, chosen) = context.block_on(self.choose_point(spool))?;
                self.write_snapshot(context, async |part| {
                    self.fetch_point(&access, &chosen, part).await
                })
            }
        }
    }

    fn is_for_stdout(&self) -> bool {
        self.file == Path::new("-")
    }

    async fn choose_point(
        &self,
        spool_dir: PathBuf,
    ) -> Result<(HistoryAccess, ChosenPoint), Failure> {
        let (place, now) = (self.repository.place()?, Timestamp::now());
        let repository = Repository::open(place.store.clone()).await?;
        let cluster = one_cluster(&repository, self.cluster.as_ref()).await?;
        let identities = place.identities_to_find(&self.identities, &self.at)?;
        let mut access = HistoryAccess { repository, cluster, identities, spool_dir };
        let chosen = access
            .choose_point(&self.at, now, &|warning| stderr_line!("warning: {warning}"))
            .await?;
        warn_fallen(chosen.fallen.as_ref());
        for (id, unfit) in &chosen.skipped {
            stderr_line!("warning: passed over {id}: {unfit}");
        }
        let nearest = if chosen.is_exact { "" } else { " (the nearest before what was asked for)" };
        if let Some(replay) = &chosen.replay {
            info_line!(
                "taking {}{nearest}: {}",
                replay.describe(&self.at, now),
                replay.describe_way(&chosen.backup.manifest)
            );
        } else if !chosen.is_exact {
            info_line!("taking {}{nearest}", chosen.backup.id());
        }
        if chosen.may_need_key() && access.identities.is_empty() {
            access.identities = place.configured_identities(&self.identities)?;
        }
        Ok((access, chosen))
    }

    async fn fetch_point(
        &self,
        access: &HistoryAccess,
        chosen: &ChosenPoint,
        part: Option<&PartFile>,
    ) -> Result<FetchedExport, Failure> {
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
            None => {
                let point = access.fetch_point(manifest, chosen.replay.as_ref(), &watcher).await?;
                drop(watcher);
                print_replay_notes(&point);
                point.snapshot
            }
        };
        Ok(FetchedExport {
            snapshot,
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
            let help = "see to where stdout leads; what has arrived there is incomplete";
            copy_snapshot(&snapshot, io::stdout().lock(), "stdout", help)?;
            info_line!("{}", report.trim_end());
            return Ok(());
        }
        let interrupt = Interrupt::watch()?;
        let part = PartFile::create(
            &self.file,
            if self.force { Existing::Replace } else { Existing::Keep },
        )?;
        let fetched = context.block_on(interrupt.cut_short(fetch(Some(&part))))?;
        let is_in_place = fetched.is_in_place;
        let (snapshot, report) = self.prove_snapshot(context.format, fetched)?;
        if !is_in_place {
            self.check_room(snapshot.file_bytes())?;
            copy_snapshot(
                &snapshot,
                part.file(),
                &self.file.to_string_lossy(),
                "free space there, and check the disk",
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
        let snapshot = fetched
            .snapshot
            .verify(DigestRule::Required, &mut |finding| print_finding(&finding))?;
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
