//! One backup of one cluster, into one repository or several.
//!
//! ```text
//!   choose members ─▶ stream ──▶ spool ─▶ walk, HashKV ──────▶ proved
//!                                  │                             │
//!   each repository:  lease, name ─▶ compress, encrypt, upload ─▶ complete ─▶ manifest
//! ```
//!
//! * No object is completed before the snapshot is proved, and no manifest created before all objects are
//!   complete: what is listed as a backup is whole and sound.
//! * Where every repository would get the backup open beside encrypted ones, it is refused before the source is asked.
//! * Each repository has a [way](way) of its own from its lease to its manifest: none waits for another, and one that
//!   fails does not take the others with it. The stream begins when the first of them can take it.
//! * An upload that fails begins again from the spool; etcd is not asked twice for that.
//! * When it is interrupted, objects under way are given up in the stores, and the names that were taken
//!   are closed. When the future is dropped instead, or the process dies, what is left is what `prune`
//!   collects, and the next run takes the lease over.
//! * A manifest that was sent and not answered may be there. That is reported as [`TargetError::Unconfirmed`].

mod deliver;
mod examined;
mod history_end;
mod imported;
mod live_state;
mod newest;
pub mod plain;
mod rotation;
mod second_name;
mod slot;
mod source;
mod start;
mod volume;
mod way;

pub use examined::ExaminedFile;
pub use live_state::LiveState;
pub use rotation::refuse_replaced_keys;
pub use slot::has_backup_since;
pub use source::Source;
pub use volume::{Volume, VolumeCommands, VolumeError};
pub use way::refuse_to_expose;

use crate::{
    error::{BackupError, TargetError},
    event::{Event, Watcher},
    facts::Facts,
    hashkv::HashKvPolicy,
    include::{self, IncludeError},
    spool::SpoolError,
};
use advice::{Explain, FailureKind};
use codec::Encoding;
use deliver::{CommitProgress, PackedFiles};
use etcd_live::one_line;
use futures::{
    future::{FusedFuture, FutureExt, LocalBoxFuture, select},
    stream::{FuturesUnordered, StreamExt},
};
use jiff::Timestamp;
use repository::{
    BackupId, ClusterName, Manifest, Repository,
    history::HistoryCatalog,
    lease::{Clock, Holder, SystemClock, Terms, WriterLease},
    prune::Owners,
    retention::Policy,
};
use start::BackupStart;
use std::{
    collections::BTreeMap,
    io::Seek,
    path::{Path, PathBuf},
    pin::pin,
    sync::{Arc, OnceLock, atomic::AtomicBool},
    time::Duration,
};
use stores::Store;
use tokio::sync::Notify;
use way::TargetRun;

/// How long what is under way may take to clean up when it is interrupted.
const CLEANUP: Duration = Duration::from_secs(10);

/// Bounds the size of a manifest.
const UNFOLLOWED_LINKS_MAX: usize = 100;

/// What is to be done.
#[derive(Debug)]
pub struct Job {
    /// The cluster's name in the repositories.
    pub cluster: ClusterName,
    /// What is backed up.
    pub source: Source,
    /// The repositories that get the backup.
    pub targets: Vec<Target>,
    /// How the backup is made.
    pub options: Options,
}

impl Job {
    /// Returns a repository that must not get included files, because it is not encrypted.
    fn find_unencrypted_target(&self) -> Option<&Target> {
        let plain = self.targets.iter().find(|target| target.encoding.recipients.is_empty());
        plain.filter(|_| !self.options.include_plain)
    }
}

/// A repository to write to.
#[derive(Clone, Debug)]
pub struct Target {
    /// What messages call it.
    pub name: String,
    /// The store that the repository is in.
    pub store: Store,
    /// How objects are stored there.
    pub encoding: Encoding,
    /// Whether it may be stored open although the newest backup there is encrypted.
    pub may_expose: bool,
}

impl Target {
    /// Opens its repository, with the keys that authenticate the data there.
    pub async fn open_repository(&self) -> Result<Repository, repository::RepositoryError> {
        Ok(Repository::open(self.store.clone()).await?.with_keys(&self.encoding.tag_keys))
    }
}

/// How a backup is made.
#[derive(Clone)]
pub struct Options {
    /// The slot of the schedule that it answers. If that is done already, nothing is.
    pub scheduled_for: Option<Timestamp>,
    /// Whether it is a base for history, which displaces no other backup in a retention policy.
    pub history_base: bool,
    /// If set, the backup is refused while the last one is another host's, has recipients that
    /// have replaced the target's, and finished at or after this time.
    pub yields_since: Option<Timestamp>,
    /// Where temporary files are made; they have no name.
    pub spool_dir: PathBuf,
    /// What to do where members differ.
    pub hash_kv: HashKvPolicy,
    /// Files to keep beside the snapshot.
    pub include: Vec<PathBuf>,
    /// Whether those may be stored unencrypted.
    pub include_plain: bool,
    /// Whether they come from this host's config file. A path that does not exist is then skipped
    /// with [`Event::IncludeMissing`], and retention keeps the latest files of each host.
    pub is_include_configured: bool,
    /// Whether the files that the control plane on this host needs are included too.
    pub discover_files: bool,
    /// Whether the user keeps the encryption keys and the server token outside the backups.
    pub keys_kept_elsewhere: bool,
    /// By a target's name, the id of the repository that was there before. None is made in its place: if it is gone, it was
    /// unmounted, say, and a new one would hide that.
    pub known_repositories: BTreeMap<String, String>,
    /// Whether the first backup under a name is refused if the repository has the running cluster's
    /// backups under another name.
    pub refuses_second_name: bool,
    /// By a target's name, what is kept there. If the store is full, what need not be kept goes, and the backup is tried
    /// once more.
    pub make_room: BTreeMap<String, Policy>,
    /// Whose backups that policy may delete. By default, everybody's.
    pub make_room_owners: Option<Owners>,
    /// The process that writes, for the lease.
    pub holder: Holder,
    /// How long the right to write holds, and how long to wait for it.
    pub terms: Terms,
    /// What time it is.
    pub clock: Arc<dyn Clock>,
    /// How often an upload is begun, at most.
    pub uploads_max: u32,
    /// How long to wait after the first upload that failed; twice as long after each further one.
    pub back_off: Duration,
    /// The tool and its version, for the manifest.
    pub tool: String,
    /// Who has requested the backup, for the manifest.
    pub owner: Option<String>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            scheduled_for: None,
            history_base: false,
            yields_since: None,
            spool_dir: std::env::temp_dir(),
            hash_kv: HashKvPolicy::default(),
            include: Vec::new(),
            include_plain: false,
            is_include_configured: false,
            discover_files: false,
            keys_kept_elsewhere: false,
            known_repositories: BTreeMap::new(),
            refuses_second_name: false,
            make_room: BTreeMap::new(),
            make_room_owners: None,
            holder: Holder::this_process(),
            terms: Terms::default(),
            clock: Arc::new(SystemClock::default()),
            uploads_max: 4,
            back_off: Duration::from_secs(2),
            tool: concat!("lifeboat ", env!("CARGO_PKG_VERSION")).to_owned(),
            owner: None,
        }
    }
}

impl std::fmt::Debug for Options {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Options")
            .field("scheduled_for", &self.scheduled_for)
            .field("spool_dir", &self.spool_dir)
            .field("hash_kv", &self.hash_kv)
            .field("include", &self.include)
            .finish_non_exhaustive()
    }
}

/// What became of it.
#[derive(Debug)]
pub struct BackupReport {
    /// The snapshot; none if no repository could be written to, and so none was taken.
    pub facts: Option<Facts>,
    /// One for each target, in their order.
    pub results: Vec<TargetReport>,
}

/// What became of it in one repository.
#[derive(Debug)]
pub struct TargetReport {
    /// The name of the target, as the job has it.
    pub name: String,
    /// Where it is, without secrets.
    pub url: String,
    /// The backup, or why there is none.
    pub result: TargetResult,
}

impl BackupReport {
    /// Whether every repository has a backup, and no member's data differ; else the kind of the worst
    /// failure.
    pub fn failure(&self) -> Option<FailureKind> {
        let kinds = self.results.iter().filter_map(|target| target.result.as_ref().err());
        let worst = kinds.map(TargetError::kind);
        worst.max_by_key(|kind| match kind {
            FailureKind::StoreUnreachable => 0,
            FailureKind::Settings => 1,
            FailureKind::Refused => 2,
            FailureKind::Damaged => 4,
            _ => 3,
        })
    }
}

/// The right to write into one repository, and the name there.
struct TargetWriter<'j> {
    index: usize,
    target: &'j Target,
    repository: Repository,
    lease: WriterLease,
    id: BackupId,
    /// The end of history before the snapshot, if it could be listed.
    history: Option<HistoryCatalog>,
}

/// What a repository has got of a run, or why it has nothing.
pub type TargetResult = Result<Manifest, TargetError>;

/// Makes one backup. When `interrupted` is ready, it stops and cleans up.
///
/// # Errors
///
/// None of the repositories has got a backup. Failures of single repositories are in the [`BackupReport`].
pub async fn run(
    job: &Job,
    watcher: &Watcher,
    interrupted: impl Future<Output = ()>,
) -> Result<BackupReport, BackupError> {
    run_and_tell(job, watcher, interrupted, |_, _| {}).await
}

/// The same, and tells of each repository as soon as it is done, which may be long before the last one is.
///
/// # Errors
///
/// As [`run`].
pub async fn run_and_tell(
    job: &Job,
    watcher: &Watcher,
    interrupted: impl Future<Output = ()>,
    done: impl Fn(usize, &TargetResult),
) -> Result<BackupReport, BackupError> {
    start(job, watcher, interrupted.boxed_local(), &done).await
}

fn start<'a>(
    job: &'a Job,
    watcher: &'a Watcher,
    interrupted: LocalBoxFuture<'a, ()>,
    done: &'a dyn Fn(usize, &TargetResult),
) -> LocalBoxFuture<'a, Result<BackupReport, BackupError>> {
    Box::pin(async move { RunningBackup { job, watcher }.run(interrupted.fuse(), done).await })
}

struct RunningBackup<'j> {
    job: &'j Job,
    watcher: &'j Watcher,
}

impl RunningBackup<'_> {
    async fn run(
        &self,
        mut interrupted: impl FusedFuture<Output = ()> + Unpin,
        done: &dyn Fn(usize, &TargetResult),
    ) -> Result<BackupReport, BackupError> {
        let options = &self.job.options;
        let started = options.clock.now();
        if let Some(refused) = unless_interrupted(&mut interrupted, self.find_refusals()).await? {
            return Ok(self.report_refusals(refused, done));
        }
        let packed = unless_interrupted(&mut interrupted, self.pack()).await??;
        let prepared =
            source::prepare_source(&self.job.source, options, self.watcher, &mut interrupted)
                .await?;
        self.store(prepared, packed, started, interrupted, done).await
    }

    async fn store(
        &self,
        prepared: source::PreparedSource,
        packed: Option<PackedFiles>,
        started: Timestamp,
        mut interrupted: impl FusedFuture<Output = ()> + Unpin,
        done: &dyn Fn(usize, &TargetResult),
    ) -> Result<BackupReport, BackupError> {
        let options = &self.job.options;
        let adding = imported::add_files(self.job, &prepared, packed, self.watcher);
        let packed = unless_interrupted(&mut interrupted, adding).await?;
        let started = prepared.dated().unwrap_or(started);
        let at_least = prepared.at_least();
        let (spool, filling) = prepared.into_spool(options)?;
        let start = BackupStart::new(self.job, started, at_least, filling);
        let (facts, ready) = (OnceLock::new(), Notify::new());
        let commits: Vec<_> = self.job.targets.iter().map(|_| CommitProgress::default()).collect();
        let ways: FuturesUnordered<_> = (self.job.targets.iter().enumerate())
            .map(|(index, target)| {
                let way = TargetRun {
                    job: self.job,
                    watcher: self.watcher,
                    index,
                    target,
                    start: &start,
                    reader: spool.reader(),
                    facts: &facts,
                    packed: packed.as_ref(),
                    ready: &ready,
                    has_made_room: AtomicBool::new(false),
                    has_new_cluster_id: AtomicBool::new(false),
                    commit: &commits[index],
                };
                async move { (index, way.run().await) }
            })
            .collect();
        let mut results: Vec<_> = self.job.targets.iter().map(|_| None).collect();
        let error = {
            let mut ended = pin!(collect_results(ways, &mut results, done).fuse());
            let filled = {
                // Nothing is fetched before there is a repository that can take it.
                let filling = async {
                    ready.notified().await;
                    start.take_filling().fill(&spool, &self.job.source, options, self.watcher).await
                };
                let mut filling = pin!(filling.fuse());
                futures::select_biased! {
                    () = interrupted => Some(Err(BackupError::Interrupted)),
                    // Every repository has failed: there is nothing to fetch for.
                    () = ended => None,
                    filled = filling => Some(filled),
                }
            };
            let error = match filled {
                None => None,
                Some(Err(error)) => Some(error),
                Some(Ok(filled)) => {
                    let bytes = filled.content.bytes;
                    facts.set(filled).expect("facts are set once");
                    spool.proved();
                    self.watcher.tell(Event::Proved { bytes });
                    futures::select_biased! {
                        () = interrupted => Some(BackupError::Interrupted),
                        () = ended => None,
                    }
                }
            };
            if error.is_some() {
                spool.give_up();
                let _ = select(ended, options.clock.sleep(CLEANUP)).await;
            }
            error
        };
        for (index, (result, commit)) in results.iter_mut().zip(commits).enumerate() {
            if result.is_none() {
                *result = commit.into_result().inspect(|known| done(index, known));
            }
        }
        let may_be_there =
            |result: &TargetResult| matches!(result, Ok(_) | Err(TargetError::Unconfirmed { .. }));
        match error {
            // The run as a whole has failed only if it is certain that no repository has the backup.
            Some(error) if !results.iter().flatten().any(may_be_there) => Err(error),
            Some(_) => {
                for result in &mut results {
                    result.take_if(|result| matches!(result, Err(TargetError::NoSnapshot)));
                }
                Ok(self.report(facts.into_inner(), results))
            }
            None => Ok(self.report(facts.into_inner(), results)),
        }
    }

    /// Why no repository may get the backup, if each would have it open beside encrypted ones: then the source need not be
    /// read. One that may get it is enough to go on, so that none waits for a store that does not answer.
    async fn find_refusals(&self) -> Option<Vec<(usize, TargetError)>> {
        let Job { cluster, targets, .. } = self.job;
        let mut checks: FuturesUnordered<_> = (targets.iter().enumerate())
            .map(async |(index, target)| (index, way::refuse_to_expose(cluster, target).await))
            .collect();
        let mut refused = Vec::new();
        while let Some((index, checked)) = checks.next().await {
            match checked {
                Err(error @ TargetError::Exposed { .. }) => refused.push((index, error)),
                // What else is wrong there is told on its way.
                _ => return None,
            }
        }
        (!refused.is_empty()).then_some(refused)
    }

    fn report_refusals(
        &self,
        refused: Vec<(usize, TargetError)>,
        done: &dyn Fn(usize, &TargetResult),
    ) -> BackupReport {
        let mut results: Vec<_> = self.job.targets.iter().map(|_| None).collect();
        for (repository, error) in refused {
            let why = one_line(&error);
            self.watcher.tell(Event::RepositoryFailed { repository, why });
            let result = Err(error);
            done(repository, &result);
            results[repository] = Some(result);
        }
        self.report(None, results)
    }

    /// Puts the files to include into a tar.
    async fn pack(&self) -> Result<Option<PackedFiles>, BackupError> {
        let Options { include: paths, spool_dir, .. } = &self.job.options;
        let mut paths = paths.clone();
        if self.job.options.discover_files {
            let known = paths.clone();
            let finding = move || include::discover_files(&known, Path::new("/"));
            paths.extend(tokio::task::spawn_blocking(finding).await.expect("it does not panic"));
        }
        if paths.is_empty() {
            return Ok(None);
        }
        if let Some(target) = self.job.find_unencrypted_target() {
            return Err(IncludeError::Plain { repository: target.name.clone() }.into());
        }
        let (missing, paths): (Vec<_>, Vec<_>) = paths.into_iter().partition(|path| {
            self.job.options.is_include_configured && matches!(path.try_exists(), Ok(false))
        });
        missing.into_iter().for_each(|path| self.watcher.tell(Event::IncludeMissing(path)));
        if paths.is_empty() {
            return Ok(None);
        }
        let file = tempfile::tempfile_in(spool_dir);
        let mut file =
            file.map_err(|source| SpoolError::Create { dir: spool_dir.clone(), source })?;
        let packing = paths.clone();
        let packed = tokio::task::spawn_blocking(move || {
            let links = include::pack_files(&packing, std::io::BufWriter::new(&file))?;
            file.rewind().map_err(IncludeError::Write)?;
            Ok::<_, IncludeError>((file, links))
        });
        let (file, links) = packed.await.expect("packing does not panic")?;
        for link in links.iter().filter(|link| !matches!(link.try_exists(), Ok(false))) {
            self.watcher.tell(Event::LinkNotFollowed(link.clone()));
        }
        let to_text = |path: &PathBuf| path.display().to_string();
        let unfollowed_links = links.iter().take(UNFOLLOWED_LINKS_MAX).map(to_text).collect();
        Ok(Some(PackedFiles { file, paths: paths.iter().map(to_text).collect(), unfollowed_links }))
    }

    fn report(&self, facts: Option<Facts>, results: Vec<Option<TargetResult>>) -> BackupReport {
        let targets = self.job.targets.iter().zip(results);
        let results = targets.map(|(target, result)| TargetReport {
            name: target.name.clone(),
            url: target.store.url().to_owned(),
            result: result.unwrap_or(Err(TargetError::Interrupted)),
        });
        BackupReport { facts, results: results.collect() }
    }
}

/// Waits for all, and keeps what came of each, so that it is known even if one never ends.
async fn collect_results(
    mut ways: FuturesUnordered<impl Future<Output = (usize, TargetResult)>>,
    results: &mut [Option<TargetResult>],
    done: &dyn Fn(usize, &TargetResult),
) {
    while let Some((index, result)) = ways.next().await {
        done(index, &result);
        results[index] = Some(result);
    }
}

/// Does the work, unless it is interrupted before.
async fn unless_interrupted<T>(
    mut interrupted: &mut (impl FusedFuture<Output = ()> + Unpin),
    work: impl Future<Output = T>,
) -> Result<T, BackupError> {
    let mut work = pin!(work.fuse());
    futures::select_biased! {
        () = interrupted => Err(BackupError::Interrupted),
        done = work => Ok(done),
    }
}

#[cfg(test)]
mod tests;
