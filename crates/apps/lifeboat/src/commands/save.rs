use super::findings;
use crate::context::flags;
use crate::{
    context::{CommandContext, InvokedAs, block_on},
    etcd_version::EtcdVersion,
    interrupt::Interrupt,
    loss::on_loss,
    member_data::{StateArgs, StateJson, print_first_findings, report_state},
    output::{self, Format},
    progress::ByteProgress,
    report::Failure,
};
use data_dir::{SaveOptions, StoppedMember, UseLog};
use etcd_live::{Choice, Connector, Endpoint};
use snapshot::{Existing, PartFile, SaveEvent, Saved, Snapshot, Verified};
use std::{
    fs::File,
    os::fd::AsFd,
    path::{Path, PathBuf},
    sync::Mutex,
};
use units::Revision;

/// Save a verified snapshot of a live cluster or a stopped member
///
/// Writes FILE.part, verifies its checksum, pages and records, and renames it to
/// FILE. With several endpoints, picks the best member and falls back to the next
/// on failure. With --data-dir, reads the member's database and replays its WAL.
///
/// Example:
///   lifeboat snapshot save backup.db --endpoints https://10.0.0.1:2379 \
///       --cacert ca.pem --cert client.pem --key client-key.pem
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment, arg(flags::repo().requires("member_dir")))]
#[command(arg(flags::config()), arg(flags::cluster()), args(flags::keys()))]
pub(crate) struct SnapshotSaveArgs {
    /// Output file, or `-` for stdout
    #[arg(value_name = "FILE")]
    file: PathBuf,

    /// Overwrite FILE if it exists
    #[arg(long)]
    force: bool,

    /// Read a stopped member's data directory instead of a live cluster
    ///
    /// All WAL entries are applied, including those past the recorded commit index, because they
    /// may have been acknowledged. A corrupted database is rebuilt from a complete WAL, a backup
    /// (--base, --repo) or another member's data; if none fits, or writes are known to be missing,
    /// the exit code is 3. After losing a cluster,
    /// pass every surviving directory with --other-member: the most recent WAL is used,
    /// and a majority has every acknowledged write.
    #[arg(id = "member_dir", long = "data-dir", value_name = "DIR")]
    data_dir: Option<PathBuf>,

    /// WAL directory of that member [default: DIR/member/wal]
    #[arg(long, value_name = "DIR", requires = "member_dir")]
    wal_dir: Option<PathBuf>,

    /// Ignore the WAL; may lose acknowledged writes
    ///
    /// The database is not checked against the WAL either, so data lost in a power failure goes
    /// unnoticed.
    #[arg(long, requires = "member_dir")]
    db_only: bool,

    /// Replay the WAL only up to its recorded commit index; may lose acknowledged writes
    #[arg(long, requires = "member_dir", conflicts_with = "db_only")]
    committed_only: bool,

    #[command(flatten)]
    state: StateArgs,
}

#[derive(serde::Serialize)]
struct SavedSnapshotJson {
    path: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    endpoint: Option<String>,
    sha256: String,
    hash: u32,
    revision: Revision,
    total_key: u64,
    total_size: u64,
    #[serde(flatten)]
    state: Option<StateJson>,
    #[serde(skip)]
    storage_version: Option<String>,
}

impl SnapshotSaveArgs {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        match &self.data_dir {
            Some(data_dir) => self.save_data_dir(context, data_dir),
            None => self.save_cluster(context),
        }
    }

    /// What to do if FILE exists. Under etcdctl's name it is replaced, as etcdctl does it and scripts rely on, but only by a
    /// snapshot that was verified.
    fn existing_file_rule(&self, context: &CommandContext) -> Existing {
        match self.force || context.invoked_as == InvokedAs::EtcdTool {
            true => Existing::Replace,
            false => Existing::Keep,
        }
    }

    fn writes_to_stdout(&self) -> bool {
        self.file == Path::new("-")
    }

    fn save_cluster(&self, context: &CommandContext) -> Result<(), Failure> {
        if !self.writes_to_stdout() {
            // This fails before a password is asked for or a member is dialled.
            PartFile::check_target(&self.file, self.existing_file_rule(context))?;
            note_local_locks(&self.file);
        }
        let connector = Connector::new(context.connection.connect_options()?)?;
        let endpoints = context.connection.endpoints()?;
        let interrupt = Interrupt::watch()?;
        let save = self.choose_and_save(context, &connector, &endpoints);
        let saved = block_on(interrupt.cut_short(save))?;
        let Saved { endpoint, snapshot, .. } = &saved;
        self.print_report(
            context,
            &SavedSnapshotJson::new(&self.file, Some(endpoint.to_string()), snapshot),
        )
    }

    async fn choose_and_save(
        &self,
        context: &CommandContext,
        connector: &Connector,
        endpoints: &[Endpoint],
    ) -> Result<Saved, Failure> {
        let choice = etcd_live::choose(connector, endpoints).await?;
        report_choice(&choice);
        let bar = Mutex::new(None);
        let on_event = |event: SaveEvent<'_>| show_event(&bar, &event);
        let candidates = &choice.candidates;
        let saved = if self.writes_to_stdout() {
            let stdout = File::from(std::io::stdout().as_fd().try_clone_to_owned()?);
            let spool = std::env::temp_dir();
            snapshot::save_to_writer(candidates, stdout, &spool, &on_event).await
        } else {
            snapshot::save(candidates, &self.file, self.existing_file_rule(context), &on_event)
                .await
        };
        let saved = saved?;
        let member = candidates.iter().find(|it| *it.connection.endpoint() == saved.endpoint);
        if let Some(doubt) = member.and_then(backup::doubt_of) {
            warning!("newer data may exist: {doubt}");
        }
        Ok(saved)
    }

    fn save_data_dir(&self, context: &CommandContext, data_dir: &Path) -> Result<(), Failure> {
        let member = StoppedMember {
            log: self.log_choice(),
            ..self.state.choose_state(data_dir, self.wal_dir.clone())?
        };
        let spool = std::env::temp_dir();
        let member = self.state.bases.add_with_repository(context, member, &spool)?;
        let interrupt = Interrupt::watch()?;
        let options = SaveOptions {
            on_loss: on_loss(),
            on_finding: &mut print_first_findings(),
            on_state: &mut report_state,
            interrupted: &|| interrupt.is_requested(),
        };
        let saved = if self.writes_to_stdout() {
            let out = std::io::stdout();
            data_dir::save_offline_to_writer(&member, out, &spool, options)?
        } else {
            let existing = self.existing_file_rule(context);
            data_dir::save_offline(&member, &self.file, existing, options)?
        };
        let report = SavedSnapshotJson::new(&self.file, None, &saved.snapshot);
        self.print_report(
            context,
            &SavedSnapshotJson { state: Some(StateJson::from(&saved.report)), ..report },
        )
    }

    fn log_choice(&self) -> UseLog {
        match (self.db_only, self.committed_only) {
            (true, _) => UseLog::No,
            (false, true) => UseLog::Committed,
            (false, false) => UseLog::Whole,
        }
    }

    /// Prints the result to stdout, or to stderr if the snapshot itself went to stdout.
    fn print_report(
        &self,
        context: &CommandContext,
        report: &SavedSnapshotJson,
    ) -> Result<(), Failure> {
        let text = report.render(context);
        if self.writes_to_stdout() {
            info_line!("{}", text.trim_end());
            return Ok(());
        }
        output::print_result(&text)
    }
}

/// Says so if a run on another machine could write `target` at the same time without being noticed.
pub(crate) fn note_local_locks(target: &Path) {
    if durable::has_only_local_locks(target) {
        info_line!(
            "note: the file system of {} may not share locks between machines; concurrent saves to this path can overwrite each other",
            target.display()
        );
    }
}

/// Reports which member was chosen and why, and what is wrong with the others.
fn report_choice(choice: &Choice) {
    for passed in &choice.passed_over {
        info_line!("skipped {}: {}", passed.endpoint, passed.reason);
    }
    if let Some(chosen) = choice.candidates.first() {
        info_line!("taking the snapshot from {} ({})", chosen.connection.endpoint(), chosen.why);
    }
}

fn show_event(bar: &Mutex<Option<ByteProgress>>, event: &SaveEvent<'_>) {
    let mut bar = bar.lock().expect("no holder of the lock panics");
    match event {
        SaveEvent::Fetching { total, .. } => *bar = Some(ByteProgress::new("fetching", *total)),
        SaveEvent::Received(bytes) => bar.iter().for_each(|bar| bar.set_done(*bytes)),
        SaveEvent::FailedOver { error, next } => {
            *bar = None;
            stderr_line!("note: {error}");
            for error in advice::error_chain(*error).skip(1) {
                stderr_line!("note: caused by: {error}");
            }
            stderr_line!("retrying with {next}");
        }
        SaveEvent::Verifying => *bar = None,
        SaveEvent::Found(finding) => findings::print_finding(finding),
        _ => {}
    }
}

impl SavedSnapshotJson {
    fn new(path: &Path, endpoint: Option<String>, snapshot: &Snapshot<Verified>) -> Self {
        let survey = snapshot.survey();
        Self {
            path: path.display().to_string(),
            endpoint,
            sha256: snapshot.digest().to_string(),
            hash: survey.status_hash,
            revision: survey.revision(),
            total_key: survey.pairs(),
            total_size: snapshot.db().size(),
            state: None,
            storage_version: survey.meta.storage_version.clone(),
        }
    }

    fn render(&self, context: &CommandContext) -> String {
        let saved = format!("Snapshot saved at {}\n", self.path);
        match (context.format, context.invoked_as) {
            (Format::Json, InvokedAs::Lifeboat) => output::to_compatible_json_line(self),
            (_, InvokedAs::EtcdTool) => match &self.storage_version {
                Some(version) if context.style.is_since(EtcdVersion::V3_6) => {
                    format!("{saved}Server version {version}\n")
                }
                _ => saved,
            },
            _ => format!(
                "{saved}verified: revision {}, {} keys, {}, hash {:x}, sha256 {}\n",
                self.revision,
                self.total_key,
                output::humanize_bytes(self.total_size),
                self.hash,
                self.sha256,
            ),
        }
    }
}
