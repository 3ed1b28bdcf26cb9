//! One repository's way: opened, written to, given back. No way waits for another.
//!
//! What a store does not answer delays its own way alone. Whoever is slow reads the same snapshot later, from the spool.
//!
//! A store that is full would stay so, as only a backup that succeeds is followed by pruning. So where a policy is given,
//! what it does not keep goes when there is no space left, and the backup is tried once more.

use super::{
    Job, Options, Source, Target, TargetWriter,
    deliver::{CommitProgress, Delivery, PackedFiles},
    newest, slot,
    start::BackupStart,
};
use crate::{
    error::TargetError,
    event::{Event, Watcher},
    facts::Facts,
    names::NameDoubt,
    spool::SpoolReader,
};
use etcd_live::one_line;
use futures::future::{Either, select};
use repository::{
    BackupId, ClusterName, Manifest, Repository,
    history::HistoryCatalog,
    lease::{BackupRun, LeaseError, WriterLease},
    needs::UnmetNeed,
    prune::{PruneError, PruneOptions, PrunePlan, PruneReport},
    retention::Policy,
};
use std::{
    pin::pin,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use stores::StoreError;
use tokio::sync::Notify;
use units::Revision;

/// How long a backup waits for the listing of history.
const HISTORY_TIMEOUT: Duration = Duration::from_secs(5);

/// All that one repository needs.
pub(super) struct TargetRun<'r, 'j> {
    pub(super) job: &'j Job,
    pub(super) watcher: &'j Watcher,
    pub(super) index: usize,
    pub(super) target: &'j Target,
    pub(super) start: &'r BackupStart,
    pub(super) reader: SpoolReader,
    pub(super) facts: &'r OnceLock<Facts>,
    pub(super) packed: Option<&'r PackedFiles>,
    /// Told when this repository can take a backup.
    pub(super) ready: &'r Notify,
    pub(super) has_made_room: AtomicBool,
    /// Set when the repository learns the id of the cluster, which it does once for each name.
    pub(super) has_new_cluster_id: AtomicBool,
    pub(super) commit: &'r CommitProgress,
}

/// A committed backup.
struct Stored {
    repository: Repository,
    manifest: Manifest,
    /// The end of the history, as it was listed before the backup.
    history: Option<HistoryCatalog>,
}

impl<'j> TargetRun<'_, 'j> {
    /// Goes it to its end, and tells what came of it.
    pub(super) async fn run(self) -> Result<Manifest, TargetError> {
        let made = self.make_backup().await;
        let (cluster, now) = (&self.job.cluster, self.job.options.clock.now());
        match &made {
            // A capture reports neither warning, and each takes many requests.
            Ok(Stored { repository, manifest, .. }) if self.job.options.history_base => {
                futures::join!(
                    repository.hold_recorded_losses(manifest, now),
                    repository.refresh_index(cluster, now)
                );
            }
            Ok(stored @ Stored { repository, manifest, .. }) => {
                futures::join!(
                    self.warn_of_lost_data(stored),
                    self.warn_of_unmet_needs(repository, manifest),
                    self.warn_if_name_is_doubtful(repository, manifest),
                    repository.refresh_index(cluster, now)
                );
            }
            // The whole run has failed, and says why.
            Err(TargetError::NoSnapshot) => {}
            Err(error) => {
                let (repository, why) = (self.index, one_line(error));
                self.watcher.tell(Event::RepositoryFailed { repository, why });
            }
        }
        made.map(|stored| stored.manifest)
    }

    /// Credentials that allow only writing cannot show a loss. That is not a failure.
    async fn warn_of_lost_data(&self, stored: &Stored) {
        let Stored { repository, manifest, history } = stored;
        let (cluster, now) = (&self.job.cluster, self.job.options.clock.now());
        repository.hold_recorded_losses(manifest, now).await;
        let has_loss =
            manifest.lineage.as_ref().is_some_and(|it| it.losses().find_reported().is_some());
        let needs_history = manifest.may_follow_unrecorded_loss()
            || history.as_ref().is_some_and(HistoryCatalog::holds_loss);
        let fallen = if has_loss {
            repository.backups_by_index(cluster).await.map(|it| it.fallen_revision(now))
        } else if needs_history {
            Box::pin(repository.find_and_hold_loss(cluster, now)).await
        } else {
            repository.fallen_revision(cluster, now).await
        };
        if let Ok(Some(fallen)) = fallen {
            self.watcher.tell(Event::RevisionFell { repository: self.index, fallen });
        }
    }

    async fn warn_of_unmet_needs(&self, repository: &Repository, manifest: &Manifest) {
        if manifest.may_have_unmet_needs()
            && let Ok(listing) = repository.backups_by_index(&self.job.cluster).await
        {
            for need in listing.list_unmet_needs(manifest, manifest.host.as_deref()) {
                let is_declared = self.job.options.keys_kept_elsewhere;
                if need == UnmetNeed::V2Keys || need.is_missing_secret() && !is_declared {
                    // Only a config file can declare that a secret is kept elsewhere.
                    let is_problem =
                        need.is_missing_secret() && self.job.options.is_include_configured;
                    self.watcher.tell(Event::NeedUnmet { need, is_problem });
                }
            }
        }
    }

    /// A mistyped name makes a new cluster, and the one that was meant has no new backup. That this cannot be seen is no
    /// failure either.
    ///
    /// To compare the names, the ids of all other clusters are read. That would be dear at each backup where there are hundreds
    /// of them, and tells nothing new after the first one of a name, and the first one that tells the cluster's id.
    async fn warn_if_name_is_doubtful(&self, repository: &Repository, manifest: &Manifest) {
        let (store, cluster) = (&self.target.store, &self.job.cluster);
        let doubt = async {
            let is_new = newest::is_only_backup(store, cluster, manifest.id).await?;
            if !is_new && !self.has_new_cluster_id.load(Ordering::Relaxed) {
                return Ok(None);
            }
            let cluster_id = manifest.etcd.cluster_id.as_deref();
            let beside = repository.list_other_clusters(cluster).await?;
            Ok::<_, TargetError>(NameDoubt::find(cluster, cluster_id, is_new, beside))
        };
        if let Ok(Some(doubt)) = doubt.await {
            self.watcher.tell(Event::NameDoubted { repository: self.index, doubt });
        }
    }

    async fn make_backup(&self) -> Result<Stored, TargetError> {
        let mut writer = match select(pin!(self.begin()), pin!(self.reader.given_up())).await {
            Either::Left((writer, _)) => writer?,
            Either::Right(_) => return Err(TargetError::NoSnapshot),
        };
        self.ready.notify_one();
        let mut delivered = self.deliver(&writer).await;
        if let Err(error) = &delivered
            && is_full(error)
            && self.make_room().await
        {
            // Under another name: what the first try has left is no backup, and nobody takes it for one.
            delivered = match writer.lease.begin_again(self.run_of(writer.id)).await {
                Ok(id) => {
                    writer.id = id;
                    self.deliver(&writer).await
                }
                Err(error) => Err(error.into()),
            };
        }
        // What cannot be given back now ends by itself.
        let _ = writer.lease.release().await;
        Ok(Stored { repository: writer.repository, manifest: delivered?, history: writer.history })
    }

    async fn deliver(&self, writer: &TargetWriter<'j>) -> Result<Manifest, TargetError> {
        Delivery { way: self, writer }.run().await
    }

    fn run_of(&self, id: BackupId) -> BackupRun {
        BackupRun { id, scheduled_for: self.job.options.scheduled_for }
    }

    /// Takes the right to write, and a name.
    async fn begin(&self) -> Result<TargetWriter<'j>, TargetError> {
        let (index, target) = (self.index, self.target);
        if target.encoding.tag_keys.lacks_writer_key(self.job.cluster.as_str()) {
            return Err(TargetError::NoWriterKey { cluster: self.job.cluster.clone() });
        }
        let repository = self.open().await?;
        refuse_to_expose(&self.job.cluster, target).await?;
        super::refuse_replaced_keys(&self.job.cluster, target, &self.job.options).await?;
        super::second_name::refuse_second_name(self.job, &repository).await?;
        let lease = self.with_room(async || self.acquire().await).await?;
        let history = self.list_history_end(&repository).await;
        let lease = lease.with_repository_id(repository.id());
        if !target.store.is_create_only() {
            self.watcher.tell(Event::MayOverwrite { repository: index });
        }
        let wanted = self.start.settle(self.job, self.watcher).await;
        let mut begun = self.with_room(async || Ok(lease.begin(self.run_of(wanted)).await?)).await;
        if let Err(TargetError::Lease(LeaseError::Done { slot, .. })) = begun
            && !slot::is_satisfied(self.job, &repository, slot).await
        {
            begun = lease.begin_again(self.run_of(wanted)).await.map_err(TargetError::from);
        }
        match begun {
            Ok(id) => Ok(TargetWriter { index, target, repository, lease, id, history }),
            Err(error) => {
                // Others need not wait until it expires; the first error is the one to tell.
                let _ = lease.release().await;
                Err(error)
            }
        }
    }

    /// A backup must not depend on history, so a failure leaves its order to the clocks.
    async fn list_history_end(&self, repository: &Repository) -> Option<HistoryCatalog> {
        let Source::Live { .. } = self.job.source else { return None };
        let listing = repository.list_history_since(&self.job.cluster, Revision::MAX);
        let catalog = tokio::time::timeout(HISTORY_TIMEOUT, listing).await.ok()?.ok()?;
        catalog.unreadable.is_empty().then_some(catalog)
    }

    async fn open(&self) -> Result<Repository, TargetError> {
        let Options { known_repositories, clock, .. } = &self.job.options;
        let known = known_repositories.get(&self.target.name).map(String::as_str);
        let store = self.target.store.clone();
        let repository = Repository::open_or_create_unless_known(store, clock.now(), known).await?;
        let repository = repository.with_keys(&self.target.encoding.tag_keys);
        self.watcher.tell(Event::Opened {
            repository: self.index,
            id: repository.id().to_owned(),
            is_new: repository.is_new(),
        });
        if repository.was_marker_missing() {
            self.watcher.tell(Event::MarkerMissing { repository: self.index });
        }
        Ok(repository)
    }

    async fn acquire(&self) -> Result<WriterLease, TargetError> {
        let Options { holder, terms, clock, .. } = &self.job.options;
        let (store, cluster) = (&self.target.store, &self.job.cluster);
        Ok(WriterLease::acquire(store, cluster, holder, *terms, Arc::clone(clock)).await?)
    }

    /// Does a small piece of work; if there is no space for it, makes room, and does it again.
    async fn with_room<T>(
        &self,
        work: impl AsyncFn() -> Result<T, TargetError>,
    ) -> Result<T, TargetError> {
        let done = work().await;
        match &done {
            Err(error) if is_full(error) => {}
            _ => return done,
        }
        if self.make_room().await { work().await } else { done }
    }

    /// Deletes what the policy does not keep, once. Says whether that has freed any space.
    async fn make_room(&self) -> bool {
        let Some(policy) = self.job.options.make_room.get(&self.target.name) else { return false };
        if self.has_made_room.swap(true, Ordering::Relaxed) {
            return false;
        }
        let repository = self.index;
        let why = match self.prune(policy).await {
            Ok(PruneReport { removed, bytes_freed, .. }) if bytes_freed > 0 => {
                let removed = removed.len();
                self.watcher.tell(Event::MadeRoom { repository, removed, bytes_freed });
                return true;
            }
            Ok(PruneReport { failed, locked, bytes_hidden, .. }) => {
                match (failed.first(), locked.first()) {
                    (Some(error), _) => one_line(error),
                    (None, Some(error)) => one_line(error),
                    (None, None) if bytes_hidden > 0 => {
                        "the store retains old versions of deleted objects".to_owned()
                    }
                    (None, None) => "the retention policy keeps every backup".to_owned(),
                }
            }
            Err(error) => one_line(&error),
        };
        self.watcher.tell(Event::NoRoomMade { repository, why });
        false
    }

    async fn prune(&self, policy: &Policy) -> Result<PruneReport, PruneError> {
        let (cluster, now) = (&self.job.cluster, self.job.options.clock.now());
        let repository = self.target.open_repository().await?;
        let recipients = vec![self.target.encoding.recipients.keys()];
        let owners = self.job.options.make_room_owners.clone();
        let options = PruneOptions { recipients, owners, ..PruneOptions::default() };
        let plan = PrunePlan::new(&repository, cluster, policy, now, options).await?;
        plan.execute(&repository).await
    }
}

/// Refuses to store a backup open where the newest is encrypted, unless that is meant.
pub async fn refuse_to_expose(cluster: &ClusterName, target: &Target) -> Result<(), TargetError> {
    let is_open = target.encoding.recipients.is_empty() && !target.may_expose;
    if is_open && newest::is_newest_encrypted(&target.store, cluster).await? {
        return Err(TargetError::Exposed { cluster: cluster.clone() });
    }
    Ok(())
}

/// Whether the store has no space left.
pub(super) fn is_full(error: &TargetError) -> bool {
    matches!(error.store(), Some(StoreError::NoSpace { .. }))
}
