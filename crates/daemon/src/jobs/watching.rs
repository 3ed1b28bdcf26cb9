//! What happens while a backup is made, for the log and for what is remembered.

use super::{BackupOrder, BackupProgress, LiveJobs};
use crate::known::KnownRepositories;
use backup::{Event, Watcher};
use jobs::Failure;
use repository::ClusterName;
use settings::in_settings;
use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, PoisonError},
};

/// Hears of one backup into several repositories.
pub(super) struct EventRecorder {
    cluster: ClusterName,
    /// Names, and where they are.
    repositories: Vec<(String, String)>,
    known: Arc<KnownRepositories>,
    progress: Arc<BackupProgress>,
    /// The repositories that were created for this backup.
    pub(super) created: Arc<Mutex<BTreeSet<usize>>>,
}

impl EventRecorder {
    pub(super) fn new(
        live: &LiveJobs,
        order: BackupOrder<'_>,
        progress: Arc<BackupProgress>,
    ) -> Result<Self, Failure> {
        let place = |name: &String| Ok((name.clone(), live.place(name)?.address.clone()));
        Ok(Self {
            cluster: order.cluster.clone(),
            repositories: order.repositories.iter().map(place).collect::<Result<_, Failure>>()?,
            known: Arc::clone(&live.known),
            progress,
            created: Arc::default(),
        })
    }

    pub(super) fn watcher(self) -> Watcher {
        Watcher::new(move |event| self.handle_event(event))
    }

    fn handle_event(&self, event: Event) {
        let cluster = &self.cluster;
        let name = |index: usize| self.repositories[index].0.as_str();
        match event {
            Event::Opened { repository, id, is_new } => self.note_opened(repository, &id, is_new),
            Event::Committed { repository, manifest } => {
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
            Event::VolumeUnconfirmed => tracing::warn!(%cluster, "{}", Event::UNCONFIRMED),
            Event::Replayed(report) => {
                report.caveat().iter().for_each(|caveat| tracing::warn!(%cluster, "{caveat}"));
            }
            Event::IncludeMissing(path) => tracing::warn!(
                %cluster, ?path, "included path does not exist; backing up without it"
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

    fn note_opened(&self, index: usize, id: &str, is_new: bool) {
        let (name, address) = &self.repositories[index];
        if is_new {
            self.created.lock().unwrap_or_else(PoisonError::into_inner).insert(index);
        }
        remember_repository(&self.known, &self.cluster, (name, address), id, is_new);
    }
}

/// Remembers a repository that is about to be written to, and warns if it is new or another one than before.
pub(super) fn remember_repository(
    known: &KnownRepositories,
    cluster: &ClusterName,
    (name, address): (&str, &str),
    id: &str,
    is_new: bool,
) {
    let was_another = known.remember(name, address, id);
    if is_new {
        tracing::warn!(
            %cluster, repository = name, address,
            "no repository found, so a NEW one was created: if you expected an existing \
             repository, check the settings and mounts"
        );
    } else if was_another {
        tracing::warn!(
            %cluster, repository = name, address,
            "the repository at this location was replaced by a different one"
        );
    }
}
