//! `export`: a backup as a plain snapshot file.

use super::{
    args::{ChosenRepository, IdentityArgs, RepositoryArgs, one_cluster, spool_dir},
    encoding::usage,
    events::Show,
    list::{warn_fallen, warn_unreadable},
};
use crate::{
    commands::findings::print_finding,
    context::CommandContext,
    interrupt::Interrupt,
    output::{self, Format},
    report::{Exit, Failure},
};
use backup::fetch::{From as FetchFrom, fetch, fetch_backup_into};
use jiff::Timestamp;
use repository::{ClusterName, Manifest, Repository, listing::Target};
use restore::Room;
use snapshot::{DigestRule, Existing, PartFile};
use std::{
    io::{self, IsTerminal, Seek, Write},
    path::{Path, PathBuf},
};

/// Write a backup as a plain snapshot file, which etcd's own tools read
///
/// The backup is decrypted, decompressed and proved; only then the file gets its
/// name. To stdout goes only what was proved, from a copy in the spool folder.
///
/// Examples:
///   lifeboat export snapshot.db --repo s3://backups/etcd --identity identity.txt
///   lifeboat export - --at revision:1325029 | ssh m1 'cat > snapshot.db'
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct ExportArgs {
    /// File to write, or `-` for stdout
    #[arg(value_name = "FILE")]
    file: PathBuf,

    /// Which backup: `newest`, `revision:N` (the newest that is not above it), `time:2026-11-22T16:00Z`, or a name
    #[arg(long, value_name = "POINT", default_value = "newest")]
    at: Target,

    /// The cluster, if the repository has several [env: LIFEBOAT_CLUSTER]
    #[arg(long, value_name = "NAME")]
    cluster: Option<ClusterName>,

    /// Replace FILE if it exists
    #[arg(long)]
    force: bool,

    /// Where a snapshot for stdout is proved [default: the system's folder for temporary files] [env: LIFEBOAT_SPOOL_DIR]
    #[arg(long, value_name = "DIR")]
    spool_dir: Option<PathBuf>,

    #[command(flatten)]
    identities: IdentityArgs,

    #[command(flatten)]
    repository: RepositoryArgs,
}

#[derive(serde::Serialize)]
struct ExportedJson<'a> {
    path: String,
    cluster: &'a ClusterName,
    name: String,
    revision: units::Revision,
    bytes: u64,
    sha256: &'a str,
}

impl ExportArgs {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        let to_stdout = self.file == Path::new("-");
        if to_stdout && io::stdout().is_terminal() {
            return Err(usage(
                "a snapshot is not written to a terminal",
                "name a file, or redirect stdout",
            ));
        }
        let place = self.repository.place()?;
        let manifest = context.block_on(self.find_backup(&place))?;
        let report = self.render_report(context.format, &manifest);
        if to_stdout {
            self.write_stdout(context, &place, manifest)?;
            info_line!("{}", report.trim_end());
            return Ok(());
        }
        self.write_file(context, &place, &manifest)?;
        output::print_result(&report)
    }

    async fn find_backup(&self, place: &ChosenRepository) -> Result<Manifest, Failure> {
        let repository = Repository::open(place.store.clone()).await?;
        let cluster = one_cluster(&repository, self.cluster.as_ref()).await?;
        let listing = repository.backups_near(&cluster, &self.at, Timestamp::now()).await?;
        warn_unreadable(&listing);
        let found = listing.find(&self.at, Timestamp::now())?;
        warn_fallen(found.fallen.as_ref());
        for (id, unfit) in &found.skipped {
            stderr_line!("warning: passed over {id}: {unfit}");
        }
        Ok(found.backup.manifest.clone())
    }

    fn write_file(
        &self,
        context: &CommandContext,
        place: &ChosenRepository,
        manifest: &Manifest,
    ) -> Result<(), Failure> {
        let identities = place.identities(&self.identities, manifest)?;
        let interrupt = Interrupt::watch()?;
        let existing = if self.force { Existing::Replace } else { Existing::Keep };
        let part = PartFile::create(&self.file, existing)?;
        let room = Room::of(&[(self.file.clone(), manifest.db.bytes)])?.remove(0);
        room.check()?;
        let snapshot = context.block_on(async {
            let watcher = Show::reading(manifest.db.bytes).watcher();
            let fetching = fetch_backup_into(
                &place.store,
                manifest,
                &identities,
                part.file(),
                &room.path,
                &watcher,
            );
            tokio::select! {
                biased;
                () = interrupt.wait() => Err(Failure::interrupted()),
                fetched = fetching => Ok(fetched?),
            }
        })?;
        snapshot.verify(DigestRule::Required, &mut |finding| print_finding(&finding))?;
        if interrupt.is_requested() {
            return Err(Failure::interrupted());
        }
        Ok(part.commit()?)
    }

    /// The copy in the spool has no name, so a signal may end the process at any time.
    fn write_stdout(
        &self,
        context: &CommandContext,
        place: &ChosenRepository,
        manifest: Manifest,
    ) -> Result<(), Failure> {
        let identities = place.identities(&self.identities, &manifest)?;
        let spool = spool_dir(self.spool_dir.as_ref(), &self.repository)?;
        let snapshot = context.block_on(async {
            let watcher = Show::reading(manifest.db.bytes).watcher();
            let from =
                FetchFrom::Backup { store: place.store.clone(), manifest: Box::new(manifest) };
            Ok(fetch(&from, &identities, &spool, &watcher).await?)
        })?;
        let snapshot =
            snapshot.verify(DigestRule::Required, &mut |finding| print_finding(&finding))?;
        let (mut file, mut stdout) = (snapshot.try_clone_file()?, io::stdout().lock());
        file.rewind()?;
        io::copy(&mut file, &mut stdout).and_then(|_| stdout.flush()).map_err(|error| {
            let help = "see to where stdout leads; what has arrived there is incomplete";
            Failure::caused(Exit::Failed, "cannot write the snapshot to stdout", &error, help)
        })
    }

    fn render_report(&self, format: Format, manifest: &Manifest) -> String {
        let exported = ExportedJson {
            path: self.file.display().to_string(),
            cluster: &manifest.cluster,
            name: manifest.id.to_string(),
            revision: manifest.etcd.revision,
            bytes: manifest.db.bytes,
            sha256: &manifest.db.sha256,
        };
        let ExportedJson { path, cluster, name, revision, bytes, .. } = &exported;
        match format {
            Format::Json => output::to_json_line(&exported),
            _ => format!(
                "exported {name} of {cluster} to {path}: revision {revision}, {}\n",
                output::humanize_bytes(*bytes)
            ),
        }
    }
}
