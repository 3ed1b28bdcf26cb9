//! What happens while a backup is made, for the log and for what is remembered.

use super::{BackupOutcome, BackupProgress, MadeBackup, place::ConfiguredRepository};
use backup::{Event, TargetError, TargetResult, Watcher};
use jobs::Failure;
use repository::{ClusterName, lease::LeaseError};
use settings::in_settings;
use status::LastBackup;
use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Instant,
};

/// Hears of one backup into several repositories.
pub(super) struct EventRecorder {
    cluster: ClusterName,
    places: Vec<Arc<ConfiguredRepository>>,
    progress: Arc<BackupProgress>,
    started: Instant,
    /// Whether each repository was created for this backup.
    created: Mutex<Vec<bool>>,
}

impl EventRecorder {
    pub(super) fn new(
        cluster: ClusterName,
        places: Vec<Arc<ConfiguredRepository>>,
        progress: Arc<BackupProgress>,
    ) -> Arc<Self> {
        let created = Mutex::new(vec![false; places.len()]);
        Arc::new(Self { cluster, places, progress, started: Instant::now(), created })
    }

    pub(super) fn watcher(self: Arc<Self>) -> Watcher {
        Watcher::new(move |event| self.handle_event(event))
    }

    fn handle_event(&self, event: Event) {
        let cluster = &self.cluster;
        let name = |index: usize| self.places[index].name.as_str();
        match event {
            Event::Opened { repository, id, is_new } => {
                self.created()[repository] |= is_new;
                self.places[repository].remember(cluster, &id, is_new);
            }
            Event::Adopted { repository, backups } => tracing::info!(
                %cluster, repository = name(repository), backups,
                "backups are authenticated from now on; adopted the earlier backups and history"
            ),
            Event::NotTagged { repository } => tracing::warn!(
                %cluster, repository = name(repository),
                "this backup is not authenticated, unlike the previous one; set the repository's \
                 `identities` or `writer-keys`"
            ),
            Event::Committed { repository, manifest } => {
                if !manifest.tags.is_empty() {
                    self.places[repository].remember_tags(cluster);
                }
                if let Some(doubt) = &manifest.etcd.doubt {
                    tracing::warn!(
                        %cluster, repository = name(repository), %doubt, "newer data may exist than was backed up"
                    );
                }
            }
            Event::OtherCluster { repository, first, found } => tracing::warn!(
                %cluster,
                repository = name(repository),
                first,
                found,
                "earlier backups under this name have a different cluster ID: the cluster was \
                 restored, or two clusters share a name"
            ),
            Event::MarkerMissing { repository } => tracing::warn!(
                %cluster, repository = name(repository), "{}", repository::layout::MARKER_MISSING
            ),
            Event::NameDoubted { repository, doubt } => tracing::warn!(
                %cluster, repository = name(repository), help = in_settings(&doubt.advice()), "{doubt}"
            ),
            Event::VolumeReleased(result) => self.progress.record_release(result),
            Event::VolumeNote(text) => tracing::info!(%cluster, "{text}"),
            Event::VolumeWarning(text) => tracing::warn!(%cluster, "{text}"),
            Event::Replayed(report) => {
                report.caveat().iter().for_each(|caveat| tracing::warn!(%cluster, "{caveat}"));
            }
            Event::IncludeMissing(path) => tracing::warn!(
                %cluster, ?path, "included path does not exist; backing up without it"
            ),
            Event::LinkNotFollowed(link) => tracing::warn!(
                %cluster, ?link, "the target of a link is unreadable or too large; backing up without it"
            ),
            Event::MadeRoom { repository, removed, bytes_freed } => tracing::warn!(
                %cluster, repository = name(repository), removed, freed_bytes = bytes_freed,
                "store is full: pruned by retention policy, retrying the backup"
            ),
            Event::NoRoomMade { repository, why } => tracing::error!(
                %cluster, repository = name(repository), error = why,
                "store is full, and pruning freed no space"
            ),
            _ => {}
        }
    }

    fn created(&self) -> MutexGuard<'_, Vec<bool>> {
        self.created.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn handle_end(&self, index: usize, result: &TargetResult) {
        let ended = match result {
            Ok(manifest) => Ok(BackupOutcome::Made(Box::new(MadeBackup {
                backup: LastBackup::new(manifest),
                took: self.started.elapsed(),
                differing_members: manifest.etcd.hash_kv.differed.clone(),
                in_new_repository: self.created()[index],
            }))),
            Err(TargetError::Lease(LeaseError::Done { .. })) => Ok(BackupOutcome::AlreadyDone),
            // The run as a whole has failed, and returns the cause.
            Err(TargetError::NoSnapshot) => return,
            Err(error) => Err(Failure::of_target(error)),
        };
        self.progress.ended(&self.places[index].name, ended);
    }
}
