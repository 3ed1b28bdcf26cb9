use crate::HistoryAccess;
use codec::Identities;
use data_dir::StoppedMember;
use etcd_live::{Connector, Endpoint};
use repository::{ClusterName, Repository, history::BLOCK_BYTES_MAX};
use std::{
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
    time::Duration,
};
use tokio::sync::{Semaphore, watch};

/// A revision must fit into one block, with the revisions before it and the overhead of encryption.
const RESPONSE_BYTES_MAX: usize = BLOCK_BYTES_MAX - (16 << 20);

/// What is captured, and where it goes.
#[derive(Clone)]
pub struct CaptureJob {
    /// The cluster's name in the repository.
    pub cluster: ClusterName,
    /// How its members are reached.
    pub connector: Connector,
    /// Its members. Two of them are watched.
    pub endpoints: Vec<Endpoint>,
    /// The repository, and how segments and bases are stored there.
    pub target: backup::Target,
    /// The ID of the repository that the target had before. If it is gone, none is created.
    pub known_repository: Option<String>,
    /// Whether another repository in its place also counts as gone.
    pub refuses_other_repository: bool,
    /// With these, bases of an encrypted repository are made without etcd too.
    pub identities: Identities,
    /// How bases are made. The spool is a folder in its `spool_dir`.
    pub backup_options: backup::Options,
    /// Whether a base that finds the store full prunes it by `backup_options.make_room`.
    pub may_prune: bool,
    /// What a user can choose.
    pub options: CaptureOptions,
    /// While this is set, the caller is taking a backup that can serve as a base, so the capture
    /// takes none.
    pub is_backup_pending: watch::Sender<bool>,
    /// Limits concurrent backups across captures. A capture holds one permit while it creates a
    /// base or fills a gap.
    pub backup_slots: Option<Arc<Semaphore>>,
    /// The largest watch response that is recorded. A larger one becomes a gap.
    pub response_bytes_max: usize,
}

/// What a user can choose of a capture.
#[derive(Clone, Debug)]
pub struct CaptureOptions {
    /// How long changes wait for the store at most.
    pub segment_age: Duration,
    /// How often the members are asked for their HashKV.
    pub hash_every: Duration,
    /// Whether members compute it for a large database too, which blocks their writes.
    pub full_hash_kv: bool,
    /// How old the newest base may get before the capture makes one.
    pub base_every: Duration,
    /// How much may wait in the spool. Beyond that, changes are left in etcd.
    pub spool_bytes_max: u64,
    /// A member on this machine, whose log fills holes.
    pub member: Option<StoppedMember>,
}

/// An option that is out of its range.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("{name} must be {range}")]
pub struct InvalidOption {
    /// Its name as a flag or a setting has it.
    pub name: &'static str,
    /// What it may be.
    pub range: &'static str,
}

impl Default for CaptureOptions {
    fn default() -> Self {
        Self {
            segment_age: Duration::from_secs(10),
            // Kubernetes keeps at least five minutes, so every revision is in an answer before it is compacted.
            hash_every: Duration::from_mins(4),
            full_hash_kv: false,
            base_every: Duration::from_hours(24),
            spool_bytes_max: 1 << 30,
            member: None,
        }
    }
}

impl CaptureOptions {
    /// Checks what a user has chosen.
    pub fn check(&self) -> Result<(), InvalidOption> {
        let second = Duration::from_secs(1);
        let rules = [
            (
                "segment-age",
                "between 1s and 5m",
                (second..=Duration::from_mins(5)).contains(&self.segment_age),
            ),
            ("hash-every", "at least 1s", self.hash_every >= second),
            ("base-every", "at least 1m", self.base_every >= Duration::from_mins(1)),
            ("max-spool-size", "at least 1MiB", self.spool_bytes_max >= 1 << 20),
        ];
        rules
            .into_iter()
            .find(|(.., holds)| !holds)
            .map_or(Ok(()), |(name, range, _)| Err(InvalidOption { name, range }))
    }
}

impl CaptureJob {
    /// A capture that has no private key, deletes no backups and waits for no other job.
    pub fn new(
        cluster: ClusterName,
        connector: Connector,
        endpoints: Vec<Endpoint>,
        target: backup::Target,
        backup_options: backup::Options,
        options: CaptureOptions,
    ) -> Self {
        Self {
            cluster,
            connector,
            endpoints,
            target,
            known_repository: None,
            refuses_other_repository: false,
            identities: Identities::none(),
            backup_options,
            may_prune: false,
            options,
            is_backup_pending: watch::Sender::default(),
            backup_slots: None,
            response_bytes_max: RESPONSE_BYTES_MAX,
        }
    }

    /// The backup that stores `source` as a base in `repository`.
    pub(super) fn base_job(&self, source: backup::Source, repository: &Repository) -> backup::Job {
        // A base is not a scheduled backup, so it has neither its lease timeout nor its label.
        let backup::Options { terms, tool, .. } = backup::Options::default();
        let known_repositories = [(self.target.name.clone(), repository.id().to_owned())].into();
        let mut options =
            backup::Options { known_repositories, terms, tool, ..self.backup_options.clone() };
        if !self.may_prune {
            options.make_room.clear();
        }
        let targets = vec![self.target.clone()];
        backup::Job { cluster: self.cluster.clone(), source, targets, options }
    }

    /// Returns the cluster's own offset in a period, which spreads the work of many captures.
    pub(super) fn offset_within(&self, period: Duration) -> Duration {
        let mut digest = DefaultHasher::new();
        (self.cluster.as_str(), self.target.store.url()).hash(&mut digest);
        period * u32::try_from(digest.finish() % 1000).unwrap_or_default() / 1000
    }

    pub(super) fn access(&self, repository: Repository) -> HistoryAccess {
        HistoryAccess::new(
            repository.with_keys(&self.target.encoding.tag_keys),
            self.cluster.clone(),
            self.identities.clone(),
            self.backup_options.spool_dir.clone(),
        )
    }
}
