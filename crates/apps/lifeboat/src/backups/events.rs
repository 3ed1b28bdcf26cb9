//! What a person sees while a backup is made.

use crate::{commands::findings, output::humanize_bytes, progress::ByteProgress, report::in_flags};
use backup::{BackupError, BackupReport, Event, Job, Target, Watcher};
use repository::manifest::HashKvCheck;
use std::{
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};
use units::Revision;

/// How often the progress of uploads is read from the stores.
const UPLOAD_POLL: Duration = Duration::from_millis(500);

/// Shows events on stderr.
pub(crate) struct Show(Arc<PrinterState>);

struct PrinterState {
    cluster: Option<String>,
    repositories: Vec<String>,
    bar: Mutex<Option<ByteProgress>>,
    uploads: Mutex<Uploads>,
}

/// The uploads of a snapshot.
#[derive(Default)]
struct Uploads {
    /// The size of the snapshot, once it is verified and only the uploads remain.
    total: Option<u64>,
    /// For each repository, the bytes of the snapshot that its store has accepted. `None` once the
    /// upload has ended.
    accepted: Vec<Option<u64>>,
}

impl Uploads {
    fn record(&mut self, event: &Event) {
        match *event {
            Event::Proved { bytes } => self.total = Some(bytes),
            Event::Uploaded { repository, bytes } => {
                if let Some(Some(accepted)) = self.accepted.get_mut(repository) {
                    *accepted = bytes;
                }
            }
            Event::Committed { repository, .. } | Event::RepositoryFailed { repository, .. } => {
                self.accepted[repository] = None;
            }
            _ => {}
        }
    }

    /// Estimates the bytes of the snapshot that the slowest running upload has sent.
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a share of a u64")]
    fn slowest(&self, targets: &[Target]) -> Option<u64> {
        let sent = |(accepted, target): (&Option<u64>, &Target)| {
            accepted.map(|bytes| (bytes as f64 * target.store.sent_share()) as u64)
        };
        self.accepted.iter().zip(targets).filter_map(sent).min()
    }
}

impl Show {
    pub(crate) fn new(cluster: &str, repositories: Vec<String>) -> Self {
        Self(Arc::new(PrinterState {
            cluster: Some(cluster.to_owned()),
            uploads: Mutex::new(Uploads {
                total: None,
                accepted: vec![Some(0); repositories.len()],
            }),
            repositories,
            bar: Mutex::default(),
        }))
    }

    /// One of something that is read back, of so many bytes.
    pub(crate) fn reading(total: u64) -> Self {
        let bar = Mutex::new(Some(ByteProgress::new("reading", total)));
        Self(Arc::new(PrinterState {
            cluster: None,
            repositories: Vec::new(),
            bar,
            uploads: Mutex::default(),
        }))
    }

    pub(crate) fn watcher(&self) -> Watcher {
        let state = Arc::clone(&self.0);
        Watcher::new(move |event| state.show(event))
    }

    /// Runs a backup, shows the progress of its uploads, and cancels them when `interrupted` is
    /// ready. `watcher` must pass its events on to [`Self::watcher`].
    pub(crate) async fn run_backup(
        &self,
        job: &Job,
        watcher: &Watcher,
        interrupted: impl Future<Output = ()>,
    ) -> Result<BackupReport, BackupError> {
        let interrupted = async {
            interrupted.await;
            job.targets.iter().for_each(|target| target.store.cancel_uploads());
        };
        let stores: Vec<_> = job.targets.iter().map(|target| target.store.clone()).collect();
        let printer = watcher.clone();
        let watcher = Watcher::new(move |event| {
            if let Event::Opened { repository, id, .. } = &event {
                super::known::remember(&stores[*repository], id);
            }
            printer.tell(event);
        });
        let (prunes, watcher) = audit::RoomPrunes::watch(job, watcher);
        let mut running = std::pin::pin!(backup::run(job, &watcher, interrupted));
        loop {
            if let Ok(report) = tokio::time::timeout(UPLOAD_POLL, &mut running).await {
                *self.0.bar() = None;
                crate::audit_trail::note_unstored(prunes.record().await);
                return report;
            }
            self.0.show_uploads(&job.targets);
        }
    }
}

impl PrinterState {
    fn bar(&self) -> MutexGuard<'_, Option<ByteProgress>> {
        self.bar.lock().expect("no holder of the lock panics")
    }

    fn uploads(&self) -> MutexGuard<'_, Uploads> {
        self.uploads.lock().expect("no holder of the lock panics")
    }

    fn show_uploads(&self, targets: &[Target]) {
        let uploads = self.uploads();
        if let Some((total, sent)) = uploads.total.zip(uploads.slowest(targets)) {
            self.bar().get_or_insert_with(|| ByteProgress::new("uploading", total)).set_done(sent);
        }
    }

    /// A hint about the cluster in one of the repositories.
    fn help(&self, advice: &advice::Advice, repository: usize) -> String {
        // A URL that was passed has options which its name lacks.
        let name = self.repositories.get(repository).filter(|it| !it.contains('/'));
        let selection = advice::Selection::default().with("cluster", &self.cluster);
        in_flags(&advice.selecting(&selection.with("repo", name)))
    }

    fn show(&self, event: Event) {
        self.uploads().record(&event);
        let mut bar = self.bar();
        // A bar that is there would be torn by a line of text.
        match event {
            Event::Received(bytes) => return bar.iter().for_each(|bar| bar.set_done(bytes)),
            Event::Uploaded { .. } => return,
            Event::Verifying => {
                return bar.take().iter().for_each(|bar| bar.announce_step("verifying"));
            }
            Event::Fetching { total, .. } => {
                *bar = Some(ByteProgress::new("fetching", total));
                return;
            }
            _ => *bar = None,
        }
        match event {
            Event::PassedOver { endpoint, why } => info_line!("skipped {endpoint}: {why}"),
            Event::Chosen { endpoint, why } => {
                info_line!("taking the snapshot from {endpoint} ({why})");
            }
            Event::FailedOver { why, next } => {
                info_line!("note: {why}; restarting the snapshot from {next}");
            }
            Event::IncludeMissing(path) => warning!(
                "included path {} does not exist; backing up without it",
                userfile::name_of(&path)
            ),
            Event::LinkNotFollowed(link) => warning!(
                "the target of the link {} is unreadable or too large; include it by its own path",
                userfile::name_of(&link)
            ),
            Event::VolumeNote(text) => info_line!("note: {text}"),
            Event::VolumeWarning(text) => warning!("{text}"),
            Event::LeftOut(left) => info_line!("note: {left}"),
            Event::NotImported(left) => warning!("{left}"),
            Event::FilesImported { archive, paths } => {
                info_line!("including the files of {archive} as {}", paths.join(", "));
            }
            Event::Opened { repository, is_new: true, .. } => {
                tell_new_repository(&self.repositories[repository]);
            }
            Event::Committed { manifest, repository } => {
                if let Some(doubt) = &manifest.etcd.doubt {
                    warning!("newer data may exist: {doubt}");
                }
                if manifest.superseded.is_some() {
                    info_line!(
                        "note: the file is older than this cluster's last backup, or is of other members, \
                         so it is not `latest`; select it with `--at {}`",
                        manifest.id
                    );
                }
                let losses = manifest.lineage.iter().map(|lineage| lineage.losses());
                let mut deletions =
                    losses.flat_map(|losses| losses.list_deletions(&manifest, manifest.finished));
                if let Some(loss) = deletions.find(|loss| loss.after.backup == manifest.id) {
                    let help = self.help(&loss.advice(), repository);
                    // The user has chosen to restore a point with fewer keys.
                    if manifest.is_first_after_restore() {
                        stderr_line!("note: {loss}\nhelp: {help}");
                    } else {
                        warning!("{loss}\nhelp: {help}");
                    }
                }
            }
            Event::RevisionFell { repository, fallen } => {
                warning!("in {}: {fallen}", self.repositories[repository]);
                stderr_line!("help: {}", self.help(&fallen.advice(), repository));
            }
            Event::NeedUnmet { need, is_problem } => {
                match is_problem {
                    true => warning!("{need}"),
                    false => stderr_line!("note: {need}"),
                }
                stderr_line!("help: {}", in_flags(&need.advice()));
            }
            Event::NameDoubted { repository, doubt } => {
                stderr_line!("note: in {}: {doubt}", self.repositories[repository]);
                stderr_line!("help: {}", in_flags(&doubt.advice()));
            }
            Event::KeysReplaced { repository, backup } => {
                warning!(
                    "in {}: backup {backup} has newer recipients, whose key cannot decrypt this backup",
                    self.repositories[repository]
                );
                stderr_line!("help: use the same recipients on all hosts, then back up again");
            }
            Event::Adopted { repository, backups } => info_line!(
                "note: backups in {} are authenticated from now on; adopted the earlier ones \
                 ({backups}) and their history",
                self.repositories[repository]
            ),
            Event::NotTagged { repository } => {
                warning!(
                    "in {}: this backup is not authenticated, unlike the previous one, so a \
                     restore will skip it",
                    self.repositories[repository]
                );
                stderr_line!("help: pass --writer-key FILE or --identity FILE, then back up again");
            }
            Event::MarkerMissing { repository } => stderr_line!(
                "note: {}: {}",
                self.repositories[repository],
                repository::layout::MARKER_MISSING
            ),
            Event::MayOverwrite { repository } => info_line!(
                "note: {} does not support conditional writes: hosts that start at the same moment may each store a backup",
                self.repositories[repository]
            ),
            Event::MadeRoom { repository, removed, bytes_freed } => stderr_line!(
                "note: {} is full; the retention policy removed {removed} of the backups and freed {}; retrying",
                self.repositories[repository],
                humanize_bytes(bytes_freed)
            ),
            Event::NoRoomMade { repository, why } => warning!(
                "{} is full, and pruning freed no space: {why}",
                self.repositories[repository]
            ),
            Event::OtherCluster { repository, first, found } => warning!(
                "the first backup under this name in {} has cluster ID {first}, but \
                 this cluster has ID {found}: unless it was restored from that cluster, two \
                 clusters share one name and one retention policy",
                self.repositories[repository]
            ),
            Event::Replayed(report) => crate::member_data::report_state(&report),
            Event::Found(finding) => findings::print_finding(&finding),
            Event::HashKv { check: HashKvCheck::Skipped, .. } => info_line!(
                "note: the members were not compared: the database exceeds {}, and no two members have a cached \
                 compaction hash; --hash-kv full compares them, and blocks writes on each in turn",
                units::humanize_bytes(etcd_live::FULL_HASH_BYTES_MAX)
            ),
            Event::HashKv { check, revision, agreed, differed, unasked } => {
                tell_hash_kv(check, revision, &agreed, &differed, &unasked);
            }
            Event::UploadFailed { repository, why, again_in } => stderr_line!(
                "note: upload to {} failed: {why}; retrying in {} s",
                self.repositories[repository],
                again_in.as_secs()
            ),
            Event::RepositoryFailed { repository, why } => {
                warning!("backup to {} failed: {why}", self.repositories[repository]);
            }
            _ => {}
        }
    }
}

/// A repository is made wherever a name leads, and a folder where a disk is not mounted looks like a new one.
pub(crate) fn tell_new_repository(name: &str) {
    stderr_line!(
        "note: no repository found in {name}, so a NEW one was created: if you expected an \
         existing repository, check the URL and that its disk is mounted"
    );
}

fn tell_hash_kv(
    check: HashKvCheck,
    revision: Revision,
    agreed: &[String],
    differed: &[String],
    unasked: &[String],
) {
    let is_full = check == HashKvCheck::Full;
    if !differed.is_empty() {
        warning!(
            "at revision {revision} the data on member{} {} DIFFERS from {}, so the \
             backup is not verified\nhelp: find the corrupt member with `lifeboat doctor`, and replace it",
            if differed.len() == 1 { "" } else { "s" },
            differed.join(", "),
            if is_full {
                "the snapshot".to_owned()
            } else {
                format!("the data on {}", agreed.join(", "))
            }
        );
    }
    if !is_full && differed.is_empty() {
        info_line!(
            "{} members have the same cached compaction hash at revision {revision}; later revisions were not compared",
            agreed.len()
        );
    } else if is_full && !agreed.is_empty() {
        info_line!(
            "the snapshot matches {} member{} (full HashKV)",
            agreed.len(),
            if agreed.len() == 1 { "" } else { "s" }
        );
    }
    if !unasked.is_empty() {
        info_line!(
            "note: member{} {} could not be compared",
            if unasked.len() == 1 { "" } else { "s" },
            unasked.join(", ")
        );
    }
}
